//! One document (shard) of the database: its version vector, its recent changes, and which of them are durable.
//!
//! Members exchange changes in Automerge's encoding, and the read map follows Automerge's merge rules. No document of
//! the Automerge library is held in memory, because it would keep every change forever. Past values and their authors
//! are in the history on disk. `oracle.rs` compares the result with the library.
//!
//! Version vectors, heads and operations for the read map cover durable changes only. Peers may also be sent the
//! others, because a later change that they have may depend on them.
//!
//! # Invariants
//!
//! - Each actor's changes are applied in sequence and without gaps, so a version vector describes the document.
//! - Changes become durable in the order in which they were applied, so `durable` never exceeds `applied`.
//! - Every applied change is in the log or covered by `compacted`, so any peer can catch up.
//! - A change from a peer is validated completely before any part of it is applied.

mod recovery;

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, OnceLock};

use automerge::ChangeHash;
use collective_types::identity::Actor;
use collective_types::time::WallTime;
use smallvec::SmallVec;

use super::decode::{self, GENESIS, Malformed, Op, OpId, Parsed, Preds};
use super::genesis::GENESIS_HASH;
use super::key::{BUCKETS, ChangeId, Entity, ShardId};
use super::log::{Log, Logged, PastChange, Replaced, ReplacedValues};
use super::logical_time::{LogicalTime, Timestamp};
use super::read_map::{Stored, Values};
use super::requester::Requester;
use super::snapshot::{COUNTER_MAX, Reach, Reached, Snapshot, Tip, Tips, WrittenValue, changes_of, deletion_of};
use super::snapshot_draft::{Basis, EncodedSnapshot, SnapshotDraft};
use super::{Batch, DocumentError, Lacking, Missing, NewChange, PastBlock, Received, Rejected, Vector};
use crate::internal_keys::{MOVED, REQUESTER};

/// One document of the database.
#[derive(Clone, Debug)]
pub(super) struct Shard {
    id: ShardId,
    /// The last applied change and operation of each author, durable or not.
    applied: Reached,
    /// The changes that no other change depends on, durable or not.
    tips: Tips,
    /// The number of durable changes of each author.
    durable: Vector,
    /// The last durable operation of each author.
    durable_ops: BTreeMap<Actor, u64>,
    /// The durable changes that no durable change depends on.
    heads: Tips,
    /// The changes and merged snapshots that are being saved, in the order in which they become durable.
    pending: VecDeque<Pending>,
    /// Every change after those in `compacted`.
    log: Log,
    /// The changes that are no longer in the log. A peer that lacks one of them gets a snapshot.
    compacted: Vector,
    /// The changes that the last snapshot covers. The history has them.
    in_snapshot: Vector,
    /// Changes outside the log that the next snapshot adds to the history on disk.
    unsaved_history: Vec<PastChange>,
    /// Whether the history lacks changes, because a snapshot was merged or a full disk evicted them.
    has_history_gap: bool,
    /// The sequence number of the last loss of history on disk; 0 if this run knows of none.
    last_loss: u64,
    /// Bytes of the changes since the last snapshot, and of that snapshot.
    new_bytes: usize,
    snapshot_bytes: usize,
    /// The number of snapshots in this run.
    snapshots: u64,
}

/// A change or a merged snapshot that is being saved.
#[derive(Clone, Debug)]
struct Pending {
    written: Vec<WrittenValue>,
    /// The positions in `written`, ordered by entity; built at the first search.
    by_entity: OnceLock<Vec<usize>>,
    origin: Origin,
}

/// Where pending values come from, with what is needed to advance the durable version vector and heads.
#[derive(Clone, Debug)]
enum Origin {
    Change { hash: ChangeHash, deps: Vec<ChangeHash>, tip: Tip },
    Snapshot { reached: Reached, heads: Tips },
}

impl Pending {
    fn new(written: Vec<WrittenValue>, origin: Origin) -> Self {
        Self { written, by_entity: OnceLock::new(), origin }
    }

