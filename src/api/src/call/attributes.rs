//! The requests about the attributes of nodes and groups.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[cfg(doc)]
use crate::Request;
use crate::call::{Call, Scope};
use crate::{Done, Named, Target, Wait};

/// Reads attributes. Needs quorum, unless `stale`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Attributes {
    /// The nodes or the group.
    pub target: Target,
    /// The attributes, with `*` as wildcard; all if empty.
    #[serde(default)]
    pub names: Vec<String>,
    /// Whether to include where each value comes from, who wrote it and when.
    #[serde(default)]
    pub blame: bool,
    /// Whether the local copy may be used if there is no quorum.
    #[serde(default)]
    pub stale: bool,
}

impl Call for Attributes {
    type Output = crate::Attributes;
}

/// Reads attributes, with secrets in plain text. Needs quorum, unless `stale`. An event records who did so.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Reveal {
    /// The nodes or the group.
    pub target: Target,
    /// The attributes, with `*` as wildcard; all if empty.
    #[serde(default)]
    pub names: Vec<String>,
    /// Whether to include where each value comes from, who wrote it and when.
    #[serde(default)]
    pub blame: bool,
    /// Whether the local copy may be used if there is no quorum.
    #[serde(default)]
    pub stale: bool,
}

impl Call for Reveal {
    type Output = crate::Attributes;

    fn scope(&self) -> Scope<'_> {
        Scope { attribute_names: &self.names, ..Scope::selects(self.target.noderange()) }
    }
}

/// Reads the values that nodes have of their own, as they were typed and without plain-text secrets. The groups from
/// which they inherit come first, each with `@` before its name. Needs quorum, unless `stale`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OwnAttributes {
    /// The nodes.
    pub nodes: String,
    /// Whether the local copy may be used if there is no quorum.
    #[serde(default)]
    pub stale: bool,
}

impl Call for OwnAttributes {
    type Output = crate::Attributes;

    fn scope(&self) -> Scope<'_> {
        Scope::selects(Some(&self.nodes))
    }
}

/// Reads the attributes of all groups, without plain-text secrets. A group that follows a noderange also has
/// `nodes`: their names, separated by commas. Needs quorum, unless `stale`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct GroupAttributes {
    /// Whether the local copy may be used if there is no quorum.
    #[serde(default)]
    pub stale: bool,
}

impl Call for GroupAttributes {
    type Output = crate::Attributes;
}

/// Lists the values that concurrent writers left, each with its author. Needs quorum, unless `stale`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Conflicts {
    /// The nodes; all if omitted.
    #[serde(default)]
    pub nodes: Option<String>,
    /// Whether the values of all groups are listed instead.
    #[serde(default)]
    pub groups: bool,
    /// Whether the local copy may be used if there is no quorum.
    #[serde(default)]
    pub stale: bool,
}

impl Call for Conflicts {
    type Output = crate::Conflicts;

    fn scope(&self) -> Scope<'_> {
        Scope::selects(self.nodes.as_deref())
    }
}

/// Sets and clears attributes, as one batch. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SetAttributes {
    /// The nodes or the group.
    pub target: Target,
    /// The assignments as typed: `name=value`, `name:=text` (literal), `name,=item`, `name^=item`.
    pub assignments: Vec<String>,
    /// Attributes to clear, with `*` as wildcard.
    #[serde(default)]
    pub clear: Vec<String>,
    /// How many copies must be stored for the request to succeed.
    #[serde(default)]
    pub wait: Wait,
    /// Whether to only report what would change.
    #[serde(default)]
    pub dry_run: bool,
    /// Whether more than 500 nodes may be changed, an exclusion may look mistyped, and an old SSH authority may be
    /// deleted that nodes may still need.
    #[serde(default)]
    pub yes: bool,
}

impl Call for SetAttributes {
    type Output = Done;

    fn scope(&self) -> Scope<'_> {
        Scope { attribute_names: &self.clear, ..Scope::writes(Named::target(&self.target)) }
    }
}

/// Like [`Request::SetAttributes`], but only if all conditions hold for all nodes (compare-and-set). Otherwise it
/// changes nothing and fails with `condition_failed`. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SetAttributesIf {
    /// The conditions on effective values: `name=value` or `name!=value`. An empty value stands for "not set".
    pub conditions: Vec<String>,
    /// The nodes or the group.
    pub target: Target,
    /// The assignments as typed: `name=value`, `name:=text` (literal), `name,=item`, `name^=item`.
    pub assignments: Vec<String>,
    /// Attributes to clear, with `*` as wildcard.
    #[serde(default)]
    pub clear: Vec<String>,
    /// How many copies must be stored for the request to succeed.
    #[serde(default)]
    pub wait: Wait,
    /// Whether to only report what would change.
    #[serde(default)]
    pub dry_run: bool,
    /// Whether more than 500 nodes may be changed, an exclusion may look mistyped, and an old SSH authority may be
    /// deleted that nodes may still need.
    #[serde(default)]
    pub yes: bool,
}

impl Call for SetAttributesIf {
    type Output = Done;

    fn scope(&self) -> Scope<'_> {
        Scope { attribute_names: &self.clear, ..Scope::writes(Named::target(&self.target)) }
    }
}
