//! `collective os overlay`: stores the overlay of an image, or a named one. Also stores and loads overlays for other
//! commands.

mod export;

use std::collections::BTreeMap;
use std::io::Write;
use std::path::{Path, PathBuf};

use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::rand::{SystemRandom, generate};
use clap::Args;
use collective_api::{
    BOOT_SCRIPT, ErrorCode, OVERLAY_FILE, OVERLAY_KEY, OsProfile, PRIVATE_MARK, ProfileKind, Refusal, call,
};
use collective_boot::overlay::{Overlay, is_reserved, is_warewulf_template};
use collective_boot::profile::Source;
pub(super) use collective_provision::layers::{Layers, load, unseal};
use collective_provision::layers::{no_key, read_common_secret};
use collective_provision::templates::groups::groups_of;
use data_encoding::HEXLOWER;
use tempfile::{NamedTempFile, TempPath};

use super::authority::create_common_secret;
use super::exposure;
use super::fit::{Findings, load_record};
use super::preview::{check_overlay, nodes_of_image, nodes_of_overlay, stored_profile};
use super::publish::Publisher;
use crate::commands::export::node_template::check_syntax;
use crate::context::{Context, Failure, refuse};
use crate::format::fold_for_people;
use crate::hints::shell_word;
use crate::render::shortened;
use crate::timeouts::MANY_TIMEOUT;

#[derive(Debug, Args)]
#[command(after_help = "\
DIR stands for / on the node. Files that end in .j2 are templates. A file that not everyone may
read is private: it is stored encrypted, and reaches the node only over SSH. DIR/.permissions
can set modes and owners, with lines such as:

  0400 munge:munge etc/munge/munge.key

The lines of a file such as etc/passwd.append are added to the node's /etc/passwd. A node gets the
overlay of its image, and then the named overlays in its attribute deployment.overlays.

To get the tree of a stored overlay back: collective os overlay PROFILE --export DIR")]
pub(crate) struct OverlayArgs {
    /// The image, or the name of an overlay
    profile: String,
    /// The directory tree; an empty one removes the overlay of an image
    #[arg(required_unless_present = "export")]
    dir: Option<PathBuf>,
    /// Create a named overlay if there is none of this name
    #[arg(long)]
    create: bool,
    /// Switch to the new version without waiting until the other members have its files
    #[arg(long)]
    no_wait: bool,
    /// Let nodes keep their overlay until a deployment or a rollout of `os sync` reaches them
    #[arg(long)]
    stage: bool,
    /// Give the overlay to all nodes, even if an image is staged or a rollout holds them on an earlier version
    #[arg(long, conflicts_with = "stage")]
    all: bool,
    /// Let the boot network read a harmless key or password hash in this file or directory; repeatable
    #[arg(long, value_name = "PATH")]
    public: Vec<PathBuf>,
    /// Write the stored overlay to this new or empty directory instead; private files need the right `secrets`
    #[arg(long, value_name = "DIR", conflicts_with_all = ["dir", "create", "no_wait", "stage", "all", "public"])]
    export: Option<PathBuf>,
    /// Export the overlay of this version in `collective os show`; default: the newest
    #[arg(long, value_name = "VERSION", requires = "export", conflicts_with = "dir")]
    from: Option<String>,
}

pub(super) fn run(cx: &mut Context<'_, '_>, args: &OverlayArgs) -> Result<u8, Failure> {
    match (&args.export, &args.dir) {
        (Some(dir), _) => export::run(cx, &args.profile, args.from.clone(), dir),
        (None, Some(dir)) => store(cx, args, dir),
        (None, None) => unreachable!("the parser requires one of them"),
    }
}

fn store(cx: &mut Context<'_, '_>, args: &OverlayArgs, dir: &Path) -> Result<u8, Failure> {
    let name = &args.profile;
    let mut publisher = Publisher::prepare(cx, name, true)?;
    publisher.only_for_deployments = args.stage;
    publisher.for_all_versions = args.all;
    let image = match stored_profile(cx, name, None) {
        Err(refusal) if refusal.code == ErrorCode::NotFound && args.create => None,
        Err(refusal) if refusal.code == ErrorCode::NotFound => {
            let hint = format!("{}; to create a named overlay, add --create", refusal.hint);
            return Err(Refusal { hint, ..refusal }.into());
        }
        found => Some(found?).filter(|profile| !profile.is_overlay()),
    };
    if image.is_some() && args.create {
        return Err(refuse(ErrorCode::Exists, format!("{name} is the name of a profile"), "choose another name"));
    }
    if image.as_ref().is_some_and(|profile| !profile.is_image()) {
        return Err(not_an_image(name));
    }
    let overlay = read_to_store(dir, &args.public)?;
    let findings = match &image {
        Some(image) => Findings::of(&overlay, load_record(cx, image)?.as_ref()),
        None if overlay.entries.is_empty() => {
            let hint = format!("to remove the overlay: collective os remove {name}");
            return Err(refuse(ErrorCode::BadData, format!("{} is empty", dir.display()), hint));
        }
        None => Findings::of_content(&overlay),
    };
    findings.report(cx, "nothing was changed")?;
    let mut profile = image.unwrap_or_else(|| named_overlay(name, &overlay));
    let packed = pack(cx, name, overlay)?;
    let mut paths = BTreeMap::new();
    profile.files.remove(OVERLAY_FILE);
    if let Some(path) = &packed {
        let file = Source::default().verify(path).map_err(|why| refuse(ErrorCode::Failure, why, ""))?;
        profile.files.insert(OVERLAY_FILE.to_owned(), file);
        paths.insert(OVERLAY_FILE.to_owned(), path.to_path_buf());
    }
    if profile.is_image() && !args.stage && !args.all {
        // The member may demand `--all` or `--stage`.
        publisher.fail_early(cx, &profile, ErrorCode::NeedsForce)?;
    }
    let code = publisher.publish(cx, &profile, &paths, !args.no_wait)?;
    let nodes = if profile.is_overlay() {
        fold_for_people(nodes_of_overlay(cx, name)?.values().flatten().map(String::as_str))
    } else {
        nodes_of_image(cx, name)?
    };
    if !nodes.is_empty() && !args.stage {
        cx.note(format!("to update running nodes: collective os sync {}", shell_word(&nodes)))?;
    }
    Ok(code)
}

