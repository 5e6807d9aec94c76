//! Tests of the disks that must store the audit record of an action, and of how long the action waits for them.

use serde_json::json;

use super::*;

/// How long an action waits although its record cannot be stored.
const PATIENCE: Duration = Duration::from_secs(10);

impl Mesh {
    /// Requests a changing action on a member, while the audit logs of some members are pending.
    fn begin_audited(&mut self, via: u8, nodes: &str, pending: &[u8]) {
        for (number, member) in &mut self.running {
            member.needs_audit_records = true;
            member.has_manual_audit_log = pending.contains(number);
        }
        self.member(via).request_within(Request::run(nodes, "tick", Vec::new()), 60_000);
        self.deliver();
    }

    fn with_n1_on_m1() -> Self {
        let mut mesh = Self::start_in(&voters(3), &[]);
        mesh.define("n1", &["collective.managercandidates=m1"]);
        mesh.until(|mesh| mesh.managed_by(1) == 1);
        mesh
    }

    /// Starts a sole voter and m2, which manages n1 and n2, and begins to add a site with m2 and n1.
    fn adding_site() -> Self {
        let mut mesh = Self::start(&[Voter, Nonvoting], &[]);
        mesh.define("n[1-2]", &["collective.managercandidates=m2"]);
        mesh.until(|mesh| mesh.managed_by(2) == 2);
        let request = json!({"request": "add-site", "site": "leeds", "members": "m2", "nodes": "n1"});
        mesh.member(1).request_within(serde_json::from_value(request).expect("a request"), 25_000);
        mesh.until(|mesh| mesh.view(2).cx.site().is_some());
        mesh
    }
}

#[test]
fn an_action_waits_for_slow_disks() {
    let mut mesh = Mesh::with_n1_on_m1();
    mesh.begin_audited(1, "n1", &[1, 2, 3]);
    mesh.pass(PATIENCE * 2);
    mesh.member(2).finish_audit_records(0);
    mesh.pass(TICK);
    assert!(mesh.member(1).ran.is_empty() && mesh.member(1).replies.is_empty());

    mesh.member(3).finish_audit_records(0);
    mesh.until(|mesh| mesh.running[&1].ran.len() == 1);
}

#[test]
fn an_action_stops_waiting_once_too_many_disks_are_full_or_hung_or_their_members_are_down() {
    let obstacles: [fn(&mut Mesh); 3] = [
        |mesh| mesh.member(3).finish_audit_records(1),
        |mesh| mesh.report(3, &[Fault::DiskHung]),
        |mesh| mesh.crash(3),
    ];
    for obstacle in obstacles {
        let mut mesh = Mesh::with_n1_on_m1();
        mesh.begin_audited(1, "n1", &[2, 3]);
        mesh.pass(PATIENCE);
        mesh.member(2).finish_audit_records(1);
        mesh.pass(LEASE);
        assert!(mesh.member(1).replies.is_empty(), "m3 may still store it");

        obstacle(&mut mesh);
        mesh.until(|mesh| !mesh.running[&1].replies.is_empty());
        assert_eq!(mesh.member(1).failure().0, ErrorCode::NoQuorum);
        assert_eq!(mesh.member(1).ran, []);
    }
}

#[test]
fn only_the_nodes_of_a_site_need_no_record_at_the_head_office() {
    let mut mesh = Mesh::adding_site();
    mesh.await_reply();
    mesh.until(|mesh| mesh.managed_by(2) == 2);
    mesh.begin_audited(2, "n1,n2", &[1]);
    mesh.pass(LEASE);
    assert_eq!(mesh.member(2).ran, ["n1".parse().expect("a name")]);

    mesh.member(1).finish_audit_records(0);
    mesh.until(|mesh| mesh.running[&2].ran.len() == 2);
}

#[test]
fn a_site_needs_its_own_record() {
    let mut mesh = Mesh::adding_site();
    mesh.await_reply();
    mesh.begin_audited(2, "n1", &[2]);
    mesh.pass(LEASE);
    assert_eq!(mesh.member(2).ran, []);

    mesh.member(2).finish_audit_records(0);
    mesh.until(|mesh| mesh.running[&2].ran.len() == 1);
}

#[test]
fn a_site_that_is_taking_a_node_over_needs_the_record_at_the_head_office_too() {
    let mut mesh = Mesh::adding_site();
    mesh.begin_audited(2, "n1", &[1]);
    mesh.pass(LEASE);
    assert_eq!(mesh.member(2).ran, []);

    mesh.member(1).finish_audit_records(0);
    mesh.pass(TICK);
    assert!(mesh.member(1).replies.is_empty(), "the site is still being added");
    assert_eq!(mesh.member(2).ran.len(), 1);
}
