//! The QUIC endpoint: one socket for outgoing and incoming connections, and admission control for the incoming ones.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};

use aws_lc_rs::rand::{SecureRandom, SystemRandom};
use aws_lc_rs::{hkdf, hmac};
use bytes::Bytes;
use collective_protocols::key_mismatch::{Direction, KeyMismatch, RejectedKey};
use collective_types::identity::Fingerprint;
use quinn::{Connection, ConnectionId, EndpointConfig, Incoming, NoneTokenStore, ServerConfig, TransportConfig};
use rand_chacha::ChaCha20Rng;
use rand_core::{Rng, SeedableRng};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio::time::{Instant, sleep_until, timeout};

use super::dial::{dial, follow_new_ports};
use super::ids::SeededIds;
use super::limits::{
    CLOSE_MESSAGE_BYTES_MAX, CONNECT_TIMEOUT, HELLO_TIMEOUT, HOLD_TIMEOUT, JOINS_MAX, KNOWN_HANDSHAKES_MAX,
    REFUSALS_PER_SECOND, STRANGER_HANDSHAKES_MAX, STRANGERS_PER_SECOND, TokenBucket, accepted_transport,
    dialled_transport, trust,
};
use super::link::{Control, Ending, HUNG_UP, Hello, Link, answer, receive_hello, run};
use super::mismatches::{RejectedCallers, rejected_key};
use super::paths::Paths;
use super::peer_state::{Slot, Verdict, decide_incoming};
use super::tls::{Identity, Pins, Protocol, Standing, Tls, peer_of};
use super::{CloseCode, NetConfig, NetEvent, Peer, RefusedPeer, Resolver, Stall, join};

/// Every secret and random start value of an endpoint. The caller supplies them, so that a simulation is repeatable.
#[derive(Clone)]
pub struct EndpointSeeds {
    /// Key of the stateless reset tokens, with which a restarted endpoint notifies peers that their links are gone.
    pub reset_key: [u8; 64],
    /// Key of the tokens with which an unknown address proves that it can be reached.
    pub token_key: [u8; 64],
    /// Seed of quinn's own random choices.
    pub rng_seed: [u8; 32],
    /// Seed of the connection IDs.
    pub cid_seed: [u8; 32],
    /// Seed of the jitter between dials.
    pub dial_seed: [u8; 32],
    /// Distinguishes this run from earlier ones of the same member.
    pub instance: [u8; 16],
}

impl EndpointSeeds {
    /// Draws seeds from the operating system.
    ///
    /// The reset key is derived from the identity. After a crash, the first packet of an old link is therefore answered
    /// with a reset instead of silence, and the peer need not wait for its idle timeout.
    ///
    /// # Errors
    /// When the operating system gives no random bytes.
    pub fn from_os(identity: &Identity) -> anyhow::Result<Self> {
        let mut seed = [0; 32];
        SystemRandom::new()
            .fill(&mut seed)
            .map_err(|_| anyhow::anyhow!("the system's random number generator failed"))?;
        Ok(Self::of(identity, seed))
    }

    /// Derives all seeds from one, except the reset key, which is derived from the identity.
    pub fn of(identity: &Identity, seed: [u8; 32]) -> Self {
        let mut seeds = Self::derive(seed);
        let key = hmac::Key::new(hmac::HMAC_SHA512, identity.key());
        seeds.reset_key.copy_from_slice(hmac::sign(&key, b"collective stateless reset").as_ref());
        seeds
    }

    /// Derives all seeds from one.
    pub fn derive(seed: [u8; 32]) -> Self {
        let mut random = ChaCha20Rng::from_seed(seed);
        let mut seeds = Self {
            reset_key: [0; 64],
            token_key: [0; 64],
            rng_seed: [0; 32],
            cid_seed: [0; 32],
            dial_seed: [0; 32],
            instance: [0; 16],
        };
        random.fill_bytes(&mut seeds.reset_key);
        random.fill_bytes(&mut seeds.token_key);
        random.fill_bytes(&mut seeds.rng_seed);
        random.fill_bytes(&mut seeds.cid_seed);
        random.fill_bytes(&mut seeds.dial_seed);
        random.fill_bytes(&mut seeds.instance);
        seeds
    }
}

