//! This member's audit log on disk: append-only files of JSON lines.
//!
//! It is separate from the database, which is read in full at every start, and none of it is held in memory. Writers
//! delete the oldest files when the log is too large. Only the daemon knows when records may be deleted by their age.

mod comparison;
mod index;
mod lines;
mod ranges;
mod series;
#[cfg(test)]
mod tests;
mod transfer;

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use collective_api::{AuditQuery, AuditRecord, RecordedRequests};

pub use self::comparison::{AuditAnswer, AuditComparison, AuditQuestion};
pub use self::index::AuditIndex;
use self::series::{Origin, Series, file_name, number_in, read_number, write_text};
pub use self::transfer::RestoredFile;
use crate::DamageReport;
use crate::record_files::Appender;

/// The directory of the files, in the state directory.
const DIRECTORY: &str = "receipts";
/// The directory for records of attribute writes. It is separate, so that a busy client cannot evict other records.
const VALUES_DIRECTORY: &str = "receipts-values";
/// The directories for the records of these two kinds that were copied from other members or from a backup.
const COPIED_DIRECTORY: &str = "receipts-copied";
const COPIED_VALUES_DIRECTORY: &str = "receipts-values-copied";
/// The file with the configured size limit, which a writer needs before the database is loaded.
const SIZE_LIMIT: &str = "audit-log.limit";
/// The file that says which changes are known to have their records.
const CHECKPOINT: &str = "audit-log.checked";
const DAMAGE_REPORT: &str = "audit-log.damaged";
const HOUR_MS: u64 = 3_600_000;

/// The retention limits of each directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AuditRetention {
    /// Bytes of all files.
    pub bytes: u64,
    /// The default retention period. The log does not apply it by itself, because the local clock may be wrong.
    pub age: Duration,
}

impl Default for AuditRetention {
    fn default() -> Self {
        Self { bytes: 256 << 20, age: Duration::from_hours(400 * 24) }
    }
}

/// The audit records that this member has kept.
#[derive(Debug)]
pub struct AuditLog {
    values: Series,
    others: Series,
    copied: Series,
    copied_values: Series,
    /// The files that get the next lines; none before the first line of this run.
    open_values: Option<Appender>,
    open_others: Option<Appender>,
    state_dir: PathBuf,
    limits: AuditRetention,
    /// The period before which searches hide records. All handles share it.
    shown_ms: Arc<Mutex<Option<Range<u64>>>>,
}

impl AuditLog {
    /// Returns the audit log in a state directory. Its directories are created on the first write.
    pub fn in_state_dir(state_dir: &Path, limits: AuditRetention) -> Self {
        let damage = DamageReport { path: state_dir.join(DAMAGE_REPORT) };
        let series = |name, origin| Series::new(state_dir, name, origin, damage.clone());
        Self {
            values: series(VALUES_DIRECTORY, Origin::Own),
            others: series(DIRECTORY, Origin::Own),
            copied: series(COPIED_DIRECTORY, Origin::Copied),
            copied_values: series(COPIED_VALUES_DIRECTORY, Origin::Copied),
            open_values: None,
            open_others: None,
            state_dir: state_dir.to_owned(),
            limits,
            shown_ms: Arc::default(),
        }
    }

    /// Appends lines, and returns once they are on disk.
    ///
    /// # Errors
    /// When the disk is full or fails. The lines may have been written in part.
    pub fn append(&mut self, lines: &[String]) -> io::Result<()> {
        let (values, others) = split_values(lines);
        let limit = || size_limit(&self.state_dir, self.limits);
        let appended = self.others.append(&mut self.open_others, &others, limit);
        appended.and(self.values.append(&mut self.open_values, &values, limit))
    }

    /// Stores records that other members wrote. Storing a record again does no harm.
    ///
    /// # Errors
    /// When the disk is full or fails.
    pub fn store_copies(&self, lines: &[impl AsRef<str>]) -> io::Result<()> {
        let (values, others) = split_values(lines);
        let limit = size_limit(&self.state_dir, self.limits);
        self.copied.add_copies(others, limit)?;
        self.copied_values.add_copies(values, limit)
    }

    /// Returns another handle to the log, which can read while this one appends.
    pub fn reader(&self) -> Self {
        Self { shown_ms: Arc::clone(&self.shown_ms), ..Self::in_state_dir(&self.state_dir, self.limits) }
    }

