//! Decides the outcome of an update from what an idle BMC shows. With a baseline, only that version is a success.

use std::time::Duration;

use collective_types::bmc::Conformance;

use super::Activity;
use super::baseline::Scope;
use super::checkpoint::Checkpoint;
use super::survey::{Changes, Survey};
use super::watch::Limits;
use crate::model::{Firmware, Role};

const REBOOT_NEEDED: &str = "a reboot is still needed; for the BMC's own firmware, a restart of the BMC";
const STAGED: &str = "the update is staged, but no version has changed yet";
const COMPLETED: &str = "the BMC has completed the update, but no version has changed";
const WHY_UNCHANGED: &str = "it may have had this version, or need a reboot";

/// How an update has ended.
pub(super) enum Verdict {
    Succeeded(Vec<String>),
    Failed(String),
    WrongFile(String),
    /// The BMC does not run the version after a restart, but may still activate it.
    Inactive(String),
    Unknown(String),
}

/// What one poll has found.
pub(super) struct Evidence<'a> {
    pub(super) scope: &'a Scope<'a>,
    /// The BMC before the update, if this process has sent it.
    pub(super) before: Option<&'a Survey>,
    pub(super) old: Checkpoint,
    pub(super) new: Checkpoint,
    pub(super) activity: Activity,
    /// For how long the BMC has shown no work.
    pub(super) idle: Duration,
    pub(super) limits: Limits,
}

