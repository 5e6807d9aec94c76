//! Opens a backup of either kind, for `collective restore` and `collective backup --verify`.

use std::path::Path;

use collective_api::{Done, ErrorCode, Notes, Response};
use collective_backup::{Backup, CompleteBackup, set_aside};
use collective_client::transport::DATABASE_BYTES_MAX;
use collective_types::count::count;

use super::complete::warn_about_omissions;
use super::{NOT_IN_A_FILE, WITHOUT_KEYS};
use crate::context::{Context, Failure, refuse};

/// A backup whose database was read.
pub(super) struct Source {
    pub(super) backup: Backup,
    /// None for a backup file.
    pub(super) complete: Option<CompleteBackup>,
}

impl Source {
    /// Reads the database, and prints where it is from.
    pub(super) fn open(cx: &mut Context<'_, '_>, path: &Path) -> Result<Self, Failure> {
        let complete = if path.is_dir() { Some(CompleteBackup::open(path)?) } else { None };
        let file = complete.as_ref().map_or_else(|| path.to_owned(), CompleteBackup::database_path);
        let path = path.display();
        let backup = Backup::read(&cx.read_bytes(&file, DATABASE_BYTES_MAX)?).map_err(|what| {
            let hint = "nothing was changed; name an uncompressed file of `collective backup`, or for an inventory: \
                collective import FILE";
            refuse(ErrorCode::BadData, format!("{path}: {what}"), hint)
        })?;

        let stale = if backup.about.stale { ", possibly without the latest writes" } else { "" };
        cx.note(format!("{path}: backup of {}, taken at {}{stale}", backup.about.member, backup.about.time))?;
        if let Some(complete) = &complete {
            warn_about_omissions(cx, &complete.manifest)?;
            set_aside::list(&complete.directory.path).iter().try_for_each(|line| cx.note(line))?;
        }
        Ok(Self { backup, complete })
    }
}

/// Reads a whole backup, and fails if any part is missing or damaged. It needs no daemon.
pub(super) fn verify(cx: &mut Context<'_, '_>, path: &Path) -> Result<u8, Failure> {
    let Source { backup, complete } = Source::open(cx, path)?;
    backup.check_keys()?;

    let mut parts = vec![count(backup.node_count(), "node")];
    let mut notes = Notes::new();
    if let Some(complete @ CompleteBackup { directory, manifest }) = &complete {
        let damaged = directory.damaged_files(manifest);
        if !damaged.is_empty() {
            let message = format!("the backup is damaged:\n{}", damaged.join("\n"));
            let hint =
                "use another generation or the backup of another member; the next backup copies these files again";
            return Err(refuse(ErrorCode::BadData, message, hint));
        }
        complete.check_private_files(&backup)?;
        parts.extend([count(manifest.boot_files.len(), "boot file"), "the audit log".to_owned()]);
    } else {
        notes.push(NOT_IN_A_FILE.to_owned());
    }

    if backup.lacks_keys() {
        notes.push(WITHOUT_KEYS.to_owned());
    }
    let message = format!("the backup is intact: {}", parts.join(", "));
    cx.print_change(&Response::Done(Done { message, notes, ..Done::default() }))
}
