//! Line-oriented text output that escapes control characters, so that a value stays on one line and cannot control the
//! terminal.
//!
//! Authors of values, notes and action output must not be able to forge another node's line or repaint the screen. So
//! every line passes through [`shown`]. JSON output has its own escapes for such characters, and is exact.

use std::borrow::Cow;
use std::fmt::Display;
use std::io::{self, Write};

/// Escapes all characters that would end a line or control a terminal, such as `\n` and `\u{1b}`.
///
/// Tabs are kept, because they do no harm and the tables of other programs contain them.
pub(super) fn shown(text: &str) -> Cow<'_, str> {
    if !text.contains(is_hidden) {
        return Cow::Borrowed(text);
    }
    let mut shown = String::with_capacity(text.len() + 8);
    for c in text.chars() {
        if is_hidden(c) { shown.extend(c.escape_default()) } else { shown.push(c) }
    }
    Cow::Owned(shown)
}

/// Matches control characters, line separators, and marks that change the direction of the text.
fn is_hidden(c: char) -> bool {
    let turns = matches!(c, '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    c != '\t' && (c.is_control() || turns)
}

/// A text that is built line by line.
#[derive(Default)]
pub(super) struct Text(String);

impl Text {
    /// Returns a text with one line for each item.
    pub(super) fn of_lines(lines: impl IntoIterator<Item = impl Display>) -> String {
        let mut text = Self::default();
        lines.into_iter().for_each(|line| text.line(line));
        text.finish()
    }

    /// Adds one line, and escapes its content.
    pub(super) fn line(&mut self, line: impl Display) {
        self.0.push_str(&shown(&line.to_string()));
        self.0.push('\n');
    }

    /// Adds lines that were already escaped.
    pub(super) fn lines(&mut self, lines: &str) {
        self.0.push_str(lines);
    }

    /// Returns the text.
    pub(super) fn finish(self) -> String {
        self.0
    }
}

/// A stream for notes and errors, which may quote any text. Line ends are kept, and other control characters are
/// escaped.
pub(super) struct EscapingWriter<'a>(pub(super) &'a mut dyn Write);

impl Write for EscapingWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(bytes);
        for (place, line) in text.split('\n').enumerate() {
            if place > 0 {
                self.0.write_all(b"\n")?;
            }
            self.0.write_all(shown(line).as_bytes())?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_breaks_and_control_characters_are_escaped() {
        for (text, expected) in [
            ("two words, \u{fc}mlaut \\n", "two words, \u{fc}mlaut \\n"),
            ("a\tb", "a\tb"),
            ("a\nn2: x", "a\\nn2: x"),
            ("\u{1b}[2Jgone\r", "\\u{1b}[2Jgone\\r"),
            ("\u{9b}31m\u{7f}", "\\u{9b}31m\\u{7f}"),
            ("\u{202e}txt", "\\u{202e}txt"),
        ] {
            assert_eq!(shown(text), expected);
        }
    }

    #[test]
    fn an_error_keeps_its_line_breaks_but_no_control_characters() {
        let mut bytes = Vec::new();
        write!(EscapingWriter(&mut bytes), "no such node\n  n\u{1b}[1m\n").expect("memory");
        assert_eq!(String::from_utf8(bytes).expect("text"), "no such node\n  n\\u{1b}[1m\n");
    }
}
