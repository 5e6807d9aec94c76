//! Line feeds, and the functions that shift rows up or down. A row that leaves the screen is finished.

use super::super::row::Row;
use super::{Grid, ROWS_MAX, StatusUpdate};

/// The last row of a serial terminal, unless a program shows that there are more.
const USUAL_BOTTOM: usize = 23;

/// The first and the last of the rows that scroll.
#[derive(Clone, Copy, Debug)]
pub(super) struct Region {
    top: usize,
    bottom: usize,
}

impl Grid {
    /// Limits scrolling to some rows. Without `bottom`, they reach to the end of the screen.
    pub(crate) fn set_scrolling_region(&mut self, top: usize, bottom: Option<usize>) {
        let bottom = bottom.unwrap_or(USUAL_BOTTOM).min(ROWS_MAX - 1);
        if top < bottom {
            self.region = Some(Region { top, bottom });
            self.jump_to(0, 0);
        }
    }

    fn region(&self) -> Region {
        match self.region {
            Some(region) if self.cursor.row <= region.bottom => region,
            _ => Region { top: 0, bottom: self.cursor.row.max(USUAL_BOTTOM) },
        }
    }

    /// Ends the line. It returns the carriage too, because some consoles send no carriage returns.
    pub(crate) fn line_feed(&mut self) {
        self.status_update = StatusUpdate::None;
        if self.is_addressed && !self.is_blank() {
            self.clear();
        } else {
            self.is_addressed = false;
            self.row_mut().is_ended = true;
        }

        if self.rows.get(self.cursor.row).is_none_or(|row| !row.wraps()) {
            self.wrapping.end_line();
        }
        self.next_row();
    }

    /// Moves the cursor to the beginning of the next row.
    pub(super) fn next_row(&mut self) {
        self.leave_row();
        self.move_to_column(0);
        if self.cursor.row == self.region().bottom {
            self.scroll_up(1);
        } else {
            self.cursor.row += 1;
        }

        if self.rows.get(self.cursor.row).is_some_and(|row| row.is_status) {
            self.finish_above(self.cursor.row + 1);
            self.rows[self.cursor.row] = Row::default();
        }
    }

    pub(crate) fn reverse_line_feed(&mut self) {
        let is_lost = self.prepare_moving_up();
        if self.cursor.row == self.region().top && !is_lost {
            self.scroll_down(1);
        } else {
            self.move_up(1);
        }
    }

    pub(crate) fn scroll_up(&mut self, count: usize) {
        self.leave_row();
        let Region { top, bottom } = self.region();
        for _ in 0..count.min(bottom + 1 - top) {
            // A line that fills the screen is finished in parts, because its end is still being written.
            if self.rows.get(top..self.cursor.row).is_some_and(|rows| rows.len() > 1 && rows.iter().all(Row::wraps)) {
                self.rows[top].set_wraps(false);
            }
            self.finish_above(top + 1);
            self.remove_row(top, bottom);
        }
    }

    pub(crate) fn scroll_down(&mut self, count: usize) {
        self.shift_down(self.region().top, count);
    }

    pub(crate) fn insert_rows(&mut self, count: usize) {
        self.shift_down(self.cursor.row, count);
    }

    pub(crate) fn delete_rows(&mut self, count: usize) {
        self.leave_row();
        if self.is_addressed {
            self.finish_above(ROWS_MAX);
        }
        let bottom = self.region().bottom;
        (0..count.min(ROWS_MAX)).for_each(|_| self.remove_row(self.cursor.row, bottom));
        self.touch();
    }

    /// Removes a row, and moves those up to `bottom` into its place.
    fn remove_row(&mut self, row: usize, bottom: usize) {
        if row < self.rows.len() {
            self.rows.remove(row);
        }
        if bottom < self.rows.len() {
            self.rows.insert(bottom, Row::default());
        }
    }

    /// Inserts blank rows at `top`.
    fn shift_down(&mut self, top: usize, count: usize) {
        self.leave_row();
        let bottom = self.region().bottom;
        for _ in 0..count.min(bottom + 1 - top) {
            if self.rows.get(bottom).is_some_and(|row| !row.is_blank()) {
                self.finish_above(bottom + 1);
            }
            if bottom < self.rows.len() {
                self.rows.remove(bottom);
            }
            if top < self.rows.len() {
                self.rows.insert(top, Row::default());
            }
        }
        self.touch();
    }
}
