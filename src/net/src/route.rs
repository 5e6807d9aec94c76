//! Path selection for one link: decides to which of the peer's addresses each packet goes.
//!
//! The time is passed in, so tests can script any sequence of events.
//!
//! - **Single path.** A packet goes to one address. Nothing is sent twice.
//! - **Follow the peer.** Packets go where the peer was last heard. After a switch, the member that chooses briefly
//!   ignores packets still arriving on the old path; otherwise the two would keep switching each other back.
//! - **Failover.** If the second packet gets no response, the addresses are tried in rotation until one responds. The
//!   first packet does not count, because it is often an ACK. QUIC's retransmissions drive the rotation, so there is no
//!   timer.
//! - **Recently heard.** Only addresses at which the peer was heard recently are tried. A release without path failover
//!   sends from one address, and so is never contacted at another.
//! - **Heartbeats.** Idle addresses get an occasional heartbeat, along with a packet that is sent anyway.
//! - **No failback.** No network is declared up or down, and a link stays on its path for as long as that works.

#[cfg(test)]
mod tests;

use std::net::SocketAddr;
use std::time::Duration;

use collective_protocols::routes::{HeardAt, RouteReport};
use collective_types::identity::Fingerprint;
use collective_types::safeguards::ADDRESSES_TAKE_TURNS;

/// The number of heartbeat intervals for which an address counts as recently heard.
const RECENT_HEARTBEATS: u32 = 3;
/// The active address gets a heartbeat only once in this many rounds. That shows the peer that it can expect heartbeats
/// there later.
const HEARTBEATS_IN_USE_APART: u32 = 4;
/// How often a link tries to leave an address that the peer does not publish. Behind a NAT, no other one works.
const LEAVINGS_MAX: u8 = 3;

/// The timing parameters that all routes of a member share.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pace {
    /// How long to wait for a response from one address before trying the next.
    pub(crate) attempt: Duration,
    /// The interval between heartbeats.
    pub(crate) heartbeat: Duration,
}

/// One address of the peer.
#[derive(Debug)]
struct Path {
    address: SocketAddr,
    /// Whether the peer publishes it. The address of the handshake counts even if it does not.
    is_published: bool,
    /// When the route got this address.
    since: Duration,
    heard: Option<Duration>,
    has_sent_signs: bool,
}

impl Path {
    const fn new(address: SocketAddr, now: Duration) -> Self {
        Self { address, is_published: false, since: now, heard: None, has_sent_signs: false }
    }

    fn was_heard_lately(&self, pace: Pace, now: Duration) -> bool {
        self.heard.is_some_and(|heard| now.saturating_sub(heard) < pace.heartbeat * RECENT_HEARTBEATS)
    }
}

/// The traffic that was sent since the last packet from the peer.
#[derive(Clone, Copy, Debug)]
enum Unanswered {
    Nothing,
    One,
    /// Further packets were sent. This address has been tried since that time.
    More(SocketAddr, Duration),
}

/// The addresses of one link, and which of them is in use.
#[derive(Debug)]
pub(crate) struct Route {
    /// The address of the handshake, under which QUIC knows the link for as long as it lasts.
    known_as: SocketAddr,
    /// Whether this member chooses the address: the one with the smaller fingerprint does.
    chooses: bool,
    paths: Vec<Path>,
    in_use: SocketAddr,
    /// When the address in use last changed.
    changed: Option<Duration>,
    unanswered: Unanswered,
    heartbeats_due: Duration,
    /// The number of rounds of heartbeats that were sent.
    rounds: u32,
    /// How often the link tried to leave an address that the peer does not publish.
    leavings: u8,
    /// Whether such an attempt is in progress. It ends with a response or a timeout.
    is_leaving: bool,
}

impl Route {
    /// Creates the route of a link that has just come up at an address.
    pub(crate) fn new(known_as: SocketAddr, chooses: bool, now: Duration) -> Self {
        Self {
            known_as,
            chooses,
            paths: vec![Path { heard: Some(now), ..Path::new(known_as, now) }],
            in_use: known_as,
            changed: None,
            unanswered: Unanswered::Nothing,
            heartbeats_due: now,
            rounds: 0,
            leavings: 0,
            is_leaving: false,
        }
    }

    pub(crate) const fn known_as(&self) -> SocketAddr {
        self.known_as
    }

    pub(crate) const fn in_use(&self) -> SocketAddr {
        self.in_use
    }

    pub(crate) fn addresses(&self) -> impl Iterator<Item = SocketAddr> {
        self.paths.iter().map(|path| path.address)
    }

    /// Returns whether there is more than one address. Otherwise the packets of the link need no route.
    pub(crate) const fn has_choice(&self) -> bool {
        self.paths.len() > 1
    }

    /// Replaces the addresses that the peer publishes. What is known of those that stay is kept.
    pub(crate) fn publish(&mut self, published: &[SocketAddr], now: Duration) {
        if !self.has_choice() {
            // Packets were not tracked until now, but the link is up, so its address counts as recently heard.
            self.paths[0].heard = Some(now);
        }
        self.paths.retain(|path| path.address == self.known_as || published.contains(&path.address));
        for address in published {
            if self.path(*address).is_none() {
                self.paths.push(Path::new(*address, now));
                self.heartbeats_due = now;
            }
        }
        self.paths.iter_mut().for_each(|path| path.is_published = published.contains(&path.address));
        if self.path(self.in_use).is_none() {
            let latest = self.paths.iter().max_by_key(|path| path.heard);
            self.change_to(latest.map_or(self.known_as, |path| path.address), now);
        }
    }

