//! I37: the documents of each member are what Automerge makes of their changes.
//!
//! During a run, this only collects changes and copies of documents. The library runs after the last event, because its
//! hash tables would otherwise shift the random numbers of level `quic`.

use std::collections::BTreeSet;

use collective_daemon::persist;
use collective_db::oracle::Oracle;
use collective_db::{ChangeId, Documents, Generation, ShardId};
use collective_store::{Loaded, StoredChange, StoredRecord};
use collective_types::identity::Actor;

use super::run::Run;
use crate::check::Rule;
use crate::fault::MS;
use crate::member::name;
use crate::notation::units::in_seconds;

/// The changes of a run, and the documents that were made of them.
#[derive(Debug, Default)]
pub(crate) struct Merges {
    oracle: Oracle,
    samples: Vec<Sample>,
}

/// The documents of a member when its process or the run ended.
#[derive(Debug)]
struct Sample {
    time: u64,
    member: usize,
    documents: Documents,
}

impl Merges {
    /// Records a change that a member is about to store.
    pub(crate) fn record(&mut self, id: ChangeId, bytes: &[u8]) {
        self.oracle.record(id, bytes);
    }

    /// Records the changes among records that are stored without a core, as when a collective is founded.
    pub(crate) fn record_stored(&mut self, records: &[StoredRecord]) {
        for record in records {
            if let StoredRecord::Change { shard, generation, actor, seq, bytes } = record
                && let Some(shard) = ShardId::new(*shard)
            {
                let id = ChangeId { shard, generation: Generation(*generation), actor: Actor(*actor), seq: *seq };
                self.record(id, bytes);
            }
        }
    }

    /// I41: returns what can be read of intact documents and damaged databases together, without skipping a change.
    pub(crate) fn combine<'a>(
        &self,
        intact: impl Iterator<Item = &'a Documents>,
        damaged: impl Iterator<Item = &'a Loaded>,
    ) -> Documents {
        let mut whole: Vec<_> = intact.cloned().collect();
        let mut single = BTreeSet::new();
        for loaded in damaged {
            whole.push(persist::documents(loaded.snapshots.clone(), Vec::new()).0);
            let id = |change: &StoredChange| {
                Some(ChangeId::new(ShardId::new(change.shard)?, Actor(change.actor), change.seq))
            };
            single.extend(loaded.changes.iter().filter_map(id));
        }
        self.oracle.combine(&whole, &single)
    }

    /// Keeps the last documents of a process for the check.
    pub(crate) fn sample(&mut self, time: u64, member: usize, documents: Documents) {
        self.samples.push(Sample { time, member, documents });
    }
}

impl Run {
    /// Checks all samples at the end of a run, and reports the first difference.
    pub(super) fn check_merges(&mut self, end: u64) {
        let Merges { mut oracle, samples } = std::mem::take(&mut self.merges);
        for Sample { time, member, documents } in samples {
            match oracle.check(&documents) {
                Ok(compared) => {
                    self.count_many("version compared", compared.versions);
                    self.count_many("conflict compared", compared.conflicts);
                    self.count_many("tombstone compared", compared.tombstones);
                }
                Err(difference) => {
                    let when = in_seconds(time.saturating_sub(self.begun.unwrap_or(0)) / MS);
                    let what = format!("{} differed from Automerge at {when}, in {difference}", name(member));
                    return self.checker.violate(end, Rule::MergesAgree, what);
                }
            }
        }
    }
}
