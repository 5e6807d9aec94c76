//! Applies the orders of users, and withdraws what has not started when a job stops.

use collective_api::{ErrorCode, JobOrder};
use collective_types::time::{Instant, Now};

use crate::jobs::record::{Failure, Order, Progress, one_line};
use crate::jobs::rollout::canaries::Successes;
use crate::jobs::rollout::{RETRY_PAUSE, Rollout, Task, TaskKind, is_left_behind};
use crate::jobs::steps::{Role, Step};

/// For how many leases the acknowledgement of an order waits for managers. One that is silent for longer has lost its
/// nodes.
const ACKNOWLEDGE_LEASES: u32 = 4;

impl Rollout {
    /// Applies a user's order, unless it was applied before.
    pub fn apply(&mut self, order: &Order, now: Now) {
        if order.term <= self.applied {
            return;
        }
        self.applied = order.term;
        self.acknowledge_by = now.boot + self.lease * ACKNOWLEDGE_LEASES;
        match order.kind() {
            JobOrder::Cancel => self.cancel(order),
            _ if self.status.is_cancelled => {}
            JobOrder::Pause => self.pause(&format!("paused by {}", order.user)),
            JobOrder::Resume | JobOrder::Retry | JobOrder::RetryUnknown => self.resume(order, now),
        }
        // A retry that a new driver applied again would repeat nodes that have failed since.
        if self.status.stopped.is_none() {
            self.status.order = self.applied;
        }
    }

    fn cancel(&mut self, order: &Order) {
        if !std::mem::replace(&mut self.status.is_cancelled, true) {
            self.status.stopped = Some(one_line(&format!("cancelled by {}", order.user)));
        }
        self.status.is_aborted |= order.is_abort;
        self.status.is_closed |= self.running.is_empty();
        self.withdraw_at = Some(Instant::ZERO);
        for node in self.waiting.clone() {
            self.fail_if_stranded(node);
        }
    }

    /// Fails a node that waits after its `before` in a cancelled job. It is not untouched, and will never continue.
    pub(super) fn fail_if_stranded(&mut self, node: usize) {
        if self.status.is_cancelled
            && let Progress::Retrying(step) = self.nodes[node]
            && self.steps[..step].last().is_some_and(Step::is_before)
        {
            let message = "not started: the job was cancelled after --before had run";
            self.set(node, Progress::Failed(Failure::new(step, ErrorCode::Failure, message)));
        }
    }

    fn resume(&mut self, order: &Order, now: Now) {
        // The client that submitted the job may have gone when it stopped, and the job must not wait for it.
        self.status.is_attached &= self.status.stopped.is_none() && self.status.has_work();
        self.status.stopped = None;
        self.status.failures = 0;
        self.status.is_retrying = order.kind() != JobOrder::Resume;
        if order.versions.is_some() {
            self.status.versions.clone_from(&order.versions);
        }
        if order.repeats_canaries {
            self.repeat_canaries();
        } else if order.starts_over {
            // What the failed canaries of a sync have received says nothing about the new versions.
            self.successes = Successes::none(order.versions.as_ref(), self.canary);
            for node in 0..self.nodes.len() {
                if !self.facts[node].received.is_empty() {
                    self.note_received(node, Vec::new());
                }
            }
        }
        self.accept_desired();
        match (&order.selected, order.order) {
            (Some(selected), _) => selected.nodes.iter().for_each(|node| self.retry(*node, order, now)),
            (None, JobOrder::Resume) => {}
            (None, kind) => {
                for node in 0..self.nodes.len() {
                    if kind == JobOrder::RetryUnknown || matches!(self.nodes[node], Progress::Failed(_)) {
                        self.retry(node, order, now);
                    }
                }
            }
        }
    }

    /// Retries or continues a node that has not succeeded. With `jobs continue`, the user confirms that its last step
    /// can be treated as done.
    fn retry(&mut self, node: usize, order: &Order, now: Now) {
        let Some(Progress::Failed(failure) | Progress::Unknown(failure)) = self.nodes.get(node) else { return };
        let skips_step = order.selected.as_ref().is_some_and(|selected| selected.skips_step);
        self.facts[node].is_retried = true;
        self.facts[node].is_still_drained = is_left_behind(&self.steps, &self.nodes[node], &self.facts[node]);
        let failed = failure.step;
        if let Some(step) = self.prepare_retry(node, failed, skips_step) {
            return self.set(node, Progress::Retrying(step));
        }
        let check = self.steps.iter().position(Step::follows_operation).unwrap_or(self.steps.len());
        let step = match self.steps[failed] {
            Step::Run(Role::Before | Role::After, _) if skips_step => failed + 1,
            // A failed check must not cause a second installation.
            _ if skips_step || (failed >= check && !order.starts_over) => check,
            _ => return self.set(node, Progress::Waiting),
        };
        if step < self.steps.len() {
            self.set(node, Progress::Retrying(step));
        } else {
            self.end(node, Progress::Done, now);
        }
    }

