//! Tests of compaction: when a member snapshots its documents and drops old changes.

use collective_db::{EncodedSnapshot, Lacking, ShardId};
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

/// Returns a member whose settings are due for a snapshot, which has not begun.
fn with_snapshot_due() -> Core {
    let mut core = Lone::start().core;
    core.data.documents.snapshot_after(100);
    grow_settings(&mut core, 200);
    core
}

fn grow_settings(core: &mut Core, bytes: usize) {
    core.write_unchecked(vec![Put::setting("custom.a", Some("x".repeat(bytes)))]);
    while let Some(ticket) = core.cx.out.saves.keys().next().copied() {
        core.on_saved(ticket);
    }
}

/// Continues the compaction, and encodes the snapshot that it begins.
fn next_snapshot(core: &mut Core) -> Option<EncodedSnapshot> {
    core.data.compact(&mut core.cx);
    let encode = |effect| if let Effect::EncodeSnapshot(draft) = effect { Some(draft.encode()) } else { None };
    core.cx.out.take().into_iter().find_map(encode)
}

#[test]
fn snapshots_are_made_one_at_a_time_and_not_on_a_full_disk() {
    let mut core = with_snapshot_due();
    for is_full in [true, false] {
        let snapshot = next_snapshot(&mut core).expect("a snapshot");
        assert!(next_snapshot(&mut core).is_none());
        core.cx.fitness.set(Fault::DiskFull, is_full.then(String::new));
        core.data.on_snapshot_encoded(&mut core.cx, snapshot);
        assert_eq!(core.cx.out.saves.is_empty(), is_full);
        assert!(next_snapshot(&mut core).is_none());
        core.cx.fitness.set(Fault::DiskFull, None);
    }
}

#[test]
fn compacted_changes_remain_available_for_four_leases_unless_the_log_is_full() {
    let kept_for = Timing::LAN.lease() * 4;
    for (bytes, wait, is_kept) in
        [(4_000, kept_for - Duration::from_nanos(1), true), (1, kept_for, false), (40_000, Duration::ZERO, false)]
    {
        let mut core = with_snapshot_due();
        let first = next_snapshot(&mut core).expect("a snapshot");
        core.data.on_snapshot_encoded(&mut core.cx, first);
        grow_settings(&mut core, bytes);
        core.cx.now.boot = core.cx.now.boot + wait;
        if let Some(second) = next_snapshot(&mut core) {
            core.data.on_snapshot_encoded(&mut core.cx, second);
        }
        let lacking = core.data.documents.missing(ShardId::SETTINGS, &Default::default(), 1 << 20);
        assert_eq!(matches!(lacking, Lacking::Changes(_)), is_kept, "{bytes} bytes");
    }
}
