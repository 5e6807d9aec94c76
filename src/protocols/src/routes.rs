//! The transport's reports to the core on when a packet last arrived from each address of each peer.

use std::net::SocketAddr;
use std::time::Duration;

use collective_types::identity::Fingerprint;

/// The reachability of the connected members that have several addresses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Routes {
    /// The interval at which members send a heartbeat from each address.
    pub sign_interval: Duration,
    /// One report for each member.
    pub links: Vec<RouteReport>,
}

/// The reachability of one member's addresses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RouteReport {
    /// The member's key.
    pub peer: Fingerprint,
    /// The address to which its packets go.
    pub in_use: SocketAddr,
    /// That address, and the others that it publishes.
    pub addresses: Vec<HeardAt>,
}

/// The traffic received from one address of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeardAt {
    /// The address.
    pub address: SocketAddr,
    /// The time since the last packet from this address, or since one could first have arrived.
    pub silent: Duration,
    /// Whether any packet has arrived from this address on the current link.
    pub was_heard: bool,
    /// Whether heartbeats have arrived from this address, so that more can be expected.
    pub has_sent_signs: bool,
}
