//! Plans the changes of OS profiles.
//!
//! A new version is staged until the boot services have its files, and then added. The version that it replaces stays for a
//! rollback, and older ones stay if nodes still run them.

use std::collections::BTreeSet;

use collective_api::{
    BOOT_SCRIPT, ErrorCode, OVERLAYS, OsProfile, ProfileKind, Refusal, WARNING_PREFIX, is_same_system, is_sha256,
    overlay_names,
};
use collective_db::Put;
use collective_db::internal_keys::{PROFILE_BEFORE_STAGING_PREFIX, PROFILE_PREFIX};
use collective_types::name::NodeName;

use super::{Deployer, plan, select};
use crate::queries::boot::profiles::{STAGED, StoredVersion, stored_name, version_key};
use crate::queries::boot::{PROFILE, value_of};
use crate::queries::lookups::some_of;
use crate::queries::plans::PlannedWrite;

/// The maximum size of a stored profile, with its templates.
const PROFILE_BYTES_MAX: usize = 60 << 10;
/// The maximum length of the name of a profile or of one of its files.
const NAME_BYTES_MAX: usize = 63;

impl Deployer<'_> {
    pub(super) fn stage_profile(&self, profile: &OsProfile) -> Result<PlannedWrite, Refusal> {
        self.check_replacement(profile)?;
        let staged = put_version(STAGED, self.data.now.0, profile.clone());
        Ok(plan(vec![staged], format!("version {} of profile {} is staged", profile.version(), profile.name)))
    }

    /// Makes a version the current one. With `only_for_deployments`, nodes get it only when it is deployed to them.
    pub(super) fn add_profile(&self, profile: &OsProfile, only_for_deployments: bool) -> Result<PlannedWrite, Refusal> {
        let text = self.check_replacement(profile)?;
        let name = &profile.name;
        let mut puts = vec![Put::setting(format!("{PROFILE_PREFIX}{name}"), Some(text))];
        let (staged, former): (Vec<_>, Vec<_>) =
            self.data.stored_versions(&version_key(name, "")).into_iter().partition(|(key, _)| key.ends_with(STAGED));
        puts.extend(staged.iter().filter(|(_, it)| it.profile == *profile).map(|(key, _)| Put::setting(*key, None)));
        let before_staging = self.version_before_staging(profile, only_for_deployments);
        if before_staging.as_deref() != self.data.version_before_staging(name) {
            puts.push(Put::setting(format!("{PROFILE_BEFORE_STAGING_PREFIX}{name}"), before_staging.clone()));
        }
        let kind = if profile.is_overlay() { "overlay" } else { "profile" };
        let message = match self.data.profile(name) {
            None => format!("{kind} {name} added"),
            Some(old) if old == *profile => format!("{kind} {name} is unchanged"),
            Some(old) => {
                let mut kept = self.versions_in_use(name);
                kept.extend(before_staging.clone());
                // A new overlay must not push out the system that a rollback returns to.
                if is_same_system(&old.version(), &profile.version()) {
                    let others = former.iter().filter(|(_, it)| !is_same_system(&it.profile.version(), &old.version()));
                    kept.extend(others.max_by_key(|(_, it)| it.order).map(|(_, it)| it.profile.version()));
                }
                kept.remove(&profile.version());
                // Its key is written below.
                kept.insert(old.version());
                let unused = former.iter().filter(|(_, version)| !kept.contains(&version.profile.version()));
                puts.extend(unused.map(|(key, _)| Put::setting(*key, None)));
                let order = former.iter().map(|(_, version)| version.order + 1).max().unwrap_or_default();
                puts.push(put_version(&old.version(), order, old));
                format!("{kind} {name} replaced")
            }
        };
        let mut notes = Vec::from_iter(note_on_reports(profile));
        if before_staging.is_some() {
            notes.push(format!(
                "version {} is staged: nodes boot what they last ran until: collective deploy NODES {name}",
                profile.version()
            ));
        }
        Ok(PlannedWrite { notes, ..plan(puts, message) })
    }

    /// Returns the version for nodes that have never booted a profile, if it is staged after it has become `new`.
    fn version_before_staging(&self, new: &OsProfile, only_for_deployments: bool) -> Option<String> {
        let old = self.data.profile(&new.name)?;
        let known = self.data.version_before_staging(&new.name).map(str::to_owned);
        if is_same_system(&old.version(), &new.version()) {
            // A new overlay releases no staged version.
            return known;
        }
        only_for_deployments.then(|| known.unwrap_or_else(|| old.version()))
    }

    pub(super) fn remove_profile(&self, name: &str) -> Result<PlannedWrite, Refusal> {
        let versions = self.data.stored_versions(&version_key(name, ""));
        // An interrupted import leaves only a staged version.
        if versions.is_empty() || self.data.profile(name).is_some() {
            let profile = self.data.profile_named(name)?;
            if stored_name(name) != name {
                let hint = format!("to remove the image: collective os remove {}", stored_name(name));
                return Err(Refusal::new(ErrorCode::Usage, format!("{name} is part of an image"), hint));
            }
            self.refuse_in_use(name, profile.kind == ProfileKind::Diskless)?;
        }
        let mut puts = vec![Put::setting(format!("{PROFILE_PREFIX}{name}"), None)];
        puts.extend(versions.iter().map(|(key, _)| Put::setting(*key, None)));
        if self.data.version_before_staging(name).is_some() {
            puts.push(Put::setting(format!("{PROFILE_BEFORE_STAGING_PREFIX}{name}"), None));
        }
        Ok(plan(puts, format!("profile {name} removed")))
    }

    /// Checks that a profile is valid and may replace the one of its name. Returns its stored form.
    fn check_replacement(&self, profile: &OsProfile) -> Result<String, Refusal> {
        let text = stored_form(profile).map_err(|why| {
            Refusal::new(
                ErrorCode::BadData,
                why,
                "compare it with the examples in /usr/share/doc/collective/examples/profiles",
            )
        })?;
        if let Some(old) = self.data.profile(&profile.name).filter(|old| old != profile) {
            let is_of_another_kind = old.kind_word() != profile.kind_word();
            self.refuse_in_use(&profile.name, is_of_another_kind)?;
        }
        Ok(text)
    }

    /// Returns the versions of a profile that nodes have booted from the network.
    fn versions_in_use(&self, name: &str) -> BTreeSet<String> {
        let boots = self.data.values.nodes().filter_map(|node| self.data.stored_boot(node));
        boots.filter(|boot| boot.profile == name).map(|boot| boot.version).collect()
    }

    /// Refuses to change a profile that is being installed, or with `even_deployed` one that a node has at all.
    fn refuse_in_use(&self, name: &str, even_deployed: bool) -> Result<(), Refusal> {
        let values = self.data.values;
        let armed = select(values.nodes(), |node| {
            self.data.armed(node).is_some_and(|record| stored_name(&record.profile) == name)
        });
        if !armed.is_empty() {
            let message = format!("profile {name} is being deployed to {}", some_of(&armed));
            let hint = "wait for it, or cancel it: collective deploy NODES --cancel";
            return Err(Refusal::new(ErrorCode::NeedsForce, message, hint));
        }
        let deployed =
            select(values.nodes(), |node| even_deployed && stored_name(&value_of(values, node, PROFILE)) == name);
        if !deployed.is_empty() {
            let message = format!("profile {name} is in use by {}", some_of(&deployed));
            let hint = format!("deploy another profile, or: collective attrib NODES {PROFILE}=");
            return Err(Refusal::new(ErrorCode::NeedsForce, message, hint));
        }
        let lists_it = |node: &NodeName| overlay_names(&value_of(values, node, OVERLAYS)).contains(&name);
        let users = select(values.nodes(), |node| even_deployed && lists_it(node));
        if !users.is_empty() {
            let message = format!("overlay {name} is in use by {}", some_of(&users));
            return Err(Refusal::new(ErrorCode::NeedsForce, message, format!("remove it from {OVERLAYS} first")));
        }
        Ok(())
    }
}

