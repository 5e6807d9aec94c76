//! Finds the group memberships and values that have left an inventory, for `node import --prune`.

use std::collections::BTreeSet;

use collective_nodes::attributes::{EVERYTHING, GROUPS, NODERANGE, Owner, Source};
use collective_nodes::{identity, schema};
use collective_types::name::{AttributeName, GroupName, NodeName};
use serde::{Deserialize, Serialize};

use super::Inventory;

/// What a file claims to describe.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Coverage {
    /// Its [`Scope`]. All formats of other tools have this coverage.
    #[default]
    Scope,
    /// All nodes and groups, with all their attributes.
    Everything,
    /// The nodes of this noderange, with all their attributes.
    Noderange(String),
}

/// The options for the removal of nodes. Each is a key of [`Reading`](crate::Reading).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pruning {
    /// The noderange within which nodes are removed.
    pub noderange: Option<String>,
    /// Whether all removals are confirmed.
    pub yes: bool,
    /// Whether reserved nodes are removed, too.
    pub anyway: bool,
    /// The only nodes that may be removed, unless there are none.
    pub confirmed: BTreeSet<NodeName>,
}

/// The groups and attributes for which a file is authoritative.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scope {
    /// The names of the groups.
    pub groups: BTreeSet<String>,
    /// The names of the attributes.
    pub attributes: BTreeSet<String>,
}

impl Scope {
    /// Adds another scope.
    pub fn extend(&mut self, other: Self) {
        self.groups.extend(other.groups);
        self.attributes.extend(other.attributes);
    }
}

/// Returns whether adoption stores an attribute. A delivery list has these for some machines at most.
fn is_discovered(name: &str) -> bool {
    const OTHERS: [&str; 3] =
        ["hardwaremanagement.manager", "hardwaremanagement.method", "pubkeys.tls_hardwaremanager"];
    name.starts_with("id.") || name.ends_with(".hwaddr") || OTHERS.contains(&name)
}

impl Inventory {
    /// Returns whether the file describes its nodes and groups in full, as only the native format does.
    pub fn is_complete(&self) -> bool {
        self.coverage != Coverage::Scope
    }

    /// With [`Self::regroup`], removes the memberships and clears the own values that the inventory covers, but does
    /// not give to its nodes and groups. It does so for those that `is_covered`, and spares the values that `is_kept`.
    pub fn clear_what_left(
        &mut self,
        source: &impl Source,
        is_covered: &dyn Fn(&Owner) -> bool,
        is_kept: &dyn Fn(&Owner, &str) -> bool,
    ) {
        // A misspelled name in a complete file would otherwise clear the value that was meant.
        if !self.regroup || (self.is_complete() && self.has_dropped_rows) {
            return;
        }

        // A table says nothing about the values of groups.
        let mut groups = Vec::new();
        if !self.is_flat && !self.new_only {
            groups.extend(self.groups.iter().cloned());
            if self.is_complete() {
                groups.extend(GroupName::new(EVERYTHING));
            }
        }

        let mut cleared = Vec::new();
        let mut left_groups = Vec::new();
        let owners = self.nodes.keys().cloned().map(Owner::Node).chain(groups.into_iter().map(Owner::Group));
        for owner in owners.filter(|owner| is_covered(owner)) {
            if let Owner::Node(node) = &owner
                && !self.unreliable.contains(GROUPS)
            {
                let left = self.groups_left_by(source, node);
                if !left.is_empty() {
                    left_groups.push((node.clone(), left));
                }
            }
            let mut names = self.values_lost_by(source, &owner);
            names.retain(|name| !is_kept(&owner, name.as_str()));
            if !names.is_empty() {
                cleared.push((owner, names));
            }
        }
        self.cleared.extend(cleared);
        self.left_groups.extend(left_groups);
    }

    /// Returns the stored attributes of a node or group that the inventory covers and lacks.
    fn values_lost_by(&self, source: &impl Source, owner: &Owner) -> Vec<AttributeName> {
        let given = self.assignments.get(owner).map_or(&[][..], Vec::as_slice);
        let mut lost = Vec::new();
        for (name, _) in owner.all_own(source) {
            if name == GROUPS || schema::is_internal(name) || given.iter().any(|(other, _)| other.as_str() == name) {
                continue;
            }
            let is_in_scope = self.is_complete() || self.scope.attributes.contains(name);
            let was_adopted = is_discovered(name) && owner.own(source, identity::ADOPTED).is_some();
            // Secrets stay, because files often omit them.
            if is_in_scope && !was_adopted && !schema::is_sealed(name) && !self.unreliable.contains(name) {
                lost.extend(AttributeName::new(name));
            }
        }
        lost
    }

    /// Returns the stored groups of a node that the inventory covers, and in which it does not list the node.
    fn groups_left_by(&self, source: &impl Source, node: &NodeName) -> Vec<String> {
        let given = self.nodes.get(node).map_or(&[][..], Vec::as_slice);
        let is_in_scope = |name: &str| {
            if !self.is_complete() {
                return self.scope.groups.contains(name) || self.prune_groups.iter().any(|group| group == name);
            }
            // The name of a removed or dynamic group has no effect in the list, and an export omits it.
            GroupName::new(name)
                .is_ok_and(|group| source.group_exists(&group) && source.group_attribute(&group, NODERANGE).is_none())
        };

        let stored = source.node_attribute(node, GROUPS).unwrap_or_default().split_terminator(',');
        let left = stored.filter(|name| given.iter().all(|group| group.as_str() != *name) && is_in_scope(name));
        left.map(str::to_owned).collect()
    }
}
