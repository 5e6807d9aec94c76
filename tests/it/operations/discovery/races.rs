//! Three members adopt one machine under three names at the same time.

use std::thread;

use super::{mac, saw};
use crate::support::lab::Lab;
use crate::support::test_member::{PATIENCE, TestMember, settle, three_on_lan, wait_until};

/// Races for one machine while `disturb` runs. Returns the nodes whose adoption was acknowledged.
fn race(members: &[TestMember; 3], round: u32, disturb: impl FnOnce()) -> Vec<String> {
    thread::scope(|scope| {
        let attempts = members.each_ref().map(|member| {
            scope.spawn(move || {
                let node = format!("{}-n{round}", member.name());
                (member.run(&["discover", "adopt", &mac(round), "--as", &node]).code == 0).then_some(node)
            })
        });
        disturb();
        attempts.into_iter().filter_map(|attempt| attempt.join().expect("no panic")).collect()
    })
}

/// Returns the nodes that have the MAC address of a round.
fn holders(member: &TestMember, round: u32) -> Vec<String> {
    let found = member.ok(&["attrib", "everything", "net.hwaddr"]);
    let lines = found.lines().filter(|line| line.ends_with(&mac(round)));
    lines.filter_map(|line| Some(line.split_once(':')?.0.to_owned())).collect()
}

fn race_without_faults(rounds: u32) {
    let members = three_on_lan();
    for round in 1..=rounds {
        members.iter().for_each(|member| saw(member, round, ""));
        let winners = race(&members, round, || ());
        assert_eq!(winners.len(), 1, "round {round}: {winners:?}");
        // A majority has the adoption, which need not include this member.
        let reader = &members[round as usize % 3];
        reader.ok(&["wait", "--converged"]);
        assert_eq!(holders(reader, round), winners);
    }
}

#[test]
fn exactly_one_of_three_adoptions_wins() {
    race_without_faults(9);
}

#[test]
#[ignore = "second tier"]
fn heavy_exactly_one_of_three_adoptions_wins_in_fifty_races() {
    race_without_faults(50);
}

/// Isolates each member in turn, alternately before and during the race.
fn race_with_partitions(rounds: u32) {
    let Some(lab) = Lab::build(3) else { return };
    let members = lab.three();
    for round in 1..=rounds {
        members.iter().for_each(|member| saw(member, round, ""));
        let isolated = round as usize % 3 + 1;
        if round % 2 == 0 {
            lab.isolate(isolated);
        }
        let winners = race(&members, round, || lab.isolate(isolated));
        lab.heal();
        settle(&members.each_ref());
        wait_until("all members agree", PATIENCE, || {
            members.iter().all(|member| member.run(&["wait", "--converged"]).code == 0)
        });
        for member in &members {
            let holders = holders(member, round);
            assert_eq!(holders.len(), 1, "round {round}: {holders:?}; acknowledged: {winners:?}");
            assert!(winners.iter().all(|winner| holders.contains(winner)), "round {round}: {winners:?}, {holders:?}");
        }
    }
}

#[test]
fn exactly_one_adoption_wins_in_a_partition() {
    race_with_partitions(2);
}

#[test]
#[ignore = "takes minutes; .ci/nightly runs it"]
fn exactly_one_adoption_wins_in_fifty_partitions() {
    race_with_partitions(50);
}
