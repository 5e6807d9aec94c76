//! Sets a database aside under another name when it is corrupt or the member joins another collective, and deletes it
//! after a retention period. After a join, the history is set aside with it.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use super::dir::{self, DirError};
use super::record_files::CHECKSUMS;
use super::{StoreError, history};

/// How long they are kept after they were last written.
const KEPT_FOR: Duration = Duration::from_secs(7 * 86_400);
/// The substrings that identify the names of such files.
const MARKS: [&str; 2] = [".redb.damaged-", ".redb.replaced-"];

/// A database that was set aside.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Aside {
    /// The file.
    pub path: PathBuf,
    /// Its size.
    pub bytes: u64,
    /// When it may be deleted.
    pub until: SystemTime,
}

/// Returns the databases that were set aside in a state directory.
///
/// # Errors
/// When the directory cannot be read.
pub fn aside_in(state_dir: &Path) -> io::Result<Vec<Aside>> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(state_dir)? {
        let entry = entry?;
        if MARKS.iter().any(|mark| entry.file_name().to_string_lossy().contains(mark)) {
            let (path, about) = (entry.path(), entry.metadata()?);
            let files = if about.is_dir() { std::fs::read_dir(&path)?.collect() } else { vec![Ok(entry)] };
            let bytes = files.into_iter().map(|file| Ok(file?.metadata()?.len())).sum::<io::Result<_>>()?;
            found.push(Aside { path, bytes, until: about.modified()? + KEPT_FOR });
        }
    }
    Ok(found)
}

/// Renames a damaged database to the first free name, and makes that durable.
pub(super) fn set_aside(path: &Path) -> Result<PathBuf, StoreError> {
    let name = |n: u32| path.with_extension(format!("redb.damaged-{n}"));
    let aside = (1..).map(name).find(|aside| !aside.exists()).unwrap_or_else(|| name(0));
    std::fs::rename(path, &aside).map_err(|error| DirError::io(path, error))?;
    dir::sync_dir(path.parent().unwrap_or(path))?;
    Ok(aside)
}

/// Moves the history beside the database that is set aside under this name: it belongs to that one.
///
/// # Errors
/// When the directory cannot be written.
pub fn set_history_aside(state_dir: &Path, database: &Path) -> io::Result<()> {
    let mut aside = database.as_os_str().to_owned();
    aside.push(".history");
    // The name of the database is free, so a crash or a clean-up left this behind.
    remove_dir(Path::new(&aside))?;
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
    old.retain(|aside| aside.until <= now);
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
}
