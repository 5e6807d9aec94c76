//! Reads the output of the hardware actions as the types that `bmc` prints.
//!
//! On request, the built-in actions follow each line with its value in JSON. Custom actions print only text, which
//! `text.rs` understands. A line in another format yields no value.

mod text;

use std::time::SystemTime;

use collective_nodes::schema::bmc_password::SHARED_ACCOUNT;
use collective_types::bmc::network::NetworkReport;
use collective_types::bmc::output::{
    ALREADY_ON, BiosSetting, FirmwareImage, HealthDetails, InventoryItem, NOT_READ, PowerOutcome, Sensor,
};
use collective_types::bmc::{Comparison, RECORD_SEPARATOR};
use serde::de::DeserializeOwned;

pub use self::text::power_transition;
use crate::ActionResult;

/// The action whose lines are [`Entry::sensor`].
pub const SENSORS_ACTION: &str = "sensors";
/// The action whose lines are [`Entry::inventory_item`].
pub const INVENTORY_ACTION: &str = "inventory";
/// The action whose lines are [`Entry::firmware`]. Administrators use the name `firmware` for their own updates.
pub const FIRMWARE_VERSIONS_ACTION: &str = "firmware-versions";
/// The action whose lines are [`Entry::bios_setting`].
pub const BIOS_SETTINGS_ACTION: &str = "bios-settings";

/// A line of standard output, with the JSON that follows it.
#[derive(Clone, Copy)]
pub struct Entry<'a> {
    /// The line, without its end.
    pub line: &'a str,
    json: Option<&'a str>,
}

/// The output of the action `health`.
pub struct Health<'a> {
    /// The health of the node.
    pub verdict: Verdict,
    /// The rest of the line; empty if there is none.
    pub cause: &'a str,
    /// The evidence, in which each sensor has its protocol; none from a custom action.
    pub details: Option<HealthDetails>,
}

/// The health of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// No sensor has a fault.
    Ok,
    /// A component needs attention.
    Warning,
    /// A component has a fault.
    Critical,
    /// The BMC reports too little.
    Unknown,
}

impl Verdict {
    /// Returns the word that begins the line.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Warning => "warning",
            Self::Critical => "critical",
            Self::Unknown => "unknown",
        }
    }
}

impl<'a> Entry<'a> {
    /// Creates the entry of a line without a value.
    pub const fn of_line(line: &'a str) -> Self {
        Self { line, json: None }
    }

    /// Returns what the BMC did not return, if the line names that.
    pub fn unread(self) -> Option<&'a str> {
        if self.json.is_some() { None } else { self.line.strip_prefix(NOT_READ) }
    }

    /// Reads a line of `power`.
    pub fn power(self) -> Option<PowerOutcome> {
        PowerOutcome::ALL.into_iter().find(|outcome| outcome.word() == self.line)
    }

    /// Reads a line of `sensors`.
    pub fn sensor(self) -> Option<Sensor> {
        self.value().or_else(|| text::sensor(self.line))
    }

    /// Reads the line of `health`.
    pub fn health(self) -> Option<Health<'a>> {
        let (verdict, cause) = text::verdict(self.line)?;
        let mut details: Option<HealthDetails> = self.value();
        if let Some(HealthDetails { faults, protocol, .. }) = &mut details {
            faults.iter_mut().for_each(|sensor| sensor.protocol = Some(*protocol));
        }
        Some(Health { verdict, cause, details })
    }

    /// Reads a line of `firmware-versions`.
    pub fn firmware(self) -> Option<FirmwareImage> {
        self.value().or_else(|| text::firmware(self.line))
    }

    /// Returns the name and the text of a line such as `model: R760`.
    pub fn name_and_text(self) -> Option<(&'a str, &'a str)> {
        text::name_and_text(self.line)
    }

    /// Reads a line of `inventory`; none for an item that only a custom action knows.
    pub fn inventory_item(self) -> Option<InventoryItem> {
        self.value().or_else(|| text::inventory_item(self.line))
    }

    /// Reads a line of `bios-settings`. Its text alone is ambiguous, so it needs its value.
    pub fn bios_setting(self) -> Option<BiosSetting> {
        self.value()
    }

    /// Reads the line of `bmcnetwork-show`.
    pub fn network(self) -> Option<NetworkReport> {
        self.value()
    }

    /// Returns the attribute name and the value in a line of `bios-settings` that was asked for assignments.
    pub fn bios_assignment(self) -> Option<(&'a str, &'a str)> {
        text::assignment(self.line)
    }

    /// Returns the time of a line of `eventlog`; none if the BMC has recorded none.
    pub fn event_time(self) -> Option<SystemTime> {
        text::event_time(self.line)
    }

    /// Returns the value; none if there is none, or if the masking of a secret has broken it.
    fn value<T: DeserializeOwned>(self) -> Option<T> {
        serde_json::from_str(self.json?).ok()
    }
}

