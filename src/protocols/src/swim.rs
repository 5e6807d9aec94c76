//! The failure detector. It decides which members are alive from its own probes, from suspicions that other members
//! publish, and from all incoming traffic.
//!
//! It implements SWIM (Das, Gupta, Motivala 2002) with Lifeguard (Dadgar, Phillips, Currey 2018). Probes have their own
//! frames ([`SwimFrame`]), and suspicions are published as gossip keys of the accuser. A member that receives a
//! suspicion first probes the suspect itself, so it declares a member down only after its own probe went unanswered. It
//! need not wait for a refutation to spread by gossip, and a bad link between two members affects only those two.
//!
//! # Invariants
//!
//! - Only a suspect that failed this member's own probe is declared down.
//! - Only a member itself raises its incarnation, and it sends the new value only once that is durable (R9).
//! - The view contains exactly this member and the members of the roster. Each has at most one probe in flight.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use collective_types::identity::MemberId;
use collective_types::roster::Timing;
use collective_types::time::Instant;
use rand_chacha::ChaCha8Rng;
use rand_core::{Rng, SeedableRng};

use crate::liveness::{Belief, Liveness, LivenessView};

mod frame;
mod out;
mod pending;
mod receive;
#[cfg(test)]
mod tests;
mod tick;
mod timeouts;

pub use frame::{FRAME_BYTES_MAX, SwimFrame};
pub use out::{Cause, SwimOut};

use pending::{Probes, Relays, Suspicions};

/// Number of members that are asked to probe when a direct probe got no answer; k in SWIM.
const HELPERS: usize = 3;
/// Ratio of the longest suspicion, without confirmations, to the shortest (memberlist's SuspicionMaxTimeoutMult).
const SUSPICION_MAX_FACTOR: u32 = 6;
/// Number of confirmations that reduce a suspicion to its shortest time.
const CONFIRMATIONS: usize = 3;
/// Lifeguard 4.2: how far c of k confirmations shorten a suspicion from the longest towards the shortest time, in
/// thousandths: ln(c+1) / ln(k+1). It is a table, so that every machine computes the same.
const SHORTENED_PERMILLE: [[u32; CONFIRMATIONS + 1]; CONFIRMATIONS + 1] =
    [[1_000; 4], [0, 1_000, 1_000, 1_000], [0, 631, 1_000, 1_000], [0, 500, 792, 1_000]];
/// The worst local health (memberlist's AwarenessMaxMultiplier).
const HEALTH_MAX: u8 = 8;
/// How long after a verdict the member is first probed again, and the longest pause between two such probes.
const REPROBE_FIRST: Duration = Duration::from_secs(2);
const REPROBE_MAX: Duration = Duration::from_secs(8);
/// Periods after which a member is probed even if it sends by itself, to test the path to it and back.
const PROBE_ANYWAY_PERIODS: u32 = 10;
/// Number of scans per period for members that are not healthy.
const SCANS_PER_PERIOD: u32 = 5;
/// Number of members above which the cluster is large, and work that all members would do at once is limited. A member
/// that was never heard from gets a period for its link to come up before it is probed. Otherwise, when hundreds start,
/// each would probe all others, and then again through three helpers each. Also, at first only some publish a
/// suspicion.
pub const LARGE_CLUSTER: usize = 32;
/// Approximate number of members in a large cluster that publish a suspicion which all reach at once, for example when
/// all links of a member break. Three are enough to shorten the suspect's time.
const PUBLISHERS: usize = 16;
/// Maximum number of probes in progress for other members. Further requests are answered with a nack.
const RELAYS_MAX: usize = 1_024;
/// How far a valid accusation may be ahead of this member's incarnation. R9 handles rolled-back members.
const LEAP_MAX: u64 = 1 << 20;
/// The highest incarnation accepted from others. It is far above every real one, so that adding one never overflows.
const INCARNATION_MAX: u64 = 1 << 62;

/// A probe in progress. There is one at a time per member.
#[derive(Clone, Debug)]
struct Probe {
    /// The number of the datagram and of the requests to helpers.
    seq: u32,
    /// The number of the ping on a stream, once it was sent.
    reliable_seq: Option<u32>,
    started: Instant,
    /// When to ask helpers; none once they were asked.
    escalate: Option<Instant>,
    deadline: Instant,
    /// The helpers, and whether each reported that it got no answer either.
    helpers: BTreeMap<MemberId, bool>,
    /// Whether it belongs to the regular round. Only these affect the local health score, since hints come in bursts.
    is_scheduled: bool,
}

