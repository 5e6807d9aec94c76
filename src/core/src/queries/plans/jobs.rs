//! Plans the submission of a job and the orders to it, and checks the rights of its owner.

use std::collections::{BTreeMap, BTreeSet};

use collective_api::{
    Done, ErrorCode, JobOrder, JobSpec, JobState, Refusal, Request, Response, StoredJobs, TOKEN_USER_PREFIX, Wait,
};
use collective_db::{Entity, Put, WriteOptions};
use collective_types::count::count;
use collective_types::name::{NodeName, SiteName};

use crate::data::writes::refuse_write;
use crate::jobs::record::{CANCELLED_JOBS, Definition, JobName, Order, Progress, StoredJob, Target, one_line};
use crate::jobs::steps::{Step, requests_of, steps_of};
use crate::planning::{Audited, Owners, Plan, PreparedWrite, Subject};
use crate::queries::boot::short_hash;
use crate::queries::capacity::check_capacity;
use crate::queries::independence::Claims;
use crate::queries::lookups::jobs::{find_job, is_expired, report};
use crate::queries::lookups::{fold, unserved};
use crate::queries::planner::Planner;
use crate::queries::plans::PlannedWrite;
use crate::queries::rights::needs::check_rights;
use crate::queries::rights::tokens;

const ID_CHARS: usize = 8;
const KEY_BYTES_MAX: usize = 255;
/// The maximum size of a job's actions with their arguments, as JSON.
const SPEC_BYTES_MAX: usize = 48 << 10;
/// The longest pause or timeout: a week.
const DURATION_MS_MAX: u64 = 7 * 86_400_000;
/// How many running and paused jobs one user may have, and all users together.
const UNFINISHED_MAX: (usize, usize) = (200, 1_000);
/// How many finished jobs are kept for the collective, and for each site.
const FINISHED_MAX: usize = 200;

impl Planner {
    /// Plans a request that writes the values of a job. Those belong to no node, so it needs no review.
    pub(crate) fn plan_job_request(&self, request: Request) -> Result<Plan, Refusal> {
        match &request {
            Request::SubmitJob { job, idempotency_key } => {
                self.plan_submission(&request, job, idempotency_key.as_deref())
            }
            Request::ControlJob { job, order } => self.plan_order(&request, job, *order),
            _ => Err(unserved()),
        }
    }

