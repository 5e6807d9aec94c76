//! Keeps a backup that a new one must not replace, because it may be the last copy of something.
//!
//! A complete backup goes to a subdirectory, and a backup file gets a second name. Both are linked or copied, and not
//! moved, so that the original stays whole until the new backup replaces it.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use collective_api::{ErrorCode, Note, Notes, Refusal, Status};
use collective_types::count::count;

use crate::directory::{Directory, create_private, make_dir, sync_dir};
use crate::manifest::{Kind, MANIFEST, Manifest};
use crate::rollback::{is_recovered_since, is_rolled_back};
use crate::{BackupOptions, Outline};

/// How the name of a backup begins that was set aside. The ID of its collective follows.
const PREFIX: &str = "former-";

/// Why the previous backup in a directory must be kept.
#[derive(Debug, PartialEq, Eq)]
pub enum Reason {
    /// It is that of another collective.
    OtherCollective {
        /// The number of its nodes.
        nodes: usize,
    },
    /// It may be that of another collective.
    UnknownOrigin,
    /// The new backup has no keys.
    HasKeys,
    /// The collective has gone back to an earlier state.
    IsAhead,
}

impl Reason {
    fn describe(&self) -> String {
        match self {
            Self::OtherCollective { nodes } => {
                format!("the backup of another collective with {}", count(*nodes, "node"))
            }
            Self::UnknownOrigin => "a backup with a missing or damaged manifest".to_owned(),
            Self::IsAhead => "a backup with data that the collective may have lost since".to_owned(),
            Self::HasKeys => "a backup with the keys of its secrets, which the new one lacks".to_owned(),
        }
    }
}

/// What a directory has before a backup.
#[derive(Debug)]
pub struct Previous {
    /// The manifest of the backup in it, if that is readable.
    pub manifest: Option<Manifest>,
    /// Why that backup must be set aside; none if it may be replaced.
    pub to_keep: Option<Reason>,
}

impl Previous {
    /// Examines a directory for a backup of a collective with so many nodes. Fails if nothing may be written.
    pub fn examine(
        directory: &Directory,
        collective: &str,
        nodes: usize,
        options: BackupOptions,
    ) -> Result<Self, Refusal> {
        let shown = directory.path.display();
        let (manifest, to_keep) = match Manifest::read(&directory.path) {
            Ok(manifest) if manifest.collective != collective => {
                let nodes = manifest.nodes;
                (Some(manifest), Some(Reason::OtherCollective { nodes }))
            }
            Ok(manifest) => {
                let database = directory.path_of(Kind::Database, &manifest.database);
                let loses_keys = !options.keys && Outline::read(&database).is_some_and(|it| it.has_keys);
                (Some(manifest), loses_keys.then_some(Reason::HasKeys))
            }
            Err(error) if error.kind() == ErrorKind::Unsupported => {
                let hint = "nothing was written; name a new directory";
                return Err(Refusal::new(ErrorCode::BadData, format!("{shown}: {error}"), hint));
            }
            // The database is written last, so an interrupted first run has none.
            Err(error) if error.kind() == ErrorKind::NotFound && !has_database(directory)? => (None, None),
            Err(_) => (None, Some(Reason::UnknownOrigin)),
        };

        // A timer may run on a new server before its backup is restored.
        if let Some(reason @ (Reason::OtherCollective { .. } | Reason::UnknownOrigin)) = &to_keep
            && nodes == 0
        {
            let message = format!("{shown} has {}, and this collective has no nodes", reason.describe());
            let hint = "nothing was written; restore it first, or name a new directory";
            return Err(Refusal::new(ErrorCode::NeedsForce, message, hint));
        }
        Ok(Self { manifest, to_keep })
    }

    /// Decides again, now that the new backup is known.
    pub fn compare(&mut self, directory: &Directory, new: &Manifest, status: &Status) {
        // A nightly generation starts without the database of the previous one, which is kept anyway.
        if let Some(manifest) = &self.manifest
            && self.to_keep.is_none()
            && let Some(outline) = Outline::read(&directory.path_of(Kind::Database, &manifest.database))
            && (is_recovered_since(status, &outline.time) || is_rolled_back(directory, manifest, new))
        {
            self.to_keep = Some(Reason::IsAhead);
        }
    }

    /// Sets the backup aside if that is needed, and returns a warning about that.
    pub fn set_aside(&self, directory: &Directory) -> io::Result<Option<Note>> {
        let Some(reason) = &self.to_keep else { return Ok(None) };
        let manifest = directory.path.join(MANIFEST);
        let collective = self.manifest.as_ref().map_or("unknown", |manifest| &manifest.collective);
        let target = free_name(&directory.path.join(name_for(collective)), |taken| can_resume(directory, taken));

        let listed = self.manifest.as_ref().map(|manifest| directory.paths_in(manifest));
        make_dir(&target)?;
        for kind in Kind::ALL {
            let subdirectory = target.join(kind.directory());
            make_dir(&subdirectory)?;
            let mut paths = directory.stored_files(kind)?;
            paths.retain(|path| listed.as_ref().is_none_or(|listed| listed.contains(path)));
            for path in paths {
                link_or_copy(&path, &subdirectory.join(path.file_name().unwrap_or_default()))?;
            }
            sync_dir(&subdirectory)?;
        }
        if manifest.exists() {
            link_or_copy(&manifest, &target.join(MANIFEST))?;
        }
        sync_dir(&target)?;
        sync_dir(&directory.path)?;

        let (shown, target) = (directory.path.display(), target.display());
        Ok(Some(Note::caution(format!(
            "{shown} had {}; it is kept in {target} until you delete it",
            reason.describe()
        ))))
    }
}

