//! The read map: an ordered, materialized view of all durable values. Each change updates it incrementally. A copy is
//! very cheap and is not affected by later writes.
//!
//! Changes address nodes and groups by their IDs, and group lists hold IDs. Readers use names, unless a method says
//! otherwise. `record.rs` decides which version of a value is visible, and `table.rs` which name an entity has.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use collective_nodes::attributes::{EVERYTHING, GROUPS, PRESENT, nodes_in};
use collective_types::identity::Actor;
use collective_types::name::{GroupName, NodeName};
use collective_types::time::WallTime;
use elsa::sync::FrozenBTreeMap;
use smallvec::SmallVec;
use smol_str::SmolStr;

use super::decode::{Op, OpId};
use super::inputs::{Inputs, References};
use super::internal_keys::NAME;
use super::key::{Entity, SHARDS, ShardId};
use super::log::{Replaced, ReplacedValues};
use super::logical_time::{LogicalTime, Timestamp};
use super::record::{Cell, Record, Versions};
use super::selections::{Selections, can_change_selections};
use super::shared_map::Seen;
use super::size::value_bytes;
use super::snapshot::WrittenValue;
use super::table::Table;
use super::{Touched, Version};

/// The attributes of one entity, for callers that read several of them.
#[derive(Clone, Copy, Debug)]
pub struct Row<'a> {
    record: &'a Record,
    values: &'a Values,
}

/// The position at which an attribute was last found, as a hint for the next row.
#[derive(Clone, Copy, Debug, Default)]
pub struct Near<'a> {
    place: usize,
    /// The interned name of the attribute.
    name: Option<&'a Arc<str>>,
}

impl<'a> Row<'a> {
    /// Returns the visible value of an attribute.
    pub fn get(self, attribute: &str) -> Option<&'a str> {
        self.record.cell(attribute).map(|cell| self.values.text_of(cell))
    }

    /// Returns the same as [`Self::get`], and updates where the attribute was found. Most nodes have the same
    /// attributes, so it is usually at the same place as in the last row, and little memory is read.
    pub fn get_near(self, attribute: &str, last: &mut Near<'a>) -> Option<&'a str> {
        let cells = &self.record.visible;
        if !cells.get(last.place).zip(last.name).is_some_and(|(cell, name)| Arc::ptr_eq(&cell.attribute, name)) {
            let place = self.record.position(attribute).ok()?;
            *last = Near { place, name: Some(&cells[place].attribute) };
        }
        Some(self.values.text_of(&cells[last.place]))
    }

    /// Returns the attributes with their visible values, ordered by name, including those that start with `!`.
    pub fn iter(self) -> impl Iterator<Item = (&'a str, &'a str)> {
        self.record.visible.iter().map(move |cell| (&*cell.attribute, self.values.text_of(cell)))
    }
}

/// Every durable value, by entity and attribute. It is cheap to copy.
#[derive(Clone, Debug, Default)]
pub struct Values {
    nodes: Table<NodeName>,
    groups: Table<GroupName>,
    settings: Arc<Record>,
    /// The estimated size of each document, by its index.
    bytes: Vec<usize>,
    /// The group lists that were read since a group was last renamed, with names instead of IDs.
    group_lists: Arc<FrozenBTreeMap<String, Box<str>>>,
    /// The noderanges that were paged through since their inputs last changed.
    pub(super) selections: Arc<Selections>,
    /// Whether any entity ever had another name than its ID.
    has_ids: bool,
    /// The logical time of the latest change.
    latest: LogicalTime,
    /// Each attribute name once, because 200,000 cells share a few dozen names.
    attributes: Arc<BTreeSet<Arc<str>>>,
    references: References,
    names: NamesVersion,
    actors: Arc<Vec<Actor>>,
    actor_index: Arc<BTreeMap<Actor, u32>>,
}

