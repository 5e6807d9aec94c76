//! The full known change history of one document, assembled from disk and memory.
//!
//! Most queries concern only a few changes. So at first only the header of each change is decoded (`decode::head`), and
//! its operations on demand.
//!
//! The history may have gaps, because old changes expire and merged snapshots skip changes. A value whose *original*
//! change is missing is represented by a *synthetic* change, which has its author and time but writes nothing else.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use collective_nodes::attributes::{GROUPS, PRESENT};
use collective_types::identity::Actor;
use collective_types::time::WallTime;

use super::archive::{self, Archive, Collector};
use super::decode::{self, GENESIS, Op, OpId, Parsed};
use super::excerpt::{Excerpt, IsWanted, each_op};
use super::history::{ReadHistory, Writing, writings_in};
use super::internal_keys::{LAST_HOLDER, NAME, REQUESTER};
use super::key::{BUCKETS, ChangeId, Entity, SYNTHETIC_SEQ_BASE, ShardId};
use super::log::{PastChange, Replaced};
use super::logical_time::LogicalTime;
use super::read_map::Values;
use super::record::TOMBSTONE;
use super::requester::Requester;
use super::retention::HistoryExpiry;
use super::shard::Shard;
use super::snapshot::{WrittenValue, changes_of};

/// The known changes of one document.
pub struct ShardHistory {
    id: ShardId,
    changes: Vec<(Header, PastChange)>,
    /// The present values of all documents.
    now: Values,
    unknown: OnceCell<Unknown>,
    /// The changes that stand in for the missing ones.
    synthetic: OnceCell<Vec<Parsed>>,
}

/// A change without its operations.
#[derive(Clone, Copy, Debug)]
pub struct Summary {
    /// The change.
    pub change: ChangeId,
    /// The number of the request that wrote it, if that was recorded.
    pub request: Option<u64>,
    /// When it was written, by the author's wall clock, in whole seconds.
    pub time: WallTime,
}

/// The decoded header of a change.
#[derive(Clone, Copy, Debug)]
struct Header {
    summary: Summary,
    first_op: u64,
    last_op: u64,
}

impl Header {
    fn from_change(shard: ShardId, change: &PastChange) -> Option<Self> {
        let head = decode::head(&change.bytes)?;
        let (key, value) = head.last;
        let is_signed = key.rsplit('\0').next() == Some(REQUESTER);
        let request = is_signed.then(|| Requester::request_in(value)).flatten();
        let summary = Summary {
            change: ChangeId::new(shard, head.actor, head.seq),
            request,
            time: wall_time_from_seconds(head.time),
        };
        Some(Self { summary, first_op: head.start_op, last_op: head.max_op })
    }

    /// Returns whether the change is original rather than synthetic.
    fn is_original(&self) -> bool {
        self.summary.change.is_kept()
    }
}

/// The ranges of operation counters that some changes cover, by author.
#[derive(Default)]
struct Covered(BTreeMap<Actor, Vec<(u64, u64)>>);

impl Covered {
    fn by(changes: impl Iterator<Item = (Actor, u64, u64)>) -> Self {
        let mut ranges: BTreeMap<Actor, Vec<_>> = BTreeMap::new();
        changes.for_each(|(actor, first, last)| ranges.entry(actor).or_default().push((first, last)));
        ranges.values_mut().for_each(|ranges| ranges.sort_unstable());
        Self(ranges)
    }

    /// Adds the operations of a change. Returns false if it was added before.
    fn insert(&mut self, change: &Header) -> bool {
        let ranges = self.0.entry(change.summary.change.actor).or_default();
        let range = (change.first_op, change.last_op);
        let Err(position) = ranges.binary_search(&range) else { return false };
        ranges.insert(position, range);
        true
    }

    fn has(&self, actor: Actor, counter: u32) -> bool {
        let ranges = self.0.get(&actor).map_or(&[][..], Vec::as_slice);
        let counter = u64::from(counter);
        let next = ranges.partition_point(|(first, _)| *first <= counter);
        next.checked_sub(1).is_some_and(|at| counter <= ranges[at].1)
    }

