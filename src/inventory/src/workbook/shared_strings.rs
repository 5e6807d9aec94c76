//! Measures the text of an xls workbook before the library opens it, which copies a shared string into each cell that
//! refers to it. The records are specified in [MS-XLS].

use std::io::{Cursor, Read};

use super::sheet::Budget;

const END: u16 = 0x000A;
const CONTINUE: u16 = 0x003C;
const SHEET: u16 = 0x0085;
const STRING_TABLE: u16 = 0x00FC;
const STRING_CELL: u16 = 0x00FD;
const BEGIN: u16 = 0x0809;

/// Checks the text of all cells against its limit. The error describes the limit or the damage.
pub(super) fn check(file: &[u8]) -> Result<(), String> {
    let damaged = |why: String| format!("cannot read the file as a workbook ({why}); save it as xlsx or CSV");
    let mut container = cfb::CompoundFile::open(Cursor::new(file)).map_err(|error| damaged(error.to_string()))?;
    // The library explains what a container without a workbook is.
    let Ok(stream) = container.open_stream("Workbook").or_else(|_| container.open_stream("Book")) else {
        return Ok(());
    };
    let mut bytes = Vec::new();
    stream.take(file.len() as u64).read_to_end(&mut bytes).map_err(|error| damaged(error.to_string()))?;
    check_stream(&bytes)
}

fn check_stream(stream: &[u8]) -> Result<(), String> {
    let globals: Vec<_> = substream(stream).collect();
    let table = globals.iter().rposition(|(kind, _)| *kind == STRING_TABLE).map_or(&[][..], |at| &globals[at..]);
    let parts = table.iter().enumerate().take_while(|(at, (kind, _))| *at == 0 || *kind == CONTINUE);
    let sizes = string_sizes(parts.map(|(_, (_, data))| *data));
    let (mut budget, mut read) = (Budget::default(), 0);
    for (_, sheet) in globals.iter().filter(|(kind, _)| *kind == SHEET) {
        for (kind, data) in substream(number_at(sheet, 0).and_then(|at| stream.get(at..)).unwrap_or_default()) {
            read += 4 + data.len();
            if read > stream.len() {
                return Err("the workbook is damaged: its sheets overlap".to_owned());
            }
            if kind == STRING_CELL {
                budget.add_text(number_at(data, 6).and_then(|index| sizes.get(index)).copied().unwrap_or(0))?;
            }
        }
    }
    Ok(())
}

/// Returns the type and data of each record up to the end of a substream, including those of embedded charts.
fn substream(mut bytes: &[u8]) -> impl Iterator<Item = (u16, &[u8])> {
    let mut depth = 0;
    std::iter::from_fn(move || {
        let (&[a, b, c, d], rest) = bytes.split_first_chunk()?;
        let (kind, data);
        (kind, (data, bytes)) = (u16::from_le_bytes([a, b]), rest.split_at_checked(u16::from_le_bytes([c, d]).into())?);
        depth += i32::from(kind == BEGIN) - i32::from(kind == END);
        (kind != END || depth > 0).then_some((kind, data))
    })
}

fn number_at(bytes: &[u8], at: usize) -> Option<usize> {
    usize::try_from(u32::from_le_bytes(*bytes.get(at..)?.first_chunk()?)).ok()
}

/// Returns the number of characters of each string in the table, which may continue over several records.
fn string_sizes<'a>(parts: impl Iterator<Item = &'a [u8]>) -> Vec<usize> {
    let mut table = StringTable { parts, rest: &[] };
    // The table begins with two counts.
    table.skip(8);
    std::iter::from_fn(|| table.next_size()).collect()
}

struct StringTable<'a, I> {
    parts: I,
    rest: &'a [u8],
}

impl<'a, I: Iterator<Item = &'a [u8]>> StringTable<'a, I> {
    fn next_size(&mut self) -> Option<usize> {
        let (characters, mut flags) = (self.number(2)?, self.number(1)?);
        let formats = if flags & 8 == 0 { 0 } else { self.number(2)? };
        let phonetics = if flags & 4 == 0 { 0 } else { self.number(4)? };
        let mut left = characters;
        loop {
            let width = 1 + (flags & 1);
            let here = left.min(self.rest.len() / width);
            (self.rest, left) = (&self.rest[here * width..], left - here);
            if left == 0 {
                break;
            }
            // Each further part says again whether its characters have one byte or two.
            self.rest = self.parts.next()?;
            flags = self.number(1)?;
        }
        self.skip(formats * 4 + phonetics);
        Some(characters)
    }

    /// Reads a little-endian number.
    fn number(&mut self, bytes: usize) -> Option<usize> {
        while self.rest.is_empty() {
            self.rest = self.parts.next()?;
        }
        let number = self.rest.split_off(..bytes)?;
        Some(number.iter().rev().fold(0, |sum, byte| sum << 8 | usize::from(*byte)))
    }

    fn skip(&mut self, mut bytes: usize) {
        while bytes > self.rest.len() {
            bytes -= self.rest.len();
            self.rest = &[];
            let Some(part) = self.parts.next() else { return };
            self.rest = part;
        }
        self.rest = &self.rest[bytes..];
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(kind: u16, data: &[u8]) -> Vec<u8> {
        [&kind.to_le_bytes()[..], &(data.len() as u16).to_le_bytes(), data].concat()
    }

    /// Returns a workbook whose sheets are all the same cells, which refer to the second string. That has 16,384
    /// characters.
    fn workbook(sheets: usize, cells: usize) -> Vec<u8> {
        let table = [&[0; 8][..], &[1, 0, 8, 1, 0, b'a', 0, 0, 0, 0], &[0, 0x40, 0], &[b'x'; 8_192]].concat();
        let table = [record(STRING_TABLE, &table), record(CONTINUE, &[1; 1 + 2 * 8_192])].concat();
        let start = (4 + sheets * 8 + table.len() + 4) as u32;
        let (begin, end) = (record(BEGIN, &[]), record(END, &[]));
        let cells = record(STRING_CELL, &[0, 0, 0, 0, 0, 0, 1, 0, 0, 0]).repeat(cells);
        [&begin, &record(SHEET, &start.to_le_bytes()).repeat(sheets), &table, &end, &begin, &cells, &end]
            .map(Vec::as_slice)
            .concat()
    }

    #[test]
    fn a_shared_string_counts_for_each_cell_before_it_is_copied() {
        assert_eq!(check_stream(&workbook(1, 4_096)), Ok(()));
        assert!(check_stream(&workbook(1, 4_097)).expect_err("too much").contains("more than 64 MiB of text"));
        assert!(check_stream(&workbook(9, 1_000)).expect_err("overlapping").contains("sheets overlap"));
    }
}
