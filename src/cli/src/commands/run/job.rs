//! Submits a command as a stored job, and collects its results while the command stays attached. The members do the
//! work.

use std::collections::BTreeMap;
use std::thread::sleep;
use std::time::{Duration, Instant, SystemTime};

use collective_api::operation::{Circumstances, Execution, Operation};
use collective_api::{
    ActionResult, ErrorCode, JobNode, JobNodeState, JobOrder, JobReport, JobSpec, JobState, Note, Ran, Refusal,
    Response, RunSoFar, StoredJobs, Subject, call,
};
use collective_types::count::count;
use collective_types::name::{MemberName, NodeName};
use collective_types::time::millis;

use super::rollout::AtOnce;
use super::{ActionCall, Run, RunOptions, interrupt, known_actions};
use crate::context::{ANSWER_TIMEOUT, Context, Failure, is_interactive, refuse, unique_number};
use crate::noderanges::range_of;
use crate::options::Format;
use crate::polling::is_transient;
use crate::render::Form;
use crate::timeouts::MANY_TIMEOUT;

/// The first and the longest pause between two polls. Short jobs end soon, and long ones need no frequent polls.
const POLL_INTERVALS: (Duration, Duration) = (Duration::from_millis(10), Duration::from_millis(250));
/// How long the command tries to reach a member with quorum. That covers a restart of the daemon.
const PATIENCE: Duration = Duration::from_secs(15);

/// Why a command stopped following a job that was still running.
enum Abort {
    TimedOut,
    Lost(String),
}

impl RunOptions {
    /// Adds these options to the operation of a job.
    pub(super) fn apply(&self, operation: JobSpec) -> JobSpec {
        let mut spec = self.rollout.apply(operation);
        spec.at_once = self.count;
        match self.at_once {
            Some(AtOnce::Nodes(nodes)) => spec.at_once = Some(self.count.map_or(nodes, |count| count.min(nodes))),
            Some(AtOnce::Percent(percent)) => spec.at_once_percent = Some(percent),
            None => {}
        }
        spec.every_ms = self.every.map(millis);
        spec.anyway = self.anyway;
        // The prompt shows the defaults.
        spec.with_defaults()
    }

    /// Returns the job that the command would submit.
    pub(super) fn job_of(&self, order: &ActionCall) -> JobSpec {
        self.apply(self.operation.clone().unwrap_or_else(|| order.to_job()))
    }
}

/// Validates the job on the member before the confirmation prompt, and prints its notes.
pub(super) fn check(cx: &mut Context<'_, '_>, options: &RunOptions, order: &ActionCall) -> Result<(), Failure> {
    let job = options.job_of(order);
    if !(job.is_paced() || Operation::from_job(&job).requires_job() || options.rollout.is_set()) {
        return Ok(());
    }
    let is_deployment = job.deploy.is_some();
    let known = if is_deployment { cx.call(call::Actions, ANSWER_TIMEOUT)?.actions } else { known_actions(cx) };
    // A query runs without a job.
    if known.is_empty() || (order.changes(&known) == Some(false) && !options.rollout.is_set()) {
        return Ok(());
    }
    let question = Box::new(call::SubmitJob { job: Box::new(job), idempotency_key: None }.into());
    match cx.call(call::Preview { question }, MANY_TIMEOUT) {
        Ok(mut done) => {
            // The versions help to decide, so they precede only a prompt or the output of a dry run.
            let shows_versions = options.dry_run || (is_interactive(cx) && !options.yes);
            done.notes.retain(|note| shows_versions || note.subject != Subject::Version);
            done.notes.iter().try_for_each(|note| cx.note(note))
        }
        // Never ask the user to confirm a deployment that has not passed its checks.
        Err(failure) if is_deployment => Err(failure),
        // The submission waits for these to pass, or reports them.
        Err(Failure::Refused(refusal)) if is_transient(&refusal) || refusal.code == ErrorCode::NoQuorum => Ok(()),
        Err(failure) => Err(failure),
    }
}

