//! The requests about backing up and restoring the database.

use std::collections::BTreeMap;

use collective_types::name::NodeName;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::call::Call;
use crate::{Done, SavedDocuments};

/// Returns the keys that decrypt all secrets, for a backup. Needs quorum. An event records who requested them.
#[derive(Clone, Debug, JsonSchema)]
pub struct SecretKeys;

impl Call for SecretKeys {
    type Output = crate::SecretKeys;
}

/// Returns all documents of the database at one moment, for a backup. Needs quorum, unless `stale`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Documents {
    /// Whether the local copy may be used if there is no quorum.
    #[serde(default)]
    pub stale: bool,
}

impl Call for Documents {
    type Output = SavedDocuments;
}

/// Restores user-defined settings from a backup, such as shared actions and hooks. Other settings are unchanged.
/// Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RestoreSettings {
    /// The values by their names, as the backup has them.
    pub settings: BTreeMap<String, String>,
    /// Whether to only report what would change.
    #[serde(default)]
    pub dry_run: bool,
}

impl Call for RestoreSettings {
    type Output = Done;
}

/// Adds the missing versions of profiles and revisions of nodes from a complete backup. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RestoreRevisions {
    /// The internal settings of the profiles.
    #[serde(default)]
    pub settings: BTreeMap<String, String>,
    /// The internal records of each node.
    #[serde(default)]
    pub records: BTreeMap<NodeName, BTreeMap<String, String>>,
    /// Whether to report the changes without making them.
    #[serde(default)]
    pub dry_run: bool,
}

impl Call for RestoreRevisions {
    type Output = Done;
}
