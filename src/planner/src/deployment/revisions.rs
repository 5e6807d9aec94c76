//! The assigned revision of a node. Boots, syncs and the delivery of secrets all read it here.
//!
//! A node has the default version of its profile and of each named overlay, unless its `Assignment` pins another one.
//! A pin lasts until a newer order overrules it: another deployment, an import without `--stage`, or a rollback.

pub mod legacy;

use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use collective_api::operation::DeployMode;
use collective_api::revision::{Channel, Revision};
use collective_api::{JobSpec, OVERLAYS, is_same_system, overlay_names, stored_name};
use collective_db::internal_keys::ASSIGNED_REVISION;
use collective_nodes::attributes::Source;
use collective_types::name::NodeName;
use collective_types::safeguards::{STAGED_NEEDS_ASSIGNMENT, UNREACHED_KEEP_VERSION};
use serde::{Deserialize, Serialize};

use crate::deployment::releases::Releases;
use crate::deployment::{BootData, PROFILE, value_of};
use crate::jobs::record::{JobName, StoredJob, Versions};

/// The last order about the revision of one node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Assignment {
    /// By the names of the profile and the overlays.
    pub(crate) pins: BTreeMap<String, Pin>,
    pub(crate) cause: Cause,
    /// The job that has made it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) job: Option<JobName>,
    /// Whether a rollout evaluates the boots of this revision.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_trial: bool,
    /// The time of the deployment record that it follows. It shows whether release 0.6 has deployed the node since.
    pub(crate) follows_ms: Option<u64>,
    /// The assignment that returns if this one is cancelled before it takes effect.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) former: Option<Box<Self>>,
    /// Whether a hold or a sync has made it during a pending deployment, whose versions it therefore includes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) awaits_boot: bool,
}

impl Assignment {
    /// Returns the assignment that returns if this one is cancelled.
    pub(crate) fn into_former(self) -> Option<Box<Self>> {
        let mut former = self.former?;
        // A job keeps only the versions of its current attempt. The node may have been synced since an earlier one.
        if former.cause == Cause::Deployment {
            former.job = None;
        }
        Some(former)
    }

    /// Returns the assignment that a node had before its pending deployment.
    pub(crate) fn before_deployment(self) -> Option<Box<Self>> {
        let former = self.into_former()?;
        if former.awaits_boot { former.before_deployment() } else { Some(former) }
    }
}

/// Why a node has an assignment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Cause {
    Deployment,
    Sync,
    /// A rollout has not reached the node yet.
    Hold,
}

/// The assigned version of a profile or overlay.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Pin {
    pub(crate) version: String,
    /// The last change and the default version at the time.
    change: u64,
    default: String,
}

impl Pin {
    /// Returns the version after the substitutions that were made since.
    fn substituted(&self, releases: &Releases, is_held: bool) -> String {
        self.successor(&self.version, releases, is_held).clone()
    }

    /// Returns the version that has taken the place of another one since this pin was made.
    fn successor<'a>(&self, mut version: &'a String, releases: &'a Releases, is_held: bool) -> &'a String {
        for substitution in &releases.log.substitutions {
            let applies = substitution.change > self.change && (substitution.moves_holds || !is_held);
            if applies && substitution.from == *version {
                version = &substitution.to;
            }
        }
        version
    }
}

/// Reads the revisions of nodes. It parses each profile and job once, however many nodes have it.
pub struct Revisions<'a> {
    pub(crate) data: BootData<'a>,
    releases: RefCell<BTreeMap<String, Option<Rc<Releases>>>>,
    jobs: RefCell<BTreeMap<JobName, Option<Rc<StoredJob>>>>,
    legacy_rollouts: OnceCell<Vec<legacy::Rollout>>,
}

