//! Reconciles an inventory with the stored nodes and groups, where the file alone is ambiguous or existing ones must be
//! kept.

use std::collections::{BTreeMap, BTreeSet};

use collective_nodes::attributes::{GROUPS, Lineage, NODERANGE, Owner, Source, find_cycle};
use collective_nodes::noderange;
use collective_types::count::count;
use collective_types::name::{AttributeName, GroupName, NodeName};

use super::{Inventory, InventoryError, InventoryProblem, Rename};

/// The number of nodes from which an import summarizes its differences.
const LARGE: usize = 100;
/// Maximum number of possible duplicates that are listed.
const DUPLICATES_SHOWN_MAX: usize = 3;

/// Describes under which name a secret is kept.
pub fn kept_as(secret: &AttributeName) -> String {
    format!("kept as the secret {secret}")
}

impl Inventory {
    /// Finds the rows of xCAT's tables that are about groups. Only the table `nodelist` distinguishes nodes from
    /// groups, so the other tables need a collective that has read it.
    pub fn find_groups(&mut self, source: &impl Source) {
        for node in std::mem::take(&mut self.doubtful) {
            let Ok(group) = GroupName::new(node.as_str()) else { continue };
            if source.node_exists(&node) {
                continue;
            }
            if source.group_exists(&group) {
                self.nodes.remove(&node);
                let values = self.assignments.remove(&Owner::Node(node));
                if source.group_attribute(&group, NODERANGE).is_some() {
                    let why = "it is a dynamic group, whose nodes inherit no attributes";
                    self.warnings.push(format!("{group}: skipped its attributes: {why}"));
                    continue;
                }
                self.assignments.extend(values.map(|values| (Owner::Group(group.clone()), values)));
                self.groups.insert(group);
            } else if !node.as_str().contains(|letter: char| letter.is_ascii_digit()) {
                let way = "if it is a group, remove the node, import the nodelist table, then import this table again";
                self.warnings.push(format!("{node} is imported as a node: {way}"));
            }
        }
    }

    /// Removes the nodes that exist, and the attributes of groups that exist. Returns the number of these nodes.
    pub fn leave_existing(&mut self, source: &impl Source) -> usize {
        let all = self.nodes.len();
        self.nodes.retain(|node, _| !source.node_exists(node));
        self.assignments.retain(|owner, _| !owner.exists(source));
        all - self.nodes.len()
    }

    /// Removes the values that are stored already, and the nodes of which nothing else is left. Most of a repeated
    /// import then needs no plan. An inventory that replaces stored data must keep them.
    pub fn leave_unchanged(&mut self, source: &impl Source) {
        let mut own = Vec::new();
        self.assignments.retain(|owner, values| {
            // One pass over the stored values is much cheaper than a search of the database for each.
            own.clear();
            own.extend(owner.all_own(source));
            own.sort_unstable_by_key(|(name, _)| *name);
            values.retain(|(name, value)| {
                let found = own.binary_search_by_key(&name.as_str(), |(name, _)| *name);
                !found.is_ok_and(|at| own[at].1 == value)
            });
            !values.is_empty()
        });

        self.nodes.retain(|node, groups| {
            let mut stored = source.node_attribute(node, GROUPS).unwrap_or_default().split(',');
            let has_groups = groups.iter().all(|group| stored.next() == Some(group.as_str()));
            let owner = Owner::Node(node.clone());
            let has_work = self.assignments.contains_key(&owner)
                || self.cleared.contains_key(&owner)
                || self.left_groups.contains_key(node);
            has_work || !has_groups || !source.node_exists(node)
        });
    }

