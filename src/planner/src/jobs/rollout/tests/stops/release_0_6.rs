//! Tests that jobs which release 0.6 has stored go on with their own steps. Their progress refers to steps by number.

use serde_json::json;

use super::*;

/// For each job, its steps in release 0.6, and its definition as a member of that release has stored it.
const JOBS: &str = include_str!("release_0_6.txt");

/// Returns a driver that finds a job paused while its node is at a step. `attempt` is 0 if that step was not sent.
fn take_over(definition: &str, step: usize, attempt: u64) -> Harness {
    let status = json!({
        "term": 1, "driver": "mgt1", "order": 0, "stopped": "paused by ann", "is_cancelled": false,
        "is_attached": false, "failures": 0, "last_end_ms": null, "updated_ms": 1_000, "left_behind": 0,
        "counts": { "done": 0, "running": 1, "failed": 0, "unknown": 0, "waiting": 0 },
    });
    let progress = json!([{ "running": { "step": step, "attempt": attempt, "since_ms": 1_000 } }]);
    let mut job = Harness::new(1, paced("power", "on", 1));
    job.definition = serde_json::from_str(definition).expect("a definition");
    job.status = serde_json::from_value(status).expect("a status");
    job.progress = serde_json::from_value(progress).expect("the progress");
    job.fail_over();
    job
}

/// Resumes a job, lets every task succeed, and returns the tasks.
fn finish(job: &mut Harness) -> Vec<String> {
    let mut performed = Vec::new();
    let mut tasks = job.order(JobOrder::Resume);
    // A wait for the node begins with a pause.
    for _ in 0..60 {
        performed.extend(tasks.iter().map(|task| task["0 ".len()..].to_owned()));
        tasks = if tasks.is_empty() { job.after(Duration::from_secs(1)) } else { job.succeed(0) };
    }
    performed
}

#[test]
fn a_stored_job_that_is_paused_at_any_step_finishes_without_repeating_or_skipping_one() {
    for paragraph in JOBS.split("\n\n") {
        let (steps, definition) = paragraph.split_once('\n').expect("two lines");
        let steps: Vec<_> = steps.split(", ").collect();
        for step in 0..steps.len() {
            let mut job = take_over(definition, step, 0);
            assert_eq!(finish(&mut job), steps[step..], "{definition}");
            assert_eq!(job.status.state(), JobState::Done, "{definition}");

            let mut job = take_over(definition, step, 7);
            let performed = finish(&mut job);
            assert_eq!(performed[1..], steps[step + 1..], "{definition}");
            if job.rollout.steps[step].is_action() {
                assert_eq!(performed[0], "outcome?", "{} may have run already", steps[step]);
            }
            assert_eq!(job.status.state(), JobState::Done, "{definition}");
        }
    }
}
