//! The protocol of Confluent's local socket.
//!
//! | Bytes | Content of a frame |
//! |---|---|
//! | 1 | The type: 0 for text, 1 for JSON, 2 for JSON that comes with a file descriptor |
//! | 3 | The length of the payload, big-endian |
//! | The length | The payload |
//!
//! The server sends a banner and the result of the login. The client then sends one JSON frame for each request, with
//! `operation`, `path` and `parameters`. It gets a frame for each message of the reply, and then `_requestdone`.

use std::io;
use std::time::Duration;

use collective_api::Refusal;
use collective_types::memory::Allowance;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::time::timeout;

use crate::backend::Backend;
use crate::error::Error;
use crate::operation::{Operation, Parameters, Verb, excerpt, segments};
use crate::reply::{CHUNK_BYTES, Reply};
use crate::turns::Turn;
use crate::{REQUEST_BYTES_MAX, REQUEST_WITHIN, parsing_bytes, tree};

const TEXT: u8 = 0;
const JSON: u8 = 1;
const JSON_WITH_FILE: u8 = 2;
/// The largest length that a frame's header can hold.
const PAYLOAD_BYTES_MAX: usize = (1 << 24) - 1;

/// Clients read the version of the protocol from this text.
const BANNER: &str = "Confluent -- v4 --";
/// The kernel has identified the client, so it needs no password.
const AUTHENTICATED: &str = r#"{"authpassed":1}"#;
const DONE: &str = r#"{"_requestdone":1}"#;

/// How long a client may take to read one chunk of a reply.
const CHUNK_WITHIN: Duration = Duration::from_secs(60);

/// Serves a client until it disconnects. It may stay idle for any time, as an interactive `confetty` does.
///
/// # Errors
/// When the connection fails, or the client leaves during a request, stalls within a frame or stops reading.
pub async fn serve(mut stream: UnixStream, backend: &dyn Backend) -> io::Result<()> {
    let mut frames = Frames::default();
    frames.push_greeting();
    frames.flush(&mut stream).await?;

    while let Some(header) = read_header(&mut stream).await? {
        let mut turn = while_connected(&stream, backend, Turn::wait_to_read(backend.turns(), header.length)).await?;
        let Some(request) = read_request(&mut stream, header, backend.allowance()).await? else { continue };
        let outcome = match request {
            Ok(operation) => {
                while_connected(&stream, backend, turn.wait_to_perform(&operation)).await?;
                while_connected(&stream, backend, tree::perform(backend, operation)).await?
            }
            Err(error) => Err(error),
        };

        turn.begin_reply();
        match outcome {
            Ok(reply) => write_reply(&mut stream, &mut frames, reply).await?,
            Err(error) => frames.push_error(&error),
        }
        frames.push(JSON, &[DONE]);
        frames.flush(&mut stream).await?;
    }
    Ok(())
}

/// R18: does one step of a request, unless its client has left or leaves meanwhile.
async fn while_connected<T>(
    stream: &UnixStream,
    backend: &dyn Backend,
    step: impl Future<Output = T>,
) -> io::Result<T> {
    tokio::select! {
        biased;
        () = backend.departure(stream) => Err(io::ErrorKind::ConnectionAborted.into()),
        output = step => Ok(output),
    }
}

/// Tells a client why it is not served. The protocol has no error before the first request, so that request gets it.
///
/// # Errors
/// When the connection fails.
pub async fn refuse(mut stream: impl AsyncRead + AsyncWrite + Unpin, refusal: Refusal) -> io::Result<()> {
    let mut frames = Frames::default();
    frames.push_greeting();
    frames.push_error(&refusal.into());
    frames.push(JSON, &[DONE]);
    frames.flush(&mut stream).await?;
    // A client that cannot send its request does not read the error.
    tokio::io::copy(&mut stream, &mut tokio::io::sink()).await.map(drop)
}

/// The type of a frame, and the length of its payload in bytes.
pub(crate) struct Header {
    kind: u8,
    length: u64,
}

