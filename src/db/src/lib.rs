//! The replicated database: 65 CRDT documents, of which 64 hold the nodes and one holds the groups and settings.
//!
//! The documents use Automerge's format, but logical time decides between concurrent versions of a value. This crate
//! applies changes with its own code, so that history can be dropped; the Automerge library reads backups, and
//! checks that code in tests and in every simulation (`oracle.rs`). The crate must never know about the network, the
//! disk or leases: its caller stores and sends the changes.
//!
//! Only durable changes are visible. A change passes through three steps. [`Documents::write`] or
//! [`Documents::receive`] adds it to its document, where it is not visible yet. The store saves it.
//! [`Documents::durable`] then adds it to the read map, version vectors and digests. So a crash never loses anything
//! that was shown. Peers receive a change while it is being saved.
//!
//! Documents store each node and group under a stable ID, and its name as a value. Readers and puts use names.
//!
//! From time to time a document is stored as a snapshot, without its history, and old changes are dropped from memory.
//! A member that lacks one of those changes merges a snapshot instead ([`Documents::merge`]).

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

mod archive;
mod attributes;
pub mod audited;
mod batch;
mod chunk;
mod columns;
mod compression;
mod decode;
mod excerpt;
mod genesis;
mod history;
mod history_transfer;
mod inputs;
pub mod internal_keys;
mod key;
mod load;
mod log;
mod logical_time;
mod migration;
mod node_cache;
#[cfg(any(test, feature = "testing"))]
pub mod oracle;
mod precondition;
mod read_map;
mod record;
mod removal;
mod requester;
mod reservation;
pub mod restore;
pub mod retention;
mod salvage;
mod selections;
mod shard;
mod shard_history;
mod shared_map;
mod size;
mod snapshot;
mod snapshot_draft;
mod table;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use automerge::ChangeHash;
use aws_lc_rs::digest::{SHA256, digest};
use collective_types::identity::Actor;
use collective_types::name::{GroupName, NodeName};
use collective_types::time::WallTime;
use smol_str::SmolStr;

pub use batch::{Batch, WriteOptions};
pub use compression::PastBlock;
pub use decode::CHANGE_BYTES_MAX;
pub use history::{ChangeHistory, HistoryPart, ReadHistory, Saved, Writing};
pub use history_transfer::{pack, unpack};
pub use inputs::Inputs;
pub use key::{ChangeId, Entity, Generation, JOB_PREFIX, LOCK_PREFIX, SHARDS, ShardId, VALUE_BYTES_MAX};
pub use load::DecodedSnapshot;
pub use log::PastChange;
pub use logical_time::{LogicalClock, LogicalTime};
pub use node_cache::{NodeCache, Recomputed};
pub use precondition::Precondition;
pub use read_map::{NamesVersion, Near, Row, Values};
pub use requester::Requester;
pub use reservation::ReservationRecord;
pub use salvage::{Salvage, Salvaged};
use shard::{FinishedSnapshot, Shard};
pub use shard_history::{ShardHistory, Summary};
pub use size::{DOCUMENT_BYTES_MAX, Size};
use snapshot::{Snapshot, WrittenValue};
pub use snapshot_draft::{EncodedSnapshot, SnapshotDraft};

/// Maximum number of puts in one change.
pub const PUTS_MAX: usize = 1_000;
/// Maximum size in bytes of the keys and values in one change, unless a single put is larger.
const PUT_BYTES_MAX: usize = 96 * 1024;
/// The size in bytes of new changes at which a snapshot is due, unless the last snapshot is larger.
const SNAPSHOT_AFTER: usize = 16 * 1024;
/// The size in bytes of new changes at which the log of a small document is full.
const LOGGED_BYTES_MAX: usize = 32 * 1024;
/// The same limit for a large document, as a multiple of its compressed snapshot. An import therefore causes only a few
/// snapshots.
const LOGGED_SNAPSHOTS_MAX: usize = 8;

/// A version vector: the number of changes of each actor that a member has, without gaps.
pub type Vector = BTreeMap<Actor, u64>;

/// One value to write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Put {
    /// The entity that has the attribute.
    pub entity: Entity,
    /// An attribute name, or `!` and a name for internal data of the collective, such as [`PRESENT`].
    pub attribute: Arc<str>,
    /// The value; `None` deletes.
    pub value: Option<String>,
}

