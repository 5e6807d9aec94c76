//! Identifies root causes, which `collective log --summary` and the dashboard list before their effects.

use crate::Health;

/// The codes of the health checks that cause others, the most fundamental one first.
const CAUSES: [&str; 11] = [
    "removed",
    "no-address",
    "duplicate-identity",
    "store",
    "network-down",
    "member-down",
    "member-stopped",
    "one-way",
    "no-direct-way",
    "member-store",
    "old-disk",
];

impl Health {
    /// Returns the rank among the root causes, where 0 is the most fundamental; none if this is not a root cause.
    pub fn cause_rank(&self) -> Option<usize> {
        CAUSES.iter().position(|code| *code == self.code)
    }
}
