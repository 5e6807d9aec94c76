//! A snapshot of a document: its current values and its version vector, without history.
//!
//! That is enough to keep replicating. If the version vector covers an operation whose value is absent, that value was
//! overwritten or deleted. So two documents can be merged without the changes between them (`Snapshot::merge`), and
//! deletions need no tombstones. Each value keeps its operation ID, author and time: the values are stored and sent as
//! Automerge changes that write nothing else.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;

use automerge::ChangeHash;
use collective_types::identity::Actor;
use collective_types::safeguards::SNAPSHOT_HAS_TOMBSTONES;
use flate2::read::DeflateDecoder;
use minicbor::bytes::ByteVec;
use minicbor::{Decode, Encode};

use super::PUT_BYTES_MAX;
use super::compression::deflate_snapshot;
use super::decode::{self, GENESIS, Op, OpId, Parsed};
use super::genesis::GENESIS_HASH;
use super::key::{Entity, SYNTHETIC_SEQ_BASE, ShardId};
use super::logical_time::Timestamp;
use super::read_map::Values;
use super::record::TOMBSTONE;

/// The magic number of a snapshot. It differs from that of the Automerge documents that earlier releases store.
const MAGIC: &[u8; 4] = b"snp1";
/// Maximum size of an unpacked snapshot in bytes.
pub(super) const UNPACKED_BYTES_MAX: u64 = 64 << 20;
/// The highest operation counter that a document may use; Automerge's limit is 2^32.
pub(super) const COUNTER_MAX: u64 = 1 << 31;

/// The last change and operation of one author that a document contains.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub(super) struct Reach {
    #[n(0)]
    pub(super) seq: u64,
    #[n(1)]
    pub(super) max_op: u64,
}

/// A change on which no other change depends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub(super) struct Tip {
    #[n(0)]
    pub(super) actor: Actor,
    #[n(1)]
    pub(super) seq: u64,
    #[n(2)]
    pub(super) max_op: u64,
}

/// The last change and operation of each author.
pub(super) type Reached = BTreeMap<Actor, Reach>;
/// The changes on which no other change depends, by hash.
pub(super) type Tips = BTreeMap<ChangeHash, Tip>;

/// A value with the operation that wrote it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct WrittenValue {
    pub(super) op: Op,
    pub(super) id: OpId,
    pub(super) time: Timestamp,
}

/// A document without its history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Snapshot {
    pub(super) reached: Reached,
    pub(super) heads: Tips,
    pub(super) values: Vec<WrittenValue>,
    /// Whether changes are missing in the history of the member that stored it.
    pub(super) has_history_gap: bool,
}

/// The encoding of a snapshot, before it is deflated.
#[derive(Encode, Decode)]
#[cbor(map)]
struct Encoded {
    #[n(0)]
    reached: Reached,
    #[n(1)]
    heads: Vec<(ByteVec, Tip)>,
    /// Changes of Automerge that write the values.
    #[n(2)]
    changes: Vec<ByteVec>,
    #[cbor(n(3), default)]
    has_history_gap: bool,
}

impl Snapshot {
    /// Returns whether stored bytes are a snapshot rather than an Automerge document.
    pub(super) fn has_magic(bytes: &[u8]) -> bool {
        bytes.starts_with(MAGIC)
    }

    /// Creates a snapshot from the values of a document in the read map.
    pub(super) fn new(values: &Values, shard: ShardId, reached: Reached, heads: Tips, has_history_gap: bool) -> Self {
        let all = values.of_shard(shard);
        let values = SNAPSHOT_HAS_TOMBSTONES.prefers(all, || {
            let mut values = values.of_shard(shard);
            values.retain(|written| written.op.value.as_deref() != Some(TOMBSTONE));
            values
        });
        Self { reached, heads, values, has_history_gap }
    }

    /// Encodes and compresses the snapshot.
    pub(super) fn encode(self) -> Vec<u8> {
        let heads = self.heads.into_iter().map(|(hash, tip)| (hash.0.to_vec().into(), tip)).collect();
        let changes = changes_of(self.values).into_iter().map(|change| change.bytes().into()).collect();
        let encoded = Encoded { reached: self.reached, heads, changes, has_history_gap: self.has_history_gap };
        // Encoding into a Vec cannot fail.
        deflate_snapshot(MAGIC, &minicbor::to_vec(encoded).unwrap_or_default())
    }

