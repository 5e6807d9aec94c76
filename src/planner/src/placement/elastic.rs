//! The policy for automatic voter management: which member gains or loses a vote next, given the desired number of
//! voters and the available members.
//!
//! This module only chooses the next step; R1 to R3 decide whether and when it is taken. The number of voters is the
//! denominator of quorum, so it never shrinks just because a member is unreachable. A failed voter keeps its vote until
//! a live volunteer has been given one (`replace_after`), or until fewer voters are desired.

use std::time::Duration;

use collective_types::identity::MemberId;
use collective_types::quorum::majority;

/// The voters that an administrator wants.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct VoterPolicy {
    /// The wanted number of voters; 0 means every member that was not invited as nonvoting.
    pub ideal: usize,
    /// How long a voter must have been dead before a live volunteer replaces it; none means never.
    pub replace_after: Option<Duration>,
}

/// A member that has a vote or may get one. Members that were invited as nonvoting are left out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Slot {
    /// The member's id.
    pub id: MemberId,
    /// Its voting status.
    pub status: Status,
    /// How long it has been dead; none while it is live.
    pub dead_for: Option<Duration>,
    /// Whether it may be given a vote, or keep one.
    pub volunteers: bool,
    /// Whether its vote must not be taken here: it is a witness, or the member that takes the step.
    pub is_fixed: bool,
}

/// The voting status of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    /// The member has a vote.
    Voter,
    /// The member gets a vote once it has caught up (R3).
    Learner {
        /// Whether it has caught up.
        is_ready: bool,
    },
    /// The member has no vote, because enough other members have one.
    Standby,
}

/// One change of the voter set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Gives a learner its vote.
    Promote(MemberId),
    /// Makes a standby member a learner.
    Nominate(MemberId),
    /// Takes a member's vote, or its prospect of one. The member is on standby from then on.
    Standby(MemberId),
}

/// Returns the next step towards `policy`; none when it is met or no step is possible now.
///
/// `slots` are in the order in which votes are given. Votes are taken in the reverse order.
pub fn next(policy: VoterPolicy, slots: &[Slot]) -> Option<Step> {
    let voters: Vec<_> = slots.iter().filter(|slot| slot.status == Status::Voter).collect();
    let mut learners = slots.iter().filter(|slot| matches!(slot.status, Status::Learner { .. }));
    let has_live_learner = learners.clone().any(|slot| slot.dead_for.is_none());
    let ready = slots.iter().find(|slot| slot.status == Status::Learner { is_ready: true });
    let spare = slots.iter().find(|slot| slot.status == Status::Standby && slot.volunteers && slot.dead_for.is_none());

    // Without a target, every volunteer gets a vote, one at a time.
    if policy.ideal == 0 {
        return match ready {
            Some(learner) => Some(Step::Promote(learner.id)),
            None if learners.next().is_some() => None,
            None => spare.map(|slot| Step::Nominate(slot.id)),
        };
    }

    // A voter that no longer volunteers gives its vote back as soon as quorum does not depend on it.
    let can_go = |slot: &Slot| !slot.is_fixed && keeps_quorum(&voters, slot.id);
    if let Some(unwilling) = voters.iter().find(|slot| !slot.volunteers && can_go(slot)) {
        return Some(Step::Standby(unwilling.id));
    }

    // A lost voter keeps its vote until its replacement has one, so there is one vote too many for a while.
    let is_lost = |slot: &Slot| slot.dead_for.zip(policy.replace_after).is_some_and(|(dead, after)| dead >= after);
    let lost = voters.iter().find(|slot| is_lost(slot) && can_go(slot));
    let is_replaced = lost.is_some() && (spare.is_some() || has_live_learner);
    let wanted = wanted(policy.ideal, slots) + usize::from(is_replaced);

    // Too many votes: take the one whose loss costs least.
    if voters.len() > wanted || (lost.is_some() && voters.len() > policy.ideal) {
        let dead = voters.iter().rev().find(|slot| slot.dead_for.is_some() && can_go(slot));
        let live = voters.iter().rev().find(|slot| can_go(slot));
        return lost.or(dead).or(live).map(|slot| Step::Standby(slot.id));
    }

    // Too few votes: wait for a live learner, but not for a dead one.
    if voters.len() < wanted {
        return match ready {
            Some(learner) => Some(Step::Promote(learner.id)),
            None if has_live_learner => None,
            None => spare.map(|slot| Step::Nominate(slot.id)),
        };
    }

    // Enough others have a vote. A witness gets one anyway, and another member then loses its own: on standby it would
    // be a witness no longer, and manage nodes.
    let surplus = learners.find(|slot| !slot.is_fixed).map(|slot| Step::Standby(slot.id));
    surplus.or_else(|| ready.map(|witness| Step::Promote(witness.id)))
}