/// The state that all tasks of the endpoint share.
pub(crate) struct Inner {
    pub(crate) endpoint: quinn::Endpoint,
    pub(crate) own: Fingerprint,
    pub(crate) tls: Tls,
    pub(crate) pins: Pins,
    pub(crate) resolver: Resolver,
    pub(crate) joins: Arc<Semaphore>,
    pub(crate) paths: Arc<Paths>,
    runtime: Arc<dyn quinn::Runtime>,
    transport: Arc<TransportConfig>,
    server: ServerConfig,
    /// Draws the first connection ID of every dial.
    first_ids: Arc<Mutex<ChaCha20Rng>>,
    hello: Arc<dyn Fn() -> Vec<u8> + Send + Sync>,
    stall: Option<Stall>,
    instance: [u8; 16],
    dial_seed: [u8; 32],
    events: mpsc::Sender<NetEvent>,
    /// Each slot is stored under every fingerprint of its peer.
    slots: RwLock<BTreeMap<Fingerprint, Arc<Slot>>>,
    slots_made: AtomicU64,
    /// The addresses that members have or were reported to have.
    known: RwLock<BTreeSet<SocketAddr>>,
    refusals: Mutex<Refusals>,
    rejected_callers: Mutex<RejectedCallers>,
    /// Whether this member is stopping.
    pub(crate) stopped: watch::Sender<bool>,
}

/// The rate limit for reports of refused connections, and the number of suppressed reports.
struct Refusals {
    bucket: TokenBucket,
    suppressed: u64,
}

