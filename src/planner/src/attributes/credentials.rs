//! Keeps a restore, undo or import from replacing credentials that machines depend on: BMC passwords that `bmcpassword`
//! has rotated, SSH certificate authorities, and the key of overlays. The review warns about any other change of the
//! first two.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

use collective_api::{ErrorCode, Note, OLD_SSH_AUTHORITY, OVERLAY_KEY, Refusal, Right, SSH_AUTHORITY, TPM_KEY};
use collective_db::internal_keys::TRUSTED_HOST_KEY;
use collective_db::{Entity, Put};
use collective_nodes::attributes::{Changed, EVERYTHING, PRESENT, Source};
use collective_nodes::schema::CONTROLLER;
use collective_nodes::schema::bmc_password::{CHANGED, CURRENT, NEXT, PENDING};
use collective_types::name::NodeName;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use crate::deployment::pins::keep_pins;
use crate::deployment::{put, value_of};
use crate::lookups::{owner_of, some_of};
use crate::planner::Planner;
use crate::plans::{PlannedWrite, describe};
use crate::rights::needs::has_right;
use crate::undo::as_typed;

/// The internal attribute of a removed node or group with its encrypted SSH certificate authority.
const LAST_AUTHORITY: &str = "!ssh-authority";
/// The internal attribute of a removed node with its [`Rotation`]. A new node of the same name takes it over.
const LAST_ROTATION: &str = "!bmc-password";
/// The SSH host key of a node.
const HOST_KEY: &str = "pubkeys.ssh";
/// The attributes that `bmcpassword` writes.
const ROTATED: [&str; 4] = [CURRENT, NEXT, PENDING, CHANGED];

/// The keys of the group `everything` that a replay keeps, each with the reason.
const COMMON_KEYS: [(&str, &str); 2] = [
    (OVERLAY_KEY, "the private files of stored images and overlays are encrypted with it"),
    (OLD_SSH_AUTHORITY, "nodes may trust only that authority until `os ca retire`"),
];

/// Where the values of a write come from, if the user has not typed them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Replay {
    Import,
    Restore,
    Undo,
}

/// The values that `bmcpassword` has stored for a node.
#[derive(Serialize, Deserialize)]
struct Rotation {
    /// The address of the BMC.
    bmc: String,
    /// The own values of [`ROTATED`], with the passwords encrypted.
    values: BTreeMap<String, String>,
}

impl Rotation {
    fn get(&self, attribute: &str) -> Option<&str> {
        self.values.get(attribute).map(String::as_str)
    }

    /// Returns whether it is later than a password with this time of change. Times in RFC 3339 sort like their texts.
    fn is_later_than(&self, changed: Option<&str>) -> bool {
        changed < self.get(CHANGED) || (changed == self.get(CHANGED) && self.get(PENDING).is_some())
    }
}

impl Planner {
    /// Returns the rotation of an existing node; none if `bmcpassword` has never changed it.
    fn rotation(&self, node: &NodeName) -> Option<Rotation> {
        let own = |name: &str| self.values.node_attribute(node, name).filter(|value| !value.is_empty());
        own(CHANGED).or(own(PENDING))?;
        let values = ROTATED.iter().filter_map(|name| Some(((*name).to_owned(), own(name)?.to_owned())));
        Some(Rotation { bmc: value_of(&self.values, node, CONTROLLER), values: values.collect() })
    }

    /// Returns the puts that remember the credentials of the nodes and groups that a plan removes. Their machines still
    /// have the password and trust the authority.
    pub(crate) fn remember_credentials(&self, puts: &[Put]) -> Vec<Put> {
        let mut remembered = Vec::new();
        for Put { entity, .. } in puts.iter().filter(|put| &*put.attribute == PRESENT && put.value.is_none()) {
            if let Entity::Node(node) = entity
                && let Some(rotation) = self.rotation(node)
            {
                remembered.push(put(node, LAST_ROTATION, serde_json::to_string(&rotation).ok().as_deref()));
            }
            remembered.extend(self.remember_moves(entity));
            if let Some(authority) = self.values.get(entity, SSH_AUTHORITY).filter(|stored| !stored.is_empty()) {
                let value = Some(authority.to_owned());
                remembered.push(Put { entity: entity.clone(), attribute: LAST_AUTHORITY.into(), value });
            }
        }
        remembered
    }

