//! Plans the writes of OS deployment: deployments are armed and cancelled, and installers start and report.
//!
//! ```text
//!   deploy ──> waiting ── start ──> installing ── report ──> done or failed
//!                 └──────────┬──────────┴─────── third start, deadline ──> failed or unconfirmed
//!                            └── cancel, lock ──> cancelled
//! ```
//! A node receives an installer only after its start is confirmed. The start is planned after the read barrier, so
//! it sees every `done`, lock and cancellation that was acknowledged before.

pub mod assignments;
pub mod boots;
pub mod holds;
pub mod profiles;
pub mod reports;
pub(crate) mod rollbacks;
pub mod trials;
mod trust;
pub mod versions;

use std::collections::BTreeMap;

use collective_api::Right::Deploy;
use collective_api::operation::{Artifact, DeployMode};
use collective_api::revision::{Channel, JobWrite};
use collective_api::{
    BOOT_MONITOR, BOOT_SCRIPT, BootClient, DEPLOYMENT_ID_CHARS, DeploymentState, ErrorCode, InstallerReport, Note,
    Notes, OVERLAYS, OsProfile, Person, Phase, Refusal, StateChange, call, internal, overlay_names,
};
use collective_db::internal_keys::{BOOT_STARTED, DEPLOYMENT, DEPLOYMENT_PROGRESS, TRUSTED_HOST_KEY};
use collective_db::{Put, ReservationRecord, Values};
use collective_nodes::attributes::Source;
use collective_protocols::election::Expressions;
use collective_types::count::count;
use collective_types::name::{MemberName, NodeName};
use collective_types::safeguards::RESERVATION_STOPS_INSTALLER;

use crate::audit_text::AuditTarget;
use crate::deployment::consent::{Consent, WIPE_DISKS};
use crate::deployment::interfaces::{interfaces_of, without_bootable_interface};
use crate::deployment::key_approval::awaits_approval;
use crate::deployment::plans::reports::{FailureReport, host_key, one_line};
use crate::deployment::revisions::Cause;
use crate::deployment::{
    BootData, DeploymentRecord, HOST_KEY, LOCK, PENDING_PROFILE, PROFILE, STATE, candidates_of, has_lock, put,
    put_json, short_hash, value_of,
};
use crate::jobs::reads::find_job;
use crate::jobs::record::StoredJob;
use crate::jobs::withdrawals::Withdrawal;
use crate::lookups::some_of;
use crate::placement::candidates::ElectionSnapshot;
use crate::planner::Planner;
use crate::planner::upgrade::PendingUpgrades;
use crate::plans::PlannedWrite;
use crate::requests::{Audit, Authorize, Write};
use crate::rights::needs::User;
use crate::rights::private_files;

/// How often a node receives the installer of one deployment. The next start ends the deployment as failed.
const STARTS_MAX: usize = 2;
const STATE_DETAIL: &str = "deployment.state_detail";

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
    /// Plans the arming of nodes by a user.
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        let Self { nodes, profile, anyway, dry_run } = self;
        let deployer = planner.deployer()?;
        let nodes = planner.some_machines(nodes)?;
        // A dry run may be that of a job which waits for the nodes.
        if !(*anyway || *dry_run) {
            planner.refuse_held(&nodes)?;
        }

        let (profile, channel) = Channel::split(profile);
        let mut plan = deployer.arm(&nodes, profile, channel, *anyway, *dry_run)?;
        planner.check_versions(&nodes, profile, channel, false)?;
        plan.questions.extend(planner.question_on_older_overlays(&nodes, profile, channel));
        if *dry_run {
            // The preview of that job names the older jobs itself.
            plan.changes.extend(deployer.data.preview_versions(&nodes, profile, channel));
        } else {
            let withdrawal = Withdrawal::by_deployment(deployer.data.is_diskless(profile));
            planner.withdraw_from_jobs(withdrawal, &nodes, &mut plan);
        }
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
    /// Plans what a job stores on its next nodes.
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        let Self { nodes, job, write, .. } = self;
        let nodes = planner.some_nodes(nodes)?;
        let job = find_job(&planner.values, job, planner.roster.version.generation, planner.now)?;
        let deployer = Deployer { job: Some(&job), person: job.definition.limited_by.as_ref(), ..planner.deployer()? };
        match write {
            JobWrite::Arm => deployer.arm_for_job(&job, &nodes),
            JobWrite::Disarm => Ok(deployer.disarm_for_job(&job, &nodes)),
            JobWrite::Reject => Ok(deployer.reject_revisions(&job, &nodes)),
            JobWrite::Promote => Ok(deployer.promote_checked(&nodes)),
        }
    }
}