/// A change that the store must make durable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewChange {
    /// Its id, which is also its key in the store.
    pub id: ChangeId,
    /// The uncompressed change, as it is stored and sent. The log and the store share it.
    pub bytes: Arc<[u8]>,
}

impl Put {
    /// Returns the write of one attribute; `None` deletes it.
    pub fn new(entity: Entity, attribute: impl Into<Arc<str>>, value: Option<String>) -> Self {
        Self { entity, attribute: attribute.into(), value }
    }

    /// Creates a put of one setting of the collective.
    pub fn setting(attribute: impl Into<Arc<str>>, value: Option<String>) -> Self {
        Self { entity: Entity::Settings, attribute: attribute.into(), value }
    }
}

/// The result of a write.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Written {
    /// Changes to be saved, in order.
    pub changes: Vec<NewChange>,
    /// The changes that a majority must hold before the write may be acknowledged. I3.
    ///
    /// A put of an existing value creates no change, but that value may exist on this member only. So its
    /// acknowledgement waits for the latest changes of the document.
    pub awaits: Vec<ChangeId>,
}

/// The result of receiving a change from a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Received {
    /// The change is new and must be saved.
    New(NewChange),
    /// The change was applied before.
    Duplicate {
        /// The change.
        id: ChangeId,
        /// Whether it is durable here; if not, it is being saved.
        durable: bool,
    },
}

/// The reason why a change from a peer was not applied. Nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Rejected {
    /// A change that it depends on is missing here; a pull of the document fixes that.
    #[error("the change depends on a missing change")]
    Missing,
    /// The change belongs to another generation of the document.
    #[error("the change belongs to generation {0} of its document")]
    Generation(Generation),
    /// The actor belongs to no present or former member. The roster here may be outdated.
    #[error("the change was written by {0}, which is not a member")]
    UnknownActor(Actor),
    /// There is another change with the same id: an actor was used twice, after a restored backup or on a cloned disk.
    #[error("the change conflicts with the stored change {} of {}: a disk was cloned or rolled back", .0.seq, .0.actor)]
    Forked(ChangeId),
    /// Its operation counters do not continue from the changes that it depends on.
    #[error("the change starts at operation {found}, but {expected} was expected")]
    StartOp {
        /// The only valid start.
        expected: u64,
        /// The start in the change.
        found: u64,
    },
    /// Its bytes are not a valid change of attributes.
    #[error("the change {0}")]
    Malformed(&'static str),
    /// A snapshot cannot be merged.
    #[error("the snapshot {0}")]
    Snapshot(String),
}

/// The reason why a write failed. Nothing of it is in any document, except after [`DocumentError::Invalid`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DocumentError {
    /// The attribute's name is not allowed in a document.
    #[error("{entity}: {attribute:?} is not a valid attribute name")]
    Attribute {
        /// The entity that has the attribute.
        entity: Entity,
        /// The name.
        attribute: String,
    },
    /// The value is longer than [`VALUE_BYTES_MAX`].
    #[error("{entity}: the value of {attribute} has {bytes} bytes; the limit is 65536")]
    ValueTooLong {
        /// The entity that has the attribute.
        entity: Entity,
        /// The attribute.
        attribute: String,
        /// The length of the value.
        bytes: usize,
    },
    /// A name or value is reserved for internal use.
    #[error("{0} is reserved")]
    Reserved(String),
    /// The document has used half of all possible operation counters.
    #[error("document {0} has reached the limit of two billion writes")]
    Full(ShardId),
    /// Peers would refuse the change. Changes of this write to other documents may have been applied.
    #[error("document {0} rejected this write")]
    Invalid(ShardId),
}

/// A document in the form in which it is stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredSnapshot {
    /// The document.
    pub shard: ShardId,
    /// Its generation.
    pub generation: Generation,
    /// Its values and its version vector. Earlier releases store a whole Automerge document.
    pub bytes: Vec<u8>,
}

/// A document that the store is to keep without its history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewSnapshot {
    /// The document.
    pub snapshot: StoredSnapshot,
    /// The changes that need not be stored any more, up to the last one of each author.
    pub covers: Vector,
    /// Those changes, for the history.
    pub past: Vec<PastBlock>,
}

