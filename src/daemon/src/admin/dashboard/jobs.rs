//! The dashboard's progress of running and paused jobs.

use collective_api::{JobNodeState, JobProgress, JobState};
use maud::{Markup, html};

use super::text;

/// How many jobs are shown.
const SHOWN_MAX: usize = 10;

/// Returns a line and a bar for each of the latest jobs; nothing without jobs.
pub(super) fn progress(jobs: &[JobProgress]) -> Markup {
    html! {
        @if !jobs.is_empty() {
            h2 { "Jobs" }
            @for job in jobs.iter().rev().take(SHOWN_MAX) {
                table {
                    tr {
                        td .state.(if job.state == JobState::Running { "good" } else { "warning" }) { (job.state.word()) }
                        td .nodes { (job.operation) " (" (job.id) "): " (job.counts.words()) }
                    }
                }
                (text::bar(&JobNodeState::ALL.map(|state| (class(state), job.counts.of(state)))))
            }
        }
    }
}

const fn class(state: JobNodeState) -> &'static str {
    match state {
        JobNodeState::Done => "good",
        JobNodeState::Running => "warning",
        JobNodeState::Failed | JobNodeState::Unknown => "critical",
        JobNodeState::Waiting => "unknown",
    }
}
