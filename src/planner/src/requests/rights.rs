//! The requests about rights and API tokens.

use collective_api::{Refusal, Rights, Standing, call, internal, token_name};

use crate::audit_text::AuditTarget;
use crate::lookups::snapshot::ReadSnapshot;
use crate::planner::Planner;
use crate::plans::PlannedWrite;
use crate::requests::{Audit, Query, Write};
use crate::rights;

impl Query for call::Rights {
    fn answer(&self, snapshot: &ReadSnapshot) -> Result<Self::Output, Refusal> {
        let found = rights::report(&snapshot.values, self.person.as_ref(), self.right.as_ref(), self.nodes.as_deref())?;
        Ok(Rights { stale: snapshot.standing != Standing::Seated, ..found })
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

impl Query for call::Tokens {
    fn answer(&self, snapshot: &ReadSnapshot) -> Result<Self::Output, Refusal> {
        Ok(rights::tokens::list(&snapshot.values, snapshot.time))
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

impl Query for internal::CheckToken {
    fn answer(&self, snapshot: &ReadSnapshot) -> Result<Self::Output, Refusal> {
        rights::tokens::check(&snapshot.values, &self.0, snapshot.time)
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
