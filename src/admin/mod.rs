//! The local API: HTTP/1 and JSON over three unix sockets.
//!
//! `admin.sock` (0660) accepts every request, `users.sock` (0666) what the rights of the client's user allow, and
//! `status.sock` (0666) only read-only requests, so that it can be forwarded to a browser. `POST /v1/requests` takes a
//! [`Request`](crate::proto::request::Request) and returns a [`Response`]. A few GET routes offer the same to curl.

mod api;
mod caller;
pub mod client;
mod metrics;
mod page;
pub mod people;
mod pieces;
mod plain;
pub mod server;
mod sockets;
mod thread;

#[cfg(test)]
mod tests;

pub use api::{Access, Handler};
pub use caller::{PeerCredentials, RequestOrigin};
pub use client::{Client, ClientError};
pub use metrics::Counts;
pub use server::{router, serve};
pub use sockets::{AdminSockets, BindError};
pub use thread::ServerThread;

use std::time::Duration;

use axum::http::StatusCode;

use crate::proto::request::{ErrorCode, Response};

/// The file name of the socket that accepts every request.
pub const ADMIN_SOCKET: &str = "admin.sock";
/// The file name of the socket that accepts what the rights of a user allow.
pub const USERS_SOCKET: &str = "users.sock";
/// The file name of the socket that accepts only read-only requests.
pub const STATUS_SOCKET: &str = "status.sock";

/// The header with the time that the client waits, in milliseconds.
const DEADLINE_HEADER: &str = "collective-deadline-ms";
/// The header with the client's command, for the history of changes.
const COMMAND_HEADER: &str = "collective-command";
/// The header with the person for whom root asks, as sudo names it.
const USER_HEADER: &str = "collective-user";
/// The beginning of the `server` header in every answer; the version follows.
const SERVER_PREFIX: &str = "collective/";
/// The `server` header.
const SERVER: &str = concat!("collective/", env!("CARGO_PKG_VERSION"));
/// How long a client may take to send the head of a request, and then each further 64 KiB of its body.
const FIRST_BYTE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a client may leave its answer unread, which stays in memory meanwhile.
const UNREAD_TIMEOUT: Duration = Duration::from_secs(60);
/// Bytes in the longest path of a unix socket.
const SOCKET_PATH_BYTES_MAX: usize = 107;

/// Returns the HTTP status of an answer.
fn status_of(response: &Response) -> StatusCode {
    let Response::Error(refused) = response else { return StatusCode::OK };
    StatusCode::from_u16(http_status(refused.error.code)).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
}

/// Returns the HTTP status for a kind of refusal.
pub const fn http_status(code: ErrorCode) -> u16 {
    match code {
        ErrorCode::Usage => 400,
        ErrorCode::Permission | ErrorCode::ProofFailed => 403,
        ErrorCode::NotFound => 404,
        ErrorCode::NeedsForce | ErrorCode::Exists | ErrorCode::VersionMismatch => 409,
        ErrorCode::InviteSpent => 410,
        ErrorCode::BadData => 422,
        ErrorCode::Failure | ErrorCode::Internal | ErrorCode::Configuration => 500,
        ErrorCode::Unreachable => 502,
        ErrorCode::NoQuorum | ErrorCode::TryAgain => 503,
        ErrorCode::Indeterminate | ErrorCode::TimedOut => 504,
    }
}
