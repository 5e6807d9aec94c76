//! The DNS sockets, one for UDP and one for TCP on each address in a boot network, and the records that they serve.
//!
//! The thread that receives a query answers it from the records. Each forwarded query has a thread of its own, so that
//! a dead resolver delays nothing else.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Shutdown, SocketAddr, SocketAddrV4, TcpListener, TcpStream, UdpSocket};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex, RwLock};
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use collective_api::{BootNode, NameServer};
use hickory_proto::op::ResponseCode;
use socket2::SockRef;

use super::forward::{Forwarder, read_message, write_message};
use super::records::Records;
use super::resolv_conf::ResolvConf;
use super::slots::Slots;
use super::udp::{Outbox, receive_batch};
use super::{Client, Decision, Forwarded, PORT, QUERY_BYTES_MAX, Transport, decide, error_response, fast_path};
use crate::hosts::hosts;
use crate::metrics::Outcome;
use crate::networks::network_of;
use crate::{Catalog, Service, about, lock, read, write};

const CONNECTIONS_MAX: usize = 256;
const CONNECTIONS_PER_CLIENT_MAX: usize = 32;
const FORWARDED_MAX: usize = 1_024;
const FORWARDED_PER_CLIENT_MAX: usize = 128;
/// How long a TCP client may take to send its next query, or to accept a response.
const IDLE_MAX: Duration = Duration::from_secs(10);
/// Holds the queries of some thousand nodes that start a job at once. The kernel may grant less.
const RECEIVE_BUFFER_BYTES: usize = 4 << 20;
/// The pause after a connection could not be accepted, mostly for lack of file descriptors.
const ACCEPT_AGAIN_AFTER: Duration = Duration::from_millis(100);
/// The shortest pause between two probes of the resolvers.
const PROBE_EVERY: Duration = Duration::from_secs(1);

/// One complete version of the inventory.
type Inventory = (Vec<Arc<BootNode>>, Catalog);
/// The sender of a query, and the address of this member that it has asked.
type Ends = (SocketAddrV4, Ipv4Addr);

pub(crate) struct Server {
    zones: Vec<String>,
    /// None while the service has no complete inventory.
    records: RwLock<Option<Records>>,
    updates: Sender<Option<Inventory>>,
    /// The addresses that have sockets. They work again when an address returns to the machine.
    bound: Mutex<Vec<Ipv4Addr>>,
    error: Mutex<Option<String>>,
    forwarder: Forwarder,
    connections: Slots,
    forwarded: Slots,
}

/// The way back to a client.
#[derive(Clone)]
enum Channel {
    Udp(Arc<UdpSocket>),
    /// The lock keeps the responses to pipelined queries apart.
    Tcp(Arc<Mutex<TcpStream>>),
}

impl Channel {
    fn send(&self, bytes: &[u8], to: SocketAddrV4) {
        match self {
            Self::Udp(socket) => drop(socket.send_to(bytes, to)),
            Self::Tcp(stream) => {
                let stream = lock(stream);
                // After a part of a message, the client could not find the next one.
                if write_message(&stream, bytes).is_err() {
                    let _ = stream.shutdown(Shutdown::Both);
                }
            }
        }
    }
}

impl Server {
    /// Returns a server that has neither sockets nor records yet.
    pub(crate) fn start(zones: Vec<String>) -> io::Result<Arc<Self>> {
        let (updates, receiver) = channel();
        let server = Arc::new(Self {
            zones,
            records: RwLock::default(),
            updates,
            bound: Mutex::default(),
            error: Mutex::default(),
            forwarder: Forwarder::default(),
            connections: Slots::new(CONNECTIONS_MAX, CONNECTIONS_PER_CLIENT_MAX),
            forwarded: Slots::new(FORWARDED_MAX, FORWARDED_PER_CLIENT_MAX),
        });
        let shared = Arc::clone(&server);
        thread::Builder::new().name("dns-records".to_owned()).spawn(move || shared.build_records(&receiver))?;
        Ok(server)
    }

