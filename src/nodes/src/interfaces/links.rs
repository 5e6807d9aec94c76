//! The interfaces of a node with the settings that only its operating system needs: InfiniBand and static routes.

use super::routes::{self, Route};
use super::{Entry, Interface, entries, interfaces_of};

/// The bit of a partition key that stands for full membership. Linux always sets it.
const FULL_MEMBER: u16 = 0x8000;
/// The partition of the port's own device.
const DEFAULT_PARTITION: u16 = 0xffff;
/// The largest MTU of IPoIB in datagram mode, and that in connected mode.
const DATAGRAM_MTU_MAX: u16 = 4_092;
const CONNECTED_MTU_MAX: u16 = 65_520;

/// An interface with all its settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Link {
    /// Its addresses and NICs.
    pub interface: Interface,
    /// None for Ethernet.
    pub infiniband: Option<Infiniband>,
    /// Its static routes.
    pub routes: Vec<Route>,
}

/// The settings of IP over InfiniBand.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Infiniband {
    /// The partition key; none for the default partition.
    pub partition: Option<u16>,
    /// Whether it uses connected mode instead of datagram mode.
    pub is_connected: bool,
}

/// Like [`interfaces`](super::interfaces), with all settings. What cannot be applied is described in `problems`.
pub fn links<'a>(
    node: &str,
    attributes: impl IntoIterator<Item = (&'a str, &'a str)>,
    problems: &mut Vec<String>,
) -> Vec<Link> {
    let entries = entries(attributes);
    let interfaces = interfaces_of(node, &entries, problems);
    let mut links = Vec::new();
    for (entry, mut interface) in entries.iter().zip(interfaces) {
        let infiniband = read_infiniband(entry, &mut interface, problems);
        let routes = read_routes(entry, &interface, problems);
        links.push(Link { interface, infiniband, routes });
    }
    links
}

fn read_infiniband(entry: &Entry<'_>, interface: &mut Interface, problems: &mut Vec<String>) -> Option<Infiniband> {
    let mode = entry.text("infiniband_mode");
    if !entry.is_infiniband() {
        if !mode.is_empty() {
            problems.push(format!("{}: the interface is not InfiniBand", interface.attribute("infiniband_mode")));
        }
        return None;
    }
    let is_connected = mode == "connected" || (mode.is_empty() && interface.mtu > Some(DATAGRAM_MTU_MAX));
    let mtu_max = if is_connected { CONNECTED_MTU_MAX } else { DATAGRAM_MTU_MAX };
    if interface.mtu > Some(mtu_max) {
        problems.push(format!("{}: this mode of InfiniBand allows at most {mtu_max}", interface.attribute("mtu")));
        interface.mtu = None;
    }
    let key = entry.parse("vlan_id", "a partition key in hexadecimal, such as 0x8001", partition_key, problems);
    if key.is_none() && !entry.text("vlan_id").is_empty() {
        // Its address must not end up in the default partition.
        interface.ipv4 = Default::default();
        interface.ipv6 = Default::default();
    }
    Some(Infiniband { partition: key.filter(|key| *key != DEFAULT_PARTITION), is_connected })
}

/// Parses the key of an InfiniBand partition.
pub(crate) fn partition_key(text: &str) -> Option<u16> {
    let key = u16::from_str_radix(text.to_ascii_lowercase().trim_start_matches("0x"), 16).ok()? | FULL_MEMBER;
    (key != FULL_MEMBER).then_some(key)
}

/// Reads `routes`, and the routes among the NetworkManager properties in Confluent's `extra_settings`.
fn read_routes(entry: &Entry<'_>, interface: &Interface, problems: &mut Vec<String>) -> Vec<Route> {
    let extra = interface.attribute("extra_settings");
    let mut lists = vec![(interface.attribute("routes"), entry.text("routes"))];
    for setting in entry.text("extra_settings").split(';').filter(|setting| !setting.trim().is_empty()) {
        let (key, value) = setting.split_once('=').unwrap_or((setting, ""));
        match key.trim() {
            "ipv4.routes" | "ipv6.routes" => lists.push((extra.clone(), value)),
            key => problems.push(format!("{extra}: {key} has no effect; only ipv4.routes and ipv6.routes have one")),
        }
    }
    let mut found = Vec::new();
    for (attribute, list) in lists {
        match routes::parse(list) {
            Ok(routes) => found.extend(routes),
            Err(rule) => problems.push(format!("{attribute}: it {rule}")),
        }
    }
    found
}
