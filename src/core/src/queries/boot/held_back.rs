//! Decides which version of a diskless profile a node boots. A version that is staged, or whose rollout has not succeeded,
//! reaches only the nodes to which it is deployed; the others boot what they last ran.

use collective_api::{DeploymentState, JobSpec, JobState, OsProfile, Phase, ProfileKind, is_same_system};
use collective_db::Entity;
use collective_db::internal_keys::PROFILE_BEFORE_STAGING_PREFIX;
use collective_types::name::NodeName;
use collective_types::safeguards::UNREACHED_KEEP_VERSION;

use super::BootData;
use super::profiles::{STAGED, version_key};
use crate::jobs::record::{JobName, StoredJob, Versions};

/// The version of a profile that a node has got last.
struct Received {
    version: String,
    /// Whether it was deployed, and the node has not booted since.
    is_unbooted: bool,
    has_failed: bool,
}

impl<'a> BootData<'a> {
    /// Returns the present versions of the profile and the actions that a job uses.
    pub(crate) fn versions_for(self, spec: &JobSpec) -> Versions {
        let profile = spec.deploy.as_ref().and_then(|deployment| self.profile(&deployment.profile));
        Versions::of(spec, self.values, profile.map(|profile| profile.version()))
    }

    /// Returns the version that was current before the present one was staged; none if it was not.
    pub(crate) fn version_before_staging(self, name: &str) -> Option<&'a str> {
        self.values.get(&Entity::Settings, &format!("{PROFILE_BEFORE_STAGING_PREFIX}{name}"))
    }

    /// Returns the version of a profile that a node boots.
    pub(crate) fn profile_for(self, node: &NodeName, name: &str) -> Option<OsProfile> {
        let current = self.profile(name)?;
        if current.kind != ProfileKind::Diskless || !UNREACHED_KEEP_VERSION.forbids(true) {
            return Some(current);
        }
        let version = current.version();
        let held = match (self.received(node, name), self.version_before_staging(name)) {
            (Some(received), _) if is_same_system(&received.version, &version) => None,
            (Some(received), Some(_)) => Some(received.version),
            (None, before_staging) => before_staging.map(str::to_owned),
            (Some(received), None) => self.is_held_by_job(node, name, &received).then_some(received.version),
        };
        held.and_then(|held| self.latest_of_system(name, &held)).or(Some(current))
    }

    fn received(self, node: &NodeName, name: &str) -> Option<Received> {
        let deployed =
            self.record(node).filter(|record| record.profile == name && record.state == DeploymentState::Done);
        if let (Some(record), None) = (deployed, self.last_boot(node)) {
            return Some(Received { version: record.version?, is_unbooted: true, has_failed: false });
        }
        let boot = self.stored_boot(node).filter(|boot| boot.profile == name)?;
        Some(Received { version: boot.version, is_unbooted: false, has_failed: boot.phase == Phase::Failed })
    }

    fn is_held_by_job(self, node: &NodeName, name: &str, received: &Received) -> bool {
        let may_hold = |job: &JobName| job.status(self.values).is_none_or(|status| status.state() != JobState::Done);
        let jobs = JobName::all(self.values)
            .filter(may_hold)
            .filter_map(|job| StoredJob::read(self.values, job, self.generation));
        for job in jobs.filter(|job| job.definition.spec.deploy.as_ref().is_some_and(|it| it.profile == name)) {
            let is_reached = version_of(&job).is_some_and(|own| is_same_system(own, &received.version));
            // A node that the job is rebooting gets the job's version. Afterwards it follows a rollback.
            let holds = if is_reached {
                received.is_unbooted && job.status.has_work()
            } else {
                !received.has_failed && self.is_holding_back(&job)
            };
            if holds && job.has_target(self.values, self.values.node_id(node)) {
                return true;
            }
        }
        false
    }

    /// Returns whether a job keeps the nodes that it has not reached on what they last ran. One that is closed does so until
    /// its version is replaced or rolled back.
    pub(crate) fn is_holding_back(self, job: &StoredJob) -> bool {
        let Some(deployment) = job.definition.spec.deploy.as_ref().filter(|it| it.persistent) else { return false };
        let is_current = || {
            version_of(job)
                .zip(self.profile(&deployment.profile))
                .is_some_and(|(own, current)| is_same_system(own, &current.version()))
        };
        job.status.state() != JobState::Done && (job.status.is_unfinished() || job.is_failed_rollout() || is_current())
    }

    /// Returns the latest former version with the same system as this one. It has the latest overlay, which running nodes have.
    fn latest_of_system(self, name: &str, version: &str) -> Option<OsProfile> {
        let former = self.stored_versions(&version_key(name, "")).into_iter().filter(|(key, _)| !key.ends_with(STAGED));
        let same = former.filter(|(_, stored)| is_same_system(&stored.profile.version(), version));
        same.max_by_key(|(_, stored)| stored.order).map(|(_, stored)| stored.profile)
    }
}

fn version_of(job: &StoredJob) -> Option<&str> {
    job.versions()?.profile.as_deref()
}
