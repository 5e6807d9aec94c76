//! Tests of the API server over real sockets, with well-behaved, slow and malformed clients.

mod callers;
mod questions;

use std::io::{Read, Write};
use std::net::Shutdown;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::{UnixListener as StdListener, UnixStream as StdStream};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use axum::Router;
use axum::routing::get;
use collective_api::call;
use collective_api::*;
use collective_planner::lookups::streaming::Answer;
use tempfile::TempDir;
use tokio::net::UnixStream;
use tokio::runtime::Runtime;

use super::*;
use collective_client::transport::{ADMIN_SOCKET, STATUS_SOCKET, USERS_SOCKET};
use collective_client::{Client, ClientError};

/// Answers each kind of request with a fixed response.
struct Fake;

#[async_trait]
impl Handler for Fake {
    async fn request(&self, request: Request, _: RequestOrigin, deadline: Duration) -> Answer {
        let response = match request {
            Request::SecretKeys => {
                tokio::time::sleep(deadline).await;
                Refusal::new(ErrorCode::Indeterminate, "nobody knows", "").into()
            }
            Request::Show => Response::Show(Show { quorum: true, ..Show::default() }),
            Request::Status => Response::Status(Box::new(Status {
                standing: Standing::Rejoining,
                quorum: Votes { quorate: true, ..Votes::default() },
                ..Status::default()
            })),
            Request::Managers(call::Managers { why: true, .. }) => {
                Refusal::new(ErrorCode::NotFound, "asked why", "").into()
            }
            Request::Managers { .. } => Response::Managers(Managers::default()),
            Request::Events(call::Events { after, kinds, .. }) => {
                let event = |seq| LoggedEvent {
                    values_changed: None,
                    change: None,
                    seen_by: None,
                    schema: EventSchema::V1,
                    seq,
                    time: "2026-11-21T09:15:44Z".to_owned(),
                    kind: kinds.first().copied().unwrap_or(EventKind::QuorumLost),
                    member: None,
                    node: None,
                    token: None,
                    message: "it happened".to_owned(),
                };
                // Two events, then no more.
                let events = (after.unwrap_or(0) + 1..=2).map(event).collect();
                Response::Events(Events { events, cursor: Some(2), ..Events::default() })
            }
            Request::Import(Import { document, .. }) => {
                Response::Done(Done { message: document.len().to_string(), ..Done::default() })
            }
            Request::Leave => panic!("a bug in the daemon"),
            _ => Response::Done(Done::default()),
        };
        response.into()
    }
}

struct Server {
    dir: TempDir,
    runtime: Runtime,
}

impl Server {
    fn start() -> Self {
        let dir = tempfile::tempdir().expect("writable");
        let sockets = AdminSockets::bind(dir.path()).expect("free");
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
        let runtime = runtime.expect("threads");
        runtime.spawn(serve(sockets, Arc::new(Fake)));
        Self { dir, runtime }
    }

    /// Opens a connection without the client.
    fn dial(&self, socket: &str) -> StdStream {
        let stream = StdStream::connect(self.dir.path().join(socket)).expect("listening");
        stream.set_read_timeout(Some(Duration::from_secs(20))).expect("settable");
        stream
    }

    /// Sends bytes and returns the answer up to the point where the server closes the connection.
    fn exchange(&self, socket: &str, bytes: &[u8]) -> String {
        let mut stream = self.dial(socket);
        // A server that refuses early may close the connection before everything is written.
        let _ = stream.write_all(bytes);
        let mut answer = Vec::new();
        let _ = stream.read_to_end(&mut answer);
        String::from_utf8_lossy(&answer).into_owned()
    }

    fn get(&self, socket: &str, path: &str) -> String {
        self.exchange(socket, format!("GET {path} HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n").as_bytes())
    }

    fn post(&self, socket: &str, body: &str) -> String {
        let length = body.len();
        let head = format!("POST /v1/requests HTTP/1.1\r\nhost: x\r\nconnection: close\r\ncontent-length: {length}");
        self.exchange(socket, format!("{head}\r\n\r\n{body}").as_bytes())
    }

    fn ask(&self, path: &Path, request: &Request) -> Result<Response, ClientError> {
        self.runtime.block_on(async {
            let mut client = Client::connect(path).await?;
            client.request(request, Duration::from_secs(5)).await
        })
    }

