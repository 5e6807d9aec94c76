//! Plans the submission of a job. The orders to it are in `orders.rs`.

pub mod clearance;
pub mod orders;
pub mod quotas;
pub mod validation;

use std::collections::BTreeSet;

use collective_api::Right::Look;
use collective_api::internal::Internal;
use collective_api::operation::{Operation, POWER_ACTION, PowerCommand};
use collective_api::revision::Channel;
use collective_api::{
    ActionDescription, Done, ErrorCode, JobSpec, Note, Notes, Refusal, Request, Response, StoredJobs, Wait, call,
    internal,
};
use collective_db::{Put, WriteOptions};
use collective_types::bmc::REPLACE_SCHEDULED;
use collective_types::count::count;
use collective_types::name::NodeName;

use crate::audit_text::AuditTarget;
use crate::deployment::short_hash;
use crate::jobs::convergence::{can_converge, may_flash};
use crate::jobs::firmware_files::nodes_with_other_file;
use crate::jobs::holds::held_nodes;
use crate::jobs::plans::validation::validate;
use crate::jobs::reads::{find_job, report};
use crate::jobs::record::{Definition, JobName, Progress, StoredJob, Target, Versions, one_line};
use crate::jobs::steps::{Layout, Step, requests_of, requires_life};
use crate::jobs::withdrawals::Withdrawal;
use crate::lookups::{fold, some_of};
use crate::planner::Planner;
use crate::planner::capacity::check_capacity;
use crate::planner::independence::Claims;
use crate::planning::{Audited, Owners, Plan, PreparedWrite, Subject};
use crate::plans::PlannedWrite;
use crate::refusals::refuse_write;
use crate::requests::{Audit, Authorize, NextStep};
use crate::rights::needs::User;
use crate::rights::tokens::creator_of;

const ID_CHARS: usize = 8;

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

impl Planner {
    /// Returns the owner of the job that a request submits or controls, if this snapshot can tell.
    pub(crate) fn owner_of_job_request(&self, request: &Request) -> Option<Result<Owners, Refusal>> {
        match request {
            Request::SubmitJob(call::SubmitJob { job, .. })
            | Request::Internal(Internal::SubmitDescribedJob(internal::SubmitDescribedJob { job, .. })) => {
                Some(self.owner_of_new_job(&self.some_machines(&job.nodes).ok()?))
            }
            Request::ControlJob(call::ControlJob { job, .. })
            | Request::AbortJob(call::AbortJob { job })
            | Request::RetryJobNodes(call::RetryJobNodes { job, .. }) => {
                let job = find_job(&self.values, job, self.roster.version.generation, self.now).ok()?;
                Some(self.owner_of_job(job.name.site()))
            }
            _ => None,
        }
    }

    /// Returns the site of a job's nodes if all of them have the same, and otherwise the collective.
    fn owner_of_new_job(&self, nodes: &[NodeName]) -> Result<Owners, Refusal> {
        let sites: BTreeSet<_> = nodes.iter().map(|node| self.site_of(node).map(|site| &site.name)).collect();
        let site = if sites.len() == 1 { sites.into_iter().flatten().next() } else { None };
        if site.is_some() || self.sites.alone_at.is_some() {
            self.owners_of(nodes.iter().cloned())?;
        }
        Ok(Owners::only(site))
    }

