//! Warns a client whose request boots nodes on which an installer is armed.

use std::time::Duration;

use collective_api::operation::Operation;
use collective_api::text::armed_note;
use collective_api::{Note, Request, Response, call};
use tokio::time::Instant;

use super::api::Api;
use super::caller::Caller;

/// How long the lookup may take. The warning is only advice, so the response does without it after that.
const LOOKUP_WITHIN: Duration = Duration::from_secs(1);

/// Returns the noderange that a request, or the job that it previews, would boot.
pub(super) fn booted_by(request: &Request) -> Option<String> {
    match request.previewed() {
        Request::Run(run) | Request::RunPaced(call::RunPaced { run, .. }) => {
            Operation::from_call(&run.action, &run.arguments).boots().then(|| run.nodes.clone())
        }
        Request::SubmitJob(call::SubmitJob { job, .. }) if Operation::from_job(job).boots() => Some(job.nodes.clone()),
        _ => None,
    }
}

/// Returns the warning for the result of [`booted_by`], if one of these nodes is armed.
pub(super) async fn warning(api: &Api, caller: &Caller, booted: Option<String>) -> Option<Note> {
    let noderange = booted?;
    let request = Request::Deployments(call::Deployments { nodes: Some(noderange.clone()) });
    match api.ask(request, &caller.until(Instant::now() + LOOKUP_WITHIN)).await.whole() {
        Response::Deployments(found) => armed_note(&found.nodes, &noderange),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use collective_api::{JobAction, JobSpec};
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_call_or_job_that_boots_nodes_is_looked_up() {
        for (word, booted) in [("on", Some("n1")), ("reset", Some("n1")), ("off", None), ("status", None)] {
            let run = json!({ "request": "run", "nodes": "n1", "action": "power", "arguments": [word] });
            let run = serde_json::from_value(run).expect("a request");
            let action = Some(JobAction::new("power", &[word]));
            let job = Box::new(JobSpec { nodes: "n1".to_owned(), run: action, ..JobSpec::default() });
            for request in [run, Request::SubmitJob(call::SubmitJob { job, idempotency_key: None })] {
                assert_eq!(booted_by(&request).as_deref(), booted, "{request:?}");
            }
        }
    }
}
