//! Serves the requests with which members and backups copy the audit log.

use std::io::{self, ErrorKind};
use std::sync::Arc;

use collective_api::answers::{AuditCoverage, AuditFile, AuditFiles, AuditRanges};
use collective_api::{Done, ErrorCode, Refusal, Request, Response, call};
use collective_store::{AuditAnswer, AuditQuestion, RestoredFile};
use collective_types::count::count;
use collective_types::memory::Shortage;
use tokio::sync::Semaphore;

use super::Records;
use crate::memory;

/// Bounds the memory when many members copy at once.
static TRANSFERS: Semaphore = Semaphore::const_new(2);

impl Records {
    /// Answers one of these requests. `own_collective` is the ID of this member's collective.
    pub(crate) async fn serve(self: Arc<Self>, request: Request, own_collective: String) -> Response {
        let _permit = TRANSFERS.acquire().await;
        let response = match request {
            Request::AuditFile(call::AuditFile { file }) => {
                let exported = self.access(move |records| records.audit_log.export(&file)).await;
                exported.map(|content| AuditFile::new(content).into())
            }
            Request::AuditRanges(call::AuditRanges { split, fetch }) => {
                self.audit_writer.write().await;
                self.access(move |records| records.compare(&AuditQuestion { split, fetch }, &own_collective)).await
            }
            Request::RestoreAuditFile(call::RestoreAuditFile { collective, content }) => {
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
        response.unwrap_or_else(|error| refusal_for(error).into())
    }

    /// This blocks. Call it after reading the log, which may reveal damage.
    pub(super) fn coverage(&self, collective: &str) -> AuditCoverage {
        if self.audit_log.damage().read().is_some() {
            AuditCoverage::Damaged
        } else if self.audit_log.complete_for().is_some_and(|epoch| epoch.starts_with(collective)) {
            AuditCoverage::Whole
        } else {
            AuditCoverage::Incomplete
        }
    }

    fn compare(&self, question: &AuditQuestion, collective: &str) -> io::Result<Response> {
        let AuditAnswer { ranges, lines } = self.audit_index().answer(question)?;
        Ok(AuditRanges::new(ranges, lines, self.coverage(collective)).into())
    }

    fn list_files(&self, collective: &str) -> io::Result<Response> {
        let files = self.audit_log.listing()?;
        Ok(AuditFiles::new(files, self.coverage(collective)).into())
    }

    fn restore_file(&self, file: RestoredFile<'_>) -> io::Result<Response> {
        let added = self.audit_index().restore(file, &memory::allowance())?;
        let message = format!("{} restored", count(added, "audit record"));
        Ok(Response::Done(Done { message, changed: Some(added > 0), ..Done::default() }))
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
