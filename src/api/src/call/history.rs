//! The requests about past values, and undoing changes.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[cfg(doc)]
use crate::Request;
use crate::call::{Call, Scope};
use crate::{Attributes, Done, Target, UndoPlan};

/// Reads attributes as they were at a given time. Needs quorum, unless `stale`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AttributesAt {
    /// The nodes or the group.
    pub target: Target,
    /// The attributes, with `*` as wildcard; all if empty.
    #[serde(default)]
    pub names: Vec<String>,
    /// The time, in milliseconds since 1970.
    pub at_ms: u64,
    /// Whether the local copy may be used if there is no quorum.
    #[serde(default)]
    pub stale: bool,
}

impl Call for AttributesAt {
    type Output = Attributes;

    fn scope(&self) -> Scope<'_> {
        Scope { attribute_names: &self.names, ..Scope::default() }
    }
}

/// Returns all values ever written for a node or group, even if it was removed. Needs quorum, unless `stale`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct History {
    /// The node, by its name, or the group.
    pub target: Target,
    /// The attributes, with `*` as wildcard; all if empty.
    #[serde(default)]
    pub names: Vec<String>,
    /// Whether the local copy may be used if there is no quorum.
    #[serde(default)]
    pub stale: bool,
}

impl Call for History {
    type Output = crate::History;

    fn scope(&self) -> Scope<'_> {
        Scope { attribute_names: &self.names, ..Scope::default() }
    }
}

/// Returns how to undo a change of a node or group, or of everything that it touched. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PlanUndo {
    /// A noderange or the group. With a change, a blank noderange stands for all that it touched.
    pub target: Target,
    /// The attributes, with `*` as wildcard; all if empty.
    #[serde(default)]
    pub names: Vec<String>,
    /// The change, as [`Request::History`] names it; the last one if omitted.
    #[serde(default)]
    pub change: Option<String>,
}

impl Call for PlanUndo {
    type Output = UndoPlan;

    fn scope(&self) -> Scope<'_> {
        Scope { attribute_names: &self.names, ..Scope::selects(self.target.noderange()) }
    }
}

/// Undoes a whole change: restores the previous values, and the nodes and groups that it removed. Later writes are
/// preserved. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Undo {
    /// The change, as [`Request::History`] names it.
    pub change: String,
    /// Only on these nodes; all that it touched if omitted.
    #[serde(default)]
    pub nodes: Option<String>,
    /// Whether to only report what would change.
    #[serde(default)]
    pub dry_run: bool,
}

impl Call for Undo {
    type Output = Done;

    fn scope(&self) -> Scope<'_> {
        Scope::selects(self.nodes.as_deref())
    }
}

/// Returns old changes of a document, for a member that joined later or was away. Answered without quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PastChanges {
    /// The number of the document, from 0 to 64.
    pub document: u8,
    /// The number of the last part that is known already.
    #[serde(default)]
    pub after: u64,
    /// Whether to answer only if nothing is missing here.
    #[serde(default)]
    pub if_whole: bool,
}

impl Call for PastChanges {
    type Output = crate::PastChanges;
}
