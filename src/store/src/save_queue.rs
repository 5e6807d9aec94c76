//! The rules of the storage writer: which saves share a transaction, and which fail after another one has failed.
//!
//! The queue has no thread and no clock, so the daemon and the simulator both use it.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};

use super::{Report, Store, StoreError, StoredRecord};

/// The number of records at which a transaction accepts no further groups.
pub const GROUP_RECORDS_MAX: usize = 1_000;

/// The groups of records that were submitted and have no report yet.
///
/// Once a full disk refuses a group, later changes of documents are refused until that group comes again: they must not
/// be durable without the earlier ones. Promises and votes go on, because there is room for them.
#[derive(Default)]
pub struct SaveQueue {
    waiting: VecDeque<Group>,
    /// The ticket of the first group that a full disk has refused, and the error.
    refused: Option<(u64, StoreError)>,
}

/// Records that are stored together or not at all.
pub(crate) struct Group {
    pub(crate) ticket: u64,
    pub(crate) records: Vec<StoredRecord>,
}

impl SaveQueue {
    /// Appends a group.
    pub fn push(&mut self, ticket: u64, records: Vec<StoredRecord>) {
        self.waiting.push_back(Group { ticket, records });
    }

    /// Returns the number of waiting groups.
    pub fn len(&self) -> usize {
        self.waiting.len()
    }

    /// Returns whether no group is waiting.
    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Stores or refuses the first `count` groups, in as few transactions as possible, and reports each one.
    pub fn commit_first(&mut self, count: usize, store: &mut dyn Store, report: &mut impl FnMut(Report)) {
        let later = self.len().saturating_sub(count);
        while self.len() > later {
            self.commit_next(self.len() - later, store, report);
        }
    }

    /// Stores or refuses the first group, together with those that may share its transaction.
    pub(crate) fn commit_next(&mut self, groups_max: usize, store: &mut dyn Store, report: &mut impl FnMut(Report)) {
        let Some(first) = self.waiting.pop_front() else { return };
        let mut records = first.records;
        let mut ends = vec![(first.ticket, records.len())];
        while self.refused.is_none()
            && records.len() < GROUP_RECORDS_MAX
            && ends.len() < groups_max
            && let Some(group) = self.waiting.pop_front()
        {
            records.extend(group.records);
            ends.push((group.ticket, records.len()));
        }
        if let Some((ticket, error)) = &self.refused {
            if first.ticket <= *ticket {
                // The refused group has come again.
                self.refused = None;
            } else if records.iter().any(StoredRecord::is_of_document) {
                return report(Report::Failed { ticket: first.ticket, error: error.clone() });
            }
        }
        commit(store, &records, &ends, &mut |save_report| {
            if let Report::Failed { ticket, error: error @ StoreError::Full { .. } } = &save_report {
                self.refused.get_or_insert_with(|| (*ticket, error.clone()));
            }
            report(save_report);
        });
    }
}

/// Commits groups together, or one by one if that fails, so that a bad group does not affect the others.
fn commit(store: &mut dyn Store, records: &[StoredRecord], ends: &[(u64, usize)], report: &mut impl FnMut(Report)) {
    match attempt(store, records) {
        Ok(()) => report(Report::Saved { tickets: ends.iter().map(|(ticket, _)| *ticket).collect() }),
        Err(error) if error.is_fatal() || ends.len() == 1 => {
            ends.iter().for_each(|(ticket, _)| report(Report::Failed { ticket: *ticket, error: error.clone() }));
        }
        // A later save must not be durable without an earlier one, so the others would be refused as well.
        Err(error @ StoreError::Full { .. }) => {
            ends.iter().for_each(|(ticket, _)| report(Report::Failed { ticket: *ticket, error: error.clone() }));
        }
        Err(_) => {
            let mut start = 0;
            for &(ticket, end) in ends {
                commit(store, &records[start..end], &[(ticket, end - start)], report);
                start = end;
            }
        }
    }
}

/// Commits, and reports a panic as a fatal error. If the thread died, everybody would wait forever for their saves.
fn attempt(store: &mut dyn Store, records: &[StoredRecord]) -> Result<(), StoreError> {
    catch_unwind(AssertUnwindSafe(|| store.commit(records))).unwrap_or_else(|_| {
        Err(StoreError::Fatal { path: "the database".into(), reason: "the database thread panicked".into() })
    })
}
