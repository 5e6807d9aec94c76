//! The on-disk record format: encodes records as keys and checksummed values, and back. docs/storage.md has the tables.

use std::collections::BTreeSet;

use collective_types::identity::{InviteId, MemberId};
use data_encoding::HEXLOWER;

use super::metadata_copy::Records;
use super::{
    Actor, DOCUMENT_FORMAT, Damage, Loaded, RecordKind, SETTING_KEY_BYTES_MAX, StoreError, StoredChange, StoredRecord,
    VALUE_BYTES_MAX,
};

/// The version of the whole file: which keys there are and what they mean.
pub(super) const FILE_VERSION: u32 = 1;
/// The newest version that this program knows. Earlier releases refuse all after the first.
pub(super) const FILE_VERSION_MAX: u32 = 8;
/// The version of the frame around every value. Its first nine bytes mean the same in every version.
pub(super) const FRAME_VERSION: u8 = 1;
/// Version, length of the payload, checksum.
const FRAME_BYTES: usize = 1 + 4 + 4;

/// The key of the file version, before all others.
pub(super) const FILE_VERSION_KEY: &[u8] = &[0];

// The first byte of a key. Numbers are never reused.
const INCARNATION: u8 = 1;
const SEQUENCE: u8 = 2;
const ROSTER: u8 = 3;
const ACCEPTOR: u8 = 4;
const INVITE: u8 = 5;
const PEER: u8 = 6;
const SETTING: u8 = 7;
const SNAPSHOT: u8 = 8;
const CHANGE: u8 = 9;

/// The properties that a file version encodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Kind {
    pub(super) content: Content,
    /// Whether the journal must be replayed.
    pub(super) has_journal: bool,
}

/// The content of a file that some earlier release cannot read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Content {
    /// Whether documents are stored without their history.
    has_snapshots: bool,
    /// Whether documents are in format 2.
    has_format_2: bool,
}

impl Content {
    /// Returns the content after an operation.
    pub(super) fn after(self, operation: &Operation) -> Self {
        Self {
            has_snapshots: self.has_snapshots || is_snapshot(operation),
            has_format_2: self.has_format_2 || begins_format_2(operation),
        }
    }
}

impl Kind {
    pub(super) const fn of(version: u32) -> Self {
        let flags = version.saturating_sub(FILE_VERSION);
        let content = Content { has_snapshots: flags & 2 != 0, has_format_2: flags & 4 != 0 };
        Self { content, has_journal: flags & 1 != 0 }
    }

    pub(super) fn version(self) -> u32 {
        let Content { has_snapshots, has_format_2 } = self.content;
        FILE_VERSION + u32::from(self.has_journal) + 2 * u32::from(has_snapshots) + 4 * u32::from(has_format_2)
    }
}

/// An operation on the ordered map of keys and values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Operation {
    Put {
        key: Vec<u8>,
        value: Vec<u8>,
    },
    Delete {
        key: Vec<u8>,
    },
    /// Deletes every key from `first` to `last`, inclusive.
    DeleteRange {
        first: Vec<u8>,
        last: Vec<u8>,
    },
}

impl Operation {
    /// Returns whether this is about a small record and not about a document.
    pub(super) fn is_small(&self) -> bool {
        let (Self::Put { key, .. } | Self::Delete { key } | Self::DeleteRange { first: key, .. }) = self;
        is_small(key)
    }

    /// Returns how many bytes this adds to the database.
    pub(super) fn bytes(&self) -> usize {
        match self {
            Self::Put { key, value } => key.len() + value.len(),
            Self::Delete { .. } | Self::DeleteRange { .. } => 0,
        }
    }
}

