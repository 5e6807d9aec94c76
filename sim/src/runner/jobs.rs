//! Submits, pauses and cancels stored jobs through random members, and compares them with the actions that really ran.
//!
//! - I17: no step that is unsafe to repeat runs twice.
//! - I18: never more nodes are in progress than the job allows.
//! - I19: no node begins once the job shows as cancelled, or has reached its failure limit.
//! - I20: a job whose owner has quorum comes to rest, and its report is then true. Otherwise each report of it
//!   eventually is stale or refused; see `jobs/ending.rs`.

mod ending;

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroUsize;
use std::time::Duration;

use collective_api::{
    ErrorCode, JobAction, JobNodeState, JobOrder, JobReport, JobSpec, JobState, Request, Response, call,
};
use collective_core::event::Work;
use collective_types::name::NodeName;

use super::actions::Action;
use super::run::Run;
use super::{Platform, Runner, View, WITHIN};
use crate::check::Rule;
use crate::fault::{MS, SECOND};
use crate::mix::{Mix, Purpose};
use crate::workload::{ANYWAY, Load};

/// The number of the first turn, so that these draws differ from those of other clients.
const FIRST_TURN: u64 = 1 << 33;
/// The steps of each node. Only the check may be repeated.
const BEFORE: &str = "before";
const OPERATION: &str = "operation";
const CHECK: &str = "check";
/// How long the jobs may take after the last fault. A node without a manager is given up after 60 leases.
pub(super) const AT_REST_WITHIN: u64 = 900 * SECOND;
const POLL: Duration = Duration::from_millis(500);

/// A step of a job, as the name of its action says: `job-TURN-STEP`.
#[derive(Clone, Debug)]
pub(crate) struct JobStep {
    turn: u64,
    step: String,
}

impl JobStep {
    pub(crate) fn of(work: &Work) -> Option<Self> {
        let Work::Run { action, .. } = work else { return None };
        let (turn, step) = action.strip_prefix("job-")?.split_once('-')?;
        Some(Self { turn: turn.parse().ok()?, step: step.to_owned() })
    }
}

/// The parameters of a job, and the steps that ran on its nodes.
#[derive(Clone, Debug, Default)]
pub(crate) struct TrackedJob {
    at_once: usize,
    /// The failure limit, if the operation fails on every node.
    max_failures: Option<usize>,
    /// Its ID, once a member has acknowledged it.
    pub(super) id: Option<String>,
    /// The nodes that it names, and whether one site owned all of them before it was submitted.
    pub(super) targets: Vec<NodeName>,
    pub(super) was_at_site: bool,
    nodes: BTreeMap<NodeName, TrackedNode>,
    /// The nodes that were shown as waiting when the job was shown as cancelled.
    spared: BTreeSet<NodeName>,
}

#[derive(Clone, Debug, Default)]
struct TrackedNode {
    /// When its first and its latest step started.
    first_start: u64,
    last_start: u64,
    started: BTreeSet<String>,
    succeeded: BTreeSet<String>,
}

impl Run {
    /// Checks a step that starts now. `running` are the other nodes on which a step of its job may still run.
    pub(super) fn on_step_started(&mut self, time: u64, node: &NodeName, step: &JobStep, running: usize) {
        self.count("job step");
        let JobStep { turn, step } = step;
        let Some(job) = self.jobs.get_mut(turn) else { return };
        let tracked =
            job.nodes.entry(node.clone()).or_insert(TrackedNode { first_start: time, ..TrackedNode::default() });
        tracked.last_start = time;
        if !tracked.started.insert(step.clone()) && step != CHECK {
            self.checker.violate(time, Rule::StepOnce, format!("job {turn} runs its step `{step}` on {node} again"));
        } else if job.spared.contains(node) {
            self.checker.violate(time, Rule::JobStops, format!("job {turn} begins {node} after it was cancelled"));
        } else if running.max(job.most_in_progress() - 1) >= job.at_once {
            let what = format!("job {turn} has more than {} nodes in progress, among them {node}", job.at_once);
            self.checker.violate(time, Rule::JobPace, what);
        }
    }

