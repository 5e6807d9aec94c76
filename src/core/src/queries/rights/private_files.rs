//! Ensures that a user without the right `secrets` gives no node the private overlay files of other users' images.

use std::collections::BTreeSet;

use collective_api::{OVERLAY_FILE, OVERLAY_KEY, OVERLAYS, PRIVATE_MARK, Refusal, Right, overlay_names};
use collective_db::Values;
use collective_nodes::attributes::{EVERYTHING, Source};
use collective_types::name::{GroupName, NodeName};
use collective_types::time::WallTime;

use super::Held;
use super::effect::Effect;
use crate::queries::boot::profiles::stored_name;
use crate::queries::boot::{BootData, PENDING_PROFILE, PROFILE, value_of};

/// Checks each image that a write gives to a node, directly or through a group.
pub(super) fn check_write(held: &Held<'_>, effect: &Effect<'_>) -> Result<(), Refusal> {
    if held.has_everywhere(&Right::Secrets) || !has_overlay_key(effect.before) {
        return Ok(());
    }
    let mut given = BTreeSet::new();
    for node in &effect.nodes {
        let Some(new) = &node.new else { continue };
        let old = node.old.as_ref().map(|old| profiles_of(effect.before, old)).unwrap_or_default();
        given.extend(profiles_of(&effect.after, new).difference(&old).cloned());
    }
    given.iter().try_for_each(|profile| check(held, effect.before, &Right::Edit, profile))
}

/// Checks that a profile has no private files, or that one of the nodes for which the user has `right` has it already.
pub(super) fn check(held: &Held<'_>, values: &Values, right: &Right, profile: &str) -> Result<(), Refusal> {
    let profile = stored_name(profile);
    if held.has_everywhere(&Right::Secrets) || !may_have_private_files(values, profile) {
        return Ok(());
    }
    if held.nodes(values, right).iter().any(|node| profiles_of(values, node).contains(profile)) {
        return Ok(());
    }
    held.check_everywhere(
        &Right::Secrets,
        &format!("give a node the overlay of {profile}, which none of your nodes has"),
    )
}

/// The database has only the hash of an image's overlay. But the key exists only once some overlay has had a private file.
fn may_have_private_files(values: &Values, profile: &str) -> bool {
    // A profile depends on neither the generation nor the time.
    let data = BootData { values, generation: 0, now: WallTime(0) };
    match data.profile(profile) {
        Some(found) if found.is_overlay() => found.templates.contains_key(PRIVATE_MARK),
        Some(found) => has_overlay_key(values) && found.files.contains_key(OVERLAY_FILE),
        // Another rack's image or overlay may get this name later.
        None => has_overlay_key(values),
    }
}

pub(super) fn exists(values: &Values, profile: &str) -> bool {
    BootData { values, generation: 0, now: WallTime(0) }.profile(profile).is_some()
}

fn has_overlay_key(values: &Values) -> bool {
    GroupName::new(EVERYTHING).is_ok_and(|group| values.group_attribute(&group, OVERLAY_KEY).is_some())
}

/// Returns the profiles that a node boots or is about to, and its named overlays.
fn profiles_of(source: &impl Source, node: &NodeName) -> BTreeSet<String> {
    let [profile, pending, overlays] = [PROFILE, PENDING_PROFILE, OVERLAYS].map(|name| value_of(source, node, name));
    let names = [profile.trim(), pending.trim()].into_iter().chain(overlay_names(&overlays));
    names.filter(|name| !name.is_empty()).map(|name| stored_name(name).to_owned()).collect()
}
