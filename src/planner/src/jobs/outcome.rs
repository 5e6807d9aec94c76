//! Interprets the result of an action as the outcome of a job's step.

use collective_api::{ActionResult, ErrorCode};

use crate::jobs::record::{Failure, one_line};

/// The outcome of an attempt to perform a step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    Succeeded,
    Failed(Failure),
    /// The request did not get through. It may be sent again.
    Blocked(Failure),
    /// Another action or job changes the node, so the step has not started.
    Busy(Failure),
    /// The answer was lost. The node's manager may know it.
    Lost,
    /// The manager reports that the attempt has not started, and never will.
    Withdrawn,
    /// The attempt is no longer running, and its effect is unknown.
    Unknown(Failure),
}

impl Outcome {
    /// Interprets the result of a step's action, or the response to a query for that result. `token` is that of the
    /// node's manager before the attempt was sent.
    pub fn of_action(step: usize, result: &ActionResult, token: Option<&str>) -> Self {
        let unknown = |message: &str| Self::Unknown(Failure::new(step, ErrorCode::Indeterminate, message));
        let Some(error) = &result.error else {
            return match result.status {
                Some(0) => Self::Succeeded,
                Some(status) => {
                    let cause = result.lines(true).filter(|line| !line.trim().is_empty()).last();
                    let message = one_line(cause.unwrap_or_default());
                    Self::Failed(Failure { step, status: Some(status), code: None, message })
                }
                None => unknown("the action did not complete"),
            };
        };
        let failure = Failure::new(step, error.code, &error.message);
        // The token is set only by the daemon that was to run the action, or by a manager whose records are complete.
        let has_token = result.token.is_some();
        match error.code {
            ErrorCode::Withdrawn => Self::Withdrawn,
            // One member has managed the node throughout, so the attempt has never arrived.
            ErrorCode::NoRecord if has_token && result.token.as_deref() == token => Self::Withdrawn,
            ErrorCode::NoRecord => unknown(&error.message),
            ErrorCode::NodeBusy => Self::Busy(failure),
            ErrorCode::Indeterminate | ErrorCode::NoQuorum if has_token => unknown(&error.message),
            ErrorCode::TryAgain => Self::Blocked(failure),
            _ if has_token => Self::Failed(failure),
            ErrorCode::Indeterminate | ErrorCode::TimedOut => Self::Lost,
            // The node may have been renamed.
            ErrorCode::NoQuorum | ErrorCode::Unreachable | ErrorCode::NotFound => Self::Blocked(failure),
            _ => Self::Failed(failure),
        }
    }
}

/// The message of [`ErrorCode::Withdrawn`].
pub const WITHDRAWN: &str = "the step was withdrawn before it started";
/// The message of [`ErrorCode::NoRecord`].
pub const NO_RECORD: &str = "the node's manager failed or changed; the action may or may not have completed";

#[cfg(test)]
mod tests {
    use collective_api::Refusal;
    use collective_types::name::NodeName;

    use super::*;

    fn outcome(code: ErrorCode, message: &str, token: Option<&str>) -> Outcome {
        let refused =
            ActionResult::not_run(NodeName::new("n1").expect("a name"), None, Refusal::new(code, message, ""));
        Outcome::of_action(0, &ActionResult { token: token.map(str::to_owned), ..refused }, Some("0.1.7"))
    }

    #[test]
    fn an_unrecorded_attempt_counts_as_withdrawn_only_if_the_manager_has_held_the_node_throughout() {
        assert_eq!(outcome(ErrorCode::NoRecord, "reworded", Some("0.1.7")), Outcome::Withdrawn);
        assert!(matches!(outcome(ErrorCode::NoRecord, "reworded", Some("0.1.8")), Outcome::Unknown(_)));
        assert!(matches!(outcome(ErrorCode::NoRecord, "reworded", None), Outcome::Unknown(_)));
    }
}
