//! Tests of actions that are requested on m1 and run on other members. None may start twice, or without a requester.

use super::*;
use collective_types::manager_record::ManagerRecord;

use crate::calls::encoding::{ActionRequest, RemoteCall};
use crate::core::tests::guards::actions::{on_nodes, order};

/// Starts with n1 and n2 on m2, and n3 on m3, which is also the standby manager of the others.
fn with_remote_nodes() -> Mesh {
    let mut mesh = Mesh::start(&[Voter, Nonvoting, Nonvoting], &[]);
    mesh.define("n[1-2]", &["collective.manager=m2", "collective.managercandidates=m2,m3"]);
    mesh.define("n3", &["collective.manager=m3"]);
    mesh.until(|mesh| mesh.managed_by(2) == 2 && mesh.managed_by(3) == 1);
    mesh
}

fn run(mesh: &mut Mesh, nodes: &[&str], action: &str) -> RequestId {
    let request = mesh.member(1).begin_order(on_nodes(nodes, order(action)));
    mesh.deliver();
    request
}

fn outcomes(mesh: &mut Mesh, member: u8) -> Vec<Result<(), ErrorCode>> {
    mesh.until(|mesh| !mesh.running[&member].replies.is_empty());
    mesh.member(member).take_action_outcomes()
}

fn asks_permission(message: &Message) -> bool {
    matches!(message, Message::RemoteRequest(request) if matches!(request.what.clone().into(), RemoteCall::MayBegin(..)))
}

/// Delivers the intercepted messages of m2 to m1.
fn resume(mesh: &mut Mesh) {
    mesh.intercepts = None;
    for message in std::mem::take(&mut mesh.intercepted) {
        mesh.send(2, 1, message);
    }
    mesh.deliver();
}

#[test]
fn after_the_loss_of_a_manager_an_action_is_repeated_only_where_it_cannot_have_started() {
    for is_link_closed in [true, false] {
        let mut mesh = with_remote_nodes();
        run(&mut mesh, &["n3"], "tick");
        run(&mut mesh, &["n1"], "tick");
        mesh.intercepts = Some(asks_permission);
        run(&mut mesh, &["n1"], "console");
        run(&mut mesh, &["n2"], "tick");
        assert_eq!(mesh.member(2).ran.len(), 2, "a console needs no permission");
        mesh.intercepts = None;
        if is_link_closed {
            mesh.crash(2);
            assert_eq!(mesh.member(1).replies.len(), 2);
        } else {
            mesh.running.remove(&2);
            assert_eq!(mesh.until(|mesh| !mesh.running[&1].replies.is_empty()), LEASE);
        }
        mesh.until(|mesh| mesh.running[&3].ran.len() == 2);
        assert_eq!(mesh.member(3).ran[1].as_str(), "n2");
        assert_eq!(outcomes(&mut mesh, 1), [Err(ErrorCode::Indeterminate); 2]);
    }
}

#[test]
fn a_manager_gets_no_permission_for_a_recalled_or_withdrawn_request_or_a_vacated_name() {
    let mut mesh = with_remote_nodes();
    mesh.intercepts = Some(asks_permission);
    let recalled = run(&mut mesh, &["n1"], "recalled");
    let withdrawn = run(&mut mesh, &["n1"], "withdrawn");
    run(&mut mesh, &["n2"], "vacated");
    run(&mut mesh, &["n1"], "wanted");
    let Core { actions, cx, .. } = &mut mesh.member(1).core;
    actions.recall(cx, recalled);
    actions.withdraw(cx, withdrawn);
    actions.note_vacated(&["n2".parse().expect("a name")].into());
    resume(&mut mesh);
    mesh.pass(TICK);
    assert_eq!(outcomes(&mut mesh, 1), [Err(ErrorCode::TryAgain), Err(ErrorCode::NotFound)]);
    let started = Vec::from_iter(mesh.member(2).invocations.iter().map(|(_, it)| Some(it.work.clone())));
    assert_eq!(started, [order("wanted").task.work()]);
}

#[test]
fn a_client_that_disconnects_ends_only_its_own_remote_action() {
    let mut mesh = with_remote_nodes();
    mesh.intercepts = Some(asks_permission);
    run(&mut mesh, &["n1"], "tick");
    let id = run(&mut mesh, &["n2"], "console");
    for replies in [1, 0] {
        mesh.member(1).handle(Event::Abandoned { id });
        assert_eq!(mesh.member(1).replies.drain(..).count(), replies);
    }
    mesh.deliver();
    resume(&mut mesh);
    let m2 = mesh.member(2);
    assert_eq!(m2.ended, [m2.jobs[0]]);
    m2.end_invocation(1, None);
    assert_eq!(outcomes(&mut mesh, 1), [Ok(())]);
    assert!(mesh.running.values().all(|member| !member.core.actions.are_under_way()));
}

