//! Runs an action with different arguments for each node, or on a few nodes at a time. The client sends several
//! requests for this, so no further nodes start once it exits. Batches that change nodes are jobs instead (`job.rs`).

use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::thread::sleep;
use std::time::{Duration, Instant};

use collective_api::{ActionResult, ErrorCode, JobSpec, Ran, Refusal, Refused, Request, Response, RunSoFar, call};
use collective_types::name::NodeName;
use futures_util::{StreamExt, stream};

use super::rollout::AtOnce;
use super::{ActionCall, RUN_TIMEOUT, Run, failover};
use crate::context::{Context, Failure, refuse};

/// The maximum number of concurrent requests. The daemon limits the connections of each user.
const REQUESTS_MAX: usize = 24;
/// The maximum number of nodes in one request.
const NODES_A_REQUEST: usize = 1_000;

/// A node with its arguments, or with the reason why there are none.
pub(super) type NodeArguments = (NodeName, Result<Vec<String>, Refusal>);

impl Run {
    /// Runs an action on nodes, on at most `at_once` of them at the same time.
    pub(crate) fn ask_each(
        &mut self,
        cx: &mut Context<'_, '_>,
        action: &str,
        mut orders: Vec<NodeArguments>,
        at_once: Option<NonZeroUsize>,
    ) -> Result<Ran, Failure> {
        let own = self.run_options.at_once.and_then(|at_once| match at_once {
            AtOnce::Nodes(nodes) => Some(nodes),
            AtOnce::Percent(percent) => NonZeroUsize::new(
                JobSpec { at_once_percent: Some(percent), ..JobSpec::default() }.nodes_at_once(orders.len()),
            ),
        });
        let at_once = at_once.into_iter().chain(own).min();
        let mut ran = Ran::default();
        failover::replace(&mut ran, self.send_in_groups(cx, action, &orders, at_once)?);
        let late = failover::late_nodes(cx, &ran, within(self.deadline, RUN_TIMEOUT));
        orders.retain(|(node, _)| late.contains(node));
        if !orders.is_empty() {
            sleep(within(self.deadline, self.run_options.every.unwrap_or_default()));
            failover::replace(&mut ran, self.send_in_groups(cx, action, &orders, at_once)?);
        }
        Ok(self.with_left_out(ran))
    }

    /// Sends the requests, with an optional pause after each batch. The pause starts when the batch has ended: a node
    /// may be switched at any moment of its action.
    fn send_in_groups(
        &mut self,
        cx: &mut Context<'_, '_>,
        action: &str,
        orders: &[NodeArguments],
        at_once: Option<NonZeroUsize>,
    ) -> Result<Vec<ActionResult>, Failure> {
        let Some(pause) = self.run_options.every else { return self.send(cx, action, orders, at_once, 0) };
        let mut results = Vec::new();
        for group in orders.chunks(at_once.map_or(1, NonZeroUsize::get)) {
            if !results.is_empty() {
                sleep(within(self.deadline, pause));
            }
            let later = orders.len().saturating_sub(results.len() + group.len());
            results.extend(self.send(cx, action, group, None, later)?);
        }
        Ok(results)
    }