impl Evidence<'_> {
    /// Returns none if it is too early to tell.
    pub(super) fn verdict(&self) -> Option<Verdict> {
        let order = self.scope.order;
        let changes = self.changes(order.component.as_deref());
        if self.is_installed(&changes) {
            return Some(self.success(changes.installed, changes.needs_reboot || self.awaits_reset()));
        }
        if let Activity::Failed(why) = &self.activity {
            return Some(Verdict::Failed(format!("the update failed: {why}")));
        }
        if let Some(what) = self.wrong_version() {
            return Some(Verdict::WrongFile(what));
        }
        if let Some(within) = order.verify_within {
            let state = if self.has_baseline() { self.differences() } else { "no version has changed".to_owned() };
            let has_expired = self.idle > within;
            return has_expired
                .then(|| Verdict::Inactive(format!("the update is not active after the restart: {state}")));
        }
        if self.is_staged(&changes) && self.activity != Activity::Queued {
            // The next task may still fail to install what this one has staged.
            let is_settled = self.awaits_reset() || !changes.installed.is_empty() || self.idle > self.limits.settle;
            return is_settled.then(|| self.success([changes.installed, changes.pending].concat(), true));
        }
        self.without_new_version()
    }

    const fn has_baseline(&self) -> bool {
        self.old.goals > 0
    }

    const fn awaits_reset(&self) -> bool {
        matches!(self.activity, Activity::Scheduled | Activity::AwaitsReset)
    }

    fn changes(&self, component: Option<&str>) -> Changes {
        self.before.map(|before| self.scope.survey.changes_since(before, component)).unwrap_or_default()
    }

    fn has_bios_or_bmc_changed(&self) -> bool {
        [Role::Bios, Role::Bmc].into_iter().any(|role| self.old.has_role_changed(&self.new, role))
    }

    /// One file need not meet several goals, so one more is enough.
    fn is_installed(&self, changes: &Changes) -> bool {
        let order = self.scope.order;
        if self.has_baseline() {
            self.new.met_goals > self.old.met_goals || self.new.met_goals == self.old.goals
        } else if self.before.is_some() {
            !changes.installed.is_empty()
        } else if order.verify_within.is_some() && self.scope.targets.iter().any(|it| it.firmware.awaits_boot) {
            false
        } else {
            self.old.has_target_changed(&self.new) || (order.component.is_none() && self.has_bios_or_bmc_changed())
        }
    }

    fn is_staged(&self, changes: &Changes) -> bool {
        if self.has_baseline() {
            self.is_baseline_staged()
        } else if self.before.is_some() {
            !changes.pending.is_empty()
        } else {
            self.new.staged_versions != self.old.staged_versions
                && self.scope.survey.versions().any(Firmware::is_pending)
        }
    }

    const fn is_baseline_staged(&self) -> bool {
        self.new.staged_goals > self.old.staged_goals || self.new.staged_goals == self.old.goals
    }

    /// Returns what shows that the file has another version than the baseline, or is for another component.
    fn wrong_version(&self) -> Option<String> {
        if !self.has_baseline() || self.is_baseline_staged() {
            return None;
        }
        let Scope { survey, order, goals, .. } = self.scope;
        // The devices of one component may show their new version one after the other.
        let may_follow = goals.iter().any(|goal| goal.is_partly_met()) && self.idle <= self.limits.version;
        if self.old.has_target_changed(&self.new) && !may_follow {
            return Some(self.differences());
        }
        for goal in goals {
            if let Some(image) = goal.wrongly_staged(survey)
                && (self.new.staged_versions != self.old.staged_versions || self.activity.is_scheduled())
            {
                let Firmware { name, version, .. } = image;
                return Some(format!("{name}: {version} is staged, but the baseline is {}", goal.version));
            }
        }
        // A bundle may update one component at once, and the named one at the next boot.
        let may_show_later = self.awaits_reset() || order.verify_within.is_some() || self.idle <= self.limits.settle;
        let others = self.changes(None);
        let others = [others.installed, others.pending].concat();
        if may_follow || may_show_later || (others.is_empty() && !self.has_bios_or_bmc_changed()) {
            return None;
        }
        let which = if others.is_empty() { String::new() } else { format!(" ({})", others.join(", ")) };
        Some(format!("it has changed another component{which}; {}", self.differences()))
    }

    fn differences(&self) -> String {
        let Scope { survey, goals, .. } = self.scope;
        let unmet = goals.iter().filter(|goal| goal.conformance(survey) != Conformance::Conforms);
        let lines: Vec<_> = unmet.flat_map(|goal| goal.report(survey)).collect();
        if lines.is_empty() { "the BMC does not list the component".to_owned() } else { lines.join("; ") }
    }

    fn success(&self, mut report: Vec<String>, needs_reboot: bool) -> Verdict {
        let Scope { survey, order, goals, .. } = self.scope;
        if report.is_empty() && self.before.is_some() && self.activity.is_scheduled() {
            report.push(STAGED.to_owned());
        } else if report.is_empty() && self.has_baseline() {
            report.extend(goals.iter().flat_map(|goal| goal.report(survey)));
        } else if report.is_empty() {
            report.push("the BMC shows a new version".to_owned());
        }
        if needs_reboot && !order.will_reboot && order.verify_within.is_none() {
            report.push(REBOOT_NEEDED.to_owned());
        }
        Verdict::Succeeded(report)
    }

    /// Decides by the tasks alone.
    fn without_new_version(&self) -> Option<Verdict> {
        if self.patience().is_some_and(|patience| self.idle <= patience) {
            return None;
        }
        let order = self.scope.order;
        Some(match self.activity {
            Activity::Scheduled | Activity::Pending | Activity::AwaitsReset => {
                if self.has_baseline() || order.allows_staged || order.will_reboot {
                    self.success(vec![STAGED.to_owned()], true)
                } else {
                    Verdict::Failed(format!(
                        "{STAGED}: {REBOOT_NEEDED}; use --reboot, or accept that with --allow-staged"
                    ))
                }
            }
            Activity::Completed if order.will_reboot => Verdict::Succeeded(vec![COMPLETED.to_owned()]),
            Activity::Completed if self.has_baseline() => Verdict::Failed(format!(
                "{COMPLETED}: {}; if the version shows only after a boot, use --reboot",
                self.differences()
            )),
            Activity::Completed if order.allows_staged => {
                Verdict::Succeeded(vec![COMPLETED.to_owned(), WHY_UNCHANGED.to_owned()])
            }
            Activity::Completed => {
                Verdict::Failed(format!("{COMPLETED}: {WHY_UNCHANGED}; to accept that, use --allow-staged"))
            }
            Activity::Queued => Verdict::Unknown("its task has not started".to_owned()),
            Activity::Forgotten => Verdict::Unknown("the BMC has lost its task, and no version has changed".to_owned()),
            _ => Verdict::Unknown("the BMC shows no task, and no version has changed".to_owned()),
        })
    }

    /// Returns how long a new version may still show; none if there is nothing to wait for.
    fn patience(&self) -> Option<Duration> {
        let Scope { survey, order, .. } = self.scope;
        let is_for_host = order.component.is_some() && !self.scope.is_only(Role::Bmc);
        match self.activity {
            Activity::Scheduled | Activity::AwaitsReset => None,
            Activity::Completed | Activity::Forgotten if self.before.is_some_and(|it| it.images.is_empty()) => None,
            Activity::Completed if order.will_reboot && is_for_host => Some(self.limits.settle),
            Activity::Pending => Some(self.limits.settle),
            Activity::Completed | Activity::Forgotten => Some(self.limits.version),
            // The upload was probably interrupted.
            Activity::Untracked if self.before.is_none() && survey.lists_tasks() => Some(self.limits.version),
            // The task may be running, but only the sender knew where it is.
            Activity::Untracked if self.before.is_none() => Some(self.limits.silence),
            _ => Some(self.limits.start),
        }
    }
}
