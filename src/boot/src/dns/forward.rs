//! Relays a query to the member's own resolvers.
//!
//! The query travels unchanged, from a new socket with a random port, and nothing is cached. So a client that chooses
//! weak IDs endangers only its own answers.

use std::io::{self, Read, Write};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream, UdpSocket};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use hickory_proto::op::{Header, Message, MessageType, OpCode, Query, ResponseCode};
use hickory_proto::rr::{Name, RecordType};
use hickory_proto::serialize::binary::{BinDecodable, BinDecoder};

use super::resolv_conf::ResolvConf;
use super::resolvers::{Probe, Resolvers};
use super::{Client, Forwarded, Transport, empty_response, error_response, is_denial, response_bytes_max};
use crate::lock;

#[derive(Default)]
pub(super) struct Forwarder {
    resolvers: Mutex<Resolvers>,
    /// The queries that await an answer.
    pending: Mutex<Vec<Vec<u8>>>,
}

impl Forwarder {
    pub(super) fn configure(&self, config: ResolvConf) {
        lock(&self.resolvers).configure(config);
    }

    /// Returns why queries cannot be forwarded.
    pub(super) fn error(&self) -> Option<String> {
        lock(&self.resolvers).error()
    }

    /// Tests the resolvers, unless one has answered recently.
    pub(super) fn probe(&self) {
        let (name, kind) = match lock(&self.resolvers).due_probe(Instant::now()) {
            Some(Probe::Localhost) => ("localhost.", RecordType::A),
            Some(Probe::Root) => (".", RecordType::NS),
            None => return,
        };
        let mut query = Message::new(0, MessageType::Query, OpCode::Query);
        query.metadata.recursion_desired = true;
        query.add_query(Query::query(Name::from_ascii(name).expect("a valid name"), kind));
        if self.ask_in_order(&query.to_vec().unwrap_or_default(), &query, Transport::Udp).is_none() {
            lock(&self.resolvers).on_failed_probe();
        }
    }

    /// Returns whether this very query, with its ID, is being forwarded.
    pub(super) fn is_pending(&self, bytes: &[u8]) -> bool {
        lock(&self.pending).iter().any(|pending| pending == bytes)
    }

    /// Returns the answer of the first resolver that has one, or else SERVFAIL. `bytes` encode the query.
    pub(super) fn resolve(&self, bytes: &[u8], Forwarded { query, may_deny }: &Forwarded, client: Client) -> Vec<u8> {
        lock(&self.pending).push(bytes.to_vec());
        let answer = self.ask_in_order(bytes, query, client.transport);
        let mut pending = lock(&self.pending);
        if let Some(index) = pending.iter().position(|pending| pending == bytes) {
            pending.swap_remove(index);
        }
        drop(pending);

        let failure = || error_response(query, client, ResponseCode::ServFail);
        let Some((Header { metadata, counts }, response)) = answer else {
            lock(&self.resolvers).on_failed_query();
            return failure();
        };
        if !may_deny && !metadata.truncation && is_denial(query, metadata.response_code, counts.answers.into()) {
            return failure();
        }
        if response.len() > response_bytes_max(query, client) {
            return empty_response(query, client).truncate().to_vec().unwrap_or_default();
        }
        response
    }

    /// Returns the first response that is no failure, with its header.
    fn ask_in_order(&self, bytes: &[u8], query: &Message, transport: Transport) -> Option<(Header, Vec<u8>)> {
        let ResolvConf { servers, timeout } = lock(&self.resolvers).next_order(Instant::now());
        for server in servers {
            let asked_at = Instant::now();
            let exchanged = match transport {
                Transport::Udp => exchange_udp(server, bytes, query, timeout),
                Transport::Tcp => exchange_tcp(server, bytes, timeout),
            };

            let mut resolvers = lock(&self.resolvers);
            match &exchanged {
                // A closed port delays no query, so the resolver keeps its place while it restarts.
                Err(error) if error.kind() != io::ErrorKind::ConnectionRefused => {
                    resolvers.on_silence(server, asked_at, Instant::now());
                }
                _ => resolvers.on_response(server, Instant::now()),
            }

            let Ok(response) = exchanged else { continue };
            let Some(header) = header_of(&response, query) else { continue };
            let code = header.metadata.response_code;
            if !matches!(code, ResponseCode::ServFail | ResponseCode::NotImp | ResponseCode::Refused) {
                resolvers.on_answer(Instant::now());
                return Some((header, response));
            }
        }
        None
    }
}

/// Returns the header of a response; none if it does not belong to the query. Its records are not parsed, so that
/// unknown types pass.
fn header_of(response: &[u8], query: &Message) -> Option<Header> {
    let mut decoder = BinDecoder::new(response);
    let Header { metadata, counts } = Header::read(&mut decoder).ok()?;
    let has_question = match counts.queries {
        // A server that could not parse the query cannot repeat it.
        0 => !matches!(metadata.response_code, ResponseCode::NoError | ResponseCode::NXDomain),
        _ => Query::read(&mut decoder).ok().as_ref() == query.queries.first(),
    };
    let is_response = metadata.message_type == MessageType::Response && metadata.id == query.id;
    (is_response && has_question).then_some(Header { metadata, counts })
}

fn exchange_udp(upstream: SocketAddr, bytes: &[u8], query: &Message, timeout: Duration) -> io::Result<Vec<u8>> {
    let any: IpAddr = if upstream.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0))?;
    socket.connect(upstream)?;
    socket.send(bytes)?;

    let deadline = Instant::now() + timeout;
    // A response that fills the buffer is too large for any client.
    let mut buffer = [0; 2_048];
    loop {
        socket.set_read_timeout(Some(time_until(deadline)?))?;
        let length = socket.recv(&mut buffer)?;
        if header_of(&buffer[..length], query).is_some() {
            return Ok(buffer[..length].to_vec());
        }
    }
}

fn exchange_tcp(upstream: SocketAddr, bytes: &[u8], timeout: Duration) -> io::Result<Vec<u8>> {
    let deadline = Instant::now() + timeout;
    let stream = TcpStream::connect_timeout(&upstream, timeout)?;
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
