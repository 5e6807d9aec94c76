//! The requests about backing up and restoring the database.

use collective_api::Right::{Edit, Secrets};
use collective_api::{Refusal, call};

use crate::audit_text::AuditTarget;
use crate::lookups::snapshot::ReadSnapshot;
use crate::lookups::{Answer, AnswerStream};
use crate::planner::Planner;
use crate::plans::PlannedWrite;
use crate::requests::{Audit, Authorize, QueryInParts, Write};
use crate::rights::needs::User;

impl Authorize for call::SecretKeys {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        user.everywhere(Secrets, "copy the database")
    }
}

impl Audit for call::SecretKeys {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::none()
    }
}

impl Authorize for call::Documents {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        user.everywhere(Secrets, "copy the database")
    }
}

impl QueryInParts for call::Documents {
    fn answer_in_parts(&self, mut snapshot: ReadSnapshot) -> Result<Answer, Refusal> {
        let past = snapshot.take_past()?;
        Ok(Answer::Parts(AnswerStream::of_documents(snapshot.frame_of_documents(), past)))
    }
}

impl Authorize for call::RestoreSettings {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        // The review decides by the settings that would change.
        user.somewhere(Edit, "restore settings")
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

impl Authorize for call::RestoreRevisions {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        user.has_all_rights()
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
