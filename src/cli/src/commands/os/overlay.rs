//! `collective os overlay`: replaces the overlay of an image. Also stores and loads overlays for other commands.

use std::io::Write;
use std::path::{Path, PathBuf};

use clap::Args;
use collective_api::{ErrorCode, OVERLAY_FILE, OVERLAY_KEY, OsProfile, Refusal};
use collective_boot::overlay::{Overlay, is_reserved};
use collective_boot::profile::Source;
use data_encoding::HEXLOWER;
use ring::rand::{SystemRandom, generate};
use tempfile::{NamedTempFile, TempPath};

use super::authority::{create_common_secret, read_common_secret};
use super::fit::{Findings, load_record};
use super::preview::{check_overlay, nodes_of_image, stored_profile};
use super::publish::Publisher;
use super::services::fetch_small;
use crate::commands::export::node_template::check_syntax;
use crate::context::{Context, Failure, refuse};
use crate::hints::shell_word;
use crate::render::shortened;

#[derive(Debug, Args)]
#[command(after_help = "\
DIR stands for / on the node. Files that end in .j2 are templates. A file that not everyone may
read is private: it is stored encrypted, and reaches the node only over SSH. DIR/.permissions
can set modes and owners, with lines such as:

  0400 munge:munge etc/munge/munge.key")]
pub(crate) struct OverlayArgs {
    /// The image
    profile: String,
    /// The directory tree; an empty one removes the overlay
    dir: PathBuf,
    /// Switch to the new version without waiting until the other members have its files
    #[arg(long)]
    no_wait: bool,
}

pub(super) fn run(cx: &mut Context<'_, '_>, args: &OverlayArgs) -> Result<u8, Failure> {
    let publisher = Publisher::prepare(cx, &args.profile, true)?;
    let mut profile = stored_profile(cx, &args.profile, None)?;
    if !profile.is_image() {
        let message = format!("profile {} is not an image, so it has no overlay", args.profile);
        return Err(refuse(ErrorCode::Usage, message, "to make one: collective os import NAME SOURCE"));
    }
    let overlay = read(&args.dir)?;
    let record = load_record(cx, &profile)?;
    Findings::of(&overlay, record.as_ref()).report(cx, "nothing was changed")?;
    let packed = pack(cx, &args.profile, overlay)?;
    let mut paths = std::collections::BTreeMap::new();
    profile.files.remove(OVERLAY_FILE);
    if let Some(path) = &packed {
        let file = Source::default().verify(path).map_err(|why| refuse(ErrorCode::Failure, why, ""))?;
        profile.files.insert(OVERLAY_FILE.to_owned(), file);
        paths.insert(OVERLAY_FILE.to_owned(), path.to_path_buf());
    }
    let code = publisher.publish(cx, &profile, &paths, !args.no_wait)?;
    let nodes = nodes_of_image(cx, &args.profile)?;
    if !nodes.is_empty() {
        cx.note(&format!("to update running nodes: collective os sync {}", shell_word(&nodes)))?;
    }
    Ok(code)
}

/// Reads an overlay from a directory, and checks what does not depend on its image.
pub(super) fn read(dir: &Path) -> Result<Overlay, Failure> {
    let invalid =
        |why: String| refuse(ErrorCode::BadData, why, "nothing was changed; see collective os overlay --help");
    let overlay = Overlay::from_directory(dir).map_err(invalid)?;
    if let Some(path) = overlay.entries.keys().find(|path| is_reserved(path)) {
        let message = format!("nothing was changed: the overlay has {path}, which the collective manages on each node");
        return Err(refuse(ErrorCode::BadData, message, format!("remove it from {}", dir.display())));
    }
    for are_private in [false, true] {
        check_syntax(&overlay.templates(are_private)).map_err(invalid)?;
    }
    Ok(overlay)
}

/// Checks an overlay against the nodes of its image, and writes its stored form to a file; none if it is empty.
pub(super) fn pack(cx: &mut Context<'_, '_>, image: &str, overlay: Overlay) -> Result<Option<TempPath>, Failure> {
    if overlay.entries.is_empty() {
        return Ok(None);
    }
    check_overlay(cx, image, &overlay)?;
    let mut key = String::new();
    if overlay.has_private_files() {
        let random = generate::<[u8; 32]>(&SystemRandom::new());
        let random = random.map_err(|_| refuse(ErrorCode::Internal, "no random numbers are available", ""))?;
        create_common_secret(cx, OVERLAY_KEY, || Ok(HEXLOWER.encode(&random.expose())))?;
        key = read_common_secret(cx, OVERLAY_KEY)?.ok_or_else(no_key)?;
        let private = overlay.entries.iter().filter(|(_, entry)| entry.is_private());
        let paths: Vec<_> = private.map(|(path, _)| path.as_str()).collect();
        cx.note(&format!("private, and sent only over SSH: {}", shortened(&paths.join(", "))))?;
    }
    let mut file = NamedTempFile::new()?;
    file.write_all(&overlay.into_stored(&key))?;
    Ok(Some(file.into_temp_path()))
}

/// Fetches the overlay of a profile from any boot service. Its private files stay encrypted.
pub(super) fn load(cx: &mut Context<'_, '_>, profile: &OsProfile) -> Result<Overlay, Failure> {
    let Some(file) = profile.files.get(OVERLAY_FILE) else { return Ok(Overlay::default()) };
    let Some(stored) = fetch_small(cx, file)? else {
        let message = format!("no reachable boot service has the overlay of {}", profile.name);
        return Err(refuse(
            ErrorCode::TryAgain,
            message,
            "collective os list; if it is lost, store it again with `os overlay` or --overlay",
        ));
    };
    Overlay::from_reader(&stored[..]).map_err(|why| refuse(ErrorCode::BadData, why, ""))
}

/// Decrypts the private files of an overlay, which needs the right `secrets`.
pub(super) fn unseal(cx: &mut Context<'_, '_>, overlay: &mut Overlay) -> Result<(), Failure> {
    if !overlay.has_private_files() {
        return Ok(());
    }
    let key = read_common_secret(cx, OVERLAY_KEY)?.ok_or_else(no_key)?;
    overlay
        .unseal(&key)
        .map_err(|why| refuse(ErrorCode::BadData, why, "store it again: collective os overlay PROFILE DIR"))
}

fn no_key() -> Refusal {
    let message = format!("the key of overlays is missing: {OVERLAY_KEY} of the group everything is blank");
    Refusal::new(ErrorCode::NotFound, message, "clear that attribute, then: collective os overlay PROFILE DIR")
}
