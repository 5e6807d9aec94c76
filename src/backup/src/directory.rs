//! The directory of a complete backup.
//!
//! | path | content |
//! |---|---|
//! | `manifest.json` | the files that belong to the backup |
//! | `database/SHA256.tar` | an ordinary backup |
//! | `files/SHA256` | a file of an image, an overlay, another profile or firmware |
//! | `audit/SHA256.jsonl.gz` | a file of a member's audit log |
//! | `former-ID/` | an earlier backup that was set aside; see `set_aside.rs` |
//!
//! Files are named by their content, so a new backup only adds some. Replacing the manifest commits it, and only then
//! are the files of the previous one deleted. No file is changed in place, so generations can share them by hard links.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use collective_api::{ErrorCode, ProfileFile, Refusal, is_sha256};
use collective_boot::hash;
use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;

use crate::manifest::{Kind, MANIFEST, Manifest, damaged};

/// The lock file. It also marks a directory whose first backup was interrupted.
const LOCK: &str = "collective-backup.lock";
/// The file that is being written.
const PARTIAL: &str = "partial";
/// The mode of all files, which may contain secrets.
const PRIVATE: u32 = 0o600;

/// The side on which copying a file has failed.
#[derive(Debug)]
pub enum CopyError {
    /// Another source may have the file.
    Source(io::Error),
    /// The directory cannot be written.
    Target(io::Error),
}

/// A file that is being written. It keeps its own error, which the source would report as one of its own.
#[derive(Debug)]
pub struct Output {
    file: File,
    error: Option<io::Error>,
}

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write_all(bytes).map(|()| bytes.len()).map_err(|error| self.error.insert(error).kind().into())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A directory that is locked against other commands.
#[derive(Debug)]
pub struct Directory {
    /// Where it is.
    pub path: PathBuf,
    _lock: Option<File>,
}

impl Directory {
    /// Opens an existing directory for a new backup.
    ///
    /// # Errors
    /// If it is in use, cannot be written, or has other files than those of a backup.
    pub fn prepare(path: &Path) -> Result<Self, Refusal> {
        let shown = path.display();
        let failed = |error| Refusal::new(ErrorCode::Failure, format!("cannot write {shown}: {error}"), "");

        let mut entries = fs::read_dir(path).map_err(failed)?.flatten();
        let is_backup = path.join(LOCK).exists() || Manifest::read(path).is_ok();
        if !is_backup && entries.any(|entry| entry.file_name() != "lost+found") {
            let message = format!("{shown} is not empty, and contains no backup");
            return Err(Refusal::new(ErrorCode::NeedsForce, message, "nothing was written; name a new directory"));
        }

        let lock = File::options().append(true).create(true).mode(PRIVATE).open(path.join(LOCK)).map_err(failed)?;
        let directory = Self::lock(path, Some(lock), FlockOperation::NonBlockingLockExclusive)?;
        Kind::ALL.iter().try_for_each(|kind| make_dir(&path.join(kind.directory()))).map_err(failed)?;
        Ok(directory)
    }

    /// Opens a backup for reading. It may be on a read-only file system.
    pub(crate) fn open(path: &Path) -> Result<(Self, Manifest), Refusal> {
        let directory = Self::lock(path, File::open(path.join(LOCK)).ok(), FlockOperation::NonBlockingLockShared)?;
        let manifest = Manifest::read(path).map_err(|error| {
            let message = format!("cannot read {}: {error}", path.join(MANIFEST).display());
            let mut hint = "name a directory in which `collective backup --complete` has finished".to_owned();
            hint.extend(last_backup_in(path).map(|backup| format!(", such as {}", backup.display())));
            Refusal::new(ErrorCode::BadData, message, hint)
        })?;
        Ok((directory, manifest))
    }

    fn lock(path: &Path, lock: Option<File>, operation: FlockOperation) -> Result<Self, Refusal> {
        if lock.as_ref().is_some_and(|lock| flock(lock, operation).is_err_and(is_held)) {
            let message = format!("another backup or restore is using {}", path.display());
            return Err(Refusal::new(ErrorCode::TryAgain, message, "try again when it has finished"));
        }
        Ok(Self { path: path.to_owned(), _lock: lock })
    }

    /// Returns the path that a file has, or would have.
    pub fn path_of(&self, kind: Kind, file: &ProfileFile) -> PathBuf {
        self.path.join(kind.directory()).join(format!("{}{}", file.sha256, kind.suffix()))
    }

    pub(crate) fn paths_in(&self, manifest: &Manifest) -> BTreeSet<PathBuf> {
        manifest.files().into_iter().map(|(kind, file, _)| self.path_of(kind, file)).collect()
    }

    /// Reads a whole file, and compares it with its hash.
    pub fn verify(&self, kind: Kind, file: &ProfileFile) -> io::Result<()> {
        verify(&self.path_of(kind, file), file)
    }

    /// Returns a line for each file that is missing or damaged.
    pub fn damaged_files(&self, manifest: &Manifest) -> Vec<String> {
        let mut damaged = Vec::new();
        for (kind, file, label) in manifest.files() {
            if let Err(error) = self.verify(kind, file) {
                damaged.push(format!("{} ({label}): {error}", self.path_of(kind, file).display()));
            }
        }
        damaged
    }

