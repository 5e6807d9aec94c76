//! The result of an operation, independent of the transport.

use std::borrow::Cow;

use serde::Serialize;
use serde_json::json;

use crate::error::Error;

/// Long replies are sent in chunks of about this size, between which other clients are served.
pub(crate) const CHUNK_BYTES: usize = 64 << 10;

/// The text of one JSON object. It is borrowed if it is the same for many nodes.
pub(crate) type Message = Cow<'static, str>;

/// The result of an operation.
pub(crate) enum Reply {
    /// The children of a collection. The name of a collection ends with a slash.
    Children(Vec<String>),
    /// Messages that name no node.
    Messages(Vec<Message>),
    /// The messages of each node of a noderange, which are computed as the client reads them.
    ByNode(Box<dyn Iterator<Item = NodeReply> + Send>),
}

/// The result of an operation on one node.
pub(crate) struct NodeReply {
    pub(crate) node: String,
    pub(crate) outcome: Result<Vec<Message>, Error>,
}

impl NodeReply {
    /// Creates a reply with one message, `{KEY: {"value": VALUE}}`.
    pub(crate) fn value(node: impl Into<String>, key: &str, value: &str) -> Self {
        Self { node: node.into(), outcome: Ok(vec![message(&json!({ key: { "value": value } }))]) }
    }

    /// Returns the node's name as a JSON string, and its messages. An error is a message too.
    pub(crate) fn encode(self) -> (Message, Vec<Message>) {
        (message(&self.node), self.outcome.unwrap_or_else(|error| vec![message(&error.to_json())]))
    }
}

/// Encodes a message.
pub(crate) fn message(content: &impl Serialize) -> Message {
    // This cannot fail: a message is plain data with text keys.
    serde_json::to_string(content).unwrap_or_default().into()
}
