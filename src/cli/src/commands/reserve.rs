//! `reserve` and `release`: who keeps others from changing which machines.

use std::time::Duration;

use clap::Args;
use collective_api::{MachineSummary, Machines, Request, ReservedNodes, Response};
use collective_types::time::millis;

use crate::context::{ANSWER_TIMEOUT, Context, Failure, unexpected};
use crate::options::{Format, duration};
use crate::render::Form;
use crate::shared::{MANY_TIMEOUT, ask_members};

/// What `collective reserve` is told.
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
pub(crate) fn reserve(cx: &mut Context<'_, '_>, args: ReserveArgs) -> Result<u8, Failure> {
    let ReserveArgs { lasts, noderange, reason } = args;
    if let (Some(lasts), Some(nodes)) = (lasts, noderange.clone()) {
        return cx.change(&Request::Reserve { nodes, for_ms: millis(lasts), reason: reason.join(" ") }, MANY_TIMEOUT);
    }
    let request = Request::Machines { nodes: noderange.clone(), each: false };
    let Response::Machines(found) = cx.ask(&request, ANSWER_TIMEOUT)? else { return Err(unexpected()) };
    if found.stale {
        cx.note_stale(None, "others may have reserved more")?;
    }
    let reserved = [found.summary.reserved, under_way(cx, noderange)?].concat();
    if reserved.is_empty() && matches!(cx.format, Format::Table | Format::Wide) {
        cx.note("nothing is reserved")?;
    }
    let summary = MachineSummary { reserved, states: Vec::new() };
    cx.print(&Response::Machines(Machines { summary, ..found }), Form::Plain)?;
    Ok(0)
}

/// Ends reservations.
pub(crate) fn release(cx: &mut Context<'_, '_>, nodes: String, anyway: bool) -> Result<u8, Failure> {
    cx.change(&Request::Release { nodes, anyway }, MANY_TIMEOUT)
}

/// Returns the actions that change machines at this moment, on all members that answer.
pub(crate) fn under_way(cx: &mut Context<'_, '_>, nodes: Option<String>) -> Result<Vec<ReservedNodes>, Failure> {
    let answers = ask_members(cx, &Request::Changing { nodes }, "its actions under way are missing")?;
    let of = |answer| if let Response::Machines(found) = answer { found.summary.reserved } else { Vec::new() };
    Ok(answers.into_iter().flat_map(of).collect())
}
