//! Tests of record files with damaged bytes, power cuts and concurrent access.

use super::*;
use crate::power_loss::{cuts_during, fail_next_sync};

const NAME: &str = "1.log";
const RECORDS: [&[u8]; 3] = [b"first\n", b"second\n", b"third\n"];
const LINES: RecordFormat = RecordFormat {
    length: |bytes| bytes.iter().position(|byte| *byte == b'\n').map(|end| end + 1),
    is_valid: <[u8]>::is_ascii,
};

fn written(state_dir: &Path) -> RecordFiles {
    let files = RecordFiles::new(state_dir, "log", LINES);
    let lock = files.lock().expect("writable");
    files.appender(&lock, NAME).expect("writable").append(&lock, &RECORDS).expect("writable");
    files
}

fn flip_bit(path: &Path, at: usize) {
    let mut bytes = fs::read(path).expect("readable");
    bytes[at] ^= 1;
    fs::write(path, bytes).expect("writable");
}

#[test]
fn a_changed_bit_costs_only_its_own_record_and_none_if_it_is_in_a_checksum() {
    let dir = tempfile::tempdir().expect("writable");
    let files = written(dir.path());
    for (path, left) in [(files.dir.join(NAME), 2), (files.checksums.join(NAME), 3)] {
        for at in 0..fs::read(&path).expect("readable").len() {
            flip_bit(&path, at);
            let content = files.read(NAME).expect("readable");
            assert_eq!((content.records().len(), content.is_damaged), (left, left < 3), "{path:?} at {at}");
            assert!(content.records().iter().all(|record| RECORDS.contains(record)));
            flip_bit(&path, at);
        }
    }
}

#[test]
fn truncation_and_deletion_are_damage_but_a_torn_append_is_not() {
    let dir = tempfile::tempdir().expect("writable");
    let files = written(dir.path());
    let whole = RECORDS.concat();
    let longer = [&whole[..], b"fourth\nfif"].concat();
    for length in 0..=longer.len() {
        fs::write(files.dir.join(NAME), &longer[..length]).expect("writable");
        assert_eq!(files.read(NAME).expect("readable").is_damaged, length < whole.len(), "{length}");
    }
    fs::remove_dir_all(&files.dir).expect("writable");
    assert!(files.names().expect("readable").contains(NAME) && files.read(NAME).expect("readable").is_damaged);
    files.remove(&files.lock().expect("writable"), NAME).expect("writable");
    assert!(files.names().expect("readable").is_empty());
}

#[test]
fn a_file_of_an_earlier_release_gets_checksums_and_keeps_its_damage_until_that_is_recorded() {
    let dir = tempfile::tempdir().expect("writable");
    let files = written(dir.path());
    fs::remove_dir_all(dir.path().join(CHECKSUMS)).expect("writable");
    assert_eq!(files.read_and_repair(NAME, || panic!("it is intact")).expect("readable").records(), RECORDS);
    let appender = files.appender(&files.lock().expect("writable"), NAME).expect("writable");
    flip_bit(&files.dir.join(NAME), 0);
    files.read_and_repair(NAME, || Err(ErrorKind::StorageFull.into())).expect("readable");
    assert!(files.read(NAME).expect("readable").is_damaged && appender.is_current());
    files.read_and_repair(NAME, || Ok(())).expect("readable");
    let content = files.read(NAME).expect("readable");
    assert!(content.records() == RECORDS[1..] && content.is_appendable() && !appender.is_current());
}

#[test]
fn nothing_is_appended_behind_a_torn_record() {
    let dir = tempfile::tempdir().expect("writable");
    let files = written(dir.path());
    assert!(files.read(NAME).expect("readable").is_appendable());
    fs::write(files.dir.join(NAME), [&RECORDS.concat()[..], b"four"].concat()).expect("writable");
    assert!(!files.read(NAME).expect("readable").is_appendable());
}

