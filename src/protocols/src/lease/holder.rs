//! The holder side of the lease protocol: decides from the voters' replies and the local clock whether this member has
//! quorum and may act for a node.
//!
//! # Invariants
//!
//! - A grant is counted from when its request was sent, less the margin for clock drift. It therefore ends here before
//!   it ends at the voter (R5).
//! - Every claim has a new number in the ledger, so a late answer about a released claim cannot confirm a later claim
//!   on the same node (R10).
//! - Each pending claim is in the ledger under the same number.
//! - The `seq` of requests increases strictly, across all voters.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;
use std::time::Duration;

use collective_types::identity::{MemberId, SessionId};
use collective_types::name::NodeName;
use collective_types::quorum::Quorum;
use collective_types::roster::{Roster, Version};
use collective_types::safeguards::{CLOCK_MARGIN, CONFIRMED_CLAIMS, COUNT_FROM_ASKING, QUORUM_BY_MAJORITY};
use collective_types::time::Instant;

use super::grants::{Counted, Grants, Usable};
use super::ledger::Ledger;
use super::peer::Peer;
use super::{LeaseAck, LeaseRequest, OldDisk, RefusalReason, Stamp, Stamps, Verdict};

/// The number of rounds for which a voter must have granted leases before another voter may stop.
const ROUNDS_UNTIL_RELIABLE: u32 = 2;
/// The number of unanswered requests in one round at which changed claims stop triggering additional requests.
const UNANSWERED_MAX: usize = 4;
/// When two voters send requests to each other, one of them sends early, by a round divided by this number.
const EARLY_DIVISOR: u32 = 16;
/// The number of lease durations for which a voter must reject the newest request as outdated before this process
/// concludes that it was restored from a memory snapshot.
const OUTDATED_LEASES: u32 = 2;
/// The amount by which `seq` is then raised. It exceeds the number of requests that any process sends.
const SEQ_LEAP: u64 = 1 << 40;

/// A node this session claims.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Claim<'a> {
    /// The node.
    pub node: &'a NodeName,
    /// The term of the claim.
    pub term: u64,
    /// Whether a majority has confirmed it at some time. The member may act only while [`Holder::acts`] returns true.
    pub is_confirmed: bool,
}

/// A result of a claim.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClaimEvent {
    /// A majority confirmed it for the first time.
    Confirmed {
        /// The node.
        node: NodeName,
        /// The term of the claim.
        term: u64,
    },
    /// A voter refused it before a majority confirmed it. The claim is repeated once the reason may have passed.
    Refused {
        /// The node.
        node: NodeName,
        /// The term of the claim.
        term: u64,
        /// Why the voter refused it.
        reason: RefusalReason,
        /// The voter.
        by: MemberId,
    },
}

impl ClaimEvent {
    /// Returns the node of the claim.
    pub const fn node(&self) -> &NodeName {
        let (Self::Confirmed { node, .. } | Self::Refused { node, .. }) = self;
        node
    }
}

/// The requesting side of the leases: one session of one member.
#[derive(Clone, Debug)]
pub struct Holder {
    pub(super) me: MemberId,
    session: SessionId,
    pub(super) ledger: Ledger,
    /// The `seq` of the last request at the time when releases were last dropped from the ledger.
    dropped_at_seq: u64,
    /// Claims that no majority has confirmed yet, by their number.
    pending: BTreeMap<u64, NodeName>,
    seq: u64,
    /// When a request to every voter is due ahead of its round, because there are changes to send.
    renew_all_at: Instant,
    /// The interval between rounds under the previous timing, and when its last grants expire.
    former_renewal: Option<(Duration, Instant)>,
    peers: BTreeMap<MemberId, Peer>,
    cache: Cache,
    stamps: Stamps,
    /// The `seq` of the last request before this member's own counters last rose.
    raised_at_seq: u64,
    old_disk: OldDisk,
    /// Whether a voter has seen a later run of this member since the last [`Holder::take_later_run`].
    knows_later_run: bool,
}

/// Derived values that are needed for every event.
#[derive(Clone, Debug, Default)]
struct Cache {
    /// The grants that count under one roster. A voter's new grant replaces its previous one here. When the set of
    /// voters with grants changes, this is cleared.
    counted: OnceLock<Counted>,
    /// When the first voter is due for a request under the roster of that version, apart from `renew_all_at`. Cleared
    /// whenever a request was sent or may be due sooner.
    next_request_at: OnceLock<(Version, Option<Instant>)>,
}

