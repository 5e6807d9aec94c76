//! Finds the group memberships and values that have left an inventory, for `node import --prune`.

use std::collections::BTreeSet;

use collective_nodes::attributes::{GROUPS, Owner, Source};
use collective_nodes::{identity, schema};
use collective_types::name::AttributeName;
use serde::{Deserialize, Serialize};

use super::Inventory;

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
    /// With [`Self::regroup`], removes the memberships and clears the own values within the scope that the inventory
    /// does not give to its nodes and groups. Secrets stay, because files often omit them.
    pub fn clear_what_left(&mut self, source: &impl Source) {
        if !self.regroup {
            return;
        }
        let is_covered = |name: &str| {
            self.scope.attributes.contains(name)
                && !self.unreliable.contains(name)
                && !schema::is_sealed(name)
                && ![GROUPS, "id.index"].contains(&name)
        };
        // A table says nothing about the values of groups.
        let groups = if self.is_flat || self.new_only {
            Vec::new()
        } else {
            self.groups.iter().cloned().map(Owner::Group).collect()
        };
        let mut cleared = Vec::new();
        for owner in self.nodes.keys().cloned().map(Owner::Node).chain(groups).filter(|owner| owner.exists(source)) {
            let own = owner.all_own(source).map(|(name, _)| name);
            let is_adopted = owner.own(source, identity::ADOPTED).is_some();
            let covered = own.filter(|name| is_covered(name) && !(is_adopted && is_discovered(name)));
            let left = covered.filter(|name| self.value_of(&owner, name).is_none());
            let names: Vec<_> = left.filter_map(|name| AttributeName::new(name).ok()).collect();
            if !names.is_empty() {
                cleared.push((owner.clone(), names));
            }
        }
        self.cleared.extend(cleared);
        for (node, groups) in &self.nodes {
            let stored = source.node_attribute(node, GROUPS).unwrap_or_default().split(',');
            let has_left =
                |name: &&str| self.scope.groups.contains(*name) && groups.iter().all(|it| it.as_str() != *name);
            let left: Vec<_> = stored.filter(has_left).map(str::to_owned).collect();
            if !left.is_empty() {
                self.left_groups.insert(node.clone(), left);
            }
        }
    }
}
