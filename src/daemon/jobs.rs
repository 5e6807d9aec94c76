//! Runs the core's jobs through the actions module: finds the command, passes the authority to act, reports the result.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::sync::Notify;

use super::consoles::Consoles;
use super::machine::{Done, Jobs};
use super::notes::Notes;
use crate::actions::{self, ActionError, Actions, Authority, Definitions, HookRunner, Outcome, Runner, Status, Stream};
use crate::admin::Counts;
use crate::nodes::name::{MemberName, NodeName};
use crate::proto::event::{Job, JobId, Work};
use crate::proto::request::{
    self, ActionResult, ActionSummary, ErrorCode, EventKind, LoggedEvent, ReceiptLine, Refusal,
};
use crate::proto::time::{Instant, millis};
use crate::store::Receipts;

/// How many actions may run at the same time, and how many may wait.
const ACTIONS: (usize, usize) = (32, 4_000);
/// How many characters of the state that monitoring finds are noted.
const STATE_CHARS_MAX: usize = 200;
/// How long a stopping daemon waits for the processes it killed.
const STOP_WITHIN: Duration = Duration::from_millis(500);

/// Runs jobs as commands of the operating system.
#[derive(Debug)]
pub(super) struct Commands {
    actions_dir: PathBuf,
    hooks_dir: PathBuf,
    /// This member's socket, for actions that ask or change something.
    socket: PathBuf,
    runner: Runner,
    hooks: HookRunner,
    running: BTreeMap<JobId, Running>,
    notes: Arc<Notes>,
    consoles: Arc<Consoles>,
    counts: Arc<Counts>,
    /// The definitions that all members share.
    shared: Definitions,
    /// Whether the member is about to stop.
    stops: Arc<AtomicBool>,
}

/// An action that runs or waits for its turn.
#[derive(Debug)]
struct Running {
    node: NodeName,
    /// Notified when nobody waits for the result any more.
    unwanted: Arc<Notify>,
}

impl Commands {
    pub(super) fn new(
        (actions_dir, hooks_dir): (&Path, &Path),
        socket: PathBuf,
        guard: Option<&Path>,
        receipts: Receipts,
        (consoles, counts): (Arc<Consoles>, Arc<Counts>),
    ) -> Self {
        let runner = match guard {
            Some(program) => Runner::guarded(ACTIONS.0, ACTIONS.1, program),
            None => Runner::new(ACTIONS.0, ACTIONS.1),
        };
        let (actions_dir, hooks) = (actions_dir.to_owned(), HookRunner::new(hooks_dir, &runner));
        Self {
            actions_dir,
            hooks_dir: hooks_dir.to_owned(),
            socket,
            runner,
            hooks,
            running: BTreeMap::new(),
            notes: Notes::new(receipts),
            consoles,
            counts,
            shared: Definitions::new(),
            stops: Arc::default(),
        }
    }
}

impl Commands {
    /// Notes that this member begins or ceases to manage a node.
    fn note_manager(&self, event: &LoggedEvent, manager: &MemberName, acts: bool) {
        let Some(node) = event.node.clone().filter(|_| event.kind == EventKind::ManagerChanged) else { return };
        self.counts.manager_changed(acts);
        if !acts {
            self.notes.forget(&node);
        }
        let (manager, token) = (manager.clone(), event.token.clone().filter(|_| acts));
        self.notes.add(|at_ms| ReceiptLine::Manager { at_ms, node, manager, token });
    }

    /// Works on this member's receipts, beside the loop.
    fn keep_or_read(&self, job: Job, member: MemberName, done: Done) {
        let notes = Arc::clone(&self.notes);
        tokio::task::spawn_blocking(move || {
            let mut receipts = notes.receipts();
            let ended = match &job.work {
                Work::Keep { lines } => receipts.append(lines).map(|()| Vec::new()),
                Work::ReadReceipts(query) => receipts.read(query),
                // The daemon itself answers questions.
                _ => Ok(Vec::new()),
            };
            drop(receipts);
            if let Err(error) = &ended {
                tracing::error!(%error, "the receipts of actions cannot be written or read");
            }
            let status = Some(i32::from(ended.is_err()));
            done(ActionResult { status, output: ended.unwrap_or_default(), ..result_of(job, member) });
        });
    }
}

