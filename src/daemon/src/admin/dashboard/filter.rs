//! The filter of the dashboard's node table. It feeds power commands, so it selects what the command line would.
//!
//! The first of these that applies decides:
//!
//! | The filter is | It selects |
//! |---|---|
//! | The name of a node or group | What the noderange of that name selects. |
//! | The name of a rack | The nodes of that rack. |
//! | Any other valid noderange | Its nodes, even if there are none. |
//! | Anything else | The nodes that match each of its words: a group, a rack, or text that the open page shows. |

use std::collections::HashSet;

use collective_api::{ErrorCode, Overview, Refusal, call};
use collective_types::name::{GroupName, NodeName};
use maud::{Markup, html};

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
    racks: Vec<String>,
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
    warnings: Vec<String>,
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
        if !is_name && let Some(rack) = rack_named(overview, text) {
            return Ok(Self { racks: vec![rack], ..Self::default() });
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

    /// Returns the filter for the racks and the text among some words, and the noderange for the groups among them.
    pub(super) fn of_words(overview: &Overview, text: &str) -> (Self, Option<String>) {
        let mut filter = Self::default();
        let mut groups = Vec::new();
        for word in text.split_whitespace() {
            if let Some(group) = named(overview.groups.iter().map(GroupName::as_str), word) {
                groups.push(format!("@{group}"));
            } else if let Some(rack) = rack_named(overview, word) {
                filter.racks.push(rack);
            } else {
                filter.words.push(word.to_owned());
            }
        }
        (filter, (!groups.is_empty()).then(|| groups.join("@")))
    }

    pub(super) fn matches(&self, row: Row<'_>) -> bool {
        self.noderange.as_ref().is_none_or(|selected| selected.nodes.contains(&row.node.name))
            && self.racks.iter().all(|rack| *rack == row.rack.name)
            && self.words.iter().all(|word| matches_text(word, row))
    }

    /// Says how the filter was understood. If it finds nothing, it may have been meant as a noderange.
    pub(super) fn explain(&self, finds_nothing: bool) -> Markup {
        let words = self.words.join(" ");
        let mut parts = Vec::from_iter(self.noderange.as_ref().map(|selected| ("noderange", &selected.text)));
        parts.extend(self.racks.iter().map(|rack| ("rack", rack)));
        if !words.is_empty() {
            parts.push(("text", &words));
        }
        html! {
            @if !parts.is_empty() {
                p #interpretation {
                    "Filtered by "
                    @for (number, (kind, text)) in parts.into_iter().enumerate() {
                        @if number > 0 { " and " }
                        (kind) " " strong { (text) }
                    }
                    @if !words.is_empty() { ", which also matches parts of names" }
                    "."
                    @if finds_nothing { @if let Some(error) = &self.noderange_error { " Not a noderange: " (error) } }
                }
            }
            @for warning in self.noderange.iter().flat_map(|selected| &selected.warnings) {
                p .message.warning { (warning) }
            }
        }
    }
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

fn rack_named(overview: &Overview, text: &str) -> Option<String> {
    named(overview.racks.iter().map(|rack| rack.name.as_str()), text).map(str::to_owned)
}

/// Returns the name that equals a text, or else one that differs from it only in letter case.
fn named<'a>(names: impl Iterator<Item = &'a str>, text: &str) -> Option<&'a str> {
    names.filter(|name| name.eq_ignore_ascii_case(text)).min_by_key(|name| *name != text)
}

/// Returns whether a word is a part of the node's name, one of its other values, or its `MONITOR=STATE`, in any case.
fn matches_text(word: &str, Row { rack, node }: Row<'_>) -> bool {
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
