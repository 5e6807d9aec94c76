//! The read barrier: waits until this member has stored everything that a majority of the voters had at some moment
//! after the barrier began. Any two majorities share a voter, so that includes every write that was acknowledged before
//! (R14).
//!
//! ```text
//!   begin ─> Barrier, to each voter ─> Tips: its last changes ─> those are stored here ─(majority)─> passed
//! ```
//!
//! One round serves all barriers that began in the same event batch. A voter lists only the documents that have changed
//! since its previous answer, so a round usually costs one small message each way. For the nodes of a site, its quorum
//! is asked too (R20).
//!
//! # Invariants
//!
//! - A barrier waits for a round that is sent after it began, never for one that is already in flight.
//! - A round is passed with a voter only when all changes in its answers up to that round are durable here.
//! - Answers are incremental, so they are discarded when the link or the set of voters changes.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use collective_db::{ChangeId, LogicalTime, SHARDS, ShardId};
use collective_protocols::message::Message;
use collective_protocols::sync::{SyncMessage, Tips};
use collective_types::identity::MemberId;
use collective_types::name::SiteName;
use collective_types::safeguards::{BARRIER_FAILS_CLOSED, READ_BARRIER};
use collective_types::time::Instant;

use crate::context::{Context, Scope};
use crate::data::Data;

/// How long the changes that a voter names may be on their way from their author before they are fetched. Each further
/// attempt waits twice as long, up to a lease.
const RETRY_AFTER: Duration = Duration::from_millis(40);

/// The number of one round of requests. Passing a round passes all earlier ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Round(u64);

/// Both sides of the read barrier.
#[derive(Debug)]
pub(crate) struct ReadBarrier {
    /// The last round that was begun, and the last one that was sent.
    begun: Round,
    sent: Round,
    /// Whether the unsent round is needed only by writes that were already sent. Voters may then delay their answers
    /// until they acknowledge those writes.
    follows_writes: bool,
    voters: BTreeMap<MemberId, Progress>,
    /// The sites that commands wait for. This member's own site is always asked.
    pub(crate) sites: BTreeSet<SiteName>,
    /// The round that seats this member in its site (R12).
    pub(crate) site_resync: Round,
    retry: Option<Retry>,
    /// The number of changes that were stored here, plus one; and its value at the last change of each document.
    mark: u64,
    marks: [u64; SHARDS],
    /// Answers that wait for a save, to share a packet with the report about it.
    held_back: Vec<(MemberId, Tips)>,
}

/// The next attempt to pass a round that takes long.
#[derive(Clone, Copy, Debug)]
struct Retry {
    /// The oldest round that is not passed.
    round: Round,
    at: Instant,
    /// The wait before this attempt.
    wait: Duration,
}

/// The progress of the barrier with one voter.
#[derive(Debug, Default)]
struct Progress {
    /// The first and the last round that were sent to the voter.
    first: Round,
    asked: Round,
    answered: Round,
    /// The `mark` and `latest` of its last answer.
    mark: u64,
    latest: LogicalTime,
    /// The changes that it has named and that are not stored here yet, each with the last round that it had answered
    /// before it named the change.
    missing: VecDeque<(Round, ChangeId)>,
}

impl Progress {
    /// Records an answer. Its `tips` must be only those that are not stored here yet.
    fn on_answer(&mut self, answer: &Tips) {
        if Round(answer.round) > self.answered {
            self.missing.extend(answer.tips.iter().map(|id| (self.answered, *id)));
            self.answered = Round(answer.round);
            self.mark = answer.mark;
            self.latest = answer.latest;
        }
    }

    /// Returns the last round whose answer is completely stored here. A voter is not asked for every round, so this
    /// need not be the round before the first incomplete answer.
    fn passed(&self) -> Round {
        self.missing.front().map_or(self.answered, |(answered_before, _)| *answered_before)
    }
}

impl Default for ReadBarrier {
    fn default() -> Self {
        let (begun, sent, voters, sites, site_resync, held_back) = Default::default();
        Self {
            begun,
            sent,
            follows_writes: true,
            voters,
            sites,
            site_resync,
            retry: None,
            mark: 1,
            marks: [1; SHARDS],
            held_back,
        }
    }
}

