//! The arguments that several requests share, and shorthands for frequent requests.

use collective_types::name::GroupName;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{Request, call};

impl Request {
    /// Creates a [`Request::Run`] without options.
    pub fn run(nodes: impl Into<String>, action: impl Into<String>, arguments: Vec<String>) -> Self {
        let (nodes, action) = (nodes.into(), action.into());
        call::Run { nodes, action, arguments, number: None, anyway: false, part_of: None }.into()
    }
}

/// The owner of attributes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Target {
    /// The nodes of a noderange.
    Nodes(String),
    /// One group.
    Group(GroupName),
}

impl Target {
    /// Returns the noderange; none for a group.
    pub fn noderange(&self) -> Option<&str> {
        match self {
            Self::Nodes(nodes) => Some(nodes),
            Self::Group(_) => None,
        }
    }
}

/// How many copies of a write must be stored for the request to succeed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Wait {
    /// Durable on this member.
    Local,
    /// Durable on a majority of the voters.
    #[default]
    Majority,
    /// Durable on every member that is alive.
    All,
}
