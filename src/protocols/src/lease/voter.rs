//! The voter side of the lease protocol: decides from the requests and the local clock which sessions get a lease and
//! which claims on nodes are confirmed.
//!
//! # Invariants
//!
//! - At most one session of each member is granted, and at most one live session holds each node (R4). Because
//!   majorities overlap, two members can then never act for the same node.
//! - A grant ends early only if its own session releases it.
//! - A new holder of a node has a higher term than any that may have been used before.
//! - After a start, nothing is granted until all forgotten grants have expired (R6).

use std::collections::{BTreeMap, BTreeSet};

use collective_types::identity::{MemberId, SessionId};
use collective_types::name::NodeName;
use collective_types::roster::{Roster, Timing};
use collective_types::safeguards::{
    IN_ORDER, ONE_HOLDER, ONE_SESSION, QUIET_START, RISING_COUNTERS, RISING_TERMS, SAME_ROSTER, SETTLE_FIRST,
};
use collective_types::time::Instant;

use super::{
    ClaimOp, ClaimSet, Holder, LeaseAck, LeaseRelease, LeaseRequest, OldDisk, RefusalReason, RefusedClaim, Stamp,
    Stamps, Verdict, millis,
};

/// The last manager of a node as recorded in the documents. It sets a minimum for the terms of new claims.
///
/// The record survives even when all voters restart, so fencing tokens always rise.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Recorded {
    /// The highest term.
    pub term: u64,
    /// The member that held it. Its claim with the same term is confirmed again, as by a restarted voter.
    pub holder: Option<MemberId>,
}

/// The voter's side of the leases. It is kept in memory only; R6 makes a disk unnecessary.
#[derive(Clone, Debug)]
pub struct Voter {
    session: SessionId,
    /// The timing of the longest lease that may be in use. R16.
    timing: Timing,
    /// R6: nothing is granted before this time.
    quiet_until: Instant,
    /// Whether this voter lost its copies of acknowledged writes. It grants nothing until it has them again.
    is_refilling: bool,
    old_disk: OldDisk,
    /// R7: no new claim is confirmed before this time.
    settled_at: Instant,
    /// R20: a write lock on which no new claim is confirmed before a time, because others share it.
    shared: Option<(NodeName, Instant)>,
    sessions: BTreeMap<MemberId, Session>,
    /// No live session expires before this time; none when there is no live session. Renewals do not update it.
    soonest: Option<Instant>,
    slots: BTreeMap<NodeName, Slot>,
    /// Nodes that were given up since the last [`Voter::take_released`].
    released: Vec<NodeName>,
    stamps: Stamps,
}

/// The grant to one member. It is kept after expiry, because `seq` still distinguishes old requests from new ones.
#[derive(Clone, Debug)]
struct Session {
    id: SessionId,
    /// The member's incarnation in the last request that was granted.
    incarnation: u64,
    expiry: Instant,
    /// The `seq` of the last request that was processed.
    seq: u64,
    /// The full set that the claims build on, by the `seq` of its request.
    full: Option<u64>,
    /// The version of the claim set that was applied.
    applied: u64,
    claims: BTreeSet<NodeName>,
    /// Whether this voter has received every claim that the session had at some moment.
    is_complete: bool,
    /// Claims that a full set in several parts has not listed yet. They are released when its last part arrives.
    unlisted: BTreeSet<NodeName>,
    /// Claims that this voter refused, with their terms. A majority may have confirmed them anyway.
    refused: BTreeMap<NodeName, u64>,
    rival: Option<Rival>,
}

/// Another session of the same member, seen while this one was granted.
#[derive(Clone, Copy, Debug)]
struct Rival {
    until: Instant,
    /// Whether this session sent a request after the other one did. Then both are live, and this is not a restart.
    is_proven: bool,
}

/// The last confirmed claim on a node. Its term is remembered after the release if it may have been used.
#[derive(Clone, Copy, Debug)]
struct Slot {
    member: MemberId,
    session: SessionId,
    term: u64,
    /// The highest term that may have been used before this claim.
    before: u64,
    is_held: bool,
}

