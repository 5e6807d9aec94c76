//! Replays this member's edits that another member's concurrent rename or removal left stranded.
//!
//! Values written to a node or group while another member renames it are written again under the new name. A node that
//! joins a group while the group is renamed or removed follows the rename or removal.
//!
//! If two members rename one node concurrently, only one new name is kept. If they give two nodes the same new name,
//! one node gets its old name back (`duplicate_names.rs`).

use std::collections::{BTreeMap, BTreeSet};

use collective_db::{Entity, MOVED, PRESENT, PendingView, Put, RENAMED_FROM, RENAMED_TO, Touched};
use collective_nodes::attributes::{GROUPS, list_text, listed};
use collective_nodes::schema;
use collective_types::name::{GroupName, NodeName};
use collective_types::time::Instant;

use crate::context::Context;
use crate::data::Data;
use crate::data::duplicate_names::without_repeats;

/// Maximum number of nodes whose edits are remembered for one write.
const EDITS_MAX: usize = 20_000;
/// Maximum number of names in a row that are followed.
pub(super) const CHAIN_MAX: usize = 100;
/// Maximum number of nodes and groups whose edits are repeated in one turn.
pub(super) const TURN_MAX: usize = 250;

/// For how many leases a removed group is left in lists. Its remover's own changes may be on their way, and undoing the removal
/// brings back only the nodes that those took out.
const REMOVED_FOR: u32 = 2;

/// Own edits of lists of groups, and those that must be repeated.
#[derive(Debug, Default)]
pub(crate) struct Replays {
    recent: BTreeMap<NodeName, Edit>,
    /// Nodes that may list a group that is gone.
    stale: BTreeSet<NodeName>,
    /// Those that list a removed one, and when they are taken out of it.
    leaving: BTreeMap<NodeName, Instant>,
    /// Old names of nodes and groups, with own values that the renaming did not see.
    renamed: BTreeSet<Entity>,
    /// Names that this member gave to nodes and groups that another member renamed, too.
    superseded: BTreeSet<Entity>,
    /// Names that this member gave to nodes and groups, and another member to others.
    doubled: BTreeSet<Entity>,
}

/// The groups that a node joined and left.
#[derive(Debug)]
struct Edit {
    joined: Vec<GroupName>,
    left: Vec<GroupName>,
    at: Instant,
}

impl Edit {
    /// Returns another list after the same edit, without the groups that must not be joined.
    fn made_on(&self, list: &str, may_join: impl Fn(&GroupName) -> bool) -> Vec<GroupName> {
        let mut groups = listed(list);
        groups.retain(|group| !self.joined.contains(group) && !self.left.contains(group));
        groups.splice(0..0, self.joined.iter().filter(|group| may_join(group)).cloned());
        groups
    }
}

impl Replays {
    /// Returns another member's list of a node after this member's last edits; none if it made none lately.
    pub(super) fn made_again(&self, node: &Entity, list: &str) -> Option<String> {
        let Entity::Node(node) = node else { return None };
        Some(list_text(&self.recent.get(node)?.made_on(list, |_| true)).unwrap_or_default())
    }

    /// Finds the nodes that joined a group lately, because the group changed its name or is gone.
    fn find_members(&mut self, group: &Entity) {
        let Entity::Group(group) = group else { return };
        let joined = self.recent.iter().filter(|(_, edit)| edit.joined.contains(group));
        self.stale.extend(joined.map(|(node, _)| node.clone()));
    }
}

impl Data {
    /// Remembers how a write edits lists of groups.
    pub(crate) fn remember_edits(&mut self, cx: &Context, puts: &[Put]) {
        let now = cx.now.boot;
        let is_recent = |edit: &Edit| now.since(edit.at) < cx.roster.timing.lease() * 4;
        self.repeats.recent.retain(|_, edit| is_recent(edit));
        let lists = || puts.iter().filter(|put| &*put.attribute == GROUPS);
        if lists().next().is_none() {
            return;
        }
        if lists().nth(EDITS_MAX).is_some() {
            // An edit from before this write must not be repeated after it.
            self.repeats.recent.clear();
            return;
        }
        let stored = self.documents.ahead();
        for put in lists() {
            let Entity::Node(node) = &put.entity else { continue };
            let old = listed(stored.get(&put.entity, GROUPS).unwrap_or_default());
            let new = listed(put.value.as_deref().unwrap_or_default());
            let mut joined: Vec<_> = new.iter().filter(|group| !old.contains(group)).cloned().collect();
            let mut left: Vec<_> = old.iter().filter(|group| !new.contains(group)).cloned().collect();
            // Nobody else may have seen the edit before this one.
            if let Some(before) = self.repeats.recent.remove(node) {
                let is_kept = |group: &GroupName| new.contains(group) == old.contains(group);
                let (joined_before, left_before) = (before.joined.into_iter(), before.left.into_iter());
                joined.extend(joined_before.filter(|group| is_kept(group) && new.contains(group)));
                left.extend(left_before.filter(|group| is_kept(group) && !new.contains(group)));
            }
            self.repeats.recent.insert(node.clone(), Edit { joined, left, at: now });
        }
    }

