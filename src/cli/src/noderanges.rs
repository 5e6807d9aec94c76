//! Resolves noderanges through the daemon, and prints lists of nodes.

use collective_api::{ErrorCode, ManagerStatus, Nodes, Response, call};
use collective_nodes::noderange::{fold, with_dashes};
use collective_nodes::schema;
use collective_types::count::count;
use collective_types::name::NodeName;

use crate::context::{ANSWER_TIMEOUT, Context, Failure, refuse};
use crate::format::fold_for_people;
use crate::render::{Form, shortened};

/// The maximum length of a folded noderange in a note.
const SHOWN_MAX: usize = 60;

/// Returns the nodes of a noderange, and when they got their names.
pub(crate) fn expand(cx: &mut Context<'_, '_>, noderange: &str) -> Result<Nodes, Failure> {
    cx.call(call::Expand { expression: noderange.to_owned(), stale: false }, ANSWER_TIMEOUT)
}

/// Returns whether a word is a valid noderange, according to the daemon. This is for hints.
pub(crate) fn is_noderange(cx: &mut Context<'_, '_>, word: &str) -> bool {
    look_up(cx, word).is_some()
}

/// Returns whether a word is the name of a node, according to the daemon. This is for hints.
pub(crate) fn is_node(cx: &mut Context<'_, '_>, word: &str) -> bool {
    look_up(cx, word).is_some_and(|found| found.nodes.iter().any(|node| node.as_str() == word))
}

fn look_up(cx: &mut Context<'_, '_>, word: &str) -> Option<Nodes> {
    // An assignment may hold a secret, and would pass for a condition.
    if word.contains('=') {
        return None;
    }
    cx.call_optional(call::Expand { expression: word.to_owned(), stale: true }, ANSWER_TIMEOUT)
}

/// Like [`expand`], without the nodes that actions and deployments skip.
pub(crate) fn expand_machines(cx: &mut Context<'_, '_>, noderange: &str) -> Result<Nodes, Failure> {
    expand(cx, noderange).map(Nodes::into_machines)
}

/// Returns a noderange without the nodes that actions and deployments skip. It is unchanged if there are none, or if it
/// is invalid: the next request reports that.
pub(crate) fn machine_range(cx: &mut Context<'_, '_>, noderange: &str) -> Result<String, Failure> {
    match cx.call_in_advance(call::Expand { expression: noderange.to_owned(), stale: false })? {
        Some(found) if !found.not_machines.is_empty() => Ok(found.into_machines().folded),
        _ => Ok(noderange.to_owned()),
    }
}

/// Returns a noderange of these nodes.
pub(crate) fn range_of<'a>(nodes: impl IntoIterator<Item = &'a NodeName>) -> String {
    fold(nodes.into_iter().map(NodeName::as_str))
}

/// Returns the nodes of a noderange.
pub(crate) fn nodes_of(cx: &mut Context<'_, '_>, noderange: &str) -> Result<Vec<NodeName>, Failure> {
    Ok(expand(cx, noderange)?.nodes)
}

/// Returns what is known about the manager of a node, and whether that may be outdated.
pub(crate) fn manager_of(cx: &mut Context<'_, '_>, node: &NodeName) -> Result<(ManagerStatus, bool), Failure> {
    let request = call::Managers { nodes: Some(node.to_string()), why: false };
    let found = cx.call(request, ANSWER_TIMEOUT)?;
    let is_stale = found.stale;
    let found = found.nodes.into_iter().find(|found| found.node == *node);
    Ok((
        found.ok_or_else(|| {
            refuse(ErrorCode::NotFound, format!("{node} is a group, not a node"), "specify a single node")
        })?,
        is_stale,
    ))
}

/// Prints the names of nodes; on one line if there is a delimiter.
pub(crate) fn print_nodes(cx: &mut Context<'_, '_>, found: Nodes, delimiter: Option<String>) -> Result<(), Failure> {
    let Some(delimiter) = delimiter else { return cx.print(&Response::Nodes(found), Form::Plain) };
    let names: Vec<_> = found.nodes.iter().map(NodeName::as_str).collect();
    cx.print_text(&format!("{}\n", names.join(&delimiter)))
}

/// Prints which nodes a single name stands for, unless it is the node with that name.
pub(crate) fn note_expansion(cx: &mut Context<'_, '_>, name: &str, verb: &str) -> Result<(), Failure> {
    note_selection(cx, name, verb, false)
}

/// Like [`note_expansion`] for an action. It also names the nodes that the action skips.
pub(crate) fn note_machines(cx: &mut Context<'_, '_>, name: &str) -> Result<(), Failure> {
    note_selection(cx, name, "selects", true)
}

fn note_selection(cx: &mut Context<'_, '_>, name: &str, verb: &str, is_action: bool) -> Result<(), Failure> {
    let Ok(node) = NodeName::new(name) else { return Ok(()) };
    let request = call::Expand { expression: name.to_owned(), stale: true };
    let Some(mut found) = cx.call_in_advance(request)? else { return Ok(()) };
    if found.nodes.is_empty() || found.nodes == [node] {
        return Ok(());
    }
    let mut skipped = String::new();
    if is_action && !found.not_machines.is_empty() {
        let names = fold_for_people(found.not_machines.iter().map(NodeName::as_str));
        skipped = format!("; skipped, because not a machine: {}", shortened(&names));
        found = found.into_machines();
    }
    cx.note(format!("{name} {verb} {}{skipped}", counted(&found)))
}

/// Prints which nodes a noderange selects if it looks like an assignment, as it does when the nodes were left out.
pub(crate) fn note_condition(cx: &mut Context<'_, '_>, noderange: &str) -> Result<(), Failure> {
    let Some((name, value)) = noderange.split_once('=') else { return Ok(()) };
    let name = schema::resolve(name);
    if !schema::is_known(name) || schema::is_sealed(name) || value.starts_with(['=', '~']) {
        return Ok(());
    }
    let request = call::Expand { expression: noderange.to_owned(), stale: true };
    let Some(found) = cx.call_in_advance(request)? else { return Ok(()) };
    cx.note(format!("{noderange} is the noderange, not an assignment, and selects {}", counted(&found)))
}

/// Returns the number of nodes, and their names if those are short.
fn counted(found: &Nodes) -> String {
    let number = count(found.nodes.len(), "node");
    if (1..=SHOWN_MAX).contains(&found.folded.len()) {
        format!("{number}: {}", with_dashes(&found.folded))
    } else {
        number
    }
}
