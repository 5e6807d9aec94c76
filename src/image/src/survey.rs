//! Walks through all files of an image once, for its size, its layout, its private files and its secrets.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, Metadata};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use crate::private::{BootFiles, SITE_PREFIX};
use crate::root::Root;
use crate::secrets::{Secret, has_secret_name, is_binary};
use crate::{Error, excludes, is_declared_public, mode_without_acl};

/// Packages have keys for their own tests and examples. So their directories are searched only for the names of keys,
/// and directories with these names not at all, except among the site's own files.
const PACKAGE_DIRECTORIES: [&str; 5] = ["/bin/", "/lib/", "/lib64/", "/sbin/", "/usr/"];
const SAMPLE_DIRECTORIES: [&str; 8] =
    ["doc", "docs", "examples", "node_modules", "site-packages", "test", "testdata", "tests"];
const SITE_DIRECTORIES: [&str; 4] = ["/etc/", "/root/", "/home/", "/usr/local/etc/"];
/// How much of a file shows whether it is a text, and how much of a text is searched.
const HEAD_BYTES: u64 = 4 << 10;
const SEARCHED_BYTES_MAX: u64 = 16 << 20;
/// How deep the recorded directories are, and how many paths of each kind are recorded.
const RECORDED_DEPTH_MAX: usize = 4;
const RECORDED_PATHS_MAX: usize = 20_000;
/// A file takes whole pages in memory, and whole blocks on a disk.
const BLOCK_BYTES: u64 = 4_096;
const OTHERS_READ: u32 = 0o004;
const OTHERS_ENTER: u32 = 0o001;

/// The results of walking the image's file tree. A path in a string is an absolute one in the image, and
/// any other is relative to its root.
#[derive(Debug, Default)]
pub(crate) struct Survey {
    pub(crate) bytes: u64,
    pub(crate) directories: BTreeSet<String>,
    pub(crate) filled_directories: BTreeSet<String>,
    pub(crate) files: BTreeSet<String>,
    /// The secrets in the public files, except those that the user has accepted.
    pub(crate) secrets: BTreeMap<String, Secret>,
    pub(crate) with_acls: BTreeSet<String>,
    /// The files on this machine whose group must lose the rights of an ACL's mask.
    pub(crate) modes: Vec<Mode>,
    pub(crate) private: BTreeMap<PathBuf, Metadata>,
    /// The files and directories that are neither public nor private.
    pub(crate) excluded: Vec<PathBuf>,
    /// The links whose names suggest that they lead to a key.
    key_links: Vec<String>,
    /// The files with several names that stay public although others may not read them, by their inodes.
    exposed_inodes: BTreeMap<(u64, u64), String>,
}

/// A directory that is still to be read.
struct Pending {
    source: PathBuf,
    path: String,
    /// Whether others cannot enter it, or one of its parents.
    is_closed: bool,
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
    /// `public` are the files and directories that the user has declared public.
    pub(crate) fn of(root: &Root, public: &[PathBuf]) -> Result<Self, Error> {
        let mut survey = Self::default();
        let patterns = excludes::patterns(root);
        let boot_files = BootFiles::new();
        let mut pending = vec![Pending { source: root.path().to_owned(), path: String::new(), is_closed: false }];
        while let Some(dir) = pending.pop() {
            let mut entries: Vec<_> =
                fs::read_dir(&dir.source).and_then(Iterator::collect).map_err(Error::at(&dir.source))?;
            // The limits must cut off the same paths in each import.
            entries.sort_by_key(fs::DirEntry::file_name);
            for entry in entries {
                let source = entry.path();
                let path = format!("{}/{}", dir.path, entry.file_name().to_string_lossy());
                if excludes::matches(&patterns, &path) {
                    survey.excluded.push(root.relative(&source));
                    continue;
                }

                if survey.directories.contains(&dir.path) {
                    survey.filled_directories.insert(dir.path.clone());
                }
                let metadata = entry.metadata().map_err(Error::at(&source))?;
                survey.add(&path, &metadata);
                survey.check_acl(root, &source, &path, &metadata);

                let is_hidden = dir.is_closed || metadata.mode() & OTHERS_READ == 0;
                if metadata.is_dir() {
                    let is_closed = dir.is_closed || metadata.mode() & OTHERS_ENTER == 0;
                    pending.push(Pending { source, path, is_closed });
                } else if is_declared_public(&path, public) {
                    // It is neither private nor searched.
                } else if metadata.is_symlink() && has_secret_name(&path) && is_searched(&path) {
                    survey.key_links.push(path);
                } else if !metadata.is_file() || metadata.len() == 0 {
                    // It has no content.
                } else if is_hidden && !boot_files.contains(&path) {
                    survey.private.insert(root.relative(&source), metadata);
                } else if is_hidden || is_searched(&path) {
                    if is_hidden && metadata.nlink() > 1 {
                        survey.exposed_inodes.insert((metadata.dev(), metadata.ino()), path.clone());
                    }
                    // Packages do not hide their samples, so a hidden file is searched wherever it lies.
                    survey.search(&source, path)?;
                }
            }
        }

        survey.modes.retain(|changed| !survey.private.contains_key(&changed.path));
        survey.search_link_targets(root)?;
        survey.refuse_exposed_links()?;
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
            let path = root.relative(source);
            self.modes.push(Mode { path, mode: mode & 0o7777, uid: metadata.uid(), gid: metadata.gid() });
        }
    }

    /// Searches the public files of which only the name of a link shows that they are keys.
    fn search_link_targets(&mut self, root: &Root) -> Result<(), Error> {
        for link in std::mem::take(&mut self.key_links) {
            if let Some(target) = root.find([&link])
                && !self.private.contains_key(&root.relative(&target))
            {
                self.search(&target, link)?;
            }
        }
        Ok(())
    }

    /// Refuses a private file whose content would be public under another name.
    fn refuse_exposed_links(&self) -> Result<(), Error> {
        for (path, metadata) in &self.private {
            if let Some(public) = self.exposed_inodes.get(&(metadata.dev(), metadata.ino())) {
                let path = path.display();
                return Err(Error::BadImage(format!(
                    "the private file /{path} is a hard link of {public}, which must stay public; remove one of them, or \
                     if it has no secret, add --public /{path}"
                )));
            }
        }
        Ok(())
    }

    fn search(&mut self, source: &Path, path: String) -> Result<(), Error> {
        let content = read_searched_part(source).map_err(Error::at(source))?;
        if let Some(secret) = Secret::find(&path, &content) {
            self.secrets.insert(path, secret);
        }
        Ok(())
    }
}

fn is_searched(path: &str) -> bool {
    if SITE_DIRECTORIES.iter().any(|dir| path.starts_with(dir)) {
        return true;
    }
    let is_sample = path.split('/').rev().skip(1).any(|name| SAMPLE_DIRECTORIES.contains(&name));
    let is_packaged = PACKAGE_DIRECTORIES.iter().any(|dir| path.starts_with(dir)) && !path.starts_with(SITE_PREFIX);
    !is_sample && (has_secret_name(path) || !is_packaged)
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
