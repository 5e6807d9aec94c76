//! A fast path that bypasses the web server for requests that set attributes or read those of one node.
//!
//! They are served on the thread that answers them, because routing, tasks and a thread handoff would cost more than
//! the write itself. Any other or unusual request is passed unchanged to the web server, which then keeps the
//! connection. So all HTTP limits and errors stay in one place.

use std::io::Write as _;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::{Buf, BytesMut};
use collective_api::{Request, Response, Target};
use collective_planner::lookups::streaming::Answer;
use collective_types::name::NodeName;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::runtime::Handle;
use tokio::time::timeout;

use super::api::{AbortOnDrop, Api};
use super::caller::{Caller, Process};
use super::departure::{departure, for_web_server};
use super::json_stream::json;
use super::limits::Connection;
use super::server::Stream;
use super::{FIRST_BYTE_TIMEOUT, SERVER, UNREAD_TIMEOUT, status_of};

/// The maximum size of a fast-path request in bytes, including its headers.
const REQUEST_BYTES_MAX: usize = 8 << 10;
/// The maximum number of headers in a fast-path request.
const HEADERS_MAX: usize = 16;
/// The timeout for each further read of an incomplete request.
const PIECE_WITHIN: Duration = Duration::from_millis(50);
/// Headers that change how a request or its connection must be treated.
const UNUSUAL: [&str; 3] = ["transfer-encoding", "expect", "upgrade"];

/// The received input that has not been answered yet.
struct Unanswered {
    bytes: BytesMut,
    process: Arc<Process>,
    connection: Arc<Connection>,
}

/// The result of parsing the start of the input.
enum Next {
    /// A request that qualifies for the fast path (see [`is_plain`]), and its length.
    Plain(Box<Request>, Caller, usize),
    /// An incomplete request that may turn out to be plain.
    Part,
    Other,
}

/// Serves the plain requests of a client on the thread of `runtime`. Returns the connection once another request comes,
/// with that one still to be read; none if it has ended.
pub(super) async fn serve(
    mut stream: UnixStream,
    api: Api,
    process: Arc<Process>,
    connection: Arc<Connection>,
    runtime: &Handle,
) -> Option<Box<dyn Stream>> {
    let mut unanswered = Unanswered { bytes: BytesMut::new(), process, connection };
    if let first @ Next::Plain(..) = unanswered.next(&mut stream).await? {
        // A socket is tied to the runtime that registered it, so register it again with `runtime`.
        let socket = stream.into_std().ok()?;
        let work = runtime.spawn(async move {
            let mut stream = UnixStream::from_std(socket).ok()?;
            unanswered.answer_plain(&mut stream, &api, first).await?;
            Some((stream.into_std().ok()?, unanswered))
        });
        let _ends_with_server = AbortOnDrop(work.abort_handle());
        let (socket, rest) = work.await.ok()??;
        (stream, unanswered) = (UnixStream::from_std(socket).ok()?, rest);
    }
    Some(for_web_server(stream, unanswered.bytes, &unanswered.process.half_close))
}

impl Unanswered {
    /// Answers requests as long as they are plain. Returns none if the connection has ended.
    async fn answer_plain(&mut self, stream: &mut UnixStream, api: &Api, mut next: Next) -> Option<()> {
        while let Next::Plain(request, caller, length) = next {
            let is_write = request.is_write();
            let answer = tokio::select! {
                biased;
                // R18: a write must not begin after its client has given up.
                () = departure(stream, !caller.waits), if is_write => return None,
                answer = api.authorize_and_execute(*request, &caller) => answer,
            };
            let response = match answer {
                // The name selected a group. Nothing was changed, so the web server can repeat the request.
                Answer::Parts(_) => break,
                Answer::Whole(Response::Attributes(found)) if found.nodes.len() > 1 => break,
                Answer::Whole(response) => response,
            };
            self.bytes.advance(length);
            let stays_open = self.connection.end_request();
            let bytes = as_http(&response, if stays_open { "" } else { "connection: close\r\n" });
            timeout(UNREAD_TIMEOUT, stream.write_all(&bytes)).await.ok()?.ok()?;
            if !stays_open {
                return None;
            }
            next = self.next(stream).await?;
        }
        Some(())
    }

