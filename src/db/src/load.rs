//! Loads stored snapshots, and documents in Automerge's format from backups and older releases.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};

use automerge::{ActorId, Automerge, ChangeHash, ChangeMetadata, ObjId, ReadDoc, ScalarValueRef, ValueRef};
use collective_types::identity::Actor;

use super::StoredSnapshot;
use super::decode::{Op, OpId};
use super::genesis::{GENESIS_DOCUMENT, GENESIS_HASH};
use super::key::{Entity, Generation, ShardId};
use super::logical_time::Timestamp;
use super::read_map::Values;
use super::snapshot::Snapshot;

/// The decoded content of a stored document.
#[derive(Debug)]
pub(super) enum Opened {
    /// A snapshot, and its size in bytes as it is stored.
    Snapshot(Snapshot, usize),
    /// A whole document with its history, as earlier releases store it.
    Automerge(Box<Automerge>),
}

impl Opened {
    fn read(stored: &StoredSnapshot) -> Result<Self, String> {
        if Snapshot::has_magic(&stored.bytes) {
            let snapshot =
                Snapshot::decode(&stored.bytes, stored.shard).map_err(|reason| format!("the snapshot {reason}"))?;
            return Ok(Self::Snapshot(snapshot, stored.bytes.len()));
        }
        open(&stored.bytes).map(|doc| Self::Automerge(Box::new(doc)))
    }
}

/// A stored snapshot that was decoded, or the reason why it could not be.
#[derive(Debug)]
pub struct DecodedSnapshot {
    pub(super) shard: ShardId,
    pub(super) generation: Generation,
    pub(super) content: Result<Opened, String>,
}

impl StoredSnapshot {
    /// Decodes the snapshot. This takes most of the time of a start, and needs no other document.
    pub fn decode(&self) -> DecodedSnapshot {
        DecodedSnapshot { shard: self.shard, generation: self.generation, content: Opened::read(self) }
    }
}

/// Loads an Automerge document.
fn open(bytes: &[u8]) -> Result<Automerge, String> {
    let load = || {
        let doc = Automerge::load(bytes).map_err(|error| format!("cannot load the snapshot: {error}"))?;
        if doc.get_change_meta_by_hash(&GENESIS_HASH).is_none() {
            return Err("the snapshot belongs to another document".to_owned());
        }
        Ok(doc)
    };
    // The library panics on some damaged documents.
    catch_unwind(AssertUnwindSafe(load)).map_err(|_| "the snapshot cannot be read".to_owned())?
}

impl Values {
    /// Adds the values of a saved document. With heads, these are the values that it had at these heads; later changes
    /// are ignored.
    ///
    /// # Errors
    /// The reason why it cannot be read.
    pub fn add_saved(&mut self, document: &[u8], heads: &[String]) -> Result<(), String> {
        let doc = open(document)?;
        let heads: Result<Vec<ChangeHash>, _> = heads.iter().map(|head| head.parse()).collect();
        let mut heads = heads.map_err(|error| error.to_string())?;
        if heads.iter().any(|head| doc.get_change_meta_by_hash(head).is_none()) {
            return Err("the latest changes are missing".to_owned());
        }
        if heads.is_empty() {
            heads = doc.get_heads();
        }
        fill(&doc, &doc.get_changes_meta(&[]), &heads, self);
        Ok(())
    }
}

/// Adds every value that a document had at these heads to the read map. `changes` are all changes of the document.
pub(super) fn fill(doc: &Automerge, changes: &[ChangeMetadata<'_>], heads: &[ChangeHash], read: &mut Values) {
    let mut times = Times::new();
    for meta in changes {
        if let Some(actor) = actor_of(&meta.actor) {
            times.entry(actor).or_default().push((meta.max_op, meta.timestamp));
        }
    }
    for bucket in &GENESIS_DOCUMENT.buckets {
        for item in doc.map_range_at(bucket, .., heads) {
            if item.conflict {
                for (value, id) in doc.get_all_at(bucket, item.key.as_ref(), heads).unwrap_or_default() {
                    fill_one(read, &times, &item.key, value.as_str(), &id);
                }
            } else if let ValueRef::Scalar(ScalarValueRef::Str(value)) = &item.value {
                fill_one(read, &times, &item.key, Some(value), &item.id());
            }
        }
    }
}

/// The last operation of each of an actor's changes, with its time in seconds.
type Times = BTreeMap<Actor, Vec<(u64, i64)>>;

/// Returns the time of an operation.
fn time_of(times: &Times, op: OpId) -> i64 {
    let changes = times.get(&op.actor).map_or(&[][..], Vec::as_slice);
    let at = changes.partition_point(|(max_op, _)| *max_op < u64::from(op.counter));
    changes.get(at).map_or(0, |(_, time)| *time)
}

/// Adds one value to the read map.
fn fill_one(read: &mut Values, times: &Times, key: &str, value: Option<&str>, id: &ObjId) {
    let (Some((entity, attribute)), Some(value), Some(id)) = (Entity::from_key(key), value, op_id(id)) else { return };
    let op = Op { entity, attribute: attribute.into(), value: Some(value.into()), preds: Default::default() };
    read.apply(&op, id, Timestamp { seconds: time_of(times, id), ..Timestamp::default() });
}

/// Returns the actor with this id; none for a foreign one.
pub(super) fn actor_of(actor: &ActorId) -> Option<Actor> {
    actor.to_bytes().try_into().ok().map(Actor)
}

fn op_id(id: &ObjId) -> Option<OpId> {
    match id {
        ObjId::Root => None,
        ObjId::Id(counter, actor, _) => Some(OpId { counter: u32::try_from(*counter).ok()?, actor: actor_of(actor)? }),
    }
}
