//! This member's audit log on disk: append-only files of JSON lines.
//!
//! It is separate from the database, which is read in full at every start, and none of it is held in memory. Retention
//! deletes whole files when the log is too large or too old.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use collective_api::{AuditQuery, AuditRecord, AuditSearch};

use super::dir::{self, Make};

/// The directory of the files, in the state directory.
const DIRECTORY: &str = "receipts";
/// The directory for records of attribute writes. It is separate, so that a busy client cannot evict other records.
const VALUES_DIRECTORY: &str = "receipts-values";
/// The directory for the lines that others wrote before this member joined, and the file in it that names their
/// collective.
const COPIED_DIRECTORY: (&str, &str) = ("receipts-copied", "collective");
/// The file name suffix, which follows an increasing sequence number.
const ENDING: &str = ".jsonl";
/// The size at which a file is rotated.
const FILE_BYTES: u64 = 4 << 20;
/// How far the clocks of members may differ without a line being missed, in milliseconds.
const CLOCKS_APART_MS: u64 = 600_000;

/// The retention limits of each directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AuditRetention {
    /// Bytes of all files.
    pub bytes: u64,
    /// The age of the latest line of a file.
    pub age: Duration,
}

impl Default for AuditRetention {
    fn default() -> Self {
        Self { bytes: 256 << 20, age: Duration::from_secs(400 * 86_400) }
    }
}

/// The audit records that this member has kept.
#[derive(Debug)]
pub struct AuditLog {
    values: Series,
    others: Series,
    copied: Series,
}

impl AuditLog {
    /// Returns the audit log in a state directory. Its directories are created on the first write.
    pub fn in_state_dir(state_dir: &Path, limits: AuditRetention) -> Self {
        let series = |name| Series { dir: state_dir.join(name), limits, file: None };
        Self { values: series(VALUES_DIRECTORY), others: series(DIRECTORY), copied: series(COPIED_DIRECTORY.0) }
    }

    /// Appends lines, and returns once they are on disk.
    ///
    /// # Errors
    /// When the disk is full or fails. The lines may have been written in part.
    pub fn append(&mut self, lines: &[String]) -> io::Result<()> {
        let (values, others): (Vec<_>, Vec<_>) = lines.iter().partition(|line| line.starts_with(AuditRecord::VALUES));
        self.others.append(&others).and(self.values.append(&values))
    }

    /// Returns whether the lines of a collective were copied. Deletes copies that have become too old.
    pub fn has_copied(&self, collective: &str) -> bool {
        self.copied.files().into_iter().for_each(|files| self.copied.drop_old(files));
        std::fs::read_to_string(self.copied.dir.join(COPIED_DIRECTORY.1)).is_ok_and(|found| found == collective)
    }

    /// Stores a copy of the records from before this member joined the collective, oldest first.
    ///
    /// # Errors
    /// When the disk is full or fails. It does no harm to copy the same lines again.
    pub fn keep_copy(&mut self, collective: &str, lines: &[String]) -> io::Result<()> {
        dir::make_dir(&self.copied.dir, rustix::process::geteuid().as_raw()).map_err(io::Error::other)?;
        lines.chunks(1_000).try_for_each(|lines| self.copied.append(&Vec::from_iter(lines)))?;
        let mark = dir::open_private(&self.copied.dir.join(COPIED_DIRECTORY.1), Make::IfMissing);
        let mut mark = mark.map_err(io::Error::other)?;
        mark.set_len(0).and_then(|()| mark.write_all(collective.as_bytes()))
    }

    /// Returns another handle to the log, which can read while this one appends.
    pub fn reader(&self) -> Self {
        let closed = |series: &Series| Series { dir: series.dir.clone(), limits: series.limits, file: None };
        Self { values: closed(&self.values), others: closed(&self.others), copied: closed(&self.copied) }
    }

    /// Returns the matching lines, and lines that describe any omissions.
    ///
    /// # Errors
    /// When a file cannot be read.
    pub fn read(&self, query: &AuditQuery) -> io::Result<Vec<String>> {
        let mut lines = self.others.read(query)?;
        if query.collective.is_some() {
            lines.extend(self.values.read(query)?);
            lines.extend(self.copied.read(query)?);
        }
        Ok(lines)
    }
}

/// The files of one directory.
#[derive(Debug)]
struct Series {
    dir: PathBuf,
    limits: AuditRetention,
    /// The file that gets the next lines, and its size; none before the first line of this run.
    file: Option<(File, u64)>,
}

