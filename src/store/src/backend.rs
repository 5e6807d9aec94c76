//! The storage backend for redb: the database file, and a wrapper that distinguishes a full disk from a failed one.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use redb::{BackendError, StorageBackend};
use rustix::fs::{FallocateFlags, fallocate};
use rustix::io::Errno;

use super::dir::{self};
use crate::latency::timed;

/// The minimum free space for growing a file, regardless of the size of the increase.
const STEP_BYTES: u64 = 128 * 1024;

/// The newest redb file format that this program can read.
pub(super) const REDB_FORMAT: u8 = 3;
/// The first bytes of every redb database.
pub(super) const REDB_MAGIC: &[u8] = b"redb\x1a\x0a\xa9\x0d\x0a";
/// The offsets of the two commit slots. Each slot begins with the format of the file.
const REDB_SLOTS: [usize; 2] = [64, 192];

/// Creates the storage for a database, each time the database is opened.
pub type BackendFactory = Box<dyn FnMut() -> io::Result<Box<dyn StorageBackend>> + Send>;

/// The database file. It needs no lock of its own, because the lock of the state directory excludes other daemons.
#[derive(Debug)]
pub(super) struct DiskFile(pub(super) File);

impl StorageBackend for DiskFile {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.0.metadata()?.len())
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        Ok(timed(|| self.0.read_exact_at(out, offset))?)
    }

    /// Reserves space before the file grows. A full disk is detected here, where the transaction can still be aborted.
    ///
    /// redb doubles its file when that is full. If there is not enough space for that, the file grows anyway and takes
    /// space page by page. Otherwise a half-full disk would count as full.
    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        let old = self.len()?;
        if len > old {
            let reserve = |bytes| loop {
                match fallocate(&self.0, FallocateFlags::KEEP_SIZE, old, bytes) {
                    Err(Errno::INTR) => {}
                    // Not every file system can reserve space.
                    Ok(()) | Err(Errno::OPNOTSUPP | Errno::NOSYS) => return Ok(()),
                    Err(error) => return self.0.set_len(old).and(Err(error.into())),
                }
            };
            let grows = len - old;
            reserve(grows)
                .or_else(|error: io::Error| if grows > STEP_BYTES { reserve(STEP_BYTES) } else { Err(error) })?;
        }
        Ok(self.0.set_len(len)?)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        Ok(dir::sync_data(&self.0)?)
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        Ok(timed(|| self.0.write_all_at(data, offset))?)
    }
}

/// Opens the file of a database.
pub(super) fn disk(path: &Path) -> BackendFactory {
    let path = path.to_owned();
    Box::new(move || {
        let file = dir::open_existing(&path).map_err(io::Error::other)?.ok_or(io::ErrorKind::NotFound)?;
        Ok(Box::new(DiskFile(file)))
    })
}

/// Returns the format of a database if a newer redb than this program's wrote it.
pub(super) fn newer_format(file: &File) -> Option<u32> {
    let mut head = [0; REDB_SLOTS[1] + 1];
    file.read_exact_at(&mut head, 0).ok()?;
    let [first, second] = REDB_SLOTS.map(|slot| head[slot]);
    // A newer redb writes its format to both slots, so a difference between them is damage.
    (head.starts_with(REDB_MAGIC) && first == second && first > REDB_FORMAT).then_some(first.into())
}

/// The worst fault of a backend so far.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fault {
    /// There was no space for a write. The data on disk is as good as before.
    Full(String),
    /// A read or a write failed.
    Io(String),
    /// A sync failed. What the kernel holds may differ from what is on the disk.
    Sync(String),
}

/// The state of a backend that the database uses.
#[derive(Debug, Default)]
pub(super) struct Health {
    fault: Mutex<Option<Fault>>,
    len: AtomicU64,
}

