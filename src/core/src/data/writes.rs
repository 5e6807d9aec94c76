//! The write path: applies a write, replicates it, and acknowledges it once a majority of the voters has stored it. For
//! the nodes of a site, its quorum must have stored it too (R20).
//!
//! ```text
//!   batches ─> write_batch ─┬─> Save ─> visible here ──────────────────┬─ durable here and on
//!                   ^       └─> sent ─> peers: check, Save, Durable ───┘  a majority ─> "ok"
//!                   └── the next chunk, while few are in flight
//! ```
//! The writes of one event batch share a `Save`, and peers report them together (`core/batch.rs`). All disks sync in
//! parallel. So other members may show a value before its author does, and keep it if the author crashes before its own
//! disk has it.
//!
//! A large write is split into chunks, so that other work, above all lease messages, never waits for more than one
//! chunk.
//!
//! # Invariants
//!
//! - A write is acknowledged only while this member has its quorum (I5) and holds its locks (R17).
//! - The acknowledgement also waits for the changes that the write has read (I3).
//! - An aborted write adds no further chunk and is never acknowledged. Its outcome is reported as unknown.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use collective_api::{ErrorCode, Refusal, Response, Wait};
use collective_db::{
    Batch, ChangeId, DocumentError, Entity, Generation, LogicalTime, NewChange, Put, ShardId, WriteOptions,
};
use collective_planner::placement::manager_records::{keep_newest_records, record_ahead};
use collective_planner::planner::capacity::CHUNK_PUTS;
use collective_planner::planning::TurnId;
use collective_planner::refusals::refuse_write;
use collective_protocols::fitness::Fault;
use collective_protocols::message::Message;
use collective_protocols::record::Record;
use collective_protocols::sync::SyncMessage;
use collective_types::identity::{Actor, MemberId};
use collective_types::manager_record::FencingToken;
use collective_types::name::NodeName;
use collective_types::quorum::majority;
use collective_types::safeguards::{ACK_BY_MAJORITY, EVERY_VOTER_COUNTS, SITE_CONFIRMS, UNCHANGED_IS_AWAITED};
use collective_types::time::Instant;

use crate::context::{Context, Scope};
use crate::data::Data;
use crate::data::voter_catch_up::held;
use crate::event::{JoinId, RequestId};
use crate::leases::Leases;
use crate::leases::write_lock::HeldLocks;

/// The maximum size of one chunk. A thousand large values would delay leases and overflow the queues of the links.
pub(crate) const CHUNK_BYTES: usize = 512 << 10;
/// The maximum number of unconfirmed chunks of one write, so that it never outruns the disks and the links.
pub(crate) const CHUNKS_AHEAD: usize = 4;
/// How long a command may make no progress, however long its requester would wait.
pub(crate) const STALL_TIMEOUT: Duration = Duration::from_secs(60);

/// The writes that are not confirmed yet.
#[derive(Debug, Default)]
pub(crate) struct Writes {
    /// Boxed, because the map moves its values.
    waiting: BTreeMap<u64, Box<PendingWrite>>,
    last: u64,
}

impl Writes {
    /// Returns whether any write is unconfirmed.
    pub(crate) fn are_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Returns the quorums that any of the writes needs.
    fn scope(&self) -> Scope {
        Scope { sites: self.waiting.values().flat_map(|write| write.scope.sites.clone()).collect(), is_local: false }
    }

    /// Returns when the next write continues or times out.
    pub(crate) fn next_due(&self, now: Instant) -> Option<Instant> {
        let due = |write: &PendingWrite| {
            // The next chunk is due at once unless the write waits for copies. Those wake the core when they arrive.
            let may_go_on = !write.rest.is_empty() && write.ahead.len() < CHUNKS_AHEAD && !write.is_aborted;
            if may_go_on { now } else { write.deadline().min(write.ask_at) }
        };
        self.waiting.values().map(|write| due(write)).min()
    }

