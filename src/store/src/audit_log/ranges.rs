//! The ranges of time by which members compare their audit logs.

use std::io::{self, ErrorKind};
use std::iter::Sum;
use std::ops::Range;
use std::str::FromStr;

use collective_api::AuditRecord;
use collective_api::answers::RangeDigest;

/// How the records begin that only their author stores as they occur.
const LOCAL_RECORDS: [&str; 2] = [r#"{"receipt":"manager""#, r#"{"receipt":"state""#];

/// A part of the log that is compared on its own.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, derive_more::Display)]
pub(super) enum Stream {
    /// Attribute writes, which have their own size limit.
    #[display("values")]
    Values,
    /// The other records that all voters receive.
    #[display("shared")]
    Shared,
    /// The failovers and states that one member has recorded. Its log would otherwise differ from all others throughout.
    #[display("@{_0}")]
    Local(String),
}

impl Stream {
    pub(super) fn of(line: &str) -> Self {
        if line.starts_with(AuditRecord::VALUES) {
            return Self::Values;
        }
        if LOCAL_RECORDS.iter().any(|beginning| line.starts_with(beginning))
            && let Some((_, rest)) = line.split_once(r#""manager":""#)
            && let Some((manager, _)) = rest.split_once('"')
        {
            return Self::Local(manager.to_owned());
        }
        Self::Shared
    }

    fn parse(text: &str) -> Option<Self> {
        match text {
            "values" => Some(Self::Values),
            "shared" => Some(Self::Shared),
            _ => Some(Self::Local(text.strip_prefix('@')?.to_owned())),
        }
    }
}

/// The size and the checksum of a set of lines. It depends neither on their order nor on their files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Digest {
    pub(super) bytes: u64,
    pub(super) checksum: u64,
}

impl Digest {
    /// Returns the digest of one line, which has no newline.
    pub(super) fn of(line: &str) -> Self {
        let hash = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, line.as_bytes());
        let checksum = u64::from_be_bytes(*hash.as_ref().first_chunk().expect("a hash has 32 bytes"));
        Self { bytes: line.len() as u64 + 1, checksum }
    }

    pub(super) const fn add(&mut self, other: Self) {
        self.bytes += other.bytes;
        self.checksum = self.checksum.wrapping_add(other.checksum);
    }
}

impl Sum for Digest {
    fn sum<I: Iterator<Item = Self>>(digests: I) -> Self {
        let mut total = Self::default();
        digests.for_each(|digest| total.add(digest));
        total
    }
}

/// The lines that a member has in one stream and one period.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct AuditRange {
    pub(super) stream: Stream,
    /// Never empty.
    pub(super) times_ms: Range<u64>,
    pub(super) digest: Digest,
}

impl AuditRange {
    /// Returns the range that covers these consecutive ones; none if there are none.
    pub(super) fn join(parts: &[Self]) -> Option<Self> {
        let first = parts.first()?;
        Some(Self {
            stream: first.stream.clone(),
            times_ms: first.times_ms.start..parts.last()?.times_ms.end,
            digest: parts.iter().map(|part| part.digest).sum(),
        })
    }

    /// Returns its form in requests and answers.
    pub(super) fn to_digest(&self) -> RangeDigest {
        RangeDigest::new(self.stream.to_string(), self.times_ms.clone(), self.digest.bytes, self.digest.checksum)
    }
}

impl TryFrom<&RangeDigest> for AuditRange {
    type Error = io::Error;

    fn try_from(range: &RangeDigest) -> io::Result<Self> {
        if range.times_ms.is_empty() {
            return Err(invalid_range());
        }
        let stream = Stream::parse(&range.stream).ok_or_else(invalid_range)?;
        let digest = Digest { bytes: range.bytes, checksum: range.checksum };
        Ok(Self { stream, times_ms: range.times_ms.clone(), digest })
    }
}

impl FromStr for AuditRange {
    type Err = io::Error;

    fn from_str(text: &str) -> io::Result<Self> {
        Self::try_from(&RangeDigest::parse(text).ok_or_else(invalid_range)?)
    }
}

fn invalid_range() -> io::Error {
    io::Error::new(ErrorKind::InvalidInput, "that is not a range of the audit log")
}
