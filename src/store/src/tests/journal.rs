//! Tests of the write-ahead journal: what it preserves across crashes, and what counts as corruption.

use std::io;

use ::redb::StorageBackend;

use super::damage::{loaded, small};
use super::*;
use crate::format::Operation;
use crate::journal::{Directory, JOURNAL_FILE, Journal, Place, lacking};
use crate::power_loss::{cuts_during, fail_next_sync};

/// A small journal on a disk of its own, so that it is full soon.
struct OnDisk(FaultyDisk);

impl Place for OnDisk {
    fn bytes(&self) -> usize {
        64 << 10
    }

    fn open(&self) -> io::Result<Option<Box<dyn StorageBackend>>> {
        Ok((self.0.len_now() > 0).then(|| Box::new(self.0.clone()) as _))
    }

    fn create(&self, content: &[u8]) -> io::Result<Box<dyn StorageBackend>> {
        self.0.set_len(0)?;
        self.0.write(0, content)?;
        self.0.sync_data()?;
        Ok(Box::new(self.0.clone()))
    }
}

/// The disks of a database and its journal.
#[derive(Clone, Default)]
struct Disks {
    database: FaultyDisk,
    journal: FaultyDisk,
}

impl Disks {
    fn open(&self) -> Result<RedbStore, StoreError> {
        let database = self.database.clone();
        let place = OnDisk(self.journal.clone());
        let backends = Box::new(move || Ok(Box::new(database.clone()) as _));
        RedbStore::on_backends(Path::new("test.redb"), backends, Some(Box::new(place)))
    }

    /// Opens a store, and uses it until its next group is the first in the journal.
    fn open_with_journal(&self) -> RedbStore {
        let mut store = self.open().expect("a good disk");
        for sequence in 1..=4 {
            assert_eq!(self.journal.len_now(), 0, "a short run needs no journal");
            store.commit(&[StoredRecord::Sequence(sequence)]).expect("a good disk");
        }
        store
    }

    /// Returns the disks as they are after a crash, of which `image` returns what remains of each.
    fn after(&self, mut image: impl FnMut(&FaultyDisk) -> Vec<u8>) -> Self {
        Self { database: FaultyDisk::with(image(&self.database)), journal: FaultyDisk::with(image(&self.journal)) }
    }

    /// Nothing reaches the disks any more.
    fn die(&self) {
        self.database.die_after(0);
        self.journal.die_after(0);
    }
}

#[test]
fn journaled_records_survive_a_crash_at_any_point() {
    let (mut steps, mut cut_short) = ([0; 2], 0);
    for seed in 0..200_u64 {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let groups = workload(&mut rng);
        let disks = Disks::default();
        let mut store = disks.open().expect("a good disk");
        let used = if seed % 2 == 0 { &disks.journal } else { &disks.database };
        let begun = used.steps();
        if seed > 1 {
            used.die_after(begun + rng.next_u64() % steps[usize::from(seed % 2 == 1)]);
        }
        let (acknowledged, with_last) = run(&mut store, &groups);
        let most = &mut steps[usize::from(seed % 2 == 1)];
        *most = (used.steps() - begun).max(*most);
        cut_short += u32::from(acknowledged != with_last);
        disks.die();
        let left = [
            ("killed", disks.after(FaultyDisk::image)),
            ("power cut", disks.after(|disk| disk.image_after_power_cut(&mut rng))),
            ("reordering power cut", disks.after(|disk| disk.image_after_reordering_power_cut(&mut rng))),
        ];
        drop(store);
        for (how, left) in left {
            let found = left.open().and_then(|mut store| store.load());
            let found = found.unwrap_or_else(|error| panic!("seed {seed}, {how}: {error}"));
            assert!(
                found == acknowledged || found == with_last,
                "seed {seed}, {how}: {:?} of {:?}",
                found.sequence,
                acknowledged.sequence
            );
        }
    }
    assert!(cut_short > 150, "only {cut_short} crashes fell into a commit");
}

