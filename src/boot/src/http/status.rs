//! `GET /status[?node=NAME|architectures]`: what this service has, and what it does for one node.

use std::net::Ipv4Addr;

use collective_api::{BootInterface, BootNode};
use collective_nodes::interfaces::WITHOUT_DHCP;
use serde::{Deserialize, Serialize};

use super::wire::{Request, Response};
use crate::networks::network_of;
use crate::recent::RecentRequest;
use crate::table::hwaddr_text;
use crate::{Service, follow, loaders, read};

/// The state of the boot service for one node.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct NodeStatus {
    /// The DHCP offer for each of its MAC addresses.
    pub offers: Vec<Offer>,
    /// Its last requests.
    pub requests: Vec<RecentRequest>,
}

/// The offer that DHCP would make to a NIC.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Offer {
    /// Its MAC address.
    pub hwaddr: String,
    /// The IP address.
    pub address: Option<Ipv4Addr>,
    /// The offer in words, or why there is none.
    pub description: String,
}

pub(super) fn answer(service: &Service, request: &Request) -> Response {
    let node = request.parameter("node");
    if node.is_some() && service.is_current() {
        // The table may be some milliseconds behind. After a failure, the status says that there is no quorum.
        let _ = follow::update(service);
    }
    let Some(catalog) = read(&service.catalog).clone() else {
        return Response::line(503, "the daemon does not answer");
    };
    let mut status = service.store.status(catalog.member.to_string(), catalog.profiles.files());
    status.has_quorum = service.is_current();
    crate::replicate::report_missing_files(service, &catalog, &mut status);
    status.has_signed_loaders = loaders::has_signed();
    status.missing_loaders = loaders::missing(needed_loaders(service));
    status.serves_dhcp = service.options.dhcp;
    // Otherwise the TFTP server beside the other DHCP server has the loaders.
    if service.options.dhcp {
        status.absent_loaders = loaders::absent();
    }
    status.networks = service.options.networks.iter().map(ToString::to_string).collect();
    env!("CARGO_PKG_VERSION").clone_into(&mut status.version);
    status.dns_error = service.dns.as_ref().and_then(|server| server.error());
    status.forwarding_error = service.dns.as_ref().and_then(|server| server.forwarding_error());
    status.full_pools = service.leases.full().iter().map(ToString::to_string).collect();
    if request.parameter("architectures").is_some() {
        for node in read(&service.table).nodes() {
            let Some(architecture) = service.recent.architecture_of(node) else { continue };
            status.architectures.entry(architecture.to_owned()).or_default().insert(node.node.to_string());
        }
    }
    let node = node.and_then(|name| read(&service.table).by_name(name).cloned());
    status.node = node.map(|node| NodeStatus { offers: offers(service, &node), requests: service.recent.of(&node) });
    Response::line(200, serde_json::to_string(&status).unwrap_or_default())
}

/// Returns the loaders of the nodes that have a profile to boot. A node that has sent no request yet counts as x86-64
/// with UEFI.
fn needed_loaders(service: &Service) -> std::collections::BTreeSet<&'static str> {
    let table = read(&service.table);
    let booting = table.nodes().filter(|node| node.served && node.profile.is_some());
    let is_arm = |node| service.recent.architecture_of(node) == Some("aarch64");
    booting.map(|node| loaders::for_uefi(is_arm(node), node.secure_boot)).collect()
}

/// The daemon lists such an interface twice: with its MAC addresses, and with its IP address.
fn is_without_dhcp(node: &BootNode, interface: &BootInterface) -> bool {
    node.interfaces.iter().any(|it| it.address.is_some() && it.hwaddrs.is_empty() && it.names == interface.names)
}

fn offers(service: &Service, node: &BootNode) -> Vec<Offer> {
    let table = read(&service.table);
    let networks = &service.options.networks;
    let mut offers = Vec::new();
    for interface in &node.interfaces {
        for hwaddr in &interface.hwaddrs {
            let network = interface.address.map_or(networks.first().copied(), |address| network_of(networks, address));
            let mut address = None;
            let description = match network.map(|network| table.lease(*hwaddr, network, &read(&service.addresses))) {
                _ if !service.options.dhcp => "nothing: boot_dhcp is off".to_owned(),
                None => "nothing: its address is in no boot network".to_owned(),
                Some(Err(reason)) => format!("nothing: {reason}"),
                Some(Ok((owner, _))) if owner.node != node.node => format!("nothing: {} had it first", owner.node),
                Some(Ok((_, chosen))) => {
                    address = chosen.address;
                    match (address, chosen.bootable) {
                        (Some(address), true) => format!("{address} and a boot file"),
                        (Some(address), false) => format!("{address}, without a boot file"),
                        (None, true) => "only a boot file; another DHCP server must assign the address".to_owned(),
                        (None, false) if is_without_dhcp(node, chosen) => {
                            format!("nothing: its ipv4_method is {WITHOUT_DHCP}")
                        }
                        (None, false) => "nothing: it has no address".to_owned(),
                    }
                }
            };
            offers.push(Offer { hwaddr: hwaddr_text(*hwaddr, ":"), address, description });
        }
    }
    offers.dedup();
    offers
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_interface_is_without_dhcp_only_if_a_second_entry_has_its_address() {
        let named = BootInterface { names: vec!["n1".to_owned()], ..BootInterface::default() };
        let nic = BootInterface { hwaddrs: vec![[2; 6]], ..named.clone() };
        let address = Some([10, 0, 0, 1].into());
        for (second, expected) in [
            (BootInterface { address, ..named.clone() }, true),
            (BootInterface { address, hwaddrs: vec![[4; 6]], ..named.clone() }, false),
            (BootInterface { address, ..BootInterface::default() }, false),
            (named, false),
        ] {
            let node = json!({ "node": "n1", "served": true, "interfaces": [nic, second], "domain": "",
                "dns": [], "ntp": [], "boot_id": "", "secure_boot": false });
            assert_eq!(is_without_dhcp(&serde_json::from_value(node).expect("a node"), &nic), expected, "{second:?}");
        }
    }
}
