//! Parses the output of the action `sensors`.

use collective_api::ActionResult;
use serde::Serialize;
use serde_json::Number;

use super::{NOT_READ, number, split_mark};

pub(crate) const ACTION: &str = "sensors";

/// What a line such as `PSU 1: 0 W, input lost (critical)` says.
pub(crate) struct Reading<'a> {
    pub(crate) name: &'a str,
    /// The number, or else the state in words, with its mark.
    pub(crate) value: &'a str,
    /// The unit of a number; none for a state in words.
    pub(crate) unit: Option<&'a str>,
    /// The words after the number, or instead of it.
    words: &'a str,
    /// `warning` or `critical`, if the line is marked so.
    pub(crate) mark: Option<&'static str>,
}

impl<'a> Reading<'a> {
    /// Reads a line; none if it is about no sensor.
    pub(crate) fn of(line: &'a str) -> Option<Self> {
        if line.starts_with(NOT_READ) {
            return None;
        }
        let (bare, mark) = split_mark(line, &["warning", "critical"]);
        // A name may contain the separator, so the first one that a number follows counts.
        for (at, separator) in bare.match_indices(": ") {
            let said = bare[at + separator.len()..].trim();
            let (measured, words) = said.split_once(", ").unwrap_or((said, ""));
            let (value, unit) = measured.split_once(' ').unwrap_or((measured, ""));
            if number(value).is_some() {
                return Some(Self { name: &bare[..at], value, unit: Some(unit), words, mark });
            }
        }
        match bare.rsplit_once(": ") {
            Some((name, words)) => {
                let value = &line[bare.len() - words.len()..];
                Some(Self { name, value, unit: None, words: words.trim(), mark })
            }
            None => Some(Self { name: bare, value: mark?, unit: None, words: "", mark }),
        }
    }
}

/// A sensor as `-o json` prints it.
#[derive(Serialize)]
pub(crate) struct Sensor<'a> {
    name: &'a str,
    value: Option<Number>,
    unit: Option<&'a str>,
    /// None if the line has only words that do not tell whether the sensor is well.
    state: Option<&'static str>,
    detail: Option<&'a str>,
}

impl<'a> From<Reading<'a>> for Sensor<'a> {
    fn from(Reading { name, value, unit, words, mark }: Reading<'a>) -> Self {
        let (state, detail) = match words {
            _ if mark.is_some() => (mark, words),
            _ if unit.is_some() => (Some("ok"), words),
            "ok" => (Some("ok"), ""),
            "no reading" => (Some("unavailable"), ""),
            "absent" => (Some("absent"), ""),
            "off" => (Some("off"), ""),
            "not in use" => (Some("unused"), ""),
            _ => (None, words),
        };
        Self {
            name: name.trim(),
            value: unit.and_then(|_| number(value)),
            unit: unit.filter(|unit| !unit.is_empty()),
            state,
            detail: (!detail.is_empty()).then_some(detail),
        }
    }
}

pub(crate) fn readings(result: &ActionResult) -> impl Iterator<Item = Reading<'_>> {
    result.lines(false).filter_map(Reading::of)
}
