//! Tests that acknowledged records and their directory entries survive power loss, and that a full disk still accepts a
//! member's Paxos promises.

use test_support::runs_apart;

use super::damage::{loaded, small};
use super::history::{history, past};
use super::recovery::snapshot;
use super::*;
use crate::power_loss::{cuts_during, fail_next_sync, put};

/// Runs a command with a path as its last argument.
fn run_on(path: &Path, command: &str) {
    let mut words = command.split(' ');
    let mut command = std::process::Command::new(words.next().expect("a program"));
    assert!(command.args(words).arg(path).status().is_ok_and(|status| status.success()));
}

#[test]
fn a_new_store_outlives_a_power_cut_with_all_that_was_acknowledged_and_its_copy() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let (_store, cuts) = cuts_during(dir.path(), || {
        let mut store = open(dir.path()).store;
        store.commit(&small()).expect("a good disk");
        store
    });
    let left = put(cuts.last().expect("what is durable in the end"));
    let mut found = open(left.path());
    assert_eq!((found.created, found.notices.len()), (false, 0));
    assert_eq!(found.store.load(), Ok(loaded(&small())));
    drop(found);

    // Opening repaired any damage to the copy, so this uses what the power cut left.
    let left = put(cuts.last().expect("what is durable in the end"));
    std::fs::remove_file(left.path().join(DATABASE_FILE)).expect("it was just opened");
    let error = RedbStore::open(left.path(), OnDamage::Refuse).expect_err("the database is gone");
    let StoreError::Damaged { known: Some(known), .. } = &error else { panic!("{error}") };
    assert_eq!(**known, loaded(&small()), "the second copy is durable, too");
}

#[test]
fn a_damaged_database_is_set_aside_durably() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    open(dir.path()).store.commit(&small()).expect("a good disk");
    write_private(&dir.path().join(DATABASE_FILE), b"garbage");
    let (_opened, cuts) = cuts_during(dir.path(), || RedbStore::open(dir.path(), OnDamage::SetAside).expect("a copy"));
    for cut in &cuts {
        // At every moment, the database is intact, or is reported as damaged or missing.
        let left = put(cut);
        match RedbStore::open(left.path(), OnDamage::Refuse) {
            Ok(mut opened) => assert_eq!(opened.store.load().expect("whole").incarnation, Some(4)),
            Err(StoreError::Damaged { known, .. }) => assert_eq!(known.expect("the copy").incarnation, Some(4)),
            Err(error) => panic!("{error}"),
        }
    }
    let left = put(cuts.last().expect("what is durable in the end"));
    assert!(!open(left.path()).created);
    assert_eq!(std::fs::read(left.path().join("collective.redb.damaged-1")).expect("is there"), b"garbage");
}

#[test]
fn a_disk_that_is_full_of_documents_takes_promises_and_can_be_opened_again() {
    const NAME: &str = "tests::durable::a_disk_that_is_full_of_documents_takes_promises_and_can_be_opened_again";
    if !runs_apart(NAME, &["--mount"]) {
        return;
    }
    let disk = tempfile::tempdir().expect("a temporary directory");
    run_on(disk.path(), "mount -t tmpfs -o size=6m,mode=700 small");
    let dir = disk.path().join("state");
    std::fs::create_dir(&dir).expect("there is room");

    let mut store = open(&dir).store;
    for (actor, bytes) in [(1, 30_000), (2, 3_000), (3, 10)] {
        let refused = (1..1_000).find_map(|seq| store.commit(&[change(1, actor, seq, &vec![7; bytes])]).err());
        assert!(matches!(refused, Some(StoreError::Full { .. })), "{refused:?}");
    }
    for sequence in 1..50 {
        let promise = [StoredRecord::Sequence(sequence), StoredRecord::Acceptor(vec![7; 2_000])];
        assert_eq!(store.commit(&promise), Ok(()), "promise {sequence}");
    }
    drop(store);
    let mut again = open(&dir).store;
    assert_eq!(again.load().expect("whole").sequence, Some(49));
    assert_eq!(again.commit(&[StoredRecord::Incarnation(2)]), Ok(()), "a start needs room for its incarnation");
    drop(again);
    run_on(disk.path(), "umount");
}