impl<'a> BootData<'a> {
    pub fn revisions(self) -> Revisions<'a> {
        Revisions {
            data: self,
            releases: RefCell::default(),
            jobs: RefCell::default(),
            legacy_rollouts: OnceCell::new(),
        }
    }

    /// Returns the assignment of a node, unless a member of release 0.6 has deployed it since.
    pub(crate) fn assignment(self, node: &NodeName) -> Option<Assignment> {
        let found: Assignment = serde_json::from_str(self.values.node_attribute(node, ASSIGNED_REVISION)?).ok()?;
        let is_overruled = self.record(node).is_some_and(|record| {
            !record.has_assignment && !record.profile.is_empty() && found.follows_ms != Some(record.since_ms)
        });
        (!is_overruled).then_some(found)
    }

    /// Returns the assignment that a node has once its armed installation, if any, is cancelled.
    pub(crate) fn assignment_without_installer(self, node: &NodeName) -> Option<Assignment> {
        let assignment = self.assignment(node)?;
        // A wipe assigns nothing.
        let is_for_installer =
            self.armed(node).is_some_and(|record| DeployMode::from_name(&record.profile) != DeployMode::Wipe);
        if is_for_installer { assignment.into_former().map(|former| *former) } else { Some(assignment) }
    }

    /// Returns the present versions of everything that a job watches.
    pub fn present_versions(self, spec: &JobSpec, own: &Versions) -> Versions {
        let version_of = |name: &str| match own.channel {
            Channel::Newest => Some(self.profile(name)?.version()),
            Channel::Released => Some(self.releases(stored_name(name))?.default),
        };
        Versions {
            profile: spec.deploy.as_ref().and_then(|deployment| version_of(&deployment.profile)),
            parts: own.parts.keys().filter_map(|name| Some((name.clone(), version_of(name)?))).collect(),
            actions: Versions::of_actions(spec, self.values),
            ..own.clone()
        }
    }
}

