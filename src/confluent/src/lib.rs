//! Serves the resource tree of Confluent's API, so that programs written for Confluent work with Collective.
//!
//! ```text
//! socket.rs ─┐                                   ┌─ socket.rs: one frame for each message
//!            ├─ operation.rs ─ tree.rs ─ Reply ──┤
//! http.rs ───┘                   │               └─ http.rs: all messages in one JSON object
//!                             Backend
//! ```
//!
//! A transport reads a verb, a path and parameters, which `operation` parses without any I/O. `tree` performs the
//! operation with ordinary requests, which the [`Backend`] authorizes and records like those of any other client.
//!
//! This crate must never know the command line, the daemon or the database. It never reveals a secret, and never
//! confirms a change on behalf of a client.

mod backend;
mod error;
#[cfg(any(fuzzing, test))]
pub mod fuzz;
pub mod http;
mod operation;
mod reply;
pub mod socket;
#[cfg(test)]
mod tests;
mod tree;
mod turns;

use std::time::Duration;

pub use backend::{Backend, Responses};
use collective_types::memory::count_unquoted;
pub use turns::Turns;

/// The maximum size of a frame or an HTTP body from a client, in bytes.
const REQUEST_BYTES_MAX: usize = 1 << 20;
/// How long a client may take to send the rest of a frame, or an HTTP body.
const REQUEST_WITHIN: Duration = Duration::from_secs(10);

/// Returns how much memory it may take to parse and translate a request, in bytes.
fn parsing_bytes(request: &[u8]) -> usize {
    const COPIES: usize = 8;
    // An object with one key takes this much for each of its two marks, and other values take less.
    const VALUE_BYTES: usize = 384;
    request.len() * COPIES + count_unquoted(request, b",[{&") * VALUE_BYTES
}
