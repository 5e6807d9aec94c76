//! The routes of the API, and the limits on the size of requests.

use std::fmt::Display;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use axum::body::{Body, HttpBody};
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use axum::http::{HeaderMap, HeaderValue, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response as HttpResponse};
use axum::routing::{get, post, put};
use axum::{Extension, Router, middleware};
use bytes::Bytes;
use collective_api::answers::{AuditFiles, AuditFilesResponse};
use collective_api::{
    ErrorCode, EventKind, ExtraKeys, LoggedEvent, Note, Notes, Overrides, Refusal, Refused, Request, Response, Right,
    Standing, Subject, call,
};
use collective_client::transport::{BOOT_RELAY_ROUTE, DATABASE_BYTES_MAX, RESTORE_HEADER};
use collective_nodes::schema::nearest;
use collective_planner::lookups::streaming::Answer;
use collective_types::memory::{Allowance, count_unquoted};
use futures_util::{StreamExt, stream};
use http_body_util::BodyExt;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::api::{Access, Api, Handler};
use super::armed_nodes;
use super::caller::Caller;
use super::json_stream::{Pieces, json};
use super::limits::{Connection, Kind};
use super::resources::{entities, jobs, pages};
use super::{
    FIRST_BYTE_TIMEOUT, SERVER, UNREAD_TIMEOUT, boot_relay, dashboard, exclusions, metrics, offload, resends,
    scrape_targets, status_of, tokens,
};
use crate::memory;

/// The route for all requests. The name of the request is either in the body or appended to the path.
const REQUESTS_ROUTE: &str = "/v1/requests";
/// The header with which a client makes the submission of a job safe to repeat.
const IDEMPOTENCY_HEADER: &str = "idempotency-key";
/// The maximum size of a request in bytes, except for imports.
const REQUEST_BYTES_MAX: u64 = 1 << 20;
/// Requests up to this size are parsed, and lists up to this length are encoded, without a change of threads.
const SMALL_REQUEST_BYTES: usize = 16 << 10;
const SMALL_LIST: usize = 100;
/// The maximum size of an import in bytes, except for restores.
const IMPORT_BYTES_MAX: u64 = 64 << 20;
/// Maximum number of values in the JSON of a request. Only an import can be long enough, and it needs far fewer.
const JSON_VALUES_MAX: usize = 1_000_000;
/// The memory that parsing allocates: copies of the body's strings, and bytes for each JSON value.
const BODY_COPIES: usize = 3;
const JSON_VALUE_BYTES: usize = 400;
/// How often a stream checks for new events.
const STREAM_INTERVAL: Duration = Duration::from_millis(250);
/// How often an idle stream sends a comment, so that either end notices the loss of the other.
const STREAM_KEEP_ALIVE: Duration = Duration::from_secs(3);

/// The connection of a request. It is missing if another server than [`serve`] runs the [`router`].
type ClientConnection = Option<Extension<Arc<Connection>>>;

/// Creates the monitoring routes, which need no authentication.
pub(super) fn watching() -> Router<Api> {
    // Load balancers such as HAProxy send OPTIONS by default, and to `/` unless a path is configured.
    Router::new()
        .route("/", get(dashboard::page).options(livez))
        .route("/metrics", get(metrics))
        .route_layer(middleware::from_fn(offload::handler))
        .merge(assets())
        .merge(probes())
}

/// Creates the routes of the dashboard's static files.
fn assets() -> Router<Api> {
    Router::new()
        .route("/page.css", get(dashboard::assets::style))
        .route("/page.js", get(dashboard::assets::script))
        .route("/scripts/{name}", get(dashboard::assets::module))
}

/// Creates the routes for load balancers.
fn probes() -> Router<Api> {
    Router::new().route("/livez", get(livez).options(livez)).route("/readyz", get(readyz).options(readyz))
}

