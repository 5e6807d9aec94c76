//! `collective restore --profile`: restores one image, overlay or other profile. No node changes what it boots.

use collective_api::revision::{VersionState, is_same_overlay};
use collective_api::{
    Done, ErrorCode, OVERLAY_FILE, OVERLAY_KEY, OsProfile, Question, Response, Topic, VersionRole, call,
    older_overlay_warning,
};
use collective_backup::Backup;
use collective_boot::overlay::{Overlay, PrivateArchive, PrivateIndex, SealedArchive};
use collective_provision::image_files::{warn_about_paths, warn_about_return};
use collective_provision::layers::read_common_secret;

use super::restore::add;
use super::restore_files::{refuse_failures, restore_boot_files};
use super::source::Source;
use crate::commands::os::{SavedVersion, adopt_overlay_key, own_service};
use crate::context::{Context, Failure, refuse};
use crate::timeouts::MANY_TIMEOUT;
use crate::versions::Versions;

/// What to restore, and how.
#[derive(Clone, Copy)]
pub(super) struct Options<'a> {
    pub(super) name: &'a str,
    /// Whether an image gets the overlay of the backup, too.
    pub(super) with_overlay: bool,
    pub(super) dry_run: bool,
}

pub(super) fn restore(cx: &mut Context<'_, '_>, source: &Source, options: Options<'_>) -> Result<u8, Failure> {
    let Options { name, with_overlay, dry_run } = options;
    let Source { backup, complete: Some(complete) } = source else {
        let message = "a backup file lacks the files of profiles";
        return Err(refuse(ErrorCode::Usage, message, "name the directory of a complete backup"));
    };
    let mut profile = backup.profile(name)?;
    let stored = cx.call(call::Profiles, MANY_TIMEOUT)?;
    let present = stored.profiles.iter().find(|it| it.name == name);
    let has_other_overlay = present.is_some_and(|it| {
        it.is_image() && profile.is_image() && it.files.get(OVERLAY_FILE) != profile.files.get(OVERLAY_FILE)
    });

    // The overlay of the backup may have keys that were replaced since, so it returns only if the user names it.
    let keeps_overlay = has_other_overlay && !with_overlay;
    if keeps_overlay {
        profile.files.remove(OVERLAY_FILE);
    }
    let paths = complete.verified_paths(&profile)?;
    let service = if paths.is_empty() { None } else { Some(own_service(cx)?) };
    let private_overlay = complete.private_overlay(&profile)?;
    let has_private_files = private_overlay.is_some();
    if present.is_none() && has_private_files && profile.is_image() && !with_overlay {
        return Err(refuse_overlay_of_removed(name));
    }
    let foreign_overlay = match private_overlay {
        Some(overlay) => prepare_overlay(cx, backup, &overlay, dry_run)?,
        None => None,
    };
    let resealed = match complete.private_archive(&profile)? {
        Some(stored) => prepare_archive(cx, backup, &stored, dry_run)?,
        None => None,
    };
    if keeps_overlay && let Some(present) = present {
        profile = profile.with_overlay_of(present);
        cx.note(format!("{name} keeps its present overlay; to restore that of the backup, add --overlay"))?;
    }

    let version = profile.version();
    let current = stored.versions.iter().find(|it| it.role == VersionRole::Current && it.profile.name == name);
    let current = current.map(|it| it.version.clone());
    let state = Versions::load(cx)?.find(name, &version).map(|it| it.state);
    // A former version counts as restored, unless the user has asked for its overlay in place of the present one.
    let is_stored = state.is_some_and(|state| state == VersionState::Released || !has_other_overlay || keeps_overlay);
    match &current {
        Some(_) if keeps_overlay => {}
        Some(newest) if foreign_overlay.is_some() || !is_stored => warn_about_other_overlay(cx, &profile, newest)?,
        // The rollback that brings this version back has its own warning.
        Some(_) => {}
        None if has_private_files => cx.note(older_overlay_warning(&profile))?,
        None => {}
    }
    // The profile was imported again, and nodes may be booting that.
    let is_new_version = foreign_overlay.is_some() || resealed.is_some() || (current.is_some() && !is_stored);
    let saved_index = complete.private_index(&profile)?;
    let index = resealed.as_ref().map_or(&saved_index, |sealed| &sealed.index);
    if current.is_none() {
        warn_about_paths(cx, name, &index.differences(&PrivateIndex::default()));
    } else if is_new_version {
        warn_about_return(cx, name, Some(index), true)?;
    }
    if is_new_version {
        let saved = SavedVersion { profile, paths, foreign_overlay, resealed };
        return store_as_new_version(cx, saved, current.is_some(), dry_run);
    }

    let mut done = Done { message: "nothing changed".to_owned(), dry_run, changed: Some(false), ..Done::default() };
    if current.is_none() {
        add(&mut done, cx.call(backup.restore_profile(name, dry_run), MANY_TIMEOUT)?);
    } else if current.as_ref() != Some(&version) {
        let options = if has_other_overlay && with_overlay { " --system --overlay" } else { "" };
        let command = format!("collective os rollback {name} {version}{options}");
        done.notes.push(format!("that version is still stored; to release it: {command}"));
    }
    let mut failures = Vec::new();
    if let Some(service) = service
        && !dry_run
    {
        add(&mut done, restore_boot_files(cx, complete, service, Some(name), &mut failures)?);
    }
    cx.print_change(&Response::Done(done))?;
    refuse_failures(&failures).map(|()| 0)
}

