//! One row of a screen. Its cells are stored as UTF-8, because a member keeps a screen for thousands of consoles.

use std::ops::Range;

use collective_types::time::WallTime;
use unicode_width::UnicodeWidthChar;

/// The content of the second cell of a wide character.
pub(super) const WIDE_TAIL: char = '\0';
/// How many cells are searched for the end of a prompt.
const PROMPT_CELLS_MAX: usize = 72;

#[derive(Clone, Debug, Default)]
pub(super) struct Row {
    /// One character for each cell.
    cells: String,
    width: u16,
    /// Covers the columns that have changed since the row was last finished.
    changed: Range<u16>,
    /// When it, or a row above it, last changed.
    pub(super) time: WallTime,
    /// Whether a line feed has ended it since it was last finished. It is then a line even if it is blank.
    pub(super) is_ended: bool,
    /// Its width when its line went on in the next row; 0 if that has not happened.
    wrapped_at: u16,
    /// Whether it was drawn between saving and restoring the cursor.
    pub(super) is_status: bool,
}

impl Row {
    pub(super) fn width(&self) -> usize {
        usize::from(self.width)
    }

    pub(super) fn cell(&self, column: usize) -> char {
        self.cells[self.offset(column)..].chars().next().unwrap_or(' ')
    }

    /// Returns whether its line continues in the next row. That ends when an editor shortens the row.
    pub(super) const fn wraps(&self) -> bool {
        self.wrapped_at > 0 && self.width >= self.wrapped_at
    }

    pub(super) const fn set_wraps(&mut self, wraps: bool) {
        self.wrapped_at = if wraps { self.width } else { 0 };
    }

    pub(super) fn is_blank(&self) -> bool {
        self.cells.bytes().all(|byte| byte == b' ')
    }

    /// Returns whether it begins like the prompt of a shell. A bar of several `#` does not.
    pub(super) fn has_prompt(&self) -> bool {
        let start = &self.cells[..self.offset(PROMPT_CELLS_MAX)];
        start.contains("$ ") || (start.contains("# ") && !start.contains("## "))
    }

    pub(super) fn has_changed(&self) -> bool {
        !self.changed.is_empty()
    }

    /// Returns whether some of these columns have text that is in no finished line.
    pub(super) fn has_new_text(&self, columns: Range<usize>) -> bool {
        let start = columns.start.max(self.changed.start.into());
        let end = columns.end.min(self.changed.end.into());
        start < end && self.cells[self.offset(start)..self.offset(end)].bytes().any(|byte| byte != b' ')
    }

    pub(super) const fn mark_finished(&mut self) {
        self.changed = 0..0;
        self.is_ended = false;
    }

    pub(super) fn mark_changed(&mut self, columns: Range<usize>) {
        let columns = narrow(columns.start)..narrow(columns.end);
        self.changed = if self.has_changed() {
            self.changed.start.min(columns.start)..self.changed.end.max(columns.end)
        } else {
            columns
        };
    }

    pub(super) fn set(&mut self, column: usize, letter: char) {
        if self.cell(column) != letter {
            self.mark_changed(column..column + 1);
        }
        self.pad(column + 1);
        let bytes = self.offset(column)..self.offset(column + 1);
        self.cells.replace_range(bytes, letter.encode_utf8(&mut [0; 4]));
    }

    pub(super) fn erase(&mut self, columns: Range<usize>) {
        if columns.end >= self.width() {
            self.split_off(columns.start);
        } else {
            columns.for_each(|column| self.set(column, ' '));
        }
    }

    /// Shifts the cells from a column on to the right. Those beyond `width_max` are lost.
    pub(super) fn insert_blanks(&mut self, column: usize, count: usize, width_max: usize) {
        if column < self.width() {
            let count = count.min(width_max);
            self.cells.insert_str(self.offset(column), &" ".repeat(count));
            self.width += narrow(count);
            self.split_off(width_max);
            self.mark_changed(column..self.width());
        }
    }

    /// Removes cells, and shifts those after them to the left.
    pub(super) fn delete(&mut self, column: usize, count: usize) {
        let end = (column + count).min(self.width());
        if column < end {
            self.mark_changed(column..self.width());
            self.cells.replace_range(self.offset(column)..self.offset(end), "");
            self.width -= narrow(end - column);
        }
    }

    /// Removes the cells from a column on, and returns them.
    pub(super) fn split_off(&mut self, column: usize) -> String {
        let tail = self.cells.split_off(self.offset(column));
        if !tail.trim_start_matches(' ').is_empty() {
            self.mark_changed(column..self.width());
        }
        self.width = narrow(column.min(self.width()));
        tail
    }

    pub(super) fn shrink_to_fit(&mut self) {
        self.cells.shrink_to_fit();
    }

    /// Appends the text of the row. What is left of a wide character that was half overwritten is a blank.
    pub(super) fn write_to(&self, text: &mut String) {
        if self.cells.is_ascii() && !self.cells.contains(WIDE_TAIL) {
            return text.push_str(&self.cells);
        }
        let mut cells = self.cells.chars().peekable();
        while let Some(cell) = cells.next() {
            let is_whole = if is_wide(cell) { cells.next_if_eq(&WIDE_TAIL).is_some() } else { cell != WIDE_TAIL };
            text.push(if is_whole { cell } else { ' ' });
        }
    }

    fn pad(&mut self, width: usize) {
        self.cells.extend(std::iter::repeat_n(' ', width.saturating_sub(self.width())));
        self.width = self.width.max(narrow(width));
    }

    /// Returns the byte offset of a column, or that of the end.
    fn offset(&self, column: usize) -> usize {
        if column >= self.width() {
            self.cells.len()
        } else if self.cells.len() == self.width() {
            column
        } else if column + 1 == self.width() {
            self.cells.char_indices().next_back().map_or(0, |(offset, _)| offset)
        } else {
            self.cells.char_indices().nth(column).map_or(self.cells.len(), |(offset, _)| offset)
        }
    }
}

/// Returns whether a character takes two cells.
pub(super) fn is_wide(letter: char) -> bool {
    letter.width() == Some(2)
}

fn narrow(column: usize) -> u16 {
    u16::try_from(column).unwrap_or(u16::MAX)
}
