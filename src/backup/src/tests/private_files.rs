//! Tests that private files which cannot be decrypted are reported, in overlays and in the systems of images.

use std::collections::BTreeMap;

use collective_api::{OVERLAY_FILE, OsProfile, PRIVATE_ARCHIVE_FILE, PRIVATE_INDEX_FILE, ProfileKind, Profiles};
use collective_boot::overlay::{Content, Entry, Overlay, PrivateArchive};
use collective_db::internal_keys::PROFILE_PREFIX;
use tempfile::TempDir;

use super::*;

const OWN: &str = "the key of this collective";
const OTHER: &str = "another key";

/// A complete backup with the image `compute`.
struct SavedImage {
    profile: OsProfile,
    backup: Backup,
    complete: CompleteBackup,
    _dir: TempDir,
}

impl SavedImage {
    /// Encrypts the private files of its overlay and of its system with these keys.
    fn new(overlay_key: &str, system_key: &str) -> Self {
        let dir = tempfile::tempdir().expect("writable");
        let directory = Directory::prepare(dir.path()).expect("it is empty");
        let add = |content: &[u8]| directory.add(Kind::Boot, content).expect("writable");

        let mut overlay = Overlay::default();
        let entry = Entry { mode: 0o400, owner: "root:root".to_owned(), content: Content::File(b"key".to_vec()) };
        overlay.entries.insert("/key".to_owned(), entry);
        let files = [("linux".into(), add(b"kernel")), (OVERLAY_FILE.into(), add(&overlay.into_stored(overlay_key)))];
        let (kind, templates) = (ProfileKind::Diskless, BTreeMap::new());
        let mut profile = OsProfile { name: "compute".to_owned(), kind, files: files.into(), templates };
        for (_, content) in PrivateArchive(vec![0; 1024]).seal(system_key).expect("a tar file").add_to(&mut profile) {
            add(&content);
        }

        let mut documents = Documents::new();
        let attribute = format!("{PROFILE_PREFIX}compute").into();
        let put = Put { entity: Entity::Settings, attribute, value: serde_json::to_string(&profile).ok() };
        let written = documents.write(&[put], Actor([1; 16]), WallTime(0)).expect("valid");
        written.changes.iter().for_each(|change| drop(documents.durable(&change.id)));
        let archive = archive_of(&documents);
        let manifest = Manifest {
            collective: String::new(),
            nodes: 0,
            database: directory.add(Kind::Database, &archive).expect("writable"),
            boot_files: Vec::new(),
            audit_files: Vec::new(),
            revisions: BTreeMap::new(),
            omissions: Vec::new(),
        };
        let backup = Backup::read(&archive).expect("readable");
        Self { profile, backup, complete: CompleteBackup { directory, manifest }, _dir: dir }
    }

    /// Returns whether a restore fails in a collective where these files of the image have been stored again.
    fn is_locked(&self, replaced: &[&str]) -> bool {
        let mut present = self.profile.clone();
        for name in replaced {
            present.files.get_mut(*name).expect("it has that file").sha256 = "0".repeat(64);
        }
        self.is_locked_beside(vec![present])
    }

    fn is_locked_beside(&self, profiles: Vec<OsProfile>) -> bool {
        let response = Response::Profiles(Profiles { profiles, ..Profiles::default() });
        self.complete.check_restored_private_files(&mut |_, _| Ok(response.clone()), &self.backup, OWN).is_err()
    }

    fn path_of(&self, name: &str) -> std::path::PathBuf {
        self.complete.directory.path_of(Kind::Boot, &self.profile.files[name])
    }
}

#[test]
fn a_restore_fails_until_each_part_that_has_another_key_is_stored_again() {
    let both = [OVERLAY_FILE, PRIVATE_ARCHIVE_FILE];
    // Neither part is stored again, the overlay, the system, and both.
    for (keys @ (overlay_key, system_key), expected) in [
        ((OWN, OWN), [false; 4]),
        ((OTHER, OWN), [true, false, true, false]),
        ((OWN, OTHER), [true, true, false, false]),
        ((OTHER, OTHER), [true, true, true, false]),
    ] {
        let saved = SavedImage::new(overlay_key, system_key);
        let found = [&[][..], &both[..1], &both[1..], &both].map(|replaced| saved.is_locked(replaced));
        assert_eq!(found, expected, "{keys:?}");
        assert_eq!(saved.is_locked_beside(Vec::new()), expected[0], "{keys:?}, in a dry run");
    }
}

#[test]
fn a_backup_with_keys_is_damaged_without_the_one_for_private_files_that_it_has() {
    for omitted in [OVERLAY_FILE, PRIVATE_ARCHIVE_FILE] {
        let mut saved = SavedImage::new(OWN, OWN);
        std::fs::remove_file(saved.path_of(omitted)).expect("our file");
        assert!(saved.complete.check_private_files(&saved.backup).is_ok());
        saved.backup.has_keys = true;
        let refusal = saved.complete.check_private_files(&saved.backup).expect_err(omitted);
        assert!(refusal.message.ends_with("the private files of compute"), "{refusal}");
    }
}

#[test]
fn a_lost_or_damaged_file_does_not_pass_for_an_image_without_private_files() {
    let saved = SavedImage::new(OWN, OWN);
    let (complete, image) = (&saved.complete, &saved.profile);
    assert!(complete.private_index(image).is_ok());
    for name in [OVERLAY_FILE, PRIVATE_INDEX_FILE] {
        std::fs::write(saved.path_of(name), "damaged").expect("our file");
    }
    std::fs::remove_file(saved.path_of(PRIVATE_ARCHIVE_FILE)).expect("our file");
    assert!(complete.private_overlay(image).is_err());
    assert!(complete.private_index(image).is_err());
    assert!(complete.private_archive(image).is_err());
}
