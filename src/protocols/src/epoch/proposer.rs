//! The Paxos proposer: drives one roster change until the epoch is decided, with its own roster or a competing one.
//!
//! # Invariants
//!
//! - At most one proposal is in progress, and no ballot is used twice, even across restarts.
//! - Only the voters of the previous epoch are counted, and only their answers to the current ballot.
//! - If any counted promise contains an accepted roster, the one with the highest ballot is proposed (R1).

use std::collections::BTreeSet;
use std::time::Duration;

use collective_types::identity::{MemberId, RosterHash};
use collective_types::roster::{Change, Roster, RosterError, Version};
use collective_types::safeguards::ACCEPTED_FIRST;
use collective_types::time::{Instant, WallTime};
use rand_chacha::ChaCha8Rng;
use rand_core::{Rng, SeedableRng};

use super::{Accepted, Adoption, Ballot, EpochMessage, adopts, is_majority};

/// Time limit for an attempt, in multiples of T.
const DEADLINE_LEASES: u32 = 5;

/// An output of the proposer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProposerOut {
    /// Send this message. The receiver may be the proposer itself.
    Send(MemberId, EpochMessage),
    /// The epoch is decided: adopt and store this roster. The proposal is over.
    Decided {
        /// The roster.
        roster: Roster,
        /// Whether it contains the change that was proposed here. If not, propose it again on this roster.
        mine: bool,
    },
    /// The proposal ended without a decision.
    Failed(ProposeError),
}

/// The reason why a proposal failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// Another proposal is in progress here. Nothing was sent.
    #[error("another membership change is in progress")]
    Busy,
    /// The change is impossible. Nothing was sent.
    #[error(transparent)]
    Roster(#[from] RosterError),
    /// No majority of the voters answered in time. Some of them may have accepted the change, and the next proposer may
    /// still complete it: check the roster before trying again.
    #[error("a majority of the voters did not respond in time; the change may still take effect")]
    NoMajority,
}

/// Proposes changes of the roster, one at a time.
#[derive(Clone, Debug)]
pub struct Proposer {
    me: MemberId,
    random: ChaCha8Rng,
    /// The highest round seen, in any epoch.
    round: u64,
    proposal: Option<Proposal>,
}

#[derive(Clone, Debug)]
struct Proposal {
    target: Version,
    previous: RosterHash,
    /// The change that is proposed here; none when this completes another member's proposal.
    change: Option<Change>,
    /// The roster to be decided unless another one was accepted already.
    value: Roster,
    /// The voters of the previous epoch, which decide.
    acceptors: BTreeSet<MemberId>,
    lease: Duration,
    resend: Duration,
    ballot: Ballot,
    phase: Phase,
    /// Whether an acceptor promised a higher ballot to another proposer. The round may still succeed without that
    /// acceptor. If it has not when a pause is over, the next round starts. The pause is random, so that two proposers
    /// do not outbid each other for ever.
    outbid: bool,
    /// When to resend or to start the next round.
    due: Instant,
    deadline: Instant,
}

#[derive(Clone, Debug)]
enum Phase {
    /// Collecting promises, and the accepted roster of the highest ballot among them.
    Preparing { promised: BTreeSet<MemberId>, best: Option<Accepted> },
    /// Collecting acceptances of one roster.
    Accepting { value: Roster, accepted: BTreeSet<MemberId> },
}

impl Proposer {
    /// Creates the proposer of the member `me`. The seed must be new at every start, because ballots are made from it.
    pub fn new(me: MemberId, seed: u64) -> Self {
        Self { me, random: ChaCha8Rng::seed_from_u64(seed), round: 0, proposal: None }
    }

    /// Returns whether a proposal is in progress.
    pub fn is_busy(&self) -> bool {
        self.proposal.is_some()
    }

