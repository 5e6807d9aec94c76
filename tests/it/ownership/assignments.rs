//! Tests that setting `collective.manager` moves nodes, whatever has happened to them or to the member before.

use crate::support::lab::Lab;
use crate::support::nodes::manager;
use crate::support::test_member::{PATIENCE, TestMember, settle, three, wait_until};

#[track_caller]
fn await_manager(member: &TestMember, node: &str, expected: &str) {
    wait_until(&format!("{expected} manages {node}"), PATIENCE, || manager(member, node).as_deref() == Some(expected));
}

/// Starts three members. The nodes n1 to n5 are with mgt3, and have mgt1 as their standby.
fn assigned_to_third() -> [TestMember; 3] {
    let members = three();
    members[0].ok(&["attrib", "--group", "everything", "collective.managercandidates=mgt1,mgt3"]);
    members[0].ok(&["group", "define", "rack1", "collective.manager=mgt3"]);
    members[0].ok(&["node", "define", "n[1-4]", "collective.manager=mgt3"]);
    members[0].ok(&["node", "define", "n5", "groups=rack1"]);
    members[2].ok(&["wait", "--managed", "--converged"]);
    members
}

fn restart_third_after_failover(members: &mut [TestMember; 3]) {
    for node in ["n1", "n2", "n3", "n4", "n5"] {
        await_manager(&members[0], node, "mgt1");
    }
    members[2].start();
    settle(&members.each_ref());
}

#[test]
fn the_same_value_moves_a_node_back_unless_it_is_imported() {
    let mut members = assigned_to_third();
    members[2].kill();
    restart_third_after_failover(&mut members);
    let [first, _, third] = &members;
    let file = first.home().join("nodes.csv");
    std::fs::write(&file, "name,collective.manager\nn4,mgt3\n").expect("a writable directory");
    first.ok(&["node", "import", &file.to_string_lossy()]);

    let preview = first.ok(&["attrib", "n1", "collective.manager=mgt3", "--dry-run"]);
    assert_eq!(preview, "node n1: returns to mgt3\n1 node would be set\n");
    first.ok(&["attrib", "n1", "collective.manager=mgt3"]);
    third.ok(&["claim", "n2"]);
    first.ok(&["attrib", "n3", "collective.manager=mgt1"]);
    first.ok(&["attrib", "undo", "n3", "--yes"]);
    first.ok(&["attrib", "--group", "rack1", "collective.manager=mgt3"]);

    for node in ["n1", "n2", "n3", "n5"] {
        await_manager(first, node, "mgt3");
    }
    assert_eq!(first.json(&["managers", "n4"])["nodes"][0]["desired"], "mgt1");

    first.ok(&["rename", "mgt3", "rome"]);
    for node in ["n1", "n2", "n3", "n5"] {
        await_manager(first, node, "rome");
    }
    assert_eq!(first.json(&["managers", "n4"])["nodes"][0]["desired"], "mgt1", "a rename is no assignment");
}

#[test]
fn a_member_that_is_down_gets_its_nodes_when_it_returns() {
    let mut members = assigned_to_third();
    members[2].kill();
    // The failover has usually not begun yet.
    members[0].ok(&["move", "n1", "--to", "mgt3"]);
    wait_until("it is missed", PATIENCE, || members[0].member("mgt3")["state"] == "down");
    await_manager(&members[0], "n5", "mgt1");
    let assigned = members[0].run(&["attrib", "--group", "rack1", "collective.manager=mgt3"]);
    assert!(assigned.stderr.contains("mgt3 is down; its nodes move to it when it returns"), "{assigned:?}");
    members[0].ok(&["node", "define", "n6", "collective.manager=mgt3"]);
    await_manager(&members[0], "n6", "mgt1");
    restart_third_after_failover(&mut members);

    for node in ["n1", "n5", "n6"] {
        await_manager(&members[0], node, "mgt3");
    }
    assert_eq!(members[0].json(&["managers", "n2"])["nodes"][0]["desired"], "mgt1");

    // An assignment that has taken effect causes no failback.
    members[2].ok(&["wait", "--managed", "--converged"]);
    members[2].kill();
    restart_third_after_failover(&mut members);
    for node in ["n1", "n5"] {
        assert_eq!(members[0].json(&["managers", node])["nodes"][0]["desired"], "mgt1");
    }
}

#[test]
fn a_group_assignment_takes_effect_at_a_partitioned_site_when_it_reconnects() {
    let Some(lab) = Lab::build(3) else { return };
    let [office, standby, mut assigned] = [1, 2, 3].map(|number| lab.plan(number).start());
    standby.join_with(&office, "--nonvoting");
    assigned.join_with(&office, "--nonvoting");
    office.ok(&["group", "define", "fra", "collective.manager=mgt3"]);
    office.ok(&["node", "define", "fra1", "groups=fra"]);
    office.ok(&["wait", "--members", "3", "--converged"]);
    office.ok(&["site", "add", "north", "--members", "mgt[2-3]", "--nodes", "fra1"]);
    assigned.ok(&["wait", "--managed", "--converged"]);
    let assign = ["attrib", "--group", "fra", "collective.manager=mgt3"];

    assigned.kill();
    wait_until("it fails over", PATIENCE, || standby.ok(&["managers", "fra1"]).contains("in a failover"));
    assigned.start();
    wait_until("the node stays", PATIENCE, || standby.ok(&["managers", "fra1"]).contains("available again"));
    lab.isolate(1);
    wait_until("the site is missed", PATIENCE, || office.ok(&["site", "list"]).contains("unreachable"));
    let notes = office.run(&assign).stderr;
    assert!(notes.contains("may not be in effect at site north") && notes.contains("when it reconnects"), "{notes}");
    assert!(!notes.contains("already") && !notes.contains("is down"), "{notes}");

    lab.heal();
    await_manager(&assigned, "fra1", "mgt3");
    office.ok(&["wait", "--managed", "--converged"]);
    assert_eq!(office.json(&assign)["changed"], false);
}
