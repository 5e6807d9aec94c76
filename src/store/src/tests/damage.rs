//! Tests of corrupt, missing and foreign files in a state directory. They are either rejected and left untouched, or
//! explicitly replaced from the metadata copy.

use std::collections::BTreeSet;

use super::*;
use crate::metadata_copy::COPY_FILE;

/// Creates a state directory with a member's records and one change of a document.
fn written() -> tempfile::TempDir {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let mut store = open(dir.path()).store;
    store.commit(&small()).expect("a good disk");
    store.commit(&[change(9, 1, 1, b"x")]).expect("a good disk");
    dir
}

pub(super) fn small() -> Vec<StoredRecord> {
    vec![
        StoredRecord::Incarnation(4),
        StoredRecord::Sequence(9),
        StoredRecord::Roster(b"roster".to_vec()),
        StoredRecord::Acceptor(b"promise".to_vec()),
        StoredRecord::Peer { id: MemberId([2; 16]), bytes: b"peer".to_vec() },
        StoredRecord::Setting { key: ME.into(), value: vec![1; 16] },
    ]
}

pub(super) fn loaded(records: &[StoredRecord]) -> Loaded {
    let mut store = MemoryStore::new();
    store.commit(records).expect("in memory");
    store.load().expect("in memory")
}

fn files(dir: &Path) -> BTreeMap<String, Vec<u8>> {
    let entries = std::fs::read_dir(dir).expect("is there").map(|entry| entry.expect("is there").path());
    entries
        .map(|path| {
            (path.file_name().expect("a name").to_string_lossy().into_owned(), std::fs::read(&path).expect("a file"))
        })
        .collect()
}

/// Asserts that a damaged database is refused and left alone, and that setting it aside keeps all but the documents.
#[track_caller]
fn refused_or_refilled(dir: &Path, what: &str) {
    let before = files(dir);
    let error = RedbStore::open(dir, OnDamage::Refuse).expect_err(what);
    let StoreError::Damaged { path, known, .. } = &error else { panic!("{what}: {error}") };
    assert_eq!(path, &dir.join(DATABASE_FILE), "{what}");
    let mut known = known.as_deref().cloned().expect(what);
    known.settings.remove(REFILLING); // It is there when this disk was damaged before.
    assert_eq!(known, loaded(&small()), "{what}");
    assert_eq!(files(dir), before, "{what}: refusing leaves everything alone");

    let mut opened = RedbStore::open(dir, OnDamage::SetAside).expect(what);
    let mut refilled = loaded(&small());
    refilled.settings.insert(REFILLING.to_owned(), vec![1]);
    assert_eq!(opened.store.load(), Ok(refilled), "{what}: all but the documents, and a note that these are missing");
    let aside = opened.set_aside.map(|path| std::fs::read(path).expect("is there"));
    assert_eq!(aside.as_ref(), before.get(DATABASE_FILE), "{what}");
    assert!(opened.notices[0].contains("keeps its key"), "{what}: {:?}", opened.notices);
}

#[test]
fn a_database_that_cannot_be_read_is_refused_or_set_aside_and_never_passes_for_a_new_one() {
    let whole = std::fs::read(written().path().join(DATABASE_FILE)).expect("is there");
    let garbage = b"garbage".repeat(10_000);
    for (damaged, times) in
        [(&b""[..], 2), (b"x", 1), (b"redb", 1), (&garbage, 1), (&whole[..100], 1), (&whole[..4096], 1)]
    {
        let dir = written();
        for _ in 0..times {
            write_private(&dir.path().join(DATABASE_FILE), damaged);
            refused_or_refilled(dir.path(), &format!("{} bytes", damaged.len()));
        }
    }
}

#[test]
fn a_missing_database_is_not_mistaken_for_a_first_start() {
    let dir = written();
    std::fs::remove_file(dir.path().join(DATABASE_FILE)).expect("is there");
    refused_or_refilled(dir.path(), "a missing database");

    // A release without the second copy left only the key.
    let dir = tempfile::tempdir().expect("a temporary directory");
    write_private(&dir.path().join("identity.key"), b"key");
    for on_damage in [OnDamage::Refuse, OnDamage::SetAside] {
        let error = RedbStore::open(dir.path(), on_damage).expect_err("a key without its records");
        assert!(matches!(&error, StoreError::Damaged { known: None, .. }), "{error}");
        assert!(error.to_string().contains("collective.redb is missing"), "{error}");
    }
    assert!(RedbStore::open(dir.path(), OnDamage::Begin).expect("on purpose").created);
}

