//! The canary gate: the other nodes wait until enough nodes have been seen running the change.

use crate::jobs::record::{Progress, Versions};
use crate::jobs::rollout::Rollout;
use crate::jobs::steps::{Role, Step};

/// How many nodes have succeeded, by the strength of their evidence.
#[derive(Clone, Debug, Default)]
pub(super) struct Successes {
    /// Those that have gone through the operation.
    pub(super) changed: usize,
    /// Those of them that have shown its effect.
    pub(super) verified: usize,
    /// For each overlay that a sync changes: how many further canaries must receive it.
    untested: Vec<usize>,
}

impl Successes {
    /// Returns the counts of a job in which no node has tested these versions.
    pub(super) fn none(versions: Option<&Versions>, canaries: usize) -> Self {
        let recipients = versions.into_iter().flat_map(|own| own.changes.values());
        Self { untested: recipients.map(|nodes| canaries.min(*nodes)).collect(), ..Self::default() }
    }
}

impl Rollout {
    /// Counts a node that is done towards the canaries.
    pub(super) fn count_success(&mut self, node: usize) {
        if self.facts[node].is_outdated {
            // The overlay that has replaced its own needs a canary, even if the job had none.
            self.canary = self.canary.max(1);
        } else if self.nodes[node] == Progress::Done
            && !self.facts[node].is_skipped
            && !self.facts[node].convergence.proves_nothing
        {
            self.successes.changed += 1;
            self.successes.verified += usize::from(self.can_verify(node));
            for change in &self.facts[node].received {
                if let Some(missing) = self.successes.untested.get_mut(*change) {
                    *missing = missing.saturating_sub(1);
                }
            }
        }
    }

    /// Closes the gate again, because the job has accepted an overlay that no node has tested.
    pub(super) fn repeat_canaries(&mut self) {
        self.canary = self.canary.max(1);
        self.successes = Successes::default();
        for node in 0..self.nodes.len() {
            if self.nodes[node] != Progress::Waiting {
                self.facts_mut(node).is_outdated = true;
            }
        }
    }

    /// Returns whether a sync changes an overlay that too few canaries have received.
    pub fn has_untested_changes(&self) -> bool {
        self.successes.untested.iter().any(|missing| *missing > 0)
    }

    /// Notes which changes of a sync a node has received. They count as tested once the node is done.
    pub fn note_received(&mut self, node: usize, changes: Vec<usize>) {
        self.facts_mut(node).received = changes;
    }

    /// Returns whether the job would notice if the node did not survive the operation.
    fn can_verify(&self, node: usize) -> bool {
        self.facts[node].shows_boots
            || self.facts[node].ping.is_some()
            || !self.steps.iter().any(|step| matches!(step, Step::AwaitBoot { .. }))
            || self.has_check
    }

    fn missing_canaries(&self) -> usize {
        let untested = self.successes.untested.iter().copied().max().unwrap_or_default();
        self.canary.saturating_sub(self.successes.changed).max(untested)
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
    pub(super) fn awaits_retried_canaries(&self) -> bool {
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
