//! Describes sensors in Confluent's terms, for its commands and its API.

use serde::Deserialize;

use crate::operation::output::Protocol;
use crate::operation::sensors::{Sensor, State};

/// Confluent's word for the health of a sensor beyond a non-recoverable threshold.
pub const FAILED: &str = "failed";

/// The typed value of the action `health`.
#[derive(Deserialize)]
pub struct Health {
    /// The sensors whose state is warning or critical.
    pub faults: Vec<Sensor>,
    /// What could not be read.
    pub gaps: Option<String>,
    /// The protocol with which the sensors were read.
    pub protocol: Protocol,
}

/// Returns the reading. Confluent computes those of IPMI as floating-point numbers, and takes those of Redfish as they
/// are.
pub fn reading(sensor: &Sensor) -> Option<String> {
    let value = sensor.value.as_ref()?;
    let keeps_form = value.is_f64() || sensor.protocol == Some(Protocol::Redfish);
    Some(if keeps_form { value.to_string() } else { format!("{value}.0") })
}

/// Returns the unit; empty if there is none.
pub fn unit(sensor: &Sensor) -> &str {
    match sensor.unit.as_deref().unwrap_or_default() {
        "degrees C" => "°C",
        "degrees F" => "°F",
        "degrees K" => "K",
        other => other,
    }
}

/// Returns the health of a sensor, unless it is good.
pub fn severity(sensor: &Sensor) -> Option<&'static str> {
    match sensor.state? {
        State::Critical if is_beyond_recovery(sensor) => Some(FAILED),
        State::Critical => Some("critical"),
        State::Warning => Some("warning"),
        _ => None,
    }
}

/// Returns whether a sensor has crossed a non-recoverable threshold.
pub fn is_beyond_recovery(sensor: &Sensor) -> bool {
    sensor.crossed.iter().any(|threshold| matches!(&**threshold, "lower non-recoverable" | "upper non-recoverable"))
}

/// Returns the crossed thresholds and the other states of a sensor.
pub fn states(sensor: &Sensor) -> Vec<String> {
    let mut states: Vec<_> = sensor.crossed.iter().map(|threshold| format!("{threshold} threshold")).collect();
    states.extend(sensor.detail.iter().flat_map(|detail| detail.split(", ")).map(capitalized));
    match sensor.state {
        Some(State::Unavailable | State::Off | State::Unused) => states.push("Unavailable".to_owned()),
        Some(State::Absent) => states.push("Absent".to_owned()),
        _ => {}
    }
    states
}

/// Returns a text with its first letter in upper case.
pub fn capitalized(words: &str) -> String {
    let mut letters = words.chars();
    letters.next().into_iter().flat_map(char::to_uppercase).chain(letters).collect()
}
