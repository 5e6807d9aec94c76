//! A directory of append-only files with a checksum for each record. The history and the audit log are stored so.
//!
//! The checksums of `DIR/FILE` are in `checksums/DIR/FILE`, so they also show that a file was truncated or deleted.
//! They are written after their records are durable, and are not synced. A record without a checksum, after a crash or
//! from an earlier release, is judged by its own format.
//!
//! Whoever changes a file holds the lock of its directory. Readers need it only to confirm damage.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;

use crate::dir::{self, Make};

/// The directory of the checksums, in the state directory.
pub(crate) const CHECKSUMS: &str = "checksums";
/// The offset, length and CRC32C of a record, and the CRC32C of these three.
const ENTRY_BYTES: usize = 16;
/// The name under which a file is rewritten.
const TEMPORARY: &str = "rewritten.new";
const SECTOR_BYTES: usize = 4_096;

/// How to read records that have no checksum.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RecordFormat {
    /// Returns the length of the first record; none if it is incomplete.
    pub(crate) length: fn(&[u8]) -> Option<usize>,
    pub(crate) is_valid: fn(&[u8]) -> bool,
}

/// The files of one directory.
#[derive(Clone, Debug)]
pub(crate) struct RecordFiles {
    pub(crate) dir: PathBuf,
    checksums: PathBuf,
    format: RecordFormat,
}

/// The verified content of a file.
#[derive(Debug, Default)]
pub(crate) struct Content {
    bytes: Vec<u8>,
    intact: Vec<Range<usize>>,
    /// Whether records that were once durable are changed or missing.
    pub(crate) is_damaged: bool,
    /// Whether a crash has left an incomplete record at the end.
    is_torn: bool,
    lacks_checksums: bool,
}

/// Changes whenever a program writes or replaces a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Stamp {
    inode: u64,
    bytes: u64,
    changed: (i64, i64),
}

/// The lock of a directory, until it is dropped.
pub(crate) struct Lock(File);

/// A file that is open for appending.
#[derive(Debug)]
pub(crate) struct Appender {
    path: PathBuf,
    file: File,
    /// None if the disk had no room for it.
    checksums: Option<File>,
    pub(crate) bytes: u64,
}

impl RecordFiles {
    pub(crate) fn new(state_dir: &Path, name: &str, format: RecordFormat) -> Self {
        Self { dir: state_dir.join(name), checksums: state_dir.join(CHECKSUMS).join(name), format }
    }

    /// Waits for the lock of the directory, which is created if necessary.
    pub(crate) fn lock(&self) -> io::Result<Lock> {
        let dir = File::open(&self.dir).or_else(|_| make_dir(&self.dir).and_then(|()| File::open(&self.dir)))?;
        rustix::io::retry_on_intr(|| flock(&dir, FlockOperation::LockExclusive))?;
        Ok(Lock(dir))
    }

    /// Returns the names of the files, including the lost ones.
    pub(crate) fn names(&self) -> io::Result<BTreeSet<String>> {
        let mut names = BTreeSet::new();
        for dir in [&self.dir, &self.checksums] {
            let entries = match fs::read_dir(dir) {
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                entries => entries?,
            };
            for entry in entries {
                names.extend(entry?.file_name().into_string());
            }
        }
        Ok(names)
    }

    pub(crate) fn size(&self, name: &str) -> u64 {
        self.dir.join(name).metadata().map_or(0, |found| found.len())
    }

    /// Returns none for a missing file.
    pub(crate) fn stamp(&self, name: &str) -> Option<Stamp> {
        let found = self.dir.join(name).metadata().ok()?;
        Some(Stamp { inode: found.ino(), bytes: found.len(), changed: (found.ctime(), found.ctime_nsec()) })
    }

    /// Reads a file. Without the lock, a concurrent rewrite may look like damage.
    pub(crate) fn read(&self, name: &str) -> io::Result<Content> {
        // The checksums are read first, because they are written last.
        let entries = read_readable(&self.checksums.join(name))?;
        let mut content = Content { bytes: read_readable(&self.dir.join(name))?, ..Content::default() };
        let mut end = 0;
        for (range, checksum) in entries.as_chunks().0.iter().filter_map(decode_entry) {
            if range.start < end {
                continue;
            }
            let is_complete = content.add_unchecked(end..range.start, self.format);
            let is_intact = content.bytes.get(range.clone()).is_some_and(|record| crc32c::crc32c(record) == checksum);
            content.is_damaged |= !is_complete || !is_intact;
            end = range.end;
            if is_intact {
                content.intact.push(range);
            }
        }
        content.is_torn = !content.add_unchecked(end..content.bytes.len(), self.format);
        Ok(content)
    }

