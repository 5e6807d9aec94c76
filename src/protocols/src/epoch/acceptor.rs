//! The Paxos acceptor: records what a voter has promised and accepted for the next roster, and answers proposers.
//!
//! # Invariants
//!
//! - Within one epoch, the promised ballot never decreases, and no lower ballot is accepted.
//! - At most one roster is accepted under each ballot.
//! - A promise or an acceptance is sent only after its record is durable (R1).

use collective_types::identity::{MemberId, RosterHash};
use collective_types::roster::{Roster, Version};
use minicbor::{Decode, Encode};

use super::{Accepted, Ballot, EpochMessage};

/// The state about the next epoch that a member must never lose. It is one record, and each save replaces it.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct AcceptorState {
    /// The version that is being decided.
    #[n(0)]
    pub target: Version,
    /// The highest promised ballot; lower ones are rejected.
    #[n(1)]
    pub promised: Option<Ballot>,
    /// The roster that was accepted under the highest ballot.
    #[n(2)]
    pub accepted: Option<Accepted>,
}

impl AcceptorState {
    fn blank(target: Version) -> Self {
        Self { target, promised: None, accepted: None }
    }
}

/// The reaction to a message to the acceptor. The save comes first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AcceptorAnswer {
    /// The record to save.
    pub save: Option<AcceptorState>,
    /// The answer to the sender. It must not be sent before the record is durable. R1.
    pub reply: Option<EpochMessage>,
}

impl AcceptorAnswer {
    fn without_save(reply: EpochMessage) -> Self {
        Self { save: None, reply: Some(reply) }
    }
}

/// One member's acceptor for the epoch after its present one.
#[derive(Clone, Debug)]
pub struct Acceptor {
    me: MemberId,
    state: AcceptorState,
}

impl Acceptor {
    /// Creates the acceptor of the member `me` from its last durable record, if any, and its stored roster.
    pub fn new(me: MemberId, state: Option<AcceptorState>, roster: &Roster) -> Self {
        let state = state.unwrap_or_else(|| AcceptorState::blank(roster.version.next()));
        let mut acceptor = Self { me, state };
        acceptor.on_roster(roster);
        acceptor
    }

    /// Resets the acceptor for the epoch after `roster`, which was adopted and stored.
    ///
    /// This needs no save: a stored record for an epoch that was decided is recognised by its target.
    pub fn on_roster(&mut self, roster: &Roster) {
        if roster.version.next() > self.state.target {
            self.state = AcceptorState::blank(roster.version.next());
        }
    }

    /// Returns the roster that was accepted here for the epoch after `roster` and is not known to be decided.
    pub fn accepted(&self, roster: &Roster) -> Option<&Roster> {
        let is_next = self.state.target == roster.version.next();
        let accepted = self.state.accepted.as_ref()?;
        is_next.then_some(&accepted.roster)
    }

    /// Answers a message to the acceptor. `roster` is the one in force here, and `from` is the sender.
    ///
    /// Messages that are not for acceptors or not from a member get no answer.
    pub fn on_message(&mut self, roster: &Roster, from: MemberId, message: &EpochMessage) -> AcceptorAnswer {
        self.on_roster(roster);
        if roster.member(from).is_none() {
            return AcceptorAnswer::default();
        }
        match message {
            EpochMessage::Want { version } if *version < roster.version => {
                AcceptorAnswer::without_save(EpochMessage::Decided { roster: roster.clone() })
            }
            EpochMessage::Prepare { target, previous, ballot } => self.on_prepare(roster, *target, *previous, *ballot),
            EpochMessage::Accept { target, ballot, roster: proposed } => {
                self.on_accept(roster, *target, *ballot, proposed)
            }
            _ => AcceptorAnswer::default(),
        }
    }

    /// Handles phase 1 of Paxos.
    fn on_prepare(&mut self, roster: &Roster, target: Version, previous: RosterHash, ballot: Ballot) -> AcceptorAnswer {
        if let Some(answer) = self.answer_if_unable_to_vote(roster, target) {
            return answer;
        }
        // The proposer starts from another roster of the same version, so it may count other voters.
        if previous != roster.hash() {
            return AcceptorAnswer::default();
        }
        if let Some(rejection) = self.reject_if_outbid(ballot) {
            return rejection;
        }
        self.promise(ballot)
    }

