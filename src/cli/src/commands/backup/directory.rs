//! The directory of a complete backup.
//!
//! | path | content |
//! |---|---|
//! | `manifest.json` | the files that belong to the backup |
//! | `database/SHA256.tar` | an ordinary backup |
//! | `files/SHA256` | a file of an image, an overlay, another profile or firmware |
//! | `audit/SHA256.jsonl.gz` | a file of a member's audit log |
//!
//! Files are named by their content, so a new backup only adds some. Replacing the manifest commits it, and only then
//! are the files of the previous one deleted.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use collective_api::{ErrorCode, ProfileFile, is_sha256};
use collective_boot::hash;
use collective_types::name::MemberName;
use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};

use crate::context::{Failure, refuse};
use crate::output_file::{PRIVATE, missing_folder};

const SCHEMA: &str = "collective.complete-backup/1";
const MANIFEST: &str = "manifest.json";
const MANIFEST_BYTES_MAX: u64 = 256 << 20;
/// The lock file. It also marks a directory whose first backup was interrupted.
const LOCK: &str = "collective-backup.lock";
/// The file that is being written.
const PARTIAL: &str = "partial";

/// The kind of a file, which decides its subdirectory.
#[derive(Clone, Copy, Debug)]
pub(super) enum Kind {
    Database,
    Boot,
    Audit,
}

impl Kind {
    const ALL: [Self; 3] = [Self::Database, Self::Boot, Self::Audit];

    const fn directory(self) -> &'static str {
        match self {
            Self::Database => "database",
            Self::Boot => "files",
            Self::Audit => "audit",
        }
    }

    const fn suffix(self) -> &'static str {
        match self {
            Self::Database => ".tar",
            Self::Boot => "",
            Self::Audit => ".jsonl.gz",
        }
    }
}

