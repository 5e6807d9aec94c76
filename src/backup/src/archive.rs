//! The backup file: a tar archive with the whole database.
//!
//! | entry | content |
//! |---|---|
//! | `README.txt` | a description for users |
//! | `backup.json` | the collective, the time, the members, the sites, and the IDs of renamed nodes and groups |
//! | `documents/NN.automerge` | each document, in the format of Automerge 3 |
//! | `secrets.json` | the encryption keys for secrets; only if requested |
//!
//! A complete backup is a directory that contains such an archive; see `directory.rs`.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{Read, Seek};
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use collective_api::{
    ErrorCode, LostSite, OVERLAY_KEY, OsProfile, Refusal, Renames, SavedDocument, SavedDocuments, SecretKeys,
    SiteStatus, Status, TokenText, call,
};
use collective_db::internal_keys::PROFILE_PREFIX;
use collective_db::restore::profile_of;
use collective_db::{Entity, SHARDS, ShardId, Values};
use collective_nodes::attributes::EVERYTHING;
use collective_nodes::secrets::Keyring;
use collective_types::name::{GroupName, NodeName};
use data_encoding::BASE64;
use serde::{Deserialize, Serialize};

use crate::{ANSWER_TIMEOUT, Ask, query};

/// How long saving all documents may take. The longest history takes half a minute, and on a busy member several times
/// as long.
pub const SAVED_WITHIN: Duration = Duration::from_mins(10);
/// The `schema` value of `backup.json`.
const SCHEMA: &str = "collective.backup/1";
const ABOUT: &str = "backup.json";
const KEYS: &str = "secrets.json";

const README: &str = "\
This is a Collective backup: all nodes, groups and settings, with their history.

    collective restore FILE             restores all nodes, groups and settings (such as shared actions and
                                        hooks), into the same or a new collective
    collective restore FILE NODERANGE   restores only the selected nodes

Another collective can decrypt the secrets only if this archive contains secrets.json. Files in /etc/collective are not
included. The files of images, overlays and firmware and the audit log are not in this archive either; `collective
backup --complete` saves them beside it.

The history is not restored, but can be read from this archive: each file in documents/ is an Automerge 3 document with
64 maps. Each key consists of the node name, a zero byte and the attribute name. The attribute `!present` marks a node
that exists.
";

/// The origin of a backup.
#[derive(Debug, Serialize, Deserialize)]
pub struct About {
    schema: String,
    /// The ID of the collective.
    pub collective: String,
    /// The member that has supplied the data.
    pub member: String,
    /// When it was taken, in RFC 3339.
    pub time: String,
    members: Vec<String>,
    /// The sites that worked, and those that were lost. Backups of releases before 0.11 have none.
    #[serde(default)]
    pub(crate) sites: Vec<LostSite>,
    #[serde(default)]
    pub(crate) lost_sites: Vec<LostSite>,
    /// Whether the member had no quorum, so that other members may have had newer data.
    #[serde(default)]
    pub stale: bool,
    /// The heads of each document at that time. In backups of earlier releases, documents may have later changes.
    #[serde(default)]
    heads: Vec<Vec<String>>,
    /// The stable IDs of the nodes and groups that had been renamed. Any other ID is the name.
    #[serde(default)]
    pub(crate) renames: Renames,
}

/// The options of a backup.
#[derive(Clone, Copy, Debug, Default)]
pub struct BackupOptions {
    /// Whether to include the keys of the secrets.
    pub keys: bool,
    /// Whether the member's own copy may be used if it has no quorum.
    pub stale: bool,
}

