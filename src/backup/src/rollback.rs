//! Detects that a collective has gone back to an earlier state since its last backup, as after the restore of a state
//! directory or a VM snapshot. That backup then has the only copy of what happened in between.
//!
//! The evidence is a forced recovery, or the audit log. A member appends to it, and retention deletes only its
//! beginning. So a log that has lost its last record, but still has older ones, was rolled back.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read};
use std::time::UNIX_EPOCH;

use collective_api::Status;
use flate2::read::GzDecoder;
use serde::Deserialize;

use crate::directory::Directory;
use crate::manifest::{AuditFile, Kind, Manifest};

/// The size limit of an unpacked audit file.
const UNPACKED_BYTES_MAX: u64 = 64 << 20;

/// Returns whether quorum was forced after a time. The generation of the roster is the time of that, in seconds.
pub(crate) fn is_recovered_since(status: &Status, time: &str) -> bool {
    let generation = status.roster.split('.').next().and_then(|text| text.parse::<u64>().ok());
    let (Some(generation), Some(since), Some(now)) = (generation, seconds_of(time), seconds_of(&status.time)) else {
        return false;
    };
    // A generation from a clock that was ahead would otherwise set every backup aside.
    (since..=now).contains(&generation)
}

/// Converts a time that a member has written to seconds since 1970.
fn seconds_of(time: &str) -> Option<u64> {
    Some(humantime::parse_rfc3339(time).ok()?.duration_since(UNIX_EPOCH).ok()?.as_secs())
}

pub(crate) fn is_rolled_back(directory: &Directory, previous: &Manifest, new: &Manifest) -> bool {
    let mut last_files = BTreeMap::new();
    for file in previous.audit_files.iter().filter(|file| !file.is_copied()) {
        let last = last_files.entry((&file.member, file.series())).or_insert(file);
        if file.name() >= last.name() {
            *last = file;
        }
    }
    last_files.into_values().any(|last| has_lost_its_end(directory, last, new).unwrap_or_default())
}

/// Compares the last file of a series with the new backup. Returns none if there is no evidence.
fn has_lost_its_end(directory: &Directory, last: &AuditFile, new: &Manifest) -> Option<bool> {
    if new.audit_files.iter().any(|kept| kept.file == last.file) {
        return Some(false);
    }
    let of_series = new.audit_files.iter().filter(|file| file.member == last.member && file.series() == last.series());
    let successor = of_series.filter(|file| file.name() <= last.name()).max_by_key(|file| file.name())?;

    let before = read(directory, last).ok()?;
    let now = read(directory, successor).ok()?;
    let last_record = before.lines().next_back()?;
    let has_older_records = time_of(now.lines().next()?)? <= time_of(last_record)?;
    Some(has_older_records && !now.lines().any(|line| line == last_record))
}

fn read(directory: &Directory, audit: &AuditFile) -> io::Result<String> {
    let packed = File::open(directory.path_of(Kind::Audit, &audit.file))?;
    io::read_to_string(GzDecoder::new(packed).take(UNPACKED_BYTES_MAX))
}

fn time_of(line: &str) -> Option<u64> {
    #[derive(Deserialize)]
    struct Dated {
        at_ms: u64,
    }
    serde_json::from_str(line).ok().map(|Dated { at_ms }| at_ms)
}
