//! The protocols between members. Each protocol module has its messages, and both sides as state machines without I/O.
//!
//! | protocol | purpose |
//! |---|---|
//! | [`swim`] | failure detection |
//! | [`lease`] | leases for quorum and for the right to manage a node |
//! | [`election`] | the choice of a manager for each node, which every member computes for itself, without messages |
//! | [`epoch`] | consensus on the next roster (member list) |
//! | [`invite`] | authentication of joining servers |
//! | [`sync`] | anti-entropy replication of the database |
//!
//! No protocol depends on another. This crate must never know the core, a socket, a disk or a clock: the components of
//! the core own these state machines and act on their results.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

pub mod election;
pub mod epoch;
pub mod facts;
pub mod fitness;
pub mod invite;
pub mod key_mismatch;
pub mod lease;
pub mod liveness;
pub mod message;
#[cfg(test)]
mod pinned;
pub mod record;
pub mod restore_proof;
pub mod routes;
pub mod swim;
pub mod sync;
