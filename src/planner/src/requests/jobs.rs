//! The requests about jobs.

use collective_api::Right::{All, Look};
use collective_api::{JobOrder, JobSpec, Refusal, Request, call, internal};

use crate::audit_text::AuditTarget;
use crate::jobs::record::JobName;
use crate::jobs::steps::requests_of;
use crate::lookups::snapshot::ReadSnapshot;
use crate::planner::Planner;
use crate::planning::Plan;
use crate::requests::{Audit, Authorize, NextStep, Query};
use crate::rights::needs::User;

impl Authorize for call::SubmitJob {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        may_submit(user, &self.job)
    }
}

impl Audit for call::SubmitJob {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.job.nodes).operation(self.job.operation())
    }
}

impl NextStep for call::SubmitJob {
    fn next_step(&self, planner: &Planner, request: &Request) -> Result<Plan, Refusal> {
        planner.plan_submission(request, &self.job, self.idempotency_key.as_deref(), &[])
    }
}

impl Authorize for internal::SubmitDescribedJob {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        may_submit(user, &self.job)
    }
}

impl Audit for internal::SubmitDescribedJob {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.job.nodes).operation(self.job.operation())
    }
}

impl NextStep for internal::SubmitDescribedJob {
    fn next_step(&self, planner: &Planner, request: &Request) -> Result<Plan, Refusal> {
        planner.plan_submission(request, &self.job, self.idempotency_key.as_deref(), &self.actions)
    }
}

impl Query for call::Jobs {
    fn answer(&self, snapshot: &ReadSnapshot) -> Result<Self::Output, Refusal> {
        snapshot.jobs(self.job.as_deref(), self.nodes)
    }
}

impl Authorize for call::ControlJob {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        // Whoever could have started a job may stop it from going on.
        if self.order == JobOrder::Pause && user.could_submit(&self.job) {
            return Ok(());
        }
        may_control(user, &self.job)
    }
}

impl Audit for call::ControlJob {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.job).operation(self.order.word())
    }
}

impl NextStep for call::ControlJob {
    fn next_step(&self, planner: &Planner, request: &Request) -> Result<Plan, Refusal> {
        planner.plan_order(request, &self.job)
    }
}

impl Authorize for call::AbortJob {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        may_control(user, &self.job)
    }
}

impl Audit for call::AbortJob {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.job).argument("--now")
    }
}

impl NextStep for call::AbortJob {
    fn next_step(&self, planner: &Planner, request: &Request) -> Result<Plan, Refusal> {
        planner.plan_order(request, &self.job)
    }
}

impl Authorize for call::RetryJobNodes {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        may_control(user, &self.job)
    }
}

impl Audit for call::RetryJobNodes {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.job).operation(if self.skip_step { "continue" } else { "retry" }).arguments(&self.nodes)
    }
}

impl NextStep for call::RetryJobNodes {
    fn next_step(&self, planner: &Planner, request: &Request) -> Result<Plan, Refusal> {
        planner.plan_order(request, &self.job)
    }
}

impl Authorize for call::JobOutput {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        may_control(user, &self.job)
    }
}

/// Checks the right for each step of a job.
fn may_submit(user: &User<'_>, job: &JobSpec) -> Result<(), Refusal> {
    user.somewhere(Look, "submit jobs")?;
    requests_of(job, &job.nodes).iter().try_for_each(|step| user.may_send(step))
}

fn may_control(user: &User<'_>, id: &str) -> Result<(), Refusal> {
    match JobName::find(user.values, id).and_then(|job| job.definition(user.values)) {
        Some(job) if !job.belongs_to(user.name()) => user.everywhere(All, "control the jobs of other users"),
        // The handler reports a job that does not exist.
        _ => Ok(()),
    }
}