impl Jobs for Commands {
    fn run(&mut self, id: JobId, job: Job, member: MemberName, until: Instant, done: Done) {
        let authority = Authority { member: member.clone(), token: job.token.clone(), deadline: until };
        let attribute = |name: &str| job.attributes.get(name).cloned();
        let (action, arguments) = match &job.work {
            Work::Run { action, arguments } => (action.clone(), arguments.clone()),
            Work::ListActions => return done(listed(job, member, &Actions::load(&self.actions_dir, &self.shared))),
            Work::Weigh { action, arguments } => {
                // An action that cannot run is refused when it is to begin.
                let action = Actions::find(&self.actions_dir, &self.shared, action);
                let changes = action.as_ref().is_ok_and(|action| action.changes_with(arguments));
                let is_urgent = action.is_ok_and(|action| action.is_urgent_with(arguments));
                let output = is_urgent.then(|| Work::URGENT.to_owned()).into_iter().collect();
                return done(ActionResult { status: Some(i32::from(changes)), output, ..result_of(job, member) });
            }
            Work::Answer { .. } | Work::Keep { .. } | Work::ReadReceipts(_) => {
                return self.keep_or_read(job, member, done);
            }
        };
        // Read again each time, so that a corrected action needs no restart.
        let prepared = Actions::find(&self.actions_dir, &self.shared, &action).and_then(|action| {
            let is_monitored = action.monitor.is_some() && arguments.is_empty();
            Ok((action.prepare(&job.node, &arguments, &authority, &attribute)?, is_monitored, action.terminal))
        });
        let (mut command, is_monitored, has_terminal) = match prepared {
            Ok(prepared) => prepared,
            Err(error) => return done(refused(job, member, &error)),
        };
        command.env.insert("COLLECTIVE_SOCKET".to_owned(), self.socket.to_string_lossy().into_owned());
        let unwanted = Arc::new(Notify::new());
        self.running.insert(id, Running { node: job.node.clone(), unwanted: unwanted.clone() });
        // What is repeated every few seconds would hide all else in the log.
        if !is_monitored {
            tracing::info!(node = %job.node, action, token = job.token, "action started");
        }
        let (runner, stops, counts) = (self.runner.clone(), self.stops.clone(), self.counts.clone());
        let notes = Arc::clone(&self.notes);
        let consoles = has_terminal.then(|| self.consoles.clone());
        let is_recorded = !matches!(attribute("console.logging").as_deref(), Some("none" | "memory"));
        counts.action_begins();
        tokio::spawn(async move {
            let (mut output, mut stderr) = (Vec::new(), Vec::new());
            let on_line = |stream, line: &str| {
                if stream == Stream::Stderr {
                    stderr.push(output.len());
                }
                output.push(line.to_owned());
            };
            let is_unwanted = AtomicBool::new(false);
            let until_unwanted = async {
                unwanted.notified().await;
                is_unwanted.store(true, Ordering::Relaxed);
            };
            let outcome = match consoles {
                Some(consoles) => {
                    consoles.hold(&runner, (&job.node, command), is_recorded, until_unwanted, on_line).await
                }
                None => runner.run_unless(command, until_unwanted, on_line).await,
            };
            let (status, error) = match outcome {
                Ok(outcome) => {
                    let cause = if stops.load(Ordering::Relaxed) {
                        Cause::MemberStopped
                    } else if is_unwanted.load(Ordering::Relaxed) {
                        Cause::Unwanted
                    } else {
                        Cause::Moved
                    };
                    judge(&outcome, &member, cause)
                }
                Err(busy) => (None, Some(Refusal::new(ErrorCode::TryAgain, busy.to_string(), "try again in a moment"))),
            };
            let trouble = error.as_ref().map(|error| error.message.as_str());
            if !is_monitored {
                tracing::info!(node = %job.node, action, token = job.token, status, trouble, "action ended");
            }
            counts.action_ended(&action, status == Some(0));
            let (manager, token) = (Some(member), Some(job.token));
            let result = ActionResult { node: job.node, manager, token, status, output, stderr, error };
            if is_monitored {
                note_state(&notes, &action, &result);
            }
            done(result);
        });
    }

