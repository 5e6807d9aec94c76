//! What the machine is: the record of the main board (FRU 0), its UUID and the controller's firmware.

use super::APP;
use super::session::Session;
use crate::bmc::BmcError;
use crate::bmc::model::{Fact, Inventory, Uuid};

const STORAGE: u8 = 0x0a;

/// Records are some hundred bytes long. This is enough for the largest that tools write.
const RECORD_BYTES_MAX: usize = 4_096;
/// How many bytes are read at once. Small buffers are common.
const PART_BYTES: usize = 16;

/// Reads what the controller knows. What it refuses is left out.
pub(super) fn read(session: &mut Session) -> Result<Inventory, BmcError> {
    let record = known(record(session))?.unwrap_or_default();
    let board = fields(&record, 3, 6);
    let product = fields(&record, 4, 3);
    let chassis = fields(&record, 2, 3);
    let either = |first: Option<&String>, second: Option<&String>| {
        first.into_iter().chain(second).find_map(|text| Fact::new(text))
    };
    let uuid = known(session.call(APP, 0x37, &[]))?.and_then(|guid| Some(uuid(guid.get(..16)?.try_into().ok()?)));
    let firmware = known(session.call(APP, 0x01, &[]))?.and_then(|id| Some((*id.get(2)? & 0x7f, *id.get(3)?)));
    Ok(Inventory {
        manufacturer: either(product.first(), board.first()),
        model: either(product.get(1), board.get(1)),
        part_number: either(product.get(2), board.get(3)),
        serial: either(product.get(4), chassis.get(1)),
        uuid: uuid.and_then(|uuid| Uuid::parse(&uuid)),
        // The part after the point is written in decimal digits of four bits each.
        bmc: firmware.and_then(|(major, minor)| Fact::new(&format!("{major}.{minor:02x}"))),
        ..Inventory::default()
    })
}

/// Turns a refusal into nothing: not every controller knows everything.
fn known<T>(answer: Result<T, BmcError>) -> Result<Option<T>, BmcError> {
    match answer {
        Ok(answer) => Ok(Some(answer)),
        Err(BmcError::Refused(_)) => Ok(None),
        Err(error) => Err(error),
    }
}

fn record(session: &mut Session) -> Result<Vec<u8>, BmcError> {
    let size = session.call(STORAGE, 0x10, &[0])?;
    let size = size.first_chunk().map(|size| usize::from(u16::from_le_bytes(*size))).ok_or_else(BmcError::cut_short)?;
    let mut record = Vec::new();
    while record.len() < size.min(RECORD_BYTES_MAX) {
        let [low, high] = (record.len() as u16).to_le_bytes();
        let part = session.call(STORAGE, 0x11, &[0, low, high, PART_BYTES.min(size - record.len()) as u8])?;
        match part.get(1..) {
            Some(part) if !part.is_empty() => record.extend(part),
            _ => break,
        }
    }
    Ok(record)
}

/// Returns the texts of an area of the record. `area` is the byte of the header that says where it begins, `head` the number
/// of bytes before its first text.
fn fields(record: &[u8], area: usize, head: usize) -> Vec<String> {
    const END: u8 = 0xc1;
    let mut fields = Vec::new();
    let begin = record.get(area).map_or(0, |begin| usize::from(*begin) * 8);
    let mut rest = record.get(begin + head..).filter(|_| begin > 0).unwrap_or_default();
    while let Some((&kind, after)) = rest.split_first().filter(|(kind, _)| **kind != END) {
        let Some((bytes, after)) = after.split_at_checked(usize::from(kind & 0x3f)) else { break };
        fields.push(text(kind >> 6, bytes));
        rest = after;
    }
    fields
}

/// Decodes a text: in bytes, in decimal digits, in letters of six bits, or in Latin-1.
fn text(encoding: u8, bytes: &[u8]) -> String {
    let text: String = match encoding {
        0 => bytes.iter().map(|byte| format!("{byte:02x}")).collect(),
        1 => {
            let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
            digits.map(|digit| char::from(b"0123456789 -.   "[usize::from(digit)])).collect()
        }
        2 => {
            let letters = bytes.chunks(3).flat_map(|group| {
                let bits = group.iter().rev().fold(0, |bits, byte| bits << 8 | u32::from(*byte));
                (0..group.len() * 8 / 6).map(move |at| char::from((bits >> (6 * at) & 0x3f) as u8 + b' '))
            });
            letters.collect()
        }
        _ => bytes.iter().copied().map(char::from).collect(),
    };
    text.trim_matches(['\0', ' ']).to_owned()
}

/// Returns the UUID as the machine's own tools print it: the first three parts arrive with their lowest byte first.
fn uuid(bytes: [u8; 16]) -> String {
    let [a, b, c, d, e, f, g, h, rest @ ..] = bytes;
    let hex = data_encoding::HEXLOWER.encode(&[&[d, c, b, a, f, e, h, g][..], &rest].concat());
    [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_have_four_encodings() {
        assert_eq!(text(0, &[0x12, 0xab]), "12ab");
        assert_eq!(text(1, &[0x12, 0xc3]), "12.3");
        assert_eq!(text(2, &[0x29, 0xdc, 0xa6]), "IPMI");
        assert_eq!(text(3, b"Acme\0 "), "Acme");
    }

    #[test]
    fn a_record_that_is_cut_anywhere_is_read_as_far_as_it_goes() {
        let mut record = vec![1, 0, 0, 0, 1, 0, 0, 0xfe, 1, 3, 25];
        for text in ["Acme", "X1", "p/n", "", "S123"] {
            record.push(0xc0 | text.len() as u8);
            record.extend(text.as_bytes());
        }
        record.push(0xc1);
        assert_eq!(fields(&record, 4, 3), ["Acme", "X1", "p/n", "", "S123"]);
        for length in 0..record.len() {
            assert!(fields(&record[..length], 4, 3).len() <= 5);
        }
        assert_eq!(fields(&record, 3, 6), Vec::<String>::new(), "there is no such area");
    }

    #[test]
    fn the_first_parts_of_a_uuid_are_turned_round() {
        let bytes = [0x33, 0x22, 0x11, 0, 0x55, 0x44, 0x77, 0x66, 0x88, 0x99, 0xaa, 0xbb, 0xcc, 0xdd, 0xee, 0xff];
        assert_eq!(uuid(bytes), "00112233-4455-6677-8899-aabbccddeeff");
    }
}
