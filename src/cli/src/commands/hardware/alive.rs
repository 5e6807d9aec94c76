//! `collective alive`: reports which nodes answer on the network.

use std::num::NonZeroUsize;

use clap::Args;

use super::{MachineArgs, act};
use crate::commands::run::{ActionCall, Run};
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
    let AliveArgs { machines, count: count @ Some(_) } = args else { return act(cx, "alive", args.machines) };
    let order = ActionCall::new(&machines.noderange, "alive", machines.word);
    let Some(mut run) = Run::allow(cx, machines.run_options, &order)? else { return Ok(0) };
    let orders = run.nodes(cx, &order.nodes)?.into_iter().map(|node| (node, Ok(order.arguments.clone()))).collect();
    let ran = run.ask_each(cx, &order.action, orders, count)?;
    run.finish(cx, &ran)
}
