//! Opens or creates the database of a state directory, and repairs it from the copy of its small records.

use std::io;
use std::path::Path;

use redb::{ReadableDatabase, ReadableTable};

use super::{RECORDS, RedbStore, refilling};
use crate::backend::REDB_FORMAT;
use crate::dir::{self, DirError, Make};
use crate::format::{self, Operation};
use crate::history::{History, HistoryLimits};
use crate::journal::Directory;
use crate::metadata_copy::{self, COPY_FILE, MetadataCopy, Records};
use crate::{DATABASE_FILE, OnDamage, Opened, StoreError, backend, identity, mounts, set_aside};

impl RedbStore {
    /// Opens the database in a state directory, or creates one if there is no trace of an earlier one.
    ///
    /// Every page is verified first.
    ///
    /// # Errors
    /// [`StoreError::Damaged`] when it is missing or cannot be read, unless `on_damage` allows to continue and the
    /// second copy of its small records is intact; [`StoreError::NewerVersion`] when a later version of this program
    /// wrote it; otherwise the system's error.
    pub fn open(dir: &Path, on_damage: OnDamage) -> Result<Opened, StoreError> {
        let path = dir.join(DATABASE_FILE);
        if on_damage == OnDamage::Begin {
            metadata_copy::forget(dir)?;
            return Self::create(&path, Records::new()).map(Opened::new);
        }
        let copy = MetadataCopy::read(dir)?;
        let reason = match Self::open_file(&path)
            .and_then(|store| store.map(|store| store.with_copy(copy.as_ref())).transpose())
        {
            Ok(Some(opened)) => {
                mounts::mark(dir);
                return Ok(opened);
            }
            Ok(None) if copy.is_none() && !identity::is_there(dir) => {
                if let Some(reason) = mounts::missing(dir) {
                    return Err(StoreError::Unopened { path, reason });
                }
                return Self::create(&path, Records::new()).map(Opened::new);
            }
            Ok(None) => "is missing, although this member's other files exist".to_owned(),
            Err(StoreError::Damaged { reason, .. }) => reason,
            Err(error) => return Err(error),
        };
        match copy {
            Some(copy) if on_damage == OnDamage::SetAside => Self::begin_from(&path, &copy, &reason),
            copy => Err(StoreError::Damaged { path, reason, known: copy.map(|copy| Box::new(copy.load())) }),
        }
    }

    /// Creates a new database from the second copy of the small records. What is left of the old one is kept beside it.
    fn begin_from(path: &Path, copy: &MetadataCopy, reason: &str) -> Result<Opened, StoreError> {
        let aside = set_aside::set_aside(path)?;
        let set_aside = aside.exists().then_some(aside);
        let kept = set_aside
            .as_ref()
            .map_or_else(String::new, |aside| format!(" The damaged file was saved as {}.", aside.display()));
        let notice = format!(
            "{} {reason}. This member keeps its key and membership, and resyncs its data from the others.{kept}",
            path.display()
        );
        let mut records = copy.records().clone();
        for operation in refilling()? {
            if let Operation::Put { key, value } = operation {
                records.insert(key, value);
            }
        }
        let store = Self::create(path, records)?;
        Ok(Opened { set_aside, notices: vec![notice], ..Opened::new(store) })
    }

    /// Compares an intact database with the second copy of its small records, and from now on updates that copy.
    fn with_copy(mut self, copy: Option<&MetadataCopy>) -> Result<Opened, StoreError> {
        let mut records = self.small_records()?;
        let stored =
            metadata_copy::decode(&records).map_err(|found| self.newer(found.into(), format::FRAME_VERSION.into()))?;
        let mut notices = Vec::new();
        if let Some(copy) = copy {
            if records.is_empty() && !copy.records().is_empty() {
                return Err(self.damaged("has lost all its data".to_owned()));
            }
            let mut repairs = metadata_copy::repairs(&records, &stored, copy);
            if !repairs.is_empty() {
                notices.push(format!(
                    "{} was missing {} recent metadata records; they were restored from {COPY_FILE}",
                    self.path.display(),
                    repairs.len()
                ));
                // Documents were lost with them, or may have been.
                repairs.extend(refilling()?);
                self.perform(&repairs)?;
                records = self.small_records()?;
            }
        }
        if copy.is_none_or(|copy| *copy.records() != records) {
            let dir = self.path.parent().unwrap_or(&self.path).to_owned();
            self.metadata_copy = Some(MetadataCopy::of(&dir, records)?);
        } else {
            self.metadata_copy = copy.cloned();
        }
        Ok(Opened { created: false, notices, ..Opened::new(self) })
    }

    /// Reads the small records as they are stored.
    fn small_records(&mut self) -> Result<Records, StoreError> {
        self.read(|database| {
            let table = database.begin_read()?.open_table(RECORDS)?;
            let (first, end) = format::SMALL;
            let entries = table.range(first..end)?;
            entries
                .map(|entry| entry.map(|(key, value)| (key.value().to_vec(), value.value().to_vec())))
                .collect::<Result<_, _>>()
                .map_err(Into::into)
        })
    }

    /// Opens the file, which must be intact; returns `None` if there is none.
    fn open_file(path: &Path) -> Result<Option<Self>, StoreError> {
        let Some(file) = dir::open_existing(path)? else { return Ok(None) };
        let dir = path.parent().unwrap_or(path);
        let mut store = Self::closed(path, backend::disk(path), Some(Box::new(Directory(dir.to_owned()))));
        store.history = Some(History::in_state_dir(dir, HistoryLimits::default()));
        // redb would create a new database in an empty file. Ours are never empty, see `create`.
        if file.metadata().is_ok_and(|metadata| metadata.len() == 0) {
            return Err(store.damaged("is empty".to_owned()));
        }
        // redb reports a newer format than its own as damage.
        if let Some(found) = backend::newer_format(&file) {
            return Err(StoreError::NewerVersion { path: path.to_owned(), found, known: REDB_FORMAT.into() });
        }
        drop(file);
        store.reopen()?;
        match store.file_version()? {
            Some(_) => Ok(Some(store)),
            None => Err(store.damaged("is damaged: it has no format version".to_owned())),
        }
    }

    /// Creates a new database under another name, and renames it once it is complete. An empty file with the final
    /// name, or one without a version, is therefore always damaged and never new.
    pub(crate) fn create(path: &Path, mut records: Records) -> Result<Self, StoreError> {
        // The version follows from the content. That of a salvaged file may demand a journal, which the new one lacks.
        records.remove(format::FILE_VERSION_KEY);
        let new = path.with_extension("redb.new");
        dir::remove(&new)?;
        drop(dir::open_private(&new, Make::New)?);
        let mut store = Self::on_backend(&new, backend::disk(&new))?;
        let puts: Vec<_> =
            records.iter().map(|(key, value)| Operation::Put { key: key.clone(), value: value.clone() }).collect();
        store.perform(&puts)?;
        drop(store);
        std::fs::rename(&new, path).map_err(|error| DirError::io(path, error))?;
        dir::sync_dir(path.parent().unwrap_or(path))?;
        let mut store =
            Self::open_file(path)?.ok_or_else(|| DirError::io(path, io::Error::from(io::ErrorKind::NotFound)))?;
        records.retain(|key, _| format::is_small(key));
        store.metadata_copy = Some(MetadataCopy::of(path.parent().unwrap_or(path), records)?);
        Ok(store)
    }
}