    /// Starts to decide `change` as the epoch after `roster`, and returns the messages to send.
    ///
    /// Call it when [`may_propose`](super::may_propose) allows it.
    ///
    /// # Errors
    /// [`ProposeError::Busy`] and [`ProposeError::Roster`]; nothing was sent.
    pub fn propose(
        &mut self,
        roster: &Roster,
        change: Change,
        wall: WallTime,
        now: Instant,
    ) -> Result<Vec<ProposerOut>, ProposeError> {
        if self.is_busy() {
            return Err(ProposeError::Busy);
        }
        let value = roster.next(&change, wall)?;
        Ok(self.start(roster, value, Some(change), now))
    }

    /// Completes a roster that was accepted for the epoch after `roster`. It may have been decided without any member
    /// knowing, because its proposer failed. Returns the messages to send; none while another proposal is in progress.
    ///
    /// R2 and R13 were checked when it was proposed.
    pub fn complete(&mut self, roster: &Roster, accepted: &Roster, now: Instant) -> Vec<ProposerOut> {
        if self.is_busy() || !accepted.follows(roster) {
            return Vec::new();
        }
        self.start(roster, accepted.clone(), None, now)
    }

    fn start(&mut self, roster: &Roster, value: Roster, change: Option<Change>, now: Instant) -> Vec<ProposerOut> {
        debug_assert!(!self.is_busy(), "only one proposal may be in progress");
        let ballot = self.next_ballot();
        let mut proposal = Proposal {
            target: value.version,
            previous: value.previous,
            change,
            value,
            acceptors: roster.voters().clone(),
            lease: roster.timing.lease(),
            resend: roster.timing.renewal(),
            ballot,
            phase: Phase::preparing(),
            outbid: false,
            due: now,
            deadline: now + roster.timing.lease() * DEADLINE_LEASES,
        };
        let out = proposal.send(now);
        self.proposal = Some(proposal);
        out
    }

    /// Processes an acceptor's answer or a decided roster. `roster` is the one in force here.
    pub fn on_message(
        &mut self,
        roster: &Roster,
        from: MemberId,
        message: &EpochMessage,
        now: Instant,
    ) -> Vec<ProposerOut> {
        // Another proposer has finished first, possibly with this member's change.
        if let EpochMessage::Decided { roster: offered } = message
            && adopts(roster, offered) == Adoption::Newer
        {
            return self.on_roster(offered);
        }

        // Only the voters of the previous epoch count, and only their answers to the current ballot.
        let ended = self.on_roster(roster);
        let Some(proposal) = self.proposal.as_mut().filter(|proposal| proposal.acceptors.contains(&from)) else {
            return ended;
        };
        match message {
            EpochMessage::Promise { target, ballot, accepted } if proposal.is_current(*target, *ballot) => {
                proposal.on_promise(from, accepted.as_ref(), roster, now)
            }
            EpochMessage::Accepted { target, ballot } if proposal.is_current(*target, *ballot) => {
                match proposal.on_accepted(from) {
                    Some(decided) => self.finish(roster, decided),
                    None => Vec::new(),
                }
            }
            EpochMessage::Reject { target, ballot, promised } if proposal.is_current(*target, *ballot) => {
                // The next ballot must exceed the competing one.
                self.round = self.round.max(promised.round);
                let backoff = backoff(&mut self.random, proposal.lease);
                proposal.on_reject(now + backoff);
                Vec::new()
            }
            _ => Vec::new(),
        }
    }

    /// Ends the proposal if the decided `roster` belongs to its epoch or a later one.
    pub fn on_roster(&mut self, roster: &Roster) -> Vec<ProposerOut> {
        match self.proposal.take_if(|proposal| roster.version >= proposal.target) {
            Some(proposal) => {
                vec![ProposerOut::Decided { roster: roster.clone(), mine: proposal.is_made_in(roster) }]
            }
            None => Vec::new(),
        }
    }

