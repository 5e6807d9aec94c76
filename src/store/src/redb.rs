//! The on-disk store: one redb database, verified whenever it is opened, with a write-ahead journal in front of it.

mod opening;

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use redb::{Builder, CompactionMode, Database, ReadableDatabase, ReadableTable, TableDefinition, TableError};

use super::backend::{BackendFactory, Fault, Health, Watched};
use super::format::{self, Content, Kind, Operation};
use super::history::{self, History};
use super::journal::{self, Journal, Mark, Place};
use super::metadata_copy::MetadataCopy;
use super::{Loaded, REFILLING, Store, StoreError, StoredRecord};

/// The name of the database in the state directory.
pub const DATABASE_FILE: &str = "collective.redb";

/// All records are in one table, so that one commit changes one tree.
pub(super) const RECORDS: TableDefinition<&[u8], &[u8]> = TableDefinition::new("records");
/// The [`Mark`] of the journal, under [`MARK_KEY`]. Earlier releases know no other table, and leave it alone.
const JOURNAL: TableDefinition<&[u8], &[u8]> = TableDefinition::new("journal");
const MARK_KEY: &[u8] = b"mark";
/// Bytes of pages that redb keeps in memory. The daemon holds what it has read, so the cache only speeds up writes.
const CACHE_BYTES: usize = 4 << 20;

/// Bytes of disk space that documents must leave free.
const SPARE_BYTES: u64 = 512 * 1024;
/// Bytes of disk space that the history must leave free.
const HISTORY_SPARE_BYTES: u64 = 8 << 20;
/// Bytes of disk space that must be free to use the journal. Until the database is synced, it reuses no space.
const JOURNAL_SPARE_BYTES: u64 = 32 << 20;
/// After how many groups a store begins a journal. A command that stores one or two needs none.
const JOURNAL_AFTER: u32 = 3;
/// A smaller file is not shrunk.
const SHRINK_BYTES_MIN: u64 = 4 << 20;

/// The handling of a database that cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnDamage {
    /// Renames the file and starts from the second copy of the small records. This is only for a member that can
    /// recover its documents from others.
    SetAside,
    /// Leaves everything as it is and fails. A single member never starts with half a database.
    Refuse,
    /// Starts with an empty database, because the previous one was set aside on purpose.
    Begin,
}

/// An opened store.
#[derive(Debug)]
pub struct Opened {
    /// The store.
    pub store: RedbStore,
    /// Whether there was no database before.
    pub created: bool,
    /// Where a damaged database was moved. Its documents are lost, but the small records are not.
    pub set_aside: Option<PathBuf>,
    /// Messages for the administrator, each with the next step.
    pub notices: Vec<String>,
}

impl Opened {
    /// Returns a new database, without any notices.
    const fn new(store: RedbStore) -> Self {
        Self { store, created: true, set_aside: None, notices: Vec::new() }
    }
}

/// A store in one redb database.
#[derive(derive_more::Debug)]
#[debug("RedbStore({path:?})")]
pub struct RedbStore {
    path: PathBuf,
    backends: BackendFactory,
    state: State,
    /// Where a journal may be kept.
    place: Option<Box<dyn Place>>,
    /// The journal, once this run has begun to use it.
    journal: Option<Journal>,
    /// The journaled operations that the next checkpoint adds to the database.
    unsynced: Vec<Operation>,
    /// The number of groups stored since the database was opened.
    groups: u32,
    /// Whether the latest group is only in the last frame of the journal or the last commit of the database. After a
    /// crash, damage to either would look like a torn write.
    is_checkpoint_due: bool,
    /// The kind of content that the file version declares.
    content: Content,
    /// The second copy of the small records, for a database in a state directory.
    metadata_copy: Option<MetadataCopy>,
    /// The history files, for a database in a state directory.
    history: Option<History>,
    /// Whether changes may have freed space in the file since it was last checked.
    may_shrink: bool,
}

/// The effect that a sync of the database has on its journal.
#[derive(Clone, Copy, Debug)]
enum Round {
    /// The journal is not affected.
    Same,
    /// A new round begins. Frames with this mark must be replayed after a crash.
    Begins(Mark),
    /// The database is complete without the journal.
    Ends,
}

