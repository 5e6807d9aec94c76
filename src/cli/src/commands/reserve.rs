//! `collective reserve`: reserves nodes against changes by other users, or lists the reservations.

use std::time::Duration;

use clap::Args;
use collective_api::{MachineSummary, Machines, Request, Response, call};
use collective_types::time::millis;

use crate::context::{ANSWER_TIMEOUT, Context, Failure};
use crate::options::{Format, duration};
use crate::render::Form;
use crate::reservations::running_changes;
use crate::timeouts::MANY_TIMEOUT;

/// The arguments of `collective reserve`.
#[derive(Debug, Args)]
#[command(after_help = "\
collective reserve rack7 --for 2h 'water leak, do not power on'

Until the reservation expires, other users cannot run actions that change these nodes unless they
add --anyway. With sudo, the reservation belongs to the invoking user. Without a reason, the command
lists the reservations and the running actions that change nodes.")]
#[command(arg = crate::options::yes_flag())]
pub(crate) struct ReserveArgs {
    /// Duration of the reservation, such as 2h or 3d
    #[arg(long = "for", value_name = "TIME", value_parser = duration, requires = "reason")]
    lasts: Option<Duration>,
    /// Nodes to reserve or list [default when listing: all]
    noderange: Option<String>,
    /// Reason, shown to other users
    #[arg(requires = "lasts")]
    reason: Vec<String>,
}

/// Reserves nodes, or lists their reservations.
pub(crate) fn run(cx: &mut Context<'_, '_>, args: ReserveArgs) -> Result<u8, Failure> {
    let ReserveArgs { lasts, noderange, reason } = args;
    if let (Some(lasts), Some(nodes)) = (lasts, noderange.clone()) {
        return cx.change(
            &Request::Reserve(call::Reserve { nodes, for_ms: millis(lasts), reason: reason.join(" ") }),
            MANY_TIMEOUT,
        );
    }
    let request = call::Machines { nodes: noderange.clone(), each: false };
    let found = cx.call(request, ANSWER_TIMEOUT)?;
    if found.stale || (noderange.is_none() && cx.unreachable_sites().is_some()) {
        cx.note_stale(None, "newer reservations may be missing")?;
    }
    let reserved = [found.summary.reserved, running_changes(cx, noderange.clone())?].concat();
    if reserved.is_empty() && matches!(cx.format, Format::Table | Format::Wide) {
        let among = noderange.map(|nodes| format!(" of {nodes}")).unwrap_or_default();
        cx.note(format!("no nodes{among} are reserved; to reserve some: collective reserve NODES --for 2h REASON"))?;
    }
    let summary = MachineSummary { reserved, ..MachineSummary::default() };
    cx.print(&Response::Machines(Machines { summary, ..found }), Form::Plain)?;
    Ok(0)
}
