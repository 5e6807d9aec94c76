//! Tests of membership changes: leaving, removal, rejoining, renaming, roles and keys.

use std::time::{Duration, Instant};

use crate::support::nodes::{define_nodes, managers, manages, taken_over};
use crate::support::test_member::{PATIENCE, Plan, TestMember, assemble, five_on_lan, settle, three, wait_until};

#[test]
fn a_member_deleted_while_offline_stops_and_reports_its_removal_on_return() {
    let mut members = three();
    define_nodes(&members);
    members[2].kill();
    wait_until("it is missed", PATIENCE, || members[0].run(&["show"]).stdout.contains("Offline collective members:"));

    let dry = members[0].ok(&["delete", "mgt3", "--dry-run"]);
    assert!(dry.contains("would be deleted"), "{dry}");
    assert!(dry.contains("mgt3 would be permanently removed from the collective; 2 voters would remain\n"), "{dry}");
    assert!(!dry.contains("--force"), "{dry}");
    let dry = members[0].ok(&["delete", "mgt2", "--dry-run"]);
    assert!(dry.contains("mgt2 is alive, so deleting it requires --force\n"), "{dry}");
    members[0].ok(&["delete", "mgt3"]);
    for member in &members[..2] {
        member.shows("Quorum: True\nLeader: mgt1\nActive collective members:\n    mgt2\n");
    }
    members[0].refuses(&["delete", "mgt3"], 105);

    // The deleted member returns with all its data, and is notified.
    members[2].start();
    wait_until("the deleted member knows", PATIENCE, || {
        members[2].status().is_some_and(|status| status["health"][0]["code"] == "removed")
    });
    assert!(members[2].run(&["show"]).stdout.starts_with("Quorum: False\n"));
    let refusal = members[2].refuses(&["attrib", "n1", "custom.x=1"], 106);
    assert!(refusal.contains("removed from the collective") && refusal.contains("collective invite mgt3"), "{refusal}");
    assert_eq!(manages(&members[2], "mgt3"), 0);
    assert!(members[2].log().contains("removed from the collective"));
    // Its data stays readable, and the others do not list it again.
    assert!(members[2].ok(&["node", "list", "--stale"]).contains("n12"));
    members[0].shows("Quorum: True\nLeader: mgt1\nActive collective members:\n    mgt2\n");

    // It stays removed after a restart. A new invitation lets it in again.
    members[2].kill();
    members[2].start();
    members[2].refuses(&["attrib", "n1", "custom.x=1"], 106);
    members[2].join(&members[0]);
    settle(&members.iter().collect::<Vec<_>>());
    members[2].ok(&["attrib", "n1", "custom.x=1"]);
}

#[test]
fn deleting_a_live_member_needs_confirmation_and_is_final_at_once() {
    let members = three();
    define_nodes(&members);
    let text = members[0].refuses(&["delete", "mgt2"], 107);
    assert!(text.contains("--force"), "{text}");
    members[1].shows("Quorum: True\nLeader: mgt1\nActive collective members:\n    mgt2\n    mgt3\n");

    members[0].ok(&["delete", "mgt2", "--force"]);

    wait_until("it is told at once", Duration::from_secs(5), || {
        members[1].status().is_some_and(|status| status["health"][0]["code"] == "removed")
    });
    members[1].refuses(&["attrib", "n1", "custom.x=1"], 106);
    members[1].refuses(&["invite", "mgt9"], 106);
    taken_over(&members[0], "mgt2", Instant::now());
    members[0].shows("Quorum: True\nLeader: mgt1\nActive collective members:\n    mgt3\n");
    // A member can delete neither itself nor an unknown member.
    members[0].refuses(&["delete", "mgt1", "--force"], 64);
    members[0].refuses(&["delete", "mgt8"], 105);
}