/// The content of a complete backup.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Manifest {
    pub(super) collective: String,
    /// The number of nodes in the database.
    pub(super) nodes: usize,
    pub(super) database: ProfileFile,
    pub(super) boot_files: Vec<BootFile>,
    pub(super) audit_files: Vec<AuditFile>,
    /// The nodes to which each revision was assigned.
    pub(super) revisions: BTreeMap<String, BTreeSet<String>>,
    /// What could not be backed up.
    pub(super) omissions: Vec<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct BootFile {
    /// Its name and its profile, for messages.
    pub(super) label: String,
    pub(super) file: ProfileFile,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct AuditFile {
    pub(super) member: MemberName,
    /// Its line in the response to `audit-files`, which changes with its content.
    pub(super) listed_as: String,
    pub(super) file: ProfileFile,
}

/// The stored form of a manifest.
#[derive(Serialize, Deserialize)]
struct Envelope {
    schema: String,
    /// The hash of `backup` as compact JSON.
    sha256: String,
    backup: serde_json::Value,
}

impl Manifest {
    /// Returns each file with its kind and its description.
    fn files(&self) -> Vec<(Kind, &ProfileFile, String)> {
        let boot = self.boot_files.iter().map(|it| (Kind::Boot, &it.file, it.label.clone()));
        let audit = self.audit_files.iter().map(|it| (Kind::Audit, &it.file, format!("audit log of {}", it.member)));
        [(Kind::Database, &self.database, "the database".to_owned())].into_iter().chain(boot).chain(audit).collect()
    }
}

/// A directory that is locked against other commands.
#[derive(Debug)]
pub(super) struct Directory {
    pub(super) path: PathBuf,
    _lock: Option<File>,
}

impl Directory {
    /// Opens a directory for a new backup, and creates it if necessary.
    pub(super) fn create(path: &Path) -> Result<Self, Failure> {
        let shown = path.display();
        let failed = |error| refuse(ErrorCode::Failure, format!("cannot write {shown}: {error}"), missing_folder(path));
        make_dir(path).map_err(failed)?;
        let mut entries = fs::read_dir(path).map_err(failed)?.flatten();
        let is_backup = path.join(LOCK).exists() || read_manifest(path).is_ok();
        if !is_backup && entries.any(|entry| entry.file_name() != "lost+found") {
            let message = format!("{shown} is not empty, and contains no backup");
            return Err(refuse(ErrorCode::NeedsForce, message, "nothing was written; name a new directory"));
        }
        let lock = File::options().append(true).create(true).mode(PRIVATE).open(path.join(LOCK)).map_err(failed)?;
        let directory = Self::lock(path, Some(lock), FlockOperation::NonBlockingLockExclusive)?;
        Kind::ALL.iter().try_for_each(|kind| make_dir(&path.join(kind.directory()))).map_err(failed)?;
        Ok(directory)
    }

    /// Opens a backup for reading. It may be on a read-only file system.
    pub(super) fn open(path: &Path) -> Result<(Self, Manifest), Failure> {
        let directory = Self::lock(path, File::open(path.join(LOCK)).ok(), FlockOperation::NonBlockingLockShared)?;
        let manifest = directory.manifest().map_err(|error| {
            let message = format!("cannot read {}: {error}", path.join(MANIFEST).display());
            refuse(ErrorCode::BadData, message, "name a directory in which `collective backup --complete` has finished")
        })?;
        Ok((directory, manifest))
    }

    fn lock(path: &Path, lock: Option<File>, operation: FlockOperation) -> Result<Self, Failure> {
        // Other errors mean that the file system has no locks, which must not prevent backups.
        if lock.as_ref().is_some_and(|lock| flock(lock, operation) == Err(Errno::WOULDBLOCK)) {
            let message = format!("another backup or restore is using {}", path.display());
            return Err(refuse(ErrorCode::TryAgain, message, "try again when it has finished"));
        }
        Ok(Self { path: path.to_owned(), _lock: lock })
    }

    pub(super) fn manifest(&self) -> io::Result<Manifest> {
        read_manifest(&self.path)
    }

    pub(super) fn path_of(&self, kind: Kind, file: &ProfileFile) -> PathBuf {
        self.path.join(kind.directory()).join(format!("{}{}", file.sha256, kind.suffix()))
    }

    /// Reads a whole file, and compares it with its hash.
    pub(super) fn verify(&self, kind: Kind, file: &ProfileFile) -> io::Result<()> {
        verify(&self.path_of(kind, file), file)
    }

    /// Returns a line for each file that is missing or damaged.
    pub(super) fn damaged_files(&self, manifest: &Manifest) -> Vec<String> {
        let mut damaged = Vec::new();
        for (kind, file, label) in manifest.files() {
            if let Err(error) = self.verify(kind, file) {
                damaged.push(format!("{} ({label}): {error}", self.path_of(kind, file).display()));
            }
        }
        damaged
    }

    /// Adds a file whose content is in memory.
    pub(super) fn add(&self, kind: Kind, content: &[u8]) -> Result<ProfileFile, Failure> {
        let file = hash(content)?;
        self.receive(kind, &file, |output| output.write_all(content)).map_err(|error| self.write_failure(&error))?;
        Ok(file)
    }

    /// Adds a file that `write` produces, if it has the expected hash.
    pub(super) fn receive(
        &self,
        kind: Kind,
        file: &ProfileFile,
        write: impl FnOnce(&mut File) -> io::Result<()>,
    ) -> io::Result<()> {
        self.replace(&self.path_of(kind, file), |output| {
            write(output).and_then(|()| verify(&self.path.join(PARTIAL), file))
        })
    }

    fn replace(&self, path: &Path, write: impl FnOnce(&mut File) -> io::Result<()>) -> io::Result<()> {
        let partial = self.path.join(PARTIAL);
        // An interrupted run may have left it.
        let _ = fs::remove_file(&partial);
        let mut output = File::options().write(true).create_new(true).mode(PRIVATE).open(&partial)?;
        write(&mut output).and_then(|()| output.sync_all()).inspect_err(|_| drop(fs::remove_file(&partial)))?;
        fs::rename(partial, path)
    }

    /// Makes a new backup the current one, and deletes the files that it does not need.
    pub(super) fn commit(&self, manifest: &Manifest) -> io::Result<()> {
        for kind in Kind::ALL {
            File::open(self.path.join(kind.directory()))?.sync_all()?;
        }
        let backup = serde_json::to_value(manifest)?;
        let envelope =
            Envelope { schema: SCHEMA.to_owned(), sha256: hash(backup.to_string().as_bytes())?.sha256, backup };
        self.replace(&self.path.join(MANIFEST), |output| output.write_all(&serde_json::to_vec_pretty(&envelope)?))?;
        File::open(&self.path)?.sync_all()?;

        let needed: BTreeSet<_> =
            manifest.files().into_iter().map(|(kind, file, _)| self.path_of(kind, file)).collect();
        for kind in Kind::ALL {
            for entry in fs::read_dir(self.path.join(kind.directory()))?.flatten() {
                let is_ours = entry.file_name().to_string_lossy().strip_suffix(kind.suffix()).is_some_and(is_sha256);
                if is_ours && !needed.contains(&entry.path()) {
                    // If this fails, the next backup tries again.
                    let _ = fs::remove_file(entry.path());
                }
            }
        }
        Ok(())
    }

    pub(super) fn write_failure(&self, error: &io::Error) -> Failure {
        let message = format!("cannot write {}: {error}", self.path.display());
        refuse(ErrorCode::Failure, message, "a previous backup in it is still whole")
    }
}

fn make_dir(path: &Path) -> io::Result<()> {
    match DirBuilder::new().mode(0o700).create(path) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
        result => result,
    }
}

fn damaged() -> io::Error {
    io::Error::new(ErrorKind::InvalidData, "it is damaged")
}

fn verify(path: &Path, expected: &ProfileFile) -> io::Result<()> {
    if fs::metadata(path)?.len() == expected.bytes && hash(File::open(path)?)? == *expected {
        Ok(())
    } else {
        Err(damaged())
    }
}

fn read_manifest(directory: &Path) -> io::Result<Manifest> {
    let text = io::read_to_string(io::Read::take(File::open(directory.join(MANIFEST))?, MANIFEST_BYTES_MAX))?;
    let Envelope { schema, sha256, backup } = serde_json::from_str(&text).map_err(|_| damaged())?;
    if schema != SCHEMA {
        let message = format!("unsupported backup format {schema:?}; this release reads {SCHEMA}");
        return Err(io::Error::new(ErrorKind::Unsupported, message));
    }
    if hash(backup.to_string().as_bytes())?.sha256 != sha256 {
        return Err(damaged());
    }
    let manifest: Manifest = serde_json::from_value(backup)?;
    if manifest.files().iter().all(|(_, file, _)| is_sha256(&file.sha256)) { Ok(manifest) } else { Err(damaged()) }
}
