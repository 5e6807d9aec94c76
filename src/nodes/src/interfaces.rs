//! The network interfaces of a node, derived from its attributes `net.*` and `net.NAME.*`. DHCP, discovery, templates
//! and overlays all use this model.
//!
//! Inventories often list addresses and NICs separately. An entry with MAC addresses but without an address is
//! therefore a *port*, and lends its MAC addresses to:
//!
//! 1. the interfaces that list it in `interface_names`, such as a bond, or else
//! 2. the primary interface, if that has an address but no MAC address.

pub mod links;
pub mod login;
pub mod names;
pub mod routes;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use collective_types::name::{NodeName, natural_cmp};

use crate::schema::{self, address};

/// The name of the BMC's interface.
pub const BMC: &str = "bmc";
/// The method of a static interface whose DHCP requests the members do not answer.
pub const WITHOUT_DHCP: &str = "firmwarenone";
/// The length of an Ethernet address in the usual notation. InfiniBand addresses are longer.
const ETHERNET_CHARS: usize = 17;
/// The smallest MTU of IPv4 (RFC 791).
const MTU_MIN: u16 = 68;

/// How an interface gets its address of one IP version.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Method {
    /// The interface uses the stored address, if there is one.
    #[default]
    Static,
    /// Another DHCP server assigns it.
    Dhcp,
    /// The interface has no address.
    Disabled,
}

/// The settings of an interface for one IP version.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct IpSettings {
    /// How it gets its address.
    pub method: Method,
    /// The stored address, whatever the method.
    pub address: Option<IpAddr>,
    /// The prefix length of the address, if it has one.
    pub prefix: Option<u8>,
    /// The default gateway.
    pub gateway: Option<IpAddr>,
}

impl IpSettings {
    /// Returns the address if the interface is configured with it.
    pub fn static_address(&self) -> Option<IpAddr> {
        if self.method == Method::Static { self.address } else { None }
    }
}

/// One interface. All its values are validated, so they cannot inject anything into a generated file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Interface {
    /// `eth0` for `net.eth0.*`; empty for `net.*`.
    pub name: String,
    /// Its own MAC addresses, or those of its ports.
    pub hwaddrs: Vec<String>,
    /// Its IPv4 settings.
    pub ipv4: IpSettings,
    /// Its IPv6 settings.
    pub ipv6: IpSettings,
    /// Its MTU.
    pub mtu: Option<u16>,
    /// The ID of its tagged VLAN.
    pub vlan: Option<u16>,
    /// The bonding mode, as in `net.team_mode`; none if it is no bond.
    pub bond_mode: Option<String>,
    /// The devices in `interface_names`.
    pub devices: Vec<String>,
    /// The names in its attribute `hostname`.
    pub hostnames: Vec<String>,
    /// All names of the node on this network; at least one if it has an address.
    pub names: Vec<String>,
    /// The switch that it is connected to, or empty.
    pub switch: String,
    /// The port of that switch, or empty.
    pub switchport: String,
    /// Its attribute `bootable`.
    pub bootable: Option<bool>,
    /// The interface that uses this one as a port.
    pub port_of: Option<String>,
}

impl Interface {
    /// Returns the full name of one of its attributes, such as `net.eth0.hwaddr` for `hwaddr`.
    pub fn attribute(&self, last: &str) -> String {
        if self.name.is_empty() { format!("net.{last}") } else { format!("net.{}.{last}", self.name) }
    }

    /// Returns whether it belongs to the BMC, and not to the host.
    pub fn is_bmc(&self) -> bool {
        self.name == BMC
    }

    /// Returns whether the node may boot from it.
    pub fn is_bootable(&self) -> bool {
        self.bootable.unwrap_or(!self.is_bmc())
    }

    /// Returns whether it has a stored address of either IP version.
    pub const fn has_address(&self) -> bool {
        self.ipv4.address.is_some() || self.ipv6.address.is_some()
    }

