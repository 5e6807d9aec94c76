//! The filter of the dashboard's node table. It feeds power commands, so it selects what the command line would.
//!
//! The first of these that applies decides:
//!
//! | The filter is | It selects |
//! |---|---|
//! | The name of a node or group | What the noderange of that name selects. |
//! | A [location](super::location) | The nodes of its racks. |
//! | Any other valid noderange | Its nodes, even if there are none. |
//! | Anything else | The nodes that match each of its words: a location, a group, or text that the table shows. |

use std::collections::HashSet;
use std::net::IpAddr;

use collective_api::{ErrorCode, Note, Overview, Rack, RackedNode, Refusal, call};
use collective_types::name::{GroupName, NodeName};
use maud::{Html, html};

use super::columns::AttributeCells;
use super::location::{self, Location};
use super::node_status::NodeStatus;
use super::table::Row;
use super::viewer::Viewer;

/// The longest filter, in characters.
pub(super) const FILTER_CHARS_MAX: usize = 200;
/// Each attribute comparison and each pattern has one of these. On the open page, a comparison would reveal the values
/// of attributes, and anybody could keep the member busy with patterns.
const SIGNS_THAT_NEED_SIGN_IN: [char; 3] = ['=', '~', '/'];

/// What a node must match to be listed.
#[derive(Debug, Default)]
pub(super) struct Filter {
    noderange: Option<Selected>,
    location: Option<Location>,
    unit: Option<u8>,
    words: Vec<String>,
    /// Why the filter is not taken as a noderange, although it might have been meant as one.
    noderange_error: Option<String>,
}

/// A noderange with its nodes.
#[derive(Debug)]
struct Selected {
    text: String,
    nodes: HashSet<NodeName>,
    /// The exclusions in it that are probably mistyped.
    warnings: Vec<Note>,
}

impl Filter {
    /// Interprets what a viewer has typed. The error says why no nodes can be listed.
    pub(super) async fn resolve(viewer: &Viewer, overview: &Overview, text: &str) -> Result<Self, String> {
        let text = text.trim();
        if text.is_empty() {
            return Ok(Self::default());
        }
        if text.chars().count() > FILTER_CHARS_MAX {
            return Err(format!("The filter is longer than {FILTER_CHARS_MAX} characters."));
        }

        let is_group = overview.groups.iter().any(|group| group.as_str() == text);
        let is_name = is_group || overview.nodes().any(|node| node.name.as_str() == text);
        let words: Vec<_> = location::words(text).collect();
        if !is_name
            && let Some(location) = Location::parse(&overview.racks, &words)
            && location.word_count() == words.len()
        {
            return Ok(Self { location: Some(location), ..Self::default() });
        }

        let noderange_error = if is_state_of_monitor(overview, text) {
            None
        } else if !viewer.is_signed_in() && text.contains(SIGNS_THAT_NEED_SIGN_IN) {
            Some("attribute comparisons and patterns need a sign-in".to_owned())
        } else {
            match select(viewer, text).await {
                Ok(selected) => return Ok(Self { noderange: Some(selected), ..Self::default() }),
                Err(refusal) if !is_group && matches!(refusal.code, ErrorCode::NotFound | ErrorCode::BadData) => {
                    Some(reason(viewer, &refusal))
                }
                // A search for the text might select far more nodes than the noderange.
                Err(refusal) => return Err(failure(viewer, &refusal)),
            }
        };

        let (filter, groups) = Self::of_words(overview, text);
        let noderange = match groups {
            Some(groups) => Some(select(viewer, &groups).await.map_err(|refusal| failure(viewer, &refusal))?),
            None => None,
        };
        Ok(Self { noderange, noderange_error, ..filter })
    }

    /// Returns the filter for the location and the text among some words, and the noderange for the groups among them.
    pub(super) fn of_words(overview: &Overview, text: &str) -> (Self, Option<String>) {
        let mut filter = Self::default();
        let mut groups = Vec::new();
        let words: Vec<_> = location::words(text).collect();
        let mut rest = &words[..];
        while let Some(word) = rest.first() {
            let group = named(overview.groups.iter().map(GroupName::as_str), word);
            let mut used = 1;
            match (Location::parse(&overview.racks, rest), group) {
                // A group takes precedence over a rack of its name, but not over a longer location.
                (Some(location), _) if group.is_none() || location.word_count() > 1 => {
                    used = location.word_count();
                    filter.add_location(location);
                }
                (_, Some(group)) => groups.push(format!("@{group}")),
                (_, None) => filter.add_word(overview, word),
            }
            rest = &rest[used..];
        }
        (filter, (!groups.is_empty()).then(|| groups.join("@")))
    }

    fn add_location(&mut self, location: Location) {
        match &mut self.location {
            Some(earlier) => earlier.intersect(location),
            None => self.location = Some(location),
        }
    }

    /// Adds text, or the unit with which the table ends a location. As text, `U1` would also find the node `r1u10`.
    fn add_word(&mut self, overview: &Overview, word: &str) {
        let racks = self.location.iter().flat_map(Location::racks);
        let has_units = racks.flat_map(|index| &overview.racks[*index].nodes).any(|node| node.unit.is_some());
        match word.strip_prefix(['U', 'u']).and_then(|number| number.parse().ok()) {
            Some(unit) if has_units && self.unit.is_none() => self.unit = Some(unit),
            _ => self.words.push(word.to_owned()),
        }
    }

    /// Returns whether it has words that may be addresses.
    pub(super) const fn has_text(&self) -> bool {
        !self.words.is_empty()
    }

