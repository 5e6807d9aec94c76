//! Imports Warewulf's `nodes.conf` and the output of `wwctl node export`. Profiles become groups with attributes.

use std::collections::BTreeMap;

use collective_nodes::attributes::GROUPS;

use super::InventoryError;
use super::builder::InventoryBuilder;
use super::records::Records;
use super::tree::{Tree, Value};

const PROFILES: &str = "nodeprofiles";

/// Returns whether a document is of Warewulf: it has profiles, or nodes that follow some.
pub(super) fn is_one(tree: &Tree<'_>) -> bool {
    let nodes = tree.get("nodes").unwrap_or_else(|| tree.clone()).entries();
    tree.get(PROFILES).is_some()
        || nodes.iter().any(|(_, node)| node.get("profiles").is_some_and(|list| list.is_list()))
}

/// Reads nodes and profiles.
///
/// # Errors
/// [`InventoryError`] if there are too many nodes.
pub(super) fn read(tree: &Tree<'_>, builder: &mut InventoryBuilder) -> Result<(), InventoryError> {
    builder.taken_for("Warewulf nodes and profiles", false);
    let (reading, profiles) = (builder.reading.clone(), tree.get(PROFILES));
    let mut records = Records::new(&reading);
    records.table.format = Some(&[("profiles", GROUPS)]);
    let mut nested = BTreeMap::new();
    for (name, profile) in profiles.iter().flat_map(Tree::entries) {
        nested.insert(name.to_string(), profiles_of(&profile));
        records.add(&(Some(name), with_profiles(&profile, Vec::new())));
    }
    records.table.rows.iter_mut().for_each(|row| row.is_group = true);
    let nodes = tree.get("nodes").or_else(|| profiles.is_none().then(|| tree.clone()));
    for (name, node) in nodes.iter().flat_map(Tree::entries) {
        records.add(&(Some(name), with_profiles(&node, by_precedence(profiles_of(&node), &nested))));
    }
    if profiles.is_some() || tree.get("nodes").is_some() {
        let others = tree.entries().into_iter().filter(|(name, _)| name != PROFILES && name != "nodes");
        records.table.skipped.extend(others.map(|(name, _)| name.into_owned()));
    }
    records.table.read(builder)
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
        entries.push(("profiles".into(), tree.with(Value::List(items))));
    }
    tree.with(Value::Map(entries))
}

/// Returns all profiles of a node, the one that wins first. In Warewulf the last one wins, the profiles of a profile
/// follow it, and `~NAME` removes one.
fn by_precedence(mut pending: Vec<String>, nested: &BTreeMap<String, Vec<String>>) -> Vec<String> {
    let mut profiles: Vec<String> = Vec::new();
    pending.reverse();
    while let Some(name) = pending.pop() {
        if !profiles.contains(&name) {
            pending.extend(nested.get(&name).into_iter().flatten().rev().cloned());
            profiles.push(name);
        }
    }
    let is_kept = |name: &&String| !name.starts_with('~') && !profiles.contains(&format!("~{name}"));
    profiles.iter().rev().filter(is_kept).cloned().collect()
}
