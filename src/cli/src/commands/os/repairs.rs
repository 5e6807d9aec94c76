//! Suggests the mildest commands that make nodes run their assigned revisions after a rollback or a release.

use std::collections::BTreeMap;

use collective_api::answers::NodeRevisions;
use collective_api::revision::{Revision, VersionState, is_same_overlay};
use collective_api::{Deployment, JobAction, JobNodeState, JobState, Phase, call, is_same_system, stored_name};
use collective_nodes::noderange::fold;
use collective_types::name::NodeName;

use crate::context::{ANSWER_TIMEOUT, Context, Failure};
use crate::hints::shell_word;
use crate::timeouts::MANY_TIMEOUT;
use crate::versions::Versions;

/// What a node needs.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Repair {
    Sync,
    /// A boot of its assigned revision, which no deployment would give it.
    Reset,
    /// A deployment with these arguments.
    Deploy(String),
    Reinstall(String),
}

impl Repair {
    fn hint(&self, nodes: &str) -> String {
        const REBOOT: &str = "to reboot the nodes that have failed or have another version";
        match self {
            Self::Sync => format!("to update the nodes that have another version: collective os sync {nodes}"),
            Self::Reset => format!("{REBOOT}: collective power {nodes} boot"),
            Self::Deploy(arguments) => format!("{REBOOT}: collective deploy {nodes} {arguments}"),
            Self::Reinstall(arguments) => format!(
                "to erase and reinstall the nodes that have failed or have another version: \
                 collective deploy {nodes} {arguments} --disk"
            ),
        }
    }
}

/// The versions around a rollback or a release of `name`.
struct Switch<'a> {
    name: &'a str,
    before: &'a Versions,
    after: Versions,
}

impl Switch<'_> {
    fn repair_for(&self, deployment: &Deployment, revisions: &NodeRevisions) -> Option<Repair> {
        let assigned = revisions.assigned.as_ref()?;
        let running = revisions.running.as_ref()?;
        assigned.version_of(self.name)?;
        let has_failed = deployment.phase() == Phase::Failed
            || revisions.failed.is_some()
            || (deployment.phase() == Phase::Booting && running != assigned);
        let has_other_system = assigned.profile == self.name && !is_same_system(&running.version, &assigned.version);
        // A prepared node gets its system when its owner reboots it.
        let needs_system = has_other_system && deployment.phase() != Phase::Waiting;
        if deployment.diskless && (has_failed || needs_system) {
            return Some(self.deployment_of(assigned).map_or(Repair::Reset, Repair::Deploy));
        }
        // A system on a disk that is healthy and merely older is no reason to erase that disk.
        let was_rolled_back =
            self.before.newest(&running.profile).is_none_or(|it| is_same_system(&it.version, &running.version));
        let is_down = has_failed && deployment.phase() != Phase::Running;
        if is_down || (needs_system && (has_failed || was_rolled_back)) {
            let released = format!("{} --released", assigned.profile);
            return Some(Repair::Reinstall(self.deployment_of(assigned).unwrap_or(released)));
        }
        let sent = revisions.to_sync.as_ref().unwrap_or(assigned);
        let version = sent.version_of(self.name)?;
        let has_overlay = running.version_of(self.name).is_some_and(|old| is_same_overlay(old, version));
        (!has_overlay).then_some(Repair::Sync)
    }

    /// Returns the arguments with which `deploy` assigns exactly this revision, if there are any.
    fn deployment_of(&self, revision: &Revision) -> Option<String> {
        let mut is_newest = true;
        let mut is_released = true;
        for (name, version) in revision.parts() {
            is_newest &=
                self.after.newest(name).is_none_or(|it| it.version == *version && it.state != VersionState::Failed);
            is_released &= self.after.find(name, version).is_some_and(|it| it.state == VersionState::Released);
        }
        if is_newest {
            return Some(revision.profile.clone());
        }
        is_released.then(|| format!("{} --released", revision.profile))
    }
}

/// Prints the commands for the nodes that have the profile or overlay `name`. `before` is from before the change.
pub(super) fn suggest_repairs(cx: &mut Context<'_, '_>, name: &str, before: &Versions) -> Result<(), Failure> {
    let switch = Switch { name: stored_name(name), before, after: Versions::load(cx)? };
    let revisions = cx.call(call::Revisions { nodes: None }, MANY_TIMEOUT)?;
    let revisions: BTreeMap<_, _> = revisions.nodes.iter().map(|node| (&node.node, node)).collect();
    let drained = drained_nodes(cx)?;

    let mut repairs: BTreeMap<_, Vec<NodeName>> = BTreeMap::new();
    for found in cx.call(call::Deployments { nodes: None }, MANY_TIMEOUT)?.nodes {
        let Some(repair) = revisions.get(&found.node).and_then(|it| switch.repair_for(&found, it)) else {
            continue;
        };
        // With `--after`, a sync would be a rollout, which assigns staged overlays.
        let after = if repair == Repair::Sync { None } else { drained.get(&found.node) };
        repairs.entry((repair, after)).or_default().push(found.node);
    }
    for ((repair, after), nodes) in repairs {
        let hint = repair.hint(&shell_word(&fold(nodes.iter().map(NodeName::as_str))));
        let option = after.map(|action| format!(" --after {}", shell_word(action))).unwrap_or_default();
        cx.note(format!("{hint}{option}"))?;
    }
    Ok(())
}

/// Returns the nodes that have failed in an open deployment, each with the `--after` action that it has missed.
fn drained_nodes(cx: &mut Context<'_, '_>) -> Result<BTreeMap<NodeName, String>, Failure> {
    let mut drained = BTreeMap::new();
    let listed = cx.call_if_permitted(call::Jobs { job: None, nodes: false, stale: true }, ANSWER_TIMEOUT)?;
    for job in listed.into_iter().flat_map(|found| found.jobs) {
        let Some(after) = &job.spec.after else { continue };
        if job.spec.deploy.is_none() || job.counts.failed == 0 || job.state == JobState::Cancelled {
            continue;
        }
        let shown = cx.call_if_permitted(call::Jobs { job: Some(job.id), nodes: true, stale: true }, ANSWER_TIMEOUT)?;
        for node in shown.into_iter().flat_map(|found| found.jobs).flat_map(|job| job.nodes) {
            if node.state == JobNodeState::Failed {
                drained.insert(node.node, option_value(after));
            }
        }
    }
    Ok(drained)
}

/// Returns an action as `--after` takes it.
fn option_value(action: &JobAction) -> String {
    let mut words = vec![action.action.clone()];
    for argument in &action.arguments {
        let is_plain = shell_word(argument) == *argument;
        words.push(if is_plain { argument.clone() } else { format!("\"{}\"", argument.replace('"', r#""'"'""#)) });
    }
    words.join(" ")
}
