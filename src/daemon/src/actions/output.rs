//! Captures the output of an invocation, splits it into lines, masks secrets, and truncates it to a size limit.

use std::collections::VecDeque;
use std::io::BufRead as _;

use tokio::io::{AsyncRead, AsyncReadExt};

use super::{Mask, Stream};

/// The maximum length of a line in bytes. Of a longer line, the beginning is kept.
pub const LINE_BYTES_MAX: usize = 64 * 1024;
const CHUNK_BYTES: usize = 8 * 1024;

/// Passes lines to a callback. If there is too much output, the beginning and the end are kept, with a line between
/// them that says how much is missing.
pub(super) struct Output<F> {
    on_line: F,
    mask: Mask,
    /// How many more bytes are passed on directly. Later output is buffered in `tail`.
    head_left: usize,
    /// The last lines so far, once the beginning is full.
    tail: Captured,
    tail_max: usize,
    /// How many bytes were dropped between the beginning and `tail`.
    left_out: usize,
    /// Whether output was dropped.
    pub(super) truncated: bool,
}

impl<F: FnMut(Stream, &str)> Output<F> {
    pub(super) fn new(on_line: F, bytes_max: usize, mask: Mask) -> Self {
        Self {
            on_line,
            mask,
            head_left: bytes_max / 2,
            tail: Captured::default(),
            tail_max: bytes_max - bytes_max / 2,
            left_out: 0,
            truncated: false,
        }
    }

    fn line(&mut self, stream: Stream, line: &str) {
        // The newline counts too; otherwise the number of empty lines would be unlimited.
        let size = line.len() + 1;
        if size <= self.head_left {
            self.head_left -= size;
            (self.on_line)(stream, line);
            return;
        }
        self.head_left = 0;
        self.tail.push(stream, line);
        while self.tail.text.len() > self.tail_max
            && let Some((_, first)) = self.tail.pop()
        {
            self.left_out += first.len() + 1;
        }
    }

    /// Passes on the last lines.
    pub(super) fn finish(&mut self) {
        if self.left_out > 0 {
            self.truncated = true;
            (self.on_line)(Stream::Stdout, &left_out(self.left_out));
        }
        while let Some((stream, line)) = self.tail.pop() {
            (self.on_line)(stream, &line);
        }
    }
}

/// A queue of lines in one buffer. A string for each line would take many times the size of short lines.
#[derive(Debug, Default)]
pub(crate) struct Captured {
    /// The lines, each with its newline.
    text: VecDeque<u8>,
    streams: VecDeque<Stream>,
}

impl Captured {
    /// Appends a line, which has no newline.
    pub(crate) fn push(&mut self, stream: Stream, line: &str) {
        self.text.extend(line.as_bytes());
        self.text.push_back(b'\n');
        self.streams.push_back(stream);
    }

    fn pop(&mut self) -> Option<(Stream, String)> {
        let mut line = String::new();
        self.text.read_line(&mut line).ok()?;
        line.pop();
        Some((self.streams.pop_front()?, line))
    }

    /// Returns the lines, and the indices of those from standard error.
    pub(crate) fn into_lines(self) -> (Vec<String>, Vec<usize>) {
        let text = Vec::from(self.text);
        let mut lines = Vec::with_capacity(self.streams.len());
        lines.extend(String::from_utf8_lossy(&text).split_terminator('\n').map(str::to_owned));
        let stderr = self.streams.iter().enumerate().filter(|(_, stream)| **stream == Stream::Stderr);
        (lines, stderr.map(|(index, _)| index).collect())
    }
}

fn left_out(bytes: usize) -> String {
    format!("[... {bytes} bytes omitted ...]")
}

/// One of the two output streams, split into lines.
pub(super) struct Lines<R> {
    reader: Option<R>,
    stream: Stream,
    chunk: Box<[u8; CHUNK_BYTES]>,
    line: Vec<u8>,
    /// How many bytes of the current line are dropped, because it is too long.
    skipped: usize,
}

impl<R: AsyncRead + Unpin> Lines<R> {
    pub(super) fn new(reader: Option<R>, stream: Stream) -> Self {
        Self { reader, stream, chunk: Box::new([0; CHUNK_BYTES]), line: Vec::new(), skipped: 0 }
    }

    pub(super) fn is_closed(&self) -> bool {
        self.reader.is_none()
    }

    /// Waits for more output and returns its length, or 0 at the end of the stream. This method is cancel safe.
    pub(super) async fn read(&mut self) -> usize {
        match &mut self.reader {
            // A read error counts as the end of the stream.
            Some(reader) => reader.read(&mut self.chunk[..]).await.unwrap_or(0),
            None => std::future::pending().await,
        }
    }