impl Probe {
    fn due(&self) -> Instant {
        self.escalate.unwrap_or(self.deadline)
    }
}

/// A probe on behalf of another member.
#[derive(Clone, Copy, Debug)]
struct Relay {
    origin: MemberId,
    origin_seq: u32,
    target: MemberId,
    started: Instant,
    /// When to report that there was no answer; none once that was sent.
    nack: Option<Instant>,
    expires: Instant,
}

impl Relay {
    fn due(&self) -> Instant {
        self.nack.unwrap_or(self.expires)
    }
}

/// A suspicion against a member. Its timeout is counted from `since`.
#[derive(Clone, Debug)]
struct Suspicion {
    since: Instant,
    /// The helpers in the last failed probe.
    through: Vec<MemberId>,
}

/// A suspicion that another member published about the accused.
#[derive(Clone, Copy, Debug)]
struct Accusation {
    incarnation: u64,
    at: Instant,
}

/// The state that is kept about each other member besides the belief.
#[derive(Clone, Debug, Default)]
struct Peer {
    /// The smoothed time between two lease messages directly from it. `last_lease` is when the last one arrived.
    cadence: Option<Duration>,
    last_lease: Option<Instant>,
    /// When the last frame other than a [`SwimFrame`] arrived directly from the member.
    last_other: Option<Instant>,
    /// Whether the present silence already triggered a probe.
    overdue: bool,
    /// Whether its link broke since the last scan.
    link_down: bool,
    /// The incarnation at which this member published its suspicion.
    published: Option<u64>,
    /// Whether this member left it to others to publish the suspicion.
    is_left_to_others: bool,
    accusers: BTreeMap<MemberId, Accusation>,
    /// When to probe a member again that is down. `pause` is the time until the next such probe.
    reprobe: Instant,
    pause: Duration,
}

impl Peer {
    /// Returns whether so many other members published their suspicion that one more would not shorten the suspect's
    /// time. In a large cluster every member notices a failure, and each publication goes to all members. Each accuser
    /// needs enough accusations besides its own.
    fn is_accused_enough(&self, incarnation: u64) -> bool {
        self.accusers.values().filter(|it| it.incarnation >= incarnation).count() > CONFIRMATIONS
    }

    fn expect_every(&mut self, gap: Duration) {
        self.cadence = Some(self.cadence.map_or(gap, |cadence| (cadence * 7 + gap) / 8));
    }

    /// Returns the silence after which a member is probed at once: three lease messages are missing. Returns none for a
    /// member that does not send several times a period.
    fn silence_max(&self, period: Duration, timeout: Duration) -> Option<Duration> {
        self.cadence.filter(|cadence| *cadence <= period / 2).map(|cadence| (cadence * 3).max(timeout))
    }
}

/// One member's failure detector. It is a pure state machine: time and frames go in, actions come out.
#[derive(Clone, Debug)]
pub struct Swim {
    me: MemberId,
    incarnation: u64,
    timing: Timing,
    rng: ChaCha8Rng,
    view: LivenessView,
    peers: BTreeMap<MemberId, Peer>,
    probes: Probes,
    relays: Relays,
    /// The members that the next scan checks: those that are not healthy, have a broken link, or send regularly. Others
    /// cost nothing. Adding a member moves the scan forward to when that member needs it.
    watched: BTreeSet<MemberId>,
    /// A verdict requires a failed probe of this member's own.
    suspicions: Suspicions,
    /// The members in the order of this round. `cursor` is the number of those already probed.
    order: Vec<MemberId>,
    cursor: usize,
    seq: u32,
    health: u8,
    /// When the last frame arrived from any member.
    heard: Instant,
    /// The incarnation that is being saved. It is then sent to `accusers` at once.
    raising: Option<u64>,
    knows_later_run: bool,
    accusers: BTreeSet<MemberId>,
    next_period: Instant,
    next_scan: Instant,
    leaving: bool,
}

