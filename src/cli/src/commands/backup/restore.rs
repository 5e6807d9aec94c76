//! `collective restore`: resets nodes, groups and settings to their state in a backup.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use clap::Args;
use collective_api::change_line::ChangeLine;
use collective_api::{
    Done, ErrorCode, Import, Level, Note, Notes, OVERLAY_KEY, Question, Refusal, Response, Status, Subject, Topic, call,
};
use collective_backup::{Backup, RestoreOptions, RestorePlan};
use collective_nodes::noderange::exclusions::Cause;
use collective_provision::layers::read_common_secret;
use collective_types::time::{WallTime, millis};

use super::restore_files::restore_files;
use super::restore_profile;
use super::source::Source;
use crate::commands::node::import::note_undo;
use crate::commands::node::import::summary::{shorten, summary};
use crate::context::{ANSWER_TIMEOUT, Context, Failure, refuse};
use crate::hints::shell_word;
use crate::timeouts::MANY_TIMEOUT;

/// How long restoring nodes and groups may take. The time grows with the database, so this is the most that the daemon
/// allows.
const RESTORE_TIMEOUT: Duration = Duration::from_hours(1);
/// The note about data that must be restored separately after all servers were lost.
const NOT_IN_A_BACKUP: &str =
    "not restored: the member list, and local files in /etc/collective such as hooks.d and actions.d";
/// The note about the profiles of a backup file.
const WITHOUT_FILES: &str = " this backup lacks the files of its OS profiles, so no node can boot them until you \
     store them again, unless a boot service still has them; to list them: collective os list";
/// The warning if a private overlay was stored in a new collective before the restore.
const OTHER_OVERLAY_KEY: &str = " this collective has another key for overlays, so nodes cannot get the private files \
     in the backup; to encrypt those of each image or overlay again: collective restore DIR --profile NAME";
/// The warning if a new collective cannot decrypt the SSH certificate authority of a backup.
const WITHOUT_AUTHORITY: &str = " the SSH certificate authority of the backup is not restored, because the backup \
     lacks its keys. Nodes that trust only that authority refuse the members' logins, so they cannot be synced until \
     they are deployed again. To take that authority, restore a backup that was made with --secrets";

/// The arguments of `collective restore`.
#[derive(Debug, Args)]
pub(crate) struct RestoreArgs {
    /// A file or directory written by `collective backup`
    file: PathBuf,
    /// Restore only these nodes, by their names in the backup [default: all nodes, groups and settings]
    noderange: Option<String>,
    /// Restore only this image, overlay or other profile from a complete backup; no node is changed
    #[arg(long, value_name = "NAME", alias = "image", conflicts_with = "noderange")]
    profile: Option<String>,
    /// Also restore the overlay of the image of --profile, or the private overlays of removed images
    #[arg(long, conflicts_with = "noderange")]
    overlay: bool,
    /// Show what would change without changing anything
    #[arg(long)]
    dry_run: bool,
    /// Overwrite newer values without confirmation
    #[arg(short, long)]
    yes: bool,
}

/// Restores nodes and groups, and with all of them the settings.
pub(crate) fn restore(cx: &mut Context<'_, '_>, args: &RestoreArgs) -> Result<u8, Failure> {
    let path = args.file.display();
    if let Some(second) = &args.noderange
        && !args.file.exists()
        && Path::new(second).is_file()
    {
        let hint = format!(
            "the file comes first: collective restore {} {}",
            shell_word(second),
            shell_word(&path.to_string())
        );
        return Err(refuse(ErrorCode::BadData, format!("there is no file {path}"), hint));
    }

    let source = Source::open(cx, &args.file)?;
    if let Some(profile) = &args.profile {
        let options = restore_profile::Options { name: profile, with_overlay: args.overlay, dry_run: args.dry_run };
        return restore_profile::restore(cx, &source, options);
    }

    let backup = &source.backup;
    let noderange = args.noderange.as_deref();
    let exclusions = noderange.map(|noderange| check_exclusions(backup, noderange)).transpose()?.unwrap_or_default();
    exclusions.iter().try_for_each(|note| cx.note(note))?;

    let here = cx.call(call::Status, ANSWER_TIMEOUT)?;
    let is_elsewhere = here.collective != backup.about.collective;
    let other_overlay_key = if is_elsewhere && noderange.is_none() { other_overlay_key(cx, backup) } else { None };
    if other_overlay_key.is_some() {
        cx.note(Note::caution(OTHER_OVERLAY_KEY))?;
    }
    if is_elsewhere && noderange.is_none() && backup.lacks_key_of_authority() {
        cx.note(Note::caution(WITHOUT_AUTHORITY))?;
    }
    // A new collective has replaced no secrets.
    if !is_elsewhere && noderange.is_none() && !args.overlay {
        restore_profile::refuse_overlays_of_removed_images(cx, &source)?;
    }
    if !args.dry_run {
        cx.confirm_change(|cx| {
            let slip = Question::about_warnings(Topic::Exclusion, &exclusions);
            Ok(slip.into_iter().chain(question(cx, &source, noderange, &here)?))
        })?;
        // The question has shown the warnings of all requests.
        cx.accept(&[Topic::SideEffect]);
    }

    let (mut done, mut rest) = send(cx, &source, noderange, &here, args.dry_run)?;
    if noderange.is_none() {
        let now = WallTime(UNIX_EPOCH.elapsed().map_or(0, millis));
        done.notes.extend(backup.omission_notes(now));
        done.notes.extend(is_elsewhere.then(|| NOT_IN_A_BACKUP.to_owned()));
        if let Some(complete) = &source.complete {
            rest = rest.and_then(|()| restore_files(cx, complete, &mut done, args.dry_run));
        } else if is_elsewhere && !backup.profile_names().is_empty() {
            done.notes.push(Note::caution(WITHOUT_FILES));
        }
    }

    note_undo(&mut done);
    shorten(cx, &mut done.changes);
    done.warnings().try_for_each(|warning| cx.note(warning))?;
    // The restored nodes are reported even if restoring the settings or files failed.
    cx.print_change(&Response::Done(done.clone()))?;
    rest?;

    backup.check_restored_secrets(&mut cx.sender(), noderange, &done)?;
    if let (Some(complete), Some(own_key)) = (&source.complete, &other_overlay_key) {
        complete.check_restored_private_files(&mut cx.sender(), backup, own_key)?;
    }
    Ok(0)
}

