//! The simulated disk under the production store. Written bytes are readable immediately, and durable after a sync.
//!
//! A killed process leaves everything that it wrote. Power loss leaves what was synced, and any subset of the later
//! writes.

use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use collective_net::Identity;
use redb::{BackendError, StorageBackend};

use super::ledger::Durable;
use crate::mix::{Mix, Purpose};

/// The size of the unit that a disk writes atomically.
const SECTOR_BYTES: usize = 512;

/// One disk. Clones share its contents.
#[derive(Clone, Debug, Default)]
pub(super) struct Disk(Arc<Mutex<Contents>>);

#[derive(Debug, Default)]
struct Contents {
    /// The present key and the next one. They are stored by renaming a file, so they are always complete.
    identities: [Option<Identity>; 2],
    /// The contents that are read.
    current: Vec<u8>,
    /// The contents that survive a power cut.
    synced: Vec<u8>,
    /// The writes since the last sync.
    unsynced: Vec<Write>,
    /// Whether the store file has its final name. It is renamed once it is a complete store.
    named: bool,
    /// The number of the process that may write. Files held open by earlier processes are ignored.
    epoch: u64,
    set_aside: u64,
    /// Whether the disk is full.
    full: bool,
    /// Whether syncs fail.
    broken: bool,
}

impl Contents {
    /// Replaces the store file with an empty one without a name.
    fn clear(&mut self) {
        self.current.clear();
        self.synced.clear();
        self.unsynced.clear();
        self.named = false;
    }
}

#[derive(Debug)]
enum Write {
    At(usize, Vec<u8>),
    Length(usize),
}

impl Write {
    fn apply(&self, bytes: &mut Vec<u8>) {
        match self {
            Self::At(offset, data) => {
                let end = offset + data.len();
                if bytes.len() < end {
                    bytes.resize(end, 0);
                }
                bytes[*offset..end].copy_from_slice(data);
            }
            Self::Length(length) => bytes.resize(*length, 0),
        }
    }
}

impl Disk {
    fn lock(&self) -> MutexGuard<'_, Contents> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn identity(&self, slot: usize) -> Option<Identity> {
        self.lock().identities[slot].clone()
    }

    pub(super) fn set_identity(&self, slot: usize, identity: Option<Identity>) {
        self.lock().identities[slot] = identity;
    }

    /// Removes a store file that was never completed, as the production code does before it creates another.
    pub(super) fn remove_unnamed(&self) {
        let mut contents = self.lock();
        if !contents.named {
            contents.clear();
        }
    }

    /// Gives the store file its final name, because it is now complete.
    pub(super) fn name(&self) {
        self.lock().named = true;
    }

    /// Opens the store file for the present process.
    pub(super) fn open(&self) -> Box<dyn StorageBackend> {
        let epoch = self.lock().epoch;
        Box::new(File { disk: self.clone(), epoch })
    }

    /// Sets the store file aside and replaces it with an empty one.
    pub(super) fn set_aside(&self) {
        let mut contents = self.lock();
        contents.set_aside += 1;
        contents.epoch += 1;
        contents.clear();
    }

    /// Returns a new disk with the durable contents of this one.
    pub(super) fn copied(&self) -> Self {
        let contents = self.lock();
        let (identities, bytes) = (contents.identities.clone(), contents.synced.clone());
        Self(Arc::new(Mutex::new(Contents {
            identities,
            current: bytes.clone(),
            synced: bytes,
            named: contents.named,
            ..Contents::default()
        })))
    }

    /// Replaces the contents with those of another disk.
    pub(super) fn become_copy_of(&self, other: &Self) {
        let other = other.copied();
        let from = other.lock();
        self.wipe();
        let mut contents = self.lock();
        contents.identities.clone_from(&from.identities);
        contents.current.clone_from(&from.current);
        contents.synced.clone_from(&from.synced);
        contents.named = from.named;
    }

    /// Erases the disk.
    pub(super) fn wipe(&self) {
        let mut contents = self.lock();
        contents.epoch += 1;
        contents.identities = [None, None];
        contents.clear();
    }

    /// Detaches the process, which has ended. Its later writes are ignored.
    pub(super) fn detach(&self) {
        self.lock().epoch += 1;
    }

    /// Makes the disk full or broken, so that all syncs fail, or repairs it.
    pub(super) fn disturb(&self, full: bool, broken: bool) {
        let mut contents = self.lock();
        (contents.full, contents.broken) = (full, broken);
    }

    /// Cuts the power. Unsynced writes are lost; if `torn`, some of their sectors survive.
    pub(super) fn cut_power(&self, mix: Mix, torn: bool) {
        let mut contents = self.lock();
        contents.epoch += 1;
        let mut index = 0;
        let mut survives = || {
            index += 1;
            torn && mix.chance(Purpose::Crash, index, 500)
        };
        let mut left = std::mem::take(&mut contents.synced);
        for write in std::mem::take(&mut contents.unsynced) {
            match write {
                Write::At(offset, data) => {
                    for (number, sector) in data.chunks(SECTOR_BYTES).enumerate() {
                        if survives() {
                            Write::At(offset + number * SECTOR_BYTES, sector.to_vec()).apply(&mut left);
                        }
                    }
                }
                length => {
                    if survives() {
                        length.apply(&mut left);
                    }
                }
            }
        }
        contents.current.clone_from(&left);
        contents.synced = left;
    }
}