enum State {
    Open(Database, Arc<Health>),
    /// A write found no free space. redb accepts no more writes until the file is opened again.
    Closed,
    /// The disk failed, for this reason.
    Failed(String),
}

impl RedbStore {
    /// Opens a database on any storage; `path` only names it in errors. An empty storage becomes a new database.
    ///
    /// # Errors
    /// As [`RedbStore::open`], but nothing is set aside.
    pub fn on_backend(path: &Path, backends: BackendFactory) -> Result<Self, StoreError> {
        Self::on_backends(path, backends, None)
    }

    /// Opens a database and its journal on any storage.
    pub(super) fn on_backends(
        path: &Path,
        backends: BackendFactory,
        place: Option<Box<dyn Place>>,
    ) -> Result<Self, StoreError> {
        let mut store = Self::closed(path, backends, place);
        store.reopen()?;
        if store.file_version()?.is_none() {
            store.write_file_version()?;
        }
        Ok(store)
    }

    fn closed(path: &Path, backends: BackendFactory, place: Option<Box<dyn Place>>) -> Self {
        Self {
            path: path.to_owned(),
            backends,
            state: State::Closed,
            place,
            journal: None,
            unsynced: Vec::new(),
            groups: 0,
            is_checkpoint_due: false,
            content: Content::default(),
            metadata_copy: None,
            history: None,
            may_shrink: true,
        }
    }

    /// Opens the database if it is closed, verifies all of it, and replays the journal.
    fn reopen(&mut self) -> Result<(), StoreError> {
        match &self.state {
            State::Open(..) => return Ok(()),
            State::Failed(reason) => return Err(self.fatal(reason.clone())),
            State::Closed => {}
        }
        let inner = (self.backends)().map_err(|error| unopened(&self.path, &error))?;
        let health = Arc::new(Health::default());
        let backend = Watched { inner, health: Arc::clone(&health) };
        let opened = caught(|| {
            // Without this check, redb trusts damaged pages if the last run ended well, and may panic on them.
            Builder::new().set_cache_size(CACHE_BYTES).set_check_integrity_on_open(true).create_with_backend(backend)
        });
        let path = self.path.clone();
        match opened {
            Ok(Ok(database)) => {
                self.state = State::Open(database, health);
                // The journal entries of this run are also in memory, so they need no replay.
                if self.journal.is_some() { Ok(()) } else { self.replay().inspect_err(|_| self.close()) }
            }
            Ok(Err(error)) => match health.fault() {
                Some(Fault::Full(reason)) => Err(StoreError::Full { path, reason }),
                Some(Fault::Io(reason)) => Err(StoreError::Unopened { path, reason }),
                Some(Fault::Sync(reason)) => Err(self.fail(format!("sync: {reason}"))),
                None => Err(self.damaged(format!("is damaged: {error}"))),
            },
            Err(panic) => Err(self.damaged(format!("is damaged: {panic}"))),
        }
    }

    /// Replays the journal. Afterwards, the database is complete without it.
    fn replay(&mut self) -> Result<(), StoreError> {
        self.content = Content::default();
        let Some(version) = self.file_version()? else { return Ok(()) };
        let kind = Kind::of(version);
        self.content = kind.content;
        if !kind.has_journal {
            return Ok(());
        }
        let lost = |why| format!("is missing its latest records, because {} {why}", journal::JOURNAL_FILE);
        let (Some(mark), Some(place)) = (self.mark()?, &self.place) else {
            return Err(self.damaged(lost("is unknown")));
        };
        match journal::lacking(&**place, mark) {
            Ok(Ok(operations)) => self.transact(&operations, Round::Ends),
            Ok(Err(why)) => Err(self.damaged(lost(why))),
            Err(error) => Err(unopened(&self.path.with_file_name(journal::JOURNAL_FILE), &error)),
        }
    }

    /// Reads the mark of the journal that this database used last.
    fn mark(&mut self) -> Result<Option<Mark>, StoreError> {
        self.read(|database| match database.begin_read()?.open_table(JOURNAL) {
            Err(TableError::TableDoesNotExist(_)) => Ok(None),
            table => Ok(table?.get(MARK_KEY)?.and_then(|value| Mark::from_bytes(value.value()))),
        })
    }