/// `GET /livez`: answers at once, or with `?loop` when the event loop has answered, too.
async fn livez(State(api): State<Api>, caller: Caller, uri: Uri) -> (StatusCode, &'static str) {
    if uri.query() == Some("loop") && api.latest_event(caller.deadline).await.is_none() {
        return (StatusCode::SERVICE_UNAVAILABLE, "the event loop does not respond\n");
    }
    (StatusCode::OK, "ok\n")
}

/// `GET /v1/openapi.json`.
fn openapi() -> HttpResponse {
    static TEXT: LazyLock<String> = LazyLock::new(|| collective_api::openapi().to_string());
    ([(header::CONTENT_TYPE, "application/json")], TEXT.as_str()).into_response()
}

/// Creates the routes for clients with that access.
pub fn router(handler: Arc<dyn Handler>, access: Access) -> Router {
    routes(Api::new(handler, access, Arc::default()))
}

pub(super) fn routes(api: Api) -> Router {
    complete(watching().merge(api_routes()), api)
}

/// Creates the routes of the HTTPS API. Only the probes, the description and the sign-in form need no token.
pub(super) fn remote_routes(api: Api) -> Router {
    let protected = api_routes().route("/metrics", get(metrics).route_layer(middleware::from_fn(offload::handler)));
    let protected = protected
        .route_layer(middleware::from_fn_with_state(Arc::<resends::Received>::default(), resends::refuse))
        .route_layer(middleware::from_fn_with_state(api.clone(), tokens::require_token));
    let page = get(dashboard::page)
        .route_layer(middleware::from_fn(offload::handler))
        .route_layer(middleware::from_fn_with_state(api.clone(), dashboard::require_sign_in));
    complete(protected.route("/", page.options(livez)).merge(assets()).merge(probes()), api)
}

fn complete(router: Router<Api>, api: Api) -> Router {
    let router = router.route("/v1/openapi.json", get(|| offload::respond(openapi)));
    router.fallback(unknown_route).method_not_allowed_fallback(wrong_method).with_state(api)
}

fn api_routes() -> Router<Api> {
    let entity = get(entities::get).put(entities::put).patch(entities::patch).delete(entities::delete);
    let mut router = Router::new()
        .route("/v1/nodes/{node}", entity.clone())
        .route("/v1/groups/{group}", entity)
        .route("/v1/jobs", get(jobs::list).post(jobs::submit))
        .route("/v1/jobs/{job}", get(jobs::get).patch(jobs::patch).delete(jobs::cancel))
        .route("/v1/events/stream", get(event_stream))
        .route("/v1/prometheus/targets", get(scrape_targets::targets))
        .route(&format!("{BOOT_RELAY_ROUTE}/{{address}}/status"), get(boot_relay::status))
        .route(
            &format!("{BOOT_RELAY_ROUTE}/{{address}}/files/{{hash}}"),
            put(boot_relay::upload).get(boot_relay::download),
        );
    for (path, parameters, build) in VIEWS {
        type FilterQuery = Result<Query<Filter>, QueryRejection>;
        let view = move |api: State<Api>, caller: Caller, uri: Uri, filter: FilterQuery| async move {
            let given = query_parameters(&uri);
            // A mistyped parameter of pages gets the error that lists them.
            let is_paged = given.iter().any(|name| nearest(name, ["limit", "cursor", "effective"]).is_some());
            match path {
                "/v1/nodes" if is_paged => return pages::nodes(&api, &caller, &uri).await.into_response(),
                "/v1/groups" if is_paged => return pages::groups(&api, &caller, &uri).await.into_response(),
                _ => {}
            }
            let ignored = given.into_iter().filter(|name| !parameters.contains(&name.as_str()));
            let ignored = ignored.map(|name| Note::warning(format!("{path} ignores the query parameter {name:?}")));
            let mut warnings: Notes = ignored.map(|warning| warning.about(Subject::IgnoredInput)).collect();
            match read_filter(filter).and_then(build) {
                Ok(request) => {
                    warnings.extend(exclusions::check(&api, &caller, &request).await.unwrap_or_default());
                    answer_with_warnings(api.ask(request, &caller).await, false, warnings)
                }
                Err(refusal) => answer(refusal),
            }
        };
        router = router.route(path, get(view));
    }
    // Most requests and their responses are small, so `requests` offloads only the others.
    router
        .route_layer(middleware::from_fn(offload::handler))
        .route(REQUESTS_ROUTE, post(requests))
        .route(&format!("{REQUESTS_ROUTE}/{{name}}"), post(requests))
}

