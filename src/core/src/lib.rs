//! Every decision, and nothing else.
//!
//! No clock, socket, file, task, random source or hash order is named here. Facts come in as events, decisions go out
//! as effects; see [`core`].

//!
//! The parts that hold state lie beside the wire format and the records (`message`, `protocols`, `record`), because those
//! need the types of the parts. One folder for each subject would have them import one another.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

mod api;
mod calls;
mod context;
pub mod core;
mod data;
pub mod document;
pub mod elastic;
pub mod election;
pub mod event;
pub mod facts;
pub mod hooks;
pub mod identity;
mod leases;
pub mod liveness;
mod membership;
pub mod message;
mod ownership;
pub mod parts;
mod past_events;
mod peers;
mod person;
pub mod planted;
pub mod protocols;
pub mod quorum;
pub mod record;
mod release;
pub mod request;
#[cfg(test)]
mod restart_tests;
pub mod roster;
pub mod routes;
pub(crate) mod safeguards;
pub mod subnet;
pub mod time;

/// The former places of what is about managed machines. Programs that use this library name them.
pub use crate::nodes::{attributes, count, expression, inventory, name, noderange, schema, secrets};