    /// Turns the latest inventory into records, for as long as the service runs.
    fn build_records(&self, updates: &Receiver<Option<Inventory>>) {
        while let Ok(first) = updates.recv() {
            let began = Instant::now();
            let records = updates.try_iter().last().unwrap_or(first).map(|inventory| self.records_of(&inventory));
            // Freeing the previous records takes long, so it must not happen under the lock.
            let previous = std::mem::replace(&mut *write(&self.records), records);
            drop(previous);
            // In a mass boot, the inventory changes all the time. This limits the cost to half a CPU.
            sleep(began.elapsed());
        }
    }

    fn records_of(&self, (nodes, Catalog { member, profiles }): &Inventory) -> Records {
        let hosts = hosts(nodes.iter().map(Arc::as_ref), profiles, member);
        let mut records = Records::new(&hosts, &self.zones, member, profiles);
        // The nodes may have no addresses, and so no hosts.
        records.has_nodes = !nodes.is_empty();
        records
    }

    /// Replaces or withdraws the inventory. Queries are answered from the previous one until its records are ready.
    pub(crate) fn update(&self, inventory: Option<Inventory>) {
        let _ = self.updates.send(inventory);
    }

    /// Tests the resolvers whenever nothing shows that they work, for as long as the service runs.
    pub(crate) fn watch_resolvers(&self) {
        let mut previous = None;
        loop {
            self.forwarder.probe();
            let error = self.forwarder.error();
            match &error {
                _ if error == previous => {}
                Some(cause) => eprintln!("cannot forward DNS queries: {cause}"),
                None => eprintln!("forwarding DNS queries again"),
            }
            previous = error;
            sleep(PROBE_EVERY);
        }
    }

    /// Returns why it cannot forward queries.
    pub(crate) fn forwarding_error(&self) -> Option<String> {
        self.forwarder.error()
    }

    /// Returns what the other members must know. An address whose port is taken is left out, so that no node gets it.
    pub(crate) fn description(&self, service: &Service) -> NameServer {
        let mut addresses = addresses_of(service);
        addresses.retain(|address| lock(&self.bound).contains(address));
        NameServer { addresses, zones: self.zones.clone() }
    }

    /// Returns why it does not listen on all of its addresses.
    pub(crate) fn error(&self) -> Option<String> {
        lock(&self.error).clone()
    }

    /// Listens on the addresses that have no sockets yet, and reads the machine's resolvers again.
    pub(crate) fn follow_machine(self: &Arc<Self>, service: &Arc<Service>) {
        let addresses = addresses_of(service);
        let mut error = addresses.is_empty().then(|| "it has no address in a boot network".to_owned());
        for address in addresses {
            if lock(&self.bound).contains(&address) {
                continue;
            }
            match self.listen(service, address) {
                Ok(()) => {
                    eprintln!("serving DNS on {address}");
                    lock(&self.bound).push(address);
                }
                Err(cause) => error = Some(about(&format!("port {PORT} of {address}"), &cause).to_string()),
            }
        }
        let own = lock(&self.bound).clone();
        self.forwarder.configure(ResolvConf::read(&own));

        let previous = std::mem::replace(&mut *lock(&self.error), error.clone());
        if let Some(cause) = &error
            && error != previous
        {
            eprintln!("cannot serve DNS: {cause}");
        }
    }

    fn listen(self: &Arc<Self>, service: &Arc<Service>, address: Ipv4Addr) -> io::Result<()> {
        let socket = Arc::new(UdpSocket::bind((address, PORT))?);
        SockRef::from(&*socket).set_recv_buffer_size(RECEIVE_BUFFER_BYTES)?;
        let listener = TcpListener::bind((address, PORT))?;

        let server = Arc::clone(self);
        service.spawn("dns-udp", move |service| server.serve_datagrams(service, &socket, address))?;
        let server = Arc::clone(self);
        service.spawn("dns-tcp", move |service| {
            loop {
                match listener.accept() {
                    Ok((stream, SocketAddr::V4(sender))) => server.on_connection(service, stream, (sender, address)),
                    _ => sleep(ACCEPT_AGAIN_AFTER),
                }
            }
        })
    }

