//! `collective jobs`: lists the actions that are running on all members, and shows and controls stored jobs.

use std::thread::sleep;
use std::time::{Duration, Instant};

use clap::{Args, Subcommand};
use collective_api::{ErrorCode, JobOrder, JobReport, JobState, Note, Response, StoredJobs, call};
use collective_types::count::count;
use collective_types::name::MemberName;
use serde::Serialize;

use super::run::only_job;
use crate::context::{ANSWER_TIMEOUT, Context, Failure, OWN_COPY, refuse};
use crate::format::fold_for_people;
use crate::options::Format;
use crate::polling::is_transient;
use crate::progress::ProgressLine;
use crate::render::Form;
use crate::timeouts::WRITE_TIMEOUT;
use crate::versions::suggest_releases;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How long a control command may take to reach the job's driver. That covers a failover with the longest lease.
const ORDER_TIMEOUT: Duration = Duration::from_secs(30);

/// The arguments of `collective jobs`.
#[derive(Debug, Args)]
#[command(after_help = "\
Deployments, reboots, changes of BIOS settings and firmware, and commands that change nodes with
--at-once, --every or a rollout option are stored as jobs. If the member that drives a job fails,
another one continues it.
Pausing and cancelling withdraw the nodes whose operation has not begun; the others finish.

Without a subcommand, this lists the running actions and the unfinished jobs.")]
pub(crate) struct JobsArgs {
    #[command(subcommand)]
    action: Option<JobsAction>,
}

#[derive(Debug, Subcommand)]
enum JobsAction {
    /// List all jobs, including the finished ones of the last week
    List,
    /// Show the state of each node of a job
    Show {
        /// The ID of the job
        job: String,
    },
    /// Show the progress until the job ends or pauses; the exit code is 1 unless all nodes have succeeded
    Watch {
        /// The ID of the job
        job: String,
    },
    /// Begin no further node until the job is resumed
    Pause {
        /// The ID of the job
        job: String,
    },
    /// Continue a paused job with its waiting nodes
    Resume {
        /// The ID of the job
        job: String,
    },
    /// Try the failed nodes again, and continue with the waiting ones
    #[command(arg = crate::options::yes_flag())]
    Retry {
        /// Also repeat the nodes whose outcome is unknown, although they may have been changed
        #[arg(long)]
        unknown: bool,
        /// The ID of the job
        job: String,
        /// Only these nodes, whether they have failed or their outcome is unknown
        noderange: Option<String>,
    },
    /// Treat the last step of nodes as successful, and continue with their check
    #[command(arg = crate::options::yes_flag())]
    Continue {
        /// The ID of the job
        job: String,
        /// The nodes [default: those whose outcome is unknown]
        noderange: Option<String>,
    },
    /// End a job without its waiting nodes, or close one that has failed
    Cancel {
        /// Also end the nodes in progress before their next step; a power cycle is completed
        #[arg(long)]
        now: bool,
        /// The IDs of the jobs
        #[arg(required = true, value_name = "JOB")]
        job: Vec<String>,
    },
}

/// The answer of `jobs`, with `-o json`.
#[derive(Debug, Serialize)]
struct Jobs {
    /// `collective.jobs/1`.
    schema: &'static str,
    jobs: Vec<Job>,
    /// The running and paused jobs.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    stored: Vec<JobReport>,
}

/// A running action.
#[derive(Debug, Serialize)]
struct Job {
    /// The member that runs it, or where its requester waits.
    member: MemberName,
    under_way: String,
}

/// Runs a subcommand.
pub(crate) fn run(cx: &mut Context<'_, '_>, args: JobsArgs) -> Result<u8, Failure> {
    match args.action {
        None => overview(cx),
        Some(JobsAction::List) => show(cx, None),
        Some(JobsAction::Show { job }) => show(cx, Some(job)),
        Some(JobsAction::Watch { job }) => watch(cx, job),
        Some(JobsAction::Pause { job }) => control(cx, job, JobOrder::Pause),
        Some(JobsAction::Resume { job }) => control(cx, job, JobOrder::Resume),
        Some(JobsAction::Retry { job, noderange: None, unknown }) => {
            control(cx, job, if unknown { JobOrder::RetryUnknown } else { JobOrder::Retry })
        }
        Some(JobsAction::Retry { job, noderange: nodes, .. }) => {
            cx.call(call::RetryJobNodes { job: job.clone(), nodes, skip_step: false }, WRITE_TIMEOUT)?;
            await_order(cx, job, JobOrder::Retry)
        }
        Some(JobsAction::Continue { job, noderange: nodes }) => {
            cx.call(call::RetryJobNodes { job: job.clone(), nodes, skip_step: true }, WRITE_TIMEOUT)?;
            await_order(cx, job, JobOrder::Retry)
        }
        Some(JobsAction::Cancel { job, now }) => cancel(cx, job, now),
    }
}

