//! Decides which nodes of a job begin, and what follows each step. It is a pure state machine: the time, orders and
//! outcomes go in, and changes to store and tasks to perform come out.
//!
//! ```text
//!   waiting ─> step is recorded ─> stored on a quorum ─> started ─┬─ succeeded ─> next step, or done
//!                    ^                                            ├─ failed
//!                    └──── not started, or safe to repeat ────────┴─ lost ─> ask the manager ─> unknown
//! ```
//! A new driver treats every recorded step as lost. So no step that is unsafe to repeat runs twice, and a node counts as
//! in progress for as long as its action may run.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use collective_api::{ErrorCode, JOB_CLIENT_GRACE_MS, JobCounts, JobOrder, JobSpec};
use collective_types::count::count;
use collective_types::safeguards::{BEGUN_NODES_FINISH, JOB_PACE, JOB_STOPS, STEP_RUNS_ONCE};
use collective_types::time::{Instant, Now};

use super::record::{Failure, Order, PAGE_NODES, Progress, RunningStep, Status, one_line};
use super::steps::{Outcome, Role, Step, steps_of};

/// How many nodes may be at a step other than an installation, and how many tasks are returned at a time. It bounds the work
/// per event, and the number of nodes that a failure can leave unknown.
pub(crate) const BUSY_MAX: usize = 500;
/// How often a driver repeats a step with an unknown outcome.
const REPEATS_MAX: u32 = 5;
/// For how many leases a step is tried that does not reach the node's manager: the first action, and later ones.
const PATIENCE_LEASES: (u32, u32) = (2, 60);
/// The pause before a blocked step or a question is sent again.
const RETRY_PAUSE: Duration = Duration::from_millis(250);
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
const CLIENT_GRACE: Duration = Duration::from_millis(JOB_CLIENT_GRACE_MS);
/// A job that finds its first driver later than this may come from a submission that its owner took for failed.
const START_WITHIN_MS: u64 = 600_000;

/// A job, as its driver sees it.
#[derive(Debug, Default)]
pub(crate) struct Rollout {
    pub(crate) steps: Vec<Step>,
    at_once: usize,
    canary: usize,
    every: Option<Duration>,
    max_failures: Option<usize>,
    lease: Duration,
    status: Status,
    /// The nodes are known by their index here.
    nodes: Vec<Progress>,
    waiting: BTreeSet<usize>,
    running: BTreeMap<usize, Attempt>,
    /// How many of the running nodes wait for their installers.
    installing: usize,
    /// The nodes whose steps are still to be stored, and those whose steps are being stored.
    unstored: Vec<usize>,
    storing: Vec<usize>,
    changed_pages: BTreeSet<usize>,
    /// The write in progress, and the last status that was confirmed.
    writing: Option<(Status, BTreeSet<usize>)>,
    stored: Option<Status>,
    /// The nodes whose tasks are to be performed, by the time.
    due: BTreeSet<(Instant, usize)>,
    next_batch_at: Instant,
    /// When the attached client was last seen, or else when this driver began.
    client_seen_at: Instant,
    has_seen_client: bool,
}

/// What only the present driver knows about a running step.
#[derive(Debug, Default)]
struct Attempt {
    is_lost: bool,
    blocked_since: Option<Instant>,
    repeats: u32,
    /// How long to wait once it is stored.
    delay: Duration,
}

/// Something to do for a node. Its outcome must be reported to [`Rollout::on_outcome`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Task {
    pub(crate) node: usize,
    pub(crate) step: usize,
    pub(crate) attempt: u64,
    pub(crate) kind: TaskKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TaskKind {
    Perform,
    /// Power the node on, because the step was interrupted.
    PowerOn,
    /// Ask the node's manager what became of the attempt.
    Inquire,
}

/// What to store. The result must be reported to [`Rollout::on_stored`].
#[derive(Debug)]
pub(crate) struct Changes {
    pub(crate) status: Status,
    pub(crate) pages: Vec<(usize, Vec<Progress>)>,
}

