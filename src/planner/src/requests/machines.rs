//! The requests about the states and reservations of machines.

use std::time::Duration;

use collective_api::Right::Switch;
use collective_api::{Refusal, call, internal};

use crate::audit_text::AuditTarget;
use crate::lookups::snapshot::ReadSnapshot;
use crate::planner::Planner;
use crate::plans::PlannedWrite;
use crate::requests::{Audit, Authorize, Query, Write};
use crate::rights::needs::User;

impl Query for call::Machines {
    fn answer(&self, snapshot: &ReadSnapshot) -> Result<Self::Output, Refusal> {
        snapshot.machines(self.nodes.as_deref(), self.each)
    }
}

impl Query for internal::Overview {
    fn answer(&self, snapshot: &ReadSnapshot) -> Result<Self::Output, Refusal> {
        Ok(snapshot.overview())
    }
}

impl Authorize for call::Reserve {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        user.on(Switch, "reserve", &self.nodes)
    }
}

impl Audit for call::Reserve {
    fn audit_target(&self) -> AuditTarget {
        let time = humantime::format_duration(Duration::from_millis(self.for_ms)).to_string().replace(' ', "");
        AuditTarget::new(&self.nodes).option("--for", Some(time)).argument(&self.reason)
    }
}

impl Write for call::Reserve {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        planner.plan_reserve(&self.nodes, planner.signature(), self.for_ms, &self.reason)
    }
}

impl Authorize for call::Release {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        user.on(Switch, "release", &self.nodes)
    }
}

impl Audit for call::Release {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.nodes).flag(self.anyway, "--anyway")
    }
}

impl Write for call::Release {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        planner.plan_release(&self.nodes, &planner.signature(), self.anyway)
    }
}
