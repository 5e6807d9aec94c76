//! The stored form of the private files of an image, which lie beneath all overlays. They have the key of overlays.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::ffi::OsStrExt;

use collective_api::{OsProfile, PRIVATE_ARCHIVE_FILE, PRIVATE_INDEX_FILE};
use collective_image::PrivateFile;
use data_encoding::HEXLOWER;
use serde::{Deserialize, Serialize};

use super::Cipher;

/// The tar file of an image's private files, in clear text.
pub struct PrivateArchive(pub Vec<u8>);

impl PrivateArchive {
    /// Decrypts the file [`PRIVATE_ARCHIVE_FILE`] of an image; none if it was encrypted with another key.
    pub fn unseal(mut stored: Vec<u8>, key: &str) -> Option<Self> {
        Cipher::new(key).open(PRIVATE_ARCHIVE_FILE, &mut stored)?;
        Some(Self(stored))
    }

    /// Returns its files.
    ///
    /// # Errors
    /// It is no tar file.
    pub fn files(&self) -> Result<Vec<PrivateFile>, String> {
        PrivateFile::read_all(&self.0).map_err(|error| format!("cannot read the private files of the image: {error}"))
    }

    /// Returns the stored form, which is the same for the same files and key.
    ///
    /// # Errors
    /// It is no tar file.
    pub fn seal(self, key: &str) -> Result<SealedArchive, String> {
        let cipher = Cipher::new(key);
        let mut index = PrivateIndex::default();
        for PrivateFile { path, mode, uid, gid, content, .. } in self.files()? {
            // The index is public, and a plain hash would let anyone try passwords.
            let owner = format!("\0{mode:o} {uid}:{gid}\0");
            let hash = cipher.keyed_hash(&[path.as_os_str().as_bytes(), owner.as_bytes(), &content].concat());
            index.0.insert(path.to_string_lossy().into_owned(), HEXLOWER.encode(hash.as_ref()));
        }

        let Self(mut archive) = self;
        cipher.seal(PRIVATE_ARCHIVE_FILE, &mut archive);
        Ok(SealedArchive { archive, index })
    }
}

/// The encrypted tar file, with its index.
pub struct SealedArchive {
    archive: Vec<u8>,
    /// Its index.
    pub index: PrivateIndex,
}

impl SealedArchive {
    /// Adds its files to an image, and returns their contents by their names.
    pub fn add_to(self, image: &mut OsProfile) -> [(&'static str, Vec<u8>); 2] {
        let index = serde_json::to_vec(&self.index).expect("strings can be serialized");
        let files = [(PRIVATE_ARCHIVE_FILE, self.archive), (PRIVATE_INDEX_FILE, index)];
        for (name, content) in &files {
            image.files.insert((*name).to_owned(), crate::hash(&content[..]).expect("memory can be read"));
        }
        files
    }
}

/// The keyed hash of each private file of an image, by its path. Two versions can be compared without the key.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct PrivateIndex(BTreeMap<String, String>);

impl PrivateIndex {
    /// Returns whether the image has no private files.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the paths that only one of two indexes has, or whose contents, modes or owners differ.
    pub fn differences(&self, other: &Self) -> BTreeSet<String> {
        let paths = self.0.keys().chain(other.0.keys());
        paths.filter(|path| self.0.get(*path) != other.0.get(*path)).cloned().collect()
    }
}