    pub(crate) fn plan_submission(
        &self,
        request: &Request,
        spec: &JobSpec,
        key: Option<&str>,
        actions: &[ActionDescription],
    ) -> Result<Plan, Refusal> {
        // This comes first, because the other steps copy the arguments while other submissions wait for the lock.
        self.check_job_size(spec.node_arguments.values().flatten().map(String::len).sum())?;
        validate(spec, key)?;
        let (owner, generation) = (self.user(), self.roster.version.generation);
        let digest = short_hash(&serde_json::to_vec(spec).unwrap_or_default());
        // With a key, a repeated request writes the same job even if the first write is still on its way.
        // Without a user, the owner is this member's name, which differs if the request is repeated on another member.
        let user = self.requester.as_ref().map_or("", |by| by.user.as_str());
        let seed = match key {
            Some(key) => format!("{user}\n{key}").into_bytes(),
            None => self.entropy()?.to_vec(),
        };
        let id = &short_hash(&seed)[..ID_CHARS];
        if (key.is_some() || !request.is_dry_run())
            && let Ok(job) = find_job(&self.values, id, generation, self.now)
        {
            if job.definition.digest != digest {
                let message = format!("the idempotency key belongs to another job, {id}");
                return Err(Refusal::new(ErrorCode::Exists, message, "use a new key for each job"));
            }
            if request.is_dry_run() {
                let message = format!("job {id} has this idempotency key already");
                let done = Done { message, changed: Some(false), dry_run: true, ..Done::default() };
                return Ok(Plan::Reply(Response::Done(done)));
            }
            return Ok(Plan::Reply(response(&job)));
        }
        let mut spec = spec.clone().with_defaults();
        let channel = take_channel(&mut spec);
        let nodes = self.some_machines(&spec.nodes)?;
        if nodes.len() == 1 && matches!(Operation::from_job(&spec), Operation::ConfigureBmc { .. }) {
            // No other node waits for this one, so its failure leaves no rollout to resume.
            (spec.canary, spec.max_failures) = (None, None);
        }
        let spec = &spec;
        if spec.named_at.is_some() && self.values.named_at(&nodes).map(|time| time.0) > spec.named_at {
            let message = "nothing was done: a selected name now belongs to another node";
            return Err(Refusal::new(ErrorCode::ConditionFailed, message, "collective log --since 1h"));
        }
        let mut owners = self.owner_of_new_job(&nodes)?;
        if self.lacks_locks_of(&owners) {
            return Ok(Plan::Queue(owners, Subject::Request(request.clone())));
        }
        let site = owners.sites.first();
        self.check_actions(spec, actions, &nodes)?;
        let mut notes = Notes::new();
        let mut questions = Vec::new();
        let mut stored_spec = stored_form(spec);
        if let Some(deployment) = &mut stored_spec.deploy {
            deployment.persistent = self.boot_data().is_diskless(&deployment.profile);
            // Nothing is deployed if any node would be refused.
            if !waits_for_other_jobs(spec) && !spec.anyway {
                self.refuse_held(&nodes)?;
            }
            // The reset would be refused, but only after the nodes were armed.
            self.refuse_shared_bmcs(&nodes)?;
            notes = self.check_arming(&nodes, &deployment.profile, channel, spec.anyway)?;
            self.check_versions(&nodes, &deployment.profile, channel, spec.canary.is_some())?;
            let question = self.question_on_older_overlays(&nodes, &deployment.profile, channel);
            questions = self.confirmed(request).settle(question)?;
        }
        let mut layout = self.layout_of(spec, actions, nodes.len());
        if spec.is_firmware_update() && spec.is_reboot() && !layout.converges {
            let message =
                "nothing was done: a firmware update with a reboot needs the built-in action firmware-install";
            let hint = "omit --reboot, and reboot the nodes afterwards";
            return Err(Refusal::new(ErrorCode::VersionMismatch, message, hint));
        }
        // Nothing can be stored on the nodes of a partitioned site. They fail at their turn.
        let reachable: Vec<_> = nodes.iter().filter(|node| !self.is_unreachable(node)).cloned().collect();
        let mut withdrawals = PlannedWrite::default();
        if let Some(withdrawal) = Withdrawal::caused_by(&stored_spec) {
            self.withdraw_from_jobs(withdrawal, &reachable, &mut withdrawals);
        }
        let disarmed = self.disarm_older_installers(spec, &reachable, &mut withdrawals)?;
        let versions = self.versions_of(spec, layout, &nodes, channel);
        layout.promotes = spec.check.is_some() && self.has_staged_part(&versions);
        let targets = self.targets_of(spec, layout, &nodes);
        let mut definition = Definition {
            spec: stored_spec,
            digest,
            token_creator: creator_of(&self.values, &owner),
            has_key: key.is_some(),
            owner,
            limited_by: self.person().cloned(),
            origin: self.me,
            submitted_ms: self.now.0,
            logical_time: self.values.latest().max(self.time).0,
            generation,
            nodes: 0,
            pieces: 0,
            layout,
            repeatable: actions.iter().filter(|it| it.is_repeatable).map(|it| it.call.action.clone()).collect(),
            versions: Some(versions),
        };
        let name = JobName::new(id, site);
        let new = name.put_new(&mut definition, &targets);
        let job = StoredJob::new(name, definition);
        let holds = self.boot_data().plan_holds(&job, &reachable, &disarmed, self.sites.alone_at.is_some());
        if request.is_dry_run() {
            notes.extend(withdrawals.notes.into_iter().chain(holds.warning));
            let preview = self.preview_job(&job.definition, &nodes, channel, notes);
            return Ok(Plan::Reply(Response::Done(Done { questions, ..preview })));
        }
        owners.collective |= !holds.version_puts.is_empty();
        if self.lacks_locks_of(&owners) {
            return Ok(Plan::Queue(owners, Subject::Request(request.clone())));
        }

        let mut puts = self.make_room(&job.definition, &new, site)?;
        puts.extend(withdrawals.puts);
        puts.extend(self.boot_data().put_consents(&job, &reachable));
        puts.extend(holds.puts);
        puts.extend(holds.version_puts);
        puts.extend(new);
        check_capacity(&self.values, &puts)?;
        let message = format!("job {id} started: {}", count(nodes.len(), "node"));
        self.write_job(puts, nodes, message, &job)
    }

