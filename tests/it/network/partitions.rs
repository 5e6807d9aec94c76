//! Tests of network partitions with the default timing, in network namespaces.

use std::time::{Duration, Instant};

use crate::support::lab::Lab;
use crate::support::nodes::{define_nodes, managers, taken_over};
use crate::support::test_member::{PATIENCE, TestMember, settle, wait_until};
use crate::support::watch::{ActingWatch, Write, Writer, longest_gap};

/// The time limit for an isolated member to lose quorum. T of the `lan` profile is 2 s.
const LOCK_DOWN: Duration = Duration::from_secs(3);
/// The time limit for other members to take over its nodes.
const FAILOVER_WITHIN: Duration = Duration::from_secs(4);
/// The time limit for it to receive the missed data after the partition heals.
const RESYNC: Duration = Duration::from_secs(4);

#[track_caller]
fn nothing_is_lost(members: &[TestMember; 3], node: &str, writes: &[Write]) {
    for member in members {
        let document = member.json(&["attrib", node]);
        let attributes = &document["nodes"][0]["attributes"];
        for write in writes.iter().filter(|write| write.accepted()) {
            assert!(
                attributes[&write.attribute]["value"].is_string(),
                "{}: {} was acknowledged and is lost",
                member.name(),
                write.attribute
            );
        }
    }
}

/// Isolates one member while all three have writers, and checks every guarantee in the first row of the feature table.
#[track_caller]
fn cut_and_heal(cut: usize) {
    let Some(lab) = Lab::build(3) else { return };
    let members = lab.three();
    define_nodes(&members);
    let name = members[cut].name().to_owned();
    let others: Vec<_> = members.iter().filter(|member| member.name() != name).collect();
    let _turn = test_support::take_turn();
    let watch = ActingWatch::start(&members.iter().collect::<Vec<_>>());
    let writers: Vec<_> = members.iter().map(|member| Writer::start(member, "n1")).collect();

    let moment = Instant::now();
    lab.isolate(cut + 1);

    // The isolated member locks down in time, and reports why.
    wait_until("the cut member knows", PATIENCE, || members[cut].run(&["show"]).stdout.starts_with("Quorum: False\n"));
    let locked = moment.elapsed();
    let refusal = members[cut].refuses(&["attrib", "n1", "custom.no=1"], 106);
    assert!(refusal.contains("quorum"), "{refusal}");
    let taken: Vec<_> = others.iter().map(|member| taken_over(member, &name, moment)).collect();
    members[cut].refuses(&["attrib", "n1"], 106);
    assert_eq!(members[cut].run(&["attrib", "n1", "custom.no", "--stale"]).code, 0);
    others[0].ok(&["attrib", "n2", "custom.meanwhile=yes"]);
    wait_until("the others list it offline", PATIENCE, || {
        others[1].run(&["show"]).stdout.contains(&format!("Offline collective members:\n    {name}\n"))
    });

    let healed = Instant::now();
    lab.heal();
    wait_until("the missed write arrives", PATIENCE, || {
        members[cut].attribute("n2", "custom.meanwhile").as_deref() == Some("yes")
    });
    let resynced = healed.elapsed();
    wait_until("the member writes again", PATIENCE, || members[cut].run(&["attrib", "n3", "custom.back=1"]).code == 0);
    let writes: Vec<_> = writers.into_iter().map(Writer::finish).collect();
    settle(&members.iter().collect::<Vec<_>>());

    watch.finish();
    for writes in &writes {
        nothing_is_lost(&members, "n1", writes);
    }
    // The isolated member accepted no write between its lock-down and the end of the partition.
    let leaked = writes[cut]
        .iter()
        .find(|write| write.accepted() && write.asked > moment + LOCK_DOWN && write.answered < healed);
    assert!(leaked.is_none(), "{leaked:?}");
    for (member, writes) in members.iter().zip(&writes).filter(|(member, _)| member.name() != name) {
        let refused = writes.iter().find(|write| !write.accepted());
        assert!(refused.is_none(), "{} accepts writes throughout: {refused:?}", member.name());
    }
    println!("locked down after {locked:?}, taken over after {taken:?}, resynced after {resynced:?}");
    assert!(locked <= LOCK_DOWN, "locked down after {locked:?}");
    assert!(taken.iter().all(|taken| *taken <= FAILOVER_WITHIN), "taken over after {taken:?}");
    assert!(resynced <= RESYNC, "resynced after {resynced:?}");
}

