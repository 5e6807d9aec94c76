//! Exports a document with its history in Automerge's document format, for backups.
//!
//! The Automerge library applies changes one at a time, with several allocations per value. This encoder writes the
//! same bytes in a fraction of the time. Tests have the library read the output and write it again.
//!
//! The dependencies of a change may have been dropped. So in the export each change depends on the previous one, and
//! operations are renumbered, because the format allows no gaps. Their order, which resolves conflicts, is preserved.
//!
//! The format is specified at <https://automerge.org/automerge-binary-format-spec/>.

mod operations;

use automerge::ChangeHash;

pub(super) use self::operations::Collector;
use self::operations::Operations;
use super::chunk::{CHANGE, DELETE, DOCUMENT, PUT, STRING, chunk, hash};
use super::columns::{Columns, Deltas, Runs, put_bytes, put_signed, put_unsigned};
use super::decode::GENESIS;
use super::genesis::GENESIS_HASH;
use super::key::BUCKETS;

/// The operation that creates a bucket.
const MAKE_MAP: u64 = 0;
/// The type code of a byte string. The metadata of a value has its type in the lowest four bits, and its length above
/// them.
const BYTES: u64 = 7;

/// A document in Automerge's format, and its last change.
#[derive(Debug)]
pub(super) struct Archive {
    pub(super) bytes: Vec<u8>,
    pub(super) head: ChangeHash,
}

/// Encodes a document that consists of the genesis change and these operations.
pub(super) fn write(all: &Operations) -> Option<Archive> {
    let mut history = History::new(all, all.author_of(GENESIS)?);
    for same in all.order.chunk_by(|one, other| all.change(*one) == all.change(*other)) {
        history.add(same);
    }
    Some(history.finish())
}

/// The columns of operations that change chunks and document chunks have in common, except for the values.
#[derive(Default)]
struct Written<'a> {
    object_author: Runs<u64>,
    object: Runs<u64>,
    key: Runs<&'a str>,
    action: Runs<u64>,
    /// The kind and the length of the value.
    value_meta: Runs<u64>,
}

impl<'a> Written<'a> {
    /// Adds an operation. `genesis` is the author of all buckets.
    fn push(&mut self, all: &'a Operations, index: u32, genesis: u64) {
        let (bucket, key) = all.bucket_and_key(index);
        self.object_author.push(genesis);
        self.object.push(*bucket);
        self.key.push(key);
        self.action.push(if all.is_put(index) { PUT } else { DELETE });
        self.value_meta.push(if all.is_put(index) { (all.value(index).len() as u64) << 4 | STRING } else { 0 });
    }

    fn clear(&mut self) {
        for column in [&mut self.object_author, &mut self.object, &mut self.action, &mut self.value_meta] {
            column.clear();
        }
        self.key.clear();
    }
}

/// The columns for the predecessors or successors of each operation.
#[derive(Default)]
struct References {
    count: Runs<u64>,
    author: Runs<u64>,
    number: Deltas,
}

impl References {
    /// Adds what the next operation refers to, each with its author and number.
    fn push(&mut self, others: impl Iterator<Item = (u64, u64)>) {
        let mut count = 0;
        for (author, number) in others {
            self.author.push(author);
            self.number.push(number as i64);
            count += 1;
        }
        self.count.push(count);
    }

    fn clear(&mut self) {
        self.count.clear();
        self.author.clear();
        self.number.clear();
    }
}

/// The changes of the new document.
struct History<'a> {
    all: &'a Operations,
    genesis: u32,
    /// The number of changes of each author.
    seqs: Vec<u64>,
    last: ChangeHash,
    count: u64,
    author: Runs<u64>,
    seq: Deltas,
    max_op: Deltas,
    time: Deltas,
    /// Memory for the change that is being written.
    draft: Draft<'a>,
}

/// The parts of a change.
#[derive(Default)]
struct Draft<'a> {
    body: Vec<u8>,
    written: Written<'a>,
    values: Vec<u8>,
    references: References,
    columns: Columns,
}

