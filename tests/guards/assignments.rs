//! Tests of which writes end a failover, and of who may send them. Only mgt1 runs, so it stands in for m2.

use collective_planner::placement::assignment_records::AssignedManager;
use collective_planner::placement::manager_records::{put_record, record_of};
use collective_types::manager_record::ManagerRecord;

use super::private_files::send_as_undo;
use super::*;

impl Bench {
    /// Starts with the nodes of rack1 and n3 assigned to m2, from which they have failed over.
    fn after_failover() -> Self {
        let mut bench = Self::with_racks();
        bench.restart_with_m2(Role::Nonvoting);
        bench.prepare(&[
            "set-group everything collective.managercandidates=everything",
            "set-group rack1 collective.manager=m2",
            "set n3 collective.manager=m2",
        ]);
        bench.settle_managers();
        assert_eq!(bench.failed_over(), "", "m2 has never had the nodes");
        for name in ["n1", "n2", "n3"] {
            let met = Put::new(Entity::Node(node(name)), "!assignment-met", bench.pending_assignment(name));
            bench.store(vec![met, bench.record_of_failover(name)]);
        }
        assert_eq!(bench.failed_over(), "n1,n2,n3");
        bench
    }

    fn settle_managers(&mut self) {
        for _ in 0..30 {
            self.wake_after(Duration::from_millis(100));
        }
    }

    fn store(&mut self, puts: Vec<Put>) {
        self.core.write_unchecked(puts);
        self.settle_managers();
    }

    fn manager_record(&self, name: &str) -> ManagerRecord {
        record_of(self.core.view().documents().values(), &node(name)).expect("it is managed")
    }

    fn record_of_failover(&self, name: &str) -> Put {
        let record = ManagerRecord { despite: MemberName::new("m2").ok(), ..self.manager_record(name) };
        put_record(&Entity::Node(node(name)), &record)
    }

    fn pending_assignment(&self, name: &str) -> Option<String> {
        AssignedManager::of(self.core.view().documents().values(), &node(name))?.pending.map(str::to_owned)
    }

    /// Returns the nodes that would stay here if m2 returned.
    fn failed_over(&self) -> String {
        let nodes = ["n1", "n2", "n3"].into_iter().filter(|name| self.manager_record(name).despite.is_some());
        nodes.collect::<Vec<_>>().join(",")
    }
}

#[test]
fn an_assignment_ends_the_failover_of_its_nodes_only() {
    for (line, remaining) in [
        ("set n1 collective.manager=m2", "n2,n3"),
        ("set n3 collective.manager=m2", "n1,n2"),
        ("set-group rack1 collective.manager=m2", "n3"),
        ("set-group rack2 collective.manager=m2", "n1,n2"),
        (r#"move {"nodes": "n[2-3]", "to": "m2"}"#, "n1"),
        ("clear n3 collective.manager", "n1,n2"),
        ("set n3 custom.a=1", "n1,n2,n3"),
        ("rename-group rack1 row1", "n1,n2,n3"),
        ("preview set n3 collective.manager=m2", "n1,n2,n3"),
    ] {
        let mut bench = Bench::after_failover();
        bench.prepare(&[line]);
        bench.settle_managers();
        assert_eq!(bench.failed_over(), remaining, "{line}");
    }
}

#[test]
fn a_concurrent_failover_does_not_hide_an_assignment() {
    let mut bench = Bench::after_failover();
    bench.prepare(&["set n3 collective.manager=m2"]);
    bench.store(vec![bench.record_of_failover("n3")]);
    assert_eq!(bench.failed_over(), "n1,n2");
}

#[test]
fn a_repeated_assignment_is_a_change_only_if_it_ends_a_failover() {
    let mut bench = Bench::after_failover();
    let first = bench.ask(ADMIN, "set n3 collective.manager=m2");
    assert_eq!(first["changed"], true, "{first}");
    assert_eq!(bench.ask(ADMIN, "set n3 collective.manager=m2")["changed"], false);
}

#[test]
fn the_assigned_member_stores_that_it_has_the_node() {
    let mut bench = Bench::after_failover();
    for _ in 0..2 {
        let before = bench.value("n4", "!assignment-met").map(str::to_owned);
        bench.prepare(&["set-group rack2 collective.manager=mgt1"]);
        bench.settle_managers();
        assert_ne!(bench.value("n4", "!assignment-met"), before.as_deref());
        assert_eq!(bench.pending_assignment("n4"), None);
    }
}

#[test]
fn repeating_an_assignment_needs_the_right_for_its_nodes() {
    let mut bench = Bench::after_failover();
    bench.prepare(&["grant user:ann edit rack1", "grant user:bob edit rack2", "claim n4"]);
    bench.expect("bob", &[("set-group rack1 collective.manager=m2", DENIED), ("claim n4", OK)]);
    assert_eq!(bench.failed_over(), "n1,n2,n3");
    bench.expect("ann", &[("set-group rack1 collective.manager=m2", OK), ("claim n4", DENIED)]);
    assert_eq!(bench.failed_over(), "n3");
}

#[test]
fn an_import_or_undo_assigns_only_the_managers_that_it_changes() {
    let mut bench = Bench::after_failover();
    bench.notes("import name,collective.manager,custom.a\nn1,m2,1\nn3,m2,1\nn4,m2,1");
    send_as_undo(&mut bench, ADMIN, "set n3 collective.manager=m2 custom.a=2");
    assert!(bench.failed_over().ends_with("n2,n3"), "{}", bench.failed_over());
    assert!(bench.pending_assignment("n4").is_some());
}

#[test]
fn the_assignment_of_a_new_group_is_pending_for_its_nodes() {
    let mut bench = Bench::after_failover();
    bench.prepare(&["define-group row collective.manager=m2", "set n4 groups=row"]);
    assert!(bench.pending_assignment("n4").is_some());
}
