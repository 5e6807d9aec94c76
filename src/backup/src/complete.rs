//! Reads the parts of a complete backup beside its database.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use collective_api::{ErrorCode, OVERLAY_FILE, OsProfile, PRIVATE_ARCHIVE_FILE, PRIVATE_INDEX_FILE, Refusal};
use collective_boot::overlay::{Overlay, PrivateIndex};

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
        let Some(stored) = self.read(profile, OVERLAY_FILE)? else { return Ok(None) };
        let overlay = Overlay::from_reader(&stored[..]).map_err(unusable)?;
        Ok(overlay.has_private_files().then_some(overlay))
    }

    /// Returns the encrypted private files of an image, if it has any.
    ///
    /// # Errors
    /// If they are missing.
    pub fn private_archive(&self, image: &OsProfile) -> Result<Option<Vec<u8>>, Refusal> {
        self.read(image, PRIVATE_ARCHIVE_FILE)
    }

    /// Returns the index of the private files of an image.
    ///
    /// # Errors
    /// If it is missing or damaged.
    pub fn private_index(&self, image: &OsProfile) -> Result<PrivateIndex, Refusal> {
        let Some(stored) = self.read(image, PRIVATE_INDEX_FILE)? else { return Ok(PrivateIndex::default()) };
        serde_json::from_slice(&stored).map_err(|error| unusable(format!("cannot read {PRIVATE_INDEX_FILE}: {error}")))
    }

    /// Returns the content of a small file of a profile; none if the profile has no file of that name.
    fn read(&self, profile: &OsProfile, name: &str) -> Result<Option<Vec<u8>>, Refusal> {
        let Some(file) = profile.files.get(name) else { return Ok(None) };
        let path = self.directory.path_of(Kind::Boot, file);
        fs::read(&path).map(Some).map_err(|error| unusable(format!("cannot read {}: {error}", path.display())))
    }
}

fn unusable(message: String) -> Refusal {
    Refusal::new(ErrorCode::BadData, message, "use another backup")
}
