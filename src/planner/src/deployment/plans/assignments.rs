//! Plans what jobs write to their nodes: consents at the submission, and assignments at each node's turn.

use std::collections::{BTreeMap, BTreeSet};

use collective_api::operation::{Artifact, DeployMode};
use collective_api::revision::{Channel, Revision};
use collective_api::{ErrorCode, JobSpec, Note, Notes, Question, Refusal, Topic, call, stored_name};
use collective_db::Put;
use collective_db::internal_keys::{ASSIGNED_REVISION, ERASE_CONSENT, LAST_BOOT};
use collective_nodes::attributes::Source;
use collective_types::count::count;
use collective_types::name::NodeName;
use collective_types::safeguards::JOB_KEEPS_VERSION;

use crate::audit_text::AuditTarget;
use crate::deployment::consent::{Consent, JobConsent};
use crate::deployment::evidence::Observed;
use crate::deployment::plans::{Deployer, plan};
use crate::deployment::revisions::{Assignment, Cause, Revisions};
use crate::deployment::{BootData, DeploymentRecord, PROFILE, put, put_json, value_of};
use crate::jobs::record::{JobName, Progress, StoredJob, Versions};
use crate::lookups::some_of;
use crate::planner::Planner;
use crate::plans::PlannedWrite;
use crate::requests::{Audit, Write};

impl BootData<'_> {
    /// Returns what a new deployment or rollout of a sync rolls out. `may_unpin` is false while a member that might
    /// drive the job would pin everything.
    pub(crate) fn versions_of_job(self, spec: &JobSpec, nodes: &[NodeName], channel: Channel) -> Versions {
        let revisions = self.revisions();
        let mut versions = Versions { channel, ..Versions::default() };
        for name in self.parts_of_job(spec, nodes) {
            let Some(releases) = revisions.releases(&name) else { continue };
            let version = releases.version_for(channel);
            // What is in service is not what the job tests, so its daily changes must neither pause the job nor wait
            // for it. But a deployment must keep its waiting nodes from booting its system.
            let is_deployed = spec.deploy.is_some() && !releases.profile.is_overlay();
            let is_released = *version == releases.default;
            if !is_deployed && is_released && self.runs_on_healthy_node(&name, |it| it == version) {
                versions.unpinned.insert(name);
            } else {
                versions.parts.insert(name, version.clone());
            }
        }
        if spec.deploy.is_none() {
            versions.changes = revisions.changes_of_sync(nodes, &versions);
        }
        self.present_versions(spec, &versions)
    }

    /// Returns the names of the profiles and overlays that a deployment or a sync gives to these nodes.
    fn parts_of_job(self, spec: &JobSpec, nodes: &[NodeName]) -> BTreeSet<String> {
        let revisions = self.revisions();
        let mut names = BTreeSet::new();
        for node in nodes {
            let profile = match &spec.deploy {
                Some(deployment) => deployment.profile.clone(),
                None => value_of(self.values, node, PROFILE),
            };
            let Some(revision) = revisions.newest(node, &profile) else { continue };
            names.insert(revision.profile);
            if DeployMode::from_name(&profile) != DeployMode::Wipe {
                names.extend(revision.overlays.into_keys());
            }
        }
        names
    }

    /// Returns the puts that store the consent to erase each node of a new job; none unless it installs or wipes.
    pub(crate) fn put_consents(self, job: &StoredJob, nodes: &[NodeName]) -> Vec<Put> {
        let Some(deployment) = job.definition.spec.deploy.as_ref().filter(|it| !it.persistent) else {
            return Vec::new();
        };
        let mut puts = Vec::new();
        for node in nodes {
            let consent = Consent::new(self.values, node, &deployment.profile);
            puts.push(put_json(node, ERASE_CONSENT, &JobConsent { job: job.name.clone(), consent }));
        }
        puts
    }

    /// Returns why a job may no longer erase the disks of a node.
    pub(crate) fn why_consent_ended(self, job: &JobName, spec: &JobSpec, node: &NodeName) -> Option<&'static str> {
        let profile = &spec.deploy.as_ref()?.profile;
        let stored: JobConsent = serde_json::from_str(self.values.node_attribute(node, ERASE_CONSENT)?).ok()?;
        if stored.job != *job {
            return None;
        }
        stored.consent.why_void(self.values, node, profile)
    }

    /// Returns whether the job that has armed a node was cancelled without completing it.
    pub(super) fn has_job_given_up(self, node: &NodeName, record: &DeploymentRecord) -> bool {
        let job = record.job.clone().and_then(|name| StoredJob::read(self.values, name, self.generation));
        let Some(job) = job.filter(StoredJob::is_cancelled) else { return false };
        let own_id = self.values.node_id(node);
        job.nodes(self.values)
            .any(|(id, progress)| id == *own_id && !matches!(progress, Progress::Running(_) | Progress::Done))
    }
}

