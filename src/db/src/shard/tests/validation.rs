//! Which changes a shard writes, accepts from a peer, and loads from the disk.

use super::*;
use collective_nodes::attributes::PRESENT;

use crate::decode::{CHANGE_BYTES_MAX, OPS_MAX};
use crate::load::Opened;

const ANN: Actor = Actor([1; 16]);
const BOB: Actor = Actor([2; 16]);
const TIME: Timestamp = Timestamp { seconds: 0, logical: LogicalTime::NONE };

fn op(attribute: &str, value: &str) -> Op {
    Op { entity: Entity::Settings, attribute: attribute.into(), value: Some(value.into()), preds: Preds::new() }
}

fn set(shard: &mut Shard, actor: Actor, attribute: &str) -> NewChange {
    shard.compose(vec![op(attribute, "1")], actor, TIME).expect("a valid change")
}

fn save(shard: &mut Shard, change: &NewChange, read: &mut Values) {
    shard.durable(&change.id, |written| read.apply(&written.op, written.id, written.time));
}

fn load(snapshot: Option<Opened>, changes: &[&NewChange]) -> Result<Vector, String> {
    let changes = Vec::from_iter(changes.iter().map(|change| (change.id, change.bytes.to_vec())));
    Shard::load(ShardId::SETTINGS, snapshot.map(Ok), &changes, &mut Values::default()).map(|shard| shard.applied())
}

#[test]
fn a_change_that_peers_would_reject_for_its_size_is_not_written() {
    let ops = |count: usize, bytes| Vec::from_iter((0..count).map(|n| op(&format!("a{n:04}"), &"x".repeat(bytes))));
    let replacing = |actors: u128| {
        let preds = (1..=actors).map(|number| OpId { counter: 1, actor: Actor(number.to_be_bytes()) }).collect();
        vec![Op { preds, ..op("a", "1") }]
    };
    for (case, ops, is_valid) in [
        ("operations", ops(OPS_MAX, 1), true),
        ("operations", ops(OPS_MAX + 1, 1), false),
        ("bytes", ops(CHANGE_BYTES_MAX / 1_024, 1_000), true),
        ("bytes", ops(CHANGE_BYTES_MAX / 1_024, 1_024), false),
        ("actors", replacing(999), true),
        ("actors", replacing(1_000), false),
    ] {
        let mut shard = shard();
        let error = shard.compose(ops, ANN, TIME).err();
        assert_eq!(error, (!is_valid).then_some(DocumentError::Invalid(ShardId::SETTINGS)), "{case}");
        assert_eq!(shard.applied().len(), usize::from(is_valid), "{case}");
    }
}

#[test]
fn a_change_that_writes_a_value_twice_is_rejected() {
    for (last, expected) in [("c", None), ("a", Some(Rejected::Malformed("writes a value twice")))] {
        let change = shard().compose(vec![op("a", "1"), op("b", "1"), op(last, "2")], ANN, TIME).expect("small");
        assert_eq!(shard().receive(&change.bytes, &|_| true, false).err(), expected);
    }
}

#[test]
fn an_unknown_dependency_counts_as_compacted_only_in_the_answer_to_a_pull_after_a_compaction() {
    let mut here = shard();
    let mut read = Values::default();
    let first = set(&mut here, ANN, "a");
    let dependent = set(&mut here.clone(), BOB, "b");
    assert_eq!(shard().receive(&dependent.bytes, &|_| true, true).err(), Some(Rejected::Missing));

    save(&mut here, &first, &mut read);
    for attribute in ["c", "d"] {
        let change = set(&mut here, ANN, attribute);
        save(&mut here, &change, &mut read);
        here.take_snapshot(&read);
    }
    assert_eq!(here.receive(&dependent.bytes, &|_| true, false).err(), Some(Rejected::Missing));
    assert_eq!(here.receive(&dependent.bytes, &|_| true, true).err(), None);
}

#[test]
fn a_document_with_a_missing_change_is_not_loaded() {
    let mut written = shard();
    let first = set(&mut written, ANN, "a");
    let dependent = set(&mut written, BOB, "b");
    assert_eq!(load(None, &[&dependent, &first]), Ok(written.applied()));

    let bytes = Parsed { seq: 2, ..decode::read(&first.bytes).expect("a change") }.hash_and_bytes().1;
    let mut after_gap = first;
    after_gap.id.seq = 2;
    after_gap.bytes = bytes.into();
    for change in [dependent, after_gap] {
        assert!(load(None, &[&change]).expect_err("damaged").ends_with("depends on a missing change"));
    }
}

