//! Takes the snapshot of a document in steps, so that its encoding can run on another thread while writes continue.
//!
//! ```text
//!   Documents::begin_snapshot ─> SnapshotDraft::encode ─> Documents::finish_snapshot
//! ```

use std::sync::Arc;

use super::key::ShardId;
use super::read_map::Values;
use super::snapshot::{Reached, Snapshot, Tips};
use super::{Documents, NewSnapshot, PastBlock, PastChange, Vector, new_snapshot};

/// A document at one moment. It is cheap to take, and later writes do not affect it.
#[derive(Clone, derive_more::Debug)]
#[debug("SnapshotDraft {{ basis: {basis:?}, .. }}")]
pub struct SnapshotDraft {
    pub(super) basis: Basis,
    pub(super) values: Values,
    pub(super) reached: Reached,
    pub(super) heads: Tips,
    pub(super) has_history_gap: bool,
    /// The changes that move to the history.
    pub(super) history: Vec<PastChange>,
}

/// An encoded [`SnapshotDraft`].
#[derive(Clone, derive_more::Debug)]
#[debug("EncodedSnapshot {{ basis: {basis:?}, .. }}")]
pub struct EncodedSnapshot {
    pub(super) basis: Basis,
    pub(super) bytes: Vec<u8>,
    pub(super) history: Option<PastBlock>,
}

/// The state of a document when a draft was taken.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Basis {
    pub(super) shard: ShardId,
    /// The number of its snapshots so far.
    pub(super) snapshots: u64,
    pub(super) durable: Vector,
    /// The size of its changes since the last snapshot.
    pub(super) new_bytes: usize,
    /// The number of changes outside its log that the history lacked.
    pub(super) unsaved_history: usize,
}

impl SnapshotDraft {
    /// Encodes the document and its part of the history, which takes time that grows with the database.
    pub fn encode(self) -> EncodedSnapshot {
        let Self { basis, values, reached, heads, has_history_gap, history } = self;
        let snapshot = Snapshot::new(&values, basis.shard, reached, heads, has_history_gap);
        // Writes copy whatever they share with these values.
        drop(values);
        let history = (!history.is_empty()).then(|| PastBlock::of(&history));
        EncodedSnapshot { bytes: snapshot.encode(), history, basis }
    }
}

impl EncodedSnapshot {
    /// Returns the document.
    pub const fn shard(&self) -> ShardId {
        self.basis.shard
    }
}

impl Documents {
    /// Returns a document as it is now, including what is being saved.
    pub fn begin_snapshot(&self, shard: ShardId) -> SnapshotDraft {
        self.shards[shard.index()].begin_snapshot(&self.read)
    }

    /// Like [`Self::take_snapshot`], for the moment of a draft. Returns `None` if a later snapshot was taken meanwhile.
    pub fn finish_snapshot(&mut self, encoded: EncodedSnapshot) -> Option<NewSnapshot> {
        let shard = encoded.shard();
        let document = Arc::make_mut(&mut self.shards[shard.index()]);
        document.is_latest(&encoded.basis).then(|| new_snapshot(shard, document.finish_snapshot(encoded)))
    }
}

impl PartialEq for SnapshotDraft {
    fn eq(&self, other: &Self) -> bool {
        (&self.basis, &self.heads) == (&other.basis, &other.heads)
    }
}
