//! `collective backup`: saves the whole database in a tar archive. This module also reads such archives for `restore`.
//!
//! | entry | content |
//! |---|---|
//! | `README.txt` | a description for users |
//! | `backup.json` | the collective, the time, the members, the sites, and the IDs of renamed nodes and groups |
//! | `documents/NN.automerge` | each document, in the format of Automerge 3 |
//! | `secrets.json` | the encryption keys for secrets; only if requested |
//!
//! A complete backup is a directory that contains such an archive; see `directory.rs`.

mod complete;
mod directory;
mod manifest;
mod renamed;
mod restore;
mod restore_files;
mod restore_profile;
mod rollback;
mod secrets;
mod set_aside;
mod sites;
mod source;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{Read, Seek};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use collective_api::call::{self, Call as _};
use collective_api::{
    ErrorCode, LostSite, OVERLAY_KEY, Renames, Request, Response, SavedDocument, SavedDocuments, SecretKeys, Status,
    TokenText,
};
use collective_db::{Entity, SHARDS, ShardId, Values};
use collective_nodes::attributes::EVERYTHING;
use collective_nodes::secrets::Keyring;
use collective_types::count::count;
use collective_types::name::{GroupName, NodeName};
use data_encoding::BASE64;
use serde::{Deserialize, Serialize};

pub(crate) use self::restore::{RestoreArgs, restore};
pub use self::sites::restore_sites;
use crate::context::{ANSWER_TIMEOUT, Context, Failure, refuse};
use crate::output_file::{
    PRIVATE, missing_folder, protect_stdout, refuse_exposure, refuse_replacement, write_file, write_keys,
};

/// How long saving all documents may take. The longest history takes half a minute, and on a busy member several times
/// as long.
const SAVED_WITHIN: Duration = Duration::from_secs(600);
/// The `schema` value of `backup.json`.
const SCHEMA: &str = "collective.backup/1";
const ABOUT: &str = "backup.json";
const KEYS: &str = "secrets.json";
/// File names that were probably meant as subcommands.
const SUBCOMMAND_WORDS: [&str; 9] = ["list", "ls", "show", "status", "create", "restore", "verify", "check", "help"];
/// The notes on what a backup lacks.
const NOT_IN_A_FILE: &str = "not included: the files of images, overlays and firmware, and the audit log; to \
     include them, back up with --complete";
const WITHOUT_KEYS: &str =
    "the secrets can only be restored into this collective; to restore them elsewhere, back up with --secrets";
const KEYS_NEED_QUORUM: &str =
    "the secrets can only be restored into this collective, because their keys cannot be saved without quorum";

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

/// The arguments of `collective backup`.
#[derive(Debug, Args)]
pub(crate) struct BackupArgs {
    /// Output file, or - for standard output; an existing file is replaced atomically
    file: PathBuf,
    /// Include images, overlays, firmware and the audit log; FILE is then a directory, and only new files are copied
    #[arg(long)]
    complete: bool,
    /// Check an existing backup instead of writing one; this needs no daemon
    #[arg(long, conflicts_with_all = ["complete", "secrets", "no_secrets", "stale"])]
    verify: bool,
    /// Include the encryption keys; anyone who has the file can then read the secrets
    #[arg(long)]
    secrets: bool,
    /// Omit the encryption keys; only this collective can then restore the secrets
    #[arg(long, conflicts_with = "secrets")]
    no_secrets: bool,
    /// Without quorum, back up this member's local copy, which may be out of date
    #[arg(long, conflicts_with = "secrets")]
    stale: bool,
}

/// Sends a request to a member. The duration is the timeout.
pub type Ask<'a> = dyn FnMut(&Request, Duration) -> Result<Response, Failure> + 'a;

/// The origin of a backup.
#[derive(Debug, Serialize, Deserialize)]
struct About {
    schema: String,
    collective: String,
    member: String,
    time: String,
    members: Vec<String>,
    /// The sites that worked, and those that were lost. Backups of releases before 0.11 have none.
    #[serde(default)]
    sites: Vec<LostSite>,
    #[serde(default)]
    lost_sites: Vec<LostSite>,
    /// Whether the member had no quorum, so that other members may have had newer data.
    #[serde(default)]
    stale: bool,
    /// The heads of each document at that time. In backups of earlier releases, documents may have later changes.
    #[serde(default)]
    heads: Vec<Vec<String>>,
    /// The stable IDs of the nodes and groups that had been renamed. Any other ID is the name.
    #[serde(default)]
    renames: Renames,
}

