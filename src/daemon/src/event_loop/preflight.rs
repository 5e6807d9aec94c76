//! Runs the preflight checks of a request outside the event loop, and passes it to the core only if they pass.
//!
//! ```text
//! request -> rights -> dry run in the core -> checks in a child process -> the write, or the response of the dry run
//! ```

pub(crate) mod process;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use collective_api::{Done, ErrorCode, JobNodeState, JobOrder, JobState, Notes, Refusal, Request, Response, call};
use collective_provision::preflight::Preflight;

use super::EventLoop;
use super::delegate::Delegate;
use crate::handler::{PendingRequest, answer_in_task};

impl EventLoop {
    /// Returns whether a request may need preflight checks. A simulation has neither processes nor boot services.
    pub(super) fn needs_preflight(&self, request: &Request) -> bool {
        self.machine.has_threads() && (resumed_job(request).is_some() || Preflight::for_request(request).is_some())
    }

    pub(super) fn begin_preflight(&self, asked: PendingRequest) {
        let delegate = self.delegate_for(&asked.by, asked.within);
        // R18: a write must not begin after its client has given up.
        answer_in_task(asked.answer, async move { serve(&delegate, asked.request).await });
    }
}

async fn serve(delegate: &Delegate, request: Request) -> Result<Response, Refusal> {
    let Some(preflight) = Preflight::for_request(&request) else {
        if let Some(preflight) = resumption(delegate, &request).await? {
            process::run(delegate, preflight).await?;
        }
        return Ok(delegate.pass_to_core(request).await);
    };
    // R14: this passes the read barrier, so the checks see every acknowledged write. Its refusals are also cheaper.
    let dry_run = Done::try_from(delegate.pass_to_core(request.previewed().to_dry_run()).await)?;
    // A repeated submission must return its job, whatever has changed since.
    let is_repeated = matches!(request.previewed(), Request::SubmitJob { .. }) && dry_run.changed == Some(false);
    // The commands that build a version have printed its warnings before the upload.
    let has_notes = request.is_dry_run() || !matches!(preflight, Preflight::Version(_) | Preflight::OverlayForAll(_));
    let notes = if is_repeated { Notes::new() } else { process::run(delegate, preflight).await? };
    let mut response =
        if request.is_dry_run() { Response::Done(dry_run) } else { delegate.pass_to_core(request).await };
    if has_notes && let Response::Done(done) = &mut response {
        done.notes.splice(..0, notes);
    }
    Ok(response)
}

/// Returns the ID of the job that a request lets begin further nodes.
fn resumed_job(request: &Request) -> Option<&String> {
    match request {
        Request::ControlJob(call::ControlJob { order: JobOrder::Pause | JobOrder::Cancel, .. }) => None,
        Request::ControlJob(call::ControlJob { job, .. }) | Request::RetryJobNodes(call::RetryJobNodes { job, .. }) => {
            Some(job)
        }
        _ => None,
    }
}

/// Returns what to check before a job goes on; none if it deploys nothing, or if the core will refuse the order.
async fn resumption(delegate: &Delegate, request: &Request) -> Result<Option<Preflight>, Refusal> {
    Done::try_from(delegate.pass_read_barrier().await)?;
    let job = match delegate.call(call::Jobs { job: resumed_job(request).cloned(), nodes: true, stale: true }).await {
        Ok(mut found) => found.jobs.pop(),
        Err(refusal) if refusal.code == ErrorCode::NotFound => None,
        Err(refusal) => return Err(refusal),
    };
    let Some(job) = job.filter(|job| job.state != JobState::Cancelled) else { return Ok(None) };
    let Some(deployment) = job.spec.deploy else { return Ok(None) };
    let mut named = BTreeSet::new();
    let repeated: &[JobNodeState] = match request {
        Request::ControlJob(call::ControlJob { order: JobOrder::Retry, .. }) => &[JobNodeState::Failed],
        Request::ControlJob(call::ControlJob { order: JobOrder::RetryUnknown, .. }) => {
            &[JobNodeState::Failed, JobNodeState::Unknown]
        }
        Request::RetryJobNodes(call::RetryJobNodes { nodes: None, skip_step: false, .. }) => &[JobNodeState::Unknown],
        Request::RetryJobNodes(call::RetryJobNodes { nodes: Some(nodes), skip_step: false, .. }) => {
            named.extend(delegate.call(call::Expand { expression: nodes.clone(), stale: true }).await?.nodes);
            &[]
        }
        _ => &[],
    };
    let mut nodes = BTreeSet::new();
    for found in job.nodes {
        let is_named = named.contains(&found.node) && found.state != JobNodeState::Done;
        if found.state == JobNodeState::Waiting || repeated.contains(&found.state) || is_named {
            nodes.insert(found.node);
        }
    }
    Ok(Some(Preflight::Resumption { nodes, deployment, anyway: job.spec.anyway }))
}
