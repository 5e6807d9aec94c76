//! The canary gate: the other nodes wait until enough nodes have been seen running the change.

use crate::jobs::record::{Progress, Versions};
use crate::jobs::rollout::Rollout;

/// How many nodes have tested the change.
#[derive(Clone, Debug, Default)]
pub(super) struct Successes {
    /// Those that have gone through the operation, and have succeeded.
    pub(super) nodes: usize,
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
            self.successes.nodes += 1;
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

    fn missing_canaries(&self) -> usize {
        let untested = self.successes.untested.iter().copied().max().unwrap_or_default();
        self.canary.saturating_sub(self.successes.nodes).max(untested)
    }

    /// Returns whether the nodes in progress are canaries, so that the job pauses unless they succeed.
    pub(super) fn awaits_canaries(&self) -> bool {
        self.missing_canaries() > 0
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
        self.status.is_retrying && self.awaits_canaries() && self.status.counts.failed + self.status.counts.unknown > 0
    }
}