#[test]
fn a_member_that_leaves_hands_over_and_is_gone() {
    let members = three();
    define_nodes(&members);

    members[1].ok(&["leave"]);

    for member in [&members[0], &members[2]] {
        member.shows("Quorum: True\nLeader: mgt1\nActive collective members:\n    mgt3\n");
        taken_over(member, "mgt2", Instant::now());
    }
    members[1].refuses(&["attrib", "n1", "custom.x=1"], 106);
    let status = members[1].ok(&["status"]);
    assert!(status.starts_with("! this member has left the collective; "), "{status}");
    assert_eq!(status.matches("collective invite mgt2").count(), 1, "{status}");
    members[0].ok(&["attrib", "n1", "custom.x=1"]);
    let lonely = TestMember::on_loopback("mgt7");
    lonely.refuses(&["leave"], 64);
}

/// Returns loopback addresses that were free a moment ago.
fn free_addresses<const N: usize>() -> [String; N] {
    let sockets = [(); N].map(|()| std::net::UdpSocket::bind("127.0.0.1:0").expect("a free port"));
    sockets.map(|socket| socket.local_addr().expect("a bound socket").to_string())
}

#[test]
fn members_whose_ports_the_system_chose_find_one_another_after_they_restart_together() {
    let mut members = three();
    members.iter_mut().for_each(TestMember::kill);
    members.iter_mut().for_each(TestMember::launch);
    settle(&members.iter().collect::<Vec<_>>());
}

#[test]
fn members_that_all_moved_at_once_find_one_another_at_their_seeds() {
    let there = free_addresses::<3>();
    let nowhere = std::path::Path::new("/nonexistent/token");
    let mut members = ["mgt1", "mgt2", "mgt3"].map(|name| Plan::new(name).seeded(&there.join(","), nowhere).start());
    assemble(&members);
    for member in &mut members {
        member.stop();
    }

    let mut there = there.iter();
    let mut members = members.map(|member| member.moved_to(there.next().expect("one for each")));
    members.iter_mut().for_each(TestMember::start);

    for member in &members {
        let took = wait_until("quorum is back", Duration::from_secs(20), || member.run(&["quorum"]).code == 0);
        assert!(took < Duration::from_secs(20));
    }
    settle(&members.iter().collect::<Vec<_>>());
}

#[test]
fn one_manual_address_reconnects_all_members_and_persists() {
    let mut members = three();
    for member in &mut members {
        member.stop();
    }
    let there = free_addresses::<3>();
    let mut next = there.iter();
    let mut members = members.map(|member| member.moved_to(next.next().expect("one for each")));
    members.iter_mut().for_each(TestMember::start);
    assert_eq!(members[0].run(&["quorum"]).code, 1, "nobody knows where anybody is");

    // The address is stored while the other member is away.
    members[1].stop();
    assert_eq!([(); 2].map(|()| members[0].json(&["address", "mgt2", &there[1]])["changed"].clone()), [true, false]);
    members[0].stop();
    members[0].start();
    members[1].start();
    wait_until("two are a majority", Duration::from_secs(20), || members[0].run(&["quorum"]).code == 0);
    // A member that is found passes on the addresses of the others.
    let output = members[2].run(&["address", "mgt1", &there[0]]);
    assert!(output.stderr.contains("mgt1 is reachable"), "{}", output.stderr);
    settle(&members.iter().collect::<Vec<_>>());

    let text = members[0].refuses(&["address", "mgt2", "not a place"], 65);
    assert!(text.contains("collective address mgt2"), "{text}");
    members[0].refuses(&["address", "mgt1", "10.0.0.1"], 64);
    members[0].refuses(&["address", "mgt8", "10.0.0.1"], 105);
}

#[test]
fn renaming_a_member_updates_references_to_it() {
    let members = three();
    members[0].ok(&["node", "define", "n[1-2]", "collective.manager=mgt3"]);
    members[0].ok(&["node", "define", "n3", "collective.managercandidates=mgt3,mgt1"]);
    members[0].ok(&["node", "define", "n4", "collective.managercandidates=mgt[2-3]"]);

    let renamed = members[0].run(&["rename", "mgt3", "rome"]);

    assert!(renamed.stderr.contains("of n4 is now mgt2,rome"), "{renamed:?}");
    renamed.good();
    members[1].shows("Quorum: True\nLeader: mgt1\nActive collective members:\n    mgt2\n    rome\n");
    assert_eq!(members[0].attribute("n1", "collective.manager").as_deref(), Some("rome"));
    assert_eq!(members[0].attribute("n3", "collective.managercandidates").as_deref(), Some("rome,mgt1"));
    wait_until("it manages its nodes under its new name", PATIENCE, || {
        managers(&members[2]).iter().filter(|(_, manager)| manager.as_deref() == Some("rome")).count() >= 2
    });
    members[0].refuses(&["rename", "rome", "mgt2"], 108);
    members[0].refuses(&["rename", "mgt3", "mgt9"], 105);
}

