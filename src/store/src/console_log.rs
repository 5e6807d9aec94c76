//! Console logs on disk: each node's console output with a timestamp on every line, rotated between two files.
//!
//! A file ends with the lines that are still on the screen. They are replaced whenever they change, so a reader sees a
//! prompt at once, and a progress bar still takes a single line.

mod screen;

use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use collective_api::ConsoleLine;
use collective_types::time::{WallTime, millis};

use self::screen::{Line, Screen};
use super::dir::{self, Make};

/// The directory of the files, in the state directory.
const DIRECTORY: &str = "consoles";
/// The size at which a file is full.
const FILE_BYTES: u64 = 512 << 10;
/// The total size limit. Above it, the least recently written files are deleted.
const ALL_BYTES: u64 = 256 << 20;

/// The log of one console.
#[derive(Debug)]
pub struct ConsoleWriter {
    dir: PathBuf,
    name: String,
    file: Option<LogFile>,
    screen: Screen,
}

#[derive(Debug)]
struct LogFile {
    file: File,
    /// The offset at which the unfinished lines begin.
    finished_bytes: u64,
    bytes: u64,
}

impl ConsoleWriter {
    /// Creates the writer of the recording with this name. Its file is created with the first line.
    pub fn new(state_dir: &Path, name: &str) -> Self {
        let dir = state_dir.join(DIRECTORY);
        Self { dir, name: name.to_owned(), file: None, screen: Screen::default() }
    }

    /// Adds what a console has printed. It can be read at once, even if its line has not ended.
    ///
    /// # Errors
    /// When the disk is full or fails.
    pub fn append(&mut self, printed: &[u8], now: SystemTime) -> io::Result<()> {
        match self.screen.draw(printed, wall_time(now)) {
            Some(finished) => self.write(&finished),
            None => Ok(()),
        }
    }

    /// Ends the lines that are still on the screen, so that further output does not replace them.
    ///
    /// # Errors
    /// When the disk is full or fails.
    pub fn finish(&mut self, now: SystemTime) -> io::Result<()> {
        let finished = self.screen.finish(wall_time(now));
        self.write(&finished)
    }

    /// Replaces the unfinished lines at the end of the file.
    fn write(&mut self, finished: &[Line]) -> io::Result<()> {
        let mut text = timestamped(finished);
        let finished_bytes = text.len() as u64;
        text += &timestamped(&self.screen.unfinished());
        if text.is_empty() && self.file.is_none() {
            return Ok(());
        }

        let mut log = self.take_file()?;
        log.file.write_all_at(text.as_bytes(), log.finished_bytes)?;
        let end = log.finished_bytes + text.len() as u64;
        if end < log.bytes {
            log.file.set_len(end)?;
        }
        log.finished_bytes += finished_bytes;
        log.bytes = end;
        self.file = Some(log);
        Ok(())
    }

    /// Returns the file to write to, which is a new one if the last is full.
    fn take_file(&mut self) -> io::Result<LogFile> {
        let (path, old) = paths(&self.dir, &self.name);
        match self.file.take() {
            Some(log) if log.finished_bytes < FILE_BYTES => return Ok(log),
            Some(full) => {
                full.file.set_len(full.finished_bytes)?;
                std::fs::rename(&path, old)?;
            }
            None => {}
        }

        dir::make_dir(&self.dir, rustix::process::geteuid().as_raw()).map_err(io::Error::other)?;
        drop_oldest(&self.dir)?;
        let file = dir::open_private(&path, Make::IfMissing).map_err(io::Error::other)?;
        let bytes = file.metadata()?.len();
        Ok(LogFile { file, finished_bytes: bytes, bytes })
    }
}

fn wall_time(time: SystemTime) -> WallTime {
    WallTime(time.duration_since(SystemTime::UNIX_EPOCH).map_or(0, millis))
}

fn timestamp(time: WallTime) -> String {
    humantime::format_rfc3339_millis(SystemTime::UNIX_EPOCH + Duration::from_millis(time.0)).to_string()
}

fn timestamped(lines: &[Line]) -> String {
    lines.iter().map(|line| format!("{} {}\n", timestamp(line.time), line.text)).collect()
}

/// A recording, or a period of it.
#[derive(Debug)]
pub struct Recording {
    /// The name that its writer was given.
    pub name: String,
    /// The time of the earliest line to read.
    pub since: Option<WallTime>,
    /// The time of the first line to leave out.
    pub until: Option<WallTime>,
}

impl Recording {
    /// Selects all lines of a recording.
    pub const fn whole(name: String) -> Self {
        Self { name, since: None, until: None }
    }

    fn read(&self, dir: &Path) -> io::Result<Vec<ConsoleLine>> {
        let since = self.since.map(timestamp).unwrap_or_default();
        let until = self.until.map(timestamp);
        let mut lines = Vec::new();
        let (path, old) = paths(dir, &self.name);
        for path in [old, path] {
            // The file is read in one piece, because its end may be replaced meanwhile.
            let bytes = match std::fs::read(path) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                bytes => bytes?,
            };
            for (at, text) in String::from_utf8_lossy(&bytes).lines().filter_map(|line| line.split_once(' ')) {
                if at >= since.as_str() && until.as_deref().is_none_or(|until| at < until) {
                    lines.push(ConsoleLine { at: at.to_owned(), member: None, text: text.to_owned() });
                }
            }
        }
        Ok(lines)
    }
}

/// Returns the names of all recordings.
pub fn recording_names(state_dir: &Path) -> BTreeSet<String> {
    let files = std::fs::read_dir(state_dir.join(DIRECTORY)).into_iter().flatten().flatten();
    files.filter_map(|file| Some(file.file_name().to_str()?.rsplit_once(".log")?.0.to_owned())).collect()
}

