//! The change history on disk: append-only files for each document, with the changes compacted out of the database.
//!
//! They are read only on demand, and none of their content is held in memory. Retention deletes whole files when the
//! history is too large or too old. docs/storage.md describes the format.

use std::collections::BTreeMap;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use flate2::Compression;
use flate2::read::DeflateDecoder;
use flate2::write::DeflateEncoder;

use super::StoredRecord;
use super::dir::{self, Make};

/// The directory of the files, in the state directory.
pub(super) const DIRECTORY: &str = "history";
/// The file name suffix, which follows the document and an increasing sequence number.
const ENDING: &str = ".log";
/// The suffix of an empty marker file, which records that changes of a document were evicted. The name begins with the
/// document and the sequence number of the loss.
const EVICTED_SUFFIX: &str = ".gave-way";
/// The size at which a file is rotated.
const FILE_BYTES: u64 = 1 << 20;
/// Length and checksum of a block.
const HEAD_BYTES: usize = 4 + 4;
/// How well blocks are deflated. Higher levels take much longer, and a third of a change is hashes anyway.
const LEVEL: Compression = Compression::new(2);
/// Maximum size of an unpacked block in bytes.
const BLOCK_BYTES_MAX: u64 = 1 << 30;

/// The retention limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HistoryLimits {
    /// Bytes of all files.
    pub bytes: u64,
    /// The age of the latest block of a file.
    pub age: Duration,
}

impl Default for HistoryLimits {
    fn default() -> Self {
        Self { bytes: 256 << 20, age: Duration::from_secs(400 * 86_400) }
    }
}

/// The history files of this member.
#[derive(Debug)]
pub struct History {
    dir: PathBuf,
    limits: HistoryLimits,
    /// The number of each document's last file, and its size after the last block of this run.
    written: BTreeMap<u8, (u64, u64)>,
    /// How often each document has lost changes, as far as this run knows.
    losses: BTreeMap<u8, u64>,
    /// Reused, because allocating it takes longer than compressing a block.
    encoder: Option<DeflateEncoder<Vec<u8>>>,
}

/// One file of the history.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct HistoryFile {
    shard: u8,
    number: u64,
    path: PathBuf,
}

impl History {
    /// Returns the history in a state directory. Its directory is created with the first block.
    pub fn in_state_dir(state_dir: &Path, limits: HistoryLimits) -> Self {
        Self {
            dir: state_dir.join(DIRECTORY),
            limits,
            written: BTreeMap::new(),
            losses: BTreeMap::new(),
            encoder: None,
        }
    }

    /// Appends a block for a document, and returns once it is on disk.
    ///
    /// # Errors
    /// When the disk is full or fails. The block may have been written in part, and is ignored then.
    pub fn append(&mut self, shard: u8, block: &[u8]) -> io::Result<()> {
        let encoder = self.encoder.get_or_insert_with(|| DeflateEncoder::new(vec![0; HEAD_BYTES], LEVEL));
        encoder.write_all(block)?;
        let mut frame = encoder.reset(vec![0; HEAD_BYTES])?;
        let length = u32::try_from(frame.len() - HEAD_BYTES).map_err(io::Error::other)?;
        let sum = crc32c::crc32c(&frame[HEAD_BYTES..]);
        frame[..4].copy_from_slice(&length.to_be_bytes());
        frame[4..HEAD_BYTES].copy_from_slice(&sum.to_be_bytes());

        let (number, is_new) = self.next_file(shard)?;
        let mut file = dir::open_private(&self.path_of(shard, number), Make::IfMissing)?;
        let end = file.seek(SeekFrom::End(0))?;
        file.write_all(&frame)?;
        file.sync_data()?;
        self.written.insert(shard, (number, end + frame.len() as u64));
        if is_new {
            dir::sync_dir(&self.dir)?;
            let mut others = self.files()?;
            others.retain(|file| (file.shard, file.number) != (shard, number));
            self.drop_old(others);
        }
        Ok(())
    }

