//! Recognizes handshakes that failed because of a key, and remembers the recent incoming ones.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

use collective_protocols::key_mismatch::{KeyMismatch, RejectedKey};
use quinn::ConnectionError;
use tokio::time::Instant;

use super::CloseCode;

/// The QUIC error code of the TLS alert `access_denied`, with which either side rejects a key.
const ACCESS_DENIED: u64 = 0x131;
/// How long a caller is remembered. A member dials at least twice in this time.
const REMEMBERED: Duration = Duration::from_secs(25);
/// How many callers are remembered.
const CALLERS_MAX: usize = 8;

/// Returns whose key was rejected, if that is why a connection ended.
pub(crate) fn rejected_key(error: &ConnectionError) -> Option<RejectedKey> {
    match error {
        ConnectionError::TransportError(error) if u64::from(error.code) == ACCESS_DENIED => Some(RejectedKey::Theirs),
        ConnectionError::ConnectionClosed(close) if u64::from(close.error_code) == ACCESS_DENIED => {
            Some(RejectedKey::Ours)
        }
        ConnectionError::ApplicationClosed(close) if close.error_code == CloseCode::NotPinned.into() => {
            Some(RejectedKey::Ours)
        }
        _ => None,
    }
}

/// The latest incoming handshakes that failed because of a key, one for each address.
#[derive(Debug, Default)]
pub(crate) struct RejectedCallers(VecDeque<(KeyMismatch, Instant)>);

impl RejectedCallers {
    pub(crate) fn record(&mut self, mismatch: KeyMismatch, now: Instant) {
        self.forget(mismatch.address);
        self.0.push_front((mismatch, now));
        self.0.truncate(CALLERS_MAX);
    }

    pub(crate) fn forget(&mut self, address: SocketAddr) {
        self.0.retain(|(known, _)| known.address != address);
    }

    pub(crate) fn recent(&self, now: Instant) -> Vec<KeyMismatch> {
        self.0.iter().filter(|(_, at)| now - *at < REMEMBERED).map(|(mismatch, _)| *mismatch).collect()
    }
}

#[cfg(test)]
mod tests {
    use collective_protocols::key_mismatch::Direction;

    use super::*;

    #[test]
    fn callers_are_limited_in_number_and_expire() {
        let now = Instant::now();
        let mut callers = RejectedCallers::default();
        for port in (1..100).chain([99]) {
            let address = SocketAddr::from(([127, 0, 0, 1], port));
            let mismatch = KeyMismatch { address, direction: Direction::Incoming(None), rejected: RejectedKey::Ours };
            callers.record(mismatch, now);
        }
        let ports: Vec<_> = callers.recent(now).iter().map(|caller| caller.address.port()).collect();
        assert_eq!(ports, [99, 98, 97, 96, 95, 94, 93, 92]);
        assert_eq!(callers.recent(now + REMEMBERED), []);
    }
}
