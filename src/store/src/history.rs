//! The change history on disk: append-only files for each document, with the changes compacted out of the database.
//!
//! They are read only on demand, and none of their content is held in memory. The writer deletes whole files when the
//! history is too large. Only the daemon knows when changes may be deleted by their age. docs/storage.md describes the
//! format.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

use super::dir::{self, Make};
use super::record_files::{Content, Lock, RecordFiles, RecordFormat};
use super::{DamageReport, StoredRecord};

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
const FORMAT: RecordFormat = RecordFormat { length: frame_length, is_valid: has_valid_checksum };
/// The report of damage that has not been repaired, in the state directory.
pub(super) const DAMAGE_REPORT: &str = "history.damaged";

/// The highest number of a loss that this process has seen. The writer and the readers all record losses, and a new one
/// must not get the number of one that was repaired.
static LAST_LOSS: AtomicU64 = AtomicU64::new(0);

/// The retention limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HistoryLimits {
    /// Bytes of all files.
    pub bytes: u64,
    /// The default retention period. The history does not apply it by itself, because the local clock may be wrong.
    pub age: Duration,
}

impl Default for HistoryLimits {
    fn default() -> Self {
        Self { bytes: 256 << 20, age: Duration::from_hours(400 * 24) }
    }
}

/// The history files of this member.
#[derive(Debug)]
pub struct History {
    store: RecordFiles,
    damage: DamageReport,
    limits: HistoryLimits,
    /// The number of each document's last file, and its size after the last block of this run.
    written: BTreeMap<u8, (u64, u64)>,
}

/// One file of the history.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct HistoryFile {
    shard: u8,
    number: u64,
    name: String,
}

impl History {
    /// Returns the history in a state directory. Its directory is created with the first block.
    pub fn in_state_dir(state_dir: &Path, limits: HistoryLimits) -> Self {
        Self {
            store: RecordFiles::new(state_dir, DIRECTORY, FORMAT),
            damage: DamageReport { path: state_dir.join(DAMAGE_REPORT) },
            limits,
            written: BTreeMap::new(),
        }
    }

    /// Appends a block for a document, and returns once it is on disk.
    ///
    /// # Errors
    /// When the disk is full or fails. The block may have been written in part, and is ignored then.
    pub fn append(&mut self, shard: u8, block: &[u8]) -> io::Result<()> {
        let frame = frame_of(block)?;
        let lock = self.store.lock()?;
        let (number, is_new) = self.next_file(shard)?;
        let mut appender = self.store.appender(&lock, &file_name(shard, number))?;
        appender.append(&lock, &[frame])?;
        self.written.insert(shard, (number, appender.bytes));
        if is_new {
            let mut others = self.files()?;
            others.retain(|file| (file.shard, file.number) != (shard, number));
            self.evict(&lock, others);
        }
        Ok(())
    }

    /// Returns the number of the file that gets the next block of a document, and whether that file is new.
    fn next_file(&self, shard: u8) -> io::Result<(u64, bool)> {
        if let Some(&(number, bytes)) = self.written.get(&shard)
            && bytes < FILE_BYTES
            && self.store.size(&file_name(shard, number)) == bytes
        {
            return Ok((number, false));
        }
        let Some(last) = self.files()?.into_iter().rfind(|file| file.shard == shard) else { return Ok((1, true)) };
        // A crash may have truncated the last block, which would make any appended blocks unreadable.
        let has_room = self.store.size(&last.name) < FILE_BYTES && self.store.read(&last.name)?.is_appendable();
        Ok(if has_room { (last.number, false) } else { (last.number + 1, true) })
    }

    /// Returns the blocks in a document's next file after the one with a number, the oldest first, and that file's
    /// number if it is not the last. Damaged blocks are left out, and recorded as a loss.
    ///
    /// # Errors
    /// When the file cannot be read.
    pub fn read(&self, shard: u8, after: u64) -> io::Result<(Vec<Vec<u8>>, Option<u64>)> {
        let mut files = self.files()?.into_iter().filter(|file| file.shard == shard && file.number > after);
        let Some(file) = files.next() else { return Ok((Vec::new(), None)) };
        Ok((self.blocks(&file)?, files.next().map(|_| file.number)))
    }

    fn read_and_repair(&self, file: &HistoryFile) -> io::Result<Content> {
        self.store.read_and_repair(&file.name, || {
            self.mark_loss(file.shard)?;
            self.damage.add(&format!("{DIRECTORY}/{}", file.name))
        })
    }

