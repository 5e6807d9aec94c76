//! Judges versions by what the nodes have reported.

use std::collections::{BTreeMap, BTreeSet};

use collective_api::is_same_system;
use collective_api::revision::{Revision, VersionState, VersionStatus, is_same_overlay};
use collective_types::name::NodeName;

use crate::deployment::evidence::GoodRevision;
use crate::deployment::profiles::Verdict;
use crate::deployment::releases::Releases;

/// What is known about the versions of one node.
pub(crate) struct NodeEvidence {
    pub(crate) node: NodeName,
    pub(crate) assigned: Option<Revision>,
    /// During a pending deployment: the revision that syncs still send, and that of an armed installer.
    pub(crate) reserved: Vec<Revision>,
    pub(crate) good: Option<GoodRevision>,
    /// The last revision that has passed a boot, or a rollout of a sync.
    pub(crate) passed: Option<Revision>,
    /// The last staged version of each name that has failed here.
    pub(crate) failed: BTreeMap<String, String>,
    pub(crate) boot: Option<BootEvidence>,
}

/// The last boot of a node.
pub(crate) struct BootEvidence {
    pub(crate) booted: Revision,
    pub(crate) result: BootResult,
    pub(crate) synced: Option<Revision>,
    /// Whether the revision that it runs has failed a check.
    pub(crate) is_rejected: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum BootResult {
    Good,
    Bad,
    Booting,
    /// The profile does not report.
    Unknown,
}

impl BootEvidence {
    pub(crate) fn running(&self) -> &Revision {
        self.synced.as_ref().unwrap_or(&self.booted)
    }

    pub(crate) fn is_healthy(&self) -> bool {
        self.result == BootResult::Good && !self.is_rejected
    }

    /// Returns the revision with which the node has failed.
    pub(crate) fn failure(&self) -> Option<&Revision> {
        if self.is_rejected {
            return Some(self.running());
        }
        (self.result == BootResult::Bad).then_some(&self.booted)
    }
}

/// The numbers of nodes that have one version.
#[derive(Default)]
pub(super) struct Tally {
    pub(super) assigned: usize,
    pub(super) reserved: usize,
    running: usize,
    /// The nodes on which it is the last good version.
    pub(super) good: usize,
    /// The nodes that run it now, and have not failed.
    healthy: usize,
    /// The failed nodes that it is to blame for.
    pub(super) bad: usize,
    /// The same for the nodes that have loaded it, and have not come up so far.
    booting: usize,
}

/// The usage and the results of all versions.
pub(crate) struct Survey {
    pub(crate) nodes: Vec<NodeEvidence>,
    /// By name and version. Each version that a node still needs has an entry.
    tallies: BTreeMap<String, BTreeMap<String, Tally>>,
}

impl Survey {
    /// `defaults` has the default version of each name.
    pub(crate) fn new(nodes: Vec<NodeEvidence>, defaults: &BTreeMap<String, String>) -> Self {
        let mut survey = Self { nodes: Vec::new(), tallies: BTreeMap::new() };
        let proven = nodes.iter().filter_map(|node| node.good.as_ref()).filter(|good| !good.is_unproven);
        let proven_names = proven.flat_map(|good| good.revision.parts()).map(|(name, _)| name).collect();
        for node in &nodes {
            survey.count_usage(node);
            survey.count_successes(node, &proven_names);
        }
        for boot in nodes.iter().filter_map(|node| node.boot.as_ref()) {
            survey.count_failures(boot, defaults);
        }
        Self { nodes, ..survey }
    }

    fn tally_mut(&mut self, name: &str, version: &str) -> &mut Tally {
        self.tallies.entry(name.to_owned()).or_default().entry(version.to_owned()).or_default()
    }

    fn count_usage(&mut self, node: &NodeEvidence) {
        for (name, version) in node.assigned.iter().flat_map(Revision::parts) {
            self.tally_mut(name, version).assigned += 1;
        }
        for (name, version) in node.reserved.iter().flat_map(Revision::parts) {
            self.tally_mut(name, version).reserved += 1;
        }
        let Some(boot) = &node.boot else { return };
        for (name, version) in boot.booted.parts() {
            self.tally_mut(name, version);
        }
        for (name, version) in boot.running().parts() {
            self.tally_mut(name, version).running += 1;
        }
    }

    fn count_successes(&mut self, node: &NodeEvidence, proven_names: &BTreeSet<&String>) {
        let Some(good) = &node.good else { return };
        // A node that has had failed units since its first boot proves nothing. But a unit may have failed on all nodes
        // from the start, and a rollback needs a target then, too.
        let weight = |name: &String| usize::from(!good.is_unproven || !proven_names.contains(name));
        for (name, version) in good.revision.parts() {
            self.tally_mut(name, version).good += weight(name);
        }
        let Some(boot) = node.boot.as_ref().filter(|boot| boot.is_healthy()) else { return };
        for (name, version) in boot.running().parts() {
            self.tally_mut(name, version).healthy += weight(name);
        }
    }

