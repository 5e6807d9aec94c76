//! Copies the audit log file by file, to and from a backup.

use std::borrow::Cow;
use std::io::{self, ErrorKind, Read, Write};

use collective_api::AuditRecord;
use collective_api::answers::ListedAuditFile;
use collective_types::memory::{Allowance, Shortage};
use data_encoding::BASE64;
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;

use super::index::{AuditIndex, Entry};
use super::series::{FILE_BYTES, write_text};
use super::{AuditLog, lines};

/// The size limit of an unpacked file. Files are rotated at 4 MiB, but one append may be large.
pub(super) const UNPACKED_BYTES_MAX: u64 = 64 << 20;
/// The limit on its lines. A real record has more than 64 bytes.
const LINES_MAX: usize = 1 << 20;
/// An import holds each byte about this many times, and needs this much memory for each line.
const COPIES_IN_MEMORY: usize = 4;
const MEMORY_PER_LINE: usize = 200;
/// The file that names the state of the collective for which the whole log was copied.
const COMPLETE: &str = "complete";

impl AuditLog {
    /// Lists the files that have records.
    pub fn listing(&self) -> io::Result<Vec<ListedAuditFile>> {
        let mut listing = Vec::new();
        for name in self.file_names()? {
            let bytes = self.intact_bytes(&name)?;
            if !bytes.is_empty() {
                listing.push(ListedAuditFile::new(name, bytes.len() as u64, crc32c::crc32c(&bytes)));
            }
        }
        Ok(listing)
    }

    /// Returns the intact lines of a file, with gzip and Base64. A file that retention has deleted is empty.
    pub fn export(&self, name: &str) -> io::Result<String> {
        pack(&self.intact_bytes(name)?)
    }

    fn intact_bytes(&self, name: &str) -> io::Result<Vec<u8>> {
        let (series, number) = self.locate(name)?;
        Ok(series.read(number)?.records().concat())
    }

    /// Returns the last state of the collective for which the whole log was copied.
    pub fn complete_for(&self) -> Option<String> {
        std::fs::read_to_string(self.copied.files.dir.join(COMPLETE)).ok()
    }

    /// Records that the whole log was copied for a state of the collective.
    pub fn set_complete_for(&self, state: &str) -> io::Result<()> {
        let _lock = self.copied.files.lock()?;
        write_text(&self.copied.files.dir.join(COMPLETE), state)
    }
}

/// A file of a backup that is being restored.
#[derive(Clone, Copy, Debug)]
pub struct RestoredFile<'a> {
    /// As [`AuditLog::export`] has returned it.
    pub exported: &'a str,
    /// The collective that it is from.
    pub from: &'a str,
    /// The collective of this member.
    pub to: &'a str,
}

impl AuditIndex {
    /// Stores the lines of a file that are new, and returns their number. The call can be repeated.
    ///
    /// # Errors
    /// [`ErrorKind::InvalidData`] if it is no exported file, [`ErrorKind::OutOfMemory`] if it exceeds the allowance,
    /// and others when the disk fails.
    pub fn restore(&mut self, file: RestoredFile<'_>, memory: &Allowance) -> io::Result<usize> {
        let text = unpack(file.exported, memory)?;
        let lines: Vec<_> = text.lines().map(|line| adopt(line, file.from, file.to)).collect();
        self.add(lines.iter().filter_map(|line| Entry::of(line)).collect())
    }
}

/// Moves the record of a change from one collective to another, because a search shows only those of its own.
fn adopt<'a>(line: &'a str, from: &str, to: &str) -> Cow<'a, str> {
    if from != to
        && line.contains(from)
        && let Ok(mut record) = serde_json::from_str(line)
        && let AuditRecord::Change(change) | AuditRecord::Values(change) = &mut record
        && change.collective == from
    {
        to.clone_into(&mut change.collective);
        // The history is not restored, so the command would fail.
        change.undo = None;
        return serde_json::to_string(&record).expect("a record is plain data").into();
    }
    line.into()
}

pub(super) fn pack(lines: &[u8]) -> io::Result<String> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::new(2));
    encoder.write_all(lines)?;
    Ok(BASE64.encode(&encoder.finish()?))
}

/// Returns the lines of an exported file, and reserves the memory for importing them.
pub(super) fn unpack(exported: &str, memory: &Allowance) -> io::Result<String> {
    let packed = BASE64.decode(exported.as_bytes()).map_err(|_| invalid("is not in Base64"))?;
    let mut decoder = GzDecoder::new(packed.as_slice());
    let mut bytes = Vec::new();
    loop {
        let part = decoder.by_ref().take(FILE_BYTES).read_to_end(&mut bytes);
        let length = part.map_err(|_| invalid("is not compressed with gzip"))?;
        if length == 0 {
            break;
        }
        if bytes.len() as u64 > UNPACKED_BYTES_MAX {
            return Err(invalid(&format!("is larger than {} MiB", UNPACKED_BYTES_MAX >> 20)));
        }
        memory.spend(length * COPIES_IN_MEMORY).map_err(out_of_memory)?;
    }

    let text = String::from_utf8(bytes).map_err(|_| invalid("is not text"))?;
    let count = text.lines().take(LINES_MAX + 1).count();
    if count > LINES_MAX {
        return Err(invalid(&format!("has more than {LINES_MAX} lines")));
    }
    memory.spend(count * MEMORY_PER_LINE).map_err(out_of_memory)?;
    if !text.lines().all(|line| lines::is_valid(line.as_bytes())) {
        return Err(invalid("has a line that is not JSON"));
    }
    Ok(text)
}

fn invalid(cause: &str) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, format!("the audit file {cause}"))
}

fn out_of_memory(shortage: Shortage) -> io::Error {
    io::Error::new(ErrorKind::OutOfMemory, shortage)
}
