//! Outgoing connections: dials every peer that has no link at all its addresses, for as long as it is on the roster.

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

use collective_protocols::key_mismatch::{Direction, KeyMismatch, RejectedKey};
use collective_types::identity::Fingerprint;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use quinn::{ClientConfig, ConnectError, Connection, ConnectionError};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::endpoint::{Agreed, Inner, canonical};
use super::frames::FrameError;
use super::limits::{
    ADDRESS_STAGGER, ADDRESSES_MAX, CONNECT_TIMEOUT, HELLO_TIMEOUT, RELINK_SILENCE, SEED_PAUSE_FIRST, SEED_PAUSE_MAX,
};
use super::link::{Ending, send_hello};
use super::mismatches::rejected_key;
use super::peer_state::Slot;
use super::tls::{Protocol, SERVER_NAME, Standing, peer_of};
use super::{CloseCode, DialError, NetEvent, RefusedPeer, look_up};

/// Dials one peer whenever it has no link, until its slot is retired.
pub(crate) async fn dial(inner: Arc<Inner>, slot: Arc<Slot>) {
    let mut changed = slot.watch();
    loop {
        // The state is marked as seen before it is read, so that any later change ends the waits below.
        changed.borrow_and_update();
        let due = {
            let state = slot.lock();
            if state.retired {
                return;
            }
            let reachable = !state.addresses().is_empty() || !state.peer.names.is_empty();
            let wanted = state.link.is_none() && reachable;
            wanted.then(|| if state.dial_at_once { Instant::now() } else { state.next_dial })
        };

        match due {
            Some(due) if due <= Instant::now() => attempt(&inner, &slot).await,
            Some(due) => tokio::select! {
                biased;
                _ = changed.changed() => {}
                () = sleep_until(due) => {}
            },
            None => {
                // The slot is held here, so its sender still exists.
                let _ = changed.changed().await;
            }
        }
    }
}

/// Why a dial did not lead to a link.
enum Failure {
    /// The peer has a link to us, or our own side accepted one meanwhile. There is nothing to report.
    Superseded,
    /// No server was reached, or only one with another key.
    Unreachable(DialError),
    /// The peer was reached and refused the connection.
    Refused(SocketAddr, Ending),
}

/// An address at which a dial failed because of a key.
struct Rejection {
    address: SocketAddr,
    rejected: RejectedKey,
    /// Whether another member has answered, or this one. The address has then moved, which says nothing about the peer.
    is_other_member: bool,
}

type Rejections = Vec<Rejection>;

/// Dials a peer once, records the result in its slot, and reports a failure.
async fn attempt(inner: &Arc<Inner>, slot: &Arc<Slot>) {
    slot.change(|state| {
        state.dialling = true;
        state.dial_at_once = false;
    });
    let mut rejections = Rejections::new();
    let result = dial_and_link(inner, slot, &mut rejections).await;

    // If another key answers at its address, two members may have exchanged their addresses.
    let taken: Vec<_> =
        rejections.iter().filter(|it| it.rejected == RejectedKey::Theirs).map(|it| it.address).collect();
    if !taken.is_empty() {
        search_exchanged(inner, taken);
    }

    // A failure lengthens the back-off. An unreachable peer is reported only when the reason changes.
    let now = Instant::now();
    let event = slot.change(|state| {
        state.dialling = false;
        let peer = state.peer.fingerprints.first().copied();
        if let Some(key) = peer
            && state.link.is_none()
        {
            let mismatch = |Rejection { address, rejected, .. }| KeyMismatch {
                address,
                direction: Direction::Outgoing(key),
                rejected,
            };
            state.mismatches = rejections.into_iter().filter(|it| !it.is_other_member).map(mismatch).collect();
        }
        match result {
            Ok(()) => None,
            Err(Failure::Superseded) => {
                state.dial_failed(None, now);
                None
            }
            Err(Failure::Unreachable(error)) => {
                let is_new = state.dial_failed(Some(error.clone()), now);
                let lasts = state.trouble_lasts;
                if is_new { peer.map(|peer| NetEvent::Unreachable { peer, error, lasts }) } else { None }
            }
            Err(Failure::Refused(address, Ending { reason, code, message, .. })) => {
                state.dial_failed(Some(DialError { address: Some(address), reason: reason.clone() }), now);
                // Reported each time, so that a removed member learns of it. The back-off limits how often it dials.
                let refusal =
                    RefusedPeer { peer, address, dialled: true, reason, code, close_message: message, suppressed: 0 };
                Some(NetEvent::Refused(refusal))
            }
        }
    });

    // Reporting may wait, so it happens after the slot is unlocked.
    if let Some(event) = event {
        inner.report(event).await;
    }
}

