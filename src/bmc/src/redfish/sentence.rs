//! Builds the message and severity of a `LogEntry`, also for entries that hold only raw IPMI event data.

use serde_json::Value;

use super::document::{Fields as _, plain};
use super::part;
use crate::ipmi;
use crate::model::Severity;

/// Redfish's names for the IPMI sensor types, ordered by type code from 1.
#[rustfmt::skip]
const SUBJECTS: [&str; 0x2c] = [
    "Temperature", "Voltage", "Current", "Fan", "Physical Chassis Security", "Platform Security Violation Attempt",
    "Processor", "Power Supply / Converter", "PowerUnit", "CoolingDevice", "Other Units-based Sensor", "Memory",
    "Drive Slot/Bay", "POST Memory Resize", "System Firmware Progress", "Event Logging Disabled", "Watchdog 1",
    "System Event", "Critical Interrupt", "Button/Switch", "Module/Board", "Microcontroller/Coprocessor", "Add-in Card",
    "Chassis", "ChipSet", "Other FRU", "Cable/Interconnect", "Terminator", "SystemBoot/Restart", "Boot Error",
    "BaseOSBoot/InstallationStatus", "OS Stop/Shutdown", "Slot/Connector", "System ACPI PowerState", "Watchdog",
    "Platform Alert", "Entity Presence", "Monitor ASIC/IC", "LAN", "Management Subsystem Health", "Battery",
    "Session Audit", "Version Change", "FRUState",
];

/// Returns what happened, and its severity.
///
/// `is_worded` means that the log's messages name the component and describe the change. Other logs name only a state,
/// even when it ends.
pub(super) fn read(entry: &Value, is_worded: bool) -> (String, Severity) {
    let reported = part::severity(entry.text("/Severity").or(entry.text("/MessageSeverity"))).unwrap_or(Severity::Good);
    let is_over = entry.text("/EntryCode") == Some("Deassert");
    let Some(message) = entry.text("/Message").filter(|message| !is_number(message) && !is_registry(message)) else {
        return match meaning(entry) {
            Some((words, _)) if is_over => (from_fields(entry, Some(&format!("{words}, over"))), Severity::Good),
            Some((words, severity)) => (from_fields(entry, Some(&words)), reported.max(severity)),
            None => (from_fields(entry, None), reported),
        };
    };
    if let Some((text, is_recovery)) = from_record(message) {
        return (text, if is_recovery { Severity::Good } else { reported });
    }
    if is_worded {
        return (message.to_owned(), reported);
    }
    // A message without any number does not say which fan or supply is meant.
    let is_vague = !message.contains(|letter: char| letter.is_ascii_digit());
    let sensor = sensor_name(entry).filter(|name| !message.contains(name)).map(str::to_owned);
    let has_number = entry.number("/SensorNumber").is_some_and(|number| number != 255.0);
    let sensor = if sensor.is_none() && is_vague && has_number { sensor_of(entry) } else { sensor };
    let text = sensor.map_or_else(|| message.to_owned(), |sensor| format!("{message} ({sensor})"));
    if is_over && !plain(message).contains("deassert") {
        // With a bad severity, only the text distinguishes the end of a good state from the end of a fault.
        let is_loss = ["removed", "absent"].iter().any(|word| plain(message).contains(word));
        return if is_loss {
            (format!("{text}, deasserted"), reported)
        } else {
            (format!("{text}, over"), Severity::Good)
        };
    }
    (text, reported)
}

/// Returns whether a message is only a number, such as `0x07FFFF`.
fn is_number(message: &str) -> bool {
    let digits = message.trim_start_matches("0x");
    digits.chars().all(|digit| digit.is_ascii_hexdigit()) && message.contains(|digit: char| digit.is_ascii_digit())
}

/// Returns whether a message is only the name of a message registry, such as `OpenBMC.0.1`.
fn is_registry(message: &str) -> bool {
    !message.contains(' ') && message.rsplit_once('.').is_some_and(|(_, end)| end.parse::<u8>().is_ok())
}

/// Returns whether an entry's message has no information, not even numeric codes.
pub(super) fn has_no_message(entry: &Value) -> bool {
    entry.text("/Message").is_some_and(is_registry)
}

fn sensor_name(entry: &Value) -> Option<&str> {
    entry.text("/Oem/Supermicro/RawEventData/SensorName").filter(|name| *name != "OEM")
}

/// Returns the sensor that an entry is about, such as `Fan sensor 3`.
fn sensor_of(entry: &Value) -> Option<String> {
    let kind = entry.text("/SensorType").filter(|kind| *kind != "OEM").or(entry.text("/OemSensorType"));
    let number = entry.number("/SensorNumber").map(|number| format!("sensor {number}"));
    let words: Vec<_> = kind.into_iter().chain(sensor_name(entry).or(number.as_deref())).collect();
    (!words.is_empty()).then(|| words.join(" "))
}

/// Returns what the three bytes of an IPMI event mean, such as `0x07FFFF`. A fourth before them has the kind of
/// reading.
fn meaning(entry: &Value) -> Option<(String, Severity)> {
    // Other codes belong to other kinds of readings.
    if !matches!(entry.text("/EntryCode"), Some("Assert" | "Deassert")) {
        return None;
    }
    let kind = plain(entry.text("/SensorType")?);
    let subject = (1..).zip(SUBJECTS).find(|(_, name)| plain(name) == kind)?.0;
    let digits = ["/Message", "/MessageId"].into_iter().find_map(|place| entry.text(place)?.strip_prefix("0x"))?;
    if !matches!(digits.len(), 6 | 8) {
        return None;
    }
    let [reading, data @ ..] = u32::from_str_radix(digits, 16).ok()?.to_be_bytes();
    ipmi::meaning(subject, (digits.len() == 8).then_some(reading & 0x7f), data)
}

