//! Reviews a write by its effect: compares the effective values of the affected nodes before and after it, decides
//! which rights that needs, and warns about addresses. It does not matter which command planned the write.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use collective_api::{DiscoveredMachine, ErrorCode, Note, Notes, Person, Refusal, Right, SSH_AUTHORITY, TPM_KEY};
use collective_db::internal_keys::{
    ACTION_PREFIX, HOOK_PREFIX, PROFILE_BEFORE_STAGING_PREFIX, PROFILE_CHANGES_PREFIX, PROFILE_PREFIX,
    PROFILE_VERSION_PREFIX, RIGHT_PREFIX, TOKEN_PREFIX,
};
use collective_db::{Entity, Put, ReservationRecord, Values};
use collective_nodes::addresses::{self, Address};
use collective_nodes::attributes::derived::Resolver;
use collective_nodes::attributes::{EVERYTHING, GROUPS, NODERANGE, Origin, Owner, PRESENT, Shown, Source, effective};
use collective_nodes::interfaces::names::DOMAIN;
use collective_nodes::schema::{self, MONITOR, SERVICE, SERVICE_TIMEOUT, bmc_password};
use collective_nodes::secrets::Keyring;
use collective_types::identity::MemberId;
use collective_types::name::{GroupName, NodeName};
use collective_types::roster::Roster;
use collective_types::time::WallTime;
use zeroize::Zeroizing;

use crate::attributes::address_cache::AddressCache;
use crate::deployment::networks::MemberNetworks;
use crate::deployment::pins::pinned_key;
use crate::deployment::{API_ARMED, trusts_every_boot};
use crate::lookups::{nodes_of, some_of};
use crate::placement::eligibility::RosterPlacement;
use crate::rights::effect::{AffectedNode, Effect};
use crate::rights::{
    Grant, Held, address_changes, address_owners, all_grants, covered, hidden_overlays, identities, inherited_secrets,
    kernel_arguments, lost_leases, names, private_files, secret_routes,
};

/// The circumstances of a write.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReviewContext<'a> {
    /// The user who requests it; `None` for an administrator.
    pub(crate) person: Option<&'a Person>,
    pub(crate) roster: &'a Roster,
    pub(crate) now: WallTime,
    /// Whether the values come from the history, and not from the user.
    pub(crate) is_undo: bool,
    /// Whether they come from the history or a backup.
    pub(crate) is_from_past: bool,
    /// The keys of secrets, if the write is a restore, undo or import, whose user must be warned about what it
    /// replaces.
    pub(crate) replay_keys: Option<&'a Keyring>,
    /// The machines that the members have discovered.
    pub(crate) discovered: &'a [DiscoveredMachine],
    pub(crate) addresses: &'a AddressCache,
    pub(crate) member_addresses: &'a BTreeMap<MemberId, Vec<SocketAddr>>,
}

/// The prefixes of the settings that belong to an OS profile.
const PROFILE_KEYS: [&str; 4] =
    [PROFILE_PREFIX, PROFILE_VERSION_PREFIX, PROFILE_BEFORE_STAGING_PREFIX, PROFILE_CHANGES_PREFIX];

/// The values that a review has compared with the nodes that the write does not change.
#[derive(Clone, Debug)]
pub(crate) enum Compared {
    Addresses(BTreeSet<Address>),
    /// More than can be listed.
    Everything,
}

impl Default for Compared {
    fn default() -> Self {
        Self::Addresses(BTreeSet::new())
    }
}

/// The result of a review that allows the write.
#[derive(Debug, Default)]
pub(crate) struct Review {
    /// Warnings for the user.
    pub(crate) warnings: Notes,
    /// Internal values that must be stored together with the write.
    pub(crate) puts: Vec<Put>,
    pub(crate) compared: Compared,
}

