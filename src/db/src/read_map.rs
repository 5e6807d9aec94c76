//! The read map: an ordered, materialized view of all durable values. Each change updates it incrementally. A copy is
//! very cheap and is not affected by later writes.
//!
//! A put replaces exactly the versions that its author had seen (its predecessors) and coexists with all others. The
//! version with the highest operation counter is visible; the actor ID breaks ties. These are Automerge's merge rules
//! for scalars in a map. They are implemented here, and a test compares the result with the Automerge library.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use collective_types::name::{GroupName, NodeName};
use collective_types::time::WallTime;
use smallvec::SmallVec;
use smol_str::SmolStr;

use super::Version;
use super::decode::{Op, OpId};
use super::key::{Actor, Entity, ShardId};
use super::log::Replaced;
use super::shared_map::SharedMap;
use super::snapshot::WrittenValue;
use crate::internal_keys::PRESENT;

/// One value of an attribute of an entity. There are several when members wrote concurrently.
#[derive(Clone, Debug)]
struct Cell {
    attribute: Arc<str>,
    /// Most values are short. They are stored here and not elsewhere in memory.
    value: SmolStr,
    counter: u32,
    /// Index into [`Values::actors`].
    actor: u32,
    /// When it was written, by the author's wall clock, in seconds.
    time: u32,
}

/// The cells of one entity, ordered by attribute, counter and actor. The last cell of an attribute is the visible one. The
/// document of a node is noted, because it takes a hash to find.
#[derive(Clone, Debug, Default)]
struct Record(Vec<Cell>, Option<ShardId>);

/// The attributes of one node, for callers that read several of them.
#[derive(Clone, Copy, Debug)]
pub struct Row<'a>(&'a Record);

/// The attributes that a node had at some time.
#[derive(Clone, Debug)]
pub struct KeptRow(Record);

/// Where an attribute was found in a row.
#[derive(Clone, Copy, Debug, Default)]
pub struct Near<'a> {
    place: usize,
    /// The name, which is in memory once.
    name: Option<&'a Arc<str>>,
}

impl<'a> Row<'a> {
    /// Returns the visible value of an attribute.
    pub fn get(self, attribute: &str) -> Option<&'a str> {
        self.0.visible(attribute)
    }

    /// Returns the same as [`Self::get`], and updates where the attribute was found. Most nodes have the same attributes,
    /// so it is usually at the same place as in the last row, and little memory is read.
    pub fn get_near(self, attribute: &str, last: &mut Near<'a>) -> Option<&'a str> {
        let cells = &self.0.0;
        if let Some(name) = last.name {
            let is_same = |cell: &Cell| Arc::ptr_eq(&cell.attribute, name);
            if let Some(cell) = cells.get(last.place).filter(|cell| is_same(cell))
                && !cells.get(last.place + 1).is_some_and(is_same)
            {
                return Some(&cell.value);
            }
        }
        let place = cells.partition_point(|cell| &*cell.attribute <= attribute).checked_sub(1)?;
        let cell = cells.get(place).filter(|cell| &*cell.attribute == attribute)?;
        *last = Near { place, name: Some(&cell.attribute) };
        Some(&cell.value)
    }

    /// Returns the attributes with their visible values, ordered by name, including those that start with `!`.
    pub fn iter(self) -> impl Iterator<Item = (&'a str, &'a str)> {
        self.0.iter()
    }
}

/// Every durable value, by entity and attribute. It is cheap to copy.
#[derive(Clone, Debug, Default)]
pub struct Values {
    nodes: SharedMap<NodeName, Record>,
    /// How many nodes are present. It is cached because every status request needs it.
    present_nodes: usize,
    groups: SharedMap<GroupName, Record>,
    settings: Arc<Record>,
    /// Each attribute name once, because 200,000 cells share a few dozen names.
    attributes: Arc<BTreeSet<Arc<str>>>,
    actors: Arc<Vec<Actor>>,
    actor_index: Arc<BTreeMap<Actor, u32>>,
}

/// An iterator with a known number of items.
struct Counted<I> {
    items: I,
    left: usize,
}

impl<I: Iterator> Iterator for Counted<I> {
    type Item = I::Item;

    fn next(&mut self) -> Option<I::Item> {
        let next = self.items.next();
        self.left -= usize::from(next.is_some());
        next
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.left, Some(self.left))
    }

    fn count(self) -> usize {
        self.left
    }
}