    /// Removes the noderanges of dynamic groups that would form a cycle.
    ///
    /// # Errors
    /// [`InventoryProblem::Misfits`] names such a circle, if the import is strict.
    pub fn leave_circles(&mut self, source: &impl Source) -> Result<(), InventoryError> {
        for group in self.groups.clone() {
            let owner = Owner::Group(group.clone());
            let next = |name: &str| -> Vec<String> {
                let Ok(group) = GroupName::new(name) else { return Vec::new() };
                let text = self.noderange(&group).or_else(|| source.group_attribute(&group, NODERANGE));
                text.and_then(|text| noderange::parse(text).ok()).map_or_else(Vec::new, |parsed| parsed.words())
            };
            let Some(names) = self.noderange(&group).and_then(|_| find_cycle(group.as_str(), &next)) else { continue };
            let message = format!(
                "{group}: skipped its noderange: circular reference between dynamic groups: {}",
                names.join(" -> ")
            );
            if self.strict {
                return Err(InventoryError::at(
                    "the file has invalid entries",
                    InventoryProblem::Misfits(vec![message]),
                ));
            }
            self.report_dropped(message);
            self.unreliable.insert(NODERANGE.to_owned());
            self.assignments.entry(owner).and_modify(|values| values.retain(|(name, _)| name.as_str() != NODERANGE));
        }
        Ok(())
    }

    /// Notes how a large inventory differs from the nodes that are stored. Those that it lacks stay.
    pub fn note_differences(&mut self, source: &impl Source) {
        let known = self.nodes.keys().filter(|node| source.node_exists(node)).count();
        if known == 0 || self.nodes.len() < LARGE {
            return;
        }
        let new = self.nodes.len() - known;
        self.warnings.push(format!("{} new, {known} already defined", count(new, "node")));
        let missing: Vec<_> = source.nodes().filter(|node| !self.nodes.contains_key(*node)).collect();
        // A file about one rack says nothing about the others.
        if !missing.is_empty() && missing.len() < self.nodes.len() / 2 {
            let names = noderange::fold(missing.iter().map(|node| node.as_str()));
            self.warnings
                .push(format!("defined here, but missing from the file: {}: {names}", count(missing.len(), "node")));
        }
    }

    /// Notes new nodes that may be stored already under another name: one that differs in letter case or in its
    /// domain, or one with the same identity. Each would get a manager of its own. `known` are the latter.
    pub fn note_doubles(&mut self, source: &impl Source, known: &[Rename]) {
        let is_new = |node: &&NodeName| !source.node_exists(node);
        let new: Vec<_> = self.nodes.keys().filter(is_new).collect();
        if new.is_empty() {
            return;
        }
        let short = |node: &NodeName| node.as_str().split('.').next().unwrap_or_default().to_ascii_lowercase();
        let mut names: BTreeMap<_, _> = new.iter().map(|node| (short(node), None)).collect();
        for stored in source.nodes() {
            if let Some(other) = names.get_mut(&short(stored)) {
                *other = Some(stored);
            }
        }

        let mut notes: Vec<_> = known.iter().map(|known| format!("{known}, but is imported as a new node")).collect();
        for node in new {
            if let Some(other) = names[&short(node)] {
                notes.push(format!(
                    "{node} is imported as a new node, separate from {other}: letter case and domain are part of \
                     the name"
                ));
            }
        }
        let more = notes.len().saturating_sub(DUPLICATES_SHOWN_MAX);
        notes.truncate(DUPLICATES_SHOWN_MAX);
        self.warnings.extend(notes);
        if more > 0 {
            self.warnings.push(format!("{more} more new nodes may be duplicates of existing ones"));
        }
    }

    /// Removes a suspected secret if the node or group already has that value under the attribute name in the file,
    /// because the user chose to store it in clear text. Returns the secrets of which no value is left.
    pub fn remove_visible_secrets(&mut self, source: &impl Source) -> BTreeSet<AttributeName> {
        let mut kept = BTreeSet::new();
        if self.supposed.is_empty() {
            return kept;
        }
        for (owner, attributes) in &mut self.assignments {
            attributes.retain(|(secret, value)| {
                let Some(plain) = self.supposed.get(secret) else { return true };
                let is_there = match owner {
                    Owner::Node(node) => {
                        let lineage = Lineage::new(source, node);
                        // With other groups, the node may inherit something else.
                        let groups = self.nodes.get(node).map_or(&[][..], Vec::as_slice);
                        lineage.groups().starts_with(groups)
                            && lineage.get(plain.as_str()).is_some_and(|found| found.value == value)
                    }
                    Owner::Group(_) => owner.own(source, plain.as_str()) == Some(value),
                };
                if !is_there {
                    kept.insert(secret.clone());
                }
                !is_there
            });
        }
        self.supposed.keys().filter(|secret| !kept.contains(*secret)).cloned().collect()
    }
}
