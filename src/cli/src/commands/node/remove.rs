//! `collective node remove`: removes nodes, after a confirmation if they are many.

use clap::Args;
use collective_api::Request;

use crate::changes::change_many;
use crate::context::{Context, Failure};
use crate::noderanges::note_expansion;
use crate::prompts::confirm_node_limit;

#[derive(Debug, Args)]
pub(crate) struct RemoveArgs {
    /// The nodes; @GROUP means the group even if a node has the same name
    noderange: String,
    /// Only show what would change
    #[arg(long)]
    dry_run: bool,
    /// Remove the nodes of a group, or more than 500, without asking
    #[arg(short, long)]
    yes: bool,
    /// Ask before removing more nodes than this
    #[arg(short, long, value_name = "N")]
    maxnodes: Option<usize>,
}

/// Removes nodes.
pub(crate) fn run(cx: &mut Context<'_, '_>, args: RemoveArgs) -> Result<u8, Failure> {
    let RemoveArgs { noderange: nodes, dry_run, yes, maxnodes } = args;
    let is_allowed = yes || !dry_run && confirm_node_limit(cx, maxnodes, &nodes)?;
    let code = change_many(cx, |yes| Request::RemoveNodes { nodes: nodes.clone(), dry_run, yes }, is_allowed)?;
    if !dry_run {
        // The name of a node also hid the group with the same name.
        note_expansion(cx, &nodes, "now means")?;
    }
    Ok(code)
}
