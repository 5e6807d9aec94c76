//! Answers the most frequent query, for the address of one of our hosts, without building a message.
//!
//! Decoding and encoding messages takes a quarter of the time of a query. This path writes the same bytes as
//! [`decide`](super::decide), to which it leaves every other query.

use super::records::{Records, TTL_SECONDS};
use super::{Client, UDP_BYTES_MAX};

const HEADER_BYTES: usize = 12;
/// The longest name without its final dot, and the longest label (RFC 1035, 2.3.4).
const NAME_BYTES_MAX: usize = 253;
const LABEL_BYTES_MAX: u8 = 63;
/// Every client accepts a response of this size.
const RESPONSE_BYTES_MAX: usize = 512;

/// The flags in the third and the fourth byte of the header (RFC 1035, 4.1.1), and that of EDNS (RFC 3225).
const RESPONSE: u8 = 0x80;
const OPCODE: u8 = 0x78;
const AUTHORITATIVE: u8 = 0x04;
const RECURSION_DESIRED: u8 = 0x01;
const RECURSION_AVAILABLE: u8 = 0x80;
const CHECKING_DISABLED: u8 = 0x10;
const DNSSEC_OK: u8 = 0x80;

const TYPE_A_CLASS_IN: [u8; 4] = [0, 1, 0, 1];
const TYPE_OPT: u8 = 41;
/// A compressed name that refers to that of the question.
const NAME_OF_QUESTION: [u8; 2] = [0xc0, HEADER_BYTES as u8];

/// Appends the response to a packet to an empty buffer. Returns false if the packet needs the general path.
pub(crate) fn answer(bytes: &[u8], client: Client, records: &Records, response: &mut Vec<u8>) -> bool {
    let mut key = [0; NAME_BYTES_MAX + 1];
    let Some(query) = AddressQuery::parse(bytes, &mut key) else { return false };
    let Some(entry) = records.find(query.key) else { return false };

    let [id_high, id_low, first_flags, second_flags, ..] = *query.header;
    let authoritative = if entry.is_in_zone { AUTHORITATIVE } else { 0 };
    let recursion = if client.is_in_boot_network { RECURSION_AVAILABLE } else { 0 };
    response.extend([id_high, id_low]);
    response.push(RESPONSE | authoritative | (first_flags & RECURSION_DESIRED));
    response.push(recursion | (second_flags & CHECKING_DISABLED));
    response.extend([0, 1, 0, 0, 0, 0, 0, u8::from(query.edns_flags.is_some())]);
    response.extend_from_slice(query.question);

    let mut answers: u16 = 0;
    for address in entry.addresses_for(client) {
        response.extend(NAME_OF_QUESTION);
        response.extend(TYPE_A_CLASS_IN);
        response.extend(TTL_SECONDS.to_be_bytes());
        response.extend([0, 4]);
        response.extend(address.octets());
        answers = answers.saturating_add(1);
    }
    response[6..8].copy_from_slice(&answers.to_be_bytes());

    if let Some(flags) = query.edns_flags {
        let [size_high, size_low] = UDP_BYTES_MAX.to_be_bytes();
        response.extend([0, 0, TYPE_OPT, size_high, size_low, 0, 0, flags & DNSSEC_OK, 0, 0, 0]);
    }
    answers > 0 && response.len() <= RESPONSE_BYTES_MAX
}

/// A query that has only a question for an A record, and perhaps an EDNS record without options.
struct AddressQuery<'a> {
    header: &'a [u8; HEADER_BYTES],
    /// The encoded question, which the response repeats.
    question: &'a [u8],
    /// The name as a key of [`Records`].
    key: &'a str,
    edns_flags: Option<u8>,
}

impl<'a> AddressQuery<'a> {
    fn parse(bytes: &'a [u8], key: &'a mut [u8]) -> Option<Self> {
        let (header, body) = bytes.split_first_chunk()?;
        let [_, _, flags, _, 0, 1, 0, 0, 0, 0, 0, additionals] = *header else { return None };
        if flags & (RESPONSE | OPCODE) != 0 {
            return None;
        }

        // Each label takes as many bytes in the key, with the dot after it, as in the packet, with its length.
        let mut length = 0;
        while let label_bytes @ 1..=LABEL_BYTES_MAX = *body.get(length)? {
            let label = body.get(length + 1..=length + usize::from(label_bytes))?;
            if label.contains(&b'.') {
                return None;
            }
            let (dot, text) = key.get_mut(length..=length + label.len())?.split_last_mut()?;
            text.copy_from_slice(label);
            *dot = b'.';
            length += label.len() + 1;
        }
        let key = &mut key[..length.checked_sub(1)?];
        key.make_ascii_lowercase();

        let rest = body[length..].strip_prefix(&[0])?.strip_prefix(&TYPE_A_CLASS_IN)?;
        let edns_flags = match (additionals, rest) {
            (0, []) => None,
            (1, [0, 0, TYPE_OPT, _, _, 0, 0, flags, _, 0, 0]) => Some(*flags),
            _ => return None,
        };
        let question = &body[..body.len() - rest.len()];
        Some(Self { header, question, key: str::from_utf8(key).ok()?, edns_flags })
    }
}
