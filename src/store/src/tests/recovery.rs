//! Tests of what recovery takes from the metadata copy, and of what a salvage keeps.

use std::collections::BTreeSet;

use super::damage::{loaded, small};
use super::*;
use crate::damage_report::DamageReport;
use crate::journal::JOURNAL_FILE;
use crate::metadata_copy::COPY_FILE;

pub(super) fn stored(records: &[StoredRecord]) -> tempfile::TempDir {
    let dir = tempfile::tempdir().expect("a temporary directory");
    open(dir.path()).store.commit(records).expect("a good disk");
    dir
}

/// Returns a state directory whose database and metadata copy have different records.
fn diverged(database: &[StoredRecord], copy: &[StoredRecord]) -> tempfile::TempDir {
    let dir = stored(database);
    std::fs::copy(stored(copy).path().join(COPY_FILE), dir.path().join(COPY_FILE)).expect("our own files");
    dir
}

pub(super) fn snapshot(shard: u8) -> StoredRecord {
    StoredRecord::Snapshot { shard, generation: 0, bytes: vec![1], covers: Vec::new() }
}

#[test]
fn promises_are_taken_from_the_copy_only_if_it_has_a_higher_counter_of_the_same_member() {
    let another_member = StoredRecord::Setting { key: ME.into(), value: vec![2; 16] };
    for (differences, is_repaired) in [
        (vec![StoredRecord::Incarnation(5)], true),
        (vec![StoredRecord::Sequence(10)], true),
        (Vec::new(), false),
        (vec![StoredRecord::Sequence(8)], false),
        (vec![StoredRecord::Sequence(10), another_member], false),
    ] {
        let copy = [small(), vec![StoredRecord::Acceptor(b"other".to_vec())], differences].concat();
        let dir = diverged(&small(), &copy);
        let mut found = open(dir.path()).store.load().expect("readable");
        assert_eq!(found.settings.remove(REFILLING).is_some(), is_repaired, "{copy:?}");
        assert_eq!(found, loaded(&if is_repaired { copy } else { small() }));
    }
}

#[test]
fn a_repair_deletes_an_outdated_promise_but_no_other_record() {
    let invite = StoredRecord::Invite { id: InviteId([1; 8]), bytes: vec![1] };
    let dir = diverged(&[StoredRecord::Acceptor(vec![1]), invite], &[StoredRecord::Sequence(1)]);
    let found = open(dir.path()).store.load().expect("readable");
    assert_eq!((found.acceptor, found.invites.len()), (None, 1));
}

#[test]
fn an_intact_but_empty_database_beside_a_copy_is_damaged() {
    let dir = diverged(&[], &small());
    assert!(matches!(RedbStore::open(dir.path(), OnDamage::Refuse), Err(StoreError::Damaged { known: Some(_), .. })));
}

#[test]
fn a_second_damaged_database_does_not_overwrite_the_first() {
    let dir = stored(&small());
    for content in ["first", "second"] {
        write_private(&dir.path().join(DATABASE_FILE), content.as_bytes());
        assert_eq!(Remains::read(dir.path()).expect("the copy is intact").load().roster, loaded(&small()).roster);
        RedbStore::open(dir.path(), OnDamage::SetAside).expect("the copy is intact");
    }
    assert_eq!(aside_in(dir.path()).expect("readable").len(), 2);
}

#[test]
fn a_damaged_magic_number_costs_no_record_and_only_a_file_without_its_copy_is_beyond_salvage() {
    let records = [&small()[..], &[change(1, 1, 1, b"value")]].concat();
    let dir = stored(&records);
    let path = dir.path().join(DATABASE_FILE);
    assert!(!dir.path().join(JOURNAL_FILE).exists(), "the database has the only copy of the change");

    let mut bytes = std::fs::read(&path).expect("is there");
    bytes[..4].fill(0x55);
    write_private(&path, &bytes);
    assert_eq!(Remains::read(dir.path()).expect("readable").load(), loaded(&records));

    write_private(&path, b"nothing");
    std::fs::remove_file(dir.path().join(COPY_FILE)).expect("is there");
    assert!(matches!(Remains::read(dir.path()), Err(StoreError::Damaged { .. })));
}

#[test]
fn a_salvage_takes_all_small_records_from_the_copy() {
    let copy = [StoredRecord::Sequence(10)];
    let dir = diverged(&small(), &copy);
    assert_eq!(Remains::read(dir.path()).expect("readable").load(), loaded(&copy));
}

#[test]
fn a_salvage_drops_only_the_changes_that_follow_a_gap_in_a_damaged_document() {
    let kept = vec![
        change(1, 1, 1, b"first"),
        change(1, 1, 2, b"second"),
        change(1, 3, 1, b"of another author"),
        snapshot(2),
        change(2, 1, 7, b"after the snapshot"),
        change(3, 1, 5, b"in an intact document"),
    ];
    let orphans = vec![change(1, 1, 4, b""), change(1, 1, 5, b""), change(1, 2, 2, b""), change(2, 1, 9, b"")];
    let dir = stored(&[kept.clone(), orphans].concat());
    let mut remains = Remains::read(dir.path()).expect("readable");
    remains.drop_orphans(&BTreeSet::from([1, 2]));
    assert_eq!(remains.load(), loaded(&kept));
}

