//! What an import reports beyond its message, and the part of the database that belongs in an inventory file.

use std::collections::{BTreeMap, BTreeSet};

use collective_types::count::count;
use collective_types::name::{AttributeName, GroupName, NodeName};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::change_line::{Change, ChangeLine};
use crate::responses::schema;

schema!(DeclaredInventorySchema, "collective.declared-inventory/1");

/// The details of an import, or of its dry run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ImportReport {
    /// With `check`, each difference between the database and the file.
    pub differences: Vec<Difference>,
    /// With `check`, the attributes whose inherited or computed values change.
    pub effects: Vec<AttributeEffect>,
    /// With `check`, the number of secrets in the file that were not compared, because that needs the right `secrets`.
    pub secrets_not_compared: usize,
    /// The invalid rows and values that were skipped, with one entry for each cause.
    pub dropped: Vec<String>,
    /// The nodes to rename before the import.
    pub renames: Vec<NodeRename>,
    /// The nodes that are removed.
    pub removed_nodes: Vec<NodeName>,
    /// The groups that are removed.
    pub removed_groups: Vec<GroupName>,
    /// The nodes that the file lacks, and that are kept because they are reserved.
    pub reserved_nodes: Vec<NodeName>,
    /// Why the removal needs a confirmation, if it does.
    pub doubt: Option<String>,
    /// For a restore, the IDs of the keys that its secrets are encrypted with and that this member lacks.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub missing_keys: BTreeSet<String>,
}

impl ImportReport {
    /// Returns whether the import removes any node or group.
    pub const fn has_removals(&self) -> bool {
        !self.removed_nodes.is_empty() || !self.removed_groups.is_empty()
    }

    /// Counts what is removed, as in `2 nodes and 1 group`.
    pub fn count_removed(&self) -> String {
        match (self.removed_nodes.len(), self.removed_groups.len()) {
            (nodes, 0) => count(nodes, "node"),
            (0, groups) => count(groups, "group"),
            (nodes, groups) => format!("{} and {}", count(nodes, "node"), count(groups, "group")),
        }
    }
}

/// One difference between the database and a file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Difference {
    /// What an import would do.
    pub change: DifferenceKind,
    /// The node, unless the difference concerns a group.
    pub node: Option<NodeName>,
    /// The group, unless the difference concerns a node.
    pub group: Option<GroupName>,
    /// The attribute, unless the node or group itself is created, removed or renamed.
    pub attribute: Option<String>,
    /// The present value, which a node may inherit. For a rename, the present name. Secrets are masked.
    pub old: Option<String>,
    /// The value or name in the file. Secrets are masked.
    pub new: Option<String>,
}

/// The kinds of [`Difference`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum DifferenceKind {
    /// The node or group is defined.
    Created,
    /// The node or group is removed.
    Removed,
    /// The node gets another name.
    Renamed,
    /// The attribute gets a value.
    Set,
    /// The attribute is cleared.
    Cleared,
}

/// The existing nodes that get another value of one attribute from a group or an expression.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AttributeEffect {
    /// The attribute.
    pub attribute: String,
    /// The number of these nodes.
    pub nodes: usize,
    /// The first of them.
    pub examples: Vec<ValueChange>,
}

/// The effective value of a node before and after an import.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ValueChange {
    /// The node.
    pub node: NodeName,
    /// The value before; blank if there is none.
    pub old: String,
    /// The value afterwards; blank if there is none.
    pub new: String,
}

/// A stored node that a file lists under another name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeRename {
    /// The stored name.
    pub from: NodeName,
    /// The name in the file.
    pub to: NodeName,
    /// Why both are the same machine, in one sentence.
    pub reason: String,
}

impl NodeRename {
    /// Returns its line among the `changes` of an import.
    pub fn change_line(&self) -> String {
        let words = format!("renamed to {}", self.to);
        ChangeLine { subject: &format!("node {}", self.from), change: Change::Other(&words) }.to_string()
    }
}

/// The own attributes of nodes and groups as they were typed, without secrets, observed values and BMC fingerprints.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeclaredInventory {
    /// `collective.declared-inventory/1`.
    pub schema: DeclaredInventorySchema,
    /// Whether it was read without quorum.
    pub stale: bool,
    /// How long quorum has been missing, in milliseconds.
    pub stale_for_ms: Option<u64>,
    /// The groups.
    pub groups: BTreeMap<GroupName, BTreeMap<AttributeName, String>>,
    /// The nodes. The attribute `groups` lists their groups.
    pub nodes: BTreeMap<NodeName, BTreeMap<AttributeName, String>>,
}
