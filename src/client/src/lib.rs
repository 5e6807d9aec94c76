//! The client library for the daemon's local API: one connection to a member's Unix socket, with actionable errors.
//!
//! This crate must never know the core, the database or the daemon: it needs only the types of `collective-api`.

mod call;
pub mod people;
pub mod transport;

use std::io;
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use collective_api::{ErrorCode, Refusal, Request, Response};
use http_body_util::{BodyExt, Full, Limited};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::header::{self, HeaderName, HeaderValue};
use hyper_util::rt::TokioIo;
use tokio::net::UnixStream;
use tokio::time::{Instant, sleep, timeout};

use crate::transport::{
    ADMIN_SOCKET, COMMAND_HEADER, DEADLINE_HEADER, SERVER_PREFIX, SOCKET_PATH_BYTES_MAX, STATUS_SOCKET, USER_HEADER,
    USERS_SOCKET,
};

/// Bytes in the largest answer. Even a dump of a database far beyond its limits fits.
const RESPONSE_BYTES_MAX: usize = 1 << 30;
/// How much longer than the daemon the client waits, so that the daemon's own timeout error arrives.
const GRACE: Duration = Duration::from_millis(200);
/// How long to wait for a place in the daemon's queue of clients.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(5);

/// Why there is no answer. After [`Timeout`](Self::Timeout) and [`Broken`](Self::Broken), it is unknown whether
/// something changed. In all other cases, nothing did.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ClientError {
    /// The socket does not exist.
    #[error("there is no socket {0}: the daemon is not running, or has another runtime directory")]
    Missing(PathBuf),
    /// No process listens on the socket.
    #[error("no answer on {0}: the daemon is not running")]
    Refused(PathBuf),
    /// The path exists, but is not a socket.
    #[error("{path} is {what}, not a daemon's socket")]
    NotASocket {
        /// The path.
        path: PathBuf,
        /// What it is, with its article.
        what: &'static str,
    },
    /// The path is longer than the system allows for sockets.
    #[error("the socket path {0} is longer than {SOCKET_PATH_BYTES_MAX} bytes")]
    TooLong(PathBuf),
    /// This user may not use the socket.
    #[error("this user may not use {0}")]
    Permission(PathBuf),
    /// This user may only use the status socket, which does not answer this request.
    #[error("this user may not use {path}, and its status socket does not answer `{request}`")]
    ReadOnly {
        /// The admin socket.
        path: PathBuf,
        /// The name of the request.
        request: &'static str,
    },
    /// A process answers, but it is not a collective daemon.
    #[error("what answers on {path} is not a collective daemon: {what}")]
    Foreign {
        /// The path.
        path: PathBuf,
        /// What was unexpected.
        what: String,
    },
    /// The daemon has another version, and this client cannot read its answer.
    #[error("the daemon is version {daemon}, this command is version {}: they do not understand each other", env!("CARGO_PKG_VERSION"))]
    Version {
        /// The daemon's version.
        daemon: String,
    },
    /// The connection ended before the answer.
    #[error("the daemon closed the connection without an answer: {0}")]
    Broken(String),
    /// There was no answer in time.
    #[error("no answer within {}", humantime::format_duration(*.0))]
    Timeout(Duration),
    /// The system reported another error.
    #[error("cannot use {path}: {source}")]
    Io {
        /// The path.
        path: PathBuf,
        /// The system's error.
        source: io::Error,
    },
}

