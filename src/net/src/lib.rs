//! The network transport between members: opaque frames over QUIC, between peers identified by key fingerprints.
//!
//! This crate knows which fingerprints may connect, keeps one connection (a *link*) to each peer, and reports link
//! events. It also runs gossip. It must never know the core, or interpret the frames for leases and documents.
//!
//! | module | responsibility |
//! |---|---|
//! | [`tls`] | mutual TLS with pinned keys |
//! | [`endpoint`] | the QUIC socket; admission control for incoming connections |
//! | `dial` | when and where a peer is dialled |
//! | `peer_state` | which of several connections to a peer becomes the link |
//! | `link` | the streams of a link, their priorities and queue limits |
//! | `mismatches` | handshakes that failed because of a key |
//! | `frames` | length-prefixed framing |
//! | `route` | to which of a peer's addresses each packet goes |
//! | `paths` | the layer between QUIC and the socket that applies the routes |
//! | `source` | the source address of outgoing packets |
//! | `ids` | QUIC connection IDs |
//! | [`gossip`] | dissemination of member metadata with chitchat |
//! | [`join`] | the transport for the join handshake |
//! | [`limits`] | resource limits and timeouts |
//! | `switch` | simulated disconnection for the demo |
//!
//! All randomness and time come through [`NetConfig`] and tokio's clock, so that a simulator can control them.

mod dial;
pub mod endpoint;
mod frames;
pub mod gossip;
mod ids;
pub mod join;
pub mod limits;
mod link;
mod mismatches;
mod paths;
mod peer_state;
mod route;
mod socket_set;
mod source;
mod switch;
pub mod tls;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use collective_protocols::key_mismatch::KeyMismatch;
use collective_protocols::message::{Channel, Delivery};
use collective_protocols::routes::Routes;
use collective_types::identity::Fingerprint;
use futures_util::future::BoxFuture;
use quinn::{AsyncUdpSocket, Runtime, TimeSource, VarInt};
use rustls::crypto::CryptoProvider;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::time::timeout;

pub use endpoint::EndpointSeeds;
pub use join::{JoinClient, JoinError, JoinStream};
pub use switch::Switch;
pub use tls::{Identity, IdentityError, fingerprint_of};

/// Why a connection was closed. The peer receives the number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum CloseCode {
    /// The member stops, or the join is complete.
    Shutdown = 0,
    /// The peer was permanently removed from the collective. The message has the details.
    Removed = 1,
    /// There is already a link.
    Duplicate = 2,
    /// A newer connection replaced this one.
    Replaced = 3,
    /// The peer broke the protocol.
    Protocol = 4,
    /// Too much data waits to be sent.
    Overflow = 5,
    /// The peer's key is not on the roster, or no longer.
    NotPinned = 6,
    /// Too many such connections at once.
    Busy = 7,
    /// The operation timed out.
    Timeout = 8,
}

impl CloseCode {
    /// Describes the code with which a peer closed a connection.
    pub fn words(code: u64) -> &'static str {
        match code {
            0 => "it is shutting down",
            1 => "this member was removed from the collective",
            2 => "a connection already exists",
            3 => "a newer connection replaced it",
            4 => "it reports a protocol violation by this member",
            5 => "this member receives its data too slowly",
            6 => "this member's key is not on its member list",
            7 => "it is busy",
            8 => "timed out",
            _ => "unknown reason",
        }
    }

    /// Returns whether a dial that ends with this code needs no attention.
    fn is_benign(code: u64) -> bool {
        [Self::Shutdown as u64, Self::Duplicate as u64, Self::Replaced as u64].contains(&code)
    }
}

impl From<CloseCode> for VarInt {
    fn from(code: CloseCode) -> Self {
        Self::from_u32(code as u32)
    }
}

/// A member to keep a link with.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Peer {
    /// The keys it may present; two during a key rotation.
    pub fingerprints: Vec<Fingerprint>,
    /// Its possible addresses, the last known good one first.
    pub addresses: Vec<SocketAddr>,
    /// Its host names as `host:port`, which are resolved again for every dial.
    pub names: Vec<String>,
    /// The addresses that it publishes now. Its link may change between them.
    pub published: Vec<SocketAddr>,
}