/// One stored value and the operation that wrote it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Stored<'a> {
    pub(super) value: &'a str,
    pub(super) op: OpId,
}

impl Record {
    fn range(&self, attribute: &str) -> std::ops::Range<usize> {
        let start = self.0.partition_point(|cell| &*cell.attribute < attribute);
        let len = self.0[start..].iter().take_while(|cell| &*cell.attribute == attribute).count();
        start..start + len
    }

    fn visible(&self, attribute: &str) -> Option<&str> {
        let end = self.0.partition_point(|cell| &*cell.attribute <= attribute);
        let last = self.0[..end].last()?;
        (*last.attribute == *attribute).then_some(&*last.value)
    }

    fn is_present(&self) -> bool {
        // Only a few names sort before this one, so the search is short.
        self.0.iter().find(|cell| &*cell.attribute >= PRESENT).is_some_and(|cell| &*cell.attribute == PRESENT)
    }

    /// Returns each attribute with its visible value.
    fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        let mut cells = self.0.iter().peekable();
        std::iter::from_fn(move || {
            loop {
                let cell = cells.next()?;
                if cells.peek().is_none_or(|next| next.attribute != cell.attribute) {
                    return Some((&*cell.attribute, &*cell.value));
                }
            }
        })
    }

    fn insert(&mut self, at: usize, cell: Cell) {
        if self.0.len() == self.0.capacity() {
            // There are many small records, so doubling their capacity would waste a third of the memory.
            self.0.reserve_exact(4);
        }
        self.0.insert(at, cell);
    }
}

/// What an operation did to an attribute.
#[derive(Clone, Debug)]
pub(super) struct AttributeChange {
    /// Whether its visible value changed.
    pub(super) is_changed: bool,
    /// Whether it has concurrent values now.
    pub(super) is_contested: bool,
    /// Whether another author wrote or cleared it, and the author of this operation did not know.
    pub(super) is_concurrent: bool,
    /// The values that it replaced.
    pub(super) replaced: Vec<Replaced>,
}

impl Values {
    /// Applies one durable operation, written at that time in seconds.
    pub(super) fn apply(&mut self, op: &Op, id: OpId, time: i64) -> AttributeChange {
        let actor = self.intern_actor(id.actor);
        let preds: SmallVec<[(u32, u32); 2]> =
            op.preds.iter().map(|pred| (pred.counter, self.intern_actor(pred.actor))).collect();
        let cell = op.value.as_deref().map(|value| Cell {
            attribute: self.intern_attribute(&op.attribute),
            value: value.into(),
            counter: id.counter,
            actor,
            time: u32::try_from(time.max(0)).unwrap_or(u32::MAX),
        });
        let actors = self.actors.clone();
        let record = self.record_mut(&op.entity);
        let mut range = record.range(&op.attribute);
        let before = record.0[range.clone()].last().map(|cell| cell.value.clone());
        let mut replaced = Vec::new();
        for index in range.clone().rev() {
            if preds.contains(&(record.0[index].counter, record.0[index].actor)) {
                let Cell { value, counter, actor, time, .. } = record.0.remove(index);
                replaced.push(Replaced { counter, actor: actors[actor as usize], value: value.into(), time });
                range.end -= 1;
            }
        }
        if let Some(cell) = cell {
            let order = |other: &Cell| (other.counter, actors[other.actor as usize]).cmp(&(cell.counter, id.actor));
            if let Err(at) = record.0[range.clone()].binary_search_by(order) {
                record.insert(range.start + at, cell);
                range.end += 1;
            }
        }
        if record.0.capacity() > 2 * record.0.len() + 4 {
            // Little is left of a node that was removed, but that stays for ever.
            record.0.shrink_to_fit();
        }
        let is_contested = range.len() > 1;
        // What another one replaced first is not here any more.
        let is_concurrent = replaced.len() < preds.len() || range.len() > usize::from(op.value.is_some());
        let after = record.0[range].last().map(|cell| &cell.value);
        let is_changed = after != before.as_ref();
        let (was_there, is_there) = (before.is_some(), after.is_some());
        let is_empty = record.0.is_empty();
        if op.attribute == PRESENT && matches!(op.entity, Entity::Node(_)) {
            self.present_nodes = self.present_nodes + usize::from(is_there) - usize::from(was_there);
        }
        if is_empty {
            self.drop_record(&op.entity);
        }
        AttributeChange { is_changed, is_contested, is_concurrent, replaced }
    }