    fn still_answers(&self) -> bool {
        let answer = self.ask(&self.dir.path().join(ADMIN_SOCKET), &Request::Show);
        matches!(answer, Ok(Response::Show(Show { quorum: true, .. })))
    }
}

#[test]
fn sockets_have_their_modes_and_leave_no_other_file() {
    let server = Server::start();
    for (socket, mode) in [(ADMIN_SOCKET, 0o660), (USERS_SOCKET, 0o666), (STATUS_SOCKET, 0o666)] {
        let found = std::fs::metadata(server.dir.path().join(socket)).expect("there");
        assert_eq!(found.permissions().mode() & 0o777, mode, "{socket}");
    }
    assert_eq!(std::fs::read_dir(server.dir.path()).expect("readable").count(), 3);
}

#[test]
fn a_socket_in_use_is_kept_and_a_stale_one_replaced() {
    let server = Server::start();
    let error = AdminSockets::bind(server.dir.path()).expect_err("in use");
    assert!(error.to_string().starts_with("another daemon is listening on "), "{error}");
    assert!(server.still_answers());

    let dir = tempfile::tempdir().expect("writable");
    drop(StdListener::bind(dir.path().join(ADMIN_SOCKET)).expect("free"));
    assert!(AdminSockets::bind(dir.path()).is_ok());
}

#[test]
fn a_file_that_is_not_a_socket_is_not_removed() {
    let dir = tempfile::tempdir().expect("writable");
    std::fs::write(dir.path().join(STATUS_SOCKET), "precious").expect("writable");
    assert!(matches!(AdminSockets::bind(dir.path()), Err(BindError::NotASocket(_))));
    assert_eq!(std::fs::read(dir.path().join(STATUS_SOCKET)).expect("there"), b"precious");
    let long = dir.path().join("x".repeat(120));
    assert!(matches!(AdminSockets::bind(&long), Err(BindError::TooLong(_))));
    assert!(matches!(AdminSockets::bind(&dir.path().join(STATUS_SOCKET)), Err(BindError::Io { .. })));
}

#[test]
fn a_missing_runtime_directory_is_created_and_open_to_all_users() {
    let dir = tempfile::tempdir().expect("writable");
    let runtime_dir = dir.path().join("a/b");
    AdminSockets::bind(&runtime_dir).expect("free");
    let found = std::fs::metadata(&runtime_dir).expect("there");
    assert_eq!(found.permissions().mode() & 0o777, 0o755);
}