impl<'a> History<'a> {
    /// Begins with the change that created the buckets.
    fn new(all: &'a Operations, genesis: u32) -> Self {
        let (seqs, last) = (vec![0; all.authors.len()], GENESIS_HASH);
        let (author, seq, max_op, time, draft) = Default::default();
        let mut history = Self { all, genesis, seqs, last, count: 0, author, seq, max_op, time, draft };
        history.count(genesis, u64::from(BUCKETS), 0);
        history
    }

    fn count(&mut self, author: u32, max_op: u64, time: i64) -> u64 {
        let seq = &mut self.seqs[author as usize];
        *seq += 1;
        self.author.push(author.into());
        self.seq.push(*seq as i64);
        self.max_op.push(max_op as i64);
        self.time.push(time);
        self.count += 1;
        *seq
    }

    /// Adds a change with these operations, which follow each other.
    fn add(&mut self, indexes: &[u32]) {
        let all = self.all;
        let author = all.author(indexes[0]);
        let time = all.seconds(indexes[0]);
        let start_op = all.number(indexes[0]);
        let seq = self.count(author, start_op + indexes.len() as u64 - 1, time);

        let replaced = indexes.iter().flat_map(|index| all.replaced_by(*index));
        let mut others: Vec<_> = replaced.map(|index| all.author(index)).chain([self.genesis]).collect();
        others.sort_unstable();
        others.dedup();
        others.retain(|other| *other != author);
        // In a change, its author has the number 0.
        let number_of = |other: u32| others.binary_search(&other).map_or(0, |index| index as u64 + 1);

        let Draft { body, written, values, references, columns } = &mut self.draft;
        values.clear();
        written.clear();
        references.clear();
        for index in indexes {
            written.push(all, *index, number_of(self.genesis));
            values.extend_from_slice(all.value(*index));
            let mut replaced: Vec<_> = all.replaced_by(*index).collect();
            replaced.sort_unstable_by_key(|index| all.number(*index));
            references.push(replaced.into_iter().map(|index| (number_of(all.author(index)), all.number(index))));
        }
        columns.clear();
        let all_columns = [
            (0x01, written.object_author.finish()),
            (0x02, written.object.finish()),
            (0x15, written.key.finish()),
            (0x34, &insert_column(indexes.len())),
            (0x42, written.action.finish()),
            (0x56, written.value_meta.finish()),
            (0x57, values.as_slice()),
            (0x70, references.count.finish()),
            (0x71, references.author.finish()),
            (0x73, references.number.finish()),
        ];
        columns.add(&all_columns, false);

        body.clear();
        put_unsigned(body, 1);
        body.extend_from_slice(&self.last.0);
        put_bytes(body, &all.authors[author as usize].0);
        put_unsigned(body, seq);
        put_unsigned(body, start_op);
        put_signed(body, time);
        // There is no message.
        put_unsigned(body, 0);
        put_unsigned(body, others.len() as u64);
        others.iter().for_each(|other| put_bytes(body, &all.authors[*other as usize].0));
        columns.put_metadata(body);
        body.extend_from_slice(&columns.data);
        self.last = ChangeHash(hash(CHANGE, body));
    }

    fn finish(mut self) -> Archive {
        let mut dep_count = Runs::<u64>::default();
        let mut dep = Deltas::default();
        let mut extra = Runs::<u64>::default();
        // Each change except the first depends on the one before it.
        for change in 0..self.count {
            dep_count.push(change.min(1));
            extra.push(BYTES);
            if change > 0 {
                dep.push(change as i64 - 1);
            }
        }
        let mut changes = Columns::default();
        let columns = [
            (0x01, self.author.finish()),
            (0x03, self.seq.finish()),
            (0x13, self.max_op.finish()),
            (0x23, self.time.finish()),
            (0x40, dep_count.finish()),
            (0x43, dep.finish()),
            (0x56, extra.finish()),
        ];
        changes.add(&columns, true);
        let ops = document_ops(self.all, self.genesis);

        let mut body = Vec::new();
        put_unsigned(&mut body, self.all.authors.len() as u64);
        self.all.authors.iter().for_each(|author| put_bytes(&mut body, &author.0));
        put_unsigned(&mut body, 1);
        body.extend_from_slice(&self.last.0);
        changes.put_metadata(&mut body);
        ops.put_metadata(&mut body);
        body.extend_from_slice(&changes.data);
        body.extend_from_slice(&ops.data);
        put_unsigned(&mut body, self.count - 1);

        Archive { bytes: chunk(DOCUMENT, &body), head: self.last }
    }
}

