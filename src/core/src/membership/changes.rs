//! The only path by which the roster (member list) changes: changes are queued, proposed when the safety rules allow,
//! and decided by the voters with Paxos.
//!
//! # Invariants
//!
//! - Changes are proposed in order, and only the first in the queue can be in progress.
//! - A change is proposed only after the wait of R2 and the catch-up of R13.
//! - Promises and acceptances are durable before they are sent, and a roster is durable before it is used (R1).

use std::time::Duration;

use collective_api::{Done, ErrorCode, EventKind, Refusal, Response, Standing};
use collective_planner::refusals::refuse_change;
use collective_protocols::epoch::{
    Adoption, EpochMessage, NotYet, ProposeError, ProposerOut, Tenure, adopts, may_propose,
};
use collective_protocols::message::Message;
use collective_protocols::record::Record;
use collective_types::count::count;
use collective_types::identity::MemberId;
use collective_types::name::MemberName;
use collective_types::roster::{Change, Member, Roster, RosterError};
use collective_types::safeguards::{GENERATION_FIRST, TELL_BEFORE_LEAVING};
use collective_types::time::Instant;

use crate::context::{About, AfterSave, Context};
use crate::data::Data;
use crate::event::{JoinId, RequestId};
use crate::leases::Leases;
use crate::membership::joining::JoinOutcome;
use crate::membership::sites::log_site_changes;
use crate::membership::voters::VoteRequest;
use crate::membership::{Membership, replacement, timing};
use crate::peers::Peers;

/// How long a requested change may wait to be decided.
const DECIDE_WITHIN: Duration = Duration::from_secs(15);
/// How long a roster may be accepted but undecided before it is completed, in multiples of T.
const LEFT_OPEN_LEASES: u32 = 2;

/// A change of the roster that is not decided yet.
#[derive(Debug)]
pub(crate) struct PendingChange {
    change: Change,
    origin: Origin,
    until: Instant,
    /// The earliest time to propose it.
    from: Instant,
    /// Whether the proposer is working on it.
    proposed: bool,
    /// Whether it was ever proposed, so that a voter may have accepted it.
    was_proposed: bool,
}

impl PendingChange {
    fn removes(&self, member: MemberId) -> bool {
        matches!(&self.change, Change::Remove { id } if *id == member)
    }
}

/// The origin of a change.
#[derive(Debug)]
pub(crate) enum Origin {
    /// An administrator, who is answered with this sentence.
    Request(RequestId, String),
    /// An administrator, who is answered once it is known whether the member gets a vote.
    Vote(VoteRequest),
    /// A joiner with a proven invitation.
    Join(JoinId),
    /// A joiner that replaces a lost voter. The voter is removed before the joiner is added.
    ReplaceVoter,
    /// The leader's housekeeping.
    Housekeeping,
}

/// A requested renaming. It takes effect when the roster with the new name is in force here.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Renaming {
    pub(crate) request: RequestId,
    pub(crate) from: MemberName,
    pub(crate) to: MemberName,
}

impl Membership {
    /// Queues a change of the roster.
    pub(crate) fn want_change(&mut self, cx: &Context, change: Change, origin: Origin) {
        let from = cx.now.boot;
        let until = from + DECIDE_WITHIN;
        self.pending_changes.push_back(PendingChange {
            change,
            origin,
            until,
            from,
            proposed: false,
            was_proposed: false,
        });
    }

    /// Drops the change of a request unless it has begun, and returns whether it was dropped.
    pub(crate) fn abandon_change(&mut self, cx: &Context, request: RequestId) -> bool {
        let is_abandoned = |pending: &PendingChange| {
            // A leaving member has released its nodes, and the order for a role is stored before its change is queued.
            let has_begun =
                pending.was_proposed || pending.removes(cx.me) || matches!(pending.change, Change::SetRole { .. });
            matches!(pending.origin, Origin::Request(id, _) if id == request) && !has_begun
        };
        let position = self.pending_changes.iter().position(is_abandoned);
        let Some(pending) = position.and_then(|position| self.pending_changes.remove(position)) else { return false };
        self.forget_renaming(&pending);
        true
    }

    /// Returns whether this member was asked to leave.
    pub(crate) fn is_leaving(&self, cx: &Context) -> bool {
        self.pending_changes.iter().any(|pending| pending.removes(cx.me))
    }

