//! Remembers the revisions and the withheld private files of a removed node, for an undo or restore.
//!
//! Those bring back only attributes. The node would get the default version, which its rollout may have found to be
//! bad, and the private files of whatever a tenant had given it.

use std::collections::BTreeSet;

use collective_api::Phase;
use collective_api::revision::Revision;
use collective_db::internal_keys::{ASSIGNED_REVISION, GOOD_REVISION, LAST_BOOT, REJECTED_REVISIONS};
use collective_db::{Entity, Put, Values};
use collective_nodes::attributes::{PRESENT, Source};
use collective_types::name::NodeName;
use serde::{Deserialize, Serialize};

use crate::deployment::evidence::GoodRevision;
use crate::deployment::failures::{FAILED_VERSIONS, FailedVersions};
use crate::deployment::revision_reads::running_boot;
use crate::deployment::revisions::Assignment;
use crate::deployment::{BootData, BootRecord, put_json};
use crate::rights::private_files::withheld_from;

/// The internal attribute with a [`RemovedNode`].
const BEFORE_REMOVAL: &str = "!before-removal";

/// What a node had when it was removed.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct RemovedNode {
    assignment: Option<Assignment>,
    boot: Option<BootRecord>,
    good: Option<GoodRevision>,
    rejected: Vec<Revision>,
    failed: FailedVersions,
    /// The review of the write brings these back, because it may add to them.
    pub(crate) withheld: BTreeSet<String>,
}

impl RemovedNode {
    /// Returns what there is to remember of a node, if anything.
    fn new(data: BootData<'_>, node: &NodeName) -> Option<Self> {
        let boot = running_boot(data, node).filter(|boot| boot.phase == Phase::Running);
        let found = Self {
            assignment: data.assignment_without_installer(node),
            // Neither the deployment nor the ticket may return.
            boot: boot.map(|boot| BootRecord { follows_ms: None, ticket: String::new(), ..boot }),
            good: data.stored_good_revision(node),
            rejected: data.rejected_revisions(node),
            failed: data.stored_failures(node),
            withheld: withheld_from(data.values, node),
        };
        let has_revision = found.assignment.is_some() || found.boot.is_some() || found.good.is_some();
        (has_revision || !found.withheld.is_empty()).then_some(found)
    }

    /// Reads what is remembered of the last node that had a name.
    pub(crate) fn read(values: &Values, node: &NodeName) -> Self {
        let texts = values.all_by_id(&values.last_holder(&Entity::Node(node.clone())), BEFORE_REMOVAL);
        texts.first().and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
    }

    fn put_revisions(self, node: &NodeName) -> Vec<Put> {
        let mut puts = Vec::new();
        puts.extend(self.assignment.map(|assignment| put_json(node, ASSIGNED_REVISION, &assignment)));
        puts.extend(self.boot.map(|boot| put_json(node, LAST_BOOT, &boot)));
        puts.extend(self.good.map(|good| put_json(node, GOOD_REVISION, &good)));
        if !self.rejected.is_empty() {
            puts.push(put_json(node, REJECTED_REVISIONS, &self.rejected));
        }
        if !self.failed.is_empty() {
            puts.push(put_json(node, FAILED_VERSIONS, &self.failed));
        }
        puts
    }
}

/// Returns the puts that remember the nodes that a write removes. If it is an undo or restore, they also give the nodes
/// that it defines their revisions back.
pub(crate) fn carry_over(data: BootData<'_>, puts: &[Put], is_from_past: bool) -> Vec<Put> {
    let mut records = Vec::new();
    for put in puts.iter().filter(|put| &*put.attribute == PRESENT) {
        let Entity::Node(node) = &put.entity else { continue };
        if put.value.is_none() {
            records.extend(RemovedNode::new(data, node).map(|removed| put_json(node, BEFORE_REMOVAL, &removed)));
        } else if is_from_past && !data.values.node_exists(node) {
            records.extend(RemovedNode::read(data.values, node).put_revisions(node));
        }
    }
    records
}
