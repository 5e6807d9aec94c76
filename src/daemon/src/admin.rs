//! The server of the administrative API: HTTP/1 and JSON over three Unix sockets, and optionally HTTPS.
//!
//! `admin.sock` (0660) accepts every request, `users.sock` (0666) those that the rights of the client's user allow, and
//! `status.sock` (0666) only read-only requests, so that it can be forwarded to a browser. `POST /v1/requests` takes a
//! [`Request`](collective_api::Request) and returns a `Response`. A few GET routes offer the same data to curl, and
//! nodes, groups and jobs are also resources.
//! Over HTTPS, the rights of an API token take the place of the user's.
//!
//! Confluent's API has optional listeners of its own, and its requests pass the same checks.

mod api;
mod armed_nodes;
mod boot_relay;
mod caller;
mod certificate;
mod confluent;
mod dashboard;
mod departure;
mod exclusions;
mod fast_path;
mod json_stream;
mod limits;
mod metrics;
mod offload;
mod resends;
mod resources;
mod routes;
mod scrape_targets;
pub mod server;
mod sockets;
#[cfg(feature = "testing")]
pub mod testing;
mod thread;
mod tokens;

#[cfg(test)]
mod tests;

use std::time::Duration;

use axum::http::StatusCode;
use collective_api::{Response, http_status};

pub use api::{Access, Handler};
pub use caller::{PeerCredentials, RequestOrigin};
pub use certificate::ServerCertificate;
pub(crate) use confluent::{CONFLUENT_SOCKET, ConfluentListeners};
pub(crate) use limits::FileReservation;
pub use metrics::Counts;
pub use server::{router, serve};
pub use sockets::{AdminSockets, BindError};
pub use thread::ServerThread;

/// The `server` header.
const SERVER: &str = concat!("collective/", env!("CARGO_PKG_VERSION"));
/// How long a client may take to send the head of a request, and then each further 64 KiB of its body.
const FIRST_BYTE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a client may take to read its response, which stays in memory until then.
const UNREAD_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns the HTTP status of an answer.
fn status_of(response: &Response) -> StatusCode {
    let Response::Error(refused) = response else { return StatusCode::OK };
    StatusCode::from_u16(http_status(refused.error.code)).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
}