/// Describes an entry without a message from its fields.
fn from_fields(entry: &Value, meaning: Option<&str>) -> String {
    let sensor = sensor_of(entry);
    let code =
        entry.text("/Message").or(entry.text("/MessageId")).filter(|code| sensor.is_none() || !is_registry(code));
    let arguments = entry.texts("/MessageArgs").join(", ");
    let change = meaning.or(entry.text("/EntryCode").map(|code| match code {
        "Assert" => "asserted",
        "Deassert" => "deasserted",
        other => other,
    }));
    let details: Vec<_> =
        change.into_iter().chain(code).chain(Some(&*arguments).filter(|all| !all.is_empty())).collect();
    let details =
        if details.is_empty() { entry.text("/Name").unwrap_or("event").to_owned() } else { details.join(", ") };
    sensor.map_or_else(|| details.clone(), |sensor| format!("{sensor}: {details}"))
}

/// Shortens a message that lists all fields of an IPMI record, as in `Sensor_Type : Fan, Event_Type : ...`. Also
/// returns whether it reports the end of a fault.
fn from_record(message: &str) -> Option<(String, bool)> {
    let field = |name: &str| message.split(", ").find_map(|field| field.strip_prefix(name)?.strip_prefix(" : "));
    let field = |name| field(name).map(|value| value.trim_end_matches(','));
    let (kind, what, number) = (field("Sensor_Type")?, field("Event_Type")?, field("Sensor_Number")?);
    let sensor = field("Sensor_Name").map_or_else(|| format!("sensor {number}"), str::to_owned);
    let is_over = field("Event_Dir").is_some_and(|direction| direction.to_ascii_lowercase().starts_with("de"));
    // These fields identify the module or slot. 255 means unspecified.
    let data = ["Event_Data_2", "Event_Data_3"].map(|name| field(name).unwrap_or("255"));
    let data = if data == ["255"; 2] { String::new() } else { format!(", data {}", data.join(" ")) };
    let text = format!("{kind} {sensor}: {what}{}{data}", if is_over { ", deasserted" } else { "" });
    Some((text, is_over && !is_good_state(what)))
}

/// Returns whether an event type names a state whose end is a loss, such as `Drive Presence`.
fn is_good_state(name: &str) -> bool {
    let name = plain(name);
    let is_negated = name.contains("not") || name.contains("nonredundant");
    !is_negated
        && ["presence", "present", "inserted", "fullyredundant", "powergood"].iter().any(|word| name.contains(word))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_event_without_a_message_is_described_from_its_fields() {
        let record = "Event_Data_2 : 255, Sensor_Number : 9, Event_Dir : Deassertion event, Event_Type : Slow, \
            Sensor_Type : Fan, ";
        for (entry, reported) in [
            (json!({ "Message": "Dead", "SensorType": "Fan" }), "Dead"),
            (
                json!({ "Message": "0x01FFFF", "SensorType": "Fan", "SensorNumber": 3, "EntryCode": "Assert" }),
                "Fan sensor 3: asserted, 0x01FFFF",
            ),
            (json!({ "MessageId": "Acme.1.0.FanLost", "MessageArgs": ["Fan 2"] }), "Acme.1.0.FanLost, Fan 2"),
            (json!({ "Message": record }), "Fan sensor 9: Slow, deasserted"),
        ] {
            assert_eq!(read(&entry, false).0, reported);
        }
    }

    #[test]
    fn a_deasserted_record_is_a_fault_only_if_a_good_state_ends() {
        for (state, severity) in [("Fan Absent", Severity::Good), ("Drive Presence", Severity::Critical)] {
            let record =
                format!("Sensor_Number : 9, Event_Dir : Deassertion event, Event_Type : {state}, Sensor_Type : OEM");
            assert_eq!(read(&json!({ "Message": record, "Severity": "Critical" }), false).1, severity, "{state}");
        }
    }

    #[test]
    fn event_codes_are_described_and_a_cleared_fault_is_not_a_fault() {
        let entry = |kind: &str, message: &str, code: &str, severity: &str| {
            json!({
                "SensorType": kind,
                "SensorNumber": 4,
                "Message": message,
                "EntryCode": code,
                "Severity": severity,
            })
        };
        let (good, bad) = (Severity::Good, Severity::Critical);
        for (entry, is_worded, text, severity) in [
            (entry("Memory", "0xA10001", "Assert", "OK"), false, "Memory sensor 4: uncorrectable error, 0xA10001", bad),
            (
                entry("Fan", "0x520102", "Deassert", "OK"),
                false,
                "Fan sensor 4: below the critical limit, over, 0x520102",
                good,
            ),
            (entry("Fan", "Too slow", "Assert", "Critical"), false, "Too slow (Fan sensor 4)", bad),
            (entry("Fan", "Too slow", "Deassert", "Critical"), false, "Too slow (Fan sensor 4), over", good),
            (entry("Fan", "The fan is gone", "Deassert", "Critical"), true, "The fan is gone", bad),
        ] {
            assert_eq!(read(&entry, is_worded), (text.to_owned(), severity));
        }
    }
}
