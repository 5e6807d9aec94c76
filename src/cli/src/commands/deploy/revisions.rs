//! `collective deploy --revisions`: shows the assigned, running and last good revisions of nodes.

use std::collections::BTreeMap;

use collective_api::answers::{NodeRevisions, Revision, Revisions};
use collective_api::call;
use serde_json::json;

use crate::context::{Context, Failure, OWN_COPY};
use crate::format::{fold_for_people, table};
use crate::render::shortened;
use crate::timeouts::MANY_TIMEOUT;

/// The JSON keys of the columns.
const KEYS: [&str; 4] = ["assigned", "running", "good", "reason"];

/// Returns the values of a node for [`KEYS`].
fn columns(node: &NodeRevisions) -> [Option<String>; 4] {
    let text = |revision: &Option<Revision>| revision.as_ref().map(Revision::to_string);
    [text(&node.assigned), text(&node.running), text(&node.last_good), node.reason.clone()]
}

/// Returns the nodes that have the same columns.
fn grouped(found: &Revisions) -> BTreeMap<[Option<String>; 4], String> {
    let mut groups: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for node in &found.nodes {
        groups.entry(columns(node)).or_default().push(node.node.as_str());
    }
    groups.into_iter().map(|(values, nodes)| (values, shortened(&fold_for_people(nodes)))).collect()
}

pub(super) fn show(cx: &mut Context<'_, '_>, nodes: Option<String>) -> Result<u8, Failure> {
    let found = cx.call(call::Revisions { nodes }, MANY_TIMEOUT)?;
    if found.stale {
        cx.note_stale(None, OWN_COPY)?;
    }
    let mut rows = Vec::new();
    for (values, nodes) in grouped(&found) {
        rows.push([nodes].into_iter().chain(values.map(|value| value.unwrap_or_else(|| "-".to_owned()))).collect());
    }
    let text = table(cx.header.then_some(&["NODES", "ASSIGNED", "RUNNING", "LAST GOOD", "REASON"]), rows);

    let mut nodes = BTreeMap::new();
    for node in &found.nodes {
        nodes.insert(node.node.as_str(), BTreeMap::from_iter(KEYS.into_iter().zip(columns(node))));
    }
    cx.print_document(&json!({ "schema": "collective.revisions/1", "stale": found.stale, "nodes": nodes }), &text)?;
    Ok(0)
}

/// Prints a note for the nodes that have booted, and whose revisions differ from each other or from the newest one.
pub(super) fn note_differences(cx: &mut Context<'_, '_>, nodes: Option<String>) -> Result<(), Failure> {
    let Some(found) = cx.call_or_warn(call::Revisions { nodes }, MANY_TIMEOUT, "the revisions")? else { return Ok(()) };
    let mut nodes_by_reason: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for node in found.nodes.iter().filter(|node| node.assigned.is_some() && node.running.is_some()) {
        if let Some(reason) = &node.reason {
            nodes_by_reason.entry(reason).or_default().push(node.node.as_str());
        }
    }
    if nodes_by_reason.is_empty() {
        return Ok(());
    }

    for (reason, nodes) in nodes_by_reason {
        cx.note(format!("{}: {reason}", shortened(&fold_for_people(nodes))))?;
    }
    cx.note("to list their assigned, running and last good revisions: collective deploy --revisions")
}
