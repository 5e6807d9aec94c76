//! Collective: a few management servers that act as one.
//!
//! *Gossip finds, leases decide, CRDTs store.* Members find one another by SWIM-style gossip carried on QUIC, the
//! right to act is a lease granted by a majority of the voters of a persisted roster, and node attributes are
//! Automerge documents that resync in full when a member reconnects.
//!
//! # Modules
//!
//! | module | what it holds |
//! |---|---|
//! | [`nodes`] | the managed machines: names, noderanges, attributes, inventories |
//! | [`proto`] | every decision, as one pure state machine: [`proto::core::Core`] |
//! | [`gossip`] | chitchat over any transport, and the only code that knows its types |
//! | [`net`] | QUIC: TLS with pinned fingerprints, the endpoint, links, the join handshake |
//! | [`store`] | what must survive a crash |
//! | [`admin`] | the local API over two unix sockets, client and server |
//! | [`actions`] | hooks and node actions, run with a deadline and a fencing token |
//! | [`bmc`] | a client for the management controller of one machine, for a program of its own |
//! | [`daemon`] | the event loop: events in, effects out, in order |
//! | [`cli`] | the command line: builds a request, prints the response |
//!
//! `nodes` imports none of the others, and `proto` only `nodes`. docs/architecture.md has the rules for imports, and `tests/it/layers.rs` checks
//! them.

pub mod actions;
pub mod admin;
#[cfg(test)]
mod apart;
pub mod bmc;
pub mod cli;
pub mod config;
pub mod daemon;
pub mod gossip;
pub mod net;
pub mod nodes;
pub mod proto;
pub mod store;
#[doc(hidden)]
pub mod tasks {
    pub use tokio::spawn;
}
