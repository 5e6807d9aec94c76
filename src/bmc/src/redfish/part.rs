//! Converts one resource or array entry to a component: name, location, health, reading and thresholds.

use serde_json::Value;

use super::document::{Fields as _, id_of, link_of};
use crate::model::{Fact, Kind, Limits, Part, Severity, State};

/// Parses a health value such as `Warning`. Old firmware uses non-standard values.
pub(super) fn severity(word: Option<&str>) -> Option<Severity> {
    match word?.to_ascii_lowercase().as_str() {
        "ok" | "good" | "normal" | "informational" => Some(Severity::Good),
        "warning" | "degraded" | "caution" | "minor" => Some(Severity::Warning),
        "critical" | "error" | "failed" | "fatal" | "major" => Some(Severity::Critical),
        _ => None,
    }
}

/// Returns the health of a resource, including its subcomponents.
pub(super) fn rollup(json: &Value) -> Option<Severity> {
    let places = ["/Status/Health", "/Status/HealthRollup", "/Status/HealthRollUp"];
    places.into_iter().filter_map(|place| severity(json.text(place))).max()
}

/// Returns the fault conditions that a resource reports.
pub(super) fn conditions(json: &Value) -> Vec<(Severity, String)> {
    let reported = json.list("/Status/Conditions").iter().filter_map(|condition| {
        let text = condition.text("/Message").or(condition.text("/MessageId"))?;
        Some((severity(condition.text("/Severity"))?, text.to_owned()))
    });
    reported.filter(|(severity, _)| *severity > Severity::Good).collect()
}

/// Returns the name of something; none if it has none, or a placeholder.
pub(super) fn name(json: &Value) -> Option<&str> {
    let places = ["/DeviceLocator", "/Name", "/FanName"];
    places.into_iter().filter_map(|place| json.text(place)).find(|name| Fact::new(name).is_some())
}

/// Reads name, place and state. Without a name of its own, the part gets the one that is given.
pub(super) fn read(kind: Kind, json: &Value, unnamed: &str) -> Part {
    let mut health = severity(json.text("/Status/Health")).or_else(|| severity(json.text("/DetectorState")));
    let mut words = Vec::new();
    for (severity, text) in conditions(json) {
        health = health.max(Some(severity));
        words.push(text);
    }
    let reported = json.text("/Status/State");
    // Some BMCs predict a failure for an empty slot.
    if json.at("/FailurePredicted") == Some(&Value::Bool(true)) && reported != Some("Disabled") {
        health = health.max(Some(Severity::Warning));
        words.push("failure predicted".to_owned());
    }
    let is_bad = health > Some(Severity::Good);
    let vendor = ["/Oem/Hpe/PowerSupplyStatus/State", "/Oem/Hpe/DIMMStatus"].map(|place| json.text(place));
    let is_cause = |word: &&str| {
        !word.starts_with("Good") && !["Ok", "OK", "Unknown", "Other", "PresentSpare", "PresentUnused"].contains(word)
    };
    words.extend(vendor.into_iter().flatten().filter(|word| is_bad && is_cause(word)).map(in_words));
    let state = match health {
        // The slot is supposed to be populated, so the absence is a fault.
        Some(health) if is_bad && vendor.contains(&Some("ExpectedButMissing")) => State::Rated(health),
        _ => state(kind, reported, health),
    };
    if !matches!(state, State::Rated(_)) {
        words.clear();
    }
    let is_marked = is_bad && kind != Kind::Sensor && matches!(state, State::Absent | State::NotInUse);
    let mark = if is_marked { health } else { None };
    let serial = json.text("/SerialNumber").and_then(Fact::new);
    let part =
        Part { place: place(json), words, mark, serial, ..Part::new(kind, name(json).unwrap_or(unnamed), state) };
    match json.text("/LineInputStatus") {
        Some("LossOfInput") => with_bad_input(part, json, INPUT_LOST, Severity::Critical),
        Some("OutOfRange") => with_bad_input(part, json, "input out of range", Severity::Warning),
        _ => part,
    }
}

pub(super) const INPUT_LOST: &str = "input lost";

/// Records an input fault of a power supply that is expected to work. If the BMC reports it as healthy, this is a
/// warning.
pub(super) fn with_bad_input(mut supply: Part, json: &Value, words: &str, severity: Severity) -> Part {
    supply.state = match supply.state {
        State::Absent | State::NotInUse | State::Unreadable => return supply,
        State::Off if json.text("/Status/State") == Some("StandbyOffline") => return supply,
        State::Rated(reported) => State::Rated(reported.max(Severity::Warning)),
        State::Off | State::Unrated => State::Rated(severity),
    };
    if supply.words.is_empty() {
        supply.words.push(words.to_owned());
    }
    supply
}

fn state(kind: Kind, state: Option<&str>, health: Option<Severity>) -> State {
    let rated = health.map_or(State::Unrated, State::Rated);
    // Firmware disables a failed component, so its state must not hide the failure.
    let is_broken = health > Some(Severity::Good) && kind != Kind::Sensor;
    match state.unwrap_or_default() {
        "Absent" => State::Absent,
        "Disabled" if !is_broken || matches!(kind, Kind::Fan | Kind::Chassis) => State::NotInUse,
        "StandbySpare" if !is_broken => State::NotInUse,
        "StandbyOffline" | "UnavailableOffline" | "Offline" if !is_broken => State::Off,
        _ => rated,
    }
}