impl Series {
    fn append(&mut self, lines: &[&String]) -> io::Result<()> {
        if lines.is_empty() {
            return Ok(());
        }
        let mut text = Vec::new();
        for line in lines {
            text.extend_from_slice(line.as_bytes());
            text.push(b'\n');
        }
        let written = self.open().and_then(|(file, bytes)| {
            file.write_all(&text)?;
            *bytes += text.len() as u64;
            file.sync_data()
        });
        if written.is_err() {
            // The file may now end with a partial line, so further lines go to a new file.
            self.file = None;
        }
        written
    }

    fn read(&self, query: &AuditQuery) -> io::Result<Vec<String>> {
        let (files, mut search) = (self.files()?, AuditSearch::new(query));
        for (_, path) in files.iter().rev() {
            if search.is_full() || is_older(path, query.since_ms) {
                break;
            }
            let bytes = match std::fs::read(path) {
                // Retention has just deleted the file.
                Err(error) if error.kind() == io::ErrorKind::NotFound => break,
                bytes => bytes?,
            };
            String::from_utf8_lossy(&bytes).lines().rev().for_each(|line| search.offer(line));
        }
        let mut lines = search.finish();
        let dropped = files.first().filter(|(number, _)| *number > 1).and_then(|(_, path)| first_time(path));
        let dropped = dropped.filter(|at_ms| *at_ms > query.since_ms).map(|at_ms| AuditRecord::Dropped { at_ms });
        lines.extend(dropped.and_then(|line| serde_json::to_string(&line).ok()));
        Ok(lines)
    }

    /// Opens the file for the next lines.
    fn open(&mut self) -> io::Result<(&mut File, &mut u64)> {
        if self.file.as_ref().is_none_or(|(_, bytes)| *bytes >= FILE_BYTES) {
            dir::make_dir(&self.dir, rustix::process::geteuid().as_raw()).map_err(io::Error::other)?;
            let files = self.files()?;
            let next = match files.last() {
                Some((number, path)) if self.file.is_none() && is_whole(path)? => *number,
                Some((number, _)) => number + 1,
                None => 1,
            };
            let path = self.dir.join(format!("{next:08}{ENDING}"));
            let mut file = dir::open_private(&path, Make::IfMissing).map_err(io::Error::other)?;
            let bytes = file.seek(SeekFrom::End(0))?;
            dir::sync_dir(&self.dir).map_err(io::Error::other)?;
            self.file = Some((file, bytes));
            self.drop_old(files);
        }
        let Some((file, bytes)) = &mut self.file else { return Err(io::ErrorKind::NotFound.into()) };
        Ok((file, bytes))
    }

    /// Returns the files with their numbers, the oldest first.
    fn files(&self) -> io::Result<Vec<(u64, PathBuf)>> {
        let entries = match std::fs::read_dir(&self.dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries?,
        };
        let mut files = Vec::new();
        for entry in entries {
            let path = entry?.path();
            let name = path.file_name().and_then(|name| name.to_str()).and_then(|name| name.strip_suffix(ENDING));
            files.extend(name.and_then(|name| name.parse().ok()).map(|number: u64| (number, path.clone())));
        }
        files.sort();
        Ok(files)
    }

    /// Deletes the oldest files that exceed the size or age limit. A failed deletion is retried next time.
    fn drop_old(&self, files: Vec<(u64, PathBuf)>) {
        let sizes: Vec<_> = files.iter().map(|(_, path)| path.metadata().map_or(0, |found| found.len())).collect();
        let mut total: u64 = sizes.iter().sum();
        for ((_, path), bytes) in files.into_iter().zip(sizes) {
            let written = path.metadata().and_then(|found| found.modified()).unwrap_or_else(|_| SystemTime::now());
            let is_old = written.elapsed().is_ok_and(|age| age > self.limits.age);
            if total + FILE_BYTES <= self.limits.bytes && !is_old {
                break;
            }
            let _ = std::fs::remove_file(&path);
            total -= bytes;
        }
    }
}

/// Returns whether a file can be appended to. A crash may have truncated its last line.
fn is_whole(path: &Path) -> io::Result<bool> {
    let mut file = File::open(path)?;
    let bytes = file.metadata()?.len();
    if bytes == 0 || bytes >= FILE_BYTES {
        return Ok(bytes == 0);
    }
    let mut last = [0];
    file.seek(SeekFrom::End(-1))?;
    file.read_exact(&mut last)?;
    Ok(last == *b"\n")
}

