//! Converts the interfaces of a node to what the boot service needs for DHCP.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

use collective_api::BootInterface;
use collective_db::internal_keys::NAME;
use collective_db::{Entity, Values};
use collective_nodes::attributes::derived::Resolver;
use collective_nodes::attributes::{GROUPS, Origin, PRESENT, Scan, Shown, Source};
use collective_nodes::interfaces::names::{self, DOMAIN};
use collective_nodes::interfaces::{self, Interface, Method, WITHOUT_DHCP, name_with_suffix};
use collective_nodes::schema::CONTROLLER;
use collective_nodes::schema::address::{self, Address, Endpoint};
use collective_types::name::NodeName;
use data_encoding::HEXLOWER;

/// Returns the interfaces of a node by its effective attributes. A BMC without an address of its own has that of `bmc`.
pub fn model_of(source: &impl Source, node: &NodeName) -> Vec<Interface> {
    model_from(node, &Resolver::new(source).values(node, is_of_interfaces))
}

/// Like [`model_of`], for attributes that are already evaluated.
pub(crate) fn model_from(node: &NodeName, attributes: &BTreeMap<&str, Shown<'_>>) -> Vec<Interface> {
    let texts = attributes.iter().map(|(name, shown)| (*name, shown.text()));
    let mut found = interfaces::interfaces(node.as_str(), texts, &mut Vec::new());
    if let Some(bmc) = found.iter_mut().find(|interface| interface.is_bmc() && interface.ipv4.address.is_none()) {
        let typed = address::without_url(attributes.get(CONTROLLER).map_or("", |shown| shown.text()));
        bmc.ipv4.address = address::read(typed).filter(IpAddr::is_ipv4);
        bmc.ipv4.prefix = interfaces::prefix_length(typed);
        bmc.names = names::of_bmc(node.as_str(), &bmc.hostnames);
    }
    found
}

/// Returns the interfaces of a node that have a MAC address or an IPv4 address.
pub(crate) fn interfaces_of(values: &Values, node: &NodeName) -> Vec<BootInterface> {
    boot_interfaces(values, node, &Resolver::new(values).values(node, is_of_interfaces))
}

/// Returns the nodes that have no interface from which a boot service could boot them.
pub(crate) fn without_bootable_interface(values: &Values, nodes: &[NodeName]) -> Vec<NodeName> {
    let mut scan = Scan::new(values, is_of_interfaces);
    let mut found = Vec::new();
    for node in nodes {
        let attributes = scan.show(node).into_iter().collect();
        let model = model_from(node, &attributes);
        if !served(node, &model, &attributes, |_| (0, 0)).iter().any(|interface| interface.bootable) {
            found.push(node.clone());
        }
    }
    found
}

/// Returns whether the interfaces of a node depend on the value of an attribute.
pub(crate) fn is_of_interfaces(attribute: &str) -> bool {
    attribute.starts_with("net.") || attribute == CONTROLLER
}

/// Like [`interfaces_of`], for attributes that are already evaluated.
pub(crate) fn boot_interfaces(
    values: &Values,
    node: &NodeName,
    attributes: &BTreeMap<&str, Shown<'_>>,
) -> Vec<BootInterface> {
    let model = model_from(node, attributes);
    served(node, &model, attributes, |interface| {
        // An interface that lists no names has one since it got its address.
        let source = if interface.hostnames.is_empty() { "ipv4_address" } else { "hostname" };
        let named_ms = named_since(values, node, attributes, &interface.attribute(source));
        (last_written(values, node, &model, interface), named_ms)
    })
}

/// Converts the interfaces of a node. `times` returns when the addresses and the names of one were last set.
fn served(
    node: &NodeName,
    model: &[Interface],
    attributes: &BTreeMap<&str, Shown<'_>>,
    times: impl Fn(&Interface) -> (u64, u64),
) -> Vec<BootInterface> {
    let mut found = Vec::new();
    for interface in model {
        // `net.hwaddr` alone also asks for proxy DHCP, in the networks where the node has no address.
        let is_represented = interface.port_of.is_some() && !interface.name.is_empty();
        if is_represented || interface.ipv4.method == Method::Disabled {
            continue;
        }
        let own_name = interface.is_bmc().then(|| name_with_suffix(node.as_str(), interfaces::BMC));
        let (since_ms, named_ms) = times(interface);
        let mut entry = BootInterface {
            hwaddrs: interface.ethernet_addresses().filter_map(|hwaddr| bytes_of(hwaddr)).collect(),
            address: ipv4(interface.ipv4.static_address()),
            netmask: interface.ipv4.prefix.map(netmask),
            gateway: ipv4(interface.ipv4.gateway),
            mtu: interface.mtu,
            hostname: interface.hostnames.first().cloned().or(own_name),
            bootable: interface.is_bootable() && !interface.is_infiniband() && !is_spare(model, interface),
            since_ms,
            names: interface.names.clone(),
            named_ms,
            dns: Vec::new(),
            vlan: interface.vlan,
        };
        if is_without_dhcp(attributes, model, interface) {
            // DHCP has nothing to offer to these MAC addresses, and does not treat them as unknown machines. The IP
            // address stays in /etc/hosts, and still identifies the node.
            let hwaddrs = std::mem::take(&mut entry.hwaddrs);
            found.push(BootInterface { hwaddrs, address: None, bootable: false, ..entry.clone() });
        }
        found.push(entry);
    }
    found.retain(|interface| interface.address.is_some() || !interface.hwaddrs.is_empty());
    found
}