    /// Returns what it writes to one attribute, in order.
    fn writes(&self, id: &Entity, attribute: &str) -> impl Iterator<Item = &WrittenValue> {
        let entity = |position: &usize| &self.written[*position].op.entity;
        let by_entity = self.by_entity.get_or_init(|| {
            let mut positions: Vec<_> = (0..self.written.len()).collect();
            positions.sort_by_key(entity);
            positions
        });
        let later = by_entity[by_entity.partition_point(|position| entity(position) < id)..].iter();
        let of_entity =
            later.map(|position| &self.written[*position]).take_while(move |written| written.op.entity == *id);
        of_entity.filter(move |written| written.op.attribute == attribute)
    }

    fn has(&self, id: &ChangeId) -> bool {
        match &self.origin {
            Origin::Change { tip, .. } => tip.actor == id.actor && tip.seq == id.seq,
            Origin::Snapshot { reached, .. } => reached.get(&id.actor).is_some_and(|reach| reach.seq == id.seq),
        }
    }
}

/// A snapshot for the store, and the stored changes that it replaces.
#[derive(Debug)]
pub(super) struct FinishedSnapshot {
    /// The document, as [`Snapshot`] encodes it.
    pub(super) bytes: Vec<u8>,
    /// The last change of each author that need not be stored any more.
    pub(super) covers: Vector,
    /// The covered changes, which move to the history.
    pub(super) history: Option<PastBlock>,
}

impl Shard {
    /// Creates the document in its initial state, which is the same on every member.
    pub(super) fn genesis(id: ShardId) -> Self {
        let tips = Tips::from_iter([(GENESIS_HASH, GENESIS_TIP)]);
        Self {
            id,
            applied: Reached::new(),
            heads: tips.clone(),
            tips,
            durable: Vector::new(),
            durable_ops: BTreeMap::new(),
            pending: VecDeque::new(),
            log: Log::default(),
            compacted: Vector::new(),
            in_snapshot: Vector::new(),
            unsaved_history: Vec::new(),
            has_history_gap: false,
            last_loss: 0,
            new_bytes: 0,
            snapshot_bytes: 0,
            snapshots: 0,
        }
    }

    /// Checks that the document has room for that number of puts.
    ///
    /// # Errors
    /// [`DocumentError::Full`] if the operation counters would exceed their limit.
    fn check_writable(&self, puts: usize) -> Result<(), DocumentError> {
        if self.max_op() + puts as u64 > COUNTER_MAX { Err(DocumentError::Full(self.id)) } else { Ok(()) }
    }

    /// Writes a batch as one change.
    ///
    /// # Errors
    /// [`DocumentError::Full`] and [`DocumentError::Invalid`].
    pub(super) fn write(
        &mut self,
        batch: &Batch,
        actor: Actor,
        wall: WallTime,
        requester: Option<&Requester>,
        read: &Values,
    ) -> Result<NewChange, DocumentError> {
        self.check_writable(batch.ops.len())?;

        let mut ops = Vec::with_capacity(batch.ops.len() + 1);
        ops.extend_from_slice(&batch.ops);
        // The commands of one turn are prepared from the same snapshot, and their marks must not pile up as conflicts.
        for op in ops.iter_mut().filter(|op| op.attribute == MOVED && op.value.is_some()) {
            op.preds = self.current_versions(read, &op.entity, MOVED);
        }

        // The requester is the last operation, where the history finds it without decoding the others.
        if let Some((requester, first)) = requester.zip(batch.ops.first()) {
            let entity = first.entity.clone();
            let preds = self.current_versions(read, &entity, REQUESTER);
            ops.push(Op {
                entity,
                attribute: REQUESTER.into(),
                value: Some(requester.text(self.max_op(), batch.is_audited).into()),
                preds,
            });
        }

        // Automerge's convention for the time of a change is whole seconds.
        let seconds = i64::try_from(wall.0 / 1000).unwrap_or(i64::MAX);
        self.compose(ops, actor, Timestamp { seconds, logical: batch.time })
    }

