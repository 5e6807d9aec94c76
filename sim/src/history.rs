//! The consistency checker: the commands of concurrent clients, their outcomes and the final state must be explained by
//! a serial order that respects real time (I8, I9, I12 to I14).
//!
//! The simulator and the trial of real members share it. It knows only requests and responses.
//!
//! | file | content |
//! |---|---|
//! | `command.rs` | the commands, their requests, and the meaning of responses |
//! | `model.rs` | the sequential specification |
//! | `search.rs` | the search for a serial order |
//! | `rounds.rs` | clients that issue colliding commands |
//! | `registers.rs` | splits other writes into independent values |
//! | `facts.rs` | reads the state of a member |
//!
//! The search is exponential, so histories are kept short: each [`Scope`] has its own names and is checked alone.

mod command;
mod facts;
mod model;
mod registers;
mod rounds;
mod search;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt::{self, Write as _};
use std::ops::RangeInclusive;
use std::sync::Arc;

use collective_api::Request;
use collective_types::name::NodeName;

use crate::check::Rule;
use crate::member::name;
use crate::trace::seconds;
use crate::workload::ANYWAY;
use command::Command;
pub(crate) use command::{Answer, Reply, SERIAL, VALUE};
pub(crate) use facts::{Fact, Facts, read_facts};
use model::{Observation, State};
use registers::Register;
pub(crate) use rounds::{Cluster, cleanup, play_round};
use search::{LateWrites, Problem, Verdict};

/// A name or value. The search copies many.
type Text = Arc<str>;

/// The end of a command that may still be running.
const NEVER: u64 = u64::MAX;

/// A part of the database that no command of another scope touches.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Scope {
    /// The nodes, groups and rights of one round of commands.
    Round(u64),
    Register(Register),
}

impl Scope {
    /// Returns a node of the scope. The nodes of a round always belong to the same site.
    fn node(&self) -> Option<NodeName> {
        match self {
            Self::Round(round) => NodeName::new(&format!("c{round}a")).ok(),
            Self::Register(register) => NodeName::new(&register.node).ok(),
        }
    }
}

/// One command and its outcome. Times are in nanoseconds.
#[derive(Clone, Debug)]
struct Entry {
    member: usize,
    command: Command,
    began: u64,
    ended: u64,
    reply: Reply,
}

/// What an action relied on. It must have been true at some time after the action was requested.
#[derive(Clone, Debug)]
struct Observed {
    member: usize,
    what: Observation,
    began: u64,
    ended: u64,
}

/// Everything that happened in one scope.
#[derive(Clone, Debug, Default)]
struct History {
    entries: Vec<Entry>,
    observed: Vec<Observed>,
    /// Whether no member can show the state to which the commands have led.
    hides_final_state: bool,
}

/// The entries of a request that has no response yet.
#[derive(Debug)]
pub(crate) struct Ticket(Vec<(Scope, usize)>);

/// A violated rule, and the history that violates it.
pub(crate) type Finding = (Rule, String);

/// The result of a check.
#[derive(Debug, Default)]
pub(crate) struct Checked {
    pub(crate) findings: Vec<Finding>,
    /// The number of histories with a verdict, and of those whose search was too large.
    pub(crate) decided: u64,
    pub(crate) undecided: u64,
}

/// An action that starts on a machine of a round.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ActionStart<'a> {
    pub(crate) member: usize,
    pub(crate) requested: u64,
    pub(crate) started: u64,
    /// The node or group that the request named.
    pub(crate) target: &'a str,
    /// [`ANYWAY`], or `user:NAME` if a user with limited rights requested it.
    pub(crate) option: Option<&'a str>,
    /// The attributes [`SERIAL`] and [`VALUE`] that the action receives.
    pub(crate) serial: &'a str,
    pub(crate) value: Option<&'a str>,
}

