//! Tests what protects the private files of an image, and what a rollback reports about them.

use std::collections::BTreeSet;

use collective_api::{PRIVATE_ARCHIVE_FILE, PRIVATE_INDEX_FILE};
use collective_boot::overlay::{PrivateArchive, PrivateIndex};

use super::*;
use crate::image_files::{late_settings, load_files, warn_about_paths, warn_about_return, warn_about_rollback};

/// The mode, the user and the group of a file.
const CLOSED: [usize; 3] = [0o600, 0, 0];

/// Returns a tar file with one small file.
fn archive(path: &str, [mode, uid, gid]: [usize; 3], content: &str) -> PrivateArchive {
    let size = content.len();
    let mut text = format!("{path:\0<100}{mode:07o}\0{uid:07o}\0{gid:07o}\0{size:011o}\0{:011o}\0", 0);
    // The checksum counts its own field as blanks.
    let checksum: u32 = text.bytes().chain(*b"        ").map(u32::from).sum();
    text += &format!("{checksum:07o}\0");
    PrivateArchive(format!("{text:\0<512}{content:\0<1536}").into())
}

fn index(archive: PrivateArchive, key: &str) -> PrivateIndex {
    archive.seal(key).expect("a tar file").index
}

impl Bench {
    /// Returns a version of `compute` with one private file.
    fn upload_private_image(&mut self, path: &str, key: &str) -> OsProfile {
        let mut image = self.upload_image(&record(), &[]);
        for (_, content) in archive(path, CLOSED, "hush").seal(key).expect("a tar file").add_to(&mut image) {
            self.upload(content);
        }
        image
    }

    fn with_private_image(key: &str) -> Self {
        let mut bench = Self::new();
        *bench.image() = bench.upload_private_image("etc/newest", key);
        bench
    }

    /// Stores an earlier version with one private file, and returns its name.
    fn add_earlier(&mut self, path: &str) -> String {
        let image = self.upload_private_image(path, KEY);
        let version = image.version();
        self.earlier.insert(version.clone(), image);
        version
    }

    fn lose(&mut self, name: &str) {
        let hash = self.image().files[name].sha256.clone();
        self.service.files.remove(&hash);
    }
}

#[test]
fn the_index_changes_with_each_property_of_a_file_and_with_the_key() {
    let original = index(archive("a", CLOSED, "hush"), KEY);
    for (other, key, differences) in [
        (archive("a", CLOSED, "hush"), KEY, ""),
        (archive("a", CLOSED, "else"), KEY, "/a"),
        (archive("a", [0o640, 0, 0], "hush"), KEY, "/a"),
        (archive("a", [0o600, 1, 0], "hush"), KEY, "/a"),
        (archive("a", [0o600, 0, 1], "hush"), KEY, "/a"),
        (archive("b", CLOSED, "hush"), KEY, "/a /b"),
        (archive("a", CLOSED, "hush"), "another key", "/a"),
    ] {
        assert_eq!(Vec::from_iter(original.differences(&index(other, key))).join(" "), differences);
    }
}

#[test]
fn private_files_are_stored_encrypted_and_load_only_with_the_right_and_their_key() {
    let load = |mut bench: Bench| {
        let image = bench.image().clone();
        let files = load_files(&mut bench, &image).map_err(|refusal| refusal.code)?;
        Ok::<_, ErrorCode>(Vec::from_iter(files.into_iter().map(|file| file.content)))
    };
    let mut bench = Bench::with_private_image(KEY);
    assert!(bench.service.files.values().all(|stored| !String::from_utf8_lossy(stored).contains("hush")));
    bench.lose(PRIVATE_ARCHIVE_FILE);
    assert_eq!(load(bench), Err(ErrorCode::TryAgain));

    assert_eq!(load(Bench::with_private_image(KEY)), Ok(vec![b"hush".to_vec()]));
    assert_eq!(load(Bench::with_private_image("an older key")), Err(ErrorCode::BadData));
    assert_eq!(load(Bench { denies_secrets: true, ..Bench::with_private_image(KEY) }), Err(ErrorCode::Permission));
    assert_eq!(load(Bench { denies_secrets: true, ..Bench::new() }), Ok(Vec::new()));
}

fn rollback(version: Option<&str>, system: bool, overlay: bool) -> call::RollBackProfile {
    call::RollBackProfile { profile: "compute".to_owned(), version: version.map(str::to_owned), system, overlay }
}