/// Returns the columns of all operations that wrote something, by bucket and key, each with those that replaced it.
fn document_ops(all: &Operations, genesis: u32) -> Columns {
    let mut written: Vec<u32> = all.order.iter().copied().filter(|index| all.is_put(*index)).collect();
    written.sort_unstable_by_key(|index| (all.key_rank(*index), all.number(*index)));
    // The index of an operation, and the position of its successor in the order.
    let mut successors = Vec::new();
    for (position, index) in (0_u32..).zip(&all.order) {
        successors.extend(all.replaced_by(*index).map(|earlier| (earlier, position)));
    }
    successors.sort_unstable();

    let names: Vec<_> = (0..BUCKETS).map(|bucket| format!("{bucket:02x}")).collect();
    let (mut author, mut number, mut references) = (Runs::default(), Deltas::default(), References::default());
    // The buckets themselves are in no other object. A column without any value is left out.
    let none = || if written.is_empty() { Runs::default() } else { Runs::with_leading_nulls(u64::from(BUCKETS)) };
    let mut columns = Written { object_author: none(), object: none(), ..Written::default() };
    for (index, name) in names.iter().enumerate() {
        columns.key.push(name);
        columns.action.push(MAKE_MAP);
        columns.value_meta.push(0);
        author.push(u64::from(genesis));
        number.push(index as i64 + 1);
        references.push([].into_iter());
    }
    for index in &written {
        columns.push(all, *index, genesis.into());
        author.push(all.author(*index).into());
        number.push(all.number(*index) as i64);
        let first = successors.partition_point(|(earlier, _)| earlier < index);
        let own = successors[first..].iter().take_while(|(earlier, _)| earlier == index);
        let own = own.map(|(_, position)| all.order[*position as usize]);
        references.push(own.map(|successor| (all.author(successor).into(), all.number(successor))));
    }
    drop(successors);
    let before_values = [
        (0x01, columns.object_author.finish()),
        (0x02, columns.object.finish()),
        (0x15, columns.key.finish()),
        (0x21, author.finish()),
        (0x23, number.finish()),
        (0x34, &insert_column(names.len() + written.len())),
        (0x42, columns.action.finish()),
        (0x56, columns.value_meta.finish()),
    ];
    let after_values =
        [(0x80, references.count.finish()), (0x81, references.author.finish()), (0x83, references.number.finish())];
    let mut encoded = Columns::default();
    encoded.add(&before_values, true);
    encoded.add_pieces(0x57, written.iter().map(|index| all.value(*index)));
    encoded.add(&after_values, true);
    encoded
}

/// Returns the `insert` column, which is false for every operation because documents contain no lists.
fn insert_column(count: usize) -> Vec<u8> {
    let mut column = Vec::new();
    put_unsigned(&mut column, count as u64);
    column
}

#[cfg(test)]
mod tests {
    use automerge::Automerge;
    use automerge::legacy::{Key, OpType};

    use super::super::decode::{self, OpId};
    use super::super::shard_history::tests::Pair;
    use super::super::{Entity, ReadHistory, Saved, Values};
    use super::*;

