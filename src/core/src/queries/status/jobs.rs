//! The health checks for jobs that wait for a person.

use collective_api::{Check, Health, JobState};
use collective_planner::jobs::reads::open_jobs;
use collective_planner::jobs::record::StoredJob;
use collective_types::count::count;

use crate::view::CoreView;

/// How many jobs get a health check of their own.
const NAMED_MAX: usize = 5;

impl CoreView<'_> {
    /// Returns a health check for each of the latest jobs that are paused, or have failed and are not closed.
    pub(super) fn health_of_jobs(&self) -> Vec<Health> {
        let jobs = open_jobs(self.data.documents.values(), self.cx.roster.version.generation, self.cx.now.wall);
        let mut health: Vec<_> = jobs.iter().rev().filter_map(check_of).collect();
        // Nodes that are out of service matter most.
        health.sort_by_key(|check| !check.is(Check::NodesLeftDrained));
        if health.len() > NAMED_MAX {
            let message = format!("{} paused or failed, too", count(health.len() - NAMED_MAX, "older job"));
            health.truncate(NAMED_MAX);
            health.push(Check::JobStalled.finding(message, "collective jobs list"));
        }
        health
    }
}

fn check_of(job: &StoredJob) -> Option<Health> {
    let (id, status) = (job.name.id(), &job.status);
    let subject = format!("job {id} ({})", job.public_operation());
    let (check, message) = if status.has_open_failures() && status.left_behind > 0 {
        (
            Check::NodesLeftDrained,
            format!("{subject} has run --before, but not --after, on {}", count(status.left_behind, "node")),
        )
    } else if status.state() == JobState::Paused {
        (Check::JobStalled, format!("{subject} is paused: {}", status.counts.words()))
    } else if job.is_failed_rollout() && !status.has_work() {
        (Check::JobFailed, format!("{subject} has not succeeded: {}", status.counts.words()))
    } else {
        return None;
    };
    Some(
        check.finding(
            message,
            format!("See its nodes with `collective jobs show {id}`; then retry, resume or cancel it"),
        ),
    )
}
