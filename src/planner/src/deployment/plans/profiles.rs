//! Plans the changes of OS profiles.
//!
//! A new version is announced until the boot services have its files, and then added; see `versions.rs`.

use std::collections::BTreeSet;

use collective_api::revision::is_same_overlay;
use collective_api::{
    BOOT_SCRIPT, ErrorCode, Note, OVERLAYS, OsProfile, PRIVATE_ARCHIVE_FILE, ProfileKind, Refusal, VersionRole, call,
    is_same_system, is_sha256, overlay_names, stored_name,
};
use collective_db::internal_keys::{PROFILE_BEFORE_STAGING_PREFIX, PROFILE_CHANGES_PREFIX, PROFILE_PREFIX};
use collective_db::{Entity, Put};
use collective_types::name::NodeName;

use crate::audit_text::AuditTarget;
use crate::deployment::plans::versions::{refuse_blocked, store, warn_about_failures};
use crate::deployment::plans::{Deployer, plan, select};
use crate::deployment::profiles::{STAGED, StoredVersion, version_key};
use crate::deployment::releases::Releases;
use crate::deployment::version_rules::{Audience, Change};
use crate::deployment::{PROFILE, value_of};
use crate::lookups::some_of;
use crate::planner::Planner;
use crate::plans::PlannedWrite;
use crate::requests::{Audit, Write};
use crate::rights::private_files;

/// The maximum size of a stored profile, with its templates.
const PROFILE_BYTES_MAX: usize = 60 << 10;
/// The maximum length of the name of a profile or of one of its files.
const NAME_BYTES_MAX: usize = 63;

impl Audit for call::AddProfile {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.profile.name)
    }
}

impl Write for call::AddProfile {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        planner.deployer()?.add_profile(&self.profile, Audience::Default)
    }
}

impl Audit for call::AddProfileForDeployment {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.profile.name).argument("--stage")
    }
}

impl Write for call::AddProfileForDeployment {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        planner.deployer()?.add_profile(&self.profile, Audience::Staged)
    }
}

impl Audit for call::AddEditedImage {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.profile.name).flag(!self.command.is_empty(), "--").arguments(&self.command)
    }
}

impl Write for call::AddEditedImage {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        let Self { profile, based_on, stage, .. } = self;
        let deployer = planner.deployer()?;

        let name = &profile.name;
        // A repeated request finds its own version.
        let newest = deployer.data.profile(name);
        if newest.is_none_or(|newest| newest.version() != *based_on && newest != *profile) {
            let message = format!("nothing was changed: {name} was replaced or removed since {based_on} was unpacked");
            return Err(Refusal::new(ErrorCode::ConditionFailed, message, format!("collective os show {name}")));
        }
        deployer.add_profile(profile, if *stage { Audience::Staged } else { Audience::Default })
    }
}

impl Audit for call::AddOverlayToAllVersions {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.profile.name).argument("--all")
    }
}

impl Write for call::AddOverlayToAllVersions {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        planner.deployer()?.add_profile(&self.profile, Audience::All)
    }
}

impl Audit for call::StageProfile {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.profile.name)
    }
}

impl Write for call::StageProfile {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        let profile = &self.profile;
        let deployer = planner.deployer()?;

        deployer.check_replacement(profile)?;
        let staged = put_version(STAGED, deployer.data.now.0, profile.clone());
        Ok(plan(vec![staged], format!("version {} of profile {} is staged", profile.version(), profile.name)))
    }
}

impl Audit for call::RemoveProfile {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.profile)
    }
}

impl Write for call::RemoveProfile {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        let name = self.profile.as_str();
        let deployer = planner.deployer()?;

        let versions = deployer.data.stored_versions(&version_key(name, ""));
        // An interrupted import leaves only a staged version.
        if versions.is_empty() || deployer.data.profile(name).is_some() {
            let profile = deployer.data.profile_named(name)?;
            if stored_name(name) != name {
                let hint = format!("to remove the image: collective os remove {}", stored_name(name));
                return Err(Refusal::new(ErrorCode::Usage, format!("{name} is part of an image"), hint));
            }
            deployer.refuse_in_use(name, profile.kind == ProfileKind::Diskless)?;
        }
        let mut puts = vec![Put::setting(format!("{PROFILE_PREFIX}{name}"), None)];
        puts.extend(versions.iter().map(|(key, _)| Put::setting(*key, None)));
        for key in [PROFILE_BEFORE_STAGING_PREFIX, PROFILE_CHANGES_PREFIX].map(|prefix| format!("{prefix}{name}")) {
            if deployer.data.values.get(&Entity::Settings, &key).is_some() {
                puts.push(Put::setting(key, None));
            }
        }
        puts.extend(deployer.data.remove_overlay_groups(name, &BTreeSet::new()));
        Ok(plan(puts, format!("profile {name} removed")))
    }
}