impl Voter {
    /// Creates a voter that has just started and may have forgotten grants.
    ///
    /// Set `skip_quiet` only when no other session can exist, which is in epoch 1: it never had another member.
    pub fn new(session: SessionId, now: Instant, timing: Timing, skip_quiet: bool) -> Self {
        let quiet_until =
            if skip_quiet { Instant::ZERO } else { QUIET_START.prefers(now + timing.quiet(), || Instant::ZERO) };
        Self {
            session,
            timing,
            quiet_until,
            is_refilling: false,
            old_disk: OldDisk::default(),
            settled_at: Instant::ZERO,
            shared: None,
            sessions: BTreeMap::new(),
            soonest: None,
            slots: BTreeMap::new(),
            released: Vec::new(),
            stamps: Stamps::default(),
        }
    }

    /// Answers a request: grants the session and confirms its claims where the rules allow it.
    ///
    /// `stamp` holds this voter's counters; `recorded` returns what the documents record about a node's managers.
    pub fn on_request(
        &mut self,
        roster: &Roster,
        stamp: Stamp,
        from: MemberId,
        request: &LeaseRequest,
        recorded: &dyn Fn(&NodeName) -> Recorded,
        now: Instant,
    ) -> LeaseAck {
        let (version, mark) = SAME_ROSTER
            .prefers((roster.version, roster.mark()), || (request.version.min(roster.version), request.mark));
        // The version is checked first, because the sender may have joined in an epoch that is unknown here.
        let verdict = if request.version > version {
            Verdict::NewerEpoch
        } else if roster.member(from).is_none() {
            Verdict::NotOnRoster
        } else if request.version < version || request.mark != mark {
            // R1: there is one roster per epoch. R4: an older roster gets no grant.
            Verdict::StaleEpoch
        } else {
            self.decide(roster, from, request, recorded, now)
        };

        // Every answer names this voter's roster, so that the member that is behind can fetch the newer one. The caller
        // adds the clocks and the standing.
        LeaseAck {
            version,
            mark,
            session: request.session,
            seq: request.seq,
            voter_session: self.session,
            stamp,
            verdict,
            clock: None,
            seated: None,
            wall: None,
        }
    }

    /// Returns from when on this voter knows every claim in force. Before that time it may have forgotten some (R6) or
    /// never have received them (R7).
    pub fn complete_from(&self) -> Instant {
        self.quiet_until.max(self.settled_at)
    }

    /// Returns whether this voter grants nothing because it has lost data. While it abstains, it learns no claims.
    pub fn abstains(&self, roster: &Roster) -> bool {
        self.is_refilling || self.old_disk.forbids_votes(roster)
    }

    /// Returns the highest term that this voter remembers for a node; a new claim must exceed it.
    pub fn highest_term(&self, node: &NodeName) -> u64 {
        self.slots.get(node).map_or(0, |slot| slot.term)
    }

    /// Ends a session that has stopped, so that its claims are free at once.
    pub fn on_release(&mut self, from: MemberId, release: &LeaseRelease, now: Instant) {
        if let Some(session) = self.sessions.get_mut(&from).filter(|session| session.id == release.session) {
            session.expiry = session.expiry.min(now);
            self.soonest = self.soonest.map(|soonest| soonest.min(now));
            session.seq = u64::MAX; // A request still under way must not revive the session.
            self.forget_claims(from);
        }
    }

    /// Sets the timing of the longest lease that may be in use. Existing grants keep their expiry. R16.
    pub fn set_timing(&mut self, longest: Timing) {
        self.timing = longest;
    }

    /// Records that a new roster was adopted.
    pub fn on_epoch(&mut self, voters_changed: bool, now: Instant) {
        if SETTLE_FIRST.forbids(voters_changed) {
            self.settled_at = self.settled_at.max(now + self.timing.quiet());
        }
    }

    /// Promises to confirm no claim on a site's write lock for one lease. Returns false if the lock may be held. R20.
    pub fn share(&mut self, roster: &Roster, lock: NodeName, now: Instant) -> bool {
        if now < self.quiet_until || self.abstains(roster) || self.holder(&lock, now).is_some() {
            return false;
        }
        let before = self.shared.take().map_or(now, |(_, until)| until);
        self.shared = Some((lock, before.max(now + roster.timing.lease())));
        true
    }

    /// Ends the promises of [`Self::share`] early, because all of them were returned.
    pub fn end_sharing(&mut self) {
        self.shared = None;
    }

