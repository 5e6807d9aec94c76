//! Per-peer connection state, and the tie-break that makes one of several connections to a peer the link.
//!
//! Both ends must choose the same connection, so the member with the smaller fingerprint decides. It prefers the
//! connection that it dialled itself. When dialling, it sends its hello only if there is no link yet. When accepting,
//! it replies to a hello only if that connection is to be the link. The other member follows: a hello from the deciding
//! member replaces any link that it has.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use aws_lc_rs::digest::{Context, SHA256};
use collective_protocols::key_mismatch::KeyMismatch;
use collective_types::identity::Fingerprint;
use rand_chacha::ChaCha8Rng;
use rand_core::{Rng, SeedableRng};
use tokio::sync::watch;
use tokio::time::Instant;

use super::limits::TROUBLE_AFTER;
use super::link::Link;
use super::{DialError, Peer};

/// Identifies the run of a peer in which it sent a hello, and the links lost in that run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Mark {
    /// Drawn at random at every start of the peer.
    pub(crate) instance: [u8; 16],
    /// How many links to us the peer has lost since then.
    pub(crate) losses: u64,
}

impl Mark {
    /// Returns whether a peer that sends this mark can no longer have the link of `current`.
    fn supersedes(self, current: Self) -> bool {
        self.instance != current.instance || self.losses > current.losses
    }
}

/// The decision about a connection whose peer has sent its hello.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// The connection becomes the link.
    Take,
    /// Our own dial is in progress and has priority. Decide again when it has ended.
    Hold,
    /// There is already a link.
    Duplicate,
}

/// Decides about an incoming connection.
///
/// `current` is the link that is up, `dialling` says whether we are dialling the peer, and `waited` whether this
/// connection was held for the longest time allowed.
pub(crate) fn decide_incoming(
    we_decide: bool,
    current: Option<Mark>,
    offered: Mark,
    dialling: bool,
    waited: bool,
) -> Verdict {
    match current {
        _ if !we_decide => Verdict::Take,
        Some(current) if offered.supersedes(current) => Verdict::Take,
        Some(_) => Verdict::Duplicate,
        None if dialling && !waited => Verdict::Hold,
        None => Verdict::Take,
    }
}

/// The wait before the next dial: it doubles from 100 ms to 10 s, and half of it is random.
#[derive(Debug)]
pub(crate) struct Backoff {
    failures: u32,
    random: ChaCha8Rng,
}

impl Backoff {
    const FIRST: Duration = Duration::from_millis(100);
    /// The longest wait, and also how long a link must have lasted to count as a success.
    pub(crate) const CAP: Duration = Duration::from_secs(10);

    fn new(seed: [u8; 32]) -> Self {
        Self { failures: 0, random: ChaCha8Rng::from_seed(seed) }
    }

    fn reset(&mut self) {
        self.failures = 0;
    }

    /// Counts a failure and returns the wait that follows it.
    fn next(&mut self) -> Duration {
        let full = Self::FIRST.saturating_mul(1 << self.failures.min(20)).min(Self::CAP);
        self.failures = self.failures.saturating_add(1);
        full / 2 + (full / 2).mul_f64(f64::from(self.random.next_u32()) / f64::from(u32::MAX))
    }
}

/// One peer: its addresses, its link, and the state of dialling it.
pub(crate) struct Slot {
    /// Identifies the slot; never reused.
    pub(crate) id: u64,
    state: Mutex<SlotState>,
    /// Notified after every change.
    changed: watch::Sender<()>,
    /// Held while a connection becomes the link, so that only one does at a time.
    pub(crate) handshake: tokio::sync::Mutex<()>,
}

