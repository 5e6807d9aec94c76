//! Sets a database aside under another name when it is corrupt or the member joins another collective, and deletes it
//! after a retention period. The journal is set aside with a corrupt database, and the history after a join.
//!
//! A corrupt database may hold the last copy of a write unless the other members have restored all data. It is then
//! marked, and only an administrator deletes it.

use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use super::dir::{self, DirError, Make};
use super::journal::JOURNAL_FILE;
use super::record_files::CHECKSUMS;
use super::{StoreError, history};

/// How long they are kept after they were last written.
const KEPT_FOR: Duration = Duration::from_hours(7 * 24);
/// The substrings that identify the names of such files.
const DAMAGED: &str = ".redb.damaged-";
const MARKS: [&str; 2] = [DAMAGED, ".redb.replaced-"];
/// The extensions that are added to the name of a damaged database for its journal, and for the marker that keeps both.
const JOURNAL: &str = "journal";
const KEEP: &str = "keep";

/// A database that was set aside.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Aside {
    /// The file.
    pub path: PathBuf,
    /// Its size.
    pub bytes: u64,
    /// When it may be deleted; never if it may hold the last copy of a write.
    pub until: Option<SystemTime>,
}

impl Aside {
    /// Returns the damaged database that this file is or belongs to; none if it was set aside for a join.
    fn damaged_database(&self) -> Option<PathBuf> {
        self.path.file_name()?.to_string_lossy().contains(DAMAGED).then(|| database_of(&self.path))
    }
}

fn database_of(file: &Path) -> PathBuf {
    if file.extension().is_some_and(|it| it == JOURNAL) { file.with_extension("") } else { file.to_owned() }
}

/// Returns the name of the journal of a damaged database that was set aside.
pub(super) fn journal_of(database: &Path) -> PathBuf {
    with_added_extension(database, JOURNAL)
}

fn marker_of(database: &Path) -> PathBuf {
    with_added_extension(database, KEEP)
}

fn with_added_extension(path: &Path, extension: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(format!(".{extension}"));
    name.into()
}

/// Returns the databases that were set aside in a state directory.
///
/// # Errors
/// When the directory cannot be read.
pub fn aside_in(state_dir: &Path) -> io::Result<Vec<Aside>> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(state_dir)? {
        let entry = entry?;
        let is_marker = entry.path().extension().is_some_and(|it| it == KEEP);
        if !is_marker && MARKS.iter().any(|mark| entry.file_name().to_string_lossy().contains(mark)) {
            let (path, about) = (entry.path(), entry.metadata()?);
            let files = if about.is_dir() { std::fs::read_dir(&path)?.collect() } else { vec![Ok(entry)] };
            let bytes = files.into_iter().map(|file| Ok(file?.metadata()?.len())).sum::<io::Result<_>>()?;
            let until = if marker_of(&database_of(&path)).exists() { None } else { Some(about.modified()? + KEPT_FOR) };
            found.push(Aside { path, bytes, until });
        }
    }
    Ok(found)
}

/// Returns the damaged databases that were set aside and are not marked to be kept. Only the journal may be left of one.
///
/// # Errors
/// When the directory cannot be read.
pub fn damaged_in(state_dir: &Path) -> io::Result<BTreeSet<PathBuf>> {
    Ok(aside_in(state_dir)?.iter().filter(|aside| aside.until.is_some()).filter_map(Aside::damaged_database).collect())
}

/// Marks the damaged databases from before an administrator accepted a loss of data, so that they are never deleted.
///
/// # Errors
/// When the directory cannot be read or written.
pub fn keep_damaged(state_dir: &Path, accepted_at: SystemTime) -> io::Result<()> {
    // The time may come from the clock of another member, so files that are up to a week newer are kept too.
    let is_earlier = |aside: &&Aside| aside.until.is_some_and(|until| until - KEPT_FOR * 2 <= accepted_at);
    for database in aside_in(state_dir)?.iter().filter(is_earlier).filter_map(Aside::damaged_database) {
        dir::open_private(&marker_of(&database), Make::IfMissing)?;
        dir::sync_dir(state_dir)?;
    }
    Ok(())
}

/// Durably renames what is left of a damaged database and its journal, and returns the new name of the database.
pub(super) fn set_aside(path: &Path) -> Result<PathBuf, StoreError> {
    let name = |n: u32| path.with_extension(format!("redb.damaged-{n}"));
    let is_free = |aside: &PathBuf| !aside.exists() && !journal_of(aside).exists() && !marker_of(aside).exists();
    let aside = (1..).map(name).find(is_free).unwrap_or_else(|| name(0));

    // The journal may have the only copy of the latest writes, and the next database would overwrite it.
    for (from, to) in [(path.to_owned(), aside.clone()), (path.with_file_name(JOURNAL_FILE), journal_of(&aside))] {
        if from.exists() {
            std::fs::rename(&from, to).map_err(|error| DirError::io(&from, error))?;
        }
    }
    dir::sync_dir(path.parent().unwrap_or(path))?;
    Ok(aside)
}

