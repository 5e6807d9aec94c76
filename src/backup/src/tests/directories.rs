//! Tests of what a backup into a directory keeps, deletes and refuses.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use collective_api::{ErrorCode, ProfileFile, Status};
use collective_boot::hash;
use rustix::io::Errno;

use crate::BackupOptions;
use crate::directory::{CopyError, Directory, is_held};
use crate::manifest::{AuditFile, BootFile, Kind, MANIFEST, Manifest};
use crate::rollback::{is_recovered_since, is_rolled_back};
use crate::set_aside::{self, Previous, Reason};

/// Commits a backup of a collective with one boot file.
fn commit(directory: &Directory, collective: &str, image: &str) -> Manifest {
    let file = directory.add(Kind::Boot, image.as_bytes()).expect("writable");
    let manifest = Manifest {
        collective: collective.to_owned(),
        nodes: 4,
        database: directory.add(Kind::Database, collective.as_bytes()).expect("writable"),
        boot_files: vec![BootFile { label: image.to_owned(), file }],
        audit_files: Vec::new(),
        revisions: BTreeMap::new(),
        omissions: Vec::new(),
    };
    directory.commit(&manifest).expect("writable");
    manifest
}

fn examine(directory: &Directory, collective: &str, nodes: usize) -> Result<Option<Reason>, ErrorCode> {
    match Previous::examine(directory, collective, nodes, BackupOptions::default()) {
        Ok(previous) => Ok(previous.to_keep),
        Err(refusal) => Err(refusal.code),
    }
}

/// Returns the label of the boot file of a backup, after verifying all its files.
fn image_in(path: &Path) -> String {
    let (directory, mut manifest) = Directory::open(path).expect("a backup");
    assert_eq!(directory.damaged_files(&manifest), [""; 0]);
    manifest.boot_files.remove(0).label
}

fn new_directory() -> (tempfile::TempDir, Directory) {
    let dir = tempfile::tempdir().expect("writable");
    let directory = Directory::prepare(dir.path()).expect("it is empty");
    (dir, directory)
}

#[test]
fn only_a_backup_that_is_known_to_be_of_the_same_collective_is_replaced() {
    let (dir, directory) = new_directory();
    directory.add(Kind::Boot, b"from an interrupted first run").expect("writable");
    assert_eq!(examine(&directory, "old", 0), Ok(None));

    commit(&directory, "old", "compute");
    assert_eq!(examine(&directory, "old", 0), Ok(None));
    for nodes in [1, 4, 5] {
        assert_eq!(examine(&directory, "new", nodes), Ok(Some(Reason::OtherCollective { nodes: 4 })));
    }
    assert_eq!(examine(&directory, "new", 0), Err(ErrorCode::NeedsForce));

    let path = dir.path().join(MANIFEST);
    let text = fs::read_to_string(&path).expect("readable");
    fs::write(&path, text.replace("complete-backup/1", "complete-backup/2")).expect("writable");
    assert_eq!(examine(&directory, "old", 4), Err(ErrorCode::BadData));
    fs::write(&path, text.replace("compute", "commute")).expect("writable");
    assert_eq!(examine(&directory, "old", 4), Ok(Some(Reason::UnknownOrigin)));
    fs::remove_file(&path).expect("writable");
    assert_eq!(examine(&directory, "old", 4), Ok(Some(Reason::UnknownOrigin)));
    assert_eq!(examine(&directory, "old", 0), Err(ErrorCode::NeedsForce));
}

#[test]
fn each_backup_is_set_aside_once_and_whole_even_if_runs_fail_or_collectives_alternate() {
    let (dir, directory) = new_directory();
    commit(&directory, "../a", "first");
    for (collective, image) in [("b", "second"), ("../a", "third"), ("b", "fourth")] {
        for _attempt in 0..2 {
            let previous = Previous::examine(&directory, collective, 1, BackupOptions::default()).expect("allowed");
            assert!(previous.set_aside(&directory).expect("writable").is_some());
        }
        commit(&directory, collective, image);
    }
    let kept = ["former-a", "former-b", "former-a-2"].map(|name| image_in(&dir.path().join(name)));
    assert_eq!(kept, ["first", "second", "third"]);
    assert_eq!(set_aside::list(dir.path()).len(), 3);
}

