//! The write path: applies a write, replicates it, and acknowledges it once a majority of the voters has stored it.
//!
//! ```text
//!   request ─> Documents::cut ─> write_batch ─┬─> Save ─> visible here ──────────────────┬─ durable here and on
//!      ^                             ^        └─> sent ─> peers: check, Save, Durable ───┘  a majority ─> "ok"
//!      │                             └── the next chunk, while few are in flight         │
//!      └── replanned if a voter reports a concurrent write (concurrent_writes.rs) ───────┘
//! ```
//! The writes of one event batch share a `Save`, and peers report them together (`core/batch.rs`). All disks sync in
//! parallel. So other members may show a value before its author does, and keep it if the author crashes before its own
//! disk has it.
//!
//! A large write is split into chunks, so that other work, above all lease messages, never waits for more than one
//! chunk.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use collective_api::{ErrorCode, Refusal, Response, Wait};
use collective_db::{Actor, Batch, ChangeId, DocumentError, Documents, Generation, NewChange, Put, Replaces, ShardId};
use collective_protocols::message::Message;
use collective_protocols::record::Record;
use collective_protocols::sync::SyncMessage;
use collective_types::identity::MemberId;
use collective_types::manager_record::FencingToken;
use collective_types::name::NodeName;
use collective_types::quorum::majority;
use collective_types::safeguards::{ACK_BY_MAJORITY, EVERY_VOTER_COUNTS, NEWS_COUNTS, UNCHANGED_IS_AWAITED};
use collective_types::time::Instant;

use crate::context::Context;
use crate::data::Data;
use crate::data::group_lists::ListsBefore;
use crate::data::manager_records::record_ahead;
use crate::data::tracked_writes::TrackedWrite;
use crate::election;
use crate::event::RequestId;
use crate::leases::Leases;

/// The approximate number of values that a write sets in one turn.
pub(crate) const TURN_PUTS: usize = 1_000;
/// The maximum size of one turn. A thousand large values would delay leases and overflow the queues of the links.
const TURN_BYTES: usize = 512 << 10;
/// The number of values that are cut into changes at a time. Sorting half a million at once would delay leases for too
/// long.
const CUT_PUTS: usize = 20_000;
/// The maximum number of unconfirmed turns of one write, so that it never outruns the disks and the links.
pub(crate) const TURNS_AHEAD: usize = 4;
/// For how many leases a large write waits for quorum to return.
const PAUSED_FOR: u32 = 3;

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

    /// Returns whether a request waits for one of them.
    pub(crate) fn are_for(&self, request: RequestId) -> bool {
        self.waiting.values().any(|write| write.then.request() == Some(request))
    }

    /// Returns when the next write continues or times out.
    pub(crate) fn next_due(&self, now: Instant) -> Option<Instant> {
        let due = |write: &PendingWrite| {
            // The next turn is due at once unless the write waits for copies. Those wake the core when they arrive.
            let may_go_on = !write.is_written() && write.ahead.len() < TURNS_AHEAD && write.paused_until.is_none();
            if may_go_on { now } else { write.ends_at().min(write.ask_at) }
        };
        self.waiting.values().map(|write| due(write)).min()
    }

    /// Returns whether a request waits that changed a document, or found it as it should be.
    pub(super) fn are_requested_in(&self, shard: ShardId) -> bool {
        self.waiting.values().any(|write| write.asked.is_some() && write.concerns(shard))
    }

    /// Notes for every write of a document that others may have written the same without knowing it.
    pub(super) fn note_others(&mut self, shard: ShardId) {
        let writes = self.waiting.values_mut().filter(|write| write.concerns(shard));
        writes.for_each(|write| write.is_beside_others = true);
    }

    /// Returns the numbers of the writes that are not completely written yet.
    fn unfinished(&self) -> Vec<u64> {
        self.waiting.iter().filter(|(_, write)| !write.is_written()).map(|(key, _)| *key).collect()
    }
}

/// The last change of each author in each document.
type Latest = BTreeMap<(ShardId, Generation, Actor), u64>;