/// Creates a request from the parameters of a query.
type BuildRequest = fn(Filter) -> Result<Request, Refusal>;

/// The GET routes, their query parameters, and the requests that they send.
const VIEWS: [(&str, &[&str], BuildRequest); 10] = [
    ("/v1/show", &[], |_| Ok(Request::Show)),
    ("/v1/status", &[], |_| Ok(Request::Status)),
    ("/v1/members", &["expression"], |filter| Ok(Request::Members(call::Members { expression: filter.expression }))),
    ("/v1/view", &[], |_| Ok(Request::View)),
    ("/v1/quorum", &["without"], |filter| Ok(Request::Quorum(call::Quorum { without: filter.without }))),
    ("/v1/managers", &["nodes", "why"], |filter| {
        Ok(Request::Managers(call::Managers { why: on(&filter.why), nodes: filter.nodes }))
    }),
    ("/v1/nodes", &["nodes", "stale"], |filter| {
        Ok(Request::ListNodes(call::ListNodes { stale: on(&filter.stale), nodes: filter.nodes }))
    }),
    ("/v1/groups", &["stale"], |filter| Ok(Request::ListGroups(call::ListGroups { stale: on(&filter.stale) }))),
    ("/v1/invites", &[], |_| Ok(Request::Invites)),
    ("/v1/events", &["after", "kind", "limit"], |filter| filter.events()),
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
        Ok(Request::Events(call::Events { after: self.after, kinds, limit: self.limit }))
    }
}

/// Parses the name of a kind of event.
fn event_kind(word: &str) -> Result<EventKind, Refusal> {
    EventKind::from_word(word).ok_or_else(|| {
        Refusal::new(
            ErrorCode::Usage,
            format!("unknown event kind {word:?}"),
            "list the kinds: collective events --help",
        )
    })
}

/// Returns whether a flag of a query is set: `?why`, `?why=true`, `?why=1`.
fn on(flag: &Option<String>) -> bool {
    flag.as_deref().is_some_and(|text| !matches!(text, "false" | "0" | "no"))
}

fn read_filter(filter: Result<Query<Filter>, QueryRejection>) -> Result<Filter, Refusal> {
    filter.map(|Query(filter)| filter).map_err(|error| {
        let message = error.body_text().replace("Failed to deserialize query string", "invalid query");
        let hint =
            "to select nodes or a group: ?nodes=NODERANGE; for the parameters of each route: GET /v1/openapi.json";
        Refusal::new(ErrorCode::Usage, message, hint)
    })
}

/// Returns the names of the query parameters of a URL.
fn query_parameters(uri: &Uri) -> Vec<String> {
    let Query(pairs) = Query::<Vec<(String, String)>>::try_from_uri(uri).unwrap_or_default();
    pairs.into_iter().map(|(name, _)| name).collect()
}