impl Cache {
    fn forget_due_time(&mut self) {
        self.next_request_at = OnceLock::new();
    }

    /// Replaces one voter's cached grant. If that is not possible, all grants are counted again when next needed.
    fn update_grant(&mut self, roster: &Roster, renewed: Option<Usable>) {
        if let Some(counted) = self.counted.get_mut()
            && counted.under == roster.hash()
            && let Some(renewed) = renewed
            && counted.renew(renewed)
        {
            return;
        }
        self.forget_grants();
    }

    fn forget_grants(&mut self) {
        self.counted = OnceLock::new();
    }
}

impl Holder {
    /// Creates the holder of a new session. It claims nothing, and its first round is due.
    pub fn new(me: MemberId, session: SessionId) -> Self {
        Self {
            me,
            session,
            ledger: Ledger::default(),
            dropped_at_seq: 0,
            pending: BTreeMap::new(),
            seq: 0,
            renew_all_at: Instant::ZERO,
            former_renewal: None,
            peers: BTreeMap::new(),
            cache: Cache::default(),
            stamps: Stamps::default(),
            raised_at_seq: 0,
            old_disk: OldDisk::default(),
            knows_later_run: false,
        }
    }

    /// Records that this member's counters rose. Earlier requests carry lower counters than voters may know by now.
    pub fn on_raised(&mut self) {
        self.raised_at_seq = self.seq;
    }

    /// Returns whether this member's own disk is an old copy, so that its vote does not count. R9.
    pub fn has_old_disk(&self, roster: &Roster) -> bool {
        self.old_disk.is_known(roster)
    }

    /// Returns whether a voter has reported a later run of this member since the last call. R9.
    pub fn take_later_run(&mut self) -> bool {
        std::mem::take(&mut self.knows_later_run)
    }

    /// Sets whether this member's own disk is an old copy. R9.
    pub fn set_old_disk(&mut self, old_disk: OldDisk) {
        self.old_disk = old_disk;
        self.cache.forget_grants();
    }

    /// Returns this session.
    pub const fn session(&self) -> SessionId {
        self.session
    }

    /// Claims a node under a term and makes the next round due. Repeating a claim with the same term changes nothing.
    pub fn claim(&mut self, node: NodeName, term: u64, now: Instant) {
        if let Some((number, held)) = self.ledger.hold(&node) {
            if held == term {
                return;
            }
            // A claim with another term is a new claim, and needs its own confirmation.
            self.pending.remove(&number);
        }
        self.ledger.record(node.clone(), Some(term));
        self.pending.insert(self.ledger.version(), node);
        self.hurry(now);
    }

    /// Gives up a node. From now on [`Holder::acts`] returns false for it.
    pub fn release(&mut self, node: &NodeName, now: Instant) {
        if let Some((number, _)) = self.ledger.hold(node) {
            // R10: the claim's number is removed, so late acknowledgements of it have no effect.
            self.ledger.record(node.clone(), None);
            self.pending.remove(&number);
            self.hurry(now);
        }
    }

    /// Gives up every node. R12: without quorum a member claims nothing.
    pub fn release_all(&mut self, now: Instant) {
        if self.ledger.holds().next().is_some() {
            self.ledger.clear();
            self.dropped_at_seq = self.seq;
            self.pending.clear();
            self.hurry(now);
        }
    }

    /// Makes a request to every voter due at once.
    pub fn hurry(&mut self, now: Instant) {
        self.renew_all_at = self.renew_all_at.min(now);
    }

    /// Makes the next round due at once, for example after a new epoch was received. R7.
    pub fn renew_now(&mut self) {
        self.renew_all_at = Instant::ZERO;
        self.cache.forget_due_time();
        for peer in self.peers.values_mut() {
            peer.stream_until = None;
        }
    }

    /// Records that the timing of the roster `before` was replaced.
    ///
    /// Rounds stay at least as frequent until its grants have expired. A voter that has not stored the new roster yet
    /// grants nothing, and the next round of a much longer lease would come too late.
    pub fn on_timing_change(&mut self, before: &Roster, now: Instant) {
        self.former_renewal = Some((self.renewal(before, now), now + before.timing.lease()));
    }