/// Returns how many voters are possible. An even number of four or more that was not asked for is reduced by one: it
/// survives no more failures than the odd number below it.
fn wanted(ideal: usize, slots: &[Slot]) -> usize {
    let possible = |slot: &&Slot| slot.status == Status::Voter || (slot.volunteers && slot.dead_for.is_none());
    let possible = slots.iter().filter(possible).count();
    if possible >= ideal {
        ideal
    } else if possible >= 4 && possible.is_multiple_of(2) {
        possible - 1
    } else {
        possible
    }
}

/// Returns whether live voters are a majority of the remaining voters.
fn keeps_quorum(voters: &[&Slot], without: MemberId) -> bool {
    let stay: Vec<_> = voters.iter().filter(|slot| slot.id != without).collect();
    let live = stay.iter().filter(|slot| slot.dead_for.is_none()).count();
    !stay.is_empty() && live >= majority(stay.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(n: u8) -> MemberId {
        MemberId([n; 16])
    }

    fn seat(n: u8, place: Status) -> Slot {
        Slot { id: id(n), status: place, dead_for: None, volunteers: true, is_fixed: n == 1 }
    }

    /// Makes members 1 to `all`, of which the first `voters` vote and the others are on standby.
    fn seats(voters: u8, all: u8) -> Vec<Slot> {
        (1..=all).map(|n| seat(n, if n <= voters { Status::Voter } else { Status::Standby })).collect()
    }

    fn dead(mut seats: Vec<Slot>, n: u8, seconds: u64) -> Vec<Slot> {
        seats[usize::from(n) - 1].dead_for = Some(Duration::from_secs(seconds));
        seats
    }

    fn ideal(ideal: usize) -> VoterPolicy {
        VoterPolicy { ideal, replace_after: None }
    }

    const REPLACING: VoterPolicy = VoterPolicy { ideal: 5, replace_after: Some(Duration::from_secs(60)) };

    #[test]
    fn all_members_vote_unless_an_ideal_number_is_set() {
        let mut all = seats(3, 3);
        assert_eq!(next(ideal(0), &all), None);
        all.push(seat(4, Status::Learner { is_ready: false }));
        assert_eq!(next(ideal(0), &all), None, "it has not caught up (R3)");
        all[3].status = Status::Learner { is_ready: true };
        assert_eq!(next(ideal(0), &all), Some(Step::Promote(id(4))));
        assert_eq!(next(ideal(0), &seats(3, 5)), Some(Step::Nominate(id(4))), "the bench is called back");
    }

    #[test]
    fn members_are_promoted_until_there_are_enough_voters() {
        assert_eq!(next(ideal(5), &seats(3, 9)), Some(Step::Nominate(id(4))));
        let mut all = seats(3, 9);
        all[3].status = Status::Learner { is_ready: false };
        assert_eq!(next(ideal(5), &all), None, "one at a time");
        all[3].status = Status::Learner { is_ready: true };
        assert_eq!(next(ideal(5), &all), Some(Step::Promote(id(4))));
        assert_eq!(next(ideal(5), &seats(5, 9)), None);
        let mut full = seats(5, 6);
        full[5].status = Status::Learner { is_ready: true };
        assert_eq!(next(ideal(5), &full), Some(Step::Standby(id(6))), "a newcomer finds all votes taken");
    }

    #[test]
    fn a_witness_is_never_put_on_standby() {
        let mut all = seats(3, 4);
        all[3] = Slot { is_fixed: true, ..seat(4, Status::Learner { is_ready: false }) };
        assert_eq!(next(ideal(3), &all), None, "it has not caught up (R3)");
        all[3].status = Status::Learner { is_ready: true };
        assert_eq!(next(ideal(3), &all), Some(Step::Promote(id(4))));
        all[3].status = Status::Voter;
        assert_eq!(next(ideal(3), &all), Some(Step::Standby(id(3))));
    }

    #[test]
    fn a_dead_learner_does_not_keep_others_from_a_vote() {
        let mut all = dead(seats(3, 9), 4, 5);
        all[3].status = Status::Learner { is_ready: false };
        assert_eq!(next(ideal(5), &all), Some(Step::Nominate(id(5))));
    }

    #[test]
    fn votes_are_taken_from_dead_members_first_and_never_from_the_proposer() {
        assert_eq!(next(ideal(3), &seats(5, 5)), Some(Step::Standby(id(5))));
        assert_eq!(next(ideal(3), &dead(seats(5, 5), 2, 1)), Some(Step::Standby(id(2))));
        assert_eq!(next(ideal(1), &seats(2, 2)), Some(Step::Standby(id(2))));
        assert_eq!(next(ideal(1), &seats(1, 2)), None);
    }

    #[test]
    fn a_voter_is_not_demoted_if_quorum_depends_on_it() {
        // Three of five are live. Without one of them it would be two of four.
        let all = dead(dead(seats(5, 5), 2, 1), 3, 1);
        assert_eq!(next(ideal(4), &all), Some(Step::Standby(id(3))), "a dead one may go");
        let mut fixed = all;
        (fixed[1].is_fixed, fixed[2].is_fixed) = (true, true);
        assert_eq!(next(ideal(4), &fixed), None);
    }

    #[test]
    fn an_odd_number_of_voters_is_preferred_if_the_ideal_cannot_be_met() {
        assert_eq!(next(ideal(5), &seats(3, 4)), None, "four would survive no more than three");
        assert_eq!(next(ideal(5), &seats(4, 4)), Some(Step::Standby(id(4))));
        assert_eq!(next(ideal(4), &seats(3, 4)), Some(Step::Nominate(id(4))), "but four were asked for");
        assert_eq!(next(ideal(5), &seats(1, 2)), Some(Step::Nominate(id(2))));
    }

    #[test]
    fn the_number_of_voters_does_not_shrink_by_itself() {
        assert_eq!(next(ideal(5), &dead(seats(5, 9), 2, 1_000_000)), None, "nobody asked for a replacement");
        assert_eq!(next(REPLACING, &dead(seats(5, 5), 2, 61)), None, "there is nobody to take its place");
        assert_eq!(next(REPLACING, &dead(seats(5, 9), 2, 59)), None, "it may come back");
    }

    #[test]
    fn a_dead_voter_is_demoted_only_after_its_replacement_is_promoted() {
        let mut all = dead(seats(5, 9), 2, 61);
        assert_eq!(next(REPLACING, &all), Some(Step::Nominate(id(6))));
        all[5].status = Status::Learner { is_ready: false };
        assert_eq!(next(REPLACING, &all), None);
        all[5].status = Status::Learner { is_ready: true };
        assert_eq!(next(REPLACING, &all), Some(Step::Promote(id(6))));
        all[5].status = Status::Voter;
        assert_eq!(next(REPLACING, &all), Some(Step::Standby(id(2))));
        all[1].status = Status::Standby;
        assert_eq!(next(REPLACING, &all), None);
    }

    #[test]
    fn a_non_volunteer_gets_no_vote_and_may_give_its_own_back() {
        let mut all = seats(3, 5);
        all[3].volunteers = false;
        assert_eq!(next(ideal(4), &all), Some(Step::Nominate(id(5))));
        let mut all = seats(3, 3);
        all[1].volunteers = false;
        assert_eq!(next(ideal(3), &all), Some(Step::Standby(id(2))));
    }
}