#[test]
fn a_store_needs_its_journal_after_a_crash_and_not_after_a_stop() {
    let disks = Disks::default();
    let mut store = disks.open().expect("a good disk");
    let (all, _) = run(&mut store, &workload(&mut ChaCha8Rng::seed_from_u64(1)));
    let crashed = disks.after(FaultyDisk::image);
    drop(store);
    assert_eq!(on_disk(&disks.database).and_then(|mut store| store.load()), Ok(all.clone()));

    let alone = Disks { database: FaultyDisk::with(crashed.database.image()), journal: FaultyDisk::default() };
    let error = alone.open().expect_err("the latest groups are gone");
    assert!(
        error.to_string().contains("is missing its latest records, because collective.journal is missing"),
        "{error}"
    );
    assert_eq!(crashed.open().and_then(|mut store| store.load()), Ok(all), "refusing changed nothing");
}

#[test]
fn a_database_that_is_older_than_its_journal_is_refused() {
    let disks = Disks::default();
    let mut store = disks.open().expect("a good disk");
    let groups = workload(&mut ChaCha8Rng::seed_from_u64(2));
    run(&mut store, &groups[..5]);
    let earlier = disks.database.image();
    for _ in 0..4 {
        run(&mut store, &groups);
    }
    let restored = Disks { database: FaultyDisk::with(earlier), journal: FaultyDisk::with(disks.journal.image()) };
    let error = restored.open().expect_err("a restored copy");
    assert!(error.to_string().contains("newer than the database"), "{error}");
}

#[test]
fn a_full_database_applies_its_journal_once_there_is_space() {
    let disks = Disks::default();
    let mut store = disks.open().expect("a good disk");
    for incarnation in 1..=20 {
        store.commit(&[StoredRecord::Incarnation(incarnation)]).expect("room");
    }
    disks.database.fill_up_at(Some(disks.database.len_now()));
    let large = StoredRecord::Snapshot { shard: 1, generation: 0, bytes: vec![7; 8 << 20], covers: Vec::new() };
    let error = store.commit(std::slice::from_ref(&large)).expect_err("no room");
    assert!(matches!(error, StoreError::Full { .. }), "{error}");
    assert_eq!(store.load().expect("readable").incarnation, Some(20), "the journal had the latest");
    assert_eq!(store.commit(&[StoredRecord::Incarnation(21)]), Ok(()));
    disks.database.fill_up_at(None);
    assert_eq!(store.commit(&[large]), Ok(()));
    let loaded = disks.after(FaultyDisk::image).open().and_then(|mut store| store.load()).expect("readable");
    assert_eq!((loaded.incarnation, loaded.snapshots[&(1, 0)].len()), (Some(21), 8 << 20));
}

#[test]
fn only_a_last_frame_without_a_seal_may_be_damaged() {
    let group = |number: u8| vec![Operation::Put { key: vec![number], value: vec![number; 5_000] }];
    let place = OnDisk(FaultyDisk::default());
    let mut journal = Journal::open(&place).expect("a good disk");
    assert!(!journal.has_room(&group(1)), "the database does not know of it yet");
    let mark = journal.next_round();
    journal.begin_next_round();
    for number in 1..=4 {
        journal.append(&group(number)).expect("a good disk");
    }
    let whole = place.0.image();
    let found = |image: Vec<u8>| lacking(&OnDisk(FaultyDisk::with(image)), mark).expect("a good disk");
    let all: Vec<_> = (1..=4).flat_map(group).collect();
    assert_eq!(found(whole.clone()), Ok(all.clone()));
    // Each frame has two pages, and the first page of the file is its header. The seal follows the frames.
    for (pages, expected) in [
        (&[0][..], Err("belongs to another database or is damaged")),
        (&[3], Err("is damaged")),
        (&[7], Err("is damaged")),
        (&[9], Ok(all.clone())),
        (&[7, 9], Ok(all[..3].to_vec())),
    ] {
        let mut damaged = whole.clone();
        pages.iter().for_each(|page| damaged[page * 4_096 + 9] ^= 1);
        assert_eq!(found(damaged), expected, "pages {pages:?}");
    }

    // The frames of this round do not count in the next one, nor in that of a store that opens it again.
    let mark = journal.next_round();
    journal.begin_next_round();
    assert_eq!(lacking(&place, mark).expect("a good disk"), Ok(Vec::new()));
    journal.append(&group(9)).expect("a good disk");
    assert_eq!(lacking(&place, mark).expect("a good disk"), Ok(group(9)));
    let again = Journal::open(&place).expect("a good disk").next_round();
    assert_eq!(lacking(&place, again).expect("a good disk"), Ok(Vec::new()));
}

