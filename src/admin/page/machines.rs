//! The states and reservations of machines on the page. Who made a reservation is left out, as all names of users are.

use maud::{Markup, html};

use super::html::{clock, shortened};
use crate::nodes::count::count;
use crate::proto::request::{MachineStatus, MachineSummary, NodesInState, Reservation};

/// How many states are shown. An own monitor may find another one on each machine.
const STATES_SHOWN: usize = 30;

/// Shows all machines by state, those in trouble first, and the reservations.
pub(super) fn all(machines: &MachineSummary) -> Markup {
    let mut states: Vec<_> = machines.states.iter().collect();
    states.sort_by_key(|found| tone(found).is_none());
    html! {
        @if !states.is_empty() {
            h2 { "Machines" }
            table {
                tr { th { "monitor" } th { "state" } th { "nodes" } th { "which" } }
                @for found in states.iter().take(STATES_SHOWN) {
                    tr {
                        td { (found.monitor) }
                        td {
                            span class=[tone(found)] { (found.words()) }
                            @if let Some(since) = &found.since { br; "since " time { (clock(since)) } }
                        }
                        td .number { (found.nodes) }
                        td { (shortened(&found.folded, "collective monitor")) }
                    }
                }
            }
            @if states.len() > STATES_SHOWN { p { "More: " code { "collective monitor" } } }
        }
        @if !machines.reserved.is_empty() {
            h2 { "Reserved" }
            ul {
                @for found in &machines.reserved {
                    li {
                        strong { (shortened(&found.folded, "collective reserve")) }
                        " (" (count(found.nodes, "node")) "): " (reservation(&found.reservation))
                    }
                }
            }
        }
    }
}

/// Shows what is known about one machine.
pub(super) fn one(machine: &MachineStatus) -> Markup {
    html! {
        ul {
            @for (monitor, known) in &machine.states {
                li {
                    (monitor) ": " strong { (known.state) }
                    @if let Some(since) = &known.since { " since " time { (clock(since)) } }
                    @if machine.manager.is_none() { ", when last watched" }
                }
            }
            @for one in &machine.reserved { li { "reserved: " (reservation(one)) } }
        }
    }
}

/// Returns what the headline says about machines in trouble; nothing if none is known to be.
pub(super) fn trouble(machines: &MachineSummary) -> Option<(&'static str, String)> {
    let told = |found: &NodesInState| format!("{} of {} is {}", found.monitor, count(found.nodes, "node"), found.state);
    let with = |wanted| machines.states.iter().filter(move |found| tone(found) == Some(wanted) && found.watched);
    let worst = ["critical", "warning"].into_iter().find(|tone| with(*tone).next().is_some())?;
    Some((worst, with("critical").chain(with("warning")).take(3).map(told).collect::<Vec<_>>().join("; ")))
}

fn tone(found: &NodesInState) -> Option<&'static str> {
    match &*found.state {
        "critical" | "failed" => Some("critical"),
        "warning" | "unknown" => Some("warning"),
        _ => (!found.watched).then_some("warning"),
    }
}

fn reservation(one: &Reservation) -> Markup {
    html! { (one.reason) @if let Some(until) = &one.until { ", until " time { (clock(until)) } } }
}