#[test]
fn a_backup_with_a_damaged_or_missing_manifest_keeps_all_its_files_when_it_is_replaced() {
    for is_missing in [false, true] {
        let (dir, directory) = new_directory();
        let mut old =
            commit(&directory, "old", "compute").files().into_iter().map(|it| (it.0, it.1.clone())).collect::<Vec<_>>();
        for (kind, content) in [(Kind::Boot, "login"), (Kind::Audit, "first"), (Kind::Audit, "second")] {
            old.push((kind, directory.add(kind, content.as_bytes()).expect("writable")));
        }
        let manifest = dir.path().join(MANIFEST);
        if is_missing { fs::remove_file(manifest) } else { fs::write(manifest, "{") }.expect("writable");

        let previous = Previous::examine(&directory, "new", 1, BackupOptions::default()).expect("allowed");
        assert!(previous.set_aside(&directory).expect("writable").is_some());
        commit(&directory, "new", "other");

        for (kind, file) in old {
            let path = directory.path_of(kind, &file);
            let kept = dir.path().join("former-unknown").join(path.strip_prefix(dir.path()).expect("it is inside"));
            assert_eq!(File::open(&kept).and_then(hash).ok(), Some(file), "{kept:?}");
            assert!(!path.exists());
        }
    }
}

#[test]
fn only_the_files_of_its_manifest_are_set_aside_with_an_intact_backup() {
    let (dir, directory) = new_directory();
    commit(&directory, "old", "compute");
    directory.add(Kind::Boot, b"from a failed run").expect("writable");
    let previous = Previous::examine(&directory, "new", 1, BackupOptions::default()).expect("allowed");
    previous.set_aside(&directory).expect("writable");
    commit(&directory, "new", "other");

    assert_eq!(image_in(&dir.path().join("former-old")), "compute");
    assert_eq!(fs::read_dir(dir.path().join("former-old/files")).expect("it exists").count(), 1);
}

#[test]
fn a_backup_of_the_same_collective_is_replaced_without_a_copy() {
    let (dir, directory) = new_directory();
    commit(&directory, "one", "compute");
    let previous = Previous::examine(&directory, "one", 1, BackupOptions::default()).expect("allowed");
    assert_eq!(previous.set_aside(&directory).expect("writable"), None);
    commit(&directory, "one", "other");

    assert_eq!(set_aside::list(dir.path()).lines(), [""; 0]);
    assert_eq!(directory.stored_files(Kind::Boot).expect("readable").len(), 1);
}

#[test]
fn without_hard_links_a_copy_is_private_and_gets_its_name_only_when_it_is_complete() {
    let dir = tempfile::tempdir().expect("writable");
    let [original, copy] = ["original", "copy"].map(|name| dir.path().join(name));
    assert!(set_aside::copy(dir.path(), &copy).is_err() && fs::read_dir(dir.path()).expect("readable").count() == 0);
    fs::write(&original, "keys").expect("writable");
    set_aside::copy(&original, &copy).expect("writable");
    assert_eq!(fs::read_to_string(&copy).expect("readable"), "keys");
    assert_eq!(copy.metadata().expect("our file").permissions().mode() & 0o777, 0o600);
}

#[test]
fn pruning_keeps_the_previous_backup_the_wanted_files_and_those_of_users() {
    let (dir, directory) = new_directory();
    let manifest = commit(&directory, "one", "compute");
    let [wanted, left_over] = [b"a", b"b"].map(|content| directory.add(Kind::Boot, content).expect("writable"));
    fs::write(dir.path().join("files/notes"), "").expect("writable");
    directory.prune(Some(&manifest), &[&wanted]).expect("writable");
    assert!(directory.damaged_files(&manifest).is_empty() && dir.path().join("files/notes").exists());
    assert_eq!([wanted, left_over].map(|file| directory.verify(Kind::Boot, &file).is_ok()), [true, false]);
}

