//! Decodes and validates an untrusted change in Automerge's binary format.
//!
//! The Automerge library panics or allocates gigabytes on many malformed changes with a valid checksum, and a panic
//! ends the daemon. So this module has its own parser, which accepts only puts and deletes of strings and uses
//! memory bounded by the size of the change. The change is then re-encoded, and rejected unless the bytes are
//! identical. So the database only holds changes that Automerge could have written itself. They are applied by
//! `shard.rs` and `read_map.rs`.
//!
//! The format is that of change chunks in <https://automerge.org/automerge-binary-format-spec/>.

use std::num::NonZeroU64;
use std::ops::Range;

use automerge::legacy::{self, ObjectId, OpType};
use automerge::{ActorId, Change, ChangeHash, ExpandedChange, ScalarValue};
use aws_lc_rs::digest;
use collective_types::identity::Actor;
use smallvec::SmallVec;
use smol_str::SmolStr;

use super::chunk::{CHANGE, DELETE, MAGIC, PUT, STRING};
use super::key::{Entity, ShardId, VALUE_BYTES_MAX};
use super::logical_time::{LogicalTime, Timestamp};

/// Maximum size of an uncompressed change in bytes. One change always fits into a frame.
pub const CHANGE_BYTES_MAX: usize = 192 * 1024;
/// Maximum number of operations in a change.
pub(super) const OPS_MAX: usize = 4_000;
/// Maximum number of dependencies of a change, and of actors in it.
const DEPS_MAX: usize = 1_000;
/// Maximum number of versions that the operations of one change may replace.
const PREDS_MAX: usize = 16_000;

/// The actor of the change that creates the buckets. No other change may use it.
pub(super) const GENESIS: Actor = Actor(*b"collective.gen.0");

/// A list that is short in most changes. It is stored inline, because an allocation would take longer than decoding it.
type Few<T> = SmallVec<T, 4>;

/// The id of an operation: its counter and its author.
#[derive(Clone, Copy, Debug, PartialEq, Eq, derive_more::Display)]
#[display("{counter}@{actor}")]
pub(super) struct OpId {
    pub(super) counter: u32,
    pub(super) actor: Actor,
}

/// The versions that an operation replaces: mostly one.
pub(super) type Preds = SmallVec<OpId, 1>;

/// A put of a string, or a delete.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Op {
    pub(super) entity: Entity,
    pub(super) attribute: SmolStr,
    /// `None` deletes.
    pub(super) value: Option<SmolStr>,
    /// The versions it replaces.
    pub(super) preds: Preds,
}

impl Op {
    /// Returns the size of its key and value in bytes.
    pub(super) fn size(&self) -> usize {
        self.entity.key_bytes(&self.attribute) + self.value.as_ref().map_or(0, SmolStr::len)
    }
}

/// A change that was parsed from its bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Parsed {
    pub(super) hash: ChangeHash,
    pub(super) actor: Actor,
    pub(super) seq: u64,
    pub(super) start_op: u64,
    pub(super) time: Timestamp,
    pub(super) deps: Vec<ChangeHash>,
    pub(super) ops: Vec<Op>,
}

/// The reason why a change is invalid, worded to follow "the change".
pub(super) type Malformed = &'static str;

impl Parsed {
    /// Returns the counter of the last operation.
    pub(super) fn max_op(&self) -> u64 {
        self.start_op + self.ops.len() as u64 - 1
    }

    /// Returns the id of the operation at an index.
    pub(super) fn op_id(&self, index: usize) -> OpId {
        // `read` refuses changes whose last counter does not fit into 32 bits.
        OpId { counter: u32::try_from(self.start_op + index as u64).unwrap_or(u32::MAX), actor: self.actor }
    }

    /// Returns whether all its operations belong to a document.
    pub(super) fn belongs_to(&self, shard: ShardId) -> bool {
        self.ops.chunk_by(|one, next| one.entity == next.entity).all(|ops| ops[0].entity.shard() == shard)
    }

    /// Returns whether this change, which has these bytes, is certainly within all limits.
    pub(super) fn is_small(&self, bytes: &[u8]) -> bool {
        // Each predecessor may have another actor.
        let preds: usize = self.ops.iter().map(|op| op.preds.len()).sum();
        bytes.len() <= CHANGE_BYTES_MAX && self.ops.len() <= OPS_MAX && self.deps.len().max(preds) < DEPS_MAX
    }

    /// Returns what follows the operations: the logical time, unless the change is in document format 1.
    pub(super) fn extra_bytes(&self) -> Option<[u8; 8]> {
        (self.time.logical != LogicalTime::NONE).then(|| self.time.logical.0.to_be_bytes())
    }

