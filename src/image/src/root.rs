//! A root file system in a directory. Paths are resolved as if it were `/`, so no symbolic link leads out of it.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fs;
use std::path::{Component, Path, PathBuf};

use crate::decompress::read_limited;

/// The maximum number of symbolic links in one lookup, as in Linux.
const LINKS_MAX: usize = 40;

#[derive(Debug)]
pub(crate) struct Root {
    dir: PathBuf,
    /// The files that count as absent, as paths on this machine.
    hidden: BTreeSet<PathBuf>,
}

impl Root {
    pub(crate) const fn new(dir: PathBuf) -> Self {
        Self { dir, hidden: BTreeSet::new() }
    }

    /// Returns the root without these files, whose paths are relative to it.
    pub(crate) fn without<'a>(&self, files: impl Iterator<Item = &'a PathBuf>) -> Self {
        Self { dir: self.dir.clone(), hidden: files.map(|path| self.dir.join(path)).collect() }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.dir
    }

    /// Returns a path on this machine that lies in the root, relative to the root.
    pub(crate) fn relative(&self, path: &Path) -> PathBuf {
        path.strip_prefix(&self.dir).expect("the path lies in the root").to_owned()
    }

    /// Returns where a path of the image is on this machine, whether it exists or not; none for a loop of links.
    pub(crate) fn resolve(&self, path: impl AsRef<Path>) -> Option<PathBuf> {
        let mut resolved = self.dir.clone();
        let mut rest = reversed_names(path.as_ref());
        let mut links = 0;
        while let Some(name) = rest.pop() {
            if name == ".." {
                if resolved != self.dir {
                    resolved.pop();
                }
                continue;
            }
            resolved.push(name);
            let Ok(target) = fs::read_link(&resolved) else { continue };
            links += 1;
            if links > LINKS_MAX {
                return None;
            }
            resolved.pop();
            if target.is_absolute() {
                resolved.clone_from(&self.dir);
            }
            rest.extend(reversed_names(&target));
        }
        Some(resolved)
    }

    /// Returns the first of these paths that is a regular file.
    pub(crate) fn find(&self, paths: impl IntoIterator<Item = impl AsRef<Path>>) -> Option<PathBuf> {
        paths
            .into_iter()
            .filter_map(|path| self.resolve(path))
            .find(|path| path.is_file() && !self.hidden.contains(path))
    }

    /// Returns a program in the usual directories.
    pub(crate) fn program(&self, name: &str) -> Option<PathBuf> {
        self.find(["usr/sbin", "usr/bin", "sbin", "bin"].map(|dir| format!("{dir}/{name}")))
    }

    /// Returns the sorted names in a directory; none if it cannot be read.
    pub(crate) fn names_in(&self, dir: &str) -> Vec<String> {
        let entries = self.resolve(dir).and_then(|dir| fs::read_dir(dir).ok()).into_iter().flatten();
        let mut names: Vec<_> = entries.filter_map(|entry| entry.ok()?.file_name().into_string().ok()).collect();
        names.sort();
        names
    }

    /// Returns the paths of all non-directory entries below a directory, without following symbolic links inside it.
    pub(crate) fn files_below(&self, dir: &str) -> Vec<String> {
        let Some(resolved) = self.resolve(dir) else { return Vec::new() };
        let mut found = Vec::new();
        for name in self.names_in(dir) {
            let path = format!("{dir}/{name}");
            if fs::symlink_metadata(resolved.join(name)).is_ok_and(|found| found.is_dir()) {
                found.extend(self.files_below(&path));
            } else {
                found.push(path);
            }
        }
        found
    }

    /// Returns the text of all `*.conf` in these directories, sorted by name. A file hides one of its name in an
    /// earlier directory.
    pub(crate) fn drop_ins(&self, dirs: &[&str]) -> String {
        let mut texts = BTreeMap::new();
        for dir in dirs {
            for name in self.names_in(dir).into_iter().filter(|name| name.ends_with(".conf")) {
                let text = self.text(&format!("{dir}/{name}"));
                texts.insert(name, text + "\n");
            }
        }
        texts.into_values().collect()
    }

    /// Returns the text of a file; an empty one if it cannot be read.
    pub(crate) fn text(&self, path: &str) -> String {
        let content = self.find([path]).and_then(|path| read_limited(&path, fs::File::open(&path).ok()?).ok());
        // A name in Latin-1 must not hide the rest of /etc/passwd.
        String::from_utf8_lossy(&content.unwrap_or_default()).into_owned()
    }
}

fn reversed_names(path: &Path) -> Vec<OsString> {
    let names = path.components().rev().filter(|part| matches!(part, Component::Normal(_) | Component::ParentDir));
    names.map(|part| part.as_os_str().to_owned()).collect()
}
