//! The names under which earlier releases offered some methods.

use super::{ChangeHistory, Documents, NewSnapshot, PastChange, ShardHistory, ShardId};

impl Documents {
    /// An alias of [`Self::history`].
    pub fn past(&self, shards: impl IntoIterator<Item = ShardId>) -> ChangeHistory {
        self.history(shards)
    }

    /// An alias of [`Self::shards_with_history_gaps`].
    pub fn without_past(&self) -> Vec<ShardId> {
        self.shards_with_history_gaps()
    }

    /// An alias of [`Self::record_history_loss`].
    pub fn lose_past(&mut self, shard: ShardId, loss: u64) {
        self.record_history_loss(shard, loss);
    }

    /// An alias of [`Self::backfill_history`].
    pub fn add_past(&mut self, shard: ShardId, changes: Vec<PastChange>, repaired_loss: Option<u64>) -> NewSnapshot {
        self.backfill_history(shard, changes, repaired_loss)
    }
}

impl ChangeHistory {
    /// An alias of [`Self::shard_histories`].
    pub fn chronicles(&self) -> impl DoubleEndedIterator<Item = ShardHistory> {
        self.shard_histories()
    }
}