    /// Returns every value of a document with the operation that wrote it, also of absent entities.
    pub(super) fn of_shard(&self, shard: ShardId) -> Vec<WrittenValue> {
        let nodes = self.nodes.iter().filter(|(_, record)| record.1 == Some(shard));
        let nodes = nodes.map(|(name, record)| (Entity::Node(name.clone()), record));
        let groups = self.groups.iter().map(|(name, record)| (Entity::Group(name.clone()), record));
        let settings = std::iter::once((Entity::Settings, &*self.settings));
        let entities: Vec<_> =
            if shard == ShardId::SETTINGS { groups.chain(settings).collect() } else { nodes.collect() };
        let mut written = Vec::new();
        for (entity, record) in entities {
            written.extend(record.0.iter().map(|cell| {
                let (entity, attribute) = (entity.clone(), cell.attribute.as_ref().into());
                let op = Op { entity, attribute, value: Some(cell.value.to_string()), preds: SmallVec::new() };
                let id = OpId { counter: cell.counter, actor: self.actors[cell.actor as usize] };
                WrittenValue { op, id, time: cell.time.into() }
            }));
        }
        written
    }

    /// Removes every entity of a document that is about to be loaded again.
    pub(super) fn forget(&mut self, mut is_of_shard: impl FnMut(&Entity) -> bool) {
        self.nodes.retain(|name| !is_of_shard(&Entity::Node(name.clone())));
        self.present_nodes = self.nodes.iter().filter(|(_, record)| record.is_present()).count();
        self.groups.retain(|name| !is_of_shard(&Entity::Group(name.clone())));
        if is_of_shard(&Entity::Settings) {
            self.settings = Arc::default();
        }
    }

    /// Returns the visible value, if the entity is present.
    pub fn get(&self, entity: &Entity, attribute: &str) -> Option<&str> {
        self.present(entity)?.visible(attribute)
    }

