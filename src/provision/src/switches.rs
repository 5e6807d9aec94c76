//! Checks the versions that a release or a rollback is about to give to nodes.

use collective_api::revision::{Revision, is_same_overlay};
use collective_api::{ErrorCode, OsProfile, ProfileVersion, Refusal, Request, VersionRole, call, is_same_system};

use crate::availability::require_server;
use crate::fit::{Findings, load_record};
use crate::preview::{check_overlay, stored_profile};
use crate::{Session, image_files, layers};

const CONSEQUENCE: &str = "nothing was changed";

/// Refuses a version whose files no boot service has, or whose system and overlay do not fit together.
pub(crate) fn check(session: &mut dyn Session, request: &Request) -> Result<(), Refusal> {
    // The preview lists those versions as its changes.
    let planned = session.call(call::Preview { question: Box::new(request.clone()) })?;
    for Revision { profile: name, version, .. } in planned.changes.iter().filter_map(|text| Revision::parse(text)) {
        match stored_profile(session, &name, Some(version.clone())) {
            Ok(profile) if profile.files.is_empty() => {}
            Ok(profile) => check_files(session, &profile)?,
            // The rollback of one part of an image makes a version that is not stored yet.
            Err(refusal) if refusal.code == ErrorCode::NotFound => check_combination(session, &name, &version)?,
            Err(refusal) => return Err(refusal),
        }
    }
    if let Request::RollBackProfile(rollback) = request {
        image_files::warn_about_rollback(session, rollback, &planned.changes)?;
    }
    Ok(())
}

/// Refuses a version whose files are lost, or whose system has private files that cannot be decrypted.
fn check_files(session: &mut dyn Session, profile: &OsProfile) -> Result<(), Refusal> {
    require_server(session, profile, CONSEQUENCE)?;
    match image_files::load_archive(session, profile) {
        // A release needs no right to read secrets.
        Err(refusal) if refusal.code == ErrorCode::Permission => Ok(()),
        loaded => loaded.map(drop),
    }
}

/// Runs the checks of `os overlay` on a version that joins a stored system and a stored overlay.
fn check_combination(session: &mut dyn Session, name: &str, version: &str) -> Result<(), Refusal> {
    let mut stored = session.call(call::Profiles)?.versions;
    stored.retain(|it| it.profile.name == name && it.role != VersionRole::Staged);
    let system = find_part(session, &stored, version, is_same_system)?;
    let profile = system.with_overlay_of(&find_part(session, &stored, version, is_same_overlay)?);
    check_files(session, &profile)?;

    let mut overlay = layers::load(session, &profile)?;
    // The templates of the present overlay do not depend on the system, so they must not block its rollback.
    if !stored.iter().any(|it| it.role == VersionRole::Current && is_same_overlay(&it.version, version)) {
        layers::try_unseal(session, &mut overlay)?;
        check_overlay(session, name, &overlay)?;
    }
    let consequence = format!("{CONSEQUENCE}, because the system and the overlay of {name}@{version} do not fit");
    Findings::of(&overlay, load_record(session, &profile)?.as_ref()).report(session, &consequence)
}

/// Returns a stored version that has one part in common with `version`.
fn find_part(
    session: &mut dyn Session,
    stored: &[ProfileVersion],
    version: &str,
    is_same: fn(&str, &str) -> bool,
) -> Result<OsProfile, Refusal> {
    let Some(found) = stored.iter().find(|it| is_same(&it.version, version)) else {
        let message = format!("{CONSEQUENCE}: a part of version {version} was deleted meanwhile");
        return Err(Refusal::new(ErrorCode::TryAgain, message, "repeat the command"));
    };
    stored_profile(session, &found.profile.name, Some(found.version.clone()))
}
