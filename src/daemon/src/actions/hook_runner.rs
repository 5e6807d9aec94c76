//! Runs hooks as processes, in the order that the core's `HookQueue` decides.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use collective_api::LoggedEvent;
use collective_core::hooks::{End, HookQueue, Source, Start, StartId, Summary};
use collective_types::name::{MemberName, NodeName};
use collective_types::time::Instant;
use tokio::sync::{Notify, watch};
use tokio::task::spawn_blocking;

use super::deadline::{Control, GRACE};
use super::guard::Guard;
use super::process::supervise;
use super::runner::extend;
use super::{Hooks, Outcome, Runner, Status, Stop, clock};

/// The minimum interval between reads of the hook directory. One read serves all events in that time.
const READ_PAUSE: Duration = Duration::from_millis(50);

/// The hooks of a member that run or wait. Dropping this value ends them.
#[derive(Debug)]
pub struct HookRunner(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    hooks: Hooks,
    guard: Option<Arc<Guard>>,
    state: Mutex<State>,
    /// Notified when the queue has changed.
    changed: Notify,
}

#[derive(Debug, Default)]
struct State {
    queue: HookQueue,
    /// The control state of each running hook.
    controls: BTreeMap<StartId, watch::Sender<Control>>,
    /// Whether the task that starts hooks runs. It begins with the first event.
    is_started: bool,
    is_closed: bool,
}

impl HookRunner {
    /// Creates a runner for hooks. It shares the guard of another runner.
    pub fn new(hooks: Hooks, beside: &Runner) -> Self {
        let guard = beside.guard();
        Self(Arc::new(Shared { hooks, guard, state: Mutex::default(), changed: Notify::new() }))
    }

    /// Runs the hooks for an event. `until` is the end of the right to act for its node, if this member began to manage
    /// one.
    pub fn happened(&self, member: MemberName, event: LoggedEvent, until: Option<Instant>) {
        self.add(|queue| queue.happened(member, event, until, clock::now()));
    }

    /// Runs some of the hooks for an event about another member.
    pub fn happened_for(&self, source: Source, member: MemberName, event: LoggedEvent) {
        self.add(|queue| queue.happened_for(source, member, event, clock::now()));
    }

    fn add(&self, event: impl FnOnce(&mut HookQueue)) {
        let mut state = self.0.state();
        if state.is_closed {
            return;
        }
        event(&mut state.queue);
        if !std::mem::replace(&mut state.is_started, true) {
            tokio::spawn(start_hooks(self.0.clone()));
        }
        drop(state);
        self.0.changed.notify_one();
    }

    /// Extends the deadlines of hooks. `until` returns the end of the right to act for a node, if there is one.
    pub fn renew(&self, until: impl Fn(&NodeName) -> Option<Instant>) {
        let mut state = self.0.state();
        if !state.queue.acts_for_nodes() {
            return;
        }
        for (id, deadline) in state.queue.renew(until) {
            if let Some(control) = state.controls.get(&id) {
                control.send_if_modified(|control| extend(control, deadline));
            }
        }
        drop(state);
        self.0.changed.notify_one();
    }

    /// Ends the hooks that act for a node, and starts none that wait for it.
    pub fn cease(&self, node: &NodeName) {
        let mut state = self.0.state();
        for id in state.queue.cease(node) {
            state.controls.get(&id).into_iter().for_each(|control| cancel(control, Duration::ZERO));
        }
    }

    /// Ends all hooks, and starts no more.
    pub fn close(&self) {
        let mut state = self.0.state();
        state.is_closed = true;
        state.controls.values().for_each(|control| cancel(control, GRACE));
        let summary = state.queue.close(clock::now());
        drop(state);
        summary.iter().for_each(log_summary);
        self.0.changed.notify_one();
    }

    /// Returns whether no hook is running.
    pub fn is_empty(&self) -> bool {
        self.0.state().controls.is_empty()
    }
}

impl Drop for HookRunner {
    fn drop(&mut self) {
        if !self.0.state().is_closed {
            self.close();
        }
    }
}

