//! The address index: which nodes use an IP address, host name or MAC address, and which of these uses conflict.
//!
//! Two nodes may share an address in these cases:
//!
//! | case | recognized by |
//! |---|---|
//! | blades behind one BMC | different `hardwaremanagement.deviceid`, or different systems in the URL |
//! | several BMCs on one host | different non-standard ports |
//! | sites with separate networks | no member may manage both nodes; this does not apply to MAC addresses |

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use collective_types::name::{MemberName, NodeName};

use crate::attributes::derived::Resolver;
use crate::attributes::{Shown, Source};
use crate::interfaces::{self, BMC, login, name_with_suffix, names};
use crate::noderange;
pub use crate::schema::address::{Address, Endpoint};
use crate::schema::{CANDIDATES, CONTROLLER, MANAGER, SERVICE, address};

/// The attribute that overrides the port in the BMC address.
pub const BMC_PORT: &str = "hardwaremanagement.port";
/// The attribute that selects one of the systems behind a BMC.
pub const BMC_SYSTEM: &str = "hardwaremanagement.deviceid";
/// The ports of HTTP, HTTPS and IPMI, which all lead to the same BMC.
const STANDARD_PORTS: [u16; 3] = [80, 443, 623];

/// Returns one text for all spellings of a BMC's address and port. All systems behind the BMC have the same one.
pub fn bmc_key(address: &str, port: &str) -> String {
    match Endpoint::parse(address.trim()) {
        Some(endpoint) => format!("{} {}", endpoint.host, bmc_port(port, endpoint.port).unwrap_or_default()),
        None => format!("{address} {port}"),
    }
}

/// Returns the port of a BMC unless it is a standard one. The value of [`BMC_PORT`] overrides that in the address.
fn bmc_port(attribute: &str, in_address: Option<u16>) -> Option<u16> {
    attribute.parse().ok().or(in_address).filter(|port| !STANDARD_PORTS.contains(port))
}

/// The purpose of a node's address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// The address of its BMC.
    Bmc,
    /// The IP address, host name or MAC address of a network interface.
    Interface,
    /// A virtual IP that runs on its manager.
    VirtualIp,
    /// Its own name, which is also a host name.
    NodeName,
}

impl Role {
    /// Returns the role of the addresses in an attribute; `None` if it holds no address of the node itself.
    pub fn of(attribute: &str) -> Option<Self> {
        if let Some(rest) = attribute.strip_prefix("net.") {
            let is_address =
                matches!(rest.rsplit('.').next()?, "ipv4_address" | "ipv6_address" | "hwaddr" | "hostname");
            return is_address.then_some(Self::Interface);
        }
        if attribute.starts_with(SERVICE) {
            Some(Self::VirtualIp)
        } else {
            (attribute == CONTROLLER).then_some(Self::Bmc)
        }
    }
}

/// Returns whether the addresses of a node, or their conflicts, depend on an attribute.
pub fn is_indexed(attribute: &str) -> bool {
    Role::of(attribute).is_some()
        || matches!(attribute, BMC_PORT | BMC_SYSTEM | MANAGER | CANDIDATES | names::DOMAIN)
        // These decide which interface has the node's name, and so which others have a derived one.
        || login::depends_on(attribute)
}

/// The members that may manage a node. It is empty if none is known, and then overlaps with all others.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Managers(Arc<BTreeSet<String>>);

impl Managers {
    /// Creates the set of these members.
    pub fn of(members: &[MemberName]) -> Self {
        Self(Arc::new(members.iter().map(ToString::to_string).collect()))
    }

    /// Returns whether the two may be on the same network.
    pub fn overlaps(&self, other: &Self) -> bool {
        self.0.is_empty() || other.0.is_empty() || !self.0.is_disjoint(&other.0)
    }
}

/// Decides which members may manage a node, and so which network it is on.
pub trait Placement {
    /// Returns the name of the branch site that owns a node, if any.
    fn owner(&self, node: &NodeName) -> Option<&str>;

    /// Returns the members that may manage a node with these values of [`MANAGER`] and [`CANDIDATES`].
    fn managers(&self, node: &NodeName, manager: &str, candidates: &str) -> Managers;
}

