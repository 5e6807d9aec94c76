//! Keeps a result for each node, and recomputes it only when the inputs of that node have changed.
//!
//! ```text
//!   records that are new ─> nodes, and the nodes of groups ─> fingerprint of their inputs ─> compute, if it differs
//! ```
//! An update compares the snapshot in hand with the last one that the cache has seen. So it does not matter who wrote a
//! change or how it arrived, and threads with snapshots of different ages can take turns at one cache.
//!
//! # Invariants
//!
//! - After a complete update, each result equals what a new cache would compute from that snapshot.
//! - A node without any input, own or inherited, has no result and takes no memory.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};

use collective_nodes::attributes::inheritance::is_inherited;
use collective_nodes::attributes::{GROUPS, groups_of};
use collective_types::name::{GroupName, NodeName};
use smol_str::SmolStr;

use super::inputs::Inputs;
use super::key::Entity;
use super::read_map::{NamesVersion, SeenVersions, Values};
use super::record::Record;

/// A result for each node that depends only on its name, its ID and some of its attributes, own or inherited.
#[derive(Debug)]
pub struct NodeCache<T> {
    seen: SeenVersions,
    names: NamesVersion,
    /// The inputs through expressions that the fingerprints cover.
    referenced: BTreeSet<SmolStr>,
    /// The fingerprints of the groups that have inputs.
    groups: BTreeMap<GroupName, u64>,
    entries: BTreeMap<NodeName, Entry<T>>,
    /// The nodes whose inputs may have changed.
    suspects: BTreeSet<NodeName>,
}

#[derive(Debug)]
struct Entry<T> {
    fingerprint: u64,
    result: Option<T>,
}

/// A node whose inputs have changed, or that is gone.
#[derive(Debug)]
pub struct Recomputed<T> {
    /// Its name.
    pub node: NodeName,
    /// Its result before the update.
    pub previous: Option<T>,
}

impl<T> Default for NodeCache<T> {
    fn default() -> Self {
        let (seen, names, referenced, groups, entries, suspects) = Default::default();
        Self { seen, names, referenced, groups, entries, suspects }
    }
}

impl<T> NodeCache<T> {
    /// Brings the results up to date with a snapshot. `is_read` must accept every attribute that `compute` reads, and
    /// be the same in each call. It need not accept those that only expressions refer to.
    pub fn update<'a>(
        &mut self,
        values: &'a Values,
        is_read: impl Fn(&str) -> bool,
        compute: impl FnMut(&'a NodeName) -> Option<T>,
    ) -> Vec<Recomputed<T>> {
        self.update_some(values, usize::MAX, is_read, compute)
    }

    /// Like [`Self::update`], for the event loop: it reads at most `limit` nodes, and leaves the rest to later calls.
    pub fn update_some<'a>(
        &mut self,
        values: &'a Values,
        limit: usize,
        is_read: impl Fn(&str) -> bool,
        mut compute: impl FnMut(&'a NodeName) -> Option<T>,
    ) -> Vec<Recomputed<T>> {
        let inputs = values.inputs(is_read);
        self.find_suspects(values, &inputs);

        let mut recomputed = Vec::new();
        // Many nodes have the same list of groups.
        let mut inherited = BTreeMap::new();
        for _ in 0..limit {
            let Some(node) = self.suspects.pop_first() else { break };
            let current = values.node_record(&node).and_then(|(name, record)| {
                let list = record.get(GROUPS).unwrap_or_default();
                let of_groups = *inherited.entry(list).or_insert_with(|| self.fingerprint_of_groups(values, name));
                let own = fingerprint_of_record(record, |attribute| inputs.contains(attribute));
                (own.is_some() || of_groups.is_some())
                    .then(|| (name, hash((name, values.node_id(name), own, of_groups))))
            });
            if current.map(|(_, fingerprint)| fingerprint) == self.fingerprint(&node) {
                continue;
            }

            let previous = match current {
                Some((name, fingerprint)) => {
                    self.entries.insert(node.clone(), Entry { fingerprint, result: compute(name) })
                }
                None => self.entries.remove(&node),
            };
            recomputed.push(Recomputed { node, previous: previous.and_then(|entry| entry.result) });
        }
        recomputed
    }

