//! API errors: a message with a suggested fix, and an error code that maps to an exit code and an HTTP status.

use collective_types::memory::Shortage;
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::Question;

/// A request that was refused or failed, and what to do about it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Refused {
    /// The error itself, under the key `error`.
    pub error: Refusal,
}

/// Why a request was refused.
#[derive(Clone, Debug, PartialEq, Eq, JsonSchema, thiserror::Error)]
#[error("{message}")]
pub struct Refusal {
    /// The kind of error, for scripts.
    pub code: ErrorCode,
    /// The exit code of the command line.
    pub exit: u8,
    /// What happened and why, in one sentence.
    pub message: String,
    /// The next command to type, or empty.
    pub hint: String,
    /// Whether only the flag in the hint can override the refusal, and not a confirmation on the terminal.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub needs_flag: bool,
    /// Whether the commands in the hint are to be run on another host than the one that has answered.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub other_host: bool,
    /// The open questions of the change. The header `collective-answers` accepts them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub questions: Vec<Question>,
}

/// The JSON form of a [`Refusal`]. A cause is sent together with its general code, so that a client need not know all causes.
#[derive(Serialize, Deserialize)]
struct WireRefusal<Text> {
    code: ErrorCode,
    exit: u8,
    message: Text,
    hint: Text,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    needs_flag: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    cause: Option<WireCause>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    other_host: bool,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    questions: Vec<Question>,
}

#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum WireCause {
    Known(ErrorCode),
    /// A cause of a later release, for which the general code stands.
    Unknown(String),
}

impl Serialize for Refusal {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let code = self.code.general();
        let cause = (code != self.code).then_some(WireCause::Known(self.code));
        let Self { exit, needs_flag, other_host, .. } = *self;
        let (message, hint, questions) = (&self.message, &self.hint, self.questions.clone());
        WireRefusal { code, exit, message, hint, needs_flag, cause, other_host, questions }.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Refusal {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let WireRefusal { code, exit, message, hint, needs_flag, cause, other_host, questions } =
            WireRefusal::deserialize(deserializer)?;
        let code = if let Some(WireCause::Known(cause)) = cause { cause } else { code };
        Ok(Self { code, exit, message, hint, needs_flag, other_host, questions })
    }
}

impl From<Shortage> for Refusal {
    fn from(shortage: Shortage) -> Self {
        let hint = "nothing was changed; wait for other large requests, split this one, or give the daemon more memory";
        Self::new(ErrorCode::TryAgain, shortage.to_string(), hint)
    }
}

impl Refusal {
    /// Creates the refusal for a state that only a bug can cause.
    pub fn bug(message: impl Into<String>) -> Self {
        Self::new(ErrorCode::Internal, message, "this is a bug; please report it")
    }

    /// Creates the refusal for a node whose action had not begun when the time of the request was over.
    pub fn not_begun_in_time() -> Self {
        Self::new(ErrorCode::NotBegunInTime, "the time ran out before the action could start", "increase --timeout")
    }

    /// Creates the refusal of a direct call that needs the protection of a job: a canary, and exclusive use of the node.
    pub fn runs_only_as_job(action: &str) -> Self {
        let message = format!("nothing was done: this call of {action} runs only as a job");
        Self::new(ErrorCode::Usage, message, "submit it with POST /v1/jobs")
    }

    /// Creates a refusal. The exit code follows from the kind.
    pub fn new(code: ErrorCode, message: impl Into<String>, hint: impl Into<String>) -> Self {
        Self {
            code,
            exit: code.exit(),
            message: message.into(),
            hint: hint.into(),
            needs_flag: false,
            other_host: false,
            questions: Vec::new(),
        }
    }

    /// Marks the commands in the hint as meant for another host, so that no client adds its `--socket` or `--host`.
    #[must_use]
    pub fn for_other_host(self) -> Self {
        Self { other_host: true, ..self }
    }
}

