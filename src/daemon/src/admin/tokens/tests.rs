//! Tests of the routes of the HTTPS API, on members whose copies of one token may be behind.

use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use axum::Router;
use axum::body::Body;
use axum::http::Response as HttpResponse;
use collective_api::internal::Internal;
use collective_api::{ApiToken, ErrorCode, Events, LoggedEvent, Refusal, Request, Response, Tokens, call, internal};
use collective_client::transport::USER_HEADER;
use collective_planner::lookups::streaming::Answer;
use http_body_util::BodyExt;
use hyper::service::Service;
use hyper_util::service::TowerToHyperService;
use serde_json::json;
use tokio::sync::Notify;
use tokio::time::timeout;

use crate::admin::api::{Access, Api, Handler};
use crate::admin::caller::{Process, RequestOrigin};
use crate::admin::routes::remote_routes;

const TOKEN: &str = "clt.ci.secret";
const PATIENCE: Duration = Duration::from_secs(30);

/// The event loop of a member. It learns of a revocation only through the read barrier.
#[derive(Default)]
struct Member {
    /// Whether a majority has stored the revocation.
    is_revoked: Arc<AtomicBool>,
    knows_revocation: AtomicBool,
    is_partitioned: AtomicBool,
    is_administrator: bool,
    /// Whether the token expires right after its next check.
    expires: bool,
    checks: AtomicUsize,
    /// Whether the answer of the next check waits for `release`, after it has notified `is_held`.
    holds_check: AtomicBool,
    is_held: Notify,
    release: Notify,
    /// The senders of the requests of clients.
    served: Mutex<Vec<RequestOrigin>>,
}

impl Member {
    async fn check(&self, text: &str) -> Response {
        let has_expired = self.checks.fetch_add(1, SeqCst) > 0 && self.expires;
        let is_valid = text == TOKEN && !self.knows_revocation.load(SeqCst) && !has_expired;
        if self.holds_check.swap(false, SeqCst) {
            self.is_held.notify_one();
            self.release.notified().await;
        }
        if !is_valid {
            return Refusal::new(ErrorCode::Unauthenticated, "invalid", "").into();
        }
        let token = json!({
            "name": "ci", "owner": "ann", "expired": false, "rights": [], "administrator": self.is_administrator,
            "expires_ms": if self.expires { 1 } else { u64::MAX },
        });
        let token: ApiToken = serde_json::from_value(token).expect("a token");
        Response::Tokens(Tokens { tokens: vec![token], ..Tokens::default() })
    }
}

#[async_trait]
impl Handler for Member {
    async fn request(&self, request: Request, by: RequestOrigin, _: Duration) -> Answer {
        let response = match request {
            Request::Internal(Internal::CatchUp(_)) if self.is_partitioned.load(SeqCst) => {
                Refusal::new(ErrorCode::TryAgain, "", "").into()
            }
            Request::Internal(Internal::CatchUp(_)) => {
                self.knows_revocation.store(self.is_revoked.load(SeqCst), SeqCst);
                Response::done("")
            }
            Request::Internal(Internal::CheckToken(internal::CheckToken(text))) => self.check(&text.0).await,
            Request::RevokeToken { .. } => {
                self.is_revoked.store(true, SeqCst);
                Response::done("")
            }
            Request::Events(call::Events { after, .. }) => {
                let event =
                    json!({"schema": "collective.event/1", "seq": 1, "time": "", "kind": "quorum-lost", "message": ""});
                let event: LoggedEvent = serde_json::from_value(event).expect("an event");
                let events = if after.unwrap_or(0) == 0 { vec![event] } else { Vec::new() };
                Response::Events(Events { events, ..Events::default() })
            }
            Request::RunPaced(_) => std::future::pending().await,
            Request::May { .. } => Refusal::new(ErrorCode::Permission, "", "").into(),
            _ => {
                self.served.lock().expect("no panic").push(by);
                Response::done("")
            }
        };
        response.into()
    }
}

/// The HTTPS API of a member, without the network.
struct Server {
    member: Arc<Member>,
    routes: TowerToHyperService<Router>,
}

impl Server {
    fn new(member: Member) -> Self {
        let member = Arc::new(member);
        let api = Api::new(member.clone(), Access::ReadOnly, Arc::default());
        Self { member, routes: TowerToHyperService::new(remote_routes(api)) }
    }

    /// Returns another member of the same collective.
    fn peer(&self) -> Self {
        Self::new(Member { is_revoked: Arc::clone(&self.member.is_revoked), ..Member::default() })
    }

    /// Sends `METHOD PATH BODY` from the address 192.0.2.`client`, which claims to be root.
    async fn send(&self, client: u8, authorization: &str, line: &str) -> HttpResponse<Body> {
        let words: Vec<_> = line.splitn(3, ' ').collect();
        let process = Arc::new(Process::at([192, 0, 2, client].into()));
        let mut request = hyper::Request::builder().method(words[0]).uri(words[1]).extension(process);
        if !authorization.is_empty() {
            request = request.header("authorization", authorization).header(USER_HEADER, "root");
        }
        let body = Body::from(words.get(2).copied().unwrap_or_default().to_owned());
        self.routes.call(request.body(body).expect("a request")).await.expect("a response")
    }

