//! One document (shard) of the database: its version vector, its recent changes, and which of them are durable.
//!
//! Members exchange changes in Automerge's encoding, and the read map follows Automerge's merge rules. No document of
//! the Automerge library is held in memory, because it would keep every change forever. Past values and their authors
//! are in the history on disk. Tests compare both with the library.
//!
//! Version vectors, heads and operations for the read map cover durable changes only. Peers may also be sent the
//! others, because a later change that they have may depend on them.

use std::collections::{BTreeMap, VecDeque};
use std::sync::OnceLock;

use automerge::{Automerge, ChangeHash};
use collective_types::time::WallTime;
use smallvec::SmallVec;

use super::decode::{self, GENESIS, Op, OpId, Parsed, Preds};
use super::genesis::GENESIS_DOCUMENT;
use super::key::{Actor, BUCKETS, ChangeId, Entity, ShardId};
use super::load::{self, actor_of};
use super::log::{Log, Logged, PastChange, Replaced};
use super::logical_time::{LogicalTime, Timestamp};
use super::read_map::{Stored, Values};
use super::requester::Requester;
use super::snapshot::{COUNTER_MAX, Reach, Reached, Snapshot, Tip, Tips, WrittenValue, changes_of, deletion_of};
use super::snapshot_draft::{Basis, EncodedSnapshot, SnapshotDraft};
use super::{Batch, DocumentError, Lacking, Missing, NewChange, REQUESTER, Received, Rejected, Vector};

/// One document of the database.
#[derive(Clone, Debug)]
pub(super) struct Shard {
    id: ShardId,
    /// How far the document follows each author, durable or not.
    applied: Reached,
    /// The changes that no other change depends on, durable or not.
    tips: Tips,
    /// The number of durable changes of each author.
    durable: Vector,
    /// The last durable operation of each author.
    durable_ops: BTreeMap<Actor, u64>,
    /// The durable changes that no durable change depends on.
    heads: Tips,
    /// What is not durable yet, in the order in which it becomes durable.
    pending: VecDeque<Pending>,
    /// Every change after those in `forgotten`.
    log: Log,
    /// The changes that are no longer in the log. Who lacks one of them gets a snapshot.
    forgotten: Vector,
    /// The changes that the last snapshot covers. The history has them.
    snapped: Vector,
    /// What the next snapshot hands to the history besides the changes in the log.
    unkept: Vec<PastChange>,
    /// Whether changes are missing in the history: the document came without them, or they gave way on a full disk.
    lacks_past: bool,
    /// The number of the last loss on the disk; 0 if this run knows of none.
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
    adds: Adds,
}

#[derive(Clone, Debug)]
enum Adds {
    Change { hash: ChangeHash, deps: Vec<ChangeHash>, tip: Tip },
    Snapshot { reached: Reached, heads: Tips },
}

impl Pending {
    fn new(written: Vec<WrittenValue>, adds: Adds) -> Self {
        Self { written, by_entity: OnceLock::new(), adds }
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
        match &self.adds {
            Adds::Change { tip, .. } => tip.actor == id.actor && tip.seq == id.seq,
            Adds::Snapshot { reached, .. } => reached.get(&id.actor).is_some_and(|reach| reach.seq == id.seq),
        }
    }
}

/// A document for the store, and what it makes superfluous there.
#[derive(Debug)]
pub(super) struct Taken {
    /// The document, as [`Snapshot`] encodes it.
    pub(super) bytes: Vec<u8>,
    /// The last change of each author that need not be stored any more.
    pub(super) covers: Vector,
    /// Those changes, for the history.
    pub(super) past: Vec<PastChange>,
}

impl Shard {
    /// Creates the document in its initial state, which is the same on every member.
    pub(super) fn genesis(id: ShardId) -> Self {
        let tips: Tips = GENESIS_DOCUMENT.heads.iter().map(|head| (*head, GENESIS_TIP)).collect();
        Self {
            id,
            applied: Reached::new(),
            heads: tips.clone(),
            tips,
            durable: Vector::new(),
            durable_ops: BTreeMap::new(),
            pending: VecDeque::new(),
            log: Log::default(),
            forgotten: Vector::new(),
            snapped: Vector::new(),
            unkept: Vec::new(),
            lacks_past: false,
            last_loss: 0,
            new_bytes: 0,
            snapshot_bytes: 0,
            snapshots: 0,
        }
    }