    fn preview_job(&self, job: &Definition, nodes: &[NodeName], channel: Channel, mut notes: Notes) -> Done {
        let message = format!("a job would start: {}", count(nodes.len(), "node"));
        notes.extend(self.notes_on_job(&job.spec, job.layout, nodes));
        let steps: Vec<_> = job.steps().iter().map(Step::label).collect();
        let mut changes = vec![message.clone(), format!("{}: {}", fold(nodes), steps.join(", "))];
        if let Some(deployment) = &job.spec.deploy {
            let versions = self.boot_data().preview_versions(nodes, &deployment.profile, channel);
            notes.extend(versions.iter().map(|line| Note::info(line).about(collective_api::Subject::Version)));
            changes.extend(versions);
        }
        Done { changes, changed: Some(true), message, notes, dry_run: true, ..Done::default() }
    }

    fn versions_of(&self, spec: &JobSpec, layout: Layout, nodes: &[NodeName], channel: Channel) -> Versions {
        let data = self.boot_data();
        if spec.deploy.is_some() || layout.assigns_overlays {
            data.versions_of_job(spec, nodes, channel)
        } else {
            data.present_versions(spec, &Versions::default())
        }
    }

    fn has_staged_part(&self, versions: &Versions) -> bool {
        let data = self.boot_data();
        versions.parts.iter().any(|(name, version)| data.releases(name).is_some_and(|it| it.is_ahead(version)))
    }

    fn targets_of(&self, spec: &JobSpec, layout: Layout, nodes: &[NodeName]) -> Vec<Target> {
        let with_other_file = nodes_with_other_file(&self.values, self.roster.version.generation, spec);
        let mut targets = Vec::new();
        for node in nodes {
            let id = self.values.node_id(node);
            let arguments = if layout.converges && with_other_file.contains(id) {
                Some(vec![REPLACE_SCHEDULED.to_owned()])
            } else {
                spec.node_arguments.get(node).cloned()
            };
            targets.push(Target(id.clone(), arguments));
        }
        targets
    }

    fn layout_of(&self, spec: &JobSpec, actions: &[ActionDescription], nodes: usize) -> Layout {
        let has_built_in_power = actions.iter().any(|it| it.call.action == POWER_ACTION && it.is_built_in);
        let awaits_boot = spec.is_rollout() || spec.is_reboot();
        let splits_cycle = has_built_in_power && (awaits_boot || spec.is_paced());
        let assigns_overlays = Operation::from_job(spec) == Operation::Sync && spec.is_rollout();
        // A custom action may need no Redfish.
        let converges =
            can_converge(spec) && actions.iter().any(|it| Some(&it.call) == spec.run.as_ref() && it.is_built_in);
        // A member of the previous release would not know the further step.
        let awaits_power_on = Operation::from_job(spec) == Operation::Power(PowerCommand::On)
            && requires_life(spec, nodes)
            && self.pending_upgrades.is_empty();
        Layout {
            awaits_boot,
            splits_cycle,
            has_built_in_power,
            assigns_overlays,
            converges,
            promotes: false,
            awaits_power_on,
        }
    }

    fn write_job(
        &self,
        puts: Vec<Put>,
        nodes: Vec<NodeName>,
        message: String,
        job: &StoredJob,
    ) -> Result<Plan, Refusal> {
        // Deleted jobs leave no tombstones. Any of their values that arrive late simply expire again.
        let options = WriteOptions { time: self.time, ..WriteOptions::default() };
        Ok(Plan::Write(PreparedWrite {
            batches: self.values.cut(puts, options).map_err(|error| refuse_write(&error))?,
            wait: Wait::Majority,
            response: Done { message, ..Done::default() },
            output: Some(Box::new(response(job))),
            audited: Some(Audited { nodes, groups: Vec::new(), undo: None }),
            claims: Claims::Everything,
            works_at_site: true,
            awaited_sites: BTreeSet::new(),
            shortfall: None,
            events: Vec::new(),
        }))
    }

