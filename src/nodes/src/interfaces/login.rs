//! The address at which the members reach a node: `{address}` of actions, and so the destination of its secrets.

use std::net::IpAddr;

use collective_types::name::NodeName;

use super::{Interface, Method, entries, interfaces_of, is_link_local};
use crate::schema::address;

/// The attributes that come before the named interfaces, unless `bootable` says otherwise. They may hold a host name.
pub const UNNAMED_ADDRESSES: [&str; 2] = ["net.ipv4_address", "net.ipv6_address"];
/// The key under which the attributes of an action have the result of [`in_boot_network`]. It is never stored.
pub const BOOT_ADDRESS: &str = "!boot-address";
/// The last words of the attributes that decide among the interfaces.
const INPUTS: [&str; 9] = [
    "ipv4_address",
    "ipv6_address",
    "ipv4_method",
    "ipv6_method",
    "bootable",
    "hwaddr",
    "interface_names",
    "type",
    "vlan_id",
];

/// Where the members reach a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoginAddress {
    /// The attribute that holds it.
    pub attribute: String,
    /// An IP address without a prefix length, or a host name.
    pub host: String,
}

/// How likely it is that a node boots from an interface. The lowest rank is the most likely.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Rank {
    is_unmarked: bool,
    is_unbootable: bool,
    is_named: bool,
    is_infiniband: bool,
    is_tagged: bool,
    lacks_hwaddr: bool,
}

impl Rank {
    pub(super) fn of(interface: &Interface) -> Self {
        Self {
            is_unmarked: interface.bootable != Some(true),
            is_unbootable: !interface.is_bootable(),
            is_named: !interface.name.is_empty(),
            is_infiniband: interface.is_infiniband(),
            is_tagged: interface.vlan.is_some(),
            lacks_hwaddr: interface.hwaddrs.is_empty(),
        }
    }
}

/// Returns whether [`address`](fn@address) reads an attribute.
pub fn depends_on(attribute: &str) -> bool {
    attribute.strip_prefix("net.").and_then(|rest| rest.rsplit('.').next()).is_some_and(|last| INPUTS.contains(&last))
}

/// Returns the address of a node by its effective attributes alone; none if only its name is known.
/// [`in_boot_network`] takes precedence.
pub fn address<'a>(attributes: impl IntoIterator<Item = (&'a str, &'a str)>) -> Option<LoginAddress> {
    let attributes: Vec<_> = attributes.into_iter().filter(|(name, _)| depends_on(name)).collect();
    let unnamed = unnamed_address(&attributes);
    if unnamed.is_some() && !attributes.iter().any(|(name, _)| name.ends_with(".bootable")) {
        return unnamed;
    }
    let interfaces = interfaces_of("", &entries(attributes), &mut Vec::new());
    let Some(best) = interfaces.iter().filter(|it| is_candidate(it)).min_by_key(|it| Rank::of(it)) else {
        return unnamed;
    };
    // Another DHCP server may assign an address that is not stored.
    let stored = login_at(best);
    let boots_elsewhere = match interfaces.iter().find(|it| it.name.is_empty()).and_then(|it| it.bootable) {
        Some(is_bootable) => !is_bootable,
        None => best.bootable == Some(true),
    };
    if boots_elsewhere { stored.or(unnamed) } else { unnamed.or(stored) }
}

/// Returns the node's address in a boot network, if its usual [`address`](fn@address) is in none.
pub fn in_boot_network<'a>(
    attributes: impl IntoIterator<Item = (&'a str, &'a str)>,
    is_served: impl Fn(IpAddr) -> bool,
) -> Option<LoginAddress> {
    alternatives(attributes, &is_served).into_iter().find(|it| it.host.parse().is_ok_and(&is_served))
}

