//! The lease component of the core: it drives both sides of the lease protocol, holding this member's leases (and so
//! its quorum) and granting leases to other members.
//!
//! # Invariants
//!
//! - The holder and the voter both learn every member's counters, so either side detects a rollback (R9).
//! - Every lease request and answer carries the logical clock, and the clock resumes before this member takes part in a
//!   quorum (R18).

pub(crate) mod clocks;
pub(crate) mod quorum;
pub(crate) mod reach;
pub(crate) mod site;
pub(crate) mod write_lock;

use std::collections::{BTreeMap, BTreeSet};

use collective_api::{EventKind, Standing};
use collective_protocols::epoch::Tenure;
use collective_protocols::facts::PeerRecord;
use collective_protocols::lease::{
    ClaimEvent, ClaimSet, Holder, LeaseAck, LeaseRelease, LeaseRequest, OldDisk, Recorded, Stamp, Verdict, Voter,
};
use collective_protocols::message::Message;
use collective_protocols::record::Record;
use collective_types::identity::{MemberId, SessionId};
use collective_types::name::NodeName;
use collective_types::roster::Roster;
use collective_types::safeguards::LOOK_AGAIN;
use collective_types::time::Instant;

use crate::context::{About, Context, Dirty};
use crate::leases::clocks::{Clocks, follow_clock};
use crate::leases::site::SiteLeases;
use crate::leases::write_lock::{LockName, WriteLock, is_write_lock};
use crate::peers::Peers;

/// The leases that this member holds and grants, and its resulting standing.
#[derive(Debug)]
pub(crate) struct Leases {
    /// The voters' grants to this member.
    pub(crate) holder: Holder,
    /// This member's grants as a voter.
    pub(crate) voter: Voter,
    /// The write locks that any member holds or waits for.
    locks: BTreeMap<LockName, WriteLock>,
    pub(crate) standing: Standing,
    pub(crate) site: SiteLeases,
    /// Until when quorum may be missing because a new roster was just adopted: all grants are still for the previous
    /// one.
    pub(crate) changing_over: Option<Instant>,
    /// How long quorum has been held under the present voters (R2).
    pub(crate) tenure: Tenure,
    /// When quorum was lost; none while it is held.
    pub(crate) isolated_since: Option<Instant>,
    /// When quorum was last regained.
    pub(crate) regained_at: Instant,
    /// Since when each member's lease requests have said that it is seated. Members that are not seated are left out.
    pub(crate) seated: BTreeMap<MemberId, Instant>,
    /// Members with two live sessions.
    pub(crate) duplicates: BTreeSet<MemberId>,
    /// Whether this member's disk is an old copy, as far as that is stored.
    pub(crate) old_disk: OldDisk,
    pub(crate) clocks: Clocks,
}

/// The outcome of a voter's answer.
#[derive(Debug)]
#[must_use]
pub(crate) struct Acked {
    /// The claims that were confirmed or refused.
    pub(crate) claims: Vec<ClaimEvent>,
    pub(crate) dirty: Dirty,
}

impl Leases {
    pub(crate) fn new(
        (me, session): (MemberId, SessionId),
        roster: &Roster,
        peers: &BTreeMap<MemberId, PeerRecord>,
        is_refilling: bool,
        clocks: Clocks,
        now: Instant,
    ) -> Self {
        // R6 may be skipped if this collective cannot have another session: the first epoch has only one member.
        let alone = roster.version.epoch == 1 && roster.len() == 1;
        let mut holder = Holder::new(me, session);
        let mut voter = Voter::new(session, now, roster.longest_timing(), alone);
        voter.set_refilling(is_refilling);

        // The stored counters reveal a member whose disk was rolled back while this one was down (R9).
        for (id, record) in peers {
            let stamp = Stamp { incarnation: record.incarnation, sequence: record.sequence };
            voter.remember(*id, stamp);
            holder.remember(*id, stamp);
        }

        Self {
            holder,
            voter,
            locks: BTreeMap::new(),
            standing: Standing::Isolated,
            site: SiteLeases::default(),
            changing_over: None,
            tenure: Tenure::default(),
            isolated_since: Some(now),
            regained_at: now,
            seated: BTreeMap::new(),
            duplicates: BTreeSet::new(),
            old_disk: OldDisk::default(),
            clocks,
        }
    }

    /// R9: records a member's counters, from whatever source.
    pub(crate) fn remember(&mut self, id: MemberId, stamp: Stamp) {
        self.voter.remember(id, stamp);
        self.holder.remember(id, stamp);
    }

