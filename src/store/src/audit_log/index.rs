//! An index of the audit log by time, with which a comparison or an import reads only the files that it concerns.
//!
//! It has a digest for each stream and hour, and is held only in memory. A line counts once, however many files have it.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::io;
use std::ops::{Range, RangeInclusive};

use super::ranges::{AuditRange, Digest, Stream};
use super::{AuditLog, HOUR_MS, lines};
use crate::record_files::Stamp;

/// How many buckets are read again at once. This bounds the memory for finding their duplicates.
const BUCKETS_AT_ONCE: usize = 512;

/// The lines of one stream in one hour.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Bucket {
    stream: Stream,
    hour: u64,
}

impl Bucket {
    fn times_ms(&self) -> Range<u64> {
        self.hour * HOUR_MS..(self.hour + 1).saturating_mul(HOUR_MS)
    }

    fn is_within(&self, range: &AuditRange) -> bool {
        range.times_ms.start <= self.times_ms().start && self.times_ms().end <= range.times_ms.end
    }

    fn overlapping(range: &AuditRange) -> RangeInclusive<Self> {
        let bucket_at = |at_ms| Self { stream: range.stream.clone(), hour: at_ms / HOUR_MS };
        bucket_at(range.times_ms.start)..=bucket_at(range.times_ms.end - 1)
    }
}

/// A line with its place in the index.
pub(super) struct Entry<'a> {
    pub(super) bucket: Bucket,
    pub(super) at_ms: u64,
    /// Without the newline.
    pub(super) text: &'a str,
}

impl<'a> Entry<'a> {
    /// Returns none for a line without a time, which is no record.
    pub(super) fn of(line: &'a str) -> Option<Self> {
        let at_ms = lines::time_of(line).filter(|at_ms| *at_ms < u64::MAX)?;
        Some(Self { bucket: Bucket { stream: Stream::of(line), hour: at_ms / HOUR_MS }, at_ms, text: line.trim_end() })
    }

    pub(super) const fn stream(&self) -> &Stream {
        &self.bucket.stream
    }
}

#[derive(Debug)]
struct IndexedFile {
    stamp: Option<Stamp>,
    buckets: BTreeMap<Bucket, Digest>,
}

/// The index of one member's audit log. Its methods block.
#[derive(Debug)]
pub struct AuditIndex {
    pub(super) log: AuditLog,
    files: BTreeMap<String, IndexedFile>,
    buckets: BTreeMap<Bucket, Digest>,
    /// The buckets whose files have changed since their digests were computed.
    outdated: BTreeSet<Bucket>,
}

impl AuditIndex {
    /// Returns an index that reads the log when it is first used.
    pub fn new(log: &AuditLog) -> Self {
        Self { log: log.reader(), files: BTreeMap::new(), buckets: BTreeMap::new(), outdated: BTreeSet::new() }
    }

    /// Reads the files that have changed, and so also reports those that were deleted or truncated.
    pub(super) fn refresh(&mut self) -> io::Result<()> {
        let names = BTreeSet::from_iter(self.log.file_names()?);
        let removed: Vec<_> = self.files.keys().filter(|name| !names.contains(*name)).cloned().collect();
        for file in removed.iter().filter_map(|name| self.files.remove(name)) {
            self.outdated.extend(file.buckets.into_keys());
        }

        for name in names {
            self.refresh_file(name)?;
        }

        let mut outdated = Vec::from_iter(self.outdated.iter().cloned());
        // Neighbouring hours are in the same files.
        outdated.sort_by_key(|bucket| bucket.hour);
        for buckets in outdated.chunks(BUCKETS_AT_ONCE) {
            self.refresh_buckets(buckets)?;
        }
        self.outdated.clear();
        Ok(())
    }

    fn refresh_file(&mut self, name: String) -> io::Result<()> {
        let (series, number) = self.log.locate(&name)?;
        // The stamp is taken first, so that a concurrent append is noticed next time.
        let stamp = series.stamp(number);
        if self.files.get(&name).is_some_and(|file| file.stamp == stamp) {
            return Ok(());
        }

        let mut buckets = BTreeMap::<_, Digest>::new();
        let mut seen = HashSet::new();
        for entry in lines::of(&series.read(number)?).into_iter().filter_map(Entry::of) {
            let digest = Digest::of(entry.text);
            if seen.insert(digest.checksum) {
                buckets.entry(entry.bucket).or_default().add(digest);
            }
        }

        let before = self.files.remove(&name).map(|file| file.buckets).unwrap_or_default();
        let changed = before.keys().chain(buckets.keys()).filter(|bucket| before.get(bucket) != buckets.get(bucket));
        self.outdated.extend(changed.cloned());
        self.files.insert(name, IndexedFile { stamp, buckets });
        Ok(())
    }

