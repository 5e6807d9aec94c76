//! Tests of what a manager needs from the other voters before it starts an action that changes a machine.

use collective_nodes::schema::CANDIDATES;
use collective_protocols::sync::SyncMessage;

use super::*;

impl Mesh {
    /// Starts two voters with the node n1, which has no candidates.
    fn with_unmanaged_node() -> Self {
        let mut mesh = Self::start(&[Voter, Voter], &[]);
        mesh.define("n1", &[]);
        mesh.member(1).needs_audit_records = true;
        mesh
    }

    fn let_m1_manage(&mut self) {
        self.member(1).store_unchecked(vec![Put::new(n1(), CANDIDATES, Some("m1".into()))]);
        self.until(|mesh| mesh.managed_by(1) == 1);
    }

    /// Requests an action on n1, and waits until it starts or is refused.
    fn try_action(&mut self) -> Result<(), ErrorCode> {
        self.member(1).request_within(Request::run("n1", "tick", Vec::new()), 20_000);
        self.until(|mesh| !mesh.running[&1].ran.is_empty() || !mesh.running[&1].replies.is_empty());
        if self.member(1).ran.is_empty() { Err(self.member(1).failure().0) } else { Ok(()) }
    }
}

#[test]
fn an_action_on_a_node_without_candidates_fails_at_once() {
    let mut mesh = Mesh::with_unmanaged_node();
    let began = mesh.elapsed;
    assert!(mesh.try_action().is_err());
    assert_eq!(mesh.elapsed, began);
}

#[test]
fn an_action_is_refused_unless_a_majority_stores_its_audit_record() {
    let mut mesh = Mesh::with_unmanaged_node();
    mesh.let_m1_manage();
    mesh.intercepts = Some(|message| matches!(message, Message::RemoteRequest(_)));
    assert_eq!(mesh.try_action(), Err(ErrorCode::NoQuorum));
    mesh.intercepts = None;
    assert_eq!(mesh.try_action(), Ok(()));
}

#[test]
fn a_manager_with_a_full_disk_refuses_an_action_only_if_it_lacks_changes() {
    for (is_behind, expected) in [(false, Ok(())), (true, Err(ErrorCode::TryAgain))] {
        let mut mesh = Mesh::with_unmanaged_node();
        mesh.let_m1_manage();
        if is_behind {
            mesh.member(2).store_unchecked(vec![Put::new(n1(), "custom.a", Some("1".into()))]);
            mesh.member(2).sent.clear();
        }
        mesh.member(1).fill_disk();
        mesh.hung_disks.insert(1);
        assert_eq!(mesh.try_action(), expected);
    }
}

#[test]
fn an_action_is_neither_recorded_nor_started_until_the_name_of_its_node_is_checked() {
    let mut mesh = Mesh::with_unmanaged_node();
    mesh.intercepts = Some(|message| matches!(message, Message::Sync(SyncMessage::Tips(_))));
    mesh.let_m1_manage();
    mesh.member(1).duties.clear();
    mesh.member(1).request(Request::run("n1", "tick", Vec::new()));
    // The first check times out after two leases.
    mesh.pass(LEASE * 5 / 2);
    assert_eq!(mesh.member(1).ran, []);
    assert!(matches!(mesh.member(1).duties[..], [Work::Classify { .. }]), "{:?}", mesh.member(1).duties);
    mesh.intercepts = None;
    mesh.until(|mesh| mesh.running[&1].ran.len() == 1);
}