/// Returns a warning about an installer that seems never to report its end.
pub(super) fn note_on_reports(profile: &OsProfile) -> Option<String> {
    (profile.kind == ProfileKind::Install && !profile.reports()).then(|| {
        format!(
            "{WARNING_PREFIX}no template of {} reports `done`, so its installations will end as unconfirmed; \
             see finish.sh in the example profiles",
            profile.name
        )
    })
}

fn put_version(version: &str, order: u64, profile: OsProfile) -> Put {
    let key = version_key(&profile.name, version);
    Put::setting(key, serde_json::to_string(&StoredVersion { order, profile }).ok())
}

/// Validates a profile and returns its JSON.
fn stored_form(profile: &OsProfile) -> Result<String, String> {
    let names = [&profile.name].into_iter().chain(profile.files.keys()).chain(profile.templates.keys());
    for name in names {
        if name.len() > NAME_BYTES_MAX || NodeName::new(name).is_err() {
            return Err(format!("invalid name {name:?}: use up to {NAME_BYTES_MAX} letters, digits, dots and dashes"));
        }
    }
    if !profile.templates.contains_key(BOOT_SCRIPT) {
        return Err(format!("the profile has no {BOOT_SCRIPT}, the template of its iPXE script"));
    }
    if let Some((name, _)) = profile.files.iter().find(|(_, file)| !is_sha256(&file.sha256)) {
        return Err(format!("the hash of {name} is not 64 lowercase hexadecimal digits"));
    }
    let text = serde_json::to_string(profile).map_err(|error| error.to_string())?;
    if text.len() > PROFILE_BYTES_MAX {
        return Err(format!("the templates exceed {} KiB; list large files under [files]", PROFILE_BYTES_MAX >> 10));
    }
    Ok(text)
}
