//! The profile files on this member's disk, named by their SHA-256 hashes.
//!
//! A file arrives as `HASH.part`, and gets its name only after it is complete, verified and synced.

mod former;
mod verification;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::{Condvar, Mutex, PoisonError};

use aws_lc_rs::digest::{Context, SHA256};
use collective_api::{ProfileFile, is_sha256};
use data_encoding::HEXLOWER;
use serde::{Deserialize, Serialize};

pub(crate) use self::former::Needs;
use self::verification::LastVerification;
use crate::lock;

const PARTIAL: &str = ".part";
/// Space that a file must leave free, because the daemon's database may be on the same file system.
const RESERVE_BYTES: u64 = 256 << 20;
/// Files are written and hashed in blocks of this size. Small writes would fragment the page cache, which slows every
/// download by a sixth.
const BLOCK_BYTES: usize = 256 << 10;
/// How much of a hash the status shows. The whole hash would allow a download.
const KEY_CHARS: usize = 16;

/// How much of a file a member has.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileStatus {
    /// Whether it is complete and verified.
    pub ready: bool,
    /// How many bytes have arrived.
    pub bytes: u64,
    /// Why the last transfer failed.
    pub error: Option<String>,
}

/// The response to `GET /status`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Status {
    /// The member that answers.
    pub member: String,
    /// The version of the service.
    #[serde(default)]
    pub version: String,
    /// Whether its daemon answers and has quorum.
    #[serde(default)]
    pub has_quorum: bool,
    /// Whether it answers DHCP itself.
    #[serde(default)]
    pub serves_dhcp: bool,
    /// Its boot networks.
    #[serde(default)]
    pub networks: Vec<String>,
    /// The networks in which it has found no free temporary address lately.
    #[serde(default)]
    pub full_pools: Vec<String>,
    /// Whether it has the loaders for Secure Boot.
    #[serde(default)]
    pub has_signed_loaders: bool,
    /// Advice for each boot loader that it lacks, although a node needs it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing_loaders: Vec<String>,
    /// The names of all boot loaders that it lacks. A node needs none before its deployment is armed.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) absent_loaders: BTreeSet<String>,
    /// The state of the service for the requested node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<crate::NodeStatus>,
    /// The nodes whose firmware has sent a request, by their CPU architecture; only on request.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub architectures: BTreeMap<String, BTreeSet<String>>,
    /// The profiles with a file that is lost or damaged here, and that no other member has supplied.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub lost_profiles: BTreeSet<String>,
    /// The address and the error of another boot service that could not be asked for a missing file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unreachable_peer: Option<String>,
    /// Why a file that another boot service has offered could not be stored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub store_error: Option<String>,
    /// The number, size and directory of the files that it keeps from a former collective.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub former_files: Option<String>,
    /// Why it cannot serve DNS on all of its addresses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dns_error: Option<String>,
    /// Why it cannot forward DNS queries.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub forwarding_error: Option<String>,
    files: BTreeMap<String, FileStatus>,
}

impl Status {
    /// Returns advice if the service lacks the UEFI boot loader for this kind of node.
    pub fn loader_advice(&self, is_arm: bool, is_secure: bool) -> Option<String> {
        let loader = crate::loaders::for_uefi(is_arm, is_secure);
        self.absent_loaders.contains(loader).then(|| crate::loaders::advice(loader))
    }

    /// Returns the status of one file.
    pub fn of(&self, file: &ProfileFile) -> FileStatus {
        file.sha256.get(..KEY_CHARS).and_then(|key| self.files.get(key)).cloned().unwrap_or_default()
    }
}

#[derive(Debug)]
pub(crate) struct Store {
    state_dir: PathBuf,
    dir: PathBuf,
    /// The hashes of the files that are being written.
    receiving: Mutex<BTreeSet<String>>,
    transfer_ended: Condvar,
    errors: Mutex<BTreeMap<String, String>>,
    verified: Mutex<BTreeMap<String, LastVerification>>,
    /// The hashes of the files that were found damaged, and have not been replaced.
    damaged: Mutex<BTreeSet<String>>,
}

impl Store {
    pub(crate) fn open(state_dir: &Path) -> io::Result<Self> {
        let dir = state_dir.join("files");
        fs::create_dir_all(&dir)?;
        Ok(Self {
            state_dir: state_dir.to_owned(),
            dir,
            receiving: Mutex::default(),
            transfer_ended: Condvar::new(),
            errors: Mutex::default(),
            verified: Mutex::default(),
            damaged: Mutex::default(),
        })
    }

    /// Opens a complete file without verifying it.
    fn open_complete(&self, file: &ProfileFile) -> Option<File> {
        // A read-only file system keeps a damaged file.
        if self.is_damaged(file) {
            return None;
        }
        let opened = File::open(self.path(file, "")?).ok()?;
        (opened.metadata().ok()?.len() == file.bytes).then_some(opened)
    }

    pub(crate) fn has(&self, file: &ProfileFile) -> bool {
        self.open_complete(file).is_some()
    }

