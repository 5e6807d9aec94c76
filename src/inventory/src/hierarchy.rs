//! Converts groups that contain groups, as in Ansible, to the list of groups of each node.
//!
//! Children are flattened: a node is in its groups and in all groups that contain them. The list is in order of
//! precedence. As in Ansible the deepest group comes first, then the one with the higher priority, then the later name.
//! `all` becomes the group `everything`, and `ungrouped` is omitted.

use std::collections::{BTreeMap, BTreeSet};

use collective_nodes::attributes::EVERYTHING;
use collective_types::name::NodeName;

use super::builder::InventoryBuilder;
use super::footprint::{GROUP_BYTES, MEMBERSHIP_BYTES};
use super::{InventoryError, InventoryProblem, too_many};

pub(super) const ALL: &str = "all";
pub(super) const UNGROUPED: &str = "ungrouped";
/// The variable that ranks a group among those of the same depth.
pub(super) const GROUP_PRIORITY: &str = "ansible_group_priority";

/// Maximum number of memberships of nodes and groups in groups, in one inventory.
const MEMBERSHIPS_MAX: usize = 2_000_000;

/// The groups as written in the inventory, by name.
#[derive(Debug, Default)]
pub(super) struct Hierarchy {
    groups: BTreeMap<String, Members>,
    /// Whether `all` and `ungrouped` are groups like any other.
    is_literal: bool,
}

#[derive(Debug, Default)]
struct Members {
    nodes: Vec<NodeName>,
    children: BTreeSet<String>,
    /// The default is 1.
    priority: Option<i64>,
    /// Where the group is defined.
    place: String,
}

impl Hierarchy {
    /// Creates one for a format in which `all` and `ungrouped` are groups like any other.
    pub(super) fn literal(builder: &mut InventoryBuilder) -> Self {
        builder.has_own_all = true;
        Self { is_literal: true, ..Self::default() }
    }

    /// Adds a group, unless it exists.
    pub(super) fn add(&mut self, group: &str, place: &dyn std::fmt::Display) {
        if !self.groups.contains_key(group) {
            self.groups.insert(group.to_owned(), Members { place: place.to_string(), ..Members::default() });
        }
    }

    /// Adds a node to an existing group.
    pub(super) fn add_node(&mut self, group: &str, node: NodeName) {
        if let Some(members) = self.groups.get_mut(group) {
            members.nodes.push(node);
        }
    }

    /// Adds a group to an existing group. The child may be described later, or never.
    pub(super) fn add_child(&mut self, group: &str, child: &str, place: &dyn std::fmt::Display) {
        self.add(child, place);
        if let Some(members) = self.groups.get_mut(group) {
            members.children.insert(child.to_owned());
        }
    }

    /// Sets the priority of an existing group.
    pub(super) fn rank(
        &mut self,
        group: &str,
        priority: &str,
        place: &dyn std::fmt::Display,
        builder: &mut InventoryBuilder,
    ) {
        match (self.groups.get_mut(group), priority.trim().parse()) {
            (Some(members), Ok(priority)) => members.priority = Some(priority),
            _ => {
                builder.leave_out_named(place, GROUP_PRIORITY, format_args!("{priority:?} is not an integer"));
            }
        }
    }

    /// Removes a group if it is empty and no other group contains it. Returns whether it did.
    pub(super) fn remove_unused(&mut self, group: &str) -> bool {
        self.groups.get(group).is_some_and(|members| members.nodes.is_empty() && members.children.is_empty())
            && !self.groups.values().any(|members| members.children.contains(group))
            && self.groups.remove(group).is_some()
    }

