//! Updates the trace hash, and runs the invariant checks after every event at level `core`.

use collective_core::event::Ticket;
use collective_store::StoredRecord;

use super::World;
use crate::runner::View as _;

impl World {
    /// Checks what must always hold, after an event at a member.
    pub(super) fn check(&mut self, at: usize) {
        self.watch_roster(at);
        self.check_new_owners(at);
        let (time, hosts) = (self.time, &self.hosts);
        if let Some(core) = &hosts[at].core {
            self.run.watch(time, at, core, &|at| hosts[at].now(time).boot);
        }
        self.check_seat(at);
        self.watch(at);
    }

    /// I37: keeps the documents of a process that ends now. An earlier copy would make the core's writes copy shared
    /// data, which counts as work (I15).
    pub(crate) fn sample_documents(&mut self, at: usize) {
        if let Some(core) = &self.hosts[at].core {
            self.run.merges.sample(self.time, at, core.view().documents().clone());
        }
    }

    /// Hashes the records of a save, most of them by their encoded bytes.
    pub(super) fn trace_save(&mut self, at: usize, ticket: Ticket, records: &[StoredRecord]) {
        self.trace(at, b"save", &ticket.to_le_bytes());
        for record in records {
            match record {
                // The bytes contain the record's id, as do the next ones.
                StoredRecord::Change { bytes, .. } => self.trace(at, b"change", bytes),
                StoredRecord::Roster(bytes) => self.trace(at, b"roster", bytes),
                StoredRecord::Acceptor(bytes) => self.trace(at, b"acceptor", bytes),
                StoredRecord::Invite { bytes, .. } => self.trace(at, b"invite", bytes),
                StoredRecord::Peer { id, bytes } => {
                    self.trace(at, b"peer", &id.0);
                    self.hash.update(bytes);
                }
                record => self.trace_words(at, b"record", record),
            }
        }
    }
}
