//! Derives the effect of a list of puts: the state afterwards, and the nodes whose effective values may differ.

use std::collections::{BTreeMap, BTreeSet};

use collective_db::internal_keys::RENAMED_FROM;
use collective_db::{Put, Values};
use collective_nodes::attributes::{Changed, Owner, PRESENT, Source, nodes_in};
use collective_nodes::schema;
use collective_types::name::{GroupName, NodeName};

use crate::lookups::owner_of;

/// The stored state after a write.
pub(super) type After<'a> = Changed<'a, Values>;

/// Returns the state after these puts.
fn apply<'a>(before: &'a Values, puts: &'a [Put]) -> After<'a> {
    let old_names: BTreeMap<_, _> =
        puts.iter().filter_map(|put| rename_of(before, put)).map(|(old, new)| (new, old)).collect();
    let change = |put: &'a Put| {
        let owner = owner_of(&put.entity)?;
        let value = match old_names.get(&owner) {
            // A rename encrypts secrets again, but they remain the same secrets.
            Some(old) if schema::is_sealed(&put.attribute) => old.own(before, &put.attribute),
            _ => put.value.as_deref(),
        };
        Some((owner, &*put.attribute, value))
    };
    Changed::new(before, puts.iter().filter_map(change))
}

/// Returns the old and the new name if a put renames a node or group.
fn rename_of(before: &Values, put: &Put) -> Option<(Owner, Owner)> {
    if &*put.attribute != RENAMED_FROM {
        return None;
    }
    let old = owner_of(&put.entity.namesake(put.value.as_deref()?)?)?;
    let new = owner_of(&put.entity)?;
    (!new.exists(before)).then_some((old, new))
}

/// One node before and after a write. A name is `None` if the node does not exist at that time.
#[derive(Debug)]
pub(super) struct AffectedNode {
    pub(super) old: Option<NodeName>,
    pub(super) new: Option<NodeName>,
}

impl AffectedNode {
    /// Returns whether the node is defined, removed or renamed.
    pub(super) fn changes_name(&self) -> bool {
        self.old != self.new
    }
}

/// The effect of a write on nodes and groups.
pub(super) struct Effect<'a> {
    pub(super) before: &'a Values,
    pub(super) after: After<'a>,
    /// The own attributes that change, without internal ones except [`PRESENT`].
    pub(super) written: BTreeMap<Owner, BTreeSet<&'a str>>,
    /// The old name of each renamed node and group, by its new name.
    pub(super) old_names: BTreeMap<Owner, Owner>,
    /// The nodes that are written, or that inherit from a written group.
    pub(super) nodes: Vec<AffectedNode>,
}

impl<'a> Effect<'a> {
    /// Derives the effect. It scans all nodes only if a group is written.
    pub(super) fn new(before: &'a Values, puts: &'a [Put]) -> Self {
        let mut written = BTreeMap::<_, BTreeSet<_>>::new();
        let mut old_names = BTreeMap::new();
        for (old, new) in puts.iter().filter_map(|put| rename_of(before, put)) {
            written.entry(old.clone()).or_default().insert(PRESENT);
            written.entry(new.clone()).or_default().insert(PRESENT);
            old_names.insert(new, old);
        }
        for puts in puts.chunk_by(|one, next| one.entity == next.entity) {
            let Some(owner) = owner_of(&puts[0].entity) else { continue };
            let is_change = |put: &&Put| {
                (&*put.attribute == PRESENT || !schema::is_internal(&put.attribute))
                    && owner.own(before, &put.attribute) != put.value.as_deref()
            };
            let mut attributes: BTreeSet<_> = puts.iter().filter(is_change).map(|put| &*put.attribute).collect();
            if !attributes.is_empty() {
                written.entry(owner).or_default().append(&mut attributes);
            }
        }
        let mut effect = Self { before, after: apply(before, puts), written, old_names, nodes: Vec::new() };
        effect.nodes = effect.affected_nodes();
        effect
    }

    /// Returns the groups that are written.
    pub(super) fn groups(&self) -> impl Iterator<Item = &GroupName> {
        self.written.keys().filter_map(|owner| if let Owner::Group(group) = owner { Some(group) } else { None })
    }

    /// Returns the names of all written attributes.
    pub(super) fn attributes(&self) -> BTreeSet<&'a str> {
        // `collect` would first copy the names of all nodes into one list.
        let mut names = BTreeSet::new();
        names.extend(self.written.values().flatten().copied());
        names
    }

    /// Returns whether an own attribute of a node or group changes. Moving it to a new name does not count.
    pub(super) fn assigns(&self, owner: &Owner, attribute: &str) -> bool {
        self.old_names.get(owner).unwrap_or(owner).own(self.before, attribute) != owner.own(&self.after, attribute)
    }

    /// Returns the existing nodes that a selection gains. `before` has the old names, and `after` the new ones.
    pub(super) fn gained(&self, before: &BTreeSet<NodeName>, after: BTreeSet<NodeName>) -> Vec<NodeName> {
        let is_gained = |node: &NodeName| {
            let old = self.old_names.get(&Owner::Node(node.clone())).and_then(as_node).unwrap_or(node);
            self.before.node_exists(old) && !before.contains(old)
        };
        after.into_iter().filter(is_gained).collect()
    }

    fn affected_nodes(&self) -> Vec<AffectedNode> {
        let written = self.written.keys().filter_map(as_node);
        let renamed_away: BTreeSet<_> = self.old_names.values().filter_map(as_node).collect();
        let names: BTreeSet<_> = written.chain(self.heirs()).filter(|node| !renamed_away.contains(node)).collect();
        let affected = |node: &NodeName| {
            let old = self.old_names.get(&Owner::Node(node.clone())).and_then(as_node).unwrap_or(node);
            let old = self.before.node_exists(old).then(|| old.clone());
            // A write to an unknown node counts as its definition, so that it cannot escape the checks.
            let new = (old.is_none() || self.after.node_exists(node)).then(|| node.clone());
            AffectedNode { old, new }
        };
        names.into_iter().map(affected).collect()
    }

    /// Returns the nodes that inherit from a written group. Those that join one are written themselves.
    fn heirs(&self) -> Vec<&'a NodeName> {
        let groups: BTreeSet<_> = self.groups().collect();
        if groups.is_empty() {
            return Vec::new();
        }
        nodes_in(self.before, |group| groups.contains(group))
    }
}

const fn as_node(owner: &Owner) -> Option<&NodeName> {
    if let Owner::Node(node) = owner { Some(node) } else { None }
}
