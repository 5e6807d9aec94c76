//! The DHCP sockets: one for broadcasts on each interface in a boot network, one for relays, and one for proxy DHCP.

use std::collections::HashSet;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4, UdpSocket};
use std::sync::Arc;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread::sleep;
use std::time::{Duration, Instant};

use smoltcp::wire::{DHCP_SERVER_PORT, DhcpMessageType as Kind};
use socket2::{Domain, Socket, Type};

use super::{Link, Reply, Request};
use crate::metrics::Outcome;
use crate::networks::{Network, network_of, source_toward};
use crate::recent::ASSIGNED;
use crate::{Service, about, read};

const PROXY_PORT: u16 = 4_011;
/// The delay of an offer from a member that may be unable to boot the node, so that another member's offer wins.
const LATE_BY: Duration = Duration::from_secs(2);
/// How many late offers may wait.
const LATE_MAX: usize = 16_384;
/// Holds the requests of some thousand nodes that are powered on at once. The kernel may grant less.
const RECEIVE_BUFFER_BYTES: usize = 4 << 20;

/// Where a socket listens.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    /// On the interface with this index.
    Interface(u32),
    Relays,
    Proxy,
}

/// The queue of late offers, which all sockets share.
type LateOffers = SyncSender<(Instant, Arc<UdpSocket>, Reply)>;

pub(crate) struct Listeners {
    late: LateOffers,
    /// The interfaces that have a socket.
    interfaces: HashSet<u32>,
}

impl Listeners {
    pub(crate) fn start(service: &Arc<Service>) -> io::Result<Self> {
        let (late, queue): (LateOffers, _) = sync_channel(LATE_MAX);
        service.spawn("dhcp-late", move |_| {
            for (due, socket, reply) in queue {
                sleep(due.saturating_duration_since(Instant::now()));
                let _ = socket.send_to(&reply.bytes, reply.to);
            }
        })?;
        let listeners = Self { late, interfaces: HashSet::new() };
        for (role, port) in [(Role::Relays, DHCP_SERVER_PORT), (Role::Proxy, PROXY_PORT)] {
            let socket = bind(port, None).map_err(|error| about(&format!("UDP port {port}"), &error))?;
            listeners.listen(service, role, socket)?;
        }
        Ok(listeners)
    }

    pub(crate) fn add_new_interfaces(&mut self, service: &Arc<Service>) {
        let addresses = read(&service.addresses).clone();
        for local in addresses.iter().filter(|local| local.network.is_some()) {
            if !self.interfaces.insert(local.index) {
                continue;
            }
            let socket = bind(DHCP_SERVER_PORT, Some(&local.interface));
            match socket.and_then(|socket| self.listen(service, Role::Interface(local.index), socket)) {
                Ok(()) => eprintln!("serving DHCP on {} as {}", local.interface, local.address),
                Err(error) => eprintln!("cannot serve DHCP on {}: {error}", local.interface),
            }
        }
    }

    fn listen(&self, service: &Arc<Service>, role: Role, socket: UdpSocket) -> io::Result<()> {
        let listener = Listener { role, socket: Arc::new(socket), late: self.late.clone() };
        service.spawn("dhcp", move |service| {
            let mut buffer = [0; 1_500];
            loop {
                if let Ok((length, SocketAddr::V4(sender))) = listener.socket.recv_from(&mut buffer)
                    && let Some(outcome) = listener.on_packet(service, &buffer[..length], sender)
                {
                    service.counters.count("dhcp", outcome);
                }
            }
        })
    }
}

fn bind(port: u16, interface: Option<&str>) -> io::Result<UdpSocket> {
    let socket = Socket::new(Domain::IPV4, Type::DGRAM, None)?;
    socket.set_reuse_address(true)?;
    socket.set_broadcast(true)?;
    socket.set_recv_buffer_size(RECEIVE_BUFFER_BYTES)?;
    if let Some(interface) = interface {
        socket.bind_device(Some(interface.as_bytes()))?;
    }
    socket.bind(&SocketAddrV4::new(Ipv4Addr::UNSPECIFIED, port).into())?;
    Ok(socket.into())
}

struct Listener {
    role: Role,
    socket: Arc<UdpSocket>,
    late: LateOffers,
}

impl Listener {
    /// Answers a packet. Returns none for a broadcast that is left to the socket of its interface.
    fn on_packet(&self, service: &Service, bytes: &[u8], sender: SocketAddrV4) -> Option<Outcome> {
        if self.role == Role::Relays && sender.ip().is_unspecified() {
            return None;
        }
        let Some(request) = Request::parse(bytes) else { return Some(Outcome::Malformed) };
        if self.role == Role::Relays && request.origin().is_none() {
            return None;
        }
        // Every node would pass for an unknown machine.
        if !read(&service.table).is_loaded() {
            return Some(Outcome::Ignored);
        }
        let networks = self.networks(service, &request, sender);
        let is_known = read(&service.table).by_hwaddr(request.hwaddr()).is_some();
        let answer = if is_known {
            self.answer_node(service, &request, &networks)
        } else {
            self.answer_stranger(service, &request, &networks)
        };
        let Some((mut reply, link)) = answer else { return Some(Outcome::Ignored) };
        if self.role == Role::Proxy {
            reply.to = sender;
        }
        let is_sent = if link.is_ready() || !request.is_for_all() {
            self.socket.send_to(&reply.bytes, reply.to).is_ok()
        } else {
            self.late.try_send((Instant::now() + LATE_BY, Arc::clone(&self.socket), reply)).is_ok()
        };
        Some(if is_sent { Outcome::Answered } else { Outcome::Rejected })
    }

