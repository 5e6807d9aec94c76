//! Decides whether a member may get a vote now.

use std::collections::BTreeSet;

use collective_types::identity::MemberId;

use crate::placement::elastic::{self, Slot, Status, Step, VoterPolicy};
use crate::placement::reach::Reach;

/// Why a learner gets no vote, however long it syncs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum VoteObstacle {
    /// It has no quorum, because it does not reach these voters.
    NoQuorum(BTreeSet<MemberId>),
    /// The collective would depend on it, because these voters have failed.
    FailedVoters(BTreeSet<MemberId>),
    /// These members would survive fewer failures, because they do not reach all new voters.
    Endangers(BTreeSet<MemberId>),
}

impl VoteObstacle {
    /// Returns the members that it is about.
    pub fn members(&self) -> &BTreeSet<MemberId> {
        let (Self::NoQuorum(ids) | Self::FailedVoters(ids) | Self::Endangers(ids)) = self;
        ids
    }
}

/// Returns the voters after all steps of a policy, if each live learner that reaches a majority catches up.
pub(crate) fn resulting_voters(policy: VoterPolicy, slots: &[Slot], reach: &Reach) -> BTreeSet<MemberId> {
    let learner =
        |slot: &Slot| Status::Learner { is_ready: slot.dead_for.is_none() && reach.votes_of(slot.id).is_held() };
    let mut slots = slots.to_vec();
    for slot in slots.iter_mut().filter(|slot| matches!(slot.status, Status::Learner { .. })) {
        slot.status = if slot.volunteers { learner(slot) } else { Status::Standby };
    }
    // A member is nominated, promoted and put on standby at most once each.
    for _ in 0..slots.len() * 3 {
        let Some(step) = elastic::next(policy, &slots) else { break };
        let (Step::Promote(id) | Step::Nominate(id) | Step::Standby(id)) = step;
        let Some(slot) = slots.iter_mut().find(|slot| slot.id == id) else { break };
        slot.status = match step {
            Step::Promote(_) => Status::Voter,
            Step::Nominate(_) => learner(slot),
            Step::Standby(_) => Status::Standby,
        };
    }
    slots.iter().filter(|slot| slot.status == Status::Voter).map(|slot| slot.id).collect()
}

/// Returns why no learner may be promoted now. The result of all steps counts: two new votes may help where one does
/// not.
pub fn obstacle_to_promotion(policy: VoterPolicy, slots: &[Slot], now: &Reach) -> Option<VoteObstacle> {
    if !now.all_votes().is_held() || (now.failed.is_empty() && now.unreached.is_empty()) {
        return None;
    }
    let then = Reach { voters: resulting_voters(policy, slots, now), ..now.clone() };
    if !now.failed.is_empty() && then.voters.len() > now.voters.len() && then.all_votes().failure_tolerance() == 0 {
        return Some(VoteObstacle::FailedVoters(now.failed.clone()));
    }
    let is_endangered = |member: &MemberId| {
        let before = now.votes_of(*member);
        let after = then.votes_of(*member);
        before.is_held() && (!after.is_held() || after.failure_tolerance() < before.failure_tolerance())
    };
    let endangered: BTreeSet<_> = now.unreached.keys().copied().filter(is_endangered).collect();
    (!endangered.is_empty()).then_some(VoteObstacle::Endangers(endangered))
}

