//! Imports Warewulf's `nodes.conf` and the output of `wwctl node export`. Profiles become groups with attributes.

mod layers;
mod settings;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::rc::Rc;

use collective_nodes::attributes::GROUPS;
use collective_nodes::schema;

use super::InventoryError;
use super::builder::{InventoryBuilder, Severity, cut};
use super::records::Records;
use super::tree::{Place, Tree, Value};

const PROFILES: &str = "nodeprofiles";
const NETWORKS: &str = "network devices";

/// Returns whether a document is of Warewulf: it has profiles, or nodes with profiles or network devices.
pub(super) fn is_one(tree: &Tree<'_>) -> bool {
    let nodes = tree.get("nodes").unwrap_or_else(|| tree.clone()).entries();
    tree.get(PROFILES).is_some()
        || nodes
            .iter()
            .any(|(_, node)| node.get(NETWORKS).is_some() || node.get("profiles").is_some_and(|list| list.is_list()))
}

/// Reads nodes and profiles.
///
/// # Errors
/// [`InventoryError`] if there are too many nodes.
pub(super) fn read(tree: &Tree<'_>, builder: &mut InventoryBuilder) -> Result<(), InventoryError> {
    builder.taken_for("Warewulf nodes and profiles", false);
    let (reading, profiles) = (builder.reading.clone(), tree.get(PROFILES));
    let mut records = Records::new(&reading, &builder.memory);
    records.table.format = Some(&[("profiles", GROUPS)]);
    let (mut nested, mut networks) = (BTreeMap::new(), BTreeMap::new());
    let mut layers = BTreeMap::new();
    let mut unused = settings::Unused::default();
    let mut applied = BTreeSet::new();
    for (name, profile) in profiles.iter().flat_map(Tree::entries) {
        nested.insert(name.to_string(), profiles_of(&profile));
        networks.extend(profile.get(NETWORKS).map(|found| (name.to_string(), found)));
        let attributes = settings::of_profile(&profile);
        records.add(&(Some(name.clone()), with_attributes(&with_profiles(&profile, Vec::new()), attributes.clone())));
        layers.insert(name.into_owned(), (profile, attributes));
    }
    records.table.rows.iter_mut().for_each(|row| row.is_group = true);
    let nodes = tree.get("nodes").or_else(|| profiles.is_none().then(|| tree.clone()));
    for (name, node) in nodes.iter().flat_map(Tree::entries) {
        let profiles = by_precedence(profiles_of(&node), &nested);
        let inherited: Vec<_> = profiles.iter().filter_map(|profile| networks.get(profile)).collect();
        let node = with_prefixes(&node, &inherited, &Place::TOP.key(&name, &node), builder);
        let own_layers: Vec<_> = profiles.iter().filter_map(|profile| layers.get(profile)).collect();
        let mut attributes =
            settings::of_node(&name, &node, own_layers.iter().map(|(profile, _)| profile), &mut unused);
        // An empty value hides what the node has removed, such as a partition, and would otherwise inherit.
        for attribute in own_layers.iter().flat_map(|(_, it)| it.keys()) {
            attributes.entry(attribute.clone()).or_default();
        }
        // Warewulf joins the lists of all profiles, and here the first group wins.
        attributes.retain(|name, value| own_layers.iter().find_map(|(_, it)| it.get(name)) != Some(value));
        applied.extend(profiles.iter().cloned());
        records.add(&(Some(name), with_attributes(&with_profiles(&node, profiles), attributes)));
    }
    for (name, (profile, _)) in layers.iter().filter(|(name, _)| !applied.contains(*name)) {
        settings::of_node(name, profile, [].iter(), &mut unused);
    }
    unused.paths.retain(|path| !records.maps(&path.join(".")));
    builder.report_unused(unused.into_names());
    if profiles.is_some() || tree.get("nodes").is_some() {
        for (name, other) in tree.entries().into_iter().filter(|(name, _)| name != PROFILES && name != "nodes") {
            records.add_shared(&name, &other);
            records.skip(name.into_owned());
        }
    }
    records.table.read(builder)
}

