//! The requests about the audit log and its retention.

use collective_api::Right::Look;
use collective_api::{Refusal, call};

use crate::audit_text::AuditTarget;
use crate::planner::Planner;
use crate::plans::PlannedWrite;
use crate::requests::{Audit, Authorize, Write};
use crate::rights::needs::User;

impl Authorize for call::Log {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        if let Some(nodes) = &self.nodes {
            return user.may_read_past("read the log of", nodes);
        }
        user.everywhere(Look, "read the log of all nodes").map_err(|refusal| match user.range_of(&Look) {
            Some(range) => Refusal { hint: format!("add the nodes to the command: '{range}'"), ..refusal },
            None => refusal,
        })
    }
}

impl Audit for call::RestoreAuditFile {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::none()
    }
}

impl Audit for call::FinishAuditRestore {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::none()
    }
}

impl Write for call::FinishAuditRestore {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        Ok(planner.plan_audit_restore())
    }
}

impl Audit for call::SetRetention {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::none()
            .option("--history", self.history_days.map(|days| format!("{days}d")))
            .option("--audit-log", self.audit_log_days.map(|days| format!("{days}d")))
            .option("--audit-log-mib", self.audit_log_mib)
    }
}

impl Write for call::SetRetention {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        planner.plan_retention(self.history_days, self.audit_log_days, self.audit_log_mib)
    }
}
