//! Runs a store on its own thread with group commit: submitting never blocks, and concurrent groups share one fsync.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::{Builder, JoinHandle};
use std::time::Duration;

use super::save_queue::{Group, SaveQueue};
use super::{Store, StoreError, StoredRecord};

/// How long the store must be idle before it performs maintenance.
const IDLE: Duration = Duration::from_millis(500);

/// The result of submitted groups. Reports come in the order of submission, and each ticket is in exactly one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Report {
    /// These groups now survive a crash.
    Saved {
        /// Their tickets, in the order of submission.
        tickets: Vec<u64>,
    },
    /// This group was not stored. After a fatal error that is uncertain, and the process must stop.
    Failed {
        /// Its ticket.
        ticket: u64,
        /// Why.
        error: StoreError,
    },
}

/// Writes to a store asynchronously.
pub trait Saver: std::fmt::Debug + Send {
    /// Submits a group of records to be stored in one transaction. Never blocks.
    fn submit(&self, ticket: u64, records: Vec<StoredRecord>);

    /// Stores and reports everything that was submitted, then returns the store; `None` if the writer died.
    fn stop(self: Box<Self>) -> Option<Box<dyn Store>>;
}

/// The thread that owns a store.
#[derive(Debug)]
pub struct StoreThread {
    groups: Sender<Group>,
    thread: JoinHandle<Box<dyn Store>>,
}

impl std::fmt::Debug for dyn Store {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Store")
    }
}

impl StoreThread {
    /// Starts the thread. `report` is called on it and must not block.
    ///
    /// # Errors
    /// When the system cannot start a thread.
    pub fn start(mut store: Box<dyn Store>, mut report: impl FnMut(Report) + Send + 'static) -> io::Result<Self> {
        let (groups, queue) = channel();
        let thread = Builder::new().name("store".to_owned()).spawn(move || {
            serve(store.as_mut(), &queue, &mut report);
            store
        })?;
        Ok(Self { groups, thread })
    }
}

impl Saver for StoreThread {
    fn submit(&self, ticket: u64, records: Vec<StoredRecord>) {
        // The thread ends only once this sender is gone. If it died before, joining it shows that.
        let _ = self.groups.send(Group { ticket, records });
    }

    fn stop(self: Box<Self>) -> Option<Box<dyn Store>> {
        drop(self.groups);
        self.thread.join().ok()
    }
}

/// Commits until nobody can submit any more. Groups that arrive during a commit are committed together next. Higher
/// load therefore means larger transactions, not longer waits.
fn serve(store: &mut dyn Store, submitted: &Receiver<Group>, report: &mut impl FnMut(Report)) {
    let mut queue = SaveQueue::default();
    loop {
        if queue.is_empty() {
            let Some(group) = next_group(store, submitted) else { return };
            queue.push(group.ticket, group.records);
        }
        for group in submitted.try_iter() {
            queue.push(group.ticket, group.records);
        }
        queue.commit_next(queue.len(), store, report);
    }
}

