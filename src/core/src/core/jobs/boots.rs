//! Finds the evidence that a node has booted again: its own report, its boot ID, or the boot progress of its BMC.

use collective_api::{ActionResult, Deployment, DeploymentState, ErrorCode, JobAction, Phase, Refusal, is_same_system};
use collective_planner::deployment::evidence::IGNORED_UNITS;
use collective_planner::deployment::{BootRecord, short_hash};
use collective_planner::jobs::outcome::Outcome;
use collective_planner::jobs::record::BootMark;
use collective_planner::jobs::rollout::Task;
use collective_planner::jobs::rollout::outcomes::BootState;
use collective_planner::jobs::steps::{BootSource, Step};
use collective_types::name::NodeName;
use collective_types::safeguards::JOB_KEEPS_VERSION;

use crate::core::Core;
use crate::core::jobs::Driver;
use crate::view::CoreView;

/// How much of a hash identifies a boot.
const MARK_CHARS: usize = 16;

/// What a node's reports show.
enum Report {
    Up,
    Pending(BootState),
    Failed(String),
}

impl Core {
    /// Performs a step that is about the boot of a node. Returns the action that it needs, if it has to ask the node.
    pub(super) fn observe_boot(&mut self, driver: &mut Driver, task: Task, name: &NodeName) -> Option<JobAction> {
        let old_boot = driver.rollout.running_step(task.node).and_then(|running| running.old_boot.clone());
        let report = match (&driver.rollout.steps[task.step], old_boot) {
            (Step::NoteBoot(source), None) => {
                let Some(boot) = self.view().boot_data().reporting_boot(name) else { return Some(source.action()) };
                driver.rollout.note_boot(task.node, mark_of(&boot));
                Report::Up
            }
            (Step::NoteBoot(_), Some(_)) => Report::Up,
            (Step::AwaitBoot { .. }, Some(BootMark::Id(_))) => return Some(BootSource::Os.action()),
            (Step::AwaitBoot { .. }, Some(BootMark::Bmc(_))) => return Some(BootSource::Bmc.action()),
            (Step::AwaitBoot { .. }, None) => Report::Pending(BootState::Unseen),
            (Step::AwaitBoot { .. }, Some(old_boot)) => self.view().report_of_reboot(name, &old_boot),
            (_, old_boot) => self.view().report_of_deployment(driver, name, old_boot.as_ref()),
        };
        let is_back = matches!(report, Report::Up) && driver.rollout.steps[task.step].is_wait();
        let report = if is_back { self.view().report_of_units(driver, task, name) } else { report };
        self.on_report(driver, task, name.clone(), report);
        None
    }

    /// Handles the result of an action that has asked a node or its BMC for the present boot.
    pub(super) fn on_boot_queried(&mut self, driver: &mut Driver, task: Task, result: &ActionResult) {
        let printed = result.lines(false).collect::<Vec<_>>().join("\n");
        let has_answered = result.status == Some(0) && result.error.is_none() && !printed.trim().is_empty();
        let hash = has_answered.then(|| short_hash(printed.as_bytes())[..MARK_CHARS].to_owned());
        let old_boot = driver.rollout.running_step(task.node).and_then(|running| running.old_boot.clone());
        let report = match (&driver.rollout.steps[task.step], old_boot, hash) {
            (Step::NoteBoot(source), _, Some(hash)) => {
                let mark = if *source == BootSource::Os { BootMark::Id(hash) } else { BootMark::Bmc(hash) };
                driver.rollout.note_boot(task.node, mark);
                Report::Up
            }
            // A failover must not make the job do without the evidence that the node offers.
            (Step::NoteBoot(_), ..) => match Outcome::of_action(task.step, result, None) {
                blocked @ Outcome::Blocked(_) => return self.on_outcome(driver, task, blocked, result.clone()),
                Outcome::Lost | Outcome::Unknown(_) => return driver.rollout.postpone(task.node, self.cx.now),
                _ => Report::Up,
            },
            (_, Some(BootMark::Id(old) | BootMark::Bmc(old)), Some(hash)) if hash != old => Report::Up,
            (_, Some(BootMark::Id(_)), Some(_)) => Report::Pending(BootState::OldBootRuns),
            _ => Report::Pending(BootState::Unseen),
        };
        self.on_report(driver, task, result.node.clone(), report);
    }

    fn on_report(&mut self, driver: &mut Driver, task: Task, name: NodeName, report: Report) {
        match report {
            Report::Up => self.on_outcome(driver, task, Outcome::Succeeded, ActionResult::new(name, None)),
            Report::Pending(state) => {
                driver.rollout.on_still_booting(task.node, state, self.cx.now);
                self.note_result(driver, task.node, ActionResult::new(name, None));
            }
            Report::Failed(why) => {
                let hint = format!("collective deploy {name}");
                self.on_refused(driver, task, name, Refusal::new(ErrorCode::Failure, why, hint));
            }
        }
    }
}

