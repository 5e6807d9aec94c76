//! The dashboard's progress of OS deployments. It omits their details, which name users.

use std::collections::BTreeMap;

use collective_api::{Condition, Overview, Phase};
use collective_nodes::noderange;
use maud::{Html, html};

use super::node_status::NodeStatus;
use super::text::{self, number};

/// The nodes in one phase.
#[derive(Debug)]
pub(super) struct Group {
    pub(super) phase: Phase,
    /// Whether the nodes are behind a partition, so that the phase may have changed.
    pub(super) is_stale: bool,
    pub(super) nodes: usize,
    /// Their names, for display.
    pub(super) range: String,
}

impl Group {
    pub(super) fn class(&self) -> &'static str {
        if self.is_stale { "unknown" } else { class(self.phase) }
    }
}

/// Returns the CSS class of a phase.
pub(super) fn class(phase: Phase) -> &'static str {
    match NodeStatus::of_phase(phase) {
        Some(status) => status.class(),
        None if phase == Phase::Cancelled => "off",
        None => "good",
    }
}

pub(super) fn groups(overview: &Overview) -> Vec<Group> {
    let mut groups: BTreeMap<(bool, Phase), Vec<&str>> = BTreeMap::new();
    for node in overview.nodes() {
        if let Some(phase) = node.deployment {
            groups.entry((node.condition == Condition::Unknown, phase)).or_default().push(node.name.as_str());
        }
    }
    let group = |((is_stale, phase), nodes): (_, Vec<&str>)| Group {
        phase,
        is_stale,
        nodes: nodes.len(),
        range: text::range(&noderange::fold(nodes)),
    };
    groups.into_iter().map(group).collect()
}

/// Returns the parts of a bar.
pub(super) fn parts(groups: &[Group]) -> Vec<(&'static str, usize)> {
    groups.iter().map(|group| (group.class(), group.nodes)).collect()
}

/// Returns a bar and a row for each phase; nothing without deployments.
pub(super) fn progress(groups: &[Group]) -> Html {
    html! {
        @if !groups.is_empty() {
            h2 { "OS deployments" }
            (text::bar(&parts(groups)))
            table {
                @for group in groups {
                    tr {
                        td .state.(group.class()) { (group.phase.word()) @if group.is_stale { " (stale)" } }
                        td .nodes { (text::breakable(&group.range)) }
                        td .number { (number(group.nodes)) }
                    }
                }
            }
        }
    }
}
