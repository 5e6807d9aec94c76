//! The layer between QUIC and its socket that lets a link fail over from one network to another.
//!
//! ```text
//!   quinn ── knows the link by the address of its handshake, 10.1.0.2, and never by another
//!     │
//!   paths ── sends to the address that answers, and shows quinn what comes from there as from 10.1.0.2
//!     │
//!   socket ─┬─ 10.1.0.2
//!           └─ 10.2.0.2
//! ```
//!
//! Streams, frames in flight and leases are therefore not affected. `route.rs` chooses the address. Handshakes pass
//! unchanged, and a peer with one address needs no route. `source.rs` chooses the source address. Nothing here may call
//! a connection: quinn holds its lock.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, IoSliceMut};
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use collective_protocols::routes::Routes;
use collective_types::identity::Fingerprint;
use collective_types::roster::Timing;
use quinn::udp::{RecvMeta, Transmit};
use quinn::{AsyncUdpSocket, Runtime, UdpPoller};
use tokio::sync::Notify;

use super::endpoint::canonical;
use super::ids::{ID_BYTES, Id, SeededIds};
use super::limits::{ATTEMPTS_PER_LEASE, HEARTBEAT_INTERVAL, HEARTBEAT_PEERS, NON_LINK_LIFETIME};
use super::route::{Pace, Route};
use super::source::SourceAddresses;

/// The size in bytes of a heartbeat: a zero byte and a connection ID of the receiver. Every QUIC packet is longer.
const HEARTBEAT_BYTES: usize = 1 + ID_BYTES;
/// The bit of the first byte that marks the packets of a handshake.
const LONG_HEADER: u8 = 0x80;
/// How many connection IDs of a link are remembered. It uses two.
const IDS_MAX: usize = 8;
/// The shortest time between two reports of new ports. Each costs a handshake, and a source port can be forged.
const NEW_PORT_INTERVAL: Duration = Duration::from_millis(100);

/// The routes of all links, by the numbers of their slots.
pub(crate) struct Paths {
    table: Mutex<Table>,
    /// Notified when the table has a new port.
    has_new_port: Notify,
    runtime: Arc<dyn Runtime>,
    start: Instant,
}

impl Paths {
    pub(crate) fn new(ids: SeededIds, runtime: Arc<dyn Runtime>) -> Arc<Self> {
        Arc::new(Self {
            table: Mutex::new(Table::new(ids)),
            has_new_port: Notify::new(),
            start: runtime.now(),
            runtime,
        })
    }

    /// Returns a socket whose packets follow these routes.
    pub(crate) fn wrap(self: &Arc<Self>, inner: Arc<dyn AsyncUdpSocket>) -> Arc<dyn AsyncUdpSocket> {
        Arc::new(Routed { inner, paths: self.clone() })
    }

    /// Derives how long an address may take to answer from the length of a lease.
    pub(crate) fn set_lease(&self, lease: Duration) {
        self.lock().pace.attempt = lease / ATTEMPTS_PER_LEASE;
    }

    /// Sets the peers, each with the addresses that it publishes. R8: any other loses its route.
    pub(crate) fn set_peers(&self, published: BTreeMap<u64, Vec<SocketAddr>>) {
        let now = self.now();
        self.lock().set_peers(published, now);
    }

    /// Begins the route of a new link, at the address of its handshake.
    pub(crate) fn link_up(&self, slot: u64, peer: Fingerprint, address: SocketAddr, chooses: bool) {
        let now = self.now();
        self.lock().link_up(slot, peer, Route::new(canonical(address), chooses, now), now);
    }

    /// Ends the route of a link.
    pub(crate) fn link_down(&self, slot: u64) {
        let now = self.now();
        let mut table = self.lock();
        table.links.remove(&slot);
        table.index(now);
    }

    /// Returns the address to which the packets of a link go.
    pub(crate) fn in_use(&self, slot: u64) -> Option<SocketAddr> {
        self.lock().links.get(&slot).map(|link| link.route.in_use())
    }

