//! Simulates the next release, to test forward compatibility. Like GREASE (RFC 8701), it adds whatever
//! docs/protocol.md, "Versioning", allows to frames, records and gossip, so that the current release meets such
//! additions before an upgrade.
//!
//! ```text
//! current    82 01    a2 00 07 01 09               variant 1, a map of two fields
//! next       82 01    a3 00 07 01 09 18c8 17       with a new field
//! current    82 03 81 05                           variant 3, one value
//! next       82 03 82 05 17                        with one more value
//! ```
//!
//! Maps of fields have numbers as keys, and maps of data have IDs, so they can be distinguished from the bytes alone.
//! Rosters are not changed, because their encoding is hashed.

use collective_protocols::facts::Facts;
use collective_protocols::message::{Hello, WIRE_MAX};
use collective_store::StoredRecord;
use collective_types::roster::Roster;
use minicbor::data::Type;
use minicbor::decode::Error;
use minicbor::{Decoder, Encoder};

/// The number of the added field, far from those in use, so that it will have no meaning for a long time.
const FIELD: u8 = 200;
/// The values that are added to maps of fields and to choices: a number, a text, a map with a list, bytes.
const ADDITIONS: [&[u8]; 4] = [&[0x17], b"\x63new", &[0xa1, 0x00, 0x82, 0xf5, 0xf6], &[0x42, 0xff, 0xff]];
/// How many optional values a choice has at its end at most. A remote Run has that many.
const OPTIONAL_MAX: u64 = 4;
/// The key that is added to the facts that a member gossips, and to its settings.
const NEW_KEY: &str = "next";

/// The release that a process runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Release {
    /// The code under test.
    #[default]
    Todays,
    /// The same code with additions.
    Next,
}

impl Release {
    /// Returns the software name that members publish.
    pub(crate) const fn software(self) -> &'static str {
        match self {
            Self::Todays => "sim",
            Self::Next => "sim, the next release",
        }
    }

    /// Adds the fields of this release to a frame.
    pub(crate) fn complete(self, frame: &mut Vec<u8>) {
        if self == Self::Next
            && let Ok(more) = with_additions(frame)
        {
            *frame = more;
        }
    }

    /// Adds the fields of this release to a record. Counters, changes and snapshots cannot be extended.
    pub(crate) fn stored(self, mut record: StoredRecord) -> StoredRecord {
        if let StoredRecord::Acceptor(bytes) | StoredRecord::Invite { bytes, .. } | StoredRecord::Peer { bytes, .. } =
            &mut record
        {
            self.complete(bytes);
        }
        record
    }

    /// Returns the record that only this release stores.
    pub(crate) fn own_record(self) -> Option<StoredRecord> {
        (self == Self::Next).then(|| StoredRecord::Setting { key: NEW_KEY.to_owned(), value: vec![1] })
    }

    /// Returns this release's hello as decoded by today's release, or `None` if that fails.
    pub(crate) fn hello(self, hello: Hello) -> Option<Hello> {
        if self == Self::Todays {
            return Some(hello);
        }
        let hello = Hello { wire_max: WIRE_MAX + 1, ..hello };
        minicbor::decode(&with_additions(&minicbor::to_vec(hello).ok()?).ok()?).ok()
    }

    /// Returns this release's facts as decoded by today's release, or `None` if that fails.
    pub(crate) fn facts(self, facts: Facts) -> Option<Facts> {
        if self == Self::Todays {
            return Some(facts);
        }
        let facts = Facts { wire: (facts.wire.0, WIRE_MAX + 1), ..facts };
        let mut keys = facts.to_keys();
        keys.insert(0, (NEW_KEY.to_owned(), "1".to_owned()));
        Facts::from_keys(keys.iter().map(|(key, value)| (key.as_str(), value.as_str())))
    }
}

/// Copies an item, with an addition wherever the next release may have one.
fn with_additions(item: &[u8]) -> Result<Vec<u8>, Error> {
    let mut out = Vec::with_capacity(item.len() + 32);
    copy(&mut Decoder::new(item), &mut out)?;
    Ok(out)
}

fn copy(from: &mut Decoder<'_>, out: &mut Vec<u8>) -> Result<(), Error> {
    let item = whole(from)?;
    let mut parts = Decoder::new(item);
    match parts.datatype()? {
        Type::Map if minicbor::decode::<Roster>(item).is_err() => {
            let entries = parts.map()?.unwrap_or_default();
            let has_fields = entries > 0 && is_number(&parts);
            let _ = Encoder::new(&mut *out).map(entries + u64::from(has_fields));
            for _ in 0..2 * entries {
                copy(&mut parts, out)?;
            }
            if has_fields {
                let _ = Encoder::new(&mut *out).u8(FIELD);
                add(out);
            }
        }
        Type::Array => {
            let values = parts.array()?.unwrap_or_default();
            let is_choice = values == 2 && is_number(&parts);
            let _ = Encoder::new(&mut *out).array(values);
            for value in 0..values {
                if value == 1 && is_choice && parts.datatype()? == Type::Array {
                    copy_values(&mut parts, out)?;
                } else {
                    copy(&mut parts, out)?;
                }
            }
        }
        _ => out.extend_from_slice(item),
    }
    Ok(())
}

