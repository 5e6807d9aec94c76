//! Follows a line editor, such as that of bash, through a command that is wider than the screen.
//!
//! The width of the screen is unknown, and a wrong guess would break wide progress bars apart. So a line is one row,
//! however long it is, until the editor shows that it has wrapped:
//!
//! - At the right edge, it prints a space to force the wrap, and then a carriage return. In a locale without UTF-8, it
//!   prints the next character in place of the space, and repeats it after the carriage return.
//! - It moves up from a column beyond the edge, with or without a carriage return.
//! - It returns from such a column, and inserts or deletes a character where the prompt would be.
//!
//! The line is then split into rows of that width, and wraps like on a terminal until it ends.

use super::{COLUMNS_MAX, Grid, LINE_CHARS_MAX};

/// The width that programs assume for a serial terminal, unless a user has set another.
const USUAL_WIDTH: usize = 80;

#[derive(Debug, Default)]
pub(super) struct Wrapping {
    /// The width at which the present line wraps.
    width: Option<usize>,
    /// The width at which a line has wrapped last.
    last_width: Option<usize>,
    /// Whether a shell has announced that it reads a command.
    is_editing: bool,
    follows_printing: bool,
    /// The column of a character that was followed by a carriage return, if the next character must show what they meant.
    possible_edge: Option<usize>,
    /// The column before a carriage return that nothing has followed yet.
    returned_from: Option<usize>,
}

impl Wrapping {
    pub(super) const fn width(&self) -> Option<usize> {
        self.width
    }

    fn likely_width(&self) -> usize {
        self.last_width.unwrap_or(USUAL_WIDTH)
    }

    /// Returns whether there is a reason to believe that lines wrap at the likely width.
    const fn expects_wraps(&self) -> bool {
        self.is_editing || self.last_width.is_some()
    }

    pub(super) const fn on_printed(&mut self) {
        self.follows_printing = true;
        self.returned_from = None;
    }

    pub(super) const fn on_cursor_moved(&mut self) {
        self.follows_printing = false;
        self.possible_edge = None;
        self.returned_from = None;
    }

    pub(super) const fn end_line(&mut self) {
        self.width = None;
        self.on_cursor_moved();
    }
}

impl Grid {
    pub(crate) fn set_line_editing(&mut self, is_editing: bool) {
        self.wrapping.is_editing = is_editing;
        self.wrapping.end_line();
        // After a command that exactly fills its rows, the cursor is already in the next one.
        if let Some(above) = self.cursor.row.checked_sub(1).and_then(|row| self.rows.get_mut(row))
            && self.cursor.column == 0
        {
            above.set_wraps(false);
        }
    }

    pub(crate) fn carriage_return(&mut self) {
        let edge = self.cursor.column.saturating_sub(1);
        let may_force_wrap = self.wrapping.follows_printing
            && self.wrapping.width.is_none()
            && self.cursor.column == self.row_width()
            && edge >= USUAL_WIDTH;
        let likely_width = self.wrapping.likely_width();
        let is_space_at_likely_edge = edge.is_multiple_of(likely_width) && self.cell_at(edge) == Some(' ');
        let column = self.cursor.column;
        self.move_to_column(0);
        self.wrapping.returned_from = Some(column);

        if may_force_wrap && self.wrapping.expects_wraps() && is_space_at_likely_edge {
            self.wrap_row(likely_width, edge);
        } else if may_force_wrap && (self.wrapping.is_editing || edge == likely_width) && edge < COLUMNS_MAX {
            self.wrapping.possible_edge = Some(edge);
        }
    }

    /// Returns a character in the row of the cursor, or none beyond the end of that row.
    fn cell_at(&self, column: usize) -> Option<char> {
        let row = self.rows.get(self.cursor.row)?;
        (column < row.width()).then(|| row.cell(column))
    }

    pub(super) fn detect_wrap_before_printing(&mut self, letter: char) {
        // A prompt or a progress bar that is redrawn begins as it did before.
        if let Some(edge) = self.wrapping.possible_edge.take()
            && self.cell_at(edge).is_some_and(|cell| cell == ' ' || cell == letter)
            && self.cell_at(0) != Some(letter)
        {
            self.wrap_row(edge, edge);
        }
    }

    pub(super) fn detect_wrap_before_moving_up(&mut self) {
        self.detect_wrap_after_return();
        self.wrap_if_beyond_edge(self.cursor.column);
    }

    /// Takes a carriage return that has just happened for one to the beginning of the last row, if the line has wrapped.
    pub(super) fn detect_wrap_after_return(&mut self) {
        let returned_from = self.wrapping.returned_from.take();
        if let Some(edge) = self.wrapping.possible_edge.take()
            && self.cell_at(edge) == Some(' ')
        {
            self.wrap_row(edge, edge);
        } else if let Some(column) = returned_from {
            self.wrap_if_beyond_edge(column - column % self.wrapping.likely_width());
        }
    }

    fn wrap_if_beyond_edge(&mut self, column: usize) {
        let width = self.wrapping.likely_width();
        let is_undecided = self.wrapping.expects_wraps() && !self.is_addressed && self.wrapping.width.is_none();
        if is_undecided && column >= width && self.row_width() > width {
            self.wrap_row(width, column);
        }
    }

    /// Splits the row of the cursor into rows of this width, and puts the cursor where `column` is then.
    fn wrap_row(&mut self, width: usize, column: usize) {
        let last_part = (self.row_width() - 1) / width;
        let tail = self.row_mut().split_off(width);
        self.wrapping.width = Some(width);
        self.wrapping.last_width = Some(width);
        self.cursor.column = width;
        for cell in tail.chars() {
            self.make_room(1);
            self.put(cell);
        }

        let part = (column / width).min(last_part);
        self.move_to_row(self.cursor.row.saturating_sub(last_part - part));
        self.cursor.column = (column - part * width).min(width);
    }

    /// Moves to the next row if this one has no room for so many cells.
    pub(super) fn make_room(&mut self, cells: usize) {
        let end = self.cursor.column + cells;
        if self.wrapping.width.is_some_and(|width| end > width) {
            self.row_mut().set_wraps(true);
            self.next_row();
        } else if end > LINE_CHARS_MAX {
            self.line_feed();
        }
    }
}