    /// Returns how many bytes the history takes on disk.
    pub fn bytes(&self) -> u64 {
        let files = self.files().unwrap_or_default();
        files.iter().map(|file| self.store.size(&file.name)).sum()
    }

    /// Returns the documents whose changes were evicted or damaged, each with the sequence number of its last loss.
    ///
    /// # Errors
    /// When the directory cannot be read.
    pub fn lost(&self) -> io::Result<BTreeMap<u8, u64>> {
        let mut lost = BTreeMap::new();
        for (shard, number) in self.store.names()?.iter().filter_map(|name| numbers_in(name, EVICTED_SUFFIX)) {
            let last = lost.entry(shard).or_default();
            *last = number.max(*last);
            LAST_LOSS.fetch_max(number, Ordering::Relaxed);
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
        if let Err(error) = self.store.lock().and_then(|_lock| self.mark_loss(shard)) {
            tracing::warn!(%error, "changes are missing from the history, and the disk is too full to record the gap");
        }
    }

    /// Creates or renumbers the marker of a document. The caller holds the lock.
    fn mark_loss(&self, shard: u8) -> io::Result<()> {
        let on_disk = self.lost()?.get(&shard).copied();
        let mark = self.mark_of(shard, LAST_LOSS.fetch_add(1, Ordering::Relaxed) + 1);
        // The rename fails if the earlier loss has just been repaired.
        if on_disk.is_some_and(|last| std::fs::rename(self.mark_of(shard, last), &mark).is_ok()) {
            return Ok(());
        }
        dir::open_private(&mark, Make::IfMissing)?;
        Ok(dir::sync_dir(&self.store.dir)?)
    }

    fn mark_of(&self, shard: u8, number: u64) -> PathBuf {
        self.store.dir.join(format!("{shard:02}-{number:08}{EVICTED_SUFFIX}"))
    }

    /// Deletes the oldest changes to free this many bytes on the disk. Returns false if there are not enough.
    pub fn give_way(&mut self, mut missing: u64) -> bool {
        if missing == 0 {
            return true;
        }
        for AgedFile { shard, bytes, name, .. } in by_age(&self.store.dir, self.files().unwrap_or_default()) {
            if missing == 0 {
                break;
            }
            // A crash after this point merely causes an unnecessary backfill.
            self.note_loss(shard);
            if self.store.lock().and_then(|lock| self.store.remove(&lock, &name)).is_ok() {
                missing = missing.saturating_sub(bytes);
            }
        }
        missing == 0
    }

    /// Deletes the oldest files that exceed the size limit. A failed deletion is retried next time.
    fn evict(&self, lock: &Lock, files: Vec<HistoryFile>) {
        let aged = by_age(&self.store.dir, files);
        let mut total: u64 = aged.iter().map(|file| file.bytes).sum();
        for AgedFile { bytes, name, .. } in aged {
            if total + FILE_BYTES <= self.limits.bytes {
                break;
            }
            let _ = self.store.remove(lock, &name);
            total -= bytes;
        }
    }
}

/// The daemon's maintenance.
impl History {
    /// Returns the files, by document and number.
    pub fn files(&self) -> io::Result<Vec<HistoryFile>> {
        let file = |name: String| {
            let (shard, number) = numbers_in(&name, ENDING)?;
            Some(HistoryFile { shard, number, name })
        };
        let mut files: Vec<_> = self.store.names()?.into_iter().filter_map(file).collect();
        files.sort();
        Ok(files)
    }

    /// Returns whether no loss is recorded for a document, and all of its files can be opened.
    pub fn is_whole(&self, shard: u8) -> bool {
        let can_open = |file: &HistoryFile| std::fs::File::open(self.store.dir.join(&file.name)).is_ok();
        self.lost().is_ok_and(|lost| !lost.contains_key(&shard))
            && self.files().is_ok_and(|files| files.iter().filter(|file| file.shard == shard).all(can_open))
    }

    /// Returns the open losses of the documents whose files a damage report names.
    pub fn losses_in(&self, report: &str) -> io::Result<BTreeMap<u8, u64>> {
        let files = report.lines().filter_map(|line| numbers_in(line.rsplit('/').next()?, ENDING));
        let shards: Vec<_> = files.map(|(shard, _)| shard).collect();
        let mut lost = self.lost()?;
        lost.retain(|shard, _| shards.contains(shard));
        Ok(lost)
    }

    /// Verifies a file, and records damage as a loss. Returns how many bytes it has read.
    pub fn verify(&self, file: &HistoryFile) -> io::Result<u64> {
        Ok(self.read_and_repair(file)?.size())
    }

