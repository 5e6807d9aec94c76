//! Salvages the readable records of a corrupt database, for when there is no backup and no other member has the data.
//!
//! redb rejects a file with one bad page, but each of our records has its own checksum, so the file is read anyway.
//! Each document's records are read from both ends up to the damage, and records with a wrong checksum are skipped.
//!
//! After a crash, redb would also repair the file first, which fails on the same bad page. A reader that runs alongside
//! a writer needs no repair, so the file is opened as if another process were writing to it.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Bound;
use std::path::{Path, PathBuf};

use redb::{
    BackendError, Builder, ConcurrencyMode, DatabaseError, ReadOnlyDatabase, ReadableDatabase, ReadableTable,
    StorageBackend,
};

use super::backend::{REDB_MAGIC, disk};
use super::format::Operation;
use super::journal::{self, JOURNAL_FILE};
use super::metadata_copy::{MetadataCopy, Records};
use super::redb::{RECORDS, RedbStore, caught};
use super::set_aside::{journal_of, set_aside};
use super::{DATABASE_FILE, Loaded, StoreError, format};

/// The readable records of a damaged database.
#[derive(Debug)]
pub struct Remains {
    path: PathBuf,
    records: Records,
}

impl Remains {
    /// Reads what is left of the database in a state directory, without changing anything.
    ///
    /// # Errors
    /// [`StoreError::Damaged`] when neither the database nor the copy of its small records can be read.
    pub fn read(dir: &Path) -> Result<Self, StoreError> {
        let path = dir.join(DATABASE_FILE);
        let copy = MetadataCopy::read(dir)?;
        let mut records = match read_database(&path) {
            Ok(records) => records,
            // The member keeps its place in the collective, and the journal or a non-voter may have the documents.
            Err(_) if copy.is_some() => Records::new(),
            Err(reason) => return Err(StoreError::Damaged { path, reason, known: None }),
        };
        add_journaled_changes(&mut records, &dir.join(JOURNAL_FILE));
        // The second copy has the latest small records, whatever happened to those in the database.
        if let Some(copy) = copy {
            records.retain(|key, _| !format::is_small(key));
            records.extend(copy.records().clone());
        }
        Ok(Self { path, records })
    }

    /// Reads what is left of a damaged database that was set aside, and of its journal. That may be nothing.
    pub fn read_aside(database: &Path) -> Loaded {
        let mut records = read_database(database).unwrap_or_default();
        add_journaled_changes(&mut records, &journal_of(database));
        Self { path: database.to_owned(), records }.load()
    }

    /// Decodes the records.
    pub fn load(&self) -> Loaded {
        let mut loaded = Loaded::default();
        for (key, value) in &self.records {
            let _ = format::absorb(&mut loaded, key, value);
        }
        loaded
    }

    /// Drops changes of these documents that follow a lost change.
    pub fn drop_orphans(&mut self, shards: &BTreeSet<u8>) {
        let loaded = self.load();
        let mut next: BTreeMap<_, u64> = BTreeMap::new();
        for change in loaded.changes.iter().filter(|change| shards.contains(&change.shard)) {
            let has_snapshot = loaded.snapshots.contains_key(&(change.shard, change.generation));
            let line = (change.shard, change.generation, change.actor);
            let due = next.entry(line).or_insert(if has_snapshot { change.seq } else { 1 });
            if *due == change.seq {
                *due += 1;
            } else {
                self.records.remove(&format::change_key(change.shard, change.generation, &change.actor, change.seq));
            }
        }
    }

    /// Drops the changes of these documents, and their snapshots, too, if `whole` is set.
    pub fn drop_documents(&mut self, shards: &BTreeSet<u8>, whole: bool) {
        self.records.retain(|key, _| !format::is_of_document(key, shards, whole));
    }

    /// Creates a new database from the records, and returns where the damaged one is kept.
    ///
    /// # Errors
    /// The system's error. The damaged database is then still in its place or kept beside it.
    pub fn store(self) -> Result<PathBuf, StoreError> {
        let aside = set_aside(&self.path)?;
        RedbStore::create(&self.path, self.records)?;
        Ok(aside)
    }
}

/// Reads as much of a database as possible.
///
/// # Errors
/// Returns the reason if nothing can be read.
fn read_database(path: &Path) -> Result<Records, String> {
    // The pages that the last commit replaced are still in the file. They fill gaps in the documents, but must not
    // restore small records that were deleted.
    match (read_commit(path, Commit::Before), read_commit(path, Commit::Last)) {
        (before, Ok(last)) => {
            let mut records = before.unwrap_or_default();
            records.retain(|key, _| !format::is_small(key));
            records.extend(last);
            Ok(records)
        }
        (Ok(before), Err(_)) => Ok(before),
        (Err(_), Err(reason)) => Err(reason),
    }
}

