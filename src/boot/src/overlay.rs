//! Overlays: the files that make an image the system of one node.
//!
//! A node gets the built-in overlay, over it the one that is stored with its profile, and then its named overlays. A
//! file that not everyone may read is *private*: it is stored encrypted, its template sees the node's secrets, and it
//! travels only over SSH.

pub(crate) mod builtin;
mod conflicts;
mod directory;
pub(crate) mod disks;
mod export;
mod exposure;
mod image_files;
mod inventory;
pub(crate) mod network;
pub mod script;
#[cfg(test)]
mod sync_tests;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufReader, Read};
use std::sync::Arc;

use aws_lc_rs::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::hmac;
use collective_types::name::NodeName;
use data_encoding::BASE64;
use serde::{Deserialize, Serialize};

pub use self::builtin::TRUSTED_NODES;
pub use self::disks::mount_obstacle;
pub use self::image_files::{PrivateArchive, PrivateIndex, SealedArchive};
pub use self::inventory::{Inventory, InventoryNode, uses_inventory};
use crate::hosts::Host;
use crate::templates::{OMITTED, Render, TemplateInput, Texts};

/// The name under which a node fetches the script that applies its overlay.
pub(crate) const SCRIPT: &str = "overlay.sh";
/// The file name suffix of a template.
const TEMPLATE_SUFFIX: &str = ".j2";
/// The suffix of a file whose lines are appended to the file of the same name without the suffix.
const APPEND_SUFFIX: &str = ".append";
/// Separates [`APPEND_SUFFIX`] from the layer number in a combined overlay, where several layers may append to one
/// file.
const LAYER_MARK: char = '#';
/// The file name suffix of a Warewulf template, which must not reach a node unrendered.
const WAREWULF_SUFFIX: &str = ".ww";
/// How many named overlays a node may have.
pub const NAMED_MAX: usize = 32;
const ROOT: &str = "root:root";
/// The path prefixes that only the collective may write: the pinned host key, and the boot report.
const RESERVED: [&str; 6] = [
    "/etc/ssh/ssh_host_ed25519_key",
    "/etc/ssh/collective_ca.pub",
    "/etc/systemd/system/collective-report.service",
    "/usr/libexec/collective/",
    "/usr/local/libexec/collective/",
    "/var/lib/collective-node/",
];

/// Returns whether a path is one that no overlay may write. An overlay of release 0.5 may have such files, which are
/// left out.
pub fn is_reserved(path: &str) -> bool {
    let path = appends_to(path).unwrap_or(path);
    // A drop-in directory extends the unit, and replaces nothing.
    RESERVED.iter().any(|start| path.strip_prefix(start).is_some_and(|rest| !rest.starts_with(".d")))
}

/// Returns whether a path is that of a Warewulf template. An overlay of release 0.5 may have some, which are left out.
pub fn is_warewulf_template(path: &str) -> bool {
    path.ends_with(WAREWULF_SUFFIX)
}

/// Returns the file to which an entry with this path adds lines; none if it is an ordinary entry.
pub fn appends_to(path: &str) -> Option<&str> {
    stored_path(path).strip_suffix(APPEND_SUFFIX).filter(|file| !file.ends_with('/'))
}

/// Returns whether an entry with this path holds password hashes.
fn is_shadow_file(path: &str) -> bool {
    // The tools that edit these files leave a backup whose name ends in a dash.
    let file = appends_to(path).unwrap_or(path).trim_end_matches('-');
    ["/etc/shadow", "/etc/gshadow", "/etc/security/opasswd"].contains(&file)
}

/// Returns whether an entry travels only over SSH. Release 0.6 has stored shadow files with any mode, unencrypted.
fn needs_ssh(path: &str, entry: &Entry) -> bool {
    entry.is_private() || (is_shadow_file(path) && matches!(entry.content, Content::File(_) | Content::Template(_)))
}

