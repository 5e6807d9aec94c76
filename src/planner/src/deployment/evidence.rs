//! What a node was seen running: its running revision, its failed units, and its last good revision.

use std::collections::{BTreeMap, BTreeSet};

use collective_api::revision::Revision;
use collective_api::{Phase, overlay_names, stored_name};
use collective_db::Put;
use collective_db::internal_keys::{GOOD_REVISION, LAST_BOOT, REJECTED_REVISIONS};
use collective_nodes::attributes::Source;
use collective_types::name::NodeName;
use serde::{Deserialize, Serialize};

use crate::deployment::{BootData, BootRecord, put_json, value_of};

/// The attribute with the units whose failure is accepted.
pub(crate) const IGNORED_UNITS: &str = "deployment.ignoreunits";
/// How an image begins the report of its failed units; see `stage/report` in the image crate.
const FAILED_UNITS: &str = "failed units: ";
/// How many failed units of one boot are stored, and how much of each name.
const UNITS_MAX: usize = 64;
const UNIT_CHARS_MAX: usize = 100;

/// The names of systemd units.
pub(crate) type Units = BTreeSet<String>;

/// What is known about one boot, beyond what release 0.6 recorded.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Observed {
    /// The versions of the named overlays that it has booted.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) overlays: BTreeMap<String, String>,
    /// What it runs since its last sync.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) synced: Option<Revision>,
    #[serde(skip_serializing_if = "Units::is_empty")]
    pub(crate) failed_units: Units,
    /// The units whose failure stops no rollout: those of the node's first boot, and those that a user has accepted.
    #[serde(rename = "known_units", skip_serializing_if = "Units::is_empty")]
    pub(crate) accepted_units: Units,
    /// Whether its revision is staged or assigned by a rollout, and has not been good on this node yet.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_trial: bool,
    /// The nodes that were left out of its overlay, separated by commas.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) omitted: String,
}

/// The last revision that came up on a node without newly failed units.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct GoodRevision {
    pub(crate) revision: Revision,
    #[serde(default, skip_serializing_if = "Units::is_empty")]
    pub(crate) failed_units: Units,
    /// Whether units have been failing since the node's first boot, so that this revision may be the cause.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_unproven: bool,
}

/// Returns the units that the report of an image names as failed.
pub(crate) fn parse_failed_units(report: &str) -> Units {
    let list = report.strip_prefix(FAILED_UNITS).and_then(|rest| rest.split([';', '\n']).next()).unwrap_or_default();
    let clean = |unit: &str| unit.chars().filter(char::is_ascii_graphic).take(UNIT_CHARS_MAX).collect();
    list.split_whitespace().take(UNITS_MAX).map(clean).collect()
}

impl BootRecord {
    /// Returns the evidence about this boot. Release 0.6 stored the failed units only as a note, and nothing to compare
    /// them with.
    pub fn observed(&self) -> Observed {
        self.observed.clone().unwrap_or_else(|| {
            let failed_units = parse_failed_units(&self.detail);
            Observed { accepted_units: failed_units.clone(), failed_units, ..Observed::default() }
        })
    }

    pub fn booted_revision(&self) -> Revision {
        let profile = stored_name(&self.profile).to_owned();
        Revision { profile, version: self.version.clone(), overlays: self.observed().overlays }
    }

    pub(crate) fn running_revision(&self) -> Revision {
        self.observed().synced.unwrap_or_else(|| self.booted_revision())
    }
}