impl Deployer<'_> {
    /// Makes a version the newest one.
    pub(crate) fn add_profile(&self, profile: &OsProfile, audience: Audience) -> Result<PlannedWrite, Refusal> {
        let text = self.check_replacement(profile)?;
        let name = &profile.name;
        let kind = if profile.is_overlay() { "overlay" } else { "profile" };
        let mut plan = plan(Vec::new(), format!("{kind} {name} replaced"));
        plan.notes.extend(note_on_reports(profile));
        plan.notes.extend(private_files::notes_on_version(self.data, profile));
        for (key, announced) in self.data.stored_versions(&version_key(name, STAGED)) {
            if announced.profile == *profile {
                plan.puts.push(Put::setting(key, None));
            }
        }
        let revisions = self.data.revisions();
        let old = revisions.releases(name);
        if let Some(old) = &old
            && audience == Audience::Default
        {
            refuse_beside_staged_system(old, profile)?;
        }
        match old {
            Some(old) if old.profile != *profile || audience == Audience::All => {
                let survey = revisions.survey();
                if audience == Audience::All {
                    require_overlay_change(&old, profile)?;
                } else if audience == Audience::Default && !old.is_own_overlay(profile) {
                    let hint = "replace the part that has failed, or add --stage and try it on a canary";
                    refuse_blocked(&survey, &old, &profile.version(), &[], hint)?;
                }
                let mut change = Change::new(&old, &survey);
                change.add(profile, audience);
                store(change, &revisions, &mut plan);
            }
            old => {
                plan.message = format!("{kind} {name} {}", if old.is_some() { "is unchanged" } else { "added" });
                plan.puts.push(Put::setting(format!("{PROFILE_PREFIX}{name}"), Some(text)));
                if let Some(old) = old.filter(|old| old.is_staged()) {
                    let hint = Note::info("it is still staged; to release it")
                        .with_command(format!("collective os release {name}"));
                    plan.notes.push(warn_about_failures(&old, &revisions.survey()).unwrap_or(hint));
                }
            }
        }
        Ok(plan)
    }

    /// Checks that a profile is valid and may replace the one of its name. Returns its stored form.
    pub(super) fn check_replacement(&self, profile: &OsProfile) -> Result<String, Refusal> {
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
        self.require_delivery_of_private_files(profile)?;
        Ok(text)
    }

    /// Refuses a new system with private files while a member could become a manager that does not deliver them.
    fn require_delivery_of_private_files(&self, profile: &OsProfile) -> Result<(), Refusal> {
        let Some(archive) = profile.files.get(PRIVATE_ARCHIVE_FILE) else { return Ok(()) };
        let mut stored = self.data.versions();
        stored.retain(|(role, version)| *role != VersionRole::Staged && version.has_private_system_files());
        // After a downgrade, a stored system must still get new overlays, and be rolled back.
        if stored.iter().any(|(_, version)| version.files.get(PRIVATE_ARCHIVE_FILE) == Some(archive)) {
            return Ok(());
        }
        self.pending_upgrades.require_none("an image with private files", !stored.is_empty())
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

/// Refuses to give all versions anything but a new overlay. An import may have come between the client's read and its
/// request.
fn require_overlay_change(old: &Releases, profile: &OsProfile) -> Result<(), Refusal> {
    if old.is_own_overlay(profile) || (old.profile.is_overlay() && profile.is_overlay()) {
        return Ok(());
    }
    let name = &profile.name;
    let message = format!("nothing was changed: this is not the newest version of {name} with another overlay");
    Err(Refusal::new(ErrorCode::ConditionFailed, message, format!("collective os show {name}")))
}

/// Refuses an overlay that would reach only the staged system of its image, so that nodes would keep a replaced key.
fn refuse_beside_staged_system(old: &Releases, profile: &OsProfile) -> Result<(), Refusal> {
    let version = profile.version();
    let is_system_staged = old.is_own_overlay(profile) && !is_same_system(&version, &old.default);
    // A repeated import or overlay that all versions have already changes nothing.
    let is_unchanged = version == old.newest && is_same_overlay(&version, &old.default);
    if !is_system_staged || is_unchanged {
        return Ok(());
    }
    let name = &profile.name;
    let message = format!("nothing was changed: {name} has a staged image, and only that would get this overlay");
    let hint = format!(
        "add --stage if you want that; to give the overlay to all nodes: collective os overlay {name} DIR --all"
    );
    Err(Refusal::new(ErrorCode::NeedsForce, message, hint))
}

/// Returns a warning about an installer that seems never to report its end.
pub(super) fn note_on_reports(profile: &OsProfile) -> Option<Note> {
    (profile.kind == ProfileKind::Install && !profile.reports()).then(|| {
        Note::warning(format!(
            "no template of {} reports `done`, so its installations will end as unconfirmed; see finish.sh in \
                 the example profiles",
            profile.name
        ))
    })
}

fn put_version(version: &str, order: u64, profile: OsProfile) -> Put {
    let key = version_key(&profile.name, version);
    Put::setting(key, serde_json::to_string(&StoredVersion::new(order, profile)).ok())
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
