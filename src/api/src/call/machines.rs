//! The requests about the states and reservations of machines.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::call::{Call, Scope};
use crate::{Done, Named};

/// Returns the last known states and the reservations of machines. Answered without quorum, marked as stale.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Machines {
    /// The nodes; all if omitted.
    #[serde(default)]
    pub nodes: Option<String>,
    /// Whether to list each node, in place of a summary.
    #[serde(default)]
    pub each: bool,
}

impl Call for Machines {
    type Output = crate::Machines;

    fn scope(&self) -> Scope<'_> {
        Scope::selects(self.nodes.as_deref())
    }
}

/// Reserves nodes, so that other users cannot change them for a limited time. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Reserve {
    /// The nodes.
    pub nodes: String,
    /// For how long, in milliseconds; at most a year.
    pub for_ms: u64,
    /// The reason, which other users see.
    pub reason: String,
}

impl Call for Reserve {
    type Output = Done;

    fn scope(&self) -> Scope<'_> {
        Scope::writes(Named::Range(&self.nodes))
    }
}

/// Ends the user's reservations. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Release {
    /// The nodes.
    pub nodes: String,
    /// Whether to also end the reservations of other users.
    #[serde(default)]
    pub anyway: bool,
}

impl Call for Release {
    type Output = Done;

    fn scope(&self) -> Scope<'_> {
        Scope::writes(Named::Range(&self.nodes))
    }
}
