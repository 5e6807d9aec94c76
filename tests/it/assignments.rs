//! Tests that setting `collective.manager` moves nodes, whatever has happened to them or to the member before.

use crate::actions::manager;
use crate::test_member::{PATIENCE, TestMember, settle, three, wait_until};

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