/// Copies the values of a choice, and adds one behind the places of those that today's release may have left out.
fn copy_values(from: &mut Decoder<'_>, out: &mut Vec<u8>) -> Result<(), Error> {
    let values = from.array()?.unwrap_or_default();
    let _ = Encoder::new(&mut *out).array(values + OPTIONAL_MAX + 1);
    for _ in 0..values {
        copy(from, out)?;
    }
    for _ in 0..OPTIONAL_MAX {
        let _ = Encoder::new(&mut *out).null();
    }
    add(out);
    Ok(())
}

/// Adds one of several kinds of value, because a decoder can only skip a value if it knows its length.
fn add(out: &mut Vec<u8>) {
    out.extend_from_slice(ADDITIONS[out.len() % ADDITIONS.len()]);
}

/// Returns the bytes of the next item.
fn whole<'a>(from: &mut Decoder<'a>) -> Result<&'a [u8], Error> {
    let start = from.position();
    from.skip()?;
    Ok(&from.input()[start..from.position()])
}

fn is_number(next: &Decoder<'_>) -> bool {
    matches!(next.datatype(), Ok(Type::U8 | Type::U16 | Type::U32 | Type::U64))
}

#[cfg(test)]
mod tests {
    use collective_api::Standing;
    use collective_protocols::facts::PeerRecord;
    use collective_protocols::message::{Channel, Message};
    use collective_protocols::swim::SwimFrame;
    use collective_types::identity::{ClusterId, Fingerprint, MemberId, SessionId};
    use collective_types::name::MemberName;
    use collective_types::roster::{Member, Role, Timing, Version};

    use super::*;
    use crate::disk::Disk;

    fn next(bytes: &[u8]) -> Vec<u8> {
        let mut bytes = bytes.to_vec();
        Release::Next.complete(&mut bytes);
        bytes
    }

    fn roster() -> Roster {
        let name = MemberName::new("m0").expect("a name");
        let fingerprints = vec![Fingerprint([3; 32])];
        let member = Member { id: MemberId([1; 16]), name, role: Role::Voter, learner: false, fingerprints };
        Roster::genesis(ClusterId([2; 16]), Timing::LAN, member)
    }

    #[test]
    fn the_next_release_extends_structs_and_enums_but_not_data() {
        // [1, {0: 7, 1: 9}]; [3, [5]]; {h'aa': 1}; [7, 8], which is a version; [], an empty list.
        assert_eq!(next(&[0x82, 1, 0xa2, 0, 7, 1, 9]), [0x82, 1, 0xa3, 0, 7, 1, 9, 0x18, 200, 0x63, b'n', b'e', b'w']);
        let choice = next(&[0x82, 3, 0x81, 5]);
        assert!(choice.starts_with(&[0x82, 3, 0x86, 5, 0xf6, 0xf6, 0xf6, 0xf6]) && choice.len() > 8, "{choice:?}");
        for data in [&[0xa1, 0x41, 0xaa, 1][..], &[0x82, 7, 8], &[0x80], &[0xa0]] {
            assert_eq!(next(data), data);
        }
    }

    #[test]
    fn decoding_a_frame_ignores_fields_added_by_the_next_release() {
        let message = Message::Swim(SwimFrame::Ack { seq: 7, incarnation: 9 });
        let frame = next(&message.encode());
        assert!(frame.len() > message.encode().len());
        assert_eq!(Message::decode(Channel::Swim, &frame), Ok(message));
    }

    #[test]
    fn a_roster_stays_byte_for_byte_what_its_hash_covers() {
        let roster = minicbor::to_vec(roster()).expect("a Vec takes everything");
        assert_eq!(next(&roster), roster);
        // {0: roster}, the form in which a decided roster is sent.
        let encoded = next(&[&[0xa1, 0][..], &roster].concat());
        assert_eq!(encoded[2..][..roster.len()], roster);
        assert!(encoded.len() > 2 + roster.len());
    }

    #[test]
    fn todays_release_starts_from_what_the_next_one_stored() {
        let id = MemberId([1; 16]);
        let peer = PeerRecord {
            addresses: vec!["192.0.2.1:7461".to_owned()],
            incarnation: 3,
            sequence: 4,
            ..PeerRecord::default()
        };
        let record = StoredRecord::Peer { id, bytes: minicbor::to_vec(&peer).expect("a Vec takes everything") };
        let stored = Release::Next.stored(record.clone());
        assert_ne!(stored, record);
        let mut disk = Disk::default();
        disk.commit(&[stored, Release::Next.own_record().expect("it has one")]);
        let kept = disk.load().expect("readable");
        assert_eq!((kept.peers.get(&id), kept.damage.is_empty()), (Some(&peer), true), "{:?}", kept.damage);
    }

    #[test]
    fn gossip_and_hello_read_as_they_would_without_the_additions() {
        let facts = Facts { standing: Standing::Seated, incarnation: 5, wire: (1, 1), ..Facts::default() };
        assert_eq!(Release::Next.facts(facts.clone()), Some(Facts { wire: (1, WIRE_MAX + 1), ..facts }));

        let hello = Hello {
            wire_min: 1,
            wire_max: WIRE_MAX,
            software: "x".to_owned(),
            cluster: ClusterId([2; 16]),
            session: SessionId([4; 8]),
            version: Version::default(),
        };
        let read = Release::Next.hello(hello.clone()).expect("readable");
        assert!(read.speaks_ours());
        assert_eq!(read, Hello { wire_max: WIRE_MAX + 1, ..hello });
    }
}
