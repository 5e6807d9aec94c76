//! `collective range`: expands, folds or counts noderanges.

use clap::{Args, Subcommand};
use collective_api::{ErrorCode, Nodes, Response, call};
use collective_nodes::noderange;
use collective_types::name::NodeName;

use crate::context::{ANSWER_TIMEOUT, Context, Failure};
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
}

/// Expands, folds or counts a noderange.
pub(crate) fn run(cx: &mut Context<'_, '_>, action: RangeAction) -> Result<u8, Failure> {
    let (args, form) = match action {
        RangeAction::Expand(args) => (args, Form::Plain),
        RangeAction::Fold(args) => (args, Form::Folded),
        RangeAction::Count(args) => (args, Form::Count),
    };
    let (expression, stale) = (args.expressions.join(","), args.stale);
    match cx.call(call::Expand { expression: expression.clone(), stale }, ANSWER_TIMEOUT) {
        // Names that are not nodes, for example from a log, can be folded too, as `nodeset -f` does.
        Err(Failure::Refused(refusal)) if refusal.code == ErrorCode::NotFound && form == Form::Folded => {
            let names = typed_names(cx, &expression, stale)?.ok_or(refusal)?;
            cx.note("some of these names are not nodes; folding them as given")?;
            let folded = noderange::fold_blocks(names.iter().map(NodeName::as_str));
            cx.print(&Response::Nodes(Nodes { nodes: names, folded, ..Nodes::default() }), form)?;
        }
        answer => {
            let mut found = Nodes { named_at: None, ..answer? };
            if form == Form::Folded {
                found.folded = noderange::fold_blocks(found.nodes.iter().map(NodeName::as_str));
            }
            cx.print(&Response::Nodes(found), form)?;
        }
    }
    Ok(0)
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
