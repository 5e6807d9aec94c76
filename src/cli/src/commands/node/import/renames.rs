//! Renames the nodes that an inventory lists under new names, so that they keep their attributes, secrets and history.

use std::collections::BTreeSet;

use collective_api::{Done, Target, call};
use collective_inventory::{Inventory, Rename};
use collective_nodes::attributes::EVERYTHING;
use collective_nodes::identity::{self, IdentityIndex};
use collective_types::count::count;
use collective_types::name::NodeName;

use super::{IMPORT_TIMEOUT, ImportArgs, can_ask, confirm};
use crate::context::{Context, Failure};

/// Shows the renames, and returns those to be made: all after a confirmation, and in a script those of nodes that
/// `--prune` would otherwise remove.
pub(super) fn plan(
    cx: &mut Context<'_, '_>,
    args: &ImportArgs,
    inventory: &Inventory,
    pruned: &[NodeName],
) -> Result<Vec<Rename>, Failure> {
    let mut renames = find(cx, inventory)?;
    renames.iter().try_for_each(|rename| cx.note(&rename.to_string()))?;
    let found = renames.len();
    if found == 0 || args.new_only {
        return Ok(Vec::new());
    }
    if args.yes {
        return Ok(renames);
    }
    if can_ask(cx, args) {
        let question = format!("Rename {}, keeping attributes, secrets and history?", count(found, "node"));
        return Ok(if args.dry_run || confirm(cx, args, &question)? { renames } else { Vec::new() });
    }
    renames.retain(|rename| pruned.contains(&rename.from));
    if renames.len() < found {
        cx.note(
            "! known machines are imported as additional nodes; with -y, their existing nodes are renamed instead",
        )?;
    }
    Ok(renames)
}

fn find(cx: &mut Context<'_, '_>, inventory: &Inventory) -> Result<Vec<Rename>, Failure> {
    if !inventory.has_identities() {
        return Ok(Vec::new());
    }
    let stored: BTreeSet<_> =
        cx.call(call::ListNodes { nodes: None, stale: false }, IMPORT_TIMEOUT)?.nodes.into_iter().collect();
    let common = stored.iter().filter(|node| inventory.nodes.contains_key(*node)).count();
    if common == stored.len() || common == inventory.nodes.len() {
        return Ok(Vec::new());
    }
    let (target, names) = (Target::Nodes(EVERYTHING.to_owned()), identity::PATTERNS.map(str::to_owned).to_vec());
    let mut index = IdentityIndex::default();
    for found in cx.call(call::Attributes { target, names, blame: false, stale: false }, IMPORT_TIMEOUT)?.nodes {
        let values = found.attributes.iter().filter_map(|(name, it)| Some((name.as_str(), it.value.as_deref()?)));
        if let Ok(node) = NodeName::new(&found.node) {
            index.insert(&node, identity::keys_of(values));
        }
    }
    Ok(inventory.renames(&index, |node| stored.contains(node)))
}

/// Renames the nodes. Each is reported at once, because the import may still fail.
pub(super) fn apply(cx: &mut Context<'_, '_>, renames: &[Rename]) -> Result<(), Failure> {
    for Rename { from, to, .. } in renames {
        let done = cx.call(call::RenameNode { node: from.clone(), to: to.clone() }, IMPORT_TIMEOUT)?;
        [&done.message].into_iter().chain(&done.notes).try_for_each(|line| cx.note(line))?;
    }
    Ok(())
}

/// Adds the renames to the result of the import.
pub(super) fn report(renames: &[Rename], done: &mut Done) {
    if renames.is_empty() {
        return;
    }
    done.changes.extend(renames.iter().map(|Rename { from, to, .. }| format!("node {from}: renamed to {to}")));
    let renamed =
        format!("{} {}", count(renames.len(), "node"), if done.dry_run { "would be renamed" } else { "renamed" });
    done.message = if done.changed == Some(false) { renamed } else { format!("{renamed}; {}", done.message) };
    done.changed = Some(true);
}
