//! Tests of compaction: when a member snapshots its documents and drops old changes.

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
fn changes_are_compacted_although_a_member_is_away() {
    let mut documents = Documents::new();
    documents.snapshot_after(1_000);
    let roster = roster_of_one().next(&add(member(2, Role::Nonvoting), 2), WallTime(0)).expect("it can join");
    let mut lone = Lone::start_with(roster, documents, 1);
    for _ in 0..10 {
        lone.wake_after(Duration::from_secs(1));
        lone.finish_saves();
    }
    assert_eq!(lone.core.view().standing(), Standing::Seated);
    lone.define("n1");
    lone.finish_saves();
    assert!(write(&mut lone, 0..40) > 1);
    let n1 = Entity::Node(NodeName::new("n1").expect("a name"));
    assert_eq!(lone.core.view().documents().get(&n1, "custom.a"), Some("39"));
}

#[test]
fn a_large_write_postpones_the_snapshot_of_its_document_for_a_limited_time() {
    let mut lone = Lone::start_migrated();
    lone.define("n1");
    lone.finish_saves();
    let assignments: Vec<_> = (0..900).map(|number| format!("custom.a{number}=a value of some length")).collect();
    let request =
        serde_json::json!({"request": "set-attributes", "target": {"nodes": "n1"}, "assignments": assignments});
    lone.request(serde_json::from_value(request).expect("a request"));
    lone.finish_saves();
    let shard = Entity::Node(NodeName::new("n1").expect("a name")).shard();
    assert!(lone.core.view().documents().is_snapshot_due(shard));
    write(&mut lone, 0..3);
    assert!(!lone.core.view().documents().is_snapshot_due(shard));
}

#[test]
fn only_the_first_large_write_to_a_document_postpones_its_snapshot() {
    let mut documents = Documents::new();
    documents.snapshot_after(1_000);
    let mut lone = Lone::start_with(roster_of_one(), documents, 1);
    for (node, values, is_postponed) in
        [("n1", 200, false), ("n2", 600, true), ("n2", 600, true), ("n2", 600, false), ("n3", 600, true)]
    {
        let entity = Entity::Node(node.parse().expect("a name"));
        let put = |number| Put::new(entity.clone(), format!("custom.a{number}"), Some(format!("{:?}", lone.now.boot)));
        let puts = (0..values).map(put).collect();
        lone.store_unchecked(puts);
        assert_eq!(lone.core.view().documents().is_snapshot_due(entity.shard()), is_postponed, "{node}");
        // No event comes between the writes, which could begin the snapshot.
        lone.now.boot = lone.now.boot + Timing::LAN.lease() / 2;
    }
}