/// An earlier state of a disk, and what was durable on it.
#[derive(Debug)]
pub(super) struct DiskSnapshot {
    pub(super) disk: Disk,
    pub(super) durable: Durable,
}

/// The store file, held open by one process.
#[derive(Debug)]
struct File {
    disk: Disk,
    epoch: u64,
}

impl File {
    fn write(&self, write: Write) -> io::Result<()> {
        let mut contents = self.disk.lock();
        if contents.full {
            return Err(io::ErrorKind::StorageFull.into());
        }
        if contents.epoch == self.epoch {
            write.apply(&mut contents.current);
            contents.unsynced.push(write);
        }
        Ok(())
    }
}

impl StorageBackend for File {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.disk.lock().current.len() as u64)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        let contents = self.disk.lock();
        let start = usize::try_from(offset).unwrap_or(usize::MAX);
        match contents.current.get(start..start.saturating_add(out.len())) {
            Some(bytes) => {
                out.copy_from_slice(bytes);
                Ok(())
            }
            None => Err(BackendError::Io(io::ErrorKind::UnexpectedEof.into())),
        }
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        Ok(self.write(Write::Length(usize::try_from(len).map_err(io::Error::other)?))?)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        let contents = &mut *self.disk.lock();
        if contents.broken {
            return Err(io::Error::other("the disk does not answer").into());
        }
        if contents.epoch == self.epoch {
            for write in contents.unsynced.drain(..) {
                write.apply(&mut contents.synced);
            }
        }
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        Ok(self.write(Write::At(usize::try_from(offset).map_err(io::Error::other)?, data.to_vec()))?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(disk: &Disk) -> Vec<u8> {
        let file = disk.open();
        let mut bytes = vec![0; file.len().expect("a length") as usize];
        file.read(0, &mut bytes).expect("readable");
        bytes
    }

    #[test]
    fn a_power_cut_keeps_what_was_synced_and_a_kill_keeps_all() {
        let disk = Disk::default();
        let file = disk.open();
        file.write(0, b"safe").expect("written");
        file.sync_data().expect("synced");
        file.write(0, b"risk").expect("written");
        disk.detach();
        file.write(0, b"late").expect("said to be written");
        assert_eq!(read(&disk), b"risk", "what the dead process writes goes nowhere");
        let outcomes: std::collections::BTreeSet<_> = (0..20)
            .map(|seed| {
                let disk = Disk::default();
                let file = disk.open();
                file.write(0, b"safe").expect("written");
                file.sync_data().expect("synced");
                file.write(0, b"risk").expect("written");
                disk.cut_power(Mix::new(seed), true);
                read(&disk)
            })
            .collect();
        assert_eq!(outcomes, [b"risk".to_vec(), b"safe".to_vec()].into());
    }

    #[test]
    fn an_incomplete_store_file_is_ignored() {
        let disk = Disk::default();
        disk.open().write(0, b"half").expect("written");
        disk.detach();
        disk.remove_unnamed();
        assert_eq!(read(&disk), b"");
        disk.open().write(0, b"whole").expect("written");
        disk.name();
        disk.remove_unnamed();
        assert_eq!(read(&disk), b"whole");
    }
}
