//! Encodes and compresses gossip messages, and validates incoming ones before chitchat parses them.
//!
//! chitchat trusts its peers: it keeps a record for every ID it reads, accepts every heartbeat, and decompresses
//! without a limit. Messages are therefore parsed here first, without allocating by the lengths that they declare.
//! Records of unknown members are removed from the digest, the only place where new records appear.
//!
//! ```text
//! message  = 0 chitchat | 1 deflate(chitchat)
//! chitchat = 45139:u16 0:u8 kind:u8 body         all numbers little-endian
//! body     = Syn 0: digest text | SynAck 1: digest delta | Ack 2: delta | BadCluster 3
//! digest   = count:u16 { text generation:u64 address heartbeat:u64 gc:u64 max:u64 }
//! delta    = { 1|2 length:u16 block } 0
//! text     = length:u16 utf-8;  address = (4 ip:4 | 6 ip:16) port:u16
//! ```

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::panic::{AssertUnwindSafe, catch_unwind};

use chitchat::{ChitchatMessage, Deserializable, Serializable};
use flate2::{Compress, Compression, Decompress, FlushCompress, FlushDecompress, Status};

use super::admission::{Admission, Record};

/// Bytes in the longest message after inflating.
pub const MESSAGE_BYTES_MAX: usize = 256 * 1024;
/// Messages up to this size are too small to be worth compressing.
const PLAIN_BYTES_MAX: usize = 256;
/// The maximum number of blocks in a delta. Honest deltas have four or five blocks with 16 KiB of keys each. chitchat
/// would inflate any number of them, up to 64 KiB each.
const BLOCKS_MAX: usize = 64;

const PLAIN: u8 = 0;
const DEFLATED: u8 = 1;

/// The first two bytes of a chitchat message, and the kinds of message.
const MAGIC: u16 = 45_139;
const SYN: u8 = 0;
const SYN_ACK: u8 = 1;
const ACK: u8 = 2;
const BAD_CLUSTER: u8 = 3;

/// Why a message was dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum WireError {
    /// The message is too short or too long.
    #[error("the message is truncated or too long")]
    Length,
    /// The message has a wrong magic number, or an unknown kind, block or address.
    #[error("the message has an unknown type")]
    Unknown,
    /// The message is larger than any valid one.
    #[error("the message is larger than {MESSAGE_BYTES_MAX} bytes")]
    TooLarge,
    /// Its compressed part is damaged.
    #[error("the message cannot be decompressed")]
    Deflate,
    /// chitchat could not decode it.
    #[error("the message cannot be decoded")]
    Decode,
}

/// Encodes and decodes messages. Its compression state is large, so it is created once and reused.
pub(super) struct Codec {
    deflate: Compress,
    inflate: Decompress,
}

impl Default for Codec {
    fn default() -> Self {
        Self { deflate: Compress::new(Compression::fast(), false), inflate: Decompress::new(false) }
    }
}

impl Codec {
    /// Encodes a message, and compresses it if that is worthwhile: chitchat does not compress digests.
    pub(super) fn encode(&mut self, message: &ChitchatMessage) -> Vec<u8> {
        let mut plain = vec![PLAIN];
        message.serialize(&mut plain);
        if plain.len() <= PLAIN_BYTES_MAX {
            return plain;
        }
        match self.deflate(&plain[1..]) {
            Some(deflated) if deflated.len() < plain.len() => deflated,
            _ => plain,
        }
    }

    fn deflate(&mut self, plain: &[u8]) -> Option<Vec<u8>> {
        // Enough room for any result. With less, the encoder may panic (zlib-rs 0.6.8).
        let mut deflated = Vec::with_capacity(plain.len() * 5 / 4 + 64);
        deflated.push(DEFLATED);
        self.deflate.reset();
        let status = self.deflate.compress_vec(plain, &mut deflated, FlushCompress::Finish);
        matches!(status, Ok(Status::StreamEnd)).then_some(deflated)
    }

