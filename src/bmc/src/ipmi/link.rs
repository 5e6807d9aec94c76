//! The UDP socket to a BMC, with the session keys, sequence numbers and duplicate detection. Dropping it closes the
//! session.

use std::collections::VecDeque;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Instant;

use aws_lc_rs::rand::{SecureRandom, SystemRandom};

use super::message::{APP, Request};
use super::packet::{Keys, MESSAGE, decode, encode};
use crate::CommandError;
use crate::interrupt::Interrupt;

const CLOSE_SESSION: u8 = 0x3c;
const PACKET_BYTES_MAX: usize = 1_024;
/// How many packets are remembered for duplicate detection.
const REMEMBERED: usize = 128;

/// The connection to a BMC. Dropping it closes the session, if there is one.
pub(super) struct Link {
    socket: Arc<UdpSocket>,
    interrupt: Arc<Interrupt>,
    /// The BMC's session ID, and the session keys.
    session: Option<(u32, Arc<Keys>)>,
    /// The sequence number of the last authenticated packet that was sent.
    pub(super) sequence: u32,
    /// The highest sequence number so far, which the signal thread needs to log out.
    highest: Arc<AtomicU32>,
    /// The most recently received packets, for duplicate detection.
    seen: VecDeque<Vec<u8>>,
}

impl Link {
    /// Creates an unauthenticated link with its own source port.
    pub(super) fn new(address: SocketAddr, interrupt: Arc<Interrupt>) -> std::io::Result<Self> {
        let any: SocketAddr =
            if address.is_ipv4() { (Ipv4Addr::UNSPECIFIED, 0).into() } else { (Ipv6Addr::UNSPECIFIED, 0).into() };
        let socket = UdpSocket::bind(any)?;
        socket.connect(address)?;
        Ok(Self {
            socket: Arc::new(socket),
            interrupt,
            session: None,
            sequence: 0,
            highest: Arc::default(),
            seen: VecDeque::new(),
        })
    }

    /// Sets the keys of a session. From now on, only login packets are sent without them.
    pub(super) fn seal(&mut self, id: u32, keys: Keys) {
        let keys = Arc::new(keys);
        self.session = Some((id, Arc::clone(&keys)));
        let socket = Arc::clone(&self.socket);
        let highest = Arc::clone(&self.highest);
        *self.interrupt.logout() = Some(Box::new(move || {
            let sequence = highest.load(Ordering::SeqCst).wrapping_add(1).max(1);
            if let Ok(vector) = random() {
                let _ = socket.send(&encode(MESSAGE, (id, sequence), &close_session(id), Some(&keys), vector));
            }
        }));
    }

    /// Sends an unencrypted handshake packet.
    pub(super) fn send_in_clear(&self, kind: u8, payload: &[u8]) {
        self.interrupt.halt_if_received();
        // An unreachable host shows as an error of the next call, and may be reachable in a moment.
        let _ = self.socket.send(&encode(kind, (0, 0), payload, None, [0; 16]));
    }

    /// Sends a packet of the session. It may be lost.
    pub(super) fn send(&mut self, kind: u8, payload: &[u8]) -> Result<(), CommandError> {
        let Some((id, keys)) = &self.session else { return Err(CommandError::Login) };
        self.interrupt.halt_if_received();
        self.sequence = self.sequence.wrapping_add(1).max(1);
        self.highest.fetch_max(self.sequence, Ordering::SeqCst);
        let _ = self.socket.send(&encode(kind, (*id, self.sequence), payload, Some(keys), random()?));
        Ok(())
    }

    /// Waits for a handshake packet, and returns its payload, or `None` on timeout.
    pub(super) fn receive_in_clear(&self, kind: u8, until: Instant) -> Option<Vec<u8>> {
        self.wait(until, |packet| decode(packet, kind, None))
    }

    /// Waits for a message of the session; none on timeout.
    pub(super) fn receive(&mut self, until: Instant) -> Option<Vec<u8>> {
        // The tag of a duplicated response may have been reused by now, and a reading does not identify its sensor.
        let is_new = |packet: &[u8]| self.seen.iter().all(|seen| seen != packet);
        let read =
            |packet: &[u8]| if is_new(packet) { Some((self.open(packet, MESSAGE)?, packet.to_vec())) } else { None };
        let (message, packet) = self.wait(until, read)?;
        self.seen.truncate(REMEMBERED - 1);
        self.seen.push_front(packet);
        Some(message)
    }

    /// Returns the next packet of these kinds that has arrived, with its kind; none if there is none.
    pub(super) fn take(&self, kinds: &[u8]) -> Option<(u8, Vec<u8>)> {
        let mut buffer = [0; PACKET_BYTES_MAX];
        loop {
            let (length, _) = rustix::net::recv(&self.socket, &mut buffer, rustix::net::RecvFlags::DONTWAIT).ok()?;
            let found = kinds.iter().find_map(|kind| Some((*kind, self.open(buffer.get(..length)?, *kind)?)));
            if found.is_some() {
                return found;
            }
        }
    }

    fn open(&self, packet: &[u8], kind: u8) -> Option<Vec<u8>> {
        decode(packet, kind, Some(&self.session.as_ref()?.1))
    }

    fn wait<T>(&self, until: Instant, read: impl Fn(&[u8]) -> Option<T>) -> Option<T> {
        let mut buffer = [0; PACKET_BYTES_MAX];
        loop {
            let left = until.checked_duration_since(Instant::now()).filter(|left| !left.is_zero())?;
            self.socket.set_read_timeout(Some(left)).ok()?;
            let found = self.socket.recv(&mut buffer).ok().and_then(|length| read(buffer.get(..length)?));
            if found.is_some() {
                return found;
            }
        }
    }
}

impl AsFd for Link {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        // A BMC has few sessions, and keeps an unclosed one for a minute. The response is not awaited.
        if let Some((id, _)) = self.session {
            let _ = self.send(MESSAGE, &close_session(id));
            *self.interrupt.logout() = None;
        }
    }
}

fn close_session(id: u32) -> Vec<u8> {
    Request::new(APP, CLOSE_SESSION, &id.to_le_bytes()).encode(0)
}

/// Returns random bytes.
pub(crate) fn random<const N: usize>() -> Result<[u8; N], CommandError> {
    let mut bytes = [0; N];
    let filled = SystemRandom::new().fill(&mut bytes);
    filled.map(|()| bytes).map_err(|_| CommandError::Refused("the system's random number generator failed".to_owned()))
}
