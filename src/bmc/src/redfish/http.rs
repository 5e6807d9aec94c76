//! Reads HTTP/1.1 responses from an untrusted server, with limits on the size of header and body.

use std::io::{self, BufRead, ErrorKind, Read as _};

use httparse::{ParserConfig, Status};

use crate::CommandError;

/// The maximum sizes of a response's header and body. Event logs have the largest bodies.
const HEAD_BYTES_MAX: u64 = 64 * 1024;
pub(super) const BODY_BYTES_MAX: u64 = 16 * 1024 * 1024;
/// The most headers in a response.
const HEADERS_MAX: usize = 256;
/// The most JSON values in a body. Parsed, each takes up to 700 bytes, however short its text is.
pub(super) const VALUES_MAX: usize = 250_000;
/// The kind of error for a body that exceeds a limit.
pub(super) const TOO_LARGE: ErrorKind = ErrorKind::FileTooLarge;

/// A response.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Answer {
    pub(super) status: u16,
    headers: Vec<(String, String)>,
    pub(super) body: Vec<u8>,
    /// About how many JSON values the body has.
    pub(super) values: usize,
    /// Whether the connection can carry another request.
    pub(super) keeps_open: bool,
}

impl Answer {
    /// Reads one answer.
    ///
    /// # Errors
    /// The error of the connection, `InvalidData` if the response is not HTTP, or [`TOO_LARGE`].
    pub(super) fn read(stream: &mut impl BufRead) -> io::Result<Self> {
        let mut answer = Self::read_head(stream)?;
        // A 1xx response is informational, and the final one follows.
        while answer.status / 100 == 1 {
            answer = Self::read_head(stream)?;
        }
        let coded = answer.header("Transfer-Encoding").is_some_and(|coding| !coding.eq_ignore_ascii_case("identity"));
        let length = answer.header("Content-Length").map(|length| length.parse::<u64>().map_err(|_| nonsense()));
        if matches!(answer.status, 204 | 304) {
        } else if coded {
            answer.body = read_chunks(stream)?;
        } else if let Some(length) = length.transpose()? {
            answer.body = read_exactly(stream, length)?;
        } else {
            answer.keeps_open = false;
            stream.by_ref().take(BODY_BYTES_MAX + 1).read_to_end(&mut answer.body).or_else(|error| {
                // Many BMCs close the connection without a TLS `close_notify`.
                if error.kind() == ErrorKind::UnexpectedEof { Ok(0) } else { Err(error) }
            })?;
            if answer.body.len() as u64 > BODY_BYTES_MAX {
                return Err(TOO_LARGE.into());
            }
        }
        answer.values = count_values(&answer.body);
        if answer.values > VALUES_MAX { Err(TOO_LARGE.into()) } else { Ok(answer) }
    }

    fn read_head(stream: &mut impl BufRead) -> io::Result<Self> {
        let head = read_until_empty_line(stream)?;
        let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
        let mut response = httparse::Response::new(&mut headers);
        // Some BMCs put a space before the colon of a header.
        let parsed = ParserConfig::default()
            .allow_spaces_after_header_name_in_responses(true)
            .parse_response(&mut response, &head);
        let (Ok(Status::Complete(_)), Some(status @ 100..600)) = (parsed, response.code) else {
            return Err(nonsense());
        };

        let headers =
            response.headers.iter().map(|it| (it.name.to_owned(), String::from_utf8_lossy(it.value).into_owned()));
        let mut answer = Self { status, headers: headers.collect(), ..Self::default() };
        answer.keeps_open = response.version == Some(1)
            && !answer.header("Connection").is_some_and(|word| word.eq_ignore_ascii_case("close"));
        Ok(answer)
    }

    /// Returns a header, whatever the case of its name.
    pub(super) fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(known, _)| known.eq_ignore_ascii_case(name)).map(|(_, value)| value.as_str())
    }
}

/// Returns the error for a body that exceeds a limit.
pub(super) fn too_large() -> CommandError {
    let limits = format!("{} MiB and {VALUES_MAX} JSON values", BODY_BYTES_MAX >> 20);
    CommandError::Refused(format!("the BMC's response is too large: the limit is {limits}"))
}

/// Counts the values of a JSON text without parsing it: each but the first follows a comma or an opening bracket.
fn count_values(body: &[u8]) -> usize {
    let (mut count, mut is_in_string) = (1, false);
    let mut bytes = body.iter();
    while let Some(byte) = bytes.next() {
        match byte {
            b'"' => is_in_string = !is_in_string,
            b'\\' => drop(bytes.next()),
            b',' | b'[' | b'{' if !is_in_string => count += 1,
            _ => {}
        }
    }
    count
}

fn nonsense() -> io::Error {
    io::Error::new(ErrorKind::InvalidData, "the response is not valid HTTP, or is too long")
}