/// Appends the operations for a record to `out`.
pub(super) fn operations(record: &StoredRecord, out: &mut Vec<Operation>) -> Result<(), StoreError> {
    match record {
        StoredRecord::Incarnation(number) => out.push(put(vec![INCARNATION], &number.to_be_bytes())?),
        StoredRecord::Sequence(number) => out.push(put(vec![SEQUENCE], &number.to_be_bytes())?),
        StoredRecord::Roster(bytes) => out.push(put(vec![ROSTER], bytes)?),
        StoredRecord::Acceptor(bytes) => out.push(put(vec![ACCEPTOR], bytes)?),
        StoredRecord::Invite { id, bytes } => out.push(put(key(INVITE, &[&id.0]), bytes)?),
        StoredRecord::DropInvite(id) => out.push(Operation::Delete { key: key(INVITE, &[&id.0]) }),
        StoredRecord::Peer { id, bytes } => out.push(put(key(PEER, &[&id.0]), bytes)?),
        StoredRecord::Setting { key: name, .. } if name.len() > SETTING_KEY_BYTES_MAX => {
            return Err(StoreError::Refused(format!("the key of a setting has {} bytes", name.len())));
        }
        StoredRecord::Setting { key: name, value } => out.push(put(key(SETTING, &[name.as_bytes()]), value)?),
        StoredRecord::Change { shard, generation, actor, seq, bytes } => {
            out.push(put(change_key(*shard, *generation, actor, *seq), bytes)?);
        }
        // The history is stored in its own files.
        StoredRecord::Past { .. } | StoredRecord::PastMended { .. } => {}
        StoredRecord::Snapshot { shard, generation, bytes, covers } => {
            out.push(put(key(SNAPSHOT, &[&[*shard], &generation.to_be_bytes()]), bytes)?);
            out.extend(covers.iter().map(|(actor, seq)| Operation::DeleteRange {
                first: change_key(*shard, *generation, actor, 0),
                last: change_key(*shard, *generation, actor, *seq),
            }));
        }
    }
    Ok(())
}

/// The key for the frame of the small records' copy. The database has no such key.
const COPY_KEY: &[u8] = b"vital";

/// Returns whether a key belongs to the second copy, which has every kind but the file version and the documents.
pub(super) fn is_small(key: &[u8]) -> bool {
    key.first().is_some_and(|kind| (INCARNATION..=SETTING).contains(kind))
}

/// Returns whether a key is that of another member's record.
pub(super) fn is_peer(key: &[u8]) -> bool {
    key.first() == Some(&PEER)
}

/// Returns whether an operation stores a document without its history.
pub(super) fn is_snapshot(operation: &Operation) -> bool {
    matches!(operation, Operation::Put { key, .. } if key.first() == Some(&SNAPSHOT))
}

/// Returns whether an operation stores the setting [`DOCUMENT_FORMAT`].
pub(super) fn begins_format_2(operation: &Operation) -> bool {
    matches!(operation, Operation::Put { key, .. } if key.split_first() == Some((&SETTING, DOCUMENT_FORMAT.as_bytes())))
}

/// Returns whether a key is that of a change.
pub(super) fn is_change(key: &[u8]) -> bool {
    key.first() == Some(&CHANGE)
}

/// Returns whether a key is one that safety depends on: a counter, the roster or a promise. R1, R9.
pub(super) fn is_promise(key: &[u8]) -> bool {
    key.first().is_some_and(|kind| (INCARNATION..=ACCEPTOR).contains(kind))
}

/// The range of the keys of all small records: the first one, and the one after the last.
pub(super) const SMALL: (&[u8], &[u8]) = (&[INCARNATION], &[SNAPSHOT]);

/// Returns ranges that cover all keys, each as its first key and the one after its last: one range for the small
/// records, and two for each document.
pub(super) fn sections() -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> {
    let documents = [SNAPSHOT, CHANGE].into_iter().flat_map(|kind| {
        (0..=u8::MAX)
            .map(move |shard| (vec![kind, shard], shard.checked_add(1).map_or(vec![kind + 1], |next| vec![kind, next])))
    });
    std::iter::once((vec![0], vec![SNAPSHOT])).chain(documents)
}

/// Returns whether a key belongs to a change of these documents, or, if `whole` is set, to one of their snapshots.
pub(super) fn is_of_document(key: &[u8], shards: &BTreeSet<u8>, whole: bool) -> bool {
    matches!(key, [kind, shard, ..] if (*kind == CHANGE || whole && *kind == SNAPSHOT) && shards.contains(shard))
}

/// Encodes the copy of the small records: one frame around all keys and values, each preceded by its length.
pub(super) fn copy_of(records: &Records) -> Vec<u8> {
    let mut payload = Vec::new();
    for part in records.iter().flat_map(|(key, value)| [key, value]) {
        payload.extend_from_slice(&u32::try_from(part.len()).unwrap_or(u32::MAX).to_be_bytes());
        payload.extend_from_slice(part);
    }
    frame(COPY_KEY, &payload)
}

/// Decodes a copy of the small records; returns `None` if it is damaged or of a newer version.
pub(super) fn read_copy(bytes: &[u8]) -> Option<Records> {
    let mut rest = unframe(COPY_KEY, bytes).ok()?;
    let mut part = || {
        let (length, after) = rest.split_first_chunk()?;
        let (part, after) = after.split_at_checked(usize::try_from(u32::from_be_bytes(*length)).ok()?)?;
        rest = after;
        Some(part.to_vec())
    };
    let mut records = Records::new();
    while let Some(key) = part() {
        records.insert(key, part()?);
    }
    Some(records)
}

