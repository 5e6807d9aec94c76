//! The answers with which members and backups copy the audit log.

use std::fmt;
use std::ops::Range;

use collective_types::count::count;
use data_encoding::BASE64;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::relayed_output;
use crate::call::unexpected_response;
use crate::{Done, Note, Notes, Refusal};

/// How much of the audit log a member has, from the least to the most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum AuditCoverage {
    /// It has lost records.
    Damaged,
    /// It has not finished its first copy after joining.
    Incomplete,
    /// It has all records.
    Whole,
}

impl AuditCoverage {
    /// Reads it from the notes of a response.
    fn of(done: &Done) -> Self {
        if done.warnings().next().is_some() {
            Self::Damaged
        } else if done.notes.is_empty() {
            Self::Whole
        } else {
            Self::Incomplete
        }
    }

    fn notes(self) -> Notes {
        match self {
            Self::Damaged => [Note::warning("damaged records are missing")].into(),
            Self::Incomplete => ["earlier records are still being copied"].into(),
            Self::Whole => Notes::new(),
        }
    }
}

/// The files of a member's audit log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "AuditFilesResponse", try_from = "Done")]
pub struct AuditFiles {
    /// The files that have records.
    pub files: Vec<ListedAuditFile>,
    /// Whether records are missing.
    pub coverage: AuditCoverage,
}

impl AuditFiles {
    /// Creates the answer.
    pub const fn new(files: Vec<ListedAuditFile>, coverage: AuditCoverage) -> Self {
        Self { files, coverage }
    }
}

relayed_output!(AuditFiles, AuditFilesResponse);

impl From<AuditFiles> for Done {
    fn from(AuditFiles { files, coverage }: AuditFiles) -> Self {
        let changes = files.iter().map(ToString::to_string).collect();
        Self { message: count(files.len(), "file"), changes, notes: coverage.notes(), ..Self::default() }
    }
}

impl TryFrom<Done> for AuditFiles {
    type Error = Refusal;

    fn try_from(done: Done) -> Result<Self, Refusal> {
        let files: Option<_> = done.changes.iter().map(|line| ListedAuditFile::parse(line)).collect();
        Ok(Self::new(files.ok_or_else(unexpected_response)?, AuditCoverage::of(&done)))
    }
}

/// The answer has named keys. The other keys have the same data as text.
#[derive(Debug, Serialize, JsonSchema)]
pub struct AuditFilesResponse {
    /// What members send to each other.
    #[serde(flatten)]
    pub done: Done,
    /// The files that have records.
    pub files: Vec<ListedAuditFile>,
    /// Whether records are missing.
    pub coverage: AuditCoverage,
}

impl From<AuditFiles> for AuditFilesResponse {
    fn from(listing: AuditFiles) -> Self {
        Self { done: listing.clone().into(), files: listing.files, coverage: listing.coverage }
    }
}

/// A file of the audit log.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
pub struct ListedAuditFile {
    /// The name by which `audit-file` returns it.
    pub name: String,
    /// The size of its intact records.
    pub bytes: u64,
    /// Their CRC-32C, as eight hexadecimal digits.
    pub checksum: String,
}

impl ListedAuditFile {
    /// Creates the entry.
    pub fn new(name: String, bytes: u64, crc32c: u32) -> Self {
        Self { name, bytes, checksum: format!("{crc32c:08x}") }
    }

    fn parse(line: &str) -> Option<Self> {
        let mut words = line.split(' ');
        let name = words.next()?.to_owned();
        let bytes = words.next()?.parse().ok()?;
        let crc32c = u32::from_str_radix(words.next()?, 16).ok()?;
        Some(Self::new(name, bytes, crc32c))
    }
}

/// The encoded form, which the manifest of a backup also stores.
impl fmt::Display for ListedAuditFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.name, self.bytes, self.checksum)
    }
}

/// The intact records of one file of the audit log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "Done", try_from = "Done")]
pub struct AuditFile {
    /// JSON lines with gzip and Base64, as `restore-audit-file` takes them.
    pub content: String,
}

impl AuditFile {
    /// Creates the answer.
    pub const fn new(content: String) -> Self {
        Self { content }
    }

    /// Returns the content as the bytes of a gzip file.
    ///
    /// # Errors
    /// [`unexpected_response`] if the member has sent no Base64.
    pub fn to_gzip(&self) -> Result<Vec<u8>, Refusal> {
        BASE64.decode(self.content.as_bytes()).map_err(|_| unexpected_response())
    }
}

relayed_output!(AuditFile, Done);

impl From<AuditFile> for Done {
    fn from(file: AuditFile) -> Self {
        Self { message: file.content, ..Self::default() }
    }
}

impl TryFrom<Done> for AuditFile {
    type Error = Refusal;

    fn try_from(done: Done) -> Result<Self, Refusal> {
        Ok(Self::new(done.message))
    }
}

/// One step of the comparison of two audit logs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "Done", try_from = "Done")]
pub struct AuditRanges {
    /// The parts of the ranges to split, or ranges that cover the whole log if the request had none.
    pub ranges: Vec<RangeDigest>,
    /// The records of the ranges to fetch, as JSON lines with gzip and Base64.
    pub content: String,
    /// Whether records are missing.
    pub coverage: AuditCoverage,
}

impl AuditRanges {
    /// Creates the answer.
    pub const fn new(ranges: Vec<RangeDigest>, content: String, coverage: AuditCoverage) -> Self {
        Self { ranges, content, coverage }
    }
}

relayed_output!(AuditRanges, Done);

impl From<AuditRanges> for Done {
    fn from(AuditRanges { ranges, content, coverage }: AuditRanges) -> Self {
        let changes = ranges.iter().map(ToString::to_string).collect();
        Self { message: content, changes, notes: coverage.notes(), ..Self::default() }
    }
}

impl TryFrom<Done> for AuditRanges {
    type Error = Refusal;

    fn try_from(done: Done) -> Result<Self, Refusal> {
        let ranges: Option<_> = done.changes.iter().map(|line| RangeDigest::parse(line)).collect();
        let coverage = AuditCoverage::of(&done);
        Ok(Self::new(ranges.ok_or_else(unexpected_response)?, done.message, coverage))
    }
}

/// The size and the checksum of the records that a member has in one stream and one period.
///
/// Its text, `FROM UNTIL BYTES CHECKSUM STREAM`, names the range in a further request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RangeDigest {
    /// The name of the stream.
    pub stream: String,
    /// The period, in milliseconds since 1970.
    pub times_ms: Range<u64>,
    /// The size of the records.
    pub bytes: u64,
    /// Their checksum, which does not depend on their order.
    pub checksum: u64,
}

impl RangeDigest {
    /// Creates the digest.
    pub const fn new(stream: String, times_ms: Range<u64>, bytes: u64, checksum: u64) -> Self {
        Self { stream, times_ms, bytes, checksum }
    }

    /// Parses its text.
    pub fn parse(text: &str) -> Option<Self> {
        let mut words = text.splitn(5, ' ');
        let times_ms = words.next()?.parse().ok()?..words.next()?.parse().ok()?;
        let bytes = words.next()?.parse().ok()?;
        let checksum = u64::from_str_radix(words.next()?, 16).ok()?;
        Some(Self::new(words.next()?.to_owned(), times_ms, bytes, checksum))
    }
}

impl fmt::Display for RangeDigest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { stream, times_ms, bytes, checksum } = self;
        write!(f, "{} {} {bytes} {checksum:x} {stream}", times_ms.start, times_ms.end)
    }
}