/// Adds the latest changes, which may be in the journal only. Nothing else is taken from there, because the database
/// may have a later record.
fn add_journaled_changes(records: &mut Records, journal: &Path) {
    let operations = disk(journal)().and_then(|file| journal::latest(&*file));
    for operation in operations.unwrap_or_default() {
        if let Operation::Put { key, value } = operation
            && format::is_change(&key)
        {
            records.entry(key).or_insert(value);
        }
    }
}

/// Reads as much of a commit as possible.
///
/// # Errors
/// Returns the reason if nothing can be read.
fn read_commit(path: &Path, commit: Commit) -> Result<Records, String> {
    let database = match caught(|| open(path, commit)) {
        Ok(opened) => opened.map_err(|error| format!("is damaged: {error}"))?,
        Err(panic) => return Err(format!("is damaged: {panic}")),
    };
    let mut records = Records::new();
    for (first, end) in format::sections() {
        read_section(&database, &first, &end, false, &mut records);
        read_section(&database, &first, &end, true, &mut records);
    }
    Ok(records)
}

/// Reads records from one end up to the first unreadable one. Keys must stay in order: a damaged page may lead
/// anywhere.
fn read_section(database: &ReadOnlyDatabase, first: &[u8], end: &[u8], is_backwards: bool, records: &mut Records) {
    let _ = caught(|| -> Result<(), redb::Error> {
        let table = database.begin_read()?.open_table(RECORDS)?;
        let mut range = table.range(first..end)?;
        let mut last: Option<Vec<u8>> = None;
        while let Some(entry) = if is_backwards { range.next_back() } else { range.next() } {
            let (key, value) = entry?;
            let (key, value) = (key.value().to_vec(), value.value());
            let goes_on = last.as_ref().is_none_or(|last| if is_backwards { key < *last } else { key > *last });
            if !goes_on {
                break;
            }
            let mut alone = Loaded::default();
            if format::absorb(&mut alone, &key, value).is_ok() && alone.damaged.is_empty() {
                records.insert(key.clone(), value.to_vec());
            }
            last = Some(key);
        }
        Ok(())
    });
}

/// Selects one of the two commits that a database keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Commit {
    Last,
    Before,
}

/// Opens a database as it is, without the repair after a crash.
fn open(path: &Path, commit: Commit) -> Result<ReadOnlyDatabase, DatabaseError> {
    let backend = AsItIs { file: disk(path)()?, commit };
    Builder::new().set_concurrency_mode(ConcurrencyMode::SingleWriter).open_read_only_with_backend(backend)
}

/// The offset of the flags in a redb database.
const FLAGS_AT: u64 = 9;
/// The flag that shows which of the two commits is the last one.
const SECOND_IS_LAST: u8 = 1;
/// The flag of a database that was not closed.
const WAS_OPEN: u8 = 2;

/// A file that is only read. Nobody else uses it, because its directory is locked.
#[derive(Debug)]
struct AsItIs {
    file: Box<dyn StorageBackend>,
    commit: Commit,
}

impl StorageBackend for AsItIs {
    fn len(&self) -> Result<u64, BackendError> {
        self.file.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.file.read(offset, out)?;

        // redb rejects a file whose magic number is damaged, although that tells nothing about the records.
        let magic = usize::try_from(offset).ok().and_then(|at| REDB_MAGIC.get(at..)).unwrap_or_default();
        out.iter_mut().zip(magic).for_each(|(byte, right)| *byte = *right);

        let flags = FLAGS_AT.checked_sub(offset).and_then(|at| usize::try_from(at).ok()).and_then(|at| out.get_mut(at));
        if let Some(flags) = flags {
            *flags &= !WAS_OPEN;
            if self.commit == Commit::Before {
                *flags ^= SECOND_IS_LAST;
            }
        }
        Ok(())
    }

    fn set_len(&self, _: u64) -> Result<(), BackendError> {
        Err(BackendError::Io(io::ErrorKind::ReadOnlyFilesystem.into()))
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        Ok(())
    }

    fn write(&self, _: u64, _: &[u8]) -> Result<(), BackendError> {
        Err(BackendError::Io(io::ErrorKind::ReadOnlyFilesystem.into()))
    }

    fn try_lock_range(&self, _: Bound<u64>, _: Bound<u64>) -> Result<bool, BackendError> {
        Ok(true)
    }

    fn try_lock_shared_range(&self, _: Bound<u64>, _: Bound<u64>) -> Result<bool, BackendError> {
        Ok(true)
    }

    fn lock_range(&self, _: Bound<u64>, _: Bound<u64>) -> Result<(), BackendError> {
        Ok(())
    }

    fn lock_shared_range(&self, _: Bound<u64>, _: Bound<u64>) -> Result<(), BackendError> {
        Ok(())
    }

    fn unlock_range(&self, _: Bound<u64>, _: Bound<u64>) -> Result<(), BackendError> {
        Ok(())
    }

    fn query_lock_range(&self, _: Bound<u64>, _: Bound<u64>) -> Result<bool, BackendError> {
        Ok(false)
    }
}
