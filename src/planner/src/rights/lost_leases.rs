//! Warns of a write after which a NIC no longer gets its address by DHCP.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use collective_api::Note;
use collective_nodes::addresses::Placement;
use collective_nodes::attributes::Shown;
use collective_nodes::attributes::derived::Resolver;
use collective_nodes::schema::{CANDIDATES, CONTROLLER, MANAGER};
use collective_types::name::NodeName;

use crate::deployment::interfaces::model_from;
use crate::deployment::networks::MemberNetworks;
use crate::lookups::some_of;
use crate::placement::eligibility::RosterPlacement;
use crate::rights::effect::{AffectedNode, Effect};

/// The last words of the attributes that decide which NIC gets an address.
const LEASE_ATTRIBUTES: [&str; 6] = ["hwaddr", "ipv4_address", "ipv4_method", "interface_names", "bootable", "vlan_id"];

/// The static addresses of a node's interfaces that have a MAC address.
#[derive(Default)]
struct Leases {
    /// How many of them DHCP hands out.
    served: usize,
    unserved: BTreeSet<Ipv4Addr>,
}

impl Leases {
    fn of(
        node: &NodeName,
        values: &BTreeMap<&str, Shown<'_>>,
        placement: &RosterPlacement,
        members: &[MemberNetworks],
    ) -> Self {
        let mut leases = Self::default();
        for interface in model_from(node, values) {
            let Some(IpAddr::V4(address)) = interface.ipv4.static_address() else { continue };
            if interface.ethernet_addresses().next().is_none() {
                continue;
            }
            let text = |name: &str| values.get(name).map_or("", Shown::text).trim();
            let site = placement.managers(node, text(MANAGER), text(CANDIDATES));
            // Without any boot service, another DHCP server may use an export of these addresses.
            let is_external = members.iter().all(|member| !member.has_boot_service);
            if is_external || members.iter().any(|member| member.site.overlaps(&site) && member.may_serve(address)) {
                leases.served += 1;
            } else {
                leases.unserved.insert(address);
            }
        }
        leases
    }
}

/// Returns whether an attribute of an interface decides about its lease.
pub(super) fn is_lease_attribute(attribute: &str) -> bool {
    let last = attribute.strip_prefix("net.").and_then(|rest| rest.rsplit('.').next());
    last.is_some_and(|last| LEASE_ATTRIBUTES.contains(&last))
}

/// Returns a warning if the write leaves some of these nodes with fewer leases.
pub(super) fn warning(
    effect: &Effect<'_>,
    nodes: &[&AffectedNode],
    placement: &RosterPlacement,
    members: &[MemberNetworks],
) -> Option<Note> {
    let is_relevant = |name: &str| is_lease_attribute(name) || matches!(name, CONTROLLER | MANAGER | CANDIDATES);
    let (before, after) = (Resolver::new(effect.before), Resolver::new(&effect.after));
    let mut lost = Vec::new();
    let mut cause = String::new();
    for node in nodes {
        let (Some(old_name), Some(name)) = (&node.old, &node.new) else { continue };
        let old_values = before.values(old_name, is_relevant);
        let new_values = after.values(name, is_relevant);
        if old_values == new_values {
            continue;
        }
        let old = Leases::of(old_name, &old_values, placement, members);
        let new = Leases::of(name, &new_values, placement, members);
        if new.served >= old.served {
            continue;
        }
        if lost.is_empty()
            && let Some(address) = new.unserved.difference(&old.unserved).next()
        {
            cause = format!(": {address} is not a host address in the boot networks for {name}");
        }
        lost.push(name.clone());
    }
    let first = lost.first()?;
    let nodes = some_of(&lost);
    Some(
        Note::warning(format!("this ends a DHCP lease of {nodes}{cause}; see"))
            .with_command(format!("collective node show {first}")),
    )
}
