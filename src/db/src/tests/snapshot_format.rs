//! Tests of what an encoded snapshot preserves, and which ones are rejected.

use super::*;
use crate::decode::{Op, OpId, Preds};
use crate::logical_time::Timestamp;
use crate::snapshot::{COUNTER_MAX, Reach, Tip, changes_of};

fn value(author: u8, counter: u32, time: u64, text: &str) -> WrittenValue {
    let attribute = format!("a{counter:04}").into();
    let op = Op { entity: Entity::Settings, attribute, value: Some(text.into()), preds: Preds::new() };
    WrittenValue {
        op,
        id: OpId { counter, actor: actor(author) },
        time: Timestamp { seconds: 1, logical: LogicalTime(time) },
    }
}

fn valid() -> Snapshot {
    Snapshot {
        reached: [(actor(1), Reach { seq: 1, max_op: 100 }), (actor(2), Reach { seq: 9, max_op: COUNTER_MAX })].into(),
        heads: [(ChangeHash([1; 32]), Tip { actor: actor(1), seq: 1, max_op: 100 })].into(),
        values: vec![value(1, 100, 1, "a"), value(2, 101, 1, "b"), value(2, 102, 2, "c"), value(2, 104, 2, "d")],
        has_history_gap: false,
    }
}

#[test]
fn a_snapshot_reads_back_unless_it_contradicts_its_version_vector_or_its_document() {
    type Spoil = fn(&mut Snapshot);
    let spoils: [(&str, Spoil); 8] = [
        ("no head", |it| it.heads.clear()),
        ("a counter out of range", |it| it.reached.values_mut().for_each(|reach| reach.max_op += 1)),
        ("a head beyond the vector", |it| it.heads.values_mut().for_each(|tip| tip.max_op += 1)),
        ("a value beyond the vector", |it| it.values[0].id.counter += 1),
        ("an unknown author", |it| it.values[0].id.actor = actor(3)),
        ("another document", |it| it.values[0].op.entity = node("n1")),
        ("a deletion", |it| it.values[0].op.value = None),
        ("a predecessor", |it| it.values[0].op.preds.push(OpId { counter: 99, actor: actor(1) })),
    ];
    for (case, spoil) in spoils {
        let mut snapshot = valid();
        spoil(&mut snapshot);
        assert!(Snapshot::decode(&snapshot.encode(), ShardId::SETTINGS).is_err(), "{case}");
    }
    assert_eq!(Snapshot::decode(&valid().encode(), ShardId::SETTINGS), Ok(valid()));
}

#[test]
fn consecutive_values_share_a_change_up_to_its_limits() {
    let long = "x".repeat(PUT_BYTES_MAX / 4 - Entity::Settings.key_bytes("a0000"));
    for (text, most) in [("x", PUTS_MAX), (&long, 4)] {
        let values = (100..9_999).rev().take(2 * most + 1).map(|counter| value(1, counter, 1, text)).collect();
        assert_eq!(Vec::from_iter(changes_of(values).iter().map(|change| change.ops.len())), [most, most, 1]);
    }
}