#[cfg(any(test, feature = "testing"))]
impl NewSnapshot {
    /// Returns the changes that move to the history.
    pub fn past_changes(&self) -> Vec<PastChange> {
        self.past.iter().flat_map(|block| PastBlock::unpack(&block.0).expect("a valid block")).collect()
    }
}

/// A document that could not be restored from the store. It was left empty and is filled again by other members.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("document {shard} is damaged: {reason}")]
pub struct Damage {
    /// The document.
    pub shard: ShardId,
    /// A description of the damage.
    pub reason: String,
}

/// An attribute whose visible value changed, or that has concurrent values. A rename changes [`PRESENT`] under both
/// names.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Touched {
    /// The entity.
    pub entity: Entity,
    /// The attribute.
    pub attribute: SmolStr,
    /// Whether the visible value changed.
    pub is_changed: bool,
}

/// The data that a peer needs to catch up with a document.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Lacking {
    /// Changes from the log.
    Changes(Missing),
    /// A snapshot from [`Documents::packed`], because some of the changes have been compacted.
    Snapshot,
}

#[cfg(any(test, feature = "testing"))]
impl Lacking {
    /// Returns the missing changes, for a document that has not been compacted.
    pub fn changes(self) -> Missing {
        match self {
            Self::Changes(missing) => missing,
            Self::Snapshot => panic!("changes are forgotten"),
        }
    }
}

/// Changes that a peer lacks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Missing {
    /// The changes. Each one comes after those it depends on.
    pub changes: Vec<Vec<u8>>,
    /// Whether there are more.
    pub more: bool,
}

/// One of several values that members wrote to an attribute concurrently.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Version {
    /// The value.
    pub value: String,
    /// The author.
    pub actor: Actor,
    /// When it was written, by the author's wall clock, in whole seconds.
    pub time: WallTime,
}

/// The whole database of one member.
#[derive(Clone, derive_more::Debug)]
#[debug("Documents {{ root: {:?}, .. }}", self.root())]
pub struct Documents {
    /// The [`SHARDS`] documents, indexed by number. A write copies a document only if a [`ChangeHistory`] still shares
    /// it.
    shards: Vec<Arc<Shard>>,
    read: Values,
    /// The logical time of the latest change that was added, durable or not.
    latest: LogicalTime,
    /// Digests of the durable changes, by document number. Cached, because every event needs them.
    digests: [[u8; 8]; SHARDS],
    /// The hash of the digests. It is computed on demand, so that a batch of changes needs it once.
    root: OnceLock<[u8; 8]>,
    /// The size in bytes of new changes at which a snapshot is due.
    snapshot_after: usize,
    audited: audited::RecentRequests,
}

impl Default for Documents {
    fn default() -> Self {
        Self::new()
    }
}

impl Documents {
    /// Creates the empty database, which is the same on every member.
    pub fn new() -> Self {
        let shards = ShardId::all().map(|shard| Arc::new(Shard::genesis(shard))).collect();
        let mut documents = Self {
            shards,
            read: Values::default(),
            latest: LogicalTime::NONE,
            digests: [[0; 8]; SHARDS],
            root: OnceLock::new(),
            snapshot_after: SNAPSHOT_AFTER,
            audited: audited::RecentRequests::default(),
        };
        ShardId::all().for_each(|shard| documents.update_digest(shard));
        documents
    }

    /// Restores the database from the stored snapshots and changes, in any order.
    ///
    /// A document that does not load is left empty and reported. The others are not affected.
    pub fn load(snapshots: Vec<StoredSnapshot>, changes: Vec<(ChangeId, Vec<u8>)>) -> (Self, Vec<Damage>) {
        Self::load_decoded(snapshots.iter().map(StoredSnapshot::decode).collect(), changes)
    }

    /// Like [`Self::load`], for a caller that has decoded the snapshots itself, for example on several threads.
    pub fn load_decoded(snapshots: Vec<DecodedSnapshot>, changes: Vec<(ChangeId, Vec<u8>)>) -> (Self, Vec<Damage>) {
        let mut documents = Self::new();
        let mut stored: BTreeMap<ShardId, (Option<_>, Vec<_>)> = BTreeMap::new();
        for DecodedSnapshot { shard, generation, content } in snapshots {
            stored.entry(shard).or_default().0 = Some((generation, content));
        }
        for (id, bytes) in changes {
            stored.entry(id.shard).or_default().1.push((id, bytes));
        }
        let mut damages = Vec::new();
        for (shard, (snapshot, changes)) in stored {
            damages.extend(documents.load_shard(shard, snapshot, &changes).err());
        }
        (documents, damages)
    }

