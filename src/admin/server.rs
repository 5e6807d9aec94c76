//! The server of the local API: two sockets, limits for clients, and the trait through which the daemon answers.

use std::io;
use std::net::{SocketAddr, TcpListener as TcpStdListener};
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::os::unix::net::{UnixListener as StdListener, UnixStream as StdStream};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use axum::Router;
use axum::body::Body;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use axum::http::{HeaderMap, HeaderValue, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response as HttpResponse};
use axum::routing::{get, post};
use bytes::Bytes;
use futures_util::stream;
use hyper::service::{Service, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use serde::Deserialize;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tokio_io_timeout::TimeoutStream;

use super::caller::{Caller, PeerCredentials, RequestOrigin, Username};
use super::pieces::{Pieces, json};
use super::{ADMIN_SOCKET, Counts, SOCKET_PATH_BYTES_MAX, STATUS_SOCKET, http_status, metrics, page};
use crate::proto::core::Answer;
use crate::proto::request::{ErrorCode, EventKind, Needs, Refusal, Refused, Request, Response, Standing, Status};

/// How many clients one socket serves at once. The next one waits in the kernel's queue.
const CLIENTS_MAX: usize = 64;
/// How many event streams one socket serves at once: fewer than clients, so that streams never block requests.
const STREAMS_MAX: usize = 32;
/// How long a client may take to send the head of a request, and then each further 64 KiB of its body.
const FIRST_BYTE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a client may leave its answer unread, which stays in memory meanwhile.
const UNREAD_TIMEOUT: Duration = Duration::from_secs(60);
/// Bytes in the largest request on the status socket, and on the admin socket for all but an import.
const REQUEST_BYTES_MAX: usize = 1 << 20;
/// Bytes in the largest import, which only the admin socket accepts.
const IMPORT_BYTES_MAX: usize = 64 << 20;
/// Bytes in the largest head of a request.
const HEAD_BYTES_MAX: usize = 16 << 10;
/// How much longer than its client's limit a request may run, since a late answer is more useful than none.
const GRACE: Duration = Duration::from_millis(100);
/// How often a stream checks for new events.
const STREAM_INTERVAL: Duration = Duration::from_millis(250);
/// How often an idle stream sends a comment, so that a disconnected client is noticed.
const STREAM_KEEP_ALIVE: Duration = Duration::from_secs(15);
/// The group whose members may use the admin socket, if the system has it.
const ADMIN_GROUP: &str = "collective";

/// The daemon, as the local API sees it.
#[async_trait]
pub trait Handler: Send + Sync + 'static {
    /// Answers one request.
    ///
    /// Except for actions, the request runs to its end even if the client disconnects. It should be answered within
    /// `deadline`, and is dropped a moment later.
    async fn request(&self, request: Request, by: RequestOrigin, deadline: Duration) -> Answer;
}

/// What the clients of a socket may request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Everything.
    Full,
    /// Only requests that [`Request::is_read_only`] allows.
    ReadOnly,
}

/// Why the sockets could not be created. Nothing was changed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BindError {
    /// Another process answers there already.
    #[error("another daemon answers on {0}; stop it or use another --runtime-dir")]
    InUse(PathBuf),
    /// Something other than a socket is there. It is not ours to remove.
    #[error("{0} is in the way: it is not a socket; remove it or use another --runtime-dir")]
    NotASocket(PathBuf),
    /// The path is longer than the system allows for sockets.
    #[error("the path {0} is longer than {SOCKET_PATH_BYTES_MAX} bytes; use a shorter --runtime-dir")]
    TooLong(PathBuf),
    /// The system reported an error.
    #[error("cannot make {path}: {source}")]
    Io {
        /// What was to be created.
        path: PathBuf,
        /// The system's error.
        source: io::Error,
    },
}

/// The two sockets, bound and listening.
#[derive(Debug)]
pub struct AdminSockets {
    admin: StdListener,
    status: StdListener,
    /// For people and programs that watch over the member, if the configuration has an address for them.
    http: Option<TcpStdListener>,
    counts: Arc<Counts>,
}