impl Deployer<'_> {
    /// Returns the puts that assign a revision to a node, in a way that a cancellation can revert.
    pub(super) fn assign(
        &self,
        revisions: &Revisions<'_>,
        node: &NodeName,
        revision: &Revision,
        cause: Cause,
    ) -> Vec<Put> {
        let mut assignment = revisions.pin(node, revision, cause, self.job);
        let is_pending = |old: &Assignment| match old.cause {
            Cause::Deployment => self.data.unbooted_diskless(node).is_some() || self.data.armed(node).is_some(),
            Cause::Sync => old.job == assignment.job && !has_sync_arrived(revisions, node, old),
            Cause::Hold => false,
        };
        let former = match self.data.assignment(node) {
            Some(old) if is_pending(&old) => old.former,
            // Until the node boots, syncs need the assignment from before its deployment.
            Some(old) if old.awaits_boot && self.data.is_deployment_pending(node) => {
                Some(Box::new(Assignment { former: old.clone().before_deployment(), ..old }))
            }
            old => old.map(|old| Box::new(Assignment { former: None, awaits_boot: false, ..old })),
        };
        assignment.former = former;
        let mut puts = vec![put_json(node, ASSIGNED_REVISION, &assignment)];
        let mut retried = vec![revision.clone()];
        // The sync would otherwise inherit the failed check that the job is about to repeat.
        if cause == Cause::Sync
            && let Some(running) = self.data.stored_boot(node).map(|boot| boot.running_revision())
            && revisions.inherits_rejection(node, &running, revision)
        {
            retried.push(running);
        }
        puts.extend(self.data.forget_rejections(node, &retried));
        puts
    }

    /// Returns the put that brings back the assignment before a deployment or sync that has not taken effect.
    fn unassign(&self, node: &NodeName) -> Option<Put> {
        let assignment = self.data.assignment(node)?;
        Some(match assignment.into_former() {
            Some(former) => put_json(node, ASSIGNED_REVISION, &former),
            None => put(node, ASSIGNED_REVISION, None),
        })
    }

    /// Like [`Self::unassign`], for a deployment that is cancelled.
    pub(super) fn unassign_deployment(&self, node: &NodeName, record: &DeploymentRecord) -> Option<Put> {
        if DeployMode::from_name(&record.profile) == DeployMode::Wipe { None } else { self.unassign(node) }
    }

    /// Arms the nodes whose turn has come in a job, or assigns them the overlays that it syncs.
    pub(super) fn arm_for_job(&self, job: &StoredJob, nodes: &[NodeName]) -> Result<PlannedWrite, Refusal> {
        let spec = &job.definition.spec;
        // The driver has checked both, but without the write lock. It checks again after this refusal.
        let outdated = |message: String| Refusal::new(ErrorCode::ConditionFailed, message, "");
        if let Some(own) = job.versions()
            && let Some(replacement) = own.replacement(&self.data.present_versions(spec, own), spec)
            && JOB_KEEPS_VERSION.forbids(replacement.is_operation)
        {
            return Err(outdated(format!("{} was replaced", replacement.what)));
        }
        if let Some(why) = nodes.iter().find_map(|node| self.data.why_consent_ended(&job.name, spec, node)) {
            return Err(outdated(why.to_owned()));
        }
        if let Some(deployment) = &spec.deploy {
            let mut plan = self.arm(nodes, &deployment.profile, job.channel(), spec.anyway, false)?;
            if spec.is_rollout() {
                plan.puts.extend(self.discard_first_boots(job, &deployment.profile, nodes));
            }
            return Ok(plan);
        }
        let revisions = self.data.revisions();
        let mut puts = Vec::new();
        for node in nodes {
            let Some(revision) = revisions.for_sync_rollout(node, job.versions()) else { continue };
            self.refuse_broken_revision(job, node, &revision)?;
            puts.extend(self.assign(&revisions, node, &revision, Cause::Sync));
        }
        Ok(plan(puts, format!("the newest overlays are assigned to {}", count(nodes.len(), "node"))))
    }

    /// Reverts what a job has armed or assigned, unless it has taken effect. Newer orders are not affected.
    pub(super) fn disarm_for_job(&self, job: &StoredJob, nodes: &[NodeName]) -> PlannedWrite {
        let Some(deployment) = &job.definition.spec.deploy else {
            let revisions = self.data.revisions();
            let mut puts = Vec::new();
            for node in nodes {
                let Some(assignment) = self.data.assignment(node) else { continue };
                let is_own = assignment.cause == Cause::Sync && assignment.job.as_ref() == Some(&job.name);
                if is_own && !has_sync_arrived(&revisions, node, &assignment) {
                    puts.extend(self.unassign(node));
                }
            }
            return plan(puts, "the former overlays are assigned again".to_owned());
        };
        let mut selected = Vec::new();
        for node in nodes {
            let pending = self.data.armed(node).or_else(|| self.data.unbooted_diskless(node));
            let must_stay = pending.is_some_and(|record| {
                // Release 0.6 did not record the job.
                let is_own = record.job.as_ref() == Some(&job.name)
                    || (!record.has_assignment && record.profile == deployment.profile);
                // An installer that is running has erased the disk already, and may as well finish.
                !is_own || !self.data.progress(node, &record).tickets.is_empty()
            });
            if !must_stay {
                selected.push(node.clone());
            }
        }
        let mut plan = self.cancel(&selected);
        plan.puts.extend(self.record_hung_boots(job, nodes));
        plan
    }
}