#[test]
fn a_failed_copy_names_its_side_and_leaves_nothing() {
    let (dir, directory) = new_directory();
    let file: ProfileFile = hash(&b"image"[..]).expect("in memory");
    let is_full = || Err(io::Error::from(ErrorKind::StorageFull));
    assert!(matches!(directory.receive(Kind::Boot, &file, |_| is_full()), Err(CopyError::Source(_))));
    assert!(matches!(directory.receive(Kind::Boot, &file, |it| it.write_all(b"imagf")), Err(CopyError::Source(_))));
    assert!(directory.stored_files(Kind::Boot).expect("readable").is_empty() && !dir.path().join("partial").exists());
    fs::remove_dir(dir.path().join("files")).expect("it is empty");
    assert!(matches!(directory.receive(Kind::Boot, &file, |it| it.write_all(b"image")), Err(CopyError::Target(_))));
}

#[test]
fn a_lock_is_held_also_if_cifs_denies_it_but_not_if_there_are_no_locks() {
    assert_eq!([Errno::WOULDBLOCK, Errno::ACCESS, Errno::NOLCK, Errno::NOSYS].map(is_held), [true, true, false, false]);
}

#[test]
fn a_manifest_with_too_many_values_or_a_path_for_a_hash_is_refused() {
    let (dir, directory) = new_directory();
    let mut manifest = commit(&directory, "one", "compute");
    manifest.database.sha256 = "../../etc/shadow".to_owned();
    for (text, cause) in [(manifest.encode().expect("data"), "damaged"), (vec![b','; 1_000_001], "1000000 values")] {
        fs::write(dir.path().join(MANIFEST), text).expect("writable");
        assert!(Manifest::read(dir.path()).is_err_and(|error| error.to_string().contains(cause)));
    }
}

#[test]
fn only_a_log_that_has_lost_its_end_and_kept_older_records_shows_a_rollback() {
    let (_dir, directory) = new_directory();
    let empty = commit(&directory, "one", "compute");
    let with_file = |name: &str, times: &[u64]| {
        let mut packed = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        times.iter().for_each(|at_ms| writeln!(packed, r#"{{"at_ms":{at_ms}}}"#).expect("in memory"));
        let file = directory.add(Kind::Audit, &packed.finish().expect("in memory")).expect("writable");
        let audit = AuditFile { member: "mgt1".parse().expect("a name"), listed_as: format!("{name} 1 0"), file };
        Manifest { audit_files: vec![audit], ..empty.clone() }
    };
    let previous = with_file("receipts/2", &[10, 20, 30]);
    for (name, times, expected) in [
        ("receipts/2", &[10, 20, 30, 40][..], false),
        // Retention has deleted the beginning, or everything.
        ("receipts/2", &[30, 40], false),
        ("receipts/1", &[40], false),
        ("receipts-copied/2", &[10], false),
        ("receipts/2", &[10, 40], true),
        ("receipts/1", &[5], true),
    ] {
        assert_eq!(is_rolled_back(&directory, &previous, &with_file(name, times)), expected, "{name} {times:?}");
    }

    // Only the last file of each series counts, and any series suffices.
    let joined = |parts: &[Manifest]| {
        let audit_files = parts.iter().flat_map(|part| part.audit_files.clone()).collect();
        Manifest { audit_files, ..empty.clone() }
    };
    let [old, other] = [with_file("receipts/1", &[1, 2]), with_file("receipts-values/1", &[10, 20])];
    let previous = joined(&[old.clone(), previous, other.clone()]);
    let whole = with_file("receipts/2", &[10, 20, 30]);
    for (parts, expected) in [
        ([with_file("receipts/1", &[1]), whole.clone(), other.clone()], false),
        ([old.clone(), with_file("receipts/2", &[10]), other], true),
        ([old, whole, with_file("receipts-values/1", &[10])], true),
    ] {
        assert_eq!(is_rolled_back(&directory, &previous, &joined(&parts)), expected);
    }
}

#[test]
fn only_a_forced_recovery_between_the_backup_and_now_counts() {
    for (roster, expected) in [("0.7", false), ("50.7", false), ("90.7", true), ("200.7", false)] {
        let status = Status { roster: roster.to_owned(), time: "1970-01-01T00:02:00Z".to_owned(), ..Status::default() };
        assert_eq!(is_recovered_since(&status, "1970-01-01T00:01:00Z"), expected, "{roster}");
    }
}