#[test]
fn journaled_groups_survive_a_kill_and_a_salvage() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let mut store = open(dir.path()).store;
    store.commit(&small()).expect("a good disk");
    let changes: Vec<_> = (1..=20).map(|seq| change(5, 1, seq, b"x")).collect();
    for change in &changes {
        store.commit(std::slice::from_ref(change)).expect("a good disk");
    }
    // A killed process runs no destructors.
    std::mem::forget(store);
    let all = loaded(&[small(), changes].concat());
    assert_eq!(Remains::read(dir.path()).expect("readable").load(), all);
    assert_eq!(open(dir.path()).store.load(), Ok(all));
}

#[test]
fn an_intact_journal_of_another_database_is_not_replayed() {
    let [own, other] = [(); 2].map(|()| OnDisk(FaultyDisk::default()));
    let mark = Journal::open(&own).expect("a good disk").next_round();
    Journal::open(&other).expect("a good disk");
    assert!(lacking(&own, mark).expect("a good disk").is_ok());
    assert!(lacking(&other, mark).expect("a good disk").is_err());
    own.0.write(16, &[!own.0.image()[16]]).expect("a good disk");
    assert!(lacking(&own, mark).expect("a good disk").is_err(), "the checksum of its header is wrong");
}

#[test]
fn a_salvage_reads_only_the_latest_round_of_the_journal() {
    let place = OnDisk(FaultyDisk::default());
    let mut journal = Journal::open(&place).expect("a good disk");
    for round in [&[1, 2][..], &[3]] {
        journal.begin_next_round();
        for key in round {
            journal.append(&[Operation::Delete { key: vec![*key] }]).expect("a good disk");
        }
    }
    assert_eq!(crate::journal::latest(&place.0).expect("a good disk"), [Operation::Delete { key: vec![3] }]);
}

#[test]
fn a_truncated_journal_is_replaced_and_a_group_may_fill_it_exactly() {
    let place = OnDisk(FaultyDisk::default());
    let mark = Journal::open(&place).expect("a good disk").next_round();
    assert_eq!(Journal::open(&place).expect("a good disk").next_round(), mark);
    place.0.set_len(8_192).expect("a good disk");
    let mut journal = Journal::open(&place).expect("a good disk");
    journal.begin_next_round();
    // The file, the frame and the operation each have a header.
    let room = place.bytes() - 4_096 - 28 - 5;
    assert!(journal.has_room(&[Operation::Delete { key: vec![0; room] }]));
    assert!(!journal.has_room(&[Operation::Delete { key: vec![0; room + 1] }]));
}

#[test]
fn the_journal_is_still_replayed_after_a_full_database_was_reopened() {
    let disks = Disks::default();
    let mut store = disks.open().expect("a good disk");
    for incarnation in 1..=6 {
        store.commit(&[StoredRecord::Incarnation(incarnation)]).expect("room");
    }
    disks.database.fill_up_at(Some(disks.database.len_now()));
    for _ in 0..2 {
        store.commit(&[change(1, 1, 1, &vec![7; 2 << 20])]).expect_err("no room");
    }
    store.commit(&[StoredRecord::Incarnation(7)]).expect("the journal has room");
    let loaded = disks.after(FaultyDisk::image).open().and_then(|mut store| store.load());
    assert_eq!(loaded.expect("readable").incarnation, Some(7));
}

