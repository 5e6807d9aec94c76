//! Revisions: what a node boots, as one version of its profile and one of each named overlay.
//!
//! This module is not part of the library's public API.

use std::collections::BTreeMap;
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{OVERLAY_FILE, OsProfile};

/// The entry in the attributes of `boot-settings` that has the revision of this boot.
pub const BOOT_REVISION: &str = "deployment.revision";
/// After the profile of a deployment, it selects the released versions.
const RELEASED_SUFFIX: &str = "@released";
/// The beginning of the progress report with which the boot service names the nodes that it has left out of an overlay.
pub const OMITTED_NODES: &str = "omitted nodes: ";
/// The state of the monitor `boot` for a node that was left out.
pub const STATE_INCOMPLETE: &str = "incomplete";

/// What the driver of a job stores on a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum JobWrite {
    /// Arms the deployment, or assigns the overlays of a sync.
    Arm,
    /// Takes that back.
    Disarm,
    /// Records that the running revision has failed the job's check.
    Reject,
    /// Releases the staged versions that have passed the job's check, if all nodes have them.
    Promote,
}

/// Which versions a deployment assigns.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Channel {
    /// The newest ones, staged or not.
    #[default]
    Newest,
    /// Those that nodes get by default.
    Released,
}

impl Channel {
    /// Splits the profile of a deployment into its name and its channel.
    pub fn split(profile: &str) -> (&str, Self) {
        profile.strip_suffix(RELEASED_SUFFIX).map_or((profile, Self::Newest), |name| (name, Self::Released))
    }

    /// Returns the text that selects this channel of a profile.
    pub fn name_for(self, profile: &str) -> String {
        match self {
            Self::Newest => profile.to_owned(),
            Self::Released => format!("{profile}{RELEASED_SUFFIX}"),
        }
    }

    /// Returns whether it is the default channel.
    pub fn is_newest(&self) -> bool {
        *self == Self::Newest
    }
}

/// Where a version is in its life cycle.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum VersionState {
    /// Nodes get it by default.
    Released,
    /// It is newer than the released version, and only deployments and rollouts assign it.
    Staged,
    /// It is not released, and has failed on more nodes than it has worked on.
    Failed,
    /// It was replaced or rolled back.
    Retired,
}

impl VersionState {
    /// Returns its name.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Released => "released",
            Self::Staged => "staged",
            Self::Failed => "failed",
            Self::Retired => "retired",
        }
    }
}

/// A version of a profile or overlay, with its state and its numbers of nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct VersionStatus {
    /// The name of the profile or overlay.
    pub name: String,
    /// The version.
    pub version: String,
    /// Its state.
    pub state: VersionState,
    /// The number of nodes that get it at their next boot.
    pub assigned: usize,
    /// The number of nodes that have booted it, or were synced to it.
    pub running: usize,
    /// The number of nodes on which it has failed.
    pub failed: usize,
    /// When it was first stored, in milliseconds since 1970; none if that is unknown.
    pub stored_ms: Option<u64>,
}

/// Returns whether two versions have the same overlay, or both have none.
pub fn is_same_overlay(version: &str, other: &str) -> bool {
    version.split('.').nth(1) == other.split('.').nth(1)
}

impl OsProfile {
    /// Returns the system of this version of an image with the overlay of another one.
    #[must_use]
    pub fn with_overlay_of(&self, other: &Self) -> Self {
        let mut profile = self.clone();
        profile.files.remove(OVERLAY_FILE);
        profile.files.extend(other.files.clone().remove_entry(OVERLAY_FILE));
        profile
    }
}

/// One version of a profile, and one of each named overlay. Its text is `compute@VERSION+slurm@VERSION`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Revision {
    /// The name under which the profile is stored.
    pub profile: String,
    /// Its version, which includes that of its own overlay.
    pub version: String,
    /// The versions of the named overlays.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub overlays: BTreeMap<String, String>,
}

impl Revision {
    /// Parses the text of a revision.
    pub fn parse(text: &str) -> Option<Self> {
        let mut parts = text.split('+');
        let (profile, version) = parts.next()?.split_once('@')?;
        let mut revision = Self { profile: profile.to_owned(), version: version.to_owned(), ..Self::default() };
        for part in parts {
            let (name, version) = part.split_once('@')?;
            revision.overlays.insert(name.to_owned(), version.to_owned());
        }
        Some(revision)
    }

    /// Returns the name and version of the profile, and then of each overlay.
    pub fn parts(&self) -> impl Iterator<Item = (&String, &String)> {
        [(&self.profile, &self.version)].into_iter().chain(&self.overlays)
    }

    /// Returns the version of the profile or overlay with this name.
    pub fn version_of(&self, name: &str) -> Option<&String> {
        if name == self.profile { Some(&self.version) } else { self.overlays.get(name) }
    }

    /// Replaces the version of the profile or of an overlay.
    pub fn set(&mut self, name: &str, version: String) {
        if name == self.profile {
            self.version = version;
        } else {
            self.overlays.insert(name.to_owned(), version);
        }
    }
}

impl fmt::Display for Revision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.profile, self.version)?;
        self.overlays.iter().try_for_each(|(name, version)| write!(f, "+{name}@{version}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_of_a_revision_names_a_version_for_each_part() {
        let text = "compute@1a.2b+cuda@3c.4d+slurm@3c.5e";
        let revision = Revision::parse(text).expect("valid");
        assert_eq!(revision.version_of("cuda").map(String::as_str), Some("3c.4d"));
        assert_eq!(revision.to_string(), text);
        for invalid in ["", "compute", "compute@1a+slurm"] {
            assert_eq!(Revision::parse(invalid), None, "{invalid}");
        }
    }
}
