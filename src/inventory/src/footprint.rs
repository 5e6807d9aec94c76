//! Estimates how many bytes reading a file allocates. `tests/system/limits.py` checks the estimates.

use collective_types::memory::count_unquoted;

use super::tree::Tree;

/// A value of the inventory, without its text.
pub(super) const VALUE_BYTES: usize = 100;
/// A node or group of the inventory, without its values.
pub(super) const OWNER_BYTES: usize = 400;
/// A record of JSON or YAML as a row of a table, without its cells.
pub(super) const RECORD_BYTES: usize = 500;
/// A cell of a table, or a value in a document tree, without its text.
const CELL_BYTES: usize = 160;
/// The additional bytes that the search for records needs for an item of a list, or for a name that becomes a column.
const SEARCH_BYTES: usize = 3 * CELL_BYTES;
/// The number of names per object beyond which they are assumed to differ, so that each becomes a column.
const SHARED_NAMES_MAX: usize = 100;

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

/// Estimates the bytes for valid JSON. A value without a name is an item of a list.
fn of_json(text: &[u8]) -> usize {
    let names = count_unquoted(text, b":");
    let items = count_unquoted(text, b",[{").saturating_sub(names);
    let columns = names.saturating_sub(count_unquoted(text, b"{") * SHARED_NAMES_MAX);
    text.len() + count_unquoted(text, b",") * CELL_BYTES + (items + columns) * SEARCH_BYTES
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
    fn the_estimate_covers_large_values_within_one_record() {
        // The needs were measured with an allocator that counts bytes.
        for (head, item, tail, need) in [
            (r#"[{"name":"n1","a":["#, "0,", "0]}]", 230),
            (r#"[{"name":"n1","a":["#, r#"{"b":{"c":{"d":0}}},"#, "0]}]", 523),
            (r#"[{"name":"n1","a":{"#, r#""b":0,"#, r#""b":0}}]"#, 553),
            ("- name: n1\n  a: [", "a,", "a]", 500),
            ("a: [", "{a: b},", "a]", 1_118),
            ("node", ",a", "\nn1", 498),
        ] {
            assert!(per_item(head, item, tail) >= need, "{head}{item}");
        }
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