    /// Records that this voter's own member got its vote, and which nodes that member holds under the roster `before`.
    ///
    /// R7 delays new claims because a former majority may have confirmed claims that this voter never received. These
    /// nodes need no delay: no other member can get them before the member's own grants end.
    pub fn on_vote(&mut self, me: MemberId, holder: &Holder, before: &Roster, now: Instant) {
        let mut held = holder.held(before, now);
        held.retain(|(node, term, _)| {
            // A member of a site has granted to itself before.
            let is_free = |slot: &Slot| slot.session == holder.session() || self.expiry_of(slot, now).is_none();
            self.slots.get(node).is_none_or(|slot| slot.term <= *term && is_free(slot))
        });
        let Some(until) = held.iter().map(|(_, _, until)| *until).min() else { return };

        // The claims enter as a session that expires with the first of the member's present rights.
        self.forget_claims(me);
        let mut session = Session::new(holder.session());
        session.seq = self.sessions.get(&me).filter(|former| former.id == session.id).map_or(0, |former| former.seq);
        session.expiry = until;
        self.soonest = Some(self.soonest.map_or(until, |soonest| soonest.min(until)));
        for (node, term, _) in held {
            self.slots
                .insert(node.clone(), Slot { member: me, session: session.id, term, before: term, is_held: true });
            session.claims.insert(node);
        }
        self.sessions.insert(me, session);
    }

    /// Returns which member holds a node at this voter, its term and its expiry; none when the node is free or the
    /// session expired.
    pub fn holder(&self, node: &NodeName, now: Instant) -> Option<(MemberId, u64, Instant)> {
        let slot = self.slots.get(node)?;
        let expiry = self.expiry_of(slot, now)?;
        Some((slot.member, slot.term, expiry))
    }

    /// Returns when the session expired that held a node last, unless it gave the node up.
    pub fn lapsed_at(&self, node: &NodeName, now: Instant) -> Option<Instant> {
        let slot = self.slots.get(node).filter(|slot| slot.is_held)?;
        let session = self.sessions.get(&slot.member).filter(|session| session.id == slot.session)?;
        (!session.is_live(now)).then_some(session.expiry)
    }

    /// Returns the nodes that sessions gave up themselves since the last call. They have no holder any more.
    pub fn take_released(&mut self) -> Vec<NodeName> {
        std::mem::take(&mut self.released)
    }

    /// Returns the session that is granted to a member, and its expiry; none when it expired.
    pub fn session(&self, member: MemberId, now: Instant) -> Option<(SessionId, Instant)> {
        self.sessions.get(&member).filter(|session| session.is_live(now)).map(|session| (session.id, session.expiry))
    }

    /// Returns the nodes that a member holds at this voter, in order.
    pub fn held_by(&self, member: MemberId, now: Instant) -> impl Iterator<Item = &NodeName> {
        let session = self.sessions.get(&member).filter(|session| session.is_live(now));
        session.into_iter().flat_map(|session| &session.claims)
    }

    /// Returns the claims of a member that this voter refused, with their terms; none without a live session.
    ///
    /// A claim that a majority of the others confirmed is in force anyway, and the node's record names it.
    pub fn refused_to(&self, member: MemberId, now: Instant) -> Option<&BTreeMap<NodeName, u64>> {
        self.sessions.get(&member).filter(|session| session.is_live(now)).map(|session| &session.refused)
    }

    /// Returns whether a member has a live session here whose claims have not all arrived: a large set comes in parts.
    pub fn lacks_claims_of(&self, member: MemberId, now: Instant) -> bool {
        self.sessions.get(&member).is_some_and(|session| session.is_live(now) && !session.is_complete)
    }

    /// Returns when to check again for expired sessions. This is never later than the first expiry and seldom earlier.
    /// Returns none when there is no live session.
    pub fn next_expiry(&mut self, now: Instant) -> Option<Instant> {
        if self.soonest.is_some_and(|soonest| soonest <= now) {
            // This is called for every packet, and there may be a thousand sessions, so they are scanned only once per
            // lease.
            let live = self.sessions.values().filter(|session| session.is_live(now));
            self.soonest = live.map(|session| session.expiry).min();
        }
        self.soonest
    }

    /// Sets whether this voter lacks copies of acknowledged writes that a majority relies on. R13.
    pub fn set_refilling(&mut self, is_refilling: bool) {
        self.is_refilling = is_refilling;
    }

    /// Sets whether this voter's own disk is an old copy. R9.
    pub fn set_old_disk(&mut self, old_disk: OldDisk) {
        self.old_disk = old_disk;
    }