/// The kinds of refusal; each has one exit code.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ErrorCode {
    /// The operation was tried and failed.
    Failure,
    /// The command line is wrong.
    Usage,
    /// A noderange, attribute or token cannot be parsed.
    BadData,
    /// The daemon does not answer.
    Unreachable,
    /// A bug in Collective.
    Internal,
    /// The member is joining or resyncing; the same request will work soon.
    TryAgain,
    /// The versions are incompatible.
    VersionMismatch,
    /// This user may not use the socket or the file.
    Permission,
    /// The configuration is wrong.
    Configuration,
    /// A proof failed: the token or key is wrong.
    ProofFailed,
    /// There is no such member, node, group or attribute.
    NotFound,
    /// There is no quorum.
    NoQuorum,
    /// The operation would do harm. The hint names the flag that forces it.
    NeedsForce,
    /// The object exists already.
    Exists,
    /// The write is stored here, but not confirmed by a majority.
    Indeterminate,
    /// The invitation has expired or was used.
    InviteSpent,
    /// The operation took too long.
    TimedOut,
    /// A condition of the request does not hold, so nothing was changed.
    ConditionFailed,
    /// The API token is missing, expired or revoked.
    Unauthenticated,
    // The causes by which members decide what follows the step of a job. Clients get only their general codes.
    /// The step has not started, and never will.
    #[schemars(skip)]
    Withdrawn,
    /// The node's manager knows nothing about the step.
    #[schemars(skip)]
    NoRecord,
    /// The step must wait for another action or job that changes its node.
    #[schemars(skip)]
    NodeBusy,
    /// The BMC did not answer the login, so nothing was done.
    #[schemars(skip)]
    BmcUnreached,
    /// A limit on open consoles is reached.
    #[schemars(skip)]
    ConsoleLimit,
    /// The time ran out before the action started, so nothing was done.
    #[schemars(skip)]
    NotBegunInTime,
}

impl ErrorCode {
    /// Returns the documented code that stands for a cause, and any other code itself.
    pub const fn general(self) -> Self {
        match self {
            Self::Withdrawn => Self::ConditionFailed,
            Self::NoRecord => Self::Indeterminate,
            Self::NodeBusy => Self::NeedsForce,
            Self::BmcUnreached => Self::Unreachable,
            Self::ConsoleLimit => Self::TryAgain,
            Self::NotBegunInTime => Self::TimedOut,
            code => code,
        }
    }

    /// Returns the exit code of the command line; `collective help exit-codes` lists them.
    pub const fn exit(self) -> u8 {
        match self {
            Self::Failure => 1,
            Self::Usage => 64,
            Self::BadData => 65,
            Self::Unreachable => 69,
            Self::Internal => 70,
            Self::TryAgain | Self::ConsoleLimit => 75,
            Self::VersionMismatch => 76,
            Self::Permission | Self::Unauthenticated => 77,
            Self::Configuration => 78,
            Self::ProofFailed => 104,
            Self::NotFound => 105,
            Self::NoQuorum => 106,
            Self::NeedsForce => 107,
            Self::Exists => 108,
            Self::Indeterminate => 109,
            Self::InviteSpent => 110,
            Self::ConditionFailed => 111,
            Self::TimedOut | Self::NotBegunInTime => 124,
            Self::Withdrawn | Self::NoRecord | Self::NodeBusy | Self::BmcUnreached => self.general().exit(),
        }
    }
}

/// Returns the HTTP status for a kind of refusal.
pub const fn http_status(code: ErrorCode) -> u16 {
    match code {
        ErrorCode::Usage => 400,
        ErrorCode::Unauthenticated => 401,
        ErrorCode::Permission | ErrorCode::ProofFailed => 403,
        ErrorCode::NotFound => 404,
        ErrorCode::NeedsForce | ErrorCode::Exists | ErrorCode::VersionMismatch => 409,
        ErrorCode::InviteSpent => 410,
        ErrorCode::ConditionFailed => 412,
        ErrorCode::BadData => 422,
        ErrorCode::Failure | ErrorCode::Internal | ErrorCode::Configuration => 500,
        ErrorCode::Unreachable => 502,
        ErrorCode::NoQuorum | ErrorCode::TryAgain | ErrorCode::ConsoleLimit => 503,
        ErrorCode::Indeterminate | ErrorCode::TimedOut | ErrorCode::NotBegunInTime => 504,
        ErrorCode::Withdrawn | ErrorCode::NoRecord | ErrorCode::NodeBusy | ErrorCode::BmcUnreached => {
            http_status(code.general())
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_error_cause_is_sent_with_the_general_code() {
        let refusal = Refusal::new(ErrorCode::Withdrawn, "no", "");
        let mut wire = json!(refusal);
        assert_eq!(
            wire,
            json!({"code": "condition_failed", "exit": 111, "message": "no", "hint": "", "cause": "withdrawn"})
        );
        assert_eq!(serde_json::from_value::<Refusal>(wire.clone()).ok(), Some(refusal));
        wire["cause"] = json!("of_a_later_release");
        assert_eq!(serde_json::from_value::<Refusal>(wire).ok().map(|it| it.code), Some(ErrorCode::ConditionFailed));
    }
}
