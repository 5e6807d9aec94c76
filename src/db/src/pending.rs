//! A view of the database that includes changes which are accepted but not durable yet.
//!
//! Users never see this view, because a crash may lose those changes. But read-modify-write operations, such as
//! appending to a list, must use it. Otherwise they would overwrite changes that are being saved.

use std::cell::OnceCell;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use collective_types::name::{GroupName, NodeName};

use super::decode::{Op, OpId};
use super::key::{Entity, SHARDS};
use super::{Documents, ShardId};
use crate::internal_keys::{PRESENT, RENAMED_TO};

/// A view of the documents that includes changes which are not durable yet; created by [`Documents::ahead`].
#[derive(Debug)]
pub struct PendingView<'a> {
    documents: &'a Documents,
    /// What such changes write in each document, once that was looked at; none if there are no such changes. A write of
    /// one value must not cost more the more others are being saved.
    written: Option<[OnceCell<Written<'a>>; SHARDS]>,
}

/// The versions of values, the visible one last.
type Written<'a> = BTreeMap<(&'a Entity, &'a str), Vec<(OpId, &'a str)>>;

impl Documents {
    /// Returns the documents as they will be once all changes received here are durable. Use it to compute writes.
    pub fn ahead(&self) -> PendingView<'_> {
        let is_ahead = self.shards.iter().any(|shard| shard.pending().next().is_some());
        PendingView { documents: self, written: is_ahead.then(|| std::array::from_fn(|_| OnceCell::new())) }
    }

    /// Returns every value that the changes of a document write which are not durable yet.
    fn written_ahead(&self, shard: ShardId) -> Written<'_> {
        let mut written = Written::new();
        for (op, id) in self.shards[shard.index()].pending() {
            let versions = written.entry((&op.entity, &*op.attribute)).or_insert_with(|| {
                let durable = self.read.versions(&op.entity, &op.attribute);
                durable.map(|stored| (stored.op, stored.value)).collect()
            });
            follow(versions, op, id);
        }
        for versions in written.values_mut() {
            versions.sort_unstable_by_key(|(id, _)| (id.counter, id.actor));
        }
        written
    }

    /// Returns the nodes of a document that get another name by changes which are not durable yet.
    pub fn renamed_ahead(&self, shard: ShardId) -> impl Iterator<Item = &Entity> {
        let ops = self.shards[shard.index()].pending().map(|(op, _)| op);
        let renamed = ops.filter(|op| op.attribute == RENAMED_TO && op.value.is_some()).map(|op| &op.entity);
        renamed.filter(|entity| matches!(entity, Entity::Node(_)))
    }

    /// Returns every concurrent value of an attribute in that state, the visible one first, even for an absent entity.
    pub fn all_ahead(&self, entity: &Entity, attribute: &str) -> Vec<String> {
        let mut versions = self.shards[entity.shard().index()].versions(&self.read, entity, attribute);
        versions.sort_unstable_by_key(|(id, _)| Reverse((id.counter, id.actor)));
        versions.into_iter().map(|(_, value)| value.to_owned()).collect()
    }
}

/// Applies an operation to the versions of its value, which are in no particular order.
pub(super) fn follow<'a>(versions: &mut Vec<(OpId, &'a str)>, op: &'a Op, id: OpId) {
    versions.retain(|(other, _)| !op.preds.contains(other));
    versions.extend(op.value.as_deref().map(|value| (id, value)));
}

impl<'a> PendingView<'a> {
    /// Returns whether there are changes that are not durable yet.
    pub const fn has_more(&self) -> bool {
        self.written.is_some()
    }