    /// Reads the version of the file; returns `None` if it has none.
    fn file_version(&mut self) -> Result<Option<u32>, StoreError> {
        let read = self.read(|database| {
            let transaction = database.begin_read()?;
            let table = match transaction.open_table(RECORDS) {
                Err(TableError::TableDoesNotExist(_)) => return Ok(None),
                table => table?,
            };
            Ok(table.get(format::FILE_VERSION_KEY)?.map(|value| format::read_file_version(value.value())))
        })?;
        match read {
            None => Ok(None),
            Some(Err(reason)) => Err(self.damaged(format!("is damaged: cannot read its format version: {reason}"))),
            Some(Ok(found)) if found > format::FILE_VERSION_MAX => Err(self.newer(found, format::FILE_VERSION_MAX)),
            Some(Ok(found)) => Ok(Some(found)),
        }
    }

    fn write_file_version(&mut self) -> Result<(), StoreError> {
        let put = Operation::Put { key: format::FILE_VERSION_KEY.to_vec(), value: format::file_version() };
        self.perform(&[put])
    }

    /// Reads from the database. If something cannot be read, that is damage, unless the disk failed.
    fn read<T>(&mut self, read: impl FnOnce(&Database) -> Result<T, redb::Error>) -> Result<T, StoreError> {
        self.reopen()?;
        let State::Open(database, health) = &self.state else { return Err(self.fatal("it is closed".to_owned())) };
        let fault = match caught(|| read(database)) {
            Ok(Ok(value)) => return Ok(value),
            Ok(Err(error)) => match health.fault() {
                Some(Fault::Io(reason) | Fault::Sync(reason) | Fault::Full(reason)) => return Err(self.fail(reason)),
                None => error.to_string(),
            },
            Err(panic) => panic,
        };
        Err(self.damaged(format!("is damaged: {fault}")))
    }

    fn newer(&self, found: u32, known: u32) -> StoreError {
        StoreError::NewerVersion { path: self.path.clone(), found, known }
    }

    fn damaged(&self, reason: String) -> StoreError {
        StoreError::Damaged { path: self.path.clone(), reason, known: None }
    }

    /// Refuses documents that would fill the disk. The member must still be able to store Paxos promises and to
    /// restart.
    fn leave_spare_room(&self, operations: &[Operation], free: Option<u64>) -> Result<(), StoreError> {
        let documents: usize = operations.iter().filter(|operation| !operation.is_small()).map(Operation::bytes).sum();
        let needed = documents as u64 + SPARE_BYTES;
        match free.filter(|free| documents > 0 && *free < needed) {
            Some(free) => {
                let reason = format!("{} needed, {} free", megabytes(needed), megabytes(free));
                Err(StoreError::Full { path: self.path.clone(), reason })
            }
            None => Ok(()),
        }
    }

    /// Returns whether a group is written to the journal, rather than committed directly to the database.
    fn uses_journal(&mut self, operations: &[Operation], free: Option<u64>) -> bool {
        self.groups = self.groups.saturating_add(1);
        // An earlier release must refuse the file before it would replay such a group.
        if operations.iter().any(format::begins_format_2) {
            return false;
        }
        if self.groups <= JOURNAL_AFTER || free.is_some_and(|free| free < JOURNAL_SPARE_BYTES) {
            return false;
        }
        if let (None, Some(place)) = (&self.journal, &self.place) {
            // Without room for a journal, the store does without one.
            self.journal = Journal::open(&**place).ok();
            self.place = self.place.take_if(|_| self.journal.is_some());
        }
        self.journal.as_ref().is_some_and(|journal| journal.has_room(operations))
    }

    /// Appends a group to the journal. The caller adds it to the operations for the next checkpoint.
    fn append(&mut self, operations: &[Operation]) -> Result<(), StoreError> {
        let fault = self.journal.as_mut().and_then(|journal| journal.append(operations).err());
        fault.map_or(Ok(()), |fault| Err(self.on_fault(fault)))
    }

    /// Makes a checkpoint: commits the journaled operations and a new group, and syncs the database.
    fn perform(&mut self, operations: &[Operation]) -> Result<(), StoreError> {
        self.reopen()?;
        let round = self.journal.as_ref().map_or(Round::Same, |journal| Round::Begins(journal.next_round()));
        self.transact(operations, round)?;
        self.unsynced = Vec::new();
        self.journal.iter_mut().for_each(Journal::begin_next_round);
        Ok(())
    }

