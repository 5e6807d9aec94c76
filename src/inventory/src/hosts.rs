//! Imports /etc/hosts. Each name keeps its first IPv4 address, as a resolver that reads the file would answer.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use collective_nodes::attributes::Owner;
use collective_nodes::interfaces::names::{self, is_dns_name};
use collective_types::name::NodeName;

use super::builder::{InventoryBuilder, Severity, cut};
use super::fields::{self, HOSTNAME, KEY};
use super::footprint::{RECORD_BYTES, VALUE_BYTES};
use super::lists::{bare_address, lines};
use super::table::Table;
use super::{InventoryError, values};

/// The name of the interface for a further address of a host. A number follows if there are several.
const FURTHER_NETWORK: &str = "ext";

/// An address with its names.
struct Host<'t> {
    line: usize,
    address: &'t str,
    is_ipv4: bool,
    /// There is at least one. After [`assign_names`], the first is that of the node.
    names: Vec<&'t str>,
    /// The node, if the line has only further names of it.
    further_address_of: Option<&'t str>,
}

/// Reads a hosts file. The first name without a domain becomes the node's name, unless other addresses have it too.
///
/// # Errors
/// [`InventoryError`] if there are too many nodes.
pub(super) fn read(text: &str, builder: &mut InventoryBuilder) -> Result<(), InventoryError> {
    builder.taken_for("a hosts file", true);
    let mut hosts = Vec::new();
    for (line, text) in lines(text) {
        if let Some(host) = read_line(line, text, builder) {
            // The list grows by doubling.
            builder.memory.spend(4 * size_of::<Host<'_>>() + host.names.capacity() * size_of::<&str>())?;
            hosts.push(host);
        }
    }

    // Each name is indexed, and the rows are built while the list still exists.
    let name_bytes: usize = hosts.iter().flat_map(|host| &host.names).map(|name| VALUE_BYTES + 2 * name.len()).sum();
    builder.memory.spend(2 * name_bytes + hosts.len() * RECORD_BYTES)?;
    let mut hosts = assign_names(hosts, builder);
    // A BMC has only one address, and that of its last row counts.
    hosts.sort_by_key(|host| host.is_ipv4);

    let nodes = hosts.iter().filter(|host| host.further_address_of.is_none()).map(|host| host.names[0]).collect();
    let is_warewulf = text.lines().any(|line| line.starts_with('#') && line.to_lowercase().contains("warewulf"));
    let mut table = Table::of_format(&[("aliases", HOSTNAME)]);
    let mut networks = Vec::new();
    let mut further = BTreeMap::<_, usize>::new();
    for host in &hosts {
        if let Some(node) = host.further_address_of {
            networks.push((host, node, next_network(node, further.entry(node).or_default(), &nodes)));
            continue;
        }
        match host.network_of_other(&nodes) {
            Some((node, network)) if is_warewulf || host.has_nic_alias(node) => {
                networks.push((host, node, network.to_owned()));
                continue;
            }
            Some(_) => {
                let message = "imported as a node, although its name extends that of another node".to_owned();
                builder.report(Severity::Note, format_args!("line {}, {}", host.line, host.names[0]), message);
            }
            None => {}
        }
        let aliases = host.names[1..].join(",");
        table.add(host.line, [(KEY, host.names[0]), ("address", host.address), ("aliases", &aliases)]);
    }
    table.read(builder)?;

    networks.into_iter().try_for_each(|(host, node, network)| add_network(host, node, &network, builder))
}

/// Parses a line, and reports what is invalid in it. Returns none if it describes no machine.
fn read_line<'t>(line: usize, text: &'t str, builder: &mut InventoryBuilder) -> Option<Host<'t>> {
    let place = format!("line {line}");
    let text = text.split('#').next().unwrap_or_default();
    let words = Vec::from_iter(names::split(text));

    // The address is usually first, but some people write it after the name.
    let Some((written, ip)) = words.iter().find_map(|word| Some((*word, bare_address(word).parse().ok()?))) else {
        builder.leave_out(&place, "expected an IP address followed by host names");
        return None;
    };
    let mut names: Vec<_> =
        words.into_iter().filter(|word| *word != written).map(|word| word.trim_suffix('.')).collect();
    // macOS gives `localhost` a link-local address.
    if !is_of_one_machine(ip) || (ip.is_ipv6() && names.iter().all(|name| is_localhost(name))) {
        builder.skip("loopback and multicast addresses");
        return None;
    }
    if names.is_empty() {
        builder.leave_out_value(&place, "the address has no name");
    }

    for name in names.extract_if(.., |name| !is_host_name(name)) {
        // It may be the misspelled name of a node.
        builder.plan.has_dropped_rows |= !is_localhost(name);
        let why = format!("{:?} cannot be the name of a host", cut(name));
        builder.leave_out_quoted(&place, why, "host name", name);
    }
    let host = Host { line, address: bare_address(written), is_ipv4: ip.is_ipv4(), names, further_address_of: None };
    (!host.names.is_empty()).then_some(host)
}

/// Returns whether an address is neither one that every machine has for itself, nor one that several share.
fn is_of_one_machine(address: IpAddr) -> bool {
    match address {
        _ if address.is_loopback() || address.is_unspecified() || address.is_multicast() => false,
        IpAddr::V4(address) => !address.is_broadcast(),
        // Systems write `fe00::0 ip6-localnet`.
        IpAddr::V6(address) => address.segments()[0] != 0xfe00,
    }
}