#[test]
fn a_failed_write_or_sync_of_the_journal_is_fatal() {
    for fail in [FaultyDisk::die_after, FaultyDisk::fail_sync] {
        let disks = Disks::default();
        let mut store = disks.open_with_journal();
        fail(&disks.journal, 0);
        let error = store.commit(&[StoredRecord::Sequence(5)]).expect_err("the disk failed");
        assert!(error.is_fatal(), "{error}");
        assert_eq!(store.commit(&[StoredRecord::Sequence(6)]), Err(error));
    }
}

#[test]
fn a_load_includes_journaled_groups_and_only_then_needs_a_checkpoint() {
    let disks = Disks::default();
    let mut store = disks.open_with_journal();
    let steps = disks.database.steps();
    assert_eq!(store.load().expect("readable").sequence, Some(4));
    store.commit(&[StoredRecord::Sequence(5)]).expect("a good disk");
    assert_eq!(disks.database.steps(), steps);
    assert_eq!(store.load().expect("readable").sequence, Some(5));
}

#[test]
fn an_idle_store_makes_one_checkpoint_after_any_group() {
    let disks = Disks::default();
    let mut store = disks.open().expect("a good disk");
    // The first four groups bypass the journal.
    for sequence in 1..=6 {
        store.commit(&[StoredRecord::Sequence(sequence)]).expect("a good disk");
        for is_due in [true, false] {
            let steps = disks.database.steps();
            store.tidy();
            assert_eq!(disks.database.steps() != steps, is_due, "group {sequence}");
        }
    }
}

#[test]
fn the_groups_of_an_idle_store_survive_a_zeroed_journal() {
    let disks = Disks::default();
    let mut store = disks.open_with_journal();
    store.commit(&[StoredRecord::Sequence(5)]).expect("a good disk");
    store.tidy();
    let left = disks.after(FaultyDisk::image);
    left.journal.write(4_096, &[0; 60 << 10]).expect("a good disk");
    assert_eq!(left.open().and_then(|mut store| store.load()).expect("readable").sequence, Some(5));
}

#[test]
fn damage_to_the_last_group_of_an_idle_store_is_not_taken_for_a_torn_write() {
    // The last group bypasses the journal, or is in it.
    for earlier in [1, 6] {
        let disks = Disks::default();
        let mut store = disks.open().expect("a good disk");
        (1..=earlier).for_each(|sequence| store.commit(&[StoredRecord::Sequence(sequence)]).expect("a good disk"));
        store.commit(&[change(1, 1, 1, &[5; 100])]).expect("a good disk");
        store.tidy();

        let left = disks.after(FaultyDisk::image);
        let at = left.database.image().windows(100).position(|window| window == [5; 100]).expect("it is there");
        left.database.write(at as u64, &[4]).expect("a good disk");
        match left.open().and_then(|mut store| store.load()) {
            Ok(found) => assert_eq!(found.changes.len(), 1, "after {earlier} groups"),
            Err(error) => assert!(matches!(error, StoreError::Damaged { .. }), "{error}"),
        }
    }
}

#[test]
fn a_journal_of_the_wrong_length_is_damaged() {
    let disks = Disks::default();
    let mut store = disks.open_with_journal();
    store.commit(&[StoredRecord::Sequence(5)]).expect("a good disk");
    let whole = disks.journal.len_now();
    for length in [0, 4_096, 8_192, whole - 1, whole, whole + 1] {
        let left = disks.after(FaultyDisk::image);
        left.journal.set_len(length).expect("a good disk");
        assert_eq!(matches!(left.open(), Err(StoreError::Damaged { .. })), length != whole, "{length} bytes");
    }
}

