//! Tests of compaction: when a member snapshots its documents and drops old changes.

use collective_protocols::facts::Facts;
use collective_types::roster::testing::{add, member};

use super::*;

/// Writes values one after the other. Returns how many documents were stored whole meanwhile.
fn write(lone: &mut Lone, values: std::ops::Range<u32>) -> usize {
    let mut whole = 0;
    for value in values {
        // The latest changes stay for a while.
        lone.wake_after(Duration::from_secs(1));
        lone.set("n1", &format!("custom.a={value}"));
        while let Some((_, records)) = lone.saves.front() {
            whole += records.iter().filter(|record| matches!(record, Record::Snapshot(_))).count();
            lone.finish_save();
        }
    }
    whole
}

#[test]
fn changes_are_forgotten_once_every_member_can_do_without_them() {
    let mut documents = Documents::new();
    documents.snapshot_after(1_000);
    let roster = roster_of_one().next(&add(member(2, Role::Nonvoting), 2), WallTime(0)).expect("it can join");
    let mut lone = Lone::start_with(roster, documents, 1);
    for _ in 0..10 {
        lone.wake_after(Duration::from_secs(1));
        lone.finish_saves();
    }
    assert_eq!(lone.core.parts().standing(), Standing::Seated);
    lone.define("n1");
    lone.finish_saves();
    assert_eq!(write(&mut lone, 0..40), 0, "the other member may be of an earlier release");
    for merges_snapshots in [false, true] {
        let facts = Facts { merges_snapshots, incarnation: 1, ..Facts::default() };
        lone.handle(Event::Gossip { peer: Fingerprint([2; 32]), facts });
        let whole = write(&mut lone, 40..80);
        assert_eq!(whole > 1, merges_snapshots, "{whole}");
    }

    // The other member is away, and this one has restarted.
    let mut again = Lone::start_with(lone.core.cx.roster.clone(), lone.core.parts().documents().clone(), 2);
    again.core.peers.known = lone.core.peers.known.clone();
    for _ in 0..10 {
        again.wake_after(Duration::from_secs(1));
        again.finish_saves();
    }
    assert!(write(&mut again, 80..120) > 1, "it is known that the other one can merge documents");
    assert_eq!(
        again.core.parts().documents().get(&Entity::Node(NodeName::new("n1").expect("a name")), "custom.a"),
        Some("119")
    );
}
