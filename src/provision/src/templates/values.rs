//! A node and its networks as templates see them.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use collective_inventory::is_unusable;
use collective_nodes::interfaces::{self, Interface};
use collective_nodes::schema;
use minijinja::value::{Enumerator, Object, Value};

/// The attributes of a node, or those of one family of them, as a template sees them: `node.location.rack`.
#[derive(Debug)]
pub struct Attributes {
    values: Arc<BTreeMap<String, String>>,
    /// The common prefix of the attribute names, such as `location.`.
    family: String,
    /// Additional fields that are not attributes.
    more: BTreeMap<&'static str, Value>,
}

impl Attributes {
    /// Returns a node as templates see it, and its networks.
    pub fn of_node(
        name: &str,
        groups: &[String],
        candidates: &[&str],
        values: impl Iterator<Item = (String, String)>,
        notes: &mut Vec<String>,
    ) -> (Self, Vec<Interface>) {
        let values: BTreeMap<_, _> = values.filter(|(_, value)| !value.is_empty()).collect();
        let networks = networks_of(name, &values, notes);
        let more = BTreeMap::from([
            ("name", Value::from(name)),
            ("groups", groups.iter().collect()),
            ("candidates", candidates.iter().copied().collect()),
            ("networks", networks.iter().map(|network| Value::from_pairs(fields(network))).collect()),
            ("controller", bmc_of(name, &values).unwrap_or(Value::UNDEFINED)),
        ]);
        (Self { values: Arc::new(values), family: String::new(), more }, networks)
    }

    /// Returns a copy that lacks one attribute.
    pub fn without(&self, attribute: &str) -> Self {
        let mut values = BTreeMap::clone(&self.values);
        values.remove(attribute);
        Self { values: Arc::new(values), family: self.family.clone(), more: self.more.clone() }
    }

    /// Returns the attribute names that have a prefix, with that prefix removed.
    fn below<'a>(&'a self, family: &'a str) -> impl Iterator<Item = &'a str> {
        self.values.range(family.to_owned()..).map_while(move |(name, _)| name.strip_prefix(family))
    }
}

impl Object for Attributes {
    fn get_value(self: &Arc<Self>, key: &Value) -> Option<Value> {
        let key = key.as_str()?;
        let name = format!("{}{key}", self.family);
        let value = self.values.get(schema::canonical(&name)).map(Value::from);
        self.more.get(key).cloned().or(value).or_else(|| {
            let family = format!("{name}.");
            let is_family = self.below(&family).next().is_some() || schema::is_family(&name);
            is_family
                .then(|| Value::from_object(Self { values: Arc::clone(&self.values), family, more: BTreeMap::new() }))
        })
    }

    fn enumerate(self: &Arc<Self>) -> Enumerator {
        Enumerator::Values(self.more.keys().copied().chain(self.below(&self.family)).map(Value::from).collect())
    }
}

/// Replaces line breaks, so that no value can begin a line of its own.
pub fn one_line(text: &str) -> String {
    text.replace(|sign: char| sign.is_control() || matches!(sign, '\u{2028}' | '\u{2029}'), " ")
}

/// Returns the interfaces of a node that have an address.
fn networks_of(node: &str, values: &BTreeMap<String, String>, notes: &mut Vec<String>) -> Vec<Interface> {
    let mut problems = Vec::new();
    let mut found = interfaces::interfaces(node, values.iter().map(|(name, value)| (&**name, &**value)), &mut problems);
    notes.extend(problems.iter().map(|problem| format!("{node}: skipped {problem}")));
    found.retain(Interface::has_address);
    found
}

/// Returns the IP address of a node's BMC, and a name for it.
fn bmc_of(node: &str, values: &BTreeMap<String, String>) -> Option<Value> {
    let typed = values.get(schema::CONTROLLER).filter(|address| !is_unusable(address))?;
    let address = schema::address::read(schema::address::without_url(typed))?;
    let hostname = interfaces::name_with_suffix(node, interfaces::BMC);
    Some(Value::from_pairs([("address", address.to_string()), ("hostname", hostname)]))
}

/// Returns the values that a network has.
pub fn fields(network: &Interface) -> BTreeMap<&'static str, Value> {
    let text = |address: Option<IpAddr>| address.map(|address| Value::from(address.to_string()));
    let optional = [
        ("ipv4_address", text(network.ipv4.address)),
        ("ipv4_prefix", network.ipv4.prefix.map(Value::from)),
        ("ipv4_gateway", text(network.ipv4.gateway)),
        ("ipv6_address", text(network.ipv6.address)),
        ("ipv6_prefix", network.ipv6.prefix.map(Value::from)),
        ("ipv6_gateway", text(network.ipv6.gateway)),
        ("hwaddr", network.hwaddrs.first().map(Value::from)),
        ("mtu", network.mtu.map(Value::from)),
        ("vlan_id", network.vlan.map(Value::from)),
        ("team_mode", network.bond_mode.as_ref().map(Value::from)),
    ];
    let mut fields = BTreeMap::from([
        ("name", Value::from(&network.name)),
        ("hostnames", network.names.iter().collect()),
        ("hwaddrs", network.hwaddrs.iter().collect()),
        ("interface_names", network.devices.iter().collect()),
    ]);
    fields.extend(optional.into_iter().filter_map(|(name, value)| Some((name, value?))));
    fields
}
