//! Finds the group memberships and values that have left an inventory, for `node import --prune`. The [`Kind`] of an
//! attribute decides whether its value is cleared.

mod identities;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use collective_nodes::addresses::Placement;
use collective_nodes::attributes::{
    Changed, EVERYTHING, GROUPS, Lineage, NODERANGE, Owner, PRESENT, Source, groups_of,
};
use collective_nodes::schema::{self, CANDIDATES, Kind, MANAGER};
use collective_types::name::{AttributeName, GroupName, NodeName};
use serde::{Deserialize, Serialize};

use super::Inventory;

/// What a file claims to describe.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Coverage {
    /// Its [`Scope`]. All formats of other tools have this coverage.
    #[default]
    Scope,
    /// All nodes and groups, with all their attributes.
    Everything,
    /// The nodes of this noderange, with all their attributes.
    Noderange(String),
}

/// The options for the removal of nodes. Each is a key of [`Reading`](crate::Reading).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pruning {
    /// The noderange within which nodes are removed.
    pub noderange: Option<String>,
    /// Whether all removals are confirmed.
    pub yes: bool,
    /// Whether reserved nodes are removed, too.
    pub anyway: bool,
    /// The only nodes that may be removed, unless there are none.
    pub confirmed: BTreeSet<NodeName>,
}

/// The groups and attributes for which a file is authoritative.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scope {
    /// The names of the groups.
    pub groups: BTreeSet<String>,
    /// The names of the attributes.
    pub attributes: BTreeSet<String>,
}

impl Scope {
    /// Adds another scope.
    pub fn extend(&mut self, other: Self) {
        self.groups.extend(other.groups);
        self.attributes.extend(other.attributes);
    }
}

/// What pruning must know beyond the stored values.
pub struct PruneContext<'a> {
    /// Returns whether the file covers a node or group.
    pub is_covered: &'a dyn Fn(&Owner) -> bool,
    /// Returns whether Collective itself has assigned a value.
    pub is_assigned: &'a dyn Fn(&Owner, &str) -> bool,
    /// The networks of the nodes.
    pub placement: &'a dyn Placement,
}

/// The nodes that keep an own value which the file lacks and which hides an inherited one, by its attribute.
pub type HidingValues = BTreeMap<AttributeName, Vec<NodeName>>;

/// An own value of a node.
type NodeValue = (NodeName, AttributeName);

/// What pruning does with a value that the file lacks.
enum Verdict {
    Clear,
    Keep,
    /// It stays, and the user should know if it hides an inherited value.
    KeepAndReport,
    /// It stays if it identifies the node's machine.
    KeepIfIdentity,
    /// It stays if the node is still in maintenance after the import.
    KeepIfParked,
}

/// The values that a file lacks, and that are not simply kept or cleared.
#[derive(Default)]
struct Undecided {
    identities: Vec<NodeValue>,
    parked: Vec<NodeValue>,
    reported: Vec<NodeValue>,
}

impl Inventory {
    /// Returns whether the file describes its nodes and groups in full, as only the native format does.
    pub fn is_complete(&self) -> bool {
        self.coverage != Coverage::Scope
    }

    /// With [`Self::regroup`], removes the memberships and clears the own values that the inventory covers, but does
    /// not give to its nodes and groups. Returns the kept values that hide inherited ones.
    pub fn clear_what_left(&mut self, source: &impl Source, context: &PruneContext<'_>) -> HidingValues {
        // A misspelled name in a complete file would otherwise clear the value that was meant.
        if !self.regroup || (self.is_complete() && self.has_dropped_rows) {
            return HidingValues::new();
        }

        let mut undecided = Undecided::default();
        for owner in self.described_owners().into_iter().filter(context.is_covered) {
            if let Owner::Node(node) = &owner
                && !self.unreliable.contains(GROUPS)
            {
                let left = self.groups_left_by(source, node);
                if !left.is_empty() {
                    self.left_groups.insert(node.clone(), left);
                }
            }
            for name in self.values_lacking(source, &owner) {
                match (verdict(source, &owner, name.as_str(), context), &owner) {
                    (Verdict::Clear, _) => self.cleared.entry(owner.clone()).or_default().push(name),
                    (Verdict::Keep, _) | (_, Owner::Group(_)) => {}
                    (Verdict::KeepAndReport, Owner::Node(node)) => undecided.reported.push((node.clone(), name)),
                    (Verdict::KeepIfIdentity, Owner::Node(node)) => undecided.identities.push((node.clone(), name)),
                    (Verdict::KeepIfParked, Owner::Node(node)) => undecided.parked.push((node.clone(), name)),
                }
            }
        }
        self.decide(source, undecided, context.placement)
    }

