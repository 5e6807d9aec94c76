//! Sends one HTTP request to a member's Unix socket, without starting the client.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;

use serde_json::Value;

use crate::support::test_member::{PATIENCE, TestMember};

#[derive(Debug)]
pub(crate) struct HttpResponse {
    pub(crate) status: u16,
    pub(crate) body: String,
}

impl HttpResponse {
    #[track_caller]
    pub(crate) fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }
}

/// Returns the response, or none if the daemon is not listening or does not answer.
pub(crate) fn send(socket: &Path, method_and_path: &str, body: &str) -> Option<HttpResponse> {
    let mut stream = UnixStream::connect(socket).ok()?;
    stream.set_read_timeout(Some(PATIENCE)).expect("a valid timeout");
    let request = format!("{method_and_path} HTTP/1.0\r\ncontent-length: {}\r\n\r\n{body}", body.len());
    let mut response = Vec::new();
    // The daemon closes the connection without reading the rest of a body that is too large.
    let _ = stream.write_all(request.as_bytes());
    let _ = stream.read_to_end(&mut response);
    let response = String::from_utf8(response).expect("a text");
    let (head, body) = response.split_once("\r\n\r\n")?;
    Some(HttpResponse { status: head[9..12].parse().expect("a status code"), body: body.to_owned() })
}

/// Returns the body of the answer to a GET request on the socket that anybody may read.
pub(crate) fn get(member: &TestMember, path: &str) -> String {
    let response = send(&member.status_socket(), &format!("GET {path}"), "").expect("the daemon answers");
    assert_eq!(response.status, 200, "{path}: {response:?}");
    response.body
}