/// The members of a collective without branch sites.
impl Placement for BTreeSet<MemberName> {
    fn owner(&self, _: &NodeName) -> Option<&str> {
        None
    }

    fn managers(&self, _: &NodeName, manager: &str, candidates: &str) -> Managers {
        let mut members = noderange::select_members(candidates, self).unwrap_or_default().members;
        members.extend(self.iter().find(|member| member.as_str() == manager).cloned());
        Managers::of(&members)
    }
}

/// One use of an address by a node.
#[derive(Clone, Debug)]
pub struct Usage<'a> {
    /// The node.
    pub node: &'a NodeName,
    /// The attribute that holds the address; empty for [`Role::NodeName`].
    pub attribute: &'a str,
    /// The address.
    pub address: Address,
    /// The purpose of the address.
    pub role: Role,
    /// The site of the node.
    pub site: Managers,
    /// The port of a BMC, unless it is a standard one.
    port: Option<u16>,
    /// The system behind a BMC.
    system: Option<String>,
}

impl Usage<'_> {
    /// Returns the port of a BMC, unless it is a standard one.
    pub const fn port(&self) -> Option<u16> {
        self.port
    }

    /// Returns the system behind a BMC, if it has several.
    pub fn system(&self) -> Option<&str> {
        self.system.as_deref()
    }

    /// Returns whether it names neither a port nor a system, by which several nodes may share an address.
    pub const fn is_whole_host(&self) -> bool {
        self.port.is_none() && self.system.is_none()
    }

    /// Returns whether both refer to the same address, port and system in the same role.
    pub fn has_same_target(&self, other: &Usage<'_>) -> bool {
        self.key() == other.key() && self.role == other.role
    }

    /// Returns whether two nodes claim the same device, regardless of their sites.
    pub fn collides_with(&self, other: &Usage<'_>) -> bool {
        if self.node == other.node || self.address != other.address || self.port != other.port {
            return false;
        }
        match (self.role, other.role) {
            (Role::Bmc, Role::Bmc) => self.system.is_none() || other.system.is_none() || self.system == other.system,
            // An enclosure or a hypervisor may be a node itself, and serve as the BMC of others.
            (Role::Bmc, _) | (_, Role::Bmc) => {
                matches!(self.address, Address::Ip(_)) && self.system.is_none() && other.system.is_none()
            }
            (Role::NodeName, Role::NodeName) => false,
            _ => true,
        }
    }

    /// Returns whether the two are duplicates: they collide, and may be on the same network.
    pub fn conflicts_with(&self, other: &Usage<'_>) -> bool {
        self.collides_with(other) && (matches!(self.address, Address::Mac(_)) || self.site.overlaps(&other.site))
    }

    fn key(&self) -> (&Address, Option<u16>, Option<&str>) {
        (&self.address, self.port, self.system.as_deref())
    }
}

impl fmt::Display for Usage<'_> {
    /// Writes the kind of address and the address: `BMC address 10.0.0.1`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match (self.role, &self.address) {
            (Role::Bmc, _) => "BMC address",
            (Role::VirtualIp, _) => "virtual IP",
            (_, Address::Ip(_)) => "IP address",
            (_, Address::Name(_)) => "host name",
            (_, Address::Mac(_)) => "MAC address",
        };
        write!(f, "{kind} {}", self.address)?;
        self.port.map_or(Ok(()), |port| write!(f, " (port {port})"))
    }
}

/// Reads the effective addresses of nodes, with inheritance and expressions resolved.
pub struct AddressReader<'a, S> {
    source: &'a S,
    resolver: Resolver<'a, S>,
    placement: &'a dyn Placement,
    /// The sites by owner, manager and candidates, which most nodes share.
    sites: RefCell<BTreeMap<[String; 3], Managers>>,
}

impl<'a, S: Source> AddressReader<'a, S> {
    /// Creates a reader.
    pub fn new(source: &'a S, placement: &'a dyn Placement) -> Self {
        Self { source, resolver: Resolver::new(source), placement, sites: RefCell::default() }
    }