/// Returns the path that an entry of a combination has in its own overlay.
fn stored_path(path: &str) -> &str {
    match path.rsplit_once(LAYER_MARK) {
        Some((stored, _)) if stored.ends_with(APPEND_SUFFIX) => stored,
        _ => path,
    }
}

/// One file, directory or link.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// Its permissions.
    pub mode: u32,
    /// Its user and group, as `chown` takes them on the node.
    pub owner: String,
    /// What it is.
    pub content: Content,
}

/// The kinds of entries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Content {
    /// A directory.
    Directory {
        /// Whether the mode and owner are also applied if the directory already exists in the image.
        is_enforced: bool,
    },
    /// A symbolic link with its target.
    Link(String),
    /// A plain file.
    File(#[serde(with = "base64")] Vec<u8>),
    /// A template.
    Template(#[serde(with = "base64")] Vec<u8>),
}

impl Entry {
    pub(crate) fn file(text: String) -> Self {
        Self { mode: 0o644, owner: ROOT.to_owned(), content: Content::File(text.into_bytes()) }
    }

    /// Returns whether it is a file that not everyone may read.
    pub const fn is_private(&self) -> bool {
        matches!(self.content, Content::File(_) | Content::Template(_)) && self.mode & 0o004 == 0
    }

    const fn bytes_mut(&mut self) -> Option<&mut Vec<u8>> {
        if let Content::File(bytes) | Content::Template(bytes) = &mut self.content { Some(bytes) } else { None }
    }
}

/// Entries by their absolute paths. A directory sorts before its entries.
pub type Files = BTreeMap<String, Entry>;

/// The node that an overlay is rendered for.
#[derive(Debug)]
pub struct Target<'a> {
    /// Its values.
    pub input: TemplateInput,
    /// The addresses of all nodes and members.
    pub hosts: &'a [Host],
    /// The nodes in its attribute [`TRUSTED_NODES`].
    pub trusted: &'a [NodeName],
    /// All nodes and groups, if a template uses them.
    pub inventory: Option<Arc<Inventory>>,
    /// The MAC address from which it boots, if that is known.
    pub boot_hwaddr: Option<String>,
    /// Whether munge's key is among the private files of its image.
    pub awaits_munge_key: bool,
}

/// The overlay of a profile.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Overlay {
    /// Its entries. The paths of templates lack their suffix.
    pub entries: Files,
    /// Whether the private files are encrypted, as they are in the stored form.
    is_sealed: bool,
    /// The paths of the public files whose keys or password hashes the user has declared harmless.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    declared_public: BTreeSet<String>,
}

impl Overlay {
    /// Reads the stored form.
    ///
    /// # Errors
    /// It is damaged.
    pub fn from_reader(stored: impl Read) -> Result<Self, String> {
        serde_json::from_reader(BufReader::new(stored)).map_err(|error| format!("cannot read the overlay: {error}"))
    }

    /// Returns the stored form, which is the same for the same files and key.
    pub fn into_stored(mut self, key: &str) -> Vec<u8> {
        assert!(!self.is_sealed, "an overlay is encrypted only once");
        let cipher = Cipher::new(key);
        for (path, entry) in self.entries.iter_mut().filter(|(_, entry)| entry.is_private()) {
            entry.bytes_mut().into_iter().for_each(|bytes| cipher.seal(path, bytes));
        }
        self.is_sealed = true;
        serde_json::to_vec(&self).expect("strings and numbers can be serialized")
    }

    /// Combines overlays, of which a later one takes precedence. The private files of all or of none must be encrypted.
    pub fn combine(layers: impl IntoIterator<Item = Self>) -> Self {
        let mut all = Self::default();
        for (index, layer) in layers.into_iter().enumerate() {
            if layer.has_private_files() {
                assert!(!all.has_private_files() || all.is_sealed == layer.is_sealed, "only some are encrypted");
                all.is_sealed = layer.is_sealed;
            }
            all.declared_public.extend(layer.declared_public);
            for (path, entry) in layer.entries {
                all.add(path, entry, index);
            }
        }
        all
    }