#[test]
fn the_status_socket_only_reads() {
    let server = Server::start();
    let status = server.dir.path().join(STATUS_SOCKET);
    assert!(matches!(server.ask(&status, &Request::Show), Ok(Response::Show(_))));
    for request in [Request::Gencert(call::Gencert { rotate: false }), Request::Invites] {
        let Ok(Response::Error(refused)) = server.ask(&status, &request) else { panic!("not refused") };
        assert_eq!((refused.error.code, refused.error.exit), (ErrorCode::Permission, 77));
    }
    assert!(server.get(STATUS_SOCKET, "/v1/invites").starts_with("HTTP/1.1 403 "));
    assert!(server.get(ADMIN_SOCKET, "/v1/invites").starts_with("HTTP/1.1 200 "));
    assert!(server.post(STATUS_SOCKET, r#"{"request":"leave"}"#).starts_with("HTTP/1.1 403 "));
}

#[test]
fn curl_gets_the_same_answers() {
    let server = Server::start();
    let shown = server.get(STATUS_SOCKET, "/v1/show");
    assert!(shown.starts_with("HTTP/1.1 200 ") && shown.contains("\"schema\":\"collective.show/1\""), "{shown}");
    assert!(server.get(ADMIN_SOCKET, "/v1/managers?nodes=n1").contains("collective.managers/1"));
    let why = server.get(ADMIN_SOCKET, "/v1/managers?why");
    assert!(why.starts_with("HTTP/1.1 404 ") && why.contains("asked why"), "{why}");
    for (path, _) in [("/v1/members", 0), ("/v1/view", 0), ("/v1/quorum", 0), ("/v1/nodes", 0), ("/v1/groups", 0)] {
        assert!(server.get(ADMIN_SOCKET, path).starts_with("HTTP/1.1 200 "), "{path}");
    }
    for query in ["colour=red", "after=x"] {
        let answer = server.get(ADMIN_SOCKET, &format!("/v1/events?{query}"));
        assert!(answer.starts_with("HTTP/1.1 400 ") && answer.contains("\"exit\":64"), "{answer}");
    }
    assert!(server.get(ADMIN_SOCKET, "/v1/events?kind=party").contains("unknown event kind"));
}

#[test]
fn an_unknown_route_names_the_known_ones() {
    let server = Server::start();
    let answer = server.get(ADMIN_SOCKET, "/v2/nothing");
    assert!(answer.starts_with("HTTP/1.1 404 ") && answer.contains("/v1/show"), "{answer}");
    let answer = server.get(ADMIN_SOCKET, "/v1/requests");
    assert!(answer.starts_with("HTTP/1.1 405 ") && answer.contains("\"exit\":64"), "{answer}");
}

#[test]
fn readiness_is_reported_with_one_line_per_component() {
    let server = Server::start();
    assert!(server.get(STATUS_SOCKET, "/livez").ends_with("\r\n\r\nok\n"));
    let ready = server.get(STATUS_SOCKET, "/readyz?verbose");
    assert!(ready.starts_with("HTTP/1.1 503 "), "{ready}");
    assert!(ready.ends_with("[+]daemon ok\n[+]quorum ok\n[-]data resyncing\nnot ready\n"), "{ready}");
    assert!(server.get(STATUS_SOCKET, "/readyz").ends_with("\r\n\r\nnot ready\n"));
}

#[test]
fn malformed_requests_are_rejected_without_affecting_other_clients() {
    let server = Server::start();
    for bytes in [
        &b"\x00\xff\x16\x03\x01 nonsense\r\n\r\n"[..],
        b"GET / HTTP/9.9\r\n\r\n",
        b"POST /v1/requests HTTP/1.1\r\nhost: x\r\ncontent-length: -1\r\n\r\n",
        b"POST /v1/requests HTTP/1.1\r\nhost: x\r\ntransfer-encoding: chunked\r\nconnection: close\r\n\r\nzz\r\n",
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
    ] {
        let answer = server.exchange(ADMIN_SOCKET, bytes);
        assert!(answer.is_empty() || answer.starts_with("HTTP/1.1 4"), "{answer}");
    }
    let head = format!("GET /{} HTTP/1.1\r\n", "x".repeat(100_000));
    assert!(!server.exchange(ADMIN_SOCKET, head.as_bytes()).starts_with("HTTP/1.1 2"));
    for body in ["", "{", "[]", "null", r#"{"request":"fly"}"#, r#"{"request":"ping","member":"-"}"#, "\u{0}"] {
        let answer = server.post(ADMIN_SOCKET, body);
        assert!(answer.starts_with("HTTP/1.1 400 ") && answer.contains("invalid request"), "{body}: {answer}");
    }
    let deep = "[".repeat(200_000);
    assert!(server.post(ADMIN_SOCKET, &deep).starts_with("HTTP/1.1 400 "));
    assert!(server.still_answers());
}

#[test]
fn only_an_import_on_the_admin_socket_may_be_large() {
    let server = Server::start();
    let document = "x".repeat(2 << 20);
    let import = format!(r#"{{"request":"import","format":"csv","document":"{document}"}}"#);
    assert!(server.post(ADMIN_SOCKET, &import).contains("\"message\":\"2097152\""));
    let define = format!(r#"{{"request":"define-nodes","nodes":"{document}"}}"#);
    for (socket, body) in [(STATUS_SOCKET, &import), (ADMIN_SOCKET, &define)] {
        let answer = server.post(socket, body);
        assert!(answer.starts_with("HTTP/1.1 422 ") && answer.contains("larger than 1 MiB"), "{answer}");
    }
    let head = "POST /v1/requests HTTP/1.1\r\nhost: x\r\ncontent-length: 99999999999\r\n\r\n";
    drop(server.dial(ADMIN_SOCKET).write_all(head.as_bytes()));
    assert!(server.still_answers());
}

#[test]
fn health_checks_answer_options_like_get() {
    let server = Server::start();
    for (path, status) in [("/", 200), ("/livez", 200), ("/readyz", 503)] {
        let answer = server.exchange(STATUS_SOCKET, format!("OPTIONS {path} HTTP/1.0\r\n\r\n").as_bytes());
        assert!(answer.starts_with(&format!("HTTP/1.0 {status} ")), "{path}: {answer}");
    }
}

#[test]
fn only_an_announced_restore_may_be_larger_than_an_import() {
    let server = Server::start();
    let document = "x".repeat(65 << 20);
    for (replace, header, expected) in [
        ("all", "collective-restore: 1\r\n", "HTTP/1.1 200 "),
        ("all", "", "larger than 64 MiB"),
        ("nothing", "collective-restore: 1\r\n", "larger than 64 MiB"),
    ] {
        let body =
            format!(r#"{{"request":"import","format":"confluent","replace":"{replace}","document":"{document}"}}"#);
        let answer = server.exchange(ADMIN_SOCKET, kept(&body, &format!("{header}connection: close\r\n")).as_bytes());
        assert!(answer.contains(expected), "{replace} {header}: {answer}");
    }
}

#[test]
fn a_slow_client_is_disconnected() {
    let server = Server::start();
    let heads =
        ["", "GET /v1/show HTT", "POST /v1/requests HTTP/1.1\r\nhost: x\r\ncontent-length: 100\r\n\r\n{\"request\":"];
    let mut clients = heads.map(|head| {
        let mut client = server.dial(ADMIN_SOCKET);
        client.write_all(head.as_bytes()).expect("listening");
        client
    });
    let answers = clients.each_mut().map(|client| {
        let mut answer = String::new();
        client.read_to_string(&mut answer).expect("the server hangs up in time");
        answer
    });
    assert!(answers[2].starts_with("HTTP/1.1 504 ") && answers[2].contains("timed out reading"), "{answers:?}");
    assert!(server.still_answers());
}

#[tokio::test(start_paused = true)]
async fn a_client_that_stops_reading_is_disconnected() {
    const ANSWER_BYTES: usize = 8 << 20;
    let (server, client) = UnixStream::pair().expect("sockets");
    let mut client = client.into_std().expect("a socket");
    client.write_all(b"GET / HTTP/1.1\r\nhost: x\r\n\r\n").expect("room for a line");
    let router = Router::new().route("/", get(|| async { "x".repeat(ANSWER_BYTES) }));
    let connection = limits::Limits::default().admit(limits::Peer::Admin).expect("a slot");
    server::serve_client(Box::new(server), Arc::default(), router, connection).await;
    let mut answer = Vec::new();
    client.set_nonblocking(false).expect("a socket");
    client.read_to_end(&mut answer).expect("the server hung up");
    assert!(answer.starts_with(b"HTTP/1.1 200 ") && answer.len() < ANSWER_BYTES, "{} bytes", answer.len());
}

#[test]
fn a_panic_in_the_daemon_becomes_an_error_response() {
    let server = Server::start();
    let answer = server.ask(&server.dir.path().join(ADMIN_SOCKET), &Request::Leave);
    let Ok(Response::Error(refused)) = answer else { panic!("{answer:?}") };
    assert_eq!(refused.error.code, ErrorCode::Internal);
    assert!(server.still_answers());
}

#[test]
fn events_are_streamed_as_they_come() {
    let server = Server::start();
    for (accept, first) in [
        ("text/event-stream", "id: 1\ndata: {\"schema\":\"collective.event/1\",\"seq\":1"),
        ("application/x-ndjson", "{\"schema\":\"collective.event/1\",\"seq\":1"),
    ] {
        let mut stream = server.dial(STATUS_SOCKET);
        let request = format!("GET /v1/events/stream?kind=member-down HTTP/1.1\r\nhost: x\r\naccept: {accept}\r\n\r\n");
        stream.write_all(request.as_bytes()).expect("listening");
        let mut seen = String::new();
        let mut bytes = [0; 4096];
        while !(seen.contains("\"seq\":1") && seen.contains("\"seq\":2")) {
            let count = stream.read(&mut bytes).expect("more comes");
            assert!(count > 0, "{seen}");
            seen.push_str(&String::from_utf8_lossy(&bytes[..count]));
        }
        assert!(seen.contains(&format!("content-type: {accept}")) && seen.contains(first), "{seen}");
        assert!(seen.contains("\"kind\":\"member-down\""), "{seen}");
    }
    assert!(server.still_answers());
}

#[test]
fn a_connection_serves_several_requests() {
    let server = Server::start();
    let path = server.dir.path().join(ADMIN_SOCKET);
    server.runtime.block_on(async {
        let mut client = Client::connect(&path).await.expect("listening");
        for _ in 0..3 {
            assert!(client.request(&Request::Show, Duration::from_secs(5)).await.is_ok());
        }
    });
}

#[test]
fn every_refusal_is_an_http_error() {
    for code in [ErrorCode::Failure, ErrorCode::NoQuorum, ErrorCode::Indeterminate, ErrorCode::InviteSpent] {
        assert!((400..600).contains(&http_status(code)), "{code:?}");
    }
}

#[test]
fn the_response_of_the_daemon_at_the_deadline_reaches_the_client() {
    let server = Server::start();
    // The first request of a process is slow.
    assert!(server.still_answers());
    let socket = server.dir.path().join(ADMIN_SOCKET);
    let answer = server.runtime.block_on(async {
        let mut client = Client::connect(&socket).await.expect("a server");
        client.request(&Request::SecretKeys, Duration::from_millis(50)).await
    });
    assert!(
        matches!(&answer, Ok(Response::Error(refused)) if refused.error.code == ErrorCode::Indeterminate),
        "{answer:?}"
    );
}

/// Returns the text of a keep-alive request.
fn kept(body: &str, more_headers: &str) -> String {
    format!("POST /v1/requests HTTP/1.1\r\nhost: x\r\n{more_headers}Content-Length: {}\r\n\r\n{body}", body.len())
}

const SET: &str = r#"{"request":"set-attributes","target":{"nodes":"n1"},"assignments":["custom.a=1"]}"#;
const LAST: &str = "GET /livez HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n";

/// Returns the answers in a text, without their dates.
fn answers_in(text: &str) -> Vec<String> {
    let undated = |answer: &str| answer.split("\r\n").filter(|line| !line.starts_with("date: ")).collect();
    text.split("HTTP/1.1 ").skip(1).map(undated).collect()
}

#[test]
fn pipelined_fast_path_responses_match_those_of_the_http_server_and_stay_in_order() {
    let server = Server::start();
    let (set, show) = (kept(SET, ""), kept(r#"{"request":"show"}"#, ""));
    // The web server takes the connection over with the third one.
    let answers = answers_in(&server.exchange(ADMIN_SOCKET, [&set, &set, &show, &set, LAST].concat().as_bytes()));
    assert!(
        answers.len() == 5 && answers[0].starts_with("200 ") && answers[0].contains("collective.done/1"),
        "{answers:?}"
    );
    assert_eq!([&answers[1], &answers[3]], [&answers[0]; 2]);
    assert!(answers[2].contains("collective.show/1") && answers[4].ends_with("ok\n"), "{answers:?}");
}

#[test]
fn fast_path_requests_are_served_on_their_thread_however_they_are_split() {
    struct Thread;
    #[async_trait]
    impl Handler for Thread {
        async fn request(&self, _: Request, _: RequestOrigin, _: Duration) -> Answer {
            Response::done(format!("on {}.", std::thread::current().name().unwrap_or_default())).into()
        }
    }
    let dir = tempfile::tempdir().expect("writable");
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(1).thread_name("loop").enable_all().build();
    let runtime = runtime.expect("threads");
    let sockets = AdminSockets::bind(dir.path()).expect("free").with_plain_on(runtime.handle().clone());
    let _thread = ServerThread::start(sockets, Arc::new(Thread)).expect("a thread");
    let server = Server { dir, runtime };

    let padded = format!("{SET}{}", " ".repeat(9_000));
    let chunked = format!("{:x}\r\n{SET}\r\n0\r\n\r\n", SET.len());
    for (request, thread) in [
        (kept(SET, ""), "loop"),
        (kept(SET, "Connection: keep-alive\r\n"), "loop"),
        (kept(SET, "Expect: 100-continue\r\n"), "admin"),
        (kept(&chunked, "Transfer-Encoding: chunked\r\n"), "admin"),
        (kept(&padded, ""), "admin"),
        (kept(&SET.replace("]}", r#"],"dry_run":true}"#), ""), "admin"),
    ] {
        let answer = server.exchange(ADMIN_SOCKET, [&request, LAST].concat().as_bytes());
        assert!(answer.contains(&format!("on {thread}.")), "{request}: {answer}");
    }
    let mut stream = server.dial(ADMIN_SOCKET);
    for byte in [&kept(SET, ""), &kept(SET, ""), LAST].concat().bytes() {
        stream.write_all(&[byte]).expect("listening");
    }
    let mut answers = String::new();
    stream.read_to_string(&mut answers).expect("an end");
    assert_eq!(answers.matches("collective.done/1").count(), 2, "{answers}");
}

#[test]
fn openapi_describes_exactly_the_routes_and_their_methods() {
    let description = openapi();
    let mut described = description["paths"].as_object().expect("the routes").clone();
    described.retain(|path, _| !path.starts_with("/v1/requests/"));

    // Only its debug output lists the paths of a router.
    let debug = format!("{:?}", router(Arc::new(Fake), Access::Full));
    let is_path = |text: &&str| text.starts_with('/') && !text.contains("fallback") && *text != "/v1/requests/{name}";
    let served: std::collections::BTreeSet<_> = debug.split('"').filter(is_path).collect();
    assert_eq!(served, described.keys().map(String::as_str).collect());

    let server = Server::start();
    for (path, operations) in described {
        let path = path.replace(['{', '}'], "");
        let request = format!("TRACE {path} HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n");
        let response = server.exchange(ADMIN_SOCKET, request.as_bytes()).to_lowercase();
        let allowed = response.lines().find_map(|line| line.strip_prefix("allow: ")).expect("the header Allow");
        let mut methods: Vec<_> = allowed.split(',').filter(|method| *method != "head").collect();
        methods.sort_unstable();
        assert!(operations.as_object().expect("operations").keys().eq(methods), "{path} allows {allowed}");
    }
}

/// Hands each request to the test, which answers it or sees that it was dropped.
struct Waiting(std::sync::mpsc::Sender<tokio::sync::oneshot::Sender<()>>);

#[async_trait]
impl Handler for Waiting {
    async fn request(&self, request: Request, _: RequestOrigin, _: Duration) -> Answer {
        if request.is_write() {
            let (proceed, proceeds) = tokio::sync::oneshot::channel();
            self.0.send(proceed).expect("the test waits");
            let _ = proceeds.await;
        }
        match request {
            Request::Rights(_) => Response::Rights(Rights::default()).into(),
            _ => Response::done("carried out").into(),
        }
    }
}

#[test]
fn a_waiting_change_is_dropped_when_its_client_leaves_but_not_when_it_only_stops_sending() {
    let (sender, waiting) = std::sync::mpsc::channel();
    let dir = tempfile::tempdir().expect("writable");
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().expect("threads");
    runtime.spawn(serve(AdminSockets::bind(dir.path()).expect("free"), Arc::new(Waiting(sender))));
    let server = Server { dir, runtime };

    let other = r#"{"request":"define-groups","groups":"g"}"#;
    for (socket, body) in [(ADMIN_SOCKET, SET), (ADMIN_SOCKET, other), (USERS_SOCKET, other)] {
        let send = |headers: &str| {
            let mut stream = server.dial(socket);
            stream.write_all(kept(body, headers).as_bytes()).expect("open");
            (stream, waiting.recv_timeout(Duration::from_secs(60)).expect("the request arrives"))
        };
        let await_drop = |mut request: tokio::sync::oneshot::Sender<()>| {
            let dropped = async { tokio::time::timeout(Duration::from_secs(20), request.closed()).await };
            assert!(server.runtime.block_on(dropped).is_ok(), "{socket}: {body}");
        };

        let (mut half_closed, request) = send("");
        half_closed.shutdown(Shutdown::Write).expect("connected");

        // This client leaves in two steps. By the time that is noticed, so is the half-close of the first one.
        let (leaving, its_request) = send("");
        leaving.shutdown(Shutdown::Write).expect("connected");
        assert!(server.ask(&server.dir.path().join(socket), &Request::Show).is_ok());
        leaving.shutdown(Shutdown::Both).expect("connected");
        await_drop(its_request);

        let (relayed, its_request) = send("collective-deadline-ms: 60000\r\n");
        relayed.shutdown(Shutdown::Write).expect("connected");
        await_drop(its_request);

        request.send(()).expect("the request still waits");
        let mut response = String::new();
        half_closed.read_to_string(&mut response).expect("the server closes the connection");
        assert!(response.contains("carried out"), "{socket}: {response}");
    }
}
