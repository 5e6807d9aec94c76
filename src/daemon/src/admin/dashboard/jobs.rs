//! The dashboard's progress of running and paused jobs, and of failed rollouts that are not closed.

use collective_api::{JOB_STATE, JobNodeState, JobProgress, JobState, NodesInState, Status};
use collective_nodes::noderange::with_dashes;
use maud::{Html, html};

use super::{controls, text};

/// How many jobs are shown.
const SHOWN_MAX: usize = 10;

/// Returns a line and a bar for each of the latest jobs; nothing without jobs.
pub(super) fn progress(status: &Status, is_signed_in: bool) -> Html {
    let jobs = &status.machines.jobs;
    html! {
        @if !jobs.is_empty() {
            h2 { "Jobs" @if status.may_have_stale_jobs() { small { "may be stale" } } }
            @for job in jobs.iter().rev().take(SHOWN_MAX) {
                table {
                    tr {
                        td .state.(if job.state == JobState::Running { "busy" } else { "warning" }) {
                            (job.state.word())
                        }
                        td .nodes { (job.operation) " " span .whole { "(" (job.id) "):" } " " (job.counts.words()) }
                    }
                    @for nodes in failures(status, job) {
                        tr {
                            td .state.critical { (nodes.state) }
                            td .nodes {
                                (with_dashes(&nodes.folded))
                                @for reason in &nodes.details { br; small { (reason) } }
                            }
                        }
                    }
                }
                (text::bar(&JobNodeState::ALL.map(|state| (class(state), job.counts.of(state)))))
                @if is_signed_in { (controls::job(job)) }
            }
        }
    }
}

/// Returns the nodes that have not succeeded in a job, with the first reasons.
fn failures<'a>(status: &'a Status, job: &'a JobProgress) -> impl Iterator<Item = &'a NodesInState> {
    status.machines.states.iter().filter(|nodes| nodes.monitor.strip_prefix(JOB_STATE) == Some(&job.id))
}

const fn class(state: JobNodeState) -> &'static str {
    match state {
        JobNodeState::Done => "good",
        JobNodeState::Running => "busy",
        JobNodeState::Failed | JobNodeState::Unknown => "critical",
        JobNodeState::Waiting => "unknown",
    }
}