    /// Looks for own edits that were left behind after these attributes changed.
    pub(crate) fn find_stale_edits(&mut self, now: Instant, touched: &[Touched]) {
        let values = self.documents.values();
        // Most changes set several attributes of one node.
        let mut last: Option<(&Entity, bool)> = None;
        for Touched { entity, attribute, is_contested, .. } in touched.iter().filter(|it| it.entity != Entity::Settings)
        {
            let is_there = last.filter(|(known, _)| *known == entity).map(|(_, is_there)| is_there);
            let is_there = is_there.unwrap_or_else(|| values.get(entity, PRESENT).is_some());
            last = Some((entity, is_there));
            match attribute.as_str() {
                RENAMED_TO => {
                    let names = values.conflicts(entity, RENAMED_TO);
                    let own = names.iter().skip(1).filter(|version| version.actor == self.actor);
                    self.repeats.superseded.extend(own.filter_map(|version| entity.namesake(&version.value)));
                    self.repeats.renamed.insert(entity.clone());
                    self.repeats.find_members(entity);
                }
                // The document with the old name may come first, or this one.
                RENAMED_FROM => {
                    let old = values.get(entity, RENAMED_FROM).and_then(|name| entity.namesake(name));
                    self.repeats.renamed.extend(old);
                    if *is_contested {
                        self.second_names.shared.insert(entity.clone(), now);
                        if self.hidden_renaming(entity, Some(self.actor)).is_some() {
                            self.repeats.doubled.insert(entity.clone());
                        }
                    } else {
                        self.second_names.shared.remove(entity);
                    }
                }
                PRESENT => self.repeats.find_members(entity),
                GROUPS if is_there => {
                    let Entity::Node(node) = entity else { continue };
                    if !self.repeats.recent.contains_key(node) {
                        continue;
                    }
                    self.repeats.stale.insert(node.clone());
                }
                name if !is_there && !schema::is_internal(name) && self.is_own(entity, name) => {
                    self.repeats.renamed.insert(entity.clone());
                }
                _ => {}
            }
        }
    }

    /// Returns whether this member wrote one of the concurrent values of an attribute in this run.
    fn is_own(&self, entity: &Entity, attribute: &str) -> bool {
        self.documents.values().conflicts(entity, attribute).iter().any(|version| version.actor == self.actor)
    }

    /// Returns whether an edit may have to be repeated.
    pub(crate) fn has_stale_edits(&self) -> bool {
        let Replays { stale, leaving, renamed, superseded, doubled, .. } = &self.repeats;
        !(stale.is_empty() && leaving.is_empty() && [renamed, superseded, doubled].iter().all(|names| names.is_empty()))
    }

    /// Repeats edits that were left behind, up to a number of them. Call this only with quorum.
    pub(crate) fn repeat_stale_edits(&mut self, cx: &mut Context) {
        fn take<T: Ord>(set: &mut BTreeSet<T>) -> Vec<T> {
            std::iter::from_fn(|| set.pop_first()).take(TURN_MAX).collect()
        }
        let (stale, renamed) = (take(&mut self.repeats.stale), take(&mut self.repeats.renamed));
        let (superseded, doubled) = (take(&mut self.repeats.superseded), take(&mut self.repeats.doubled));
        let now = cx.now.boot;
        let due = self.repeats.leaving.iter().filter(|(_, due)| **due <= now).take(TURN_MAX);
        let leaving: BTreeSet<_> = due.map(|(node, _)| node.clone()).collect();
        self.repeats.leaving.retain(|node, _| !leaving.contains(node));
        let stored = self.documents.ahead();
        let mut puts = Vec::new();
        for node in leaving.iter().chain(stale.iter().filter(|node| !leaving.contains(*node))) {
            let entity = Entity::Node(node.clone());
            let Some(old) = stored.get(&entity, GROUPS) else { continue };
            let mut groups = self.present_names(&stored, &entity, listed(old));
            if leaving.contains(node) {
                groups.retain(|group| !self.is_removed(&stored, group));
            } else if groups.iter().any(|group| self.is_removed(&stored, group)) {
                self.repeats.leaving.entry(node.clone()).or_insert(now + cx.roster.timing.lease() * REMOVED_FOR);
            }
            if groups != listed(old) {
                puts.push(Put { entity, attribute: GROUPS.into(), value: list_text(&groups) });
            }
        }
        for old in renamed {
            puts.extend(self.values_for_new_name(&stored, &old));
        }
        for name in superseded {
            puts.extend(self.removal_of(&stored, &name));
        }
        for name in doubled {
            let Some((old, actor)) = self.hidden_renaming(&name, Some(self.actor)) else { continue };
            puts.extend(self.values_for_old_name(&stored, &name, (&old, actor)));
        }
        if !puts.is_empty() {
            self.write_in_background(cx, puts);
        }
    }

