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

/// Estimates the lines, cells or trees into which any reader splits a text. The builder counts the values that it gets.
pub(super) fn of_text(text: &str) -> usize {
    if text.trim_start().starts_with(['{', '[']) && Tree::json(text).is_ok() {
        return text.len() + count_unquoted(text.as_bytes(), b",") * CELL_BYTES;
    }
    let mut bytes = 2 * text.len();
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
