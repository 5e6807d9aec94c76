//! The requests about sites.

use collective_api::{Done, Refusal, Request, Response, call};

use crate::audit_text::AuditTarget;
use crate::planner::Planner;
use crate::planning::{Plan, Resolved, SiteGoal};
use crate::requests::{Audit, NextStep};

impl Audit for call::AddSite {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.site).option("--members", Some(&self.members)).option("--nodes", Some(&self.nodes))
    }
}

impl NextStep for call::AddSite {
    fn next_step(&self, planner: &Planner, request: &Request) -> Result<Plan, Refusal> {
        let (site, done) = planner.plan_new_site(&self.site, &self.members, &self.nodes, request.is_dry_run())?;
        Ok(site_step(request, SiteGoal::Add(site), done))
    }
}

impl Audit for call::ChangeSite {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.site).option("--members", self.members.as_ref()).option("--nodes", self.nodes.as_ref())
    }
}

impl NextStep for call::ChangeSite {
    fn next_step(&self, planner: &Planner, request: &Request) -> Result<Plan, Refusal> {
        let (members, nodes) = (self.members.as_deref(), self.nodes.as_deref());
        let (site, done) = planner.plan_changed_site(&self.site, members, nodes, request.is_dry_run())?;
        Ok(site_step(request, SiteGoal::Change(site), done))
    }
}

impl Audit for call::EndSite {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.site).flag(self.is_gone, "--is-gone")
    }
}

impl NextStep for call::EndSite {
    fn next_step(&self, planner: &Planner, request: &Request) -> Result<Plan, Refusal> {
        planner.plan_site_end(&self.site, self.is_gone, request.is_dry_run())
    }
}

/// Returns the step that hands a checked change of a site to the core, unless it is a dry run.
fn site_step(request: &Request, goal: SiteGoal, done: Done) -> Plan {
    if request.is_dry_run() {
        return Plan::Reply(Response::Done(done));
    }
    Plan::Execute(request.clone(), Resolved::Site(Box::new(goal), Box::new(done)))
}