#[test]
fn existing_state_is_reported_and_not_recreated() {
    let [one, two] = ["mgt1", "mgt2"].map(TestMember::on_loopback);
    let key = two.member("mgt2")["fingerprint"].clone();
    assert!(two.ok(&["init"]).contains("mgt2 is already initialized"));
    assert!(two.ok(&["gencert"]).contains("already"));
    assert_eq!(two.member("mgt2")["fingerprint"], key);

    two.join(&one);
    let key = two.member("mgt2")["fingerprint"].clone();
    let text = two.refuses(&["gencert"], 107);
    assert!(text.contains("--rotate"), "{text}");
    assert!(one.run(&["init", "--name", "rome"]).stderr.contains("collective rename mgt1 rome"));
    assert_eq!(one.member("mgt2")["fingerprint"], key);
}

#[test]
fn a_nonvoting_member_gets_a_vote_only_by_an_explicit_command() {
    let one = TestMember::on_loopback("mgt1");
    let two = Plan::new("mgt2").prepare();
    let mut daemon = two.daemon().arg("--no-volunteer").stderr(std::process::Stdio::null()).spawn().expect("it starts");
    wait_until("it answers", PATIENCE, || two.run(&["show"]).code == 0);

    two.join(&one);
    wait_until("it is told that it gets no vote", PATIENCE, || one.member("mgt2")["role"] == "nonvoting");
    assert_eq!(one.json(&["status"])["quorum"]["expected"], 1);
    one.ok(&["role", "mgt2", "voter"]);
    wait_until("it votes by order", PATIENCE, || one.json(&["status"])["quorum"]["expected"] == 2);

    daemon.kill().and_then(|()| daemon.wait()).expect("our own child ends");
}

#[test]
fn roles_change_one_vote_at_a_time() {
    let members = three();
    assert_eq!(members[0].json(&["status"])["quorum"]["expected"], 3);

    members[1].ok(&["role", "mgt3", "nonvoting"]);
    for member in &members {
        wait_until("two votes are left", PATIENCE, || {
            member.status().is_some_and(|status| status["quorum"]["expected"] == 2)
        });
    }
    members[0].shows("Quorum: True\nLeader: mgt1\nActive collective members:\n    mgt2\n    mgt3 (nonvoting)\n");

    members[0].ok(&["role", "mgt3", "voter"]);
    for member in &members {
        wait_until("three votes again", PATIENCE, || {
            member.status().is_some_and(|status| status["quorum"]["expected"] == 3 && status["quorum"]["votes"] == 3)
        });
    }
    members[0].refuses(&["role", "mgt8", "voter"], 105);
    members[0].refuses(&["role", "mgt3", "king"], 64);
}

#[test]
fn drained_members_keep_no_node_and_undrained_ones_may_take_them() {
    let members = three();
    define_nodes(&members);
    members[0].ok(&["drain", "mgt2"]);
    for member in &members {
        wait_until("mgt2 is empty and every node is managed", PATIENCE, || {
            let managers = managers(member);
            managers.iter().all(|(_, manager)| manager.as_deref().is_some_and(|name| name != "mgt2"))
        });
    }

    members[2].ok(&["undrain", "mgt2"]);
    wait_until("mgt2 no longer drains", PATIENCE, || members[0].member("mgt2")["draining"] == false);
    members[0].ok(&["move", "n1", "--to", "mgt2"]);
    for member in &members {
        wait_until("n1 is where it was sent", PATIENCE, || {
            managers(member).contains(&("n1".into(), Some("mgt2".into())))
        });
    }
    members[0].refuses(&["move", "n1", "--to", "mgt8"], 105);
}