/// `POST /v1/requests`: handles any request.
async fn requests(
    State(api): State<Api>,
    caller: Caller,
    connection: ClientConnection,
    uri: Uri,
    headers: HeaderMap,
    body: Body,
) -> HttpResponse {
    let may_be_large = body.size_hint().upper().is_none_or(|bytes| bytes > REQUEST_BYTES_MAX);
    // The check of an inventory needs only `look`.
    let (large_limit, right) = if headers.contains_key(RESTORE_HEADER) {
        (DATABASE_BYTES_MAX, Right::Edit)
    } else {
        (IMPORT_BYTES_MAX, Right::Look)
    };
    let limit = if may_be_large && api.has_right(&caller, right).await { large_limit } else { REQUEST_BYTES_MAX };
    let ParsedRequest { mut request, overrides, mut warnings } = match read_request(body, uri, limit).await {
        Ok(parsed) => parsed,
        Err(refusal) => {
            let mut response = answer(refusal);
            // The unread rest of the body must not be taken for the next request.
            response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
            return response;
        }
    };
    let caller = caller.with_overrides(&overrides);
    if let Err(refusal) = set_idempotency_key(&mut request, &headers) {
        return answer(refusal);
    }
    if let Some((connection, kind)) = connection.zip(Kind::of(&request))
        && let Err(refusal) = connection.change_kind(kind)
    {
        return answer(refusal);
    }
    match exclusions::check(&api, &caller, &request).await {
        Ok(unmatched) => warnings.extend(unmatched),
        Err(refusal) => return answer(refusal),
    }
    let lists_audit_files = is_for_audit_files(&request);
    // The lookup runs beside the request, so that it never delays a power command.
    let armed = armed_nodes::warning(&api, &caller, armed_nodes::booted_by(&request));
    let (armed, outcome) = tokio::join!(armed, api.ask(request, &caller));
    let warnings = warnings.into_iter().chain(armed).collect();
    if is_quick_to_encode(&outcome) {
        return answer_with_warnings(outcome, lists_audit_files, warnings);
    }
    offload::respond(move || answer_with_warnings(outcome, lists_audit_files, warnings)).await
}

/// Returns whether an answer is small, whatever the size of the database, or is streamed.
fn is_quick_to_encode(answer: &Answer) -> bool {
    let Answer::Whole(response) = answer else { return true };
    match response {
        Response::Done(done) => done.changes.len() <= SMALL_LIST && done.message.len() <= SMALL_REQUEST_BYTES,
        Response::Attributes(found) => found.nodes.len() <= 1,
        Response::Revisions(found) => found.nodes.len() <= 1,
        Response::ProfileVersions(found) => found.versions.len() <= 1,
        Response::Retention(_) | Response::VoterSettings(_) => true,
        Response::Error(_) | Response::Show(_) | Response::Status(_) | Response::BootVersion(_) => true,
        _ => false,
    }
}

/// Copies the header `Idempotency-Key` into a request that submits a job.
pub(super) fn set_idempotency_key(request: &mut Request, headers: &HeaderMap) -> Result<(), Refusal> {
    let (Request::SubmitJob(call::SubmitJob { idempotency_key, .. }), Some(header)) =
        (request, headers.get(IDEMPOTENCY_HEADER))
    else {
        return Ok(());
    };
    let key = header.to_str().map_err(|_| invalid_request("the header Idempotency-Key is not ASCII"))?;
    if idempotency_key.get_or_insert_with(|| key.to_owned()) != key {
        return Err(invalid_request("the header Idempotency-Key and the key `idempotency_key` differ"));
    }
    Ok(())
}

/// A request, with the warnings about its unknown keys.
struct ParsedRequest {
    request: Request,
    overrides: Overrides,
    warnings: Notes,
}

/// Reads a request within limits of size, time and memory.
async fn read_request(mut body: Body, uri: Uri, limit: u64) -> Result<ParsedRequest, Refusal> {
    let memory = memory::allowance();
    let bytes = match read_body(&mut body, limit, &memory).await {
        Err(refusal) if refusal.code == ErrorCode::TryAgain => {
            // Most clients do not read the response if sending fails.
            let discard = async move { while let Some(Ok(_)) = body.frame().await {} };
            tokio::spawn(tokio::time::timeout(UNREAD_TIMEOUT, discard));
            return Err(refusal);
        }
        read => read?,
    };
    let is_small = bytes.len() <= SMALL_REQUEST_BYTES;
    let parse = move || {
        let values = count_unquoted(&bytes, b",[{");
        if values > JSON_VALUES_MAX {
            let message = format!("invalid request: it has more than {JSON_VALUES_MAX} JSON values");
            return Err(Refusal::new(ErrorCode::Usage, message, "the document of an import must be one JSON string"));
        }
        memory.spend(bytes.len() * BODY_COPIES + values * JSON_VALUE_BYTES)?;
        parse_request(bytes, &uri)
    };
    if is_small {
        return parse();
    }
    // Parsing a large request takes seconds, during which this thread must serve other clients.
    let parsed = tokio::task::spawn_blocking(parse).await;
    parsed.unwrap_or_else(|error| {
        Err(Refusal::new(ErrorCode::Internal, error.to_string(), "nothing was changed; use another name or expression"))
    })
}

