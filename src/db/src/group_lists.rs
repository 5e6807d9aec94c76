//! Merges concurrent edits to a node's group list, so that every member's additions and removals take effect.
//!
//! A list is stored as one value, so only one of two concurrent edits is visible. Each edit therefore also writes the
//! key `EDITS`, which holds an edit number and, for each group recently joined or left, the number of the last edit to
//! it:
//!
//! ```text
//!   gpu ─┬─> rack1,gpu    1,1 +rack1
//!        └─> (cleared)    1,1 -gpu        merged: rack1    2,1 -gpu,1 +rack1
//! ```
//! The merged list is the union of all versions, minus the groups whose last edit was a removal. The result depends
//! only on the versions, so members that merge concurrently write the same value and no further merge is needed.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use collective_nodes::attributes::GROUPS;

use super::key::{Actor, Entity};
use super::pending::PendingView;
use super::{Put, VALUE_BYTES_MAX};
use crate::internal_keys::EDITS;

/// For how many groups the last edit is kept, and for how many edits all their groups are.
const GROUPS_KEPT: usize = 32;
const EDITS_KEPT: u64 = 8;

/// The number of the last edit of a group, and whether the node joined it then. Of two with one number, joining counts.
type Edit = (u64, bool);

/// The groups of a node, with all edits that are here.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct List {
    groups: Vec<String>,
    edits: BTreeMap<String, Edit>,
    /// The number of the last edit.
    last: u64,
    /// The authors of versions that differ, that of the lowest version first; empty if there is nothing to merge.
    pub authors: Vec<Actor>,
    /// Those of them whose version is not the visible one.
    pub hidden: Vec<Actor>,
    /// Those who noted no edits.
    pub unnoted: Vec<Actor>,
}

impl PendingView<'_> {
    /// Returns the groups of a node.
    pub fn list(&self, node: &Entity) -> List {
        let (lists, notes) = (self.versions(node, GROUPS), self.versions(node, EDITS));
        let edits: Vec<_> = notes.iter().map(|(_, text)| edits_in(text)).collect();
        let mut list = List::default();
        for (group, edit) in edits.iter().flat_map(|(_, edits)| edits) {
            let known = list.edits.entry((*group).to_owned()).or_default();
            *known = (*known).max(*edit);
        }
        list.last = edits.iter().map(|(last, _)| *last).max().unwrap_or_default();
        let mut groups = Vec::new();
        lists.iter().rev().for_each(|(_, text)| list.weave(&mut groups, text, |_| true));
        list.groups = groups;
        // Without a second version the list counts, even against the edits: members of the previous release write none.
        if !lists.windows(2).all(|two| are_same_groups(two[0].1, two[1].1))
            || !edits.windows(2).all(|two| two[0].1 == two[1].1)
        {
            list.groups.retain(|group| list.edits.get(group).is_none_or(|(_, has_joined)| *has_joined));
            for (id, _) in notes.iter().chain(&lists) {
                if !list.authors.contains(&id.actor) {
                    list.authors.push(id.actor);
                }
            }
            let authors = lists.iter().map(|(id, _)| id.actor);
            list.hidden = authors.clone().rev().skip(1).collect();
            list.unnoted = authors.filter(|author| notes.iter().all(|(id, _)| id.actor != *author)).collect();
        }
        list
    }
}

impl List {
    /// Returns it as it is stored.
    pub fn text(&self) -> String {
        self.groups.join(",")
    }

    /// Returns whether one of the last edits took the node out of one group and put it into another, where it still is.
    pub fn has_moved(&self, from: &str, to: &str) -> bool {
        matches!((self.edits.get(from), self.edits.get(to)), (Some((left, false)), Some((joined, true))) if left >= joined)
    }

    /// Returns the groups that the node left by the same edit by which it joined this one.
    pub fn left_for(&self, group: &str) -> impl Iterator<Item = &str> {
        let joined = self.edits.get(group).filter(|(_, has_joined)| *has_joined).map(|(number, _)| (*number, false));
        self.edits.iter().filter(move |(_, edit)| Some(**edit) == joined).map(|(left, _)| left.as_str())
    }