    /// Returns the interval between rounds.
    fn renewal(&self, roster: &Roster, now: Instant) -> Duration {
        match self.former_renewal {
            Some((former, until)) if now < until => former.min(roster.timing.renewal()),
            _ => roster.timing.renewal(),
        }
    }

    /// Returns when [`Holder::tick`] next has something to send; an instant in the past when it is due already.
    pub fn next_due(&self, roster: &Roster) -> Instant {
        let (cached_version, due) =
            *self.cache.next_request_at.get_or_init(|| (roster.version, self.first_request_at(roster)));
        let due = if cached_version == roster.version { due } else { self.first_request_at(roster) };
        due.into_iter().fold(self.renew_all_at, Instant::min)
    }

    fn first_request_at(&self, roster: &Roster) -> Option<Instant> {
        self.voting(roster).flat_map(|(_, peer)| [Some(peer.round_at), peer.due_at()]).flatten().min()
    }

    /// Returns the peers that are voters or in this member's site. Usually all of them are voters, so the two sorted
    /// lists are walked in parallel.
    fn voting(&self, roster: &Roster) -> impl Iterator<Item = (MemberId, &Peer)> {
        let site = roster.sites().of_member(self.me);
        let mut voters = roster.voters().iter().peekable();
        let mut is_voter = move |id: &MemberId| {
            while voters.next_if(|voter| *voter < id).is_some() {}
            voters.next_if_eq(&id).is_some() || site.is_some_and(|site| site.members.contains(id))
        };
        self.peers.iter().filter(move |(id, _)| is_voter(id)).map(|(id, peer)| (*id, peer))
    }

    /// Records that this member is about to answer a voter's request. If its own request to that voter is due within
    /// half a round, it is sent now, in the same packet. From then on both send at the same instant, though neither
    /// waits.
    pub fn send_along(&mut self, voter: MemberId, roster: &Roster, now: Instant) {
        let renewal = self.renewal(roster, now);
        if let Some(peer) = self.peers.get_mut(&voter).filter(|peer| peer.round_at < now + renewal / 2) {
            peer.round_at = peer.round_at.min(now);
            self.cache.forget_due_time();
        }
    }

    /// Returns the requests that are due, at most one per voter.
    ///
    /// `stamp` holds this member's counters, and `seated` is whether it is seated. R4: there is a round every T/6, and
    /// one at once when there are changes to send.
    pub fn tick(&mut self, roster: &Roster, stamp: Stamp, seated: bool, now: Instant) -> Vec<(MemberId, LeaseRequest)> {
        if self.next_due(roster) > now {
            return Vec::new();
        }
        self.cache.forget_due_time();

        if roster.member(self.me).is_none() {
            // R8: a removed member sends no more requests.
            self.peers.clear();
            self.cache.forget_grants();
            self.renew_all_at = now + roster.timing.renewal();
            return Vec::new();
        }
        self.update_grantors(roster);
        self.drop_releases();

        // Changed claims make one extra round due, for all voters.
        let is_hurried = self.renew_all_at <= now;
        if is_hurried {
            self.renew_all_at = Instant::from_nanos(u64::MAX);
        }

        let mark = roster.mark();
        let renewal = self.renewal(roster, now);
        let mut requests = Vec::new();
        for (id, peer) in &mut self.peers {
            // A request is due with the regular round, or earlier if this voter lacks changes or a claim is retried.
            let pace = pace(self.me, *id, renewal);
            let is_due = peer.due_at().is_some_and(|due| due <= now);
            let is_streaming = peer.stream_until.is_some_and(|until| until > now);
            // The requests that are sent early go out together, so that a round needs only one wake-up.
            let early = renewal - pace;
            // A busy voter answers late. Too many requests would evict the earlier ones before their answers arrive,
            // and this member would lose quorum although all voters are up. The changes are sent after the next answer,
            // or with the next round.
            let may_hurry = peer.unanswered(now, renewal) < UNANSWERED_MAX;
            let is_round = (is_hurried && may_hurry) || peer.round_at <= now + early;
            if is_round || is_due {
                peer.round_at = now + pace;
            }
            // A datagram could overtake the request on the stream, which the voter would then reject as outdated.
            if is_streaming || !(is_due || is_round) {
                continue;
            }

            // The caller adds the clocks and the standing in the site.
            self.seq += 1;
            let (claims, retried) = peer.next_claims(&self.ledger, &self.pending, self.dropped_at_seq, now);
            let mut request = LeaseRequest {
                version: roster.version,
                mark,
                session: self.session,
                stamp,
                seq: self.seq,
                seated,
                claims,
                clock: None,
                site_seated: None,
                wall: None,
            };

            // The time of sending is recorded, because a grant is counted from it (R5).
            if request.is_small() {
                peer.note_sent(&request, retried, true, now);
            } else if peer.may_send_large {
                // A large request needs a stream, and no other request is sent while it may be in flight.
                peer.note_sent(&request, retried, false, now);
                peer.may_send_large = false;
                peer.stream_until = Some(now + renewal * 2);
            } else {
                // The voter may be down, so the large request waits until it has granted a small one.
                request.claims = peer.renewal_only();
                peer.note_sent(&request, Vec::new(), true, now);
            }
            requests.push((*id, request));
        }
        requests
    }

