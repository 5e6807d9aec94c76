//! Ensures that a user without the right `secrets` gives no node the private files of other users' images and overlays.
//!
//! A node may have the private files of what an administrator has given it, and its users may pass that on to their
//! other nodes. `Access` stores the two cases in which the attributes of a node do not show this.

use std::collections::BTreeSet;

use collective_api::{
    Note, OVERLAY_FILE, OVERLAY_KEY, OVERLAYS, OsProfile, PRIVATE_MARK, Person, Refusal, Right, call, overlay_names,
    stored_name,
};
use collective_db::internal_keys::PRIVATE_FILES;
use collective_db::{Put, Values};
use collective_nodes::attributes::{EVERYTHING, GROUPS, Source};
use collective_types::count::count;
use collective_types::name::{GroupName, NodeName};
use collective_types::time::WallTime;
use serde::{Deserialize, Serialize};

use crate::audit_text::AuditTarget;
use crate::deployment::removed_nodes::RemovedNode;
use crate::deployment::{BootData, PENDING_PROFILE, PROFILE, put, put_json, value_of};
use crate::lookups::{fold, some_of};
use crate::planner::Planner;
use crate::plans::PlannedWrite;
use crate::requests::{Audit, Write};
use crate::rights::Held;
use crate::rights::effect::Effect;

/// The exceptions of one node, by the names of images and overlays.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Access {
    /// The names that a tenant assigned while they had no private files. Files added later are withheld from the node.
    withheld: BTreeSet<String>,
    /// The names that the node was allowed to have and a tenant has removed. The tenant may assign them again.
    returnable: BTreeSet<String>,
}

impl Access {
    fn of(values: &Values, node: &NodeName) -> Self {
        values.node_attribute(node, PRIVATE_FILES).and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
    }

    /// Returns the put that stores it, if it differs from the stored one.
    fn put(&self, values: &Values, node: &NodeName) -> Option<Put> {
        if *self == Self::of(values, node) {
            return None;
        }
        Some(if *self == Self::default() {
            put(node, PRIVATE_FILES, None)
        } else {
            put_json(node, PRIVATE_FILES, self)
        })
    }
}

/// The kind of user who changes the images and overlays of nodes.
enum Giver {
    /// An administrator, or a user with the right `secrets`.
    Trusted,
    /// A user with rights for all nodes, who can take nothing from another tenant.
    Operator,
    /// A user with rights for some nodes, whose nodes may have the private files of these names.
    Tenant(BTreeSet<String>),
}

impl Giver {
    fn new(held: Option<&Held<'_>>, values: &Values, right: &Right) -> Self {
        let Some(held) = held.filter(|held| !held.has_everywhere(&Right::Secrets)) else { return Self::Trusted };
        if held.has_everywhere(right) {
            return Self::Operator;
        }
        let mut allowed = BTreeSet::new();
        for node in held.nodes(values, right).iter() {
            let access = Access::of(values, node);
            allowed.extend(&profiles_of(values, node) - &access.withheld);
            allowed.extend(access.returnable);
        }
        Self::Tenant(allowed)
    }

    fn give(&self, access: &mut Access, name: &str) {
        match self {
            Self::Tenant(allowed) if !allowed.contains(name) => {
                access.withheld.insert(name.to_owned());
            }
            Self::Trusted | Self::Tenant(_) => {
                access.withheld.remove(name);
            }
            Self::Operator => {}
        }
        access.returnable.remove(name);
    }

    fn take(&self, access: &mut Access, name: &str) {
        if matches!(self, Self::Trusted) {
            access.returnable.clear();
        } else if !access.withheld.contains(name) {
            access.returnable.insert(name.to_owned());
        }
    }
}

/// Returns the images and overlays whose private files a node must not get.
pub(crate) fn withheld_from(values: &Values, node: &NodeName) -> BTreeSet<String> {
    Access::of(values, node).withheld
}

/// Returns the puts that let nodes get the private files of an image or overlay.
pub(crate) fn allow(values: &Values, nodes: &[NodeName], profile: &str) -> Vec<Put> {
    let mut puts = Vec::new();
    for node in nodes {
        let mut access = Access::of(values, node);
        access.withheld.remove(stored_name(profile));
        puts.extend(access.put(values, node));
    }
    puts
}

/// Returns the put that adds the restrictions of a node in a backup to those that it has. Unlike a revision, they are
/// not outdated by a later boot.
pub(crate) fn restore(values: &Values, node: &NodeName, saved: &str) -> Option<Put> {
    if !values.node_exists(node) {
        return None;
    }
    let saved: Access = serde_json::from_str(saved).ok()?;
    let mut access = Access::of(values, node);
    // What the node may get back is a permission, and so must not be added to a newer record.
    if access == Access::default() {
        access.returnable = saved.returnable;
    }
    access.withheld.extend(saved.withheld);
    access.put(values, node)
}

/// Returns the puts that record who has deployed a profile to nodes. `person` is none for an administrator.
pub(crate) fn record_deployment(
    values: &Values,
    person: Option<&Person>,
    nodes: &[NodeName],
    profile: &str,
) -> Vec<Put> {
    let giver = Giver::new(person.map(|person| Held::by(person, values)).as_ref(), values, &Right::Deploy);
    let profile = stored_name(profile);
    let mut puts = Vec::new();
    for node in nodes {
        let mut access = Access::of(values, node);
        let old = value_of(values, node, PROFILE);
        if !old.is_empty() && stored_name(&old) != profile {
            giver.take(&mut access, stored_name(&old));
        }
        giver.give(&mut access, profile);
        puts.extend(access.put(values, node));
    }
    puts
}