/// Reads the JSON object in the body of a resource, within the limits of an ordinary request. An error shows the
/// `example`.
pub(super) async fn read_json<T: DeserializeOwned>(mut body: Body, example: &str) -> Result<T, Refusal> {
    let invalid = |cause: String| {
        let hint = format!("a valid body is {example}; for all keys: GET /v1/openapi.json");
        Refusal::new(ErrorCode::Usage, format!("invalid body: {cause}"), hint)
    };
    let memory = memory::allowance();
    let bytes = read_body(&mut body, REQUEST_BYTES_MAX, &memory).await?;
    // serde also reads a structure from a list, and would take `[]` for an object without keys.
    if !bytes.trim_ascii_start().starts_with(b"{") {
        return Err(invalid("it must be a JSON object".to_owned()));
    }
    memory.spend(bytes.len() * BODY_COPIES + count_unquoted(&bytes, b",[{") * JSON_VALUE_BYTES)?;
    serde_json::from_slice(&bytes).map_err(|error| invalid(error.to_string()))
}

/// Parses a request whose name is in its route, or else in its body.
fn parse_request(mut bytes: Vec<u8>, uri: &Uri) -> Result<ParsedRequest, Refusal> {
    let length = bytes.len() as u64;
    if let Some(name) = uri.path().strip_prefix(REQUESTS_ROUTE).and_then(|rest| rest.strip_prefix('/')) {
        insert_name(&mut bytes, name)?;
    }
    let request = Request::from_json(&bytes).map_err(invalid_request)?;
    let limit = match &request {
        Request::Import(import) if import.reading.is_restore() => DATABASE_BYTES_MAX,
        _ if request.may_be_large() => IMPORT_BYTES_MAX,
        _ => REQUEST_BYTES_MAX,
    };
    if length > limit {
        return Err(too_large(limit));
    }
    let ExtraKeys { overrides, warnings } = request.extra_keys(&bytes, &query_parameters(uri))?;
    Ok(ParsedRequest { request, overrides, warnings })
}

/// Adds the name from the route to a body. Parsing the body as text then also finds keys that occur twice.
fn insert_name(body: &mut Vec<u8>, name: &str) -> Result<(), Refusal> {
    #[derive(Deserialize)]
    struct Name {
        request: Option<String>,
    }

    if body.is_empty() {
        body.extend(b"{}");
    }
    match serde_json::from_slice::<Name>(body).map_err(invalid_request)?.request {
        None => insert_key(body, "request", &name),
        Some(other) if other != name => return Err(invalid_request("the route and the key `request` differ")),
        Some(_) => {}
    }
    Ok(())
}

/// Inserts a first key into the text of a JSON object. Other texts stay as they are.
fn insert_key(object: &mut Vec<u8>, key: &str, value: &impl Serialize) {
    let Some(rest) = object.trim_ascii_start().strip_prefix(b"{") else { return };
    let separator = if rest.trim_ascii_start().starts_with(b"}") { "" } else { "," };
    let start = object.len() - rest.len();
    object.splice(start..start, format!("\"{key}\":{}{separator}", serde_json::json!(value)).into_bytes());
}

fn invalid_request(cause: impl Display) -> Refusal {
    const EXAMPLE: &str = r#"{"request":"run","nodes":"n1","action":"power","arguments":["status"]}"#;
    let cause = cause.to_string();
    // The parser would list about a hundred requests.
    let unknown = cause.split_once(", expected one of `show`").and_then(|(it, _)| it.strip_prefix("unknown variant "));
    let message = unknown.map_or_else(
        || format!("invalid request: {cause}"),
        |name| format!("invalid request: there is none named {name}"),
    );
    let hint = format!(
        "POST /v1/requests expects a JSON document such as {EXAMPLE}; for all requests and their keys: \
         GET /v1/openapi.json"
    );
    Refusal::new(ErrorCode::Usage, message, hint)
}