    /// Returns the addresses of a node. Malformed values and placeholders such as `0.0.0.0` are skipped.
    pub fn addresses_of(&self, node: &'a NodeName) -> Vec<Usage<'a>> {
        self.addresses_in(node, is_indexed)
    }

    /// Returns the virtual IPs of a node. It evaluates no expression, so the event loop can call it for many nodes.
    pub fn virtual_ips_of(&self, node: &'a NodeName) -> Vec<Usage<'a>> {
        let mut usages =
            self.addresses_in(node, |name| name.starts_with(SERVICE) || [MANAGER, CANDIDATES].contains(&name));
        usages.retain(|usage| usage.role == Role::VirtualIp);
        usages
    }

    /// Returns the IP addresses of a node, of its BMC and of its services.
    pub fn ips_of(&self, node: &'a NodeName) -> Vec<Usage<'a>> {
        let is_wanted = |name: &str| {
            (Role::of(name).is_some() && !name.ends_with(".hostname") && !name.ends_with(".hwaddr"))
                || matches!(name, BMC_PORT | BMC_SYSTEM | MANAGER | CANDIDATES)
        };
        let mut usages = self.addresses_in(node, is_wanted);
        usages.retain(|usage| matches!(usage.address, Address::Ip(_)));
        usages
    }

    /// Returns the address of a node's BMC.
    pub fn bmc_of(&self, node: &'a NodeName) -> Option<Usage<'a>> {
        let is_wanted = |name: &str| matches!(name, CONTROLLER | BMC_PORT | BMC_SYSTEM | MANAGER | CANDIDATES);
        self.addresses_in(node, is_wanted).into_iter().find(|usage| usage.role == Role::Bmc)
    }

    fn addresses_in(&self, node: &'a NodeName, is_wanted: fn(&str) -> bool) -> Vec<Usage<'a>> {
        let values = self.resolver.values(node, is_wanted);
        let value = |name: &str| values.get(name).map_or("", Shown::text).trim();
        let site = self.site(node, value(MANAGER), value(CANDIDATES));
        let usage = |attribute, address, role| Usage {
            node,
            attribute,
            address,
            role,
            site: site.clone(),
            port: None,
            system: None,
        };
        let mut usages = Vec::from_iter(Address::host(node.as_str()).map(|name| usage("", name, Role::NodeName)));
        for (&attribute, shown) in &values {
            let text = shown.text().trim();
            match Role::of(attribute) {
                Some(Role::Bmc) => {
                    let Some(Endpoint { host, port, system }) = Endpoint::parse(text) else { continue };
                    let port = bmc_port(value(BMC_PORT), port);
                    let system = Some(value(BMC_SYSTEM)).filter(|system| !system.is_empty()).or(system);
                    usages.push(Usage { port, system: system.map(str::to_owned), ..usage(attribute, host, Role::Bmc) });
                }
                Some(Role::VirtualIp) => {
                    usages.extend(virtual_ip(attribute, text).map(|ip| usage(attribute, ip, Role::VirtualIp)));
                }
                Some(role) => {
                    usages.extend(of_interface(attribute, text).into_iter().map(|found| usage(attribute, found, role)));
                }
                None => {}
            }
        }
        usages.retain(|usage| !is_placeholder(usage));
        if is_wanted("net.hostname") {
            usages.extend(short_forms(&usages, value(names::DOMAIN)));
            for (attribute, name) in derived_names(node, &values, &usages) {
                usages.extend(Address::host(&name).map(|name| usage(attribute, name, Role::Interface)));
            }
        }
        usages
    }

    fn site(&self, node: &NodeName, manager: &str, candidates: &str) -> Managers {
        let key = [self.placement.owner(node).unwrap_or_default(), manager, candidates].map(str::to_owned);
        self.sites.borrow_mut().entry(key).or_insert_with(|| self.placement.managers(node, manager, candidates)).clone()
    }
}

/// Returns `www` for each host name such as `www.DOMAIN`, because another node with the name `www` has that one too.
fn short_forms<'a>(usages: &[Usage<'a>], domain: &str) -> Vec<Usage<'a>> {
    let mut found = Vec::new();
    for usage in usages.iter().filter(|usage| usage.role == Role::Interface) {
        let Address::Name(name) = &usage.address else { continue };
        let Some((short, rest)) = name.split_once('.') else { continue };
        if rest.eq_ignore_ascii_case(domain.trim_end_matches('.'))
            && let Some(address) = Address::host(short)
            && usages.iter().all(|other| other.address != address)
        {
            found.push(Usage { address, ..usage.clone() });
        }
    }
    found
}

/// Returns the host names such as `n1-ib0` and `n1-bmc` that no attribute lists, each with the attribute of its address.
fn derived_names<'a>(
    node: &NodeName,
    values: &BTreeMap<&'a str, Shown<'a>>,
    usages: &[Usage<'a>],
) -> Vec<(&'a str, String)> {
    let with_ip = |role| usages.iter().filter(move |it| it.role == role && matches!(it.address, Address::Ip(_)));
    let mut found = Vec::from_iter(with_ip(Role::Bmc).map(|bmc| (bmc.attribute, name_with_suffix(node.as_str(), BMC))));

    // Most nodes have a single address, which has the node's own name.
    if with_ip(Role::Interface).count() < 2 {
        return found;
    }
    let texts = values.iter().map(|(name, shown)| (*name, shown.text()));
    for interface in interfaces::interfaces(node.as_str(), texts, &mut Vec::new()) {
        let attributes = ["ipv4_address", "ipv6_address"].map(|last| interface.attribute(last));
        let Some((&attribute, _)) = attributes.iter().find_map(|name| values.get_key_value(name.as_str())) else {
            continue;
        };
        let is_derived = |name: &&String| *name != node.as_str() && !interface.hostnames.contains(name);
        found.extend(interface.names.iter().filter(is_derived).map(|name| (attribute, name.clone())));
    }
    found
}

/// Parses the value of an address attribute under `net`.
fn of_interface(attribute: &str, text: &str) -> Vec<Address> {
    if attribute.ends_with(".hwaddr") {
        return address::hardware_addresses(text).into_iter().map(Address::Mac).collect();
    }
    names::split(text).filter_map(Endpoint::parse).map(|endpoint| endpoint.host).collect()
}

/// Returns the virtual IP of a service: the first word of its value, if that is a host address with a prefix length.
/// For a service whose name begins with `address`, any IP address counts.
pub(crate) fn virtual_ip(attribute: &str, text: &str) -> Option<Address> {
    let word = text.split_whitespace().next()?;
    let ip = address::read(word)?;
    let (host_bits, width) = match ip {
        IpAddr::V4(ip) => (ip.to_bits().trailing_zeros(), 32),
        IpAddr::V6(ip) => (ip.to_bits().trailing_zeros(), 128),
    };
    let prefix = word.split_once('/').and_then(|(_, length)| length.parse::<u32>().ok());
    let is_host = prefix.is_some_and(|length| length == width || host_bits + length < width);
    let is_address_hook = attribute.strip_prefix(SERVICE)?.starts_with("address");
    (is_host || is_address_hook).then(|| Address::Ip(ip.to_canonical()))
}

/// Returns whether an address identifies no device, so that any number of nodes may have it.
fn is_placeholder(usage: &Usage<'_>) -> bool {
    match &usage.address {
        Address::Ip(IpAddr::V6(ip)) if usage.role == Role::Interface && ip.is_unicast_link_local() => true,
        Address::Ip(ip) => ip.is_unspecified(),
        Address::Mac(mac) => ["00", "ff"].iter().any(|all| mac.split(':').all(|pair| pair == *all)),
        Address::Name(_) => false,
    }
}

/// The uses of addresses by all nodes, built in one pass over a store.
#[derive(Debug)]
pub struct AddressIndex<'a> {
    /// Ordered by address, port, system and node.
    usages: Vec<Usage<'a>>,
}

impl<'a> AddressIndex<'a> {
    /// Indexes all addresses.
    pub fn new(reader: &AddressReader<'a, impl Source>) -> Self {
        Self::filtered(reader, |_| true)
    }

