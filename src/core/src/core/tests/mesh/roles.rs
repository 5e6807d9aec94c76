//! Tests of `member role`, and of the reasons that are given for a missing vote.

use collective_api::call;
use collective_db::internal_keys::{IDEAL_VOTERS, NONVOLUNTEER_PREFIX, STANDBY_PREFIX};

use super::*;

fn flag(prefix: &str, number: u8) -> Put {
    Put::setting(format!("{prefix}{}", id(number)), Some("1".to_owned()))
}

fn standbys(view: CoreView<'_>) -> Option<String> {
    let names: Vec<_> = view.voter_settings().standbys.iter().map(ToString::to_string).collect();
    (!names.is_empty()).then(|| names.join(","))
}

impl Mesh {
    /// Stores voter settings on one member, and asserts why it has no vote before the leader can act on them.
    #[track_caller]
    fn assert_reason(&mut self, number: u8, ideal: usize, mut puts: Vec<Put>, expected: &str) {
        puts.push(Put::setting(IDEAL_VOTERS, Some(ideal.to_string())));
        self.member(number).store_unchecked(puts);
        let view = self.view(number);
        let reason = view.why_no_vote(view.roster().member(id(number)).expect("a member"));
        assert!(reason.contains(expected), "m{number} with an ideal of {ideal}: {reason}");
    }
}

#[test]
fn a_role_is_confirmed_once_it_is_in_force_and_repeating_it_changes_nothing() {
    let mut mesh = Mesh::start(&[Voter, Nonvoting], &[]);
    for (role, called) in [(Role::Voter, "a voter"), (Role::Witness, "a witness"), (Role::Nonvoting, "nonvoting")] {
        let done = mesh.set_role(2, role);
        assert_eq!(done.message, format!("m2 is {called} now"));
        assert_ne!(done.changed, Some(false));
        assert_eq!(mesh.has_vote(2), role.votes());
        let repeated = mesh.set_role(2, role);
        assert_eq!((repeated.message, repeated.changed), (format!("m2 is {called} already"), Some(false)));
    }
}

#[test]
fn the_role_voter_waits_for_the_vote_of_a_learner() {
    let mut mesh = Mesh::start(&[Voter, Learner], &[]);
    assert_eq!(mesh.set_role(2, Role::Voter).changed, Some(false));
    assert!(mesh.has_vote(2));
}

#[test]
fn a_delayed_vote_is_explained_before_the_request_times_out() {
    let mut mesh = Mesh::start(&[Voter, Learner], &[]);
    let request = Request::SetRole(call::SetRole { member: name(2), role: Role::Voter });
    let entropy = Box::new([0; 40]);
    let deadline = mesh.elapsed + Duration::from_secs(1);
    mesh.member(1).handle(Event::Request { id: RequestId(1), request, requester: None, within_ms: 1_000, entropy });
    assert!(mesh.await_reply().message.contains("still catching up"));
    assert!(mesh.elapsed < deadline);
}

#[test]
fn a_vote_for_a_stopped_member_is_not_awaited() {
    let mut mesh = Mesh::start(&[Voter, Learner], &[]);
    mesh.stop(2);
    let began = mesh.elapsed;
    assert!(mesh.set_role(2, Role::Voter).message.contains("not reachable"));
    assert_eq!(mesh.elapsed, began);
}

#[test]
fn a_standby_that_is_made_nonvoting_gets_no_vote_when_one_is_free() {
    let mut mesh = Mesh::start(&[Voter, Learner], &[]);
    mesh.set_ideal_voters(1);
    mesh.until(|mesh| mesh.view(1).roster().learners().is_empty());
    assert_eq!(standbys(mesh.view(1)).as_deref(), Some("m2"));
    assert_ne!(mesh.set_role(2, Role::Nonvoting).changed, Some(false));
    mesh.set_ideal_voters(2);
    mesh.pass(LEASE * 2);
    assert!(!mesh.has_vote(2));
}

#[test]
fn only_volunteers_that_wait_for_a_vote_are_listed_as_standbys() {
    let mut lone = Lone::start_in(roster_of(&[Voter, Voter, Nonvoting, Nonvoting, Nonvoting]));
    lone.store_unchecked([2, 3, 4].map(|number| flag(STANDBY_PREFIX, number)).to_vec());
    lone.store_unchecked(vec![flag(NONVOLUNTEER_PREFIX, 4)]);
    assert_eq!(standbys(lone.core.view()).as_deref(), Some("m3"));
}

#[test]
fn each_member_without_a_vote_is_given_its_reason() {
    const REACHED: &str = "target number of voters";
    const QUEUED: &str = "waiting for its turn";
    const SYNCING: &str = "still catching up";
    const EVEN: &str = "4 voters tolerate no more failures than 3";
    // The reasons are those of the last member, by the ideal number of voters.
    for (roles, reasons) in [
        (&[Voter, Nonvoting][..], &[(0, "its role is nonvoting")][..]),
        (&[Voter, Standby], &[(0, QUEUED), (1, REACHED), (3, QUEUED)]),
        (&[Voter, Learner], &[(0, SYNCING), (1, REACHED)]),
        (&[Voter, Voter, Voter, Standby], &[(4, QUEUED), (5, EVEN)]),
        (&[Voter, Voter, Voter, Witness], &[(3, SYNCING), (5, SYNCING)]),
        (&[Voter, Voter, Voter, Standby, Standby], &[(5, QUEUED)]),
        (&[Voter, Voter, Voter, Voter, Standby], &[(7, QUEUED)]),
    ] {
        let mut mesh = Mesh::start(roles, &[]);
        let last = u8::try_from(roles.len()).expect("few members");
        for (ideal, expected) in reasons {
            let on_standby = (1..).zip(roles).filter(|(_, kind)| **kind == Standby);
            let puts = on_standby.map(|(number, _)| flag(STANDBY_PREFIX, number)).collect();
            mesh.assert_reason(last, *ideal, puts, expected);
        }
    }
}

#[test]
fn the_ideal_number_is_not_the_reason_for_a_witness_or_for_the_successor_of_a_voter() {
    Mesh::start(&[Voter, Voter, Learner], &[]).assert_reason(
        3,
        2,
        vec![flag(NONVOLUNTEER_PREFIX, 2)],
        "still catching up",
    );

    let mut mesh = Mesh::start(&[Voter, Witness], &[]);
    mesh.stop(1);
    mesh.pass(LEASE);
    mesh.assert_reason(2, 1, Vec::new(), "without quorum");
}
