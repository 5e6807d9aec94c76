//! The transport's reports to the core on when each peer was last heard at each of its addresses.

use std::net::SocketAddr;
use std::time::Duration;

use collective_types::identity::Fingerprint;

/// Where the linked members with several addresses are heard.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Routes {
    /// How often members send a sign of life from each address.
    pub sign_interval: Duration,
    /// One report for each member.
    pub links: Vec<RouteReport>,
}

/// Where one member is heard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RouteReport {
    /// The member's key.
    pub peer: Fingerprint,
    /// The address to which its packets go.
    pub in_use: SocketAddr,
    /// That address, and the others that it publishes.
    pub addresses: Vec<HeardAt>,
}

/// When a member was heard at one of its addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeardAt {
    /// The address.
    pub address: SocketAddr,
    /// For how long nothing came from there; if nothing ever did, for how long it could have.
    pub silent: Duration,
    /// Whether anything came from there on this link.
    pub was_heard: bool,
    /// Whether signs of life came from there, so that more are to be expected.
    pub has_sent_signs: bool,
}
