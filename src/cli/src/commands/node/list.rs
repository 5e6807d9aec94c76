//! `collective node list`: lists nodes, optionally filtered by their monitored states.

mod columns;

use clap::Args;
use collective_api::call;

use crate::commands::monitor;
use crate::commands::monitor::StateArgs;
use crate::context::{ANSWER_TIMEOUT, Context, Failure, OWN_COPY};
use crate::noderanges::print_nodes;
use crate::options::Format;

#[derive(Debug, Args)]
pub(crate) struct ListArgs {
    /// Nodes to show [default: all]
    noderange: Option<String>,
    /// Print the names on one line, separated by this text
    #[arg(short, long, value_name = "TEXT")]
    delimiter: Option<String>,
    /// Print a table with these columns: rack, address, bmc, groups, manager (as -o wide does), power, health,
    /// state.MONITOR, or any attribute
    #[arg(long, value_name = "A,B", value_delimiter = ',', conflicts_with_all = ["delimiter", "long"])]
    columns: Vec<String>,
    /// Without quorum, read this member's local copy, which may be out of date
    #[arg(long)]
    stale: bool,
    #[command(flatten)]
    states: StateArgs,
}

/// Lists nodes.
pub(crate) fn run(cx: &mut Context<'_, '_>, args: ListArgs) -> Result<u8, Failure> {
    let ListArgs { noderange, delimiter, mut columns, stale, states } = args;
    if columns.is_empty() && delimiter.is_none() && !states.long && wants_wide_table(cx) {
        columns = columns::WIDE.map(str::to_owned).into();
    }
    if !columns.is_empty() && !matches!(cx.format, Format::Names | Format::Fold) {
        columns::print(cx, &columns, noderange, stale, &states)?;
        return Ok(0);
    }
    if states.are_wanted() {
        return monitor::list_nodes(cx, noderange, delimiter, stale, &states);
    }
    let found = cx.call(call::ListNodes { nodes: noderange, stale }, ANSWER_TIMEOUT)?;
    if found.stale {
        cx.note_stale(None, OWN_COPY)?;
    }
    print_nodes(cx, found, delimiter)?;
    Ok(0)
}

/// Returns whether the wide format was requested for this command. A script that only inherits it from
/// `COLLECTIVE_OUTPUT` expects one name per line.
fn wants_wide_table(cx: &Context<'_, '_>) -> bool {
    let is_flag = |word: &String| matches!(word.as_str(), "wide" | "-owide" | "-o=wide" | "--output=wide");
    cx.format == Format::Wide && (cx.io.stdout_is_terminal || cx.typed.iter().any(is_flag))
}
