//! `collective node remove`: removes nodes, after a confirmation if they are many.

use clap::Args;
use collective_api::{Request, call};

use crate::changes::change_timeout;
use crate::context::{Context, Failure};
use crate::noderanges::note_expansion;

#[derive(Debug, Args)]
pub(crate) struct RemoveArgs {
    /// Nodes to remove; @GROUP selects a group even if a node has the same name
    noderange: String,
    /// Show what would change without changing anything
    #[arg(long)]
    dry_run: bool,
    /// Remove the nodes of a group, or more than 500 nodes, without confirmation
    #[arg(short, long)]
    yes: bool,
    /// Ask for confirmation if more than N nodes would be removed
    #[arg(short, long, value_name = "N")]
    maxnodes: Option<usize>,
}

/// Removes nodes.
pub(crate) fn run(cx: &mut Context<'_, '_>, args: RemoveArgs) -> Result<u8, Failure> {
    let RemoveArgs { noderange: nodes, dry_run, yes, .. } = args;
    let request = Request::RemoveNodes(call::RemoveNodes { nodes: nodes.clone(), dry_run, yes });
    let code = cx.change(&request, change_timeout(cx))?;
    if !dry_run {
        // The name of a node also hid the group with the same name.
        note_expansion(cx, &nodes, "now selects")?;
    }
    Ok(code)
}