/// Like [`record_deployment`], for a write of attributes. `is_from_past` is set for an undo or restore.
pub(super) fn record_write(held: Option<&Held<'_>>, effect: &Effect<'_>, is_from_past: bool) -> Vec<Put> {
    let is_trusted = held.is_none_or(|held| held.has_everywhere(&Right::Secrets));
    let mut giver = None;
    let mut puts = Vec::new();
    for node in &effect.nodes {
        let Some(new_name) = &node.new else { continue };
        // A rename moves the record. It lifts no restriction, but an expression may select other overlays afterwards.
        let name = node.old.as_ref().unwrap_or(new_name);
        if is_trusted && name != new_name {
            continue;
        }
        let mut access = Access::of(effect.before, name);
        if is_from_past && node.old.is_none() {
            access.withheld = RemovedNode::read(effect.before, name).withheld;
        }
        if is_trusted && access == Access::default() {
            continue;
        }
        // The node may be passing to another tenant.
        if is_trusted && effect.before.node_attribute(name, GROUPS) != effect.after.node_attribute(name, GROUPS) {
            access.returnable.clear();
        }
        let old = node.old.as_ref().map(|old| profiles_of(effect.before, old)).unwrap_or_default();
        let new = profiles_of(&effect.after, new_name);
        if old != new {
            let giver = giver.get_or_insert_with(|| Giver::new(held, effect.before, &Right::Edit));
            old.difference(&new).for_each(|taken| giver.take(&mut access, taken));
            // An administrator who brings a value back has not chosen it, so its restriction stays.
            if !(is_trusted && is_from_past) {
                new.difference(&old).for_each(|given| giver.give(&mut access, given));
            }
        }
        puts.extend(access.put(effect.before, name));
    }
    puts
}

/// Returns a warning if nodes that have an image or overlay will not get the private files of its new version.
pub(crate) fn notes_on_version(data: BootData<'_>, profile: &OsProfile) -> Option<Note> {
    if !may_be_private(data.values, profile) {
        return None;
    }
    let name = &profile.name;
    let is_denied = |node: &&NodeName| {
        withheld_from(data.values, node).contains(name) && profiles_of(data.values, node).contains(name)
    };
    let denied: Vec<_> = data.values.nodes().filter(is_denied).cloned().collect();
    (!denied.is_empty()).then(|| {
        Note::warning(format!(
            "no private files of {name} reach {}, to which a user without the right `secrets` has given it; to \
                 allow that",
            some_of(&denied)
        ))
        .with_command(format!("collective os allow {name} '{}'", fold(&denied)))
    })
}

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

/// Checks that a profile has no private files, or that one of the nodes for which the user has `right` has or had it.
pub(super) fn check(held: &Held<'_>, values: &Values, right: &Right, profile: &str) -> Result<(), Refusal> {
    let profile = stored_name(profile);
    if held.has_everywhere(&Right::Secrets) || !may_have_private_files(values, profile) {
        return Ok(());
    }
    let has_it = |node: &NodeName| {
        profiles_of(values, node).contains(profile) || Access::of(values, node).returnable.contains(profile)
    };
    if held.nodes(values, right).iter().any(has_it) {
        return Ok(());
    }
    held.check_everywhere(
        &Right::Secrets,
        &format!("give a node the private files of {profile}, which none of your nodes has"),
    )
}

/// The database has only the hash of an image's overlay. But the key exists only once some overlay has had a private
/// file.
fn may_have_private_files(values: &Values, profile: &str) -> bool {
    // A profile depends on neither the generation nor the time.
    let data = BootData { values, generation: 0, now: WallTime(0) };
    match data.profile(profile) {
        Some(found) => may_be_private(values, &found),
        // Another rack's image or overlay may get this name later.
        None => has_overlay_key(values),
    }
}

fn may_be_private(values: &Values, profile: &OsProfile) -> bool {
    if profile.is_overlay() {
        profile.templates.contains_key(PRIVATE_MARK)
    } else {
        profile.has_private_system_files() || (has_overlay_key(values) && profile.files.contains_key(OVERLAY_FILE))
    }
}

pub(super) fn exists(values: &Values, profile: &str) -> bool {
    BootData { values, generation: 0, now: WallTime(0) }.profile(profile).is_some()
}

fn has_overlay_key(values: &Values) -> bool {
    GroupName::new(EVERYTHING).is_ok_and(|group| values.group_attribute(&group, OVERLAY_KEY).is_some())
}

/// Returns the profiles that a node boots or is about to, and its named overlays.
pub(super) fn profiles_of(source: &impl Source, node: &NodeName) -> BTreeSet<String> {
    let [profile, pending, overlays] = [PROFILE, PENDING_PROFILE, OVERLAYS].map(|name| value_of(source, node, name));
    let names = [profile.trim(), pending.trim()].into_iter().chain(overlay_names(&overlays));
    names.filter(|name| !name.is_empty()).map(|name| stored_name(name).to_owned()).collect()
}

impl Audit for call::AllowPrivateFiles {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.nodes).argument(&self.profile)
    }
}

impl Write for call::AllowPrivateFiles {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        let Self { profile, nodes } = self;
        planner.boot_data().profile_named(profile)?;
        let puts = allow(&planner.values, &planner.some_nodes(nodes)?, profile);
        let message = format!("the private files of {profile} are now allowed on {}", count(puts.len(), "more node"));
        Ok(PlannedWrite { puts, message, ..PlannedWrite::default() })
    }
}
