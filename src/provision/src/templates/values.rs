//! A node and its networks as templates see them.

use std::net::IpAddr;
use std::sync::Arc;

use collective_inventory::is_unusable;
use collective_nodes::interfaces::{self, Interface};
use collective_nodes::schema;
use collective_types::name::MemberName;
use minijinja::value::{Enumerator, Object, Value};
use smol_str::SmolStr;

/// The fields of a node that are not attributes.
const NODE_FIELDS: [&str; 5] = ["candidates", "controller", "groups", "name", "networks"];
/// The fields that a network or a lease may have.
const NETWORK_FIELDS: [&str; 15] = [
    "hostnames",
    "hwaddr",
    "hwaddrs",
    "interface_names",
    "ipv4_address",
    "ipv4_gateway",
    "ipv4_prefix",
    "ipv6_address",
    "ipv6_gateway",
    "ipv6_prefix",
    "mtu",
    "name",
    "node",
    "team_mode",
    "vlan_id",
];

/// The attributes of a node, or those of one family of them, as a template sees them: `node.location.rack`.
#[derive(Clone, Debug)]
pub struct Attributes {
    node: Arc<Node>,
    /// The common prefix of the attribute names, such as `location.`.
    family: String,
}

/// What is known about a node. An export has all nodes in memory, so a field becomes a [`Value`] only when it is read.
#[derive(Clone, Debug)]
struct Node {
    name: SmolStr,
    groups: Box<[SmolStr]>,
    candidates: Box<[MemberName]>,
    /// The values that are not blank, ordered by name.
    values: Box<[(SmolStr, SmolStr)]>,
    /// The interfaces that have an address.
    networks: Box<[Interface]>,
}

impl Node {
    fn value(&self, attribute: &str) -> Option<&str> {
        let place = self.values.binary_search_by(|(name, _)| name.as_str().cmp(attribute)).ok()?;
        Some(&self.values[place].1)
    }

    /// Returns the attribute names that have a prefix, with that prefix removed.
    fn below<'a>(&'a self, family: &'a str) -> impl Iterator<Item = &'a str> {
        let first = self.values.partition_point(|(name, _)| name.as_str() < family);
        self.values[first..].iter().map_while(move |(name, _)| name.strip_prefix(family))
    }

    /// Returns the IP address of its BMC, and a name for it.
    fn bmc(&self) -> Option<Value> {
        let typed = self.value(schema::CONTROLLER).filter(|address| !is_unusable(address))?;
        let address = schema::address::read(schema::address::without_url(typed))?;
        let hostname = interfaces::name_with_suffix(&self.name, interfaces::BMC);
        Some(Value::from_pairs([("address", address.to_string()), ("hostname", hostname)]))
    }
}

impl Attributes {
    /// Returns a node as templates see it.
    pub fn of_node(
        name: &str,
        groups: &[String],
        candidates: &[MemberName],
        values: impl Iterator<Item = (SmolStr, SmolStr)>,
        notes: &mut Vec<String>,
    ) -> Self {
        let mut values: Box<[_]> = values.filter(|(_, value)| !value.is_empty()).collect();
        values.sort_unstable_by(|(one, _), (other, _)| one.cmp(other));

        let mut problems = Vec::new();
        let texts = values.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        let mut networks = interfaces::interfaces(name, texts, &mut problems);
        networks.retain(Interface::has_address);
        notes.extend(problems.iter().map(|problem| format!("{name}: skipped {problem}")));

        let groups = groups.iter().map(SmolStr::new).collect();
        let node = Node { name: name.into(), groups, candidates: candidates.into(), values, networks: networks.into() };
        Self { node: Arc::new(node), family: String::new() }
    }

    /// Returns the name of the node.
    pub fn name(&self) -> &str {
        &self.node.name
    }

    /// Returns the interfaces of the node that have an address.
    pub fn networks(&self) -> &[Interface] {
        &self.node.networks
    }

    /// Returns the MAC addresses of all networks that have the IPv4 address of this one.
    pub fn hwaddrs_beside(&self, network: &Interface) -> impl Iterator<Item = &String> {
        let address = network.ipv4.address;
        self.networks().iter().filter(move |other| other.ipv4.address == address).flat_map(|other| &other.hwaddrs)
    }

