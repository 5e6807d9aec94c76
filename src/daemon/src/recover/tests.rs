//! Tests of what a recovery stores and reports, and of what is salvaged.

use std::collections::BTreeMap;

use collective_db::{Entity, Put, Salvage};
use collective_store::{MemoryStore, Store, StoredRecord};
use collective_types::roster::{Change, testing};

use super::salvage::{add_records, apply_offline, at_start};
use super::*;

const NOW: WallTime = WallTime(1_800_000_000_000);

/// Returns the store of m1.
fn store_with(roster: &Roster, records: &[StoredRecord]) -> MemoryStore {
    let mut store = MemoryStore::new();
    store.commit(&persist::encode_enrolment(MemberId([1; 16]), roster, &BTreeMap::new())).expect("in memory");
    store.commit(records).expect("in memory");
    store
}

fn restored(store: &mut MemoryStore) -> Restored {
    persist::decode(store.load().expect("in memory")).expect("readable")
}

/// Returns the records of a member's write: as a change, and as a snapshot.
fn records_of_write(member: u8) -> [Vec<StoredRecord>; 2] {
    let mut documents = Documents::new();
    let put = Put::setting("custom", Some("kept".to_owned()));
    let written = documents.write(&[put], Actor::new(MemberId([member; 16]), [1; 8]), NOW).expect("valid");
    let change = written.changes.into_iter().next().expect("a change");
    documents.durable(&change.id);
    let snapshot = documents.take_snapshot(change.id.shard);
    [Record::Change { id: change.id, bytes: change.bytes }, Record::Snapshot(snapshot)].map(persist::encode)
}

fn has_write(documents: &Documents) -> bool {
    documents.get(&Entity::Settings, "custom").is_some()
}

#[test]
fn a_recovered_member_no_longer_waits_for_its_first_sync() {
    let mut store = store_with(&testing::voters(3), &persist::encode_join());
    let recovery = plan(&mut restored(&mut store), "m1", NOW).expect("it has no quorum");
    store.commit(&recovery.records).expect("in memory");
    assert!(!restored(&mut store).awaits_first_sync);
}

#[test]
fn a_recovery_names_a_site_only_if_it_loses_all_its_members() {
    let site = testing::site("leeds", &[5], &["n1"]);
    let roster = testing::voters(5).next(&Change::AddSite { site }, NOW).expect("possible");
    for (keep, is_lost) in [("m1", true), ("m1,m5", false)] {
        let recovery = plan(&mut restored(&mut store_with(&roster, &[])), keep, NOW).expect("they have no quorum");
        for text in [recovery.asks_for_consent().message, recovery.done().notes.lines().concat()] {
            assert_eq!(text.contains("site leeds is lost"), is_lost, "{text}");
        }
    }
}

#[test]
fn a_salvage_stores_the_writes_of_members_and_none_of_another_collective() {
    let roster = testing::voters(2);
    for (author, is_salvaged) in [(2, true), (9, false)] {
        for records in records_of_write(author) {
            let mut salvage = Salvage::default();
            add_records(&mut salvage, store_with(&roster, &records).load().expect("in memory"));
            let mut documents = Documents::new();
            let salvaged = apply_offline(salvage, &roster, &mut documents);
            let after_restart = restored(&mut store_with(&roster, &salvaged)).documents;
            assert_eq!([has_write(&documents), has_write(&after_restart)], [is_salvaged; 2], "m{author}");
        }
    }
}

#[test]
fn a_member_salvages_the_readable_records_of_a_document_that_does_not_load() {
    let roster = testing::voters(2);
    let [mut records, _] = records_of_write(2);
    let StoredRecord::Change { shard, .. } = records[0] else { panic!("no change") };
    records.push(StoredRecord::Change { shard, generation: 0, actor: [1; 16], seq: 1, bytes: [0xff].into() });
    let mut store = store_with(&roster, &records);
    let mut kept = restored(&mut store);
    assert!(!has_write(&kept.documents));

    let dir = tempfile::tempdir().expect("a temporary directory");
    let salvage = at_start(dir.path(), &mut store, &kept);
    apply_offline(salvage, &roster, &mut kept.documents);
    assert!(has_write(&kept.documents));
}

#[test]
fn a_damaged_database_is_read_only_while_data_is_missing() {
    let (roster, dir) = (testing::voters(2), tempfile::tempdir().expect("a temporary directory"));
    let state_dir = dir.path().join("state");
    let mut home = StateDir::open(&state_dir).expect("a new directory");
    let mut damaged = Storage::open_store(&mut home, OnDamage::Begin).expect("a new database").store;
    damaged.commit(&records_of_write(2)[1]).expect("a good disk");
    drop(damaged);
    let database = state_dir.join(collective_store::DATABASE_FILE);
    std::fs::rename(&database, database.with_extension("redb.damaged-1")).expect("it exists");

    for is_refilling in [false, true] {
        let mut store = store_with(&roster, &[persist::refilling(is_refilling)]);
        let mut kept = restored(&mut store);
        let salvage = at_start(&state_dir, &mut store, &kept);
        apply_offline(salvage, &roster, &mut kept.documents);
        assert_eq!(has_write(&kept.documents), is_refilling);
    }
}
