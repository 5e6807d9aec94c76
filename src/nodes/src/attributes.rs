//! Node attributes: resolves their values from the node and its groups, and plans the changes that commands make.
//!
//! `inheritance` decides which value applies, `derived` evaluates expressions in it for a node, `nodes` returns the
//! nodes of a group, and `plan` turns a command into changes. All of them read the database only through [`Source`].
//! Values are stored as they were typed, so a computed value is never stale.

mod cycles;
pub mod derived;
pub mod inheritance;
pub mod nodes;
mod overlay;
pub mod plan;
mod redundant;
mod scan;
mod unusual;

use std::collections::BTreeMap;

use collective_types::name::{AttributeName, GroupName, NameError, NodeName};
use minicbor::{Decode, Encode};

use super::schema;
pub use cycles::find_cycle;
pub use derived::{Shown, all_of, shown, values_of, values_within};
pub use inheritance::{Effective, Lineage, Origin, effective, effective_all, groups_of};
pub use inheritance::{list_text, listed, nodes_in};
pub use nodes::Nodes;
pub use overlay::{Changed, ChangedRow};
pub use plan::{
    Assignment, Change, assigned_name, check_managers, parse_assignment, parse_clear, plan, plan_complete, plan_define,
    plan_remove, sets_secret,
};
pub use redundant::leave_repeated;
pub use scan::{Scan, Scanned};
pub use unusual::unusual_values;

/// The attribute that makes an entity exist; without it, its other attributes are hidden.
pub const PRESENT: &str = "!present";
/// The attribute that lists a node's groups, in order of precedence.
pub const GROUPS: &str = "groups";
/// The attribute of a dynamic group. Its nodes are computed from this noderange.
pub const NODERANGE: &str = "noderange";
/// The name under which the nodes of a group are read and set on the group itself.
pub const NODES: &str = "nodes";
/// The group that contains every node and comes after all others. It needs no definition and cannot be removed.
pub const EVERYTHING: &str = "everything";

/// The owner of attributes that users read and write.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode, derive_more::Display)]
pub enum Owner {
    /// A managed machine.
    #[n(0)]
    #[display("node {_0}")]
    Node(#[n(0)] NodeName),
    /// A named set of nodes.
    #[n(1)]
    #[display("group {_0}")]
    Group(#[n(0)] GroupName),
}

impl Owner {
    /// Returns whether it exists in the store. The group `everything` always exists.
    pub fn exists(&self, source: &impl Source) -> bool {
        match self {
            Self::Node(node) => source.node_exists(node),
            Self::Group(group) => group_exists(source, group),
        }
    }

    /// Returns its own value of an attribute, without inherited ones.
    pub fn own<'a>(&self, source: &'a impl Source, attribute: &str) -> Option<&'a str> {
        match self {
            Self::Node(node) => source.node_attribute(node, attribute),
            Self::Group(group) => source.group_attribute(group, attribute),
        }
    }

    /// Returns its own attributes, without inherited ones.
    pub fn all_own<'a>(&self, source: &'a impl Source) -> Box<dyn Iterator<Item = (&'a str, &'a str)> + 'a> {
        match self {
            Self::Node(node) => source.node_attributes(node),
            Self::Group(group) => source.group_attributes(group),
        }
    }
}

/// Access to the stored attributes: the own values of every entity, without inheritance.
pub trait Source {
    /// The own attributes of one node.
    type Row<'a>: Row<'a>
    where
        Self: 'a;

