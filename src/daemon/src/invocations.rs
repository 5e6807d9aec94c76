//! Executes the invocations that the core requests, using the `actions` module: looks up the command, passes it the
//! fencing token and deadline, and reports the result. It also reads and writes audit records for the core.

mod bmc_results;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use collective_api::operation::ActionClass;
use collective_api::{
    ALIVE_ACTION, ActionDescription, ActionResult, ActionSummary, AuditRecord, CONSOLE_ACTION, ErrorCode, EventKind,
    JobAction, LoggedEvent, Refusal,
};
use collective_client::transport::ADMIN_SOCKET;
use collective_config::Config;
use collective_core::event::{Invocation, InvocationId, Service, Work};
use collective_core::hooks::Source;
use collective_nodes::schema;
use collective_protocols::fitness::Fault;
use collective_store::latency;
use collective_types::bmc::{DURING_UPDATE, IF_BUSY, PROCEED, REFUSE};
use collective_types::name::{MemberName, NodeName};
use collective_types::roster::Roster;
use collective_types::time::{Instant, millis};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::sync::{Notify, Semaphore};

use super::audit_events::AuditBuffer;
use super::bmc_changes::{BmcChange, BmcStore};
use super::consoles::{self, Consoles, Session};
use super::logins::{self, Login, Logins, Purpose};
use super::machine::{Done, Invoker, TellService};
use super::managed_nodes::CurrentSession;
use super::monitoring::Monitors;
use super::read_only_actions::ReadOnlyAction;
use crate::actions::{
    self, ActionError, Actions, Authority, Definitions, HookRunner, Hooks, Outcome, Runner, ServiceRunner, Status,
    Stops, Stream,
};
use crate::admin::Counts;

/// How many actions may run at the same time, and how many may wait.
const ACTIONS: (usize, usize) = (32, 4_000);
/// How long a stopping daemon waits for the processes it killed.
const STOP_WITHIN: Duration = Duration::from_millis(500);

/// Limits the searches of the audit log that run at a time, each of which a hung disk would block with its thread.
static AUDIT_READERS: Semaphore = Semaphore::const_new(32);

/// Runs invocations as commands of the operating system.
#[derive(Debug)]
pub(super) struct Commands {
    actions_dir: PathBuf,
    hooks_dir: PathBuf,
    /// This member's socket, for actions that ask or change something.
    socket: PathBuf,
    runner: Runner,
    hooks: Hooks,
    hook_runner: HookRunner,
    services: ServiceRunner,
    monitors: Arc<Monitors>,
    logins: Logins,
    bmc_store: Arc<BmcStore>,
    running: BTreeMap<InvocationId, Running>,
    notes: Arc<AuditBuffer>,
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
    /// Notified when it must not begin any more.
    withdrawn: Arc<Notify>,
}

impl Commands {
    pub(super) fn new(
        config: &Config,
        guard: Option<&Path>,
        counts: Arc<Counts>,
        monitors: Arc<Monitors>,
        notes: Arc<AuditBuffer>,
        session: CurrentSession,
    ) -> Self {
        let runner = match guard {
            Some(program) => Runner::guarded(ACTIONS.0, ACTIONS.1, program),
            None => Runner::new(ACTIONS.0, ACTIONS.1),
        };
        let socket = config.runtime_dir.join(ADMIN_SOCKET);
        // Actions and hooks run in another working directory.
        let socket = std::path::absolute(&socket).unwrap_or(socket);
        let hooks = Hooks::new(&config.hooks_dir).with_socket(&socket);
        Self {
            actions_dir: config.actions_dir.clone(),
            hooks_dir: config.hooks_dir.clone(),
            bmc_store: BmcStore::new(socket.clone(), session),
            socket,
            hook_runner: HookRunner::new(hooks.clone(), &runner),
            services: ServiceRunner::new(hooks.clone(), Stops::in_runtime_dir(&config.runtime_dir), &runner),
            hooks,
            runner,
            monitors,
            logins: Logins::default(),
            running: BTreeMap::new(),
            notes,
            consoles: Consoles::new(&config.state_dir),
            counts,
            shared: Definitions::new(),
            stops: Arc::default(),
        }
    }

