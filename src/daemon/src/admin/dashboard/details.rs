//! The details panel for the result of a search: one node, or a list of several.

use collective_api::{MachineStatus, SERVICE_STATE, severity_of_state};
use maud::{Html, html};

use super::monitors::reservation;
use super::node_status::HEALTH;
use super::search::{Found, FoundNode, Matching};
use super::text::{self, Tone, node_count};
use super::{controls, deployments};

pub(super) fn found(found: &Result<Found, String>, matching: Matching, is_signed_in: bool) -> Html {
    let found = match found {
        Ok(found) => found,
        Err(failure) => return html! { h2 { "Search failed" } p { (failure) } },
    };
    html! {
        @match &found.nodes[..] {
            [] if matching == Matching::Name => {
                h2 { "Not found" }
                p { "No node is named " strong { (found.text) } ". It may have been renamed or removed." }
            }
            [] => {
                h2 { "Not found" }
                p { "No node has " strong { (found.text) } " as its name, group, rack, IP address, MAC address or \
                    serial number." }
            }
            [node] => {
                h2 { (node.status.node) }
                @if is_signed_in { (controls::node(node.status.node.as_str())) }
                (one(node, found.stale, is_signed_in))
            }
            _ => { h2 { (node_count(found.count)) } (several(found)) }
        }
        @if !found.by.is_empty() && !found.nodes.is_empty() { p .note { "Found by " (found.by) "." } }
        @if found.stale { p .note { (Tone::Warning.icon()) "These details may be outdated: this member has no quorum, \
            or cannot reach the site." } }
    }
}

fn one(found: &FoundNode, stale: bool, is_signed_in: bool) -> Html {
    let node = &found.status;
    let states = || found.machine.iter().flat_map(|machine| &machine.states);
    html! {
        dl {
            dt { "Manager" }
            dd {
                (manager(found, stale))
                @if !stale {
                    @if node.manager.is_none() { small { (node.reason) } }
                    @for out in &node.ruled_out { small { (out.member) " cannot manage it: " (out.reason) } }
                }
            }
            dt { "Location" }
            dd { @if found.place.is_empty() { "not set" } @else { (found.place) } }
            @for (monitor, known) in states() {
                dt { (monitor) }
                dd {
                    (state(&known.state, found.machine.as_ref()))
                    @if !known.detail.is_empty() { " " (known.detail) }
                    @if let Some(since) = &known.since { small { "since " (text::date_time(since)) } }
                }
            }
            @if states().all(|(name, _)| name.starts_with(SERVICE_STATE)) {
                dt { "State" } dd { "not monitored" small { code { "collective power " (node.node) } } }
            } @else if states().all(|(name, _)| name != HEALTH) {
                dt { "Health" } dd { "not monitored" small { code { "collective health " (node.node) } } }
            }
            @if let Some(phase) = found.deployment {
                dt { "Deployment" }
                dd {
                    span .state.(deployments::class(phase)) { (phase.word()) }
                    small { code { "collective deploy " (node.node) } }
                }
            }
            @for one in found.machine.iter().flat_map(|machine| &machine.reserved) {
                dt { "Reserved" } dd { (reservation(one)) @if is_signed_in { small { "by " (one.by) } } }
            }
            @if let Some(note) = &found.note { dt { "Note" } dd { (note) } }
            @if !is_signed_in { dt { "Audit log" } dd { code { "collective log " (node.node) } } }
        }
    }
}

fn several(found: &Found) -> Html {
    html! {
        table {
            tr { th { "Node" } th { "State" } th { "Manager" } }
            @for node in &found.nodes {
                tr {
                    th { a href={ "?node=" (node.status.node) } { (node.status.node) } small { (node.place) } }
                    td {
                        @for (monitor, known) in node.machine.iter().flat_map(|machine| &machine.states) {
                            div { (monitor) ": " (state(&known.state, node.machine.as_ref())) }
                        }
                        @if node.machine.as_ref().is_some_and(|machine| !machine.reserved.is_empty()) {
                            div { "reserved" }
                        }
                        @if let Some(note) = &node.note { small { (text::cut(note, 100)) } }
                    }
                    td { (manager(node, found.stale)) }
                }
            }
        }
        @if found.nodes.len() < found.count { p .note { "Only the first " (found.nodes.len()) " are listed." } }
    }
}

fn manager(found: &FoundNode, stale: bool) -> Html {
    html! {
        @match &found.status.manager {
            Some(manager) => strong { (manager) },
            None if stale || found.status.manager_unknown => "unknown",
            None => span .state.critical { "none" },
        }
    }
}

/// Formats a state. It is stale if the node has no manager that polls it.
fn state(state: &str, machine: Option<&MachineStatus>) -> Html {
    html! {
        span .state.(severity_of_state(state).unwrap_or_default()) { (state) }
        @if machine.is_some_and(|machine| machine.manager.is_none()) { " (stale)" }
    }
}