    /// Processes the output whose length [`Lines::read`] returned.
    pub(super) fn take<F: FnMut(Stream, &str)>(&mut self, length: usize, output: &mut Output<F>) {
        if length == 0 {
            self.reader = None;
            self.finish(output);
            return;
        }
        let chunk = std::mem::replace(&mut self.chunk, Box::new([0; CHUNK_BYTES]));
        for piece in chunk[..length].split_inclusive(|byte| *byte == b'\n') {
            let (text, ends) = piece.strip_suffix(b"\n").map_or((piece, false), |text| (text, true));
            self.append(text, output);
            if ends {
                self.end_line(output);
            }
        }
        self.chunk = chunk;
    }

    /// Passes on a last line that has no newline.
    pub(super) fn finish<F: FnMut(Stream, &str)>(&mut self, output: &mut Output<F>) {
        if !self.line.is_empty() || self.skipped > 0 {
            self.end_line(output);
        }
    }

    fn append<F: FnMut(Stream, &str)>(&mut self, text: &[u8], output: &mut Output<F>) {
        // A secret that crosses the limit must be recognized, too.
        let room = LINE_BYTES_MAX + output.mask.lookahead() - self.line.len();
        self.line.extend_from_slice(&text[..text.len().min(room)]);
        self.skipped += text.len().saturating_sub(room);
    }

    fn end_line<F: FnMut(Stream, &str)>(&mut self, output: &mut Output<F>) {
        let text = self.line.strip_suffix(b"\r").unwrap_or(&self.line);
        let (mut masked, covered) = output.mask.apply(text, 0, text.len().min(LINE_BYTES_MAX));
        // The mask is longer than a short secret.
        self.skipped += text.len() - covered + masked.len().saturating_sub(LINE_BYTES_MAX);
        masked.truncate(LINE_BYTES_MAX);
        let mut line = String::from_utf8_lossy(&masked).into_owned();
        if self.skipped > 0 {
            output.truncated = true;
            line.push(' ');
            line.push_str(&left_out(self.skipped));
        }
        output.line(self.stream, &line);
        self.line.clear();
        self.skipped = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECRET: &str = "Winter-2026";

    fn lines_of(input: &[u8], bytes_max: usize) -> (Vec<String>, bool) {
        let mut got = Vec::new();
        let mut output =
            Output::new(|_, line: &str| got.push(line.to_owned()), bytes_max, Mask::new(&[SECRET.to_owned()]));
        let mut lines = Lines::new(Some(input), Stream::Stdout);
        let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
        runtime.block_on(async {
            while !lines.is_closed() {
                let length = lines.read().await;
                lines.take(length, &mut output);
            }
        });
        output.finish();
        let truncated = output.truncated;
        (got, truncated)
    }

    #[test]
    fn output_comes_line_by_line_and_the_last_line_needs_no_end() {
        let (lines, truncated) = lines_of(b"one\r\n\ntwo\nthree \xff", 1_000);
        assert_eq!(
            (lines, truncated),
            (vec!["one".into(), String::new(), "two".into(), "three \u{fffd}".into()], false)
        );
    }

    #[test]
    fn a_line_that_is_too_long_is_cut_and_the_next_one_is_whole() {
        let input = [&b"x".repeat(LINE_BYTES_MAX + 70_000), &b"\nnext\n"[..]].concat();
        let (lines, truncated) = lines_of(&input, 1 << 20);
        assert_eq!((lines[1].as_str(), lines.len()), ("next", 2));
        assert!(lines[0].ends_with("x [... 70000 bytes omitted ...]") && lines[0].len() < LINE_BYTES_MAX + 50);
        assert!(truncated);
        let (lines, truncated) = lines_of(&b"x".repeat(LINE_BYTES_MAX), 1 << 20);
        assert_eq!((lines[0].len(), lines.len(), truncated), (LINE_BYTES_MAX, 1, false));
    }

    #[test]
    fn the_output_limit_also_counts_empty_lines() {
        let (lines, truncated) = lines_of(&b"12345678\n".repeat(100), 20);
        let expected = ["12345678", "[... 882 bytes omitted ...]", "12345678"].map(str::to_owned).to_vec();
        assert_eq!((lines, truncated), (expected, true), "the beginning, the end, and how much is missing");
        assert!(lines_of(&b"\n".repeat(10_000), 20).0.len() <= 21);
    }

    #[test]
    fn a_secret_is_masked_across_chunks_and_at_the_end_of_a_line_that_is_cut() {
        for boundary in [CHUNK_BYTES, LINE_BYTES_MAX] {
            for before in 0..=SECRET.len() {
                let input = format!("{}{SECRET}{}", "x".repeat(boundary - before), "y".repeat(100));
                let (lines, _) = lines_of(input.as_bytes(), 1 << 20);
                assert!(!lines[0].contains(['W', '-']), "{boundary} {before}");
            }
        }
    }
}
