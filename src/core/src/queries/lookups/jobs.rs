//! Answers queries about stored jobs.

use collective_api::{
    ErrorCode, JobNode, JobNodeState, JobProgress, JobReport, JobState, Refusal, Standing, StoredJobs,
};
use collective_db::{Entity, Values};
use collective_types::time::{WallTime, time_text};

use super::snapshot::ReadSnapshot;
use crate::jobs::record::{JobName, Progress, StoredJob, Target, one_line};
use crate::jobs::steps::{Step, steps_of};

/// How long a job that is at rest is kept: a week.
const KEPT_MS: u64 = 7 * 86_400_000;

impl ReadSnapshot {
    /// Answers [`Request::Jobs`](collective_api::Request::Jobs).
    pub(super) fn jobs(&self, id: Option<&str>, with_nodes: bool) -> Result<StoredJobs, Refusal> {
        let generation = self.election.roster.version.generation;
        let found = match id {
            Some(id) => vec![find_job(&self.values, id, generation, self.time)?],
            None => self.read_jobs(JobName::all(&self.values)),
        };
        let mut jobs = Vec::new();
        for job in &found {
            let nodes = if with_nodes && id.is_some() { self.nodes_of_job(job) } else { Vec::new() };
            jobs.push(JobReport { nodes, ..report(job) });
        }
        let is_current = |job: &StoredJob| match (job.name.site(), &self.sites.alone_at) {
            (site, Some(own)) => site.as_ref() == Some(own),
            (site, None) => {
                self.standing == Standing::Seated && site.is_none_or(|site| !self.sites.unreachable.contains_key(&site))
            }
        };
        let stale = if found.is_empty() { self.is_stale_for(&[]) } else { !found.iter().all(is_current) };
        Ok(StoredJobs { schema: Default::default(), stale, jobs })
    }

    /// Returns the running and paused jobs, without their owners and with no arguments that may be secret.
    pub(super) fn unfinished_jobs(&self) -> Vec<JobProgress> {
        let may_be_unfinished = |name: &JobName| name.status(&self.values).is_none_or(|status| status.is_unfinished());
        let jobs = self.read_jobs(JobName::all(&self.values).filter(may_be_unfinished));
        let progress = |job: &StoredJob| {
            let spec = &job.definition.spec;
            let operation = match &spec.run {
                Some(run) if run.action != "power" => run.action.clone(),
                _ => spec.operation(),
            };
            let (id, operation) = (job.name.id().to_owned(), one_line(&operation));
            JobProgress { id, operation, state: job.status.state(), counts: job.status.counts }
        };
        jobs.iter().filter(|job| job.status.is_unfinished()).map(progress).collect()
    }

    /// Reads those jobs that have not expired, the oldest first.
    fn read_jobs(&self, names: impl Iterator<Item = JobName>) -> Vec<StoredJob> {
        let generation = self.election.roster.version.generation;
        let mut jobs: Vec<_> = names.filter_map(|name| StoredJob::read(&self.values, name, generation)).collect();
        jobs.retain(|job| job.needs_driver() || !is_expired(&self.values, &job.name, self.time));
        jobs.sort_by_key(|job| job.definition.submitted_ms);
        jobs
    }

    fn nodes_of_job(&self, job: &StoredJob) -> Vec<JobNode> {
        let labels: Vec<_> = steps_of(&job.definition.spec).iter().map(Step::label).collect();
        let is_abandoned = job.definition.generation != self.election.roster.version.generation;
        let targets = job.targets(&self.values).unwrap_or_default();
        let mut nodes = Vec::with_capacity(targets.len());
        for (Target(id, _), progress) in targets.into_iter().zip(job.progress(&self.values)) {
            let Entity::Node(node) = self.values.name(&Entity::Node(id)) else { continue };
            let mut found =
                JobNode { node, state: progress.state(), step: None, status: None, code: None, message: None };
            match progress {
                Progress::Running(running) => {
                    found.step = labels.get(running.step).cloned();
                    if is_abandoned {
                        found.state = JobNodeState::Unknown;
                    }
                }
                Progress::Failed(failure) | Progress::Unknown(failure) => {
                    found.step = labels.get(failure.step).cloned();
                    found.status = failure.status;
                    found.code = failure.code;
                    found.message = Some(failure.message).filter(|message| !message.is_empty());
                }
                Progress::Waiting | Progress::Retrying(_) | Progress::Done => {}
            }
            nodes.push(found);
        }
        nodes
    }
}

/// Returns the job with an ID, or a refusal if there is none.
pub(crate) fn find_job(values: &Values, id: &str, generation: u64, now: WallTime) -> Result<StoredJob, Refusal> {
    match JobName::find(values, id).and_then(|name| StoredJob::read(values, name, generation)) {
        Some(job) if job.needs_driver() || !is_expired(values, &job.name, now) => Ok(job),
        _ => Err(Refusal::new(ErrorCode::NotFound, format!("job {} not found", one_line(id)), "collective jobs list")),
    }
}

/// Returns whether nothing has happened to a job for so long that it is deleted, unless it needs a driver.
pub(crate) fn is_expired(values: &Values, name: &JobName, now: WallTime) -> bool {
    now.0.saturating_sub(name.written_ms(values)) > KEPT_MS
}

/// Returns a job as the API shows it, without its nodes.
pub(crate) fn report(job: &StoredJob) -> JobReport {
    let state = job.status.state();
    let is_stopped = matches!(state, JobState::Paused | JobState::Cancelled);
    JobReport {
        id: job.name.id().to_owned(),
        owner: job.definition.owner.clone(),
        submitted: time_text(WallTime(job.definition.submitted_ms)),
        spec: job.definition.spec.clone(),
        state,
        reason: if is_stopped { job.status.stopped.clone() } else { None },
        pending: job.order.as_ref().map(|pending| pending.order),
        member: job.status.driver.clone(),
        counts: job.status.counts,
        nodes: Vec::new(),
    }
}