    /// Returns whether the bytes from which the change was read are its canonical encoding. If this crate's encoder
    /// disagrees, the Automerge library decides.
    pub(super) fn has_canonical_encoding(&self, bytes: &[u8]) -> bool {
        self.is_encoded_as(bytes) || self.change().is_some_and(|change| change.raw_bytes() == bytes)
    }

    /// Returns the change as Automerge writes it; none when the first operation has the counter zero.
    pub(super) fn change(&self) -> Option<Change> {
        let genesis = ActorId::from(GENESIS.0);
        let library_id = |id: &OpId| legacy::OpId::new(u64::from(id.counter), &ActorId::from(id.actor.0));
        let library_op = |op: &Op| legacy::Op {
            action: op.value.as_deref().map_or(OpType::Delete, |value| OpType::Put(ScalarValue::Str(value.into()))),
            obj: ObjectId::Id(legacy::OpId::new(bucket_counter(op.entity.bucket()), &genesis)),
            key: legacy::Key::Map(op.entity.key(&op.attribute).into()),
            pred: op.preds.iter().map(library_id).collect(),
            insert: false,
        };

        Some(Change::from(ExpandedChange {
            operations: self.ops.iter().map(library_op).collect(),
            actor_id: ActorId::from(self.actor.0),
            hash: None,
            seq: self.seq,
            start_op: NonZeroU64::new(self.start_op)?,
            time: self.time.seconds,
            message: None,
            deps: self.deps.clone(),
            extra_bytes: self.extra_bytes().into_iter().flatten().collect(),
            author: None,
        }))
    }
}

/// Returns the counter of the genesis operation that created a bucket.
pub(super) fn bucket_counter(bucket: u8) -> u64 {
    u64::from(bucket) + 1
}

/// Parses a change from the bytes of its uncompressed chunk.
///
/// Checks the size and the checksum, and that the change contains only puts and deletes of strings with valid keys in
/// the right buckets. The document itself checks actor, sequence number and dependencies.
pub(super) fn read(bytes: &[u8]) -> Result<Parsed, Malformed> {
    let (hash, opened) = open(bytes)?;
    opened.parse(hash)
}

/// Performs the first half of [`read`]: returns the hash and the header of a change.
pub(super) fn open(bytes: &[u8]) -> Result<(ChangeHash, Opened<'_>), Malformed> {
    if bytes.len() > CHANGE_BYTES_MAX {
        return Err("exceeds the size limit");
    }
    let (hash, body) = open_chunk(bytes)?;
    let opened = Opened::read(body)?;
    if !opened.deps.is_sorted_by(|a, b| a < b) {
        return Err("has dependencies out of order");
    }
    Ok((hash, opened))
}

/// The header of a change, with its last write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Head<'a> {
    pub(super) actor: Actor,
    pub(super) seq: u64,
    pub(super) start_op: u64,
    /// The counter of the last operation.
    pub(super) max_op: u64,
    pub(super) time: i64,
    /// The key and the value that the last operation writes.
    pub(super) last: (&'a str, &'a str),
}

/// Decodes the header of a change that [`read`] has accepted earlier. This is a hundred times as fast.
pub(super) fn head(bytes: &[u8]) -> Option<Head<'_>> {
    let Opened { actor, seq, start_op, time, columns, .. } = Opened::read(body_of(bytes)?).ok()?;
    let (key, value_meta) = (last_of(columns.key, Reader::text)?, last_of(columns.value_meta, Reader::unsigned)?);
    let ops = value_meta.0;
    let length = usize::try_from(value_meta.1 >> 4).ok()?;
    let value = columns.value.len().checked_sub(length).map(|start| &columns.value[start..])?;
    let last = (key.1, std::str::from_utf8(value).ok()?);
    Some(Head { actor, seq, start_op, max_op: start_op.checked_add(ops)?.checked_sub(1)?, time: time.seconds, last })
}

/// Returns the time of a change that [`read`] has accepted earlier.
pub(super) fn time(bytes: &[u8]) -> Option<Timestamp> {
    Some(Opened::read(body_of(bytes)?).ok()?.time)
}

/// A change whose keys and values are borrowed from its bytes.
pub(super) struct Raw<'a> {
    pub(super) actor: Actor,
    pub(super) seq: u64,
    pub(super) start_op: u64,
    pub(super) time: Timestamp,
    pub(super) ops: RawOps<'a>,
}

