//! Estimates how many bytes reading a file allocates. This crate's `tests/memory.rs` checks the estimates.
//!
//! The text shows how many values there are. It does not show how many names differ, how long their paths are, or what
//! aliases and defaults copy, so the readers announce those as they meet them.

use super::tree::Tree;

/// A value of the inventory, without its text.
pub(super) const VALUE_BYTES: usize = 100;
/// A node or group of the inventory, without its values.
pub(super) const OWNER_BYTES: usize = 400;
/// A record of JSON or YAML as a row of a table, without its cells.
pub(super) const RECORD_BYTES: usize = 500;
/// A group while its members and its place in the hierarchy are resolved, without those members.
pub(super) const GROUP_BYTES: usize = 1_000;
/// A member of a group while the groups are resolved.
pub(super) const MEMBERSHIP_BYTES: usize = 64;
/// A cell of a table, or a value in a document tree, without its text.
const CELL_BYTES: usize = 160;
/// The additional bytes that the search for records needs for an item of a list, or for a name that becomes a column.
pub(super) const SEARCH_BYTES: usize = 3 * CELL_BYTES;

/// Estimates the entries that indexes and the column report get for a name or path that has not occurred before.
pub(super) fn of_name(name: &str) -> usize {
    1_000 + 6 * name.len()
}

/// Estimates values that the file repeats by reference, with that many bytes of text in all.
pub(super) fn of_copies(values: usize, text_bytes: usize) -> usize {
    values * CELL_BYTES + 8 * text_bytes
}

/// Estimates the lines, cells or trees into which any reader splits a text. The builder counts the values that it gets.
pub(super) fn of_text(text: &str) -> usize {
    if text.trim_start().starts_with(['{', '[']) && Tree::json(text).is_ok() {
        return of_json(text.as_bytes());
    }

    let columns = text.lines().map(|line| line.matches([',', ';', '\t', '|']).count()).max().unwrap_or(0);
    let mut bytes = 2 * text.len() + columns.max(count_items_in_brackets(text)) * SEARCH_BYTES;
    for pair in text.as_bytes().windows(2) {
        bytes += match pair {
            [b' ', b' '] => 0,
            [_, b'[' | b'{'] | [b'-', b' '] => 4 * CELL_BYTES,
            [b',' | b';' | b'\t' | b'|' | b'\n', b',' | b';' | b'\t' | b'|' | b'\n'] => 2 * size_of::<String>(),
            [_, b'\n'] => 2 * CELL_BYTES,
            [_, b',' | b';' | b'\t' | b'|'] => CELL_BYTES,
            [_, b' '] => CELL_BYTES / 2,
            _ => 0,
        };
    }
    bytes
}

/// Estimates the bytes for valid JSON, which is opened one list or object at a time.
fn of_json(text: &[u8]) -> usize {
    // The commas of each list or object that is open.
    let mut open: Vec<u32> = Vec::new();
    let mut widest = 0;
    let mut commas = 0;
    let mut is_quoted = false;
    let mut bytes = text.iter();
    while let Some(byte) = bytes.next() {
        match (byte, open.last_mut()) {
            (b'"', _) => is_quoted = !is_quoted,
            (b'\\', _) => _ = bytes.next(),
            _ if is_quoted => {}
            (b'[' | b'{', _) => open.push(0),
            (b']' | b'}', _) => widest = widest.max(open.pop().unwrap_or(0)),
            (b',', Some(innermost)) => {
                *innermost += 1;
                commas += 1;
            }
            _ => {}
        }
    }
    text.len() + commas * CELL_BYTES + widest as usize * SEARCH_BYTES
}

/// Counts the commas in brackets that follow an item of a list, and not a named value.
fn count_items_in_brackets(text: &str) -> usize {
    let mut count = 0;
    let mut depth = 0_usize;
    let mut has_name = false;
    for byte in text.bytes() {
        match byte {
            b'[' => depth += 1,
            b']' => depth = depth.saturating_sub(1),
            b',' if depth > 0 && !has_name => count += 1,
            _ => {}
        }
        has_name = byte == b':' || has_name && !matches!(byte, b',' | b'[' | b'}');
    }
    count
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the estimate for each repetition of an item.
    fn per_item(head: &str, item: &str, tail: &str) -> usize {
        of_text(&format!("{head}{}{tail}", item.repeat(10_000))) / 10_000
    }

    #[test]
    fn a_member_of_one_of_many_groups_counts_as_one_cell() {
        let group = format!(r#""g":{{"hosts":["n1"{}]}},"#, r#","n1""#.repeat(99));
        assert!(per_item("{", &group, r#""h":{}}"#) < 100 * 200);
    }

    #[test]
    fn ordinary_records_of_twenty_attributes_need_less_than_six_kilobytes() {
        let json = format!(r#"{{"name":"n1"{}}}"#, r#","a":"b""#.repeat(20));
        assert!(per_item("[", &format!("{json},"), "{}]") < 6_000);
        assert!(per_item("", &format!("{json}\n"), "") < 6_000);
        let restored = format!(r#""n1":{{"groups":["everything"]{}}},"#, r#","a":{"value":"b"}"#.repeat(20));
        assert!(per_item("{", &restored, r#""n2":{}}"#) < 6_000);
        assert!(per_item("", &format!("n[1-2]{}\n", ",b".repeat(20)), "") < 6_000);
    }
}
