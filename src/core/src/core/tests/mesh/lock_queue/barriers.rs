//! Tests of when commands wait for the read barrier, and of plain writes that are checked afterwards (R14, R18).

use std::sync::Arc;

use collective_api::{Person, call, internal};
use collective_db::{Precondition, Requester};
use collective_protocols::sync::SyncMessage;

use super::*;

/// Returns a member without a vote that has the node n1, and its voter m2.
fn pair() -> Mesh {
    let demotion = Change::SetRole { id: id(1), role: Role::Nonvoting };
    let mut mesh = Mesh::start_in(&voters(2).next(&demotion, WallTime(0)).expect("one voter remains"), &[]);
    mesh.define("n1", &["custom.a=old"]);
    mesh.pass(TICK);
    mesh.until(|mesh| mesh.view(1).is_only_writer());
    mesh
}

fn plain_write() -> Request {
    write("custom.a=new", Wait::Majority)
}

fn locked_write() -> Request {
    write("custom.a,=new", Wait::Majority)
}

fn hold_barrier(mesh: &mut Mesh) {
    mesh.intercepts = Some(|message| matches!(message, Message::Sync(SyncMessage::Tips(_))));
}

/// Sends a request to m1, and holds back the answers to its read barrier.
fn begin(mesh: &mut Mesh, request: Request, within_ms: u64) {
    hold_barrier(mesh);
    mesh.member(1).request_within(request, within_ms);
    mesh.deliver();
}

fn release(mesh: &mut Mesh) {
    mesh.intercepts = None;
    for message in std::mem::take(&mut mesh.intercepted) {
        mesh.send(2, 1, message);
    }
    mesh.deliver();
}

fn outcome(mesh: &mut Mesh) -> Option<Result<(), ErrorCode>> {
    let m1 = mesh.member(1);
    (!m1.replies.is_empty()).then(|| m1.last_outcome().map(drop))
}

fn value(mesh: &Mesh) -> Option<&str> {
    mesh.view(1).documents().get(&n1(), "custom.a")
}

/// Lets m2 complete a request of which m1 learns nothing.
fn execute_unnoticed(mesh: &mut Mesh, request: Request) {
    mesh.blocked.insert((2, 1));
    mesh.member(2).request(request);
    mesh.deliver();
    assert!(mesh.member(2).last_outcome().is_ok());
    mesh.blocked.clear();
}

#[test]
fn every_reply_waits_for_the_barrier_but_that_of_a_local_write() {
    let mut mesh = pair();
    for request in [Request::from(internal::CatchUp), plain_write(), plain_write(), locked_write()] {
        begin(&mut mesh, request, 1_000);
        assert_eq!(outcome(&mut mesh), None);
        release(&mut mesh);
        assert_eq!(outcome(&mut mesh), Some(Ok(())));
    }
    begin(&mut mesh, write("custom.a=local", Wait::Local), 1_000);
    assert_eq!(outcome(&mut mesh), Some(Ok(())));
}

#[test]
fn a_plain_write_precedes_its_barrier_only_while_no_other_member_writes() {
    let mut mesh = pair();
    begin(&mut mesh, plain_write(), 1_000);
    assert_eq!(value(&mesh), Some("new"));
    mesh.member(2).set("n1", "custom.a=other");
    release(&mut mesh);
    begin(&mut mesh, plain_write(), 1_000);
    assert_eq!(value(&mesh), Some("other"));
    release(&mut mesh);
    assert_eq!(value(&mesh), Some("new"));
}

#[test]
fn a_write_of_the_local_value_replaces_a_newer_one_that_this_member_has_missed() {
    let mut mesh = pair();
    execute_unnoticed(&mut mesh, plain_write());
    mesh.execute(write("custom.a=old", Wait::Majority));
    assert_eq!(value(&mesh), Some("old"));
}