impl Audit for call::RecordSync {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.node).argument(&self.revision)
    }
}

impl Write for call::RecordSync {
    /// Records that a running node has received the overlays of a revision.
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        let Self { node, revision: text, omitted } = self;
        let deployer = planner.deployer()?;

        let is_stored =
            |it: &Revision| it.parts().all(|(name, version)| deployer.data.profile_version(name, version).is_some());
        let sent = Revision::parse(text).filter(is_stored);
        let Some((mut synced, mut boot)) = sent.zip(deployer.data.stored_boot(node)) else {
            let message = format!("cannot record a sync of {node}: it has not booted, or the revision is not stored");
            return Err(Refusal::new(ErrorCode::NotFound, message, format!("collective deploy {node} --revisions")));
        };
        let is_image = deployer.data.profile(&synced.profile).is_some_and(|it| it.artifact() == Artifact::Diskless);
        if !is_image || stored_name(&boot.profile) != synced.profile {
            let message = format!("cannot record a sync of {node}: it runs {}", boot.profile);
            return Err(Refusal::new(ErrorCode::ConditionFailed, message, format!("collective deploy {node}")));
        }
        // A sync replaces the overlay, and never the system.
        let parts: Vec<_> = boot.version.split('.').take(1).chain(synced.version.split('.').skip(1)).collect();
        synced.version = parts.join(".");
        let omitted = crate::deployment::plans::reports::name_list(omitted);

        let revisions = deployer.data.revisions();
        let mut puts = Vec::from_iter(revisions.put_boot_result(node, &boot));
        let inherits_rejection = revisions.inherits_rejection(node, &boot.running_revision(), &synced);
        if inherits_rejection {
            puts.push(deployer.data.put_rejection(node, &boot, &synced));
        }
        boot.observed = Some(Observed { synced: Some(synced.clone()), omitted, ..boot.observed() });
        puts.push(put_json(node, LAST_BOOT, &boot));
        let mut plan = plan(puts, format!("{node} runs {synced}"));
        if deployer.data.is_good(node, &boot) && !inherits_rejection {
            deployer.promote(&revisions, node, &synced, &mut plan);
        }
        Ok(plan)
    }
}

/// Returns whether the assignment of a sync has taken effect, so that a return to the one before it would bring an
/// older overlay back.
fn has_sync_arrived(revisions: &Revisions<'_>, node: &NodeName, sync: &Assignment) -> bool {
    let former = sync.clone().into_former();
    let before = revisions.assigned_by(former.as_deref(), node, &value_of(revisions.data.values, node, PROFILE));
    before.is_some_and(|before| !revisions.older_overlays(node, &before).is_empty())
}

impl Planner {
    /// Returns the question about the staged overlays that a deployment would take from nodes that run them.
    pub(crate) fn question_on_older_overlays(
        &self,
        nodes: &[NodeName],
        profile: &str,
        channel: Channel,
    ) -> Option<Question> {
        if channel != Channel::Released || DeployMode::from_name(profile) == DeployMode::Wipe {
            return None;
        }
        let warnings = warn_about_staged_overlays(&self.boot_data().revisions(), nodes, profile);
        Question::about_warnings(Topic::OlderOverlay, &warnings)
    }
}

/// Returns a warning for each staged overlay that a deployment of the released versions takes from nodes that run it.
fn warn_about_staged_overlays(revisions: &Revisions<'_>, nodes: &[NodeName], profile: &str) -> Notes {
    let mut losing: BTreeMap<String, Vec<NodeName>> = BTreeMap::new();
    for node in nodes {
        let Some(released) = revisions.to_deploy(node, profile, Channel::Released, None) else { continue };
        for name in revisions.older_overlays(node, &released) {
            losing.entry(name.clone()).or_default().push(node.clone());
        }
    }

    let mut warnings = Notes::new();
    for (name, nodes) in losing {
        warnings.push(Note::warning(format!(
            "this returns {} from the staged overlay of {name} to the released one, including any secret that \
                 was replaced since",
            some_of(&nodes)
        )));
    }
    warnings
}