    /// Returns whether the last update has left no node unread.
    pub fn is_current(&self) -> bool {
        self.suspects.is_empty()
    }

    /// Returns the result for a node.
    pub fn get(&self, node: &NodeName) -> Option<&T> {
        self.entries.get(node)?.result.as_ref()
    }

    /// Returns the nodes that have a result, in natural order.
    pub fn iter(&self) -> impl Iterator<Item = (&NodeName, &T)> {
        self.entries.iter().filter_map(|(node, entry)| Some((node, entry.result.as_ref()?)))
    }

    /// Returns a number that changes with the inputs of a node; none if it has no inputs.
    pub fn fingerprint(&self, node: &NodeName) -> Option<u64> {
        self.entries.get(node).map(|entry| entry.fingerprint)
    }

    /// Adds the nodes that are new or changed, those of the groups whose inputs have changed, and those that are gone.
    fn find_suspects(&mut self, values: &Values, inputs: &Inputs<impl Fn(&str) -> bool>) {
        // The fingerprints do not cover a new input, so all of them must be taken again.
        if inputs.referenced != self.referenced {
            self.referenced.clone_from(&inputs.referenced);
            self.seen = SeenVersions::default();
        }

        let mut nodes: Vec<_> = values.unseen_nodes(&mut self.seen).into_iter().cloned().collect();
        let mut groups = self.update_groups(values, inputs);
        let names = values.names_version();
        if std::mem::replace(&mut self.names, names) != self.names {
            groups.extend(self.groups.keys().filter(|group| values.group_record(group).is_none()).cloned());
            self.groups.retain(|group, _| values.group_record(group).is_some());
            nodes.extend(self.entries.keys().filter(|node| values.node_record(node).is_none()).cloned());
        }
        nodes.extend(values.heirs(&groups).into_iter().cloned());

        if self.suspects.is_empty() {
            // This is much faster than inserting each of them.
            self.suspects = nodes.into_iter().collect();
        } else {
            self.suspects.extend(nodes);
        }
    }

    /// Takes the fingerprints of the groups that were written, and returns the groups whose inputs have changed.
    fn update_groups(&mut self, values: &Values, inputs: &Inputs<impl Fn(&str) -> bool>) -> BTreeSet<GroupName> {
        let mut changed = BTreeSet::new();
        for group in values.unseen_groups(&mut self.seen) {
            let Some(record) = values.group_record(group) else { continue };
            let own = fingerprint_of_record(record, |attribute| is_inherited(attribute) && inputs.contains(attribute));
            // A list of groups stores IDs, so a rename changes its value without a write to the node.
            let name = inputs.contains(GROUPS).then_some(group);
            let id = values.id(&Entity::Group(group.clone()));
            let fingerprint = (own.is_some() || name.is_some()).then(|| hash((id, name, own)));

            let previous = match fingerprint {
                Some(fingerprint) => self.groups.insert(group.clone(), fingerprint),
                None => self.groups.remove(group),
            };
            if previous != fingerprint {
                changed.insert(group.clone());
            }
        }
        changed
    }

    /// Returns the fingerprint of the inputs that a node inherits; none if there are none.
    fn fingerprint_of_groups(&self, values: &Values, node: &NodeName) -> Option<u64> {
        if self.groups.is_empty() {
            return None;
        }
        let fingerprints: Vec<_> = groups_of(values, node).iter().filter_map(|group| self.groups.get(group)).collect();
        (!fingerprints.is_empty()).then(|| hash(fingerprints))
    }
}

/// Returns the fingerprint of some attributes, with their concurrent versions and the times at which they were written;
/// none if the record has none of them.
fn fingerprint_of_record(record: &Record, is_input: impl Fn(&str) -> bool) -> Option<u64> {
    let mut hasher = None;
    for cell in record.visible.iter().filter(|cell| is_input(&cell.attribute)) {
        let hasher = hasher.get_or_insert_with(DefaultHasher::new);
        cell.attribute.hash(hasher);
        for version in record.hidden_versions(&cell.attribute).iter().chain([cell]) {
            (&version.value, version.seconds).hash(hasher);
        }
    }
    hasher.map(|hasher| hasher.finish())
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}
