//! `collective release`: ends reservations of nodes.

use clap::Args;
use collective_api::{Request, call};

use crate::context::{Context, Failure};
use crate::timeouts::MANY_TIMEOUT;

#[derive(Debug, Args)]
#[command(arg = crate::options::yes_flag())]
pub(crate) struct ReleaseArgs {
    /// Nodes to operate on
    noderange: String,
    /// Also release the reservations of other users
    #[arg(long)]
    anyway: bool,
}

/// Ends reservations.
pub(crate) fn run(cx: &mut Context<'_, '_>, args: ReleaseArgs) -> Result<u8, Failure> {
    cx.change(&Request::Release(call::Release { nodes: args.noderange, anyway: args.anyway }), MANY_TIMEOUT)
}
