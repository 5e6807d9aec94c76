//! Backfills missing history. A member that received documents as snapshots, because it joined late or was offline,
//! fetches their old changes from another member in chunks.

use std::sync::Arc;

use data_encoding::BASE64;

use super::key::ShardId;
use super::{Documents, NewSnapshot, PastBlock, PastChange, new_snapshot};

impl Documents {
    /// Returns the documents whose history has a gap that should be backfilled.
    pub fn shards_with_history_gaps(&self) -> Vec<ShardId> {
        ShardId::all().filter(|shard| self.shards[shard.index()].has_history_gap()).collect()
    }

    /// Records that the history on disk has lost changes of a document. `loss` is the sequence number of that event.
    pub fn record_history_loss(&mut self, shard: ShardId, loss: u64) {
        Arc::make_mut(&mut self.shards[shard.index()]).record_history_loss(loss);
    }

    /// Adds changes from another member's history to this one's. Returns what must be stored.
    ///
    /// If these changes complete the history, `repaired_loss` is the number of the last loss that was known when the
    /// transfer began, or 0.
    pub fn backfill_history(
        &mut self,
        shard: ShardId,
        changes: Option<PastBlock>,
        repaired_loss: Option<u64>,
    ) -> NewSnapshot {
        let document = Arc::make_mut(&mut self.shards[shard.index()]);
        if let Some(loss) = repaired_loss {
            document.record_history_repair(loss);
        }
        let mut snapshot = new_snapshot(shard, document.take_snapshot(&self.read));
        snapshot.past.splice(..0, changes);
        snapshot
    }
}

/// Encodes changes as text.
pub fn pack(changes: &[PastChange]) -> String {
    BASE64.encode(&PastBlock::of(changes).0)
}

/// Decodes what [`pack`] has encoded; none if it is something else.
pub fn unpack(text: &str) -> Option<Vec<PastChange>> {
    PastBlock::unpack(&BASE64.decode(text.as_bytes()).ok()?)
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use collective_types::time::WallTime;

    use super::super::{ChangeHistory, Entity, Put, ReadHistory, Writing};
    use super::*;
    use collective_types::identity::Actor;

    const SHARD: ShardId = ShardId::SETTINGS;

    /// A member that compacts immediately and holds its history in memory.
    #[derive(Default)]
    struct Member {
        documents: Documents,
        kept: Arc<Mutex<Vec<PastChange>>>,
    }

    impl Member {
        fn write(&mut self, author: u8, second: u64, attribute: &str, value: Option<&str>) {
            let put = Put::setting(attribute, value.map(str::to_owned));
            let written = self.documents.write(&[put], Actor([author; 16]), WallTime(second * 1_000)).expect("valid");
            written.changes.iter().for_each(|change| drop(self.documents.durable(&change.id)));
            let stored = self.documents.take_snapshot(SHARD);
            self.keep(stored);
        }

        fn keep(&self, stored: NewSnapshot) {
            self.kept.lock().expect("no panic").extend(stored.past_changes());
        }

        fn merge(&mut self, other: &Self) {
            let merged = self.documents.merge(SHARD, &other.documents.packed(SHARD), &|_| true).expect("sound");
            let (stored, new) = merged.expect("something new");
            self.keep(stored);
            new.iter().for_each(|id| drop(self.documents.durable(id)));
        }

        fn history(&self) -> ChangeHistory {
            let (mut history, kept) = (self.documents.history([SHARD]), self.kept.clone());
            history.remember(ReadHistory::new(move |_, after| {
                let kept = kept.lock().expect("no panic");
                // Parts of three changes.
                let rest: Vec<_> = kept.iter().skip(after as usize * 3).cloned().collect();
                (rest.iter().take(3).cloned().collect(), (rest.len() > 3).then_some(after + 1))
            }));
            history
        }

        fn writings(&self) -> Vec<Writing> {
            self.history().writings(&Entity::Settings)
        }
    }

    #[test]
    fn backfilling_restores_the_history_of_a_member_that_was_away() {
        let (mut here, mut away) = (Member::default(), Member::default());
        here.write(1, 10, "custom.a", Some("first"));
        here.write(1, 20, "custom.b", Some("kept"));
        away.merge(&here);
        for second in 30..40 {
            here.write(2, second, "custom.a", Some(&second.to_string()));
        }
        here.write(2, 50, "custom.b", None);
        away.write(3, 55, "custom.c", Some("meanwhile"));
        here.merge(&away);
        away.merge(&here);

        assert!(away.writings().len() < 10);
        assert!(away.history().lacks(WallTime(35_000)));
        assert_eq!((away.documents.shards_with_history_gaps(), away.history().is_whole()), (vec![SHARD], false));

        // Only the one that was there from the beginning has everything but what the other wrote.
        here.documents.backfill_history(SHARD, None, Some(0));
        let (mut last, mut parts) = (0, 0);
        loop {
            let (changes, next) = here.history().part(last).expect("it has all");
            let changes = unpack(&pack(&changes)).expect("packed above");
            let stored =
                away.documents.backfill_history(SHARD, Some(PastBlock::of(&changes)), next.is_none().then_some(0));
            away.keep(stored);
            parts += 1;
            let Some(next) = next else { break };
            last = next;
        }
        assert!(parts > 3);
        assert_eq!(away.documents.shards_with_history_gaps(), []);
        assert!(!away.history().lacks(WallTime(35_000)));
        let recorded = |member: &Member| -> Vec<_> {
            let recorded = member.writings().into_iter();
            recorded.map(|found| (found.time.0 / 1_000, found.attribute, found.value)).collect()
        };
        assert_eq!(recorded(&away), recorded(&here));
        let seconds: Vec<_> = recorded(&away).iter().map(|(second, ..)| *second).collect();
        assert_eq!(seconds, [10, 20, 30, 55, 31, 32, 33, 34, 35, 36, 37, 38, 39, 50], "in the order of what was known");
    }

    #[test]
    fn a_history_gap_remains_until_the_latest_loss_is_backfilled() {
        let mut documents = Documents::new();
        documents.record_history_loss(SHARD, 1);
        assert_eq!((documents.shards_with_history_gaps(), documents.history([SHARD]).is_whole()), (vec![SHARD], false));
        documents.record_history_loss(SHARD, 2);
        drop(documents.backfill_history(SHARD, None, Some(1)));
        assert_eq!(documents.shards_with_history_gaps(), [SHARD], "more was lost while it was told");
        drop(documents.backfill_history(SHARD, None, None));
        assert_eq!(documents.shards_with_history_gaps(), [SHARD]);
        drop(documents.backfill_history(SHARD, None, Some(2)));
        assert_eq!(documents.shards_with_history_gaps(), []);
    }
}
