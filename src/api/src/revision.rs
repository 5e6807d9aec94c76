//! Revisions: what a node boots, as one version of its profile and one of each named overlay.
//!
//! This module is not part of the library's public API.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::EntityAttributes;

/// The entry in the attributes of `boot-settings` that has the revision of this boot.
pub const BOOT_REVISION: &str = "deployment.revision";
/// The key, in the response to `revisions`, of the revision that the node gets at its next boot.
pub const ASSIGNED: &str = "assigned";
/// The key of the revision that it has booted, or has been synced to since.
pub const RUNNING: &str = "running";
/// The key of the last revision that came up without newly failed units.
pub const LAST_GOOD: &str = "good";
/// The key of the explanation why the revisions differ from each other or from the newest one.
pub const REASON: &str = "reason";
/// The key of the revision whose files a sync sends. It is absent if the node runs no image.
pub const TO_SYNC: &str = "sync";
/// The key of the images and overlays whose private files the node must not get, separated by commas.
pub const WITHHELD: &str = "withheld";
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

/// Returns one value of a node in the response to `revisions`.
pub fn entry<'a>(node: &'a EntityAttributes, key: &str) -> Option<&'a str> {
    node.attributes.iter().find(|(name, _)| name.as_str() == key)?.1.value.as_deref()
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
