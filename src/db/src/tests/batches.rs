//! Tests of which puts become operations, and how those are split into changes.

use super::late_writes::write_at;
use super::*;
use crate::record::TOMBSTONE;

fn at(time: u64) -> WriteOptions {
    WriteOptions { time: LogicalTime(time), leaves_tombstones: true, rewrites: false }
}

fn batch_sizes(puts: Vec<Put>) -> Vec<usize> {
    Values::default().cut(puts, at(1)).expect("valid").iter().map(Batch::puts).collect()
}

#[test]
fn a_batch_is_filled_to_its_limits_and_splits_only_an_entity_that_exceeds_them() {
    let [a, b] = ["a", "b"].map(names::group);
    let puts = |entity, count: usize, bytes| {
        let value = "x".repeat(bytes - a.key_bytes("a0000"));
        (0..count).map(move |number| put(entity, &format!("a{number:04}"), &value))
    };
    for (most, bytes) in [(PUTS_MAX, 20), (4, PUT_BYTES_MAX / 4)] {
        for (count, expected) in [(most - 1, vec![most]), (most, vec![1, most]), (most + 1, vec![most, 2])] {
            assert_eq!(batch_sizes(puts(&a, 1, bytes).chain(puts(&b, count, bytes)).collect()), expected);
        }
    }
}

#[test]
fn a_put_is_skipped_only_if_it_would_change_nothing_and_need_not_hide_late_writes() {
    let n1 = node("n1");
    let mut documents = Documents::new();
    write_at(&mut documents, &[put(&n1, "outdated", "1")], actor(1), 1);
    write_at(&mut documents, &[put(&n1, PRESENT, "1"), put(&n1, "set", "1"), put(&n1, "!own", "1")], actor(1), 2);
    write_at(&mut documents, &[delete(&n1, "cleared")], actor(1), 3);
    let rewriting = WriteOptions { rewrites: true, ..at(9) };
    let no_tombstones = WriteOptions { leaves_tombstones: false, ..rewriting };
    let format_1 = WriteOptions { time: LogicalTime::NONE, ..rewriting };
    for (puts, options, expected) in [
        (vec![put(&n1, "set", "1"), delete(&n1, "cleared"), delete(&n1, "unset")], at(9), &[][..]),
        (vec![put(&n1, "outdated", "1")], at(9), &[Some("1")]),
        (vec![put(&n1, PRESENT, "1"), put(&n1, "set", "1")], at(9), &[Some("1"); 2]),
        (vec![delete(&n1, "set")], at(9), &[Some(TOMBSTONE)]),
        (vec![delete(&n1, PRESENT), delete(&n1, "cleared")], at(9), &[Some(TOMBSTONE), None]),
        (vec![put(&n1, "set", "1"), delete(&n1, "unset")], rewriting, &[Some("1"), Some(TOMBSTONE)]),
        (vec![put(&n1, "!own", "1"), put(&n1, REQUESTER, "ann")], rewriting, &[]),
        (vec![delete(&n1, "set"), delete(&n1, "unset")], no_tombstones, &[None]),
        (vec![put(&n1, "set", "1"), delete(&n1, "!own")], format_1, &[None]),
    ] {
        let batch = &documents.cut_with(puts.clone(), options).expect("valid")[0];
        assert_eq!(Vec::from_iter(batch.ops.iter().map(|op| op.value.as_deref())), expected, "{puts:?}");
        assert_eq!(batch.time, options.time);
    }
}

#[test]
fn the_tombstone_is_no_value_and_the_name_of_a_lock_is_no_node() {
    let lock = node(&format!("{LOCK_PREFIX}1"));
    for reserved in [put(&node("n1"), "a", TOMBSTONE), put(&lock, PRESENT, "1")] {
        assert!(matches!(Values::default().cut(vec![reserved], at(1)), Err(DocumentError::Reserved(_))));
    }
    assert_eq!(batch_sizes(vec![put(&lock, "!a", "1")]), [1]);
}

#[test]
fn a_change_names_its_requester_unless_it_belongs_to_a_job() {
    let mut documents = Documents::new();
    let requester = Requester::new("ann", "attrib set");
    for (entity, is_named) in [(node("n1"), true), (node(&format!("{JOB_PREFIX}1")), false)] {
        let batches = documents.cut(vec![put(&entity, "!a", "1")]).expect("valid");
        let written = documents.write_batch(&batches[0], actor(1), NOON, Some(&requester)).expect("writable");
        let change = decode::read(&written.changes[0].bytes).expect("valid");
        assert_eq!(Requester::from_change(&change).is_some(), is_named);
    }
}
