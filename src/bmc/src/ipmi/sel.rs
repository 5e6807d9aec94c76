//! Reads, decodes and clears the System Event Log (SEL; IPMI 2.0, sections 31 and 32), and corrects its timestamps.

use std::time::{Duration, Instant, SystemTime};

use super::list::{EVENTS, RESERVATIONS_MAX};
use super::message::{BMC_ADDRESS, Owner, RESERVATION_LOST, Request, STORAGE, Source, reason};
use super::sdr::{self, Sensor};
use super::sensor_types::{FIRMWARE_ERRORS, FIRMWARE_STEPS};
use super::session::Session;
use super::states::{Class, FIRMWARE, MEMORY, SPECIFIC, THRESHOLD};
use super::text;
use crate::CommandError;
use crate::model::{Event, Log, Severity, State, When};

const CLEAR: u8 = 0x47;
const CLOCK: u8 = 0x48;

// The first OEM record type, and the first OEM record type without a timestamp.
const OF_MANUFACTURER: u8 = 0xc0;
const WITHOUT_TIME: u8 = 0xe0;
/// The record type in which Linux logs a kernel panic.
const PANIC: u8 = 0xf0;

// The meanings of the second and third byte of an event's data.
const TRIGGER: u8 = 1;
const PRIVATE: u8 = 2;
const DETAIL: u8 = 3;

/// The timeout for reading sensor names. Without them, events show sensor numbers.
const NAMES_WITHIN: Duration = Duration::from_secs(20);

type Entry = [u8; 16];

/// Reads the event log.
pub(super) fn read_all(source: &mut impl Source) -> Result<Log, CommandError> {
    let records = EVENTS.read(source, None)?;
    if let Some(status) = records.refusal {
        return Err(CommandError::Refused(reason(status)));
    }
    let entries: Vec<Entry> = records.whole.iter().filter_map(|record| record.first_chunk().copied()).collect();
    if entries.is_empty() {
        return Ok(Log { events: Vec::new(), unread: records.unread });
    }
    // The events are worth having without the clock and the names.
    let clock = source.read([Request::new(STORAGE, CLOCK, &[])]).ok();
    let clock = clock.and_then(|[reply]| reply.good()?.first_chunk().copied()).map(u32::from_le_bytes);
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
    let sensors = sdr::read_all(source, Some(Instant::now() + NAMES_WITHIN)).unwrap_or_default().0;
    let stamps: Vec<_> = entries.iter().map(stamp).collect();
    let events = entries.iter().zip(times(&stamps, clock, now)).map(|(entry, when)| {
        let (text, severity) = describe(entry, &sensors);
        Event { when, severity, text }
    });
    Ok(Log { events: events.collect(), unread: records.unread })
}

/// Clears the event log.
pub(super) fn clear(session: &mut Session) -> Result<(), CommandError> {
    let mut tries = 0;
    loop {
        let [low, high] = EVENTS.reserve(session)?;
        let reply = session.ask(STORAGE, CLEAR, &[low, high, b'C', b'L', b'R', 0xaa])?;
        tries += 1;
        if reply.status != RESERVATION_LOST || tries == RESERVATIONS_MAX {
            return reply.accepted().map(drop);
        }
    }
}

/// Returns what the BMC's clock showed when it wrote an entry; zero if it has no time.
const fn stamp(entry: &Entry) -> u32 {
    let [_, _, kind, a, b, c, d, ..] = *entry;
    if kind < WITHOUT_TIME { u32::from_le_bytes([a, b, c, d]) } else { 0 }
}

/// Returns when entries with these stamps were written, if the BMC's clock shows `clock` at the time `now`.
fn times(stamps: &[u32], clock: Option<u32>, now: u64) -> Vec<When> {
    let mut times: Vec<_> = stamps.iter().map(|stamp| When::from_clock((*stamp).into())).collect();
    let Some(clock) = clock else { return times };
    let behind = now.cast_signed() - i64::from(clock);
    let pairs = times.iter_mut().zip(stamps).filter(|(when, _)| **when != When::Unknown);
    match When::from_clock(clock.into()) {
        // The BMC's clock shows local time, or is wrong. The correction is in whole minutes, so that an event has the
        // same time whenever it is read.
        When::At(_) => {
            let behind = (behind + 30).div_euclid(60) * 60;
            for (when, stamp) in pairs.filter(|(when, _)| when.time().is_some()) {
                // An entry that would be in the future was written before the clock went wrong. An hour is tolerated,
                // because daylight saving time may just have ended.
                let time = u64::from(*stamp).checked_add_signed(behind).filter(|time| *time <= now + 3_660);
                *when = time.map(When::from_clock).filter(|time| time.time().is_some()).unwrap_or(*when);
            }
        }
        // The clock was never set. The last entries, as far as their timestamps increase, were written after the BMC's
        // last start.
        When::SinceStart(_) => {
            let mut later = clock;
            for (when, stamp) in pairs.rev() {
                if *stamp > later {
                    break;
                }
                (*when, later) = (When::from_clock(u64::from(*stamp).saturating_add_signed(behind)), *stamp);
            }
        }
        When::Unknown => {}
    }
    times
}

