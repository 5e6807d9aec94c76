//! Reads the stored OS profiles and their versions.

use collective_api::operation::{Artifact, DeployMode};
use collective_api::revision::Channel;
pub(crate) use collective_api::stored_name;
use collective_api::{ErrorCode, OsProfile, ProfileKind, Refusal, VersionRole};
use collective_db::Entity;
use collective_db::internal_keys::{PROFILE_PREFIX, PROFILE_VERSION_PREFIX};
use collective_nodes::schema;
use serde::{Deserialize, Serialize};

use crate::deployment::{BootData, short_hash};

/// The last part of the key of a staged version. A profile has at most one.
pub(crate) const STAGED: &str = "staged";
/// How long the files of an import that was never completed are kept.
const STAGED_FOR_MS: u64 = 86_400_000;

/// A version of a profile other than the current one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredVersion {
    /// The time at which a staged version was announced. For others, a number that is higher for later ones.
    pub(crate) order: u64,
    pub(crate) profile: OsProfile,
    #[serde(default)]
    pub(crate) verdict: Verdict,
    /// Whether it was replaced while it was staged. A rollback then returns to it only if it has worked.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) was_staged: bool,
    /// When it was first stored; none if a member of release 0.8 has written the record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) stored_ms: Option<u64>,
}

impl StoredVersion {
    pub(crate) const fn new(order: u64, profile: OsProfile) -> Self {
        Self { order, profile, verdict: Verdict::Untested, was_staged: false, stored_ms: None }
    }
}

/// Whether a rollback may return to a former version without the user naming it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Verdict {
    /// Only if no version is known to be good.
    #[default]
    Untested,
    /// Nodes have come up with it.
    Good,
    /// Only if nodes have booted it. It combines the system and the overlay of a node that waits for a rollout.
    /// Release 0.8 also gives this verdict to a version that was replaced while it was staged.
    Abandoned,
    /// The version was rolled back.
    Rejected,
}

/// Returns the key of a version, or with an empty version the prefix of all keys of the profile.
pub(crate) fn version_key(profile: &str, version: &str) -> String {
    format!("{PROFILE_VERSION_PREFIX}{profile}/{version}")
}

