//! Formats the granted rights as a table.

use collective_api::Rights;
use collective_nodes::attributes::EVERYTHING;

use super::Style;

/// Formats a row for each group or user and noderange.
pub(super) fn table(found: &Rights, style: Style) -> String {
    let mut rows: Vec<Vec<String>> = Vec::new();
    for granted in &found.rights {
        let (to, range) = (granted.to.to_string(), granted.noderange.as_deref().unwrap_or(EVERYTHING));
        if let Some(row) = rows.iter_mut().find(|row| row[0] == to && row[2] == range) {
            row[1] += &format!(",{}", granted.right);
            continue;
        }
        let nodes = granted.problem.as_ref().map_or_else(|| granted.nodes.to_string(), |why| format!("0: {why}"));
        rows.push(vec![to, granted.right.to_string(), range.to_owned(), nodes]);
    }
    style.table(&["WHO", "RIGHTS", "FOR", "NODES"], rows)
}