    /// Adds the wanted groups of another list, each at the place of the one that it replaced, or else behind the one that it
    /// follows there. The order decides whose values a node inherits.
    fn weave(&self, groups: &mut Vec<String>, other: &str, is_wanted: impl Fn(&str) -> bool) {
        let mut place = 0;
        for item in items(other) {
            if let Some(known) = groups.iter().position(|group| group == item) {
                place = known + 1;
            } else if is_wanted(item) {
                let mut replaced = self.left_for(item).filter(|left| items(other).all(|kept| kept != *left));
                place = replaced.find_map(|left| groups.iter().position(|group| group == left)).unwrap_or(place);
                groups.insert(place, item.to_owned());
                place += 1;
            }
        }
    }

    /// Returns the writes for an edit that made `after` out of `before`. What others changed since `before` stays.
    pub fn edit(mut self, node: &Entity, before: &str, after: &str) -> Vec<Put> {
        let was_there = |group: &str| items(before).any(|other| other == group);
        let is_there = |group: &str| self.groups.iter().any(|other| other == group);
        let mut groups = Vec::new();
        self.weave(&mut groups, after, |_| true);
        self.weave(&mut groups, &self.text(), |group| !was_there(group));
        groups.retain(|group| is_there(group) || !was_there(group));
        if groups == self.groups && self.authors.is_empty() {
            return Vec::new();
        }
        let number = self.last.saturating_add(1);
        let known: Vec<_> = self.edits.keys().chain(&self.groups).chain(&groups).cloned().collect();
        for group in known {
            let (is_in, noted) = (groups.contains(&group), self.edits.get(&group).map(|(_, has_joined)| *has_joined));
            if is_in != self.groups.contains(&group) || noted == Some(!is_in) {
                self.edits.insert(group, (number, is_in));
            }
        }
        let put = |attribute: &str, value| Put { entity: node.clone(), attribute: attribute.into(), value };
        let list = Some(groups.join(",")).filter(|list| !list.is_empty());
        vec![put(GROUPS, list), put(EDITS, Some(text_of(number, &self.edits)))]
    }
}

/// Returns whether two lists have the same groups, in any order.
pub fn are_same_groups(one: &str, other: &str) -> bool {
    items(one).collect::<BTreeSet<_>>() == items(other).collect()
}

/// Reads a value of [`EDITS`]: the number of the last edit, and the edits by their groups.
fn edits_in(text: &str) -> (u64, BTreeMap<&str, Edit>) {
    let mut parts = text.split(',');
    let last = parts.next().and_then(|last| last.parse().ok()).unwrap_or_default();
    let edits = parts.filter_map(|part| {
        let (number, what) = part.split_once(' ')?;
        let (sign, group) = what.split_at_checked(1)?;
        Some((group, (number.parse().ok()?, sign == "+")))
    });
    (last, edits.collect())
}

/// Writes a value of [`EDITS`], the latest edits first.
fn text_of(last: u64, edits: &BTreeMap<String, Edit>) -> String {
    let mut edits: Vec<_> = edits.iter().collect();
    edits.sort_by_key(|(_, (number, _))| Reverse(*number));
    // Merges do not count: members that merge more often than others must keep the same.
    let newest = edits.first().map_or(0, |(_, (number, _))| *number);
    let mut text = last.to_string();
    for (place, (group, (number, has_joined))) in edits.into_iter().enumerate() {
        if (place >= GROUPS_KEPT && newest - number >= EDITS_KEPT) || text.len() > VALUE_BYTES_MAX / 2 {
            break;
        }
        text.push_str(&format!(",{number} {}{group}", if *has_joined { '+' } else { '-' }));
    }
    text
}

fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|item| !item.is_empty())
}

#[cfg(test)]
mod tests;
