//! Prepares a write: translates names to IDs, determines which versions each put replaces, and splits the puts into
//! size-limited batches, each of which becomes one change to one document.
//!
//! A write replaces only the versions that it was prepared from. Those that arrive before a batch is written stay, and
//! the logical times decide which is visible.
//!
//! # Invariants
//!
//! - A batch writes each attribute at most once, because peers reject a change that writes one twice.
//! - In document format 2, a batch has a later logical time than every version that it replaces (R18).
//! - The puts of one entity are in one batch, unless they alone exceed its limits.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use collective_nodes::attributes::{GROUPS, PRESENT};
use collective_nodes::schema;
use collective_types::identity::Actor;
use collective_types::time::WallTime;
use smallvec::SmallVec;
use smol_str::SmolStr;

use super::decode::{Op, Preds};
use super::internal_keys::{LAST_HOLDER, NAME, REQUESTER, belongs_to_name};
use super::key::{self, Entity, ShardId, VALUE_BYTES_MAX};
use super::logical_time::LogicalTime;
use super::read_map::{Stored, Values};
use super::record::TOMBSTONE;
use super::requester::Requester;
use super::shard::Shard;
use super::{DocumentError, Documents, PUT_BYTES_MAX, PUTS_MAX, Put, Written};

/// The number of puts that are taken from a list before its unused memory is released.
const SHRINK_EVERY: usize = 1 << 16;

/// How the puts of a write relate to concurrent ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WriteOptions {
    /// The logical time of the write, unless a version that it replaces is later. With [`LogicalTime::NONE`] it is
    /// written in document format 1.
    pub time: LogicalTime,
    /// Whether a cleared value hides earlier writes that arrive later.
    pub leaves_tombstones: bool,
    /// Whether attributes are written even if they have the value already, to hide earlier writes that arrive later.
    pub rewrites: bool,
}

impl WriteOptions {
    /// Returns whether the write may contain tombstones, which document format 1 lacks.
    fn has_tombstones(self) -> bool {
        self.time != LogicalTime::NONE && self.leaves_tombstones
    }
}

/// A part of a write that becomes one change of one document. Every peer accepts its size.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch {
    shard: ShardId,
    /// At most one per attribute; none if the document has all values already.
    pub(super) ops: Vec<Op>,
    pub(super) time: LogicalTime,
    bytes: usize,
    /// Whether its request has an audit record.
    pub(super) is_audited: bool,
}

impl Batch {
    /// Makes its change say that the request has an audit record, so that any member can rebuild a lost one.
    pub const fn mark_as_audited(&mut self) {
        self.is_audited = true;
    }

    /// Returns the number of values that it writes.
    pub fn puts(&self) -> usize {
        self.ops.len()
    }

    /// Returns the approximate size of its keys and values in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the document that it belongs to.
    pub fn shard(&self) -> ShardId {
        self.shard
    }

    const fn empty(shard: ShardId, time: LogicalTime) -> Self {
        Self { shard, ops: Vec::new(), time, bytes: 0, is_audited: false }
    }

    /// Returns whether these operations fit. An empty batch takes any, so that a single large put can be written.
    fn has_room(&self, ops: &[Op]) -> bool {
        self.ops.is_empty()
            || (self.ops.len() + ops.len() <= PUTS_MAX && self.bytes + size_of_ops(ops) <= PUT_BYTES_MAX)
    }
}

fn size_of_ops(ops: &[Op]) -> usize {
    ops.iter().map(Op::size).sum()
}

/// A put whose names are translated to IDs. Its value has the stored form, in which most need no allocation.
struct PutById {
    entity: Entity,
    attribute: Arc<str>,
    value: Option<SmolStr>,
}

impl Values {
    /// Checks puts and splits them into batches that replace these values. If an attribute is put several times, the
    /// last put counts.
    ///
    /// # Errors
    /// [`DocumentError`] for the first put that cannot be written.
    pub fn cut(&self, puts: Vec<Put>, options: WriteOptions) -> Result<VecDeque<Batch>, DocumentError> {
        self.cut_with_pending(puts, options, |_| None)
    }

