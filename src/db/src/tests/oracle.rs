//! Tests that the oracle accepts correct documents, and names each kind of difference.

use collective_types::planted::{Planted, PlantedBug};

use super::*;
use crate::oracle::{Compared, Oracle};

/// Writes in document format 2, and tells the oracle.
fn write_at(oracle: &mut Oracle, documents: &mut Documents, puts: &[Put], author: u8, time: u64) -> NewChange {
    let options = WriteOptions { time: LogicalTime(time), leaves_tombstones: true, rewrites: false };
    let batch = documents.cut_with(puts.to_vec(), options).expect("valid puts").remove(0).expect("a batch");
    let change = documents.write_batch(&batch, actor(author), NOON, None).expect("writable").changes.remove(0);
    documents.durable(&change.id);
    oracle.record(change.id, &change.bytes);
    change
}

/// Checks a member that has a conflict, has resolved another one, has cleared a value and has restarted.
fn check_with(planted: Planted) -> Result<Compared, String> {
    planted.in_thread();
    let mut oracle = Oracle::default();
    let (mut a, mut b) = (Documents::new(), Documents::new());
    let set = |attribute, value| put(&Entity::Settings, attribute, value);

    // The later write has the lower operation IDs.
    write_at(&mut oracle, &mut a, &[set("custom.conflict", "a"), set("custom.resolved", "a")], 1, 20);
    take(&mut a, &write_at(&mut oracle, &mut b, &[set("custom.conflict", "b"), set("custom.resolved", "b")], 2, 10));
    write_at(&mut oracle, &mut a, &[set("custom.resolved", "both")], 1, 30);
    write_at(&mut oracle, &mut a, &[set("custom.cleared", "a")], 1, 40);
    write_at(&mut oracle, &mut a, &[delete(&Entity::Settings, "custom.cleared")], 1, 50);
    let restarted = reloaded(&a);
    Planted::default().in_thread();

    // The other member has fewer changes, so the oracle must go back for it.
    let compared = oracle.check(&restarted)?;
    assert_eq!(oracle.check(&b), Ok(Compared { versions: 2, conflicts: 0, tombstones: 0 }));
    Ok(compared)
}

#[test]
fn hidden_versions_and_tombstones_are_compared() {
    assert_eq!(check_with(Planted::default()), Ok(Compared { versions: 4, conflicts: 1, tombstones: 1 }));
}

#[test]
#[cfg_attr(not(debug_assertions), ignore = "a release build plants no bugs")]
fn each_bug_in_merging_is_named() {
    for (bug, expected) in [
        (PlantedBug::ConcurrentVersionDropped, r#"custom.conflict lacks the version "b""#),
        (PlantedBug::PredecessorIgnored, r#"custom.resolved has the version "b""#),
        (PlantedBug::SnapshotDropsTombstones, r#"custom.cleared lacks the version "\0""#),
        (PlantedBug::HighestCounterWins, r#"custom.conflict shows Some("b""#),
    ] {
        let difference = check_with(Planted::only(bug)).expect_err(bug.name());
        assert!(difference.contains(expected), "{}: {difference}", bug.name());
    }
}

#[test]
fn a_change_that_nobody_wrote_is_reported() {
    let mut documents = Documents::new();
    write(&mut documents, &[put(&Entity::Settings, "custom.x", "1")], actor(1));
    let difference = Oracle::default().check(&documents).expect_err("the oracle has no changes");
    assert!(difference.ends_with("was never written"), "{difference}");
}