    fn reset_to_genesis(&mut self, shard: ShardId) {
        self.read.forget(shard);
        self.shards[shard.index()] = Arc::new(Shard::genesis(shard));
        self.update_digest(shard);
    }

    /// Fills an empty document from the stored data. It stays empty if that does not load.
    fn load_shard(
        &mut self,
        shard: ShardId,
        snapshot: Option<(Generation, Result<load::Opened, String>)>,
        changes: &[(ChangeId, Vec<u8>)],
    ) -> Result<(), Damage> {
        // Another generation can only have been written by a later release.
        let of_snapshot = snapshot.as_ref().map(|(generation, _)| *generation);
        let mut generations = of_snapshot.into_iter().chain(changes.iter().map(|(id, _)| id.generation));
        if let Some(other) = generations.find(|generation| *generation != Generation::default()) {
            return Err(Damage { shard, reason: format!("unknown generation {other}") });
        }

        match Shard::load(shard, snapshot.map(|(_, opened)| opened), changes, &mut self.read) {
            Ok(loaded) => {
                self.shards[shard.index()] = Arc::new(loaded);
                self.update_digest(shard);
                Ok(())
            }
            Err(reason) => {
                // Some of the document's values may already be in the read map.
                self.reset_to_genesis(shard);
                Err(Damage { shard, reason })
            }
        }
    }

    /// Checks that puts can be written. [`Self::cut`] does this too.
    ///
    /// # Errors
    /// [`DocumentError`] for the first invalid put.
    pub fn check(&self, puts: &[Put]) -> Result<(), DocumentError> {
        puts.iter().try_for_each(batch::check)
    }

    /// Applies puts in memory: all batches of [`Self::cut`] at once.
    ///
    /// # Errors
    /// The same as [`Self::cut`] and [`Self::write_batch`].
    pub fn write(&mut self, puts: &[Put], actor: Actor, wall: WallTime) -> Result<Written, DocumentError> {
        let mut all = Written::default();
        for batch in self.cut(puts.to_vec())? {
            let written = self.write_batch(&batch, actor, wall, None)?;
            all.changes.extend(written.changes);
            all.awaits.extend(written.awaits);
        }
        Ok(all)
    }

    /// Checks a change from a peer and applies it in memory. `known_actor` returns whether an actor belongs to a
    /// present or former member. `is_answer` means that the change answers a pull, so the peer has sent all its missing
    /// dependencies first.
    ///
    /// # Errors
    /// [`Rejected`] when it is not applied.
    pub fn receive(
        &mut self,
        shard: ShardId,
        generation: Generation,
        bytes: &[u8],
        known_actor: &dyn Fn(Actor) -> bool,
        is_answer: bool,
    ) -> Result<Received, Rejected> {
        if generation != Generation::default() {
            return Err(Rejected::Generation(generation));
        }
        let shard = Arc::make_mut(&mut self.shards[shard.index()]);
        let received = shard.receive(bytes, known_actor, is_answer)?;
        if matches!(received, Received::New(_)) {
            self.latest = self.latest.max(shard.last_added());
        }
        Ok(received)
    }

    /// Merges a document that a peer packed. Returns what must be stored, and the last changes that are new here: they
    /// are visible once [`Self::durable`] is called for them. None if everything is here.
    ///
    /// # Errors
    /// [`Rejected`] when it is not merged.
    pub fn merge(
        &mut self,
        shard: ShardId,
        packed: &[u8],
        known_actor: &dyn Fn(Actor) -> bool,
    ) -> Result<Option<(NewSnapshot, Vec<ChangeId>)>, Rejected> {
        let theirs = Snapshot::decode(packed, shard).map_err(Rejected::Snapshot)?;
        if let Some(stranger) = theirs.reached.keys().find(|actor| !known_actor(**actor)) {
            return Err(Rejected::UnknownActor(*stranger));
        }
        let merged = Arc::make_mut(&mut self.shards[shard.index()]).merge(&theirs, &self.read);
        self.latest = self.latest.max(self.shards[shard.index()].last_added());
        Ok(merged.map(|(taken, new)| (new_snapshot(shard, taken), new)))
    }