    /// Writes the journaled operations and a new group in one transaction, and classifies any failure.
    fn transact(&mut self, operations: &[Operation], round: Round) -> Result<(), StoreError> {
        let State::Open(database, health) = &self.state else { return Err(self.fatal("it is closed".to_owned())) };
        let all = || self.unsynced.iter().chain(operations);
        let content = all().fold(self.content, Content::after);
        let version = match round {
            Round::Same if content == self.content => None,
            round => Some(Kind { content, has_journal: matches!(round, Round::Begins(_)) }.version()),
        };
        let error = match caught(|| transact(database, all(), round, version)) {
            Ok(Ok(())) => {
                self.content = content;
                return Ok(());
            }
            Ok(Err(error)) => error.to_string(),
            Err(panic) => panic,
        };
        match health.fault() {
            Some(fault) => {
                // Nothing of the transaction is reachable on disk. Reopening continues from the last commit.
                self.close();
                Err(self.on_fault(fault))
            }
            None => Err(self.fail(error)),
        }
    }

    /// Returns the error for a fault while writing. After any but a full disk, the store refuses everything.
    fn on_fault(&mut self, fault: Fault) -> StoreError {
        match fault {
            Fault::Full(reason) => StoreError::Full { path: self.path.clone(), reason },
            Fault::Sync(reason) => self.fail(format!("sync: {reason}")),
            Fault::Io(reason) => self.fail(reason),
        }
    }

    /// Stores any value under any key, as damage or another version would.
    #[cfg(test)]
    pub(super) fn write_raw(&mut self, key: &[u8], value: &[u8]) -> Result<(), StoreError> {
        self.perform(&[Operation::Put { key: key.to_vec(), value: value.to_vec() }])
    }

    /// Adds changes to the history, before they are deleted from the database. A crash in between only repeats them
    /// there.
    ///
    /// On a disk that is almost full, the history is evicted first.
    fn append_history(&mut self, records: &[StoredRecord]) -> Result<(), StoreError> {
        let Some(history) = &mut self.history else { return Ok(()) };
        for record in records {
            let StoredRecord::Past { shard, bytes } = record else { continue };
            let needed = HISTORY_SPARE_BYTES + bytes.len() as u64;
            let missing = free_bytes(&self.path).map_or(0, |free| needed.saturating_sub(free));
            if !history.give_way(missing) {
                history.note_loss(*shard);
                continue;
            }
            match history.append(*shard, bytes) {
                Ok(()) => {}
                Err(error) if matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) => {
                    history.note_loss(*shard);
                }
                Err(error) => {
                    let path = self.path.with_file_name(history::DIRECTORY);
                    return Err(self.fail(format!("{}: {error}", path.display())));
                }
            }
        }
        Ok(())
    }

    /// Gives space back to the file system if most of the file is empty, as after many snapshots.
    fn shrink(&mut self) {
        let State::Open(database, health) = &mut self.state else { return };
        let bytes = health.len();
        if bytes < SHRINK_BYTES_MIN {
            return;
        }
        let stored = caught(|| {
            let transaction = database.begin_write()?;
            let stats = transaction.stats()?;
            transaction.abort()?;
            Ok::<_, redb::Error>(stats.allocated_pages() * stats.page_size() as u64)
        });
        let is_empty = matches!(stored, Ok(Ok(stored)) if stored < bytes / 2);
        if is_empty && !matches!(caught(|| database.compact(CompactionMode::Balanced)), Ok(Ok(_))) {
            // A failed compaction loses no pages. Reopening the file detects any damage.
            self.close();
        }
    }

    /// Marks the store as failed for good.
    fn fail(&mut self, reason: String) -> StoreError {
        self.close();
        self.state = State::Failed(reason.clone());
        self.fatal(reason)
    }

    fn fatal(&self, reason: String) -> StoreError {
        StoreError::Fatal { path: self.path.clone(), reason }
    }

    /// Closes the database. After a fault, redb writes nothing more.
    fn close(&mut self) {
        let state = std::mem::replace(&mut self.state, State::Closed);
        // redb may panic again here. That does not matter, because this state is no longer used.
        let _ = caught(|| drop(state));
    }
}

