//! The messages of the sync protocol, and the packing and compression of changes into size-limited frames.

use std::io::{Read, Write};

use collective_db::{CHANGE_BYTES_MAX, ChangeId, Generation, LogicalTime, Missing, NewChange, ShardId, Vector};
use flate2::Compression;
use flate2::read::DeflateDecoder;
use flate2::write::DeflateEncoder;
use minicbor::{Decode, Encode};

/// Maximum size of a frame in bytes.
pub const FRAME_BYTES_MAX: usize = 256 * 1024;
/// Maximum size in bytes of the changes in a frame. The rest is for the other fields.
const BODY_BYTES_MAX: usize = FRAME_BYTES_MAX - 1024;
/// Maximum size in bytes of an inflated body.
const INFLATED_BYTES_MAX: usize = BODY_BYTES_MAX;
/// Size in bytes of the changes that are sent in one frame, unless a single change is larger. A member applies them
/// within milliseconds and can handle its leases before the next frame.
pub(super) const SENT_BYTES: usize = 128 * 1024;
/// Smaller bodies are not deflated. A compressor starts by clearing 300 kB of memory, which takes longer than sending
/// the two or three packets that it would save.
const DEFLATE_BYTES_MIN: usize = 4_096;
/// Maximum number of entries in a message about durable changes. Each entry takes some 30 bytes.
const ENTRIES_MAX: usize = 4_000;

// A single change always fits, so every pull makes progress.
const _: () = assert!(CHANGE_BYTES_MAX + 4 <= BODY_BYTES_MAX && SENT_BYTES <= BODY_BYTES_MAX);

/// A malformed frame. Nothing was changed, and the link should be closed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SyncError {
    /// The body cannot be decompressed, or exceeds the limit when it is.
    #[error("a sync frame cannot be decompressed within the size limit")]
    Inflate,
    /// The lengths of its changes do not add up.
    #[error("a sync frame ends in the middle of a change")]
    Cut,
    /// The frame does not have one digest per document.
    #[error("a sync frame does not have a digest for each document")]
    Digests,
    /// A snapshot is larger than any document.
    #[error("a snapshot exceeds the size limit")]
    Endless,
    /// The frame has no changes but announces more.
    #[error("a sync frame is empty but announces more data")]
    NoProgress,
}

/// The messages on a sync stream.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub enum SyncMessage {
    /// Asks for digests.
    #[n(0)]
    Compare {
        /// Repeated in every answer.
        #[n(0)]
        round: u64,
        /// The sender's digest of its whole database.
        #[cbor(n(1), with = "minicbor::bytes")]
        root: [u8; 8],
    },
    /// Answers [`SyncMessage::Compare`].
    #[n(1)]
    Digests {
        /// The round of the request.
        #[n(0)]
        round: u64,
        /// The sender's digest of its whole database.
        #[cbor(n(1), with = "minicbor::bytes")]
        root: [u8; 8],
        /// Eight bytes per document, or nothing when both roots are equal.
        #[cbor(n(2), with = "minicbor::bytes")]
        digests: Vec<u8>,
    },
    /// Asks for the changes of a document that the sender lacks.
    #[n(2)]
    Pull {
        /// Repeated in every answer.
        #[n(0)]
        round: u64,
        /// The document.
        #[n(1)]
        shard: ShardId,
        /// Its generation at the sender.
        #[n(2)]
        generation: Generation,
        /// The changes that the sender has, durable or not.
        #[n(3)]
        vector: Vector,
    },
    /// Answers a pull or pushes new changes.
    #[n(3)]
    Changes(#[n(0)] Changes),
    /// Reports what is durable at the sender: for each entry's actor, every change up to that entry.
    #[n(4)]
    Durable {
        /// The last durable change of each actor.
        #[n(0)]
        entries: Vec<ChangeId>,
    },
    /// Asks which changes of these entries' actors are durable at the receiver. [`SyncMessage::Durable`] is the answer.
    #[n(5)]
    Ask {
        /// The last change of each actor that the sender asks about.
        #[n(0)]
        entries: Vec<ChangeId>,
    },
    /// Answers a pull by a member that lacks changes which the sender has compacted.
    #[n(6)]
    Snapshot {
        /// The round of the pull.
        #[n(0)]
        round: u64,
        /// The document.
        #[n(1)]
        shard: ShardId,
        /// The next bytes of the document.
        #[cbor(n(2), with = "minicbor::bytes")]
        part: Vec<u8>,
        /// Whether more of them follow.
        #[n(3)]
        more: bool,
    },
    /// Asks a voter what it has stored, for the read barrier (R14).
    #[n(7)]
    Barrier {
        /// Repeated in the answer.
        #[n(0)]
        round: u64,
        /// The `mark` of the last answer on this link, or 0.
        #[n(1)]
        since: u64,
        /// Whether the answer may wait for the report about a change that was just sent, to share its packet.
        #[n(2)]
        may_wait: bool,
    },
    /// Answers [`SyncMessage::Barrier`].
    #[n(8)]
    Tips(#[n(0)] Tips),
}

/// What a voter had stored when it received [`SyncMessage::Barrier`].
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Tips {
    /// The round of the request.
    #[n(0)]
    pub round: u64,
    /// The number of changes that the voter has stored in this run, plus one.
    #[n(1)]
    pub mark: u64,
    /// The logical time of its latest change.
    #[n(2)]
    pub latest: LogicalTime,
    /// The last changes of each document that has changed after the mark `since`.
    #[n(3)]
    pub tips: Vec<ChangeId>,
}

impl SyncMessage {
    /// Returns messages that report durable changes.
    pub fn durable(ids: impl IntoIterator<Item = ChangeId>) -> Vec<Self> {
        let mut last = std::collections::BTreeMap::new();
        for id in ids {
            let seq = last.entry((id.shard, id.generation, id.actor)).or_insert(0);
            *seq = id.seq.max(*seq);
        }
        let entries: Vec<_> = last
            .into_iter()
            .map(|((shard, generation, actor), seq)| ChangeId { shard, generation, actor, seq })
            .collect();
        entries.chunks(ENTRIES_MAX).map(|entries| Self::Durable { entries: entries.to_vec() }).collect()
    }

    /// Returns messages that ask which of these changes are durable at the receiver.
    pub fn ask(entries: Vec<ChangeId>) -> impl Iterator<Item = Self> {
        let chunks: Vec<_> = entries.chunks(ENTRIES_MAX).map(<[_]>::to_vec).collect();
        chunks.into_iter().map(|entries| Self::Ask { entries })
    }
}

/// How the body of a frame of changes is packed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum Encoding {
    /// Uncompressed.
    #[n(0)]
    Raw,
    /// Deflated (RFC 1951).
    #[n(1)]
    Deflate,
}