impl Swim {
    /// Creates a prober that knows no other member.
    ///
    /// `incarnation` is the persisted one of this start. `seed` determines the order of probes and the helpers.
    pub fn new(me: MemberId, incarnation: u64, timing: Timing, seed: [u8; 32], now: Instant) -> Self {
        let mut rng = ChaCha8Rng::from_seed(seed);
        // Each member begins its periods at a random offset, so that they do not all probe at the same time.
        let phase = Duration::from_millis(u64::from(rng.next_u32() % timing.probe_interval_ms.max(1)));
        let mut swim = Self {
            me,
            incarnation,
            timing,
            rng,
            view: LivenessView::default(),
            peers: BTreeMap::new(),
            probes: Probes::default(),
            relays: Relays::default(),
            watched: BTreeSet::new(),
            suspicions: Suspicions::default(),
            order: Vec::new(),
            cursor: 0,
            seq: 0,
            health: 0,
            heard: now,
            raising: None,
            knows_later_run: false,
            accusers: BTreeSet::new(),
            next_period: now + phase,
            next_scan: now,
            leaving: false,
        };

        // The view always contains this member.
        swim.set_members(std::iter::empty(), now);
        swim
    }

    /// Changes the timing. Probes and suspicions that have begun keep their deadlines.
    pub fn set_timing(&mut self, timing: Timing, now: Instant) {
        self.timing = timing;
        self.next_period = self.next_period.min(now + self.period());
        self.next_scan = now;
    }

    /// Sets the members of the roster. All others are forgotten and ignored.
    ///
    /// A new member is a suspect until there is evidence that it is alive. It is probed at the next tick, or a period
    /// later in a large cluster.
    pub fn set_members(&mut self, ids: impl Iterator<Item = MemberId>, now: Instant) {
        let mut ids: BTreeSet<_> = ids.collect();
        ids.insert(self.me);

        // Forget everything about the members that are gone, including their accusations of others.
        let added = self.view.retain(&ids, now);
        self.peers.retain(|id, _| ids.contains(id));
        self.probes.retain(&ids);
        self.suspicions.retain(&ids);
        self.relays.retain(|relay| ids.contains(&relay.origin) && ids.contains(&relay.target));
        self.watched.retain(|id| ids.contains(id));
        self.order.retain(|id| ids.contains(id));
        for peer in self.peers.values_mut() {
            peer.accusers.retain(|id, _| ids.contains(id));
        }
        self.cursor = self.cursor.min(self.order.len());

        // New members start as suspects.
        for id in added {
            if id == self.me {
                self.set_own_state(now);
                continue;
            }
            self.peers.insert(id, Peer { reprobe: now, pause: REPROBE_FIRST, ..Peer::default() });
            // One period more than for a known member, because its first link may not be established yet.
            let since = now + self.period();
            self.suspicions.add(id, Suspicion { since, through: Vec::new() }, false);
            self.watched.insert(id);
            // SWIM 4.3: a new member gets a random position in the rest of the current round.
            let at = self.random_below(self.order.len() - self.cursor + 1) + self.cursor;
            self.order.insert(at, id);
            self.next_scan = now;
        }

        debug_assert_eq!(self.view.len(), self.peers.len() + 1, "the view must hold the peers and this member");
        debug_assert_eq!(self.order.len(), self.peers.len(), "a round must include each peer once");
    }

    /// Processes a frame. `from` is the member at the other end of the link.
    pub fn on_frame(&mut self, from: MemberId, frame: SwimFrame, now: Instant) -> Vec<SwimOut> {
        let mut out = Vec::new();
        if !self.peers.contains_key(&from) {
            return out;
        }

        // A member that still sends pings has missed the announcement.
        if self.leaving {
            if let SwimFrame::Ping { reliable, .. } = frame {
                let leave = SwimFrame::Leave { incarnation: self.incarnation };
                out.push(SwimOut::Send { to: from, frame: leave, reliable });
            }
            return out;
        }

        // A frame shows that its sender is alive. Its incarnation is processed first, because a member that has left
        // returns only with a later one.
        match frame {
            SwimFrame::Ping { seq, incarnation, accuses, reliable } => {
                self.on_incarnation(from, incarnation, now, &mut out);
                self.on_frame_from(from, now, &mut out);
                let answer = SwimFrame::Ack { seq, incarnation: self.incarnation };
                out.push(SwimOut::Send { to: from, frame: answer, reliable });
                if let Some(incarnation) = accuses {
                    self.refute(from, incarnation, &mut out);
                }
                self.report_leave(from, incarnation, &mut out);
            }
            SwimFrame::Ack { seq, incarnation } => {
                self.on_incarnation(from, incarnation, now, &mut out);
                self.on_frame_from(from, now, &mut out);
                self.on_ack(from, seq, incarnation, now, &mut out);
            }
            SwimFrame::PingReq { seq, target } => {
                self.on_frame_from(from, now, &mut out);
                self.on_ping_request(from, seq, target, now, &mut out);
            }
            SwimFrame::Nack { seq } => {
                self.on_frame_from(from, now, &mut out);
                self.probes.record_nack(seq, from);
            }
            SwimFrame::IndirectAck { seq, target, incarnation } => {
                self.on_frame_from(from, now, &mut out);
                self.on_indirect_ack(from, seq, target, incarnation, now, &mut out);
            }
            SwimFrame::Leave { incarnation } => self.on_leave(from, incarnation, now, &mut out),
        }
        out
    }