/// Reviews a write. Every write must pass it, also in a dry run.
///
/// The time is linear in the affected nodes. All nodes are scanned only if a group is written, or if the user's
/// rights are limited to a noderange and the write changes an address or concerns a node that it does not name
/// directly.
///
/// # Errors
/// A refusal that names the missing right.
pub(crate) fn review(before: &Values, puts: &[Put], context: ReviewContext<'_>) -> Result<Review, Refusal> {
    let held = context.person.map(|person| Held::by(person, before)).filter(|held| !held.has_everywhere(&Right::All));
    let effect = Effect::new(before, puts);
    if let Some(held) = &held {
        held.check_settings(puts)?;
        held.check_scope(&effect, context.now)?;
        held.check_assignments(&effect, context.is_undo)?;
        held.check_no_gain(&effect)?;
        held.check_unattended_trust(&effect, context.is_undo)?;
        held.check_pins(&effect)?;
        private_files::check_write(held, &effect)?;
        kernel_arguments::check(held, &effect)?;
    }
    let mut records = private_files::record_write(held.as_ref(), &effect, context.is_from_past);
    let resolver = Resolver::new(before);
    let attributes = effect.attributes();
    let mut nodes = Vec::from_iter(&effect.nodes);
    nodes.retain(|node| node.old.as_ref().is_none_or(|old| needs_full_review(&resolver, old, &attributes)));
    let check_names = || held.as_ref().map_or(Ok(()), |held| names::check(held, &effect, context.roster));
    if nodes.is_empty() && effect.groups().next().is_none() {
        return check_names().map(|()| Review { puts: records, ..Review::default() });
    }
    let placement = RosterPlacement::new(context.roster, before);
    let mut compares_identities = false;
    if let Some(held) = &held {
        held.check_programs(&effect, &nodes, context.is_undo)?;
        secret_routes::check(held, &effect, &nodes, placement.members())?;
        inherited_secrets::check(held, &effect, &nodes, context.is_undo)?;
        compares_identities = identities::are_at_stake(held, &effect, &nodes);
        if compares_identities {
            identities::check(held, &effect, context.discovered)?;
        }
    }
    let members = MemberNetworks::all(before, context.roster, context.member_addresses);
    let mut review = address_changes::review(held.as_ref(), &effect, &nodes, &placement, &members, context)?;
    check_names()?;
    review.warnings.splice(..0, lost_leases::warning(&effect, &nodes, &placement, &members));
    if compares_identities {
        review.compared = Compared::Everything;
    }
    review.warnings.extend(hidden_overlays::warning(&effect));
    review.warnings.extend(widened_rights(&effect));
    if let Some(keyring) = context.replay_keys {
        review.warnings.extend(replaced_credentials(&effect, keyring));
    }
    records.extend(secret_routes::removal_records(before, &nodes));
    records.extend(address_owners::records(&effect, &nodes, &placement, context.addresses));
    Ok(Review { puts: records, ..review })
}

/// Returns warnings about the nodes that get another BMC password or SSH certificate authority, own or inherited.
fn replaced_credentials(effect: &Effect<'_>, keyring: &Keyring) -> Notes {
    let mut warnings = Notes::new();
    for (name, what) in [(bmc_password::CURRENT, "BMC password"), (SSH_AUTHORITY, "SSH certificate authority")] {
        let read = |value: &str| keyring.read(name, value).map(Zeroizing::new);
        let mut replaced = Vec::new();
        for node in &effect.nodes {
            let (Some(old), Some(new)) = (&node.old, &node.new) else { continue };
            let before = effective(effect.before, old, name).map_or("", |found| found.value);
            let after = effective(&effect.after, new, name).map_or("", |found| found.value);
            if !before.is_empty() && before != after && read(before) != read(after) {
                replaced.push(new.clone());
            }
        }
        if !replaced.is_empty() {
            let nodes = some_of(&replaced);
            warnings.push(Note::warning(format!(
                "this replaces the {what} of {nodes}, but not on the machines themselves"
            )));
        }
    }
    warnings
}

/// Returns a warning for each right that a rename extends to more nodes, because a noderange selects or excludes by
/// name.
fn widened_rights(effect: &Effect<'_>) -> Notes {
    if effect.old_names.is_empty() {
        return Notes::new();
    }
    // The usual right is for a group that lists its nodes, and needs no scan.
    let is_static_group = |range: &&str| {
        GroupName::new(range).is_ok_and(|group| {
            effect.before.group_exists(&group) && effect.before.group_attribute(&group, NODERANGE).is_none()
        })
    };
    let mut gains = BTreeMap::new();
    let mut warnings = Notes::new();
    for Grant { to, right, noderange } in all_grants(effect.before) {
        let Some(range) = noderange.filter(|range| !is_static_group(range)) else { continue };
        let gained = gains.entry(range).or_insert_with(|| {
            effect.gained(
                &covered(effect.before, range).unwrap_or_default(),
                covered(&effect.after, range).unwrap_or_default(),
            )
        });
        if !gained.is_empty() {
            let nodes = some_of(gained);
            warnings.push(Note::warning(format!(
                "the new name gives {to} the right `{right}` for {nodes}, through {range}"
            )));
        }
    }
    warnings
}

/// Returns whether writing these attributes of a node may change its groups, addresses, leases, secrets, pin or programs.
/// The review of such a write depends on other nodes, so it stays valid only if no other such write is concurrent.
///
/// The names decide, unless an expression of the node computes such a value from one of the attributes.
pub fn needs_full_review<'a>(resolver: &Resolver<'a, Values>, node: &'a NodeName, attributes: &BTreeSet<&str>) -> bool {
    let is_sensitive = |name: &str| {
        addresses::is_indexed(name)
            || lost_leases::is_lease_attribute(name)
            || secret_routes::is_relevant(name)
            || is_program(name)
            || name == SSH_AUTHORITY
            || name == TPM_KEY
            || name == DOMAIN
    };
    attributes.iter().any(|name| matches!(*name, GROUPS | PRESENT) || is_sensitive(name))
        || resolver.depends_on(node, is_sensitive, |input| attributes.contains(input))
}

