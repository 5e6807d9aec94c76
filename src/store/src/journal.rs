//! The write-ahead log (journal): the groups of records committed since the database was last synced.
//!
//! Syncing the database writes pages all over its file. A group is therefore appended to the journal, which takes one
//! sync of contiguous bytes. A checkpoint moves many groups to the database in one transaction: when the journal is
//! full, when the store is idle, and at shutdown. After a crash, the journal is replayed when the database is opened.
//! docs/storage.md describes the format.

use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::Arc;

use aws_lc_rs::rand::{SecureRandom, SystemRandom};
use redb::StorageBackend;
use rustix::fs::{Advice, fadvise};

use super::backend::{DiskFile, Fault, Watched};
use super::dir::{self, DirError, Make};
use super::format::Operation;

/// The name of the journal in the state directory.
pub(super) const JOURNAL_FILE: &str = "collective.journal";
/// Bytes of the journal. All are written when it is created, so that a later sync changes nothing but data.
const JOURNAL_BYTES: usize = 4 << 20;
/// The maximum size of the groups that are not checkpointed yet. They are also held in memory.
const GROUPS_BYTES_MAX: usize = 1 << 20;
/// Frames begin at a multiple of this. So a write that is cut short never damages a group that was stored before.
const PAGE_BYTES: usize = 4_096;
/// File, round, number, length and checksum of a frame.
const HEAD_BYTES: usize = 8 + 8 + 4 + 4 + 4;
/// The first bytes of the file, which name its format.
const MAGIC: &[u8; 8] = b"journal1";

/// Identifies the journal file and round whose frames must be replayed into a database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Mark {
    /// The random number of the file.
    file: u64,
    /// Each sync of the database begins a new round, with frames from the start of the file.
    round: u64,
}

impl Mark {
    pub(super) fn to_bytes(self) -> [u8; 16] {
        let mut bytes = [0; 16];
        bytes[..8].copy_from_slice(&self.file.to_be_bytes());
        bytes[8..].copy_from_slice(&self.round.to_be_bytes());
        bytes
    }

    pub(super) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (file, round) = bytes.split_first_chunk()?;
        Some(Self { file: u64::from_be_bytes(*file), round: u64::from_be_bytes(round.try_into().ok()?) })
    }
}

/// Where the journal of a database is kept.
pub(super) trait Place: Send {
    /// Returns the number of bytes for a new journal.
    fn bytes(&self) -> usize {
        JOURNAL_BYTES
    }

    /// Opens the journal; returns `None` if there is none.
    ///
    /// # Errors
    /// When it exists but cannot be opened.
    fn open(&self) -> io::Result<Option<Box<dyn StorageBackend>>>;

    /// Replaces the journal by a new one with this content.
    ///
    /// # Errors
    /// When there is no room for it, or the disk fails.
    fn create(&self, content: &[u8]) -> io::Result<Box<dyn StorageBackend>>;
}

/// A state directory.
#[derive(Debug)]
pub(super) struct Directory(pub(super) PathBuf);

impl Place for Directory {
    fn open(&self) -> io::Result<Option<Box<dyn StorageBackend>>> {
        let file = dir::open_existing(&self.0.join(JOURNAL_FILE)).map_err(io::Error::other)?;
        let Some(file) = file else { return Ok(None) };
        // Readahead would cache it in large folios; see `create`.
        let _ = fadvise(&file, 0, None, Advice::Random);
        Ok(Some(Box::new(DiskFile(file))))
    }

    fn create(&self, content: &[u8]) -> io::Result<Box<dyn StorageBackend>> {
        let path = self.0.join(JOURNAL_FILE);
        let new = path.with_extension("journal.new");
        let made = (|| {
            dir::remove(&new)?;
            let file = dir::open_private(&new, Make::New)?;
            // One large write would be cached in large folios, which makes each later sync of a page take longer.
            let written = content.chunks(PAGE_BYTES).try_for_each(|page| (&file).write_all(page));
            let written = written.and_then(|()| dir::sync_all(&file));
            written.and_then(|()| std::fs::rename(&new, &path)).map_err(|error| DirError::io(&path, error))?;
            dir::sync_dir(&self.0)?;
            Ok(file)
        })();
        match made {
            Ok(file) => Ok(Box::new(DiskFile(file))),
            Err(error) => {
                let _ = dir::remove(&new);
                Err(io::Error::other::<DirError>(error))
            }
        }
    }
}

/// The journal of an open database.
pub(super) struct Journal {
    storage: Watched,
    bytes: usize,
    mark: Mark,
    /// How many frames this round has, and the bytes of their groups.
    frames: u32,
    groups_bytes: usize,
    /// Where the next frame begins.
    end: usize,
}

