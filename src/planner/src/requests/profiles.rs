//! The requests about OS profiles and their versions.

use collective_api::Right::{Deploy, Look, Programs};
use collective_api::{Refusal, call};
use collective_types::count::count;

use crate::audit_text::AuditTarget;
use crate::deployment::plans::rollbacks::NamedParts;
use crate::deployment::version_rules::Audience;
use crate::lookups::snapshot::ReadSnapshot;
use crate::planner::Planner;
use crate::plans::PlannedWrite;
use crate::requests::{Audit, Authorize, Query, Write};
use crate::rights::needs::User;

impl Query for call::Profiles {
    fn answer(&self, snapshot: &ReadSnapshot) -> Result<Self::Output, Refusal> {
        Ok(snapshot.profiles())
    }
}

impl Audit for call::AddProfile {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.profile.name)
    }
}

impl Write for call::AddProfile {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        planner.deployer()?.add_profile(&self.profile, Audience::Default)
    }
}

impl Audit for call::AddProfileForDeployment {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.profile.name).argument("--stage")
    }
}

impl Write for call::AddProfileForDeployment {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        planner.deployer()?.add_profile(&self.profile, Audience::Staged)
    }
}

impl Audit for call::StageProfile {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.profile.name)
    }
}

impl Write for call::StageProfile {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        planner.deployer()?.stage_profile(&self.profile)
    }
}

impl Authorize for call::ProfileSettings {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        match (&self.profile, &self.nodes) {
            (None, None) => user.somewhere(Look, "read the SSH authority"),
            // Whoever may change the profiles may read them.
            _ if user.has_everywhere(&Programs) => Ok(()),
            (None, Some(nodes)) => user.on(Look, "show", nodes),
            (Some(_), Some(nodes)) => user.on(Deploy, "read the OS settings of", nodes),
            (Some(_), None) => user.somewhere(Deploy, "read OS profiles"),
        }
    }
}

impl Query for call::ProfileSettings {
    fn answer(&self, snapshot: &ReadSnapshot) -> Result<Self::Output, Refusal> {
        snapshot.profile_settings(self.profile.as_deref(), self.version.as_deref(), self.nodes.as_deref())
    }
}

impl Audit for call::RemoveProfile {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.profile)
    }
}

impl Write for call::RemoveProfile {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        planner.deployer()?.remove_profile(&self.profile)
    }
}

impl Audit for call::RollBackProfile {
    fn audit_target(&self) -> AuditTarget {
        let target = AuditTarget::new(&self.profile).arguments(&self.version);
        target.flag(self.system, "--system").flag(self.overlay, "--overlay")
    }
}

impl Write for call::RollBackProfile {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        let parts = NamedParts::new(self.system, self.overlay);
        planner.deployer()?.roll_back(&self.profile, self.version.as_deref(), parts)
    }
}

impl Audit for call::ReleaseProfile {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.profile)
    }
}

impl Write for call::ReleaseProfile {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        planner.deployer()?.release(&self.profile)
    }
}

impl Audit for call::AddOverlayToAllVersions {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.profile.name).argument("--all")
    }
}

impl Write for call::AddOverlayToAllVersions {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        planner.deployer()?.add_profile(&self.profile, Audience::All)
    }
}

impl Query for call::ProfileVersions {
    fn answer(&self, snapshot: &ReadSnapshot) -> Result<Self::Output, Refusal> {
        snapshot.profile_versions(self.job.as_deref())
    }
}

impl Audit for call::RecordOverlayGroups {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.profile)
    }
}

impl Write for call::RecordOverlayGroups {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        let puts = planner.boot_data().put_overlay_groups(&self.profile, &self.sha256, &self.groups)?;
        let message = format!("the overlay of {} reads {}", self.profile, count(self.groups.len(), "group"));
        Ok(PlannedWrite { puts, message, ..PlannedWrite::default() })
    }
}