    /// Returns the intact blocks of a file.
    pub fn blocks(&self, file: &HistoryFile) -> io::Result<Vec<Vec<u8>>> {
        Ok(self.read_and_repair(file)?.records().into_iter().map(|frame| frame[HEAD_BYTES..].to_vec()).collect())
    }

    /// Replaces the blocks of a file for which `shorten` returns another one. An empty block is deleted.
    pub fn prune(&self, file: &HistoryFile, shorten: impl Fn(&[u8]) -> Option<Vec<u8>>) -> io::Result<()> {
        let content = self.read_and_repair(file)?;
        let before = content.records();
        let mut frames = Vec::new();
        for frame in &before {
            match shorten(&frame[HEAD_BYTES..]) {
                None => frames.push(frame.to_vec()),
                Some(block) if block.is_empty() => {}
                Some(block) => frames.push(frame_of(&block)?),
            }
        }
        if frames == before {
            return Ok(());
        }
        // Writes wait for the lock, so it is taken only now.
        let lock = self.store.lock()?;
        let current = self.store.read(&file.name)?;
        match current.records().strip_prefix(&before[..]) {
            Some(appended) if !current.is_damaged => frames.extend(appended.iter().map(|frame| frame.to_vec())),
            _ => return Err(io::Error::other(format!("{DIRECTORY}/{} has changed meanwhile", file.name))),
        }
        if frames.is_empty() {
            self.store.remove(&lock, &file.name)
        } else {
            self.store.rewrite(&lock, &file.name, &frames)
        }
    }

    /// Returns the report of damage that has not been repaired.
    pub fn damage(&self) -> DamageReport {
        self.damage.clone()
    }
}

fn file_name(shard: u8, number: u64) -> String {
    format!("{shard:02}-{number:08}{ENDING}")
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
    name: String,
    shard: u8,
}

/// Returns the files that are there, the oldest first.
fn by_age(dir: &Path, files: Vec<HistoryFile>) -> Vec<AgedFile> {
    let aged = files.into_iter().filter_map(|HistoryFile { shard, name, .. }| {
        let found = dir.join(&name).metadata().ok()?;
        let written = found.modified().unwrap_or_else(|_| SystemTime::now());
        Some(AgedFile { written, bytes: found.len(), name, shard })
    });
    let mut aged: Vec<_> = aged.collect();
    aged.sort_unstable();
    aged
}

/// Returns the length of the first block with its header. A crash may have left a part of one, or zeros.
fn frame_length(bytes: &[u8]) -> Option<usize> {
    let length = u32::from_be_bytes(*bytes.first_chunk()?) as usize;
    (length > 0 && HEAD_BYTES + length <= bytes.len()).then_some(HEAD_BYTES + length)
}

fn has_valid_checksum(frame: &[u8]) -> bool {
    crc32c::crc32c(&frame[HEAD_BYTES..]).to_be_bytes() == frame[4..HEAD_BYTES]
}

/// Returns a block after its length and checksum.
fn frame_of(block: &[u8]) -> io::Result<Vec<u8>> {
    let length = u32::try_from(block.len()).map_err(io::Error::other)?;
    Ok([&length.to_be_bytes()[..], &crc32c::crc32c(block).to_be_bytes(), block].concat())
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
    fn pruning_is_no_loss_but_a_damaged_block_is_one_and_hides_no_other() {
        let dir = tempfile::tempdir().expect("writable");
        let open = || History::in_state_dir(dir.path(), HistoryLimits::default());
        let (mut writer, reader) = (open(), open());
        for block in ["old", "old first", "second"] {
            writer.append(7, block.as_bytes()).expect("written");
        }
        let file = reader.files().expect("readable").remove(0);
        reader.prune(&file, |block| block.strip_prefix(b"old").map(<[u8]>::to_vec)).expect("writable");
        writer.append(7, b"third").expect("written");
        assert_eq!(all(&reader, 7), [&b" first"[..], b"second", b"third"]);
        assert!(reader.lost().expect("readable").is_empty() && reader.damage().read().is_none());

        let path = dir.path().join(DIRECTORY).join(file.name);
        let mut bytes = std::fs::read(&path).expect("readable");
        bytes[0] ^= 1;
        std::fs::write(&path, bytes).expect("writable");
        assert_eq!(all(&reader, 7), [&b"second"[..], b"third"]);
        assert!(reader.lost().expect("readable").contains_key(&7) && reader.damage().read().is_some());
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
