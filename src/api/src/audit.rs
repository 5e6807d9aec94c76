//! The audit log: the JSON records that members store for actions and changes, and the entries returned to users.

mod changes;
mod coverage;
mod line_text;
mod merge;
mod search;
mod summary;

use std::collections::BTreeMap;

use collective_types::name::{MemberName, NodeName};
use collective_types::time::{WallTime, time_text};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::responses::LogSchema;
pub use changes::{ChangeLine, Outcome};
pub use coverage::RecordedRequests;
pub use merge::Gathered;
pub use search::{AuditQuery, AuditSearch, LogFilter};
pub use summary::{LineKind, LogLine};

/// One line of an audit record, stored as JSON. Lines with the same `id` belong to the same record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "receipt", rename_all = "kebab-case")]
pub enum AuditRecord {
    /// Stored on a majority before the action starts.
    Begun {
        /// The ID of the audit record.
        id: String,
        /// When, in milliseconds since 1970.
        at_ms: u64,
        /// The requesting user; none if unknown.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        user: Option<String>,
        /// The member that received the request.
        member: MemberName,
        /// The manager of the nodes.
        manager: MemberName,
        /// The action.
        action: String,
        /// Its arguments, as typed.
        arguments: Vec<String>,
        /// The nodes, by fencing token.
        nodes: BTreeMap<String, Vec<NodeName>>,
    },
    /// Recorded when the action has ended on a node.
    Ended {
        /// The ID of the audit record.
        id: String,
        /// When, in milliseconds since 1970.
        at_ms: u64,
        /// The node.
        node: NodeName,
        /// The exit status; none if the action was killed or never started.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        status: Option<i32>,
        /// Why it failed, in one line.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        error: Option<String>,
        /// Whether it was killed after it had started, so that its effect is unknown.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        unknown: bool,
    },
    /// Recorded by a member that begins or ceases to manage a node, on that member alone.
    Manager {
        /// When, in milliseconds since 1970.
        at_ms: u64,
        /// The node.
        node: NodeName,
        /// The member.
        manager: MemberName,
        /// The fencing token; none if it ceases to manage the node.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        token: Option<String>,
    },
    /// Recorded by a manager when monitoring finds a node in another state, on that member alone.
    State {
        /// When, in milliseconds since 1970.
        at_ms: u64,
        /// The node.
        node: NodeName,
        /// The manager.
        manager: MemberName,
        /// The action that found the state.
        action: String,
        /// The state, in the words of the action.
        state: String,
    },
    /// A change, recorded by the member that received the request and by the voters. Every member records roster
    /// changes.
    Change(Box<ChangeLine>),
    /// A change of attribute values. These records are stored separately, because there may be millions of them.
    Values(Box<ChangeLine>),
    /// Only in responses: a record that applies to several nodes.
    Alike {
        /// The line of one of them.
        line: Box<AuditRecord>,
        /// All of them.
        nodes: Vec<NodeName>,
    },
    /// Only in responses: the member has more records than the requested limit.
    More {
        /// The time of the latest one that it left out.
        at_ms: u64,
    },
    /// Only in answers: the member has deleted lines.
    Dropped {
        /// The time of the oldest one that it still has.
        at_ms: u64,
    },
}

impl AuditRecord {
    /// How the text of a [`Self::Values`] begins.
    pub const VALUES: &str = r#"{"receipt":"values""#;

    /// Returns its time, in milliseconds since 1970.
    pub fn at_ms(&self) -> u64 {
        match self {
            Self::Begun { at_ms, .. }
            | Self::Ended { at_ms, .. }
            | Self::Manager { at_ms, .. }
            | Self::State { at_ms, .. }
            | Self::More { at_ms }
            | Self::Dropped { at_ms } => *at_ms,
            Self::Change(change) | Self::Values(change) => change.at_ms,
            Self::Alike { line, .. } => line.at_ms(),
        }
    }

    /// Returns its node, if it is about a single one.
    const fn node_mut(&mut self) -> Option<&mut NodeName> {
        match self {
            Self::Ended { node, .. } | Self::Manager { node, .. } | Self::State { node, .. } => Some(node),
            _ => None,
        }
    }
}