    /// Returns whether a decided roster is being stored.
    pub(crate) fn is_adopting(&self, cx: &Context) -> bool {
        self.adopting.is_some_and(|version| version > cx.roster.version)
    }

    /// Returns whether a change is pending. Housekeeping waits for it.
    pub(crate) fn is_changing(&self) -> bool {
        !self.pending_changes.is_empty()
    }

    /// Handles a message of the consensus on the next roster, as its learner, acceptor or proposer.
    pub(crate) fn on_epoch_message(
        &mut self,
        cx: &mut Context,
        peers: &mut Peers,
        leases: &Leases,
        from: MemberId,
        message: EpochMessage,
    ) {
        match message {
            EpochMessage::Decided { roster } => self.offer(cx, roster),
            EpochMessage::Want { version } => {
                if version < cx.roster.version {
                    cx.send_roster(from);
                }
            }
            // R9: an old disk has forgotten promises.
            EpochMessage::Prepare { .. } | EpochMessage::Accept { .. } if leases.old_disk.forbids_votes(&cx.roster) => {
            }
            EpochMessage::Prepare { .. } | EpochMessage::Accept { .. } => {
                let answer = self.acceptor.on_message(&cx.roster, from, &message);
                let reply = answer.reply.map(|reply| Message::Epoch(Box::new(reply)));
                match (answer.save, reply) {
                    // R1: durable before the reply.
                    (Some(state), reply) => {
                        let sequence = self.next_sequence();
                        let mut after = vec![AfterSave::Sequence(sequence)];
                        after.extend(reply.map(|reply| AfterSave::Send(from, Box::new(reply))));
                        cx.save(vec![Record::Acceptor(Box::new(state)), Record::Sequence(sequence)], after);
                    }
                    (None, Some(reply)) => cx.send(from, reply),
                    (None, None) => {}
                }
            }
            EpochMessage::Promise { .. } | EpochMessage::Accepted { .. } | EpochMessage::Reject { .. } => {
                let outs = self.proposer.on_message(&cx.roster, from, &message, cx.now.boot);
                self.on_proposer(cx, peers, leases, outs);
            }
        }
    }

    /// Performs the outputs of the proposer.
    pub(crate) fn on_proposer(&mut self, cx: &mut Context, peers: &mut Peers, leases: &Leases, outs: Vec<ProposerOut>) {
        for out in outs {
            match out {
                ProposerOut::Send(to, message) => cx.send(to, Message::Epoch(Box::new(message))),
                ProposerOut::Decided { roster, mine } => self.on_decided(cx, peers, leases, roster, mine),
                ProposerOut::Failed(_) => {
                    // The change is proposed again at each update until it times out.
                    if let Some(pending) = self.pending_changes.front_mut() {
                        pending.proposed = false;
                    }
                }
            }
        }
    }

    /// Sends a decided roster to all members and adopts it.
    ///
    /// A roster that removes this member is not adopted here. If the others did not receive it, they may need this
    /// member's vote to complete it. This member therefore continues, and sends the roster again until another member
    /// reports the removal.
    fn on_decided(&mut self, cx: &mut Context, peers: &mut Peers, leases: &Leases, roster: Roster, mine: bool) {
        let is_removed = TELL_BEFORE_LEAVING.forbids(roster.member(cx.me).is_none());
        if let Some(pending) = self.pending_changes.front_mut().filter(|pending| pending.proposed) {
            pending.proposed = false;
            // If a competing change has won the epoch, this one stays in the queue for the next.
            if is_removed {
                pending.from = cx.now.boot + cx.roster.timing.lease() / 2;
            } else if mine && let Some(pending) = self.pending_changes.pop_front() {
                self.on_change_decided(cx, peers, leases, pending, &roster);
            }
        }
        let others: Vec<_> = roster.ids().filter(|id| *id != cx.me).collect();
        for id in others {
            cx.send(id, Message::Epoch(Box::new(EpochMessage::Decided { roster: roster.clone() })));
        }
        if !is_removed {
            self.offer(cx, roster);
        }
    }

    /// Returns whether a roster replaces the one in force.
    pub(crate) fn is_newer(&self, cx: &Context, roster: &Roster) -> bool {
        let is_newer = adopts(&cx.roster, roster) == Adoption::Newer;
        GENERATION_FIRST.prefers(is_newer, || roster.version.epoch > cx.roster.version.epoch)
    }