/// Is equal for two snapshots only if no node or group was defined, renamed or removed between them.
#[derive(Clone, Debug, Default)]
pub struct NamesVersion(Arc<()>);

impl PartialEq for NamesVersion {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

/// The versions of the nodes and groups that a cache has read. It keeps no old values in memory.
#[derive(Debug, Default)]
pub(super) struct SeenVersions {
    nodes: Seen<NodeName, Record>,
    groups: Seen<GroupName, Record>,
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

/// One version of a value as it is stored. It may be a tombstone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Stored<'a> {
    pub(super) value: &'a str,
    pub(super) op: OpId,
    pub(super) time: LogicalTime,
}

/// The state of one attribute in a record, which is compared before and after an operation.
struct ValueState {
    visible: Option<SmolStr>,
    versions: usize,
    bytes: usize,
}

impl ValueState {
    fn new(record: &Record, op: &Op) -> Self {
        let visible = record.cell(&op.attribute);
        let versions = record.hidden_versions(&op.attribute).iter().chain(visible);
        Self {
            visible: visible.map(|cell| cell.value.clone()),
            versions: versions.clone().count(),
            bytes: versions.map(|cell| value_bytes(&op.entity, &op.attribute, &cell.value)).sum(),
        }
    }
}

/// What one operation did to an attribute.
struct WriteOutcome {
    replaced: Versions,
    /// Whether the visible value changed.
    is_changed: bool,
    /// Whether concurrent versions remain.
    is_contested: bool,
}

impl Values {
    /// Applies one durable operation, and returns the values that it replaced.
    pub(super) fn apply(&mut self, op: &Op, id: OpId, time: Timestamp) -> ReplacedValues {
        self.apply_and_report(op, id, time, |_| {})
    }

    /// Like [`Self::apply`], and reports each attribute that now has another value or concurrent values.
    pub(super) fn apply_and_report(
        &mut self,
        op: &Op,
        id: OpId,
        time: Timestamp,
        mut report: impl FnMut(Touched),
    ) -> ReplacedValues {
        let mut new = op.value.clone().map(|value| Cell {
            attribute: self.intern_attribute(&op.attribute),
            value,
            time: time.logical,
            counter: id.counter,
            actor: self.intern_actor(id.actor),
            seconds: u32::try_from(time.seconds.max(0)).unwrap_or(u32::MAX),
        });
        self.latest = self.latest.max(time.logical);
        if let Some(value) = &op.value {
            self.references.note(&op.entity, &op.attribute, value);
        }

        // Writes the new version to a record, and keeps the size of its document up to date.
        let Self { nodes, groups, settings, actors, bytes, .. } = self;
        bytes.resize(SHARDS, 0);
        let write = |record: &mut Record| {
            let shard = *record.shard.get_or_insert_with(|| op.entity.shard());
            // The values of a new node arrive in order, and need no search.
            if let Some(cell) = new.take_if(|cell| record.can_append(cell)) {
                bytes[shard.index()] += value_bytes(&op.entity, &op.attribute, &cell.value);
                record.show(record.visible.len(), cell);
                return WriteOutcome { replaced: Versions::new(), is_changed: true, is_contested: false };
            }
            let before = ValueState::new(record, op);
            let replaced = record.write(&op.attribute, new, &op.preds, actors);
            let after = ValueState::new(record, op);
            bytes[shard.index()] = (bytes[shard.index()] + after.bytes).saturating_sub(before.bytes);
            WriteOutcome { replaced, is_changed: after.visible != before.visible, is_contested: after.versions > 1 }
        };

        // A definition, removal or rename may change which entity has which name, so it is reported by name.
        let affects_name = [PRESENT, NAME].contains(&op.attribute.as_str());
        let mut report_name = |entity| report(Touched { entity, attribute: PRESENT.into(), is_changed: true });
        let (WriteOutcome { replaced, is_changed, is_contested }, entity) = match &op.entity {
            Entity::Node(id) if affects_name => {
                let (written, names) = nodes.reindex(id, write);
                names.into_iter().map(Entity::Node).for_each(&mut report_name);
                (written, None)
            }
            Entity::Group(id) if affects_name => {
                let (written, names) = groups.reindex(id, write);
                names.into_iter().map(Entity::Group).for_each(&mut report_name);
                (written, None)
            }
            Entity::Node(id) => {
                let (written, name) = nodes.edit(id, write);
                (written, Some(Entity::Node(name.unwrap_or_else(|| nodes.label(id)))))
            }
            Entity::Group(id) => {
                let (written, name) = groups.edit(id, write);
                (written, Some(Entity::Group(name.unwrap_or_else(|| groups.label(id)))))
            }
            Entity::Settings => (write(Arc::make_mut(settings)), Some(Entity::Settings)),
        };
        if let Some(entity) = entity
            && (is_changed || is_contested)
        {
            report(Touched { entity, attribute: op.attribute.clone(), is_changed });
        }

        if affects_name {
            self.names = NamesVersion::default();
        }
        self.has_ids |= op.attribute == NAME;
        // A renamed group makes cached lists wrong. A changed list only leaves an unused entry, but those would
        // accumulate.
        let outdates_lists = op.attribute == GROUPS || (affects_name && matches!(op.entity, Entity::Group(_)));
        if self.has_ids && outdates_lists {
            self.group_lists = Arc::default();
        }

        if can_change_selections(op) {
            Selections::forget(&mut self.selections);
        }

        // The history keeps the replaced values, because their own changes may expire.
        let replaced = replaced.into_iter().map(|cell| Replaced {
            counter: cell.counter,
            actor: self.actors[cell.actor as usize],
            value: cell.value,
            time: cell.seconds,
            logical_time: Some(cell.time).filter(|time| *time != LogicalTime::NONE),
        });
        replaced.collect()
    }

