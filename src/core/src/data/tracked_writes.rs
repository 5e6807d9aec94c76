//! The intent of a write request, kept until the reply so that the request can be replanned after a conflict (R14).

use std::collections::BTreeMap;

use collective_db::{Entity, Put};
use collective_inventory::Inventory;
use collective_nodes::attributes::{Assignment, GROUPS, NODES, Owner};
use collective_types::name::NodeName;

/// A request that writes. Its nodes and groups are named, since a noderange may mean others once it has taken effect.
#[derive(Clone, Debug)]
pub(crate) struct TrackedWrite {
    pub(crate) what: WriteIntent,
    /// Whether it was looked at again already.
    pub(crate) is_again: bool,
}

/// What a request wants to be so.
#[derive(Clone, Debug)]
pub(crate) enum WriteIntent {
    /// Nodes and groups have these attributes.
    Set(Vec<Owner>, Vec<Assignment>),
    /// They are there, with these attributes.
    Define(Vec<Owner>, Vec<Assignment>),
    /// They are gone.
    Remove(Vec<Owner>),
    /// A node or group has another name.
    Rename(Entity, Entity),
    /// These settings have these values.
    Settings(Vec<Put>),
    /// All that an inventory has is there.
    Import(Box<Inventory>),
}

impl TrackedWrite {
    /// Keeps what a new request asks for.
    pub(crate) const fn new(what: WriteIntent) -> Self {
        Self { what, is_again: false }
    }

    /// Returns whether the request may change the list of groups of one of these nodes.
    pub(crate) fn is_about_groups_of<T>(&self, nodes: &BTreeMap<Entity, T>) -> bool {
        let is_one = |node: &NodeName| nodes.contains_key(&Entity::Node(node.clone()));
        match &self.what {
            _ if nodes.is_empty() => false,
            WriteIntent::Set(owners, assignments) | WriteIntent::Define(owners, assignments) => {
                let sets = |name| assignments.iter().any(|assignment| assignment.is_about(name));
                sets(NODES) || (sets(GROUPS) && owners.iter().any(|it| matches!(it, Owner::Node(node) if is_one(node))))
            }
            WriteIntent::Remove(owners) => owners.iter().any(|owner| matches!(owner, Owner::Group(_))),
            WriteIntent::Import(inventory) => inventory.nodes.keys().any(is_one),
            WriteIntent::Rename(..) | WriteIntent::Settings(_) => false,
        }
    }
}
