//! Loads the stored overlays of a node, decrypts them, and combines them.

use std::collections::BTreeMap;

use collective_api::revision::Revision;
use collective_api::{
    ErrorCode, Note, OVERLAY_FILE, OVERLAY_KEY, OVERLAYS, OsProfile, Refusal, Target, call, overlay_names, stored_name,
};
use collective_boot::overlay::{NAMED_MAX, Overlay};
use collective_nodes::attributes::EVERYTHING;
use collective_types::name::GroupName;

use crate::Session;
use crate::preview::stored_profile;
use crate::services::fetch_small;

/// The overlays that a command has loaded, by their names or those of their images.
#[derive(Debug, Default)]
pub struct Layers {
    loaded: BTreeMap<String, Overlay>,
    /// Whether one of them is not stored yet. Its private files are not encrypted, so the others must be decrypted.
    has_replacement: bool,
    /// Whether an overlay counts as empty if no boot service has it, or if its key is lost.
    skips_lost: bool,
    /// The names of the overlays whose private files are withheld, and of those among them that have private files.
    withheld: Vec<String>,
    pub(crate) stripped: Vec<String>,
}

impl Layers {
    /// Returns layers in which an overlay takes the place of the stored one with this name.
    pub fn with_replacement(name: &str, overlay: Overlay) -> Self {
        let has_replacement = overlay.has_private_files() && !overlay.is_sealed();
        Self { has_replacement, loaded: [(name.to_owned(), overlay)].into(), ..Self::default() }
    }

    /// Leaves out lost overlays with a warning. Otherwise neither of two lost ones could be stored again.
    pub(crate) fn skipping_lost(self) -> Self {
        Self { skips_lost: true, ..self }
    }

    /// Loads the named overlays of a revision.
    pub(crate) fn from_revision(
        session: &mut dyn Session,
        revision: &Revision,
        withheld: &[&str],
    ) -> Result<Self, Refusal> {
        let mut layers = Self { withheld: withheld.iter().map(|&name| name.to_owned()).collect(), ..Self::default() };
        for (name, version) in &revision.overlays {
            let profile = stored_profile(session, name, Some(version.clone()))?;
            layers.load(session, name, &profile)?;
        }
        Ok(layers)
    }

    /// Returns the overlay of an image, combined with the named ones in a value of [`OVERLAYS`].
    pub fn combine(&mut self, session: &mut dyn Session, image: &OsProfile, list: &str) -> Result<Overlay, Refusal> {
        let names = if image.is_image() { overlay_names(list) } else { Vec::new() };
        if names.len() > NAMED_MAX {
            return Err(Refusal::new(ErrorCode::BadData, format!("{OVERLAYS} has more than {NAMED_MAX} names"), ""));
        }
        let own = stored_name(&image.name);
        if !self.loaded.contains_key(own) {
            self.load(session, own, image)?;
        }
        for name in &names {
            if self.loaded.contains_key(*name) && *name != own {
                continue;
            }
            match stored_profile(session, name, None) {
                Ok(named) if named.is_overlay() => self.load(session, name, &named)?,
                Err(refusal) if refusal.code != ErrorCode::NotFound => return Err(refusal),
                _ => {
                    let hint = format!("to create it: collective os overlay {name} DIR --create");
                    return Err(Refusal::new(
                        ErrorCode::BadData,
                        format!("{OVERLAYS} names {name}, which is no overlay"),
                        hint,
                    ));
                }
            }
        }
        Ok(Overlay::combine([own].into_iter().chain(names).map(|name| self.loaded[name].clone())))
    }

    fn load(&mut self, session: &mut dyn Session, name: &str, profile: &OsProfile) -> Result<(), Refusal> {
        let mut overlay = match fetch(session, profile)? {
            Some(overlay) => overlay,
            None if self.skips_lost => {
                session.note(Note::caution(format!(
                    "not checked together with the overlay of {name}, which no boot service has"
                )));
                Overlay::default()
            }
            None => return Err(lost(profile)),
        };
        if overlay.has_private_files() && self.withheld.iter().any(|it| it == name) {
            overlay.entries.retain(|_, entry| !entry.is_private());
            self.stripped.push(name.to_owned());
        }
        if self.has_replacement
            && let Err(refusal) = unseal(session, &mut overlay)
        {
            if !self.skips_lost || refusal.code != ErrorCode::BadData {
                return Err(refusal);
            }
            session
                .note(Note::caution(format!("not checked together with the overlay of {name}: {}", refusal.message)));
            overlay = Overlay::default();
        }
        self.loaded.insert(name.to_owned(), overlay);
        Ok(())
    }
}

/// Fetches the overlay of a profile from any boot service. Its private files stay encrypted.
pub fn load(session: &mut dyn Session, profile: &OsProfile) -> Result<Overlay, Refusal> {
    fetch(session, profile)?.ok_or_else(|| lost(profile))
}

/// Like [`load`]; none if no reachable boot service has the overlay.
fn fetch(session: &mut dyn Session, profile: &OsProfile) -> Result<Option<Overlay>, Refusal> {
    let Some(file) = profile.files.get(OVERLAY_FILE) else { return Ok(Some(Overlay::default())) };
    let Some(stored) = fetch_small(session, file)? else { return Ok(None) };
    Overlay::from_reader(&stored[..]).map(Some).map_err(|why| Refusal::new(ErrorCode::BadData, why, ""))
}

fn lost(profile: &OsProfile) -> Refusal {
    let message = format!("no reachable boot service has the overlay of {}", profile.name);
    let hint = "collective os list; if it is lost, store it again with `os overlay` or --overlay";
    Refusal::new(ErrorCode::TryAgain, message, hint)
}

/// Decrypts the private files of an overlay, which needs the right `secrets`.
pub fn unseal(session: &mut dyn Session, overlay: &mut Overlay) -> Result<(), Refusal> {
    if !overlay.has_private_files() || !overlay.is_sealed() {
        return Ok(());
    }
    let key = read_common_secret(session, OVERLAY_KEY)?.ok_or_else(no_key)?;
    overlay
        .unseal(&key)
        .map_err(|why| Refusal::new(ErrorCode::BadData, why, "store it again: collective os overlay PROFILE DIR"))
}

/// Like [`unseal`], but without that right the private files stay encrypted, with a note.
pub(crate) fn try_unseal(session: &mut dyn Session, overlay: &mut Overlay) -> Result<(), Refusal> {
    match unseal(session, overlay) {
        Err(refusal) if refusal.code == ErrorCode::Permission => {
            session.note(Note::info(
                "the private files of the overlay are not rendered, because that needs the right `secrets`",
            ));
            Ok(())
        }
        unsealed => unsealed,
    }
}

/// Returns the error for private files without a key.
pub fn no_key() -> Refusal {
    let message = format!("the key of overlays is missing: {OVERLAY_KEY} of the group everything is blank");
    let hint = "restore a backup that was made with --secrets; or clear that attribute, and store the files again: \
                collective os overlay PROFILE DIR";
    Refusal::new(ErrorCode::NotFound, message, hint)
}

/// Returns a secret of the group `everything` in clear text; none if it is missing or blank.
pub fn read_common_secret(session: &mut dyn Session, name: &str) -> Result<Option<String>, Refusal> {
    let target = Target::Group(GroupName::new(EVERYTHING).expect("a valid name"));
    let request = call::Reveal { target, names: vec![name.to_owned()], blame: false, stale: false };
    let mut values = session.call(request)?.nodes.into_iter().flat_map(|group| group.attributes.into_values());
    Ok(values.find_map(|found| found.value).filter(|value| !value.is_empty()))
}
