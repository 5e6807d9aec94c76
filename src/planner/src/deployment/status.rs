//! Derives the state of a node's deployment or boot from its records and the time.
//!
//! A state ends at its deadline whether or not that is stored yet, so no member offers an installer afterwards.

use std::collections::BTreeMap;
use std::time::Duration;

use collective_api::{Deployment, DeploymentState, Phase};
use collective_db::Put;
use collective_db::internal_keys::{BOOT_ENDED, BOOT_STARTED, DEPLOYMENT, GOOD_REVISION, LAST_BOOT};
use collective_nodes::attributes::{Scan, Source};
use collective_nodes::schema;
use collective_types::name::NodeName;
use collective_types::time::millis;

use crate::deployment::failures::FAILED_VERSIONS;
use crate::deployment::{BootData, BootRecord, DeploymentRecord, PROFILE, put, value_of};
use crate::jobs::withdrawals::Marks;

/// The attribute that replaces all of the following limits.
const TIMEOUT: &str = "deployment.timeout";
/// How long a deployment waits for a node that somebody else reboots.
const WAIT_WITHIN: Duration = Duration::from_hours(24);
/// How long a node may take from power-on to its network boot, and from there to a running OS.
pub(crate) const BOOT_WITHIN: Duration = Duration::from_mins(30);
const INSTALL_WITHIN: Duration = Duration::from_hours(2);

/// A power action that has started or restarted a node.
#[derive(Clone, Debug)]
pub struct PowerOn {
    pub node: NodeName,
    /// For the reset of a job, the hashed ticket of the boot that it has ended.
    pub ended_boot: Option<String>,
}

