//! The canary gate: the other nodes wait until enough nodes have been seen running the change.

use crate::jobs::record::Progress;
use crate::jobs::rollout::Rollout;
use crate::jobs::steps::{Role, Step};

/// How many nodes have succeeded, by the strength of their evidence.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Successes {
    /// Those that have gone through the operation.
    pub(super) changed: usize,
    /// Those of them that have shown its effect.
    pub(super) verified: usize,
}

impl Rollout {
    /// Counts a node that is done towards the canaries.
    pub(super) fn count_success(&mut self, node: usize) {
        if self.nodes[node] == Progress::Done
            && !self.facts[node].is_skipped
            && !self.facts[node].convergence.proves_nothing
        {
            self.successes.changed += 1;
            self.successes.verified += usize::from(self.can_verify(node));
        }
    }

    /// Returns whether the job would notice if the node did not survive the operation.
    fn can_verify(&self, node: usize) -> bool {
        self.facts[node].shows_boots
            || !self.steps.iter().any(|step| matches!(step, Step::AwaitBoot { .. }))
            || self.has_check
    }

    const fn missing_canaries(&self) -> usize {
        self.canary.saturating_sub(self.successes.changed)
    }

    /// Returns whether the job pauses unless this node succeeds.
    pub(super) fn is_canary(&self, node: usize) -> bool {
        self.missing_canaries() > 0 || (self.successes.verified < self.canary && self.can_verify(node))
    }

    /// Returns how many nodes may be in progress. A bad change must reach only the canaries.
    pub(super) fn nodes_at_once(&self) -> usize {
        match self.missing_canaries() {
            0 => self.at_once,
            missing => missing.min(self.at_once),
        }
    }

    /// Returns whether only retried nodes may begin. No other node replaces a failed canary unless a person resumes the
    /// job.
    pub(super) const fn awaits_retried_canaries(&self) -> bool {
        self.status.is_retrying
            && self.missing_canaries() > 0
            && self.status.counts.failed + self.status.counts.unknown > 0
    }

    /// Returns whether a node must wait before its reboot. If the canaries could not be verified but this node can, the
    /// canary gate applies again among the verifiable nodes.
    pub(super) fn awaits_verified_canary(&mut self, node: usize, step: usize) -> bool {
        let missing = self.canary.saturating_sub(self.successes.verified);
        let is_reboot = self.steps[step].may_leave_off() && !matches!(self.steps[step], Step::Run(Role::After, _));
        if missing == 0 || self.missing_canaries() > 0 || !is_reboot || !self.can_verify(node) {
            return false;
        }
        if !self.facts[node].is_canary {
            let in_progress = self.running.keys().filter(|other| self.facts[**other].is_canary).count();
            if in_progress < missing {
                self.facts_mut(node).is_canary = true;
            }
        }
        !self.facts[node].is_canary
    }
}