    /// Reads a file, removes its damaged records, and adds missing checksums. `note_damage` must record the loss
    /// durably, because the file no longer shows it afterwards.
    pub(crate) fn read_and_repair(
        &self,
        name: &str,
        note_damage: impl FnOnce() -> io::Result<()>,
    ) -> io::Result<Content> {
        let content = self.read(name)?;
        if !content.is_damaged && !content.lacks_checksums {
            return Ok(content);
        }
        let lock = self.lock()?;
        let content = self.read(name)?;
        if content.is_damaged {
            let file = self.dir.join(name);
            tracing::warn!(file = %file.display(), "records are damaged or missing");
            // The intact records stay readable even on a full disk.
            if let Err(error) = note_damage().and_then(|()| self.rewrite(&lock, name, &content.records())) {
                tracing::warn!(%error, file = %file.display(), "cannot remove the damaged records");
            }
        } else if content.lacks_checksums {
            // If this fails, the next read tries again.
            let _ = self.store_checksums(name, &content);
        }
        Ok(content)
    }

    fn store_checksums(&self, name: &str, content: &Content) -> io::Result<()> {
        // A process that was killed may have left records that are not durable.
        dir::sync_data(&File::open(self.dir.join(name))?)?;
        let entries = encode_entries(0, &content.records());
        let checksums = self.open_checksums(name)?;
        checksums.write_all_at(&entries, 0)?;
        checksums.set_len(entries.len() as u64)
    }

    fn open_checksums(&self, name: &str) -> io::Result<File> {
        let open = || dir::open_private(&self.checksums.join(name), Make::IfMissing).map_err(io::Error::from);
        open().or_else(|_| make_dir(&self.checksums).and_then(|()| open()))
    }

    /// Opens or creates a file. An existing one must be [appendable](Content::is_appendable).
    pub(crate) fn appender(&self, _: &Lock, name: &str) -> io::Result<Appender> {
        let path = self.dir.join(name);
        let file = dir::open_private(&path, Make::IfMissing)?;
        let bytes = file.metadata()?.len();
        if bytes == 0 {
            make_dir(&self.dir)?;
            dir::sync_dir(&self.dir)?;
        }
        Ok(Appender { path, file, checksums: self.open_checksums(name).ok(), bytes })
    }

    /// Replaces the records of a file atomically. It keeps its modification time, by which files are evicted.
    pub(crate) fn rewrite(&self, _: &Lock, name: &str, records: &[impl AsRef<[u8]>]) -> io::Result<()> {
        let path = self.dir.join(name);
        let temporary = self.dir.join(TEMPORARY);
        dir::remove(&temporary)?;
        let mut file = dir::open_private(&temporary, Make::New)?;
        file.write_all(&concatenate(records)).inspect_err(|_| drop(dir::remove(&temporary)))?;
        if let Ok(modified) = path.metadata().and_then(|old| old.modified()) {
            file.set_modified(modified)?;
        }
        dir::sync_data(&file)?;
        self.remove_checksums(name)?;
        fs::rename(temporary, path)?;
        dir::sync_dir(&self.dir)?;
        self.open_checksums(name)?.write_all(&encode_entries(0, records))
    }

    /// Deletes a file on purpose, so that it does not count as lost.
    pub(crate) fn remove(&self, _: &Lock, name: &str) -> io::Result<()> {
        self.remove_checksums(name)?;
        Ok(dir::remove(&self.dir.join(name))?)
    }

    fn remove_checksums(&self, name: &str) -> io::Result<()> {
        match fs::remove_file(self.checksums.join(name)) {
            Ok(()) => Ok(dir::sync_dir(&self.checksums)?),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            Err(error) => Err(error),
        }
    }
}

impl Content {
    /// Returns the intact records, in the order in which they were written.
    pub(crate) fn records(&self) -> Vec<&[u8]> {
        self.intact.iter().map(|range| &self.bytes[range.clone()]).collect()
    }

