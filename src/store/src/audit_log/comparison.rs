//! Finds and transfers the lines that a peer has and this member lacks, by range-based set reconciliation.
//!
//! ```text
//!   member ── nothing ───────────────────────> peer: one range for each stream, with its digest
//!   member ── split: the ranges that differ ──> peer: 16 parts of each, with their digests
//!   member ── fetch: small or missing ranges ─> peer: their lines
//! ```
//! Equal logs take one request. Otherwise the traffic grows with the difference, and with the logarithm of the size.

#[cfg(test)]
mod tests;

use std::collections::{BTreeSet, HashSet};
use std::io::{self, ErrorKind};

use collective_api::answers::RangeDigest;
use collective_types::memory::Allowance;

use super::index::{AuditIndex, Detail, Entry};
use super::ranges::{AuditRange, Digest, Stream};
use super::series::FILE_BYTES;
use super::transfer::{UNPACKED_BYTES_MAX, pack, unpack};

/// Into how many parts a range is split.
const PARTS: usize = 16;
/// A range up to this size is fetched if it differs, because splitting it would cost about as much.
const SMALL_BYTES: u64 = 8 << 10;
/// The maximum number of ranges in one request.
const RANGES_MAX: usize = 256;

/// The ranges of one request, as texts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuditQuestion {
    /// The ranges whose parts are wanted.
    pub split: Vec<String>,
    /// The ranges whose lines are wanted.
    pub fetch: Vec<String>,
}

/// A peer's response.
#[derive(Clone, Debug, Default)]
pub struct AuditAnswer {
    /// The parts of the ranges to split, or the streams if the question was empty.
    pub ranges: Vec<RangeDigest>,
    /// The lines of the ranges to fetch, with gzip and Base64.
    pub lines: String,
}

/// The progress of copying from one peer. The first question is the empty one.
#[derive(Debug, Default)]
pub struct AuditComparison {
    to_split: Vec<AuditRange>,
    to_fetch: Vec<AuditRange>,
    /// The time before which records have expired, or 0 if the clock is not confirmed.
    expired_ms: u64,
    /// How many lines were added.
    pub added: usize,
}

impl AuditComparison {
    /// Begins a comparison that leaves out the records from before a time.
    pub fn since(expired_ms: u64) -> Self {
        Self { expired_ms, ..Self::default() }
    }

    /// Returns about how many bytes are known to be missing.
    pub fn remaining_bytes(&self) -> u64 {
        self.to_fetch.iter().fold(0, |sum, range| sum.saturating_add(range.digest.bytes))
    }

    /// Stores the lines of an answer and compares its ranges. Returns the next question; none when all is copied.
    ///
    /// # Errors
    /// When the answer is invalid, or the disk fails.
    pub fn advance(&mut self, index: &mut AuditIndex, answer: &AuditAnswer) -> io::Result<Option<AuditQuestion>> {
        self.add_file(index, &answer.lines)?;

        let floors = Floors::of(index, self.expired_ms);
        let ranges = answer.ranges.iter().map(AuditRange::try_from).collect::<io::Result<_>>()?;
        self.compare(index, ranges, &floors)?;
        if !self.to_split.is_empty() {
            let rest = self.to_split.len().saturating_sub(RANGES_MAX);
            return Ok(Some(AuditQuestion { split: texts(&self.to_split.split_off(rest)), fetch: Vec::new() }));
        }

        let fetch = texts(&self.take_newest(&floors));
        Ok((!fetch.is_empty()).then_some(AuditQuestion { split: Vec::new(), fetch }))
    }

    /// Stores the new lines of an exported file, except for those that retention has dropped.
    ///
    /// # Errors
    /// When the file is invalid, or the disk fails.
    fn add_file(&mut self, index: &mut AuditIndex, exported: &str) -> io::Result<()> {
        let text = unpack(exported, &Allowance::default())?;
        let floors = Floors::of(index, self.expired_ms);
        let retained =
            text.lines().filter_map(Entry::of).filter(|entry| entry.at_ms >= floors.of_stream(entry.stream()));
        self.added += index.add(retained.collect())?;
        Ok(())
    }

    fn compare(&mut self, index: &AuditIndex, ranges: Vec<AuditRange>, floors: &Floors) -> io::Result<()> {
        let own_parts = index.divide(&ranges, Detail::Digest)?;
        for (mut range, own_parts) in ranges.into_iter().zip(own_parts) {
            let own: Digest = own_parts.iter().map(|part| part.digest).sum();
            let floor_ms = floors.of_stream(&range.stream);
            if own == range.digest || range.times_ms.end <= floor_ms {
                continue;
            }

            let bytes = range.digest.bytes;
            let is_indivisible = range.times_ms.end - range.times_ms.start == 1;
            let is_mostly_missing = own.bytes <= bytes / 2 && bytes <= FILE_BYTES;
            if range.times_ms.start < floor_ms {
                // The difference may be only in the part that retention has dropped here.
                range.times_ms.start = floor_ms;
                self.to_split.push(range);
            } else if is_indivisible || is_mostly_missing || bytes <= SMALL_BYTES {
                self.to_fetch.push(range);
            } else {
                self.to_split.push(range);
            }
        }
        Ok(())
    }

