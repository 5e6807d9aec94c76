//! The dashboard's section with node states and reservations. It omits who made a reservation, like all user names.

use collective_api::{MachineStatus, NodesInState, Reservation, SERVICE_STATE, severity_of_state};
use collective_types::count::count;
use collective_types::name::NodeName;
use maud::{Markup, html};

use super::Content;
use super::html::{clock, shortened};

/// How many states are shown. An own monitor may find another one on each machine.
const STATES_SHOWN: usize = 30;

/// Shows all machines by state, those in trouble and those that are off first, and the reservations.
pub(super) fn all(content: &Content) -> Markup {
    let (machines, nodes) = (&content.status.machines, content.status.data.nodes);
    let mut states: Vec<_> = machines.states.iter().collect();
    states.sort_by_key(|found| (tone(found) != Some("critical"), tone(found).is_none(), found.state != "off"));
    let unwatched = |monitor: &str| {
        nodes.saturating_sub(machines.states.iter().filter(|it| it.monitor == monitor).map(|it| it.nodes).sum())
    };
    let unwatched: Vec<_> = [("power", "off"), ("health", "hot or broken")]
        .into_iter()
        .map(|(monitor, what)| (monitor, what, unwatched(monitor)))
        .filter(|(.., nodes)| *nodes > 0)
        .collect();
    html! {
        @if nodes > 0 { h2 { "Machines" } }
        @if !states.is_empty() {
            table .stacks {
                tr { th { "monitor" } th { "state" } th { "nodes" } th { "which" } }
                @for found in states.iter().take(STATES_SHOWN) {
                    tr {
                        td { (found.monitor) }
                        td {
                            span class=[tone(found)] { (found.words()) }
                            @if let Some(since) = &found.since { br; time { "since " (clock(since)) } }
                        }
                        td .number data-label="nodes" { (found.nodes) }
                        td .long { (shortened(&found.folded, "collective monitor")) }
                    }
                }
            }
            @if states.len() > STATES_SHOWN { p { "More: " code { "collective monitor" } } }
        }
        @if content.lacks_machines {
            p .warning { "The states of the machines could not be read." }
        } @else {
            @for (monitor, what, nodes) in unwatched {
                p .soft {
                    "Not watched for being " (what) ": " (count(nodes, "machine")) ". To begin: "
                    code { "collective monitor everything " (monitor) }
                }
            }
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

/// Shows what is known about one machine, as items of a list.
pub(super) fn one(machine: Option<&MachineStatus>, node: &NodeName) -> Markup {
    let is_watched = machine.is_some_and(|machine| machine.states.keys().any(|name| !name.starts_with(SERVICE_STATE)));
    html! {
        @if !is_watched {
            li { span .soft { "its state is not known, because no monitor watches it: " } code { "collective power " (node) } }
        }
        @if let Some(machine) = machine {
            @for (monitor, known) in &machine.states {
                li {
                    (monitor) ": " strong class=[severity_of_state(&known.state)] { (known.state) }
                    @if let Some(since) = &known.since { " since " time { (clock(since)) } }
                    @if machine.manager.is_none() { ", when last watched" }
                    @if !known.detail.is_empty() { span .detail { (known.detail) } }
                }
            }
            @for one in &machine.reserved { li { "reserved: " (reservation(one)) } }
        }
    }
}

/// Shows the states of a machine in a cell of a table.
pub(super) fn briefly(machine: Option<&MachineStatus>) -> Markup {
    let Some(machine) = machine else { return html! { span .soft { "not watched" } } };
    html! {
        @for (monitor, known) in &machine.states {
            div class=[severity_of_state(&known.state)] { (monitor) ": " (known.state) }
        }
        @if machine.manager.is_none() && !machine.states.is_empty() { div .soft { "when last watched" } }
        @if !machine.reserved.is_empty() { div { "reserved" } }
    }
}

fn tone(found: &NodesInState) -> Option<&'static str> {
    found.severity().or((!found.watched).then_some("warning"))
}

fn reservation(one: &Reservation) -> Markup {
    html! { (one.reason) @if let Some(until) = &one.until { ", until " time { (clock(until)) } } }
}
