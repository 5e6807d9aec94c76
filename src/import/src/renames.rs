//! Recognizes stored nodes that an inventory lists under new names.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use collective_nodes::attributes::{Owner, Source};
use collective_nodes::identity::{self, IdentityIndex, Key, Match};
use collective_types::name::{AttributeName, NodeName};

use super::Inventory;

/// A stored node that the inventory has under another name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rename {
    /// The stored name.
    pub from: NodeName,
    /// The name in the inventory.
    pub to: NodeName,
    /// The identity that the old and the new node share.
    pub key: Key,
}

impl fmt::Display for Rename {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} is the same machine as {}: both have the {}", self.to, self.from, self.key)
    }
}

impl Inventory {
    /// Returns the MAC addresses, UUID and serial number of a node. Another machine may take over a switch port.
    fn hardware_keys(&self, node: &NodeName) -> BTreeSet<Key> {
        let values = self.assignments.get(&Owner::Node(node.clone())).into_iter().flatten();
        let literal = values.filter(|(_, value)| !value.contains('{'));
        let mut keys = identity::keys_of(literal.map(|(name, value)| (name.as_str(), value.as_str())));
        keys.retain(Key::is_hardware);
        keys
    }

    /// Replaces the names of nodes by those under which they are stored.
    pub fn use_stored_names(&mut self, names: BTreeMap<NodeName, NodeName>) {
        for (listed, stored) in names {
            if let Some(values) = self.assignments.remove(&Owner::Node(listed.clone())) {
                self.assignments.insert(Owner::Node(stored.clone()), values);
            }
            if let Some(places) = self.places.remove(&Owner::Node(listed.clone())) {
                self.places.insert(Owner::Node(stored.clone()), places);
            }
            if let Some(groups) = self.nodes.remove(&listed) {
                self.nodes.insert(stored.clone(), groups);
            }
            self.new_names.insert(stored, listed);
        }
    }

    /// Returns whether any machine in it can be recognized.
    pub(crate) fn has_identities(&self) -> bool {
        self.scope.attributes.iter().any(|name| identity::is_identifying(name))
    }

    /// Returns the stored nodes that the inventory gives the identity of another stored node, as when its rows have
    /// shifted.
    pub fn moved_identities(&self, source: &impl Source) -> Vec<Rename> {
        if !self.has_identities() {
            return Vec::new();
        }
        let mut changed = Vec::new();
        for (owner, values) in &self.assignments {
            let Owner::Node(node) = owner else { continue };
            let is_new = |(name, value): &(AttributeName, String)| {
                identity::is_identifying(name.as_str()) && owner.own(source, name.as_str()) != Some(value)
            };
            if !values.iter().any(is_new) || !source.node_exists(node) {
                continue;
            }
            let own = identity::keys_of(owner.all_own(source));
            changed.extend(self.hardware_keys(node).into_iter().find(|key| !own.contains(key)).map(|key| (node, key)));
        }
        let index = IdentityIndex::of_keys(source, changed.iter().map(|(_, key)| key));
        let moved = changed.into_iter().filter_map(|(to, key)| match index.holders(&key) {
            [from] if from != to => Some(Rename { from: from.clone(), to: to.clone(), key }),
            _ => None,
        });
        moved.collect()
    }

    /// Returns the new nodes that are stored nodes which the inventory no longer lists.
    pub fn renames(&self, source: &impl Source) -> Vec<Rename> {
        if !self.has_identities() {
            return Vec::new();
        }
        // The index is expensive, and most imports have no new node, or lack no stored one.
        let new: Vec<_> = self.nodes.keys().filter(|node| !source.node_exists(node)).collect();
        if new.is_empty() || source.nodes().all(|node| self.nodes.contains_key(node)) {
            return Vec::new();
        }

        let keys: Vec<_> = new.iter().map(|node| self.hardware_keys(node)).collect();
        let stored = IdentityIndex::of_keys(source, keys.iter().flatten());
        let mut renames = Vec::new();
        for (to, found) in new.into_iter().zip(stored.match_all(&keys)) {
            if let Match::Unique(from, key) = found
                && !self.nodes.contains_key(&from)
            {
                renames.push(Rename { from, to: to.clone(), key });
            }
        }
        renames
    }
}
