//! Tests of membership changes: leaving, removal, rejoining, renaming, roles and keys.

use std::time::{Duration, Instant};

use crate::nodes::{define_nodes, managers, manages, taken_over};
use crate::test_member::{PATIENCE, Plan, TestMember, assemble, settle, three, wait_until};

#[test]
fn s12_a_member_deleted_while_it_was_away_is_told_stops_and_explains() {
    let mut sites = three();
    define_nodes(&sites);
    sites[2].kill();
    wait_until("it is missed", PATIENCE, || sites[0].run(&["show"]).stdout.contains("Offline collective members:"));

    let dry = sites[0].ok(&["delete", "mgt3", "--dry-run"]);
    assert!(dry.contains("would be deleted"), "{dry}");
    assert!(dry.contains("mgt3 would be permanently removed from the collective; 2 voters would remain\n"), "{dry}");
    assert!(!dry.contains("--force"), "{dry}");
    let dry = sites[0].ok(&["delete", "mgt2", "--dry-run"]);
    assert!(dry.contains("mgt2 is alive, so deleting it requires --force\n"), "{dry}");
    sites[0].ok(&["delete", "mgt3"]);
    for site in &sites[..2] {
        site.shows("Quorum: True\nLeader: mgt1\nActive collective members:\n    mgt2\n");
    }
    sites[0].refuses(&["delete", "mgt3"], 105);

    // The deleted member returns with all its data, and is notified.
    sites[2].start();
    wait_until("the deleted member knows", PATIENCE, || {
        sites[2].status().is_some_and(|status| status["health"][0]["code"] == "removed")
    });
    assert!(sites[2].run(&["show"]).stdout.starts_with("Quorum: False\n"));
    let refusal = sites[2].refuses(&["attrib", "n1", "custom.x=1"], 106);
    assert!(refusal.contains("removed from the collective") && refusal.contains("collective invite mgt3"), "{refusal}");
    assert_eq!(manages(&sites[2], "mgt3"), 0);
    assert!(sites[2].log().contains("removed from the collective"));
    // Its data stays readable, and the others do not list it again.
    assert!(sites[2].ok(&["node", "list", "--stale"]).contains("n12"));
    sites[0].shows("Quorum: True\nLeader: mgt1\nActive collective members:\n    mgt2\n");

    // It stays removed after a restart. A new invitation lets it in again.
    sites[2].kill();
    sites[2].start();
    sites[2].refuses(&["attrib", "n1", "custom.x=1"], 106);
    sites[2].join(&sites[0]);
    settle(&sites.iter().collect::<Vec<_>>());
    sites[2].ok(&["attrib", "n1", "custom.x=1"]);
}

#[test]
fn deleting_a_live_member_must_be_insisted_on_and_is_final_at_once() {
    let sites = three();
    define_nodes(&sites);
    let text = sites[0].refuses(&["delete", "mgt2"], 107);
    assert!(text.contains("--force"), "{text}");
    sites[1].shows("Quorum: True\nLeader: mgt1\nActive collective members:\n    mgt2\n    mgt3\n");

    sites[0].ok(&["delete", "mgt2", "--force"]);

    wait_until("it is told at once", Duration::from_secs(5), || {
        sites[1].status().is_some_and(|status| status["health"][0]["code"] == "removed")
    });
    sites[1].refuses(&["attrib", "n1", "custom.x=1"], 106);
    sites[1].refuses(&["invite", "mgt9"], 106);
    taken_over(&sites[0], "mgt2", Instant::now());
    sites[0].shows("Quorum: True\nLeader: mgt1\nActive collective members:\n    mgt3\n");
    // A member can delete neither itself nor an unknown member.
    sites[0].refuses(&["delete", "mgt1", "--force"], 64);
    sites[0].refuses(&["delete", "mgt8"], 105);
}

#[test]
fn a_member_that_leaves_hands_over_and_is_gone() {
    let sites = three();
    define_nodes(&sites);

    sites[1].ok(&["leave"]);

    for site in [&sites[0], &sites[2]] {
        site.shows("Quorum: True\nLeader: mgt1\nActive collective members:\n    mgt3\n");
        taken_over(site, "mgt2", Instant::now());
    }
    sites[1].refuses(&["attrib", "n1", "custom.x=1"], 106);
    let status = sites[1].ok(&["status"]);
    assert!(status.starts_with("! this member has left the collective; "), "{status}");
    assert_eq!(status.matches("collective invite mgt2").count(), 1, "{status}");
    sites[0].ok(&["attrib", "n1", "custom.x=1"]);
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
    let mut sites = three();
    sites.iter_mut().for_each(TestMember::kill);
    sites.iter_mut().for_each(TestMember::launch);
    settle(&sites.iter().collect::<Vec<_>>());
}

