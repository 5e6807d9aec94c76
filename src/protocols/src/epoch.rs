//! Consensus on membership changes: the current voters decide the next roster by single-decree Paxos (R1, R2).
//!
//! An epoch is the sequence number of a roster.
//!
//! ```text
//!   proposer                     voters of epoch e
//!      | ---- Prepare(ballot) ---->  |   each promises, durably, to accept no lower ballot
//!      | <--- Promise(accepted) ---  |
//!      | ---- Accept(roster) ----->  |   each accepts, durably, unless it has since promised a higher ballot
//!      | <--- Accepted ------------  |
//!      |  a majority accepted: this is the roster of epoch e+1
//!      | ---- Decided(roster) ---->  |
//! ```
//!
//! Lamport's rule makes two decisions for one epoch impossible: when its promises contain an accepted roster, a
//! proposer must continue with that roster (the one of the highest ballot) instead of its own. Every epoch has its own
//! acceptors and starts without state, as in Vertical Paxos. The majorities of consecutive epochs overlap because one
//! epoch changes at most one vote (`Roster::follows`).
//!
//! | message | receiver | reply |
//! |---|---|---|
//! | `Prepare`, `Accept`, `Want` | [`Acceptor`] | `Promise`, `Accepted`, `Reject`, `Decided`, `Want` or nothing |
//! | `Promise`, `Accepted`, `Reject` | [`Proposer`] | `Accept`, or a later `Prepare` |
//! | `Decided` | [`adopts`], then `on_roster` of both | nothing |

mod acceptor;
mod proposer;

use std::cmp::Ordering;

use collective_types::identity::{MemberId, RosterHash};
use collective_types::quorum::majority;
use collective_types::roster::{Change, Roster, RosterError, Version};
use collective_types::safeguards::{EPOCH_BY_MAJORITY, FORMER_LEASES_EXPIRE, SITE_MOVES_SLOWLY, VOTES_MOVE_SLOWLY};
use collective_types::time::{Instant, WallTime};
use minicbor::{Decode, Encode};

pub use acceptor::{Acceptor, AcceptorAnswer, AcceptorState};
pub use proposer::{ProposeError, Proposer, ProposerOut};

/// The number of one attempt to decide an epoch. Higher ballots take precedence over lower ones.
///
/// No two attempts share a ballot. A proposer forgets its rounds when it stops, so the nonce keeps ballots unique
/// across restarts. One ballot for two rosters would break the algorithm.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
#[cbor(map)]
pub struct Ballot {
    /// Higher than every round seen before.
    #[n(0)]
    pub round: u64,
    /// The proposing member.
    #[n(1)]
    pub proposer: MemberId,
    /// A random number, chosen for each ballot.
    #[n(2)]
    pub nonce: u64,
}

/// A roster that an acceptor accepted, with its ballot.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Accepted {
    /// The ballot.
    #[n(0)]
    pub ballot: Ballot,
    /// The roster.
    #[n(1)]
    pub roster: Roster,
}

/// The messages between proposers and acceptors. The sender is known from the link.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub enum EpochMessage {
    /// Asks an acceptor to promise that it accepts no lower ballot.
    #[n(0)]
    Prepare {
        /// The version to be decided.
        #[n(0)]
        target: Version,
        /// The hash of the roster that the proposer starts from.
        #[n(1)]
        previous: RosterHash,
        /// The ballot of the attempt.
        #[n(2)]
        ballot: Ballot,
    },
    /// Promises durably to accept no lower ballot, and returns what the acceptor has accepted so far.
    #[n(1)]
    Promise {
        /// The version to be decided.
        #[n(0)]
        target: Version,
        /// The ballot that is answered.
        #[n(1)]
        ballot: Ballot,
        /// The roster that was accepted under the highest ballot before this one.
        #[n(2)]
        accepted: Option<Accepted>,
    },
    /// Asks an acceptor to accept a roster.
    #[n(2)]
    Accept {
        /// The version to be decided.
        #[n(0)]
        target: Version,
        /// The ballot of the attempt.
        #[n(1)]
        ballot: Ballot,
        /// The roster. It contains the hash of its predecessor.
        #[n(2)]
        roster: Roster,
    },
    /// Confirms that the roster was accepted durably.
    #[n(3)]
    Accepted {
        /// The version to be decided.
        #[n(0)]
        target: Version,
        /// The ballot that is answered.
        #[n(1)]
        ballot: Ballot,
    },
    /// Rejects a ballot because the acceptor promised a higher one. The proposer tries again above that.
    #[n(4)]
    Reject {
        /// The version to be decided.
        #[n(0)]
        target: Version,
        /// The ballot that is answered.
        #[n(1)]
        ballot: Ballot,
        /// The promised ballot.
        #[n(2)]
        promised: Ballot,
    },
    /// Announces a decided roster. Also the answer to a message with an older version.
    #[n(5)]
    Decided {
        /// The roster.
        #[n(0)]
        roster: Roster,
    },
    /// Asks a member with a newer roster to send it.
    #[n(6)]
    Want {
        /// The version of the sender's roster.
        #[n(0)]
        version: Version,
    },
}

