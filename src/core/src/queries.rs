//! The read-only half of the administrative API: query responses, errors and write plans.
//!
//! Nothing here changes state; `core/commands.rs` executes the plans.

pub(crate) mod boot;
pub(crate) mod capacity;
mod discovery;
mod footprint;
mod hooks;
pub(crate) mod independence;
pub(crate) mod lookups;
pub(crate) mod plain_writes;
pub(crate) mod planner;
pub(crate) mod plans;
pub(crate) mod read_only_actions;
pub(crate) mod refusals;
pub(crate) mod rights;
mod shared_actions;
pub(crate) mod stage;
pub(crate) mod status;
pub(crate) mod stored_values;
mod user_data;
mod voters;
