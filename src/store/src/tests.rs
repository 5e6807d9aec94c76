//! The conformance suite for all stores, and crash and fault injection tests of the on-disk store.

mod damage;
mod durable;
mod history;
mod journal;
mod opening;
mod recovery;
mod save_queue;

use std::path::Path;

use rand_chacha::ChaCha8Rng;
use rand_core::{Rng, SeedableRng};

use super::faults::{FaultyDisk, below};
use super::*;

// One suite for all stores. `open` opens the same records again, as after a restart.

fn conformance(open: &mut dyn FnMut() -> Box<dyn Store>) {
    an_empty_store_loads_nothing(open);
    every_kind_of_record_reads_back(open);
    a_later_record_replaces_an_earlier_one(open);
    what_is_dropped_is_gone(open);
    a_snapshot_deletes_exactly_the_changes_it_covers(open);
    a_refused_group_changes_nothing(open);
}

fn an_empty_store_loads_nothing(open: &mut dyn FnMut() -> Box<dyn Store>) {
    assert_eq!(open().load(), Ok(Loaded::default()));
    assert_eq!(open().commit(&[]), Ok(()));
    assert!(open().load().expect("readable").is_empty());
}

fn every_kind_of_record_reads_back(open: &mut dyn FnMut() -> Box<dyn Store>) {
    let records = [
        StoredRecord::Incarnation(7),
        StoredRecord::Sequence(u64::MAX),
        StoredRecord::Roster(b"roster".to_vec()),
        StoredRecord::Acceptor(b"promise".to_vec()),
        StoredRecord::Invite { id: InviteId([1; 8]), bytes: b"invite".to_vec() },
        StoredRecord::Peer { id: MemberId([2; 16]), bytes: b"peer".to_vec() },
        StoredRecord::Setting { key: "name".into(), value: b"mgt1".to_vec() },
        StoredRecord::Setting { key: String::new(), value: Vec::new() },
        StoredRecord::Snapshot { shard: 64, generation: 1, bytes: b"document".to_vec(), covers: Vec::new() },
        change(3, 9, 256, b"later"),
        change(3, 9, 1, b"earlier"),
        change(0, 255, 1, b""),
    ];
    assert_eq!(open().commit(&records), Ok(()));

    let loaded = open().load().expect("readable");

    let stored = |shard, actor, seq, bytes: &[u8]| StoredChange {
        shard,
        generation: 0,
        actor: [actor; 16],
        seq,
        bytes: bytes.to_vec(),
    };
    let expected = Loaded {
        incarnation: Some(7),
        sequence: Some(u64::MAX),
        roster: Some(b"roster".to_vec()),
        acceptor: Some(b"promise".to_vec()),
        invites: BTreeMap::from([(InviteId([1; 8]), b"invite".to_vec())]),
        peers: BTreeMap::from([(MemberId([2; 16]), b"peer".to_vec())]),
        settings: BTreeMap::from([("name".to_owned(), b"mgt1".to_vec()), (String::new(), Vec::new())]),
        snapshots: BTreeMap::from([((64, 1), b"document".to_vec())]),
        changes: vec![stored(0, 255, 1, b""), stored(3, 9, 1, b"earlier"), stored(3, 9, 256, b"later")],
        damaged: Vec::new(),
    };
    assert_eq!(loaded, expected);
    assert!(open().size_bytes() > 0);
}

fn a_later_record_replaces_an_earlier_one(open: &mut dyn FnMut() -> Box<dyn Store>) {
    assert_eq!(open().commit(&[StoredRecord::Incarnation(8), StoredRecord::Incarnation(9)]), Ok(()));
    assert_eq!(open().load().expect("readable").incarnation, Some(9));
}

fn what_is_dropped_is_gone(open: &mut dyn FnMut() -> Box<dyn Store>) {
    let drops = [StoredRecord::DropInvite(InviteId([1; 8]))];
    assert_eq!(open().commit(&drops), Ok(()));
    assert_eq!(open().commit(&drops), Ok(()), "dropping what is gone is no error");
    let loaded = open().load().expect("readable");
    assert_eq!((loaded.acceptor, loaded.invites.len(), loaded.peers.len()), (Some(b"promise".to_vec()), 0, 1));
    assert_eq!(loaded.roster, Some(b"roster".to_vec()));
}

