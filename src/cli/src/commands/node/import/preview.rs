//! Formats the preview of an import, mainly its column mapping, to fit on half a screen.

use collective_inventory::{ColumnReading, Inventory, NODE};
use collective_nodes::schema::is_sealed;
use collective_types::count::count;

use crate::format::{fold_for_people, table};

/// How many columns get a line of their own, at least and at most, and how many guesses do.
const ROWS_MIN: usize = 5;
const ROWS_MAX: usize = 10;
const GUESSES_MAX: usize = 3;
/// How many letters a line with a list of columns may have.
const LIST_MAX: usize = 76;

/// Returns the lines that say how a file was read. Unless `is_whole`, the columns that matter least are only listed.
pub(super) fn reading(file: &str, inventory: &Inventory, is_whole: bool) -> Vec<String> {
    let short = |text: &str, most: usize| -> String {
        let is_long = !is_whole && text.chars().count() > most;
        if is_long { text.chars().take(most - 3).chain("...".chars()).collect() } else { text.to_owned() }
    };
    // Keep the end of a long path, because that is where paths differ.
    let path = |text: &str, most: usize| -> String {
        match text.chars().count().checked_sub(most + 1) {
            Some(over) if !is_whole => {
                text.chars().take(6).chain("...".chars()).chain(text.chars().skip(over + 10)).collect()
            }
            _ => text.to_owned(),
        }
    };
    let most = |most: usize| if is_whole { usize::MAX } else { most };
    let part = if inventory.part.is_empty() { String::new() } else { format!(" at {}", inventory.part) };
    let names = short(&fold_for_people(inventory.nodes.keys().map(|node| node.as_str())), 40);
    let nodes = format!("{}{}{names}", count(inventory.nodes.len(), "node"), if names.is_empty() { "" } else { ": " });
    let mut lines = vec![format!(
        "{file}: read as {}{part}, {} and {nodes}",
        inventory.read_as,
        count(inventory.groups.len(), "group")
    )];

    let is_custom =
        |column: &&ColumnReading| column.to.starts_with("custom.") && !is_sealed(&column.to) && column.why.is_empty();
    let (left_out, mut kept): (Vec<_>, Vec<_>) = inventory.columns.iter().partition(|column| column.to.is_empty());
    kept.sort_by_key(|column| (column.to != NODE, !column.is_guess, is_custom(column)));
    // Columns that map to built-in attributes get a row even if that makes the preview longer.
    let rows = kept.iter().filter(|column| !is_custom(column)).count().clamp(ROWS_MIN, ROWS_MAX);
    let (listed, rest) = kept.split_at(most(rows).min(kept.len()));
    let row = |column: &&ColumnReading| {
        let mark = if column.is_guess {
            "(guessed)".to_owned()
        } else if column.why.is_empty() {
            String::new()
        } else {
            format!("({})", column.why)
        };
        vec![path(&column.name, 28), format!("-> {}", path(&column.to, 34)), short(&column.example, 24), mark]
    };
    lines.extend(table(None, listed.iter().map(row).collect()).lines().map(|line| format!("  {line}")));
    let (custom, others): (Vec<_>, Vec<_>) = rest.iter().copied().partition(is_custom);
    for (title, columns) in [("also imported", others), ("also imported as custom.*", custom), ("skipped", left_out)] {
        let mut line = format!("  {title}:");
        let mut columns = columns.iter();
        while line.len() < most(LIST_MAX)
            && let Some(column) = columns.next()
        {
            line += &format!(" {},", path(&column.name, 28));
        }
        match columns.count() {
            0 => lines.extend(line.strip_suffix(',').map(str::to_owned)),
            more => lines.push(format!("{line} and {more} more; -v shows all")),
        }
    }
    let columns = kept.iter().filter(|column| column.is_guess).map(|column| format!("{}: {}", column.name, column.why));
    let mut guesses: Vec<String> = inventory.guesses.iter().cloned().chain(columns).collect();
    guesses.dedup();
    lines.extend(guesses.iter().take(most(GUESSES_MAX)).map(|guess| format!("guessed: {guess}")));
    if !guesses.is_empty() {
        lines.push(
            "if a guess is wrong, change the mapping: --column 'NAME=node', 'NAME=ATTRIBUTE', \
             or 'NAME=' to skip a column"
                .to_owned(),
        );
    }
    lines
}