/// The operations of a change.
pub(super) struct RawOps<'a> {
    pub(super) ops: Few<RawOp<'a>>,
    /// The versions that they replace.
    pub(super) preds: Few<OpId>,
}

/// One of these operations.
pub(super) struct RawOp<'a> {
    /// The author and the counter of the operation that created the bucket.
    pub(super) object: (Option<Actor>, u64),
    pub(super) key: &'a str,
    /// `None` deletes.
    pub(super) value: Option<&'a str>,
    /// The range of [`RawOps::preds`] that holds its predecessors.
    pub(super) preds: Range<usize>,
}

/// Reads a change that [`read`] accepted earlier.
pub(super) fn raw(bytes: &[u8]) -> Option<Raw<'_>> {
    let Opened { actor, seq, start_op, time, actors, columns, .. } = Opened::read(body_of(bytes)?).ok()?;
    Some(Raw { actor, seq, start_op, time, ops: columns.raw_ops(&actors).ok()? })
}

/// Returns what follows the header of a change.
fn body_of(bytes: &[u8]) -> Option<&[u8]> {
    // Magic number, checksum and type come before the length.
    let mut reader = Reader(bytes.get(4 + 4 + 1..)?);
    reader.unsigned()?;
    Some(reader.0)
}

/// The body of a change, with its operations as they are encoded.
pub(super) struct Opened<'a> {
    pub(super) actor: Actor,
    pub(super) seq: u64,
    start_op: u64,
    pub(super) time: Timestamp,
    pub(super) deps: Vec<ChangeHash>,
    /// All actors that the operations refer to, the author first.
    actors: Few<Actor>,
    columns: Columns<'a>,
}

impl<'a> Opened<'a> {
    fn read(body: &'a [u8]) -> Result<Self, Malformed> {
        let mut body = Reader(body);
        let deps =
            body.list(DEPS_MAX, |r| r.array().map(ChangeHash)).ok_or("has a bad list of dependencies")?.into_vec();
        let actor = body.actor().ok_or("has a bad actor")?;
        let seq = body.unsigned().ok_or("has a bad sequence number")?;
        let start_op = body.unsigned().filter(|start| *start > 0).ok_or("has a bad first operation")?;
        let seconds = body.signed().ok_or("has a bad time")?;
        if body.unsigned() != Some(0) {
            return Err("has an unexpected commit message");
        }
        let mut actors = Few::from([actor]);
        actors.extend(body.list(DEPS_MAX, Reader::actor).ok_or("has a bad list of actors")?);
        let columns = Columns::open(&mut body).ok_or("has bad columns")?;
        let logical = body.array().map_or(LogicalTime::NONE, |bytes| LogicalTime(u64::from_be_bytes(bytes)));
        let time = Timestamp { seconds, logical };
        if !body.0.is_empty() {
            return Err("has trailing bytes");
        }
        Ok(Self { actor, seq, start_op, time, deps, actors, columns })
    }

    /// Performs the second half of [`read`]: parses the operations.
    pub(super) fn parse(self, hash: ChangeHash) -> Result<Parsed, Malformed> {
        let Self { actor, seq, start_op, time, deps, actors, columns } = self;
        let ops = columns.ops(&actors)?;
        let last = start_op.checked_add(ops.len() as u64 - 1);
        if last.is_none_or(|last| last > u64::from(u32::MAX)) {
            return Err("has an operation counter out of range");
        }
        Ok(Parsed { hash, actor, seq, start_op, time, deps, ops })
    }
}

/// Checks magic number, type, length and checksum. Returns the hash and the body.
fn open_chunk(bytes: &[u8]) -> Result<(ChangeHash, &[u8]), Malformed> {
    let mut reader = Reader(bytes);
    if reader.array() != Some(MAGIC) {
        return Err("has a bad magic number");
    }
    let checksum: [u8; 4] = reader.array().ok_or("is truncated")?;
    let hashed = reader.0;
    if reader.byte() != Some(CHANGE) {
        return Err("is not an uncompressed change");
    }
    let len = reader.unsigned().ok_or("has a bad length")?;
    if len != reader.0.len() as u64 {
        return Err("does not match its declared length");
    }
    let hash = digest::digest(&digest::SHA256, hashed);
    let hash: [u8; 32] = hash.as_ref().try_into().map_err(|_| "has no hash")?;
    if hash[..4] != checksum {
        return Err("does not match its checksum");
    }
    Ok((ChangeHash(hash), reader.0))
}

