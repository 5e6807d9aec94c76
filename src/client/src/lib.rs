//! The client library for the daemon's API: one connection to a member, through its Unix socket, HTTPS or SSH.
//!
//! A program needs no other crate of Collective, because [`api`] has the requests and responses. Start at [`Client`].
//!
//! ```no_run
//! use std::path::Path;
//! use std::time::Duration;
//!
//! use collective_client::Client;
//! use collective_client::api::{Refusal, Request, Response};
//!
//! #[tokio::main(flavor = "current_thread")]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let mut client = Client::connect(Path::new("/run/collective/admin.sock")).await?;
//!     let request = Request::run("rack1", "power", vec!["status".to_owned()]);
//!
//!     // An `Err` means that no response arrived. A refusal is a response.
//!     match client.request(&request, Duration::from_secs(30)).await? {
//!         Response::Ran(ran) => {
//!             for result in ran.results {
//!                 match result.error {
//!                     Some(Refusal { message, .. }) => eprintln!("{}: {message}", result.node),
//!                     None => println!("{}: {}", result.node, result.output.join(" ")),
//!                 }
//!             }
//!             Ok(())
//!         }
//!         Response::Error(refused) => Err(refused.error.message.into()),
//!         _ => Err("unexpected response".into()),
//!     }
//! }
//! ```
//!
//! This crate must never know the core, the database or the daemon: it needs only the types of `collective-api`.

mod body;
mod call;
mod error;
mod liveness;
pub mod people;
mod relay;
pub mod remote;
mod socket;
pub mod ssh;
pub mod tls;
pub mod transport;