/// The histories of all scopes.
#[derive(Debug, Default)]
pub(crate) struct Histories {
    scopes: BTreeMap<Scope, History>,
    /// The state before the first command.
    initial: Facts,
    /// The time from which timestamps count.
    origin: u64,
    /// The latest timestamp.
    clock: u64,
    /// The periods in which a quorum may have forgotten what it had confirmed. Scopes that overlap one are not checked.
    unreliable: Vec<RangeInclusive<u64>>,
    /// The values that each member has shown for each machine, in order.
    shown: BTreeMap<(usize, String), Vec<Option<String>>>,
    regressions: Vec<Finding>,
}

impl Histories {
    /// Creates empty histories that start from a state on which all members agree.
    pub(crate) fn starting_from(initial: Facts) -> Self {
        Self { initial, ..Self::default() }
    }

    /// Counts time from `origin`, so that findings use the clock of the scenario file.
    pub(crate) fn count_from(&mut self, origin: u64) {
        debug_assert_eq!(self.clock, 0, "all timestamps must have the same origin");
        self.origin = origin;
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.scopes.is_empty()
    }

    pub(crate) fn has_rounds(&self) -> bool {
        matches!(self.scopes.keys().next(), Some(Scope::Round(_)))
    }

    /// Returns whether a name belongs to a round.
    pub(crate) fn is_in_round(&self, name: &str) -> bool {
        rounds::round_of(name).is_some_and(|round| self.scopes.contains_key(&Scope::Round(round)))
    }

    /// Returns a unique timestamp, so that events at the same virtual time keep their order.
    fn stamp(&mut self, time: u64) -> u64 {
        self.clock = time.saturating_sub(self.origin).max(self.clock + 1);
        self.clock
    }

    fn begin(&mut self, time: u64, member: usize, commands: Vec<(Scope, Command)>) -> Ticket {
        let began = self.stamp(time);
        let mut ticket = Vec::new();
        for (scope, command) in commands {
            let entries = &mut self.scopes.entry(scope.clone()).or_default().entries;
            ticket.push((scope, entries.len()));
            entries.push(Entry { member, command, began, ended: NEVER, reply: Reply::Unknown("no response".into()) });
        }
        Ticket(ticket)
    }

    /// Records a request that writes custom attributes or groups of nodes outside of rounds.
    pub(crate) fn begin_edit(&mut self, time: u64, member: usize, request: &Request) -> Ticket {
        let commands = registers::written_by(request, self.scopes.keys());
        self.begin(time, member, commands)
    }

    /// Records the response to a request.
    pub(crate) fn end(&mut self, time: u64, ticket: Ticket, answer: &Answer) {
        // A member that hangs may execute the request after the client has given up.
        let ended = if matches!(answer, Answer::Silent) { NEVER } else { self.stamp(time) };
        for (scope, number) in ticket.0 {
            let Some(history) = self.scopes.get_mut(&scope) else { continue };
            let entry = &mut history.entries[number];
            entry.ended = ended;
            // The reason may lie outside of the register, or in any value that the precondition of an undo covers.
            let has_other_reasons =
                matches!(scope, Scope::Register(_)) || matches!(entry.command, Command::Undo { .. });
            entry.reply = match Reply::of(answer) {
                Reply::Rejected(reason) if has_other_reasons => Reply::Failed(reason.to_string()),
                reply => reply,
            };
        }
    }

    /// Stops checking the scopes that were in use between two times, because a disk has forgotten that period, or
    /// existed twice in it. Any of their commands may have counted on that disk: responses do not name their quorums.
    pub(crate) fn forget_between(&mut self, from: u64, to: u64) {
        let period = from.saturating_sub(self.origin)..=self.stamp(to);
        self.unreliable.push(period);
        self.shown.clear();
    }

    /// Stops checking the scopes with earlier commands.
    pub(crate) fn forget_before(&mut self, time: u64) {
        self.forget_between(0, time);
    }

    /// Notes that a member starts with an empty disk.
    pub(crate) fn forget_member(&mut self, member: usize) {
        self.shown.retain(|(other, _), _| *other != member);
    }