/// Describes the pacing of a job with this many nodes; none if it runs them all at once and never pauses.
pub(super) fn pace_of(job: &JobSpec, nodes: usize) -> Option<String> {
    if !job.is_paced() && !job.is_rollout() {
        return None;
    }
    let mut parts = Vec::from_iter(job.canary.map(|canary| format!("{} first", count(canary.get(), "node"))));
    parts.push(match job.nodes_at_once(nodes) {
        at_once if at_once >= nodes => "all at once".to_owned(),
        at_once => format!("{at_once} at a time"),
    });
    parts.extend(
        job.every_ms.map(|ms| format!("{} between batches", humantime::format_duration(Duration::from_millis(ms)))),
    );
    parts.extend(job.failure_limit().map(|limit| format!("pause after {}", count(limit.max(1), "failure"))));
    Some(parts.join(", "))
}

impl Run {
    /// Decides whether a call runs as a job.
    pub(crate) fn execution(&self, cx: &mut Context<'_, '_>, order: &ActionCall) -> Execution {
        Operation::from_call(&order.action, &order.arguments).execution(Circumstances {
            is_rollout: self.run_options.rollout.is_set(),
            changes_in_batches: self.run_options.is_paced() && order.changes(&known_actions(cx)) != Some(false),
            is_tied_to_caller: self.part_of.is_some(),
        })
    }

    /// Runs an operation as a job. Returns none if no job was stored, and the nodes are to be called directly.
    pub(crate) fn try_job(
        &mut self,
        cx: &mut Context<'_, '_>,
        execution: Execution,
        operation: &JobSpec,
    ) -> Result<Option<Ran>, Failure> {
        if execution == Execution::Direct {
            return Ok(None);
        }
        match self.submit(cx, operation.clone()) {
            Ok(job) => self.attach(cx, job).map(Some),
            Err(Failure::Refused(refusal)) if execution.falls_back_after(refusal.code) => {
                self.job_refusal = Some(refusal.message);
                Ok(None)
            }
            Err(failure) => Err(failure),
        }
    }

    /// Stores a job with the command's options. Call [`Self::attach`] next.
    pub(crate) fn submit(&mut self, cx: &mut Context<'_, '_>, operation: JobSpec) -> Result<JobReport, Failure> {
        let mut spec = self.run_options.apply(operation);
        if let Some(agreed) = self.agreed_nodes(&spec.nodes) {
            spec.nodes = range_of(agreed);
        }
        spec.named_at = self.named_at;
        self.interrupt.defer(true);
        let submitted = submit_once(cx, spec);
        if submitted.is_err() {
            self.interrupt.defer(false);
        }
        submitted
    }

    /// Follows a job to its end, and returns a result for each node. With `--detach`, it only prints the job.
    pub(crate) fn attach(&mut self, cx: &mut Context<'_, '_>, mut job: JobReport) -> Result<Ran, Failure> {
        if self.run_options.rollout.detach {
            self.is_detached = true;
            print_started(cx, job)?;
            return Ok(Ran::default());
        }
        // Read the nodes now, so that they can be reported even if the member becomes unreachable.
        let mut nodes = read(cx, &job.id, true).map(|job| job.nodes).unwrap_or_default();
        let mut results = Vec::new();
        let abort = self.follow(cx, &mut job, &mut results);
        if matches!(abort, Some(Abort::TimedOut)) {
            order(cx, &job.id, JobOrder::Cancel);
        }
        self.interrupt.defer(false);
        if job.spec.is_firmware_update() && job.counts.failed > 0 {
            // The advice depends on why they have failed.
            job.nodes = read(cx, &job.id, true).map(|job| job.nodes).unwrap_or_default();
        }
        if results.len() != job.counts.total() {
            let mut abort = abort;
            match read(cx, &job.id, true) {
                Ok(found) => nodes = found.nodes,
                Err(refusal) if nodes.is_empty() => return Err(refusal.into()),
                Err(refusal) => abort = Some(Abort::Lost(refusal.message)),
            }
            let mut fetched: BTreeMap<NodeName, _> = results.into_iter().map(|it| (it.node.clone(), it)).collect();
            let result =
                |node: JobNode| fetched.remove(&node.node).unwrap_or_else(|| result_of(node, &job, abort.as_ref()));
            results = nodes.into_iter().map(result).collect();
            self.next_step = next_step(&job, abort.as_ref());
        }
        let is_rollout = self.run_options.rollout.is_set() || job.spec.canary.is_some();
        if self.next_step.is_none() && is_rollout && job.state == JobState::Failed {
            self.next_step = Some(Note::info(format!("job {}: {}; {}", job.id, job.counts.words(), way_forward(&job))));
        }
        self.job = Some(job);
        results.sort_by(|a, b| a.node.cmp(&b.node));
        Ok(self.with_left_out(Ran { results, ..Ran::default() }))
    }

