//! Follows a line editor, such as that of bash, through a command that is wider than the screen.
//!
//! The width of the screen is unknown, and a wrong guess would break wide progress bars apart. So a line is one row,
//! however long it is, until the editor shows that it has wrapped. At the right edge, it prints a space to force the wrap,
//! and then a carriage return. In a locale without UTF-8, it prints the next character in place of the space, and repeats
//! it after the carriage return. The line is then split into rows of that width, and wraps like on a terminal until it
//! ends.
//!
//! A command that is pasted or recalled shows no edge. If the cursor then returns or moves up, its position in the line
//! is lost. An edit there is logged as a line of its own, because at a guessed position it would form another command.

use super::super::row::Row;
use super::{COLUMNS_MAX, Grid, LINE_CHARS_MAX, ROWS_MAX};

/// The width that programs assume for a serial terminal, unless a user has set another.
const USUAL_WIDTH: usize = 80;

/// No terminal is taken to be narrower, because the end of a prompt would pass for its edge.
const WIDTH_MIN: usize = 40;

/// Begins the line with the echo of an edit whose position is unknown.
const EDIT_MARK: &str = "[edited] ";

/// A cursor whose position in a long line is unknown.
#[derive(Clone, Copy, Debug, Default)]
struct LostCursor {
    /// How many rows it has moved up.
    rows_up: usize,
    /// Whether the line of the edit has begun.
    is_edited: bool,
}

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
    lost: Option<LostCursor>,
}

impl Wrapping {
    pub(super) const fn width(&self) -> Option<usize> {
        self.width
    }

    fn likely_width(&self) -> usize {
        self.last_width.unwrap_or(USUAL_WIDTH)
    }

    pub(super) const fn on_printed(&mut self) {
        self.follows_printing = true;
    }

    pub(super) const fn on_cursor_moved(&mut self) {
        self.follows_printing = false;
        self.possible_edge = None;
    }

    pub(super) const fn end_line(&mut self) {
        self.width = None;
        self.lost = None;
        self.on_cursor_moved();
    }
}

impl Grid {
    pub(crate) fn set_line_editing(&mut self, is_editing: bool) {
        self.wrapping.is_editing = is_editing;
        // The line feed at the end of the command was taken for a move within it.
        if self.wrapping.lost.is_some() {
            self.line_feed();
        }
        self.wrapping.end_line();
        // After a command that exactly fills its rows, the cursor is already in the next one.
        if let Some(above) = self.cursor.row.checked_sub(1).and_then(|row| self.rows.get_mut(row))
            && self.cursor.column == 0
        {
            above.set_wraps(false);
        }
    }

    /// Returns whether the cursor is in a command. Older shells do not announce that, so a prompt counts too.
    fn is_in_command(&self) -> bool {
        self.wrapping.is_editing || self.rows.get(self.cursor.row).is_some_and(Row::has_prompt)
    }

    /// Returns whether there is a reason to believe that this line wraps at the likely width.
    fn expects_wraps(&self) -> bool {
        self.wrapping.last_width.is_some() || self.is_in_command()
    }

    pub(crate) fn carriage_return(&mut self) {
        let edge = self.cursor.column.saturating_sub(1);
        let may_force_wrap = self.wrapping.follows_printing
            && self.wrapping.width.is_none()
            && self.cursor.column == self.row_width()
            && edge >= WIDTH_MIN;
        let likely_width = self.wrapping.likely_width();
        let is_space_at_likely_edge = edge.is_multiple_of(likely_width) && self.cell_at(edge) == Some(' ');
        self.lose_cursor_beyond(likely_width);
        self.move_to_column(0);

        if may_force_wrap && self.expects_wraps() && is_space_at_likely_edge {
            self.wrap_row(likely_width, edge);
        } else if may_force_wrap && (self.is_in_command() || edge == likely_width) && edge < COLUMNS_MAX {
            self.wrapping.possible_edge = Some(edge);
        }
    }

    /// Returns a character in the row of the cursor, or none beyond the end of that row.
    fn cell_at(&self, column: usize) -> Option<char> {
        let row = self.rows.get(self.cursor.row)?;
        (column < row.width()).then(|| row.cell(column))
    }

