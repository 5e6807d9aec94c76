//! Finds the nodes that have an address, and the addresses that are duplicates, without reading all nodes.
//!
//! The cache stores only hashes of addresses. Its users read the nodes that it names, so a collision changes no result.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::{Arc, Mutex};

use collective_db::{NodeCache, Recomputed, Values};
use collective_nodes::addresses::{Address, AddressIndex, AddressReader, is_indexed};
use collective_nodes::attributes::PRESENT;
use collective_types::name::{MemberName, NodeName};

use crate::caches::lock;
use crate::placement::eligibility::RosterPlacement;

/// A handle to the cache of one member.
#[derive(Clone, Debug, Default)]
pub struct AddressCache(Arc<Mutex<Entries>>);

/// An address over which several nodes conflict.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Duplicate {
    pub address: Address,
    /// The port of a BMC, unless it is a standard one.
    pub port: Option<u16>,
    /// The kind of address and the address: `BMC address 10.0.0.1`.
    pub description: String,
    pub nodes: Vec<NodeName>,
}

#[derive(Debug, Default)]
struct Entries {
    /// The hashes of the addresses of each node.
    nodes: NodeCache<Box<[u64]>>,
    /// Each hash with each node that has it. No entry is `None`, which only marks where a search begins.
    holders: BTreeSet<(u64, Option<NodeName>)>,
    /// The hashes that several nodes have. They need not conflict, as behind one BMC or at different sites.
    shared: BTreeSet<u64>,
    /// The hashes whose duplicates may be out of date.
    unchecked: BTreeSet<u64>,
    duplicates: BTreeMap<u64, Vec<Arc<Duplicate>>>,
    /// The fingerprint of the members and sites for which the duplicates were determined.
    placement: u64,
}

impl AddressCache {
    /// Returns a superset of the nodes that have one of these addresses.
    pub(crate) fn possible_holders(&self, values: &Values, addresses: &BTreeSet<&Address>) -> BTreeSet<NodeName> {
        let mut entries = lock(&self.0);
        entries.update(values);
        addresses.iter().flat_map(|address| entries.holders_of(hash_of(address))).cloned().collect()
    }

    /// Returns those of these nodes that may share an address with another node.
    pub(crate) fn possible_sharers<'a>(
        &self,
        values: &Values,
        nodes: impl IntoIterator<Item = &'a NodeName>,
    ) -> Vec<&'a NodeName> {
        let mut entries = lock(&self.0);
        entries.update(values);
        let is_shared = |hash: &u64| entries.shared.contains(hash);
        nodes
            .into_iter()
            .filter(|node| entries.nodes.get(node).is_some_and(|hashes| hashes.iter().any(is_shared)))
            .collect()
    }

    /// Returns the nodes of each BMC address and port that several nodes have, whatever their systems and networks.
    pub fn shared_bmcs(&self, values: &Values) -> Vec<Vec<NodeName>> {
        let mut entries = lock(&self.0);
        entries.update(values);
        let sharers: BTreeSet<_> = entries.shared.iter().flat_map(|hash| entries.holders_of(*hash)).cloned().collect();
        drop(entries);

        let members = BTreeSet::<MemberName>::new();
        let reader = AddressReader::new(values, &members);
        let mut nodes_by_bmc: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for bmc in sharers.iter().filter_map(|node| reader.bmc_of(node)) {
            nodes_by_bmc.entry((bmc.port(), bmc.address)).or_default().push(bmc.node.clone());
        }
        nodes_by_bmc.into_values().filter(|nodes| nodes.len() > 1).collect()
    }

    /// Returns all duplicates, ordered by address and port.
    pub fn duplicates(&self, values: &Values, placement: &RosterPlacement) -> Vec<Arc<Duplicate>> {
        let mut entries = lock(&self.0);
        entries.update(values);
        entries.check(values, placement);
        let mut duplicates: Vec<_> = entries.duplicates.values().flatten().cloned().collect();
        duplicates.sort();
        duplicates
    }
}

