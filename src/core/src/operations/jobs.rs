//! The state that the driver of a job keeps in memory: its lease, and the results that a client has yet to fetch.
//!
//! The planner has the stored form and the decisions. `core/jobs.rs` connects them to the command pipeline and to
//! action routing.

pub(crate) mod lease;
pub(crate) mod output;
