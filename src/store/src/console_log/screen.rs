//! Turns the output of a terminal into lines of plain text.
//!
//! Firmware and boot loaders draw their screens by moving the cursor, in any order and without line feeds. The rows
//! since the last line feed are therefore kept, and finished from top to bottom before their text would be lost:
//!
//! | Output | Effect |
//! |---|---|
//! | A line feed, or clearing the screen | All rows are finished. |
//! | Overwriting a row after the cursor has jumped there | All rows are finished, so both texts are logged. |
//! | Overwriting it after a carriage return or a backspace | Only the last text is logged, as suits a progress bar. |

use std::collections::BTreeMap;

use anstyle_parse::{Params, Parser, Perform};

/// The largest screen. Programs move the cursor beyond the edge to find out the size.
const ROWS_MAX: usize = 100;
const COLUMNS_MAX: usize = 500;
/// The last row of a usual screen, at which a line feed scrolls.
const SCROLLING_ROW: usize = 24;
/// A longer line is finished in parts.
const LINE_CHARS_MAX: usize = 8 << 10;
/// A longer escape sequence is taken for noise on the line.
const SEQUENCE_BYTES_MAX: usize = 1 << 10;
const TAB_WIDTH: usize = 8;

/// The text that a console shows.
#[derive(Debug, Default)]
pub(super) struct Screen {
    parser: Parser,
    /// The first bytes of a character that the next output completes.
    partial: Vec<u8>,
    grid: Grid,
}

impl Screen {
    /// Draws output, and returns the lines that it has finished.
    pub(super) fn draw(&mut self, printed: &[u8]) -> Vec<String> {
        let mut bytes = std::mem::take(&mut self.partial);
        bytes.extend_from_slice(printed);

        // The parser would take the byte after an invalid one for a part of it, even if that begins an escape sequence.
        // Such bytes are common, because firmware draws its frames in code page 437.
        let mut chunks = bytes.utf8_chunks().peekable();
        while let Some(chunk) = chunks.next() {
            chunk.valid().chars().for_each(|letter| self.advance(letter));
            let may_continue = chunks.peek().is_none()
                && std::str::from_utf8(chunk.invalid()).is_err_and(|error| error.error_len().is_none());
            if may_continue {
                self.partial = chunk.invalid().to_vec();
            } else if !chunk.invalid().is_empty() {
                self.advance(char::REPLACEMENT_CHARACTER);
            }
        }
        std::mem::take(&mut self.grid.finished)
    }

    /// Returns the rows that are shown but not finished, such as a prompt.
    pub(super) fn unfinished(&self) -> Vec<String> {
        self.grid.unfinished().collect()
    }

    /// Finishes all rows, and returns them.
    pub(super) fn finish(&mut self) -> Vec<String> {
        self.grid.clear();
        std::mem::take(&mut self.grid.finished)
    }

    fn advance(&mut self, letter: char) {
        if !letter.is_ascii() {
            return self.grid.print(letter);
        }
        // A sequence without an end must neither swallow the following lines, nor fill the memory.
        let is_in_sequence = self.grid.sequence_bytes > 0;
        if (is_in_sequence && letter == '\n') || self.grid.sequence_bytes > SEQUENCE_BYTES_MAX {
            self.parser = Parser::default();
            self.grid.sequence_bytes = 0;
        }
        self.grid.sequence_bytes += 1;
        self.parser.advance(&mut self.grid, letter as u8);
    }
}

/// A position on the screen, from 0.
#[derive(Clone, Copy, Debug, Default)]
struct Cursor {
    row: usize,
    column: usize,
}

#[derive(Debug, Default)]
struct Row {
    cells: Vec<char>,
    /// Whether it has text that was not finished yet.
    is_new: bool,
}

#[derive(Debug, Default)]
struct Grid {
    rows: BTreeMap<usize, Row>,
    cursor: Cursor,
    saved_cursor: Cursor,
    /// Whether the cursor has jumped since the last character was drawn.
    has_jumped: bool,
    /// How many bytes the parser has consumed without any effect.
    sequence_bytes: usize,
    finished: Vec<String>,
}

