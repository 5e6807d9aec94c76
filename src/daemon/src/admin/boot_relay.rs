//! Relays status queries, uploads and downloads to the boot services, for clients that cannot reach the boot network.

use std::net::SocketAddr;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, Uri, header};
use axum::response::{IntoResponse, Response as HttpResponse};
use collective_api::{Done, ErrorCode, Profiles, Refusal, Request, call};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::api::Api;
use super::caller::Caller;
use super::routes::answer;

const CONNECT_WITHIN: Duration = Duration::from_secs(2);
const STATUS_WITHIN: Duration = Duration::from_secs(10);
const TRANSFER_WITHIN: Duration = Duration::from_hours(1);

/// `GET /v1/boot-services/{address}/status[?node=NAME]`.
pub(super) async fn status(
    State(api): State<Api>,
    caller: Caller,
    Path(address): Path<SocketAddr>,
    uri: Uri,
) -> HttpResponse {
    let request = hyper::Request::get(format!("/status?{}", uri.query().unwrap_or_default())).body(Body::empty());
    relay(&api, &caller, address, request).await.unwrap_or_else(answer)
}

/// `GET /v1/boot-services/{address}/files/{sha256}`.
pub(super) async fn download(
    State(api): State<Api>,
    caller: Caller,
    Path((address, hash)): Path<(SocketAddr, String)>,
) -> HttpResponse {
    let read_profile =
        Request::ProfileSettings(call::ProfileSettings { profile: Some(String::new()), version: None, nodes: None });
    if let Err(refusal) = authorize(&api, &caller, read_profile).await {
        return answer(refusal);
    }
    let request = hyper::Request::get(file_path(&hash)).body(Body::empty());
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
    if let Err(refusal) =
        authorize(&api, &caller, Request::RemoveProfile(call::RemoveProfile { profile: String::new() })).await
    {
        return answer(refusal);
    }
    let mut request = hyper::Request::put(file_path(&hash));
    if let Some(length) = headers.get(header::CONTENT_LENGTH) {
        request = request.header(header::CONTENT_LENGTH, length);
    }
    relay(&api, &caller, address, request.body(body)).await.unwrap_or_else(answer)
}

/// Checks that the caller has the right for a request.
async fn authorize(api: &Api, caller: &Caller, like: Request) -> Result<Done, Refusal> {
    Done::try_from(api.ask(Request::May(call::May { question: Box::new(like) }), caller).await.whole())
}

fn file_path(hash: &str) -> String {
    format!("/files/{}", hash.replace(|it: char| !it.is_ascii_hexdigit(), ""))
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
        let limit = if request.uri().path().starts_with("/files/") { TRANSFER_WITHIN } else { STATUS_WITHIN };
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