/// Cancels jobs. All cancellations are stored first, so that no job continues while another one stops.
fn cancel(cx: &mut Context<'_, '_>, jobs: Vec<String>, now: bool) -> Result<u8, Failure> {
    for job in jobs.iter().cloned() {
        if now {
            cx.call(call::AbortJob { job }, WRITE_TIMEOUT)?;
        } else {
            cx.call(call::ControlJob { job, order: JobOrder::Cancel }, WRITE_TIMEOUT)?;
        }
    }
    for job in jobs {
        await_order(cx, job, JobOrder::Cancel)?;
    }
    Ok(0)
}

/// Prints all jobs, or one with its nodes.
fn show(cx: &mut Context<'_, '_>, job: Option<String>) -> Result<u8, Failure> {
    let is_one = job.is_some();
    let found = cx.call(call::Jobs { job, nodes: is_one, stale: true }, ANSWER_TIMEOUT)?;
    if found.stale {
        cx.note_stale(None, OWN_COPY)?;
    }
    let job = if is_one { Some(only_job(found.clone())?) } else { None };
    if found.jobs.is_empty() {
        cx.note("no jobs are stored")?;
    }
    cx.print(&Response::Jobs(found), Form::Plain)?;
    job.iter().try_for_each(|job| suggest_releases(cx, job))?;
    if let Some(JobReport { reason: Some(reason), state, .. }) = job {
        cx.note(Note::notice(format!("the job is {}: {reason}", state.word())))?;
    }
    Ok(0)
}

/// Polls a job until a condition holds, also across restarts and failovers. Returns none if the time runs out.
fn poll(
    cx: &mut Context<'_, '_>,
    id: &str,
    limit: Option<Duration>,
    mut is_over: impl FnMut(&JobReport) -> bool,
) -> Result<Option<JobReport>, Failure> {
    let began = Instant::now();
    while limit.is_none_or(|limit| began.elapsed() < limit) {
        match cx.call(call::Jobs { job: Some(id.to_owned()), nodes: false, stale: false }, ANSWER_TIMEOUT) {
            Ok(found) => {
                let job = only_job(found)?;
                if is_over(&job) {
                    return Ok(Some(job));
                }
            }
            Err(Failure::Refused(refusal)) if is_transient(&refusal) || refusal.code == ErrorCode::NoQuorum => {}
            Err(failure) => return Err(failure),
        }
        sleep(POLL_INTERVAL);
    }
    Ok(None)
}

fn watch(cx: &mut Context<'_, '_>, id: String) -> Result<u8, Failure> {
    // A daemon that is down from the start is an error.
    cx.call(call::Jobs { job: Some(id.clone()), nodes: false, stale: true }, ANSWER_TIMEOUT)?;
    let line = ProgressLine::new(cx);
    let job = poll(cx, &id, cx.timeout, |job| {
        let counts = job.counts;
        line.show((counts.total() - counts.waiting - counts.running) as u64, counts.total() as u64, &counts.words());
        job.is_at_rest()
    })?;
    drop(line);
    let Some(job) = job else {
        return Err(refuse(ErrorCode::TimedOut, "the job has not finished yet", format!("collective jobs show {id}")));
    };
    show(cx, Some(id))?;
    Ok(u8::from(job.state != JobState::Done))
}

/// Sends a control command to a job, and waits until its driver has applied it.
fn control(cx: &mut Context<'_, '_>, id: String, order: JobOrder) -> Result<u8, Failure> {
    cx.call(call::ControlJob { job: id.clone(), order }, WRITE_TIMEOUT)?;
    await_order(cx, id, order)
}