    /// Returns who wrote which value when, in the order of the changes.
    fn written(document: &Automerge) -> Vec<(Vec<u8>, i64, String, Option<String>)> {
        let changes = document.get_changes(&[]).into_iter().skip(1).map(|change| change.decode());
        let all = changes.flat_map(|change| {
            let (author, time) = (change.actor_id.to_bytes().to_vec(), change.time);
            change.operations.into_iter().map(move |op| {
                let Key::Map(key) = op.key else { panic!("no key of a map") };
                let value = match op.action {
                    OpType::Put(value) => Some(value.as_str().expect("text").to_owned()),
                    _ => None,
                };
                (author.clone(), time, key.to_string(), value)
            })
        });
        all.collect()
    }

    #[test]
    fn automerge_loads_an_archive_and_saves_identical_bytes() {
        for seed in 0..30 {
            let pair = Pair::busy(seed);
            for without in [0, 15] {
                let document = pair.history(without).shard_histories().next().expect("one");
                let Saved { bytes, heads, .. } = pair.history(without).take_first().expect("one");
                let head = heads[0];
                let read = Automerge::load(&bytes).expect("a document");
                assert_eq!(read.get_heads(), [head]);
                assert!(read.save() == bytes, "seed {seed}: Automerge writes other bytes");

                let (mut values, now) = (Values::default(), pair.members[0].values());
                values.add_saved(&bytes, &[head.to_string()]).expect("readable");
                for number in 0..5 {
                    let name = format!("custom.{number}");
                    let versions = |values: &Values| values.conflicts(&Entity::Settings, &name);
                    assert_eq!(versions(&values), versions(now), "seed {seed}, {name}");
                }

                let changes = document.excerpts(&|_, _| true);
                let ops = changes.iter().flat_map(|it| it.ops.iter().map(|(id, op)| (*id, it.time.seconds, op)));
                let mut ops: Vec<_> = ops.collect();
                ops.sort_by_key(|(id, ..)| (id.counter, id.actor));
                let known = |(id, time, op): &(OpId, i64, &decode::Op)| {
                    (id.actor.0.to_vec(), *time, op.entity.key(&op.attribute), op.value.clone().map(String::from))
                };
                // Without the oldest changes, the deletion of a value may be all that is left of it.
                let all: Vec<_> = ops.iter().map(known).collect();
                let written = written(&read);
                if without == 0 {
                    assert_eq!(written, all, "seed {seed}");
                }
                let values = |all: &[(Vec<u8>, i64, String, Option<String>)]| -> Vec<_> {
                    all.iter().filter(|(.., value)| value.is_some()).cloned().collect()
                };
                assert_eq!(values(&written), values(&all), "seed {seed}");
            }
        }
    }

    #[test]
    fn an_archive_has_the_values_of_its_moment_whatever_the_history_on_disk_has() {
        for seed in 0..10 {
            let mut pair = Pair::busy(seed);
            let mut history = pair.history(0);
            let moment = pair.members[0].values().clone();
            pair.go_on(seed + 100);
            // The disk has later changes, lacks a third of all, and has the others twice and out of order.
            let (all, _) = pair.history(0).part(0).expect("a document");
            let left: Vec<_> = all.chunks(6).flat_map(|block| block.iter().take(4)).rev().cloned().collect();
            history.remember(ReadHistory::new(move |_, after| (left.clone(), (after == 0).then_some(1))));
            let mut values = Values::default();
            values.add_saved(&history.take_first().expect("one").bytes, &[]).expect("readable");
            for name in (0..5).map(|number| format!("custom.{number}")) {
                assert_eq!(values.all(&Entity::Settings, &name), moment.all(&Entity::Settings, &name), "seed {seed}");
            }
        }
    }

    #[test]
    fn an_empty_archive_equals_the_genesis_document() {
        let empty = Collector::default().finish([].into_iter()).expect("small");
        let Archive { bytes, head } = write(&empty).expect("nothing is wrong");
        assert_eq!(Automerge::load(&bytes).expect("a document").get_heads(), [head]);
        assert_eq!(head, GENESIS_HASH);
        assert!(crate::genesis::GENESIS_DOCUMENT.doc.save() == bytes);
    }
}