    fn actions(&self) -> request::Actions {
        let found = Actions::load(&self.actions_dir, &self.shared);
        let has_file = |name: &str| self.actions_dir.join(format!("{name}.toml")).exists();
        let summary = |action: &actions::Action| ActionSummary {
            action: action.name.clone(),
            description: action.description.clone(),
            changes: action.changes,
            reads: action.reads.clone(),
            monitor_ms: action.monitor.map(millis),
            shared: self.shared.get(&action.name).filter(|_| !has_file(&action.name)).cloned(),
        };
        request::Actions {
            actions: found.list().map(summary).collect(),
            problems: found.problems().iter().map(ToString::to_string).collect(),
            hooks_dir: Some(self.hooks_dir.clone()),
            ..request::Actions::default()
        }
    }

    fn share(&mut self, definitions: &BTreeMap<&str, &str>) {
        let known = self.shared.iter().map(|(name, text)| (name.as_str(), text.as_str()));
        if !known.eq(definitions.iter().map(|(name, text)| (*name, *text))) {
            let copy = |(name, text): (&&str, &&str)| ((*name).to_owned(), (*text).to_owned());
            self.shared = definitions.iter().map(copy).collect();
        }
    }

    fn check(&self, action: &str, definition: &str) -> Result<(), String> {
        actions::of_text(Path::new(action), action, definition).map(drop).map_err(|problem| problem.to_string())
    }

    fn consoles(&self) -> Option<Arc<Consoles>> {
        Some(self.consoles.clone())
    }

    fn forget(&mut self, id: JobId) {
        self.running.remove(&id);
    }

    fn extend(&self, id: JobId, until: Instant) {
        if let Some(running) = self.running.get(&id) {
            if until <= actions::now() {
                running.unwanted.notify_one();
            } else {
                self.runner.renew(&running.node, until);
            }
        }
    }

    fn extend_hooks(&self, until: &dyn Fn(&NodeName) -> Option<Instant>) {
        self.hooks.renew(until);
    }

    fn cease(&self, node: &NodeName) {
        self.runner.cancel(node);
        self.hooks.cease(node);
    }

    fn member_stops(&self) {
        self.stops.store(true, Ordering::Relaxed);
    }

    fn happened(&self, event: &LoggedEvent, member: Option<MemberName>, until: Option<Instant>) {
        if let Some(member) = member {
            self.note_manager(event, &member, until.is_some());
            self.hooks.happened(member, event.clone(), until);
        }
    }

    fn stop(&self) -> BoxFuture<'_, ()> {
        async {
            self.runner.cancel_all();
            self.hooks.close();
            let end = tokio::time::Instant::now() + STOP_WITHIN;
            while !(self.runner.is_empty() && self.hooks.is_empty()) && tokio::time::Instant::now() < end {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            self.notes.write().await;
        }
        .boxed()
    }
}

/// Notes the state of a node that an action has found, if it is another one than before.
fn note_state(notes: &Arc<Notes>, action: &str, result: &ActionResult) {
    let (Some(status), Some(manager)) = (result.status, &result.manager) else { return };
    let mut state =
        result.lines(status != 0).map(str::trim).filter(|line| !line.is_empty()).collect::<Vec<_>>().join("; ");
    if status != 0 {
        state = format!("failed with {status}{}{state}", if state.is_empty() { "" } else { ": " });
    }
    let state: String = state.chars().take(STATE_CHARS_MAX).collect();
    if notes.is_new(&result.node, action, &state) {
        let (node, action, manager) = (result.node.clone(), action.to_owned(), manager.clone());
        notes.add(|at_ms| ReceiptLine::State { at_ms, node, manager, action, state });
    }
}

/// Returns the result of a job that has printed nothing yet.
fn result_of(job: Job, member: MemberName) -> ActionResult {
    ActionResult { token: Some(job.token), ..ActionResult::new(job.node, Some(member)) }
}

/// Lists the actions of this member, one a line with name and description, then the problems with other files.
fn listed(job: Job, member: MemberName, actions: &Actions) -> ActionResult {
    let line = |action: &actions::Action| format!("{}\t{}", action.name, action.description);
    let broken = actions.problems().iter().map(|problem| format!("!\t{problem}"));
    let output = actions.list().map(line).chain(broken).collect();
    ActionResult { status: Some(0), output, ..result_of(job, member) }
}

