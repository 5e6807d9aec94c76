//! Filters sensors and inventory fields by the names given on the command line.

use collective_types::bmc::output::NOT_READ;

use super::CommandError;
use super::model::{Inventory, Line, Part, Quantity, SensorReport, not_read};

const KINDS: [(&[&str], Quantity); 6] = [
    (&["temperature", "temperatures", "temp"], Quantity::Temperature),
    (&["fans", "fan", "fanspeed"], Quantity::FanSpeed),
    (&["power"], Quantity::Power),
    (&["energy"], Quantity::Energy),
    (&["voltage", "voltages"], Quantity::Voltage),
    (&["current"], Quantity::Current),
];

/// The field names that users may select, and the inventory lines that each covers.
const FACTS: [(&[&str], &[&str]); 12] = [
    (&["model"], &["model"]),
    (&["serial"], &["serial"]),
    (&["uuid"], &["uuid"]),
    (&["mac"], &["mac"]),
    (&["firmware", "firm"], &["bmc", "bios"]),
    (&["manufacturer"], &["manufacturer"]),
    (&["part", "part_number"], &["part number"]),
    (&["bmc"], &["bmc"]),
    (&["bios"], &["bios"]),
    (&["processors"], &["processors"]),
    (&["accelerators"], &["accelerators"]),
    (&["memory"], &["memory"]),
];

/// Names of what is wanted; everything if there are none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Selection(Vec<String>);

impl Selection {
    /// Parses sensor names or kinds, given as separate arguments or separated by commas.
    pub(super) fn of_sensors(words: &[&str]) -> Self {
        let names = words.iter().flat_map(|word| word.split(',')).map(plain).filter(|name| !name.is_empty());
        let names: Vec<_> = names.collect();
        Self(if names.iter().any(|name| name == "all") { Vec::new() } else { names })
    }

    /// Parses the names of inventory fields in the same way.
    pub(super) fn of_facts(words: &[&str]) -> Result<Self, CommandError> {
        let mut names = Vec::new();
        for word in Self::of_sensors(words).0 {
            let Some((_, lines)) = FACTS.iter().find(|(words, _)| words.contains(&word.as_str())) else {
                let known = FACTS.map(|(words, _)| words[0]).join(", ");
                return Err(CommandError::Usage(format!("unknown inventory category {word:?}; use one of: {known}")));
            };
            names.extend(lines.iter().map(|&name| name.to_owned()));
        }
        Ok(Self(names))
    }

    /// Returns the lines of the chosen sensors, and whether each name has one. A machine may lack a whole kind.
    pub(super) fn sensors(&self, report: &SensorReport) -> (Vec<Line>, bool) {
        if self.0.is_empty() && !report.shown().is_empty() {
            return (report.lines(), true);
        }
        let parts = report.shown();
        let chosen = parts.iter().filter(|part| self.0.iter().any(|name| means(name, part)));
        let mut lines: Vec<_> = chosen.map(Part::item).collect();
        let unknown = self.0.iter().filter(|name| kind(name).is_none() && !parts.iter().any(|part| means(name, part)));
        let unknown: Vec<_> =
            unknown.map(|name| format!("{NOT_READ}no sensor that was read is called {name}")).collect();
        let is_complete = unknown.is_empty();
        lines.extend(unknown.into_iter().chain(not_read(&report.unread)).map(Line::Unread));
        if lines.is_empty() {
            lines.push(Line::Note("no sensors".to_owned()));
        }
        (lines, is_complete)
    }

    /// Returns the lines of the chosen facts, and says which of them the BMC does not give.
    pub(super) fn facts(&self, inventory: &Inventory) -> Vec<Line> {
        if self.0.is_empty() {
            return inventory.lines();
        }
        let facts = inventory.facts();
        let chosen = facts.iter().filter(|(name, _)| self.0.iter().any(|wanted| wanted == name));
        let missing = self.0.iter().filter(|wanted| facts.iter().all(|(name, _)| name != wanted));
        let missing: Vec<_> = missing.map(String::as_str).collect();
        // Unread resources matter only for missing fields and for lists, which may be incomplete.
        let may_lack =
            !missing.is_empty() || self.0.iter().any(|name| ["mac", "processors", "accelerators"].contains(&&**name));
        let gaps = if may_lack { not_read(&inventory.unread) } else { None };
        let missing = (!missing.is_empty()).then(|| format!("{NOT_READ}the BMC gives no {}", missing.join(", ")));
        chosen.map(|(_, line)| line.clone()).chain(missing.into_iter().chain(gaps).map(Line::Unread)).collect()
    }
}

/// Returns a name as Confluent compares it: in lowercase, with underscores for blanks.
fn plain(name: &str) -> String {
    name.trim().to_lowercase().replace(' ', "_")
}

fn kind(name: &str) -> Option<Quantity> {
    KINDS.iter().find(|(words, _)| words.contains(&name)).map(|(_, quantity)| *quantity)
}

/// Returns whether a name selects a part. A shared name selects all parts that have it, whatever their locations.
fn means(name: &str, part: &Part) -> bool {
    let is_called = plain(&part.name).strip_prefix(name).is_some_and(|rest| rest.is_empty() || rest.starts_with("_("));
    is_called || kind(name) == Some(part.quantity())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{Fact, Kind, State};

    fn joined(lines: &[Line]) -> String {
        lines.iter().map(Line::text).collect::<Vec<_>>().join("; ")
    }

    #[test]
    fn sensors_are_chosen_by_kind_or_name() {
        let part = |(kind, name, unit): (_, _, &str)| Part {
            reading: Some(7.0),
            unit: unit.to_owned(),
            ..Part::new(kind, name, State::Unrated)
        };
        let parts = [
            (Kind::Sensor, "CPU Temp", "degrees C"),
            (Kind::Sensor, "CPU Temp", "degrees C"),
            (Kind::Fan, "Rear", "%"),
        ];
        let report = SensorReport { parts: parts.map(part).to_vec(), ..SensorReport::default() };
        for (words, expected, is_complete) in [
            ("fans", "Rear: 7 %", true),
            ("cpu_temp", "CPU Temp: 7 degrees C; CPU Temp (2): 7 degrees C", true),
            ("CPU Temp (2),energy", "CPU Temp (2): 7 degrees C", true),
            ("power", "no sensors", true),
            ("rear,cpu", "Rear: 7 %; not read: no sensor that was read is called cpu", false),
        ] {
            let found = Selection::of_sensors(&[words]).sensors(&report);
            assert_eq!((joined(&found.0).as_str(), found.1), (expected, is_complete));
        }
    }

    #[test]
    fn facts_are_chosen_by_name_and_missing_ones_are_reported() {
        let inventory = Inventory { model: Fact::new("X1"), serial: Fact::new("S7"), ..Inventory::default() };
        let lines = |words| Selection::of_facts(words).map(|choice| joined(&choice.facts(&inventory)));
        assert_eq!(lines(&["model"]).as_deref(), Ok("model: X1"));
        assert_eq!(lines(&["serial,uuid"]).as_deref(), Ok("serial: S7; not read: the BMC gives no uuid"));
        assert!(lines(&["colour"]).is_err());
    }
}