fn a_snapshot_deletes_exactly_the_changes_it_covers(open: &mut dyn FnMut() -> Box<dyn Store>) {
    let other_generation =
        StoredRecord::Change { shard: 5, generation: 1, actor: [1; 16], seq: 1, bytes: (*b"next").into() };
    let mut records: Vec<_> = (1..=10).flat_map(|seq| [change(5, 1, seq, b"a"), change(5, 2, seq, b"b")]).collect();
    records.extend([change(5, 3, 1, b"c"), change(6, 1, 1, b"d"), other_generation]);
    assert_eq!(open().commit(&records), Ok(()));
    let covers = vec![([1; 16], 10), ([2; 16], 4)];
    let snapshot = StoredRecord::Snapshot { shard: 5, generation: 0, bytes: b"whole".to_vec(), covers };
    assert_eq!(open().commit(&[snapshot]), Ok(()));

    let loaded = open().load().expect("readable");

    let left: Vec<_> = loaded
        .changes
        .iter()
        .filter(|change| matches!(change.shard, 5 | 6))
        .map(|change| (change.shard, change.generation, change.actor[0], change.seq))
        .collect();
    let expected: Vec<_> =
        (5..=10).map(|seq| (5, 0, 2, seq)).chain([(5, 0, 3, 1), (5, 1, 1, 1), (6, 0, 1, 1)]).collect();
    assert_eq!(left, expected);
    assert_eq!(loaded.snapshots[&(5, 0)], b"whole");
}

fn a_refused_group_changes_nothing(open: &mut dyn FnMut() -> Box<dyn Store>) {
    let before = open().load();
    let group = [StoredRecord::Incarnation(99), StoredRecord::Setting { key: "k".repeat(1_000), value: Vec::new() }];
    assert!(matches!(open().commit(&group), Err(StoreError::Refused(_))));
    assert_eq!(open().load(), before);
}

#[test]
fn the_store_in_memory_conforms() {
    let store = MemoryStore::new();
    conformance(&mut || Box::new(store.clone()));
}

#[test]
fn the_store_on_disk_conforms() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    conformance(&mut || Box::new(open(dir.path()).store));
}

#[test]
fn the_store_on_disk_conforms_when_it_stays_open() {
    /// Several handles to one open store.
    struct Shared(Arc<std::sync::Mutex<RedbStore>>);
    impl Store for Shared {
        fn commit(&mut self, records: &[StoredRecord]) -> Result<(), StoreError> {
            self.0.lock().expect("not poisoned").commit(records)
        }
        fn load(&mut self) -> Result<Loaded, StoreError> {
            self.0.lock().expect("not poisoned").load()
        }
        fn size_bytes(&self) -> u64 {
            self.0.lock().expect("not poisoned").size_bytes()
        }
    }
    let store = Arc::new(std::sync::Mutex::new(on_disk(&FaultyDisk::default()).expect("a good disk")));
    conformance(&mut || Box::new(Shared(store.clone())));
}

// Files.

#[test]
fn a_new_database_is_private_and_reports_that_it_is_new() {
    use std::os::unix::fs::MetadataExt;
    let dir = tempfile::tempdir().expect("a temporary directory");
    assert!(open(dir.path()).created);
    assert!(!open(dir.path()).created);
    let metadata = std::fs::metadata(dir.path().join(DATABASE_FILE)).expect("is there");
    assert_eq!(metadata.mode() & 0o7777, 0o600);
}

#[test]
fn an_interrupted_creation_is_restarted() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    std::fs::write(dir.path().join("collective.redb.new"), b"half a data").expect("can be written");
    assert!(open(dir.path()).created);
    assert!(!dir.path().join("collective.redb.new").exists());
}

