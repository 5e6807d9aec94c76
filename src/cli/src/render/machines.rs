//! Formats the monitored states and the reservations of nodes as text.

use std::collections::BTreeMap;

use collective_api::{MachineSummary, NodesInState, ReservedNodes, Status};
use collective_nodes::noderange::with_dashes;
use collective_types::count::count;

use super::{Style, clock, shortened};
use crate::format::age_since;
use crate::text::Text;

/// How many states of one monitor, and how many reservations, the status names.
const NAMED_MAX: usize = 6;

/// Formats a table of the states, and one of the reservations.
pub(super) fn tables(summary: &MachineSummary, style: Style) -> String {
    let which = |folded: &str| if style.wide { folded.to_owned() } else { shortened(folded) };
    let state = |found: &NodesInState| {
        let since = found.since.as_deref().map_or_else(|| "-".to_owned(), age_since);
        vec![found.monitor.clone(), found.words(), since, found.nodes.to_string(), which(&found.folded)]
    };
    let reservation = |ReservedNodes { reservation: one, folded, .. }: &ReservedNodes| {
        let until = one.until.as_deref().map_or_else(|| "finished".to_owned(), clock);
        vec![one.by.clone(), clock(&one.since), until, one.reason.clone(), which(folded)]
    };
    let tables: [(_, Vec<_>); 2] = [
        (["MONITOR", "STATE", "SINCE", "COUNT", "NODES"], summary.states.iter().map(state).collect()),
        (["BY", "SINCE", "UNTIL", "FOR", "NODES"], summary.reserved.iter().map(reservation).collect()),
    ];
    tables.into_iter().filter(|(_, rows)| !rows.is_empty()).map(|(header, rows)| style.table(&header, rows)).collect()
}

/// Adds the lines about machines to the status.
pub(super) fn in_status(text: &mut Text, status: &Status) {
    let summary = &status.machines;
    let mut monitors: BTreeMap<&str, Vec<&NodesInState>> = BTreeMap::new();
    summary.states.iter().for_each(|found| monitors.entry(&found.monitor).or_default().push(found));
    for (monitor, states) in monitors {
        let more = (states.len() > NAMED_MAX).then(|| "full list: collective monitor".to_owned());
        let states = states.iter().take(NAMED_MAX).map(|found| format!("{} {}", found.nodes, found.words()));
        text.line(format!("Machines  {monitor}: {}", states.chain(more).collect::<Vec<_>>().join(", ")));
    }
    for found in summary.reserved.iter().take(NAMED_MAX) {
        text.line(format!("Reserved  {}", reserved(found)));
    }
    if summary.reserved.len() > NAMED_MAX {
        text.line("Reserved  full list: collective reserve");
    }
    if let Some(armed) = &summary.armed {
        let (names, nodes) = (shortened(&with_dashes(&armed.folded)), count(armed.nodes, "node"));
        text.line(format!(
            "Armed     {names} ({nodes}): the next network boot starts an installer; see: collective deploy"
        ));
    }
    let mark = if status.may_have_stale_jobs() { " (may be stale)" } else { "" };
    for job in summary.jobs.iter().take(NAMED_MAX) {
        text.line(format!(
            "Job       {} {}, {}{mark}: {}",
            job.id,
            job.operation,
            job.state.word(),
            job.counts.words()
        ));
    }
    if summary.jobs.len() > NAMED_MAX {
        text.line("Job       full list: collective jobs");
    }
}

/// Adds a line for the machines of each state that needs attention, the worst first.
pub(super) fn in_trouble(text: &mut Text, summary: &MachineSummary) {
    for found in summary.troubles().into_iter().take(NAMED_MAX) {
        let (what, which) = (found.sentence(), shortened(&with_dashes(&found.folded)));
        text.line(format!("! {what}: {which}. {}", found.command()));
    }
}

/// Formats one reservation.
pub(crate) fn reserved(found: &ReservedNodes) -> String {
    let (one, nodes) = (&found.reservation, shortened(&with_dashes(&found.folded)));
    let nodes = if found.nodes > 1 { format!("{nodes} ({})", count(found.nodes, "node")) } else { nodes };
    match &one.until {
        Some(until) => format!("{nodes} by {} until {}: {}", one.by, clock(until), one.reason),
        None => format!("{nodes} by {} since {}: {} is running", one.by, clock(&one.since), one.reason),
    }
}
