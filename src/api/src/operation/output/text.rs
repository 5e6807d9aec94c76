//! Parses the documented line formats of the hardware actions. Custom actions print only those.

use std::time::SystemTime;

use collective_types::bmc::output::{
    FirmwareImage, ImageState, InventoryItem, NOT_READ, PowerOutcome, Processors, Sensor, SensorState,
};
use serde_json::Number;

use super::Verdict;

/// Splits a line of `power` such as `on->reset` into the previous state and the result.
pub fn power_transition(line: &str) -> Option<(&str, &str)> {
    line.split_once("->")
}

/// Reads a line such as `Chassis Power is on`.
pub(super) fn apparent_power_state(line: &str) -> Option<PowerOutcome> {
    let last_word = line.split_whitespace().last()?;
    [PowerOutcome::On, PowerOutcome::Off].into_iter().find(|state| last_word.eq_ignore_ascii_case(state.word()))
}

/// Splits a line such as `warning: Fan 3: 1200 RPM` into the verdict and its cause.
pub(super) fn verdict(line: &str) -> Option<(Verdict, &str)> {
    let (word, cause) = line.split_once([':', ';']).unwrap_or((line, ""));
    let verdicts = [Verdict::Ok, Verdict::Warning, Verdict::Critical, Verdict::Unknown];
    Some((verdicts.into_iter().find(|verdict| verdict.word() == word)?, cause.trim()))
}

/// Reads the time that begins a line of `eventlog`.
pub(super) fn event_time(line: &str) -> Option<SystemTime> {
    humantime::parse_rfc3339_weak(line.split(' ').next()?).ok()
}

/// Splits a line such as `BootMode=Uefi`.
pub(super) fn assignment(line: &str) -> Option<(&str, &str)> {
    line.split_once('=')
}

/// Reads a line such as `PSU 1: 0 W, input lost (critical)`.
pub(super) fn sensor(line: &str) -> Option<Sensor> {
    if line.starts_with(NOT_READ) {
        return None;
    }
    let (bare, fault) = match (line.strip_suffix(" (warning)"), line.strip_suffix(" (critical)")) {
        (Some(bare), _) => (bare, Some(SensorState::Warning)),
        (_, Some(bare)) => (bare, Some(SensorState::Critical)),
        (None, None) => (line, None),
    };

    // A name may contain the separator, so the first one that a number follows counts.
    for (at, separator) in bare.match_indices(": ") {
        let value_text = bare[at + separator.len()..].trim();
        let (measured, words) = value_text.split_once(", ").unwrap_or((value_text, ""));
        let (digits, unit) = measured.split_once(' ').unwrap_or((measured, ""));
        if let Some(value) = number(digits) {
            let sensor = without_reading(&bare[..at], fault.or(Some(SensorState::Ok)), words, digits);
            return Some(Sensor { value: Some(value), unit: unless_empty(unit), ..sensor });
        }
    }

    // Without a separator, only the mark of a fault shows that the line is about a sensor.
    let Some((name, words)) = bare.rsplit_once(": ") else {
        let cell = if fault? == SensorState::Warning { "warning" } else { "critical" };
        return Some(without_reading(bare, fault, "", cell));
    };
    let (state, detail) = match words.trim() {
        words if fault.is_some() => (fault, words),
        "ok" => (Some(SensorState::Ok), ""),
        "no reading" => (Some(SensorState::Unavailable), ""),
        "absent" => (Some(SensorState::Absent), ""),
        "off" => (Some(SensorState::Off), ""),
        "not in use" => (Some(SensorState::Unused), ""),
        words => (None, words),
    };
    Some(without_reading(name, state, detail, &line[bare.len() - words.len()..]))
}

fn without_reading(name: &str, state: Option<SensorState>, detail: &str, cell: &str) -> Sensor {
    let name = name.trim().to_owned();
    Sensor { name, state, detail: unless_empty(detail), cell: cell.to_owned(), ..Sensor::default() }
}

/// Reads a line such as `BIOS: 2.3 (backup)`; none if it has no version.
pub(super) fn firmware(line: &str) -> Option<FirmwareImage> {
    if line.starts_with(NOT_READ) {
        return None;
    }
    // The last state has no mark, so it fits any line.
    let mut states = [ImageState::Backup, ImageState::Pending, ImageState::Downloaded, ImageState::Active].into_iter();
    let (bare, state) = states.find_map(|state| Some((line.strip_suffix(state.mark())?, state)))?;
    let (component, version) = bare.rsplit_once(": ")?;
    Some(FirmwareImage { component: component.to_owned(), version: version.trim().to_owned(), state, protocol: None })
}

/// Splits a line such as `model: R760`.
pub(super) fn name_and_text(line: &str) -> Option<(&str, &str)> {
    let (name, text) = line.split_once(": ")?;
    (!line.starts_with(NOT_READ) && !text.trim().is_empty()).then(|| (name, text.trim()))
}

/// Reads a line of the inventory; none if its name is unknown, or its text does not fit.
pub(super) fn inventory_item(line: &str) -> Option<InventoryItem> {
    let (name, text) = name_and_text(line)?;
    Some(match name {
        "manufacturer" => InventoryItem::Manufacturer(text.to_owned()),
        "model" => InventoryItem::Model(text.to_owned()),
        "part number" => InventoryItem::PartNumber(text.to_owned()),
        "serial" => InventoryItem::Serial(text.to_owned()),
        "uuid" => InventoryItem::Uuid(text.to_owned()),
        "bmc" => InventoryItem::Bmc(text.to_owned()),
        "bios" => InventoryItem::Bios(text.to_owned()),
        "processors" => InventoryItem::Processors(processors(text)?),
        "accelerators" => InventoryItem::Accelerators(processors(text)?),
        "memory" => InventoryItem::MemoryGib(number(text.strip_suffix(" GiB")?)?),
        "mac" => InventoryItem::Mac(text.to_owned()),
        _ => return None,
    })
}

/// Parses a list such as `2 x Z80, 1 x 6502`. A count stands alone if the model is unknown.
fn processors(list: &str) -> Option<Vec<Processors>> {
    let mut found: Vec<Processors> = Vec::new();
    for part in list.split(", ") {
        let (count, model) = part.split_once(" x ").map_or((part, None), |(count, model)| (count, Some(model)));
        if let Ok(count) = count.parse() {
            found.push(Processors { count, model: model.map(str::to_owned) });
        } else {
            // The comma was part of the model.
            found.last_mut()?.model.as_mut()?.extend([", ", part]);
        }
    }
    Some(found)
}

/// Parses a finite number. An integer stays an integer.
fn number(text: &str) -> Option<Number> {
    match text.parse::<i64>() {
        Ok(integer) => Some(integer.into()),
        Err(_) => Number::from_f64(text.parse().ok()?),
    }
}

fn unless_empty(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| text.to_owned())
}