    /// Returns an internal attribute of the node or group that has this name, or had it last.
    pub(super) fn remembered(&self, entity: &Entity, attribute: &str) -> Option<String> {
        self.values.all_by_id(&self.values.last_holder(entity), attribute).into_iter().next()
    }

    fn remembered_rotation(&self, node: &Entity) -> Option<Rotation> {
        serde_json::from_str(&self.remembered(node, LAST_ROTATION)?).ok()
    }

    /// Passes the rotations of removed nodes to the new nodes that reuse their names, for a later restore.
    pub(crate) fn carry_over_rotations(&self, plan: &mut PlannedWrite) {
        // A rename moves all values as they are.
        if plan.stored_as.is_some() {
            return;
        }
        let mut nodes = BTreeSet::new();
        for new in plan.puts.iter().filter(|put| is_definition(put)) {
            if let (Entity::Node(node), Some(rotation)) = (&new.entity, self.remembered(&new.entity, LAST_ROTATION)) {
                plan.bookkeeping.push(put(node, LAST_ROTATION, Some(&rotation)));
                nodes.insert(node.clone());
            }
        }
        if !nodes.is_empty() {
            // A definition clears what is left of the removed node.
            plan.puts.retain(|put| &*put.attribute != LAST_ROTATION);
            plan.notes.push(lost_note(&Vec::from_iter(nodes)));
        }
    }

    /// Changes a plan so that it keeps rotated BMC passwords and SSH certificate authorities, and says so in its notes.
    pub(crate) fn keep_credentials(&self, plan: &mut PlannedWrite, replay: Replay) -> Result<(), Refusal> {
        plan.is_replay = true;
        // A rename moves all values as they are.
        if plan.stored_as.is_some() {
            return Ok(());
        }
        self.keep_common_keys(plan, replay)?;
        if replay == Replay::Restore {
            plan.puts.retain(|put| !self.replaces_trusted_host_key(put));
            self.keep_addresses_of_renamed(plan);
        }
        let pinned = keep_pins(&self.values, &mut plan.puts);
        if !pinned.is_empty() {
            plan.notes.push(Note::info(format!("{TPM_KEY} of {} is kept", some_of(&pinned))));
        }
        self.keep_moved_bmcs(plan);
        self.revive_pending_moves(plan);
        self.keep_passwords(plan, replay);
        self.revive_passwords(plan, replay)?;
        self.revive_authorities(plan, replay);
        self.keep_authorities(plan, replay)
    }

    /// Keeps the key of overlays and the authority before the last rotation. Only an undo may replace the key of
    /// overlays, with the one that it had replaced.
    fn keep_common_keys(&self, plan: &mut PlannedWrite, replay: Replay) -> Result<(), Refusal> {
        let mut reasons = Vec::new();
        for (attribute, reason) in COMMON_KEYS {
            let is_replacement =
                |put: &Put| &*put.attribute == attribute && is_everything(&put.entity) && self.replaces_value(put);
            let Some(place) = plan.puts.iter().position(is_replacement) else { continue };
            if replay == Replay::Undo && attribute == OVERLAY_KEY && !is_clearing(&plan.puts[place]) {
                plan.notes.push(Note::warning(format!("the earlier {OVERLAY_KEY} cannot decrypt the private files that were stored since; to store them \
                 again")).with_command("collective os overlay NAME DIR"));
            } else {
                plan.puts.retain(|put| !is_replacement(put));
                reasons.push(format!("{attribute} is kept, because {reason}"));
            }
        }

        // A backup or an export usually differs only in that it is older than these keys.
        if replay != Replay::Undo || reasons.is_empty() {
            return Ok(());
        }
        if changes_nothing(plan) {
            let message = format!("nothing is left to undo: {}", reasons.join("; "));
            return Err(Refusal::new(ErrorCode::BadData, message, "collective attrib history --group everything"));
        }
        plan.notes.extend(reasons);
        Ok(())
    }

    /// Returns whether a put writes an attribute that has a value which is not blank.
    fn replaces_value(&self, put: &Put) -> bool {
        self.values.get(&put.entity, &put.attribute).is_some_and(|stored| !stored.is_empty())
    }