    /// Returns whether a change says something about values whose original changes are missing.
    fn borders_gap(&self, header: &Header, change: &PastChange) -> bool {
        !header.is_original() || !change.replaced.iter().all(|one| self.has(one.actor, one.counter))
    }
}

/// Values whose changes are not known.
#[derive(Default)]
struct Unknown {
    /// The first and the last time at which one was written, in seconds.
    times: Option<(i64, i64)>,
    /// The first operation of each author.
    first_ops: BTreeMap<Actor, u64>,
    /// Those of them that are still stored.
    present: Vec<WrittenValue>,
}

impl Unknown {
    fn add(&mut self, actor: Actor, counter: u32, time: i64) {
        let (first, last) = self.times.unwrap_or((time, time));
        self.times = Some((first.min(time), last.max(time)));
        let first_op = self.first_ops.entry(actor).or_insert(u64::MAX);
        *first_op = u64::from(counter).min(*first_op);
    }
}

impl ShardHistory {
    /// Loads the history of a document from disk and memory. With `expiry`, it leaves out the expired changes.
    pub(super) fn new(shard: &Shard, now: &Values, read: Option<&ReadHistory>, expiry: Option<HistoryExpiry>) -> Self {
        let mut changes = read.map(|read| read.all(shard.id())).unwrap_or_default();
        changes.extend(shard.recent().cloned());
        if let Some(mut expiry) = expiry {
            changes.iter().for_each(|change| expiry.observe(change));
            changes.retain(|change| !expiry.is_expired(change));
        }
        let changes =
            changes.into_iter().filter_map(|change| Some((Header::from_change(shard.id(), &change)?, change)));
        Self {
            id: shard.id(),
            changes: changes.collect(),
            now: now.clone(),
            unknown: OnceCell::new(),
            synthetic: OnceCell::new(),
        }
    }

    /// Returns the number of the document.
    pub const fn id(&self) -> ShardId {
        self.id
    }

    /// Returns the original changes.
    pub fn changes(&self) -> impl Iterator<Item = &Summary> {
        self.originals().map(|change| &change.summary)
    }

    fn originals(&self) -> impl Iterator<Item = &Header> {
        self.changes.iter().map(|(header, _)| header).filter(|header| header.is_original())
    }

    /// Returns the operations of all original changes.
    fn covered(&self) -> Covered {
        Covered::by(self.originals().map(|header| (header.summary.change.actor, header.first_op, header.last_op)))
    }

    /// Returns the extent of the values whose original changes are missing.
    fn unknown(&self) -> &Unknown {
        self.unknown.get_or_init(|| self.find_unknown())
    }

    fn find_unknown(&self) -> Unknown {
        let covered = self.covered();
        let present = self.now.some_of_shard(self.id, |id| !covered.has(id.actor, id.counter));
        let mut unknown = Unknown::default();
        let mut add = |actor: Actor, counter: u32, time: i64| {
            if !covered.has(actor, counter) {
                unknown.add(actor, counter, time);
            }
        };
        present.iter().for_each(|value| add(value.id.actor, value.id.counter, value.time.seconds));
        for (header, change) in &self.changes {
            change.replaced.iter().for_each(|one| add(one.actor, one.counter, one.time.into()));
            if !header.is_original() && header.summary.change.actor != GENESIS {
                let ops = (header.first_op..=header.last_op).filter_map(|op| u32::try_from(op).ok());
                let time = i64::try_from(header.summary.time.0 / 1_000).unwrap_or(i64::MAX);
                ops.for_each(|op| add(header.summary.change.actor, op, time));
            }
        }
        Unknown { present, ..unknown }
    }

