//! A file that names the damaged files of the history or the audit log, until their records were copied from peers.

use std::io::{self, Seek, SeekFrom, Write};
use std::path::PathBuf;

use crate::dir::{self, Make};

/// The report. An administrator deletes it to accept the loss.
#[derive(Clone, Debug)]
pub struct DamageReport {
    /// The file.
    pub path: PathBuf,
}

impl DamageReport {
    /// Adds the name of a damaged file durably.
    pub(crate) fn add(&self, name: &str) -> io::Result<()> {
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

    /// Deletes the report, unless it has grown since a repair began with this text.
    pub fn resolve(&self, repaired: &str) {
        if self.read().as_deref() == Some(repaired) {
            // If this fails, the repair is merely repeated.
            let _ = dir::remove(&self.path);
        }
    }
}