    /// Like [`Self::cut`]. `document` returns a document whose changes count although they are not durable yet.
    fn cut_with_pending<'a>(
        &self,
        puts: Vec<Put>,
        options: WriteOptions,
        document: impl Fn(ShardId) -> Option<&'a Shard>,
    ) -> Result<VecDeque<Batch>, DocumentError> {
        let mut batches = VecDeque::new();
        for (shard, mut puts) in self.by_shard(puts, options)? {
            // Reversed, because the first of equal puts is kept.
            puts.reverse();
            puts.sort_by(|a, b| position(a).cmp(&position(b)));
            puts.dedup_by(|a, b| a.entity == b.entity && a.attribute == b.attribute);

            let mut batch = Batch::empty(shard, options.time);
            for puts in puts.chunk_by_mut(|a, b| a.entity == b.entity) {
                let (ops, time) = self.ops_of(puts, options, document(shard));
                // An entity changes atomically, unless it alone needs several changes.
                let fits_one_change = ops.len() <= PUTS_MAX && size_of_ops(&ops) <= PUT_BYTES_MAX;
                let piece_len = if fits_one_change { ops.len().max(1) } else { 1 };

                let mut ops = ops.into_iter();
                let mut earliest = options.time;
                while let Some(piece) = ops.as_slice().get(..piece_len) {
                    if !batch.has_room(piece) {
                        batches.push_back(std::mem::replace(&mut batch, Batch::empty(shard, earliest)));
                    }
                    batch.bytes += size_of_ops(piece);
                    batch.ops.extend(ops.by_ref().take(piece_len));
                    batch.time = batch.time.max(time);
                    // No value may be older than the definition of its entity.
                    earliest = batch.time;
                }
                debug_assert!(batch.ops.len() <= PUTS_MAX, "a batch must fit into one change");
            }

            // An empty batch is needed too: its acknowledgement waits for the values that already exist (I3).
            batches.push_back(batch);
        }
        Ok(batches)
    }

    /// Checks puts, translates their names to IDs, and sorts them into their documents.
    fn by_shard(
        &self,
        mut puts: Vec<Put>,
        options: WriteOptions,
    ) -> Result<BTreeMap<ShardId, Vec<PutById>>, DocumentError> {
        let mut by_shard: BTreeMap<ShardId, Vec<PutById>> = BTreeMap::new();
        // Puts of one entity usually follow each other, and finding its document is most of the work.
        let mut last: Option<(Entity, Entity, ShardId)> = None;

        // The list shrinks as it is taken apart, so that a large write is never in memory twice.
        puts.reverse();
        while let Some(put) = puts.pop() {
            if puts.len().is_multiple_of(SHRINK_EVERY) {
                puts.shrink_to_fit();
            }
            check(&put)?;
            let Put { entity, attribute, mut value } = put;

            // A removal clears everything that is stored, but these outlive the entity.
            if &*attribute == REQUESTER || (value.is_none() && (&*attribute == NAME || belongs_to_name(&attribute))) {
                continue;
            }

            // These keys describe the name itself, whichever entity has it, so they are not translated.
            if belongs_to_name(&attribute) {
                by_shard.entry(entity.shard()).or_default().push(PutById {
                    entity,
                    attribute,
                    value: value.map(SmolStr::from),
                });
                continue;
            }

            let (name, id, shard) = last.take().filter(|(name, ..)| *name == entity).unwrap_or_else(|| {
                let id = self.id(&entity);
                let shard = self.by_id(&id).and_then(|record| record.shard).unwrap_or_else(|| id.shard());
                (entity, id, shard)
            });

            // Definitions, removals and renames also write the keys that map names to IDs.
            let mut add = |shard, entity: &Entity, attribute: &str, value: &str| {
                let put = PutById { entity: entity.clone(), attribute: attribute.into(), value: Some(value.into()) };
                by_shard.entry(shard).or_default().push(put);
            };
            match (&*attribute, &mut value) {
                // The entity is defined under an ID that differs from its name, so the name must be stored.
                (PRESENT, Some(_)) if id != name => add(shard, &id, NAME, name.name()),
                // A removal or rename frees the name. Its last holder is recorded for the history.
                (PRESENT, None) | (NAME, _) if id != name || self.has_last_holder(&name) => {
                    add(name.shard(), &name, LAST_HOLDER, id.name());
                }
                (GROUPS, Some(list)) if self.has_ids() => *list = self.group_ids(list).into_owned(),
                _ => {}
            }
            if let (NAME, Some(new)) = (&*attribute, &mut value) {
                // An unconfirmed definition of the new name would otherwise appear as soon as that name is free again.
                if options.has_tombstones()
                    && let Some(unused) = self.id_of_definition(&name, new)
                {
                    add(unused.shard(), &unused, PRESENT, TOMBSTONE);
                }
                // A rename also stores the old name, to which the entity returns if it loses the new one.
                *new = format!("{new} {}", name.name());
            }

            by_shard.entry(shard).or_default().push(PutById {
                entity: id.clone(),
                attribute,
                value: value.map(SmolStr::from),
            });
            last = Some((name, id, shard));
        }
        Ok(by_shard)
    }

    /// Returns the ID that a definition would give to an entity of the same kind as `renamed` that is called `name`;
    /// none if that name is in use.
    fn id_of_definition(&self, renamed: &Entity, name: &str) -> Option<Entity> {
        let entity = match renamed {
            Entity::Node(_) => Entity::Node(name.parse().ok()?),
            Entity::Group(_) => Entity::Group(name.parse().ok()?),
            Entity::Settings => return None,
        };
        self.get(&entity, PRESENT).is_none().then(|| self.id(&entity))
    }

    /// Returns whether a last holder is stored for a name. Without one, it is the entity that has this name as its ID.
    fn has_last_holder(&self, name: &Entity) -> bool {
        self.by_id(name).is_some_and(|record| record.get(LAST_HOLDER).is_some())
    }

    /// Returns the operations for the puts of one entity, and the earliest logical time that they can have.
    fn ops_of(&self, puts: &mut [PutById], options: WriteOptions, document: Option<&Shard>) -> (Vec<Op>, LogicalTime) {
        let has_time = options.time != LogicalTime::NONE;
        let defined_at = self.by_id(&puts[0].entity).and_then(|record| record.defined_at()).unwrap_or_default();
        // Whether these puts define or remove the entity. That put is sorted first.
        let presence = (&*puts[0].attribute == PRESENT).then(|| puts[0].value.is_some());

        let mut ops = Vec::with_capacity(puts.len());
        let mut time = defined_at;
        for PutById { entity, attribute, value } in puts {
            let mut versions: SmallVec<Stored<'_>, 2> = self.versions(entity, attribute).collect();
            if let Some(document) = document {
                document.add_pending(&mut versions, entity, attribute);
            }

            // The definition of an entity hides all older values, so those need no tombstones of their own.
            let needs_tombstone = options.has_tombstones() && (presence.is_none() || &**attribute == PRESENT);

            // A put that changes nothing needs no operation.
            let is_unchanged = match (&versions[..], value.as_deref()) {
                ([], None) => true,
                ([only], None) => needs_tombstone && only.value == TOMBSTONE,
                ([only], Some(value)) => only.value == value && only.time >= defined_at && presence != Some(true),
                // Concurrent versions are always replaced, which resolves their conflict.
                _ => false,
            };
            let is_rewritten = has_time && options.rewrites && !schema::is_internal(attribute);
            let value = value.take().or_else(|| needs_tombstone.then(|| TOMBSTONE.into()));
            if (is_unchanged && !is_rewritten) || (value.is_none() && versions.is_empty()) {
                continue;
            }

            // R18: the operation replaces all known versions, and must be later than each of them.
            time = versions.iter().map(|version| version.time.next()).fold(time, LogicalTime::max);
            let mut preds: Preds = versions.iter().map(|version| version.op).collect();
            preds.sort_unstable_by_key(|op| (op.counter, op.actor));
            ops.push(Op { entity: entity.clone(), attribute: attribute.as_ref().into(), value, preds });
        }

        (ops, if has_time { time } else { LogicalTime::NONE })
    }
}

