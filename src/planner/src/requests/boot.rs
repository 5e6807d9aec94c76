//! The requests that the boot service sends.

use collective_api::{InstallerReport, Refusal, call};
use collective_types::count::count;
use collective_types::name::NodeName;

use crate::audit_text::AuditTarget;
use crate::deployment::networks::put_networks;
use crate::deployment::plans::{candidates_with, register_server};
use crate::lookups::snapshot::ReadSnapshot;
use crate::planner::Planner;
use crate::plans::PlannedWrite;
use crate::requests::{Audit, Query, Write};

/// How much of a node's note is recorded.
const NOTE_CHARS_MAX: usize = 200;

impl Query for call::BootNodes {
    fn answer(&self, snapshot: &ReadSnapshot) -> Result<Self::Output, Refusal> {
        Ok(snapshot.boot_nodes(&self.member, &self.known))
    }
}

impl Audit for call::StartInstallation {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.node).argument(format!("from {}", self.client.address))
    }
}

impl Write for call::StartInstallation {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        check_may_serve(planner, &self.node)?;
        planner.deployer()?.start_installer(&self.node, self.client, &self.ticket.0)
    }
}

impl Audit for call::StartBoot {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.node).argument(format!("from {}", self.client.address))
    }
}

impl Write for call::StartBoot {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        check_may_serve(planner, &self.node)?;
        planner.deployer()?.start_boot(&self.node, self.client, &self.ticket.0, self.version.as_deref())
    }
}

impl Audit for call::ExpireDeployment {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.node)
    }
}

impl Write for call::ExpireDeployment {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        Ok(planner.deployer()?.expire(&self.node))
    }
}

impl Audit for call::ReportInstallation {
    fn audit_target(&self) -> AuditTarget {
        let target = AuditTarget::new(&self.node).argument(self.report.word());
        // The notes of a wipe have the serial numbers of the disks.
        let InstallerReport::Progress(note) = &self.report else { return target };
        target.argument(note.chars().filter(|letter| !letter.is_control()).take(NOTE_CHARS_MAX).collect::<String>())
    }
}

impl Write for call::ReportInstallation {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        let Self { node, ticket, report } = self;
        let deployer = planner.deployer()?;
        match planner.boot_data().boot_of_ticket(node, &ticket.0) {
            Some(boot) => deployer.report_boot(node, boot, report),
            None => deployer.report_installation(node, &ticket.0, report),
        }
    }
}

impl Audit for call::LeaseAddress {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::none()
    }
}

impl Write for call::LeaseAddress {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        planner.plan_lease(self.hwaddr, self.address, self.declined)
    }
}

impl Audit for call::RegisterBootNetworks {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::none()
    }
}

impl Write for call::RegisterBootNetworks {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        let puts = vec![put_networks(planner.me, &self.networks, &self.pools, self.dns.as_ref())?];
        let message = format!("the boot service serves {}", count(self.networks.len(), "network"));
        Ok(PlannedWrite { puts, message, ..PlannedWrite::default() })
    }
}

impl Audit for call::RegisterBootServer {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::none()
    }
}

impl Write for call::RegisterBootServer {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        register_server(planner.me, &self.addresses)
    }
}

/// Refuses to start the boot of a node that this member is no candidate for.
fn check_may_serve(planner: &Planner, node: &NodeName) -> Result<(), Refusal> {
    candidates_with(&planner.name, planner.election()?, &planner.values, node).map(drop)
}
