//! Submits the core's records to the store in order, and retries saves that failed because the disk was full.

use collective_core::event::{Event, Ticket};
use collective_db::SnapshotDraft;
use collective_store::{Report, StoredRecord};

use super::{EventLoop, LoopEvent, SAVE_AGAIN};
use crate::persist;

impl EventLoop {
    pub(super) fn save(&mut self, ticket: Ticket, records: Vec<collective_protocols::record::Record>) {
        let mut records: Vec<_> = records.into_iter().flat_map(persist::encode).collect();
        let milestone = self.core.view().milestone();
        if std::mem::replace(&mut self.saved_milestone, milestone) != milestone {
            records.push(persist::milestone(milestone));
        }
        if self.held_back.is_empty() {
            self.submit(ticket, records);
        } else {
            // Saves become durable in order, so one that must wait delays the later ones.
            self.held_back.insert(ticket, records);
        }
    }

    /// Encodes a snapshot outside the event loop.
    pub(super) fn encode_snapshot(&self, draft: SnapshotDraft) {
        let to_loop = self.to_loop.clone();
        let work = move || drop(to_loop.send(LoopEvent::Happened(Event::SnapshotEncoded(Box::new(draft.encode())))));
        if self.machine.has_threads() {
            tokio::task::spawn_blocking(work);
        } else {
            work();
        }
    }

    /// Retries refused saves. Once none is left, logs that and clears `save_again`.
    pub(super) fn try_saves_again(&mut self) {
        if self.held_back.is_empty() && self.unsaved.is_empty() {
            self.save_again = None;
            tracing::info!("the database accepts writes again");
            return;
        }
        self.save_again = Some(tokio::time::Instant::now() + SAVE_AGAIN);
        for (ticket, records) in std::mem::take(&mut self.held_back) {
            self.submit(ticket, records);
        }
    }

    pub(super) fn on_store(&mut self, report: Report) {
        match report {
            Report::Saved { tickets } => {
                for ticket in &tickets {
                    self.unsaved.remove(ticket);
                }
                self.handle(Event::Saved { tickets });
                // The disk keeps space for small records, but not for documents. The member still accepts no writes.
                if let Some(&ticket) = self.held_back.keys().next() {
                    self.handle(Event::NotSaved { ticket, reason: "no space left on the disk".to_owned() });
                }
            }
            Report::Failed { error, .. } if error.is_fatal() => self.fatal = Some(error),
            Report::Failed { ticket, error } => {
                // Logged once for the whole time, although everything that waits is retried each second.
                if self.save_again.is_none() {
                    tracing::error!(%error, "cannot write to the database; retrying until there is free space");
                }
                // The store refused this save. It may have stored later ones, but it reports only in order.
                let later = self.unsaved.split_off(&ticket);
                self.held_back.extend(later);
                self.save_again = Some(tokio::time::Instant::now() + SAVE_AGAIN);
                self.handle(Event::NotSaved { ticket, reason: error.to_string() });
            }
        }
    }

    fn submit(&mut self, ticket: Ticket, records: Vec<StoredRecord>) {
        self.unsaved.insert(ticket, records.clone());
        if let Some((_, saver)) = &self.storage {
            saver.submit(ticket, records);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use collective_config::{Config, Layer, Profile};
    use collective_store::{Saver, Store, StoreError};

    use super::*;
    use crate::machine::{Host, Machine};
    use crate::state::State;

    /// A saver that only records its calls.
    #[derive(Clone, Debug, Default)]
    struct PendingRequest(Arc<Mutex<Vec<Ticket>>>);

    impl Saver for PendingRequest {
        fn submit(&self, ticket: Ticket, _: Vec<StoredRecord>) {
            self.0.lock().expect("one thread").push(ticket);
        }

        fn stop(self: Box<Self>) -> Option<Box<dyn Store>> {
            None
        }
    }

    #[tokio::test]
    async fn effects_wait_for_their_save_however_often_a_full_disk_rejects_it() {
        let dir = tempfile::tempdir().expect("a directory");
        let config = Config::from(Layer {
            name: "mgt1".parse().ok(),
            listen: Some(vec![([127, 0, 0, 1], 0).into()]),
            state_dir: Some(dir.path().join("state")),
            profile: Some(Profile::Local),
            ..Layer::default()
        });
        let machine: Arc<dyn Machine> = Arc::new(Host::default());
        let state = State::open(&config, machine.as_ref()).expect("a new member");
        let mut event_loop = EventLoop::begin(&config, machine, state).await.expect("a new life");
        let asked = PendingRequest::default();
        let (home, _) = event_loop.storage.take().expect("a session has its storage");
        event_loop.storage = Some((home, Box::new(asked.clone())));
        event_loop.unsaved.clear();
        let submitted = || std::mem::take(&mut *asked.0.lock().expect("one thread"));
        let full = || StoreError::Full { path: "disk".into(), reason: "no space".into() };

        // Tickets that the core does not know, so that it requests nothing more.
        let tickets = [1_001, 1_002, 1_003, 1_004];
        tickets[..3].iter().for_each(|ticket| event_loop.save(*ticket, Vec::new()));
        assert_eq!(submitted(), tickets[..3]);
        event_loop.on_store(Report::Failed { ticket: tickets[1], error: full() });
        event_loop.save(tickets[3], Vec::new());
        assert_eq!(submitted().len(), 0, "a later write must not be durable without an earlier one");
        for _ in 0..2 {
            event_loop.try_saves_again();
            assert_eq!(submitted(), tickets[1..], "all that waits, in order");
            event_loop.on_store(Report::Failed { ticket: tickets[1], error: full() });
        }
        event_loop.try_saves_again();
        event_loop.on_store(Report::Saved { tickets: tickets.to_vec() });
        submitted();
        event_loop.try_saves_again();
        assert!(submitted().is_empty() && event_loop.save_again.is_none(), "everything is stored");
    }
}