    /// Notes a packet of the link.
    pub(crate) fn hear(&mut self, from: SocketAddr, pace: Pace, now: Duration) {
        if self.note_heard(from, pace, now).is_none() {
            return;
        }
        let has_just_changed = self.changed.is_some_and(|changed| now.saturating_sub(changed) < pace.attempt);
        if from == self.in_use {
            (self.unanswered, self.is_leaving) = (Unanswered::Nothing, false);
        } else if !(self.is_leaving || self.chooses && has_just_changed) {
            self.change_to(from, now);
        }
    }

    /// Records a heartbeat. It is not a response, because the peer sends it whether or not it receives this member's
    /// packets.
    pub(crate) fn on_heartbeat(&mut self, from: SocketAddr, pace: Pace, now: Duration) {
        let Some(path) = self.note_heard(from, pace, now) else { return };
        path.has_sent_signs = true;
        let is_published = path.is_published;
        // The link may have come up on a network that the peer's `advertise` rules out.
        let is_unwanted = self.path(self.in_use).is_some_and(|path| !path.is_published);
        if is_published && is_unwanted && self.leavings < LEAVINGS_MAX {
            (self.leavings, self.is_leaving) = (self.leavings + 1, true);
            self.change_to(from, now);
        }
    }

    /// Returns the address for the next packet, and those that get a heartbeat with it.
    pub(crate) fn target(&mut self, pace: Pace, now: Duration) -> (SocketAddr, Vec<SocketAddr>) {
        debug_assert!(self.path(self.in_use).is_some(), "the address in use must be one of the peer's");

        // An address that stays silent for one attempt gives way to the next.
        self.unanswered = match self.unanswered {
            Unanswered::Nothing => Unanswered::One,
            Unanswered::One => Unanswered::More(self.in_use, now),
            Unanswered::More(tried, since)
                if ADDRESSES_TAKE_TURNS.forbids(now.saturating_sub(since) >= pace.attempt) =>
            {
                // Another network may have just recovered. Neither side would notice until the next regular heartbeat.
                self.heartbeats_due = now;
                self.is_leaving = false;
                Unanswered::More(self.next_after(tried, pace, now), now)
            }
            waiting @ Unanswered::More(..) => waiting,
        };
        let target = match self.unanswered {
            Unanswered::More(tried, _) => tried,
            _ => self.in_use,
        };

        // Heartbeats go to the other published addresses, and in some rounds to the target too.
        if now < self.heartbeats_due {
            return (target, Vec::new());
        }
        self.heartbeats_due = now + pace.heartbeat;
        let is_for_all = self.rounds.is_multiple_of(HEARTBEATS_IN_USE_APART);
        self.rounds = self.rounds.wrapping_add(1);
        let targets = self.paths.iter().filter(|path| path.is_published && (is_for_all || path.address != target));
        (target, targets.map(|path| path.address).collect())
    }

    /// Returns how long ago a packet last arrived from each address of the peer.
    pub(crate) fn report(&self, peer: Fingerprint, now: Duration) -> RouteReport {
        let heard_at = |path: &Path| HeardAt {
            address: path.address,
            silent: now.saturating_sub(path.heard.unwrap_or(path.since)),
            was_heard: path.heard.is_some(),
            has_sent_signs: path.has_sent_signs,
        };
        let shown = self.paths.iter().filter(|path| path.is_published || path.address == self.in_use);
        RouteReport { peer, in_use: self.in_use, addresses: shown.map(heard_at).collect() }
    }

    fn path(&self, address: SocketAddr) -> Option<&Path> {
        self.paths.iter().find(|path| path.address == address)
    }

    fn note_heard(&mut self, from: SocketAddr, pace: Pace, now: Duration) -> Option<&mut Path> {
        let path = self.paths.iter_mut().find(|path| path.address == from)?;
        if !path.was_heard_lately(pace, now) {
            // This path is new or has recovered, so the peer should learn of it promptly.
            self.heartbeats_due = now;
        }
        path.heard = Some(now);
        Some(path)
    }

    const fn change_to(&mut self, address: SocketAddr, now: Duration) {
        (self.in_use, self.changed, self.unanswered) = (address, Some(now), Unanswered::Nothing);
    }

    /// Returns the next address to try after the given one.
    fn next_after(&self, tried: SocketAddr, pace: Pace, now: Duration) -> SocketAddr {
        let is_candidate = |path: &&Path| path.address == self.in_use || path.was_heard_lately(pace, now);
        let mut rotation: Vec<_> = self.paths.iter().filter(is_candidate).map(|path| path.address).collect();
        // One cable often carries both IPv4 and IPv6, so an address of the same family is more likely to use another
        // cable.
        rotation.sort_by_key(|address| (*address != self.in_use, address.is_ipv4() != self.in_use.is_ipv4()));
        rotation.into_iter().skip_while(|address| *address != tried).nth(1).unwrap_or(self.in_use)
    }
}