#[test]
fn the_journal_is_set_aside_with_its_database_and_can_be_salvaged_later() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let mut store = open(dir.path()).store;
    for _ in 0..4 {
        store.commit(&small()).expect("a good disk");
    }
    store.commit(&[change(5, 1, 1, b"only in the journal")]).expect("a good disk");
    std::mem::forget(store);
    write_private(&dir.path().join(DATABASE_FILE), b"garbage");

    let mut opened = RedbStore::open(dir.path(), OnDamage::SetAside).expect("the copy is intact");
    (1..=9).for_each(|seq| opened.store.commit(&[change(6, 1, seq, b"later")]).expect("a good disk"));
    let salvaged = Remains::read_aside(&opened.set_aside.expect("it existed"));
    assert_eq!(salvaged, loaded(&[change(5, 1, 1, b"only in the journal")]));
}

#[test]
fn a_store_works_without_a_journal_that_it_cannot_create_and_tries_only_once() {
    let disks = Disks::default();
    disks.journal.fail_sync(0);
    let mut store = disks.open_with_journal();
    for sequence in 5..=7 {
        store.commit(&[StoredRecord::Sequence(sequence)]).expect("the database takes it");
    }
    let alone = on_disk(&FaultyDisk::with(disks.database.image())).and_then(|mut store| store.load());
    assert_eq!(alone.expect("complete").sequence, Some(7));
}

#[test]
fn a_journal_is_created_durably_or_not_at_all() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let place = Directory(dir.path().to_owned());
    fail_next_sync();
    assert!(place.create(b"header").is_err());
    assert_eq!(std::fs::read_dir(dir.path()).expect("readable").count(), 0);

    write_private(&dir.path().join("collective.journal.new"), b"interrupted");
    let (_journal, cuts) = cuts_during(dir.path(), || place.create(b"header").expect("a good disk"));
    assert_eq!(cuts.last(), Some(&BTreeMap::from([(JOURNAL_FILE.to_owned(), b"header".to_vec())])));
}

#[test]
fn the_groups_of_one_round_take_at_most_a_mebibyte() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let mut journal = Journal::open(&Directory(dir.path().to_owned())).expect("a good disk");
    // The header of an operation has five bytes.
    let group = |bytes: usize| [Operation::Delete { key: vec![0; bytes - 5] }];
    for _ in 0..2 {
        journal.begin_next_round();
        journal.append(&group(100)).expect("a good disk");
        assert!(journal.has_room(&group((1 << 20) - 100)));
        assert!(!journal.has_room(&group((1 << 20) - 99)));
    }
}

#[test]
fn an_intact_frame_of_another_journal_is_not_replayed() {
    let [own, other] = [(); 2].map(|()| OnDisk(FaultyDisk::default()));
    let mark = Journal::open(&own).expect("a good disk").next_round();
    let mut journal = Journal::open(&other).expect("a good disk");
    journal.begin_next_round();
    journal.append(&[Operation::Delete { key: vec![1] }]).expect("a good disk");
    own.0.write(4_096, &other.0.image()[4_096..]).expect("a good disk");
    assert_eq!(lacking(&own, mark).expect("a good disk"), Ok(Vec::new()));
}

#[test]
fn a_journal_of_an_unknown_format_is_not_replayed() {
    let place = OnDisk(FaultyDisk::default());
    let mark = Journal::open(&place).expect("a good disk").next_round();
    for (magic, is_known) in [(b"journal2", false), (b"journal1", true)] {
        place.0.write(0, magic).expect("a good disk");
        place.0.write(16, &crc32c::crc32c(&place.0.image()[..16]).to_be_bytes()).expect("a good disk");
        assert_eq!(lacking(&place, mark).expect("a good disk").is_ok(), is_known);
    }
}