    /// Decodes a snapshot of a document, and checks everything that does not depend on the documents here.
    ///
    /// # Errors
    /// The reason why it is invalid, worded to follow "the snapshot".
    pub(super) fn decode(bytes: &[u8], shard: ShardId) -> Result<Self, String> {
        // The size is limited while inflating, because a small input can expand without bound.
        let packed = bytes.strip_prefix(MAGIC).ok_or("has an unknown format")?;
        let mut unpacked = Vec::new();
        let mut decoder = DeflateDecoder::new(packed).take(UNPACKED_BYTES_MAX + 1);
        decoder.read_to_end(&mut unpacked).map_err(|error| format!("cannot be decompressed: {error}"))?;
        if unpacked.len() as u64 > UNPACKED_BYTES_MAX {
            return Err("is too large".to_owned());
        }
        let encoded: Encoded = minicbor::decode(&unpacked).map_err(|error| format!("cannot be read: {error}"))?;

        // The version vector must cover the heads and the values, or a merge would draw wrong conclusions.
        let head = |(hash, tip): (ByteVec, Tip)| Some((ChangeHash(hash.as_slice().try_into().ok()?), tip));
        let heads: Option<Tips> = encoded.heads.into_iter().map(head).collect();
        let heads = heads.filter(|heads| !heads.is_empty()).ok_or("has a bad head")?;
        let reached = encoded.reached;
        if reached.values().any(|reach| reach.max_op > COUNTER_MAX) {
            return Err("has an operation counter out of range".to_owned());
        }
        let is_within = |actor: Actor, op: u64| reached.get(&actor).is_some_and(|reach| op <= reach.max_op);
        if !heads.values().all(|tip| tip.actor == GENESIS || is_within(tip.actor, tip.max_op)) {
            return Err("has a head beyond its end".to_owned());
        }

        let mut values = Vec::new();
        for bytes in &encoded.changes {
            let change = decode::read(bytes).map_err(|reason| format!("has a value that {reason}"))?;
            if !is_within(change.actor, change.max_op()) {
                return Err("has a value beyond its end".to_owned());
            }
            let is_value = |op: &Op| op.value.is_some() && op.preds.is_empty();
            if !change.belongs_to(shard) || !change.ops.iter().all(is_value) {
                return Err("contains entries that do not belong to its document".to_owned());
            }
            let ids: Vec<_> = (0..change.ops.len()).map(|index| change.op_id(index)).collect();
            let time = change.time;
            values.extend(change.ops.into_iter().zip(ids).map(|(op, id)| WrittenValue { op, id, time }));
        }
        Ok(Self { reached, heads, values, has_history_gap: encoded.has_history_gap })
    }

    /// Returns the writes that merge this snapshot into a document with the values `mine` and the version vector
    /// `reached`.
    pub(super) fn merge(&self, mine: &[WrittenValue], reached: &Reached) -> Vec<WrittenValue> {
        let covers = |reached: &Reached, id: OpId| {
            reached.get(&id.actor).is_some_and(|reach| u64::from(id.counter) <= reach.max_op)
        };

        // A value that the snapshot's vector covers but that it does not contain was overwritten or deleted.
        let theirs: BTreeSet<_> = self.values.iter().map(|value| (value.id.actor, value.id.counter)).collect();
        let is_replaced = |value: &&WrittenValue| {
            covers(&self.reached, value.id) && !theirs.contains(&(value.id.actor, value.id.counter))
        };
        let mut replaced: BTreeMap<(&Entity, &str), Vec<&WrittenValue>> = BTreeMap::new();
        for value in mine.iter().filter(is_replaced) {
            replaced.entry((&value.op.entity, &value.op.attribute)).or_default().push(value);
        }
        let preds = |replaced: Vec<&WrittenValue>| {
            let mut preds: Vec<_> = replaced.into_iter().map(|value| value.id).collect();
            preds.sort_by_key(|id| (id.counter, id.actor));
            preds.into()
        };

        // Conversely, a value that the local vector covers must not be added again: it may have been deleted here.
        let mut merged = Vec::new();
        for value in self.values.iter().filter(|value| !covers(reached, value.id)) {
            let replaced = replaced.remove(&(&value.op.entity, &*value.op.attribute)).unwrap_or_default();
            merged.push(WrittenValue { op: Op { preds: preds(replaced), ..value.op.clone() }, ..value.clone() });
        }

        // The remaining values have no successor, so they were deleted.
        for (_, replaced) in replaced {
            let Some(last) = replaced.iter().max_by_key(|value| (value.id.counter, value.id.actor)).copied() else {
                continue;
            };
            let op = Op { value: None, preds: preds(replaced), ..last.op.clone() };
            merged.push(WrittenValue { op, id: last.id, time: last.time });
        }
        merged
    }
}

/// Returns changes that write exactly these values, each by its author, at its time and with the id of its operation.
pub(super) fn changes_of(mut values: Vec<WrittenValue>) -> Vec<Parsed> {
    values.sort_by_cached_key(|value| (u128::from_be_bytes(value.id.actor.0), value.id.counter));

    let mut changes: Vec<Parsed> = Vec::new();
    let mut bytes = 0;
    for WrittenValue { op, id, time } in values {
        // One change can hold only consecutive operations of one author with the same time, within the size limits.
        let size = op.size();
        bytes += size;
        match changes.last_mut() {
            Some(last)
                if last.actor == id.actor
                    && last.max_op() + 1 == u64::from(id.counter)
                    && last.time == time
                    && last.ops.len() < super::PUTS_MAX
                    && bytes <= PUT_BYTES_MAX =>
            {
                last.ops.push(op);
            }
            _ => {
                bytes = size;
                let start_op = u64::from(id.counter);
                changes.push(Parsed {
                    hash: ChangeHash([0; 32]),
                    actor: id.actor,
                    seq: SYNTHETIC_SEQ_BASE + start_op,
                    start_op,
                    time,
                    deps: vec![GENESIS_HASH],
                    ops: vec![op],
                });
            }
        }
    }
    changes
}

/// Returns a synthetic change without an author, which stands in for a deletion whose original change is unknown.
pub(super) fn deletion_of(WrittenValue { op, id, time }: WrittenValue) -> Parsed {
    let start_op = u64::from(id.counter) + 1;
    let deps = vec![GENESIS_HASH];
    let ops = vec![Op { value: None, ..op }];
    Parsed { hash: ChangeHash([0; 32]), actor: GENESIS, seq: SYNTHETIC_SEQ_BASE + start_op, start_op, time, deps, ops }
}
