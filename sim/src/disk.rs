//! The simulated disk of a member at level `core`.
//!
//! Saves become durable in order. Saves that arrive during one fsync are committed together by the next, as in the
//! store's thread. A crash may lose saves that are not yet durable.

use std::collections::VecDeque;

use collective_core::event::Ticket;
use collective_core::life_cycle::Milestone;
use collective_daemon::persist::{self, Restored};
use collective_daemon::recover::salvage;
use collective_db::{Salvage, ShardId};
use collective_store::{Loaded, MemoryStore, REFILLING, Store, StoredRecord};

/// Selects the records that damage destroys, by their document and their number. The snapshot has the number 0.
pub(crate) type IsLost<'a> = &'a dyn Fn(u8, u64) -> bool;

/// One disk, with records in the production format.
#[derive(Debug, Default)]
pub(crate) struct Disk {
    store: MemoryStore,
    queue: VecDeque<Save>,
    /// How many of the queued saves the running fsync will make durable; 0 when the disk is idle.
    syncing: usize,
    /// How many of the queued saves have already been reported as failed because the disk is full.
    refused: usize,
    /// The number of fsyncs so far, so that each gets its own delay.
    pub(crate) syncs: u64,
    /// The highest durable incarnation.
    pub(crate) incarnation: u64,
    /// Everything that was ever stored; only kept when a fault may need a copy of the disk.
    history: Option<Vec<StoredRecord>>,
    /// The readable records of the damaged databases that were set aside.
    pub(crate) set_aside: Vec<Loaded>,
}

#[derive(Debug)]
struct Save {
    ticket: Ticket,
    records: Vec<StoredRecord>,
}

impl Disk {
    /// Starts to record a history of what is stored.
    pub(crate) fn keep_history(&mut self) {
        self.history = Some(Vec::new());
    }

    /// Returns an empty disk to replace this one. It records a history if this one does.
    pub(crate) fn emptied(&self) -> Self {
        Self { history: self.history.as_ref().map(|_| Vec::new()), ..Self::default() }
    }

    /// Returns a copy of the durable contents of the disk.
    pub(crate) fn copied(&self) -> Self {
        self.copy_of(self.history.as_deref().unwrap_or_default())
    }

    /// Returns the disk as the store leaves it after damage: without documents, with all other records, and with the
    /// note that it must be refilled. The records of the documents are set aside, except for the lost ones.
    pub(crate) fn damaged(&mut self, is_lost: IsLost<'_>) -> anyhow::Result<Self> {
        let mut readable = self.store.load()?;
        readable.snapshots.retain(|(shard, _), _| !is_lost(*shard, 0));
        let mut numbers = 1..;
        readable.changes.retain(|change| numbers.next().is_some_and(|number| !is_lost(change.shard, number)));

        let mut records = self.history.clone().unwrap_or_default();
        records.retain(|record| !matches!(record, StoredRecord::Change { .. } | StoredRecord::Snapshot { .. }));
        records.push(StoredRecord::Setting { key: REFILLING.into(), value: vec![1] });
        let mut damaged = self.copy_of(&records);
        damaged.set_aside.push(readable);
        Ok(damaged)
    }

    /// Reads the databases that were set aside, and the history, with the daemon's own code.
    pub(crate) fn salvage(&self) -> Salvage {
        let mut found = Salvage::default();
        self.set_aside.iter().for_each(|loaded| salvage::add_records(&mut found, loaded.clone()));
        let wanted = found.shards_to_identify();
        for record in self.history.iter().flatten() {
            if let StoredRecord::Past { shard, bytes } = record
                && let Some(shard) = ShardId::new(*shard).filter(|shard| wanted.contains(shard))
            {
                salvage::add_history(&mut found, shard, std::slice::from_ref(bytes));
            }
        }
        found
    }

    fn copy_of(&self, records: &[StoredRecord]) -> Self {
        let mut copy = self.emptied();
        copy.commit(records);
        // Later fsyncs get other delays.
        copy.syncs = self.syncs;
        copy.set_aside.clone_from(&self.set_aside);
        copy
    }

    /// Stores records at once, as a member does at its start before it contacts others.
    pub(crate) fn commit(&mut self, records: &[StoredRecord]) {
        for record in records {
            if let StoredRecord::Incarnation(incarnation) = record {
                self.incarnation = *incarnation;
            }
        }
        if let Some(history) = &mut self.history {
            history.extend_from_slice(records);
        }
        self.store.commit(records).expect("records of the core fit the store's format");
    }

    /// Queues a save.
    pub(crate) fn submit(&mut self, ticket: Ticket, records: Vec<StoredRecord>) {
        self.queue.push_back(Save { ticket, records });
    }

    /// Starts an fsync of all queued saves if none is running. Returns whether it did.
    pub(crate) fn sync(&mut self) -> bool {
        let begins = self.syncing == 0 && !self.queue.is_empty();
        if begins {
            self.syncing = self.queue.len();
            self.syncs += 1;
        }
        begins
    }

    /// Ends the running fsync. Returns the saves that are now durable.
    pub(crate) fn complete(&mut self) -> Vec<Ticket> {
        self.refused = self.refused.saturating_sub(self.syncing);
        (0..std::mem::take(&mut self.syncing)).filter_map(|_| self.complete_one()).collect()
    }

    fn complete_one(&mut self) -> Option<Ticket> {
        let save = self.queue.pop_front()?;
        self.commit(&save.records);
        Some(save.ticket)
    }

    /// Ends the running fsync without storing anything, because the disk is full. Returns the saves that fail for the
    /// first time.
    pub(crate) fn refuse(&mut self) -> Vec<Ticket> {
        self.syncing = 0;
        let reported = std::mem::replace(&mut self.refused, self.queue.len());
        self.queue.iter().skip(reported).map(|save| save.ticket).collect()
    }

    /// Returns the number of queued saves.
    pub(crate) fn pending(&self) -> usize {
        self.queue.len()
    }

    /// Ends the process: the first `survive` queued saves still become durable, the others are lost.
    pub(crate) fn crash(&mut self, survive: usize) {
        for _ in 0..survive.min(self.queue.len()) {
            self.complete_one();
        }
        self.queue.clear();
        (self.syncing, self.refused) = (0, 0);
    }

    pub(crate) fn milestone(&mut self) -> anyhow::Result<Milestone> {
        Ok(persist::milestone_in(&self.store.load()?))
    }

    /// Reads everything that is durable, with the daemon's own code.
    pub(crate) fn load(&mut self) -> anyhow::Result<Restored> {
        persist::decode(self.store.load()?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_during_an_fsync_waits_for_the_next_and_is_lost_in_a_power_failure() {
        let mut disk = Disk::default();
        disk.submit(1, vec![StoredRecord::Incarnation(1)]);
        assert!(disk.sync());
        disk.submit(2, vec![StoredRecord::Incarnation(2)]);
        disk.submit(3, vec![StoredRecord::Incarnation(3)]);
        assert!(!disk.sync(), "one at a time");
        assert_eq!(disk.complete(), [1]);
        assert!(disk.sync());
        disk.crash(0);
        assert_eq!((disk.load().expect("readable").incarnation, disk.pending()), (1, 0));
    }

    #[test]
    fn a_killed_process_may_leave_a_prefix_of_its_saves() {
        let mut disk = Disk::default();
        (1..=3).for_each(|incarnation| disk.submit(incarnation, vec![StoredRecord::Incarnation(incarnation)]));
        disk.crash(2);
        assert_eq!(disk.load().expect("readable").incarnation, 2);
    }
}