fn is_localhost(name: &str) -> bool {
    name.split('.').next().is_some_and(|short| short.eq_ignore_ascii_case("localhost"))
}

fn is_host_name(name: &str) -> bool {
    let is_valid = NodeName::new(name).is_ok() && is_dns_name(name);
    is_valid && !is_localhost(name) && !values::is_no_value(name)
}

/// Leaves each name only to its first IPv4 address, and moves the name of the node to the front of each line. Lines
/// without a name of their own are dropped.
fn assign_names<'t>(mut hosts: Vec<Host<'t>>, builder: &mut InventoryBuilder) -> Vec<Host<'t>> {
    // An IPv6 address belongs to the node that has its name with IPv4, wherever that line is.
    hosts.sort_by_key(|host| !host.is_ipv4);
    let shared = shared_names(&hosts);

    // For each name in lowercase, the position of its first line in `kept`.
    let mut holders = BTreeMap::<String, usize>::new();
    let mut kept: Vec<Host<'t>> = Vec::with_capacity(hosts.len());
    for mut host in hosts {
        host.names.sort_by_key(|name| (name.contains('.'), shared.contains(&name.to_ascii_lowercase())));
        let holder_of = |name: &str| holders.get(&name.to_ascii_lowercase()).map(|at| &kept[*at]);
        let earlier = host.names.iter().find_map(|name| Some((*name, holder_of(name)?)));

        match earlier {
            None => {}
            Some((_, earlier)) if !host.is_ipv4 => {
                host.names.retain(|name| holder_of(name).is_none());
                host.names.insert(0, earlier.further_address_of.unwrap_or(earlier.names[0]));
            }
            Some((name, earlier)) => {
                let is_taken = |name: &mut &str| holder_of(name).is_some_and(|it| it.address != host.address);
                let taken: Vec<_> = host.names.extract_if(.., is_taken).collect();
                let place = format!("line {}", host.line);
                let Some(first) = host.names.first() else {
                    let why = format!("{name} already has the address {}", earlier.address);
                    builder.leave_out_quoted(place, why, "second address", name);
                    continue;
                };
                // The line `192.0.2.1 head.example.org head` has the public address of `head`.
                if first.contains('.') && taken.contains(&earlier.names[0]) && earlier.further_address_of.is_none() {
                    host.further_address_of = Some(earlier.names[0]);
                }
                for name in taken {
                    builder.report(Severity::Note, &place, format!("{name} keeps the address of its first line"));
                }
            }
        }

        for name in &host.names {
            holders.entry(name.to_ascii_lowercase()).or_insert(kept.len());
        }
        kept.push(host);
    }
    kept
}

/// Returns in lowercase the names that have several IPv4 addresses.
fn shared_names(hosts: &[Host<'_>]) -> BTreeSet<String> {
    let mut first_addresses = BTreeMap::new();
    let mut shared = BTreeSet::new();
    for host in hosts.iter().filter(|host| host.is_ipv4) {
        for name in host.names.iter().map(|name| name.to_ascii_lowercase()) {
            if *first_addresses.entry(name.clone()).or_insert(host.address) != host.address {
                shared.insert(name);
            }
        }
    }
    shared
}

/// Returns an unused name for a further network of a node. `used` counts those that were tried for it.
fn next_network(node: &str, used: &mut usize, nodes: &BTreeSet<&str>) -> String {
    loop {
        *used += 1;
        let network = if *used == 1 { FURTHER_NETWORK.to_owned() } else { format!("{FURTHER_NETWORK}{used}") };
        if !nodes.contains(format!("{node}-{network}").as_str()) {
            return network;
        }
    }
}

/// Gives a node the address and the names of a line, on a named interface.
fn add_network(
    host: &Host<'_>,
    node: &str,
    network: &str,
    builder: &mut InventoryBuilder,
) -> Result<(), InventoryError> {
    let place = format!("line {}", host.line);
    let Some(node) = builder.node(node, &place)? else { return Ok(()) };
    let owner = Owner::Node(node);

    // As in a table, the names of several lines add up.
    builder.row = Some(Vec::new());
    for (column, attribute, value) in
        [("address", "ipv4_address", host.address), ("aliases", "hostname", &host.names.join(","))]
    {
        builder.set(&owner, &format!("{column} {network}"), Some(&format!("net.{network}.{attribute}")), value, &place);
    }
    builder.row = None;
    Ok(())
}

impl<'t> Host<'t> {
    /// Splits a name such as `node1-secondary` into another node and a word. The table itself recognizes the usual
    /// names of BMCs and NICs.
    fn network_of_other(&self, nodes: &BTreeSet<&str>) -> Option<(&'t str, &'t str)> {
        let name = self.names[0];
        let mut splits = name.match_indices('-').map(|(at, _)| (&name[..at], &name[at + 1..]));
        let (node, network) = splits.find(|(node, _)| nodes.contains(node))?;
        let is_word = network.starts_with(char::is_alphabetic) && !network.contains('.');
        (is_word && !fields::is_bmc(network) && !fields::is_nic(network)).then_some((node, network))
    }

    /// Returns whether another of its names is that of a NIC of this node, such as `node1-eth1`.
    fn has_nic_alias(&self, node: &str) -> bool {
        self.names[1..].iter().filter_map(|alias| alias.strip_prefix(node)?.strip_prefix('-')).any(fields::is_nic)
    }
}