    /// Aborts the writes of some scopes, because a quorum that they need is lost. Their outcome is unknown.
    pub(crate) fn abort_if(&mut self, cx: &Context, is_lost: impl Fn(&Scope) -> bool) {
        self.waiting.values_mut().filter(|write| is_lost(&write.scope)).for_each(|write| write.abort(cx));
    }

    /// Aborts the write of a turn, because it has lost a lock.
    pub(crate) fn abort_turn(&mut self, cx: &Context, turn: TurnId) {
        let is_of_turn = |write: &PendingWrite| matches!(write.then, OnConfirmed::Turn(id) if id == turn);
        self.waiting.values_mut().filter(|write| is_of_turn(write)).for_each(|write| write.abort(cx));
    }

    /// R20: ends all writes within T/2, because their scopes do not include a new site.
    pub(crate) fn on_new_site(&mut self, cx: &Context) {
        let end = cx.now.boot + cx.roster.timing.lease() / 2;
        self.waiting.values_mut().for_each(|write| write.until = write.until.min(end));
    }
}

/// The last change of each author in each document.
type Latest = BTreeMap<(ShardId, Generation, Actor), u64>;

/// A write that is not answered yet.
#[derive(Debug)]
struct PendingWrite {
    /// The batches to write next.
    rest: VecDeque<RequestedBatch>,
    /// The total number of values.
    puts: usize,
    /// The last change of each author in each document, which a majority must hold (I3).
    awaits: Latest,
    /// The changes that were awaited, and that a majority now holds.
    held: Latest,
    /// The last change of each chunk that is not known to be held yet.
    ahead: VecDeque<ChangeId>,
    wait: Wait,
    scope: Scope,
    locks: Option<HeldLocks>,
    began: Instant,
    /// When it began its last chunk.
    progress_at: Instant,
    until: Instant,
    /// Whether the write was aborted, and only remains to be reported as unconfirmed.
    is_aborted: bool,
    /// When to ask again which members hold the changes. An earlier query may have arrived before the changes did.
    ask_at: Instant,
    then: OnConfirmed,
}

/// A batch, and the request that the history names as its cause.
#[derive(Debug)]
pub(crate) struct RequestedBatch {
    batch: Batch,
    request: Option<RequestId>,
}

/// Attributes batches to a request, or to this member itself.
pub(crate) fn requested_by(request: Option<RequestId>, batches: VecDeque<Batch>) -> VecDeque<RequestedBatch> {
    batches.into_iter().map(|batch| RequestedBatch { batch, request }).collect()
}

/// A write that is about to begin.
#[derive(Debug)]
pub(crate) struct NewWrite {
    pub(crate) batches: VecDeque<RequestedBatch>,
    /// The changes from which it was planned. They may exist on few members only, so `wait` applies to them too (I3).
    pub(crate) read: Vec<ChangeId>,
    pub(crate) wait: Wait,
    pub(crate) scope: Scope,
    /// The locks without which nothing is written or confirmed (R17).
    pub(crate) locks: Option<HeldLocks>,
    pub(crate) until: Instant,
    pub(crate) then: OnConfirmed,
}

impl PendingWrite {
    fn deadline(&self) -> Instant {
        self.until.min(self.progress_at + STALL_TIMEOUT)
    }

    fn awaits(&self) -> impl Iterator<Item = ChangeId> {
        self.awaits.iter().map(|((shard, generation, actor), seq)| ChangeId {
            shard: *shard,
            generation: *generation,
            actor: *actor,
            seq: *seq,
        })
    }

    /// Records that a majority holds the first of the changes that it waits for.
    fn note_held(&mut self, count: usize) {
        self.held.extend((0..count).map_while(|_| self.awaits.pop_first()));
    }

    /// Discards all acknowledgements, so that every change is awaited again.
    fn await_all(&mut self) {
        for (of, seq) in std::mem::take(&mut self.held) {
            self.awaits.entry(of).or_insert(seq);
        }
    }