    /// Indexes the addresses that `is_wanted` selects.
    pub fn filtered(reader: &AddressReader<'a, impl Source>, is_wanted: impl Fn(&Address) -> bool) -> Self {
        Self::of_nodes(reader, reader.source.nodes(), is_wanted)
    }

    /// Like [`Self::filtered`], for some of the nodes.
    pub fn of_nodes(
        reader: &AddressReader<'a, impl Source>,
        nodes: impl Iterator<Item = &'a NodeName>,
        is_wanted: impl Fn(&Address) -> bool,
    ) -> Self {
        let all = nodes.flat_map(|node| reader.addresses_of(node));
        Self::sorted(all.filter(|usage| is_wanted(&usage.address)).collect())
    }

    /// Indexes only the BMCs of these nodes.
    pub fn of_bmcs(reader: &AddressReader<'a, impl Source>, nodes: &[&'a NodeName]) -> Self {
        Self::sorted(nodes.iter().filter_map(|node| reader.bmc_of(node)).collect())
    }

    fn sorted(mut usages: Vec<Usage<'a>>) -> Self {
        usages.sort_by(|a, b| a.key().cmp(&b.key()));
        Self { usages }
    }

    /// Returns all uses, ordered by address, port, system and node.
    pub fn usages(&self) -> &[Usage<'a>] {
        &self.usages
    }