    pub(super) fn detect_wrap_before_printing(&mut self, letter: char) {
        // A prompt or a progress bar that is redrawn begins as it did before, and a search of the history with `(`.
        if let Some(edge) = self.wrapping.possible_edge.take()
            && self.cell_at(edge).is_some_and(|cell| cell == ' ' || cell == letter)
            && self.cell_at(0) != Some(letter)
            && (letter != '(' || edge >= self.wrapping.likely_width())
        {
            self.wrap_row(edge, edge);
        }
    }

    /// Takes a space and a carriage return that have just been printed for the edge.
    pub(super) fn detect_wrap_after_return(&mut self) {
        if let Some(edge) = self.wrapping.possible_edge.take()
            && self.cell_at(edge) == Some(' ')
        {
            self.wrap_row(edge, edge);
        }
    }

    /// Gives up the position of the cursor if it is about to leave a column that may be beyond the edge.
    fn lose_cursor_beyond(&mut self, width: usize) {
        if self.cursor.column >= width && self.may_have_wrapped_at(width) && self.expects_wraps() {
            self.wrapping.lost.get_or_insert_default();
        }
    }

    /// Returns whether the row of the cursor would be several rows on a terminal of this width, which is not known.
    fn may_have_wrapped_at(&self, width: usize) -> bool {
        !self.is_addressed && self.wrapping.width.is_none() && self.row_width() > width
    }

    /// Draws the conclusions from a move up, and returns whether the cursor is lost.
    pub(super) fn prepare_moving_up(&mut self) -> bool {
        self.detect_wrap_after_return();
        // The line has several rows, however wide an earlier one was.
        self.lose_cursor_beyond(USUAL_WIDTH);
        // An editor stays within its command, so the terminal is narrower than that.
        if self.may_have_wrapped_at(WIDTH_MIN) && self.is_in_command() {
            self.wrapping.lost.get_or_insert_default();
        }
        self.wrapping.lost.is_some()
    }

    pub(crate) fn move_up(&mut self, count: usize) {
        self.prepare_moving_up();
        match &mut self.wrapping.lost {
            Some(lost) => lost.rows_up = (lost.rows_up + count).min(ROWS_MAX),
            None => self.move_to_row(self.cursor.row.saturating_sub(count)),
        }
    }

    /// Follows a lost cursor down, and returns whether it is still within its line.
    pub(crate) fn move_lost_cursor_down(&mut self, count: usize) -> bool {
        let Some(lost) = &mut self.wrapping.lost else { return false };
        let Some(rows_up) = lost.rows_up.checked_sub(count) else { return false };
        lost.rows_up = rows_up;
        // Unless the shell announces the end of the command, this may be it, and the next one must not be joined to it.
        lost.is_edited &= self.wrapping.is_editing;
        true
    }

    /// Keeps the cursor at the beginning of the row if its carriage return only starts to redraw the line.
    pub(super) fn recognize_redraw(&mut self, letter: Option<char>) {
        let has_only_returned = self.wrapping.lost.is_some_and(|lost| lost.rows_up == 0 && !lost.is_edited);
        // A progress bar may begin with anything, and a prompt begins as it did before.
        let is_prompt = self.cursor.column == 0 && letter.is_some() && self.cell_at(0) == letter;
        if has_only_returned && (is_prompt || !self.is_in_command()) {
            self.wrapping.lost = None;
        }
    }

    /// If the cursor is lost, logs an edit and any letter that it prints below the line, and returns true.
    pub(super) fn log_edit_apart(&mut self, letter: Option<char>) -> bool {
        let Some(lost) = self.wrapping.lost else { return false };
        if !lost.is_edited || self.row_width() >= LINE_CHARS_MAX {
            self.line_feed();
            EDIT_MARK.chars().for_each(|cell| self.put(cell));
            self.wrapping.lost = Some(LostCursor { is_edited: true, ..lost });
        }

        self.cursor.column = self.row_width();
        letter.into_iter().for_each(|cell| self.put(cell));
        true
    }

    /// Splits the row of the cursor into rows of this width, and puts the cursor where `column` is then.
    fn wrap_row(&mut self, width: usize, column: usize) {
        let last_part = (self.row_width() - 1) / width;
        let tail = self.row_mut().split_off(width);
        self.wrapping.lost = None;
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