    /// Restores the document from the stored data and adds its values to the read map, which must not contain any of
    /// it. Everything in it is durable.
    ///
    /// # Errors
    /// Returns what is damaged. Then the read map may contain a part of the document.
    pub(super) fn load(
        id: ShardId,
        snapshot: Option<Result<load::Opened, String>>,
        changes: &[(ChangeId, Vec<u8>)],
        read: &mut Values,
    ) -> Result<Self, String> {
        let mut shard = Self::genesis(id);
        match snapshot.transpose()? {
            Some(load::Opened::Snapshot(snapshot, bytes)) => shard.begin_with(snapshot, bytes, read),
            Some(load::Opened::Automerge(doc)) => shard.take_over(&doc, read)?,
            None => {}
        }
        let mut all = Vec::with_capacity(changes.len());
        for (id, bytes) in changes {
            let parsed = decode::read(bytes).map_err(|reason| format!("change {} of {} {reason}", id.seq, id.actor))?;
            if (parsed.actor, parsed.seq) != (id.actor, id.seq) {
                return Err(format!("change {} of {} is stored under the wrong ID", id.seq, id.actor));
            }
            all.push((parsed, bytes));
        }
        // Operation counters continue from the changes that a change depends on, so this order puts those first.
        all.sort_by_key(|(parsed, _)| (parsed.start_op, parsed.actor));
        for (parsed, bytes) in all {
            shard.restore(&parsed, bytes, read)?;
        }
        shard.durable = shard.applied();
        shard.durable_ops = shard.applied.iter().map(|(actor, reach)| (*actor, reach.max_op)).collect();
        shard.heads = shard.tips.clone();
        Ok(shard)
    }

    fn begin_with(&mut self, snapshot: Snapshot, bytes: usize, read: &mut Values) {
        for WrittenValue { op, id, time } in &snapshot.values {
            read.apply(op, *id, *time);
        }
        self.forgotten = snapshot.reached.iter().map(|(actor, reach)| (*actor, reach.seq)).collect();
        self.snapped = self.forgotten.clone();
        self.snapshot_bytes = bytes;
        self.lacks_past = snapshot.lacks_past;
        self.applied = snapshot.reached;
        self.tips = snapshot.heads;
    }

    /// Takes over a whole document of Automerge, as earlier releases store it. Its changes stay in the log until every
    /// member can do without them.
    fn take_over(&mut self, doc: &Automerge, read: &mut Values) -> Result<(), String> {
        let mut tips: Tips = doc.get_heads().into_iter().map(|head| (head, GENESIS_TIP)).collect();
        let genesis: Vec<_> = GENESIS_DOCUMENT.heads.iter().copied().collect();
        for change in doc.get_changes(&genesis) {
            let actor = actor_of(change.actor_id()).ok_or("a change has an unknown actor")?;
            let (seq, max_op, hash) = (change.seq(), change.max_op(), change.hash());
            self.applied.insert(actor, Reach { seq, max_op });
            if let Some(tip) = tips.get_mut(&hash) {
                *tip = Tip { actor, seq, max_op };
            }
            self.new_bytes += change.raw_bytes().len();
            self.log.push_known(actor, seq, hash, max_op, change.raw_bytes().to_vec());
        }
        self.tips = tips;
        load::fill(doc, &doc.get_changes_meta(&[]), &doc.get_heads(), read);
        Ok(())
    }

    /// Restores a stored change. The changes that it depends on must come first.
    fn restore(&mut self, parsed: &Parsed, bytes: &[u8], read: &mut Values) -> Result<(), String> {
        let of = |what: &str| format!("change {} of {} {what}", parsed.seq, parsed.actor);
        let last = self.applied.get(&parsed.actor).map_or(0, |reach| reach.seq);
        if parsed.seq <= last {
            // The snapshot contains it too.
            match self.log.hash_of(parsed.actor, parsed.seq) {
                Some(hash) if hash != parsed.hash => return Err(of("differs from the one in the snapshot")),
                Some(_) => {}
                None => self.unkept.push(PastChange::new(bytes.to_vec())),
            }
            return Ok(());
        }
        if parsed.seq != last + 1 || !self.follows(parsed, !self.forgotten.is_empty()) {
            return Err(of("depends on a missing change"));
        }
        self.count(parsed, bytes.to_vec());
        let mut replaced = Vec::new();
        for (index, op) in parsed.ops.iter().enumerate() {
            replaced.extend(read.apply(op, parsed.op_id(index), parsed.time));
        }
        self.log.note(parsed.actor, parsed.seq, replaced);
        Ok(())
    }