/// Collects a body of at most `limit` bytes, from a client that sends fast enough.
async fn read_body(body: &mut Body, limit: u64, memory: &Allowance) -> Result<Vec<u8>, Refusal> {
    let length_max = usize::try_from(body.size_hint().upper().unwrap_or(limit).min(limit)).unwrap_or(usize::MAX);
    let mut bytes = Vec::new();
    let mut budget = Instant::now() + FIRST_BYTE_TIMEOUT;
    let mut paid = 0;
    while let Ok(frame) = tokio::time::timeout_at(budget, body.frame()).await {
        let Some(frame) = frame else { return Ok(bytes) };
        let broken = |_| Refusal::new(ErrorCode::Usage, "the request body is incomplete", "");
        let Ok(data) = frame.map_err(broken)?.into_data() else { continue };
        if (bytes.len() + data.len()) as u64 > limit {
            return Err(too_large(limit));
        }
        if bytes.len() + data.len() > bytes.capacity() {
            // Memory is reserved as the data arrives, so that a client cannot block the budget by announcing a length.
            let capacity = ((bytes.len() + data.len()) * 2).min(length_max);
            memory.spend(capacity * BODY_COPIES)?;
            bytes.reserve_exact(capacity - bytes.len());
        }
        bytes.extend_from_slice(&data);
        if bytes.len() - paid >= 64 << 10 {
            paid = bytes.len();
            budget = Instant::now() + FIRST_BYTE_TIMEOUT;
        }
    }
    Err(Refusal::new(ErrorCode::TimedOut, "timed out reading the request", ""))
}

fn too_large(limit: u64) -> Refusal {
    let message = format!("the request is larger than {} MiB", limit >> 20);
    Refusal::new(ErrorCode::BadData, message, "send it in smaller parts")
}

const JSON_HEADERS: [(header::HeaderName, &str); 2] =
    [(header::CONTENT_TYPE, "application/json"), (header::SERVER, SERVER)];

/// Returns an answer as HTTP. An answer in parts is computed as fast as its client reads it.
pub(super) fn answer(answer: impl Into<Answer>) -> HttpResponse {
    match answer.into() {
        Answer::Whole(response) => json_response(status_of(&response), json(&response)),
        Answer::Parts(parts) => (JSON_HEADERS, offload::body(Pieces::new(&parts.frame(), parts))).into_response(),
    }
}

fn json_response(status: StatusCode, mut body: Vec<u8>) -> HttpResponse {
    body.push(b'\n');
    (status, JSON_HEADERS, body).into_response()
}

fn is_for_audit_files(request: &Request) -> bool {
    match request {
        Request::At(at) => is_for_audit_files(&at.call),
        request => matches!(request, Request::AuditFiles),
    }
}

/// Like [`answer`], with warnings: among the notes of a response that has them, or else under the key `warnings`.
fn answer_with_warnings(mut outcome: Answer, lists_audit_files: bool, mut warnings: Notes) -> HttpResponse {
    // Members send each other no named keys. These are decoded first, because a warning would pass for lost records.
    if lists_audit_files
        && let Answer::Whole(response) = &outcome
        && let Ok(listing) = AuditFiles::try_from(response.clone())
    {
        let mut listing = AuditFilesResponse::from(listing);
        listing.done.notes.append(&mut warnings);
        return json_response(StatusCode::OK, serde_json::to_vec(&listing).expect("a listing is plain data"));
    }

    if let Answer::Whole(Response::Done(done)) = &mut outcome {
        done.notes.append(&mut warnings);
    }
    with_warnings(answer(outcome), warnings)
}