    /// Adds every node to its groups.
    ///
    /// # Errors
    /// [`InventoryProblem::Cycle`] if groups contain one another, [`InventoryProblem::TooMany`] if nesting expands a
    /// short inventory to more than [`MEMBERSHIPS_MAX`] memberships.
    pub(super) fn join(&self, builder: &mut InventoryBuilder) -> Result<(), InventoryError> {
        let memory = builder.memory.clone();
        memory.spend(self.groups.len() * GROUP_BYTES)?;

        let depths = self.depths()?;
        let mut memberships = 0;
        let mut spend = |count: usize| {
            memory.spend(count * MEMBERSHIP_BYTES)?;
            memberships += count;
            if memberships > MEMBERSHIPS_MAX { Err(too_many("", "group memberships", MEMBERSHIPS_MAX)) } else { Ok(()) }
        };
        let mut above: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
        let mut by_depth: Vec<(&str, usize)> = depths.iter().map(|(name, depth)| (*name, *depth)).collect();
        by_depth.sort_unstable_by_key(|(_, depth)| *depth);
        for (name, _) in by_depth {
            let mut own = above.get(name).cloned().unwrap_or_default();
            own.insert(name);
            for child in self.groups.get(name).into_iter().flat_map(|members| &members.children) {
                spend(own.len())?;
                above.entry(child).or_default().extend(own.iter().copied());
            }
            above.insert(name, own);
        }
        // Each group once, in order of precedence.
        let mut names: Vec<&str> = self
            .groups
            .keys()
            .map(String::as_str)
            .filter(|name| *name != EVERYTHING && (self.is_literal || ![ALL, UNGROUPED].contains(name)))
            .collect();
        let priority = |name: &str| self.groups[name].priority.unwrap_or(1);
        names.sort_unstable_by_key(|name| std::cmp::Reverse((depths.get(name), priority(name), *name)));
        let mut ranks: BTreeMap<&str, usize> = BTreeMap::new();
        let mut known = Vec::new();
        for name in names {
            if let Some(group) = builder.group(name, &self.groups[name].place) {
                ranks.insert(name, known.len());
                known.push(group);
            }
        }
        let mut joined: BTreeMap<&NodeName, BTreeSet<usize>> = BTreeMap::new();
        for (name, members) in &self.groups {
            let ranks: Vec<usize> =
                above.get(&**name).into_iter().flatten().filter_map(|name| ranks.get(name)).copied().collect();
            for node in &members.nodes {
                spend(ranks.len())?;
                joined.entry(node).or_default().extend(&ranks);
            }
        }
        for (node, ranks) in joined {
            for rank in ranks {
                builder.join(node, &known[rank]);
            }
        }
        Ok(())
    }

    /// Returns the depth of each group below `all`: one more than that of the deepest group that contains it.
    fn depths(&self) -> Result<BTreeMap<&str, usize>, InventoryError> {
        let mut containers: BTreeMap<&str, usize> = self.groups.keys().map(|name| (name.as_str(), 0)).collect();
        for child in self.groups.values().flat_map(|members| &members.children) {
            *containers.entry(child).or_default() += 1;
        }
        // Kahn's algorithm: a group is done when all groups that contain it are done. Groups in a cycle never are.
        let mut ready: Vec<&str> = containers.iter().filter(|(_, count)| **count == 0).map(|(name, _)| *name).collect();
        let mut depths: BTreeMap<&str, usize> = BTreeMap::new();
        while let Some(name) = ready.pop() {
            let depth = *depths.entry(name).or_default();
            containers.remove(name);
            for child in self.groups.get(name).into_iter().flat_map(|members| &members.children) {
                let below = depths.entry(child).or_default();
                *below = (*below).max(depth + 1);
                if let Some(count) = containers.get_mut(child.as_str()) {
                    *count -= 1;
                    if *count == 0 {
                        ready.push(child);
                    }
                }
            }
        }
        match self.cycle(&containers) {
            Some((name, through)) => {
                let problem = InventoryProblem::Cycle(name.to_owned(), through.to_owned());
                Err(InventoryError::at(&*self.groups[name].place, problem))
            }
            None => Ok(depths),
        }
    }

    /// Returns a group that contains itself, and the child through which it does. `left` are the groups that were not
    /// done.
    fn cycle<'a>(&'a self, left: &BTreeMap<&'a str, usize>) -> Option<(&'a str, &'a str)> {
        let mut container: BTreeMap<&str, &str> = BTreeMap::new();
        for name in left.keys() {
            let children = self.groups.get(*name).into_iter().flat_map(|members| &members.children);
            container.extend(children.map(|child| (child.as_str(), *name)));
        }
        // Each of these groups is contained in another one, so that many steps upwards must end on a cycle.
        let mut name = *left.keys().next()?;
        for _ in left {
            name = container.get(name)?;
        }
        Some((container.get(name)?, name))
    }
}
