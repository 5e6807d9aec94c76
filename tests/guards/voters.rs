//! Which members a voter policy gives a vote, and what `collective voters` says about a policy that cannot work.

use collective_planner::placement::elastic::{Slot, Status, VoterPolicy};
use collective_planner::placement::vote_obstacles::{dependent_promotions, obstacle_to_promotion};
use collective_planner::placement::voters::VoterPool;

use super::snapshots::{assert_notes, planned, planner_of};
use super::*;

/// Reads the states of the members from 1 on, such as `voter, dead voter, unwilling standby`. Nobody has caught up.
fn pool(members: &str) -> VoterPool {
    let mut pool = VoterPool::default();
    for (state, number) in members.split(", ").zip(1..) {
        let id = MemberId([number; 16]);
        let status = match state.rsplit(' ').next() {
            Some("voter") => Status::Voter,
            Some("learner") => Status::Learner { is_ready: false },
            _ => Status::Standby,
        };
        let dead_for = state.starts_with("dead").then_some(Duration::from_secs(60));
        if status == Status::Voter {
            pool.reach.voters.insert(id);
            pool.reach.failed.extend(dead_for.map(|_| id));
        }
        if state.starts_with("isolated") {
            pool.reach.unreached.insert(id, pool.reach.voters.clone());
        }
        pool.slots.push(Slot { id, status, dead_for, volunteers: !state.starts_with("unwilling"), is_fixed: false });
    }
    pool
}

fn target(ideal: usize) -> VoterPolicy {
    VoterPolicy { ideal, replace_after: None }
}

#[test]
fn only_a_live_and_willing_learner_with_quorum_is_expected_to_vote() {
    for (members, ideal, expected) in [
        ("voter, voter, learner", 0, &[1, 2, 3][..]),
        ("voter, voter, standby, learner", 3, &[1, 2, 4]),
        ("voter, voter, dead learner", 0, &[1, 2]),
        ("voter, voter, isolated learner", 0, &[1, 2]),
        ("voter, voter, unwilling learner", 0, &[1, 2]),
        // The collective would depend on the new vote.
        ("voter, voter, dead voter, learner", 0, &[1, 2, 3]),
    ] {
        let voters = pool(members).voters_under(target(ideal));
        assert_eq!(Vec::from_iter(voters.iter().map(|id| id.0[0])), expected, "{members}");
    }
}

#[test]
fn a_missing_link_does_not_hold_back_a_lower_target() {
    let mut pool = pool("voter, voter, voter");
    pool.reach.unreached.insert(MemberId([9; 16]), [MemberId([1; 16])].into());
    assert_eq!(pool.voters_under(target(1)).len(), 1);
}

#[test]
fn a_failed_voter_is_an_obstacle_only_if_votes_would_be_added() {
    for (members, ideal, is_obstacle) in [
        ("voter, voter, dead voter, learner", 4, true),
        ("voter, voter, dead voter, learner", 3, false),
        ("voter, dead voter, dead voter, learner", 4, false),
    ] {
        let pool = pool(members);
        assert_eq!(obstacle_to_promotion(target(ideal), &pool.slots, &pool.reach).is_some(), is_obstacle, "{members}");
    }
}

#[test]
fn a_promotion_does_not_wait_for_a_learner_that_will_get_no_vote() {
    let [first, second] = [2, 3].map(|number| MemberId([number; 16]));
    for (last, expected) in [("learner", None), ("dead learner", Some(vec![second]))] {
        let mut pool = pool(&format!("voter, learner, learner, {last}"));
        pool.slots[2].status = Status::Learner { is_ready: true };
        pool.reach.unreached.insert(second, [first].into());
        assert_eq!(dependent_promotions(target(0), &pool.slots, &pool.reach, first), expected, "{last}");
    }
}

#[test]
fn a_policy_that_cannot_work_is_accepted_with_a_note() {
    let mut planner = planner_of(&Bench::with_racks());
    for (members, ideal, after_ms, expected) in [
        ("voter", 0, 0, &[][..]),
        ("voter", 0, 5_000, &["no effect without a target"]),
        ("voter", 1, 0, &[]),
        ("voter, standby", 3, 0, &["cannot be met now, and 2 members will vote"]),
        ("voter, standby", 3, 5_000, &["cannot be met now", "fewer than 3 voters"]),
        ("voter, voter, standby", 3, 5_000, &["no member is eligible"]),
        ("voter, voter, voter, unwilling standby", 3, 5_000, &["no member is eligible"]),
        ("voter, voter, voter, standby", 3, 5_000, &[]),
    ] {
        planner.voter_pool = pool(members);
        let done = planned(&planner, &format!("voters {}", json!({"ideal": ideal, "replace_after_ms": after_ms})));
        assert_notes(&done.notes.lines(), expected);
        assert_eq!(done.message.contains("is replaced after 5 s"), ideal > 0 && after_ms > 0, "{}", done.message);
    }
}