impl Store for RedbStore {
    fn commit(&mut self, records: &[StoredRecord]) -> Result<(), StoreError> {
        if let State::Failed(reason) = &self.state {
            return Err(self.fatal(reason.clone()));
        }
        let mut operations = Vec::with_capacity(records.len());
        records.iter().try_for_each(|record| format::operations(record, &mut operations))?;
        self.append_history(records)?;
        if operations.is_empty() {
            return Ok(());
        }
        self.may_shrink |= operations.iter().any(format::is_snapshot);
        let free = free_bytes(&self.path);
        self.leave_spare_room(&operations, free)?;
        let is_in_journal = self.uses_journal(&operations, free);
        if is_in_journal {
            self.append(&operations)?;
        } else {
            self.perform(&operations)?;
        }
        self.is_checkpoint_due = true;
        let copy_result = self.metadata_copy.as_mut().map_or(Ok(()), |copy| copy.apply(&operations));
        if is_in_journal {
            self.unsynced.extend(operations);
        }
        copy_result.map_err(|error| self.fail(error.to_string()))?;
        self.history.iter().for_each(|history| history.forget_losses(records));
        Ok(())
    }

    fn load(&mut self) -> Result<Loaded, StoreError> {
        if !self.unsynced.is_empty() {
            self.perform(&[])?;
        }
        let loaded = self.read(|database| {
            let mut loaded = Loaded::default();
            for entry in database.begin_read()?.open_table(RECORDS)?.iter()? {
                let (key, value) = entry?;
                if let Err(found) = format::absorb(&mut loaded, key.value(), value.value()) {
                    return Ok(Err(found));
                }
            }
            Ok(Ok(loaded))
        })?;
        loaded.map_err(|found| self.newer(found.into(), format::FRAME_VERSION.into()))
    }

    fn tidy(&mut self) {
        if std::mem::take(&mut self.is_checkpoint_due) {
            // The next commit reports a failure.
            let _ = self.perform(&[]);
        }
        if std::mem::take(&mut self.may_shrink) {
            self.shrink();
        }
    }

    fn size_bytes(&self) -> u64 {
        match &self.state {
            State::Open(_, health) => health.len(),
            State::Closed | State::Failed(_) => 0,
        }
    }
}

impl Drop for RedbStore {
    /// Makes a final checkpoint, so that a copy of the database is complete without the journal.
    fn drop(&mut self) {
        if self.journal.take().is_some() {
            let _ = self.transact(&[], Round::Ends);
        }
    }
}

/// Returns the operations that mark documents as lost. While the mark is set, this member's vote does not count.
fn refilling() -> Result<Vec<Operation>, StoreError> {
    let mut operations = Vec::new();
    format::operations(&StoredRecord::Setting { key: REFILLING.into(), value: vec![1] }, &mut operations)?;
    Ok(operations)
}

fn transact<'a>(
    database: &Database,
    operations: impl Iterator<Item = &'a Operation>,
    round: Round,
    version: Option<u32>,
) -> Result<(), redb::Error> {
    let transaction = database.begin_write()?;
    {
        let mut table = transaction.open_table(RECORDS)?;
        // A snapshot often deletes changes of the same checkpoint. Those never reach the table.
        let mut puts = BTreeMap::new();
        for operation in operations {
            match operation {
                Operation::Put { key, value } => drop(puts.insert(key.as_slice(), value.as_slice())),
                Operation::Delete { key } => {
                    puts.remove(key.as_slice());
                    table.remove(key.as_slice())?;
                }
                Operation::DeleteRange { first, last } => {
                    let range = first.as_slice()..=last.as_slice();
                    let deleted: Vec<_> = puts.range(range.clone()).map(|(key, _)| *key).collect();
                    for key in deleted {
                        puts.remove(key);
                    }
                    table.retain_in(range, |_, _| false)?;
                }
            }
        }
        for (key, value) in puts {
            table.insert(key, value)?;
        }
        if let Some(version) = version {
            table.insert(format::FILE_VERSION_KEY, format::file_version_of(version).as_slice())?;
        }
    }
    if let Round::Begins(mark) = round {
        transaction.open_table(JOURNAL)?.insert(MARK_KEY, mark.to_bytes().as_slice())?;
    }
    transaction.commit()?;
    Ok(())
}