    /// Checks a decided roster that was received, and stores it if it is newer.
    fn offer(&mut self, cx: &mut Context, roster: Roster) {
        // A decision arrives from several members, possibly while it is still being saved.
        if !self.is_newer(cx, &roster) || self.adopting >= Some(roster.version) {
            return;
        }
        self.adopting = Some(roster.version);
        let sequence = self.next_sequence();
        let records = vec![Record::Roster(Box::new(roster.clone())), Record::Sequence(sequence)];
        cx.save(records, vec![AfterSave::Sequence(sequence), AfterSave::Adopt(Box::new(roster))]);
    }

    /// Proposes the first pending change when the rules allow it.
    pub(crate) fn update_changes(&mut self, cx: &mut Context, peers: &mut Peers, leases: &Leases, data: &mut Data) {
        debug_assert!(
            self.pending_changes.iter().skip(1).all(|pending| !pending.proposed),
            "only the first queued change may be in progress"
        );

        // Continue the proposals that are in progress: this member's own, or one that a failed proposer has left open.
        let outs = self.proposer.tick(&cx.roster, cx.now.boot);
        self.on_proposer(cx, peers, leases, outs);
        data.handover.rest();
        self.complete_accepted(cx, peers, leases);

        // A change that fails makes room for the next one. A change that must wait blocks the whole queue.
        while let Some(pending) = self.pending_changes.front() {
            if cx.now.boot >= pending.until {
                if let Some(pending) = self.pending_changes.pop_front() {
                    self.on_change_late(cx, peers, pending);
                }
                continue;
            }

            if pending.proposed
                || pending.from > cx.now.boot
                || self.is_adopting(cx)
                || self.must_wait(cx, leases, &pending.change).is_some()
            {
                return;
            }

            // A member that has come back while its replacement waited keeps its place.
            if let Some(name) = self.returned_member(cx, peers, leases, pending) {
                if let Some(pending) = self.pending_changes.pop_front() {
                    self.on_change_impossible(cx, peers, pending, RosterError::NameInUse(name));
                }
                continue;
            }

            let change = pending.change.clone();
            // R13: the next voters must have all acknowledged writes first.
            if !data.is_handed_over(cx, tenure_for(leases, &change), &change) {
                return;
            }
            match self.proposer.propose(&cx.roster, change, cx.now.wall, cx.now.boot) {
                Ok(outs) => {
                    if let Some(pending) = self.pending_changes.front_mut() {
                        pending.proposed = true;
                        pending.was_proposed = true;
                    }
                    self.on_proposer(cx, peers, leases, outs);
                    return;
                }
                Err(ProposeError::Roster(error)) => {
                    if let Some(pending) = self.pending_changes.pop_front() {
                        self.on_change_impossible(cx, peers, pending, error);
                    }
                }
                // This is tried again when the current proposal has ended.
                Err(_) => return,
            }
        }
    }

    /// Returns the member that a joiner was to replace, if it has come back in the meantime.
    fn returned_member(
        &self,
        cx: &Context,
        peers: &Peers,
        leases: &Leases,
        pending: &PendingChange,
    ) -> Option<MemberName> {
        let lost = match (&pending.change, &pending.origin) {
            (Change::Replace { lost, .. }, _) => lost,
            (Change::Remove { id }, Origin::ReplaceVoter) => id,
            _ => return None,
        };
        let keeps_its_place = |member: &&Member| !replacement::is_replaceable(cx, peers, leases, member.id);
        cx.roster.member(*lost).filter(keeps_its_place).map(|member| member.name.clone())
    }

