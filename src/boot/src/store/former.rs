//! Deletes unused files, but keeps those of a former collective for a while. They may be the only copy: a member that was
//! reset, or has joined another collective, does not know their profiles until its backup is restored.

use std::collections::BTreeSet;
use std::fs::{self, DirEntry, File};
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use collective_api::is_sha256;
use collective_types::count::count;

use super::{Store, hash_in};

/// The file with the ID and the recovery generation of the collective that the stored files belong to.
const OWNER: &str = "collective";
/// The directory of the files of former collectives. The modification time of each is when it was moved there.
const FORMER: &str = "former";
const KEPT_FOR: Duration = Duration::from_hours(30 * 24);

/// The files that a collective uses.
#[derive(Debug)]
pub(crate) struct Needs {
    pub(crate) collective: String,
    pub(crate) hashes: BTreeSet<String>,
}

impl Store {
    /// Deletes or sets aside those of the `unused` files that are not needed, and takes needed ones back.
    ///
    /// `unused` and `all` must be listed before `needs` is read, so that they lack any upload that has begun since.
    pub(crate) fn clean_up(&self, unused: &[String], all: &[String], needs: &Needs, now: SystemTime) -> io::Result<()> {
        let owner = self.state_dir.join(OWNER);
        let is_owner = fs::read_to_string(&owner).is_ok_and(|found| found == needs.collective);
        // The list may have been made for the former collective, and then lacks its files.
        let unused = if is_owner { unused } else { all };
        for name in unused.iter().filter(|name| !needs.hashes.contains(hash_in(name))) {
            // A partial file is of no use to anybody.
            if is_owner || !is_sha256(name) {
                fs::remove_file(self.dir.join(name))?;
            } else {
                self.set_aside(name, now)?;
            }
        }
        if !is_owner {
            // After a crash, the files must not be back in place under the new owner.
            File::open(&self.dir)?.sync_all()?;
            fs::write(owner, &needs.collective)?;
        }

        for entry in self.former_entries()? {
            let name = entry.file_name().to_string_lossy().into_owned();
            if !needs.hashes.contains(&name) {
                continue;
            }
            // A file that is taken back is verified before its first use.
            if self.dir.join(&name).exists() {
                fs::remove_file(entry.path())?;
            } else {
                fs::rename(entry.path(), self.dir.join(name))?;
            }
        }
        Ok(())
    }

    fn set_aside(&self, name: &str, now: SystemTime) -> io::Result<()> {
        let path = self.dir.join(name);
        File::open(&path)?.set_modified(now)?;
        fs::create_dir_all(self.former_dir())?;
        fs::rename(path, self.former_dir().join(name))?;
        eprintln!("moved {name}, a file of a former collective, to {} for 30 days", self.former_dir().display());
        Ok(())
    }

    /// Deletes the files that were set aside 30 days ago.
    pub(crate) fn expire_former_files(&self, now: SystemTime) -> io::Result<()> {
        for entry in self.former_entries()? {
            if now.duration_since(entry.metadata()?.modified()?).is_ok_and(|age| age >= KEPT_FOR) {
                fs::remove_file(entry.path())?;
                eprintln!("deleted {} after 30 days", entry.path().display());
            }
        }
        Ok(())
    }

    /// Returns the number, size and directory of the files that are set aside; none if there are none.
    pub(super) fn describe_former_files(&self) -> Option<String> {
        let entries = self.former_entries().ok().filter(|entries| !entries.is_empty())?;
        let bytes: u64 = entries.iter().filter_map(|entry| entry.metadata().ok()).map(|found| found.len()).sum();
        let files = count(entries.len(), "file");
        Some(format!("{files}, {} MiB in {}", bytes.div_ceil(1 << 20), self.former_dir().display()))
    }

    fn former_entries(&self) -> io::Result<Vec<DirEntry>> {
        match fs::read_dir(self.former_dir()) {
            Ok(entries) => Ok(entries.flatten().filter(|it| is_sha256(&it.file_name().to_string_lossy())).collect()),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
            Err(error) => Err(error),
        }
    }

