//! Delivers secrets to the images that have asked for them, a few at a time.
//!
//! Nothing is stored. A node keeps asking until it has its secrets, so any other member rebuilds the queue from those
//! requests, and each delivery goes through whichever member manages the node at that time.

mod queue;

use std::time::Duration;

use collective_api::{ActionResult, ErrorCode, Refusal, SYNC_ACTION, call};
use collective_types::name::NodeName;

pub(crate) use self::queue::Queue;
use crate::Service;

/// The number of concurrent deliveries.
pub(crate) const WORKERS: usize = 16;
const DELIVERY_WITHIN: Duration = Duration::from_secs(60);

/// How a delivery has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Delivered,
    /// The manager could not log in, or could not write the secrets.
    Failed(String),
    /// The node's manager has failed, which says nothing about the node.
    AwaitsManager(String),
    /// This member cannot start the delivery, but another one may be able to.
    Refused(Refusal),
}

/// Runs one worker.
pub(crate) fn run(service: &Service) {
    loop {
        service.deliveries.serve_next(|node| deliver(service, node));
    }
}

fn deliver(service: &Service, node: &NodeName) -> Outcome {
    let run = call::Run {
        nodes: node.to_string(),
        action: SYNC_ACTION.to_owned(),
        arguments: vec!["boot".to_owned()],
        number: None,
        // The owner of a reservation needs the node to boot, too.
        anyway: true,
        part_of: None,
    };
    match service.daemon.run(run, DELIVERY_WITHIN).map(|mut ran| ran.results.pop()) {
        Ok(Some(result)) => outcome_of(&result),
        Ok(None) => Outcome::Refused(Refusal::new(ErrorCode::TryAgain, "the node is gone", "")),
        Err(refusal) => Outcome::Refused(refusal),
    }
}

/// Returns whether the error of an action says nothing about its node.
pub(crate) fn is_manager_failure(error: &Refusal) -> bool {
    use ErrorCode::{Indeterminate, NoQuorum, TryAgain, Unreachable};
    matches!(error.code, TryAgain | Unreachable | Indeterminate | NoQuorum)
}

fn outcome_of(result: &ActionResult) -> Outcome {
    match &result.error {
        Some(error) if is_manager_failure(error) => Outcome::AwaitsManager(error.message.clone()),
        Some(error) => Outcome::Failed(error.message.clone()),
        None if result.status == Some(0) => Outcome::Delivered,
        None => {
            let line = result.lines(true).next().unwrap_or("os-sync failed");
            Outcome::Failed(line.trim_start_matches("collective: ").to_owned())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_manager_failure_does_not_count_as_a_failed_delivery() {
        let outcome = |code| {
            outcome_of(&ActionResult::not_run(
                NodeName::new("n1").expect("a name"),
                None,
                Refusal::new(code, "why", ""),
            ))
        };
        assert_eq!(outcome(ErrorCode::Indeterminate), Outcome::AwaitsManager("why".to_owned()));
        assert_eq!(outcome(ErrorCode::TimedOut), Outcome::Failed("why".to_owned()));
    }

    #[test]
    fn only_a_sync_that_exits_with_zero_has_delivered() {
        for status in [Some(0), Some(1), None] {
            let result = ActionResult { status, ..ActionResult::new(NodeName::new("n1").expect("a name"), None) };
            assert_eq!(outcome_of(&result) == Outcome::Delivered, status == Some(0));
        }
    }
}
