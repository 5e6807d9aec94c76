//! Console logs on disk: each node's console output with a timestamp on every line, rotated between two files.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anstream::adapter::StripBytes;
use collective_api::ConsoleLine;
use collective_types::name::NodeName;

use super::dir::{self, Make};

/// The directory of the files, in the state directory.
const DIRECTORY: &str = "consoles";
/// The size at which a file is full.
const FILE_BYTES: u64 = 512 << 10;
/// The total size limit. Above it, the least recently written files are deleted.
const ALL_BYTES: u64 = 256 << 20;
/// A longer line is written in parts.
const LINE_BYTES_MAX: usize = 8 << 10;

/// The log of one console.
#[derive(Debug)]
pub struct ConsoleWriter {
    dir: PathBuf,
    node: NodeName,
    file: Option<(File, u64)>,
    strip: StripBytes,
    /// The output of the current, incomplete line.
    line: Vec<u8>,
}

impl ConsoleWriter {
    /// Creates the log writer for a node. Its file is created with the first line.
    pub fn new(state_dir: &Path, node: &NodeName) -> Self {
        let dir = state_dir.join(DIRECTORY);
        Self { dir, node: node.clone(), file: None, strip: StripBytes::new(), line: Vec::new() }
    }

    /// Adds what a console has printed. Lines are written when they end.
    ///
    /// # Errors
    /// When the disk is full or fails.
    pub fn append(&mut self, printed: &[u8], now: SystemTime) -> io::Result<()> {
        let text: Vec<u8> = self.strip.strip_next(printed).flatten().copied().collect();
        let mut lines = Vec::new();
        for piece in text.split_inclusive(|byte| *byte == b'\n') {
            self.line.extend_from_slice(piece);
            if piece.ends_with(b"\n") || self.line.len() >= LINE_BYTES_MAX {
                self.end_line(&mut lines, now);
            }
        }
        self.write(&lines)
    }

    /// Writes the last line, which may have no end.
    ///
    /// # Errors
    /// When the disk is full or fails.
    pub fn finish(&mut self, now: SystemTime) -> io::Result<()> {
        let mut lines = Vec::new();
        if !self.line.is_empty() {
            self.end_line(&mut lines, now);
        }
        self.write(&lines)
    }

    fn end_line(&mut self, lines: &mut Vec<u8>, now: SystemTime) {
        let line = std::mem::take(&mut self.line);
        let line = line.trim_ascii_end();
        // Of a line that was overwritten, such as a progress bar, only the final state is logged.
        let shown = line.rsplit(|byte| *byte == b'\r').next().unwrap_or_default();
        lines.extend(format!("{} ", humantime::format_rfc3339_millis(now)).into_bytes());
        lines.extend(String::from_utf8_lossy(shown).into_owned().into_bytes());
        lines.push(b'\n');
    }

    fn write(&mut self, lines: &[u8]) -> io::Result<()> {
        if lines.is_empty() {
            return Ok(());
        }
        let (path, old) = paths(&self.dir, &self.node);
        if self.file.as_ref().is_some_and(|(_, bytes)| *bytes >= FILE_BYTES) {
            self.file = None;
            std::fs::rename(&path, old)?;
        }
        if self.file.is_none() {
            dir::make_dir(&self.dir, rustix::process::geteuid().as_raw()).map_err(io::Error::other)?;
            drop_oldest(&self.dir)?;
            let mut file = dir::open_private(&path, Make::IfMissing).map_err(io::Error::other)?;
            let bytes = file.seek(SeekFrom::End(0))?;
            self.file = Some((file, bytes));
        }
        let Some((file, bytes)) = &mut self.file else { return Ok(()) };
        file.write_all(lines)?;
        *bytes += lines.len() as u64;
        Ok(())
    }
}

/// Returns what the console of a node has printed since a time, at most the last `last` lines.
///
/// # Errors
/// When a file cannot be read.
pub fn read_console(state_dir: &Path, node: &NodeName, since: &str, last: usize) -> io::Result<Vec<ConsoleLine>> {
    let mut lines = VecDeque::new();
    let (path, old) = paths(&state_dir.join(DIRECTORY), node);
    for path in [old, path] {
        let file = match File::open(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            file => file?,
        };
        for line in BufReader::new(file).split(b'\n') {
            let line = String::from_utf8_lossy(&line?).into_owned();
            let Some((at, text)) = line.split_once(' ').filter(|(at, _)| *at >= since) else { continue };
            lines.push_back(ConsoleLine { at: at.to_owned(), member: None, text: text.to_owned() });
            if lines.len() > last {
                lines.pop_front();
            }
        }
    }
    Ok(lines.into())
}

fn paths(dir: &Path, node: &NodeName) -> (PathBuf, PathBuf) {
    (dir.join(format!("{node}.log")), dir.join(format!("{node}.log.old")))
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
    use std::time::Duration;

    use super::*;

    #[test]
    fn console_lines_are_timestamped_plain_text_and_the_oldest_are_dropped() {
        let dir = tempfile::tempdir().expect("writable");
        let node = NodeName::new("n1").expect("a name");
        let at = |seconds| SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
        let mut log = ConsoleWriter::new(dir.path(), &node);
        log.append(b"\x1b[1mboo", at(1)).expect("written");
        log.append(b"t\x1b[0m\r\n10 %\r90 %\r\n\xc3", at(2)).expect("written");
        log.append(b"\xa9 login: ", at(3)).expect("written");
        log.finish(at(4)).expect("written");
        let texts = |since: &str, last| {
            let lines = read_console(dir.path(), &node, since, last).expect("readable");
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
}