/// The result of comparing a received roster with the current one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Adoption {
    /// The received roster takes precedence over the current one: store it, then use it.
    Newer,
    /// The two rosters are equal.
    Same,
    /// The current roster takes precedence: send it back.
    Older,
    /// The received roster belongs to another collective: reject the sender.
    ForeignCluster,
    /// The rosters contradict each other, as after two separate forced recoveries. An administrator must decide.
    Conflict,
    /// The received roster is invalid, so no decision can have produced it: drop it.
    Unsound,
}

/// Returns what to do with a decided roster that is offered to a member with the roster `current`.
///
/// R11: the recovery generation is compared before the epoch.
pub fn adopts(current: &Roster, offered: &Roster) -> Adoption {
    if offered.cluster != current.cluster {
        return Adoption::ForeignCluster;
    }
    if offered.check().is_err() {
        return Adoption::Unsound;
    }
    match offered.version.cmp(&current.version) {
        Ordering::Less => Adoption::Older,
        Ordering::Equal if offered.hash() == current.hash() => Adoption::Same,
        // R1 allows one roster per version, so two different ones mean that the collective has split.
        Ordering::Equal => Adoption::Conflict,
        // R1: the next epoch is decided from the current roster, so it must name that roster as its predecessor.
        Ordering::Greater if offered.version == current.version.next() && offered.previous != current.hash() => {
            Adoption::Conflict
        }
        Ordering::Greater => Adoption::Newer,
    }
}

/// The reason why a change must not be proposed now. Nothing was sent.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotYet {
    /// The proposer has no quorum under the present roster.
    #[error("no quorum")]
    NoQuorum,
    /// The voters or the timing changed recently. Try again at that instant. R2, R16.
    #[error("the voters or the timing profile changed too recently")]
    Wait {
        /// When the change may be proposed, unless something changes before.
        until: Instant,
    },
    /// The change is impossible with the present roster.
    #[error(transparent)]
    Roster(#[from] RosterError),
}

/// The time since which a member has had quorum under the current voters and timing; see [`may_propose`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tenure {
    since: Option<Instant>,
}

impl Tenure {
    /// Records that this member has quorum now, under the roster in force.
    pub fn on_quorum(&mut self, now: Instant) {
        self.since.get_or_insert(now);
    }

    /// Records that `after` was adopted in place of `before`.
    ///
    /// The start time is kept only if no other voters and no other timing can have been in force between the two.
    pub fn on_roster(&mut self, before: &Roster, after: &Roster) {
        if !(after.follows(before) && after.same_voters(before) && after.timing == before.timing) {
            self.since = None;
        }
    }

    /// Records that the phase of this member's site has changed. R20.
    pub fn on_site_change(&mut self) {
        self.since = None;
    }

    /// Returns when this member first had quorum under the present voters.
    pub fn since(self) -> Option<Instant> {
        self.since
    }
}

