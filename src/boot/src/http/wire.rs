//! HTTP/1.1. Files are sent with sendfile(2), so a download needs no buffer.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::ops::Range;
use std::sync::Arc;
use std::time::Instant;

use crate::iso::Template;

/// The maximum size of a request line or status line with its headers.
const HEAD_BYTES_MAX: u64 = 8 << 10;
pub(super) const HEADERS_MAX: usize = 48;

/// A request without its body.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Request {
    pub(super) method: String,
    pub(crate) path: String,
    query: String,
    pub(crate) body_bytes: u64,
    pub(crate) range: Option<String>,
    /// Whether the connection stays open for another request.
    pub(super) keeps_alive: bool,
}

impl Request {
    pub(crate) fn parse(head: &[u8]) -> Option<Self> {
        let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
        let mut parsed = httparse::Request::new(&mut headers);
        if !parsed.parse(head).ok()?.is_complete() {
            return None;
        }
        let header = |name: &str| {
            let found = parsed.headers.iter().find(|header| header.name.eq_ignore_ascii_case(name))?;
            Some(String::from_utf8_lossy(found.value).into_owned())
        };
        if header("transfer-encoding").is_some() {
            return None;
        }
        let target = parsed.path?;
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let body_bytes = header("content-length").map_or(Some(0), |text| text.parse().ok())?;
        // Members read a response until the connection closes. Firmware reuses the connection after a HEAD without
        // checking that it is open.
        let is_reused = match header("connection") {
            Some(wish) => wish.eq_ignore_ascii_case("keep-alive"),
            None => parsed.version == Some(1) && (path.starts_with("/loaders/") || path.starts_with("/media/")),
        };
        Some(Self {
            keeps_alive: is_reused && body_bytes == 0,
            method: parsed.method?.to_owned(),
            path: path.strip_prefix('/')?.to_owned(),
            query: query.to_owned(),
            body_bytes,
            range: header("range"),
        })
    }

    /// Returns a query parameter; blank if it has no value.
    pub(crate) fn parameter(&self, name: &str) -> Option<&str> {
        let mut pairs = self.query.split('&').map(|pair| pair.split_once('=').unwrap_or((pair, "")));
        pairs.find(|(found, _)| *found == name).map(|(_, value)| value)
    }
}

/// A connection whose reads must all end before one deadline, however slowly the bytes come.
pub(super) struct Timed {
    pub(super) stream: TcpStream,
    /// If none, the stream's own timeout applies to each read.
    pub(super) deadline: Option<Instant>,
}

impl Read for Timed {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.deadline.is_some_and(|deadline| Instant::now() > deadline) {
            return Err(io::ErrorKind::TimedOut.into());
        }
        self.stream.read(buffer)
    }
}

/// Reads up to the empty line that ends the headers, or up to the limit.
pub(crate) fn read_head(reader: &mut BufReader<impl Read>) -> io::Result<Vec<u8>> {
    let mut head = Vec::new();
    let mut reader = reader.take(HEAD_BYTES_MAX);
    while reader.read_until(b'\n', &mut head)? > 0 && !head.ends_with(b"\n\r\n") && !head.ends_with(b"\n\n") {}
    Ok(head)
}

#[derive(Debug)]
pub(crate) enum Response {
    Text(u16, String),
    File(File),
    /// A CD image with this script.
    Image(Arc<Template>, String),
}

impl Response {
    pub(crate) fn line(status: u16, text: impl std::fmt::Display) -> Self {
        Self::Text(status, format!("{text}\n"))
    }