    /// Decodes a message, without the records that `admission` rejects.
    ///
    /// # Errors
    /// [`WireError`] when the message is invalid. `admission` may still remember some of its records.
    pub(super) fn decode(&mut self, bytes: &[u8], admission: &Admission) -> Result<ChitchatMessage, WireError> {
        let (kind, body) = bytes.split_first().ok_or(WireError::Length)?;
        let vetted = match *kind {
            PLAIN if body.len() > MESSAGE_BYTES_MAX => return Err(WireError::TooLarge),
            PLAIN => vet(body, admission)?,
            DEFLATED => vet(&self.inflate(body)?, admission)?,
            _ => return Err(WireError::Unknown),
        };
        // No panic is known in chitchat's decoder after these checks. If there is one, it costs one message.
        catch_unwind(AssertUnwindSafe(|| ChitchatMessage::deserialize(&mut vetted.as_slice())))
            .map_err(|_| WireError::Decode)?
            .map_err(|_| WireError::Decode)
    }

    fn inflate(&mut self, body: &[u8]) -> Result<Vec<u8>, WireError> {
        let mut plain = Vec::with_capacity(PLAIN_BYTES_MAX + 2 * body.len());
        let mut rest = body;
        self.inflate.reset(false);
        loop {
            let before = self.inflate.total_in();
            let status = self.inflate.decompress_vec(rest, &mut plain, FlushDecompress::None);
            let taken = usize::try_from(self.inflate.total_in() - before).unwrap_or(usize::MAX);
            rest = rest.get(taken..).unwrap_or_default();
            match status {
                Ok(_) if plain.len() > MESSAGE_BYTES_MAX => return Err(WireError::TooLarge),
                Ok(Status::StreamEnd) => return Ok(plain),
                Ok(_) if plain.len() == plain.capacity() => plain.reserve(plain.len()),
                // The data is damaged or ends too early.
                _ => return Err(WireError::Deflate),
            }
        }
    }
}

/// Parses a message from end to end, and returns it without the records of unknown members.
fn vet(plain: &[u8], admission: &Admission) -> Result<Vec<u8>, WireError> {
    let mut rest = plain;
    if take::<2>(&mut rest)? != MAGIC.to_le_bytes() || take::<1>(&mut rest)? != [0] {
        return Err(WireError::Unknown);
    }
    let [kind] = take::<1>(&mut rest)?;
    let mut vetted = plain[..4].to_vec();

    // A digest is filtered. What follows it is only checked, and then copied unchanged.
    let tail = match kind {
        SYN => {
            vet_digest(&mut rest, admission, &mut vetted)?;
            let tail = rest;
            skip_text(&mut rest)?;
            tail
        }
        SYN_ACK => {
            vet_digest(&mut rest, admission, &mut vetted)?;
            let tail = rest;
            skip_delta(&mut rest)?;
            tail
        }
        ACK => {
            let tail = rest;
            skip_delta(&mut rest)?;
            tail
        }
        BAD_CLUSTER => rest,
        _ => return Err(WireError::Unknown),
    };

    // No unchecked byte may reach chitchat.
    if !rest.is_empty() {
        return Err(WireError::Length);
    }
    vetted.extend_from_slice(tail);
    Ok(vetted)
}

/// Copies the accepted entries of a digest.
fn vet_digest(rest: &mut &[u8], admission: &Admission, vetted: &mut Vec<u8>) -> Result<(), WireError> {
    let count = u16::from_le_bytes(take(rest)?);
    let at = vetted.len();
    vetted.extend_from_slice(&[0, 0]);
    let mut kept = 0_u16;
    for _ in 0..count {
        let entry = *rest;
        let name = skip_text(rest)?;
        let generation = u64::from_le_bytes(take(rest)?);
        let address = take_address(rest)?;
        let heartbeat = u64::from_le_bytes(take(rest)?);
        take::<16>(rest)?;
        if admission.admits(&Record { name, generation, address, heartbeat }) {
            vetted.extend_from_slice(&entry[..entry.len() - rest.len()]);
            kept += 1;
        }
    }
    vetted[at..at + 2].copy_from_slice(&kept.to_le_bytes());
    Ok(())
}