impl AdminSockets {
    /// Creates both sockets with their modes, and their directory if it is missing.
    ///
    /// Removes a socket that a daemon left behind, but not one on which a process listens.
    ///
    /// # Errors
    /// [`BindError`], which says what to do about it.
    pub fn bind(runtime_dir: &Path) -> Result<Self, BindError> {
        let error = |source| BindError::Io { path: runtime_dir.to_owned(), source };
        if !runtime_dir.is_dir() {
            std::fs::create_dir_all(runtime_dir).map_err(error)?;
            // Everybody may enter, to reach the status socket. The admin socket has its own permissions.
            std::fs::set_permissions(runtime_dir, PermissionsExt::from_mode(0o755)).map_err(error)?;
        }
        let admin = listen(&runtime_dir.join(ADMIN_SOCKET), 0o660)?;
        let status = listen(&runtime_dir.join(STATUS_SOCKET), 0o666)?;
        Ok(Self { admin, status, http: None, counts: Arc::default() })
    }

    /// Shows these counts among the metrics, and counts requests in them.
    #[must_use]
    pub fn with_counts(mut self, counts: Arc<Counts>) -> Self {
        self.counts = counts;
        self
    }

    /// Also serves metrics at this address.
    ///
    /// # Errors
    /// When another program has the port, or this machine does not have the address.
    pub fn with_http(mut self, address: SocketAddr) -> io::Result<Self> {
        let listener = TcpStdListener::bind(address)?;
        listener.set_nonblocking(true)?;
        self.http = Some(listener);
        Ok(self)
    }
}

/// Listens on a path.
fn listen(path: &Path, mode: u32) -> Result<StdListener, BindError> {
    let error = |source| BindError::Io { path: path.to_owned(), source };
    if path.as_os_str().len() > SOCKET_PATH_BYTES_MAX {
        return Err(BindError::TooLong(path.to_owned()));
    }
    match std::fs::symlink_metadata(path) {
        Ok(found) if !found.file_type().is_socket() => return Err(BindError::NotASocket(path.to_owned())),
        Ok(_) => match StdStream::connect(path) {
            Err(refused) if refused.kind() == io::ErrorKind::ConnectionRefused => {
                std::fs::remove_file(path).map_err(error)?;
            }
            // Any result but a refusal means that the socket is in use, maybe by a busy or a foreign process.
            _ => return Err(BindError::InUse(path.to_owned())),
        },
        Err(missing) if missing.kind() == io::ErrorKind::NotFound => {}
        Err(source) => return Err(error(source)),
    }
    // Bound under another name, and renamed once its mode is right, so that nobody can connect before.
    let fresh = path.with_extension("new");
    let _ = std::fs::remove_file(&fresh);
    let listener = StdListener::bind(&fresh).map_err(error)?;
    if let Some(group) = admin_group() {
        // Only root may choose any group. Otherwise the file's own group gets access.
        let _ = std::os::unix::fs::chown(&fresh, None, Some(group));
    }
    std::fs::set_permissions(&fresh, PermissionsExt::from_mode(mode)).map_err(error)?;
    std::fs::rename(&fresh, path).map_err(error)?;
    listener.set_nonblocking(true).map_err(error)?;
    Ok(listener)
}

/// Returns the ID of the administrators' group.
fn admin_group() -> Option<u32> {
    let groups = std::fs::read_to_string("/etc/group").ok()?;
    let line = groups.lines().find(|line| line.split(':').next() == Some(ADMIN_GROUP))?;
    line.split(':').nth(2)?.parse().ok()
}