    /// Returns its MAC addresses without those of InfiniBand.
    pub fn ethernet_addresses(&self) -> impl Iterator<Item = &String> {
        self.hwaddrs.iter().filter(|hwaddr| hwaddr.len() == ETHERNET_CHARS)
    }

    /// Returns whether it is InfiniBand, by its hardware address or else by its name.
    pub fn is_infiniband(&self) -> bool {
        if self.hwaddrs.is_empty() { self.name.starts_with("ib") } else { self.ethernet_addresses().next().is_none() }
    }

    fn may_be_port(&self) -> bool {
        !self.hwaddrs.is_empty() && !self.has_address() && self.ipv4.method == Method::Static && !self.is_bmc()
    }
}

/// Returns the interfaces of a node, given its effective attributes. An invalid value is left out, and described in
/// `problems`.
pub fn interfaces<'a>(
    node: &str,
    attributes: impl IntoIterator<Item = (&'a str, &'a str)>,
    problems: &mut Vec<String>,
) -> Vec<Interface> {
    interfaces_of(node, &entries(attributes), problems)
}

/// Groups the attributes of interfaces, in the natural order of their names.
fn entries<'a>(attributes: impl IntoIterator<Item = (&'a str, &'a str)>) -> Vec<Entry<'a>> {
    let mut entries: BTreeMap<&str, BTreeMap<&str, &str>> = BTreeMap::new();
    for (attribute, value) in attributes {
        if let Some(rest) = attribute.strip_prefix("net.")
            && !value.is_empty()
        {
            let (name, last) = rest.rsplit_once('.').unwrap_or(("", rest));
            entries.entry(name).or_default().insert(last, value);
        }
    }
    let mut entries: Vec<_> = entries.into_iter().map(|(name, values)| Entry { name, values }).collect();
    entries.sort_by(|a, b| natural_cmp(a.name, b.name));
    entries
}

/// Returns one interface for each entry, in the same order.
fn interfaces_of(node: &str, entries: &[Entry<'_>], problems: &mut Vec<String>) -> Vec<Interface> {
    let mut found: Vec<_> = entries.iter().map(|entry| entry.read(problems)).collect();
    attach_listed_ports(&mut found);
    attach_remaining_ports(&mut found);
    assign_names(node, &mut found);
    found
}

/// Returns the index of the interface that carries the node's main address.
pub fn primary(interfaces: &[Interface]) -> Option<usize> {
    let is_candidate = |it: &Interface| it.has_address() && it.is_bootable() && !it.is_infiniband();
    let candidates = interfaces.iter().enumerate().filter(|(_, interface)| is_candidate(interface));
    candidates.min_by_key(|(_, it)| (it.bootable != Some(true), it.vlan.is_some())).map(|(index, _)| index)
}

/// Returns `n1-ib0.example.org` for `n1.example.org`.
pub fn name_with_suffix(node: &str, suffix: &str) -> String {
    let (short, domain) = node.split_at(node.find('.').unwrap_or(node.len()));
    format!("{short}-{suffix}{domain}")
}

/// The attributes of one interface, by their last words.
struct Entry<'a> {
    name: &'a str,
    values: BTreeMap<&'a str, &'a str>,
}

