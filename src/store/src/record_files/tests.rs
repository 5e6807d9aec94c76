//! Damages each byte of a file and of its checksums.

use super::*;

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
