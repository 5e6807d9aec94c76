//! Imports spreadsheets in the formats xlsx, xls and ods. Each sheet with a header is a separate table.

mod cells;
mod merged;
mod open_document;
mod shared_strings;
mod sheet;

use std::io::{self, Cursor, Read};

use calamine::{Data, DataRef, Reader, Sheet, SheetType, SheetVisible, Sheets, Xls, XlsError, XlsOptions};
use calamine::{XlsxError, open_workbook_auto_from_rs};
use zip::ZipArchive;

use self::sheet::{Budget, FilledCells, too_many_cells};
use super::builder::{InventoryBuilder, Severity};
use super::grid::{self, CELLS_MAX};
use super::{InventoryError, refuse};

/// Maximum size of an unpacked workbook, in bytes.
const UNPACKED_BYTES_MAX: u64 = 256 << 20;
/// Lower limits for the parts that the library holds in memory as a whole.
const PART_BYTES_MAX: [(&str, u64); 2] = [("xl/sharedStrings", 64 << 20), ("xl/styles", 16 << 20)];
/// The first bytes of an xls file.
const COMPOUND_FILE: &[u8] = b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1";
/// Marks of archives and containers that are not workbooks, and what to do with them.
const FOREIGN: &[(&[u8], &str)] = &[
    (b"word/document.xml", "it is a Word document; copy the table into a spreadsheet and import that"),
    (b"Index/Document.iwa", "it is an Apple iWork document; export the table as Excel or CSV"),
    (b"E\0n\0c\0r\0y\0p\0t\0e\0d\0P\0a\0c\0k\0a\0g\0e\0", "it is password-protected; save it without a password"),
];

/// Returns whether a file is a workbook, or at least packed like one.
pub(super) fn is_workbook(bytes: &[u8]) -> bool {
    bytes.starts_with(b"PK\x03\x04") || bytes.starts_with(COMPOUND_FILE)
}

/// Reads every visible sheet in which a column names the nodes.
///
/// # Errors
/// [`InventoryError`] if the file is not a workbook, or no sheet has such a column.
pub(super) fn read(bytes: &[u8], builder: &mut InventoryBuilder) -> Result<(), InventoryError> {
    // The library holds the shared strings and styles, and all cells of xls and ods files.
    let mut library_bytes = 6 * check_unpacked(bytes).map_err(|cause| refuse("", cause))?;
    if bytes.starts_with(COMPOUND_FILE) {
        shared_strings::check(bytes).map_err(|cause| refuse("", foreign(bytes).unwrap_or(cause)))?;
        library_bytes += 8 * bytes.len() + CELLS_MAX * size_of::<Data>();
    }
    let (ods, ods_bytes) = open_document::read(bytes).map_err(|cause| refuse("", cause))?;
    builder.memory.spend(library_bytes + ods_bytes)?;
    let mut workbook = open(bytes).map_err(|error| refuse("", no_workbook(bytes, &error)))?;
    let mut budget = Budget::within(&builder.memory);
    let found: Vec<Sheet> = workbook.sheets_metadata().to_vec();
    let names: Vec<String> = found.iter().map(|sheet| sheet.name.clone()).collect();
    let mut merged = merged::read(&mut workbook, &names, &ods).into_iter();
    let mut padded = ods.into_iter().map(|sheet| sheet.padded);
    let (mut tables, part) = (Vec::new(), builder.reading.part.clone());
    builder.taken_for("a workbook", true);
    for Sheet { name, typ, visible } in found {
        let (merged, padded) = (merged.next().unwrap_or_default(), padded.next().unwrap_or_default());
        if typ != SheetType::WorkSheet || part.as_ref().is_some_and(|part| !part.eq_ignore_ascii_case(&name)) {
            continue;
        }
        if visible != SheetVisible::Visible && part.is_none() {
            let message = "skipped: the sheet is hidden; unhide it to import it".to_owned();
            builder.report(Severity::Note, format_args!("sheet {name}"), message);
            continue;
        }
        let lines = FilledCells::read(&mut workbook, &name, padded, &mut budget)
            .and_then(|cells| cells.into_lines(&merged, &mut budget))
            .map_err(|cause| refuse("", format!("sheet {name}: {cause}")))?;
        let unknown = match &mut workbook {
            Sheets::Xlsx(book) => uncomputed_formulas(book, &name).unwrap_or_default(),
            _ => Vec::new(),
        };
        let row = format!("sheet {name}, row");
        for (number, column) in unknown {
            let why = "the formula has no stored result; open the file in a spreadsheet program and save it again";
            builder.leave_out(format_args!("{row} {}, column {}", number + 1, letters(column)), why);
        }
        let is_empty = lines.is_empty();
        let found = grid::tables(lines, &row, builder)?;
        if found.is_empty() && !is_empty {
            builder.report(Severity::Note, format_args!("sheet {name}"), "skipped: it contains no table".to_owned());
        }
        tables.extend(found);
    }
    if tables.is_empty() {
        return Err(refuse(
            "",
            format!(
                "no table found in the selected sheets; choose a sheet (hidden ones included) with --part: {}",
                names.join(", ")
            ),
        ));
    }
    grid::read(tables, builder)
}

