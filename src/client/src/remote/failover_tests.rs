//! Tests that count how many members receive a request when the first one refuses it, hangs or fails.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use collective_api::answers::Capabilities;
use collective_api::{ActionResult, Answers, ErrorCode, Ran, Refusal, Request, Response, TokenText};
use rustls::ServerConfig;
use rustls::pki_types::PrivateKeyDer;
use serde_json::json;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UnixListener};
use tokio_rustls::TlsAcceptor;

use super::{Host, Remote};
use crate::tls::{Trust, fingerprint};
use crate::transport::{ADMIN_SOCKET, OVERRIDE_HEADER};
use crate::{CLOCK_LAG_MAX, Client};

/// How long a client waits for a member that hangs, and for any other.
const HANG_LIMIT: Duration = Duration::from_secs(2);
const LIMIT: Duration = Duration::from_secs(60);

/// What a member does once it has received a request.
#[derive(Clone, Debug)]
#[allow(clippy::large_enum_variant, reason = "a test has a few of these")]
enum Reaction {
    Respond(Response),
    /// It reports whether it raises questions, and gives this response to all other requests.
    Announce {
        questions: bool,
        response: Response,
    },
    Hang,
    Close,
    /// It closes the connection in the middle of the response.
    Truncate,
    /// A proxy in front of it sends an error page with this status.
    ProxyError(u16),
}

fn succeed() -> Reaction {
    Reaction::Respond(Response::done("done"))
}

fn refuse(code: ErrorCode) -> Reaction {
    Reaction::Respond(Refusal::new(code, "refused", "").into())
}

/// A member on loopback with a certificate of its own.
struct Member {
    host: Host,
    fingerprint: String,
    /// The requests that it has received, with their headers.
    received: Arc<Mutex<Vec<String>>>,
}

impl Member {
    async fn start(reaction: Reaction) -> Self {
        let certified = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).expect("a certificate");
        let key = PrivateKeyDer::try_from(certified.signing_key.serialize_der()).expect("a key");
        let config = ServerConfig::builder_with_provider(collective_types::tls::provider());
        let config = config.with_safe_default_protocol_versions().expect("versions").with_no_client_auth();
        let config = config.with_single_cert(vec![certified.cert.der().clone()], key).expect("a valid pair");
        let acceptor = TlsAcceptor::from(Arc::new(config));
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let host = Host::Https("127.0.0.1".to_owned(), listener.local_addr().expect("bound").port());
        let member = Self { host, fingerprint: fingerprint(certified.cert.der()), received: Arc::default() };
        let received = Arc::clone(&member.received);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(serve(acceptor.clone(), stream, reaction.clone(), Arc::clone(&received)));
            }
        });
        member
    }

    fn count(&self) -> usize {
        self.received.lock().expect("no panic").len()
    }
}

async fn serve(
    acceptor: TlsAcceptor,
    stream: TcpStream,
    reaction: Reaction,
    received: Arc<Mutex<Vec<String>>>,
) -> std::io::Result<()> {
    react(acceptor.accept(stream).await?, &reaction, &received).await
}