/// Returns the value that marks a file as one of this version.
pub(super) fn file_version() -> Vec<u8> {
    file_version_of(FILE_VERSION)
}

/// Returns the value that marks a file as one of any version.
pub(super) fn file_version_of(version: u32) -> Vec<u8> {
    frame(FILE_VERSION_KEY, &version.to_be_bytes())
}

/// Reads the version of a file from the value of [`FILE_VERSION_KEY`].
pub(super) fn read_file_version(value: &[u8]) -> Result<u32, &'static str> {
    let payload = match unframe(FILE_VERSION_KEY, value) {
        Ok(payload) => payload,
        // Only the version of the frame can be read then, and it is newer, too.
        Err(FrameError::Newer(version)) => return Ok(version.into()),
        Err(FrameError::Damaged(reason)) => return Err(reason),
    };
    payload.try_into().map(u32::from_be_bytes).map_err(|_| "the file version is not four bytes")
}

/// Adds one stored key and value to what was loaded, or to the damaged records.
///
/// # Errors
/// The version of the frame, if it is newer than this program knows.
pub(super) fn absorb(loaded: &mut Loaded, key: &[u8], value: &[u8]) -> Result<(), u8> {
    if key == FILE_VERSION_KEY {
        return Ok(());
    }
    let (kind, shard) = classify(key);
    let reason = match unframe(key, value) {
        Ok(payload) => match place(loaded, key, payload) {
            Ok(()) => return Ok(()),
            Err(reason) => reason,
        },
        Err(FrameError::Newer(version)) => return Err(version),
        Err(FrameError::Damaged(reason)) => reason,
    };
    let key = HEXLOWER.encode(&key[..key.len().min(40)]);
    loaded.damaged.push(Damage { kind, shard, key, reason });
    Ok(())
}

/// Adds a verified payload to the field for its key.
fn place(loaded: &mut Loaded, key: &[u8], payload: &[u8]) -> Result<(), &'static str> {
    const BAD_KEY: &str = "its key has the wrong length";
    let number = || payload.try_into().map(u64::from_be_bytes).map_err(|_| "its value is not eight bytes");
    let [kind, rest @ ..] = key else { return Err("its key is empty") };
    match (*kind, rest) {
        (INCARNATION, []) => loaded.incarnation = Some(number()?),
        (SEQUENCE, []) => loaded.sequence = Some(number()?),
        (ROSTER, []) => loaded.roster = Some(payload.to_vec()),
        (ACCEPTOR, []) => loaded.acceptor = Some(payload.to_vec()),
        (INVITE, id) => {
            let id = InviteId(id.try_into().map_err(|_| BAD_KEY)?);
            loaded.invites.insert(id, payload.to_vec());
        }
        (PEER, id) => {
            let id = MemberId(id.try_into().map_err(|_| BAD_KEY)?);
            loaded.peers.insert(id, payload.to_vec());
        }
        (SETTING, name) => {
            let name = std::str::from_utf8(name).map_err(|_| "its key is not valid UTF-8")?;
            loaded.settings.insert(name.to_owned(), payload.to_vec());
        }
        (SNAPSHOT, rest) => {
            let (shard, generation) =
                document(rest).filter(|(.., rest)| rest.is_empty()).map(|(s, g, _)| (s, g)).ok_or(BAD_KEY)?;
            loaded.snapshots.insert((shard, generation), payload.to_vec());
        }
        (CHANGE, rest) => {
            let (shard, generation, rest) = document(rest).ok_or(BAD_KEY)?;
            let (actor, seq) = rest.split_first_chunk().ok_or(BAD_KEY)?;
            let seq = u64::from_be_bytes(seq.try_into().map_err(|_| BAD_KEY)?);
            loaded.changes.push(StoredChange { shard, generation, actor: *actor, seq, bytes: payload.to_vec() });
        }
        _ => return Err("unknown record type"),
    }
    Ok(())
}

/// Splits the rest of a key into shard, generation and remainder.
fn document(rest: &[u8]) -> Option<(u8, u64, &[u8])> {
    let (shard, rest) = rest.split_first()?;
    let (generation, rest) = rest.split_first_chunk()?;
    Some((*shard, u64::from_be_bytes(*generation), rest))
}