    fn former_dir(&self) -> PathBuf {
        self.state_dir.join(FORMER)
    }
}

#[cfg(test)]
mod tests {
    use collective_api::ProfileFile;

    use super::*;
    use crate::hash;

    const DAY: Duration = Duration::from_hours(24);

    /// Cleans up on a day, for a collective that uses these files.
    fn clean_up(store: &Store, collective: &str, files: &[&ProfileFile], day: u32) {
        let hashes: BTreeSet<_> = files.iter().map(|file| file.sha256.clone()).collect();
        let unused = store.unused(|hash| hashes.contains(hash)).expect("readable");
        let now = SystemTime::UNIX_EPOCH + DAY * day;
        store.expire_former_files(now).expect("writable");
        let all = store.names().expect("readable");
        store.clean_up(&unused, &all, &Needs { collective: collective.to_owned(), hashes }, now).expect("writable");
    }

    fn store_with_image() -> (tempfile::TempDir, Store, ProfileFile) {
        let dir = tempfile::tempdir().expect("writable");
        let store = Store::open(dir.path()).expect("writable");
        let image = hash(&b"image"[..]).expect("in memory");
        store.receive(&image, 0, &b"image"[..]).expect("writable");
        (dir, store, image)
    }

    #[test]
    fn a_file_is_deleted_at_once_only_by_the_collective_that_has_used_it() {
        let (dir, store, image) = store_with_image();
        clean_up(&store, "old", &[&image], 1);
        let store = Store::open(dir.path()).expect("writable");
        clean_up(&store, "new", &[], 2);
        clean_up(&store, "new", &[], 31);
        assert!(!store.has(&image) && store.describe_former_files().is_some_and(|it| it.starts_with("1 file, 1 MiB")));

        clean_up(&store, "new", &[&image], 31);
        assert!(store.read(&image).is_some() && store.describe_former_files().is_none());
        clean_up(&store, "new", &[], 31);
        assert!(!store.has(&image) && store.describe_former_files().is_none());
    }

    #[test]
    fn files_of_an_unknown_collective_are_kept_for_30_days_even_if_the_clock_goes_back() {
        let (_dir, store, _) = store_with_image();
        for (day, is_kept) in [(100, true), (1, true), (129, true), (130, false)] {
            clean_up(&store, "new", &[], day);
            assert_eq!(store.describe_former_files().is_some(), is_kept, "day {day}");
        }
    }

    #[test]
    fn a_listing_from_before_a_reset_does_not_pass_the_files_to_the_new_collective() {
        let (_dir, store, image) = store_with_image();
        clean_up(&store, "old", &[&image], 1);
        let needs = Needs { collective: "new".to_owned(), hashes: BTreeSet::new() };
        store.clean_up(&[], &store.names().expect("readable"), &needs, SystemTime::UNIX_EPOCH).expect("writable");
        clean_up(&store, "new", &[], 1);
        assert!(store.describe_former_files().is_some());
    }

    #[test]
    fn the_first_clean_up_spares_a_file_that_has_arrived_since_the_listing() {
        let (_dir, store, former) = store_with_image();
        let all = store.names().expect("readable");
        let needs = Needs { collective: "new".to_owned(), hashes: BTreeSet::new() };
        let upload = hash(&b"upload"[..]).expect("in memory");
        store.receive(&upload, 0, &b"upload"[..]).expect("writable");
        store.clean_up(&all, &all, &needs, SystemTime::UNIX_EPOCH).expect("writable");
        assert!(store.has(&upload) && !store.has(&former));
    }

    #[test]
    fn a_file_that_has_become_needed_since_the_listing_stays() {
        let (_dir, store, image) = store_with_image();
        clean_up(&store, "one", &[&image], 1);
        let unused = store.unused(|_| false).expect("readable");
        let needs = Needs { collective: "one".to_owned(), hashes: [image.sha256.clone()].into() };
        store.clean_up(&unused, &unused, &needs, SystemTime::UNIX_EPOCH).expect("writable");
        assert!(store.has(&image));
    }
}
