//! `collective node import --prune`: removes the nodes that the inventory no longer lists.

use std::collections::BTreeSet;

use collective_api::change_line::{Change, ChangeLine};
use collective_api::text::undo_note;
use collective_api::{Done, ErrorCode, NODES_UNASKED_MAX, Reservation, Target, call};
use collective_inventory::Inventory;
use collective_nodes::attributes::{EVERYTHING, GROUPS};
use collective_types::count::count;
use collective_types::name::{GroupName, NodeName};

use super::{IMPORT_TIMEOUT, ImportArgs, can_ask, confirm};
use crate::context::{Context, Failure, refuse};
use crate::format::fold_for_people;
use crate::text::shown;

/// The number of nodes that a script may remove even if they are most of their groups.
const FEW: usize = 10;

/// The nodes that an inventory lacks, in its groups or in the noderange of `--prune`.
#[derive(Default)]
pub(super) struct Missing {
    pub(super) nodes: Vec<NodeName>,
    /// The number of all nodes there.
    among: usize,
}

impl Missing {
    pub(super) fn of(cx: &mut Context<'_, '_>, args: &ImportArgs, inventory: &Inventory) -> Result<Self, Failure> {
        let Some(noderange) = &args.prune else { return Ok(Self::default()) };
        let mut nodes = if noderange.is_empty() { in_groups(cx, inventory)? } else { expand(cx, noderange)? };
        let among = nodes.len();
        nodes.retain(|node| !inventory.nodes.contains_key(node));
        Ok(Self { nodes, among })
    }
}

/// Returns the words of `--prune` that may be groups. The nodes of the file leave them unless it lists them there.
pub(super) fn named_groups(args: &ImportArgs) -> Vec<String> {
    let words = args.prune.iter().flat_map(|noderange| noderange.split(','));
    words.filter(|word| *word != EVERYTHING && GroupName::new(word).is_ok()).map(str::to_owned).collect()
}

/// Lists and returns the nodes to remove. Prompts on a terminal. A script proceeds unless the file appears incomplete.
pub(super) fn plan(
    cx: &mut Context<'_, '_>,
    args: &ImportArgs,
    inventory: &Inventory,
    Missing { nodes: mut gone, among }: Missing,
) -> Result<Vec<NodeName>, Failure> {
    if !gone.is_empty() && !args.anyway {
        keep_reserved(cx, args, &mut gone)?;
    }
    if gone.is_empty() {
        return Ok(gone);
    }
    let nodes = count(gone.len(), "node");
    cx.note(&format!(
        "to be removed because they are missing from the file: {nodes}: {}",
        fold_for_people(gone.iter().map(NodeName::as_str))
    ))?;
    let doubt = if inventory.is_partial {
        Some("the file has rows without a node name, or is only one page of a longer list".to_owned())
    } else {
        let are_many = gone.len() > NODES_UNASKED_MAX || gone.len() > FEW && gone.len() * 2 > among;
        (are_many || inventory.nodes.is_empty()).then(|| format!("the file lacks {} of {among} nodes", gone.len()))
    };
    let question =
        doubt.as_ref().map_or_else(|| format!("Remove {nodes}?"), |doubt| format!("Remove {nodes}, although {doubt}?"));
    if args.yes || args.dry_run || if can_ask(cx, args) { confirm(cx, args, &question)? } else { doubt.is_none() } {
        return Ok(gone);
    }
    let message =
        format!("{nodes} would be removed{}", doubt.map(|doubt| format!(", but {doubt}")).unwrap_or_default());
    Err(refuse(ErrorCode::NeedsForce, message, "nothing was changed; confirm with -y, or import without --prune"))
}

/// Takes the reserved nodes off the list, unless the user confirms their removal.
fn keep_reserved(cx: &mut Context<'_, '_>, args: &ImportArgs, gone: &mut Vec<NodeName>) -> Result<(), Failure> {
    let nodes = Some(collective_nodes::noderange::fold(gone.iter().map(NodeName::as_str)));
    for reserved in cx.call(call::Machines { nodes, each: false }, IMPORT_TIMEOUT)?.summary.reserved {
        let Reservation { by, reason, .. } = &reserved.reservation;
        let what = format!("{}: missing from the file, but reserved by {by} ({reason})", reserved.folded);
        if args.yes
            || args.dry_run
            || !can_ask(cx, args)
            || !confirm(cx, args, &format!("{}. Remove anyway?", shown(&what)))?
        {
            cx.note(&format!("! {what}; not removed without --anyway"))?;
            let kept: BTreeSet<_> = expand(cx, &reserved.folded)?.into_iter().collect();
            gone.retain(|node| !kept.contains(node));
        }
    }
    Ok(())
}

/// Returns the nodes that are listed in groups of the inventory.
fn in_groups(cx: &mut Context<'_, '_>, inventory: &Inventory) -> Result<Vec<NodeName>, Failure> {
    if inventory.groups.is_empty() {
        let hint = "--prune=NODERANGE removes those of these nodes that are not in the file; preview it with --dry-run";
        return Err(refuse(
            ErrorCode::Usage,
            "--prune applies to the groups in the file, but the file defines none",
            hint,
        ));
    }
    let target = Target::Nodes(EVERYTHING.to_owned());
    let request = call::Attributes { target, names: vec![GROUPS.to_owned()], blame: false, stale: false };
    let found = cx.call(request, IMPORT_TIMEOUT)?.nodes;
    let groups: BTreeSet<&str> =
        inventory.groups.iter().map(GroupName::as_str).filter(|name| *name != EVERYTHING).collect();
    let within = found.into_iter().filter(|node| {
        let mut listed =
            node.attributes.values().filter_map(|found| found.value.as_deref()).flat_map(|list| list.split(','));
        listed.any(|group| groups.contains(group.trim()))
    });
    Ok(within.filter_map(|node| NodeName::new(&node.node).ok()).collect())
}

fn expand(cx: &mut Context<'_, '_>, noderange: &str) -> Result<Vec<NodeName>, Failure> {
    Ok(cx.call(call::Expand { expression: noderange.to_owned(), stale: false }, IMPORT_TIMEOUT)?.nodes)
}

/// Removes nodes, as a change of its own. Returns the answer, if there are any.
pub(super) fn remove(cx: &mut Context<'_, '_>, nodes: &[NodeName], dry_run: bool) -> Result<Option<Done>, Failure> {
    if nodes.is_empty() {
        return Ok(None);
    }
    let nodes = collective_nodes::noderange::fold(nodes.iter().map(NodeName::as_str));
    // This labels the removal separately in the audit log and the history.
    cx.set_command("node import --prune: remove");
    let mut done = cx.call(call::RemoveNodes { nodes, dry_run, yes: true }, IMPORT_TIMEOUT)?;
    done.changes.retain(|line| ChangeLine::parse(line).is_some_and(|line| line.change == Change::Removed));
    if let Some(change) = &done.change {
        // The import is another change, with a note of its own.
        done.notes.retain(|note| *note != undo_note(change));
        done.notes.push(format!("to undo the removal: collective attrib undo --change {change}"));
    }
    Ok(Some(done))
}
