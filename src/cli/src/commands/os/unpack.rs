//! Unpacks the newest version of an image on this host, for `os exec` and `os export`.

use collective_api::{ErrorCode, IMAGE_FILE, OsProfile, Refusal};
use collective_image::{UnpackedImage, WorkDir};
use collective_provision::image_files::load_archive;

use super::import::refusal_of;
use super::preview::stored_profile;
use super::publish::temporary_dir;
use super::services::fetch_large;
use crate::context::{Context, Failure, refuse};
use crate::progress::ProgressLine;

/// Returns the newest version of an image. Fails early unless this process could unpack it.
pub(super) fn newest_image(cx: &mut Context<'_, '_>, name: &str) -> Result<OsProfile, Failure> {
    let profile = stored_profile(cx, collective_api::stored_name(name), None)?;
    if !profile.is_image() {
        return Err(refuse(
            ErrorCode::Usage,
            format!("{name} is not an image"),
            "list the profiles: collective os list",
        ));
    }
    if !rustix::process::geteuid().is_root() {
        return Err(refuse(ErrorCode::Permission, "only root can preserve the owners of an image's files", "use sudo"));
    }
    Ok(profile)
}

/// Unpacks an image with its private files. They are deleted together with the directory that is returned.
pub(super) fn unpack(cx: &mut Context<'_, '_>, profile: &OsProfile) -> Result<(UnpackedImage, WorkDir), Failure> {
    // The member checks the right, and writes an audit record, when it reveals the key.
    let archive = load_archive(cx, profile).map_err(|refusal| {
        let message = format!("cannot read the private files of {}: {}", profile.name, refusal.message);
        Refusal { message, ..refusal }
    })?;
    let parent = temporary_dir(cx);
    let dir = std::path::absolute(&parent).and_then(|parent| WorkDir::create(&parent)).map_err(|error| {
        refuse(ErrorCode::Failure, format!("cannot write to {}: {error}", parent.display()), "set TMPDIR")
    })?;

    let line = ProgressLine::new(cx);
    line.show_text("downloading");
    fetch_large(cx, profile, IMAGE_FILE, dir.path())?;
    line.show_text("unpacking");
    let rootfs = dir.path().join(IMAGE_FILE);
    let image = UnpackedImage::new(&rootfs, archive.as_ref().map(|it| &it.0[..]), dir.path()).map_err(refusal_of)?;
    // The next version needs its space.
    std::fs::remove_file(rootfs)?;
    Ok((image, dir))
}