/// Moves the history beside the database that is set aside under this name: it belongs to that one.
///
/// # Errors
/// When the directory cannot be written.
pub fn set_history_aside(state_dir: &Path, database: &Path) -> io::Result<()> {
    let aside = with_added_extension(database, "history");
    // The name of the database is free, so a crash or a clean-up left this behind.
    remove_dir(&aside)?;
    // Otherwise the files would count as lost.
    remove_dir(&state_dir.join(CHECKSUMS).join(history::DIRECTORY))?;
    dir::remove(&state_dir.join(history::DAMAGE_REPORT))?;
    match std::fs::rename(state_dir.join(history::DIRECTORY), &aside) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        // The retention of one week is counted from the modification time.
        moved => moved.and_then(|()| File::open(aside)?.set_modified(SystemTime::now())),
    }
}

fn remove_dir(path: &Path) -> io::Result<()> {
    match std::fs::remove_dir_all(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

/// Deletes the expired databases, and returns them. Call this only while the member has all data.
///
/// # Errors
/// When the directory cannot be read or written.
pub fn drop_aside(state_dir: &Path, now: SystemTime) -> io::Result<Vec<Aside>> {
    let mut old = aside_in(state_dir)?;
    old.retain(|aside| aside.until.is_some_and(|until| until <= now));
    for Aside { path, .. } in &old {
        if path.is_dir() { std::fs::remove_dir_all(path) } else { std::fs::remove_file(path) }?;
    }
    Ok(old)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_set_aside_databases_are_deleted_and_only_after_a_week() {
        let dir = tempfile::tempdir().expect("writable");
        let names = ["collective.redb", "collective.redb.damaged-1", "collective.redb.replaced-2", "node.key"];
        names.iter().for_each(|name| std::fs::write(dir.path().join(name), "data").expect("writable"));
        let history = dir.path().join("history");
        std::fs::create_dir(&history).expect("writable");
        ["00-00000001.log", "01-00000001.log"]
            .iter()
            .for_each(|name| std::fs::write(history.join(name), "data").expect("writable"));
        let left = dir.path().join("collective.redb.replaced-2.history");
        std::fs::create_dir(&left).and_then(|()| std::fs::write(left.join("old"), "of nobody")).expect("writable");
        File::open(&history).and_then(|dir| dir.set_modified(SystemTime::UNIX_EPOCH)).expect("its owner may");
        set_history_aside(dir.path(), &dir.path().join("collective.redb.replaced-2")).expect("writable");
        assert!(!history.exists());
        let now = SystemTime::now();
        assert_eq!(drop_aside(dir.path(), now).expect("readable"), []);
        let mut bytes: Vec<_> = aside_in(dir.path()).expect("readable").iter().map(|aside| aside.bytes).collect();
        bytes.sort_unstable();
        assert_eq!(bytes, [4, 4, 8]);
        let later = now + KEPT_FOR + Duration::from_secs(60);
        assert_eq!(drop_aside(dir.path(), later).expect("readable").len(), 3);
        let mut left: Vec<_> =
            std::fs::read_dir(dir.path()).expect("there").flatten().map(|entry| entry.file_name()).collect();
        left.sort();
        assert_eq!(left, ["collective.redb", "node.key"]);
    }

    #[test]
    fn damaged_files_from_before_an_accepted_loss_are_never_deleted() {
        let now = SystemTime::now();
        let long_ago = now - KEPT_FOR - Duration::from_secs(60);
        for (accepted_at, is_kept) in [(now + KEPT_FOR * 9, true), (now - KEPT_FOR / 2, true), (long_ago, false)] {
            let dir = tempfile::tempdir().expect("writable");
            let database = dir.path().join("collective.redb");
            for name in ["collective.redb", JOURNAL_FILE, "collective.redb.replaced-1"] {
                std::fs::write(dir.path().join(name), "data").expect("writable");
            }
            let aside = set_aside(&database).expect("writable");
            assert_eq!(damaged_in(dir.path()).expect("readable"), BTreeSet::from([aside.clone()]));

            keep_damaged(dir.path(), accepted_at).expect("writable");
            assert_eq!(damaged_in(dir.path()).expect("readable").is_empty(), is_kept);
            let deleted = drop_aside(dir.path(), now + KEPT_FOR * 99).expect("writable");
            assert_eq!(deleted.len(), if is_kept { 1 } else { 3 });
            assert_eq!([aside.exists(), journal_of(&aside).exists()], [is_kept; 2]);
        }
    }
}