/// A write that is not answered yet.
#[derive(Debug)]
pub(crate) struct PendingWrite {
    /// The batches to write next.
    rest: VecDeque<Batch>,
    /// The values after those, not cut into batches yet.
    later: std::vec::IntoIter<Put>,
    /// The total number of values.
    puts: usize,
    /// Whether it takes more than one turn.
    is_large: bool,
    /// The last change of each author in each document, which a majority must hold (I3).
    awaits: Latest,
    /// Those that a majority holds.
    held: Latest,
    /// The last change of each turn that is not known to be held yet.
    ahead: VecDeque<ChangeId>,
    /// The request, to look at it again if others knew more.
    asked: Option<TrackedWrite>,
    /// Whether others may have written the same without knowing it.
    is_beside_others: bool,
    lists: ListsBefore,
    /// Whether the request was planned from lists that were not merged yet.
    has_unmerged_lists: bool,
    /// What must be found out about values that seem to be set already.
    unchanged: Option<Unchanged>,
    wait: Wait,
    until: Instant,
    /// When it ends unless quorum returns; none with quorum.
    paused_until: Option<Instant>,
    /// When to ask again which members hold the changes: an answer that came before they did says nothing of them.
    ask_at: Instant,
    then: OnConfirmed,
}

/// Values that a request found as they should be. Others may have changed them, so that this member does not know it yet.
#[derive(Debug)]
struct Unchanged {
    /// The documents that have them.
    shards: BTreeSet<ShardId>,
    /// Only comparisons after this one tell what was there when the request came.
    after: u64,
    /// How many changes had arrived then.
    arrived: u64,
}

/// A write that is about to begin.
#[derive(Debug)]
pub(crate) struct NewWrite {
    pub(crate) puts: Vec<Put>,
    /// The documents in which some of the requested values seem to be set already. `wait` applies to those values too.
    pub(crate) unchanged: BTreeSet<ShardId>,
    /// The request, to look at it again if others knew more.
    pub(crate) asked: Option<TrackedWrite>,
    pub(crate) wait: Wait,
    pub(crate) within: Duration,
    pub(crate) then: OnConfirmed,
}

/// How a write ended.
#[derive(Debug)]
pub(crate) enum Ended {
    /// As many members hold it as it requires.
    Confirmed,
    /// They do, but others wrote something that this member did not know. The request must be looked at again.
    Outdated(Outdated),
    /// Nobody knows.
    Unconfirmed(Refusal),
}

/// A request that must be looked at again.
#[derive(Debug)]
pub(crate) struct Outdated {
    pub(crate) asked: TrackedWrite,
    pub(crate) wait: Wait,
    /// The time that is left for it.
    pub(crate) within: Duration,
}

impl PendingWrite {
    /// Returns whether it waits, or waited, until members hold changes of a document.
    fn concerns(&self, shard: ShardId) -> bool {
        let first = (shard, Generation::default(), Actor([0; 16]));
        let is_in = |latest: &Latest| latest.range(first..).next().is_some_and(|((of, ..), _)| *of == shard);
        is_in(&self.awaits) || is_in(&self.held)
    }

    /// Returns whether the request must be looked at again. Once is enough: by then all is known that was acknowledged before
    /// the request came.
    fn is_outdated(&self) -> bool {
        let is_due = |asked: &TrackedWrite| self.has_unmerged_lists || (self.is_beside_others && !asked.is_again);
        self.wait != Wait::Local && self.asked.as_ref().is_some_and(is_due)
    }

    /// Returns when it ends unless it is confirmed.
    fn ends_at(&self) -> Instant {
        self.paused_until.map_or(self.until, |paused_until| paused_until.min(self.until))
    }

    /// Returns the number of values that are not written yet.
    fn missing(&self) -> usize {
        self.rest.iter().map(Batch::puts).sum::<usize>() + self.later.len()
    }

    fn is_written(&self) -> bool {
        self.rest.is_empty() && self.later.len() == 0
    }

