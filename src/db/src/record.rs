//! The stored versions of all attributes of one node or group, and the rules that decide which of them are visible.
//!
//! A put replaces exactly the versions that its author had seen, and coexists with all others, as in Automerge. Of
//! concurrent versions, the one with the latest logical time is visible (R18). Two more rules keep a write that arrives
//! late from undoing a later one:
//!
//! - A request clears a value by writing a [`TOMBSTONE`], which hides earlier versions like any other value.
//! - A value that is older than the definition of its node or group belongs to a former one, and is hidden.
//!
//! Changes in document format 1 have no logical time. Among them Automerge's rule applies: the highest counter wins.
//!
//! # Invariants
//!
//! - An attribute has at most one visible version. It has the highest precedence, and is never a tombstone.
//! - Visibility depends only on the stored versions, not on their order of arrival, so all members agree.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use collective_nodes::attributes::PRESENT;
use collective_types::identity::Actor;
use collective_types::manager_record::ManagerRecord;
use collective_types::safeguards::{ALL_PREDECESSORS_GO, CONCURRENT_VERSIONS_STAY, LATEST_TIME_WINS};
use smallvec::SmallVec;
use smol_str::SmolStr;

use super::decode::OpId;
use super::internal_keys::belongs_to_name;
use super::key::ShardId;
use super::logical_time::LogicalTime;

/// The stored form of a value that a request has cleared.
pub(super) const TOMBSTONE: &str = "\0";

/// The number of internal keys that a typical node does not exceed.
const INTERNAL_KEYS: usize = 4;

/// Returns the rank of a version among concurrent ones. The highest is visible.
pub(super) fn precedence(time: LogicalTime, op: OpId) -> impl Ord + use<> {
    let time = LATEST_TIME_WINS.prefers(time, || LogicalTime::NONE);
    // Counters differ between documents, so they must not decide between two commands that have the same time.
    (time, if time == LogicalTime::NONE { op.counter } else { 0 }, op.actor, op.counter)
}

/// One version of an attribute.
#[derive(Clone, Debug)]
pub(super) struct Cell {
    pub(super) attribute: Arc<str>,
    /// Most values are short, and need no allocation.
    pub(super) value: SmolStr,
    pub(super) time: LogicalTime,
    pub(super) counter: u32,
    /// The author's index in the list of all authors.
    pub(super) actor: u32,
    /// When it was written, by the author's wall clock.
    pub(super) seconds: u32,
}

impl Cell {
    pub(super) fn op(&self, actors: &[Actor]) -> OpId {
        OpId { counter: self.counter, actor: actors[self.actor as usize] }
    }

    pub(super) fn is_tombstone(&self) -> bool {
        self.value == TOMBSTONE
    }
}

/// Versions of one attribute, in the order of their precedence.
pub(super) type Versions = SmallVec<Cell, 1>;

/// The attributes of one entity.
#[derive(Clone, Debug, Default)]
pub(super) struct Record {
    /// The visible version of each attribute, ordered by attribute.
    pub(super) visible: Vec<Cell>,
    /// All other versions, ordered by attribute and precedence.
    pub(super) hidden: Vec<Cell>,
    /// The document of the entity. It is cached, because computing it requires a hash.
    pub(super) shard: Option<ShardId>,
}

impl Record {
    /// Returns the position of the visible version of an attribute, or where it would be.
    pub(super) fn position(&self, attribute: &str) -> Result<usize, usize> {
        // The few internal keys of a node come first. A search among those reads less memory.
        let cells = match self.visible.get(..INTERNAL_KEYS) {
            Some(first @ [.., last]) if attribute.starts_with('!') && &*last.attribute >= attribute => first,
            _ => &self.visible[..],
        };
        cells.binary_search_by(|cell| (*cell.attribute).cmp(attribute))
    }

    /// Returns the visible version of an attribute.
    pub(super) fn cell(&self, attribute: &str) -> Option<&Cell> {
        self.position(attribute).ok().map(|at| &self.visible[at])
    }

    /// Returns the visible value of an attribute.
    pub(super) fn get(&self, attribute: &str) -> Option<&str> {
        self.cell(attribute).map(|cell| &*cell.value)
    }

