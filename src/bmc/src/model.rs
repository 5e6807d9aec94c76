//! The protocol-independent model of a node. The Redfish and IPMI clients fill it in; health rules and output formats
//! live here.

mod events;
mod firmware;
mod inventory;
mod line;
mod parts;
#[cfg(test)]
mod tests;

use std::fmt;

use collective_types::bmc::output::NOT_READ;
pub(super) use events::{Event, Log, When};
pub(super) use firmware::{Firmware, FirmwareReport, Role, named};
pub(super) use inventory::{Fact, Inventory, Mac, Uuid};
pub(super) use line::{Line, Value};
pub(super) use parts::{Kind, Limits, Part, Quantity, SensorReport, State, unknown};

/// The severity of a state or an event. The number is the exit code of `health`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, derive_more::Display)]
pub(super) enum Severity {
    #[display("ok")]
    Good = 0,
    #[display("warning")]
    Warning = 1,
    #[display("critical")]
    Critical = 2,
}

impl Severity {
    /// Returns the suffix that marks a line with this severity.
    const fn mark(self) -> &'static str {
        match self {
            Self::Good => "",
            Self::Warning => " (warning)",
            Self::Critical => " (critical)",
        }
    }
}

/// A resource that the BMC lists, but that could not be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Unread {
    what: String,
    /// The error; `None` if the resource turned out not to exist.
    failure: Option<String>,
}

impl Unread {
    /// The BMC never provides the resource. This is reported, but does not change the exit code.
    pub(super) fn missing(what: impl Into<String>) -> Self {
        Self { what: what.into(), failure: None }
    }

    /// The read failed. The resource may show a fault, so the node is not reported as ok.
    pub(super) fn failed(what: impl Into<String>, why: impl fmt::Display) -> Self {
        Self { what: what.into(), failure: Some(why.to_string()) }
    }
}

impl fmt::Display for Unread {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.what)?;
        self.failure.as_ref().map_or(Ok(()), |why| write!(f, " ({why})"))
    }
}

/// Returns `not read: ...` with the first few, failures first; none if everything was read.
pub(super) fn not_read(unread: &[Unread]) -> Option<String> {
    const NAMED_MAX: usize = 3;
    let mut unread: Vec<_> = unread.iter().collect();
    unread.sort_by_key(|unread| unread.failure.is_none());
    unread.dedup();
    let named: Vec<_> = unread.iter().take(NAMED_MAX).map(ToString::to_string).collect();
    let more = unread.len() - named.len();
    let more = if more == 0 { String::new() } else { format!(" and {more} more") };
    (!named.is_empty()).then(|| format!("{NOT_READ}{}{more}", named.join(", ")))
}

/// Returns a text on one line, with single spaces between its words.
fn one_line(text: &str) -> String {
    let words = text.split(|letter: char| letter.is_whitespace() || letter == '\0').filter(|word| !word.is_empty());
    words.collect::<Vec<_>>().join(" ")
}

/// Returns a number with at most that many decimals.
fn rounded(value: f64, decimals: i32) -> f64 {
    let scale = 10_f64.powi(decimals);
    // Adding zero turns -0 into 0.
    if value.abs() < 1e12 { (value * scale).round() / scale + 0.0 } else { value }
}
