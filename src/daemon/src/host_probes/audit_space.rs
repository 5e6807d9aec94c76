//! Detects that audit records cannot be stored. The database has space in reserve, so a full disk stops the audit log,
//! and with it power control, long before a save fails.

use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use aws_lc_rs::rand::{SecureRandom, SystemRandom};

use crate::audit_events::AuditBuffer;

/// The size of a test file. A few records still fit into the last block of the log when the disk is full.
const TEST_FILE_BYTES: usize = 64 << 10;

/// The space for the audit log.
#[derive(Debug)]
pub(super) struct AuditSpace {
    state_dir: PathBuf,
    audit: Arc<AuditBuffer>,
    /// Whether the last test file did not fit.
    is_full: bool,
}

impl AuditSpace {
    pub(super) fn new(state_dir: &Path, audit: Arc<AuditBuffer>) -> Self {
        Self { state_dir: state_dir.to_owned(), audit, is_full: false }
    }

    /// Returns why records cannot be stored. It writes to the disk only if that seems to be full. This blocks.
    pub(super) fn probe(&mut self) -> Option<String> {
        // Whether a lack of space has ended can be tested. Any other error lasts until a record is stored.
        let was_rejected = self.audit.failure().take_if(|error| is_lack_of_space(error)).is_some();
        if was_rejected || self.is_full || self.has_no_free_block() {
            self.is_full = self.write_test_file().is_err_and(|error| is_lack_of_space(&error));
        }

        if self.is_full {
            return Some("the disk of the state directory is full".to_owned());
        }
        self.audit.failure().as_ref().map(|error| format!("the last one failed: {error}"))
    }

    fn has_no_free_block(&self) -> bool {
        let is_root = rustix::process::geteuid().is_root();
        // Some file systems report no sizes at all.
        rustix::fs::statvfs(&self.state_dir)
            .is_ok_and(|disk| disk.f_blocks > 0 && (if is_root { disk.f_bfree } else { disk.f_bavail }) == 0)
    }

    fn write_test_file(&self) -> io::Result<()> {
        let mut file = tempfile::tempfile_in(&self.state_dir)?;
        // A file system that compresses would need no space for zeros.
        let mut content = vec![0; TEST_FILE_BYTES];
        SystemRandom::new().fill(&mut content).map_err(|_| io::Error::other("no random numbers"))?;
        file.write_all(&content)?;
        file.sync_data()
    }
}

fn is_lack_of_space(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
}

#[cfg(test)]
mod tests {
    use collective_api::AuditRecord;
    use collective_store::{AuditLog, AuditRetention};

    use super::*;

    fn record() -> Vec<String> {
        let node = "n1".parse().expect("a name");
        let ended = AuditRecord::Ended { id: "a".into(), at_ms: 1, node, status: None, error: None, unknown: false };
        vec![serde_json::to_string(&ended).expect("serializable")]
    }

    #[tokio::test]
    async fn an_error_is_reported_until_a_record_is_stored_and_a_lack_of_space_until_there_is_room() {
        let dir = tempfile::tempdir().expect("a directory");
        let audit = AuditBuffer::new(AuditLog::in_state_dir(dir.path(), AuditRetention::default()));
        let mut space = AuditSpace::new(dir.path(), Arc::clone(&audit));
        assert_eq!(space.probe(), None);

        let obstacle = dir.path().join("receipts");
        std::fs::write(&obstacle, "not a directory").expect("written");
        assert!(audit.append(record()).await.is_err());
        audit.write().await;
        assert!(space.probe().is_some() && space.probe().is_some());
        std::fs::remove_file(obstacle).expect("it exists");
        audit.append(record()).await.expect("stored");
        assert_eq!(space.probe(), None);

        *audit.failure() = Some(Arc::new(ErrorKind::StorageFull.into()));
        assert_eq!(space.probe(), None);
    }
}
