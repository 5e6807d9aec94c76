//! Decides which nodes of a job begin, and which tasks are due. It is a pure state machine: the time, orders and
//! outcomes go in, and changes to store and tasks to perform come out.
//!
//! ```text
//!   waiting ─> step is recorded ─> stored on a quorum ─> cleared ─> started ─┬─ succeeded ─> next step, or done
//!      ^             ^                                                       ├─ failed
//!      └─ stopped ───┴──────────── not started, or safe to repeat ───────────┴─ lost ─> ask the manager ─> unknown
//! ```
//! A new driver treats every recorded step as lost. So no step that is unsafe to repeat runs twice, and a node counts
//! as in progress for as long as its action may run. A node has *begun* only once its operation has started; until
//! then, a job that stops takes it back (`exits.rs`).

pub mod canaries;
pub mod exits;
pub mod inspections;
pub mod orders;
pub mod outcomes;
pub mod probes;
pub mod reboots;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use collective_api::{ErrorCode, JOB_CLIENT_GRACE_MS, JobCounts};
use collective_types::count::count;
use collective_types::safeguards::{BEGUN_NODES_FINISH, JOB_PACE, JOB_STOPS, QUEUED_NODES_STOP, STEP_RUNS_ONCE};
use collective_types::time::{Instant, Now};

use crate::jobs::record::{
    BootMark, Definition, Failure, NO_ATTEMPT, NodeFacts, NodeStates, PAGE_NODES, Progress, RunningStep, Status,
};
use crate::jobs::rollout::canaries::Successes;
use crate::jobs::rollout::probes::Probe;
use crate::jobs::steps::{BootSource, Role, Step, requires_life};

/// How many nodes may be at a step other than a wait for their boot, and how many tasks are returned at a time. It
/// bounds the work per event, and the number of nodes that a failure can leave unknown.
pub(crate) const BUSY_MAX: usize = 500;
/// The pause before a blocked step or a query is sent again.
const RETRY_PAUSE: Duration = Duration::from_millis(250);
/// How long changes gather before they are stored, for each busy node. Each write costs the same whatever its size.
const GATHER_PER_NODE: Duration = Duration::from_micros(600);
const CLIENT_GRACE: Duration = Duration::from_millis(JOB_CLIENT_GRACE_MS);
/// A job that gets its first driver later than this may come from a submission that its owner believes to have failed.
const START_WITHIN_MS: u64 = 600_000;

/// A job, as its driver sees it.
#[derive(Debug, Default)]
pub struct Rollout {
    pub steps: Vec<Step>,
    /// The custom actions that are safe to repeat.
    repeatable: BTreeSet<String>,
    at_once: usize,
    canary: usize,
    successes: Successes,
    /// Whether a node that boots succeeds only if its OS shows life afterwards. A check is such evidence by itself.
    requires_life: bool,
    every: Option<Duration>,
    max_failures: Option<usize>,
    lease: Duration,
    status: Status,
    /// The nodes are known by their index here.
    nodes: Vec<Progress>,
    facts: Vec<NodeFacts>,
    waiting: BTreeSet<usize>,
    /// The waiting nodes that may have their firmware or BIOS settings already.
    unscreened: BTreeSet<usize>,
    running: BTreeMap<usize, Attempt>,
    /// How many of the running nodes wait for their boot.
    booting: usize,
    /// The nodes whose steps are still to be stored, and those whose steps are being stored.
    unstored: Vec<usize>,
    storing: Vec<usize>,
    changed_pages: BTreeSet<usize>,
    /// The write in progress, and the last status that was confirmed.
    writing: Option<(Status, BTreeSet<usize>)>,
    stored: Option<Status>,
    next_write_at: Instant,
    /// The nodes whose tasks are to be performed, by the time.
    due: BTreeSet<(Instant, usize)>,
    /// When to withdraw the steps that were sent and may not have started.
    withdraw_at: Option<Instant>,
    /// The term of the last order that was applied, and until when its acknowledgement waits for withdrawals.
    applied: u64,
    acknowledge_by: Instant,
    next_batch_at: Instant,
    /// When the attached client was last seen, or else when this driver began.
    client_seen_at: Instant,
    has_seen_client: bool,
    /// Whether this driver is about to hand the job over, and so starts nothing.
    is_leaving: bool,
}

