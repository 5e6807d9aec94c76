//! Answers read requests about nodes and groups from a snapshot.

mod reads;
pub mod snapshot;
pub mod streaming;

use std::collections::BTreeSet;

use collective_api::{ErrorCode, Refusal, Target};
use collective_db::Entity;
use collective_nodes::attributes::{self, Nodes, Owner, Source};
use collective_nodes::{noderange, schema};
use collective_types::name::{GroupName, MemberName, NodeName};
use collective_types::roster::Roster;

pub use crate::lookups::streaming::{Answer, AnswerStream};
use crate::refusals::refuse_range;

/// Returns the members that a noderange over the names of a roster selects, in its order.
///
/// # Errors
/// A refusal that shows which part cannot be parsed or names no member.
pub fn members_of(roster: &Roster, expression: &str) -> Result<Vec<MemberName>, Refusal> {
    let names: BTreeSet<_> = roster.members().map(|member| member.name.clone()).collect();
    let parsed = noderange::parse(expression).map_err(|error| refuse_range(&error))?;
    let found = noderange::expand(&parsed, &names).map_err(|error| refuse_range(&error))?;
    Ok(found.iter().filter_map(|name| MemberName::new(name).ok()).collect())
}

pub fn nodes_of(source: &impl Source, expression: &str) -> Result<Vec<NodeName>, Refusal> {
    if let Some(node) = existing_node(source, expression) {
        return Ok(vec![node]);
    }
    let parsed = noderange::parse(expression).map_err(|error| refuse_range(&error))?;
    Nodes::new(source).select(&parsed).map_err(|error| refuse_range(&error))
}

/// Returns the node whose name is the whole noderange. Most writes have such a noderange, and it needs no parsing.
pub(crate) fn existing_node(source: &impl Source, expression: &str) -> Option<NodeName> {
    NodeName::new(expression).ok().filter(|node| source.node_exists(node))
}

/// Returns the nodes or the group that a request is about.
pub(crate) fn owners(source: &impl Source, target: &Target) -> Result<Vec<Owner>, Refusal> {
    match target {
        Target::Nodes(expression) => Ok(nodes_of(source, expression)?.into_iter().map(Owner::Node).collect()),
        Target::Group(group) if attributes::group_exists(source, group) => Ok(vec![Owner::Group(group.clone())]),
        Target::Group(group) => {
            let nearest = schema::nearest_name(group.as_str(), source.groups().map(GroupName::as_str));
            let hint = match nearest {
                Some(name) => format!("did you mean {name}?"),
                None => format!(
                    "list the groups: collective group list; if it is new, create it: collective group define {group}"
                ),
            };
            Err(Refusal::new(ErrorCode::NotFound, format!("group {group} not found"), hint))
        }
    }
}

/// Returns where the attributes of a node or group are stored.
pub(crate) fn place(owner: &Owner) -> Entity {
    match owner {
        Owner::Node(node) => Entity::Node(node.clone()),
        Owner::Group(group) => Entity::Group(group.clone()),
    }
}

/// Returns the node or group whose attributes are stored there; none for the settings.
pub(crate) fn owner_of(entity: &Entity) -> Option<Owner> {
    match entity {
        Entity::Node(node) => Some(Owner::Node(node.clone())),
        Entity::Group(group) => Some(Owner::Group(group.clone())),
        Entity::Settings => None,
    }
}

pub(crate) fn owner_name(owner: &Owner) -> String {
    match owner {
        Owner::Node(node) => node.to_string(),
        Owner::Group(group) => group.to_string(),
    }
}

/// Returns the shortest noderange that selects these nodes.
pub fn fold(nodes: &[NodeName]) -> String {
    noderange::fold(nodes.iter().map(NodeName::as_str))
}

/// Names nodes in a note, or only counts them if that would take more than a line.
pub fn some_of(nodes: &[NodeName]) -> String {
    Some(fold(nodes)).filter(|folded| folded.len() <= 100).unwrap_or_else(|| format!("a set of {} nodes", nodes.len()))
}