    /// Records a change of a node's manager or monitored state in the audit log.
    fn note(&self, event: &LoggedEvent, manager: MemberName, acts: bool) {
        let Some(node) = event.node.clone() else { return };
        if let Some(change) = &event.change {
            let (action, state) = (change.monitor.clone(), change.words());
            self.notes.add(|at_ms| AuditRecord::State { at_ms, node, manager, action, state });
        } else if event.kind == EventKind::ManagerChanged {
            self.counts.manager_changed(acts);
            let token = if acts { event.token.clone() } else { None };
            self.notes.add(|at_ms| AuditRecord::Manager { at_ms, node, manager, token });
        }
    }

    /// Finds out whether this member reaches the BMC that an action would use, or the node that `alive` would ping.
    fn ping_bmc(&self, invocation: &Invocation, action: &str, arguments: &[String], authority: &Authority, done: Done) {
        let attribute = |name: &str| actions::look_up(&invocation.attributes, name);
        let action = Actions::find(&self.actions_dir, &self.shared, action);
        let ping = action.ok().and_then(|action| {
            let command = action.prepare(&invocation.node, arguments, authority, &attribute).ok()?;
            // A site may replace `alive`. Only the manager may run an action that changes the node.
            if action.name == ALIVE_ACTION && action.may_monitor() && command.device.is_none() {
                return Some(actions::Invocation { node: None, is_urgent: true, ..command });
            }
            actions::ping_instead_of(command)
        });
        let mut result = ActionResult::new(invocation.node.clone(), Some(authority.member.clone()));
        let Some(ping) = ping else {
            result.error = Some(Refusal::new(ErrorCode::NotFound, "the action calls no BMC for this node", ""));
            return done(result);
        };
        let runner = self.runner.clone();
        tokio::spawn(async move {
            if let Ok(Outcome { status: Status::Exited(status), stopped: None, .. }) = runner.run(ping, |_, _| ()).await
            {
                result.status = Some(status);
            }
            done(result);
        });
    }

    /// Appends records to this member's audit log, and reports when they are durable.
    fn append_to_audit_log(&self, lines: Vec<String>, result: ActionResult, done: Done) {
        let written = self.notes.append(lines);
        tokio::spawn(async move {
            let status = Some(i32::from(written.await.is_err()));
            done(ActionResult { status, ..result });
        });
    }

    /// Reads this member's audit log outside the event loop.
    fn access_audit_log(&self, invocation: Invocation, member: MemberName, done: Done) {
        let notes = Arc::clone(&self.notes);
        // The other members have the records too, so no search should wait for a disk that hangs.
        let (None, Ok(permit)) = (Fault::of_disk_latency(latency::longest_running()), AUDIT_READERS.try_acquire())
        else {
            return done(ActionResult { status: Some(1), ..result_of(invocation, member) });
        };
        let reconciled = notes.reconciliation.next_round();
        let search = move || {
            let _permit = permit;
            let ended = match &invocation.work {
                Work::ReadReceipts(query) => {
                    // No action waits for its audit record while somebody reads the log.
                    let reader = notes.audit_log().reader();
                    reader.read(query)
                }
                // `Work::Answer` needs nothing here: the event loop answers queries itself.
                _ => Ok(Vec::new()),
            };
            if let Err(error) = &ended {
                tracing::error!(%error, "cannot read the audit log");
            }
            let status = Some(i32::from(ended.is_err()));
            done(ActionResult { status, output: ended.unwrap_or_default(), ..result_of(invocation, member) });
        };
        tokio::spawn(async move {
            // The records of the latest writes may still be in a batch, or need to be rebuilt.
            reconciled.await;
            tokio::task::spawn_blocking(search);
        });
    }
}

impl From<actions::Busy> for Refusal {
    fn from(busy: actions::Busy) -> Self {
        Self::new(ErrorCode::TryAgain, busy.to_string(), "try again shortly")
    }
}