#[test]
fn a_member_that_returns_at_another_address_keeps_its_identity_and_role() {
    let mut members = ["mgt1", "mgt2", "mgt3"].map(TestMember::on_loopback);
    members[1].join(&members[0]);
    members[2].join_with(&members[0], "--nonvoting");
    settle(&members.iter().collect::<Vec<_>>());
    members[0].ok(&["node", "define", "n1"]);
    let before = members[0].member("mgt3");

    members[2].kill();
    members[0].ok(&["attrib", "n1", "custom.x=1"]);
    members[2].start_elsewhere();

    settle(&members.iter().collect::<Vec<_>>());
    members[2].sees("n1", "custom.x", "1");
    let after = members[0].member("mgt3");
    assert_ne!(before["address"], after["address"], "the address is another");
    for same in ["role", "votes", "fingerprint", "name"] {
        assert_eq!(before[same], after[same], "{same}");
    }
    assert_eq!(after["role"], "nonvoting");
    assert_eq!(members[0].json(&["status"])["quorum"]["expected"], 2);

    // The same for a voter.
    let before = members[0].member("mgt2");
    members[1].kill();
    members[1].start_elsewhere();
    settle(&members.iter().collect::<Vec<_>>());
    let after = members[0].member("mgt2");
    assert_ne!(before["address"], after["address"], "the address is another");
    assert_eq!((&before["fingerprint"], "voter"), (&after["fingerprint"], after["role"].as_str().unwrap_or("")));
}

#[test]
fn all_members_may_return_at_other_addresses_one_after_the_other() {
    let mut members = three();
    members[0].ok(&["node", "define", "n1"]);
    for round in 0..3 {
        members[round].kill();
        members[round].start_elsewhere();
        settle(&members.iter().collect::<Vec<_>>());
        members[round].ok(&["attrib", "n1", &format!("custom.round{round}=1")]);
    }
    for member in &members {
        member.sees("n1", "custom.round0", "1");
        member.sees("n1", "custom.round2", "1");
    }
}

#[test]
fn gencert_on_a_live_member_rotates_its_key_and_evicts_nobody() {
    let mut members = three();
    members[0].ok(&["node", "define", "n1"]);
    let before = members[0].member("mgt2")["fingerprint"].clone();

    let output = members[1].run(&["gencert"]);
    // Confluent's command, used on a member of a collective: it rotates the key and never removes the member.
    let output = if output.code == 0 { output } else { members[1].run(&["gencert", "--rotate"]) };
    assert!(output.clone().good().contains("Certificate generated successfully"), "{output:?}");
    // Whatever the answer to a repeated request, the new key stays the same.
    let _ = members[1].run(&["gencert", "--rotate"]);

    wait_until("the others accept the new key only", PATIENCE, || members[0].member("mgt2")["fingerprint"] != before);
    settle(&members.iter().collect::<Vec<_>>());
    // The second rotation may still interrupt the links.
    wait_until("a write succeeds", PATIENCE, || members[1].run(&["attrib", "n1", "custom.x=1"]).code == 0);
    members[2].sees("n1", "custom.x", "1");

    // The new key survives a restart.
    members[1].kill();
    members[1].start();
    settle(&members.iter().collect::<Vec<_>>());
    members[1].ok(&["attrib", "n1", "custom.x=2"]);
}

#[test]
fn nodes_do_not_fail_back_when_their_former_manager_returns() {
    let mut members = three();
    define_nodes(&members);
    members[0].kill();
    taken_over(&members[1], "mgt1", Instant::now());
    let after_failover = managers(&members[1]);
    members[0].start();
    settle(&members.iter().collect::<Vec<_>>());

    // If it took nodes back, it would do so within a few lease renewals.
    let returned = Instant::now();
    wait_until("three lease times pass", PATIENCE, || {
        assert_eq!(managers(&members[1]), after_failover);
        returned.elapsed() > Duration::from_secs(3)
    });
    wait_until("the old manager agrees", PATIENCE, || managers(&members[0]) == after_failover);

    // An administrator can still move nodes.
    members[0].ok(&["attrib", "n1", "collective.manager=mgt1"]);
    wait_until("n1 moves to the manager that is preferred", PATIENCE, || {
        managers(&members[2]).contains(&("n1".into(), Some("mgt1".into())))
    });
}

