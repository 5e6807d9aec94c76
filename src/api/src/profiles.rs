//! OS profiles and their versions.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use aws_lc_rs::digest::{SHA256, digest};
use collective_types::name::{MemberName, SiteName};
use data_encoding::HEXLOWER;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Note;
use crate::responses::schema;

/// The template that every profile has: the iPXE script.
pub const BOOT_SCRIPT: &str = "boot.ipxe";
/// The template that takes its place with Secure Boot.
pub const GRUB_SCRIPT: &str = "boot.grub";
/// The file of an image with its root file system.
pub const IMAGE_FILE: &str = "collective-rootfs";
/// The file of an image with its overlay.
pub const OVERLAY_FILE: &str = "collective-overlay";
/// The file of an image with the encrypted tar file of its private files. It belongs to the system.
pub const PRIVATE_ARCHIVE_FILE: &str = "collective-private";
/// The file of an image with the paths of its private files, and their keyed hashes.
pub const PRIVATE_INDEX_FILE: &str = "collective-private-index";
/// The only file of a profile that holds firmware.
pub const FIRMWARE_FILE: &str = "collective-firmware";
/// After the name of an image, it selects the installer that writes the image to a disk.
pub const DISK_SUFFIX: &str = "/disk";
/// After the name of an image, it selects the installer that erases all local disks.
pub const WIPE_SUFFIX: &str = "/wipe";
/// The attribute with the named overlays of a node.
pub const OVERLAYS: &str = "deployment.overlays";
/// The empty template that marks a named overlay with private files.
pub const PRIVATE_MARK: &str = "has-private-files";
/// The empty template that marks an image with munge's key among its private files.
pub const MUNGE_KEY_MARK: &str = "has-private-munge-key";
/// The length of each hash in the name of a version.
const VERSION_CHARS: usize = 10;

schema!(ProfilesSchema, "collective.profiles/1");

/// What booting a profile does to a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum ProfileKind {
    /// It writes the disk, so it boots only while a deployment is armed.
    Install,
    /// It runs from memory, and boots every time.
    Diskless,
}

impl ProfileKind {
    /// Returns the kind's name, as in its JSON form.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Install => "install",
            Self::Diskless => "diskless",
        }
    }
}

/// A large file of a profile. The database holds only its hash.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ProfileFile {
    /// Its SHA-256 hash, in lowercase hexadecimal.
    pub sha256: String,
    /// Its size.
    pub bytes: u64,
}

/// Returns whether a text is a SHA-256 hash in lowercase hexadecimal, which is safe as a file name.
pub fn is_sha256(text: &str) -> bool {
    text.len() == 64 && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

/// An OS profile.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OsProfile {
    /// Its name.
    pub name: String,
    /// Whether it installs.
    pub kind: ProfileKind,
    /// Its large files, by name.
    #[serde(default)]
    pub files: BTreeMap<String, ProfileFile>,
    /// The text of its templates, by name. Lists of profiles omit them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub templates: BTreeMap<String, String>,
}

impl OsProfile {
    /// Returns whether `collective os import` has made it, so that it has an overlay and can be written to a disk.
    pub fn is_image(&self) -> bool {
        self.files.contains_key(IMAGE_FILE)
    }

    /// Returns whether it is an image whose system has private files. Its overlay may have further ones.
    pub fn has_private_system_files(&self) -> bool {
        self.files.contains_key(PRIVATE_ARCHIVE_FILE)
    }

    /// Returns whether it is a named overlay. That is stored, replicated and versioned like a profile, but nothing
    /// boots it.
    pub fn is_overlay(&self) -> bool {
        self.files.keys().eq([OVERLAY_FILE])
    }

    /// Returns whether it holds a firmware file, which is stored like a named overlay.
    pub fn is_firmware(&self) -> bool {
        self.files.keys().eq([FIRMWARE_FILE])
    }

