//! Decides which revision each node keeps while it waits for its turn in a rollout.
//!
//! A staged version needs no hold. A released one does, because a node that reboots early must not get it before the
//! canaries. Such a node keeps the system of its last good boot, and never returns to an older overlay than it runs.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use collective_api::revision::{Revision, is_same_overlay};
use collective_api::{Note, Phase, is_same_system, stored_name};
use collective_db::Put;
use collective_db::internal_keys::ASSIGNED_REVISION;
use collective_types::name::NodeName;

use crate::deployment::profiles::{StoredVersion, Verdict};
use crate::deployment::releases::Releases;
use crate::deployment::revisions::{Assignment, Cause, Revisions};
use crate::deployment::{BootData, BootRecord, PROFILE, put_json, value_of};
use crate::jobs::record::StoredJob;
use crate::lookups::some_of;

/// What the submission of a job stores for its waiting nodes.
#[derive(Default)]
pub(crate) struct Holds {
    /// The assignments of the nodes.
    pub(crate) puts: Vec<Put>,
    /// The versions that combine the system of a node with its overlay. They belong to the collective, not to a site.
    pub(crate) version_puts: Vec<Put>,
    pub(crate) warning: Option<Note>,
}

struct Holder<'a> {
    revisions: Revisions<'a>,
    job: &'a StoredJob,
    is_partitioned_site: bool,
    /// For each name, whether a healthy node runs the overlay of its released version.
    is_overlay_in_service: BTreeMap<String, bool>,
    /// The stored versions of each image that has got a combined one.
    before_combining: BTreeMap<String, Rc<Releases>>,
    /// The nodes that get the overlay of their last good boot, because no version can be stored for them.
    uncombined: Vec<NodeName>,
}

impl BootData<'_> {
    /// Plans the holds of a new job. The same write cancels the installers of the nodes in `disarmed`.
    pub(crate) fn plan_holds(
        self,
        job: &StoredJob,
        nodes: &[NodeName],
        disarmed: &[NodeName],
        is_partitioned_site: bool,
    ) -> Holds {
        let is_diskless = job.definition.spec.deploy.as_ref().is_some_and(|deployment| deployment.persistent);
        if !is_diskless && !job.definition.layout.assigns_overlays {
            return Holds::default();
        }
        let mut holder = Holder {
            revisions: self.revisions(),
            job,
            is_partitioned_site,
            is_overlay_in_service: BTreeMap::new(),
            before_combining: BTreeMap::new(),
            uncombined: Vec::new(),
        };
        let disarmed = BTreeSet::from_iter(disarmed);

        let mut holds = Holds::default();
        for node in nodes {
            holds.puts.extend(holder.put_hold(node, disarmed.contains(node)));
        }
        for (name, old) in &holder.before_combining {
            holds.version_puts.extend(holder.revisions.releases(name).expect("it is stored").put_former(old));
        }
        if !holder.uncombined.is_empty() {
            holds.warning = Some(Note::warning(format!(
                "until their turn, {} may return to an older overlay, because a partitioned site cannot store \
                 their system with the newer one",
                some_of(&holder.uncombined)
            )));
        }
        holds
    }
}