/// Returns the addresses among which [`in_boot_network`] chooses, the best first. `is_served` tells whether an address
/// is in a boot network, and is called only if the node has several.
pub fn alternatives<'a>(
    attributes: impl IntoIterator<Item = (&'a str, &'a str)>,
    is_served: impl Fn(IpAddr) -> bool,
) -> Vec<LoginAddress> {
    let attributes: Vec<_> = attributes.into_iter().filter(|(name, _)| depends_on(name)).collect();
    if attributes.iter().filter(|(name, _)| name.ends_with("_address")).count() < 2 {
        return Vec::new();
    }
    let Some(usual) = address(attributes.iter().copied()) else { return Vec::new() };
    let mut interfaces = interfaces_of("", &entries(attributes), &mut Vec::new());
    interfaces.retain(is_candidate);
    // The user's choice stands, because another server may boot the node.
    if interfaces.iter().any(|it| it.bootable == Some(true)) {
        interfaces.retain(|it| it.bootable == Some(true));
    }
    interfaces.sort_by_key(Rank::of);
    let others: Vec<_> = interfaces.iter().filter_map(login_at).filter(|it| it.attribute != usual.attribute).collect();
    // A host name may stand for an address in any network.
    let is_outside = !others.is_empty() && usual.host.parse().is_ok_and(|address| !is_served(address));
    if is_outside { others } else { Vec::new() }
}

fn login_at(interface: &Interface) -> Option<LoginAddress> {
    let (last, address) = stored_address(interface)?;
    Some(LoginAddress { attribute: interface.attribute(last), host: address.to_string() })
}

fn unnamed_address(attributes: &[(&str, &str)]) -> Option<LoginAddress> {
    UNNAMED_ADDRESSES.into_iter().find_map(|attribute| {
        let (_, value) = attributes.iter().find(|(name, _)| *name == attribute)?;
        Some(LoginAddress { attribute: attribute.to_owned(), host: usable_host(value)? })
    })
}

fn is_candidate(interface: &Interface) -> bool {
    // `net.ipv4_method` alone is a group's default, and does not define an interface.
    let is_dynamic = interface.ipv4.method == Method::Dhcp && !interface.hwaddrs.is_empty();
    let can_boot = interface.is_bootable() && !interface.is_bmc() && !interface.is_infiniband();
    can_boot && (is_dynamic || stored_address(interface).is_some())
}

/// Returns the address of an interface, with the last word of its attribute.
fn stored_address(interface: &Interface) -> Option<(&'static str, IpAddr)> {
    let versions = [("ipv4_address", interface.ipv4), ("ipv6_address", interface.ipv6)];
    let mut enabled = versions.into_iter().filter(|(_, settings)| settings.method != Method::Disabled);
    enabled.find_map(|(last, settings)| Some((last, settings.address?)))
}