    /// Returns when this voter starts to grant sessions. R6.
    pub const fn quiet_until(&self) -> Instant {
        self.quiet_until
    }

    /// Returns the highest counters seen from each member, which are to be saved. R9.
    pub fn stamps(&self) -> impl Iterator<Item = (MemberId, Stamp)> + '_ {
        self.stamps.seen.iter().map(|(member, stamp)| (*member, *stamp))
    }

    /// Records a member's counters, read from disk or seen elsewhere. R9.
    pub fn remember(&mut self, member: MemberId, stamp: Stamp) {
        self.stamps.remember(member, stamp);
    }

    /// Returns the members of which two live sessions were seen within T, which means a cloned machine.
    ///
    /// A restart does not count, because the former session sends nothing after the new one has started.
    pub fn duplicate_sessions(&self, now: Instant) -> Vec<MemberId> {
        self.sessions.iter().filter(|(_, session)| session.has_proven_rival(now)).map(|(member, _)| *member).collect()
    }

    /// Decides on a request from a member that has the same roster as this voter.
    fn decide(
        &mut self,
        roster: &Roster,
        from: MemberId,
        request: &LeaseRequest,
        recorded: &dyn Fn(&NodeName) -> Recorded,
        now: Instant,
    ) -> Verdict {
        let abstains = self.abstains(roster);
        let known = self.sessions.get_mut(&from);

        // A delayed request could restore a claim that the session has released since.
        if IN_ORDER.forbids(known.as_ref().is_some_and(|session| session.has_processed(request))) {
            return Verdict::Outdated;
        }

        let is_old = RISING_COUNTERS.forbids(known.as_ref().is_some_and(|session| session.reveals_rollback(request)));
        if is_old || !self.stamps.admit(from, request.stamp) {
            // R9: the disk was rolled back, so the member may have forgotten what it promised or used before.
            return Verdict::RolledBack;
        }

        // R6: grants from before this voter's restart may still be in use.
        if now < self.quiet_until {
            return Verdict::Quiet { for_ms: millis(self.quiet_until.since(now)) };
        }
        // R9, R13: this voter has lost data on which a majority may rely.
        if abstains {
            return Verdict::Quiet { for_ms: millis(roster.timing.lease()) };
        }

        // R4: the granted session may still be acting, so another session must wait until it expires.
        if let Some(session) = known
            && ONE_SESSION.forbids(session.id != request.session && session.is_live(now))
        {
            let is_proven = session.has_proven_rival(now);
            session.rival = Some(Rival { until: now + roster.timing.lease(), is_proven });
            return Verdict::DuplicateSession;
        }

        // The session is granted even if some of its claims are refused.
        self.stamps.remember(from, request.stamp);
        self.grant(from, request, now + roster.timing.lease(), now);
        self.apply(from, request, recorded, now)
    }

    /// Grants the session. It starts without claims if another session was granted before or this one had expired.
    fn grant(&mut self, from: MemberId, request: &LeaseRequest, expiry: Instant, now: Instant) {
        debug_assert!(now >= self.quiet_until, "R6: nothing may be granted during the quiet start");
        let is_renewal =
            self.sessions.get(&from).is_some_and(|session| session.id == request.session && session.is_live(now));
        if !is_renewal {
            self.forget_claims(from);
            self.sessions.insert(from, Session::new(request.session));
        }

        if let Some(session) = self.sessions.get_mut(&from) {
            session.seq = request.seq;
            session.incarnation = request.stamp.incarnation;
            // R16: a shorter lease duration must not shorten a grant on which the holder already relies.
            session.expiry = session.expiry.max(expiry);
            self.soonest = Some(self.soonest.map_or(session.expiry, |soonest| soonest.min(session.expiry)));
            session.rival = session.rival.filter(|rival| rival.until > now);
            // This session is still sending after the other one appeared, so the other one is a clone.
            if let Some(rival) = &mut session.rival {
                rival.is_proven = true;
            }
        }
    }

    /// Applies the claims of a request whose session was just granted.
    fn apply(
        &mut self,
        from: MemberId,
        request: &LeaseRequest,
        recorded: &dyn Fn(&NodeName) -> Recorded,
        now: Instant,
    ) -> Verdict {
        // Most requests only renew the session.
        if let ClaimSet::Delta { full, base, version, ops, .. } = &request.claims
            && let Some(session) = self.sessions.get_mut(&from)
            && (ops.is_empty() && session.unlisted.is_empty() && session.builds_on(*full, *base))
        {
            session.applied = session.applied.max(*version);
            return Verdict::Granted { applied: Some(session.applied), refused: Vec::new() };
        }

        // The session is taken out while its claims change, because confirming one reads the other members' sessions.
        let Some(mut session) = self.sessions.remove(&from) else {
            return Verdict::Granted { applied: None, refused: Vec::new() };
        };
        debug_assert_eq!(session.id, request.session, "only the granted session may change its claims");

        let mut refused = Vec::new();
        let applied = match &request.claims {
            // A full set replaces the claims. Those that it omits stay held until its last part has arrived.
            ClaimSet::Full { version, complete, holds } => {
                session.full = Some(request.seq);
                session.applied = *version;
                session.unlisted.clone_from(&session.claims);
                session.refused.clear();
                session.is_complete = false;
                for (node, term) in holds {
                    refused.extend(self.apply_hold(from, &mut session, node, *term, recorded(node), now));
                }
                self.release_unlisted(from, &mut session, *complete);
                Some(session.applied)
            }
            ClaimSet::Delta { full, base, version, complete, ops } if session.builds_on(*full, *base) => {
                for op in ops {
                    match op {
                        ClaimOp::Hold { node, term } => {
                            refused.extend(self.apply_hold(from, &mut session, node, *term, recorded(node), now));
                        }
                        ClaimOp::Release { node, used } => self.release(from, &mut session, node, *used),
                    }
                }
                session.applied = session.applied.max(*version);
                self.release_unlisted(from, &mut session, *complete);
                Some(session.applied)
            }
            // The base of this delta is unknown here. The answer makes the holder send its full set.
            ClaimSet::Delta { .. } => None,
        };
        self.sessions.insert(from, session);
        Verdict::Granted { applied, refused }
    }

    /// Applies one claim to the session. Returns the refusal if the claim is not confirmed.
    fn apply_hold(
        &mut self,
        from: MemberId,
        session: &mut Session,
        node: &NodeName,
        term: u64,
        recorded: Recorded,
        now: Instant,
    ) -> Option<RefusedClaim> {
        session.unlisted.remove(node);
        if let Err(reason) = self.confirm(from, session, node, term, recorded, now) {
            session.refused.insert(node.clone(), term);
            return Some(RefusedClaim { node: node.clone(), reason });
        }
        session.claims.insert(node.clone());
        session.refused.remove(node);
        None
    }

    /// Confirms a claim of a granted session, or returns why not.
    ///
    /// The session itself is not in `self.sessions` while its claims are applied; it is known to be live.
    fn confirm(
        &mut self,
        from: MemberId,
        session: &Session,
        node: &NodeName,
        term: u64,
        recorded: Recorded,
        now: Instant,
    ) -> Result<(), RefusalReason> {
        debug_assert!(!self.sessions.contains_key(&from), "a member must have only one session");
        let slot = self.slots.get(node);
        let is_own = slot.is_some_and(|slot| slot.member == from && slot.session == session.id);

        // R4: the node is not free while another live session holds it.
        if let Some(slot) = slot
            && ONE_HOLDER.forbids(!is_own)
            && let Some(expiry) = self.expiry_of(slot, now)
        {
            return Err(RefusalReason::Held { by: slot.member, for_ms: millis(expiry.since(now)) });
        }

        // Terms rise from holder to holder, so that two holders never use the same fencing token.
        let after_slot = slot.map_or(0, |slot| if is_own { slot.term } else { slot.term.saturating_add(1) });
        let is_renewal = is_own && slot.is_some_and(|slot| slot.is_held);
        // The recorded manager may repeat its own term, as it must after this voter has restarted.
        let at_least = if is_renewal || (recorded.holder == Some(from) && recorded.term == term) {
            after_slot
        } else {
            after_slot.max(recorded.term.saturating_add(1))
        };
        if RISING_TERMS.forbids(term < at_least) {
            return Err(RefusalReason::StaleTerm { at_least });
        }

        // R7: former voters may have confirmed a claim that is unknown here, so new claims wait. Renewals do not.
        if !is_renewal && now < self.settled_at {
            return Err(RefusalReason::Settling { for_ms: millis(self.settled_at.since(now)) });
        }
        // R20: other members share this write lock, so it cannot be held exclusively yet.
        if let Some((lock, until)) = &self.shared
            && lock == node
            && now < *until
        {
            return Err(RefusalReason::Settling { for_ms: millis(until.since(now)) });
        }
        // The member may have been cloned. It retains its nodes, but gets no more.
        if !is_renewal && session.rival.is_some() {
            return Err(RefusalReason::Duplicate);
        }

        // A session's uninterrupted claims count as one, because its release reports the last term that it used.
        let before = slot.map_or(0, |slot| if is_renewal { slot.before } else { slot.term });
        self.slots.insert(node.clone(), Slot { member: from, session: session.id, term, before, is_held: true });
        Ok(())
    }

    /// Releases the claims that a full set did not list, once all its parts have arrived.
    fn release_unlisted(&mut self, from: MemberId, session: &mut Session, is_complete: bool) {
        if is_complete {
            session.is_complete = true;
            for node in std::mem::take(&mut session.unlisted) {
                self.release(from, session, &node, None);
            }
        }
    }

    /// Frees a node that the session gave up. `used` is the highest term under which it may have acted, if it reported
    /// one.
    fn release(&mut self, from: MemberId, session: &mut Session, node: &NodeName, used: Option<u64>) {
        session.claims.remove(node);
        session.unlisted.remove(node);
        session.refused.remove(node);
        if let Some(slot) = free(&mut self.slots, from, session.id, node)
            && let Some(used) = used.filter(|used| *used < slot.term)
        {
            // The term was never used, so it is forgotten. Otherwise this voter would refuse the member that won the
            // node under a lower term.
            slot.term = slot.before.max(used);
            if used <= slot.before {
                // That term belongs to another claim, so the session may not use it again.
                slot.session = SessionId([0; 8]);
            }
        }
        self.released.push(node.clone());
    }

    /// Frees every node that the member's known session holds.
    fn forget_claims(&mut self, member: MemberId) {
        if let Some(session) = self.sessions.get_mut(&member) {
            for node in std::mem::take(&mut session.claims) {
                free(&mut self.slots, member, session.id, &node);
            }
        }
    }

    /// Returns until when a slot is held; none when it is free or its session expired.
    fn expiry_of(&self, slot: &Slot, now: Instant) -> Option<Instant> {
        let session = self.sessions.get(&slot.member).filter(|session| session.id == slot.session)?;
        (slot.is_held && session.is_live(now)).then_some(session.expiry)
    }
}