/// Returns the lines of standard output with their values.
pub fn entries(result: &ActionResult) -> impl Iterator<Item = Entry<'_>> {
    let mut entries: Vec<Entry<'_>> = Vec::new();
    for line in result.lines(false) {
        match (line.strip_prefix(RECORD_SEPARATOR), entries.last_mut()) {
            (None, _) => entries.push(Entry::of_line(line)),
            // Truncated output may have lost the line of a value.
            (Some(json), Some(last)) if last.json.is_none() => last.json = Some(json),
            (Some(_), _) => {}
        }
    }
    entries.into_iter()
}

/// Returns the outcome of `power`, if that is its whole output. Rules that protect a node decide by this.
pub fn power_outcome(result: &ActionResult) -> Option<PowerOutcome> {
    let mut entries = entries(result);
    let outcome = entries.next()?.power()?;
    entries.next().is_none().then_some(outcome)
}

/// Returns whether `power status` seems to report on or off, also in the words of another tool. It is only for display.
pub fn apparent_power_state(result: &ActionResult) -> Option<PowerOutcome> {
    text::apparent_power_state(entries(result).next()?.line)
}

/// Removes the notice that `power on` has found its node on, and returns whether there was one.
pub fn take_already_on(result: &mut ActionResult) -> bool {
    let Some(notice) = result.output.iter().position(|line| line == ALREADY_ON) else { return false };
    result.output.remove(notice);
    result.stderr.retain(|line| *line != notice);
    result.stderr.iter_mut().for_each(|line| *line -= usize::from(*line > notice));
    true
}

/// Returns the value that ends the output of a comparison of firmware or BIOS settings.
pub fn comparison(result: &ActionResult) -> Option<Comparison> {
    serde_json::from_str(result.lines(false).last()?.strip_prefix(RECORD_SEPARATOR)?).ok()
}

/// Returns the node through which the password of a shared BMC account must be changed, if that is why a change failed.
pub fn owner_of_shared_account(result: &ActionResult) -> Option<&str> {
    result.lines(true).find_map(|line| line.strip_prefix(SHARED_ACCOUNT))
}

/// Removes the lines of standard output for which `keep` is false, and their values.
pub fn keep_entries(result: &mut ActionResult, keep: impl FnMut(Entry<'_>) -> bool) {
    let mut verdicts = entries(result).map(keep).collect::<Vec<_>>().into_iter();
    let mut is_kept = false;
    keep_lines(result, |line| {
        if !line.starts_with(RECORD_SEPARATOR) {
            is_kept = verdicts.next() == Some(true);
        }
        is_kept
    });
}

/// Removes the values, and keeps the text.
pub fn remove_values(result: &mut ActionResult) {
    keep_lines(result, |line| !line.starts_with(RECORD_SEPARATOR));
}

/// Keeps those lines of the standard output for which `keep` is true, and all of standard error.
fn keep_lines(result: &mut ActionResult, mut keep: impl FnMut(&str) -> bool) {
    let (lines, stderr) = (std::mem::take(&mut result.output), std::mem::take(&mut result.stderr));
    // An element of a packed result has many lines.
    let lines =
        lines.iter().enumerate().flat_map(|(at, lines)| lines.split('\n').map(move |line| (at, line.to_owned())));
    for (at, line) in lines {
        if stderr.contains(&at) {
            result.stderr.push(result.output.len());
        } else if !keep(&line) {
            continue;
        }
        result.output.push(line);
    }
}

#[cfg(test)]
mod tests {
    use collective_types::name::NodeName;

    use super::*;

    fn printed(lines: &[&str]) -> ActionResult {
        let output = lines.iter().map(|&line| line.to_owned()).collect();
        ActionResult { output, ..ActionResult::new(NodeName::new("n1").expect("a name"), None) }
    }

    #[test]
    fn only_the_exact_word_is_the_outcome_of_a_power_command() {
        for outcome in PowerOutcome::ALL {
            assert_eq!(power_outcome(&printed(&[outcome.word()])), Some(outcome));
        }
        for lines in [&["Chassis Power is OFF"][..], &["off", "on"]] {
            assert_eq!(power_outcome(&printed(lines)), None, "{lines:?}");
            assert_eq!(apparent_power_state(&printed(lines)), Some(PowerOutcome::Off), "{lines:?}");
        }
        assert_eq!(apparent_power_state(&printed(&["on->reset"])), None);
    }

    #[test]
    fn an_event_has_a_time_only_if_its_line_begins_with_one() {
        let time = Entry::of_line("1970-01-01T00:01:00Z warning Fan 3 failed").event_time();
        assert_eq!(time, Some(SystemTime::UNIX_EPOCH + std::time::Duration::from_secs(60)));
        for line in ["", "Fan 3 failed at 1970-01-01T00:01:00Z", "1970-01-01 Fan 3 failed"] {
            assert_eq!(Entry::of_line(line).event_time(), None, "{line}");
        }
    }

    #[test]
    fn the_notice_of_a_node_that_was_on_leaves_the_other_lines_in_their_streams() {
        let mut result = ActionResult { stderr: vec![0, 2], ..printed(&[ALREADY_ON, "on", "slow"]) };
        assert!(take_already_on(&mut result));
        assert_eq!(result, ActionResult { stderr: vec![1], ..printed(&["on", "slow"]) });
        assert!(!take_already_on(&mut result));
    }
}