    /// Completes an epoch whose proposer failed after this member had accepted its roster. That roster may have been
    /// decided, and there might never be another proposal to reveal it. A member that it adds would then be unknown to
    /// all but the proposer.
    ///
    /// The voters wait for different times, in the order of their IDs, so that they rarely compete.
    fn complete_accepted(&mut self, cx: &mut Context, peers: &mut Peers, leases: &Leases) {
        let Some(accepted) = self.acceptor.accepted(&cx.roster) else {
            self.left_open = None;
            return;
        };
        // Any other proposal also completes the epoch, so the wait restarts while one is pending.
        let restarts_wait = self.is_changing() || self.proposer.is_busy() || leases.standing != Standing::Seated;
        let open = self.left_open.filter(|(version, _)| *version == accepted.version && !restarts_wait);
        if open.is_some_and(|(_, at)| at > cx.now.boot) {
            return;
        }
        let rank = cx.roster.voters().iter().position(|id| *id == cx.me).unwrap_or_default();
        let timing = &cx.roster.timing;
        let wait = timing.lease() * LEFT_OPEN_LEASES + timing.renewal() * u32::try_from(rank).unwrap_or(u32::MAX);
        self.left_open = Some((accepted.version, cx.now.boot + wait));
        if open.is_some() {
            let outs = self.proposer.complete(&cx.roster, accepted, cx.now.boot);
            self.on_proposer(cx, peers, leases, outs);
        }
    }

    /// Returns when to check the pending changes again.
    pub(crate) fn changes_due(&mut self, cx: &Context, leases: &Leases, data: &Data) -> Option<Instant> {
        [self.left_open.map(|(_, at)| at), self.proposer.next_due(), self.queue_due(cx, leases, data)]
            .into_iter()
            .flatten()
            .min()
    }

    fn queue_due(&self, cx: &Context, leases: &Leases, data: &Data) -> Option<Instant> {
        let pending = self.pending_changes.front()?;
        let next = match self.must_wait(cx, leases, &pending.change) {
            _ if pending.proposed => None,
            Some(NotYet::Wait { until }) => Some(until),
            Some(_) => None,
            None => data.handover.due(),
        };
        let again = Some(pending.from).filter(|from| *from > cx.now.boot);
        [Some(pending.until), next, again].into_iter().flatten().min()
    }

    /// R2: returns what a change must still wait for; none if it may be proposed or can never be made.
    fn must_wait(&self, cx: &Context, leases: &Leases, change: &Change) -> Option<NotYet> {
        let quorate = match change {
            Change::CompleteSite { name } => {
                cx.site().is_some_and(|site| site.name == *name) && leases.has_site_quorum(cx, cx.now.boot)
            }
            _ => leases.is_quorate(cx, cx.now.boot),
        };
        match may_propose(cx.me, &cx.roster, change, quorate, tenure_for(leases, change), cx.now.boot) {
            // The proposal itself refuses changes that cannot be made at all.
            Ok(()) | Err(NotYet::Roster(_)) => None,
            Err(wait) => Some(wait),
        }
    }

    fn on_change_decided(
        &mut self,
        cx: &mut Context,
        peers: &mut Peers,
        leases: &Leases,
        pending: PendingChange,
        roster: &Roster,
    ) {
        match pending.origin {
            // Answered later, when everything that refers to the member by name has been updated.
            Origin::Request(..) if matches!(pending.change, Change::Rename { .. }) => {}
            Origin::Request(id, message) => {
                let notes = self.note_on_key(cx, peers, leases, &pending.change).into_iter().collect();
                cx.reply(id, Response::Done(Done { message, notes, ..Done::default() }));
            }
            Origin::Vote(request) => self.voter_set.requests.push(VoteRequest { roster: roster.version, ..request }),
            Origin::Join(id) => {
                self.on_join_decided(cx, peers, id, JoinOutcome::Decided(Box::new(roster.clone())));
            }
            Origin::ReplaceVoter | Origin::Housekeeping => {}
        }
    }

    /// Returns a note that names the members for which a new key waits. The key is used once all members know it.
    fn note_on_key(&self, cx: &Context, peers: &Peers, leases: &Leases, change: &Change) -> Option<String> {
        let Change::AddFingerprint { .. } = change else { return None };
        let away: Vec<_> = cx.roster.members().filter(|member| !leases.is_live(cx, peers, member.id)).collect();
        let names = away.iter().map(|member| member.name.as_str()).collect::<Vec<_>>().join(", ");
        (!away.is_empty()).then(|| {
            format!(
                "the old key remains in use until {names} receives the new one; to remove a lost member: \
                 collective delete NAME"
            )
        })
    }

    /// Ends all pending changes and answers their requests when this member was removed: it no longer decides anything.
    pub(crate) fn end_changes(&mut self, cx: &mut Context, peers: &mut Peers, leases: &Leases) {
        for pending in std::mem::take(&mut self.pending_changes) {
            let has_left = pending.removes(cx.me);
            match pending.origin {
                Origin::Request(id, message) if has_left => {
                    let note = "this member no longer manages nodes; its data remains readable with --stale";
                    cx.reply(id, Response::Done(Done { message, notes: [note].into(), ..Done::default() }));
                }
                origin => {
                    let refusal = leases.no_quorum(cx, peers);
                    self.refuse_origin(cx, peers, origin, refusal, JoinOutcome::Late);
                }
            }
        }
    }

