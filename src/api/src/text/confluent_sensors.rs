//! Describes sensors in Confluent's terms, for its commands and its API.

use collective_types::bmc::output::{Protocol, Sensor, SensorState};

/// Confluent's word for the health of a sensor beyond a non-recoverable threshold.
pub const FAILED: &str = "failed";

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
        SensorState::Critical if is_beyond_recovery(sensor) => Some(FAILED),
        SensorState::Critical => Some("critical"),
        SensorState::Warning => Some("warning"),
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
        Some(SensorState::Unavailable | SensorState::Off | SensorState::Unused) => {
            states.push("Unavailable".to_owned());
        }
        Some(SensorState::Absent) => states.push("Absent".to_owned()),
        _ => {}
    }
    states
}

/// Returns a text with its first letter in upper case.
pub fn capitalized(words: &str) -> String {
    let mut letters = words.chars();
    letters.next().into_iter().flat_map(char::to_uppercase).chain(letters).collect()
}
