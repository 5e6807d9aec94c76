//! History queries: attribute changes with their authors, and the database as of a given time.
//!
//! A member keeps old changes on disk, not in memory. The caller supplies a reader for them
//! (`ChangeHistory::remember`), and runs the query outside the core.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use automerge::ChangeHash;
use collective_nodes::attributes::GROUPS;
use collective_types::identity::Actor;
use collective_types::time::WallTime;

use super::Documents;
use super::decode::{GENESIS, Op};
use super::excerpt::Excerpt;
use super::internal_keys::NAME;
use super::key::{ChangeId, Entity, ShardId};
use super::log::PastChange;
use super::logical_time::LogicalTime;
use super::read_map::Values;
use super::record::TOMBSTONE;
use super::requester::Requester;
use super::retention::HistoryExpiry;
use super::shard::Shard;
use super::shard_history::{ShardHistory, wall_time_from_seconds};

/// Some changes of a document that are kept on disk, and the number of the part if another one follows.
pub type HistoryPart = (Vec<PastChange>, Option<u64>);

/// Reads the changes of a document that are kept on disk.
#[derive(Clone, derive_more::Debug)]
#[debug("ReadPast")]
pub struct ReadHistory {
    read: Arc<dyn Fn(ShardId, u64) -> HistoryPart + Send + Sync>,
    has_loss: Arc<dyn Fn(ShardId) -> bool + Send + Sync>,
}

impl ReadHistory {
    /// Creates it from a function that returns the next part after the one with a number. Parts count from 1.
    pub fn new(read: impl Fn(ShardId, u64) -> HistoryPart + Send + Sync + 'static) -> Self {
        Self { read: Arc::new(read), has_loss: Arc::new(|_| false) }
    }

    /// Adds a function that returns whether the disk has lost changes of a document. A read may find that out before
    /// the core knows it.
    #[must_use]
    pub fn with_loss_check(self, has_loss: impl Fn(ShardId) -> bool + Send + Sync + 'static) -> Self {
        Self { has_loss: Arc::new(has_loss), ..self }
    }

    /// Returns all changes of a document that are on disk.
    pub fn all(&self, shard: ShardId) -> Vec<PastChange> {
        self.changes(shard).collect()
    }

    /// Like [`Self::all`], with only one part in memory at a time.
    pub(super) fn changes(&self, shard: ShardId) -> impl Iterator<Item = PastChange> {
        let mut after = Some(0);
        let parts = std::iter::from_fn(move || {
            let (changes, next) = (self.read)(shard, after?);
            after = next;
            Some(changes)
        });
        parts.flatten()
    }
}

/// Documents as they were at one moment, with their retained history.
#[derive(Clone, derive_more::Debug)]
#[debug("Past {{ documents: {}, .. }}", documents.len())]
pub struct ChangeHistory {
    pub(super) documents: Vec<Arc<Shard>>,
    /// The values of all documents at that moment.
    pub(super) now: Values,
    /// The reader of changes on disk; `None` if all changes are in memory.
    pub(super) read: Option<ReadHistory>,
    /// The rule by which queries hide changes. Backups and peers get all that are stored.
    expiry: Option<HistoryExpiry>,
}

/// One value that was written to an attribute.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Writing {
    /// The ID of the node or group. Group lists hold IDs, too; see [`Self::with_names`].
    pub entity: Entity,
    /// The attribute.
    pub attribute: String,
    /// The value; none if it was cleared.
    pub value: Option<String>,
    /// The value that was in force before.
    pub before: Option<String>,
    /// The value that its author replaced. It differs from `before` if others wrote at the same time.
    pub replaced: Option<String>,
    /// Whether this value came into force: of two concurrent values only one does.
    pub is_in_force: bool,
    /// The author.
    pub actor: Actor,
    /// On whose behalf it was written; none if the member wrote it by itself or before this was recorded.
    pub requester: Option<Requester>,
    /// When it was written, by the author's wall clock, in whole seconds.
    pub time: WallTime,
    /// The change that contains it, together with the other values that the same command wrote.
    pub change: ChangeId,
}

impl Writing {
    /// Returns the old and the new name if this is a rename.
    pub fn rename(&self) -> Option<(&str, &str)> {
        if self.attribute != NAME {
            return None;
        }
        let (new, old) = self.value.as_deref()?.split_once(' ')?;
        Some((old, new))
    }

