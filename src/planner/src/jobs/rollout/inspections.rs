//! Chooses the path of a node through the steps for firmware and BIOS settings; see `jobs/convergence.rs`.

use std::time::Duration;

use collective_api::ErrorCode;
use collective_types::bmc::{Activation, CHANGE_REJECTED, Comparison, Conformance, ExitStatus};
use collective_types::time::Now;

use crate::jobs::convergence::Inspection;
use crate::jobs::outcome::Outcome;
use crate::jobs::record::{Failure, Progress, RunningStep};
use crate::jobs::rollout::outcomes::{CHECK_INTERVAL, has_expired};
use crate::jobs::rollout::{RETRY_PAUSE, Rollout};
use crate::jobs::steps::{BootSource, Role, Step};

/// How many nodes are screened at a time.
const SCREENED_MAX: usize = 128;
/// Early in a boot, a BMC may still show why an earlier one has rejected a setting.
const REJECTION_COUNTS_AFTER: Duration = Duration::from_secs(6);
/// How long a cancelled job waits for an idle BMC to show the change. It holds the node, which may need a repair.
const CANCELLED_VERIFY_WITHIN: Duration = Duration::from_secs(60);

impl Rollout {
    pub(super) fn converges(&self) -> bool {
        self.steps.first().and_then(Step::inspection) == Some(Inspection::Screen)
    }

    fn updates_firmware(&self) -> bool {
        self.steps.iter().any(Step::is_firmware_update)
    }

    /// Returns the number of the step that verifies the change; none if the job reboots no node.
    fn verify_step(&self) -> Option<usize> {
        self.steps.iter().position(|step| matches!(step.inspection(), Some(Inspection::Verify(_))))
    }

    /// Keeps the set of unscreened nodes in line with the state of a node.
    pub(super) fn track_screening(&mut self, node: usize) {
        if self.converges() && self.nodes[node] == Progress::Waiting && self.facts[node].convergence.found.is_none() {
            self.unscreened.insert(node);
        } else {
            self.unscreened.remove(&node);
        }
    }

    /// Returns the nodes to screen now; none once the screening is over.
    pub(super) fn select_to_screen(&self) -> Option<Vec<usize>> {
        if !self.converges() {
            return None;
        }
        let steps = self.running.keys().filter_map(|node| self.running_step(*node));
        let in_progress = steps.filter(|running| running.step == 0).count();
        if in_progress == 0 && self.unscreened.is_empty() {
            return None;
        }
        Some(self.unscreened.iter().take(SCREENED_MAX.saturating_sub(in_progress)).copied().collect())
    }

    /// Returns the next waiting nodes. One on which the change is staged already would not try this job's file, so it
    /// is a canary only if no other is left.
    pub(super) fn next_waiting(&self, room: usize) -> Vec<usize> {
        let waiting = self.waiting.iter().copied();
        if self.converges() && self.successes.nodes < self.canary {
            let is_staged = |node: &usize| self.facts[*node].convergence.found == Some(Conformance::Pending);
            let canaries: Vec<_> = waiting.clone().filter(|node| !is_staged(node)).take(room).collect();
            if !canaries.is_empty() {
                return canaries;
            }
        }
        waiting.take(room).collect()
    }

    /// Returns the first step from this one on that the node may still need.
    pub(super) fn first_needed_step(&self, node: usize, mut step: usize) -> usize {
        let state = &self.facts[node].convergence;
        while self.steps.get(step).is_some_and(|step| match step.inspection() {
            Some(Inspection::Screen) => state.found.is_some(),
            Some(Inspection::Compare | Inspection::Watch) => state.is_sent,
            _ => step.is_firmware_update() && state.is_sent,
        }) {
            step += 1;
        }
        step
    }

