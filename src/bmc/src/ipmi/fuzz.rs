//! Fuzz entry points for the parsers of IPMI packets, responses and records. No input may cause a panic or an endless
//! loop.

use super::message::{NOT_PRESENT, Owner, Reply, Request, SENSOR, Source, tag_of};
use super::packet::{Keys, SUITES, decode, encode};
use super::{fru, sdr, sel, sensors};
use crate::CommandError;

/// Treats the bytes as a packet: as they are, with a valid authentication code, and as its payload.
pub fn ipmi_packet(bytes: &[u8]) {
    let kind = bytes.get(5).map_or(0, |kind| kind & 0x3f);
    decode(bytes, kind, None);
    for suite in &SUITES {
        let keys = Keys::new(suite, b"key");
        let code = suite.code(&suite.code(b"key", &[&[1; 20]]), &[bytes.get(4..).unwrap_or_default()]);
        decode(&[bytes, &code[..suite.code_bytes]].concat(), kind, Some(&keys));
        let payload = &bytes[..bytes.len().min(1_000)];
        let sealed = encode(kind, (1, 2), payload, Some(&keys), [3; 16]);
        assert_eq!(decode(&sealed, kind, Some(&keys)).as_deref(), Some(payload));
    }
    tag_of(bytes);
    for address in [0x20, 0x2c] {
        Request { owner: Owner::read(address, 0), ..Request::new(SENSOR, 0x2d, &[]) }.decode_response(bytes);
    }
}

/// Treats the bytes as a reading, an event, and the record of their sensor.
pub fn ipmi_record(bytes: &[u8]) {
    let Some((reading, rest)) = bytes.split_first_chunk::<4>() else { return };
    let Some((entry, record)) = rest.split_first_chunk() else { return };
    let described = sdr::describe(record).unwrap_or_default();
    for (sensor, length) in described.iter().zip((0..=4).rev().cycle()) {
        sensors::part(sensor, &Reply { status: 0, data: reading[..length].to_vec() }).line();
    }
    sel::describe(entry, &described);
}

/// Treats the bytes as all answers to one command, which the first byte chooses.
pub fn ipmi_answers(bytes: &[u8]) {
    let Some((&first, rest)) = bytes.split_first() else { return };
    let mut script = Script { rest, width: usize::from(first >> 2 & 3) + 1 };
    let _ = match first & 3 {
        0 => fru::read(&mut script).map(|inventory| inventory.lines().len()),
        1 => sel::read_all(&mut script).map(|log| log.lines().len()),
        _ => sensors::read_all(&mut script).map(|report| report.lines().len() + report.health().0.len()),
    };
}

/// A scripted BMC. Each response is a length byte followed by the data, or an error completion code.
struct Script<'a> {
    rest: &'a [u8],
    width: usize,
}

impl Source for Script<'_> {
    fn read_all(&mut self, requests: &[Request]) -> Result<Vec<Reply>, CommandError> {
        let mut next = || match *self.rest.split_off_first().unwrap_or(&NOT_PRESENT) {
            0x80 => Err(CommandError::silent()),
            status @ 0x81.. => Ok(Reply::refusal(status)),
            length => {
                Ok(Reply { status: 0, data: self.rest.split_off(..usize::from(length)).unwrap_or_default().to_vec() })
            }
        };
        requests.iter().map(|_| next()).collect()
    }

    fn width(&self) -> usize {
        self.width
    }
}
