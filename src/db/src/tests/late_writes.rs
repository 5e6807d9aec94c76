//! Tests that a write which arrives late never overrules one with a later logical time.

use collective_types::manager_record::ManagerRecord;

use super::*;
use crate::internal_keys::{GONE, REMOVING};

/// Writes puts as a request at a logical time, and makes them durable at once.
pub(super) fn write_at(documents: &mut Documents, puts: &[Put], actor: Actor, time: u64) -> Vec<NewChange> {
    let options = WriteOptions { time: LogicalTime(time), leaves_tombstones: true, rewrites: true };
    let mut changes = Vec::new();
    for batch in documents.cut_with(puts.to_vec(), options).expect("valid puts") {
        changes.extend(documents.write_batch(&batch, actor, NOON, None).expect("writable").changes);
    }
    changes.iter().for_each(|change| drop(documents.durable(&change.id)));
    changes
}

/// Returns the values of a backup, as Automerge reads it.
pub(super) fn backup_of(documents: &Documents) -> Values {
    let (mut history, mut values) = (documents.history(ShardId::all()), Values::default());
    while let Some(saved) = history.take_first() {
        values.add_saved(&saved.bytes, &[]).expect("Automerge reads it");
    }
    values
}

/// Lets a partitioned member write `late`, and the majority then each of `later`. Returns the values after the
/// partition on both sides, after a restart, and in a backup.
pub(super) fn healed(before: &[Put], late: &[Put], later: &[&[Put]]) -> Vec<Values> {
    let mut majority = Documents::new();
    write_at(&mut majority, before, actor(1), 10);
    let mut minority = majority.clone();
    // Automerge would prefer the late write, which has the higher counters and the higher actor.
    let filler: Vec<_> = (0..20).map(|number| put(&late[0].entity, &format!("!filler{number}"), "1")).collect();
    let mut delayed = write_at(&mut minority, &filler, actor(9), 15);
    delayed.extend(write_at(&mut minority, late, actor(9), 20));
    for (time, puts) in (30..).zip(later) {
        write_at(&mut majority, puts, actor(1), time).iter().for_each(|change| take(&mut minority, change));
    }
    delayed.iter().for_each(|change| take(&mut majority, change));
    assert_eq!(majority.root(), minority.root());
    let restarted = reloaded(&majority).values().clone();
    vec![majority.values().clone(), minority.values().clone(), restarted, backup_of(&majority)]
}

#[test]
fn a_later_value_stays_whether_it_was_set_cleared_or_confirmed() {
    let n1 = node("n1");
    let defined = [put(&n1, PRESENT, "1"), put(&n1, "custom.a", "old")];
    for late in [put(&n1, "custom.a", "late"), delete(&n1, "custom.a")] {
        for later in [put(&n1, "custom.a", "later"), put(&n1, "custom.a", "old"), delete(&n1, "custom.a")] {
            for values in healed(&defined, std::slice::from_ref(&late), &[std::slice::from_ref(&later)]) {
                assert_eq!(values.get(&n1, "custom.a"), later.value.as_deref(), "{late:?}");
            }
        }
    }
}

#[test]
fn a_backup_opens_if_an_author_has_only_cleared_a_value_that_was_not_set() {
    let mut documents = Documents::new();
    let n1 = node("n1");
    write_at(&mut documents, &[put(&n1, PRESENT, "1")], actor(2), 10);
    for author in [1, 3] {
        assert_eq!(write_at(&mut documents, &[delete(&n1, "custom.a")], actor(author), 20).len(), 1);
    }
    assert_eq!(backup_of(&documents).get(&n1, PRESENT), Some("1"));
}

#[test]
fn a_late_definition_adds_nothing_to_a_later_one() {
    let n1 = node("n1");
    let late = [put(&n1, PRESENT, "1"), put(&n1, "id.serial", "late")];
    let later = [put(&n1, PRESENT, "1"), put(&n1, "custom.a", "later")];
    for values in healed(&[], &late, &[&later]) {
        assert_eq!((values.get(&n1, "id.serial"), values.get(&n1, "custom.a")), (None, Some("later")));
    }
    for values in healed(&[], &late, &[&later, &[delete(&n1, PRESENT), delete(&n1, "custom.a")]]) {
        assert_eq!(values.nodes().count(), 0);
    }
}

