//! Plans the writes that follow a boot of an OS.
//!
//! ```text
//!   diskless boot, or `done` of an image on a disk ──> booting ── report ──> running
//!                                                         └────── report, deadline ──> failed
//! ```

use collective_api::revision::OMITTED_NODES;
use collective_api::{DeploymentState, ErrorCode, InstallerReport, Phase, Refusal, call};
use collective_db::Put;
use collective_db::internal_keys::{GOOD_REVISION, LAST_BOOT};
use collective_types::name::NodeName;

use crate::audit_text::AuditTarget;
use crate::deployment::evidence::{Observed, parse_failed_units};
use crate::deployment::plans::reports::{FailureReport, host_key, name_list, one_line};
use crate::deployment::plans::{Deployer, plan};
use crate::deployment::{BootRecord, DeploymentRecord, HOST_KEY, put, put_json, short_hash};
use crate::jobs::withdrawals::Marks;
use crate::planner::Planner;
use crate::plans::PlannedWrite;
use crate::requests::{Audit, Write};

/// With this many boots of one version that never came up, a node has failed. Each boot would otherwise renew its
/// deadline.
const ATTEMPTS_MAX: u8 = 3;
const REBOOT_LOOP: &str = "it keeps rebooting before the OS is running; see the console";
const NO_REPORTS: &str = "it has received its boot script; the profile does not report";

impl Audit for call::StartBoot {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.node).argument(format!("from {}", self.client.address))
    }
}

impl Write for call::StartBoot {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        let Self { ref node, client, .. } = *self;
        let ticket = &self.ticket.0;
        let version = self.version.as_deref();
        planner.check_may_serve(node)?;
        let deployer = planner.deployer()?;

        let refuse =
            |why: &str| Refusal::new(ErrorCode::NotFound, format!("cannot record a boot of {node}: {why}"), "");
        let name = deployer.data.boots(node, |_| true).filter(|name| deployer.data.is_diskless(name));
        let assigned = name.and_then(|name| deployer.data.revisions().assigned_for(node, &name));
        let profile = assigned
            .and_then(|it| deployer.data.profile_version(&it.profile, &it.version))
            .ok_or_else(|| refuse("it has no diskless profile"))?;
        deployer.check_client(node, client).map_err(refuse)?;
        let mut puts = Vec::new();
        let is_deployed = deployer.data.deployment(node).is_some_and(|it| it.diskless && it.phase() == Phase::Waiting);
        if is_deployed && !deployer.data.is_boot_overdue(node) {
            puts.push(deployer.data.expect_boot(node));
        }
        // A key that was set by hand for this profile stays, because a profile that does not report may keep its own.
        let is_new = |record: DeploymentRecord| record.former_profile != Some(record.profile);
        if deployer.data.unbooted_diskless(node).is_some_and(is_new) && !deployer.data.needs_proof(node, &profile.name)
        {
            puts.push(put(node, HOST_KEY, None));
        }
        let version = version.map_or_else(|| profile.version(), one_line);
        let last = deployer
            .data
            .last_boot(node)
            .filter(|last| last.version == version && last.phase.state() != DeploymentState::Done);
        let attempts = last.as_ref().map_or(0, |last| last.attempts).saturating_add(1);
        let (phase, detail, log) = match last {
            _ if !profile.reports() => (Phase::Started, NO_REPORTS.to_owned(), String::new()),
            // A node that reboots after each failure stays failed, until a boot succeeds.
            Some(last) if attempts >= ATTEMPTS_MAX && last.phase == Phase::Failed => {
                (last.phase, last.detail, last.log)
            }
            _ if attempts >= ATTEMPTS_MAX => (Phase::Failed, REBOOT_LOOP.to_owned(), String::new()),
            _ => (Phase::Booting, String::new(), String::new()),
        };
        let boot = BootRecord {
            follows_ms: deployer.data.deployed_ms(node),
            phase,
            detail,
            log,
            attempts,
            is_unassigned: version != profile.version(),
            ..deployer.new_boot(node, profile.name, version, ticket)
        };
        puts.extend(deployer.keep_result(node));
        puts.extend(Marks::put_powered_on(deployer.data.values, node));
        puts.push(put_json(node, LAST_BOOT, &boot));
        puts.extend(deployer.state_attributes(node, phase, &boot.detail));
        let message = format!("{node} boots version {} of {} from {}", boot.version, boot.profile, client.address);
        Ok(deployer.announce(plan(puts, message), node, phase.word(), &boot.detail))
    }
}

