//! Relays a query to the member's own resolvers.
//!
//! The query travels unchanged, from a new socket with a random port, and nothing is cached. So a client that chooses
//! weak IDs endangers only its own answers.

use std::fs;
use std::io::{self, Read, Write};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV6, TcpStream, UdpSocket};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use hickory_proto::op::{Header, Message, MessageType, Query, ResponseCode};
use hickory_proto::serialize::binary::{BinDecodable, BinDecoder};

use super::{Client, PORT, Transport, empty_response, error_response, response_bytes_max};
use crate::lock;

const RESOLV_CONF: &str = "/etc/resolv.conf";
/// How many resolvers are used, as in glibc.
const UPSTREAMS_MAX: usize = 3;
/// How long one resolver may take.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct Forwarder {
    /// The resolvers, those that have failed last at the end.
    upstreams: Mutex<Vec<SocketAddr>>,
    /// The queries that await an answer.
    pending: Mutex<Vec<Vec<u8>>>,
}

impl Forwarder {
    /// Reads the resolvers again. This service listens on the addresses `own`.
    pub(super) fn reload(&self, own: &[Ipv4Addr]) {
        let text = fs::read(RESOLV_CONF).unwrap_or_default();
        self.set_upstreams(upstreams_in(&String::from_utf8_lossy(&text), own));
    }

    pub(super) fn set_upstreams(&self, found: Vec<SocketAddr>) {
        let mut upstreams = lock(&self.upstreams);
        // The order that failures have established lasts until the list changes.
        if found.len() != upstreams.len() || !found.iter().all(|upstream| upstreams.contains(upstream)) {
            *upstreams = found;
        }
    }

    /// Returns whether this very query, with its ID, is being forwarded.
    pub(super) fn is_pending(&self, bytes: &[u8]) -> bool {
        lock(&self.pending).iter().any(|pending| pending == bytes)
    }

    /// Returns the response of the first resolver that has one, or else SERVFAIL. `bytes` encode the query.
    pub(super) fn resolve(&self, bytes: &[u8], query: &Message, client: Client) -> Vec<u8> {
        lock(&self.pending).push(bytes.to_vec());
        let upstreams = lock(&self.upstreams).clone();
        let response = upstreams.into_iter().find_map(|upstream| self.ask(upstream, bytes, query, client.transport));
        let mut pending = lock(&self.pending);
        if let Some(index) = pending.iter().position(|pending| pending == bytes) {
            pending.swap_remove(index);
        }
        drop(pending);

        match response {
            Some(response) if response.len() <= response_bytes_max(query, client) => response,
            Some(_) => empty_response(query, client).truncate().to_vec().unwrap_or_default(),
            None => error_response(query, client, ResponseCode::ServFail),
        }
    }

    /// Returns the response of one resolver; none if the next one should be asked.
    fn ask(&self, upstream: SocketAddr, bytes: &[u8], query: &Message, transport: Transport) -> Option<Vec<u8>> {
        let response = match transport {
            Transport::Udp => exchange_udp(upstream, bytes, query),
            Transport::Tcp => exchange_tcp(upstream, bytes),
        };
        let Ok(response) = response else {
            // Otherwise every query would wait for a dead resolver.
            lock(&self.upstreams).sort_by_key(|other| *other == upstream);
            return None;
        };
        let has_failed = matches!(code_of(&response, query)?, ResponseCode::ServFail | ResponseCode::Refused);
        (!has_failed).then_some(response)
    }
}

/// Returns the resolvers in the text of `resolv.conf`, except those at which this service itself would answer.
pub(super) fn upstreams_in(text: &str, own: &[Ipv4Addr]) -> Vec<SocketAddr> {
    let mut upstreams = Vec::new();
    for line in text.lines() {
        let mut words = line.split([' ', '\t', '#', ';']);
        if words.next() != Some("nameserver") {
            continue;
        }
        let Some(upstream) = words.find(|word| !word.is_empty()).and_then(parse_upstream) else { continue };
        if !own.iter().any(|address| upstream.ip() == *address) {
            upstreams.push(upstream);
        }
    }
    upstreams.truncate(UPSTREAMS_MAX);
    upstreams
}