impl Entries {
    fn update(&mut self, values: &Values) {
        // Which members manage a node does not matter here.
        let members = BTreeSet::<MemberName>::new();
        let reader = AddressReader::new(values, &members);
        // The name of a node is an address, too.
        let is_read = |attribute: &str| attribute == PRESENT || is_indexed(attribute);
        let hashes_of = |node| Some(reader.addresses_of(node).iter().map(|usage| hash_of(&usage.address)).collect());

        let recomputed = self.nodes.update(values, is_read, hashes_of);
        // Editing the index takes several times as long for each entry as building it.
        if self.nodes.iter().nth(3 * recomputed.len()).is_none() {
            self.build_index();
        } else {
            self.edit_index(recomputed);
        }
    }

    fn build_index(&mut self) {
        let mut holders = Vec::new();
        for (node, hashes) in self.nodes.iter() {
            holders.extend(hashes.iter().map(|hash| (*hash, Some(node.clone()))));
        }
        self.holders = holders.into_iter().collect();

        let neighbours = self.holders.iter().zip(self.holders.iter().skip(1));
        self.shared = neighbours.filter(|(one, next)| one.0 == next.0).map(|(one, _)| one.0).collect();
        self.unchecked.clone_from(&self.shared);
        self.duplicates.clear();
    }

    fn edit_index(&mut self, recomputed: Vec<Recomputed<Box<[u64]>>>) {
        // An unchanged address counts too: its role, its system or the site of its node may differ.
        let mut affected = Vec::new();
        for Recomputed { node, previous } in recomputed {
            let previous = previous.unwrap_or_default();
            let current = self.nodes.get(&node).map_or(&[][..], |hashes| hashes);
            for hash in previous.iter().filter(|hash| !current.contains(hash)) {
                self.holders.remove(&(*hash, Some(node.clone())));
                affected.push(*hash);
            }
            for hash in current {
                self.holders.insert((*hash, Some(node.clone())));
                affected.push(*hash);
            }
        }

        affected.sort_unstable();
        affected.dedup();
        for hash in affected {
            if self.holders_of(hash).nth(1).is_some() {
                self.shared.insert(hash);
                self.unchecked.insert(hash);
            } else if self.shared.remove(&hash) {
                self.unchecked.remove(&hash);
                self.duplicates.remove(&hash);
            }
        }
    }

    /// Determines which of the shared addresses are duplicates, where that may have changed.
    fn check(&mut self, values: &Values, placement: &RosterPlacement) {
        // The members and sites decide which nodes are on one network.
        if std::mem::replace(&mut self.placement, placement.fingerprint()) != self.placement {
            self.unchecked.clone_from(&self.shared);
        }
        let unchecked = std::mem::take(&mut self.unchecked);
        if unchecked.is_empty() {
            return;
        }

        self.duplicates.retain(|hash, _| !unchecked.contains(hash));
        let nodes: BTreeSet<_> = unchecked.iter().flat_map(|hash| self.holders_of(*hash)).cloned().collect();
        let reader = AddressReader::new(values, placement);
        let index = AddressIndex::of_nodes(&reader, nodes.iter(), |address| unchecked.contains(&hash_of(address)));
        for (usage, nodes) in index.duplicates() {
            let duplicate = Duplicate {
                address: usage.address.clone(),
                port: usage.port(),
                description: usage.to_string(),
                nodes: nodes.into_iter().cloned().collect(),
            };
            self.duplicates.entry(hash_of(&usage.address)).or_default().push(Arc::new(duplicate));
        }
    }

    fn holders_of(&self, hash: u64) -> impl Iterator<Item = &NodeName> {
        let holders = self.holders.range((hash, None)..).take_while(move |(found, _)| *found == hash);
        holders.filter_map(|(_, node)| node.as_ref())
    }
}

fn hash_of(address: &Address) -> u64 {
    let mut hasher = DefaultHasher::new();
    address.hash(&mut hasher);
    hasher.finish()
}
