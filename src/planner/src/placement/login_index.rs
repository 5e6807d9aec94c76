//! Refuses a login to a node whose IP address belongs to another node of its network.
//!
//! An address belongs to the node that had it first, as in DHCP and DNS. If that cannot be told, neither node has it.
//! The event loop asks before it starts an action, so the index reads only a limited number of nodes at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use collective_api::{ErrorCode, Refusal};
use collective_db::internal_keys::ADDRESSES_SINCE;
use collective_db::{Entity, LogicalTime, NodeCache, Put, Recomputed, Values};
use collective_nodes::addresses::{Address, AddressReader, Role, Usage};
use collective_nodes::attributes::derived::Resolver;
use collective_nodes::attributes::{GROUPS, Origin, PRESENT, effective};
use collective_nodes::expression::Expression;
use collective_nodes::interfaces::login;
use collective_types::name::{MemberName, NodeName};
use collective_types::roster::Roster;
use serde::{Deserialize, Serialize};

use crate::attributes::address_cache::AddressCache;
use crate::deployment::networks::BootNetworks;
use crate::deployment::put_json;
use crate::placement::eligibility::RosterPlacement;

/// The maximum number of nodes that one call of [`LoginIndex::catch_up`] reads.
const NODES_PER_CALL: usize = 500;

/// The value of [`ADDRESSES_SINCE`].
#[derive(Serialize, Deserialize)]
struct AddressesSince {
    /// The logical time of the previous record. A record that equals it would not be written, and would seem outdated.
    follows: u64,
    /// The earliest and the latest logical time for each address.
    addresses: BTreeMap<String, (u64, u64)>,
}

/// The nodes by their IP addresses.
#[derive(Debug, Default)]
pub struct LoginIndex {
    addresses: NodeCache<Vec<Address>>,
    nodes: BTreeMap<Address, BTreeSet<NodeName>>,
}

impl LoginIndex {
    /// Reads some of the nodes that have changed. Returns whether the index is current.
    pub fn catch_up(&mut self, values: &Values) -> bool {
        // Networks depend on the roster, so they are only compared in a lookup.
        let members = BTreeSet::<MemberName>::new();
        let reader = AddressReader::new(values, &members);
        let is_read = |attribute: &str| Role::of(attribute).is_some();
        let addresses_of = |node| Some(reader.ips_of(node).into_iter().map(|usage| usage.address).collect());

        for Recomputed { node, previous } in self.addresses.update_some(values, NODES_PER_CALL, is_read, addresses_of) {
            for address in previous.unwrap_or_default() {
                if let Some(holders) = self.nodes.get_mut(&address) {
                    holders.remove(&node);
                    if holders.is_empty() {
                        self.nodes.remove(&address);
                    }
                }
            }
            for address in self.addresses.get(&node).into_iter().flatten() {
                self.nodes.entry(address.clone()).or_default().insert(node.clone());
            }
        }
        self.addresses.is_current()
    }

    /// Returns the refusal of a login to a node, if its address belongs to another node.
    pub fn refuse_login(&self, values: &Values, roster: &Roster, node: &NodeName) -> Option<Refusal> {
        if self.addresses.get(node)?.iter().all(|address| self.nodes[address].len() == 1) {
            return None;
        }
        refuse(values, roster, node, |address| self.nodes.get(address).cloned().unwrap_or_default())
    }
}

impl AddressCache {
    /// Like [`LoginIndex::refuse_login`], for several nodes and outside the event loop.
    pub(crate) fn refuse_logins(
        &self,
        values: &Values,
        roster: &Roster,
        nodes: &[NodeName],
    ) -> BTreeMap<NodeName, Refusal> {
        let holders_of = |address: &Address| self.possible_holders(values, &BTreeSet::from([address]));
        let sharers = self.possible_sharers(values, nodes).into_iter();
        sharers.filter_map(|node| Some((node.clone(), refuse(values, roster, node, holders_of)?))).collect()
    }
}