fn open(bytes: &[u8]) -> Result<Sheets<Cursor<&[u8]>>, calamine::Error> {
    if !bytes.starts_with(COMPOUND_FILE) {
        return open_workbook_auto_from_rs(Cursor::new(bytes));
    }
    let mut options = XlsOptions::default();
    options.max_cells = CELLS_MAX;
    Ok(Sheets::Xls(Xls::new_with_options(Cursor::new(bytes), options)?))
}

/// Describes why a file cannot be opened as a workbook.
fn no_workbook(bytes: &[u8], error: &calamine::Error) -> String {
    if matches!(error, calamine::Error::Xls(XlsError::CellLimitExceeded { .. })) {
        return too_many_cells("");
    }
    match foreign(bytes) {
        Some(cause) => cause,
        None if ZipArchive::new(Cursor::new(bytes)).is_ok() => {
            "this is an archive, not a workbook; extract it and import its contents".to_owned()
        }
        None => format!("cannot read the file as a workbook ({error}); save it as xlsx or CSV"),
    }
}

/// Describes a file that is known to be something else.
fn foreign(bytes: &[u8]) -> Option<String> {
    let (_, cause) = FOREIGN.iter().find(|(mark, _)| bytes.windows(mark.len()).any(|part| part == *mark))?;
    Some(format!("cannot read the file as a workbook: {cause}"))
}

/// Returns the positions of formulas without a result. Some programs write workbooks without computing them.
fn uncomputed_formulas(book: &mut calamine::Xlsx<Cursor<&[u8]>>, sheet: &str) -> Result<Vec<(u32, u32)>, XlsxError> {
    let mut found = Vec::new();
    let mut cells = book.worksheet_cells_reader(sheet)?;
    while let Some(cell) = cells.next_cell_with_formula()? {
        if cell.formula.is_some() && matches!(cell.value, DataRef::Empty) {
            found.push(cell.pos);
        }
    }
    Ok(found)
}

/// Returns the letters of a column, as a spreadsheet displays them.
fn letters(column: u32) -> String {
    let last = char::from(b'A' + u8::try_from(column % 26).unwrap_or_default());
    if column < 26 { last.to_string() } else { format!("{}{last}", letters(column / 26 - 1)) }
}

