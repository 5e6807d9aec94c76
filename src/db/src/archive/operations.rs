//! The operations of a document and its history, in a compact form. A history has millions, and a backup needs all of
//! them in memory at once.

use std::collections::BTreeMap;
use std::ops::Range;

use collective_types::identity::Actor;

use crate::decode::{self, GENESIS, OpId, Raw, RawOps};
use crate::key::BUCKETS;
use crate::record::TOMBSTONE;

/// Stands for a predecessor that is unknown, or must be ignored.
const UNKNOWN: u32 = u32::MAX;

/// Collects changes, each at most once and in any order.
#[derive(Default)]
pub(crate) struct Collector {
    /// The authors and keys, each with its number in the order of arrival. A key includes its bucket.
    authors: BTreeMap<Actor, u32>,
    keys: BTreeMap<u64, BTreeMap<String, u32>>,
    key_count: u32,
    /// The counter and the author of each predecessor.
    predecessors: Vec<(u32, u32)>,
    table: Operations,
}

/// All operations. Methods address one by its index, which is the order of arrival.
#[derive(Default)]
pub(crate) struct Operations {
    /// The authors, sorted by their bytes.
    pub(super) authors: Vec<Actor>,
    /// The buckets and keys, sorted.
    keys: Vec<(u64, String)>,
    changes: Vec<Change>,
    rows: Vec<Row>,
    is_put: Vec<bool>,
    /// The values of all operations, without separators.
    values: Vec<u8>,
    /// The indexes of the predecessors of all operations.
    replaced: Vec<u32>,
    /// The indexes of the operations that have an effect, in the order that resolves conflicts.
    pub(super) order: Vec<u32>,
    /// The position of each of those in `order`.
    positions: Vec<u32>,
}

struct Change {
    author: u32,
    /// The index and the counter of its first operation.
    first_index: u32,
    first_counter: u32,
    seconds: i64,
}

/// An operation. Its value and its predecessors begin where those of the previous row end.
#[derive(Clone, Copy, Default)]
struct Row {
    change: u32,
    key: u32,
    value_end: u32,
    replaced_end: u32,
}

impl Collector {
    /// Adds an encoded change. Returns `None` if the history exceeds 4 GiB.
    pub(crate) fn add(&mut self, change: &[u8]) -> Option<()> {
        let Some(Raw { actor, start_op, time, ops: RawOps { ops, preds }, .. }) = decode::raw(change) else {
            return Some(());
        };
        let author = self.intern_author(actor);
        let change = self.table.begin_change(author, u32::try_from(start_op).ok()?, time.seconds)?;
        for op in ops {
            for id in &preds[op.preds] {
                let author = self.intern_author(id.actor);
                self.predecessors.push((id.counter, author));
            }
            let key = self.intern_key(op.object.1, op.key);
            let value = op.value.filter(|value| *value != TOMBSTONE);
            self.table.values.extend_from_slice(value.unwrap_or_default().as_bytes());
            self.table.push(change, key, value.is_some(), self.predecessors.len())?;
        }
        Some(())
    }

    fn intern_author(&mut self, actor: Actor) -> u32 {
        let next = self.authors.len() as u32;
        *self.authors.entry(actor).or_insert(next)
    }

    fn intern_key(&mut self, bucket: u64, key: &str) -> u32 {
        let keys = self.keys.entry(bucket).or_default();
        if let Some(number) = keys.get(key) {
            return *number;
        }
        keys.insert(key.to_owned(), self.key_count);
        self.key_count += 1;
        self.key_count - 1
    }

    /// Orders and links the operations, so that exactly the values in `current` remain, whatever the history lacks.
    pub(crate) fn finish(mut self, current: impl Iterator<Item = OpId>) -> Option<Operations> {
        let genesis = self.intern_author(GENESIS);
        let Self { authors, keys, key_count, predecessors, mut table } = self;
        table.sort_keys(keys, key_count);
        let sorted_authors = table.sort_authors(&authors, genesis);
        let mut order: Vec<u32> = (0..u32::try_from(table.rows.len()).ok()?).collect();
        order.sort_unstable_by_key(|index| table.id(*index));
        table.order = order;

        let mut is_current = vec![false; table.rows.len()];
        for id in current {
            if let Some(index) = table.author_of(id.actor).and_then(|author| table.find_put(id.counter, author)) {
                is_current[index as usize] = true;
            }
        }
        for (counter, author) in predecessors {
            let index = table.find_put(counter, sorted_authors[author as usize]);
            table.replaced.push(index.filter(|index| !is_current[*index as usize]).unwrap_or(UNKNOWN));
        }
        table.delete_obsolete_values(is_current)?;
        table.renumber();
        table.drop_idle_authors();
        Some(table)
    }
}

impl Operations {
    fn begin_change(&mut self, author: u32, first_counter: u32, seconds: i64) -> Option<u32> {
        let first_index = u32::try_from(self.rows.len()).ok()?;
        self.changes.push(Change { author, first_index, first_counter, seconds });
        u32::try_from(self.changes.len() - 1).ok()
    }

    fn push(&mut self, change: u32, key: u32, is_put: bool, replaced_end: usize) -> Option<()> {
        let value_end = u32::try_from(self.values.len()).ok()?;
        self.rows.push(Row { change, key, value_end, replaced_end: u32::try_from(replaced_end).ok()? });
        self.is_put.push(is_put);
        Some(())
    }