    /// Returns all versions of a value, durable or not, in the order that a change requires.
    fn current_versions(&self, read: &Values, id: &Entity, attribute: &str) -> Preds {
        let mut versions = read.versions(id, attribute).collect();
        self.add_pending(&mut versions, id, attribute);
        let mut preds: Preds = versions.into_iter().map(|version| version.op).collect();
        preds.sort_unstable_by_key(|op| (op.counter, op.actor));
        preds
    }

    /// Creates the change that Automerge would create from these operations.
    fn compose(&mut self, ops: Vec<Op>, actor: Actor, time: Timestamp) -> Result<NewChange, DocumentError> {
        let last = self.last_seq(actor);
        let mut deps: Vec<_> = self.tips.keys().copied().collect();
        // Like Automerge: a change always depends on the last change of the same actor.
        deps.extend(self.log.hash_of(actor, last).filter(|hash| !self.tips.contains_key(hash)));
        deps.sort_unstable();

        // The hash covers the encoded change, so it is filled in afterwards.
        let mut change =
            Parsed { hash: ChangeHash([0; 32]), actor, seq: last + 1, start_op: self.max_op() + 1, time, deps, ops };
        let (hash, bytes) = change.hash_and_bytes();
        change.hash = hash;

        // A change that peers would reject must not be stored, because this member could never converge with them
        // again. Keys and values are already validated, so only a large change can exceed a limit.
        if change.is_small(&bytes) {
            debug_assert_eq!(decode::read(&bytes).as_ref(), Ok(&change));
        } else {
            decode::read(&bytes).map_err(|_| DocumentError::Invalid(self.id))?;
        }
        Ok(self.add(change, bytes.into()))
    }