/// Accepts an address or a host name. A program might interpret anything else as more than a host.
fn usable_host(value: &str) -> Option<String> {
    match address::read(value) {
        Some(address) if address.is_unspecified() || is_link_local(address) => None,
        Some(address) => Some(address.to_string()),
        None => NodeName::new(value).is_ok().then(|| value.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::super::interfaces;
    use super::*;

    #[test]
    fn the_login_address_and_host_name_of_a_node_use_its_boot_interface() {
        for (attributes, expected) in [
            ("ipv4_address=10.0.0.1/24 eth0.ipv4_address=10.1.0.1", Some("10.0.0.1")),
            ("eth0.ipv4_address=10.0.0.1 ib0.ipv4_address=10.1.0.1 bmc.ipv4_address=10.2.0.1", Some("10.0.0.1")),
            ("ib0.ipv4_address=10.1.0.1 mgmt.ipv4_address=10.0.0.1", Some("10.0.0.1")),
            ("fabric.type=infiniband fabric.ipv4_address=10.1.0.1 mgmt.ipv4_address=10.0.0.1", Some("10.0.0.1")),
            ("eth0.ipv4_address=10.1.0.1 eth1.ipv4_address=10.0.0.1 eth1.hwaddr=#", Some("10.0.0.1")),
            ("a.ipv4_address=10.1.0.1 a.hwaddr=# b.ipv4_address=10.0.0.1 b.bootable=yes", Some("10.0.0.1")),
            ("a.ipv4_address=10.7.0.1 a.vlan_id=7 bond0.ipv6_address=fd00::1/64", Some("fd00::1")),
            ("ipv4_address=192.0.2.1 prov.ipv4_address=10.0.0.1 prov.bootable=true", Some("10.0.0.1")),
            ("ipv4_address=192.0.2.1 bootable=false prov.ipv4_address=10.0.0.1", Some("10.0.0.1")),
            ("ipv4_address=10.0.0.1 bootable=true b.ipv4_address=10.1.0.1 b.bootable=true", Some("10.0.0.1")),
            ("ipv4_address=10.0.0.1 port.hwaddr=# port.bootable=true", Some("10.0.0.1")),
            ("eth0.ipv4_address=10.0.0.1 eth0.ipv4_method=firmwarenone", Some("10.0.0.1")),
            ("eth0.ipv4_method=dhcp eth0.hwaddr=# data.ipv4_address=10.1.0.1", None),
            ("eth0.ipv4_address=10.0.0.1 eth0.ipv4_method=none", None),
            ("bmc.ipv4_address=10.2.0.1 bmc.bootable=yes ib0.ipv4_address=10.1.0.1", None),
        ] {
            let words: Vec<_> =
                attributes.split(' ').map(|word| format!("net.{}", word.replace('#', "02:00:00:00:00:01"))).collect();
            let pairs = || words.iter().filter_map(|word| word.split_once('='));
            let host = address(pairs()).map(|found| found.host);
            assert_eq!(host.as_deref(), expected, "{attributes}");
            let all = interfaces("n1", pairs(), &mut Vec::new());
            let named = all.iter().find(|it| it.names.first().is_some_and(|name| name == "n1"));
            let named = named.and_then(stored_address).map(|(_, address)| address.to_string());
            assert!(host.is_none() || host == named, "{attributes}");
        }
    }

    #[test]
    fn an_address_in_a_boot_network_replaces_one_outside() {
        for (others, is_chosen) in [
            ("net.ipv4_address=192.0.2.1/24", true),
            ("net.ipv6_address=2001:db8::1", true),
            ("net.a.ipv4_address=192.0.2.1 net.b.ipv4_address=192.0.2.2", true),
            ("net.ipv4_address=192.0.2.1 net.bootable=true net.prov.bootable=true", true),
            ("net.ipv4_address=192.0.2.1 net.bootable=true", false),
            ("net.ipv4_address=192.0.2.1 net.prov.bootable=false", false),
            ("net.ipv4_address=192.0.2.1 net.prov.ipv4_method=none net.bmc.ipv4_address=10.0.0.3", false),
            ("net.ipv4_address=10.0.0.2", false),
            ("net.ipv4_address=login.example", false),
        ] {
            let pairs = others.split(' ').filter_map(|word| word.split_once('='));
            let attributes = pairs.chain([("net.prov.ipv4_address", "10.0.0.1/24")]);
            let found = in_boot_network(attributes, |address| address.to_string().starts_with("10."));
            assert_eq!(found.map(|it| it.host).as_deref(), is_chosen.then_some("10.0.0.1"), "{others}");
        }
    }

    #[test]
    fn a_host_name_stays_the_login_address_unless_another_interface_is_marked_as_bootable() {
        for (mark, expected) in
            [(("net.a.bootable", "false"), "login.example"), (("net.b.bootable", "true"), "10.0.0.1")]
        {
            let attributes = [("net.ipv4_address", "login.example"), mark, ("net.b.ipv4_address", "10.0.0.1")];
            assert_eq!(address(BTreeMap::from(attributes)).expect("an address").host, expected);
        }
    }

    #[test]
    fn boot_networks_are_consulted_only_for_a_node_with_another_usable_address() {
        let attributes = [("net.bmc.ipv4_address", "10.0.0.1"), ("net.ipv4_address", "192.0.2.1")];
        assert_eq!(alternatives(attributes, |address| panic!("{address} was looked up")), []);
    }

    #[test]
    fn an_untagged_interface_is_a_better_alternative_than_a_vlan() {
        let attributes = [
            ("net.a.ipv4_address", "10.0.7.1"),
            ("net.a.vlan_id", "7"),
            ("net.b.ipv4_address", "10.0.0.1"),
            ("net.ipv4_address", "192.0.2.1"),
        ];
        let hosts: Vec<_> = alternatives(attributes, |_| false).into_iter().map(|it| it.host).collect();
        assert_eq!(hosts, ["10.0.0.1", "10.0.7.1"]);
    }
}
