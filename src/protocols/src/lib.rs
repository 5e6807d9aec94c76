//! The protocols between members. Each module has the frames of one protocol and both of its sides as state machines.
//!
//! | protocol | purpose |
//! |---|---|
//! | [`swim`] | detects which members are alive |
//! | [`lease`] | decides which members have quorum and which claims on nodes are confirmed |
//! | [`epoch`] | decides the next roster |
//! | [`invite`] | admits new members |
//! | [`sync`] | sends document changes that a member lacks |
//!
//! No protocol depends on the core or on another protocol. The parts of the core own them and act on their results.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

pub mod epoch;
pub mod facts;
pub mod invite;
pub mod lease;
pub mod liveness;
pub mod message;
#[cfg(test)]
mod pinned;
pub mod record;
pub mod routes;
pub mod swim;
pub mod sync;