fn skip_delta(rest: &mut &[u8]) -> Result<(), WireError> {
    for _ in 0..=BLOCKS_MAX {
        match take::<1>(rest)? {
            [0] => return Ok(()),
            [1 | 2] => {
                let length = u16::from_le_bytes(take(rest)?);
                *rest = rest.get(usize::from(length)..).ok_or(WireError::Length)?;
            }
            _ => return Err(WireError::Unknown),
        }
    }
    Err(WireError::TooLarge)
}

fn skip_text<'a>(rest: &mut &'a [u8]) -> Result<&'a [u8], WireError> {
    let length = usize::from(u16::from_le_bytes(take(rest)?));
    let (text, after) = rest.split_at_checked(length).ok_or(WireError::Length)?;
    *rest = after;
    Ok(text)
}

fn take_address(rest: &mut &[u8]) -> Result<SocketAddr, WireError> {
    let ip: IpAddr = match take::<1>(rest)? {
        [4] => Ipv4Addr::from(take::<4>(rest)?).into(),
        [6] => Ipv6Addr::from(take::<16>(rest)?).into(),
        _ => return Err(WireError::Unknown),
    };
    Ok(SocketAddr::new(ip, u16::from_le_bytes(take(rest)?)))
}

fn take<const N: usize>(rest: &mut &[u8]) -> Result<[u8; N], WireError> {
    let (bytes, after) = rest.split_first_chunk().ok_or(WireError::Length)?;
    *rest = after;
    Ok(*bytes)
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use collective_types::identity::Fingerprint;

    use super::super::address_of;
    use super::super::admission::name_of;
    use super::*;

    const A: Fingerprint = Fingerprint([1; 32]);
    const B: Fingerprint = Fingerprint([2; 32]);
    const STRANGER: Fingerprint = Fingerprint([3; 32]);

    fn admission() -> Admission {
        let admission = Admission::default();
        admission.set_members([A, B]);
        admission
    }

    fn decode(bytes: &[u8], admission: &Admission) -> Result<ChitchatMessage, WireError> {
        Codec::default().decode(bytes, admission)
    }

    /// A Syn with one record for each fingerprint, at generation 1 and the heartbeat given.
    fn syn(records: &[(Fingerprint, u64)]) -> Vec<u8> {
        let mut bytes = vec![PLAIN];
        bytes.extend_from_slice(&45_139_u16.to_le_bytes());
        bytes.extend_from_slice(&[0, 0]);
        bytes.extend_from_slice(&(records.len() as u16).to_le_bytes());
        for (fingerprint, heartbeat) in records {
            let name = name_of(*fingerprint);
            bytes.extend_from_slice(&(name.len() as u16).to_le_bytes());
            bytes.extend_from_slice(name.as_bytes());
            bytes.extend_from_slice(&1_u64.to_le_bytes());
            address_of(*fingerprint).serialize(&mut bytes);
            for number in [*heartbeat, 0, 0] {
                bytes.extend_from_slice(&number.to_le_bytes());
            }
        }
        "cluster".to_owned().serialize(&mut bytes);
        bytes
    }

    #[test]
    fn small_and_large_messages_round_trip() {
        let admission = Admission::default();
        let many: Vec<_> = (0..=255).map(|n| (Fingerprint([n; 32]), 5)).collect();
        admission.set_members(many.iter().map(|(fingerprint, _)| *fingerprint));
        let mut codec = Codec::default();
        // Earlier messages must not affect the result.
        for (records, first) in [(&many[..2], PLAIN), (&many[..], DEFLATED), (&many[..9], DEFLATED)].repeat(2) {
            let bytes = syn(records);
            let message = codec.decode(&bytes, &admission).expect("well formed");
            let encoded = codec.encode(&message);
            assert_eq!(encoded[0], first);
            assert!(encoded.len() <= bytes.len());
            assert_eq!(encoded, Codec::default().encode(&message));
            assert_eq!(codec.decode(&encoded, &admission), Ok(message));
        }
    }

    #[test]
    fn an_incompressible_message_is_accepted() {
        use rand_core::{Rng, SeedableRng};
        let mut rng = rand_chacha::ChaCha8Rng::from_seed([2; 32]);
        let mut codec = Codec::default();
        for length in (0..70).map(|step| step * 1_000 + 1).chain([MESSAGE_BYTES_MAX]) {
            let mut bytes = vec![0; length];
            rng.fill_bytes(&mut bytes);
            let deflated = codec.deflate(&bytes).expect("there is room");
            assert_eq!(codec.inflate(&deflated[1..]), Ok(bytes), "{length} bytes");
        }
    }

    #[test]
    fn the_record_of_a_non_member_is_filtered_out() {
        let mixed = decode(&syn(&[(A, 5), (STRANGER, 5), (B, 5)]), &admission());
        assert_eq!(mixed, decode(&syn(&[(A, 5), (B, 5)]), &admission()));
        assert!(mixed.is_ok());
    }

    #[test]
    fn an_implausible_heartbeat_is_filtered_out() {
        let admission = admission();
        decode(&syn(&[(A, 5), (B, 7)]), &admission).expect("well formed");
        // One such message would make the member look dead forever: its real heartbeat never gets that high.
        let poisoned = decode(&syn(&[(A, u64::MAX), (B, 8)]), &admission);
        assert_eq!(poisoned, decode(&syn(&[(B, 8)]), &admission));
    }

    #[test]
    fn a_truncated_or_padded_message_is_an_error() {
        let bytes = syn(&[(A, 5), (B, 5)]);
        for end in 0..bytes.len() {
            assert!(decode(&bytes[..end], &admission()).is_err(), "cut at {end}");
        }
        let mut long = bytes;
        long.push(0);
        assert_eq!(decode(&long, &admission()), Err(WireError::Length));
    }

    #[test]
    fn a_decompression_bomb_is_rejected() {
        let mut encoder = flate2::write::DeflateEncoder::new(vec![DEFLATED], Compression::best());
        encoder.write_all(&vec![0; 64 * MESSAGE_BYTES_MAX]).expect("a Vec takes everything");
        let bomb = encoder.finish().expect("a Vec takes everything");
        assert!(bomb.len() < 20_000);
        assert_eq!(decode(&bomb, &admission()), Err(WireError::TooLarge));

        let mut blocks = vec![PLAIN];
        blocks.extend_from_slice(&45_139_u16.to_le_bytes());
        blocks.extend_from_slice(&[0, 2]);
        blocks.extend((0..=BLOCKS_MAX).flat_map(|_| [2, 0, 0]));
        blocks.push(0);
        assert_eq!(decode(&blocks, &admission()), Err(WireError::TooLarge));
    }

    #[test]
    fn random_bytes_are_an_error_and_no_panic() {
        use rand_core::{Rng, SeedableRng};
        let mut rng = rand_chacha::ChaCha8Rng::from_seed([1; 32]);
        let good = syn(&[(A, 5), (B, 5)]);
        for round in 0..20_000_u32 {
            let mut bytes = if round % 2 == 0 { good.clone() } else { vec![0; (rng.next_u32() % 200) as usize] };
            if round % 2 == 0 {
                let at = rng.next_u32() as usize % bytes.len();
                bytes[at] ^= 1 << (rng.next_u32() % 8);
            } else {
                rng.fill_bytes(&mut bytes);
                // With a valid header, since the first check would otherwise reject them all.
                for (to, from) in bytes.iter_mut().zip([PLAIN, 0x53, 0xb0, 0, (round % 4) as u8]) {
                    *to = from;
                }
            }
            drop(decode(&bytes, &admission()));
        }
    }
}
