//! Splits a write into size-limited batches, each of which becomes one change to one document.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use collective_types::time::WallTime;

use super::key::{Actor, Entity, ShardId};
use super::requester::Requester;
use super::{DocumentError, Documents, PUT_BYTES_MAX, PUTS_MAX, Put, Written, check};
use crate::internal_keys::{FORMERLY, RENAMED_TO};

/// A part of a write that becomes one change of one document. Every peer accepts its size.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch {
    shard: ShardId,
    /// At most one per attribute.
    puts: Vec<Put>,
    replaces: Replaces,
}

/// Which versions of its values a write replaces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Replaces {
    /// All that are known here.
    All,
    /// If another member's version hides the same value of this author, only that value. It is visible again, and the other
    /// one remains as a conflict.
    OwnIfHidden,
}

impl Batch {
    /// Sets which versions it replaces.
    pub fn replace(&mut self, replaces: Replaces) {
        self.replaces = replaces;
    }

    /// Returns the number of values that it writes.
    pub fn puts(&self) -> usize {
        self.puts.len()
    }

    /// Returns the approximate size of its keys and values in bytes.
    pub fn bytes(&self) -> usize {
        self.puts.iter().map(Put::size).sum()
    }

    /// Returns the document that it belongs to.
    pub fn shard(&self) -> ShardId {
        self.shard
    }

    /// Removes the puts that are no longer wanted.
    pub fn retain(&mut self, is_wanted: impl FnMut(&Put) -> bool) {
        self.puts.retain(is_wanted);
    }
}

impl Documents {
    /// Checks puts and splits them into batches. Each batch becomes one change of one document. If an attribute is put
    /// several times, the last put counts.
    ///
    /// # Errors
    /// [`DocumentError`] for the first put that cannot be written.
    pub fn cut(&self, puts: Vec<Put>) -> Result<VecDeque<Batch>, DocumentError> {
        let mut by_shard: BTreeMap<ShardId, Vec<Put>> = BTreeMap::new();
        let mut last: Option<(Entity, ShardId)> = None;
        for put in puts {
            check(&put)?;
            // Puts of one entity usually follow each other, and hashing its name is most of the work.
            let shard = match &last {
                Some((entity, shard)) if *entity == put.entity => *shard,
                _ => put.entity.shard(),
            };
            last = Some((put.entity.clone(), shard));
            by_shard.entry(shard).or_default().push(put);
        }
        for (shard, puts) in &by_shard {
            self.shards[shard.index()].check_writable(puts.len())?;
        }
        // Old names end last. Whoever gets only the first part of a renaming must not lose the node.
        let ends_name = |put: &Put| &*put.attribute == RENAMED_TO && matches!(put.entity, Entity::Node(_));
        let mut by_shard: Vec<_> = by_shard.into_iter().collect();
        by_shard.sort_by_cached_key(|(_, puts)| puts.iter().any(|put| ends_name(put) && put.value.is_some()));
        let mut batches = VecDeque::new();
        for (shard, mut puts) in by_shard {
            // Reversed, because the first of equal puts is kept.
            puts.reverse();
            puts.sort_by(|a, b| place(a).cmp(&place(b)));
            puts.dedup_by(|a, b| a.entity == b.entity && a.attribute == b.attribute);
            let mut bytes = 0;
            for put in puts {
                let size = put.size();
                match batches.back_mut() {
                    Some(Batch { shard: same, puts, .. })
                        if *same == shard && puts.len() < PUTS_MAX && bytes + size <= PUT_BYTES_MAX =>
                    {
                        bytes += size;
                        puts.push(put);
                    }
                    _ => {
                        bytes = size;
                        batches.push_back(Batch { shard, puts: vec![put], replaces: Replaces::All });
                    }
                }
            }
        }
        Ok(batches)
    }

    /// Replaces each put of a batch by others of the same document, and cuts them again.
    ///
    /// # Errors
    /// As [`Self::cut`].
    pub fn rewrite(&self, batch: &Batch, each: impl FnMut(&Put) -> Vec<Put>) -> Result<VecDeque<Batch>, DocumentError> {
        let mut batches = self.cut(batch.puts.iter().flat_map(each).collect())?;
        batches.iter_mut().for_each(|new| new.replaces = batch.replaces);
        // Whoever writes an empty batch waits for what is there.
        batches.extend(batches.is_empty().then(|| Batch { puts: Vec::new(), ..*batch }));
        Ok(batches)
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
        shard.check_writable(batch.puts.len())?;
        Ok(match shard.write((&batch.puts, batch.replaces), actor, wall, requester, &self.read)? {
            Some(change) => Written { awaits: vec![change.id], changes: vec![change] },
            None => Written { awaits: shard.tips(), changes: Vec::new() },
        })
    }
}

/// Returns the place of a put in its change. The note of a renaming comes after the values that it moves, so the counters of
/// the operations tell which values were written since.
fn place(put: &Put) -> (&Entity, bool, &str) {
    (&put.entity, &*put.attribute == FORMERLY, &put.attribute)
}
