//! Resource limits, rate limits and timeouts that protect this member from peers and unauthenticated clients.

use std::sync::Arc;
use std::time::Duration;

use quinn::congestion::CubicConfig;
use quinn::{IdleTimeout, TransportConfig, VarInt};
use tokio::time::Instant;

/// A link is down after this time without a packet.
pub const IDLE_TIMEOUT: Duration = Duration::from_secs(15);
/// How often an idle link sends a keep-alive packet.
pub(crate) const KEEP_ALIVE: Duration = Duration::from_secs(3);
/// How long a handshake may take.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the first application bytes may take after the handshake.
pub(crate) const HELLO_TIMEOUT: Duration = Duration::from_secs(3);
/// How long an incoming connection waits for our own dial to the same peer, which has priority.
pub(crate) const HOLD_TIMEOUT: Duration = Duration::from_millis(500);
/// How long a peer must be unreachable before that is reported. A peer that only restarts is back sooner.
pub(crate) const TROUBLE_AFTER: Duration = Duration::from_secs(5);
/// How long to wait between dialling one address and the next.
pub(crate) const ADDRESS_STAGGER: Duration = Duration::from_millis(250);
/// How many addresses one dial tries.
pub(crate) const ADDRESSES_MAX: usize = 16;
/// How long a name server may take.
pub(crate) const RESOLVE_TIMEOUT: Duration = Duration::from_secs(2);
/// How many name lookups may run at once. An unanswered one counts until the operating system gives up.
pub(crate) const LOOKUPS_MAX: usize = 16;
/// The first and the longest pause between two rounds of dialling the seed addresses.
pub(crate) const SEED_PAUSE_FIRST: Duration = Duration::from_millis(500);
pub(crate) const SEED_PAUSE_MAX: Duration = Duration::from_secs(5);
/// How long a link must be silent before it moves to a new port of its peer. Leases are renewed more often than this.
pub(crate) const RELINK_SILENCE: Duration = Duration::from_millis(400);
/// How long a shutdown waits for the peers to receive it.
pub(crate) const SHUTDOWN_TIMEOUT: Duration = Duration::from_millis(500);

/// The timeout for one address before the next is tried is a lease divided by this: 80 ms with the profile `lan`.
pub(crate) const ATTEMPTS_PER_LEASE: u32 = 25;
/// The interval between heartbeats to the idle addresses of a peer.
pub(crate) const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(5);
/// The number of peers that get heartbeats in that interval. With more peers the interval grows, so that idle traffic
/// stays constant.
pub(crate) const HEARTBEAT_PEERS: usize = 32;
/// The maximum lifetime after the handshake of a connection that is not a link. Joins last longest.
pub(crate) const NON_LINK_LIFETIME: Duration =
    CONNECT_TIMEOUT.saturating_add(JOIN_TIMEOUT).saturating_add(JOIN_DECISION_TIMEOUT);

/// Bytes that may be in flight before the first of them is acknowledged: more than a member sends to another within
/// [`IDLE_TIMEOUT`]. Packets lost in a network partition count as in flight until something is acknowledged again. A
/// full window lets only probes through, at growing intervals, so a path that works again would stay unused for
/// seconds.
const INITIAL_WINDOW: u64 = 1 << 18;

/// Bytes in the largest frame sent as [`Delivery::Datagram`](super::Delivery::Datagram).
pub const DATAGRAM_FRAME_BYTES_MAX: usize = 128 << 10;
/// Bytes in the largest hello.
pub const HELLO_BYTES_MAX: usize = 16 << 10;
/// Bytes that may wait for one peer on one channel.
pub const QUEUE_BYTES_MAX: usize = 8 << 20;
/// Bytes of large datagrams that may wait for one peer.
pub(crate) const FALLBACK_QUEUE_BYTES_MAX: usize = 1 << 20;
/// Bytes in bulk frames of one peer that were delivered and are still held.
pub(crate) const BULK_BYTES_IN_FLIGHT_MAX: usize = 2 << 20;
/// Bytes in a close message, which must fit into the one packet that carries it.
pub const CLOSE_MESSAGE_BYTES_MAX: usize = 1000;

/// How many joins may run at once: a whole rack of new servers may join together. Any others try again.
pub(crate) const JOINS_MAX: usize = 32;
/// How long a join may take up to the proof.
pub const JOIN_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a join may take from the proof on, while the members decide.
pub const JOIN_DECISION_TIMEOUT: Duration = Duration::from_secs(15);
/// Bytes in the largest frame of a join.
pub const JOIN_FRAME_BYTES_MAX: usize = 4 << 10;
/// Bytes in the largest frame of an inviting member, which may hold the whole roster.
pub const JOIN_ANSWER_BYTES_MAX: usize = 1 << 20;

/// How many handshakes with unknown addresses may run at once.
pub(crate) const STRANGER_HANDSHAKES_MAX: usize = 32;
/// How many handshakes with one known address may run at once. Others count as unknown: addresses can be forged.
pub(crate) const KNOWN_HANDSHAKES_MAX: usize = 4;
/// How many packets from unknown addresses are answered per second. A hello has two, so [`JOINS_MAX`] callers fit.
pub(crate) const STRANGERS_PER_SECOND: u32 = 100;
/// How many refusals are reported per second.
pub(crate) const REFUSALS_PER_SECOND: u32 = 5;