    /// I14: records the data with which a changing action starts.
    pub(crate) fn action_started(&mut self, action: ActionStart<'_>) {
        let Some(history) = rounds::round_of(action.target).and_then(|round| self.scopes.get_mut(&Scope::Round(round)))
        else {
            return;
        };
        let machine = Text::from(action.serial);
        let mut observations = vec![
            Observation::Selected { machine: machine.clone(), by: action.target.into() },
            Observation::Value { machine: machine.clone(), value: action.value.map(Text::from) },
        ];
        if action.option != Some(ANYWAY) {
            observations.push(Observation::Unreserved { machine });
        }
        if let Some(user) = action.option.and_then(|option| option.strip_prefix("user:")) {
            observations.push(Observation::Permitted { user: user.into() });
        }
        let member = action.member;
        let began = action.requested.saturating_sub(self.origin);
        let ended = action.started.saturating_sub(self.origin);
        history.observed.extend(observations.into_iter().map(|what| Observed { member, what, began, ended }));
    }

    /// I13: records the [`VALUE`] that a member shows for a machine. No value is written twice, so none may return.
    /// Nor may a value appear whose command had no effect.
    pub(crate) fn member_shows(&mut self, time: u64, member: usize, serial: &str, value: Option<&str>) {
        let shown = self.shown.entry((member, serial.to_owned())).or_default();
        if shown.last().is_some_and(|last| last.as_deref() == value) {
            return;
        }
        let has_returned = value.is_some() && shown.iter().any(|earlier| earlier.as_deref() == value);
        shown.push(value.map(str::to_owned));
        if has_returned {
            let values: Vec<_> = shown.iter().map(|value| value.as_deref().unwrap_or("nothing")).collect();
            let (member, values) = (name(member), values.join(", "));
            let time = seconds(time.saturating_sub(self.origin));
            let what = format!("by {time:.3} s, {member} has shown {VALUE} of machine {serial} as {values}");
            self.regressions.push((Rule::Monotonic, what));
        }
    }

    /// Checks all histories against the state on which the members have converged. Registers of the nodes for which
    /// `is_exempt` returns true are skipped.
    pub(crate) fn check(&self, facts: &Facts, is_exempt: impl Fn(&str) -> bool) -> Checked {
        let mut checked = Checked::default();
        for (scope, history) in &self.scopes {
            let is_unreliable = self.unreliable.iter().any(|period| history.overlaps(period));
            if is_unreliable || matches!(scope, Scope::Register(register) if is_exempt(&register.node)) {
                continue;
            }
            let (initial, expected) = match scope {
                Scope::Round(round) => (State::default(), facts.of_round(*round)),
                Scope::Register(register) => (register.state(&self.initial), register.state(facts).facts()),
            };
            history.check(scope, &initial, &expected, &mut checked);
        }
        checked.findings.extend(self.regressions.first().cloned().or_else(|| self.unwritten_value()));
        checked
    }

    /// Forgets the commands on some nodes.
    pub(crate) fn forget_nodes(&mut self, is_meant: impl Fn(&NodeName) -> bool) {
        self.scopes.retain(|scope, _| !scope.node().is_some_and(|node| is_meant(&node)));
    }

    /// Limits the check of the commands on some nodes to their outcomes, because their final state is unknown.
    pub(crate) fn hide_final_state(&mut self, is_meant: impl Fn(&NodeName) -> bool) {
        for (scope, history) in &mut self.scopes {
            history.hides_final_state |= scope.node().is_none_or(|node| is_meant(&node));
        }
    }

    /// Returns a value that a member has shown although no effective command wrote it.
    fn unwritten_value(&self) -> Option<Finding> {
        for ((member, serial), values) in &self.shown {
            let round = rounds::round_of_value(serial).and_then(|round| self.scopes.get(&Scope::Round(round)));
            let Some(history) = round else { continue };
            if let Some(value) = values.iter().flatten().find(|value| !history.has_written(value)) {
                let what = format!("{} has shown {VALUE}={value}, which no command wrote{history}", name(*member));
                return Some((Rule::RefusedStaysOut, what));
            }
        }
        None
    }