/// Serves both sockets until this future is dropped. No client can end it.
pub async fn serve(sockets: AdminSockets, handler: Arc<dyn Handler>) {
    let api = |access| Api::new(Arc::clone(&handler), access, Arc::clone(&sockets.counts));
    let admin = serve_socket(UnixListener::from_std(sockets.admin), routes(api(Access::Full)));
    let status = serve_socket(UnixListener::from_std(sockets.status), routes(api(Access::ReadOnly)));
    let http = async {
        if let Some(listener) = sockets.http {
            serve_socket(TcpListener::from_std(listener), watching().with_state(api(Access::ReadOnly))).await;
        }
    };
    tokio::join!(admin, status, http);
}

/// A socket that accepts clients.
trait Door {
    type Stream: AsyncRead + AsyncWrite + Send + 'static;

    /// Waits for the next client, and returns who it is.
    async fn next(&self) -> io::Result<(Self::Stream, PeerCredentials)>;
}

impl Door for UnixListener {
    type Stream = UnixStream;

    async fn next(&self) -> io::Result<(UnixStream, PeerCredentials)> {
        let (stream, _) = self.accept().await?;
        let peer = stream.peer_cred().map_or_else(
            |_| PeerCredentials::default(),
            |found| PeerCredentials { uid: Some(found.uid()), gid: Some(found.gid()), pid: found.pid() },
        );
        Ok((stream, peer))
    }
}

impl Door for TcpListener {
    type Stream = TcpStream;

    async fn next(&self) -> io::Result<(TcpStream, PeerCredentials)> {
        let (stream, _) = self.accept().await?;
        Ok((stream, PeerCredentials::default()))
    }
}

/// Accepts clients on one socket forever.
async fn serve_socket(listener: io::Result<impl Door>, router: Router) {
    let listener = match listener {
        Ok(listener) => listener,
        Err(error) => {
            tracing::error!(%error, "the local API cannot be served");
            return;
        }
    };
    let clients = Arc::new(Semaphore::new(CLIENTS_MAX));
    let mut connections = JoinSet::new();
    let mut pause = Duration::from_millis(10);
    loop {
        let Ok(permit) = Arc::clone(&clients).acquire_owned().await else { return };
        match listener.next().await {
            Ok((stream, peer)) => {
                pause = Duration::from_millis(10);
                connections.spawn(serve_client(stream, peer, router.clone(), permit));
                while connections.try_join_next().is_some() {}
            }
            Err(error) => {
                // Errors such as EMFILE end when other files are closed. An immediate retry would only waste time.
                tracing::warn!(%error, "a local client could not be accepted");
                sleep(pause).await;
                pause = (pause * 2).min(Duration::from_secs(1));
            }
        }
    }
}

/// Serves one client until it is done, fails, idles or stops reading.
pub(super) async fn serve_client(
    stream: impl AsyncRead + AsyncWrite + Send,
    peer: PeerCredentials,
    router: Router,
    _permit: OwnedSemaphorePermit,
) {
    let inner = TowerToHyperService::new(router);
    let user = Username::default();
    let service = service_fn(move |mut request: hyper::Request<hyper::body::Incoming>| {
        request.extensions_mut().insert(peer);
        request.extensions_mut().insert(user.clone());
        inner.call(request)
    });
    let mut stream = TimeoutStream::new(stream);
    stream.set_write_timeout(Some(UNREAD_TIMEOUT));
    let served = hyper::server::conn::http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(FIRST_BYTE_TIMEOUT)
        .max_buf_size(HEAD_BYTES_MAX)
        .serve_connection(TokioIo::new(Box::pin(stream)), service)
        .await;
    if let Err(error) = served {
        tracing::debug!(uid = peer.uid, pid = peer.pid, %error, "a local client was cut off");
    }
}

/// Creates the routes for people and programs that watch over the member, which anybody may read who reaches them.
fn watching() -> Router<Api> {
    Router::new()
        .route("/", get(page::page))
        .route("/page.css", get(page::style))
        .route("/page.js", get(page::script))
        .route("/livez", get(|| async { "ok\n" }))
        .route("/readyz", get(readyz))
        .route("/metrics", get(metrics))
}