    /// Answers a member's lease request and returns how much of the derived state may have changed.
    ///
    /// `recorded` returns what the documents record of a node's managers.
    pub(crate) fn on_request(
        &mut self,
        cx: &mut Context,
        peers: &mut Peers,
        from: MemberId,
        request: &LeaseRequest,
        recorded: &dyn Fn(&Roster, &NodeName) -> Recorded,
    ) -> Dirty {
        if !cx.roster.grants_to(cx.me, from) && from != cx.me {
            // The two members disagree about who grants leases to the sender, so one of them needs the newer roster.
            if request.version < cx.roster.version {
                cx.send_roster(from);
            } else if request.site_seated.is_some() {
                cx.ask_roster(from);
            }
            return Dirty::All;
        }

        // Lease messages also keep the clocks of the members in step.
        follow_clock(cx, request.clock);
        self.clocks.note_wall_clock(cx, from, request.wall);
        if request.seated {
            self.clocks.resume_with(request.clock);
        }

        // The voter decides on the lease, and on each claim in the request (R4).
        let roster = &cx.roster;
        self.holder.send_along(from, roster, cx.now.boot);
        let recorded = |node: &_| recorded(roster, node);
        let lacked_claims = self.voter.lacks_claims_of(from, cx.now.boot);
        let ack = self.voter.on_request(roster, cx.stamp, from, request, &recorded, cx.now.boot);
        // A holder keeps its node, so other candidates may have been passed over for it. They are considered again.
        let mut released = self.voter.take_released();
        released.retain(|node| !is_write_lock(node));
        cx.changed.released.extend(LOOK_AGAIN.prefers(released, Default::default));

        // A candidate may be waiting for a claim that was made or released, or for the last part of a full set.
        let mut dirty = match &request.claims {
            _ if !ack.verdict.is_plain() => Dirty::All,
            ClaimSet::Delta { ops, .. } if ops.is_empty() => Dirty::Nothing,
            ClaimSet::Delta { ops, .. } if !lacked_claims && ops.iter().all(|op| is_write_lock(op.node())) => {
                Dirty::Values
            }
            _ => Dirty::All,
        };
        match &ack.verdict {
            Verdict::Granted { .. } => {
                // R18: this grant may complete a quorum, whose writes must be later than all that earlier grants
                // allowed.
                if from != cx.me {
                    self.clocks.resume_alone(cx);
                }
                peers.remember_stamp(cx, from, request.stamp);
                self.remember(from, request.stamp);
                if self.record_standing(cx, from, request) {
                    dirty = Dirty::All;
                }
            }
            // Leases are granted only under the same roster, so the member that is behind gets the newer one.
            Verdict::StaleEpoch => cx.send_roster(from),
            Verdict::NewerEpoch => cx.ask_roster(from),
            Verdict::DuplicateSession => self.log_duplicates(cx),
            _ => {}
        }

        // Every request is answered, because a refusal tells the holder what to do next.
        self.store_clock(cx);
        let clock = Some(cx.clock.read(cx.now.boot));
        let seated = Some(self.standing == Standing::Seated && self.is_quorate(cx, cx.now.boot));
        cx.send(from, Message::LeaseAck(LeaseAck { clock, seated, wall: Some(cx.now.wall), ..ack }));
        dirty
    }

    /// Records whether the sender of a granted request is seated, in the collective and in its site. Returns whether
    /// that has changed.
    fn record_standing(&mut self, cx: &mut Context, from: MemberId, request: &LeaseRequest) -> bool {
        let mut has_changed = request.seated != self.seated.contains_key(&from);
        if request.seated {
            self.seated.entry(from).or_insert(cx.now.boot);
        } else {
            self.seated.remove(&from);
        }
        let in_site = &mut self.site.seated;
        has_changed |= if request.site_seated == Some(true) { in_site.insert(from) } else { in_site.remove(&from) };
        if has_changed {
            cx.changed.members.insert(from);
        }
        has_changed
    }