    /// Returns every stored version in a document with the operation that wrote it, by ID.
    pub(super) fn of_shard(&self, shard: ShardId) -> Vec<WrittenValue> {
        self.some_of_shard(shard, |_| true)
    }

    /// Like [`Self::of_shard`], for the operations that `is_wanted` accepts.
    pub(super) fn some_of_shard(&self, shard: ShardId, is_wanted: impl Fn(OpId) -> bool) -> Vec<WrittenValue> {
        let mut written = Vec::new();
        for (entity, record) in self.records_in(shard) {
            let cells = record.visible.iter().chain(&record.hidden).filter(|cell| is_wanted(cell.op(&self.actors)));
            written.extend(cells.map(|cell| self.written_value(&entity, cell)));
        }
        written
    }

    /// Like [`Self::of_shard`], for one attribute of the entity with this ID.
    pub(super) fn written_versions(&self, id: &Entity, attribute: &str) -> Vec<WrittenValue> {
        let cells = self.by_id(id).into_iter().flat_map(|record| record.versions(attribute));
        cells.map(|cell| self.written_value(id, cell)).collect()
    }

    /// Returns the hidden versions in a document that Automerge would show, because it knows no logical times.
    pub(super) fn overruled_in(&self, shard: ShardId) -> Vec<WrittenValue> {
        let rank = |cell: &Cell| (cell.counter, self.actors[cell.actor as usize]);
        let mut overruled = Vec::new();
        for (entity, record) in self.records_in(shard) {
            let would_win = |cell: &&Cell| record.cell(&cell.attribute).is_none_or(|shown| rank(cell) > rank(shown));
            let cells = record.hidden.iter().filter(|cell| !cell.is_tombstone()).filter(would_win);
            overruled.extend(cells.map(|cell| self.written_value(&entity, cell)));
        }
        overruled
    }