    pub(crate) const fn size(&self) -> u64 {
        self.bytes.len() as u64
    }

    pub(crate) const fn is_appendable(&self) -> bool {
        !self.is_damaged && !self.is_torn
    }

    /// Adds the records in a range without checksums. Returns whether it ends with a complete record.
    fn add_unchecked(&mut self, mut range: Range<usize>, format: RecordFormat) -> bool {
        range.end = range.end.min(self.bytes.len());
        while !range.is_empty() {
            let Some(length) = (format.length)(&self.bytes[range.clone()]) else { return false };
            let record = range.start..range.start + length;
            range.start = record.end;
            self.lacks_checksums = true;
            if (format.is_valid)(&self.bytes[record.clone()]) {
                self.intact.push(record);
            } else {
                self.is_damaged = true;
            }
        }
        true
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        // Closing is not enough while a child process that is being started shares the descriptor.
        let _ = flock(&self.0, FlockOperation::Unlock);
    }
}

impl Appender {
    /// Returns whether the file was neither replaced, renamed, deleted nor truncated since the last append.
    pub(crate) fn is_current(&self) -> bool {
        let (Ok(open), Ok(named)) = (self.file.metadata(), self.path.metadata()) else { return false };
        open.ino() == named.ino() && open.len() == self.bytes
    }

    /// Appends records, and returns once they are on disk.
    pub(crate) fn append(&mut self, _: &Lock, records: &[impl AsRef<[u8]>]) -> io::Result<()> {
        let bytes = concatenate(records);
        self.file.write_all_at(&bytes, self.bytes)?;
        dir::sync_data(&self.file)?;
        if let Some(checksums) = &self.checksums
            && let Ok(found) = checksums.metadata()
        {
            // The records are valid without checksums, which a later read adds.
            let end = found.len() - found.len() % ENTRY_BYTES as u64;
            let _ = checksums.write_all_at(&encode_entries(self.bytes, records), end);
        }
        self.bytes += bytes.len() as u64;
        Ok(())
    }
}

fn make_dir(path: &Path) -> io::Result<()> {
    Ok(dir::make_dir(path, rustix::process::geteuid().as_raw())?)
}

fn concatenate(records: &[impl AsRef<[u8]>]) -> Vec<u8> {
    records.iter().map(AsRef::as_ref).collect::<Vec<&[u8]>>().concat()
}

/// Reads a file, with zeros in place of bad sectors. A missing file is empty.
fn read_readable(path: &Path) -> io::Result<Vec<u8>> {
    match fs::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) if Errno::from_io_error(&error) == Some(Errno::IO) => {}
        result => return result,
    }
    let file = File::open(path)?;
    let mut bytes = vec![0; usize::try_from(file.metadata()?.len()).map_err(io::Error::other)?];
    for (offset, sector) in (0..).step_by(SECTOR_BYTES).zip(bytes.chunks_mut(SECTOR_BYTES)) {
        let _ = file.read_exact_at(sector, offset);
    }
    Ok(bytes)
}

/// Encodes the checksums of consecutive records. Files are rotated long before 4 GiB.
fn encode_entries(mut offset: u64, records: &[impl AsRef<[u8]>]) -> Vec<u8> {
    let mut entries = Vec::with_capacity(records.len() * ENTRY_BYTES);
    for record in records.iter().map(AsRef::as_ref) {
        let fields = [offset as u32, record.len() as u32, crc32c::crc32c(record)].map(u32::to_be_bytes);
        entries.extend_from_slice(fields.as_flattened());
        entries.extend_from_slice(&crc32c::crc32c(fields.as_flattened()).to_be_bytes());
        offset += record.len() as u64;
    }
    entries
}

/// Returns the position and the checksum of a record; none if the entry itself is damaged.
fn decode_entry(entry: &[u8; ENTRY_BYTES]) -> Option<(Range<usize>, u32)> {
    let field = |at: usize| u32::from_be_bytes([entry[at], entry[at + 1], entry[at + 2], entry[at + 3]]);
    let offset = field(0) as usize;
    (crc32c::crc32c(&entry[..12]) == field(12)).then(|| (offset..offset + field(4) as usize, field(8)))
}
