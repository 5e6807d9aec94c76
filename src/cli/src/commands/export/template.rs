//! `collective node export --template`: generates configuration files for other programs from attributes, with Jinja
//! templates.

pub(crate) mod node;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;

use collective_api::call;
use collective_inventory::is_unusable;
use collective_nodes::interfaces::{self, Interface};
use collective_nodes::schema;
use minijinja::value::{Enumerator, Object, Value};

use super::formats::Fleet;
use super::render::{RENDER_TIMEOUT, render};
use super::{EXPORT_TIMEOUT, ExportArgs, cannot_write, read_fleet};
use crate::context::{Context, Failure};
use crate::output_file::{confirm_replacement, is_up_to_date, write_file};

const PENDING_PROFILE: &str = "deployment.pendingprofile";

/// The attributes of a node, or those of one family of them, as a template sees them: `node.location.rack`.
#[derive(Debug)]
struct Attributes {
    values: Arc<BTreeMap<String, String>>,
    /// What the names begin with, such as `location.`.
    family: String,
    /// What is not an attribute.
    more: BTreeMap<&'static str, Value>,
}

impl Attributes {
    /// Returns a node as templates see it, and its networks.
    fn of_node(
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
            ("controller", controller(name, &values).unwrap_or(Value::UNDEFINED)),
        ]);
        (Self { values: Arc::new(values), family: String::new(), more }, networks)
    }

    /// Returns a copy that lacks one attribute.
    fn without(&self, attribute: &str) -> Self {
        let mut values = BTreeMap::clone(&self.values);
        values.remove(attribute);
        Self { values: Arc::new(values), family: self.family.clone(), more: self.more.clone() }
    }

    /// Returns the names below a family, without it.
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

/// Fills in a template. A file that would stay the same is not written, so that nothing restarts because of it.
pub(super) fn export(cx: &mut Context<'_, '_>, args: &ExportArgs, file: &Path) -> Result<u8, Failure> {
    let template = cx.read_file(file, 1 << 20)?;
    let (fleet, is_stale) = match read_fleet(cx, &ExportArgs { stale: false, ..args.clone() }) {
        // An error that has nothing to do with quorum occurs again.
        Err(Failure::Refused(_)) if args.stale => (read_fleet(cx, args)?, true),
        current => (current?, false),
    };
    let status = cx.call(call::Status, EXPORT_TIMEOUT)?;
    let request = call::Managers { nodes: args.noderange.clone(), why: false };
    let found = cx.call(request, EXPORT_TIMEOUT)?;
    let candidates =
        found.nodes.iter().map(|node| (node.node.as_str(), node.candidates.iter().map(|name| name.as_str()).collect()));
    let mut notes = Vec::new();
    let known =
        variables(&fleet, is_stale, status.me.as_ref().map_or("", |me| me.as_str()), &candidates.collect(), &mut notes);
    let (text, more_notes) = render(file, template, known, cx.timeout.unwrap_or(RENDER_TIMEOUT))?;
    notes.iter().chain(&more_notes).try_for_each(|note| cx.note(note))?;
    let Some(path) = &args.to else {
        cx.io.stdout.write_all(&text)?;
        return Ok(0);
    };
    if is_up_to_date(path, &text, args.mode()) {
        cx.note(&format!("{} is up to date", path.display()))?;
        return Ok(0);
    }
    confirm_replacement(cx, path, &text)?;
    if let Some(note) = write_file(path, &text, args.mode()).map_err(|error| cannot_write(path, &error))? {
        cx.note(&note)?;
    }
    cx.note(&format!("wrote {}", path.display()))?;
    Ok(0)
}

/// Returns what a template knows on a member, given the candidates of each node.
fn variables(
    fleet: &Fleet,
    is_stale: bool,
    member: &str,
    candidates: &BTreeMap<&str, Vec<&str>>,
    notes: &mut Vec<String>,
) -> Value {
    let (mut nodes, mut leases, mut taken) = (Vec::new(), Vec::new(), BTreeMap::new());
    for node in &fleet.nodes {
        let values =
            node.attributes.iter().filter_map(|(name, held)| Some((name.clone(), one_line(held.value.as_deref()?))));
        let candidates = candidates.get(node.name.as_str()).map_or(&[][..], Vec::as_slice);
        let (attributes, networks) = Attributes::of_node(&node.name, &node.groups, candidates, values, notes);
        // The node may have been installed since, so a stale pending profile must not reach a DHCP server.
        let without_profile = is_stale.then(|| Value::from_object(attributes.without(PENDING_PROFILE)));
        let shown = Value::from_object(attributes);
        let in_lease = without_profile.as_ref().unwrap_or(&shown);
        let served = if candidates.contains(&member) { &networks[..] } else { &[] };
        for network in served {
            let (Some(hwaddr), Some(address)) = (network.hwaddrs.first(), network.ipv4.address) else { continue };
            // The interfaces of a bond have one address, and share the lease of the first.
            let bond = served.iter().filter(|other| other.ipv4.address == Some(address));
            let hwaddrs: Vec<_> = bond.flat_map(|other| other.hwaddrs.clone()).collect();
            if hwaddrs[0] != *hwaddr {
                continue;
            }
            // A server refuses its whole file if an address is in it twice.
            let keys = [hwaddrs.clone(), vec![address.to_string()]].concat();
            if let Some((key, other)) = keys.iter().find_map(|key| taken.get_key_value(key)) {
                notes.push(format!("no DHCP lease for {}: {other} also has {key}", node.name));
                continue;
            }
            taken.extend(keys.into_iter().map(|key| (key, &node.name)));
            let mut lease = fields(network);
            lease.extend([("node", in_lease.clone()), ("hwaddrs", hwaddrs.into_iter().collect())]);
            leases.push(Value::from_pairs(lease));
        }
        nodes.push(shown);
    }
    let groups =
        Value::from_pairs(fleet.groups.iter().map(|(name, group)| (name, group.nodes.iter().collect::<Value>())));
    Value::from_pairs([
        ("member", member.into()),
        ("nodes", nodes.into()),
        ("leases", leases.into()),
        ("groups", groups),
        ("stale", is_stale.into()),
    ])
}

/// Replaces line breaks, so that no value can begin a line of its own.
fn one_line(text: &str) -> String {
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
fn controller(node: &str, values: &BTreeMap<String, String>) -> Option<Value> {
    let typed = values.get(schema::CONTROLLER).filter(|address| !is_unusable(address))?;
    let address = schema::address::read(schema::address::without_url(typed))?;
    let hostname = interfaces::name_with_suffix(node, interfaces::BMC);
    Some(Value::from_pairs([("address", address.to_string()), ("hostname", hostname)]))
}

/// Returns the values that a network has.
fn fields(network: &Interface) -> BTreeMap<&'static str, Value> {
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
