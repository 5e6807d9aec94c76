//! Decides which images an update is for, and how they compare with their baseline.

use collective_types::bmc::Conformance;

use super::survey::Survey;
use super::{Activity, Order};
use crate::desired::plain;
use crate::model::{Firmware, Role};
use crate::redfish::firmware::Image;
use crate::redfish::tasks::ListedTask;

/// The part of a survey that concerns an update.
pub(super) struct Scope<'a> {
    pub(super) survey: &'a Survey,
    pub(super) order: &'a Order,
    /// The images of the named component; or else those with a baseline; or else all running ones.
    pub(super) targets: Vec<&'a Image>,
    pub(super) goals: Vec<Goal<'a>>,
}

/// One attribute `firmware.NAME`, with the images that it applies to.
pub(super) struct Goal<'a> {
    name: &'a str,
    pub(super) version: &'a str,
    images: Vec<&'a Image>,
}

impl<'a> Scope<'a> {
    pub(super) fn new(survey: &'a Survey, order: &'a Order) -> Self {
        let named = order.component.as_deref().map(|name| survey.named(name));
        let mut goals = Vec::new();
        for (name, version) in &order.baseline.0 {
            // The attribute and the option may spell one component differently.
            let mut images = survey.named(name);
            images.retain(|image| named.as_ref().is_none_or(|named| named.contains(image)));
            if !images.is_empty() {
                goals.push(Goal { name, version, images });
            }
        }
        let targets = match named {
            Some(named) => named,
            None if goals.is_empty() => survey.images.iter().filter(|image| image.firmware.is_running()).collect(),
            None => goals.iter().flat_map(|goal| goal.images.iter().copied()).collect(),
        };
        Self { survey, order, targets, goals }
    }

    /// Returns the state of the worst goal. Without a baseline, a node always needs the update.
    pub(super) fn conformance(&self) -> Conformance {
        self.goals.iter().map(|goal| goal.conformance(self.survey)).max().unwrap_or(Conformance::Differs)
    }

    /// Counts the goals that are in this state, or in a better one.
    pub(super) fn count_at_least(&self, state: Conformance) -> usize {
        self.goals.iter().filter(|goal| goal.conformance(self.survey) <= state).count()
    }

    /// Returns whether the update is only for the running image of a role.
    pub(super) fn is_only(&self, role: Role) -> bool {
        !self.targets.is_empty() && self.targets.iter().all(|image| image.firmware.is_running_as(role))
    }

    /// Returns the task that is to update a target at the next boot.
    pub(super) fn scheduled_task(&self) -> Option<&'a ListedTask> {
        scheduled_task(self.survey, &self.targets)
    }

    /// Returns a line for each target.
    pub(super) fn report(&self) -> Vec<String> {
        let is_named = self.order.component.is_some();
        if self.goals.is_empty() && !is_named {
            return vec!["no baseline is set, so any new version counts as success".to_owned()];
        }
        if self.goals.is_empty() {
            let targets = self.targets.iter().map(|image| &image.firmware);
            return targets.map(|it| format!("{}: {}, without a baseline", it.name, it.version)).collect();
        }
        let mut report: Vec<_> = self.goals.iter().flat_map(|goal| goal.report(self.survey)).collect();
        if let Some(task) = &self.survey.obsolete_task {
            report.push(format!("another file is scheduled for the next boot ({})", task.name()));
        }
        if !is_named && self.order.checkpoint.is_none() && self.conformance() != Conformance::Differs {
            report.push("skipped; if the file is for another component, name that with --component".to_owned());
        }
        report
    }
}

impl Goal<'_> {
    pub(super) fn conformance(&self, survey: &Survey) -> Conformance {
        if self.installed() == self.images.len() {
            let awaits_boot = self.images.iter().any(|image| image.firmware.awaits_boot);
            return if awaits_boot { Conformance::Pending } else { Conformance::Conforms };
        }
        // A failed update leaves its file in the staging area.
        let has_failed = survey.last_ended_task().is_some_and(|task| matches!(task.activity, Activity::Failed(_)));
        let is_pending = self.staged(survey).any(|image| image.is_pending() && image.has_version(self.version));
        let is_scheduled = scheduled_task(survey, &self.images).is_some() && self.wrongly_staged(survey).is_none();
        if is_scheduled || (is_pending && !has_failed) { Conformance::Pending } else { Conformance::Differs }
    }

    fn installed(&self) -> usize {
        self.images.iter().filter(|image| image.firmware.has_version(self.version)).count()
    }

    /// Returns whether only some of its devices have the version.
    pub(super) fn is_partly_met(&self) -> bool {
        (1..self.images.len()).contains(&self.installed())
    }

    /// Returns the staged images of this component that differ from the running one.
    fn staged<'s>(&self, survey: &'s Survey) -> impl Iterator<Item = &'s Firmware> {
        let running = &self.images[0].firmware;
        survey.versions().filter(move |image| {
            let is_own = running.role.is_some() || plain(&image.name).contains(&plain(self.name));
            image.is_staged() && image.role == running.role && is_own && image.version != running.version
        })
    }

    /// Returns a staged image with another version, unless the right one is staged, too.
    pub(super) fn wrongly_staged<'s>(&self, survey: &'s Survey) -> Option<&'s Firmware> {
        if self.staged(survey).any(|image| image.has_version(self.version)) { None } else { self.staged(survey).next() }
    }

    pub(super) fn report(&self, survey: &Survey) -> Vec<String> {
        let conformance = self.conformance(survey);
        let mut report = Vec::new();
        for Image { firmware, .. } in &self.images {
            let state = match (conformance, scheduled_task(survey, &self.images)) {
                (Conformance::Pending, Some(task)) => format!(", and an update is pending ({})", task.name()),
                (Conformance::Pending, None) if firmware.awaits_boot => " is pending until a reboot".to_owned(),
                (Conformance::Pending, None) => format!(", and {} is pending", self.version),
                _ if firmware.has_version(self.version) => " is the baseline".to_owned(),
                _ => format!(", but the baseline is {}", self.version),
            };
            report.push(format!("{}: {}{state}", firmware.name, firmware.version));
        }
        report
    }
}

fn scheduled_task<'s>(survey: &'s Survey, images: &[&Image]) -> Option<&'s ListedTask> {
    let mut scheduled = survey.tasks().filter(|task| task.activity.is_scheduled() && task.is_update());
    scheduled.find(|task| images.iter().any(|image| may_update(task, image)))
}

/// Returns whether the name of a task says which component it is for.
pub(super) fn names_component(task: &ListedTask) -> bool {
    let name = task.name();
    Role::mentioned_in(&name).is_some() || name.split_once(':').is_some_and(|(_, subject)| !plain(subject).is_empty())
}

/// Returns whether a scheduled task may be for an image, as far as a name such as `Firmware Update: NIC` shows.
fn may_update(task: &ListedTask, image: &Image) -> bool {
    let name = task.name();
    if let Some(role) = Role::mentioned_in(&name) {
        return image.firmware.role == Some(role);
    }
    // The BMC's own firmware is never scheduled for a boot of the host.
    let Some((_, subject)) = name.split_once(':') else { return image.firmware.role != Some(Role::Bmc) };
    let subject = plain(subject);
    let own = plain(&image.firmware.name);
    own.contains(&subject) || subject.contains(&own) || image.path.iter().any(|path| plain(path).contains(&subject))
}
