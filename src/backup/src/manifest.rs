//! The manifest of a complete backup, which lists its files with their hashes.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::Path;

use collective_api::{ProfileFile, is_sha256};
use collective_boot::hash;
use collective_types::memory::count_unquoted;
use collective_types::name::MemberName;
use serde::{Deserialize, Serialize};

pub(crate) const MANIFEST: &str = "manifest.json";
const SCHEMA: &str = "collective.complete-backup/1";
/// These limits bound the memory for parsing. A node takes one value, and a file six.
const BYTES_MAX: usize = 64 << 20;
const VALUES_MAX: usize = 1_000_000;

/// The kind of a file, which decides its subdirectory.
#[derive(Clone, Copy, Debug)]
pub enum Kind {
    /// The archive with the database.
    Database,
    /// A file of a profile.
    Boot,
    /// A file of an audit log.
    Audit,
}

impl Kind {
    pub(crate) const ALL: [Self; 3] = [Self::Database, Self::Boot, Self::Audit];

    pub(crate) const fn directory(self) -> &'static str {
        match self {
            Self::Database => "database",
            Self::Boot => "files",
            Self::Audit => "audit",
        }
    }

    pub(crate) const fn suffix(self) -> &'static str {
        match self {
            Self::Database => ".tar",
            Self::Boot => "",
            Self::Audit => ".jsonl.gz",
        }
    }
}

/// The content of a complete backup.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Manifest {
    /// The ID of the collective.
    pub collective: String,
    /// The number of nodes in the database.
    pub nodes: usize,
    /// The archive with the database.
    pub database: ProfileFile,
    /// The files of images, overlays, other profiles and firmware.
    pub boot_files: Vec<BootFile>,
    /// The files of the audit logs of all members.
    pub audit_files: Vec<AuditFile>,
    /// The nodes to which each revision was assigned.
    pub revisions: BTreeMap<String, BTreeSet<String>>,
    /// What could not be backed up.
    pub omissions: Vec<String>,
}

/// A file of a profile.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct BootFile {
    /// Its name and its profile, for messages.
    pub label: String,
    /// Its hash and size.
    pub file: ProfileFile,
}

/// A file of a member's audit log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditFile {
    /// The member that has supplied it.
    pub member: MemberName,
    /// Its line in the response to `audit-files`, which changes with its content.
    pub listed_as: String,
    /// Its hash and size.
    pub file: ProfileFile,
}

impl AuditFile {
    /// Returns its path in the member's state directory.
    pub(crate) fn name(&self) -> &str {
        self.listed_as.split(' ').next().unwrap_or_default()
    }

    pub(crate) fn series(&self) -> &str {
        self.name().split('/').next().unwrap_or_default()
    }

    /// Returns whether the member has its records from other members or from a backup.
    pub(crate) fn is_copied(&self) -> bool {
        self.series().ends_with("-copied")
    }
}

/// The stored form of a manifest.
#[derive(Serialize, Deserialize)]
struct Envelope {
    schema: String,
    /// The hash of `backup` as compact JSON.
    sha256: String,
    backup: serde_json::Value,
}

impl Manifest {
    /// Returns each file with its kind and its description.
    pub(crate) fn files(&self) -> Vec<(Kind, &ProfileFile, String)> {
        let boot = self.boot_files.iter().map(|it| (Kind::Boot, &it.file, it.label.clone()));
        let audit = self.audit_files.iter().map(|it| (Kind::Audit, &it.file, format!("audit log of {}", it.member)));
        [(Kind::Database, &self.database, "the database".to_owned())].into_iter().chain(boot).chain(audit).collect()
    }

    /// Reads the manifest of a directory.
    pub(crate) fn read(directory: &Path) -> io::Result<Self> {
        let mut text = Vec::new();
        File::open(directory.join(MANIFEST))?.take(BYTES_MAX as u64 + 1).read_to_end(&mut text)?;
        if text.len() > BYTES_MAX || count_unquoted(&text, b",[{") > VALUES_MAX {
            let message = format!("it has more than {} MiB or {VALUES_MAX} values", BYTES_MAX >> 20);
            return Err(io::Error::new(ErrorKind::InvalidData, message));
        }

        let Envelope { schema, sha256, backup } = serde_json::from_slice(&text).map_err(|_| damaged())?;
        if schema != SCHEMA {
            let message = format!("unsupported backup format {schema:?}; this release reads {SCHEMA}");
            return Err(io::Error::new(ErrorKind::Unsupported, message));
        }
        if hash(backup.to_string().as_bytes())?.sha256 != sha256 {
            return Err(damaged());
        }
        let manifest: Self = serde_json::from_value(backup)?;
        if manifest.files().iter().all(|(_, file, _)| is_sha256(&file.sha256)) { Ok(manifest) } else { Err(damaged()) }
    }

    /// Returns the stored form.
    pub(crate) fn encode(&self) -> io::Result<Vec<u8>> {
        let backup = serde_json::to_value(self)?;
        let sha256 = hash(backup.to_string().as_bytes())?.sha256;
        Ok(serde_json::to_vec_pretty(&Envelope { schema: SCHEMA.to_owned(), sha256, backup })?)
    }
}

pub(crate) fn damaged() -> io::Error {
    io::Error::new(ErrorKind::InvalidData, "it is damaged")
}