    /// Polls a job and its output until it stops running.
    fn follow(
        &mut self,
        cx: &mut Context<'_, '_>,
        job: &mut JobReport,
        results: &mut Vec<ActionResult>,
    ) -> Option<Abort> {
        let deadline = cx.timeout.map(|timeout| Instant::now() + timeout);
        let mut cursors = BTreeMap::new();
        let mut answered_at = Instant::now();
        let mut interval = POLL_INTERVALS.0;
        let abort = loop {
            if let Some(code) = self.interrupt.pending() {
                interrupt::exit(code, &pause_on_signal(cx, job));
            }
            match read(cx, &job.id, false) {
                Ok(found) => (*job, answered_at) = (found, Instant::now()),
                Err(refusal) if answered_at.elapsed() >= PATIENCE => break Some(Abort::Lost(refusal.message)),
                Err(_) => {}
            }
            // The driver has a node's result before it marks the node as finished, so no result is missed.
            let more = job.member.as_ref().map(|member| fetch_output(cx, &job.id, member, &mut cursors));
            let more = more.unwrap_or_default();
            results.extend_from_slice(&more);
            if let Some(so_far) = &mut self.so_far {
                let left = job.counts.total().saturating_sub(results.len());
                so_far.show(RunSoFar { results: more, left, ..RunSoFar::default() }, cx.io);
            }
            if job.is_at_rest() {
                break None;
            }
            if deadline.is_some_and(|deadline| Instant::now() >= deadline) {
                break Some(Abort::TimedOut);
            }
            sleep(interval);
            interval = (interval + interval / 8).min(POLL_INTERVALS.1);
        };
        if let Some(so_far) = &mut self.so_far {
            so_far.erase();
        }
        abort
    }
}

/// Submits a job, and repeats the request while its outcome is unknown. The idempotency key makes that safe.
fn submit_once(cx: &mut Context<'_, '_>, spec: JobSpec) -> Result<JobReport, Failure> {
    let seconds = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs();
    let key = format!("{seconds:x}-{:x}", unique_number());
    let request = call::SubmitJob { job: Box::new(spec), idempotency_key: Some(key) };
    let mut in_doubt_since = None;
    loop {
        let refusal = match cx.call(request.clone(), MANY_TIMEOUT) {
            Err(Failure::Refused(refusal)) => refusal,
            answer => return Ok(only_job(answer?)?),
        };
        let is_in_doubt = matches!(refusal.code, ErrorCode::Indeterminate | ErrorCode::TimedOut);
        if in_doubt_since.is_none() && !is_in_doubt {
            return Err(refusal.into());
        }
        let may_recover = is_in_doubt || is_transient(&refusal) || refusal.code == ErrorCode::NoQuorum;
        let patience = cx.timeout.map_or(PATIENCE, |_| Duration::ZERO);
        if !may_recover || in_doubt_since.get_or_insert_with(Instant::now).elapsed() >= patience {
            let message = format!("the job may or may not be stored: {}", refusal.message);
            return Err(refuse(ErrorCode::Indeterminate, message, "check before you try again: collective jobs list"));
        }
        sleep(POLL_INTERVALS.1);
    }
}

/// Returns the job in the response to a request about one.
pub(crate) fn only_job(found: StoredJobs) -> Result<JobReport, Refusal> {
    let missing = || Refusal::new(ErrorCode::NotFound, "job not found", "collective jobs list");
    found.jobs.into_iter().next().ok_or_else(missing)
}

fn print_started(cx: &mut Context<'_, '_>, job: JobReport) -> Result<(), Failure> {
    if !matches!(cx.format, Format::Table | Format::Wide) {
        return cx.print(&Response::Jobs(StoredJobs { jobs: vec![job], ..StoredJobs::default() }), Form::Plain);
    }
    cx.print_text(&format!("job {} started: {}\n", job.id, count(job.counts.total(), "node")))?;
    cx.note(format!("to follow it: collective jobs watch {}", job.id))
}

/// Sends a call whose timeout `--timeout` does not override, because that limits the whole command.
fn call_briefly<C: call::Call>(cx: &mut Context<'_, '_>, call: C) -> Result<C::Output, Refusal> {
    let timeout = cx.timeout.take();
    let answer = cx.call(call, ANSWER_TIMEOUT);
    cx.timeout = timeout;
    Ok(answer?)
}