#[test]
fn a_partitioned_leader_locks_down_and_nothing_is_lost() {
    cut_and_heal(0);
}

#[test]
fn a_partitioned_follower_locks_down_and_nothing_is_lost() {
    cut_and_heal(2);
}

#[test]
fn the_others_go_on_writing_when_the_leader_is_killed() {
    let Some(lab) = Lab::build(3) else { return };
    let mut members = lab.three();
    define_nodes(&members);
    let _turn = test_support::take_turn();
    let watch = ActingWatch::start(&members.iter().collect::<Vec<_>>());
    let writers = [Writer::start(&members[1], "n1"), Writer::start(&members[2], "n2")];
    wait_until("the leader is known", PATIENCE, || members[1].run(&["show"]).stdout.contains("Leader: mgt1\n"));

    let moment = Instant::now();
    members[0].kill();
    let killed = Instant::now();
    let taken = taken_over(&members[1], "mgt1", moment);
    members[1].shows(
        "Quorum: True\nLeader: mgt2\nActive collective members:\n    mgt3\nOffline collective members:\n    mgt1\n",
    );

    let writes = writers.map(Writer::finish);
    for writes in &writes {
        assert!(writes.iter().all(Write::accepted), "{:?}", writes.iter().find(|write| !write.accepted()));
        let is_before_failover = |write: &Write| write.asked > killed && write.answered < moment + taken;
        assert!(writes.iter().any(is_before_failover), "writes waited for the failover: {writes:?}");
    }
    let gaps = [0, 1].map(|writer| longest_gap(&writes[writer], moment));
    assert!(gaps.iter().all(|gap| *gap <= Duration::from_secs(1)), "gaps {gaps:?}");
    assert!(taken <= FAILOVER_WITHIN, "taken over after {taken:?}");

    // The old leader returns without data loss, and no node moves because of it (S13).
    let before = managers(&members[1]);
    members[0].start();
    settle(&members.iter().collect::<Vec<_>>());
    assert_eq!(managers(&members[1]), before);
    watch.finish();
    nothing_is_lost(&members, "n1", &writes[0]);
    nothing_is_lost(&members, "n2", &writes[1]);
}

#[test]
fn a_minority_cannot_change_the_member_list() {
    let Some(lab) = Lab::build(3) else { return };
    let members = lab.three();
    lab.isolate(3);
    wait_until("the cut member knows", PATIENCE, || members[2].run(&["show"]).stdout.starts_with("Quorum: False\n"));

    for words in [
        &["delete", "mgt1", "--force"][..],
        &["delete", "mgt1"],
        &["delete", "mgt2"],
        &["invite", "mgt4"],
        &["role", "mgt1", "nonvoting"],
        &["leave"],
        &["drain", "mgt1"],
        &["node", "define", "n1"],
        &["group", "define", "g1"],
    ] {
        members[2].refuses(words, 106);
    }

    assert_eq!(members[2].run(&["quorum"]).code, 1);
    assert_eq!(members[2].run(&["check"]).code, 2);
    lab.heal();
    settle(&members.iter().collect::<Vec<_>>());
    for member in &members {
        member.shows("Quorum: True\nLeader: mgt1\nActive collective members:\n    mgt2\n    mgt3\n");
    }
}