#[test]
fn any_flipped_byte_is_harmless_or_refused_and_never_loses_a_record_silently() {
    let whole = written();
    let files = files(whole.path());
    let all = loaded(&[small(), vec![change(9, 1, 1, b"x")]].concat());
    let mut rng = ChaCha8Rng::seed_from_u64(5);
    let database = &files[DATABASE_FILE];
    // Offsets in the header, and others where the database holds data.
    let used: Vec<_> = (0..database.len()).filter(|at| database[*at] != 0).collect();
    let offsets: Vec<_> = (0..320).step_by(3).chain((0..120).map(|_| used[below(&mut rng, used.len())])).collect();
    let mut refused = 0;
    for offset in offsets {
        let dir = tempfile::tempdir().expect("a temporary directory");
        for (name, bytes) in &files {
            write_private(&dir.path().join(name), bytes);
        }
        let mut damaged = database.clone();
        damaged[offset] ^= 1 << below(&mut rng, 8);
        write_private(&dir.path().join(DATABASE_FILE), &damaged);
        match RedbStore::open(dir.path(), OnDamage::Refuse) {
            Ok(mut opened) => assert_eq!(opened.store.load().as_ref(), Ok(&all), "byte {offset}"),
            Err(StoreError::Damaged { .. }) => {
                refused += 1;
                assert_eq!(std::fs::read(dir.path().join(DATABASE_FILE)).expect("is there"), damaged, "byte {offset}");
            }
            Err(error) => panic!("byte {offset}: {error}"),
        }
    }
    assert!(refused > 50, "only {refused} were found out");
}

#[test]
fn a_database_of_a_newer_version_is_refused_and_left_alone() {
    // The versions of the file, of a frame, and of redb, which knows only its earlier formats.
    let file: &dyn Fn(&Path) = &|dir| {
        open(dir).store.write_raw(format::FILE_VERSION_KEY, &format::file_version_of(9)).expect("a good disk");
    };
    let frame: &dyn Fn(&Path) = &|dir| {
        open(dir).store.write_raw(&[3], &format::frame_of(2, &[3], b"?")).expect("a good disk");
    };
    let redb: &dyn Fn(&Path) = &|dir| {
        let path = dir.join(DATABASE_FILE);
        let mut bytes = std::fs::read(&path).expect("is there");
        (bytes[64], bytes[192]) = (4, 4);
        write_private(&path, &bytes);
    };
    for (what, make_newer, versions) in [("file", file, (9, 8)), ("frame", frame, (2, 1)), ("redb", redb, (4, 3))] {
        let dir = written();
        make_newer(dir.path());
        let before = files(dir.path());
        for on_damage in [OnDamage::Refuse, OnDamage::SetAside] {
            let error = RedbStore::open(dir.path(), on_damage).expect_err(what);
            let StoreError::NewerVersion { found, known, .. } = &error else { panic!("{what}: {error}") };
            assert_eq!((*found, *known), versions, "{what}");
            assert!(error.to_string().contains("written by a newer version"), "{error}");
        }
        assert_eq!(files(dir.path()).len(), before.len(), "{what}");
    }
}

#[test]
fn a_damaged_or_outdated_record_is_repaired_from_the_metadata_copy() {
    let dir = written();
    let mut store = open(dir.path()).store;
    store.write_raw(&[3], b"").expect("a good disk");
    assert!(store.load().expect("readable").has_forgotten_promises(), "a lost roster is a lost promise");
    drop(store);
    let mut opened = open(dir.path());
    assert_eq!(opened.store.load().expect("readable").roster.as_deref(), Some(&b"roster"[..]));
    assert_eq!(opened.notices.len(), 1);
    drop(opened);

    // A disk that lost its last commits, but not the second copy.
    let earlier = std::fs::read(dir.path().join(DATABASE_FILE)).expect("is there");
    let later = [StoredRecord::Sequence(10), StoredRecord::Acceptor(b"next".to_vec())];
    open(dir.path()).store.commit(&later).expect("a good disk");
    write_private(&dir.path().join(DATABASE_FILE), &earlier);
    let found = open(dir.path()).store.load().expect("readable");
    assert_eq!((found.sequence, found.acceptor.as_deref(), found.changes.len()), (Some(10), Some(&b"next"[..]), 1));
}