    fn refresh_buckets(&mut self, outdated: &[Bucket]) -> io::Result<()> {
        let mut digests = BTreeMap::new();
        let mut in_several_files = BTreeSet::new();
        for bucket in outdated {
            self.buckets.remove(bucket);
            let mut parts = self.files.values().filter_map(|file| file.buckets.get(bucket));
            match (parts.next(), parts.next()) {
                (None, _) => {}
                (Some(only), None) => drop(digests.insert(bucket.clone(), *only)),
                (Some(_), Some(_)) => drop(in_several_files.insert(bucket.clone())),
            }
        }
        self.read(&in_several_files, |entry, digest| digests.entry(entry.bucket).or_default().add(digest))?;
        self.buckets.extend(digests);
        Ok(())
    }

    /// Visits each distinct line of some buckets.
    pub(super) fn read(&self, buckets: &BTreeSet<Bucket>, mut visit: impl FnMut(Entry<'_>, Digest)) -> io::Result<()> {
        let mut seen = HashSet::new();
        for (name, file) in &self.files {
            if !file.buckets.keys().any(|bucket| buckets.contains(bucket)) {
                continue;
            }
            let (series, number) = self.log.locate(name)?;
            let content = series.read(number)?;
            for entry in lines::of(&content).into_iter().filter_map(Entry::of) {
                if !buckets.contains(&entry.bucket) {
                    continue;
                }
                let digest = Digest::of(entry.text);
                if seen.insert(digest.checksum) {
                    visit(entry, digest);
                }
            }
        }
        Ok(())
    }

    /// Returns the buckets with lines that overlap a range.
    pub(super) fn buckets_of(&self, range: &AuditRange) -> impl Iterator<Item = &Bucket> + use<'_> {
        self.buckets.range(Bucket::overlapping(range)).map(|(bucket, _)| bucket)
    }

    /// Returns one range for each stream, with all its lines.
    pub(super) fn streams(&self) -> Vec<AuditRange> {
        let hours: Vec<_> = self.buckets.keys().map(|bucket| self.whole(bucket)).collect();
        hours.chunk_by(|left, right| left.stream == right.stream).filter_map(AuditRange::join).collect()
    }

    fn whole(&self, bucket: &Bucket) -> AuditRange {
        AuditRange { stream: bucket.stream.clone(), times_ms: bucket.times_ms(), digest: self.buckets[bucket] }
    }

    /// Divides each range into consecutive parts that have lines: whole hours where possible, and otherwise
    /// milliseconds. `detail` says whether a range with a single hour is divided further.
    pub(super) fn divide(&self, ranges: &[AuditRange], detail: Detail) -> io::Result<Vec<Vec<AuditRange>>> {
        let needs_lines = |bucket: &Bucket, range: &AuditRange| {
            !bucket.is_within(range) || (detail == Detail::SeveralParts && self.buckets_of(range).nth(1).is_none())
        };
        let mut to_read = BTreeSet::new();
        for range in ranges {
            to_read.extend(self.buckets_of(range).filter(|bucket| needs_lines(bucket, range)).cloned());
        }
        let mut milliseconds = BTreeMap::<Bucket, BTreeMap<u64, Digest>>::new();
        self.read(&to_read, |entry, digest| {
            milliseconds.entry(entry.bucket).or_default().entry(entry.at_ms).or_default().add(digest);
        })?;

        let mut divided = Vec::new();
        for range in ranges {
            let mut parts = Vec::new();
            for bucket in self.buckets_of(range) {
                if !needs_lines(bucket, range) {
                    parts.push(self.whole(bucket));
                    continue;
                }
                let within = milliseconds.get(bucket).into_iter().flat_map(|all| all.range(range.times_ms.clone()));
                for (&at_ms, &digest) in within {
                    parts.push(AuditRange { stream: range.stream.clone(), times_ms: at_ms..at_ms + 1, digest });
                }
            }
            divided.push(parts);
        }
        Ok(divided)
    }
}

/// How finely a range is divided.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Detail {
    /// Only as far as its digest needs.
    Digest,
    /// Into several parts, unless all its lines have the same time.
    SeveralParts,
}
