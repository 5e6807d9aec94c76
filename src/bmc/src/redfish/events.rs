//! Converts `LogEntry` resources to events: ordering, timestamps, duplicates and repeat counts.

use std::time::SystemTime;

use serde_json::Value;

use super::document::{Document, Fields as _};
use super::family::System;
use super::sentence;
use crate::model::{Event, When};

/// Reads entries in the order of their numbers. `zone` is how many seconds the BMC's clock is ahead of UTC.
///
/// Machines with one BMC may share a log. An event of a neighbour begins with its name.
pub(super) fn read(mut entries: Vec<Document<'_>>, zone: i64, system: System<'_>) -> Vec<Event> {
    let is_worded = system.document.is_made_by("dell");
    let number = |entry: &Document<'_>| entry.number("/Id").map(|number| number as u64);
    // Some list 1000 before 999.
    if entries.iter().all(|entry| number(entry).is_some()) {
        entries.sort_by_cached_key(number);
    }
    // Lenovo lists many entries twice.
    entries.dedup_by(|one, other| one.at("/Id").is_some() && one.json == other.json);
    let event = |entry: Document<'_>| {
        let time = |place: &str| {
            let seconds = entry.at(place).and_then(Value::as_u64).filter(|seconds| u32::try_from(*seconds).is_ok());
            let seconds = seconds.or_else(|| self::seconds(entry.text(place)?, zone))?;
            Some(When::from_clock(seconds)).filter(|when| *when != When::Unknown)
        };
        // An entry may be made long after its event, when the service copies it from another log.
        let mut when = time("/EventTimestamp").or_else(|| time("/Created")).unwrap_or(When::Unknown);
        let (mut text, severity) = sentence::read(&entry, is_worded);
        // HPE records a repeated event by incrementing a count in its first entry.
        let own = if entry.at("/Oem/Hp").is_some() { "/Oem/Hp" } else { "/Oem/Hpe" };
        if let Some(count) = entry.number(&format!("{own}/Count")).filter(|count| *count > 1.0) {
            text = match time(&format!("{own}/Updated")) {
                Some(last) => format!("{text} ({count} times, first {})", std::mem::replace(&mut when, last)),
                None => format!("{text} ({count} times)"),
            };
        }
        if entry.at(&format!("{own}/Repaired")) == Some(&Value::Bool(true)) {
            text.push_str(" (repaired)");
        }
        let origin = entry.link("/Links/OriginOfCondition").and_then(|origin| origin.split('/').nth(4));
        if let Some(neighbour) =
            origin.filter(|origin| system.neighbours.iter().any(|neighbour| neighbour.id() == *origin))
        {
            text = format!("[{neighbour}] {text}");
        }
        Event { when, severity, text }
    };
    entries.into_iter().map(event).collect()
}

/// Returns how many seconds the clock of a log or a BMC is ahead of UTC, if it says so.
pub(super) fn zone_of(clock: &Value) -> Option<i64> {
    let shown = clock.text("/DateTime").and_then(|time| time.get(TIME_BYTES..));
    clock.text("/DateTimeLocalOffset").and_then(offset).or_else(|| offset(shown?))
}

const TIME_BYTES: usize = "2026-01-02T03:04:05".len();

/// Returns the seconds since 1970 in UTC. A time without a zone is one of the BMC's clock.
fn seconds(written: &str, zone: i64) -> Option<u64> {
    let spelled = with_month_name(written).or_else(|| with_seconds(written));
    let (time, rest) = spelled.as_deref().unwrap_or(written).split_at_checked(TIME_BYTES)?;
    let time = humantime::parse_rfc3339_weak(Some(time).filter(|time| time.is_ascii())?).ok()?;
    let local = time.duration_since(SystemTime::UNIX_EPOCH).ok()?.as_secs();
    // A clock that was not set counts from 0: in UTC, or else in its own zone.
    if When::from_clock(local).time().is_none() {
        return Some(offset(rest).and_then(|ahead| local.checked_sub(ahead.try_into().ok()?)).unwrap_or(local));
    }
    local.checked_add_signed(-offset(rest).unwrap_or(zone))
}