    /// Returns the number of the file that gets the next block of a document, and whether that file is new.
    fn next_file(&self, shard: u8) -> io::Result<(u64, bool)> {
        if let Some(&(number, bytes)) = self.written.get(&shard)
            && bytes < FILE_BYTES
            && self.path_of(shard, number).metadata().is_ok_and(|found| found.len() == bytes)
        {
            return Ok((number, false));
        }
        dir::make_dir(&self.dir, rustix::process::geteuid().as_raw())?;
        let Some(last) = self.files()?.into_iter().rfind(|file| file.shard == shard) else { return Ok((1, true)) };
        // A crash may have truncated the last block, which would make any appended blocks unreadable.
        let has_room = last.path.metadata()?.len() < FILE_BYTES && is_whole(&last.path)?;
        Ok(if has_room { (last.number, false) } else { (last.number + 1, true) })
    }

    fn path_of(&self, shard: u8, number: u64) -> PathBuf {
        self.dir.join(format!("{shard:02}-{number:08}{ENDING}"))
    }

    /// Returns the blocks in a document's next file after the one with a number, the oldest first, and that file's
    /// number if it is not the last.
    ///
    /// # Errors
    /// When the file cannot be read.
    pub fn read(&self, shard: u8, after: u64) -> io::Result<(Vec<Vec<u8>>, Option<u64>)> {
        let mut files = self.files()?.into_iter().filter(|file| file.shard == shard && file.number > after);
        let Some(HistoryFile { number, path, .. }) = files.next() else { return Ok((Vec::new(), None)) };
        let bytes = match std::fs::read(path) {
            // Retention has just deleted the file.
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            bytes => bytes?,
        };
        let blocks = frames(&bytes).0.into_iter().filter_map(unpack).collect();
        Ok((blocks, files.next().map(|_| number)))
    }

    /// Returns how many bytes the history takes on disk.
    pub fn bytes(&self) -> u64 {
        let files = self.files().unwrap_or_default();
        files.iter().map(|file| file.path.metadata().map_or(0, |found| found.len())).sum()
    }

    /// Returns the files, by document and number.
    fn files(&self) -> io::Result<Vec<HistoryFile>> {
        let file = |name: String| {
            let (shard, number) = numbers_in(&name, ENDING)?;
            Some(HistoryFile { shard, number, path: self.dir.join(name) })
        };
        let mut files: Vec<_> = self.names()?.into_iter().filter_map(file).collect();
        files.sort();
        Ok(files)
    }

    fn names(&self) -> io::Result<Vec<String>> {
        let entries = match std::fs::read_dir(&self.dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries?,
        };
        let names: io::Result<Vec<_>> = entries.map(|entry| Ok(entry?.file_name())).collect();
        Ok(names?.into_iter().filter_map(|name| name.into_string().ok()).collect())
    }

    /// Returns the documents whose changes were evicted, each with the sequence number of its last loss.
    ///
    /// # Errors
    /// When the directory cannot be read.
    pub fn lost(&self) -> io::Result<BTreeMap<u8, u64>> {
        let mut lost = BTreeMap::new();
        for (shard, number) in self.names()?.iter().filter_map(|name| numbers_in(name, EVICTED_SUFFIX)) {
            let last = lost.entry(shard).or_default();
            *last = number.max(*last);
        }
        Ok(lost)
    }

    /// Forgets the gaps that other members have filled, now that all they sent is stored. Later gaps stay.
    pub(super) fn forget_losses(&self, stored: &[StoredRecord]) {
        for record in stored {
            if let StoredRecord::PastMended { shard, loss } = record {
                // If the marker cannot be removed, the history is merely backfilled again.
                let _ = std::fs::remove_file(self.mark_of(*shard, *loss));
            }
        }
    }