impl Invoker for Commands {
    fn run(&mut self, id: InvocationId, invocation: Invocation, member: MemberName, until: Instant, done: Done) {
        let authority = Authority { member: member.clone(), token: invocation.token.clone(), deadline: until };
        let attribute = |name: &str| actions::look_up(&invocation.attributes, name);
        let (action, arguments) = match &invocation.work {
            Work::Run { action, arguments } => (action.clone(), arguments.clone()),
            Work::Monitor { action } => (action.clone(), Vec::new()),
            Work::ListActions => {
                return done(listed(invocation, member, &Actions::load(&self.actions_dir, &self.shared)));
            }
            Work::Classify { action, arguments } => {
                // A lookup error is ignored here, and reported when the action is started.
                let class = Actions::find(&self.actions_dir, &self.shared, action).map(|action| ActionClass {
                    changes: action.changes_with(arguments),
                    is_urgent: action.is_urgent_with(arguments),
                    is_light: action.is_light_with(arguments),
                    is_shutdown: action.is_shutdown_with(arguments),
                    uses_bmc: action.uses_bmc(),
                });
                return done(class.unwrap_or_default().encode(result_of(invocation, member)));
            }
            Work::PingBmc { action, arguments } => {
                return self.ping_bmc(&invocation, action, arguments, &authority, done);
            }
            Work::Keep { lines } => {
                return self.append_to_audit_log(lines.clone(), result_of(invocation, member), done);
            }
            Work::Answer { .. } | Work::ReadReceipts(_) => {
                return self.access_audit_log(invocation, member, done);
            }
        };
        let is_monitor = matches!(invocation.work, Work::Monitor { .. });
        // Read again each time, so that a corrected action needs no restart.
        let prepared = Actions::find(&self.actions_dir, &self.shared, &action).and_then(|found| {
            if is_monitor && !found.may_monitor() && !found.terminal {
                return Err(ActionError::NoMonitor { action: found.name });
            }
            let command = found.prepare(&invocation.node, &arguments, &authority, &attribute)?;
            Ok((command, found.changes_with(&arguments), found.terminal))
        });
        let (mut command, changes, has_terminal) = match prepared {
            Ok(prepared) => prepared,
            // Report no pause, so that the console is reopened. That attempt reports the error.
            Err(_) if is_monitor && action == CONSOLE_ACTION => return done(result_of(invocation, member)),
            Err(error) => {
                if is_monitor {
                    self.monitors.on_polled(&action, &invocation.node);
                }
                if matches!(error, ActionError::Broken(_) | ActionError::Program { .. }) {
                    self.counts.action_broken(&action);
                }
                return done(refused(invocation, member, &error));
            }
        };
        let is_automatic = is_monitor || has_terminal && attribute("console.logging").as_deref() == Some("full");
        let login = self.logins.begin(&action, &command, Purpose { is_automatic, is_console: has_terminal });
        if let Some(refusal) = login.as_ref().and_then(Login::refusal) {
            self.monitors.on_paused(&action, &invocation.node);
            return done(ActionResult { error: Some(refusal), ..result_of(invocation, member) });
        }
        // Polling a console only asks whether its logins are paused.
        if is_monitor && has_terminal {
            return done(result_of(invocation, member));
        }
        command.is_urgent &= !is_monitor;
        if command.device.is_some() && !invocation.may_fence {
            command.env.entry(DURING_UPDATE.to_owned()).or_insert_with(|| REFUSE.to_owned());
        }
        if command.device.is_some() && invocation.anyway {
            command.env.insert(IF_BUSY.to_owned(), PROCEED.to_owned());
        }
        command.env.extend(invocation.reboot_variables());
        command.env.insert("COLLECTIVE_SOCKET".to_owned(), self.socket.to_string_lossy().into_owned());
        let (unwanted, withdrawn) = (Arc::new(Notify::new()), Arc::new(Notify::new()));
        let running =
            Running { node: invocation.node.clone(), unwanted: unwanted.clone(), withdrawn: withdrawn.clone() };
        self.running.insert(id, running);
        // Monitors run every few seconds, and would flood the log.
        if !is_monitor {
            tracing::info!(node = %invocation.node, action, token = invocation.token, "action started");
        }
        let (runner, stops, counts) = (self.runner.clone(), self.stops.clone(), self.counts.clone());
        let (monitors, bmc_store) = (self.monitors.clone(), self.bmc_store.clone());
        let console = has_terminal.then(|| self.consoles.clone()).zip(invocation.definition_key.clone());
        let is_recorded = !matches!(attribute("console.logging").as_deref(), Some("none" | "memory"));
        let bmc_change = BmcChange::of(&command);
        // Such a change may have stored a value before its login.
        let may_be_repeated = !has_terminal && bmc_change.is_none();
        let is_bmc = command.argv.first().is_some_and(|program| program.ends_with("/bmc"));
        counts.action_begins();
        tokio::spawn(async move {
            let mut captured = actions::Captured::default();
            let mut on_line = |stream, line: &str| captured.push(stream, line);
            let is_unwanted = AtomicBool::new(false);
            let until_unwanted = async {
                unwanted.notified().await;
                is_unwanted.store(true, Ordering::Relaxed);
            };
            let outcome = match console {
                Some((consoles, key)) => {
                    let session = Session { command, login: login.clone(), is_recorded };
                    consoles.hold(&runner, &key, session, until_unwanted, on_line).await
                }
                None if let Some(change) = bmc_change => {
                    let (stream, mut summary) = (consoles::connect(&mut command), String::new());
                    let run = logins::run(
                        &runner,
                        command,
                        login.as_ref(),
                        withdrawn.notified(),
                        until_unwanted,
                        &mut on_line,
                    );
                    let outcome = tokio::select! {
                        biased;
                        outcome = run => outcome,
                        never = bmc_store.serve(change, &invocation.node, stream, &mut summary) => never,
                    };
                    if outcome.as_ref().is_ok_and(Outcome::is_success) {
                        on_line(Stream::Stdout, &summary);
                    }
                    outcome.map_err(Refusal::from)
                }
                None => logins::run(&runner, command, login.as_ref(), withdrawn.notified(), until_unwanted, on_line)
                    .await
                    .map_err(Refusal::from),
            };
            // Clients take a token for a sign that the action may have had an effect.
            let has_failed_to_start =
                matches!(outcome, Ok(Outcome { status: Status::NotStarted(_), stopped: None, .. }));
            let (status, error) = match outcome {
                Ok(outcome) => {
                    let cause = if stops.load(Ordering::Relaxed) {
                        Cause::MemberStopped
                    } else if is_unwanted.load(Ordering::Relaxed) {
                        Cause::Unwanted
                    } else {
                        Cause::Moved
                    };
                    status_and_error(&outcome, &member, cause)
                }
                Err(refusal) => (None, Some(refusal)),
            };
            let manager = Some(member);
            let token = (!has_failed_to_start).then_some(invocation.token);
            let (output, stderr) = captured.into_lines();
            let mut result = ActionResult { node: invocation.node, manager, token, status, output, stderr, error };
            if is_bmc && changes {
                bmc_results::mark_unanswered(&mut result);
            }
            let node = &result.node;
            if !is_monitor {
                let trouble = result.error.as_ref().map(|error| error.message.as_str());
                tracing::info!(%node, action, token = result.token, status, trouble, "action finished");
            }
            counts.action_ended(&action, status == Some(0));
            if is_monitor && let Some(refusal) = login.as_ref().and_then(Login::refusal) {
                monitors.on_paused(&action, node);
                result.error = Some(refusal);
            } else if is_monitor && result.error.as_ref().is_none_or(|error| error.code == ErrorCode::TimedOut) {
                monitors.on_polled(&action, node);
            } else if changes {
                monitors.poll_now(&action, node);
            }
            if let Some(monitor) = bmc_results::drift_monitor_of(&action) {
                monitors.poll_now(monitor, node);
            }
            if may_be_repeated && result.error.is_none() && login.as_ref().is_some_and(Login::is_unanswered) {
                result.error = Some(Refusal::new(ErrorCode::BmcUnreached, Work::BMC_UNREACHED, ""));
            }
            done(result);
        });
    }