/// Writes or verifies a backup.
pub(crate) fn backup(cx: &mut Context<'_, '_>, args: &BackupArgs) -> Result<u8, Failure> {
    if args.verify {
        return source::verify(cx, &args.file);
    }
    let options = BackupOptions { keys: args.secrets, stale: args.stale };
    let (saved, archive) =
        if args.complete { complete::write(cx, &args.file, options) } else { write_archive(cx, &args.file, options) }?;
    if SUBCOMMAND_WORDS.iter().any(|word| args.file.as_os_str() == *word) {
        let path = args.file.display();
        cx.warn(&format!(
            "! `backup` has no subcommands, so this wrote a backup named {path}; to see what a backup would restore: \
             collective restore FILE --dry-run"
        ))?;
    }
    if saved.stale {
        cx.note_stale(saved.stale_for_ms, "the backup may lack recent writes of other members")?;
    }
    if args.no_secrets {
        cx.note(if saved.stale { KEYS_NEED_QUORUM } else { WITHOUT_KEYS })?;
    } else if !args.secrets {
        // This comes last, so that a timer without either option still has its copy.
        require_no_secrets(&archive)?;
    }
    Ok(0)
}

/// Fails if a backup without keys has secrets, which the loss of all members would destroy.
fn require_no_secrets(archive: &[u8]) -> Result<(), Failure> {
    let backup = Backup::read(archive).map_err(|what| refuse(ErrorCode::BadData, what, "try again"))?;
    if !backup.lacks_keys() {
        return Ok(());
    }
    // A timer may run with --quiet, which omits hints.
    let message = "the backup was written without keys, so a new collective cannot restore its secrets, such as BMC \
         passwords; add --secrets or --no-secrets";
    let hint = "--secrets needs quorum, and lets anyone who has the backup read the secrets";
    Err(refuse(ErrorCode::NeedsForce, message, hint))
}

