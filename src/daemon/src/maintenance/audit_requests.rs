//! Serves the requests with which members and backups copy the audit log.

use std::io::{self, ErrorKind};
use std::sync::Arc;

use collective_api::{Done, ErrorCode, Refusal, Request, Response, WARNING_PREFIX};
use collective_store::{AuditAnswer, AuditQuestion, RestoredFile};
use collective_types::count::count;
use collective_types::memory::Shortage;
use tokio::sync::Semaphore;

use super::Records;
use crate::memory;

/// Bounds the memory when many members copy at once.
static TRANSFERS: Semaphore = Semaphore::const_new(2);

/// How much of the audit log a member has, from the least to the most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Coverage {
    /// It has lost records.
    Damaged,
    /// It has not finished its first copy after joining.
    Incomplete,
    Whole,
}

impl Coverage {
    /// Reads it from a response. Release 0.8 sends only the warning.
    pub(super) fn of(response: &Done) -> Self {
        if response.warnings().next().is_some() {
            Self::Damaged
        } else if response.notes.is_empty() {
            Self::Whole
        } else {
            Self::Incomplete
        }
    }

    fn notes(self) -> Vec<String> {
        match self {
            Self::Damaged => vec![format!("{WARNING_PREFIX}damaged records are missing")],
            Self::Incomplete => vec!["earlier records are still being copied".to_owned()],
            Self::Whole => Vec::new(),
        }
    }
}

impl Records {
    /// Answers one of these requests. `own_collective` is the ID of this member's collective.
    pub(crate) async fn serve(self: Arc<Self>, request: Request, own_collective: String) -> Response {
        let _permit = TRANSFERS.acquire().await;
        let done = match request {
            Request::AuditFile { file } => {
                let exported = self.access(move |records| records.audit_log.export(&file)).await;
                exported.map(|message| Done { message, ..Done::default() })
            }
            Request::AuditRanges { split, fetch } => {
                self.audit_writer.write().await;
                self.access(move |records| records.compare(&AuditQuestion { split, fetch }, &own_collective)).await
            }
            Request::RestoreAuditFile { collective, content } => {
                self.access(move |records| {
                    records.restore_file(RestoredFile { exported: &content, from: &collective, to: &own_collective })
                })
                .await
            }
            request => {
                debug_assert_eq!(request, Request::AuditFiles);
                self.audit_writer.write().await;
                self.access(move |records| records.list_files(&own_collective)).await
            }
        };
        done.map_or_else(|error| refusal_for(error).into(), Response::Done)
    }

    /// This blocks. Call it after reading the log, which may reveal damage.
    pub(super) fn coverage(&self, collective: &str) -> Coverage {
        if self.audit_log.damage().read().is_some() {
            Coverage::Damaged
        } else if self.audit_log.complete_for().is_some_and(|epoch| epoch.starts_with(collective)) {
            Coverage::Whole
        } else {
            Coverage::Incomplete
        }
    }

    fn compare(&self, question: &AuditQuestion, collective: &str) -> io::Result<Done> {
        let AuditAnswer { ranges, lines } = self.audit_index().answer(question)?;
        Ok(Done { message: lines, changes: ranges, notes: self.coverage(collective).notes(), ..Done::default() })
    }

    fn list_files(&self, collective: &str) -> io::Result<Done> {
        let changes = self.audit_log.listing()?;
        let notes = self.coverage(collective).notes();
        Ok(Done { message: count(changes.len(), "file"), changes, notes, ..Done::default() })
    }

    fn restore_file(&self, file: RestoredFile<'_>) -> io::Result<Done> {
        let added = self.audit_index().restore(file, &memory::allowance())?;
        let message = format!("{} restored", count(added, "audit record"));
        Ok(Done { message, changed: Some(added > 0), ..Done::default() })
    }
}

fn refusal_for(error: io::Error) -> Refusal {
    match error.downcast::<Shortage>() {
        Ok(shortage) => shortage.into(),
        Err(error) if matches!(error.kind(), ErrorKind::InvalidData | ErrorKind::InvalidInput) => {
            Refusal::new(ErrorCode::BadData, error.to_string(), "")
        }
        Err(error) => {
            let message = format!("cannot access the audit log: {error}");
            Refusal::new(ErrorCode::Failure, message, "check the disk: collective status")
        }
    }
}
