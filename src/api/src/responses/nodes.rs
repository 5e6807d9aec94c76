//! The JSON formats of lists of nodes and groups, and of the managers of nodes.

use std::collections::BTreeMap;

use collective_types::name::{GroupName, MemberName, NodeName, SiteName};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{GroupsSchema, ManagersSchema, NodesSchema, RenamesSchema};

/// Names of nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Nodes {
    /// `collective.range/1`.
    pub schema: NodesSchema,
    /// The nodes, in the order of the expression.
    pub nodes: Vec<NodeName>,
    /// The same nodes, folded.
    pub folded: String,
    /// For an expanded noderange, the logical time at which the last of these nodes got its name. If a later response
    /// for these names has a higher one, a name has passed to another node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub named_at: Option<u64>,
    /// For an expanded noderange, the nodes that actions and deployments skip, because they only carry a service.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub not_machines: Vec<NodeName>,
    /// Whether this member lacks the quorum of the collective or of a site, so that the list may be outdated.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stale: bool,
}

impl Nodes {
    /// Leaves out the nodes that actions and deployments skip.
    #[must_use]
    pub fn into_machines(mut self) -> Self {
        if !self.not_machines.is_empty() {
            self.nodes.retain(|node| !self.not_machines.contains(node));
            self.folded = collective_nodes::noderange::fold(self.nodes.iter().map(NodeName::as_str));
        }
        self
    }
}

/// Names of groups.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Groups {
    /// `collective.groups/1`.
    pub schema: GroupsSchema,
    /// One entry for each group, in natural order.
    pub groups: Vec<GroupSummary>,
    /// Whether this member lacks the quorum of the collective or of a site, so that the list may be outdated.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stale: bool,
}

/// The present names of the nodes and groups that have been renamed, by their stable IDs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Renames {
    /// `collective.renames/1`.
    pub schema: RenamesSchema,
    /// The nodes.
    pub nodes: BTreeMap<String, String>,
    /// The groups.
    pub groups: BTreeMap<String, String>,
}

/// One group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct GroupSummary {
    /// The group.
    pub group: GroupName,
    /// The number of nodes in it.
    pub nodes: usize,
}

/// The managers of nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Managers {
    /// `collective.managers/1`.
    pub schema: ManagersSchema,
    /// Whether this was answered without quorum.
    pub stale: bool,
    /// One entry for each node.
    pub nodes: Vec<ManagerStatus>,
}

/// The manager of one node, and the reason for it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ManagerStatus {
    /// The node.
    pub node: NodeName,
    /// The site that owns it; none if the collective does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub site: Option<SiteName>,
    /// The acting manager. None means that there is none or, if the answer is stale, that this member does not know it.
    pub manager: Option<MemberName>,
    /// Whether the node may have a manager that this member does not know, for example at an unreachable site.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub manager_unknown: bool,
    /// The desired manager, which the election names.
    pub desired: Option<MemberName>,
    /// The manager that an administrator prefers.
    pub preferred: Option<MemberName>,
    /// The candidates in their order.
    pub candidates: Vec<MemberName>,
    /// The fencing token, `generation.epoch.term`.
    pub token: Option<String>,
    /// The reason for this manager.
    pub reason: String,
    /// The candidates that were ruled out, and why. Empty unless the request has `why`.
    #[serde(skip_serializing_if = "Vec::is_empty", default)]
    pub ruled_out: Vec<RuledOut>,
    /// Names among the candidates that are not members.
    #[serde(skip_serializing_if = "Vec::is_empty", default)]
    pub unknown: Vec<String>,
}

impl ManagerStatus {
    /// Returns whether an address may mean the same device for two nodes: one member may manage both, or they have the
    /// same owner and nobody manages one of them.
    pub fn may_share_network_with(&self, other: &Self) -> bool {
        if self.candidates.is_empty() || other.candidates.is_empty() {
            return self.site == other.site;
        }
        self.candidates.iter().any(|member| other.candidates.contains(member))
    }
}

/// A candidate that cannot manage a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RuledOut {
    /// The candidate.
    pub member: MemberName,
    /// The reason.
    pub reason: String,
}
