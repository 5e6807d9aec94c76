//! Detects that the database was deleted, moved or replaced. The daemon can go on writing to its open file, but will not
//! find that at its next start.

use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use collective_store::DATABASE_FILE;

/// The place of the database.
#[derive(Debug)]
pub(super) struct DatabaseFile {
    /// Without symbolic links, as the kernel reports it for open files.
    path: PathBuf,
    /// The inode that was last known to be the open database.
    inode: Option<u64>,
}

impl DatabaseFile {
    pub(super) fn in_state_dir(state_dir: &Path) -> io::Result<Self> {
        let path = state_dir.canonicalize()?.join(DATABASE_FILE);
        let inode = path.metadata().ok().map(|found| found.ino());
        Ok(Self { path, inode })
    }

    /// Returns the problem if the file at the path is not the one that the daemon writes. This blocks.
    pub(super) fn probe(&mut self) -> Option<String> {
        let inode = match self.path.metadata() {
            Ok(found) => found.ino(),
            Err(error) if error.kind() == ErrorKind::NotFound => {
                return Some(format!("{} is missing", self.path.display()));
            }
            // The disk probe reports a failing disk.
            Err(_) => return None,
        };

        // The daemon itself replaces the file, for example when it joins a collective.
        if self.inode != Some(inode) && !self.is_open() {
            return Some(format!("{} is not the file in use", self.path.display()));
        }
        self.inode = Some(inode);
        None
    }

    /// Returns whether this process has the file at the path open. Without /proc, it is assumed to.
    fn is_open(&self) -> bool {
        let Ok(descriptors) = fs::read_dir("/proc/self/fd") else { return true };
        descriptors.flatten().any(|descriptor| fs::read_link(descriptor.path()).is_ok_and(|path| path == self.path))
    }
}

#[cfg(test)]
mod tests {
    use std::fs::File;

    use super::*;

    #[test]
    fn a_database_is_lost_unless_the_daemon_has_the_file_at_its_path_open() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join(DATABASE_FILE);
        let elsewhere = dir.path().join("moved");
        let _original = File::create(&path).expect("a file");
        let mut database = DatabaseFile::in_state_dir(dir.path()).expect("it exists");
        assert_eq!(database.probe(), None);

        fs::rename(&path, &elsewhere).expect("moved");
        assert!(database.probe().is_some_and(|problem| problem.ends_with("is missing")));
        fs::rename(&elsewhere, &path).expect("moved back");
        assert_eq!(database.probe(), None);

        fs::copy(&path, &elsewhere).expect("copied");
        fs::rename(&elsewhere, &path).expect("replaced");
        assert!(database.probe().is_some_and(|problem| problem.ends_with("is not the file in use")));
        let _reopened = File::open(&path).expect("the copy");
        assert_eq!(database.probe(), None);
    }
}
