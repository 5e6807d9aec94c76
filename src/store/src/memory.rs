//! A store in memory, for tests and the simulator. It uses the real stored format.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use super::format::{self, Operation};
use super::{Loaded, Store, StoreError, StoredRecord};

/// Keeps records in memory. Clones share the records, like a file that is opened again.
#[derive(Clone, Debug, Default)]
pub struct MemoryStore {
    values: Arc<Mutex<BTreeMap<Vec<u8>, Vec<u8>>>>,
}

impl MemoryStore {
    /// Creates an empty store.
    pub fn new() -> Self {
        Self::default()
    }
}

impl Store for MemoryStore {
    fn commit(&mut self, records: &[StoredRecord]) -> Result<(), StoreError> {
        let mut operations = Vec::new();
        records.iter().try_for_each(|record| format::operations(record, &mut operations))?;
        let mut values = self.values.lock().unwrap_or_else(PoisonError::into_inner);
        for operation in operations {
            match operation {
                Operation::Put { key, value } => drop(values.insert(key, value)),
                Operation::Delete { key } => drop(values.remove(&key)),
                Operation::DeleteRange { first, last } => values.retain(|key, _| *key < first || *key > last),
            }
        }
        Ok(())
    }

    fn load(&mut self) -> Result<Loaded, StoreError> {
        let mut loaded = Loaded::default();
        for (key, value) in self.values.lock().unwrap_or_else(PoisonError::into_inner).iter() {
            format::absorb(&mut loaded, key, value).map_err(|found| StoreError::NewerVersion {
                path: "memory".into(),
                found: found.into(),
                known: format::FILE_VERSION,
            })?;
        }
        Ok(loaded)
    }

    fn size_bytes(&self) -> u64 {
        let values = self.values.lock().unwrap_or_else(PoisonError::into_inner);
        values.iter().map(|(key, value)| key.len() as u64 + value.len() as u64).sum()
    }
}