/// Parses an address, which may name its interface, as in `fe80::1%eth0`.
fn parse_upstream(text: &str) -> Option<SocketAddr> {
    if let Some((address, interface)) = text.split_once('%') {
        let index = interface.parse().ok().or_else(|| nix::net::if_::if_nametoindex(interface).ok())?;
        return Some(SocketAddrV6::new(address.parse().ok()?, PORT, 0, index).into());
    }
    match text.parse::<IpAddr>().ok()?.to_canonical() {
        // Linux delivers to this address on the loopback interface.
        IpAddr::V4(Ipv4Addr::UNSPECIFIED) => Some((Ipv4Addr::LOCALHOST, PORT).into()),
        address => Some((address, PORT).into()),
    }
}

/// Returns the code of a response; none if it does not belong to the query. Its records are not parsed, so that
/// unknown types pass.
fn code_of(response: &[u8], query: &Message) -> Option<ResponseCode> {
    let mut decoder = BinDecoder::new(response);
    let Header { metadata, counts } = Header::read(&mut decoder).ok()?;
    let has_question = match counts.queries {
        // A server that could not parse the query cannot repeat it.
        0 => !matches!(metadata.response_code, ResponseCode::NoError | ResponseCode::NXDomain),
        _ => Query::read(&mut decoder).ok().as_ref() == query.queries.first(),
    };
    let is_response = metadata.message_type == MessageType::Response && metadata.id == query.id;
    (is_response && has_question).then_some(metadata.response_code)
}

fn exchange_udp(upstream: SocketAddr, bytes: &[u8], query: &Message) -> io::Result<Vec<u8>> {
    let any: IpAddr = if upstream.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0))?;
    socket.connect(upstream)?;
    socket.send(bytes)?;

    let deadline = Instant::now() + ANSWER_WITHIN;
    // A response that fills the buffer is too large for any client.
    let mut buffer = [0; 2_048];
    loop {
        socket.set_read_timeout(Some(time_until(deadline)?))?;
        let length = socket.recv(&mut buffer)?;
        if code_of(&buffer[..length], query).is_some() {
            return Ok(buffer[..length].to_vec());
        }
    }
}

fn exchange_tcp(upstream: SocketAddr, bytes: &[u8]) -> io::Result<Vec<u8>> {
    let deadline = Instant::now() + ANSWER_WITHIN;
    let stream = TcpStream::connect_timeout(&upstream, ANSWER_WITHIN)?;
    stream.set_write_timeout(Some(time_until(deadline)?))?;
    write_message(&stream, bytes)?;
    read_message(&stream, u16::MAX.into(), deadline)
}

/// Writes a message with its length, as TCP carries it.
pub(super) fn write_message(mut stream: &TcpStream, bytes: &[u8]) -> io::Result<()> {
    let length = u16::try_from(bytes.len()).map_err(io::Error::other)?;
    stream.write_all(&[&length.to_be_bytes(), bytes].concat())
}

/// Reads a message of at most `bytes_max`, which must be complete by the deadline.
pub(super) fn read_message(stream: &TcpStream, bytes_max: usize, deadline: Instant) -> io::Result<Vec<u8>> {
    let mut length = [0; 2];
    read_by(stream, &mut length, deadline)?;
    let length = usize::from(u16::from_be_bytes(length));
    if length > bytes_max {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let mut message = vec![0; length];
    read_by(stream, &mut message, deadline)?;
    Ok(message)
}

/// Fills a buffer. A timeout for each read would let a peer hold the connection by sending single bytes.
fn read_by(mut stream: &TcpStream, mut buffer: &mut [u8], deadline: Instant) -> io::Result<()> {
    while !buffer.is_empty() {
        stream.set_read_timeout(Some(time_until(deadline)?))?;
        match stream.read(buffer)? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            length => buffer = &mut buffer[length..],
        }
    }
    Ok(())
}

fn time_until(deadline: Instant) -> io::Result<Duration> {
    deadline.checked_duration_since(Instant::now()).ok_or_else(|| io::ErrorKind::TimedOut.into())
}