impl Journal {
    /// Opens the journal, or creates one. It takes no groups before the next round.
    ///
    /// # Errors
    /// When there is no room for a new one, or the disk fails.
    pub(super) fn open(place: &dyn Place) -> io::Result<Self> {
        if let Some(storage) = place.open()? {
            let content = read(&*storage)?;
            if let Some(file) = file_of(&content)
                && content.len() == place.bytes()
            {
                // The database may be an older copy. Frames of later rounds must never be replayed into it.
                let round = Frames::of(&content, file).map(|frame| frame.round).max().unwrap_or_default();
                return Ok(Self::at(storage, content.len(), Mark { file, round }));
            }
        }
        let mut number = [0; 8];
        SystemRandom::new()
            .fill(&mut number)
            .map_err(|_| io::Error::other("the system's random number generator failed"))?;
        let mut content = vec![0; place.bytes()];
        content[..16].copy_from_slice(&[*MAGIC, number].concat());
        let sum = crc32c::crc32c(&content[..16]);
        content[16..20].copy_from_slice(&sum.to_be_bytes());
        let mark = Mark { file: u64::from_be_bytes(number), round: 0 };
        Ok(Self::at(place.create(&content)?, content.len(), mark))
    }

    fn at(inner: Box<dyn StorageBackend>, bytes: usize, mark: Mark) -> Self {
        let storage = Watched { inner, health: Arc::default() };
        Self { storage, bytes, mark, frames: 0, groups_bytes: 0, end: bytes }
    }

    /// Returns the mark of the next round.
    pub(super) const fn next_round(&self) -> Mark {
        Mark { file: self.mark.file, round: self.mark.round + 1 }
    }

    /// Begins the next round. The database must have its mark already, and all groups of this round.
    pub(super) const fn begin_next_round(&mut self) {
        self.mark = self.next_round();
        (self.frames, self.groups_bytes) = (0, 0);
        self.end = PAGE_BYTES;
    }

    /// Returns whether a group fits into the rest of this round.
    pub(super) fn has_room(&self, operations: &[Operation]) -> bool {
        let bytes = operations.iter().map(encoded_bytes).sum::<usize>();
        self.end + HEAD_BYTES + bytes <= self.bytes && self.groups_bytes + bytes <= GROUPS_BYTES_MAX
    }

    /// Appends a group and syncs it.
    ///
    /// # Errors
    /// Returns the fault. The group is then not stored, except possibly after a failed sync.
    pub(super) fn append(&mut self, operations: &[Operation]) -> Result<(), Fault> {
        let frame = self.next_frame(operations);
        let written = self.storage.write(self.end as u64, &frame).and_then(|()| self.storage.sync_data());
        written.map_err(|error| self.storage.health.fault().unwrap_or_else(|| Fault::Io(error.to_string())))?;
        self.frames += 1;
        self.groups_bytes += operations.iter().map(encoded_bytes).sum::<usize>();
        self.end += frame.len();

        self.seal();
        Ok(())
    }

    /// Writes an empty frame after the last one, so that damage to that one is not taken for a torn write. The next
    /// group overwrites it. It needs no sync to survive a killed process, and only a power failure can lose it.
    fn seal(&self) {
        if self.end < self.bytes {
            // The group is stored, and the next one reports a failed disk.
            let _ = self.storage.write(self.end as u64, &self.next_frame(&[]));
        }
    }

    /// Encodes the frame that follows the last one, in whole pages.
    fn next_frame(&self, operations: &[Operation]) -> Vec<u8> {
        let bytes: usize = operations.iter().map(encoded_bytes).sum();
        let padded_bytes = (HEAD_BYTES + bytes).next_multiple_of(PAGE_BYTES);
        let mut frame = Vec::with_capacity(padded_bytes);
        frame.resize(HEAD_BYTES, 0);
        operations.iter().for_each(|operation| encode(operation, &mut frame));
        frame[..16].copy_from_slice(&self.mark.to_bytes());
        frame[16..20].copy_from_slice(&(self.frames + 1).to_be_bytes());
        frame[20..24].copy_from_slice(&u32::try_from(bytes).unwrap_or(u32::MAX).to_be_bytes());
        let sum = checksum(&frame);
        frame[24..28].copy_from_slice(&sum.to_be_bytes());
        frame.resize(padded_bytes, 0);
        frame
    }
}

/// Returns the operations to replay into a database with this mark, or a description of the journal's damage.
///
/// # Errors
/// When the disk fails.
pub(super) fn lacking(place: &dyn Place, mark: Mark) -> io::Result<Result<Vec<Operation>, &'static str>> {
    let Some(storage) = place.open()? else { return Ok(Err("is missing")) };
    let content = read(&*storage)?;
    // The file gets its name only when it has its full length, which no later write changes, not even a torn one.
    if content.len() != place.bytes() {
        return Ok(Err("has the wrong length"));
    }
    if file_of(&content) != Some(mark.file) {
        return Ok(Err("belongs to another database or is damaged"));
    }
    let (mut operations, mut next) = (Vec::new(), 1);
    for frame in Frames::of(&content, mark.file).filter(|frame| frame.round >= mark.round) {
        if frame.round > mark.round {
            return Ok(Err("is newer than the database"));
        }
        // A crash can only tear the last frame. A gap before other frames means that committed groups were lost.
        if frame.number != next {
            return Ok(Err("is damaged"));
        }
        let Some(group) = decode(frame.payload) else { return Ok(Err("has entries of an unknown type")) };
        operations.extend(group);
        next += 1;
    }
    Ok(Ok(operations))
}