/// Waits for the next frame, and returns its header; none if the client sends no more.
pub(crate) async fn read_header(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Option<Header>> {
    let mut kind = [0];
    if stream.read(&mut kind).await? == 0 {
        return Ok(None);
    }
    let mut length = [0; 8];
    timeout(REQUEST_WITHIN, stream.read_exact(&mut length[5..])).await??;
    Ok(Some(Header { kind: kind[0], length: u64::from_be_bytes(length) }))
}

/// Reads the rest of a frame; none if it gets no reply. After an invalid request, the next one can be read.
pub(crate) async fn read_request(
    stream: &mut (impl AsyncRead + Unpin),
    Header { kind, length }: Header,
    memory: Allowance,
) -> io::Result<Option<Result<Operation, Error>>> {
    let payload = timeout(REQUEST_WITHIN, read_payload(stream, length)).await??;
    Ok(match (kind, payload) {
        // It announces a file for a later request. The kernel has closed the descriptor.
        (JSON_WITH_FILE, _) => None,
        (_, None) => Some(Err(Error::too_large("the request", REQUEST_BYTES_MAX))),
        (JSON, Some(payload)) => Some(parse_request(&payload, &memory)),
        (_, Some(_)) => Some(Err(Error::bad_request("a request must be a JSON frame"))),
    })
}

/// Reads the payload of a frame. One that is too large is skipped.
async fn read_payload(stream: &mut (impl AsyncRead + Unpin), length: u64) -> io::Result<Option<Vec<u8>>> {
    let mut rest = stream.take(length);

    let payload = if length > REQUEST_BYTES_MAX as u64 {
        tokio::io::copy(&mut rest, &mut tokio::io::sink()).await?;
        None
    } else {
        // The buffer grows as the data arrives, so a length alone reserves no memory.
        let mut payload = Vec::new();
        rest.read_to_end(&mut payload).await?;
        Some(payload)
    };
    if rest.limit() > 0 { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(payload) }
}

fn parse_request(payload: &[u8], memory: &Allowance) -> Result<Operation, Error> {
    #[derive(Deserialize)]
    struct Envelope {
        operation: String,
        path: String,
        #[serde(default)]
        parameters: Value,
    }

    memory.spend(parsing_bytes(payload))?;
    let Envelope { operation, path, parameters } = serde_json::from_slice(payload)
        .map_err(|_| Error::bad_request("a request must be a JSON object with the strings operation and path"))?;
    let verb = match operation.as_str() {
        "retrieve" => Verb::Read,
        "create" | "update" => Verb::Write,
        "delete" => Verb::Delete,
        "start" => return Err(Error::not_found("sessions are not served; use `collective console` or `ssh`")),
        other => return Err(Error::bad_request(format!("the operation {} is not supported", excerpt(other)))),
    };
    // `confetty` sends the name of its server as the parameters of some reads.
    let parameters = if let Value::Object(parameters) = parameters { parameters } else { Default::default() };
    Operation::parse(verb, &segments(&path).collect::<Vec<_>>(), Parameters(parameters))
}

async fn write_reply(stream: &mut (impl AsyncWrite + Unpin), frames: &mut Frames, reply: Reply) -> io::Result<()> {
    match reply {
        Reply::Children(children) => {
            for child in children {
                frames.push(JSON, &[&json!({ "item": { "href": child } }).to_string()]);
                frames.flush_if_full(stream).await?;
            }
        }
        Reply::Messages(messages) => {
            for message in messages {
                frames.push(JSON, &[&message]);
                frames.flush_if_full(stream).await?;
            }
        }
        Reply::ByNode(nodes) => {
            for node in nodes {
                let (name, messages) = node.encode();
                let start = format!(r#"{{"databynode":{{{name}:"#);
                for message in messages {
                    frames.push(JSON, &[&start, &message, "}}"]);
                }
                frames.flush_if_full(stream).await?;
            }
        }
    }
    Ok(())
}

/// The frames that have not been sent yet.
#[derive(Default)]
struct Frames(Vec<u8>);

impl Frames {
    /// Appends a frame whose payload consists of these pieces.
    fn push(&mut self, kind: u8, pieces: &[&str]) {
        let mut length = 0;
        for piece in pieces {
            length += piece.len();
        }
        if length > PAYLOAD_BYTES_MAX {
            return self.push_error(&Error::too_large("a part of the reply", PAYLOAD_BYTES_MAX));
        }

        let [.., high, middle, low] = length.to_be_bytes();
        self.0.extend_from_slice(&[kind, high, middle, low]);
        for piece in pieces {
            self.0.extend_from_slice(piece.as_bytes());
        }
    }

    fn push_greeting(&mut self) {
        self.push(TEXT, &[BANNER]);
        self.push(JSON, &[AUTHENTICATED]);
    }

    fn push_error(&mut self, error: &Error) {
        self.push(JSON, &[&error.to_json().to_string()]);
    }

    async fn flush_if_full(&mut self, stream: &mut (impl AsyncWrite + Unpin)) -> io::Result<()> {
        if self.0.len() >= CHUNK_BYTES { self.flush(stream).await } else { Ok(()) }
    }

    async fn flush(&mut self, stream: &mut (impl AsyncWrite + Unpin)) -> io::Result<()> {
        timeout(CHUNK_WITHIN, stream.write_all(&std::mem::take(&mut self.0))).await??;
        // A client that reads fast must not keep the thread from the others.
        tokio::task::yield_now().await;
        Ok(())
    }
}
