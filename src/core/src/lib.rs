//! Every decision, and nothing else.
//!
//! No clock, socket, file, task, random source or hash order is named here. Facts come in as events, decisions go out
//! as effects; see [`core`].

//!
//! The parts that hold state lie beside the wire format and the records (`message`, `protocols`, `record`), because those
//! need the types of the parts. One folder for each subject would have them import one another.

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
mod leases;
mod membership;
mod ownership;
mod peers;
mod queries;
#[cfg(test)]
mod restart_tests;
pub mod view;