impl Entry<'_> {
    fn read(&self, problems: &mut Vec<String>) -> Interface {
        let bond_mode = self.text("team_mode");
        let is_infiniband = self.is_infiniband();
        let is_untagged = self.name == "bmc" && self.text("vlan_id") == schema::bmc_network::UNTAGGED;
        let mut interface = Interface {
            name: self.name.to_owned(),
            hwaddrs: self.parse("hwaddr", "a MAC address", unicast_hwaddrs, problems).unwrap_or_default(),
            ipv4: self.ip_settings("ipv4", problems),
            ipv6: self.ip_settings("ipv6", problems),
            mtu: self.parse("mtu", "an MTU from 68 to 65535", mtu, problems),
            // For InfiniBand, the attribute is a partition key.
            vlan: if is_infiniband || is_untagged {
                None
            } else {
                self.parse("vlan_id", "a VLAN ID", vlan_id, problems)
            },
            bond_mode: (is_word(bond_mode) && bond_mode != "none").then(|| bond_mode.to_owned()),
            devices: self.parse("interface_names", "a list of device names", words, problems).unwrap_or_default(),
            hostnames: self.parse("hostname", "a list of host names", hostnames, problems).unwrap_or_default(),
            names: Vec::new(),
            switch: self.text("switch").to_owned(),
            switchport: self.text("switchport").to_owned(),
            bootable: schema::boolean(self.text("bootable")),
            port_of: None,
        };
        // No node boots over InfiniBand, and `Interface` cannot always tell the type.
        if is_infiniband && !interface.is_infiniband() {
            interface.bootable = Some(false);
        }
        interface
    }

    /// Returns whether it is InfiniBand: by its type, or else by its hardware address, its devices or its name.
    fn is_infiniband(&self) -> bool {
        let hwaddrs = unicast_hwaddrs(self.text("hwaddr"));
        let devices = words(self.text("interface_names")).unwrap_or_default();
        match (self.text("type"), hwaddrs) {
            ("infiniband", _) => true,
            ("ethernet", _) => false,
            (_, Some(hwaddrs)) => hwaddrs.iter().all(|hwaddr| hwaddr.len() != ETHERNET_CHARS),
            (_, None) => self.name.starts_with("ib") || devices.first().is_some_and(|name| name.starts_with("ib")),
        }
    }

    fn ip_settings(&self, version: &str, problems: &mut Vec<String>) -> IpSettings {
        let what = "a usable host address of this IP version";
        let parse =
            |text: &str| address::read(text).filter(|ip| ip.is_ipv4() == (version == "ipv4") && is_unicast(*ip));
        let address = format!("{version}_address");
        IpSettings {
            method: match self.text(&format!("{version}_method")) {
                "dhcp" | "firmwaredhcp" => Method::Dhcp,
                "none" => Method::Disabled,
                _ => Method::Static,
            },
            // A router may be known by its link-local address, but a node cannot be reached by one.
            address: self.parse(&address, what, |text| parse(text).filter(|ip| !is_link_local(*ip)), problems),
            prefix: prefix_length(self.text(&address)),
            gateway: self.parse(&format!("{version}_gateway"), what, parse, problems),
        }
    }

    fn text(&self, last: &str) -> &str {
        self.values.get(last).copied().unwrap_or_default()
    }

    /// Parses a value if it is set. `what` describes a valid one.
    fn parse<T>(
        &self,
        last: &str,
        what: &str,
        parse: impl Fn(&str) -> Option<T>,
        problems: &mut Vec<String>,
    ) -> Option<T> {
        let parsed = parse(self.values.get(last)?);
        if parsed.is_none() {
            let dot = if self.name.is_empty() { "" } else { "." };
            problems.push(format!("net.{}{dot}{last}: it is not {what}", self.name));
        }
        parsed
    }
}

fn is_word(text: &str) -> bool {
    NodeName::new(text).is_ok()
}

fn words(text: &str) -> Option<Vec<String>> {
    names::split(text).map(|word| is_word(word).then(|| word.to_owned())).collect()
}

fn hostnames(text: &str) -> Option<Vec<String>> {
    Some(words(text)?.iter().map(|name| name.trim_end_matches('.').to_owned()).collect())
}

/// Parses an MTU.
pub(crate) fn mtu(text: &str) -> Option<u16> {
    text.parse().ok().filter(|bytes| *bytes >= MTU_MIN)
}

/// Parses the ID of a VLAN.
pub(crate) fn vlan_id(text: &str) -> Option<u16> {
    text.parse().ok().filter(|id| (1..4_095).contains(id))
}