    fn withdraw(&self, id: InvocationId) {
        self.running.get(&id).into_iter().for_each(|running| running.withdrawn.notify_one());
    }

    fn serve(
        &mut self,
        id: InvocationId,
        service: Service,
        member: MemberName,
        until: Instant,
        on_change: TellService,
    ) {
        self.services.serve((id, service), member, until, on_change);
    }

    fn actions(&self) -> collective_api::Actions {
        let found = Actions::load(&self.actions_dir, &self.shared);
        let has_file = |name: &str| self.actions_dir.join(format!("{name}.toml")).exists();
        let summary = |action: &actions::Action| ActionSummary {
            action: action.name.clone(),
            description: action.description.clone(),
            changes: action.changes,
            reads: action.reading_words(),
            monitor_ms: action.monitor.map(millis),
            may_monitor: action.may_monitor(),
            looked_ms: self.monitors.oldest_poll_age(&action.name).map(millis),
            shared: if has_file(&action.name) { None } else { self.shared.get(&action.name).cloned() },
        };
        collective_api::Actions {
            actions: found.list().map(summary).collect(),
            problems: found.problems().iter().map(ToString::to_string).collect(),
            hooks_dir: Some(self.hooks_dir.clone()),
            shared_hooks: self.hooks.scripts(),
            sources: Some(Box::new(actions::sources(&self.hooks_dir, &self.actions_dir))),
            ..collective_api::Actions::default()
        }
    }