#[test]
fn one_damaged_record_leaves_the_others_readable() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let mut store = open(dir.path()).store;
    let records = [
        StoredRecord::Incarnation(4),
        StoredRecord::Roster(b"roster".to_vec()),
        change(9, 1, 1, b"x"),
        change(9, 1, 2, b"y"),
    ];
    store.commit(&records).expect("a good disk");
    let mut key = vec![9, 9, 0, 0, 0, 0, 0, 0, 0, 0];
    key.extend([1; 16]);
    key.extend(2_u64.to_be_bytes());
    store.write_raw(&key, b"not a frame").expect("a good disk");

    let loaded = store.load().expect("readable");

    assert_eq!((loaded.incarnation, loaded.changes.len()), (Some(4), 1));
    assert_eq!((loaded.damaged[0].kind, loaded.damaged[0].shard), (RecordKind::Change, Some(9)));
    assert!(!loaded.has_forgotten_promises());

    store.write_raw(&[3], b"").expect("a good disk");
    assert!(store.load().expect("readable").has_forgotten_promises(), "a lost roster is a lost promise");
}

// Faults.

#[test]
fn a_failed_sync_is_fatal_and_everything_after_it_is_refused() {
    for number in 0..3 {
        let disk = FaultyDisk::default();
        let mut store = on_disk(&disk).expect("a good disk");
        store.commit(&[StoredRecord::Incarnation(1)]).expect("a good disk");
        disk.fail_sync(number);
        let mut acknowledged = 1;
        let error = (2..10).find_map(|incarnation| {
            let error = store.commit(&[StoredRecord::Incarnation(incarnation)]).err();
            acknowledged = if error.is_none() { incarnation } else { acknowledged };
            error
        });
        let error = error.expect("every commit syncs");
        assert!(matches!(&error, StoreError::Fatal { reason, .. } if reason.starts_with("sync: ")), "{error}");
        // The disk works again, but the store stays closed.
        assert_eq!(store.commit(&[StoredRecord::Incarnation(50)]), Err(error.clone()));
        assert_eq!(store.load(), Err(error));
        drop(store);
        let found = on_disk(&FaultyDisk::with(disk.image())).expect("readable").load().expect("readable").incarnation;
        assert!(found == Some(acknowledged) || found == Some(acknowledged + 1), "{found:?}");
    }
}

#[test]
fn a_failed_write_is_fatal() {
    let disk = FaultyDisk::default();
    let mut store = on_disk(&disk).expect("a good disk");
    disk.die_after(disk.steps() + 1);
    let error = store.commit(&[StoredRecord::Incarnation(1)]).expect_err("the disk died");
    assert!(error.is_fatal(), "{error}");
}

#[test]
fn a_full_disk_refuses_the_write_and_takes_the_next_one_when_there_is_room() {
    let disk = FaultyDisk::default();
    let mut store = on_disk(&disk).expect("a good disk");
    store.commit(&[StoredRecord::Incarnation(1)]).expect("room");
    disk.fill_up_at(Some(disk.len_now()));
    let large = StoredRecord::Snapshot { shard: 1, generation: 0, bytes: vec![7; 8 << 20], covers: Vec::new() };
    let before = store.load();

    for _ in 0..2 {
        let error = store.commit(std::slice::from_ref(&large)).expect_err("no room");
        assert!(matches!(error, StoreError::Full { .. }), "{error}");
        assert!(error.to_string().contains("not enough disk space"), "{error}");
        assert_eq!(store.load(), before);
    }
    // What fits is still accepted, and what was stored is still there.
    assert_eq!(store.commit(&[StoredRecord::Incarnation(2)]), Ok(()));
    disk.fill_up_at(None);
    assert_eq!(store.commit(&[large]), Ok(()));
    drop(store);
    let loaded = on_disk(&FaultyDisk::with(disk.image())).expect("readable").load().expect("readable");
    assert_eq!((loaded.incarnation, loaded.snapshots[&(1, 0)].len()), (Some(2), 8 << 20));
}

/// The groups of one run: all kinds of records, some of them large, and some that delete.
fn workload(rng: &mut ChaCha8Rng) -> Vec<Vec<StoredRecord>> {
    let mut next = [0_u64; 4];
    let mut groups = Vec::new();
    for round in 0..16_u64 {
        let mut group = vec![StoredRecord::Sequence(round)];
        for _ in 0..below(rng, 6) {
            let shard = u8::try_from(below(rng, 4)).expect("small");
            let last = &mut next[usize::from(shard)];
            if below(rng, 8) == 0 {
                let covers = vec![([1; 16], *last)];
                group.push(StoredRecord::Snapshot {
                    shard,
                    generation: 0,
                    bytes: vec![shard; below(rng, 20_000)],
                    covers,
                });
            } else {
                *last += 1;
                let mut bytes = vec![0; below(rng, 3_000)];
                rng.fill_bytes(&mut bytes);
                group.push(change(shard, 1, *last, &bytes));
            }
        }
        match below(rng, 4) {
            0 => group.push(StoredRecord::Acceptor(round.to_be_bytes().to_vec())),
            1 => group.extend([
                StoredRecord::Invite { id: InviteId([1; 8]), bytes: vec![1] },
                StoredRecord::DropInvite(InviteId([1; 8])),
            ]),
            _ => group.push(StoredRecord::Roster(vec![0; below(rng, 9_000)])),
        }
        groups.push(group);
    }
    groups
}

