//! The in-memory log of a document's recent changes. It serves peers that are only slightly behind, and records the
//! replaced values that the history needs.

use std::collections::VecDeque;
use std::sync::Arc;

use automerge::ChangeHash;
use collective_types::identity::Actor;
use minicbor::{Decode, Decoder, Encode, Encoder, decode, encode};
use smallvec::SmallVec;
use smol_str::SmolStr;

use super::Vector;
use super::decode::Parsed;
use super::logical_time::{LogicalTime, Timestamp};

/// A value that a later change replaced.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Encode, Decode)]
#[cbor(map)]
pub(super) struct Replaced {
    /// The operation that wrote it.
    #[n(0)]
    pub(super) counter: u32,
    /// The author of that operation.
    #[n(1)]
    pub(super) actor: Actor,
    /// The value.
    #[cbor(n(2), encode_with = "encode_text", decode_with = "decode_text")]
    pub(super) value: SmolStr,
    /// When it was written, by the author's wall clock, in seconds.
    #[n(3)]
    pub(super) time: u32,
    /// Its logical time; none in document format 1.
    #[n(4)]
    pub(super) logical_time: Option<LogicalTime>,
}

/// The values that one operation replaced: mostly one.
pub(super) type ReplacedValues = SmallVec<Replaced, 1>;

impl Replaced {
    pub(super) fn timestamp(&self) -> Timestamp {
        Timestamp { seconds: self.time.into(), logical: self.logical_time.unwrap_or_default() }
    }
}

/// A change in the history, with the values that it replaced.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Encode, Decode)]
#[cbor(map)]
pub struct PastChange {
    /// The change as Automerge encodes it.
    #[cbor(n(0), encode_with = "encode_bytes", decode_with = "decode_bytes")]
    pub(super) bytes: Arc<[u8]>,
    /// The values that it replaced. Their own changes may be too old to be kept.
    #[n(1)]
    pub(super) replaced: Vec<Replaced>,
}

impl PastChange {
    pub(super) fn new(bytes: impl Into<Arc<[u8]>>) -> Self {
        Self { bytes: bytes.into(), replaced: Vec::new() }
    }
}

fn encode_text<C, W: encode::Write>(text: &str, to: &mut Encoder<W>, _: &mut C) -> Result<(), encode::Error<W::Error>> {
    to.str(text)?.ok()
}

fn decode_text<C>(from: &mut Decoder<'_>, _: &mut C) -> Result<SmolStr, decode::Error> {
    from.str().map(SmolStr::new)
}

fn encode_bytes<C, W: encode::Write>(
    bytes: &[u8],
    to: &mut Encoder<W>,
    _: &mut C,
) -> Result<(), encode::Error<W::Error>> {
    to.bytes(bytes)?.ok()
}

fn decode_bytes<C>(from: &mut Decoder<'_>, _: &mut C) -> Result<Arc<[u8]>, decode::Error> {
    from.bytes().map(Arc::from)
}

/// A change in the log.
#[derive(Clone, Debug)]
pub(super) struct Logged {
    pub(super) actor: Actor,
    pub(super) seq: u64,
    hash: ChangeHash,
    max_op: u64,
    pub(super) entry: PastChange,
}

/// The latest changes of a document. Each one comes after those it depends on.
#[derive(Clone, Debug, Default)]
pub(super) struct Log(VecDeque<Logged>);

impl Log {
    pub(super) fn push(&mut self, change: &Parsed, bytes: Arc<[u8]>) {
        let Parsed { actor, seq, hash, .. } = *change;
        let entry = PastChange::new(bytes);
        self.0.push_back(Logged { actor, seq, hash, max_op: change.max_op(), entry });
    }

    /// Adds a change that the Automerge library has validated.
    pub(super) fn push_known(&mut self, actor: Actor, seq: u64, hash: ChangeHash, max_op: u64, bytes: Vec<u8>) {
        let entry = PastChange::new(bytes);
        self.0.push_back(Logged { actor, seq, hash, max_op, entry });
    }

    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = &Logged> {
        self.0.iter()
    }

    /// Returns the counter of the last operation of a change.
    pub(super) fn max_op_of(&self, hash: &ChangeHash) -> Option<u64> {
        self.0.iter().rev().find(|change| change.hash == *hash).map(|change| change.max_op)
    }

    pub(super) fn hash_of(&self, actor: Actor, seq: u64) -> Option<ChangeHash> {
        self.0.iter().rev().find(|change| (change.actor, change.seq) == (actor, seq)).map(|change| change.hash)
    }

    /// Records the values that a change replaced.
    pub(super) fn set_replaced(&mut self, actor: Actor, seq: u64, replaced: Vec<Replaced>) {
        if let Some(change) = self.0.iter_mut().rev().find(|change| (change.actor, change.seq) == (actor, seq)) {
            change.entry.replaced = replaced;
        }
    }

    /// Drops the changes that a vector covers.
    pub(super) fn forget(&mut self, covered: &Vector) {
        self.0.retain(|change| covered.get(&change.actor).is_none_or(|seq| change.seq > *seq));
    }
}
