//! Handshakes that failed because the two ends have different member lists. The network records them, and the core
//! reports them.

use std::net::SocketAddr;

use collective_types::identity::Fingerprint;

/// A server that is running, but with which no link is possible because of a key.
///
/// The handshake has not completed, so none of this is authenticated. It may raise an alert, or make an empty server
/// wait for `init`, and nothing else.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyMismatch {
    /// The address of the other server.
    pub address: SocketAddr,
    /// Which side opened the connection.
    pub direction: Direction,
    /// Whose key was not accepted.
    pub rejected: RejectedKey,
}

/// Which side opened a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// This member dialled the member that has this key.
    Outgoing(Fingerprint),
    /// The other server dialled, and presented this key if it got that far.
    Incoming(Option<Fingerprint>),
}

/// Whose key was not accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RejectedKey {
    /// The other server does not know this member's key.
    Ours,
    /// This member does not know the other server's key.
    Theirs,
}
