//! The private files of an image: those that not everyone may read. They stay out of the squashfs file, which the whole
//! boot network can download, and travel in a tar file of their own.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fs::{self, Metadata};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use glob::Pattern;
use tar::{Archive, Builder, EntryType, Header};

use crate::excludes::matches;
use crate::root::Root;
use crate::{Error, mode_without_acl};

/// The files and directories that a node needs before its manager can log in, and which therefore stay public.
const NEEDED_BEFORE_DELIVERY: [&str; 21] = [
    "bin",
    "boot",
    "etc/audit",
    "etc/firewalld",
    "etc/grub.d",
    "etc/gshadow",
    "etc/gshadow-",
    "etc/nftables*",
    "etc/pam.d",
    "etc/security",
    "etc/selinux",
    "etc/shadow",
    "etc/shadow-",
    "etc/ssh",
    "lib",
    "lib32",
    "lib64",
    "libx32",
    "sbin",
    "usr",
    "var/lib/selinux",
];
/// The only exception from that list. It holds the site's own files, and no packages.
pub(crate) const SITE_PREFIX: &str = "/usr/local/";
/// A manager and a node hold the tar file in memory.
const ARCHIVE_BYTES_MAX: u64 = 64 << 20;
const BLOCK_BYTES: u64 = 512;
/// A longer name takes further blocks.
const HEADER_NAME_BYTES: u64 = 100;
/// How many directories the refusal of too large an archive names, and how deep they lie.
const LARGEST_MAX: usize = 5;
const LARGEST_DEPTH: usize = 3;

/// One private file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PrivateFile {
    /// Its absolute path in the image.
    pub path: PathBuf,
    /// Its permissions.
    pub mode: u32,
    /// The ID of its owner.
    pub uid: u64,
    /// The ID of its group.
    pub gid: u64,
    /// When it was last modified, in seconds since 1970.
    pub modified_secs: u64,
    /// Its content.
    pub content: Vec<u8>,
}

impl PrivateFile {
    /// Reads the tar file of an image's private files.
    ///
    /// # Errors
    /// It is damaged.
    pub fn read_all(archive: &[u8]) -> io::Result<Vec<Self>> {
        let mut files = Vec::new();
        for entry in Archive::new(archive).entries()? {
            let mut entry = entry?;
            let mut content = Vec::new();
            entry.read_to_end(&mut content)?;
            let header = entry.header();
            files.push(Self {
                path: Path::new("/").join(entry.path()?),
                mode: header.mode()?,
                uid: header.uid()?,
                gid: header.gid()?,
                modified_secs: header.mtime()?,
                content,
            });
        }
        Ok(files)
    }
}

/// The list of what stays public whatever its mode.
pub(crate) struct BootFiles(Vec<Pattern>);

impl BootFiles {
    pub(crate) fn new() -> Self {
        Self(NEEDED_BEFORE_DELIVERY.iter().map(|text| Pattern::new(text).expect("the patterns are valid")).collect())
    }

    /// Returns whether it has an absolute path, or one of its parents.
    pub(crate) fn contains(&self, path: &str) -> bool {
        let mut places = Path::new(path).ancestors().filter_map(Path::to_str);
        !path.starts_with(SITE_PREFIX) && places.any(|place| matches(&self.0, place))
    }
}

/// Returns the tar file of these files, which is the same for the same files. Their paths are relative to the root.
pub(crate) fn pack(root: &Root, files: &BTreeMap<PathBuf, Metadata>) -> Result<Vec<u8>, Error> {
    require_size(files)?;
    let mut builder = Builder::new(Vec::new());
    for (path, metadata) in files {
        let source = root.path().join(path);
        // A node has no tool that is sure to set them.
        if rustix::fs::lgetxattr(&source, "security.capability", &mut [0_u8; 0]).is_ok() {
            let path = path.display();
            return Err(Error::BadImage(format!(
                "/{path} would lose its capabilities as a private file; if it has no secret, add --public /{path}"
            )));
        }

        let content = fs::read(&source).map_err(Error::at(&source))?;
        let mut header = Header::new_gnu();
        header.set_entry_type(EntryType::Regular);
        header.set_mode(mode_without_acl(&source, metadata.mode()).unwrap_or(metadata.mode()) & 0o7777);
        header.set_uid(metadata.uid().into());
        header.set_gid(metadata.gid().into());
        header.set_mtime(metadata.mtime().try_into().unwrap_or_default());
        header.set_size(content.len() as u64);
        builder.append_data(&mut header, path, &content[..]).map_err(Error::at(&source))?;
    }
    builder.into_inner().map_err(Error::at(root.path()))
}

/// Refuses files whose tar file would be too large, before any of them is read.
fn require_size(files: &BTreeMap<PathBuf, Metadata>) -> Result<(), Error> {
    let mut by_directory: BTreeMap<PathBuf, u64> = BTreeMap::new();
    for (path, metadata) in files {
        let directory = path.parent().into_iter().flatten().take(LARGEST_DEPTH).collect();
        *by_directory.entry(directory).or_default() += archived_bytes(path, metadata);
    }
    let total = by_directory.values().sum::<u64>() + 2 * BLOCK_BYTES;
    if total <= ARCHIVE_BYTES_MAX {
        return Ok(());
    }

    let mut directories = Vec::from_iter(by_directory);
    directories.sort_by_key(|(_, bytes)| Reverse(*bytes));
    let describe = |(path, bytes): &(PathBuf, u64)| format!("/{} ({} MiB)", path.display(), bytes.div_ceil(1 << 20));
    Err(Error::PrivateFilesTooLarge(format!(
        "the files that not everyone may read take {} MiB, and the limit is {} MiB; most are in {}",
        total.div_ceil(1 << 20),
        ARCHIVE_BYTES_MAX >> 20,
        Vec::from_iter(directories.iter().take(LARGEST_MAX).map(describe)).join(", ")
    )))
}

fn archived_bytes(path: &Path, metadata: &Metadata) -> u64 {
    let name_bytes = path.as_os_str().len() as u64;
    let long_name =
        if name_bytes > HEADER_NAME_BYTES { BLOCK_BYTES + (name_bytes + 1).next_multiple_of(BLOCK_BYTES) } else { 0 };
    long_name + BLOCK_BYTES + metadata.len().next_multiple_of(BLOCK_BYTES)
}