/// The audit log of actions and changes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Log {
    /// `collective.log/1`.
    pub schema: LogSchema,
    /// One entry for each action on each node, the oldest first.
    pub entries: Vec<LogEntry>,
    /// The managers that the nodes had, the oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub managers: Vec<LoggedManager>,
    /// The states in which monitoring found the nodes, the oldest first. Only changes are listed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub states: Vec<LoggedState>,
    /// The members that did not respond. Records that only they store are missing.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub silent: Vec<MemberName>,
    /// Actions, changes and failovers, oldest first. Related records share one line.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lines: Option<Vec<LogLine>>,
    /// What is left out.
    #[serde(default)]
    pub cut: LogCut,
    /// The input from which [`Self::joined`] builds the lists.
    #[serde(skip)]
    pub gathered: Option<Box<Gathered>>,
}

/// What a log leaves out.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct LogCut {
    /// Records up to this time, in RFC 3339, may be missing because a member reached the requested limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unread_until: Option<String>,
    /// Up to this time, members have deleted lines: they were too old, too many, or damaged.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dropped_until: Option<String>,
    /// How many older lines the command line has left out because of `-n`.
    pub lines: usize,
    /// The same for entries.
    pub entries: usize,
}

/// An action on one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LogEntry {
    /// When its audit record was written, in RFC 3339.
    pub time: String,
    /// The node.
    pub node: NodeName,
    /// The requesting user; none if unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// The member that received the request.
    pub member: MemberName,
    /// The manager that ran the action.
    pub manager: MemberName,
    /// The fencing token under which it ran.
    pub token: String,
    /// The action.
    pub action: String,
    /// Its arguments.
    pub arguments: Vec<String>,
    /// The result; none if the action is still running, or its manager failed before recording it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub end: Option<LoggedEnd>,
}

/// A member that began or ceased to manage a node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub struct LoggedManager {
    /// When, in RFC 3339.
    pub time: String,
    /// The node.
    pub node: NodeName,
    /// The member.
    pub manager: MemberName,
    /// The fencing token; none if it ceased to manage the node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
}

/// A new state of a node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub struct LoggedState {
    /// When it was found, in RFC 3339.
    pub time: String,
    /// The node.
    pub node: NodeName,
    /// The action that found it.
    pub action: String,
    /// The manager that ran the action.
    pub manager: MemberName,
    /// The state.
    pub state: String,
}

/// How an action ended on a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LoggedEnd {
    /// How long it took, in milliseconds.
    pub after_ms: u64,
    /// The exit status; none if it was killed or never started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status: Option<i32>,
    /// Why it failed, in one line.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// Whether it was killed after it had started, so that its effect is unknown.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unknown: bool,
}

/// Merges the records of all members. Most records arrive several times, once from each member.
fn entries(lines: impl IntoIterator<Item = AuditRecord>) -> Vec<LogEntry> {
    let (mut begun, mut ended) = (BTreeMap::new(), BTreeMap::new());
    for line in lines {
        match line {
            AuditRecord::Begun { id, at_ms, user, member, manager, action, arguments, nodes } => {
                for (token, nodes) in nodes {
                    for node in nodes {
                        let entry = LogEntry {
                            time: time_text(WallTime(at_ms)),
                            node: node.clone(),
                            user: user.clone(),
                            member: member.clone(),
                            manager: manager.clone(),
                            token: token.clone(),
                            action: action.clone(),
                            arguments: arguments.clone(),
                            end: None,
                        };
                        begun.insert((at_ms, id.clone(), node), entry);
                    }
                }
            }
            // The copy of a member that runs release 0.4 lacks `unknown`.
            AuditRecord::Ended { id, at_ms, node, status, error, unknown }
                if unknown || !ended.contains_key(&(id.clone(), node.clone())) =>
            {
                ended.insert((id, node), (at_ms, status, error, unknown));
            }
            _ => {}
        }
    }
    let mut entries = Vec::with_capacity(begun.len());
    for ((at_ms, id, node), mut entry) in begun {
        entry.end = ended.remove(&(id, node)).map(|(ended_ms, status, error, unknown)| LoggedEnd {
            after_ms: ended_ms.saturating_sub(at_ms),
            status,
            error,
            unknown,
        });
        entries.push(entry);
    }
    entries
}