/// An event from the network.
#[derive(Debug)]
pub enum NetEvent {
    /// A link is usable: the peer has accepted this member and sent its hello.
    LinkUp {
        /// The key it presented.
        peer: Fingerprint,
        /// Its address.
        address: SocketAddr,
        /// The daemon's part of its hello.
        hello: Vec<u8>,
        /// Whether this side dialled.
        dialled: bool,
    },
    /// A link ended. This follows every `LinkUp` exactly once.
    LinkDown {
        /// The key it had presented.
        peer: Fingerprint,
        /// Why, as text.
        reason: String,
        /// The code with which it was closed, a [`CloseCode`].
        code: Option<u64>,
        /// Whether the peer closed it. If not, the code was meant for the peer and does not apply to this member.
        by_peer: bool,
        /// The message that was sent with the code.
        close_message: Vec<u8>,
    },
    /// A frame arrived; only between `LinkUp` and `LinkDown`.
    ///
    /// A link delivers no more bulk frames while 2 MiB of earlier ones are still held, so do not keep `bytes`.
    Frame {
        /// The peer that sent it.
        peer: Fingerprint,
        /// Its channel.
        channel: Channel,
        /// The frame.
        bytes: Bytes,
    },
    /// An unknown peer wants to join.
    Join(JoinStream),
    /// This member refused a peer, or was refused by one.
    Refused(RefusedPeer),
    /// A peer cannot be reached, for another reason than the last reported one, or for longer than a restart takes.
    Unreachable {
        /// A key it may present.
        peer: Fingerprint,
        /// Why.
        error: DialError,
        /// Whether it has been so for longer than a restart takes.
        lasts: bool,
    },
}

/// A peer that this member refused, or that refused this member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RefusedPeer {
    /// The key that the peer presented, if known. Only a complete handshake proves that the peer owns it.
    pub peer: Option<Fingerprint>,
    /// The peer's address.
    pub address: SocketAddr,
    /// Whether this member dialled and was refused.
    pub dialled: bool,
    /// Why, as text.
    pub reason: String,
    /// The code with which the peer closed the connection, a [`CloseCode`].
    pub code: Option<u64>,
    /// The message that the peer sent with the code.
    pub close_message: Vec<u8>,
    /// How many earlier refusals were not reported, because there were too many.
    pub suppressed: u64,
}

/// The current state of a link.
#[derive(Clone, Debug)]
pub struct LinkInfo {
    /// The key the peer presented.
    pub peer: Fingerprint,
    /// The peer's address that is in use.
    pub address: SocketAddr,
    /// The round-trip time.
    pub rtt: Duration,
    /// Whether this side dialled.
    pub dialled: bool,
    /// How long it has been up.
    pub up_for: Duration,
    /// UDP payload sent, in bytes.
    pub bytes_sent: u64,
    /// UDP payload received, in bytes.
    pub bytes_received: u64,
    /// Bytes in the largest frame that fits into a datagram; `None` if the peer accepts no datagrams.
    pub datagram_bytes_max: Option<usize>,
}

/// Why the last dial failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DialError {
    /// The address that was tried last; `None` if no address was known.
    pub address: Option<SocketAddr>,
    /// The cause of the failure, which names every address that was tried.
    pub reason: String,
}

/// A peer without a link, and the state of dialling it.
#[derive(Clone, Debug)]
pub struct Unlinked {
    /// The keys it may present.
    pub fingerprints: Vec<Fingerprint>,
    /// Why the last dial failed; `None` if none has failed since the last link.
    pub error: Option<DialError>,
    /// How long until it is dialled again; zero while it is being dialled.
    pub dial_in: Duration,
}

/// Resolves `host:port`.
pub type Resolver = Arc<dyn Fn(String) -> BoxFuture<'static, io::Result<Vec<SocketAddr>>> + Send + Sync>;

/// Returns the resolver of the operating system.
///
/// Each lookup runs on a thread of its own that nothing waits for. A runtime waits for its threads when it ends, so a
/// silent name server would keep the process from ending.
pub fn system_resolver() -> Resolver {
    let places = Arc::new(Semaphore::new(limits::LOOKUPS_MAX));
    Arc::new(move |name| {
        let places = places.clone();
        Box::pin(async move {
            let place = places.acquire_owned().await.map_err(io::Error::other)?;
            let (answer, answered) = oneshot::channel();
            std::thread::Builder::new().name("name-lookup".into()).spawn(move || {
                let _ = answer.send(name.to_socket_addrs().map(Iterator::collect));
                drop(place);
            })?;
            answered.await.map_err(io::Error::other)?
        })
    })
}