    /// Resends unanswered messages, starts the next round, or gives up. Call it at [`Self::next_due`].
    pub fn tick(&mut self, roster: &Roster, now: Instant) -> Vec<ProposerOut> {
        let ended = self.on_roster(roster);
        if self.next_due().is_none_or(|due| now < due) {
            return ended;
        }
        if self.proposal.take_if(|proposal| now >= proposal.deadline).is_some() {
            return vec![ProposerOut::Failed(ProposeError::NoMajority)];
        }

        // An outbid proposer restarts phase 1 with a higher ballot. Otherwise it repeats the current message.
        let ballot = if self.proposal.as_ref().is_some_and(|proposal| proposal.outbid) {
            Some(self.next_ballot())
        } else {
            None
        };
        let Some(proposal) = &mut self.proposal else {
            return ended;
        };
        if let Some(ballot) = ballot {
            proposal.ballot = ballot;
            proposal.phase = Phase::preparing();
            proposal.outbid = false;
        }
        proposal.send(now)
    }

    /// Returns when to call [`Self::tick`], unless a message arrives before.
    pub fn next_due(&self) -> Option<Instant> {
        self.proposal.as_ref().map(|proposal| proposal.due.min(proposal.deadline))
    }

    fn next_ballot(&mut self) -> Ballot {
        self.round = self.round.saturating_add(1);
        Ballot { round: self.round, proposer: self.me, nonce: self.random.next_u64() }
    }

    /// Reports a roster that a majority accepted. It is sent first to the members that it concerns: the voters of both
    /// epochs and every member that was added or removed (R8). A member that adopts it then sends it to all others.
    fn finish(&mut self, before: &Roster, decided: Roster) -> Vec<ProposerOut> {
        let Some(proposal) = self.proposal.take() else {
            return Vec::new();
        };
        let mine = proposal.is_made_in(&decided);
        let present: BTreeSet<_> = before.ids().collect();
        let mut recipients: BTreeSet<_> = present.symmetric_difference(&decided.ids().collect()).copied().collect();
        recipients.extend(proposal.acceptors);
        recipients.extend(decided.voters());
        recipients.remove(&self.me);
        let message = EpochMessage::Decided { roster: decided.clone() };
        let mut out = vec![ProposerOut::Decided { roster: decided, mine }];
        out.extend(recipients.into_iter().map(|member| ProposerOut::Send(member, message.clone())));
        out
    }
}

impl Phase {
    fn preparing() -> Self {
        Self::Preparing { promised: BTreeSet::new(), best: None }
    }
}

impl Proposal {
    /// Returns whether a roster contains the change that is proposed here.
    fn is_made_in(&self, roster: &Roster) -> bool {
        self.change.as_ref().is_some_and(|change| change.is_made_in(roster))
    }

    fn is_current(&self, target: Version, ballot: Ballot) -> bool {
        target == self.target && ballot == self.ballot
    }

    /// Sends the message of this phase to every acceptor that has not answered it.
    fn send(&mut self, now: Instant) -> Vec<ProposerOut> {
        self.due = now + self.resend;
        let (target, previous, ballot) = (self.target, self.previous, self.ballot);
        let (message, answered) = match &self.phase {
            Phase::Preparing { promised, .. } => (EpochMessage::Prepare { target, previous, ballot }, promised),
            Phase::Accepting { value, accepted } => {
                (EpochMessage::Accept { target, ballot, roster: value.clone() }, accepted)
            }
        };
        self.acceptors.difference(answered).map(|member| ProposerOut::Send(*member, message.clone())).collect()
    }