impl Planner {
    /// Refuses to start the boot of a node that this member is no candidate for.
    fn check_may_serve(&self, node: &NodeName) -> Result<(), Refusal> {
        candidates_with(&self.name, self.election()?, &self.values, node).map(drop)
    }

    /// Refuses the deployment of a job unless all of its nodes can be armed. Returns the notes for the user.
    pub(crate) fn check_arming(
        &self,
        nodes: &[NodeName],
        profile: &str,
        channel: Channel,
        anyway: bool,
    ) -> Result<Notes, Refusal> {
        self.deployer()?.check_arming(nodes, profile, channel, anyway).map(|(_, notes)| notes)
    }

    /// Refuses a deployment whose versions these nodes must not get.
    pub(crate) fn check_versions(
        &self,
        nodes: &[NodeName],
        profile: &str,
        channel: Channel,
        has_canary: bool,
    ) -> Result<(), Refusal> {
        match channel {
            Channel::Released => Ok(()),
            Channel::Newest if has_canary => Ok(()),
            Channel::Newest => self.boot_data().refuse_failed_versions(nodes, profile),
        }
    }

    /// Returns the puts that revert what a job has armed on these nodes.
    pub(crate) fn disarm_nodes(&self, job: &StoredJob, nodes: &[NodeName]) -> Result<Vec<Put>, Refusal> {
        Ok(self.deployer()?.disarm_for_job(job, nodes).puts)
    }

    /// Returns the puts that cancel the armed installations and wipes of these nodes in favor of a newer deployment.
    pub(crate) fn supersede_installers(&self, nodes: &[NodeName]) -> Result<Vec<Put>, Refusal> {
        let mut puts = Vec::new();
        for node in nodes {
            let deployer = self.deployer()?;
            let Some(record) = deployer.data.armed(node) else { continue };
            puts.extend(deployer.unassign_deployment(node, &record));
            // A record of release 0.6 would overrule the hold that the newer job stores.
            let record = DeploymentRecord { has_assignment: true, ..record };
            puts.extend(deployer.end(node, record, Phase::Cancelled, "by a later deployment"));
        }
        Ok(puts)
    }

    pub(crate) fn deployer(&self) -> Result<Deployer<'_>, Refusal> {
        Ok(Deployer {
            data: self.boot_data(),
            me: &self.name,
            by: self.signature(),
            entropy: self.entropy()?,
            person: self.person(),
            job: None,
            is_partitioned_site: self.sites.alone_at.is_some(),
            pending_upgrades: &self.pending_upgrades,
        })
    }

    pub(crate) const fn boot_data(&self) -> BootData<'_> {
        BootData { values: &self.values, generation: self.roster.version.generation, now: self.now }
    }
}

/// Returns the candidates of a node, or a refusal if a member is not one of them.
pub fn candidates_with(
    member: &MemberName,
    election: &ElectionSnapshot,
    values: &Values,
    node: &NodeName,
) -> Result<Vec<MemberName>, Refusal> {
    if !values.node_exists(node) {
        return Err(Refusal::new(ErrorCode::NotFound, format!("node {node} not found"), "collective node list"));
    }
    let candidates = candidates_of(election, values, node, &mut Expressions::default());
    if !candidates.contains(member) {
        let message = format!("{member} is not a candidate manager of {node}");
        return Err(Refusal::new(ErrorCode::Permission, message, format!("collective managers {node} --why")));
    }
    Ok(candidates)
}

/// The inputs of a plan.
pub(crate) struct Deployer<'a> {
    data: BootData<'a>,
    me: &'a MemberName,
    by: String,
    entropy: &'a [u8],
    /// The user, unless that is an administrator.
    person: Option<&'a Person>,
    /// The job whose step is planned.
    job: Option<&'a StoredJob>,
    is_partitioned_site: bool,
    pending_upgrades: &'a PendingUpgrades,
}

impl Audit for call::StartInstallation {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.node).argument(format!("from {}", self.client.address))
    }
}

