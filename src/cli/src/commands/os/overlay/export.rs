//! `collective os overlay --export`: writes a stored overlay to a directory, from which it can be stored again.

use std::io::ErrorKind;
use std::path::Path;

use collective_api::text::shortened;
use collective_api::{ErrorCode, Note, Refusal, Response, stored_name};
use collective_boot::overlay::{Content, Overlay};
use collective_provision::layers::{load, unseal};
use collective_provision::preview::stored_profile;
use collective_types::count::count;

use super::not_an_image;
use crate::context::{Context, Failure, refuse};
use crate::output_file::{missing_folder, refuse_exposure};

pub(super) fn run(cx: &mut Context<'_, '_>, name: &str, version: Option<String>, dir: &Path) -> Result<u8, Failure> {
    let name = stored_name(name);
    let profile = stored_profile(cx, name, version)?;
    if !profile.is_image() && !profile.is_overlay() {
        return Err(not_an_image(name));
    }
    let mut overlay = load(cx, &profile)?;
    if overlay.has_private_files() {
        refuse_exposure(dir)?;
    }
    decrypt(cx, name, &mut overlay)?;

    let shown = dir.display();
    let inexact = overlay.to_directory(dir).map_err(|error| {
        let message = format!("cannot write the overlay to {shown}: {error}");
        match error.kind() {
            ErrorKind::DirectoryNotEmpty => refuse(ErrorCode::NeedsForce, message, "name a new or empty directory"),
            ErrorKind::InvalidData => refuse(ErrorCode::BadData, message, "nothing was written"),
            _ => refuse(ErrorCode::Failure, message, missing_folder(dir)),
        }
    })?;

    if !inexact.is_empty() {
        let paths = shortened(&inexact.join(", "));
        cx.note(Note::caution(format!("storing {shown} again would change the mode, owner or content of {paths}")))?;
    }
    let private = overlay.entries.values().filter(|entry| entry.is_private()).count();
    if private > 0 {
        cx.note(format!("{shown} has {} in clear text", count(private, "private file")))?;
    }
    let files = overlay.entries.values().filter(|entry| !matches!(entry.content, Content::Directory { .. })).count();
    cx.print_change(&Response::done(format!(
        "{} of {name}@{} written to {shown}",
        count(files, "file"),
        profile.version()
    )))
}

/// Decrypts the private files. The member checks the right and writes the audit record when it reveals their key.
fn decrypt(cx: &mut Context<'_, '_>, name: &str, overlay: &mut Overlay) -> Result<(), Failure> {
    // Storing an overlay reveals the same key, and the audit log must tell the two apart.
    cx.set_command(&format!("os overlay --export {name}"));
    // A tree without its private files would withdraw them from the nodes if it were stored again.
    unseal(cx, overlay).map_err(|refusal| {
        let message = format!("nothing was written: cannot read the private files of {name}: {}", refusal.message);
        Refusal { message, ..refusal }.into()
    })
}
