//! The dashboard's table of nodes. It is filtered and divided into pages here, so that the page stays small.
//!
//! The filter only matches what the table shows. Other attributes would leak their values.

use collective_api::{Condition, Overview, Rack, RackedNode, severity_of_state};
use maud::{Markup, html};

use super::node_status::{NodeStatus, Tally};
use super::racks::LABEL_MAX;
use super::text::{self, node_count, number, query_value};
use super::{Selection, controls, deployments};

const ROWS_PER_PAGE: usize = 50;
/// The longest filter, in characters.
const FILTER_CHARS_MAX: usize = 200;
/// The monitor that has a column of its own.
const POWER: &str = "power";

/// Returns the field for the filter. The script does not replace it, so that a refresh does not disturb typing.
pub(super) fn form(selection: &Selection) -> Markup {
    html! {
        form #filter method="get" action="./#nodes" {
            input name="filter" type="search" value=(text::cut(&selection.filter, FILTER_CHARS_MAX))
                aria-label="Filter the nodes"
                maxlength=(FILTER_CHARS_MAX) placeholder="Filter: name, rack, site, manager, state"
                autocapitalize="none"
                autocomplete="off" spellcheck="false";
        }
    }
}

/// Returns one page of the selected nodes: the most urgent status first, and then in the order of the racks.
pub(super) fn page(overview: &Overview, selection: &Selection, is_signed_in: bool) -> Markup {
    if selection.filter.chars().count() > FILTER_CHARS_MAX {
        return html! { p .empty { "The filter is longer than " (FILTER_CHARS_MAX) " characters." } };
    }
    let words: Vec<_> = selection.filter.split_whitespace().collect();
    let mut rows: Vec<_> =
        overview.racks.iter().flat_map(|rack| rack.nodes.iter().map(move |node| (rack, node))).collect();
    rows.retain(|(rack, node)| words.iter().all(|word| matches(word, rack, node)));
    let tally = Tally::of(rows.iter().map(|(_, node)| *node));
    rows.retain(|(_, node)| selection.status.is_empty() || NodeStatus::of(node).class() == selection.status);
    rows.sort_by_key(|(_, node)| NodeStatus::of(node));

    let pages = rows.len().div_ceil(ROWS_PER_PAGE).max(1);
    let page = selection.page.parse().unwrap_or(1_usize).clamp(1, pages);
    let skipped = (page - 1) * ROWS_PER_PAGE;
    let shown = &rows[skipped..rows.len().min(skipped + ROWS_PER_PAGE)];
    let query = |status: &str, page: usize| {
        let status = query_value(&text::cut(status, LABEL_MAX));
        format!("?filter={}&status={status}&page={page}", query_value(&selection.filter))
    };
    html! {
        nav .chips aria-label="Status" {
            a .current[selection.status.is_empty()] href={ (query("", 1)) "#nodes" } {
                "All " b { (number(tally.0.values().sum())) }
            }
            @for (status, nodes) in &tally.0 {
                a .current[selection.status == status.class()] href={ (query(status.class(), 1)) "#nodes" } {
                    i .node.(status.class()) {} (status.label()) " " b { (number(*nodes)) }
                }
            }
            @if is_signed_in && !rows.is_empty() {
                @let names = selection.names.is_some().then(|| controls::names(rows.iter().map(|(_, node)| *node)));
                button #select-matching type="button" data-nodes=[names] { "Select " (node_count(rows.len())) }
            }
        }
        @if shown.is_empty() {
            p .empty { "No node matches." }
        } @else {
            table {
                tr {
                    @if is_signed_in {
                        th .select { input #select-page type="checkbox" aria-label="Select this page"; }
                    }
                    th { "Node" } th { "Status" } th { "Power" } th .extra { "Monitors" } th .extra { "Deployment" }
                    th .extra { "Manager" } th .extra { "Site" } th { "Location" }
                }
                @for (rack, node) in shown { (row(rack, node, is_signed_in)) }
            }
            nav .pager aria-label="Pages" {
                span { (number(skipped + 1)) "–" (number(skipped + shown.len())) " of " (node_count(rows.len())) }
                @if page > 1 { a href={ (query(&selection.status, page - 1)) "#nodes" } { "Previous" } }
                @if page < pages { a href={ (query(&selection.status, page + 1)) "#nodes" } { "Next" } }
            }
        }
    }
}

/// Returns whether a word is a part of the node's name, one of its other values, or its `MONITOR=STATE`, in any case.
fn matches(word: &str, rack: &Rack, node: &RackedNode) -> bool {
    if let Some((wanted_monitor, wanted_state)) = word.split_once('=') {
        return node.states.iter().any(|(monitor, state)| {
            monitor.eq_ignore_ascii_case(wanted_monitor) && state.eq_ignore_ascii_case(wanted_state)
        });
    }
    if node.name.as_str().as_bytes().windows(word.len()).any(|part| part.eq_ignore_ascii_case(word.as_bytes())) {
        return true;
    }
    let optional = [
        node.manager.as_ref().map(|manager| manager.as_str()),
        node.site.as_ref().map(|site| site.as_str()),
        node.deployment.map(|phase| phase.word()),
        node.is_reserved.then_some("reserved"),
    ];
    let labels = [rack.room.as_str(), &rack.row, &rack.name, NodeStatus::of(node).label()];
    let states = node.states.iter().map(|(_, state)| state.as_str());
    let values = optional.into_iter().flatten().chain(labels).chain(states);
    values.flat_map(str::split_whitespace).any(|value| value.eq_ignore_ascii_case(word))
}

fn row(rack: &Rack, node: &RackedNode, is_signed_in: bool) -> Markup {
    let status = NodeStatus::of(node);
    let is_unknown = node.condition == Condition::Unknown;
    html! {
        tr {
            @if is_signed_in { td .select { (controls::checkbox(node.name.as_str())) } }
            th .name { a href={ "?node=" (node.name) } title=(node.name) { (node.name) } }
            td .state.(status.class()) { (status.label()) @if node.is_reserved { " " small { "reserved" } } }
            td {
                @for (_, state) in node.states.iter().filter(|(monitor, _)| monitor == POWER) {
                    (last_state(state, node))
                }
            }
            td .extra {
                @for (monitor, state) in node.states.iter().filter(|(monitor, _)| monitor != POWER) {
                    span .whole { (monitor) ": " (last_state(state, node)) } " "
                }
            }
            td .extra {
                @match node.deployment {
                    Some(phase) if is_unknown => small { (phase.word()) " (stale)" },
                    Some(phase) => span .state.(deployments::class(phase)) { (phase.word()) },
                    None => {}
                }
            }
            td .extra.name {
                @match &node.manager {
                    Some(manager) => (manager),
                    None => small { @if is_unknown { "unknown" } @else { "none" } },
                }
            }
            td .extra.name { @if let Some(site) = &node.site { (site) } }
            td {
                @for part in [&rack.room, &rack.row] {
                    @if !part.is_empty() { small .extra { (text::cut(part, LABEL_MAX)) } " " }
                }
                (text::cut(&rack.name, LABEL_MAX)) @if let Some(unit) = node.unit { " U" (unit) }
            }
        }
    }
}

/// Formats a state. It is stale if no manager is known to poll the node.
fn last_state(state: &str, node: &RackedNode) -> Markup {
    let state = text::cut(state, LABEL_MAX);
    html! {
        @if node.manager.is_some() {
            span .state.(severity_of_state(&state).unwrap_or_default()) { (state) }
        } @else {
            small { (state) " (stale)" }
        }
    }
}
