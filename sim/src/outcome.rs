//! The outcome of a request as its client sees it: succeeded, rejected or unknown.

use collective_api::{ErrorCode, Response};

use crate::notation::values::tag;

/// The outcome of a request.
#[derive(Clone, Debug, PartialEq, Eq, derive_more::Display)]
pub(crate) enum Outcome {
    /// The request succeeded.
    #[display("ok")]
    Done,
    /// The request was refused, and nothing was stored.
    #[display("refused, {}", tag(_0).replace('_', "-"))]
    Refused(ErrorCode),
    /// The outcome is unknown: indeterminate, timed out, or the member died.
    #[display("nobody knows")]
    Unknown,
}

impl Outcome {
    /// Returns the outcome that a response reports.
    pub(crate) fn of(response: &Response) -> Self {
        match response {
            Response::Error(refused) => Self::of_error(refused.error.code),
            // Like the command line, an action fails if it fails on any node.
            Response::Ran(ran) => match ran.results.iter().find(|result| result.status != Some(0)) {
                Some(failed) => Self::of_error(failed.error.as_ref().map_or(ErrorCode::Failure, |error| error.code)),
                None if ran.results.is_empty() => Self::Refused(ErrorCode::NotFound),
                None => Self::Done,
            },
            _ => Self::Done,
        }
    }

    const fn of_error(code: ErrorCode) -> Self {
        match code {
            ErrorCode::Indeterminate | ErrorCode::TimedOut | ErrorCode::NotBegunInTime => Self::Unknown,
            code => Self::Refused(code),
        }
    }

    /// Combines the outcome of a repeated write with the outcome before. It is refused only if it was refused each
    /// time, and done if it ever succeeded.
    pub(crate) fn combine_with_previous(self, before: Option<Self>) -> Self {
        match (before, self) {
            (Some(Self::Done), _) | (_, Self::Done) => Self::Done,
            (Some(Self::Unknown), _) | (_, Self::Unknown) => Self::Unknown,
            (_, refused) => refused,
        }
    }
}

/// Describes why a request did not get the response that it should have.
pub(crate) fn failure_of(response: Option<Response>) -> String {
    match response {
        Some(Response::Error(refused)) => refused.error.message,
        Some(_) => "unexpected response".to_owned(),
        None => "no response".to_owned(),
    }
}
