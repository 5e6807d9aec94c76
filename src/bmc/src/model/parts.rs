//! Components and sensors with their readings, thresholds and health, and the output of `sensors` and `health`.

use std::collections::BTreeMap;

use collective_types::bmc::output::{HealthDetails, Protocol, Sensor, SensorState};

use super::line::number;
use super::{Fact, Line, Severity, Unread, Value, not_read, one_line, rounded};
use crate::{Answer, lines, printable};

/// The exit code of `health` if the BMC reports no health.
const UNKNOWN: u8 = 3;

/// The kind of a component.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Supply,
    Fan,
    Disk,
    Memory,
    Processor,
    /// The machine as a whole, an enclosure or a board.
    Chassis,
    Sensor,
}

/// The physical quantity of a reading.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Quantity {
    Temperature,
    FanSpeed,
    Voltage,
    Current,
    Power,
    Energy,
    Other,
}

/// The state of a component.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum State {
    /// The BMC reports the component's health.
    Rated(Severity),
    /// The BMC reports no health, so a reading is compared with its thresholds.
    Unrated,
    /// The slot is empty.
    Absent,
    /// The component has no power, as when the machine is off.
    Off,
    /// The component is disabled, or a spare.
    NotInUse,
    /// The BMC lists it, but does not answer questions about it.
    Unreadable,
}

/// The thresholds of a sensor, in the unit of its reading.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Limits {
    pub(crate) low_critical: Option<f64>,
    pub(crate) low_warning: Option<f64>,
    pub(crate) high_warning: Option<f64>,
    pub(crate) high_critical: Option<f64>,
}

impl Limits {
    /// Rates a reading against the thresholds. Firmware reports an unset upper threshold as 0 or less.
    fn rate(self, reading: f64) -> Severity {
        let beyond = |low: Option<f64>, high: Option<f64>| {
            low.is_some_and(|low| reading < low) || high.is_some_and(|high| high > 0.0 && reading > high)
        };
        if beyond(self.low_critical.filter(|low| *low != 0.0), self.high_critical) {
            Severity::Critical
        } else if beyond(self.low_warning.filter(|low| *low != 0.0), self.high_warning) {
            Severity::Warning
        } else {
            Severity::Good
        }
    }
}

/// A sensor, or a part that has a state.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Part {
    pub(crate) kind: Kind,
    pub(crate) name: String,
    /// Where it is, such as `bay 3`. It is shown if another part has the same name.
    pub(crate) place: Option<String>,
    pub(crate) reading: Option<f64>,
    /// Such as `degrees C`; empty if there is none.
    pub(crate) unit: String,
    pub(crate) limits: Limits,
    pub(crate) state: State,
    /// Its state in words, such as `present` and `input lost`. Beside a reading they are shown only if it is unhealthy.
    pub(crate) words: Vec<String>,
    /// The thresholds that the BMC reports as crossed, by their names in IPMI, such as `upper critical`.
    pub(crate) crossed: Vec<&'static str>,
    /// The severity that the BMC reports for an absent or unused component. It may be stale, so it is only a hint.
    pub(crate) mark: Option<Severity>,
    /// Its serial number, which identifies a part that the BMC lists in several places.
    pub(crate) serial: Option<Fact>,
}

impl Part {
    /// Creates a part of which nothing else is known.
    pub(crate) fn new(kind: Kind, name: &str, state: State) -> Self {
        let (unit, limits, words) = Default::default();
        Self {
            kind,
            name: one_line(name),
            place: None,
            reading: None,
            unit,
            limits,
            state,
            words,
            crossed: Vec::new(),
            mark: None,
            serial: None,
        }
    }

    /// Returns what the part measures.
    pub(crate) fn quantity(&self) -> Quantity {
        match self.unit.as_str() {
            "degrees C" | "degrees F" | "degrees K" => Quantity::Temperature,
            "V" => Quantity::Voltage,
            "A" => Quantity::Current,
            "W" => Quantity::Power,
            "J" | "Wh" | "kWh" => Quantity::Energy,
            "RPM" => Quantity::FanSpeed,
            _ if self.kind == Kind::Fan => Quantity::FanSpeed,
            _ => Quantity::Other,
        }
    }