/// Warns if a restored version has another overlay than the newest version, or than one that nodes get.
fn warn_about_other_overlay(cx: &mut Context<'_, '_>, restored: &OsProfile, newest: &str) -> Result<(), Failure> {
    let name = &restored.name;
    let version = restored.version();
    let versions = Versions::load(cx)?;
    let differs_in_use = versions.current(name).iter().any(|it| !is_same_overlay(&it.version, &version));
    if !is_same_overlay(newest, &version) || differs_in_use {
        cx.note(older_overlay_warning(restored))?;
    }
    Ok(())
}

fn store_as_new_version(
    cx: &mut Context<'_, '_>,
    saved: SavedVersion,
    is_staged: bool,
    dry_run: bool,
) -> Result<u8, Failure> {
    let name = saved.profile.name.clone();
    if dry_run {
        let message =
            format!("profile {name} would be restored{}", if is_staged { " as a staged version" } else { "" });
        return cx.print_change(&Response::Done(Done { message, dry_run, changed: Some(true), ..Done::default() }));
    }
    let code = saved.store(cx, is_staged)?;
    if is_staged {
        cx.note(format!("the restored version is staged; to give it to all nodes: collective os release {name}"))?;
    }
    Ok(code)
}

/// Makes sure that nodes can get the private files of an overlay. Returns it in clear text if it needs another key.
fn prepare_overlay(
    cx: &mut Context<'_, '_>,
    backup: &Backup,
    overlay: &Overlay,
    dry_run: bool,
) -> Result<Option<Overlay>, Failure> {
    let unseal = |key: &str| {
        let mut opened = overlay.clone();
        opened.unseal(key).ok().map(|()| opened)
    };
    Ok(prepare_key(cx, backup, unseal, dry_run)?.map(|(opened, _)| opened))
}

/// Makes sure that nodes can get the private files of a system. Returns them if they had to be encrypted again.
fn prepare_archive(
    cx: &mut Context<'_, '_>,
    backup: &Backup,
    stored: &[u8],
    dry_run: bool,
) -> Result<Option<SealedArchive>, Failure> {
    let unseal = |key: &str| PrivateArchive::unseal(stored.to_vec(), key);
    let Some((opened, own_key)) = prepare_key(cx, backup, unseal, dry_run)? else { return Ok(None) };
    opened.seal(&own_key).map(Some).map_err(|why| refuse(ErrorCode::BadData, why, "use another backup"))
}

/// Gives the collective the key of a backup's private files, unless it has one. If that is another one, returns the
/// files in clear text together with it.
fn prepare_key<T>(
    cx: &mut Context<'_, '_>,
    backup: &Backup,
    unseal: impl Fn(&str) -> Option<T>,
    dry_run: bool,
) -> Result<Option<(T, String)>, Failure> {
    let own_key = read_common_secret(cx, OVERLAY_KEY)?;
    if own_key.as_deref().and_then(&unseal).is_some() {
        return Ok(None);
    }
    let Some((opened, saved_key)) = backup.overlay_key().and_then(|key| Some((unseal(&key)?, key))) else {
        let message = "the private files are encrypted with a key that this collective does not have";
        return Err(refuse(ErrorCode::BadData, message, "nothing was changed; use a backup with --secrets"));
    };
    if let Some(own_key) = own_key {
        return Ok(Some((opened, own_key)));
    }
    // With the same key, the other profiles of the backup can be restored as they are.
    if !dry_run {
        adopt_overlay_key(cx, &saved_key)?;
    }
    Ok(None)
}

/// Refuses a restore of everything that would bring back the private overlay of a removed image.
pub(super) fn refuse_overlays_of_removed_images(cx: &mut Context<'_, '_>, source: &Source) -> Result<(), Failure> {
    let Source { backup, complete: Some(complete) } = source else { return Ok(()) };
    let stored = cx.call(call::Profiles, MANY_TIMEOUT)?.profiles;

    for name in backup.profile_names().into_iter().filter(|name| stored.iter().all(|it| it.name != *name)) {
        // The restore itself reports a damaged profile.
        if let Ok(profile) = backup.profile(name)
            && profile.is_image()
            && let Ok(Some(_)) = complete.private_overlay(&profile)
        {
            return Err(refuse_overlay_of_removed(name));
        }
    }
    Ok(())
}

/// Nothing shows any more whether the secrets of an image were replaced before it was removed.
fn refuse_overlay_of_removed(name: &str) -> Failure {
    let message = format!("nothing was changed: the overlay of {name} may have secrets that were replaced since");
    Question::new(Topic::OlderOverlay, message).refusal().into()
}