    /// Returns whether a node is defined.
    fn node_exists(&self, node: &NodeName) -> bool;
    /// Returns whether a group is defined.
    fn group_exists(&self, group: &GroupName) -> bool;
    /// Returns a node's own value.
    fn node_attribute(&self, node: &NodeName, attribute: &str) -> Option<&str>;
    /// Returns a group's own value.
    fn group_attribute(&self, group: &GroupName, attribute: &str) -> Option<&str>;
    /// Returns a node's own attributes.
    fn node_attributes<'a>(&'a self, node: &NodeName) -> Box<dyn Iterator<Item = (&'a str, &'a str)> + 'a>;
    /// Returns a group's own attributes.
    fn group_attributes<'a>(&'a self, group: &GroupName) -> Box<dyn Iterator<Item = (&'a str, &'a str)> + 'a>;
    /// Returns every node, in natural order.
    fn nodes<'a>(&'a self) -> Box<dyn Iterator<Item = &'a NodeName> + 'a>;
    /// Returns every group, in natural order.
    fn groups<'a>(&'a self) -> Box<dyn Iterator<Item = &'a GroupName> + 'a>;
    /// Returns every node with its own attributes, in natural order.
    fn rows(&self) -> Rows<'_, Self::Row<'_>>;
    /// Returns false if it is known, without reading any node, that no attribute has a name that `is_wanted` accepts.
    fn may_have_attribute(&self, _is_wanted: &dyn Fn(&str) -> bool) -> bool {
        true
    }
    /// Returns whether it is known that the last node of this name was removed. A node that was renamed still exists.
    fn was_removed(&self, _node: &NodeName) -> bool {
        false
    }
}

/// Nodes with their own attributes, in natural order.
pub type Rows<'a, R> = Box<dyn Iterator<Item = (&'a NodeName, R)> + 'a>;

/// The own attributes of one node, for callers that read several of them.
pub trait Row<'a> {
    /// Where an attribute was found in a row.
    type Near: Default;

    /// Returns the value of an attribute.
    fn get(&self, attribute: &str) -> Option<&'a str>;
    /// Returns the same as [`Self::get`], faster if the value is at the same place as in the last row.
    fn get_near(&self, attribute: &str, last: &mut Self::Near) -> Option<&'a str>;
    /// Calls `show` for each attribute with its value.
    fn each(&self, show: &mut dyn FnMut(&'a str, &'a str));
}

/// A row that was collected from its attributes.
pub type CollectedRow<'a> = BTreeMap<&'a str, &'a str>;

impl<'a> Row<'a> for CollectedRow<'a> {
    type Near = ();

    fn get(&self, attribute: &str) -> Option<&'a str> {
        BTreeMap::get(self, attribute).copied()
    }

    fn get_near(&self, attribute: &str, (): &mut ()) -> Option<&'a str> {
        BTreeMap::get(self, attribute).copied()
    }

    fn each(&self, show: &mut dyn FnMut(&'a str, &'a str)) {
        self.iter().for_each(|(name, value)| show(name, value));
    }
}

/// Returns every node with its own attributes, for sources that have no faster way.
pub fn collected_rows<'a>(source: &'a impl Source) -> Rows<'a, CollectedRow<'a>> {
    Box::new(source.nodes().map(|node| (node, source.node_attributes(node).collect())))
}

/// Returns whether a group exists: it is defined, or it is `everything`.
pub fn group_exists(source: &impl Source, group: &GroupName) -> bool {
    group.as_str() == EVERYTHING || source.group_exists(group)
}

/// The reason why a command on attributes was refused. Nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}{problem}", place(entity.as_ref(), attribute.as_deref()))]
pub struct AttributeError {
    /// The node or group, if the problem concerns one.
    pub entity: Option<Owner>,
    /// The attribute, if the problem concerns one.
    pub attribute: Option<String>,
    /// The cause of the error.
    pub problem: Problem,
}

fn place(entity: Option<&Owner>, attribute: Option<&str>) -> String {
    match (entity, attribute) {
        (Some(entity), Some(attribute)) => format!("{entity}, {attribute}: "),
        (Some(entity), None) => format!("{entity}: "),
        (None, Some(attribute)) => format!("{attribute}: "),
        (None, None) => String::new(),
    }
}

