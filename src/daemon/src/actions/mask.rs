//! Masks the secrets that an invocation was given wherever its output repeats them, verbatim or in a common encoding.

use std::collections::BTreeSet;
use std::time::Duration;

use collective_nodes::secrets::HIDDEN;
use data_encoding::BASE64_NOPAD;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::time::timeout;

/// All characters but the unreserved ones of RFC 3986.
const RESERVED_IN_URLS: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// A shorter text is masked only as a whole word. Otherwise the user name `admin` would garble `administrator`.
const ANYWHERE_FROM_BYTES: usize = 6;
/// How long a console must be silent before its last bytes are shown.
const CONSOLE_PAUSE: Duration = Duration::from_millis(50);

/// Finds the secrets of one invocation in its output.
#[derive(Clone, Debug)]
pub(crate) struct Mask {
    /// The texts to mask. None is empty or contains a line break.
    patterns: Vec<Vec<u8>>,
}

impl Mask {
    pub(crate) fn new(secrets: &[String]) -> Self {
        let mut patterns = BTreeSet::new();
        for secret in secrets {
            patterns.extend(spellings(secret));
            patterns.extend(in_base64(secret));
        }
        Self { patterns: patterns.into_iter().filter(|text| !text.is_empty()).map(String::into_bytes).collect() }
    }

    /// Returns how many bytes must follow a position to decide whether a secret starts there.
    pub(super) fn lookahead(&self) -> usize {
        self.patterns.iter().map(Vec::len).max().unwrap_or(0)
    }

    /// Masks the bytes of `text` from `start` to `end`; those around them are context. Returns the result and the
    /// position up to which it covers the text, which is behind `end` if a secret crosses that.
    pub(super) fn apply(&self, text: &[u8], start: usize, end: usize) -> (Vec<u8>, usize) {
        if self.patterns.is_empty() {
            return (text[start..end].to_vec(), end);
        }
        let mut masked = Vec::with_capacity(end - start);
        // Secrets may overlap, also with one that began before `start`.
        let mut covered = start;
        for at in start.saturating_sub(self.lookahead())..end {
            if let Some(length) = self.secret_at(text, at) {
                if at >= covered {
                    masked.extend_from_slice(HIDDEN.as_bytes());
                }
                covered = covered.max(at + length);
            } else if at >= covered {
                masked.push(text[at]);
            }
        }
        (masked, covered.max(end))
    }

    /// Returns the length of the longest secret that starts at a position.
    fn secret_at(&self, text: &[u8], at: usize) -> Option<usize> {
        let is_in_word = |length: usize| {
            text[..at].last().is_some_and(u8::is_ascii_alphanumeric)
                || text.get(at + length).is_some_and(u8::is_ascii_alphanumeric)
        };
        let first = self.patterns.partition_point(|pattern| pattern[0] < text[at]);
        let candidates = self.patterns[first..].iter().take_while(|pattern| pattern[0] == text[at]);
        let lengths = candidates.filter(|pattern| text[at..].starts_with(pattern)).map(Vec::len);
        lengths.filter(|length| *length >= ANYWHERE_FROM_BYTES || !is_in_word(*length)).max()
    }
}

/// Returns each line of a secret as programs print it: verbatim, in JSON, in a URL and in the trace of a shell.
fn spellings(secret: &str) -> Vec<String> {
    let mut lines: Vec<_> = secret.lines().map(str::trim).collect();
    if lines.len() > 1 {
        // A line such as `}` reveals nothing.
        lines.retain(|line| line.contains(char::is_alphanumeric));
    }
    let mut found = Vec::new();
    for line in lines {
        let json = serde_json::Value::from(line).to_string();
        let url = utf8_percent_encode(line, RESERVED_IN_URLS).to_string();
        found.extend([line.to_owned(), json[1..json.len() - 1].to_owned(), line.replace('\'', r"'\''")]);
        found.extend([url.replace("%20", "+"), url]);
    }
    found
}

/// Returns the characters that a secret determines within a longer base64 text, such as an `Authorization: Basic`
/// header. They depend on its offset modulo 3.
fn in_base64(secret: &str) -> Vec<String> {
    if secret.len() < ANYWHERE_FROM_BYTES {
        return Vec::new();
    }
    let at_offset = |offset: usize| {
        let bytes = [&[0; 2][..offset], secret.as_bytes()].concat();
        BASE64_NOPAD.encode(&bytes)[(offset * 8).div_ceil(6)..bytes.len() * 8 / 6].to_owned()
    };
    (0..3).map(at_offset).collect()
}