    fn on_promise(
        &mut self,
        from: MemberId,
        accepted: Option<&Accepted>,
        roster: &Roster,
        now: Instant,
    ) -> Vec<ProposerOut> {
        debug_assert!(self.acceptors.contains(&from), "only voters may be counted");
        // A promise that arrives after the majority is no longer needed.
        let Phase::Preparing { promised, best } = &mut self.phase else {
            return Vec::new();
        };

        // Of the rosters that were accepted before, only the one with the highest ballot can have been decided.
        if let Some(accepted) = accepted {
            if !accepted.roster.follows(roster) || accepted.roster.check().is_err() {
                return Vec::new(); // This promise cannot be honoured, so it must not count.
            }
            if best.as_ref().is_none_or(|best| best.ballot < accepted.ballot) {
                *best = Some(accepted.clone());
            }
        }
        promised.insert(from);
        if !is_majority(promised.len(), self.acceptors.len()) {
            return Vec::new();
        }

        // R1: a roster that was accepted earlier may have been decided, so it replaces this member's own.
        let best = ACCEPTED_FIRST.prefers(best.take(), || None);
        let value = best.map_or_else(|| self.value.clone(), |best| best.roster);
        self.phase = Phase::Accepting { value, accepted: BTreeSet::new() };
        self.outbid = false;
        self.send(now)
    }

    fn on_accepted(&mut self, from: MemberId) -> Option<Roster> {
        debug_assert!(self.acceptors.contains(&from), "only voters may be counted");
        let Phase::Accepting { value, accepted } = &mut self.phase else {
            return None;
        };
        accepted.insert(from);
        is_majority(accepted.len(), self.acceptors.len()).then(|| value.clone())
    }

    fn on_reject(&mut self, until: Instant) {
        // Only the first rejection starts the backoff, so that later ones cannot postpone the next round.
        if !self.outbid {
            self.outbid = true;
            self.due = until;
        }
    }
}

/// Returns a random backoff between T/20 and T/4.
fn backoff(random: &mut ChaCha8Rng, lease: Duration) -> Duration {
    lease / 20 + lease / 5 * (random.next_u32() % 1_024) / 1_024
}

#[cfg(test)]
mod tests {
    use collective_types::roster::Role;
    use collective_types::roster::testing::{add, member, voters};

    use super::super::{Acceptor, AcceptorState};
    use super::*;

    const NOW: Instant = Instant::from_nanos(1_000_000_000_000);

    fn id(n: u8) -> MemberId {
        MemberId([n; 16])
    }

    fn add_m9() -> Change {
        add(member(9, Role::Voter), 9)
    }

    fn started(roster: &Roster) -> (Proposer, Vec<ProposerOut>) {
        let mut proposer = Proposer::new(id(1), 1);
        let out = proposer.propose(roster, add_m9(), WallTime(0), NOW).expect("can be proposed");
        (proposer, out)
    }

    /// Sends everything to acceptors that answer at once. Returns the results of the answers.
    fn round_trip(
        roster: &Roster,
        proposer: &mut Proposer,
        acceptors: &mut [Acceptor],
        sends: &[ProposerOut],
    ) -> Vec<ProposerOut> {
        let mut out = Vec::new();
        for send in sends {
            let ProposerOut::Send(to, message) = send else { continue };
            let Some(acceptor) = acceptors.get_mut(usize::from(to.0[0]) - 1) else { continue };
            if let Some(reply) = acceptor.on_message(roster, id(1), message).reply {
                out.extend(proposer.on_message(roster, *to, &reply, NOW));
            }
        }
        out
    }

    fn acceptors(roster: &Roster) -> Vec<Acceptor> {
        roster.voters().iter().map(|voter| Acceptor::new(*voter, None, roster)).collect()
    }

    fn decided(out: &[ProposerOut]) -> Option<(Roster, bool)> {
        out.iter().find_map(|out| match out {
            ProposerOut::Decided { roster, mine } => Some((roster.clone(), *mine)),
            _ => None,
        })
    }