    /// Sends the response; without its body for a `HEAD` request. A file needs the `socket` of an unencrypted stream.
    pub(crate) fn send(
        self,
        mut stream: impl Write,
        socket: Option<&TcpStream>,
        request: Option<&Request>,
    ) -> io::Result<()> {
        let keeps_alive = request.is_some_and(|request| request.keeps_alive);
        let head = |status, bytes, headers: &str| head(status, bytes, keeps_alive, headers);
        let has_body = request.is_none_or(|request| request.method != "HEAD");
        let size = match &self {
            Self::File(file) => file.metadata()?.len(),
            Self::Image(template, _) => template.size(),
            Self::Text(status, text) => {
                let head = head(*status, text.len() as u64, "Content-Type: text/plain; charset=utf-8\r\n");
                return stream.write_all((head + if has_body { text } else { "" }).as_bytes());
            }
        };
        let asked = request.and_then(|request| byte_range(request.range.as_deref()?, size));
        let (status, range, header) = match asked {
            None => (200, 0..size, String::new()),
            Some(range) if range.is_empty() => (416, 0..0, format!("Content-Range: bytes */{size}\r\n")),
            Some(range) => {
                let header = format!("Content-Range: bytes {}-{}/{size}\r\n", range.start, range.end - 1);
                (206, range, header)
            }
        };
        let headers = format!("Content-Type: application/octet-stream\r\nAccept-Ranges: bytes\r\n{header}");
        stream.write_all(head(status, range.end - range.start, &headers).as_bytes())?;
        match self {
            Self::File(file) if has_body => send_file(socket.ok_or(io::ErrorKind::Unsupported)?, &file, range),
            Self::Image(template, script) if has_body => {
                template.write(&script, range.start as usize..range.end as usize, stream)
            }
            _ => Ok(()),
        }
    }
}

fn head(status: u16, bytes: u64, keeps_alive: bool, headers: &str) -> String {
    let connection = if keeps_alive { "keep-alive" } else { "close" };
    let reason = if status < 400 { "OK" } else { "Error" };
    // A cached script could start an installer twice.
    format!(
        "HTTP/1.1 {status} {reason}\r\nContent-Length: {bytes}\r\nCache-Control: no-store\r\n\
         Connection: {connection}\r\n{headers}\r\n"
    )
}

fn send_file(stream: &TcpStream, file: &File, range: Range<u64>) -> io::Result<()> {
    let mut offset = range.start;
    while offset < range.end {
        let count = (range.end - offset).min(1 << 30) as usize;
        if rustix::io::retry_on_intr(|| rustix::fs::sendfile(stream, file, Some(&mut offset), count))? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(())
}

/// Parses a header with one byte range (RFC 9110, section 14.1). The range is empty if it lies outside the file.
pub(crate) fn byte_range(header: &str, size: u64) -> Option<Range<u64>> {
    Some(match header.strip_prefix("bytes=")?.split_once('-')? {
        ("", suffix) => size.saturating_sub(suffix.parse().ok()?)..size,
        (first, "") => first.parse().ok()?..size,
        (first, last) => first.parse().ok()?..last.parse::<u64>().ok()?.saturating_add(1).min(size),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_stay_within_the_file() {
        for (header, expected) in [
            ("bytes=0-9", Some(0..10)),
            ("bytes=90-", Some(90..100)),
            ("bytes=-10", Some(90..100)),
            ("bytes=-500", Some(0..100)),
            ("bytes=50-18446744073709551615", Some(50..100)),
            ("bytes=100-", Some(100..100)),
            ("bytes=0-1,5-6", None),
            ("lines=1-2", None),
        ] {
            assert_eq!(byte_range(header, 100), expected, "{header}");
        }
    }

    #[test]
    fn a_request_that_is_incomplete_too_long_or_of_unknown_length_is_malformed() {
        let parse = |text: &str| Request::parse(&read_head(&mut BufReader::new(text.as_bytes())).expect("in memory"));
        let request =
            parse("POST /self/state?ticket=a&retry HTTP/1.0\r\nContent-Length: 4\r\n\r\ndone").expect("valid");
        assert_eq!((request.path.as_str(), request.body_bytes), ("self/state", 4));
        assert_eq!(["ticket", "retry", "mac"].map(|name| request.parameter(name)), [Some("a"), Some(""), None]);
        for text in [
            "GET /boot HTTP/1.1\r\n",
            "GET boot HTTP/1.1\r\n\r\n",
            "POST /boot HTTP/1.1\r\nContent-Length: -1\r\n\r\n",
            "POST /boot HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n",
            &format!("GET /{} HTTP/1.1\r\n\r\n", "a".repeat(10_000)),
        ] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