/// Connects to a peer and makes the connection their link.
async fn dial_and_link(inner: &Arc<Inner>, slot: &Arc<Slot>, rejections: &mut Rejections) -> Result<(), Failure> {
    let connection = dial_addresses(inner, slot, rejections).await?;
    // The peer was found, so the servers at its other addresses do not matter.
    rejections.clear();
    let result = exchange_hellos(inner, slot, connection.clone()).await;
    // In TLS 1.3, the server checks the client's key after the client has finished its handshake.
    if let Some(rejected) = connection.close_reason().as_ref().and_then(rejected_key) {
        rejections.push(Rejection {
            address: canonical(connection.remote_address()),
            rejected,
            is_other_member: false,
        });
    }
    result
}

/// Offers a connection that this side dialled to the peer as their link.
async fn exchange_hellos(inner: &Arc<Inner>, slot: &Arc<Slot>, connection: Connection) -> Result<(), Failure> {
    let address = canonical(connection.remote_address());
    let (peer, protocol) = peer_of(&connection).ok_or(Failure::Superseded)?;
    if protocol != Protocol::Member {
        return Err(Failure::Superseded);
    }

    // The deciding member offers a connection only while it has no link, and only one at a time.
    let guard = if inner.own < peer { Some(slot.handshake.lock().await) } else { None };
    if slot.live_link().is_some() {
        connection.close(CloseCode::Duplicate.into(), &[]);
        return Err(Failure::Superseded);
    }

    // Only the answer to the hello shows that the peer has accepted the connection.
    let hello = inner.hello(slot);
    let (hello, control) = match timeout(HELLO_TIMEOUT, send_hello(&connection, &hello)).await {
        Ok(Ok(answered)) => answered,
        Ok(Err(error)) => return Err(hello_failure(&connection, address, error)),
        Err(_) => {
            connection.close(CloseCode::Timeout.into(), b"no hello");
            let reason = "the peer accepted the connection but did not respond within 3 s".into();
            return Err(Failure::Unreachable(DialError { address: Some(address), reason }));
        }
    };

    // The other member takes the lock only now. While it waited for the answer, it had to be free to accept the
    // deciding member's connection instead.
    let _guard = match guard {
        Some(guard) => guard,
        None => slot.handshake.lock().await,
    };
    if connection.close_reason().is_some() {
        return Err(Failure::Superseded);
    }
    inner.establish(slot, Agreed { connection, peer, dialled: true, hello, control }).await;
    Ok(())
}

/// Returns why the peer did not answer a hello.
fn hello_failure(connection: &Connection, address: SocketAddr, error: FrameError) -> Failure {
    match (connection.close_reason(), error) {
        (Some(error), _) | (None, FrameError::Lost(error)) => match Ending::of(&error) {
            Ending { code: Some(code), .. } if CloseCode::is_benign(code) => Failure::Superseded,
            ending => Failure::Refused(address, ending),
        },
        (None, error) => {
            connection.close(CloseCode::Protocol.into(), &[]);
            Failure::Unreachable(DialError { address: Some(address), reason: error.to_string() })
        }
    }
}

/// Dials all addresses of a peer, each a little after the previous one, until one answers with the right key.
async fn dial_addresses(
    inner: &Arc<Inner>,
    slot: &Arc<Slot>,
    rejections: &mut Rejections,
) -> Result<Connection, Failure> {
    let failed = |address, reason: String| Failure::Unreachable(DialError { address, reason });
    let mut changed = slot.watch();
    let (peer, addresses) = {
        let state = slot.lock();
        (state.peer.clone(), state.addresses())
    };
    let dial = |position, address| dial_member(inner, &peer.fingerprints, position, address);

    let mut last_failed = None;
    let mut problems = Vec::new();
    let mut tried = addresses.clone();
    let mut dials: FuturesUnordered<_> =
        (0u32..).zip(addresses).map(|(position, address)| dial(position, address)).collect();
    // Names are resolved meanwhile, so that a silent name server does not delay peers whose address has not changed.
    let mut names: FuturesUnordered<_> = peer.names.iter().map(|name| look_up(&inner.resolver, name)).collect();

    // The first connection wins, and dropping the other dials cancels them.
    while !dials.is_empty() || !names.is_empty() {
        tokio::select! {
            biased;
            _ = changed.changed() => {
                let state = slot.lock();
                if state.retired || state.link.is_some() || state.peer != peer {
                    return Err(Failure::Superseded);
                }
            }
            Some(found) = names.next(), if !names.is_empty() => match found {
                Ok(found) => {
                    let new = found.into_iter().filter(|address| !tried.contains(address)).collect::<Vec<_>>();
                    for (position, address) in (0u32..).zip(new.into_iter().take(ADDRESSES_MAX)) {
                        tried.push(address);
                        dials.push(dial(position, address));
                    }
                }
                Err(reason) => problems.push(reason),
            },
            Some((address, result, presented)) = dials.next(), if !dials.is_empty() => match result {
                Ok(connection) => return Ok(connection),
                Err(ConnectFailure { reason, rejected }) => {
                    if let Some(rejected) = rejected {
                        let is_other_member =
                            presented.is_some_and(|key| is_other_member(inner, &peer.fingerprints, key));
                        rejections.push(Rejection { address: canonical(address), rejected, is_other_member });
                    }
                    problems.push(format!("{address}: {reason}"));
                    last_failed = Some(address);
                }
            }
        }
    }

    // Sorted, so that the same problems always give the same text.
    problems.sort_unstable();
    let reason = if problems.is_empty() { "no address is known for it".to_owned() } else { problems.join("; ") };
    Err(failed(last_failed, reason))
}