    /// Returns the matching lines, and lines that describe any omissions.
    ///
    /// # Errors
    /// When a file cannot be read.
    pub fn read(&self, query: &AuditQuery) -> io::Result<Vec<String>> {
        let shown_ms = self.shown_ms.lock().unwrap_or_else(PoisonError::into_inner).clone();
        if query.collective.is_none() {
            return self.others.search(query, shown_ms.as_ref());
        }
        let mut lines = Vec::new();
        for series in self.series() {
            lines.extend(series.search(query, shown_ms.as_ref())?);
        }
        self.remove_superseded(&mut lines)?;

        // Any record from before the damage was found may be missing.
        if let Some(at_ms) = self.damage().found_at_ms() {
            lines.push(serde_json::to_string(&AuditRecord::Dropped { at_ms })?);
        }
        Ok(lines)
    }

    /// Removes the rebuilt records whose originals this member has. A query may match only the rebuilt text.
    fn remove_superseded(&self, found: &mut Vec<String>) -> io::Result<()> {
        let rebuilt = found.iter().filter(|line| RecordedRequests::is_rebuilt(line));
        if let Some(oldest_ms) = rebuilt.filter_map(|line| lines::time_of(line)).min() {
            let recorded = self.recorded_requests(oldest_ms)?;
            found.retain(|line| !recorded.supersedes(line));
        }
        Ok(())
    }

    const fn series(&self) -> [&Series; 4] {
        [&self.others, &self.values, &self.copied, &self.copied_values]
    }

    /// Returns the series and the number for one of [`Self::file_names`].
    fn locate(&self, name: &str) -> io::Result<(&Series, u64)> {
        let (directory, file) = name.split_once('/').unwrap_or_default();
        let found = self.series().into_iter().find(|series| series.name == directory).zip(number_in(file));
        found.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidInput, "that is not the name of an audit file"))
    }
}

/// The daemon's maintenance.
impl AuditLog {
    /// Returns the paths of all files, relative to the state directory.
    pub fn file_names(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for series in self.series() {
            names.extend(series.numbers()?.into_iter().map(|number| format!("{}/{}", series.name, file_name(number))));
        }
        Ok(names)
    }

    /// Verifies one of these files, and deletes its records from before a period. Returns how many bytes it has read.
    pub fn maintain(&self, name: &str, retained_ms: Option<&Range<u64>>) -> io::Result<u64> {
        let (series, number) = self.locate(name)?;
        series.maintain(number, retained_ms)
    }

    /// Hides the records from before a period from searches, or with `None` shows all again. It touches no file.
    pub fn show_only(&self, period_ms: Option<Range<u64>>) {
        *self.shown_ms.lock().unwrap_or_else(PoisonError::into_inner) = period_ms;
    }

    /// Stores and applies the size limit of each series.
    pub fn set_size_limit(&self, bytes: u64) -> io::Result<()> {
        if size_limit(&self.state_dir, self.limits) == bytes {
            return Ok(());
        }
        for series in self.series() {
            series.evict(&series.files.lock()?, bytes)?;
        }
        write_text(&self.state_dir.join(SIZE_LIMIT), &bytes.to_string())
    }

    /// Returns the requests that have a record from their author: at least those since a time.
    pub fn recorded_requests(&self, since_ms: u64) -> io::Result<RecordedRequests> {
        let mut recorded = RecordedRequests::default();
        for series in self.series() {
            for number in series.numbers()?.into_iter().filter(|number| !series.is_older(*number, since_ms)) {
                lines::of(&series.read(number)?).into_iter().for_each(|line| recorded.add_line(line));
            }
        }
        Ok(recorded)
    }

    /// Returns the text of [`Self::set_checkpoint`].
    pub fn checkpoint(&self) -> Option<String> {
        std::fs::read_to_string(self.state_dir.join(CHECKPOINT)).ok()
    }

    /// Stores which changes are known to have their records.
    pub fn set_checkpoint(&self, text: &str) -> io::Result<()> {
        write_text(&self.state_dir.join(CHECKPOINT), text)
    }

    /// Returns the report of damage that has not been repaired.
    pub fn damage(&self) -> DamageReport {
        DamageReport { path: self.state_dir.join(DAMAGE_REPORT) }
    }
}

fn size_limit(state_dir: &Path, default: AuditRetention) -> u64 {
    read_number(&state_dir.join(SIZE_LIMIT)).unwrap_or(default.bytes)
}

/// Returns the records of attribute writes and the others, each with a newline.
fn split_values(lines: &[impl AsRef<str>]) -> (Vec<String>, Vec<String>) {
    lines.iter().map(|line| [line.as_ref(), "\n"].concat()).partition(|line| line.starts_with(AuditRecord::VALUES))
}