const RECEIVE_WINDOW: u32 = 4 << 20;
/// Three stalled bulk streams and four large datagrams together stay below the receive window, so that unread bulk data
/// never keeps a lease from arriving.
const STREAM_RECEIVE_WINDOW: u32 = 768 << 10;
const STRANGER_RECEIVE_WINDOW: u32 = 64 << 10;
/// Larger than the peer's receive windows for three bulk streams, so that bulk data never blocks a lease message.
const SEND_WINDOW: u64 = 8 << 20;
const DATAGRAM_BUFFER_BYTES: usize = 64 << 10;
const BIDI_STREAMS: u32 = 16;
const UNI_STREAMS: u32 = 4;
/// With quinn's default of 333 ms, the first retransmission of a handshake comes a second late.
const INITIAL_RTT: Duration = Duration::from_millis(100);

/// Returns the transport for connections that we dial. The peer has proved its key before it can send anything.
pub(crate) fn dialled_transport() -> Arc<TransportConfig> {
    let mut transport = base_transport();
    transport
        .max_concurrent_bidi_streams(BIDI_STREAMS.into())
        .max_concurrent_uni_streams(UNI_STREAMS.into())
        .receive_window(RECEIVE_WINDOW.into());
    Arc::new(transport)
}

/// Returns the transport for incoming connections: one stream and little memory until the peer is identified.
pub(crate) fn accepted_transport() -> Arc<TransportConfig> {
    let mut transport = base_transport();
    transport
        .max_concurrent_bidi_streams(1u32.into())
        .max_concurrent_uni_streams(0u32.into())
        .receive_window(STRANGER_RECEIVE_WINDOW.into());
    Arc::new(transport)
}

/// Raises the limits of a member's incoming connection to those of a dialled one.
pub(crate) fn trust(connection: &quinn::Connection) {
    connection.set_max_concurrent_bi_streams(BIDI_STREAMS.into());
    connection.set_max_concurrent_uni_streams(UNI_STREAMS.into());
    connection.set_receive_window(RECEIVE_WINDOW.into());
}

fn base_transport() -> TransportConfig {
    let mut transport = TransportConfig::default();
    let idle = u32::try_from(IDLE_TIMEOUT.as_millis()).map_or(VarInt::MAX, VarInt::from_u32);
    let mut congestion = CubicConfig::default();
    congestion.initial_window(INITIAL_WINDOW);
    transport
        .max_idle_timeout(Some(IdleTimeout::from(idle)))
        .keep_alive_interval(Some(KEEP_ALIVE))
        .stream_receive_window(STREAM_RECEIVE_WINDOW.into())
        .send_window(SEND_WINDOW)
        .initial_rtt(INITIAL_RTT)
        .congestion_controller_factory(Arc::new(congestion))
        .datagram_receive_buffer_size(Some(DATAGRAM_BUFFER_BYTES))
        .datagram_send_buffer_size(DATAGRAM_BUFFER_BYTES);
    transport
}

/// Allows a steady number of operations per second, and a burst of one second's worth.
#[derive(Debug)]
pub(crate) struct TokenBucket {
    cost: Duration,
    saved: Duration,
    filled: Instant,
}

impl TokenBucket {
    pub(crate) fn new(per_second: u32, now: Instant) -> Self {
        Self { cost: Duration::from_secs(1) / per_second.max(1), saved: Duration::from_secs(1), filled: now }
    }

    /// Takes one token; returns whether there was one.
    pub(crate) fn take(&mut self, now: Instant) -> bool {
        let elapsed = now.saturating_duration_since(self.filled);
        self.saved = self.saved.saturating_add(elapsed).min(Duration::from_secs(1));
        self.filled = now;
        let left = self.saved.checked_sub(self.cost);
        self.saved = left.unwrap_or(self.saved);
        left.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_bucket_allows_a_burst_and_then_its_rate() {
        let start = Instant::now();
        let mut bucket = TokenBucket::new(50, start);
        assert_eq!((0..100).filter(|_| bucket.take(start)).count(), 50);
        assert!(!bucket.take(start + Duration::from_millis(19)));
        assert!(bucket.take(start + Duration::from_millis(20)));
        assert!(!bucket.take(start + Duration::from_millis(20)));
        let later = start + Duration::from_hours(1);
        assert_eq!((0..100).filter(|_| bucket.take(later)).count(), 50, "an hour saves no more than a second");
    }

    #[test]
    fn stalled_bulk_traffic_leaves_room_for_leases() {
        let stalled = 3 * STREAM_RECEIVE_WINDOW as usize + UNI_STREAMS as usize * DATAGRAM_FRAME_BYTES_MAX;
        assert!(stalled < RECEIVE_WINDOW as usize);
        assert!((stalled as u64) < SEND_WINDOW);
    }
}