#[test]
fn a_salvage_drops_a_snapshot_only_with_its_whole_document() {
    let records = [change(1, 1, 1, b""), snapshot(1), snapshot(2), change(2, 1, 1, b"")];
    let dir = stored(&records);
    let mut remains = Remains::read(dir.path()).expect("readable");
    for (whole, kept) in [(false, &records[1..]), (true, &records[2..])] {
        remains.drop_documents(&BTreeSet::from([1]), whole);
        assert_eq!(remains.load(), loaded(kept));
    }
}

#[test]
fn a_report_of_damage_stays_if_it_has_grown_during_the_repair() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let report = DamageReport { path: dir.path().join("damaged") };
    for name in ["first", "second"] {
        report.add(name).expect("a good disk");
    }
    report.resolve("first\n");
    report.resolve(&report.read().expect("the second file is still damaged"));
    assert_eq!(report.read(), None);
}

#[test]
fn a_salvage_reads_a_document_from_both_ends_up_to_the_damage() {
    let dir = stored(&Vec::from_iter((1..=9).map(|seq| change(1, 1, seq.into(), &[seq; 3_000]))));
    let path = dir.path().join(DATABASE_FILE);
    let mut bytes = std::fs::read(&path).expect("it exists");
    let page = bytes.chunks_mut(4_096).find(|page| page[1_000..2_000] == [5; 1_000]).expect("the fifth change");
    page.fill(0xff);
    write_private(&path, &bytes);
    let found = Remains::read(dir.path()).expect("readable").load().changes;
    assert_eq!(Vec::from_iter(found.iter().map(|change| change.seq)), [1, 2, 3, 4, 6, 7, 8, 9]);
}

#[test]
fn a_salvage_restores_no_deleted_record_from_the_journal() {
    let dir = stored(&[]);
    for commits in [1..9, 9..10] {
        let mut store = open(dir.path()).store;
        for commit in commits {
            let id = InviteId([1; 8]);
            let record =
                if commit < 9 { StoredRecord::Invite { id, bytes: vec![1] } } else { StoredRecord::DropInvite(id) };
            store.commit(&[record]).expect("a good disk");
        }
    }
    std::fs::remove_file(dir.path().join(COPY_FILE)).expect("it exists");
    assert!(Remains::read(dir.path()).expect("readable").load().invites.is_empty());
}

#[test]
fn the_newest_file_version_is_replayed_after_a_kill() {
    let dir = stored(&[snapshot(1), StoredRecord::Setting { key: DOCUMENT_FORMAT.into(), value: vec![2] }]);
    let mut store = open(dir.path()).store;
    for seq in 1..=6 {
        store.commit(&[change(1, 1, seq, b"")]).expect("a good disk");
    }
    std::mem::forget(store);
    assert_eq!(open(dir.path()).store.load().expect("readable").changes.len(), 6);
}

#[test]
fn a_salvage_fills_a_gap_from_the_previous_commit() {
    let dir = stored(&[change(1, 1, 1, b"earlier")]);
    let path = dir.path().join(DATABASE_FILE);
    let mut store = open(dir.path()).store;
    store.commit(&[change(1, 1, 2, &[5; 3_000])]).expect("a good disk");
    std::mem::forget(store);
    let mut bytes = std::fs::read(&path).expect("it exists");
    bytes.chunks_mut(4_096).find(|page| page[1_000..2_000] == [5; 1_000]).expect("both changes").fill(0xff);
    write_private(&path, &bytes);
    assert_eq!(Remains::read(dir.path()).expect("readable").load(), loaded(&[change(1, 1, 1, b"earlier")]));
}

#[test]
fn a_salvage_skips_a_record_of_a_newer_version() {
    let known = [StoredRecord::Sequence(1), change(1, 1, 1, b"known")];
    let dir = stored(&known);
    let key = format::change_key(1, 0, &[1; 16], 2);
    open(dir.path()).store.write_raw(&key, &format::frame_of(2, &key, b"?")).expect("a good disk");
    assert!(matches!(open(dir.path()).store.load(), Err(StoreError::NewerVersion { .. })));
    Remains::read(dir.path()).and_then(Remains::store).expect("a good disk");
    assert_eq!(open(dir.path()).store.load(), Ok(loaded(&known)));
}

#[test]
fn a_database_that_is_salvaged_after_a_kill_needs_no_journal() {
    let dir = stored(&small());
    let mut store = open(dir.path()).store;
    (1..=6).for_each(|seq| store.commit(&[change(1, 1, seq, b"")]).expect("a good disk"));
    std::mem::forget(store);
    Remains::read(dir.path()).expect("readable").store().expect("a good disk");
    assert_eq!(open(dir.path()).store.load().expect("intact").changes.len(), 6);
}

#[test]
fn a_salvaged_database_opens_if_only_documents_are_left() {
    let dir = stored(&[snapshot(1)]);
    Remains::read(dir.path()).expect("readable").store().expect("a good disk");
    assert_eq!(open(dir.path()).store.load().expect("intact").snapshots.len(), 1);
}