    /// Returns the time in which changes may be missing: because they are too old, or because this member was away.
    pub fn gap(&self) -> Option<RangeInclusive<WallTime>> {
        let (first, last) = self.unknown().times?;
        let (first, last) = (wall_time_from_seconds(first), wall_time_from_seconds(last));
        // Overwritten values leave no trace, so the gap may begin right after the preceding known change.
        let is_from_beginning = self.originals().any(|header| header.first_op == u64::from(BUCKETS) + 1);
        let before = self.changes().map(|change| change.time).filter(|time| *time <= first).max();
        let start = if is_from_beginning { before.unwrap_or_default() } else { WallTime::default() };
        Some(start..=last)
    }

    /// Returns the writes to the wanted attributes since a command began, with the values that they replaced. Returns
    /// `None` if the command wrote nothing to this document.
    pub fn since(
        &self,
        author: Actor,
        is_of_command: impl Fn(&Summary) -> bool,
        is_wanted: impl Fn(&Entity, &str) -> bool,
    ) -> Option<Vec<Writing>> {
        let first =
            self.originals().filter(|header| is_of_command(&header.summary)).map(|header| header.first_op).min();
        // Values whose changes are missing may also belong to the command.
        let unknown = self.unknown().first_ops.get(&author).copied();
        let first = first.into_iter().chain(unknown).min()?;
        let writings = writings_in(self.id, &self.excerpts_since(first, &is_wanted));
        Some(writings.into_iter().map(|(_, writing)| writing).collect())
    }

    /// Returns all writes to the wanted attributes. Values come after those that their author had seen.
    pub fn writings(&self, is_wanted: IsWanted<'_>) -> Vec<Writing> {
        self.timed_writings(is_wanted).into_iter().map(|(_, writing)| writing).collect()
    }

    /// Like [`Self::writings`], with the logical times, which order them across documents.
    pub fn timed_writings(&self, is_wanted: IsWanted<'_>) -> Vec<(LogicalTime, Writing)> {
        writings_in(self.id, &self.excerpts(is_wanted))
    }

    /// Returns the IDs of the entities that have ever had an attribute and a value that `is_sought` accepts.
    pub fn entities_with(&self, is_sought: &dyn Fn(&Entity, &str, &str) -> bool) -> BTreeSet<Entity> {
        let mut found = BTreeSet::new();
        let mut visit = |entity: &Entity, attribute: &str, value: Option<&str>| {
            if value.is_some_and(|value| is_sought(entity, attribute, value)) {
                found.insert(entity.clone());
            }
        };
        for change in self.original_bytes().filter_map(decode::raw) {
            each_op(&change.ops.ops, |entity, attribute, op| visit(entity, attribute, op.value));
        }
        for op in self.synthetic().iter().flat_map(|change| &change.ops) {
            visit(&op.entity, &op.attribute, op.value.as_deref());
        }
        found
    }

    fn original_bytes(&self) -> impl Iterator<Item = &[u8]> {
        self.changes.iter().filter(|(header, _)| header.is_original()).map(|(_, change)| &change.bytes[..])
    }

    /// Returns the wanted operations of all original and synthetic changes, in causal order.
    pub(super) fn excerpts(&self, is_wanted: IsWanted<'_>) -> Vec<Excerpt> {
        let originals = self.original_bytes().filter_map(|bytes| Excerpt::decode(bytes, is_wanted));
        in_causal_order(originals.chain(self.synthetic().iter().map(|change| Excerpt::of(change, is_wanted))))
    }

    fn synthetic(&self) -> &[Parsed] {
        self.synthetic.get_or_init(|| {
            let covered = self.covered();
            // Any original change may make a synthetic deletion redundant.
            let has_deletions = self.changes.iter().any(|(header, _)| header.summary.change.actor == GENESIS);
            let relevant = self.changes.iter().filter(|(header, it)| has_deletions || covered.borders_gap(header, it));
            let parsed: Vec<_> = relevant.filter_map(|(_, change)| parse(change)).collect();
            synthetic_changes(&self.unknown().present, &parsed, &[], &covered)
        })
    }