    /// Stops starting new nodes. The first reason is kept.
    pub fn pause(&mut self, reason: &str) {
        if self.status.stopped.is_none() {
            self.status.stopped = Some(one_line(reason));
            self.withdraw_at = Some(Instant::ZERO);
        }
    }

    /// Like [`Self::pause`], but the reason replaces an earlier one, which would hide it from whoever resumes the job.
    pub(super) fn pause_after_failure(&mut self, reason: &str) {
        self.pause(reason);
        if !self.status.is_cancelled {
            self.status.stopped = Some(one_line(reason));
        }
    }

    /// Pauses a job whose stored progress may be an old copy. A pending order is ignored unless it is a cancellation.
    pub fn on_progress_lost(&mut self, reason: &str, pending: Option<&Order>, now: Now) {
        for node in std::mem::take(&mut self.running).into_keys() {
            let step =
                self.running_step(node).filter(|running| running.exit.is_none()).map_or(0, |running| running.step);
            self.set(node, Progress::Unknown(Failure::new(step, ErrorCode::Indeterminate, reason)));
        }
        self.unstored.clear();
        self.status.is_attached = false;
        self.pause_after_failure(&format!("{reason}, so waiting nodes may have been changed already"));
        match pending {
            Some(order) if order.kind() == JobOrder::Cancel => self.apply(order, now),
            Some(order) => self.applied = order.term,
            None => {}
        }
    }

    /// Stops starting steps, and stores which steps were not sent, so that the next driver has no doubt about them.
    pub const fn leave(&mut self) {
        self.is_leaving = true;
    }

    pub const fn is_leaving(&self) -> bool {
        self.is_leaving
    }

    /// Returns whether a node's step must not start any more.
    pub(super) fn is_to_withdraw(&self, node: usize) -> bool {
        if self.is_exiting(node) {
            return false;
        }
        if self.has_begun(node) {
            return self.status.is_aborted;
        }
        // A node that was draining when the job accepted another overlay must wait for the new canary.
        self.withdraws_nodes() || self.facts[node].is_outdated
    }

    /// Returns the withdrawals of the actions that were sent, when that is due.
    pub(super) fn take_withdrawals(&mut self, now: Instant) -> Vec<Task> {
        if self.withdraw_at.take_if(|at| *at <= now).is_none() {
            return Vec::new();
        }
        let mut tasks = Vec::new();
        for (node, attempt) in &self.running {
            let may_start = (attempt.is_lost || attempt.sent_at.is_some()) && attempt.had_started.is_none();
            if may_start && self.is_to_withdraw(*node) {
                tasks.extend(self.task(*node, TaskKind::Withdraw));
            }
        }
        tasks
    }

    /// Handles a manager's answer to a withdrawal: whether the action had started, or none if no manager was reached.
    /// The outcome of the attempt follows in either case.
    pub fn on_withdrawn(&mut self, task: Task, had_started: Option<bool>, now: Instant) {
        if self.task(task.node, task.kind) != Some(task) {
            return;
        }
        self.attempt(task.node).had_started = had_started;
        if had_started.is_none() {
            self.withdraw_at.get_or_insert(now + RETRY_PAUSE);
        }
    }

    /// Marks the last order as applied once no action can start on an untouched node.
    pub(super) fn acknowledge_order(&mut self, now: Instant) {
        if self.status.order == self.applied {
            return;
        }
        let is_settled = |node: &usize| match self.running_step(*node).and_then(|running| running.exit.as_ref()) {
            Some(exit) => !exit.is_armed,
            None => self.has_begun(*node) || self.running[node].had_started == Some(true),
        };
        if !self.withdraws_nodes() || now >= self.acknowledge_by || self.running.keys().all(is_settled) {
            self.status.order = self.applied;
        }
    }
}