    fn share(&mut self, actions: &BTreeMap<&str, &str>, hooks: &BTreeMap<&str, &str>) {
        self.shared = actions.iter().map(|(name, text)| ((*name).to_owned(), (*text).to_owned())).collect();
        self.hooks.share(hooks);
        for action in Actions::load(&self.actions_dir, &self.shared).list() {
            self.counts.action_defined(&action.name);
        }
    }

    fn note_roster(&mut self, roster: &Roster) {
        self.notes.on_roster(roster);
    }

    fn check(&self, action: &str, definition: &str) -> Result<(), String> {
        let file = format!("{action}.toml");
        match actions::of_text(Path::new(&file), action, definition) {
            Ok(_) => Ok(()),
            Err(_) if definition.starts_with("#!") => {
                Err(format!("this file is a script, but an action is TOML: put it in {file}, as script = '''...'''"))
            }
            Err(problem) => Err(problem.to_string()),
        }
    }

    fn describe(&self, member: &MemberName, call: &JobAction) -> Option<ActionDescription> {
        let refusal = |error: &ActionError| match error {
            ActionError::Arguments { action, .. } | ActionError::Choice { action, .. } => Refusal {
                hint: format!("for its arguments: collective action show {action}"),
                ..refusal_of(member, error)
            },
            _ => refusal_of(member, error),
        };
        Some(actions::describe(&self.actions_dir, &self.shared, call, refusal))
    }

    fn consoles(&self) -> Option<Arc<Consoles>> {
        Some(self.consoles.clone())
    }

    fn look(&self, action: &str, arguments: &[String]) -> Option<ReadOnlyAction> {
        let action = Actions::find(&self.actions_dir, &self.shared, action).ok()?;
        ReadOnlyAction::new(action, arguments, &self.runner, &self.counts, self.socket.to_string_lossy().into_owned())
    }

    fn forget(&mut self, id: InvocationId) {
        self.running.remove(&id);
    }

    fn extend(&self, id: InvocationId, until: Instant) {
        if let Some(running) = self.running.get(&id) {
            if until <= actions::now() {
                running.unwanted.notify_one();
            } else {
                self.runner.renew(&running.node, until);
            }
        } else {
            self.services.extend(id, until);
        }
    }

