//! Tests which nodes are checked before a deployment job goes on.

use collective_api::{JobCounts, JobReport, Nodes, StoredJobs, call};
use serde_json::json;

use super::*;

/// Returns the nodes to check before an order, in a job whose nodes are named after their states.
async fn checked_nodes(state: JobState, order: &Request) -> Option<String> {
    let nodes = ["done", "failed", "running", "unknown", "waiting"].map(|it| json!({ "node": it, "state": it }));
    let job = json!({ "id": "1", "owner": "root", "submitted": "", "state": state, "counts": JobCounts::default(),
        "spec": { "nodes": "everything", "deploy": { "profile": "compute" } }, "nodes": nodes });
    let job: JobReport = serde_json::from_value(job).expect("a job");
    let delegate = Delegate::answered_by(move |request| {
        Some(match request {
            Request::Jobs { .. } => Response::Jobs(StoredJobs { jobs: vec![job.clone()], ..StoredJobs::default() }),
            Request::Expand(call::Expand { expression, .. }) => Response::Nodes(Nodes {
                nodes: expression.split(',').map(|name| name.parse().expect("a name")).collect(),
                ..Nodes::default()
            }),
            _ => Response::done("caught up"),
        })
    });
    match resumption(&delegate, order).await.expect("the job is read")? {
        Preflight::Resumption { nodes, .. } => Some(Vec::from_iter(nodes.iter().map(|node| node.as_str())).join(",")),
        other => panic!("{other:?}"),
    }
}

fn control(order: JobOrder) -> Request {
    Request::ControlJob(call::ControlJob { job: "1".to_owned(), order })
}

#[tokio::test]
async fn an_order_is_checked_for_the_nodes_that_it_lets_begin() {
    let retry = |nodes: Option<&str>, skip_step| {
        Request::RetryJobNodes(call::RetryJobNodes { job: "1".to_owned(), nodes: nodes.map(str::to_owned), skip_step })
    };
    for (order, expected) in [
        (control(JobOrder::Resume), "waiting"),
        (control(JobOrder::Retry), "failed,waiting"),
        (control(JobOrder::RetryUnknown), "failed,unknown,waiting"),
        (retry(None, false), "unknown,waiting"),
        (retry(Some("done,failed"), false), "failed,waiting"),
        (retry(Some("failed"), true), "waiting"),
    ] {
        assert!(resumed_job(&order).is_some(), "{order:?}");
        assert_eq!(checked_nodes(JobState::Paused, &order).await.as_deref(), Some(expected), "{order:?}");
        assert_eq!(checked_nodes(JobState::Cancelled, &order).await, None, "{order:?}");
    }
}

#[test]
fn no_check_can_keep_a_job_from_being_paused_or_cancelled() {
    assert_eq!(resumed_job(&control(JobOrder::Pause)), None);
    assert_eq!(resumed_job(&control(JobOrder::Cancel)), None);
}

#[tokio::test(start_paused = true)]
async fn only_a_repeated_submission_skips_the_checks() {
    // While no process may start, a request that is checked times out.
    let all = u32::try_from(process::PROCESSES.available_permits()).expect("a few");
    let _permits = process::PROCESSES.acquire_many(all).await.expect("it is never closed");
    let submission = json!({ "request": "submit-job", "job": { "nodes": "n1", "deploy": { "profile": "compute" } } });
    let deploy = json!({ "request": "deploy", "nodes": "n1", "profile": "compute" });
    for (body, changed, is_checked) in [(&submission, false, false), (&submission, true, true), (&deploy, false, true)]
    {
        let request = Request::from_json(body.to_string().as_bytes()).expect("a request");
        let delegate =
            Delegate::answered_by(move |_| Some(Response::Done(Done { changed: Some(changed), ..Done::default() })));
        let code = serve(&delegate, request).await.err().map(|refusal| refusal.code);
        assert_eq!(code, is_checked.then_some(ErrorCode::TimedOut), "{body}, changed: {changed}");
    }
}