impl From<ClientError> for Refusal {
    fn from(error: ClientError) -> Self {
        const START: &str = "systemctl start collectived, or: collectived --state-dir DIR --runtime-dir DIR; another socket: --socket PATH";
        const OTHER: &str = "name the daemon's socket with --socket PATH or COLLECTIVE_SOCKET";
        let (code, hint) = match &error {
            ClientError::Missing(_) | ClientError::Refused(_) => (ErrorCode::Unreachable, START),
            ClientError::NotASocket { .. } | ClientError::TooLong(_) | ClientError::Foreign { .. } => {
                (ErrorCode::Unreachable, OTHER)
            }
            ClientError::Permission(_) => (
                ErrorCode::Permission,
                "use sudo or join the group `collective`; status.sock beside it lets every user read",
            ),
            ClientError::ReadOnly { .. } => (ErrorCode::Permission, "use sudo or join the group `collective`"),
            ClientError::Version { .. } => {
                (ErrorCode::VersionMismatch, "install the same version of both and restart collectived")
            }
            ClientError::Broken(_) => (ErrorCode::Unreachable, "see the daemon's log: journalctl -u collectived -e"),
            ClientError::Timeout(_) => (ErrorCode::TimedOut, "collective status; or allow more time with --timeout"),
            ClientError::Io { .. } => (ErrorCode::Unreachable, OTHER),
        };
        Self::new(code, error.to_string(), hint)
    }
}

/// One connection to a daemon.
#[derive(Debug)]
pub struct Client {
    path: PathBuf,
    /// Whether this user may not use `path`, so that the status socket beside it answers instead.
    read_only: bool,
    /// The user's command, for the history of changes.
    command: Option<HeaderValue>,
    /// The person for whom root asks.
    user: Option<HeaderValue>,
    sender: SendRequest<Full<Bytes>>,
}

impl Client {
    /// Connects to a socket. If this user may not use an admin socket, connects to the one for users beside it, or
    /// else to the status socket.
    ///
    /// # Errors
    /// [`ClientError`]. No request was sent.
    pub async fn connect(path: &Path) -> Result<Self, ClientError> {
        let (stream, read_only) = match dial(path).await {
            Ok(stream) => (stream, false),
            Err(ClientError::Permission(denied)) => socket_beside(path, denied).await?,
            Err(error) => return Err(error),
        };
        Self::over(path, stream, read_only).await
    }

    /// Starts HTTP on a connected socket.
    async fn over(path: &Path, stream: UnixStream, read_only: bool) -> Result<Self, ClientError> {
        let (sender, connection) = handshake(TokioIo::new(stream)).await.map_err(|error| foreign(path, &error))?;
        // This task ends when the sender is dropped or the daemon closes the connection. A request reports the error.
        tokio::spawn(connection);
        Ok(Self { path: path.to_owned(), read_only, command: None, user: None, sender })
    }

    /// Sets the command of further requests, which the history of their changes shows.
    pub fn set_command(&mut self, command: &str) {
        self.command = HeaderValue::from_str(command).ok();
    }

    /// Names the person for whom root sends further requests. From any other user, the daemon ignores it.
    pub fn set_user(&mut self, user: &str) {
        self.user = HeaderValue::from_str(user).ok();
    }

    /// Sends a request and waits for the answer. A refusal is an answer, too.
    ///
    /// # Errors
    /// [`ClientError`] when there is no answer that this client can read.
    pub async fn request(&mut self, request: &Request, limit: Duration) -> Result<Response, ClientError> {
        if self.read_only && !request.is_read_only() {
            return Err(ClientError::ReadOnly { path: self.path.clone(), request: request.kind() });
        }
        let body = serde_json::to_vec(request).map_err(|error| ClientError::Broken(error.to_string()))?;
        let mut message = hyper::Request::post("/v1/requests")
            .header(header::HOST, "localhost")
            .header(header::CONTENT_TYPE, "application/json")
            .header(DEADLINE_HEADER, u64::try_from(limit.as_millis()).unwrap_or(u64::MAX))
            .body(Full::new(Bytes::from(body)))
            .map_err(|error| ClientError::Broken(error.to_string()))?;
        for (name, value) in [(COMMAND_HEADER, &self.command), (USER_HEADER, &self.user)] {
            message.headers_mut().extend(value.clone().map(|value| (HeaderName::from_static(name), value)));
        }
        timeout(limit + GRACE, self.exchange(message)).await.unwrap_or(Err(ClientError::Timeout(limit)))
    }

