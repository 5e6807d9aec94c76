//! Tests of how the history is written, pruned, evicted, and set aside with its database.

use super::recovery::{snapshot, stored};
use super::*;

pub(super) fn past() -> StoredRecord {
    StoredRecord::Past { shard: 1, bytes: b"past".to_vec() }
}

pub(super) fn history(dir: &Path) -> History {
    History::in_state_dir(dir, HistoryLimits::default())
}

#[test]
fn changes_leave_the_database_only_once_the_history_has_them() {
    let dir = stored(&[change(1, 1, 1, b"x")]);
    let group =
        [StoredRecord::Snapshot { shard: 1, generation: 0, bytes: vec![1], covers: vec![([1; 16], 1)] }, past()];
    let obstacle = dir.path().join(crate::history::DIRECTORY);
    write_private(&obstacle, b"");
    assert!(open(dir.path()).store.commit(&group).is_err_and(|error| error.is_fatal()));

    std::fs::remove_file(obstacle).expect("it exists");
    let mut store = open(dir.path()).store;
    assert_eq!(store.load().expect("readable").changes.len(), 1);
    store.commit(&group).expect("a good disk");
    assert_eq!(store.load().expect("readable").changes, []);
    assert_eq!(history(dir.path()).read(1, 0).expect("readable").0, [b"past"]);
}

#[test]
fn a_gap_in_the_history_is_forgotten_only_by_the_repair_of_that_loss() {
    let dir = stored(&[past()]);
    let mut history = history(dir.path());
    history.note_loss(1);
    let last = history.lost().expect("readable")[&1];
    for loss in [last - 1, last] {
        let group = [snapshot(1), StoredRecord::PastMended { shard: 1, loss }];
        open(dir.path()).store.commit(&group).expect("a good disk");
        assert_eq!(history.is_whole(1), loss == last);
    }
}

#[test]
fn a_history_that_was_set_aside_leaves_no_files_or_damage_to_the_next_one() {
    let dir = stored(&[past()]);
    history(dir.path()).damage().add("a file").expect("a good disk");
    // The second database has no history.
    for database in ["collective.redb.replaced-1", "collective.redb.replaced-2"] {
        set_history_aside(dir.path(), &dir.path().join(database)).expect("a good disk");
    }
    let next = history(dir.path());
    assert_eq!((next.files().expect("readable"), next.damage().read()), (vec![], None));
    let aside = aside_in(dir.path()).expect("readable");
    assert_eq!(aside.len(), 1);
    assert_eq!(drop_aside(dir.path(), aside[0].until.expect("it expires")).expect("a good disk"), aside);
}

fn first_file(dir: &Path, shard: u8) -> PathBuf {
    dir.join(format!("history/{shard:02}-00000001.log"))
}

/// Returns a history with one block of document 1.
fn one_block() -> (tempfile::TempDir, History) {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let mut writer = history(dir.path());
    writer.append(1, b"first").expect("a good disk");
    (dir, writer)
}

#[test]
fn blocks_without_stored_checksums_are_verified_by_their_own_and_trailing_zeros_are_a_torn_write() {
    for (flipped, zeros, blocks, files) in [(0, 0, 2, 1), (0, 16, 2, 2), (1, 0, 1, 2)] {
        let (dir, _) = one_block();
        std::fs::remove_dir_all(dir.path().join(record_files::CHECKSUMS)).expect("it exists");
        let mut bytes = std::fs::read(first_file(dir.path(), 1)).expect("it exists");
        bytes[4] ^= flipped;
        write_private(&first_file(dir.path(), 1), &[bytes, vec![0; zeros]].concat());
        let mut history = history(dir.path());
        history.append(1, b"second").expect("a good disk");
        let found = history.files().expect("readable");
        assert_eq!(found.iter().flat_map(|file| history.blocks(file).expect("readable")).count(), blocks);
        assert_eq!((found.len(), history.is_whole(1)), (files, flipped == 0));
    }
}

#[test]
fn a_running_writer_does_not_append_to_a_file_that_was_truncated() {
    let (dir, mut writer) = one_block();
    write_private(&first_file(dir.path(), 1), &[0]);
    writer.append(1, b"second").expect("a good disk");
    assert_eq!(writer.read(1, 1).expect("readable").0, [b"second"]);
}

#[test]
fn pruning_keeps_a_concurrent_append_and_does_not_conceal_its_loss() {
    for is_lost in [false, true] {
        let (dir, pruner) = one_block();
        let file = pruner.files().expect("readable").remove(0);
        let before = std::fs::read(first_file(dir.path(), 1)).expect("it exists");
        let result = pruner.prune(&file, |_| {
            history(dir.path()).append(1, b"second").expect("a good disk");
            if is_lost {
                write_private(&first_file(dir.path(), 1), &before);
            }
            Some(Vec::new())
        });
        assert_eq!(pruner.blocks(&file).expect("readable"), [if is_lost { &b"first"[..] } else { b"second" }]);
        assert_eq!((result.is_err(), pruner.is_whole(1)), (is_lost, !is_lost));
        pruner.prune(&file, |_| Some(Vec::new())).expect("a good disk");
        assert_eq!(pruner.files().expect("readable"), []);
    }
}

#[test]
fn a_missing_file_makes_only_its_own_document_incomplete() {
    let (dir, history) = one_block();
    std::fs::remove_file(first_file(dir.path(), 1)).expect("it exists");
    assert_eq!([history.is_whole(1), history.is_whole(2)], [false, true]);
}

#[test]
fn a_new_file_evicts_the_least_recently_written_ones_until_it_has_room_to_grow() {
    let (dir, writer) = one_block();
    let limits = HistoryLimits { bytes: (1 << 20) + writer.bytes(), ..HistoryLimits::default() };
    let mut history = History::in_state_dir(dir.path(), limits);
    history.append(2, b"first").expect("a good disk");
    let oldest = std::fs::File::open(first_file(dir.path(), 2)).expect("it exists");
    oldest.set_modified(std::time::UNIX_EPOCH).expect("our own file");
    history.append(3, b"first").expect("a good disk");
    assert_eq!([1, 2, 3].map(|shard| first_file(dir.path(), shard).exists()), [true, false, true]);
}

#[test]
fn a_loss_is_recorded_durably_with_a_higher_number_than_those_of_earlier_runs() {
    let (dir, mut history) = one_block();
    let files = dir.path().join("history");
    write_private(&files.join("02-00900000.gave-way"), b"");
    let ((), cuts) = power_loss::cuts_during(&files, || history.note_loss(1));
    assert!(history.lost().expect("readable")[&1] > 900_000);
    assert_eq!(cuts.last().expect("the final state").keys().filter(|name| name.ends_with(".gave-way")).count(), 2);
}