    /// Replaces the IDs by the names that the nodes and groups have `now`.
    #[must_use]
    pub fn with_names(mut self, now: &Values) -> Self {
        self.entity = now.name(&self.entity);
        if self.attribute == GROUPS {
            for list in [&mut self.value, &mut self.before, &mut self.replaced].into_iter().flatten() {
                *list = now.group_names(list).into_owned();
            }
        }
        self
    }
}

/// A document in the format that every implementation of Automerge 3 reads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Saved {
    /// The document.
    pub shard: ShardId,
    /// The last changes of the document.
    pub heads: Vec<ChangeHash>,
    /// The document; empty if it is broken.
    pub bytes: Vec<u8>,
}

impl Documents {
    /// Returns the current state and history of some documents, which can be searched on another thread.
    pub fn history(&self, shards: impl IntoIterator<Item = ShardId>) -> ChangeHistory {
        let documents = shards.into_iter().map(|shard| self.shards[shard.index()].clone()).collect();
        ChangeHistory { documents, now: self.read.clone(), read: None, expiry: None }
    }
}

impl ChangeHistory {
    /// Sets the reader of the old changes on disk.
    pub fn remember(&mut self, read: ReadHistory) {
        self.read = Some(read);
    }

    /// Hides the expired changes from queries.
    pub const fn hide_expired(&mut self, expiry: HistoryExpiry) {
        self.expiry = Some(expiry);
    }

    /// Returns the changes that are in memory, with their documents.
    pub fn in_memory(&self) -> impl Iterator<Item = (ShardId, &PastChange)> {
        self.documents.iter().flat_map(|shard| shard.recent().map(|change| (shard.id(), change)))
    }

    /// Returns the history of each document. They are loaded lazily, so that only one needs to be in memory.
    pub fn shard_histories(&self) -> impl DoubleEndedIterator<Item = ShardHistory> {
        self.documents.iter().map(|shard| ShardHistory::new(shard, &self.now, self.read.as_ref(), self.expiry.clone()))
    }

    /// Returns the history of the documents that hold these IDs.
    #[must_use]
    pub fn only_for<'a>(&self, ids: impl IntoIterator<Item = &'a Entity>) -> Self {
        let shards: BTreeSet<_> = ids.into_iter().map(Entity::shard).collect();
        let mut history = self.clone();
        history.documents.retain(|shard| shards.contains(&shard.id()));
        history
    }

    /// Returns whether none of these documents has a gap in its history that remains to be backfilled.
    pub fn is_whole(&self) -> bool {
        let has_loss = |shard| self.read.as_ref().is_some_and(|disk| (disk.has_loss)(shard));
        !self.documents.iter().any(|shard| shard.has_history_gap() || has_loss(shard.id()))
    }

    /// Returns the part of the first document's history that follows part `after`, for a member that backfills it. The
    /// last part has no number, and includes the changes in memory. Returns `None` if there is no document.
    pub fn part(&self, after: u64) -> Option<HistoryPart> {
        let shard = self.documents.first()?;
        let read = self.read.as_ref().map(|disk| (disk.read)(shard.id(), after));
        let (mut changes, next) = read.unwrap_or_default();
        if next.is_none() {
            changes.extend(shard.recent().cloned());
        }
        Some((changes, next))
    }

    /// Returns everything that is known to have been written to a node or group. Values come after those that their
    /// author had seen.
    pub fn writings(self, entity: &Entity) -> Vec<Writing> {
        self.shard_histories().flat_map(|document| document.writings(&|of, _| of == entity)).collect()
    }

    /// Removes the first document, and returns it with its history as a document of Automerge.
    pub fn take_first(&mut self) -> Option<Saved> {
        let shard = self.documents.drain(..1.min(self.documents.len())).next()?;
        let archive = ShardHistory::archive(&shard, &self.now, self.read.as_ref());
        let (bytes, heads) = archive.map(|found| (found.bytes, vec![found.head])).unwrap_or_default();
        Some(Saved { shard: shard.id(), heads, bytes })
    }

    /// Returns whether changes that were made at a given time may be unknown here: because they are too old, or because
    /// this member was away.
    pub fn lacks(&self, time: WallTime) -> bool {
        self.shard_histories().any(|document| document.gap().is_some_and(|gap| gap.contains(&time)))
    }

    /// Returns the values at a given time, according to the clocks of their authors; none if [`Self::lacks`] changes of
    /// that time.
    pub fn values_at(&self, time: WallTime) -> Option<Values> {
        self.replay_until(time, |document| document.excerpts(&|_, _| true))
    }

    /// Like [`Self::values_at`], for only the entities that [`ShardHistory::entities_with`] finds.
    pub fn some_values_at(&self, time: WallTime, is_sought: &dyn Fn(&Entity, &str, &str) -> bool) -> Option<Values> {
        self.replay_until(time, |document| {
            let entities = document.entities_with(is_sought);
            if entities.is_empty() { Vec::new() } else { document.excerpts(&|of, _| entities.contains(of)) }
        })
    }

    fn replay_until(&self, time: WallTime, changes_of: impl Fn(&ShardHistory) -> Vec<Excerpt>) -> Option<Values> {
        let mut values = Values::default();
        for document in self.shard_histories() {
            if document.gap().is_some_and(|gap| gap.contains(&time)) {
                return None;
            }
            for change in changes_of(&document).iter().filter(|it| wall_time_from_seconds(it.time.seconds) <= time) {
                for (id, op) in &change.ops {
                    values.apply(op, *id, change.time);
                }
            }
        }
        Some(values)
    }
}