/// Creates a backup. Returns a description of what it has, without the documents, and the content of the file.
///
/// # Errors
/// When the member refuses a request.
pub fn save(ask: &mut Ask<'_>, wanted: BackupOptions) -> Result<(SavedDocuments, Vec<u8>), Refusal> {
    let status = query(ask, call::Status, ANSWER_TIMEOUT)?;
    let mut saved = query(ask, call::Documents { stale: wanted.stale }, SAVED_WITHIN)?;
    let documents = std::mem::take(&mut saved.documents);

    let mut archive = tar::Builder::new(Vec::new());
    append(&mut archive, "README.txt", README.as_bytes())?;
    append(&mut archive, ABOUT, &json(&about(&status, &saved, &documents))?)?;

    for document in documents {
        let shard = ShardId::new(document.document).ok_or_else(call::unexpected_response)?;
        let bytes = BASE64.decode(document.automerge.as_bytes()).map_err(|_| call::unexpected_response())?;
        if bytes.is_empty() {
            let message = format!("document {shard} is corrupt in memory; the daemon is restarting to reload it");
            return Err(Refusal::new(ErrorCode::TryAgain, message, "try again"));
        }
        append(&mut archive, &entry_of(shard), &bytes)?;
    }

    if wanted.keys {
        append(&mut archive, KEYS, &json(&query(ask, call::SecretKeys, ANSWER_TIMEOUT)?)?)?;
    }
    Ok((saved, archive.into_inner().map_err(cannot_encode)?))
}

fn append(archive: &mut tar::Builder<Vec<u8>>, name: &str, content: &[u8]) -> Result<(), Refusal> {
    let mut header = tar::Header::new_gnu();
    header.set_size(content.len() as u64);
    header.set_mode(0o600);
    header.set_mtime(UNIX_EPOCH.elapsed().map_or(0, |since| since.as_secs()));
    archive.append_data(&mut header, name, content).map_err(cannot_encode)
}

fn entry_of(shard: ShardId) -> String {
    format!("documents/{shard}.automerge")
}

fn about(status: &Status, saved: &SavedDocuments, documents: &[SavedDocument]) -> About {
    let site = |SiteStatus { name, members, nodes, .. }| LostSite { name, members, nodes };
    About {
        schema: SCHEMA.to_owned(),
        collective: status.collective.clone(),
        member: status.me.as_ref().map(ToString::to_string).unwrap_or_default(),
        time: saved.time.clone(),
        members: status.members.iter().map(|member| member.name.to_string()).collect(),
        sites: status.sites.iter().cloned().map(site).collect(),
        lost_sites: status.lost_sites.clone(),
        stale: saved.stale,
        heads: documents.iter().map(|one| one.heads.clone()).collect(),
        renames: saved.renames.clone(),
    }
}

fn json(document: &impl Serialize) -> Result<Vec<u8>, Refusal> {
    serde_json::to_vec_pretty(document).map_err(cannot_encode)
}

fn cannot_encode(error: impl std::error::Error) -> Refusal {
    Refusal::new(ErrorCode::Internal, format!("cannot encode the backup: {error}"), "this is a bug; please report it")
}

/// What is known of a backup file without reading its documents.
#[derive(Debug)]
pub struct Outline {
    pub(crate) collective: String,
    pub(crate) time: String,
    pub(crate) has_keys: bool,
}

impl Outline {
    /// Returns none for anything but a backup file.
    pub(crate) fn read(path: &Path) -> Option<Self> {
        // Opening a pipe would block.
        if path.is_file() { Self::of(File::open(path).ok()?) } else { None }
    }

    /// Reads the content of a file; none for anything but a backup.
    pub fn of(archive: impl Read + Seek) -> Option<Self> {
        let mut about: Option<About> = None;
        let mut has_keys = false;
        for entry in tar::Archive::new(archive).entries_with_seek().ok()?.map_while(Result::ok) {
            has_keys |= *entry.path_bytes() == *KEYS.as_bytes();
            if *entry.path_bytes() == *ABOUT.as_bytes() {
                about = serde_json::from_reader(std::io::BufReader::new(entry)).ok();
            }
        }
        about.map(|About { collective, time, .. }| Self { collective, time, has_keys })
    }
}

/// A backup that was read from a file.
#[derive(Debug)]
pub struct Backup {
    /// Its origin.
    pub about: About,
    pub(crate) values: Values,
    /// The keys of its secrets, if it includes them.
    pub(crate) keys: Keyring,
    pub(crate) has_keys: bool,
}

