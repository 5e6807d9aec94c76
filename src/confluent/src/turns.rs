//! Limits how many requests of one user are in progress. Further ones wait.
//!
//! A request has its turn from before it is read until its reply has been sent, so a client that reads no replies
//! occupies only a few requests' worth of memory.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::operation::{NodeOperation, Operation};

/// How many requests of one user are in progress at a time, apart from actions.
const REQUESTS_MAX: usize = 4;
/// How many actions of one user are in progress at a time. They mostly wait for BMCs.
const ACTIONS_MAX: usize = 64;

/// The turns of one user, which all of that user's connections share.
#[derive(Debug)]
pub struct Turns {
    requests: Arc<Semaphore>,
    actions: Arc<Semaphore>,
}

impl Default for Turns {
    fn default() -> Self {
        Self { requests: Arc::new(Semaphore::new(REQUESTS_MAX)), actions: Arc::new(Semaphore::new(ACTIONS_MAX)) }
    }
}

/// The right of one request to proceed. It passes to the next request when this value is dropped.
pub(crate) struct Turn {
    turns: Arc<Turns>,
    /// Always present, because the semaphores are never closed.
    permit: Option<OwnedSemaphorePermit>,
}

impl Turn {
    /// Waits until the user may send another request.
    pub(crate) async fn wait(turns: Arc<Turns>) -> Self {
        let permit = Arc::clone(&turns.requests).acquire_owned().await.ok();
        Self { turns, permit }
    }

    /// Exchanges the turn if the operation runs an action, so that a slow BMC does not delay the user's other requests.
    pub(crate) async fn adapt_to(&mut self, operation: &Operation) {
        if matches!(operation, Operation::Nodes(_, NodeOperation::Hardware(_))) {
            self.permit = None;
            self.permit = Arc::clone(&self.turns.actions).acquire_owned().await.ok();
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;
    use crate::operation::{Hardware, Scope};

    #[test]
    fn actions_have_their_own_turns_and_a_waiting_one_blocks_no_other_request() {
        let turns = Arc::new(Turns::default());
        let begin = || Turn::wait(Arc::clone(&turns)).now_or_never();
        let power = Operation::Nodes(Scope::Range("n1".to_owned()), NodeOperation::Hardware(Hardware::ReadPower));

        let mut actions = Vec::new();
        for number in 0..=ACTIONS_MAX {
            let mut turn = begin().expect("a turn");
            assert_eq!(turn.adapt_to(&power).now_or_never().is_some(), number < ACTIONS_MAX);
            actions.push(turn);
        }

        let mut requests: Vec<_> = std::iter::from_fn(begin).collect();
        assert_eq!(requests.len(), REQUESTS_MAX);
        requests.pop();
        assert!(begin().is_some());
    }
}
