//! Reads all sensors that the SDRs describe (Get Sensor Reading), and converts them to the model.

use std::collections::BTreeMap;
use std::time::Duration;

use super::message::{FORBIDDEN, NOT_PRESENT, Owner, Reply, Request, SENSOR, Source, TIMED_OUT, TOO_LATE, reason};
use super::sdr::{self, Sensor};
use super::states::{THRESHOLD, crossed_thresholds};
use crate::CommandError;
use crate::model::{Part, SensorReport, Severity, State, Unread};

const FACTORS: u8 = 0x23;
const READING: u8 = 0x2d;

// The flags of a reading.
const SCANNED: u8 = 0x40;
const UNAVAILABLE: u8 = 0x20;
/// The status of a sensor that cannot be read now, as when the machine is off.
const NOT_NOW: u8 = 0xd5;
/// The completion codes for an address that did not respond in time, or is absent from the bus.
const NO_RESPONDER: [u8; 4] = [TIMED_OUT, 0x81, 0x82, 0x83];
/// The time that is left for the readings if the records take too long.
const FOR_READINGS: Duration = Duration::from_secs(15);

/// Reads all readable sensors.
pub(super) fn read_all(source: &mut impl Source) -> Result<SensorReport, CommandError> {
    let until = source.end().and_then(|end| end.checked_sub(FOR_READINGS));
    let (mut sensors, unread) = sdr::read_all(source, until)?;
    sensors.retain(|sensor| sensor.is_readable);
    let mut report = SensorReport { unread, ..SensorReport::default() };
    let readings = ask(source, sensors.iter().map(|sensor| Some(request(sensor, READING, &[]))))?;
    let uneven = sensors.iter().zip(&readings).map(|(sensor, reading)| {
        if !sensor.scale.as_ref()?.is_nonlinear() {
            return None;
        }
        let raw = reading.good()?.first()?;
        Some(request(sensor, FACTORS, &[*raw]))
    });
    let factors = ask(source, uneven)?;
    for ((mut sensor, reading), factors) in sensors.into_iter().zip(readings).zip(factors) {
        if [reading.status, factors.status].contains(&TOO_LATE) {
            report.unread.push(Unread::failed(sensor.name.trim(), reason(TOO_LATE)));
            report.parts.push(part(&sensor, &Reply::refusal(NOT_NOW)));
            continue;
        }
        if let Some(factors) = factors.good().and_then(|data| data.get(1..)?.first_chunk()) {
            sensor.scale = sensor.scale.map(|scale| scale.with(*factors));
        }
        let mut part = part(&sensor, &reading);
        if !sensor.owner.is_bridged() && (reading.is_busy() || reading.status == FORBIDDEN) {
            // The failure is the BMC's, and the unread sensor may be reporting a fault.
            report.unread.push(Unread::failed(&part.name, reason(reading.status)));
            part.state = State::Unrated;
        }
        report.parts.push(part);
    }
    Ok(report)
}

fn request(sensor: &Sensor, command: u8, more: &[u8]) -> Request {
    Request { owner: sensor.owner, ..Request::new(SENSOR, command, &[&[sensor.number], more].concat()) }
}

/// Returns a reply for each request. A missing request or an absent controller yields "no such sensor".
fn ask(source: &mut impl Source, requests: impl Iterator<Item = Option<Request>>) -> Result<Vec<Reply>, CommandError> {
    let mut replies = Vec::new();
    let mut by_controller = BTreeMap::<_, (Vec<_>, Vec<_>)>::new();
    for (index, request) in requests.enumerate() {
        replies.push(Reply::refusal(NOT_PRESENT));
        if let Some(request) = request.filter(|request| !request.owner.is_software()) {
            let (indices, requests) =
                by_controller.entry((request.owner.is_bridged(), Owner { unit: 0, ..request.owner })).or_default();
            indices.push(index);
            requests.push(request);
        }
    }
    for ((is_bridged, _), (indices, requests)) in by_controller {
        let answers = if is_bridged { query_satellite(source, &requests) } else { source.read_all(&requests)? };
        for (index, answer) in indices.into_iter().zip(answers) {
            replies[index] = answer;
        }
    }
    Ok(replies)
}

/// Queries a satellite controller. It may have no power, so the first request finds out whether it answers.
fn query_satellite(source: &mut impl Source, requests: &[Request]) -> Vec<Reply> {
    let (first, others) = requests.split_at(requests.len().min(1));
    let mut replies = source.read_all(first).unwrap_or_default();
    if replies.first().is_some_and(|reply| !NO_RESPONDER.contains(&reply.status)) {
        replies.extend(source.read_all(others).unwrap_or_default());
    }
    replies.resize(requests.len(), Reply::refusal(TIMED_OUT));
    replies
}

/// Converts a sensor's response to a component of the model.
pub(super) fn part(sensor: &Sensor, reading: &Reply) -> Part {
    let mut part = Part::new(sensor.class.kind(), &sensor.name, State::Unrated);
    part.place = Some(sensor.place.clone());
    part.unit = sensor.scale.as_ref().map(|scale| scale.unit.clone()).unwrap_or_default();
    part.limits = sensor.limits;
    match (reading.status, &reading.data[..]) {
        (NOT_PRESENT | NOT_NOW, _) => {}
        (0, [_, flags, ..]) if flags & UNAVAILABLE != 0 => {}
        (0, [_, flags, ..]) if flags & SCANNED == 0 => part.state = State::NotInUse,
        (0, [raw, _, states @ ..]) => {
            part.reading = sensor.scale.as_ref().and_then(|scale| scale.value(*raw));
            if let Some(&low) = states.first() {
                let states = u16::from_le_bytes([low, states.get(1).map_or(0, |high| high & 0x7f)]);
                (part.state, part.words) = sensor.class.interpret(states, sensor.shows);
            }
            if sensor.class.reading == THRESHOLD && part.reading.is_some() {
                // The reading makes the description redundant.
                part.words.clear();
                part.crossed = states.first().copied().map(crossed_thresholds).unwrap_or_default();
            } else if sensor.class.reading == THRESHOLD && sensor.scale.is_some() {
                // The sensor should have a reading, and "ok" would hide that it has none.
                part.state =
                    Some(part.state).filter(|it| *it != State::Rated(Severity::Good)).unwrap_or(State::Unrated);
            }
        }
        _ => part.state = State::Unreadable,
    }
    part
}
