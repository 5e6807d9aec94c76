//! Skips the manager candidates in the file of another tool that select no member, and reports who may manage those nodes.
//!
//! A Confluent dump usually names Confluent's own servers, which would leave every node without a manager.

use std::collections::{BTreeMap, BTreeSet};

use collective_api::{LostSite, Note, Notes};
use collective_db::Put;
use collective_import::Inventory;
use collective_nodes::attributes::{Changed, EVERYTHING, GROUPS, NODERANGE, Owner, PRESENT, Source, effective};
use collective_nodes::noderange;
use collective_nodes::schema::CANDIDATES;
use collective_types::name::{GroupName, MemberName, NodeName};

use crate::lookups::{owner_of, some_of};

/// The candidates that an import has skipped.
#[derive(Debug, Default)]
pub(super) struct ForeignCandidates {
    /// Each skipped value, with the nodes that have it or would inherit it.
    nodes_by_value: BTreeMap<String, Vec<NodeName>>,
}

impl ForeignCandidates {
    /// Removes these candidates from an inventory whose groups among the candidates are already expanded.
    pub(super) fn take_from(inventory: &mut Inventory, members: &BTreeSet<MemberName>) -> Self {
        // A restore or undo must bring back exactly what was stored. In a native file, these are mistakes.
        if !inventory.is_file() || inventory.is_complete() {
            return Self::default();
        }

        let values = inventory.assignments.keys().filter_map(|owner| inventory.value_of(owner, CANDIDATES));
        let mut nodes_by_value = BTreeMap::new();
        for value in BTreeSet::from_iter(values) {
            if selects_no_member(value, members) {
                nodes_by_value.insert(value.to_owned(), Vec::new());
            }
        }
        if nodes_by_value.is_empty() {
            return Self::default();
        }

        for (node, groups) in &inventory.nodes {
            if let Some(nodes) = candidates_in(inventory, node, groups).and_then(|it| nodes_by_value.get_mut(it)) {
                nodes.push(node.clone());
            }
        }

        for values in inventory.assignments.values_mut() {
            values.retain(|(name, value)| name.as_str() != CANDIDATES || !nodes_by_value.contains_key(value));
        }
        // Otherwise `--prune` would clear the candidates that an administrator has set in their place.
        inventory.unreliable.insert(CANDIDATES.to_owned());
        Self { nodes_by_value }
    }

    /// Returns a warning for each skipped value, with the candidates that its nodes have after these puts.
    pub(super) fn notes(self, stored: &impl Source, puts: &[Put]) -> Notes {
        if self.nodes_by_value.is_empty() {
            return Notes::new();
        }

        let relevant = puts.iter().filter(|put| [CANDIDATES, GROUPS, NODERANGE, PRESENT].contains(&&*put.attribute));
        let changes = relevant.filter_map(|put| Some((owner_of(&put.entity)?, &*put.attribute, put.value.as_deref())));
        let after = Changed::new(stored, changes);

        let mut notes = Notes::new();
        for (value, nodes) in &self.nodes_by_value {
            let mut note = Note::warning(format!("{CANDIDATES}={value} is skipped, because it selects no member"));
            for (candidates, nodes) in group_by_candidates(&after, nodes) {
                let who = match candidates {
                    EVERYTHING => "any member",
                    "" => "no member",
                    named => named,
                };
                note.text.push_str(&format!("; {who} may manage {}", some_of(&nodes)));
            }
            notes.push(note);
        }
        notes
    }
}

/// An empty value says that a node should not be managed, and one that cannot be parsed has a note of its own.
pub(super) fn selects_no_member(value: &str, members: &BTreeSet<MemberName>) -> bool {
    // A node that waits for its site is meant to have no manager.
    !value.is_empty()
        && LostSite::awaited_by(value).is_none()
        && noderange::select_members(value, members).is_ok_and(|selected| selected.members.is_empty())
}

/// Returns the candidates that a node has in an inventory: its own, or those of its first group that has any.
fn candidates_in<'a>(inventory: &'a Inventory, node: &NodeName, groups: &[GroupName]) -> Option<&'a str> {
    let groups = groups.iter().cloned().chain(GroupName::new(EVERYTHING).ok());
    let mut owners = [Owner::Node(node.clone())].into_iter().chain(groups.map(Owner::Group));
    owners.find_map(|owner| inventory.value_of(&owner, CANDIDATES))
}

fn group_by_candidates<'a>(source: &'a impl Source, nodes: &'a [NodeName]) -> BTreeMap<&'a str, Vec<NodeName>> {
    let mut grouped: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for node in nodes {
        let candidates = effective(source, node, CANDIDATES).map_or("", |found| found.value);
        grouped.entry(candidates).or_default().push(node.clone());
    }
    grouped
}
