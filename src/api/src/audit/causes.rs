//! Identifies root causes, which `collective log --summary` and the dashboard list before their effects.

use crate::{Health, Status};

/// The codes of the health checks that cause others, the most fundamental one first.
const CAUSES: [&str; 16] = [
    "removed",
    "superseded",
    "no-address",
    "duplicate-identity",
    "store",
    "network-down",
    "key-mismatch",
    "member-down",
    "member-stopped",
    "one-way",
    "no-direct-way",
    "member-store",
    "old-disk",
    "disk-slow",
    "programs",
    "bmc-network",
];

impl Health {
    /// Returns the rank among the root causes, where 0 is the most fundamental; none if this is not a root cause.
    pub fn cause_rank(&self) -> Option<usize> {
        CAUSES.iter().position(|code| *code == self.code)
    }

    /// Returns whether this says that the member is out of service because of its stage in the life cycle.
    #[doc(hidden)]
    pub fn is_out_of_service(&self) -> bool {
        self.severity == "critical" && matches!(&*self.code, "removed" | "superseded" | "not-joined" | "joining")
    }
}

impl Status {
    /// Returns the health check that says why the member is out of service, if it is.
    #[doc(hidden)]
    pub fn out_of_service(&self) -> Option<&Health> {
        self.health.iter().find(|check| check.is_out_of_service())
    }
}