impl<'a> BootData<'a> {
    /// Returns the nodes that have a profile, or any record of a deployment or boot, in natural order.
    pub(crate) fn nodes_with_os(self) -> impl Iterator<Item = &'a NodeName> {
        let keys = [PROFILE, DEPLOYMENT, LAST_BOOT, GOOD_REVISION, FAILED_VERSIONS];
        let mut scan = Scan::new(self.values, move |name| keys.contains(&name));
        self.values.rows().filter(move |(node, row)| !scan.read(node, row.iter()).is_empty()).map(|(node, _)| node)
    }

    /// Returns the state of a node's last deployment or boot, for users.
    pub fn deployment(self, node: &NodeName) -> Option<Deployment> {
        let stored = Deployment { trust: self.trust(node), ..self.stored_deployment(node)? };
        match stored.deadline_ms {
            Some(deadline_ms) if deadline_ms <= self.now.0 => Some(self.timed_out(stored, deadline_ms)),
            _ => Some(stored),
        }
    }

    /// Returns the state as the records have it, even after its deadline.
    pub(crate) fn stored_deployment(self, node: &NodeName) -> Option<Deployment> {
        let mut found = match self.last_boot(node) {
            Some(boot) => of_boot(node, boot),
            None => self.of_record(node, self.record(node).filter(|record| !record.profile.is_empty())?),
        };
        found.state = found.phase().state();
        found.deadline_ms = self.deadline_ms(node, found.phase(), found.since_ms);
        Some(found)
    }

    /// Returns whether the collective has started a boot of the node that may still be in progress. The right `edit`
    /// can set the node's timeout, so that does not count here.
    pub(crate) fn is_boot_expected(self, node: &NodeName) -> bool {
        self.boot_started_ms(node).is_some_and(|started| self.now.0 < started.saturating_add(millis(BOOT_WITHIN)))
    }

    /// Returns whether the collective has started a boot of the node too long ago to trust one now.
    pub(crate) fn is_boot_overdue(self, node: &NodeName) -> bool {
        self.boot_started_ms(node).is_some() && !self.is_boot_expected(node)
    }

    /// Returns the put that makes a boot of the node expected from now on.
    pub(crate) fn expect_boot(self, node: &NodeName) -> Put {
        put(node, BOOT_STARTED, Some(&self.now.0.to_string()))
    }

    /// Returns the puts that record the start of these nodes, and expect a boot of those that have a profile to boot.
    pub fn puts_after_power_on(self, power_ons: &[PowerOn]) -> Vec<Put> {
        let mut diskless = BTreeMap::new();
        let mut puts = Vec::new();
        for PowerOn { node, ended_boot } in power_ons {
            puts.extend(Marks::put_powered_on(self.values, node));
            if let Some(ticket) = ended_boot {
                puts.push(put(node, BOOT_ENDED, Some(ticket)));
            }
            let profile = value_of(self.values, node, PROFILE);
            let is_diskless = *diskless.entry(profile).or_insert_with_key(|profile| self.is_diskless(profile));
            if is_diskless || self.deployment(node).is_some_and(|found| found.state.is_armed()) {
                puts.push(self.expect_boot(node));
            }
        }
        puts
    }

    fn of_record(self, node: &NodeName, record: DeploymentRecord) -> Deployment {
        let mut found = blank(node, record.profile.clone(), record.since_ms);
        found.phase = Some(record.presumed.unwrap_or_else(|| record.state.into()));
        found.diskless = record.former_profile.is_some();
        found.detail.clone_from(&record.detail);
        if found.diskless && record.state == DeploymentState::Done {
            found.phase = Some(Phase::Waiting);
        } else if record.state == DeploymentState::Done {
            found.version = record.version;
        } else if record.state.is_armed() {
            let progress = self.progress(node, &record);
            if let Some(reason) = self.why_void(node, &record) {
                found.phase = Some(Phase::Cancelled);
                found.detail = reason.to_owned();
            } else if !progress.tickets.is_empty() {
                found.phase = Some(Phase::Installing);
                found.since_ms = progress.since_ms;
                found.member = progress.member;
                found.detail = progress.note;
                found.version = record.version;
            }
        }
        found
    }

    fn deadline_ms(self, node: &NodeName, phase: Phase, since_ms: u64) -> Option<u64> {
        match phase {
            Phase::Waiting => {
                let unattended = self.after(node, since_ms, WAIT_WITHIN);
                let attended = self.boot_started_ms(node).map(|started| self.after(node, started, BOOT_WITHIN));
                Some(attended.map_or(unattended, |attended| attended.min(unattended)))
            }
            Phase::Booting => Some(self.after(node, since_ms, BOOT_WITHIN)),
            Phase::Installing => Some(self.after(node, since_ms, INSTALL_WITHIN)),
            _ => None,
        }
    }

    /// Returns the end of a time limit, which the node's attribute may replace.
    fn after(self, node: &NodeName, since_ms: u64, usual: Duration) -> u64 {
        since_ms.saturating_add(millis(schema::time(&value_of(self.values, node, TIMEOUT)).unwrap_or(usual)))
    }

    fn boot_started_ms(self, node: &NodeName) -> Option<u64> {
        self.values.node_attribute(node, BOOT_STARTED)?.parse().ok()
    }

    fn timed_out(self, stored: Deployment, deadline_ms: u64) -> Deployment {
        let (phase, reason) = match stored.phase() {
            Phase::Waiting => (Phase::Failed, "timed out: the node did not boot from the network"),
            Phase::Installing if self.is_silent_installer(&stored.node) => {
                (Phase::Unconfirmed, "the installer does not report its result, and is no longer offered")
            }
            Phase::Installing => (Phase::Failed, "timed out: the installer did not report its end"),
            _ => (Phase::Failed, "timed out: the OS did not report that it is running"),
        };
        let detail = match stored.detail.as_str() {
            "" => reason.to_owned(),
            note => format!("{reason}; last note: {note}"),
        };
        let (state, since_ms) = (phase.state(), deadline_ms);
        Deployment { state, phase: Some(phase), since_ms, member: None, detail, deadline_ms: None, ..stored }
    }

    /// Returns whether a node's installer has sent no report, and its templates show none either.
    pub(crate) fn is_silent_installer(self, node: &NodeName) -> bool {
        self.record(node).is_some_and(|record| {
            !self.progress(node, &record).has_reported && self.profile(&record.profile).is_some_and(|it| !it.reports())
        })
    }
}

fn of_boot(node: &NodeName, boot: BootRecord) -> Deployment {
    Deployment {
        phase: Some(boot.phase),
        member: if boot.phase == Phase::Booting { boot.member } else { None },
        detail: boot.detail,
        diskless: boot.is_diskless,
        version: Some(boot.version),
        untrusted: boot.is_untrusted,
        ..blank(node, boot.profile, boot.since_ms)
    }
}

fn blank(node: &NodeName, profile: String, since_ms: u64) -> Deployment {
    Deployment {
        node: node.clone(),
        profile,
        state: DeploymentState::Waiting,
        since_ms,
        member: None,
        detail: String::new(),
        phase: None,
        diskless: false,
        version: None,
        outdated: false,
        untrusted: false,
        trust: None,
        deadline_ms: None,
    }
}
