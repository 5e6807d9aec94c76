//! The parts of an OpenDocument spreadsheet that the library omits: merged cells, and the leading zeros of numbers.

use std::collections::BTreeMap;
use std::io::{BufReader, Cursor};

use calamine::Dimensions;
use quick_xml::Reader;
use quick_xml::events::{BytesStart, Event};

/// Maximum number of positions that one repeated cell may fill.
const REPEATED_MAX: u32 = 10_000;

/// One sheet. Rows and columns are counted from 0.
#[derive(Debug, Default)]
pub(super) struct OdsSheet {
    /// Merged cells.
    pub(super) areas: Vec<Dimensions>,
    /// Numbers that are displayed with leading zeros, such as `0007`.
    pub(super) padded: BTreeMap<(u32, u32), String>,
}

/// A cell that is being read.
#[derive(Debug, Default)]
struct Cell {
    is_number: bool,
    columns: u32,
    seen: String,
}

/// Reads the sheets in order; none if the file cannot be read.
pub(super) fn read(bytes: &[u8]) -> Option<Vec<OdsSheet>> {
    let mut archive = zip::ZipArchive::new(Cursor::new(bytes)).ok()?;
    let mut reader = Reader::from_reader(BufReader::new(archive.by_name("content.xml").ok()?));
    let mut sheets: Vec<OdsSheet> = Vec::new();
    let (mut row, mut column, mut repeated, mut buffer) = (0_u32, 0_u32, 1, Vec::new());
    let mut cell = Cell::default();
    loop {
        buffer.clear();
        let event = reader.read_event_into(&mut buffer).ok()?;
        let is_empty = matches!(event, Event::Empty(_));
        match event {
            Event::Eof => break,
            Event::Start(tag) | Event::Empty(tag) => match tag.name().0 {
                "table:table" => {
                    sheets.push(OdsSheet::default());
                    (row, repeated) = (0, 0);
                }
                "table:table-row" => {
                    row = row.saturating_add(repeated);
                    repeated = number(&tag, "table:number-rows-repeated");
                    column = 0;
                }
                "table:table-cell" | "table:covered-table-cell" => {
                    let rows = number(&tag, "table:number-rows-spanned");
                    if rows > 1 {
                        let area = Dimensions { start: (row, column), end: (row.saturating_add(rows - 1), column) };
                        sheets.last_mut()?.areas.push(area);
                    }
                    let columns = number(&tag, "table:number-columns-repeated");
                    let kind = tag.try_get_attribute("office:value-type").ok().flatten();
                    let is_number = kind.is_some_and(|kind| &*kind.value == "float");
                    cell = Cell { is_number, columns, seen: String::new() };
                    if is_empty {
                        column = column.saturating_add(columns);
                    }
                }
                _ => {}
            },
            Event::Text(text) if cell.is_number => cell.seen.push_str(&text),
            Event::End(tag) if matches!(tag.name().0, "table:table-cell" | "table:covered-table-cell") => {
                let cell = std::mem::take(&mut cell);
                let is_padded = cell.seen.len() > 1
                    && cell.seen.starts_with('0')
                    && cell.seen.bytes().all(|digit| digit.is_ascii_digit());
                if is_padded && cell.columns.saturating_mul(repeated) <= REPEATED_MAX {
                    let places =
                        (row..row + repeated).flat_map(|row| (column..column + cell.columns).map(move |c| (row, c)));
                    sheets.last_mut()?.padded.extend(places.map(|place| (place, cell.seen.clone())));
                }
                column = column.saturating_add(cell.columns);
            }
            _ => {}
        }
    }
    Some(sheets)
}

/// Returns the number in an attribute, or 1 if it is missing.
fn number(tag: &BytesStart<'_>, name: &str) -> u32 {
    let attribute = tag.try_get_attribute(name).ok().flatten();
    attribute.and_then(|attribute| attribute.value.parse().ok()).unwrap_or(1)
}
