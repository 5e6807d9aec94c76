//! Stores a version of a profile that `collective restore --profile` has read from a backup.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::PathBuf;

use collective_api::{OVERLAY_FILE, OVERLAY_KEY, OsProfile};
use collective_boot::overlay::{Overlay, SealedArchive};
use collective_image::WorkDir;

use super::authority::create_common_secret;
use super::image_files::write_sealed;
use super::overlay::pack;
use super::publish::{Publisher, temporary_dir};
use crate::context::{Context, Failure};

/// A version of a profile in a backup.
pub(crate) struct SavedVersion {
    pub(crate) profile: OsProfile,
    /// Its files, by their names.
    pub(crate) paths: BTreeMap<String, PathBuf>,
    /// Its overlay in clear text, if that must be encrypted with the key of this collective.
    pub(crate) foreign_overlay: Option<Overlay>,
    /// The private files of its system, if they had to be encrypted with that key.
    pub(crate) resealed: Option<SealedArchive>,
}

impl SavedVersion {
    /// Stores it as the newest version. If it `is_staged`, nodes get it only when it is deployed or released.
    pub(crate) fn store(mut self, cx: &mut Context<'_, '_>, is_staged: bool) -> Result<u8, Failure> {
        let name = self.profile.name.clone();
        let mut publisher = Publisher::prepare(cx, &name, !self.paths.is_empty())?;
        publisher.only_for_deployments = is_staged;

        let packed = self.foreign_overlay.map(|overlay| pack(cx, &name, overlay)).transpose()?.flatten();
        if let Some(path) = &packed {
            self.profile.files.insert(OVERLAY_FILE.to_owned(), collective_boot::hash(File::open(path)?)?);
            self.paths.insert(OVERLAY_FILE.to_owned(), path.to_path_buf());
        }
        let dir = WorkDir::create(&temporary_dir(cx))?;
        if let Some(sealed) = self.resealed {
            self.paths.extend(write_sealed(sealed, &mut self.profile, dir.path())?);
        }
        publisher.publish(cx, &self.profile, &self.paths, true)
    }
}

/// Makes a key that of all overlays, unless the collective has one.
pub(crate) fn adopt_overlay_key(cx: &mut Context<'_, '_>, key: &str) -> Result<(), Failure> {
    create_common_secret(cx, OVERLAY_KEY, || Ok(key.to_owned())).map(drop)
}
