//! Answers queries about stored jobs.

use std::collections::BTreeMap;

use collective_api::operation::Operation;
use collective_api::{
    ErrorCode, JOB_STATE, JobNode, JobNodeState, JobProgress, JobReport, JobState, Refusal, Standing, StoredJobs, call,
};
use collective_db::{Entity, Values};
use collective_types::name::NodeName;
use collective_types::safeguards::LOST_JOB_IS_STALE;
use collective_types::time::{WallTime, time_text};

use crate::attributes::state_records::StateRecord;
use crate::deployment::BootData;
use crate::jobs::record::{JobName, Order, Progress, Status, StoredJob, one_line};
use crate::jobs::rollout::is_left_behind;
use crate::jobs::steps::Step;
use crate::lookups::snapshot::ReadSnapshot;
use crate::requests::Query;

/// The message of a node that a job has left out because it no longer exists.
pub const REMOVED: &str = "skipped: the node was removed";
/// How long a job that is at rest is kept: a week.
const KEPT_MS: u64 = 7 * 86_400_000;

impl Query for call::Jobs {
    fn answer(&self, snapshot: &ReadSnapshot) -> Result<Self::Output, Refusal> {
        let id = self.job.as_deref();
        let with_nodes = self.nodes;

        let generation = snapshot.election.roster.version.generation;
        let found = match id {
            Some(id) => vec![find_job(&snapshot.values, id, generation, snapshot.time)?],
            None => snapshot.read_jobs(JobName::all(&snapshot.values)),
        };
        let mut jobs = Vec::new();
        for job in &found {
            let nodes = if with_nodes && id.is_some() { snapshot.nodes_of_job(job) } else { Vec::new() };
            jobs.push(JobReport { nodes, ..report(job) });
        }
        let is_current = |job: &StoredJob| match (job.name.site(), &snapshot.sites.alone_at) {
            (site, Some(own)) => site.as_ref() == Some(own),
            (site, None) => {
                let is_unreachable = site.is_some_and(|site| snapshot.sites.unreachable.contains_key(&site));
                snapshot.standing == Standing::Seated && !LOST_JOB_IS_STALE.forbids(is_unreachable)
            }
        };
        let stale = if found.is_empty() { snapshot.is_stale_for(&[]) } else { !found.iter().all(is_current) };
        Ok(StoredJobs { schema: Default::default(), stale, jobs })
    }
}

impl ReadSnapshot {
    /// Returns the jobs that are unfinished or need attention, without their owners or any arguments that may be
    /// secret.
    pub(crate) fn open_jobs(&self) -> Vec<JobProgress> {
        let progress = |job: StoredJob| JobProgress {
            id: job.name.id().to_owned(),
            operation: job.public_operation(),
            state: job.status.state(),
            counts: job.status.counts,
        };
        open_jobs(&self.values, self.election.roster.version.generation, self.time).into_iter().map(progress).collect()
    }

    /// Returns a state for each node that has not succeeded in a rollout which is not closed.
    pub(crate) fn job_states(&self) -> BTreeMap<NodeName, Vec<(String, StateRecord)>> {
        let mut states: BTreeMap<_, Vec<_>> = BTreeMap::new();
        let jobs = open_jobs(&self.values, self.election.roster.version.generation, self.time);
        for job in jobs.iter().filter(|job| job.is_failed_rollout()) {
            let has_shell = job.definition.steps().iter().any(|step| step.operation() == Some(Operation::Shell));
            for node in self.nodes_of_job(job) {
                if matches!(node.state, JobNodeState::Failed | JobNodeState::Unknown) {
                    // Everybody sees these states, and a command may have printed anything.
                    let message = if has_shell && node.status.is_some() { None } else { node.message };
                    let reason = message.or(node.status.map(|status| format!("exit status {status}")));
                    let operation = job.definition.spec.run.as_ref().map(|run| one_line(&run.words()));
                    let is_operation =
                        node.step.as_ref().zip(operation).is_some_and(|(step, operation)| step.starts_with(&operation));
                    let step = if is_operation { Some(job.public_operation()) } else { node.step };
                    let detail = [step, reason].into_iter().flatten().collect::<Vec<_>>().join(": ");
                    let (state, since_ms) = (node.state.word().to_owned(), job.status.updated_ms);
                    let record = StateRecord { token: String::new(), since_ms, state, detail, polling: None };
                    states.entry(node.node).or_default().push((format!("{JOB_STATE}{}", job.name.id()), record));
                }
            }
        }
        states
    }

