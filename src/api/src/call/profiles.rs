//! The requests about OS profiles and their versions.

use collective_types::name::GroupName;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::call::Call;
use crate::{Done, OsProfile};

/// Lists the OS profiles and the members that serve them. Answered without quorum, marked as stale.
#[derive(Clone, Debug, JsonSchema)]
pub struct Profiles;

impl Call for Profiles {
    type Output = crate::Profiles;
}

/// Adds an OS profile, or replaces the one of that name. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AddProfile {
    /// The profile, with `name`, `kind`, `files` and `templates`.
    pub profile: OsProfile,
}

impl Call for AddProfile {
    type Output = Done;
}

/// Like `add-profile`, but nodes keep their revision until a deployment or a rollout of `os-sync` reaches them.
/// Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AddProfileForDeployment {
    /// The profile.
    pub profile: OsProfile,
}

impl Call for AddProfileForDeployment {
    type Output = Done;
}

/// Like `add-profile`, for an image that a command has changed. It fails if the image has got another version since it
/// was unpacked. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AddEditedImage {
    /// The changed image.
    pub profile: OsProfile,
    /// The version that was unpacked.
    pub based_on: String,
    /// The words of the command, for the audit log; none for an interactive shell.
    #[serde(default)]
    pub command: Vec<String>,
    /// Whether nodes keep their revision until a deployment reaches them.
    #[serde(default)]
    pub stage: bool,
}

impl Call for AddEditedImage {
    type Output = Done;
}

/// Announces the next version of an OS profile, so that the boot services accept and replicate its files. Needs
/// quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StageProfile {
    /// The profile, as for `add-profile`.
    pub profile: OsProfile,
}

impl Call for StageProfile {
    type Output = Done;
}

/// Returns an OS profile with its templates, and what is stored about the OS of nodes. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ProfileSettings {
    /// The name of the profile; none if omitted.
    #[serde(default)]
    pub profile: Option<String>,
    /// Its version; the current one if omitted.
    #[serde(default)]
    pub version: Option<String>,
    /// The nodes; none if omitted.
    #[serde(default)]
    pub nodes: Option<String>,
}

impl Call for ProfileSettings {
    type Output = crate::ProfileSettings;
}

/// Removes an OS profile with all its versions. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RemoveProfile {
    /// Its name.
    pub profile: String,
}

impl Call for RemoveProfile {
    type Output = Done;
}

/// Returns an OS profile or a named overlay to an earlier version. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RollBackProfile {
    /// Its name.
    pub profile: String,
    /// The version; the last one that worked if omitted. Of an image, only its system is taken by default.
    #[serde(default)]
    pub version: Option<String>,
    /// Whether the system of an image returns. Without `overlay`, the image keeps its overlay.
    #[serde(default)]
    pub system: bool,
    /// Whether the overlay of an image returns. Without `system`, the image keeps its system.
    #[serde(default)]
    pub overlay: bool,
}

impl Call for RollBackProfile {
    type Output = Done;
}

/// Releases the newest version of an OS profile or a named overlay to all nodes, unless it has failed. Needs
/// quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReleaseProfile {
    /// Its name.
    pub profile: String,
}

impl Call for ReleaseProfile {
    type Output = Done;
}

/// Like `add-profile` for a new overlay, which also replaces the overlay of the released version and of every
/// assigned one. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AddOverlayToAllVersions {
    /// The newest version of an image with the new overlay, or a named overlay.
    pub profile: OsProfile,
}

impl Call for AddOverlayToAllVersions {
    type Output = Done;
}

/// Lists the versions of each OS profile and named overlay, the newest first. Each has its state and its
/// numbers of nodes. Answered without quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ProfileVersions {
    /// The ID of a job, to list only the versions that it has rolled out and that other nodes would miss.
    #[serde(default)]
    pub job: Option<String>,
}

impl Call for ProfileVersions {
    type Output = crate::answers::ProfileVersions;
}

/// Records the groups that the templates of an overlay read, so that no tenant joins those of others. `os overlay`
/// sends it before it stores the overlay. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RecordOverlayGroups {
    /// The name of the image or overlay.
    pub profile: String,
    /// The SHA-256 hash of the overlay's file.
    pub sha256: String,
    /// The groups.
    pub groups: Vec<GroupName>,
}

impl Call for RecordOverlayGroups {
    type Output = Done;
}