#[test]
fn a_rollback_needs_private_files_that_can_be_decrypted_but_not_the_right_to_read_them() {
    let switch = Preflight::Switch(Box::new(rollback(None, false, false).into()));
    for is_combination in [false, true] {
        for (key, denies_secrets, cause) in
            [(KEY, false, None), (KEY, true, None), ("an older key", false, Some("cannot decrypt"))]
        {
            let mut bench = Bench { denies_secrets, ..Bench::with_private_image(key) };
            if is_combination {
                let earlier = bench.upload_image(&Record::default(), &[("/etc/motd", "text")]);
                bench.combination = Some(bench.image().with_overlay_of(&earlier).version());
                bench.earlier.insert(earlier.version(), earlier);
            }
            assert_verdict(bench.check(&switch), cause);
        }
    }
}

#[test]
fn a_rollback_names_the_private_files_of_the_systems_that_it_replaces() {
    for (names_version, system, overlay, expected) in [
        (false, false, false, "newest target"),
        (true, false, false, "newest released target"),
        (false, true, false, "newest target"),
        (false, true, true, "newest target"),
        (false, false, true, ""),
    ] {
        let mut bench = Bench::with_private_image(KEY);
        bench.released = Some(bench.add_earlier("etc/released"));
        bench.add_earlier("etc/retired");
        let target = bench.add_earlier("etc/target");
        let request = rollback(names_version.then_some(target.as_str()), system, overlay);
        assert_eq!(warn_about_rollback(&mut bench, &request, &[format!("compute@{target}")]), Ok(()));

        let notes = bench.notes.concat();
        let mut named = vec!["newest", "released", "retired", "target"];
        named.retain(|name| notes.contains(&format!("/etc/{name}")));
        assert_eq!(named.join(" "), expected, "{request:?}");
    }
}

#[test]
fn the_check_of_a_rollback_warns_of_changed_private_files() {
    let mut bench = Bench::with_private_image(KEY);
    bench.target = Some(bench.add_earlier("etc/target"));
    let notes = bench.check(&Preflight::Switch(Box::new(rollback(None, false, false).into()))).expect("it passes");
    assert!(notes.contains("/etc/newest, /etc/target"), "{notes}");
}

#[test]
fn a_return_is_silent_only_if_no_private_file_is_known_to_change() {
    let notes = |mut bench: Bench, index: Option<&PrivateIndex>| {
        assert_eq!(warn_about_return(&mut bench, "compute", index, true), Ok(()));
        bench.notes.concat()
    };
    let (empty, newest) = (PrivateIndex::default(), index(archive("etc/newest", CLOSED, "hush"), KEY));
    assert_eq!(notes(Bench::new(), Some(&empty)), "");
    assert_eq!(notes(Bench::with_private_image(KEY), Some(&newest)), "");
    assert!(notes(Bench::new(), Some(&newest)).contains("/etc/newest"));
    assert!(notes(Bench::with_private_image(KEY), Some(&empty)).contains("/etc/newest"));

    assert!(notes(Bench::new(), None).contains("not compared"));
    let mut bench = Bench::with_private_image(KEY);
    bench.lose(PRIVATE_INDEX_FILE);
    assert!(notes(bench, Some(&newest)).contains("not compared"));
}

#[test]
fn a_long_list_of_changed_files_begins_with_the_settings() {
    let mut paths = BTreeSet::from_iter((0..100).map(|number| format!("/boot/{number}")));
    paths.insert("/etc/key".to_owned());
    let mut bench = Bench::new();
    warn_about_paths(&mut bench, "compute", &paths);
    let notes = bench.notes.concat();
    assert!(notes.contains(": /etc/key, ") && notes.contains(" more"), "{notes}");
}

#[test]
fn only_a_private_file_that_the_early_boot_reads_arrives_too_late() {
    let warnings = late_settings(&["/etc/shadow".into(), "/etc/sysctl.d/site.conf".into()]);
    assert!(matches!(&warnings[..], [only] if only.starts_with("/etc/sysctl.d/site.conf")), "{warnings:?}");
}

#[test]
fn an_edited_image_is_checked_like_any_new_version() {
    let profile = Bench::new().image().clone();
    let edit = call::AddEditedImage { profile, based_on: String::new(), command: Vec::new(), stage: false };
    assert!(matches!(Preflight::for_request(&edit.into()), Some(Preflight::Version(_))));
}
