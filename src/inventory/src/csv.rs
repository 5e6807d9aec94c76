//! Imports text tables, and detects their delimiter: comma, semicolon, tab, pipe or aligned whitespace.

use std::borrow::Cow;

use super::builder::InventoryBuilder;
use super::grid::{self, CELLS_MAX, HEADER_LINES, Line};
use super::table::Table;
use super::{InventoryError, InventoryProblem, Reading, aligned, refuse, too_many};

/// The possible separators, the most common one first.
const SEPARATORS: [char; 6] = [',', ';', '\t', '|', '│', '┃'];

/// Maximum number of cells in a line, as in spreadsheets.
const COLUMNS_MAX: usize = 16_384;

/// How to split a text into cells.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Split {
    At(char),
    /// Into aligned columns, below so many lines with titles.
    Aligned(usize),
}

/// Finds the best way to split a text, and the number of known columns in its header. Returns `None` if it is not a
/// table.
pub(super) fn recognise(text: &str, reading: &Reading) -> Option<(Split, usize)> {
    let text = &*without_row_quotes(text);
    let separators = named_separator(text).map_or(SEPARATORS.to_vec(), |named| vec![named]).into_iter().map(Split::At);
    let judged = separators.chain((0..5).map(Split::Aligned)).filter_map(|split| {
        let (lines, _) = lines(text, split, 2 * HEADER_LINES);
        let (at, known) = grid::header(&lines, reading)?;
        let (width, below) = (lines[at].1.len(), &lines[at + 1..]);
        let is_even = below.iter().filter(|(_, cells)| cells.len() == width).count() * 2 > below.len();
        (known > 0 || is_even).then_some((split, known, if is_even { width } else { 0 }))
    });
    let best = judged.min_by_key(|(_, known, width)| std::cmp::Reverse((*known, *width)));
    // Colons also occur in addresses, so they are a separator only if the user says that the file is a table.
    let has_colons = || reading.names_nodes() && text.lines().all(|line| !line.contains(": ")) && text.contains(':');
    best.map(|(split, known, _)| (split, known)).or_else(|| has_colons().then_some((Split::At(':'), 0)))
}

/// Reads the tables in a text.
///
/// # Errors
/// [`InventoryError`] with the line where the text cannot be read as a table.
pub(super) fn read(text: &str, builder: &mut InventoryBuilder) -> Result<(), InventoryError> {
    builder.taken_for("a table", true);
    let text = &*without_row_quotes(text);
    // An export of RackTables has no header: `OBJECT;SERVER;name;label;asset number;...`.
    if text.trim_start().starts_with("OBJECT;") {
        let mut table = Table::of_format(&[]);
        let (lines, error) = lines(text, Split::At(';'), usize::MAX);
        if let Some(error @ InventoryError { problem: InventoryProblem::TooMany(..), .. }) = error {
            return Err(error);
        }
        for (line, cells) in lines.iter().filter(|(_, cells)| cells[0] == "OBJECT") {
            table.add(
                *line,
                ["objecttype", "name", "label", "asset"].into_iter().zip(cells[1..].iter().map(|cell| cell.trim())),
            );
        }
        return table.read(builder);
    }
    let Some((split, _)) = recognise(text, &builder.reading) else {
        return Err(refuse(
            "line 1",
            "cannot find the column with the node names in the header; specify it with --column 'NAME=node'",
        ));
    };
    let (lines, error) = lines(text, split, usize::MAX);
    if let Some(error) = error {
        return Err(error);
    }
    let (above, table) = lines.split_at(grid::header(&lines, &builder.reading).map_or(0, |(at, _)| at));
    for (line, cells) in above.iter().filter(|(_, cells)| grid::filled(cells).count() > 1) {
        if grid::is_heading(cells, table) {
            builder.skip(&format!("the heading in line {line}"));
        } else {
            builder.leave_out(format_args!("line {line}"), "it is above the header");
        }
    }
    grid::read(grid::tables(lines, "line", builder)?, builder)
}

/// Removes the quotes of a table whose rows were quoted as a whole, as in `"Hostname;IP"`. A spreadsheet does that if it
/// expected another separator.
fn without_row_quotes(text: &str) -> Cow<'_, str> {
    let has_cells = text.lines().next().and_then(unquoted_row).is_some_and(|first| first.contains([',', ';', '\t']));
    if !has_cells {
        return text.into();
    }
    match text.lines().map(unquoted_row).collect::<Option<Vec<_>>>() {
        Some(rows) if rows.len() > 1 => Cow::Owned(rows.join("\n") + "\n"),
        _ => text.into(),
    }
}