/// Waits until the driver of a job has applied a control command, and prints the job.
fn await_order(cx: &mut Context<'_, '_>, id: String, order: JobOrder) -> Result<u8, Failure> {
    let Some(job) = poll(cx, &id, cx.timeout.or(Some(ORDER_TIMEOUT)), |job| job.pending.is_none())? else {
        let message = "the order is stored, and takes effect once a member drives the job";
        return Err(refuse(ErrorCode::Indeterminate, message, "check the members: collective status"));
    };
    let has_failures = job.counts.failed + job.counts.unknown > 0;
    if order == JobOrder::Cancel && has_failures && job.spec.before.is_some() && job.spec.after.is_some() {
        cx.note(
            Note::notice("the job does not run --after on nodes that it may have damaged; to list them")
                .with_command(format!("collective jobs show {id}")),
        )?;
    }
    if order == JobOrder::Cancel && job.state == JobState::Failed {
        cx.note("the job had already ended; it is closed now, and cannot be retried")?;
    } else if matches!(order, JobOrder::Pause | JobOrder::Cancel)
        && matches!(job.state, JobState::Done | JobState::Failed)
    {
        cx.note(format!("the job has already finished, so there is nothing to {}", order.word()))?;
    }
    if matches!(cx.format, Format::Table | Format::Wide) {
        let counts = job.counts.words();
        cx.print_text(&match job.state {
            JobState::Failed => format!("job {id} has failed: {counts}\n"),
            JobState::Cancelled => format!("job {id} is cancelled: {}\n", counts.replace("waiting", "not started")),
            state => format!("job {id} is {}: {counts}\n", state.word()),
        })?;
        let has_failed_again = matches!(job.state, JobState::Failed | JobState::Paused);
        if matches!(order, JobOrder::Retry | JobOrder::RetryUnknown) && has_failed_again {
            cx.note(format!("the retry has not succeeded; for the causes: collective jobs show {id}"))?;
        }
    } else {
        cx.print(&Response::Jobs(StoredJobs { jobs: vec![job], ..StoredJobs::default() }), Form::Plain)?;
    }
    Ok(0)
}

/// Prints the unfinished jobs, and the running actions of each member.
fn overview(cx: &mut Context<'_, '_>) -> Result<u8, Failure> {
    // The user may see the running actions without the right to read jobs.
    let all =
        cx.call_if_permitted(call::Jobs { job: None, nodes: false, stale: true }, ANSWER_TIMEOUT)?.unwrap_or_default();
    let (stored, finished): (Vec<_>, Vec<_>) =
        all.jobs.into_iter().partition(|job| !job.is_at_rest() || job.state == JobState::Paused);
    let found = cx.call(call::Members { expression: None }, ANSWER_TIMEOUT)?;
    let mut jobs = Vec::new();
    let (alive, others): (Vec<_>, Vec<_>) = found.members.into_iter().partition(|member| member.is_alive());
    if !others.is_empty() {
        let names = fold_for_people(others.iter().map(|member| member.name.as_str()));
        cx.note(Note::caution(format!("incomplete: no response from {names}")))?;
    }
    for member in alive {
        match cx.call(call::Running { member: member.name.clone() }, ANSWER_TIMEOUT) {
            Ok(ran) => {
                let lines = ran.results.into_iter().flat_map(|result| result.output);
                jobs.extend(lines.map(|under_way| Job { member: member.name.clone(), under_way }));
            }
            // A user with rights for some nodes sees only their own jobs.
            Err(Failure::Refused(refusal)) if refusal.code == ErrorCode::Permission && !stored.is_empty() => break,
            // A permission error applies to all members.
            Err(Failure::Refused(refusal)) if refusal.code != ErrorCode::Permission => {
                cx.note(Note::caution(format!("incomplete: {}: {}", member.name, refusal.message)))?;
            }
            Err(failure) => return Err(failure),
        }
    }
    match cx.format {
        Format::Jsonl => jobs.iter().try_for_each(|job| cx.print_document(job, ""))?,
        Format::Json => cx.print_document(&Jobs { schema: "collective.jobs/1", jobs, stored }, "")?,
        _ => print_overview(cx, stored, jobs, finished.len())?,
    }
    Ok(0)
}

fn print_overview(
    cx: &mut Context<'_, '_>,
    stored: Vec<JobReport>,
    actions: Vec<Job>,
    finished: usize,
) -> Result<(), Failure> {
    let has_stored = !stored.is_empty();
    if has_stored {
        cx.print(&Response::Jobs(StoredJobs { jobs: stored, ..StoredJobs::default() }), Form::Plain)?;
    }
    if !actions.is_empty() {
        cx.print_text(if has_stored { "\n" } else { "" })?;
        let rows = actions.into_iter().map(|job| vec![job.member.to_string(), job.under_way]).collect();
        cx.print_table(&["MEMBER", "UNDER WAY"], rows)?;
    } else if !has_stored {
        cx.note("no actions are running")?;
    }
    if finished > 0 {
        cx.note(format!("to see {}: collective jobs list", count(finished, "finished job")))?;
    }
    Ok(())
}
