//! The answers about what nodes boot, and about the versions of OS profiles and overlays.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::NodeName;
use crate::responses::schema;
pub use crate::revision::{Revision, VersionState, VersionStatus};

schema!(RevisionsSchema, "collective.node-revisions/1");
schema!(ProfileVersionsSchema, "collective.profile-versions/1");

/// The revisions of nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Revisions {
    /// `collective.node-revisions/1`.
    pub schema: RevisionsSchema,
    /// The nodes that have a diskless profile, or that run an image.
    pub nodes: Vec<NodeRevisions>,
    /// Whether they were read without quorum.
    pub stale: bool,
}

/// The revisions of one node. Each has the form `PROFILE@VERSION+OVERLAY@VERSION`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeRevisions {
    /// The node.
    pub node: NodeName,
    /// The revision that it gets at its next boot.
    #[serde(with = "notation")]
    #[schemars(with = "Option<String>")]
    pub assigned: Option<Revision>,
    /// The revision that it has booted, or has been synced to since.
    #[serde(with = "notation")]
    #[schemars(with = "Option<String>")]
    pub running: Option<Revision>,
    /// Whether only the node says that it has booted this revision, which it was not assigned at the time.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unassigned: bool,
    /// The last revision that came up without newly failed units.
    #[serde(rename = "good", with = "notation")]
    #[schemars(with = "Option<String>")]
    pub last_good: Option<Revision>,
    /// The revision whose files a sync sends; none if the node runs no image.
    #[serde(rename = "sync", with = "notation")]
    #[schemars(with = "Option<String>")]
    pub to_sync: Option<Revision>,
    /// The revision of its last boot, if that has failed.
    #[serde(with = "notation")]
    #[schemars(with = "Option<String>")]
    pub failed: Option<Revision>,
    /// Why the revisions differ from each other or from the newest one.
    pub reason: Option<String>,
    /// The overlays whose newest version a sync does not send.
    pub unsent: Vec<UnsentOverlay>,
    /// The images and overlays whose private files the node must not get.
    pub withheld: Vec<String>,
}

/// An overlay whose newest version a sync does not send.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UnsentOverlay {
    /// The name of the overlay, or of the image that it belongs to.
    pub name: String,
    /// The cause and its remedy, on one line.
    pub reason: String,
    /// Whether a released version is withheld, and not only a staged one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_released: bool,
}

impl fmt::Display for UnsentOverlay {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.name, self.reason)
    }
}

/// The versions of the OS profiles and named overlays.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ProfileVersions {
    /// `collective.profile-versions/1`.
    pub schema: ProfileVersionsSchema,
    /// The versions, the newest of each name first.
    pub versions: Vec<VersionStatus>,
    /// Whether they were read without quorum.
    pub stale: bool,
}

/// Encodes a revision in the notation that requests and commands take. Stored records have its fields instead.
mod notation {
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use super::Revision;

    pub(super) fn serialize<S: Serializer>(revision: &Option<Revision>, serializer: S) -> Result<S::Ok, S::Error> {
        revision.as_ref().map(Revision::to_string).serialize(serializer)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Revision>, D::Error> {
        let Some(text) = Option::<String>::deserialize(deserializer)? else { return Ok(None) };
        Revision::parse(&text).map(Some).ok_or_else(|| D::Error::custom(format!("invalid revision {text:?}")))
    }
}
