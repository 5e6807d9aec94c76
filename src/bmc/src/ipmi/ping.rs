//! Detects a BMC with Get Channel Authentication Capabilities (IPMI 2.0, section 22.13), which needs no session.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs, UdpSocket};
use std::time::{Duration, Instant};

use serde_json::json;

use super::message::{APP, Received, Request};
use crate::scan::Probe;
use crate::{Access, CommandError};

const AUTHENTICATION_CAPABILITIES: u8 = 0x38;
/// This channel with the data of IPMI 2.0, and the privilege level of an administrator.
const QUERY: [u8; 2] = [0x8e, 4];
/// The RMCP header and an IPMI 1.5 session header without a session. The length of the message follows.
const HEADER: [u8; 13] = [6, 0, 0xff, 7, 0, 0, 0, 0, 0, 0, 0, 0, 0];

/// A query that was sent.
pub(crate) struct Ping(UdpSocket);

impl Ping {
    /// Sends the query twice, because UDP may lose it.
    pub(crate) fn send(to: SocketAddr) -> Option<Self> {
        let any: IpAddr = if to.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
        let socket = UdpSocket::bind((any, 0)).ok()?;
        socket.connect(to).ok()?;
        let message = request().encode(0);
        let packet = [&HEADER[..], &[message.len() as u8], &message].concat();
        socket.send(&packet).and_then(|_| socket.send(&packet)).ok()?;
        Some(Self(socket))
    }

    /// Waits for the response.
    pub(crate) fn receive(self, until: Instant) -> Probe {
        let wait = until.saturating_duration_since(Instant::now()).max(Duration::from_millis(1));
        let mut buffer = [0; 256];
        let Ok(length) = self.0.set_read_timeout(Some(wait)).and_then(|()| self.0.recv(&mut buffer)) else {
            return Probe::Nothing;
        };
        match buffer[..length].get(HEADER.len() + 1..).and_then(|message| request().decode_response(message)) {
            Some(Received::Reply(_)) => Probe::Found(json!({ "kind": "ipmi" })),
            _ => Probe::Malformed,
        }
    }
}

/// Checks that a BMC answers at one of its addresses.
pub(crate) fn ping(access: &Access, within: Duration) -> Result<(), CommandError> {
    let addresses = (access.host.as_str(), access.port).to_socket_addrs().into_iter().flatten();
    let pings: Vec<_> = addresses.filter_map(Ping::send).collect();
    let until = Instant::now() + within;
    let has_answered = pings.into_iter().any(|ping| matches!(ping.receive(until), Probe::Found(_)));
    if has_answered { Ok(()) } else { Err(CommandError::silent()) }
}

fn request() -> Request {
    Request::new(APP, AUTHENTICATION_CAPABILITIES, &QUERY)
}
