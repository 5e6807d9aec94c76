//! The rows and the cursor of a screen, and the decision when the text of a row is finished as a line of the log.
//!
//! A row stays unfinished until it scrolls off the screen, or the screen is cleared. What happens to text that is
//! overwritten before then depends on how the cursor got there:
//!
//! | The cursor | Typical of | Effect |
//! |---|---|---|
//! | Moved back or up | Line editors, progress bars, systemd | Only the last text is logged. |
//! | Was saved, jumped, and is then restored | The status line of apt | Only the last text is logged. |
//! | Jumped to an absolute position | Firmware, boot loaders | All rows are finished first, so both texts are logged. |
//!
//! A recording starts anywhere on a screen of unknown size. So text that has scrolled is never mixed with text that is
//! drawn at absolute positions: the first jump finishes the one, and the next line feed the other.

mod scrolling;
mod wrapping;

use std::ops::Range;

use collective_types::time::WallTime;

use self::scrolling::Region;
use self::wrapping::Wrapping;
use super::row::{Row, WIDE_TAIL, is_wide};

/// The largest screen. Programs move the cursor beyond the edge to find out the size.
pub(super) const ROWS_MAX: usize = 100;
pub(super) const COLUMNS_MAX: usize = 500;
/// A longer line is finished in parts. Only the row of the cursor can be wider than [`COLUMNS_MAX`].
pub(super) const LINE_CHARS_MAX: usize = 8 << 10;

/// A line of the log.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Line {
    pub(crate) time: WallTime,
    pub(crate) text: String,
}

/// A position on the screen, from 0.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Cursor {
    pub(super) row: usize,
    pub(super) column: usize,
}

#[derive(Debug, Default)]
pub(super) struct Grid {
    /// The rows from the top. Those after the last one are blank.
    rows: Vec<Row>,
    cursor: Cursor,
    saved_cursor: Cursor,
    status_update: StatusUpdate,
    /// Whether the rows were drawn at absolute positions.
    is_addressed: bool,
    arrival: Option<Arrival>,
    region: Option<Region>,
    wrapping: Wrapping,
    now: WallTime,
    /// Whether any line may have changed since [`Self::take_finished`].
    has_changed: bool,
    finished: Vec<Line>,
}

/// The progress of the sequence that updates a status line: save the cursor, jump, draw, and restore the cursor.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum StatusUpdate {
    #[default]
    None,
    CursorSaved,
    Drawing,
}

/// The row of the cursor as it was when the cursor jumped there. It is logged if its text is overwritten.
#[derive(Debug)]
struct Arrival {
    row: Row,
    column: usize,
}

impl Grid {
    /// Sets the time of the following output.
    pub(super) const fn set_time(&mut self, now: WallTime) {
        self.now = now;
    }

    /// Returns the lines that were finished since the last call, or `None` if no line has changed either.
    pub(super) fn take_finished(&mut self) -> Option<Vec<Line>> {
        std::mem::take(&mut self.has_changed).then(|| std::mem::take(&mut self.finished))
    }

    pub(super) fn unfinished(&self) -> Vec<Line> {
        self.lines_of(&self.rows)
    }

    /// Returns the unfinished lines in the first rows of the screen.
    fn lines_of(&self, rows: &[Row]) -> Vec<Line> {
        let mut lines = Vec::new();
        let mut end = 0;
        for parts in rows.split_inclusive(|row| !row.wraps()) {
            end += parts.len();
            let mut text = String::new();
            parts.iter().for_each(|row| row.write_to(&mut text));
            text.truncate(text.trim_end().len());

            let last = &parts[parts.len() - 1];
            let is_line = if text.is_empty() {
                last.is_ended && end <= self.cursor.row
            } else {
                parts.iter().any(Row::has_changed)
            };
            if is_line {
                lines.push(Line { time: last.time, text });
            }
        }
        lines
    }

    /// Finishes the lines that begin above a row. They stay on the screen.
    fn finish_above(&mut self, row: usize) {
        let mut end = row.min(self.rows.len());
        while end > 0 && end < self.rows.len() && self.rows[end - 1].wraps() {
            end += 1;
        }
        let lines = self.lines_of(&self.rows[..end]);
        self.finished.extend(lines);
        self.rows[..end].iter_mut().for_each(Row::mark_finished);
        self.has_changed = true;
    }

