//! Takes a node out of a job before its last step, and undoes what the job has prepared on it.
//!
//! ```text
//!   stopped, skipped or failed ─> disarm, if it may be armed ─> `after`, if it was only drained ─> waiting or failed
//! ```
//! A node that fails its check has nothing to undo, but its revision is recorded as rejected.
//! Each stage is stored like a step, so the next driver completes it.

use std::time::Duration;

use collective_api::ErrorCode;
use collective_types::time::Now;

use crate::jobs::outcome::Outcome;
use crate::jobs::record::{Exit, Failure, Progress, RunningStep, one_line};
use crate::jobs::rollout::Rollout;
use crate::jobs::steps::{Role, Step};

/// For how many leases a driver tries to disarm a node.
const DISARM_LEASES: u32 = 60;

impl Rollout {
    /// Returns whether an action has, or may have, run on a node in progress.
    pub fn is_touched(&self, node: usize) -> bool {
        self.running_step(node).is_some_and(|running| {
            running.was_tried || running.interrupted.is_some() || self.steps[..running.step].iter().any(Step::is_action)
        })
    }

    /// Returns whether the operation is known to have begun on a node, so that the node finishes although its job
    /// stops.
    pub fn has_begun(&self, node: usize) -> bool {
        self.running_step(node).is_some_and(|running| {
            let has_run = running.was_tried && !running.is_doubtful && self.steps[running.step].is_change();
            let is_past_change = running.exit.is_none() && self.steps[..running.step].iter().any(Step::is_change);
            has_run || running.interrupted.is_some() || is_past_change
        })
    }

    /// Returns whether a node is on its way out of the job.
    pub fn is_exiting(&self, node: usize) -> bool {
        self.running_step(node).is_some_and(|running| running.exit.is_some())
    }

    /// Returns whether the job has armed a node that it has not rebooted yet.
    pub fn is_armed(&self, node: usize) -> bool {
        self.running_step(node).is_some_and(|running| running.step > 0 && self.may_be_armed(running.step - 1))
    }

    /// Returns whether a node at this step may have a deployment or an assignment that has not taken effect.
    fn may_be_armed(&self, step: usize) -> bool {
        !self.steps[step].follows_operation() && self.steps[..=step].iter().any(Step::is_arming)
    }

    /// Returns whether `before` has run on a node, and nothing that could have taken the node down.
    fn is_only_drained(&self, running: &RunningStep) -> bool {
        let tried = &self.steps[..running.step + usize::from(running.was_tried)];
        running.interrupted.is_none() && tried.iter().any(Step::is_before) && !tried.iter().any(Step::is_disruptive)
    }

    /// Ends a node before its next step, because the job has stopped.
    pub(super) fn stop_node(&mut self, node: usize, running: RunningStep, now: Now) {
        if self.has_begun(node) {
            self.refuse(
                node,
                Failure::new(running.step, ErrorCode::Failure, "the job was cancelled at this step"),
                now,
            );
        } else if running.was_tried && self.steps[running.step].is_change() {
            // A repetition might be the first change of the node.
            let message = "the outcome of this step is unknown, and the job has stopped before it was repeated";
            let failure = Failure::new(running.step, ErrorCode::Indeterminate, message);
            self.on_failure(node, running, failure, now);
        } else {
            let is_drained = self.is_only_drained(&running);
            let progress = match self.steps[..running.step].iter().position(Step::is_before) {
                // Nothing undoes `before`, so it need not run again.
                Some(before) if self.after_step().is_none() => Progress::Retrying(before + 1),
                _ => Progress::Waiting,
            };
            self.exit(node, progress, is_drained, now);
        }
    }

    /// Fails a node whose step has not started.
    pub fn refuse(&mut self, node: usize, failure: Failure, now: Now) {
        let is_drained = self.running_step(node).is_some_and(|running| self.is_only_drained(running));
        self.count_failure(node, &Progress::Failed(failure.clone()));
        self.exit(node, Progress::Failed(failure), is_drained, now);
    }

    /// Ends a node whose step has not succeeded.
    pub(super) fn abandon(&mut self, node: usize, progress: Progress, now: Now) {
        let is_drained = self.running_step(node).is_some_and(|running| {
            let step = &self.steps[running.step];
            self.is_only_drained(running) && !step.is_disruptive() && !step.is_before()
        });
        self.count_failure(node, &progress);
        self.exit(node, progress, is_drained, now);
    }

    /// Leaves out a node that is reserved, or that a newer order has taken. That says nothing about the change, so it
    /// does not count towards the failure limit. `may_return` is false for a node that must stay out of service.
    pub fn skip(&mut self, node: usize, failure: Failure, may_return: bool, now: Now) {
        let is_drained = self.running_step(node).is_some_and(|running| self.is_only_drained(running));
        // A canary that may have been changed now has no result, and only a user may let another node replace it.
        if self.has_begun(node) || self.is_armed(node) {
            self.count_failure(node, &Progress::Failed(failure.clone()));
            return self.exit(node, Progress::Failed(failure), is_drained && may_return, now);
        }
        let message = one_line(&format!("skipped: {}", failure.message));
        if self.is_touched(node) {
            self.facts_mut(node).is_in_service = false;
        } else if !self.facts[node].is_retried {
            self.facts_mut(node).is_in_service = true;
        }
        self.exit(node, Progress::Failed(Failure { message, ..failure }), is_drained && may_return, now);
    }

