//! Tests of when a learner gets its vote, and which member promotes it.

use collective_api::call;

use super::*;

/// More time than a learner needs to get its vote if nothing prevents that.
const PROMOTED_WITHIN: Duration = LEASE.saturating_mul(3);

#[test]
fn a_fourth_vote_is_withheld_until_the_failed_third_voter_returns() {
    let mut mesh = Mesh::start(&[Voter, Voter, Voter, Learner], &[]);
    mesh.stop(3);
    assert_eq!(mesh.view(4).own_vote_obstacle(), None, "it has only just started");
    mesh.pass(PROMOTED_WITHIN);
    assert!(!mesh.has_vote(4));
    mesh.assert_alert(1, "vote-pending", "as long as m3 cannot vote");
    assert!(mesh.view(4).own_vote_obstacle().is_some_and(|(_, remedy)| remedy.contains("delete m3")));
    assert!(mesh.set_role(4, Role::Voter).message.contains("as long as m3 cannot vote"));

    mesh.restart(3);
    mesh.until(|mesh| mesh.has_vote(4));
}

#[test]
fn a_withheld_vote_is_not_counted_or_promised() {
    let mut mesh = Mesh::start(&[Voter, Voter, Voter, Learner, Nonvoting], &[]);
    mesh.stop(3);
    assert_eq!(mesh.alert(1, "even-votes"), None);
    assert_eq!(mesh.view(1).even_votes(&[id(3)].into()), None, "m4 votes once m3 is deleted");
    let Response::Done(report) = mesh.view(1).voters_report() else { panic!("no report") };
    assert_eq!(report.changes[3..], ["m4 is eligible for a vote", "m5 has no vote"]);
}

#[test]
fn a_vote_is_withheld_while_another_member_cannot_reach_the_learner() {
    let mut mesh = Mesh::start(&[Voter, Learner, Nonvoting], &[(2, 3)]);
    mesh.pass(PROMOTED_WITHIN);
    assert!(!mesh.has_vote(2));
    mesh.assert_alert(1, "vote-pending", "m3 would survive fewer failures");

    mesh.connect(2, 3);
    mesh.until(|mesh| mesh.has_vote(2));
}

#[test]
fn a_learner_without_quorum_gets_no_vote() {
    let mut mesh = Mesh::start(&[Voter, Voter, Learner], &[(2, 3)]);
    mesh.pass(PROMOTED_WITHIN);
    assert!(!mesh.has_vote(3));
    mesh.assert_alert(1, "vote-pending", "it cannot reach m2, and so has no quorum");
    assert_eq!(mesh.alert(1, "voters-unreached"), None, "one alert is enough");
}

#[test]
fn the_first_working_voter_that_reaches_a_learner_promotes_it() {
    // m2 lacks a link too, but not the one to the learner.
    let mut mesh = Mesh::start(&[Voter, Voter, Voter, Voter, Learner], &[(1, 5), (2, 4)]);
    mesh.until(|mesh| mesh.has_vote(5));
    assert_eq!(mesh.proposers, [2].into());
}

#[test]
fn a_failed_voter_is_passed_over_when_the_leader_cannot_reach_a_learner() {
    let mut mesh = Mesh::start(&[Voter, Voter, Voter, Voter, Voter, Voter, Learner], &[(1, 7)]);
    mesh.stop(2);
    mesh.until(|mesh| mesh.has_vote(7));
    assert_eq!(mesh.proposers, [3].into());
}

#[test]
fn only_the_leader_puts_a_member_on_standby() {
    let mut mesh = Mesh::start(&[Voter, Voter, Voter, Learner], &[(1, 4)]);
    mesh.until(|mesh| mesh.view(2).voter_pool().reach.unreached.contains_key(&id(1)));
    mesh.set_ideal_voters(3);
    mesh.until(|mesh| mesh.view(1).roster().learners().is_empty());
    assert_eq!(mesh.proposers, [1].into());
}

#[test]
fn only_the_leader_completes_a_change_of_the_timing() {
    let mut mesh = Mesh::start(&[Voter, Voter], &[]);
    mesh.execute(Request::SetTiming(call::SetTiming { profile: "wan".to_owned(), force: false }));
    mesh.execute(Request::SetTiming(call::SetTiming { profile: "lan".to_owned(), force: true }));
    mesh.until(|mesh| mesh.view(1).roster().former_timing().is_none());
    assert_eq!(mesh.proposers, [1].into());
}