impl Rollout {
    /// Continues a job from what is stored. `status` has the term and the name of the new driver.
    pub(crate) fn new(
        spec: &JobSpec,
        submitted_ms: u64,
        status: Status,
        nodes: Vec<Progress>,
        lease: Duration,
        now: Now,
    ) -> Self {
        let is_new = status.updated_ms == 0;
        let age_ms = now.wall.0.saturating_sub(submitted_ms);
        let every = spec.every_ms.map(Duration::from_millis);
        let rest_of_pause = every.zip(status.last_end_ms).map(|(every, last_end_ms)| {
            every.saturating_sub(Duration::from_millis(now.wall.0.saturating_sub(last_end_ms)))
        });
        let mut rollout = Self {
            steps: steps_of(spec),
            at_once: spec.nodes_at_once(nodes.len()),
            canary: spec.canary.map_or(0, usize::from),
            every,
            max_failures: spec.max_failures,
            lease,
            status: Status { counts: JobCounts::default(), ..status },
            // Any page may have an unconfirmed write of the former driver, which the new term overrules.
            changed_pages: if is_new { BTreeSet::new() } else { (0..nodes.len().div_ceil(PAGE_NODES)).collect() },
            next_batch_at: now.boot + rest_of_pause.unwrap_or_default(),
            client_seen_at: now.boot,
            has_seen_client: is_new && age_ms < JOB_CLIENT_GRACE_MS,
            nodes,
            ..Self::default()
        };
        for node in 0..rollout.nodes.len() {
            rollout.count_in(node);
            if let Progress::Running(running) = &rollout.nodes[node] {
                let is_action = rollout.steps.get(running.step).is_some_and(Step::is_action);
                let is_lost = STEP_RUNS_ONCE.forbids(is_action);
                rollout.running.insert(node, Attempt { is_lost, ..Attempt::default() });
                if BEGUN_NODES_FINISH.prefers(true, || false) {
                    rollout.unstored.push(node);
                }
            }
        }
        if is_new && age_ms > START_WITHIN_MS {
            rollout.pause("it did not start within 10 minutes of its submission");
        }
        rollout
    }

    pub(crate) const fn status(&self) -> &Status {
        &self.status
    }

    pub(crate) fn progress(&self, node: usize) -> &Progress {
        &self.nodes[node]
    }

    /// Returns whether there is nothing to do, and a quorum has stored that.
    pub(crate) fn is_at_rest(&self) -> bool {
        !self.status.has_work() && self.writing.is_none() && !self.has_changes()
    }

    /// Applies a user's order.
    pub(crate) fn apply(&mut self, Order { term, order, user }: &Order) {
        self.status.order = *term;
        if self.status.is_cancelled {
            return;
        }
        match order {
            JobOrder::Pause => self.pause(&format!("paused by {user}")),
            JobOrder::Cancel => {
                self.status.is_cancelled = true;
                self.status.stopped = Some(format!("cancelled by {user}"));
            }
            JobOrder::Resume | JobOrder::Retry | JobOrder::RetryUnknown => {
                // The client of a job ends when the job stops.
                self.status.is_attached &= self.status.has_work();
                self.status.stopped = None;
                self.status.failures = 0;
                if *order != JobOrder::Resume {
                    self.retry(*order == JobOrder::RetryUnknown);
                }
            }
        }
    }

    fn retry(&mut self, with_unknown: bool) {
        let check = self.steps.iter().position(Step::follows_operation).unwrap_or(self.steps.len());
        for node in 0..self.nodes.len() {
            let step = match &self.nodes[node] {
                Progress::Failed(failure) => failure.step,
                Progress::Unknown(failure) if with_unknown => failure.step,
                _ => continue,
            };
            // A failed check must not cause a second installation.
            self.set(node, if step >= check { Progress::Retrying(check) } else { Progress::Waiting });
        }
    }

    /// Lets no further node begin. The first reason stays.
    pub(crate) fn pause(&mut self, reason: &str) {
        self.status.stopped.get_or_insert_with(|| one_line(reason));
    }

