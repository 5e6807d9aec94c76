//! The JSON format of what a member's hooks and actions come from, beside those that all members share.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

/// The files of one member, and the actions that its release has.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sources {
    /// The files in its directory of hooks, with `batch.d/` or `service.d/` before the names of those kinds.
    pub hooks: Vec<OwnFile>,
    /// The directory of its actions.
    pub actions_dir: PathBuf,
    /// The files there.
    pub actions: Vec<OwnFile>,
    /// The definitions of the shipped actions, by name.
    pub shipped: BTreeMap<String, String>,
}

/// A file that one member has.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnFile {
    /// Its name.
    pub file: String,
    /// Eight digits that differ if its content does, or whether it is executable. Of more than 64 KiB only the length counts.
    pub checksum: String,
    /// Why a hook does not run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}