#[test]
fn most_of_a_damaged_database_is_salvaged_even_after_a_crash() {
    for has_crashed in [false, true] {
        salvage_most(has_crashed);
    }
}

fn salvage_most(has_crashed: bool) {
    let dir = written();
    let changes: Vec<_> = (0..60).map(|shard| change(shard, 2, 1, &[shard; 1_500])).collect();
    let path = dir.path().join(DATABASE_FILE);
    let mut store = open(dir.path()).store;
    store.commit(&changes).expect("a good disk");
    let crashed = std::fs::read(&path).expect("is there");
    drop(store);
    let whole = if has_crashed { crashed } else { std::fs::read(&path).expect("is there") };
    let mut rng = ChaCha8Rng::seed_from_u64(3);
    for round in 0..20 {
        // Anywhere in a page of changes: in its header, a key, or a value.
        let shard = u8::try_from(1 + below(&mut rng, 58)).expect("small");
        let record = whole.windows(1_500).position(|window| window == [shard; 1_500]).expect("is there");
        let mut damaged = whole.clone();
        damaged[record / 4_096 * 4_096 + below(&mut rng, 4_096)] ^= 1 << below(&mut rng, 8);
        write_private(&path, &damaged);

        let mut remains = Remains::read(dir.path()).expect("readable");
        let found = remains.load();
        assert_eq!((found.roster.as_deref(), found.damaged.len()), (Some(&b"roster"[..]), 0), "round {round}");
        assert!(found.changes.len() >= 50, "round {round}: {} of 61", found.changes.len());
        remains.drop_documents(&BTreeSet::from([0]), false);
        let expected = found.changes.iter().filter(|change| change.shard != 0).count();
        let aside = remains.store().expect("a good disk");
        assert_eq!(std::fs::read(&aside).expect("is there"), damaged);
        assert_eq!(open(dir.path()).store.load().expect("readable").changes.len(), expected, "round {round}");
    }
}

#[test]
fn a_damaged_or_outdated_metadata_copy_is_replaced() {
    let dir = written();
    let path = dir.path().join(COPY_FILE);
    let right = std::fs::read(&path).expect("is there");
    for damaged in [&b""[..], &right[..right.len() - 1], &[7; 300]] {
        write_private(&path, damaged);
        assert!(open(dir.path()).notices.is_empty());
        assert_eq!(std::fs::read(&path).expect("is there"), right);
    }
    let mut store = RedbStore::open(dir.path(), OnDamage::Begin).expect("on purpose").store;
    assert_eq!(store.load(), Ok(Loaded::default()));
    store.commit(&[StoredRecord::Incarnation(1)]).expect("a good disk");
    drop(store);
    assert_eq!(open(dir.path()).store.load(), Ok(loaded(&[StoredRecord::Incarnation(1)])));
}

#[test]
fn salvage_does_not_restore_deleted_records_from_the_previous_commit() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let mut store = open(dir.path()).store;
    store.commit(&small()).expect("a good disk");
    let id = InviteId([1; 8]);
    store.commit(&[StoredRecord::Invite { id, bytes: vec![1] }]).expect("a good disk");
    store.commit(&[StoredRecord::DropInvite(id)]).expect("a good disk");
    let left = tempfile::tempdir().expect("a temporary directory");
    write_private(&left.path().join(DATABASE_FILE), &std::fs::read(dir.path().join(DATABASE_FILE)).expect("readable"));
    let remains = Remains::read(left.path()).expect("readable").load();
    assert_eq!((remains.incarnation, remains.invites.len()), (Some(4), 0));
}