/// Returns the content of a line that is empty, or one quoted cell.
fn unquoted_row(line: &str) -> Option<String> {
    if line.trim().is_empty() {
        return Some(String::new());
    }
    let inner = line.trim().strip_prefix('"')?.strip_suffix('"')?;
    (!inner.replace("\"\"", "").contains('"')).then(|| inner.replace("\"\"", "\""))
}

/// Returns the separator that the first line names, as Excel's `sep=;` does.
fn named_separator(text: &str) -> Option<char> {
    Some(text.lines().next()?.trim().trim_matches('"').strip_prefix("sep=")?.chars().next().unwrap_or('\t'))
}

/// Splits the first lines of a text, without empty ones, rules and a count at the end. Also returns the error at which
/// it stopped, if any.
fn lines(text: &str, split: Split, most: usize) -> (Vec<Line>, Option<InventoryError>) {
    let text = without_count(text);
    match split {
        Split::At(separator) => separated(text, separator, most),
        Split::Aligned(titles) => {
            // A web page pads its columns with no-break spaces. A single one may be part of a value.
            let text = text.replace("\u{a0}\u{a0}", "  ").replace(" \u{a0}", "  ").replace("\u{a0} ", "  ");
            let lines = (1..).zip(text.lines()).filter(|(_, line)| !grid::is_rule(line));
            let lines: Vec<_> = lines.skip(titles).take(most).collect();
            let widths = lines.iter().map(|(_, line)| line.split_whitespace().count());
            let header = widths.clone().next().unwrap_or(0);
            if widths.map(|width| width.max(header)).sum::<usize>() > CELLS_MAX {
                return (Vec::new(), Some(too_many("", "cells", CELLS_MAX)));
            }
            // These characters indicate other formats.
            let is_header = |line: &str| {
                !line.contains(SEPARATORS)
                    && !line.contains(['=', '{', '"'])
                    && !line.contains(": ")
                    && !line.starts_with('#')
            };
            (
                lines
                    .first()
                    .filter(|(_, line)| is_header(line))
                    .and_then(|_| aligned::split(&lines))
                    .unwrap_or_default(),
                None,
            )
        }
    }
}

/// Removes a last line that counts the rows: `2 hosts in cluster`, `(2 rows)`, `Total: 2`.
fn without_count(text: &str) -> &str {
    let Some((above, last)) = text.trim_end().rsplit_once('\n') else { return text };
    let words: Vec<&str> = last.trim().split(' ').map(|word| word.trim_matches(['(', ')', '.', ':'])).collect();
    let is_number = |word: &str| word.parse::<usize>().is_ok();
    let is_word = |word: &&str| {
        is_number(word) || !word.is_empty() && word.chars().all(|sign| sign.is_alphabetic() || sign == '(')
    };
    let is_count = words.len() > 1 && words.iter().all(is_word) && words.iter().any(|word| is_number(word));
    let before = above.trim_end().rsplit('\n').next().unwrap_or_default();
    if is_count && (before.contains("  ") || before.contains(SEPARATORS) || grid::is_rule(before)) {
        above
    } else {
        text
    }
}