    /// Processes a suspicion that `accuser` published; none means that it withdrew the suspicion.
    pub fn on_suspicion(
        &mut self,
        accuser: MemberId,
        accused: MemberId,
        incarnation: Option<u64>,
        now: Instant,
    ) -> Vec<SwimOut> {
        let mut out = Vec::new();
        if self.leaving || !self.peers.contains_key(&accuser) || accuser == accused {
            return out;
        }

        // Only this member can refute a suspicion against itself.
        if accused == self.me {
            if let Some(incarnation) = incarnation {
                self.refute(accuser, incarnation, &mut out);
            }
            return out;
        }

        // The number of accusers determines the suspicion timeout, so each change invalidates the cached verdict.
        let Some(peer) = self.peers.get_mut(&accused) else { return out };
        match incarnation {
            Some(incarnation) => {
                // Gossip repeats suspicions, and a repetition must not count as a new one.
                if incarnation > INCARNATION_MAX
                    || peer.accusers.get(&accuser).is_some_and(|known| known.incarnation >= incarnation)
                {
                    return out;
                }
                peer.accusers.insert(accuser, Accusation { incarnation, at: now });
                self.suspicions.invalidate_verdict();
                self.on_accusation(accuser, accused, incarnation, now, &mut out);
            }
            None => {
                peer.accusers.remove(&accuser);
                self.suspicions.invalidate_verdict();
                self.on_withdrawal(accused, now, &mut out);
            }
        }
        out
    }

    /// Processes facts about a member that gossip relayed.
    ///
    /// Only a later incarnation has an effect, because third parties repeat the old one long after a member is gone.
    pub fn on_gossip(&mut self, member: MemberId, incarnation: u64, leaving: bool, now: Instant) -> Vec<SwimOut> {
        let mut out = Vec::new();
        if self.leaving || !self.peers.contains_key(&member) {
            return out;
        }

        let is_dialled = self.view.get(member).is_some_and(|belief| self.is_being_dialled(belief, now));
        let before = self.view.get(member).map(Belief::claim);
        if leaving {
            self.on_leave(member, incarnation, now, &mut out);
        } else {
            self.on_incarnation(member, incarnation, now, &mut out);
        }

        let after = self.view.get(member).map(Belief::claim);
        let was_away = before.is_some_and(|before| before.state != Liveness::Alive);
        if before != after && was_away && !is_dialled && !leaving {
            // Relayed facts may be outdated, so probe the member itself at once.
            self.start_probe(member, false, now, &mut out);
        }
        out
    }

    /// Records that an authenticated frame arrived directly from a member, other than a [`SwimFrame`] or a lease
    /// message.
    pub fn heard(&mut self, member: MemberId, now: Instant) -> Vec<SwimOut> {
        let mut out = Vec::new();
        if !self.leaving {
            self.on_other_frame(member, now, &mut out);
        }
        out
    }

    /// Records that a lease message arrived directly from a member. The next one is due within a third of T, so a
    /// silence is noticed soon.
    pub fn heard_lease(&mut self, member: MemberId, now: Instant) -> Vec<SwimOut> {
        let mut out = Vec::new();
        if !self.leaving {
            self.on_lease_message(member, now, &mut out);
        }
        out
    }

    /// Records that the link to a member broke. As this is only a hint, it moves the next probe forward to the next
    /// tick.
    pub fn link_down(&mut self, member: MemberId, now: Instant) {
        if let Some(peer) = self.peers.get_mut(&member) {
            peer.link_down = true;
            self.watched.insert(member);
            self.next_scan = self.next_scan.min(now);
        }
    }

    /// Does everything that is due.
    ///
    /// A call more than two periods late means that this process was paused and others may have answered meanwhile. In
    /// that case the health score worsens, all suspicion timeouts restart, and no member is declared down.
    pub fn tick(&mut self, now: Instant) -> Vec<SwimOut> {
        let mut out = Vec::new();
        if self.leaving {
            return out;
        }
        if now.since(self.next_due()) > self.period() * 2 {
            self.wake_from_pause(now);
            return out;
        }

        self.tick_probes(now, &mut out);
        self.tick_relays(now, &mut out);
        if now >= self.next_scan {
            self.scan(now, &mut out);
        }
        self.expire_suspicions(now, &mut out);
        if now >= self.next_period {
            self.probe_next(now, &mut out);
            // Lifeguard 4.1: an unhealthy member probes less often.
            self.next_period = now + self.period() * (u32::from(self.health) + 1);
        }
        out
    }