impl Session {
    const fn new(id: SessionId) -> Self {
        Self {
            id,
            incarnation: 0,
            expiry: Instant::ZERO,
            seq: 0,
            full: None,
            applied: 0,
            claims: BTreeSet::new(),
            is_complete: false,
            unlisted: BTreeSet::new(),
            refused: BTreeMap::new(),
            rival: None,
        }
    }

    fn is_live(&self, now: Instant) -> bool {
        self.expiry > now
    }

    /// Returns whether this request, or a later one of the same session, was already processed.
    fn has_processed(&self, request: &LeaseRequest) -> bool {
        self.id == request.session && request.seq <= self.seq
    }

    /// Returns whether another session reuses an incarnation. Each start raises the incarnation, so that session has
    /// started from an old copy of the disk. R9.
    fn reveals_rollback(&self, request: &LeaseRequest) -> bool {
        self.id != request.session && request.stamp.incarnation <= self.incarnation
    }

    /// Returns whether another session of the same member was recently running at the same time as this one.
    fn has_proven_rival(&self, now: Instant) -> bool {
        self.rival.is_some_and(|rival| rival.is_proven && rival.until > now)
    }

    /// Returns whether changes after `base` of that full set can be applied.
    fn builds_on(&self, full: u64, base: u64) -> bool {
        self.full == Some(full) && base <= self.applied
    }
}

/// Frees a node if that session holds it, and returns what is remembered of its claim. The term is kept.
fn free<'a>(
    slots: &'a mut BTreeMap<NodeName, Slot>,
    member: MemberId,
    session: SessionId,
    node: &NodeName,
) -> Option<&'a mut Slot> {
    let slot = slots.get_mut(node).filter(|slot| slot.member == member && slot.session == session)?;
    std::mem::replace(&mut slot.is_held, false).then_some(slot)
}

#[cfg(test)]
mod tests;
