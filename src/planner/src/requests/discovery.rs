//! The requests about discovering and adopting machines.

use collective_api::Right::{Edit, Secrets};
use collective_api::{Refusal, call};
use collective_nodes::noderange;

use crate::audit_text::AuditTarget;
use crate::planner::Planner;
use crate::plans::PlannedWrite;
use crate::requests::{Audit, Authorize, Write};
use crate::rights::needs::User;

impl Authorize for call::Adopt {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        user.somewhere(Edit, "adopt machines")?;
        // The address of a BMC decides where its password is sent.
        let has_bmc = self.machines.iter().any(|machine| machine.sighting.kind.is_bmc());
        if has_bmc { user.everywhere(Secrets, "adopt a BMC") } else { Ok(()) }
    }
}

impl Audit for call::Adopt {
    fn audit_target(&self) -> AuditTarget {
        let nodes = noderange::fold(self.machines.iter().map(|machine| machine.node.as_str()));
        let labels = self.machines.iter().map(|machine| machine.sighting.label());
        AuditTarget::new(nodes).flag(self.replace, "--replace").arguments(labels)
    }
}

impl Write for call::Adopt {
    fn plan(&self, planner: &Planner, dry_run: bool) -> Result<PlannedWrite, Refusal> {
        planner.plan_adoption(&self.machines, self.replace, dry_run)
    }
}

impl Authorize for call::Claim {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        user.may_define(&self.assignments)
    }
}

impl Audit for call::Claim {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.node).assignments(&self.assignments)
    }
}

impl Write for call::Claim {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        planner.plan_claim(&self.node, &self.assignments)
    }
}
