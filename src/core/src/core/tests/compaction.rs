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