/// Splits a text at a separator. People often type blanks before a quote, so a quote after blanks also starts a quoted
/// cell.
fn separated(text: &str, separator: char, most: usize) -> (Vec<Line>, Option<InventoryError>) {
    let (mut lines, mut cells): (Vec<Line>, Vec<String>) = (Vec::new(), Vec::new());
    let (mut rest, mut line, mut begun) = (text, 1, 1);
    let mut count = 0;
    while !rest.is_empty() && lines.len() < most {
        count += 1;
        if count > CELLS_MAX || cells.len() == COLUMNS_MAX {
            let (what, max) = if count > CELLS_MAX { ("cells", CELLS_MAX) } else { ("columns", COLUMNS_MAX) };
            return (lines, Some(too_many(format!("line {line}"), what, max)));
        }
        let mut cell = String::new();
        let mut quoted =
            rest.trim_start_matches(|sign| sign != separator && matches!(sign, ' ' | '\t')).strip_prefix('"');
        while let Some(inner) = quoted {
            let Some((part, behind)) = inner.split_once('"') else {
                let cause = "unterminated quote; inside a cell, write a quote twice";
                return (lines, Some(refuse(format!("line {line}"), cause)));
            };
            (rest, quoted) = (behind, behind.strip_prefix('"'));
            cell.extend([part, quoted.map_or("", |_| "\"")]);
        }
        line += cell.matches('\n').count();
        let (last, behind) = rest.split_at(rest.find([separator, '\n']).unwrap_or(rest.len()));
        cells.push(cell + last);
        rest = behind.strip_prefix([separator, '\n']).unwrap_or_default();
        if behind.starts_with(separator) && !rest.is_empty() {
            continue;
        }
        let cells = std::mem::take(&mut cells);
        // In a table with borders, a row may span several lines.
        let is_boxed =
            !matches!(separator, ',' | ';' | '\t') && cells.len() > 2 && grid::filled(&cells[..2]).count() == 0;
        match lines.last_mut() {
            _ if cells.iter().all(|cell| grid::is_rule(cell.trim()))
                || begun == 1 && named_separator(text).is_some() => {}
            Some((_, above)) if is_boxed && grid::filled(&cells).count() * 2 <= grid::filled(above).count() => {
                let more = above.iter_mut().zip(&cells).filter(|(_, more)| !more.trim().is_empty());
                more.for_each(|(cell, more)| *cell = format!("{}\n{}", cell.trim(), more.trim()));
            }
            _ => lines.push((begun, cells)),
        }
        line += 1;
        begun = line;
    }
    (lines, None)
}

#[cfg(test)]
mod tests {
    use super::super::testing::{read, refusal, warnings_of};

    #[test]
    fn a_table_is_cleaned_up_except_for_its_secrets() {
        let values = |text: &str| super::super::testing::plan_of(text.as_bytes()).expect(text).assignments;
        let clean = values("node;Room Name;bmcpass\nn1;Hall A;open\u{a0}sesame\n");
        assert!(clean.values().flatten().any(|(_, value)| value == "open\u{a0}sesame"), "{clean:?}");
        for saved in [
            "node;Room\u{a0}Name;bmcpass\nn1\u{a0};Hall\u{a0}A;open\u{a0}sesame\n",
            "\"node;Room Name;bmcpass\"\n\"n1;Hall A;open\u{a0}sesame\"\n",
            "```csv\nnode;Room Name;bmcpass\nn1;Hall A;open\u{a0}sesame\n```\n",
        ] {
            assert_eq!(values(saved), clean, "{saved}");
        }
    }

    #[test]
    fn each_csv_row_defines_a_node() {
        assert_eq!(
            read(
                "node,groups,location.rack,info.note,owner\r\nn1,\"rack1,compute\",1,\"a \"\"b\"\",\nc\",ann\r\n\r\n\
                 n2,rack1;rack1 everything,,,\n"
            ),
            [
                "group compute:",
                "group rack1:",
                "node n1 [rack1,compute]: custom.owner=ann info.note=a \"b\",\nc location.rack=1",
                "node n2 [rack1]:",
            ]
        );
    }

    #[test]
    fn a_row_of_categories_is_ignored_but_a_node_above_the_header_is_reported() {
        let table = "Asset tag,Hostname,IP,BMC IP\nA1,n1,10.0.0.1,10.1.0.1\nA2,n2,10.0.0.2,10.1.0.2\n";
        for above in ["Identity,,Network,", "Server,,BMC,", "Host,Host,Network,Network", "Finance,DNS,LAN,Service"] {
            let text = format!("{above}\n{table}");
            assert_eq!((read(&text), warnings_of(&text)), (read(table), warnings_of(table)), "{above}");
        }
        for above in ["A3,n3,,", ",login,10.0.0.9,"] {
            assert_eq!(warnings_of(&format!("{above}\n{table}")), ["line 1: skipped: it is above the header"]);
        }
    }