    pub(crate) const fn on_client_seen(&mut self, now: Instant) {
        self.client_seen_at = now;
        self.has_seen_client = true;
    }

    /// Returns the nodes that may begin now. They begin once their rights are checked, with [`Self::begin`].
    pub(crate) fn select(&mut self, now: Instant) -> Vec<usize> {
        if self.status.is_attached && !self.waiting.is_empty() && now.since(self.client_seen_at) >= CLIENT_GRACE {
            self.pause("its client has disappeared");
        }
        let awaits_client = self.status.is_attached && !self.has_seen_client;
        let awaits_batch = self.every.is_some() && (!self.running.is_empty() || now < self.next_batch_at);
        if JOB_STOPS.forbids(self.status.stopped.is_some()) || self.stored.is_none() || awaits_client || awaits_batch {
            return Vec::new();
        }
        let in_progress =
            JOB_PACE.prefers(self.running.len(), || self.running.values().filter(|it| !it.is_lost).count());
        let busy = self.running.len() - self.installing;
        let room = self.at_once.saturating_sub(in_progress).min(BUSY_MAX.saturating_sub(busy));
        let first_unfinished = self.waiting.first().into_iter().chain(self.running.keys().next()).min();
        let end = if first_unfinished.is_some_and(|node| *node < self.canary) { self.canary } else { self.nodes.len() };
        self.waiting.range(..end).take(room).copied().collect()
    }

    /// Begins those of the selected nodes that still may.
    pub(crate) fn begin(&mut self, selected: &[usize], now: Now) {
        for node in self.select(now.boot) {
            if selected.binary_search(&node).is_ok() {
                let step = if let Progress::Retrying(step) = self.nodes[node] { step } else { 0 };
                self.enter(node, step, now);
            }
        }
    }

    fn has_changes(&self) -> bool {
        !self.changed_pages.is_empty() || self.stored.as_ref() != Some(&self.status)
    }

    /// Returns what to store next; none while a write is in progress. `attempt` is a number that no other write has had.
    pub(crate) fn take_changes(&mut self, attempt: u64, now: Now) -> Option<Changes> {
        if self.writing.is_some() || !self.has_changes() {
            return None;
        }
        self.storing = std::mem::take(&mut self.unstored);
        for node in &self.storing {
            // The manager is asked about a lost attempt by the number that it has.
            if let Progress::Running(running) = &mut self.nodes[*node]
                && !self.running[node].is_lost
            {
                running.attempt = attempt;
                self.changed_pages.insert(node / PAGE_NODES);
            }
        }
        self.status.updated_ms = now.wall.0.max(1);
        let numbers = std::mem::take(&mut self.changed_pages);
        let page =
            |number: &usize| (*number, self.nodes.iter().skip(number * PAGE_NODES).take(PAGE_NODES).cloned().collect());
        let pages = numbers.iter().map(page).collect();
        self.writing = Some((self.status.clone(), numbers));
        Some(Changes { status: self.status.clone(), pages })
    }

    /// Handles the end of the write in progress.
    pub(crate) fn on_stored(&mut self, is_confirmed: bool, now: Instant) {
        let Some((status, pages)) = self.writing.take() else { return };
        if !is_confirmed {
            self.changed_pages.extend(pages);
            self.unstored.append(&mut self.storing);
            // The write may have arrived all the same, so it must be replaced even if the status returns to the former one.
            self.stored = None;
            return;
        }
        self.stored = Some(status);
        for node in std::mem::take(&mut self.storing) {
            self.due.insert((now + self.running[&node].delay, node));
        }
    }

    /// Returns the tasks to perform now.
    pub(crate) fn take_tasks(&mut self, now: Instant) -> Vec<Task> {
        let mut tasks = Vec::new();
        while let Some(&(at, node)) = self.due.first()
            && at <= now
            && tasks.len() < BUSY_MAX
        {
            self.due.pop_first();
            let Progress::Running(running) = &self.nodes[node] else { continue };
            let kind = match (self.running[&node].is_lost, &running.interrupted) {
                (true, _) => TaskKind::Inquire,
                (false, Some(_)) => TaskKind::PowerOn,
                (false, None) => TaskKind::Perform,
            };
            tasks.push(Task { node, step: running.step, attempt: running.attempt, kind });
        }
        tasks
    }

