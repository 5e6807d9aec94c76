//! A redundant copy of the small metadata records, in a file next to the database. If the database is lost, the member
//! still knows its identity, its Paxos promises, and which members can restore the documents.
//!
//! The file is one frame, as docs/storage.md describes it, around a list of keys and framed values. It is written in
//! place, after the database and before the save is acknowledged, so it never lacks an acknowledged record. An
//! interrupted write breaks its checksum, and the copy then counts as missing.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use super::dir::{self, DirError, Make};
use super::format::{self, Operation};
use super::{Loaded, ME};

/// The name of the copy in the state directory.
pub(super) const COPY_FILE: &str = "collective.vital";
/// Bytes in the largest copy that is read.
const BYTES_MAX: u64 = 64 << 20;

/// The small records of a database, and the path of their copy.
#[derive(Clone, Debug)]
pub(super) struct MetadataCopy {
    path: PathBuf,
    records: Records,
}

/// Framed values by their keys, as in the database.
pub(super) type Records = BTreeMap<Vec<u8>, Vec<u8>>;

impl MetadataCopy {
    /// Reads the copy in a state directory; returns `None` if it is missing or not intact.
    ///
    /// # Errors
    /// [`DirError`] when the file exists but must not be used.
    pub(super) fn read(dir: &Path) -> Result<Option<Self>, DirError> {
        let path = dir.join(COPY_FILE);
        let Some(bytes) = dir::read_private(&path, BYTES_MAX)? else { return Ok(None) };
        Ok(format::read_copy(&bytes).map(|records| Self { path, records }))
    }

    /// Creates the copy for the records of a database.
    ///
    /// # Errors
    /// As [`MetadataCopy::write`].
    pub(super) fn of(dir: &Path, records: Records) -> Result<Self, DirError> {
        let copy = Self { path: dir.join(COPY_FILE), records };
        copy.write()?;
        dir::sync_dir(dir)?;
        Ok(copy)
    }

    pub(super) fn records(&self) -> &Records {
        &self.records
    }

    /// Decodes the records.
    pub(super) fn load(&self) -> Loaded {
        let mut loaded = Loaded::default();
        for (key, value) in &self.records {
            // A frame of a newer version counts as missing here. The database itself is refused for it.
            let _ = format::absorb(&mut loaded, key, value);
        }
        loaded
    }

    /// Applies what was just committed.
    ///
    /// # Errors
    /// As [`MetadataCopy::write`].
    pub(super) fn apply(&mut self, operations: &[Operation]) -> Result<(), DirError> {
        let mut is_due = false;
        for operation in operations {
            let (key, value) = match operation {
                Operation::Put { key, value } => (key, Some(value)),
                Operation::Delete { key } => (key, None),
                Operation::DeleteRange { .. } => continue,
            };
            if format::is_small(key) {
                match value {
                    Some(value) => self.records.insert(key.clone(), value.clone()),
                    None => self.records.remove(key),
                };
                is_due |= !format::is_peer(key);
            }
        }
        // Records of other members are useful, but are not promises, so they alone do not cause a write.
        if is_due { self.write() } else { Ok(()) }
    }

    /// Writes the copy. If there is no space for it, the copy is emptied, because an old one would lack promises.
    ///
    /// # Errors
    /// When the old copy can neither be replaced nor emptied.
    fn write(&self) -> Result<(), DirError> {
        let fails = |error| DirError::io(&self.path, error);
        let file = dir::open_private(&self.path, Make::IfMissing)?;
        let bytes = format::copy_of(&self.records);
        let written = file
            .write_all_at(&bytes, 0)
            .and_then(|()| file.set_len(bytes.len() as u64))
            .and_then(|()| dir::sync_data(&file));
        written.or_else(|_| file.set_len(0).and_then(|()| dir::sync_all(&file))).map_err(fails)
    }
}

/// Removes the copy before an empty database is created.
pub(super) fn forget(dir: &Path) -> Result<(), DirError> {
    dir::remove(&dir.join(COPY_FILE))?;
    dir::sync_dir(dir)
}

/// Decodes stored records.
///
/// # Errors
/// The frame version of a record that is newer than this program knows.
pub(super) fn decode(records: &Records) -> Result<Loaded, u8> {
    let mut loaded = Loaded::default();
    records.iter().try_for_each(|(key, value)| format::absorb(&mut loaded, key, value))?;
    Ok(loaded)
}

/// Returns the operations that repair a database's small records from their copy: all damaged ones, and everything that
/// safety depends on if the copy has higher counters, because the disk then lost a commit. R1, R9.
pub(super) fn repairs(records: &Records, stored: &Loaded, copy: &MetadataCopy) -> Vec<Operation> {
    let (copied, copy) = (copy.load(), copy.records());
    let is_damaged = |key: &Vec<u8>, value: &Vec<u8>| {
        let mut alone = Loaded::default();
        let _ = format::absorb(&mut alone, key, value);
        !alone.damaged.is_empty()
    };
    let is_behind = stored.settings.get(ME) == copied.settings.get(ME)
        && (stored.incarnation < copied.incarnation || stored.sequence < copied.sequence);
    let differs = |key: &Vec<u8>| is_behind && format::is_promise(key) && records.get(key) != copy.get(key);
    let damaged = records.iter().filter(|(key, value)| is_damaged(key, value)).map(|(key, _)| key);
    let keys: BTreeSet<_> = damaged.chain(records.keys().chain(copy.keys()).filter(|key| differs(key))).collect();
    keys.into_iter()
        .filter_map(|key| match copy.get(key) {
            Some(value) => Some(Operation::Put { key: key.clone(), value: value.clone() }),
            None if differs(key) => Some(Operation::Delete { key: key.clone() }),
            None => None,
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{StoredRecord, power_loss};

    fn operations(record: &StoredRecord) -> Vec<Operation> {
        let mut operations = Vec::new();
        format::operations(record, &mut operations).expect("a small record");
        operations
    }

    #[test]
    fn a_copy_that_cannot_be_updated_is_emptied() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let mut copy = MetadataCopy::of(dir.path(), Records::new()).expect("a good disk");
        copy.apply(&operations(&StoredRecord::Incarnation(4))).expect("a good disk");
        let stored = MetadataCopy::read(dir.path()).expect("readable").map(|copy| copy.load().incarnation);
        assert_eq!(stored, Some(Some(4)));

        power_loss::fail_next_sync();
        assert_eq!(copy.apply(&operations(&StoredRecord::Incarnation(5))), Ok(()));
        assert!(MetadataCopy::read(dir.path()).expect("readable").is_none(), "others may have heard of the fifth");
    }
}
