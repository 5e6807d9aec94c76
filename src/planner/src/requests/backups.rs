//! The requests about backing up and restoring the database.

use collective_api::{Refusal, call};

use crate::audit_text::AuditTarget;
use crate::lookups::snapshot::ReadSnapshot;
use crate::lookups::{Answer, AnswerStream};
use crate::planner::Planner;
use crate::plans::PlannedWrite;
use crate::requests::{Audit, QueryInParts, Write};

impl Audit for call::SecretKeys {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::none()
    }
}

impl QueryInParts for call::Documents {
    fn answer_in_parts(&self, mut snapshot: ReadSnapshot) -> Result<Answer, Refusal> {
        let past = snapshot.take_past()?;
        Ok(Answer::Parts(AnswerStream::of_documents(snapshot.frame_of_documents(), past)))
    }
}

impl Audit for call::RestoreSettings {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::none()
    }
}

impl Write for call::RestoreSettings {
    fn plan(&self, planner: &Planner, dry_run: bool) -> Result<PlannedWrite, Refusal> {
        planner.plan_restore_settings(&self.settings, dry_run)
    }
}

impl Audit for call::RestoreRevisions {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::none()
    }
}

impl Write for call::RestoreRevisions {
    fn plan(&self, planner: &Planner, dry_run: bool) -> Result<PlannedWrite, Refusal> {
        planner.plan_restore_revisions(&self.settings, &self.records, dry_run)
    }
}