/// Returns whether an attribute makes the manager of a node run something.
fn is_program(attribute: &str) -> bool {
    attribute.starts_with(SERVICE) || attribute == SERVICE_TIMEOUT || attribute.starts_with(MONITOR)
}

/// Returns the right that a change of a service or monitor needs; `None` for other attributes and read-only monitors.
fn right_for_program(attribute: &str) -> Option<Right> {
    match attribute.strip_prefix(MONITOR) {
        Some(action) => (Right::of_action(action, &[]) != Right::Look).then(|| Right::Run(action.to_owned())),
        None => is_program(attribute).then_some(Right::Programs),
    }
}

impl Held<'_> {
    fn check_settings(&self, puts: &[Put]) -> Result<(), Refusal> {
        for put in puts.iter().filter(|put| put.entity == Entity::Settings) {
            let right = match &*put.attribute {
                // Users manage their own tokens, which the plan has checked.
                name if name.starts_with(TOKEN_PREFIX) => continue,
                name if name.starts_with(RIGHT_PREFIX) => Right::All,
                name if name.starts_with(HOOK_PREFIX) || name.starts_with(ACTION_PREFIX) => Right::Programs,
                name if PROFILE_KEYS.iter().any(|prefix| name.starts_with(prefix)) => Right::Programs,
                _ => Right::Members,
            };
            self.check_everywhere(&right, "change the settings of the collective")?;
        }
        Ok(())
    }

    /// Checks that the user's rights cover all affected nodes, before and after the write.
    fn check_scope(&self, effect: &Effect<'_>, now: WallTime) -> Result<(), Refusal> {
        // Removing a node ends its reservations.
        let gone = effect.nodes.iter().filter(|node| node.changes_name()).filter_map(|node| node.old.as_ref());
        let reserved = gone.filter(|node| ReservationRecord::in_force(effect.before, node, now).next().is_some());
        self.check_nodes(effect.before, &Right::Switch, "remove or rename the reserved", reserved)?;
        if self.has_everywhere(&Right::Edit) {
            return Ok(());
        }
        for (owner, attributes) in &effect.written {
            let Owner::Group(group) = owner else { continue };
            // Such a change concerns whichever nodes the group will have, and those are not known yet.
            if attributes.contains(PRESENT)
                || attributes.contains(NODERANGE)
                || group.as_str() == EVERYTHING
                || nodes_of(effect.before, &format!("@{group}")).unwrap_or_default().is_empty()
            {
                return self.check_everywhere(&Right::Edit, &format!("make this change to the group {group}"));
            }
        }
        let old = effect.nodes.iter().filter_map(|node| node.old.as_ref());
        self.check_nodes(effect.before, &Right::Edit, "change", old)?;
        let new = effect.nodes.iter().filter_map(|node| node.new.as_ref());
        self.check_nodes(&effect.after, &Right::Edit, "make this change, after which the right would not cover", new)
    }

    /// Checks the own values that the user assigns. They count even while other values override them.
    fn check_assignments(&self, effect: &Effect<'_>, is_undo: bool) -> Result<(), Refusal> {
        for (owner, attributes) in &effect.written {
            let is_restored = is_undo && !owner.exists(effect.before);
            if is_restored || !owner.exists(&effect.after) {
                continue;
            }
            for name in attributes.iter().filter(|name| effect.assigns(owner, name)) {
                let value = owner.own(&effect.after, name).unwrap_or_default();
                let what = || format!("change {name} of {owner}");
                match (right_for_program(name), owner) {
                    (Some(right), Owner::Node(node)) if right.takes_nodes() => {
                        self.check_nodes(&effect.after, &right, &format!("change {name} of"), [node])?;
                    }
                    (Some(right), _) => self.check_everywhere(&right, &what())?,
                    (None, _) if schema::is_sealed(name) => self.check_everywhere(&Right::Secrets, &what())?,
                    // Only a backup can contain such a value, and the user may have edited it.
                    (None, _) if schema::is_unsafe_address(name, value) => {
                        self.check_everywhere(&Right::All, &what())?;
                    }
                    (None, _) => {}
                }
            }
        }
        Ok(())
    }

    /// Checks the services and monitors that start, stop or change, whether they are own or inherited.
    fn check_programs(&self, effect: &Effect<'_>, nodes: &[&AffectedNode], is_undo: bool) -> Result<(), Refusal> {
        let (before, after) = (Resolver::new(effect.before), Resolver::new(&effect.after));
        let mut changed = BTreeMap::<_, Vec<_>>::new();
        for node in nodes {
            let old = node.old.as_ref().map(|node| before.values(node, is_program)).unwrap_or_default();
            let new = node.new.as_ref().map(|node| after.values(node, is_program)).unwrap_or_default();
            for name in old.keys().chain(new.keys()).copied().collect::<BTreeSet<_>>() {
                let (old, new) = (old.get(name), new.get(name));
                // A monitor ends with its node, and a new node gets the monitors that were set for the user's nodes.
                let is_implied = name.starts_with(MONITOR)
                    && match (&node.old, &node.new) {
                        (Some(_), Some(_)) => false,
                        (None, Some(_)) => {
                            is_undo || new.is_some_and(|new| self.is_granted_group(&Right::Edit, &new.from))
                        }
                        (_, None) => true,
                    };
                if !is_implied && old.map_or("", Shown::text) != new.map_or("", Shown::text) {
                    changed.entry(name).or_default().extend(node.new.as_ref().or(node.old.as_ref()));
                }
            }
        }
        for (name, nodes) in changed {
            if let Some(right) = right_for_program(name) {
                self.check_nodes(&effect.after, &right, &format!("change {name} of"), nodes)?;
            }
        }
        Ok(())
    }

    /// Returns whether a value comes from `everything`, or from a group for which the user was granted a right.
    pub(super) fn is_granted_group(&self, right: &Right, origin: &Origin) -> bool {
        let Origin::Group(group) = origin else { return false };
        let mut names = self.giving(right).filter_map(|grant| grant.noderange).flat_map(|range| range.split(','));
        group.as_str() == EVERYTHING || names.any(|name| name.trim_start_matches('@') == group.as_str())
    }

    /// Checks that no node begins to trust every boot, which hands its secrets to the whole boot network.
    fn check_unattended_trust(&self, effect: &Effect<'_>, is_undo: bool) -> Result<(), Refusal> {
        for AffectedNode { old, new, .. } in &effect.nodes {
            let Some(new) = new else { continue };
            let Some(value) = effective(&effect.after, new, API_ARMED) else { continue };
            let was_trusting = match old {
                Some(old) => trusts_every_boot(effect.before, old),
                None => is_undo || self.is_granted_group(&Right::Edit, &value.from),
            };
            if !was_trusting && trusts_every_boot(&effect.after, new) {
                return self.check_everywhere(&Right::Secrets, &format!("set {API_ARMED}=continuous for {new}"));
            }
        }
        Ok(())
    }

    /// Checks that no pin changes, and that no pinned node is removed. Another machine could then take its place.
    fn check_pins(&self, effect: &Effect<'_>) -> Result<(), Refusal> {
        for AffectedNode { old, new, .. } in &effect.nodes {
            let before = old.as_ref().and_then(|node| pinned_key(effect.before, node));
            let after = new.as_ref().and_then(|node| pinned_key(&effect.after, node));
            let what = match (old, new) {
                _ if before == after => continue,
                (_, Some(node)) => format!("change {TPM_KEY} of {node}"),
                (Some(node), None) => format!("remove {node}, which is known by its TPM"),
                (None, None) => continue,
            };
            return self.check_everywhere(&Right::Secrets, &what);
        }
        Ok(())
    }

    /// Checks that the write brings no existing node under one of the user's own rights.
    fn check_no_gain(&self, effect: &Effect<'_>) -> Result<(), Refusal> {
        let limited = self.grants.iter().map(|grant| &grant.right).filter(|right| !self.has_everywhere(right));
        let limited: BTreeSet<_> = limited.collect();
        if limited.is_empty() || !self.may_change_coverage(effect) {
            return Ok(());
        }
        for right in limited {
            let gained = effect.gained(&self.nodes(effect.before, right), self.nodes(&effect.after, right));
            if !gained.is_empty() {
                let (user, nodes) = (&self.person.user, some_of(&gained));
                let message = format!("{user} may not make this change: it would give {user} `{right}` for {nodes}");
                return Err(Refusal::new(ErrorCode::Permission, message, "use sudo, or ask somebody else to make it"));
            }
        }
        Ok(())
    }

    /// Returns whether the noderanges of the user's rights may select other nodes after the write.
    fn may_change_coverage(&self, effect: &Effect<'_>) -> bool {
        let attributes = effect.attributes();
        let dynamic = effect.before.groups().filter_map(|group| effect.before.group_attribute(group, NODERANGE));
        let mut ranges = self.grants.iter().filter_map(|grant| grant.noderange).chain(dynamic);
        [GROUPS, NODERANGE, PRESENT].iter().any(|name| attributes.contains(name))
            || (!attributes.is_empty() && ranges.any(|range| range.contains(['=', '~'])))
    }
}