async fn react(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    reaction: &Reaction,
    received: &Mutex<Vec<String>>,
) -> std::io::Result<()> {
    loop {
        let mut request = String::new();
        let is_complete = |body: &str| serde_json::from_str::<Request>(body).is_ok();
        while !request.split_once("\r\n\r\n").is_some_and(|(_, body)| is_complete(body)) {
            request.push(stream.read_u8().await?.into());
        }
        let is_about_capabilities = request.contains(Request::Capabilities.kind());
        received.lock().expect("no panic").push(request);
        match reaction {
            &Reaction::Announce { questions, .. } if is_about_capabilities => {
                stream.write_all(http(&Capabilities { questions }.into()).as_bytes()).await?;
            }
            Reaction::Respond(response) | Reaction::Announce { response, .. } => {
                stream.write_all(http(response).as_bytes()).await?;
            }
            Reaction::ProxyError(status) => {
                let page = format!("HTTP/1.1 {status} Error\r\nretry-after: 1\r\ncontent-length: 6\r\n\r\n<html>");
                stream.write_all(page.as_bytes()).await?;
            }
            Reaction::Hang => std::future::pending().await,
            Reaction::Close => return Ok(()),
            Reaction::Truncate => return stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 99\r\n\r\n{").await,
        }
    }
}

fn http(response: &Response) -> String {
    let body = serde_json::to_string(response).expect("JSON");
    format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{body}", body.len())
}

fn remote(hosts: &[&Member], trusted: &[&Member]) -> Remote {
    let trust = Trust { fingerprints: trusted.iter().map(|it| it.fingerprint.clone()).collect(), ca_file: None };
    Remote::new(hosts.iter().map(|it| it.host.clone()).collect(), Some(TokenText("clt.ci.secret".to_owned())), trust)
}

/// Sends a request to a list of two members. Returns its error code, and how often each member has received it.
async fn send(request: &Request, reactions: [Reaction; 2]) -> (Option<ErrorCode>, [usize; 2]) {
    let limit = if matches!(reactions[0], Reaction::Hang) { HANG_LIMIT } else { LIMIT };
    let [first, second] = reactions;
    let members = [&Member::start(first).await, &Member::start(second).await];
    let mut client = Client::connect_remote(&remote(&members, &members)).await.expect("a connection");
    let code = match client.request(request, limit).await {
        Ok(Response::Error(refused)) => Some(refused.error.code),
        Ok(_) => None,
        Err(error) => Some(Refusal::from(error).code),
    };
    (code, members.map(Member::count))
}

fn reset() -> Request {
    Request::run("n1", "power", vec!["reset".to_owned()])
}

fn write() -> Request {
    serde_json::from_value(json!({"request": "define-nodes", "nodes": "n1"})).expect("a request")
}

#[tokio::test]
async fn a_change_without_a_response_is_indeterminate_and_only_a_read_goes_to_the_next_member() {
    let (reset, write) = (reset(), write());
    let proxy_errors = [502, 503, 504].map(Reaction::ProxyError);
    for failure in [Reaction::Hang, Reaction::Close, Reaction::Truncate].into_iter().chain(proxy_errors) {
        let attempt = |request| send(request, [failure.clone(), succeed()]);
        let (action, write, read) = tokio::join!(attempt(&reset), attempt(&write), attempt(&Request::Status));
        assert_eq!([action, write], [(Some(ErrorCode::Indeterminate), [1, 0]); 2], "{failure:?}");
        assert_eq!(read, (None, [1, 1]), "{failure:?}");
    }
}

#[tokio::test]
async fn an_indeterminate_write_is_reported_once_the_clocks_of_other_members_have_passed_it() {
    for failure in [Reaction::Close, refuse(ErrorCode::Indeterminate)] {
        let began = Instant::now();
        assert_eq!(send(&write(), [failure.clone(), succeed()]).await, (Some(ErrorCode::Indeterminate), [1, 0]));
        assert!(began.elapsed() >= CLOCK_LAG_MAX, "{failure:?}");
    }
}

#[tokio::test]
async fn a_refused_request_goes_to_the_next_member_only_if_it_cannot_have_run() {
    use ErrorCode::*;

    for request in [reset(), write()] {
        for code in [NoQuorum, TryAgain] {
            assert_eq!(send(&request, [refuse(code), succeed()]).await, (None, [1, 1]), "{code:?}");
        }
        for code in [Indeterminate, TimedOut, Failure, Internal, Permission, Unauthenticated, Exists, NeedsForce] {
            assert_eq!(send(&request, [refuse(code), succeed()]).await, (Some(code), [1, 0]), "{code:?}");
        }
        assert_eq!(send(&request, [succeed(), succeed()]).await, (None, [1, 0]));
        assert_eq!(send(&request, [refuse(NoQuorum), refuse(NoQuorum)]).await, (Some(NoQuorum), [1, 1]));
        assert_eq!(send(&request, [refuse(NoQuorum), Reaction::Close]).await, (Some(Indeterminate), [1, 1]));
    }
}

#[tokio::test]
async fn a_member_that_shuts_down_may_have_run_an_action_but_no_write() {
    let shutting_down = || [refuse(ErrorCode::Unreachable), succeed()];
    assert_eq!(send(&reset(), shutting_down()).await, (Some(ErrorCode::Unreachable), [1, 0]));
    assert_eq!(send(&write(), shutting_down()).await, (None, [1, 1]));
    assert_eq!(send(&Request::Status, shutting_down()).await, (None, [1, 1]));
}

#[tokio::test]
async fn an_action_is_repeated_only_if_it_lacked_quorum_for_all_nodes() {
    for (codes, repeated) in [
        ([ErrorCode::NoQuorum, ErrorCode::NoQuorum], 1),
        ([ErrorCode::NoQuorum, ErrorCode::Indeterminate], 0),
        ([ErrorCode::TimedOut, ErrorCode::TimedOut], 0),
    ] {
        let not_run = |code| ActionResult::not_run("n1".parse().expect("a name"), None, Refusal::new(code, "", ""));
        let ran = Response::Ran(Ran { results: codes.map(not_run).to_vec(), ..Ran::default() });
        assert_eq!(send(&reset(), [Reaction::Respond(ran), succeed()]).await, (None, [1, repeated]), "{codes:?}");
    }
}

#[tokio::test]
async fn a_member_specific_request_requires_a_single_host() {
    assert_eq!(send(&Request::Leave, [succeed(), succeed()]).await, (Some(ErrorCode::Usage), [0, 0]));
    let member = Member::start(succeed()).await;
    let mut client = Client::connect_remote(&remote(&[&member], &[&member])).await.expect("a connection");
    assert!(matches!(client.request(&Request::Leave, LIMIT).await, Ok(Response::Done(_))));
}

#[tokio::test]
async fn the_token_reaches_only_members_with_a_trusted_certificate() {
    let (impostor, member) = (Member::start(succeed()).await, Member::start(succeed()).await);
    assert!(Client::connect_remote(&remote(&[&impostor], &[&member])).await.is_err());
    for digits in [0, 32] {
        let trust = Trust { fingerprints: vec![impostor.fingerprint[..digits].to_owned()], ca_file: None };
        assert!(Client::connect_remote(&Remote::new(vec![impostor.host.clone()], None, trust)).await.is_err());
    }
    let mut client = Client::connect_remote(&remote(&[&impostor, &member], &[&member])).await.expect("a connection");
    client.request(&write(), LIMIT).await.expect("a response");
    assert_eq!(impostor.count(), 0);
    assert!(member.received.lock().expect("no panic")[0].contains("authorization: Bearer clt.ci.secret\r\n"));
}

#[tokio::test]
async fn each_member_is_addressed_by_its_own_name() {
    let members = [&Member::start(refuse(ErrorCode::NoQuorum)).await, &Member::start(succeed()).await];
    let mut client = Client::connect_remote(&remote(&members, &members)).await.expect("a connection");
    client.request(&write(), LIMIT).await.expect("a response");
    for member in members {
        assert!(member.received.lock().expect("no panic")[0].contains(&format!("host: {}\r\n", member.host)));
    }
}

fn release(questions: bool) -> Reaction {
    Reaction::Announce { questions, response: Response::done("done") }
}

/// Returns the changes among the requests that a member has received.
fn writes(received: &Mutex<Vec<String>>) -> Vec<String> {
    received.lock().expect("no panic").iter().filter(|request| request.contains(write().kind())).cloned().collect()
}

/// Sends a change with these answers to a list of members, and returns whether it has succeeded.
async fn write_with(answers: &str, members: &[&Member]) -> bool {
    let mut client = Client::connect_remote(&remote(members, members)).await.expect("a connection");
    client.set_answers(&Answers::from_header(answers));
    matches!(client.request(&write(), LIMIT).await, Ok(Response::Done(_)))
}

#[tokio::test]
async fn a_change_without_yes_reaches_only_a_member_that_is_known_to_raise_questions() {
    for (answers, reaction, is_sent) in [
        ("script", release(true), true),
        ("script", release(false), false),
        ("user", release(false), false),
        ("script, anyway, max-nodes=9, exclusion", release(false), false),
        ("script, yes", release(false), true),
        ("script", refuse(ErrorCode::Failure), false),
        ("script", Reaction::Close, false),
    ] {
        let member = Member::start(reaction.clone()).await;
        let has_succeeded = write_with(answers, &[&member]).await;
        let actual = (has_succeeded, writes(&member.received).len());
        assert_eq!(actual, (is_sent, usize::from(is_sent)), "{answers} {reaction:?}");
    }
}

#[tokio::test]
async fn the_next_member_must_raise_questions_too() {
    let response = Refusal::new(ErrorCode::NoQuorum, "refused", "").into();
    let members =
        [&Member::start(Reaction::Announce { questions: true, response }).await, &Member::start(release(false)).await];
    assert!(!write_with("script", &members).await);
    assert_eq!(members.map(|member| writes(&member.received).len()), [1, 0]);
}

#[tokio::test]
async fn a_daemon_that_has_restarted_must_still_raise_questions() {
    let dir = tempfile::tempdir().expect("writable");
    let path = dir.path().join(ADMIN_SOCKET);
    let listener = UnixListener::bind(&path).expect("free");
    let mut client = Client::connect(&path).await.expect("listening");
    client.set_answers(&Answers::from_header("script"));
    let change = write();
    for questions in [true, false] {
        let (received, reaction) = (Mutex::default(), release(questions));
        let mut stream = None;
        let daemon = async { react(stream.insert(listener.accept().await?.0), &reaction, &received).await };
        tokio::select! {
            response = client.request(&change, LIMIT) => drop(response.expect("a response")),
            end = daemon => panic!("{end:?}"),
        }
        assert_eq!(writes(&received).len(), usize::from(questions));
        stream.expect("a connection").shutdown().await.expect("connected");
    }
}

#[tokio::test]
async fn a_member_of_the_previous_release_gets_only_the_overrides_that_were_given() {
    for (answers, overrides) in [
        ("script", None),
        ("user, max-nodes=9, side-effect", None),
        ("script, yes", Some("yes")),
        ("script, exclusion", Some("yes")),
        ("script, anyway", Some("anyway")),
        ("script, yes, anyway", Some("yes, anyway")),
    ] {
        let member = Member::start(release(true)).await;
        assert!(write_with(answers, &[&member]).await);
        let sent = writes(&member.received).concat();
        let header = sent.lines().find_map(|line| line.strip_prefix(OVERRIDE_HEADER)?.strip_prefix(": "));
        assert_eq!(header, overrides, "{answers}");
    }
}