#[test]
fn a_manager_that_loses_the_caller_closes_its_consoles_and_lets_its_actions_finish() {
    let mut mesh = with_remote_nodes();
    run(&mut mesh, &["n1"], "console");
    mesh.intercepts = Some(asks_permission);
    run(&mut mesh, &["n1"], "tick");
    mesh.crash(3);
    resume(&mut mesh);
    assert_eq!(mesh.member(2).withdrawn, []);
    mesh.crash(1);
    let m2 = mesh.member(2);
    assert_eq!(m2.ended, [m2.jobs[0]]);
    assert!(m2.withdrawn.contains(&m2.jobs[1]));
}

#[test]
fn a_caller_that_stops_ends_its_remote_actions_and_answers_every_request() {
    let mut mesh = with_remote_nodes();
    run(&mut mesh, &["n1"], "tick");
    run(&mut mesh, &["n1"], "tick");
    mesh.member(2).end_invocation(0, Some(ErrorCode::TryAgain));
    mesh.deliver();
    mesh.member(1).handle(Event::Stop);
    assert_eq!(mesh.member(1).take_action_outcomes(), [Err(ErrorCode::TryAgain), Err(ErrorCode::Indeterminate)]);
    mesh.deliver();
    assert_eq!(mesh.member(2).ended.len(), 1);
}

#[test]
fn an_early_result_survives_the_crash_of_its_manager() {
    let mut mesh = with_remote_nodes();
    run(&mut mesh, &["n1", "n2"], "tick");
    mesh.member(2).end_invocation(0, None);
    mesh.pass(LEASE / 2);
    mesh.crash(2);
    assert_eq!(outcomes(&mut mesh, 1), [Ok(()), Err(ErrorCode::Indeterminate)]);
}

#[test]
fn a_relayed_call_is_given_up_only_if_its_response_was_lost() {
    let mut mesh = Mesh::start(&[Voter, Nonvoting, Nonvoting], &[(2, 3)]);
    mesh.define("n1", &["collective.manager=m2"]);
    mesh.until(|mesh| mesh.managed_by(2) == 1 && mesh.view(3).is_live(id(2)));
    mesh.until(|mesh| mesh.view(3).documents().get(&n1(), ManagerRecord::ATTRIBUTE).is_some());
    mesh.member(3).begin_order(order("tick"));
    mesh.pass(LEASE + TICK);
    assert_eq!(mesh.member(3).replies, []);
    mesh.member(2).end_invocation(0, None);
    mesh.member(2).sent.clear();
    assert_eq!(outcomes(&mut mesh, 3), [Err(ErrorCode::Indeterminate)]);
}

#[test]
fn a_call_to_a_voter_that_still_sends_but_no_longer_receives_is_given_up() {
    let mut mesh = Mesh::start(&[Voter, Voter, Voter], &[]);
    mesh.define("n1", &["collective.manager=m2"]);
    mesh.until(|mesh| mesh.managed_by(2) == 1);
    run(&mut mesh, &["n1"], "tick");
    mesh.blocked.insert((1, 2));
    mesh.pass(LEASE + TICK);
    assert_eq!(mesh.member(1).replies, [], "it still manages the node");
    mesh.blocked.insert((3, 2));
    assert_eq!(outcomes(&mut mesh, 1), [Err(ErrorCode::Indeterminate)]);
}

#[test]
fn a_request_that_times_out_leaves_no_call_behind() {
    let mut mesh = with_remote_nodes();
    mesh.intercepts = Some(|it| asks_permission(it) || matches!(it, Message::RemoteResponse(_)));
    mesh.member(1).begin_order(ActionRequest { within: LEASE, ..order("tick") });
    assert_eq!(outcomes(&mut mesh, 1), [Err(ErrorCode::TimedOut)]);
    assert!(mesh.running.values().all(|member| !member.core.actions.are_under_way()));
}

#[test]
fn an_action_that_has_lost_its_only_manager_waits_for_its_return() {
    let mut mesh = with_remote_nodes();
    mesh.intercepts = Some(asks_permission);
    run(&mut mesh, &["n3"], "tick");
    mesh.crash(3);
    mesh.intercepts = None;
    mesh.pass(LEASE * 2);
    mesh.restart(3);
    mesh.until(|mesh| mesh.running[&3].ran.len() == 1);
}