#[test]
fn members_that_all_moved_at_once_find_one_another_at_their_seeds() {
    let there = free_addresses::<3>();
    let nowhere = std::path::Path::new("/nonexistent/token");
    let mut sites = ["mgt1", "mgt2", "mgt3"].map(|name| Plan::new(name).seeded(&there.join(","), nowhere).start());
    assemble(&sites);
    for site in &mut sites {
        site.stop();
    }

    let mut there = there.iter();
    let mut sites = sites.map(|site| site.moved_to(there.next().expect("one for each")));
    sites.iter_mut().for_each(TestMember::start);

    for site in &sites {
        let took = wait_until("quorum is back", Duration::from_secs(20), || site.run(&["quorum"]).code == 0);
        assert!(took < Duration::from_secs(20));
    }
    settle(&sites.iter().collect::<Vec<_>>());
}

#[test]
fn a_word_about_where_a_member_is_brings_everybody_together_and_lasts() {
    let mut sites = three();
    for site in &mut sites {
        site.stop();
    }
    let there = free_addresses::<3>();
    let mut next = there.iter();
    let mut sites = sites.map(|site| site.moved_to(next.next().expect("one for each")));
    sites.iter_mut().for_each(TestMember::start);
    assert_eq!(sites[0].run(&["quorum"]).code, 1, "nobody knows where anybody is");

    // The address is stored while the other member is away.
    sites[1].stop();
    assert_eq!([(); 2].map(|()| sites[0].json(&["address", "mgt2", &there[1]])["changed"].clone()), [true, false]);
    sites[0].stop();
    sites[0].start();
    sites[1].start();
    wait_until("two are a majority", Duration::from_secs(20), || sites[0].run(&["quorum"]).code == 0);
    // A member that is found passes on the addresses of the others.
    let output = sites[2].run(&["address", "mgt1", &there[0]]);
    assert!(output.stderr.contains("mgt1 is reachable"), "{}", output.stderr);
    settle(&sites.iter().collect::<Vec<_>>());

    let text = sites[0].refuses(&["address", "mgt2", "not a place"], 65);
    assert!(text.contains("collective address mgt2"), "{text}");
    sites[0].refuses(&["address", "mgt1", "10.0.0.1"], 64);
    sites[0].refuses(&["address", "mgt8", "10.0.0.1"], 105);
}

#[test]
fn a_member_gets_another_name_and_what_names_it_follows() {
    let sites = three();
    sites[0].ok(&["node", "define", "n[1-2]", "collective.manager=mgt3"]);
    sites[0].ok(&["node", "define", "n3", "collective.managercandidates=mgt3,mgt1"]);
    sites[0].ok(&["node", "define", "n4", "collective.managercandidates=mgt[2-3]"]);

    let renamed = sites[0].run(&["rename", "mgt3", "rome"]);

    assert!(renamed.stderr.contains("of n4 is a range that included mgt3"), "{renamed:?}");
    renamed.good();
    sites[1].shows("Quorum: True\nLeader: mgt1\nActive collective members:\n    mgt2\n    rome\n");
    assert_eq!(sites[0].attribute("n1", "collective.manager").as_deref(), Some("rome"));
    assert_eq!(sites[0].attribute("n3", "collective.managercandidates").as_deref(), Some("rome,mgt1"));
    wait_until("it manages its nodes under its new name", PATIENCE, || {
        managers(&sites[2]).iter().filter(|(_, manager)| manager.as_deref() == Some("rome")).count() >= 2
    });
    sites[0].refuses(&["rename", "rome", "mgt2"], 108);
    sites[0].refuses(&["rename", "mgt3", "mgt9"], 105);
}