fn unicast_hwaddrs(text: &str) -> Option<Vec<String>> {
    let mut hwaddrs = address::hardware_addresses(text);
    hwaddrs.retain(|hwaddr| {
        let is_multicast = u8::from_str_radix(&hwaddr[..2], 16).is_ok_and(|first| first & 1 == 1);
        let is_blank = hwaddr.split(':').all(|pair| pair == "00");
        !(is_blank || (is_multicast && hwaddr.len() == ETHERNET_CHARS))
    });
    (!hwaddrs.is_empty()).then_some(hwaddrs)
}

fn is_unicast(address: IpAddr) -> bool {
    !(address.is_unspecified() || address.is_multicast() || address == Ipv4Addr::BROADCAST)
}

const fn is_link_local(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(address) => address.is_link_local(),
        IpAddr::V6(address) => address.is_unicast_link_local(),
    }
}

/// Returns the prefix length of `10.0.0.1/24` or `10.0.0.1/255.255.255.0`.
pub fn prefix_length(text: &str) -> Option<u8> {
    let (_, suffix) = text.split_once('/')?;
    let Ok(mask) = suffix.parse::<Ipv4Addr>().map(Ipv4Addr::to_bits) else { return suffix.parse().ok() };
    // The ones of a netmask are contiguous.
    (mask.leading_ones() + mask.trailing_zeros() == 32).then_some(mask.leading_ones() as u8)
}

/// Gives each interface the MAC addresses of the ports in its `interface_names`.
fn attach_listed_ports(interfaces: &mut [Interface]) {
    let ports: BTreeSet<_> = (0..interfaces.len()).filter(|index| interfaces[*index].may_be_port()).collect();
    for owner in 0..interfaces.len() {
        for &port in &ports {
            if port != owner && interfaces[owner].devices.contains(&interfaces[port].name) {
                attach(interfaces, port, owner);
            }
        }
    }
}

/// Gives a primary interface without a MAC address those of all free ports, because any of them may be the one with a
/// cable.
fn attach_remaining_ports(interfaces: &mut [Interface]) {
    let Some(owner) = primary(interfaces) else { return };
    if !interfaces[owner].hwaddrs.is_empty() {
        return;
    }
    let is_free = |it: &Interface| it.may_be_port() && it.port_of.is_none() && it.is_bootable() && !it.is_infiniband();
    let mut ports: Vec<_> = (0..interfaces.len()).filter(|index| is_free(&interfaces[*index])).collect();
    if ports.iter().any(|port| interfaces[*port].bootable == Some(true)) {
        ports.retain(|port| interfaces[*port].bootable == Some(true));
    }
    for port in ports {
        attach(interfaces, port, owner);
    }
}

fn attach(interfaces: &mut [Interface], port: usize, owner: usize) {
    for hwaddr in interfaces[port].hwaddrs.clone() {
        if !interfaces[owner].hwaddrs.contains(&hwaddr) {
            interfaces[owner].hwaddrs.push(hwaddr);
        }
    }
    let name = interfaces[owner].name.clone();
    interfaces[port].port_of.get_or_insert(name);
}