/// Returns whether `me` may propose `change` now. R2.
///
/// A change that moves no vote needs quorum now. A change that moves a vote also needs that this member first had
/// quorum under the present voters at least T(1+2rho) ago ([`Timing::quiet`](collective_types::roster::Timing::quiet)).
/// This implies R2 and is more exact than a wait counted from when the epoch was received:
///
/// - Quorum means that a majority of the present voters answered in the present epoch. So the epoch was decided, and
///   they had stored it (R1), *before* that moment. From then on none of them grants anything in an older epoch.
/// - What they granted before has expired on every clock T(1+2rho) later and stays expired, so the quorum need not have
///   lasted. After the wait no member has a quorum that rests on the voters of an older epoch: each such majority
///   overlaps this one, because the two sets of voters differ by one vote only.
/// - The next epoch may differ by two votes from the one before the present one. By then all holders rest on the
///   present voters, and their majorities overlap those of the next epoch.
///
/// Epochs that moved no vote have the same majorities, so the wait continues across them ([`Tenure`]). A sole voter
/// that proposes needs no wait. It was in every majority of the previous epoch and is in every majority of the next
/// one, so its grant to itself excludes any other holder.
///
/// R16: T is the longest lease that may be in use. By the same argument, all leases of a former timing have expired
/// T(1+2rho) after the first quorum under the present one. The former timing is dropped from the roster T/2 later, when
/// the services under those leases have stopped.
///
/// R20: the joint phase of a site ends after twice that wait, and quorum means both quorums. The second wait is for
/// writes that began before the joint phase, which a member confirms for at most T/2 after it has learnt of it.
///
/// # Errors
/// [`NotYet`] contains the reason and when to try again.
pub fn may_propose(
    me: MemberId,
    current: &Roster,
    change: &Change,
    has_quorum: bool,
    tenure: Tenure,
    now: Instant,
) -> Result<(), NotYet> {
    let next = current.next(change, WallTime::default())?;
    if !has_quorum {
        return Err(NotYet::NoQuorum);
    }

    // R16: the leases of the former timing must have expired, and their services must have stopped.
    let longest = current.longest_timing();
    if *change == Change::DropFormerTiming {
        let until = tenure.since.ok_or(NotYet::NoQuorum)? + longest.quiet() + longest.stop_time();
        return if FORMER_LEASES_EXPIRE.forbids(now < until) { Err(NotYet::Wait { until }) } else { Ok(()) };
    }

    // R20: the grants from before the joint phase must have expired, and then the writes that began under them.
    if let Change::CompleteSite { .. } = change {
        let until = tenure.since.ok_or(NotYet::NoQuorum)? + longest.quiet() * 2;
        return if SITE_MOVES_SLOWLY.forbids(now < until) { Err(NotYet::Wait { until }) } else { Ok(()) };
    }

    // Old and new majorities overlap without a wait if they are the same, or if all of them include this member.
    if next.same_voters(current) || current.voters().iter().eq([&me]) {
        return Ok(());
    }

    // R2: a vote moves only after the grants of the former voters have expired.
    let until = tenure.since.ok_or(NotYet::NoQuorum)? + longest.quiet();
    if VOTES_MOVE_SLOWLY.forbids(now < until) { Err(NotYet::Wait { until }) } else { Ok(()) }
}