impl<'a> BootData<'a> {
    fn profile_text(self, name: &str) -> Option<&'a str> {
        self.values.get(&Entity::Settings, &format!("{PROFILE_PREFIX}{}", stored_name(name)))
    }

    /// Returns the hash of a profile's stored form.
    pub(crate) fn digest_of(self, name: &str) -> String {
        short_hash(self.profile_text(name).unwrap_or_default().as_bytes())
    }

    /// Returns the current version of a profile.
    pub fn profile(self, name: &str) -> Option<OsProfile> {
        as_named(serde_json::from_str(self.profile_text(name)?).ok()?, name)
    }

    /// Returns one version of a profile, if it is still stored.
    pub fn profile_version(self, name: &str, version: &str) -> Option<OsProfile> {
        if let Some(current) = self.profile(name).filter(|current| current.version() == version) {
            return Some(current);
        }
        let text = self.values.get(&Entity::Settings, &version_key(stored_name(name), version))?;
        as_named(serde_json::from_str::<StoredVersion>(text).ok()?.profile, name)
    }

    /// Like [`Self::profile`], with a refusal that helps to find the right name.
    pub(crate) fn profile_named(self, name: &str) -> Result<OsProfile, Refusal> {
        self.profile(name).ok_or_else(|| {
            let is_wipe = DeployMode::from_name(name) == DeployMode::Wipe;
            let name = stored_name(name);
            if is_wipe && self.profile(name).is_some() {
                let message = format!(
                    "profile {name} cannot erase disks: it is not an image, or was imported before release 0.6"
                );
                return Refusal::new(ErrorCode::Usage, message, "import an image: collective os import");
            }
            if self.profile(name).is_some() {
                let message = format!("profile {name} is not an image, so it cannot be written to a disk");
                return Refusal::new(ErrorCode::Usage, message, "omit --disk, or make an image: collective os import");
            }
            let profiles = self.profiles();
            let nearest = schema::nearest(name, profiles.iter().map(|profile| profile.name.as_str()));
            let hint = nearest
                .map_or_else(|| "list the profiles: collective os list".to_owned(), |it| format!("did you mean {it}?"));
            Refusal::new(ErrorCode::NotFound, format!("profile {name} not found"), hint)
        })
    }

    /// Like [`Self::profile_named`], for the version of a channel.
    pub(crate) fn profile_to_deploy(self, name: &str, channel: Channel) -> Result<OsProfile, Refusal> {
        let newest = self.profile_named(name)?;
        if channel == Channel::Newest {
            return Ok(newest);
        }
        let released = self.releases(stored_name(name)).and_then(|it| self.profile_version(name, &it.default));
        released.filter(|released| released.artifact() == newest.artifact()).ok_or_else(|| {
            let message = format!("nothing was deployed: the released version cannot be deployed as {name}");
            Refusal::new(ErrorCode::Usage, message, format!("collective os show {}", stored_name(name)))
        })
    }

    pub(crate) fn profiles(self) -> Vec<OsProfile> {
        self.settings(PROFILE_PREFIX).filter_map(|(_, text)| serde_json::from_str(text).ok()).collect()
    }

    pub fn is_diskless(self, name: &str) -> bool {
        self.profile(name).is_some_and(|profile| profile.artifact() == Artifact::Diskless)
    }

    /// Returns the keys and values of the versions whose keys begin with a prefix.
    pub(crate) fn stored_versions(self, prefix: &str) -> Vec<(&'a str, StoredVersion)> {
        self.settings(prefix).filter_map(|(key, text)| Some((key, serde_json::from_str(text).ok()?))).collect()
    }

    /// Returns all versions of all profiles.
    pub(crate) fn versions(self) -> Vec<(VersionRole, OsProfile)> {
        let mut found: Vec<_> = self.profiles().into_iter().map(|profile| (VersionRole::Current, profile)).collect();
        let mut others = self.stored_versions(PROFILE_VERSION_PREFIX);
        others.sort_by_key(|(_, version)| std::cmp::Reverse(version.order));
        for (key, StoredVersion { order, profile, .. }) in others {
            let has_previous = found.iter().any(|(role, it)| *role == VersionRole::Previous && it.name == profile.name);
            if !key.ends_with(STAGED) {
                found.push((if has_previous { VersionRole::Older } else { VersionRole::Previous }, profile));
            } else if self.now.0 < order.saturating_add(STAGED_FOR_MS) {
                found.push((VersionRole::Staged, profile));
            }
        }
        found
    }

    pub(super) fn settings(self, prefix: &str) -> impl Iterator<Item = (&'a str, &'a str)> {
        self.values.entity(&Entity::Settings).into_iter().flatten().filter(move |(name, _)| name.starts_with(prefix))
    }
}

/// Returns a stored profile as the name selects it: an image is an installer under its name with a suffix.
fn as_named(profile: OsProfile, name: &str) -> Option<OsProfile> {
    let is_offered = match DeployMode::from_name(name) {
        DeployMode::Boot => return Some(profile),
        DeployMode::Disk => profile.is_image(),
        DeployMode::Wipe => profile.can_wipe(),
    };
    is_offered.then(|| OsProfile { name: name.to_owned(), kind: ProfileKind::Install, ..profile })
}

#[cfg(test)]
mod tests {
    use collective_api::{BOOT_SCRIPT, IMAGE_FILE, ProfileFile};

    use super::*;

    fn profile(file: &str, script: &str) -> OsProfile {
        OsProfile {
            name: "compute".to_owned(),
            kind: ProfileKind::Diskless,
            files: [(file.to_owned(), ProfileFile { sha256: "0".repeat(64), bytes: 1 })].into(),
            templates: [(BOOT_SCRIPT.to_owned(), script.to_owned())].into(),
        }
    }

    #[test]
    fn a_wipe_needs_an_image_whose_boot_script_can_erase_disks() {
        let erases = "kernel linux {% if wipe %}collective.wipe{% endif %}";
        let wipe = as_named(profile(IMAGE_FILE, erases), "compute/wipe").expect("it can erase disks");
        assert_eq!((wipe.mode(), wipe.artifact()), (DeployMode::Wipe, Artifact::Installer));
        assert_eq!(as_named(profile("linux", erases), "compute/wipe"), None);

        let old_image = profile(IMAGE_FILE, "kernel linux");
        assert_eq!(as_named(old_image.clone(), "compute/wipe"), None);
        assert!(as_named(old_image, "compute/disk").is_some());
    }
}