/// Adds the seconds to a time that has none, such as `2026-01-02T03:04+01:00`.
fn with_seconds(written: &str) -> Option<String> {
    let (time, rest) = written.split_at_checked(TIME_BYTES - ":05".len())?;
    (!rest.starts_with(':')).then(|| format!("{time}:00{rest}"))
}

/// Writes `2026 Jan 2 03:04:05 CET` and `Fri Jan 2 03:04:05 2026` as the standard does, without the zone.
fn with_month_name(written: &str) -> Option<String> {
    const MONTHS: [&str; 12] = ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];
    let words = || written.split_whitespace();
    let digits = |counts: &[usize]| words().find(|word| counts.contains(&word.len()) && word.parse::<u16>().is_ok());
    let month = MONTHS.iter().position(|month| words().any(|word| word == *month))? + 1;
    let (year, day, time) = (digits(&[4])?, digits(&[1, 2])?, words().find(|word| word.contains(':'))?);
    let zone = if words().any(|word| matches!(word, "UTC" | "GMT")) { "Z" } else { "" };
    Some(format!("{year}-{month:02}-{day:0>2}T{time}{zone}"))
}

/// Reads the end of a time, such as `Z`, `.5+01:00` or `-0600`, in seconds.
fn offset(text: &str) -> Option<i64> {
    let Some((before, distance)) = text.split_once(['+', '-']) else {
        return (text.ends_with('Z') || text.ends_with("UTC")).then_some(0);
    };
    let (hours, minutes) = distance.split_once(':').or_else(|| distance.split_at_checked(2))?;
    let minutes = if minutes.is_empty() { 0 } else { minutes.parse::<u8>().ok()? };
    let seconds = i64::from(hours.parse::<u8>().ok().filter(|hours| *hours < 24)?) * 3_600 + i64::from(minutes) * 60;
    Some(if text.strip_prefix(before)?.starts_with('-') { -seconds } else { seconds })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn line(entry: &Value) -> String {
        let system = System::among(Document { path: "", json: &Value::Null }, &[]);
        read(vec![Document { path: "", json: entry }], 3_600, system)[0].line()
    }

    #[test]
    fn an_entry_that_is_listed_twice_is_one_event() {
        let entries = ["7", "8", "7"].map(|id| json!({ "Id": id, "Message": "Drive failed" }));
        let system = System::among(Document { path: "", json: &Value::Null }, &[]);
        assert_eq!(read(entries.iter().map(|json| Document { path: "", json }).collect(), 0, system).len(), 2);
    }

    #[test]
    fn times_are_shown_as_utc() {
        for (written, shown) in [
            ("2026-01-02T03:04:05Z", "2026-01-02T03:04:05Z"),
            ("2026-01-02T03:04:05.123+01:30", "2026-01-02T01:34:05Z"),
            ("2026-01-02T03:04:05-05:00", "2026-01-02T08:04:05Z"),
            ("2026-01-02T03:04:05-0600", "2026-01-02T09:04:05Z"),
            ("2026-01-02 03:04:05 ", "2026-01-02T02:04:05Z"),
            ("2026 Jan  2 03:04:05 CET", "2026-01-02T02:04:05Z"),
            ("Fri Jan 2 03:04:05 2026 UTC", "2026-01-02T03:04:05Z"),
            ("1970-01-01T00:01:00+08:00", "start+60s"),
            ("1970-01-01T08:00:30+08:00", "start+30s"),
            ("2026-01-02T03:04+02:00", "2026-01-02T01:04:00Z"),
            ("0000-00-00T00:00:00Z", "no-time"),
            ("yesterday", "no-time"),
            ("2026-01-02T03:04:0é+99:99", "no-time"),
        ] {
            assert_eq!(line(&json!({ "Created": written })), format!("{shown} event"), "{written}");
        }
        assert_eq!(line(&json!({ "Created": 1_767_225_600 })), "2026-01-01T00:00:00Z event");
        let copied = json!({ "Created": "2026-05-05T00:00:00Z", "EventTimestamp": "2026-01-01T00:00:00Z" });
        assert_eq!(line(&copied), "2026-01-01T00:00:00Z event");
    }
}