    fn extend_hooks(&self, until: &dyn Fn(&NodeName) -> Option<Instant>) {
        self.hook_runner.renew(until);
    }

    fn cease(&self, node: &NodeName) {
        self.runner.cancel(node);
        self.hook_runner.cease(node);
        self.services.cease(Some(node));
    }

    fn rename(&mut self, names: &BTreeMap<NodeName, NodeName>) {
        self.runner.rename(names);
        for running in self.running.values_mut() {
            running.node = names.get(&running.node).unwrap_or(&running.node).clone();
        }
        for old in names.keys() {
            self.hook_runner.cease(old);
            self.services.cease(Some(old));
        }
    }

    fn member_stops(&self) {
        self.stops.store(true, Ordering::Relaxed);
    }

    fn happened(&self, event: &LoggedEvent, member: Option<MemberName>, until: Option<Instant>) {
        if let Some(member) = member
            && !event.kind.is_about_member()
        {
            self.note(event, member.clone(), until.is_some());
            self.hook_runner.happened(member, event.clone(), until);
        }
    }

    fn run_hooks(&self, source: Source, event: &LoggedEvent, member: MemberName) {
        self.hook_runner.happened_for(source, member, event.clone());
    }

    fn stop(&self) -> BoxFuture<'_, ()> {
        async {
            self.runner.cancel_all();
            self.hook_runner.close();
            self.services.cease(None);
            let end = tokio::time::Instant::now() + STOP_WITHIN;
            let have_ended = || self.runner.is_empty() && self.hook_runner.is_empty() && self.services.is_empty();
            while !have_ended() && tokio::time::Instant::now() < end {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            self.notes.write().await;
        }
        .boxed()
    }
}

/// Returns the result of an invocation that has printed nothing yet.
fn result_of(invocation: Invocation, member: MemberName) -> ActionResult {
    ActionResult { token: Some(invocation.token), ..ActionResult::new(invocation.node, Some(member)) }
}

/// Lists the actions of this member, one a line with name and description, then the problems with other files.
fn listed(invocation: Invocation, member: MemberName, actions: &Actions) -> ActionResult {
    let line = |action: &actions::Action| format!("{}\t{}", action.name, action.description);
    let broken = actions.problems().iter().map(|problem| format!("!\t{problem}"));
    let output = actions.list().map(line).chain(broken).collect();
    ActionResult { status: Some(0), output, ..result_of(invocation, member) }
}

/// Responds with the reason why an action cannot run.
fn refused(invocation: Invocation, member: MemberName, error: &ActionError) -> ActionResult {
    ActionResult { error: Some(refusal_of(&member, error)), ..result_of(invocation, member) }
}

/// Returns the reason why an action cannot run. A problem with a member's files names that member, because others may
/// have correct ones.
pub(super) fn refusal_of(member: &MemberName, error: &ActionError) -> Refusal {
    let here = format!("on {member}: {error}");
    let (code, message, hint) = match error {
        ActionError::Unknown { name, known } => {
            let hint = match schema::nearest(name.trim_end_matches(".toml"), known.split(", ")) {
                Some(meant) => format!("did you mean {meant}?"),
                None => "to run a program on nodes: collective shell NODES COMMAND; to add an action to all members: \
                         collective action add FILE"
                    .to_owned(),
            };
            (ErrorCode::NotFound, here, hint)
        }
        ActionError::MissingAttribute { node, attribute, .. } => {
            let hint = if schema::is_known(attribute.as_str()) {
                format!("set it, or see why it has no value: collective attrib {node} {attribute}")
            } else {
                "correct the placeholder in the definition of the action".to_owned()
            };
            (ErrorCode::NotFound, error.to_string(), hint)
        }
        ActionError::Program { .. } => {
            let hint = format!("install or repair the program on {member}, or correct `command` in the action");
            (ErrorCode::Configuration, here, hint)
        }
        ActionError::Arguments { .. } | ActionError::Choice { .. } => {
            (ErrorCode::Usage, error.to_string(), "collective run NODERANGE ACTION [ARG...]".to_owned())
        }
        _ => (ErrorCode::Configuration, here, format!("correct it on {member}, then try again")),
    };
    Refusal::new(code, message, hint)
}