impl Write for call::StartInstallation {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        let Self { ref node, client, .. } = *self;
        let ticket = &self.ticket.0;
        planner.check_may_serve(node)?;
        let deployer = planner.deployer()?;

        let refuse =
            |why: &str| Refusal::new(ErrorCode::NotFound, format!("cannot start the installer on {node}: {why}"), "");
        let record = deployer.data.armed(node).ok_or_else(|| refuse("no deployment is armed"))?;
        deployer.check_client(node, client).map_err(refuse)?;
        let is_reserved = deployer.reservations_of_others(node, &record.by).any(|found| !record.overrides(&found));
        if RESERVATION_STOPS_INSTALLER.forbids(is_reserved) {
            return Err(refuse("it was reserved after the deployment was armed"));
        }
        let mut progress = deployer.data.progress(node, &record);
        if deployer.data.digest_of(&record.profile) != record.digest {
            return Ok(deployer.fail(node, record, "the profile was changed"));
        }
        // A change of the machine or its disks disarms the node, but it may have been concurrent with the deployment.
        if let Some(why) =
            record.consent.as_ref().and_then(|it| it.why_void(deployer.data.values, node, &record.profile))
        {
            return Ok(deployer.fail(node, record, why));
        }
        if deployer.data.has_job_given_up(node, &record) {
            return Ok(deployer.fail(node, record, "its job was cancelled"));
        }
        // This is probably the reboot after the installation, and a second one would erase it.
        if progress.has_fetched && deployer.data.is_silent_installer(node) {
            let reason = "the installer does not report its result, and the node has booted again";
            return Ok(deployer.presume(node, record, Phase::Unconfirmed, reason));
        }
        if progress.tickets.len() >= STARTS_MAX {
            let reason = format!("the installer started {STARTS_MAX} times and did not finish");
            return Ok(deployer.fail(node, record, &reason));
        }
        progress.tickets.push(short_hash(ticket.as_bytes()));
        progress.member = Some(deployer.me.clone());
        progress.since_ms = deployer.data.now.0;
        progress.note.clear();
        let mut puts = vec![put_json(node, DEPLOYMENT_PROGRESS, &progress)];
        // The new OS will have another host key. That of a pinned node stays until the new one is proven.
        if !deployer.data.needs_proof(node, &record.profile) {
            puts.push(put(node, HOST_KEY, None));
        }
        puts.extend(deployer.state_attributes(node, Phase::Installing, ""));
        let message = format!("{node} started the installer of {} from {}", record.profile, client.address);
        Ok(deployer.announce(plan(puts, message), node, Phase::Installing.word(), ""))
    }
}

impl Audit for call::ExpireDeployment {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.node)
    }
}

impl Write for call::ExpireDeployment {
    /// Stores the end of a state that has missed its deadline, so that it is announced once and no clock can undo it.
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        let node = &self.node;
        let deployer = planner.deployer()?;
        let data = deployer.data;

        let deadline_ms = data.stored_deployment(node).and_then(|it| it.deadline_ms);
        let is_overdue = deadline_ms.is_some_and(|ms| ms <= data.now.0);
        let ended = if is_overdue { data.deployment(node) } else { None };
        Ok(match (ended, data.last_boot(node), data.record(node)) {
            (Some(ended), Some(boot), _) => deployer.move_boot(node, boot, ended.phase(), &ended.detail),
            (Some(ended), None, Some(record)) => deployer.presume(node, record, ended.phase(), &ended.detail),
            _ => plan(Vec::new(), format!("{node} has missed no deadline")),
        })
    }
}