    /// Applies the changes that are not durable yet to the durable versions of a value of the entity with this ID.
    pub(super) fn add_pending<'a>(&'a self, versions: &mut SmallVec<Stored<'a>, 2>, id: &Entity, attribute: &str) {
        for pending in &self.pending {
            for WrittenValue { op, id, time } in pending.writes(id, attribute) {
                versions.retain(|version| !op.preds.contains(&version.op));
                versions.extend(op.value.as_deref().map(|value| Stored { value, op: *id, time: time.logical }));
            }
        }
    }

    /// Returns the logical time of the change or merged snapshot that was added last.
    pub(super) fn last_added(&self) -> LogicalTime {
        let written = self.pending.back().into_iter().flat_map(|pending| &pending.written);
        written.map(|written| written.time.logical).max().unwrap_or_default()
    }

    /// Validates a change from a peer and applies it. `is_answer` means that the change answers a pull, so the peer has
    /// sent all its missing dependencies first.
    pub(super) fn receive(
        &mut self,
        bytes: &[u8],
        known_actor: &dyn Fn(Actor) -> bool,
        is_answer: bool,
    ) -> Result<Received, Rejected> {
        // A busy member receives many changes twice or too early. The header is enough to detect that.
        let (own_hash, opened) = decode::open(bytes).map_err(Rejected::Malformed)?;
        let (actor, seq) = (opened.actor, opened.seq);
        if actor == GENESIS || !known_actor(actor) {
            return Err(Rejected::UnknownActor(actor));
        }

        // An actor's changes are applied in sequence, so only the next one is new.
        let last = self.last_seq(actor);
        if seq == 0 || seq > last + 1 {
            return Err(Rejected::Missing);
        }
        if seq <= last {
            let id = self.change_id(actor, seq);
            return match self.log.hash_of(actor, seq) {
                // Two different changes have the same ID, so a cloned or restored member has reused an actor.
                Some(hash) if hash != own_hash => Err(Rejected::Forked(id)),
                _ => Ok(Received::Duplicate { id, durable: self.is_durable(&id) }),
            };
        }

        // A dependency may have been compacted, so that its hash is unknown. Only the answer to a pull guarantees that
        // it is not simply missing.
        let allow_compacted = is_answer && !self.compacted.is_empty();
        if !allow_compacted && !opened.deps.iter().all(|dep| self.max_op_of(dep).is_some()) {
            return Err(Rejected::Missing);
        }

        // Only a new change whose dependencies are here is worth decoding and validating in full.
        let parsed = opened.parse(own_hash).map_err(Rejected::Malformed)?;
        // An invalid start would ruin the document, because all later writes would have to continue from it.
        if parsed.deps.is_empty() || !self.follows(&parsed, allow_compacted) || parsed.max_op() > COUNTER_MAX {
            return Err(Rejected::StartOp { expected: self.start_after(&parsed), found: parsed.start_op });
        }
        self.validate_ops(&parsed).map_err(Rejected::Malformed)?;
        if !parsed.has_canonical_encoding(bytes) {
            return Err(Rejected::Malformed("is not in canonical Automerge encoding"));
        }

        Ok(Received::New(self.add(parsed, bytes.into())))
    }

    /// Checks that the operations of a received change can be applied to this document.
    fn validate_ops(&self, parsed: &Parsed) -> Result<(), Malformed> {
        if !parsed.belongs_to(self.id) {
            return Err("writes a key that belongs to another document");
        }
        for op in &parsed.ops {
            if !op.preds.iter().all(|pred| self.has_op(*pred)) {
                return Err("replaces a version that does not exist");
            }
            if op.value.is_none() && op.preds.is_empty() {
                return Err("deletes a value that does not exist");
            }
        }

        let mut keys: SmallVec<_, 4> = parsed.ops.iter().map(|op| (&op.entity, &*op.attribute)).collect();
        // The keys are nearly in order, which only the stable sort exploits.
        keys.sort();
        if keys.array_windows().any(|[one, next]| one == next) {
            return Err("writes a value twice");
        }
        Ok(())
    }

    /// Marks a change or a merged snapshot as durable, with everything that was applied before it. Each write is passed
    /// to `apply`, which returns the values that it replaces.
    pub(super) fn durable(&mut self, id: &ChangeId, mut apply: impl FnMut(&WrittenValue) -> ReplacedValues) {
        let Some(position) = self.pending.iter().position(|pending| pending.has(id)) else { return };

        for Pending { written, origin, .. } in self.pending.drain(..=position) {
            // The log keeps this list, so it gets no spare capacity.
            let mut replaced = Vec::with_capacity(written.iter().map(|value| value.op.preds.len()).sum());
            written.iter().for_each(|value| replaced.extend(apply(value)));

            // The heads and the version vector follow the values, so that they always describe what is visible.
            match origin {
                Origin::Change { hash, deps, tip } => {
                    debug_assert_eq!(
                        tip.seq,
                        self.durable.get(&tip.actor).map_or(1, |seq| seq + 1),
                        "an actor's changes must become durable in sequence"
                    );
                    for dep in &deps {
                        self.heads.remove(dep);
                    }
                    self.heads.insert(hash, tip);
                    self.durable.insert(tip.actor, tip.seq);
                    self.durable_ops.insert(tip.actor, tip.max_op);
                    self.log.set_replaced(tip.actor, tip.seq, replaced);
                }
                Origin::Snapshot { reached, heads } => {
                    self.heads = merge_heads(&self.heads, &self.durable, &heads, &vector_of(&reached));
                    for (actor, reach) in reached {
                        let seq = self.durable.entry(actor).or_default();
                        *seq = reach.seq.max(*seq);
                        let max_op = self.durable_ops.entry(actor).or_default();
                        *max_op = reach.max_op.max(*max_op);
                    }
                    self.unsaved_history.extend(history_of_merge(written, &replaced));
                }
            }
        }

        debug_assert!(
            self.durable.iter().all(|(actor, seq)| *seq <= self.last_seq(*actor)),
            "only applied changes may become durable"
        );
    }

    pub(super) fn is_durable(&self, id: &ChangeId) -> bool {
        self.durable.get(&id.actor).is_some_and(|durable| id.seq <= *durable)
    }

    pub(super) fn is_applied(&self, id: &ChangeId) -> bool {
        self.applied.get(&id.actor).is_some_and(|reach| id.seq <= reach.seq)
    }

    pub(super) fn id(&self) -> ShardId {
        self.id
    }

    pub(super) fn vector(&self) -> &Vector {
        &self.durable
    }

    /// Returns the number of applied changes of each actor, durable or not.
    pub(super) fn applied(&self) -> Vector {
        vector_of(&self.applied)
    }

    /// Returns the durable heads, sorted.
    pub(super) fn heads(&self) -> impl Iterator<Item = ChangeHash> {
        self.heads.keys().copied()
    }

    /// Returns the changes that no other change in the document depends on, durable or not.
    pub(super) fn tips(&self) -> Vec<ChangeId> {
        let tips = self.tips.values().filter(|tip| tip.actor != GENESIS);
        tips.map(|tip| self.change_id(tip.actor, tip.seq)).collect()
    }

    /// Returns the durable changes that no other durable change depends on.
    pub(super) fn durable_tips(&self) -> impl Iterator<Item = ChangeId> {
        let tips = self.heads.values().filter(|tip| tip.actor != GENESIS);
        tips.map(|tip| self.change_id(tip.actor, tip.seq))
    }

    /// Returns the changes that `theirs` lacks in causal order, durable or not. If some of them have been compacted,
    /// the peer needs a snapshot instead.
    pub(super) fn missing(&self, theirs: &Vector, bytes_max: usize) -> Lacking {
        let has = |actor: &Actor| theirs.get(actor).copied().unwrap_or(0);
        if !self.has_all_after(theirs) {
            return Lacking::Snapshot;
        }

        let mut missing = Missing { changes: Vec::new(), more: false };
        let mut bytes = 0;
        for change in self.log.iter().filter(|change| change.seq > has(&change.actor)) {
            bytes += change.entry.bytes.len();
            // At least one change is sent, so that every pull makes progress.
            if bytes > bytes_max && !missing.changes.is_empty() {
                missing.more = true;
                break;
            }
            missing.changes.push(change.entry.bytes.to_vec());
        }
        Lacking::Changes(missing)
    }

    /// Returns the durable document without its history, for a peer.
    pub(super) fn snapshot(&self, read: &Values) -> Snapshot {
        let reach = |(actor, seq): (&Actor, &u64)| {
            (*actor, Reach { seq: *seq, max_op: self.durable_ops.get(actor).copied().unwrap_or_default() })
        };
        let reached: BTreeMap<_, _> = self.durable.iter().map(reach).collect();
        Snapshot::new(read, self.id, reached, self.heads.clone(), self.has_history_gap)
    }

    /// Returns whether the changes since the last snapshot take more than `bytes`, and more than `factor` times that
    /// snapshot.
    pub(super) fn has_grown(&self, bytes: usize, factor: usize) -> bool {
        self.new_bytes > bytes.max(factor * self.snapshot_bytes)
    }

    /// Returns the document for the store, and drops the changes that the last snapshot covered.
    pub(super) fn take_snapshot(&mut self, read: &Values) -> FinishedSnapshot {
        self.finish_snapshot(self.begin_snapshot(read).encode())
    }

    /// Returns the draft of a snapshot. It includes what is being saved, which is safe because the store works in
    /// order. Otherwise this snapshot could overwrite a just-merged one with older data.
    pub(super) fn begin_snapshot(&self, read: &Values) -> SnapshotDraft {
        // The durable changes since the last snapshot leave the store, so they move to the history.
        let covers =
            |vector: &Vector, change: &Logged| vector.get(&change.actor).is_some_and(|last| change.seq <= *last);
        let new = self.log.iter().filter(|change| covers(&self.durable, change) && !covers(&self.in_snapshot, change));
        let history = self.unsaved_history.iter().chain(new.map(|change| &change.entry)).cloned().collect();

        SnapshotDraft {
            basis: Basis {
                shard: self.id,
                snapshots: self.snapshots,
                durable: self.durable.clone(),
                new_bytes: self.new_bytes,
                unsaved_history: self.unsaved_history.len(),
            },
            history,
            values: self.ahead(read),
            reached: self.applied.clone(),
            heads: self.tips.clone(),
            has_history_gap: self.has_history_gap,
        }
    }

    /// Returns whether no snapshot was taken since a draft.
    pub(super) const fn is_latest(&self, basis: &Basis) -> bool {
        basis.snapshots == self.snapshots
    }

    /// Completes the snapshot of the latest draft. Later changes stay in the log and in the store.
    pub(super) fn finish_snapshot(&mut self, encoded: EncodedSnapshot) -> FinishedSnapshot {
        let EncodedSnapshot { basis, bytes, history } = encoded;
        debug_assert!(self.is_latest(&basis), "an outdated draft would overwrite a newer snapshot");
        self.unsaved_history = self.unsaved_history.split_off(basis.unsaved_history);

        // The log keeps the changes of this snapshot until the next one, for peers that are only slightly behind.
        self.forget_stored();
        self.in_snapshot.clone_from(&basis.durable);
        self.new_bytes -= basis.new_bytes;
        self.snapshot_bytes = bytes.len();
        self.snapshots += 1;
        FinishedSnapshot { bytes, covers: basis.durable, history }
    }

    /// Drops the changes that the last snapshot covered.
    pub(super) fn forget_stored(&mut self) {
        self.log.forget(&self.in_snapshot);
        for (actor, seq) in &self.in_snapshot {
            let compacted = self.compacted.entry(*actor).or_default();
            *compacted = (*compacted).max(*seq);
        }
    }

    /// Returns whether a change that is being saved writes this attribute.
    pub(super) fn is_saving(&self, id: &Entity, attribute: &str) -> bool {
        self.pending.iter().any(|pending| pending.writes(id, attribute).next().is_some())
    }

    /// Returns the values with everything that is being saved.
    pub(super) fn ahead(&self, read: &Values) -> Values {
        let mut ahead = read.clone();
        for written in self.pending.iter().flat_map(|pending| &pending.written) {
            ahead.apply(&written.op, written.id, written.time);
        }
        ahead
    }

    /// Merges a peer's document into this one, unless everything in it is here. Returns the result for the store, with
    /// the last changes that are new here. They are durable once it is stored.
    pub(super) fn merge(&mut self, theirs: &Snapshot, read: &Values) -> Option<(FinishedSnapshot, Vec<ChangeId>)> {
        let is_here =
            |(actor, reach): (&Actor, &Reach)| self.applied.get(actor).is_some_and(|own| own.seq >= reach.seq);
        if theirs.reached.iter().all(is_here) {
            return None;
        }

        // Changes that are being saved count, because they become durable before the snapshot does.
        let merged = theirs.merge(&self.ahead(read).of_shard(self.id), &self.applied);

        // The document now contains the union of both version vectors.
        self.tips = merge_heads(&self.tips, &self.applied(), &theirs.heads, &vector_of(&theirs.reached));
        let mut skipped = Vector::new();
        for (actor, reach) in &theirs.reached {
            let own = self.applied.entry(*actor).or_default();
            if reach.seq > own.seq {
                *own = *reach;
                skipped.insert(*actor, reach.seq);
            }
        }

        // The merge skips changes of these authors. The log must have no gaps, so their earlier changes leave it too.
        let is_skipped = |change: &&Logged| {
            skipped.contains_key(&change.actor)
                && self.in_snapshot.get(&change.actor).is_none_or(|last| change.seq > *last)
        };
        self.unsaved_history.extend(self.log.iter().filter(is_skipped).map(|change| change.entry.clone()));
        self.log.forget(&skipped);
        let new = skipped.iter().map(|(actor, seq)| self.change_id(*actor, *seq)).collect();
        self.compacted.extend(skipped);

        // The merged values become visible like a change: once the store has the result.
        let origin = Origin::Snapshot { reached: theirs.reached.clone(), heads: theirs.heads.clone() };
        self.pending.push_back(Pending::new(merged, origin));
        self.has_history_gap = true;
        Some((self.take_snapshot(read), new))
    }

    /// Returns whether the history lacks changes, because a snapshot was merged or a full disk evicted them.
    pub(super) fn has_history_gap(&self) -> bool {
        self.has_history_gap
    }

    /// Records that the history on disk lost changes.
    pub(super) fn record_history_loss(&mut self, loss: u64) {
        self.has_history_gap = true;
        self.last_loss = loss;
    }

    /// Records that another member has completed the history. `loss` is the last one that was known when the transfer
    /// began.
    pub(super) fn record_history_repair(&mut self, loss: u64) {
        // A loss during the transfer leaves a new gap.
        if loss >= self.last_loss {
            self.has_history_gap = false;
        }
    }

    /// Returns the changes in memory that the history on disk may lack.
    pub(super) fn recent(&self) -> impl Iterator<Item = &PastChange> {
        let durable = self.log.iter().filter(|change| self.is_durable(&self.change_id(change.actor, change.seq)));
        self.unsaved_history.iter().chain(durable.map(|change| &change.entry))
    }

    /// Returns whether [`Self::recent`] has all changes that follow a version vector.
    pub(super) fn has_all_after(&self, vector: &Vector) -> bool {
        self.compacted.iter().all(|(actor, seq)| vector.get(actor).copied().unwrap_or(0) >= *seq)
    }

    /// Records a new change.
    fn add(&mut self, mut parsed: Parsed, bytes: Arc<[u8]>) -> NewChange {
        let id = self.change_id(parsed.actor, parsed.seq);
        self.append(&parsed, Arc::clone(&bytes));
        let tip = Tip { actor: parsed.actor, seq: parsed.seq, max_op: parsed.max_op() };
        let ops = std::mem::take(&mut parsed.ops).into_iter().enumerate();
        let written = ops.map(|(index, op)| WrittenValue { op, id: parsed.op_id(index), time: parsed.time }).collect();
        self.pending.push_back(Pending::new(written, Origin::Change { hash: parsed.hash, deps: parsed.deps, tip }));
        NewChange { id, bytes }
    }

    /// Returns the sequence number of an actor's last applied change, or 0.
    fn last_seq(&self, actor: Actor) -> u64 {
        self.applied.get(&actor).map_or(0, |reach| reach.seq)
    }

    /// Appends a validated change to the log, and advances the version vector and the tips.
    fn append(&mut self, parsed: &Parsed, bytes: Arc<[u8]>) {
        let Parsed { actor, seq, .. } = *parsed;
        let max_op = parsed.max_op();
        debug_assert_eq!(seq, self.last_seq(actor) + 1, "an actor's changes must be applied in sequence");
        self.applied.insert(actor, Reach { seq, max_op });
        for dep in &parsed.deps {
            self.tips.remove(dep);
        }
        self.tips.insert(parsed.hash, Tip { actor, seq, max_op });
        self.new_bytes += bytes.len();
        self.log.push(parsed, bytes);
    }

    /// Returns the changes of [`Self::tips`] with their hashes.
    pub(super) fn hashed_tips(&self) -> impl Iterator<Item = (ChangeHash, ChangeId)> {
        self.tips.iter().map(|(hash, tip)| (*hash, self.change_id(tip.actor, tip.seq)))
    }

    /// Returns whether a change is here, and its hash has not been forgotten.
    pub(super) fn knows(&self, hash: &ChangeHash) -> bool {
        self.max_op_of(hash).is_some()
    }

    /// Returns the counter of the last operation of a change; none if the change is unknown or forgotten.
    fn max_op_of(&self, hash: &ChangeHash) -> Option<u64> {
        let of_tip = self.tips.get(hash).map(|tip| tip.max_op);
        let of_genesis = || (*hash == GENESIS_HASH).then_some(GENESIS_TIP.max_op);
        of_tip.or_else(of_genesis).or_else(|| self.log.max_op_of(hash))
    }

    /// Returns the operation counter at which a change must start, as far as the changes that it depends on are known.
    fn start_after(&self, parsed: &Parsed) -> u64 {
        let own = self.applied.get(&parsed.actor).map_or(0, |reach| reach.max_op);
        parsed.deps.iter().filter_map(|dep| self.max_op_of(dep)).fold(own, u64::max) + 1
    }

    /// Returns whether the operation counters of a change continue from its dependencies. `allow_compacted` allows for
    /// dependencies that have been compacted.
    fn follows(&self, parsed: &Parsed, allow_compacted: bool) -> bool {
        let start = self.start_after(parsed);
        if parsed.deps.iter().all(|dep| self.max_op_of(dep).is_some()) {
            parsed.start_op == start
        } else {
            // The counters of a compacted dependency are unknown, so only the bounds can be checked.
            allow_compacted && (start..=self.max_op() + 1).contains(&parsed.start_op)
        }
    }

    /// Returns whether an operation was applied here.
    fn has_op(&self, op: OpId) -> bool {
        self.applied.get(&op.actor).is_some_and(|last| (1..=last.max_op).contains(&u64::from(op.counter)))
    }

    fn max_op(&self) -> u64 {
        self.applied.values().map(|reach| reach.max_op).max().unwrap_or(u64::from(BUCKETS))
    }

    pub(super) fn change_id(&self, actor: Actor, seq: u64) -> ChangeId {
        ChangeId::new(self.id, actor, seq)
    }
}