    pub(crate) fn is_damaged(&self, file: &ProfileFile) -> bool {
        lock(&self.damaged).contains(&file.sha256)
    }

    fn path(&self, file: &ProfileFile, suffix: &str) -> Option<PathBuf> {
        is_sha256(&file.sha256).then(|| self.dir.join(format!("{}{suffix}", file.sha256)))
    }

    /// Returns how many bytes of an incomplete file are here.
    pub(crate) fn received(&self, file: &ProfileFile) -> u64 {
        self.path(file, PARTIAL).and_then(|path| fs::metadata(path).ok()).map_or(0, |found| found.len())
    }

    pub(crate) fn status<'a>(&self, member: String, files: impl Iterator<Item = &'a ProfileFile>) -> Status {
        let former_files = self.describe_former_files();
        let mut status = Status { member, former_files, ..Status::default() };
        for file in files {
            let found = if self.has(file) {
                FileStatus { ready: true, bytes: file.bytes, error: None }
            } else {
                let error = lock(&self.errors).get(&file.sha256).cloned();
                FileStatus { ready: false, bytes: self.received(file), error }
            };
            status.files.insert(file.sha256.chars().take(KEY_CHARS).collect(), found);
        }
        status
    }

    /// Writes a file from `offset` on. After an interruption, what has arrived is kept for the next attempt.
    pub(crate) fn receive(&self, file: &ProfileFile, offset: u64, source: impl Read) -> io::Result<()> {
        if !lock(&self.receiving).insert(file.sha256.clone()) {
            return Err(io::Error::new(ErrorKind::ResourceBusy, "the file is already being received"));
        }
        self.end_transfer(file, self.write_and_verify(file, offset, source))
    }

    /// Writes a whole file. It first waits for another transfer of that file, which may yet fail.
    pub(crate) fn receive_in_turn(&self, file: &ProfileFile, source: impl Read) -> io::Result<()> {
        let waited = self.transfer_ended.wait_while(lock(&self.receiving), |hashes| hashes.contains(&file.sha256));
        waited.unwrap_or_else(PoisonError::into_inner).insert(file.sha256.clone());
        self.end_transfer(file, self.write_and_verify(file, 0, source))
    }

    fn end_transfer(&self, file: &ProfileFile, result: io::Result<()>) -> io::Result<()> {
        match &result {
            Ok(()) => lock(&self.errors).remove(&file.sha256),
            Err(error) => lock(&self.errors).insert(file.sha256.clone(), error.to_string()),
        };
        lock(&self.receiving).remove(&file.sha256);
        self.transfer_ended.notify_all();
        result
    }

    fn write_and_verify(&self, file: &ProfileFile, offset: u64, source: impl Read) -> io::Result<()> {
        let (partial, path) = self.path(file, PARTIAL).zip(self.path(file, "")).ok_or(ErrorKind::InvalidInput)?;
        let mut output = File::options().create(true).append(true).open(&partial)?;
        output.set_len(offset)?;
        let missing = file.bytes.saturating_sub(offset);
        self.check_space(missing)?;
        if copy_in_blocks(source.take(missing), &mut output)? < missing {
            return Err(io::Error::new(ErrorKind::UnexpectedEof, "the transfer was interrupted"));
        }
        let found = hash(File::open(&partial)?)?;
        if found != *file {
            fs::remove_file(&partial)?;
            let message = format!("wrong SHA-256: expected {}, received {}", file.sha256, found.sha256);
            return Err(io::Error::new(ErrorKind::InvalidData, message));
        }
        output.sync_all()?;
        fs::rename(partial, path)?;
        lock(&self.damaged).remove(&file.sha256);
        self.note_verified(file, &output)
    }

    fn check_space(&self, bytes: u64) -> io::Result<()> {
        let found = rustix::fs::statvfs(&self.dir)?;
        let reserve = RESERVE_BYTES.min(found.f_blocks.saturating_mul(found.f_frsize) / 20);
        let lacking = bytes.saturating_add(reserve).saturating_sub(found.f_bavail.saturating_mul(found.f_frsize));
        if lacking > 0 {
            let message =
                format!("the disk is full: {} needs {} MiB more", self.dir.display(), lacking.div_ceil(1 << 20));
            return Err(io::Error::new(ErrorKind::StorageFull, message));
        }
        Ok(())
    }

    /// Returns the names of the files, complete or not, whose hashes are not in use, and forgets their state.
    pub(crate) fn unused(&self, is_used: impl Fn(&str) -> bool) -> io::Result<Vec<String>> {
        lock(&self.errors).retain(|hash, _| is_used(hash));
        lock(&self.verified).retain(|hash, _| is_used(hash));
        lock(&self.damaged).retain(|hash| is_used(hash));
        let mut names = self.names()?;
        names.retain(|name| !is_used(hash_in(name)));
        Ok(names)
    }

    /// Returns the names of all files, complete or not.
    pub(crate) fn names(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(&self.dir)? {
            let name = entry?.file_name().to_string_lossy().into_owned();
            if is_sha256(hash_in(&name)) {
                names.push(name);
            }
        }
        Ok(names)
    }
}