    /// Returns the list of a node after an edit, with the present names of the groups; none if it is empty.
    fn edited_list(&self, stored: &PendingView<'_>, node: &Entity, edit: &Edit) -> Option<String> {
        let groups =
            edit.made_on(stored.get(node, GROUPS).unwrap_or_default(), |group| !self.is_removed(stored, group));
        list_text(&self.present_names(stored, node, groups))
    }

    /// Returns the names that the groups of a node have now.
    fn present_names(&self, stored: &PendingView<'_>, node: &Entity, groups: Vec<GroupName>) -> Vec<GroupName> {
        let values = self.documents.values();
        let new_name = |group: &GroupName| {
            let old = Some(Entity::Group(group.clone())).filter(|old| stored.get(old, PRESENT).is_none())?;
            let new = GroupName::new(values.all(&old, RENAMED_TO).first()?).ok()?;
            // The group gets its old name back, and the list may tell of that before the groups do.
            let is_taken = values.get(&Entity::Group(new.clone()), RENAMED_FROM).is_some_and(|from| from != old.name());
            (!is_taken && !stored.list(node).has_moved(new.as_str(), group.as_str())).then_some(new)
        };
        without_repeats(groups.into_iter().map(|group| new_name(&group).unwrap_or(group)))
    }

    /// Returns whether a group was removed. The definition of any other one may still be on its way.
    fn is_removed(&self, stored: &PendingView<'_>, group: &GroupName) -> bool {
        let (group, values) = (Entity::Group(group.clone()), self.documents.values());
        stored.get(&group, PRESENT).is_none()
            && values.all(&group, RENAMED_TO).is_empty()
            && !values.all(&group, MOVED).is_empty()
    }

    /// Returns the name that a node or group has after all its renamings; none if it is gone.
    pub(crate) fn last_name(&self, stored: &PendingView<'_>, name: &Entity) -> Option<Entity> {
        let mut last = name.clone();
        for _ in 0..CHAIN_MAX {
            if stored.get(&last, PRESENT).is_some() {
                return Some(last);
            }
            last = self.documents.values().all(&last, RENAMED_TO).first().and_then(|next| last.namesake(next))?;
        }
        None
    }

    /// Returns the writes that move own values to the new name of a node or group.
    fn values_for_new_name(&self, stored: &PendingView<'_>, old: &Entity) -> Vec<Put> {
        let values = self.documents.values();
        let new = values.all(old, RENAMED_TO).first().and_then(|name| old.namesake(name));
        let is_there = |entity: &Entity| stored.get(entity, PRESENT).is_some();
        let Some(new) = new.filter(|new| is_there(new) && !is_there(old)) else { return Vec::new() };
        let names = self.documents.stored_attributes(old).map(|(name, _)| name);
        let own = names.filter(|name| !schema::is_internal(name) && *name != GROUPS).filter_map(|name| {
            let version = values.conflicts(old, name).into_iter().find(|version| version.actor == self.actor)?;
            Some((name, version.value))
        });
        let put = |entity: &Entity, name: &str, value| Put { entity: entity.clone(), attribute: name.into(), value };
        let mut puts: Vec<_> =
            own.flat_map(|(name, value)| [put(&new, name, Some(value)), put(old, name, None)]).collect();
        if let Entity::Node(node) = old
            && let Some(edit) = self.repeats.recent.get(node)
            && self.is_own(old, GROUPS)
        {
            let list = self.edited_list(stored, &new, edit);
            puts.push(put(&new, GROUPS, list));
            puts.push(put(old, GROUPS, None));
        }
        puts
    }
}