    /// Makes a change visible and available to peers, after the store made it durable.
    ///
    /// The store works in order, so all earlier changes of that document are durable too. Returns the attributes whose
    /// visible values changed.
    pub fn durable(&mut self, id: &ChangeId) -> Vec<Touched> {
        let mut touched = Vec::new();
        let audited = &mut self.audited;
        let read = &mut self.read;
        Arc::make_mut(&mut self.shards[id.shard.index()]).durable(id, |WrittenValue { op, id, time }| {
            audited.on_durable(op, id.actor);
            read.apply_and_report(op, *id, *time, |changed| touched.push(changed))
        });
        self.update_digest(id.shard);
        touched
    }

    /// Returns whether a change is durable here.
    pub fn is_durable(&self, id: &ChangeId) -> bool {
        id.generation == Generation::default() && self.shards[id.shard.index()].is_durable(id)
    }

    /// Returns whether a change is here, durable or not.
    pub fn is_applied(&self, id: &ChangeId) -> bool {
        id.generation == Generation::default() && self.shards[id.shard.index()].is_applied(id)
    }

    /// Returns the latest changes of a document, durable or not. A member that has them has the whole document.
    pub fn tips(&self, shard: ShardId) -> Vec<ChangeId> {
        self.shards[shard.index()].tips()
    }