    /// Finishes all lines, and blanks the screen.
    pub(super) fn clear(&mut self) {
        self.finish_above(ROWS_MAX);
        self.rows = Vec::new();
        self.is_addressed = false;
        self.arrival = None;
        self.wrapping.end_line();
    }

    pub(super) fn reset(&mut self) {
        self.clear();
        self.cursor = Cursor::default();
        self.region = None;
        self.wrapping = Wrapping::default();
    }

    fn is_blank(&self) -> bool {
        self.rows.iter().all(Row::is_blank)
    }

    /// Gives the row of the cursor the present time, and those below it too, so that the log stays in order.
    pub(super) fn touch(&mut self) {
        self.rows.iter_mut().skip(self.cursor.row).for_each(|row| row.time = self.now);
        self.has_changed = true;
    }

    /// Returns the row of the cursor, in order to change it.
    fn row_mut(&mut self) -> &mut Row {
        let length = self.rows.len().max(self.cursor.row + 1);
        self.rows.reserve_exact(length - self.rows.len());
        self.rows.resize_with(length, Row::default);
        self.touch();
        &mut self.rows[self.cursor.row]
    }

    fn row_width(&self) -> usize {
        self.rows.get(self.cursor.row).map_or(0, Row::width)
    }

    #[cfg(test)]
    pub(super) fn row_widths(&self) -> Vec<usize> {
        self.rows.iter().map(Row::width).collect()
    }

    pub(super) fn cursor(&self) -> Cursor {
        // After a character in the last column, the cursor stays there until the next one.
        let last = self.wrapping.width().map_or(usize::MAX, |width| width - 1);
        Cursor { column: self.cursor.column.min(last), ..self.cursor }
    }

    pub(super) fn move_to_column(&mut self, column: usize) {
        let last = self.wrapping.width().map_or_else(|| self.row_width().max(COLUMNS_MAX - 1), |width| width - 1);
        self.cursor.column = column.min(last);
        self.wrapping.on_cursor_moved();
    }

    /// Moves to a tab stop, which may be beyond the edge of any screen in a long line.
    pub(super) fn tab_to(&mut self, column: usize) {
        self.move_to_column(column);
        if self.wrapping.width().is_none() {
            self.cursor.column = column.min(LINE_CHARS_MAX);
        }
    }

    pub(super) fn move_to_row(&mut self, row: usize) {
        let row = row.min(ROWS_MAX - 1);
        if row == self.cursor.row {
            return;
        }
        self.leave_row();
        self.cursor.row = row;
        self.move_to_column(self.cursor.column);
        if self.is_addressed {
            self.note_arrival();
        }
    }

    fn leave_row(&mut self) {
        self.arrival = None;
        // A line that is wider than any screen is not kept, which limits the memory of all rows.
        if self.row_width() > COLUMNS_MAX {
            self.clear();
        }
        self.rows.get_mut(self.cursor.row).into_iter().for_each(Row::shrink_to_fit);
    }

    /// Moves the cursor to an absolute position.
    pub(super) fn jump_to(&mut self, row: usize, column: usize) {
        let is_forward = row == self.cursor.row && column >= self.cursor.column;
        if self.status_update == StatusUpdate::CursorSaved {
            self.status_update = StatusUpdate::Drawing;
        } else {
            self.status_update = StatusUpdate::None;
            self.begin_addressing();
        }

        self.move_to_row(row);
        self.move_to_column(column);
        let is_continued = is_forward && self.arrival.is_some();
        if self.status_update == StatusUpdate::Drawing {
            self.arrival = None;
        } else if !is_continued {
            self.note_arrival();
        }
    }

    /// Removes the text that has scrolled, because its real position on the screen is unknown.
    fn begin_addressing(&mut self) {
        if !self.is_addressed {
            self.finish_above(self.cursor.row);
            self.rows.iter_mut().take(self.cursor.row).for_each(|row| *row = Row::default());
            self.wrapping.end_line();
            self.is_addressed = !self.is_blank();
        }
    }

