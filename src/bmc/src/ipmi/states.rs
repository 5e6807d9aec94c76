//! Interprets the state bits of a reading and the offset of an event, by sensor type and event/reading type.

use super::sensor_types::{self, LIMITS, States};
use crate::model::{Kind, Severity, State};

// Kinds of readings.
pub(super) const THRESHOLD: u8 = 0x01;
const ASSERTION: u8 = 0x03;
pub(super) const SPECIFIC: u8 = 0x6f;

// Sensor types.
const TEMPERATURE: u8 = 0x01;
const VOLTAGE: u8 = 0x02;
const CURRENT: u8 = 0x03;
const FAN: u8 = 0x04;
const INTRUSION: u8 = 0x05;
const PROCESSOR: u8 = 0x07;
const SUPPLY: u8 = 0x08;
const POWER_UNIT: u8 = 0x09;
const COOLING: u8 = 0x0a;
pub(super) const MEMORY: u8 = 0x0c;
const DRIVE: u8 = 0x0d;
pub(super) const FIRMWARE: u8 = 0x0f;
const BOARD: u8 = 0x15;
const CHASSIS: u8 = 0x18;

/// The thresholds, in the order of their bits in a reading (IPMI 2.0, section 35.14).
const THRESHOLDS: [&str; 6] = [
    "lower non-critical",
    "lower critical",
    "lower non-recoverable",
    "upper non-critical",
    "upper critical",
    "upper non-recoverable",
];

/// Returns the thresholds that the state bits of a threshold sensor report as crossed.
pub(super) fn crossed_thresholds(bits: u8) -> Vec<&'static str> {
    THRESHOLDS.into_iter().enumerate().filter(|(bit, _)| bits >> bit & 1 == 1).map(|(_, name)| name).collect()
}

/// The type of a sensor, and the type of its readings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Class {
    pub(super) subject: u8,
    pub(super) reading: u8,
}

impl Class {
    /// Returns the name of the sensor type, such as `power supply`.
    pub(super) const fn subject_name(self) -> &'static str {
        sensor_types::specific(self.subject).0
    }

    /// Returns the kind of component that the sensor is reported as.
    pub(super) const fn kind(self) -> Kind {
        match self.subject {
            FAN | COOLING => Kind::Fan,
            SUPPLY | POWER_UNIT => Kind::Supply,
            PROCESSOR => Kind::Processor,
            MEMORY => Kind::Memory,
            DRIVE => Kind::Disk,
            INTRUSION | BOARD | CHASSIS => Kind::Chassis,
            _ => Kind::Sensor,
        }
    }

    /// Returns the description and severity of a state. A vendor-specific state is not rated.
    pub(super) fn state(self, number: u8) -> (String, State) {
        let Some(&(words, state)) = self.states().get(usize::from(number)).filter(|(words, _)| !words.is_empty())
        else {
            return (format!("state {number}"), State::Unrated);
        };
        let state = match (self.reading, number, self.subject) {
            // The specification does not define what "asserted" means. For these sensor types it conventionally means a
            // fault, as in FreeIPMI.
            (ASSERTION, 1, TEMPERATURE | VOLTAGE | CURRENT | FAN | SUPPLY | POWER_UNIT) => {
                State::Rated(Severity::Warning)
            }
            (ASSERTION, 1, PROCESSOR | MEMORY | BOARD) => State::Rated(Severity::Critical),
            _ => state,
        };
        (words.to_owned(), state)
    }

    /// Returns the state and the descriptions for these asserted bits. `shows` is the mask of the bits that the sensor
    /// supports.
    pub(super) fn interpret(self, bits: u16, shows: u16) -> (State, Vec<String>) {
        let good = State::Rated(Severity::Good);
        let numbers = if self.reading == THRESHOLD { 0..LIMITS.len() as u8 } else { 0..15 };
        let (mut words, states): (Vec<_>, Vec<_>) =
            numbers.filter(|number| bits >> number & 1 == 1).map(|number| self.state(number)).unzip();
        if self.reading == THRESHOLD {
            // A reading that crosses a threshold also crosses the less severe ones.
            words.drain(..words.len().saturating_sub(1));
        }
        words.dedup();
        if words.is_empty() && self.states().is_empty() {
            return (State::Unrated, vec!["nothing reported".to_owned()]);
        }
        let presence = self.states().iter().position(|(words, _)| *words == "present");
        if words.is_empty() && presence.is_some_and(|bit| shows >> bit & 1 == 1) {
            // Its place may be empty.
            words.push("nothing reported".to_owned());
        }
        let weight = |state: &State| match state {
            State::Unrated => (0, None),
            State::Rated(Severity::Good) => (1, None),
            State::Rated(severity) => (3, Some(*severity)),
            _ => (2, None),
        };
        (states.into_iter().max_by_key(weight).unwrap_or(good), words)
    }

    const fn states(self) -> States {
        match self.reading {
            THRESHOLD => LIMITS,
            SPECIFIC => sensor_types::specific(self.subject).1,
            generic => sensor_types::generic(generic),
        }
    }
}