#[test]
fn an_unknown_manager_candidate_does_not_block_failover() {
    let mut members = three();
    let output = members[0].run(&["node", "define", "n[1-6]", "collective.managercandidates=mgt9,mgt1,mgt2"]);
    if output.code != 0 {
        // The name is refused at once, and nothing is stored. A member that is deleted later leads to the same
        // situation.
        output.refused(105);
        let spare = TestMember::on_loopback("mgt9");
        spare.join(&members[0]);
        members[0].ok(&["node", "define", "n[1-6]", "collective.managercandidates=mgt9,mgt1,mgt2"]);
        members[0].ok(&["delete", "mgt9", "--force"]);
    }
    wait_until("every node is managed", PATIENCE, || {
        let managers = managers(&members[1]);
        managers.len() == 6 && managers.iter().all(|(_, manager)| matches!(manager.as_deref(), Some("mgt1" | "mgt2")))
    });

    members[0].kill();

    // The other candidate takes over every node, since mgt3 is no candidate.
    wait_until("failover is not stopped by the bad name", PATIENCE, || {
        managers(&members[1]).iter().all(|(_, manager)| manager.as_deref() == Some("mgt2"))
    });
    let why = members[1].ok(&["managers", "n1", "--why"]);
    assert!(why.contains("mgt9"), "{why}");
}

#[test]
fn a_resumed_member_does_not_use_leases_that_expired_while_it_was_paused() {
    let members = three();
    define_nodes(&members);

    members[0].pause();
    taken_over(&members[1], "mgt1", Instant::now());
    members[1].ok(&["attrib", "n1", "custom.meanwhile=1"]);
    members[0].resume();

    // Its first answer after the pause already shows that its nodes were taken over.
    assert_eq!(manages(&members[0], "mgt1"), 0);
    settle(&members.iter().collect::<Vec<_>>());
    members[0].sees("n1", "custom.meanwhile", "1");
    members[0].ok(&["attrib", "n1", "custom.after=1"]);
}

#[test]
fn a_restarted_collective_of_one_has_its_data() {
    let mut member = TestMember::on_loopback("mgt1");
    member.ok(&["node", "define", "n[1-3]", "custom.x=1"]);
    member.kill();
    member.start();
    wait_until("it writes again", PATIENCE, || member.run(&["attrib", "n1", "custom.y=2"]).code == 0);
    assert_eq!(member.stop(), 0);
    assert!(!member.socket().exists(), "a clean stop takes its sockets away");
    member.start();
    member.sees("n1", "custom.y", "2");
    assert_eq!(member.attribute("n3", "custom.x").as_deref(), Some("1"));
}

#[test]
fn a_dead_member_is_replaced_by_inviting_its_name_again() {
    let mut members = three();
    members[0].ok(&["node", "define", "n1"]);
    members[2].kill();
    let reason = "mgt3 is unreachable: 127.0.0.1:";
    wait_until("the others say why there is no link", PATIENCE, || {
        members[..2].iter().any(|member| member.log().contains(reason))
    });
    wait_until("it is missed", PATIENCE, || members[0].run(&["show"]).stdout.contains("Offline collective members:"));

    // A new machine with the old name.
    let new = Plan::new("mgt3").start();
    new.join(&members[1]);

    settle(&[&members[0], &members[1], &new]);
    new.ok(&["attrib", "n1", "custom.x=1"]);
    members[0].sees("n1", "custom.x", "1");
    // The old machine, switched on again, is no longer a member.
    members[2].start();
    wait_until("the old one knows", PATIENCE, || members[2].run(&["attrib", "n1", "custom.x=2"]).code == 106);
    members[0].shows("Quorum: True\nLeader: mgt1\nActive collective members:\n    mgt2\n    mgt3\n");
}

