//! `collective eventlog`: prints or clears the BMC event logs of nodes.

use std::time::{Duration, SystemTime};

use clap::Args;
use collective_api::operation::output::{Entry, entries, keep_entries};
use collective_api::{ActionResult, ErrorCode};
use collective_nodes::noderange::fold;
use collective_types::name::NodeName;

use super::MachineArgs;
use crate::commands::run::{ActionCall, Run, trouble};
use crate::context::{Context, Failure, refuse};
use crate::options::duration;
use crate::text::Text;

/// The arguments of `collective eventlog`.
#[derive(Debug, Args)]
pub(crate) struct EventlogArgs {
    #[command(flatten)]
    machines: MachineArgs,
    /// Only show the last N entries of each node
    #[arg(short, long, value_name = "N")]
    lines: Option<usize>,
    /// Only show entries newer than this age, such as 12h or 7d
    #[arg(short, long, value_name = "TIME", value_parser = duration)]
    timeframe: Option<Duration>,
}

/// Prints event logs, or clears them.
pub(crate) fn eventlog(cx: &mut Context<'_, '_>, args: EventlogArgs) -> Result<u8, Failure> {
    let EventlogArgs { machines: MachineArgs { run_options, noderange, word }, lines, timeframe } = args;
    let chooses = lines.is_some() || timeframe.is_some();
    if chooses && word.as_deref() == Some("clear") {
        return Err(refuse(
            ErrorCode::Usage,
            "cannot clear part of an event log",
            "omit -l and -t to clear the whole log",
        ));
    }
    let is_clear = word.as_deref() == Some("clear");
    let order = ActionCall::new(&noderange, "eventlog", word);
    let Some(mut run) = Run::allow(cx, run_options, &order)? else { return Ok(0) };
    if is_clear && cx.is_confluent {
        return print_and_clear(cx, &mut run, &noderange);
    }
    if chooses {
        run.hold_back();
    }
    let mut ran = run.ask(cx, &order)?;
    let since = timeframe.and_then(|timeframe| SystemTime::now().checked_sub(timeframe));
    ran.results.iter_mut().for_each(|result| keep_latest(result, since, lines));
    run.finish(cx, &ran)
}

/// Clears the logs that it has printed in full, because scripts for Confluent archive that output.
fn print_and_clear(cx: &mut Context<'_, '_>, run: &mut Run, noderange: &str) -> Result<u8, Failure> {
    run.hold_back();
    let nodes = fold(run.nodes(cx, noderange)?.iter().map(NodeName::as_str));
    let mut ran = run.ask_at_once(cx, &ActionCall::new(&nodes, "eventlog", None::<String>))?;
    let is_whole = |result: &ActionResult| trouble(result).is_none() && entries(result).all(is_event);
    let whole = ran.results.iter().filter(|result| is_whole(result));
    let lines = whole.flat_map(|result| result.lines(false).map(|line| format!("{}: {line}", result.node)));
    cx.print_text(&Text::of_lines(lines))?;
    cx.io.stdout.flush().map_err(|error| {
        refuse(ErrorCode::Failure, format!("the logs were not cleared, because they cannot be printed: {error}"), "")
    })?;
    run.ask_again(cx, &mut ran, is_whole, ("eventlog", &["clear".to_owned()]))?;
    run.finish(cx, &ran)
}

fn is_event(entry: Entry<'_>) -> bool {
    entry.unread().is_none()
}

/// Keeps the latest events. An event without a timestamp is kept if its predecessor is.
fn keep_latest(result: &mut ActionResult, since: Option<SystemTime>, lines: Option<usize>) {
    if let Some(since) = since {
        let mut is_recent = true;
        keep_entries(result, |entry| {
            is_recent = entry.event_time().map_or(is_recent, |time| time >= since);
            is_recent || !is_event(entry)
        });
    }
    if let Some(lines) = lines {
        let mut left = entries(result).filter(|entry| is_event(*entry)).count();
        keep_entries(result, |entry| {
            left -= usize::from(is_event(entry));
            left < lines || !is_event(entry)
        });
    }
}