/// Returns the learners that have to be promoted directly after `first`, because its vote alone takes the quorum from a
/// member that does not reach it. Returns `None` while one of them is not ready: without quorum, it never would be.
pub fn dependent_promotions(
    policy: VoterPolicy,
    slots: &[Slot],
    now: &Reach,
    first: MemberId,
) -> Option<Vec<MemberId>> {
    let mut then = now.clone();
    then.voters.insert(first);
    let mut learners = Vec::new();
    if then.without_quorum().is_subset(&now.without_quorum()) {
        return Some(learners);
    }
    let voters = resulting_voters(policy, slots, now);
    for slot in slots.iter().filter(|slot| slot.id != first && voters.contains(&slot.id)) {
        match slot.status {
            Status::Learner { is_ready: true } => learners.push(slot.id),
            Status::Learner { is_ready: false } => return None,
            // A standby becomes a learner only after these promotions, so waiting for it would never end.
            Status::Voter | Status::Standby => {}
        }
    }
    Some(learners)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::placement::reach::tests::{id, ids};

    /// Reads a letter for each member from 1 on: `v`oter, `d`ead voter, `l`earner or `s`tandby. The non-voting member 9
    /// does not reach `unreached`.
    fn obstacle(members: &str, policy: VoterPolicy, unreached: &[u8]) -> Option<VoteObstacle> {
        let mut reach = Reach { unreached: [(id(9), ids(unreached))].into(), ..Reach::default() };
        let mut slots = Vec::new();
        for (letter, number) in members.chars().zip(1..) {
            let status = match letter {
                'l' => Status::Learner { is_ready: true },
                's' => Status::Standby,
                _ => Status::Voter,
            };
            let dead_for = (letter == 'd').then_some(Duration::from_secs(60));
            reach.voters.extend((status == Status::Voter).then_some(id(number)));
            reach.failed.extend(dead_for.map(|_| id(number)));
            slots.push(Slot { id: id(number), status, dead_for, volunteers: true, is_fixed: number == 1 });
        }
        obstacle_to_promotion(policy, &slots, &reach)
    }

    const ALL: VoterPolicy = VoterPolicy { ideal: 0, replace_after: None };

    #[test]
    fn a_vote_that_would_be_indispensable_waits_for_the_failed_voter() {
        assert_eq!(obstacle("vvdl", ALL, &[]), Some(VoteObstacle::FailedVoters(ids(&[3]))));
        assert_eq!(obstacle("vvvddl", ALL, &[]), Some(VoteObstacle::FailedVoters(ids(&[4, 5]))));
        for members in ["vl", "vvl", "vvvl", "vvdll", "vvdls", "vvvdl", "vvvvdl"] {
            assert_eq!(obstacle(members, ALL, &[]), None, "{members}");
        }
        let replacing = VoterPolicy { ideal: 3, replace_after: Some(Duration::from_secs(10)) };
        assert_eq!(obstacle("vvdl", replacing, &[]), None, "the failed voter loses its vote next");
    }

    #[test]
    fn a_promotion_that_would_cost_a_learner_its_quorum_waits_until_both_can_be_promoted() {
        for (unreached, is_ready, expected) in
            [(ids(&[]), false, Some(vec![])), (ids(&[2]), false, None), (ids(&[2]), true, Some(vec![id(3)]))]
        {
            let slots =
                [(1, Status::Voter), (2, Status::Learner { is_ready: true }), (3, Status::Learner { is_ready })].map(
                    |(number, status)| Slot {
                        id: id(number),
                        status,
                        dead_for: None,
                        volunteers: true,
                        is_fixed: false,
                    },
                );
            let reach = Reach { voters: ids(&[1]), failed: ids(&[]), unreached: [(id(3), unreached)].into() };
            assert_eq!(dependent_promotions(ALL, &slots, &reach, id(2)), expected);
        }
    }

    #[test]
    fn a_promotion_waits_if_it_lowers_the_failure_tolerance_of_a_partitioned_member() {
        assert_eq!(obstacle("vl", ALL, &[2]), Some(VoteObstacle::Endangers(ids(&[9]))));
        assert_eq!(obstacle("vvvl", ALL, &[4]), Some(VoteObstacle::Endangers(ids(&[9]))));
        assert_eq!(obstacle("vvl", ALL, &[3]), None, "the majority does not rise");
        assert_eq!(obstacle("vvvl", ALL, &[2, 3, 4]), None, "it has no quorum to lose");
    }
}