/// Returns what these changes of a document wrote, each with its logical time.
pub(super) fn writings_in(shard: ShardId, changes: &[Excerpt]) -> Vec<(LogicalTime, Writing)> {
    // The changes are replayed, because only the state at each write tells what it replaced and whether it won.
    let mut values = Values::default();
    let mut written: BTreeMap<(u32, Actor), String> = BTreeMap::new();
    let value_of = |values: &Values, op: &Op| Some(values.by_id(&op.entity)?.get(&op.attribute)?.to_owned());

    let mut found = Vec::new();
    for change in changes {
        for (op_id, op) in &change.ops {
            let before = value_of(&values, op);
            values.apply(op, *op_id, change.time);

            // The replaced value is what the author saw. After a concurrent write, it differs from `before`.
            let versions = op.preds.iter().map(|pred| (pred.counter, pred.actor));
            let replaced: Option<String> = versions.max().and_then(|version| written.get(&version)).cloned();
            // A hidden value that was written again took the place of the one that hid it.
            let replaced = if replaced.is_some() && replaced.as_deref() == op.value.as_deref() {
                before.clone()
            } else {
                replaced
            };
            let value = op.value.as_deref().filter(|value| *value != TOMBSTONE).map(str::to_owned);
            written.extend(value.clone().map(|value| ((op_id.counter, op_id.actor), value)));

            // Skip synthetic deletions, whose author is unknown, and writes that only confirmed a value.
            if change.actor == GENESIS || (value == before && value == replaced && op.value.is_some()) {
                continue;
            }
            let writing = Writing {
                entity: op.entity.clone(),
                attribute: op.attribute.to_string(),
                is_in_force: value_of(&values, op) == value,
                value,
                before,
                replaced,
                actor: change.actor,
                requester: change.requester.clone(),
                time: wall_time_from_seconds(change.time.seconds),
                change: ChangeId::new(shard, change.actor, change.seq),
            };
            found.push((change.time.logical, writing));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use automerge::Automerge;
    use collective_types::name::NodeName;

    use super::super::{NewChange, Put};
    use super::*;

    #[test]
    fn the_history_reports_writes_and_earlier_values() {
        let mut documents = Documents::new();
        let node = Entity::Node(NodeName::new("n1").expect("a name"));
        let mut write = |second: u64, member: u8, values: &[(&str, Option<&str>)]| {
            let put = |(attribute, value): &(&str, Option<&str>)| Put {
                entity: node.clone(),
                attribute: (*attribute).to_owned().into(),
                value: value.map(str::to_owned),
            };
            let puts: Vec<_> = values.iter().map(put).collect();
            let written = documents.write(&puts, Actor([member; 16]), WallTime(second * 1_000)).expect("valid");
            written.changes.iter().for_each(|change| drop(documents.durable(&change.id)));
        };
        write(10, 1, &[("!present", Some("1")), ("custom.a", Some("old"))]);
        write(20, 2, &[("custom.a", Some("new"))]);
        write(30, 1, &[("custom.a", None), ("custom.b", Some("x"))]);
        let history = documents.history([node.shard()]);

        let show = |found: &Writing| {
            let value = found.value.as_deref().unwrap_or("-");
            format!("{} {}={value} by {}", found.time.0 / 1_000, found.attribute, found.actor.0[0])
        };
        let writings = history.clone().writings(&node);
        assert_eq!(
            writings.iter().map(show).collect::<Vec<_>>(),
            [
                "10 !present=1 by 1",
                "10 custom.a=old by 1",
                "20 custom.a=new by 2",
                "30 custom.a=- by 1",
                "30 custom.b=x by 1"
            ]
        );
        assert_eq!(writings[3].change, writings[4].change);
        assert!(writings.iter().all(|found| found.requester.is_none()));
        assert_ne!(writings[2].change, writings[3].change);
        let at = |second: u64| history.values_at(WallTime(second * 1_000)).expect("all is known");
        assert_eq!(at(9).get(&node, "custom.a"), None);
        assert_eq!(at(19).get(&node, "custom.a"), Some("old"));
        assert_eq!(at(20).get(&node, "custom.a"), Some("new"));
        assert_eq!((at(30).get(&node, "custom.a"), at(30).get(&node, "custom.b")), (None, Some("x")));
    }

    /// Writes a value of n1 on behalf of a member.
    fn write_one(documents: &mut Documents, member: u8, attribute: &str, value: Option<&str>) -> Vec<NewChange> {
        let entity = Entity::Node(NodeName::new("n1").expect("a name"));
        let put = Put { entity, attribute: attribute.into(), value: value.map(str::to_owned) };
        documents.write(&[put], Actor([member; 16]), WallTime(u64::from(member) * 1_000)).expect("valid").changes
    }

    fn save(documents: &mut Documents, changes: &[NewChange]) {
        changes.iter().for_each(|change| drop(documents.durable(&change.id)));
    }

    fn take(documents: &mut Documents, changes: &[NewChange]) {
        for NewChange { id, bytes } in changes {
            documents.receive(id.shard, id.generation, bytes, &|_| true, true).expect("valid");
            drop(documents.durable(id));
        }
    }

    #[test]
    fn a_saved_document_has_all_that_is_durable_and_its_history() {
        let (mut documents, mut other) = (Documents::new(), Documents::new());
        let node = Entity::Node(NodeName::new("n1").expect("a name"));
        let saved = |documents: &Documents, heads: Option<&[String]>| {
            let mut read = Values::default();
            let saved = documents.history([node.shard()]).take_first().expect("a document");
            let own: Vec<_> = saved.heads.iter().map(ToString::to_string).collect();
            read.add_saved(&saved.bytes, heads.unwrap_or(&own))?;
            let changes = Automerge::load(&saved.bytes).expect("a document").get_changes(&[]).len();
            Ok::<_, String>((read.all(&node, "custom.a"), changes))
        };
        let defined = write_one(&mut documents, 1, "!present", Some("1"));
        save(&mut documents, &defined);
        take(&mut other, &defined);
        let ours = write_one(&mut documents, 1, "custom.a", Some("ours"));
        let theirs = write_one(&mut other, 2, "custom.a", Some("theirs"));
        save(&mut documents, &ours);
        take(&mut documents, &theirs);
        let values = |values: &[&str]| values.iter().map(ToString::to_string).collect::<Vec<_>>();
        assert_eq!(saved(&documents, None), Ok((values(&["theirs", "ours"]), 4)), "with the first change of all");

        let later = write_one(&mut documents, 1, "custom.a", Some("later"));
        assert_eq!(saved(&documents, None), Ok((values(&["theirs", "ours"]), 4)), "what is not durable does not count");
        save(&mut documents, &later);
        assert_eq!(saved(&documents, None), Ok((values(&["later"]), 5)));
        let unknown = ["00".repeat(32)];
        assert_eq!(saved(&documents, Some(&unknown)), Err("the latest changes are missing".to_owned()));
    }

    #[test]
    fn compacted_changes_remain_in_the_history() {
        let (mut forgets, mut remembers, mut other) = (Documents::new(), Documents::new(), Documents::new());
        let node = Entity::Node(NodeName::new("n1").expect("a name"));
        let mut kept: Vec<Vec<PastChange>> = Vec::new();
        for step in 0..60_u32 {
            let attribute = ["!present", "custom.a", "custom.b"][step as usize % 3];
            let value = (!step.is_multiple_of(7)).then(|| step.to_string());
            let ours = write_one(&mut forgets, 1, attribute, value.as_deref());
            save(&mut forgets, &ours);
            take(&mut remembers, &ours);
            // The other member often writes at the same time.
            let theirs = write_one(&mut other, 2, attribute, Some("theirs"));
            save(&mut other, &theirs);
            for documents in [&mut forgets, &mut remembers] {
                take(documents, &theirs);
            }
            take(&mut other, &ours);
            if step % 4 == 3 {
                kept.push(forgets.take_snapshot(node.shard()).past_changes());
            }
        }
        let history = |from: usize| {
            let kept: Vec<_> = kept[from..].iter().flatten().cloned().collect();
            let mut history = forgets.history([node.shard()]);
            history.remember(ReadHistory::new(move |_, _| (kept.clone(), None)));
            history
        };
        let whole = remembers.history([node.shard()]);
        let writings = whole.clone().writings(&node);
        assert!(writings.len() > 100);
        assert_eq!(history(0).writings(&node), writings);
        let at = WallTime(1_500);
        let values = |history: ChangeHistory| history.values_at(at).map(|values| values.all(&node, "custom.a"));
        assert_eq!(values(history(0)), values(whole));
        assert!(values(history(0)).is_some() && history(8).values_at(at).is_none(), "the first changes are missing");

        // If the oldest changes are dropped, what they had written is still known to those that replaced it.
        let recent = history(8).writings(&node);
        assert!(recent.len() > 40 && recent.len() < writings.len());
        let ends = |writings: &[Writing]| {
            let last = writings.iter().rev().take(40);
            last.map(|one| (one.value.clone(), one.before.clone(), one.replaced.clone(), one.change))
                .collect::<Vec<_>>()
        };
        assert_eq!(ends(&recent), ends(&writings));
        let first = recent.iter().find(|writing| writing.attribute == "custom.a").expect("written");
        assert!(first.value.is_some() && first.before.is_none(), "{first:?}");
    }

    #[test]
    fn merging_a_snapshot_preserves_authors_and_local_history() {
        let (mut here, mut there) = (Documents::new(), Documents::new());
        let node = Entity::Node(NodeName::new("n1").expect("a name"));
        for (attribute, value) in [("!present", "1"), ("custom.a", "first"), ("custom.b", "goes")] {
            let changes = write_one(&mut here, 1, attribute, Some(value));
            save(&mut here, &changes);
            take(&mut there, &changes);
        }
        // Two values are overwritten while this member is away, and one is deleted.
        for (member, attribute, value) in
            [(2, "custom.a", Some("unseen")), (3, "custom.a", Some("second")), (3, "custom.b", None)]
        {
            let changes = write_one(&mut there, member, attribute, value);
            save(&mut there, &changes);
        }
        let merged = here.merge(node.shard(), &there.packed(node.shard()), &|_| true).expect("sound");
        merged.expect("something is new").1.iter().for_each(|id| drop(here.durable(id)));
        let last = write_one(&mut here, 1, "custom.a", Some("third"));
        save(&mut here, &last);

        let writings = here.history([node.shard()]).writings(&node);
        let show = |found: &Writing| {
            let [value, before] = [&found.value, &found.before].map(|value| value.as_deref().unwrap_or("-"));
            format!("{}={value} after {before} by {}", found.attribute, found.actor.0[0])
        };
        assert_eq!(
            writings.iter().map(show).collect::<Vec<_>>(),
            [
                "!present=1 after - by 1",
                "custom.a=first after - by 1",
                "custom.b=goes after - by 1",
                "custom.a=second after first by 3",
                "custom.a=third after second by 1",
            ]
        );
        let at = |second: u64| {
            let values = here.history([node.shard()]).values_at(WallTime(second * 1_000))?;
            Some((values.all(&node, "custom.a"), values.all(&node, "custom.b")))
        };
        assert_eq!(at(9), Some((vec!["third".to_owned()], vec![])));
        assert_eq!(at(0), Some((vec![], vec![])), "there was nothing yet");
        assert_eq!([at(2), at(3)], [None, None], "one value is unknown");
        let saved = here.history([node.shard()]).take_first().expect("a document");
        let mut read = Values::default();
        read.add_saved(&saved.bytes, &[]).expect("Automerge reads it");
        assert_eq!(read.all(&node, "custom.a"), ["third"]);
        assert_eq!(read.all(&node, "custom.b"), [""; 0]);
    }

    #[test]
    fn a_change_records_its_requester() {
        let (mut documents, mut other) = (Documents::new(), Documents::new());
        let node = Entity::Node(NodeName::new("n1").expect("a name"));
        let ann = Requester { request: Some(7), ..Requester::new("ann", "attrib undo") };
        let write = |documents: &mut Documents, member: u8, value: &str, by: Option<&Requester>| {
            let put = Put { entity: node.clone(), attribute: "custom.a".into(), value: Some(value.to_owned()) };
            let batch = documents.cut(vec![put]).expect("valid").remove(0).expect("one");
            let written = documents.write_batch(&batch, Actor([member; 16]), WallTime(0), by).expect("writable");
            written.changes.iter().for_each(|change| drop(documents.durable(&change.id)));
            written.changes
        };
        let first = write(&mut documents, 1, "x", Some(&ann));
        assert!(write(&mut documents, 1, "x", Some(&ann)).is_empty(), "it is there already");
        write(&mut documents, 1, "y", Some(&ann));
        write(&mut documents, 1, "z", None);

        // If two values are in conflict, Automerge writes the change.
        let theirs = write(&mut other, 2, "theirs", Some(&ann));
        for change in &first {
            other.receive(change.id.shard, change.id.generation, &change.bytes, &|_| true, false).expect("valid");
            drop(other.durable(&change.id));
        }
        assert_eq!(theirs.len(), 1);
        write(&mut other, 2, "both", Some(&ann));

        let requesters = |documents: &Documents, value: &str| {
            let writings = documents.history([node.shard()]).writings(&node);
            let found: Vec<_> = writings.into_iter().filter(|found| found.value.as_deref() == Some(value)).collect();
            assert_eq!(found.len(), 1, "{value}");
            found[0].requester.clone()
        };
        assert_eq!(
            ["x", "y", "z"].map(|value| requesters(&documents, value)),
            [Some(ann.clone()), Some(ann.clone()), None]
        );
        assert_eq!(["x", "theirs", "both"].map(|value| requesters(&other, value)), [(); 3].map(|()| Some(ann.clone())));
    }

    #[test]
    fn a_change_that_clears_all_values_records_its_requester_once() {
        let mut documents = Documents::new();
        let node = Entity::Node(NodeName::new("n1").expect("a name"));
        let ann = Requester::new("ann", "node define");
        let write = |documents: &mut Documents, values: Vec<(String, Option<&str>)>| {
            let put = |(attribute, value): (String, Option<&str>)| Put {
                entity: node.clone(),
                attribute: attribute.into(),
                value: value.map(str::to_owned),
            };
            let batch = documents.cut(values.into_iter().map(put).collect()).expect("valid").remove(0).expect("one");
            let written = documents.write_batch(&batch, Actor([1; 16]), WallTime(0), Some(&ann)).expect("writable");
            written.changes.iter().for_each(|change| drop(documents.durable(&change.id)));
            written.changes[0].id
        };
        write(&mut documents, vec![("!present".to_owned(), Some("1")), ("custom.a".to_owned(), Some("old"))]);
        let stored: Vec<_> = documents.stored_attributes(&node).map(|(name, _)| (name.to_owned(), None)).collect();
        assert_eq!(stored.len(), 3, "who asked for the first change is stored, too: {stored:?}");
        let clearing = write(&mut documents, stored);

        let writings = documents.history([node.shard()]).writings(&node);
        let written: Vec<_> = writings.iter().filter(|found| found.change == clearing).collect();
        let names: Vec<_> = written.iter().map(|found| found.attribute.as_str()).collect();
        assert_eq!(names, ["!present", "custom.a", "!requester"]);
        assert!(written.iter().all(|found| found.requester.as_ref() == Some(&ann)));
    }
}