/// Dials one address of the member with these keys. Also returns the key that has answered there.
async fn dial_member(
    inner: &Inner,
    keys: &[Fingerprint],
    position: u32,
    address: SocketAddr,
) -> (SocketAddr, Result<Connection, ConnectFailure>, Option<Fingerprint>) {
    let presented = Arc::new(OnceLock::new());
    let result = match inner.tls.member_client(keys.to_vec(), Arc::clone(&presented)) {
        Ok(crypto) => dial_address(inner, &inner.client(crypto), position, address).await.1,
        Err(error) => Err(error.to_string().as_str().into()),
    };
    (address, result, presented.get().copied())
}

/// Returns whether a key belongs to this member, or to another one than that with the `expected` keys.
fn is_other_member(inner: &Inner, expected: &[Fingerprint], key: Fingerprint) -> bool {
    !expected.contains(&key) && (key == inner.own || inner.pins.standing(key) == Standing::Member)
}

/// Dials the seed addresses repeatedly while any member has no link. This finds members even if all of their last known
/// addresses have changed.
pub(crate) async fn dial_seeds_loop(inner: Arc<Inner>, seeds: Vec<String>) {
    let mut stopped = inner.stopped.subscribe();
    let mut pause = SEED_PAUSE_FIRST;
    let mut logged = String::new();
    loop {
        tokio::select! {
            biased;
            _ = stopped.wait_for(|stopped| *stopped) => return,
            () = sleep(pause) => {}
        }
        pause = (pause * 2).min(SEED_PAUSE_MAX);

        // While every peer has a link, there is nobody to find.
        let slots = inner.slots();
        let links: Vec<_> = slots.iter().filter_map(|slot| slot.live_link()).collect();
        if links.len() == slots.len() {
            pause = SEED_PAUSE_MAX;
            continue;
        }

        // Any member may answer at a seed address that no link uses.
        let (addresses, mut problems) = resolve(&inner, &seeds).await;
        let is_free = |address: &SocketAddr| links.iter().all(|link| link.address != canonical(*address));
        let Some(client) = client_for_any_member(&inner) else { continue };
        let mut dials: FuturesUnordered<_> = (0u32..)
            .zip(addresses.into_iter().filter(is_free))
            .map(|(position, address)| dial_address(&inner, &client, position, address))
            .collect();
        while let Some((address, result)) = dials.next().await {
            match result {
                Ok(connection) => offer(&inner, connection).await,
                // This is a member of another collective, or this member itself, which is usually among its own seeds.
                Err(ConnectFailure { rejected: Some(RejectedKey::Theirs), .. }) => {}
                Err(ConnectFailure { reason, .. }) => problems.push(format!("{address}: {reason}")),
            }
        }

        // Failures matter only to a member without any link, and are logged once.
        problems.sort_unstable();
        let problems = problems.join("; ");
        if links.is_empty() && problems != logged {
            tracing::info!(seeds = seeds.join(","), problems, "no other member found at the seed addresses yet");
            logged = problems;
        }
    }
}

/// Returns the configuration of a dial that accepts every key on the roster.
fn client_for_any_member(inner: &Inner) -> Option<ClientConfig> {
    let keys = inner.slots().iter().flat_map(|slot| slot.lock().peer.fingerprints.clone()).collect();
    Some(inner.client(inner.tls.member_client(keys, Arc::default()).ok()?))
}

/// Connects to whichever member has an address, unless a link already uses it.
async fn dial_any_member(inner: &Inner, address: SocketAddr) -> Option<Connection> {
    if inner.slots().iter().filter_map(|slot| slot.live_link()).any(|link| link.address == canonical(address)) {
        return None;
    }
    dial_address(inner, &client_for_any_member(inner)?, 0, address).await.1.ok()
}