    /// Returns all uses of an address.
    pub fn find(&self, address: &Address) -> &[Usage<'a>] {
        equal_range(&self.usages, |usage| usage.address.cmp(address))
    }

    /// Returns the uses by other nodes that conflict with this one.
    pub fn conflicts<'s>(&'s self, usage: &'s Usage<'_>) -> impl Iterator<Item = &'s Usage<'a>> {
        let same_port = equal_range(self.find(&usage.address), |other| other.port.cmp(&usage.port));
        // Thousands of systems may be behind one BMC, so those with other IDs are not visited.
        let ranges = match &usage.system {
            Some(_) => [&None, &usage.system].map(|system| equal_range(same_port, |other| other.system.cmp(system))),
            None => [same_port, &[]],
        };
        ranges.into_iter().flatten().filter(|other| usage.conflicts_with(other))
    }

    /// Returns each duplicate address, as one of its uses and the nodes that conflict over it.
    pub fn duplicates(&self) -> Vec<(&Usage<'a>, BTreeSet<&'a NodeName>)> {
        let mut duplicates = Vec::new();
        for shared in self.usages.chunk_by(|a, b| a.address == b.address && a.port == b.port) {
            if shared.len() == 1 {
                continue;
            }
            let conflicting: Vec<_> = shared.iter().filter(|usage| self.conflicts(usage).next().is_some()).collect();
            if let Some(first) = conflicting.first() {
                duplicates.push((*first, conflicting.iter().map(|usage| usage.node).collect()));
            }
        }
        duplicates
    }
}