/// Stores the groups until the disk fails. Returns what was acknowledged, and the same with the group in progress.
fn run(store: &mut RedbStore, groups: &[Vec<StoredRecord>]) -> (Loaded, Loaded) {
    let mut model = MemoryStore::new();
    for group in groups {
        let acknowledged = model.load().expect("in memory");
        let result = store.commit(group);
        model.commit(group).expect("in memory");
        if result.is_err() {
            return (acknowledged, model.load().expect("in memory"));
        }
    }
    let all = model.load().expect("in memory");
    (all.clone(), all)
}

#[test]
fn acknowledged_records_survive_a_crash_at_any_point() {
    let mut steps = 0;
    let mut cut_short = 0;
    for seed in 0..240_u64 {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let groups = workload(&mut rng);
        let disk = FaultyDisk::default();
        let mut store = on_disk(&disk).expect("a good disk");
        if seed > 0 {
            disk.die_after(disk.steps() + rng.next_u64() % steps);
        }
        let begun = disk.steps();
        let (acknowledged, with_last) = run(&mut store, &groups);
        steps = steps.max(disk.steps() - begun);
        cut_short += u32::from(acknowledged != with_last);
        // The crash: what the store does while it is dropped does not reach the disk.
        disk.die_after(0);
        let images = [
            ("killed", disk.image()),
            ("power cut", disk.image_after_power_cut(&mut rng)),
            ("reordering power cut", disk.image_after_reordering_power_cut(&mut rng)),
        ];
        drop(store);
        for (how, image) in images {
            let found = on_disk(&FaultyDisk::with(image)).and_then(|mut store| store.load());
            let found = found.unwrap_or_else(|error| panic!("seed {seed}, {how}: {error}"));
            assert!(
                found == acknowledged || found == with_last,
                "seed {seed}, {how}: {:?} of {:?}",
                found.sequence,
                acknowledged.sequence
            );
        }
    }
    assert!(cut_short > 200, "only {cut_short} crashes fell into a commit");
}

#[test]
fn a_crash_during_recovery_loses_no_records() {
    for seed in 0..30 {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let groups = workload(&mut rng);
        let disk = FaultyDisk::default();
        let (acknowledged, _) = run(&mut on_disk(&disk).expect("a good disk"), &groups);
        let mut image = disk.image();
        for _ in 0..4 {
            let disk = FaultyDisk::with(image);
            disk.die_after(rng.next_u64() % 12);
            let _ = on_disk(&disk).and_then(|mut store| store.load());
            image = disk.image_after_power_cut(&mut rng);
        }
        let found = on_disk(&FaultyDisk::with(image)).and_then(|mut store| store.load());
        assert_eq!(found.as_ref(), Ok(&acknowledged), "seed {seed}");
    }
}

/// Damages an image like failing hardware, careless copying and stray programs.
fn damage(image: &[u8], rng: &mut ChaCha8Rng) -> Vec<u8> {
    let mut image = image.to_vec();
    let page = |rng: &mut ChaCha8Rng, len: usize| below(rng, len / 4096) * 4096;
    // Half of the time, the damage is in the first pages, which hold the header.
    let place = |rng: &mut ChaCha8Rng, len: usize| {
        if rng.next_u32() & 1 == 0 { below(rng, 400.min(len)) } else { below(rng, len) }
    };
    match below(rng, 7) {
        0 => (0..=below(rng, 8)).for_each(|_| {
            let at = place(rng, image.len());
            image[at] ^= 1 << below(rng, 8);
        }),
        1 => {
            let at = place(rng, image.len());
            let end = (at + 1 + below(rng, 5_000)).min(image.len());
            rng.fill_bytes(&mut image[at..end]);
        }
        // Not to zero bytes, which would be a new disk.
        2 => image.truncate(1 + below(rng, image.len() - 1)),
        3 => image.truncate(4096 + page(rng, image.len() - 4096)),
        4 => {
            let (from, to) = (page(rng, image.len()), page(rng, image.len()));
            image.copy_within(from..from + 4096, to);
        }
        5 => {
            let at = page(rng, image.len());
            image[at..at + 4096].fill(0);
        }
        _ => {
            let more = below(rng, 100_000);
            image.resize(image.len() + more, 0xa5);
        }
    }
    image
}