    fn await_also(&mut self, ids: &[ChangeId]) {
        for id in ids {
            let seq = self.awaits.entry((id.shard, id.generation, id.actor)).or_default();
            *seq = id.seq.max(*seq);
        }
        self.ahead.extend(ids.last());
    }

    /// Returns whether it may write and be confirmed at this moment.
    fn may_proceed(&self, cx: &Context, leases: &Leases) -> bool {
        // I5: without quorum, this member's roster may be outdated, and a majority of its voters may no longer be one.
        !self.is_aborted
            && leases.may_confirm(cx, &self.scope)
            && self.locks.as_ref().is_none_or(|held| leases.holds_locks(cx, held))
    }

    fn abort(&mut self, cx: &Context) {
        // R18: whatever a user does after the failure must get a later logical time, even if it is backdated.
        let has_user = self.then.request().is_some() || matches!(self.then, OnConfirmed::Turn(_));
        let reported_at = if has_user { self.began + cx.backdating() * 2 } else { self.began };
        self.until = self.until.min(reported_at.max(cx.now.boot));
        self.is_aborted = true;
    }
}

/// The action that follows a confirmed write.
#[derive(Debug)]
pub(crate) enum OnConfirmed {
    /// Reply to an administrator.
    Reply(RequestId, Box<Response>),
    /// Continue a plain write (`core/commands/pipeline.rs`).
    Continue(RequestId),
    /// Continue the commands of a turn (`core/commands/turns.rs`).
    Turn(TurnId),
    /// Start to act for these nodes: the write was their manager record.
    Act(Vec<(NodeName, FencingToken)>),
    /// Continue the check of the nodes' names (`ownership/name_check.rs`).
    CheckNames,
    /// Announce the node states that were written, which are queued under this number (`operations/states.rs`).
    Announce(u64),
    /// Note that the collective has the changes of this member's site (`data/site_merge.rs`).
    Merged,
    /// Continue the job whose driver has this term (`core/jobs.rs`).
    JobProgress(u64),
    /// Add this joiner: the write was what it inherits (`membership/replacement.rs`).
    Admit(JoinId),
    /// Start the power-off of this batch of actions.
    PowerOff(u64),
    /// Do nothing: members act on the value when they read it.
    Nothing,
}

impl OnConfirmed {
    /// Returns the request that waits for the write.
    const fn request(&self) -> Option<RequestId> {
        if let Self::Reply(id, _) | Self::Continue(id) = self { Some(*id) } else { None }
    }
}

impl Data {
    /// Writes a few internal values, and performs `then` once they are replicated as `wait` requires.
    ///
    /// A refusal when the puts cannot be written at all. Nothing is stored in this case.
    pub(crate) fn write(
        &mut self,
        cx: &mut Context,
        puts: Vec<Put>,
        wait: Wait,
        within: Duration,
        then: OnConfirmed,
    ) -> Result<(), Box<(Refusal, OnConfirmed)>> {
        let time = cx.clock.tick(cx.now.boot);
        self.write_at(cx, (puts, time), wait, within, then)
    }

    /// Like [`Self::write`], with a given logical time.
    pub(super) fn write_at(
        &mut self,
        cx: &mut Context,
        (mut puts, time): (Vec<Put>, LogicalTime),
        wait: Wait,
        within: Duration,
        then: OnConfirmed,
    ) -> Result<(), Box<(Refusal, OnConfirmed)>> {
        keep_newest_records(&mut puts, |node| record_ahead(&self.documents, node));
        let values = self.documents.values();
        let scope = cx.scope_of(puts.iter().map(|put| match &put.entity {
            Entity::Node(node) => Some(values.node_id(node)),
            Entity::Group(_) | Entity::Settings => None,
        }));
        match self.documents.cut_with(puts, WriteOptions { time, ..WriteOptions::default() }) {
            Ok(batches) => {
                let batches = requested_by(then.request(), batches);
                let until = cx.now.boot + within;
                self.begin_write(cx, NewWrite { batches, read: Vec::new(), wait, scope, locks: None, until, then })
            }
            Err(error) => Err(Box::new((refuse_write(&error), then))),
        }
    }