    /// Sends the requests. `later` more will follow.
    fn send(
        &mut self,
        cx: &mut Context<'_, '_>,
        action: &str,
        orders: &[NodeArguments],
        at_once: Option<NonZeroUsize>,
        later: usize,
    ) -> Result<Vec<ActionResult>, Failure> {
        let (nodes_max, requests_max) = shares(at_once);
        let mut results = Vec::new();
        let mut parts: Vec<(&[String], Vec<&NodeName>)> = Vec::new();
        let mut last_parts = BTreeMap::new();
        for (node, arguments) in orders {
            match arguments {
                Err(refusal) => results.push(ActionResult::not_run(node.clone(), None, refusal.clone())),
                Ok(arguments) => match last_parts.get(arguments).and_then(|at: &usize| parts.get_mut(*at)) {
                    Some((_, nodes)) if nodes.len() < nodes_max => nodes.push(node),
                    _ => {
                        last_parts.insert(arguments, parts.len());
                        parts.push((arguments, vec![node]));
                    }
                },
            }
        }
        let (dialer, deadline, limit) = (cx.dialer(), self.deadline, cx.timeout.unwrap_or(RUN_TIMEOUT));
        let with_request = |(arguments, nodes): (&[String], Vec<_>)| {
            let folded = failover::fold(nodes.iter().copied());
            let expand = Request::Expand(call::Expand { expression: folded.clone(), stale: true });
            (expand, self.request(&ActionCall::new(&folded, action, arguments), folded, None), nodes)
        };
        let parts: Vec<_> = parts.into_iter().map(with_request).collect();
        let named_at = self.named_at;
        let ask = async |(expand, request, nodes): (_, _, Vec<&NodeName>)| {
            let limit = within(deadline, limit);
            let answer = async {
                if limit.is_zero() {
                    return Ok(Refusal::not_begun_in_time().into());
                }
                let mut client = dialer.connect().await?;
                if named_at.is_some()
                    && let Response::Nodes(now) = client.request(&expand, limit).await?
                    && now.named_at > named_at
                {
                    let message = "not started: a name of this batch now belongs to another node";
                    return Ok(Refusal::new(ErrorCode::ConditionFailed, message, "collective log --since 1h").into());
                }
                Ok(client.request(&request, limit).await.unwrap_or_else(|error| in_doubt(error.into()).into()))
            };
            let answer: Result<Response, Refusal> = answer.await;
            let refusal = match answer {
                Ok(Response::Ran(ran)) => return ran.results,
                // Further lines point into the noderange of this part, which the user did not write.
                Ok(Response::Error(Refused { error })) => {
                    Refusal { message: error.message.lines().next().unwrap_or_default().to_owned(), ..error }
                }
                Ok(_) => Refusal::new(ErrorCode::Internal, "unexpected response from the daemon", ""),
                Err(refusal) => Refusal { message: format!("not started: {}", refusal.message), ..refusal },
            };
            nodes.into_iter().map(|node| ActionResult::not_run(node.clone(), None, refusal.clone())).collect()
        };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|error| refuse(ErrorCode::Internal, error.to_string(), ""))?;
        runtime.block_on(async {
            let mut answers = stream::iter(parts).map(&ask).buffer_unordered(requests_max);
            while let Some(more) = answers.next().await {
                results.extend_from_slice(&more);
                if let Some(so_far) = &mut self.so_far {
                    let left = orders.len().saturating_sub(results.len()) + later;
                    so_far.show(RunSoFar { results: more, left, ..RunSoFar::default() }, cx.io);
                }
            }
        });
        if let Some(so_far) = &mut self.so_far {
            so_far.erase();
        }
        Ok(results)
    }
}

/// Returns the result of a request that was sent. If the daemon ended meanwhile, other managers go on.
fn in_doubt(refusal: Refusal) -> Refusal {
    if refusal.code != ErrorCode::Unreachable {
        return refusal;
    }
    let message = format!("{}; the action may still be running", refusal.message);
    Refusal::new(ErrorCode::Indeterminate, message, "check on another member: collective jobs").for_other_host()
}

/// Shortens a time so that it ends by the deadline.
fn within(deadline: Option<Instant>, time: Duration) -> Duration {
    deadline.map_or(time, |deadline| time.min(deadline.saturating_duration_since(Instant::now())))
}

/// Returns how many nodes a request may name, and how many requests may run concurrently.
fn shares(at_once: Option<NonZeroUsize>) -> (usize, usize) {
    let Some(at_once) = at_once.map(NonZeroUsize::get) else { return (NODES_A_REQUEST, REQUESTS_MAX) };
    let nodes = at_once.div_ceil(REQUESTS_MAX);
    (nodes.min(NODES_A_REQUEST), at_once / nodes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_concurrency_limit_is_never_exceeded() {
        for at_once in (1..2_000).chain([usize::MAX]) {
            let (nodes, requests) = shares(NonZeroUsize::new(at_once));
            assert!((1..=at_once).contains(&(nodes * requests)) && requests <= REQUESTS_MAX, "{at_once}");
        }
    }
}