    /// Returns the reading, to three decimals. What is off or not in use has none, whatever number the BMC gives.
    pub(crate) fn value(&self) -> Option<f64> {
        let is_working = matches!(self.state, State::Rated(_) | State::Unrated);
        self.reading.filter(|reading| is_working && reading.is_finite()).map(|reading| rounded(reading, 3))
    }

    /// Returns the health; `None` if it is unknown. An absent, unpowered or unused component has not failed.
    pub(crate) fn severity(&self) -> Option<Severity> {
        match self.state {
            State::Rated(severity) => Some(severity),
            State::Unrated => self.value().map(|value| self.limits.rate(value)),
            State::Absent | State::Off | State::NotInUse | State::Unreadable => None,
        }
    }

    /// Returns the line for it, such as `Inlet: 45 degrees C (warning)`.
    pub(crate) fn line(&self) -> String {
        let mark = self.severity().map_or("", Severity::mark);
        match self.summary() {
            Some(summary) => format!("{}: {summary}{mark}", self.name),
            None => format!("{}{mark}", self.name),
        }
    }

    /// Returns the line with its typed value.
    pub(crate) fn item(&self) -> Line {
        Line::Item { text: self.line(), value: Value::Sensor(self.to_sensor()) }
    }

    fn to_sensor(&self) -> Sensor {
        let reading = self.value();
        let detail = self.detail();
        let state = match (self.severity(), self.state) {
            (Some(Severity::Critical), _) => Some(SensorState::Critical),
            (Some(Severity::Warning), _) => Some(SensorState::Warning),
            // A state such as `present` does not imply health.
            _ if detail.is_some() => None,
            (Some(Severity::Good), _) | (None, State::Rated(_)) => Some(SensorState::Ok),
            (None, State::Unrated | State::Unreadable) => Some(SensorState::Unavailable),
            (None, State::Absent) => Some(SensorState::Absent),
            (None, State::Off) => Some(SensorState::Off),
            (None, State::NotInUse) => Some(SensorState::Unused),
        };

        let has_unit = reading.is_some() && !self.unit.trim().is_empty();
        let mark = self.severity().map_or("", Severity::mark);
        let cell = match (reading, self.summary()) {
            (Some(reading), _) => reading.to_string(),
            (None, Some(summary)) => format!("{summary}{mark}"),
            (None, None) => self.severity().map(|severity| severity.to_string()).unwrap_or_default(),
        };
        Sensor {
            name: printable(&self.name),
            value: reading.and_then(number),
            unit: has_unit.then(|| printable(&one_line(&self.unit))),
            state,
            detail: detail.as_deref().map(printable),
            crossed: self.crossed.iter().map(|&threshold| threshold.to_owned()).collect(),
            protocol: None,
            cell: printable(&cell),
        }
    }

    /// Returns the words that are shown. Beside a reading, they matter only if the part is unhealthy.
    fn detail(&self) -> Option<String> {
        let is_shown = self.value().is_none() || self.severity() > Some(Severity::Good);
        let words: Vec<_> = self.words.iter().map(|words| one_line(words)).collect();
        (is_shown && !words.is_empty()).then(|| words.join(", "))
    }

    /// Returns the reading and the words, or else the state; none if the mark says it all.
    fn summary(&self) -> Option<String> {
        let reading = self.value().map(|value| one_line(&format!("{value} {}", self.unit)));
        let details: Vec<_> = reading.into_iter().chain(self.detail()).collect();
        let summary = match self.state {
            _ if !details.is_empty() => &details.join(", "),
            State::Rated(Severity::Good) => "ok",
            State::Rated(_) => return None,
            State::Unrated | State::Unreadable => "no reading",
            State::Absent => "absent",
            State::Off => "off",
            State::NotInUse => "not in use",
        };
        Some(summary.to_owned())
    }
}

