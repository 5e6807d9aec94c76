//! Reads the parts of a complete backup beside its database.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};

use collective_api::{ErrorCode, OVERLAY_FILE, OsProfile, Refusal};
use collective_boot::overlay::Overlay;

use crate::directory::Directory;
use crate::manifest::{Kind, Manifest};

/// A complete backup that is open for reading.
#[derive(Debug)]
pub struct CompleteBackup {
    /// Its files.
    pub directory: Directory,
    /// The list of its files.
    pub manifest: Manifest,
}

impl CompleteBackup {
    /// Opens a backup, and verifies the file of its database.
    ///
    /// # Errors
    /// If the directory is in use or has no finished backup, or if the manifest or the database is damaged.
    pub fn open(path: &Path) -> Result<Self, Refusal> {
        let (directory, manifest) = Directory::open(path)?;
        let backup = Self { directory, manifest };
        backup.directory.verify(Kind::Database, &backup.manifest.database).map_err(|error| {
            let message = format!("cannot read {}: {error}", backup.database_path().display());
            Refusal::new(ErrorCode::BadData, message, "use another backup")
        })?;
        Ok(backup)
    }

    /// Returns the path of the archive with the database.
    pub fn database_path(&self) -> PathBuf {
        self.directory.path_of(Kind::Database, &self.manifest.database)
    }

    /// Returns the paths of the files of a profile, by their names.
    ///
    /// # Errors
    /// If one of them is missing or damaged.
    pub fn verified_paths(&self, profile: &OsProfile) -> Result<BTreeMap<String, PathBuf>, Refusal> {
        let mut paths = BTreeMap::new();
        for (name, file) in &profile.files {
            let path = self.directory.path_of(Kind::Boot, file);
            self.directory.verify(Kind::Boot, file).map_err(|error| {
                let message = format!("cannot read {} ({name} of {}): {error}", path.display(), profile.name);
                Refusal::new(ErrorCode::BadData, message, "nothing was changed; use another backup")
            })?;
            paths.insert(name.clone(), path);
        }
        Ok(paths)
    }

    /// Returns the overlay of a profile, if it has private files.
    ///
    /// # Errors
    /// If the overlay is missing or damaged.
    pub fn private_overlay(&self, profile: &OsProfile) -> Result<Option<Overlay>, Refusal> {
        let Some(file) = profile.files.get(OVERLAY_FILE) else { return Ok(None) };
        let path = self.directory.path_of(Kind::Boot, file);
        let unusable = |message: String| Refusal::new(ErrorCode::BadData, message, "use another backup");

        let content =
            File::open(&path).map_err(|error| unusable(format!("cannot read {}: {error}", path.display())))?;
        let overlay = Overlay::from_reader(content).map_err(unusable)?;
        Ok(overlay.has_private_files().then_some(overlay))
    }
}
