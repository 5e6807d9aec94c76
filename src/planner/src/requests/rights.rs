//! The requests about rights and API tokens.

use collective_api::Right::{All, Look};
use collective_api::{Refusal, Rights, Standing, call, internal, token_name};

use crate::audit_text::AuditTarget;
use crate::lookups::snapshot::ReadSnapshot;
use crate::planner::Planner;
use crate::plans::PlannedWrite;
use crate::requests::{Audit, Authorize, Query, Write};
use crate::rights;
use crate::rights::needs::User;

impl Query for call::Rights {
    fn answer(&self, snapshot: &ReadSnapshot) -> Result<Self::Output, Refusal> {
        let found = rights::report(&snapshot.values, self.person.as_ref(), self.right.as_ref(), self.nodes.as_deref())?;
        Ok(Rights { stale: snapshot.standing != Standing::Seated, ..found })
    }
}

impl Authorize for call::Grant {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        user.everywhere(All, "change rights")
    }
}

impl Audit for call::Grant {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.to).arguments(&self.rights).option("--nodes", self.nodes.as_ref())
    }
}

impl Write for call::Grant {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        planner.plan_grant(&self.to, &self.rights, self.nodes.as_deref())
    }
}

impl Authorize for call::Revoke {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        user.everywhere(All, "change rights")
    }
}

impl Audit for call::Revoke {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.from).arguments(&self.rights).option("--nodes", self.nodes.as_ref())
    }
}

impl Write for call::Revoke {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        planner.plan_revoke(&self.from, &self.rights, self.nodes.as_deref())
    }
}

impl Authorize for call::CreateToken {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        user.somewhere(Look, "use API tokens")
    }
}

impl Audit for call::CreateToken {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.name).arguments(&self.rights).option("--nodes", self.nodes.as_ref())
    }
}

impl Write for call::CreateToken {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        planner.plan_token(&self.name, &self.rights, self.nodes.as_deref(), self.ttl_ms)
    }
}

impl Authorize for call::Tokens {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        user.somewhere(Look, "use API tokens")
    }
}

impl Query for call::Tokens {
    fn answer(&self, snapshot: &ReadSnapshot) -> Result<Self::Output, Refusal> {
        Ok(rights::tokens::list(&snapshot.values, snapshot.time))
    }
}

impl Authorize for call::RevokeToken {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        user.somewhere(Look, "use API tokens")
    }
}

impl Audit for call::RevokeToken {
    fn audit_target(&self) -> AuditTarget {
        // A user may paste the whole token in place of its name.
        AuditTarget::new(token_name(&self.name).unwrap_or(&self.name))
    }
}

impl Write for call::RevokeToken {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        planner.plan_token_revocation(&self.name)
    }
}

impl Authorize for call::Endpoint {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        user.somewhere(Look, "use API tokens")
    }
}

impl Authorize for internal::CheckToken {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        user.has_all_rights()
    }
}

impl Query for internal::CheckToken {
    fn answer(&self, snapshot: &ReadSnapshot) -> Result<Self::Output, Refusal> {
        rights::tokens::check(&snapshot.values, &self.0, snapshot.time)
    }
}

impl Authorize for internal::UpdateTokenOwner {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        user.has_all_rights()
    }
}

impl Audit for internal::UpdateTokenOwner {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.name)
    }
}

impl Write for internal::UpdateTokenOwner {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        Ok(planner.plan_token_owner(&self.name, self.expires_ms, &self.owner))
    }
}
