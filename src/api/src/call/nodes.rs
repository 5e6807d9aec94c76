//! The requests about the names and the existence of nodes and groups.

pub use collective_import::Import;
use collective_types::name::{GroupName, NodeName};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::call::{Call, Scope};
use crate::{Attributes, Done, Groups, Named, Nodes};

/// Lists nodes. Needs quorum, unless `stale`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ListNodes {
    /// The nodes; all if omitted.
    #[serde(default)]
    pub nodes: Option<String>,
    /// Whether the local copy may be used if there is no quorum.
    #[serde(default)]
    pub stale: bool,
}

impl Call for ListNodes {
    type Output = Nodes;

    fn scope(&self) -> Scope<'_> {
        Scope::selects(self.nodes.as_deref())
    }
}

/// Reads attributes of the nodes that have a text as their name, or as the value of one of those attributes. Needs
/// quorum, unless `stale`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FindNodes {
    /// The text. An IP or MAC address matches in any notation.
    pub text: String,
    /// The attributes to search and to return, with `*` as wildcard; all if empty.
    #[serde(default)]
    pub names: Vec<String>,
    /// Whether names and values that contain the text match, if none is equal to it.
    #[serde(default)]
    pub partial: bool,
    /// Whether the local copy may be used if there is no quorum.
    #[serde(default)]
    pub stale: bool,
}

impl Call for FindNodes {
    type Output = Attributes;

    fn scope(&self) -> Scope<'_> {
        Scope { attribute_names: &self.names, ..Scope::default() }
    }
}

/// Expands a noderange. Needs quorum, unless `stale`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Expand {
    /// The expression.
    pub expression: String,
    /// Whether the local copy may be used if there is no quorum.
    #[serde(default)]
    pub stale: bool,
}

impl Call for Expand {
    type Output = Nodes;

    fn scope(&self) -> Scope<'_> {
        Scope::selects(Some(&self.expression))
    }
}

/// Returns a note for each term of a noderange that should exclude nodes, but matches none in the local copy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CheckExclusions {
    /// The noderange.
    pub nodes: String,
    /// Whether to fail if such a term forbids a change even with `yes`. Without that key, any warning forbids it.
    #[serde(default)]
    pub for_change: bool,
}

impl Call for CheckExclusions {
    type Output = Done;
}

/// Defines nodes. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DefineNodes {
    /// The names, which may contain brackets.
    pub nodes: String,
    /// The assignments as typed: `name=value`.
    #[serde(default)]
    pub assignments: Vec<String>,
}

impl Call for DefineNodes {
    type Output = Done;
}

/// Removes nodes. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RemoveNodes {
    /// The nodes.
    pub nodes: String,
    /// Whether to only report what would change.
    #[serde(default)]
    pub dry_run: bool,
    /// Whether the nodes of a group, or more than 500, may be removed, and an exclusion may look mistyped.
    #[serde(default)]
    pub yes: bool,
}

impl Call for RemoveNodes {
    type Output = Done;

    fn scope(&self) -> Scope<'_> {
        Scope::writes(Named::Range(&self.nodes))
    }
}

/// Lists the stable IDs and present names of the nodes and groups that have been renamed. Answered without quorum.
#[derive(Clone, Debug, JsonSchema)]
pub struct Renames;

impl Call for Renames {
    type Output = crate::Renames;
}

/// Renames a node, which keeps all its data. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RenameNode {
    /// The node.
    pub node: NodeName,
    /// The new name.
    pub to: NodeName,
}

impl Call for RenameNode {
    type Output = Done;

    fn scope(&self) -> Scope<'_> {
        Scope::writes(Named::Rename(&self.node, &self.to))
    }
}

/// Renames nodes in one change, which has one undo. If any rename is refused, none is made. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RenameNodes {
    /// The nodes with their new names. None of these names may be in use.
    pub renames: Vec<Renaming>,
    /// Whether the addresses that the new names would change are stored as the nodes' own values.
    #[serde(default)]
    pub keep_addresses: bool,
}

/// A node and its new name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Renaming {
    /// The node.
    pub node: NodeName,
    /// The new name.
    pub to: NodeName,
    /// Addresses to set in the same change, as `NAME=VALUE`. An undo uses this.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub assignments: Vec<String>,
    /// The names of own addresses to clear in the same change.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub clear: Vec<String>,
}

impl Renaming {
    /// Creates a rename that writes no address.
    pub const fn new(node: NodeName, to: NodeName) -> Self {
        Self { node, to, assignments: Vec::new(), clear: Vec::new() }
    }
}

impl RenameNodes {
    /// Returns the request, which is `rename-node` where that does the same.
    pub fn into_request(self) -> crate::Request {
        match &self.renames[..] {
            [Renaming { node, to, assignments, clear }]
                if !self.keep_addresses && assignments.is_empty() && clear.is_empty() =>
            {
                RenameNode { node: node.clone(), to: to.clone() }.into()
            }
            _ => self.into(),
        }
    }
}

impl Call for RenameNodes {
    type Output = Done;

    fn scope(&self) -> Scope<'_> {
        Scope::writes(Named::Renames(&self.renames))
    }
}

// The crate that reads inventories declares this request.
impl Call for Import {
    type Output = Done;
}

/// Reads the part of the database that belongs in an inventory file. Needs quorum, unless `stale`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeclaredInventory {
    /// The nodes, which are returned with their groups; all nodes and groups if omitted.
    #[serde(default)]
    pub nodes: Option<String>,
    /// Whether the local copy may be used if there is no quorum.
    #[serde(default)]
    pub stale: bool,
}

impl Call for DeclaredInventory {
    type Output = crate::DeclaredInventory;

    fn scope(&self) -> Scope<'_> {
        Scope::selects(self.nodes.as_deref())
    }
}

/// Lists groups. Needs quorum, unless `stale`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ListGroups {
    /// Whether the local copy may be used if there is no quorum.
    #[serde(default)]
    pub stale: bool,
}

impl Call for ListGroups {
    type Output = Groups;
}

/// Defines groups. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DefineGroups {
    /// The names, which may contain brackets.
    pub groups: String,
    /// The assignments as typed: `name=value`.
    #[serde(default)]
    pub assignments: Vec<String>,
}

impl Call for DefineGroups {
    type Output = Done;

    fn scope(&self) -> Scope<'_> {
        Scope::writes(Named::Groups)
    }
}

/// Renames a group, and updates the group lists of its nodes. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RenameGroup {
    /// The group.
    pub group: GroupName,
    /// Its new name.
    pub to: GroupName,
}

impl Call for RenameGroup {
    type Output = Done;
}

/// Removes groups. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RemoveGroups {
    /// The names, which may contain brackets.
    pub groups: String,
    /// Whether to only report what would change.
    #[serde(default)]
    pub dry_run: bool,
}

impl Call for RemoveGroups {
    type Output = Done;
}
