//! Walks through all files of an image once, for its size, its layout and its secrets.

use std::collections::BTreeSet;
use std::fs::{self, Metadata};
use std::path::Path;

use crate::record::is_private_key;
use crate::root::Root;
use crate::{Error, excludes};

/// The directories that are searched for keys. Elsewhere, packages have keys for their own tests.
const KEY_DIRECTORIES: [&str; 4] = ["/etc/", "/root/", "/home/", "/usr/local/etc/"];
const KEY_BYTES_MAX: u64 = 64 << 10;
/// The image leaves these out.
const EXCLUDED: [&str; 6] = ["/dev/", "/proc/", "/sys/", "/run/", "/tmp/", "/etc/ssh/ssh_host_"];
/// How deep the recorded directories are, and how many paths of each kind are recorded.
const RECORDED_DEPTH_MAX: usize = 4;
const RECORDED_PATHS_MAX: usize = 20_000;
/// A file takes whole pages in memory, and whole blocks on a disk.
const BLOCK_BYTES: u64 = 4_096;

/// The results of walking the image's file tree. All paths are absolute ones in the image.
#[derive(Debug, Default)]
pub(crate) struct Survey {
    pub(crate) bytes: u64,
    pub(crate) directories: BTreeSet<String>,
    pub(crate) filled_directories: BTreeSet<String>,
    pub(crate) files: BTreeSet<String>,
    pub(crate) keys: BTreeSet<String>,
    pub(crate) with_acls: BTreeSet<String>,
}

impl Survey {
    pub(crate) fn of(root: &Root) -> Result<Self, Error> {
        let mut survey = Self::default();
        let patterns = excludes::patterns(root);
        let mut pending = vec![(root.path().to_owned(), String::new())];
        while let Some((dir, prefix)) = pending.pop() {
            let mut entries: Vec<_> = fs::read_dir(&dir).and_then(Iterator::collect).map_err(Error::at(&dir))?;
            // The limits must cut off the same paths in each import.
            entries.sort_by_key(fs::DirEntry::file_name);
            for entry in entries {
                let path = format!("{prefix}/{}", entry.file_name().to_string_lossy());
                if EXCLUDED.iter().any(|start| path.starts_with(start))
                    || patterns.iter().any(|pattern| excludes::covers(pattern, &path))
                {
                    continue;
                }
                if survey.directories.contains(&prefix) {
                    survey.filled_directories.insert(prefix.clone());
                }
                let metadata = entry.metadata().map_err(Error::at(&entry.path()))?;
                survey.add(&entry.path(), &path, &metadata);
                if metadata.is_dir() {
                    pending.push((entry.path(), path));
                }
            }
        }
        Ok(survey)
    }

    fn add(&mut self, source: &Path, path: &str, metadata: &Metadata) {
        if rustix::fs::lgetxattr(source, "system.posix_acl_access", &mut [0_u8; 0]).is_ok() {
            self.with_acls.insert(path.to_owned());
        }
        let is_near_top = path.matches('/').count() <= RECORDED_DEPTH_MAX;
        if metadata.is_dir() && is_near_top && self.directories.len() < RECORDED_PATHS_MAX {
            self.directories.insert(path.to_owned());
        }
        if !metadata.is_file() {
            self.bytes += BLOCK_BYTES;
            return;
        }
        self.bytes += metadata.len().next_multiple_of(BLOCK_BYTES);
        if path.starts_with("/etc/") && self.files.len() < RECORDED_PATHS_MAX {
            self.files.insert(path.to_owned());
        }
        let may_be_key = metadata.len() <= KEY_BYTES_MAX && KEY_DIRECTORIES.iter().any(|dir| path.starts_with(dir));
        if may_be_key && fs::read(source).is_ok_and(|content| is_private_key(path, &content)) {
            self.keys.insert(path.to_owned());
        }
    }
}