impl Inner {
    /// Opens the endpoint on its socket, and starts accepting connections.
    pub(crate) fn start(config: NetConfig, events: mpsc::Sender<NetEvent>) -> anyhow::Result<Arc<Self>> {
        let NetConfig { identity, socket, runtime, provider, time_source, resolver, seeds, hello, stall } = config;
        let pins = Pins::default();
        let tls = Tls::new(&identity, provider, time_source.clone(), pins.clone())?;

        // The buffers for handshakes are bounded, because anybody can start one. QUIC does not migrate connections;
        // `paths.rs` changes their addresses instead.
        let (first_crypto, _) = tls.server()?;
        let token_key = hkdf::Salt::new(hkdf::HKDF_SHA256, &[]).extract(&seeds.token_key);
        let mut server = ServerConfig::new(Arc::new(first_crypto), Arc::new(token_key));
        server
            .transport_config(accepted_transport())
            .migration(false)
            .max_incoming(256)
            .incoming_buffer_size(64 << 10)
            .incoming_buffer_size_total(4 << 20)
            .time_source(time_source);

        // Connection IDs come from the seed. The routing layer shares their generator, to recognize this member's IDs
        // in packets.
        let mut ids = ChaCha20Rng::from_seed(seeds.cid_seed);
        let mut local_ids = [0; 32];
        ids.fill_bytes(&mut local_ids);
        let local_ids = SeededIds::new(local_ids);
        let paths = Paths::new(local_ids.clone(), runtime.clone());
        let socket = paths.wrap(socket);
        let mut endpoint = EndpointConfig::new(Arc::new(hmac::Key::new(hmac::HMAC_SHA256, &seeds.reset_key)));
        endpoint.rng_seed(Some(seeds.rng_seed)).cid_generator(move || Box::new(local_ids.clone()));
        let endpoint =
            quinn::Endpoint::new_with_abstract_socket(endpoint, Some(server.clone()), socket, runtime.clone())?;

        let refusals = Refusals { bucket: TokenBucket::new(REFUSALS_PER_SECOND, Instant::now()), suppressed: 0 };
        let inner = Arc::new(Self {
            endpoint,
            own: identity.fingerprint(),
            tls,
            pins,
            resolver,
            joins: Arc::new(Semaphore::new(JOINS_MAX)),
            paths,
            runtime,
            transport: dialled_transport(),
            server,
            first_ids: Arc::new(Mutex::new(ids)),
            hello,
            stall,
            instance: seeds.instance,
            dial_seed: seeds.dial_seed,
            events,
            slots: RwLock::default(),
            slots_made: AtomicU64::new(0),
            known: RwLock::default(),
            refusals: Mutex::new(refusals),
            rejected_callers: Mutex::default(),
            stopped: watch::Sender::new(false),
        });

        inner.spawn(accept(inner.clone()));
        inner.spawn(follow_new_ports(inner.clone()));
        Ok(inner)
    }

    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.runtime.spawn(Box::pin(task));
    }

    /// Waits until the daemon has room for the event. If the daemon is gone, the event is dropped.
    pub(crate) async fn report(&self, event: NetEvent) {
        let _ = self.events.send(event).await;
    }

    /// Reports a refused connection. Reports are rate-limited, and this never blocks.
    pub(crate) fn refused(&self, mut refusal: RefusedPeer) {
        if refusal.peer == Some(self.own) {
            // This member dialled itself, because it is among its own seeds.
            return;
        }
        let mut refusals = self.refusals.lock().unwrap_or_else(PoisonError::into_inner);
        refusal.suppressed = refusals.suppressed;
        if refusals.bucket.take(Instant::now()) && self.events.try_send(NetEvent::Refused(refusal)).is_ok() {
            refusals.suppressed = 0;
        } else {
            refusals.suppressed += 1;
        }
    }

    pub(crate) fn rejected_callers(&self) -> MutexGuard<'_, RejectedCallers> {
        self.rejected_callers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the hello for a connection to that peer.
    pub(crate) fn hello(&self, slot: &Slot) -> Hello {
        Hello { instance: self.instance, losses: slot.lock().losses, body: (self.hello)() }
    }

    /// Creates the configuration of one dial.
    pub(crate) fn client(&self, crypto: quinn::crypto::rustls::QuicClientConfig) -> quinn::ClientConfig {
        let ids = self.first_ids.clone();
        let mut client = quinn::ClientConfig::new(Arc::new(crypto));
        client.transport_config(self.transport.clone());
        client.token_store(Arc::new(NoneTokenStore));
        client.initial_dst_cid_provider(Arc::new(move || {
            let mut id = [0; 20];
            ids.lock().unwrap_or_else(PoisonError::into_inner).fill_bytes(&mut id);
            ConnectionId::new(&id)
        }));
        client
    }

    pub(crate) fn slot(&self, fingerprint: Fingerprint) -> Option<Arc<Slot>> {
        self.slots.read().unwrap_or_else(PoisonError::into_inner).get(&fingerprint).cloned()
    }

    /// Returns every slot once.
    pub(crate) fn slots(&self) -> Vec<Arc<Slot>> {
        let slots = self.slots.read().unwrap_or_else(PoisonError::into_inner);
        let unique: BTreeMap<u64, Arc<Slot>> = slots.values().map(|slot| (slot.id, slot.clone())).collect();
        unique.into_values().collect()
    }

    /// Applies the peers of a roster: dials new ones, and closes the links of those that are gone.
    pub(crate) fn set_peers(self: &Arc<Self>, peers: Vec<Peer>, removed: BTreeMap<Fingerprint, Vec<u8>>) {
        // The pinned keys change first, so that a removed member cannot open a new link in the meantime.
        let members = peers.iter().flat_map(|peer| peer.fingerprints.iter().copied()).collect();
        let removed: BTreeMap<_, _> = removed
            .into_iter()
            .map(|(fingerprint, mut message)| {
                message.truncate(CLOSE_MESSAGE_BYTES_MAX);
                (fingerprint, Bytes::from(message))
            })
            .collect();
        self.pins.set(members, removed);

        // A peer keeps its slot, and so its link, as long as one of its keys stays the same.
        let mut index = self.slots.write().unwrap_or_else(PoisonError::into_inner);
        let old = std::mem::take(&mut *index);
        let mut kept = BTreeMap::new();
        for peer in peers.into_iter().filter(|peer| !peer.fingerprints.contains(&self.own)) {
            let known = peer.fingerprints.iter().find_map(|fingerprint| old.get(fingerprint));
            let slot = match known.filter(|slot| !kept.contains_key(&slot.id)) {
                Some(slot) => {
                    slot.change(|state| state.peer = peer.clone());
                    slot.clone()
                }
                None => self.make_slot(peer.clone()),
            };
            kept.insert(slot.id, peer.published);
            index.extend(peer.fingerprints.into_iter().map(|fingerprint| (fingerprint, slot.clone())));
        }
        drop(index);

        // A link can lose its key even if its slot stays, as after a key rotation.
        for slot in old.values() {
            if !kept.contains_key(&slot.id) {
                slot.change(|state| state.retired = true);
            }
            if let Some(link) = slot.live_link() {
                let standing = self.pins.standing(link.peer);
                self.close_unwelcome(&link, &standing);
            }
        }

        self.paths.set_peers(kept);
        self.update_known_addresses();
    }

    fn make_slot(self: &Arc<Self>, peer: Peer) -> Arc<Slot> {
        let id = self.slots_made.fetch_add(1, Ordering::Relaxed);
        let slot = Arc::new(Slot::new(id, peer, self.own, &self.dial_seed, Instant::now()));
        self.spawn(dial(self.clone(), slot.clone()));
        slot
    }

    /// Closes the link of a key that is no longer on the roster.
    fn close_unwelcome(&self, link: &Link, standing: &Standing) {
        match standing {
            Standing::Member => {}
            Standing::Removed(message) => link.close(CloseCode::Removed, message, "the member was removed"),
            Standing::Stranger => link.close(CloseCode::NotPinned, &[], "its key is no longer on the member list"),
        }
    }

    fn update_known_addresses(&self) {
        let mut known = BTreeSet::new();
        for slot in self.slots() {
            let state = slot.lock();
            known.extend(state.addresses().into_iter().map(canonical));
            known.extend(state.link.iter().map(|link| link.address));
        }
        *self.known.write().unwrap_or_else(PoisonError::into_inner) = known;
    }

    fn is_known(&self, address: SocketAddr) -> bool {
        self.known.read().unwrap_or_else(PoisonError::into_inner).contains(&address)
    }

    /// Ends every slot and closes the endpoint.
    pub(crate) fn stop(&self, code: CloseCode, message: &[u8]) {
        self.stopped.send_replace(true);
        for slot in self.slots() {
            slot.change(|state| state.retired = true);
            if let Some(link) = slot.live_link() {
                link.close(code, message, "this member is shutting down");
            }
        }
        self.endpoint.close(code.into(), &message[..message.len().min(CLOSE_MESSAGE_BYTES_MAX)]);
    }
}

