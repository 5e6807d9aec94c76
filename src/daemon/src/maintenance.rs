//! Background work on the history and the audit log: verification, retention, copies and recovery of audit records.
//!
//! The tasks run on the thread of the event loop, so each access to a file goes through [`Records::access`].

mod audit_backfill;
pub(crate) mod audit_recovery;
mod audit_requests;
mod retention;
mod rounds;
#[cfg(test)]
mod tests;
mod verification;

use std::io;
use std::path::PathBuf;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use collective_db::{HistoryPart, ReadHistory, ShardId};
use collective_store::{AuditIndex, AuditLog, History, HistoryLimits};
use tokio::task::{JoinSet, spawn_blocking};

use self::rounds::Rounds;
use crate::audit_events::AuditBuffer;
use crate::event_loop::maintenance::LoopHandle;
use crate::faults::LocalFaults;
use crate::persist::decode_history;

/// How often the tasks check whether they have work.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The rate at which they read files.
const BYTES_PER_SECOND: f64 = 16e6;

/// The history and the audit log of this host, which all sessions share.
#[derive(Debug)]
pub struct Records {
    state_dir: PathBuf,
    history: History,
    /// A handle that never waits for the writer.
    pub(crate) audit_log: AuditLog,
    pub(crate) audit_writer: Arc<AuditBuffer>,
    audit_index: Mutex<AuditIndex>,
    /// How many links have come up to members with which this one exchanges audit records.
    pub(crate) connections: AtomicU64,
    backfill_rounds: Rounds,
    faults: Arc<LocalFaults>,
}

impl Records {
    pub(crate) fn new(state_dir: PathBuf, faults: Arc<LocalFaults>) -> Arc<Self> {
        let audit_log = AuditLog::in_state_dir(&state_dir, Default::default());
        Arc::new(Self {
            history: History::in_state_dir(&state_dir, HistoryLimits::default()),
            audit_writer: AuditBuffer::new(audit_log.reader()),
            audit_index: Mutex::new(AuditIndex::new(&audit_log)),
            audit_log,
            state_dir,
            connections: AtomicU64::default(),
            backfill_rounds: Rounds::default(),
            faults,
        })
    }

    /// Starts the tasks of one session. Dropping the result stops them.
    pub(crate) fn start_tasks(self: &Arc<Self>, event_loop: LoopHandle) -> JoinSet<()> {
        let mut tasks = JoinSet::new();
        tasks.spawn(verification::run(Arc::clone(self)));
        tasks.spawn(verification::report(Arc::clone(self), event_loop.clone()));
        tasks.spawn(retention::run(Arc::clone(self), event_loop.clone()));
        tasks.spawn(audit_recovery::run(Arc::clone(self), event_loop.clone()));
        tasks.spawn(audit_backfill::run(Arc::clone(self), event_loop));
        tasks
    }

    /// Returns the reader for history queries, backups and peers. Its calls block.
    pub(crate) fn history_reader(self: &Arc<Self>) -> ReadHistory {
        let records = Arc::clone(self);
        let reader = ReadHistory::new(move |shard, after| records.read_history(shard, after));
        let records = Arc::clone(self);
        reader.with_loss_check(move |shard| !records.history.is_whole(shard.number()))
    }

    fn read_history(&self, shard: ShardId, after: u64) -> HistoryPart {
        let (blocks, next) = self.history.read(shard.number(), after).unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot read the history; earlier changes will be missing from results");
            Default::default()
        });
        (decode_history(&blocks), next)
    }

    /// Runs work that may block on another thread.
    async fn access<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let records = Arc::clone(self);
        spawn_blocking(move || work(&records)).await?
    }

    /// This blocks.
    fn audit_index(&self) -> MutexGuard<'_, AuditIndex> {
        self.audit_index.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Waits as long as reading this many bytes may take.
async fn pace(bytes: u64) {
    tokio::time::sleep(Duration::from_secs_f64(bytes as f64 / BYTES_PER_SECOND)).await;
}