    /// Like [`Self::excerpts`], but omits the values that were overwritten before the operation `first`, and the
    /// attributes that nobody has written since.
    ///
    /// If two members replaced a value concurrently, it may appear to last until the later of the two changes.
    fn excerpts_since(&self, first: u64, is_wanted: IsWanted<'_>) -> Vec<Excerpt> {
        let (later, earlier): (Vec<_>, Vec<_>) = self.changes.iter().partition(|(header, _)| header.last_op >= first);
        let chosen: Vec<_> = later.into_iter().filter_map(|(_, change)| parse(change)).collect();

        // A change does not record a replaced value if another change replaced it first, or if an earlier release
        // stored the change.
        let recorded = chosen.iter().flat_map(|(_, replaced)| *replaced).map(|one| (one.actor, one.counter));
        let recorded: BTreeSet<_> = recorded.collect();
        let preds = chosen.iter().flat_map(|(change, _)| &change.ops).flat_map(|op| &op.preds).map(|id| key_of(*id));
        let unrecorded: BTreeSet<_> = preds.filter(|id| u64::from(id.1) < first && !recorded.contains(id)).collect();

        // Such values are read from the changes that wrote them. The headers show which of those must be decoded.
        let wrote_unrecorded = |header: &Header| {
            let [from, to] = [header.first_op, header.last_op].map(|op| u32::try_from(op).unwrap_or(u32::MAX));
            let author = header.summary.change.actor;
            unrecorded.range((author, from)..=(author, to)).next().is_some()
        };
        let sources = earlier.into_iter().filter(|(header, _)| wrote_unrecorded(header));
        let mut replaced = Vec::new();
        for (change, _) in sources.filter_map(|(_, source)| parse(source)) {
            let time = u32::try_from(change.time.seconds).unwrap_or_default();
            let logical_time = Some(change.time.logical);
            for (index, op) in change.ops.iter().enumerate() {
                let (actor, counter) = key_of(change.op_id(index));
                if let Some(value) = &op.value
                    && unrecorded.contains(&(actor, counter))
                {
                    replaced.push(Replaced { counter, actor, value: value.clone(), time, logical_time });
                }
            }
        }

        let originals = || chosen.iter().map(|(change, _)| change).filter(|change| is_original(change));
        let covered = Covered::by(originals().map(|change| (change.actor, change.start_op, change.max_op())));
        let synthetic = synthetic_changes(&self.present_beside(&chosen), &chosen, &replaced, &covered);
        in_causal_order(originals().chain(&synthetic).map(|change| Excerpt::of(change, is_wanted)))
    }

    /// Returns the stored versions of the attributes that these changes or missing ones have written, and of those
    /// that decide whether their entities exist, and under which names.
    fn present_beside(&self, changes: &[(Parsed, &[Replaced])]) -> Vec<WrittenValue> {
        let unknown = self.unknown().present.iter().map(|value| &value.op);
        let mut attributes: BTreeMap<&Entity, BTreeSet<&str>> = BTreeMap::new();
        for op in changes.iter().flat_map(|(change, _)| &change.ops).chain(unknown) {
            attributes.entry(&op.entity).or_insert_with(|| [PRESENT, NAME].into()).insert(&op.attribute);
        }

        let mut present = Vec::new();
        for (id, attributes) in attributes {
            present.extend(attributes.into_iter().flat_map(|attribute| self.now.written_versions(id, attribute)));
        }
        present
    }