    /// Handles phase 2 of Paxos.
    fn on_accept(&mut self, roster: &Roster, target: Version, ballot: Ballot, proposed: &Roster) -> AcceptorAnswer {
        if let Some(answer) = self.answer_if_unable_to_vote(roster, target) {
            return answer;
        }
        // Later proposers must continue with an accepted roster, so an invalid one could block the epoch.
        if !proposed.follows(roster) || proposed.check().is_err() {
            return AcceptorAnswer::default();
        }
        if let Some(rejection) = self.reject_if_outbid(ballot) {
            return rejection;
        }
        self.accept(ballot, proposed)
    }

    /// Returns the answer to give if this member cannot vote on `target`, because that is not its next epoch or because
    /// it is not a voter.
    fn answer_if_unable_to_vote(&self, roster: &Roster, target: Version) -> Option<AcceptorAnswer> {
        // The epoch is already decided, and the proposer has missed the decision.
        if target <= roster.version {
            return Some(AcceptorAnswer::without_save(EpochMessage::Decided { roster: roster.clone() }));
        }
        // R9: a record ahead of the stored roster means that the roster was rolled back. What was decided since is
        // unknown here, so this member must promise nothing until it has received it.
        if target > roster.version.next() || self.state.target > roster.version.next() {
            return Some(AcceptorAnswer::without_save(EpochMessage::Want { version: roster.version }));
        }
        let votes = roster.member(self.me).is_some_and(|member| member.is_voter());
        (!votes).then(AcceptorAnswer::default)
    }

    /// Returns a rejection if a higher ballot was promised.
    fn reject_if_outbid(&self, ballot: Ballot) -> Option<AcceptorAnswer> {
        let promised = self.state.promised.filter(|promised| ballot < *promised)?;
        Some(AcceptorAnswer::without_save(EpochMessage::Reject { target: self.state.target, ballot, promised }))
    }

    fn promise(&mut self, ballot: Ballot) -> AcceptorAnswer {
        debug_assert!(self.state.promised <= Some(ballot), "the promised ballot must not decrease");
        self.state.promised = Some(ballot);
        let accepted = self.state.accepted.clone();
        self.reply_after_save(EpochMessage::Promise { target: self.state.target, ballot, accepted })
    }

    fn accept(&mut self, ballot: Ballot, roster: &Roster) -> AcceptorAnswer {
        debug_assert!(self.state.promised <= Some(ballot), "accepting this ballot would break a promise");
        if self.state.accepted.as_ref().is_some_and(|old| old.ballot == ballot && old.roster != *roster) {
            return AcceptorAnswer::default(); // One ballot stands for one roster.
        }
        // The `Prepare` of this ballot may have been lost, so accepting it implies the promise.
        self.state.promised = Some(ballot);
        self.state.accepted = Some(Accepted { ballot, roster: roster.clone() });
        self.reply_after_save(EpochMessage::Accepted { target: self.state.target, ballot })
    }

    /// R1: every such reply comes with the record, even when nothing changed. The record in memory may still be on its
    /// way to the disk when a message is repeated, and the reply must not overtake it.
    fn reply_after_save(&self, reply: EpochMessage) -> AcceptorAnswer {
        AcceptorAnswer { save: Some(self.state.clone()), reply: Some(reply) }
    }
}

#[cfg(test)]
mod tests {
    use collective_types::identity::RosterHash;
    use collective_types::roster::testing::{add, member, voters};
    use collective_types::roster::{Change, Role};
    use collective_types::time::WallTime;

    use super::*;

    fn id(n: u8) -> MemberId {
        MemberId([n; 16])
    }

    fn ballot(round: u64) -> Ballot {
        Ballot { round, proposer: id(2), nonce: 0 }
    }

    fn next(roster: &Roster) -> Roster {
        roster.next(&Change::Remove { id: id(3) }, WallTime(0)).expect("possible")
    }

    fn prepare(roster: &Roster, round: u64) -> EpochMessage {
        EpochMessage::Prepare { target: roster.version.next(), previous: roster.hash(), ballot: ballot(round) }
    }

    fn accept(roster: &Roster, round: u64) -> EpochMessage {
        EpochMessage::Accept { target: roster.version.next(), ballot: ballot(round), roster: next(roster) }
    }

