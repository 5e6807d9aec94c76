//! Errors as Confluent's clients expect them: an HTTP status and a text, on both transports.

use axum::http::StatusCode;
use collective_api::{ErrorCode, Refusal, http_status};
use collective_types::memory::Shortage;
use serde_json::{Value, json};

/// Why an operation has failed, as a whole or for one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Error {
    pub(crate) status: StatusCode,
    pub(crate) message: String,
}

impl Error {
    pub(crate) fn new(status: StatusCode, message: impl Into<String>) -> Self {
        Self { status, message: message.into() }
    }

    pub(crate) fn bad_request(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, message)
    }

    pub(crate) fn not_found(message: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, message)
    }

    pub(crate) fn too_large(what: &str, bytes_max: usize) -> Self {
        Self::new(StatusCode::PAYLOAD_TOO_LARGE, format!("{what} is larger than {} KiB", bytes_max >> 10))
    }

    /// Converts the refusal of a read. Its noderange is a part of the path, so an invalid one is "not found".
    pub(crate) fn of_path(refusal: Refusal) -> Self {
        Self::with_status_for(refusal, ErrorCode::BadData, StatusCode::NOT_FOUND)
    }

    /// Converts the refusal of a write to a resource that exists. Whatever was not found is in the parameters.
    pub(crate) fn of_parameters(refusal: Refusal) -> Self {
        Self::with_status_for(refusal, ErrorCode::NotFound, StatusCode::BAD_REQUEST)
    }

    fn with_status_for(refusal: Refusal, code: ErrorCode, status: StatusCode) -> Self {
        if refusal.code == code { Self { status, ..refusal.into() } } else { refusal.into() }
    }

    /// Returns the message that reports the error.
    pub(crate) fn to_json(&self) -> Value {
        json!({ "errorcode": self.status.as_u16(), "error": self.message })
    }
}

impl From<Shortage> for Error {
    fn from(shortage: Shortage) -> Self {
        Refusal::from(shortage).into()
    }
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Self {
        let status = match refusal.code {
            ErrorCode::BadData | ErrorCode::Exists => StatusCode::BAD_REQUEST,
            code => StatusCode::from_u16(http_status(code)).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR),
        };
        let hint = match refusal.code {
            // The member's hint names an option that these clients do not have.
            ErrorCode::NeedsForce => "Confluent's API cannot confirm or override this; use the command `collective`",
            _ => &refusal.hint,
        };
        Self::new(status, if hint.is_empty() { refusal.message } else { format!("{} ({hint})", refusal.message) })
    }
}