    /// Returns the document with its known history, in Automerge's format. It has names instead of IDs, and any
    /// implementation of Automerge shows the values of `now`.
    ///
    /// It reads one file at a time, because decoded changes take several times the memory of the result.
    pub(super) fn archive(shard: &Shard, now: &Values, read: Option<&ReadHistory>) -> Option<Archive> {
        let id = shard.id();

        let mut collector = Collector::default();
        let mut covered = Covered::default();
        let mut beside_gaps = Vec::new();
        for change in read.into_iter().flat_map(|read| read.changes(id)).chain(shard.recent().cloned()) {
            let Some(header) = Header::from_change(id, &change) else { continue };
            if header.is_original() {
                // The files may have gained later changes meanwhile, and a crash may have stored a change twice.
                if !shard.is_durable(&header.summary.change) || !covered.insert(&header) {
                    continue;
                }
                collect(&mut collector, &change.bytes, now)?;
            }

            if covered.borders_gap(&header, &change) {
                beside_gaps.push(change);
            }
        }

        // The gaps are filled with synthetic changes.
        let present = now.of_shard(id);
        let parsed: Vec<_> = beside_gaps.iter().filter_map(parse).collect();
        // The collector adds the deletions that are needed.
        for change in synthetic_changes(&present, &parsed, &[], &covered).iter().filter(|it| it.actor != GENESIS) {
            collect(&mut collector, &change.bytes(), now)?;
        }

        // Automerge ignores logical time, so the hidden versions that it would show must be deleted.
        let overruled: BTreeSet<_> = now.overruled_in(id).iter().map(|value| key_of(value.id)).collect();
        let current = present.iter().map(|value| value.id).filter(|id| !overruled.contains(&key_of(*id)));
        archive::write(&collector.finish(current)?)
    }
}

/// Returns synthetic changes for the current and replaced values whose operations are not in `covered`.
fn synthetic_changes(
    present: &[WrittenValue],
    changes: &[(Parsed, &[Replaced])],
    more: &[Replaced],
    covered: &Covered,
) -> Vec<Parsed> {
    let is_covered = |id: OpId| covered.has(id.actor, id.counter);
    let present = present.iter().filter(|value| !is_covered(value.id)).cloned();
    let mut uncovered: BTreeMap<_, _> = present.map(|value| (key_of(value.id), value)).collect();

    // A replaced value is recorded without its key, which the operation that replaced it supplies.
    let replaced = changes.iter().flat_map(|(_, replaced)| *replaced).chain(more);
    let replaced = replaced.filter(|one| !covered.has(one.actor, one.counter));
    let replaced: BTreeMap<_, &Replaced> = replaced.map(|one| ((one.actor, one.counter), one)).collect();
    let changes = || changes.iter().map(|(change, _)| change);
    if !replaced.is_empty() {
        for op in changes().flat_map(|change| &change.ops) {
            for id in &op.preds {
                if let Some(one) = replaced.get(&key_of(*id)) {
                    let op = Op { value: Some(one.value.as_str().into()), preds: Default::default(), ..op.clone() };
                    uncovered.insert(key_of(*id), WrittenValue { op, id: *id, time: one.timestamp() });
                }
            }
        }
    }

    // Merged snapshots left synthetic changes. Their values are preferred, because they name what they replaced.
    let (deleted, merged): (Vec<_>, Vec<_>) =
        changes().filter(|change| !is_original(change)).partition(|change| change.actor == GENESIS);
    for change in merged {
        let written = change.ops.iter().enumerate().map(|(index, op)| (op, change.op_id(index)));
        uncovered.extend(written.filter(|(_, id)| !is_covered(*id)).map(|(op, id)| {
            let value = WrittenValue { op: op.clone(), id, time: change.time };
            (key_of(id), value)
        }));
    }
    let mut synthetic = changes_of(uncovered.into_values().collect());

    if !deleted.is_empty() {
        // A synthetic deletion is redundant if the original change was backfilled later.
        let preds_of =
            |change: &Parsed| -> Vec<_> { change.ops.iter().flat_map(|op| &op.preds).map(|id| key_of(*id)).collect() };
        let recorded: BTreeSet<_> = changes().filter(|change| is_original(change)).flat_map(preds_of).collect();
        let is_new = |change: &&Parsed| !preds_of(change).iter().all(|id| recorded.contains(id));
        synthetic.extend(deleted.into_iter().filter(is_new).cloned());
    }
    synthetic
}

fn in_causal_order(changes: impl Iterator<Item = Excerpt>) -> Vec<Excerpt> {
    let mut changes: Vec<_> = changes.filter(|change| !change.ops.is_empty()).collect();
    changes.sort_by_key(Excerpt::order);
    changes.dedup_by_key(|change| change.order());
    changes
}