    /// Records that an incarnation requested by [`SwimOut::RaiseIncarnation`] is durable, and sends it to the accusers.
    pub fn incarnation_saved(&mut self, incarnation: u64) -> Vec<SwimOut> {
        self.incarnation = self.incarnation.max(incarnation);
        if self.raising.is_some_and(|raising| raising <= self.incarnation) {
            self.raising = None;
        }
        if let Some(belief) = self.view.get_mut(self.me) {
            belief.incarnation = self.incarnation;
        }
        let mut out = Vec::new();
        for to in std::mem::take(&mut self.accusers) {
            self.send_ping(to, None, true, &mut out);
        }
        out
    }

    /// Announces to every member that this one is leaving, by datagram and by stream, and stops probing.
    pub fn leave(&mut self, now: Instant) -> Vec<SwimOut> {
        let mut out = Vec::new();
        for to in self.peers.keys() {
            // Members that seem to be away get the datagram only, because a stream would need a new connection.
            for reliable in [false, true].into_iter().filter(|reliable| !reliable || self.view.is_up(*to)) {
                let frame = SwimFrame::Leave { incarnation: self.incarnation };
                out.push(SwimOut::Send { to: *to, frame, reliable });
            }
        }
        self.leaving = true;
        self.probes.clear();
        self.relays.clear();
        self.view.set_state(self.me, Liveness::Left, now);
        out
    }

    /// Turns every member that is down into a new suspect. Called when quorum came back, which makes old verdicts
    /// worthless.
    pub fn reconsider(&mut self, now: Instant) -> Vec<SwimOut> {
        let mut out = Vec::new();
        // R12: what a member concluded while it was isolated says nothing about the others.
        for id in self.in_state(|state| state == Liveness::Down) {
            self.suspect(id, now + self.period(), Cause::Reconsidered, now, &mut out);
            self.start_probe(id, false, now, &mut out);
        }
        out
    }

    /// Returns the beliefs about all members.
    pub fn view(&self) -> &LivenessView {
        &self.view
    }

    /// Returns this member's incarnation, the last one that is durable.
    pub fn incarnation(&self) -> u64 {
        self.incarnation
    }

    /// Returns the local health score: 0 is healthy, 8 is worst.
    pub fn health(&self) -> u8 {
        self.health
    }

    /// Returns when [`Swim::tick`] is to be called next.
    pub fn next_due(&self) -> Instant {
        if self.leaving {
            return Instant::from_nanos(u64::MAX);
        }
        let due = [self.probes.next_due(), self.relays.next_due(), self.verdict_due()];
        due.into_iter().flatten().fold(self.next_period.min(self.next_scan), Instant::min)
    }
}

impl Swim {
    /// Returns whether to publish this member's suspicion now. In a large cluster some members publish at once. The
    /// others do so a period later, if their next probe fails too and they have not received enough suspicions.
    fn should_publish(&mut self, accused: MemberId, incarnation: u64) -> bool {
        let is_drawn = self.view.len() <= LARGE_CLUSTER || self.random_below(self.view.len()) < PUBLISHERS;
        let Some(peer) = self.peers.get_mut(&accused) else { return false };
        if peer.published == Some(incarnation) || peer.is_accused_enough(incarnation) {
            return false;
        }
        is_drawn || std::mem::replace(&mut peer.is_left_to_others, true)
    }

    /// Returns whether to wait for a member's first link: in a large cluster, for a period, if it was never heard from.
    fn is_being_dialled(&self, belief: &Belief, now: Instant) -> bool {
        self.view.len() > LARGE_CLUSTER && belief.last_heard.is_none() && now.since(belief.since) < self.period()
    }

    /// Returns when the first suspicion times out.
    fn verdict_due(&self) -> Option<Instant> {
        self.suspicions.next_due(self.view.changes(), || self.next_verdict())
    }

    fn next_verdict(&self) -> Option<Instant> {
        self.suspicions.own().map(|(id, it)| it.since + self.suspicion_timeout(id)).min()
    }

