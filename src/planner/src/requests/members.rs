//! The requests about who is a member, and who votes.

use collective_api::{Permission, Refusal, call};

use crate::audit_text::AuditTarget;
use crate::planner::Planner;
use crate::plans::PlannedWrite;
use crate::requests::{Audit, Authorize, Write};
use crate::rights::needs::User;

impl Audit for call::Invite {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.name).argument(format!("as {}", self.role))
    }
}

impl Audit for call::RevokeInvite {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.name)
    }
}

impl Audit for call::Join {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::none()
    }
}

impl Audit for call::Gencert {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::none()
    }
}

impl Audit for call::Leave {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::this_member()
    }
}

impl Audit for call::Delete {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.member).flag(self.force, "--force")
    }
}

impl Audit for call::SetRole {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.member).argument(self.role)
    }
}

impl Audit for call::SetTiming {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.profile).flag(self.force, "--force")
    }
}

impl Audit for call::RenameMember {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.member).argument(&self.to)
    }
}

impl Audit for call::SetAddresses {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.member).arguments(&self.addresses)
    }
}

impl Audit for call::Drain {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.member).flag(self.now, "--now")
    }
}

impl Write for call::Drain {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        planner.plan_drain(&self.member, self.drain, self.now)
    }
}

impl Authorize for call::Voters {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        let is_query = self.ideal.is_none() && self.replace_after_ms.is_none();
        user.check(if is_query { Permission::Ping } else { Permission::Members })
    }
}

impl Audit for call::Voters {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::none()
    }
}

impl Write for call::Voters {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        Ok(planner.plan_voters(self.ideal, self.replace_after_ms))
    }
}