/// Adds the keys `warnings` and `note_details` to the JSON object in a response, unless there are no warnings.
pub(super) fn with_warnings(response: HttpResponse, warnings: Notes) -> HttpResponse {
    if warnings.is_empty() {
        return response;
    }
    response.map(|body| {
        Body::from_stream(body.into_data_stream().enumerate().map(move |(index, piece)| match piece {
            Ok(first) if index == 0 => {
                let mut first = first.to_vec();
                insert_key(&mut first, "note_details", &*warnings);
                insert_key(&mut first, "warnings", &warnings.lines());
                Ok(Bytes::from(first))
            }
            other => other,
        }))
    })
}

/// Answers a request for an unknown route, and lists the known ones.
async fn unknown_route(uri: Uri) -> HttpResponse {
    let mut routes = vec!["/", "POST /v1/requests", "/v1/events/stream", "/livez", "/readyz?verbose", "/metrics"];
    routes.extend(["/v1/openapi.json", "/v1/prometheus/targets"]);
    routes.extend(["/v1/nodes/{node}", "/v1/groups/{group}", "/v1/jobs", "/v1/jobs/{job}"]);
    routes.extend(VIEWS.iter().map(|(path, ..)| *path));
    let message = format!("route {} not found", uri.path().chars().take(200).collect::<String>());
    // The first two segments name the kind of resource.
    let end = uri.path().match_indices('/').nth(2).map_or(uri.path().len(), |(at, _)| at);
    let hint = match nearest(&uri.path()[..end], routes.iter().copied()) {
        Some(meant) if meant != &uri.path()[..end] => format!("did you mean {meant}?"),
        _ => format!("routes: {}; to run an action such as power: POST /v1/jobs", routes.join(" ")),
    };
    answer(Refusal::new(ErrorCode::NotFound, message, hint))
}

/// Answers a request for the API on the port of the dashboard.
pub(super) async fn not_on_this_port() -> HttpResponse {
    let message = "this port serves only the dashboard, /metrics, /livez and /readyz";
    answer(Refusal::new(ErrorCode::NotFound, message, "for the API, use a Unix socket or the https port"))
}

/// Answers a request with the wrong method for its route.
async fn wrong_method(uri: Uri) -> HttpResponse {
    let hint = match uri.path() {
        path @ ("/v1/nodes" | "/v1/groups") => format!("to define one: PUT {path}/NAME"),
        path if path.starts_with("/v1/requests") => "use POST".to_owned(),
        _ => "the header Allow lists the methods of this route".to_owned(),
    };
    let message = format!("method not allowed for {}", uri.path());
    let mut response = answer(Refusal::new(ErrorCode::Usage, message, hint));
    *response.status_mut() = StatusCode::METHOD_NOT_ALLOWED;
    response
}

/// `GET /metrics`: returns what this member knows, for Prometheus.
async fn metrics(State(api): State<Api>, caller: Caller) -> HttpResponse {
    match api.ask(Request::Status, &caller).await.whole() {
        Response::Status(mut status) => {
            status.add_machines(api.machines(&caller).await);
            ([(header::CONTENT_TYPE, metrics::CONTENT_TYPE)], metrics::text(&status, &api.counts)).into_response()
        }
        other => answer(other),
    }
}