    /// Tracks exactly the members that may grant to this one under the roster.
    fn update_grantors(&mut self, roster: &Roster) {
        let grantors = roster.grantors(self.me);
        if !self.peers.keys().eq(&grantors) {
            self.peers.retain(|id, _| grantors.contains(id));
            for id in grantors {
                self.peers.entry(id).or_default();
            }
            self.cache.forget_grants();
        }
    }

    /// Processes a voter's answer and returns the claims that it confirms or refuses.
    ///
    /// Answers to another session, to a request that is not outstanding, or with counters lower than seen before (R9)
    /// are ignored.
    pub fn on_ack(&mut self, roster: &Roster, from: MemberId, ack: &LeaseAck, now: Instant) -> Vec<ClaimEvent> {
        let usable = self.usable(roster);
        let Some(peer) = self.peers.get_mut(&from) else { return Vec::new() };
        if ack.session != self.session || !self.stamps.admit(from, ack.stamp) {
            return Vec::new();
        }
        let Some(mut sent) = peer.take_sent(ack.seq) else { return Vec::new() };
        self.stamps.remember(from, ack.stamp);

        // The answer may reveal that this member runs from an old copy of its disk or memory.
        if ack.verdict == Verdict::RolledBack && ack.seq > self.raised_at_seq {
            // R9: earlier votes may have come from another disk, which may still be voting under this identity.
            self.knows_later_run = true;
        }
        // The voter has seen a later request of this session than the newest one that this process sent. If that
        // persists, the virtual machine was reverted to a snapshot of its memory and disk (R9).
        let is_ahead = ack.verdict == Verdict::Outdated && peer.outstanding.is_empty();
        peer.outdated_since = is_ahead.then(|| peer.outdated_since.unwrap_or(now));
        if peer.outdated_since.is_some_and(|since| now.since(since) >= roster.timing.lease() * OUTDATED_LEASES) {
            self.knows_later_run = true;
            self.seq = self.seq.saturating_add(SEQ_LEAP);
            peer.outdated_since = None;
        }
        if self.knows_later_run {
            self.old_disk = OldDisk::in_generation(Some(roster.version.generation));
            self.cache.forget_grants();
        }

        // Every answer shows that the voter is reachable, but only a grant counts toward quorum.
        peer.last_ack = Some(sent.at);
        let is_renewal = peer.grant.is_some_and(|grant| grant.sent_at + usable > now);
        peer.run.on_answer(ack.voter_session, &ack.verdict, is_renewal, now);
        let Verdict::Granted { applied, refused } = &ack.verdict else {
            self.cache.forget_due_time();
            return Vec::new();
        };

        // R5: the grant is counted from when the request was sent, which is before the voter began to count.
        sent.at = COUNT_FROM_ASKING.prefers(sent.at, || now);
        peer.may_send_large = true;
        let previous_grant = peer.grant;
        let mut events = Vec::new();
        if peer.on_grant(ack, &sent, *applied) {
            peer.forget_answered_refusals(ack.seq, &sent, &self.ledger);
            events = peer.on_refusals(from, refused, &sent, &self.ledger, &self.pending, now);
        }
        // A voter that resumes after a pause answers its oldest requests first. A grant that is about to expire could
        // restore quorum, only for it to be lost again before the next answer arrives.
        if !is_renewal && sent.at + usable < now + roster.timing.renewal() / 2 {
            peer.grant = previous_grant;
        }

        // Claims that changed in the meantime are sent without waiting for the next round.
        peer.is_due = peer.has_unsent_changes(&self.ledger, self.dropped_at_seq);
        if peer.due_at().is_some() {
            self.cache.forget_due_time();
        }
        let renewed = Usable::from_peer(self.me, from, peer, roster, usable);
        self.cache.update_grant(roster, renewed);

        // R20: a refusal matters only if it comes from the quorum that decides the claim.
        let grants = self.under(roster);
        events.retain(|event| grants.is_in_quorum_for(from, event.node(), roster));
        events.extend(self.newly_confirmed(roster, now));
        events
    }