    /// Notes that a step has run to its end, and returns its exit status.
    pub(super) fn on_step_ended(&mut self, node: &NodeName, step: &JobStep) -> i32 {
        let Some(job) = self.jobs.get_mut(&step.turn) else { return 0 };
        if job.max_failures.is_some() && step.step == OPERATION {
            return 1;
        }
        job.nodes.entry(node.clone()).or_default().succeeded.insert(step.step.clone());
        0
    }

    /// Returns the number of other nodes with an action of the same job that may still run.
    pub(super) fn running_beside(&self, node: &NodeName, step: &JobStep, is_live: impl Fn(&Action) -> bool) -> usize {
        let is_of_job = |action: &&Action| action.step.as_ref().is_some_and(|it| it.turn == step.turn);
        let others = self.actions.values().filter(is_of_job).filter(|action| action.node != *node && is_live(action));
        others.map(|action| &action.node).collect::<BTreeSet<_>>().len()
    }
}

impl TrackedJob {
    /// Returns the largest number of nodes that were between their first and their latest step at one time.
    fn most_in_progress(&self) -> usize {
        let in_progress_at =
            |time| self.nodes.values().filter(|it| (it.first_start..=it.last_start).contains(&time)).count();
        self.nodes.values().map(|node| in_progress_at(node.first_start)).max().unwrap_or_default()
    }

    /// Compares the report of a job at rest with what happened.
    fn check_report(&self, report: &JobReport) -> Result<(), (Rule, String)> {
        if self.max_failures.is_some_and(|limit| report.counts.failed >= limit + self.at_once) {
            return Err((Rule::JobStops, format!("{} nodes have failed, far beyond the limit", report.counts.failed)));
        }
        for node in &report.nodes {
            let tracked = self.nodes.get(&node.node);
            let is_true = match node.state {
                // No operation may begin during a pause, and the job continues with it when it is resumed.
                JobNodeState::Waiting if report.state == JobState::Paused && node.message.is_some() => {
                    tracked.is_some_and(|it| it.started.iter().eq([BEFORE]) && it.succeeded == it.started)
                }
                JobNodeState::Waiting => tracked.is_none(),
                JobNodeState::Done => tracked.is_some_and(|it| it.succeeded.len() == [BEFORE, OPERATION, CHECK].len()),
                JobNodeState::Failed | JobNodeState::Unknown => true,
                JobNodeState::Running => false,
            };
            if !is_true {
                return Err((
                    Rule::JobEnds,
                    format!("{} is shown as {}, but has seen {tracked:?}", node.node, node.state.word()),
                ));
            }
        }
        Ok(())
    }
}

impl<P: Platform> Runner<P> {
    /// Starts jobs at random times until `end`.
    pub(super) fn start_jobs(&self, load: Load, end: u64) {
        if load.jobs_every_ms == 0 {
            return;
        }
        let most = 2 * load.jobs_every_ms * MS;
        let pause =
            move |mix: Mix, turn| mix.fork(Purpose::Client, FIRST_TURN + turn).range(Purpose::Client, 0, 1, most);
        self.repeat(end, pause, move |runner, turn| {
            let runner = runner.clone();
            tokio::spawn(async move { runner.submit_and_control(turn, end).await });
        });
    }

