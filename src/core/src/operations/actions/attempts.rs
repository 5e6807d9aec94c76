//! Remembers the outcomes of job steps on this manager, so that a driver can query a result that it has lost.
//!
//! The query is routed like an action, and answered once the step is no longer running. From then on the attempt cannot
//! start here, even if its request is still on its way. Nothing is stored on disk, so a new manager knows no outcome.

use std::collections::{BTreeMap, BTreeSet};

use collective_api::{ActionResult, ErrorCode, Refusal};
use collective_planner::action_results::keep_end;
use collective_planner::jobs::outcome::{NO_RECORD, WITHDRAWN};
use collective_types::name::NodeName;

use crate::calls::Asker;
use crate::calls::encoding::Task;
use crate::context::Context;
use crate::event::{Effect, RequestId};
use crate::operations::actions::starting::not_managed;
use crate::operations::actions::{ActionInputs, Actions, Batch};

/// How many attempts are remembered. A job has at most 500 in progress.
const ATTEMPTS_MAX: usize = 4_096;

/// The number of an attempt, which rises with time, and the ID of its node.
pub(super) type AttemptId = (u64, NodeName);

/// The latest attempts.
#[derive(Debug, Default)]
pub(super) struct Attempts {
    known: BTreeMap<AttemptId, Attempt>,
    /// The highest number of any evicted attempt.
    forgotten: u64,
}

#[derive(Debug, Default)]
struct Attempt {
    has_started: bool,
    result: Option<ActionResult>,
    /// Whether a driver has withdrawn the attempt or has been sent its outcome.
    is_closed: bool,
}

impl Attempts {
    fn entry(&mut self, id: AttemptId) -> &mut Attempt {
        if self.known.len() >= ATTEMPTS_MAX
            && !self.known.contains_key(&id)
            && let Some(((number, _), _)) = self.known.pop_first()
        {
            self.forgotten = self.forgotten.max(number);
        }
        self.known.entry(id).or_default()
    }

    pub(super) fn is_closed(&self, id: &AttemptId) -> bool {
        self.known.get(id).is_some_and(|attempt| attempt.is_closed)
    }

    pub(super) fn on_start(&mut self, id: AttemptId) {
        self.entry(id).has_started = true;
    }

    pub(super) fn on_end(&mut self, id: AttemptId, result: &ActionResult) {
        let attempt = self.entry(id);
        attempt.has_started = result.error.as_ref().is_none_or(|error| error.code != ErrorCode::TryAgain);
        if attempt.has_started {
            keep_end(attempt.result.insert(result.clone()));
        }
    }
}

/// Returns the result of an attempt that is closed before it has started.
pub(super) fn withdrawn() -> Refusal {
    Refusal::new(ErrorCode::Withdrawn, WITHDRAWN, "")
}

impl Actions {
    /// Answers a driver's query for an attempt, or its withdrawal, for the queued nodes of a batch.
    pub(super) fn answer_outcomes(&mut self, cx: &mut Context, inputs: ActionInputs<'_>, key: u64) {
        let Some(batch) = self.batches.get_mut(&key) else { return };
        let (Task::Outcome { attempt } | Task::Withdraw { attempt }) = batch.task else { return };
        let is_withdrawal = matches!(batch.task, Task::Withdraw { .. });
        let mut later = Vec::new();
        let mut closed = BTreeSet::new();
        for node in std::mem::take(&mut batch.queue) {
            let id = (attempt, inputs.data.documents.values().node_id(&node).clone());
            let running =
                self.invocations.iter().find(|(_, running)| running.attempt.as_ref() == Some(&id)).map(|(id, _)| *id);
            if inputs.ownership.is_about_to_act(&node) || (running.is_some() && !is_withdrawal) {
                later.push(node);
                continue;
            }
            // The daemon may still hold it in a queue of its own.
            running.into_iter().for_each(|id| cx.out.push(Effect::Withdraw { id }));
            let result = self.close_attempt(cx, inputs, &node, id, is_withdrawal);
            closed.insert(node);
            self.on_result(cx, key, result);
        }
        self.batches.entry(key).and_modify(|batch| batch.queue = later);
        if !closed.is_empty() {
            self.drop_queued(cx, attempt, &closed);
        }
    }