/// Returns the description and severity of an entry.
pub(super) fn describe(entry: &Entry, sensors: &[Sensor]) -> (String, Severity) {
    let [_, _, kind, _, _, _, _, address, more, third, subject, number, how, data @ ..] = *entry;
    let private = |what: String, from: usize| (format!("{what}: {}", text::hex(&entry[from..])), Severity::Good);
    match kind {
        PANIC if is_text(&entry[5..]) => {
            return (format!("kernel panic: {}", text::letters(&entry[5..])), Severity::Critical);
        }
        WITHOUT_TIME.. => return private(format!("record of the manufacturer, kind {kind:#04x}"), 3),
        OF_MANUFACTURER.. => {
            let maker = u32::from_le_bytes([address, more, third, 0]);
            return private(format!("record of the manufacturer {maker}, kind {kind:#04x}"), 10);
        }
        _ => {}
    }
    let class = Class { subject, reading: how & 0x7f };
    let sensor = find(sensors, Owner::read(address, more), number, subject);
    let name = sensor.map_or_else(|| format!("{number:#04x}"), |sensor| name_among(sensor, sensors));
    let (words, state) =
        if class.reading == THRESHOLD { crossing(data[0] & 15, class) } else { class.state(data[0] & 15) };
    let details = details(class, data, sensor).map(|details| format!(", {details}")).unwrap_or_default();
    let (over, severity) = match state {
        _ if how & 0x80 != 0 => (", over", Severity::Good),
        State::Rated(severity) => ("", severity),
        _ => ("", Severity::Good),
    };
    (format!("{} {name}: {words}{details}{over}", class.subject_name()), severity)
}

/// Interprets the data of an event without the rest of its record. Returns `None` if the specification does not define
/// it.
///
/// The reading type is unknown. Data with a reading indicate a threshold event, and other data a sensor-specific one.
pub(crate) fn meaning(subject: u8, reading: Option<u8>, data: [u8; 3]) -> Option<(String, Severity)> {
    let has_reading = data[0] >> 4 == TRIGGER << 2 | TRIGGER;
    let class = Class { subject, reading: reading.unwrap_or(if has_reading { THRESHOLD } else { SPECIFIC }) };
    let number = data[0] & 15;
    let (words, state) = if class.reading == THRESHOLD { crossing(number, class) } else { class.state(number) };
    let severity = if let State::Rated(severity) = state { severity } else { Severity::Good };
    (words != format!("state {number}")).then_some((words, severity))
}

fn is_text(bytes: &[u8]) -> bool {
    let text = text::letters(bytes);
    !text.is_empty() && text.chars().all(|letter| letter.is_ascii_graphic() || letter.is_ascii_whitespace())
}

/// Returns the sensor that reported an event. The machine's firmware also reports in the name of the BMC's sensors.
fn find(sensors: &[Sensor], owner: Owner, number: u8, subject: u8) -> Option<&Sensor> {
    let of = |address: u8| {
        let key = (address, owner.unit, number, subject);
        sensors.iter().find(|it| (it.owner.address, it.owner.unit, it.number, it.class.subject) == key)
    };
    match of(owner.address) {
        None if owner.is_software() => of(BMC_ADDRESS),
        found => found,
    }
}

/// Returns the name of a sensor, followed by its location if a sensor elsewhere has the same name.
fn name_among(sensor: &Sensor, sensors: &[Sensor]) -> String {
    let is_shared = sensors.iter().any(|other| other.name == sensor.name && other.place != sensor.place);
    if is_shared { format!("{} ({})", sensor.name.trim(), sensor.place) } else { sensor.name.trim().to_owned() }
}

/// Describes a threshold event. Each threshold has two offsets: going low and going high.
fn crossing(number: u8, class: Class) -> (String, State) {
    if number >= 12 {
        return (format!("state {number}"), State::Unrated);
    }
    let (words, state) = class.state(number / 2);
    let (is_upper, is_rising) = (number >= 6, number % 2 == 1);
    if is_upper == is_rising { (words, state) } else { (format!("no longer {words}"), State::Unrated) }
}

