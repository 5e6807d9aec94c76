//! Simulated UDP. Datagrams between members may be delayed, lost, duplicated or blocked, and each is part of the trace
//! hash.

use std::collections::BTreeMap;
use std::io::{self, IoSliceMut};
use std::net::{Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, Waker};

use collective_config::QUIC_PORT;
use quinn::udp::{EcnCodepoint, RecvMeta, Transmit};
use quinn::{AsyncUdpSocket, UdpPoller};
use tokio::time::{Sleep, sleep_until};

use super::cluster::{Cluster, State};
use crate::datagram::{Datagrams, Fate};
use crate::fault::Network;
use crate::mix::Mix;
use crate::runner::View as _;

/// The first byte of the addresses on each network.
const FIRST_BYTES: [u8; 2] = [10, 100];
/// How many bits the addresses of one network share.
pub(super) const PREFIX_BITS: u8 = 16;

/// Returns the address of a member on the first network.
///
/// All addresses change when the machines are renumbered; `moves` counts how often that happened.
pub(super) fn address(member: usize, moves: u8) -> SocketAddr {
    address_on(Network::A, member, moves)
}

/// Returns the address of a member on a network.
pub(super) fn address_on(network: Network, member: usize, moves: u8) -> SocketAddr {
    let number = member + 1;
    SocketAddr::from(([FIRST_BYTES[network as usize], moves, (number >> 8) as u8, number as u8], QUIC_PORT))
}

/// Returns the member with that address, and the network.
pub(super) fn member_at(address: SocketAddr, moves: u8) -> Option<(usize, Network)> {
    let SocketAddr::V4(address) = address else { return None };
    let [first, now, high, low] = address.ip().octets();
    let network = Network::BOTH.into_iter().find(|network| FIRST_BYTES[*network as usize] == first && now == moves)?;
    Some(((usize::from(high) << 8 | usize::from(low)).checked_sub(1)?, network))
}

/// One datagram in transit.
#[derive(Debug)]
struct Datagram {
    from: usize,
    network: Network,
    bytes: Box<[u8]>,
    ecn: Option<EcnCodepoint>,
}

/// The datagrams in transit to one member.
#[derive(Debug, Default)]
struct Inbox {
    /// The number of the open socket. Other sockets of this member can neither send nor receive.
    socket: u64,
    datagrams: BTreeMap<(u64, u64), Datagram>,
    waker: Option<Waker>,
}

/// All datagrams in transit.
#[derive(Debug)]
pub(super) struct Wire {
    inboxes: Vec<Inbox>,
    count: u64,
    sockets: u64,
    datagrams: Datagrams,
}

impl Wire {
    pub(super) fn new(members: usize, mix: Mix) -> Self {
        let inboxes = (0..members).map(|_| Inbox::default()).collect();
        Self { inboxes, count: 0, sockets: 0, datagrams: Datagrams::new(mix) }
    }

    /// Opens a socket for a member, which replaces the previous one.
    fn open(&mut self, member: usize) -> u64 {
        self.sockets += 1;
        self.inboxes[member].socket = self.sockets;
        self.sockets
    }

    /// Closes a member's socket.
    pub(super) fn close(&mut self, member: usize) {
        self.inboxes[member].socket = 0;
        self.inboxes[member].waker = None;
    }

    fn put(&mut self, to: usize, due: u64, datagram: Datagram) {
        self.count += 1;
        let inbox = &mut self.inboxes[to];
        let is_first = inbox.datagrams.first_key_value().is_none_or(|((first, _), _)| due < *first);
        inbox.datagrams.insert((due, self.count), datagram);
        if is_first && let Some(waker) = inbox.waker.take() {
            waker.wake();
        }
    }

    /// Removes and returns the next datagram that has arrived. Otherwise returns when the next one will arrive.
    fn take(&mut self, to: usize, now: u64) -> Result<Datagram, Option<u64>> {
        let inbox = &mut self.inboxes[to];
        match inbox.datagrams.first_entry() {
            Some(first) if first.key().0 <= now => Ok(first.remove()),
            Some(first) => Err(Some(first.key().0)),
            None => Err(None),
        }
    }

    /// Drops the datagrams that arrived while the socket was closed.
    fn forget_until(&mut self, member: usize, now: u64) {
        let later = self.inboxes[member].datagrams.split_off(&(now, 0));
        self.inboxes[member].datagrams = later;
    }
}