impl Grid {
    fn unfinished(&self) -> impl Iterator<Item = String> {
        let texts = self.rows.values().filter(|row| row.is_new).map(|row| String::from_iter(&row.cells));
        texts.map(|text| text.trim_end().to_owned()).filter(|text| !text.is_empty())
    }

    fn finish_rows(&mut self) {
        let lines: Vec<_> = self.unfinished().collect();
        self.finished.extend(lines);
        self.rows.values_mut().for_each(|row| row.is_new = false);
    }

    fn clear(&mut self) {
        self.finish_rows();
        self.rows.clear();
    }

    fn line_feed(&mut self) {
        let is_blank = self.rows.values().all(|row| row.cells.iter().all(|cell| *cell == ' '));
        if is_blank {
            self.finished.push(String::new());
        }
        self.clear();
        let row = if self.cursor.row < SCROLLING_ROW { self.cursor.row + 1 } else { self.cursor.row };
        self.cursor = Cursor { row, column: 0 };
        self.has_jumped = false;
    }

    fn move_to(&mut self, row: usize, column: usize) {
        let target = Cursor { row: row.min(ROWS_MAX - 1), column: column.min(COLUMNS_MAX - 1) };
        // A line that is wider than any screen is not kept, which limits the memory of all rows.
        if self.rows.get(&self.cursor.row).is_some_and(|row| row.cells.len() > COLUMNS_MAX) {
            self.clear();
        }
        self.has_jumped |= target.row != self.cursor.row;
        self.cursor = target;
    }

    /// Changes a cell in the row of the cursor.
    fn put(&mut self, column: usize, letter: char) {
        let row = self.rows.entry(self.cursor.row).or_default();
        if row.cells.len() <= column {
            row.cells.resize(column + 1, ' ');
        }
        let old = row.cells[column];
        if old == letter {
            return;
        }
        if self.has_jumped && old != ' ' && row.is_new {
            self.finish_rows();
        }

        let row = self.rows.entry(self.cursor.row).or_default();
        row.cells[column] = letter;
        row.is_new = true;
        self.has_jumped = false;
    }

    fn erase(&mut self, from: usize, until: usize) {
        let width = self.rows.get(&self.cursor.row).map_or(0, |row| row.cells.len());
        (from..until.min(width)).for_each(|column| self.put(column, ' '));
    }
}

impl Perform for Grid {
    fn print(&mut self, letter: char) {
        self.sequence_bytes = 0;
        if letter.is_control() {
            return;
        }
        if self.cursor.column >= LINE_CHARS_MAX {
            self.line_feed();
        }
        self.put(self.cursor.column, letter);
        self.cursor.column += 1;
    }

    fn execute(&mut self, byte: u8) {
        self.sequence_bytes = 0;
        match byte {
            b'\n' | b'\x0b' | b'\x0c' => self.line_feed(),
            b'\r' => self.cursor.column = 0,
            b'\x08' => self.cursor.column = self.cursor.column.saturating_sub(1),
            b'\t' => self.cursor.column = (self.cursor.column / TAB_WIDTH + 1) * TAB_WIDTH,
            _ => {}
        }
    }

    /// Performs the control sequences of ECMA-48 that move the cursor or erase text.
    fn csi_dispatch(&mut self, params: &Params, intermediates: &[u8], ignore: bool, action: u8) {
        self.sequence_bytes = 0;
        if ignore || !intermediates.is_empty() {
            return;
        }
        let mut numbers = params.iter().map(|param| usize::from(param.first().copied().unwrap_or_default()));
        let first = numbers.next().unwrap_or_default();
        let second = numbers.next().unwrap_or_default();
        let steps = first.max(1);
        let Cursor { row, column } = self.cursor;

        match (action, first) {
            (b'H' | b'f', _) => {
                self.move_to(steps - 1, second.saturating_sub(1));
                self.has_jumped |= self.cursor.column < column;
            }
            (b'A', _) => self.move_to(row.saturating_sub(steps), column),
            (b'B' | b'e', _) => self.move_to(row + steps, column),
            (b'C' | b'a', _) => self.move_to(row, column + steps),
            (b'D', _) => self.move_to(row, column.saturating_sub(steps)),
            (b'E', _) => self.move_to(row + steps, 0),
            (b'F', _) => self.move_to(row.saturating_sub(steps), 0),
            (b'G' | b'`', _) => self.move_to(row, steps - 1),
            (b'd', _) => self.move_to(steps - 1, column),
            (b's', _) => self.saved_cursor = self.cursor,
            (b'u', _) => self.move_to(self.saved_cursor.row, self.saved_cursor.column),
            (b'K', 0) => self.erase(column, usize::MAX),
            (b'K', 1) => self.erase(0, column + 1),
            (b'K', _) => self.erase(0, usize::MAX),
            (b'X', _) => self.erase(column, column + steps),
            // A shell erases to the end of the screen whenever it redraws its prompt.
            (b'J', 0) if self.rows.range(row + 1..).next().is_none() => self.erase(column, usize::MAX),
            (b'J', _) => self.clear(),
            _ => {}
        }
    }