/// The state of a running step that only the current driver knows.
#[derive(Debug, Default)]
struct Attempt {
    is_lost: bool,
    is_cleared: bool,
    /// When its action was sent, while the outcome is awaited.
    sent_at: Option<Instant>,
    /// Whether its manager has answered a withdrawal, and whether the action had started by then.
    had_started: Option<bool>,
    blocked_since: Option<Instant>,
    /// When this driver first found that the node is not up yet.
    polled_since: Option<Instant>,
    /// The query that takes the place of its step for now, and whether those before a reboot are done.
    probe: Option<Probe>,
    is_probed: bool,
    repeats: u32,
    /// How long to wait once it is stored.
    delay: Duration,
}

/// A unit of work for one node. Its result must be reported to the method that its kind names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Task {
    pub node: usize,
    pub step: usize,
    pub attempt: u64,
    pub kind: TaskKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TaskKind {
    /// Check that the step may start: [`Rollout::on_cleared`], or else [`Rollout::on_outcome`].
    Clear,
    /// [`Rollout::on_outcome`], or for a wait that continues [`Rollout::on_still_booting`].
    Perform,
    /// Power the node on, because the step was interrupted: [`Rollout::on_outcome`].
    PowerOn,
    /// Query the node's manager for the outcome of the attempt: [`Rollout::on_outcome`].
    Inquire,
    /// Tell the node's manager not to start the attempt any more: [`Rollout::on_withdrawn`].
    Withdraw,
    /// Cancel the deployment that the job has armed: [`Rollout::on_disarmed`].
    Disarm,
    /// Record that the node's revision has failed the check: [`Rollout::on_rejected`].
    Reject,
}

/// The changes to store. The result must be reported to [`Rollout::on_stored`].
#[derive(Debug)]
pub struct Changes {
    pub status: Status,
    pub pages: Vec<(usize, NodeStates)>,
}

