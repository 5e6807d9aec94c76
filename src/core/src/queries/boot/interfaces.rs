//! Derives a node's Ethernet interfaces from its attributes `net.*` and `net.NAME.*`.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use collective_api::BootInterface;
use collective_db::{Entity, PRESENT, Values};
use collective_nodes::attributes::{Shown, all_of};
use collective_nodes::schema::{self, CONTROLLER, address};
use collective_types::name::NodeName;
use data_encoding::HEXLOWER;

/// The attributes of the BMC's interface begin with this.
const BMC: &str = "net.bmc.";

/// Returns the interfaces of a node that have a MAC address or an IPv4 address. Invalid values are ignored.
pub(crate) fn interfaces_of(values: &Values, node: &NodeName) -> Vec<BootInterface> {
    let attributes = all_of(values, node);
    let names = attributes.keys().filter(|name| name.starts_with("net."));
    let prefixes: BTreeSet<&str> = names.filter_map(|name| Some(&name[..=name.rfind('.')?])).collect();
    let mut interfaces = Vec::new();
    let mut bmc = None;
    for prefix in prefixes {
        let value = |last: &str| text_of(&attributes, &format!("{prefix}{last}"));
        let typed_address = match (value("ipv4_method"), value("ipv4_address")) {
            ("none" | "firmwarenone", _) => continue,
            ("dhcp" | "firmwaredhcp", _) => "",
            (_, "") if prefix == BMC => address::without_url(text_of(&attributes, CONTROLLER)),
            (_, typed) => typed,
        };
        let written = [PRESENT.to_owned(), format!("{prefix}hwaddr"), format!("{prefix}ipv4_address")];
        let times = written.iter().filter_map(|name| values.author(&Entity::Node(node.clone()), name));
        let hostname = value("hostname").split([',', ' ']).find(|name| NodeName::new(name).is_ok());
        let interface = BootInterface {
            hwaddrs: value("hwaddr").split(',').filter_map(hwaddr).collect(),
            address: host_address(typed_address),
            netmask: netmask(typed_address),
            gateway: host_address(value("ipv4_gateway")),
            mtu: value("mtu").parse().ok(),
            hostname: hostname.map(str::to_owned).or_else(|| (prefix == BMC).then(|| format!("{node}-bmc"))),
            bootable: schema::boolean(value("bootable")).unwrap_or(prefix != BMC),
            since_ms: times.map(|(_, time)| time.0).max().unwrap_or_default(),
        };
        if interface.address.is_none() && interface.hwaddrs.is_empty() {
            continue;
        }
        if prefix == BMC {
            bmc = Some(interface);
        } else {
            interfaces.push(interface);
        }
    }
    // An imported table may have `net.ipv4_address` beside `net.eth0.hwaddr`, which describe one interface.
    if let [first, second] = &mut interfaces[..]
        && !text_of(&attributes, "net.ipv4_address").is_empty()
        && first.hwaddrs.is_empty()
        && second.address.is_none()
        && second.bootable
    {
        first.hwaddrs = std::mem::take(&mut second.hwaddrs);
        first.since_ms = first.since_ms.max(second.since_ms);
        interfaces.pop();
    }
    interfaces.extend(bmc);
    interfaces
}

fn text_of<'a>(attributes: &'a BTreeMap<&str, Shown<'_>>, name: &str) -> &'a str {
    attributes.get(name).and_then(|shown| shown.value.as_deref().ok()).unwrap_or_default()
}

/// Parses the MAC address of a single Ethernet interface.
fn hwaddr(text: &str) -> Option<[u8; 6]> {
    let digits = address::hardware_address(text)?.replace(':', "");
    let bytes: [u8; 6] = HEXLOWER.decode(digits.as_bytes()).ok()?.try_into().ok()?;
    let is_multicast = bytes[0] & 1 == 1;
    (!is_multicast && bytes != [0; 6]).then_some(bytes)
}

fn host_address(text: &str) -> Option<Ipv4Addr> {
    match address::read(text)? {
        IpAddr::V4(ip) if !(ip.is_unspecified() || ip.is_broadcast() || ip.is_multicast()) => Some(ip),
        _ => None,
    }
}

/// Returns the netmask of `10.0.0.1/24` or `10.0.0.1/255.255.255.0`.
fn netmask(text: &str) -> Option<Ipv4Addr> {
    let (_, suffix) = text.split_once('/')?;
    match suffix.parse::<u32>() {
        Ok(bits) => Some(Ipv4Addr::from_bits(!u32::MAX.checked_shr(bits).unwrap_or(0))),
        Err(_) => suffix.parse().ok(),
    }
}