/// Compares the login address of a node with those of the nodes that may have it too.
fn refuse(
    values: &Values,
    roster: &Roster,
    node: &NodeName,
    holders_of: impl Fn(&Address) -> BTreeSet<NodeName>,
) -> Option<Refusal> {
    let attributes = Resolver::new(values).values(node, login::depends_on);
    let texts = || attributes.iter().map(|(name, shown)| (*name, shown.text()));
    let networks = BootNetworks::new(values);
    let login = login::in_boot_network(texts(), |ip| networks.contains(ip)).or_else(|| login::address(texts()))?;

    let site_of = |node: &NodeName| roster.sites().of_name(node).map(|site| &site.name);
    let mut others = holders_of(&Address::host(&login.host)?);
    // Many sites may use one address. Each is a network of its own, so their nodes need not be read.
    others.retain(|other| other != node && site_of(node).zip(site_of(other)).is_none_or(|(own, other)| own == other));

    let placement = RosterPlacement::new(roster, values);
    let reader = AddressReader::new(values, &placement);
    let own = reader.ips_of(node).into_iter().find(|usage| usage.attribute == login.attribute)?;
    let latest = *held_since(values, &own).end();
    let mut uses = others.iter().flat_map(|other| reader.ips_of(other));
    let other = uses.find(|other| own.conflicts_with(other) && *held_since(values, other).start() <= latest)?.node;

    let message = format!("the {own} of {node} belongs to {other}, so a login could reach the wrong machine");
    let hint = format!("correct one of them: collective node find {}", own.address);
    Some(Refusal::new(ErrorCode::BadData, message, hint))
}

/// Returns the put that keeps a write from making a node the newcomer at the addresses that it has already.
pub(crate) fn remember_addresses(values: &Values, node: &NodeName, kept: &[Usage<'_>]) -> Put {
    let mut addresses = BTreeMap::new();
    for usage in kept {
        let since = held_since(values, usage);
        addresses.insert(usage.address.to_string(), (since.start().0, since.end().0));
    }
    let follows = values.written_at(&Entity::Node(node.clone()), ADDRESSES_SINCE).unwrap_or_default().0;
    put_json(node, ADDRESSES_SINCE, &AddressesSince { follows, addresses })
}

/// Returns the earliest and the latest time at which a node may have got an address.
fn held_since(values: &Values, usage: &Usage<'_>) -> RangeInclusive<LogicalTime> {
    let written = written_since(values, usage);
    let node = Entity::Node(usage.node.clone());
    // After a later write, the node may have had another address in between.
    let is_current = values.written_at(&node, ADDRESSES_SINCE) >= Some(*written.end());
    if is_current
        && let Some(text) = values.get(&node, ADDRESSES_SINCE)
        && let Ok(record) = serde_json::from_str::<AddressesSince>(text)
        && let Some(&(earliest, latest)) = record.addresses.get(&usage.address.to_string())
    {
        return LogicalTime(earliest)..=LogicalTime(latest);
    }
    written
}

/// Like [`held_since`], by the times of the values from which the address results. They differ if the node's groups have
/// changed since, which may or may not have been the cause.
fn written_since(values: &Values, usage: &Usage<'_>) -> RangeInclusive<LogicalTime> {
    let node = Entity::Node(usage.node.clone());
    let written = |entity: &Entity, attribute: &str| values.written_at(entity, attribute).unwrap_or_default();
    let mut earliest = written(&node, PRESENT);
    let mut latest = earliest;

    let mut attributes = vec![usage.attribute.to_owned()];
    let mut seen = BTreeSet::new();
    while let Some(attribute) = attributes.pop() {
        let Some(found) = effective(values, usage.node, &attribute) else { continue };
        match found.from {
            Origin::Own => earliest = earliest.max(written(&node, &attribute)),
            Origin::Group(group) => {
                earliest = earliest.max(written(&Entity::Group(group), &attribute));
                latest = latest.max(written(&node, GROUPS));
            }
        }
        // A computed address also changes with the name, and with the attributes that it reads.
        if let Ok(Some(expression)) = Expression::parse(found.value) {
            earliest = earliest.max(values.named_at(std::slice::from_ref(usage.node)).unwrap_or_default());
            let inputs = expression.attributes().into_iter().map(str::to_owned);
            attributes.extend(inputs.filter(|input| seen.insert(input.clone())));
        }
    }
    earliest..=latest.max(earliest)
}
