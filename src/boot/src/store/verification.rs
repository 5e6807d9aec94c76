//! Verifies stored files against their hashes. A damaged file is deleted, so that it is fetched or uploaded again.

use std::fs::{self, File, Metadata};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::sync::{Arc, Mutex};
use std::thread::sleep;
use std::time::{Duration, Instant};

use collective_api::ProfileFile;
use rustix::io::Errno;

use super::{Store, hash};
use crate::lock;

/// How often each file is verified in the background, and at which rate.
const INTERVAL: Duration = Duration::from_hours(24);
const BYTES_PER_SECOND: f64 = 64e6;

/// The last successful verification of a file. Requests hold its lock while they verify, so that only one does.
pub(super) type LastVerification = Arc<Mutex<Option<(Stamp, Instant)>>>;

/// Changes whenever a program writes or replaces a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Stamp {
    inode: u64,
    changed: (i64, i64),
}

impl Stamp {
    fn of(found: &Metadata) -> Self {
        Self { inode: found.ino(), changed: (found.ctime(), found.ctime_nsec()) }
    }
}

impl Store {
    /// Opens an intact file. It is hashed first, unless this process has verified it since it was last written.
    pub(crate) fn read(&self, file: &ProfileFile) -> Option<File> {
        let last = self.last_verification(file);
        let mut last = lock(&last);
        let opened = self.open_complete(file)?;
        let stamp = Stamp::of(&opened.metadata().ok()?);
        if last.is_none_or(|(verified, _)| verified != stamp) {
            *last = self.verify(file, stamp, self.open_complete(file)?);
        }
        last.map(|_| opened)
    }

    /// Verifies a file at a limited rate, if that is due. Requests do not wait for this.
    pub(crate) fn scrub(&self, file: &ProfileFile) {
        let Some(opened) = self.open_complete(file) else { return };
        let Ok(stamp) = opened.metadata().as_ref().map(Stamp::of) else { return };
        let last = self.last_verification(file);
        if lock(&last).is_none_or(|(verified, at)| verified != stamp || at.elapsed() >= INTERVAL) {
            let result = self.verify(file, stamp, Paced(opened));
            *lock(&last) = result;
        }
    }

    /// Records that a file was verified as it was received.
    pub(super) fn note_verified(&self, file: &ProfileFile, stored: &File) -> io::Result<()> {
        *lock(&self.last_verification(file)) = Some((Stamp::of(&stored.metadata()?), Instant::now()));
        Ok(())
    }

    fn last_verification(&self, file: &ProfileFile) -> LastVerification {
        Arc::clone(lock(&self.verified).entry(file.sha256.clone()).or_default())
    }

    fn verify(&self, file: &ProfileFile, stamp: Stamp, content: impl Read) -> Option<(Stamp, Instant)> {
        match hash(content) {
            Ok(found) if found == *file => return Some((stamp, Instant::now())),
            // Such an error says nothing about the content.
            Err(error) if Errno::from_io_error(&error) != Some(Errno::IO) => return None,
            Ok(_) | Err(_) => {}
        }
        let path = self.path(file, "")?;
        // An upload may have replaced the file meanwhile.
        if fs::metadata(&path).is_ok_and(|found| Stamp::of(&found) == stamp) {
            lock(&self.damaged).insert(file.sha256.clone());
            match fs::remove_file(&path) {
                Ok(()) => eprintln!("deleted {}, which was damaged", path.display()),
                Err(error) => eprintln!("cannot delete {}, which is damaged: {error}", path.display()),
            }
        }
        None
    }
}

/// A file that is read at a limited rate.
struct Paced(File);

impl Read for Paced {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.0.read(buffer)?;
        sleep(Duration::from_secs_f64(length as f64 / BYTES_PER_SECOND));
        Ok(length)
    }
}
