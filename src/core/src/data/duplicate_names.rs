//! Repairs conflicting renames: a node or group that has two names, or two of them that share one name.
//!
//! Renames take a lock (`core/commands/name_lock.rs`), so such conflicts need a failure or a member of an older
//! release.
//!
//! The member that wrote the losing name removes it as soon as it sees the winning one (`replays.rs`). If that member
//! has stopped, the leader does so a few lease periods later. The leader also removes an old name whose author stopped
//! after replicating only the new one.

use std::collections::BTreeMap;

use collective_api::{ErrorCode, EventKind, Refusal};
use collective_db::{Actor, Entity, FORMERLY, PRESENT, PendingView, Put, RENAMED_FROM, RENAMED_TO};
use collective_nodes::attributes::{GROUPS, Source, list_text, listed};
use collective_nodes::schema;
use collective_types::name::GroupName;
use collective_types::time::Instant;

use crate::context::{About, Context};
use crate::data::manager_records::raised_record;
use crate::data::partial_renames::not_ended;
use crate::data::replays::TURN_MAX;
use crate::data::{Data, NAMED_MAX};

/// For how many leases the leader leaves a name to the member that gave it.
const LEFT_FOR: u32 = 3;
/// For how many leases a name that two nodes got is remembered. After that, people have taken it for one node.
const SHARED_FOR: u32 = 300;

/// What the leader must know to take names away for members that stopped.
#[derive(Debug, Default)]
pub(crate) struct DuplicateNames {
    /// The names that two nodes or groups got at the same moment, with the time when that was seen here.
    pub(super) shared: BTreeMap<Entity, Instant>,
    /// When the leader looks next.
    look_at: Instant,
    /// The number of the last comparison before it found something; none while there is nothing to do.
    after: Option<u64>,
}

impl DuplicateNames {
    /// Returns whether the leader has found some, and looks whether they are real.
    pub(super) const fn are_found(&self) -> bool {
        self.after.is_some()
    }
}

impl Data {
    /// Takes away the names that their authors left behind, if this member is the leader. Call this only with quorum.
    pub(crate) fn resolve_duplicate_names(&mut self, cx: &mut Context, is_leader: bool) {
        let (now, lease) = (cx.now.boot, cx.roster.timing.lease());
        if !is_leader {
            self.second_names.after = None;
        } else if self.second_names.after.is_none() && now >= self.second_names.look_at {
            self.second_names.look_at = now + lease;
            self.second_names.shared.retain(|_, since| now.since(*since) < lease * SHARED_FOR);
            self.second_names.after = (!self.left_behind(cx).0.is_empty()).then_some(self.comparisons.round);
        }
        let Some(after) = self.second_names.after else { return };
        // What seems to be left behind may only be missing here.
        if !self.has_caught_up(cx, after) {
            return self.catch_up(cx, after);
        }
        self.second_names.after = None;
        let (puts, told) = self.left_behind(cx);
        if !puts.is_empty() {
            cx.log(EventKind::AttributeChanged, About::nothing(), told.join("; "));
            self.write_in_background(cx, puts);
        }
    }

    /// Returns the writes that end what renamings left behind some leases ago, and a sentence on each of the first.
    fn left_behind(&self, cx: &Context) -> (Vec<Put>, Vec<String>) {
        let is_left = |since: Instant| cx.now.boot.since(since) >= cx.roster.timing.lease() * LEFT_FOR;
        let values = self.documents.values();
        let second = self.renamed.second_names(values, is_left);
        let shared = self.second_names.shared.iter();
        let shared = shared.filter(|(name, since)| is_left(**since) && values.get(name, PRESENT).is_some());
        let shared: Vec<_> = shared.filter_map(|(name, _)| Some((name, self.hidden_renaming(name, None)?))).collect();
        let (mut puts, mut told) = (Vec::new(), Vec::new());
        if second.is_empty() && shared.is_empty() {
            return (puts, told);
        }
        let stored = self.documents.ahead();
        let mut add = |more: Vec<Put>, sentence: String| {
            told.extend((!more.is_empty() && told.len() < NAMED_MAX).then_some(sentence));
            puts.extend(more);
        };
        for (gone, stays) in second.iter().take(TURN_MAX) {
            add(self.one_name(&stored, gone, stays), format!("{gone} was left by a renaming, and is {stays} now"));
        }
        for (name, (old, actor)) in shared.into_iter().take(TURN_MAX) {
            let sentence = format!("{old} has its name back, because another one is called {}", name.name());
            add(self.values_for_old_name(&stored, name, (&old, actor)), sentence);
        }
        (puts, told)
    }