/// The columns that puts and deletes of strings need. Any other column is refused.
#[derive(Default)]
struct Columns<'a> {
    object_actor: &'a [u8],
    object_counter: &'a [u8],
    key: &'a [u8],
    action: &'a [u8],
    value_meta: &'a [u8],
    value: &'a [u8],
    pred_count: &'a [u8],
    pred_actor: &'a [u8],
    pred_counter: &'a [u8],
}

impl<'a> Columns<'a> {
    fn open(body: &mut Reader<'a>) -> Option<Self> {
        let count = body.unsigned().filter(|count| *count <= 16)?;
        let specs = (0..count).map(|_| Some((body.unsigned()?, body.unsigned()?)));
        let specs: SmallVec<_, 16> = specs.collect::<Option<_>>()?;
        let mut columns = Self::default();
        for (spec, len) in specs {
            let data = body.take(usize::try_from(len).ok()?)?;
            // A specification consists of the column's number, a compression bit and three type bits.
            match spec {
                0x01 => columns.object_actor = data,
                0x02 => columns.object_counter = data,
                0x15 => columns.key = data,
                0x34 => {} // Insertion into a list: `has_canonical_encoding` writes "never" and compares.
                0x42 => columns.action = data,
                0x56 => columns.value_meta = data,
                0x57 => columns.value = data,
                0x70 => columns.pred_count = data,
                0x71 => columns.pred_actor = data,
                0x73 => columns.pred_counter = data,
                _ => return None,
            }
        }
        Some(columns)
    }

    fn ops(&self, actors: &[Actor]) -> Result<Vec<Op>, Malformed> {
        let RawOps { ops, preds } = self.raw_ops(actors)?;
        let mut checked: Vec<Op> = Vec::with_capacity(ops.len());
        let mut bucket = 0;
        for RawOp { object, key, value, preds: own } in ops {
            let (entity, attribute) = Entity::from_key(key).ok_or("has a key that names no attribute")?;
            if checked.last().is_none_or(|previous| previous.entity != entity) {
                bucket = entity.bucket();
            }
            if object != (Some(GENESIS), bucket_counter(bucket)) {
                return Err("writes outside the bucket of its key");
            }
            let preds = Preds::from(&preds[own]);
            if !preds.is_sorted_by(|a, b| (a.counter, a.actor) < (b.counter, b.actor)) {
                return Err("has predecessors out of order");
            }
            checked.push(Op { entity, attribute: attribute.into(), value: value.map(SmolStr::new), preds });
        }
        Ok(checked)
    }

    fn raw_ops(&self, actors: &[Actor]) -> Result<RawOps<'a>, Malformed> {
        const NULL: u64 = 0;

        // The actions give the number of operations, which bounds the memory for all other columns.
        let actions = runs(self.action, OPS_MAX, Reader::unsigned).ok_or("has bad or too many operations")?;
        let count = actions.len();
        if count == 0 {
            return Err("has no operations");
        }

        let column = |data| runs(data, count, Reader::unsigned).filter(|column| column.len() == count);
        let object_actors = column(self.object_actor).ok_or("has a bad object column")?;
        let object_counters = column(self.object_counter).ok_or("has a bad object column")?;
        let value_metas = column(self.value_meta).ok_or("has a bad value column")?;
        let pred_counts = column(self.pred_count).ok_or("has a bad predecessor column")?;
        let keys = runs(self.key, count, Reader::text).filter(|keys| keys.len() == count).ok_or("has a bad key")?;
        let preds = self.preds(actors).ok_or("has bad predecessors")?;

        // Values and predecessors are concatenated, so each operation takes its share from the front.
        let mut values = Reader(self.value);
        let mut end = 0;
        let mut ops = Few::with_capacity(count);
        for (index, key) in keys.into_iter().enumerate() {
            let object_actor = usize::try_from(object_actors[index]).ok().and_then(|actor| actors.get(actor));
            let (kind, len) = (value_metas[index] & 0xf, value_metas[index] >> 4);
            let value = match (actions[index], kind) {
                (PUT, STRING) if len > VALUE_BYTES_MAX as u64 => return Err("has a value that is too long"),
                (PUT, STRING) => {
                    let bytes = usize::try_from(len).ok().and_then(|len| values.take(len)).ok_or("is truncated")?;
                    Some(std::str::from_utf8(bytes).map_err(|_| "has a value that is not text")?)
                }
                (DELETE, NULL) if len == 0 => None,
                _ => return Err("does something other than put or delete a string"),
            };

            let pred_count = usize::try_from(pred_counts[index]).ok().filter(|count| *count <= preds.len() - end);
            let start = end;
            end += pred_count.ok_or("has too few predecessors")?;
            let object = (object_actor.copied(), object_counters[index]);
            ops.push(RawOp { object, key, value, preds: start..end });
        }