fn vector_of(reached: &Reached) -> Vector {
    reached.iter().map(|(actor, reach)| (*actor, reach.seq)).collect()
}

/// Returns the heads of the union of two documents, each given by its heads and its version vector.
///
/// A head remains one unless the other document contains it without having it as a head, and so has a successor.
fn merge_heads(heads: &Tips, has: &Vector, others: &Tips, other_has: &Vector) -> Tips {
    let is_in = |vector: &Vector, tip: &Tip| {
        tip.actor == GENESIS || vector.get(&tip.actor).is_some_and(|last| tip.seq <= *last)
    };
    let own = heads.iter().filter(|(hash, tip)| others.contains_key(hash) || !is_in(other_has, tip));
    let new = others.iter().filter(|(hash, tip)| heads.contains_key(hash) || !is_in(has, tip));
    own.chain(new).map(|(hash, tip)| (*hash, *tip)).collect()
}

/// Returns synthetic changes that record in the history what a merged snapshot replaced. Values that replace nothing
/// are omitted, because the history is read together with the current values.
fn history_of_merge(written: Vec<WrittenValue>, replaced: &[Replaced]) -> Vec<PastChange> {
    let mut history = Vec::new();
    let (new, deleted): (Vec<_>, Vec<_>) = written.into_iter().partition(|written| written.op.value.is_some());
    // A snapshot does not record who deleted a value.
    let deleted = deleted.into_iter().map(deletion_of);
    let replaced: BTreeMap<_, _> = replaced.iter().map(|one| ((one.actor, one.counter), one)).collect();
    let replaces = |change: &Parsed| change.ops.iter().any(|op| !op.preds.is_empty());
    for change in changes_of(new).into_iter().chain(deleted).filter(replaces) {
        let preds = change.ops.iter().flat_map(|op| &op.preds);
        let replaced = preds.filter_map(|id| replaced.get(&(id.actor, id.counter)).copied()).cloned().collect();
        history.push(PastChange { bytes: change.bytes().into(), replaced });
    }
    history
}

/// The entry of genesis among the tips.
const GENESIS_TIP: Tip = Tip { actor: GENESIS, seq: 1, max_op: BUCKETS as u64 };

#[cfg(test)]
mod tests;
