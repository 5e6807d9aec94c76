//! Sensors and the event log of a controller.

use super::session::Session;
use crate::bmc::BmcError;
use crate::bmc::model::{Event, Kind, Log, Part, Picture, Severity, State, When};

const STORAGE: u8 = 0x0a;
const SENSOR: u8 = 0x04;

/// How many records are read. Controllers have some hundreds, and a faulty one may send them in a circle.
const RECORDS_MAX: usize = 4_000;
/// How many bytes of a record are read at once. Small buffers are common.
const PART_BYTES: usize = 16;
/// The ID that ends a list.
const LAST: [u8; 2] = [0xff, 0xff];

/// Reads all sensors that measure something.
pub(super) fn read_all(session: &mut Session) -> Result<Picture, BmcError> {
    let mut sensors = Vec::new();
    let mut id = [0, 0];
    for _ in 0..RECORDS_MAX {
        let (next, record) = record(session, id)?;
        sensors.extend(read(session, &record)?);
        if next == LAST {
            break;
        }
        id = next;
    }
    Ok(Picture { parts: sensors, unread: Vec::new() })
}

/// Reads a record of the sensors' descriptions, and the ID of the next one.
fn record(session: &mut Session, id: [u8; 2]) -> Result<([u8; 2], Vec<u8>), BmcError> {
    let reservation = session.call(STORAGE, 0x22, &[])?;
    let &[low, high, ..] = &reservation[..] else { return Err(BmcError::cut_short()) };
    let mut read = |at: usize, bytes: usize| {
        let answer = session.call(STORAGE, 0x23, &[low, high, id[0], id[1], at as u8, bytes as u8])?;
        answer.split_first_chunk().map(|(next, part)| (*next, part.to_vec())).ok_or_else(BmcError::cut_short)
    };
    let (next, mut record) = read(0, 5)?;
    let length = usize::from(*record.get(4).ok_or_else(BmcError::cut_short)?) + 5;
    while record.len() < length {
        let (_, part) = read(record.len(), PART_BYTES.min(length - record.len()))?;
        if part.is_empty() {
            return Err(BmcError::cut_short());
        }
        record.extend(part);
    }
    Ok((next, record))
}

/// Reads the sensor that a record describes; none if it measures nothing.
fn read(session: &mut Session, record: &[u8]) -> Result<Option<Part>, BmcError> {
    const FULL: u8 = 1;
    let (Some(&FULL), Some(name)) = (record.get(3), record.get(48..)) else { return Ok(None) };
    let reading = match session.call(SENSOR, 0x2d, &[record[7]]) {
        Ok(reading) => reading,
        // A sensor of a part that is not there.
        Err(BmcError::Refused(_)) => return Ok(None),
        Err(error) => return Err(error),
    };
    let (Some(&raw), Some(&flags)) = (reading.first(), reading.get(1)) else { return Err(BmcError::cut_short()) };
    let signed = |value: u8, high: u8, bits: u32| {
        let value = i32::from(value) | i32::from(high & 0xc0) << 2;
        f64::from(value << (32 - bits) >> (32 - bits))
    };
    let (factor, offset) = (signed(record[24], record[25], 10), signed(record[26], record[27], 10));
    let (result, exponent) = (signed(record[29] >> 4, 0, 4), signed(record[29] & 15, 0, 4));
    let raw = if record[20] >> 6 == 2 { f64::from(raw.cast_signed()) } else { f64::from(raw) };
    let value = (factor * raw + offset * 10_f64.powf(exponent)) * 10_f64.powf(result);
    // Lower and upper thresholds: non-critical, critical, non-recoverable.
    let state = match reading.get(2).copied().unwrap_or_default() {
        crossed if crossed & 0b11_0110 != 0 => Severity::Critical,
        crossed if crossed & 0b00_1001 != 0 => Severity::Warning,
        _ => Severity::Good,
    };
    let has_reading = flags & 0x20 == 0;
    let state = if has_reading { State::Rated(state) } else { State::Unrated };
    let part = Part::new(Kind::Sensor, &String::from_utf8_lossy(name), state);
    Ok(Some(Part { reading: has_reading.then_some(value), unit: unit(record[21]).to_owned(), ..part }))
}

const fn unit(number: u8) -> &'static str {
    match number {
        1 => "degrees C",
        2 => "degrees F",
        4 => "V",
        5 => "A",
        6 => "W",
        17 => "CFM",
        18 => "RPM",
        19 => "Hz",
        _ => "",
    }
}

/// Reads the event log, a line for each event.
pub(super) fn events(session: &mut Session) -> Result<Log, BmcError> {
    let mut events = Vec::new();
    let mut id = [0, 0];
    for _ in 0..RECORDS_MAX {
        let answer = match session.call(STORAGE, 0x43, &[0, 0, id[0], id[1], 0, 0xff]) {
            Ok(answer) => answer,
            // There is no first record.
            Err(BmcError::Refused(_)) if events.is_empty() => break,
            Err(error) => return Err(error),
        };
        let (next, entry) = answer.split_first_chunk().ok_or_else(BmcError::cut_short)?;
        events.push(event(entry).ok_or_else(BmcError::cut_short)?);
        if *next == LAST || *next == id {
            break;
        }
        id = *next;
    }
    Ok(Log { events, unread: Vec::new() })
}

fn event(entry: &[u8]) -> Option<Event> {
    const SYSTEM_EVENT: u8 = 2;
    let time = u32::from_le_bytes(entry.get(3..7)?.try_into().ok()?);
    let event = |text| Some(Event { when: When::from_clock(time.into()), severity: Severity::Good, text });
    if entry.get(2) != Some(&SYSTEM_EVENT) {
        return event("record of the manufacturer".to_owned());
    }
    let (kind, number, how, data) = (entry.get(10)?, entry.get(11)?, entry.get(12)?, entry.get(13..16)?);
    let over = if how & 0x80 == 0 { "" } else { ", over" };
    let what = match (how & 0x7f, data[0] & 15) {
        (1, at) => ["below", "above"][usize::from(at >= 6)].to_owned() + " a threshold",
        (_, state) => format!("state {state}"),
    };
    event(format!("{} {number:#04x}: {what}{over}", sensor_kind(*kind)))
}

const fn sensor_kind(number: u8) -> &'static str {
    match number {
        0x01 => "temperature",
        0x02 => "voltage",
        0x03 => "current",
        0x04 => "fan",
        0x05 => "chassis intrusion",
        0x07 => "processor",
        0x08 => "power supply",
        0x09 => "power unit",
        0x0c => "memory",
        0x0d => "drive",
        0x0f => "firmware",
        0x10 => "event log",
        0x12 => "system event",
        0x13 => "critical interrupt",
        0x14 => "button",
        0x1d => "system start",
        0x23 => "watchdog",
        _ => "sensor",
    }
}

/// Clears the event log.
pub(super) fn clear_events(session: &mut Session) -> Result<(), BmcError> {
    let reservation = session.call(STORAGE, 0x42, &[])?;
    let &[low, high, ..] = &reservation[..] else { return Err(BmcError::cut_short()) };
    session.call(STORAGE, 0x47, &[low, high, b'C', b'L', b'R', 0xaa]).map(drop)
}