/// Resolves `host:port` within a time limit.
///
/// # Errors
/// Why there is no address, as text.
pub async fn look_up(resolver: &Resolver, name: &str) -> Result<Vec<SocketAddr>, String> {
    match timeout(limits::RESOLVE_TIMEOUT, resolver(name.to_owned())).await {
        Ok(Ok(found)) => Ok(found),
        Ok(Err(error)) => Err(format!("cannot resolve {name}: {error}")),
        Err(_) => Err(format!("cannot resolve {name}: the DNS server does not respond")),
    }
}

/// Returns until when the frames of a channel to an address must wait before they are written.
pub type Stall = Arc<dyn Fn(SocketAddr, Channel) -> Option<tokio::time::Instant> + Send + Sync>;

/// Everything that the network depends on.
pub struct NetConfig {
    /// This member's identity.
    pub identity: Identity,
    /// The socket on which it listens and from which it dials.
    pub socket: Arc<dyn AsyncUdpSocket>,
    /// The runtime for its tasks and quinn's timers.
    pub runtime: Arc<dyn Runtime>,
    /// The cryptography, and its random source.
    pub provider: Arc<CryptoProvider>,
    /// The wall clock, which only dates the tokens for unknown addresses.
    pub time_source: Arc<dyn TimeSource>,
    /// Resolves host names.
    pub resolver: Resolver,
    /// The seeds of everything random.
    pub seeds: EndpointSeeds,
    /// Returns the daemon's part of the hello, for each new connection. It must be a little shorter than
    /// [`limits::HELLO_BYTES_MAX`].
    pub hello: Arc<dyn Fn() -> Vec<u8> + Send + Sync>,
    /// Delays some channels, for experiments. Packets do not show which channel they carry, so this happens here.
    pub stall: Option<Stall>,
}

impl NetConfig {
    /// Creates the configuration of a daemon: a real socket, tokio, the default TLS provider, and seeds from the operating system.
    ///
    /// # Errors
    /// When the socket cannot be used or the operating system gives no random bytes.
    pub fn production(
        identity: Identity,
        socket: UdpSocket,
        hello: Arc<dyn Fn() -> Vec<u8> + Send + Sync>,
    ) -> anyhow::Result<Self> {
        let runtime: Arc<dyn Runtime> = Arc::new(quinn::TokioRuntime);
        Ok(Self {
            socket: runtime.wrap_udp_socket(socket)?,
            runtime,
            provider: collective_types::tls::provider(),
            time_source: Arc::new(quinn::StdSystemTime),
            resolver: system_resolver(),
            seeds: EndpointSeeds::from_os(&identity)?,
            identity,
            hello,
            stall: None,
        })
    }
}

/// The network of one member. Dropping it closes all links.
#[derive(derive_more::Debug)]
#[debug("Net({:?})", _0.own)]
pub struct Net(Arc<endpoint::Inner>);

impl Net {
    /// Starts to listen. No peer is accepted before [`Net::set_peers`] names it.
    ///
    /// Events arrive on `events`. While that channel is full, the network waits.
    ///
    /// # Errors
    /// When the socket or the identity cannot be used.
    pub fn start(config: NetConfig, events: mpsc::Sender<NetEvent>) -> anyhow::Result<Self> {
        endpoint::Inner::start(config, events).map(Self)
    }

    /// Sets which peers may connect, and to which of them this member keeps a link.
    ///
    /// Links with other keys are closed at once. A key in `removed` gets [`CloseCode::Removed`] and its message (at
    /// most [`limits::CLOSE_MESSAGE_BYTES_MAX`] bytes), now and whenever it dials. Other keys get
    /// [`CloseCode::NotPinned`]. `peers` may include this member itself, which is skipped.
    pub fn set_peers(&self, peers: Vec<Peer>, removed: BTreeMap<Fingerprint, Vec<u8>>) {
        self.0.set_peers(peers, removed);
    }

