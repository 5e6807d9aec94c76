//! Inventory from FRU device 0 (Field Replaceable Unit), Get System GUID and Get Device ID.
//!
//! The FRU commands are in IPMI 2.0, section 34. The layout of the data is in the Platform Management FRU Information
//! Storage Definition.

use std::ops::Range;

use super::message::{
    APP, DEVICE_ID, NOT_PRESENT, Reply, Request, STORAGE, SYSTEM_GUID, Source, UNKNOWN_COMMAND, reason,
};
use super::text;
use crate::CommandError;
use crate::model::{Fact, Inventory, Unread, Uuid};

const RECORD_SIZE: u8 = 0x10;
const READ_RECORD: u8 = 0x11;

/// How many bytes are read at once. Small buffers are common.
const PIECE_BYTES: usize = 16;
/// The unit of offsets and lengths in FRU data, in bytes. It is also the size of the header.
const BLOCK_BYTES: usize = 8;

/// The text areas, each as the index of its offset in the header and the number of bytes before its first text.
const CHASSIS: (usize, usize) = (2, 3);
const BOARD: (usize, usize) = (3, 6);
const PRODUCT: (usize, usize) = (4, 3);

/// Reads the hardware inventory.
pub(super) fn read(source: &mut impl Source) -> Result<Inventory, CommandError> {
    let [size, guid, device] = source.read([
        Request::new(STORAGE, RECORD_SIZE, &[0]),
        Request::new(APP, SYSTEM_GUID, &[]),
        Request::new(APP, DEVICE_ID, &[]),
    ])?;
    let mut record = Record::new(source, &size);
    let header = record.read(0..BLOCK_BYTES)?;
    let (product, board, chassis) =
        (record.texts(&header, PRODUCT)?, record.texts(&header, BOARD)?, record.texts(&header, CHASSIS)?);
    let first = |texts: &[Option<&String>]| texts.iter().flatten().find_map(|text| Fact::new(text));
    let firmware = device.good().and_then(|id| Some((id.get(2)? & 0x7f, id.get(3)?)));
    let unread = record.refusal.map(|status| match status {
        UNKNOWN_COMMAND | NOT_PRESENT => Unread::missing("the record of the board"),
        _ => Unread::failed("the record of the board", reason(status)),
    });
    Ok(Inventory {
        manufacturer: first(&[product.first(), board.first()]),
        model: first(&[product.get(1), board.get(1)]),
        part_number: first(&[product.get(2), board.get(3)]),
        serial: first(&[product.get(4), chassis.get(1), board.get(2)]),
        uuid: guid.good().and_then(<[u8]>::first_chunk).and_then(|bytes| Uuid::new(in_display_order(*bytes))),
        // The minor version is encoded as BCD.
        bmc: firmware.and_then(|(major, minor)| Fact::new(&format!("{major}.{minor:02x}"))),
        unread: unread.into_iter().collect(),
        ..Inventory::default()
    })
}

/// The record of the main board, of which only the areas with texts are read.
struct Record<'a, S> {
    source: &'a mut S,
    bytes: usize,
    /// The BMC's access unit, in bytes.
    word_bytes: usize,
    /// The completion code with which the BMC rejected a read.
    refusal: Option<u8>,
}

impl<'a, S: Source> Record<'a, S> {
    fn new(source: &'a mut S, size: &Reply) -> Self {
        let byte = |at: usize| size.good().and_then(|data| data.get(at)).map_or(0, |byte| usize::from(*byte));
        let refusal = Some(size.status).filter(|status| *status != 0);
        Self { source, bytes: byte(1) << 8 | byte(0), word_bytes: 1 + (byte(2) & 1), refusal }
    }

