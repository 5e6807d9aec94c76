//! One directory of the audit log, with its own size limit.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Write};
use std::ops::Range;
use std::path::Path;
use std::time::{Duration, SystemTime};

use collective_api::{AuditQuery, AuditRecord, AuditSearch};
use collective_types::time::millis;

use super::HOUR_MS;
use super::lines::{self, FORMAT};
use crate::DamageReport;
use crate::dir::{self, Make};
use crate::record_files::{Appender, Content, Lock, RecordFiles, Stamp};

/// The file name suffix, which follows a number.
const ENDING: &str = ".jsonl";
/// The file with the time before which records were deleted.
const DROPPED: &str = "dropped";
/// The size at which a file is rotated.
pub(super) const FILE_BYTES: u64 = 4 << 20;
/// How far the clocks of members may differ without a line being missed, in milliseconds.
const CLOCKS_APART_MS: u64 = 600_000;

/// Where the records of a series come from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    /// They are appended as they occur, and the files are numbered from 1.
    Own,
    /// They are copied in any order, so the number of a file is the end of the hour of its newest record, or a little more.
    Copied,
}

/// The files of one directory.
#[derive(Clone, Debug)]
pub(super) struct Series {
    pub(super) name: &'static str,
    pub(super) files: RecordFiles,
    origin: Origin,
    damage: DamageReport,
}

pub(super) fn file_name(number: u64) -> String {
    format!("{number:08}{ENDING}")
}

pub(super) fn number_in(name: &str) -> Option<u64> {
    name.strip_suffix(ENDING)?.parse().ok()
}

impl Series {
    pub(super) fn new(state_dir: &Path, name: &'static str, origin: Origin, damage: DamageReport) -> Self {
        Self { name, files: RecordFiles::new(state_dir, name, FORMAT), origin, damage }
    }

    /// Returns the numbers of the files, the oldest first.
    pub(super) fn numbers(&self) -> io::Result<Vec<u64>> {
        let mut numbers: Vec<_> = self.files.names()?.iter().filter_map(|name| number_in(name)).collect();
        numbers.sort_unstable();
        Ok(numbers)
    }

    /// Appends lines to the `open` file, or opens another. `limit` returns the size limit.
    pub(super) fn append(
        &self,
        open: &mut Option<Appender>,
        lines: &[String],
        limit: impl Fn() -> u64,
    ) -> io::Result<()> {
        if lines.is_empty() {
            return Ok(());
        }
        let lock = self.files.lock()?;
        let mut appender = match open.take() {
            Some(appender) if appender.bytes < FILE_BYTES && appender.is_current() => appender,
            _ => {
                let number = self.next_number()?;
                let appender = self.files.appender(&lock, &file_name(number))?;
                self.evict(&lock, limit())?;
                appender
            }
        };
        // After a failure, the file may end with a partial line, so it is examined again.
        appender.append(&lock, lines)?;
        *open = Some(appender);
        Ok(())
    }

    fn next_number(&self) -> io::Result<u64> {
        let Some(last) = self.numbers()?.pop() else { return Ok(1) };
        let name = file_name(last);
        let has_room = self.files.size(&name) < FILE_BYTES && self.files.read(&name)?.is_appendable();
        Ok(if has_room { last } else { last + 1 })
    }

    /// Stores copied lines. Small copies share a file, so that a flapping link does not create thousands.
    pub(super) fn add_copies(&self, mut copies: Vec<String>, limit: u64) -> io::Result<()> {
        debug_assert_eq!(self.origin, Origin::Copied);
        let Some(newest_ms) = copies.iter().filter_map(|line| lines::time_of(line)).max() else { return Ok(()) };
        let bytes: u64 = copies.iter().map(|line| line.len() as u64).sum();
        let lock = self.files.lock()?;

        let taken = self.numbers()?;
        let mut number = newest_ms.checked_next_multiple_of(HOUR_MS).unwrap_or(newest_ms);
        while taken.binary_search(&number).is_ok() {
            if self.files.size(&file_name(number)) + bytes <= FILE_BYTES {
                let content = self.files.read(&file_name(number))?;
                // Rewriting a damaged file would hide the damage.
                if !content.is_damaged {
                    copies.splice(..0, lines::of(&content).into_iter().map(str::to_owned));
                    break;
                }
            }
            number = number.wrapping_add(1);
        }

        // Searches and the expiry expect the oldest line first.
        copies.sort_by_cached_key(|line| lines::time_of(line));
        self.files.rewrite(&lock, &file_name(number), &copies)?;
        // A rewrite keeps the modification time, by which searches skip files.
        File::open(self.files.dir.join(file_name(number)))?.set_modified(SystemTime::now())?;
        self.evict(&lock, limit)
    }

    /// Deletes the oldest files beyond a size limit. A failed deletion is retried next time.
    pub(super) fn evict(&self, lock: &Lock, limit: u64) -> io::Result<()> {
        let numbers = self.numbers()?;
        // The newest file always stays, and counts as full.
        let mut total = FILE_BYTES;
        for &[number, next] in numbers.windows(2).rev().filter_map(<[u64]>::first_chunk) {
            total += self.files.size(&file_name(number));
            if total <= limit {
                continue;
            }
            let dropped_ms = match self.origin {
                Origin::Own => first_time(&self.files.dir.join(file_name(next))),
                Origin::Copied => self.last_time(number).map(|at_ms| at_ms.saturating_add(1)),
            };
            if self.files.remove(lock, &file_name(number)).is_ok() {
                self.note_dropped(dropped_ms.unwrap_or_default());
            }
        }
        Ok(())
    }

    fn last_time(&self, number: u64) -> Option<u64> {
        lines::time_of(lines::of(&self.files.read(&file_name(number)).ok()?).last()?)
    }