    /// Returns the attributes of an entity with their visible values, ordered by name; none if the entity is not
    /// present. Includes internal attributes that start with `!`.
    pub fn entity<'a>(&'a self, entity: &Entity) -> Option<impl Iterator<Item = (&'a str, &'a str)> + use<'a>> {
        self.present(entity).map(Record::iter)
    }

    /// Returns the attributes of an entity, even if it is not present.
    pub(super) fn stored_attributes(&self, entity: &Entity) -> impl Iterator<Item = (&str, &str)> {
        self.record(entity).into_iter().flat_map(Record::iter)
    }

    /// Returns every version of a value, the visible one last, even if the entity is not present.
    pub(super) fn versions(&self, entity: &Entity, attribute: &str) -> impl DoubleEndedIterator<Item = Stored<'_>> {
        self.record(entity).map(|record| &record.0[record.range(attribute)]).unwrap_or_default().iter().map(|cell| {
            Stored { value: &cell.value, op: OpId { counter: cell.counter, actor: self.actors[cell.actor as usize] } }
        })
    }

    /// Returns every concurrent value of an attribute, the visible one first, even if the entity is not present.
    pub fn all(&self, entity: &Entity, attribute: &str) -> Vec<String> {
        self.versions(entity, attribute).rev().map(|stored| stored.value.to_owned()).collect()
    }

    /// Returns the concurrent versions of an attribute with author and time, the visible one first. More than one is a
    /// conflict.
    pub fn conflicts(&self, entity: &Entity, attribute: &str) -> Vec<Version> {
        let cells = self.record(entity).map(|record| &record.0[record.range(attribute)]).unwrap_or_default();
        let version = |cell: &Cell| {
            let (actor, time) = self.written(cell);
            Version { value: cell.value.to_string(), actor, time }
        };
        cells.iter().rev().map(version).collect()
    }

    /// Returns what tells an entity from all others that had its name or will get it; none if it is not present.
    pub fn definition(&self, entity: &Entity) -> Option<String> {
        self.versions(entity, PRESENT).next_back().map(|stored| stored.op.to_string())
    }

    /// Returns a copy of the attributes of a node; none if it is not present.
    pub fn keep(&self, node: &Entity) -> Option<KeptRow> {
        self.present(node).cloned().map(KeptRow)
    }

    /// Gives a node that is not present the attributes that it had. For copies only: no document says so.
    pub fn show_again(&mut self, node: &Entity, row: &KeptRow) {
        if self.present(node).is_none() {
            self.present_nodes += 1;
            self.record_mut(node).clone_from(&row.0);
        }
    }

    /// Leaves a node out. For copies only: no document says so.
    pub fn hide(&mut self, node: &Entity) {
        self.present_nodes -= usize::from(self.present(node).is_some());
        self.drop_record(node);
    }

    /// Returns the author and time of the visible value of an attribute.
    pub fn author(&self, entity: &Entity, attribute: &str) -> Option<(Actor, WallTime)> {
        let record = self.record(entity)?;
        record.0[record.range(attribute)].last().map(|cell| self.written(cell))
    }

    /// Returns whether the visible value of an attribute was written after that of `mark`; false if either has none.
    pub fn is_written_after(&self, entity: &Entity, attribute: &str, mark: &str) -> bool {
        let counter = |attribute| self.versions(entity, attribute).next_back().map(|stored| stored.op.counter);
        counter(attribute).zip(counter(mark)).is_some_and(|(written, mark)| written > mark)
    }

    fn written(&self, cell: &Cell) -> (Actor, WallTime) {
        (self.actors[cell.actor as usize], WallTime(u64::from(cell.time) * 1_000))
    }

    /// Returns the nodes that are present, in natural order. `count` does not iterate over them.
    pub fn nodes(&self) -> impl Iterator<Item = &NodeName> {
        Counted { items: self.rows().map(|(name, _)| name), left: self.present_nodes }
    }

    /// Returns the nodes that are present with their attributes, in natural order.
    pub fn rows(&self) -> impl Iterator<Item = (&NodeName, Row<'_>)> {
        // Usually all nodes are present, and checking each of a hundred thousand records takes time.
        let are_all = self.present_nodes == self.nodes.len();
        let present = self.nodes.iter().filter(move |(_, record)| are_all || record.is_present());
        present.map(|(name, record)| (name, Row(record)))
    }

    /// Returns the nodes that are present and have several versions of an attribute.
    pub fn contested(&self, attribute: &str) -> impl Iterator<Item = &NodeName> {
        self.rows().filter(move |(_, row)| row.0.range(attribute).len() > 1).map(|(name, _)| name)
    }

    /// Returns the groups that are present, in natural order.
    pub fn groups(&self) -> impl Iterator<Item = &GroupName> {
        self.groups.iter().filter(|(_, record)| record.is_present()).map(|(name, _)| name)
    }

    /// Returns the document of an entity. That takes no hash if anything of it is stored.
    pub(super) fn shard_of(&self, entity: &Entity) -> ShardId {
        self.record(entity).and_then(|record| record.1).unwrap_or_else(|| entity.shard())
    }

    fn record(&self, entity: &Entity) -> Option<&Record> {
        match entity {
            Entity::Node(name) => self.nodes.get(name),
            Entity::Group(name) => self.groups.get(name),
            Entity::Settings => Some(&self.settings),
        }
    }

    fn present(&self, entity: &Entity) -> Option<&Record> {
        self.record(entity).filter(|record| *entity == Entity::Settings || record.is_present())
    }

    fn record_mut(&mut self, entity: &Entity) -> &mut Record {
        match entity {
            Entity::Node(name) => {
                let record = self.nodes.entry(name);
                record.1.get_or_insert_with(|| entity.shard());
                record
            }
            Entity::Group(name) => self.groups.entry(name),
            Entity::Settings => Arc::make_mut(&mut self.settings),
        }
    }

    fn drop_record(&mut self, entity: &Entity) {
        match entity {
            Entity::Node(name) => self.nodes.remove(name),
            Entity::Group(name) => self.groups.remove(name),
            Entity::Settings => {}
        }
    }

    fn intern_attribute(&mut self, attribute: &str) -> Arc<str> {
        if let Some(known) = self.attributes.get(attribute) {
            return known.clone();
        }
        let new: Arc<str> = attribute.into();
        Arc::make_mut(&mut self.attributes).insert(new.clone());
        new
    }

    fn intern_actor(&mut self, actor: Actor) -> u32 {
        if let Some(index) = self.actor_index.get(&actor) {
            return *index;
        }
        // More than 2^32 actors would require as many daemon starts.
        let index = u32::try_from(self.actors.len()).unwrap_or(u32::MAX);
        Arc::make_mut(&mut self.actors).push(actor);
        Arc::make_mut(&mut self.actor_index).insert(actor, index);
        index
    }
}