/// Returns the collective's key for overlays, if it has one that is not that of the backup. A restore never replaces
/// it.
fn other_overlay_key(cx: &mut Context<'_, '_>, backup: &Backup) -> Option<String> {
    let saved = backup.overlay_key()?;
    // The restore itself reports missing rights or a missing quorum.
    read_common_secret(cx, OVERLAY_KEY).ok()?.filter(|own| *own != saved)
}

/// Returns notes on the exclusions that match no node of the backup, which the daemon never sees.
fn check_exclusions(backup: &Backup, noderange: &str) -> Result<Notes, Failure> {
    let mut notes = Notes::new();
    for term in backup.unmatched_exclusions(noderange) {
        let text = format!("in the backup, {term}");
        if matches!(term.cause, Cause::WrongCase(_)) && term.group.is_none() {
            return Err(refuse(ErrorCode::BadData, text, "nothing was restored"));
        }
        let level = if term.cause.is_likely_slip() { Level::Warning } else { Level::Info };
        notes.push(Note::new(level, text).about(Subject::Exclusion));
    }
    Ok(notes)
}

/// Previews a restore and returns its question; none if the collective is empty or a single node was named.
fn question(
    cx: &mut Context<'_, '_>,
    source: &Source,
    noderange: Option<&str>,
    here: &Status,
) -> Result<Option<Question>, Failure> {
    if !cx.is_open(Topic::Restore) {
        return Ok(None);
    }
    let (would, settings) = send(cx, source, noderange, here, true)?;
    settings?;

    let touched: BTreeSet<_> = would.changes.iter().filter_map(|line| Some(ChangeLine::parse(line)?.subject)).collect();
    // The group `everything` is always there.
    let has_data = here.data.nodes > 0 || here.data.groups > 1;
    if would.warnings().next().is_none() && (!has_data || touched.len() <= usize::from(noderange.is_some())) {
        return Ok(None);
    }

    let mut lines = would.notes;
    lines.extend(summary(&would.changes));
    let text = format!("Restore these to their state at {}?", source.backup.about.time);
    Ok(Some(Question::new(Topic::Restore, "nothing was restored").showing(lines).asking(text).covering(&would.changes)))
}

/// Restores nodes and groups, and then the settings. Returns the result, and any error from restoring the settings.
fn send(
    cx: &mut Context<'_, '_>,
    source: &Source,
    noderange: Option<&str>,
    here: &Status,
    dry_run: bool,
) -> Result<(Done, Result<(), Failure>), Failure> {
    let options = RestoreOptions { noderange, has_boot_files: source.complete.is_some(), dry_run };
    let RestorePlan { sites, import, settings, notes } = source.backup.plan_restore(&mut cx.sender(), here, options)?;

    let mut done = match import {
        Some(import) => send_import(cx, sites, import)?,
        None => Done { message: "nothing changed".to_owned(), dry_run, changed: Some(false), ..Done::default() },
    };
    done.notes.extend(notes);

    for request in settings {
        match cx.request(&request, MANY_TIMEOUT) {
            Ok(more) => add(&mut done, Done::try_from(more)?),
            Err(Failure::Refused(refusal)) => {
                let message = format!("settings such as shared actions and hooks may be missing: {}", refusal.message);
                let hint = format!("{}; then restore again", refusal.hint);
                return Ok((done, Err(Refusal { message, hint, ..refusal }.into())));
            }
            Err(failure) => return Err(failure),
        }
    }
    Ok((done, Ok(())))
}

/// Restores the nodes and groups, after the sites that they need.
fn send_import(
    cx: &mut Context<'_, '_>,
    sites: Option<call::RestoreSettings>,
    import: Import,
) -> Result<Done, Failure> {
    let Some(sites) = sites else { return cx.call(import, RESTORE_TIMEOUT) };
    // An import that is refused must not leave its sites behind.
    if !import.dry_run {
        cx.call(Import { dry_run: true, ..import.clone() }, RESTORE_TIMEOUT)?;
    }

    let of_sites = cx.call(sites, MANY_TIMEOUT)?;
    let mut done = cx.call(import, RESTORE_TIMEOUT)?;
    add(&mut done, of_sites);
    Ok(done)
}

/// Merges the result of restoring the settings into that of restoring nodes and groups.
pub(super) fn add(done: &mut Done, more: Done) {
    done.changes.extend(more.changes);
    done.notes.extend(more.notes);
    if more.changed != Some(false) {
        let is_all = done.changed == Some(false);
        done.changed = Some(true);
        done.message = if is_all { more.message } else { format!("{}; {}", done.message, more.message) };
    }
}