    async fn submit_and_control(&self, turn: u64, end: u64) -> Option<()> {
        let mix = self.lock().mix.fork(Purpose::Client, FIRST_TURN + turn);
        let draw = |index, of: usize| mix.bits(Purpose::Client, index) as usize % of;
        let nodes: Vec<_> = self.lock().nodes.iter().map(|(node, _)| node.clone()).collect();
        // The first three nodes are those that a site may own.
        let nodes = if draw(1, 2) == 0 { &nodes[..nodes.len().min(3)] } else { &nodes[..] };
        let (at_once, max_failures) = (1 + draw(2, 3), (draw(3, 4) == 0).then(|| 1 + draw(4, 2)));
        // Jobs share their nodes with each other, and with the other actions of the workload.
        let action = |step| Some(JobAction::new(&format!("job-{turn}-{step}"), &[ANYWAY]));
        let job = JobSpec {
            nodes: nodes.iter().map(NodeName::as_str).collect::<Vec<_>>().join(","),
            before: action(BEFORE),
            run: action(OPERATION),
            check: action(CHECK),
            at_once: NonZeroUsize::new(at_once),
            max_failures,
            anyway: true,
            ..JobSpec::default()
        };
        let was_at_site = ending::share_a_site(&*self.lock(), nodes);
        let tracked = TrackedJob { at_once, max_failures, targets: nodes.to_vec(), was_at_site, ..Default::default() };
        self.lock().jobs.insert(turn, tracked);
        let submit =
            Request::SubmitJob(call::SubmitJob { job: Box::new(job), idempotency_key: Some(format!("turn {turn}")) });
        let id = self.ask_about_job(draw(5, 64), &submit, end).await?.id;
        self.lock().jobs.get_mut(&turn)?.id = Some(id.clone());
        self.lock().count("job submitted");
        self.sleep(Duration::from_millis(draw(6, 8_000) as u64)).await;
        let order = |order| Request::ControlJob(call::ControlJob { job: id.clone(), order });
        match draw(7, 4) {
            0 => {
                self.ask_about_job(draw(8, 64), &order(JobOrder::Cancel), end).await?;
                self.await_cancellation(turn, &id, draw(9, 64), end).await
            }
            // A resumed job counts its failures from zero.
            1 if max_failures.is_none() => {
                self.ask_about_job(draw(8, 64), &order(JobOrder::Pause), end).await?;
                self.sleep(Duration::from_millis(draw(10, 4_000) as u64)).await;
                self.ask_about_job(draw(9, 64), &order(JobOrder::Resume), end)
                    .await
                    .map(|_| self.lock().count("job resumed"))
            }
            _ => Some(()),
        }
    }

    /// Waits until a job shows as cancelled, and notes the nodes that must stay untouched from then on.
    async fn await_cancellation(&self, turn: u64, id: &str, member: usize, end: u64) -> Option<()> {
        loop {
            let report = self.ask_about_job(member, &report_request(id), end).await?;
            if report.state == JobState::Cancelled {
                let waiting = report.nodes.into_iter().filter(|node| node.state == JobNodeState::Waiting);
                self.lock().jobs.get_mut(&turn)?.spared = waiting.map(|node| node.node).collect();
                self.lock().count("job cancelled");
                return Some(());
            }
            if report.is_at_rest() {
                return None;
            }
            self.sleep(POLL).await;
        }
    }

    /// Sends a request to one member after the other, from `first` on, until one returns the job or `end` has come.
    pub(super) async fn ask_about_job(&self, first: usize, request: &Request, end: u64) -> Option<JobReport> {
        self.first_answer_about_job(first, request, end).await.map(|(_, report)| report)
    }

    /// Like [`Self::ask_about_job`], and also returns the member that has answered.
    pub(super) async fn first_answer_about_job(
        &self,
        first: usize,
        request: &Request,
        end: u64,
    ) -> Option<(usize, JobReport)> {
        let members = self.lock().members();
        for member in (first..).map(|member| member % members) {
            if self.lock().time() >= end || self.is_over() {
                break;
            }
            // A member that waits to be invited again has a collective of its own.
            if self.lock().is_ours(member) {
                match self.request(member, request.clone(), WITHIN).await {
                    Some(Response::Jobs(mut found)) if !found.stale => return Some((member, found.jobs.pop()?)),
                    Some(Response::Error(refused)) if refused.error.code == ErrorCode::ConditionFailed => break,
                    _ => {}
                }
            }
            self.sleep(POLL).await;
        }
        None
    }
}

pub(super) fn report_request(id: &str) -> Request {
    Request::Jobs(call::Jobs { job: Some(id.to_owned()), nodes: true, stale: false })
}