    /// Handles the result of a step that has compared a node with its desired state.
    pub fn on_compared(&mut self, node: usize, found: Comparison, now: Now) {
        let Some(step) = self.running_step(node).map(|running| running.step) else { return };
        let inspection = self.steps[step].inspection();
        if inspection == Some(Inspection::Decide) {
            return self.activate(node, step, found.activation, now);
        }
        let enough = if self.verify_step().is_some() { Conformance::Conforms } else { Conformance::Pending };
        let is_in_order = found.conformance <= enough && !self.facts[node].convergence.is_begun;
        if self.updates_firmware() {
            let baseline = if is_in_order { None } else { found.baseline };
            self.facts_mut(node).convergence.pinned = baseline.map(|hash| format!("{hash:x}"));
            if inspection == Some(Inspection::Compare) && self.has_other_baseline(node) {
                self.pause(
                    "one file cannot meet the different baselines of its nodes; start one job for each baseline",
                );
                return self.take_back(node);
            }
        }
        let facts = self.facts_mut(node);
        if is_in_order {
            facts.convergence.proves_nothing = true;
            // Unlike `end`, this causes no pause between batches.
            self.set(node, Progress::Done);
            self.running.remove(&node);
        } else if inspection == Some(Inspection::Screen) {
            facts.convergence.found = Some(found.conformance);
            self.take_back(node);
        } else {
            // Somebody else may have repaired it, which says nothing about this job's change.
            facts.convergence.proves_nothing = facts.convergence.is_begun && found.conformance != Conformance::Differs;
            facts.convergence.is_begun = true;
            facts.convergence.checkpoint = found.checkpoint;
            self.enter(node, step + 1, now);
        }
    }

    /// Returns whether the job is to bring another node to other firmware versions than this one.
    fn has_other_baseline(&self, node: usize) -> bool {
        let Some(own) = &self.facts[node].convergence.pinned else { return false };
        self.facts.iter().filter_map(|facts| facts.convergence.pinned.as_ref()).any(|other| other != own)
    }

    /// Continues with the step that puts the staged change into effect.
    fn activate(&mut self, node: usize, decide: usize, activation: Activation, now: Now) {
        let is_firmware = self.updates_firmware();
        let facts = self.facts_mut(node);
        facts.convergence.needs_boot |= activation == Activation::Reboot;
        let step = if facts.convergence.needs_boot {
            self.steps.iter().position(|step| *step == Step::NoteBoot(BootSource::Os))
        } else if activation == Activation::BmcRestart {
            Some(decide + 1)
        } else {
            // Reverting a pending BIOS value does not test any of the desired values.
            facts.convergence.proves_nothing |= !is_firmware;
            self.verify_step()
        };
        self.enter(node, step.expect("a job that decides about a reboot has its steps"), now);
    }

    /// Handles the outcomes that are special in these steps, and returns the others.
    pub(super) fn on_convergence_outcome(
        &mut self,
        node: usize,
        running: &RunningStep,
        outcome: Outcome,
        now: Now,
    ) -> Option<Outcome> {
        if !self.converges() {
            return Some(outcome);
        }
        let step = &self.steps[running.step];
        if let Some(inspection) = step.inspection() {
            return self.on_inspected(node, running, inspection, outcome, now);
        }
        let was_interrupted = matches!(
            outcome,
            Outcome::Unknown(_) | Outcome::Failed(Failure { code: Some(ErrorCode::TimedOut | ErrorCode::Failure), .. })
        );
        if step.is_firmware_update() && (was_interrupted || outcome == Outcome::Succeeded) {
            // The BMC continues without its client, so the next step watches an update that was interrupted.
            self.facts_mut(node).convergence.is_sent = !was_interrupted;
            self.enter(node, running.step + 1, now);
        } else if matches!(step, Step::Run(Role::RestartBmc, _)) && (was_interrupted || outcome == Outcome::Succeeded) {
            self.enter(node, self.verify_step().expect("a restart is verified"), now);
        } else {
            return Some(outcome);
        }
        None
    }