/// A problem with a command on attributes.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Problem {
    /// There is no attribute with this name.
    #[error("unknown attribute{}", nearest.as_ref().map_or_else(own_names, |_| meant(nearest)))]
    NoSuchAttribute {
        /// The existing attribute with the most similar spelling.
        nearest: Option<String>,
    },
    /// The node or group is not defined.
    #[error("not defined{}", meant(nearest))]
    NoSuchEntity {
        /// The existing one with the most similar spelling.
        nearest: Option<String>,
    },
    /// A group in the value is not defined.
    #[error("group {group} not found{}", meant(nearest))]
    NoSuchGroup {
        /// The group.
        group: String,
        /// The existing one with the most similar spelling.
        nearest: Option<String>,
    },
    /// A member in the value is not on the roster.
    #[error("member {member} not found{}", meant(nearest))]
    NoSuchMember {
        /// The member.
        member: String,
        /// The one with the most similar spelling.
        nearest: Option<String>,
    },
    /// The node or group exists already.
    #[error("already defined")]
    Exists,
    /// The group `everything` cannot be removed or renamed.
    #[error("this built-in group cannot be removed or renamed")]
    Everything,
    /// The value is not valid for the attribute.
    #[error("{value:?} {rule}")]
    Value {
        /// The value, cut to 80 characters.
        value: String,
        /// A description of the valid values.
        rule: String,
    },
    /// The attribute cannot be set here.
    #[error("{0}")]
    Misplaced(&'static str),
    /// Dynamic groups would refer to one another in too long a chain.
    #[error("{}", crate::noderange::NoderangeProblem::TooDeep)]
    TooDeep,
    /// A command sets too much at once.
    #[error(
        "one command may set at most {} values and {} MiB; split it, or set the values on a group",
        plan::VALUES_MAX,
        plan::TEXT_BYTES_MAX >> 20
    )]
    TooLarge,
    /// The text is not an assignment.
    #[error("{text:?} is not an assignment; write NAME=VALUE, NAME,=ITEM or NAME^=ITEM")]
    Malformed {
        /// The text, cut to 80 characters.
        text: String,
    },
    /// The text is not a valid name.
    #[error(transparent)]
    Name(#[from] NameError),
    /// The value is not a valid noderange.
    #[error("{0}")]
    Noderange(Box<super::noderange::NoderangeError>),
    /// The value contains braces but is not a valid expression.
    #[error("{0}")]
    Expression(Box<super::expression::ExpressionError>),
    /// The value would depend on itself.
    #[error("circular reference: {}", .0.join(" -> "))]
    Loop(Vec<String>),
}

fn meant(nearest: &Option<String>) -> String {
    nearest.as_ref().map_or_else(String::new, |nearest| format!("; did you mean {nearest}?"))
}

fn own_names() -> String {
    "; custom attributes must be named custom.NAME".to_owned()
}

impl From<super::noderange::NoderangeError> for Problem {
    fn from(error: super::noderange::NoderangeError) -> Self {
        Self::Noderange(Box::new(error))
    }
}

impl AttributeError {
    fn of(attribute: &str, problem: Problem) -> Self {
        Self { entity: None, attribute: Some(attribute.chars().take(80).collect()), problem }
    }

    fn on(entity: &Owner, problem: Problem) -> Self {
        Self { entity: Some(entity.clone()), attribute: None, problem }
    }

    fn at(entity: &Owner, attribute: &str, problem: Problem) -> Self {
        Self { entity: Some(entity.clone()), ..Self::of(attribute, problem) }
    }
}

/// Checks that a typed name is an attribute that users may write, and returns its full form.
///
/// # Errors
/// [`Problem::NoSuchAttribute`] with the most similar name.
pub fn check_name(typed: &str) -> Result<AttributeName, AttributeError> {
    let name = schema::canonical(typed);
    if name.contains('*') {
        let why = "cannot set attributes by pattern; patterns only work for reading, and for clearing with -c";
        return Err(AttributeError::of(name, Problem::Misplaced(why)));
    }
    if name.ends_with('+') {
        return Err(AttributeError::of(
            name,
            Problem::Misplaced("+= is not supported; to add an item to a list, write NAME,=ITEM"),
        ));
    }
    let checked = AttributeName::new(name).map_err(|error| AttributeError {
        entity: None,
        attribute: None,
        problem: error.into(),
    })?;
    if !matches!(name, NODERANGE | NODES) && !schema::is_known(name) {
        return Err(AttributeError::of(name, Problem::NoSuchAttribute { nearest: schema::meant_attribute(name) }));
    }
    Ok(checked)
}

