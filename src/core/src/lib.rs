//! All decisions of a member, as a deterministic state machine without I/O. Events go in and effects come out; start at
//! the `core` module.
//!
//! This crate must never use a clock, socket, file, thread, async runtime, system randomness or hash iteration order.
//! The same events therefore produce the same effects in the daemon and in the simulator.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

mod calls;
mod context;
pub mod core;
mod data;
pub mod elastic;
pub mod election;
pub mod event;
mod event_log;
pub mod hooks;
mod jobs;
mod leases;
#[doc(hidden)]
pub mod life_cycle;
mod membership;
mod ownership;
mod peers;
pub mod planning;
mod queries;
#[cfg(test)]
mod restart_tests;
pub mod view;
