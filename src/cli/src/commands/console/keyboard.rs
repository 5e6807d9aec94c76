//! Keyboard input for `console`: puts the terminal in raw mode, and forwards every key to the node except the escape
//! sequences that begin with Ctrl-E c.

use collective_api::whole_characters;
use rustix::termios::{self, InputModes, LocalModes, OptionalActions, Termios};

/// The meaning of a key sequence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Key {
    /// Input for the node.
    Text(String),
    /// Ctrl-E c .
    Leave,
    /// Ctrl-E c t
    Take,
    /// Ctrl-E c ?
    Help,
}

/// The prefix of all escape sequences, as in Confluent and `conserver`.
const ESCAPE: &[u8] = b"\x05c";

/// A parser for key sequences.
#[derive(Debug, Default)]
pub(super) struct Keys {
    /// The bytes of an incomplete key sequence or character.
    pending: Vec<u8>,
}

impl Keys {
    /// Parses terminal input into keys.
    pub(super) fn read(&mut self, bytes: &[u8]) -> Vec<Key> {
        self.pending.extend_from_slice(bytes);
        let mut found = Vec::new();
        let mut text = Vec::new();
        let mut rest = std::mem::take(&mut self.pending);
        while !rest.is_empty() {
            let meant = match rest.strip_prefix(ESCAPE).and_then(|rest| rest.first()) {
                Some(b'.') => Some(Key::Leave),
                Some(b't') => Some(Key::Take),
                Some(b'?') => Some(Key::Help),
                _ if ESCAPE.starts_with(&rest) => break,
                _ => None,
            };
            if let Some(key) = meant {
                found.extend(text_of(&mut text));
                found.push(key);
                rest.drain(..=ESCAPE.len());
            } else {
                text.push(rest.remove(0));
            }
        }
        let unfinished = text.split_off(whole_characters(&text));
        found.extend(text_of(&mut text));
        self.pending = [unfinished, rest].concat();
        found
    }
}

fn text_of(bytes: &mut Vec<u8>) -> Option<Key> {
    let bytes = std::mem::take(bytes);
    (!bytes.is_empty()).then(|| Key::Text(String::from_utf8_lossy(&bytes).into_owned()))
}

/// Keeps the terminal in raw mode, which also passes on Ctrl-C, until this value is dropped.
pub(super) struct RawTerminal(Termios);

impl RawTerminal {
    /// Enables raw mode; returns none if standard input is not a terminal.
    pub(super) fn enter() -> Option<Self> {
        let before = termios::tcgetattr(rustix::stdio::stdin()).ok()?;
        let mut raw = before.clone();
        raw.local_modes &= !(LocalModes::ECHO | LocalModes::ICANON | LocalModes::ISIG | LocalModes::IEXTEN);
        raw.input_modes &= !(InputModes::IXON | InputModes::ICRNL | InputModes::INLCR | InputModes::IGNCR);
        termios::tcsetattr(rustix::stdio::stdin(), OptionalActions::Now, &raw).ok()?;
        Some(Self(before))
    }
}

impl Drop for RawTerminal {
    fn drop(&mut self) {
        let _ = termios::tcsetattr(rustix::stdio::stdin(), OptionalActions::Now, &self.0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_key_goes_to_the_machine_except_those_after_ctrl_e_c() {
        let text = |text: &str| Key::Text(text.to_owned());
        let mut keys = Keys::default();
        for (typed, meant) in [
            (&b"ls\r"[..], vec![text("ls\r")]),
            (b"\x05", vec![]),
            (b"x", vec![text("\x05x")]),
            (b"\x05c", vec![]),
            (b"at", vec![text("\x05cat")]),
            (b"a\x05ctb\x05c?", vec![text("a"), Key::Take, text("b"), Key::Help]),
            (b"\xc3", vec![]),
            (b"\xa9", vec![text("é")]),
            (b"\x05c.", vec![Key::Leave]),
        ] {
            assert_eq!(keys.read(typed), meant, "{typed:?}");
        }
    }
}