#[test]
fn the_leader_does_not_take_its_own_vote() {
    let mut mesh = Mesh::start(&[Voter, Voter], &[]);
    mesh.set_role(2, Role::Witness);
    mesh.set_ideal_voters(1);
    mesh.pass(PROMOTED_WITHIN);
    assert!(mesh.has_vote(1) && mesh.has_vote(2));
}

#[test]
fn a_learner_that_loses_quorum_through_another_vote_follows_unless_it_has_restarted() {
    for restarts in [false, true] {
        let mut mesh = Mesh::start(&[Voter, Learner, Learner], &[(2, 3)]);
        // A slow disk and lost messages delay the second promotion until m3 has lost its seat.
        mesh.stalls_new_rosters = true;
        mesh.until(|mesh| !mesh.running[&1].saves.is_empty());
        mesh.pass(LEASE / 2);
        mesh.stalls_new_rosters = false;
        mesh.blocked.insert((2, 1));
        mesh.pass(LEASE);
        assert!(mesh.has_vote(2) && mesh.view(3).standing() == Standing::Isolated);
        // R3: only the previous run of m3 is known to have synced.
        if restarts {
            // Its report of the missing link stays in place.
            mesh.muted.insert(3);
            mesh.stop(3);
            mesh.restart(3);
            mesh.until(|mesh| mesh.view(1).voter_pool().reach.unreached.contains_key(&id(3)));
        }
        mesh.blocked.remove(&(2, 1));
        mesh.pass(PROMOTED_WITHIN);
        assert_eq!(mesh.has_vote(3), !restarts);
    }
}

#[test]
fn a_new_learner_waits_one_more_lease_if_other_members_have_no_vote() {
    let [alone, with_nonvoter] = [&[Voter, Learner][..], &[Voter, Learner, Nonvoting]]
        .map(|roles| Mesh::start(roles, &[]).until(|mesh| mesh.has_vote(2)));
    assert!((alone + LEASE / 2..alone + LEASE * 2).contains(&with_nonvoter), "{alone:?} {with_nonvoter:?}");
}

#[test]
fn each_promotion_waits_at_most_one_lease_for_the_link_reports_of_live_members() {
    let is_delayed = |mesh: &mut Mesh| {
        mesh.set_role(2, Role::Nonvoting);
        mesh.pass(PROMOTED_WITHIN);
        mesh.member(1).request(Request::SetRole(call::SetRole { member: name(2), role: Role::Voter }));
        let time = mesh.until(|mesh| mesh.has_vote(2));
        mesh.await_reply();
        assert!(time < LEASE * 2, "{time:?}");
        time >= LEASE
    };
    let mut mesh = Mesh::start(&[Voter, Nonvoting, Nonvoting], &[]);
    assert!(!is_delayed(&mut mesh));
    mesh.muted.insert(3);
    assert!(is_delayed(&mut mesh));
    mesh.stop(3);
    assert!(!is_delayed(&mut mesh));
}

#[test]
fn the_replacement_of_a_lost_voter_gets_its_vote_only_after_syncing() {
    let mut mesh = Mesh::start(&[Voter; 3], &[]);
    mesh.stop(3);
    mesh.member(1).request(Request::Invite(call::Invite {
        name: name(3),
        role: Role::Voter,
        ttl_ms: 600_000,
        uses: 1,
    }));
    mesh.deliver();
    let token = mesh.member(1).last_token().expect("the member is down");
    mesh.member(1).present(&token);
    mesh.until(|mesh| !mesh.running[&1].join_answers.is_empty());
    assert_eq!(mesh.view(1).roster().version.epoch, voters(3).version.epoch + 2, "R2: the vote is removed first");
    assert!(!mesh.has_vote(3));
    assert!(mesh.view(1).roster().by_name(&name(3)).is_some_and(|successor| successor.learner));
}

#[test]
fn the_leader_takes_and_returns_votes_to_meet_the_ideal_number() {
    let mut mesh = Mesh::start(&[Voter, Voter], &[]);
    for ideal in [1, 2] {
        mesh.set_ideal_voters(ideal);
        mesh.until(|mesh| mesh.view(1).roster().voters().len() == ideal);
    }
}

#[test]
fn the_learners_of_two_segments_that_reach_only_the_first_voter_all_get_their_votes() {
    let mut mesh = Mesh::start(&[Voter, Learner, Learner, Learner, Learner], &[(2, 4), (2, 5), (3, 4), (3, 5)]);
    mesh.until(|mesh| (1..=5).all(|number| mesh.has_vote(number) && mesh.view(number).standing() == Standing::Seated));
}
