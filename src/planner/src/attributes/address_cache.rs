//! Finds the nodes that may have an address without reading all nodes.
//!
//! The cache reads only the nodes that have changed since its last use. It never forgets an address of a node until it
//! is rebuilt, so it serves planning jobs with older snapshots too. Its users read the nodes that it names, so their
//! results do not depend on its state.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::{Arc, Mutex, PoisonError};

use collective_db::{SeenVersions, Values};
use collective_nodes::addresses::{Address, AddressReader};
use collective_nodes::attributes::Source;
use collective_nodes::schema;
use collective_types::name::{GroupName, MemberName, NodeName};

/// The cache is rebuilt when it has twice as many entries as after its last rebuild, and this many more.
const SLACK: usize = 10_000;

/// A handle to the cache of one member.
#[derive(Clone, Debug, Default)]
pub struct AddressCache(Arc<Mutex<Entries>>);

#[derive(Debug, Default)]
struct Entries {
    tracker: ChangeTracker,
    /// The hash of each address, with each node that has or had it.
    holders: BTreeSet<(u64, Option<NodeName>)>,
    rebuild_at: usize,
}

/// Finds out whose addresses may have changed between two snapshots.
#[derive(Debug, Default)]
pub(crate) struct ChangeTracker {
    seen: SeenVersions,
    /// The hash of each group's attributes, from which its nodes may inherit addresses.
    groups: BTreeMap<GroupName, u64>,
}

impl AddressCache {
    /// Returns a superset of the existing nodes that have one of these addresses.
    pub(crate) fn possible_holders(&self, values: &Values, addresses: &BTreeSet<&Address>) -> BTreeSet<NodeName> {
        let mut entries = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        entries.update(values);
        let mut nodes = BTreeSet::new();
        for hash in addresses.iter().map(hash_of) {
            let holders = entries.holders.range((hash, None)..).take_while(|(found, _)| *found == hash);
            nodes.extend(holders.filter_map(|(_, node)| node.clone()).filter(|node| values.node_exists(node)));
        }
        nodes
    }
}

impl Entries {
    fn update(&mut self, values: &Values) {
        let needs_rebuild = self.tracker.have_groups_changed(values) || self.holders.len() > self.rebuild_at;
        let mut nodes = self.tracker.changed_nodes(values);
        if needs_rebuild {
            self.holders.clear();
            nodes = values.nodes().collect();
        }
        // Which members manage a node does not matter here.
        let members = BTreeSet::<MemberName>::new();
        let reader = AddressReader::new(values, &members);
        for usage in nodes.into_iter().flat_map(|node| reader.addresses_of(node)) {
            self.holders.insert((hash_of(&usage.address), Some(usage.node.clone())));
        }
        if needs_rebuild || self.rebuild_at == 0 {
            self.rebuild_at = self.holders.len() * 2 + SLACK;
        }
    }
}

impl ChangeTracker {
    /// Returns the nodes that were defined, renamed or changed since the last call.
    pub(crate) fn changed_nodes<'a>(&mut self, values: &'a Values) -> Vec<&'a NodeName> {
        values.unseen_nodes(&mut self.seen)
    }

    /// Returns whether any group was removed, or has other attributes than at the last call.
    pub(crate) fn have_groups_changed(&mut self, values: &Values) -> bool {
        let mut has_changed = false;
        for group in values.unseen_groups(&mut self.seen) {
            let attributes = values.group_attributes(group).filter(|(name, _)| !schema::is_internal(name));
            let hash = hash_of(&attributes.collect::<Vec<_>>());
            has_changed |= self.groups.insert(group.clone(), hash) != Some(hash);
        }
        if self.groups.len() != values.groups().count() {
            self.groups.retain(|group, _| values.group_exists(group));
            has_changed = true;
        }
        has_changed
    }
}

fn hash_of(value: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}
