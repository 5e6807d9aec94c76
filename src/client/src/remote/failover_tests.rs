//! Tests that count how many members receive a request when the first one refuses it, hangs or fails.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use collective_api::{ActionResult, ErrorCode, Ran, Refusal, Request, Response, TokenText};
use rustls::ServerConfig;
use rustls::pki_types::PrivateKeyDer;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

use super::{Host, Remote};
use crate::tls::{Trust, fingerprint};
use crate::{CLOCK_LAG_MAX, Client};

/// How long a client waits for a member that hangs, and for any other.
const HANG_LIMIT: Duration = Duration::from_secs(2);
const LIMIT: Duration = Duration::from_secs(60);

/// What a member does once it has received a request.
#[derive(Clone, Debug)]
#[allow(clippy::large_enum_variant, reason = "a test has a few of these")]
enum Reaction {
    Respond(Response),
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
    let mut stream = acceptor.accept(stream).await?;
    loop {
        let mut request = String::new();
        let is_complete = |body: &str| serde_json::from_str::<Request>(body).is_ok();
        while !request.split_once("\r\n\r\n").is_some_and(|(_, body)| is_complete(body)) {
            request.push(stream.read_u8().await?.into());
        }
        received.lock().expect("no panic").push(request);
        match &reaction {
            Reaction::Respond(response) => {
                let body = serde_json::to_string(response)?;
                let text = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{body}", body.len());
                stream.write_all(text.as_bytes()).await?;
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
