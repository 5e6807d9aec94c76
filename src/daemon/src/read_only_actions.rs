//! Runs read-only actions on a member without quorum. The core decides for which nodes (its
//! `src/planner/src/actions/read_only.rs`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use collective_api::{ActionResult, ErrorCode, Refusal, TOKEN_WITHOUT_QUORUM};
use collective_planner::action_results::ActionResults;
use collective_planner::actions::read_only::OwnCopy;
use collective_planner::lookups::streaming::Answer;
use collective_types::name::{MemberName, NodeName};
use collective_types::time::Instant;
use futures_util::{StreamExt, stream};
use tokio::sync::oneshot;

use super::invocations::{Cause, refusal_of, status_and_error};
use crate::actions::{self, Action, Authority, Captured, Runner, Stop};
use crate::admin::Counts;
use crate::handler::answer_in_task;

/// The number of nodes that one request queries at a time.
const AT_ONCE: usize = 64;

/// An action that only reads, with its arguments.
#[derive(Debug)]
pub struct ReadOnlyAction {
    action: Action,
    arguments: Vec<String>,
    runner: Runner,
    counts: Arc<Counts>,
    /// The member's socket, through which the action can send queries.
    socket: String,
}

impl ReadOnlyAction {
    /// Creates a read-only action; none if the action may change anything with these arguments.
    pub(super) fn new(
        action: Action,
        arguments: &[String],
        runner: &Runner,
        counts: &Arc<Counts>,
        socket: String,
    ) -> Option<Self> {
        // `identify` is declared read-only but changes the LED, and a console takes the keyboard from its current user.
        let is_harmless = action.name != "identify" && !action.terminal;
        let only_reads = is_harmless && !action.changes_with(arguments);
        let (arguments, runner, counts) = (arguments.to_vec(), runner.clone(), Arc::clone(counts));
        only_reads.then_some(Self { action, arguments, runner, counts, socket })
    }

    /// Runs the action on a noderange outside the event loop, and responds. It is cancelled if the client disconnects.
    pub(super) fn begin(self, copy: OwnCopy, nodes: String, within: Duration, answer: oneshot::Sender<Answer>) {
        let until = actions::now() + within;
        answer_in_task(answer, async move { self.at_all(copy, nodes, until).await });
    }

    async fn at_all(&self, mut copy: OwnCopy, nodes: String, until: Instant) -> Result<ActionResults, Refusal> {
        let member = copy.member.clone();
        // That takes long for thousands of nodes.
        let read = tokio::task::spawn_blocking(move || {
            let nodes = copy.nodes(&nodes)?.into_iter();
            Ok::<Vec<_>, Refusal>(nodes.map(|node| (copy.attributes(&node), node)).collect())
        });
        let nodes = read.await.map_err(|error| Refusal::new(ErrorCode::Internal, error.to_string(), ""))??;
        tracing::info!(action = self.action.name, nodes = nodes.len(), "running a read-only action without quorum");
        let pending = stream::iter(nodes).map(|(attributes, node)| self.run_on_node(&member, node, attributes, until));
        let mut pending = pending.buffer_unordered(AT_ONCE);
        let mut results = ActionResults::default();
        while let Some(result) = pending.next().await {
            results.push(result);
        }
        results.sort();
        Ok(results)
    }

    async fn run_on_node(
        &self,
        member: &MemberName,
        node: NodeName,
        attributes: Result<BTreeMap<String, String>, Refusal>,
        deadline: Instant,
    ) -> ActionResult {
        let attributes = match attributes {
            Ok(attributes) => attributes,
            Err(refusal) => return ActionResult::not_run(node, None, refusal),
        };
        let authority = Authority { member: member.clone(), token: TOKEN_WITHOUT_QUORUM.to_owned(), deadline };
        let command =
            self.action.prepare(&node, &self.arguments, &authority, &|name| actions::look_up(&attributes, name));
        let mut result = ActionResult { token: Some(authority.token), ..ActionResult::new(node, Some(member.clone())) };
        let mut command = match command {
            Ok(command) => command,
            Err(error) => return ActionResult { error: Some(refusal_of(member, &error)), ..result },
        };
        // Detach the invocation from the node, so that no change of the node's claim extends or cancels it.
        command.node = None;
        command.env.insert("COLLECTIVE_SOCKET".to_owned(), self.socket.clone());
        let mut captured = Captured::default();
        let outcome = self.runner.run(command, |stream, line| captured.push(stream, line)).await;
        (result.output, result.stderr) = captured.into_lines();
        (result.status, result.error) = match outcome {
            Ok(outcome) if outcome.stopped == Some(Stop::Deadline) => {
                (None, Some(Refusal::new(ErrorCode::TimedOut, "timed out", "increase --timeout")))
            }
            Ok(outcome) => status_and_error(&outcome, member, Cause::MemberStopped),
            Err(busy) => (None, Some(Refusal::new(ErrorCode::TryAgain, busy.to_string(), "try again shortly"))),
        };
        // Counted only now, because a dropped action would never be counted as finished.
        self.counts.action_begins();
        self.counts.action_ended(&self.action.name, result.status == Some(0));
        result
    }
}