use std::fs::File;
use std::io::{self, Read};
use std::os::fd::{AsFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
/// The requests and responses of the API.
pub use collective_api as api;
use collective_api::answers::Capabilities;
use collective_api::{Answers, Audience, CONSOLE_ACTION, ErrorCode, Refusal, Refused, Request, Response, Topic};
use http_body_util::channel::Channel;
use http_body_util::{BodyExt, Either, Full, Limited};
use hyper::body::Incoming;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::header::{self, HeaderMap, HeaderName, HeaderValue};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::{Instant, sleep, timeout};

pub use crate::body::NodeSink;
pub use crate::error::ClientError;
use crate::liveness::{Probe, unless_silent};
use crate::remote::Remote;
use crate::socket::{QUEUE_TIMEOUT, dial_permitted, explain};
use crate::transport::{
    ANSWERS_HEADER, COMMAND_HEADER, DATABASE_BYTES_MAX, DEADLINE_HEADER, OVERRIDE_HEADER, PRECONDITION_HEADER,
    RESTORE_HEADER, SERVER_PREFIX, STATUS_SOCKET, UNDOES_HEADER, USER_HEADER,
};

/// How far the logical clocks of two members may differ: T/8 of `wan`, the timing profile with the longest lease.
pub const CLOCK_LAG_MAX: Duration = Duration::from_millis(750);

/// How long an idle connection is reused. The daemon closes it after 10 s, and a request must not cross that moment:
/// its outcome would be unknown, so it could not be repeated.
const REUSE_WITHIN: Duration = Duration::from_secs(5);
/// The pause before a request is repeated that a busy daemon did not process.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// How much longer than the daemon the client waits, so that the daemon's own timeout error arrives.
const GRACE: Duration = Duration::from_millis(200);
/// The `Host` header on a Unix socket and over SSH.
const LOCAL_HOST: &str = "localhost";

type Message = hyper::Request<Full<Bytes>>;

/// A client of a daemon. It may stay idle for any time, and reconnects when necessary. It never repeats a request that
/// the daemon may have processed.
#[derive(Debug)]
pub struct Client {
    /// The socket, or the current host.
    path: PathBuf,
    /// The members on other hosts, if they are used in place of a socket.
    remote: Option<Remote>,
    /// Whether this user may not use `path`, so that the status socket beside it answers instead.
    read_only: bool,
    /// The user's command, for the history of changes.
    command: Option<HeaderValue>,
    /// The user on whose behalf root sends requests.
    user: Option<HeaderValue>,
    precondition: Option<HeaderValue>,
    undoes: Option<HeaderValue>,
    answers: Answers,
    packs_output: bool,
    /// The version of the daemon that has sent the last response.
    daemon_version: Option<String>,
    /// The connection between two requests; `None` after a request that failed or was cancelled.
    connection: Option<Connection>,
}

/// An HTTP connection to a daemon.
#[derive(Debug)]
struct Connection {
    sender: SendRequest<Either<Full<Bytes>, Channel<Bytes>>>,
    /// A second handle of the socket. The task that drives `sender` notices a closed socket only while its runtime
    /// runs.
    socket: File,
    /// The `Host` header, by which a reverse proxy selects its site.
    host: HeaderValue,
    idle_since: Instant,
    /// None over SSH, where the proxy and `ssh` itself watch the member.
    probe: Option<Probe>,
    /// Whether its member is known to raise questions.
    asks_questions: bool,
}

impl Connection {
    /// Connects as [`Client::connect`] describes. Also returns whether the socket is read-only.
    async fn open(path: &Path) -> Result<(Self, bool), ClientError> {
        let (stream, dialed) = dial_permitted(path).await?;
        let read_only = dialed != path && dialed.ends_with(STATUS_SOCKET);
        let socket = stream.as_fd().try_clone_to_owned().map_err(|error| explain(path, error))?;
        Ok((
            Self::over(stream, socket, Some(Probe::Socket(dialed))).await.map_err(|error| foreign(path, &error))?,
            read_only,
        ))
    }

    /// Performs the HTTP handshake on a stream. `socket` is a second handle of the underlying socket.
    async fn over(
        stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
        socket: OwnedFd,
        probe: Option<Probe>,
    ) -> hyper::Result<Self> {
        let (sender, connection) = handshake(TokioIo::new(stream)).await?;
        // This task ends when the sender is dropped or the daemon closes the connection. A request reports the error.
        tokio::spawn(connection);
        let host = HeaderValue::from_str(probe.as_ref().map_or(LOCAL_HOST, Probe::host));
        let host = host.unwrap_or(HeaderValue::from_static(LOCAL_HOST));
        Ok(Self { sender, socket: socket.into(), host, idle_since: Instant::now(), probe, asks_questions: false })
    }

    /// Addresses a request to the host of this connection.
    fn address<B>(&self, mut request: hyper::Request<B>) -> hyper::Request<B> {
        request.headers_mut().insert(header::HOST, self.host.clone());
        request
    }

    /// Returns whether another request can be sent. An open, idle socket has nothing to read.
    fn is_usable(&self) -> bool {
        self.idle_since.elapsed() < REUSE_WITHIN
            && (&self.socket).read(&mut [0]).is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
    }
}

impl Client {
    /// Connects to a socket. If this user may not use an admin socket, connects to the one for users beside it, or
    /// else to the status socket.
    ///
    /// # Errors
    /// [`ClientError`]. No request was sent.
    pub async fn connect(path: &Path) -> Result<Self, ClientError> {
        let (connection, read_only) = Connection::open(path).await?;
        Ok(Self::over(connection, path.to_owned(), None, read_only))
    }

    fn over(connection: Connection, path: PathBuf, remote: Option<Remote>, read_only: bool) -> Self {
        let connection = Some(connection);
        Self {
            path,
            remote,
            read_only,
            command: None,
            user: None,
            precondition: None,
            undoes: None,
            answers: Answers::default(),
            packs_output: false,
            daemon_version: None,
            connection,
        }
    }

    /// Sets the command of further requests, which the history of their changes shows.
    pub fn set_command(&mut self, command: &str) {
        self.command = HeaderValue::from_str(command).ok();
    }

    /// Names the person for whom root sends further requests. From any other user, the daemon ignores it.
    pub fn set_user(&mut self, user: &str) {
        self.user = HeaderValue::from_str(user).ok();
    }

    /// Sets or clears the precondition of further requests, as an undo plan names it.
    pub fn set_precondition(&mut self, precondition: Option<&str>) {
        self.precondition = precondition.and_then(|text| HeaderValue::from_str(text).ok());
    }

    /// Sets the answers that come with further requests. If they announce an audience and lack `yes`, a change that
    /// could raise a question is refused before it is sent to a member that raises none.
    pub fn set_answers(&mut self, answers: &Answers) {
        self.answers.clone_from(answers);
    }

    /// Enables packing of long action output, for a caller that reads it only with `ActionResult::lines`.
    pub const fn pack_output(&mut self) {
        self.packs_output = true;
    }

    /// Marks further requests as the undo of a change, which an undo plan names.
    pub fn set_undoes(&mut self, change: &str) {
        self.undoes = HeaderValue::from_str(change).ok();
        // The history shows this command.
        self.set_command(&format!("attrib undo {change}"));
    }

    /// Sends a request and waits for the answer. A refusal is an answer, too.
    ///
    /// An indeterminate write is reported after [`CLOCK_LAG_MAX`], so that it cannot overwrite the caller's next write.
    ///
    /// # Errors
    /// [`ClientError`] when there is no answer that this client can read.
    pub async fn request(&mut self, request: &Request, limit: Duration) -> Result<Response, ClientError> {
        let mut nodes = Vec::new();
        let mut response = self.request_into(request, limit, &mut nodes).await?;
        if let Response::Attributes(found) = &mut response {
            found.nodes = nodes;
        }
        Ok(response)
    }

    /// Like [`Self::request`], but the nodes of a response with attributes go to `nodes` as they arrive. They are
    /// complete only if that response is returned.
    ///
    /// # Errors
    /// The same as [`Self::request`].
    pub async fn request_into(
        &mut self,
        request: &Request,
        limit: Duration,
        nodes: &mut dyn NodeSink,
    ) -> Result<Response, ClientError> {
        let result = match self.remote.clone() {
            Some(remote) => self.request_with_failover(&remote, request, limit, nodes).await,
            None => match self.request_checked(request, limit, nodes).await {
                Err(cause @ (ClientError::Broken(_) | ClientError::Silent)) if !request.is_repeatable() => {
                    Err(ClientError::Indeterminate { host: self.path.display().to_string(), cause: cause.to_string() })
                }
                result => result,
            },
        };
        // R18: the next member may not have received this write, so only its clock can give the next one a later time.
        if request.is_write() && is_indeterminate(&result) {
            sleep(CLOCK_LAG_MAX).await;
        }
        result
    }

    /// Sends a request once, unless its sender relies on questions that this member would not raise.
    async fn request_checked(
        &mut self,
        request: &Request,
        limit: Duration,
        nodes: &mut dyn NodeSink,
    ) -> Result<Response, ClientError> {
        let expects_questions = self.answers.audience != Audience::Unannounced && !self.answers.yes;
        let is_known = self.connection.as_ref().is_some_and(|it| it.asks_questions && it.is_usable());
        if expects_questions
            && !is_known
            && request.may_raise_questions()
            && let Err(refusal) = self.require_questions(limit).await
        {
            // The change was not sent, so this is a refusal even if the connection broke.
            return Ok(refusal.into());
        }
        self.request_once(request, limit, nodes).await
    }

    async fn require_questions(&mut self, limit: Duration) -> Result<(), Refusal> {
        let response = self.request_once(&Request::Capabilities, limit, &mut Vec::new()).await?;
        if !Capabilities::try_from(response)?.questions {
            return Err(ClientError::AsksNothing.into());
        }
        self.connection.iter_mut().for_each(|connection| connection.asks_questions = true);
        Ok(())
    }

    async fn request_once(
        &mut self,
        request: &Request,
        limit: Duration,
        nodes: &mut dyn NodeSink,
    ) -> Result<Response, ClientError> {
        if self.read_only && !request.is_read_only() {
            return Err(ClientError::ReadOnly { path: self.path.clone(), request: request.kind() });
        }
        let body = request.to_json().map(String::into_bytes).map_err(|error| ClientError::Broken(error.to_string()))?;
        let mut message = hyper::Request::post("/v1/requests")
            .header(header::CONTENT_TYPE, "application/json")
            .header(DEADLINE_HEADER, u64::try_from(limit.as_millis()).unwrap_or(u64::MAX))
            .body(Full::new(Bytes::from(body)))
            .map_err(|error| ClientError::Broken(error.to_string()))?;
        self.identify(message.headers_mut());
        if matches!(request, Request::Import(import) if import.reading.is_restore()) {
            message.headers_mut().insert(RESTORE_HEADER, HeaderValue::from_static("1"));
        }
        let retry_until = Instant::now() + QUEUE_TIMEOUT.min(limit / 2);
        let exchange = self.exchange(&message, retry_until, !is_for_console(request), nodes);
        let response =
            timeout(limit.saturating_add(GRACE), exchange).await.unwrap_or(Err(ClientError::Timeout(limit)))?;

        match &self.daemon_version {
            // That release has refused the request as unknown, although nothing is wrong with it.
            Some(daemon) if daemon.starts_with("0.11.") && matches!(request, Request::RunPaced(_)) => {
                Err(ClientError::Version { daemon: daemon.clone() })
            }
            _ => Ok(response),
        }
    }

    /// Adds the headers that identify the sender of a request.
    fn identify(&self, headers: &mut HeaderMap) {
        let answers = self.answers.to_header().and_then(|words| HeaderValue::from_str(&words).ok());
        // A member of the previous release reads only the overrides.
        let overrides = match (Topic::Exclusion.is_open(&self.answers), self.answers.anyway) {
            (false, true) => Some("yes, anyway"),
            (false, false) => Some("yes"),
            (true, anyway) => anyway.then_some("anyway"),
        };
        for (name, value) in [
            (COMMAND_HEADER, &self.command),
            (USER_HEADER, &self.user),
            (PRECONDITION_HEADER, &self.precondition),
            (UNDOES_HEADER, &self.undoes),
            (ANSWERS_HEADER, &answers),
            (OVERRIDE_HEADER, &overrides.map(HeaderValue::from_static)),
        ] {
            headers.extend(value.clone().map(|value| (HeaderName::from_static(name), value)));
        }
        let authorization = self.remote.as_ref().and_then(Remote::authorization);
        headers.extend(authorization.map(|value| (header::AUTHORIZATION, value)));
    }

    /// Opens a new connection.
    async fn reconnect(&mut self) -> Result<Connection, ClientError> {
        if let Some(remote) = &self.remote {
            let (connection, host) = remote.connect().await?;
            self.path = host.into();
            return Ok(connection);
        }
        let (connection, read_only) = Connection::open(&self.path).await?;
        self.read_only = read_only;
        Ok(connection)
    }

    /// Sends a message and reads its answer. Until `retry_until`, repeats it if the daemon reports that it did not
    /// process it.
    async fn exchange(
        &mut self,
        message: &Message,
        retry_until: Instant,
        is_probed: bool,
        nodes: &mut dyn NodeSink,
    ) -> Result<Response, ClientError> {
        loop {
            let (connection, answer) = self.send(message, is_probed).await?;
            if invites_retry(&answer) && Instant::now() < retry_until {
                drop((connection, answer));
                sleep(RETRY_PAUSE).await;
                continue;
            }
            let probe = if is_probed { connection.probe.as_ref() } else { None };
            self.daemon_version = version_in(answer.headers());
            let response = unless_silent(probe, self.read_answer(answer, nodes)).await??;
            self.connection = Some(Connection { idle_since: Instant::now(), ..connection });
            return Ok(self.with_version_hint(response));
        }
    }

    /// Names the versions if a daemon of another release finds a request invalid, since it may just not know it.
    fn with_version_hint(&self, mut response: Response) -> Response {
        if let Response::Error(Refused { error }) = &mut response
            && error.code == ErrorCode::Usage
            && let Some(ClientError::Version { daemon }) = self.version_error()
        {
            let client = env!("CARGO_PKG_VERSION");
            let versions = format!(
                "the daemon (version {daemon}) may not know this request of version {client}; install the same version of both"
            );
            error.hint =
                if error.hint.is_empty() { versions } else { format!("{versions}; otherwise: {}", error.hint) };
        }
        response
    }

    /// Sends one message. If the connection has ended before anything was sent, this opens a new one.
    async fn send(
        &mut self,
        message: &Message,
        is_probed: bool,
    ) -> Result<(Connection, hyper::Response<Incoming>), ClientError> {
        if let Some(mut connection) = self.connection.take().filter(Connection::is_usable)
            && connection.sender.ready().await.is_ok()
        {
            let probe = if is_probed { connection.probe.as_ref() } else { None };
            let request = connection.address(message.clone().map(Either::Left));
            let sent = unless_silent(probe, connection.sender.try_send_request(request)).await?;
            match sent {
                Ok(answer) => return Ok((connection, answer)),
                Err(mut error) => {
                    if error.take_message().is_none() {
                        return Err(foreign(&self.path, error.error()));
                    }
                }
            }
        }
        let mut connection = self.reconnect().await?;
        let probe = if is_probed { connection.probe.as_ref() } else { None };
        let request = connection.address(message.clone().map(Either::Left));
        let answer = unless_silent(probe, connection.sender.send_request(request)).await?;
        Ok((connection, answer.map_err(|error| foreign(&self.path, &error))?))
    }

    /// Returns the error that explains an unreadable response, if the daemon has another version than this client.
    fn version_error(&self) -> Option<ClientError> {
        let daemon = self.daemon_version.clone()?;
        (daemon != env!("CARGO_PKG_VERSION")).then_some(ClientError::Version { daemon })
    }

    async fn read_answer(
        &self,
        answer: hyper::Response<Incoming>,
        nodes: &mut dyn NodeSink,
    ) -> Result<Response, ClientError> {
        let status = answer.status();
        let mut body = Limited::new(answer.into_body(), usize::try_from(DATABASE_BYTES_MAX).unwrap_or(usize::MAX));
        let mut received = body::Body::new(self.packs_output, nodes);
        while let Some(frame) = body.frame().await {
            let frame = frame.map_err(|error| ClientError::Broken(error.to_string()))?;
            if let Some(data) = frame.data_ref() {
                received.push(data);
            }
        }
        received.finish().map_err(|error| match self.version_error() {
            Some(error) => error,
            None if self.daemon_version.is_some() => ClientError::Broken(format!("cannot parse its response: {error}")),
            // The proxy may have passed the request on before it gave up.
            None if self.remote.is_some() && status.is_server_error() => {
                ClientError::Broken(format!("a proxy responded with HTTP {status}"))
            }
            None => ClientError::Foreign { path: self.path.clone(), what: format!("it responded with HTTP {status}") },
        })
    }
}

/// Returns the version of the daemon that has sent a response; none if another server has.
fn version_in(headers: &HeaderMap) -> Option<String> {
    Some(headers.get(header::SERVER)?.to_str().ok()?.strip_prefix(SERVER_PREFIX)?.to_owned())
}

/// Returns whether a response says that its request was not processed. The error page of a proxy does not, even if it
/// has `Retry-After`.
fn invites_retry(answer: &hyper::Response<Incoming>) -> bool {
    let is_json = answer.headers().get(header::CONTENT_TYPE).is_some_and(|value| value == "application/json");
    let is_busy = is_json && answer.status() == hyper::StatusCode::SERVICE_UNAVAILABLE;
    answer.headers().contains_key(header::RETRY_AFTER) && (is_busy || !answer.status().is_server_error())
}

/// Returns whether a request ended with exit code 109, by the member's response or for lack of one.
fn is_indeterminate(result: &Result<Response, ClientError>) -> bool {
    match result {
        Ok(Response::Error(refused)) => refused.error.code == ErrorCode::Indeterminate,
        Ok(_) => false,
        Err(error) => matches!(error, ClientError::Indeterminate { .. }),
    }
}

/// Returns whether a request holds or polls a console. These need no probes, because the polls have short timeouts, and
/// a thousand consoles may be open.
fn is_for_console(request: &Request) -> bool {
    match request {
        Request::At(at) => is_for_console(&at.call),
        Request::Run(run) => run.action == CONSOLE_ACTION,
        Request::Console(_) => true,
        _ => false,
    }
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
    use std::io::Write;
    use std::os::unix::net::{UnixListener, UnixStream as StdStream};

    use collective_api::Refusal;
    use tokio::runtime::Runtime;

    use super::*;
    use crate::socket::socket_beside;
    use crate::transport::ADMIN_SOCKET;

    #[tokio::test]
    async fn a_closed_admin_socket_sends_readers_to_the_status_socket() {
        let dir = tempfile::tempdir().expect("writable");
        let admin = dir.path().join(ADMIN_SOCKET);
        let status = tokio::net::UnixListener::bind(dir.path().join(STATUS_SOCKET)).expect("free");
        let denied = explain(&admin, io::ErrorKind::PermissionDenied.into());
        let ClientError::Permission(path) = denied else { panic!("{denied:?}") };

        let (_stream, dialed) = socket_beside(&admin, path).await.expect("listening");
        let read_only = dialed.ends_with(STATUS_SOCKET);
        let mut client = Client {
            path: admin,
            read_only,
            command: None,
            user: None,
            precondition: None,
            undoes: None,
            answers: Answers::default(),
            packs_output: false,
            daemon_version: None,
            connection: None,
            remote: None,
        };
        let refused = client.request(&Request::Leave, Duration::from_secs(1)).await;

        assert!(matches!(refused, Err(ClientError::ReadOnly { request: "leave", .. })), "{refused:?}");
        assert!(status.accept().await.is_ok());
    }

    /// Accepts a connection, reads a flat request, and sends a response with these headers unless there are none.
    fn serve_one(listener: &UnixListener, headers: Option<&str>) -> StdStream {
        let (mut stream, _) = listener.accept().expect("a client");
        let mut request = Vec::new();
        while !request.ends_with(b"}") {
            let mut byte = [0];
            stream.read_exact(&mut byte).expect("a whole request");
            request.extend(byte);
        }
        if let Some(headers) = headers {
            let body = serde_json::to_string(&Response::done("done")).expect("JSON");
            let response = format!("HTTP/1.1 200 OK\r\n{headers}content-length: {}\r\n\r\n{body}", body.len());
            // One write, because the client may close the connection once it has the headers.
            stream.write_all(response.as_bytes()).expect("open");
        }
        stream
    }

    /// Returns a listener, and a client on a runtime that runs only during requests, as in the command line.
    fn connected(dir: &Path) -> (UnixListener, Runtime, Client) {
        let path = dir.join(ADMIN_SOCKET);
        let listener = UnixListener::bind(&path).expect("free");
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        let client = runtime.block_on(Client::connect(&path)).expect("listening");
        (listener, runtime, client)
    }

    const LIMIT: Duration = Duration::from_secs(60);

    #[test]
    fn reconnects_when_the_daemon_closed_the_connection_while_the_runtime_stood_still() {
        let dir = tempfile::tempdir().expect("writable");
        let (listener, runtime, mut client) = connected(dir.path());
        let (close, answered) = std::sync::mpsc::channel();
        let (closed, is_closed) = std::sync::mpsc::channel();
        std::thread::spawn(move || {
            for _ in 0..3 {
                let stream = serve_one(&listener, Some(""));
                answered.recv().expect("the test waits");
                // A child process of another test may briefly hold a copy of the socket, so dropping it is not enough.
                stream.shutdown(std::net::Shutdown::Both).expect("connected");
                closed.send(()).expect("the test waits");
            }
        });
        for _ in 0..3 {
            let answer = runtime.block_on(client.request(&Request::Leave, LIMIT));
            assert!(matches!(answer, Ok(Response::Done(_))), "{answer:?}");
            close.send(()).expect("the server waits");
            is_closed.recv().expect("the server closes");
        }
    }

    #[test]
    fn a_paced_action_needs_a_member_of_this_release() {
        let dir = tempfile::tempdir().expect("writable");
        let (listener, runtime, mut client) = connected(dir.path());
        std::thread::spawn(move || serve_one(&listener, Some(&format!("server: {SERVER_PREFIX}0.11.0\r\n"))));
        let paced = Request::from_json(br#"{"request":"run-paced","nodes":"n1","action":"alive"}"#).expect("a request");
        let error = runtime.block_on(client.request(&paced, LIMIT)).expect_err("the member is too old");
        assert_eq!(Refusal::from(error).exit, 76);
    }

    #[test]
    fn the_longest_duration_is_a_valid_limit() {
        let dir = tempfile::tempdir().expect("writable");
        let (listener, runtime, mut client) = connected(dir.path());
        std::thread::spawn(move || serve_one(&listener, Some("")));
        let answer = runtime.block_on(client.request(&Request::Leave, Duration::MAX));
        assert!(matches!(answer, Ok(Response::Done(_))), "{answer:?}");
    }

    #[test]
    fn repeats_a_request_only_if_the_daemon_did_not_process_it() {
        let dir = tempfile::tempdir().expect("writable");
        let (listener, runtime, mut client) = connected(dir.path());
        let server = std::thread::spawn(move || {
            serve_one(&listener, Some("retry-after: 1\r\n"));
            serve_one(&listener, None);
            listener
        });
        let answer = runtime.block_on(client.request(&Request::Leave, LIMIT));
        assert!(matches!(answer, Err(ClientError::Indeterminate { .. })), "{answer:?}");
        let listener = server.join().expect("both requests arrived");
        listener.set_nonblocking(true).expect("a socket");
        assert!(listener.accept().is_err(), "the unanswered request was repeated");
    }

    #[tokio::test]
    async fn an_inaccessible_socket_without_a_fallback_is_a_permission_error() {
        let dir = tempfile::tempdir().expect("writable");
        for path in [dir.path().join("mine.sock"), dir.path().join(ADMIN_SOCKET)] {
            let failed = socket_beside(&path, path.clone()).await.map(drop);
            let Err(error) = failed else { panic!("connected") };
            let refusal = Refusal::from(error);
            assert_eq!((refusal.code, refusal.exit), (ErrorCode::Permission, 77));
        }
    }
}
