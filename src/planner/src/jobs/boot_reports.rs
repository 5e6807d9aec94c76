//! Decides from the stored reports of a node whether its reboot or deployment has succeeded.

use collective_api::text::shell_word;
use collective_api::{Deployment, DeploymentState, JobSpec, Phase, WARNING_PREFIX, is_same_system, overlay_names};
use collective_types::name::NodeName;
use collective_types::safeguards::JOB_KEEPS_VERSION;

use crate::deployment::evidence::{IGNORED_UNITS, Units};
use crate::deployment::{BootData, BootRecord, value_of};
use crate::jobs::record::{BootMark, JobName, Versions};
use crate::jobs::rollout::outcomes::BootState;
use crate::jobs::rollout::{Rollout, Task};
use crate::lookups::{fold, some_of};

/// How much of a hash identifies a boot.
pub const MARK_CHARS: usize = 16;

/// How much of the list of failed units fits into a stored message beside the command that accepts them.
const UNIT_LIST_CHARS_MAX: usize = 130;

/// What a node's reports show.
#[derive(Debug)]
pub enum Report {
    Up,
    Pending(BootState),
    Failed(String),
}

impl BootData<'_> {
    /// Compares the overlays that a node has booted with those of its job.
    fn report_of_overlays(self, versions: Option<&Versions>, name: &NodeName) -> Report {
        let booted = self.last_boot(name).map(|boot| boot.booted_revision());
        let Some((booted, own)) = booted.zip(versions) else { return Report::Up };
        let differs = booted.parts().any(|(part, version)| own.parts.get(part).is_some_and(|own| own != version));
        if JOB_KEEPS_VERSION.forbids(differs) {
            return Report::Failed(format!("the node runs {booted}, with another overlay than that of the job"));
        }
        Report::Up
    }

    /// Evaluates a node that has booted during a rollout. It must have no newly failed units.
    pub fn report_of_units(self, job: &JobName, rollout: &mut Rollout, task: Task, name: &NodeName) -> Report {
        let Some(boot) = self.last_boot(name) else { return Report::Up };
        let mut known = boot.observed().accepted_units;
        // A member of release 0.7 accepts the units that the first attempt has broken.
        if rollout.facts(task.node).is_retried {
            known = &known - &rollout.status().broken_units;
        }
        let new = Vec::from_iter(&self.failed_units(name, &boot) - &known);
        if new.is_empty() {
            return Report::Up;
        }
        let mut list = new.join(" ");
        if let Some((end, _)) = list.char_indices().nth(UNIT_LIST_CHARS_MAX) {
            list.replace_range(end.., "...");
        }
        let id = job.id();
        let message = format!(
            "newly failed units: {list} (see deploy --log); to accept them: collective jobs continue {id} {name}"
        );
        rollout.note_broken_units(new);
        Report::Failed(message)
    }

    /// Returns a warning if nodes have failed units already that would stop a rollout.
    pub(crate) fn note_on_failed_units(self, nodes: &[NodeName]) -> Option<String> {
        let revisions = self.revisions();
        let mut affected = Vec::new();
        let mut units = Units::new();
        let mut ignored = Units::new();
        for node in nodes {
            let Some(boot) = self.stored_boot(node) else { continue };
            // These units are not unrelated: they show a bad version, which the rollout may be about to replace.
            if self.has_new_failures(node, &boot) && revisions.has_doubtful_part(&boot.booted_revision()) {
                continue;
            }
            let unaccepted = &self.failed_units(node, &boot) - &self.accepted_after(node, &boot);
            if !unaccepted.is_empty() {
                affected.push(node.clone());
                units.extend(unaccepted);
                let own = value_of(self.values, node, IGNORED_UNITS);
                ignored.extend(overlay_names(&own).into_iter().map(str::to_owned));
            }
        }
        if affected.is_empty() {
            return None;
        }
        // The names come from the nodes, and the user pastes the command into a shell.
        let assignment = shell_word(&format!("{IGNORED_UNITS}={}", Vec::from_iter(&ignored | &units).join(",")));
        Some(format!(
            "{WARNING_PREFIX}units have already failed on {}, and stop the rollout if they fail again: {}; \
             if they are unrelated, accept them: collective attrib {} {assignment}",
            some_of(&affected),
            Vec::from_iter(units).join(" "),
            shell_word(&fold(&affected))
        ))
    }

    /// Returns what a node reports of the boot after this one.
    pub fn report_of_reboot(self, name: &NodeName, old_boot: &BootMark) -> Report {
        let Some(boot) = self.last_boot(name).filter(|boot| mark_of(boot) != *old_boot) else {
            return Report::Pending(BootState::Unseen);
        };
        match self.deployment(name) {
            Some(found) if found.state.is_armed() => Report::Pending(BootState::Begun),
            Some(found) if found.state == DeploymentState::Failed => failure_of(&found),
            _ if boot.is_untrusted => {
                Report::Failed("the node got no secrets, because its boot is not trusted".to_owned())
            }
            _ => Report::Up,
        }
    }

    /// Returns what the node reports of the job's own deployment. Another profile or version is a failure.
    pub fn report_of_deployment(
        self,
        spec: &JobSpec,
        versions: Option<&Versions>,
        name: &NodeName,
        old_boot: Option<&BootMark>,
        is_outdated: bool,
    ) -> Report {
        let Some(found) = self.deployment(name).filter(|found| found.state != DeploymentState::Cancelled) else {
            return Report::Failed("the deployment was cancelled".to_owned());
        };
        if spec.deploy.as_ref().is_some_and(|own| own.profile != found.profile) {
            return Report::Failed(format!("the deployment was replaced by one of {}", found.profile));
        }
        if found.phase() == Phase::Waiting
            || (old_boot.is_some() && self.last_boot(name).as_ref().map(mark_of).as_ref() == old_boot)
        {
            return Report::Pending(BootState::Unseen);
        }
        let own_version = versions.and_then(|versions| versions.profile.as_deref());
        match (found.state, own_version.zip(found.version.as_deref())) {
            (DeploymentState::Failed, _) => failure_of(&found),
            (DeploymentState::Done, Some((own, version)))
                if JOB_KEEPS_VERSION.forbids(!is_same_system(own, version)) =>
            {
                Report::Failed(format!("the node runs version {version} instead of {own}"))
            }
            // The job has accepted another overlay while the node was booting.
            (DeploymentState::Done, _) if is_outdated => Report::Up,
            (DeploymentState::Done, _) => self.report_of_overlays(versions, name),
            _ => Report::Pending(BootState::Begun),
        }
    }
}

/// Returns what identifies a reported boot.
pub fn mark_of(boot: &BootRecord) -> BootMark {
    BootMark::Report(boot.ticket.chars().take(MARK_CHARS).collect())
}

fn failure_of(found: &Deployment) -> Report {
    Report::Failed(format!("the {} failed: {}", if found.diskless { "boot" } else { "installation" }, found.detail))
}