/// Returns whether an interface has no IP address although the node boots from one that has. Anybody can name its MAC
/// address, so that must not identify the node.
fn is_spare(all: &[Interface], interface: &Interface) -> bool {
    let Some(primary) = interfaces::primary(all).map(|index| &all[index]) else { return false };
    let is_meant_to_boot = interface.bootable == Some(true) || interface.ipv4.method == Method::Dhcp;
    let is_boot_interface = is_meant_to_boot && primary.bootable != Some(true);
    interface.ipv4.static_address().is_none() && primary.ipv4.static_address().is_some() && !is_boot_interface
}

/// Returns the name and the IPv4 address of a node's BMC, unless one of its interfaces has that name or address.
pub(crate) fn bmc_beside(
    interfaces: &[BootInterface],
    values: &Values,
    node: &NodeName,
    attributes: &BTreeMap<&str, Shown<'_>>,
) -> Option<BootInterface> {
    let Address::Ip(IpAddr::V4(address)) = Endpoint::parse(attributes.get(CONTROLLER)?.text())?.host else {
        return None;
    };
    let name = name_with_suffix(node.as_str(), interfaces::BMC);
    let is_bmc = |it: &BootInterface| it.address.is_some_and(|other| other == address || it.names.contains(&name));
    if interfaces.iter().any(is_bmc) {
        return None;
    }
    Some(BootInterface {
        address: Some(address),
        since_ms: last_write(values, node, [PRESENT, CONTROLLER]),
        names: vec![name],
        named_ms: named_since(values, node, attributes, CONTROLLER),
        ..BootInterface::default()
    })
}

/// Returns whether an interface, one of its ports or the interface that it is a port of asks to get no DHCP replies.
fn is_without_dhcp(attributes: &BTreeMap<&str, Shown<'_>>, all: &[Interface], interface: &Interface) -> bool {
    let owner = interface.port_of.as_ref().unwrap_or(&interface.name);
    let mut related = all.iter().filter(|it| it.port_of.as_ref().unwrap_or(&it.name) == owner);
    related.any(|it| attributes.get(it.attribute("ipv4_method").as_str()).is_some_and(|it| it.text() == WITHOUT_DHCP))
}

/// Returns when the addresses of an interface or of its ports were last set.
fn last_written(values: &Values, node: &NodeName, all: &[Interface], interface: &Interface) -> u64 {
    let ports = all.iter().filter(|port| port.port_of.as_ref() == Some(&interface.name));
    let mut attributes = vec![PRESENT.to_owned(), interface.attribute("ipv4_address")];
    attributes.extend(ports.chain([interface]).map(|port| port.attribute("hwaddr")));
    last_write(values, node, attributes.iter().map(String::as_str))
}

/// Returns when a node was defined or last renamed.
pub(crate) fn last_named(values: &Values, node: &NodeName) -> u64 {
    last_write(values, node, [PRESENT, NAME])
}

/// Returns since when a node has had the host names that follow from an attribute.
fn named_since(values: &Values, node: &NodeName, attributes: &BTreeMap<&str, Shown<'_>>, source: &str) -> u64 {
    let mut since = last_write(values, node, [PRESENT, NAME, DOMAIN, source]);
    // An inherited value arrives when the group gets it, or when the node enters the group.
    if let Some(Origin::Group(group)) = attributes.get(source).map(|shown| &shown.from) {
        let written = values.author(&Entity::Group(group.clone()), source).map_or(0, |(_, time)| time.0);
        since = since.max(written).max(last_write(values, node, [GROUPS]));
    }
    since
}

/// Returns when one of these attributes was last set on the node itself.
fn last_write<'a>(values: &Values, node: &NodeName, attributes: impl IntoIterator<Item = &'a str>) -> u64 {
    let entity = Entity::Node(node.clone());
    let writes = attributes.into_iter().filter_map(|name| values.author(&entity, name));
    writes.map(|(_, time)| time.0).max().unwrap_or_default()
}

fn bytes_of(hwaddr: &str) -> Option<[u8; 6]> {
    HEXLOWER.decode(hwaddr.replace(':', "").as_bytes()).ok()?.try_into().ok()
}

const fn ipv4(address: Option<IpAddr>) -> Option<Ipv4Addr> {
    if let Some(IpAddr::V4(address)) = address { Some(address) } else { None }
}

fn netmask(prefix: u8) -> Ipv4Addr {
    Ipv4Addr::from_bits(!u32::MAX.checked_shr(prefix.into()).unwrap_or(0))
}