    #[test]
    fn a_row_that_is_commented_out_is_skipped() {
        let expected = ["node n1: location.rack=R1"];
        for comment in ["#R1,n2", "# R1,n2", "#1,n2", "# to do"] {
            assert_eq!(read(&format!("rack,node\nR1,n1\n{comment}\n")), expected, "{comment}");
        }
        assert_eq!(read("rack,node\n#1,n1\n#2,n2\n"), ["node n1: location.rack=#1", "node n2: location.rack=#2"]);
        assert_eq!(read("rack,node\nR1,n1\n#N/A,n2\n").len(), 2);
    }

    #[test]
    fn all_csv_dialects_yield_the_same_table() {
        let table = "node,groups,location.rack\nyew1,\"web,prod\",R7\nyew2,web,\n";
        let expected = read(table);
        assert_eq!(expected[2..], ["node yew1 [web,prod]: location.rack=R7", "node yew2 [web]:"]);
        for same in [
            "node;groups;location.rack\nyew1;web,prod;R7\nyew2;web\n",
            "node\tgroups\tlocation.rack\nyew1\tweb,prod\tR7\nyew2\tweb\t\n",
            "sep=;\nnode;groups;location.rack\nyew1;web,prod;R7\nyew2;web;\n",
            "Node, Groups, location.rack\nyew1, \"web, prod\", R7\nyew2, web,\n",
            "Our servers\n\nName,Group(s),Rack,,\nyew1,\"web,prod\",R7,,\nyew2,web,,,\n,,,,\n",
            "\"node;groups;location.rack\"\n\"yew1;\"\"web,prod\"\";R7\"\n\"yew2;web;\"\n",
            "node,groups,location.rack\ryew1,\"web,prod\",R7\ryew2,web,\r",
            "\u{feff}\"node\",\"groups\",\"location.rack\"\n\"yew1\",\"web,prod\",\"R7\"\n\"yew2\",\"web\",\"\"",
            "\"node\"|\"groups\"|\"rack\"\nyew1|web prod|=\"R7\"\nyew2|web|",
        ] {
            assert_eq!(read(same), expected, "{same}");
        }
    }

    #[test]
    fn the_csv_exports_of_other_programs_are_read() {
        assert_eq!(
            read("Name,Status,Type,IP Address\nweb01,Active,X650,192.0.2.11/24\n"),
            ["node web01: custom.Status=Active custom.Type=X650 net.ipv4_address=192.0.2.11/24"]
        );
        assert_eq!(
            read("OBJECT;SERVER;linden1;linden1.example.org;AT-1;IPMI,eth[0-1];1-24\n"),
            ["node linden1: custom.asset=AT-1 custom.label=linden1.example.org custom.objecttype=SERVER"]
        );
        assert_eq!(
            read("Name,IP,Primary IP\nn1,192.0.2.1,192.0.2.2\n"),
            ["node n1: custom.Primary_IP=192.0.2.2 net.ipv4_address=192.0.2.1"]
        );
        assert_eq!(read("| node | rack |\n|------|------|\n| n1 | r1 |\n"), ["node n1: location.rack=r1"]);
        assert_eq!(read("Name,Cost\nn1,5\nTotal,5\n"), ["node n1: custom.Cost=5"]);
        assert_eq!(read("node,console.method\nn1,IPMI\n"), ["node n1: console.method=ipmi"]);
        assert!(warnings_of("node,type\nn1,EX-640\n")[0].starts_with(
            "line 2, type: \"EX-640\" must be one of server, switch, rackmount, dense, enclosure; stored as \
             custom.type"
        ));
    }

    #[test]
    fn a_csv_problem_is_reported_with_its_line_and_column() {
        let warnings = warnings_of("node,groups,console.logging\na b,,\nn1,-x,loud\nn2,,,left over\n,web,\nn1,y,\n");
        for (warning, start) in warnings.iter().zip([
            "line 2, node: skipped: \"a b\" is not a valid node name",
            "line 3, console.logging: skipped: \"loud\" must be one of",
            "line 3, groups: skipped: \"-x\" is not a valid group name",
            "line 4, column 4: skipped: the column has no header",
            "line 5: skipped: the node name in the column node is empty",
            "line 6: n1 appears twice, first in line 3",
        ]) {
            assert!(warning.starts_with(start), "{warning}");
        }
        assert!(refusal("Servers\n\n\nnode,rack\n\n\na b,r1\n").contains("  line 7, node: skipped"));
        assert!(refusal("node,x\nn1,\"a\nb\n").starts_with("line 2: unterminated quote"));
    }
}