    /// Reads a range of bytes. The result is shorter if the BMC does not return all of them.
    fn read(&mut self, range: Range<usize>) -> Result<Vec<u8>, CommandError> {
        let (mut bytes, mut piece_bytes, end) = (Vec::new(), PIECE_BYTES, range.end.min(self.bytes));
        while range.start + bytes.len() < end {
            let (before, word) = (bytes.len(), self.word_bytes);
            let starts = (range.start + before..end).step_by(piece_bytes);
            let requests = starts.clone().map(|at| {
                let [low, high] = ((at / word) as u16).to_le_bytes();
                Request::new(STORAGE, READ_RECORD, &[0, low, high, piece_bytes.min(end - at).div_ceil(word) as u8])
            });
            let replies = self.source.read_all(&requests.collect::<Vec<_>>())?;
            for (at, reply) in starts.zip(&replies) {
                if at == range.start + bytes.len() {
                    bytes.extend(reply.good().and_then(|data| data.get(1..)).unwrap_or_default());
                }
            }
            if bytes.len() == before && piece_bytes == BLOCK_BYTES {
                self.refusal = replies.first().map(|reply| reply.status);
                break;
            } else if bytes.len() == before {
                piece_bytes = BLOCK_BYTES;
            }
        }
        Ok(bytes)
    }

    /// Returns the string fields of an area, or none if the FRU data lacks the area.
    fn texts(&mut self, header: &[u8], (area, head): (usize, usize)) -> Result<Vec<String>, CommandError> {
        // Memory that was never written has all bits set.
        let Some(begin) = header.get(area).filter(|begin| ![0, 0xff].contains(*begin)) else { return Ok(Vec::new()) };
        let begin = usize::from(*begin) * BLOCK_BYTES;
        let mut bytes = self.read(begin..begin + PIECE_BYTES)?;
        if bytes.len() == PIECE_BYTES
            && let Some(blocks) = bytes.get(1)
        {
            bytes.extend(self.read(begin + PIECE_BYTES..begin + usize::from(*blocks) * BLOCK_BYTES)?);
        }
        Ok(fields(bytes.get(head..).unwrap_or_default()))
    }
}

/// Returns the string fields that follow the header of an area.
fn fields(mut rest: &[u8]) -> Vec<String> {
    const END: u8 = 0xc1;
    let mut fields = Vec::new();
    while let Some((&kind, after)) = rest.split_first().filter(|(kind, _)| **kind != END) {
        let Some((bytes, after)) = after.split_at_checked(usize::from(kind & 0x3f)) else { break };
        fields.push(text::decode(kind, bytes, text::hex));
        rest = after;
    }
    fields
}

/// Returns the bytes of a UUID in the order in which they are printed.
///
/// BMCs use one of three byte orders: that of SMBIOS, with the first three fields reversed; that of IPMI, fully
/// reversed; or the printed order. This selects the order in which the version and variant are valid, or else the most
/// common one.
fn in_display_order(bytes: [u8; 16]) -> [u8; 16] {
    let (mut smbios, mut ipmi) = (bytes, bytes);
    [0..4, 4..6, 6..8].into_iter().for_each(|part| smbios[part].reverse());
    ipmi.reverse();
    let is_valid = |uuid: &[u8; 16]| (1..=7).contains(&(uuid[6] >> 4)) && uuid[8] >> 6 == 2;
    [smbios, ipmi, bytes].into_iter().find(is_valid).unwrap_or(smbios)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_truncated_fru_area_is_read_up_to_its_end() {
        let area = b"\xc4Acme\xc2X1\xc0\xc4S123\xc1\xc2no";
        assert_eq!(fields(area), ["Acme", "X1", "", "S123"]);
        for length in 0..area.len() {
            assert!(fields(area).starts_with(&fields(&area[..length])));
        }
    }

    #[test]
    fn a_uuid_is_read_in_the_byte_order_that_makes_it_valid() {
        let printed = 0x0011_2233_4455_4677_8899_aabb_ccdd_eeff_u128;
        let smbios = 0x3322_1100_5544_7746_8899_aabb_ccdd_eeff_u128.to_be_bytes();
        assert_eq!(in_display_order(smbios), printed.to_be_bytes());
        assert_eq!(in_display_order(printed.to_le_bytes()), printed.to_be_bytes());
        let plain = 0x0011_2233_4455_46f7_8899_aabb_ccdd_eeff_u128.to_be_bytes();
        assert_eq!(in_display_order(plain), plain);
        assert_eq!(in_display_order((1_u128 << 120).to_be_bytes()), (1_u128 << 96).to_be_bytes(), "valid in none");
    }
}
