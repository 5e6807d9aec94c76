//! The event log.

use std::time::{Duration, SystemTime};

use serde_json::{Value, json};

use super::service::{Resource, link_of};
use super::{Machine, target};
use crate::bmc::BmcError;
use crate::bmc::model::{Event, Log, Severity, When};
use crate::proto::time::WallTime;

/// The names of event logs, the best first. Controllers have other logs, too: of logins, or of their own program.
const NAMES: [&str; 6] = ["sel", "iml", "eventlog", "event", "log1", "log"];

/// Returns the log of the machine's events: of the system, or else of its controller.
fn log(machine: &mut Machine<'_>) -> Result<Resource, BmcError> {
    let mut logs = Vec::new();
    for owner in std::iter::once(machine.system()?).chain(machine.managers()?) {
        for member in machine.service.members_at(&owner, "/LogServices")? {
            logs.extend(link_of(&member).map(|path| machine.service.find(path)).transpose()?.flatten());
        }
    }
    let place = |log: &Resource| {
        let id = log.path.trim_end_matches('/').rsplit('/').next().unwrap_or_default().to_ascii_lowercase();
        NAMES.iter().position(|name| *name == id).unwrap_or(NAMES.len())
    };
    let best = logs.into_iter().min_by_key(|log| (log.text("/LogEntryType") != Some("SEL"), place(log)));
    best.ok_or_else(|| BmcError::Refused("the controller has no event log".to_owned()))
}

/// Reads all events, the oldest first.
pub(super) fn read_all(machine: &mut Machine<'_>) -> Result<Log, BmcError> {
    let log = log(machine)?;
    let mut events = Vec::new();
    for entry in machine.service.members_at(&log, "/Entries")? {
        events.extend(machine.service.resolve(entry)?.map(|entry| event(&entry)));
    }
    let mut log = Log { events, unread: Vec::new() };
    log.sort();
    Ok(log)
}

/// Returns when an event happened. Services write `2026-01-02T03:04:05Z`, or the local time with its distance from that.
fn time(entry: &Value) -> WallTime {
    let written = entry["Created"].as_str().or(entry["EventTimestamp"].as_str()).unwrap_or_default();
    let (day, distance) = written.split_at_checked("2026-01-02T03:04:05".len()).unwrap_or_default();
    let time = humantime::parse_rfc3339_weak(day).unwrap_or(SystemTime::UNIX_EPOCH);
    let since = time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    let sign = distance.find(['+', '-']);
    let clock = sign.and_then(|at| distance[at + 1..].split_once(':'));
    let minutes = clock
        .and_then(|(hours, minutes)| Some(hours.parse::<u8>().ok()? as u64 * 60 + minutes.parse::<u8>().ok()? as u64));
    let distance_from_utc = Duration::from_secs(minutes.unwrap_or(0) * 60);
    let is_east = sign.is_some_and(|at| distance[at..].starts_with('+'));
    let since = if is_east { since.saturating_sub(distance_from_utc) } else { since + distance_from_utc };
    WallTime(u64::try_from(since.as_millis()).unwrap_or(0))
}

fn event(entry: &Value) -> Event {
    let text = ["Message", "MessageId", "Name"].into_iter().find_map(|field| entry[field].as_str()).unwrap_or("event");
    let severity = match entry["Severity"].as_str() {
        Some("Warning") => Severity::Warning,
        Some("Critical") => Severity::Critical,
        _ => Severity::Good,
    };
    Event { when: When::from_clock(time(entry).0 / 1_000), severity, text: text.to_owned() }
}

pub(super) fn clear(machine: &mut Machine<'_>) -> Result<(), BmcError> {
    let log = log(machine)?;
    machine.service.post(&target(&log, "LogService.ClearLog"), &json!({}))?.done()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::time::time_text;

    #[test]
    fn times_are_shown_as_utc() {
        for (written, shown) in [
            ("2026-01-02T03:04:05Z", "2026-01-02T03:04:05Z"),
            ("2026-01-02T03:04:05.123+01:30", "2026-01-02T01:34:05Z"),
            ("2026-01-02T03:04:05-05:00", "2026-01-02T08:04:05Z"),
            ("2026-01-02T03:04:05", "2026-01-02T03:04:05Z"),
            ("yesterday", "1970-01-01T00:00:00Z"),
            ("2026-01-02T03:04:0é+99:99", "1970-01-01T00:00:00Z"),
        ] {
            assert_eq!(time_text(time(&json!({ "Created": written }))), shown, "{written}");
        }
    }
}