    /// Checks that the document has room for that number of puts.
    ///
    /// # Errors
    /// [`DocumentError`] when it has not.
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
        if let Some((requester, first)) = requester.zip(batch.ops.first()) {
            let entity = first.entity.clone();
            let mut versions = read.versions(&entity, REQUESTER).collect();
            self.add_pending(&mut versions, &entity, REQUESTER);
            let mut preds: Preds = versions.into_iter().map(|version| version.op).collect();
            preds.sort_unstable_by_key(|op| (op.counter, op.actor));
            ops.push(Op {
                entity,
                attribute: REQUESTER.into(),
                value: Some(requester.text(self.max_op()).into()),
                preds,
            });
        }
        // Automerge's convention for the time of a change is whole seconds.
        let seconds = i64::try_from(wall.0 / 1000).unwrap_or(i64::MAX);
        self.compose(ops, actor, Timestamp { seconds, logical: batch.time })
    }

    /// Creates the change that Automerge would create from these operations.
    fn compose(&mut self, ops: Vec<Op>, actor: Actor, time: Timestamp) -> Result<NewChange, DocumentError> {
        let last = self.applied.get(&actor).map_or(0, |reach| reach.seq);
        let mut deps: Vec<_> = self.tips.keys().copied().collect();
        // Like Automerge: a change always depends on the last change of the same actor.
        deps.extend(self.log.hash_of(actor, last).filter(|hash| !self.tips.contains_key(hash)));
        deps.sort_unstable();
        let mut made =
            Parsed { hash: ChangeHash([0; 32]), actor, seq: last + 1, start_op: self.max_op() + 1, time, deps, ops };
        let (hash, bytes) = made.hash_and_bytes();
        made.hash = hash;
        // A change that peers would reject must not be stored. It would separate this member from them for ever. Its keys and
        // values are checked already, and a small one is far from all limits.
        if made.is_small(&bytes) {
            debug_assert_eq!(decode::read(&bytes).as_ref(), Ok(&made));
        } else {
            decode::read(&bytes).map_err(|_| DocumentError::Invalid(self.id))?;
        }
        Ok(self.add(made, bytes))
    }

    /// Applies the changes that are not durable yet to the durable versions of a value of the entity with this ID.
    pub(super) fn add_pending<'a>(&'a self, versions: &mut SmallVec<[Stored<'a>; 2]>, id: &Entity, attribute: &str) {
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

    /// Checks a change from a peer and applies it. `is_answer` says that the peer sent all that its changes follow on, unless
    /// it was here already.
    pub(super) fn receive(
        &mut self,
        bytes: &[u8],
        known_actor: &dyn Fn(Actor) -> bool,
        is_answer: bool,
    ) -> Result<Received, Rejected> {
        // A busy member gets many changes twice, or too early. Their operations are not read.
        let (own_hash, opened) = decode::open(bytes).map_err(Rejected::Malformed)?;
        let (actor, seq) = (opened.actor, opened.seq);
        if actor == GENESIS || !known_actor(actor) {
            return Err(Rejected::UnknownActor(actor));
        }
        let last = self.applied.get(&actor).map_or(0, |reach| reach.seq);
        if seq == 0 || seq > last + 1 {
            return Err(Rejected::Missing);
        }
        if seq <= last {
            let id = self.change_id(actor, seq);
            return match self.log.hash_of(actor, seq) {
                Some(hash) if hash != own_hash => Err(Rejected::Forked(id)),
                _ => Ok(Received::Duplicate { id, durable: self.is_durable(&id) }),
            };
        }
        // What it follows on may be so old that its hash is forgotten.
        let is_vouched = is_answer && !self.forgotten.is_empty();
        if !is_vouched && !opened.deps.iter().all(|dep| self.max_op_of(dep).is_some()) {
            return Err(Rejected::Missing);
        }
        let parsed = opened.parse(own_hash).map_err(Rejected::Malformed)?;
        // An invalid start would ruin the document, because all later writes would have to continue from it.
        if parsed.deps.is_empty() || !self.follows(&parsed, is_vouched) || parsed.max_op() > COUNTER_MAX {
            return Err(Rejected::StartOp { expected: self.start_after(&parsed), found: parsed.start_op });
        }
        if !parsed.belongs_to(self.id) {
            return Err(Rejected::Malformed("writes a key that belongs to another document"));
        }
        for op in &parsed.ops {
            if !op.preds.iter().all(|pred| self.has_op(*pred)) {
                return Err(Rejected::Malformed("replaces a version that does not exist"));
            }
            if op.value.is_none() && op.preds.is_empty() {
                return Err(Rejected::Malformed("deletes a value that does not exist"));
            }
        }
        let mut values: Vec<_> = parsed.ops.iter().map(|op| (&op.entity, &*op.attribute)).collect();
        values.sort_unstable();
        if values.windows(2).any(|two| two[0] == two[1]) {
            return Err(Rejected::Malformed("writes a value twice"));
        }
        if !parsed.is_written_as(bytes) {
            return Err(Rejected::Malformed("is not in canonical Automerge encoding"));
        }
        Ok(Received::New(self.add(parsed, bytes.to_vec())))
    }

    /// Makes a change or a merged snapshot durable, and everything before. Passes what it writes to `apply`, which returns
    /// the values that it replaces.
    pub(super) fn durable(&mut self, id: &ChangeId, mut apply: impl FnMut(&WrittenValue) -> Vec<Replaced>) {
        let Some(position) = self.pending.iter().position(|pending| pending.has(id)) else { return };
        for Pending { written, adds, .. } in self.pending.drain(..=position) {
            let replaced: Vec<_> = written.iter().flat_map(&mut apply).collect();
            match adds {
                Adds::Change { hash, deps, tip } => {
                    for dep in &deps {
                        self.heads.remove(dep);
                    }
                    self.heads.insert(hash, tip);
                    self.durable.insert(tip.actor, tip.seq);
                    self.durable_ops.insert(tip.actor, tip.max_op);
                    self.log.note(tip.actor, tip.seq, replaced);
                }
                Adds::Snapshot { reached, heads } => {
                    self.heads = join(&self.heads, &self.durable, &heads, &vector_of(&reached));
                    for (actor, reach) in reached {
                        let seq = self.durable.entry(actor).or_default();
                        *seq = reach.seq.max(*seq);
                        let max_op = self.durable_ops.entry(actor).or_default();
                        *max_op = reach.max_op.max(*max_op);
                    }
                    self.unkept.extend(past_of(written, &replaced));
                }
            }
        }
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
    pub(super) fn durable_tips(&self) -> Vec<ChangeId> {
        let tips = self.heads.values().filter(|tip| tip.actor != GENESIS);
        tips.map(|tip| self.change_id(tip.actor, tip.seq)).collect()
    }

    /// Returns what `theirs` lacks: changes, durable or not, of which each one comes after those it depends on; or else the
    /// whole document.
    pub(super) fn missing(&self, theirs: &Vector, bytes_max: usize) -> Lacking {
        let has = |actor: &Actor| theirs.get(actor).copied().unwrap_or(0);
        if self.forgotten.iter().any(|(actor, seq)| has(actor) < *seq) {
            return Lacking::Snapshot;
        }
        let mut missing = Missing { changes: Vec::new(), more: false };
        let mut sum = 0;
        for change in self.log.iter().filter(|change| change.seq > has(&change.actor)) {
            sum += change.past.bytes.len();
            if sum > bytes_max && !missing.changes.is_empty() {
                missing.more = true;
                break;
            }
            missing.changes.push(change.past.bytes.clone());
        }
        Lacking::Changes(missing)
    }

    /// Returns the durable document without its history, for a peer.
    pub(super) fn snapshot(&self, read: &Values) -> Snapshot {
        let reach = |(actor, seq): (&Actor, &u64)| {
            (*actor, Reach { seq: *seq, max_op: self.durable_ops.get(actor).copied().unwrap_or_default() })
        };
        let reached: BTreeMap<_, _> = self.durable.iter().map(reach).collect();
        Snapshot::of(read, self.id, reached, self.heads.clone(), self.lacks_past)
    }

    /// Returns whether the changes since the last snapshot take more than `bytes`, and more than `factor` times that
    /// snapshot.
    pub(super) fn has_grown(&self, bytes: usize, factor: usize) -> bool {
        self.new_bytes > bytes.max(factor * self.snapshot_bytes)
    }

    /// Returns the document for the store, and drops the changes that the last snapshot covered.
    pub(super) fn take_snapshot(&mut self, read: &Values) -> Taken {
        self.finish_snapshot(self.begin_snapshot(read).encode())
    }

    /// Returns the draft of a snapshot. It includes what is being saved: the store works in order, so it has that before.
    /// Without it, this snapshot would replace one that was just merged.
    pub(super) fn begin_snapshot(&self, read: &Values) -> SnapshotDraft {
        let durable = self.durable.clone();
        SnapshotDraft {
            basis: Basis { shard: self.id, snapshots: self.snapshots, durable, new_bytes: self.new_bytes },
            values: self.ahead(read),
            reached: self.applied.clone(),
            heads: self.tips.clone(),
            lacks_past: self.lacks_past,
        }
    }

    /// Returns whether no snapshot was taken since a draft.
    pub(super) const fn is_latest(&self, basis: &Basis) -> bool {
        basis.snapshots == self.snapshots
    }

    /// Completes the snapshot of the latest draft. Later changes stay in the log and in the store.
    pub(super) fn finish_snapshot(&mut self, EncodedSnapshot { basis, bytes }: EncodedSnapshot) -> Taken {
        let covers =
            |vector: &Vector, change: &Logged| vector.get(&change.actor).is_some_and(|last| change.seq <= *last);
        let new = self.log.iter().filter(|change| covers(&basis.durable, change) && !covers(&self.snapped, change));
        let mut past = std::mem::take(&mut self.unkept);
        past.extend(new.map(|change| change.past.clone()));
        self.forget_stored();
        self.snapped.clone_from(&basis.durable);
        self.new_bytes -= basis.new_bytes;
        self.snapshot_bytes = bytes.len();
        self.snapshots += 1;
        Taken { bytes, covers: basis.durable, past }
    }

    /// Drops the changes that the last snapshot covered.
    pub(super) fn forget_stored(&mut self) {
        self.log.forget(&self.snapped);
        for (actor, seq) in &self.snapped {
            let forgotten = self.forgotten.entry(*actor).or_default();
            *forgotten = (*forgotten).max(*seq);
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

    /// Merges a peer's document into this one, unless everything in it is here. Returns the result for the store, with the
    /// last changes that are new here. They are durable once it is stored.
    pub(super) fn merge(&mut self, theirs: &Snapshot, read: &Values) -> Option<(Taken, Vec<ChangeId>)> {
        let is_here =
            |(actor, reach): (&Actor, &Reach)| self.applied.get(actor).is_some_and(|own| own.seq >= reach.seq);
        if theirs.reached.iter().all(is_here) {
            return None;
        }
        let merged = theirs.merge(&self.ahead(read).of_shard(self.id), &self.applied);

        self.tips = join(&self.tips, &self.applied(), &theirs.heads, &vector_of(&theirs.reached));
        let mut passed = Vector::new();
        for (actor, reach) in &theirs.reached {
            let own = self.applied.entry(*actor).or_default();
            if reach.seq > own.seq {
                *own = *reach;
                passed.insert(*actor, reach.seq);
            }
        }
        // The changes between are not here, so nobody can get them from here.
        let is_passed = |change: &&Logged| {
            passed.contains_key(&change.actor) && self.snapped.get(&change.actor).is_none_or(|last| change.seq > *last)
        };
        self.unkept.extend(self.log.iter().filter(is_passed).map(|change| change.past.clone()));
        self.log.forget(&passed);
        let new = passed.iter().map(|(actor, seq)| self.change_id(*actor, *seq)).collect();
        self.forgotten.extend(passed);
        let adds = Adds::Snapshot { reached: theirs.reached.clone(), heads: theirs.heads.clone() };
        self.pending.push_back(Pending::new(merged, adds));
        self.lacks_past = true;
        Some((self.take_snapshot(read), new))
    }

    /// Returns whether the history lacks changes: the document came without them, or they gave way on a full disk.
    pub(super) fn lacks_past(&self) -> bool {
        self.lacks_past
    }

    /// Notes that the history on disk lost changes.
    pub(super) fn lose_past(&mut self, loss: u64) {
        (self.lacks_past, self.last_loss) = (true, loss);
    }

    /// Takes in changes from another member's history. If nothing is missing any more, `mends` is the last loss that was
    /// known then.
    pub(super) fn add_past(&mut self, changes: Vec<PastChange>, mends: Option<u64>) {
        self.unkept.extend(changes);
        self.lacks_past &= mends.is_none_or(|loss| loss < self.last_loss);
    }

    /// Returns what the history on disk lacks.
    pub(super) fn recent(&self) -> impl Iterator<Item = &PastChange> {
        let durable = self.log.iter().filter(|change| self.is_durable(&self.change_id(change.actor, change.seq)));
        self.unkept.iter().chain(durable.map(|change| &change.past))
    }

    /// Records a new change.
    fn add(&mut self, mut parsed: Parsed, bytes: Vec<u8>) -> NewChange {
        let id = self.change_id(parsed.actor, parsed.seq);
        self.count(&parsed, bytes.clone());
        let tip = Tip { actor: parsed.actor, seq: parsed.seq, max_op: parsed.max_op() };
        let ops = std::mem::take(&mut parsed.ops).into_iter().enumerate();
        let written = ops.map(|(index, op)| WrittenValue { op, id: parsed.op_id(index), time: parsed.time }).collect();
        self.pending.push_back(Pending::new(written, Adds::Change { hash: parsed.hash, deps: parsed.deps, tip }));
        NewChange { id, bytes }
    }

    fn count(&mut self, parsed: &Parsed, bytes: Vec<u8>) {
        let (actor, seq, max_op) = (parsed.actor, parsed.seq, parsed.max_op());
        self.applied.insert(actor, Reach { seq, max_op });
        for dep in &parsed.deps {
            self.tips.remove(dep);
        }
        self.tips.insert(parsed.hash, Tip { actor, seq, max_op });
        self.new_bytes += bytes.len();
        self.log.push(parsed, bytes);
    }

    /// Returns the counter of the last operation of a change; none if the change is unknown or forgotten.
    fn max_op_of(&self, hash: &ChangeHash) -> Option<u64> {
        let of_tip = self.tips.get(hash).map(|tip| tip.max_op);
        let of_genesis = || GENESIS_DOCUMENT.heads.contains(hash).then_some(GENESIS_TIP.max_op);
        of_tip.or_else(of_genesis).or_else(|| self.log.max_op_of(hash))
    }

    /// Returns the operation counter at which a change must start, as far as the changes that it depends on are known.
    fn start_after(&self, parsed: &Parsed) -> u64 {
        let own = self.applied.get(&parsed.actor).map_or(0, |reach| reach.max_op);
        parsed.deps.iter().filter_map(|dep| self.max_op_of(dep)).fold(own, u64::max) + 1
    }

    /// Returns whether the operations of a change continue from those it depends on. `may_forget` says that some of these may
    /// be forgotten.
    fn follows(&self, parsed: &Parsed, may_forget: bool) -> bool {
        let start = self.start_after(parsed);
        if parsed.deps.iter().all(|dep| self.max_op_of(dep).is_some()) {
            parsed.start_op == start
        } else {
            may_forget && (start..=self.max_op() + 1).contains(&parsed.start_op)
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

/// Returns the heads of two documents together. Of each, `heads` have no follower in it, and `has` tells its changes.
fn join(heads: &Tips, has: &Vector, others: &Tips, other_has: &Vector) -> Tips {
    let is_in = |vector: &Vector, tip: &Tip| {
        tip.actor == GENESIS || vector.get(&tip.actor).is_some_and(|last| tip.seq <= *last)
    };
    let own = heads.iter().filter(|(hash, tip)| others.contains_key(hash) || !is_in(other_has, tip));
    let new = others.iter().filter(|(hash, tip)| heads.contains_key(hash) || !is_in(has, tip));
    own.chain(new).map(|(hash, tip)| (*hash, *tip)).collect()
}

/// Returns what a merged snapshot replaced, for the history: as changes of the authors of the new values. Values that replace
/// nothing need not be there, since the past is read together with the present values.
fn past_of(written: Vec<WrittenValue>, replaced: &[Replaced]) -> Vec<PastChange> {
    let mut past = Vec::new();
    let (new, ended): (Vec<_>, Vec<_>) = written.into_iter().partition(|written| written.op.value.is_some());
    // Nobody here knows who ended a value.
    let ended = ended.into_iter().map(deletion_of);
    let replaced: BTreeMap<_, _> = replaced.iter().map(|one| ((one.actor, one.counter), one)).collect();
    let replaces = |change: &Parsed| change.ops.iter().any(|op| !op.preds.is_empty());
    for change in changes_of(new).into_iter().chain(ended).filter(replaces) {
        let preds = change.ops.iter().flat_map(|op| &op.preds);
        let replaced = preds.filter_map(|id| replaced.get(&(id.actor, id.counter)).copied()).cloned().collect();
        past.push(PastChange { bytes: change.bytes(), replaced });
    }
    past
}

/// The entry of genesis among the tips.
const GENESIS_TIP: Tip = Tip { actor: GENESIS, seq: 1, max_op: BUCKETS as u64 };

#[cfg(test)]
mod tests;
