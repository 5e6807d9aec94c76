//! Locates the tables in rows of cells from a text or spreadsheet, skipping titles, ruler lines and totals.

use std::collections::BTreeSet;

use collective_nodes::schema;

use super::builder::{InventoryBuilder, Severity};
use super::fields::{self, FAR, NODE};
use super::table::{Cell, Row, Table};
use super::{InventoryError, Reading, refuse, secrets, values, xcat};

/// Maximum number of lines in which the header is searched. Titles may be above it.
pub(super) const HEADER_LINES: usize = 30;

/// Maximum number of cells in the tables of a file, including the empty ones between others.
pub(super) const CELLS_MAX: usize = 4_000_000;

/// A line: its number, and its cells.
pub(super) type Line = (usize, Vec<String>);

/// Returns the cells of a line that are not empty.
pub(super) fn filled(cells: &[String]) -> impl Iterator<Item = &str> {
    cells.iter().map(|cell| cell.trim()).filter(|cell| !cell.is_empty())
}

/// Returns whether a text is a horizontal rule, such as the line below a header, or the fence of a code block.
pub(super) fn is_rule(text: &str) -> bool {
    text.starts_with("```")
        || text.chars().all(|sign| matches!(sign, '-' | ':' | '=' | '+' | '|' | ' ' | '\u{2500}'..='\u{257f}'))
}

/// Returns how many columns of a header are known; 0 unless one of them names the nodes.
fn score(cells: &[String], reading: &Reading) -> usize {
    let known = filled(cells).filter(|cell| fields::is_known(cell) || reading.told(cell).is_some()).count();
    let is_naming =
        |cell| reading.told(cell) == Some(NODE) || fields::rank(cell).is_some_and(|rank| rank < FAR || known > 1);
    let has_address = filled(cells).any(|cell| values::address(cell).is_some());
    if xcat::is_header(cells) {
        known.max(2)
    } else if filled(cells).any(is_naming) && !has_address {
        known
    } else {
        0
    }
}

/// Returns the position of the header and its score. If nothing is known, it is the first line about as wide as the
/// others.
pub(super) fn header(lines: &[Line], reading: &Reading) -> Option<(usize, usize)> {
    let lines = &lines[..lines.len().min(HEADER_LINES)];
    let widths: Vec<usize> = lines.iter().map(|(_, cells)| filled(cells).count()).collect();
    // A list of names may contain a node with the name `server`.
    let scores = (0..lines.len()).filter(|at| *at == 0 || widths[*at] > 1).map(|at| (at, score(&lines[at].1, reading)));
    // Once a header names more than the nodes, a better one below it belongs to another table.
    let mut best = scores.filter(|(_, score)| *score > 0).min_by_key(|(_, score)| *score < 2);
    // A row of categories, such as `Server,,BMC,`, has known words too.
    while let Some((at, known)) = best
        && let Some((_, below)) = lines.get(at + 1)
        && widths[at] > 1
        && score(below, reading) >= known.max(2)
        && different(below) > different(&lines[at].1)
    {
        best = Some((at + 1, score(below, reading)));
    }
    let widest = widths.iter().max()?;
    best.or_else(|| Some((widths.iter().position(|width| *width > 1 && width * 2 > *widest)?, 0)))
}

/// Returns the number of different texts in a line. A merged cell is saved with blanks, or with copies of its text.
fn different(cells: &[String]) -> usize {
    BTreeSet::from_iter(filled(cells)).len()
}

/// Returns whether a line above the header has categories or titles, and is no misplaced row. `table` begins with the
/// header.
pub(super) fn is_heading(cells: &[String], table: &[Line]) -> bool {
    let Some(((_, header), rows)) = table.split_first() else { return false };
    let rows = &rows[..rows.len().min(HEADER_LINES)];
    if rows.iter().any(|(_, row)| is_row(cells, row)) {
        return false;
    }

    let has_digit = |cell: &String| cell.contains(char::is_numeric);
    let is_unlike_column = |(at, cell): (usize, &String)| {
        // Among numbered nodes, one may be called `login`.
        let has_names = header.get(at).is_some_and(|name| fields::rank(name.trim()).is_some());
        !has_names && !has_digit(cell) && rows.iter().all(|(_, row)| row.get(at).is_some_and(has_digit))
    };
    different(cells) < different(header) || cells.iter().enumerate().any(is_unlike_column)
}