    /// Records on disk that history of a document was evicted. Only the first such marker needs disk space.
    pub fn note_loss(&mut self, shard: u8) {
        let on_disk = self.lost().unwrap_or_default().get(&shard).copied();
        let number = on_disk.max(self.losses.get(&shard).copied()).unwrap_or_default() + 1;
        let mark = self.mark_of(shard, number);
        let noted = match on_disk {
            Some(last) => std::fs::rename(self.mark_of(shard, last), mark),
            None => dir::make_dir(&self.dir, rustix::process::geteuid().as_raw())
                .and_then(|()| dir::open_private(&mark, Make::IfMissing))
                .map_err(io::Error::from)
                .and_then(|_| Ok(dir::sync_dir(&self.dir)?)),
        };
        if let Err(error) = noted {
            tracing::warn!(%error, "changes are missing from the history, and the disk is too full to record the gap");
        }
        self.losses.insert(shard, number);
    }

    fn mark_of(&self, shard: u8, number: u64) -> PathBuf {
        self.dir.join(format!("{shard:02}-{number:08}{EVICTED_SUFFIX}"))
    }

    /// Deletes the oldest changes to free this many bytes on the disk. Returns false if there are not enough.
    pub fn give_way(&mut self, mut missing: u64) -> bool {
        if missing == 0 {
            return true;
        }
        for AgedFile { shard, bytes, path, .. } in by_age(self.files().unwrap_or_default()) {
            if missing == 0 {
                break;
            }
            // A crash after this point merely causes an unnecessary backfill.
            self.note_loss(shard);
            if std::fs::remove_file(path).is_ok() {
                missing = missing.saturating_sub(bytes);
            }
        }
        missing == 0
    }

    /// Deletes the oldest files that exceed the size or age limit. A failed deletion is retried next time.
    fn drop_old(&self, files: Vec<HistoryFile>) {
        let aged = by_age(files);
        let mut total: u64 = aged.iter().map(|file| file.bytes).sum();
        for AgedFile { written, bytes, path, .. } in aged {
            let is_old = written.elapsed().is_ok_and(|age| age > self.limits.age);
            if total + FILE_BYTES <= self.limits.bytes && !is_old {
                break;
            }
            let _ = std::fs::remove_file(&path);
            total -= bytes;
        }
    }
}

/// Returns the document and the number in the name of a file with that ending.
fn numbers_in(name: &str, ending: &str) -> Option<(u8, u64)> {
    let (shard, number) = name.strip_suffix(ending)?.split_once('-')?;
    Some((shard.parse().ok()?, number.parse().ok()?))
}

/// When a file was last written, and its size.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct AgedFile {
    written: SystemTime,
    bytes: u64,
    path: PathBuf,
    shard: u8,
}

/// Returns the files that are there, the oldest first.
fn by_age(files: Vec<HistoryFile>) -> Vec<AgedFile> {
    let aged = files.into_iter().filter_map(|HistoryFile { shard, path, .. }| {
        let found = path.metadata().ok()?;
        let written = found.modified().unwrap_or_else(|_| SystemTime::now());
        Some(AgedFile { written, bytes: found.len(), path, shard })
    });
    let mut aged: Vec<_> = aged.collect();
    aged.sort_unstable();
    aged
}

/// Splits the content of a file into blocks, which are still packed. Returns whether nothing follows the last one.
fn frames(mut bytes: &[u8]) -> (Vec<&[u8]>, bool) {
    let mut frames = Vec::new();
    while let Some((head, rest)) = bytes.split_at_checked(HEAD_BYTES) {
        let (length, sum) = head.split_at(4);
        let length = length.try_into().map_or(0, u32::from_be_bytes);
        let Some((frame, rest)) = usize::try_from(length).ok().and_then(|length| rest.split_at_checked(length)) else {
            break;
        };
        if crc32c::crc32c(frame).to_be_bytes() != sum {
            break;
        }
        frames.push(frame);
        bytes = rest;
    }
    (frames, bytes.is_empty())
}

fn is_whole(path: &Path) -> io::Result<bool> {
    Ok(frames(&std::fs::read(path)?).1)
}