    /// Returns when the next task or batch is due.
    pub(crate) fn next_due(&self, now: Instant) -> Option<Instant> {
        let batch = (self.next_batch_at > now).then_some(self.next_batch_at);
        self.due.first().map(|(at, _)| *at).into_iter().chain(batch).min()
    }

    /// Handles a task that found an installation still in progress.
    pub(crate) fn on_still_installing(&mut self, node: usize, now: Now) {
        let Progress::Running(running) = &self.nodes[node] else { return };
        if matches!(self.steps[running.step], Step::Install(limit) if has_expired(running, limit, now)) {
            let failure = Failure::new(running.step, ErrorCode::TimedOut, "the node did not report in time");
            return self.end(node, Progress::Failed(failure), now);
        }
        // About a thousand nodes are polled per second, however many there are.
        let interval = RETRY_PAUSE.max(Duration::from_millis(self.installing as u64));
        self.due.insert((now.boot + interval, node));
    }

    /// Handles the outcome of a node's task.
    pub(crate) fn on_outcome(&mut self, node: usize, outcome: Outcome, now: Now) {
        let Progress::Running(running) = self.nodes[node].clone() else { return };
        let step = &self.steps[running.step];
        let may_repeat = running.interrupted.is_some() || step.is_repeatable();
        match outcome {
            Outcome::Succeeded if running.interrupted.is_none() => self.enter(node, running.step + 1, now),
            Outcome::Succeeded => self.on_powered_on(node, running, now),
            Outcome::Blocked(failure) => self.on_blocked(node, running, failure, now),
            Outcome::Lost => {
                self.attempt(node).is_lost = true;
                self.due.insert((now.boot + RETRY_PAUSE, node));
            }
            Outcome::Withdrawn => self.record(node, running, Duration::ZERO),
            Outcome::Unknown(_) if may_repeat && self.running[&node].repeats < REPEATS_MAX => {
                self.attempt(node).repeats += 1;
                self.record(node, running, RETRY_PAUSE);
            }
            Outcome::Failed(_) if matches!(step, Step::Run(Role::Check(limit), _) if !has_expired(&running, *limit, now)) =>
            {
                self.record(node, running, CHECK_INTERVAL);
            }
            Outcome::Failed(_) if matches!(step, Step::Run(Role::Optional, _)) => {
                self.enter(node, running.step + 1, now);
            }
            Outcome::Failed(failure) | Outcome::Unknown(failure) => self.on_failure(node, running, failure, now),
        }
    }

    fn on_blocked(&mut self, node: usize, running: RunningStep, failure: Failure, now: Now) {
        let is_lost = self.running[&node].is_lost;
        let has_acted = self.steps[..running.step].iter().any(Step::is_action)
            || running.interrupted.is_some()
            || self.running[&node].repeats > 0;
        let patience = self.lease * if has_acted || is_lost { PATIENCE_LEASES.1 } else { PATIENCE_LEASES.0 };
        if now.boot.since(*self.attempt(node).blocked_since.get_or_insert(now.boot)) < patience {
            self.due.insert((now.boot + RETRY_PAUSE, node));
        } else if is_lost {
            self.on_failure(node, running, Failure { code: Some(ErrorCode::Indeterminate), ..failure }, now);
        } else {
            self.give_up(node, running, failure, now);
        }
    }

    /// Handles a step that has failed or has an unknown outcome.
    fn on_failure(&mut self, node: usize, running: RunningStep, failure: Failure, now: Now) {
        let was_interrupted = matches!(failure.code, Some(ErrorCode::Indeterminate | ErrorCode::TimedOut));
        if was_interrupted && running.interrupted.is_none() && self.steps[running.step].may_leave_off() {
            self.record(node, RunningStep { interrupted: Some(failure), ..running }, Duration::ZERO);
        } else {
            self.give_up(node, running, failure, now);
        }
    }