/// Returns what some recordings have since a time, at most the last `last` lines.
///
/// # Errors
/// When a file cannot be read.
pub fn read_console(
    state_dir: &Path,
    recordings: &[Recording],
    since: &str,
    last: usize,
) -> io::Result<Vec<ConsoleLine>> {
    let mut parts = Vec::new();
    for recording in recordings {
        parts.push(recording.read(&state_dir.join(DIRECTORY))?);
    }
    // The lines of one recording keep their order, even if the clock has gone back.
    parts.sort_by_key(|lines| lines.last().map(|line| line.at.clone()));

    let mut lines: Vec<_> = parts.into_iter().flatten().filter(|line| line.at.as_str() >= since).collect();
    Ok(lines.split_off(lines.len().saturating_sub(last)))
}

fn paths(dir: &Path, name: &str) -> (PathBuf, PathBuf) {
    (dir.join(format!("{name}.log")), dir.join(format!("{name}.log.old")))
}

/// Deletes files until the total size is within the limit.
fn drop_oldest(dir: &Path) -> io::Result<()> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(dir)? {
        let entry = entry?;
        let about = entry.metadata()?;
        files.push((about.modified()?, about.len(), entry.path()));
    }
    files.sort();
    let mut total: u64 = files.iter().map(|(_, bytes, _)| bytes).sum();
    for (_, bytes, path) in files {
        if total <= ALL_BYTES {
            break;
        }
        std::fs::remove_file(path)?;
        total -= bytes;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn console_lines_are_timestamped_plain_text_and_the_oldest_are_dropped() {
        let dir = tempfile::tempdir().expect("writable");
        let at = |seconds| SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
        let mut log = ConsoleWriter::new(dir.path(), "n1");
        log.append(b"\x1b[1mboo", at(1)).expect("written");
        log.append(b"t\x1b[0m\r\n10 %\r90 %\r\n\xc3", at(2)).expect("written");
        log.append(b"\xa9 login: ", at(3)).expect("written");
        log.finish(at(4)).expect("written");
        let texts = |since: &str, last| {
            let lines = read_console(dir.path(), &[Recording::whole("n1".to_owned())], since, last).expect("readable");
            lines.into_iter().map(|line| format!("{} {}", line.at, line.text)).collect::<Vec<_>>()
        };
        let second = "1970-01-01T00:00:02.000Z 90 %";
        let last = "1970-01-01T00:00:04.000Z é login:";
        assert_eq!(texts("", 9), ["1970-01-01T00:00:02.000Z boot", second, last]);
        assert_eq!(texts("1970-01-01T00:00:03", 9), [last]);
        assert_eq!(texts("", 1), [last]);

        let many = b"0123456789\n".repeat(10_000);
        for _ in 0..20 {
            log.append(&many, at(5)).expect("written");
        }
        let sizes = std::fs::read_dir(dir.path().join(DIRECTORY)).expect("there");
        let sizes: Vec<_> = sizes.map(|file| file.and_then(|file| file.metadata()).expect("there").len()).collect();
        assert!(sizes.len() == 2 && sizes.iter().all(|bytes| *bytes < 2 * FILE_BYTES), "{sizes:?}");
    }

    #[test]
    fn a_redrawn_status_line_changes_neither_the_lines_above_it_nor_their_times() {
        let dir = tempfile::tempdir().expect("writable");
        let at = |seconds| SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
        let mut log = ConsoleWriter::new(dir.path(), "n1");
        log.append(b"FAILED\r\nwaiting\r\n", at(1)).expect("written");
        for second in 2..50 {
            log.append(format!("\x1bM\r\x1b[Kwaiting {second}s\r\n").as_bytes(), at(second)).expect("written");
        }
        log.finish(at(59)).expect("written");

        let stored = std::fs::read_to_string(paths(&log.dir, "n1").0).expect("readable");
        assert_eq!(stored, "1970-01-01T00:00:01.000Z FAILED\n1970-01-01T00:00:49.000Z waiting 49s\n");
    }

    #[test]
    fn a_waiting_prompt_is_readable_at_once_and_logged_once() {
        let dir = tempfile::tempdir().expect("writable");
        let texts = |last| {
            let lines = read_console(dir.path(), &[Recording::whole("n1".to_owned())], "", last).expect("readable");
            lines.into_iter().map(|line| line.text).collect::<Vec<_>>().join("|")
        };
        let mut log = ConsoleWriter::new(dir.path(), "n1");
        for (printed, expected) in [
            ("boot\r\nlogin: ", "boot|login:"),
            ("root", "boot|login: root"),
            ("\r\nplease wait", "boot|login: root|please wait"),
            ("\r\x1b[K", "boot|login: root"),
            ("#", "boot|login: root|#"),
        ] {
            log.append(printed.as_bytes(), SystemTime::UNIX_EPOCH).expect("written");
            assert_eq!(texts(9), expected);
        }

        // The daemon was killed, and the next session begins.
        let mut log = ConsoleWriter::new(dir.path(), "n1");
        log.append(b"again", SystemTime::UNIX_EPOCH).expect("written");
        assert_eq!(texts(9), "boot|login: root|#|again");

        let until_full = [b"\n".repeat(FILE_BYTES as usize / 20), b"one\ntw".to_vec()].concat();
        log.append(&until_full, SystemTime::UNIX_EPOCH).expect("written");
        log.append(b"o", SystemTime::UNIX_EPOCH).expect("written");
        assert!(paths(&log.dir, "n1").1.exists());
        assert_eq!(texts(2), "one|two", "the rotated file keeps no unfinished line");
    }
}
