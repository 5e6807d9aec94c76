//! Parses Sensor Data Records (SDRs; IPMI 2.0, section 43): the owner, name, entity, conversion and thresholds of a
//! sensor.

use std::time::Instant;

use super::list::{OWN_SENSORS, Records, SENSORS};
use super::message::{Owner, Source, UNKNOWN_COMMAND, reason};
use super::scale::Scale;
use super::states::{Class, THRESHOLD};
use super::text;
use crate::CommandError;
use crate::model::{Limits, Unread};

// The kinds of SDRs. The others describe boards and controllers.
const FULL: u8 = 1;
const COMPACT: u8 = 2;
const EVENTS_ONLY: u8 = 3;

/// The entities to which a sensor may belong, indexed by entity ID.
#[rustfmt::skip]
const ENTITIES: [&str; 0x43] = [
    "", "", "", "processor", "disk", "peripheral bay", "management module", "system board",
    "memory module", "processor module", "power supply", "card", "front panel", "back panel", "power board",
    "drive backplane",
    "expansion board", "board", "processor board", "power unit", "power module", "power distribution board",
    "back panel of the chassis", "chassis",
    "sub-chassis", "chassis board", "drive bay", "peripheral bay", "device bay", "fan", "cooling unit", "cable",
    "memory", "management software", "firmware", "operating system", "bus", "group", "remote management",
    "environment",
    "battery", "blade", "switch", "processor and memory module", "I/O module", "processor and I/O module",
    "controller firmware", "IPMI channel",
    "PCI bus", "PCI Express bus", "SCSI bus", "SATA or SAS bus", "processor bus", "clock", "", "air inlet",
    "", "", "", "", "", "", "", "",
    "air inlet", "processor", "system board",
];

/// A sensor, as its record describes it.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Sensor {
    pub(super) owner: Owner,
    pub(super) number: u8,
    pub(super) name: String,
    pub(super) place: String,
    pub(super) class: Class,
    /// Whether the sensor is readable, as opposed to event-only.
    pub(super) is_readable: bool,
    /// The mask of the states that the sensor supports.
    pub(super) shows: u16,
    /// `None` if the sensor has no analog reading.
    pub(super) scale: Option<Scale>,
    pub(super) limits: Limits,
}

/// Reads the descriptions of as many sensors as the deadline allows, and reports what could not be read.
pub(super) fn read_all(
    source: &mut impl Source,
    until: Option<Instant>,
) -> Result<(Vec<Sensor>, Vec<Unread>), CommandError> {
    let mut records = SENSORS.read(source, until)?;
    if records.refusal == Some(UNKNOWN_COMMAND) {
        records = OWN_SENSORS.read(source, until)?;
    }
    let Records { whole, mut unread, refusal } = records;
    if let Some(status) = refusal {
        return Err(CommandError::Refused(reason(status)));
    }
    let mut sensors = Vec::new();
    for record in whole {
        if let Some(described) = describe(&record) {
            sensors.extend(described);
        } else {
            let id = record.first_chunk().map_or(0, |id| u16::from_le_bytes(*id));
            unread.push(Unread::missing(format!("sensor record {id:#06x}")));
        }
    }
    Ok((sensors, unread))
}

/// Returns the sensors that a record describes; none if it is too short.
pub(super) fn describe(record: &[u8]) -> Option<Vec<Sensor>> {
    let kind = *record.get(3)?;
    let (class_at, sharing_at, name_at) = match kind {
        FULL => (12, None, 47),
        COMPACT => (12, Some(23), 31),
        EVENTS_ONLY => (10, Some(12), 16),
        _ => return Some(Vec::new()),
    };
    let name = name(record.get(name_at..)?)?;
    let [address, more, number, entity, instance] = part(record, 5)?;
    let [subject, reading] = part(record, class_at)?;
    let class = Class { subject, reading: reading & 0x7f };
    let scale = if kind == FULL { Scale::read(part(record, 20)?) } else { None };
    // A discrete sensor has an analog reading only if it has a unit.
    let scale = scale.filter(|scale| class.reading == THRESHOLD || !scale.unit.is_empty());
    let limits = match &scale {
        Some(scale) if class.reading == THRESHOLD => limits(record, scale),
        _ => None,
    };
    let owner = Owner::read(address, more);
    // One record may describe several sensors with consecutive numbers.
    let [sharing, first] = sharing_at.map_or(Some([0, 0]), |at| part(record, at))?;
    let count = (sharing & 15).max(1);
    let sensors = (0..count).map_while(|nth| {
        let number = number.checked_add(nth)?;
        let name = match (count, (first & 0x7f) + nth) {
            _ if name.trim().is_empty() => format!("{} {number:#04x}", class.subject_name()),
            (1, _) => name.clone(),
            (_, suffix) if sharing >> 4 & 3 == 1 => format!("{name}{}", in_letters(suffix)),
            (_, suffix) => format!("{name}{suffix}"),
        };
        Some(Sensor {
            owner,
            number,
            name,
            place: place(entity, (instance & 0x7f) + nth * (first >> 7)),
            class,
            is_readable: kind != EVENTS_ONLY,
            shows: part(record, 18).map_or(0, u16::from_le_bytes),
            scale: scale.clone(),
            limits: limits.unwrap_or_default(),
        })
    });
    Some(sensors.collect())
}

fn part<const N: usize>(record: &[u8], at: usize) -> Option<[u8; N]> {
    record.get(at..)?.first_chunk().copied()
}

/// Reads the end of a record. Some firmware leaves the length of the name at zero.
fn name(end: &[u8]) -> Option<String> {
    let (kind, rest) = end.split_first()?;
    let bytes = rest.get(..usize::from(kind & 0x1f)).filter(|bytes| !bytes.is_empty()).unwrap_or(rest);
    Some(text::decode(*kind, bytes, text::unicode))
}

/// Counts A to Z, then AA, AB and so on.
fn in_letters(number: u8) -> String {
    let letter = |number: u8| char::from(b'A' + number);
    (number / 26).checked_sub(1).map(letter).into_iter().chain([letter(number % 26)]).collect()
}

fn place(entity: u8, instance: u8) -> String {
    match ENTITIES.get(usize::from(entity)).filter(|name| !name.is_empty()) {
        // The higher instance numbers are relative to each controller.
        Some(name) => format!("{name} {}", instance.checked_sub(0x60).unwrap_or(instance)),
        None => format!("part {entity}.{instance}"),
    }
}

/// Returns the limits in a record; none if a higher byte means a lower value, since "upper" may then mean either.
fn limits(record: &[u8], scale: &Scale) -> Option<Limits> {
    let ([known], [_, high_critical, high_warning, _, low_critical, low_warning]) =
        (part(record, 18)?, part(record, 36)?);
    let limit = |bit: u8, raw: u8| if known >> bit & 1 == 1 { scale.value(raw) } else { None };
    (scale.value(1)? < scale.value(2)?).then(|| Limits {
        low_warning: limit(0, low_warning),
        low_critical: limit(1, low_critical),
        high_warning: limit(3, high_warning),
        high_critical: limit(4, high_critical),
    })
}