/// Returns the location of a component, as it is labelled on the machine.
fn place(json: &Value) -> Option<String> {
    let number = |place: &str| json.number(place).filter(|number| *number >= 0.0);
    let located = ["/PhysicalLocation", "/Location"].into_iter().find_map(|place| {
        let location = json.at(&format!("{place}/PartLocation"))?;
        let kind = location.text("/LocationType").unwrap_or("slot").to_ascii_lowercase();
        let counted = location.number("/LocationOrdinalValue").map(|number| format!("{kind} {number}"));
        match location.text("/ServiceLabel") {
            Some(label) if label.parse::<u16>().is_ok() => Some(format!("{kind} {label}")),
            // The label of a dead drive may have lost its numbers: `Port=Unknown:Bay=Unknown`.
            Some(label) if counted.is_some() && label.to_ascii_lowercase().contains("unknown") => counted,
            Some(label) => Some(label.to_owned()),
            None => counted,
        }
    });
    let bay = number("/Oem/Hpe/BayNumber").or_else(|| number("/Oem/Hp/BayNumber")).map(|bay| format!("bay {bay}"));
    bay.or(located).or_else(|| json.text("/Location").or(json.text("/Socket")).map(str::to_owned))
}

/// Reads a part that is a resource of its own. Its `Id` stands in for a missing name or location.
pub(super) fn read_member(kind: Kind, json: &Value) -> Part {
    let id = json.text("/Id").or_else(|| link_of(json).map(id_of)).unwrap_or("part");
    let has_digit = |text: &str| text.contains(|letter: char| letter.is_ascii_digit());
    let has_letter = id.contains(char::is_alphabetic);
    let noun = match kind {
        _ if has_letter => "",
        Kind::Supply => "Power supply ",
        Kind::Fan => "Fan ",
        Kind::Disk => "Drive ",
        Kind::Memory => "Memory ",
        Kind::Processor => "Processor ",
        Kind::Chassis | Kind::Sensor => "",
    };
    let mut part = read(kind, json, &format!("{noun}{id}"));
    // OpenBMC names every CPU and GPU `Processor`. Only the `Id` says which one it is.
    if matches!(kind, Kind::Processor | Kind::Memory) && !has_digit(&part.name) && has_letter && has_digit(id) {
        id.clone_into(&mut part.name);
    }
    part.place.get_or_insert_with(|| id.to_owned());
    part
}

/// Adds the first reading that there is, with its limits. The unit is the one that the sensor names, or else the usual
/// one.
pub(super) fn measured(part: Part, json: &Value, readings: &[&str], usual: &str) -> Part {
    let named = json.text("/ReadingUnits").or(json.text("/Units"));
    let implied = if usual.is_empty() { json.text("/ReadingType").unwrap_or_default() } else { usual };
    let unit = match named.unwrap_or(implied) {
        "Cel" | "C" | "Celsius" | "Temperature" => "degrees C",
        "Percent" | "Humidity" => "%",
        "{rev}/min" | "Rotational" => "RPM",
        "Volts" | "Voltage" => "V",
        "Amps" | "Current" => "A",
        "Watts" | "Power" => "W",
        "EnergyJoules" | "Joules" => "J",
        "kW.h" | "EnergykWh" => "kWh",
        "W.h" | "EnergyWh" => "Wh",
        "Frequency" => "Hz",
        "[ft_i]3/min" | "cft_i/min" => "CFM",
        other if named.is_some() => other,
        _ => usual,
    };
    let limit = |older: &str, newer: &str| {
        json.number(&format!("/{older}")).or_else(|| json.number(&format!("/Thresholds/{newer}/Reading")))
    };
    let limits = Limits {
        low_critical: limit("LowerThresholdCritical", "LowerCritical").or(limit("LowerThresholdFatal", "LowerFatal")),
        low_warning: limit("LowerThresholdNonCritical", "LowerCaution"),
        high_warning: limit("UpperThresholdNonCritical", "UpperCaution"),
        high_critical: limit("UpperThresholdCritical", "UpperCritical").or(limit("UpperThresholdFatal", "UpperFatal")),
    };
    let reading = readings.iter().find_map(|place| json.number(place));
    // HPE reports 0 for a temperature sensor without power.
    let reading = reading.filter(|reading| *reading != 0.0 || unit != "degrees C" || !json.is_made_by("hp"));
    // A voltage may be only good or bad, and a supply may have no meter. But this one should have a number, so its `OK`
    // says nothing.
    let lacks_reading = reading.is_none() && matches!(unit, "degrees C" | "RPM" | "%" | "Pa");
    let state = if lacks_reading && part.kind == Kind::Sensor && part.state == State::Rated(Severity::Good) {
        State::Unrated
    } else {
        part.state
    };
    Part { reading, unit: unit.to_owned(), limits, state, ..part }
}

/// Turns a name such as `ACPowerLost` into `AC power lost`.
pub(super) fn in_words(name: &str) -> String {
    let letters: Vec<_> = name.chars().collect();
    let mut words = String::new();
    for (at, letter) in letters.iter().enumerate() {
        let begins_word = letter.is_uppercase() && letters.get(at + 1).is_some_and(|next| next.is_lowercase());
        if begins_word && at > 0 {
            words.push(' ');
        }
        words.push(if begins_word { letter.to_ascii_lowercase() } else { *letter });
    }
    words
}
