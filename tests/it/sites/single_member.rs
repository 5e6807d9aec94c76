//! Tests of a site with a single member: accepting its risk, its outage in the audit log, and the resync afterwards.

use crate::support::socket_http::get;
use crate::support::test_member::{PATIENCE, Plan, TestMember, assemble, wait_until};

/// Starts three members in one subnet, two of which listen on several addresses, and one member in another subnet.
fn head_office_and_branch() -> [TestMember; 4] {
    let members = [
        ("mgt1", "127.0.1.1:0,127.0.1.11:0"),
        ("mgt2", "127.0.1.2:0,127.0.1.12:0"),
        ("mgt3", "127.0.1.3:0"),
        ("leeds1", "127.0.2.1:0"),
    ];
    let servers = members.map(|(name, listen)| Plan::new(name).listening(listen).start());
    assemble(&servers);
    servers
}

#[test]
fn a_branch_gives_up_its_vote_and_its_outage_is_logged() {
    let mut members = head_office_and_branch();
    let addresses = members[2].json(&["members", "mgt1"])["members"][0]["addresses"].to_string();
    assert!(addresses.contains("127.0.1.1:") && addresses.contains("127.0.1.11:"), "{addresses}");
    assert!(members[0].ok(&["status"]).contains("collective role leeds1 nonvoting"));
    members[0].ok(&["role", "leeds1", "nonvoting"]);
    let voters = members[0].run(&["voters"]);
    assert!(voters.stdout.contains("leeds1 has no vote\n"), "{voters:?}");
    assert!(voters.stderr.contains("leeds1 has no vote because its role is nonvoting"), "{voters:?}");

    members[0].ok(&["group", "define", "leeds", "collective.managercandidates=leeds1", "location.rack=L1"]);
    members[0].ok(&[
        "node",
        "define",
        "lds[1-2]",
        "groups=leeds",
        "bmc=10.0.1.{n1}",
        "net.eth0.ipv4_address=10.0.2.{n1}",
    ]);
    members[0].ok(&["wait", "--managed", "--converged"]);
    let status_has = |texts: [&str; 2]| {
        wait_until(texts[0], PATIENCE, || texts.iter().all(|text| members[0].ok(&["status"]).contains(text)));
    };
    status_has(["can lose 0 more", "2 nodes have no standby manager (leeds1)"]);
    members[0].ok(&["attrib", "--group", "leeds", "collective.singlemanager=true"]);
    status_has(["can lose 1 more", "2 of 2 nodes managed"]);
    assert_eq!(members[0].json(&["status"])["tolerance"]["accepted"][0]["members"][0], "leeds1");

    let wide = members[0].ok(&["node", "list", "lds2", "-o", "wide"]);
    let rows: Vec<_> = wide.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect();
    assert_eq!(rows, ["NODE RACK ADDRESS BMC GROUPS MANAGER", "lds2 L1 10.0.2.2 10.0.1.2 leeds leeds1"]);
    assert_eq!(members[0].ok(&["node", "list", "-o", "wide", "-d", ","]), "lds1,lds2\n");
    let chosen = members[0].json(&["node", "list", "lds1", "--columns", "rack,serial"]);
    assert_eq!(chosen["nodes"], serde_json::json!([{"node": "lds1", "rack": "L1", "serial": null}]));

    members[3].kill();
    wait_until("the outage is logged", PATIENCE, || {
        members[0].ok(&["log", "lds1"]).contains("no manager (last managed by leeds1)")
            && members[0].ok(&["log"]).contains("leeds1 is unreachable")
    });
    let summary = members[0].ok(&["log", "--summary"]);
    assert!(summary.starts_with("Broken now:\n  WARNING "), "the root cause comes first: {summary}");
    assert!(summary.contains("\n  CRITICAL") && summary.contains("Outages:\n"), "{summary}");
    members[0].ok(&["attrib", "lds[1-2]", "info.note=missed", "custom.owner=ops"]);

    members[3].start();
    wait_until("the recovery is logged", PATIENCE, || members[1].ok(&["log", "lds1"]).contains("recovery lds1"));
    assert_eq!(members[1].ok(&["log", "lds1"]).matches("outage lds1").count(), 1);
    let summary = members[1].json(&["log", "--summary", "-n", "1", "lds1"]);
    let commands: Vec<_> = summary["outages"].as_array().into_iter().flatten().map(|line| &line["command"]).collect();
    assert_eq!(commands, ["outage", "recovery"]);
    wait_until("the resync is counted", PATIENCE, || {
        get(&members[3], "/metrics").contains("collective_resync_values_changed_total 4\n")
    });
    let events = members[3].json(&["events"]);
    let events = events["events"].as_array().expect("a list");
    assert_eq!(events.iter().filter_map(|event| event["values_changed"].as_u64()).sum::<u64>(), 4);
}

#[test]
fn draining_the_last_member_outside_a_site_asks_for_confirmation() {
    let members = ["mgt1", "leeds1"].map(TestMember::on_loopback);
    assemble(&members);
    members[0].ok(&["node", "define", "n[1-2],lds1"]);
    members[0].ok(&["site", "add", "leeds", "--members", "leeds1", "--nodes", "lds[1-9]"]);
    wait_until("each has its nodes", PATIENCE, || {
        members[0].member("mgt1")["manages"] == 2 && members[0].member("leeds1")["manages"] == 1
    });
    let (_, declined) = crate::support::commands::at_terminal(&members[0], "drain mgt1", "n\n");
    assert!(declined.contains("No member would be left to manage 2 nodes"), "{declined:?}");
}

#[test]
fn a_new_site_owns_a_node_that_was_renamed_into_its_noderange() {
    let member = TestMember::on_loopback("mgt1");
    member.ok(&["node", "define", "a1,a2,a3"]);
    member.ok(&["node", "remove", "a3", "--yes"]);
    member.ok(&["node", "rename", "a1", "a3"]);
    member.ok(&["node", "rename", "a2", "a4"]);
    member.ok(&["site", "add", "north", "--members", "mgt1", "--nodes", "a[1-9]"]);
    for (name, to, next) in [("a3", "a5", "a6"), ("a4", "a7", "a8")] {
        member.ok(&["node", "rename", name, to]);
        member.ok(&["node", "define", name]);
        assert_eq!(member.run(&["node", "rename", name, "outside"]).code, 65, "the new {name} belongs to the site");
        member.ok(&["node", "rename", name, next]);
    }
}

#[test]
fn no_node_is_renamed_if_one_would_cross_the_boundary_of_a_site() {
    let member = TestMember::on_loopback("mgt1");
    member.ok(&["node", "define", "a[1-2],b[1-2]"]);
    member.ok(&["site", "add", "north", "--members", "mgt1", "--nodes", "a[1-9],b9"]);
    for (nodes, to, name) in [("a[1-2]", "a{n1+8}", "a10"), ("b[1-2]", "b{n1+7}", "b9")] {
        let refused = member.run(&["node", "rename", nodes, to, "--yes"]);
        assert!(refused.code == 65 && [name, "site north"].iter().all(|it| refused.stderr.contains(it)), "{refused:?}");
    }
    assert_eq!(
        member.ok(&["range", "expand", "everything"]).split_whitespace().collect::<Vec<_>>(),
        ["a1", "a2", "b1", "b2"]
    );
    member.ok(&["node", "rename", "a[1-2]", "a{n1+7}", "--yes"]);
}