/// Returns whether the first of two lines is a row like the other, and no header.
fn is_row(cells: &[String], below: &[String]) -> bool {
    let stem = |cell: &str| cell.replace(char::is_numeric, "");
    let is_alike = |(cell, below): (&String, &String)| {
        !cell.is_empty() && (cell == below || stem(cell) == stem(below) && stem(cell) != **cell)
    };
    filled(cells).any(|cell| values::address_in(cell).is_some() || values::is_hardware_address(cell))
        || cells.iter().zip(below).any(is_alike)
}

/// Returns the tables among lines. Another header may follow among the rows, as in files that were joined. `word` is
/// what messages call a line: `line`, or `sheet Racks, row`.
///
/// # Errors
/// [`InventoryError`] if the table has a column for each node.
pub(super) fn tables(
    lines: Vec<Line>,
    word: &str,
    builder: &mut InventoryBuilder,
) -> Result<Vec<Table<'static>>, InventoryError> {
    let Some((at, known)) = header(&lines, &builder.reading) else { return Ok(Vec::new()) };
    let below = lines.get(at + 1).map_or(&[][..], |(_, cells)| cells);
    let is_turned = |cell: &String| fields::column(cell).is_some_and(|to| to != NODE);
    if known == 1 && below.len() > 1 && below.first().is_some_and(is_turned) && !builder.reading.names_nodes() {
        let cause = "the table has one column per node; transpose it so that each node has a row";
        return Err(refuse(format!("{word} {}", lines[at].0), cause));
    }
    let is_numbered = builder.reading.columns.iter().any(|(name, to)| to == NODE && name.parse::<u8>().is_ok());
    let has_header =
        known > 0 || (!is_numbered || filled(&lines[at].1).any(fields::is_known)) && !is_row(&lines[at].1, below);
    if !has_header && !is_numbered {
        builder.plan.guesses.push("the table has no header, so its columns are numbered".to_owned());
    }
    let numbers: Vec<usize> = builder.reading.columns.keys().filter_map(|name| name.parse().ok()).collect();
    let begin = |(number, cells): &Line| {
        let is_meant = |at: usize| numbers.contains(&at) && !filled(cells).any(|cell| cell == at.to_string());
        let name = |(at, cell): (usize, &String)| match cell.trim() {
            name if has_header && !name.is_empty() && is_meant(at + 1) => format!("{name} (column {})", at + 1),
            name if has_header && !name.is_empty() => name.to_owned(),
            _ => format!("column {}", at + 1),
        };
        Table {
            names: cells.iter().enumerate().map(name).collect(),
            place: format!("{word} {number}"),
            ..Table::default()
        }
    };
    let (mut tables, mut table, mut heading) = (Vec::new(), begin(&lines[at]), lines[at].1.clone());
    let naming = |cells: &[String]| cells.iter().position(|cell| fields::rank(cell).is_some());
    let (mut column, mut as_written) = (naming(&heading), Vec::new());
    let is_numbered_with_hashes = is_numbered_with_hashes(&lines[at + usize::from(has_header)..]);
    let mut lines = lines.into_iter().skip(at + usize::from(has_header)).peekable();
    while let Some(line) = lines.next() {
        let is_header = |cells: &[String]| {
            let is_about_nodes = |cell| fields::is_known(cell) && fields::rank(cell).is_none();
            has_header && *cells == *heading
                || xcat::is_header(cells)
                || column.and_then(|at| cells.get(at)).is_some_and(|cell| fields::is_known(cell.trim()))
                    && score(cells, &builder.reading) * 2 > filled(cells).count()
                    && filled(cells).any(is_about_nodes)
        };
        let (place, cells) = (format!("{word} {}", line.0), &line.1);
        let is_title =
            heading.len() > 1 && filled(cells).count() == 1 && lines.peek().is_some_and(|(_, below)| is_header(below));
        if is_title || has_header && *cells == heading {
            continue;
        } else if is_header(cells) {
            tables.push(std::mem::replace(&mut table, begin(&line)));
            (column, as_written, heading) = (naming(cells), Vec::new(), line.1);
        } else if is_comment(cells) && !is_numbered_with_hashes {
            builder.report(Severity::Note, place, "skipped: this row is commented out with #".to_owned());
        } else if is_sum(cells) {
            builder.report(Severity::Note, place, "skipped: this row is a total, not a node".to_owned());
        } else {
            table.names.extend((table.names.len()..cells.len()).map(|at| format!("column {}", at + 1)));
            // Passwords, and what a collective exported, stay as they are written.
            as_written.extend(table.names[as_written.len()..].iter().map(|name| {
                let to = builder.reading.told(name).or_else(|| fields::column(name));
                fields::own(name).is_some() || secrets::is_secret_name(name) || to.is_some_and(schema::is_sealed)
            }));
            let mut row = Row { place, cells: Vec::with_capacity(filled(cells).count()), ..Row::default() };
            builder.memory.spend(size_of::<Row<'_>>() + row.cells.capacity() * size_of::<Cell<'_>>())?;
            row.cells.extend(cells.iter().enumerate().filter_map(|(at, text)| cell(at, text.trim(), as_written[at])));
            table.rows.push(row);
        }
    }
    tables.push(table);
    Ok(tables)
}