    /// Ends a node that no longer exists.
    pub fn on_removed(&mut self, node: usize, now: Now) {
        if self.has_begun(node) && self.awaits_canaries() {
            self.pause_after_failure("a canary was removed");
        }
        self.facts_mut(node).is_skipped = true;
        self.end(node, Progress::Done, now);
    }

    fn after_step(&self) -> Option<usize> {
        self.steps.iter().position(|step| matches!(step, Step::Run(Role::After, _)))
    }

    /// Begins to take a node out of the job. It ends in the state `progress`.
    fn exit(&mut self, node: usize, progress: Progress, is_drained: bool, now: Now) {
        let Some(running) = self.running_step(node).cloned() else { return };
        if running.exit.is_some() {
            return self.on_exit_failed(node, progress, now);
        }
        // A reboot with an unknown outcome may be in progress, and `jobs continue` relies on its deployment.
        let may_be_rebooting = matches!(progress, Progress::Unknown(_))
            && self.steps[running.step].is_disruptive()
            && !self.status.is_cancelled;
        let is_armed = self.may_be_armed(running.step) && !may_be_rebooting;
        let rejects = self.is_failed_check_of_revision(&progress);
        self.continue_exit(
            node,
            running.step,
            Exit { progress: Box::new(progress), is_armed, is_drained, rejects },
            now,
        );
    }

    /// Returns whether a check has run and failed in a job that assigns a revision.
    fn is_failed_check_of_revision(&self, progress: &Progress) -> bool {
        let Progress::Failed(failure) = progress else { return false };
        let has_run = failure.status.is_some() || failure.code == Some(ErrorCode::TimedOut);
        has_run
            && matches!(self.steps[failure.step], Step::Run(Role::Check(_), _))
            && self.steps.iter().any(Step::is_arming)
    }

    /// Handles the outcome of recording a failed check. The node has failed whether or not that is recorded.
    pub fn on_rejected(&mut self, node: usize, outcome: &Outcome, now: Now) {
        let Some(RunningStep { step, exit: Some(exit), .. }) = self.running_step(node).cloned() else { return };
        let is_final = matches!(outcome, Outcome::Succeeded | Outcome::Failed(_));
        if is_final || self.retry_within(node, self.lease * DISARM_LEASES, now).is_none() {
            self.continue_exit(node, step, Exit { rejects: false, ..exit }, now);
        }
    }

    /// Records the next stage of an exit, or completes it.
    pub(super) fn continue_exit(&mut self, node: usize, step: usize, exit: Exit, now: Now) {
        let step = match self.after_step() {
            _ if exit.is_armed || exit.rejects => step,
            Some(after) if exit.is_drained => after,
            _ => return self.end(node, *exit.progress, now),
        };
        self.attempt(node).repeats = 0;
        let running = RunningStep { step, since_ms: now.wall.0, exit: Some(exit), ..RunningStep::default() };
        self.record(node, running, Duration::ZERO);
    }

    /// Ends a node on which `after` has failed during its exit.
    fn on_exit_failed(&mut self, node: usize, progress: Progress, now: Now) {
        let (Progress::Failed(failure) | Progress::Unknown(failure)) = progress else {
            unreachable!("a node that is exiting is not stopped again")
        };
        // If the failure were recorded at `after`, a retry would assume that the operation had succeeded.
        let step = self.steps.iter().position(Step::is_before).unwrap_or_default();
        let message = one_line(&format!("the node was not changed, but --after has failed: {}", failure.message));
        self.end(
            node,
            Progress::Failed(Failure { step, status: failure.status.or(Some(1)), code: None, message }),
            now,
        );
    }

    /// Handles the outcome of taking back the deployment or the assignment of a node.
    pub fn on_disarmed(&mut self, node: usize, outcome: Outcome, now: Now) {
        let Some(RunningStep { step, exit: Some(exit), .. }) = self.running_step(node).cloned() else { return };
        let cause = match outcome {
            Outcome::Succeeded => return self.continue_exit(node, step, Exit { is_armed: false, ..exit }, now),
            Outcome::Failed(failure) => failure.message,
            _ if self.retry_within(node, self.lease * DISARM_LEASES, now).is_some() => return,
            _ => "its quorum is unreachable".to_owned(),
        };
        let message = format!("the job has given the node up, but it may still be armed: {cause}");
        self.end(node, Progress::Failed(Failure::new(step, ErrorCode::Failure, &message)), now);
    }
}