    /// Extends a plan, so that no older job undoes it on these nodes, even on a retry.
    pub(crate) fn withdraw_from_jobs(&self, withdrawal: Withdrawal, nodes: &[NodeName], plan: &mut PlannedWrite) {
        let withdrawn = withdrawal.apply(&self.values, self.roster.version.generation, nodes);
        plan.puts.extend(withdrawn.puts);
        for (job, lost) in withdrawn.jobs {
            plan.is_precaution = false;
            plan.notes.push(match withdrawal {
                Withdrawal::Cancellation => {
                    Note::info(format!("job {job} no longer deploys {}", count(lost.len(), "node")))
                }
                _ => Note::warning(format!("this withdraws {} from the older job {job}", some_of(&lost))),
            });
        }
    }

    /// Extends the submission of a deployment, so that no older installation or wipe erases a node that reboots before
    /// its turn. Returns the nodes that are disarmed.
    fn disarm_older_installers(
        &self,
        spec: &JobSpec,
        nodes: &[NodeName],
        plan: &mut PlannedWrite,
    ) -> Result<Vec<NodeName>, Refusal> {
        if spec.deploy.is_none() {
            return Ok(Vec::new());
        }
        let data = self.boot_data();
        let held = held_nodes(&self.values, data.generation, None);
        let mut armed = Vec::new();
        for node in nodes {
            // An installer that has started may as well finish, and so does a node that another job has in progress.
            let is_waiting = data.armed(node).is_some_and(|record| data.progress(node, &record).tickets.is_empty());
            if is_waiting && !held.contains_key(self.values.node_id(node)) {
                armed.push(node.clone());
            }
        }
        if !armed.is_empty() {
            plan.puts.extend(self.supersede_installers(&armed)?);
            let nodes = some_of(&armed);
            plan.notes.push(Note::warning(format!("this cancels the armed installation or wipe of {nodes}")));
        }
        Ok(armed)
    }

    /// Refuses to remove nodes that a job is rebooting or updating. A removal ends the action, and nobody could finish
    /// its work.
    pub(crate) fn refuse_rebooting(&self, nodes: &[NodeName]) -> Result<(), Refusal> {
        let generation = self.roster.version.generation;
        let jobs = JobName::all(&self.values).filter_map(|name| StoredJob::read(&self.values, name, generation));
        for job in jobs.filter(|job| job.status.counts.running > 0) {
            let steps = job.definition.steps();
            for (id, progress) in job.nodes(&self.values) {
                if let Progress::Running(running) = progress
                    && steps.get(running.step).is_some_and(|step| {
                        step.may_leave_off() || step.completes_reboot() || may_flash(&steps, running.step)
                    })
                    && let Some(node) = self.values.node_name(&id).filter(|node| nodes.contains(node))
                {
                    let verb = if may_flash(&steps, running.step) { "updating" } else { "rebooting" };
                    let message = format!("nothing was removed: job {} is {verb} {node}", job.name.id());
                    let hint = format!("try again in a moment; to follow it: collective jobs watch {}", job.name.id());
                    return Err(Refusal::new(ErrorCode::TryAgain, message, hint));
                }
            }
        }
        Ok(())
    }

    fn user(&self) -> String {
        self.requester.as_ref().map_or_else(|| self.name.to_string(), |by| by.user.clone())
    }
}

fn response(job: &StoredJob) -> Response {
    Response::Jobs(StoredJobs { jobs: vec![report(job)], ..StoredJobs::default() })
}

/// Removes the channel from the name of the profile that a job deploys, and returns it.
fn take_channel(spec: &mut JobSpec) -> Channel {
    let Some(deployment) = &mut spec.deploy else { return Channel::Newest };
    let (name, channel) = Channel::split(&deployment.profile);
    deployment.profile.truncate(name.len());
    channel
}

/// Returns a spec without the parts that grow with the number of nodes, or that concern only its submission.
fn stored_form(spec: &JobSpec) -> JobSpec {
    JobSpec {
        nodes: one_line(&spec.nodes),
        named_at: None,
        node_arguments: Default::default(),
        yes: false,
        ..spec.clone()
    }
}

/// Returns whether a job waits for nodes that another one has in progress. A single command is refused there instead.
fn waits_for_other_jobs(spec: &JobSpec) -> bool {
    spec.is_paced() || spec.is_rollout()
}

/// Checks the right for each step of a job.
fn may_submit(user: &User<'_>, job: &JobSpec) -> Result<(), Refusal> {
    user.somewhere(Look, "submit jobs")?;
    requests_of(job, &job.nodes).iter().try_for_each(|step| user.may_send(step))
}
