//! The rules for stored data: what a request may do, what it writes, and what a read returns.
//!
//! Everything here is a function of a snapshot, which the core takes. A write enters through `planner`, and a read
//! through `lookups`. Each subject has one directory with its records, and with the handlers of its requests, which
//! implement the traits in `requests`.
//!
//! This crate must never know a live component of the core, and is deterministic like the core.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]
#![allow(missing_docs, reason = "only the core uses this crate, and it is not re-exported")]

pub mod action_results;
pub mod actions;
pub mod attributes;
mod audit_log;
pub mod audit_text;
pub mod caches;
pub mod deployment;
pub mod discovery;
pub mod jobs;
pub mod lookups;
mod members;
pub mod placement;
pub mod planner;
pub mod planning;
pub mod plans;
mod questions;
pub mod rebuilt_records;
pub mod refusals;
mod requests;
pub mod retention;
pub mod rights;
pub mod sites;
pub mod stored_values;
pub mod undo;