    /// Answers the queries that arrive at one address, for as long as the service runs.
    fn serve_datagrams(self: &Arc<Self>, service: &Arc<Service>, socket: &Arc<UdpSocket>, address: Ipv4Addr) {
        let channel = Channel::Udp(Arc::clone(socket));
        let mut buffer = [0; QUERY_BYTES_MAX];
        let mut outbox = Outbox::default();
        loop {
            receive_batch(socket, &mut buffer, |bytes, sender| {
                let client = client_at(service, (sender, address), Transport::Udp);
                let is_answered = read(&self.records).as_ref().is_some_and(|records| {
                    outbox.add(sender, |response| fast_path::answer(bytes, client, records, response))
                });
                if !is_answered {
                    self.on_packet(service, bytes, (sender, address), &channel);
                }
            });
            service.counters.count_many("dns", Outcome::Answered, outbox.send(socket));
        }
    }

    fn on_connection(self: &Arc<Self>, service: &Arc<Service>, stream: TcpStream, ends: Ends) {
        let Some(slot) = self.connections.take(*ends.0.ip()) else {
            return service.counters.count("dns", Outcome::Rejected);
        };
        let server = Arc::clone(self);
        // Without a thread, the connection is closed, and the client asks another member.
        let _ = service.spawn("dns-tcp", move |service| {
            let _ = server.serve_connection(service, &stream, ends);
            drop(slot);
        });
    }

    /// Answers queries until the connection ends or fails.
    fn serve_connection(self: &Arc<Self>, service: &Arc<Service>, stream: &TcpStream, ends: Ends) -> io::Result<()> {
        stream.set_nodelay(true)?;
        stream.set_write_timeout(Some(IDLE_MAX))?;
        let channel = Channel::Tcp(Arc::new(Mutex::new(stream.try_clone()?)));
        loop {
            let bytes = read_message(stream, QUERY_BYTES_MAX, Instant::now() + IDLE_MAX)?;
            self.on_packet(service, &bytes, ends, &channel);
        }
    }

    fn on_packet(self: &Arc<Self>, service: &Arc<Service>, bytes: &[u8], (sender, server): Ends, channel: &Channel) {
        let transport = if matches!(channel, Channel::Udp(_)) { Transport::Udp } else { Transport::Tcp };
        let client = client_at(service, (sender, server), transport);
        let decision = decide(bytes, client, read(&self.records).as_ref());
        let outcome = match decision {
            Decision::Respond(response, outcome) => {
                channel.send(&response, sender);
                outcome
            }
            Decision::Forward(query) if self.forward(service, bytes, &query, client, sender, channel) => {
                Outcome::Forwarded
            }
            Decision::Forward(Forwarded { query, .. }) => {
                channel.send(&error_response(&query, client, ResponseCode::ServFail), sender);
                Outcome::Rejected
            }
            Decision::Ignore => Outcome::Malformed,
        };
        service.counters.count("dns", outcome);
    }

    /// Starts to forward a query. Returns false if it has come back in a loop, or if a limit is reached.
    fn forward(
        self: &Arc<Self>,
        service: &Arc<Service>,
        bytes: &[u8],
        query: &Forwarded,
        client: Client,
        sender: SocketAddrV4,
        channel: &Channel,
    ) -> bool {
        // Members may list each other as their resolvers. From a node, the same query is only a retransmission.
        if self.forwarder.is_pending(bytes) && is_member(service, *sender.ip()) {
            return false;
        }
        let Some(slot) = self.forwarded.take(*sender.ip()) else { return false };

        let server = Arc::clone(self);
        let (bytes, query, channel) = (bytes.to_vec(), query.clone(), channel.clone());
        let relay = move |_: &Arc<Service>| {
            channel.send(&server.forwarder.resolve(&bytes, &query, client), sender);
            drop(slot);
        };
        service.spawn("dns-forward", relay).is_ok()
    }
}

fn client_at(service: &Service, (sender, server): Ends, transport: Transport) -> Client {
    let address = *sender.ip();
    Client { transport, address, server, is_in_boot_network: network_of(&service.options.networks, address).is_some() }
}

/// Returns the addresses of this machine in the boot networks.
fn addresses_of(service: &Service) -> Vec<Ipv4Addr> {
    read(&service.addresses).iter().filter(|local| local.network.is_some()).map(|local| local.address).collect()
}

fn is_member(service: &Service, address: Ipv4Addr) -> bool {
    let catalog = read(&service.catalog);
    let mut published = catalog.iter().flat_map(|catalog| catalog.profiles.servers.values().flatten());
    published.any(|server| server.ip() == IpAddr::V4(address))
}