    /// Searches for members at these addresses, `host:port`, as long as one of them has no link. Members are identified
    /// by their keys, so the caller need not know which member is where.
    pub fn look_at(&self, places: Vec<String>) {
        if !places.is_empty() {
            self.0.spawn(dial::dial_seeds_loop(self.0.clone(), places));
        }
    }

    /// Sends a frame to a peer, or queues it; never waits. Without a link, the frame is dropped.
    ///
    /// When more than [`limits::QUEUE_BYTES_MAX`] bytes wait on the channel, the link is closed, so that both sides
    /// resync. Large datagrams are dropped instead. A frame that is longer than its channel allows is dropped, and an
    /// error is logged.
    pub fn send(&self, to: Fingerprint, channel: Channel, delivery: Delivery, bytes: Bytes) {
        let link = self.0.slot(to).and_then(|slot| slot.live_link());
        if let Some(link) = link {
            link.send(channel, delivery, bytes);
        }
    }

    /// Dials a peer now instead of after its back-off. Call this when there is evidence that the peer is alive.
    pub fn dial_now(&self, peer: Fingerprint) {
        if let Some(slot) = self.0.slot(peer) {
            slot.change(peer_state::SlotState::evidence);
        }
    }

    /// Returns the links that are up.
    pub fn links(&self) -> Vec<LinkInfo> {
        let info = |slot: &Arc<peer_state::Slot>| {
            let info = slot.live_link()?.info();
            Some(LinkInfo { address: self.0.paths.in_use(slot.id).unwrap_or(info.address), ..info })
        };
        self.0.slots().iter().filter_map(info).collect()
    }

    /// Sets the length of a lease. A link tries another address of its peer after a small part of it without an answer.
    pub fn set_lease(&self, lease: Duration) {
        self.0.paths.set_lease(lease);
    }

    /// Returns the reachability of each address of the linked peers that have several.
    pub fn routes(&self) -> Routes {
        self.0.paths.report()
    }

    /// Returns the peers without a link, and why.
    pub fn unlinked(&self) -> Vec<Unlinked> {
        let now = tokio::time::Instant::now();
        let mut unlinked = Vec::new();
        for slot in self.0.slots() {
            if slot.live_link().is_none() {
                let state = slot.lock();
                let dial_in = state.next_dial.saturating_duration_since(now);
                unlinked.push(Unlinked {
                    fingerprints: state.peer.fingerprints.clone(),
                    error: state.error.clone(),
                    dial_in: if state.dialling { Duration::ZERO } else { dial_in },
                });
            }
        }
        unlinked
    }

    /// Returns the handshakes that failed because of a key: in the last dial of each peer, and of recent callers.
    pub fn key_mismatches(&self) -> Vec<KeyMismatch> {
        let mut mismatches = self.0.rejected_callers().recent(tokio::time::Instant::now());
        for slot in self.0.slots() {
            mismatches.extend(&slot.lock().mismatches);
        }
        mismatches
    }

    /// Returns the address on which this member listens.
    ///
    /// # Errors
    /// When the operating system does not return it.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.0.endpoint.local_addr()
    }

    /// Dials a member in order to join.
    ///
    /// `places` are tried in turn, `host:port` or `address:port`. Data is only sent to a server that owns the key
    /// `server`, and that server sees the certificate of `identity`. Without `server` any key is accepted, and the
    /// caller must find out whether to trust [`JoinClient::server`].
    ///
    /// # Errors
    /// [`JoinError`] when it cannot be reached.
    pub async fn join(
        &self,
        places: &[String],
        server: Option<Fingerprint>,
        identity: &Identity,
    ) -> Result<JoinClient, JoinError> {
        join::join(&self.0, places, server, identity).await
    }

    /// Closes all links with that code and message, and waits a short time for the peers to receive them.
    pub async fn shutdown(&self, code: CloseCode, message: &[u8]) {
        self.0.stop(code, message);
        // A peer that is gone cannot confirm. The wait then times out, and nothing is lost.
        let _ = timeout(limits::SHUTDOWN_TIMEOUT, self.0.endpoint.wait_idle()).await;
    }
}

impl Drop for Net {
    fn drop(&mut self) {
        self.0.stop(CloseCode::Shutdown, &[]);
    }
}