    /// Returns each command with the time at which it began.
    pub(crate) fn log(&self) -> impl Iterator<Item = (u64, String)> {
        self.scopes.values().flat_map(|history| &history.entries).map(|entry| (entry.began, entry.to_string()))
    }
}

impl History {
    /// Returns whether a command or an action was in progress during a period.
    fn overlaps(&self, period: &RangeInclusive<u64>) -> bool {
        let commands = self.entries.iter().map(|entry| entry.began..=entry.ended);
        let actions = self.observed.iter().map(|observed| observed.began..=observed.ended);
        commands.chain(actions).any(|span| span.start() <= period.end() && span.end() >= period.start())
    }

    /// Returns whether a command that may have taken effect wrote a value.
    fn has_written(&self, value: &str) -> bool {
        let mut effective = self.entries.iter().filter(|entry| matches!(entry.reply, Reply::Ok | Reply::Unknown(_)));
        effective.any(|entry| entry.command.value().is_some_and(|written| **written == *value))
    }

    fn check(&self, scope: &Scope, initial: &State, expected: &Facts, checked: &mut Checked) {
        let entries = &self.entries;
        let expected = (!self.hides_final_state).then_some(expected);
        let problem = Problem { initial, entries, observed: None, expected, late_writes: LateWrites::Yield };
        match problem.solve() {
            Verdict::Undecided => return checked.undecided += 1,
            Verdict::Explained => checked.findings.extend(self.stale_action(problem)),
            Verdict::Unexplained(closest) => {
                let lenient = Problem { late_writes: LateWrites::Overrule, ..problem };
                let (rule, what) = match scope {
                    _ if lenient.solve() == Verdict::Explained => {
                        (Rule::LaterCounts, "an unconfirmed command overrules a later acknowledged one")
                    }
                    Scope::Round(_) => (Rule::SerialOrder, "no serial order explains these commands"),
                    Scope::Register(register) => (register.rule(), "no serial order explains these writes"),
                };
                let state = expected.map_or_else(|| "unknown".to_owned(), ToString::to_string);
                let story = format!("{what}; in the closest order, {closest}{self}\n    final state: {state}");
                checked.findings.push((rule, story));
            }
        }
        checked.decided += 1;
    }

    /// Returns the first action that started with outdated data.
    ///
    /// An action may see a write that is not acknowledged yet. So each is checked alone, as if it had lasted until the
    /// commands in progress ended, and none is checked after an unconfirmed command.
    fn stale_action(&self, problem: Problem<'_>) -> Option<Finding> {
        for observed in &self.observed {
            let earlier = || self.entries.iter().filter(|entry| entry.began <= observed.ended);
            if earlier().any(|entry| matches!(entry.reply, Reply::Unknown(_))) {
                continue;
            }
            let ended = earlier().map(|entry| entry.ended).fold(observed.ended, u64::max);
            let extended = Observed { ended, ..observed.clone() };
            if let Verdict::Unexplained(_) = (Problem { observed: Some(&extended), ..problem }).solve() {
                return Some((Rule::FreshActions, format!("{observed}, which was outdated{self}")));
            }
        }
        None
    }
}

impl fmt::Display for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.entries.iter().try_for_each(|entry| write!(f, "\n    {entry}"))
    }
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut span = format!("{:7.3} -", seconds(self.began));
        if self.ended != NEVER {
            write!(span, " {:7.3} s", seconds(self.ended))?;
        }
        write!(f, "{span:19}  {}  {}: {}", name(self.member), self.command, self.reply)
    }
}

impl fmt::Display for Observed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (requested, member) = (seconds(self.began), name(self.member));
        write!(f, "{member} started an action, requested at {requested:.3} s, assuming that {}", self.what)
    }
}