/// Changes of one document. Each one comes after those it depends on.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Changes {
    /// The round of the pull, or 0 for changes that are pushed.
    #[n(0)]
    pub round: u64,
    /// The document.
    #[n(1)]
    pub shard: ShardId,
    /// Its generation.
    #[n(2)]
    pub generation: Generation,
    /// How `body` is packed.
    #[n(3)]
    pub encoding: Encoding,
    /// The changes. Each one follows its length, four bytes in big-endian order.
    #[cbor(n(4), with = "minicbor::bytes")]
    pub body: Vec<u8>,
    /// Whether another pull would return more.
    #[n(5)]
    pub more: bool,
}

impl Changes {
    /// Packs the changes that a peer lacks into the answer to its pull.
    pub(super) fn of_pull(round: u64, shard: ShardId, generation: Generation, missing: Missing) -> Self {
        let (encoding, body, packed) = pack(&missing.changes.iter().map(Vec::as_slice).collect::<Vec<_>>());
        let more = missing.more || packed < missing.changes.len();
        Self { round, shard, generation, encoding, body, more }
    }

    /// Returns the changes in the frame, which are not checked yet. `inflated` keeps them if they were deflated.
    ///
    /// # Errors
    /// [`SyncError`] if the body is truncated, or too large when decompressed.
    pub fn unpack<'a>(&'a self, inflated: &'a mut Vec<u8>) -> Result<Vec<&'a [u8]>, SyncError> {
        let mut rest = match self.encoding {
            Encoding::Raw => &self.body[..],
            Encoding::Deflate => {
                *inflated = inflate(&self.body)?;
                inflated
            }
        };
        let mut changes = Vec::new();
        while !rest.is_empty() {
            let (len, behind) = rest.split_first_chunk().ok_or(SyncError::Cut)?;
            let len = usize::try_from(u32::from_be_bytes(*len)).map_err(|_| SyncError::Cut)?;
            let (change, behind) = behind.split_at_checked(len).ok_or(SyncError::Cut)?;
            changes.push(change);
            rest = behind;
        }
        Ok(changes)
    }
}

