//! Confluent's API over HTTP: Basic authentication, JSON bodies, and one JSON object for each reply.

use std::convert::Infallible;
use std::net::IpAddr;

use async_trait::async_trait;
use axum::body::{Body, Bytes, HttpBody, to_bytes};
use axum::extract::Request;
use axum::http::request::Parts;
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use collective_api::{Refusal, TokenText};
use data_encoding::BASE64;
use futures_util::stream;
use percent_encoding::percent_decode_str;
use serde_json::{Map, Value, json};
use tokio::time::timeout;

use crate::backend::Backend;
use crate::error::Error;
use crate::operation::{Operation, Parameters, Verb, segments};
use crate::reply::{CHUNK_BYTES, NodeReply, Reply};
use crate::turns::Turn;
use crate::{REQUEST_BYTES_MAX, REQUEST_WITHIN, parsing_bytes, tree};

const JSON: &str = "application/json";
const FORM: &str = "application/x-www-form-urlencoded";
/// A path may end with this instead of asking for JSON in a header. Its links then do too.
const JSON_SUFFIX: &str = ".json";
/// The headers with which a browser marks its requests. A page can remove only the last.
const BROWSER_HEADERS: [&str; 3] = ["sec-fetch-site", "origin", "referer"];
/// The header with the cause of a 403, whose body is fixed.
const CAUSE_HEADER: &str = "collective-error";

/// Checks API tokens.
#[async_trait]
pub trait Authenticator: Send + Sync {
    /// Returns the client that has this token.
    ///
    /// # Errors
    /// When the token is not valid, or cannot be checked now.
    async fn authenticate(&self, token: TokenText) -> Result<Client, Refusal>;
}

/// A client with a valid token.
pub struct Client {
    /// The name of the token.
    pub name: String,
    /// The member, with the rights of the token.
    pub backend: Box<dyn Backend>,
}

