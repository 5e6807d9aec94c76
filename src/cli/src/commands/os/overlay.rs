//! `collective os overlay`: stores the overlay of an image, or a named one. Also stores and loads overlays for other commands.

use std::collections::BTreeMap;
use std::io::Write;
use std::path::{Path, PathBuf};

use clap::Args;
use collective_api::{
    BOOT_SCRIPT, ErrorCode, OVERLAY_FILE, OVERLAY_KEY, OVERLAYS, OsProfile, PRIVATE_MARK, ProfileKind, Refusal,
    overlay_names, stored_name,
};
use collective_boot::overlay::{NAMED_MAX, Overlay, is_reserved, is_warewulf_template};
use collective_boot::profile::Source;
use data_encoding::HEXLOWER;
use ring::rand::{SystemRandom, generate};
use tempfile::{NamedTempFile, TempPath};

use super::authority::{create_common_secret, read_common_secret};
use super::fit::{Findings, load_record};
use super::preview::{check_overlay, nodes_of_image, nodes_of_overlay, stored_profile};
use super::publish::Publisher;
use super::services::fetch_small;
use crate::commands::export::node_template::check_syntax;
use crate::context::{Context, Failure, refuse};
use crate::format::fold_for_people;
use crate::hints::shell_word;
use crate::render::shortened;

#[derive(Debug, Args)]
#[command(after_help = "\
DIR stands for / on the node. Files that end in .j2 are templates. A file that not everyone may
read is private: it is stored encrypted, and reaches the node only over SSH. DIR/.permissions
can set modes and owners, with lines such as:

  0400 munge:munge etc/munge/munge.key

The lines of a file such as etc/passwd.append are added to the node's /etc/passwd. A node gets the
overlay of its image, and then the named overlays in its attribute deployment.overlays.")]
pub(crate) struct OverlayArgs {
    /// The image, or the name of an overlay
    profile: String,
    /// The directory tree; an empty one removes the overlay of an image
    dir: PathBuf,
    /// Create a named overlay if there is none of this name
    #[arg(long)]
    create: bool,
    /// Switch to the new version without waiting until the other members have its files
    #[arg(long)]
    no_wait: bool,
}

pub(super) fn run(cx: &mut Context<'_, '_>, args: &OverlayArgs) -> Result<u8, Failure> {
    let name = &args.profile;
    let publisher = Publisher::prepare(cx, name, true)?;
    let image = match stored_profile(cx, name, None) {
        Err(Failure::Refused(refusal)) if refusal.code == ErrorCode::NotFound && args.create => None,
        Err(Failure::Refused(refusal)) if refusal.code == ErrorCode::NotFound => {
            let hint = format!("{}; to create a named overlay, add --create", refusal.hint);
            return Err(Refusal { hint, ..refusal }.into());
        }
        found => Some(found?).filter(|profile| !profile.is_overlay()),
    };
    if image.is_some() && args.create {
        return Err(refuse(ErrorCode::Exists, format!("{name} is the name of a profile"), "choose another name"));
    }
    if image.as_ref().is_some_and(|profile| !profile.is_image()) {
        let message = format!("profile {name} is not an image, so it has no overlay");
        return Err(refuse(ErrorCode::Usage, message, "to make one: collective os import NAME SOURCE"));
    }
    let overlay = read(&args.dir)?;
    let findings = match &image {
        Some(image) => Findings::of(&overlay, load_record(cx, image)?.as_ref()),
        None if overlay.entries.is_empty() => {
            let hint = format!("to remove the overlay: collective os remove {name}");
            return Err(refuse(ErrorCode::BadData, format!("{} is empty", args.dir.display()), hint));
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
    let code = publisher.publish(cx, &profile, &paths, !args.no_wait)?;
    let nodes = if profile.is_overlay() {
        fold_for_people(nodes_of_overlay(cx, name)?.values().flatten().map(String::as_str))
    } else {
        nodes_of_image(cx, name)?
    };
    if !nodes.is_empty() {
        cx.note(&format!("to update running nodes: collective os sync {}", shell_word(&nodes)))?;
    }
    Ok(code)
}

/// Returns the profile under which a named overlay is stored, without its file.
fn named_overlay(name: &str, overlay: &Overlay) -> OsProfile {
    let mut templates = BTreeMap::from([(BOOT_SCRIPT.to_owned(), "exit 1\n".to_owned())]);
    if overlay.has_private_files() {
        templates.insert(PRIVATE_MARK.to_owned(), String::new());
    }
    OsProfile { name: name.to_owned(), kind: ProfileKind::Diskless, files: BTreeMap::new(), templates }
}

/// The overlays that a command has loaded, by their names or those of their images.
#[derive(Default)]
pub(super) struct Layers {
    loaded: BTreeMap<String, Overlay>,
    /// Whether one of them is not stored yet. Its private files are not encrypted, so the others must be decrypted.
    has_replacement: bool,
}

impl Layers {
    /// Returns layers in which an overlay takes the place of the stored one with this name.
    pub(super) fn with_replacement(name: &str, overlay: Overlay) -> Self {
        Self { has_replacement: overlay.has_private_files(), loaded: [(name.to_owned(), overlay)].into() }
    }

    /// Returns the overlay of an image, combined with the named ones in a value of [`OVERLAYS`].
    pub(super) fn combine(
        &mut self,
        cx: &mut Context<'_, '_>,
        image: &OsProfile,
        list: &str,
    ) -> Result<Overlay, Failure> {
        let names = if image.is_image() { overlay_names(list) } else { Vec::new() };
        if names.len() > NAMED_MAX {
            return Err(refuse(ErrorCode::BadData, format!("{OVERLAYS} has more than {NAMED_MAX} names"), ""));
        }
        let own = stored_name(&image.name);
        if !self.loaded.contains_key(own) {
            self.load(cx, own, image)?;
        }
        for name in &names {
            if self.loaded.contains_key(*name) && *name != own {
                continue;
            }
            match stored_profile(cx, name, None) {
                Ok(named) if named.is_overlay() => self.load(cx, name, &named)?,
                Err(Failure::Refused(refusal)) if refusal.code != ErrorCode::NotFound => return Err(refusal.into()),
                _ => {
                    let hint = format!("to create it: collective os overlay {name} DIR --create");
                    return Err(refuse(
                        ErrorCode::BadData,
                        format!("{OVERLAYS} names {name}, which is no overlay"),
                        hint,
                    ));
                }
            }
        }
        Ok(Overlay::combine([own].into_iter().chain(names).map(|name| self.loaded[name].clone())))
    }

    fn load(&mut self, cx: &mut Context<'_, '_>, name: &str, profile: &OsProfile) -> Result<(), Failure> {
        let mut overlay = load(cx, profile)?;
        if self.has_replacement {
            unseal(cx, &mut overlay)?;
        }
        self.loaded.insert(name.to_owned(), overlay);
        Ok(())
    }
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
    if overlay.entries.is_empty() {
        return Ok(None);
    }
    check_overlay(cx, name, &overlay)?;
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
    if !overlay.has_private_files() || !overlay.is_sealed() {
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