    /// Writes values that no request waits for. Members act on them when they read them. Missing ones are written
    /// again.
    pub(crate) fn write_in_background(&mut self, cx: &mut Context, puts: Vec<Put>) {
        let within = cx.roster.timing.lease();
        drop(self.write(cx, puts, Wait::Majority, within, OnConfirmed::Nothing));
    }

    /// Performs `then` once the quorums of a scope have all that is stored here. Returns false if the disk is full.
    pub(crate) fn await_copies(&mut self, cx: &mut Context, scope: Scope, until: Instant, then: OnConfirmed) -> bool {
        let batches = VecDeque::new();
        let read = held(&self.documents);
        self.begin_write(cx, NewWrite { batches, read, wait: Wait::Majority, scope, locks: None, until, then }).is_ok()
    }

    /// Begins a write. Its continuation runs once the required number of members has stored it.
    ///
    /// A refusal when the batches cannot be written at all. Nothing is stored in this case.
    pub(crate) fn begin_write(&mut self, cx: &mut Context, new: NewWrite) -> Result<(), Box<(Refusal, OnConfirmed)>> {
        let NewWrite { batches, read, wait, scope, locks, until, then } = new;
        if let Err(refusal) = check_own_store(cx) {
            return Err(Box::new((refusal, then)));
        }

        let mut write = PendingWrite {
            puts: count_puts(&batches),
            rest: batches,
            awaits: Latest::new(),
            held: Latest::new(),
            ahead: VecDeque::new(),
            wait,
            scope,
            locks,
            began: cx.now.boot,
            progress_at: cx.now.boot,
            until,
            is_aborted: false,
            ask_at: cx.now.boot + cx.roster.timing.lease(),
            then,
        };

        // Under a lock, the first chunk is left to `continue_writes`, which checks that the lock is still held.
        if write.locks.is_none()
            && let Err(error) = self.write_chunk(cx, &mut write)
        {
            return Err(Box::new((refuse_write(&error), write.then)));
        }

        // I3: the write must not be acknowledged while the changes that it has read could still be lost.
        let read = UNCHANGED_IS_AWAITED.prefers(read, Vec::new);
        write.await_also(&read);
        self.ask_voters(cx, &write.scope, &read);

        self.writes.last += 1;
        self.writes.waiting.insert(self.writes.last, Box::new(write));
        Ok(())
    }

    /// Writes the next chunk of a write.
    fn write_chunk(&mut self, cx: &mut Context, write: &mut PendingWrite) -> Result<(), DocumentError> {
        debug_assert!(!write.is_aborted, "an aborted write must not continue");
        debug_assert!(write.ahead.len() < CHUNKS_AHEAD, "a write must not outrun its acknowledgements");

        // Apply as many batches as fit into a chunk, and at least one.
        let mut puts = 0;
        let mut bytes = 0;
        let mut changes = Vec::new();
        let mut awaits = Vec::new();
        let mut unchanged = Vec::new();
        let mut outcome = Ok(());
        write.progress_at = cx.now.boot;
        while let Some(RequestedBatch { batch, request }) = write.rest.front()
            && (puts == 0 || (puts + batch.puts() <= CHUNK_PUTS && bytes + batch.bytes() <= CHUNK_BYTES))
        {
            puts += batch.puts();
            bytes += batch.bytes();
            let requester = request.and_then(|id| cx.requesters.get(&id));
            match self.documents.write_batch(batch, self.actor, cx.now.wall, requester) {
                // I3: the values exist already, but possibly only on this member.
                Ok(written) if written.changes.is_empty() => unchanged.extend(written.awaits),
                Ok(written) => {
                    changes.extend(written.changes);
                    awaits.extend(written.awaits);
                }
                Err(error) => {
                    outcome = Err(error);
                    break;
                }
            }
            write.rest.pop_front();
        }

        // Even after an error, the batches before it are applied, and so must be saved and sent.
        let unchanged = UNCHANGED_IS_AWAITED.prefers(unchanged, Vec::new);
        self.ask_voters(cx, &write.scope, &unchanged);
        write.await_also(&[unchanged, awaits].concat());
        if !changes.is_empty() {
            self.save_and_send(cx, changes);
        }
        outcome
    }

