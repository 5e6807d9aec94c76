//! Tracks which changes belong to each write, and which are durable, to check that no acknowledged write is lost.

use std::collections::{BTreeMap, BTreeSet};

use collective_core::event::RequestId;
use collective_db::ChangeId;
use collective_store::StoredRecord;

use super::cluster::State;

impl State {
    /// Records that a member stores a change, which belongs to each pending write whose attribute it contains. The
    /// change may be created later than the request, because a write may wait for a new roster.
    pub(super) fn note_change(&mut self, at: usize, change: ChangeId, bytes: &[u8]) {
        for write in self.requests.range((at, RequestId(0))..=(at, RequestId(u64::MAX))).map(|(_, number)| *number) {
            let write = &mut self.run.writes[write];
            if names(bytes, write.key.as_bytes()) && !write.changes.contains(&change) {
                write.changes.push(change);
            }
        }
    }
}

/// Returns whether a change contains an attribute's name, not followed by another digit.
fn names(bytes: &[u8], key: &[u8]) -> bool {
    let ends = |rest: &[u8]| rest.starts_with(key) && !rest.get(key.len()).is_some_and(u8::is_ascii_digit);
    (0..bytes.len()).any(|start| ends(&bytes[start..]))
}

/// The key of a change in the store: shard, generation, actor, and sequence number.
pub(super) type StoredId = (u8, u64, [u8; 16], u64);

/// The changes and the incarnation that are durable on a member's disk.
#[derive(Clone, Debug, Default)]
pub(super) struct Durable {
    pub(super) incarnation: u64,
    changes: BTreeSet<StoredId>,
    /// The highest sequence number of each actor that a snapshot covers.
    covered: BTreeMap<(u8, u64, [u8; 16]), u64>,
}

impl Durable {
    /// Adds a record that has just become durable.
    pub(super) fn note(&mut self, record: &StoredRecord) {
        match record {
            StoredRecord::Incarnation(incarnation) => self.incarnation = *incarnation,
            StoredRecord::Change { shard, generation, actor, seq, .. } => {
                self.changes.insert((*shard, *generation, *actor, *seq));
            }
            StoredRecord::Snapshot { shard, generation, covers, .. } => {
                for (actor, seq) in covers {
                    let covered = self.covered.entry((*shard, *generation, *actor)).or_default();
                    *covered = (*seq).max(*covered);
                }
            }
            _ => {}
        }
    }

    /// Adds changes that were found to be durable.
    pub(super) fn add(&mut self, changes: impl Iterator<Item = StoredId>) {
        self.changes.extend(changes);
    }

    /// Returns whether a change is on the disk.
    pub(super) fn holds(&self, change: &ChangeId) -> bool {
        let (shard, generation, actor) = (change.shard.number(), change.generation.0, change.actor.0);
        let covered = self.covered.get(&(shard, generation, actor)).copied().unwrap_or(0);
        change.seq <= covered || self.changes.contains(&(shard, generation, actor, change.seq))
    }
}

#[cfg(test)]
mod tests {
    use collective_db::{Generation, ShardId};
    use collective_types::identity::Actor;

    use super::*;

    #[test]
    fn a_change_is_durable_if_stored_directly_or_covered_by_a_snapshot() {
        let shard = ShardId::new(3).expect("a shard");
        let change = |seq| ChangeId { shard, generation: Generation(1), actor: Actor([7; 16]), seq };
        let mut durable = Durable::default();
        durable.note(&StoredRecord::Change { shard: 3, generation: 1, actor: [7; 16], seq: 5, bytes: [].into() });
        assert!(durable.holds(&change(5)) && !durable.holds(&change(2)));
        let covers = vec![([7; 16], 2)];
        durable.note(&StoredRecord::Snapshot { shard: 3, generation: 1, bytes: vec![], covers });
        assert!(durable.holds(&change(2)) && !durable.holds(&change(3)));
    }

    #[test]
    fn a_change_belongs_to_the_writes_that_it_names() {
        let change = b"..node/n1/custom.w17...v17";
        assert!(names(change, b"custom.w17"));
        assert!(!names(change, b"custom.w1") && !names(change, b"custom.w171"));
    }
}
