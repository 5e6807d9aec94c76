//! Finds the other node that has the same BMC on the same network, without reading all nodes.
//!
//! The event loop asks before it starts an action, so the index reads only a limited number of nodes at a time.

use std::collections::{BTreeMap, BTreeSet};

use collective_api::{ErrorCode, Refusal};
use collective_db::{NodeCache, Recomputed, Values};
use collective_nodes::addresses::{Address, AddressIndex, AddressReader, BMC_PORT, BMC_SYSTEM, Role, Usage};
use collective_nodes::schema::CONTROLLER;
use collective_types::name::{MemberName, NodeName};
use collective_types::roster::Roster;

use crate::placement::eligibility::RosterPlacement;
use crate::planner::Planner;

/// The maximum number of nodes that one call of [`BmcIndex::catch_up`] reads.
const NODES_PER_CALL: usize = 1_000;

/// The nodes by their BMCs.
#[derive(Debug, Default)]
pub struct BmcIndex {
    bmcs: NodeCache<Bmc>,
    nodes: BTreeMap<Bmc, BTreeSet<NodeName>>,
}

/// A BMC, or one of the systems behind it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Bmc {
    address: Address,
    port: Option<u16>,
    system: Option<String>,
}

impl Bmc {
    fn of(usage: &Usage<'_>) -> Self {
        Self { address: usage.address.clone(), port: usage.port(), system: usage.system().map(str::to_owned) }
    }
}

impl BmcIndex {
    /// Reads some of the nodes that have changed. Returns whether the index is current.
    pub fn catch_up(&mut self, values: &Values) -> bool {
        // Networks depend on the roster, so they are only compared in a lookup.
        let members = BTreeSet::<MemberName>::new();
        let reader = AddressReader::new(values, &members);
        let is_read = |attribute: &str| matches!(attribute, CONTROLLER | BMC_PORT | BMC_SYSTEM);
        let bmc_of = |node| reader.bmc_of(node).as_ref().map(Bmc::of);

        for Recomputed { node, previous } in self.bmcs.update_some(values, NODES_PER_CALL, is_read, bmc_of) {
            if let Some(previous) = previous
                && let Some(holders) = self.nodes.get_mut(&previous)
            {
                holders.remove(&node);
                if holders.is_empty() {
                    self.nodes.remove(&previous);
                }
            }
            if let Some(bmc) = self.bmcs.get(&node) {
                self.nodes.entry(bmc.clone()).or_default().insert(node);
            }
        }
        self.bmcs.is_current()
    }

    /// Returns the refusal of a change through the BMC of a node, if another node of its network has that BMC too.
    pub fn refuse_shared(&self, values: &Values, roster: &Roster, node: &NodeName) -> Option<Refusal> {
        let site_of = |node: &NodeName| roster.sites().of_name(node).map(|site| &site.name);
        let own_site = site_of(node);
        // Many sites may use one address. Each is a network of its own, so their nodes need not be read.
        let mut others = self
            .holders(self.bmcs.get(node)?)
            .filter(|other| *other != node)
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
}

impl Planner {
    /// Refuses nodes of which one has the same BMC as another node of its network.
    pub(crate) fn refuse_shared_bmcs(&self, nodes: &[NodeName]) -> Result<(), Refusal> {
        let placement = RosterPlacement::new(&self.roster, &self.values);
        let wanted_reader = AddressReader::new(&self.values, &placement);
        let sharers = self.addresses.possible_sharers(&self.values, nodes);
        let wanted: Vec<_> = sharers.into_iter().filter_map(|node| wanted_reader.bmc_of(node)).collect();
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
