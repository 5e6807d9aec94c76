//! Walks through all files of an image once, for its size, its layout and its secrets.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, Metadata};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use crate::root::Root;
use crate::secrets::{Secret, has_secret_name, is_binary};
use crate::{Error, excludes, mode_without_acl};

/// Packages have keys for their own tests and examples. So their directories are searched only for the names of keys,
/// and directories with these names not at all, except among the site's own files.
const PACKAGE_DIRECTORIES: [&str; 5] = ["/bin/", "/lib/", "/lib64/", "/sbin/", "/usr/"];
const SAMPLE_DIRECTORIES: [&str; 8] =
    ["doc", "docs", "examples", "node_modules", "site-packages", "test", "testdata", "tests"];
const SITE_DIRECTORIES: [&str; 4] = ["/etc/", "/root/", "/home/", "/usr/local/etc/"];
/// How much of a file shows whether it is a text, and how much of a text is searched.
const HEAD_BYTES: u64 = 4 << 10;
const SEARCHED_BYTES_MAX: u64 = 16 << 20;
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
    pub(crate) secrets: BTreeMap<String, Secret>,
    pub(crate) with_acls: BTreeSet<String>,
    /// The files on this machine whose group must lose the rights of an ACL's mask.
    pub(crate) modes: Vec<Mode>,
}

/// The mode that a file gets in the image.
#[derive(Debug)]
pub(crate) struct Mode {
    /// Its path, relative to the root.
    pub(crate) path: PathBuf,
    pub(crate) mode: u32,
    pub(crate) uid: u32,
    pub(crate) gid: u32,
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
                survey.add(&path, &metadata);
                survey.check_acl(root, &entry.path(), &path, &metadata);
                survey.check_content(root, &entry.path(), &path, &metadata)?;
                if metadata.is_dir() {
                    pending.push((entry.path(), path));
                }
            }
        }
        Ok(survey)
    }

    fn add(&mut self, path: &str, metadata: &Metadata) {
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
    }

    fn check_acl(&mut self, root: &Root, source: &Path, path: &str, metadata: &Metadata) {
        let Some(mode) = mode_without_acl(source, metadata.mode()) else { return };
        self.with_acls.insert(path.to_owned());
        if mode != metadata.mode() {
            let path = source.strip_prefix(root.path()).expect("the walk began there").to_owned();
            self.modes.push(Mode { path, mode: mode & 0o7777, uid: metadata.uid(), gid: metadata.gid() });
        }
    }

    fn check_content(&mut self, root: &Root, source: &Path, path: &str, metadata: &Metadata) -> Result<(), Error> {
        if !is_searched(path) {
            return Ok(());
        }
        // Only the name of the link may show that its target is a key.
        let target = if metadata.is_symlink() && has_secret_name(path) { root.find([path]) } else { None };
        if target.is_none() && !metadata.is_file() {
            return Ok(());
        }

        let source = target.as_deref().unwrap_or(source);
        let content = read_searched_part(source).map_err(Error::at(source))?;
        if let Some(secret) = Secret::find(path, &content) {
            self.secrets.insert(path.to_owned(), secret);
        }
        Ok(())
    }
}

fn is_searched(path: &str) -> bool {
    if SITE_DIRECTORIES.iter().any(|dir| path.starts_with(dir)) {
        return true;
    }
    let is_sample = path.split('/').rev().skip(1).any(|name| SAMPLE_DIRECTORIES.contains(&name));
    !is_sample && (has_secret_name(path) || !PACKAGE_DIRECTORIES.iter().any(|dir| path.starts_with(dir)))
}

fn read_searched_part(path: &Path) -> io::Result<Vec<u8>> {
    let file = File::open(path)?;
    let mut content = Vec::new();
    (&file).take(HEAD_BYTES).read_to_end(&mut content)?;
    if !is_binary(&content) {
        (&file).take(SEARCHED_BYTES_MAX - HEAD_BYTES).read_to_end(&mut content)?;
    }
    Ok(content)
}