/// `GET /readyz`: returns whether this member may write, and with `?verbose` one line for each part.
async fn readyz(State(api): State<Api>, caller: Caller, uri: Uri) -> HttpResponse {
    let parts = match api.ask(Request::Status, &caller).await.whole() {
        Response::Status(status) => vec![
            ("daemon", status.out_of_service().map_or_else(|| Ok("ok".to_owned()), |check| Err(check.code.clone()))),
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
                    Standing::Seated if !status.stores_writes() => {
                        Err("cannot write: a disk is full or hung".to_owned())
                    }
                    Standing::Seated => Ok("ok".to_owned()),
                    Standing::Rejoining => Err("resyncing".to_owned()),
                    Standing::Isolated => Err("isolated".to_owned()),
                },
            ),
        ],
        Response::Error(Refused { error }) => vec![("daemon", Err(error.message))],
        _ => vec![("daemon", Err("unexpected response".to_owned()))],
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
    connection: ClientConnection,
    headers: HeaderMap,
    filter: Result<Query<Filter>, QueryRejection>,
) -> HttpResponse {
    let (after, kinds) = match read_filter(filter).and_then(Filter::events) {
        Ok(Request::Events(call::Events { after, kinds, .. })) => (after, kinds),
        Ok(_) => (None, Vec::new()),
        Err(refusal) => return answer(refusal),
    };
    // A client that reconnects repeats its first URL, so the header is more recent than `after`.
    let after = match last_event_id(&headers) {
        Ok(id) => id.or(after),
        Err(refusal) => return answer(refusal),
    };
    if let Some(connection) = connection
        && let Err(refusal) = connection.change_kind(Kind::Events)
    {
        return answer(refusal);
    }
    let accept = headers.get(header::ACCEPT).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let lines = accept.contains("ndjson") || accept.contains("jsonl");
    let follower = Follower { api, caller, after, kinds, lines, last_sent_at: Instant::now(), caught_up_to: None };
    let content = if lines { "application/x-ndjson" } else { "text/event-stream" };
    let headers = [(header::CONTENT_TYPE, content), (header::CACHE_CONTROL, "no-store"), (header::SERVER, SERVER)];
    // nginx would hold the events back until its buffer is full.
    let unbuffered = [("x-accel-buffering", "no")];
    (headers, unbuffered, Body::from_stream(stream::unfold(follower, Follower::next))).into_response()
}

/// Returns the number of the last event that a client of server-sent events has received.
fn last_event_id(headers: &HeaderMap) -> Result<Option<u64>, Refusal> {
    let Some(value) = headers.get("last-event-id").filter(|value| !value.is_empty()) else { return Ok(None) };
    match value.to_str().ok().and_then(|text| text.parse().ok()) {
        Some(id) => Ok(Some(id)),
        None => Err(Refusal::new(ErrorCode::Usage, "Last-Event-ID is not the number of an event", "")),
    }
}

/// A client that follows events.
struct Follower {
    api: Api,
    caller: Caller,
    after: Option<u64>,
    kinds: Vec<EventKind>,
    lines: bool,
    last_sent_at: Instant,
    /// The latest event of any kind at the last query for this client.
    caught_up_to: Option<u64>,
}

impl Follower {
    /// Returns the events that the client has not received yet, or `None` if the daemon does not answer.
    async fn new_events(&mut self) -> Option<Vec<LoggedEvent>> {
        if let Some(bearer) = &self.caller.bearer {
            self.api.authenticate(&bearer.text, self.caller.address()).await.ok()?;
        }
        let latest = self.api.latest_event(self.caller.deadline).await?;
        if self.caught_up_to == Some(latest) {
            return Some(Vec::new());
        }
        let request = Request::Events(call::Events { after: self.after, kinds: self.kinds.clone(), limit: None });
        let Response::Events(found) = self.api.ask(request, &self.caller).await.whole() else { return None };
        self.caught_up_to = Some(latest);
        self.after = found.cursor;
        Some(found.gap.map(|gap| *gap).into_iter().chain(found.events).collect())
    }

    /// Waits for the next piece of the stream; `None` ends the stream.
    async fn next(mut self) -> Option<(Result<Bytes, std::convert::Infallible>, Self)> {
        loop {
            let mut text = String::new();
            for event in &self.new_events().await? {
                let data = serde_json::to_string(event).unwrap_or_default();
                if self.lines {
                    text.push_str(&format!("{data}\n"));
                } else {
                    text.push_str(&format!("id: {}\ndata: {data}\n\n", event.seq));
                }
            }
            if text.is_empty() && self.last_sent_at.elapsed() >= STREAM_KEEP_ALIVE {
                text.push_str(if self.lines { "\n" } else { ":\n\n" });
            }
            if !text.is_empty() {
                self.last_sent_at = Instant::now();
                return Some((Ok(Bytes::from(text)), self));
            }
            sleep(STREAM_INTERVAL).await;
        }
    }
}
