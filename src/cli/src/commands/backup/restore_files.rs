//! Restores the boot files and the audit log of a complete backup, after its database. A file that fails does not keep
//! the others from being restored, and a repeated restore adds only what is missing.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::net::SocketAddr;

use collective_api::text::shortened;
use collective_api::{Done, ErrorCode, Note, Refusal, call};
use collective_backup::{BootFile, CompleteBackup, Kind, SAVED_WITHIN};
use collective_provision::services::BootServices;
use collective_types::count::count;
use data_encoding::BASE64;

use super::complete::assigned_revisions;
use super::restore::add;
use crate::commands::os::own_service;
use crate::context::{Context, Failure, refuse};
use crate::format::fold_for_people;
use crate::timeouts::MANY_TIMEOUT;

/// Restores the files, and adds the results to `done`. A dry run only verifies them.
pub(super) fn restore_files(
    cx: &mut Context<'_, '_>,
    backup: &CompleteBackup,
    done: &mut Done,
    dry_run: bool,
) -> Result<(), Failure> {
    let mut failures = Vec::new();
    if dry_run {
        failures = backup.directory.damaged_files(&backup.manifest);
        done.notes.push("missing boot files and audit records would be restored".to_owned());
    } else {
        add(done, restore_audit_log(cx, backup, &mut failures)?);
        done.notes.extend(differing_revisions(cx, backup)?);
        if !backup.manifest.boot_files.is_empty() {
            let service = own_service(cx).map_err(without_boot_files)?;
            add(done, restore_boot_files(cx, backup, service, None, &mut failures)?);
        }
    }
    refuse_failures(&failures)
}

/// Uploads the files that a boot service lacks: those of one profile, or of all.
pub(super) fn restore_boot_files(
    cx: &mut Context<'_, '_>,
    backup: &CompleteBackup,
    service: SocketAddr,
    profile: Option<&str>,
    failures: &mut Vec<String>,
) -> Result<Done, Failure> {
    let mut profiles = cx.call(call::Profiles, MANY_TIMEOUT)?;
    if let Some(name) = profile {
        profiles.profiles.retain(|stored| stored.name == name);
        profiles.versions.retain(|stored| stored.profile.name == name);
    }
    let services = BootServices::of(cx);
    let status = services.status(service).unwrap_or_default();
    let mut restored = 0;
    for BootFile { label, file } in &backup.manifest.boot_files {
        // A profile that was changed after the backup may no longer need the file.
        if status.of(file).ready || !profiles.files().any(|needed| needed == file) {
            continue;
        }
        // The service verifies the hash.
        let path = backup.directory.path_of(Kind::Boot, file);
        match File::open(&path).and_then(|content| services.upload(service, file, content)) {
            Ok(()) => restored += 1,
            Err(error) => failures.push(format!("{} ({label}): {error}", path.display())),
        }
    }
    let message = format!("{} restored", count(restored, "boot file"));
    Ok(Done { message, changed: Some(restored > 0), ..Done::default() })
}

fn restore_audit_log(
    cx: &mut Context<'_, '_>,
    backup: &CompleteBackup,
    failures: &mut Vec<String>,
) -> Result<Done, Failure> {
    let mut has_changed = false;
    for audit in &backup.manifest.audit_files {
        let path = backup.directory.path_of(Kind::Audit, &audit.file);
        match backup.directory.verify(Kind::Audit, &audit.file).and_then(|()| fs::read(&path)) {
            Ok(content) => {
                let collective = backup.manifest.collective.clone();
                let request = call::RestoreAuditFile { collective, content: BASE64.encode(&content) };
                has_changed |= cx.call(request, SAVED_WITHIN)?.changed != Some(false);
            }
            Err(error) => failures.push(format!("{} (audit log of {}): {error}", path.display(), audit.member)),
        }
    }
    // This is needed even if nothing was new, because an earlier restore may have been interrupted just here.
    let finished = cx.call(call::FinishAuditRestore, MANY_TIMEOUT)?;
    Ok(Done { message: finished.message, changed: Some(has_changed), ..Done::default() })
}

/// Returns a warning if nodes boot another revision than at the time of the backup.
fn differing_revisions(cx: &mut Context<'_, '_>, backup: &CompleteBackup) -> Result<Option<Note>, Failure> {
    let saved: BTreeSet<_> = backup.manifest.revisions.values().flatten().collect();
    let mut differing = Vec::new();
    for (revision, nodes) in assigned_revisions(cx)? {
        let same = backup.manifest.revisions.get(&revision);
        differing.extend(nodes.into_iter().filter(|it| saved.contains(it) && same.is_none_or(|all| !all.contains(it))));
    }
    if differing.is_empty() {
        return Ok(None);
    }
    let nodes = shortened(&fold_for_people(differing.iter().map(String::as_str)));
    Ok(Some(
        Note::warning(format!("the revision of {nodes} differs from the backup; to see it"))
            .with_command("collective deploy --revisions"),
    ))
}

pub(super) fn refuse_failures(failures: &[String]) -> Result<(), Failure> {
    if failures.is_empty() {
        return Ok(());
    }
    let message = format!("cannot restore {}:\n{}", count(failures.len(), "file"), failures.join("\n"));
    Err(refuse(ErrorCode::BadData, message, "restore another backup, or store the profiles again"))
}

fn without_boot_files(failure: Failure) -> Failure {
    let Failure::Refused(refusal) = failure else { return failure };
    let message = format!("the boot files are not restored: {}", refusal.message);
    let hint = format!("{}; then restore again", refusal.hint);
    Refusal { message, hint, ..refusal }.into()
}
