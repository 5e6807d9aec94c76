//! Tests of the records that the manager of an assigned node writes.

use collective_nodes::schema::MANAGER;
use collective_planner::placement::assignment_records::ASSIGNMENT_MET;
use collective_planner::placement::manager_records::{put_record, record_of};
use collective_types::manager_record::{By, ManagerRecord};
use collective_types::roster::testing::name;

use super::life_cycle::with_nonvoter;
use super::*;

fn n1() -> NodeName {
    "n1".parse().expect("a name")
}

/// Returns a member that manages n1, while m2 is down.
fn manager(assignment: &str) -> Lone {
    let (mut lone, _) = with_nonvoter();
    lone.request(Request::DefineNodes { nodes: "n1".into(), assignments: vec![assignment.to_owned()] });
    lone.pass_seconds(1);
    lone
}

fn record(lone: &Lone) -> ManagerRecord {
    record_of(lone.core.view().documents().values(), &n1()).expect("n1 is managed")
}

/// Begins to store that n1 has failed over from m2, and is perhaps being handed over.
fn mark_failover(lone: &mut Lone, to: Option<MemberName>) {
    let marked = ManagerRecord { despite: Some(name(2)), to, ..record(lone) };
    lone.core.write_unchecked(vec![put_record(&Entity::Node(n1()), &marked)]);
    lone.handle(Event::Wake);
}

#[test]
fn a_record_says_whether_an_administrator_has_chosen_the_manager() {
    assert_eq!(record(&manager("collective.manager=mgt1")).by, By::Admin);
    assert_eq!(record(&manager("collective.managercandidates=mgt1")).by, By::Auto);
}

#[test]
fn a_node_does_not_fail_over_from_a_member_that_has_never_managed_it() {
    let mut lone = manager("collective.managercandidates=mgt1");
    // Release 0.6 stores an assignment without a label.
    lone.store_unchecked(vec![Put::new(Entity::Node(n1()), MANAGER, Some("m2".into()))]);
    let before = record(&lone);
    lone.wake_after(Timing::LAN.lease() * 2);
    lone.pass_seconds(10);
    assert_ne!(record(&lone).token, before.token, "it has claimed the node anew");
    assert_eq!(record(&lone).despite, None);
}

#[test]
fn clearing_the_mark_of_a_failover_does_not_overwrite_a_handover() {
    let mut lone = manager("collective.managercandidates=mgt1");
    mark_failover(&mut lone, None);
    mark_failover(&mut lone, Some(name(2)));
    lone.finish_saves();
    assert_eq!((record(&lone).despite, record(&lone).to), (Some(name(2)), Some(name(2))));
}

#[test]
fn clearing_the_mark_of_a_failover_is_retried_once_in_a_lease() {
    let mut lone = manager("collective.managercandidates=mgt1");
    mark_failover(&mut lone, None);
    lone.core.cx.fitness.set(Fault::DiskFull, Some("no space left on device".to_owned()));
    lone.finish_saves();
    lone.pass_seconds(1);
    assert_eq!(record(&lone).despite, Some(name(2)));
    assert!(lone.core.ownership.next_due(&lone.core.cx, &lone.core.services) > Some(lone.now.boot));
    lone.core.cx.fitness.set(Fault::DiskFull, None);
    lone.pass_seconds(3);
    assert_eq!(record(&lone).despite, None);
}

#[test]
fn an_assignment_is_marked_as_met_together_with_the_record_of_its_manager() {
    let mut lone = manager("custom.a=1");
    lone.set("n1", "collective.manager=mgt1");
    while record_of(lone.core.view().documents().values(), &n1()).is_none() {
        assert!(lone.finish_save());
    }
    assert!(lone.core.view().documents().get(&Entity::Node(n1()), ASSIGNMENT_MET).is_some());
}