    /// Returns a value that changes whenever a file does.
    pub(super) fn stamp(&self, number: u64) -> Option<Stamp> {
        self.files.stamp(&file_name(number))
    }

    /// Reads a file, and reports and removes its damaged lines.
    pub(super) fn read(&self, number: u64) -> io::Result<Content> {
        let name = file_name(number);
        self.files.read_and_repair(&name, || self.damage.add(&format!("{}/{name}", self.name)))
    }

    /// Verifies a file, and deletes the lines that are older than `retained_ms`. Returns its size.
    pub(super) fn maintain(&self, number: u64, retained_ms: Option<&Range<u64>>) -> io::Result<u64> {
        let content = self.read(number)?;
        let mut lines = lines::of(&content);
        // A clock that was behind has left a time that would make searches skip the file.
        if let Some(newest_ms) = lines.iter().filter_map(|line| lines::time_of(line)).max()
            && self.is_older(number, newest_ms)
        {
            let file = File::open(self.files.dir.join(file_name(number)))?;
            file.set_modified(SystemTime::UNIX_EPOCH + Duration::from_millis(newest_ms))?;
        }
        if let Some(retained_ms) = retained_ms
            && lines::remove_expired(&mut lines, retained_ms)
        {
            self.delete_expired(&file_name(number), retained_ms)?;
        }
        Ok(content.size())
    }

    fn delete_expired(&self, name: &str, retained_ms: &Range<u64>) -> io::Result<()> {
        let lock = self.files.lock()?;
        // Lines may have been appended since the file was read.
        let content = self.files.read(name)?;
        if content.is_damaged {
            return Err(io::Error::other(format!("{}/{name} is damaged", self.name)));
        }
        let mut lines = lines::of(&content);
        lines::remove_expired(&mut lines, retained_ms);
        self.note_dropped(retained_ms.start);
        if lines.is_empty() { self.files.remove(&lock, name) } else { self.files.rewrite(&lock, name, &lines) }
    }

    /// Returns the matching lines, and lines that describe any omissions. Those before `shown_ms` are hidden.
    pub(super) fn search(&self, query: &AuditQuery, shown_ms: Option<&Range<u64>>) -> io::Result<Vec<String>> {
        let numbers = self.numbers()?;
        let mut search = AuditSearch::new(query);
        let mut dropped_ms = self.dropped_before(numbers.first().copied());
        for number in numbers.into_iter().rev() {
            // The periods of copied files overlap, so an earlier file may have later lines.
            if search.unread_until_ms().is_some_and(|until_ms| self.origin == Origin::Own || number <= until_ms) {
                break;
            }
            if self.is_older(number, query.since_ms) {
                continue;
            }
            let content = self.read(number)?;
            let mut lines = lines::of(&content);
            if let Some(shown_ms) = shown_ms
                && lines::remove_expired(&mut lines, shown_ms)
            {
                dropped_ms = dropped_ms.max(shown_ms.start);
            }
            search.offer_file(&lines);
        }
        let mut found = search.finish();
        if dropped_ms > query.since_ms {
            found.extend(serde_json::to_string(&AuditRecord::Dropped { at_ms: dropped_ms }));
        }
        Ok(found)
    }

    /// Returns whether a file was last written well before a time. The clock of a line's author may be ahead.
    pub(super) fn is_older(&self, number: u64, since_ms: u64) -> bool {
        let since = SystemTime::UNIX_EPOCH + Duration::from_millis(since_ms.saturating_sub(CLOCKS_APART_MS));
        let found = self.files.dir.join(file_name(number)).metadata();
        found.and_then(|found| found.modified()).is_ok_and(|written| written < since)
    }

    /// Returns the time before which lines were deleted, or 0. `first` is the number of the oldest file.
    fn dropped_before(&self, first: Option<u64>) -> u64 {
        let evicted_ms = match first {
            Some(number @ 2..) if self.origin == Origin::Own => first_time(&self.files.dir.join(file_name(number))),
            _ => None,
        };
        evicted_ms.max(read_number(&self.files.dir.join(DROPPED))).unwrap_or_default()
    }

    /// Returns the time before which the retention has deleted lines, or 0.
    pub(super) fn dropped_ms(&self) -> u64 {
        // A time from a clock that was ahead would keep this member from copying any records until then.
        read_number(&self.files.dir.join(DROPPED)).filter(|at_ms| *at_ms <= now_ms()).unwrap_or_default()
    }

    fn note_dropped(&self, before_ms: u64) {
        let before_ms = before_ms.min(now_ms());
        // A full disk must not prevent the deletion.
        let _ = write_text(&self.files.dir.join(DROPPED), &before_ms.max(self.dropped_ms()).to_string());
    }
}

fn now_ms() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().map_or(0, millis)
}

/// Returns the time of the first line of a file.
fn first_time(path: &Path) -> Option<u64> {
    BufReader::new(File::open(path).ok()?).lines().map_while(Result::ok).find_map(|line| lines::time_of(&line))
}

pub(super) fn read_number(path: &Path) -> Option<u64> {
    std::fs::read_to_string(path).ok()?.parse().ok()
}

/// Replaces a small file atomically.
pub(super) fn write_text(path: &Path, text: &str) -> io::Result<()> {
    // Files that differ only in their extension may be replaced at the same time.
    let temporary = path.with_extension(format!("{}new", path.extension().unwrap_or_default().display()));
    dir::remove(&temporary)?;
    let mut file = dir::open_private(&temporary, Make::New)?;
    file.write_all(text.as_bytes())?;
    dir::sync_data(&file)?;
    std::fs::rename(temporary, path)
}