impl Revisions<'_> {
    pub(crate) fn releases(&self, name: &str) -> Option<Rc<Releases>> {
        let mut known = self.releases.borrow_mut();
        known.entry(name.to_owned()).or_insert_with(|| self.data.releases(name).map(Rc::new)).clone()
    }

    /// Makes later queries behave as if these versions were stored.
    pub(crate) fn assume(&self, releases: Releases) {
        self.releases.borrow_mut().insert(releases.profile.name.clone(), Some(Rc::new(releases)));
    }

    fn job(&self, assignment: &Assignment) -> Option<Rc<StoredJob>> {
        let name = assignment.job.as_ref()?;
        let read = || StoredJob::read(self.data.values, name.clone(), self.data.generation).map(Rc::new);
        self.jobs.borrow_mut().entry(name.clone()).or_insert_with(read).clone()
    }

    /// Returns the newest versions of a profile and of a node's overlays. It lacks overlays that do not exist.
    pub(crate) fn newest(&self, node: &NodeName, profile: &str) -> Option<Revision> {
        let profile = stored_name(profile);
        let releases = self.releases(profile)?;
        let mut overlays = BTreeMap::new();
        if releases.profile.is_image() {
            for name in overlay_names(&value_of(self.data.values, node, OVERLAYS)) {
                if let Some(overlay) = self.releases(name).filter(|found| found.profile.is_overlay()) {
                    overlays.insert(name.to_owned(), overlay.newest.clone());
                }
            }
        }
        Some(Revision { profile: profile.to_owned(), version: releases.newest.clone(), overlays })
    }

    /// Returns the revision that a deployment assigns to a node. `job` has the versions of its job, if it has one.
    pub(crate) fn to_deploy(
        &self,
        node: &NodeName,
        profile: &str,
        channel: Channel,
        job: Option<&Versions>,
    ) -> Option<Revision> {
        let newest = self.newest(node, profile)?;
        let mut revision = newest.clone();
        for (name, _) in newest.parts() {
            if channel == Channel::Released || job.is_some_and(|own| own.unpinned.contains(name)) {
                revision.set(name, self.releases(name)?.default.clone());
            }
        }
        Some(revision)
    }

    /// Returns the revision that is assigned to a node, for the profile in its attributes.
    pub(crate) fn assigned(&self, node: &NodeName) -> Option<Revision> {
        self.assigned_for(node, &value_of(self.data.values, node, PROFILE))
    }

    /// Returns the revision that a node gets when it boots a profile.
    pub fn assigned_for(&self, node: &NodeName, profile: &str) -> Option<Revision> {
        self.assigned_by(self.data.assignment(node).as_ref(), node, profile)
    }

    /// Like [`Self::assigned_for`], as if the node had this assignment.
    pub(crate) fn assigned_by(
        &self,
        assignment: Option<&Assignment>,
        node: &NodeName,
        profile: &str,
    ) -> Option<Revision> {
        let newest = self.newest(node, profile)?;
        if !UNREACHED_KEEP_VERSION.forbids(true) {
            return Some(newest);
        }
        let mut revision = newest.clone();
        for (name, _) in newest.parts() {
            let releases = self.releases(name)?;
            let pinned = match assignment {
                Some(assignment) => self.pinned_version(node, assignment, &releases),
                None => self.legacy_version(node, &releases),
            };
            let default = STAGED_NEEDS_ASSIGNMENT.prefers(&releases.default, || &releases.newest);
            // A partitioned site may have pinned a version that the collective has deleted meanwhile.
            let stored = pinned.filter(|version| releases.find(version).is_some());
            revision.set(name, stored.unwrap_or_else(|| default.clone()));
        }
        Some(revision)
    }

    /// Returns the version that an assignment pins, unless a newer change has overruled it.
    fn pinned_version(&self, node: &NodeName, assignment: &Assignment, releases: &Releases) -> Option<String> {
        let pin = assignment.pins.get(&releases.profile.name)?;
        let log = &releases.log;
        if pin.change < log.rolled_back {
            return None;
        }
        let is_kept_by_job = self.job(assignment).is_some_and(|job| match assignment.cause {
            Cause::Hold => job.holds_revisions(),
            // The node that a job is rebooting must get what the job is going to verify.
            Cause::Deployment => {
                job.status.has_work()
                    && self.data.last_boot(node).is_none()
                    && self.data.record(node).is_some_and(|record| record.job == assignment.job)
            }
            Cause::Sync => false,
        });
        if is_kept_by_job {
            return Some(pin.substituted(releases, true));
        }
        let is_newest_order = match assignment.cause {
            Cause::Hold => pin.change >= log.released,
            Cause::Deployment | Cause::Sync => releases.is_staged() && pin.change >= log.staged,
        };
        // Release 0.6 numbers no changes, so only the default version shows its imports.
        let has_same_default = is_same_system(pin.successor(&pin.default, releases, false), &releases.default);
        (is_newest_order && has_same_default).then(|| pin.substituted(releases, false))
    }

    /// Returns an assignment of a revision that is newer than all changes so far.
    pub(crate) fn pin(
        &self,
        node: &NodeName,
        revision: &Revision,
        cause: Cause,
        job: Option<&StoredJob>,
    ) -> Assignment {
        let mut pins = BTreeMap::new();
        let versions = job.and_then(StoredJob::versions);
        for (name, version) in revision.parts() {
            if let Some(releases) = self.releases(name)
                && versions.is_none_or(|own| needs_pin(own, cause, &releases, version))
            {
                let pin =
                    Pin { version: version.clone(), change: releases.log.last, default: releases.default.clone() };
                pins.insert(name.clone(), pin);
            }
        }
        Assignment {
            pins,
            cause,
            job: job.map(|job| job.name.clone()),
            is_trial: job.is_some_and(|job| job.definition.spec.is_rollout()),
            follows_ms: self.data.deployed_ms(node),
            former: None,
            awaits_boot: cause != Cause::Deployment && self.data.is_deployment_pending(node),
        }
    }

    /// Returns why the revision that is assigned to a node is not the newest one, or is not the default.
    pub(crate) fn explain(&self, node: &NodeName, assigned: &Revision) -> Option<String> {
        let holder = self.data.assignment(node).filter(|it| it.cause == Cause::Hold).and_then(|it| it.job);
        for (name, version) in assigned.parts() {
            let releases = self.releases(name)?;
            let newest = &releases.newest;
            match &holder {
                _ if version == newest && releases.is_staged() => return Some(format!("it has the staged {name}")),
                _ if version == newest => {}
                Some(job) if *version != releases.default => {
                    return Some(format!("job {} has not reached it", job.id()));
                }
                _ if releases.is_staged() => return Some(format!("{name}@{newest} is staged")),
                _ => return Some(format!("no rollout has given it {name}@{newest}")),
            }
        }
        None
    }
}

/// Returns whether a job pins the version that it assigns to a node, instead of letting the node follow the default.
fn needs_pin(job: &Versions, cause: Cause, releases: &Releases, version: &str) -> bool {
    let name = &releases.profile.name;
    let is_unpinned = job.unpinned.contains(name);
    if cause != Cause::Hold {
        return !is_unpinned;
    }
    // Of what the job does not test, a waiting node keeps only what earlier orders have given it.
    job.parts.contains_key(name) || releases.is_ahead(version) || (!is_unpinned && version != releases.default)
}