        if !values.0.is_empty() || end < preds.len() {
            return Err("has more values or predecessors than operations");
        }
        Ok(RawOps { ops, preds })
    }

    fn preds(&self, actors: &[Actor]) -> Option<Few<OpId>> {
        let indices = runs(self.pred_actor, PREDS_MAX, Reader::unsigned)?;
        let deltas = runs(self.pred_counter, PREDS_MAX, Reader::signed)?;
        if indices.len() != deltas.len() {
            return None;
        }
        let mut counter = 0_i64;
        indices
            .into_iter()
            .zip(deltas)
            .map(|(index, delta)| {
                counter = counter.checked_add(delta)?;
                let actor = *actors.get(usize::try_from(index).ok()?)?;
                Some(OpId { counter: u32::try_from(counter).ok()?, actor })
            })
            .collect()
    }
}

/// Reads a run-length encoded column without nulls, with at most `max` values.
///
/// A run starts with a signed count. If it is positive, one value follows, repeated that often. If it is negative, that
/// many values follow.
fn runs<'a, T: Copy>(data: &'a [u8], max: usize, read: impl Fn(&mut Reader<'a>) -> Option<T>) -> Option<Few<T>> {
    let mut reader = Reader(data);
    let mut values = Few::new();
    while !reader.0.is_empty() {
        let count = reader.signed()?;
        // A few bytes can declare a huge run, so the length is checked before memory is allocated.
        let len = usize::try_from(count.unsigned_abs()).ok().filter(|len| *len > 0 && *len <= max - values.len())?;
        if count > 0 {
            let value = read(&mut reader)?;
            values.resize(values.len() + len, value);
        } else {
            for _ in 0..len {
                values.push(read(&mut reader)?);
            }
        }
    }
    Some(values)
}

/// Returns how many values such a column has, and the last one.
fn last_of<'a, T>(data: &'a [u8], read: impl Fn(&mut Reader<'a>) -> Option<T>) -> Option<(u64, T)> {
    let mut reader = Reader(data);
    let (mut len, mut last) = (0_u64, None);
    while !reader.0.is_empty() {
        let count = reader.signed()?;
        len = len.checked_add(count.unsigned_abs())?;
        // A repeated run stores its value only once.
        for _ in 0..if count > 0 { 1 } else { count.unsigned_abs() } {
            last = Some(read(&mut reader)?);
        }
    }
    Some((len, last?))
}

/// The bytes that are still to be read.
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn take(&mut self, len: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(len)?;
        self.0 = rest;
        Some(taken)
    }

    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.take(N)?.try_into().ok()
    }

    fn byte(&mut self) -> Option<u8> {
        self.take(1).map(|byte| byte[0])
    }

    /// Reads an unsigned LEB128 number. `has_canonical_encoding` refuses numbers that are longer than necessary.
    fn unsigned(&mut self) -> Option<u64> {
        let mut number = 0;
        for shift in (0..64).step_by(7) {
            let byte = self.byte()?;
            let bits = u64::from(byte & 0x7f);
            // The number does not fit into 64 bits.
            if (bits << shift) >> shift != bits {
                return None;
            }
            number |= bits << shift;
            if byte & 0x80 == 0 {
                return Some(number);
            }
        }
        None
    }

    /// Reads a signed LEB128 number.
    fn signed(&mut self) -> Option<i64> {
        let mut number = 0_i64;
        for shift in (0..64).step_by(7) {
            let byte = self.byte()?;
            number |= i64::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                // Bit 6 of the last byte is the sign, which is extended to 64 bits.
                let end = shift + 7;
                return Some(if end < 64 && byte & 0x40 != 0 { number | (-1 << end) } else { number });
            }
        }
        None
    }

    fn text(&mut self) -> Option<&'a str> {
        let len = usize::try_from(self.unsigned()?).ok()?;
        std::str::from_utf8(self.take(len)?).ok()
    }

    fn actor(&mut self) -> Option<Actor> {
        (self.unsigned()? == 16).then(|| self.array().map(Actor))?
    }

    fn list<T>(&mut self, max: usize, mut read: impl FnMut(&mut Self) -> Option<T>) -> Option<Few<T>> {
        let len = usize::try_from(self.unsigned()?).ok().filter(|len| *len <= max)?;
        (0..len).map(|_| read(self)).collect()
    }
}
