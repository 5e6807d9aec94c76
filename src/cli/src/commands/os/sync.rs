//! `collective os sync`: has the managers of running nodes send them their overlays and secrets.

use clap::Args;
use collective_api::{DIFF_ACTION, Request, SYNC_ACTION, call};

use crate::commands::run::{ActionCall, RolloutOptions, Run, RunOptions};
use crate::context::{Context, Failure};
use crate::options::Format;
use crate::timeouts::MANY_TIMEOUT;

#[derive(Debug, Args)]
#[command(after_help = "\
Each node gets the overlays of its assigned revision. With --canary, --max-failures, --before, --check
or --after, it is first assigned the newest overlays, including staged ones.

With --dry-run, it logs in to each node and shows which of its files would change.")]
pub(crate) struct SyncArgs {
    #[command(flatten)]
    run_options: RunOptions,
    /// Trust the machines that are at the nodes' addresses now: their reported host keys, and their TPMs
    #[arg(long)]
    trust: bool,
    /// Remove the files that no overlay has any more, or restore those that they had replaced
    #[arg(long)]
    prune: bool,
    /// Nodes to update
    noderange: String,
    #[command(flatten)]
    rollout: RolloutOptions,
}

pub(super) fn run(cx: &mut Context<'_, '_>, args: SyncArgs) -> Result<u8, Failure> {
    let order = ActionCall::new(&args.noderange, SYNC_ACTION, [if args.prune { "prune" } else { "all" }]);
    let Some(mut run) = Run::allow(cx, args.run_options.with_rollout(args.rollout), &order)? else {
        return print_changes(cx, &args.noderange);
    };
    if args.trust {
        let nodes = run.nodes(cx, &args.noderange)?;
        let nodes = collective_nodes::noderange::fold(nodes.iter().map(|node| node.as_str()));
        cx.request(&Request::TrustHostKeys(call::TrustHostKeys { nodes }), MANY_TIMEOUT)?;
    }
    let ran = run.ask(cx, &order)?;
    run.finish(cx, &ran)
}

/// Prints what a sync would change on each node. For scripts, the action's own results have it.
fn print_changes(cx: &mut Context<'_, '_>, noderange: &str) -> Result<u8, Failure> {
    if !matches!(cx.format, Format::Table | Format::Wide) {
        return Ok(0);
    }
    let order = ActionCall::new(noderange, DIFF_ACTION, None::<String>);
    if let Some(mut run) = Run::allow(cx, RunOptions::default(), &order)? {
        let ran = run.ask(cx, &order)?;
        // A node that cannot be compared is named, but does not make the preview fail.
        run.finish(cx, &ran)?;
    }
    Ok(0)
}