/// Returns the hash in the name of a complete or partial file.
fn hash_in(name: &str) -> &str {
    name.strip_suffix(PARTIAL).unwrap_or(name)
}

/// Copies everything that a source yields, and returns its size. What has arrived before an error is written, too.
fn copy_in_blocks(mut source: impl Read, output: &mut File) -> io::Result<u64> {
    let mut block = Vec::with_capacity(BLOCK_BYTES);
    let mut bytes = 0;
    loop {
        block.clear();
        let result = source.by_ref().take(BLOCK_BYTES as u64).read_to_end(&mut block);
        output.write_all(&block)?;
        bytes += block.len() as u64;
        if result? < BLOCK_BYTES {
            return Ok(bytes);
        }
    }
}

/// Returns the hash and the size of everything that a source yields.
///
/// # Errors
/// The source cannot be read.
pub fn hash(mut source: impl Read) -> io::Result<ProfileFile> {
    let mut context = Context::new(&SHA256);
    let mut buffer = vec![0; BLOCK_BYTES];
    let mut bytes = 0;
    loop {
        let length = source.read(&mut buffer)?;
        if length == 0 {
            return Ok(ProfileFile { sha256: HEXLOWER.encode(context.finish().as_ref()), bytes });
        }
        context.update(&buffer[..length]);
        bytes += length as u64;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONTENT: &[u8] = b"a kernel and its initrd";

    fn store() -> (tempfile::TempDir, Store, ProfileFile) {
        let dir = tempfile::tempdir().expect("writable");
        let store = Store::open(dir.path()).expect("writable");
        (dir, store, hash(CONTENT).expect("in memory"))
    }

    #[test]
    fn an_interrupted_file_is_not_served_and_is_resumed() {
        let (_dir, store, file) = store();
        assert_eq!(store.receive(&file, 0, &CONTENT[..5]).map_err(|error| error.kind()), Err(ErrorKind::UnexpectedEof));
        assert!(!store.has(&file));
        assert_eq!(store.received(&file), 5);
        store.receive(&file, 5, &CONTENT[5..]).expect("the rest");
        assert_eq!(io::read_to_string(store.read(&file).expect("complete")).expect("text").as_bytes(), CONTENT);
        assert!(store.unused(|hash| hash == file.sha256).expect("readable").is_empty());
        assert_eq!(store.unused(|_| false).expect("readable"), [file.sha256]);
    }

    #[test]
    fn a_damaged_file_is_found_by_a_request_or_in_the_background_and_can_be_stored_again() {
        for is_requested in [true, false] {
            let (dir, store, file) = store();
            store.receive(&file, 0, CONTENT).expect("writable");
            let restart = || Store::open(dir.path()).expect("writable");
            restart().scrub(&file);
            assert!(restart().read(&file).is_some());
            fs::write(store.path(&file, "").expect("a hash"), CONTENT.to_ascii_uppercase()).expect("writable");
            let store = restart();
            if is_requested {
                assert!(store.read(&file).is_none());
            } else {
                store.scrub(&file);
            }
            assert!(store.is_damaged(&file) && !store.has(&file) && !restart().has(&file));
            store.receive(&file, 0, CONTENT).expect("writable");
            assert!(store.read(&file).is_some());
        }
    }

    #[test]
    fn simultaneous_uploads_of_one_file_all_succeed() {
        let (_dir, store, file) = store();
        let start = std::sync::Barrier::new(8);
        std::thread::scope(|scope| {
            for _ in 0..8 {
                scope.spawn(|| {
                    start.wait();
                    store.receive_in_turn(&file, CONTENT).expect("its turn comes");
                });
            }
        });
        assert!(store.has(&file));
    }

    #[test]
    fn an_interrupted_upload_keeps_all_received_bytes_and_resumes_mid_block() {
        let (dir, store, _) = store();
        let content = vec![7; 3 * BLOCK_BYTES];
        let file = hash(&content[..]).expect("in memory");
        // A directory can be opened, but not read.
        let broken = content[..BLOCK_BYTES + 5].chain(File::open(dir.path()).expect("it exists"));
        assert_eq!(store.receive(&file, 0, broken).map_err(|error| error.kind()), Err(ErrorKind::IsADirectory));
        assert_eq!(store.received(&file), BLOCK_BYTES as u64 + 5);
        store.receive(&file, store.received(&file), &content[BLOCK_BYTES + 5..]).expect("the rest");
        assert!(store.has(&file));
    }

    #[test]
    fn a_wrong_hash_and_a_full_disk_are_reported_and_leave_nothing_to_serve() {
        let (_dir, store, file) = store();
        let huge = ProfileFile { bytes: u64::MAX / 2, ..file.clone() };
        for (file, error) in [(&file, "wrong SHA-256"), (&huge, "the disk is full")] {
            assert!(store.receive(file, 0, io::repeat(0)).is_err());
            let status = store.status(String::new(), [file].into_iter()).of(file);
            assert!(status.error.as_ref().is_some_and(|found| found.starts_with(error)), "{status:?}");
            assert!(!status.ready && status.bytes == 0 && !store.has(file));
        }
    }
}