impl BootData<'_> {
    /// Returns the nodes that are missing from the files of these nodes, each with the time of one such boot.
    pub(crate) fn omitted_nodes(self, booted: &[NodeName]) -> BTreeMap<NodeName, u64> {
        let mut found = BTreeMap::new();
        for node in booted {
            // Every status reads them, and hardly any record is worth parsing.
            if self.values.node_attribute(node, LAST_BOOT).is_some_and(|text| text.contains("\"omitted\""))
                && let Some(boot) = self.stored_boot(node)
            {
                let omitted = boot.observed().omitted;
                found.extend(omitted.split(',').filter_map(|name| Some((NodeName::new(name).ok()?, boot.since_ms))));
            }
        }
        found
    }

    /// Returns the failed units of a boot, without those that the node's attribute accepts.
    pub fn failed_units(self, node: &NodeName, boot: &BootRecord) -> Units {
        let mut units = boot.observed().failed_units;
        if !units.is_empty() {
            for ignored in overlay_names(&value_of(self.values, node, IGNORED_UNITS)) {
                units.retain(|unit| {
                    ignored != "all" && unit != ignored && unit.strip_suffix(".service") != Some(ignored)
                });
            }
        }
        units
    }

    /// Returns the units that are accepted at the boot after this one. A unit that has recovered no longer is.
    pub(crate) fn accepted_after(self, node: &NodeName, boot: &BootRecord) -> Units {
        let observed = boot.observed();
        // The first boot is the baseline, unless its revision is on trial and may be the cause.
        let is_baseline = !observed.is_trial && self.stored_good_revision(node).is_none();
        match boot.phase {
            Phase::Running if is_baseline => observed.failed_units,
            Phase::Running => &observed.failed_units & &observed.accepted_units,
            _ => observed.accepted_units,
        }
    }

    /// Returns the puts that accept the failed units of a running node, which makes its revision a good one.
    pub(crate) fn accept_failed_units(self, node: &NodeName) -> Vec<Put> {
        let Some(mut boot) = self.stored_boot(node).filter(|boot| boot.phase == Phase::Running) else {
            return Vec::new();
        };
        let observed = boot.observed();
        if observed.failed_units.is_empty() {
            return Vec::new();
        }
        let failed_units = observed.failed_units.clone();
        boot.observed = Some(Observed { accepted_units: failed_units.clone(), ..observed });
        let good = GoodRevision { revision: boot.booted_revision(), failed_units, is_unproven: false };
        vec![put_json(node, LAST_BOOT, &boot), put_json(node, GOOD_REVISION, &good)]
    }

    pub(crate) fn stored_good_revision(self, node: &NodeName) -> Option<GoodRevision> {
        serde_json::from_str(self.values.node_attribute(node, GOOD_REVISION)?).ok()
    }

    /// Returns the last good revision of a node. It is that of the present boot if that is good, and else the stored
    /// one.
    pub(crate) fn good_revision(self, node: &NodeName) -> Option<GoodRevision> {
        let stored = self.stored_good_revision(node);
        let Some(boot) = self.stored_boot(node).filter(|boot| self.is_good(node, boot)) else { return stored };
        let revision = boot.booted_revision();
        let is_unproven = !self.failed_units(node, &boot).is_empty()
            && stored.is_none_or(|good| good.is_unproven && good.revision == revision);
        Some(GoodRevision { revision, failed_units: boot.observed().failed_units, is_unproven })
    }

    /// Returns the revisions that have failed a check on a node.
    pub(crate) fn rejected_revisions(self, node: &NodeName) -> Vec<Revision> {
        let stored = self.values.node_attribute(node, REJECTED_REVISIONS);
        stored.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
    }

    pub(crate) fn is_rejected(self, node: &NodeName, revision: &Revision) -> bool {
        self.rejected_revisions(node).contains(revision)
    }

    /// Returns the put that records a failed check of the revision that a node runs.
    pub(crate) fn put_rejection(self, node: &NodeName, boot: &BootRecord, running: &Revision) -> Put {
        // Earlier rejections can be dropped, except that of the booted revision, which could still be considered good.
        let mut rejected = self.rejected_revisions(node);
        rejected.retain(|revision| *revision == boot.booted_revision() && revision != running);
        rejected.push(running.clone());
        put_json(node, REJECTED_REVISIONS, &rejected)
    }

    /// Returns the put that forgets the failed checks of revisions, which a newer order tries again or accepts.
    pub(crate) fn forget_rejections(self, node: &NodeName, revisions: &[Revision]) -> Option<Put> {
        let mut rejected = self.rejected_revisions(node);
        let before = rejected.len();
        rejected.retain(|revision| !revisions.contains(revision));
        (rejected.len() < before).then(|| put_json(node, REJECTED_REVISIONS, &rejected))
    }

    /// Returns whether a boot is running, has no newly failed units, and has failed no check.
    pub(crate) fn is_good(self, node: &NodeName, boot: &BootRecord) -> bool {
        boot.phase == Phase::Running
            && !self.has_new_failures(node, boot)
            && !self.is_rejected(node, &boot.booted_revision())
    }

    /// Returns whether a boot has come up with failed units that the last good one did not have.
    pub(crate) fn has_new_failures(self, node: &NodeName, boot: &BootRecord) -> bool {
        let failed = self.failed_units(node, boot);
        if boot.phase != Phase::Running || failed.is_empty() {
            return false;
        }
        match self.stored_good_revision(node) {
            // If the revision is the same, it is not the cause.
            Some(good) => !failed.is_subset(&good.failed_units) && good.revision != boot.booted_revision(),
            None => boot.observed().is_trial,
        }
    }

    /// Returns whether a boot has failed, or has come up worse than the last good one.
    pub(crate) fn is_bad(self, node: &NodeName, boot: &BootRecord) -> bool {
        boot.phase == Phase::Failed || (boot.phase == Phase::Running && !self.is_good(node, boot))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_list_of_failed_units_is_read_from_a_report() {
        let expected = Units::from(["home.mount", "munge.service"].map(str::to_owned));
        for rest in ["", "; still starting: slurmd.service", "\nmunge.service: no key"] {
            assert_eq!(parse_failed_units(&format!("failed units: munge.service home.mount{rest}")), expected);
        }
        assert_eq!(parse_failed_units("still starting: slurmd.service"), Units::new());
    }
}