    /// Sends one message. If the daemon closed the connection before anything was sent, this opens a new one.
    async fn send(
        &mut self,
        message: hyper::Request<Full<Bytes>>,
    ) -> Result<hyper::Response<hyper::body::Incoming>, ClientError> {
        let unsent = match self.sender.ready().await {
            Err(_) => message,
            Ok(()) => match self.sender.try_send_request(message).await {
                Ok(answer) => return Ok(answer),
                Err(mut error) => match error.take_message() {
                    Some(message) => message,
                    None => return Err(foreign(&self.path, error.error())),
                },
            },
        };
        let fresh = Self::connect(&self.path).await?;
        (self.sender, self.read_only) = (fresh.sender, fresh.read_only);
        self.sender.send_request(unsent).await.map_err(|error| foreign(&self.path, &error))
    }

    /// Sends one message and reads its answer.
    async fn exchange(&mut self, message: hyper::Request<Full<Bytes>>) -> Result<Response, ClientError> {
        let answer = self.send(message).await?;
        let server = answer.headers().get(header::SERVER).and_then(|value| value.to_str().ok()).unwrap_or_default();
        let version = server.strip_prefix(SERVER_PREFIX).map(str::to_owned);
        let status = answer.status();
        let mut body = Limited::new(answer.into_body(), RESPONSE_BYTES_MAX);
        let mut text = Vec::new();
        while let Some(frame) = body.frame().await {
            let frame = frame.map_err(|error| ClientError::Broken(error.to_string()))?;
            if let Some(data) = frame.data_ref() {
                text.extend_from_slice(data);
            }
        }
        read(&text).map_err(|error| match version {
            Some(daemon) if daemon != env!("CARGO_PKG_VERSION") => ClientError::Version { daemon },
            Some(_) => ClientError::Broken(format!("its answer cannot be read: {error}")),
            None => ClientError::Foreign { path: self.path.clone(), what: format!("it answered HTTP {status}") },
        })
    }
}