    /// Handles a voter's answer.
    pub(crate) fn on_ack(&mut self, cx: &mut Context, peers: &mut Peers, from: MemberId, ack: &LeaseAck) -> Acked {
        if from != cx.me {
            peers.remember_stamp(cx, from, ack.stamp);
            self.remember(from, ack.stamp);
        }
        if matches!(ack.verdict, Verdict::StaleEpoch) {
            cx.ask_roster(from);
        }

        follow_clock(cx, ack.clock);
        self.clocks.note_wall_clock(cx, from, ack.wall);
        let mut claims = self.holder.on_ack(&cx.roster, from, ack, cx.now.boot);
        if self.clocks.is_resuming() {
            self.resume_clock(cx, ack);
        }
        self.store_clock(cx);

        // A member that is not seated may become so by any grant.
        let is_seated = self.standing == Standing::Seated && self.changing_over.is_none();
        let dirty = if !is_seated || !ack.verdict.is_plain() || !claims.iter().all(|claim| is_write_lock(claim.node()))
        {
            Dirty::All
        } else if claims.is_empty() {
            Dirty::Nothing
        } else {
            Dirty::Values
        };
        // Locks and jobs are claims too. Only those on nodes concern the caller.
        claims.retain(|claim| !self.on_lock_claim(cx, claim));
        Acked { claims, dirty }
    }

    /// R18: resumes the logical clock at the latest when a voter's answer gives this member a quorum.
    fn resume_clock(&mut self, cx: &mut Context, ack: &LeaseAck) {
        let now = cx.now.boot;
        let is_quorate = self.is_quorate(cx, now);
        let has_any_quorum = is_quorate || self.has_site_quorum(cx, now);
        let is_without_own_vote = (is_quorate && !cx.is_voter()) || (has_any_quorum && now < self.voter.quiet_until());
        // A quorum that excludes this member has kept the logical clock running while this member was down.
        if is_without_own_vote || ack.seated == Some(true) {
            self.clocks.resume_with(ack.clock);
        }
        if has_any_quorum {
            self.clocks.resume_alone(cx);
        }
    }

    /// Stores the logical time when that is due. The clock may have skipped ahead, which the voters should learn at
    /// once.
    fn store_clock(&mut self, cx: &mut Context) {
        self.clocks.note_jump(cx.now);
        if self.clocks.store_if_due(cx) {
            self.holder.renew_now();
        }
    }

    /// Handles the release of a member that stopped: its nodes are free.
    pub(crate) fn on_release(&mut self, cx: &mut Context, from: MemberId, release: &LeaseRelease) {
        self.voter.on_release(from, release, cx.now.boot);
        self.seated.remove(&from);
        self.site.seated.remove(&from);
        cx.changed.all = true;
    }

    /// Sends the lease requests that are due.
    pub(crate) fn send_requests(&mut self, cx: &mut Context, may_manage: bool) {
        if cx.stopping.is_some() {
            return;
        }
        let seated = may_manage && self.standing == Standing::Seated;
        let site_seated = cx.site().map(|_| may_manage && self.site.standing == Standing::Seated);
        for (to, request) in self.holder.tick(&cx.roster, cx.stamp, seated, cx.now.boot) {
            let clock = Some(cx.clock.read(cx.now.boot));
            cx.send(to, Message::LeaseRequest(LeaseRequest { clock, site_seated, wall: Some(cx.now.wall), ..request }));
        }
    }

    /// Logs once that a member has two live sessions: its host was cloned.
    fn log_duplicates(&mut self, cx: &mut Context) {
        let duplicates: BTreeSet<_> = self.voter.duplicate_sessions(cx.now.boot).into_iter().collect();
        for id in duplicates.difference(&self.duplicates.clone()) {
            let name = cx.name_of(*id);
            let message =
                format!("two daemons are running as {name}; neither is assigned new nodes until one is stopped");
            cx.log(EventKind::DuplicateIdentity, About::member(name), message);
        }
        self.duplicates = duplicates;
    }

    /// R9: stops counting this member's vote. The fact is saved, because after the next start its counters no longer
    /// reveal the rollback. Returns whether it was unknown so far.
    pub(crate) fn on_old_disk(&mut self, cx: &mut Context) -> bool {
        let generation = cx.roster.version.generation;
        let old_disk = OldDisk::in_generation(Some(generation));
        if std::mem::replace(&mut self.old_disk, old_disk) == old_disk {
            return false;
        }
        self.set_old_disk(old_disk);
        cx.save(vec![Record::OldDisk { generation }], Vec::new());
        let name = cx.name_of(cx.me);
        let message = format!(
            "other members have seen a newer state of {name}: its disk was restored from an old copy, or a clone \
             is running. Its vote no longer counts. Stop any clone, run `collective invite {name}` on another \
             member, then `collective join` here"
        );
        cx.log(EventKind::DuplicateIdentity, About::member(name), message);
        true
    }

    pub(crate) fn set_old_disk(&mut self, old_disk: OldDisk) {
        self.old_disk = old_disk;
        self.holder.set_old_disk(old_disk);
        self.voter.set_old_disk(old_disk);
    }
}