    fn awaits(&self) -> impl Iterator<Item = ChangeId> {
        self.awaits.iter().map(|((shard, generation, actor), seq)| ChangeId {
            shard: *shard,
            generation: *generation,
            actor: *actor,
            seq: *seq,
        })
    }

    /// Notes that a majority holds the first of the changes that it waits for.
    fn note_held(&mut self, count: usize) {
        self.held.extend((0..count).map_while(|_| self.awaits.pop_first()));
    }

    /// Waits anew for all its changes.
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
}

/// The action that follows a confirmed write.
#[derive(Debug)]
pub(crate) enum OnConfirmed {
    /// Reply to an administrator.
    Reply(RequestId, Box<Response>),
    /// Start to act for these nodes: the write was their manager record.
    Act(Vec<(NodeName, FencingToken)>),
    /// Tell of the new states of machines that were written, which wait under this number (`ownership/states.rs`).
    Announce(u64),
    /// Continue the requests that wait for a key to seal secrets with.
    Seal,
    /// Go on with this member's turn to rename or remove (`src/core/src/core/commands/name_lock.rs`).
    Flag,
    /// Do nothing: members act on the value when they read it.
    Nothing,
}

impl OnConfirmed {
    /// Returns the request that is answered after the write.
    const fn request(&self) -> Option<RequestId> {
        if let Self::Reply(id, _) = self { Some(*id) } else { None }
    }
}