/// Returns a node whose addresses have the prefix lengths of their networks. `inherited` are the networks of its
/// profiles, the one that wins first.
fn with_prefixes<'a>(
    node: &Tree<'a>,
    inherited: &[&Tree<'a>],
    place: &Place<'_>,
    builder: &mut InventoryBuilder,
) -> Tree<'a> {
    let mut complete = |name: &str, network: &Tree<'a>, address: &Tree<'a>| {
        let address: IpAddr = address.text()?.parse().ok()?;
        let keys: &[&str] = if address.is_ipv4() { &["netmask", "prefix"] } else { &["prefixlen6"] };
        let mut layers = [network.clone()].into_iter().chain(inherited.iter().filter_map(|all| all.get(name)));
        let mask =
            layers.find_map(|layer| keys.iter().find_map(|key| layer.get(key)?.text().filter(|it| !it.is_empty())))?;
        if schema::address::read(&format!("{address}/{mask}")).is_none() {
            let message =
                format!("{:?} is not a netmask or prefix length; the address is imported without it", cut(&mask));
            builder.report(Severity::Note, place, message);
            return None;
        }
        let length = mask
            .parse::<Ipv4Addr>()
            .map_or_else(|_| mask.to_string(), |mask| mask.to_bits().leading_ones().to_string());
        Some(network.with(Value::Text(format!("{address}/{length}").into())))
    };
    replaced(node, |key, networks| {
        (key == NETWORKS).then(|| {
            replaced(networks, |name, network| {
                let is_address = |key: &str| ["ipaddr", "ipaddr6", "ip6addr"].contains(&key);
                Some(replaced(
                    network,
                    |key, value| if is_address(key) { complete(name, network, value) } else { None },
                ))
            })
        })
    })
}

/// Returns a map in which the values are replaced for which `replace` returns one. Any other value stays as it is.
fn replaced<'a>(tree: &Tree<'a>, mut replace: impl FnMut(&str, &Tree<'a>) -> Option<Tree<'a>>) -> Tree<'a> {
    let mut entries = tree.entries();
    for (key, value) in &mut entries {
        if let Some(new) = replace(key, value) {
            *value = new;
        }
    }
    if entries.is_empty() { tree.clone() } else { tree.with(Value::Map(entries.into())) }
}

fn with_attributes<'a>(tree: &Tree<'a>, attributes: BTreeMap<String, String>) -> Tree<'a> {
    let mut entries = tree.entries();
    entries.extend(attributes.into_iter().map(|(name, value)| (name.into(), tree.with(Value::Text(value.into())))));
    tree.with(Value::Map(entries.into()))
}

fn profiles_of(tree: &Tree<'_>) -> Vec<String> {
    tree.get("profiles").iter().flat_map(Tree::items).filter_map(|item| item.text()).map(String::from).collect()
}

/// Returns a node or profile with another list of profiles.
fn with_profiles<'a>(tree: &Tree<'a>, profiles: Vec<String>) -> Tree<'a> {
    let mut entries = tree.entries();
    entries.retain(|(name, _)| name != "profiles");
    if !profiles.is_empty() {
        let items = profiles.into_iter().map(|name| tree.with(Value::Text(name.into()))).collect();
        entries.push(("profiles".into(), tree.with(Value::List(Rc::new(items)))));
    }
    tree.with(Value::Map(entries.into()))
}

/// Returns all profiles of a node, the one that wins first. In Warewulf the last one wins, a profile overrides those
/// that it includes, and `~NAME` removes one.
fn by_precedence(listed: Vec<String>, nested: &BTreeMap<String, Vec<String>>) -> Vec<String> {
    enum Step {
        Expand(String),
        Apply(String),
    }

    let mut profiles: Vec<String> = Vec::new();
    let mut seen = BTreeSet::new();
    let mut pending: Vec<_> = listed.into_iter().rev().map(Step::Expand).collect();
    while let Some(step) = pending.pop() {
        match step {
            Step::Apply(name) => profiles.push(name),
            Step::Expand(name) if seen.insert(name.clone()) => {
                let included = nested.get(&name).into_iter().flatten();
                pending.push(Step::Apply(name));
                pending.extend(included.rev().cloned().map(Step::Expand));
            }
            Step::Expand(_) => {}
        }
    }
    let is_kept = |name: &&String| !name.starts_with('~') && !profiles.contains(&format!("~{name}"));
    profiles.iter().rev().filter(is_kept).cloned().collect()
}