/// Refuses an attribute that only groups have.
///
/// # Errors
/// [`Problem::Misplaced`] for [`NODES`].
pub fn check_of_node(attribute: &str) -> Result<(), AttributeError> {
    let why = "only groups have this attribute; to add nodes to a group, set groups,=GROUP on the nodes";
    if attribute == NODES { Err(AttributeError::of(attribute, Problem::Misplaced(why))) } else { Ok(()) }
}

/// A store in memory for tests that need a [`Source`].
#[cfg(any(test, feature = "testing"))]
pub mod testing {
    use std::collections::BTreeMap;

    use super::*;

    /// Nodes and groups with their own attributes.
    #[derive(Clone, Debug, Default, PartialEq)]
    pub struct Memory {
        pub(crate) nodes: BTreeMap<NodeName, BTreeMap<String, String>>,
        pub(crate) groups: BTreeMap<GroupName, BTreeMap<String, String>>,
    }

    impl Memory {
        /// Applies changes like a document: the presence attribute creates and removes entities; others are set or
        /// cleared.
        pub fn apply(&mut self, changes: &[Change]) {
            for (entity, attribute, value) in changes {
                match (entity, value) {
                    (Owner::Node(name), Some(value)) => {
                        self.nodes.entry(name.clone()).or_default().insert(attribute.to_string(), value.clone());
                    }
                    (Owner::Group(name), Some(value)) => {
                        self.groups.entry(name.clone()).or_default().insert(attribute.to_string(), value.clone());
                    }
                    (Owner::Node(name), None) if &**attribute == PRESENT => drop(self.nodes.remove(name)),
                    (Owner::Group(name), None) if &**attribute == PRESENT => drop(self.groups.remove(name)),
                    (Owner::Node(name), None) => {
                        self.nodes.get_mut(name).map(|attributes| attributes.remove(&**attribute));
                    }
                    (Owner::Group(name), None) => {
                        self.groups.get_mut(name).map(|attributes| attributes.remove(&**attribute));
                    }
                }
            }
        }
    }

    fn pairs(attributes: Option<&BTreeMap<String, String>>) -> Box<dyn Iterator<Item = (&str, &str)> + '_> {
        Box::new(attributes.into_iter().flatten().map(|(name, value)| (name.as_str(), value.as_str())))
    }

    impl Source for Memory {
        type Row<'a> = CollectedRow<'a>;

        fn rows(&self) -> Rows<'_, CollectedRow<'_>> {
            collected_rows(self)
        }
        fn node_exists(&self, node: &NodeName) -> bool {
            self.nodes.contains_key(node)
        }
        fn group_exists(&self, group: &GroupName) -> bool {
            self.groups.contains_key(group)
        }
        fn node_attribute(&self, node: &NodeName, attribute: &str) -> Option<&str> {
            self.nodes.get(node)?.get(attribute).map(String::as_str)
        }
        fn group_attribute(&self, group: &GroupName, attribute: &str) -> Option<&str> {
            self.groups.get(group)?.get(attribute).map(String::as_str)
        }
        fn node_attributes<'a>(&'a self, node: &NodeName) -> Box<dyn Iterator<Item = (&'a str, &'a str)> + 'a> {
            pairs(self.nodes.get(node))
        }
        fn group_attributes<'a>(&'a self, group: &GroupName) -> Box<dyn Iterator<Item = (&'a str, &'a str)> + 'a> {
            pairs(self.groups.get(group))
        }
        fn nodes<'a>(&'a self) -> Box<dyn Iterator<Item = &'a NodeName> + 'a> {
            Box::new(self.nodes.keys())
        }
        fn groups<'a>(&'a self) -> Box<dyn Iterator<Item = &'a GroupName> + 'a> {
            Box::new(self.groups.keys())
        }
    }

    /// Returns the node with this name.
    pub fn node(name: &str) -> Owner {
        Owner::Node(NodeName::new(name).expect("a test's name"))
    }

    /// Returns the group with this name.
    pub fn group(name: &str) -> Owner {
        Owner::Group(GroupName::new(name).expect("a test's name"))
    }
}