pub(crate) struct SlotState {
    pub(crate) peer: Peer,
    pub(crate) link: Option<Arc<Link>>,
    pub(crate) dialling: bool,
    pub(crate) losses: u64,
    /// The peer is no longer on the roster. Every task of this slot must end.
    pub(crate) retired: bool,
    /// Whether there is evidence that the peer is alive, so that it is dialed without waiting.
    pub(crate) dial_at_once: bool,
    pub(crate) next_dial: Instant,
    pub(crate) error: Option<DialError>,
    /// The addresses at which the last dial failed because of a key.
    pub(crate) mismatches: Vec<KeyMismatch>,
    /// Since when there is no link; for a peer that never had one, since the first failed dial.
    failing_since: Option<Instant>,
    /// Whether that has lasted for longer than a restart of the peer takes.
    pub(crate) trouble_lasts: bool,
    /// The address of the last link.
    pub(crate) learned: Option<SocketAddr>,
    backoff: Backoff,
}

impl Slot {
    /// Creates the slot of a new peer. The deciding member dials at once, and the other one waits a moment.
    pub(crate) fn new(id: u64, peer: Peer, own: Fingerprint, seed: &[u8; 32], now: Instant) -> Self {
        let first = peer.fingerprints.first().copied().unwrap_or(Fingerprint([0; 32]));
        let mut context = Context::new(&SHA256);
        context.update(seed);
        context.update(&first.0);
        context.update(&id.to_be_bytes());
        let seed = context.finish().as_ref().try_into().expect("SHA-256 has 32 bytes");
        let mut backoff = Backoff::new(seed);
        let next_dial = if own < first { now } else { now + backoff.next() };
        let state = SlotState {
            peer,
            link: None,
            dialling: false,
            // When a peer returns to the roster, its losses must not start from zero again.
            losses: id << 32,
            retired: false,
            dial_at_once: false,
            next_dial,
            error: None,
            mismatches: Vec::new(),
            failing_since: None,
            trouble_lasts: false,
            learned: None,
            backoff,
        };
        Self { id, state: Mutex::new(state), changed: watch::Sender::new(()), handshake: tokio::sync::Mutex::new(()) }
    }

    /// Returns the locked state. Callers must not wait for anything while they hold it.
    pub(crate) fn lock(&self) -> MutexGuard<'_, SlotState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Changes the state and notifies all watchers.
    pub(crate) fn change<R>(&self, change: impl FnOnce(&mut SlotState) -> R) -> R {
        let result = change(&mut self.lock());
        self.changed.send_replace(());
        result
    }

    pub(crate) fn watch(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }

    /// Returns the link that is up, if its connection has not ended.
    pub(crate) fn live_link(&self) -> Option<Arc<Link>> {
        self.lock().link.clone().filter(|link| link.is_open())
    }
}

impl SlotState {
    /// Counts a failed dial. Returns whether that is new: its reason differs from that of the last one, or the peer has
    /// been out of reach for longer than a restart takes.
    pub(crate) fn dial_failed(&mut self, error: Option<DialError>, now: Instant) -> bool {
        self.next_dial = now + self.backoff.next();
        let Some(error) = error else { return false };
        let since = *self.failing_since.get_or_insert(now);
        let lasted = std::mem::replace(&mut self.trouble_lasts, now - since >= TROUBLE_AFTER);
        let is_other = self.error.as_ref().is_none_or(|known| known.reason != error.reason);
        self.error = Some(error);
        is_other || lasted != self.trouble_lasts
    }

    /// Counts a link that ended after `lasted`.
    pub(crate) fn link_ended(&mut self, lasted: Duration, now: Instant) {
        self.losses += 1;
        // Two machines with one identity keep replacing each other's link. Only a link that lasts resets the back-off.
        if lasted >= Backoff::CAP {
            self.backoff.reset();
        }
        self.next_dial = now + self.backoff.next();
        self.failing_since = Some(now);
    }

    /// Records evidence that the peer is alive.
    pub(crate) fn evidence(&mut self) {
        self.backoff.reset();
        self.dial_at_once = true;
    }