#[test]
fn a_member_whose_outgoing_packets_are_dropped_loses_quorum_and_its_nodes() {
    let Some(lab) = Lab::build(3) else { return };
    let members = lab.three();
    define_nodes(&members);
    let _turn = test_support::take_turn();
    let watch = ActingWatch::start(&members.iter().collect::<Vec<_>>());
    let writers = [Writer::start(&members[0], "n1"), Writer::start(&members[1], "n1")];

    // Packets from mgt3 are lost, but it receives those of the others.
    let moment = Instant::now();
    lab.block_one_way(3, 1);
    lab.block_one_way(3, 2);
    wait_until("the mute member knows", PATIENCE, || members[2].run(&["show"]).stdout.starts_with("Quorum: False\n"));
    let locked = moment.elapsed();
    let taken = taken_over(&members[0], "mgt3", moment);

    lab.heal();
    let writes = writers.map(Writer::finish);
    settle(&members.iter().collect::<Vec<_>>());
    watch.finish();
    for writes in writes {
        assert!(writes.iter().all(Write::accepted), "{:?}", writes.iter().find(|write| !write.accepted()));
        nothing_is_lost(&members, "n1", &writes);
    }
    assert!(locked <= LOCK_DOWN, "locked down after {locked:?}");
    assert!(taken <= FAILOVER_WITHIN, "taken over after {taken:?}");
}

#[test]
fn two_members_that_reach_each_other_by_a_third_only_never_act_for_one_node() {
    let Some(lab) = Lab::build(3) else { return };
    let members = lab.three();
    define_nodes(&members);
    let _turn = test_support::take_turn();
    let watch = ActingWatch::start(&members.iter().collect::<Vec<_>>());
    let writers: Vec<_> = members.iter().map(|member| Writer::start(member, "n1")).collect();

    // Each end has its own vote and that of the middle. So both have quorum, but only one can claim a node.
    lab.cut(1, 3);
    let moment = Instant::now();
    wait_until("everything stays managed over the bridge", PATIENCE, || {
        moment.elapsed() > Duration::from_secs(5) && managers(&members[1]).iter().all(|(_, manager)| manager.is_some())
    });
    for member in &members {
        assert!(member.run(&["show"]).stdout.starts_with("Quorum: True\n"), "{}", member.name());
    }
    lab.heal();
    let writes: Vec<_> = writers.into_iter().map(Writer::finish).collect();

    settle(&members.iter().collect::<Vec<_>>());
    watch.finish();
    for writes in writes {
        nothing_is_lost(&members, "n1", &writes);
    }
}

#[test]
fn three_members_that_all_start_cold_regain_quorum_and_their_data() {
    let Some(lab) = Lab::build(3) else { return };
    let mut members = lab.three();
    define_nodes(&members);
    members[0].ok(&["attrib", "n1", "custom.kept=yes"]);
    for member in &mut members {
        member.kill();
    }

    for member in &mut members {
        member.launch();
    }
    for member in &members {
        wait_until(&format!("{} has quorum", member.name()), PATIENCE, || {
            member.run(&["show"]).stdout.starts_with("Quorum: True\n")
        });
    }

    wait_until("a write is accepted", PATIENCE, || members[2].run(&["attrib", "n1", "custom.again=1"]).code == 0);

    assert_eq!(members[1].attribute("n1", "custom.kept").as_deref(), Some("yes"));
}

#[test]
fn a_collective_of_two_halves_stops_on_both_sides() {
    let Some(lab) = Lab::build(2) else { return };
    let members = [1, 2].map(|member| lab.plan(member).start());
    members[1].join(&members[0]);
    settle(&[&members[0], &members[1]]);
    members[0].ok(&["node", "define", "n1"]);

    lab.cut(1, 2);
    for server in &members {
        wait_until("half knows that it is no majority", PATIENCE, || {
            server.run(&["show"]).stdout.starts_with("Quorum: False\n")
        });
        server.refuses(&["attrib", "n1", "custom.x=1"], 106);
    }

    lab.heal();
    for server in &members {
        wait_until("both write again", PATIENCE, || {
            server.run(&["attrib", "n1", &format!("custom.{}=1", server.name())]).code == 0
        });
    }
    members[0].sees("n1", "custom.mgt2", "1");
    members[1].sees("n1", "custom.mgt1", "1");
}