    /// Adds an entry of a layer. A file sorts before the lines that the same layer adds to it.
    fn add(&mut self, path: String, entry: Entry, layer: usize) {
        if appends_to(&path).is_some() {
            self.entries.insert(format!("{path}{LAYER_MARK}{layer:02}"), entry);
        } else if entry.content == (Content::Directory { is_enforced: false }) {
            self.entries.entry(path).or_insert(entry);
        } else {
            // Replacing a file also discards the lines that earlier layers appended to it.
            let additions = format!("{path}{APPEND_SUFFIX}{LAYER_MARK}");
            self.entries.retain(|other, _| !other.starts_with(&additions));
            self.entries.insert(path, entry);
        }
    }

    /// Returns whether the private files are encrypted.
    pub const fn is_sealed(&self) -> bool {
        self.is_sealed
    }

    /// Returns whether one of its templates needs [`Target::inventory`].
    pub fn uses_inventory(&self) -> bool {
        [false, true].iter().any(|are_private| self.templates(*are_private).values().any(|text| uses_inventory(text)))
    }

    /// Returns whether it has private files.
    pub fn has_private_files(&self) -> bool {
        self.entries.values().any(Entry::is_private)
    }

    /// Decrypts the private files.
    ///
    /// # Errors
    /// They were encrypted with another key.
    pub fn unseal(&mut self, key: &str) -> Result<(), String> {
        assert!(self.is_sealed, "only a stored overlay is encrypted");
        let cipher = Cipher::new(key);
        for (path, entry) in self.entries.iter_mut().filter(|(_, entry)| entry.is_private()) {
            let opened = entry.bytes_mut().and_then(|bytes| cipher.open(stored_path(path), bytes));
            opened.ok_or_else(|| format!("cannot decrypt {path}, because the key of overlays has changed"))?;
        }
        self.is_sealed = false;
        Ok(())
    }

    /// Returns the built-in files and the public ones of this overlay, with the templates rendered.
    ///
    /// # Errors
    /// The first error in a template, with its name.
    pub fn public_files(&self, target: &Target<'_>, render: Render) -> Result<Files, String> {
        self.public_files_noting(target, render, &mut Vec::new())
    }

    /// Like [`Self::public_files`], and adds the nodes that the templates had to leave out to `omitted`.
    pub fn public_files_noting(
        &self,
        target: &Target<'_>,
        render: Render,
        omitted: &mut Vec<String>,
    ) -> Result<Files, String> {
        let mut files = builtin::files(target, self);
        files.retain(|path, _| is_reserved(path) || !self.entries.contains_key(path));
        files.extend(self.rendered(false, target, render, omitted)?);
        Ok(files)
    }

    /// Returns the private files with the templates rendered; none while they are encrypted.
    ///
    /// # Errors
    /// The first error in a template, with its name.
    pub fn private_files(&self, target: &Target<'_>, render: Render) -> Result<Files, String> {
        self.private_files_noting(target, render, &mut Vec::new())
    }

    /// Like [`Self::public_files_noting`], for the private files.
    pub fn private_files_noting(
        &self,
        target: &Target<'_>,
        render: Render,
        omitted: &mut Vec<String>,
    ) -> Result<Files, String> {
        if self.is_sealed { Ok(Files::new()) } else { self.rendered(true, target, render, omitted) }
    }

    /// Returns the public or the private templates, by the names of their files.
    pub fn templates(&self, are_private: bool) -> Texts {
        let mut templates = Texts::new();
        for (path, entry) in &self.entries {
            if let Content::Template(bytes) = &entry.content
                && needs_ssh(path, entry) == are_private
                && !(are_private && self.is_sealed)
            {
                templates.insert(format!("{path}{TEMPLATE_SUFFIX}"), String::from_utf8_lossy(bytes).into_owned());
            }
        }
        templates
    }