/// Checks the unpacked size of a zip archive by unpacking it, because its directory may understate the size. Returns
/// the size of the parts that the library holds as a whole.
fn check_unpacked(bytes: &[u8]) -> Result<usize, String> {
    let Ok(mut archive) = ZipArchive::new(Cursor::new(bytes)) else { return Ok(0) };
    let too_large = |what: &str, max: u64| format!("{what} more than {} MiB: save the table as CSV", max >> 20);
    let mut total = 0;
    let mut held = 0;
    for index in 0..archive.len() {
        let Ok(entry) = archive.by_index(index) else { continue };
        let limit = PART_BYTES_MAX.iter().find(|(part, _)| entry.name_raw().starts_with(part.as_bytes()));
        let mut entry = entry.take(UNPACKED_BYTES_MAX + 1);
        // The library reports a damaged entry if it needs it.
        let _ = io::copy(&mut entry, &mut io::sink());
        let size = UNPACKED_BYTES_MAX + 1 - entry.limit();
        total += size;
        if total > UNPACKED_BYTES_MAX {
            return Err(too_large("the workbook contains", UNPACKED_BYTES_MAX));
        }
        if let Some((part, max)) = limit.filter(|(_, max)| size > *max) {
            return Err(too_large(&format!("{part} in the workbook contains"), *max));
        }
        held += limit.map_or(0, |_| size as usize);
    }
    Ok(held)
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::super::testing::{plan_of, shown};
    use super::*;

    /// Has two sheets: one with a title, an empty row and a table with numbers and a date, and one with a note.
    const BOOK: &[u8] = include_bytes!("testdata/nodes.xlsx");

    #[test]
    fn every_sheet_with_a_table_is_read() {
        let plan = plan_of(BOOK).expect("an inventory");
        assert_eq!(
            shown(&plan),
            [
                "group web:",
                "node web1 [web]: custom.Bought=2024-03-01 location.rack=r1 location.u=7",
                "node web2 [web]: location.rack=r1 location.u=8",
            ]
        );
        assert!(plan.warnings[1].text.starts_with("sheet Racks, row 6, Name: skipped: \"Old Printer\""), "{plan:?}");
        assert_eq!(plan.warnings[0].text, "sheet Notes: skipped: it contains no table");
    }

    #[test]
    fn cells_are_imported_as_displayed_in_every_workbook_format() {
        let xlsx = include_bytes!("testdata/merged.xlsx");
        for (bytes, asset) in [
            (&xlsx[..], "0007"),
            (include_bytes!("testdata/merged.ods"), "0007"),
            // Its cells come without number formats.
            (include_bytes!("testdata/merged.xls"), "7"),
        ] {
            let plan = plan_of(bytes).expect("an inventory");
            let nodes = shown(&plan);
            assert_eq!(nodes.len(), 3, "{nodes:?}");
            assert_eq!(
                nodes[0],
                format!("node yew1: custom.Asset={asset} custom.Bought=2024-03-01 location.rack=R7 location.row=A")
            );
            assert!(
                nodes[1].contains("Bought=2024-03-02 06:00:00 location.rack=R7"),
                "merged with the one above: {nodes:?}"
            );
            assert!(nodes[2].ends_with("location.rack=R8"), "{nodes:?}");
            assert!(plan.warnings[1].text.starts_with(
                "sheet Racks, row 6, Row: skipped: the spreadsheet converted this value to the date \
                         2024-02-01"
            ));
            assert!(plan.warnings[0].text.starts_with("sheet Old: skipped: the sheet is hidden"), "{plan:?}");
        }
    }

    #[test]
    fn a_file_that_only_resembles_a_workbook_is_rejected() {
        assert!(
            plan_of(&BOOK[..BOOK.len() / 2])
                .expect_err("torn")
                .to_string()
                .contains("cannot read the file as a workbook")
        );
        assert_eq!([letters(0), letters(25), letters(26), letters(701)], ["A", "Z", "AA", "ZZ"]);
    }

    fn zipped(parts: &[(&str, &str)]) -> Vec<u8> {
        let mut archive = zip::ZipWriter::new(Cursor::new(Vec::new()));
        for (name, text) in parts {
            let options = zip::write::SimpleFileOptions::default().compression_method(zip::CompressionMethod::Stored);
            archive.start_file(*name, options).expect("memory");
            archive.write_all(text.as_bytes()).expect("memory");
        }
        archive.finish().expect("memory").into_inner()
    }

    /// Returns a workbook whose first sheet has these cells, each with the index of a shared string.
    fn xlsx(cells: impl Iterator<Item = (String, usize)>, strings: [&str; 3]) -> Vec<u8> {
        const TYPES: &str = "http://schemas.openxmlformats.org/officeDocument/2006/relationships";
        let link = |kind, to| {
            format!(r#"<Relationships><Relationship Id="r1" Type="{TYPES}/{kind}" Target="{to}"/></Relationships>"#)
        };
        let cells: String =
            cells.map(|(at, text)| format!(r#"<row><c r="{at}" t="s"><v>{text}</v></c></row>"#)).collect();
        let strings = strings.map(|text| format!("<si><t>{text}</t></si>")).concat();
        zipped(&[
            ("_rels/.rels", &link("officeDocument", "xl/workbook.xml")),
            ("xl/_rels/workbook.xml.rels", &link("worksheet", "worksheets/sheet1.xml")),
            ("xl/workbook.xml", r#"<workbook><sheets><sheet name="S" sheetId="1" r:id="r1"/></sheets></workbook>"#),
            ("xl/sharedStrings.xml", &format!("<sst>{strings}</sst>")),
            ("xl/worksheets/sheet1.xml", &format!("<worksheet><sheetData>{cells}</sheetData></worksheet>")),
        ])
    }

    #[test]
    fn only_filled_rows_count_and_the_limit_names_the_stray_cell() {
        let book = |rows: usize, stray: &str| {
            let nodes = (1..=rows).map(|row| (format!("A{row}"), usize::from(row > 1)));
            plan_of(&xlsx(nodes.chain([(stray.to_owned(), 2)]), ["node", "n1", "x"]))
        };
        assert_eq!(book(2, "CA1048576").expect("three rows").nodes.len(), 1);
        let refusal = book(244, "XFD1048576").expect_err("245 rows of 16,384 cells").to_string();
        assert!(refusal.starts_with("sheet S: the tables span more than 4000000 cells, up to XFD1048576"), "{refusal}");
    }

    #[test]
    fn a_shared_string_counts_toward_the_text_limit_once_per_cell() {
        let book = xlsx((1..=65).map(|row| (format!("A{row}"), 0)), [&"x".repeat(1 << 20), "", ""]);
        assert!(plan_of(&book).expect_err("65 MiB").to_string().contains("more than 64 MiB of text"));
    }

    #[test]
    fn repetitions_in_an_ods_are_counted_before_they_are_expanded() {
        let cell = |columns: u64, text: &str| {
            let kind = if text.is_empty() { "" } else { r#"office:value-type="string""# };
            format!(r#"<table:table-cell {kind} table:number-columns-repeated="{columns}">{text}</table:table-cell>"#)
        };
        let row = |rows: u64, cells: String| {
            format!(r#"<table:table-row table:number-rows-repeated="{rows}">{cells}</table:table-row>"#)
        };
        for (rows, limit) in [
            (row(1_048_576, cell(64, "x")), "cells, up to BL1048576"),
            (row(1 << 40, cell(64, "x")), "more than 4000000 cells"),
            (row(1, cell(9, "x")) + &row(999_999, cell(9, "")) + &row(1, cell(1, "x")), "cells, up to A1000001"),
            (row(3_000, cell(1, r#"<text:s text:c="30000"/>"#)), "more than 64 MiB of text"),
            (row(1, cell(16_000, "") + &cell(1, "")).repeat(501), "formatted empty cells"),
        ] {
            let book = zipped(&[("content.xml", &format!("<table:table>{rows}</table:table>"))]);
            let refusal = plan_of(&book).expect_err(limit).to_string();
            assert!(refusal.contains(limit), "{refusal}");
        }
    }
}
