//! Stores the node states that monitors report, and raises an event when a state changes.
//!
//! ```text
//!   polled ─(differs from the stored state)─> written ─(a majority has it)─> machine-changed, and its hooks
//! ```
//! The state is stored first, so that after a failover the next manager knows it and does not raise the event again.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use collective_api::{ActionResult, ErrorCode, STATE_NO_PING, STATE_UNKNOWN, StateChange, Wait};
use collective_db::Entity;
use collective_nodes::attributes::Source;
use collective_planner::attributes::state_records::{Polling, StateRecord};
use collective_types::name::NodeName;
use collective_types::time::Instant;

use crate::context::Context;
use crate::data::Data;
use crate::data::writes::OnConfirmed;
use crate::ownership::Ownership;

/// How long state changes are batched for one write, because thousands of nodes may change at once.
const GATHER: Duration = Duration::from_millis(250);
/// The maximum number of states in one write.
const STATES_MAX: usize = 500;
/// How many characters of a state are kept, and of its detail.
const CHARS_MAX: usize = 200;
/// The state names for the exit statuses of a monitor.
const VERDICTS: [&str; 3] = ["ok", "warning", "critical"];

/// A node state as a monitor or service has reported it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Found {
    state: String,
    detail: String,
    polling: Polling,
}

impl Found {
    pub(crate) fn new(state: &str, detail: &str) -> Self {
        let short = |text: &str| text.chars().take(CHARS_MAX).collect();
        Self { state: short(state), detail: short(detail), polling: Polling::Active }
    }

    /// Returns the node state in a monitor's result; `None` if this member could not run the poll.
    pub(crate) fn of(monitor: &str, result: &ActionResult) -> Option<Self> {
        let text_of = |on_stderr| {
            result.lines(on_stderr).map(str::trim).filter(|line| !line.is_empty()).collect::<Vec<_>>().join("; ")
        };
        let (printed, status) = (text_of(false), result.status.and_then(|status| usize::try_from(status).ok()));
        if let Some(error) = &result.error {
            let is_about_member =
                [ErrorCode::TryAgain, ErrorCode::NoQuorum, ErrorCode::Indeterminate].contains(&error.code);
            // The daemon refuses a poll with this code only while the BMC account is paused.
            let polling = if error.code == ErrorCode::ProofFailed { Polling::LoginPaused } else { Polling::Active };
            return (!is_about_member).then(|| Self { polling, ..Self::new(STATE_UNKNOWN, &error.message) });
        }
        let verdict =
            if collective_api::gives_verdict(monitor) { status.and_then(|status| VERDICTS.get(status)) } else { None };
        Some(match (verdict, status?) {
            (Some(verdict), 0) => Self::new(verdict, ""),
            (Some(verdict), _) => Self::new(verdict, &printed.replace(&format!("{verdict}: "), "")),
            (None, 0) if printed.is_empty() => Self::new(VERDICTS[0], ""),
            (None, _) if !collective_api::gives_verdict(monitor) && !printed.is_empty() => Self::new(&printed, ""),
            (None, status) => {
                // `health` prints the state before the cause.
                let printed = printed
                    .strip_prefix(STATE_UNKNOWN)
                    .map_or(&*printed, |rest| rest.trim_start_matches([':', ';', ' ']));
                let cause = [text_of(true), printed.to_owned()].into_iter().find(|text| !text.is_empty());
                Self::new(STATE_UNKNOWN, &cause.unwrap_or_else(|| format!("exit status {status}")))
            }
        })
    }

    /// Returns whether the state has changed. Another failed component counts, but another reading or another kind of
    /// timeout does not.
    fn differs_from(&self, known: &StateRecord) -> bool {
        // A number that stands before a colon, as in `Fan 2:`, is part of a name.
        let words = |detail: &str| {
            let is_reading = |word: &&str| word.parse::<f64>().is_ok();
            detail.split(' ').filter(|word| !is_reading(word)).map(str::to_owned).collect::<Vec<_>>()
        };
        self.state != known.state
            || self.polling != known.polling()
            || (self.state != STATE_UNKNOWN && words(&self.detail) != words(&known.detail))
    }

    /// Returns whether the poll got no answer, which may be a single lost packet.
    fn is_missed(&self) -> bool {
        [STATE_UNKNOWN, STATE_NO_PING].contains(&self.state.as_str()) && self.polling == Polling::Active
    }
}