    #[test]
    fn the_accepted_roster_with_the_highest_ballot_wins_in_any_order_of_promises() {
        // R1: only the roster of the highest ballot can have been decided.
        let roster = voters(5);
        let next = |n| roster.next(&Change::Remove { id: id(n) }, WallTime(0)).expect("possible");
        let accepted = |round, n| Accepted { ballot: Ballot { round, proposer: id(2), nonce: 0 }, roster: next(n) };
        let reported = [Some(accepted(2, 4)), Some(accepted(7, 5)), Some(accepted(3, 3))];
        for order in [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]] {
            let (mut proposer, out) = started(&roster);
            let ballot = ballot_of(&out);
            let out: Vec<_> = (1..)
                .zip(order)
                .flat_map(|(from, which)| {
                    let target = roster.version.next();
                    let promise = EpochMessage::Promise { target, ballot, accepted: reported[which].clone() };
                    proposer.on_message(&roster, id(from), &promise, NOW)
                })
                .collect();
            let Some(ProposerOut::Send(_, EpochMessage::Accept { roster: value, .. })) = out.first() else {
                panic!("three of five have promised: {out:?}");
            };
            assert_eq!(*value, next(5), "{order:?}");
        }
    }

    fn ballot_of(out: &[ProposerOut]) -> Ballot {
        match out.first() {
            Some(ProposerOut::Send(_, EpochMessage::Prepare { ballot, .. } | EpochMessage::Accept { ballot, .. })) => {
                *ballot
            }
            other => panic!("{other:?} has no ballot"),
        }
    }

    #[test]
    fn a_lone_proposer_is_done_in_two_round_trips() {
        for count in 1..=5 {
            let roster = voters(count);
            let mut acceptors = acceptors(&roster);
            let (mut proposer, prepares) = started(&roster);
            let accepts = round_trip(&roster, &mut proposer, &mut acceptors, &prepares);
            let out = round_trip(&roster, &mut proposer, &mut acceptors, &accepts);
            let (next, mine) = decided(&out).expect("decided");
            assert!(mine && next.follows(&roster) && !proposer.is_busy() && proposer.next_due().is_none());
            let is_notified = |n| out.iter().any(|out| matches!(out, ProposerOut::Send(to, _) if *to == id(n)));
            assert!(is_notified(9) && !is_notified(1) && (2..=count).all(is_notified));
        }
    }

    #[test]
    fn another_proposer_completes_an_abandoned_proposal() {
        let roster = voters(3);
        let mut acceptors = acceptors(&roster);
        let (mut first, prepares) = started(&roster);
        let accepts = round_trip(&roster, &mut first, &mut acceptors, &prepares);
        assert!(acceptors.iter().all(|acceptor| acceptor.accepted(&roster).is_none()));
        // The proposer fails before any member learns that a majority accepted.
        drop(round_trip(&roster, &mut first, &mut acceptors[..2], &accepts));
        let open = acceptors[1].accepted(&roster).expect("accepted").clone();
        assert!(acceptors[2].accepted(&roster).is_none());
        let mut second = Proposer::new(id(2), 2);
        let prepares = second.complete(&roster, &open, NOW);
        assert!(second.complete(&roster, &open, NOW).is_empty(), "one at a time");
        // The first ballot may be the higher one.
        let mut sends = prepares;
        let mut out = Vec::new();
        for round in 1..=4 {
            sends = round_trip(&roster, &mut second, &mut acceptors, &sends);
            if decided(&sends).is_some() {
                out = sends;
                break;
            }
            if sends.is_empty() {
                sends = second.tick(&roster, NOW + roster.timing.lease() * round / 2);
            }
        }
        assert_eq!(decided(&out), Some((open.clone(), false)));
        let mut late = Proposer::new(id(3), 3);
        assert!(late.complete(&open, &open, NOW).is_empty(), "it is in force already");
    }

    #[test]
    fn a_second_proposal_is_refused_while_one_is_in_progress() {
        let roster = voters(3);
        let (mut proposer, _) = started(&roster);
        let again = proposer.propose(&roster, add_m9(), WallTime(0), NOW);
        assert_eq!(again, Err(ProposeError::Busy));
    }

    #[test]
    fn an_impossible_change_is_refused_before_anything_is_sent() {
        let mut proposer = Proposer::new(id(1), 1);
        let refusal = proposer.propose(&voters(1), Change::Remove { id: id(1) }, WallTime(0), NOW);
        assert_eq!(refusal, Err(ProposeError::Roster(RosterError::LastVoter)));
        assert!(!proposer.is_busy());
    }

    #[test]
    fn a_previously_accepted_roster_is_decided_before_the_new_change() {
        // R1: m2 accepted the removal of m3 under an earlier ballot; it may have been decided.
        let roster = voters(3);
        let earlier = roster.next(&Change::Remove { id: id(3) }, WallTime(0)).expect("possible");
        let state = AcceptorState {
            target: roster.version.next(),
            promised: None,
            accepted: Some(Accepted {
                ballot: Ballot { round: 0, proposer: id(2), nonce: 0 },
                roster: earlier.clone(),
            }),
        };
        let mut acceptors = acceptors(&roster);
        acceptors[1] = Acceptor::new(id(2), Some(state), &roster);
        let (mut proposer, prepares) = started(&roster);
        let accepts = round_trip(&roster, &mut proposer, &mut acceptors, &prepares);
        let out = round_trip(&roster, &mut proposer, &mut acceptors, &accepts);
        assert_eq!(decided(&out), Some((earlier, false)));
    }

    #[test]
    fn unanswered_messages_are_resent_until_the_deadline() {
        let roster = voters(3);
        let (mut proposer, prepares) = started(&roster);
        let promise =
            EpochMessage::Promise { target: roster.version.next(), ballot: ballot_of(&prepares), accepted: None };
        assert!(proposer.on_message(&roster, id(3), &promise, NOW).is_empty());
        assert!(proposer.on_message(&roster, id(3), &promise, NOW).is_empty(), "one voter counts once");
        assert!(proposer.tick(&roster, NOW).is_empty(), "nothing is due yet");
        let due = proposer.next_due().expect("something is due");
        let again = proposer.tick(&roster, due);
        assert_eq!(again, prepares[..2], "the same ballot, to m1 and m2");
        let end = NOW + roster.timing.lease() * DEADLINE_LEASES;
        assert_eq!(proposer.tick(&roster, end), [ProposerOut::Failed(ProposeError::NoMajority)]);
        assert!(!proposer.is_busy());
    }

    #[test]
    fn an_outbid_proposer_pauses_and_then_bids_higher() {
        let roster = voters(3);
        let (mut proposer, prepares) = started(&roster);
        let ballot = ballot_of(&prepares);
        let promised = Ballot { round: 40, proposer: id(2), nonce: 0 };
        let reject = EpochMessage::Reject { target: roster.version.next(), ballot, promised };
        assert!(proposer.on_message(&roster, id(2), &reject, NOW).is_empty());
        let due = proposer.next_due().expect("something is due");
        let lease = roster.timing.lease();
        assert!((lease / 20..=lease / 4).contains(&due.since(NOW)));
        let next = proposer.tick(&roster, due);
        assert_eq!((next.len(), ballot_of(&next).round), (3, 41));
        assert!(proposer.on_message(&roster, id(3), &reject, due).is_empty(), "a late answer to the last round");
        assert!(!proposer.proposal.as_ref().expect("busy").outbid);
    }

    #[test]
    fn a_majority_that_promised_is_enough_even_when_one_voter_rejects() {
        let roster = voters(3);
        let mut acceptors = acceptors(&roster);
        let rival = Ballot { round: 40, proposer: id(2), nonce: 0 };
        let state = AcceptorState { target: roster.version.next(), promised: Some(rival), accepted: None };
        acceptors[0] = Acceptor::new(id(1), Some(state), &roster);
        let (mut proposer, prepares) = started(&roster);
        let accepts = round_trip(&roster, &mut proposer, &mut acceptors, &prepares);
        let out = round_trip(&roster, &mut proposer, &mut acceptors, &accepts);
        assert!(decided(&out).is_some());
    }

    #[test]
    fn only_voters_are_counted() {
        let roster = voters(3).next(&add(member(4, Role::Nonvoting), 4), WallTime(0)).expect("possible");
        let (mut proposer, prepares) = started(&roster);
        assert_eq!(prepares.len(), 3);
        let target = roster.version.next();
        let promise = EpochMessage::Promise { target, ballot: ballot_of(&prepares), accepted: None };
        for from in [4, 5, 1] {
            assert!(proposer.on_message(&roster, id(from), &promise, NOW).is_empty());
        }
        assert!(!proposer.on_message(&roster, id(2), &promise, NOW).is_empty());
    }

    #[test]
    fn a_promise_with_an_impossible_roster_is_not_counted() {
        let roster = voters(3);
        let (mut proposer, prepares) = started(&roster);
        let ballot = ballot_of(&prepares);
        let accepted = Some(Accepted { ballot, roster: voters(5) });
        let target = roster.version.next();
        let bad = EpochMessage::Promise { target, ballot, accepted };
        let good = EpochMessage::Promise { target, ballot, accepted: None };
        assert!(proposer.on_message(&roster, id(2), &bad, NOW).is_empty());
        assert!(proposer.on_message(&roster, id(1), &good, NOW).is_empty());
        assert!(!proposer.on_message(&roster, id(3), &good, NOW).is_empty());
    }

    #[test]
    fn a_roster_decided_elsewhere_ends_the_proposal() {
        let roster = voters(3);
        let theirs = roster.next(&Change::Remove { id: id(3) }, WallTime(0)).expect("possible");
        let ours = roster.next(&add_m9(), WallTime(0)).expect("possible");
        let beyond = ours.next(&Change::Remove { id: id(3) }, WallTime(0)).expect("possible");
        for (offered, mine) in [(theirs, false), (ours, true), (beyond, true)] {
            let (mut proposer, _) = started(&roster);
            let message = EpochMessage::Decided { roster: offered.clone() };
            let out = proposer.on_message(&roster, id(3), &message, NOW);
            assert_eq!(out, [ProposerOut::Decided { roster: offered.clone(), mine }]);
            let (mut proposer, _) = started(&roster);
            assert_eq!(proposer.tick(&offered, NOW), [ProposerOut::Decided { roster: offered, mine }]);
        }
        let (mut proposer, _) = started(&roster);
        let foreign =
            Roster::genesis(collective_types::identity::ClusterId([1; 16]), roster.timing, member(3, Role::Voter));
        assert!(proposer.on_message(&roster, id(3), &EpochMessage::Decided { roster: foreign }, NOW).is_empty());
        assert!(proposer.is_busy());
    }

    #[test]
    fn no_ballot_is_used_twice_even_after_a_restart() {
        let roster = voters(3);
        let first = ballot_of(&started(&roster).1);
        let mut restarted = Proposer::new(id(1), 2);
        let out = restarted.propose(&roster, add_m9(), WallTime(0), NOW).expect("can be proposed");
        assert_eq!(ballot_of(&out).round, first.round);
        assert_ne!(ballot_of(&out), first);
    }

    #[test]
    fn each_phase_needs_more_than_half_of_the_voters_for_its_own_ballot_and_epoch() {
        let roster = voters(4);
        let (mut proposer, prepares) = started(&roster);
        let target = roster.version.next();
        let ballot = ballot_of(&prepares);
        let phases: [fn(Version, Ballot) -> EpochMessage; 2] = [
            |target, ballot| EpochMessage::Promise { target, ballot, accepted: None },
            |target, ballot| EpochMessage::Accepted { target, ballot },
        ];
        for answer in phases {
            for (from, insufficient) in [
                (1, answer(target, ballot)),
                (2, answer(target, ballot)),
                (2, answer(target, ballot)),
                (9, answer(target, ballot)),
                (3, answer(target.next(), ballot)),
                (3, answer(target, Ballot { nonce: !ballot.nonce, ..ballot })),
            ] {
                assert_eq!(proposer.on_message(&roster, id(from), &insufficient, NOW), []);
            }
            assert_ne!(proposer.on_message(&roster, id(3), &answer(target, ballot), NOW), []);
        }
        assert!(!proposer.is_busy());
    }

    #[test]
    fn a_new_ballot_begins_with_new_promises_and_no_second_rejection_delays_it() {
        let roster = voters(3);
        let (mut proposer, prepares) = started(&roster);
        let ballot = ballot_of(&round_trip(&roster, &mut proposer, &mut acceptors(&roster), &prepares));
        let reject =
            EpochMessage::Reject { target: roster.version.next(), ballot, promised: Ballot { round: 9, ..ballot } };
        proposer.on_message(&roster, id(2), &reject, NOW);
        let due = proposer.next_due().expect("a backoff");
        proposer.on_message(&roster, id(3), &reject, due);
        let sent = proposer.tick(&roster, due);
        assert!(matches!(sent[..], [ProposerOut::Send(_, EpochMessage::Prepare { .. }), _, _]), "{sent:?}");
    }

    #[test]
    fn an_invalid_successor_counts_neither_as_accepted_nor_as_decided() {
        let roster = voters(1);
        let (mut proposer, prepares) = started(&roster);
        let ballot = ballot_of(&prepares);
        let mut invalid = roster.next(&add_m9(), WallTime(0)).expect("possible");
        invalid.timing.gossip_interval_ms = 0;
        let accepted = Some(Accepted { ballot, roster: invalid.clone() });
        for message in [
            EpochMessage::Promise { target: invalid.version, ballot, accepted },
            EpochMessage::Decided { roster: invalid },
        ] {
            assert_eq!(proposer.on_message(&roster, id(1), &message, NOW), []);
        }
    }

    #[test]
    fn a_decision_is_sent_to_the_voters_of_both_epochs() {
        let roster = voters(3).next(&add_m9(), WallTime(0)).expect("possible");
        for (change, recipients) in [
            (Change::Promote { id: id(9) }, vec![2, 3, 9]),
            (Change::SetRole { id: id(3), role: Role::Nonvoting }, vec![2, 3]),
        ] {
            let mut acceptors = acceptors(&roster);
            let mut proposer = Proposer::new(id(1), 1);
            let prepares = proposer.propose(&roster, change, WallTime(0), NOW).expect("can be proposed");
            let accepts = round_trip(&roster, &mut proposer, &mut acceptors, &prepares);
            let out = round_trip(&roster, &mut proposer, &mut acceptors, &accepts);
            let message = EpochMessage::Decided { roster: decided(&out).expect("decided").0 };
            let expected: Vec<_> = recipients.into_iter().map(|n| ProposerOut::Send(id(n), message.clone())).collect();
            assert_eq!(out[1..], expected);
        }
    }

    #[test]
    fn a_majority_of_promises_cancels_the_backoff_after_a_rejection() {
        let roster = voters(3);
        let (mut proposer, prepares) = started(&roster);
        let resend = proposer.next_due().expect("something is due");
        let ballot = ballot_of(&prepares);
        let reject =
            EpochMessage::Reject { target: roster.version.next(), ballot, promised: Ballot { round: 9, ..ballot } };
        proposer.on_message(&roster, id(3), &reject, NOW);
        assert_ne!(proposer.next_due(), Some(resend), "competing proposers must not retry in step");
        let accepts = round_trip(&roster, &mut proposer, &mut acceptors(&roster)[..2], &prepares);
        assert_eq!(proposer.tick(&roster, resend), accepts);
    }
}