    /// Returns whether a put replaces the host key that a node has reported. An image has a new one after each boot.
    fn replaces_trusted_host_key(&self, put: &Put) -> bool {
        let stored = |name| self.values.get(&put.entity, name);
        &*put.attribute == HOST_KEY && stored(HOST_KEY).is_some() && stored(HOST_KEY) == stored(TRUSTED_HOST_KEY)
    }

    /// Keeps the rotated passwords of existing nodes.
    fn keep_passwords(&self, plan: &mut PlannedWrite, replay: Replay) {
        // An undo refuses the changes of `bmcpassword`, and keeps values that were written later.
        if replay == Replay::Undo {
            return;
        }
        let mut kept = BTreeSet::new();
        for (node, change_time) in written_passwords(&plan.puts) {
            let Some(rotation) = self.rotation(node) else { continue };
            // A restore writes every difference, so its backup has the same rotation and may repair a mistyped
            // password.
            let unwritten = if replay == Replay::Restore { rotation.get(CHANGED) } else { None };
            if rotation.is_later_than(change_time.map_or(unwritten, |put| put.value.as_deref())) {
                kept.insert(node.clone());
            }
        }
        if !kept.is_empty() {
            plan.puts.retain(|put| !is_rotated_of(put, &kept));
            plan.notes.push(kept_note(kept));
        }
    }

    /// Gives removed nodes their rotated passwords back, if the plan defines them again or gives a namesake their BMC.
    fn revive_passwords(&self, plan: &mut PlannedWrite, replay: Replay) -> Result<(), Refusal> {
        let may_set = plan.is_undo || self.person().is_none_or(|it| has_right(&self.values, it, &Right::Secrets));
        let (mut revived, mut lost, mut values) = (BTreeSet::new(), Vec::new(), Vec::new());
        let puts = &plan.puts;
        let written = LazyCell::new(|| written_passwords(puts));
        let changes =
            puts.iter().filter_map(|put| Some((owner_of(&put.entity)?, &*put.attribute, put.value.as_deref())));
        let after = LazyCell::new(|| Changed::new(&self.values, changes));
        let entities: BTreeSet<_> = puts.iter().map(|put| &put.entity).collect();
        for entity in entities {
            let (Entity::Node(node), Some(rotation)) = (entity, self.remembered_rotation(entity)) else { continue };
            let had_bmc = || value_of(&self.values, node, CONTROLLER) == rotation.bmc;
            let gets_bmc = || value_of(&*after, node, CONTROLLER) == rotation.bmc;
            let is_returning = if self.values.node_exists(node) {
                self.rotation(node).is_none() && !had_bmc() && gets_bmc()
            } else {
                after.node_exists(node)
            };
            if !is_returning {
                continue;
            }
            let change_time = written.get(node).copied().flatten();
            if !rotation.is_later_than(change_time.and_then(|put| put.value.as_deref())) {
                continue;
            }
            // A file may describe another machine under the same name.
            if may_set && (replay != Replay::Import || gets_bmc()) {
                values.extend(rotation.values.iter().map(|(name, value)| put(node, name, Some(value))));
                revived.insert(node.clone());
            } else {
                lost.push(node.clone());
            }
        }
        drop((written, after));
        if !lost.is_empty() {
            plan.notes.push(lost_note(&lost));
        }
        if !revived.is_empty() {
            self.sealer().seal(&mut values)?;
            plan.puts.retain(|put| !is_rotated_of(put, &revived));
            plan.puts.extend(values);
            plan.notes.push(kept_note(revived));
        }
        Ok(())
    }

    /// Gives removed nodes and groups that the plan defines again their last authority, in place of an older one.
    fn revive_authorities(&self, plan: &mut PlannedWrite, replay: Replay) {
        // The undo of a removal brings back the values at that time.
        if replay == Replay::Undo {
            return;
        }
        let mut differing = Vec::new();
        for put in plan.puts.iter_mut().filter(|put| &*put.attribute == SSH_AUTHORITY && put.value.is_some()) {
            if owner_of(&put.entity).is_none_or(|owner| owner.exists(&self.values)) {
                continue;
            }
            let Some(last) = self.remembered(&put.entity, LAST_AUTHORITY) else { continue };
            let keyring = self.sealer().keyring();
            let open = |stored: &str| keyring.read(SSH_AUTHORITY, stored).map(Zeroizing::new);
            if replay == Replay::Restore && !is_clearing(put) && put.value.as_deref().and_then(open) != open(&last) {
                differing.push(put.entity.clone());
            }
            put.value = Some(last);
            plan.notes.push(format!("{} gets back its last SSH certificate authority", put.entity));
        }
        plan.notes.extend(warn_about_other_authority(&differing));
    }