fn unpack(frame: &[u8]) -> Option<Vec<u8>> {
    let mut block = Vec::new();
    DeflateDecoder::new(frame).take(BLOCK_BYTES_MAX).read_to_end(&mut block).ok()?;
    Some(block)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn noise(seed: u64, bytes: usize) -> Vec<u8> {
        let mut state = seed | 1;
        let mut next = || {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (state >> 56) as u8
        };
        (0..bytes).map(|_| next()).collect()
    }

    fn all(history: &History, shard: u8) -> Vec<Vec<u8>> {
        let (mut all, mut last) = history.read(shard, 0).expect("readable");
        while let Some(number) = last {
            let (more, next) = history.read(shard, number).expect("readable");
            all.extend(more);
            last = next;
        }
        all
    }

    #[test]
    fn history_blocks_are_readable_by_document_after_a_torn_write() {
        let dir = tempfile::tempdir().expect("writable");
        let open = || History::in_state_dir(dir.path(), HistoryLimits::default());
        assert_eq!(all(&open(), 7), [[0_u8; 0]; 0]);
        open().append(7, b"first").expect("written");
        open().append(8, b"other").expect("written");
        let file = dir.path().join(DIRECTORY).join("07-00000001.log");
        let whole = std::fs::read(&file).expect("readable");
        std::fs::write(&file, [&whole[..], &whole[..whole.len() - 1]].concat()).expect("cut");
        let mut history = open();
        history.append(7, b"second").expect("written");
        history.append(7, b"third").expect("written");
        assert_eq!(all(&open(), 7), [&b"first"[..], b"second", b"third"]);
        assert_eq!(all(&open(), 8), [b"other"]);
        assert_eq!(std::fs::read_dir(dir.path().join(DIRECTORY)).expect("there").count(), 3);
    }

    #[test]
    fn the_oldest_files_are_deleted_beyond_the_size_limit() {
        let dir = tempfile::tempdir().expect("writable");
        let limits = HistoryLimits { bytes: 4 * FILE_BYTES, ..HistoryLimits::default() };
        let mut history = History::in_state_dir(dir.path(), limits);
        for number in 0..16 {
            history.append(number % 2, &noise(number.into(), 700_000)).expect("written");
        }
        assert!((2 * FILE_BYTES..=limits.bytes + FILE_BYTES).contains(&history.bytes()), "{}", history.bytes());
        for shard in [0, 1] {
            let blocks = all(&history, shard);
            assert_eq!(blocks.last(), Some(&noise(14 + u64::from(shard), 700_000)), "the latest is there");
            assert!(blocks.len() < 8);
        }
        let lost = |history: &History| history.lost().expect("readable").into_iter().collect::<Vec<_>>();
        assert_eq!(lost(&history), [], "nobody else has what is too old");
        let before = history.bytes();
        assert!(history.give_way(0) && history.bytes() == before);
        assert!(history.give_way(1) && history.bytes() < before, "the oldest gives way");
        let noted = lost(&history);
        assert_eq!(noted.len(), 1);
        assert_eq!(all(&history, 1).last(), Some(&noise(15, 700_000)));
        assert!(!history.give_way(u64::MAX), "there is not that much");
        let all = lost(&History::in_state_dir(dir.path(), limits));
        assert_eq!(all.iter().map(|(shard, _)| *shard).collect::<Vec<_>>(), [0, 1], "the disk says whose");
        let repair = |lost: &[(u8, u64)]| {
            let repaired = lost.iter().map(|(shard, loss)| StoredRecord::PastMended { shard: *shard, loss: *loss });
            history.forget_losses(&repaired.collect::<Vec<_>>());
        };
        repair(&noted);
        assert_eq!(lost(&history), all, "there was a later loss");
        repair(&all);
        assert_eq!(lost(&history), []);
        history.note_loss(0);
        assert!(lost(&history)[0] > all[0], "nobody takes it for one that was repaired");
    }
}