    /// Returns the value of an attribute; none if the entity is not present.
    pub fn get(&self, entity: &Entity, attribute: &str) -> Option<&'a str> {
        self.is_present(entity).then(|| self.visible(entity, attribute)).flatten()
    }

    /// Returns the attributes of an entity with their values, ordered by name; none if the entity is not present.
    pub fn entity<'s>(&'s self, entity: &Entity) -> Option<impl Iterator<Item = (&'s str, &'s str)> + use<'s, 'a>> {
        self.is_present(entity).then(|| {
            let mut values: BTreeMap<_, _> = self.documents.stored_attributes(entity).collect();
            let written = self.written_with(entity).into_iter().flat_map(|written| written.range((entity, "")..));
            let written = written.take_while(|((of, _), _)| *of == entity);
            for ((_, attribute), versions) in written {
                match versions.last() {
                    Some((_, value)) => drop(values.insert(attribute, value)),
                    None => drop(values.remove(attribute)),
                }
            }
            values.into_iter()
        })
    }

    /// Returns what tells an entity from all others that had its name or will get it; none if it is not present.
    pub fn definition(&self, entity: &Entity) -> Option<String> {
        match self.written_with(entity).and_then(|written| written.get(&(entity, PRESENT))) {
            Some(versions) => versions.last().map(|(id, _)| id.to_string()),
            None => self.documents.read.definition(entity),
        }
    }

    /// Returns the nodes that are present, in natural order.
    pub fn nodes(&self) -> impl Iterator<Item = &NodeName> {
        let name_of = |entity: &'a Entity| if let Entity::Node(name) = entity { Some(name) } else { None };
        self.names(self.documents.nodes(), name_of).into_iter()
    }

    /// Returns the groups that are present, in natural order.
    pub fn groups(&self) -> impl Iterator<Item = &GroupName> {
        let name_of = |entity: &'a Entity| if let Entity::Group(name) = entity { Some(name) } else { None };
        self.names(self.documents.groups(), name_of).into_iter()
    }

    /// Returns the visible names, without those that will be removed and with those that will be added.
    fn names<N: Ord + 'a>(
        &self,
        visible: impl Iterator<Item = &'a N>,
        name_of: impl Fn(&'a Entity) -> Option<&'a N>,
    ) -> BTreeSet<&'a N> {
        let mut names: BTreeSet<_> = visible.collect();
        let written = ShardId::all().filter_map(|shard| self.written_in(shard)).flatten();
        for ((entity, _), versions) in written.filter(|((_, attribute), _)| *attribute == PRESENT) {
            match name_of(entity) {
                Some(name) if versions.is_empty() => drop(names.remove(name)),
                Some(name) => drop(names.insert(name)),
                None => {}
            }
        }
        names
    }

    /// Returns every concurrent value of an attribute, the visible one last, even for an absent entity.
    pub(super) fn versions(&self, entity: &Entity, attribute: &str) -> Vec<(OpId, &'a str)> {
        match self.written_with(entity).and_then(|written| written.get(&(entity, attribute))) {
            Some(versions) => versions.clone(),
            None => self.documents.read.versions(entity, attribute).map(|stored| (stored.op, stored.value)).collect(),
        }
    }

    fn written_in(&self, shard: ShardId) -> Option<&Written<'a>> {
        Some(self.written.as_ref()?[shard.index()].get_or_init(|| self.documents.written_ahead(shard)))
    }

    /// Returns what is written in the document of an entity.
    fn written_with(&self, entity: &Entity) -> Option<&Written<'a>> {
        self.written.as_ref().and_then(|_| self.written_in(self.documents.read.shard_of(entity)))
    }

    fn is_present(&self, entity: &Entity) -> bool {
        *entity == Entity::Settings || self.visible(entity, PRESENT).is_some()
    }

    fn visible(&self, entity: &Entity, attribute: &str) -> Option<&'a str> {
        match self.written_with(entity).and_then(|written| written.get(&(entity, attribute))) {
            Some(versions) => versions.last().map(|(_, value)| *value),
            None => self.documents.read.versions(entity, attribute).next_back().map(|stored| stored.value),
        }
    }
}

#[cfg(test)]
mod tests {
    use collective_types::time::WallTime;

    use super::super::{Actor, Put};
    use super::*;

    fn node(name: &str) -> Entity {
        Entity::Node(NodeName::new(name).expect("a valid name"))
    }

