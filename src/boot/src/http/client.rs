//! Requests to the HTTP port of a boot service, from another member or from the command line.

use std::io::{self, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use collective_api::ProfileFile;

use super::wire::{HEADERS_MAX, read_head};
use crate::store::Status;

const CONNECT_WITHIN: Duration = Duration::from_secs(2);
/// How long a service may be silent before a response or during a download.
const IDLE_MAX: Duration = Duration::from_secs(10);
/// After an upload, the service hashes and syncs the whole file before it answers.
const VERIFY_WITHIN: Duration = Duration::from_mins(10);
/// The rate at which a slow service hashes a file.
const VERIFIED_BYTES_PER_SECOND: u64 = 50_000_000;
const TEXT_BYTES_MAX: u64 = 4 << 20;

/// Returns which files a boot service has.
///
/// # Errors
/// Fails if the service does not respond.
pub fn status(address: SocketAddr) -> io::Result<Status> {
    status_within(address, "", IDLE_MAX)
}

/// Like [`status`], with what the service does for a node.
///
/// # Errors
/// Fails if the service does not respond.
pub fn status_of_node(address: SocketAddr, node: &str) -> io::Result<Status> {
    status_within(address, &format!("?node={node}"), IDLE_MAX)
}

/// Like [`status`], with the architectures of the nodes.
///
/// # Errors
/// Fails if the service does not respond.
pub fn status_with_architectures(address: SocketAddr) -> io::Result<Status> {
    status_within(address, "?architectures", IDLE_MAX)
}

pub(crate) fn status_within(address: SocketAddr, query: &str, idle_max: Duration) -> io::Result<Status> {
    let (_, body) = response(request(address, &format!("GET /status{query}"), "", idle_max)?)?;
    Ok(serde_json::from_reader(body.take(TEXT_BYTES_MAX))?)
}

/// Writes a file of a profile to `output`. The caller must verify it.
///
/// # Errors
/// The service does not answer or does not have the file, or the output fails.
pub fn fetch(address: SocketAddr, file: &ProfileFile, output: &mut impl Write) -> io::Result<()> {
    let body = download(address, file, 0)?.ok_or_else(|| io::Error::other("it does not have the file"))?;
    io::copy(&mut body.take(file.bytes), output).map(drop)
}

/// Sends a file of a profile to the boot service on this machine.
///
/// # Errors
/// The service does not answer, or its reason for rejecting the file.
pub fn upload(address: SocketAddr, file: &ProfileFile, content: impl Read) -> io::Result<()> {
    let length = format!("Content-Length: {}\r\n", file.bytes);
    let mut stream = request(address, &format!("PUT /files/{}", file.sha256), &length, VERIFY_WITHIN)?;
    // A service that rejects the file stops reading, and its response explains more than the broken pipe.
    let sent = io::copy(&mut content.take(file.bytes), &mut stream);
    let _ = stream.shutdown(std::net::Shutdown::Write);
    match response(stream) {
        Ok((200, _)) => Ok(()),
        Ok((_, body)) => {
            let mut reason = String::new();
            io::BufRead::read_line(&mut body.take(TEXT_BYTES_MAX), &mut reason)?;
            Err(io::Error::other(reason.trim_end()))
        }
        Err(error) => Err(sent.err().unwrap_or(error)),
    }
}

/// Requests a file from `offset` on. Returns none if the service does not have it.
pub(crate) fn download(address: SocketAddr, file: &ProfileFile, offset: u64) -> io::Result<Option<impl Read + use<>>> {
    let (range, expected) =
        if offset > 0 { (format!("Range: bytes={offset}-\r\n"), 206) } else { (String::new(), 200) };
    // A service that has just started verifies the file before it answers.
    let first_byte_within = IDLE_MAX + Duration::from_secs(file.bytes / VERIFIED_BYTES_PER_SECOND);
    let (status, body) =
        response(request(address, &format!("GET /files/{}", file.sha256), &range, first_byte_within)?)?;
    body.get_ref().set_read_timeout(Some(IDLE_MAX))?;
    Ok((status == expected).then_some(body))
}

fn request(address: SocketAddr, line: &str, headers: &str, idle_max: Duration) -> io::Result<TcpStream> {
    let mut stream = TcpStream::connect_timeout(&address, CONNECT_WITHIN.min(idle_max))?;
    stream.set_read_timeout(Some(idle_max))?;
    stream.set_write_timeout(Some(VERIFY_WITHIN))?;
    stream.write_all(format!("{line} HTTP/1.1\r\nHost: {address}\r\n{headers}\r\n").as_bytes())?;
    Ok(stream)
}

/// Returns the status code and the body, which ends with the connection.
fn response(stream: TcpStream) -> io::Result<(u16, BufReader<TcpStream>)> {
    let mut reader = BufReader::with_capacity(256 << 10, stream);
    let head = read_head(&mut reader)?;
    let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
    let mut parsed = httparse::Response::new(&mut headers);
    parsed.parse(&head).map_err(io::Error::other)?;
    Ok((parsed.code.ok_or(io::ErrorKind::UnexpectedEof)?, reader))
}
