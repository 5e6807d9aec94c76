//! The entries of a log: their times and their words.

use std::time::SystemTime;

use serde_json::Value;

use super::document::{Document, Fields as _};
use super::part::severity;
use crate::bmc::model::{Event, Severity, When};

/// Reads entries in the order of their numbers. `zone` is how many seconds the controller's clock is ahead of UTC.
///
/// Machines with one controller may share a log. An event of a neighbour begins with its name.
pub(super) fn read(mut entries: Vec<Document<'_>>, zone: i64, neighbours: &[String]) -> Vec<Event> {
    let number = |entry: &Document<'_>| entry.number("/Id").map(|number| number as u64);
    // Some list 1000 before 999.
    if entries.iter().all(|entry| number(entry).is_some()) {
        entries.sort_by_cached_key(number);
    }
    let event = |entry: Document<'_>| {
        // An entry may be made long after its event, when the service copies it from another log.
        let times = ["/EventTimestamp", "/Created"].map(|place| entry.text(place).and_then(|text| seconds(text, zone)));
        let times = times.map(|seconds| When::from_clock(seconds.unwrap_or(0)));
        let when = times.into_iter().find(|when| *when != When::Unknown).unwrap_or(When::Unknown);
        let severity = severity(entry.text("/Severity").or(entry.text("/MessageSeverity")));
        let origin = entry.link("/Links/OriginOfCondition").and_then(|origin| origin.split('/').nth(4));
        let neighbour = origin.filter(|origin| neighbours.iter().any(|neighbour| neighbour == origin));
        let text = neighbour.map_or_else(|| text(&entry), |neighbour| format!("[{neighbour}] {}", text(&entry)));
        Event { when, severity: severity.unwrap_or(Severity::Good), text }
    };
    entries.into_iter().map(event).collect()
}

/// Returns how many seconds the clock of a log or a controller is ahead of UTC, if it says so.
pub(super) fn zone_of(clock: &Value) -> Option<i64> {
    let shown = clock.text("/DateTime").and_then(|time| time.get(TIME_BYTES..));
    clock.text("/DateTimeLocalOffset").and_then(offset).or_else(|| offset(shown?))
}

const TIME_BYTES: usize = "2026-01-02T03:04:05".len();

/// Returns the seconds since 1970 in UTC. A time without a zone is one of the controller's clock.
fn seconds(written: &str, zone: i64) -> Option<u64> {
    let spelled = with_month_name(written);
    let (time, rest) = spelled.as_deref().unwrap_or(written).split_at_checked(TIME_BYTES)?;
    let time = humantime::parse_rfc3339_weak(Some(time).filter(|time| time.is_ascii())?).ok()?;
    let local = time.duration_since(SystemTime::UNIX_EPOCH).ok()?.as_secs();
    // A clock that was not set counts from 0 in every zone.
    if When::from_clock(local).time().is_none() {
        return Some(local);
    }
    local.checked_add_signed(-offset(rest).unwrap_or(zone))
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

/// Returns whether a message is only a number, such as `0x07FFFF`.
fn is_number(message: &str) -> bool {
    let digits = message.trim_start_matches("0x");
    digits.chars().all(|digit| digit.is_ascii_hexdigit()) && message.contains(|digit: char| digit.is_ascii_digit())
}

/// Returns whether a message is only the name of a list of messages, such as `OpenBMC.0.1`.
fn is_registry(message: &str) -> bool {
    !message.contains(' ') && message.rsplit_once('.').is_some_and(|(_, end)| end.parse::<u8>().is_ok())
}

/// Returns whether an entry has a message that tells nothing, not even in numbers.
pub(super) fn is_mute(entry: &Value) -> bool {
    entry.text("/Message").is_some_and(is_registry)
}

/// Returns what happened: the message, or else what the other fields tell.
fn text(entry: &Value) -> String {
    let message = entry.text("/Message");
    if let Some(words) = message.filter(|message| !is_number(message) && !is_registry(message)) {
        return from_record(words).unwrap_or_else(|| words.to_owned());
    }
    let code = message.or(entry.text("/MessageId"));
    let kind = entry.text("/SensorType").filter(|kind| *kind != "OEM").or(entry.text("/OemSensorType"));
    let number = entry.number("/SensorNumber").map(|number| format!("sensor {number}"));
    let sensor: Vec<_> = kind.into_iter().chain(number.as_deref()).collect();
    let arguments = entry.texts("/MessageArgs").join(", ");
    let change = entry.text("/EntryCode").map(|code| match code {
        "Assert" => "asserted",
        "Deassert" => "deasserted",
        other => other,
    });
    let details: Vec<_> =
        change.into_iter().chain(code).chain(Some(&*arguments).filter(|all| !all.is_empty())).collect();
    let details =
        if details.is_empty() { entry.text("/Name").unwrap_or("event").to_owned() } else { details.join(", ") };
    if sensor.is_empty() { details } else { format!("{}: {details}", sensor.join(" ")) }
}

/// Shortens a message that lists all fields of an IPMI record, as in `Sensor_Type : Fan, Event_Type : ...`.
fn from_record(message: &str) -> Option<String> {
    let field = |name: &str| message.split(", ").find_map(|field| field.strip_prefix(name)?.strip_prefix(" : "));
    let field = |name| field(name).map(|value| value.trim_end_matches(','));
    let (kind, what, number) = (field("Sensor_Type")?, field("Event_Type")?, field("Sensor_Number")?);
    let sensor = field("Sensor_Name").map_or_else(|| format!("sensor {number}"), str::to_owned);
    let is_over = field("Event_Dir").is_some_and(|direction| direction.to_ascii_lowercase().starts_with("de"));
    // These tell which module or slot is meant. 255 stands for nothing.
    let data = ["Event_Data_2", "Event_Data_3"].map(|name| field(name).unwrap_or("255"));
    let data = if data == ["255"; 2] { String::new() } else { format!(", data {}", data.join(" ")) };
    Some(format!("{kind} {sensor}: {what}{}{data}", if is_over { ", deasserted" } else { "" }))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn line(entry: &Value) -> String {
        read(vec![Document { path: "", json: entry }], 3_600, &[])[0].line()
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
            ("0000-00-00T00:00:00Z", "no-time"),
            ("yesterday", "no-time"),
            ("2026-01-02T03:04:0é+99:99", "no-time"),
        ] {
            assert_eq!(line(&json!({ "Created": written })), format!("{shown} event"), "{written}");
        }
        let copied = json!({ "Created": "2026-05-05T00:00:00Z", "EventTimestamp": "2026-01-01T00:00:00Z" });
        assert_eq!(line(&copied), "2026-01-01T00:00:00Z event");
    }

    #[test]
    fn an_event_without_a_sentence_says_what_its_fields_know() {
        let record = "Event_Data_2 : 255, Sensor_Number : 9, Event_Dir : Deassertion event, Event_Type : Slow, Sensor_Type : Fan, ";
        for (entry, said) in [
            (json!({ "Message": "Dead", "SensorType": "Fan" }), "Dead"),
            (
                json!({ "Message": "0x01FFFF", "SensorType": "Fan", "SensorNumber": 3, "EntryCode": "Assert" }),
                "Fan sensor 3: asserted, 0x01FFFF",
            ),
            (json!({ "MessageId": "Acme.1.0.FanLost", "MessageArgs": ["Fan 2"] }), "Acme.1.0.FanLost, Fan 2"),
            (json!({ "Message": record }), "Fan sensor 9: Slow, deasserted"),
        ] {
            assert_eq!(text(&entry), said);
        }
    }
}