/// Creates the routes for clients with that access.
pub fn router(handler: Arc<dyn Handler>, access: Access) -> Router {
    routes(Api::new(handler, access, Arc::default()))
}

fn routes(api: Api) -> Router {
    let mut router = watching().route("/v1/requests", post(requests)).route("/v1/events/stream", get(event_stream));
    for (path, build) in VIEWS {
        let view = move |api: State<Api>, caller: Caller, filter: Result<Query<Filter>, QueryRejection>| async move {
            match read_filter(filter).and_then(build) {
                Ok(request) => answer(api.ask(request, &caller).await),
                Err(refusal) => answer(refusal),
            }
        };
        router = router.route(path, get(view));
    }
    router.fallback(unknown_route).method_not_allowed_fallback(wrong_method).with_state(api)
}

/// Creates a request from the parameters of a query.
type BuildRequest = fn(Filter) -> Result<Request, Refusal>;

/// The GET routes and the requests that they send.
const VIEWS: [(&str, BuildRequest); 10] = [
    ("/v1/show", |_| Ok(Request::Show)),
    ("/v1/status", |_| Ok(Request::Status)),
    ("/v1/members", |filter| Ok(Request::Members { expression: filter.expression })),
    ("/v1/view", |_| Ok(Request::View)),
    ("/v1/quorum", |filter| Ok(Request::Quorum { without: filter.without })),
    ("/v1/managers", |filter| Ok(Request::Managers { why: on(&filter.why), nodes: filter.nodes })),
    ("/v1/nodes", |filter| Ok(Request::ListNodes { stale: on(&filter.stale), nodes: filter.nodes })),
    ("/v1/groups", |filter| Ok(Request::ListGroups { stale: on(&filter.stale) })),
    ("/v1/invites", |_| Ok(Request::Invites)),
    ("/v1/events", |filter| filter.events()),
];

/// The parameters of a query.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Filter {
    expression: Option<String>,
    without: Option<String>,
    nodes: Option<String>,
    why: Option<String>,
    stale: Option<String>,
    after: Option<u64>,
    kind: Option<String>,
    limit: Option<usize>,
}

impl Filter {
    /// Creates the request for events.
    fn events(self) -> Result<Request, Refusal> {
        let words = self.kind.as_deref().unwrap_or_default().split(',').filter(|word| !word.is_empty());
        let kinds = words.map(event_kind).collect::<Result<_, _>>()?;
        Ok(Request::Events { after: self.after, kinds, limit: self.limit })
    }
}

/// Parses the name of a kind of event.
fn event_kind(word: &str) -> Result<EventKind, Refusal> {
    EventKind::from_word(word).ok_or_else(|| {
        Refusal::new(ErrorCode::Usage, format!("there is no kind of event {word:?}"), "collective events --help")
    })
}

/// Returns whether a flag of a query is set: `?why`, `?why=true`, `?why=1`.
fn on(flag: &Option<String>) -> bool {
    flag.as_deref().is_some_and(|text| !matches!(text, "false" | "0" | "no"))
}

fn read_filter(filter: Result<Query<Filter>, QueryRejection>) -> Result<Filter, Refusal> {
    filter.map(|Query(filter)| filter).map_err(|error| Refusal::new(ErrorCode::Usage, error.body_text(), ""))
}

/// The state that all routes share.
#[derive(Clone)]
pub(super) struct Api {
    handler: Arc<dyn Handler>,
    access: Access,
    streams: Arc<Semaphore>,
    counts: Arc<Counts>,
}

impl Api {
    fn new(handler: Arc<dyn Handler>, access: Access, counts: Arc<Counts>) -> Self {
        Self { handler, access, streams: Arc::new(Semaphore::new(STREAMS_MAX)), counts }
    }