impl CoreView<'_> {
    /// Notes the boot of a node before the reboot of its deployment. It may have booted by itself since it was armed.
    pub(super) fn note_reported_boot(&self, driver: &mut Driver, task: Task, name: &NodeName) {
        if matches!(driver.rollout.steps.get(task.step + 2), Some(Step::Install(_)))
            && let Some(boot) = self.boot_data().last_boot(name).filter(|boot| boot.is_diskless)
        {
            driver.rollout.note_boot(task.node, mark_of(&boot));
        }
    }

    /// Compares the overlays that a node has booted with those of its job.
    fn report_of_overlays(&self, driver: &Driver, name: &NodeName) -> Report {
        let booted = self.boot_data().last_boot(name).map(|boot| boot.booted_revision());
        let Some((booted, own)) = booted.zip(driver.versions()) else { return Report::Up };
        let differs = booted.parts().any(|(part, version)| own.parts.get(part).is_some_and(|own| own != version));
        if JOB_KEEPS_VERSION.forbids(differs) {
            return Report::Failed(format!("the node runs {booted}, with another overlay than that of the job"));
        }
        Report::Up
    }

    /// Judges a node that has come up in a rollout. It must be no worse than before.
    fn report_of_units(&self, driver: &mut Driver, task: Task, name: &NodeName) -> Report {
        if !driver.definition.spec.is_rollout() {
            return Report::Up;
        }
        let data = self.boot_data();
        let Some(boot) = data.last_boot(name) else { return Report::Up };
        let mut known = boot.observed().known_units;
        // The boot before this one may be that of the first attempt.
        if driver.rollout.facts(task.node).is_retried {
            known = &known - &driver.rollout.status().broken_units;
        }
        let new = Vec::from_iter(&data.failed_units(name, &boot) - &known);
        if new.is_empty() {
            return Report::Up;
        }
        let message = format!("newly failed units: {} (see deploy --log; {IGNORED_UNITS} accepts them)", new.join(" "));
        driver.rollout.note_broken_units(new);
        Report::Failed(message)
    }

    fn report_of_reboot(&self, name: &NodeName, old_boot: &BootMark) -> Report {
        let data = self.boot_data();
        let Some(boot) = data.last_boot(name).filter(|boot| mark_of(boot) != *old_boot) else {
            return Report::Pending(BootState::Unseen);
        };
        match data.deployment(name) {
            Some(found) if found.state.is_armed() => Report::Pending(BootState::Begun),
            Some(found) if found.state == DeploymentState::Failed => failure_of(&found),
            _ if boot.is_untrusted => {
                Report::Failed("the node got no secrets, because its boot is not trusted".to_owned())
            }
            _ => Report::Up,
        }
    }

    /// Returns what the node reports of the job's own deployment. Another profile or version is a failure.
    fn report_of_deployment(&self, driver: &Driver, name: &NodeName, old_boot: Option<&BootMark>) -> Report {
        let data = self.boot_data();
        let Some(found) = data.deployment(name).filter(|found| found.state != DeploymentState::Cancelled) else {
            return Report::Failed("the deployment was cancelled".to_owned());
        };
        if driver.definition.spec.deploy.as_ref().is_some_and(|own| own.profile != found.profile) {
            return Report::Failed(format!("the deployment was replaced by one of {}", found.profile));
        }
        if found.phase() == Phase::Waiting
            || (old_boot.is_some() && data.last_boot(name).as_ref().map(mark_of).as_ref() == old_boot)
        {
            return Report::Pending(BootState::Unseen);
        }
        let own_version = driver.versions().and_then(|versions| versions.profile.as_deref());
        match (found.state, own_version.zip(found.version.as_deref())) {
            (DeploymentState::Failed, _) => failure_of(&found),
            (DeploymentState::Done, Some((own, version)))
                if JOB_KEEPS_VERSION.forbids(!is_same_system(own, version)) =>
            {
                Report::Failed(format!("the node runs version {version} instead of {own}"))
            }
            (DeploymentState::Done, _) => self.report_of_overlays(driver, name),
            _ => Report::Pending(BootState::Begun),
        }
    }
}

fn mark_of(boot: &BootRecord) -> BootMark {
    BootMark::Report(boot.ticket.chars().take(MARK_CHARS).collect())
}

fn failure_of(found: &Deployment) -> Report {
    Report::Failed(format!("the {} failed: {}", if found.diskless { "boot" } else { "installation" }, found.detail))
}