    /// Returns the latest durable changes of a document. A member that has them has everything that is durable here.
    pub fn durable_tips(&self, shard: ShardId) -> impl Iterator<Item = ChangeId> + use<'_> {
        self.shards[shard.index()].durable_tips()
    }

    /// Returns how many changes of each actor are durable.
    pub fn vector(&self, shard: ShardId) -> &Vector {
        self.shards[shard.index()].vector()
    }

    /// Returns how many changes of each actor were applied, durable or not. These need not be sent here again.
    pub fn applied(&self, shard: ShardId) -> Vector {
        self.shards[shard.index()].applied()
    }

    /// Returns the durable changes that no other durable change depends on, sorted.
    pub fn heads(&self, shard: ShardId) -> impl Iterator<Item = ChangeHash> {
        self.shards[shard.index()].heads()
    }

    /// Returns an eight-byte hash over generation and sorted heads. It is equal when two members have the same changes.
    pub fn digest(&self, shard: ShardId) -> [u8; 8] {
        self.digests[shard.index()]
    }

    /// Returns the digest of every document, by number.
    pub fn digests(&self) -> [[u8; 8]; SHARDS] {
        self.digests
    }

    /// Returns an eight-byte hash of the whole database.
    pub fn root(&self) -> [u8; 8] {
        *self.root.get_or_init(|| key::first_eight(digest(&SHA256, self.digests.as_flattened()).as_ref()))
    }

    /// Updates the digest of a document after its durable changes changed.
    fn update_digest(&mut self, shard: ShardId) {
        self.digests[shard.index()] = key::digest_of(Generation::default(), self.heads(shard));
        self.root.take();
    }

    /// Returns what `theirs` lacks of a document: changes of up to `bytes_max` bytes, but at least one if there is any.
    pub fn missing(&self, shard: ShardId, theirs: &Vector, bytes_max: usize) -> Lacking {
        self.shards[shard.index()].missing(theirs, bytes_max)
    }

    /// Returns a durable document without its history, for a peer that merges it.
    pub fn packed(&self, shard: ShardId) -> Vec<u8> {
        self.shards[shard.index()].snapshot(&self.read).encode()
    }

    /// Sets the size in bytes of new changes at which a snapshot is due.
    pub fn snapshot_after(&mut self, bytes: usize) {
        self.snapshot_after = bytes;
    }

    /// Returns whether enough was written to a document to justify a new snapshot.
    pub fn is_snapshot_due(&self, shard: ShardId) -> bool {
        self.shards[shard.index()].has_grown(self.snapshot_after, 1)
    }

    /// Returns whether the changes since a document's last snapshot take too much memory.
    pub fn is_log_full(&self, shard: ShardId) -> bool {
        self.shards[shard.index()].has_grown(LOGGED_BYTES_MAX, LOGGED_SNAPSHOTS_MAX)
    }

    /// Drops the changes that a document's last snapshot covers from memory.
    pub fn forget_stored(&mut self, shard: ShardId) {
        Arc::make_mut(&mut self.shards[shard.index()]).forget_stored();
    }

    /// Returns a snapshot for the store, which may then delete the changes that it covers. They are dropped from memory
    /// at the next snapshot, or by [`Documents::forget_stored`].
    pub fn take_snapshot(&mut self, shard: ShardId) -> NewSnapshot {
        new_snapshot(shard, Arc::make_mut(&mut self.shards[shard.index()]).take_snapshot(&self.read))
    }

    /// Returns all values that are durable now. A copy is cheap and does not change afterwards.
    pub fn values(&self) -> &Values {
        &self.read
    }

    /// Returns all values as they will be once the changes to one document are durable. A crash may lose those changes.
    pub fn values_ahead(&self, shard: ShardId) -> Values {
        self.shards[shard.index()].ahead(&self.read)
    }

    /// Returns values in which these attributes of the entity with this ID are as they will be once all changes are
    /// durable.
    pub fn values_ahead_for(&self, id: &Entity, attributes: &[String]) -> Values {
        let shard = &self.shards[id.shard().index()];
        if attributes.iter().any(|name| shard.is_saving(id, name)) {
            shard.ahead(&self.read)
        } else {
            self.read.clone()
        }
    }

    /// Like [`Self::all`], but includes the changes that are not durable yet.
    pub fn all_ahead(&self, entity: &Entity, attribute: &str) -> Vec<String> {
        let id = self.read.id(entity);
        let mut versions = self.read.versions(&id, attribute).collect();
        self.shards[id.shard().index()].add_pending(&mut versions, &id, attribute);
        versions.sort_unstable_by_key(|version| Reverse(record::precedence(version.time, version.op)));
        let values = versions.into_iter().map(|version| version.value);
        values.take_while(|value| *value != record::TOMBSTONE).map(str::to_owned).collect()
    }

    /// Returns the logical time of the latest change, durable or not.
    pub fn latest(&self) -> LogicalTime {
        self.latest.max(self.read.latest())
    }

    /// Returns whether any change is in document format 2, which releases before 0.4 cannot read.
    pub fn has_logical_times(&self) -> bool {
        self.latest() != LogicalTime::NONE
    }

    /// Returns the visible value of an attribute; none if the entity is not present.
    pub fn get(&self, entity: &Entity, attribute: &str) -> Option<&str> {
        self.read.get(entity, attribute)
    }

    /// Returns the attributes of an entity with their visible values, ordered by name; none if the entity is not
    /// present. Includes internal attributes that start with `!`.
    pub fn entity<'a>(&'a self, entity: &Entity) -> Option<impl Iterator<Item = (&'a str, &'a str)> + use<'a>> {
        self.read.entity(entity)
    }

    /// Returns the stored attributes of an entity, even if it is not present.
    ///
    /// A write on one side of a partition may outlive the removal of the entity on the other. They must be deleted
    /// before the entity is defined again.
    pub fn stored_attributes(&self, entity: &Entity) -> impl Iterator<Item = (&str, &str)> {
        self.read.stored_attributes(entity)
    }

    /// Returns the nodes that are present, in natural order.
    pub fn nodes(&self) -> impl Iterator<Item = &NodeName> {
        self.read.nodes()
    }

    /// Returns the groups that are present, in natural order.
    pub fn groups(&self) -> impl Iterator<Item = &GroupName> {
        self.read.groups()
    }

    /// Returns every concurrent value of an attribute, the visible one first, even if the entity is not present.
    pub fn all(&self, entity: &Entity, attribute: &str) -> Vec<String> {
        self.read.all(entity, attribute)
    }

    /// Returns the concurrent versions of an attribute with author and time, the visible one first. More than one is a
    /// conflict.
    pub fn conflicts(&self, entity: &Entity, attribute: &str) -> Vec<Version> {
        self.read.conflicts(entity, attribute)
    }

    /// Returns the author and time of the visible value of an attribute.
    pub fn author(&self, entity: &Entity, attribute: &str) -> Option<(Actor, WallTime)> {
        self.read.author(entity, attribute)
    }
}

fn new_snapshot(shard: ShardId, taken: FinishedSnapshot) -> NewSnapshot {
    let FinishedSnapshot { bytes, covers, history } = taken;
    NewSnapshot {
        snapshot: StoredSnapshot { shard, generation: Generation::default(), bytes },
        covers,
        past: history.into_iter().collect(),
    }
}