    /// Notes a new link. An incoming one shows that the peer is alive.
    pub(crate) fn link_up(&mut self, link: Arc<Link>) {
        if !link.dialled {
            self.backoff.reset();
        }
        self.dial_at_once = false;
        self.error = None;
        self.mismatches.clear();
        self.failing_since = None;
        self.trouble_lasts = false;
        self.learned = Some(link.address);
        self.link = Some(link);
    }

    /// Returns the addresses to try: the one of the last link, then the given ones.
    pub(crate) fn addresses(&self) -> Vec<SocketAddr> {
        let mut addresses: Vec<SocketAddr> = Vec::new();
        for address in self.learned.iter().chain(&self.peer.addresses) {
            if !addresses.contains(address) {
                addresses.push(*address);
            }
        }
        addresses
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mark(instance: u8, losses: u64) -> Mark {
        Mark { instance: [instance; 16], losses }
    }

    #[test]
    fn the_follower_accepts_the_connection_that_the_decider_offers() {
        for current in [None, Some(mark(1, 0)), Some(mark(2, 9))] {
            assert_eq!(decide_incoming(false, current, mark(1, 0), true, false), Verdict::Take);
        }
    }

    #[test]
    fn the_decider_prefers_its_own_connection_for_a_limited_time() {
        assert_eq!(decide_incoming(true, None, mark(1, 0), true, false), Verdict::Hold);
        assert_eq!(decide_incoming(true, None, mark(1, 0), true, true), Verdict::Take);
        assert_eq!(decide_incoming(true, None, mark(1, 0), false, false), Verdict::Take);
    }

    #[test]
    fn a_simultaneous_second_connection_is_a_duplicate() {
        assert_eq!(decide_incoming(true, Some(mark(1, 3)), mark(1, 3), false, false), Verdict::Duplicate);
        assert_eq!(decide_incoming(true, Some(mark(1, 3)), mark(1, 2), true, true), Verdict::Duplicate);
    }

    #[test]
    fn a_peer_that_restarted_or_lost_its_link_replaces_it() {
        assert_eq!(decide_incoming(true, Some(mark(1, 3)), mark(2, 0), false, false), Verdict::Take);
        assert_eq!(decide_incoming(true, Some(mark(1, 3)), mark(1, 4), false, false), Verdict::Take);
    }

    #[test]
    fn an_unreachable_peer_is_reported_at_once_and_again_if_it_stays_so() {
        let (own, start) = (Fingerprint([1; 32]), Instant::now());
        let peer = Peer { fingerprints: vec![Fingerprint([2; 32])], ..Peer::default() };
        let slot = Slot::new(1, peer, own, &[0; 32], start);
        let mut state = slot.lock();
        let mut fails = |seconds, reason: &str| {
            let error = DialError { address: None, reason: reason.to_owned() };
            let is_reportable = state.dial_failed(Some(error), start + Duration::from_secs(seconds));
            (is_reportable, state.trouble_lasts)
        };
        assert_eq!(fails(0, "busy"), (true, false));
        assert_eq!(fails(2, "busy"), (false, false));
        assert_eq!(fails(3, "no answer"), (true, false));
        assert_eq!(fails(6, "no answer"), (true, true));
        assert_eq!(fails(9, "no answer"), (false, true));
        assert_eq!(fails(9, "another key"), (true, true));
    }

    #[test]
    fn the_backoff_doubles_up_to_its_cap_with_jitter() {
        let mut backoff = Backoff::new([1; 32]);
        let mut full = Duration::from_millis(100);
        for _ in 0..40 {
            let wait = backoff.next();
            assert!(wait >= full / 2 && wait <= full, "{wait:?} of {full:?}");
            full = (full * 2).min(Backoff::CAP);
        }
        backoff.reset();
        assert!(backoff.next() <= Duration::from_millis(100));
        let draws = |seed| {
            let mut backoff = Backoff::new([seed; 32]);
            (0..5).map(|_| backoff.next()).collect::<Vec<_>>()
        };
        assert_eq!(draws(1), draws(1));
        assert_ne!(draws(1), draws(2));
    }
}
