//! Decodes the files that users supply. Nothing is guessed or repaired, because a wrong letter can change a password.

use std::borrow::Cow;

use encoding_rs::{Encoding, UTF_8};

/// A file that is not text in the expected encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {}", self.cause())]
pub struct NotText {
    /// The line of the first invalid byte, from 1.
    pub line: usize,
    /// The encoding that a byte-order mark or the user has named, or else UTF-8.
    pub expected: &'static Encoding,
}

impl NotText {
    /// Returns the cause and the remedy, without the line.
    pub fn cause(&self) -> String {
        format!("not {}; save it as UTF-8", self.expected.name())
    }
}

/// Decodes UTF-8, or UTF-16 that begins with its byte-order mark. The mark is not part of the result.
///
/// # Errors
/// [`NotText`] for any other encoding, and for binary data.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, NotText> {
    decode_as(bytes, UTF_8)
}

/// Decodes a file in this encoding, unless a byte-order mark names another.
///
/// # Errors
/// [`NotText`] if the bytes are invalid in that encoding, or contain NUL.
pub fn decode_as<'a>(bytes: &'a [u8], expected: &'static Encoding) -> Result<Cow<'a, str>, NotText> {
    let (text, expected, is_malformed) = expected.decode(bytes);

    // Binary data and UTF-16 without its mark can be valid UTF-8, but they contain NUL.
    let invalid = if is_malformed { text.find(['\0', char::REPLACEMENT_CHARACTER]) } else { text.find('\0') };
    match invalid {
        Some(at) => Err(NotText { line: 1 + with_line_feeds(text[..at].into()).matches('\n').count(), expected }),
        None => Ok(text),
    }
}

/// Replaces the line ends of Windows and of the classic Mac OS by line feeds.
pub fn with_line_feeds(text: Cow<'_, str>) -> Cow<'_, str> {
    if text.contains('\r') { Cow::Owned(text.replace("\r\n", "\n").replace('\r', "\n")) } else { text }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16(text: &str, order: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(order).collect()
    }

    #[test]
    fn unicode_is_decoded_without_any_change() {
        let text = "\"Łódź,\u{a0}\x1b[1m\u{fffd}\"\r\n```\n";
        let marked = format!("\u{feff}{text}");
        for bytes in
            [text.into(), marked.clone().into(), utf16(&marked, u16::to_le_bytes), utf16(&marked, u16::to_be_bytes)]
        {
            assert_eq!(decode(&bytes).as_deref(), Ok(text));
        }
    }

    #[test]
    fn anything_else_is_refused_with_its_line() {
        let cut_short = [utf16("\u{feff}a\nb", u16::to_le_bytes), vec![b'c']].concat();
        for (bytes, line) in [
            (&b"room\r\n\xa3\xf3d\x9f\r\n"[..], 2),
            (b"a\rb\rZo\x91", 3),
            (b"Zo\xc3\xab\nZo\xeb", 2),
            (b"a\n\x7fELF\0", 2),
            (&utf16("node\nn1", u16::to_le_bytes), 1),
        ] {
            let error = decode(bytes).expect_err("no UTF-8");
            assert_eq!(error.to_string(), format!("line {line}: not UTF-8; save it as UTF-8"));
        }
        assert_eq!(
            decode(&cut_short).expect_err("half a letter").to_string(),
            "line 2: not UTF-16LE; save it as UTF-8"
        );
    }

    #[test]
    fn a_named_encoding_applies_unless_the_file_has_a_mark() {
        assert_eq!(decode_as(b"\xa3\xf3d\x9f", encoding_rs::WINDOWS_1250).as_deref(), Ok("Łódź"));
        assert_eq!(decode_as("\u{feff}Łódź".as_bytes(), encoding_rs::WINDOWS_1250).as_deref(), Ok("Łódź"));
        assert_eq!(decode_as(b"\n\x81", encoding_rs::SHIFT_JIS).map_err(|error| error.line), Err(2));
    }
}
