//! Serves the request `run-paced`: runs an action on a few nodes at a time, or with arguments for each node.
//!
//! The nodes are divided into *calls*, which are ordinary `run` requests on behalf of the client. So each one is
//! authorized when its turn comes, the managers see nothing new, and nothing outlives the client.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use collective_api::operation::Operation;
use collective_api::{ActionResult, ErrorCode, JobSpec, Refusal, RunSoFar, call};
use collective_nodes::noderange;
use collective_planner::action_results::ActionResults;
use collective_types::name::NodeName;
use futures_util::{StreamExt, stream};
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

use super::EventLoop;
use super::delegate::Delegate;
use super::own_requests::{Client, Serve};
use crate::admin::RequestOrigin;
use crate::handler::answer_in_task;

/// How many calls of one request are in progress at a time. Each has an audit record of its own.
const CALLS_AT_ONCE: usize = 24;
/// The maximum number of nodes in a call, whose output is in memory without compression.
const CALL_NODES_MAX: usize = 100;
/// How long a call may take. No action has a longer timeout.
const CALL_WITHIN: Duration = Duration::from_hours(1);

/// The paced runs in progress.
#[derive(Debug, Default)]
pub(super) struct PacedRuns(Vec<Weak<PacedRun>>);

/// A request, and the results that it has so far.
#[derive(Debug)]
pub(super) struct PacedRun {
    request: call::RunPaced,
    user: Option<String>,
    progress: Mutex<Progress>,
}

#[derive(Debug, Default)]
struct Progress {
    nodes: usize,
    results: ActionResults,
}

impl Serve for call::RunPaced {
    fn serve(self, daemon: &mut EventLoop, client: Client) {
        let user = client.by.requester.as_ref().map(|requester| requester.user.clone());
        let run = Arc::new(PacedRun { request: self, user, progress: Mutex::default() });
        daemon.paced_runs.0.retain(|run| run.strong_count() > 0);
        daemon.paced_runs.0.push(Arc::downgrade(&run));

        let delegate = daemon.delegate_for(&client.by, client.within);
        answer_in_task(client.answer, async move { run.complete(&delegate).await });
    }
}

impl PacedRuns {
    /// Returns the run with this number. Its output may contain secrets, so a limited user finds only their own.
    pub(super) fn find(&self, number: u64, by: &RequestOrigin) -> Option<Arc<PacedRun>> {
        let limited_user = by.requester.as_ref().filter(|by| by.limited.is_some()).map(|by| &by.user);
        self.0.iter().filter_map(Weak::upgrade).find(|run| {
            run.request.run.number == Some(number) && (limited_user.is_none() || limited_user == run.user.as_ref())
        })
    }
}

impl PacedRun {
    /// Returns the next page of the results so far, skipping the first `after`.
    pub(super) fn so_far(&self, after: usize) -> RunSoFar {
        let progress = self.progress();
        let results = progress.results.page(after);
        let left = progress.nodes.saturating_sub(after).saturating_sub(results.len());
        RunSoFar { results, left, ..RunSoFar::default() }
    }

    fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs the action on all nodes, and returns a result for each.
    async fn complete(self: &Arc<Self>, delegate: &Delegate) -> Result<ActionResults, Refusal> {
        let call::RunPaced { ref run, named_at, at_once, at_once_percent, every_ms, .. } = self.request;
        self.check()?;
        let selected = delegate.call(call::Expand { expression: run.nodes.clone(), stale: false }).await?;
        let named_at = named_at.or(selected.named_at);
        let nodes = selected.into_machines().nodes;
        self.progress().nodes = nodes.len();

        // Without pauses there is one batch, in which the next node starts as soon as another has ended.
        let pace = JobSpec { at_once, at_once_percent, every_ms, ..JobSpec::default() };
        let at_once = pace.nodes_at_once(nodes.len()).min(nodes.len()).max(1);
        let batch_size = if every_ms.is_some() { at_once } else { usize::MAX };
        for (index, batch) in nodes.chunks(batch_size).enumerate() {
            // The pause follows the end of a batch, because an action may switch its node at any moment.
            if index > 0 {
                delegate.pause(Duration::from_millis(every_ms.unwrap_or_default())).await;
            }
            self.run_batch(delegate, batch, at_once, named_at).await;
        }

        let mut results = std::mem::take(&mut self.progress().results);
        results.sort();
        Ok(results)
    }

