//! Remembers what became of the steps of jobs on this manager, and tells a driver that has lost a result.
//!
//! The question is routed like an action, and answered once the step runs no longer. From then on the attempt cannot start
//! here, even if its request is still on its way. Nothing is stored on disk, so a new manager knows no outcome.

use std::collections::BTreeMap;

use collective_api::{ActionResult, ErrorCode, Refusal};
use collective_types::manager_record::FencingToken;
use collective_types::name::NodeName;

use super::starting::not_managed;
use super::{ActionInputs, Actions, Batch};
use crate::action_results::keep_end;
use crate::calls::Asker;
use crate::calls::encoding::Task;
use crate::context::Context;
use crate::event::RequestId;

/// The answer if the attempt has not started, and never will.
pub(crate) const WITHDRAWN: &str = "the step was withdrawn before it started";
/// The answer if the attempt may have run on another manager.
pub(crate) const NO_RECORD: &str = "the node's manager failed or changed; the action may or may not have completed";
/// How many attempts are remembered. A job has at most 500 in progress.
const ATTEMPTS_MAX: usize = 4_096;

/// The number of an attempt, which rises with time, and the ID of its node.
pub(super) type AttemptId = (u64, NodeName);

/// The latest attempts.
#[derive(Debug, Default)]
pub(super) struct Attempts(BTreeMap<AttemptId, Attempt>);

#[derive(Debug, Default)]
struct Attempt {
    /// The token under which it came here, while it has not started.
    unstarted_under: Option<FencingToken>,
    result: Option<ActionResult>,
    /// Whether a driver was told its outcome.
    is_closed: bool,
}

impl Attempts {
    fn entry(&mut self, id: AttemptId, token: Option<FencingToken>) -> &mut Attempt {
        if self.0.len() >= ATTEMPTS_MAX && !self.0.contains_key(&id) {
            self.0.pop_first();
        }
        self.0.entry(id).or_insert_with(|| Attempt { unstarted_under: token, ..Attempt::default() })
    }

    pub(super) fn on_start(&mut self, id: AttemptId) {
        self.entry(id, None).unstarted_under = None;
    }

    pub(super) fn on_end(&mut self, id: AttemptId, result: &ActionResult) {
        let attempt = self.entry(id, None);
        if result.error.as_ref().is_some_and(|error| error.code == ErrorCode::TryAgain) {
            attempt.unstarted_under = result.token.as_ref().and_then(|token| token.parse().ok());
        } else {
            keep_end(attempt.result.insert(result.clone()));
        }
    }
}

impl Actions {
    /// Notes the queued nodes of a batch that is a step of a job, and drops those whose attempts are closed.
    pub(super) fn note_attempts(&mut self, cx: &Context, inputs: ActionInputs<'_>, key: u64) {
        let Some(batch) = self.batches.get_mut(&key) else { return };
        let Some(attempt) = batch.by.attempt else { return };
        let is_closed = |node: &mut NodeName| {
            let id = inputs.data.documents.values().node_id(node).clone();
            self.attempts.entry((attempt, id), inputs.ownership.token(node)).is_closed
        };
        let closed: Vec<_> = batch.queue.extract_if(.., is_closed).collect();
        for node in closed {
            let refusal = Refusal::new(ErrorCode::Indeterminate, "another member has taken over the job", "");
            self.note_not_begun(cx, key, &node, &refusal);
            self.close(key, ActionResult::not_run(node, cx.name.clone(), refusal));
        }
    }

    /// Answers the question for an attempt, for the queued nodes of a batch on which it runs no longer.
    pub(super) fn answer_outcomes(&mut self, cx: &Context, inputs: ActionInputs<'_>, key: u64) {
        let Some(batch) = self.batches.get_mut(&key) else { return };
        let Task::Outcome { attempt } = batch.task else { return };
        let mut later = Vec::new();
        for node in std::mem::take(&mut batch.queue) {
            let id = (attempt, inputs.data.documents.values().node_id(&node).clone());
            if inputs.ownership.is_about_to_act(&node)
                || self.jobs.values().any(|job| job.attempt.as_ref() == Some(&id))
            {
                later.push(node);
                continue;
            }
            let acts =
                inputs.ownership.claim_valid_until(cx, inputs.leases, &node).is_some_and(|end| end > cx.now.boot);
            let known = self.attempts.entry(id, None);
            known.is_closed = true;
            let refused = |refusal| ActionResult::not_run(node.clone(), cx.name.clone(), refusal);
            let result = match &known.result {
                Some(result) => ActionResult { node: node.clone(), ..result.clone() },
                None if !acts => refused(not_managed(cx, &node)),
                // With the same token, no other member has managed the node since the attempt came here.
                None if known.unstarted_under == inputs.ownership.token(&node) => {
                    refused(Refusal::new(ErrorCode::ConditionFailed, WITHDRAWN, ""))
                }
                None => refused(Refusal::new(ErrorCode::Indeterminate, NO_RECORD, "")),
            };
            self.on_result(cx, key, result);
        }
        self.batches.entry(key).and_modify(|batch| batch.queue = later);
    }

    /// Passes the results of a batch on as they come, if a driver on this member has asked for them.
    pub(super) fn pass_results_to_driver(&mut self, cx: &mut Context, key: u64) {
        if let Some(Batch { asker: Asker::Request(request), results, .. }) = self.batches.get_mut(&key)
            && request.is_of_job()
        {
            cx.out.job_results.extend(std::iter::from_fn(|| results.pop_front()).map(|result| (*request, result)));
        }
    }

    /// Forgets the request of a driver that has lost its job. No further node starts, and running actions go on.
    pub(crate) fn withdraw(&mut self, cx: &mut Context, request: RequestId) {
        let found = self.batches.iter().find(|(_, batch)| batch.asker == Asker::Request(request));
        let Some(key) = found.map(|(key, _)| *key) else { return };
        let refusal = Refusal::new(ErrorCode::TryAgain, "not started, because the job moves to another member", "");
        self.begin_no_more(cx, key, &refusal);
        self.batches.remove(&key);
        // Their managers ask before they start on further nodes.
        self.elsewhere.give_up(|call| call.purpose.batch == key);
    }
}