/// A connection whose peer has sent its hello, before it becomes a link.
pub(crate) struct Agreed {
    pub(crate) connection: Connection,
    pub(crate) peer: Fingerprint,
    pub(crate) dialled: bool,
    pub(crate) hello: Hello,
    pub(crate) control: Control,
}

impl Inner {
    /// Makes a connection the link of its peer, after the end of the previous link was reported.
    ///
    /// The caller holds the slot's handshake lock. An acceptor answers the hello here, which admits the dialler.
    pub(crate) async fn establish(self: &Arc<Self>, slot: &Arc<Slot>, agreed: Agreed) {
        debug_assert!(slot.handshake.try_lock().is_err(), "the caller must hold the handshake lock");
        let Agreed { connection, peer, dialled, hello, mut control } = agreed;

        // A peer has one link at a time.
        let previous = slot.lock().link.clone();
        if let Some(previous) = previous {
            previous.close(CloseCode::Replaced, &[], "replaced by a newer connection from the same peer");
            previous.ended().await;
        }

        if !dialled {
            if answer(&mut control.0, &self.hello(slot)).await.is_err() {
                return;
            }
            trust(&connection);
        }

        // The roster may have changed during the handshake, so the key is checked again while the slot is locked.
        let address = canonical(connection.remote_address());
        let (link, outlets) = Link::new(connection, peer, address, dialled, hello.mark());
        let standing = slot.change(|state| {
            let standing = self.pins.standing(peer);
            let standing = if state.retired && standing == Standing::Member { Standing::Stranger } else { standing };
            if standing == Standing::Member {
                state.link_up(link.clone());
            }
            standing
        });
        if standing != Standing::Member {
            return self.close_unwelcome(&link, &standing);
        }
        self.rejected_callers().forget(address);
        self.paths.link_up(slot.id, peer, address, self.own < peer);
        self.update_known_addresses();

        // One task reports the start of the link, its frames and its end, so they arrive in that order.
        let (inner, slot) = (self.clone(), slot.clone());
        self.spawn(async move {
            inner.report(NetEvent::LinkUp { peer, address, hello: hello.body, dialled }).await;
            let Ending { reason, code, message, by_peer } =
                run(&link, outlets, control, &inner.events, inner.stall.as_ref()).await;
            inner.report(NetEvent::LinkDown { peer, reason, code, by_peer, close_message: message }).await;
            inner.paths.link_down(slot.id);
            // Only now may another connection become the link, so that its `LinkUp` comes after this `LinkDown`.
            slot.change(|state| {
                state.link = None;
                state.link_ended(link.age(), Instant::now());
            });
            link.set_ended();
        });
    }
}