    /// Records a voter's counters, read from disk or seen elsewhere. R9.
    pub fn remember(&mut self, member: MemberId, stamp: Stamp) {
        self.stamps.remember(member, stamp);
    }

    /// Returns the grants that count under a roster, for callers with several questions about the same roster.
    pub fn under<'a>(&'a self, roster: &'a Roster) -> Grants<'a> {
        let counted = self.cache.counted.get_or_init(|| self.count(roster));
        let grants = if counted.under == roster.hash() {
            Cow::Borrowed(&counted.grants[..])
        } else {
            Cow::Owned(self.count(roster).grants)
        };
        debug_assert!(grants.is_sorted_by(|a, b| a >= b), "the longest grant must come first");

        let voters = roster.voters().len();
        // Without the safeguard half of the voters is enough, which is a majority of two fewer.
        let voters = QUORUM_BY_MAJORITY.prefers(voters, || if voters > 2 { voters - 2 } else { voters });
        Grants { holder: self, voters, sites: roster.sites(), site: roster.sites().of_member(self.me), grants }
    }

    fn count(&self, roster: &Roster) -> Counted {
        let usable = self.usable(roster);
        let mut grants = Vec::new();
        // R5: grants count only for a member of the current roster.
        if roster.member(self.me).is_some() {
            // R9: a rolled-back member does not count its own vote, unless it is the only voter.
            let has_doubtful_vote = self.has_old_disk(roster) && roster.voters().len() > 1;
            let counts = |voter: MemberId| !(has_doubtful_vote && voter == self.me);
            let voting = self.voting(roster).filter(|(voter, _)| counts(*voter));
            grants.extend(voting.filter_map(|(voter, peer)| Usable::from_peer(self.me, voter, peer, roster, usable)));
        }
        grants.sort_by(|a, b| b.cmp(a));
        Counted { under: roster.hash(), grants }
    }

    /// Returns the nodes that this member may act for now, each with the term of its claim and the end of that right.
    pub(super) fn held(&self, roster: &Roster, now: Instant) -> Vec<(NodeName, u64, Instant)> {
        let grants = self.under(roster);
        let held = grants.all_until().filter_map(|(node, until)| {
            let (_, term) = self.ledger.hold(node)?;
            Some((node.clone(), term, until.filter(|until| *until > now)?))
        });
        held.collect()
    }

    /// Returns for how long after the request was sent a grant may be used.
    fn usable(&self, roster: &Roster) -> Duration {
        CLOCK_MARGIN.prefers(roster.timing.usable(), || roster.timing.lease())
    }

    /// Returns how many voters' grants have not expired. This is R5 without the claim.
    pub fn quorum(&self, roster: &Roster, now: Instant) -> Quorum {
        self.under(roster).quorum(now)
    }

    /// Returns when the present majority expires; none when there was no majority under this roster.
    pub fn quorum_until(&self, roster: &Roster) -> Option<Instant> {
        self.under(roster).quorum_until()
    }

    /// Returns until when this member may act for a node; see [`Grants::acts_until`].
    pub fn acts_until(&self, roster: &Roster, node: &NodeName) -> Option<Instant> {
        self.under(roster).acts_until(node)
    }

    /// Returns whether this member may act for a node now. R5: the result must never be cached.
    pub fn acts(&self, roster: &Roster, node: &NodeName, now: Instant) -> bool {
        self.under(roster).acts(node, now)
    }

    /// Returns whether this session claims a node, confirmed or not.
    pub fn is_claimed(&self, node: &NodeName) -> bool {
        self.ledger.hold(node).is_some()
    }