#[test]
fn a_plain_write_is_indeterminate_if_one_that_was_acknowledged_earlier_overrules_it() {
    for (is_overruled, expected) in [(false, Ok(())), (true, Err(ErrorCode::Indeterminate))] {
        let mut mesh = pair();
        mesh.member(if is_overruled { 2 } else { 1 }).wake_after(Duration::from_millis(1));
        execute_unnoticed(&mut mesh, write("custom.a=other", Wait::Majority));
        begin(&mut mesh, plain_write(), 1_000);
        release(&mut mesh);
        assert_eq!(outcome(&mut mesh), Some(expected));
        assert_eq!(value(&mesh), Some(if is_overruled { "other" } else { "new" }));
    }
}

fn write_as(mesh: &mut Mesh, requester: &Requester, assignment: &str) -> Option<Result<(), ErrorCode>> {
    let request = write(assignment, Wait::Majority);
    let requester = Some(requester.clone());
    mesh.member(1).handle(Event::Request {
        id: RequestId(99),
        request,
        requester,
        within_ms: 9_000,
        entropy: Box::new([0; 40]),
    });
    mesh.until(|mesh| !mesh.running[&1].replies.is_empty());
    mesh.pass(TICK);
    outcome(mesh)
}

#[test]
fn a_revocation_that_this_member_has_missed_prevents_a_plain_write() {
    let mut mesh = pair();
    let parse = |json| serde_json::from_str(json).expect("a request");
    mesh.execute(parse(r#"{"request":"grant","to":"user:anna","rights":["edit"]}"#));
    let person = Person { user: "anna".to_owned(), ..Person::default() };
    let anna = Requester { limited: Some(Arc::new(person)), ..Requester::new("anna", "set") };
    assert_eq!(write_as(&mut mesh, &anna, "custom.a=allowed"), Some(Ok(())));
    execute_unnoticed(&mut mesh, parse(r#"{"request":"revoke","from":"user:anna","rights":["edit"]}"#));
    assert_eq!(write_as(&mut mesh, &anna, "custom.a=revoked"), Some(Err(ErrorCode::Permission)));
    assert_eq!(value(&mesh), Some("allowed"));
}

#[test]
fn a_precondition_is_checked_against_the_writes_that_this_member_has_missed() {
    let mut mesh = pair();
    for (is_outdated, expected) in [(false, Ok(())), (true, Err(ErrorCode::ConditionFailed))] {
        let precondition = Precondition::new(mesh.view(1).documents().values(), vec![(n1(), Vec::new())]);
        let requester = Requester { precondition: Some(Arc::new(precondition)), ..Requester::new("root", "set") };
        if is_outdated {
            execute_unnoticed(&mut mesh, plain_write());
        }
        assert_eq!(write_as(&mut mesh, &requester, &format!("custom.b={is_outdated}")), Some(expected));
    }
}

#[test]
fn a_plain_write_needs_a_second_barrier_if_it_was_slow_or_its_node_was_renamed() {
    let mut mesh = pair();
    let limit = LEASE / 8;
    for (delay, is_renamed) in [(limit - Duration::from_millis(1), false), (limit, false), (Duration::ZERO, true)] {
        mesh.intercepts = Some(|message| matches!(message, Message::Sync(SyncMessage::Durable { .. })));
        mesh.member(1).set("n1", &format!("custom.a={}", delay.as_millis()));
        mesh.deliver();
        if is_renamed {
            mesh.member(2).request(Request::RenameNode(call::RenameNode {
                node: "n1".parse().expect("a name"),
                to: "web".parse().expect("a name"),
            }));
        }
        mesh.running.values_mut().for_each(|member| member.wake_after(delay));
        mesh.deliver();
        hold_barrier(&mut mesh);
        for confirmation in std::mem::take(&mut mesh.intercepted) {
            mesh.send(2, 1, confirmation);
        }
        mesh.deliver();
        assert_eq!(mesh.member(1).replies.is_empty(), is_renamed || delay == limit, "{delay:?}");
        release(&mut mesh);
        assert_eq!(outcome(&mut mesh), Some(Ok(())));
    }
}

#[test]
fn a_timeout_at_the_barrier_is_indeterminate_only_for_a_write_that_is_stored() {
    let mut mesh = pair();
    for (request, expected) in [
        (Request::from(internal::CatchUp), ErrorCode::TryAgain),
        (plain_write(), ErrorCode::Indeterminate),
        (locked_write(), ErrorCode::TryAgain),
    ] {
        begin(&mut mesh, request, 10);
        for (millis, expected) in [(9, None), (1, Some(Err(expected)))] {
            mesh.member(1).wake_after(Duration::from_millis(millis));
            assert_eq!(outcome(&mut mesh), expected);
        }
    }
}

#[test]
fn a_command_at_the_barrier_fails_with_the_quorum_even_if_the_answer_arrives() {
    for (request, is_answered, expected) in [
        (Request::from(internal::CatchUp), true, ErrorCode::NoQuorum),
        (locked_write(), true, ErrorCode::NoQuorum),
        (plain_write(), true, ErrorCode::Indeterminate),
        (plain_write(), false, ErrorCode::Indeterminate),
    ] {
        let mut mesh = pair();
        begin(&mut mesh, request, 60_000);
        let message = mesh.intercepted.pop().expect("an answer");
        let m1 = mesh.member(1);
        m1.now.boot = m1.now.boot + LEASE;
        m1.handle(if is_answered { Event::Received { peer: key(2), message } } else { Event::Wake });
        assert_eq!(outcome(&mut mesh), Some(Err(expected)));
    }
}

#[test]
fn a_command_at_the_barrier_waits_for_the_first_grants_under_a_new_roster() {
    let mut mesh = pair();
    for (number, request) in [(3, plain_write()), (4, Request::from(internal::CatchUp)), (5, locked_write())] {
        begin(&mut mesh, request, 9_000);
        let change = Change::Rename { id: id(2), name: name(number) };
        let roster = mesh.view(1).roster().next(&change, WallTime(0)).expect("an unused name");
        mesh.running.values_mut().for_each(|member| member.core.adopt(roster.clone()));
        let answer = mesh.intercepted.pop().expect("an answer");
        mesh.member(1).handle(Event::Received { peer: key(2), message: answer });
        assert_eq!(outcome(&mut mesh), None);
        release(&mut mesh);
        mesh.await_reply();
    }
}

#[test]
fn a_barrier_fails_at_once_if_a_full_disk_cannot_store_the_missing_changes() {
    for (request, expected) in [
        (Request::from(internal::CatchUp), ErrorCode::TryAgain),
        (locked_write(), ErrorCode::TryAgain),
        (plain_write(), ErrorCode::Indeterminate),
    ] {
        let mut mesh = pair();
        execute_unnoticed(&mut mesh, write("custom.b=missed", Wait::Majority));
        begin(&mut mesh, request, 9_000);
        mesh.member(1).fill_disk();
        mesh.hung_disks.insert(1);
        assert_eq!(outcome(&mut mesh), None);
        release(&mut mesh);
        assert_eq!(outcome(&mut mesh), Some(Err(expected)));
    }
}

#[test]
fn while_the_disks_of_the_voters_are_full_only_a_local_write_changes_a_value() {
    let mut mesh = pair();
    mesh.member(2).fill_disk();
    mesh.until(|mesh| mesh.view(1).check_others_store().is_err());
    for (request, expected, stored) in [
        (plain_write(), Err(ErrorCode::Failure), "old"),
        (locked_write(), Err(ErrorCode::Failure), "old"),
        (write("custom.a=old", Wait::Majority), Ok(()), "old"),
        (write("custom.a,=old", Wait::Majority), Ok(()), "old"),
        (write("custom.a=new", Wait::Local), Ok(()), "new"),
    ] {
        mesh.member(1).request(request);
        mesh.deliver();
        assert_eq!(outcome(&mut mesh), Some(expected));
        assert_eq!(value(&mesh), Some(stored));
    }
}
