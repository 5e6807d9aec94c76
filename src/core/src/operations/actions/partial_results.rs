//! Streams the results of a long-running action before all nodes have finished.
//!
//! The manager sends the results that it has, and the number of nodes that remain. The caller immediately requests the
//! next chunk, and receives it when there are more results (long polling).

use std::time::Duration;

use collective_api::{ErrorCode, Refusal, Response, RunSoFar};
use collective_types::identity::MemberId;
use collective_types::time::Instant;

use super::{Actions, Batch};
use crate::calls::{self, Asker};
use crate::context::Context;
use crate::event::RequestId;

/// How often results are sent while the action is still running.
const EVERY: Duration = Duration::from_millis(500);
/// The same for the step of a job. If this member fails with a result unsent, that outcome is unknown.
const STEPS_EVERY: Duration = Duration::from_millis(30);

/// The progress of streaming a batch's results to the caller.
#[derive(Debug)]
pub(super) struct PartialResults {
    /// Whether it waits for a part.
    is_awaited: bool,
    /// The earliest time for the next partial response.
    at: Instant,
    every: Duration,
}

impl PartialResults {
    pub(super) fn new(now: Instant, is_step: bool) -> Self {
        let every = if is_step { STEPS_EVERY } else { EVERY };
        Self { is_awaited: true, at: now + every, every }
    }

    pub(super) const fn is_awaited(&self) -> bool {
        self.is_awaited
    }
}

impl Batch {
    /// Returns when the next results are sent to the member that waits for them; none if they are the last or there are
    /// none.
    fn early_due(&self) -> Option<Instant> {
        let is_wanted = matches!(self.asker, Asker::Call(..)) && self.early.is_awaited;
        (is_wanted && !self.results.is_empty() && !self.open.is_empty()).then_some(self.early.at)
    }
}

impl Actions {
    /// Sends the available results of a batch while other nodes are still running.
    pub(super) fn send_early(&mut self, cx: &mut Context, key: u64) {
        let Some(batch) = self.batches.get_mut(&key) else { return };
        let Asker::Call(from, id) = batch.asker else { return };
        if batch.early_due().is_none_or(|due| cx.now.boot < due) {
            return;
        }
        calls::send_part(cx, (from, id), &mut batch.results, batch.open.len());
        batch.early.is_awaited = false;
        batch.early.at = cx.now.boot + batch.early.every;
    }

    /// Records that another member waits for the next results of a batch. Returns false if the batch has ended.
    pub(super) fn await_more(&mut self, from: MemberId, id: u64) -> bool {
        let batch = self.batches.values_mut().find(|batch| batch.asker == Asker::Call(from, id));
        batch.map(|batch| batch.early.is_awaited = true).is_some()
    }

    /// Returns when results are sent early.
    pub(super) fn early_due(&self) -> Option<Instant> {
        self.batches.values().filter_map(Batch::early_due).min()
    }

    /// Gives a request a number by which its results are found before it is answered.
    pub(crate) fn number_run(&mut self, request: RequestId, number: Option<u64>) {
        let mut batches = self.batches.values_mut();
        if let Some(batch) = batches.find(|batch| batch.asker == Asker::Request(request)) {
            batch.number = number;
        }
    }

    /// Returns the next page of a request's results so far, skipping the first `after`.
    pub(crate) fn so_far(&self, number: u64, after: usize) -> Result<Response, Refusal> {
        let Some(batch) = self.batches.values().find(|batch| batch.number == Some(number)) else {
            return Err(Refusal::new(
                ErrorCode::NotFound,
                "this action has already finished",
                "for its result: collective log",
            ));
        };
        let results = batch.results.page(after);
        let left = batch.open.len() + batch.results.len().saturating_sub(after) - results.len();
        Ok(Response::RunSoFar(RunSoFar { results, left, ..RunSoFar::default() }))
    }
}