/// Gives the node's name to one interface, and a name with a suffix to each other one that has none. The node's name
/// goes to the interface that lists it, or else to the one at which the members log in, and to that of its BMC last.
fn assign_names(node: &str, interfaces: &mut [Interface]) {
    let rank = |interface: &Interface| {
        let lists_name = interface.hostnames.iter().any(|name| name == node);
        (!lists_name, login::Rank::of(interface))
    };
    let addressed = || interfaces.iter().enumerate().filter(|(_, interface)| interface.has_address());
    let main = addressed().min_by_key(|(_, interface)| rank(interface)).map(|(index, _)| index);
    for (index, interface) in interfaces.iter_mut().enumerate().filter(|(_, interface)| interface.has_address()) {
        interface.names.clone_from(&interface.hostnames);
        if Some(index) == main {
            interface.names.retain(|other| other != node);
            interface.names.insert(0, node.to_owned());
        } else if interface.is_bmc() {
            interface.names = names::of_bmc(node, &interface.hostnames);
        } else if interface.names.is_empty() {
            let suffix = if interface.name.is_empty() { "net".to_owned() } else { interface.name.replace('.', "-") };
            interface.names.push(name_with_suffix(node, &suffix));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Describes each interface that is no port by its name and the last digits of its MAC addresses.
    fn owners(attributes: &str) -> String {
        let attributes = attributes.replace('#', "02:00:00:00:00:0");
        let found = interfaces("n1", attributes.split(' ').filter_map(|pair| pair.split_once('=')), &mut Vec::new());
        let describe = |it: &Interface| {
            format!("{}:{}", it.name, it.hwaddrs.iter().filter_map(|mac| mac.chars().last()).collect::<String>())
        };
        found.iter().filter(|it| it.port_of.is_none()).map(describe).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn an_interface_with_an_ip_address_inherits_the_mac_addresses_of_its_ports() {
        for (attributes, expected) in [
            ("net.ipv4_address=10.0.0.1 net.eth0.hwaddr=#1", ":1"),
            ("net.ipv4_address=10.0.0.1 net.eth0.hwaddr=#1 net.ib0.ipv4_address=10.1.0.1", ":1 ib0:"),
            ("net.ipv4_address=10.0.0.1 net.nic10.hwaddr=#2 net.nic9.hwaddr=#1", ":12"),
            ("net.ipv4_address=10.0.0.1 net.a.hwaddr=#1 net.b.hwaddr=#2 net.b.bootable=yes", ":2 a:1"),
            ("net.ipv4_address=10.0.0.1 net.hwaddr=#1|#2 net.eth3.hwaddr=#3", ":12 eth3:3"),
            ("net.ipv4_address=10.0.0.1 net.bmc.hwaddr=#1 net.ib0.hwaddr=00:02:c9:03:00:0a:0b:02", ": bmc:1 ib0:2"),
            ("net.ipv4_address=10.0.0.1 net.eth0.hwaddr=#1 net.eth0.ipv4_method=dhcp", ": eth0:1"),
            ("net.hwaddr=#1 net.ib0.ipv4_address=10.1.0.1", ":1 ib0:"),
            ("net.hwaddr=#1 net.eth0.ipv4_address=10.0.0.1 net.bmc.ipv4_address=10.2.0.1", "bmc: eth0:1"),
            (
                "net.bond0.ipv4_address=10.0.0.1 net.bond0.interface_names=a,b net.a.hwaddr=#1 net.b.hwaddr=#2 \
                 net.c.hwaddr=#3",
                "bond0:12 c:3",
            ),
        ] {
            assert_eq!(owners(attributes), expected, "{attributes}");
        }
    }

    #[test]
    fn an_invalid_value_is_left_out_and_named() {
        let attributes = [
            ("net.ipv4_address", "10.0.0.1/255.255.252.0"),
            ("net.hostname", "a;b"),
            ("net.eth0.hwaddr", "01:00:5e:00:00:01"),
            ("net.eth0.ipv4_address", "fd00::1"),
            ("net.eth0.vlan_id", "4095"),
        ];
        let mut problems = Vec::new();
        let found = interfaces("n1", attributes, &mut problems);
        assert_eq!((found[0].ipv4.prefix, &found[0].names[..]), (Some(22), &["n1".to_owned()][..]));
        assert_eq!(found[1], Interface { name: "eth0".to_owned(), ..Interface::default() });
        let named: Vec<_> = problems.iter().filter_map(|problem| problem.split(':').next()).collect();
        assert_eq!(named, ["net.hostname", "net.eth0.hwaddr", "net.eth0.ipv4_address", "net.eth0.vlan_id"]);
    }

    #[test]
    fn an_mtu_out_of_range_is_reported_with_the_range() {
        for (text, expected) in [("67", None), ("68", Some(68)), ("65535", Some(65_535)), ("90000", None)] {
            let mut problems = Vec::new();
            assert_eq!(interfaces("n1", [("net.mtu", text)], &mut problems)[0].mtu, expected);
            assert_eq!(problems == ["net.mtu: it is not an MTU from 68 to 65535"], expected.is_none(), "{text}");
        }
    }
}