    /// Returns every claim of this session, ordered by node.
    pub fn claims(&self) -> impl Iterator<Item = Claim<'_>> {
        let claim = |(node, number, term)| Claim { node, term, is_confirmed: !self.pending.contains_key(&number) };
        self.ledger.holds().map(claim)
    }

    /// Returns when the last request that a voter answered was sent.
    pub fn last_ack(&self, voter: MemberId) -> Option<Instant> {
        self.peers.get(&voter)?.last_ack
    }

    /// Notes the session that a voter runs. It forgot its grants if that is a new one (R6).
    pub fn on_voter_session(&mut self, voter: MemberId, session: SessionId, now: Instant) {
        if let Some(peer) = self.peers.get_mut(&voter) {
            peer.run.on_session(session, now);
        }
    }

    /// Returns the voters from which every member that can reach them has a grant, so that another voter may stop.
    ///
    /// A voter that has just restarted is omitted, even if a grant from its previous run is still valid here. Every
    /// member sends each voter one request per round, so after two rounds all have its grant, even if one message was
    /// lost.
    pub fn carrying(&self, roster: &Roster, now: Instant) -> BTreeSet<MemberId> {
        let mut granted = self.under(roster).granted(now);
        // A restarted member waits longer for its own vote, so that the others already agree when it reports it.
        let rounds = |id: MemberId| if id == self.me { ROUNDS_UNTIL_RELIABLE * 2 } else { ROUNDS_UNTIL_RELIABLE };
        let has_granted_for = |id: &MemberId| {
            self.peers.get(id).is_some_and(|peer| peer.run.has_granted_for(rounds(*id), roster.timing, now))
        };
        // Nobody else depends on a member that is alone.
        granted.retain(|id| roster.len() == 1 || has_granted_for(id));
        granted
    }

    /// Returns whether a voter has started so recently that it is not yet among [`Self::carrying`].
    pub fn is_starting(&self, roster: &Roster, voter: MemberId, now: Instant) -> bool {
        roster.voters().contains(&voter)
            && self.peers.get(&voter).is_some_and(|peer| peer.run.is_new(roster.longest_timing(), now))
            && !self.carrying(roster, now).contains(&voter)
    }

    pub(super) fn refuses(&self, voter: MemberId, node: &NodeName, number: u64) -> bool {
        self.peers.get(&voter).is_none_or(|peer| peer.refuses(node, number))
    }

    /// Removes the claims that a majority now confirms from the pending ones and returns them as events.
    fn newly_confirmed(&mut self, roster: &Roster, now: Instant) -> Vec<ClaimEvent> {
        if self.pending.is_empty() {
            return Vec::new();
        }
        let grants = self.under(roster);
        let acked = self.pending.range(..=CONFIRMED_CLAIMS.prefers(grants.highest_confirmable(now), || u64::MAX));
        let mut confirmed: Vec<(NodeName, u64)> =
            acked.filter(|(_, node)| grants.acts(node, now)).map(|(number, node)| (node.clone(), *number)).collect();
        confirmed.sort_unstable();
        confirmed.into_iter().filter_map(|(node, number)| self.mark_confirmed(node, number)).collect()
    }

    /// Records that a quorum has confirmed the pending claim with this number.
    fn mark_confirmed(&mut self, node: NodeName, number: u64) -> Option<ClaimEvent> {
        self.pending.remove(&number);
        let (current, term) = self.ledger.hold(&node)?;
        debug_assert_eq!(current, number, "a pending claim must be the current claim on its node");
        self.ledger.note_used(&node);
        Some(ClaimEvent::Confirmed { node, term })
    }

    /// Drops releases that every voter has applied or will learn from a full set.
    fn drop_releases(&mut self) {
        if !self.ledger.has_releases() {
            return;
        }
        // An unanswered request may still become a voter's base, so the releases after it are needed too.
        let applied = self.peers.values().flat_map(|peer| {
            let sent = peer.outstanding.iter().map(|(_, sent)| sent.version).filter(|version| *version > 0);
            sent.chain(peer.progress.map(|progress| progress.base))
        });
        let dropped = self.ledger.dropped();
        self.ledger.drop_releases(applied.min().unwrap_or_else(|| self.ledger.version()));
        if self.ledger.dropped() > dropped {
            self.dropped_at_seq = self.seq;
        }
    }
}

/// Returns the longest time between two requests to a voter. R4.
///
/// When two voters send requests to each other, one is slightly early, so that the other's request can travel with its
/// answer. At the same pace their requests would always cross.
fn pace(me: MemberId, voter: MemberId, renewal: Duration) -> Duration {
    if me <= voter { renewal - renewal / EARLY_DIVISOR } else { renewal }
}

#[cfg(test)]
mod tests;
