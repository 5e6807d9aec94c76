//! Copies the audit log file by file: to a new member, for a repair, and to and from a backup.

use std::collections::HashSet;
use std::hash::{BuildHasher, RandomState};
use std::io::{self, ErrorKind, Read, Write};

use collective_api::AuditRecord;
use data_encoding::BASE64;
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;

use super::series::write_text;
use super::{AuditLog, lines};

/// The size limit of an unpacked file. Files are rotated at 4 MiB, but one append may be large.
const UNPACKED_BYTES_MAX: u64 = 64 << 20;
/// The file that names the state of the collective for which the whole log was copied.
const COMPLETE: &str = "complete";

/// Adds the files of other members to an audit log, and leaves out the lines that it has.
#[derive(Debug)]
pub struct AuditImport {
    log: AuditLog,
    /// The hashes of all lines.
    known: HashSet<u64>,
    hasher: RandomState,
}

#[doc(hidden)]
impl AuditLog {
    /// Returns a line for each file with records: its name, its size and a checksum.
    pub fn listing(&self) -> io::Result<Vec<String>> {
        let mut listing = Vec::new();
        for name in self.file_names()? {
            let bytes = self.intact_bytes(&name)?;
            if !bytes.is_empty() {
                listing.push(format!("{name} {} {:08x}", bytes.len(), crc32c::crc32c(&bytes)));
            }
        }
        Ok(listing)
    }

    /// Returns the intact lines of a file, with gzip and Base64. A file that retention has deleted is empty.
    pub fn export(&self, name: &str) -> io::Result<String> {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::new(2));
        encoder.write_all(&self.intact_bytes(name)?)?;
        Ok(BASE64.encode(&encoder.finish()?))
    }

    fn intact_bytes(&self, name: &str) -> io::Result<Vec<u8>> {
        let (series, number) = self.locate(name)?;
        Ok(series.read(number)?.records().concat())
    }

    /// Returns whether the whole log was copied for a state of the collective.
    pub fn is_complete_for(&self, state: &str) -> bool {
        std::fs::read_to_string(self.copied.files.dir.join(COMPLETE)).is_ok_and(|found| found == state)
    }

    /// Records that the whole log was copied for a state of the collective.
    pub fn set_complete_for(&self, state: &str) -> io::Result<()> {
        let _lock = self.copied.files.lock()?;
        write_text(&self.copied.files.dir.join(COMPLETE), state)
    }
}

impl AuditImport {
    /// Reads the whole log once.
    ///
    /// # Errors
    /// When a file cannot be read.
    pub fn begin(log: &AuditLog) -> io::Result<Self> {
        let mut import = Self { log: log.reader(), known: HashSet::new(), hasher: RandomState::new() };
        for series in log.series() {
            for number in series.numbers()? {
                let content = series.read(number)?;
                import.known.extend(lines::of(&content).iter().map(|line| import.hasher.hash_one(line.trim_end())));
            }
        }
        Ok(import)
    }

    /// Returns the lines of an exported file.
    ///
    /// # Errors
    /// [`ErrorKind::InvalidData`] if it is something else.
    pub fn unpack(exported: &str) -> io::Result<Vec<String>> {
        let invalid = |cause: &str| io::Error::new(ErrorKind::InvalidData, format!("the audit file {cause}"));
        let packed = BASE64.decode(exported.as_bytes()).map_err(|_| invalid("is not in Base64"))?;
        let text = io::read_to_string(GzDecoder::new(packed.as_slice()).take(UNPACKED_BYTES_MAX + 1));
        let text = text.map_err(|_| invalid("is not text that was compressed with gzip"))?;
        if text.len() as u64 > UNPACKED_BYTES_MAX {
            return Err(invalid(&format!("is larger than {} MiB", UNPACKED_BYTES_MAX >> 20)));
        }
        if !text.lines().all(|line| lines::is_valid(line.as_bytes())) {
            return Err(invalid("has a line that is not JSON"));
        }
        Ok(text.lines().map(str::to_owned).collect())
    }

    /// Moves the records of changes from one collective to another, because a search shows only those of its own.
    pub fn adopt(lines: &mut [String], from: &str, to: &str) {
        for line in lines.iter_mut().filter(|line| from != to && line.contains(from)) {
            let Ok(mut record) = serde_json::from_str(line) else { continue };
            if let AuditRecord::Change(change) | AuditRecord::Values(change) = &mut record
                && change.collective == from
            {
                to.clone_into(&mut change.collective);
                // The history is not restored, so the command would fail.
                change.undo = None;
                *line = serde_json::to_string(&record).expect("a record is plain data");
            }
        }
    }

    /// Stores the lines of one file that are new, and returns their number.
    ///
    /// # Errors
    /// When the disk is full or fails. The call can be repeated.
    pub fn add(&mut self, mut lines: Vec<String>) -> io::Result<usize> {
        lines.retain(|line| !self.known.contains(&self.hasher.hash_one(line.trim_end())));
        self.log.store_copies(&lines)?;
        self.known.extend(lines.iter().map(|line| self.hasher.hash_one(line.trim_end())));
        Ok(lines.len())
    }
}