/// Waits for a group, and runs the store's maintenance while idle. Returns `None` once all senders are gone.
fn next_group(store: &mut dyn Store, queue: &Receiver<Group>) -> Option<Group> {
    match queue.recv_timeout(IDLE) {
        Ok(group) => Some(group),
        Err(RecvTimeoutError::Disconnected) => None,
        Err(RecvTimeoutError::Timeout) => {
            // A panic shows at the next commit.
            let _ = catch_unwind(AssertUnwindSafe(|| store.tidy()));
            queue.recv().ok()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Loaded, MemoryStore};

    /// A store whose commits wait until the test releases them, and which reports how large they are.
    struct Gated {
        store: MemoryStore,
        began: Sender<usize>,
        gate: Receiver<Result<(), StoreError>>,
    }

    impl Store for Gated {
        fn commit(&mut self, records: &[StoredRecord]) -> Result<(), StoreError> {
            self.began.send(records.len()).expect("the test listens");
            self.gate.recv().unwrap_or(Ok(()))?;
            self.store.commit(records)
        }

        fn load(&mut self) -> Result<Loaded, StoreError> {
            self.store.load()
        }

        fn size_bytes(&self) -> u64 {
            self.store.size_bytes()
        }
    }

    struct Rig {
        thread: StoreThread,
        began: Receiver<usize>,
        gate: Sender<Result<(), StoreError>>,
        reports: Receiver<Report>,
        store: MemoryStore,
    }

    fn rig() -> Rig {
        let store = MemoryStore::new();
        let (began_tx, began) = channel();
        let (gate, gate_rx) = channel();
        let (report, reports) = channel();
        let gated = Gated { store: store.clone(), began: began_tx, gate: gate_rx };
        let thread = StoreThread::start(Box::new(gated), move |r| report.send(r).expect("the test listens"));
        Rig { thread: thread.expect("a thread"), began, gate, reports, store }
    }

    fn setting(key: u64) -> Vec<StoredRecord> {
        vec![StoredRecord::Setting { key: key.to_string(), value: Vec::new() }]
    }

    fn saved(tickets: impl IntoIterator<Item = u64>) -> Report {
        Report::Saved { tickets: tickets.into_iter().collect() }
    }

    #[test]
    fn concurrent_groups_share_one_commit() {
        let rig = rig();
        rig.thread.submit(1, setting(1));
        assert_eq!(rig.began.recv(), Ok(1));
        // The first commit is in progress, so these groups collect.
        (2..=5).for_each(|ticket| rig.thread.submit(ticket, setting(ticket)));
        rig.gate.send(Ok(())).expect("the store waits");
        assert_eq!(rig.reports.recv(), Ok(saved([1])));
        assert_eq!(rig.began.recv(), Ok(4));
        rig.gate.send(Ok(())).expect("the store waits");
        assert_eq!(rig.reports.recv(), Ok(saved(2..=5)));
    }

    #[test]
    fn a_transaction_takes_a_thousand_records_and_leaves_the_rest_for_the_next() {
        let rig = rig();
        rig.thread.submit(0, setting(0));
        assert_eq!(rig.began.recv(), Ok(1));
        (1..=1_500).for_each(|ticket| rig.thread.submit(ticket, setting(ticket)));
        (0..3).for_each(|_| rig.gate.send(Ok(())).expect("the store waits"));
        assert_eq!((rig.began.recv(), rig.began.recv()), (Ok(1_000), Ok(500)));
        let reports = [rig.reports.recv(), rig.reports.recv(), rig.reports.recv()];
        assert_eq!(reports, [Ok(saved([0])), Ok(saved(1..=1_000)), Ok(saved(1_001..=1_500))]);
    }

    #[test]
    fn stopping_stores_what_was_submitted() {
        let mut rig = rig();
        (1..=20).for_each(|ticket| rig.thread.submit(ticket, setting(ticket)));
        drop(rig.gate);
        assert!(Box::new(rig.thread).stop().is_some());
        let tickets: Vec<u64> = rig
            .reports
            .try_iter()
            .flat_map(|report| match report {
                Report::Saved { tickets } => tickets,
                Report::Failed { .. } => Vec::new(),
            })
            .collect();
        assert_eq!(tickets, (1..=20).collect::<Vec<_>>());
        assert_eq!(rig.store.load().expect("readable").settings.len(), 20);
    }

    #[test]
    fn a_rejected_write_group_does_not_fail_other_groups_in_its_batch() {
        let mut rig = rig();
        rig.thread.submit(1, setting(1));
        assert_eq!(rig.began.recv(), Ok(1));
        rig.thread.submit(2, setting(2));
        rig.thread.submit(3, vec![StoredRecord::Setting { key: "k".repeat(1_000), value: Vec::new() }]);
        rig.thread.submit(4, setting(4));
        drop(rig.gate);
        assert!(Box::new(rig.thread).stop().is_some());
        let reports: Vec<_> = rig.reports.try_iter().collect();
        assert_eq!(reports[..2], [saved([1]), saved([2])]);
        assert!(matches!(reports[2], Report::Failed { ticket: 3, error: StoreError::Refused(_) }), "{reports:?}");
        assert_eq!(reports[3..], [saved([4])]);
        assert_eq!(rig.store.load().expect("readable").settings.len(), 3);
    }

    #[test]
    fn a_full_disk_blocks_later_document_changes_but_not_votes() {
        let mut rig = rig();
        let full = StoreError::Full { path: "db".into(), reason: "no space".into() };
        let failed = |ticket| Ok(Report::Failed { ticket, error: full.clone() });
        let change =
            |seq| vec![StoredRecord::Change { shard: 1, generation: 0, actor: [1; 16], seq, bytes: [1].into() }];
        rig.thread.submit(1, change(1));
        assert_eq!(rig.began.recv(), Ok(1));
        rig.thread.submit(2, change(2));
        rig.thread.submit(3, setting(3));
        rig.gate.send(Err(full.clone())).expect("the store waits");
        assert_eq!([rig.reports.recv(), rig.reports.recv()], [failed(1), failed(2)]);
        rig.gate.send(Ok(())).expect("the store waits");
        assert_eq!(rig.reports.recv(), Ok(saved([3])));

        // The first one comes again, and is refused again. The next vote must not wait for it.
        rig.thread.submit(1, change(1));
        rig.thread.submit(4, setting(4));
        rig.gate.send(Err(full.clone())).expect("the store waits");
        rig.gate.send(Ok(())).expect("the store waits");
        assert_eq!([rig.reports.recv(), rig.reports.recv()], [failed(1), Ok(saved([4]))]);

        (1..=2).for_each(|ticket| rig.thread.submit(ticket, change(ticket)));
        drop(rig.gate);
        assert!(Box::new(rig.thread).stop().is_some());
        let loaded = rig.store.load().expect("readable");
        assert_eq!((loaded.changes.len(), loaded.settings.len()), (2, 2));
    }

    #[test]
    fn a_fatal_error_fails_every_group_once_and_in_order() {
        let rig = rig();
        let fatal = StoreError::Fatal { path: "db".into(), reason: "EIO".into() };
        (1..=3).for_each(|ticket| rig.thread.submit(ticket, setting(ticket)));
        (0..3).for_each(|_| rig.gate.send(Err(fatal.clone())).expect("the store waits"));
        assert!(Box::new(rig.thread).stop().is_some());
        let failed = |ticket| Report::Failed { ticket, error: fatal.clone() };
        assert_eq!(rig.reports.try_iter().collect::<Vec<_>>(), [failed(1), failed(2), failed(3)]);
    }

    #[test]
    fn a_panic_in_the_store_is_reported_as_fatal() {
        struct Broken;
        impl Store for Broken {
            fn commit(&mut self, _: &[StoredRecord]) -> Result<(), StoreError> {
                panic!("a bug")
            }

            fn load(&mut self) -> Result<Loaded, StoreError> {
                Ok(Loaded::default())
            }

            fn size_bytes(&self) -> u64 {
                0
            }
        }
        let (report, reports) = channel();
        let thread = StoreThread::start(Box::new(Broken), move |r| report.send(r).expect("the test listens"));
        let thread = thread.expect("a thread");
        thread.submit(7, Vec::new());
        let Ok(Report::Failed { ticket, error }) = reports.recv() else { panic!("no report") };
        assert!(ticket == 7 && error.is_fatal(), "{error}");
        assert!(Box::new(thread).stop().is_some(), "the thread lives");
    }
}
