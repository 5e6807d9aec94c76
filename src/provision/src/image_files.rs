//! Loads the private files of stored images, and compares those of two versions.

use std::collections::BTreeSet;
use std::path::PathBuf;

use collective_api::revision::{Revision, VersionState};
use collective_api::{
    ErrorCode, Note, OVERLAY_KEY, OsProfile, PRIVATE_ARCHIVE_FILE, PRIVATE_INDEX_FILE, Refusal, call, is_same_system,
    stored_name,
};
use collective_boot::overlay::{PrivateArchive, PrivateIndex};
use collective_image::PrivateFile;

use crate::Session;
use crate::fit::{PRINTED_MAX, is_read_early};
use crate::layers::{no_key, read_common_secret};
use crate::services::fetch_small;

/// Fetches and decrypts the private files of an image, which needs the right `secrets`; none if it has none.
pub fn load_archive(session: &mut dyn Session, image: &OsProfile) -> Result<Option<PrivateArchive>, Refusal> {
    let Some(file) = image.files.get(PRIVATE_ARCHIVE_FILE) else { return Ok(None) };
    let name = stored_name(&image.name);
    let key = read_common_secret(session, OVERLAY_KEY)?.ok_or_else(no_key)?;
    let stored = fetch_small(session, file)?.ok_or_else(|| {
        let message = format!("no reachable boot service has the private files of {name}");
        Refusal::new(ErrorCode::TryAgain, message, "collective os list; if they are lost, import the image again")
    })?;
    PrivateArchive::unseal(stored, &key).map(Some).ok_or_else(|| {
        let message = format!("cannot decrypt the private files of {name}, because the key of overlays has changed");
        let hint = format!("import the image again, or: collective restore DIR --profile {name}");
        Refusal::new(ErrorCode::BadData, message, hint)
    })
}

/// Like [`load_archive`], and returns the files.
pub fn load_files(session: &mut dyn Session, image: &OsProfile) -> Result<Vec<PrivateFile>, Refusal> {
    let Some(archive) = load_archive(session, image)? else { return Ok(Vec::new()) };
    archive.files().map_err(|why| Refusal::new(ErrorCode::BadData, why, "import the image again"))
}

/// Returns a stored version of a profile that has the system of `version`, without its templates.
pub fn stored_system(session: &mut dyn Session, name: &str, version: &str) -> Result<Option<OsProfile>, Refusal> {
    let mut stored = session.call(call::Profiles)?.versions.into_iter();
    Ok(stored
        .find(|it| it.profile.name == stored_name(name) && is_same_system(&it.version, version))
        .map(|it| it.profile))
}

/// Returns the warnings for the private files of a new image that arrive too late.
pub fn late_settings(paths: &[PathBuf]) -> Vec<String> {
    let late = paths.iter().filter_map(|path| path.to_str()).filter(|path| is_read_early(path));
    late.map(|path| {
        format!("{path} is private, so it arrives after the early boot has read such files; add --public {path}")
    })
    .collect()
}

/// Names the private files of an image that a rollback changes. `changes` are those of its preview.
pub fn warn_about_rollback(
    session: &mut dyn Session,
    rollback: &call::RollBackProfile,
    changes: &[String],
) -> Result<(), Refusal> {
    let keeps_system = rollback.overlay && !rollback.system;
    let Some(target) = changes.iter().find_map(|text| Revision::parse(text)) else { return Ok(()) };
    let Some(image) = stored_system(session, &target.profile, &target.version)? else { return Ok(()) };
    if keeps_system || !image.is_image() {
        return Ok(());
    }
    let index = load_index(session, &image)?;
    // Without a version, the rollback of a staged one changes nothing that is released.
    warn_about_return(session, &image.name, index.as_ref(), rollback.version.is_some())
}

/// Names the private files in which an earlier system differs from the newest one and, if it `replaces_released`, from
/// the released one. `index` is none if it is lost.
pub fn warn_about_return(
    session: &mut dyn Session,
    name: &str,
    index: Option<&PrivateIndex>,
    replaces_released: bool,
) -> Result<(), Refusal> {
    let stored = session.call(call::Profiles)?.versions;
    let has_none = !stored.iter().any(|it| it.profile.name == name && it.profile.has_private_system_files());
    if has_none && index.is_some_and(PrivateIndex::is_empty) {
        return Ok(());
    }

    let mut paths = BTreeSet::new();
    let versions = session.call(call::ProfileVersions { job: None })?.versions;
    for (place, status) in versions.iter().filter(|it| it.name == name).enumerate() {
        let is_replaced = place == 0 || (replaces_released && status.state == VersionState::Released);
        if !is_replaced {
            continue;
        }
        let Some(present) = stored_system(session, name, &status.version)? else { continue };
        match index.zip(load_index(session, &present)?) {
            Some((index, present)) => paths.extend(index.differences(&present)),
            None => session.note(Note::caution(format!(
                "the private files of {name}@{} are not compared, because no reachable boot service has their list",
                status.version
            ))),
        }
    }
    warn_about_paths(session, name, &paths);
    Ok(())
}

/// Names the private files that an earlier system brings back or takes away.
pub fn warn_about_paths(session: &mut dyn Session, name: &str, paths: &BTreeSet<String>) {
    if paths.is_empty() {
        return;
    }
    // Logs and caches differ between any two builds, and must not push the keys out of the list.
    let mut named = Vec::from_iter(paths.iter().cloned());
    named.sort_by_key(|path| !path.starts_with("/etc/"));
    if named.len() > PRINTED_MAX {
        named.splice(PRINTED_MAX.., [format!("and {} more", paths.len() - PRINTED_MAX)]);
    }
    session.note(Note::warning(format!(
        "these private files of {name} change with its system, so a replaced key may return: {}; keep keys that rotate \
         in an overlay",
        named.join(", ")
    )));
}

/// Fetches the index of an image's private files; none if no reachable boot service has it.
fn load_index(session: &mut dyn Session, image: &OsProfile) -> Result<Option<PrivateIndex>, Refusal> {
    let Some(file) = image.files.get(PRIVATE_INDEX_FILE) else { return Ok(Some(PrivateIndex::default())) };
    Ok(fetch_small(session, file)?.and_then(|stored| serde_json::from_slice(&stored).ok()))
}
