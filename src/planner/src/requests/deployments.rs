//! The requests about the deployments and revisions of nodes.

use collective_api::Right::Deploy;
use collective_api::revision::{Channel, JobWrite};
use collective_api::{Refusal, call, internal};
use collective_types::count::count;

use crate::audit_text::AuditTarget;
use crate::jobs::withdrawals::Withdrawal;
use crate::lookups::snapshot::ReadSnapshot;
use crate::planner::Planner;
use crate::plans::PlannedWrite;
use crate::requests::{Audit, Authorize, Query, Write};
use crate::rights::needs::User;
use crate::rights::private_files;

impl Authorize for call::Deploy {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        user.on(Deploy, "deploy", &self.nodes)?;
        user.may_deploy_private_files(Channel::split(&self.profile).0)
    }
}

impl Audit for call::Deploy {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.nodes).argument(&self.profile).flag(self.anyway, "--anyway")
    }
}

impl Write for call::Deploy {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        planner.plan_deployment(self)
    }
}

impl Authorize for call::CancelDeployment {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        user.on(Deploy, "deploy", &self.nodes)
    }
}

impl Audit for call::CancelDeployment {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.nodes).argument("--cancel")
    }
}

impl Write for call::CancelDeployment {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        let nodes = planner.some_nodes(&self.nodes)?;
        let mut plan = planner.deployer()?.cancel(&nodes);
        planner.withdraw_from_jobs(Withdrawal::Cancellation, &nodes, &mut plan);
        Ok(plan)
    }
}

impl Audit for internal::ArmForJob {
    fn audit_target(&self) -> AuditTarget {
        let target = AuditTarget::new(&self.nodes);
        match self.write {
            JobWrite::Arm => target.arguments(&self.profile),
            JobWrite::Disarm => target.argument("--cancel"),
            JobWrite::Reject => target.argument("(failed check)"),
            JobWrite::Promote => target.argument("(passed check)"),
        }
    }
}

impl Write for internal::ArmForJob {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        planner.plan_job_write(self)
    }
}

impl Audit for call::TrustHostKeys {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.nodes).argument("--trust")
    }
}

impl Write for call::TrustHostKeys {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        planner.deployer()?.trust_host_keys(&planner.some_nodes(&self.nodes)?)
    }
}

impl Query for call::Deployments {
    fn answer(&self, snapshot: &ReadSnapshot) -> Result<Self::Output, Refusal> {
        snapshot.deployments(self.nodes.as_deref())
    }
}

impl Query for call::Revisions {
    fn answer(&self, snapshot: &ReadSnapshot) -> Result<Self::Output, Refusal> {
        snapshot.revisions(self.nodes.as_deref())
    }
}

impl Audit for call::RecordSync {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.node).argument(&self.revision)
    }
}

impl Write for call::RecordSync {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        planner.deployer()?.record_sync(&self.node, &self.revision, &self.omitted)
    }
}

impl Audit for call::AllowPrivateFiles {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.nodes).argument(&self.profile)
    }
}

impl Write for call::AllowPrivateFiles {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        let Self { profile, nodes } = self;
        planner.boot_data().profile_named(profile)?;
        let puts = private_files::allow(&planner.values, &planner.some_nodes(nodes)?, profile);
        let message = format!("the private files of {profile} are now allowed on {}", count(puts.len(), "more node"));
        Ok(PlannedWrite { puts, message, ..PlannedWrite::default() })
    }
}

impl Audit for call::RecordAuthority {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.node)
    }
}

impl Write for call::RecordAuthority {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        planner.plan_authority_record(&self.node, &self.public_key)
    }
}