/// Accepts callers until the endpoint is closed: known addresses at once, others as far as the limits allow.
async fn accept(inner: Arc<Inner>) {
    let mut gate = Gate {
        bucket: TokenBucket::new(STRANGERS_PER_SECOND, Instant::now()),
        strangers: Arc::new(Semaphore::new(STRANGER_HANDSHAKES_MAX)),
        known: BTreeMap::new(),
    };
    while let Some(incoming) = inner.endpoint.accept().await {
        let address = canonical(incoming.remote_address());
        let validated = incoming.remote_address_validated();
        match gate.admit(address, inner.is_known(address), validated, Instant::now()) {
            Admission::Enter(permit) => inner.spawn(accept_connection(inner.clone(), incoming, permit)),
            Admission::Retry => {
                // `retry` fails only if the address is validated already, and this one is not.
                let _ = incoming.retry();
            }
            Admission::Ignore => incoming.ignore(),
            Admission::Refuse => incoming.refuse(),
        }
    }
}

/// Limits how many handshakes run at once.
struct Gate {
    bucket: TokenBucket,
    strangers: Arc<Semaphore>,
    known: BTreeMap<SocketAddr, Arc<Semaphore>>,
}

/// How to answer a caller.
#[derive(Debug)]
enum Admission {
    /// Complete the handshake, and hold the permit until it ends.
    Enter(OwnedSemaphorePermit),
    /// Ask the caller to prove that it can be reached at its address. This costs one packet and no memory.
    Retry,
    /// Do not answer.
    Ignore,
    /// Answer that this member is busy.
    Refuse,
}

impl Gate {
    fn admit(&mut self, address: SocketAddr, known: bool, validated: bool, now: Instant) -> Admission {
        if known {
            self.known.retain(|_, permits| permits.available_permits() < KNOWN_HANDSHAKES_MAX);
            let permits = self.known.entry(address).or_insert_with(|| Arc::new(Semaphore::new(KNOWN_HANDSHAKES_MAX)));
            if let Ok(permit) = permits.clone().try_acquire_owned() {
                return Admission::Enter(permit);
            }
        }
        if !validated {
            return if self.bucket.take(now) { Admission::Retry } else { Admission::Ignore };
        }
        match self.strangers.clone().try_acquire_owned() {
            Ok(permit) => Admission::Enter(permit),
            Err(_) => Admission::Refuse,
        }
    }
}

