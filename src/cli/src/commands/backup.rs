//! `collective backup`: saves the whole database in a file, or with the boot files and the audit log in a directory.

mod complete;
mod restore;
mod restore_files;
mod restore_profile;
mod source;

use std::path::{Path, PathBuf};

use clap::Args;
use collective_api::{ErrorCode, Note, SavedDocuments, Topic, call};
use collective_backup::{Backup, BackupOptions, Outline, save, set_aside};
use collective_types::count::count;

pub(crate) use self::restore::{RestoreArgs, restore};
use crate::context::{Context, Failure, refuse};
use crate::output_file::{
    PRIVATE, guard_replacement, missing_folder, protect_stdout, refuse_exposure, write_file, write_keys,
};

/// File names that were probably meant as subcommands.
const SUBCOMMAND_WORDS: [&str; 9] = ["list", "ls", "show", "status", "create", "restore", "verify", "check", "help"];
/// The notes on what a backup lacks.
const NOT_IN_A_FILE: &str = "not included: the files of images, overlays and firmware, and the audit log; to \
     include them, back up with --complete";
const WITHOUT_KEYS: &str =
    "the secrets can only be restored into this collective; to restore them elsewhere, back up with --secrets";
const KEYS_NEED_QUORUM: &str =
    "the secrets can only be restored into this collective, because their keys cannot be saved without quorum";

/// The arguments of `collective backup`.
#[derive(Debug, Args)]
pub(crate) struct BackupArgs {
    /// Output file, or - for standard output; an existing file is replaced atomically
    file: PathBuf,
    /// Include images, overlays, firmware and the audit log; FILE is then a directory, and only new files are copied
    #[arg(long)]
    complete: bool,
    /// Check an existing backup instead of writing one; this needs no daemon
    #[arg(long, conflicts_with_all = ["complete", "secrets", "no_secrets", "stale"])]
    verify: bool,
    /// Include the encryption keys; anyone who has the file can then read the secrets
    #[arg(long)]
    secrets: bool,
    /// Omit the encryption keys; only this collective can then restore the secrets
    #[arg(long, conflicts_with = "secrets")]
    no_secrets: bool,
    /// Without quorum, back up this member's local copy, which may be out of date
    #[arg(long, conflicts_with = "secrets")]
    stale: bool,
}

/// Writes or verifies a backup.
pub(crate) fn backup(cx: &mut Context<'_, '_>, args: &BackupArgs) -> Result<u8, Failure> {
    if args.verify {
        return source::verify(cx, &args.file);
    }
    let options = BackupOptions { keys: args.secrets, stale: args.stale };
    let (saved, archive) =
        if args.complete { complete::write(cx, &args.file, options) } else { write_archive(cx, &args.file, options) }?;

    if SUBCOMMAND_WORDS.iter().any(|word| args.file.as_os_str() == *word) {
        let path = args.file.display();
        cx.note(
            Note::caution(format!(
                "`backup` has no subcommands, so this wrote a backup named {path}; to see what a backup would restore"
            ))
            .with_command("collective restore FILE --dry-run"),
        )?;
    }
    if saved.stale {
        cx.note_stale(saved.stale_for_ms, "the backup may lack recent writes of other members")?;
    }

    if args.no_secrets {
        cx.note(if saved.stale { KEYS_NEED_QUORUM } else { WITHOUT_KEYS })?;
    } else if !args.secrets {
        // This comes last, so that a timer without either option still has its copy.
        require_no_secrets(&archive)?;
    }
    Ok(0)
}

/// Fails if a backup without keys has secrets, which the loss of all members would destroy.
fn require_no_secrets(archive: &[u8]) -> Result<(), Failure> {
    let backup = Backup::read(archive).map_err(|what| refuse(ErrorCode::BadData, what, "try again"))?;
    if !backup.lacks_keys() {
        return Ok(());
    }
    // A timer may run with --quiet, which omits hints.
    let message = "the backup was written without keys, so a new collective cannot restore its secrets, such as BMC \
         passwords; add --secrets or --no-secrets";
    let hint = "--secrets needs quorum, and lets anyone who has the backup read the secrets";
    Err(refuse(ErrorCode::NeedsForce, message, hint))
}

/// Saves only the database. Returns the same as [`save`].
fn write_archive(
    cx: &mut Context<'_, '_>,
    file: &Path,
    options: BackupOptions,
) -> Result<(SavedDocuments, Vec<u8>), Failure> {
    let is_stdout = file == Path::new("-");
    if options.keys {
        if is_stdout { protect_stdout() } else { refuse_exposure(file) }?;
    }

    let (saved, bytes) = save(&mut cx.sender(), options)?;
    let things = format!("{} and {}", count(saved.nodes, "node"), count(saved.groups, "group"));
    if is_stdout {
        let written = cx.io.stdout.write_all(&bytes).and_then(|()| cx.io.stdout.flush());
        written.map_err(|error| refuse(ErrorCode::Failure, format!("cannot write the backup: {error}"), ""))?;
        cx.note(format!("backed up {things}, with their history"))?;
    } else {
        let path = file.display();
        guard_replacement(cx, Topic::BackupFile, file, &bytes)?;
        let outline = Outline::of(std::io::Cursor::new(&bytes)).ok_or_else(call::unexpected_response)?;
        if let Some(warning) = set_aside::keep_file(file, &outline)? {
            cx.note(warning)?;
        }

        let written =
            if options.keys { write_keys(file, &bytes).map(|()| None) } else { write_file(file, &bytes, PRIVATE) };
        let warning = written.map_err(|error| {
            let hint = if file.is_dir() {
                "to back up into a directory, add --complete".to_owned()
            } else {
                missing_folder(file)
            };
            refuse(ErrorCode::Failure, format!("cannot write {path}: {error}"), hint)
        })?;
        cx.note(format!("backed up {things} to {path}, with their history"))?;
        warning.iter().try_for_each(|warning| cx.note(warning))?;
    }
    cx.note(NOT_IN_A_FILE)?;
    Ok((saved, bytes))
}
