//! Merges the readable parts of damaged databases into a member's documents, and never skips a gap.
//!
//! A change names its dependencies by their hashes, which a document forgets when it is compacted. A salvaged change is
//! therefore also accepted if each such hash is known to belong to a change that the document contains. The other
//! salvaged changes, the heads of salvaged snapshots and the history provide that evidence.

use std::collections::{BTreeMap, BTreeSet};

use automerge::ChangeHash;
use collective_types::identity::Actor;

use super::genesis::GENESIS_HASH;
use super::{ChangeId, Documents, Generation, NewChange, NewSnapshot, PastChange, Received, Rejected, ShardId, decode};

/// The readable snapshots and changes of damaged databases that have not been merged yet.
#[derive(Clone, Default, derive_more::Debug)]
#[debug("Salvage {{ snapshots: {}, changes: {}, .. }}", snapshots.len(), changes.len())]
pub struct Salvage {
    /// The packed documents.
    snapshots: Vec<(ShardId, Vec<u8>)>,
    /// The changes by their first operation, which puts each one after its dependencies.
    changes: BTreeMap<(u64, ChangeId), Change>,
    /// The changes to which hashes are known to belong.
    ids: BTreeMap<(ShardId, ChangeHash), ChangeId>,
}

#[derive(Clone)]
struct Change {
    dependencies: Vec<ChangeHash>,
    bytes: Vec<u8>,
}

/// What a salvage has added to the documents. It must be stored in this order, and is visible once it is durable.
#[derive(Debug, Default)]
pub struct Salvaged {
    /// The merged documents, each with the last changes that are new in it.
    pub snapshots: Vec<(NewSnapshot, Vec<ChangeId>)>,
    /// The new changes.
    pub changes: Vec<NewChange>,
}

impl Salvage {
    /// Adds the documents that were loaded from the readable snapshots of one database.
    pub fn add_snapshots(&mut self, documents: &Documents) {
        for shard in ShardId::all().filter(|shard| !documents.vector(*shard).is_empty()) {
            self.snapshots.push((shard, documents.packed(shard)));
            let tips = documents.shards[shard.index()].hashed_tips();
            self.ids.extend(tips.map(|(hash, id)| ((shard, hash), id)));
        }
    }

    /// Adds a readable record of a change, unless it is malformed.
    pub fn add_change(&mut self, shard: ShardId, bytes: Vec<u8>) {
        let Ok(parsed) = decode::read(&bytes) else { return };
        let id = ChangeId::new(shard, parsed.actor, parsed.seq);
        self.ids.insert((shard, parsed.hash), id);
        self.changes.insert((parsed.start_op, id), Change { dependencies: parsed.deps, bytes });
    }

    /// Returns the documents in which a change depends on one that only the history can identify.
    pub fn shards_to_identify(&self) -> BTreeSet<ShardId> {
        self.unidentified().map(|(shard, _)| shard).collect()
    }

    /// Identifies dependencies by a part of a document's history.
    pub fn identify(&mut self, shard: ShardId, history: &[PastChange]) {
        let wanted: BTreeSet<_> = self.unidentified().collect();
        for (hash, opened) in history.iter().filter_map(|change| decode::open(&change.bytes).ok()) {
            if wanted.contains(&(shard, hash)) {
                self.ids.insert((shard, hash), ChangeId::new(shard, opened.actor, opened.seq));
            }
        }
    }

    fn unidentified(&self) -> impl Iterator<Item = (ShardId, ChangeHash)> {
        let dependencies =
            self.changes.iter().flat_map(|((_, id), change)| change.dependencies.iter().map(|hash| (id.shard, *hash)));
        dependencies.filter(|key| !self.ids.contains_key(key) && key.1 != GENESIS_HASH)
    }

    /// Applies everything that follows no gap, with the checks for data from a peer. The rest stays for a later call.
    ///
    /// `known_actor` keeps the data of another collective out.
    pub fn apply(&mut self, documents: &mut Documents, known_actor: &dyn Fn(Actor) -> bool) -> Salvaged {
        let mut salvaged = Salvaged::default();
        self.snapshots.retain(|(shard, packed)| match documents.merge(*shard, packed, known_actor) {
            Ok(merged) => {
                salvaged.snapshots.extend(merged);
                false
            }
            Err(rejected) => may_pass_later(&rejected),
        });

        self.changes.retain(|(_, id), change| {
            let is_here = |hash: &ChangeHash| {
                documents.shards[id.shard.index()].knows(hash)
                    || self.ids.get(&(id.shard, *hash)).is_some_and(|dependency| documents.is_applied(dependency))
            };
            let has_dependencies = change.dependencies.iter().all(is_here);
            match documents.receive(id.shard, Generation::default(), &change.bytes, known_actor, has_dependencies) {
                Ok(Received::New(new)) => {
                    salvaged.changes.push(new);
                    false
                }
                Ok(Received::Duplicate { .. }) => false,
                Err(rejected) => may_pass_later(&rejected),
            }
        });
        salvaged
    }
}

/// Returns whether a peer may still supply what is missing: an earlier change, or a roster with the author.
const fn may_pass_later(rejected: &Rejected) -> bool {
    matches!(rejected, Rejected::Missing | Rejected::UnknownActor(_))
}
