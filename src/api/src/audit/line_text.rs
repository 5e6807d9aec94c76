//! Reads single fields from the text of a stored line, which is many times as fast as parsing it.
//!
//! This relies on the order in which members write the fields. A line in any other form yields nothing, and must be
//! parsed. A quoted key cannot occur within a string, where quotes are escaped.

/// The kinds of records that have an ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RecordKind {
    Begun,
    Ended,
    Change,
}

const BEGINNINGS: [(&str, RecordKind); 4] = [
    (r#"{"receipt":"ended","id":""#, RecordKind::Ended),
    (r#"{"receipt":"begun","id":""#, RecordKind::Begun),
    (r#"{"receipt":"values","id":""#, RecordKind::Change),
    (r#"{"receipt":"change","id":""#, RecordKind::Change),
];

pub(super) fn kind_and_id(line: &str) -> Option<(RecordKind, &str)> {
    BEGINNINGS.iter().find_map(|(beginning, kind)| Some((*kind, line.strip_prefix(beginning)?.split_once('"')?.0)))
}

/// Returns the time, which is among the first four fields of every record.
pub(super) fn time(line: &str) -> Option<u64> {
    line.split(',').take(4).find_map(|field| field.strip_prefix(r#""at_ms":"#))?.parse().ok()
}

/// Returns the node of a record that is about a single one.
pub(super) fn node(line: &str) -> Option<&str> {
    Some(line.split(',').take(4).find_map(|field| field.strip_prefix(r#""node":""#))?.split_once('"')?.0)
}

pub(super) fn is_rebuilt(line: &str) -> bool {
    line.contains(r#""request":"rebuilt""#)
}