/// Returns what the latest round of a journal stored, whatever database it belongs to.
///
/// # Errors
/// When the disk fails.
pub(super) fn latest(storage: &dyn StorageBackend) -> io::Result<Vec<Operation>> {
    let content = read(storage)?;
    let Some(file) = file_of(&content) else { return Ok(Vec::new()) };
    let round = Frames::of(&content, file).map(|frame| frame.round).max();
    let frames = Frames::of(&content, file).filter(|frame| Some(frame.round) == round);
    Ok(frames.filter_map(|frame| decode(frame.payload)).flatten().collect())
}

fn read(storage: &dyn StorageBackend) -> io::Result<Vec<u8>> {
    let mut content = vec![0; usize::try_from(storage.len()?).map_err(io::Error::other)?.min(4 * JOURNAL_BYTES)];
    storage.read(0, &mut content)?;
    Ok(content)
}

/// Returns the random number of a journal; none if it is damaged.
fn file_of(content: &[u8]) -> Option<u64> {
    let (head, rest) = content.split_at_checked(16)?;
    let is_intact = head.starts_with(MAGIC) && rest.starts_with(&crc32c::crc32c(head).to_be_bytes());
    is_intact.then(|| u64::from_be_bytes(head[8..].try_into().unwrap_or_default()))
}

/// One group in the journal.
#[derive(Clone, Copy, Debug)]
struct Frame<'a> {
    round: u64,
    number: u32,
    payload: &'a [u8],
}

/// The intact frames of a journal, in file order.
struct Frames<'a> {
    rest: &'a [u8],
    file: u64,
}

impl<'a> Frames<'a> {
    fn of(content: &'a [u8], file: u64) -> Self {
        Self { rest: content.get(PAGE_BYTES..).unwrap_or_default(), file }
    }

    /// Reads the frame at the beginning of the rest.
    fn first(&self) -> Option<Frame<'a>> {
        let (head, rest) = self.rest.split_at_checked(HEAD_BYTES)?;
        let mark = Mark::from_bytes(&head[..16]).filter(|mark| mark.file == self.file)?;
        let number = |at: usize| head[at..at + 4].try_into().map(u32::from_be_bytes).ok();
        let payload = rest.get(..usize::try_from(number(20)?).ok()?)?;
        let is_intact = number(24)? == checksum(&self.rest[..HEAD_BYTES + payload.len()]);
        is_intact.then_some(Frame { round: mark.round, number: number(16)?, payload })
    }
}

impl<'a> Iterator for Frames<'a> {
    type Item = Frame<'a>;

    fn next(&mut self) -> Option<Frame<'a>> {
        while !self.rest.is_empty() {
            let frame = self.first();
            let bytes = frame.map_or(0, |frame| HEAD_BYTES + frame.payload.len()).next_multiple_of(PAGE_BYTES);
            self.rest = self.rest.get(bytes.max(PAGE_BYTES)..).unwrap_or_default();
            if frame.is_some() {
                return frame;
            }
        }
        None
    }
}

/// Returns the CRC32C of a frame without its checksum.
fn checksum(frame: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&frame[..HEAD_BYTES - 4]), &frame[HEAD_BYTES..])
}

const PUT: u8 = 1;
const DELETE: u8 = 2;
const DELETE_RANGE: u8 = 3;

/// Returns the kind of an operation and its one or two byte strings.
fn parts(operation: &Operation) -> (u8, &[u8], Option<&[u8]>) {
    match operation {
        Operation::Put { key, value } => (PUT, key, Some(value)),
        Operation::Delete { key } => (DELETE, key, None),
        Operation::DeleteRange { first, last } => (DELETE_RANGE, first, Some(last)),
    }
}

fn encoded_bytes(operation: &Operation) -> usize {
    let (_, first, second) = parts(operation);
    1 + 4 + first.len() + second.map_or(0, |second| 4 + second.len())
}

fn encode(operation: &Operation, out: &mut Vec<u8>) {
    let (kind, first, second) = parts(operation);
    out.push(kind);
    for part in [first].into_iter().chain(second) {
        out.extend_from_slice(&u32::try_from(part.len()).unwrap_or(u32::MAX).to_be_bytes());
        out.extend_from_slice(part);
    }
}

/// Decodes the payload of a frame; returns none if a later version wrote it.
fn decode(mut rest: &[u8]) -> Option<Vec<Operation>> {
    let mut operations = Vec::new();
    while let Some((kind, after)) = rest.split_first() {
        rest = after;
        let mut part = || {
            let (length, after) = rest.split_first_chunk()?;
            let (part, after) = after.split_at_checked(usize::try_from(u32::from_be_bytes(*length)).ok()?)?;
            rest = after;
            Some(part.to_vec())
        };
        operations.push(match *kind {
            PUT => Operation::Put { key: part()?, value: part()? },
            DELETE => Operation::Delete { key: part()? },
            DELETE_RANGE => Operation::DeleteRange { first: part()?, last: part()? },
            _ => return None,
        });
    }
    Some(operations)
}