    fn note_arrival(&mut self) {
        let row = self.rows.get(self.cursor.row).filter(|row| row.has_changed());
        self.arrival = row.map(|row| Arrival { row: row.clone(), column: self.cursor.column });
    }

    pub(super) const fn save_cursor(&mut self) {
        self.saved_cursor = self.cursor;
        self.status_update = StatusUpdate::CursorSaved;
    }

    pub(super) fn restore_cursor(&mut self) {
        self.status_update = StatusUpdate::None;
        self.move_to_row(self.saved_cursor.row);
        self.move_to_column(self.saved_cursor.column);
    }

    /// Returns the row of the cursor, after finishing the text that must not be lost when these columns change.
    fn edit(&mut self, columns: Range<usize>) -> &mut Row {
        match self.status_update {
            StatusUpdate::Drawing => self.take_row_for_status(),
            StatusUpdate::CursorSaved | StatusUpdate::None => self.status_update = StatusUpdate::None,
        }

        let end = columns.end.min(self.row_width());
        if let Some(arrival) = self.arrival.take_if(|arrival| arrival.row.has_new_text(columns.clone())) {
            let index = self.cursor.row;
            let mut row = std::mem::replace(&mut self.rows[index], arrival.row);
            self.finish_above(ROWS_MAX);
            row.mark_finished();
            row.mark_changed(arrival.column.min(columns.start)..end);
            self.rows[index] = row;
        }
        self.row_mut()
    }

    fn take_row_for_status(&mut self) {
        let index = self.cursor.row;
        if self.rows.get(index).is_some_and(|row| !row.is_status && !row.is_blank()) {
            self.finish_above(index + 1);
            if !self.is_addressed {
                self.rows[index] = Row::default();
            }
        }
        self.row_mut().is_status = true;
    }

    pub(super) fn print(&mut self, letter: char, is_inserting: bool) {
        let cells: &[char] = if is_wide(letter) { &[letter, WIDE_TAIL] } else { &[letter] };
        self.detect_wrap_before_printing(letter);
        self.recognize_redraw(Some(letter));
        if self.log_edit_apart(Some(letter)) {
            return;
        }

        self.make_room(cells.len());
        if is_inserting {
            self.insert_blanks(cells.len());
        }
        cells.iter().for_each(|cell| self.put(*cell));
        self.wrapping.on_printed();
    }

    /// Writes the cell at the cursor, and advances the cursor.
    fn put(&mut self, letter: char) {
        let Cursor { row, column } = self.cursor;
        // Firmware repaints whole screens of which little has changed.
        if self.rows.get(row).is_none_or(|row| column >= row.width() || row.cell(column) != letter) {
            self.edit(column..column + 1).set(column, letter);
        }
        self.cursor.column += 1;
    }

    pub(super) fn erase(&mut self, columns: Range<usize>) {
        self.recognize_redraw(None);
        if self.log_edit_apart(None) {
            return;
        }

        // The cursor is behind the last character of a full row, which stays.
        let is_behind_row = self.wrapping.width() == Some(self.cursor.column) && columns.start > 0;
        if is_behind_row {
            return;
        }
        self.edit(columns.clone()).erase(columns);
    }

    /// Erases from the cursor to the end of the screen.
    pub(super) fn erase_below(&mut self) {
        let below = self.cursor.row + 1;
        if self.is_addressed && !self.rows.iter().skip(below).all(Row::is_blank) {
            return self.clear();
        }
        self.erase(self.cursor.column..usize::MAX);
        self.rows.truncate(below);
    }

    pub(super) fn insert_blanks(&mut self, count: usize) {
        self.detect_wrap_after_return();
        if self.log_edit_apart(None) {
            return;
        }
        let column = self.cursor().column;
        let width_max = self.wrapping.width().unwrap_or(LINE_CHARS_MAX);
        self.edit(column..column).insert_blanks(column, count.min(COLUMNS_MAX), width_max);
    }

    pub(super) fn delete_characters(&mut self, count: usize) {
        self.detect_wrap_after_return();
        if self.log_edit_apart(None) {
            return;
        }
        let column = self.cursor().column;
        self.edit(column..column + count).delete(column, count);
    }
}