    /// Returns the records of a document, by ID.
    fn records_in(&self, shard: ShardId) -> Vec<(Entity, &Record)> {
        let is_in = move |record: &Record| record.shard == Some(shard);
        if shard == ShardId::SETTINGS {
            let groups = self.groups.stored(is_in).map(|(id, record)| (Entity::Group(id.clone()), record));
            groups.chain([(Entity::Settings, &*self.settings)]).collect()
        } else {
            self.nodes.stored(is_in).map(|(id, record)| (Entity::Node(id.clone()), record)).collect()
        }
    }

    fn written_value(&self, entity: &Entity, cell: &Cell) -> WrittenValue {
        let entity = entity.clone();
        let attribute = cell.attribute.as_ref().into();
        let op = Op { entity, attribute, value: Some(cell.value.clone()), preds: SmallVec::new() };
        let time = Timestamp { seconds: cell.seconds.into(), logical: cell.time };
        WrittenValue { op, id: cell.op(&self.actors), time }
    }

    /// Removes every entity of a document that is about to be loaded again.
    pub(super) fn forget(&mut self, shard: ShardId) {
        Selections::forget(&mut self.selections);
        if let Some(bytes) = self.bytes.get_mut(shard.index()) {
            *bytes = 0;
        }
        self.names = NamesVersion::default();
        let ids: Vec<_> = self.records_in(shard).into_iter().map(|(id, _)| id).collect();
        for id in ids {
            match id {
                Entity::Node(id) => drop(self.nodes.reindex(&id, std::mem::take)),
                Entity::Group(id) => drop(self.groups.reindex(&id, std::mem::take)),
                Entity::Settings => self.settings = Arc::default(),
            }
        }
    }

    /// Returns the estimated size of each document.
    pub(super) fn document_bytes(&self) -> [usize; SHARDS] {
        self.bytes[..].try_into().unwrap_or([0; SHARDS])
    }

    /// Returns the visible value, if the entity is present.
    pub fn get(&self, entity: &Entity, attribute: &str) -> Option<&str> {
        self.present(entity)?.cell(attribute).map(|cell| self.text_of(cell))
    }

