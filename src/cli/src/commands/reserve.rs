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
collective reserve rack7 --for 2h 'water leak, do not switch on'

Until it ends, actions that change these machines are refused for everybody else, unless they add
--anyway. With sudo, it belongs to the person who called that. Without a reason, the reservations
are listed, and the actions under way that change machines.")]
pub(crate) struct ReserveArgs {
    /// For how long, such as 2h or 3d
    #[arg(long = "for", value_name = "TIME", value_parser = duration, requires = "reason")]
    lasts: Option<Duration>,
    /// Which nodes; all if they are only listed
    noderange: Option<String>,
    /// What the others are told
    #[arg(requires = "lasts")]
    reason: Vec<String>,
}

/// Reserves nodes, or lists their reservations.
pub(crate) fn run(cx: &mut Context<'_, '_>, args: ReserveArgs) -> Result<u8, Failure> {
    let ReserveArgs { lasts, noderange, reason } = args;
    if let (Some(lasts), Some(nodes)) = (lasts, noderange.clone()) {
        return cx.change(&Request::Reserve { nodes, for_ms: millis(lasts), reason: reason.join(" ") }, MANY_TIMEOUT);
    }
    let request = call::Machines { nodes: noderange.clone(), each: false };
    let found = cx.call(request, ANSWER_TIMEOUT)?;
    if found.stale {
        cx.note_stale(None, "others may have reserved more")?;
    }
    let reserved = [found.summary.reserved, running_changes(cx, noderange)?].concat();
    if reserved.is_empty() && matches!(cx.format, Format::Table | Format::Wide) {
        cx.note("nothing is reserved")?;
    }
    let summary = MachineSummary { reserved, states: Vec::new() };
    cx.print(&Response::Machines(Machines { summary, ..found }), Form::Plain)?;
    Ok(0)
}
