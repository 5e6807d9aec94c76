//! Tests of what the store concludes from the files that it finds, and from errors while it opens them.

use std::os::unix::fs::PermissionsExt;

use super::damage::{loaded, small};
use super::recovery::stored;
use super::*;
use crate::metadata_copy::{COPY_FILE, MetadataCopy};
use crate::power_loss::{cuts_during, put};

#[test]
fn a_disk_that_fails_while_it_is_opened_is_not_reported_as_damage() {
    let [full, dead, unsynced] = [(); 3].map(|()| FaultyDisk::default());
    full.fill_up_at(Some(0));
    assert!(matches!(on_disk(&full), Err(StoreError::Full { .. })));
    dead.die_after(0);
    assert!(matches!(on_disk(&dead), Err(StoreError::Unopened { .. })));
    unsynced.fail_sync(0);
    assert!(matches!(on_disk(&unsynced), Err(StoreError::Fatal { .. })));
}

#[test]
fn unsafe_permissions_are_no_reason_to_set_a_database_aside() {
    for name in [DATABASE_FILE, COPY_FILE] {
        let dir = stored(&small());
        std::fs::set_permissions(dir.path().join(name), PermissionsExt::from_mode(0o644)).expect("our own file");
        let error = RedbStore::open(dir.path(), OnDamage::SetAside).expect_err(name);
        assert!(matches!(error, StoreError::Dir(DirError::TooOpen { .. })), "{error}");
        assert_eq!(aside_in(dir.path()).expect("readable"), []);
    }
}

#[test]
fn an_unreadable_file_version_or_an_obsolete_redb_format_is_damage_and_not_a_newer_version() {
    let unreadable = stored(&small());
    open(unreadable.path()).store.write_raw(format::FILE_VERSION_KEY, b"garbage").expect("a good disk");
    let obsolete = stored(&small());
    let path = obsolete.path().join(DATABASE_FILE);
    let mut bytes = std::fs::read(&path).expect("it exists");
    // Each of the two commit slots begins with the format.
    (bytes[64], bytes[192]) = (1, 1);
    write_private(&path, &bytes);
    for dir in [unreadable, obsolete] {
        assert!(matches!(RedbStore::open(dir.path(), OnDamage::Refuse), Err(StoreError::Damaged { .. })));
    }
}

#[test]
fn a_flipped_bit_in_one_format_field_is_damage_and_not_a_newer_version() {
    for offset in [64, 192] {
        for bit in 0..8 {
            let dir = stored(&small());
            let path = dir.path().join(DATABASE_FILE);
            let mut bytes = std::fs::read(&path).expect("it exists");
            bytes[offset] ^= 1 << bit;
            write_private(&path, &bytes);
            let opened = RedbStore::open(dir.path(), OnDamage::Refuse);
            assert!(matches!(opened, Err(StoreError::Damaged { .. })), "bit {bit} at {offset}: {opened:?}");
        }
    }
}

#[test]
fn a_power_cut_never_leaves_a_new_database_with_the_promises_of_the_previous_one() {
    let dir = stored(&small());
    let (_opened, cuts) =
        cuts_during(dir.path(), || RedbStore::open(dir.path(), OnDamage::Begin).expect("a good disk"));
    let mut is_new = Vec::new();
    for cut in &cuts {
        let found = open(put(cut).path()).store.load().expect("readable");
        assert!(found.is_empty() || found == loaded(&small()), "{found:?}");
        is_new.push(found.is_empty());
    }
    assert!(matches!(is_new[..], [false, .., true]));
}

#[test]
fn a_damaged_promise_that_the_copy_lacks_is_still_reported_as_forgotten() {
    // The keys of both counters, the roster, the Paxos promise, and a setting.
    for (key, is_promise) in [(&[1][..], true), (&[2], true), (&[3], true), (&[4], true), (b"\x07name", false)] {
        let dir = stored(&[]);
        open(dir.path()).store.write_raw(key, b"garbage").expect("a good disk");
        let found = open(dir.path()).store.load().expect("readable");
        assert_eq!((found.has_forgotten_promises(), found.damaged[0].shard), (is_promise, None), "{key:?}");
    }
}

#[test]
fn the_record_of_a_peer_reaches_the_copy_with_the_next_promise() {
    let dir = stored(&[]);
    let mut store = open(dir.path()).store;
    let peer = StoredRecord::Peer { id: MemberId([2; 16]), bytes: vec![1] };
    for (record, peers) in [(peer, 0), (StoredRecord::Sequence(1), 1)] {
        store.commit(&[record]).expect("a good disk");
        assert_eq!(MetadataCopy::read(dir.path()).expect("readable").expect("intact").load().peers.len(), peers);
    }
}

#[test]
fn a_promise_is_not_acknowledged_while_the_copy_keeps_an_older_one() {
    let dir = stored(&small());
    let mut store = open(dir.path()).store;
    std::fs::set_permissions(dir.path().join(COPY_FILE), PermissionsExt::from_mode(0o644)).expect("our own file");
    let error = store.commit(&[StoredRecord::Sequence(10)]).expect_err("the copy must not be used");
    assert!(error.is_fatal(), "{error}");
    assert_eq!(store.commit(&[change(1, 1, 1, b"")]), Err(error));
}