/// A state change that is written but not yet announced.
#[derive(Debug)]
struct News {
    node: NodeName,
    record: StateRecord,
    change: StateChange,
}

/// The states that this member has found but not yet announced.
#[derive(Debug, Default)]
pub(crate) struct States {
    /// By node and monitor; none if the state is to be forgotten.
    found: BTreeMap<(NodeName, String), Option<Found>>,
    /// The nodes and monitors whose last poll was the first one without an answer.
    missed_once: BTreeSet<(NodeName, String)>,
    /// The changes that wait for their write, by the number of that write.
    written: BTreeMap<u64, Vec<News>>,
    /// The changes that no majority has confirmed in time. They are on this member's disk, so no later poll would
    /// report them again.
    unconfirmed: Vec<News>,
    due: Option<Instant>,
}

impl States {
    /// Notes the state of a node, or that it has none any more.
    pub(crate) fn note(&mut self, cx: &Context, node: NodeName, monitor: String, found: Option<Found>) {
        self.found.insert((node, monitor), found);
        self.due.get_or_insert(cx.now.boot + GATHER);
    }

    /// Writes the states that have changed, when that is due.
    pub(crate) fn update(&mut self, cx: &mut Context, data: &mut Data, ownership: &Ownership) {
        if self.due.take_if(|due| *due <= cx.now.boot).is_none() {
            return;
        }
        let mut announcements = std::mem::take(&mut self.unconfirmed);
        announcements
            .retain(|pending| stored(data, &pending.node, &pending.change.monitor).as_ref() == Some(&pending.record));
        let mut puts = Vec::new();
        for _ in 0..STATES_MAX {
            let Some(((node, monitor), found)) = self.found.pop_first() else { break };
            let Some(token) = ownership.token(&node) else { continue };
            if !data.documents.node_exists(&node) {
                continue;
            }
            let key = (node.clone(), monitor.clone());
            let has_missed_before = self.missed_once.remove(&key);
            match (found, stored(data, &node, &monitor)) {
                (None, Some(_)) => puts.push(StateRecord::put(&node, &monitor, None)),
                (Some(found), Some(known)) if found.is_missed() && found.state != known.state && !has_missed_before => {
                    self.missed_once.insert(key);
                }
                (Some(found), known) if known.as_ref().is_none_or(|known| found.differs_from(known)) => {
                    let Found { state, detail, polling } = found;
                    let same = known.as_ref().filter(|known| known.state == state);
                    let since_ms = same.map_or(cx.now.wall.0, |known| known.since_ms);
                    let mut record = StateRecord {
                        token: token.to_string(),
                        since_ms,
                        state: state.clone(),
                        detail: detail.clone(),
                        polling: None,
                    };
                    record.set_polling(polling);
                    let change = StateChange { monitor, state, before: known.map(|known| known.state), detail };
                    announcements.push(News { node, record, change });
                }
                _ => {}
            }
        }
        if self.found.is_empty() {
            self.missed_once.retain(|(node, _)| ownership.token(node).is_some());
        } else {
            self.due = Some(cx.now.boot);
        }
        puts.extend(
            announcements
                .iter()
                .map(|pending| StateRecord::put(&pending.node, &pending.change.monitor, Some(&pending.record))),
        );
        // A write has each attribute once, and the last one counts.
        let puts: BTreeMap<_, _> =
            puts.into_iter().map(|put| ((put.entity.clone(), put.attribute.clone()), put)).collect();
        if puts.is_empty() {
            return;
        }
        let (number, within) = (cx.next_number(), cx.roster.timing.lease() * 4);
        // If it cannot be written, the next poll detects the change again.
        if data.write(cx, puts.into_values().collect(), Wait::Majority, within, OnConfirmed::Announce(number)).is_ok() {
            self.written.insert(number, announcements);
        }
    }

    /// Announces the states of a write if a majority has it. Otherwise they are written again.
    pub(crate) fn on_written(&mut self, cx: &mut Context, number: u64, is_confirmed: bool) {
        let announcements = self.written.remove(&number).unwrap_or_default();
        if !is_confirmed {
            self.unconfirmed.extend(announcements);
            self.due.get_or_insert(cx.now.boot + GATHER);
            return;
        }
        for News { node, record, change } in announcements {
            cx.log_state_change(node, Some(record.token), change);
        }
    }