fn not_an_image(name: &str) -> Failure {
    let message = format!("profile {name} is not an image, so it has no overlay");
    refuse(ErrorCode::Usage, message, "to make one: collective os import NAME SOURCE")
}

/// Returns the profile under which a named overlay is stored, without its file.
fn named_overlay(name: &str, overlay: &Overlay) -> OsProfile {
    let mut templates = BTreeMap::from([(BOOT_SCRIPT.to_owned(), "exit 1\n".to_owned())]);
    if overlay.has_private_files() {
        templates.insert(PRIVATE_MARK.to_owned(), String::new());
    }
    OsProfile { name: name.to_owned(), kind: ProfileKind::Diskless, files: BTreeMap::new(), templates }
}

/// Like [`read`], and refuses the secrets that others could read, except in the `public` paths.
pub(super) fn read_to_store(dir: &Path, public: &[PathBuf]) -> Result<Overlay, Failure> {
    let mut overlay = read(dir)?;
    overlay.declare_public(public);
    exposure::check_overlay(&overlay)?;
    Ok(overlay)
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
    if let Some(path) = overlay.entries.keys().find(|path| is_warewulf_template(path)) {
        let message = format!("nothing was changed: {path} is a Warewulf template, which the collective cannot render");
        return Err(refuse(ErrorCode::BadData, message, "rewrite it in Jinja as NAME.j2, or remove it"));
    }
    for are_private in [false, true] {
        check_syntax(&overlay.templates(are_private)).map_err(invalid)?;
    }
    Ok(overlay)
}

/// Checks an overlay against the nodes that would get it, and writes its stored form to a file; none if it is empty.
pub(super) fn pack(cx: &mut Context<'_, '_>, name: &str, overlay: Overlay) -> Result<Option<TempPath>, Failure> {
    check_against_nodes(cx, name, &overlay)?;
    seal(cx, name, overlay)
}

/// Fails if the templates of an overlay do not render for the nodes that would get it.
pub(super) fn check_against_nodes(cx: &mut Context<'_, '_>, name: &str, overlay: &Overlay) -> Result<(), Failure> {
    if !overlay.entries.is_empty() {
        check_overlay(cx, name, overlay)?;
    }
    Ok(())
}

/// Writes the stored form of an overlay to a file; none if it is empty. This may create the key for overlays.
pub(super) fn seal(cx: &mut Context<'_, '_>, name: &str, overlay: Overlay) -> Result<Option<TempPath>, Failure> {
    if overlay.entries.is_empty() {
        return Ok(None);
    }
    let mut key = String::new();
    if overlay.has_private_files() {
        key = key_for_private_files(cx)?;
        let private = overlay.entries.iter().filter(|(_, entry)| entry.is_private());
        let paths: Vec<_> = private.map(|(path, _)| path.as_str()).collect();
        cx.note(format!("private, and sent only over SSH: {}", shortened(&paths.join(", "))))?;
    }
    let mut file = NamedTempFile::new()?;
    let groups = groups_of(&overlay);
    let stored = overlay.into_stored(&key);
    file.write_all(&stored)?;
    if !groups.is_empty() {
        let sha256 = HEXLOWER.encode(digest(&SHA256, &stored).as_ref());
        cx.call(call::RecordOverlayGroups { profile: name.to_owned(), sha256, groups }, MANY_TIMEOUT)?;
    }
    Ok(Some(file.into_temp_path()))
}

/// Returns the key of the private files of overlays and images, which the first call creates.
pub(super) fn key_for_private_files(cx: &mut Context<'_, '_>) -> Result<String, Failure> {
    let random = generate::<[u8; 32]>(&SystemRandom::new());
    let random = random.map_err(|_| refuse(ErrorCode::Internal, "no random numbers are available", ""))?;
    create_common_secret(cx, OVERLAY_KEY, || Ok(HEXLOWER.encode(&random.expose())))?;
    Ok(read_common_secret(cx, OVERLAY_KEY)?.ok_or_else(no_key)?)
}
