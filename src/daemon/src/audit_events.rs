//! The only writer of this member's audit log.
//!
//! Records wait in a bounded queue, and all that are queued share one sync. So a hung disk occupies one thread, and
//! leaves the others to actions and services. Records of events that no user requested, such as manager changes, are
//! delayed briefly, because thousands of nodes may change at once.

use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use collective_api::{AuditRecord, ChangeLine};
use collective_store::AuditLog;
use collective_types::roster::Roster;
use tokio::sync::oneshot;

use crate::maintenance::audit_recovery::Reconciliation;

/// How long a record is buffered.
const WRITTEN_WITHIN: Duration = Duration::from_millis(500);

/// The size of the queue from which records are refused. The other voters still store theirs.
const QUEUED_BYTES_MAX: usize = 64 << 20;

/// The records that wait for the disk.
#[derive(Debug, Default)]
struct Queue {
    lines: Vec<String>,
    bytes: usize,
    /// Each is notified when the lines are durable, and dropped if that has failed.
    waiters: Vec<oneshot::Sender<()>>,
    has_writer: bool,
}

impl Queue {
    /// Adds lines, and returns whether there was room for them.
    fn push(&mut self, lines: Vec<String>) -> bool {
        if self.bytes >= QUEUED_BYTES_MAX {
            return false;
        }
        self.bytes += lines.iter().map(String::len).sum::<usize>();
        self.lines.extend(lines);
        true
    }
}

/// A member's audit log, with its buffered records.
#[derive(Debug)]
pub(super) struct AuditBuffer {
    audit_log: Mutex<AuditLog>,
    queue: Mutex<Queue>,
    /// The roster that was in force last.
    roster: Mutex<Option<Roster>>,
    /// Why the last records could not be stored.
    failure: Mutex<Option<Arc<io::Error>>>,
    pub(crate) reconciliation: Reconciliation,
}

impl AuditBuffer {
    pub(super) fn new(audit_log: AuditLog) -> Arc<Self> {
        Arc::new(Self {
            audit_log: Mutex::new(audit_log),
            queue: Mutex::default(),
            roster: Mutex::default(),
            failure: Mutex::default(),
            reconciliation: Reconciliation::default(),
        })
    }

    /// Records the changes of members and votes since the previous roster.
    pub(super) fn on_roster(self: &Arc<Self>, roster: &Roster) {
        let mut last = self.roster.lock().unwrap_or_else(PoisonError::into_inner);
        if last.as_ref().is_some_and(|last| last.version == roster.version) {
            return;
        }
        for line in last.replace(roster.clone()).iter().flat_map(|before| ChangeLine::of_roster(before, roster)) {
            self.add(|at_ms| AuditRecord::Change(Box::new(ChangeLine { at_ms, ..line })));
        }
    }

    /// Records an event at the current time.
    pub(super) fn add(self: &Arc<Self>, line: impl FnOnce(u64) -> AuditRecord) {
        let line = serde_json::to_string(&line(crate::clock::now().wall.0));
        let mut queue = self.queue();
        let is_first = queue.lines.is_empty();
        if queue.push(line.into_iter().collect()) && is_first {
            let notes = Arc::clone(self);
            tokio::spawn(async move {
                tokio::time::sleep(WRITTEN_WITHIN).await;
                notes.write().await;
            });
        }
    }

    /// Queues records at once. The future completes when they are durable.
    pub(super) fn append(self: &Arc<Self>, lines: Vec<String>) -> impl Future<Output = io::Result<()>> + use<> {
        let (waiter, written) = oneshot::channel();
        let mut queue = self.queue();
        if queue.push(lines) {
            queue.waiters.push(waiter);
        }
        if !std::mem::replace(&mut queue.has_writer, true) {
            let buffer = Arc::clone(self);
            tokio::task::spawn_blocking(move || buffer.write_queued());
        }
        async { written.await.map_err(|_| io::Error::other("the audit log cannot be written")) }
    }

    /// Flushes the queued records. A failing disk is reported by the health checks.
    pub(super) async fn write(self: &Arc<Self>) {
        let _ = self.append(Vec::new()).await;
    }

    /// Writes until the queue is empty. This blocks.
    fn write_queued(&self) {
        loop {
            drop(self.audit_log());
            let mut queue = self.queue();
            if queue.waiters.is_empty() {
                queue.has_writer = false;
                return;
            }
        }
    }

    /// Returns the audit log after flushing the queued records. This blocks.
    pub(super) fn audit_log(&self) -> MutexGuard<'_, AuditLog> {
        let mut audit_log = self.audit_log.lock().unwrap_or_else(PoisonError::into_inner);
        let mut queue = self.queue();
        let lines = std::mem::take(&mut queue.lines);
        let waiters = std::mem::take(&mut queue.waiters);
        queue.bytes = 0;
        drop(queue);
        match audit_log.append(&lines) {
            Ok(()) => {
                if !lines.is_empty() {
                    *self.failure() = None;
                }
                self.reconciliation.on_stored(&lines);
                for waiter in waiters {
                    let _ = waiter.send(());
                }
            }
            Err(error) => {
                tracing::error!(%error, "cannot write the audit log");
                *self.failure() = Some(Arc::new(error));
            }
        }
        audit_log
    }

    /// Returns why the last records could not be stored. A probe clears it once the cause has ended.
    pub(super) fn failure(&self) -> MutexGuard<'_, Option<Arc<io::Error>>> {
        self.failure.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use collective_store::AuditRetention;
    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn records_are_refused_only_while_the_queue_of_a_hung_disk_is_full() {
        let dir = tempfile::tempdir().expect("a directory");
        let buffer = AuditBuffer::new(AuditLog::in_state_dir(dir.path(), AuditRetention::default()));
        let queued = {
            let _hung = buffer.audit_log();
            let mut queued = Box::pin(buffer.append(vec!["{}".to_owned()]));
            assert!(queued.as_mut().now_or_never().is_none());
            buffer.queue().bytes = QUEUED_BYTES_MAX;
            assert!(matches!(buffer.append(vec!["{}".to_owned()]).now_or_never(), Some(Err(_))));
            queued
        };
        queued.await.expect("the disk works again");
        buffer.append(vec!["{}".to_owned()]).await.expect("there is room again");
    }
}
