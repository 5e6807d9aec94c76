//! Finds the other node that has the same BMC on the same network, without reading all nodes.
//!
//! The event loop asks before it starts an action, so the index reads only a limited number of nodes at a time.

use std::collections::{BTreeMap, BTreeSet};

use collective_api::{ErrorCode, Refusal};
use collective_db::Values;
use collective_nodes::addresses::{Address, AddressIndex, AddressReader, Role, Usage};
use collective_nodes::attributes::Source;
use collective_types::name::{MemberName, NodeName};
use collective_types::roster::Roster;

use crate::attributes::address_cache::ChangeTracker;
use crate::placement::eligibility::RosterPlacement;
use crate::planner::Planner;

/// The maximum number of nodes that one call of [`BmcIndex::catch_up`] reads.
const NODES_PER_CALL: usize = 1_000;

/// The nodes by their BMCs.
#[derive(Debug, Default)]
pub struct BmcIndex {
    tracker: ChangeTracker,
    /// The nodes that have changed since they were last read.
    unread: BTreeSet<NodeName>,
    /// The BMC of each node. Removed nodes stay until the index is rebuilt.
    bmcs: BTreeMap<NodeName, Bmc>,
    nodes: BTreeMap<Bmc, BTreeSet<NodeName>>,
}

/// A BMC, or one of the systems behind it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Bmc {
    address: Address,
    port: Option<u16>,
    system: Option<String>,
}

impl BmcIndex {
    /// Reads some of the nodes that have changed. Returns whether the index is current.
    pub fn catch_up(&mut self, values: &Values) -> bool {
        let changed = self.tracker.changed_nodes(values);
        if self.tracker.have_groups_changed(values) {
            self.bmcs.clear();
            self.nodes.clear();
            self.unread = values.nodes().cloned().collect();
        } else {
            self.unread.extend(changed.into_iter().cloned());
        }

        let chunk: Vec<_> = std::iter::from_fn(|| self.unread.pop_first()).take(NODES_PER_CALL).collect();
        // Networks depend on the roster, so they are only compared in a lookup.
        let members = BTreeSet::<MemberName>::new();
        let reader = AddressReader::new(values, &members);
        for node in &chunk {
            self.set(node, reader.bmc_of(node).as_ref());
        }
        self.unread.is_empty()
    }

    /// Returns the refusal of a change through the BMC of a node, if another node of its network has that BMC too.
    pub fn refuse_shared(&self, values: &Values, roster: &Roster, node: &NodeName) -> Option<Refusal> {
        let site_of = |node: &NodeName| roster.sites().of_name(node).map(|site| &site.name);
        let own_site = site_of(node);
        // Many sites may use one address. Each is a network of its own, so their nodes need not be read.
        let mut others = self
            .holders(self.bmcs.get(node)?)
            .filter(|other| *other != node && values.node_exists(other))
            .filter(|other| own_site.zip(site_of(other)).is_none_or(|(own, other)| own == other))
            .peekable();
        others.peek()?;

        let placement = RosterPlacement::new(roster, values);
        let reader = AddressReader::new(values, &placement);
        let own = reader.bmc_of(node)?;
        let other = others.filter_map(|other| reader.bmc_of(other)).find(|other| own.conflicts_with(other))?;
        Some(refuse_shared_bmc(&own, other.node))
    }

    /// Returns the nodes that have a BMC or a part of it. Thousands of other systems may be behind it.
    fn holders<'a>(&'a self, bmc: &'a Bmc) -> impl Iterator<Item = &'a NodeName> {
        let whole = Bmc { system: None, ..bmc.clone() };
        let mut sets = Vec::new();
        if bmc.system.is_some() {
            sets.extend(self.nodes.get(&whole));
            sets.extend(self.nodes.get(bmc));
        } else {
            let is_behind_it = |(other, _): &(&Bmc, _)| other.address == bmc.address && other.port == bmc.port;
            sets.extend(self.nodes.range(whole..).take_while(is_behind_it).map(|(_, nodes)| nodes));
        }
        sets.into_iter().flatten()
    }

    fn set(&mut self, node: &NodeName, usage: Option<&Usage<'_>>) {
        if let Some(old) = self.bmcs.remove(node)
            && let Some(holders) = self.nodes.get_mut(&old)
        {
            holders.remove(node);
            if holders.is_empty() {
                self.nodes.remove(&old);
            }
        }

        let Some(usage) = usage else { return };
        let bmc = Bmc { address: usage.address.clone(), port: usage.port(), system: usage.system().map(str::to_owned) };
        self.nodes.entry(bmc.clone()).or_default().insert(node.clone());
        self.bmcs.insert(node.clone(), bmc);
    }
}

impl Planner {
    /// Refuses nodes of which one has the same BMC as another node of its network.
    pub(crate) fn refuse_shared_bmcs(&self, nodes: &[NodeName]) -> Result<(), Refusal> {
        let placement = RosterPlacement::new(&self.roster, &self.values);
        let wanted_reader = AddressReader::new(&self.values, &placement);
        let wanted: Vec<_> = nodes.iter().filter_map(|node| wanted_reader.bmc_of(node)).collect();
        let addresses: BTreeSet<_> = wanted.iter().map(|usage| &usage.address).collect();
        if addresses.is_empty() {
            return Ok(());
        }

        let holders = self.addresses.possible_holders(&self.values, &addresses);
        let reader = AddressReader::new(&self.values, &placement);
        let index = AddressIndex::of_nodes(&reader, holders.iter(), |address| addresses.contains(address));
        for own in &wanted {
            if let Some(other) = index.conflicts(own).find(|other| other.role == Role::Bmc) {
                return Err(refuse_shared_bmc(own, other.node));
            }
        }
        Ok(())
    }
}

/// Returns the refusal of a change through a BMC that another node has too.
fn refuse_shared_bmc(own: &Usage<'_>, other: &NodeName) -> Refusal {
    let node = own.node;
    let message = format!("{node} and {other} have the same {own}, so a change could reach the wrong machine");
    Refusal::new(ErrorCode::BadData, message, format!("correct one of them: collective attrib {node},{other} bmc"))
}