    fn on_inspected(
        &mut self,
        node: usize,
        running: &RunningStep,
        inspection: Inspection,
        outcome: Outcome,
        now: Now,
    ) -> Option<Outcome> {
        match (inspection, outcome) {
            // If the error persists, the comparison at the node's turn reports it.
            (Inspection::Screen, _) => {
                self.facts_mut(node).convergence.found = Some(Conformance::Differs);
                self.take_back(node);
            }
            (_, Outcome::Lost | Outcome::Unknown(_)) => self.record(node, running.clone(), RETRY_PAUSE),
            (Inspection::Watch, Outcome::Succeeded) => {
                self.facts_mut(node).convergence.is_sent = true;
                return Some(Outcome::Succeeded);
            }
            // Only the BMC's own verdict shows that the update is over.
            (Inspection::Watch, Outcome::Blocked(failure)) => return Some(Outcome::Blocked(unknown(failure))),
            (Inspection::Watch, Outcome::Failed(failure)) if failure.status != Some(ExitStatus::Refused as i32) => {
                return Some(Outcome::Failed(unknown(failure)));
            }
            (Inspection::Decide, Outcome::Failed(_)) if self.repeat(node, running, CHECK_INTERVAL) => {}
            (Inspection::Verify(_), Outcome::Failed(failure))
                if failure.status == Some(ExitStatus::Unanswered as i32) =>
            {
                return Some(Outcome::Failed(unknown(failure)));
            }
            (Inspection::Verify(within), Outcome::Failed(failure)) => {
                if has_expired(running, self.verification_limit(&failure, within), now) {
                    // A retry has to send the file again.
                    self.facts_mut(node).convergence.is_sent = false;
                    return Some(Outcome::Failed(failure));
                }
                self.record(node, running.clone(), CHECK_INTERVAL);
            }
            (_, outcome) => return Some(outcome),
        }
        None
    }

    /// Returns for how long a verification that fails in this way is repeated.
    fn verification_limit(&self, failure: &Failure, usual: Duration) -> Duration {
        match failure.status.and_then(ExitStatus::from_code) {
            _ if failure.status == Some(CHANGE_REJECTED.into()) => REJECTION_COUNTS_AFTER,
            Some(ExitStatus::WrongFile) => REJECTION_COUNTS_AFTER,
            Some(ExitStatus::Refused) if self.status.is_cancelled && self.updates_firmware() => {
                usual.min(CANCELLED_VERIFY_WITHIN)
            }
            _ => usual,
        }
    }

    /// Returns whether a node still has the BIOS values with this hash, which it had first. If not, the job pauses,
    /// because no canary has tried the new ones.
    pub fn confirm_desired(&mut self, node: usize, hash: &str, now: Now) -> bool {
        if self.facts[node].convergence.pinned.is_none() {
            self.facts_mut(node).convergence.pinned = Some(hash.to_owned());
        }
        if self.facts[node].convergence.pinned.as_deref() == Some(hash) || self.has_begun(node) {
            return true;
        }
        let advice = if self.successes.nodes > 0 { "; change them back, or start a new job" } else { "" };
        self.pause(&format!("the attributes bios.NAME were changed{advice}"));
        self.attempt(node).sent_at = None;
        self.postpone(node, now);
        false
    }

    /// Lets a job that is resumed roll out the present desired values, unless a node has had the former ones.
    pub(super) fn accept_desired(&mut self) {
        if self.successes.nodes > 0 || !self.running.is_empty() {
            return;
        }
        for node in 0..self.nodes.len() {
            if self.facts[node].convergence.pinned.is_some() {
                let state = &mut self.facts_mut(node).convergence;
                state.pinned = None;
                state.found = None;
                self.track_screening(node);
            }
        }
    }

    /// Prepares the retry of a node that has ended at a step. Returns where it continues if a user confirms that its
    /// update has succeeded, which leaves the reboot to be done.
    pub(super) fn prepare_retry(&mut self, node: usize, failed: usize, skips_step: bool) -> Option<usize> {
        if !self.converges() {
            return None;
        }
        let step = &self.steps[failed];
        let was_sending = matches!(step, Step::Run(Role::Operation | Role::Inspect(Inspection::Watch), _));
        let is_verified = step.follows_operation();
        let facts = self.facts_mut(node);
        // Its own values may have been corrected.
        facts.convergence.pinned = None;
        // It does not get the file again, and may have been repaired with another one.
        facts.convergence.proves_nothing |= facts.convergence.is_sent && !is_verified;
        if !(skips_step && was_sending) {
            return None;
        }
        self.steps.iter().position(|step| step.inspection() == Some(Inspection::Decide))
    }
}

fn unknown(failure: Failure) -> Failure {
    Failure { status: None, code: Some(ErrorCode::Indeterminate), ..failure }
}