/// Reads the lines of a header or a trailer, including the empty one at its end.
fn read_until_empty_line(stream: &mut impl BufRead) -> io::Result<Vec<u8>> {
    let mut limited = stream.by_ref().take(HEAD_BYTES_MAX);
    let mut lines = Vec::new();
    loop {
        let line = read_line(&mut limited)?;
        lines.extend(&line);
        if line.trim_ascii().is_empty() {
            return Ok(lines);
        }
    }
}

/// Reads a line with its end. The end of the stream within a line is an error.
fn read_line(stream: &mut impl BufRead) -> io::Result<Vec<u8>> {
    let mut line = Vec::new();
    stream.by_ref().take(HEAD_BYTES_MAX).read_until(b'\n', &mut line)?;
    match line.last() {
        Some(b'\n') => Ok(line),
        Some(_) => Err(nonsense()),
        None => Err(ErrorKind::UnexpectedEof.into()),
    }
}

fn read_exactly(stream: &mut impl BufRead, length: u64) -> io::Result<Vec<u8>> {
    if length > BODY_BYTES_MAX {
        return Err(TOO_LARGE.into());
    }
    // Allocate as the data arrives, because the declared length cannot be trusted.
    let mut body = Vec::new();
    stream.by_ref().take(length).read_to_end(&mut body)?;
    if (body.len() as u64) < length { Err(ErrorKind::UnexpectedEof.into()) } else { Ok(body) }
}

fn read_chunks(stream: &mut impl BufRead) -> io::Result<Vec<u8>> {
    let mut body = Vec::new();
    loop {
        // The parser insists on a carriage return, which not every BMC sends.
        let line = [read_line(stream)?.trim_ascii(), b"\r\n"].concat();
        let Ok(Status::Complete((_, size))) = httparse::parse_chunk_size(&line) else { return Err(nonsense()) };
        if size.saturating_add(body.len() as u64) > BODY_BYTES_MAX {
            return Err(TOO_LARGE.into());
        }
        if size == 0 {
            break;
        }
        body.extend(read_exactly(stream, size)?);
        if !read_line(stream)?.trim_ascii().is_empty() {
            return Err(nonsense());
        }
    }
    // Headers may follow the last chunk.
    read_until_empty_line(stream)?;
    Ok(body)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &[u8]) -> io::Result<Answer> {
        Answer::read(&mut &text[..])
    }

    #[test]
    fn bodies_have_a_length_or_chunks_or_end_with_the_connection() {
        for (text, keeps_open) in [
            ("HTTP/1.1 200 OK\r\ncontent-length: 5\r\n\r\nhello", true),
            ("HTTP/1.1 200 \r\nServer: Zoë\r\nContent-Length : 5 \r\n\r\nhello", true),
            ("HTTP/1.1 200 OK\nTransfer-Encoding: chunked\n\n5 \nhello\n0\n\n", true),
            ("HTTP/1.1 200\nContent-Length:5\n\nhello, and more", true),
            ("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2;x=y\r\nhe\r\n3\r\nllo\r\n0\r\nX: y\r\n\r\n", true),
            (
                "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 200 OK\r\nContent-Length: 5\r\nConnection: Close\r\n\r\nhello",
                false,
            ),
            ("HTTP/1.0 200 OK\r\n\r\nhello", false),
        ] {
            let answer = read(text.as_bytes()).expect(text);
            assert_eq!(
                (answer.status, &answer.body[..], answer.keeps_open),
                (200, &b"hello"[..], keeps_open),
                "{text}"
            );
        }
        assert_eq!(read(b"HTTP/1.1 204 No Content\r\n\r\n").expect("no body").body, b"");
    }

    #[test]
    fn malformed_and_oversized_responses_are_errors() {
        let long_line = [b"HTTP/1.1 200 OK\r\nX: ".to_vec(), vec![b'x'; 100_000], b"\r\n\r\n".to_vec()].concat();
        let endless = [b"HTTP/1.1 200 OK\r\n\r\n".to_vec(), vec![b'x'; 17_000_000]].concat();
        for bad in [
            &b""[..],
            b"\r\n",
            b"SSH-2.0-x\r\n",
            b"HTTP/1.1 999 OK\r\n\r\n",
            b"HTTP/1.1 200 OK\r\nno header\r\n\r\n",
            b"HTTP/1.1 200 OK\r\nContent-Length: -1\r\n\r\n",
            b"HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhell",
            b"HTTP/1.1 200 OK\r\nContent-Length: 99999999999\r\n\r\nhello",
            b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nffffffffffffffff\r\nhello",
            b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nhello\r\n0\r\n\r\n",
            &long_line,
            &endless,
        ] {
            assert!(read(bad).is_err(), "{}", String::from_utf8_lossy(&bad[..bad.len().min(80)]));
        }
    }
}