impl Data {
    /// Writes `puts`, and performs `then` once as many members hold them as `wait` requires.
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
        self.begin_write(cx, NewWrite { puts, unchanged: BTreeSet::new(), asked: None, wait, within, then })
    }

    /// Writes values that no request waits for. Members act on them when they read them. Missing ones are written
    /// again.
    pub(crate) fn write_in_background(&mut self, cx: &mut Context, puts: Vec<Put>) {
        let within = cx.roster.timing.lease();
        drop(self.write(cx, puts, Wait::Majority, within, OnConfirmed::Nothing));
    }

    /// Begins a write, and performs what follows once as many members hold it as it requires.
    ///
    /// A refusal when the puts cannot be written at all. Nothing is stored in this case.
    pub(crate) fn begin_write(&mut self, cx: &mut Context, new: NewWrite) -> Result<(), Box<(Refusal, OnConfirmed)>> {
        let NewWrite { puts, unchanged, asked, wait, within, then } = new;
        if let Some(reason) = &cx.out.disk_trouble {
            let refusal = Refusal::new(
                ErrorCode::Failure,
                format!("the store takes no writes: {reason}"),
                "make room on the disk that holds the state directory, then try again",
            );
            return Err(Box::new((refusal, then)));
        }
        if let Err(error) = self.documents.check(&puts) {
            return Err(Box::new((refuse_write(&error), then)));
        }
        if asked.is_some()
            && let Err(refusal) = self.check_not_shared(cx, &puts)
        {
            return Err(Box::new((refusal, then)));
        }
        self.remember_edits(cx, &puts);
        let lists = self.lists_before(&puts);
        let is_compared = asked.as_ref().is_none_or(|asked| asked.is_again) || wait == Wait::Local;
        let compared =
            Unchanged { shards: unchanged.clone(), after: self.comparisons.round, arrived: self.arrivals.count() };
        // What is visible of a list may change once it is merged.
        let has_unmerged_lists = asked.as_ref().is_some_and(|asked| self.lists.concern(asked));
        let count = puts.len();
        let mut later = puts.into_iter();
        let rest = match self.documents.cut(later.by_ref().take(CUT_PUTS).collect()) {
            Ok(batches) => batches,
            Err(error) => return Err(Box::new((refuse_write(&error), then))),
        };
        let mut write = PendingWrite {
            puts: count,
            is_large: count > TURN_PUTS || rest.iter().map(Batch::bytes).sum::<usize>() > TURN_BYTES,
            rest,
            later,
            awaits: Latest::new(),
            held: Latest::new(),
            ahead: VecDeque::new(),
            asked,
            is_beside_others: false,
            lists,
            has_unmerged_lists,
            unchanged: Some(compared).filter(|unchanged| !is_compared && !unchanged.shards.is_empty()),
            wait,
            until: cx.now.boot + within,
            paused_until: None,
            ask_at: cx.now.boot + cx.roster.timing.lease(),
            then,
        };
        // I3: the unchanged values may exist on this member alone. A change of the same document carries them along.
        let changed: BTreeSet<_> = write.rest.iter().map(Batch::shard).collect();
        let unchanged = unchanged.difference(&changed);
        let latest: Vec<_> = unchanged.flat_map(|shard| self.documents.tips(*shard)).collect();
        let latest = UNCHANGED_IS_AWAITED.prefers(latest, Vec::new);
        if let Err(error) = self.take_turn(cx, &mut write) {
            return Err(Box::new((refuse_write(&error), write.then)));
        }
        write.await_also(&latest);
        self.ask_voters(cx, &latest);
        self.writes.last += 1;
        self.writes.waiting.insert(self.writes.last, Box::new(write));
        Ok(())
    }

    /// Writes the next turn of a write.
    fn take_turn(&mut self, cx: &mut Context, write: &mut PendingWrite) -> Result<(), DocumentError> {
        if write.rest.is_empty() {
            write.rest = self.documents.cut(write.later.by_ref().take(CUT_PUTS).collect())?;
        }
        let mut puts = 0;
        let mut bytes = 0;
        let (mut changes, mut awaits, mut latest) = (Vec::new(), Vec::new(), Vec::new());
        while let Some(batch) = write.rest.front_mut()
            && (puts == 0 || (puts + batch.puts() <= TURN_PUTS && bytes + batch.bytes() <= TURN_BYTES))
        {
            puts += batch.puts();
            bytes += batch.bytes();
            keep_newest_records(&self.documents, batch);
            if write.asked.as_ref().is_some_and(|asked| asked.is_again) {
                // Nobody knows whether the other write came before this one or at the same moment, so people shall see both.
                batch.replace(Replaces::OwnIfHidden);
            }
            let edited = (!write.lists.is_empty()).then(|| self.edit_lists(&write.lists, batch)).transpose()?;
            write.is_beside_others |= edited.as_ref().is_some_and(|(_, has_news)| *has_news);
            let batches: Vec<_> =
                edited.as_ref().map_or_else(|| vec![&*batch], |(batches, _)| batches.iter().collect());
            let requester = write.then.request().and_then(|id| cx.requesters.get(&id));
            for batch in batches {
                let written = self.documents.write_batch(batch, self.actor, cx.now.wall, requester)?;
                if written.changes.is_empty() {
                    latest.extend_from_slice(&written.awaits);
                }
                changes.extend(written.changes);
                awaits.extend(written.awaits);
            }
            write.rest.pop_front();
        }
        write.await_also(&awaits);
        self.ask_voters(cx, &latest);
        if !changes.is_empty() {
            Self::save_and_send(cx, changes);
        }
        Ok(())
    }

    /// Asks the voters which of these changes they hold. Others may have made the changes, and voters report unasked
    /// only to the author.
    fn ask_voters(&self, cx: &mut Context, latest: &[ChangeId]) {
        for voter in cx.roster.voters().clone() {
            for question in SyncMessage::ask(self.not_known_to_hold(cx, voter, latest)) {
                cx.send(voter, Message::Sync(question));
            }
        }
    }

    /// Asks a restarted member which of the changes that writes wait for it holds.
    pub(crate) fn ask_for_waiting(&mut self, cx: &mut Context, member: MemberId) {
        let awaited: Vec<_> = self.writes.waiting.values().flat_map(|write| write.awaits()).collect();
        for question in SyncMessage::ask(awaited) {
            cx.send(member, Message::Sync(question));
        }
    }

    /// Asks the voters again about writes that take long.
    pub(crate) fn ask_again(&mut self, cx: &mut Context) {
        let (now, pause) = (cx.now.boot, cx.roster.timing.lease());
        let mut awaited = Vec::new();
        for write in self.writes.waiting.values_mut().filter(|write| write.ask_at <= now) {
            write.ask_at = now + pause;
            awaited.extend(write.awaits());
        }
        self.ask_voters(cx, &awaited);
    }

    /// Continues the writes that are made in turns, by one turn each.
    pub(crate) fn continue_writes(&mut self, cx: &mut Context, leases: &Leases) {
        let unfinished = self.writes.unfinished();
        // I5: quorum is checked at this moment. Without it, the rest is not written.
        if unfinished.is_empty() || !leases.is_quorate(cx, cx.now.boot) {
            return;
        }
        for key in unfinished {
            let Some(mut write) = self.writes.waiting.remove(&key) else { continue };
            while write.ahead.front().is_some_and(|id| self.is_held(cx, id, write.wait)) {
                write.ahead.pop_front();
            }
            if write.ahead.len() < TURNS_AHEAD
                && let Err(error) = self.take_turn(cx, &mut write)
            {
                cx.trouble.insert(cx.me, error.to_string());
                write.until = cx.now.boot;
            }
            self.writes.waiting.insert(key, write);
        }
    }

    /// Returns whether as many members hold a change as the write requires.
    fn is_held(&self, cx: &Context, id: &ChangeId, wait: Wait) -> bool {
        let is_here = self.documents.is_durable(id);
        let has_it = |member: &MemberId| {
            // R14: what a voter knows besides must be known here before it counts.
            let knows_no_more = || NEWS_COUNTS.requires(!self.lacks_named(*member, id.shard));
            if *member == cx.me { is_here } else { self.acks.is_durable_on(*member, id) && knows_no_more() }
        };
        let is_linked = |voter: &MemberId| *voter == cx.me || cx.links.contains_key(voter);
        let counts = |voter: &&MemberId| EVERY_VOTER_COUNTS.prefers(true, || is_linked(voter));
        let majority = || {
            let voters = cx.roster.voters().iter().filter(counts);
            voters.clone().filter(|voter| self.vouches(cx, **voter) && has_it(voter)).count()
                >= majority(voters.count())
        };
        match wait {
            Wait::Local => is_here,
            // Whoever reads here after the reply must find the value, so this member's own disk counts in any case.
            Wait::Majority => ACK_BY_MAJORITY.prefers(is_here && majority(), || is_here),
            Wait::All => majority() && cx.links.keys().chain([&cx.me]).all(has_it),
        }
    }

    /// Notes which awaited changes as many members hold as the writes require. Each change is looked at once it is the first
    /// that is missing, so a message costs little however much is awaited.
    fn note_held(&mut self, cx: &Context) {
        let count = |write: &PendingWrite| write.awaits().take_while(|id| self.is_held(cx, id, write.wait)).count();
        let counts: Vec<_> = self.writes.waiting.values().map(|write| count(write)).collect();
        self.writes.waiting.values_mut().zip(counts).for_each(|(write, count)| write.note_held(count));
    }

    /// Removes and returns the writes that ended, each with the action that follows.
    pub(crate) fn take_ended(&mut self, cx: &mut Context, leases: &Leases) -> Vec<(OnConfirmed, Ended)> {
        // I5: without quorum, this member's roster may be outdated, and a majority of its voters may no longer be one.
        let may_confirm = leases.is_quorate(cx, cx.now.boot);
        let after = self.writes.waiting.values().filter_map(|write| Some(write.unchanged.as_ref()?.after)).max();
        after.into_iter().for_each(|after| self.catch_up(cx, after));
        self.note_held(cx);
        let is_confirmed = |write: &PendingWrite| {
            let is_known = |unchanged: &Unchanged| self.has_caught_up(cx, unchanged.after);
            may_confirm
                && write.is_written()
                && write.awaits.is_empty()
                && write.unchanged.as_ref().is_none_or(is_known)
                && !(write.is_outdated() && write.asked.as_ref().is_some_and(|asked| self.lists.concern(asked)))
        };
        let ended: Vec<_> = self
            .writes
            .waiting
            .iter()
            .map(|(key, write)| (*key, is_confirmed(write), write.ends_at()))
            .filter(|(_, confirmed, until)| *confirmed || cx.now.boot >= *until)
            .collect();
        if ended.is_empty() {
            return Vec::new();
        }
        let mut then = Vec::new();
        for (key, confirmed, _) in ended {
            let Some(mut write) = self.writes.waiting.remove(&key) else { continue };
            let has_news = |unchanged: Unchanged| self.arrivals.are_in(&unchanged.shards, unchanged.arrived);
            write.is_beside_others |= write.unchanged.take().is_some_and(has_news);
            let is_outdated = write.is_outdated();
            let ended = match write.asked.take_if(|_| is_outdated) {
                _ if !confirmed => Ended::Unconfirmed(self.indeterminate(cx, &write)),
                Some(asked) => {
                    Ended::Outdated(Outdated { asked, wait: write.wait, within: write.until.since(cx.now.boot) })
                }
                None => Ended::Confirmed,
            };
            then.push((write.then, ended));
        }
        self.forget_named();
        then
    }

    fn indeterminate(&self, cx: &Context, write: &PendingWrite) -> Refusal {
        let missing = write.missing();
        let message = match &cx.out.disk_trouble {
            Some(reason) => format!("not confirmed (indeterminate): the store takes no writes: {reason}"),
            None if missing > 0 => format!(
                "only {} of {} values are written, and not all of them confirmed by a majority (indeterminate)",
                write.puts - missing,
                write.puts
            ),
            None => "stored here but not confirmed by a majority (indeterminate)".to_owned(),
        };
        let hint = if missing > 0 {
            "look with `collective status`, then do the same again: what is there already is left as it is"
        } else {
            "it may still take effect; look with `collective status`, then read the value again"
        };
        Refusal::new(ErrorCode::Indeterminate, message, hint)
    }

    /// Asks anew who holds the changes that writes wait for, after the voters changed. A member may have confirmed a change
    /// before it got others that the voters had, and vote now.
    pub(crate) fn confirm_anew(&mut self, cx: &mut Context) {
        self.writes.waiting.values_mut().for_each(|write| write.await_all());
        let awaited: Vec<_> = self.writes.waiting.values().flat_map(|write| write.awaits()).collect();
        let shards: BTreeSet<_> = awaited.iter().map(|id| id.shard).collect();
        self.acks.forget(&shards);
        self.ask_voters(cx, &awaited);
    }

    /// Ends the pending writes when quorum is lost. Their outcome is unknown. Only a large one that somebody requested waits
    /// a moment: it may be what keeps the members too busy for their leases, and would then never be completed.
    pub(crate) fn expire_writes(&mut self, cx: &Context) {
        for write in self.writes.waiting.values_mut() {
            if write.is_large && write.then.request().is_some() {
                write.paused_until = Some(cx.now.boot + cx.roster.timing.lease() * PAUSED_FOR);
            } else {
                write.until = cx.now.boot;
            }
        }
    }

    /// Lets the writes go on that waited for quorum to return.
    pub(crate) fn resume_writes(&mut self) {
        self.writes.waiting.values_mut().for_each(|write| write.paused_until = None);
    }
}

/// Drops manager records that a later claim has overtaken since they were made, and never clears one: it stays when its
/// node is removed or gets another name. The next claim under that name must find the highest term.
pub(crate) fn keep_newest_records(documents: &Documents, batch: &mut Batch) {
    batch.retain(|put| {
        if &*put.attribute != election::ManagerRecord::ATTRIBUTE {
            return true;
        }
        let record = put.value.as_deref().and_then(|text| text.parse::<election::ManagerRecord>().ok());
        let Some(record) = record else { return false };
        record_ahead(documents, &put.entity).is_none_or(|there| there.token <= record.token)
    });
}

pub(crate) fn refuse_write(error: &DocumentError) -> Refusal {
    Refusal::new(ErrorCode::BadData, error.to_string(), "")
}

pub(crate) fn record_of_change(change: &NewChange) -> Record {
    Record::Change { id: change.id, bytes: change.bytes.clone() }
}