/// Completes the handshake with a caller and passes the connection on by its protocol.
async fn accept_connection(inner: Arc<Inner>, incoming: Incoming, permit: OwnedSemaphorePermit) {
    let address = canonical(incoming.remote_address());
    let refused = |peer, reason: String| {
        inner.refused(RefusedPeer {
            peer,
            address,
            dialled: false,
            reason,
            code: None,
            close_message: vec![],
            suppressed: 0,
        });
    };

    // Each handshake has its own TLS configuration, which records the key that the caller presents.
    let (crypto, visit) = match inner.tls.server() {
        Ok(server) => server,
        Err(error) => return refused(None, format!("cannot set up TLS on this member: {error}")),
    };
    let mut config = inner.server.clone();
    config.crypto = Arc::new(crypto);
    let handshake = async { incoming.accept_with(Arc::new(config))?.await };
    let connection = match timeout(CONNECT_TIMEOUT, handshake).await {
        Ok(Ok(connection)) => connection,
        // The caller stops, or it reached this member at two addresses and keeps the other connection.
        Ok(Err(quinn::ConnectionError::ConnectionClosed(close))) if u64::from(close.error_code) == HUNG_UP => {
            return tracing::debug!(%address, "a peer closed its connection during the handshake");
        }
        Ok(Err(error)) => {
            if let Some(rejected) = rejected_key(&error)
                && visit.is_for_link()
            {
                let mismatch = KeyMismatch { address, direction: Direction::Incoming(visit.presented()), rejected };
                inner.rejected_callers().record(mismatch, Instant::now());
            }
            return refused(visit.presented(), refusal_reason(&error));
        }
        Err(_) => return refused(visit.presented(), "its handshake timed out after 2 s".into()),
    };
    drop(permit);

    // Any key may ask to join, but only the key of a member gets a link.
    match peer_of(&connection) {
        Some((peer, Protocol::Join)) => join::serve(&inner, connection, peer).await,
        Some((peer, Protocol::Member)) => match (inner.pins.standing(peer), inner.slot(peer)) {
            (Standing::Member, Some(slot)) => accept_member(&inner, &slot, connection, peer).await,
            (Standing::Removed(message), _) => {
                // R8: the peer may have been offline when it was removed.
                connection.close(CloseCode::Removed.into(), &message);
                refused(Some(peer), "it was removed from the collective, and has been notified".into());
            }
            _ => connection.close(CloseCode::NotPinned.into(), &[]),
        },
        None => connection.close(CloseCode::Protocol.into(), &[]),
    }
}

fn refusal_reason(error: &quinn::ConnectionError) -> String {
    match rejected_key(error) {
        Some(RejectedKey::Theirs) => "its key is not on the member list".into(),
        _ => Ending::of(error).reason,
    }
}