#[test]
fn appends_survive_a_power_cut_and_a_rewrite_is_atomic() {
    let dir = tempfile::tempdir().expect("writable");
    let files = RecordFiles::new(dir.path(), "log", LINES);
    let lock = files.lock().expect("writable");
    let ((), cuts) = cuts_during(&files.dir, || {
        let mut appender = files.appender(&lock, NAME).expect("writable");
        RECORDS.chunks(2).for_each(|records| appender.append(&lock, records).expect("writable"));
    });
    assert_eq!(cuts.last().expect("the final state")[NAME], RECORDS.concat());

    let ((), cuts) = cuts_during(&files.dir, || files.rewrite(&lock, NAME, &RECORDS[2..]).expect("writable"));
    assert!(cuts.iter().all(|cut| cut[NAME] == RECORDS.concat() || cut[NAME] == RECORDS[2]));
    assert_eq!(cuts.last().expect("the final state")[NAME], RECORDS[2]);
}

#[test]
fn a_rewrite_replaces_an_interrupted_one_and_keeps_the_age_but_no_old_checksum() {
    let dir = tempfile::tempdir().expect("writable");
    let files = written(dir.path());
    let path = files.dir.join(NAME);
    File::open(&path).and_then(|file| file.set_modified(std::time::UNIX_EPOCH)).expect("writable");
    fs::write(files.dir.join(TEMPORARY), "left over").expect("writable");
    let lock = files.lock().expect("writable");
    let ((), cuts) = cuts_during(&files.checksums, || files.rewrite(&lock, NAME, &RECORDS[2..]).expect("writable"));
    assert!(cuts.last().expect("the final state").is_empty());
    assert_eq!(path.metadata().and_then(|found| found.modified()).expect("readable"), std::time::UNIX_EPOCH);
}

#[test]
fn records_get_checksums_only_once_they_are_durable() {
    let dir = tempfile::tempdir().expect("writable");
    let files = written(dir.path());
    let lock = files.lock().expect("writable");
    let mut appender = files.appender(&lock, NAME).expect("writable");
    fail_next_sync();
    assert!(appender.append(&lock, &[b"fourth\n"]).is_err() && !appender.is_current());
    drop(lock);
    fail_next_sync();
    files.read_and_repair(NAME, || panic!("it is intact")).expect("readable");
    // A power cut loses the record that was never synced.
    fs::write(files.dir.join(NAME), RECORDS.concat()).expect("writable");
    assert!(!files.read(NAME).expect("readable").is_damaged);
}

#[test]
fn a_record_is_judged_by_its_format_if_another_checksum_has_overwritten_its_own() {
    let dir = tempfile::tempdir().expect("writable");
    let files = written(dir.path());
    let mut entries = fs::read(files.checksums.join(NAME)).expect("readable");
    entries.copy_within(..ENTRY_BYTES, ENTRY_BYTES);
    fs::write(files.checksums.join(NAME), entries).expect("writable");
    for (second, left) in [(RECORDS[1], 3), (b"secon\xff\n", 2), (b"second.", 2)] {
        fs::write(files.dir.join(NAME), [RECORDS[0], second, RECORDS[2]].concat()).expect("writable");
        let content = files.read(NAME).expect("readable");
        assert_eq!((content.records().len(), content.is_damaged), (left, left < 3), "{second:?}");
    }
}

#[test]
fn missing_checksums_are_no_error_but_inaccessible_ones_are() {
    let dir = tempfile::tempdir().expect("writable");
    let files = written(dir.path());
    let lock = files.lock().expect("writable");
    let succeed = || [files.names().is_ok(), files.read(NAME).is_ok(), files.remove(&lock, NAME).is_ok()];
    fs::remove_dir_all(&files.checksums).expect("writable");
    assert_eq!(succeed(), [true; 3]);
    fs::write(&files.checksums, "not a directory").expect("writable");
    assert_eq!(succeed(), [false; 3]);
}

#[test]
fn the_lock_is_exclusive_until_it_is_dropped_even_if_its_descriptor_is_shared() {
    let dir = tempfile::tempdir().expect("writable");
    let files = written(dir.path());
    let other = File::open(&files.dir).expect("readable");
    let lock = files.lock().expect("writable");
    let _inherited = lock.0.try_clone().expect("a descriptor");
    assert_eq!(flock(&other, FlockOperation::NonBlockingLockShared), Err(Errno::WOULDBLOCK));
    drop(lock);
    assert_eq!(flock(&other, FlockOperation::NonBlockingLockShared), Ok(()));
}
