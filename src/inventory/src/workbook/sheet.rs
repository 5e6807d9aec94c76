//! Reads the filled cells of a sheet, within limits. A file stores only those, and the rectangle around them may be
//! huge.

use std::collections::BTreeMap;
use std::io::Cursor;

use calamine::{Data, Reader, Sheets};

use super::cells;
use super::merged::Merged;
use crate::grid::{self, CELLS_MAX, Line};
use crate::memory::Memory;

/// Maximum size of the text in all cells, in bytes. A file stores a repeated text once.
const TEXT_BYTES_MAX: usize = 64 << 20;

/// A row and a column, counted from 0.
pub(super) type Position = (u32, u32);

/// The share of the limits that the sheets of a workbook have used.
#[derive(Debug, Default)]
pub(super) struct Budget {
    pub(super) cells: usize,
    pub(super) text_bytes: usize,
    memory: Memory,
}

impl Budget {
    /// Creates a budget that also asks for the memory of what it counts.
    pub(super) fn within(memory: &Memory) -> Self {
        Self { memory: memory.clone(), ..Self::default() }
    }

    fn spend(&self, bytes: usize) -> Result<(), String> {
        self.memory.spend(bytes).map_err(|shortage| shortage.to_string())
    }

    /// Counts cells of a table that extends to a position. The error describes the limit.
    pub(super) fn add_cells(&mut self, cells: usize, (row, column): Position) -> Result<(), String> {
        self.cells = self.cells.saturating_add(cells);
        if self.cells > CELLS_MAX {
            return Err(too_many_cells(&format!(", up to {}{}", super::letters(column), u64::from(row) + 1)));
        }
        self.spend(cells * 2 * size_of::<String>())
    }

    /// Counts text. The error describes the limit.
    pub(super) fn add_text(&mut self, bytes: usize) -> Result<(), String> {
        self.text_bytes = self.text_bytes.saturating_add(bytes);
        if self.text_bytes > TEXT_BYTES_MAX {
            return Err(format!("the cells hold more than {} MiB of text: split the workbook", TEXT_BYTES_MAX >> 20));
        }
        self.spend(bytes * 2)
    }
}

/// Describes the limit on cells. `extent` says where they end, if that is known.
pub(super) fn too_many_cells(extent: &str) -> String {
    format!("the tables span more than {CELLS_MAX} cells{extent}: delete stray cells, or split the workbook")
}

/// The cells of a sheet that are not empty, as they are displayed.
#[derive(Debug, Default)]
pub(super) struct FilledCells(Vec<(Position, String)>);

impl FilledCells {
    /// Reads a sheet. `padded` are the numbers that are displayed with leading zeros, for files whose cells come
    /// without number formats.
    pub(super) fn read(
        workbook: &mut Sheets<Cursor<&[u8]>>,
        name: &str,
        mut padded: BTreeMap<Position, String>,
        budget: &mut Budget,
    ) -> Result<Self, String> {
        let mut filled = Self::default();
        match workbook {
            Sheets::Xlsx(book) => {
                let mut reader = book.worksheet_cells_reader(name).map_err(|error| error.to_string())?;
                while let Some((cell, style)) = reader.next_cell_with_style_id().map_err(|error| error.to_string())? {
                    let format = reader.styles().get(style).and_then(|style| style.number_format.as_ref());
                    let text = cells::text(&cell.get_value().clone().into(), format.map(|it| &*it.format_code));
                    filled.push(cell.get_position(), text, budget)?;
                }
            }
            Sheets::Xlsb(book) => {
                let mut reader = book.worksheet_cells_reader(name).map_err(|error| error.to_string())?;
                while let Some(cell) = reader.next_cell().map_err(|error| error.to_string())? {
                    filled.push(cell.get_position(), cells::text(&cell.get_value().clone().into(), None), budget)?;
                }
            }
            // The library reads these whole. Their size was checked when they were opened.
            Sheets::Xls(_) | Sheets::Ods(_) => {
                let range = workbook.worksheet_range(name).map_err(|error| error.to_string())?;
                let (top, left) = range.start().unwrap_or_default();
                for (row, cells) in (top..).zip(range.rows()) {
                    for (column, cell) in (left..).zip(cells).filter(|(_, cell)| **cell != Data::Empty) {
                        let text = padded.remove(&(row, column)).unwrap_or_else(|| cells::text(cell, None));
                        filled.push((row, column), text, budget)?;
                    }
                }
            }
        }
        filled.0.sort_by_key(|(position, _)| *position);
        Ok(filled)
    }

    fn push(&mut self, position: Position, text: String, budget: &mut Budget) -> Result<(), String> {
        if !text.is_empty() {
            budget.add_cells(1, position)?;
            budget.add_text(text.len())?;
            self.0.push((position, text));
        }
        Ok(())
    }

    /// Returns the rows that are not empty, each with its number in the spreadsheet. All have the same width.
    pub(super) fn into_lines(self, merged: &Merged, budget: &mut Budget) -> Result<Vec<Line>, String> {
        let positions = self.0.iter().map(|(position, _)| *position);
        let Some(rightmost) = positions.clone().max_by_key(|(_, column)| *column) else { return Ok(Vec::new()) };
        let left = positions.map(|(_, column)| column).min().unwrap_or_default();
        let width = (rightmost.1 - left) as usize + 1;
        let rows = self.0.chunk_by(|(a, _), (b, _)| a.0 == b.0).count();
        budget.add_cells((rows * width).saturating_sub(self.0.len()), rightmost)?;

        let mut lines: Vec<Line> = Vec::with_capacity(rows);
        let mut filled = self.0.into_iter().peekable();
        while let Some(&((row, _), _)) = filled.peek() {
            let mut cells = vec![String::new(); width];
            while let Some(((_, column), text)) = filled.next_if(|(position, _)| position.0 == row) {
                cells[(column - left) as usize] = text;
            }
            for (column, cell) in (left..).zip(&mut cells).filter(|(_, cell)| cell.is_empty()) {
                if let Some(above) = merged.row_above(row, column)
                    && let Ok(line) = lines.binary_search_by_key(&(above as usize + 1), |(number, _)| *number)
                {
                    cell.clone_from(&lines[line].1[(column - left) as usize]);
                    budget.add_text(cell.len())?;
                }
            }
            lines.push((row as usize + 1, cells));
        }
        lines.retain(|(_, cells)| !cells.iter().all(|cell| grid::is_rule(cell)));
        Ok(lines)
    }
}