/// Returns the items of a sorted slice for which `compare` returns `Equal`.
fn equal_range<T>(sorted: &[T], compare: impl Fn(&T) -> std::cmp::Ordering) -> &[T] {
    let rest = &sorted[sorted.partition_point(|item| compare(item).is_lt())..];
    &rest[..rest.partition_point(|item| compare(item).is_eq())]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::attributes::testing::{Memory, group, node};
    use crate::attributes::{Owner, parse_assignment, plan_define};

    fn define(memory: &mut Memory, owner: Owner, assignments: &str) {
        let parsed: Vec<_> = assignments.split_whitespace().map(|text| parse_assignment(text).expect(text)).collect();
        let changes = plan_define(memory, &[owner], &parsed).expect(assignments);
        memory.apply(&changes);
    }

    /// Defines n1 and n2, and describes their duplicates.
    fn duplicates(n1: &str, n2: &str) -> String {
        let mut memory = Memory::default();
        define(&mut memory, group("rack"), "bmc=10.0.0.{n1}");
        define(&mut memory, group("london"), "collective.managercandidates=mgt[1-2]");
        define(&mut memory, group("leeds"), "collective.managercandidates=mgt3");
        define(&mut memory, node("n1"), n1);
        define(&mut memory, node("n2"), n2);
        let members: BTreeSet<MemberName> =
            ["mgt1", "mgt2", "mgt3"].map(|name| MemberName::new(name).expect("a name")).into();
        let index = AddressIndex::new(&AddressReader::new(&memory, &members));
        index.duplicates().iter().map(|(usage, nodes)| format!("{usage} x{}", nodes.len())).collect()
    }

    #[test]
    fn a_duplicate_is_found_in_any_notation() {
        for (n1, n2, expected) in [
            ("groups=rack", "bmc=ipmi://10.0.0.1:623 hardwaremanagement.port=dedicated", "BMC address 10.0.0.1"),
            ("bmc=b1:6230", "bmc=B1 hardwaremanagement.port=6230", "BMC address b1 (port 6230)"),
            ("bmc=b1", "bmc=b1 hardwaremanagement.deviceid=2", "BMC address b1"),
            ("bmc=https://b1/redfish/v1/Systems/2", "bmc=b1 hardwaremanagement.deviceid=2", "BMC address b1"),
            ("net.ipv4_address=10.0.0.2/24", "groups=rack", "IP address 10.0.0.2"),
            ("net.ib0.ipv6_address=FD00:0::1", "collective.service.vip=fd00::1/64", "IP address fd00::1"),
            ("net.hostname=www,N2", "", "host name n2"),
            ("dns.domain=hpc.test net.hostname=www", "dns.domain=HPC.test. net.hostname=www.hpc.test", "host name www"),
            ("dns.domain=hpc.test net.hostname=n2.hpc.test", "dns.domain=hpc.test", "host name n2"),
            ("net.ipv4_address=10.0.0.1 net.ib0.ipv4_address=10.1.0.1", "net.hostname=n1-ib0", "host name n1-ib0"),
            ("bmc=10.0.0.1", "net.hostname=n1-bmc", "host name n1-bmc"),
            (
                "groups=london net.hwaddr=5254.00AB.0001",
                "groups=leeds net.a.hwaddr=52-54-00-ab-00-01",
                "MAC address 52:54:00:ab:00:01",
            ),
            ("groups=london bmc=b1", "groups=leeds bmc=b1 collective.manager=mgt2", "BMC address b1"),
        ] {
            assert_eq!(duplicates(n1, n2), format!("{expected} x2"), "{n1} and {n2}");
        }
    }

    #[test]
    fn blades_sites_and_placeholders_are_not_duplicates() {
        for (n1, n2) in [
            ("groups=rack", "groups=rack"),
            ("bmc=b1 hardwaremanagement.deviceid=1", "bmc=https://b1/redfish/v1/Systems/2"),
            ("bmc=b1:6230", "bmc=b1:6231"),
            ("bmc=n2", ""),
            ("dns.domain=hpc.test net.hostname=n2.campus.test", "dns.domain=hpc.test"),
            ("bmc=n1-bmc net.ib0.ipv4_address=10.1.0.1", "net.hostname=n1-ib0,n1-bmc"),
            ("net.a.ipv4_address=10.0.0.1 net.b.ipv4_address=10.1.0.1 net.b.bootable=true", "net.hostname=n1-b"),
            ("net.ipv4_address=10.0.0.9", "bmc=10.0.0.9 hardwaremanagement.deviceid=2"),
            ("groups=london bmc=b1 net.ipv4_address=10.0.0.9", "groups=leeds bmc=b1 net.ipv4_address=10.0.0.9"),
            ("net.a.ipv4_address=10.0.0.9 net.b.ipv4_address=10.0.0.9", ""),
            (
                "net.ipv4_gateway=10.0.0.9 net.ipv4_address=0.0.0.0",
                "net.ipv4_gateway=10.0.0.9 net.ipv4_address=0.0.0.0",
            ),
            ("collective.service.route=10.1.0.0/16", "collective.service.route=10.1.0.0/16"),
        ] {
            assert_eq!(duplicates(n1, n2), "", "{n1} and {n2}");
        }
    }
}
