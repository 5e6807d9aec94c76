//! Reads the input of commands: files, and lines on stdin.

use std::borrow::Cow;
use std::fs::File;
use std::io::{self, Read};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::FileTypeExt;
use std::path::Path;
use std::sync::mpsc;
use std::time::{Duration, Instant};

use collective_api::ErrorCode;
use collective_types::invite_token::{InviteToken, TokenError};
use collective_types::text::{decode, with_line_feeds};
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use super::context::{Context, Failure, refuse};

/// How long to wait for a writer of a named pipe.
const WRITER_TIMEOUT: Duration = Duration::from_secs(10);

/// The maximum size of a shared action or hook in bytes.
const DEFINITION_BYTES_MAX: u64 = 64 << 10;

/// A reader that fails at a deadline, also while the writer of its pipe sends nothing.
struct TimedReader<'a> {
    reader: &'a mut dyn Read,
    source: BorrowedFd<'a>,
    deadline: Option<Instant>,
}

impl Read for TimedReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if let Some(deadline) = self.deadline {
            let left = deadline.saturating_duration_since(Instant::now());
            let timeout = Timespec::try_from(left).map_err(io::Error::other)?;
            if left.is_zero() || poll(&mut [PollFd::new(&self.source, PollFlags::IN)], Some(&timeout))? == 0 {
                return Err(io::Error::new(io::ErrorKind::TimedOut, "its end did not arrive within --timeout"));
            }
        }
        self.reader.read(buffer)
    }
}

/// Returns the text of a file, with line feeds as its line ends.
fn decode_file(path: &Path, bytes: &[u8]) -> Result<String, Failure> {
    match decode(bytes) {
        Ok(text) => Ok(with_line_feeds(text).into_owned()),
        Err(error) => Err(refuse(ErrorCode::BadData, format!("{}, {error}", path.display()), "")),
    }
}

impl Context<'_, '_> {
    /// Reads a line of at most 64 KiB from stdin. The lines of a token that a mail program wrapped are joined.
    pub(super) fn read_line(&mut self) -> Result<String, Failure> {
        let mut line = self.read_bytes_of_line()?;
        while matches!(InviteToken::parse(&line), Err(TokenError::Truncated)) {
            let more = self.read_bytes_of_line()?;
            if more.trim().is_empty() {
                break;
            }
            line = format!("{}{}", line.trim(), more.trim());
        }
        Ok(line)
    }

    fn read_bytes_of_line(&mut self) -> Result<String, Failure> {
        let failed = |error| refuse(ErrorCode::Failure, format!("cannot read stdin: {error}"), "");
        let mut line = Vec::new();
        let mut byte = [0];
        // Read byte by byte, because the data after the line must stay in the stream.
        while line.len() < 64 << 10 && self.io.stdin.read(&mut byte).map_err(failed)? == 1 && byte != *b"\n" {
            line.push(byte[0]);
        }
        // A carriage return may be part of a password.
        decode(&line)
            .map(Cow::into_owned)
            .map_err(|error| refuse(ErrorCode::BadData, format!("stdin is {}", error.cause()), ""))
    }

    /// Reads a whole text of at most `limit` bytes; `-` is stdin. Whatever editor saved it, lines end with a line feed.
    /// The lines of a wrapped token are joined.
    pub(super) fn read_file(&mut self, path: &Path, limit: u64) -> Result<String, Failure> {
        let text = decode_file(path, &self.read_bytes(path, limit)?)?;
        // Mail programs wrap a token, and begin each quoted line with a `>`.
        let joined: String = text.split_whitespace().filter(|word| *word != ">").collect();
        Ok(if joined.len() < 1024 && InviteToken::parse(&joined).is_ok() { joined } else { text })
    }

    /// Reads the text of an action or a hook that is to be shared.
    pub(super) fn read_definition(&mut self, path: &Path) -> Result<String, Failure> {
        if !path.exists() {
            let hint = "give the path of a file, such as one in /usr/share/doc/collective/examples";
            return Err(refuse(ErrorCode::BadData, format!("cannot read {}: no such file", path.display()), hint));
        }
        decode_file(path, &self.read_bytes(path, DEFINITION_BYTES_MAX)?)
    }

    /// Reads a whole file of at most `limit` bytes; `-` is stdin.
    pub(super) fn read_bytes(&mut self, path: &Path, limit: u64) -> Result<Vec<u8>, Failure> {
        let shown = path.display();
        let deadline = self.timeout.map(|timeout| Instant::now() + timeout);
        let failed = |error: io::Error| {
            let code = if error.kind() == io::ErrorKind::TimedOut { ErrorCode::TimedOut } else { ErrorCode::BadData };
            refuse(code, format!("cannot read {shown}: {error}"), "")
        };
        let too_large = || {
            if limit < 1 << 20 {
                return refuse(ErrorCode::BadData, format!("{shown} is larger than {} KiB", limit >> 10), "");
            }
            let message = format!("{shown} is larger than {} MiB", limit >> 20);
            refuse(ErrorCode::BadData, message, "split the file and import each part separately")
        };
        let mut bytes = Vec::new();
        if path == Path::new("-") {
            let source = TimedReader { reader: &mut *self.io.stdin, source: rustix::stdio::stdin(), deadline };
            source.take(limit + 1).read_to_end(&mut bytes).map_err(failed)?;
        } else {
            let found = std::fs::metadata(path).map_err(failed)?;
            if found.is_dir() {
                return Err(refuse(ErrorCode::BadData, format!("{shown} is a directory"), "specify a file instead"));
            }
            if found.is_file() && found.len() > limit {
                return Err(too_large());
            }
            let file =
                if found.file_type().is_fifo() { self.open_pipe(path)? } else { File::open(path).map_err(failed)? };
            let source = TimedReader { reader: &mut &file, source: file.as_fd(), deadline };
            source.take(limit + 1).read_to_end(&mut bytes).map_err(failed)?;
        }
        if bytes.len() as u64 > limit { Err(too_large()) } else { Ok(bytes) }
    }

    /// Opens a named pipe, which blocks until it has a writer.
    fn open_pipe(&self, path: &Path) -> Result<File, Failure> {
        let limit = self.timeout.unwrap_or(WRITER_TIMEOUT);
        let (send, opened) = mpsc::channel();
        let owned = path.to_owned();
        // If there is never a writer, the thread ends with the process.
        std::thread::spawn(move || send.send(File::open(owned)));
        let shown = path.display();
        match opened.recv_timeout(limit) {
            Ok(file) => file.map_err(|error| refuse(ErrorCode::BadData, format!("cannot read {shown}: {error}"), "")),
            Err(_) => {
                let message = format!("{shown} is a named pipe with no writer");
                Err(refuse(
                    ErrorCode::TimedOut,
                    message,
                    "start the program that writes to it first, or specify a regular file",
                ))
            }
        }
    }
}