    #[test]
    fn promises_and_acceptances_are_saved_before_they_are_sent() {
        // R1.
        let roster = voters(3);
        let mut acceptor = Acceptor::new(id(1), None, &roster);
        let target = roster.version.next();
        for message in [prepare(&roster, 1), prepare(&roster, 1)] {
            let answer = acceptor.on_message(&roster, id(2), &message);
            assert_eq!(answer.save, Some(AcceptorState { target, promised: Some(ballot(1)), accepted: None }));
            let promise = EpochMessage::Promise { target, ballot: ballot(1), accepted: None };
            assert_eq!(answer.reply, Some(promise));
        }
        let accepted = Accepted { ballot: ballot(1), roster: next(&roster) };
        for message in [accept(&roster, 1), accept(&roster, 1)] {
            let answer = acceptor.on_message(&roster, id(2), &message);
            let state = AcceptorState { target, promised: Some(ballot(1)), accepted: Some(accepted.clone()) };
            assert_eq!(answer.save, Some(state));
            assert_eq!(answer.reply, Some(EpochMessage::Accepted { target, ballot: ballot(1) }));
        }
        let answer = acceptor.on_message(&roster, id(2), &prepare(&roster, 2));
        assert_eq!(answer.reply, Some(EpochMessage::Promise { target, ballot: ballot(2), accepted: Some(accepted) }));
    }

    #[test]
    fn lower_ballots_are_rejected_with_what_was_promised() {
        let roster = voters(3);
        let mut acceptor = Acceptor::new(id(1), None, &roster);
        acceptor.on_message(&roster, id(2), &prepare(&roster, 5));
        let target = roster.version.next();
        for message in [prepare(&roster, 4), accept(&roster, 4)] {
            let answer = acceptor.on_message(&roster, id(2), &message);
            let reject_if_outbid = EpochMessage::Reject { target, ballot: ballot(4), promised: ballot(5) };
            assert_eq!(answer, AcceptorAnswer { save: None, reply: Some(reject_if_outbid) });
        }
    }

    #[test]
    fn accepting_a_ballot_also_promises_it() {
        let roster = voters(3);
        let mut acceptor = Acceptor::new(id(1), None, &roster);
        acceptor.on_message(&roster, id(2), &accept(&roster, 5));
        let answer = acceptor.on_message(&roster, id(2), &prepare(&roster, 4));
        assert!(matches!(answer.reply, Some(EpochMessage::Reject { .. })));
    }

    #[test]
    fn one_ballot_stands_for_one_roster() {
        let roster = voters(3);
        let mut acceptor = Acceptor::new(id(1), None, &roster);
        acceptor.on_message(&roster, id(2), &accept(&roster, 5));
        let other = roster.next(&add(member(9, Role::Voter), 9), WallTime(0)).expect("possible");
        let forged = EpochMessage::Accept { target: other.version, ballot: ballot(5), roster: other };
        assert_eq!(acceptor.on_message(&roster, id(2), &forged), AcceptorAnswer::default());
    }

    #[test]
    fn an_outdated_sender_gets_the_roster_and_a_newer_one_is_asked_for_it() {
        let old = voters(3);
        let roster = next(&old);
        let mut acceptor = Acceptor::new(id(1), None, &roster);
        let decided = AcceptorAnswer::without_save(EpochMessage::Decided { roster: roster.clone() });
        for message in [prepare(&old, 1), accept(&old, 1), EpochMessage::Want { version: old.version }] {
            assert_eq!(acceptor.on_message(&roster, id(2), &message), decided);
        }
        let mut behind = Acceptor::new(id(1), None, &old);
        let want = AcceptorAnswer::without_save(EpochMessage::Want { version: old.version });
        assert_eq!(behind.on_message(&old, id(2), &prepare(&roster, 1)), want);
        let same = EpochMessage::Want { version: old.version };
        assert_eq!(behind.on_message(&old, id(2), &same), AcceptorAnswer::default());
    }

