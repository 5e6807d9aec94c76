//! The answers about what nodes boot, and about the versions of OS profiles and overlays.

use std::fmt;

use super::{entry_with, joined, list_in, optional_in, text_of, value_in};
use crate::call::unexpected_response;
pub use crate::revision::{Revision, VersionState, VersionStatus};
use crate::{Attributes, EntityAttributes, NodeName, Refusal, Response};

/// The revisions of nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Revisions {
    /// The nodes that have a diskless profile, or that run an image.
    pub nodes: Vec<NodeRevisions>,
    /// Whether they were read without quorum.
    pub stale: bool,
}

impl Revisions {
    /// Creates the answer.
    pub const fn new(nodes: Vec<NodeRevisions>, stale: bool) -> Self {
        Self { nodes, stale }
    }
}

impl From<Revisions> for Response {
    fn from(Revisions { nodes, stale }: Revisions) -> Self {
        let nodes = nodes.into_iter().map(NodeRevisions::encode).collect();
        Self::Attributes(Attributes { nodes, stale, ..Attributes::default() })
    }
}

impl TryFrom<Response> for Revisions {
    type Error = Refusal;

    fn try_from(response: Response) -> Result<Self, Refusal> {
        let Attributes { nodes, stale, .. } = response.try_into()?;
        Ok(Self::new(nodes.iter().map(NodeRevisions::decode).collect::<Result<_, _>>()?, stale))
    }
}

/// The revisions of one node.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeRevisions {
    /// The node.
    pub node: NodeName,
    /// The revision that it gets at its next boot.
    pub assigned: Option<Revision>,
    /// The revision that it has booted, or has been synced to since.
    pub running: Option<Revision>,
    /// The last revision that came up without newly failed units.
    pub last_good: Option<Revision>,
    /// The revision whose files a sync sends; none if the node runs no image.
    pub to_sync: Option<Revision>,
    /// The revision of its last boot, if that has failed.
    pub failed: Option<Revision>,
    /// Why the revisions differ from each other or from the newest one.
    pub reason: Option<String>,
    /// The overlays whose newest version a sync does not send.
    pub unsent: Vec<UnsentOverlay>,
    /// The images and overlays whose private files the node must not get.
    pub withheld: Vec<String>,
}

impl NodeRevisions {
    /// Creates the entry of a node that has no revisions.
    pub const fn new(node: NodeName) -> Self {
        Self {
            node,
            assigned: None,
            running: None,
            last_good: None,
            to_sync: None,
            failed: None,
            reason: None,
            unsent: Vec::new(),
            withheld: Vec::new(),
        }
    }

    fn encode(self) -> EntityAttributes {
        let values = [
            ("assigned", text_of(self.assigned)),
            ("running", text_of(self.running)),
            ("good", text_of(self.last_good)),
            ("sync", text_of(self.to_sync)),
            ("failed", text_of(self.failed)),
            ("reason", self.reason.unwrap_or_default()),
            ("unsent", joined(&self.unsent, "\n")),
            ("withheld", self.withheld.join(",")),
        ];
        entry_with(self.node.to_string(), values)
    }

    fn decode(entry: &EntityAttributes) -> Result<Self, Refusal> {
        Ok(Self {
            node: NodeName::new(&entry.node).map_err(|_| unexpected_response())?,
            assigned: optional_in(entry, "assigned", Revision::parse)?,
            running: optional_in(entry, "running", Revision::parse)?,
            last_good: optional_in(entry, "good", Revision::parse)?,
            to_sync: optional_in(entry, "sync", Revision::parse)?,
            failed: optional_in(entry, "failed", Revision::parse)?,
            reason: value_in(entry, "reason").map(str::to_owned),
            unsent: list_in(entry, "unsent", '\n', UnsentOverlay::parse)?,
            withheld: list_in(entry, "withheld", ',', |name| Some(name.to_owned()))?,
        })
    }
}

/// An overlay whose newest version a sync does not send.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct UnsentOverlay {
    /// The name of the overlay, or of the image that it belongs to.
    pub name: String,
    /// The cause and its remedy, on one line.
    pub reason: String,
}

impl UnsentOverlay {
    /// Creates the entry.
    pub const fn new(name: String, reason: String) -> Self {
        Self { name, reason }
    }

    fn parse(line: &str) -> Option<Self> {
        let (name, reason) = line.split_once(": ")?;
        Some(Self::new(name.to_owned(), reason.to_owned()))
    }
}

impl fmt::Display for UnsentOverlay {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.name, self.reason)
    }
}

/// The versions of the OS profiles and named overlays.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ProfileVersions {
    /// The versions, the newest of each name first. Those in a state that only a later release knows are left out.
    pub versions: Vec<VersionStatus>,
    /// Whether they were read without quorum.
    pub stale: bool,
}

impl ProfileVersions {
    /// Creates the answer.
    pub const fn new(versions: Vec<VersionStatus>, stale: bool) -> Self {
        Self { versions, stale }
    }
}

impl From<ProfileVersions> for Response {
    fn from(ProfileVersions { versions, stale }: ProfileVersions) -> Self {
        let nodes = versions.iter().map(encode_version).collect();
        Self::Attributes(Attributes { nodes, stale, ..Attributes::default() })
    }
}

impl TryFrom<Response> for ProfileVersions {
    type Error = Refusal;

    fn try_from(response: Response) -> Result<Self, Refusal> {
        let Attributes { nodes, stale, .. } = response.try_into()?;
        Ok(Self::new(nodes.iter().filter_map(decode_version).collect(), stale))
    }
}

fn encode_version(status: &VersionStatus) -> EntityAttributes {
    let values = [
        ("state", status.state.word().to_owned()),
        ("assigned", status.assigned.to_string()),
        ("running", status.running.to_string()),
        ("failed", status.failed.to_string()),
        ("stored_ms", text_of(status.stored_ms)),
    ];
    entry_with(format!("{}@{}", status.name, status.version), values)
}

fn decode_version(entry: &EntityAttributes) -> Option<VersionStatus> {
    let (name, version) = entry.node.split_once('@')?;
    Some(VersionStatus {
        name: name.to_owned(),
        version: version.to_owned(),
        state: VersionState::ALL.into_iter().find(|state| value_in(entry, "state") == Some(state.word()))?,
        assigned: value_in(entry, "assigned")?.parse().ok()?,
        running: value_in(entry, "running")?.parse().ok()?,
        failed: value_in(entry, "failed")?.parse().ok()?,
        stored_ms: value_in(entry, "stored_ms").and_then(|text| text.parse().ok()),
    })
}