    /// Takes the ranges for one file. The newest go first, so that older ones are skipped once the log is full.
    fn take_newest(&mut self, floors: &Floors) -> Vec<AuditRange> {
        self.to_fetch.retain(|range| range.times_ms.end > floors.of_stream(&range.stream));
        self.to_fetch.sort_by_key(|range| range.times_ms.end);
        let mut taken = Vec::new();
        let mut room = FILE_BYTES;
        while taken.len() < RANGES_MAX
            && let Some(range) = self.to_fetch.pop_if(|range| taken.is_empty() || range.digest.bytes <= room)
        {
            room = room.saturating_sub(range.digest.bytes);
            taken.push(range);
        }
        taken
    }
}

/// The times before which this member wants no records, because they have expired or exceeded the size limit.
struct Floors {
    values_ms: u64,
    others_ms: u64,
}

impl Floors {
    fn of(index: &AuditIndex, expired_ms: u64) -> Self {
        let log = &index.log;
        Self {
            values_ms: expired_ms.max(log.values.dropped_ms()).max(log.copied_values.dropped_ms()),
            others_ms: expired_ms.max(log.others.dropped_ms()).max(log.copied.dropped_ms()),
        }
    }

    fn of_stream(&self, stream: &Stream) -> u64 {
        if *stream == Stream::Values { self.values_ms } else { self.others_ms }
    }
}

impl AuditIndex {
    /// Answers the question of a peer.
    ///
    /// # Errors
    /// [`ErrorKind::InvalidInput`] if the question is invalid or too large; others when a file cannot be read.
    pub fn answer(&mut self, question: &AuditQuestion) -> io::Result<AuditAnswer> {
        if question.split.len() + question.fetch.len() > RANGES_MAX {
            return Err(io::Error::new(
                ErrorKind::InvalidInput,
                format!("more than {RANGES_MAX} ranges were requested"),
            ));
        }
        let split = parse(&question.split)?;
        let fetch = parse(&question.fetch)?;
        self.refresh()?;

        let mut ranges = if split.is_empty() && fetch.is_empty() { self.streams() } else { Vec::new() };
        for parts in self.divide(&split, Detail::SeveralParts)? {
            ranges.extend(parts.chunks(parts.len().div_ceil(PARTS).max(1)).filter_map(AuditRange::join));
        }
        let ranges = ranges.iter().map(AuditRange::to_digest).collect();
        Ok(AuditAnswer { ranges, lines: pack(self.lines_in(&fetch)?.as_bytes())? })
    }

    fn lines_in(&self, ranges: &[AuditRange]) -> io::Result<String> {
        let buckets = ranges.iter().flat_map(|range| self.buckets_of(range)).cloned().collect();
        let mut text = String::new();
        let mut is_too_large = false;
        self.read(&buckets, |entry, digest| {
            if !ranges.iter().any(|range| range.times_ms.contains(&entry.at_ms) && range.stream == *entry.stream()) {
                return;
            }
            is_too_large |= text.len() as u64 + digest.bytes > UNPACKED_BYTES_MAX;
            if !is_too_large {
                text.extend([entry.text, "\n"]);
            }
        })?;
        if is_too_large {
            let message = format!("these ranges have more than {} MiB", UNPACKED_BYTES_MAX >> 20);
            return Err(io::Error::new(ErrorKind::InvalidInput, message));
        }
        Ok(text)
    }

    /// Stores the lines that the log lacks, and returns their number.
    pub(super) fn add(&mut self, mut entries: Vec<Entry<'_>>) -> io::Result<usize> {
        self.refresh()?;
        let buckets: BTreeSet<_> = entries.iter().map(|entry| entry.bucket.clone()).collect();
        let mut known = HashSet::new();
        self.read(&buckets, |_, digest| _ = known.insert(digest.checksum))?;

        entries.retain(|entry| known.insert(Digest::of(entry.text).checksum));
        self.log.store_copies(&Vec::from_iter(entries.iter().map(|entry| entry.text)))?;
        Ok(entries.len())
    }
}

fn parse(texts: &[String]) -> io::Result<Vec<AuditRange>> {
    texts.iter().map(|text| text.parse()).collect()
}

fn texts(ranges: &[AuditRange]) -> Vec<String> {
    ranges.iter().map(|range| range.to_digest().to_string()).collect()
}