    #[test]
    fn non_members_forked_rosters_and_invalid_rosters_get_no_vote() {
        let roster = voters(3);
        let mut acceptor = Acceptor::new(id(1), None, &roster);
        let target = roster.version.next();
        assert_eq!(acceptor.on_message(&roster, id(8), &prepare(&roster, 1)), AcceptorAnswer::default());
        let fork = EpochMessage::Prepare { target, previous: RosterHash([1; 32]), ballot: ballot(1) };
        assert_eq!(acceptor.on_message(&roster, id(2), &fork), AcceptorAnswer::default());
        let mut forked = next(&roster);
        forked.previous = RosterHash([1; 32]);
        let mut unsound = next(&roster);
        unsound.timing.lease_ms = 0;
        for value in [forked, unsound] {
            let message = EpochMessage::Accept { target, ballot: ballot(1), roster: value };
            assert_eq!(acceptor.on_message(&roster, id(2), &message), AcceptorAnswer::default());
        }
    }

    #[test]
    fn a_member_without_a_vote_decides_nothing() {
        let roster = voters(3).next(&add(member(4, Role::Voter), 4), WallTime(0)).expect("possible");
        let mut learner = Acceptor::new(id(4), None, &roster);
        assert_eq!(learner.on_message(&roster, id(2), &prepare(&roster, 1)), AcceptorAnswer::default());
        assert_eq!(learner.on_message(&roster, id(2), &accept(&roster, 1)), AcceptorAnswer::default());
    }

    #[test]
    fn a_new_epoch_discards_the_record_of_the_previous_one() {
        let old = voters(3);
        let roster = next(&old);
        let mut acceptor = Acceptor::new(id(1), None, &old);
        let stale = acceptor.on_message(&old, id(2), &accept(&old, 7)).save;
        acceptor.on_roster(&roster);
        for mut acceptor in [acceptor, Acceptor::new(id(1), stale, &roster)] {
            let answer = acceptor.on_message(&roster, id(2), &prepare(&roster, 1));
            assert!(matches!(answer.reply, Some(EpochMessage::Promise { accepted: None, .. })), "{answer:?}");
        }
    }

    #[test]
    fn a_rolled_back_roster_promises_nothing_until_it_has_caught_up() {
        // R9.
        let old = voters(3);
        let roster = next(&old);
        let ahead = Acceptor::new(id(1), None, &roster).on_message(&roster, id(2), &prepare(&roster, 1)).save;
        let mut rolled_back = Acceptor::new(id(1), ahead, &old);
        let want = AcceptorAnswer::without_save(EpochMessage::Want { version: old.version });
        assert_eq!(rolled_back.on_message(&old, id(2), &prepare(&old, 9)), want);
        let answer = rolled_back.on_message(&roster, id(2), &prepare(&roster, 1));
        assert!(matches!(answer.reply, Some(EpochMessage::Promise { .. })));
    }

    #[test]
    fn the_acceptor_state_round_trips() {
        let roster = voters(3);
        let mut acceptor = Acceptor::new(id(1), None, &roster);
        let state = acceptor.on_message(&roster, id(2), &accept(&roster, 7)).save.expect("saved");
        let bytes = minicbor::to_vec(&state).expect("encodes");
        assert_eq!(minicbor::decode::<AcceptorState>(&bytes).expect("decodes"), state);
    }

    #[test]
    fn a_higher_ballot_replaces_the_accepted_roster_which_counts_only_for_its_epoch() {
        let roster = voters(3);
        let mut acceptor = Acceptor::new(id(1), None, &roster);
        acceptor.on_message(&roster, id(2), &accept(&roster, 5));
        let other = roster.next(&add(member(9, Role::Voter), 9), WallTime(0)).expect("possible");
        let higher = EpochMessage::Accept { target: other.version, ballot: ballot(6), roster: other.clone() };
        acceptor.on_message(&roster, id(2), &higher);
        assert_eq!(acceptor.accepted(&roster), Some(&other));
        assert_eq!(acceptor.accepted(&other), None);
    }

    #[test]
    fn a_message_under_a_newer_roster_is_answered_for_the_new_epoch() {
        let old = voters(3);
        let roster = next(&old);
        let mut acceptor = Acceptor::new(id(1), None, &old);
        acceptor.on_message(&old, id(2), &accept(&old, 7));
        let promise = EpochMessage::Promise { target: roster.version.next(), ballot: ballot(1), accepted: None };
        assert_eq!(acceptor.on_message(&roster, id(2), &prepare(&roster, 1)).reply, Some(promise));
    }
}