impl Deployer<'_> {
    /// Returns the puts that await the first boot of an image whose installation ends now.
    pub(super) fn boot_from_disk(&self, node: &NodeName, record: &DeploymentRecord, ticket: &str) -> Vec<Put> {
        let boot = BootRecord {
            follows_ms: Some(self.data.now.0),
            is_diskless: false,
            member: None,
            detail: "the image is on the disk".to_owned(),
            ..self.new_boot(node, record.profile.clone(), record.version.clone().unwrap_or_default(), ticket)
        };
        let mut puts = vec![put_json(node, LAST_BOOT, &boot), self.data.expect_boot(node)];
        puts.extend(self.keep_result(node));
        puts
    }

    /// Returns the puts that remember the result of a boot whose record is about to be replaced.
    fn keep_result(&self, node: &NodeName) -> Vec<Put> {
        let mut puts = Vec::new();
        if let Some(good) = self.data.good_revision(node)
            && self.data.stored_good_revision(node).as_ref() != Some(&good)
        {
            puts.push(put_json(node, GOOD_REVISION, &good));
        }
        puts.extend(self.data.stored_boot(node).and_then(|boot| self.data.revisions().put_boot_result(node, &boot)));
        puts
    }

    /// Returns what the next boot of a node is to be compared with.
    fn observe_next_boot(&self, node: &NodeName, profile: &str) -> Observed {
        let revisions = self.data.revisions();
        let assigned = revisions.assigned_for(node, profile).unwrap_or_default();
        let good = self.data.good_revision(node);
        let last = self.data.stored_boot(node);
        let is_staged = assigned
            .parts()
            .any(|(name, version)| revisions.releases(name).is_some_and(|it| it.is_staged() && it.newest == *version));
        let is_trial = good.as_ref().is_none_or(|good| good.revision != assigned)
            && (is_staged || self.data.assignment(node).is_some_and(|assignment| assignment.is_trial));
        let accepted_units = last.map(|last| self.data.accepted_after(node, &last)).unwrap_or_default();
        Observed { is_trial, accepted_units, overlays: assigned.overlays, ..Observed::default() }
    }

    fn new_boot(&self, node: &NodeName, profile: String, version: String, ticket: &str) -> BootRecord {
        BootRecord {
            observed: Some(self.observe_next_boot(node, &profile)),
            follows_ms: None,
            profile,
            version,
            is_diskless: true,
            ticket: short_hash(ticket.as_bytes()),
            member: Some(self.me.clone()),
            phase: Phase::Booting,
            since_ms: self.data.now.0,
            detail: String::new(),
            log: String::new(),
            attempts: 1,
            host_key: None,
            withheld_key: None,
            earlier_key: self.key_from_boot(node),
            is_untrusted: false,
            boot_id: None,
            is_unassigned: false,
        }
    }

    pub(crate) fn report_boot(
        &self,
        node: &NodeName,
        boot: BootRecord,
        report: &InstallerReport,
    ) -> Result<PlannedWrite, Refusal> {
        Ok(match report {
            InstallerReport::HostKey(text) => self.accept_host_key(node, boot, &host_key(text)?)?,
            // The installer repeats its report, and the OS on the disk is yet to start.
            InstallerReport::Done if !boot.is_diskless => {
                plan(Vec::new(), format!("{node} has installed {}", boot.profile))
            }
            // The boot service has just stored what it observed of an image, such as its failed units, as the note.
            InstallerReport::Running if boot.phase != Phase::Failed && self.is_image(&boot) => {
                let observed = boot.detail.clone();
                self.move_boot(node, boot, Phase::Running, &observed)
            }
            InstallerReport::Done | InstallerReport::Running => self.move_boot(node, boot, Phase::Running, ""),
            InstallerReport::Failed(text) => {
                let FailureReport { reason, mut log } = FailureReport::parse(text);
                // The note may come from the boot service, which knows what the node cannot: why its manager has
                // failed.
                if boot.phase == Phase::Booting && !boot.detail.is_empty() {
                    log += &format!("\nlast note: {}", boot.detail);
                }
                self.move_boot(node, BootRecord { log, ..boot }, Phase::Failed, &reason)
            }
            InstallerReport::Progress(note) => self.report_progress(node, boot, note),
            InstallerReport::Fetched(_) => plan(Vec::new(), format!("{node} is {}", boot.phase.word())),
        })
    }

    /// Stores a note. The last one of an image names its failed units, with their causes in further lines.
    fn report_progress(&self, node: &NodeName, mut boot: BootRecord, text: &str) -> PlannedWrite {
        let mut observed = boot.observed();
        if let Some(omitted) = text.strip_prefix(OMITTED_NODES) {
            boot.observed = Some(Observed { omitted: name_list(omitted), ..observed });
            return plan(vec![put_json(node, LAST_BOOT, &boot)], format!("{node}: {}", one_line(text)));
        }
        let mut note = one_line(text);
        let is_image = self.is_image(&boot);
        observed.failed_units = if is_image { parse_failed_units(text) } else { Default::default() };
        if !observed.failed_units.is_empty() {
            FailureReport { reason: note, log: boot.log } = FailureReport::parse(text);
        }
        let has_other_units = observed != boot.observed();
        boot.observed = Some(observed);
        match boot.phase {
            // The profile reports after all.
            Phase::Started => self.move_boot(node, boot, Phase::Booting, &note),
            Phase::Booting => {
                boot.detail = note;
                plan(vec![put_json(node, LAST_BOOT, &boot)], format!("{node}: {}", boot.detail))
            }
            Phase::Running if is_image && boot.detail != note => self.move_boot(node, boot, Phase::Running, &note),
            // A boot that has failed may come up late, and nobody must see it running without its failed units.
            _ if has_other_units => plan(vec![put_json(node, LAST_BOOT, &boot)], format!("{node}: {note}")),
            phase => plan(Vec::new(), format!("{node} is {}", phase.word())),
        }
    }

    pub(super) fn is_image(&self, boot: &BootRecord) -> bool {
        self.data.profile(&boot.profile).is_some_and(|profile| profile.is_image())
    }

    pub(super) fn move_boot(&self, node: &NodeName, mut boot: BootRecord, phase: Phase, detail: &str) -> PlannedWrite {
        if boot.phase != phase {
            boot.since_ms = self.data.now.0;
        }
        if phase != Phase::Failed && boot.observed().failed_units.is_empty() {
            boot.log.clear();
        }
        boot.phase = phase;
        // A machine can report that it is running without having asked for its secrets.
        boot.is_untrusted |= phase == Phase::Running && boot.withheld_key.is_some();
        detail.clone_into(&mut boot.detail);
        let mut puts = vec![put_json(node, LAST_BOOT, &boot)];
        puts.extend(self.state_attributes(node, phase, detail));
        puts.extend(self.data.revisions().put_boot_result(node, &boot));
        let separator = if detail.is_empty() { "" } else { ": " };
        let message = format!("{node}: {}{separator}{detail}", phase.word());
        let mut plan = plan(puts, message);
        if self.data.is_good(node, &boot) {
            self.promote(&self.data.revisions(), node, &boot.running_revision(), &mut plan);
        }
        self.announce(plan, node, phase.word(), detail)
    }
}
