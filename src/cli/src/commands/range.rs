//! `collective range`: expands, folds or counts noderanges.

use std::collections::BTreeSet;

use clap::{Args, Subcommand};
use collective_api::{ErrorCode, Nodes, Note, Response, call};
use collective_nodes::noderange;
use collective_types::name::NodeName;

use crate::context::{ANSWER_TIMEOUT, Context, Failure, OWN_COPY, refuse};
use crate::format::fold_for_people;
use crate::render::Form;

#[derive(Debug, Subcommand)]
pub(crate) enum RangeAction {
    /// Print the nodes, one per line
    Expand(RangeArgs),
    /// Print the nodes as one compact noderange
    Fold(RangeArgs),
    /// Print the number of nodes
    Count(RangeArgs),
}

#[derive(Debug, Args)]
pub(crate) struct RangeArgs {
    /// One or more noderanges; the result is their union
    #[arg(required = true, value_name = "NODERANGE")]
    expressions: Vec<String>,
    /// Without quorum, read this member's local copy, which may be out of date
    #[arg(long)]
    stale: bool,
    /// Accept only names and ranges of names, and skip those that are not nodes
    #[arg(long)]
    skip_unknown: bool,
}

/// Expands, folds or counts a noderange.
pub(crate) fn run(cx: &mut Context<'_, '_>, action: RangeAction) -> Result<u8, Failure> {
    let (args, form) = match action {
        RangeAction::Expand(args) => (args, Form::Plain),
        RangeAction::Fold(args) => (args, Form::Folded),
        RangeAction::Count(args) => (args, Form::Count),
    };
    let (expression, stale) = (args.expressions.join(","), args.stale);
    if args.skip_unknown {
        let nodes = known_nodes(cx, &expression, stale)?;
        let folded = noderange::fold_blocks(nodes.iter().map(NodeName::as_str));
        cx.print(&Response::Nodes(Nodes { nodes, folded, ..Nodes::default() }), form)?;
        return Ok(0);
    }
    cx.check_exclusions(&expression, false)?;
    let expanded = cx.call(call::Expand { expression: expression.clone(), stale }, ANSWER_TIMEOUT);
    if expanded.as_ref().is_ok_and(|found| found.stale) {
        cx.note_stale(None, OWN_COPY)?;
    }
    match expanded {
        // Names that are not nodes, for example from a log, can be folded too, as `nodeset -f` does.
        Err(Failure::Refused(refusal)) if refusal.code == ErrorCode::NotFound && form == Form::Folded => {
            let names = typed_names(cx, &expression, stale)?.ok_or(refusal)?;
            cx.note("some of these names are not nodes; folding them as given")?;
            let folded = noderange::fold_blocks(names.iter().map(NodeName::as_str));
            cx.print(&Response::Nodes(Nodes { nodes: names, folded, ..Nodes::default() }), form)?;
        }
        answer => {
            let mut found = Nodes { named_at: None, not_machines: Vec::new(), ..answer? };
            if form == Form::Folded {
                found.folded = noderange::fold_blocks(found.nodes.iter().map(NodeName::as_str));
            }
            cx.print(&Response::Nodes(found), form)?;
        }
    }
    Ok(0)
}

/// Returns the nodes among a list of names from another program, and notes the other names.
fn known_nodes(cx: &mut Context<'_, '_>, expression: &str, stale: bool) -> Result<Vec<NodeName>, Failure> {
    let names = noderange::parse(expression).and_then(|parsed| noderange::expand_names(&parsed));
    let names =
        names.map_err(|error| refuse(ErrorCode::BadData, error.problem.to_string(), "use names such as n[1-4]"))?;
    let all = cx.call(call::ListNodes { nodes: None, stale }, ANSWER_TIMEOUT)?.nodes;
    let all: BTreeSet<_> = all.iter().map(NodeName::as_str).collect();
    let (known, unknown): (Vec<_>, Vec<_>) = names.iter().map(String::as_str).partition(|name| all.contains(name));
    if known.is_empty() {
        return Err(refuse(
            ErrorCode::NotFound,
            "none of these names is a node",
            "list the nodes: collective node list",
        ));
    }
    if !unknown.is_empty() {
        cx.note(Note::notice(format!("skipping names that are not nodes: {}", fold_for_people(unknown.into_iter()))))?;
    }
    Ok(known.into_iter().filter_map(|name| NodeName::new(name).ok()).collect())
}

/// Returns the names that an expression spells out; none if one of them is a group, because that stands for other
/// names.
fn typed_names(cx: &mut Context<'_, '_>, expression: &str, stale: bool) -> Result<Option<Vec<NodeName>>, Failure> {
    let names = noderange::parse(expression).and_then(|parsed| noderange::expand_names(&parsed)).unwrap_or_default();
    let names: Option<Vec<_>> = names.iter().map(|name| NodeName::new(name).ok()).collect();
    let found = cx.call(call::ListGroups { stale }, ANSWER_TIMEOUT)?;
    let is_group = |name: &NodeName| found.groups.iter().any(|group| group.group.as_str() == name.as_str());
    Ok(names.filter(|names| !names.is_empty() && !names.iter().any(is_group)))
}