/// Splits a packed document into messages that answer a pull.
pub(super) fn parts(round: u64, shard: ShardId, packed: &[u8]) -> Vec<SyncMessage> {
    let parts = packed.chunks(SENT_BYTES).enumerate();
    let last = packed.len().div_ceil(SENT_BYTES) - 1;
    parts
        .map(|(number, part)| SyncMessage::Snapshot { round, shard, part: part.to_vec(), more: number < last })
        .collect()
}

/// Packs new changes into messages for every link, in their order.
pub fn push(changes: &[NewChange]) -> Vec<SyncMessage> {
    let mut messages = Vec::new();
    for changes in changes.chunk_by(|a, b| (a.id.shard, a.id.generation) == (b.id.shard, b.id.generation)) {
        let ChangeId { shard, generation, .. } = changes[0].id;
        let changes: Vec<_> = changes.iter().map(|change| &*change.bytes).collect();
        let mut rest = &changes[..];
        while !rest.is_empty() {
            let (encoding, body, packed) = pack(rest);
            messages.push(SyncMessage::Changes(Changes { round: 0, shard, generation, encoding, body, more: false }));
            debug_assert!(packed > 0, "each frame must make progress");
            rest = &rest[packed..];
        }
    }
    messages
}

/// Packs as many changes as fit into one frame, but at least one. Returns their number.
fn pack(changes: &[&[u8]]) -> (Encoding, Vec<u8>, usize) {
    let mut bytes = 0;
    let fits = |change: &&&[u8]| {
        bytes += change.len() + 4;
        bytes <= SENT_BYTES
    };
    let count = changes.iter().take_while(fits).count().max(1).min(changes.len());
    let body = join(&changes[..count]);
    if body.len() >= DEFLATE_BYTES_MIN {
        let deflated = deflate(&body);
        if deflated.len() < body.len() {
            return (Encoding::Deflate, deflated, count);
        }
    }
    (Encoding::Raw, body, count)
}

fn join(changes: &[&[u8]]) -> Vec<u8> {
    let mut body = Vec::with_capacity(changes.iter().map(|change| 4 + change.len()).sum());
    for change in changes {
        body.extend(u32::try_from(change.len()).unwrap_or(u32::MAX).to_be_bytes());
        body.extend_from_slice(change);
    }
    body
}

fn deflate(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = DeflateEncoder::new(Vec::new(), Compression::fast());
    // Writing into a Vec cannot fail. If it did, the bytes would be sent uncompressed.
    encoder.write_all(bytes).and_then(|()| encoder.finish()).unwrap_or_else(|_| bytes.to_vec())
}

fn inflate(bytes: &[u8]) -> Result<Vec<u8>, SyncError> {
    let mut inflated = Vec::new();
    // One byte beyond the limit is enough to detect a decompression bomb.
    let mut decoder = DeflateDecoder::new(bytes).take(INFLATED_BYTES_MAX as u64 + 1);
    decoder.read_to_end(&mut inflated).map_err(|_| SyncError::Inflate)?;
    if inflated.len() > INFLATED_BYTES_MAX { Err(SyncError::Inflate) } else { Ok(inflated) }
}

#[cfg(test)]
mod tests {
    use collective_types::identity::Actor;

    use super::*;

    #[test]
    fn an_answer_holds_the_changes_that_fit_but_at_least_one_and_announces_the_rest() {
        let half = SENT_BYTES / 2 - 4;
        for (sizes, count) in [([half, half], 2), ([half, half + 1], 1), ([SENT_BYTES, 1], 1)] {
            let changes = sizes.map(|size| vec![7; size]);
            let missing = Missing { changes: changes.to_vec(), more: false };
            let frame = Changes::of_pull(1, ShardId::SETTINGS, Generation::default(), missing);
            assert_eq!((frame.encoding, frame.more), (Encoding::Deflate, count < 2), "{sizes:?}");
            assert_eq!(frame.unpack(&mut Vec::new()).expect("a frame"), changes[..count], "{sizes:?}");
        }
    }

    #[test]
    fn a_body_is_inflated_up_to_the_size_limit() {
        for (size, is_valid) in [(INFLATED_BYTES_MAX, true), (INFLATED_BYTES_MAX + 1, false)] {
            assert_eq!(inflate(&deflate(&vec![0; size])).is_ok(), is_valid);
        }
    }

    #[test]
    fn a_report_names_the_last_change_of_each_actor() {
        let id = |actor, seq| ChangeId::new(ShardId::SETTINGS, Actor([actor; 16]), seq);
        let report = SyncMessage::durable([id(1, 2), id(2, 1), id(1, 3), id(1, 1)]);
        assert_eq!(report, [SyncMessage::Durable { entries: vec![id(1, 3), id(2, 1)] }]);
    }
}
