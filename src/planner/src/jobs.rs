//! Jobs: operations on many nodes that are stored in the database.
//!
//! `record` is their stored form, `plans` validates submissions and orders, `steps` lists the steps for one node, and
//! `rollout` makes all decisions of a driver as a pure state machine. The driver itself is in the core.

pub mod boot_reports;
pub mod convergence;
mod firmware_files;
pub mod holds;
pub mod outcome;
pub mod plans;
pub mod reads;
pub mod record;
pub mod rollout;
pub mod steps;
pub mod versions;
pub mod withdrawals;
