//! The JSON formats of rebalancing plans and of what-if forecasts for the loss of members.

use collective_types::name::{MemberName, NodeName, SiteName};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{SiteForecast, Votes};
use crate::responses::schema;

schema!(named BalanceSchema, "collective.balance/1");

/// The moves that spread nodes evenly over their candidates.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Balance {
    /// `collective.balance/1`.
    pub schema: BalanceSchema,
    /// The members that can manage nodes now, in natural order.
    pub members: Vec<MemberLoad>,
    /// The nodes that would move or, from `collective rebalance`, those that have moved.
    pub moves: Vec<NodeMoves>,
    /// Nodes that were to move and did not.
    #[serde(skip_serializing_if = "Vec::is_empty", default)]
    pub stayed: Vec<StayingNodes>,
    /// Whether nothing was moved because this is only a plan.
    #[serde(default)]
    pub dry_run: bool,
    /// Whether any node has moved, or would move.
    #[serde(default)]
    pub changed: bool,
}

/// How many nodes a member manages.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MemberLoad {
    /// The member.
    pub member: MemberName,
    /// The number of its nodes before the moves.
    pub manages: usize,
    /// The number of its nodes after the moves.
    pub then: usize,
}

/// Nodes that move from one member to another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeMoves {
    /// The member that manages them before.
    pub from: MemberName,
    /// The member that manages them afterwards.
    pub to: MemberName,
    /// The nodes.
    pub nodes: Vec<NodeName>,
    /// The same nodes, folded.
    pub folded: String,
}

schema!(named ForecastSchema, "collective.what-if/1");

/// What happens to nodes if members are lost.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Forecast {
    /// `collective.what-if/1`.
    pub schema: ForecastSchema,
    /// The members that are lost.
    pub lost: Vec<MemberName>,
    /// The votes that would remain. Without a quorum, no failover happens.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quorum: Option<Votes>,
    /// The nodes that others take over.
    pub moves: Vec<NodeMoves>,
    /// The nodes that get no manager.
    pub stranded: Vec<StrandedNodes>,
    /// The reachable sites, whose nodes depend on their own quorum.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sites: Vec<SiteForecast>,
}

/// Nodes that no other member may manage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StrandedNodes {
    /// The nodes.
    pub nodes: Vec<NodeName>,
    /// The same nodes, folded.
    pub folded: String,
    /// The members that may manage them.
    pub allowed: String,
    /// Those of them that could, but are draining.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub draining: Vec<MemberName>,
    /// Their site, if that would have no quorum.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub site: Option<SiteName>,
}

/// Nodes that did not move.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StayingNodes {
    /// The nodes.
    pub nodes: Vec<NodeName>,
    /// The same nodes, folded.
    pub folded: String,
    /// Why they did not move.
    pub reason: String,
}