#[test]
fn five_members_keep_quorum_after_two_failures_but_not_after_three() {
    let mut members = five_on_lan();
    members[0].ok(&["node", "define", "n1"]);
    assert_eq!(members[0].run(&["quorum", "--without", "mgt[1-2]"]).code, 0);
    assert_eq!(members[0].run(&["quorum", "--without", "mgt[1-3]"]).code, 1);

    members[0].kill();
    members[1].kill();

    wait_until("three of five write", PATIENCE, || members[2].run(&["attrib", "n1", "custom.x=1"]).code == 0);
    members[3].shows(
        "Quorum: True\nLeader: mgt3\nActive collective members:\n    mgt4\n    mgt5\n\
         Offline collective members:\n    mgt1\n    mgt2\n",
    );
    members[2].kill();
    wait_until("two of five do not", PATIENCE, || members[3].run(&["attrib", "n1", "custom.x=2"]).code == 106);
}

/// Returns the voters that a member sees.
fn voters(member: &TestMember) -> Vec<String> {
    let report = member.request(&serde_json::json!({"request": "quorum"}));
    let voters = report["voters"].as_array().into_iter().flatten();
    voters.filter_map(|voter| voter["member"].as_str().map(str::to_owned)).collect()
}

#[test]
fn the_voter_count_matches_its_target_and_a_dead_voter_is_replaced() {
    let mut members = ["mgt1", "mgt2", "mgt3", "mgt4", "mgt5"].map(TestMember::on_loopback);
    for member in &members[1..4] {
        member.join(&members[0]);
    }
    // A member that was invited as nonvoting never gets a vote.
    members[4].join_with(&members[0], "-n");
    wait_until("four vote", PATIENCE, || voters(&members[0]).len() == 4);

    let printed = members[1].ok(&["voters", "--ideal", "3", "--replace-after", "1s"]);
    assert!(printed.starts_with("the target is 3 voters; a failed voter is replaced after 1 s"), "{printed}");
    wait_until("three vote", PATIENCE, || voters(&members[2]) == ["mgt1", "mgt2", "mgt3"]);
    let printed = members[3].ok(&["voters"]);
    assert!(printed.contains("mgt4 is eligible for a vote") && printed.contains("mgt5 has no vote"), "{printed}");
    members[3].shows(
        "Quorum: True\nLeader: mgt1\nActive collective members:\n    mgt2\n    mgt3\n    mgt4 \
        (nonvoting)\n    mgt5 (nonvoting)\n",
    );

    members[1].kill();

    wait_until("the dead one is replaced", PATIENCE, || voters(&members[0]) == ["mgt1", "mgt3", "mgt4"]);
    members[1].start();
    wait_until("it is back without a vote", PATIENCE, || {
        members[1].run(&["voters"]).stdout.contains("mgt2 is eligible for a vote")
    });
    members[0].ok(&["voters", "--ideal", "0"]);
    wait_until("everyone has its vote back but who never had one", PATIENCE, || {
        voters(&members[4]) == ["mgt1", "mgt2", "mgt3", "mgt4"]
    });
}

#[test]
fn a_role_that_was_given_to_a_member_on_standby_stays() {
    let members = five_on_lan();
    members[0].ok(&["voters", "--ideal", "3"]);
    wait_until("three vote", PATIENCE, || voters(&members[0]) == ["mgt1", "mgt2", "mgt3"]);

    assert_eq!(members[0].ok(&["role", "mgt5", "nonvoting"]), "mgt5 is nonvoting now\n");
    let printed = members[0].ok(&["voters"]);
    assert!(printed.contains("mgt4 is eligible for a vote") && printed.contains("mgt5 has no vote"), "{printed}");

    members[0].ok(&["role", "mgt4", "witness"]);
    wait_until("it votes in place of another", PATIENCE, || voters(&members[0]) == ["mgt1", "mgt2", "mgt4"]);
    assert_eq!(members[0].member("mgt4")["role"], "witness");
}