    /// Checks a request against the access of its socket, logs it, and returns an answer in time.
    pub(super) async fn ask(&self, request: Request, caller: &Caller) -> Answer {
        if self.access == Access::ReadOnly && !request.is_read_only() {
            return Refusal::new(
                ErrorCode::Permission,
                format!("the status socket does not answer `{}`: it only reads", request.kind()),
                "use admin.sock, as root or as a member of the group `collective`",
            )
            .into();
        }
        let (peer, deadline) = (caller.peer, caller.deadline);
        if request.is_read_only() || request.follows_action() {
            tracing::debug!(uid = peer.uid, pid = peer.pid, request = request.kind(), "asked");
        } else if request.needs() == Needs::Seat && !matches!(request, Request::PlanUndo { .. }) {
            tracing::info!(uid = peer.uid, pid = peer.pid, request = request.kind(), "change requested");
        } else {
            tracing::info!(uid = peer.uid, pid = peer.pid, request = request.kind(), "asked");
        }
        let by = caller.asker(&request).await;
        let handler = Arc::clone(&self.handler);
        let is_run = matches!(request, Request::Run { .. });
        let is_write = request.is_write();
        let began = Instant::now();
        // A separate task, so that a disconnected client does not interrupt a change halfway.
        let work = tokio::spawn(async move {
            timeout(deadline + GRACE, handler.request(request, by, deadline)).await.unwrap_or_else(|_| {
                let message = format!("no answer within {}", humantime::format_duration(deadline));
                Refusal::new(ErrorCode::TimedOut, message, "collective status; or allow more time with --timeout")
                    .into()
            })
        });
        // Actions take long, so they end when their client disconnects.
        let _ends_with_client = is_run.then(|| AbortOnDrop(work.abort_handle()));
        let answer = work.await.unwrap_or_else(|error| {
            tracing::error!(%error, "answering a request failed");
            let hint = "see the daemon's log and report it";
            Refusal::new(ErrorCode::Internal, "the daemon failed while answering", hint).into()
        });
        if is_write {
            let refused = match &answer {
                Answer::Whole(Response::Error(refused)) => Some(refused.error.code),
                _ => None,
            };
            self.counts.wrote(refused, began.elapsed());
        }
        answer
    }
}

/// Aborts a task when it is dropped.
struct AbortOnDrop(tokio::task::AbortHandle);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// `POST /v1/requests`: handles any request.
async fn requests(State(api): State<Api>, caller: Caller, body: Body) -> HttpResponse {
    match read_request(api.access, body).await {
        Ok(request) => answer(api.ask(request, &caller).await),
        Err(refusal) => {
            let mut response = answer(refusal);
            // The unread rest of the body must not be taken for the next request.
            response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
            response
        }
    }
}

/// Reads a request within limits of size and time.
async fn read_request(access: Access, body: Body) -> Result<Request, Refusal> {
    let limit = if access == Access::Full { IMPORT_BYTES_MAX } else { REQUEST_BYTES_MAX };
    let bytes = read_body(body, limit).await?;
    let request: Request = serde_json::from_slice(&bytes).map_err(|error| {
        let hint = "POST /v1/requests takes a document such as {\"request\":\"status\"}";
        Refusal::new(ErrorCode::Usage, format!("the request cannot be read: {error}"), hint)
    })?;
    if bytes.len() > REQUEST_BYTES_MAX && !matches!(request, Request::Import(_)) {
        return Err(too_large(REQUEST_BYTES_MAX));
    }
    Ok(request)
}

/// Collects a body of at most `limit` bytes, from a client that sends fast enough.
async fn read_body(body: Body, limit: usize) -> Result<Vec<u8>, Refusal> {
    use http_body_util::BodyExt;
    let mut body = body;
    let mut bytes = Vec::new();
    let mut budget = Instant::now() + FIRST_BYTE_TIMEOUT;
    let mut paid = 0;
    while let Ok(frame) = tokio::time::timeout_at(budget, body.frame()).await {
        let Some(frame) = frame else { return Ok(bytes) };
        let broken = |_| Refusal::new(ErrorCode::Usage, "the request broke off", "");
        let Ok(data) = frame.map_err(broken)?.into_data() else { continue };
        if bytes.len() + data.len() > limit {
            return Err(too_large(limit));
        }
        bytes.extend_from_slice(&data);
        if bytes.len() - paid >= 64 << 10 {
            paid = bytes.len();
            budget = Instant::now() + FIRST_BYTE_TIMEOUT;
        }
    }
    Err(Refusal::new(ErrorCode::TimedOut, "the request came too slowly", ""))
}