    /// Returns the nodes and groups whose values the inventory describes.
    fn described_owners(&self) -> Vec<Owner> {
        // A table says nothing about the values of groups.
        let mut groups = Vec::new();
        if !self.is_flat && !self.new_only {
            groups.extend(self.groups.iter().cloned());
            if self.is_complete() {
                groups.extend(GroupName::new(EVERYTHING));
            }
        }
        self.nodes.keys().cloned().map(Owner::Node).chain(groups.into_iter().map(Owner::Group)).collect()
    }

    /// Returns the stored attributes of a node or group that the inventory covers and lacks.
    fn values_lacking(&self, source: &impl Source, owner: &Owner) -> Vec<AttributeName> {
        let given: BTreeSet<_> = self.assignments.get(owner).into_iter().flatten().map(|it| it.0.as_str()).collect();
        let is_covered = |name: &&str| {
            let is_in_scope = self.is_complete() || self.scope.attributes.contains(*name);
            is_in_scope && *name != GROUPS && !schema::is_internal(name) && !self.unreliable.contains(*name)
        };
        let lacking = owner.all_own(source).map(|(name, _)| name).filter(|name| !given.contains(name));
        lacking.filter(is_covered).filter_map(|name| AttributeName::new(name).ok()).collect()
    }

    /// Decides on the values whose fate depends on the result of the import. Returns those that hide inherited ones.
    fn decide(&mut self, source: &impl Source, undecided: Undecided, placement: &dyn Placement) -> HidingValues {
        let Undecided { identities, parked, reported: mut kept } = undecided;
        if identities.is_empty() && parked.is_empty() && kept.is_empty() {
            return HidingValues::new();
        }
        let group_lists = self.new_group_lists(source);
        let after = self.applied_to(source, &group_lists);

        let decision = identities::decide(self, source, &after, &identities, placement);
        let mut cleared = decision.cleared;
        kept.extend(decision.kept);
        for value in parked {
            if is_parked(&after, &value.0) { kept.push(value) } else { cleared.push(value) }
        }

        let mut hiding = HidingValues::new();
        for (node, name) in kept {
            let own = after.node_attribute(&node, name.as_str());
            if inherited(&after, &node, name.as_str()).is_some_and(|value| Some(value) != own) {
                hiding.entry(name).or_default().push(node);
            }
        }

        for (node, name) in cleared {
            self.cleared.entry(Owner::Node(node)).or_default().push(name);
        }
        for ((node, name), value) in decision.shortened {
            self.assignments.entry(Owner::Node(node)).or_default().push((name, value));
        }
        hiding
    }

    /// Returns the lists of groups that the import changes.
    fn new_group_lists(&self, source: &impl Source) -> Vec<(NodeName, String)> {
        let mut lists = Vec::new();
        for (node, given) in &self.nodes {
            let stored = source.node_attribute(node, GROUPS).unwrap_or_default();
            let left = self.left_groups.get(node).map_or(&[][..], Vec::as_slice);
            let mut groups: Vec<_> = given.iter().map(GroupName::as_str).collect();
            for group in stored.split_terminator(',') {
                if !groups.contains(&group) && !left.iter().any(|other| other == group) {
                    groups.push(group);
                }
            }
            let list = groups.join(",");
            if list != stored {
                lists.push((node.clone(), list));
            }
        }
        lists
    }

