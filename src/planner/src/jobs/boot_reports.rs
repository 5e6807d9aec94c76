//! Decides from the stored reports of a node whether its reboot or deployment has succeeded.

use collective_api::revision::Channel;
use collective_api::text::shell_word;
use collective_api::{
    Deployment, DeploymentState, JobSpec, Note, Phase, ProfileKind, failed_proof, is_same_system, overlay_names,
};
use collective_db::internal_keys::BOOT_ENDED;
use collective_nodes::attributes::Source;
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
    pub(crate) fn note_on_failed_units(self, nodes: &[NodeName]) -> Option<Note> {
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
        Some(
            Note::warning(format!(
                "units have already failed on {}, and stop the rollout if they fail again: {}; if they are \
                 unrelated, accept them",
                some_of(&affected),
                Vec::from_iter(units).join(" ")
            ))
            .with_command(format!("collective attrib {} {assignment}", shell_word(&fold(&affected)))),
        )
    }

    /// Returns whether a boot began before the job reset its node. The driver notes a boot before it sends the reset.
    /// The node may reboot by itself while that waits in a queue, which only its manager can tell.
    fn precedes_reset(self, name: &NodeName, boot: &BootRecord, noted: Option<&BootMark>) -> bool {
        noted == Some(&mark_of(boot)) || self.values.node_attribute(name, BOOT_ENDED) == Some(boot.ticket.as_str())
    }

    /// Returns whether a job deploys a diskless profile that sends no reports. Its nodes count as done as soon as they
    /// have fetched it.
    pub fn deploys_silent_profile(self, spec: &JobSpec) -> bool {
        let profile = spec.deploy.as_ref().and_then(|deployment| self.profile(Channel::split(&deployment.profile).0));
        profile.is_some_and(|profile| profile.kind == ProfileKind::Diskless && !profile.reports())
    }

    /// Returns what a node reports of the boot after this one.
    pub fn report_of_reboot(self, name: &NodeName, old_boot: &BootMark) -> Report {
        let Some(boot) = self.last_boot(name).filter(|boot| !self.precedes_reset(name, boot, Some(old_boot))) else {
            return Report::Pending(BootState::Unseen);
        };
        match self.deployment(name) {
            Some(found) if found.state.is_armed() => Report::Pending(BootState::Begun),
            Some(found) if found.state == DeploymentState::Failed => failure_of(&found),
            _ if boot.is_untrusted && self.is_pinned(name) => Report::Failed(failed_proof(name)),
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
            || self.last_boot(name).is_some_and(|boot| self.precedes_reset(name, &boot, old_boot))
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

#[cfg(test)]
mod tests {
    use collective_db::internal_keys::LAST_BOOT;
    use collective_db::{Documents, Put};
    use collective_nodes::attributes::PRESENT;
    use collective_types::identity::Actor;
    use collective_types::time::WallTime;

    use super::*;
    use crate::deployment::put;
    use crate::deployment::status::PowerOn;

    fn store(documents: &mut Documents, puts: &[Put]) {
        for change in documents.write(puts, Actor([1; 16]), WallTime(1_000)).expect("valid puts").changes {
            drop(documents.durable(&change.id));
        }
    }

    fn data_of(documents: &Documents) -> BootData<'_> {
        BootData { values: documents.values(), generation: 0, now: WallTime(1_000) }
    }

    fn running_boot(node: &NodeName, ticket: &str) -> Put {
        let record = serde_json::json!({
            "profile": "compute", "version": "1", "is_diskless": true, "ticket": ticket, "phase": Phase::Running,
            "since_ms": 0, "detail": "", "attempts": 1, "is_untrusted": false,
        });
        put(node, LAST_BOOT, Some(&record.to_string()))
    }

    /// Returns whether a reboot and a deployment count the node as up, after their driver has noted the boot `first`.
    fn are_up(documents: &Documents, node: &NodeName) -> [bool; 2] {
        let noted = BootMark::Report("first".to_owned());
        let reboot = data_of(documents).report_of_reboot(node, &noted);
        let deployment = data_of(documents).report_of_deployment(&JobSpec::default(), None, node, Some(&noted), false);
        [matches!(reboot, Report::Up), matches!(deployment, Report::Up)]
    }

    #[test]
    fn only_a_boot_that_began_after_the_reset_counts() {
        let node = NodeName::new("n1").expect("a name");
        let mut documents = Documents::new();
        store(&mut documents, &[put(&node, PRESENT, Some("1")), running_boot(&node, "first")]);
        assert_eq!(are_up(&documents, &node), [false, false]);

        store(&mut documents, &[running_boot(&node, "spontaneous")]);
        let reset = PowerOn { node: node.clone(), ended_boot: Some("spontaneous".to_owned()) };
        let puts = data_of(&documents).puts_after_power_on(&[reset]);
        store(&mut documents, &puts);
        assert_eq!(are_up(&documents, &node), [false, false]);

        store(&mut documents, &[running_boot(&node, "third")]);
        assert_eq!(are_up(&documents, &node), [true, true]);
    }
}
