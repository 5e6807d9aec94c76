//! Holds the results of an attached job on its driver until the client has fetched them. Output is never stored in the
//! database: it may be large, or secret.

use std::time::Duration;

use collective_api::{ActionResult, JobOutput};
use collective_planner::action_results::ActionResults;
use collective_types::time::Instant;

/// How long results are kept after the client has last asked.
const KEPT_FOR: Duration = Duration::from_secs(60);

/// The results that a client has not confirmed yet.
#[derive(Debug)]
pub(crate) struct OutputQueue {
    results: ActionResults,
    /// The number of the first one.
    first: u64,
    pub(crate) expires_at: Instant,
}

impl OutputQueue {
    /// Creates a queue. Its numbers begin at the driver's term, so they are above those of all former drivers.
    pub(crate) fn new(term: u64, now: Instant) -> Self {
        Self { results: ActionResults::default(), first: term, expires_at: now + KEPT_FOR }
    }

    pub(crate) fn push(&mut self, result: ActionResult) {
        self.results.push(result);
    }

    /// Drops the results with numbers below `after`, and returns the next ones.
    pub(crate) fn fetch(&mut self, after: u64, now: Instant) -> JobOutput {
        self.expires_at = now + KEPT_FOR;
        while self.first < after && self.results.pop_front().is_some() {
            self.first += 1;
        }
        if self.results.is_empty() {
            // Reset the queue, because its size limits count all results that it has ever held.
            self.results = ActionResults::default();
        }
        let results = self.results.page(0);
        JobOutput { next: self.first + results.len() as u64, results, ..JobOutput::default() }
    }
}