/// Decodes an answer. That of a write, and those that grow with the number of nodes, are recognised by their first bytes. For
/// the others, one kind after another is tried, which takes several times the memory of the answer.
fn read(text: &[u8]) -> Result<Response, serde_json::Error> {
    let begins =
        |schema: &str| text.strip_prefix(br#"{"schema":""#).is_some_and(|rest| rest.starts_with(schema.as_bytes()));
    if begins("collective.done/1\"") {
        serde_json::from_slice(text).map(Response::Done)
    } else if begins("collective.attributes/1\"") {
        serde_json::from_slice(text).map(Response::Attributes)
    } else if begins("collective.managers/1\"") {
        serde_json::from_slice(text).map(Response::Managers)
    } else if begins("collective.documents/1\"") {
        serde_json::from_slice(text).map(Response::Documents)
    } else {
        serde_json::from_slice(text)
    }
}

/// Connects to one socket.
async fn dial(path: &Path) -> Result<UnixStream, ClientError> {
    if path.as_os_str().len() > SOCKET_PATH_BYTES_MAX {
        return Err(ClientError::TooLong(path.to_owned()));
    }
    let start = Instant::now();
    loop {
        match UnixStream::connect(path).await {
            Ok(stream) => return Ok(stream),
            // The daemon's queue is full, and unix sockets do not wait for a place in it by themselves.
            Err(error) if error.kind() == io::ErrorKind::WouldBlock && start.elapsed() < QUEUE_TIMEOUT => {
                sleep(Duration::from_millis(5)).await;
            }
            Err(error) => return Err(explain(path, error)),
        }
    }
}

/// Explains why a connection to a socket failed.
fn explain(path: &Path, error: io::Error) -> ClientError {
    let owned = path.to_owned();
    match (error.kind(), std::fs::metadata(path)) {
        (io::ErrorKind::NotFound, _) => ClientError::Missing(owned),
        (io::ErrorKind::PermissionDenied, _) => ClientError::Permission(owned),
        (_, Ok(found)) if found.is_dir() => ClientError::NotASocket { path: owned, what: "a directory" },
        (_, Ok(found)) if found.is_file() => ClientError::NotASocket { path: owned, what: "a file" },
        (_, Ok(found)) if !found.file_type().is_socket() => {
            ClientError::NotASocket { path: owned, what: "something else" }
        }
        (io::ErrorKind::ConnectionRefused, _) => ClientError::Refused(owned),
        _ => ClientError::Io { path: owned, source: error },
    }
}

/// Connects to an open socket beside an admin socket that this user may not use. Returns also whether it only reads.
async fn socket_beside(path: &Path, denied: PathBuf) -> Result<(UnixStream, bool), ClientError> {
    if path.file_name().is_none_or(|name| name != ADMIN_SOCKET) {
        return Err(ClientError::Permission(denied));
    }
    match dial(&path.with_file_name(USERS_SOCKET)).await {
        Ok(stream) => return Ok((stream, false)),
        // No right would help.
        Err(dead @ ClientError::Refused(_)) => return Err(dead),
        Err(_) => {}
    }
    // Whatever is wrong with the status socket, the user must know about the permissions of the admin socket.
    let stream = dial(&path.with_file_name(STATUS_SOCKET)).await;
    stream.map(|stream| (stream, true)).map_err(|_| ClientError::Permission(denied))
}

/// Distinguishes a program that does not speak HTTP from a daemon that closed the connection.
fn foreign(path: &Path, error: &hyper::Error) -> ClientError {
    if error.is_parse() {
        return ClientError::Foreign { path: path.to_owned(), what: "it does not speak HTTP".to_owned() };
    }
    ClientError::Broken(error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_closed_admin_socket_sends_readers_to_the_status_socket() {
        let dir = tempfile::tempdir().expect("writable");
        let admin = dir.path().join(ADMIN_SOCKET);
        let status = tokio::net::UnixListener::bind(dir.path().join(STATUS_SOCKET)).expect("free");
        let denied = explain(&admin, io::ErrorKind::PermissionDenied.into());
        let ClientError::Permission(path) = denied else { panic!("{denied:?}") };

        let (stream, read_only) = socket_beside(&admin, path).await.expect("listening");
        let mut client = Client::over(&admin, stream, read_only).await.expect("open");
        let refused = client.request(&Request::Leave, Duration::from_secs(1)).await;

        assert!(matches!(refused, Err(ClientError::ReadOnly { request: "leave", .. })), "{refused:?}");
        assert!(status.accept().await.is_ok());
    }

    #[test]
    fn a_long_answer_is_read_as_any_other() {
        let attributes = r#"{"schema":"collective.attributes/1","stale":true,"stale_for_ms":5,"nodes":[{"node":"n1","attributes":{}}]}"#;
        let managers = r#"{"schema":"collective.managers/1","stale":true,"nodes":[]}"#;
        for text in [attributes, managers, r#"{"schema":"collective.range/1","nodes":["n1"],"folded":"n1"}"#] {
            let any: Response = serde_json::from_str(text).expect("an answer");
            assert_eq!(read(text.as_bytes()).expect("the same"), any);
        }
        assert!(read(br#"{"schema":"collective.attributes/1","stale":true"#).is_err(), "it broke off");
    }

    #[tokio::test]
    async fn a_connection_that_idled_too_long_is_made_anew() {
        let dir = tempfile::tempdir().expect("writable");
        let path = dir.path().join(ADMIN_SOCKET);
        let listener = tokio::net::UnixListener::bind(&path).expect("free");
        let mut client = Client::connect(&path).await.expect("listening");
        drop(listener.accept().await.expect("a client"));

        let request = client.request(&Request::Show, Duration::from_millis(50));
        let (answer, second) = tokio::join!(request, timeout(Duration::from_secs(5), listener.accept()));

        assert!(second.is_ok(), "nobody came back");
        assert!(answer.is_err(), "nobody answered");
    }

    #[tokio::test]
    async fn a_closed_socket_of_another_name_or_without_a_brother_is_a_matter_of_rights() {
        let dir = tempfile::tempdir().expect("writable");
        for path in [dir.path().join("mine.sock"), dir.path().join(ADMIN_SOCKET)] {
            let failed = socket_beside(&path, path.clone()).await.map(drop);
            let Err(error) = failed else { panic!("connected") };
            let refusal = Refusal::from(error);
            assert_eq!((refusal.code, refusal.exit), (ErrorCode::Permission, 77));
        }
    }
}
