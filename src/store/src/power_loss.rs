//! A test model of power loss: computes what may remain of a directory, given which files and entries were synced.
//!
//! A file has the content of its last sync. A directory entry points where it did when its directory was last synced.
//! Later changes to entries may or may not have reached the disk, but a rename is atomic.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{DirEntryExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use tempfile::TempDir;

/// The files in a directory, by name.
pub(super) type Files = BTreeMap<String, Vec<u8>>;
/// The inode number for each name.
type Names = BTreeMap<String, u64>;

/// The durable state of a directory.
struct Watched {
    directory: u64,
    names: Names,
    contents: BTreeMap<u64, Vec<u8>>,
    /// The possible states after a power failure, for every moment so far.
    left: Vec<Files>,
}

thread_local! {
    static WATCHED: RefCell<Option<Watched>> = const { RefCell::new(None) };
    static FAILS: Cell<bool> = const { Cell::new(false) };
}

/// Runs `work`, and returns what could remain of a directory after a power cut during it. The last entry is for a power
/// cut afterwards.
pub(super) fn cuts_during<T>(directory: &Path, work: impl FnOnce() -> T) -> (T, Vec<Files>) {
    let names = names_in(directory);
    let read = |(name, number): (&String, &u64)| (*number, fs::read(directory.join(name)).expect("our own file"));
    let contents = names.iter().map(read).collect();
    let number = fs::metadata(directory).expect("our own directory").ino();
    WATCHED.set(Some(Watched { directory: number, names, contents, left: Vec::new() }));
    let result = work();
    let mut watched = WATCHED.take().expect("it was set above");
    watched.left.push(watched.files(&watched.names));
    (result, watched.left)
}

/// Creates a directory with these files.
pub(super) fn put(files: &Files) -> TempDir {
    let dir = tempfile::tempdir().expect("a temporary directory");
    for (name, bytes) in files {
        let path = dir.path().join(name);
        fs::write(&path, bytes).expect("our own directory");
        fs::set_permissions(path, fs::Permissions::from_mode(0o600)).expect("our own file");
    }
    dir
}

/// Makes the next sync on this thread fail.
pub(super) fn fail_next_sync() {
    FAILS.set(true);
}

/// Notes that a file or a directory was synced.
pub(super) fn on_sync(file: &File) -> io::Result<()> {
    if FAILS.replace(false) {
        return Err(io::Error::other("this sync fails"));
    }
    WATCHED.with_borrow_mut(|watched| {
        let Some(watched) = watched else { return Ok(()) };
        let metadata = file.metadata()?;
        let path = PathBuf::from(format!("/proc/self/fd/{}", file.as_raw_fd()));
        if metadata.ino() == watched.directory {
            watched.on_names(names_in(&path));
        } else if metadata.is_file() {
            watched.contents.insert(metadata.ino(), fs::read(path)?);
        }
        Ok(())
    })
}

fn names_in(directory: &Path) -> Names {
    let entries = fs::read_dir(directory).expect("our own directory").map(|entry| entry.expect("our own file"));
    let files = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_file()));
    files.map(|entry| (entry.file_name().to_string_lossy().into_owned(), entry.ino())).collect()
}

impl Watched {
    /// Adds what could remain after a power cut just before this sync: any change of a name may be on disk already.
    fn on_names(&mut self, now: Names) {
        let all: BTreeSet<_> = self.names.keys().chain(now.keys()).cloned().collect();
        let mut changes: BTreeMap<u64, Vec<String>> = BTreeMap::new();
        for name in all.into_iter().filter(|name| self.names.get(name) != now.get(name)) {
            // The old and the new name of one file change together.
            let file = now.get(&name).or(self.names.get(&name)).copied().unwrap_or_default();
            changes.entry(file).or_default().push(name);
        }
        let changes: Vec<_> = changes.into_values().collect();
        for written in 0..1_u32 << changes.len() {
            let mut names = self.names.clone();
            let written = changes.iter().enumerate().filter(|(number, _)| written >> number & 1 == 1);
            for name in written.flat_map(|(_, names)| names) {
                match now.get(name) {
                    Some(file) => names.insert(name.clone(), *file),
                    None => names.remove(name),
                };
            }
            self.left.push(self.files(&names));
        }
        self.names = now;
    }

    /// Returns the files with these names. A file that was never synced is empty.
    fn files(&self, names: &Names) -> Files {
        names.iter().map(|(name, file)| (name.clone(), self.contents.get(file).cloned().unwrap_or_default())).collect()
    }
}