/// Adds an encoded change to an export, with names instead of IDs.
fn collect(collector: &mut Collector, change: &[u8], now: &Values) -> Option<()> {
    if !now.has_ids() {
        return collector.add(change);
    }
    let Ok(mut change) = decode::read(change) else { return Some(()) };
    change.ops.iter_mut().for_each(|op| use_names(op, now));
    collector.add(&change.bytes())
}

/// Returns whether the change is original rather than synthetic.
fn is_original(change: &Parsed) -> bool {
    change.seq <= SYNTHETIC_SEQ_BASE
}

/// Replaces the IDs in an operation by the present names.
fn use_names(op: &mut Op, now: &Values) {
    op.entity = now.name(&op.entity);
    match (op.attribute.as_str(), op.value.as_mut().filter(|value| *value != TOMBSTONE)) {
        (GROUPS, Some(list)) => *list = now.group_names(list).into(),
        (NAME, Some(name)) => *name = op.entity.name().into(),
        (LAST_HOLDER, _) => op.value = None,
        _ => {}
    }
}

fn parse(change: &PastChange) -> Option<(Parsed, &[Replaced])> {
    Some((decode::read(&change.bytes).ok()?, &change.replaced))
}

const fn key_of(id: OpId) -> (Actor, u32) {
    (id.actor, id.counter)
}

/// Converts seconds since 1970 to a wall-clock time.
pub(super) fn wall_time_from_seconds(time: i64) -> WallTime {
    WallTime(u64::try_from(time).unwrap_or_default().saturating_mul(1_000))
}

#[cfg(test)]
pub(super) mod tests {
    use std::sync::{Arc, Mutex};

    use super::super::{ChangeHistory, Documents, NewChange, Put};
    use super::*;

    pub(crate) const SHARD: ShardId = ShardId::SETTINGS;

    /// A seeded random number generator.
    struct Rng(u64);

    impl Rng {
        fn below(&mut self, end: u64) -> u64 {
            self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (self.0 >> 33) % end
        }
    }

    /// Two members that write the same few values, often without having seen the other's, and what the first one keeps.
    #[derive(Default)]
    pub(crate) struct Pair {
        pub(crate) members: [Documents; 2],
        missed: [Vec<NewChange>; 2],
        kept: Arc<Mutex<Vec<PastChange>>>,
    }

    impl Pair {
        /// Lets them write 60 times.
        pub(crate) fn busy(seed: u64) -> Self {
            let mut pair = Self::default();
            pair.go_on(seed);
            pair
        }

        /// Lets them write 60 more times.
        pub(crate) fn go_on(&mut self, seed: u64) {
            let mut rng = Rng(seed);
            for request in 1..60 {
                self.write(rng.below(2) as usize, request, &mut rng);
                if rng.below(3) > 0 {
                    self.meet();
                }
                if rng.below(6) == 0 {
                    let stored = self.members[0].take_snapshot(SHARD);
                    self.kept.lock().expect("no panic").extend(stored.past_changes());
                }
            }
        }

        fn write(&mut self, author: usize, request: u64, rng: &mut Rng) {
            let by = Requester { request: Some(request), ..Requester::new("ann", "attrib") };
            let put = |number| {
                let value = (rng.below(4) > 0).then(|| format!("{request}-{number}"));
                Put::setting(format!("custom.{}", (request + number) % 5), value)
            };
            let puts: Vec<_> = (0..1 + request % 3).map(put).collect();
            let documents = &mut self.members[author];
            let batch = documents.cut(puts).expect("valid").remove(0).expect("one");
            let time = WallTime(request * 1_000);
            let written = documents.write_batch(&batch, Actor([author as u8 + 1; 16]), time, Some(&by));
            let changes = written.expect("writable").changes;
            changes.iter().for_each(|change| drop(documents.durable(&change.id)));
            self.missed[1 - author].extend(changes);
        }

