//! The API for administrators: answers, refusals and plans of writes. All of it only reads the parts; `core/orders.rs`
//! acts.

pub(crate) mod answers;
mod hooks;
pub(crate) mod looks;
pub(crate) mod lookups;
pub(crate) mod plans;
pub(crate) mod refusals;
pub(crate) mod releases;
pub(crate) mod rights;
mod shared_actions;
pub(crate) mod stored;
mod voters;