fn cancel(control: &watch::Sender<Control>, grace: Duration) {
    control.send_if_modified(|control| control.cancel(grace));
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reads the directory once for all events that have arrived.
    async fn read_directory(&self, reported: &mut Vec<String>) {
        let events = self.state().queue.take_arrived();
        let hooks = self.hooks.clone();
        let (found, skipped) = spawn_blocking(move || hooks.scan()).await.unwrap_or_default();
        skipped.iter().filter(|reason| !reported.contains(reason)).for_each(|reason| tracing::warn!("{reason}"));
        *reported = skipped;
        self.state().queue.place(&events, &found, clock::now());
    }

    /// Runs one hook to its end.
    async fn run(&self, start: Start, mut control: watch::Receiver<Control>) {
        let mut output = String::new();
        let invocation = self.hooks.job(&start);
        let outcome =
            supervise(invocation, &mut control, self.guard.as_deref(), None, |_, line| line.clone_into(&mut output))
                .await;
        let (name, now) = (&start.hook.name, clock::now());
        let event = start.events.first().map_or("", |queued| queued.event.kind.word());
        let end = end_of(&outcome);
        let mut state = self.state();
        state.controls.remove(&start.id);
        let should_report = state.queue.ended(start.id, end, now);
        drop(state);
        if should_report {
            tracing::warn!(
                hook = name,
                event,
                status = %outcome.status,
                stopped = ?outcome.stopped,
                said = output,
                "hook failed"
            );
        } else {
            tracing::debug!(
                hook = name,
                event,
                status = %outcome.status,
                stopped = ?outcome.stopped,
                said = output,
                "hook finished"
            );
        }
        self.changed.notify_one();
    }
}

fn end_of(outcome: &Outcome) -> End {
    match (&outcome.status, outcome.stopped) {
        (Status::NotStarted(_), Some(_)) => End::NotStarted,
        (_, Some(Stop::Cancelled | Stop::Deadline)) => End::Stopped,
        _ if outcome.is_success() => End::Done,
        _ => End::Failed,
    }
}

/// Starts hooks when their turn comes, until the runner is closed.
async fn start_hooks(shared: Arc<Shared>) {
    let mut skipped = Vec::new();
    let mut read_at = Instant::ZERO;
    loop {
        let has_arrived = shared.state().queue.has_arrived();
        if has_arrived && clock::now() >= read_at {
            shared.read_directory(&mut skipped).await;
            read_at = clock::now() + READ_PAUSE;
        }
        let due = {
            let mut state = shared.state();
            if state.is_closed {
                return;
            }
            let now = clock::now();
            while let Some(start) = state.queue.next(now) {
                let (sender, control) = watch::channel(Control { deadline: start.deadline, cancelled: None });
                state.controls.insert(start.id, sender);
                let shared = shared.clone();
                tokio::spawn(async move { shared.run(start, control).await });
            }
            state.queue.summary(now).iter().for_each(log_summary);
            let read_at = state.queue.has_arrived().then_some(read_at);
            state.queue.next_due().into_iter().chain(read_at).min()
        };
        let pause = due.map_or(Duration::MAX, |due| due.since(clock::now()).max(Duration::from_millis(1)));
        // Ends early when something has changed.
        let _ = tokio::time::timeout(pause, shared.changed.notified()).await;
    }
}

/// Logs one summary for many hooks.
fn log_summary(summary: &Summary) {
    let Summary { missed, stopped, failed_again } = summary;
    if missed.late + missed.refused > 0 {
        tracing::warn!(count = missed.total(), "hooks were not started: {missed}");
    } else if missed.total() > 0 {
        tracing::info!(count = missed.total(), "hooks were not started: {missed}");
    }
    if *stopped > 0 {
        tracing::info!(count = stopped, "hooks were cancelled because this member no longer manages their nodes");
    }
    for (hook, count) in failed_again {
        tracing::warn!(hook, count, "hook failed again");
    }
}
