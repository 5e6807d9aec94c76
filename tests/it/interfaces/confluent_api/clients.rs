//! Minimal clients of Confluent's socket and HTTP API.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::net::UnixStream;

use data_encoding::BASE64;
use serde_json::{Value, json};

use crate::support::test_member::{PATIENCE, TestMember};

/// A connection to the socket.
pub(super) struct Socket(UnixStream);

impl Socket {
    pub(super) fn connect(member: &TestMember) -> Self {
        let stream = UnixStream::connect(member.home().join("run/confluent.sock")).expect("the socket is enabled");
        stream.set_read_timeout(Some(PATIENCE)).expect("not zero");
        let mut socket = Self(stream);
        assert_eq!(socket.receive(), (0, b"Confluent -- v4 --".to_vec()));
        assert_eq!(socket.receive(), (1, br#"{"authpassed":1}"#.to_vec()));
        socket
    }

    pub(super) fn send(&mut self, kind: u8, payload: &[u8]) {
        let [_, high, middle, low] = u32::try_from(payload.len()).expect("a small payload").to_be_bytes();
        self.0.write_all(&[&[kind, high, middle, low], payload].concat()).expect("the daemon reads");
    }

    pub(super) fn close_sending_side(&self) {
        self.0.shutdown(std::net::Shutdown::Write).expect("it is connected");
    }

    /// Returns the type and the payload of the next frame.
    pub(super) fn receive(&mut self) -> (u8, Vec<u8>) {
        let mut header = [0; 4];
        self.0.read_exact(&mut header).expect("a frame");
        let [kind, high, middle, low] = header;
        let mut payload = vec![0; u32::from_be_bytes([0, high, middle, low]) as usize];
        self.0.read_exact(&mut payload).expect("a payload");
        (kind, payload)
    }

    /// Returns the messages of the next reply, as an array.
    pub(super) fn reply(&mut self) -> Value {
        let messages = std::iter::repeat_with(|| serde_json::from_slice::<Value>(&self.receive().1).expect("JSON"));
        messages.take_while(|message| message.get("_requestdone").is_none()).collect()
    }

    pub(super) fn request(&mut self, operation: &str, path: &str, parameters: &Value) -> Value {
        self.send(1, json!({"operation": operation, "path": path, "parameters": parameters}).to_string().as_bytes());
        self.reply()
    }

    pub(super) fn read(&mut self, path: &str) -> Value {
        self.request("retrieve", path, &Value::Null)
    }

    /// Sends a request, and returns the code of its error, or 200 if it has none.
    pub(super) fn status(&mut self, operation: &str, path: &str, parameters: &Value) -> u64 {
        self.request(operation, path, parameters)[0]["errorcode"].as_u64().unwrap_or(200)
    }
}

/// A client of the HTTP API.
pub(super) struct Http {
    address: String,
    pub(super) token: String,
}

impl Http {
    /// Creates a token with these arguments of `token create`.
    pub(super) fn with_token(member: &TestMember, arguments: &[&str]) -> Self {
        let token = member.ok(&[&["token", "create"], arguments].concat()).trim().to_owned();
        let log = member.log();
        let mut lines = log.lines().rev().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        let address = lines.find_map(|line| Some(line["confluent_http"].as_str()?.to_owned()));
        Self { address: address.expect("the daemon logs its address"), token }
    }

    /// Sends a request with exactly these headers and the token, and returns the status and the body.
    pub(super) fn send(&self, line: &str, headers: &[&str], body: &str) -> (u16, String) {
        let credentials = BASE64.encode(format!("anybody:{}", self.token).as_bytes());
        let own = [format!("Authorization: Basic {credentials}"), format!("Content-Length: {}", body.len())];
        let headers = [&own.each_ref().map(String::as_str), headers].concat().join("\r\n");

        let mut stream = TcpStream::connect(&self.address).expect("the listener is enabled");
        stream.set_read_timeout(Some(PATIENCE)).expect("not zero");
        // Version 1.0 makes the daemon send the body without chunks, and then close the connection.
        let _ = stream.write_all(format!("{line} HTTP/1.0\r\n{headers}\r\n\r\n{body}").as_bytes());
        let mut response = Vec::new();
        // After a refusal, the unread body may cause a reset.
        let _ = stream.read_to_end(&mut response);
        let response = String::from_utf8(response).expect("text");
        let (head, body) = response.split_once("\r\n\r\n").expect("a response");
        (head[9..12].parse().expect("a status"), body.to_owned())
    }

    pub(super) fn request(&self, line: &str, body: &Value) -> (u16, Value) {
        let (status, body) = self.send(line, &["Content-Type: application/json"], &body.to_string());
        (status, serde_json::from_str(&body).unwrap_or(Value::String(body)))
    }
}
