//! Resolves vertically merged spreadsheet cells, such as a rack name that spans the rows of all its nodes.

use std::collections::BTreeMap;
use std::io::Cursor;

use calamine::{Dimensions, Sheets};

use super::open_document::OdsSheet;

/// The cells that display one above them: maps the column and first row of each merged area to its last row.
#[derive(Debug, Default)]
pub(super) struct Merged(BTreeMap<(u32, u32), u32>);

impl Merged {
    /// Returns the row whose cell is displayed at this position, if it is another row.
    pub(super) fn row_above(&self, row: u32, column: u32) -> Option<u32> {
        let (&(found, first), last) = self.0.range(..=(column, row)).next_back()?;
        (found == column && first < row && row <= *last).then_some(first)
    }

    /// Keeps the first column of each area. A cell that is merged with the one on its right is usually a title.
    fn of(areas: impl IntoIterator<Item = Dimensions>) -> Self {
        Self(areas.into_iter().map(|area| ((area.start.1, area.start.0), area.end.0)).collect())
    }
}

/// Returns the merged cells of every sheet, in the order of the sheets. A sheet whose areas cannot be read has none.
pub(super) fn read(workbook: &mut Sheets<Cursor<&[u8]>>, names: &[String], ods: &[OdsSheet]) -> Vec<Merged> {
    match workbook {
        Sheets::Xlsx(book) => {
            names.iter().map(|name| Merged::of(book.merge_cells_by_sheet_name(name).unwrap_or_default())).collect()
        }
        Sheets::Xls(book) => {
            names.iter().map(|name| Merged::of(book.merge_cells_by_sheet_name(name).unwrap_or_default())).collect()
        }
        Sheets::Ods(_) => ods.iter().map(|sheet| Merged::of(sheet.areas.iter().copied())).collect(),
        Sheets::Xlsb(_) => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_merged_cell_applies_to_all_its_rows() {
        let merged = Merged::of([Dimensions::new((3, 1), (5, 2)), Dimensions::new((6, 1), (7, 1))]);
        let above = |row, column| merged.row_above(row, column);
        assert_eq!([above(3, 1), above(4, 1), above(5, 1), above(6, 1)], [None, Some(3), Some(3), None]);
        assert_eq!([above(7, 1), above(8, 1), above(4, 0), above(4, 2)], [Some(6), None, None, None]);
    }
}