impl Health {
    /// Returns the worst fault so far.
    pub(super) fn fault(&self) -> Option<Fault> {
        self.fault.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Returns the length of the file in bytes.
    pub(super) fn len(&self) -> u64 {
        self.len.load(Ordering::Relaxed)
    }

    fn note<T>(&self, result: Result<T, BackendError>, fault: impl FnOnce(String) -> Fault) -> Result<T, BackendError> {
        // The operating system's own message is the one that administrators know.
        let result = result.map_err(io::Error::from);
        if let Err(error) = &result {
            let fault = fault(error.to_string());
            let mut worst = self.fault.lock().unwrap_or_else(PoisonError::into_inner);
            *worst = worst.take().max(Some(fault));
        }
        Ok(result?)
    }

    fn note_write<T>(&self, result: Result<T, BackendError>) -> Result<T, BackendError> {
        use io::ErrorKind::{FileTooLarge, QuotaExceeded, StorageFull};
        let full = matches!(error_kind(&result), Some(StorageFull | QuotaExceeded | FileTooLarge));
        self.note(result, if full { Fault::Full } else { Fault::Io })
    }
}

fn error_kind<T>(result: &Result<T, BackendError>) -> Option<io::ErrorKind> {
    match result {
        Err(BackendError::Io(error)) => Some(error.kind()),
        _ => None,
    }
}

/// A backend that records its faults, because the database's own errors do not show where they came from.
#[derive(Debug)]
pub(super) struct Watched {
    pub(super) inner: Box<dyn StorageBackend>,
    pub(super) health: Arc<Health>,
}

impl StorageBackend for Watched {
    fn len(&self) -> Result<u64, BackendError> {
        let len = self.health.note(self.inner.len(), Fault::Io)?;
        self.health.len.store(len, Ordering::Relaxed);
        Ok(len)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        let result = self.inner.read(offset, out);
        // A read past the end means that the file is damaged, not that the disk failed.
        if error_kind(&result) == Some(io::ErrorKind::UnexpectedEof) {
            return result;
        }
        self.health.note(result, Fault::Io)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.health.note_write(self.inner.set_len(len))?;
        self.health.len.store(len, Ordering::Relaxed);
        Ok(())
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        self.health.note(self.inner.sync_data(), Fault::Sync)
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        self.health.note_write(self.inner.write(offset, data))
    }

    fn close(&self) -> Result<(), BackendError> {
        self.inner.close()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sync_reaches_the_disk() {
        // Syncing /dev/null fails, so the error proves that the sync reaches the kernel.
        let null = File::options().read(true).write(true).open("/dev/null").expect("a device");
        assert!(DiskFile(null).sync_data().is_err());
    }

    #[test]
    fn a_read_past_the_end_is_no_fault_of_the_disk_but_a_failed_read_is() {
        let file = tempfile::NamedTempFile::new().expect("writable");
        for is_readable in [true, false] {
            let file = File::options().read(is_readable).write(true).open(&file).expect("it exists");
            let disk = Watched { inner: Box::new(DiskFile(file)), health: Arc::default() };
            disk.set_len(10).expect("a good disk");
            assert!(disk.read(10, &mut [0]).is_err());
            assert_eq!((disk.health.fault().is_none(), disk.health.len()), (is_readable, 10));
        }
    }

    #[test]
    fn a_lack_of_space_never_conceals_a_worse_fault() {
        use io::ErrorKind::{FileTooLarge, Other, QuotaExceeded, StorageFull};
        let health = Health::default();
        let only_full = [StorageFull, QuotaExceeded, FileTooLarge, Other, StorageFull].map(|kind| {
            assert!(health.note_write::<()>(Err(BackendError::Io(kind.into()))).is_err());
            matches!(health.fault(), Some(Fault::Full(_)))
        });
        assert_eq!(only_full, [true, true, true, false, false]);
    }

    #[test]
    fn only_a_file_with_the_magic_number_can_have_a_newer_format() {
        let file = tempfile::tempfile().expect("writable");
        for slot in REDB_SLOTS {
            file.write_all_at(&[REDB_FORMAT + 1], slot as u64).expect("writable");
        }
        assert_eq!(newer_format(&file), None);
        file.write_all_at(REDB_MAGIC, 0).expect("writable");
        assert_eq!(newer_format(&file), Some(u32::from(REDB_FORMAT) + 1));
    }
}
