//! `collective alive`: reports which nodes answer on the network.

use std::num::NonZeroUsize;

use clap::Args;

use super::{MachineArgs, act};
use crate::context::{Context, Failure};

/// The arguments of `collective alive`.
#[derive(Debug, Args)]
pub(crate) struct AliveArgs {
    #[command(flatten)]
    machines: MachineArgs,
    /// Ping at most N nodes at a time
    #[arg(short, long, value_name = "N")]
    count: Option<NonZeroUsize>,
}

/// Pings nodes from their managers.
pub(crate) fn alive(cx: &mut Context<'_, '_>, args: AliveArgs) -> Result<u8, Failure> {
    let AliveArgs { mut machines, count } = args;
    machines.run_options.count = count;
    act(cx, "alive", machines)
}