fn too_large(limit: usize) -> Refusal {
    let message = format!("the request is larger than {} MiB", limit >> 20);
    Refusal::new(ErrorCode::BadData, message, "send it in smaller parts")
}

/// Returns an answer as HTTP. An answer in parts is computed as fast as its client reads it.
pub(super) fn answer(answer: impl Into<Answer>) -> HttpResponse {
    let headers = [(header::CONTENT_TYPE, "application/json"), (header::SERVER, SERVER)];
    let response = match answer.into() {
        Answer::Whole(response) => response,
        Answer::Parts(parts) => {
            let pieces = stream::unfold(Pieces::new(&parts.frame(), parts), |mut pieces| async move {
                // Other tasks may run between two pieces.
                tokio::task::yield_now().await;
                pieces.next().map(|piece| (Ok::<_, std::convert::Infallible>(piece), pieces))
            });
            return (headers, Body::from_stream(pieces)).into_response();
        }
    };
    let status = match &response {
        Response::Error(Refused { error }) => StatusCode::from_u16(http_status(error.code)),
        _ => Ok(StatusCode::OK),
    };
    let mut body = json(&response);
    body.push(b'\n');
    (status.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR), headers, body).into_response()
}

/// The `server` header.
const SERVER: &str = concat!("collective/", env!("CARGO_PKG_VERSION"));

/// Answers a request for an unknown route, and lists the known ones.
async fn unknown_route(uri: Uri) -> HttpResponse {
    let mut routes = vec!["/", "POST /v1/requests", "/v1/events/stream", "/livez", "/readyz?verbose", "/metrics"];
    routes.extend(VIEWS.iter().map(|(path, _)| *path));
    let message = format!("there is no {}", uri.path().chars().take(200).collect::<String>());
    answer(Refusal::new(ErrorCode::NotFound, message, format!("routes: {}", routes.join(" "))))
}

/// Answers a request with the wrong method for its route.
async fn wrong_method(uri: Uri) -> HttpResponse {
    let hint = "POST to /v1/requests; GET everything else";
    let message = format!("{} does not take this method", uri.path());
    let mut response = answer(Refusal::new(ErrorCode::Usage, message, hint));
    *response.status_mut() = StatusCode::METHOD_NOT_ALLOWED;
    response
}

/// `GET /metrics`: returns what this member knows, for Prometheus.
async fn metrics(State(api): State<Api>, caller: Caller) -> HttpResponse {
    match api.ask(Request::Status, &caller).await.whole() {
        Response::Status(status) => {
            ([(header::CONTENT_TYPE, metrics::CONTENT_TYPE)], metrics::text(&status, &api.counts)).into_response()
        }
        other => answer(other),
    }
}

/// Returns whether what is written would be stored, here and by a majority.
fn stores(status: &Status) -> bool {
    !status.health.iter().any(|finding| matches!(&*finding.code, "store" | "store-majority"))
}