    /// Returns the writes that bring all nodes of a group under the name that it has, after a renaming from the first of these
    /// names to the second may have broken off. Nodes move before their group does, and would inherit nothing meanwhile.
    pub(crate) fn lists_after_renaming(&self, names: &[String]) -> Vec<Put> {
        let [old, new] = names else { return Vec::new() };
        let (Ok(old), Ok(new)) = (GroupName::new(old), GroupName::new(new)) else { return Vec::new() };
        let stored = self.documents.ahead();
        let is_renamed = stored.get(&Entity::Group(new.clone()), RENAMED_FROM) == Some(old.as_str());
        match (stored.group_exists(&old), stored.group_exists(&new)) {
            (true, false) => lists_with_one_name(&stored, &new, &old),
            (false, true) if is_renamed => lists_with_one_name(&stored, &old, &new),
            _ => Vec::new(),
        }
    }

    /// Returns the writes that settle which name stays, after another member renamed what this one called `name`.
    pub(super) fn removal_of(&self, stored: &PendingView<'_>, name: &Entity) -> Vec<Put> {
        let values = self.documents.values();
        let first = |of: &Entity, mark| values.all(of, mark).first().and_then(|other| of.namesake(other));
        let Some(winner) = first(name, RENAMED_FROM).and_then(|from| first(&from, RENAMED_TO)) else {
            return Vec::new();
        };
        match (self.last_name(stored, name), self.last_name(stored, &winner)) {
            // Who gave this one a further name knew it, so that name stays.
            (Some(last), _) if last != *name => self.one_name(stored, &winner, &last),
            // The other name may still be on its way.
            (_, last) => self.one_name(stored, name, &last.unwrap_or(winner)),
        }
    }

    /// Returns the writes that end one of two names. What was written under it since goes to the other one.
    fn one_name(&self, stored: &PendingView<'_>, gone: &Entity, stays: &Entity) -> Vec<Put> {
        if gone == stays {
            return Vec::new();
        }
        let Some(attributes) = stored.entity(gone) else { return Vec::new() };
        let mut puts = Vec::new();
        for (attribute, value) in attributes.filter(|(attribute, _)| *attribute != RENAMED_FROM) {
            puts.push(put(gone, attribute, None));
            if !schema::is_internal(attribute) {
                let value = self.value_to_keep(stored, (gone, stays), attribute, value);
                puts.extend(value.map(|value| put(stays, attribute, Some(value))));
            }
        }
        puts.push(put(gone, RENAMED_TO, Some(stays.name().to_owned())));
        puts.extend(raised_record(&self.documents, stays, gone));
        if let (Entity::Group(gone), Entity::Group(stays)) = (gone, stays) {
            puts.extend(lists_with_one_name(stored, gone, stays));
        }
        puts
    }

    /// Returns what an attribute becomes under the name that stays, given its value under the one that ends; none if it
    /// stays as it is.
    fn value_to_keep(
        &self,
        stored: &PendingView<'_>,
        (gone, stays): (&Entity, &Entity),
        attribute: &str,
        value: &str,
    ) -> Option<String> {
        let values = self.documents.values();
        let time = |name: &Entity, attribute| values.author(name, attribute).map(|(_, time)| time);
        let is_written = |name: &Entity| values.is_written_after(name, attribute, FORMERLY);
        let kept = stored.get(stays, attribute);
        let is_new = if not_ended(values, stays).contains(gone) {
            // The new name got all that the old one had, so any difference came later.
            kept.is_some() || time(gone, attribute) >= time(stays, FORMERLY)
        } else {
            is_written(gone)
        };
        if !is_new || kept == Some(value) {
            return None;
        }
        if !is_written(stays) {
            return Some(value.to_owned());
        }
        if attribute == GROUPS {
            return list_text(&without_repeats([listed(value), listed(kept.unwrap_or_default())].concat()));
        }
        (time(gone, attribute) > time(stays, attribute)).then(|| value.to_owned())
    }

    /// Returns whether two nodes or groups have this name, and one is about to get its old one back. Its values must not be
    /// replaced or merged until then.
    pub(super) fn is_shared_name(&self, cx: &Context, name: &Entity) -> bool {
        let is_new = |since: &Instant| cx.now.boot.since(*since) < cx.roster.timing.lease() * LEFT_FOR * 2;
        self.second_names.shared.get(name).is_some_and(is_new) && self.hidden_renaming(name, None).is_some()
    }