    /// Asks the voters which of these changes they hold. Others may have made the changes, and voters send unsolicited
    /// acknowledgements only to the author.
    fn ask_voters(&self, cx: &mut Context, scope: &Scope, latest: &[ChangeId]) {
        if latest.is_empty() {
            return;
        }
        for voter in scope.members(&cx.roster) {
            for question in SyncMessage::ask(self.not_known_to_hold(cx, voter, latest)) {
                cx.send(voter, Message::Sync(question));
            }
        }
    }

    /// Asks a restarted member which of the awaited changes it holds.
    pub(crate) fn ask_for_waiting(&mut self, cx: &mut Context, member: MemberId) {
        let awaited: Vec<_> = self.writes.waiting.values().flat_map(|write| write.awaits()).collect();
        for question in SyncMessage::ask(awaited) {
            cx.send(member, Message::Sync(question));
        }
    }

    /// Asks the voters again about writes that take long.
    pub(crate) fn ask_again(&mut self, cx: &mut Context) {
        let now = cx.now.boot;
        let pause = cx.roster.timing.lease();
        let mut awaited = Vec::new();
        for write in self.writes.waiting.values_mut().filter(|write| write.ask_at <= now) {
            write.ask_at = now + pause;
            awaited.extend(write.awaits());
        }
        self.ask_voters(cx, &self.writes.scope(), &awaited);
    }

    /// Continues the writes that are made in chunks, by one chunk each.
    pub(crate) fn continue_writes(&mut self, cx: &mut Context, leases: &Leases) {
        let is_due = |write: &PendingWrite| !write.rest.is_empty() && write.may_proceed(cx, leases);
        let due: Vec<_> = self.writes.waiting.iter().filter(|(_, write)| is_due(write)).map(|(key, _)| *key).collect();
        for key in due {
            let Some(mut write) = self.writes.waiting.remove(&key) else { continue };
            while write.ahead.front().is_some_and(|id| self.is_held(cx, id, &write)) {
                write.ahead.pop_front();
            }
            if write.ahead.len() < CHUNKS_AHEAD
                && let Err(error) = self.write_chunk(cx, &mut write)
            {
                cx.trouble.insert(cx.me, error.to_string());
                write.abort(cx);
            }
            self.writes.waiting.insert(key, write);
        }
    }

    /// Returns whether as many members hold a change as the write requires.
    fn is_held(&self, cx: &Context, id: &ChangeId, write: &PendingWrite) -> bool {
        let is_here = self.documents.is_durable(id);
        let has_it = |member: &MemberId| if *member == cx.me { is_here } else { self.acks.is_durable_on(*member, id) };
        let is_linked = |voter: &MemberId| *voter == cx.me || cx.links.contains_key(voter);
        let counts = |voter: &&MemberId| EVERY_VOTER_COUNTS.prefers(true, || is_linked(voter));
        let holds = |member: MemberId| self.vouches(cx, member) && has_it(&member);
        let majority = || {
            let voters = cx.roster.voters().iter().filter(counts);
            let is_majority = voters.clone().filter(|voter| holds(**voter)).count() >= majority(voters.count());
            (is_majority || !cx.needs_collective(&write.scope))
                && SITE_CONFIRMS.requires(write.scope.has_sites(&cx.roster, holds))
        };

        match write.wait {
            Wait::Local => is_here,
            // A read on this member after the reply must find the value, so its own disk is always required.
            Wait::Majority => ACK_BY_MAJORITY.prefers(is_here && majority(), || is_here),
            Wait::All => majority() && cx.links.keys().chain([&cx.me]).all(has_it),
        }
    }