    fn check(&self) -> Result<(), Refusal> {
        let call::Run { action, arguments, .. } = &self.request.run;
        let operation = Operation::from_call(action, arguments);
        if operation.requires_job() {
            return Err(Refusal::runs_only_as_job(action));
        }
        // For other actions, the arguments decide what the member checks before the first node starts.
        if !self.request.node_arguments.is_empty() && operation != Operation::Shell {
            return Err(Refusal::new(ErrorCode::Usage, "only the action `shell` takes `node_arguments`", ""));
        }
        Ok(())
    }

    /// Runs the action on these nodes, and on at most `at_once` of them at a time.
    async fn run_batch(
        self: &Arc<Self>,
        delegate: &Delegate,
        nodes: &[NodeName],
        at_once: usize,
        named_at: Option<u64>,
    ) {
        let slots = &Semaphore::new(at_once);
        let calls = self.divide(nodes, at_once.div_ceil(CALLS_AT_ONCE).min(CALL_NODES_MAX));
        let run_in_turn = |nodes: Vec<NodeName>| async move {
            let _slots = slots.acquire_many(nodes.len() as u32).await;
            match self.call(delegate, &nodes, named_at).await {
                Ok(results) => {
                    // Long output is compressed, which must not delay the event loop.
                    let run = Arc::clone(self);
                    let _ = spawn_blocking(move || run.add(results)).await;
                }
                Err(refusal) => self.add(not_run(nodes, refusal)),
            }
        };
        stream::iter(calls).for_each_concurrent(CALLS_AT_ONCE, run_in_turn).await;
    }

    fn add(&self, results: Vec<ActionResult>) {
        for result in results {
            self.progress().results.push(result);
        }
    }

    /// Divides nodes into calls of at most this size. The nodes of a call have the same arguments.
    fn divide(&self, nodes: &[NodeName], size_max: usize) -> Vec<Vec<NodeName>> {
        let mut calls: Vec<Vec<NodeName>> = Vec::new();
        let mut last_with_arguments: BTreeMap<&[String], usize> = BTreeMap::new();
        for node in nodes {
            let arguments = self.arguments_of(node);
            match last_with_arguments.get(arguments) {
                Some(&index) if calls[index].len() < size_max => calls[index].push(node.clone()),
                _ => {
                    last_with_arguments.insert(arguments, calls.len());
                    calls.push(vec![node.clone()]);
                }
            }
        }
        calls
    }

    fn arguments_of(&self, node: &NodeName) -> &[String] {
        self.request.node_arguments.get(node).unwrap_or(&self.request.run.arguments)
    }

    /// Runs the action on the nodes of one call, unless the time is over or they are no longer the selected ones.
    async fn call(
        &self,
        delegate: &Delegate,
        nodes: &[NodeName],
        named_at: Option<u64>,
    ) -> Result<Vec<ActionResult>, Refusal> {
        let time_left = delegate.time_left();
        if time_left.is_zero() {
            return Err(Refusal::not_begun_in_time());
        }
        let delegate = delegate.within(time_left.min(CALL_WITHIN));

        let range = noderange::fold(nodes.iter().map(NodeName::as_str));
        if delegate.call(call::Expand { expression: range.clone(), stale: true }).await?.named_at > named_at {
            let message = "not started: a name of this batch now belongs to another node";
            return Err(Refusal::new(ErrorCode::ConditionFailed, message, "collective log --since 1h"));
        }

        // With a number, a power cycle does not become a job.
        let number = Some(self.request.run.number.unwrap_or_default());
        let arguments = self.arguments_of(&nodes[0]).to_vec();
        let call::Run { action, anyway, part_of, .. } = &self.request.run;
        let run = call::Run {
            nodes: range,
            action: action.clone(),
            arguments,
            number,
            anyway: *anyway,
            part_of: part_of.clone(),
        };
        Ok(delegate.call(run).await?.results)
    }
}

/// Returns the results of a call that was refused as a whole.
fn not_run(nodes: Vec<NodeName>, refusal: Refusal) -> Vec<ActionResult> {
    // Further lines point into the noderange of the call, which the user did not write.
    let refusal = Refusal { message: refusal.message.lines().next().unwrap_or_default().to_owned(), ..refusal };
    nodes.into_iter().map(|node| ActionResult::not_run(node, None, refusal.clone())).collect()
}