    /// Reads those jobs that have not expired, the oldest first.
    fn read_jobs(&self, names: impl Iterator<Item = JobName>) -> Vec<StoredJob> {
        let generation = self.election.roster.version.generation;
        let mut jobs: Vec<_> = names.filter_map(|name| StoredJob::read(&self.values, name, generation)).collect();
        jobs.retain(|job| !is_expired(&self.values, &job.name, Some(job), self.time));
        jobs.sort_by_key(|job| job.definition.submitted_ms);
        jobs
    }

    fn nodes_of_job(&self, job: &StoredJob) -> Vec<JobNode> {
        let steps = job.definition.steps();
        let labels: Vec<_> = steps.iter().map(Step::label).collect();
        let is_abandoned = job.definition.generation != self.election.roster.version.generation;
        let mut nodes = Vec::with_capacity(job.definition.nodes);
        for ((id, progress), facts) in job.nodes(&self.values).zip(job.states(&self.values).facts) {
            let is_left_behind = is_left_behind(&steps, &progress, &facts);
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
                    if is_left_behind && failure.step + 1 < steps.len() {
                        found.step = found.step.map(|step| format!("{step} (--after is outstanding)"));
                    }
                }
                Progress::Done if facts.convergence.proves_nothing && !facts.convergence.is_begun => {
                    found.message = Some("skipped: the desired state is running or staged already".to_owned());
                }
                Progress::Done if facts.is_skipped => found.message = Some(REMOVED.to_owned()),
                Progress::Retrying(step) if steps[..step].last().is_some_and(Step::is_before) => {
                    found.message = Some("--before has run".to_owned());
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
        Some(job) if !is_expired(values, &job.name, Some(&job), now) => Ok(job),
        _ => Err(Refusal::new(ErrorCode::NotFound, format!("job {} not found", one_line(id)), "collective jobs list")),
    }
}

/// Returns the running and paused jobs, and the failed rollouts that are not closed, the oldest first.
pub fn open_jobs(values: &Values, generation: u64, now: WallTime) -> Vec<StoredJob> {
    let may_be_open = |status: Status| status.is_unfinished() || status.has_open_failures();
    let names = JobName::all(values).filter(|name| name.status(values).is_none_or(may_be_open));
    let mut jobs: Vec<_> = names.filter_map(|name| StoredJob::read(values, name, generation)).collect();
    jobs.retain(|job| {
        job.status.is_unfinished() || (job.is_failed_rollout() && !is_expired(values, &job.name, Some(job), now))
    });
    jobs.sort_by_key(|job| job.definition.submitted_ms);
    jobs
}

/// Returns whether nothing has happened to a job for so long that it is deleted. `job` is none if it cannot be read.
pub(crate) fn is_expired(values: &Values, name: &JobName, job: Option<&StoredJob>, now: WallTime) -> bool {
    let is_needed = |job: &StoredJob| {
        let has_drained_nodes = job.status.has_open_failures() && job.status.left_behind > 0;
        let data = BootData { values, generation: job.definition.generation, now };
        job.needs_driver() || job.status.is_unfinished() || has_drained_nodes || data.is_holding_back(job)
    };
    now.0.saturating_sub(name.written_ms(values)) > KEPT_MS && !job.is_some_and(is_needed)
}

/// Returns a job as the API shows it, without its nodes.
pub(crate) fn report(job: &StoredJob) -> JobReport {
    let state = job.status.state();
    let is_stopped = matches!(state, JobState::Paused | JobState::Cancelled);
    let mut spec = job.definition.spec.clone();
    if let Some(deployment) = &mut spec.deploy {
        deployment.profile = job.channel().name_for(&deployment.profile);
    }
    JobReport {
        id: job.name.id().to_owned(),
        owner: job.definition.owner.clone(),
        submitted: time_text(WallTime(job.definition.submitted_ms)),
        spec,
        state,
        reason: if is_stopped { job.status.stopped.clone() } else { None },
        pending: job.order.as_ref().map(Order::kind),
        member: job.status.driver.clone(),
        counts: job.status.counts,
        nodes: Vec::new(),
    }
}