    fn rendered(
        &self,
        are_private: bool,
        target: &Target<'_>,
        render: Render,
        omitted: &mut Vec<String>,
    ) -> Result<Files, String> {
        let templates = self.templates(are_private);
        let mut texts =
            if templates.is_empty() { Texts::new() } else { render(&templates, &target.input_for(&templates))? };
        omitted.extend(texts.remove(OMITTED));
        let mut files = Files::new();
        for (path, entry) in self.entries.iter().filter(|(path, entry)| needs_ssh(path, entry) == are_private) {
            if is_reserved(path) || is_warewulf_template(path) {
                continue;
            }
            let mut entry = entry.clone();
            if is_shadow_file(path) {
                entry.mode &= !0o007;
            }
            if let Some(text) = texts.remove(&format!("{path}{TEMPLATE_SUFFIX}")) {
                entry.content = Content::File(text.into_bytes());
            }
            match (files.get_mut(stored_path(path)).and_then(Entry::bytes_mut), entry.bytes_mut()) {
                (Some(earlier), Some(more)) => {
                    earlier.extend(earlier.last().is_some_and(|byte| *byte != b'\n').then_some(b'\n'));
                    earlier.append(more);
                }
                _ => drop(files.insert(stored_path(path).to_owned(), entry)),
            }
        }
        Ok(files)
    }
}

impl Target<'_> {
    /// Returns the values for these templates. The hosts and the inventory are large, so each is added only if they may
    /// use it.
    pub fn input_for(&self, templates: &Texts) -> TemplateInput {
        let mut input = self.input.clone();
        if templates.values().any(|text| text.contains("hosts")) {
            input.variables["hosts"] = serde_json::json!(self.hosts);
        }
        if templates.values().any(|text| uses_inventory(text)) {
            input.inventory.clone_from(&self.inventory);
        }
        input
    }
}

/// Deterministic authenticated encryption: the nonce is a keyed hash of the content, so only equal content repeats it.
struct Cipher {
    key: LessSafeKey,
    nonces: hmac::Key,
    hashes: hmac::Key,
}

impl Cipher {
    fn new(secret: &str) -> Self {
        let derive =
            |purpose: &str| hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes()), purpose.as_bytes());
        let key = UnboundKey::new(&CHACHA20_POLY1305, derive("content").as_ref()).expect("a hash has 32 bytes");
        let [nonces, hashes] =
            ["nonce", "hash"].map(|purpose| hmac::Key::new(hmac::HMAC_SHA256, derive(purpose).as_ref()));
        Self { key: LessSafeKey::new(key), nonces, hashes }
    }

    fn keyed_hash(&self, bytes: &[u8]) -> hmac::Tag {
        hmac::sign(&self.hashes, bytes)
    }

    fn seal(&self, path: &str, bytes: &mut Vec<u8>) {
        let hash = hmac::sign(&self.nonces, &[path.as_bytes(), &[0], bytes].concat());
        let nonce: [u8; NONCE_LEN] = *hash.as_ref().first_chunk().expect("a hash is longer than a nonce");
        let sealed = self.key.seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::from(path), bytes);
        sealed.expect("an overlay is far smaller than the limit of the cipher");
        bytes.extend(nonce);
    }

    fn open(&self, path: &str, bytes: &mut Vec<u8>) -> Option<()> {
        let nonce = bytes.split_off(bytes.len().checked_sub(NONCE_LEN)?);
        let opened = self.key.open_in_place(Nonce::try_assume_unique_for_key(&nonce).ok()?, Aad::from(path), bytes);
        let length = opened.ok()?.len();
        bytes.truncate(length);
        Some(())
    }
}

mod base64 {
    use serde::{Deserialize, Deserializer, Serializer};

    use super::BASE64;

    pub(super) fn serialize<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&BASE64.encode(bytes))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<u8>, D::Error> {
        BASE64.decode(String::deserialize(deserializer)?.as_bytes()).map_err(serde::de::Error::custom)
    }
}