/// Opens 600 damaged images. Returns how many were detected; any other must hold one of `whole` or report its loss.
fn mutilate(image: &[u8], whole: &[&Loaded], seed: u64) -> usize {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let opened = (0..600).map(|mutant| {
        match on_disk(&FaultyDisk::with(damage(image, &mut rng))).and_then(|mut store| store.load()) {
            Ok(loaded) if loaded.damaged.is_empty() => {
                assert!(whole.contains(&&loaded), "mutant {mutant} lost something and did not say so");
                0
            }
            Ok(_) | Err(StoreError::Damaged { .. }) => 1,
            Err(error) => panic!("mutant {mutant}: {error}"),
        }
    });
    opened.sum()
}

#[test]
fn a_corrupted_database_loads_completely_or_reports_damage() {
    let disk = FaultyDisk::default();
    let groups = workload(&mut ChaCha8Rng::seed_from_u64(1));
    let (all, _) = run(&mut on_disk(&disk).expect("a good disk"), &groups);
    assert!(mutilate(&disk.image(), &[&all], 2) > 200);
}

#[test]
fn a_database_corrupted_after_a_crash_reports_damage_or_loses_at_most_one_commit() {
    let disk = FaultyDisk::default();
    let groups = workload(&mut ChaCha8Rng::seed_from_u64(1));
    let mut store = on_disk(&disk).expect("a good disk");
    let (before, _) = run(&mut store, &groups[..groups.len() - 1]);
    let (.., last) = (run(&mut store, &groups[groups.len() - 1..]), store.load().expect("readable"));
    // Not closed: damage to the last commit looks the same as a power cut during that commit.
    assert!(mutilate(&disk.image(), &[&before, &last], 3) > 200);
}

// Compaction.

#[test]
fn an_almost_empty_file_is_compacted_while_idle() {
    let dir = tempfile::tempdir().expect("writable");
    let mut store = open(dir.path()).store;
    for seq in 1..=40 {
        let bytes = vec![seq as u8; 500_000];
        store
            .commit(&[StoredRecord::Change { shard: 1, generation: 0, actor: [1; 16], seq, bytes: bytes.into() }])
            .expect("room");
    }
    let snapshot =
        StoredRecord::Snapshot { shard: 1, generation: 0, bytes: b"whole".to_vec(), covers: vec![([1; 16], 39)] };
    store.commit(&[snapshot]).expect("room");
    let before = store.size_bytes();
    store.tidy();
    assert!(store.size_bytes() < before / 4, "{} of {before}", store.size_bytes());
    store.commit(&[StoredRecord::Incarnation(7)]).expect("it takes records");
    drop(store);
    let loaded = open(dir.path()).store.load().expect("readable");
    assert_eq!((loaded.incarnation, loaded.changes.len(), loaded.snapshots.len()), (Some(7), 1, 1));
}

fn change(shard: u8, actor: u8, seq: u64, bytes: &[u8]) -> StoredRecord {
    StoredRecord::Change { shard, generation: 0, actor: [actor; 16], seq, bytes: bytes.into() }
}

fn open(dir: &Path) -> Opened {
    RedbStore::open(dir, OnDamage::Refuse).expect("a good disk")
}

fn on_disk(disk: &FaultyDisk) -> Result<RedbStore, StoreError> {
    let disk = disk.clone();
    RedbStore::on_backend(Path::new("test.redb"), Box::new(move || Ok(Box::new(disk.clone()))))
}

fn write_private(path: &Path, bytes: &[u8]) {
    use std::os::unix::fs::PermissionsExt;
    std::fs::write(path, bytes).expect("can be written");
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o600)).expect("own file");
}