    /// Returns the DHCP lease for one of the [`Self::networks`].
    pub fn lease(&self, index: usize) -> Value {
        Value::from_object(Network { owner: self.clone(), index, is_lease: true })
    }

    /// Returns a copy that lacks one attribute.
    pub fn without(&self, attribute: &str) -> Self {
        let values = self.node.values.iter().filter(|(name, _)| name != attribute).cloned().collect();
        Self { node: Arc::new(Node { values, ..Node::clone(&self.node) }), family: self.family.clone() }
    }

    fn field(&self, key: &str) -> Option<Value> {
        let node = &self.node;
        Some(match key {
            "candidates" => node.candidates.iter().map(MemberName::as_str).collect(),
            "controller" => node.bmc().unwrap_or(Value::UNDEFINED),
            "groups" => node.groups.iter().map(SmolStr::as_str).collect(),
            "name" => node.name.as_str().into(),
            "networks" => {
                let network = |index| Value::from_object(Network { owner: self.clone(), index, is_lease: false });
                (0..node.networks.len()).map(network).collect()
            }
            _ => return None,
        })
    }
}

impl Object for Attributes {
    fn get_value(self: &Arc<Self>, key: &Value) -> Option<Value> {
        let key = key.as_str()?;
        if self.family.is_empty()
            && let Some(field) = self.field(key)
        {
            return Some(field);
        }

        let name = [&self.family, key].concat();
        if let Some(value) = self.node.value(schema::canonical(&name)) {
            return Some(value.into());
        }

        let family = [&name, "."].concat();
        let is_family = self.node.below(&family).next().is_some() || schema::is_family(&name);
        is_family.then(|| Value::from_object(Self { node: Arc::clone(&self.node), family }))
    }

    fn enumerate(self: &Arc<Self>) -> Enumerator {
        let fields = if self.family.is_empty() { &NODE_FIELDS[..] } else { &[] };
        Enumerator::Values(fields.iter().copied().chain(self.node.below(&self.family)).map(Value::from).collect())
    }
}

/// One network of a node. As a DHCP lease, it also has that node, and the MAC addresses of its whole bond.
#[derive(Debug)]
struct Network {
    owner: Attributes,
    index: usize,
    is_lease: bool,
}

impl Network {
    fn field(&self, key: &str) -> Option<Value> {
        let network = &self.owner.networks()[self.index];
        let text = |address: Option<IpAddr>| address.map(|address| Value::from(address.to_string()));
        match key {
            "hostnames" => Some(network.names.iter().collect()),
            "hwaddr" => network.hwaddrs.first().map(Value::from),
            "hwaddrs" if self.is_lease => Some(self.owner.hwaddrs_beside(network).collect()),
            "hwaddrs" => Some(network.hwaddrs.iter().collect()),
            "interface_names" => Some(network.devices.iter().collect()),
            "ipv4_address" => text(network.ipv4.address),
            "ipv4_gateway" => text(network.ipv4.gateway),
            "ipv4_prefix" => network.ipv4.prefix.map(Value::from),
            "ipv6_address" => text(network.ipv6.address),
            "ipv6_gateway" => text(network.ipv6.gateway),
            "ipv6_prefix" => network.ipv6.prefix.map(Value::from),
            "mtu" => network.mtu.map(Value::from),
            "name" => Some(Value::from(&network.name)),
            "node" if self.is_lease => Some(Value::from_object(self.owner.clone())),
            "team_mode" => network.bond_mode.as_ref().map(Value::from),
            "vlan_id" => network.vlan.map(Value::from),
            _ => None,
        }
    }
}

impl Object for Network {
    fn get_value(self: &Arc<Self>, key: &Value) -> Option<Value> {
        self.field(key.as_str()?)
    }

    fn enumerate(self: &Arc<Self>) -> Enumerator {
        Enumerator::Values(
            NETWORK_FIELDS.into_iter().filter(|key| self.field(key).is_some()).map(Value::from).collect(),
        )
    }
}

/// Replaces line breaks, so that no value can begin a line of its own.
pub fn one_line(text: SmolStr) -> SmolStr {
    let is_break = |sign: char| sign.is_control() || matches!(sign, '\u{2028}' | '\u{2029}');
    if text.contains(is_break) { text.replace(is_break, " ").into() } else { text }
}