    pub(crate) const fn next_due(&self) -> Option<Instant> {
        self.due
    }
}

/// Returns the state of a node as it will be once all accepted changes are durable.
fn stored(data: &Data, node: &NodeName, monitor: &str) -> Option<StateRecord> {
    StateRecord::latest(&data.documents.all_ahead(&Entity::Node(node.clone()), &StateRecord::attribute(monitor)))
}

#[cfg(test)]
mod tests {
    use collective_api::{LOGIN_PAUSED, Refusal};

    use super::*;

    fn found(monitor: &str, status: i32, stdout: &[&str], stderr: &[&str]) -> Option<Found> {
        let output = stdout.iter().chain(stderr).map(|&line| line.to_owned()).collect();
        let stderr = (stdout.len()..stdout.len() + stderr.len()).collect();
        let node = NodeName::new("n1").expect("a name");
        Found::of(monitor, &ActionResult { status: Some(status), output, stderr, ..ActionResult::new(node, None) })
    }

    #[test]
    fn a_poll_without_a_verdict_reports_an_unknown_state() {
        for (found, state, detail) in [
            (found("power", 0, &["on"], &[]), "on", ""),
            (found("power", 69, &[], &["no answer"]), "unknown", "no answer"),
            (found("alive", 1, &["no_ping"], &[]), "no_ping", ""),
            (found("check", 0, &[], &[]), "ok", ""),
            (found("check", 4, &[], &[]), "unknown", "exit status 4"),
            (found("health", 2, &["critical: Fan 1: 0 RPM"], &[]), "critical", "Fan 1: 0 RPM"),
            (found("health", 3, &["unknown", "not read: fans"], &[]), "unknown", "not read: fans"),
            (found("health", 3, &["unknown: no sensors"], &[]), "unknown", "no sensors"),
        ] {
            assert_eq!(found, Some(Found::new(state, detail)));
        }
    }

    #[test]
    fn a_killed_poll_reports_no_node_state() {
        let of = |code| {
            let node = NodeName::new("n1").expect("a name");
            Found::of("power", &ActionResult::not_run(node, None, Refusal::new(code, "why", "")))
        };
        assert_eq!(of(ErrorCode::NoQuorum), None);
        assert_eq!(of(ErrorCode::TimedOut), Some(Found::new("unknown", "why")));
    }

    #[test]
    fn a_paused_monitor_is_a_change_even_if_the_state_was_unknown() {
        let (state, detail) = ("unknown".to_owned(), "no answer".to_owned());
        let known = StateRecord { token: String::new(), since_ms: 0, state, detail, polling: None };
        for (code, is_paused) in [(ErrorCode::TimedOut, false), (ErrorCode::ProofFailed, true)] {
            let result = ActionResult::not_run("n1".parse().expect("a name"), None, Refusal::new(code, "any text", ""));
            let found = Found::of("power", &result).expect("a state");
            assert_eq!(found.differs_from(&known), is_paused);
            assert_eq!(found.is_missed(), !is_paused);
        }
    }

    #[test]
    fn the_text_of_a_state_marks_a_pause_only_in_a_record_of_release_0_7() {
        for (detail, implied) in [(LOGIN_PAUSED, Polling::LoginPaused), ("no answer", Polling::Active)] {
            let old = format!(r#"{{"token":"0.1.1","since_ms":0,"state":"unknown","detail":"{detail}"}}"#);
            let mut record = StateRecord::latest(&[old]).expect("a record");
            assert_eq!(record.polling(), implied);
            for polling in [Polling::Active, Polling::LoginPaused] {
                record.set_polling(polling);
                let stored = serde_json::to_string(&record).expect("JSON");
                assert_eq!(StateRecord::latest(&[stored]).expect("a record").polling(), polling);
            }
        }
    }

    #[test]
    fn another_failed_component_is_a_change_but_another_reading_is_not() {
        let (state, detail) = ("critical".to_owned(), "Fan 1: 200 RPM".to_owned());
        let known = StateRecord { token: String::new(), since_ms: 0, state, detail, polling: None };
        let is_change = |detail| Found::new("critical", detail).differs_from(&known);
        assert_eq!([is_change("Fan 1: 180.5 RPM"), is_change("Fan 2: 200 RPM")], [false, true]);
    }
}
