//! Remembers the staged versions that have failed on each node, and collects the evidence for `version_rules`.

use std::collections::BTreeMap;

use collective_api::revision::Revision;
use collective_api::{Phase, stored_name};
use collective_db::Put;
use collective_nodes::attributes::Source;
use collective_types::name::NodeName;

use crate::deployment::profiles::Verdict;
use crate::deployment::revisions::{Cause, Revisions};
use crate::deployment::version_rules::{BootEvidence, BootResult, NodeEvidence, Survey};
use crate::deployment::{BootData, BootRecord, put_json};

/// The internal attribute with the [`FailedVersions`] of a node.
pub(super) const FAILED_VERSIONS: &str = "!revision-failed";

/// The last staged version of each name that has failed on a node, and has not worked there since.
pub(super) type FailedVersions = BTreeMap<String, String>;

impl BootData<'_> {
    pub(super) fn stored_failures(self, node: &NodeName) -> FailedVersions {
        let stored = self.values.node_attribute(node, FAILED_VERSIONS);
        stored.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
    }

    pub(super) fn boot_evidence(self, node: &NodeName, boot: &BootRecord) -> BootEvidence {
        let result = match boot.phase {
            Phase::Booting => BootResult::Booting,
            _ if self.is_good(node, boot) => BootResult::Good,
            _ if self.is_bad(node, boot) => BootResult::Bad,
            _ => BootResult::Unknown,
        };
        let is_rejected = self.is_rejected(node, &boot.running_revision());
        BootEvidence { booted: boot.booted_revision(), result, synced: boot.observed().synced, is_rejected }
    }

    /// Returns whether a healthy node runs a version that meets a condition.
    pub(super) fn runs_on_healthy_node(self, name: &str, is_meant: impl Fn(&String) -> bool) -> bool {
        self.values.nodes().any(|node| {
            let boot = self.stored_boot(node).map(|boot| self.boot_evidence(node, &boot));
            boot.is_some_and(|boot| boot.is_healthy() && boot.running().version_of(name).is_some_and(&is_meant))
        })
    }

    /// Returns the revision that a healthy node has shown to work. A sync counts only as part of a rollout.
    fn passed_revision<'b>(self, node: &NodeName, boot: &'b BootEvidence) -> Option<&'b Revision> {
        let is_rolled_out = boot.synced.is_some() && self.assignment(node).is_some_and(|it| it.cause == Cause::Sync);
        boot.is_healthy().then(|| if is_rolled_out { boot.running() } else { &boot.booted })
    }
}

impl Revisions<'_> {
    /// Returns the failed versions of a node, including the result of a boot. Release 0.7 stores only that boot.
    fn failed_versions(&self, node: &NodeName, boot: Option<&BootEvidence>) -> FailedVersions {
        let mut failed = self.data.stored_failures(node);
        let Some(boot) = boot else { return failed };
        if let Some(revision) = boot.failure() {
            self.add_staged_parts(revision, &mut failed);
        } else if let Some(passed) = self.data.passed_revision(node, boot) {
            failed.retain(|name, version| passed.version_of(name) != Some(&*version));
        }
        failed
    }

    fn add_staged_parts(&self, revision: &Revision, failed: &mut FailedVersions) {
        for (name, version) in revision.parts() {
            if self.releases(name).is_some_and(|releases| releases.is_ahead(version)) {
                failed.insert(name.clone(), version.clone());
            }
        }
    }

    /// Returns whether a node's failed check still counts after a sync, which leaves the failed staged version in place.
    /// A change of another overlay, such as the accounts, would otherwise make the node healthy.
    pub(super) fn inherits_rejection(&self, node: &NodeName, running: &Revision, synced: &Revision) -> bool {
        self.data.is_rejected(node, running)
            && self.data.stored_failures(node).iter().any(|(name, version)| {
                synced.version_of(name) == Some(version) && self.releases(name).is_some_and(|it| it.is_ahead(version))
            })
    }

    /// Returns whether a revision has a part that is staged or was rolled back, and so would explain a failure.
    pub(crate) fn has_doubtful_part(&self, revision: &Revision) -> bool {
        revision.parts().any(|(name, version)| {
            self.releases(name).is_some_and(|it| it.is_ahead(version) || it.has_verdict(version, Verdict::Rejected))
        })
    }

    /// Returns the put that updates the failed versions of a node with the result of a boot.
    pub(super) fn put_boot_result(&self, node: &NodeName, boot: &BootRecord) -> Option<Put> {
        self.put_if_changed(node, &self.failed_versions(node, Some(&self.data.boot_evidence(node, boot))))
    }

    /// Returns the put that records a failure which only a job has seen.
    pub(super) fn put_failure(&self, node: &NodeName, revision: &Revision) -> Option<Put> {
        let mut failed = self.data.stored_failures(node);
        self.add_staged_parts(revision, &mut failed);
        self.put_if_changed(node, &failed)
    }

    fn put_if_changed(&self, node: &NodeName, failed: &FailedVersions) -> Option<Put> {
        (*failed != self.data.stored_failures(node)).then(|| put_json(node, FAILED_VERSIONS, failed))
    }

    /// Reads what all nodes have, and how they have fared with it.
    pub(super) fn survey(&self) -> Survey {
        let mut defaults = BTreeMap::new();
        for profile in self.data.profiles() {
            defaults.extend(self.releases(&profile.name).map(|releases| (profile.name, releases.default.clone())));
        }
        Survey::new(self.data.nodes_with_os().map(|node| self.evidence(node)).collect(), &defaults)
    }

    fn evidence(&self, node: &NodeName) -> NodeEvidence {
        let data = self.data;
        let boot = data.stored_boot(node).map(|boot| data.boot_evidence(node, &boot));
        let good = data.good_revision(node);
        let passed = boot.as_ref().and_then(|boot| data.passed_revision(node, boot));
        let passed = passed.or(good.as_ref().map(|good| &good.revision)).cloned();
        let mut reserved = Vec::new();
        if data.is_deployment_pending(node) {
            reserved.extend(boot.as_ref().and_then(|boot| self.before_deployment(node, &boot.booted.profile)));
            if let Some(record) = data.armed(node)
                && let Some(version) = record.version
            {
                let profile = stored_name(&record.profile).to_owned();
                reserved.push(Revision { profile, version, overlays: BTreeMap::new() });
            }
        }
        let failed = self.failed_versions(node, boot.as_ref());
        NodeEvidence { node: node.clone(), assigned: self.assigned(node), reserved, good, passed, failed, boot }
    }
}