    /// Returns the nodes that match, in the order of the racks. `cells` has the addresses that the viewer may see.
    pub(super) fn apply<'a>(&self, overview: &'a Overview, cells: &AttributeCells) -> Vec<Row<'a>> {
        let mut rows = Vec::new();
        for (index, rack) in overview.racks.iter().enumerate() {
            if self.location.as_ref().is_none_or(|location| location.racks().contains(&index)) {
                rows.extend(
                    rack.nodes.iter().map(|node| Row { rack, node }).filter(|row| self.matches(row.node, cells)),
                );
            }
        }
        rows
    }

    fn matches(&self, node: &RackedNode, cells: &AttributeCells) -> bool {
        let has_address = |word| cells.get(node.name.as_str()).is_some_and(|cells| cells.has_address(word));
        self.noderange.as_ref().is_none_or(|selected| selected.nodes.contains(&node.name))
            && self.unit.is_none_or(|unit| node.unit == Some(unit))
            && self.words.iter().all(|word| matches_text(word, node) || has_address(word))
    }

    /// Says how the filter was understood, given the rows that it has found.
    pub(super) fn explain(&self, overview: &Overview, rows: &[Row<'_>], is_signed_in: bool) -> Html {
        let mut parts = Vec::new();
        parts.extend(self.noderange.iter().map(|selected| html! { "noderange " strong { (selected.text) } }));
        parts.extend(self.location.iter().map(|location| location.describe(&overview.racks)));
        parts.extend(self.unit.map(|unit| html! { "unit " strong { (unit) } }));
        if self.has_text() {
            parts.push(html! { "text " strong { (self.words.join(" ")) } ", which also matches parts of names" });
        }
        let has_hidden_address = !is_signed_in && self.words.iter().any(|word| word.parse::<IpAddr>().is_ok());

        html! {
            @if !parts.is_empty() {
                p #interpretation {
                    "Filtered by "
                    @for (number, part) in parts.into_iter().enumerate() { @if number > 0 { " and " } (part) }
                    "."
                    @if rows.is_empty() && has_hidden_address {
                        " The table has addresses only after a sign-in. Use the search in the top bar."
                    } @else if rows.is_empty() {
                        @if let Some(error) = &self.noderange_error { " Not a noderange: " (error) }
                    } @else if self.location.is_none() {
                        @if let Some(racks) = racks_with_one_name(rows) {
                            " These nodes are in " (location::describe_racks(racks)) "."
                        }
                    }
                }
            }
            @for warning in self.noderange.iter().flat_map(|selected| &selected.warnings) {
                p .message.warning { (warning.sentence()) }
            }
        }
    }
}

/// Returns the racks of some rows if they are several that look like one, as those of `rack=R1` may.
fn racks_with_one_name<'a>(rows: &[Row<'a>]) -> Option<Vec<&'a Rack>> {
    let mut racks: Vec<_> = rows.iter().map(|row| row.rack).collect();
    racks.dedup_by(|one, other| std::ptr::eq(*one, *other));
    let name = &racks.first()?.name;
    (racks.len() > 1 && !name.is_empty() && racks.iter().all(|rack| rack.name == *name)).then_some(racks)
}

async fn select(viewer: &Viewer, noderange: &str) -> Result<Selected, Refusal> {
    let found = viewer.call(call::ListNodes { nodes: Some(noderange.to_owned()), stale: true }).await?;

    // A command gets only the names of the selected nodes, so this is the last place where a slip can be noticed.
    // The warnings quote attribute values, which the open page must not show.
    let mut warnings = Vec::new();
    if viewer.is_signed_in() {
        let checked = viewer.call(call::CheckExclusions { nodes: noderange.to_owned(), for_change: false }).await?;
        warnings.extend(checked.warnings().cloned());
    }
    Ok(Selected { text: noderange.to_owned(), nodes: found.nodes.into_iter().collect(), warnings })
}

/// Returns why a noderange was refused. The open page omits the details, which may quote groups and their attributes.
fn reason(viewer: &Viewer, refusal: &Refusal) -> String {
    let reason = match refusal.code {
        // Further lines only point to the position of the error.
        _ if viewer.is_signed_in() => refusal.message.lines().next().unwrap_or_default(),
        ErrorCode::NotFound => "it names something that is not a node or group",
        ErrorCode::BadData => "it is invalid",
        _ => "this member cannot answer now",
    };
    reason.to_owned()
}

fn failure(viewer: &Viewer, refusal: &Refusal) -> String {
    format!("The noderange could not be evaluated: {}.", reason(viewer, refusal))
}

/// Returns whether a text has the form `MONITOR=STATE`, which only looks like an attribute comparison.
fn is_state_of_monitor(overview: &Overview, text: &str) -> bool {
    let Some((monitor, _)) = text.split_once('=') else { return false };
    overview.summary.states.iter().any(|found| found.monitor.eq_ignore_ascii_case(monitor))
}

/// Returns the name that equals a text, or else one that differs from it only in letter case.
fn named<'a>(names: impl Iterator<Item = &'a str>, text: &str) -> Option<&'a str> {
    names.filter(|name| name.eq_ignore_ascii_case(text)).min_by_key(|name| *name != text)
}

/// Returns whether a word is a part of the node's name, one of its other values, or its `MONITOR=STATE`, in any case.
fn matches_text(word: &str, node: &RackedNode) -> bool {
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
    let states = node.states.iter().map(|(_, state)| state.as_str());
    let values = optional.into_iter().flatten().chain([NodeStatus::of(node).label()]).chain(states);
    values.flat_map(str::split_whitespace).any(|value| value.eq_ignore_ascii_case(word))
}
