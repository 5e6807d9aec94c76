//! Formats discovered machines as a table.

use collective_api::{Discovered, DiscoveredMachine};
use collective_types::name::MemberName;

use super::Style;
use crate::format::{age, fold_for_people};

const HEADER: [&str; 10] =
    ["ADDRESS", "MAC", "TYPE", "SEEN BY", "PORT", "NODE", "AGE", "SERIAL", "UUID", "DESCRIPTION"];
/// The number of columns without `-o wide`.
const NARROW: usize = 6;

/// Formats a row for each machine.
pub(super) fn table(found: &Discovered, style: Style) -> String {
    let columns = if style.wide { HEADER.len() } else { NARROW };
    let row = |machine: &DiscoveredMachine| {
        let seen = &machine.sighting;
        let cells = [
            seen.endpoint().unwrap_or_default(),
            seen.hwaddr.clone(),
            seen.kind.label().to_owned(),
            fold_for_people(machine.seen_by.iter().map(MemberName::as_str)),
            format!("{}:{}", seen.switch, seen.switchport).trim_matches(':').to_owned(),
            node(machine),
            age(machine.age_ms),
            seen.serial.clone(),
            seen.uuid.clone(),
            seen.description.clone(),
        ];
        cells.into_iter().take(columns).map(|cell| if cell.is_empty() { "-".to_owned() } else { cell }).collect()
    };
    style.table(&HEADER[..columns], found.machines.iter().map(row).collect())
}

fn node(machine: &DiscoveredMachine) -> String {
    let by = machine.matched_by.as_deref().unwrap_or_default();
    match (&machine.node, &machine.problem) {
        (Some(node), None) if machine.adopted => format!("{node} (adopted)"),
        (Some(node), None) => format!("{node} (by {by})"),
        (Some(node), Some(problem)) => format!("{node} (by {by}; {problem})"),
        (None, Some(problem)) => format!("- ({problem})"),
        (None, None) => String::new(),
    }
}
