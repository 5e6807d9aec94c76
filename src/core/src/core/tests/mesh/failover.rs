//! Tests of actions and assignments during and after a failover.

use super::*;
use collective_api::{Condition, RackedNode, internal};
use collective_types::manager_record::ManagerRecord;

use crate::calls::encoding::{RemoteCall, claim_first};

impl Mesh {
    /// Starts with nodes that are assigned to m2, and have m3 as their standby manager.
    fn with_assigned_nodes(count: usize) -> Self {
        let mut mesh = Self::start(&[Voter, Nonvoting, Nonvoting], &[]);
        mesh.define(&format!("n[1-{count}]"), &["collective.manager=m2", "collective.managercandidates=m2,m3"]);
        mesh.until(|mesh| mesh.managed_by(2) == count);
        mesh
    }

    /// Requests an action on m1, and returns the members that it calls at once.
    fn called_for(&mut self, nodes: &str) -> Vec<u8> {
        let m1 = self.member(1);
        m1.sent.clear();
        m1.request(Request::run(nodes, "tick", Vec::new()));
        let called = m1.sent.iter().filter_map(|effect| match effect {
            Effect::Send { to, message: Message::RemoteRequest(_), .. } => Some(to.0[0]),
            _ => None,
        });
        called.collect()
    }

    /// Returns n1 as the dashboard of m1 gets it.
    fn n1_in_overview(&self) -> RackedNode {
        let response = self.view(1).answer_query(&internal::Overview.into());
        let Response::Overview(overview) = response else { panic!("{response:?}") };
        overview.nodes().next().expect("a node").clone()
    }
}

#[test]
fn a_node_without_a_manager_is_a_fault_unless_a_live_member_hands_it_over() {
    for (is_drain, expected) in [(true, Condition::Unmonitored), (false, Condition::Unmanaged)] {
        let mut mesh = Mesh::with_assigned_nodes(1);
        mesh.pass(LEASE);
        // The claim of the next manager does not arrive.
        mesh.blocked.insert((3, 1));
        if is_drain {
            mesh.execute(Request::Drain(call::Drain { member: name(2), drain: true, now: true }));
        } else {
            mesh.stop(2);
        }

        mesh.until(|mesh| mesh.n1_in_overview().manager.is_none());
        assert_eq!(mesh.n1_in_overview().condition, expected);
        // The handover does not end, so it must not look calm for ever.
        mesh.until(|mesh| mesh.n1_in_overview().condition == Condition::Unmanaged);
    }
}

#[test]
fn a_frozen_member_has_had_no_quorum_since_its_grants_expired() {
    let mut mesh = Mesh::with_assigned_nodes(1);
    mesh.member(2).wake_after(LEASE * 5);

    let since = mesh.running[&2].core.leases.isolated_since.expect("it has no quorum");
    let without = mesh.view(2).cx.now.boot.since(since);
    assert!(LEASE * 4 <= without && without < LEASE * 5, "{without:?}");
}

#[test]
fn an_action_waits_for_the_next_manager_of_its_node() {
    let mut mesh = Mesh::with_assigned_nodes(1);
    assert_eq!(mesh.called_for("n1"), [2]);
    mesh.blocked.insert((3, 1));
    mesh.stop(2);
    mesh.member(1).replies.clear();
    assert_eq!(mesh.called_for("n1"), [3]);
    assert_eq!(mesh.member(1).replies, []);
    mesh.blocked.clear();
    mesh.until(|mesh| !mesh.running[&3].ran.is_empty());
}

#[test]
fn an_action_of_any_size_waits_for_elected_managers_and_for_no_others() {
    let mut mesh = Mesh::with_assigned_nodes(101);
    mesh.define("orphan", &["collective.managercandidates=m2"]);
    mesh.blocked.insert((3, 1));
    mesh.stop(2);
    mesh.member(1).replies.clear();

    mesh.called_for("orphan");
    assert_eq!(mesh.member(1).take_action_outcomes(), [Err(ErrorCode::TryAgain)]);

    mesh.called_for("n[1-101]");
    assert_eq!(mesh.member(1).replies, []);
    mesh.blocked.clear();
    mesh.until(|mesh| !mesh.running[&3].ran.is_empty());
}