    /// Adds a file whose content is in memory.
    pub fn add(&self, kind: Kind, content: &[u8]) -> Result<ProfileFile, Refusal> {
        let file = hash(content).map_err(|error| self.write_failure(&error))?;
        self.write(&self.path_of(kind, &file), content).map_err(|error| self.write_failure(&error))?;
        Ok(file)
    }

    /// Adds a file that `write` produces, if it has the expected hash.
    pub fn receive(
        &self,
        kind: Kind,
        file: &ProfileFile,
        write: impl FnOnce(&mut Output) -> io::Result<()>,
    ) -> Result<(), CopyError> {
        self.replace(&self.path_of(kind, file), file, write)
    }

    fn write(&self, path: &Path, content: &[u8]) -> io::Result<()> {
        let written = self.replace(path, &hash(content)?, |output| output.write_all(content));
        written.map_err(|(CopyError::Source(error) | CopyError::Target(error))| error)
    }

    fn replace(
        &self,
        path: &Path,
        expected: &ProfileFile,
        write: impl FnOnce(&mut Output) -> io::Result<()>,
    ) -> Result<(), CopyError> {
        let partial = self.path.join(PARTIAL);
        let written = write_verified(&partial, expected, write);
        let renamed = written.and_then(|()| fs::rename(&partial, path).map_err(CopyError::Target));
        renamed.inspect_err(|_| drop(fs::remove_file(&partial)))
    }

    /// Makes a new backup the current one, and deletes the files that it does not need.
    pub fn commit(&self, manifest: &Manifest) -> io::Result<()> {
        for kind in Kind::ALL {
            sync_dir(&self.path.join(kind.directory()))?;
        }
        self.write(&self.path.join(MANIFEST), &manifest.encode()?)?;
        sync_dir(&self.path)?;
        self.prune(Some(manifest), &[])
    }

    /// Deletes the files that are neither in a manifest nor among these boot files.
    pub fn prune(&self, manifest: Option<&Manifest>, boot_files: &[&ProfileFile]) -> io::Result<()> {
        let mut needed = manifest.map(|manifest| self.paths_in(manifest)).unwrap_or_default();
        needed.extend(boot_files.iter().map(|file| self.path_of(Kind::Boot, file)));
        for kind in Kind::ALL {
            for path in self.stored_files(kind)?.into_iter().filter(|path| !needed.contains(path)) {
                // If this fails, the next backup tries again.
                let _ = fs::remove_file(path);
            }
        }
        Ok(())
    }

    /// Returns the paths of the files of a kind that any backup has written.
    pub(crate) fn stored_files(&self, kind: Kind) -> io::Result<Vec<PathBuf>> {
        let mut paths = Vec::new();
        for entry in fs::read_dir(self.path.join(kind.directory()))? {
            let entry = entry?;
            if entry.file_name().to_string_lossy().strip_suffix(kind.suffix()).is_some_and(is_sha256) {
                paths.push(entry.path());
            }
        }
        Ok(paths)
    }

    /// Returns the refusal for an error in writing this directory.
    pub fn write_failure(&self, error: &io::Error) -> Refusal {
        let message = format!("cannot write {}: {error}", self.path.display());
        Refusal::new(ErrorCode::Failure, message, "a previous backup in it is still whole")
    }
}

/// CIFS reports a held lock as `EACCES`. Other errors mean that there are no locks, which must not prevent backups.
pub(crate) const fn is_held(error: Errno) -> bool {
    matches!(error, Errno::WOULDBLOCK | Errno::ACCESS)
}

/// Returns the last subdirectory that is a complete backup, such as the newest generation of a nightly backup.
fn last_backup_in(path: &Path) -> Option<PathBuf> {
    fs::read_dir(path).ok()?.flatten().map(|entry| entry.path()).filter(|path| path.join(MANIFEST).exists()).max()
}

fn write_verified(
    path: &Path,
    expected: &ProfileFile,
    write: impl FnOnce(&mut Output) -> io::Result<()>,
) -> Result<(), CopyError> {
    let mut output = Output { file: create_private(path).map_err(CopyError::Target)?, error: None };
    let written = write(&mut output);
    if let Some(error) = output.error {
        return Err(CopyError::Target(error));
    }
    written.map_err(CopyError::Source)?;
    output.file.sync_all().map_err(CopyError::Target)?;
    // An object store has the file only once it is closed.
    drop(output.file);

    let found = File::open(path).and_then(hash).map_err(CopyError::Target)?;
    if found == *expected { Ok(()) } else { Err(CopyError::Source(damaged())) }
}

pub(crate) fn create_private(path: &Path) -> io::Result<File> {
    // An interrupted run may have left it.
    let _ = fs::remove_file(path);
    File::options().write(true).create_new(true).mode(PRIVATE).open(path)
}

pub(crate) fn sync_dir(path: &Path) -> io::Result<()> {
    match File::open(path)?.sync_all() {
        // Some network file systems cannot sync a directory.
        Err(error) if matches!(error.kind(), ErrorKind::InvalidInput | ErrorKind::Unsupported) => Ok(()),
        result => result,
    }
}

/// Creates a directory that only its owner can read, unless it exists.
pub fn make_dir(path: &Path) -> io::Result<()> {
    match DirBuilder::new().mode(0o700).create(path) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
        result => result,
    }
}

fn verify(path: &Path, expected: &ProfileFile) -> io::Result<()> {
    if fs::metadata(path)?.len() == expected.bytes && hash(File::open(path)?)? == *expected {
        Ok(())
    } else {
        Err(damaged())
    }
}
