//! An on-disk cache of a BMC's SDR repository, which takes twice as long to read as the sensors themselves.
//!
//! The file has a hexadecimal line for the repository's timestamp, one for each complete or partial record, and an end
//! marker. It is optional: if it cannot be read or written, the records come from the BMC.

use std::io::{Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use data_encoding::HEXLOWER;

/// The maximum age of the cache. Some firmware changes records without updating the repository's timestamp.
const AGE_MAX: Duration = Duration::from_hours(24);
const FILE_BYTES_MAX: u64 = 4 << 20;
/// The last line. A file that was cut short by a crash lacks it.
const END: &str = "kept\n";

/// The file for one BMC.
#[derive(Clone)]
pub(super) struct Cache {
    path: PathBuf,
    /// Records are cached only if reading them took at least this long.
    pub(super) worthwhile: Duration,
}

impl Cache {
    /// Names the file for a BMC in a directory.
    pub(super) fn new(directory: &Path, host: &str, port: u16) -> Self {
        let host = host.replace(|letter: char| !letter.is_ascii_alphanumeric() && !".:-".contains(letter), "_");
        Self { path: directory.join(format!("sensors-{host}-{port}")), worthwhile: Duration::from_secs(1) }
    }

    /// Returns the cached records, if they were stored with this stamp.
    pub(super) fn load(&self, stamp: &[u8]) -> Option<Vec<Vec<u8>>> {
        let file = std::fs::File::open(&self.path).ok()?;
        let age = file.metadata().ok()?.modified().ok()?.elapsed().ok()?;
        let mut text = String::new();
        file.take(FILE_BYTES_MAX).read_to_string(&mut text).ok()?;
        let mut lines = text.strip_suffix(END)?.lines().map(|line| HEXLOWER.decode(line.as_bytes()).ok());
        if age < AGE_MAX && lines.next()?? == stamp { lines.collect() } else { None }
    }

    /// Stores the records atomically. Another process sees either the old file or the new one.
    pub(super) fn store(&self, stamp: &[u8], records: &[Vec<u8>]) -> std::io::Result<()> {
        let directory = self.path.parent().unwrap_or(&self.path);
        std::fs::create_dir_all(directory)?;
        let lines = std::iter::once(stamp).chain(records.iter().map(Vec::as_slice));
        let text: String = lines.map(|bytes| HEXLOWER.encode(bytes) + "\n").collect();
        let mut file = tempfile::NamedTempFile::new_in(directory)?;
        file.write_all((text + END).as_bytes())?;
        file.persist(&self.path).map(drop).map_err(|failure| failure.error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stale_or_truncated_cache_file_is_ignored() {
        let directory = tempfile::tempdir().expect("a directory");
        let cache = Cache::new(&directory.path().join("new"), "../bmc", 623);
        let records = vec![vec![1, 2], vec![3]];
        cache.store(&[7], &records).expect("our directory");
        assert_eq!(cache.path, directory.path().join("new/sensors-.._bmc-623"));
        assert_eq!((cache.load(&[7]), cache.load(&[8])), (Some(records), None));
        let file = std::fs::File::options().write(true).open(&cache.path).expect("it was written");
        file.set_modified(std::time::SystemTime::now() - AGE_MAX * 2).expect("our file");
        assert_eq!(cache.load(&[7]), None);
        file.set_len(8).expect("our file");
        assert_eq!(cache.load(&[7]), None);
    }
}
