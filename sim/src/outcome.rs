//! The outcome of a request as its client sees it: succeeded, rejected or unknown.

use std::fmt;

use collective_api::{ErrorCode, Response};

/// The outcome of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// The request succeeded.
    Done,
    /// The request was refused, and nothing was stored.
    Refused(ErrorCode),
    /// The outcome is unknown: indeterminate, timed out, or the member died.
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

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Done => f.write_str("ok"),
            Self::Refused(code) => write!(f, "refused, {code:?}"),
            Self::Unknown => f.write_str("nobody knows"),
        }
    }
}