    /// Returns its kind for users, which tells overlays and firmware from what nodes can boot.
    pub fn kind_word(&self) -> &'static str {
        match self.kind {
            _ if self.is_overlay() => "overlay",
            _ if self.is_firmware() => "firmware",
            kind => kind.word(),
        }
    }

    /// Returns whether it is an image whose first stage can erase disks. One that release 0.5 has imported cannot.
    pub fn can_wipe(&self) -> bool {
        self.is_image() && self.templates.get(BOOT_SCRIPT).is_some_and(|script| script.contains("wipe"))
    }

    /// Returns whether it reports the end of its boot or installation, as far as its templates show.
    pub fn reports(&self) -> bool {
        let sends_report = |text: &String| {
            (text.contains("self_path") || text.contains("ticket")) && text.contains("state") && text.contains("done")
        };
        self.is_image() || self.templates.values().any(sends_report)
    }

    /// Returns the name of this version: a hash of its files and templates, then a dot and a hash of its overlay if it
    /// has one.
    pub fn version(&self) -> String {
        let mut files = self.files.clone();
        let overlay = files.remove(OVERLAY_FILE);
        let content = serde_json::to_vec(&(&files, &self.templates)).expect("strings and numbers can be serialized");
        let base = HEXLOWER.encode(&digest(&SHA256, &content).as_ref()[..VERSION_CHARS / 2]);
        match overlay {
            Some(overlay) => format!("{base}.{}", overlay.sha256.chars().take(VERSION_CHARS).collect::<String>()),
            None => base,
        }
    }
}

/// Returns the warning of a command that brings back an older overlay of an image, or an older named overlay.
pub fn older_overlay_warning(older: &OsProfile) -> Note {
    let what = if older.is_overlay() {
        format!("the earlier files of the overlay {} return", older.name)
    } else {
        "the overlay of that version returns with it".to_owned()
    };
    Note::warning(format!("{what}, including any secret that was replaced since"))
}

/// Returns the names in a value of [`OVERLAYS`], each once.
pub fn overlay_names(value: &str) -> Vec<&str> {
    let mut names = Vec::new();
    for name in value.split([',', ' ', ';']).filter(|name| !name.is_empty()) {
        if !names.contains(&name) {
            names.push(name);
        }
    }
    names
}

/// Returns the name under which a profile is stored, which is that of the image for its installers.
pub fn stored_name(name: &str) -> &str {
    name.strip_suffix(DISK_SUFFIX).or_else(|| name.strip_suffix(WIPE_SUFFIX)).unwrap_or(name)
}

/// Returns whether two versions boot the same system. Their overlays may differ, because those change without a reboot.
pub fn is_same_system(version: &str, other: &str) -> bool {
    version.split('.').next() == other.split('.').next()
}

/// Why a version of a profile is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum VersionRole {
    /// Nodes boot it.
    Current,
    /// It was current before, and a rollback returns to it.
    Previous,
    /// It is older, but nodes ran it when the profile last changed.
    Older,
    /// Its files are being replicated.
    Staged,
}

impl VersionRole {
    /// Returns the role's name, as in its JSON form.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Current => "current",
            Self::Previous => "previous",
            Self::Older => "older",
            Self::Staged => "staged",
        }
    }
}

/// One stored version of a profile.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ProfileVersion {
    /// Its name.
    pub version: String,
    /// Why it is stored.
    pub role: VersionRole,
    /// The profile, without its templates.
    pub profile: OsProfile,
}

/// The OS profiles, and the members that serve them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Profiles {
    /// `collective.profiles/1`.
    pub schema: ProfilesSchema,
    /// Whether this member has no quorum, so that the list may be out of date.
    pub stale: bool,
    /// The profiles, without their templates.
    pub profiles: Vec<OsProfile>,
    /// The HTTP addresses of each member that has run the boot service.
    pub servers: BTreeMap<MemberName, Vec<SocketAddr>>,
    /// The members whose boot service answers DNS.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub name_servers: BTreeMap<MemberName, crate::NameServer>,
    /// The addresses of the boot services in their boot networks.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub boot_addresses: BTreeMap<MemberName, Vec<crate::BootAddress>>,
    /// The members that replace one with a boot service, and whose own service has not registered its addresses yet.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub awaited_servers: Vec<MemberName>,
    /// The sites of the members that belong to one.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub sites: BTreeMap<MemberName, SiteName>,
    /// All stored versions, including the current ones.
    #[serde(default)]
    pub versions: Vec<ProfileVersion>,
}

impl Profiles {
    /// Returns the files that every boot service stores, those of the current versions first.
    pub fn files(&self) -> impl Iterator<Item = &ProfileFile> {
        let profiles = self.profiles.iter().chain(self.versions.iter().map(|version| &version.profile));
        profiles.flat_map(|profile| profile.files.values())
    }
}
