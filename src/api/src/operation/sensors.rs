//! Reads the output of the action `sensors`.

use serde::{Deserialize, Serialize};
use serde_json::Number;

use super::output::{Entry, NOT_READ, Protocol, number, split_mark};

/// The name of the action.
pub const ACTION: &str = "sensors";

/// A sensor as `-o json` prints it.
#[derive(Deserialize, Serialize)]
pub struct Sensor {
    /// Its name, which is unique within a node.
    pub name: String,
    /// Its reading.
    pub value: Option<Number>,
    /// The unit of the reading, such as `degrees C`.
    pub unit: Option<String>,
    /// `None` if the sensor has only a description that does not indicate its health.
    pub state: Option<State>,
    /// Its states in words, separated by commas.
    pub detail: Option<String>,
    /// The thresholds that the BMC reports as crossed, such as `upper critical`.
    #[serde(default, skip_serializing)]
    pub crossed: Vec<String>,
    /// `None` from a custom action.
    #[serde(skip_serializing)]
    pub protocol: Option<Protocol>,
    /// Its cell in a table: the number, or else the state in words.
    #[serde(skip_serializing)]
    pub cell: String,
}

/// The state of a sensor.
#[derive(Clone, Copy, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum State {
    /// It is healthy.
    Ok,
    /// It needs attention.
    Warning,
    /// It has a fault.
    Critical,
    /// It has no reading.
    Unavailable,
    /// Its slot is empty.
    Absent,
    /// It has no power.
    Off,
    /// It is disabled, or a spare.
    Unused,
}

impl Sensor {
    /// Returns the sensor of a line; none if the line is about no sensor.
    pub fn of(entry: Entry<'_>) -> Option<Self> {
        entry.value().or_else(|| Self::parse(entry.line))
    }

    /// Returns whether its state is warning or critical.
    pub const fn is_faulty(&self) -> bool {
        matches!(self.state, Some(State::Warning | State::Critical))
    }

    /// Reads a line such as `PSU 1: 0 W, input lost (critical)`.
    fn parse(line: &str) -> Option<Self> {
        if line.starts_with(NOT_READ) {
            return None;
        }
        let (bare, mark) = split_mark(line, &["warning", "critical"]);
        let fault = mark.map(|mark| if mark == "warning" { State::Warning } else { State::Critical });
        // A name may contain the separator, so the first one that a number follows counts.
        for (at, separator) in bare.match_indices(": ") {
            let value_text = bare[at + separator.len()..].trim();
            let (measured, words) = value_text.split_once(", ").unwrap_or((value_text, ""));
            let (digits, unit) = measured.split_once(' ').unwrap_or((measured, ""));
            if let Some(value) = number(digits) {
                let sensor = Self::without_reading(&bare[..at], fault.or(Some(State::Ok)), words, digits);
                return Some(Self { value: Some(value), unit: unless_empty(unit), ..sensor });
            }
        }
        let Some((name, words)) = bare.rsplit_once(": ") else {
            return Some(Self::without_reading(bare, fault, "", mark?));
        };
        let (state, detail) = match words.trim() {
            words if fault.is_some() => (fault, words),
            "ok" => (Some(State::Ok), ""),
            "no reading" => (Some(State::Unavailable), ""),
            "absent" => (Some(State::Absent), ""),
            "off" => (Some(State::Off), ""),
            "not in use" => (Some(State::Unused), ""),
            words => (None, words),
        };
        Some(Self::without_reading(name, state, detail, &line[bare.len() - words.len()..]))
    }

    fn without_reading(name: &str, state: Option<State>, detail: &str, cell: &str) -> Self {
        let name = name.trim().to_owned();
        Self {
            name,
            value: None,
            unit: None,
            state,
            detail: unless_empty(detail),
            crossed: Vec::new(),
            protocol: None,
            cell: cell.to_owned(),
        }
    }
}

fn unless_empty(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| text.to_owned())
}
