//! Combines the UDP sockets of a member that listens on several addresses into the one socket that QUIC uses.
//!
//! If one of the addresses is IPv6, the set behaves like a dual-stack socket: IPv4 addresses appear mapped to IPv6.

use std::collections::BTreeMap;
use std::io::{self, IoSliceMut};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use quinn::udp::{RecvMeta, Transmit};
use quinn::{AsyncUdpSocket, UdpPoller};

use super::NetConfig;

/// How long the kernel's choice of a source address is cached.
const ROUTE_TTL: Duration = Duration::from_secs(1);

impl NetConfig {
    /// Adds sockets, each of which is bound to another address.
    ///
    /// # Errors
    /// When a socket cannot be used.
    pub fn add_sockets(&mut self, others: Vec<UdpSocket>) -> io::Result<()> {
        if others.is_empty() {
            return Ok(());
        }
        let mut sockets = vec![(self.socket.local_addr()?, self.socket.clone())];
        for socket in others {
            sockets.push((socket.local_addr()?, self.runtime.wrap_udp_socket(socket)?));
        }
        let local = sockets.iter().find(|(address, _)| address.is_ipv6()).unwrap_or(&sockets[0]).0;
        let routes = Mutex::new(Routes { sources: BTreeMap::new(), since: Instant::now() });
        self.socket = Arc::new(SocketSet { sockets, local, routes, next_socket: AtomicUsize::new(0) });
        Ok(())
    }
}

#[derive(Debug)]
struct SocketSet {
    sockets: Vec<(SocketAddr, Arc<dyn AsyncUdpSocket>)>,
    /// The address that QUIC sees. It only sends to IPv6 peers if this is an IPv6 address.
    local: SocketAddr,
    routes: Mutex<Routes>,
    /// The socket that is read first. It rotates, so that a busy one cannot starve the others.
    next_socket: AtomicUsize,
}

/// The source address that the kernel's routing table gives for each recent destination.
#[derive(Debug)]
struct Routes {
    sources: BTreeMap<SocketAddr, Option<IpAddr>>,
    since: Instant,
}

impl Routes {
    fn source_for(&mut self, to: SocketAddr) -> Option<IpAddr> {
        if self.since.elapsed() >= ROUTE_TTL {
            *self = Self { sources: BTreeMap::new(), since: Instant::now() };
        }
        *self.sources.entry(to).or_insert_with(|| {
            let any: IpAddr = if to.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
            // Connecting a UDP socket looks up the route and sends nothing.
            let socket = UdpSocket::bind((any, 0)).ok()?;
            socket.connect(to).ok()?;
            Some(socket.local_addr().ok()?.ip())
        })
    }
}

impl SocketSet {
    /// Returns the socket with the requested source address, or else the one closest to the kernel's choice.
    fn socket_for(&self, to: SocketAddr, requested: Option<IpAddr>) -> Option<&dyn AsyncUdpSocket> {
        let routed = || self.routes.lock().unwrap_or_else(PoisonError::into_inner).source_for(to);
        let source = mapped(requested.or_else(routed).unwrap_or(to.ip()));
        let of_family = self.sockets.iter().filter(|(address, _)| address.is_ipv4() == to.is_ipv4());
        let (_, closest) = of_family.min_by_key(|(address, _)| mapped(address.ip()).to_bits() ^ source.to_bits())?;
        Some(closest.as_ref())
    }
}

fn mapped(ip: IpAddr) -> Ipv6Addr {
    match ip {
        IpAddr::V4(ip) => ip.to_ipv6_mapped(),
        IpAddr::V6(ip) => ip,
    }
}

impl AsyncUdpSocket for SocketSet {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Box::pin(AnyWritable(self.sockets.iter().map(|(_, socket)| socket.clone().create_io_poller()).collect()))
    }

    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        let mut destination = transmit.destination;
        destination.set_ip(destination.ip().to_canonical());
        let Some(socket) = self.socket_for(destination, transmit.src_ip) else { return Ok(()) };
        match socket.try_send(&Transmit { destination, src_ip: None, ..*transmit }) {
            // Waiting for a congested network would stall the others. QUIC retransmits the packet.
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(()),
            sent => sent,
        }
    }

    fn poll_recv(
        &self,
        cx: &mut Context<'_>,
        bufs: &mut [IoSliceMut<'_>],
        meta: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        let first = self.next_socket.fetch_add(1, Ordering::Relaxed) % self.sockets.len();
        for (address, socket) in self.sockets[first..].iter().chain(&self.sockets[..first]) {
            let Poll::Ready(received) = socket.poll_recv(cx, bufs, meta)? else { continue };
            if self.local.is_ipv6() && address.is_ipv4() {
                for packet in &mut meta[..received] {
                    packet.addr.set_ip(mapped(packet.addr.ip()).into());
                    packet.dst_ip = Some(mapped(address.ip()).into());
                }
            }
            return Poll::Ready(Ok(received));
        }
        Poll::Pending
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.local)
    }

    fn max_transmit_segments(&self) -> usize {
        self.sockets.iter().map(|(_, socket)| socket.max_transmit_segments()).min().unwrap_or(1)
    }

    fn max_receive_segments(&self) -> usize {
        self.sockets.iter().map(|(_, socket)| socket.max_receive_segments()).max().unwrap_or(1)
    }

    fn may_fragment(&self) -> bool {
        self.sockets.iter().any(|(_, socket)| socket.may_fragment())
    }
}

/// Waits until one of the sockets is writable.
#[derive(Debug)]
struct AnyWritable(Vec<Pin<Box<dyn UdpPoller>>>);

impl UdpPoller for AnyWritable {
    fn poll_writable(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.0.iter_mut().map(|poller| poller.as_mut().poll_writable(cx)).find(Poll::is_ready).unwrap_or(Poll::Pending)
    }
}