    fn put<'a>(of: &str, attribute: &str, value: impl Into<Option<&'a str>>) -> Put {
        Put { entity: node(of), attribute: attribute.into(), value: value.into().map(str::to_owned) }
    }

    fn names(ahead: &PendingView<'_>) -> Vec<String> {
        ahead.nodes().map(ToString::to_string).collect()
    }

    fn values(ahead: &PendingView<'_>, name: &str) -> Option<Vec<(String, String)>> {
        let of = ahead.entity(&node(name))?;
        Some(of.map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
    }

    #[test]
    fn what_is_not_durable_is_ahead_and_shows_nowhere_else() {
        let mut documents = Documents::new();
        let puts =
            [put("n1", PRESENT, "1"), put("n1", "custom.a", "1"), put("n1", "custom.b", "1"), put("n3", PRESENT, "1")];
        let written = documents.write(&puts, Actor([1; 16]), WallTime(0)).expect("writable");
        for change in &written.changes {
            documents.durable(&change.id);
        }
        let puts = [
            put("n1", "custom.a", "2"),
            put("n1", "custom.b", None),
            put("n1", "custom.c", "3"),
            put("n2", PRESENT, "1"),
            put("n3", PRESENT, None),
        ];
        let written = documents.write(&puts, Actor([1; 16]), WallTime(0)).expect("writable");
        let more = documents.write(&[put("n1", "custom.a", "4")], Actor([1; 16]), WallTime(0)).expect("writable");
        let ahead = documents.ahead();
        assert_eq!(names(&ahead), ["n1", "n2"]);
        assert_eq!(ahead.groups().count(), 0);
        let expected = [(PRESENT, "1"), ("custom.a", "4"), ("custom.c", "3")];
        assert_eq!(values(&ahead, "n1"), Some(expected.map(|(a, b)| (a.to_owned(), b.to_owned())).to_vec()));
        assert_eq!(values(&ahead, "n3"), None);
        assert_eq!((ahead.get(&node("n1"), "custom.b"), ahead.get(&node("n3"), PRESENT)), (None, None));
        assert_eq!(documents.get(&node("n1"), "custom.a"), Some("1"));
        assert_eq!(documents.nodes().map(ToString::to_string).collect::<Vec<_>>(), ["n1", "n3"]);
        let before = [values(&ahead, "n1"), values(&ahead, "n2"), values(&ahead, "n3")];
        for change in written.changes.iter().chain(&more.changes) {
            documents.durable(&change.id);
        }
        let ahead = documents.ahead();
        assert_eq!([values(&ahead, "n1"), values(&ahead, "n2"), values(&ahead, "n3")], before, "as it was told");
        assert_eq!(documents.get(&node("n1"), "custom.a"), Some("4"));
    }

    #[test]
    fn versions_of_a_peer_that_are_not_durable_count_too() {
        let (mut here, mut there) = (Documents::new(), Documents::new());
        let ours = here.write(&[put("n1", "custom.a", "ours")], Actor([1; 16]), WallTime(0)).expect("writable");
        let theirs = there.write(&[put("n1", "custom.a", "theirs")], Actor([2; 16]), WallTime(0)).expect("writable");
        here.durable(&ours.changes[0].id);
        let change = &theirs.changes[0];
        here.receive(change.id.shard, change.id.generation, &change.bytes, &|_| true, false).expect("a sound change");
        assert_eq!(here.all(&node("n1"), "custom.a"), ["ours"]);
        assert_eq!(here.all_ahead(&node("n1"), "custom.a"), ["theirs", "ours"]);
        let both = here.write(&[put("n1", "custom.a", "both")], Actor([1; 16]), WallTime(0)).expect("writable");
        assert_eq!(here.all_ahead(&node("n1"), "custom.a"), ["both"]);
        here.durable(&both.changes[0].id);
        assert_eq!(here.all(&node("n1"), "custom.a"), ["both"]);
    }
}