impl Deployer<'_> {
    fn arm(
        &self,
        nodes: &[NodeName],
        name: &str,
        channel: Channel,
        anyway: bool,
        dry_run: bool,
    ) -> Result<PlannedWrite, Refusal> {
        let (profile, notes) = self.check_arming(nodes, name, channel, anyway)?;
        let (digest, version) = (self.data.digest_of(name), profile.version());
        let revisions = self.data.revisions();
        let mut puts = private_files::record_deployment(self.data.values, self.person, nodes, name);
        for node in nodes {
            let mut record = DeploymentRecord {
                profile: name.to_owned(),
                digest: digest.clone(),
                version: Some(version.clone()),
                job: self.job.map(|job| job.name.clone()),
                ..self.blank_record(node)
            };
            if profile.artifact() == Artifact::Diskless {
                record.state = DeploymentState::Done;
                record.former_profile = Some(self.profile_before_waiting(node));
                puts.extend([put(node, PROFILE, Some(name)), put(node, PENDING_PROFILE, None)]);
            } else {
                let known = ReservationRecord::all_of(self.data.values, node);
                record.state = DeploymentState::Waiting;
                record.consent = Some(Consent::new(self.data.values, node, name));
                record.reservations = Some(known.iter().map(|reservation| reservation.since_ms).collect());
                puts.push(put(node, PENDING_PROFILE, Some(name)));
            }
            // Boot records identify their deployment by its time, so the new one needs a different time.
            record.since_ms += u64::from(self.data.deployed_ms(node) == Some(record.since_ms));
            puts.push(put_json(node, DEPLOYMENT, &record));
            // A wipe uses only the first stage of an image.
            if profile.mode() != DeployMode::Wipe
                && let Some(revision) = revisions.to_deploy(node, name, channel, self.job.and_then(StoredJob::versions))
            {
                puts.extend(self.assign(&revisions, node, &revision, Cause::Deployment));
            }
            puts.extend(self.clear(node, BOOT_STARTED));
            puts.extend(self.state_attributes(node, Phase::Waiting, ""));
        }
        let verb = if profile.artifact() == Artifact::Diskless { "run" } else { "install" };
        let will = if dry_run { "would" } else { "will" };
        let what = if profile.mode() == DeployMode::Wipe { "erase disks".to_owned() } else { format!("{verb} {name}") };
        let message = format!("{} {will} {what} at the next network boot", count(nodes.len(), "node"));
        Ok(PlannedWrite { notes, ..plan(puts, message) })
    }

    /// Refuses a deployment unless all of its nodes can be armed. Returns the profile, and the notes for the user.
    fn check_arming(
        &self,
        nodes: &[NodeName],
        name: &str,
        channel: Channel,
        anyway: bool,
    ) -> Result<(OsProfile, Notes), Refusal> {
        let profile = self.data.profile_to_deploy(name, channel)?;
        self.check_overlays(nodes, &profile)?;
        self.check_wipe(nodes, &profile)?;
        self.refuse_undeployable(nodes, anyway)?;

        let notes = Notes::from_iter(profiles::note_on_reports(&profile));
        Ok((profile, notes))
    }

    /// Refuses a wipe of named disks with an image that would erase all of them.
    fn check_wipe(&self, nodes: &[NodeName], profile: &OsProfile) -> Result<(), Refusal> {
        let can_select = profile.templates.get(BOOT_SCRIPT).is_some_and(|script| script.contains("wipedisks"));
        if profile.mode() != DeployMode::Wipe || can_select {
            return Ok(());
        }
        let selective = select(nodes, |node| !value_of(self.data.values, node, WIPE_DISKS).is_empty());
        if selective.is_empty() {
            return Ok(());
        }
        let nodes = some_of(&selective);
        let message = format!("nothing was deployed: this image of release 0.6 would ignore {WIPE_DISKS} of {nodes}");
        Err(Refusal::new(ErrorCode::BadData, message, "import it again: collective os import"))
    }

    /// Refuses to deploy an overlay in place of a profile, or an image to a node whose named overlays do not exist.
    fn check_overlays(&self, nodes: &[NodeName], profile: &OsProfile) -> Result<(), Refusal> {
        if profile.is_overlay() {
            let message = format!("nothing was deployed: {} is an overlay, which no node can boot", profile.name);
            let hint = format!("to add it to an image: collective attrib NODES {OVERLAYS}={}", profile.name);
            return Err(Refusal::new(ErrorCode::Usage, message, hint));
        }
        if profile.is_firmware() {
            let message = format!("nothing was deployed: {} is firmware, which no node can boot", profile.name);
            return Err(Refusal::new(ErrorCode::Usage, message, "collective firmware NODES update FILE"));
        }
        if !profile.is_image() || profile.mode() == DeployMode::Wipe {
            return Ok(());
        }
        let lists: BTreeMap<_, _> =
            nodes.iter().map(|node| (value_of(self.data.values, node, OVERLAYS), node)).collect();
        for (list, node) in lists {
            let is_missing = |name: &&str| !self.data.profile(name).is_some_and(|found| found.is_overlay());
            if let Some(name) = overlay_names(&list).into_iter().find(is_missing) {
                let message = format!("nothing was deployed: {OVERLAYS} of {node} names {name}, which is no overlay");
                let hint = format!("to create it: collective os overlay {name} DIR --create");
                return Err(Refusal::new(ErrorCode::BadData, message, hint));
            }
        }
        Ok(())
    }

    /// Returns the node's own profile, without a diskless one that it has not booted yet.
    fn profile_before_waiting(&self, node: &NodeName) -> String {
        let own = || self.data.values.node_attribute(node, PROFILE).unwrap_or_default().to_owned();
        self.data.unbooted_diskless(node).and_then(|record| record.former_profile).unwrap_or_else(own)
    }

    fn refuse_undeployable(&self, nodes: &[NodeName], anyway: bool) -> Result<(), Refusal> {
        let values = self.data.values;
        let locked = select(nodes, |node| has_lock(values, node, "locked"));
        if !locked.is_empty() {
            let message = format!("nothing was deployed: {LOCK} is locked on {}", some_of(&locked));
            let hint = format!("to unlock: collective attrib NODES {LOCK}=autolock");
            return Err(Refusal { needs_flag: true, ..Refusal::new(ErrorCode::NeedsForce, message, hint) });
        }
        let reserved = select(nodes, |node| !anyway && self.reservations_of_others(node, &self.by).next().is_some());
        if let Some(first) = reserved.first().and_then(|node| self.reservations_of_others(node, &self.by).next()) {
            let (nodes, by, reason) = (some_of(&reserved), first.by, first.reason);
            let message = format!("nothing was deployed: {nodes} is reserved by {by}: {reason}");
            return Err(Refusal::new(ErrorCode::NeedsForce, message, "exclude these nodes, or override with --anyway"));
        }
        let unknown = without_bootable_interface(values, nodes);
        if !unknown.is_empty() {
            let message = format!("nothing was deployed: {} needs a MAC address and an IP address", some_of(&unknown));
            let hint = "collective attrib NODE net.hwaddr=MAC net.ipv4_address=ADDRESS";
            return Err(Refusal::new(ErrorCode::BadData, message, hint));
        }
        Ok(())
    }

    fn reservations_of_others(&self, node: &NodeName, by: &str) -> impl Iterator<Item = ReservationRecord> {
        ReservationRecord::in_force(self.data.values, node, self.data.now).filter(move |found| !found.is_of(by))
    }

    pub(crate) fn cancel(&self, nodes: &[NodeName]) -> PlannedWrite {
        let mut puts = Vec::new();
        let mut cancelled = 0;
        let mut still_diskless = Vec::new();
        let detail = format!("by {}", self.by);
        for node in nodes {
            let old = self.data.record(node);
            if let Some(record) = old.clone().filter(|record| record.state.is_armed()) {
                cancelled += 1;
                puts.extend(self.unassign_deployment(node, &record));
                puts.extend(self.end(node, record, Phase::Cancelled, &detail));
            } else if let Some(record) = self.data.unbooted_diskless(node) {
                cancelled += 1;
                puts.extend(self.unassign_deployment(node, &record));
                puts.push(put(node, PROFILE, record.former_profile.as_deref().filter(|name| !name.is_empty())));
                puts.extend(self.end(node, record, Phase::Cancelled, &detail));
            } else {
                // An unconfirmed `deploy` may still arrive from a partitioned member, and only a write overrules it.
                let blank = self.blank_record(node);
                let record = DeploymentRecord { id: blank.id.clone(), ..old.unwrap_or(blank) };
                puts.extend([put_json(node, DEPLOYMENT, &record), put(node, PENDING_PROFILE, None)]);
                still_diskless.extend(self.data.boots(node, |name| self.data.is_diskless(name)).map(|_| node.clone()));
            }
        }
        let mut plan = plan(puts, format!("{} cancelled", count(cancelled, "deployment")));
        plan.is_precaution = cancelled == 0;
        if !still_diskless.is_empty() {
            let nodes = some_of(&still_diskless);
            plan.notes.push(
                Note::info(format!("{nodes} still boots a diskless profile; to end that"))
                    .with_command(format!("collective attrib NODES {PROFILE}=")),
            );
        }
        plan
    }

    fn check_client(&self, node: &NodeName, client: BootClient) -> Result<(), &'static str> {
        let is_own = interfaces_of(self.data.values, node).iter().any(|interface| interface.is_client(client));
        if is_own { Ok(()) } else { Err("the request did not come from one of the node's network interfaces") }
    }

    pub(crate) fn report_installation(
        &self,
        node: &NodeName,
        ticket: &str,
        report: &InstallerReport,
    ) -> Result<PlannedWrite, Refusal> {
        let record = self.data.record(node).ok_or_else(|| invalid_ticket(node))?;
        let mut progress = self.data.progress(node, &record);
        // A repeated report is written again, because the first one may not have reached a majority.
        let is_repeated = record.presumed.is_none()
            && progress.has_ticket(ticket)
            && self.data.last_boot(node).is_none()
            && matches!(
                (record.state, report),
                (DeploymentState::Done, InstallerReport::Done) | (DeploymentState::Failed, InstallerReport::Failed(_))
            );
        if !is_repeated && self.data.installation_of_ticket(node, ticket).is_none() {
            return Err(invalid_ticket(node));
        }
        let mut puts = Vec::new();
        match report {
            InstallerReport::Done => return Ok(self.finish(node, record, ticket)),
            InstallerReport::Failed(text) => {
                let FailureReport { reason, log } = FailureReport::parse(text);
                return Ok(self.fail(node, DeploymentRecord { log, ..record }, &reason));
            }
            InstallerReport::Fetched(_) if progress.has_reported => {}
            InstallerReport::Fetched(name) => progress.note = one_line(&format!("fetched {name}")),
            InstallerReport::Running => progress.note = report.word().to_owned(),
            InstallerReport::Progress(note) => progress.note = one_line(note),
            InstallerReport::HostKey(text) if awaits_approval(self.data.values, node, &host_key(text)?) => {}
            InstallerReport::HostKey(text) => {
                let key = host_key(text)?;
                if !self.data.needs_proof(node, &record.profile) {
                    puts.push(put(node, HOST_KEY, Some(&key)));
                }
                // An image reports its key from the first boot, where only one is accepted.
                if self.data.profile(&record.profile).is_some_and(|profile| !profile.is_image()) {
                    puts.push(put(node, TRUSTED_HOST_KEY, Some(&key)));
                    puts.extend(self.data.put_pin_exception(node, &key, None));
                }
            }
        }
        let is_fetch = matches!(report, InstallerReport::Fetched(_));
        progress.has_fetched |= is_fetch;
        progress.has_reported |= !is_fetch;
        puts.push(put_json(node, DEPLOYMENT_PROGRESS, &progress));
        let what =
            if matches!(report, InstallerReport::HostKey(_)) { "reported its SSH host key" } else { &progress.note };
        Ok(plan(puts, format!("{node}: {what}")))
    }

    fn finish(&self, node: &NodeName, record: DeploymentRecord, ticket: &str) -> PlannedWrite {
        if DeployMode::from_name(&record.profile) == DeployMode::Wipe {
            return self.finish_wipe(node, record);
        }
        let message = format!("{node} has installed {}", record.profile);
        let mut puts = vec![put(node, PROFILE, Some(&record.profile))];
        if has_lock(self.data.values, node, "autolock") {
            puts.push(put(node, LOCK, Some("locked")));
        }
        let mut phase = Phase::Done;
        if self.data.profile(&record.profile).is_some_and(|profile| profile.is_image()) {
            phase = Phase::Booting;
            puts.extend(self.boot_from_disk(node, &record, ticket));
        }
        puts.extend(self.end_record(node, record, DeploymentState::Done, ""));
        puts.extend(self.state_attributes(node, phase, ""));
        self.announce(plan(puts, message), node, phase.word(), "")
    }

    /// Ends a wipe. The node keeps only a profile that needs no disk.
    fn finish_wipe(&self, node: &NodeName, record: DeploymentRecord) -> PlannedWrite {
        // The last note says which disks were erased, and which were left.
        let summary = self.data.progress(node, &record).note;
        let mut puts = self.end(node, record, Phase::Done, &summary);
        puts.extend([HOST_KEY, TRUSTED_HOST_KEY].into_iter().filter_map(|attribute| self.clear(node, attribute)));
        if !self.data.is_diskless(&value_of(self.data.values, node, PROFILE)) {
            puts.extend(self.clear(node, PROFILE));
        }
        self.announce(plan(puts, format!("{node} has erased its disks")), node, Phase::Done.word(), "")
    }

    fn fail(&self, node: &NodeName, record: DeploymentRecord, reason: &str) -> PlannedWrite {
        let message = format!("{node} failed to install {}: {reason}", record.profile);
        self.announce(plan(self.end(node, record, Phase::Failed, reason), message), node, Phase::Failed.word(), reason)
    }

    /// Ends a deployment without a report, which the node may still send.
    fn presume(&self, node: &NodeName, record: DeploymentRecord, phase: Phase, reason: &str) -> PlannedWrite {
        let record =
            DeploymentRecord { state: phase.state(), since_ms: self.data.now.0, detail: reason.to_owned(), ..record };
        let record = DeploymentRecord { presumed: Some(phase), ..record };
        let mut puts = vec![put_json(node, DEPLOYMENT, &record), put(node, PENDING_PROFILE, None)];
        puts.extend(self.state_attributes(node, phase, reason));
        self.announce(plan(puts, format!("{node}: {reason}")), node, phase.word(), reason)
    }

    fn end(&self, node: &NodeName, record: DeploymentRecord, phase: Phase, detail: &str) -> Vec<Put> {
        let mut puts = self.state_attributes(node, phase, detail);
        puts.extend(self.end_record(node, record, phase.state(), detail));
        puts
    }

    fn end_record(&self, node: &NodeName, record: DeploymentRecord, state: DeploymentState, detail: &str) -> [Put; 2] {
        let record =
            DeploymentRecord { state, since_ms: self.data.now.0, detail: detail.to_owned(), presumed: None, ..record };
        [put_json(node, DEPLOYMENT, &record), put(node, PENDING_PROFILE, None)]
    }

    /// Returns the puts of the attributes that show a phase.
    fn state_attributes(&self, node: &NodeName, phase: Phase, detail: &str) -> Vec<Put> {
        let word = if phase == Phase::Booting { phase.word() } else { phase.state().word() };
        let mut puts = vec![put(node, STATE, Some(word))];
        if phase.state() == DeploymentState::Failed {
            // Braces would make the text an expression.
            puts.push(put(node, STATE_DETAIL, Some(&detail.replace('{', "(").replace('}', ")"))));
        } else {
            puts.extend(self.clear(node, STATE_DETAIL));
        }
        puts
    }

    /// Returns the put that removes a value, if the node has it.
    fn clear(&self, node: &NodeName, attribute: &str) -> Option<Put> {
        self.data.values.node_attribute(node, attribute).map(|_| put(node, attribute, None))
    }

    /// Adds the event for a node's new state to a plan.
    fn announce(&self, mut plan: PlannedWrite, node: &NodeName, state: &str, detail: &str) -> PlannedWrite {
        let before = self.data.stored_deployment(node).map(|found| found.phase().word().to_owned());
        // A boot that follows another one is recorded, but a repeated report is not.
        if before.as_deref() != Some(state) || state == Phase::Booting.word() {
            let (monitor, state, detail) = (BOOT_MONITOR.to_owned(), state.to_owned(), detail.to_owned());
            plan.events.push((node.clone(), StateChange { monitor, state, before, detail }));
        }
        plan
    }

    /// Returns a record with a new ID that arms nothing.
    fn blank_record(&self, node: &NodeName) -> DeploymentRecord {
        DeploymentRecord {
            id: short_hash(&[self.entropy, node.as_str().as_bytes()].concat())[..DEPLOYMENT_ID_CHARS].to_owned(),
            profile: String::new(),
            digest: String::new(),
            generation: self.data.generation,
            by: self.by.clone(),
            state: DeploymentState::Cancelled,
            since_ms: self.data.now.0,
            detail: String::new(),
            reservations: None,
            version: None,
            former_profile: None,
            presumed: None,
            log: String::new(),
            has_assignment: true,
            job: None,
            consent: None,
        }
    }
}

pub fn invalid_ticket(node: &NodeName) -> Refusal {
    let message = format!("the ticket does not belong to the current installation or boot of {node}");
    Refusal::new(ErrorCode::ProofFailed, message, format!("collective deploy {node}"))
}

fn select<'a>(nodes: impl IntoIterator<Item = &'a NodeName>, is_meant: impl Fn(&NodeName) -> bool) -> Vec<NodeName> {
    nodes.into_iter().filter(|node| is_meant(node)).cloned().collect()
}

fn plan(puts: Vec<Put>, message: String) -> PlannedWrite {
    PlannedWrite { puts, message, ..PlannedWrite::default() }
}
