//! Scans an OpenDocument spreadsheet for what the library omits: merged cells, the leading zeros of numbers, and its
//! size once repeated rows and cells are expanded, which the library does when it opens the file.

use std::collections::BTreeMap;
use std::io::{BufReader, Cursor};

use calamine::{Data, Dimensions};
use quick_xml::Reader;
use quick_xml::events::{BytesStart, Event};

use super::sheet::{Budget, Position};

/// Maximum number of positions that one repeated cell may fill.
const REPEATED_MAX: usize = 10_000;
/// Maximum number of cells before the last one of each row. The library stores them even if they are empty.
const STORED_MAX: usize = 8_000_000;

/// One sheet. Rows and columns are counted from 0.
#[derive(Debug, Default)]
pub(super) struct OdsSheet {
    /// Merged cells.
    pub(super) areas: Vec<Dimensions>,
    /// Numbers that are displayed with leading zeros, such as `0007`.
    pub(super) padded: BTreeMap<Position, String>,
    /// The rectangle around the filled cells.
    extent: Option<Dimensions>,
}

/// A cell that is being read.
#[derive(Debug, Default)]
struct Cell {
    is_filled: bool,
    is_number: bool,
    columns: u32,
    /// The size of its value and its formula.
    bytes: usize,
    /// The text of a number.
    seen: String,
}

/// The state of a scan.
#[derive(Debug, Default)]
struct Scan {
    sheets: Vec<OdsSheet>,
    row: u32,
    /// How often the row is repeated.
    rows: u32,
    column: u32,
    cell: Cell,
    budget: Budget,
    stored: usize,
}

/// Reads the sheets in order; none of another kind of file. Also returns the bytes that the library will allocate for
/// them. The error describes a limit that the file exceeds.
pub(super) fn read(bytes: &[u8]) -> Result<(Vec<OdsSheet>, usize), String> {
    let Ok(mut archive) = zip::ZipArchive::new(Cursor::new(bytes)) else { return Ok((Vec::new(), 0)) };
    let Some(index) = (0..archive.len()).find(|index| {
        archive.by_index_raw(*index).is_ok_and(|entry| entry.name_raw().eq_ignore_ascii_case(b"content.xml"))
    }) else {
        return Ok((Vec::new(), 0));
    };
    let content = archive.by_index(index).map_err(|error| format!("the workbook cannot be read: {error}"))?;
    let mut reader = Reader::from_reader(BufReader::new(content));
    reader.config_mut().expand_empty_elements = true;
    reader.config_mut().check_end_names = false;
    let mut scan = Scan::default();
    let mut buffer = Vec::new();
    loop {
        buffer.clear();
        match reader.read_event_into(&mut buffer) {
            Ok(Event::Start(tag)) => scan.start(&tag)?,
            Ok(Event::End(tag)) if is_cell(tag.name().0) => scan.end_cell()?,
            Ok(Event::Text(text)) if scan.cell.is_number => scan.cell.seen.push_str(&text),
            Ok(Event::Text(text)) => scan.cell.bytes += text.len(),
            Ok(Event::GeneralRef(_)) => scan.cell.bytes += 1,
            // The library reports a damaged file.
            Ok(Event::Eof) | Err(_) => break,
            Ok(_) => {}
        }
    }
    let cells = scan.stored + scan.budget.cells;
    Ok((scan.sheets, 2 * (cells * size_of::<Data>() + scan.budget.text_bytes)))
}

impl Scan {
    fn start(&mut self, tag: &BytesStart<'_>) -> Result<(), String> {
        match tag.name().0 {
            "table:table" => {
                self.sheets.push(OdsSheet::default());
                (self.row, self.rows) = (0, 0);
            }
            "table:table-row" => {
                self.row = self.row.saturating_add(self.rows);
                self.rows = number(tag, "table:number-rows-repeated");
                (self.column, self.cell) = (0, Cell::default());
            }
            "text:s" => self.cell.bytes += number(tag, "text:c") as usize,
            name if is_cell(name) => return self.start_cell(tag),
            _ => {}
        }
        Ok(())
    }

    fn start_cell(&mut self, tag: &BytesStart<'_>) -> Result<(), String> {
        self.stored += self.cell.columns as usize;
        if self.stored > STORED_MAX {
            return Err(format!("it has more than {STORED_MAX} formatted empty cells: save the table as xlsx or CSV"));
        }
        self.column = self.column.saturating_add(self.cell.columns);
        self.cell = Cell { columns: number(tag, "table:number-columns-repeated"), ..Cell::default() };
        for attribute in tag.attributes().with_checks(false).flatten() {
            if attribute.key.0 == "office:value-type" {
                self.cell.is_filled = true;
                self.cell.is_number = &*attribute.value == "float";
            } else if attribute.key.0.ends_with("value") || attribute.key.0 == "table:formula" {
                self.cell.is_filled = true;
                self.cell.bytes += attribute.value.len();
            }
        }
        let spanned = number(tag, "table:number-rows-spanned");
        if spanned > 1
            && let Some(sheet) = self.sheets.last_mut()
        {
            let end = (self.row.saturating_add(spanned - 1), self.column);
            sheet.areas.push(Dimensions { start: (self.row, self.column), end });
        }
        Ok(())
    }

    fn end_cell(&mut self) -> Result<(), String> {
        let (Some(sheet), true) = (self.sheets.last_mut(), self.cell.is_filled) else { return Ok(()) };
        let Cell { columns, bytes, ref seen, .. } = self.cell;
        let start = (self.row, self.column);
        let end = (self.row.saturating_add(self.rows.max(1) - 1), self.column.saturating_add(columns - 1));
        let old = sheet.extent.unwrap_or(Dimensions { start, end });
        let new = Dimensions {
            start: (old.start.0, old.start.1.min(start.1)),
            end: (end.0.max(old.end.0), end.1.max(old.end.1)),
        };
        self.budget.add_cells(area(new) - sheet.extent.replace(new).map_or(0, area), end)?;
        let copies = area(Dimensions { start, end });
        self.budget.add_text(copies.saturating_mul(bytes + seen.len()))?;
        let is_padded = seen.len() > 1 && seen.starts_with('0') && seen.bytes().all(|digit| digit.is_ascii_digit());
        if is_padded && copies <= REPEATED_MAX {
            let places = (start.0..=end.0).flat_map(|row| (start.1..=end.1).map(move |column| (row, column)));
            sheet.padded.extend(places.map(|place| (place, seen.clone())));
        }
        Ok(())
    }
}

fn is_cell(name: &str) -> bool {
    matches!(name, "table:table-cell" | "table:covered-table-cell")
}

fn area(Dimensions { start, end }: Dimensions) -> usize {
    ((end.0 - start.0) as usize + 1).saturating_mul((end.1 - start.1) as usize + 1)
}

/// Returns the count in an attribute, which is at least 1.
fn number(tag: &BytesStart<'_>, name: &str) -> u32 {
    let attribute = tag.try_get_attribute(name).ok().flatten();
    let count = attribute.and_then(|attribute| attribute.value.parse::<u64>().ok()).unwrap_or(1);
    u32::try_from(count.max(1)).unwrap_or(u32::MAX)
}
