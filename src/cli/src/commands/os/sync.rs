//! `collective os sync`: has the managers of running nodes send them their overlays and secrets.

use clap::Args;
use collective_api::{Request, SYNC_ACTION};

use crate::commands::run::{ActionCall, Run, RunOptions};
use crate::context::{Context, Failure};
use crate::timeouts::MANY_TIMEOUT;

#[derive(Debug, Args)]
pub(crate) struct SyncArgs {
    #[command(flatten)]
    run_options: RunOptions,
    /// Trust the host keys that the nodes have reported, after boots that the collective did not start
    #[arg(long)]
    trust: bool,
    /// Nodes to update
    noderange: String,
}

pub(super) fn run(cx: &mut Context<'_, '_>, args: SyncArgs) -> Result<u8, Failure> {
    let order = ActionCall::new(&args.noderange, SYNC_ACTION, ["all"]);
    let Some(mut run) = Run::allow(cx, args.run_options, &order)? else { return Ok(0) };
    if args.trust {
        let nodes = run.nodes(cx, &args.noderange)?;
        let nodes = collective_nodes::noderange::fold(nodes.iter().map(|node| node.as_str()));
        cx.request(&Request::TrustHostKeys { nodes }, MANY_TIMEOUT)?;
    }
    let ran = run.ask(cx, &order)?;
    run.finish(cx, &ran)
}
