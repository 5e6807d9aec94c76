//! `collective move`: sets the preferred manager of nodes.

use clap::Args;
use collective_api::{Request, call};

use crate::context::{Context, Failure, member};
use crate::timeouts::WRITE_TIMEOUT;

#[derive(Debug, Args)]
pub(crate) struct MoveArgs {
    /// Nodes to operate on
    noderange: String,
    /// The member that should manage them
    #[arg(long, value_name = "MEMBER")]
    to: String,
    /// Show what would change without changing anything
    #[arg(long)]
    dry_run: bool,
    /// Do not ask if an address would be duplicated or change
    #[arg(short, long)]
    yes: bool,
}

/// Sets the preferred manager.
pub(crate) fn run(cx: &mut Context<'_, '_>, args: MoveArgs) -> Result<u8, Failure> {
    let MoveArgs { noderange: nodes, to, dry_run, .. } = args;
    let request = Request::Move(call::Move { nodes, to: member(&to)?, dry_run });
    cx.change(&request, WRITE_TIMEOUT)
}