/// Returns the present state of a job.
fn read(cx: &mut Context<'_, '_>, id: &str, nodes: bool) -> Result<JobReport, Refusal> {
    let found = call_briefly(cx, call::Jobs { job: Some(id.to_owned()), nodes, stale: false })?;
    if found.stale {
        return Err(Refusal::new(ErrorCode::NoQuorum, "the job's site is unreachable", "collective site list"));
    }
    only_job(found)
}

/// Sends a control command, and returns whether it was stored. If not, the job pauses once its client is gone.
fn order(cx: &mut Context<'_, '_>, id: &str, order: JobOrder) -> bool {
    call_briefly(cx, call::ControlJob { job: id.to_owned(), order }).is_ok()
}

/// Returns the new results that a job's driver has. A failure is left to the next poll.
fn fetch_output(
    cx: &mut Context<'_, '_>,
    id: &str,
    driver: &MemberName,
    cursors: &mut BTreeMap<MemberName, u64>,
) -> Vec<ActionResult> {
    let after = cursors.entry(driver.clone()).or_default();
    let mut results = Vec::new();
    loop {
        let call = call::At { member: driver.clone(), call: call::JobOutput { job: id.to_owned(), after: *after } };
        match call_briefly(cx, call) {
            Ok(output) if !output.results.is_empty() => {
                *after = output.next;
                results.extend(output.results);
            }
            _ => return results,
        }
    }
}

/// Pauses a job, and returns the final message of the command.
fn pause_on_signal(cx: &mut Context<'_, '_>, job: &JobReport) -> String {
    let id = &job.id;
    let when = if order(cx, id, JobOrder::Pause) { "now" } else { "shortly" };
    let text = format!(
        "collective: interrupted; job {id} pauses {when}: nodes that have begun finish, and the others stay untouched\n\
         for the state of each node: collective jobs show {id}\n\
         to continue: collective jobs resume {id}\n"
    );
    text.lines().map(|line| cx.hint(line) + "\n").collect()
}

/// Returns the result of a node for which the driver has sent none, from its stored state.
fn result_of(node: JobNode, job: &JobReport, abort: Option<&Abort>) -> ActionResult {
    let refusal = match (node.state, abort) {
        (JobNodeState::Waiting | JobNodeState::Running, Some(Abort::Lost(why))) => {
            Refusal::new(ErrorCode::Indeterminate, format!("lost contact with the job: {why}"), "")
        }
        (JobNodeState::Waiting, Some(Abort::TimedOut)) => Refusal::not_begun_in_time(),
        _ => return node.into_result(job.state),
    };
    ActionResult::not_run(node.node, None, refusal)
}

/// Returns the message for a job that has not finished all its nodes.
fn next_step(job: &JobReport, abort: Option<&Abort>) -> Option<Note> {
    let (id, reason) = (&job.id, job.reason.as_deref().unwrap_or_default());
    match (abort, job.state) {
        (Some(Abort::Lost(_)), _) => {
            let text = format!("job {id} finishes the nodes that have begun, and then pauses; check on another member");
            Some(Note::info(text).with_command(format!("collective jobs show {id}")).about(Subject::OtherHost))
        }
        (None, JobState::Paused) => Some(Note::info(format!("job {id} is paused: {reason}; {}", way_forward(job)))),
        (None, JobState::Cancelled) => Some(Note::info(format!("job {id} was {reason}"))),
        _ => None,
    }
}

/// Returns the command that resumes a stopped job.
fn way_forward(job: &JobReport) -> String {
    let id = &job.id;
    let wrong_file = Some(collective_types::bmc::ExitStatus::WrongFile as i32);
    if job.spec.is_firmware_update() && job.nodes.iter().any(|node| node.status == wrong_file) {
        format!("end it, and start a new job with the right file: collective jobs cancel {id}")
    } else if job.counts.failed > 0 {
        format!("to try again: collective jobs retry {id}")
    } else if job.counts.unknown > 0 {
        format!(
            "if the step has worked: collective jobs continue {id}; to repeat it: collective jobs retry {id} --unknown"
        )
    } else {
        format!("to continue: collective jobs resume {id}")
    }
}