impl ReadBarrier {
    /// Returns the round that a barrier which begins now must pass. Call [`Self::begin`] before the event batch ends.
    pub(crate) const fn next_round(&self) -> Round {
        Round(self.sent.0 + 1)
    }

    /// Begins a barrier. [`Data::update_barrier`] sends its requests.
    pub(crate) fn begin(&mut self) -> Round {
        self.follows_writes = false;
        self.begin_with_write()
    }

    /// Begins a barrier that need not pass before a write that was just sent is confirmed.
    pub(crate) fn begin_with_write(&mut self) -> Round {
        self.begun = self.next_round();
        self.begun
    }

    /// Returns the logical time of the latest change that any voter had when it answered.
    pub(crate) fn latest(&self) -> LogicalTime {
        self.voters.values().map(|progress| progress.latest).max().unwrap_or_default()
    }

    /// Forgets the answers of a member with a new link. It may have restarted.
    pub(crate) fn forget(&mut self, member: MemberId) {
        self.voters.remove(&member);
        self.held_back.retain(|(to, _)| *to != member);
    }

    /// Forgets all answers, because they may be older than what the new voters were handed (R13).
    pub(super) fn forget_all(&mut self) {
        self.voters.clear();
        self.begin();
    }

    pub(super) fn on_stored(&mut self, shard: ShardId) {
        self.mark += 1;
        self.marks[usize::from(shard.number())] = self.mark;
    }

    /// Sends the answers that waited for a save.
    pub(crate) fn release_answers(&mut self, cx: &mut Context) {
        for (to, tips) in self.held_back.drain(..) {
            cx.send(to, Message::Sync(SyncMessage::Tips(tips)));
        }
    }

    pub(super) fn next_due(&self) -> Option<Instant> {
        self.retry.map(|retry| retry.at)
    }
}

impl Data {
    /// Returns whether a barrier is passed.
    pub(crate) fn has_passed(&self, cx: &Context, round: Round, scope: &Scope) -> bool {
        READ_BARRIER.requires(cx.suffice(scope, |member| self.has_passed_with(cx, round, member)))
            || BARRIER_FAILS_CLOSED.prefers(false, || cx.fitness.refuses_writes())
    }

    /// R12: returns whether this member has all that its site had acknowledged when it regained that quorum.
    pub(crate) fn has_resynced_with_site(&self, cx: &Context) -> bool {
        cx.local_scope().has_sites(&cx.roster, |member| self.has_passed_with(cx, self.barrier.site_resync, member))
    }

    fn has_passed_with(&self, cx: &Context, round: Round, member: MemberId) -> bool {
        if member == cx.me {
            return self.vouches(cx, cx.me);
        }
        self.barrier.voters.get(&member).is_some_and(|progress| progress.passed() >= round)
    }

    /// Returns whether a barrier cannot be passed, because this member cannot store what the voters have.
    pub(crate) fn is_barrier_blocked(&self, cx: &Context, round: Round, scope: &Scope) -> bool {
        let may_pass = |member| {
            let progress = self.barrier.voters.get(&member);
            progress.is_none_or(|progress| progress.missing.is_empty() || progress.passed() >= round)
        };
        cx.fitness.refuses_writes() && !cx.suffice(scope, may_pass)
    }

    /// Notes which rounds are passed with each voter.
    pub(crate) fn note_barrier_progress(&mut self) {
        for progress in self.barrier.voters.values_mut() {
            while progress.missing.front().is_some_and(|(_, id)| self.documents.is_durable(id)) {
                progress.missing.pop_front();
            }
        }
    }