/// Returns the managers of nodes, in the order of time.
fn managers<'a>(lines: impl IntoIterator<Item = &'a AuditRecord>) -> Vec<LoggedManager> {
    let managers = lines.into_iter().filter_map(|line| match line {
        AuditRecord::Manager { at_ms, node, manager, token } => {
            let (node, manager, token) = (node.clone(), manager.clone(), token.clone());
            Some((*at_ms, LoggedManager { time: time_text(WallTime(*at_ms)), node, manager, token }))
        }
        _ => None,
    });
    let mut managers: Vec<_> = managers.collect();
    managers.sort();
    managers.into_iter().map(|(_, manager)| manager).collect()
}

/// Returns the state changes of nodes in chronological order. A new manager records the first state that it observes,
/// which is listed only if it differs from the previous one.
fn new_states(lines: &[AuditRecord]) -> Vec<(u64, &NodeName, &String, &MemberName, &String)> {
    let states = lines.iter().filter_map(|line| match line {
        AuditRecord::State { at_ms, node, manager, action, state } => Some((*at_ms, node, action, manager, state)),
        _ => None,
    });
    let mut states: Vec<_> = states.collect();
    states.sort();
    let mut last = BTreeMap::new();
    states.retain(|(_, node, action, _, state)| last.insert((*node, *action), *state) != Some(*state));
    states
}

/// Returns the same for users.
fn states(lines: &[AuditRecord]) -> Vec<LoggedState> {
    let logged = |(at_ms, node, action, manager, state): (u64, &NodeName, &String, &MemberName, &String)| LoggedState {
        time: time_text(WallTime(at_ms)),
        node: node.clone(),
        action: action.clone(),
        manager: manager.clone(),
        state: state.clone(),
    };
    new_states(lines).into_iter().map(logged).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(name: &str) -> NodeName {
        NodeName::new(name).expect("a name")
    }

    fn begun(id: &str, at_ms: u64) -> AuditRecord {
        let member = || MemberName::new("mgt1").expect("a name");
        AuditRecord::Begun {
            id: id.to_owned(),
            at_ms,
            user: Some("anna".to_owned()),
            member: member(),
            manager: member(),
            action: "power".to_owned(),
            arguments: vec!["off".to_owned()],
            nodes: BTreeMap::from([("0.1.2".to_owned(), vec![node("n1"), node("n2")])]),
        }
    }

    #[test]
    fn a_state_is_listed_only_when_it_changes_across_managers() {
        let found = |at_ms, manager: &str, state: &str| AuditRecord::State {
            at_ms,
            node: node("n1"),
            manager: MemberName::new(manager).expect("a name"),
            action: "power".to_owned(),
            state: state.to_owned(),
        };
        let lines =
            [found(9, "mgt2", "off"), found(1, "mgt1", "on"), found(5, "mgt2", "on"), found(9_000, "mgt1", "on")];
        let states: Vec<_> =
            states(&lines).into_iter().map(|found| format!("{} {}", found.manager, found.state)).collect();
        assert_eq!(states, ["mgt1 on", "mgt2 off", "mgt1 on"]);
    }

    #[test]
    fn the_copies_of_all_members_merge_into_one_entry_per_node() {
        let ended = AuditRecord::Ended {
            id: "a".to_owned(),
            at_ms: 5_000,
            node: node("n1"),
            status: Some(1),
            error: Some("no answer".to_owned()),
            unknown: false,
        };
        let lines = [begun("b", 9_000), begun("a", 1_000), ended.clone(), begun("a", 1_000), ended.clone()];
        let all = entries(lines.clone());
        let short = |entry: &LogEntry| (entry.time.clone(), entry.node.to_string(), entry.end.is_some());
        let expected = [("01", "n1", true), ("01", "n2", false), ("09", "n1", false), ("09", "n2", false)];
        let expected =
            expected.map(|(second, node, ended)| (format!("1970-01-01T00:00:{second}Z"), node.to_owned(), ended));
        assert_eq!(all.iter().map(short).collect::<Vec<_>>(), expected);
        assert_eq!(all[0].end.as_ref().map(|end| (end.after_ms, end.status)), Some((4_000, Some(1))));
        let query = AuditQuery { names: Some(["n2".to_owned()].into()), ..AuditQuery::default() };
        assert_eq!(entries(lines.into_iter().filter_map(|line| query.pick(line))).len(), 2);
        assert_eq!(query.pick(ended), None);
    }
}
