//! The dashboard's panel with the counts of all monitors and services, and the reservations without their owners.

use collective_api::{MachineSummary, Reservation};
use maud::{Html, html};

use super::text::{self, Tone, number};

/// How many states and reservations are listed. A custom monitor may report a different state for each node.
const ROWS_MAX: usize = 12;

pub(super) fn panel(summary: &MachineSummary) -> Html {
    let mut states: Vec<_> = summary.states.iter().collect();
    states.sort_by_key(|found| Tone::of_severity(found.severity().unwrap_or_default()));
    html! {
        h2 { "Monitors" }
        @if states.is_empty() {
            p .note { "Monitoring is disabled. To enable it: " code { "collective monitor everything power health" } }
        } @else {
            table {
                tr { th { "Monitor" } th { "State" } th .number { "Nodes" } }
                @for found in states.iter().take(ROWS_MAX) {
                    tr {
                        th { (found.monitor) }
                        td .state.(found.severity().unwrap_or_default()) {
                            (found.state) @if !found.watched { " (stale)" }
                        }
                        td .number { (number(found.nodes)) }
                    }
                }
            }
            @if states.len() > ROWS_MAX {
                p .note { (number(states.len() - ROWS_MAX)) " more states: " code { "collective monitor" } }
            }
        }
        @if !summary.reserved.is_empty() {
            h2 { "Reservations" }
            ul {
                @for found in summary.reserved.iter().take(ROWS_MAX) {
                    li {
                        strong { (text::breakable(&text::range(&found.folded))) } " " (reservation(&found.reservation))
                    }
                }
            }
            @if summary.reserved.len() > ROWS_MAX {
                p .note {
                    (number(summary.reserved.len() - ROWS_MAX)) " more reservations: " code { "collective reserve" }
                }
            }
        }
    }
}

pub(super) fn reservation(reservation: &Reservation) -> Html {
    html! {
        (text::cut(&reservation.reason, 200))
        @if let Some(until) = &reservation.until { small { "until " (text::date_time(until)) } }
    }
}