    /// Returns the stored values with the changes of the inventory so far.
    fn applied_to<'a, S: Source>(&'a self, source: &'a S, group_lists: &'a [(NodeName, String)]) -> Changed<'a, S> {
        let owners = self.nodes.keys().cloned().map(Owner::Node).chain(self.groups.iter().cloned().map(Owner::Group));
        let defined = owners.filter(|owner| !owner.exists(source)).map(|owner| (owner, PRESENT, Some("1")));
        let grouped = group_lists.iter().map(|(node, list)| (Owner::Node(node.clone()), GROUPS, Some(list.as_str())));
        let cleared = self
            .cleared
            .iter()
            .flat_map(|(owner, names)| names.iter().map(move |name| (owner.clone(), name.as_str(), None)));
        let set = self.assignments.iter().flat_map(|(owner, values)| {
            values.iter().map(move |(name, value)| (owner.clone(), name.as_str(), Some(value.as_str())))
        });
        let changes = cleared.chain(set).filter(|(owner, name, value)| owner.own(source, name) != *value);
        Changed::new(source, defined.chain(grouped).chain(changes))
    }

    /// Returns the stored groups of a node that the inventory covers, and in which it does not list the node.
    fn groups_left_by(&self, source: &impl Source, node: &NodeName) -> Vec<String> {
        let given = self.nodes.get(node).map_or(&[][..], Vec::as_slice);
        let is_in_scope = |name: &str| {
            if !self.is_complete() {
                return self.scope.groups.contains(name) || self.prune_groups.iter().any(|group| group == name);
            }
            // The name of a removed or dynamic group has no effect in the list, and an export omits it.
            GroupName::new(name)
                .is_ok_and(|group| source.group_exists(&group) && source.group_attribute(&group, NODERANGE).is_none())
        };

        let stored = source.node_attribute(node, GROUPS).unwrap_or_default().split_terminator(',');
        let left = stored.filter(|name| given.iter().all(|group| group.as_str() != *name) && is_in_scope(name));
        left.map(str::to_owned).collect()
    }
}

/// Returns what pruning does with a stored value that the file lacks.
fn verdict(source: &impl Source, owner: &Owner, attribute: &str, context: &PruneContext<'_>) -> Verdict {
    let is_assigned = || (context.is_assigned)(owner, attribute);
    match (schema::kind(attribute), owner) {
        (Kind::Secret | Kind::Record, _) => Verdict::Keep,
        (Kind::Assignable | Kind::Lock, _) if is_assigned() => Verdict::Keep,
        (Kind::Lock, _) => Verdict::KeepAndReport,
        (Kind::Fingerprint, _) | (Kind::Identity, Owner::Node(_)) => Verdict::KeepIfIdentity,
        // Without these candidates, no node would have a manager.
        (_, Owner::Group(group)) if group.as_str() == EVERYTHING && attribute == CANDIDATES => Verdict::Keep,
        (_, Owner::Node(node)) if matches!(attribute, MANAGER | CANDIDATES) && is_parked(source, node) => {
            Verdict::KeepIfParked
        }
        (Kind::Configuration | Kind::Assignable | Kind::Identity, _) => Verdict::Clear,
    }
}

/// Returns whether a node is in maintenance: empty values say that no member should manage it.
fn is_parked(source: &impl Source, node: &NodeName) -> bool {
    let lineage = Lineage::new(source, node);
    lineage.get(CANDIDATES).is_some_and(|found| found.value.is_empty())
        && lineage.get(MANAGER).is_none_or(|found| found.value.is_empty())
}

/// Returns the value or expression that a node would inherit without its own, unless that is empty.
fn inherited<'a>(source: &'a impl Source, node: &NodeName, attribute: &str) -> Option<&'a str> {
    let found = groups_of(source, node).iter().find_map(|group| source.group_attribute(group, attribute));
    found.filter(|value| !value.is_empty())
}
