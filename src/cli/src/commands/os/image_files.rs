//! Encrypts the private files of an image for storage, and selects those that a node is to get.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use collective_api::revision::Revision;
use collective_api::{ErrorCode, MUNGE_KEY_MARK, OsProfile, PRIVATE_ARCHIVE_FILE, ProfileFile, Refusal, call};
use collective_boot::overlay::script::lacks_image_files;
use collective_boot::overlay::{PrivateArchive, SealedArchive};
use collective_image::{Image, PrivateFile};
use collective_provision::image_files::{load_files, stored_system};
use collective_types::count::count;
use collective_types::release;

use super::overlay::key_for_private_files;
use crate::context::{ANSWER_TIMEOUT, Context, Failure, refuse};
use crate::timeouts::MANY_TIMEOUT;

/// Encrypts the private files of a new image, and adds them to its profile. Returns the files to upload, by their names.
pub(super) fn seal(
    cx: &mut Context<'_, '_>,
    profile: &mut OsProfile,
    image: &mut Image,
) -> Result<BTreeMap<String, PathBuf>, Failure> {
    let Some(archive) = image.private_archive.take() else { return Ok(BTreeMap::new()) };
    // This comes first, because the next step may write a key.
    require_upgraded_members(cx, profile)?;
    let key = key_for_private_files(cx).map_err(|failure| match failure {
        Failure::Refused(refusal) if refusal.code == ErrorCode::Permission => {
            let files = count(image.private_paths.len(), "private file");
            let example = image.private_paths[0].display();
            let message = format!("nothing was changed: the image has {files}, such as {example}: {}", refusal.message);
            Refusal { message, ..refusal }.into()
        }
        other => other,
    })?;

    if image.has_private_munge_key {
        profile.templates.insert(MUNGE_KEY_MARK.to_owned(), String::new());
    }
    let sealed = PrivateArchive(archive).seal(&key).map_err(|why| refuse(ErrorCode::Failure, why, ""))?;
    write_sealed(sealed, profile, image.work_dir.path())
}

/// Adds encrypted private files to a profile, and writes them to a directory. Returns their paths, by their names.
pub(super) fn write_sealed(
    sealed: SealedArchive,
    profile: &mut OsProfile,
    dir: &Path,
) -> Result<BTreeMap<String, PathBuf>, Failure> {
    let mut paths = BTreeMap::new();
    for (name, content) in sealed.add_to(profile) {
        let path = dir.join(name);
        fs::write(&path, content)
            .map_err(|error| refuse(ErrorCode::Failure, format!("cannot write {}: {error}", path.display()), ""))?;
        paths.insert(name.to_owned(), path);
    }
    Ok(paths)
}

/// Fails unless all members could deliver the private files of a new version of this profile.
fn require_upgraded_members(cx: &mut Context<'_, '_>, profile: &OsProfile) -> Result<(), Failure> {
    // The member in use checks the others, unless it is not upgraded itself.
    let me = cx.call(call::BootVersion, ANSWER_TIMEOUT)?.member;
    let members = cx.call(call::Members { expression: None }, ANSWER_TIMEOUT)?.members;
    if members.iter().any(|it| it.name == me && it.version.as_deref().is_some_and(release::is_previous)) {
        let message = format!("nothing was changed: {me} runs an older release, which cannot deliver private files");
        return Err(refuse(ErrorCode::VersionMismatch, message, "upgrade all members first"));
    }

    let mut profile = profile.clone();
    profile.files.insert(PRIVATE_ARCHIVE_FILE.to_owned(), ProfileFile { sha256: "0".repeat(64), bytes: 0 });
    cx.call(call::Preview { question: Box::new(call::StageProfile { profile }.into()) }, MANY_TIMEOUT).map(drop)
}

/// Returns the system of a revision, if that has private files.
pub(super) fn private_system(
    cx: &mut Context<'_, '_>,
    revision: Option<&Revision>,
) -> Result<Option<OsProfile>, Failure> {
    let Some(revision) = revision else { return Ok(None) };
    Ok(stored_system(cx, &revision.profile, &revision.version)?.filter(OsProfile::has_private_system_files))
}

/// Returns the private files of a system, unless the node has had them. `run` runs a script on the node.
pub(super) fn to_deliver(
    cx: &mut Context<'_, '_>,
    system: &OsProfile,
    is_for_boot: bool,
    run: impl FnOnce(&str) -> Result<String, Failure>,
) -> Result<Vec<PrivateFile>, Failure> {
    // A node that has just booted nearly always lacks them, so asking it would only cost another login.
    if is_for_boot || lacks_image_files(run)? { Ok(load_files(cx, system)?) } else { Ok(Vec::new()) }
}