impl Documents {
    /// Like [`Values::cut`], but the batches also replace what is being saved.
    ///
    /// # Errors
    /// [`DocumentError`] for the first put that cannot be written.
    pub fn cut_with(&self, puts: Vec<Put>, options: WriteOptions) -> Result<VecDeque<Batch>, DocumentError> {
        self.read.cut_with_pending(puts, options, |shard| Some(&*self.shards[shard.index()]))
    }

    /// Like [`Self::cut_with`], for a write right after the latest change.
    ///
    /// # Errors
    /// [`DocumentError`] for the first put that cannot be written.
    pub fn cut(&self, puts: Vec<Put>) -> Result<VecDeque<Batch>, DocumentError> {
        let time = if self.has_logical_times() { self.latest().next() } else { LogicalTime::NONE };
        self.cut_with(puts, WriteOptions { time, ..WriteOptions::default() })
    }

    /// Applies a batch in memory as one change, unless all of its values exist already.
    ///
    /// `actor` must belong to this run of the daemon. `wall` and `requester` are only for display.
    ///
    /// # Errors
    /// [`DocumentError::Full`] and [`DocumentError::Invalid`].
    pub fn write_batch(
        &mut self,
        batch: &Batch,
        actor: Actor,
        wall: WallTime,
        requester: Option<&Requester>,
    ) -> Result<Written, DocumentError> {
        let shard = Arc::make_mut(&mut self.shards[batch.shard.index()]);
        if batch.ops.is_empty() {
            return Ok(Written { awaits: shard.tips(), changes: Vec::new() });
        }
        // The requester would outlive a deleted job, which names its users itself.
        let requester = if batch.ops[0].entity.name().starts_with(key::JOB_PREFIX) { None } else { requester };
        let change = shard.write(batch, actor, wall, requester, &self.read)?;
        self.latest = self.latest.max(batch.time);
        Ok(Written { awaits: vec![change.id], changes: vec![change] })
    }
}

/// Returns the position of a put in its change. The definition of an entity comes before its values.
fn position(put: &PutById) -> (&Entity, bool, &str) {
    (&put.entity, &*put.attribute != PRESENT, &put.attribute)
}

/// Checks that a put can be written.
pub(super) fn check(Put { entity, attribute, value }: &Put) -> Result<(), DocumentError> {
    if !key::is_attribute(attribute) {
        return Err(DocumentError::Attribute {
            entity: entity.clone(),
            attribute: attribute.chars().take(80).collect(),
        });
    }
    match value {
        Some(value) if value.len() > VALUE_BYTES_MAX => Err(DocumentError::ValueTooLong {
            entity: entity.clone(),
            attribute: attribute.to_string(),
            bytes: value.len(),
        }),
        Some(value) if value == TOMBSTONE => {
            Err(DocumentError::Reserved(format!("{entity}: the value of {attribute}")))
        }
        Some(_) if &**attribute == PRESENT && entity.name().starts_with(key::LOCK_PREFIX) => {
            Err(DocumentError::Reserved(format!("the name {}", entity.name())))
        }
        _ => Ok(()),
    }
}
