//! Tests of rebalancing nodes across members.

use crate::support::nodes::{managers, manages};
use crate::support::scripts::action;
use crate::support::test_member::{PATIENCE, Plan, TestMember, assemble, three, three_on_lan, wait_for, wait_until};

const MEMBERS: [&str; 3] = ["mgt1", "mgt2", "mgt3"];

/// Lets one member after the other hand over its nodes, as for a rolling upgrade. The last one has none afterwards.
#[track_caller]
fn drain_each(members: &[TestMember]) {
    for name in MEMBERS {
        members[0].ok(&["drain", name]);
        wait_until("the others manage its nodes", PATIENCE, || {
            let managers = managers(&members[0]);
            managers.iter().all(|(_, manager)| manager.as_deref().is_some_and(|manager| manager != name))
        });
        members[0].ok(&["undrain", name]);
    }
}

#[test]
fn rebalancing_is_stable_and_interrupts_no_action() {
    let members = three();
    let marks = members[0].home().join("marks");
    let text = format!("echo up >> {0}; while [ ! -e {0}.end ]; do sleep 0.05; done; echo done", marks.display());
    action(&members, "wait", &text, "");
    members[0].ok(&["node", "define", "n[1-12]", "collective.managercandidates=mgt[1-3]"]);
    wait_until("all nodes are managed", PATIENCE, || {
        managers(&members[0]).iter().all(|(_, manager)| manager.is_some())
    });
    drain_each(&members);
    assert_eq!(manages(&members[0], "mgt3"), 0);
    let plan = members[1].json(&["rebalance", "--dry-run"]);
    // The first node that would move is busy.
    let busy = plan["moves"][0]["nodes"][0].as_str().expect("a node").to_owned();
    let before = managers(&members[0]);
    let mut client = members[0].client();
    client.args(["run", &busy, "wait"]);
    let asking = std::thread::spawn(move || crate::support::test_member::run(&mut client));
    wait_until("the action runs", PATIENCE, || marks.exists());

    let done = members[2].json(&["rebalance", "--at-a-time", "2", "--timeout", "5s"]);

    assert_eq!(done["stayed"][0]["nodes"], serde_json::json!([busy]), "{done}");
    std::fs::write(marks.with_extension("end"), "").expect("our own directory");
    let output = asking.join().expect("the client ends");
    assert_eq!((output.code, output.stdout), (0, format!("{busy}: done\n")), "{}", output.stderr);
    let moved = |now: &[_]| before.iter().zip(now).filter(|(before, now)| before != now).count();
    let planned: usize = plan["moves"]
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(|moves| moves["nodes"].as_array())
        .map(Vec::len)
        .sum();
    assert_eq!(moved(&managers(&members[0])), planned - 1, "no other node moved: {done}");

    members[1].ok(&["rebalance"]);
    for member in &members {
        wait_until("each member manages a third", PATIENCE, || MEMBERS.iter().all(|name| manages(member, name) == 4));
    }
    let spread = managers(&members[0]);
    // A change of the members lets all nodes be elected again.
    members[0].ok(&["role", "mgt2", "nonvoting"]);
    members[0].ok(&["attrib", "n[1-12]", "custom.owner=ops"]);
    wait_until("every node has the same manager", PATIENCE, || managers(&members[2]) == spread);
    assert!(members[2].ok(&["rebalance"]).starts_with("nothing to move; mgt[1-3]: 4 nodes each"));
    members[2].refuses(&["rebalance", "nosuch"], 105);
}

#[test]
fn the_plan_counts_a_member_whose_drain_ended_a_moment_before() {
    // A pause must not cost a lease.
    let members = MEMBERS.map(|name| Plan::new(name).wan().start());
    assemble(&members);
    members[0].ok(&["node", "define", "n[1-12]", "collective.managercandidates=mgt[1-3]"]);
    members[0].ok(&["drain", "mgt3"]);
    members[0].ok(&["wait", "--managed", "--converged"]);
    members[0].pause();
    members[2].ok(&["node", "define", "idle[1-400]", "collective.managercandidates="]);
    members[2].ok(&["undrain", "mgt3"]);
    members[0].resume();

    let plan = members[0].json(&["rebalance", "--dry-run"]);

    assert_eq!(plan["members"].as_array().map(Vec::len), Some(3), "{plan}");
}

#[test]
fn rebalancing_returns_nodes_to_their_preferred_managers() {
    let members = three();
    members[0].ok(&[
        "node",
        "define",
        "n[1-3]",
        "collective.managercandidates=mgt2,mgt1",
        "collective.managerpolicy=ordered",
    ]);
    members[0].ok(&["node", "define", "n[4-6]", "collective.managercandidates=mgt[1-3]", "collective.manager=mgt2"]);
    let at_home = || manages(&members[0], "mgt2") == 6;
    wait_until("all are with their first choice", PATIENCE, at_home);
    members[0].ok(&["drain", "mgt2"]);
    wait_until("mgt2 is empty", PATIENCE, || {
        managers(&members[0]).iter().all(|(_, manager)| manager.as_deref().is_some_and(|manager| manager != "mgt2"))
    });
    members[0].ok(&["undrain", "mgt2"]);
    members[1].ok(&["rebalance", "n[1-5]"]);
    wait_until("the selected nodes are back", PATIENCE, || manages(&members[0], "mgt2") == 5);
    members[1].ok(&["rebalance"]);
    wait_until("all are back", PATIENCE, at_home);
}

#[test]
fn two_administrators_may_spread_the_nodes_at_once() {
    let members = three();
    members[0].ok(&["node", "define", "n[1-90]", "collective.managercandidates=mgt[1-3]"]);
    wait_until("all nodes are managed", PATIENCE, || {
        managers(&members[0]).iter().all(|(_, manager)| manager.is_some())
    });
    drain_each(&members);
    std::thread::scope(|scope| {
        let both =
            [&members[0], &members[1]].map(|member| scope.spawn(|| member.run(&["rebalance", "--at-a-time", "10"])));
        for output in both {
            let output = output.join().expect("the client ends");
            assert_eq!((output.code, output.stderr.as_str()), (0, ""), "{output:?}");
        }
    });
    for member in &members {
        wait_until("each member manages a third", PATIENCE, || MEMBERS.iter().all(|name| manages(member, name) == 30));
    }
}

#[test]
fn nodes_behind_one_bmc_have_one_manager_also_after_a_failover() {
    // A busy machine may not renew the shortest leases while nearly all nodes move.
    let mut members = three_on_lan();
    members[0].ok(&["node", "define", "b[1-24]"]);
    members[0].ok(&["wait", "--managed"]);
    let managers = |member: &TestMember| {
        let found = member.json(&["managers"]);
        let nodes = found["nodes"].as_array().expect("a list").iter();
        nodes.map(|node| node["manager"].as_str().map(str::to_owned)).collect::<std::collections::BTreeSet<_>>()
    };
    let only_manager = |member: &TestMember, other_than: &str| {
        wait_for("all have one manager", PATIENCE, || {
            let [manager] = Vec::from_iter(managers(member)).try_into().ok()?;
            manager.filter(|manager: &String| manager != other_than)
        })
    };
    assert!(managers(&members[0]).len() > 1);
    members[0].ok(&["attrib", "b[1-24]", "bmc=127.0.0.1", "hardwaremanagement.deviceid={n1}"]);
    let first = only_manager(&members[0], "");
    members[0].ok(&["rebalance"]);
    assert_eq!(managers(&members[0]).len(), 1);
    members.sort_by_key(|member| member.name() != first);
    members[0].kill();
    only_manager(&members[1], &first);
}
