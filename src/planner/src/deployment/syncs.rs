//! Decides which overlays a sync sends to a node, and explains why it withholds newer ones.

use std::collections::BTreeMap;

use collective_api::answers::UnsentOverlay;
use collective_api::is_same_system;
use collective_api::revision::{Channel, Revision, is_same_overlay};
use collective_types::name::NodeName;

use crate::deployment::releases::Releases;
use crate::deployment::revision_reads::running_boot;
use crate::deployment::revisions::{Assignment, Revisions};
use crate::jobs::record::Versions;

impl Revisions<'_> {
    /// Returns the revision that a node would be assigned without its pending deployment.
    pub(super) fn before_deployment(&self, node: &NodeName, profile: &str) -> Option<Revision> {
        let former = self.data.assignment(node).and_then(Assignment::before_deployment);
        self.assigned_by(former.as_deref(), node, profile)
    }

    /// Returns the revision whose overlays a sync sends; none if the node has not booted.
    pub(super) fn to_sync(&self, node: &NodeName) -> Option<Revision> {
        let boot = running_boot(self.data, node)?;
        if !self.data.is_deployment_pending(node) {
            return self.assigned_for(node, &boot.profile);
        }
        // The assignment of a pending deployment is for the next boot, and so is the overlay of another system.
        let mut revision = self.before_deployment(node, &boot.profile)?;
        let running = boot.running_revision().version;
        if !is_same_system(&revision.version, &running) && !boot.is_unassigned {
            let releases = self.releases(&revision.profile)?;
            // An earlier sync may have combined the node's system with the overlay of another version.
            let with_its_overlay = releases.versions().filter(|version| is_same_overlay(version, &running));
            // If that overlay was deleted, the node gets the assigned one, because the one it booted with is older.
            if let Some(version) = with_its_overlay.max_by_key(|it| **it == running) {
                revision.version.clone_from(version);
            }
        }
        Some(revision)
    }

    /// Returns the names of those parts of a revision whose overlays are older than the ones that a node runs.
    pub(super) fn older_overlays<'r>(&self, node: &NodeName, revision: &'r Revision) -> Vec<&'r String> {
        let Some(boot) = running_boot(self.data, node) else { return Vec::new() };
        let running = boot.running_revision();
        let mut names = Vec::new();
        for (name, version) in revision.parts() {
            if let (Some(releases), Some(own)) = (self.releases(name), running.version_of(name))
                && releases.has_newer_overlay(own, version)
            {
                names.push(name);
            }
        }
        names
    }

    /// Returns the revision that a rollout of a sync assigns to a node.
    pub(super) fn for_sync_rollout(&self, node: &NodeName, job: Option<&Versions>) -> Option<Revision> {
        let assigned = self.assigned(node)?;
        let mut revision = self.to_deploy(node, &assigned.profile, Channel::Newest, job)?;
        // The overlay of a staged image belongs to that image, which only a deployment assigns.
        if !is_same_system(&revision.version, &assigned.version) {
            revision.version = assigned.version;
        }
        Some(revision)
    }

    /// Returns the overlays that a rollout of a sync tests, each with the number of these nodes that it changes.
    pub(crate) fn changes_of_sync(&self, nodes: &[NodeName], job: &Versions) -> BTreeMap<String, usize> {
        let mut changes = BTreeMap::new();
        for node in nodes.iter().filter(|node| !self.data.is_deployment_pending(node)) {
            let Some(running) = running_boot(self.data, node).map(|boot| boot.running_revision()) else { continue };
            let Some(revision) = self.for_sync_rollout(node, Some(job)) else { continue };
            for (name, version) in revision.parts().filter(|(name, _)| !job.unpinned.contains(*name)) {
                let is_newest = self.releases(name).is_some_and(|releases| is_same_overlay(&releases.newest, version));
                if is_newest && !running.version_of(name).is_some_and(|old| is_same_overlay(old, version)) {
                    *changes.entry(name.clone()).or_default() += 1;
                }
            }
        }
        changes
    }

    /// Returns which of a job's changes a sync sends to a node, by their positions.
    pub fn changes_sent(&self, node: &NodeName, versions: &Versions) -> Vec<usize> {
        let sent = self.to_sync(node).unwrap_or_default();
        let mut positions = Vec::new();
        for (position, name) in versions.changes.keys().enumerate() {
            if sent.version_of(name).zip(versions.parts.get(name)).is_some_and(|(sent, own)| is_same_overlay(sent, own))
            {
                positions.push(position);
            }
        }
        positions
    }

    /// Returns the overlays whose newest version is not among those that a sync sends.
    pub(super) fn explain_unsent(&self, node: &NodeName, sent: &Revision) -> Vec<UnsentOverlay> {
        let mut unsent = Vec::new();
        for (name, version) in sent.parts() {
            if let Some(releases) = self.releases(name).filter(|it| !is_same_overlay(&it.newest, version)) {
                let is_released = !releases.is_staged() || releases.has_newer_overlay(&releases.default, version);
                let reason = self.why_unsent(node, &releases, version);
                unsent.push(UnsentOverlay { name: name.clone(), reason, is_released });
            }
        }
        unsent
    }

    fn why_unsent(&self, node: &NodeName, releases: &Releases, sent: &str) -> String {
        let Releases { profile, newest, .. } = releases;
        let name = &profile.name;
        let assigned = self.assigned(node).unwrap_or_default();
        let to_all = format!("to give it to all nodes: collective os overlay {name} DIR --all");
        if assigned.version_of(name).is_some_and(|version| is_same_overlay(version, newest)) {
            "it comes with the pending deployment; to apply that: collective power NODES reboot".to_owned()
        } else if !releases.is_staged() {
            let job = self.data.assignment(node).and_then(|assignment| assignment.job);
            let holder = job.map_or_else(|| "a rollout".to_owned(), |job| format!("job {}", job.id()));
            format!("{holder} has not reached the node; {to_all}")
        } else if profile.is_overlay() || is_same_system(sent, newest) {
            "it is staged; to roll it out: collective os sync NODES --canary 1".to_owned()
        } else {
            format!("it belongs to the staged image; {to_all}")
        }
    }
}
