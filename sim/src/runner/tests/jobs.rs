//! Tests I20: which jobs must come to rest, and what members may report about the others.

use collective_api::{ErrorCode, JobCounts, JobSpec, Request, Response, StoredJobs};
use serde_json::json;

use super::stub::{Stub, refused, stub, under};
use crate::runner::Platform as _;

type Respond = fn(&Request) -> Option<Response>;

const AT_REST: Respond = |_| report("cancelled", false);
const RUNNING: Respond = |_| report("running", false);
const STALE: Respond = |_| report("running", true);
const REFUSED: Respond = |_| refused(ErrorCode::NoQuorum);
const SILENT: Respond = |_| None;

fn report(state: &str, stale: bool) -> Option<Response> {
    let report = json!({
        "id": "1", "owner": "root", "submitted": "", "spec": JobSpec::default(), "state": state,
        "counts": JobCounts::default(), "nodes": [{ "node": "n0", "state": "waiting" }],
    });
    let jobs = vec![serde_json::from_value(report).expect("a job report")];
    Some(Response::Jobs(StoredJobs { stale, jobs, ..StoredJobs::default() }))
}

/// Returns the violation if all members respond like this about a job on `n0`, or an empty text.
async fn violation(mut state: Stub, respond: Respond) -> String {
    state.respond = respond;
    let job = state.jobs.entry(0).or_default();
    job.id = Some("1".to_owned());
    job.targets = vec!["n0".parse().expect("a name")];
    job.was_at_site = true;

    let (runner, _) = state.into_runner();
    runner.check_jobs().await;
    runner.lock().checker.violations.first().map(|first| first.what.clone()).unwrap_or_default()
}

#[tokio::test(start_paused = true)]
async fn a_job_whose_owner_has_quorum_must_come_to_rest() {
    let owners: [fn() -> Stub; 3] = [
        || under("isolate = 'm2'"),
        || under("isolate = 'm2'").with_active_site(&[2]),
        || under("isolate = 'm2'").with_active_site(&[1, 2]),
    ];
    for owner in owners {
        assert_eq!(violation(owner(), AT_REST).await, "");
        assert!(violation(owner(), RUNNING).await.contains("does not come to rest"));
        assert!(violation(owner(), STALE).await.contains("no member has a current report"));
    }
}

#[tokio::test(start_paused = true)]
async fn each_report_of_a_job_without_quorum_must_be_stale_or_refused() {
    let owners: [fn() -> Stub; 4] = [
        || under("split = ['m0', 'm1', 'm2']"),
        || Stub { dead: vec![2], ..stub("").with_active_site(&[2]) },
        || under("split = ['m0', 'm1', 'm2']").with_active_site(&[1, 2]),
        // A site that is still being added needs the collective, too.
        || under("isolate = 'm2'").with_site(&[2]),
    ];
    for owner in owners {
        for respond in [AT_REST, STALE, REFUSED] {
            assert_eq!(violation(owner(), respond).await, "");
        }
        assert!(violation(owner(), RUNNING).await.contains("does not mark its report as stale"));
        assert!(violation(owner(), SILENT).await.contains("does not answer"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_job_need_not_end_while_its_quorum_includes_a_full_disk() {
    assert_eq!(violation(under("disk-full = 'm0'; disk-full = 'm1'"), RUNNING).await, "");
    assert!(violation(under("disk-full = 'm0'"), RUNNING).await.contains("does not come to rest"));
}