    fn on_change_impossible(&mut self, cx: &mut Context, peers: &Peers, pending: PendingChange, error: RosterError) {
        self.forget_renaming(&pending);
        if let (Change::SetTiming { timing }, Origin::Request(id, _), RosterError::NoChange) =
            (&pending.change, &pending.origin, &error)
        {
            return cx.reply(*id, timing::unchanged(*timing));
        }
        let refusal = refuse_change(&pending.change, &error);
        self.refuse_origin(cx, peers, pending.origin, refusal, JoinOutcome::Impossible(error));
    }

    fn on_change_late(&mut self, cx: &mut Context, peers: &Peers, pending: PendingChange) {
        self.forget_renaming(&pending);
        let refusal = Refusal::new(
            ErrorCode::TimedOut,
            "the membership change was not committed in time; it may still take effect",
            "check `collective status`, then try again",
        );
        self.refuse_origin(cx, peers, pending.origin, refusal, JoinOutcome::Late);
    }

    /// Reports a failed change to its origin: an administrator gets a refusal, a joiner an outcome.
    fn refuse_origin(
        &mut self,
        cx: &mut Context,
        peers: &Peers,
        origin: Origin,
        refusal: Refusal,
        outcome: JoinOutcome,
    ) {
        match origin {
            Origin::Request(id, _) | Origin::Vote(VoteRequest { id, .. }) => cx.reply(id, refusal),
            Origin::Join(id) => self.on_join_decided(cx, peers, id, outcome),
            Origin::ReplaceVoter | Origin::Housekeeping => {}
        }
    }

    /// Drops the renaming of a failed change, whose request is answered at once.
    fn forget_renaming(&mut self, pending: &PendingChange) {
        if let Origin::Request(id, _) = &pending.origin {
            self.renamings.retain(|renaming| renaming.request != *id);
        }
    }

    /// Raises the sequence beyond any value that this member may have used before its disk was rolled back. R9.
    pub(crate) fn leap(&mut self, cx: &mut Context, by: u64) {
        self.sequence += by;
        cx.save(vec![Record::Sequence(self.sequence)], vec![AfterSave::Sequence(self.sequence)]);
    }

    fn next_sequence(&mut self) -> u64 {
        self.sequence += 1;
        self.sequence
    }

    /// Logs how the roster in force differs from the previous one, and notes when its new members have joined.
    pub(crate) fn log_changes(&mut self, cx: &mut Context, before: &Roster) {
        let after = cx.roster.clone();
        for member in after.members() {
            if before.member(member.id).is_none() {
                self.newcomers.insert(member.id, cx.now.boot);
                let message = format!("{} joined as {}", member.name, member.role);
                cx.log(EventKind::MemberJoin, About::member(member.name.clone()), message);
            }
        }
        for member in before.members() {
            if let Some(now) = after.member(member.id).filter(|now| now.name != member.name) {
                let message = format!("{} was renamed to {}", member.name, now.name);
                cx.log(EventKind::EpochDecided, About::member(now.name.clone()), message);
            }
            if after.member(member.id).is_none() && member.id != cx.me {
                let message = format!("{} was removed from the collective", member.name);
                cx.log(EventKind::MemberDeleted, About::member(member.name.clone()), message);
            }
        }

        log_site_changes(cx, before);
        if after.timing != before.timing {
            let message = format!("the timing profile changed from {} to {}", before.timing, after.timing);
            cx.log(EventKind::EpochDecided, About::nothing(), message);
        }
        let (members, voters) = (count(after.len(), "member"), count(after.voters().len(), "voter"));
        let message = format!("roster {} is in force: {members}, {voters}", after.version);
        cx.log(EventKind::EpochDecided, About::nothing(), message);
    }
}

/// Returns how long this member has had the quorums that a change needs.
fn tenure_for(leases: &Leases, change: &Change) -> Tenure {
    if matches!(change, Change::CompleteSite { .. }) { leases.site.tenure } else { leases.tenure }
}