    /// Returns the owner of the job that a request submits or controls, if this snapshot can tell.
    pub(super) fn owner_of_job_request(&self, request: &Request) -> Option<Result<Owners, Refusal>> {
        match request {
            Request::SubmitJob { job, .. } => Some(self.owner_of_new_job(&self.some_machines(&job.nodes).ok()?)),
            Request::ControlJob { job, .. } => {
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

    fn plan_submission(&self, request: &Request, spec: &JobSpec, key: Option<&str>) -> Result<Plan, Refusal> {
        validate(spec, key).map_err(|why| Refusal::new(ErrorCode::Usage, why, "collective help jobs"))?;
        let (owner, generation) = (self.user(), self.roster.version.generation);
        let digest = short_hash(&serde_json::to_vec(spec).unwrap_or_default());
        // With a key, a repeated request writes the same job even if the first write is still on its way.
        // Without a user, the owner is this member's name, which differs if the request is repeated on another member.
        let user = self.requester.as_ref().map_or("", |by| by.user.as_str());
        let seed = match key {
            Some(key) => format!("{user}\n{key}").into_bytes(),
            None => self.extras.as_ref().ok_or_else(unserved)?.1.to_vec(),
        };
        let id = &short_hash(&seed)[..ID_CHARS];
        if let Ok(job) = find_job(&self.values, id, generation, self.now) {
            if job.definition.digest != digest {
                let message = format!("the idempotency key belongs to another job, {id}");
                return Err(Refusal::new(ErrorCode::Exists, message, "use a new key for each job"));
            }
            return Ok(Plan::Reply(response(&job)));
        }
        let nodes = self.some_machines(&spec.nodes)?;
        if spec.named_at.is_some() && self.values.named_at(&nodes).map(|time| time.0) > spec.named_at {
            let message = "nothing was done: a selected name now belongs to another node";
            return Err(Refusal::new(ErrorCode::ConditionFailed, message, "collective log --since 1h"));
        }
        let owners = self.owner_of_new_job(&nodes)?;
        if self.lacks_locks_of(&owners) {
            return Ok(Plan::Queue(owners, Subject::Request(request.clone())));
        }
        let site = owners.sites.first();
        let mut stored_spec = stored_form(spec);
        if let Some(deployment) = &mut stored_spec.deploy {
            deployment.persistent = self.boot_data().is_diskless(&deployment.profile);
            // Nothing is deployed if any node would be refused.
            let (nodes, profile) = (spec.nodes.clone(), deployment.profile.clone());
            self.plan_deployment(&Request::Deploy { nodes, profile, anyway: spec.anyway, dry_run: true })?;
        }
        let mut puts = self.make_room(&owner, site)?;
        let target = |node| Target(self.values.node_id(node).clone(), spec.node_arguments.get(node).cloned());
        let targets: Vec<_> = nodes.iter().map(target).collect();
        let mut definition = Definition {
            spec: stored_spec,
            digest,
            owner,
            limited_by: self.person().cloned(),
            origin: self.me,
            submitted_ms: self.now.0,
            logical_time: self.values.latest().max(self.time).0,
            generation,
            nodes: 0,
            pieces: 0,
        };
        let name = JobName::new(id, site);
        puts.extend(name.put_new(&mut definition, &targets));
        check_capacity(&self.values, &puts)?;
        let message = format!("job {id} started: {}", count(nodes.len(), "node"));
        self.write_job(puts, nodes, message, &StoredJob::new(name, definition))
    }

    /// Returns the writes that delete old jobs, or a refusal if there are too many unfinished ones.
    fn make_room(&self, owner: &str, site: Option<&SiteName>) -> Result<Vec<Put>, Refusal> {
        let mut removed = Vec::new();
        let mut finished = Vec::new();
        let (mut own, mut all) = (0, 0);
        for name in JobName::all(&self.values) {
            // A site's job may be deleted only under that site's lock.
            let is_local = name.site().filter(|site| self.roster.sites().get(site).is_some()).as_ref() == site;
            let job = StoredJob::read(&self.values, name.clone(), self.roster.version.generation);
            let has_work = job.as_ref().is_some_and(StoredJob::needs_driver);
            match job {
                _ if !has_work && is_expired(&self.values, &name, self.now) => removed.extend(is_local.then_some(name)),
                Some(job) if has_work || job.status.is_unfinished() => {
                    own += usize::from(job.definition.owner == owner);
                    all += 1;
                }
                Some(job) if is_local => finished.push((job.status.updated_ms, name)),
                _ => {}
            }
        }
        if own >= UNFINISHED_MAX.0 || all >= UNFINISHED_MAX.1 {
            let (each, total) = UNFINISHED_MAX;
            let message =
                format!("too many running and paused jobs: the limit is {each} per user, and {total} in total");
            return Err(Refusal::new(ErrorCode::TryAgain, message, "cancel paused ones: collective jobs cancel JOB"));
        }
        finished.sort();
        finished.truncate(finished.len().saturating_sub(FINISHED_MAX));
        removed.extend(finished.into_iter().map(|(_, name)| name));
        Ok(removed.iter().flat_map(|name| name.put_removal(&self.values)).collect())
    }

    fn plan_order(&self, request: &Request, id: &str, order: JobOrder) -> Result<Plan, Refusal> {
        let mut job = find_job(&self.values, id, self.roster.version.generation, self.now)?;
        let owners = self.owner_of_job(job.name.site())?;
        if self.lacks_locks_of(&owners) {
            return Ok(Plan::Queue(owners, Subject::Request(request.clone())));
        }
        let pending = job.order.as_ref().map(|pending| pending.order);
        let is_cancelled = job.status.is_cancelled || pending == Some(JobOrder::Cancel);
        let has_ended = !job.status.is_unfinished() && pending.is_none();
        let refuse = |why: &str| {
            let message = format!("cannot {} job {id}: {why}", order.word().trim_end_matches("-unknown"));
            Err(Refusal::new(ErrorCode::ConditionFailed, message, format!("collective jobs show {id}")))
        };
        let counts = job.status.counts;
        match order {
            JobOrder::Pause | JobOrder::Cancel if is_cancelled || has_ended => return Ok(Plan::Reply(response(&job))),
            _ if is_cancelled => return refuse("it is cancelled"),
            JobOrder::Resume if has_ended && counts.failed > 0 => {
                return refuse("it has ended; to repeat its failed nodes, use retry");
            }
            JobOrder::Resume if has_ended => return refuse("it has ended"),
            JobOrder::Resume if job.status.state() == JobState::Running && pending.is_none() => {
                return Ok(Plan::Reply(response(&job)));
            }
            JobOrder::Retry if counts.failed == 0 && counts.unknown > 0 => {
                return refuse("no node has failed; to repeat those with an unknown outcome, add --unknown");
            }
            JobOrder::Retry | JobOrder::RetryUnknown if counts.failed + counts.unknown == 0 => {
                return refuse("no node has failed");
            }
            _ => {}
        }
        let last_term = job.order.as_ref().map_or(job.status.order, |pending| pending.term);
        let new = Order { term: self.time.0.max(last_term + 1), order, user: self.user() };
        let puts = vec![job.name.put_order(&new)];
        job.order = Some(new);
        self.write_job(puts, Vec::new(), format!("job {id} was told to {}", order.word()), &job)
    }

    fn write_job(
        &self,
        puts: Vec<Put>,
        nodes: Vec<NodeName>,
        message: String,
        job: &StoredJob,
    ) -> Result<Plan, Refusal> {
        // Deleted jobs leave no tombstones. What arrives late of them expires again.
        let options = WriteOptions { time: self.time_in_format(), ..WriteOptions::default() };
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

    /// Extends the cancellation of deployments, so that no unfinished job arms or reboots these nodes later.
    pub(super) fn withdraw_from_jobs(&self, nodes: &[NodeName], plan: &mut PlannedWrite) {
        let by_id: BTreeMap<_, _> = nodes.iter().map(|node| (self.values.node_id(node), node)).collect();
        let mut jobs_of: BTreeMap<&NodeName, Vec<String>> = BTreeMap::new();
        for name in JobName::all(&self.values) {
            let Some(job) = StoredJob::read(&self.values, name, self.roster.version.generation) else { continue };
            if job.definition.spec.deploy.is_none() || !(job.needs_driver() || job.status.is_unfinished()) {
                continue;
            }
            let targets = job.targets(&self.values).unwrap_or_default();
            let selected: Vec<_> = targets.iter().filter_map(|Target(id, _)| by_id.get(id).copied()).collect();
            for node in &selected {
                jobs_of.entry(node).or_default().push(job.name.id().to_owned());
            }
            if !selected.is_empty() {
                plan.is_precaution = false;
                plan.notes.push(format!("job {} no longer deploys {}", job.name.id(), count(selected.len(), "node")));
            }
        }
        for (node, ids) in jobs_of {
            let entity = Entity::Node(node.clone());
            plan.puts.push(Put { entity, attribute: CANCELLED_JOBS.into(), value: Some(ids.join(" ")) });
        }
    }

    /// Refuses to remove nodes that a job is rebooting. A removal ends the action, and nobody could power the node on again.
    pub(super) fn refuse_rebooting(&self, nodes: &[NodeName]) -> Result<(), Refusal> {
        let generation = self.roster.version.generation;
        let jobs = JobName::all(&self.values).filter_map(|name| StoredJob::read(&self.values, name, generation));
        for job in jobs.filter(|job| job.status.counts.running > 0) {
            let steps = steps_of(&job.definition.spec);
            let targets = job.targets(&self.values).unwrap_or_default();
            for (Target(id, _), progress) in targets.iter().zip(job.progress(&self.values)) {
                if let Progress::Running(running) = progress
                    && steps.get(running.step).is_some_and(Step::may_leave_off)
                    && let Some(node) = self.values.node_name(id).filter(|node| nodes.contains(node))
                {
                    let message = format!("nothing was removed: job {} is rebooting {node}", job.name.id());
                    let hint = format!("try again in a moment; to follow it: collective jobs watch {}", job.name.id());
                    return Err(Refusal::new(ErrorCode::TryAgain, message, hint));
                }
            }
        }
        Ok(())
    }

    /// Checks that the owner of a job still has the rights for all its steps, on the nodes with these IDs.
    pub(crate) fn check_job_rights(&self, definition: &Definition, ids: &[NodeName]) -> Result<(), Refusal> {
        if let Some(token) = definition.owner.strip_prefix(TOKEN_USER_PREFIX)
            && !tokens::is_valid(&self.values, &definition.owner, self.now)
        {
            let message = format!("the API token {token} was revoked or has expired");
            return Err(Refusal::new(ErrorCode::Permission, message, ""));
        }
        let Some(person) = &definition.limited_by else { return Ok(()) };
        let names: Vec<_> = ids.iter().filter_map(|id| self.values.node_name(id)).cloned().collect();
        if names.is_empty() {
            return Ok(());
        }
        let requests = requests_of(&definition.spec, &fold(&names));
        requests.iter().try_for_each(|request| check_rights(&self.values, person, request))
    }

    fn user(&self) -> String {
        self.requester.as_ref().map_or_else(|| self.name.to_string(), |by| by.user.clone())
    }
}

fn response(job: &StoredJob) -> Response {
    Response::Jobs(StoredJobs { jobs: vec![report(job)], ..StoredJobs::default() })
}

/// Returns a spec without the parts that grow with the number of nodes.
fn stored_form(spec: &JobSpec) -> JobSpec {
    JobSpec { nodes: one_line(&spec.nodes), named_at: None, node_arguments: Default::default(), ..spec.clone() }
}

fn validate(spec: &JobSpec, key: Option<&str>) -> Result<(), String> {
    if spec.run.is_some() == spec.deploy.is_some() {
        return Err("a job needs either `run` or `deploy`".to_owned());
    }
    let mut actions = [&spec.before, &spec.run, &spec.check, &spec.after].into_iter().flatten();
    // Between members, words that begin with a dash have other meanings.
    if let Some(invalid) = actions.find(|it| !it.action.starts_with(|letter: char| letter.is_ascii_alphanumeric())) {
        return Err(format!(
            "invalid action name {:?}: it must begin with a letter or digit",
            one_line(&invalid.action)
        ));
    }
    // The rights for other actions depend on their arguments.
    if !spec.node_arguments.is_empty() && spec.run.as_ref().is_none_or(|run| run.action != "shell") {
        return Err("only the action `shell` takes `node_arguments`".to_owned());
    }
    if spec.at_once_percent.is_some_and(|percent| !(1..=100).contains(&percent)) {
        return Err("the share of nodes at a time must be between 1% and 100%".to_owned());
    }
    let install_timeout_ms = spec.deploy.as_ref().and_then(|deployment| deployment.install_timeout_ms);
    if [spec.every_ms, spec.check_timeout_ms, install_timeout_ms].into_iter().flatten().any(|ms| ms > DURATION_MS_MAX) {
        return Err("the pauses and timeouts of a job must not exceed a week".to_owned());
    }
    if key.is_some_and(|key| !(1..=KEY_BYTES_MAX).contains(&key.len())) {
        return Err(format!("an idempotency key must have between 1 and {KEY_BYTES_MAX} bytes"));
    }
    if serde_json::to_vec(&stored_form(spec)).unwrap_or_default().len() > SPEC_BYTES_MAX {
        return Err(format!("the actions and arguments of a job must not exceed {} KiB", SPEC_BYTES_MAX >> 10));
    }
    Ok(())
}
