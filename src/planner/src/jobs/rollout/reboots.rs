//! Tells the check and the `after` action of a node whether its job has rebooted it.

use std::fmt;

use collective_api::operation::Operation;
use collective_types::time::Now;

use crate::jobs::plans::validation::is_reboot_command;
use crate::jobs::rollout::Rollout;
use crate::jobs::steps::{Call, Role, Step};

/// Whether a job has rebooted a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rebooted {
    No,
    /// The time is unknown: a driver of release 0.7 has not stored it, or a user has continued the node.
    Yes,
    /// The reboot began at this Unix time, in seconds.
    At(u64),
}

impl Rebooted {
    /// Reads the text that `Display` writes.
    pub fn parse(text: &str) -> Option<Self> {
        match text {
            "no" => Some(Self::No),
            "yes" => Some(Self::Yes),
            _ => text.parse().ok().map(Self::At),
        }
    }
}

impl fmt::Display for Rebooted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::No => f.write_str("no"),
            Self::Yes => f.write_str("yes"),
            Self::At(seconds) => write!(f, "{seconds}"),
        }
    }
}

impl Rollout {
    /// Returns what to tell the action of a node's step; none unless that is a check or `after`.
    pub fn rebooted(&self, node: usize) -> Option<Rebooted> {
        if !self.steps[self.running_step(node)?.step].follows_operation() {
            return None;
        }
        let facts = &self.facts[node];
        let has_reboot =
            if self.converges() { facts.convergence.needs_boot } else { self.steps.iter().any(begins_reboot) };
        // A node that leaves its job early gets `after` only if the operation has not begun.
        if !has_reboot || self.is_exiting(node) {
            return Some(Rebooted::No);
        }
        Some(facts.rebooted_at.map_or(Rebooted::Yes, Rebooted::At))
    }

    /// Notes the time if a node enters a step that ends its present boot.
    pub(super) fn note_reboot(&mut self, node: usize, step: usize, now: Now) {
        let is_needed = self.steps.last().is_some_and(Step::follows_operation);
        if is_needed && begins_reboot(&self.steps[step]) {
            self.facts_mut(node).rebooted_at = Some(now.wall.0 / 1_000);
        }
    }
}

fn begins_reboot(step: &Step) -> bool {
    match step {
        Step::Run(Role::Operation, Call { operation: Operation::Shell, action }) => {
            action.arguments.get(1).is_some_and(|line| is_reboot_command(line))
        }
        _ => step.may_leave_off() && !step.follows_operation(),
    }
}