    /// Keeps the SSH certificate authorities. Only an undo may replace one, with the one that it had replaced.
    fn keep_authorities(&self, plan: &mut PlannedWrite, replay: Replay) -> Result<(), Refusal> {
        let is_removal = |put: &&Put| &*put.attribute == PRESENT && put.value.is_none();
        let removed: BTreeSet<_> = plan.puts.iter().filter(is_removal).map(|put| put.entity.clone()).collect();
        let loses_authority = |put: &mut Put| {
            &*put.attribute == SSH_AUTHORITY
                && self.replaces_value(put)
                && (replay != Replay::Undo || is_clearing(put))
                && !removed.contains(&put.entity)
        };
        let mut kept = Vec::new();
        let mut differing = Vec::new();
        for put in plan.puts.extract_if(.., loses_authority) {
            if replay == Replay::Restore && !is_clearing(&put) {
                differing.push(put.entity);
            } else {
                kept.push(put.entity);
            }
        }
        plan.notes.extend(warn_about_other_authority(&differing));

        let Some(first) = kept.first() else { return Ok(()) };
        let message = format!("{}, because installed nodes trust it", authority_is_kept(first, kept.len()));
        let hint = format!("to give it up: collective attrib {} -c {SSH_AUTHORITY}", as_typed(first));
        if replay == Replay::Undo && changes_nothing(plan) {
            return Err(Refusal::new(ErrorCode::BadData, format!("nothing is left to undo: {message}"), hint));
        }
        plan.notes.push(format!("{message}; {hint}"));
        Ok(())
    }
}

/// Returns the warning of a restore that leaves these nodes and groups with other authorities than the backup's.
fn warn_about_other_authority(owners: &[Entity]) -> Option<Note> {
    let first = owners.first()?;
    Some(
        Note::warning(format!(
            "{}, although the backup has another one. Nodes that trust only the backup's refuse the members' \
                 logins, so they cannot be synced until they are deployed again. To take the backup's instead, \
                 clear this one and then repeat the restore",
            authority_is_kept(first, owners.len())
        ))
        .with_command(format!("collective attrib {} -c {SSH_AUTHORITY}", as_typed(first))),
    )
}

fn authority_is_kept(first: &Entity, owners: usize) -> String {
    let more = if owners > 1 { format!(" and {} more", owners - 1) } else { String::new() };
    format!("the SSH certificate authority of {first}{more} is kept")
}

fn is_clearing(put: &Put) -> bool {
    put.value.as_deref().is_none_or(str::is_empty)
}

fn changes_nothing(plan: &PlannedWrite) -> bool {
    plan.puts.iter().all(|put| describe(put).is_none())
}

/// Returns the nodes of which puts write any of [`ROTATED`], each with the put of [`CHANGED`] if there is one.
fn written_passwords(puts: &[Put]) -> BTreeMap<&NodeName, Option<&Put>> {
    let mut nodes = BTreeMap::new();
    for put in puts.iter().filter(|put| ROTATED.contains(&&*put.attribute)) {
        let Entity::Node(node) = &put.entity else { continue };
        let change_time = nodes.entry(node).or_default();
        if &*put.attribute == CHANGED {
            *change_time = Some(put);
        }
    }
    nodes
}

fn is_rotated_of(put: &Put, nodes: &BTreeSet<NodeName>) -> bool {
    matches!(&put.entity, Entity::Node(node) if ROTATED.contains(&&*put.attribute) && nodes.contains(node))
}

fn is_everything(entity: &Entity) -> bool {
    matches!(entity, Entity::Group(group) if group.as_str() == EVERYTHING)
}

fn is_definition(put: &Put) -> bool {
    &*put.attribute == PRESENT && put.value.is_some()
}

fn lost_note(nodes: &[NodeName]) -> Note {
    Note::caution(format!(
        "the BMC password that bmcpassword had set on the removed {} is not brought back; for that, undo \
                 the removal instead",
        some_of(nodes)
    ))
}

fn kept_note(nodes: BTreeSet<NodeName>) -> String {
    format!("BMC passwords that bmcpassword has changed are kept: {}", some_of(&Vec::from_iter(nodes)))
}