/// Looks for members at addresses where another key has answered, and at those that members have left. After an exchange,
/// the missing member has the former address of one that is already linked.
fn search_exchanged(inner: &Arc<Inner>, mut addresses: Vec<SocketAddr>) {
    for slot in inner.slots() {
        let state = slot.lock();
        let Some(link) = &state.link else { continue };
        let former = state.addresses().into_iter().filter(|address| !state.peer.published.contains(address));
        addresses.extend(former.filter(|address| canonical(*address) != link.address));
    }
    for address in addresses.into_iter().take(ADDRESSES_MAX) {
        inner.spawn(link_to_any_member(inner.clone(), address));
    }
}

async fn link_to_any_member(inner: Arc<Inner>, address: SocketAddr) {
    if let Some(connection) = dial_any_member(&inner, address).await {
        offer(&inner, connection).await;
    }
}

/// Replaces the links of peers whose packets come from a new port, as they do after a NAT has changed its mapping.
pub(crate) async fn follow_new_ports(inner: Arc<Inner>) {
    let mut stopped = inner.stopped.subscribe();
    loop {
        let address = tokio::select! {
            biased;
            _ = stopped.wait_for(|stopped| *stopped) => return,
            address = inner.paths.next_new_port() => address,
        };
        inner.spawn(relink(inner.clone(), address));
    }
}

/// Moves a link to an address at which its peer proves its key, unless the link still works.
async fn relink(inner: Arc<Inner>, address: SocketAddr) {
    let Some(connection) = dial_any_member(&inner, address).await else { return };
    if let Some(link) = peer_of(&connection).and_then(|(peer, _)| inner.slot(peer)?.live_link()) {
        let received = link.connection.stats().udp_rx.datagrams;
        sleep(RELINK_SILENCE).await;
        if link.address != address && link.connection.stats().udp_rx.datagrams == received {
            link.close(CloseCode::Replaced, &[], "the peer's port has changed");
            link.ended().await;
        }
    }
    offer(&inner, connection).await;
}

/// Makes a connection the link of the member that answered, if it has none.
async fn offer(inner: &Arc<Inner>, connection: Connection) {
    let slot = peer_of(&connection).and_then(|(peer, _)| inner.slot(peer));
    let Some(slot) = slot else { return connection.close(CloseCode::Duplicate.into(), &[]) };
    if let Err(Failure::Refused(address, Ending { reason, code, message, .. })) =
        exchange_hellos(inner, &slot, connection).await
    {
        let peer = slot.lock().peer.fingerprints.first().copied();
        let refusal = RefusedPeer { peer, address, dialled: true, reason, code, close_message: message, suppressed: 0 };
        inner.report(NetEvent::Refused(refusal)).await;
    }
}

/// Returns the addresses of host names, which are resolved again each time. Also returns what went wrong.
pub(crate) async fn resolve(inner: &Inner, names: &[String]) -> (Vec<SocketAddr>, Vec<String>) {
    let (mut addresses, mut problems) = (Vec::new(), Vec::new());
    for name in names {
        match look_up(&inner.resolver, name).await {
            Ok(found) => addresses.extend(found),
            Err(reason) => problems.push(reason),
        }
    }
    let mut unique: Vec<SocketAddr> = Vec::new();
    for address in addresses {
        if !unique.contains(&address) {
            unique.push(address);
        }
    }
    unique.truncate(ADDRESSES_MAX);
    (unique, problems)
}

/// Why there is no connection to an address.
pub(crate) struct ConnectFailure {
    pub(crate) reason: String,
    /// Whose key was rejected, if that is the reason.
    pub(crate) rejected: Option<RejectedKey>,
}

impl From<&str> for ConnectFailure {
    fn from(reason: &str) -> Self {
        Self { reason: reason.to_owned(), rejected: None }
    }
}

/// Dials one address when its turn comes.
pub(crate) async fn dial_address(
    inner: &Inner,
    client: &ClientConfig,
    position: u32,
    address: SocketAddr,
) -> (SocketAddr, Result<Connection, ConnectFailure>) {
    sleep(ADDRESS_STAGGER * position).await;
    let result = async {
        let connecting =
            inner.endpoint.connect_with(client.clone(), address, SERVER_NAME).map_err(|error| match error {
                ConnectError::InvalidRemoteAddress(_) => {
                    "cannot connect to an IPv6 address: this member listens on IPv4 only".into()
                }
                error => ConnectFailure { reason: error.to_string(), rejected: None },
            })?;
        match timeout(CONNECT_TIMEOUT, connecting).await {
            Ok(Ok(connection)) => Ok(connection),
            Err(_) | Ok(Err(ConnectionError::TimedOut)) => Err("no response within 2 s".into()),
            Ok(Err(error)) => Err(ConnectFailure { reason: Ending::of(&error).reason, rejected: rejected_key(&error) }),
        }
    };
    (address, result.await)
}