#[test]
fn a_late_removal_spares_a_node_that_was_written_after_its_announcement() {
    let n1 = node("n1");
    let mut before = vec![put(&n1, PRESENT, "1"), put(&n1, "id.serial", "kept")];
    let removal = [delete(&n1, PRESENT), delete(&n1, "id.serial")];
    let mut documents = Documents::new();
    write_at(&mut documents, &before, actor(1), 10);
    let announcement = documents.values().announce_removals(&removal, "first");
    write_at(&mut documents, &announcement, actor(1), 11);
    before.extend(announcement);
    let announced = documents.values();
    assert_eq!(announced.announce_removals(&removal, "first"), []);
    assert_eq!(announced.announce_removals(&removal, "second").len(), 1);
    assert_eq!(announced.cancel_removals(removal.iter()), []);

    let write = vec![put(&n1, "custom.a", "later")];
    assert!(healed(&before, &removal, &[&write]).iter().all(|values| values.nodes().count() == 0));
    let protected = [announced.cancel_removals(write.iter()), write].concat();
    for values in healed(&before, &removal, &[&protected]) {
        assert_eq!((values.get(&n1, "id.serial"), values.get(&n1, "custom.a")), (Some("kept"), Some("later")));
        assert!(!values.is_removal_announced(&n1));
    }
}

#[test]
fn a_backdated_command_still_replaces_what_it_has_read() {
    let (mut documents, n1) = (Documents::new(), node("n1"));
    write_at(&mut documents, &[put(&n1, PRESENT, "1"), put(&n1, "custom.a", "read")], actor(1), 100);
    let mut other = documents.clone();
    let concurrent = write_at(&mut other, &[put(&n1, "custom.b", "unseen")], actor(2), 110);
    write_at(&mut documents, &[put(&n1, "custom.a", "new"), put(&n1, "custom.b", "new")], actor(1), 50);
    take(&mut documents, &concurrent[0]);
    assert_eq!((documents.get(&n1, "custom.a"), documents.get(&n1, "custom.b")), (Some("new"), Some("unseen")));
    assert!(documents.values().overruled_at(&n1, "custom.b", actor(1)).is_some());
    assert_eq!(documents.values().overruled_at(&n1, "custom.b", actor(2)), None);
}

#[test]
fn a_definition_that_needs_several_changes_hides_none_of_its_values() {
    let (mut documents, n1) = (Documents::new(), node("n1"));
    write_at(&mut documents, &[put(&n1, PRESENT, "1")], actor(1), 100);
    write_at(&mut documents, &[delete(&n1, PRESENT)], actor(1), 200);
    let values = (0..2 * PUTS_MAX).map(|number| put(&n1, &format!("custom.a{number}"), "1"));
    let puts: Vec<_> = values.chain([put(&n1, PRESENT, "1")]).collect();
    assert_eq!(write_at(&mut documents, &puts, actor(1), 50).len(), 3);
    assert_eq!(documents.entity(&n1).expect("defined").count(), puts.len());
}

#[test]
fn only_the_removal_of_an_existing_node_is_announced() {
    let mut documents = Documents::new();
    let n1 = node("n1");
    write(&mut documents, &[put(&n1, PRESENT, "1")], actor(1));
    let others = [put(&n1, PRESENT, "1"), delete(&n1, "custom.a"), delete(&node("n2"), PRESENT)];
    assert_eq!(documents.values().announce_removals(&others, "first"), []);
    assert_eq!(documents.values().announce_removals(&[delete(&n1, PRESENT)], "first"), [put(&n1, REMOVING, "first")]);
}

#[test]
fn canceling_a_removal_rewrites_only_what_the_removal_would_delete() {
    let mut documents = Documents::new();
    let n1 = node("n1");
    let puts = [PRESENT, "id.serial", GONE, ManagerRecord::ATTRIBUTE].map(|attribute| put(&n1, attribute, "1"));
    write(&mut documents, &puts, actor(1));
    let later = [delete(&n1, "custom.a")];
    assert_eq!(documents.values().cancel_removals(later.iter()), []);

    write(&mut documents, &[put(&n1, REMOVING, "first")], actor(1));
    let expected = [put(&n1, PRESENT, "1"), delete(&n1, REMOVING), put(&n1, "id.serial", "1")];
    assert_eq!(documents.values().cancel_removals(later.iter()), expected);
    assert_eq!(documents.values().cancel_removals([put(&n1, GONE, "2")].iter()), [], "it belongs to the name");
}
