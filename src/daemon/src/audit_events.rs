//! Writes audit records for events that no user requested: manager changes, monitored state changes and new rosters.
//!
//! They are buffered briefly, because thousands of nodes may change at once.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use collective_api::{AuditRecord, ChangeLine};
use collective_store::AuditLog;
use collective_types::roster::Roster;

/// How long a record is buffered.
const WRITTEN_WITHIN: Duration = Duration::from_millis(500);

/// A member's audit log, with its buffered records.
#[derive(Debug)]
pub(super) struct AuditBuffer {
    audit_log: Mutex<AuditLog>,
    waiting: Mutex<Vec<String>>,
    /// The roster that was in force last.
    roster: Mutex<Option<Roster>>,
}

impl AuditBuffer {
    pub(super) fn new(audit_log: AuditLog) -> Arc<Self> {
        Arc::new(Self { audit_log: Mutex::new(audit_log), waiting: Mutex::default(), roster: Mutex::default() })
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
        let mut waiting = self.waiting.lock().unwrap_or_else(PoisonError::into_inner);
        let is_first = waiting.is_empty();
        waiting.extend(line);
        if is_first {
            let notes = Arc::clone(self);
            tokio::spawn(async move {
                tokio::time::sleep(WRITTEN_WITHIN).await;
                notes.write().await;
            });
        }
    }

    /// Flushes the buffered records outside the event loop.
    pub(super) async fn write(self: &Arc<Self>) {
        let notes = Arc::clone(self);
        let _ = tokio::task::spawn_blocking(move || drop(notes.audit_log())).await;
    }

    /// Returns the audit log after flushing the buffered records. A failing disk is reported by other health checks.
    pub(super) fn audit_log(&self) -> MutexGuard<'_, AuditLog> {
        let mut audit_log = self.audit_log.lock().unwrap_or_else(PoisonError::into_inner);
        let lines = std::mem::take(&mut *self.waiting.lock().unwrap_or_else(PoisonError::into_inner));
        if !lines.is_empty() {
            let _ = audit_log.append(&lines);
        }
        audit_log
    }
}