    /// Records which awaited changes have enough copies. The check stops at the first one that does not, so a message
    /// costs little however many changes are awaited.
    fn note_held(&mut self, cx: &Context) {
        let count = |write: &PendingWrite| write.awaits().take_while(|id| self.is_held(cx, id, write)).count();
        let counts: Vec<_> = self.writes.waiting.values().map(|write| count(write)).collect();
        self.writes.waiting.values_mut().zip(counts).for_each(|(write, count)| write.note_held(count));
    }

    /// Removes the writes that ended. Returns the action that follows each, and why it is not confirmed if it is not.
    pub(crate) fn take_ended(&mut self, cx: &Context, leases: &Leases) -> Vec<(OnConfirmed, Result<(), Refusal>)> {
        if !self.writes.are_waiting() {
            return Vec::new();
        }
        self.note_held(cx);
        let is_confirmed =
            |write: &PendingWrite| write.rest.is_empty() && write.awaits.is_empty() && write.may_proceed(cx, leases);
        let is_over = |write: &PendingWrite| is_confirmed(write) || cx.now.boot >= write.deadline();
        let ended: Vec<_> =
            self.writes.waiting.iter().filter(|(_, write)| is_over(write)).map(|(key, _)| *key).collect();
        let conclude = |write: Box<PendingWrite>| {
            let outcome = if is_confirmed(&write) { Ok(()) } else { Err(indeterminate(cx, &write)) };
            (write.then, outcome)
        };
        ended.iter().filter_map(|key| self.writes.waiting.remove(key)).map(conclude).collect()
    }

    /// Collects the acknowledgements of pending writes again, after the voters or the sites have changed. A new voter
    /// may have acknowledged a change before it received the others that the previous voters had.
    pub(crate) fn reconfirm_writes(&mut self, cx: &mut Context) {
        self.writes.waiting.values_mut().for_each(|write| write.await_all());
        let awaited: Vec<_> = self.writes.waiting.values().flat_map(|write| write.awaits()).collect();
        let shards: BTreeSet<_> = awaited.iter().map(|id| id.shard).collect();
        self.acks.forget(&shards);
        self.barrier.forget_all();
        self.ask_voters(cx, &self.writes.scope(), &awaited);
    }
}

/// Checks that this member's store takes writes.
pub(crate) fn check_own_store(cx: &Context) -> Result<(), Refusal> {
    let Some(reason) = cx.fitness.write_obstacle() else { return Ok(()) };
    let message = format!("the database cannot be written: {reason}");
    // A hung disk may return by itself, but a full one needs a person.
    let code = if cx.fitness.condition().has(Fault::DiskFull) { ErrorCode::Failure } else { ErrorCode::TryAgain };
    Err(Refusal::new(code, message, cx.fitness.disk_hint()))
}

fn count_puts(batches: &VecDeque<RequestedBatch>) -> usize {
    batches.iter().map(|requested| requested.batch.puts()).sum()
}

fn indeterminate(cx: &Context, write: &PendingWrite) -> Refusal {
    let missing = count_puts(&write.rest);
    let message = match cx.fitness.write_obstacle() {
        Some(reason) => format!("not confirmed (indeterminate): the database cannot be written: {reason}"),
        None if missing > 0 => format!(
            "only {} of {} values were written, and a majority has not confirmed all of them (indeterminate)",
            write.puts - missing,
            write.puts
        ),
        None if !write.scope.sites.is_empty() => {
            let sites: Vec<_> = write.scope.sites.iter().map(|site| site.as_str()).collect();
            format!("stored here but not confirmed by a majority, or by site {} (indeterminate)", sites.join(", "))
        }
        None => "stored here but not confirmed by a majority (indeterminate)".to_owned(),
    };
    let hint = if missing > 0 {
        "check `collective status`, then repeat the command; values that are already stored are skipped"
    } else {
        "the change may still take effect; check `collective status`, then read the value again"
    };
    Refusal::new(ErrorCode::Indeterminate, message, hint)
}

pub(crate) fn record_of_change(change: &NewChange) -> Record {
    Record::Change { id: change.id, bytes: change.bytes.clone() }
}