/// `GET /readyz`: returns whether this member may write, and with `?verbose` one line for each part.
async fn readyz(State(api): State<Api>, caller: Caller, uri: Uri) -> HttpResponse {
    let parts = match api.ask(Request::Status, &caller).await.whole() {
        Response::Status(status) => vec![
            ("daemon", Ok("ok".to_owned())),
            (
                "quorum",
                if status.quorum.quorate {
                    Ok("ok".to_owned())
                } else {
                    Err(format!(
                        "{} of {} votes, {} needed",
                        status.quorum.votes, status.quorum.expected, status.quorum.needed
                    ))
                },
            ),
            (
                "data",
                match status.standing {
                    Standing::Seated if !stores(&status) => Err("not stored: a disk is full".to_owned()),
                    Standing::Seated => Ok("ok".to_owned()),
                    Standing::Rejoining => Err("resyncing".to_owned()),
                    Standing::Isolated => Err("isolated".to_owned()),
                },
            ),
        ],
        Response::Error(Refused { error }) => vec![("daemon", Err(error.message))],
        _ => vec![("daemon", Err("an unexpected answer".to_owned()))],
    };
    let ready = parts.iter().all(|(_, state)| state.is_ok());
    let mut text = String::new();
    if uri.query().is_some_and(|query| query.split('&').any(|flag| flag == "verbose" || flag.starts_with("verbose="))) {
        for (part, state) in &parts {
            match state {
                Ok(word) => text.push_str(&format!("[+]{part} {word}\n")),
                Err(word) => text.push_str(&format!("[-]{part} {word}\n")),
            }
        }
    }
    text.push_str(if ready { "ok\n" } else { "not ready\n" });
    (if ready { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE }, text).into_response()
}

/// `GET /v1/events/stream?after=&kind=`: streams events as they occur, as server-sent events, or as JSON lines for
/// `Accept: application/x-ndjson`.
async fn event_stream(
    State(api): State<Api>,
    caller: Caller,
    headers: HeaderMap,
    filter: Result<Query<Filter>, QueryRejection>,
) -> HttpResponse {
    let (after, kinds) = match read_filter(filter).and_then(Filter::events) {
        Ok(Request::Events { after, kinds, .. }) => (after, kinds),
        Ok(_) => (None, Vec::new()),
        Err(refusal) => return answer(refusal),
    };
    let Ok(permit) = Arc::clone(&api.streams).try_acquire_owned() else {
        let message = format!("{STREAMS_MAX} clients follow events already");
        return answer(Refusal::new(ErrorCode::TryAgain, message, "try again when one of them ended"));
    };
    let accept = headers.get(header::ACCEPT).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let lines = accept.contains("ndjson") || accept.contains("jsonl");
    let follower = Follower { api, caller, after, kinds, lines, spoke: Instant::now(), _permit: permit };
    let content = if lines { "application/x-ndjson" } else { "text/event-stream" };
    let headers = [(header::CONTENT_TYPE, content), (header::CACHE_CONTROL, "no-store"), (header::SERVER, SERVER)];
    (headers, Body::from_stream(stream::unfold(follower, Follower::next))).into_response()
}

/// A client that follows events.
struct Follower {
    api: Api,
    caller: Caller,
    after: Option<u64>,
    kinds: Vec<EventKind>,
    lines: bool,
    spoke: Instant,
    _permit: OwnedSemaphorePermit,
}

impl Follower {
    /// Waits for the next piece of the stream; `None` ends the stream.
    async fn next(mut self) -> Option<(Result<Bytes, std::convert::Infallible>, Self)> {
        loop {
            let request = Request::Events { after: self.after, kinds: self.kinds.clone(), limit: None };
            let Response::Events(found) = self.api.ask(request, &self.caller).await.whole() else { return None };
            let mut text = String::new();
            for event in &found.events {
                self.after = Some(event.seq);
                let data = serde_json::to_string(event).unwrap_or_default();
                if self.lines {
                    text.push_str(&format!("{data}\n"));
                } else {
                    text.push_str(&format!("id: {}\ndata: {data}\n\n", event.seq));
                }
            }
            if text.is_empty() && self.spoke.elapsed() >= STREAM_KEEP_ALIVE {
                text.push_str(if self.lines { "\n" } else { ":\n\n" });
            }
            if !text.is_empty() {
                self.spoke = Instant::now();
                return Some((Ok(Bytes::from(text)), self));
            }
            sleep(STREAM_INTERVAL).await;
        }
    }
}