/// Returns a cell, unless it is blank. Some programs write `="007"` so that a spreadsheet keeps the zeros, and
/// an export may join strings: `="a;"&"=b"`.
fn cell(column: usize, text: &str, is_as_written: bool) -> Option<Cell<'static>> {
    let (text, is_typed) = match text.strip_prefix("=\"").and_then(|inner| inner.strip_suffix('"')) {
        _ if values::is_blank(text) => return None,
        Some(inner) => {
            (inner.split("\"\"").map(|part| part.replace("\"&\"", "")).collect::<Vec<_>>().join("\""), false)
        }
        None => (if is_as_written { text.to_owned() } else { values::without_markup(text) }, true),
    };
    (!text.is_empty()).then_some(Cell { column, text, tree: None, is_typed })
}

/// Returns whether a line begins with `#`, other than in the error value of a spreadsheet formula.
fn is_comment(cells: &[String]) -> bool {
    const ERRORS: [&str; 7] = ["#N/A", "#REF!", "#VALUE!", "#NAME?", "#DIV/0!", "#NUM!", "#NULL!"];
    cells.first().map(|cell| cell.trim()).is_some_and(|cell| cell.starts_with('#') && !ERRORS.contains(&cell))
}

/// Returns whether the first column has numbers such as `#12` throughout.
fn is_numbered_with_hashes(rows: &[Line]) -> bool {
    let mut firsts = rows.iter().filter_map(|(_, cells)| filled(cells.get(..1)?).next());
    firsts.all(|cell| cell.strip_prefix('#').is_some_and(|rest| rest.starts_with(|first: char| first.is_ascii_digit())))
}

/// Returns whether a line has the sums of the others, as the last row of a spreadsheet often does.
fn is_sum(cells: &[String]) -> bool {
    const SUMS: [&str; 8] = ["total", "totals", "grand total", "subtotal", "sum", "summe", "gesamt", "average"];
    let mut words = filled(cells).filter(|cell| cell.contains(char::is_alphabetic));
    words.next().is_some_and(|word| SUMS.contains(&word.trim_end_matches(':').to_lowercase().as_str()))
        && words.next().is_none()
}

/// Reads the tables of a file. If the names of their columns show that some are about nodes, the others are left out.
///
/// # Errors
/// As [`Table::read`].
pub(super) fn read(mut tables: Vec<Table<'_>>, builder: &mut InventoryBuilder) -> Result<(), InventoryError> {
    // The logins in the other tables override these.
    for table in tables.extract_if(.., |table| xcat::has_logins(table)) {
        xcat::read_logins(&table, builder);
    }

    // xCAT's table of groups is read first, because it determines which names in the others are groups.
    tables.sort_by_key(|table| !(xcat::is_header(&table.names) && xcat::has_groups(table)));
    let is_naming = |name: &String| fields::rank(name).is_some() || builder.reading.told(name) == Some(NODE);
    let mut are_read: Vec<bool> = tables.iter().map(|table| table.names.iter().any(is_naming)).collect();
    if let (false, Some(first)) = (are_read.contains(&true), are_read.first_mut()) {
        *first = true;
    }
    for (mut table, is_read) in tables.into_iter().zip(are_read) {
        if is_read {
            xcat::adjust(&mut table, builder);
            table.apply_netmasks();
            table.read(builder)?;
        } else {
            builder.report(Severity::Note, table.place, "skipped: this table does not describe nodes".to_owned());
        }
    }
    Ok(())
}