        fn meet(&mut self) {
            for (documents, missed) in self.members.iter_mut().zip(&mut self.missed) {
                for NewChange { id, bytes } in std::mem::take(missed) {
                    documents.receive(id.shard, id.generation, &bytes, &|_| true, true).expect("valid");
                    drop(documents.durable(&id));
                }
            }
        }

        /// Returns the history of the first member, without its oldest changes.
        pub(crate) fn history(&self, without: usize) -> ChangeHistory {
            let (mut history, kept) = (self.members[0].history([SHARD]), self.kept.clone());
            history.remember(ReadHistory::new(move |_, _| {
                (kept.lock().expect("no panic").iter().skip(without).cloned().collect(), None)
            }));
            history
        }
    }

    #[test]
    fn the_writes_since_a_command_match_the_full_history() {
        let mut compared = 0;
        for seed in 0..10 {
            let pair = Pair::busy(seed);
            for without in [0, 15] {
                let history = pair.history(without);
                let all = history.clone().writings(&Entity::Settings);
                let document = history.shard_histories().next().expect("one");
                for first in document.changes() {
                    let since = document.since(first.change.actor, |one| one.request == first.request, |_, _| true);
                    let from = |writings: Vec<Writing>| -> Vec<_> {
                        let begin = writings.iter().position(|writing| writing.change == first.change);
                        writings.into_iter().skip(begin.expect("it is there")).collect()
                    };
                    let (since, all) = (from(since.expect("it is there")), from(all.clone()));
                    assert_eq!(since.len(), all.len(), "seed {seed}, {first:?}");
                    for (index, (one, other)) in since.into_iter().zip(&all).enumerate() {
                        // A value that was replaced twice may be there for longer, and hide that another one ended.
                        let is_last = !all[index + 1..].iter().any(|later| later.attribute == other.attribute);
                        let is_exact = other.value.is_some() || is_last;
                        let is_in_force = if is_exact { one.is_in_force } else { other.is_in_force };
                        let one = Writing { before: other.before.clone(), is_in_force, ..one };
                        assert_eq!(one, *other, "seed {seed}, {first:?}");
                    }
                    compared += all.len();
                }
                assert_eq!(document.gap().is_some(), without > 0, "seed {seed}");
            }
        }
        assert!(compared > 5_000, "{compared}");
    }

    #[test]
    fn the_changes_beside_gaps_give_the_same_synthetic_changes_as_all() {
        for seed in 0..20 {
            let pair = Pair::busy(seed);
            for without in [0, 5, 15, 40] {
                let document = pair.history(without).shard_histories().next().expect("one");
                let all: Vec<_> = document.changes.iter().filter_map(|(_, change)| parse(change)).collect();
                let expected = synthetic_changes(&document.now.of_shard(SHARD), &all, &[], &document.covered());
                assert_eq!(document.synthetic(), expected, "seed {seed}, without {without}");
            }
        }
    }

    #[test]
    fn the_header_and_an_excerpt_of_a_change_match_its_parsed_operations() {
        let (mut rng, mut pair) = (Rng(7), Pair::default());
        for request in 1..40 {
            pair.write(rng.below(2) as usize, request, &mut rng);
            pair.meet();
        }
        let history = pair.history(0);
        let document = history.shard_histories().next().expect("one");
        assert!(document.changes.len() > 30);
        for (header, change) in &document.changes {
            let parsed = decode::read(&change.bytes).expect("sound");
            let requester = Requester::from_change(&parsed).expect("signed");
            assert_eq!(header.summary.change, ChangeId::new(SHARD, parsed.actor, parsed.seq));
            let is_wanted = |_: &Entity, attribute: &str| attribute != "custom.2";
            assert_eq!(Excerpt::decode(&change.bytes, &is_wanted), Some(Excerpt::of(&parsed, &is_wanted)));
            assert_eq!((header.first_op, header.last_op), (parsed.start_op, parsed.max_op()));
            assert_eq!(
                (header.summary.request, header.summary.time),
                (requester.request, wall_time_from_seconds(parsed.time.seconds))
            );
        }
    }
}