    /// Reads until the next request can be classified. Returns `None` if the client disconnects or stays idle.
    async fn next(&mut self, stream: &mut UnixStream) -> Option<Next> {
        loop {
            match self.parse().unwrap_or(Next::Other) {
                Next::Part if self.bytes.len() < REQUEST_BYTES_MAX => {}
                Next::Part => return Some(Next::Other),
                known => return Some(known),
            }
            let has_begun = !self.bytes.is_empty();
            self.bytes.reserve(1 << 10);
            let within = if has_begun { PIECE_WITHIN } else { FIRST_BYTE_TIMEOUT };
            if !matches!(timeout(within, stream.read_buf(&mut self.bytes)).await, Ok(Ok(1..))) {
                return has_begun.then_some(Next::Other);
            }
        }
    }

    /// Parses the next request. Returns `None` if it must be left to the web server.
    fn parse(&self) -> Option<Next> {
        let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
        let mut head = httparse::Request::new(&mut headers);
        let httparse::Status::Complete(start) = head.parse(&self.bytes).ok()? else { return Some(Next::Part) };
        let all = |name: &str| {
            let named = head.headers.iter().filter(|header| header.name.eq_ignore_ascii_case(name));
            named.map(|header| header.value).fold((0, None), |(count, first), value| (count + 1, first.or(Some(value))))
        };
        let header = |name: &str| all(name).1.filter(|value| value.is_ascii()).and_then(|it| str::from_utf8(it).ok());
        let is_kept = matches!(all("connection"), (0, _) | (1, Some(b"keep-alive")));
        let is_usual = is_kept && all("content-length").0 == 1 && UNUSUAL.iter().all(|name| all(name).0 == 0);
        if !is_usual || (head.method, head.path, head.version) != (Some("POST"), Some("/v1/requests"), Some(1)) {
            return None;
        }
        let length = header("content-length").filter(|digits| digits.bytes().all(|digit| digit.is_ascii_digit()))?;
        let end = start.checked_add(length.parse().ok()?).filter(|end| *end <= REQUEST_BYTES_MAX)?;
        let Some(body) = self.bytes.get(start..end) else { return Some(Next::Part) };
        let request = Request::from_json(body).ok().filter(is_plain)?;
        // The web server refuses unknown keys, or warns about them.
        let keys = request.extra_keys(body, &[]).ok().filter(|keys| keys.warnings.is_empty())?;
        let caller = Caller::new(Arc::clone(&self.process), header).with_overrides(&keys.overrides);
        Some(Next::Plain(Box::new(request), caller, end))
    }
}

/// Returns whether a request qualifies for the fast path: its response is small, and it needs no slot of another kind.
fn is_plain(request: &Request) -> bool {
    match request {
        Request::SetAttributes { .. } | Request::SetAttributesIf { .. } => !request.is_dry_run(),
        Request::Attributes { target: Target::Nodes(nodes), .. } => NodeName::new(nodes).is_ok(),
        _ => false,
    }
}

/// Returns an answer as the web server would write it. Each line of `headers` ends with CRLF.
pub(super) fn as_http(response: &Response, headers: &str) -> Vec<u8> {
    let (status, body) = (status_of(response), json(response));
    let (length, date) = (body.len() + 1, httpdate::HttpDate::from(SystemTime::now()));
    let mut bytes = Vec::with_capacity(160 + length);
    // Writing to memory cannot fail.
    let _ = write!(
        bytes,
        "HTTP/1.1 {status}\r\ncontent-type: application/json\r\nserver: {SERVER}\r\n\
         {headers}content-length: {length}\r\ndate: {date}\r\n\r\n"
    );
    bytes.extend_from_slice(&body);
    bytes.push(b'\n');
    bytes
}
