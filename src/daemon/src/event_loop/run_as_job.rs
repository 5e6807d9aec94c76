//! Serves the request `run` for an operation that runs as a job: submits one, and collects its results.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::time::Duration;

use collective_api::operation::{Circumstances, Execution, Operation};
use collective_api::{ActionResult, ErrorCode, JobReport, JobSpec, Ran, Refusal, Request, Response, StoredJobs, call};
use collective_types::name::{MemberName, NodeName};
use tokio::time::{sleep, timeout_at};

use super::EventLoop;
use super::delegate::Delegate;
use crate::handler::{PendingRequest, answer_in_task};

const POLL_EVERY: Duration = Duration::from_millis(200);

/// Returns whether the request `run` submits a job. Where possible, it stays a direct call if it is a step that must
/// end with another action, or if its client follows it with `run-so-far`.
pub(super) fn runs_as_job(operation: Operation, is_tied_to_caller: bool) -> bool {
    operation.execution(Circumstances { is_tied_to_caller, ..Circumstances::default() }) != Execution::Direct
}

impl EventLoop {
    /// Runs a job in place of a request. The job is attached, so it pauses once the client has stopped waiting.
    pub(super) fn run_as_job(&self, spec: JobSpec, asked: PendingRequest) {
        let delegate = self.delegate_for(&asked.by, asked.within);
        let spec = JobSpec { attached: true, ..spec };
        answer_in_task(asked.answer, async move { run(&delegate, spec, asked.request).await.map(Response::Ran) });
    }
}

async fn run(delegate: &Delegate, spec: JobSpec, request: Request) -> Result<Ran, Refusal> {
    let execution = Operation::from_job(&spec).execution(Circumstances::default());
    let id = match delegate.call(call::SubmitJob { job: Box::new(spec), idempotency_key: None }).await {
        Ok(stored) => only_job(stored)?.id,
        Err(refusal) if execution.falls_back_after(refusal.code) => {
            return Ran::try_from(delegate.pass_to_core(request).await);
        }
        Err(refusal) => return Err(refusal),
    };

    let hint = format!("collective jobs show {id}");
    let mut fetched = BTreeMap::new();
    // At the deadline, the stored state of each node takes the place of its result.
    let _ = timeout_at(delegate.deadline, follow(delegate, &id, &mut fetched)).await;
    let job = read(delegate, &id, true).await.map_err(|refusal| {
        Refusal::new(ErrorCode::Indeterminate, format!("lost contact with job {id}: {refusal}"), &hint)
    })?;

    let mut ran = Ran::default();
    for node in job.nodes {
        let mut result = fetched.remove(&node.node).unwrap_or_else(|| node.into_result(job.state));
        if let Some(error) = result.error.as_mut().filter(|error| error.hint.is_empty()) {
            error.hint.clone_from(&hint);
        }
        ran.results.push(result);
    }
    Ok(ran)
}

/// Collects results until the job stops running. Errors are ignored, so that polling continues across a failover.
async fn follow(delegate: &Delegate, id: &str, results: &mut BTreeMap<NodeName, ActionResult>) {
    let mut cursors: BTreeMap<MemberName, u64> = BTreeMap::new();
    loop {
        sleep(POLL_EVERY).await;
        let Ok(job) = read(delegate, id, false).await else { continue };
        // The driver has a node's result before it marks the node as finished, so no result is missed.
        while let Some(driver) = &job.member {
            let after = cursors.entry(driver.clone()).or_default();
            let call = call::JobOutput { job: id.to_owned(), after: *after };
            match delegate.call(call::At { member: driver.clone(), call }).await {
                Ok(output) if !output.results.is_empty() => {
                    *after = output.next;
                    results.extend(output.results.into_iter().map(|result| (result.node.clone(), result)));
                }
                _ => break,
            }
        }
        if job.is_at_rest() {
            return;
        }
    }
}

async fn read(delegate: &Delegate, id: &str, nodes: bool) -> Result<JobReport, Refusal> {
    only_job(delegate.call(call::Jobs { job: Some(id.to_owned()), nodes, stale: false }).await?)
}

fn only_job(mut found: StoredJobs) -> Result<JobReport, Refusal> {
    found.jobs.pop().ok_or_else(call::unexpected_response)
}
