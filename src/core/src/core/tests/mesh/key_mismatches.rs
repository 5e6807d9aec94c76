//! Tests of the alerts about servers with which a handshake fails because of a key.

use collective_protocols::key_mismatch::{Direction, KeyMismatch, RejectedKey};

use crate::core::Input;

use super::*;

/// A dial of a member, which an unknown key has answered at the address of the host `at`.
pub(super) fn dial(member: u8, at: u8) -> KeyMismatch {
    KeyMismatch { address: address(at), direction: Direction::Outgoing(key(member)), rejected: RejectedKey::Theirs }
}

fn call(from: u8, rejected: RejectedKey) -> KeyMismatch {
    KeyMismatch { address: address(from), direction: Direction::Incoming(None), rejected }
}

#[test]
fn a_mismatch_is_reported_once_and_only_for_an_address_without_a_working_member() {
    let mut mesh = Mesh::start(&[Voter; 3], &[]);
    mesh.stop(3);
    let stranger = |from| call(from, RejectedKey::Theirs);
    for (mismatches, key_mismatch, unknown_peer) in [
        (vec![dial(3, 3)], Some("critical"), None),
        (vec![dial(3, 1), dial(3, 2)], None, None),
        (vec![stranger(1), stranger(2)], None, None),
        (vec![dial(3, 3), stranger(3)], Some("critical"), None),
        (vec![dial(3, 3), stranger(9)], Some("critical"), Some("warning")),
        (vec![dial(2, 9), stranger(9)], None, Some("warning")),
        (vec![call(9, RejectedKey::Ours)], None, None),
    ] {
        let m1 = mesh.member(1);
        m1.apply(Input::KeyMismatches(mismatches.clone()));
        assert_eq!(m1.severity_of("key-mismatch").as_deref(), key_mismatch, "{mismatches:?}");
        assert_eq!(m1.severity_of("unknown-peer").as_deref(), unknown_peer, "{mismatches:?}");
    }
}

#[test]
fn a_member_that_is_only_suspected_raises_no_alert_yet() {
    let mut mesh = Mesh::start(&[Voter, Nonvoting, Nonvoting], &[]);
    mesh.crash(3);
    mesh.member(2).apply(Input::KeyMismatches(vec![dial(3, 3)]));
    mesh.until(|mesh| !mesh.view(2).is_live(id(3)));
    assert_eq!(mesh.alert(2, "key-mismatch"), None);
    mesh.until(|mesh| mesh.alert(2, "key-mismatch").is_some());
}

#[test]
fn a_server_that_was_just_admitted_may_still_answer_with_its_previous_key() {
    let mut mesh = Mesh::start(&[Voter, Nonvoting], &[]);
    mesh.stop(2);
    let m1 = mesh.member(1);
    m1.core.membership.newcomers.insert(id(2), m1.now.boot);
    m1.apply(Input::KeyMismatches(vec![dial(2, 2)]));
    assert_eq!(mesh.until(|mesh| mesh.alert(1, "key-mismatch").is_some()), Duration::from_secs(5));
}

#[test]
fn an_unknown_caller_is_critical_for_the_sole_voter_and_without_quorum() {
    let mut mesh = Mesh::start(&[Voter, Nonvoting], &[]);
    for (number, expected) in [(1, "critical"), (2, "warning")] {
        mesh.member(number).apply(Input::KeyMismatches(vec![call(9, RejectedKey::Theirs)]));
        assert_eq!(mesh.member(number).severity_of("unknown-peer").as_deref(), Some(expected));
    }
    mesh.stop(1);
    mesh.pass(LEASE);
    let m2 = mesh.member(2);
    assert_eq!(m2.severity_of("unknown-peer").as_deref(), Some("critical"));
    m2.handle(Event::Removed { notice: "deleted".into() });
    assert_eq!(m2.severity_of("unknown-peer"), None, "the removal explains it");
}

#[test]
fn a_member_without_quorum_is_advised_to_rejoin_only_after_a_mismatch() {
    let mut lone = Lone::start_in(voters(3));
    lone.pass_seconds(10);
    for (mismatches, advice) in [
        (vec![], "start collectived"),
        (vec![dial(2, 2)], "may be the only copy"),
        (vec![KeyMismatch { rejected: RejectedKey::Ours, ..dial(2, 2) }], "join --replace"),
        (vec![call(9, RejectedKey::Theirs)], "join --replace"),
    ] {
        lone.apply(Input::KeyMismatches(mismatches));
        let hint = lone.health_check("no-quorum").expect("an alert").hint;
        assert!(hint.contains(advice), "{hint}");
        assert_eq!(hint.contains("--replace"), advice.contains("--replace"), "{hint}");
    }
}