/// The components that were read, and those that could not be.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct SensorReport {
    /// The components in the BMC's order. Absent ones are included, so that the numbering of the others is stable.
    pub(crate) parts: Vec<Part>,
    pub(crate) unread: Vec<Unread>,
    /// Whether the BMC reports a bad rollup for a node that is powered off. It may date from before.
    pub(crate) is_bad_while_off: bool,
}

impl SensorReport {
    /// Returns the parts to show, with unique names. An empty slot is shown only if its state has a description.
    pub(crate) fn shown(&self) -> Vec<Part> {
        let mut parts = self.named();
        parts.retain(|part| part.state != State::Absent || !part.words.is_empty());
        parts
    }

    /// Returns all parts, with unique names.
    ///
    /// Parts that share a name get their location as a suffix, or a number if that is still ambiguous.
    pub(crate) fn named(&self) -> Vec<Part> {
        let mut places = BTreeMap::<_, Vec<_>>::new();
        for part in &self.parts {
            places.entry(&part.name).or_default().push(&part.place);
        }
        places.retain(|_, places| places.iter().any(|place| Some(place) != places.first()));
        let mut counts = BTreeMap::new();
        let mut parts = self.parts.clone();
        for part in &mut parts {
            if places.contains_key(&part.name)
                && let Some(place) = &part.place
            {
                part.name = format!("{} ({})", part.name, one_line(place));
            }
            let count = counts.entry(part.name.clone()).or_insert(0_usize);
            *count += 1;
            if *count > 1 {
                part.name = format!("{} ({count})", part.name);
            }
        }
        parts
    }

    /// Returns a line for each part, and one for what could not be read.
    pub(crate) fn lines(&self) -> Vec<Line> {
        self.shown().iter().map(Part::item).chain(not_read(&self.unread).map(Line::Unread)).collect()
    }

    /// Returns the typed value of the health: the parts with a fault, in the BMC's order, and what could not be read.
    pub(crate) fn health_details(&self, protocol: Protocol) -> HealthDetails {
        let parts = self.shown();
        let faulty = parts.iter().filter(|part| part.severity() > Some(Severity::Good));
        let faults: Vec<_> = faulty.map(Part::to_sensor).collect();
        HealthDetails { faults, gaps: not_read(&self.gaps(&parts)).as_deref().map(printable), protocol }
    }

    /// Returns the resources and those of the `parts` that could not be read.
    fn gaps(&self, parts: &[Part]) -> Vec<Unread> {
        let unreadable = parts.iter().filter(|part| part.state == State::Unreadable);
        self.unread.iter().cloned().chain(unreadable.map(|part| Unread::missing(&part.name))).collect()
    }

    /// Returns the worst state, with the parts that cause it, the worst first, and what could not be read.
    pub(crate) fn health(&self) -> Answer {
        let mut parts = self.shown();
        let unread = self.gaps(&parts);
        let gaps = not_read(&unread);
        let has_failed = unread.iter().any(|unread| unread.failure.is_some());
        let worst = parts.iter().filter_map(Part::severity).max();
        let Some(worst) = worst.filter(|worst| *worst > Severity::Good || !has_failed) else {
            let nothing = if parts.is_empty() { "the BMC has no sensors" } else { "no sensor has a reading" };
            return unknown(gaps.as_deref().unwrap_or(nothing));
        };
        parts.retain(|part| part.severity() > Some(Severity::Good));
        parts.sort_by_key(|part| std::cmp::Reverse(part.severity()));
        let causes: Vec<_> = parts.iter().map(Part::line).collect();
        let causes = if causes.is_empty() { String::new() } else { format!(": {}", causes.join(", ")) };
        let gaps = gaps.map(|gaps| format!("; {gaps}")).unwrap_or_default();
        let power = if self.is_bad_while_off { "; the node is powered off" } else { "" };
        (lines([format!("{worst}{causes}{power}{gaps}")]), worst as u8)
    }
}

/// Returns the output of `health` for a node whose health is unknown.
pub(crate) fn unknown(why: &str) -> Answer {
    (lines([format!("unknown: {why}")]), UNKNOWN)
}