impl Rollout {
    /// Continues a job from what is stored. `status` has the term and the name of the new driver.
    pub fn new(definition: &Definition, status: Status, states: NodeStates, lease: Duration, now: Now) -> Self {
        let NodeStates { progress: nodes, facts } = states;
        let spec = &definition.spec;
        let is_new = status.updated_ms == 0;
        let age_ms = now.wall.0.saturating_sub(definition.submitted_ms);
        let every = spec.every_ms.map(Duration::from_millis);
        let rest_of_pause = every.zip(status.last_end_ms).map(|(every, last_end_ms)| {
            every.saturating_sub(Duration::from_millis(now.wall.0.saturating_sub(last_end_ms)))
        });
        let canary = spec.canary.map_or(0, usize::from);
        let mut rollout = Self {
            steps: definition.steps(),
            repeatable: definition.repeatable.clone(),
            at_once: spec.nodes_at_once(nodes.len()),
            canary,
            successes: Successes::none(status.versions.as_ref().or(definition.versions.as_ref()), canary),
            every,
            max_failures: spec.failure_limit(),
            lease,
            applied: status.order,
            withdraw_at: status.stopped.is_some().then_some(now.boot),
            status: Status { counts: JobCounts::default(), left_behind: 0, ..status },
            // Any page may have an unconfirmed write of the former driver, which the new term overrules.
            changed_pages: if is_new { BTreeSet::new() } else { (0..nodes.len().div_ceil(PAGE_NODES)).collect() },
            next_batch_at: now.boot + rest_of_pause.unwrap_or_default(),
            client_seen_at: now.boot,
            has_seen_client: is_new && age_ms < JOB_CLIENT_GRACE_MS,
            requires_life: requires_life(spec, nodes.len()),
            nodes,
            facts,
            ..Self::default()
        };
        for node in 0..rollout.nodes.len() {
            rollout.count_in(node);
            if let Progress::Running(running) = &rollout.nodes[node] {
                let is_writing = running.exit.as_ref().is_some_and(|exit| exit.is_armed || exit.rejects);
                let is_action = !is_writing && rollout.steps.get(running.step).is_some_and(Step::is_action);
                let is_lost = STEP_RUNS_ONCE.forbids(is_action && running.attempt != NO_ATTEMPT);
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

    pub const fn status(&self) -> &Status {
        &self.status
    }

    pub fn progress(&self, node: usize) -> &Progress {
        &self.nodes[node]
    }

    /// Returns the step that a node is at; none unless it is in progress.
    pub fn running_step(&self, node: usize) -> Option<&RunningStep> {
        if let Progress::Running(running) = &self.nodes[node] { Some(running) } else { None }
    }

    /// Returns whether there is nothing to do, and a quorum has stored that.
    pub fn is_at_rest(&self) -> bool {
        !self.status.has_work() && self.is_stored() && self.status.order == self.applied
    }

    /// Returns whether a quorum has all that this driver knows.
    pub fn is_stored(&self) -> bool {
        self.writing.is_none() && !self.has_changes()
    }

    pub fn has_due_tasks(&self) -> bool {
        !self.due.is_empty()
    }

    pub fn facts(&self, node: usize) -> &NodeFacts {
        &self.facts[node]
    }

    /// Returns the facts about a node for a change, which is stored with the next write.
    fn facts_mut(&mut self, node: usize) -> &mut NodeFacts {
        self.changed_pages.insert(node / PAGE_NODES);
        &mut self.facts[node]
    }

    pub const fn on_client_seen(&mut self, now: Instant) {
        self.client_seen_at = now;
        self.has_seen_client = true;
    }

    /// Returns the nodes that may begin now. They begin once they are cleared, with [`Self::begin`].
    pub fn select(&mut self, now: Instant) -> Vec<usize> {
        if self.status.is_attached
            && self.stored.is_some()
            && now.since(self.client_seen_at) >= CLIENT_GRACE
            && self.has_unbegun_nodes()
        {
            self.pause("its client has disappeared");
        }
        let awaits_client = self.status.is_attached && !self.has_seen_client;
        let awaits_batch = self.every.is_some() && (!self.running.is_empty() || now < self.next_batch_at);
        let is_stopped = JOB_STOPS.forbids(self.status.stopped.is_some()) || self.is_leaving;
        if is_stopped || self.stored.is_none() || awaits_client {
            return Vec::new();
        }
        if let Some(nodes) = self.select_to_screen() {
            return nodes;
        }
        if awaits_batch {
            return Vec::new();
        }
        let in_progress =
            JOB_PACE.prefers(self.running.len(), || self.running.values().filter(|it| !it.is_lost).count());
        let room = self.nodes_at_once().saturating_sub(in_progress).min(BUSY_MAX.saturating_sub(self.busy()));
        if !self.awaits_retried_canaries() {
            return self.next_waiting(room);
        }
        let retried: Vec<_> =
            self.waiting.iter().filter(|node| self.facts[**node].is_retried).take(room).copied().collect();
        if retried.is_empty() && self.running.is_empty() {
            self.pause("a canary did not succeed");
        }
        retried
    }

    fn has_unbegun_nodes(&self) -> bool {
        !self.waiting.is_empty() || (self.running.len() > 1 && self.running.keys().any(|node| !self.has_begun(*node)))
    }

    fn busy(&self) -> usize {
        self.running.len() - self.booting
    }

    /// Starts the selected nodes that are still allowed to start.
    pub fn begin(&mut self, selected: &[usize], now: Now) {
        for node in self.select(now.boot) {
            if selected.binary_search(&node).is_ok() {
                let step = if let Progress::Retrying(step) = self.nodes[node] { step } else { 0 };
                // A node that is armed again gets the present versions.
                self.facts[node].is_outdated &= self.steps[..step].iter().any(Step::is_arming);

                self.enter(node, step, now);
            }
        }
    }

    fn has_changes(&self) -> bool {
        !self.changed_pages.is_empty() || self.stored.as_ref() != Some(&self.status)
    }

    /// Returns what to store next; none while a write is in progress. `attempt` is a number that no other write has
    /// had, and `token_of` returns the fencing token of a node's manager.
    pub fn take_changes(
        &mut self,
        attempt: u64,
        now: Now,
        token_of: impl Fn(usize) -> Option<String>,
    ) -> Option<Changes> {
        self.acknowledge_order(now.boot);
        if self.writing.is_some() || !self.has_changes() || now.boot < self.next_write_at {
            return None;
        }
        self.next_write_at = now.boot + GATHER_PER_NODE * self.busy().saturating_sub(1) as u32;
        self.storing = std::mem::take(&mut self.unstored);
        for node in &self.storing {
            // A lost attempt retains its number, which identifies it in the query to the manager.
            if let Progress::Running(running) = &mut self.nodes[*node]
                && !self.running[node].is_lost
            {
                running.attempt = if self.is_leaving { NO_ATTEMPT } else { attempt };
                running.token = token_of(*node);
                self.changed_pages.insert(node / PAGE_NODES);
            }
        }
        self.status.updated_ms = now.wall.0.max(1);
        let numbers = std::mem::take(&mut self.changed_pages);
        let pages = numbers.iter().map(|number| (*number, self.page(*number))).collect();
        self.writing = Some((self.status.clone(), numbers));
        Some(Changes { status: self.status.clone(), pages })
    }

    fn page(&self, number: usize) -> NodeStates {
        let range = number * PAGE_NODES..self.nodes.len().min((number + 1) * PAGE_NODES);
        NodeStates { progress: self.nodes[range.clone()].to_vec(), facts: self.facts[range].to_vec() }
    }

    /// Handles the end of the write in progress.
    pub fn on_stored(&mut self, is_confirmed: bool, now: Instant) {
        let Some((status, pages)) = self.writing.take() else { return };
        if !is_confirmed {
            self.changed_pages.extend(pages);
            self.unstored.append(&mut self.storing);
            // The write may have arrived anyway, so it must be replaced even if the status returns to the former one.
            self.stored = None;
            return;
        }
        self.stored = Some(status);
        for node in std::mem::take(&mut self.storing) {
            let delay = if self.is_leaving { Duration::ZERO } else { self.running[&node].delay };
            self.due.insert((now + delay, node));
        }
    }

    /// Returns the tasks to perform now.
    pub fn take_tasks(&mut self, now: Now) -> Vec<Task> {
        let mut tasks = self.take_withdrawals(now.boot);
        while let Some(&(at, node)) = self.due.first()
            && (at <= now.boot || self.is_leaving)
            && tasks.len() < BUSY_MAX
        {
            self.due.pop_first();
            if let Some(kind) = self.next_task(node, now) {
                tasks.extend(self.task(node, kind));
            }
        }
        tasks
    }

    fn task(&self, node: usize, kind: TaskKind) -> Option<Task> {
        let running = self.running_step(node)?;
        Some(Task { node, step: running.step, attempt: running.attempt, kind })
    }

    /// Decides what to do for a node that is due; none if that needs no task.
    fn next_task(&mut self, node: usize, now: Now) -> Option<TaskKind> {
        let running = self.running_step(node)?.clone();
        if self.running[&node].is_lost {
            return (!self.is_leaving).then_some(TaskKind::Inquire);
        }
        if self.is_leaving {
            // The next driver could not tell that this attempt was never sent.
            if running.attempt != NO_ATTEMPT {
                self.record(node, running, Duration::ZERO);
            }
            return None;
        }
        if running.exit.as_ref().is_some_and(|exit| exit.is_armed) {
            return Some(TaskKind::Disarm);
        }
        if running.exit.as_ref().is_some_and(|exit| exit.rejects) {
            return Some(TaskKind::Reject);
        }
        let must_finish = self.must_finish(node);
        if !must_finish && self.is_to_withdraw(node) {
            self.stop_node(node, running, now);
            return None;
        }
        let step = &self.steps[running.step];
        if step.needs_clearance() && !must_finish && !self.running[&node].is_cleared {
            return Some(TaskKind::Clear);
        }
        self.attempt(node).sent_at = step.is_action().then_some(now.boot);
        Some(if running.interrupted.is_some() { TaskKind::PowerOn } else { TaskKind::Perform })
    }

    /// Returns whether nodes whose operation has not started are withdrawn.
    fn withdraws_nodes(&self) -> bool {
        QUEUED_NODES_STOP.forbids(JOB_STOPS.forbids(self.status.stopped.is_some()))
    }

    /// Returns whether the job may have powered a node off, and has yet to power it on again.
    fn must_finish(&self, node: usize) -> bool {
        self.running_step(node).is_some_and(|running| {
            let step = &self.steps[running.step];
            let is_half_done =
                step.is_first_half() && running.was_tried && (self.has_begun(node) || !self.withdraws_nodes());
            running.interrupted.is_some() || step.completes_reboot() || is_half_done
        })
    }

    /// Returns an untouched node to the waiting state.
    pub fn take_back(&mut self, node: usize) {
        debug_assert!(!self.is_touched(node), "nothing would undo what has run on the node");
        self.set(node, Progress::Waiting);
        self.running.remove(&node);
    }

    /// Returns when the next task, write or batch is due.
    pub fn next_due(&self, now: Instant) -> Option<Instant> {
        let write = self.has_changes().then_some(self.next_write_at);
        let later = [Some(self.next_batch_at), write].into_iter().flatten().filter(|at| *at > now);
        self.due.first().map(|(at, _)| *at).into_iter().chain(self.withdraw_at).chain(later).min()
    }

    fn attempt(&mut self, node: usize) -> &mut Attempt {
        self.running.entry(node).or_default()
    }

    /// Moves a node to a step, or ends it if there is none.
    fn enter(&mut self, node: usize, step: usize, now: Now) {
        let step = self.first_needed_step(node, step);
        if step >= self.steps.len() {
            return self.end(node, Progress::Done, now);
        }
        self.attempt(node).repeats = 0;
        self.note_reboot(node, step, now);
        // No probe precedes `power on`, so any answer will do.
        if self.steps[step].is_wait() && self.steps[..step].last().is_some_and(Step::is_plain_power_on) {
            self.note_off(node);
        }
        let mut old_boot = self.running_step(node).and_then(|running| running.old_boot.clone());
        // A retry must not settle for less evidence. The OS does not answer now, so any boot ID will be a new one.
        if self.facts[node].shows_boots && self.steps[..step].last() == Some(&Step::NoteBoot(BootSource::Os)) {
            old_boot.get_or_insert_with(|| BootMark::Id(String::new()));
        }
        // IPMI asks for a second without power.
        let delay = if self.steps[step].completes_reboot() { Duration::from_secs(1) } else { Duration::ZERO };
        self.record(node, RunningStep { step, since_ms: now.wall.0, old_boot, ..RunningStep::default() }, delay);
    }

    /// Records a new attempt. It starts `delay` after a quorum has stored it.
    fn record(&mut self, node: usize, running: RunningStep, delay: Duration) {
        self.set(node, Progress::Running(running));
        let attempt = self.attempt(node);
        *attempt = Attempt { repeats: attempt.repeats, delay, ..Attempt::default() };
        self.unstored.push(node);
    }

    /// Counts a node that is going to end without success, and pauses the job if that reaches a limit.
    fn count_failure(&mut self, node: usize, progress: &Progress) {
        self.facts[node].is_in_service = false;
        // An unknown outcome says nothing about the change that is rolled out, but it may leave the node drained or
        // down.
        let is_out_of_service = |step: &Step| step.is_wait() || step.follows_operation() || step.is_before();
        let is_failure = match progress {
            Progress::Unknown(_) => self.steps.iter().any(is_out_of_service),
            _ => matches!(progress, Progress::Failed(_)),
        };
        self.status.failures += usize::from(is_failure);
        if self.awaits_canaries() {
            self.pause_after_failure("a canary did not succeed");
        } else if is_failure && self.max_failures.is_some_and(|limit| self.status.failures >= limit) {
            self.pause_after_failure(&format!("{} failed, which is the limit", count(self.status.failures, "node")));
        }
    }

    /// Takes a node out of those in progress.
    pub fn end(&mut self, node: usize, progress: Progress, now: Now) {
        self.set(node, progress);
        self.running.remove(&node);
        self.fail_if_stranded(node);
        if !self.waiting.contains(&node) {
            self.status.last_end_ms = Some(now.wall.0);
            self.next_batch_at = now.boot + self.every.unwrap_or_default();
        }
    }

    fn set(&mut self, node: usize, progress: Progress) {
        *self.status.counts.of_mut(self.nodes[node].state()) -= 1;
        self.booting -= usize::from(self.is_booting(node));
        self.status.left_behind -= usize::from(is_left_behind(&self.steps, &self.nodes[node], &self.facts[node]));
        self.waiting.remove(&node);
        self.nodes[node] = progress;
        self.count_in(node);
        self.changed_pages.insert(node / PAGE_NODES);
    }

    fn count_in(&mut self, node: usize) {
        self.count_success(node);
        self.track_screening(node);
        *self.status.counts.of_mut(self.nodes[node].state()) += 1;
        self.booting += usize::from(self.is_booting(node));
        self.status.left_behind += usize::from(is_left_behind(&self.steps, &self.nodes[node], &self.facts[node]));
        if matches!(self.nodes[node], Progress::Waiting | Progress::Retrying(_)) {
            self.waiting.insert(node);
        }
    }

    fn is_booting(&self, node: usize) -> bool {
        self.running_step(node).and_then(|running| self.steps.get(running.step)).is_some_and(Step::is_wait)
    }
}

/// Returns whether a node has ended in a job with `before` and `after`, without completing the latter. A `before` that
/// has failed may have done half of its work.
pub(crate) fn is_left_behind(steps: &[Step], progress: &Progress, facts: &NodeFacts) -> bool {
    let has_pair = steps.iter().any(Step::is_before) && matches!(steps.last(), Some(Step::Run(Role::After, _)));
    match progress {
        // It has ended at its first comparison.
        Progress::Failed(_) | Progress::Unknown(_)
            if steps[0].inspection().is_some() && !facts.convergence.is_begun =>
        {
            false
        }
        // Without an exit status or a timeout, the action was refused before it ran.
        Progress::Failed(Failure { step, status: None, code, .. })
            if steps[*step].is_before() && *code != Some(ErrorCode::TimedOut) && !facts.is_still_drained =>
        {
            false
        }
        Progress::Failed(_) | Progress::Unknown(_) => has_pair && !facts.is_in_service,
        Progress::Waiting | Progress::Retrying(_) | Progress::Running(_) | Progress::Done => false,
    }
}