    /// Asks the voters for the rounds that have begun, and tries again if one takes long.
    pub(crate) fn update_barrier(&mut self, cx: &mut Context) {
        let round = self.barrier.begun;
        let now = cx.now.boot;
        debug_assert!(round >= self.barrier.sent, "rounds must never go back");
        self.barrier.sent = round;
        let may_wait = std::mem::replace(&mut self.barrier.follows_writes, true);

        let mut scope = cx.local_scope();
        scope.sites.extend(self.barrier.sites.iter().cloned());
        let is_done = round == Round::default() || self.has_passed(cx, round, &scope);
        let asked = if is_done { BTreeSet::new() } else { scope.members(&cx.roster) };
        // Either the round is passed, or nobody can be asked until a link comes up.
        if !asked.iter().any(|id| cx.links.contains_key(id)) {
            self.barrier.retry = None;
            return;
        }

        // The backoff belongs to the oldest unfinished round, so that new rounds cannot postpone the retry.
        let retry = self.barrier.retry.filter(|retry| !self.has_passed(cx, retry.round, &scope));
        let retry = retry.unwrap_or(Retry { round, at: now + RETRY_AFTER, wait: RETRY_AFTER });
        let is_retry = retry.at <= now;
        let is_overdue = is_retry && retry.wait >= cx.roster.timing.renewal();
        let wait = (retry.wait * 2).min(cx.roster.timing.lease());
        self.barrier.retry = Some(if is_retry { Retry { at: now + wait, wait, ..retry } } else { retry });

        for voter in asked {
            if !cx.links.contains_key(&voter) {
                continue;
            }
            let progress =
                self.barrier.voters.entry(voter).or_insert_with(|| Progress { first: round, ..Progress::default() });
            // A voter that is being refilled does not answer. Others are asked again only once an answer is overdue.
            if progress.asked < round || (is_overdue && progress.answered < round) {
                progress.asked = round;
                cx.send(voter, Message::Sync(SyncMessage::Barrier { round: round.0, since: progress.mark, may_wait }));
            }
            // The changes that the voter has named should have arrived from their authors by now.
            if is_retry && !cx.fitness.refuses_writes() {
                let missing: Vec<_> = progress.missing.iter().map(|(_, id)| *id).collect();
                self.fetch_missing(cx, voter, &missing);
            }
        }
    }

    /// Answers another member's barrier request.
    pub(super) fn on_barrier(&mut self, cx: &mut Context, from: MemberId, round: u64, since: u64, may_wait: bool) {
        // R14: this member may have lost acknowledged writes, so its answer would prove nothing.
        if self.refill.is_some() {
            return;
        }
        let changed = ShardId::all().zip(self.barrier.marks).filter(|(_, mark)| *mark > since);
        let tips = changed.flat_map(|(shard, _)| self.documents.durable_tips(shard)).collect();
        let answer = Tips { round, mark: self.barrier.mark, latest: self.documents.values().latest(), tips };
        self.barrier.held_back.push((from, answer));
        // An answer is held back only if a save is about to complete and release it.
        if !may_wait || cx.out.saves.is_empty() || cx.fitness.refuses_writes() {
            self.barrier.release_answers(cx);
        }
    }

    pub(super) fn on_tips(&mut self, cx: &mut Context, from: MemberId, mut answer: Tips) {
        let Some(progress) = self.barrier.voters.get_mut(&from) else { return };
        // After `forget_all`, an answer to an earlier question may leave out documents that are not stored here.
        if !(progress.first..=progress.asked).contains(&Round(answer.round)) {
            return;
        }

        self.acks.on_durable(from, &answer.tips);
        answer.tips.retain(|id| !self.documents.is_durable(id));
        progress.on_answer(&answer);
        debug_assert!(progress.passed() <= progress.asked, "a round cannot pass before it was requested");

        let mut tips = answer.tips;
        // The changes of other linked members are usually on their way. The link to another site may be slow, though.
        let is_far = |author| cx.roster.sites().of_member(author).is_some_and(|site| !site.members.contains(&cx.me));
        tips.retain(|id| {
            let author = self.author_of(cx, id.actor);
            author.is_none_or(|author| author == from || !cx.links.contains_key(&author) || is_far(author))
        });
        self.fetch_missing(cx, from, &tips);
    }
}

#[cfg(test)]
mod tests {
    use collective_types::identity::Actor;

    use super::*;

    fn answer(round: u64, tips: &[ChangeId]) -> Tips {
        Tips { round, mark: round, latest: LogicalTime::NONE, tips: tips.to_vec() }
    }

    #[test]
    fn a_read_barrier_round_passes_only_after_the_changes_reported_by_the_voter_arrive() {
        let change = ChangeId::new(ShardId::SETTINGS, Actor([1; 16]), 1);
        let mut progress = Progress::default();
        progress.on_answer(&answer(5, &[change]));
        assert_eq!(progress.passed(), Round(0));

        progress.missing.clear();
        progress.on_answer(&answer(9, &[change]));
        assert_eq!(progress.passed(), Round(5));
        progress.missing.clear();
        assert_eq!(progress.passed(), Round(9));
    }
}
