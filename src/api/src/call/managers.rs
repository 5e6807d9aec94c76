//! The requests about which member manages a node.

use collective_types::name::{MemberName, NodeName};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::call::{Call, Scope};
use crate::{Balance, Done, Forecast, Named, Ran};

/// Lists the managers of nodes, and the reason for each. Answered without quorum, marked as stale.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Managers {
    /// The nodes; all if omitted.
    #[serde(default)]
    pub nodes: Option<String>,
    /// Whether to list the candidates that were ruled out, and why.
    #[serde(default)]
    pub why: bool,
}

impl Call for Managers {
    type Output = crate::Managers;

    fn scope(&self) -> Scope<'_> {
        Scope::selects(self.nodes.as_deref())
    }
}

/// Sets the preferred manager of nodes. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Move {
    /// The nodes.
    pub nodes: String,
    /// The member that should manage them.
    pub to: MemberName,
    /// Whether to only report what would change.
    #[serde(default)]
    pub dry_run: bool,
}

impl Call for Move {
    type Output = Done;

    fn scope(&self) -> Scope<'_> {
        Scope::writes(Named::Range(&self.nodes))
    }
}

/// Returns the fewest moves that spread nodes evenly over their candidates. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PlanBalance {
    /// The nodes that may move; all if omitted. The others count, too.
    #[serde(default)]
    pub nodes: Option<String>,
}

impl Call for PlanBalance {
    type Output = Balance;

    fn scope(&self) -> Scope<'_> {
        Scope::selects(self.nodes.as_deref())
    }
}

/// Hands nodes over to another member, except those with an action in progress. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HandOver {
    /// The nodes, at most 1,000.
    pub nodes: Vec<NodeName>,
    /// The member that should manage them.
    pub to: MemberName,
    /// Whether to wait until the actions have ended, for as long as the requester waits.
    #[serde(default)]
    pub wait: bool,
}

impl Call for HandOver {
    type Output = Ran;
}

/// Returns what would happen to nodes if members were lost. Answered without quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WhatIf {
    /// The members.
    pub lose: Vec<MemberName>,
}

impl Call for WhatIf {
    type Output = Forecast;
}
