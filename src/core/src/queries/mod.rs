//! The API for administrators: answers, refusals and plans of writes. All of it only reads the parts; `src/core/src/core/commands.rs`
//! acts.

mod hooks;
pub(crate) mod lookups;
pub(crate) mod plans;
pub(crate) mod read_only_actions;
pub(crate) mod refusals;
pub(crate) mod releases;
pub(crate) mod rights;
mod shared_actions;
pub(crate) mod status;
pub(crate) mod stored_values;
mod voters;
