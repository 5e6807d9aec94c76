//! Turns the output of a terminal into lines of plain text.
//!
//! ```text
//!   bytes ─> characters (charsets) ─> control functions (this file) ─> rows and cursor (grid) ─> lines
//! ```
//! Terminal emulators release a line only when it scrolls off their screen, and forget what firmware overwrites. The
//! [grid](grid) differs from them in that, and the tests compare the rest with one.

mod charsets;
mod grid;
mod row;
#[cfg(test)]
mod tests;

use anstyle_parse::{Params, Parser, Perform};
use collective_types::time::WallTime;

use self::charsets::{Decoder, LineDrawing};
pub(super) use self::grid::Line;
use self::grid::{COLUMNS_MAX, Cursor, Grid};

/// A longer escape sequence is taken for noise on the line.
const SEQUENCE_BYTES_MAX: usize = 1 << 10;
const TAB_WIDTH: usize = 8;
const INSERT_MODE: usize = 4;
const ALTERNATE_SCREEN_MODES: [usize; 3] = [47, 1047, 1049];
/// Shells set this mode while they read a command.
const BRACKETED_PASTE_MODE: usize = 2004;

/// The text that a console shows.
#[derive(Debug, Default)]
pub(super) struct Screen {
    decoder: Decoder,
    parser: Parser,
    interpreter: Interpreter,
}

impl Screen {
    /// Draws output. Returns the lines that it has finished, or `None` if it has changed no line.
    pub(super) fn draw(&mut self, printed: &[u8], now: WallTime) -> Option<Vec<Line>> {
        self.interpreter.grid.set_time(now);
        for letter in self.decoder.decode(printed).chars() {
            self.advance(letter);
        }
        self.interpreter.grid.take_finished()
    }

    /// Returns the lines that further output may still change.
    pub(super) fn unfinished(&self) -> Vec<Line> {
        self.interpreter.grid.unfinished()
    }

    /// Finishes all lines, and returns them.
    pub(super) fn finish(&mut self, now: WallTime) -> Vec<Line> {
        let grid = &mut self.interpreter.grid;
        grid.set_time(now);
        grid.touch();
        grid.clear();
        grid.take_finished().unwrap_or_default()
    }

    fn advance(&mut self, letter: char) {
        let interpreter = &mut self.interpreter;
        // A sequence without an end must neither swallow the following lines, nor fill the memory.
        let is_in_sequence = interpreter.sequence_bytes > 0;
        if (is_in_sequence && letter == '\n') || interpreter.sequence_bytes > SEQUENCE_BYTES_MAX {
            self.parser = Parser::default();
            interpreter.sequence_bytes = 0;
        }

        if letter.is_ascii() {
            interpreter.sequence_bytes += 1;
            self.parser.advance(interpreter, letter as u8);
        } else if interpreter.sequence_bytes > 0 {
            // It is part of a string, such as a window title.
            interpreter.sequence_bytes += letter.len_utf8();
        } else {
            interpreter.print(letter);
        }
    }
}

/// Performs the control functions of ECMA-48 and the VT220 that move the cursor or change text.
#[derive(Debug, Default)]
struct Interpreter {
    grid: Grid,
    line_drawing: LineDrawing,
    is_inserting: bool,
    last_printed: Option<char>,
    /// How many bytes the parser has consumed without any effect.
    sequence_bytes: usize,
}