/// Why an action was cancelled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    /// The member was stopped.
    MemberStopped,
    /// The requester was interrupted, or its time was over.
    Unwanted,
    /// The member does not manage the node any more.
    Moved,
}

/// Returns the exit status of an action, and what ended it if it did not end by itself. `cause` counts if it was
/// cancelled.
pub(super) fn status_and_error(outcome: &Outcome, member: &MemberName, cause: Cause) -> (Option<i32>, Option<Refusal>) {
    let status = match outcome.status {
        Status::Exited(code) => Some(code),
        Status::Signaled(_) | Status::NotStarted(_) | Status::Unkillable => None,
    };
    let hint = format!("see the log on {member}: journalctl -u collectived");
    let why = |code, message: String| Some(Refusal::new(code, message, hint));
    let error = match (outcome.stopped, &outcome.status) {
        // The member that received the request retries it on the next manager.
        (Some(_), Status::NotStarted(reason)) => {
            why(ErrorCode::TryAgain, format!("the action was not started: {reason}"))
        }
        (Some(actions::Stop::Timeout), _) => why(ErrorCode::TimedOut, "the action exceeded its timeout".into()),
        (Some(actions::Stop::Deadline), _) => {
            why(ErrorCode::NoQuorum, "the action was cancelled because the manager's lease on the node expired".into())
        }
        (Some(actions::Stop::Cancelled), _) => {
            let cause = match cause {
                Cause::MemberStopped => format!("{member} was stopped while the action ran"),
                Cause::Unwanted => "the action was cancelled because the client disconnected".to_owned(),
                Cause::Moved => format!("the action was cancelled because {member} no longer manages the node"),
            };
            why(ErrorCode::Indeterminate, cause)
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
        let work = Work::Run { action: "where".to_owned(), arguments: Vec::new() };
        let invocation = Invocation::new(NodeName::new("n1").expect("a name"), work, String::new(), BTreeMap::new());
        refused(invocation, member(), &error).error.expect("it is refused")
    }

    #[test]
    fn an_error_about_local_files_names_the_member() {
        let unknown = refusal(ActionError::Unknown { name: "where".to_owned(), known: String::new() });
        assert_eq!(unknown.message, "on mgt2: action \"where\" not found; no actions are defined");
        let (action, program, reason) =
            ("alive".to_owned(), "ping".to_owned(), "was not found in PATH: install it".to_owned());
        let missing = refusal(ActionError::Program { action, program, reason });
        assert_eq!(missing.message, "on mgt2: ping of action \"alive\" was not found in PATH: install it");
    }

    #[test]
    fn an_action_timeout_points_to_the_log_of_the_manager() {
        let (status, stopped) = (Status::Signaled(15), Some(actions::Stop::Timeout));
        let outcome = Outcome { status, stopped, truncated: false, survived: false };
        let refusal = status_and_error(&outcome, &member(), Cause::Moved).1.expect("it did not end by itself");
        assert_eq!((refusal.exit, &*refusal.hint), (124, "see the log on mgt2: journalctl -u collectived"));
    }

    #[test]
    fn a_cancelled_action_reports_a_single_cause() {
        let (status, stopped) = (Status::Signaled(15), Some(actions::Stop::Cancelled));
        let outcome = Outcome { status, stopped, truncated: false, survived: false };
        for (cause, message) in [
            (Cause::MemberStopped, "mgt2 was stopped while the action ran"),
            (Cause::Unwanted, "the action was cancelled because the client disconnected"),
            (Cause::Moved, "the action was cancelled because mgt2 no longer manages the node"),
        ] {
            let refusal = status_and_error(&outcome, &member(), cause).1.expect("it did not end by itself");
            assert_eq!((refusal.exit, &*refusal.message), (109, message));
        }
    }
}