    fn set_own_state(&mut self, now: Instant) {
        self.view.set_state(self.me, if self.leaving { Liveness::Left } else { Liveness::Alive }, now);
        if let Some(belief) = self.view.get_mut(self.me) {
            belief.incarnation = self.incarnation;
        }
    }

    /// Sets a belief and reports the change. Withdraws this member's suspicion if the other one is alive or has left.
    fn set_liveness(&mut self, member: MemberId, to: Liveness, cause: Cause, now: Instant, out: &mut Vec<SwimOut>) {
        debug_assert_ne!(member, self.me, "no evidence may change this member's view of itself");
        let Some(from) = self.view.get(member).map(|belief| belief.state) else { return };

        // End what the new state makes pointless. A published suspicion stays while the member is down, so that others
        // can confirm it.
        if to != Liveness::Suspect {
            self.suspicions.remove(member);
        }
        if to == Liveness::Left {
            self.probes.remove(member);
        }
        if let Some(peer) = self.peers.get_mut(&member)
            && matches!(to, Liveness::Alive | Liveness::Left)
        {
            peer.is_left_to_others = false;
            if peer.published.take().is_some() {
                out.push(SwimOut::ClearSuspicion { accused: member });
            }
        }

        // A member that is not alive needs the attention of the next scan.
        if from != to {
            if to != Liveness::Alive {
                self.watched.insert(member);
                self.next_scan = self.next_scan.min(now + self.period() / SCANS_PER_PERIOD);
            }
            self.view.set_state(member, to, now);
            out.push(SwimOut::Changed { member, from, to, cause });
        }
    }

    /// Makes a member a suspect. The timeout is counted from `since`, or from earlier if it is already a suspect.
    fn suspect(&mut self, member: MemberId, since: Instant, cause: Cause, now: Instant, out: &mut Vec<SwimOut>) {
        let was_heard = self.view.get(member).is_some_and(|belief| belief.last_heard.is_some());
        let suspicion = Suspicion { since, through: Vec::new() };
        self.suspicions.add(member, suspicion, was_heard && cause != Cause::Reconsidered);
        self.set_liveness(member, Liveness::Suspect, cause, now, out);
    }

    fn start_probe(&mut self, member: MemberId, is_scheduled: bool, now: Instant, out: &mut Vec<SwimOut>) {
        if !self.peers.contains_key(&member) || self.probes.contains(member) {
            return;
        }
        let seq = self.send_ping(member, self.published(member), false, out);
        let probe = Probe {
            seq,
            reliable_seq: None,
            started: now,
            escalate: Some(now + self.timeout()),
            deadline: now + self.probe_period(),
            helpers: BTreeMap::new(),
            is_scheduled,
        };
        self.probes.insert(member, probe);
    }

    fn send_ping(&mut self, to: MemberId, accuses: Option<u64>, reliable: bool, out: &mut Vec<SwimOut>) -> u32 {
        self.seq = self.seq.wrapping_add(1);
        let frame = SwimFrame::Ping { seq: self.seq, incarnation: self.incarnation, accuses, reliable };
        out.push(SwimOut::Send { to, frame, reliable });
        self.seq
    }

    /// Draws up to k members that are up, alive ones before suspects. If there are no more than k, all are chosen:
    /// memberlist #350 missed the only third member.
    fn choose_helpers(&mut self, target: MemberId) -> Vec<MemberId> {
        let mut chosen = Vec::new();
        for wanted in [Liveness::Alive, Liveness::Suspect] {
            let mut pool = self.in_state(|state| state == wanted);
            pool.retain(|id| *id != target && *id != self.me);
            while chosen.len() < HELPERS && !pool.is_empty() {
                let at = self.random_below(pool.len());
                chosen.push(pool.swap_remove(at));
            }
        }
        chosen
    }

    fn in_state(&self, wanted: impl Fn(Liveness) -> bool) -> Vec<MemberId> {
        self.view.iter().filter(|(_, belief)| wanted(belief.state)).map(|(id, _)| id).collect()
    }

    fn published(&self, member: MemberId) -> Option<u64> {
        self.peers.get(&member).and_then(|peer| peer.published)
    }

    fn adjust_health(&mut self, change: i32) {
        let score = i32::from(self.health).saturating_add(change).clamp(0, i32::from(HEALTH_MAX));
        self.health = u8::try_from(score).unwrap_or(HEALTH_MAX);
    }

    /// Returns a random number below `end`, which is at least 1. The modulo bias does not matter here.
    fn random_below(&mut self, end: usize) -> usize {
        self.rng.next_u32() as usize % end.max(1)
    }
}

fn duration_nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}