impl Holder<'_> {
    fn put_hold(&mut self, node: &NodeName, is_disarmed: bool) -> Option<Put> {
        let data = self.revisions.data;
        // A node that an earlier order is about to boot keeps the assignment of that order.
        if !is_disarmed && data.deployment(node).is_some_and(|found| found.phase() == Phase::Waiting) {
            return None;
        }
        let old = if is_disarmed { data.assignment_without_installer(node) } else { data.assignment(node) };
        let assigned = self.revisions.assigned_by(old.as_ref(), node, &value_of(data.values, node, PROFILE))?;
        let kept = self.revision_to_hold(node, &assigned);

        let mut hold = self.revisions.pin(node, &kept, Cause::Hold, Some(self.job));
        hold.is_trial = old.as_ref().is_some_and(|old| old.is_trial);
        hold.awaits_boot &= !is_disarmed;
        // A deployment that the node has not booted may still be cancelled.
        if data.last_boot(node).is_none() {
            hold.former = old.and_then(Assignment::before_deployment);
        }
        Some(put_json(node, ASSIGNED_REVISION, &hold))
    }

    fn revision_to_hold(&mut self, node: &NodeName, assigned: &Revision) -> Revision {
        let data = self.revisions.data;
        let mut kept = assigned.clone();
        let boot = data.stored_boot(node).filter(|boot| stored_name(&boot.profile) == assigned.profile);
        let Some(boot) = boot else { return kept };
        let running = boot.running_revision();
        let trusted = trusted_revisions(data, node, &boot);

        for (name, version) in assigned.parts() {
            let Some(releases) = self.revisions.releases(name) else { continue };
            let is_tested = self.job.versions().is_some_and(|own| own.parts.contains_key(name));
            // After a rollback, the node must not be held on the revision that was rolled back.
            let follows_rollback = releases.log.follows_rollback();
            if !is_tested || releases.is_staged() || *version != releases.newest || follows_rollback {
                continue;
            }
            let overlay = self.overlay_to_hold(&releases, running.version_of(name));
            if releases.profile.is_overlay() {
                kept.set(name, overlay);
                continue;
            }
            let system = &system_to_hold(&releases, &trusted).unwrap_or(version).clone();
            // A sync tests no system, so it holds none.
            if self.job.definition.spec.deploy.is_some() || is_same_system(system, version) {
                kept.set(name, self.combined_version(node, releases, system, &overlay));
            }
        }
        kept
    }

    /// Returns the version whose overlay a node keeps: the one that it runs, until the released one is in service.
    fn overlay_to_hold(&mut self, releases: &Releases, running: Option<&String>) -> String {
        let Releases { profile, default, .. } = releases;
        let data = self.revisions.data;
        let is_in_service = *self
            .is_overlay_in_service
            .entry(profile.name.clone())
            .or_insert_with(|| data.runs_on_healthy_node(&profile.name, |it| is_same_overlay(it, default)));
        match running {
            Some(running) if !is_in_service && may_hold(releases, running) => running.clone(),
            _ => default.clone(),
        }
    }

    /// Returns the version with the system of one stored version and the overlay of another, and stores it if it is new.
    fn combined_version(&mut self, node: &NodeName, releases: Rc<Releases>, system: &str, overlay: &str) -> String {
        if is_same_overlay(system, overlay) {
            return system.to_owned();
        }
        let stored = releases.versions().find(|it| is_same_system(it, system) && is_same_overlay(it, overlay));
        if let Some(version) = stored {
            return version.clone();
        }
        if self.is_partitioned_site {
            self.uncombined.push(node.clone());
            return system.to_owned();
        }

        let profile =
            releases.find(system).expect("it is stored").with_overlay_of(releases.find(overlay).expect("it is stored"));
        let version = profile.version();
        let stored_ms = Some(self.revisions.data.now.0);
        let stored = StoredVersion { verdict: Verdict::Abandoned, stored_ms, ..StoredVersion::new(0, profile) };
        let mut extended = Releases::clone(&releases);
        // It ranks just ahead of the version with its system, and behind the released one.
        let place = extended.former.iter().position(|(other, _)| other == system).unwrap_or_default();
        extended.former.insert(place, (version.clone(), stored));
        extended.renumber();
        self.revisions.assume(extended);
        self.before_combining.entry(releases.profile.name.clone()).or_insert(releases);
        version
    }
}

/// Returns the revisions whose system a node may keep, the best one first.
fn trusted_revisions(data: BootData<'_>, node: &NodeName, boot: &BootRecord) -> Vec<Revision> {
    let mut found = if data.is_good(node, boot) || boot.phase == Phase::Started {
        vec![boot.running_revision(), boot.booted_revision()]
    } else if let Some(good) = data.good_revision(node) {
        vec![good.revision]
    } else {
        Vec::from_iter((boot.phase == Phase::Booting).then(|| boot.booted_revision()))
    };
    found.retain(|revision| !data.is_rejected(node, revision));
    found
}

/// Returns the version whose system a node keeps: the best trusted one, as far as no rollback has replaced it.
fn system_to_hold<'a>(releases: &'a Releases, trusted: &'a [Revision]) -> Option<&'a String> {
    let versions = trusted.iter().filter_map(|it| it.version_of(&releases.profile.name));
    versions.filter_map(|it| releases.after_system_rollback(it)).find(|it| may_hold(releases, it))
}

fn may_hold(releases: &Releases, version: &str) -> bool {
    releases.find(version).is_some() && !releases.has_verdict(version, Verdict::Rejected)
}
