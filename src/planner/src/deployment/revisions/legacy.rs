//! Converts what release 0.6 has stored into the version of a node that has no assignment.
//!
//! The conversion happens at each read, because members of that release keep writing their records during an upgrade.
//! It ends for a node with its first assignment.

use std::collections::BTreeSet;

use collective_api::{DeploymentState, JobState, Phase, is_same_system, stored_name};
use collective_types::name::NodeName;

use crate::deployment::BootData;
use crate::deployment::releases::Releases;
use crate::deployment::revisions::Revisions;
use crate::jobs::record::{JobName, StoredJob, Target};

/// A deployment of release 0.6 that has not succeeded. It has stored no holds on its nodes.
pub(super) struct Rollout {
    job: StoredJob,
    ids: BTreeSet<NodeName>,
}

impl BootData<'_> {
    /// Returns whether a job must be kept because nodes keep their revision only for as long as it is stored.
    pub(crate) fn is_holding_back(self, job: &StoredJob) -> bool {
        let Some(deployment) = job.definition.spec.deploy.as_ref().filter(|it| it.persistent) else { return false };
        if job.holds_revisions() {
            return true;
        }
        let Some(own) = legacy_version_of(job) else { return false };
        job.status.state() != JobState::Done
            && self.profile(&deployment.profile).is_some_and(|newest| is_same_system(own, &newest.version()))
    }

    fn legacy_rollouts(self) -> Vec<Rollout> {
        let mut found = Vec::new();
        for name in JobName::all(self.values) {
            if name.status(self.values).is_none_or(|status| status.state() != JobState::Done)
                && let Some(job) = StoredJob::read(self.values, name, self.generation)
                && legacy_version_of(&job).is_some()
                && self.is_holding_back(&job)
            {
                let ids = job.targets(self.values).into_iter().flatten().map(|Target(id, _)| id).collect();
                found.push(Rollout { job, ids });
            }
        }
        found
    }
}

impl Revisions<'_> {
    /// Returns the version that release 0.6 would serve to a node; none if that is the default.
    pub(super) fn legacy_version(&self, node: &NodeName, releases: &Releases) -> Option<String> {
        let name = &releases.profile.name;
        let record = self.data.record(node).filter(|record| {
            !record.has_assignment && stored_name(&record.profile) == name && record.state == DeploymentState::Done
        });
        let deployed = record.and_then(|record| record.version);
        let boot = self.data.stored_boot(node).filter(|boot| stored_name(&boot.profile) == name);
        let is_unbooted = deployed.is_some() && self.data.last_boot(node).is_none();
        let received = if is_unbooted { deployed.as_ref()? } else { &boot.as_ref()?.version };
        if is_same_system(received, &releases.default) {
            return None;
        }
        if is_same_system(received, &releases.newest) {
            let was_deployed = deployed.as_ref().is_some_and(|version| is_same_system(version, received));
            return (was_deployed || releases.log.has_legacy_staging).then(|| releases.newest.clone());
        }
        let has_failed = !is_unbooted && boot.as_ref().is_some_and(|boot| boot.phase == Phase::Failed);
        let is_held_by = |Rollout { job, ids }: &Rollout| {
            let is_reached = legacy_version_of(job).is_some_and(|own| is_same_system(own, received));
            job.definition.spec.deploy.as_ref().is_some_and(|deployment| deployment.profile == *name)
                && job.definition.submitted_ms > releases.log.rolled_back_ms
                && ids.contains(self.data.values.node_id(node))
                && if is_reached { is_unbooted && job.status.has_work() } else { !has_failed }
        };
        if !releases.log.has_legacy_staging
            && !self.legacy_rollouts.get_or_init(|| self.data.legacy_rollouts()).iter().any(is_held_by)
        {
            return None;
        }
        // That release did not record syncs, so the node is taken to have the last overlay of its system.
        let (version, _) = releases.former.iter().find(|(version, _)| is_same_system(version, received))?;
        let mut substitutions = releases.log.substitutions.iter();
        Some(substitutions.rfind(|it| it.from == *version).map_or(version, |it| &it.to).clone())
    }
}

/// Returns the version that a job of release 0.6 deploys.
fn legacy_version_of(job: &StoredJob) -> Option<&str> {
    job.versions().filter(|versions| versions.parts.is_empty())?.profile.as_deref()
}