/// Runs `work` and returns a panic as text, if panics unwind: redb asserts what it assumes about a file.
pub(super) fn caught<T>(work: impl FnOnce() -> T) -> Result<T, String> {
    catch_unwind(AssertUnwindSafe(work)).map_err(|panic| {
        let words =
            panic.downcast_ref::<&str>().copied().or_else(|| panic.downcast_ref::<String>().map(String::as_str));
        format!("the database library failed: {}", words.unwrap_or("no details available"))
    })
}

/// Returns how many bytes are free for this user on the file system of a file.
fn free_bytes(path: &Path) -> Option<u64> {
    let system = rustix::fs::statvfs(path).ok()?;
    // Some file systems do not report it.
    (system.f_blocks > 0).then(|| system.f_bavail.saturating_mul(system.f_frsize))
}

fn megabytes(bytes: u64) -> String {
    format!("{}.{} MB", bytes / 1_000_000, bytes / 100_000 % 10)
}

fn unopened(path: &Path, error: &impl fmt::Display) -> StoreError {
    StoreError::Unopened { path: path.to_owned(), reason: error.to_string() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backend;

    fn new_store(dir: &tempfile::TempDir) -> RedbStore {
        RedbStore::open(dir.path(), OnDamage::Refuse).expect("a good disk").store
    }

    fn operations(record: &StoredRecord) -> Vec<Operation> {
        let mut operations = Vec::new();
        format::operations(record, &mut operations).expect("a valid record");
        operations
    }

    #[test]
    fn documents_leave_spare_room_that_promises_may_use() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let store = new_store(&dir);
        let change =
            operations(&StoredRecord::Change { shard: 1, generation: 0, actor: [1; 16], seq: 1, bytes: [1].into() });
        let needed = SPARE_BYTES + change[0].bytes() as u64;
        assert!(matches!(store.leave_spare_room(&change, Some(needed - 1)), Err(StoreError::Full { .. })));
        assert_eq!(store.leave_spare_room(&change, Some(needed)), Ok(()));
        assert_eq!(store.leave_spare_room(&change, None), Ok(()));
        assert_eq!(store.leave_spare_room(&operations(&StoredRecord::Acceptor(vec![1])), Some(0)), Ok(()));
    }

    #[test]
    fn the_journal_is_bypassed_on_a_full_disk_and_for_a_new_document_format() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let mut store = new_store(&dir);
        for _ in 0..=JOURNAL_AFTER {
            store.commit(&[StoredRecord::Sequence(1)]).expect("a good disk");
        }
        assert!(store.uses_journal(&[], Some(JOURNAL_SPARE_BYTES)));
        assert!(!store.uses_journal(&[], Some(JOURNAL_SPARE_BYTES - 1)));
        let migration = StoredRecord::Setting { key: crate::DOCUMENT_FORMAT.into(), value: vec![2] };
        assert!(!store.uses_journal(&operations(&migration), None));
    }

    #[test]
    fn the_file_version_declares_each_kind_of_content_that_older_releases_cannot_read() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        for (record, version) in [
            (StoredRecord::Sequence(1), 1),
            (StoredRecord::Snapshot { shard: 1, generation: 0, bytes: vec![1], covers: Vec::new() }, 3),
            (StoredRecord::Setting { key: crate::DOCUMENT_FORMAT.into(), value: vec![2] }, 7),
        ] {
            let mut store = new_store(&dir);
            store.commit(&[record]).expect("a good disk");
            assert_eq!(store.file_version(), Ok(Some(version)));
        }
    }

    #[test]
    fn later_writes_and_restarts_never_lower_the_file_version() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let mut store = new_store(&dir);
        store.commit(&[StoredRecord::Setting { key: crate::DOCUMENT_FORMAT.into(), value: vec![2] }]).expect("room");
        for _ in 0..=JOURNAL_AFTER {
            store.commit(&[StoredRecord::Sequence(1)]).expect("a good disk");
        }
        assert_eq!(store.file_version(), Ok(Some(6)), "with the journal");
        drop(store);
        let path = dir.path().join(DATABASE_FILE);
        assert_eq!(RedbStore::on_backend(&path, backend::disk(&path)).expect("intact").file_version(), Ok(Some(5)));
    }
}
