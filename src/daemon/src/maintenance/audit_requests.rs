//! Serves the requests with which members and backups copy the files of the audit log.

use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::{Duration, Instant};

use collective_api::{Done, ErrorCode, Refusal, Request, Response, WARNING_PREFIX};
use collective_store::AuditImport;
use collective_types::count::count;
use tokio::sync::Semaphore;

use super::Records;

/// How long a restore may pause before the log is read again.
const RESTORE_IDLE_MAX: Duration = Duration::from_secs(10);
/// Bounds the memory when many members copy at once.
static TRANSFERS: Semaphore = Semaphore::const_new(2);

/// The state that the requests of one restore share, so that each need not read the whole log.
#[derive(Debug)]
pub(super) struct Restore {
    import: AuditImport,
    last_used: Instant,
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
            Request::RestoreAuditFile { collective, content } => {
                let done = self.access(move |it| it.restore_file(&content, &collective, &own_collective)).await;
                tokio::spawn(self.end_idle_restore());
                done
            }
            request => {
                debug_assert_eq!(request, Request::AuditFiles);
                self.audit_writer.write().await;
                self.access(Self::list_files).await
            }
        };
        match done {
            Ok(done) => Response::Done(done),
            Err(error) if matches!(error.kind(), ErrorKind::InvalidData | ErrorKind::InvalidInput) => {
                Refusal::new(ErrorCode::BadData, error.to_string(), "").into()
            }
            Err(error) => {
                let message = format!("cannot access the audit log: {error}");
                Refusal::new(ErrorCode::Failure, message, "check the disk: collective status").into()
            }
        }
    }

    fn list_files(&self) -> io::Result<Done> {
        let changes = self.audit_log.listing()?;
        let warning = self.audit_log.damage().read().map(|_| format!("{WARNING_PREFIX}damaged records are missing"));
        Ok(Done { message: count(changes.len(), "file"), changes, notes: Vec::from_iter(warning), ..Done::default() })
    }

    fn restore_file(&self, content: &str, from: &str, to: &str) -> io::Result<Done> {
        let mut lines = AuditImport::unpack(content)?;
        AuditImport::adopt(&mut lines, from, to);
        let mut restore = self.restore();
        let mut import = match restore.take() {
            Some(restore) => restore.import,
            None => AuditImport::begin(&self.audit_log)?,
        };
        let added = import.add(lines)?;
        *restore = Some(Restore { import, last_used: Instant::now() });
        let message = format!("{} restored", count(added, "audit record"));
        Ok(Done { message, changed: Some(added > 0), ..Done::default() })
    }

    async fn end_idle_restore(self: Arc<Self>) {
        tokio::time::sleep(RESTORE_IDLE_MAX).await;
        // A request that holds the lock schedules this again.
        if let Ok(mut restore) = self.restore.try_lock() {
            restore.take_if(|restore| restore.last_used.elapsed() >= RESTORE_IDLE_MAX);
        }
    }
}
