//! Adds the writes to groups that are needed when nodes join or leave them. Membership itself is stored in each node's
//! group list.

use std::collections::BTreeSet;

use collective_db::internal_keys::MOVED;
use collective_db::{Entity, Put};
use collective_nodes::attributes::{GROUPS, PRESENT, Source, list_text, listed};
use collective_types::name::GroupName;

use crate::planner::Planner;

impl Planner {
    /// Marks the groups that existing nodes join or leave, and those that are removed. Only the marks show when that
    /// happened among the other changes of a group: clocks may be wrong.
    pub(crate) fn mark_groups(&self, puts: &mut Vec<Put>) {
        if !puts.iter().any(|put| [GROUPS, PRESENT].contains(&&*put.attribute)) {
            return;
        }
        let stored = &self.values;
        let defined: BTreeSet<&Entity> =
            puts.iter().filter(|put| &*put.attribute == PRESENT).map(|put| &put.entity).collect();
        let groups =
            |list: Option<&str>| -> BTreeSet<GroupName> { listed(list.unwrap_or_default()).into_iter().collect() };
        let mut moved = BTreeSet::new();
        for put in puts.iter().filter(|put| &*put.attribute == GROUPS && !defined.contains(&put.entity)) {
            let (old, new) = (groups(stored.get(&put.entity, GROUPS)), groups(put.value.as_deref()));
            moved.extend(old.symmetric_difference(&new).filter(|group| stored.group_exists(group)).cloned());
        }
        let moved = moved.into_iter().map(Entity::Group).filter(|group| !defined.contains(group));
        let removed = puts.iter().filter(|put| &*put.attribute == PRESENT && put.value.is_none());
        let removed = removed.map(|put| put.entity.clone()).filter(|entity| matches!(entity, Entity::Group(_)));
        let marked: Vec<Entity> = moved.chain(removed).collect();
        puts.retain(|put| &*put.attribute != MOVED || !marked.contains(&put.entity));
        puts.extend(marked.into_iter().map(|entity| {
            let last = stored.get(&entity, MOVED).and_then(|mark| mark.parse::<u64>().ok()).unwrap_or_default();
            Put { entity, attribute: MOVED.into(), value: Some((last + 1).to_string()) }
        }));
    }

    /// Removes nodes from the groups that are defined again. Another member may have put them into the old group while
    /// it was being removed. An undo brings back the old group itself, which keeps those nodes.
    pub(crate) fn empty_new_groups(&self, puts: &mut Vec<Put>) {
        if self.is_undo() {
            return;
        }
        let stored = &self.values;
        let existed = |entity: &Entity| stored.stored_attributes(entity).any(|(name, _)| name == MOVED);
        let new: BTreeSet<GroupName> = puts
            .iter()
            .filter(|put| &*put.attribute == PRESENT && put.value.is_some())
            .filter_map(|put| if let Entity::Group(group) = &put.entity { Some(group) } else { None })
            .filter(|group| existed(&Entity::Group((*group).clone())))
            .cloned()
            .collect();
        if new.is_empty() {
            return;
        }
        let changed: BTreeSet<Entity> =
            puts.iter().filter(|put| &*put.attribute == GROUPS).map(|put| put.entity.clone()).collect();
        for node in stored.nodes().cloned().map(Entity::Node).filter(|node| !changed.contains(node)) {
            let mut groups = listed(stored.get(&node, GROUPS).unwrap_or_default());
            let count = groups.len();
            groups.retain(|group| !new.contains(group));
            if groups.len() < count {
                puts.push(Put { entity: node, attribute: GROUPS.into(), value: list_text(&groups) });
            }
        }
    }
}