    /// Returns the reachability of each address of the peers that have several.
    pub(crate) fn report(&self) -> Routes {
        let now = self.now();
        let table = self.lock();
        let links = table.links.values().filter(|link| link.route.has_choice());
        Routes {
            sign_interval: table.pace.heartbeat,
            links: links.map(|link| link.route.report(link.peer, now)).collect(),
        }
    }

    /// Waits until a packet for one of this member's connections comes from a new port of a linked host.
    pub(crate) async fn next_new_port(&self) -> SocketAddr {
        loop {
            self.has_new_port.notified().await;
            if let Some(address) = self.lock().new_port.take() {
                return address;
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, Table> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn now(&self) -> Duration {
        self.runtime.now().saturating_duration_since(self.start)
    }
}

/// A link with its route.
struct RoutedLink {
    peer: Fingerprint,
    route: Route,
    /// This member's connection IDs that the link's packets had, the newest last. A handshake shows only the first.
    ids: Vec<Id>,
}

/// The routing state of this layer. All addresses are in canonical form.
struct Table {
    own_ids: SeededIds,
    pace: Pace,
    published: BTreeMap<u64, Vec<SocketAddr>>,
    links: BTreeMap<u64, RoutedLink>,
    /// The slot of each address, for the routes that have several addresses.
    slots: BTreeMap<SocketAddr, u64>,
    sources: SourceAddresses,
    /// When a handshake packet was last sent to each address. QUIC may have another connection to that address.
    handshakes: BTreeMap<SocketAddr, Duration>,
    /// When expired entries are next removed from `handshakes`.
    tidy_at: Duration,
    /// The addresses of all routes.
    linked: BTreeSet<SocketAddr>,
    /// The new port that is yet to be dialed, and when the next one may be reported.
    new_port: Option<SocketAddr>,
    next_port_at: Duration,
}

impl Table {
    fn new(own_ids: SeededIds) -> Self {
        Self {
            own_ids,
            pace: Pace { attempt: Timing::LAN.lease() / ATTEMPTS_PER_LEASE, heartbeat: HEARTBEAT_INTERVAL },
            published: BTreeMap::new(),
            links: BTreeMap::new(),
            slots: BTreeMap::new(),
            sources: SourceAddresses::default(),
            handshakes: BTreeMap::new(),
            tidy_at: Duration::ZERO,
            linked: BTreeSet::new(),
            new_port: None,
            next_port_at: Duration::ZERO,
        }
    }

    fn set_peers(&mut self, published: BTreeMap<u64, Vec<SocketAddr>>, now: Duration) {
        let apart = published.len().div_ceil(HEARTBEAT_PEERS).max(1);
        self.pace.heartbeat = HEARTBEAT_INTERVAL * u32::try_from(apart).unwrap_or(u32::MAX);
        self.links.retain(|slot, _| published.contains_key(slot));
        self.published = published;
        self.index(now);
    }

    fn link_up(&mut self, slot: u64, peer: Fingerprint, route: Route, now: Duration) {
        self.links.insert(slot, RoutedLink { peer, route, ids: Vec::new() });
        self.index(now);
    }

    /// Assigns addresses to routes. An address that two members share, such as that of a container bridge, is ignored.
    fn index(&mut self, now: Duration) {
        let published = |slot: &u64| self.published.get(slot).into_iter().flatten().copied().map(canonical);
        let mut owners: BTreeMap<SocketAddr, Option<u64>> = BTreeMap::new();
        for (slot, link) in &self.links {
            for address in published(slot).chain([link.route.known_as()]) {
                owners.entry(address).or_insert(Some(*slot)).take_if(|owner| owner != slot);
            }
        }
        self.slots.clear();
        for (slot, link) in &mut self.links {
            let is_its_own = |address: &SocketAddr| owners.get(address) == Some(&Some(*slot));
            // If two links share an address, that address does not identify the link of a packet.
            let is_distinct = is_its_own(&link.route.known_as());
            let addresses: Vec<_> = published(slot).filter(|address| is_distinct && is_its_own(address)).collect();
            link.route.publish(&addresses, now);
            if link.route.has_choice() {
                self.slots.extend(link.route.addresses().map(|address| (address, *slot)));
            }
        }
        self.linked = self.links.values().flat_map(|link| link.route.addresses()).collect();
        self.sources.set_peers(self.linked.iter().copied());
    }

    /// Returns whether QUIC may have a connection to an address that is no link: a second dial, a join, or the next link
    /// after a restart of the peer.
    fn had_handshake(&self, address: SocketAddr, now: Duration) -> bool {
        self.handshakes.get(&address).is_some_and(|sent| now < *sent + NON_LINK_LIFETIME)
    }

    /// Notes whether a packet comes from a new port of a linked host, and returns that. QUIC discards such a packet.
    fn note_new_port(&mut self, from: SocketAddr, packet: &[u8], now: Duration) -> bool {
        if self.linked.contains(&from) || now < self.next_port_at || self.had_handshake(from, now) {
            return false;
        }
        let is_linked_host =
            self.linked.range(SocketAddr::new(from.ip(), 0)..).next().is_some_and(|it| it.ip() == from.ip());
        let is_new =
            is_linked_host && !is_heartbeat(packet) && short_id(packet).is_some_and(|id| self.own_ids.is_own(id));
        if is_new {
            self.new_port = Some(from);
            self.next_port_at = now + NEW_PORT_INTERVAL;
        }
        is_new
    }

    /// Returns where a packet goes instead of `to`, and which addresses get a heartbeat; none if it has no route.
    fn send(&mut self, to: SocketAddr, packet: &[u8], now: Duration) -> Option<(SocketAddr, Vec<SocketAddr>)> {
        if packet.first()? & LONG_HEADER != 0 {
            if now >= self.tidy_at {
                self.handshakes.retain(|_, sent| now < *sent + NON_LINK_LIFETIME);
                self.tidy_at = now + NON_LINK_LIFETIME;
            }
            self.handshakes.insert(to, now);
            return None;
        }
        let link = self.links.get_mut(self.slots.get(&to)?).filter(|link| link.route.known_as() == to)?;
        Some(link.route.target(self.pace, now))
    }

    /// Records the local address at which a packet arrived.
    fn learn_source(&mut self, from: SocketAddr, at: Option<IpAddr>, packet: &[u8]) {
        if let (Some(at), Some(id)) = (at, short_id(packet)) {
            self.sources.on_packet(from, at, is_heartbeat(packet), || self.own_ids.is_own(id));
        }
    }

    /// Notes a packet. Returns the address that quinn must see instead of `from`, if there is one.
    fn receive(&mut self, from: SocketAddr, packet: &[u8], now: Duration) -> Option<SocketAddr> {
        let id = short_id(packet)?;
        let slot = self.slots.get(&from)?;
        let had_handshake = self.had_handshake(from, now);
        let link = self.links.get_mut(slot)?;
        let known_as = link.route.known_as();
        let is_of_link = link.ids.contains(&id);
        let is_own = is_of_link || self.own_ids.is_own(id);

        // A heartbeat only shows that its path works. It never reaches quinn.
        if is_heartbeat(packet) {
            if is_own {
                link.route.on_heartbeat(from, self.pace, now);
            }
            return None;
        }

        // The packet may belong to another connection with that address, so quinn must see its real source.
        if !is_of_link && from != known_as && had_handshake {
            return None;
        }

        // A packet without a connection ID of this member changes no route. It may still be the reset of a peer that
        // restarted.
        if is_own {
            if !is_of_link {
                link.ids.push(id);
                link.ids.drain(..link.ids.len().saturating_sub(IDS_MAX));
            }
            link.route.hear(from, self.pace, now);
        }
        (known_as != from).then_some(known_as)
    }
}

/// Returns the receiver's connection ID in a packet that is not part of a handshake.
fn short_id(packet: &[u8]) -> Option<Id> {
    let (first, rest) = packet.split_first()?;
    if first & LONG_HEADER == 0 { rest.first_chunk().copied() } else { None }
}

fn is_heartbeat(packet: &[u8]) -> bool {
    packet.len() == HEARTBEAT_BYTES && packet[0] == 0
}

/// Converts a canonical address to the address family of `other`. A dual-stack socket needs `::ffff:a.b.c.d`.
fn in_form_of(address: SocketAddr, other: SocketAddr) -> SocketAddr {
    match address {
        SocketAddr::V4(four) if other.is_ipv6() => SocketAddr::from((four.ip().to_ipv6_mapped(), four.port())),
        _ => address,
    }
}

#[derive(derive_more::Debug)]
#[debug("Routed({inner:?})")]
struct Routed {
    inner: Arc<dyn AsyncUdpSocket>,
    paths: Arc<Paths>,
}

impl AsyncUdpSocket for Routed {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        self.inner.clone().create_io_poller()
    }

    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        let (known_as, now) = (transmit.destination, self.paths.now());
        let routed = self.paths.lock().send(canonical(known_as), transmit.contents, now);
        let Some(id) = short_id(transmit.contents) else { return self.inner.try_send(transmit) };
        let (target, signed) = routed.unwrap_or((canonical(known_as), Vec::new()));
        let to = |address: SocketAddr| {
            // QUIC's choice of a source address does not apply on another network.
            let is_known = address == canonical(known_as);
            let requested = if is_known { transmit.src_ip } else { None };
            let src_ip = self.paths.lock().sources.select(address, requested, now);
            let destination = if is_known { known_as } else { in_form_of(address, known_as) };
            Transmit { destination, src_ip, ..transmit.clone() }
        };
        let mut heartbeat = [0; HEARTBEAT_BYTES];
        heartbeat[1..].copy_from_slice(&id);
        // A socket for IPv4 alone cannot send to IPv6.
        for address in signed.into_iter().filter(|address| address.is_ipv4() || known_as.is_ipv6()) {
            // Losing a heartbeat is harmless.
            let _ =
                self.inner.try_send(&Transmit { contents: &heartbeat, ecn: None, segment_size: None, ..to(address) });
        }
        self.inner.try_send(&to(target))
    }

    fn poll_recv(
        &self,
        cx: &mut Context<'_>,
        bufs: &mut [IoSliceMut<'_>],
        meta: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        let count = ready!(self.inner.poll_recv(cx, bufs, meta))?;
        let now = self.paths.now();
        let mut table = self.paths.lock();
        for (buffer, meta) in bufs.iter().zip(meta).take(count) {
            // The kernel may coalesce several packets from one sender. The first one identifies their link.
            let packet = &buffer[..meta.stride.min(meta.len)];
            table.learn_source(canonical(meta.addr), meta.dst_ip, packet);
            if table.note_new_port(canonical(meta.addr), packet, now) {
                self.paths.has_new_port.notify_one();
            }

            // quinn sees the address under which it knows the link, and an empty packet in place of a heartbeat.
            if let Some(known_as) = table.receive(canonical(meta.addr), packet, now) {
                meta.addr = in_form_of(known_as, meta.addr);
            }
            if is_heartbeat(packet) {
                meta.len = 0;
            }
        }
        Poll::Ready(Ok(count))
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.inner.local_addr()
    }

    fn max_transmit_segments(&self) -> usize {
        self.inner.max_transmit_segments()
    }

    fn max_receive_segments(&self) -> usize {
        self.inner.max_receive_segments()
    }

    fn may_fragment(&self) -> bool {
        self.inner.may_fragment()
    }
}

#[cfg(test)]
mod tests {
    use quinn::ConnectionIdGenerator;

    use super::*;

    const NOW: Duration = Duration::from_secs(100);

    fn at(network: u8, host: u8) -> SocketAddr {
        SocketAddr::from(([10, network, 0, host], 7461))
    }

    /// Returns a table with a link that came up at the first of two addresses, and two packets with IDs of this member.
    fn linked() -> (Table, [Vec<u8>; 2]) {
        let mut ids = SeededIds::new([1; 32]);
        let mut table = Table::new(ids.clone());
        table.set_peers([(2, vec![at(1, 2), at(2, 2)])].into(), NOW);
        table.link_up(2, Fingerprint([2; 32]), Route::new(at(1, 2), false, NOW), NOW);
        (table, [(); 2].map(|()| [&[0x40][..], &ids.generate_cid()[..], &[7; 20]].concat()))
    }

    fn target(table: &mut Table, to: SocketAddr) -> Option<SocketAddr> {
        table.send(to, &[0x40; 30], NOW).map(|(target, _)| target)
    }

    #[test]
    fn quinn_sees_one_address_whichever_way_a_packet_comes() {
        let (mut table, [packet, _]) = linked();
        assert_eq!(table.receive(at(1, 2), &packet, NOW), None);
        assert_eq!(table.receive(at(2, 2), &packet, NOW), Some(at(1, 2)));
        assert_eq!(target(&mut table, at(1, 2)), Some(at(2, 2)));
        assert_eq!(table.receive(at(3, 2), &packet, NOW), None, "the peer does not publish it");
    }

    #[test]
    fn a_packet_without_an_id_of_this_member_changes_no_route() {
        let (mut table, _) = linked();
        assert_eq!(table.receive(at(2, 2), &[0x41; 40], NOW), Some(at(1, 2)), "it may be a reset");
        assert_eq!(table.receive(at(2, 2), &[0; HEARTBEAT_BYTES], NOW), None);
        assert_eq!(target(&mut table, at(1, 2)), Some(at(1, 2)));
        assert!(!table.links[&2].route.report(Fingerprint([2; 32]), NOW).addresses[1].was_heard);
        for length in 0..HEARTBEAT_BYTES {
            assert_eq!(table.receive(at(2, 2), &vec![0; length], NOW), None);
        }
    }

    #[test]
    fn a_second_connection_keeps_its_own_address() {
        let (mut table, [of_link, of_other]) = linked();
        table.receive(at(1, 2), &of_link, NOW);
        assert!(table.send(at(2, 2), &[0xc0; 1_200], NOW).is_none(), "a handshake passes unchanged");
        assert_eq!(table.receive(at(2, 2), &of_other, NOW), None);
        assert_eq!([target(&mut table, at(2, 2)), target(&mut table, at(1, 2))], [None, Some(at(1, 2))]);
        assert_eq!(table.receive(at(2, 2), &of_link, NOW), Some(at(1, 2)));
        assert_eq!(
            table.receive(at(2, 2), &of_other, NOW + NON_LINK_LIFETIME),
            Some(at(1, 2)),
            "no other lasts so long"
        );
    }

    #[test]
    fn an_address_that_two_members_publish_belongs_to_neither() {
        let (mut table, [packet, _]) = linked();
        let published = |host| vec![at(1, host), at(2, host), at(17, 1)];
        table.set_peers([(2, published(2)), (3, published(3))].into(), NOW);
        table.link_up(3, Fingerprint([3; 32]), Route::new(at(1, 3), false, NOW), NOW);
        assert_eq!(table.receive(at(17, 1), &packet, NOW), None);
        assert_eq!(table.receive(at(2, 3), &packet, NOW), Some(at(1, 3)));
    }

    #[test]
    fn a_member_that_is_off_the_roster_has_no_route() {
        // R8.
        let (mut table, [packet, _]) = linked();
        table.set_peers(BTreeMap::new(), NOW);
        assert_eq!((table.receive(at(2, 2), &packet, NOW), target(&mut table, at(1, 2))), (None, None));
    }

    #[test]
    fn heartbeats_are_less_frequent_with_many_members() {
        let (mut table, _) = linked();
        for (peers, seconds) in [(32, 5), (33, 10), (999, 160)] {
            table.set_peers((0..peers).map(|slot| (slot, Vec::new())).collect(), NOW);
            assert_eq!(table.pace.heartbeat, Duration::from_secs(seconds));
        }
    }

    #[test]
    fn an_address_gets_the_form_of_its_socket() {
        let both: SocketAddr = "[::ffff:10.1.0.2]:7461".parse().expect("an address");
        assert_eq!(in_form_of(at(2, 2), both).to_string(), "[::ffff:10.2.0.2]:7461");
        assert_eq!(in_form_of(at(2, 2), at(1, 2)), at(2, 2));
    }
}
