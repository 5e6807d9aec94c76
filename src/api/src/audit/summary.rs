//! Summarizes the audit log for display: related records become one line, however many nodes, managers and requests
//! they involve.

mod actions;
mod changes;
mod nodes;
mod outages;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use collective_nodes::noderange;
use collective_types::name::{MemberName, NodeName};
use collective_types::time::{WallTime, time_text};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{AuditRecord, ChangeLine, LogFilter, Outcome};

/// The request after which one node has had two names.
const RENAME_NODE: &str = "rename-node";
/// The request that renames several.
const RENAME_NODES: &str = "rename-nodes";

/// What a line of the log is about.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum LineKind {
    /// A user changed stored data or the membership.
    #[default]
    Change,
    /// A member joined or left, its vote changed, or it had an outage.
    Member,
    /// A user requested secrets in plain text.
    Secret,
    /// Nodes lost their manager, or got one.
    Manager,
    /// Somebody ran an action.
    Action,
    /// A monitor detected a state change.
    State,
}

/// One thing that happened.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct LogLine {
    /// When it began, in RFC 3339.
    pub time: String,
    /// The same, in milliseconds since 1970.
    pub at_ms: u64,
    /// How long it went on, in milliseconds.
    pub after_ms: u64,
    /// What it is about.
    pub kind: LineKind,
    /// The requesting user; none if unknown, or for an automatic change.
    pub user: Option<String>,
    /// The member that received the request.
    pub member: Option<MemberName>,
    /// The kind of request behind a change, for the dashboard. It is not sent to clients.
    #[serde(skip)]
    pub request: String,
    /// The command or the action.
    pub command: String,
    /// The noderange as it was typed, or the group or member; empty if it is not known.
    pub target: String,
    /// The arguments. Secrets among attributes are hidden.
    pub arguments: Vec<String>,
    /// The nodes, as a noderange; only those that were asked about.
    pub nodes: String,
    /// Their number.
    pub count: usize,
    /// The number of all nodes of a change, if only some were asked about.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub total: Option<usize>,
    /// How many more requests the line stands for.
    pub repeats: u64,
    /// How it ended.
    pub outcome: Outcome,
    /// A description of the outcome.
    pub result: String,
    /// The nodes on which an action failed or has no known end, as a noderange.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub failed: String,
    /// The label of the change in the history.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub change: Option<String>,
    /// The command that undoes it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub undo: Option<String>,
    /// What was folded into the line, if that was asked for.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub details: Vec<String>,
}

impl LogLine {
    /// Creates a line about a span of time, in milliseconds since 1970.
    pub fn new(kind: LineKind, at_ms: u64, until_ms: u64) -> Self {
        let (time, after_ms) = (time_text(WallTime(at_ms)), until_ms.saturating_sub(at_ms));
        Self { time, at_ms, after_ms, kind, ..Self::default() }
    }

    /// Returns whether the line is about the start or the end of an outage.
    pub fn is_outage(&self) -> bool {
        matches!(self.kind, LineKind::Member | LineKind::Manager)
            && [ChangeLine::OUTAGE, ChangeLine::RECOVERY].contains(&self.command.as_str())
    }

    fn on<'a>(self, nodes: impl ExactSizeIterator<Item = &'a NodeName>) -> Self {
        Self { count: nodes.len(), nodes: fold(nodes), ..self }
    }
}

/// Converts audit records to log lines, oldest first. `silent` are the members that did not answer.
pub(super) fn tell(records: &[AuditRecord], filter: &LogFilter, silent: &[MemberName]) -> Vec<LogLine> {
    let mut lines = changes::lines(records, filter.details);
    lines.extend(outages::lines(records));
    lines.extend(nodes::failovers(records));
    if filter.details {
        lines.extend(nodes::managers(records));
    }
    lines.extend(actions::lines(records, silent, filter.details));
    lines.extend(nodes::states(records, filter.details));
    lines.retain(|line| !filter.failed || line.outcome != Outcome::Done);
    lines.sort_by_key(|line| line.at_ms);
    lines
}

fn fold<'a>(nodes: impl IntoIterator<Item = &'a NodeName>) -> String {
    noderange::fold_blocks(nodes.into_iter().map(NodeName::as_str))
}

/// Folds member names in the same notation as nodes.
fn fold_members<'a>(members: impl IntoIterator<Item = &'a MemberName>) -> String {
    let names: BTreeSet<_> = members.into_iter().map(MemberName::as_str).collect();
    noderange::with_dashes(&noderange::fold(names))
}

/// Folds nodes for the details of a line.
fn fold_for_text<'a>(nodes: impl IntoIterator<Item = &'a NodeName>) -> String {
    noderange::with_dashes(&fold(nodes))
}