/// Waits for a member's hello and decides whether its connection becomes the link.
async fn accept_member(inner: &Arc<Inner>, slot: &Arc<Slot>, connection: Connection, peer: Fingerprint) {
    let (hello, control) = match timeout(HELLO_TIMEOUT, receive_hello(&connection)).await {
        Ok(Ok(received)) => received,
        // The peer dialled twice and dropped this connection, or its path broke. It will dial again.
        Ok(Err(error)) => return tracing::debug!(%peer, %error, "no hello"),
        Err(_) => return connection.close(CloseCode::Timeout.into(), b"no hello"),
    };

    // If both members dial at once, the one with the smaller fingerprint decides. It holds this connection until its
    // own dial has ended, or until the deadline.
    let deadline = Instant::now() + HOLD_TIMEOUT;
    let mut changed = slot.watch();
    loop {
        let guard = slot.handshake.lock().await;
        changed.borrow_and_update();
        if connection.close_reason().is_some() {
            return;
        }
        let current = slot.live_link().map(|link| link.mark);
        let dialling = slot.lock().dialling;
        match decide_incoming(inner.own < peer, current, hello.mark(), dialling, Instant::now() >= deadline) {
            Verdict::Take => {
                let agreed = Agreed { connection, peer, dialled: false, hello, control };
                return inner.establish(slot, agreed).await;
            }
            Verdict::Duplicate => return connection.close(CloseCode::Duplicate.into(), &[]),
            Verdict::Hold => drop(guard),
        }

        tokio::select! {
            biased;
            _ = connection.closed() => return,
            _ = changed.changed() => {}
            () = sleep_until(deadline) => {}
        }
    }
}

/// Returns an address with IPv4 peers in IPv4 form: a socket for both families shows them as `::ffff:a.b.c.d`.
pub(crate) fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn gate(now: Instant) -> Gate {
        let strangers = Arc::new(Semaphore::new(STRANGER_HANDSHAKES_MAX));
        Gate { bucket: TokenBucket::new(STRANGERS_PER_SECOND, now), strangers, known: BTreeMap::new() }
    }

    fn address(last: u8) -> SocketAddr {
        SocketAddr::from(([10, 0, 0, last], 7420))
    }

    #[test]
    fn a_known_address_is_admitted_during_a_flood_of_unknown_ones() {
        let now = Instant::now();
        let mut gate = gate(now);
        let mut retried = 0;
        for _ in 0..10_000 {
            match gate.admit(address(1), false, false, now) {
                Admission::Retry => retried += 1,
                Admission::Ignore => {}
                other => panic!("{other:?}"),
            }
        }
        assert_eq!(retried, STRANGERS_PER_SECOND);
        assert!(matches!(gate.admit(address(2), true, false, now), Admission::Enter(_)));
    }

    #[test]
    fn validated_unknown_addresses_are_admitted_eight_at_a_time() {
        let now = Instant::now();
        let mut gate = gate(now);
        let mut inside: Vec<_> =
            (0..STRANGER_HANDSHAKES_MAX).map(|_| gate.admit(address(1), false, true, now)).collect();
        assert!(inside.iter().all(|admission| matches!(admission, Admission::Enter(_))));
        assert!(matches!(gate.admit(address(1), false, true, now), Admission::Refuse));
        inside.pop();
        assert!(matches!(gate.admit(address(1), false, true, now), Admission::Enter(_)));
    }

    #[test]
    fn a_forged_known_address_soon_counts_as_unknown() {
        let now = Instant::now();
        let mut gate = gate(now);
        let inside: Vec<_> = (0..KNOWN_HANDSHAKES_MAX).map(|_| gate.admit(address(1), true, false, now)).collect();
        assert!(inside.iter().all(|admission| matches!(admission, Admission::Enter(_))));
        assert!(matches!(gate.admit(address(1), true, false, now), Admission::Retry));
        assert!(matches!(gate.admit(address(2), true, false, now), Admission::Enter(_)), "others are not affected");
        drop(inside);
        assert!(matches!(gate.admit(address(1), true, false, now), Admission::Enter(_)));
    }

    #[test]
    fn derived_endpoint_seeds_are_deterministic_and_the_reset_key_survives_a_restart() {
        let identity = Identity::generate(&[1; 32]).expect("identity");
        assert_eq!(EndpointSeeds::derive([1; 32]).cid_seed, EndpointSeeds::derive([1; 32]).cid_seed);
        let [one, two] = [(), ()].map(|()| EndpointSeeds::from_os(&identity).expect("seeds"));
        assert_eq!(one.reset_key, two.reset_key);
        assert_ne!(one.instance, two.instance);
    }
}
