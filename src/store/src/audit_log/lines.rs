//! Examines the lines of the audit log without decoding them. A line includes its newline.

use std::io::BufRead;
use std::ops::Range;

use serde::de::IgnoredAny;

use crate::record_files::{Content, RecordFormat};

pub(super) const FORMAT: RecordFormat = RecordFormat { length, is_valid };

fn length(bytes: &[u8]) -> Option<usize> {
    let mut rest = bytes;
    let length = rest.skip_until(b'\n').ok()?;
    bytes[..length].ends_with(b"\n").then_some(length)
}

/// Accepts any JSON, because a later release may have written the line.
pub(super) fn is_valid(line: &[u8]) -> bool {
    str::from_utf8(line).is_ok_and(|text| serde_json::from_str::<IgnoredAny>(text).is_ok())
}

/// Returns the intact lines of a file.
pub(super) fn of(content: &Content) -> Vec<&str> {
    content.records().into_iter().filter_map(|line| str::from_utf8(line).ok()).collect()
}

/// Returns the time of a line. The key cannot occur within a string, where quotes are escaped.
pub(super) fn time_of(line: &str) -> Option<u64> {
    let (_, rest) = line.split_once("\"at_ms\":")?;
    rest.split([',', '}']).next()?.trim().parse().ok()
}

/// Removes the lines of a file that are older than a period, and returns whether there were any.
///
/// The clock of an author may have been behind. So a line stays, whatever its date, if it follows one in the period.
pub(super) fn remove_expired(lines: &mut Vec<&str>, retained_ms: &Range<u64>) -> bool {
    let is_retained = |line: &&str| time_of(line).is_some_and(|at_ms| retained_ms.contains(&at_ms));
    let end = lines.iter().position(is_retained).unwrap_or(lines.len());
    lines.extract_if(..end, |line| time_of(line).is_none_or(|at_ms| at_ms < retained_ms.start)).count() > 0
}