    /// Returns the boot networks that the client may be in, each with the address at which it reaches this server.
    fn networks(&self, service: &Service, request: &Request<'_>, sender: SocketAddrV4) -> Vec<(Network, Ipv4Addr)> {
        let addresses = read(&service.addresses);
        let origin = if self.role == Role::Proxy { Some(*sender.ip()) } else { request.origin() };
        let Some(origin) = origin else {
            let own = addresses.iter().filter(|local| self.role == Role::Interface(local.index));
            return own.filter_map(|local| Some((local.network?, local.address))).collect();
        };
        let Some(network) = network_of(&service.options.networks, origin) else { return Vec::new() };
        let local = addresses.iter().find(|local| local.network == Some(network)).map(|local| local.address);
        Vec::from_iter(local.or_else(|| source_toward(origin)).map(|server| (network, server)))
    }

    fn link(&self, service: &Service, (network, server): (Network, Ipv4Addr)) -> Link {
        let (http_port, is_proxy_port) = (service.listen.port(), self.role == Role::Proxy);
        Link { network, server, http_port, is_proxy_port, is_current: service.is_current(), has_files: true }
    }

    /// Answers the NIC of a node, and remembers the outcome.
    fn answer_node(
        &self,
        service: &Service,
        request: &Request<'_>,
        networks: &[(Network, Ipv4Addr)],
    ) -> Option<(Reply, Link)> {
        if let Some(architecture) = request.architecture() {
            service.recent.set_architecture(request.hwaddr(), architecture);
        }
        let table = read(&service.table);
        let note = |outcome, address| service.recent.add(request.hwaddr(), name_of(request.kind()), outcome, address);
        let own = read(&service.addresses);
        let leases = networks.iter().map(|place| Ok((table.lease(request.hwaddr(), place.0, &own)?, *place)));
        let best = leases.min_by_key(|lease| lease.as_ref().map_or(2, |((_, it), _)| u8::from(it.address.is_none())));
        let ((node, interface), place) =
            match best.unwrap_or(Err("it came from no boot network, or from one without a route")) {
                Ok(lease) => lease,
                Err(reason) => {
                    note(reason, None);
                    return None;
                }
            };
        if let (Kind::Decline, Some(address)) = (request.kind(), interface.address) {
            eprintln!("{} declines its address {address}, because another machine uses it", node.node);
            note("another machine uses", Some(address));
        }
        let has_files = node.profile.as_ref().is_none_or(|name| !read(&service.incomplete).contains(name));
        let link = Link { has_files, ..self.link(service, place) };
        let reply = request.answer(link, node, interface)?;
        match (reply.kind, interface.address) {
            (Kind::Nak, address) => note("refused; its address is", address),
            _ if request.kind() == Kind::Inform => note("sent the settings", None),
            (_, None) => note("only a boot file", None),
            (Kind::Offer, address) => note("offered", address),
            (_, address) => note(ASSIGNED, address),
        }
        Some((reply, link))
    }

    /// Records an unknown machine for discovery, and answers it if its network has an address pool.
    fn answer_stranger(
        &self,
        service: &Service,
        request: &Request<'_>,
        networks: &[(Network, Ipv4Addr)],
    ) -> Option<(Reply, Link)> {
        if !networks.is_empty() {
            service.sightings.add(request.hwaddr(), || request.sighting());
        }
        let has_pool = |network| service.options.pools.iter().any(|pool| pool.is_in(network));
        let place = networks.iter().find(|(network, _)| has_pool(*network) && self.role != Role::Proxy)?;
        match request.kind() {
            Kind::Discover => {}
            Kind::Request if service.options.pools.iter().any(|pool| pool.contains(request.requested_address())) => {}
            Kind::Decline => {
                service.leases.decline(request.hwaddr());
                return None;
            }
            Kind::Release => {
                service.leases.release(request.hwaddr());
                return None;
            }
            // The client has a static address or the lease of another server, which requires silence (RFC 2131, 4.3.2).
            _ => return None,
        }
        let address = service.leases.address_for(request.hwaddr(), place.0)?;
        // The inventory may have been given that address since.
        if read(&service.table).has_address(address) || service.leases.is_blocked(address) {
            service.leases.decline(request.hwaddr());
            return None;
        }
        let link = self.link(service, *place);
        Some((request.answer_from_pool(link, address)?, link))
    }
}

const fn name_of(kind: Kind) -> &'static str {
    match kind {
        Kind::Discover => "DHCPDISCOVER",
        Kind::Request => "DHCPREQUEST",
        Kind::Decline => "DHCPDECLINE",
        Kind::Inform => "DHCPINFORM",
        _ => "DHCP",
    }
}