    /// Refuses writes to such a name.
    pub(super) fn check_not_shared(&self, cx: &Context, puts: &[Put]) -> Result<(), Refusal> {
        let Some(put) = puts.iter().find(|put| self.is_shared_name(cx, &put.entity)) else { return Ok(()) };
        let message =
            format!("two members gave the name {} at the same moment, each to another one", put.entity.name());
        Err(Refusal::new(
            ErrorCode::TryAgain,
            message,
            "one of them gets its old name back in some seconds; try again then",
        ))
    }

    /// Returns the old name of a node or group whose new name another one got, too, and who renamed it: `by` if that is given.
    pub(super) fn hidden_renaming(&self, name: &Entity, by: Option<Actor>) -> Option<(Entity, Actor)> {
        let names = self.documents.values().conflicts(name, RENAMED_FROM);
        let (visible, others) = names.split_first()?;
        let hidden = others.iter().find(|it| by.is_none_or(|by| it.actor == by) && it.value != visible.value)?;
        Some((name.namesake(&hidden.value)?, hidden.actor))
    }

    /// Returns the writes that give a node or group its old name back, with the values that `actor` gave it under the new one.
    pub(super) fn values_for_old_name(
        &self,
        stored: &PendingView<'_>,
        name: &Entity,
        (old, actor): (&Entity, Actor),
    ) -> Vec<Put> {
        if stored.get(old, PRESENT).is_some() {
            return Vec::new();
        }
        let mut puts = vec![put(old, PRESENT, Some("1".to_owned())), put(old, RENAMED_TO, None)];
        puts.extend(raised_record(&self.documents, old, name));
        let values = self.documents.values();
        let attributes = stored.entity(name).into_iter().flatten();
        let is_mark = |attribute: &str| [RENAMED_FROM, FORMERLY].contains(&attribute);
        for (attribute, _) in attributes.filter(|(name, _)| !schema::is_internal(name) || is_mark(name)) {
            let versions = values.conflicts(name, attribute);
            let Some(own) = versions.iter().find(|version| version.actor == actor) else { continue };
            if !is_mark(attribute) {
                puts.push(put(old, attribute, Some(own.value.clone())));
            }
            let others = versions.iter().find(|version| version.actor != actor);
            puts.push(put(name, attribute, others.map(|version| version.value.clone())));
        }
        if let (Entity::Group(old), Entity::Group(name), Some(other)) = (old, name, values.get(name, RENAMED_FROM)) {
            puts.extend(lists_with_old_name(stored, name, old, other));
        }
        puts
    }
}

fn put(entity: &Entity, attribute: &str, value: Option<String>) -> Put {
    Put { entity: entity.clone(), attribute: attribute.into(), value }
}

/// Returns the writes that move the nodes of a group to the other name of that group.
fn lists_with_one_name(stored: &PendingView<'_>, gone: &GroupName, stays: &GroupName) -> Vec<Put> {
    let moved = stored.nodes().filter_map(|node| {
        let list = Some(listed(stored.node_attribute(node, GROUPS)?)).filter(|list| list.contains(gone))?;
        let list = list.into_iter().map(|group| if group == *gone { stays.clone() } else { group });
        Some(put(&Entity::Node(node.clone()), GROUPS, list_text(&without_repeats(list))))
    });
    moved.collect()
}

/// Returns the writes that take the nodes of a group back to its old name. Those that were in the group `other`, too, which
/// keeps the new name, are in both then.
fn lists_with_old_name(stored: &PendingView<'_>, name: &GroupName, old: &GroupName, other: &str) -> Vec<Put> {
    let moved = stored.nodes().filter_map(|node| {
        let groups = Some(listed(stored.node_attribute(node, GROUPS)?)).filter(|groups| groups.contains(name))?;
        let node = Entity::Node(node.clone());
        let list = Some(stored.list(&node)).filter(|list| list.has_moved(old.as_str(), name.as_str()))?;
        let instead = [Some(old), list.has_moved(other, name.as_str()).then_some(name)];
        let groups = groups.iter().flat_map(|group| if group == name { instead } else { [Some(group), None] });
        Some(put(&node, GROUPS, list_text(&without_repeats(groups.flatten().cloned()))))
    });
    moved.collect()
}

/// Returns each group once, at its first place.
pub(super) fn without_repeats(groups: impl IntoIterator<Item = GroupName>) -> Vec<GroupName> {
    let mut once = Vec::new();
    for group in groups {
        if !once.contains(&group) {
            once.push(group);
        }
    }
    once
}
