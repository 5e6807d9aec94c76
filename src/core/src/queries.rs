//! Reads of the live member: its status, and the snapshots from which the planner answers and plans requests.
//!
//! Nothing here changes state; `core/commands.rs` executes the plans.

pub(crate) mod actions;
pub(crate) mod deployments;
pub(crate) mod jobs;
pub(crate) mod lookups;
pub(crate) mod plain_writes;
pub(crate) mod planner;
pub(crate) mod refusals;
pub(crate) mod requests;
mod retention;
pub(crate) mod rights;
pub(crate) mod sites;
pub(crate) mod stage;
pub(crate) mod status;
mod user_data;
pub(crate) mod voters;