/// Reads the output of a console, which has no lines, and masks it.
///
/// The last bytes always wait for more output or for a pause. If only the start of a secret waited, the delay of the
/// echo would let a typist guess the secret letter by letter.
pub(crate) struct MaskedReader<R> {
    reader: R,
    mask: Mask,
    /// The last bytes that were returned, as context, and those that wait.
    buffer: Vec<u8>,
    /// Where in the buffer the waiting bytes start.
    start: usize,
}

impl<R: AsyncRead + Unpin> MaskedReader<R> {
    pub(crate) const fn new(reader: R, mask: Mask) -> Self {
        Self { reader, mask, buffer: Vec::new(), start: 0 }
    }

    /// Returns the next output; none at the end of the stream.
    pub(crate) async fn next(&mut self) -> Option<Vec<u8>> {
        let lookahead = self.mask.lookahead();
        loop {
            let is_waiting = self.start < self.buffer.len();
            let mut more = (&mut self.reader).take(8 << 10);
            self.buffer.reserve(8 << 10);
            let read = more.read_buf(&mut self.buffer);
            let length = if is_waiting { timeout(CONSOLE_PAUSE, read).await.unwrap_or(Ok(0)) } else { read.await };
            let end = match length {
                Ok(1..) => self.buffer.len().saturating_sub(lookahead),
                _ if is_waiting => self.buffer.len(),
                _ => return None,
            };
            if end <= self.start {
                continue;
            }
            let (masked, covered) = self.mask.apply(&self.buffer, self.start, end);
            let obsolete = end.saturating_sub(lookahead + 1);
            self.buffer.drain(..obsolete);
            self.start = covered - obsolete;
            if !masked.is_empty() {
                return Some(masked);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt;

    use super::*;

    fn mask_of(secrets: &[&str]) -> Mask {
        Mask::new(&secrets.iter().map(|&secret| secret.to_owned()).collect::<Vec<_>>())
    }

    #[test]
    fn a_secret_is_masked_in_every_spelling() {
        let mask = mask_of(&["it's \"w\"/26", "admin", "admin-2026", "2026-winter", "{\n  key-line\n}", ""]);
        for (text, expected) in [
            ("-Pit's \"w\"/26.", "-P********."),
            (r#"{"password":"it's \"w\"/26"}"#, r#"{"password":"********"}"#),
            (r#"+ PW='it'\''s "w"/26'"#, "+ PW='********'"),
            ("https://admin:it%27s%20%22w%22%2F26@bmc/", "https://********:********@bmc/"),
            ("Basic YWRtaW46YWRtaW4tMjAyNg==", "Basic YWRtaW46********g=="),
            ("Basic cm9vdDphZG1pbi0yMDI2", "Basic cm9vdDp********"),
            ("an administrator, a sysadmin", "an administrator, a sysadmin"),
            ("admin-2026-winter!", "********!"),
            ("{ key-line }", "{ ******** }"),
        ] {
            assert_eq!(String::from_utf8_lossy(&mask.apply(text.as_bytes(), 0, text.len()).0), expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_console_is_masked_wherever_its_chunks_end() {
        let text = "a long banner of the sysadmin\r\nadmin Winter-2026-spring administrator Winter-20";
        for chunk in 1..=text.len() {
            let (mut ours, theirs) = tokio::io::duplex(chunk);
            let mut reader = MaskedReader::new(theirs, mask_of(&["Winter-2026", "2026-spring", "admin"]));
            let expected = "a long banner of the sysadmin\r\n******** ******** administrator Winter-20";
            let read = async {
                let mut shown = Vec::new();
                // The stream stays open, so the end arrives after the pause.
                while !shown.ends_with(b"Winter-20") {
                    shown.extend(reader.next().await.expect("more output"));
                }
                shown
            };
            let (written, shown) = tokio::join!(ours.write_all(text.as_bytes()), read);
            written.expect("a reader");
            assert_eq!(String::from_utf8_lossy(&shown), expected, "{chunk}");
            drop(ours);
            assert_eq!(reader.next().await, None);
        }
    }
}
