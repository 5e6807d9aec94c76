//! The simulated disk of a member at level `core`.
//!
//! Saves become durable in order. Saves that arrive during one fsync are committed together by the next, as in the
//! store's thread. A crash may lose saves that are not yet durable.

use std::collections::VecDeque;

use collective_core::event::Ticket;
use collective_core::life_cycle::Milestone;
use collective_daemon::persist::{self, Restored};
use collective_store::{MemoryStore, REFILLING, Store, StoredRecord};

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

    /// Returns the disk as the store leaves it after damage: without the lost documents, with all other records, and
    /// with the note that it must be refilled.
    pub(crate) fn damaged(&self, is_lost: &dyn Fn(u8) -> bool) -> Self {
        let mut records = self.history.clone().unwrap_or_default();
        records.retain(|record| match record {
            StoredRecord::Change { shard, .. } | StoredRecord::Snapshot { shard, .. } => !is_lost(*shard),
            _ => true,
        });
        records.push(StoredRecord::Setting { key: REFILLING.into(), value: vec![1] });
        self.copy_of(&records)
    }

    fn copy_of(&self, records: &[StoredRecord]) -> Self {
        let mut copy = self.emptied();
        copy.commit(records);
        // Later fsyncs get other delays.
        copy.syncs = self.syncs;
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
