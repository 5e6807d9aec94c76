//! Keeps the owner of a duplicate IP address through a write that leaves the address as it is, such as a new prefix
//! length or a rename. The time of that write would otherwise pass the address to the other node.

use std::collections::BTreeMap;

use collective_db::Put;
use collective_nodes::addresses::AddressReader;

use crate::attributes::address_cache::AddressCache;
use crate::placement::eligibility::RosterPlacement;
use crate::placement::login_index::remember_addresses;
use crate::rights::effect::{AffectedNode, Effect};

/// Returns the records of those of the affected nodes that share an address.
pub(super) fn records(
    effect: &Effect<'_>,
    nodes: &[&AffectedNode],
    placement: &RosterPlacement,
    cache: &AddressCache,
) -> Vec<Put> {
    let new_names: BTreeMap<_, _> = nodes.iter().filter_map(|node| node.old.as_ref().zip(node.new.as_ref())).collect();
    if new_names.is_empty() {
        return Vec::new();
    }

    let (before, after) = (AddressReader::new(effect.before, placement), AddressReader::new(&effect.after, placement));
    let mut puts = Vec::new();
    for node in cache.possible_sharers(effect.before, new_names.keys().copied()) {
        let remaining = after.ips_of(new_names[node]);
        let mut kept = before.ips_of(node);
        kept.retain(|old| remaining.iter().any(|new| new.address == old.address));
        if !kept.is_empty() {
            puts.push(remember_addresses(effect.before, node, &kept));
        }
    }
    puts
}