impl Backup {
    /// Parses the content of a backup file.
    ///
    /// # Errors
    /// The reason why it cannot be used.
    pub fn read(bytes: &[u8]) -> Result<Self, String> {
        let files = read_entries(bytes)?;
        let about = files.get(ABOUT).and_then(|text| serde_json::from_slice::<About>(text).ok());
        let about = about.ok_or_else(|| format!("not a backup file: {ABOUT} is missing or unreadable"))?;
        if about.schema != SCHEMA {
            return Err(format!("unsupported backup format {}; this release reads {SCHEMA}", about.schema));
        }

        let documents: Vec<_> =
            ShardId::all().filter_map(|shard| Some((shard, files.get(&entry_of(shard))?))).collect();
        if documents.len() < SHARDS {
            return Err(format!("incomplete backup: it contains only {} of {SHARDS} documents", documents.len()));
        }
        let mut values = Values::default();
        for (shard, bytes) in documents {
            let heads = about.heads.get(usize::from(shard.number())).map_or(&[][..], Vec::as_slice);
            values.add_saved(bytes, heads).map_err(|reason| format!("{}: {reason}", entry_of(shard)))?;
        }

        let keys = match files.get(KEYS) {
            Some(text) => {
                let keys: Option<SecretKeys> = serde_json::from_slice(text).ok();
                let ring = keys.and_then(|keys| Keyring::of_texts(keys.keys.iter().map(|TokenText(key)| key.as_str())));
                ring.ok_or_else(|| format!("cannot read {KEYS} in the backup"))?
            }
            None => Keyring::default(),
        };
        Ok(Self { about, values, keys, has_keys: files.contains_key(KEYS) })
    }

    /// Returns the key of the private files of overlays, if the backup has one and can open it.
    pub fn overlay_key(&self) -> Option<String> {
        self.keys.open(OVERLAY_KEY, self.common_value(OVERLAY_KEY)?)
    }

    /// Returns an attribute of the group `everything` as it is stored; none if it is missing or blank.
    pub(crate) fn common_value(&self, attribute: &str) -> Option<&str> {
        let everything = Entity::Group(GroupName::new(EVERYTHING).ok()?);
        self.values.get(&everything, attribute).filter(|value| !value.is_empty())
    }

    /// Returns whether a node has an attribute with exactly this value in the backup.
    pub fn has(&self, node: &NodeName, attribute: &str, value: &str) -> bool {
        let mut own = self.values.entity(&Entity::Node(node.clone())).into_iter().flatten();
        own.any(|stored| stored == (attribute, value))
    }

    /// Returns the number of nodes.
    pub fn node_count(&self) -> usize {
        self.values.nodes().count()
    }

    /// Returns the names of the profiles.
    pub fn profile_names(&self) -> Vec<&str> {
        self.profile_settings().filter_map(|(key, _)| key.strip_prefix(PROFILE_PREFIX)).collect()
    }

    /// Returns the newest version of a profile.
    ///
    /// # Errors
    /// If the backup has no such profile. The hint lists those that it has.
    pub fn profile(&self, name: &str) -> Result<OsProfile, Refusal> {
        let text = self.values.get(&Entity::Settings, &format!("{PROFILE_PREFIX}{name}"));
        text.and_then(|text| serde_json::from_str(text).ok()).ok_or_else(|| {
            let names = self.profile_names();
            let hint = if names.is_empty() { "it has none".to_owned() } else { format!("it has {}", names.join(", ")) };
            Refusal::new(ErrorCode::NotFound, format!("profile {name} not found in the backup"), hint)
        })
    }

    /// Returns the settings that hold the profiles and their versions.
    pub(crate) fn profile_settings(&self) -> impl Iterator<Item = (&str, &str)> {
        self.values.entity(&Entity::Settings).into_iter().flatten().filter(|(name, _)| profile_of(name).is_some())
    }
}

/// Returns the content of each entry of an archive, by its name.
fn read_entries(bytes: &[u8]) -> Result<BTreeMap<String, Vec<u8>>, String> {
    // The errors of tar quote the content.
    let not_one = |_: std::io::Error| "not a backup file, or truncated".to_owned();
    let mut files = BTreeMap::new();
    for entry in tar::Archive::new(bytes).entries().map_err(not_one)? {
        let mut entry = entry.map_err(not_one)?;
        let name = entry.path().map_err(not_one)?.to_string_lossy().into_owned();
        // A sparse entry could expand to any size.
        if entry.size() > bytes.len() as u64 {
            return Err(not_one(std::io::ErrorKind::InvalidData.into()));
        }
        let mut content = Vec::new();
        entry.read_to_end(&mut content).map_err(not_one)?;
        files.insert(name, content);
    }
    Ok(files)
}