    async fn status(&self, token: &str, line: &str) -> u16 {
        self.send(1, &format!("Bearer {token}"), line).await.status().as_u16()
    }

    async fn login(&self, token: &str) -> u16 {
        self.status(token, "GET /v1/show").await
    }

    async fn revoke(&self) {
        assert_eq!(self.status(TOKEN, r#"POST /v1/requests/revoke-token {"name":"ci"}"#).await, 200);
    }
}

#[tokio::test]
async fn every_route_but_the_probes_and_the_description_needs_a_token() {
    let server = Server::new(Member::default());
    let views = ["show", "status", "members", "view", "quorum", "managers", "nodes", "groups", "invites", "events"];
    let others = [
        r#"POST /v1/requests {"request":"show"}"#,
        "POST /v1/requests/show",
        "GET /metrics",
        "GET /v1/events/stream",
        "GET /v1/prometheus/targets",
        "GET /v1/boot-services/127.0.0.1:0/status",
        "PUT /v1/boot-services/127.0.0.1:0/files/00",
    ];
    for line in views.map(|view| format!("GET /v1/{view}")).iter().map(String::as_str).chain(others) {
        assert_eq!(server.send(1, "", line).await.status(), 401, "{line}");
    }
    assert_eq!(server.member.served.lock().expect("no panic").len(), 0);
    for (line, status) in [("GET /livez", 200), ("GET /v1/openapi.json", 200), ("OPTIONS /", 200)] {
        assert_eq!(server.send(1, "", line).await.status(), status, "{line}");
    }
    for (scheme, status) in [("Basic ", 401), ("", 401), ("bearer ", 200)] {
        assert_eq!(server.send(1, &format!("{scheme}{TOKEN}"), "GET /v1/show").await.status(), status, "{scheme}");
    }
    assert_eq!(server.status(TOKEN, "PUT /v1/boot-services/127.0.0.1:0/files/00").await, 403, "it lacks the right");
}

#[tokio::test]
async fn the_dashboard_reads_nothing_without_a_valid_token() {
    let server = Server::new(Member::default());
    // A reverse proxy may pass its own login on.
    for authorization in ["", "Basic YTpi"] {
        let response = server.send(1, authorization, &format!("GET /?node=n1&token={TOKEN}")).await;
        let page = response.into_body().collect().await.expect("a body").to_bytes();
        assert!(String::from_utf8_lossy(&page).contains("id=\"sign-in\""));
    }
    assert_eq!(server.status("clt.ci.other", "GET /").await, 401);
    server.member.is_partitioned.store(true, SeqCst);
    assert_eq!(server.status(TOKEN, "GET /").await, 503);
    assert!(server.member.served.lock().expect("no panic").is_empty());

    server.member.is_partitioned.store(false, SeqCst);
    assert_eq!(server.status(TOKEN, "GET /").await, 200);
    assert!(!server.member.served.lock().expect("no panic").is_empty());
    server.revoke().await;
    assert_eq!(server.status(TOKEN, "GET /").await, 401);
}

#[tokio::test]
async fn the_dashboard_has_a_strict_policy_and_admits_no_other_origin() {
    let server = Server::new(Member::default());
    for line in ["GET /", "GET /page.css", "GET /page.js", "GET /scripts/main.js"] {
        let response = server.send(1, "", line).await;
        assert_eq!(response.status(), 200, "{line}");
        let headers = response.headers();
        let policy = headers["content-security-policy"].to_str().expect("ASCII");
        assert!(policy.starts_with("default-src 'none'") && policy.contains("frame-ancestors 'none'"), "{policy}");
        assert!(!policy.contains("unsafe") && !headers.contains_key("set-cookie"), "{headers:?}");
        assert_eq!(headers["cache-control"], "no-store");
    }
    assert_eq!(server.send(1, "", "GET /scripts/other.js").await.status(), 404);
    for line in ["OPTIONS /", "OPTIONS /v1/requests"] {
        assert!(!server.send(1, "", line).await.headers().contains_key("access-control-allow-origin"), "{line}");
    }
}

#[tokio::test]
async fn the_login_cache_accepts_neither_a_different_token_nor_an_expired_one() {
    let server = Server::new(Member::default());
    for wrong in ["clt.ci.other", "clt.ci.secre", "clt.cd.secret", "secret"] {
        assert_eq!([server.login(TOKEN).await, server.login(wrong).await, server.login(wrong).await], [200, 401, 401]);
    }
    let server = Server::new(Member { expires: true, ..Member::default() });
    assert_eq!([server.login(TOKEN).await, server.login(TOKEN).await], [200, 401]);
}

#[tokio::test]
async fn no_member_accepts_a_token_once_its_revocation_is_confirmed() {
    let first = Server::new(Member::default());
    let second = first.peer();
    // Using a token does not extend the time for which it is trusted.
    let keep_using = async {
        loop {
            second.login(TOKEN).await;
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    assert_eq!(second.login(TOKEN).await, 200);
    tokio::select! {
        () = first.revoke() => {}
        () = keep_using => {}
    }
    assert_eq!([second.login(TOKEN).await, first.login(TOKEN).await], [401, 401]);
}

#[tokio::test]
async fn a_slow_check_does_not_outlast_a_revocation() {
    let first = Server::new(Member::default());
    let second = first.peer();
    second.member.holds_check.store(true, SeqCst);
    let revoke_meanwhile = async {
        second.member.is_held.notified().await;
        first.revoke().await;
        second.member.release.notify_one();
    };
    tokio::join!(second.login(TOKEN), revoke_meanwhile);
    assert_eq!(second.login(TOKEN).await, 401);
}

#[tokio::test]
async fn a_member_that_cannot_pass_the_read_barrier_accepts_no_token() {
    let first = Server::new(Member::default());
    let (used, unused) = (first.peer(), first.peer());
    assert_eq!(used.login(TOKEN).await, 200);
    for server in [&used, &unused] {
        server.member.is_partitioned.store(true, SeqCst);
    }
    first.revoke().await;
    // These do not count as failed logins, for which the client would be blocked.
    for _ in 0..40 {
        assert_eq!([used.login(TOKEN).await, unused.login(TOKEN).await], [503, 503]);
    }
}

#[tokio::test]
async fn an_event_stream_ends_when_its_token_is_revoked_or_cannot_be_checked() {
    for is_partitioned in [false, true] {
        let first = Server::new(Member::default());
        let second = first.peer();
        let mut stream = second.send(1, &format!("Bearer {TOKEN}"), "GET /v1/events/stream").await.into_body();
        while !stream
            .frame()
            .await
            .expect("an event")
            .expect("no error")
            .data_ref()
            .is_some_and(|it| it.starts_with(b"id"))
        {}
        second.member.is_partitioned.store(is_partitioned, SeqCst);
        first.revoke().await;
        let next = timeout(PATIENCE, stream.frame()).await.expect("the stream ends or goes on");
        assert!(next.is_none(), "{next:?}");
    }
}

#[tokio::test]
async fn only_the_token_of_an_administrator_is_exempt_from_rights_and_none_speaks_for_another_user() {
    for is_administrator in [false, true] {
        let server = Server::new(Member { is_administrator, ..Member::default() });
        let lines = [
            r#"POST /v1/requests/define-nodes {"nodes":"n1"}"#,
            r#"POST /v1/requests/at {"member":"m2","question":{"request":"invites"}}"#,
            r#"POST /v1/requests/console {"node":"n1","viewer":1}"#,
            "GET /v1/invites",
        ];
        for line in lines {
            assert_eq!(server.status(TOKEN, line).await, 200, "{line}");
            let by = server.member.served.lock().expect("no panic").pop().and_then(|by| by.requester).expect("a user");
            let limited = by.limited.map(|person| person.user.clone());
            assert_eq!((&*by.user, limited.as_deref()), ("token/ci", (!is_administrator).then_some("token/ci")));
        }
    }
}

#[tokio::test]
async fn repeated_failures_block_guesses_from_that_address_only() {
    let server = Server::new(Member::default());
    assert_eq!(server.login(TOKEN).await, 200);
    let mut failures = 0;
    while server.login(&format!("clt.ci.guess{failures}")).await == 401 {
        failures += 1;
        assert!(failures < 60, "guesses are not limited");
    }
    assert!(failures >= 30, "{failures}");
    assert_eq!(server.member.checks.load(SeqCst), failures + 1, "a blocked guess is not checked");
    assert_eq!(server.login(TOKEN).await, 200);
    assert_eq!(server.send(2, "Bearer clt.ci.guess", "GET /v1/show").await.status(), 401);
}

#[tokio::test(start_paused = true)]
async fn a_paced_action_ends_when_its_token_expires_but_not_while_that_cannot_be_checked() {
    for is_administrator in [false, true] {
        let server = Server::new(Member { is_administrator, expires: true, ..Member::default() });
        let line = r#"POST /v1/requests/run-paced {"nodes":"n1","action":"sensors"}"#;
        let mut running = Box::pin(server.status(TOKEN, line));
        assert!(timeout(Duration::from_millis(1), &mut running).await.is_err());

        server.member.is_partitioned.store(true, SeqCst);
        assert!(timeout(Duration::from_secs(5), &mut running).await.is_err());
        server.member.is_partitioned.store(false, SeqCst);
        assert_eq!(running.await, 401);
    }
}