    fn esc_dispatch(&mut self, intermediates: &[u8], _: bool, byte: u8) {
        self.sequence_bytes = 0;
        let Cursor { row, column } = self.cursor;
        match (intermediates, byte) {
            ([], b'7') => self.saved_cursor = self.cursor,
            ([], b'8') => self.move_to(self.saved_cursor.row, self.saved_cursor.column),
            ([], b'D' | b'E') => self.line_feed(),
            ([], b'M') => self.move_to(row.saturating_sub(1), column),
            ([], b'c') => {
                self.clear();
                self.cursor = Cursor::default();
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the finished and the unfinished lines. `^` stands for the beginning of a control sequence.
    fn lines(output: &[u8], chunk_bytes: usize) -> Vec<String> {
        let output: Vec<u8> =
            output.iter().flat_map(|byte| if *byte == b'^' { vec![0x1b, b'['] } else { vec![*byte] }).collect();
        let mut screen = Screen::default();
        let finished: Vec<_> = output.chunks(chunk_bytes).flat_map(|chunk| screen.draw(chunk)).collect();
        [finished, screen.unfinished()].concat()
    }

    #[test]
    fn the_lines_are_those_of_the_screen_however_the_output_is_divided() {
        let cases: [(&[u8], &[&str]); 14] = [
            (b"one\r\n\r\ntwo\nPassphrase: ", &["one", "", "two", "Passphrase:"]),
            (b"^2J^1;1HError in DIMM A2^3;1HPress F1", &["Error in DIMM A2", "Press F1"]),
            (b"^24;1HF1 Help^1;1HCPU^2;1HRAM^1;8H2^2;8H64", &["CPU    2", "RAM    64", "F1 Help"]),
            (b"^HFirst screen^2J^HSecond", &["First screen", "Second"]),
            (b"^5;1HFan failed^5;1H^KBooting", &["Fan failed", "Booting"]),
            (b"^HTitle^2;1HBoot in 5^2;9H4^HTitle", &["Title", "Boot in 5", "Boot in 4"]),
            (b"A^BB^EC\x1b7^9;1HE\x1b8D", &["A", " B", "CD", "E"]),
            (b"10 %\r50 %\r^K100 %\r\n", &["100 %"]),
            (b"# lx\x08 \x08s\ta", &["# ls    a"]),
            (b"^1;31mred^0m^?25l\x1b]0;title\x07 \xc3\xa9", &["red \u{e9}"]),
            (b"\xda\xc4^2;1H\xb3text", &["\u{fffd}\u{fffd}", "\u{fffd}text"]),
            (b"a\x1b]noise\nb", &["a", "b"]),
            (b"\x1b7^999;999H^6n\x1b8login:", &["login:"]),
            (b"^Hone^2;1Htwo^H^Jthree", &["one", "two", "three"]),
        ];
        for (output, expected) in cases {
            for chunk_bytes in [1, 3, output.len()] {
                assert_eq!(lines(output, chunk_bytes), expected, "{}", output.escape_ascii());
            }
        }
    }

    #[test]
    fn endless_lines_and_sequences_are_cut() {
        let widths: Vec<_> = lines(&[b'x'; LINE_CHARS_MAX + 1], 100).iter().map(String::len).collect();
        assert_eq!(widths, [LINE_CHARS_MAX, 1]);
        let noise = [b"\x1b]", &[b'x'; SEQUENCE_BYTES_MAX][..], b"login:"].concat();
        assert!(lines(&noise, 100).concat().ends_with("login:"));
    }
}