    /// Returns the attributes of an entity with their visible values, ordered by name; none if the entity is not
    /// present. Includes internal attributes that start with `!`.
    pub fn entity<'a>(&'a self, entity: &Entity) -> Option<impl Iterator<Item = (&'a str, &'a str)> + use<'a>> {
        self.present(entity).map(|record| Row { record, values: self }.iter())
    }

    /// Returns the attributes of an entity, or those that are left under the ID that it would get.
    pub fn stored_attributes(&self, entity: &Entity) -> impl Iterator<Item = (&str, &str)> + use<'_> {
        self.record(entity).into_iter().flat_map(|record| Row { record, values: self }.iter())
    }

    /// Returns every concurrent value of an attribute, the visible one first, even if the entity is not present.
    pub fn all(&self, entity: &Entity, attribute: &str) -> Vec<String> {
        self.concurrent(self.record(entity), attribute).map(|cell| self.text_of(cell).to_owned()).collect()
    }

    /// Like [`Self::all`], for the entity with this ID.
    pub fn all_by_id(&self, id: &Entity, attribute: &str) -> Vec<String> {
        self.concurrent(self.by_id(id), attribute).map(|cell| self.text_of(cell).to_owned()).collect()
    }

    /// Returns the concurrent versions of an attribute with author and time, the visible one first. More than one is a
    /// conflict.
    pub fn conflicts(&self, entity: &Entity, attribute: &str) -> Vec<Version> {
        let version = |cell: &Cell| {
            let (actor, time) = self.written(cell);
            Version { value: self.text_of(cell).to_owned(), actor, time }
        };
        self.concurrent(self.record(entity), attribute).map(version).collect()
    }

    /// Returns the versions of a value that is not cleared, the visible one first.
    fn concurrent<'a>(&self, record: Option<&'a Record>, attribute: &str) -> impl Iterator<Item = &'a Cell> + use<'a> {
        let versions =
            record.filter(|record| record.cell(attribute).is_some()).map(|record| record.versions(attribute));
        versions.into_iter().flatten().rev().filter(|cell| !cell.is_tombstone())
    }

    /// Returns the author and time of the visible value of an attribute.
    pub fn author(&self, entity: &Entity, attribute: &str) -> Option<(Actor, WallTime)> {
        self.record(entity)?.cell(attribute).map(|cell| self.written(cell))
    }

    /// Returns the logical time of the visible value of an attribute.
    pub fn written_at(&self, entity: &Entity, attribute: &str) -> Option<LogicalTime> {
        self.record(entity)?.cell(attribute).map(|cell| cell.time)
    }

    /// Returns the logical time of a concurrent version that hides the one that `actor` wrote to the entity with this
    /// ID.
    pub fn overruled_at(&self, id: &Entity, attribute: &str, actor: Actor) -> Option<LogicalTime> {
        let mut versions = self.versions(id, attribute).rev();
        let highest = versions.next().filter(|highest| highest.op.actor != actor)?;
        versions.any(|version| version.op.actor == actor && version.value != highest.value).then_some(highest.time)
    }

    /// Returns whether the version that `actor` wrote to the entity with this ID hides another value of a concurrent
    /// write.
    pub fn overrules(&self, id: &Entity, attribute: &str, actor: Actor) -> bool {
        let mut versions = self.versions(id, attribute).rev();
        let Some(highest) = versions.next() else { return false };
        highest.op.actor == actor && versions.any(|version| version.value != highest.value)
    }

    /// Returns whether a setting has a value, or had one that a request has cleared in document format 2.
    pub fn had_setting(&self, name: &str) -> bool {
        self.versions(&Entity::Settings, name).next().is_some()
    }

    /// Returns every stored version of a value of the entity with this ID, the highest last.
    pub(super) fn versions(
        &self,
        id: &Entity,
        attribute: &str,
    ) -> impl DoubleEndedIterator<Item = Stored<'_>> + use<'_> {
        let cells = self.by_id(id).map(|record| record.versions(attribute)).into_iter().flatten();
        cells.map(|cell| Stored { value: &cell.value, op: cell.op(&self.actors), time: cell.time })
    }

    /// Returns the operation that wrote the visible value of an attribute of the entity with this ID.
    #[cfg(any(test, feature = "testing"))]
    pub(super) fn visible_op(&self, id: &Entity, attribute: &str) -> Option<OpId> {
        self.by_id(id)?.cell(attribute).map(|cell| cell.op(&self.actors))
    }

    /// Returns a value as readers see it: a group list has names.
    fn text_of<'a>(&'a self, cell: &'a Cell) -> &'a str {
        if !self.groups.has_renamed() || &*cell.attribute != GROUPS {
            return &cell.value;
        }
        let translate = || self.group_lists.insert(cell.value.to_string(), self.group_names(&cell.value).into());
        self.group_lists.get(cell.value.as_str()).unwrap_or_else(translate)
    }

    /// Replaces the IDs in a group list by names.
    pub fn group_names<'a>(&self, ids: &'a str) -> Cow<'a, str> {
        self.map_groups(ids, |id| self.groups.label(id))
    }

    /// Replaces the names in a group list by IDs.
    pub(super) fn group_ids<'a>(&self, names: &'a str) -> Cow<'a, str> {
        self.map_groups(names, |name| self.groups.id_for(name))
    }

    fn map_groups<'a>(&self, list: &'a str, map: impl Fn(&GroupName) -> GroupName) -> Cow<'a, str> {
        if !self.has_ids {
            return list.into();
        }
        let mapped: Vec<_> =
            list.split(',').filter_map(|item| GroupName::new(item.trim()).ok()).map(|it| map(&it)).collect();
        mapped.iter().map(GroupName::as_str).collect::<Vec<_>>().join(",").into()
    }

    fn written(&self, cell: &Cell) -> (Actor, WallTime) {
        (self.actors[cell.actor as usize], WallTime(u64::from(cell.seconds) * 1_000))
    }

    /// Returns the nodes that are present, in natural order. `count` does not iterate over them.
    pub fn nodes(&self) -> impl Iterator<Item = &NodeName> {
        Counted { items: self.nodes.iter().map(|(name, _)| name), left: self.nodes.len() }
    }

    /// Like [`Self::nodes`], but starts after a name, which need not exist.
    pub fn nodes_after<'a>(&'a self, name: Option<&NodeName>) -> impl Iterator<Item = &'a NodeName> + use<'a> {
        self.nodes.names_after(name)
    }

    /// Returns the nodes that were defined, renamed or changed since the last call with `seen`, in a time that grows
    /// with their number.
    pub(super) fn unseen_nodes(&self, seen: &mut SeenVersions) -> Vec<&NodeName> {
        self.nodes.unseen(&mut seen.nodes)
    }

    /// Like [`Self::unseen_nodes`], for groups.
    pub(super) fn unseen_groups(&self, seen: &mut SeenVersions) -> Vec<&GroupName> {
        self.groups.unseen(&mut seen.groups)
    }

    /// Returns the version of the set of names.
    pub fn names_version(&self) -> NamesVersion {
        self.names.clone()
    }

    /// Returns the inputs of a result that reads the attributes which `is_read` accepts.
    pub fn inputs<F: Fn(&str) -> bool>(&self, is_read: F) -> Inputs<F> {
        self.references.inputs(is_read)
    }

    /// Returns the nodes that inherit from these groups, or may have done so until the groups were removed.
    pub fn heirs(&self, groups: &BTreeSet<GroupName>) -> Vec<&NodeName> {
        if groups.is_empty() {
            return Vec::new();
        }
        // A list shows a removed group under another name, once a second group has taken its own.
        let is_removed = |group: &GroupName| group.as_str() != EVERYTHING && self.groups.get(group).is_none();
        nodes_in(self, |group| groups.contains(group) || is_removed(group))
    }

    /// Returns the record of a node that exists, with the stored copy of its name.
    pub(super) fn node_record(&self, node: &NodeName) -> Option<(&NodeName, &Record)> {
        self.nodes.get_key_value(node)
    }

    /// Returns the record of a group that exists.
    pub(super) fn group_record(&self, group: &GroupName) -> Option<&Record> {
        self.groups.get(group)
    }

    /// Returns the IDs of removed nodes, and the reserved names under which values are stored.
    pub fn absent_ids(&self) -> impl Iterator<Item = &NodeName> {
        self.nodes.absent_ids()
    }

    /// Returns the reserved names of the stored jobs, in a time that does not depend on the number of deleted ones.
    pub fn job_ids(&self) -> impl Iterator<Item = &NodeName> {
        self.nodes.job_ids()
    }

    /// Returns the logical time of the definition of the node with this ID; none if it does not exist.
    pub fn defined_at(&self, id: &NodeName) -> Option<LogicalTime> {
        self.nodes.by_id(id)?.defined_at()
    }

    /// Returns the nodes that are present with their attributes, in natural order.
    pub fn rows(&self) -> impl Iterator<Item = (&NodeName, Row<'_>)> {
        self.nodes.iter().map(|(name, record)| (name, Row { record, values: self }))
    }

    /// Returns the nodes that are present and have several versions of an attribute.
    pub fn contested(&self, attribute: &str) -> impl Iterator<Item = &NodeName> {
        self.nodes.iter().filter(move |(_, record)| record.versions(attribute).nth(1).is_some()).map(|(name, _)| name)
    }

    /// Returns the groups that are present, in natural order.
    pub fn groups(&self) -> impl Iterator<Item = &GroupName> {
        self.groups.iter().map(|(name, _)| name)
    }

    /// Returns the ID of a node that exists. Leases are for IDs, so a rename cannot give a node a second manager.
    pub fn node_id<'a>(&'a self, node: &'a NodeName) -> &'a NodeName {
        self.nodes.id_of(node)
    }

    /// Returns `ID@TIME` for a node that exists. A rename keeps it, and a later node with the same ID gets another.
    pub fn definition_key(&self, node: &NodeName) -> Option<String> {
        let time = self.nodes.get(node)?.defined_at()?;
        Some(format!("{}@{}", self.node_id(node), time.0))
    }

    /// Returns the name of the node with this ID; none if it does not exist.
    pub fn node_name<'a>(&'a self, id: &'a NodeName) -> Option<&'a NodeName> {
        self.nodes.name_of(id)
    }

    /// Returns the ID of an entity, or the ID that it gets when it is defined.
    pub fn id(&self, entity: &Entity) -> Entity {
        self.map_name(entity, Table::id_for, Table::id_for)
    }

    /// Returns when the last of these nodes got its name, by a definition or a rename.
    pub fn named_at(&self, nodes: &[NodeName]) -> Option<LogicalTime> {
        nodes.iter().filter_map(|node| self.nodes.named_at(node)).max()
    }

    /// Returns the ID of the entity that has this name, or that had it last.
    pub fn last_holder(&self, entity: &Entity) -> Entity {
        self.map_name(entity, Table::last_holder, Table::last_holder)
    }

    /// Returns whether a node had this name, and the last one that had it was removed.
    pub(crate) fn is_last_holder_removed(&self, node: &NodeName) -> bool {
        self.nodes.is_removed(&self.nodes.last_holder(node))
    }

    /// Returns the IDs of other nodes that may have had this name, because a rename or definition arrived late.
    pub fn rivals(&self, node: &NodeName) -> Vec<NodeName> {
        self.nodes.rivals(node)
    }

    /// Returns the present or last name of the entity with this ID. A name that stands for another one gets a suffix.
    pub fn name(&self, id: &Entity) -> Entity {
        self.map_name(id, Table::label, Table::label)
    }

    fn map_name(
        &self,
        entity: &Entity,
        of_node: impl Fn(&Table<NodeName>, &NodeName) -> NodeName,
        of_group: impl Fn(&Table<GroupName>, &GroupName) -> GroupName,
    ) -> Entity {
        match entity {
            Entity::Node(node) if self.has_ids => Entity::Node(of_node(&self.nodes, node)),
            Entity::Group(group) if self.has_ids => Entity::Group(of_group(&self.groups, group)),
            _ => entity.clone(),
        }
    }

    /// Returns whether any node or group ever had another name than its ID.
    pub const fn has_ids(&self) -> bool {
        self.has_ids
    }

    /// Returns the logical time of the latest change; [`LogicalTime::NONE`] while all are in document format 1.
    pub const fn latest(&self) -> LogicalTime {
        self.latest
    }

    /// Returns what is stored under an ID.
    pub(super) fn by_id(&self, id: &Entity) -> Option<&Record> {
        match id {
            Entity::Node(id) => self.nodes.by_id(id),
            Entity::Group(id) => self.groups.by_id(id),
            Entity::Settings => Some(&self.settings),
        }
    }

    fn record(&self, entity: &Entity) -> Option<&Record> {
        self.present(entity).or_else(|| self.by_id(&self.id(entity)))
    }

    fn present(&self, entity: &Entity) -> Option<&Record> {
        match entity {
            Entity::Node(name) => self.nodes.get(name),
            Entity::Group(name) => self.groups.get(name),
            Entity::Settings => Some(&self.settings),
        }
    }

    /// Returns the names of all attributes without reading any node. They include some that are no longer set.
    pub fn attribute_names(&self) -> impl Iterator<Item = &str> {
        self.attributes.iter().map(|name| &**name)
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