#[test]
fn a_stored_change_must_equal_its_copy_in_the_snapshot_of_an_earlier_release() {
    let [original, forked] = ["a", "b"].map(|attribute| set(&mut shard(), ANN, attribute));
    let mut peer = Peer::new();
    peer.take(&original.bytes);
    let snapshot = || Some(Opened::Automerge(Box::new(peer.0.clone())));
    assert_eq!(load(snapshot(), &[&original]), Ok(Vector::from([(ANN, 1)])));
    assert!(load(snapshot(), &[&forked]).expect_err("forked").ends_with("differs from the one in the snapshot"));
}

#[test]
fn a_value_from_before_the_definition_of_its_node_is_hidden_whichever_arrives_first() {
    let entity = Entity::Node("n1".parse().expect("a name"));
    for (writes, attribute, expected) in [
        ([(PRESENT, 2), ("custom.a", 3)], "custom.a", Some("1")),
        ([(PRESENT, 2), ("custom.a", 1)], "custom.a", None),
        ([("!assignment", 1), (PRESENT, 2)], "!assignment", None),
    ] {
        let mut read = Values::default();
        for ((attribute, time), counter) in writes.into_iter().zip(1..) {
            let op = Op { entity: entity.clone(), ..op(attribute, "1") };
            read.apply(&op, OpId { counter, actor: ANN }, Timestamp { seconds: 0, logical: LogicalTime(time) });
        }
        assert_eq!(read.get(&entity, attribute), expected, "{writes:?}");
    }
}

/// Returns why a copy of the shard rejects a change in the answer to a pull, if it does.
fn rejection(shard: &Shard, change: &Parsed) -> Option<Rejected> {
    shard.clone().receive(&change.bytes(), &|_| true, true).err()
}

/// Returns a valid change that follows all changes of the shard.
fn next_change(shard: &Shard, actor: Actor) -> Parsed {
    decode::read(&set(&mut shard.clone(), actor, "a").bytes).expect("a change")
}

#[test]
fn a_change_needs_a_dependency_and_may_delete_only_a_version_that_was_written() {
    let mut here = shard();
    set(&mut here, ANN, "a");
    let next = next_change(&here, ANN);
    assert!(matches!(rejection(&here, &Parsed { deps: Vec::new(), ..next.clone() }), Some(Rejected::StartOp { .. })));
    let written = u32::from(BUCKETS) + 1;
    for (counter, is_valid) in [(Some(written), true), (Some(written + 1), false), (None, false)] {
        let preds = counter.into_iter().map(|counter| OpId { counter, actor: ANN }).collect();
        let deletion = Parsed { ops: vec![Op { value: None, preds, ..op("a", "") }], ..next.clone() };
        assert_eq!(rejection(&here, &deletion).is_none(), is_valid, "{counter:?}");
    }
}

#[test]
fn a_change_with_a_compacted_dependency_must_start_within_the_counters_in_use() {
    let mut here = shard();
    let mut read = Values::default();
    set(&mut here, ANN, "a");
    let next = next_change(&here, ANN);
    let concurrent = set(&mut here, BOB, "b");
    assert!(rejection(&here, &Parsed { start_op: next.start_op + 1, ..next.clone() }).is_some());

    save(&mut here, &concurrent, &mut read);
    here.take_snapshot(&read);
    here.forget_stored();
    for (start_op, is_valid) in (next.start_op - 1..).zip([false, true, true, false]) {
        assert_eq!(rejection(&here, &Parsed { start_op, ..next.clone() }).is_none(), is_valid, "{start_op}");
    }
}

#[test]
fn neither_a_write_nor_a_peer_may_exceed_the_last_operation_counter() {
    let read = Values::default();
    let batches = read.cut(vec![put("custom.a", "1")], WriteOptions::default()).expect("valid");
    for (max_op, has_room) in [(COUNTER_MAX - 1, true), (COUNTER_MAX, false)] {
        let mut here = shard();
        let change = Parsed { seq: 2, start_op: max_op + 1, ..next_change(&here, ANN) };
        here.applied.insert(ANN, Reach { seq: 1, max_op });
        assert_eq!(rejection(&here, &change).is_none(), has_room);
        assert_eq!(here.write(&batches[0], ANN, WallTime(0), None, &read).is_ok(), has_room);
    }
}