#[test]
fn only_the_nodes_of_a_small_command_fail_over_first() {
    let mut mesh = Mesh::with_assigned_nodes(101);
    mesh.blocked.insert((3, 1));
    mesh.stop(2);
    assert!(mesh.called_for("n[1-101]").is_empty());
    assert_eq!(mesh.called_for("n[1-100]"), [3]);
}

#[test]
fn a_node_stays_with_its_standby_manager_until_it_is_assigned_again() {
    let mut mesh = Mesh::with_assigned_nodes(1);
    // Repeating an assignment that is already met leaves none pending.
    mesh.member(1).set("n1", "collective.manager=m2");
    mesh.await_reply();
    mesh.stop(2);
    mesh.until(|mesh| mesh.managed_by(3) == 1);
    mesh.restart(2);
    mesh.pass(LEASE * 5);
    assert_eq!(mesh.managed_by(3), 1);

    mesh.member(1).set("n1", "collective.manager=m2");
    mesh.until(|mesh| mesh.managed_by(2) == 1);
}

#[test]
fn a_lease_request_causes_new_elections_only_if_its_sender_has_gained_or_lost_its_seat() {
    let mut mesh = Mesh::start(&[Voter, Nonvoting], &[]);
    mesh.pass(LEASE);
    mesh.member(2).wake_after(LEASE / 4);
    let request = mesh.member(2).sent.drain(..).find_map(|effect| match effect {
        Effect::Send { message: Message::LeaseRequest(request), .. } => Some(request),
        _ => None,
    });
    let mut request = request.expect("a renewal is due");
    let core = &mut mesh.member(1).core;
    for (seated, is_change) in [(true, false), (false, true), (false, false), (true, true)] {
        request.seq += 1;
        request.seated = seated;
        let dirty = core.on_message(id(2), Message::LeaseRequest(request.clone()));
        assert_eq!(dirty != crate::context::Dirty::Nothing, is_change);
        assert_eq!(core.cx.changed.members.remove(&id(2)), is_change);
    }
}

#[test]
fn a_new_manager_gives_the_services_of_a_crashed_one_their_time_to_stop() {
    let mut mesh = Mesh::with_assigned_nodes(1);
    for assignment in ["collective.servicetimeout=3s", "collective.service.web=on"] {
        mesh.member(1).set("n1", assignment);
        mesh.await_reply();
    }
    mesh.until(|mesh| mesh.running[&2].services == 1);
    mesh.crash(2);
    mesh.until(|mesh| mesh.managed_by(3) == 1);
    assert_eq!(mesh.until(|mesh| mesh.running[&3].services == 1), Duration::from_secs(3));
}

#[test]
fn a_confirmed_claim_is_not_recorded_if_it_was_given_up_meanwhile() {
    let node = "n1".parse().expect("a name");
    for is_given_up in [false, true] {
        let mut mesh = Mesh::start(&[Voter, Nonvoting], &[]);
        mesh.pass(LEASE * 3);
        mesh.intercepts = Some(|message| matches!(message, Message::LeaseAck(_)));
        mesh.define("n1", &["collective.managercandidates=m2"]);
        mesh.until(|mesh| mesh.view(2).ownership.is_about_to_act(&node));
        mesh.pass(TICK);
        for ack in std::mem::take(&mut mesh.intercepted) {
            mesh.member(2).core.on_message(id(1), ack);
        }
        let Core { cx, leases, data, ownership, services, .. } = &mut mesh.member(2).core;
        if is_given_up {
            ownership.give_up(cx, leases, services, &node);
        }
        ownership.record_confirmed(cx, leases, data);
        mesh.pass(TICK);
        assert_eq!(mesh.view(1).documents().get(&n1(), ManagerRecord::ATTRIBUTE).is_none(), is_given_up);
    }
}

#[test]
fn a_request_to_claim_nodes_first_is_not_mistaken_for_an_action() {
    let nodes = ["n1", "n2"].map(|name| NodeName::new(name).expect("a name"));
    assert!(matches!(RemoteCall::from(claim_first(&nodes)), RemoteCall::ClaimFirst(decoded) if decoded == nodes));
}