#[test]
fn the_copy_has_every_promise_and_nothing_that_was_deleted() {
    let peer = || StoredRecord::Peer { id: MemberId([2; 16]), bytes: b"later".to_vec() };
    let id = InviteId([1; 8]);
    for (record, acceptor, invites) in
        [(StoredRecord::Acceptor(b"next".to_vec()), &b"next"[..], 1), (StoredRecord::DropInvite(id), b"promise", 0)]
    {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let mut store = open(dir.path()).store;
        store.commit(&small()).expect("a good disk");
        store.commit(&[StoredRecord::Invite { id, bytes: vec![1] }]).expect("a good disk");
        // What is known of another member needs no copy, but may follow in the same save.
        store.commit(&[record, peer()]).expect("a good disk");
        drop(store);
        std::fs::remove_file(dir.path().join(DATABASE_FILE)).expect("it was just closed");
        let error = RedbStore::open(dir.path(), OnDamage::Refuse).expect_err("the database is gone");
        let StoreError::Damaged { known: Some(known), .. } = &error else { panic!("{error}") };
        assert_eq!((known.acceptor.as_deref(), known.invites.len()), (Some(acceptor), invites));
    }
}

#[test]
fn the_metadata_copy_is_written_after_the_database() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let mut store = open(dir.path()).store;
    store.commit(&small()).expect("a good disk");
    // The copy would be emptied and the save succeed, if its own sync failed.
    fail_next_sync();
    assert!(store.commit(&[StoredRecord::Sequence(10)]).is_err(), "the first sync is that of the database");
}

#[test]
fn the_history_is_given_up_before_documents_when_space_runs_out() {
    if !runs_apart("tests::durable::the_history_is_given_up_before_documents_when_space_runs_out", &["--mount"]) {
        return;
    }
    let dir = tempfile::tempdir().expect("a temporary directory");
    // A tmpfs of size 0 has no limit, and reports no free space.
    for (size, has_room) in [("6m", false), ("16m", true), ("0", true)] {
        run_on(dir.path(), &format!("mount -t tmpfs -o size={size},mode=700 small"));
        assert_eq!(open(dir.path()).store.commit(&[past(), snapshot(1)]), Ok(()), "{size}");
        assert_eq!(history(dir.path()).is_whole(1), has_room, "{size}");
        assert_eq!(history(dir.path()).bytes() > 0, has_room, "{size}");
        run_on(dir.path(), "umount");
    }
}

#[test]
fn an_unmounted_state_directory_gets_no_new_database() {
    if !runs_apart("tests::durable::an_unmounted_state_directory_gets_no_new_database", &["--mount"]) {
        return;
    }
    let parent = tempfile::tempdir().expect("a temporary directory");
    let dir = parent.path().join("state");
    std::fs::create_dir(&dir).expect("there is room");
    run_on(&dir, "mount -t tmpfs -o mode=700 state");
    assert!(open(&dir).created);
    assert!(!open(&dir).created);
    run_on(&dir, "umount");
    assert!(matches!(RedbStore::open(&dir, OnDamage::SetAside), Err(StoreError::Unopened { .. })));
}

#[test]
fn even_a_small_change_leaves_the_spare_room_to_promises() {
    const NAME: &str = "tests::durable::even_a_small_change_leaves_the_spare_room_to_promises";
    if !runs_apart(NAME, &["--mount"]) {
        return;
    }
    let dir = tempfile::tempdir().expect("a temporary directory");
    run_on(dir.path(), "mount -t tmpfs -o size=6m,mode=700 small");
    let mut store = open(dir.path()).store;
    let system = rustix::fs::statvfs(dir.path()).expect("it is mounted");
    let filler = dir.path().join("filler");
    write_private(&filler, &vec![0; (system.f_bavail * system.f_frsize) as usize - 400_000]);
    assert!(matches!(store.commit(&[change(1, 1, 1, b"")]), Err(StoreError::Full { .. })));
    assert_eq!(store.commit(&small()), Ok(()));
    std::fs::remove_file(filler).expect("it exists");
    assert_eq!(store.commit(&[change(1, 1, 1, b"")]), Ok(()));
    drop(store);
    run_on(dir.path(), "umount");
}