fn has_database(directory: &Directory) -> Result<bool, Refusal> {
    Ok(!directory.stored_files(Kind::Database).map_err(|error| directory.write_failure(&error))?.is_empty())
}

/// Returns whether a subdirectory is from an earlier run that set the same backup aside, or that was interrupted.
fn can_resume(directory: &Directory, subdirectory: &Path) -> bool {
    let manifest = subdirectory.join(MANIFEST);
    !manifest.exists() || has_same_content(&manifest, &directory.path.join(MANIFEST))
}

fn has_same_content(left: &Path, right: &Path) -> bool {
    let hash = |path| File::open(path).and_then(collective_boot::hash).ok();
    hash(left).is_some_and(|left| Some(left) == hash(right))
}

/// Keeps a backup file that is about to be replaced, if it is from another collective or the new one lacks its keys.
/// Returns a warning about that.
///
/// # Errors
/// If the file cannot be examined or kept. It must not be replaced then.
pub fn keep_file(file: &Path, new: &Outline) -> Result<Option<Note>, Refusal> {
    let shown = file.display();
    let failed = |message| Refusal::new(ErrorCode::Failure, message, "nothing was written; choose another name");
    // A user who cannot read a file may still be able to replace it.
    if file.is_file()
        && let Err(error) = File::open(file)
    {
        return Err(failed(format!("cannot check whether {shown} has keys: {error}")));
    }

    let Some(old) = Outline::read(file) else { return Ok(None) };
    let what = if old.collective != new.collective {
        "the backup of another collective".to_owned()
    } else if old.has_keys && !new.has_keys {
        Reason::HasKeys.describe()
    } else {
        return Ok(None);
    };

    // The directory of a link may be less protected than that of its target.
    let original = if file.is_symlink() { fs::canonicalize(file) } else { Ok(file.to_owned()) };
    let original = original.map_err(|error| failed(format!("cannot follow the link {shown}: {error}")))?;
    let mut name = original.as_os_str().to_owned();
    name.push(format!(".{}", name_for(&old.collective)));
    let target = free_name(Path::new(&name), |taken| has_same_content(taken, file));
    link_or_copy(&original, &target)
        .map_err(|error| failed(format!("cannot keep {shown}, {what}, as {}: {error}", target.display())))?;
    Ok(Some(Note::caution(format!("{shown} had {what}; it is kept as {}", target.display()))))
}

/// Returns a line for each backup that was set aside in a directory.
pub fn list(directory: &Path) -> Notes {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let mut lines = Notes::new();
    for entry in entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(PREFIX)) {
        let Ok(manifest) = Manifest::read(&entry.path()) else { continue };
        lines.push(Note::caution(format!(
            "an earlier backup with {} and {} was set aside in {}",
            count(manifest.nodes, "node"),
            count(manifest.boot_files.len(), "boot file"),
            entry.path().display()
        )));
    }
    lines.sort();
    lines
}

/// The ID comes from a file, so it may be any text.
fn name_for(collective: &str) -> String {
    PREFIX.chars().chain(collective.chars().filter(char::is_ascii_alphanumeric).take(32)).collect()
}

/// Returns the first of `PATH`, `PATH-2` and so on that does not exist or can be used again.
fn free_name(path: &Path, is_reusable: impl Fn(&Path) -> bool) -> PathBuf {
    let mut candidate = path.to_owned();
    let mut number = 1;
    while candidate.exists() && !is_reusable(&candidate) {
        number += 1;
        let mut name = path.as_os_str().to_owned();
        name.push(format!("-{number}"));
        candidate = name.into();
    }
    candidate
}

/// Leaves an existing file as it is. Object stores and FAT have no hard links.
fn link_or_copy(from: &Path, to: &Path) -> io::Result<()> {
    if to.exists() || fs::hard_link(from, to).is_ok() {
        return Ok(());
    }
    copy(from, to)
}

/// The copy gets its name only when it is complete.
pub(crate) fn copy(from: &Path, to: &Path) -> io::Result<()> {
    let mut partial = to.as_os_str().to_owned();
    partial.push(".partial");
    let mut output = create_private(Path::new(&partial))?;
    let copied = io::copy(&mut File::open(from)?, &mut output).and_then(|_| output.sync_all());
    drop(output);
    copied.and_then(|()| fs::rename(&partial, to)).inspect_err(|_| drop(fs::remove_file(&partial)))
}
