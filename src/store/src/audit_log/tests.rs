//! Tests of searches, retention, repair and copies.

use collective_types::memory::{Allowance, Shortage};

use super::series::FILE_BYTES;
use super::transfer::{pack, unpack};
use super::*;

fn line(number: u64, node: &str) -> String {
    format!(r#"{{"receipt":"manager","at_ms":{number},"node":"{node}","manager":"mgt1"}}"#)
}

fn query(node: &str, since_ms: u64, last: usize) -> AuditQuery {
    AuditQuery { names: Some([node.to_owned()].into()), since_ms, last, ..AuditQuery::default() }
}

#[test]
fn audit_records_are_found_by_node_and_time_after_a_torn_write() {
    let dir = tempfile::tempdir().expect("writable");
    let open = || AuditLog::in_state_dir(dir.path(), AuditRetention::default());
    assert_eq!(open().read(&query("n1", 0, 9)).expect("nothing yet"), [""; 0]);
    open().append(&[line(1, "n1"), line(2, "n10")]).expect("written");
    let file = dir.path().join(DIRECTORY).join("00000001.jsonl");
    let half = &line(3, "n1")[..20];
    std::fs::write(&file, format!("{}{half}", std::fs::read_to_string(&file).expect("readable"))).expect("cut");
    open().append(&[line(4, "n1")]).expect("written");
    open().append(&[line(5, "n1")]).expect("written");
    assert_eq!(open().read(&query("n1", 0, 9)).expect("readable"), [line(1, "n1"), line(4, "n1"), line(5, "n1")]);
    assert_eq!(open().read(&query("n1", 5, 9)).expect("readable"), [line(5, "n1")]);
    open().append(&[line(9_000, "n1")]).expect("written");
    let more = r#"{"receipt":"more","at_ms":5}"#.to_owned();
    assert_eq!(open().read(&query("n1", 0, 1)).expect("readable"), [line(9_000, "n1"), more]);
    assert_eq!(std::fs::read_dir(dir.path().join(DIRECTORY)).expect("there").count(), 2);
}

#[test]
fn the_oldest_files_are_deleted_beyond_the_size_limit() {
    let dir = tempfile::tempdir().expect("writable");
    let limits = AuditRetention { bytes: 3 * FILE_BYTES, ..AuditRetention::default() };
    let mut audit_log = AuditLog::in_state_dir(dir.path(), limits);
    let padding = " ".repeat(39_000);
    let many: Vec<_> = (1..100).chain([59_999]).map(|number| line(number, "n1") + padding.as_str()).collect();
    let set = r#"{"receipt":"values","collective":"c","at_ms":7,"nodes":["n2"],"command":"attrib"}"#;
    audit_log.append(&[set.to_owned()]).expect("written");
    for _ in 0..6 {
        audit_log.append(&many).expect("written");
    }
    let sizes = std::fs::read_dir(dir.path().join(DIRECTORY)).expect("there");
    let sizes: Vec<_> = sizes.map(|file| file.and_then(|file| file.metadata()).expect("there").len()).collect();
    assert!(sizes.len() < 6 && sizes.iter().sum::<u64>() <= limits.bytes + FILE_BYTES, "{sizes:?}");
    let left = audit_log.read(&query("n1", 59_999, 9)).expect("readable").len();
    assert!((2..6).contains(&left), "{left}");
    let query = AuditQuery { collective: Some("c".to_owned()), ..query("n2", 0, 9) };
    let found = audit_log.read(&query).expect("readable");
    assert_eq!(found[0], r#"{"receipt":"dropped","at_ms":1}"#);
    assert!(found[1].contains("attrib"), "one kind of lines does not push out the other: {found:?}");
}

fn log_with(times: &[u64]) -> (tempfile::TempDir, AuditLog) {
    let dir = tempfile::tempdir().expect("writable");
    let mut log = AuditLog::in_state_dir(dir.path(), AuditRetention::default());
    log.append(&Vec::from_iter(times.iter().map(|time| line(*time, "n1")))).expect("written");
    (dir, log)
}

fn search(log: &AuditLog, last: usize) -> Vec<AuditRecord> {
    let query = AuditQuery { collective: Some("c".to_owned()), ..query("n1", 0, last) };
    log.read(&query).expect("readable").iter().map(|line| serde_json::from_str(line).expect("a record")).collect()
}

fn times(log: &AuditLog) -> Vec<u64> {
    let records = search(log, 99).into_iter().filter(|record| matches!(record, AuditRecord::Manager { .. }));
    let mut times: Vec<_> = records.map(|record| record.at_ms()).collect();
    times.sort_unstable();
    times
}

fn copy(from: &AuditLog, to: &AuditLog) -> usize {
    let mut index = AuditIndex::new(to);
    let mut added = 0;
    for name in from.file_names().expect("readable") {
        let file = RestoredFile { exported: &from.export(&name).expect("readable"), from: "old", to: "c" };
        added += index.restore(file, &Allowance::default()).expect("written");
    }
    added
}

#[test]
fn expired_lines_are_hidden_reversibly_and_deleted_from_a_file_that_is_still_open() {
    // The authors of 900 and 3 had wrong clocks.
    let (_dir, mut log) = log_with(&[1, 900, 2, 100, 3]);
    log.reader().show_only(Some(100..200));
    assert_eq!(times(&log), [3, 100, 900]);
    log.show_only(None);
    log.maintain("receipts/00000001.jsonl", None).expect("readable");
    assert_eq!(times(&log), [1, 2, 3, 100, 900]);
    log.reader().maintain("receipts/00000001.jsonl", Some(&(100..200))).expect("writable");
    log.append(&[line(101, "n1")]).expect("written");
    assert_eq!(times(&log), [3, 100, 101, 900]);
    assert!(search(&log, 99).contains(&AuditRecord::Dropped { at_ms: 100 }));
    assert_eq!(log.damage().read(), None);
}

#[test]
fn a_changed_line_is_neither_shown_nor_copied_and_a_peer_supplies_only_that_line() {
    let (dir, damaged) = log_with(&[5, 6, 7]);
    let (_peer_dir, peer) = log_with(&[5, 6, 7]);
    let file = dir.path().join("receipts/00000001.jsonl");
    std::fs::write(&file, std::fs::read_to_string(&file).expect("text").replace('6', "8")).expect("writable");
    assert_eq!(copy(&damaged, &peer), 0);
    assert_eq!(times(&damaged), [5, 7]);
    assert_eq!(damaged.damage().read().as_deref(), Some("receipts/00000001.jsonl\n"));
    assert_eq!([copy(&peer, &damaged), copy(&peer, &damaged)], [1, 0]);
    assert_eq!(times(&damaged), [5, 6, 7]);
}

#[test]
fn a_limited_search_of_overlapping_copies_reports_the_latest_line_that_it_leaves_out() {
    let (_dir, log) = log_with(&[]);
    copy(&log_with(&[HOUR_MS, 9 * HOUR_MS]).1, &log);
    copy(&log_with(&[5 * HOUR_MS]).1, &log);
    assert_eq!(search(&log, 1).last(), Some(&AuditRecord::More { at_ms: 5 * HOUR_MS }));
}

#[test]
fn only_files_of_the_log_are_exported_and_only_exports_are_imported() {
    let (_dir, log) = log_with(&[1]);
    for name in ["identity.key", "receipts/../identity.key", "history/00000001.jsonl"] {
        assert_eq!(log.export(name).map_err(|error| error.kind()), Err(io::ErrorKind::InvalidInput));
    }
    let exported = log.export("receipts/00000001.jsonl").expect("readable");
    let too_many = pack("0\n".repeat((1 << 20) + 1).as_bytes()).expect("in memory");
    for text in ["?", "AAAA", &exported[..exported.len() - 8], &pack(b"no JSON").expect("in memory"), &too_many] {
        assert_eq!(unpack(text, &Allowance::default()).map_err(|error| error.kind()), Err(io::ErrorKind::InvalidData));
    }
    let no_memory = Allowance::new(|_| Err(Shortage(String::new())));
    assert_eq!(unpack(&exported, &no_memory).map_err(|error| error.kind()), Err(io::ErrorKind::OutOfMemory));
}

#[test]
fn a_restored_change_belongs_to_the_new_collective_and_cannot_be_undone() {
    let (_old_dir, mut old) = log_with(&[]);
    let change = r#"{"receipt":"change","collective":"old","at_ms":7,"nodes":["n1"],"undo":"attrib undo"}"#;
    old.append(&[change.to_owned(), change.replace("old", "older")]).expect("written");
    let (_dir, new) = log_with(&[]);
    assert_eq!([copy(&old, &new), copy(&old, &new)], [2, 0]);
    assert!(matches!(&search(&new, 9)[..], [AuditRecord::Change(change)] if change.undo.is_none()));
}

#[test]
fn a_file_that_was_renamed_gets_no_more_records() {
    let (dir, mut log) = log_with(&[1]);
    let file = dir.path().join("receipts/00000001.jsonl");
    std::fs::rename(&file, file.with_extension("jsonl.1")).expect("writable");
    log.append(&[line(2, "n1")]).expect("written");
    assert_eq!(times(&log), [2]);
    assert!(log.damage().read().is_some());
}

#[test]
fn a_repair_does_not_end_the_report_of_later_damage() {
    let (_dir, log) = log_with(&[]);
    let damage = log.damage();
    ["first", "second"].into_iter().for_each(|name| damage.add(name).expect("writable"));
    damage.resolve("first\n");
    assert!(damage.read().is_some() && damage.accepted().expect("writable").is_none());
    damage.resolve("first\nsecond\n");
    assert!(damage.read().is_none() && damage.accepted().expect("writable").is_none());
}

#[test]
fn a_configured_size_limit_applies_at_once_and_outlasts_a_restart() {
    let (dir, log) = log_with(&[]);
    for time in [HOUR_MS, 2 * HOUR_MS] {
        copy(&log_with(&[time]).1, &log);
    }
    log.set_size_limit(FILE_BYTES).expect("writable");
    assert_eq!(times(&log), [2 * HOUR_MS]);
    copy(&log_with(&[3 * HOUR_MS]).1, &AuditLog::in_state_dir(dir.path(), AuditRetention::default()));
    assert_eq!(times(&log), [3 * HOUR_MS]);
}
