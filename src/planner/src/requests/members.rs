//! The requests about who is a member, and who votes.

use collective_api::Right::Look;
use collective_api::{Refusal, call};

use crate::audit_text::AuditTarget;
use crate::planner::Planner;
use crate::plans::PlannedWrite;
use crate::requests::{Audit, Authorize, Write};
use crate::rights::needs::User;

impl Authorize for call::Invite {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        user.administers_members()
    }
}

impl Audit for call::Invite {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.name).argument(format!("as {}", self.role))
    }
}

impl Authorize for call::Invites {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        user.administers_members()
    }
}

impl Authorize for call::RevokeInvite {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        user.administers_members()
    }
}

impl Audit for call::RevokeInvite {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.name)
    }
}

impl Authorize for call::Join {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        user.administers_members()
    }
}

impl Audit for call::Join {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::none()
    }
}

impl Authorize for call::Init {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        user.administers_members()
    }
}

impl Authorize for call::Gencert {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        user.administers_members()
    }
}

impl Audit for call::Gencert {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::none()
    }
}

impl Authorize for call::Leave {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        user.administers_members()
    }
}

impl Audit for call::Leave {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::this_member()
    }
}

impl Authorize for call::Delete {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        user.administers_members()
    }
}

impl Audit for call::Delete {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.member).flag(self.force, "--force")
    }
}

impl Authorize for call::SetRole {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        user.administers_members()
    }
}

impl Audit for call::SetRole {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.member).argument(self.role)
    }
}

impl Authorize for call::SetTiming {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        user.administers_members()
    }
}

impl Audit for call::SetTiming {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.profile).flag(self.force, "--force")
    }
}

impl Authorize for call::RenameMember {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        user.administers_members()
    }
}

impl Audit for call::RenameMember {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.member).argument(&self.to)
    }
}

impl Authorize for call::SetAddresses {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        user.administers_members()
    }
}

impl Audit for call::SetAddresses {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.member).arguments(&self.addresses)
    }
}

impl Authorize for call::Drain {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        user.administers_members()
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
        if is_query { user.somewhere(Look, "query members") } else { user.administers_members() }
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