    fn give_up(&mut self, node: usize, running: RunningStep, failure: Failure, now: Now) {
        match running.interrupted {
            Some(cause) => {
                let message =
                    format!("the node may be off: `power on` failed ({}) after: {}", failure.message, cause.message);
                self.end(node, Progress::Failed(Failure::new(running.step, ErrorCode::Indeterminate, &message)), now);
            }
            None => self.end(node, unsuccessful(failure), now),
        }
    }

    fn on_powered_on(&mut self, node: usize, running: RunningStep, now: Now) {
        let Some(cause) = running.interrupted else { return };
        // The installer's report shows whether the node was rebooted.
        if matches!(self.steps.get(running.step + 1), Some(Step::Install(_))) {
            return self.enter(node, running.step + 1, now);
        }
        let message = one_line(&format!("{}; the node is powered on", cause.message));
        self.end(node, unsuccessful(Failure { message, ..cause }), now);
    }

    fn attempt(&mut self, node: usize) -> &mut Attempt {
        self.running.entry(node).or_default()
    }

    /// Moves a node to a step, or ends it if there is none.
    fn enter(&mut self, node: usize, step: usize, now: Now) {
        if step >= self.steps.len() {
            return self.end(node, Progress::Done, now);
        }
        self.attempt(node).repeats = 0;
        self.record(node, RunningStep { step, attempt: 0, since_ms: now.wall.0, interrupted: None }, Duration::ZERO);
    }

    /// Records a new attempt. It starts `delay` after a quorum has stored it.
    fn record(&mut self, node: usize, running: RunningStep, delay: Duration) {
        self.set(node, Progress::Running(running));
        let attempt = self.attempt(node);
        *attempt = Attempt { repeats: attempt.repeats, delay, ..Attempt::default() };
        self.unstored.push(node);
    }

    /// Ends a node, and pauses the job if that reaches a limit.
    fn end(&mut self, node: usize, progress: Progress, now: Now) {
        // An unknown outcome means that a member failed, and says nothing about the change that is rolled out.
        let has_failed = matches!(progress, Progress::Failed(_));
        self.status.failures += usize::from(has_failed);
        if node < self.canary && progress != Progress::Done {
            self.pause("a canary did not succeed");
        } else if has_failed && self.max_failures.is_some_and(|limit| self.status.failures >= limit) {
            self.pause(&format!("{} failed, which is the limit", count(self.status.failures, "node")));
        }
        self.set(node, progress);
        self.running.remove(&node);
        self.status.last_end_ms = Some(now.wall.0);
        self.next_batch_at = now.boot + self.every.unwrap_or_default();
    }

    fn set(&mut self, node: usize, progress: Progress) {
        *self.status.counts.of_mut(self.nodes[node].state()) -= 1;
        self.installing -= usize::from(self.is_installing(node));
        self.waiting.remove(&node);
        self.nodes[node] = progress;
        self.count_in(node);
        self.changed_pages.insert(node / PAGE_NODES);
    }

    fn count_in(&mut self, node: usize) {
        *self.status.counts.of_mut(self.nodes[node].state()) += 1;
        self.installing += usize::from(self.is_installing(node));
        if matches!(self.nodes[node], Progress::Waiting | Progress::Retrying(_)) {
            self.waiting.insert(node);
        }
    }

    fn is_installing(&self, node: usize) -> bool {
        let Progress::Running(running) = &self.nodes[node] else { return false };
        matches!(self.steps.get(running.step), Some(Step::Install(_)))
    }
}

fn unsuccessful(failure: Failure) -> Progress {
    if failure.code == Some(ErrorCode::Indeterminate) { Progress::Unknown(failure) } else { Progress::Failed(failure) }
}

fn has_expired(running: &RunningStep, limit: Duration, now: Now) -> bool {
    Duration::from_millis(now.wall.0.saturating_sub(running.since_ms)) >= limit
}