    fn sort_keys(&mut self, buckets: BTreeMap<u64, BTreeMap<String, u32>>, count: u32) {
        let mut sorted = vec![0; count as usize];
        for (bucket, keys) in buckets {
            for (key, number) in keys {
                sorted[number as usize] = self.keys.len() as u32;
                self.keys.push((bucket, key));
            }
        }
        for row in &mut self.rows {
            row.key = sorted[row.key as usize];
        }
    }

    /// Numbers the authors of changes as Automerge does. Returns the new number for each number of arrival.
    fn sort_authors(&mut self, authors: &BTreeMap<Actor, u32>, genesis: u32) -> Vec<u32> {
        let mut has_change = vec![false; authors.len()];
        for author in self.changes.iter().map(|change| change.author).chain([genesis]) {
            has_change[author as usize] = true;
        }
        let mut sorted = vec![UNKNOWN; authors.len()];
        for (actor, number) in authors.iter().filter(|(_, number)| has_change[**number as usize]) {
            sorted[*number as usize] = self.authors.len() as u32;
            self.authors.push(*actor);
        }
        for change in &mut self.changes {
            change.author = sorted[change.author as usize];
        }
        sorted
    }

    /// Adds a last change that deletes the values that are neither current nor replaced by a known operation.
    fn delete_obsolete_values(&mut self, is_current: Vec<bool>) -> Option<()> {
        let mut is_settled = is_current;
        for index in self.replaced.iter().filter(|index| **index != UNKNOWN) {
            is_settled[*index as usize] = true;
        }
        let seconds = self.changes.iter().map(|change| change.seconds).max().unwrap_or_default();
        let change = self.begin_change(self.author_of(GENESIS)?, 0, seconds)?;
        for (index, is_settled) in (0..).zip(is_settled) {
            if self.is_put(index) && !is_settled {
                self.order.push(u32::try_from(self.rows.len()).ok()?);
                self.replaced.push(index);
                self.push(change, self.key_rank(index), false, self.replaced.len())?;
            }
        }
        Some(())
    }

    /// Drops the deletions of unknown values, and numbers the other operations without gaps.
    fn renumber(&mut self) {
        let mut order = std::mem::take(&mut self.order);
        order.retain(|index| self.is_put(*index) || self.replaced_by(*index).next().is_some());
        self.positions = vec![UNKNOWN; self.rows.len()];
        for (position, index) in (0..).zip(&order) {
            self.positions[*index as usize] = position;
        }
        self.order = order;
    }

    /// Drops the authors that have no operation left. Automerge cannot load a document that lists one.
    fn drop_idle_authors(&mut self) {
        let mut is_needed: Vec<_> = self.authors.iter().map(|actor| *actor == GENESIS).collect();
        for index in &self.order {
            is_needed[self.author(*index) as usize] = true;
        }

        let mut numbers = vec![UNKNOWN; is_needed.len()];
        for (old, actor) in std::mem::take(&mut self.authors).into_iter().enumerate() {
            if is_needed[old] {
                numbers[old] = self.authors.len() as u32;
                self.authors.push(actor);
            }
        }
        for change in &mut self.changes {
            change.author = numbers[change.author as usize];
        }
    }

    /// Returns the original counter and the author of an operation.
    fn id(&self, index: u32) -> (u32, u32) {
        let change = &self.changes[self.change(index)];
        (change.first_counter + (index - change.first_index), change.author)
    }

    fn find_put(&self, counter: u32, author: u32) -> Option<u32> {
        let index = self.order[self.order.binary_search_by_key(&(counter, author), |index| self.id(*index)).ok()?];
        self.is_put(index).then_some(index)
    }

    fn range(&self, index: u32, end_of: fn(&Row) -> u32) -> Range<usize> {
        let start = index.checked_sub(1).map_or(0, |previous| end_of(&self.rows[previous as usize]));
        start as usize..end_of(&self.rows[index as usize]) as usize
    }

    pub(super) fn author_of(&self, actor: Actor) -> Option<u32> {
        self.authors.binary_search(&actor).ok().and_then(|index| u32::try_from(index).ok())
    }

    pub(super) fn change(&self, index: u32) -> usize {
        self.rows[index as usize].change as usize
    }

    pub(super) fn author(&self, index: u32) -> u32 {
        self.changes[self.change(index)].author
    }

    pub(super) fn seconds(&self, index: u32) -> i64 {
        self.changes[self.change(index)].seconds
    }

    /// Returns a number that sorts like the bucket and the key.
    pub(super) fn key_rank(&self, index: u32) -> u32 {
        self.rows[index as usize].key
    }

    pub(super) fn bucket_and_key(&self, index: u32) -> &(u64, String) {
        &self.keys[self.key_rank(index) as usize]
    }

    pub(super) fn is_put(&self, index: u32) -> bool {
        self.is_put[index as usize]
    }

    /// Returns the value, which is empty for a deletion.
    pub(super) fn value(&self, index: u32) -> &[u8] {
        &self.values[self.range(index, |row| row.value_end)]
    }

    /// Returns the counter that an operation in `order` has in the export.
    pub(super) fn number(&self, index: u32) -> u64 {
        u64::from(BUCKETS) + 1 + u64::from(self.positions[index as usize])
    }

    /// Returns the indexes of an operation's predecessors.
    pub(super) fn replaced_by(&self, index: u32) -> impl Iterator<Item = u32> {
        self.replaced[self.range(index, |row| row.replaced_end)].iter().copied().filter(|index| *index != UNKNOWN)
    }
}
