//! Relays status queries and uploads to the boot services, for clients that cannot reach the boot network.

use std::net::SocketAddr;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, Method, header};
use axum::response::{IntoResponse, Response as HttpResponse};
use collective_api::{Done, ErrorCode, Profiles, Refusal, Request};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::api::Api;
use super::caller::Caller;
use super::routes::answer;

const CONNECT_WITHIN: Duration = Duration::from_secs(2);
const STATUS_WITHIN: Duration = Duration::from_secs(10);
const UPLOAD_WITHIN: Duration = Duration::from_secs(3_600);

/// `GET /v1/boot-services/{address}/status`.
pub(super) async fn status(State(api): State<Api>, caller: Caller, Path(address): Path<SocketAddr>) -> HttpResponse {
    let request = hyper::Request::get("/status").body(Body::empty());
    relay(&api, &caller, address, request).await.unwrap_or_else(answer)
}

/// `PUT /v1/boot-services/{address}/files/{sha256}`. The service accepts it only from its own member.
pub(super) async fn upload(
    State(api): State<Api>,
    caller: Caller,
    Path((address, hash)): Path<(SocketAddr, String)>,
    headers: HeaderMap,
    body: Body,
) -> HttpResponse {
    let may_change_profiles = Request::May { question: Box::new(Request::RemoveProfile { profile: String::new() }) };
    if let Err(refusal) = Done::try_from(api.ask(may_change_profiles, &caller).await.whole()) {
        return answer(refusal);
    }
    let mut request = hyper::Request::put(format!("/files/{}", hash.replace(|it: char| !it.is_ascii_hexdigit(), "")));
    if let Some(length) = headers.get(header::CONTENT_LENGTH) {
        request = request.header(header::CONTENT_LENGTH, length);
    }
    relay(&api, &caller, address, request.body(body)).await.unwrap_or_else(answer)
}

async fn relay(
    api: &Api,
    caller: &Caller,
    address: SocketAddr,
    request: axum::http::Result<hyper::Request<Body>>,
) -> Result<HttpResponse, Refusal> {
    let servers = Profiles::try_from(api.ask(Request::Profiles, caller).await.whole())?.servers;
    if !servers.values().flatten().any(|known| *known == address) {
        return Err(Refusal::new(ErrorCode::NotFound, format!("no boot service has the address {address}"), ""));
    }
    let exchange = async {
        let request = request?;
        let limit = if request.method() == Method::GET { STATUS_WITHIN } else { UPLOAD_WITHIN };
        let stream = timeout(CONNECT_WITHIN, TcpStream::connect(address)).await??;
        let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
        tokio::spawn(timeout(limit, connection));
        let response = sender.send_request(request).await?;
        anyhow::Ok((response.status(), Body::new(response.into_body())).into_response())
    };
    exchange.await.map_err(|error| {
        let message = format!("the boot service at {address} does not respond: {error}");
        Refusal::new(ErrorCode::Unreachable, message, "systemctl status collective-boot")
    })
}