/// Answers a request. Its body is read only after its token has been checked.
pub async fn respond(request: Request, authenticator: &dyn Authenticator) -> Response {
    let mut response = try_respond(request, authenticator).await.unwrap_or_else(error_response);
    let headers = response.headers_mut();
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

async fn try_respond(request: Request, authenticator: &dyn Authenticator) -> Result<Response, Error> {
    let (head, body) = request.into_parts();
    refuse_browsers(&head.headers)?;
    let token = basic_password(&head.headers).ok_or_else(|| Error::new(StatusCode::UNAUTHORIZED, ""))?;
    let client = authenticator.authenticate(token).await?;

    let (path, suffix) = split_suffix(head.uri.path());
    if path == "/sessions/current/info" && head.method == Method::GET {
        // Each request carries the token, so there is no session to name.
        return Ok(json_response(json!({ "username": client.name, "sessionid": "" }).to_string()));
    }

    let mut turn = Turn::wait_to_read(client.backend.turns(), body.size_hint().upper().unwrap_or(u64::MAX)).await;
    let body = timeout(REQUEST_WITHIN, to_bytes(body, REQUEST_BYTES_MAX)).await;
    let body = body.map_err(|_| Error::new(StatusCode::REQUEST_TIMEOUT, "timed out reading the body"))?;
    let body = body.map_err(|_| Error::too_large("the body", REQUEST_BYTES_MAX))?;
    client.backend.allowance().spend(parsing_bytes(&body))?;
    let operation = parse_request(&head, &body)?;
    drop(body);

    turn.wait_to_perform(&operation).await;
    let reply = tree::perform(&*client.backend, operation).await?;
    turn.begin_reply();
    Ok(json_response(encode(reply, links(path, suffix), suffix, turn)))
}

/// Refuses the requests of browsers, which add remembered credentials to those of any page.
///
/// Browsers send `Sec-Fetch-Site` only to hosts that they know to be local, so other host names are refused too. That
/// also stops a page whose own name resolves to a loopback address.
fn refuse_browsers(headers: &HeaderMap) -> Result<(), Error> {
    if BROWSER_HEADERS.iter().any(|name| headers.contains_key(*name)) {
        return Err(Error::new(StatusCode::FORBIDDEN, "this API does not serve browsers"));
    }
    if headers.get(header::HOST).is_some_and(|host| !is_loopback(host)) {
        return Err(Error::new(StatusCode::FORBIDDEN, "the host in the URL must be localhost or a loopback address"));
    }
    Ok(())
}

fn is_loopback(host: &HeaderValue) -> bool {
    let Ok(authority) = Authority::try_from(host.as_bytes()) else { return false };
    let host = authority.host().trim_matches(['[', ']']);
    host.eq_ignore_ascii_case("localhost") || host.parse().is_ok_and(|address: IpAddr| address.is_loopback())
}

/// Returns the password of Basic authentication. The user name has no meaning, because the token identifies the client.
pub(crate) fn basic_password(headers: &HeaderMap) -> Option<TokenText> {
    let (scheme, encoded) = headers.get(header::AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    let credentials = String::from_utf8(BASE64.decode(encoded.trim().as_bytes()).ok()?).ok()?;
    let (_, password) = credentials.split_once(':')?;
    scheme.eq_ignore_ascii_case("basic").then(|| TokenText(password.trim().to_owned()))
}

fn split_suffix(path: &str) -> (&str, &'static str) {
    path.strip_suffix(JSON_SUFFIX).map_or((path, ""), |path| (path, JSON_SUFFIX))
}

pub(crate) fn parse_request(head: &Parts, body: &[u8]) -> Result<Operation, Error> {
    let (verb, parameters) = match head.method {
        Method::GET => (Verb::Read, Parameters::default()),
        Method::DELETE => (Verb::Delete, Parameters::default()),
        Method::POST | Method::PUT => (Verb::Write, parse_parameters(head, body)?),
        _ => return Err(Error::new(StatusCode::METHOD_NOT_ALLOWED, "use GET, PUT, POST or DELETE")),
    };
    let (path, _) = split_suffix(head.uri.path());
    let decoded: Vec<_> = segments(path).map(percent_decode).collect();
    Operation::parse(verb, &decoded.iter().map(String::as_str).collect::<Vec<_>>(), parameters)
}

/// Returns the parameters in the query and the body.
fn parse_parameters(head: &Parts, body: &[u8]) -> Result<Parameters, Error> {
    let content_type = head.headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
    let content_type = content_type.and_then(|value| value.split(';').next()).unwrap_or_default().trim();

    let mut parameters = form_fields(head.uri.query().unwrap_or_default());
    if content_type.eq_ignore_ascii_case(JSON) {
        // The parser's error may quote a secret.
        let invalid = |_| Error::bad_request("the body must be a JSON object");
        parameters.extend(serde_json::from_slice::<Map<_, _>>(body).map_err(invalid)?);
    } else if head.method == Method::PUT && (body.is_empty() || content_type.eq_ignore_ascii_case(FORM)) {
        parameters.extend(form_fields(&String::from_utf8_lossy(body)));
    } else {
        // An HTML form can send such a POST, and old browsers do not mark it.
        return Err(Error::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, format!("send JSON with Content-Type: {JSON}")));
    }
    Ok(Parameters(parameters))
}

fn form_fields(text: &str) -> Map<String, Value> {
    let decode = |text: &str| percent_decode(&text.replace('+', " "));
    let pairs = text.split('&').filter_map(|pair| pair.split_once('='));
    pairs.map(|(key, value)| (decode(key), decode(value).into())).collect()
}

fn percent_decode(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

/// Returns the links of a resource to itself and to its collection.
fn links(path: &str, suffix: &str) -> Value {
    let name = path.rsplit('/').next().unwrap_or_default();
    let mut links = json!({ "self": { "href": format!("./{name}{suffix}") } });
    if path != "/" {
        let collection = if name.is_empty() { "../" } else { "./" };
        links["collection"] = json!({ "href": format!("{collection}{suffix}") });
    }
    links
}

fn encode(reply: Reply, mut links: Value, suffix: &str, turn: Turn) -> Body {
    let mut object = Map::new();
    match reply {
        Reply::Children(children) if children.is_empty() => {}
        Reply::Children(children) => {
            links["item"] = children.iter().map(|child| json!({ "href": format!("{child}{suffix}") })).collect();
        }
        Reply::Messages(messages) => {
            let fields = messages.iter().filter_map(|text| serde_json::from_str::<Map<_, _>>(text).ok()).flatten();
            fields.for_each(|(key, value)| merge(&mut object, key, value));
        }
        Reply::ByNode(nodes) => return stream_nodes(nodes, &links, turn),
    }
    object.insert("_links".to_owned(), links);

    let mut text = Bytes::from(Value::Object(object).to_string());
    if text.len() <= CHUNK_BYTES {
        return text.into();
    }
    // The server would accept the whole text at once, and the turn would end before the client has read it.
    let next_chunk = move || (!text.is_empty()).then(|| text.split_to(text.len().min(CHUNK_BYTES)));
    stream_chunks(std::iter::from_fn(next_chunk), turn)
}

/// Adds a field of a message. The values of a key that several messages have become a list.
fn merge(object: &mut Map<String, Value>, key: String, value: Value) {
    match object.get_mut(&key) {
        None => drop(object.insert(key, value)),
        Some(Value::Array(values)) => values.push(value),
        Some(first) => *first = json!([first.take(), value]),
    }
}

/// Returns a body with the list `databynode`, which is encoded as fast as the client reads it.
fn stream_nodes(mut nodes: Box<dyn Iterator<Item = NodeReply> + Send>, links: &Value, turn: Turn) -> Body {
    let mut separator = "";
    let entries = std::iter::from_fn(move || {
        let mut chunk = String::new();
        while chunk.len() < CHUNK_BYTES
            && let Some(node) = nodes.next()
        {
            let (name, messages) = node.encode();
            let start = format!("{{{name}:");
            for message in messages {
                chunk.push_str(separator);
                chunk.push_str(&start);
                chunk.push_str(&message);
                chunk.push('}');
                separator = ",";
            }
        }
        (!chunk.is_empty()).then_some(chunk)
    });

    let start = format!(r#"{{"_links":{links},"databynode":["#);
    let chunks = [start].into_iter().chain(entries.fuse()).chain(["]}".to_owned()]);
    stream_chunks(chunks.map(Bytes::from), turn)
}

/// Returns a body that keeps the turn of its request until it has been sent.
fn stream_chunks(chunks: impl Iterator<Item = Bytes> + Send + 'static, turn: Turn) -> Body {
    Body::from_stream(stream::unfold((chunks, turn), |(mut chunks, turn)| async move {
        // A client that reads fast must not keep the thread from the others.
        tokio::task::yield_now().await;
        Some((Ok::<_, Infallible>(chunks.next()?), (chunks, turn)))
    }))
}

fn json_response(body: impl Into<Body>) -> Response {
    ([(header::CONTENT_TYPE, "application/json; charset=utf-8")], body.into()).into_response()
}

fn error_response(Error { status, message }: Error) -> Response {
    match status {
        StatusCode::UNAUTHORIZED => {
            let challenge = [(header::WWW_AUTHENTICATE, r#"Basic realm="confluent""#)];
            (status, challenge, "authentication required").into_response()
        }
        StatusCode::FORBIDDEN => {
            let cause = [(CAUSE_HEADER, message.replace(|sign: char| !sign.is_ascii_graphic(), " "))];
            (status, cause, json_response(json!({ "result": "Forbidden" }).to_string())).into_response()
        }
        StatusCode::INTERNAL_SERVER_ERROR => (status, format!("500 - {message}")).into_response(),
        _ => (status, json_response(json!({ "error": message }).to_string())).into_response(),
    }
}