/// Saves only the database. Returns the same as [`save`].
fn write_archive(
    cx: &mut Context<'_, '_>,
    file: &Path,
    options: BackupOptions,
) -> Result<(SavedDocuments, Vec<u8>), Failure> {
    let is_stdout = file == Path::new("-");
    if options.keys {
        if is_stdout { protect_stdout() } else { refuse_exposure(file) }?;
    }

    let (saved, bytes) = save(&mut |request, within| cx.request(request, within), options)?;
    let things = format!("{} and {}", count(saved.nodes, "node"), count(saved.groups, "group"));
    if is_stdout {
        cx.io.stdout.write_all(&bytes)?;
        cx.note(&format!("backed up {things}, with their history"))?;
    } else {
        let path = file.display();
        refuse_replacement(cx, file, &bytes)?;
        let outline = Outline::of(std::io::Cursor::new(&bytes)).ok_or_else(call::unexpected_response)?;
        set_aside::keep_file(cx, file, &outline)?;
        let written =
            if options.keys { write_keys(file, &bytes).map(|()| None) } else { write_file(file, &bytes, PRIVATE) };
        let warning = written.map_err(|error| {
            let hint = if file.is_dir() {
                "to back up into a directory, add --complete".to_owned()
            } else {
                missing_folder(file)
            };
            refuse(ErrorCode::Failure, format!("cannot write {path}: {error}"), hint)
        })?;
        cx.note(&format!("backed up {things} to {path}, with their history"))?;
        warning.iter().try_for_each(|warning| cx.warn(warning))?;
    }
    cx.note(NOT_IN_A_FILE)?;
    Ok((saved, bytes))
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
pub fn save(ask: &mut Ask<'_>, wanted: BackupOptions) -> Result<(SavedDocuments, Vec<u8>), Failure> {
    let status = call::Status::parse(ask(&Request::Status, ANSWER_TIMEOUT)?)?;
    let request = Request::Documents(call::Documents { stale: wanted.stale });
    let mut saved = call::Documents::parse(ask(&request, SAVED_WITHIN)?)?;
    let documents = std::mem::take(&mut saved.documents);
    let mut archive = tar::Builder::new(Vec::new());
    let mut add = |name: &str, bytes: &[u8]| -> Result<(), Failure> {
        let mut header = tar::Header::new_gnu();
        header.set_size(bytes.len() as u64);
        header.set_mode(0o600);
        header.set_mtime(std::time::UNIX_EPOCH.elapsed().map_or(0, |since| since.as_secs()));
        Ok(archive.append_data(&mut header, name, bytes)?)
    };
    add("README.txt", README.as_bytes())?;
    add(ABOUT, &json(&about(&status, &saved, &documents))?)?;
    for saved in documents {
        let shard = ShardId::new(saved.document).ok_or_else(call::unexpected_response)?;
        let bytes = BASE64.decode(saved.automerge.as_bytes()).map_err(|_| call::unexpected_response())?;
        if bytes.is_empty() {
            let message = format!("document {shard} is corrupt in memory; the daemon is restarting to reload it");
            return Err(refuse(ErrorCode::TryAgain, message, "try again"));
        }
        add(&format!("documents/{shard}.automerge"), &bytes)?;
    }
    if wanted.keys {
        let keys = call::SecretKeys::parse(ask(&Request::SecretKeys, ANSWER_TIMEOUT)?)?;
        add(KEYS, &json(&keys)?)?;
    }
    Ok((saved, archive.into_inner()?))
}

fn about(status: &Status, saved: &SavedDocuments, documents: &[SavedDocument]) -> About {
    About {
        schema: SCHEMA.to_owned(),
        collective: status.collective.clone(),
        member: status.me.as_ref().map(ToString::to_string).unwrap_or_default(),
        time: saved.time.clone(),
        members: status.members.iter().map(|member| member.name.to_string()).collect(),
        sites: sites::of_status(status),
        lost_sites: status.lost_sites.clone(),
        stale: saved.stale,
        heads: documents.iter().map(|one| one.heads.clone()).collect(),
        renames: saved.renames.clone(),
    }
}

fn json(document: &impl Serialize) -> Result<Vec<u8>, Failure> {
    serde_json::to_vec_pretty(document).map_err(|_| call::unexpected_response().into())
}

/// What is known of a backup file without reading its documents.
struct Outline {
    collective: String,
    time: String,
    has_keys: bool,
}

impl Outline {
    /// Returns none for anything but a backup file.
    fn read(path: &Path) -> Option<Self> {
        // Opening a pipe would block.
        if path.is_file() { Self::of(File::open(path).ok()?) } else { None }
    }

    fn of(archive: impl Read + Seek) -> Option<Self> {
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
    about: About,
    values: Values,
    /// The keys of its secrets, if it includes them.
    keys: Keyring,
    has_keys: bool,
}

impl Backup {
    /// Parses the content of a backup file.
    ///
    /// # Errors
    /// The reason why it cannot be used.
    pub fn read(bytes: &[u8]) -> Result<Self, String> {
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
        let about = files.get(ABOUT).and_then(|text| serde_json::from_slice::<About>(text).ok());
        let about = about.ok_or_else(|| format!("not a backup file: {ABOUT} is missing or unreadable"))?;
        if about.schema != SCHEMA {
            return Err(format!("unsupported backup format {}; this release reads {SCHEMA}", about.schema));
        }
        let path = |shard: ShardId| format!("documents/{shard}.automerge");
        let documents: Vec<_> = ShardId::all().filter_map(|shard| Some((shard, files.get(&path(shard))?))).collect();
        if documents.len() < SHARDS {
            return Err(format!("incomplete backup: it contains only {} of {SHARDS} documents", documents.len()));
        }
        let mut values = Values::default();
        for (shard, bytes) in documents {
            let heads = about.heads.get(usize::from(shard.number())).map_or(&[][..], Vec::as_slice);
            values.add_saved(bytes, heads).map_err(|reason| format!("{}: {reason}", path(shard)))?;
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
    fn overlay_key(&self) -> Option<String> {
        self.keys.open(OVERLAY_KEY, self.common_value(OVERLAY_KEY)?)
    }

    /// Returns an attribute of the group `everything` as it is stored; none if it is missing or blank.
    fn common_value(&self, attribute: &str) -> Option<&str> {
        let everything = Entity::Group(GroupName::new(EVERYTHING).ok()?);
        self.values.get(&everything, attribute).filter(|value| !value.is_empty())
    }

    /// Returns whether a node has an attribute with exactly this value in the backup.
    pub fn has(&self, node: &NodeName, attribute: &str, value: &str) -> bool {
        let mut own = self.values.entity(&Entity::Node(node.clone())).into_iter().flatten();
        own.any(|stored| stored == (attribute, value))
    }
}