    /// Returns all versions of an attribute, including tombstones, the highest last.
    pub(super) fn versions(&self, attribute: &str) -> impl DoubleEndedIterator<Item = &Cell> + use<'_> {
        self.hidden_versions(attribute).iter().chain(self.cell(attribute))
    }

    /// Returns the versions of an attribute that are not visible.
    pub(super) fn hidden_versions(&self, attribute: &str) -> &[Cell] {
        &self.hidden[self.hidden_range(attribute)]
    }

    /// Returns the logical time of the entity's definition; none if it does not exist.
    pub(super) fn defined_at(&self) -> Option<LogicalTime> {
        // Internal keys come first, so this is quicker than a binary search.
        self.visible
            .iter()
            .take_while(|cell| cell.attribute.starts_with('!'))
            .find(|cell| &*cell.attribute == PRESENT)
            .map(|cell| cell.time)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.visible.is_empty() && self.hidden.is_empty()
    }

    /// Removes the versions `preds` of an attribute and adds a new one. Returns the removed versions.
    pub(super) fn write(&mut self, attribute: &str, new: Option<Cell>, preds: &[OpId], actors: &[Actor]) -> Versions {
        let preds = ALL_PREDECESSORS_GO.prefers(preds, || preds.get(..1).unwrap_or_default());
        let (replaced, mut kept): (Versions, Versions) =
            self.take(attribute).into_iter().partition(|cell| preds.contains(&cell.op(actors)));
        if let Some(new) = new {
            let rank = precedence(new.time, new.op(actors));
            // An equal rank means the same operation, so applying it twice has no effect.
            if let Err(at) = kept.binary_search_by(|cell| precedence(cell.time, cell.op(actors)).cmp(&rank)) {
                kept.insert(at, new);
            }
        }
        debug_assert!(
            kept.is_sorted_by_key(|cell| precedence(cell.time, cell.op(actors))),
            "the version with the highest precedence must be last"
        );
        let dropped = CONCURRENT_VERSIONS_STAY.prefers(0, || kept.len().saturating_sub(1));
        kept.drain(..dropped);
        self.store(kept);

        // A definition or removal decides which of the other values belong to the entity.
        if attribute == PRESENT {
            self.apply_definition();
        }

        if self.visible.capacity() > 2 * self.visible.len() + 4 {
            // The record of a removed node is nearly empty, but is never dropped.
            self.visible.shrink_to_fit();
        }
        replaced
    }

    /// Removes all versions of an attribute.
    fn take(&mut self, attribute: &str) -> Versions {
        let range = self.hidden_range(attribute);
        let mut versions: Versions = self.hidden.drain(range).collect();
        versions.extend(self.position(attribute).ok().map(|at| self.visible.remove(at)));
        versions
    }

    /// Adds all versions of an attribute that has none.
    fn store(&mut self, mut versions: Versions) {
        if versions.last().is_some_and(|cell| self.may_show(cell))
            && let Some(cell) = versions.pop()
        {
            let position = self.position(&cell.attribute);
            debug_assert!(position.is_err(), "an attribute must have at most one visible version");
            let (Ok(at) | Err(at)) = position;
            self.show(at, cell);
        }
        if let Some(first) = versions.first() {
            let at = self.hidden_range(&first.attribute).start;
            self.hidden.reserve_exact(versions.len());
            self.hidden.splice(at..at, versions);
        }
    }

    /// Returns whether a version would be the only one of its attribute, visible, and last in order.
    pub(super) fn can_append(&self, cell: &Cell) -> bool {
        self.hidden.is_empty()
            && self.visible.last().is_some_and(|last| last.attribute < cell.attribute)
            && &*cell.attribute != PRESENT
            && self.may_show(cell)
    }

    /// Inserts a visible version at its position.
    pub(super) fn show(&mut self, position: usize, cell: Cell) {
        if self.visible.len() == self.visible.capacity() {
            // There are many small records, so doubling their capacity would waste a third of the memory.
            self.visible.reserve_exact(4);
        }
        self.visible.insert(position, cell);
    }

    fn may_show(&self, cell: &Cell) -> bool {
        // Fencing tokens must keep rising for the next node with this ID.
        let outlives_entity = || &*cell.attribute == ManagerRecord::ATTRIBUTE || belongs_to_name(&cell.attribute);
        !cell.is_tombstone() && (self.defined_at().is_none_or(|defined| cell.time >= defined) || outlives_entity())
    }

    /// Decides again which values are visible, after the entity was defined or removed.
    fn apply_definition(&mut self) {
        let outdated = self.visible.iter().filter(|cell| !self.may_show(cell));
        let attributes: BTreeSet<_> = outdated.chain(&self.hidden).map(|cell| cell.attribute.clone()).collect();
        for attribute in attributes.into_iter().filter(|attribute| &**attribute != PRESENT) {
            let versions = self.take(&attribute);
            self.store(versions);
        }
    }

    fn hidden_range(&self, attribute: &str) -> Range<usize> {
        let start = self.hidden.partition_point(|cell| &*cell.attribute < attribute);
        start..start + self.hidden[start..].iter().take_while(|cell| &*cell.attribute == attribute).count()
    }
}
