//! The audit targets of the requests that change the members. The core executes those requests.

use collective_api::call;

use crate::audit_text::AuditTarget;
use crate::requests::Audit;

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