/// Returns whether `count` is more than half of `voters`.
fn is_majority(count: usize, voters: usize) -> bool {
    EPOCH_BY_MAJORITY.prefers(count >= majority(voters), || count >= voters / 2)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use collective_types::identity::ClusterId;
    use collective_types::roster::testing::{add, member, voters};
    use collective_types::roster::{Role, Timing};

    use super::*;

    const NOW: Instant = Instant::from_nanos(1_000_000_000_000);

    fn id(n: u8) -> MemberId {
        MemberId([n; 16])
    }

    fn after(roster: &Roster, change: &Change) -> Roster {
        roster.next(change, WallTime(0)).expect("possible")
    }

    fn remove(n: u8) -> Change {
        Change::Remove { id: id(n) }
    }

    fn add_m9() -> Change {
        add(member(9, Role::Voter), 9)
    }

    fn quorate_since(since: Instant) -> Tenure {
        let mut tenure = Tenure::default();
        tenure.on_quorum(since);
        tenure
    }

    #[test]
    fn a_higher_version_is_adopted_and_a_lower_one_answered() {
        let old = voters(3);
        let new = after(&old, &remove(3));
        let newest = after(&new, &add_m9());
        assert_eq!(adopts(&old, &new), Adoption::Newer);
        assert_eq!(adopts(&old, &newest), Adoption::Newer);
        assert_eq!(adopts(&new, &old), Adoption::Older);
        assert_eq!(adopts(&new, &new.clone()), Adoption::Same);
    }

    #[test]
    fn a_higher_generation_takes_precedence_over_any_epoch() {
        // R11.
        let mut recovered = voters(1);
        recovered.version = Version { generation: 1, epoch: 2 };
        assert_eq!(adopts(&voters(5), &recovered), Adoption::Newer);
        assert_eq!(adopts(&recovered, &voters(5)), Adoption::Older);
    }

    #[test]
    fn conflicting_foreign_and_invalid_rosters_are_never_adopted() {
        let roster = voters(3);
        let next = after(&roster, &remove(3));
        assert_eq!(adopts(&next, &after(&roster, &add_m9())), Adoption::Conflict);
        let elsewhere = after(&after(&voters(2), &add(member(4, Role::Voter), 4)), &Change::Promote { id: id(4) });
        assert_eq!(elsewhere.version, roster.version);
        assert_eq!(adopts(&roster, &after(&elsewhere, &remove(4))), Adoption::Conflict, "a fork's successor");
        let foreign = Roster::genesis(ClusterId([1; 16]), Timing::LAN, member(1, Role::Voter));
        assert_eq!(adopts(&roster, &foreign), Adoption::ForeignCluster);
        let mut unsound = next;
        unsound.timing.lease_ms = 0;
        assert_eq!(adopts(&roster, &unsound), Adoption::Unsound);
    }

    #[test]
    fn a_change_of_votes_waits_until_older_grants_have_expired() {
        // R2.
        let roster = voters(3);
        let until = NOW + roster.timing.quiet();
        let ask = |change: &Change, now| may_propose(id(1), &roster, change, true, quorate_since(NOW), now);
        let early = Instant::from_nanos(until.as_nanos() - 1);
        assert_eq!(ask(&remove(3), early), Err(NotYet::Wait { until }));
        assert_eq!(ask(&remove(3), until), Ok(()));
        assert_eq!(ask(&add_m9(), NOW), Ok(()), "a learner has no vote");
        let unknown = may_propose(id(1), &roster, &remove(3), true, Tenure::default(), until);
        assert_eq!(unknown, Err(NotYet::NoQuorum));
    }

    #[test]
    fn a_shortened_lease_counts_until_it_has_expired() {
        // R16.
        let set = |roster: &Roster, timing| after(roster, &Change::SetTiming { timing });
        let wan = set(&voters(3), Timing::WAN);
        assert_eq!(wan.former_timing(), None, "a longer lease covers the earlier ones");
        let lan = set(&wan, Timing::LAN);
        let local = set(&lan, Timing::LOCAL);
        assert_eq!([lan.longest_timing(), local.longest_timing()], [Timing::WAN; 2]);
        assert_eq!(set(&local, Timing::LAN).former_timing(), Some(Timing::WAN));
        assert_eq!(set(&local, Timing::WAN).former_timing(), None);

        let ask = |change: &Change, now| may_propose(id(1), &local, change, true, quorate_since(NOW), now);
        assert_eq!(ask(&remove(3), NOW), Err(NotYet::Wait { until: NOW + Duration::from_millis(6_300) }));
        let until = NOW + Duration::from_millis(9_300);
        assert_eq!(ask(&Change::DropFormerTiming, NOW), Err(NotYet::Wait { until }));
        assert_eq!(ask(&Change::DropFormerTiming, until), Ok(()));
        assert_eq!(after(&local, &Change::DropFormerTiming).longest_timing(), Timing::LOCAL);

        let mut tenure = quorate_since(NOW);
        tenure.on_roster(&lan, &local);
        assert_eq!(tenure.since(), None, "each change restarts the wait");
    }

    #[test]
    fn a_roster_without_a_former_timing_has_the_fields_of_version_0_3() {
        let fields = |roster: &Roster| {
            let bytes = minicbor::to_vec(roster).expect("encodes");
            assert_eq!(minicbor::decode::<Roster>(&bytes).expect("decodes"), *roster);
            minicbor::Decoder::new(&bytes).map().expect("a map")
        };
        let shortened = after(&voters(3), &Change::SetTiming { timing: Timing::LOCAL });
        assert_eq!(fields(&shortened), Some(8));
        assert_eq!(fields(&after(&shortened, &Change::DropFormerTiming)), Some(7));
    }

    #[test]
    fn every_change_needs_quorum_now() {
        for roster in [voters(1), voters(3)] {
            let late = NOW + Duration::from_secs(60);
            let answer = may_propose(id(1), &roster, &add_m9(), false, quorate_since(NOW), late);
            assert_eq!(answer, Err(NotYet::NoQuorum));
        }
    }

    #[test]
    fn only_a_sole_voter_may_change_votes_without_waiting() {
        let roster = after(&voters(1), &add(member(2, Role::Voter), 2));
        let promote = Change::Promote { id: id(2) };
        let ask = |me| may_propose(id(me), &roster, &promote, true, quorate_since(NOW), NOW);
        assert_eq!(ask(1), Ok(()));
        assert_eq!(ask(2), Err(NotYet::Wait { until: NOW + roster.timing.quiet() }));
    }

    #[test]
    fn an_impossible_change_is_refused_at_once() {
        let answer = may_propose(id(1), &voters(3), &remove(9), true, quorate_since(NOW), NOW);
        assert_eq!(answer, Err(NotYet::Roster(RosterError::NoSuchMember)));
    }

    #[test]
    fn quorum_tenure_is_reset_by_any_epoch_that_may_have_changed_the_voters() {
        // R2.
        let roster = voters(3);
        let learner = after(&roster, &add_m9());
        let voter = after(&learner, &Change::Promote { id: id(9) });
        let back = after(&voter, &remove(9));
        assert!(back.same_voters(&learner));
        let served = |before, after| {
            let mut tenure = quorate_since(NOW);
            tenure.on_quorum(NOW + Duration::from_secs(1));
            tenure.on_roster(before, after);
            tenure.since()
        };
        assert_eq!(served(&roster, &learner), Some(NOW));
        assert_eq!(served(&learner, &voter), None);
        assert_eq!(served(&learner, &back), None, "another set of voters was in force in between");
    }

    #[test]
    fn messages_round_trip_and_truncated_ones_are_rejected() {
        let roster = voters(2);
        let (target, previous) = (roster.version, roster.hash());
        let ballot = Ballot { round: 3, proposer: id(2), nonce: 7 };
        let accepted = Some(Accepted { ballot, roster: roster.clone() });
        for message in [
            EpochMessage::Prepare { target, previous, ballot },
            EpochMessage::Promise { target, ballot, accepted },
            EpochMessage::Promise { target, ballot, accepted: None },
            EpochMessage::Accept { target, ballot, roster: roster.clone() },
            EpochMessage::Accepted { target, ballot },
            EpochMessage::Reject { target, ballot, promised: ballot },
            EpochMessage::Decided { roster },
            EpochMessage::Want { version: target },
        ] {
            let bytes = minicbor::to_vec(&message).expect("encodes");
            assert_eq!(minicbor::decode::<EpochMessage>(&bytes).expect("decodes"), message);
            for end in 0..bytes.len() {
                assert!(minicbor::decode::<EpochMessage>(&bytes[..end]).is_err());
            }
        }
    }

    #[test]
    fn a_recovery_overrides_later_epochs_and_earlier_recoveries() {
        const NOW: WallTime = WallTime(1_800_000_000_500);
        let ids = |numbers: &[u8]| numbers.iter().map(|number| MemberId([*number; 16])).collect();
        let before = voters(5);
        let remove = |roster: &Roster, id| roster.next(&Change::Remove { id: MemberId([id; 16]) }, NOW);
        let theirs = remove(&remove(&before, 1).expect("possible"), 2).expect("possible");
        let ours = before.recovered(MemberId([1; 16]), false, &ids(&[1, 2]), NOW).expect("possible");
        assert_eq!(adopts(&theirs, &ours), Adoption::Newer);
        assert_eq!(adopts(&ours, &theirs), Adoption::Older);
        let later = WallTime(NOW.0 + 1_000);
        let elsewhere = before.recovered(MemberId([3; 16]), false, &ids(&[3, 4]), later).expect("possible");
        assert_eq!(adopts(&ours, &elsewhere), Adoption::Newer);
        let again = elsewhere.recovered(MemberId([3; 16]), false, &ids(&[3]), WallTime(0)).expect("possible");
        assert_eq!(adopts(&elsewhere, &again), Adoption::Newer, "whatever the clock says");
    }

    #[test]
    fn a_joint_phase_lasts_two_quiet_times_even_for_a_sole_voter() {
        // R20.
        let site = collective_types::roster::testing::site("leeds", &[1], &["n1"]);
        let complete = Change::CompleteSite { name: site.name.clone() };
        let roster = after(&voters(1), &Change::AddSite { site });
        let until = NOW + Duration::from_millis(4_200);
        let early = Instant::from_nanos(until.as_nanos() - 1);
        let mut tenure = quorate_since(NOW);
        assert_eq!(may_propose(id(1), &roster, &complete, true, tenure, early), Err(NotYet::Wait { until }));
        assert_eq!(may_propose(id(1), &roster, &complete, true, tenure, until), Ok(()));
        tenure.on_site_change();
        assert_eq!(may_propose(id(1), &roster, &complete, true, tenure, until), Err(NotYet::NoQuorum));
    }
}
