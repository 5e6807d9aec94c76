//! The outcome of a request as its client sees it: succeeded, rejected or unknown.

use collective_api::{ErrorCode, Response};

/// The outcome of a request.
#[derive(Clone, Debug, PartialEq, Eq, derive_more::Display)]
pub(crate) enum Outcome {
    /// The request succeeded.
    #[display("ok")]
    Done,
    /// The request was refused, and nothing was stored.
    #[display("refused, {_0:?}")]
    Refused(ErrorCode),
    /// The outcome is unknown: indeterminate, timed out, or the member died.
    #[display("nobody knows")]
    Unknown,
}

impl Outcome {
    /// Returns the outcome that a response reports.
    pub(crate) fn of(response: &Response) -> Self {
        match response {
            Response::Error(refused) => match refused.error.code {
                ErrorCode::Indeterminate | ErrorCode::TimedOut => Self::Unknown,
                code => Self::Refused(code),
            },
            _ => Self::Done,
        }
    }

    /// Combines the outcome of a repeated write with the outcome before. It is refused only if it was refused each
    /// time, and done if it ever succeeded.
    pub(crate) fn said_after(self, before: Option<Self>) -> Self {
        match (before, self) {
            (Some(Self::Done), _) | (_, Self::Done) => Self::Done,
            (Some(Self::Unknown), _) | (_, Self::Unknown) => Self::Unknown,
            (_, refused) => refused,
        }
    }
}
