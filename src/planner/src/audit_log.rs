//! The right to read the audit log, and the record of its restore. The daemon has its files.

use collective_api::Right::Look;
use collective_api::{Refusal, call};

use crate::audit_text::AuditTarget;
use crate::requests::{Audit, Authorize};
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