impl Interpreter {
    fn control_sequence(&mut self, action: u8, first: usize, second: usize) {
        let grid = &mut self.grid;
        let count = first.max(1);
        let Cursor { row, column } = grid.cursor();
        if matches!(action, b'B' | b'e' | b'E') && grid.move_lost_cursor_down(count) {
            return;
        }

        match (action, first) {
            (b'H' | b'f', _) => grid.jump_to(count - 1, second.saturating_sub(1)),
            (b'd', _) => grid.jump_to(count - 1, column),
            (b'A', _) => grid.move_up(count),
            (b'B' | b'e', _) => grid.move_to_row(row + count),
            (b'C' | b'a', _) => grid.move_to_column(column + count),
            (b'D', _) => grid.move_to_column(column.saturating_sub(count)),
            (b'E', _) => {
                grid.move_to_row(row + count);
                grid.move_to_column(0);
            }
            (b'F', _) => {
                grid.move_up(count);
                grid.move_to_column(0);
            }
            (b'G' | b'`', _) => grid.move_to_column(count - 1),
            (b's', _) => grid.save_cursor(),
            (b'u', _) => grid.restore_cursor(),
            (b'K', 0) => grid.erase(column..usize::MAX),
            (b'K', 1) => grid.erase(0..column + 1),
            (b'K', 2) => grid.erase(0..usize::MAX),
            (b'X', _) => grid.erase(column..column + count),
            (b'J', 0) => grid.erase_below(),
            (b'J', 1 | 2) => grid.clear(),
            (b'@', _) => grid.insert_blanks(count),
            (b'P', _) => grid.delete_characters(count),
            (b'L', _) => grid.insert_rows(count),
            (b'M', _) => grid.delete_rows(count),
            (b'S', _) => grid.scroll_up(count),
            (b'T', _) => grid.scroll_down(count),
            (b'r', _) => grid.set_scrolling_region(count - 1, second.checked_sub(1)),
            (b'h' | b'l', INSERT_MODE) => self.is_inserting = action == b'h',
            (b'b', _) => self.repeat(count),
            _ => {}
        }
    }

    fn set_private_mode(&mut self, mode: usize, is_set: bool) {
        if mode == BRACKETED_PASTE_MODE {
            self.grid.set_line_editing(is_set);
        } else if ALTERNATE_SCREEN_MODES.contains(&mode) {
            self.grid.clear();
            self.grid.move_to_column(0);
        }
    }

    fn repeat(&mut self, count: usize) {
        if let Some(letter) = self.last_printed {
            (0..count.min(COLUMNS_MAX)).for_each(|_| self.grid.print(letter, self.is_inserting));
        }
    }

    fn line_feed(&mut self) {
        self.line_drawing.end_line();
        if !self.grid.move_lost_cursor_down(1) {
            self.grid.line_feed();
        }
    }
}

impl Perform for Interpreter {
    fn print(&mut self, letter: char) {
        self.sequence_bytes = 0;
        if !letter.is_control() {
            let letter = self.line_drawing.translate(letter);
            self.grid.print(letter, self.is_inserting);
            self.last_printed = Some(letter);
        }
    }

    fn execute(&mut self, byte: u8) {
        self.sequence_bytes = 0;
        let column = self.grid.cursor().column;
        match byte {
            b'\n' | b'\x0b' | b'\x0c' => self.line_feed(),
            b'\r' => self.grid.carriage_return(),
            b'\x08' => self.grid.move_to_column(column.saturating_sub(1)),
            b'\t' => self.grid.tab_to((column / TAB_WIDTH + 1) * TAB_WIDTH),
            b'\x0e' => self.line_drawing.select(1),
            b'\x0f' => self.line_drawing.select(0),
            _ => {}
        }
    }

    fn csi_dispatch(&mut self, params: &Params, intermediates: &[u8], ignore: bool, action: u8) {
        self.sequence_bytes = 0;
        let mut numbers = params.iter().map(|param| usize::from(param.first().copied().unwrap_or_default()));
        match (intermediates, action) {
            _ if ignore => {}
            ([], _) => {
                let first = numbers.next().unwrap_or_default();
                self.control_sequence(action, first, numbers.next().unwrap_or_default());
            }
            ([b'?'], b'h' | b'l') => numbers.for_each(|mode| self.set_private_mode(mode, action == b'h')),
            _ => {}
        }
    }

    fn esc_dispatch(&mut self, intermediates: &[u8], _: bool, byte: u8) {
        self.sequence_bytes = 0;
        match (intermediates, byte) {
            ([], b'7') => self.grid.save_cursor(),
            ([], b'8') => self.grid.restore_cursor(),
            ([], b'D') => {
                let column = self.grid.cursor().column;
                self.line_feed();
                self.grid.move_to_column(column);
            }
            ([], b'E') => self.line_feed(),
            ([], b'M') => self.grid.reverse_line_feed(),
            ([], b'c') => {
                self.grid.reset();
                self.line_drawing = LineDrawing::default();
                self.is_inserting = false;
            }
            ([b'('], _) => self.line_drawing.designate(0, byte),
            ([b')'], _) => self.line_drawing.designate(1, byte),
            _ => {}
        }
    }

    fn osc_dispatch(&mut self, _: &[&[u8]], _: bool) {
        self.sequence_bytes = 0;
    }
}
