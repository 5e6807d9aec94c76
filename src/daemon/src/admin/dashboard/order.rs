//! The order of the dashboard's node table. Rows that are equal in the chosen column keep the order of the racks.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::fmt;

use collective_types::name::natural_cmp;

use super::columns::{AttributeCells, Column, POWER};
use super::node_status::NodeStatus;
use super::table::Row;

#[derive(Clone, Copy, Debug)]
pub(super) struct Order {
    pub(super) column: Column,
    pub(super) is_descending: bool,
}

impl Order {
    /// Parses the value of `sort`. Without a valid one, the most urgent nodes come first. A column that the viewer does
    /// not see is not valid, because the order would reveal its values.
    pub(super) fn parse(text: &str, is_signed_in: bool) -> Self {
        let key = text.strip_prefix('-').unwrap_or(text);
        match Column::permitted(is_signed_in).find(|column| column.key() == key) {
            Some(column) => Self { column, is_descending: key != text },
            None => Self { column: Column::Status, is_descending: false },
        }
    }

    /// Sorts rows that are in the order of the racks. Empty cells come last in both directions.
    pub(super) fn sort<'a>(self, mut rows: Vec<Row<'a>>, cells: &AttributeCells) -> Vec<Row<'a>> {
        match self.column {
            Column::Status => rows.sort_by(|a, b| self.direct(NodeStatus::of(a.node).cmp(&NodeStatus::of(b.node)))),
            Column::Location => {
                rows.chunk_by_mut(|a, b| std::ptr::eq(a.rack, b.rack))
                    .for_each(|rack| rack.sort_by_key(|row| row.node.unit.unwrap_or(u8::MAX)));
                if self.is_descending {
                    rows.reverse();
                }
                rows.sort_by_key(|row| row.rack.name.is_empty());
            }
            column => {
                let mut keyed: Vec<_> = rows.into_iter().map(|row| (text_in(column, row, cells), row)).collect();
                keyed.sort_by(|(a, _), (b, _)| self.compare(a, b));
                rows = keyed.into_iter().map(|(_, row)| row).collect();
            }
        }
        rows
    }

    fn compare(self, one: &str, other: &str) -> Ordering {
        // Most columns have few different values, and comparing bytes is much faster.
        if one == other {
            return Ordering::Equal;
        }
        one.is_empty().cmp(&other.is_empty()).then_with(|| self.direct(natural_cmp(one, other)))
    }

    const fn direct(self, ascending: Ordering) -> Ordering {
        if self.is_descending { ascending.reverse() } else { ascending }
    }
}

/// Formats the value of `sort`.
impl fmt::Display for Order {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}{}", if self.is_descending { "-" } else { "" }, self.column.key())
    }
}

/// Returns the text by which a row is sorted.
fn text_in<'a>(column: Column, Row { node, .. }: Row<'a>, cells: &'a AttributeCells) -> Cow<'a, str> {
    let text = match column {
        Column::Node => Some(node.name.as_str()),
        Column::Power => node.states.iter().find(|(monitor, _)| monitor == POWER).map(|(_, state)| state.as_str()),
        Column::Monitors => {
            let others = node.states.iter().filter(|(monitor, _)| monitor != POWER);
            return others.flat_map(|(monitor, state)| [monitor.as_str(), ": ", state, " "]).collect();
        }
        Column::Deployment => node.deployment.map(|phase| phase.word()),
        Column::Manager => node.manager.as_ref().map(|manager| manager.as_str()),
        Column::Site => node.site.as_ref().map(|site| site.as_str()),
        Column::Groups | Column::Address | Column::Bmc => cells.get(node.name.as_str()).map(|cells| cells.of(column)),
        // These are not sorted as text.
        Column::Status | Column::Location => None,
    };
    text.unwrap_or_default().into()
}
