//! A file that names the damaged files of the history or the audit log, until their records were copied from peers.

use std::io::{self, Seek, SeekFrom, Write};
use std::path::PathBuf;
use std::time::UNIX_EPOCH;

use collective_types::time::millis;

use crate::dir::{self, Make};

/// The report. An administrator deletes it to accept the loss.
#[derive(Clone, Debug)]
pub struct DamageReport {
    /// The file.
    pub path: PathBuf,
}

impl DamageReport {
    /// Adds the name of a damaged file durably.
    pub fn add(&self, name: &str) -> io::Result<()> {
        let mut file = dir::open_private(&self.path, Make::IfMissing)?;
        file.seek(SeekFrom::End(0))?;
        file.write_all(format!("{name}\n").as_bytes())?;
        dir::sync_data(&file)?;
        Ok(dir::sync_dir(self.path.parent().unwrap_or(&self.path))?)
    }

    /// Returns the names, one on each line; none if nothing is damaged.
    pub fn read(&self) -> Option<String> {
        std::fs::read(&self.path).ok().map(|bytes| String::from_utf8_lossy(&bytes).into_owned())
    }

    /// Returns when damage was last found, in milliseconds since 1970; none if nothing is damaged.
    pub(crate) fn found_at_ms(&self) -> Option<u64> {
        self.path.metadata().ok()?.modified().ok()?.duration_since(UNIX_EPOCH).ok().map(millis)
    }

    /// Returns the text of a report that an administrator has deleted, until it is [resolved](Self::resolve).
    ///
    /// It keeps a copy of an existing report, so that a deletion is also noticed if the daemon is stopped.
    pub fn accepted(&self) -> io::Result<Option<String>> {
        let copy = std::fs::read_to_string(self.copy_path()).ok();
        let Some(text) = self.read() else { return Ok(copy) };
        if copy.as_ref() != Some(&text) {
            dir::remove(&self.copy_path())?;
            dir::open_private(&self.copy_path(), Make::New)?.write_all(text.as_bytes())?;
        }
        Ok(None)
    }

    fn copy_path(&self) -> PathBuf {
        self.path.with_extension("reported")
    }

    /// Deletes the report, unless it has grown since a repair began with this text.
    pub fn resolve(&self, repaired: &str) {
        if self.read().is_none_or(|text| text == repaired) {
            // If this fails, the repair is merely repeated.
            let _ = dir::remove(&self.copy_path());
            let _ = dir::remove(&self.path);
        }
    }
}