/// One end of the simulated network, in the form that quinn uses.
#[derive(Debug)]
pub(super) struct Socket {
    cluster: Arc<Cluster>,
    member: usize,
    number: u64,
    timer: Mutex<Pin<Box<Sleep>>>,
}

impl Socket {
    /// Opens a member's socket.
    pub(super) fn open(cluster: &Arc<Cluster>, member: usize) -> Arc<Self> {
        let mut state = cluster.lock();
        let now = state.time();
        state.wire.forget_until(member, now);
        let number = state.wire.open(member);
        let timer = Mutex::new(Box::pin(sleep_until(tokio::time::Instant::now())));
        Arc::new(Self { cluster: cluster.clone(), member, number, timer })
    }
}

impl State {
    /// Returns the address on which a member listens: all of its own if there are two networks.
    pub(super) fn listen(&self, member: usize) -> SocketAddr {
        if self.has_two_networks { (Ipv4Addr::UNSPECIFIED, QUIC_PORT).into() } else { address(member, self.moves) }
    }

    /// Sends a datagram. Returns what happened to it.
    fn send(&mut self, to: usize, datagram: Datagram) -> Fate {
        let Datagram { from, network, bytes, ecn } = datagram;
        let now = self.time();
        if self.wire.inboxes.get(to).is_none_or(|inbox| inbox.socket == 0) {
            return Fate::Nowhere;
        }
        let weather = (&self.run.active, self.run.usual);
        let (fate, arrives) = self.wire.datagrams.carry(weather, network, (from, to), bytes, now);
        for (late, bytes) in arrives {
            self.wire.put(to, now + late, Datagram { from, network, bytes, ecn });
        }
        fate
    }
}

impl AsyncUdpSocket for Socket {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Box::pin(AlwaysWritable)
    }

    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        let mut state = self.cluster.lock();
        if state.wire.inboxes[self.member].socket != self.number {
            return Ok(());
        }
        let (to, network) = member_at(transmit.destination, state.moves).unwrap_or((usize::MAX, Network::A));
        state.trace(self.member, &(to as u64).to_le_bytes(), transmit.contents);
        let datagram = Datagram { from: self.member, network, bytes: transmit.contents.into(), ecn: transmit.ecn };
        let fate = state.send(to, datagram);
        state.count(fate.word());
        Ok(())
    }

    fn poll_recv(
        &self,
        cx: &mut Context<'_>,
        buffers: &mut [IoSliceMut<'_>],
        metas: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        let mut state = self.cluster.lock();
        if state.wire.inboxes[self.member].socket != self.number {
            return Poll::Pending;
        }
        let now = state.time();
        let mut taken = 0;
        while taken < buffers.len().min(metas.len()) {
            match state.wire.take(self.member, now) {
                Ok(datagram) if state.active.passes_on(datagram.network, datagram.from, self.member, now) => {
                    let length = datagram.bytes.len().min(buffers[taken].len());
                    buffers[taken][..length].copy_from_slice(&datagram.bytes[..length]);
                    let (addr, ecn) = (address_on(datagram.network, datagram.from, state.moves), datagram.ecn);
                    metas[taken] = RecvMeta { addr, len: length, stride: length, ecn, ..RecvMeta::default() };
                    taken += 1;
                }
                // The connection was cut while the datagram was in transit.
                Ok(_) => state.count(Fate::Cut.word()),
                Err(_) if taken > 0 => break,
                Err(next) => {
                    state.wire.inboxes[self.member].waker = Some(cx.waker().clone());
                    let Some(next) = next else { return Poll::Pending };
                    let due = state.moment(next);
                    let mut timer = self.timer.lock().unwrap_or_else(PoisonError::into_inner);
                    timer.as_mut().reset(due);
                    if timer.as_mut().poll(cx).is_pending() {
                        return Poll::Pending;
                    }
                }
            }
        }
        Poll::Ready(Ok(taken))
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.cluster.lock().listen(self.member))
    }

    fn may_fragment(&self) -> bool {
        false
    }
}

/// Simulated sockets can always send.
#[derive(Debug)]
struct AlwaysWritable;

impl UdpPoller for AlwaysWritable {
    fn poll_writable(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}