/// Returns what a key is about, even if its value is damaged.
fn classify(key: &[u8]) -> (RecordKind, Option<u8>) {
    let kind = match key.first() {
        Some(&INCARNATION) => RecordKind::Incarnation,
        Some(&SEQUENCE) => RecordKind::Sequence,
        Some(&ROSTER) => RecordKind::Roster,
        Some(&ACCEPTOR) => RecordKind::Acceptor,
        Some(&INVITE) => RecordKind::Invite,
        Some(&PEER) => RecordKind::Peer,
        Some(&SETTING) => RecordKind::Setting,
        Some(&SNAPSHOT) => RecordKind::Snapshot,
        Some(&CHANGE) => RecordKind::Change,
        _ => RecordKind::Unknown,
    };
    let has_shard = matches!(kind, RecordKind::Snapshot | RecordKind::Change);
    (kind, if has_shard { key.get(1).copied() } else { None })
}

/// Creates a key from its kind and its parts. Numbers are big-endian, so that keys are ordered by their fields.
fn key(kind: u8, parts: &[&[u8]]) -> Vec<u8> {
    let mut key = Vec::with_capacity(1 + parts.iter().map(|part| part.len()).sum::<usize>());
    key.push(kind);
    parts.iter().for_each(|part| key.extend_from_slice(part));
    key
}

/// Returns the key of a change. The changes of one actor in a document are adjacent and ordered by sequence.
pub(super) fn change_key(shard: u8, generation: u64, actor: &Actor, seq: u64) -> Vec<u8> {
    key(CHANGE, &[&[shard], &generation.to_be_bytes(), actor, &seq.to_be_bytes()])
}

fn put(key: Vec<u8>, payload: &[u8]) -> Result<Operation, StoreError> {
    if payload.len() > VALUE_BYTES_MAX {
        return Err(StoreError::Refused(format!(
            "a value has {} bytes; the limit is {VALUE_BYTES_MAX}",
            payload.len()
        )));
    }
    let value = frame(&key, payload);
    Ok(Operation::Put { key, value })
}

fn frame(key: &[u8], payload: &[u8]) -> Vec<u8> {
    frame_of(FRAME_VERSION, key, payload)
}

/// Frames a value. The checksum covers the key, too, so a value under the wrong key is detected.
pub(super) fn frame_of(version: u8, key: &[u8], payload: &[u8]) -> Vec<u8> {
    let mut value = Vec::with_capacity(FRAME_BYTES + payload.len());
    value.push(version);
    value.extend_from_slice(&u32::try_from(payload.len()).unwrap_or(u32::MAX).to_be_bytes());
    value.extend_from_slice(&checksum(&value, key, payload).to_be_bytes());
    value.extend_from_slice(payload);
    value
}

enum FrameError {
    Damaged(&'static str),
    Newer(u8),
}

fn unframe<'a>(key: &[u8], value: &'a [u8]) -> Result<&'a [u8], FrameError> {
    let (head, payload) = value.split_at_checked(FRAME_BYTES).ok_or(FrameError::Damaged("it is truncated"))?;
    let (head, sum) = head.split_at(FRAME_BYTES - 4);
    if head[1..] != u32::try_from(payload.len()).unwrap_or(u32::MAX).to_be_bytes() {
        return Err(FrameError::Damaged("its length is wrong"));
    }
    if sum != checksum(head, key, payload).to_be_bytes() {
        return Err(FrameError::Damaged("its checksum is wrong"));
    }
    // Checked last, because a damaged byte must not look like a newer version.
    if head[0] > FRAME_VERSION {
        return Err(FrameError::Newer(head[0]));
    }
    Ok(payload)
}