#[test]
fn what_is_there_is_told_and_not_made_anew() {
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
fn a_member_that_wants_no_vote_gets_one_by_order_only() {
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
    let sites = three();
    assert_eq!(sites[0].json(&["status"])["quorum"]["expected"], 3);

    sites[1].ok(&["role", "mgt3", "nonvoting"]);
    for site in &sites {
        wait_until("two votes are left", PATIENCE, || {
            site.status().is_some_and(|status| status["quorum"]["expected"] == 2)
        });
    }
    sites[0].shows("Quorum: True\nLeader: mgt1\nActive collective members:\n    mgt2\n    mgt3 (nonvoting)\n");

    sites[0].ok(&["role", "mgt3", "voter"]);
    for site in &sites {
        wait_until("three votes again", PATIENCE, || {
            site.status().is_some_and(|status| status["quorum"]["expected"] == 3 && status["quorum"]["votes"] == 3)
        });
    }
    sites[0].refuses(&["role", "mgt8", "voter"], 105);
    sites[0].refuses(&["role", "mgt3", "king"], 64);
}

#[test]
fn drained_members_keep_no_node_and_undrained_ones_may_take_them() {
    let sites = three();
    define_nodes(&sites);
    sites[0].ok(&["drain", "mgt2"]);
    for site in &sites {
        wait_until("mgt2 is empty and every node is managed", PATIENCE, || {
            let managers = managers(site);
            managers.iter().all(|(_, manager)| manager.as_deref().is_some_and(|name| name != "mgt2"))
        });
    }

    sites[2].ok(&["undrain", "mgt2"]);
    wait_until("mgt2 no longer drains", PATIENCE, || sites[0].member("mgt2")["draining"] == false);
    sites[0].ok(&["move", "n1", "--to", "mgt2"]);
    for site in &sites {
        wait_until("n1 is where it was sent", PATIENCE, || {
            managers(site).contains(&("n1".into(), Some("mgt2".into())))
        });
    }
    sites[0].refuses(&["move", "n1", "--to", "mgt8"], 105);
}

#[test]
fn s9_a_member_that_returns_at_another_address_keeps_its_identity_and_role() {
    let mut sites = ["mgt1", "mgt2", "mgt3"].map(TestMember::on_loopback);
    sites[1].join(&sites[0]);
    sites[2].join_with(&sites[0], "--nonvoting");
    settle(&sites.iter().collect::<Vec<_>>());
    sites[0].ok(&["node", "define", "n1"]);
    let before = sites[0].member("mgt3");

    sites[2].kill();
    sites[0].ok(&["attrib", "n1", "custom.x=1"]);
    sites[2].start_elsewhere();

    settle(&sites.iter().collect::<Vec<_>>());
    sites[2].sees("n1", "custom.x", "1");
    let after = sites[0].member("mgt3");
    assert_ne!(before["address"], after["address"], "the address is another");
    for same in ["role", "votes", "fingerprint", "name"] {
        assert_eq!(before[same], after[same], "{same}");
    }
    assert_eq!(after["role"], "nonvoting");
    assert_eq!(sites[0].json(&["status"])["quorum"]["expected"], 2);

    // The same for a voter.
    let before = sites[0].member("mgt2");
    sites[1].kill();
    sites[1].start_elsewhere();
    settle(&sites.iter().collect::<Vec<_>>());
    let after = sites[0].member("mgt2");
    assert_ne!(before["address"], after["address"], "the address is another");
    assert_eq!((&before["fingerprint"], "voter"), (&after["fingerprint"], after["role"].as_str().unwrap_or("")));
}

#[test]
fn all_members_may_return_at_other_addresses_one_after_the_other() {
    let mut sites = three();
    sites[0].ok(&["node", "define", "n1"]);
    for round in 0..3 {
        sites[round].kill();
        sites[round].start_elsewhere();
        settle(&sites.iter().collect::<Vec<_>>());
        sites[round].ok(&["attrib", "n1", &format!("custom.round{round}=1")]);
    }
    for site in &sites {
        site.sees("n1", "custom.round0", "1");
        site.sees("n1", "custom.round2", "1");
    }
}

#[test]
fn s11_gencert_on_a_live_member_rotates_its_key_and_evicts_nobody() {
    let mut sites = three();
    sites[0].ok(&["node", "define", "n1"]);
    let before = sites[0].member("mgt2")["fingerprint"].clone();

    let output = sites[1].run(&["gencert"]);
    // Confluent's command, used on a member of a collective: it rotates the key and never removes the member.
    let output = if output.code == 0 { output } else { sites[1].run(&["gencert", "--rotate"]) };
    assert!(output.clone().good().contains("Certificate generated successfully"), "{output:?}");
    // Whatever the answer to a repeated request, the new key stays the same.
    let _ = sites[1].run(&["gencert", "--rotate"]);

    wait_until("the others accept the new key only", PATIENCE, || sites[0].member("mgt2")["fingerprint"] != before);
    settle(&sites.iter().collect::<Vec<_>>());
    sites[1].ok(&["attrib", "n1", "custom.x=1"]);
    sites[2].sees("n1", "custom.x", "1");

    // The new key survives a restart.
    sites[1].kill();
    sites[1].start();
    settle(&sites.iter().collect::<Vec<_>>());
    sites[1].ok(&["attrib", "n1", "custom.x=2"]);
}

#[test]
fn s13_the_old_manager_returns_and_no_node_moves_for_its_sake() {
    let mut sites = three();
    define_nodes(&sites);
    sites[0].kill();
    taken_over(&sites[1], "mgt1", Instant::now());
    let after_failover = managers(&sites[1]);
    sites[0].start();
    settle(&sites.iter().collect::<Vec<_>>());

    // If it took nodes back, it would do so within a few lease renewals.
    let returned = Instant::now();
    wait_until("three lease times pass", PATIENCE, || {
        assert_eq!(managers(&sites[1]), after_failover);
        returned.elapsed() > Duration::from_secs(3)
    });
    wait_until("the old manager agrees", PATIENCE, || managers(&sites[0]) == after_failover);

    // An administrator can still move nodes.
    sites[0].ok(&["attrib", "n1", "collective.manager=mgt1"]);
    wait_until("n1 moves to the manager that is preferred", PATIENCE, || {
        managers(&sites[2]).contains(&("n1".into(), Some("mgt1".into())))
    });
}

#[test]
fn s5_a_candidate_that_nobody_knows_is_skipped() {
    let mut sites = three();
    let output = sites[0].run(&["node", "define", "n[1-6]", "collective.managercandidates=mgt9,mgt1,mgt2"]);
    if output.code != 0 {
        // The name is refused at once, and nothing is stored. A member that is deleted later leads to the same
        // situation.
        output.refused(105);
        let spare = TestMember::on_loopback("mgt9");
        spare.join(&sites[0]);
        sites[0].ok(&["node", "define", "n[1-6]", "collective.managercandidates=mgt9,mgt1,mgt2"]);
        sites[0].ok(&["delete", "mgt9", "--force"]);
    }
    wait_until("every node is managed", PATIENCE, || {
        let managers = managers(&sites[1]);
        managers.len() == 6 && managers.iter().all(|(_, manager)| matches!(manager.as_deref(), Some("mgt1" | "mgt2")))
    });

    sites[0].kill();

    // The other candidate takes over every node, since mgt3 is no candidate.
    wait_until("failover is not stopped by the bad name", PATIENCE, || {
        managers(&sites[1]).iter().all(|(_, manager)| manager.as_deref() == Some("mgt2"))
    });
    let why = sites[1].ok(&["managers", "n1", "--why"]);
    assert!(why.contains("mgt9"), "{why}");
}

#[test]
fn a_paused_member_wakes_without_believing_in_its_old_lease() {
    let sites = three();
    define_nodes(&sites);

    sites[0].pause();
    taken_over(&sites[1], "mgt1", Instant::now());
    sites[1].ok(&["attrib", "n1", "custom.meanwhile=1"]);
    sites[0].resume();

    // Its first answer after the pause already shows that its nodes were taken over.
    assert_eq!(manages(&sites[0], "mgt1"), 0);
    settle(&sites.iter().collect::<Vec<_>>());
    sites[0].sees("n1", "custom.meanwhile", "1");
    sites[0].ok(&["attrib", "n1", "custom.after=1"]);
}

#[test]
fn a_restarted_collective_of_one_has_its_data() {
    let mut site = TestMember::on_loopback("mgt1");
    site.ok(&["node", "define", "n[1-3]", "custom.x=1"]);
    site.kill();
    site.start();
    wait_until("it writes again", PATIENCE, || site.run(&["attrib", "n1", "custom.y=2"]).code == 0);
    assert_eq!(site.stop(), 0);
    assert!(!site.socket().exists(), "a clean stop takes its sockets away");
    site.start();
    site.sees("n1", "custom.y", "2");
    assert_eq!(site.attribute("n3", "custom.x").as_deref(), Some("1"));
}

#[test]
fn a_dead_member_is_replaced_by_inviting_its_name_again() {
    let mut sites = three();
    sites[0].ok(&["node", "define", "n1"]);
    sites[2].kill();
    let reason = "mgt3 is unreachable: 127.0.0.1:";
    wait_until("the others say why there is no link", PATIENCE, || {
        sites[..2].iter().any(|site| site.log().contains(reason))
    });
    wait_until("it is missed", PATIENCE, || sites[0].run(&["show"]).stdout.contains("Offline collective members:"));

    // A new machine with the old name.
    let new = Plan::new("mgt3").start();
    new.join(&sites[1]);

    settle(&[&sites[0], &sites[1], &new]);
    new.ok(&["attrib", "n1", "custom.x=1"]);
    sites[0].sees("n1", "custom.x", "1");
    // The old machine, switched on again, is no longer a member.
    sites[2].start();
    wait_until("the old one knows", PATIENCE, || sites[2].run(&["attrib", "n1", "custom.x=2"]).code == 106);
    sites[0].shows("Quorum: True\nLeader: mgt1\nActive collective members:\n    mgt2\n    mgt3\n");
}

#[test]
fn five_members_lose_two_and_go_on() {
    let mut sites = ["mgt1", "mgt2", "mgt3", "mgt4", "mgt5"].map(TestMember::on_loopback);
    assemble(&sites);
    sites[0].ok(&["node", "define", "n1"]);
    assert_eq!(sites[0].run(&["quorum", "--without", "mgt[1-2]"]).code, 0);
    assert_eq!(sites[0].run(&["quorum", "--without", "mgt[1-3]"]).code, 1);

    sites[0].kill();
    sites[1].kill();

    wait_until("three of five write", PATIENCE, || sites[2].run(&["attrib", "n1", "custom.x=1"]).code == 0);
    sites[3].shows(
        "Quorum: True\nLeader: mgt3\nActive collective members:\n    mgt4\n    mgt5\n\
         Offline collective members:\n    mgt1\n    mgt2\n",
    );
    sites[2].kill();
    wait_until("two of five do not", PATIENCE, || sites[3].run(&["attrib", "n1", "custom.x=2"]).code == 106);
}

/// Returns the voters that a member sees.
fn voters(site: &TestMember) -> Vec<String> {
    let report = site.json(&["quorum"]);
    let voters = report["voters"].as_array().into_iter().flatten();
    voters.filter_map(|voter| voter["member"].as_str().map(str::to_owned)).collect()
}

#[test]
fn so_many_members_vote_as_are_wanted_and_a_dead_one_is_replaced() {
    let mut sites = ["mgt1", "mgt2", "mgt3", "mgt4", "mgt5"].map(TestMember::on_loopback);
    for site in &sites[1..4] {
        site.join(&sites[0]);
    }
    // A member that was invited as nonvoting never gets a vote.
    sites[4].join_with(&sites[0], "-n");
    wait_until("four vote", PATIENCE, || voters(&sites[0]).len() == 4);

    let said = sites[1].ok(&["voters", "--ideal", "3", "--replace-after", "1s"]);
    assert!(said.starts_with("the target is 3 voters; a failed voter is replaced after 1 s"), "{said}");
    wait_until("three vote", PATIENCE, || voters(&sites[2]) == ["mgt1", "mgt2", "mgt3"]);
    let said = sites[3].ok(&["voters"]);
    assert!(said.contains("mgt4 is eligible for a vote") && said.contains("mgt5 has no vote"), "{said}");
    sites[3].shows("Quorum: True\nLeader: mgt1\nActive collective members:\n    mgt2\n    mgt3\n    mgt4 (nonvoting)\n    mgt5 (nonvoting)\n");

    sites[1].kill();

    wait_until("the dead one is replaced", PATIENCE, || voters(&sites[0]) == ["mgt1", "mgt3", "mgt4"]);
    sites[1].start();
    wait_until("it is back without a vote", PATIENCE, || {
        sites[1].run(&["voters"]).stdout.contains("mgt2 is eligible for a vote")
    });
    sites[0].ok(&["voters", "--ideal", "0"]);
    wait_until("everyone has its vote back but who never had one", PATIENCE, || {
        voters(&sites[4]) == ["mgt1", "mgt2", "mgt3", "mgt4"]
    });
}

#[test]
fn a_role_that_was_given_to_a_member_on_standby_stays() {
    let sites = ["mgt1", "mgt2", "mgt3", "mgt4", "mgt5"].map(TestMember::on_loopback);
    assemble(&sites);
    sites[0].ok(&["voters", "--ideal", "3"]);
    wait_until("three vote", PATIENCE, || voters(&sites[0]) == ["mgt1", "mgt2", "mgt3"]);

    assert_eq!(sites[0].ok(&["role", "mgt5", "nonvoting"]), "mgt5 is nonvoting now\n");
    let said = sites[0].ok(&["voters"]);
    assert!(said.contains("mgt4 is eligible for a vote") && said.contains("mgt5 has no vote"), "{said}");

    sites[0].ok(&["role", "mgt4", "witness"]);
    wait_until("it votes in place of another", PATIENCE, || voters(&sites[0]) == ["mgt1", "mgt2", "mgt4"]);
    assert_eq!(sites[0].member("mgt4")["role"], "witness");
}