    /// Closes an attempt, and returns the answer for the driver. The answer to a withdrawal has a status if the attempt
    /// has started.
    fn close_attempt(
        &mut self,
        cx: &Context,
        inputs: ActionInputs<'_>,
        node: &NodeName,
        id: AttemptId,
        is_withdrawal: bool,
    ) -> ActionResult {
        let acts = inputs.ownership.acts(cx, inputs.leases, node, cx.now.boot);
        let may_be_forgotten = id.0 <= self.attempts.forgotten;
        let known = self.attempts.entry(id);
        known.is_closed = true;
        let refused = |refusal| ActionResult::not_run(node.clone(), cx.name.clone(), refusal);
        match &known.result {
            _ if is_withdrawal && known.has_started => {
                ActionResult { status: Some(0), ..ActionResult::new(node.clone(), cx.name.clone()) }
            }
            Some(result) => ActionResult { node: node.clone(), ..result.clone() },
            None if !acts => refused(not_managed(cx, node)),
            None => {
                // The token proves that the attempt has not started since this member claimed the node.
                let token = if known.has_started || may_be_forgotten { None } else { inputs.ownership.token(node) };
                let unknown = refused(Refusal::new(ErrorCode::NoRecord, NO_RECORD, ""));
                ActionResult { token: token.map(|token| token.to_string()), ..unknown }
            }
        }
    }

    /// Takes nodes out of the queues of an attempt that is closed for them.
    fn drop_queued(&mut self, cx: &Context, attempt: u64, nodes: &BTreeSet<NodeName>) {
        let mut dropped = Vec::new();
        for (key, batch) in self.batches.iter_mut().filter(|(_, batch)| batch.by.attempt == Some(attempt)) {
            dropped.extend(batch.queue.extract_if(.., |node| nodes.contains(node)).map(|node| (*key, node)));
        }
        for (key, node) in dropped {
            self.note_not_begun(cx, key, &node, &withdrawn());
            self.close(key, ActionResult::not_run(node, cx.name.clone(), withdrawn()));
        }
    }

    /// Returns whether a step of a job changes a node here, or its result is yet to be sent to the driver.
    pub(crate) fn has_unfinished_steps(&self) -> bool {
        self.invocations.iter().any(|(id, running)| running.attempt.is_some() && self.begun.contains_key(id))
            || self.batches.values().any(|batch| batch.by.attempt.is_some() && !batch.results.is_empty())
    }

    /// Starts no further step of a job, because this member is about to stop.
    pub(crate) const fn hold_steps(&mut self) {
        self.are_steps_held = true;
    }

    /// Starts a driver's request on no further node. It is answered as usual, with `TryAgain` for those nodes.
    pub(crate) fn recall(&mut self, cx: &mut Context, request: RequestId) {
        let found = self.batches.iter_mut().find(|(_, batch)| batch.asker == Asker::Request(request));
        let Some((&key, batch)) = found else { return };
        batch.is_recalled = true;
        batch.strays.take().into_iter().for_each(|result| self.close(key, result));
        self.fail_queued(cx, key, &Refusal::new(ErrorCode::TryAgain, WITHDRAWN, ""));
    }

    /// Passes the results of a batch on as they come, if a driver on this member has asked for them.
    pub(super) fn pass_results_to_driver(&mut self, cx: &mut Context, key: u64) {
        if let Some(Batch { asker: Asker::Request(request), results, .. }) = self.batches.get_mut(&key)
            && request.is_of_job()
        {
            cx.out.job_results.extend(std::iter::from_fn(|| results.pop_front()).map(|result| (*request, result)));
        }
    }

    /// Forgets the request of a driver that has lost its job. No further node starts, and running actions continue.
    pub(crate) fn withdraw(&mut self, cx: &mut Context, request: RequestId) {
        self.recall(cx, request);
        let found = self.batches.iter().find(|(_, batch)| batch.asker == Asker::Request(request));
        let Some(key) = found.map(|(key, _)| *key) else { return };
        self.batches.remove(&key);
        // Their managers ask before they start on further nodes.
        self.elsewhere.give_up(|call| call.purpose.batch == key);
    }
}