/// Returns the time of the first line of a file.
fn first_time(path: &Path) -> Option<u64> {
    let mut lines = BufReader::new(File::open(path).ok()?).split(b'\n').map_while(Result::ok);
    lines.find_map(|line| serde_json::from_slice::<AuditRecord>(&line).ok()).map(|line| line.at_ms())
}

/// Returns whether a file was last written well before a time, so that neither it nor older files are wanted. The clock
/// of the member that wrote a line may be ahead of this one.
fn is_older(path: &Path, since_ms: u64) -> bool {
    let since = SystemTime::UNIX_EPOCH + Duration::from_millis(since_ms.saturating_sub(CLOCKS_APART_MS));
    path.metadata().and_then(|found| found.modified()).is_ok_and(|written| written < since)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(number: u64, node: &str) -> String {
        format!(r#"{{"receipt":"manager","at_ms":{number},"node":"{node}","manager":"mgt1"}}"#)
    }

    fn query(node: &str, since_ms: u64, last: usize) -> AuditQuery {
        AuditQuery { names: Some([node.to_owned()].into()), since_ms, last, ..AuditQuery::default() }
    }

    #[test]
    fn audit_records_are_found_by_node_and_time_after_a_torn_write() {
        let dir = tempfile::tempdir().expect("writable");
        let open = || AuditLog::in_state_dir(dir.path(), AuditRetention::default());
        assert_eq!(open().read(&query("n1", 0, 9)).expect("nothing yet"), [""; 0]);
        open().append(&[line(1, "n1"), line(2, "n10")]).expect("written");
        let file = dir.path().join(DIRECTORY).join("00000001.jsonl");
        let half = &line(3, "n1")[..20];
        std::fs::write(&file, format!("{}{half}", std::fs::read_to_string(&file).expect("readable"))).expect("cut");
        open().append(&[line(4, "n1")]).expect("written");
        open().append(&[line(5, "n1")]).expect("written");
        assert_eq!(open().read(&query("n1", 0, 9)).expect("readable"), [line(1, "n1"), line(4, "n1"), line(5, "n1")]);
        assert_eq!(open().read(&query("n1", 5, 9)).expect("readable"), [line(5, "n1")]);
        open().append(&[line(9_000, "n1")]).expect("written");
        let more = r#"{"receipt":"more","at_ms":5}"#.to_owned();
        assert_eq!(open().read(&query("n1", 0, 1)).expect("readable"), [line(9_000, "n1"), more]);
        assert_eq!(std::fs::read_dir(dir.path().join(DIRECTORY)).expect("there").count(), 2);
    }

    #[test]
    fn the_oldest_files_are_deleted_beyond_the_size_limit() {
        let dir = tempfile::tempdir().expect("writable");
        let limits = AuditRetention { bytes: 3 * FILE_BYTES, ..AuditRetention::default() };
        let mut audit_log = AuditLog::in_state_dir(dir.path(), limits);
        let many: Vec<_> = (1..60_000).map(|number| line(number, "n1")).collect();
        let set = r#"{"receipt":"values","collective":"c","at_ms":7,"nodes":["n2"],"command":"attrib"}"#;
        audit_log.append(&[set.to_owned()]).expect("written");
        for _ in 0..6 {
            audit_log.append(&many).expect("written");
        }
        let sizes = std::fs::read_dir(dir.path().join(DIRECTORY)).expect("there");
        let sizes: Vec<_> = sizes.map(|file| file.and_then(|file| file.metadata()).expect("there").len()).collect();
        assert!(sizes.len() < 6 && sizes.iter().sum::<u64>() <= limits.bytes + FILE_BYTES, "{sizes:?}");
        let left = audit_log.read(&query("n1", 59_999, 9)).expect("readable").len();
        assert!((2..6).contains(&left), "{left}");
        let query = AuditQuery { collective: Some("c".to_owned()), ..query("n2", 0, 9) };
        let found = audit_log.read(&query).expect("readable");
        assert_eq!(found[0], r#"{"receipt":"dropped","at_ms":1}"#);
        assert!(found[1].contains("attrib"), "one kind of lines does not push out the other: {found:?}");
    }
}