/// Returns what the second and third byte of an event's data add.
fn details(class: Class, [uses, second, third]: [u8; 3], sensor: Option<&Sensor>) -> Option<String> {
    let (state, uses) = (uses & 15, (uses >> 6, uses >> 4 & 3));
    match (class.reading, class.subject, uses) {
        (THRESHOLD, _, (TRIGGER, _)) => {
            let scale = sensor?.scale.as_ref()?;
            let shown = |raw| Some(format!("{} {}", (scale.value(raw)? * 1e3).round() / 1e3 + 0.0, scale.unit));
            let limit = match shown(third) {
                Some(limit) if uses.1 == TRIGGER => format!(", limit {}", limit.trim()),
                _ => String::new(),
            };
            Some(format!("reading {}{limit}", shown(second)?.trim()))
        }
        (SPECIFIC, FIRMWARE, (DETAIL, _)) => {
            let words: &[&str] = if state == 0 { &FIRMWARE_ERRORS } else { &FIRMWARE_STEPS };
            let known = words.get(usize::from(second)).filter(|words| !words.is_empty());
            Some(known.map_or_else(|| format!("code {second:#04x}"), |words| (*words).to_owned()))
        }
        (SPECIFIC, MEMORY, (_, DETAIL)) => Some(format!("module {third}")),
        // These bytes often identify the module or slot in a vendor-specific table.
        (_, _, (PRIVATE | DETAIL, _) | (_, PRIVATE | DETAIL)) if [second, third] != [0xff; 2] => {
            Some(format!("data {second:#04x} {third:#04x}"))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: u32 = 1_800_000_000;

    fn at(seconds_ago: u32) -> When {
        When::from_clock((NOW - seconds_ago).into())
    }

    #[test]
    fn event_times_are_corrected_for_the_clock_offset() {
        let early = When::SinceStart(Duration::from_secs(40));
        let stamps = [40, NOW + 7_100, 0, 0xffff_ffff];
        assert_eq!(times(&stamps, Some(NOW + 7_199), NOW.into()), [early, at(100), When::Unknown, When::Unknown]);
        assert_eq!(times(&[NOW - 5], None, NOW.into()), [at(5)]);
        // The clock has fallen back by years since the first event.
        let clock = NOW - 600_000_000;
        assert_eq!(times(&[NOW - 900, clock - 7], Some(clock), NOW.into()), [at(900), at(7)]);
    }

    #[test]
    fn with_an_unset_clock_only_events_since_the_last_bmc_start_are_dated() {
        let earlier = When::SinceStart(Duration::from_secs(700));
        assert_eq!(times(&[700, 30, 0, 900], Some(1_000), NOW.into()), [earlier, at(970), When::Unknown, at(100)]);
    }

    #[test]
    fn all_kinds_of_sel_records_have_a_description() {
        let system = |rest: [u8; 6]| [&[1, 0, 2, 0, 0, 0, 0, 0x20, 0, 4][..], &rest].concat();
        for (entry, expected) in [
            (system([0x0c, 9, 0x6f, 0x31, 0xff, 3]), "memory 0x09: uncorrectable error, module 3 (critical)"),
            (system([0x08, 2, 0xef, 0x03, 0xff, 0xff]), "power supply 0x02: input lost, over"),
            (system([0x0f, 1, 0x6f, 0xc0, 1, 0xff]), "firmware 0x01: error, no memory installed (critical)"),
            (system([0x04, 5, 0x01, 0x52, 1, 2]), "fan 0x05: below the critical limit (critical)"),
            (system([0x04, 5, 0x01, 0x03, 1, 2]), "fan 0x05: no longer below the critical limit"),
            (system([0xc1, 7, 0x70, 0xa2, 1, 2]), "sensor 0x07: state 2, data 0x01 0x02"),
            (
                [&[1, 0, 0xc1, 0, 0, 0, 0, 0x57, 1, 0][..], &[0xab; 6]].concat(),
                "record of the manufacturer 343, kind 0xc1: abababababab",
            ),
            ([&[1, 0, 0xf0, 0x20, 0][..], b"Oops\0\0\0\0\0\0\0"].concat(), "kernel panic: Oops (critical)"),
        ] {
            let (text, severity) = describe(&entry.try_into().expect("16 bytes"), &[]);
            assert_eq!(Event { when: When::Unknown, severity, text }.line(), format!("no-time {expected}"));
        }
    }
}
