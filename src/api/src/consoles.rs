//! The JSON formats for node consoles: input, live output and recorded logs.

use collective_types::name::{MemberName, NodeName};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::responses::schema;

/// The action that connects a manager with the console of a node.
pub const CONSOLE_ACTION: &str = "console";
/// The start of the error message when a limit on open consoles is reached.
pub const TOO_MANY_CONSOLES: &str = "too many open consoles";

/// A console client's input and its position in the output.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ConsoleAsk {
    /// The node.
    pub node: NodeName,
    /// A number that the client has chosen for itself.
    pub viewer: u64,
    /// The name that others see while this client may type.
    #[serde(default)]
    pub name: String,
    /// The session from an earlier answer.
    #[serde(default)]
    pub session: Option<u64>,
    /// Where the text of that answer ended. Without a session, the last lines are returned.
    #[serde(default)]
    pub at: u64,
    /// What was typed. It is ignored unless this client may type.
    #[serde(default)]
    pub typed: String,
    /// Whether to take write access from another client. Otherwise this client gets it only if it is free.
    #[serde(default)]
    pub take: bool,
    /// Whether it only watches.
    #[serde(default)]
    pub watch: bool,
    /// How long to wait for new text, in milliseconds.
    #[serde(default)]
    pub wait_ms: u64,
}

schema!(named ConsoleSchema, "collective.console/1");

/// What a console has printed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ConsoleText {
    /// `collective.console/1`.
    pub schema: ConsoleSchema,
    /// The ID of the manager's console session. Offsets restart in each session.
    pub session: u64,
    /// How many bytes were printed in this session up to the end of the text.
    pub at: u64,
    /// The output, including terminal control sequences.
    pub text: String,
    /// Who may type; none if nobody does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub writer: Option<String>,
    /// Whether that is the client itself.
    #[serde(default)]
    pub may_type: bool,
}

schema!(named ConsoleLogSchema, "collective.console-log/1");

/// What a member has recorded of a console.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ConsoleLog {
    /// `collective.console-log/1`.
    pub schema: ConsoleLogSchema,
    /// The lines, the oldest first.
    pub lines: Vec<ConsoleLine>,
    /// The members that did not respond. Records that only they store are missing.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub silent: Vec<MemberName>,
}

/// One line that a machine has printed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub struct ConsoleLine {
    /// When it ended, in RFC 3339.
    pub at: String,
    /// The member that managed the node; the one that answers if omitted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub member: Option<MemberName>,
    /// The line, without terminal control sequences.
    pub text: String,
}

/// Returns the length of the prefix that has no incomplete UTF-8 character. Invalid bytes count as complete.
pub fn whole_characters(bytes: &[u8]) -> usize {
    let mut rest = bytes;
    while let Err(error) = std::str::from_utf8(rest) {
        match error.error_len() {
            Some(length) => rest = &rest[error.valid_up_to() + length..],
            None => return bytes.len() - rest.len() + error.valid_up_to(),
        }
    }
    bytes.len()
}

#[cfg(test)]
mod tests {
    use super::whole_characters;

    #[test]
    fn a_multibyte_character_is_never_split() {
        for (bytes, whole) in [(&b"ab"[..], 2), (b"a\xc3", 1), (b"\xff\xff", 2), (b"\xffa\xe2\x82", 2), (b"", 0)] {
            assert_eq!(whole_characters(bytes), whole, "{bytes:?}");
        }
    }
}