    fn count_failures(&mut self, boot: &BootEvidence, defaults: &BTreeMap<String, String>) {
        let mut blamed = BTreeSet::new();
        if boot.result == BootResult::Bad {
            blamed.extend(self.suspects(&boot.booted, defaults));
        }
        if boot.is_rejected {
            blamed.extend(self.suspects(boot.running(), defaults));
        }
        for (name, version) in blamed {
            self.tally_mut(name, version).bad += 1;
        }
        if boot.result == BootResult::Booting {
            for (name, version) in self.suspects(&boot.booted, defaults) {
                self.tally_mut(name, version).booting += 1;
            }
        }
    }

    /// Returns the parts that a failure of a revision counts against: those that are not the default, or that no
    /// healthy node runs. If there are none, it counts against all.
    fn suspects<'r>(
        &self,
        revision: &'r Revision,
        defaults: &BTreeMap<String, String>,
    ) -> Vec<(&'r String, &'r String)> {
        let mut suspects = Vec::new();
        for (name, version) in revision.parts() {
            if defaults.get(name) != Some(version) || !self.is_healthy_somewhere(name, version) {
                suspects.push((name, version));
            }
        }
        if suspects.is_empty() { revision.parts().collect() } else { suspects }
    }

    fn tally(&self, name: &str, version: &str) -> Option<&Tally> {
        self.tallies.get(name)?.get(version)
    }

    /// Returns the versions of a name that are assigned, running or last good on any node.
    pub(super) fn in_use(&self, name: &str) -> impl Iterator<Item = (&String, &Tally)> {
        self.tallies.get(name).into_iter().flatten()
    }

    /// Returns whether nodes come up with a version. Among thousands some always fail, so the majority decides.
    pub(super) fn boots_well(&self, name: &str, version: &str) -> bool {
        self.tally(name, version).is_some_and(|it| it.good > 0 && it.good >= it.bad)
    }

    /// Returns whether a version boots well, or runs on at least as many healthy nodes as have not come up with it.
    pub(super) fn has_worked(&self, name: &str, version: &str) -> bool {
        self.boots_well(name, version)
            || self.tally(name, version).is_some_and(|it| it.healthy > 0 && it.healthy >= it.bad + it.booting)
    }

    /// Returns whether most nodes have not come up with a version. A boot in progress counts, because it may hang
    /// without a report.
    pub(crate) fn has_failed(&self, name: &str, version: &str) -> bool {
        !self.has_worked(name, version) && self.tally(name, version).is_some_and(|it| it.bad + it.booting > 0)
    }

    /// Returns the number of nodes whose failure counts against a version, without the boots in progress.
    pub(crate) fn failures(&self, name: &str, version: &str) -> usize {
        self.tally(name, version).map_or(0, |it| it.bad)
    }

    fn is_healthy_somewhere(&self, name: &str, version: &str) -> bool {
        self.tally(name, version).is_some_and(|it| it.healthy > 0)
    }

    /// Returns the nodes whose failures keep a version from reaching others; none if it is not blocked. It is not
    /// blocked for `targets` that have all failed with it already.
    ///
    /// The system and the overlay count separately, so that a new overlay does not clear a broken system.
    pub(crate) fn blocking_nodes(&self, releases: &Releases, version: &str, targets: &[NodeName]) -> Vec<NodeName> {
        let name = &releases.profile.name;
        // The first half of a named overlay's version is the same for unrelated contents.
        let halves: &[fn(&str, &str) -> bool] =
            if releases.profile.is_overlay() { &[is_same_overlay] } else { &[is_same_system, is_same_overlay] };
        for is_same in halves {
            if is_same(version, &releases.default) {
                continue;
            }
            let mut failed = BTreeSet::new();
            let mut passed = 0;
            for node in &self.nodes {
                if node.failed.get(name).is_some_and(|other| is_same(other, version)) {
                    failed.insert(&node.node);
                }
                let last_passed = node.passed.as_ref().and_then(|revision| revision.version_of(name));
                passed += usize::from(last_passed.is_some_and(|other| is_same(other, version)));
            }
            let is_repeated_attempt = !targets.is_empty() && targets.iter().all(|node| failed.contains(node));
            if failed.len() > passed && !is_repeated_attempt {
                return failed.into_iter().cloned().collect();
            }
        }
        Vec::new()
    }

    /// Returns the state of a stored version, for users.
    pub(crate) fn status(&self, releases: &Releases, version: &String, stored_ms: Option<u64>) -> VersionStatus {
        let name = &releases.profile.name;
        let unused = Tally::default();
        let tally = self.tally(name, version).unwrap_or(&unused);
        let mut failed = self.nodes.iter().filter(|node| node.failed.get(name) == Some(version)).count().max(tally.bad);
        let verdict = releases.former_version(version).map(|stored| stored.verdict);
        let is_on_offer = verdict.is_none() || tally.assigned > 0;
        let state = if *version == releases.default {
            VersionState::Released
        } else if releases.is_ahead(version) && is_on_offer {
            let blocking = self.blocking_nodes(releases, version, &[]).len();
            failed = failed.max(blocking);
            if blocking > 0 { VersionState::Failed } else { VersionState::Staged }
        } else if failed > tally.good && verdict != Some(Verdict::Good) {
            VersionState::Failed
        } else {
            VersionState::Retired
        };
        let Tally { assigned, running, .. } = *tally;
        VersionStatus { name: name.clone(), version: version.clone(), state, assigned, running, failed, stored_ms }
    }
}
