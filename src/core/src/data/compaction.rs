//! Compaction: stores a document as a snapshot once enough was written to it, and drops its old changes from memory.

use std::collections::{BTreeMap, BTreeSet};

use collective_db::{EncodedSnapshot, PUTS_MAX, ShardId};
use collective_protocols::record::Record;
use collective_types::time::Instant;

use crate::context::Context;
use crate::data::Data;
use crate::event::Effect;

/// The minimum time for which changes stay in the log, in lease durations. A member that lags briefly then gets changes
/// instead of a snapshot.
const LOGGED_FOR: u32 = 4;

/// The progress of compaction.
#[derive(Debug)]
pub(super) struct Compaction {
    /// The documents that may be due for a snapshot.
    written: BTreeSet<ShardId>,
    /// The time of the last snapshot of each document whose earlier changes are still in the log.
    stored_at: BTreeMap<ShardId, Instant>,
    /// Whether the daemon is encoding a snapshot. It gets one at a time, which bounds the memory.
    is_encoding: bool,
    /// The document that a large write has reached last, and when it did.
    filling: Option<(ShardId, Instant)>,
}

impl Default for Compaction {
    fn default() -> Self {
        Self { written: ShardId::all().collect(), stored_at: BTreeMap::new(), is_encoding: false, filling: None }
    }
}

impl Compaction {
    pub(super) fn on_written(&mut self, shard: ShardId, values: usize, now: Instant) {
        self.written.insert(shard);
        if values > PUTS_MAX / 2 && self.filling.is_none_or(|(filling, _)| filling != shard) {
            self.filling = Some((shard, now));
        }
    }
}

impl Data {
    /// Drops old changes, and begins the next snapshot that is due.
    pub(crate) fn compact(&mut self, cx: &mut Context) {
        let Compaction { written, stored_at, is_encoding, filling } = &mut self.compaction;
        if *is_encoding {
            return;
        }

        // Drop the changes that a snapshot has covered for long enough.
        let logged_for = cx.roster.timing.lease() * LOGGED_FOR;
        stored_at.retain(|shard, stored| {
            let is_old = cx.now.boot.since(*stored) >= logged_for;
            if is_old {
                self.documents.forget_stored(*shard);
            }
            !is_old
        });

        written.retain(|shard| self.documents.is_snapshot_due(*shard));
        // A new snapshot drops the changes of the previous one, so it waits for them to age unless the log is full.
        let is_due = |shard: &ShardId| !stored_at.contains_key(shard) || self.documents.is_log_full(*shard);
        // A large write fills one document after the other, and each needs only one snapshot, at its end.
        let busy =
            filling.filter(|(_, since)| cx.now.boot.since(*since) < cx.roster.timing.lease()).map(|(shard, _)| shard);
        let Some(shard) = written.iter().copied().filter(|shard| Some(*shard) != busy).find(is_due) else { return };
        if !cx.fitness.refuses_writes() {
            *is_encoding = true;
            cx.out.push(Effect::EncodeSnapshot(Box::new(self.documents.begin_snapshot(shard))));
        }
    }

    /// Saves an encoded snapshot.
    pub(crate) fn on_snapshot_encoded(&mut self, cx: &mut Context, encoded: EncodedSnapshot) {
        self.compaction.is_encoding = false;
        let shard = encoded.shard();
        if !cx.fitness.refuses_writes()
            && let Some(snapshot) = self.documents.finish_snapshot(encoded)
        {
            self.compaction.stored_at.insert(shard, cx.now.boot);
            cx.save(vec![Record::Snapshot(snapshot)], Vec::new());
        }
    }
}