/// Answers with what keeps an action from running. What is wrong with the files of a member is told with its name: others
/// may have the right ones.
fn refused(job: Job, member: MemberName, error: &ActionError) -> ActionResult {
    let here = format!("on {member}: {error}");
    let (code, message, hint) = match error {
        ActionError::Unknown { .. } => {
            let hint =
                "every member needs the files of actions; collective run --list NODE shows those of a node's manager";
            (ErrorCode::NotFound, here, hint.to_owned())
        }
        ActionError::MissingAttribute { .. } => {
            (ErrorCode::NotFound, error.to_string(), "set the attribute, then try again".to_owned())
        }
        ActionError::Arguments { .. } | ActionError::Choice { .. } => {
            (ErrorCode::Usage, error.to_string(), "collective run NODERANGE ACTION [ARG...]".to_owned())
        }
        _ => (ErrorCode::Configuration, here, format!("correct it on {member}, then try again")),
    };
    ActionResult { error: Some(Refusal::new(code, message, hint)), ..result_of(job, member) }
}

/// Why an action was cancelled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cause {
    /// The member was stopped.
    MemberStopped,
    /// The requester was interrupted, or its time was over.
    Unwanted,
    /// The member does not manage the node any more.
    Moved,
}

/// Returns the exit status of an action, and what ended it if it did not end by itself. `cause` counts if it was
/// cancelled.
fn judge(outcome: &Outcome, member: &MemberName, cause: Cause) -> (Option<i32>, Option<Refusal>) {
    let status = match outcome.status {
        Status::Exited(code) => Some(code),
        Status::Signaled(_) | Status::NotStarted(_) | Status::Unkillable => None,
    };
    let hint = format!("look at the log on {member}: journalctl -u collectived");
    let why = |code, message: String| Some(Refusal::new(code, message, hint));
    let error = match (outcome.stopped, &outcome.status) {
        (Some(actions::Stop::Timeout), _) => why(ErrorCode::TimedOut, "it took longer than the action allows".into()),
        (Some(actions::Stop::Deadline), _) => why(ErrorCode::NoQuorum, "the right to act for the node ended".into()),
        (Some(actions::Stop::Cancelled), _) => {
            let cause = match cause {
                Cause::MemberStopped => format!("{member} was stopped while the action ran"),
                Cause::Unwanted => "it was ended, because its requester no longer waits".to_owned(),
                Cause::Moved => format!("it was ended, because {member} does not manage the node any more"),
            };
            why(ErrorCode::Failure, cause)
        }
        (None, Status::Exited(_)) => None,
        (None, other) => why(ErrorCode::Failure, other.to_string()),
    };
    (status, error)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member() -> MemberName {
        MemberName::new("mgt2").expect("a name")
    }

    fn refusal(error: ActionError) -> Refusal {
        let job = Job {
            node: NodeName::new("n1").expect("a name"),
            work: Work::Run { action: "where".to_owned(), arguments: Vec::new() },
            token: String::new(),
            attributes: BTreeMap::new(),
        };
        refused(job, member(), &error).error.expect("it is refused")
    }

    #[test]
    fn what_a_member_lacks_is_told_with_its_name() {
        let unknown = refusal(ActionError::Unknown { name: "where".to_owned(), known: String::new() });
        assert_eq!(unknown.message, "on mgt2: there is no action \"where\", nor any other");
        let (action, program, reason) =
            ("alive".to_owned(), "ping".to_owned(), "is not in PATH: install it".to_owned());
        let missing = refusal(ActionError::Program { action, program, reason });
        assert_eq!(missing.message, "on mgt2: ping of action \"alive\" is not in PATH: install it");
    }

    #[test]
    fn an_action_that_took_too_long_leads_to_the_log_of_its_manager() {
        let (status, stopped) = (Status::Signaled(15), Some(actions::Stop::Timeout));
        let outcome = Outcome { status, stopped, truncated: false, survived: false };
        let refusal = judge(&outcome, &member(), Cause::Moved).1.expect("it did not end by itself");
        assert_eq!((refusal.exit, &*refusal.hint), (124, "look at the log on mgt2: journalctl -u collectived"));
    }

    #[test]
    fn an_action_that_was_cancelled_is_told_with_the_one_cause() {
        let (status, stopped) = (Status::Signaled(15), Some(actions::Stop::Cancelled));
        let outcome = Outcome { status, stopped, truncated: false, survived: false };
        for (cause, message) in [
            (Cause::MemberStopped, "mgt2 was stopped while the action ran"),
            (Cause::Unwanted, "it was ended, because its requester no longer waits"),
            (Cause::Moved, "it was ended, because mgt2 does not manage the node any more"),
        ] {
            assert_eq!(judge(&outcome, &member(), cause).1.expect("it did not end by itself").message, message);
        }
    }
}
