//! Tests of how many jobs are stored, and for how long.

use collective_api::{JobAction, JobSpec, JobState, call};
use collective_planner::jobs::record::JobName;

use super::*;

const DAY_MS: u64 = 86_400_000;

impl Lone {
    /// Sends a request, and returns its response once everything is saved.
    fn response_to(&mut self, request: Request) -> Response {
        self.request(request);
        loop {
            self.wake_after(Duration::from_millis(1));
            self.finish_saves();
            if let Some(response) = self.replies.pop() {
                return response;
            }
        }
    }

    /// Submits a job of one step.
    fn submit(&mut self, node: &str) -> Response {
        let job = JobSpec { nodes: node.to_owned(), run: Some(JobAction::new("flash", &[])), ..JobSpec::default() };
        let idempotency_key = Some(self.requests.to_string());
        self.response_to(Request::SubmitJob(call::SubmitJob { job: Box::new(job), idempotency_key }))
    }

    fn listed_jobs(&self) -> Vec<JobState> {
        let request = Request::Jobs(call::Jobs { job: None, nodes: false, stale: true });
        let snapshot = self.core.view().snapshot_for(&request, self.now).expect("a read");
        let Response::Jobs(found) = snapshot.answer(&request) else { panic!("no jobs") };
        found.jobs.iter().map(|job| job.state).collect()
    }

    fn stored_jobs(&self) -> usize {
        JobName::all(self.core.view().documents().values()).count()
    }
}

/// Starts a member with the nodes n1 to n200.
fn with_nodes() -> Lone {
    let mut lone = Lone::start();
    let assignments = vec!["collective.managercandidates=mgt1".to_owned()];
    let defined = lone.response_to(Request::DefineNodes { nodes: "n[1-200]".to_owned(), assignments });
    assert!(matches!(defined, Response::Done(_)), "{defined:?}");
    lone
}

/// Lets every action fail, until no job is left running.
fn wait_until_all_have_failed(lone: &mut Lone) {
    for _ in 0..500 {
        if lone.listed_jobs().iter().all(|state| *state == JobState::Failed) {
            return;
        }
        for (id, node) in std::mem::take(&mut lone.jobs).into_iter().zip(std::mem::take(&mut lone.ran)) {
            let result = ActionResult { status: Some(1), ..ActionResult::new(node, None) };
            lone.handle(Event::JobDone { id, result });
        }
        lone.wake_after(Duration::from_millis(100));
        lone.finish_saves();
    }
    panic!("{:?}", lone.listed_jobs());
}

#[test]
fn a_finished_job_expires_after_a_week_and_the_next_submission_deletes_it() {
    let mut lone = with_nodes();
    lone.submit("n1");
    wait_until_all_have_failed(&mut lone);
    lone.now.wall.0 += 6 * DAY_MS;
    assert_eq!(lone.listed_jobs(), [JobState::Failed]);
    lone.now.wall.0 += 2 * DAY_MS;
    assert_eq!(lone.listed_jobs(), []);
    lone.submit("n1");
    assert_eq!((lone.listed_jobs(), lone.stored_jobs()), (vec![JobState::Running], 2), "the clock has jumped");
    wait_until_all_have_failed(&mut lone);
    lone.now.boot = lone.now.boot + Duration::from_millis(DAY_MS);
    lone.now.wall.0 += DAY_MS;
    for _ in 0..100 {
        lone.wake_after(Duration::from_millis(100));
        lone.finish_saves();
    }
    lone.submit("n1");
    assert_eq!((lone.listed_jobs().len(), lone.stored_jobs()), (2, 2));
}

#[test]
fn unfinished_jobs_are_limited_and_the_oldest_finished_ones_are_deleted() {
    let mut lone = with_nodes();
    for number in 1..=200 {
        assert!(matches!(lone.submit(&format!("n{number}")), Response::Jobs(_)));
    }
    let refused = lone.submit("n1");
    assert!(matches!(&refused, Response::Error(it) if it.error.code == ErrorCode::TryAgain), "{refused:?}");
    for _ in 0..3 {
        wait_until_all_have_failed(&mut lone);
        assert!(matches!(lone.submit("n1"), Response::Jobs(_)));
    }
    assert_eq!(lone.stored_jobs(), 203, "their idempotency keys last for a day");
    wait_until_all_have_failed(&mut lone);
    lone.now.wall.0 += 2 * DAY_MS;
    lone.submit("n1");
    assert_eq!(lone.stored_jobs(), 201);
}

#[test]
fn the_core_runs_no_firmware_update_without_a_job() {
    let mut lone = with_nodes();
    let refused = lone.response_to(Request::run("n1", "firmware-install", vec!["file".to_owned()]));
    assert!(matches!(&refused, Response::Error(it) if it.error.code == ErrorCode::Usage), "{refused:?}");
    assert_eq!(lone.ran.len(), 0);
    lone.request(Request::run("n1", "firmware-versions", Vec::new()));
    assert_eq!(lone.ran.len(), 1);
}
