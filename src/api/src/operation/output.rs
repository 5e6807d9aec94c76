//! Reads the output of the hardware actions.
//!
//! On request, the built-in actions follow each line with its value in JSON. A line without one, from a custom action
//! or a manager of 0.5, is parsed instead. A line in another format yields no value.

use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Number;

use crate::ActionResult;

/// The prefix of the line in which `bmc` lists the resources that it could not read.
pub const NOT_READ: &str = "not read: ";

/// The second argument with which the built-in actions print values.
pub const TYPED: &str = "typed";
/// The prefix of a line that contains a typed value.
pub const VALUE_MARK: char = '\u{1e}';

/// The protocol with which a value was read.
#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Protocol {
    /// IPMI over LAN.
    Ipmi,
    /// Redfish.
    Redfish,
}

/// A line of standard output, with the JSON that follows it.
#[derive(Clone, Copy)]
pub struct Entry<'a> {
    /// The line, without its end.
    pub line: &'a str,
    json: Option<&'a str>,
}

impl<'a> Entry<'a> {
    /// Returns the value; none if there is none, or if the masking of a secret has broken it.
    pub fn value<T: DeserializeOwned>(self) -> Option<T> {
        serde_json::from_str(self.json?).ok()
    }

    /// Returns what the BMC did not return, if the line names that.
    pub fn unread(self) -> Option<&'a str> {
        if self.json.is_some() { None } else { self.line.strip_prefix(NOT_READ) }
    }
}

/// Returns the lines of standard output with their values.
pub fn entries(result: &ActionResult) -> impl Iterator<Item = Entry<'_>> {
    let mut entries: Vec<Entry<'_>> = Vec::new();
    for line in result.lines(false) {
        match (line.strip_prefix(VALUE_MARK), entries.last_mut()) {
            (None, _) => entries.push(Entry { line, json: None }),
            // Truncated output may have lost the line of a value.
            (Some(json), Some(last)) if last.json.is_none() => last.json = Some(json),
            (Some(_), _) => {}
        }
    }
    entries.into_iter()
}

/// Splits a line from the mark at its end, such as ` (warning)`, if it has one of these.
pub fn split_mark<'a>(line: &'a str, marks: &[&'static str]) -> (&'a str, Option<&'static str>) {
    if let Some((bare, last)) = line.strip_suffix(')').and_then(|line| line.rsplit_once(" ("))
        && let Some(mark) = marks.iter().find(|mark| **mark == last)
    {
        return (bare, Some(*mark));
    }
    (line, None)
}

/// Parses a finite number. An integer stays an integer.
pub fn number(text: &str) -> Option<Number> {
    match text.parse::<i64>() {
        Ok(integer) => Some(integer.into()),
        Err(_) => Number::from_f64(text.parse().ok()?),
    }
}