/// Returns the CRC32C of version and length, key, and payload.
fn checksum(head: &[u8], key: &[u8], payload: &[u8]) -> u32 {
    let sum = crc32c::crc32c(head);
    let sum = crc32c::crc32c_append(sum, key);
    crc32c::crc32c_append(sum, payload)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn one(record: &StoredRecord) -> Operation {
        let mut out = Vec::new();
        operations(record, &mut out).expect("within bounds");
        out.remove(0)
    }

    fn framed(record: &StoredRecord) -> (Vec<u8>, Vec<u8>) {
        match one(record) {
            Operation::Put { key, value } => (key, value),
            other => panic!("not a put: {other:?}"),
        }
    }

    #[test]
    fn every_record_has_its_pinned_bytes() {
        let (shard, generation, actor) = (7, 2, [0xab; 16]);
        let bytes = || b"payload".to_vec();
        let records = [
            ("incarnation", StoredRecord::Incarnation(3)),
            ("sequence", StoredRecord::Sequence(4)),
            ("roster", StoredRecord::Roster(bytes())),
            ("acceptor", StoredRecord::Acceptor(bytes())),
            ("invite", StoredRecord::Invite { id: InviteId([1; 8]), bytes: bytes() }),
            ("peer", StoredRecord::Peer { id: MemberId([2; 16]), bytes: bytes() }),
            ("setting", StoredRecord::Setting { key: "name".into(), value: bytes() }),
            ("snapshot", StoredRecord::Snapshot { shard, generation, bytes: bytes(), covers: Vec::new() }),
            ("change", StoredRecord::Change { shard, generation, actor, seq: 258, bytes: bytes().into() }),
        ];
        let samples = records.iter().map(|(name, record)| (*name, <[_; 2]>::from(framed(record)).concat()));
        test_support::assert_pinned(include_str!("pinned.txt"), samples.chain([("file-version", file_version())]));
    }

    #[test]
    fn keys_of_changes_are_ordered_by_shard_generation_actor_and_number() {
        let mut keys = vec![
            change_key(0, 0, &[1; 16], 1),
            change_key(0, 0, &[1; 16], 256),
            change_key(0, 0, &[2; 16], 2),
            change_key(0, 1, &[0; 16], 1),
            change_key(0, 256, &[0; 16], 1),
            change_key(1, 0, &[0; 16], 1),
        ];
        let sorted = keys.clone();
        keys.reverse();
        keys.sort();
        assert_eq!(keys, sorted);
    }

    #[test]
    fn every_flipped_bit_of_a_value_is_found() {
        let (key, value) = framed(&StoredRecord::Setting { key: "name".into(), value: b"mgt1".to_vec() });
        for bit in 0..value.len() * 8 {
            let mut damaged = value.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            let mut loaded = Loaded::default();
            assert_eq!(absorb(&mut loaded, &key, &damaged), Ok(()), "bit {bit} passes for a newer version");
            assert!(loaded.settings.is_empty() && loaded.damaged.len() == 1, "bit {bit} went unnoticed");
        }
    }

    #[test]
    fn a_value_under_a_foreign_key_is_damaged() {
        let (_, value) = framed(&StoredRecord::Invite { id: InviteId([1; 8]), bytes: b"x".to_vec() });
        let (key, _) = framed(&StoredRecord::Invite { id: InviteId([2; 8]), bytes: b"x".to_vec() });
        let mut loaded = Loaded::default();
        assert_eq!(absorb(&mut loaded, &key, &value), Ok(()));
        assert_eq!(loaded.damaged[0].kind, RecordKind::Invite);
    }

    #[test]
    fn a_damaged_change_names_its_shard() {
        let (key, mut value) =
            framed(&StoredRecord::Change { shard: 41, generation: 0, actor: [1; 16], seq: 1, bytes: (*b"x").into() });
        value.truncate(5);
        let mut loaded = Loaded::default();
        assert_eq!(absorb(&mut loaded, &key, &value), Ok(()));
        assert_eq!((loaded.damaged[0].shard, loaded.damaged[0].reason), (Some(41), "it is truncated"));
        assert!(!loaded.has_forgotten_promises());
    }

    #[test]
    fn a_frame_of_a_newer_version_is_distinguished_from_damage() {
        let key = [ROSTER];
        let mut value = vec![FRAME_VERSION + 1, 0, 0, 0, 1];
        value.extend_from_slice(&checksum(&value, &key, b"?").to_be_bytes());
        value.push(b'?');
        assert_eq!(absorb(&mut Loaded::default(), &key, &value), Err(FRAME_VERSION + 1));
    }

    #[test]
    fn keys_of_the_wrong_shape_are_damage_and_never_a_panic() {
        let keys: [&[u8]; 9] = [&[], &[1, 1], &[5, 1], &[6], &[7, 0xff], &[8, 1], &[8; 11], &[9, 1, 2], &[200]];
        for key in keys {
            let mut loaded = Loaded::default();
            assert_eq!(absorb(&mut loaded, key, &frame(key, &[0; 8])), Ok(()));
            assert_eq!(loaded.damaged.len(), 1, "{key:?}");
        }
    }

    #[test]
    fn a_record_that_exceeds_a_limit_is_rejected() {
        let long = StoredRecord::Setting { key: "k".repeat(SETTING_KEY_BYTES_MAX + 1), value: Vec::new() };
        let large = StoredRecord::Roster(vec![0; VALUE_BYTES_MAX + 1]);
        for record in [long, large] {
            assert!(matches!(operations(&record, &mut Vec::new()), Err(StoreError::Refused(_))));
        }
    }

    #[test]
    fn a_setting_may_have_a_key_of_the_maximum_length() {
        let record = StoredRecord::Setting { key: "k".repeat(SETTING_KEY_BYTES_MAX), value: Vec::new() };
        assert_eq!(operations(&record, &mut Vec::new()), Ok(()));
    }
}
