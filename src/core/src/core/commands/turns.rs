//! Runs the commands that read before they write, in turns of the write locks (R17).
//!
//! ```text
//!   one owner      Locking ─> [Sharing] ─────────────────────────> Barrier ─> Planning ─> Writing ─> reply
//!   several        Locking ─> Sharing ─> SiteBarrier ─> Locking ─> Barrier ─> Planning ─> Writing ─> Writing ─> reply
//!                  the sites                            the collective                    at the voters, at the sites
//! ```
//! Each command waits as a turn of its own. When a turn of one lock reaches the barrier, the commands that wait for the
//! same lock join it. Planning sends those back that depend on another one (`src/planner/src/planner/independence.rs`).
//!
//! A turn of several owners holds the collective's lock only while it waits for the voters, so a slow site delays no
//! command that does not concern it (R20). `turns/writing.rs` continues from the plans.

mod writing;

use std::collections::BTreeMap;

use collective_api::{Lock, Needs, Refusal};
use collective_db::{ChangeId, LogicalTime, ShardId};
use collective_planner::planner::independence::{TurnCommand, may_share_turn};
use collective_planner::planning::{Owners, PlanResult, Subject, TurnId};
use collective_types::safeguards::{OWNER_LOCKS, SITE_LOCK, WRITE_LOCK};
use collective_types::time::Instant;

use crate::context::Scope;
use crate::core::Core;
use crate::core::commands::pipeline::{Command, barrier_timeout, plan_job, planning_timeout, try_again};
use crate::core::commands::turns::writing::{FollowUp, PendingReply};
use crate::data::read_barrier::Round;
use crate::data::writes::STALL_TIMEOUT;
use crate::event::{Effect, RequestId};
use crate::leases::write_lock::{Demand, HeldLocks, LockName, Locks};
use crate::view::CoreView;

/// The maximum number of commands in one turn.
const COMMANDS_MAX: usize = 256;
/// The maximum number of compare-and-sets in a turn that is planned in the event loop.
const QUICK_COMMANDS_MAX: usize = 64;

/// The turns that are waiting for their locks or holding them.
#[derive(Debug, Default)]
pub(super) struct Turns {
    all: BTreeMap<TurnId, Turn>,
    last: TurnId,
}

#[derive(Debug)]
struct Turn {
    /// The commands, the oldest first. There is at least one.
    entries: Vec<Entry>,
    locks: Locks,
    /// How many of the locks it has taken.
    taken: usize,
    /// Since when it relies on the promises of its sites; none while it waits for them.
    shared_since: Option<Instant>,
    stage: Stage,
    stage_since: Instant,
}

#[derive(Debug)]
struct Entry {
    command: Command,
    /// The owners of the data that the turn is known to affect.
    owners: Owners,
    /// The subject to plan; `None` while a planning job has it, and once it is written.
    subject: Option<Subject>,
    reply: Option<PendingReply>,
}

#[derive(Debug)]
enum Stage {
    /// Waiting for its next lock.
    Locking,
    /// Waiting for the promises of its sites.
    Sharing,
    /// Fetching the changes of its sites, before it takes the collective's lock.
    SiteBarrier(Round),
    /// Waiting for the read barrier, which began at that logical time.
    Barrier(Round, LogicalTime),
    /// Being planned from a snapshot with these changes.
    Planning(Vec<ChangeId>),
    /// Waiting for the confirmation of its write, and maybe for a second one without the collective's lock.
    Writing(Option<FollowUp>),
}

impl Turn {
    fn arrived(&self) -> LogicalTime {
        self.entries[0].command.arrived
    }

    /// Returns when its last requester stops waiting.
    fn until(&self) -> Instant {
        self.entries.iter().map(|entry| entry.command.until).max().expect("a turn has a command")
    }

    fn next_lock(&self) -> Option<&LockName> {
        if matches!(self.stage, Stage::Locking) { self.locks.names.get(self.taken) } else { None }
    }

    fn held_locks(&self) -> Option<HeldLocks> {
        Some(HeldLocks { locks: self.locks.clone(), since: self.shared_since? })
    }

    fn site_scope(&self) -> Scope {
        Scope { sites: self.locks.sites().cloned().collect(), is_local: self.locks.is_at_site }
    }

    /// Returns the quorums with which it passes the read barrier of its present stage.
    fn read_scope(&self) -> Scope {
        // The site barrier has come before the collective's lock.
        if self.locks.include_collective() && matches!(self.stage, Stage::Barrier(..)) {
            Scope::default()
        } else if self.locks.is_at_site {
            self.site_scope()
        } else {
            SITE_LOCK.prefers(self.site_scope(), Scope::default)
        }
    }

    /// Returns when the turn stops waiting for other members, regardless of its requesters' timeouts.
    fn stalls_at(&self) -> Option<Instant> {
        let waits_for_answers = matches!(self.stage, Stage::Sharing | Stage::SiteBarrier(_) | Stage::Barrier(..));
        waits_for_answers.then(|| self.stage_since + STALL_TIMEOUT)
    }

    /// Returns whether it waits for a lock of the collective, holds none, and has time left.
    fn is_only_queued(&self, now: Instant) -> bool {
        matches!(self.next_lock(), Some(LockName::Nodes | LockName::Settings))
            && self.taken == 0
            && self.entries.iter().all(|entry| now < entry.command.until)
    }

    fn may_be_shared(&self) -> bool {
        self.entries.iter().all(|entry| entry.subject.as_ref().is_some_and(may_share_turn))
    }
}

impl Turns {
    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Returns when the next command times out.
    pub(super) fn next_due(&self) -> Option<Instant> {
        let deadlines = self.all.values().flat_map(|turn| turn.entries.iter().map(|entry| entry.command.until));
        deadlines.chain(self.all.values().filter_map(Turn::stalls_at)).min()
    }

    /// Drops a command that has written nothing, and returns whether there was one.
    pub(super) fn abandon(&mut self, id: RequestId) -> bool {
        let is_abandoned = |entry: &mut Entry| entry.command.id == id && !entry.command.is_follow_up;
        let mut unwritten = self.all.values_mut().filter(|turn| !matches!(turn.stage, Stage::Writing(_)));
        let was_found = unwritten.any(|turn| turn.entries.extract_if(.., is_abandoned).count() > 0);
        self.all.retain(|_, turn| !turn.entries.is_empty());
        was_found
    }

    /// Returns for each lock the turn that has it, or else the one that gets it next.
    fn first_in_line(&self) -> BTreeMap<LockName, (TurnId, Demand)> {
        let mut first = BTreeMap::<LockName, (TurnId, Demand)>::new();
        for (id, turn) in &self.all {
            let wanted = turn.taken + usize::from(turn.next_lock().is_some());
            for (position, name) in turn.locks.names[..wanted].iter().enumerate() {
                let has_begun = position < turn.taken;
                let is_ahead = |other: &Demand| !other.has_begun && (has_begun || turn.arrived() < other.since);
                if first.get(name).is_none_or(|(_, other)| is_ahead(other)) {
                    let demand = Demand { since: turn.arrived(), has_begun, is_at_site: turn.locks.is_at_site };
                    first.insert(name.clone(), (*id, demand));
                }
            }
        }
        first
    }

    /// Moves the commands that wait for the same lock into a turn.
    fn gather(&mut self, turn: &mut Turn) {
        if turn.locks.names.len() != 1 || !turn.may_be_shared() {
            return;
        }
        let may_join = |other: &Turn| other.taken == 0 && other.locks == turn.locks && other.may_be_shared();
        let mut waiting: Vec<_> = self.all.iter().filter(|(_, other)| may_join(other)).collect();
        waiting.sort_by_key(|(_, other)| other.arrived());
        let joining: Vec<_> = waiting.into_iter().take(COMMANDS_MAX - turn.entries.len()).map(|(id, _)| *id).collect();
        turn.entries.extend(joining.iter().filter_map(|id| self.all.remove(id)).flat_map(|other| other.entries));
    }
}

impl Core {
    /// Queues a command for the locks of these owners, or for the collective's if there are none.
    pub(super) fn queue_for_locks(&mut self, command: Command, subject: Subject, owners: Owners) {
        self.queue(Entry { command, owners, subject: Some(subject), reply: None });
    }

    fn queue(&mut self, entry: Entry) {
        debug_assert!(entry.subject.is_some(), "a waiting command can be planned");
        let turn = Turn {
            locks: self.view().locks_for(&entry),
            entries: vec![entry],
            taken: 0,
            shared_since: None,
            stage: Stage::Locking,
            stage_since: self.cx.now.boot,
        };
        let turns = &mut self.pipeline.turns;
        turns.last.0 += 1;
        turns.all.insert(turns.last, turn);
    }

    /// Advances the locks and all turns as far as they can go now.
    pub(super) fn update_turns(&mut self) {
        self.update_locks();
        if !self.pipeline.turns.is_empty() {
            // While this member can serve writes, only its lock changes anything for a queued turn.
            let is_serving = !self.cx.is_autonomous && self.view().check_needs(Needs::Seat, false).is_ok();
            let may_advance = |turn: &Turn| !is_serving || !turn.is_only_queued(self.cx.now.boot);
            let turns = self.pipeline.turns.all.iter().filter(|(_, turn)| may_advance(turn));
            for id in turns.map(|(id, _)| *id).collect::<Vec<_>>() {
                self.advance_turn(id);
            }
            // Turns have ended, or want their next lock now.
            while let Some(id) = self.update_locks() {
                self.take_lock(id);
            }
        }
        let asking = self.pipeline.turns.all.values().filter(|turn| turn.shared_since.is_some());
        self.data.barrier.sites = asking.flat_map(|turn| turn.locks.shared_sites()).cloned().collect();
    }

    /// Updates the locks from the demand of the turns. Returns a turn that may take its next lock.
    fn update_locks(&mut self) -> Option<TurnId> {
        let first = self.pipeline.turns.first_in_line();
        let demands = first.iter().map(|(name, (_, demand))| (name.clone(), *demand)).collect();
        self.leases.update_locks(&mut self.cx, &demands);
        let may_take = |name, demand: &Demand| self.leases.may_use_lock(&self.cx, name, demand.is_at_site);
        first.iter().find(|(name, (_, demand))| !demand.has_begun && may_take(name, demand)).map(|(_, (id, _))| *id)
    }

    fn take_lock(&mut self, id: TurnId) {
        let Some(mut turn) = self.pipeline.turns.all.remove(&id) else { return };
        turn.taken += 1;
        match turn.locks.names.get(turn.taken) {
            Some(LockName::Site(_)) => self.enter(id, turn, Stage::Locking),
            _ if turn.shared_since.is_none() => self.enter(id, turn, Stage::Sharing),
            _ => self.begin_barrier(id, turn),
        }
        self.advance_turn(id);
    }

    fn enter(&mut self, id: TurnId, turn: Turn, stage: Stage) {
        debug_assert!(!turn.entries.is_empty(), "a turn ends with its last command");
        self.pipeline.turns.all.insert(id, Turn { stage, stage_since: self.cx.now.boot, ..turn });
    }

    fn begin_barrier(&mut self, id: TurnId, turn: Turn) {
        debug_assert_eq!(turn.taken, turn.locks.names.len(), "the barrier must follow the last lock");
        let stage = Stage::Barrier(self.data.barrier.begin(), self.cx.clock.tick(self.cx.now.boot));
        self.enter(id, turn, stage);
    }

    /// Advances a turn until it has to wait.
    fn advance_turn(&mut self, id: TurnId) {
        while self.drop_failed(id)
            && let Some(turn) = self.pipeline.turns.all.get(&id)
        {
            if self.view().has_lost_locks(turn) {
                return self.on_locks_lost(id);
            }
            if !self.view().is_stage_complete(turn) {
                return;
            }
            let Some(mut turn) = self.pipeline.turns.all.remove(&id) else { return };
            match turn.stage {
                Stage::Sharing if turn.taken < turn.locks.names.len() => {
                    turn.shared_since = Some(self.cx.now.boot);
                    let stage = Stage::SiteBarrier(self.data.barrier.begin());
                    self.enter(id, turn, stage);
                }
                Stage::Sharing | Stage::Locking => {
                    turn.shared_since = Some(self.cx.now.boot);
                    self.pipeline.turns.gather(&mut turn);
                    self.begin_barrier(id, turn);
                }
                Stage::SiteBarrier(_) => self.enter(id, turn, Stage::Locking),
                Stage::Barrier(_, began) => self.plan_turn(id, turn, began),
                Stage::Planning(_) | Stage::Writing(_) => unreachable!("only an event ends these stages"),
            }
        }
    }

    /// Refuses the commands of a turn that cannot continue. Returns whether any are left.
    fn drop_failed(&mut self, id: TurnId) -> bool {
        let Some(turn) = self.pipeline.turns.all.get(&id) else { return false };
        if matches!(turn.stage, Stage::Writing(_)) {
            self.answer_timed_out(id);
            return true;
        }
        let mut failed = Vec::new();
        let obstacle = self.view().obstacle(turn);
        for Entry { command, .. } in &turn.entries {
            let own = self.view().check_servable(command, || self.view().timeout_of(turn)).err();
            failed.extend(own.or_else(|| obstacle.clone()).map(|refusal| (command.id, refusal)));
        }
        let Some(turn) = self.pipeline.turns.all.get_mut(&id) else { return false };
        for (request, refusal) in failed {
            turn.entries.retain(|entry| entry.command.id != request);
            self.cx.reply(request, refusal);
        }
        if turn.entries.is_empty() {
            self.pipeline.turns.all.remove(&id);
            return false;
        }
        true
    }

    fn on_locks_lost(&mut self, id: TurnId) {
        match self.pipeline.turns.all.get(&id).map(|turn| &turn.stage) {
            Some(Stage::Writing(_)) => self.data.writes.abort_turn(&self.cx, id),
            Some(Stage::Planning(_)) => self.refuse_turn(id, &try_again("this member lost the write lock")),
            // Nothing was read yet, so the commands keep their places in the queue.
            _ => {
                for entry in self.pipeline.turns.all.remove(&id).into_iter().flat_map(|turn| turn.entries) {
                    self.queue(entry);
                }
            }
        }
    }

    fn refuse_turn(&mut self, id: TurnId, refusal: &Refusal) {
        for entry in self.pipeline.turns.all.remove(&id).into_iter().flat_map(|turn| turn.entries) {
            self.cx.reply(entry.command.id, refusal.clone());
        }
    }

    /// Ends the commands that are being planned without a new site.
    pub(crate) fn on_new_site(&mut self) {
        let outdated = self.pipeline.turns.all.iter().filter(|(_, turn)| matches!(turn.stage, Stage::Planning(_)));
        for id in outdated.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.refuse_turn(id, &try_again("a site was added at the same time"));
        }
    }

    /// Hands the commands of a turn and a snapshot to the daemon.
    fn plan_turn(&mut self, id: TurnId, mut turn: Turn, barrier_began: LogicalTime) {
        let mut commands = Vec::new();
        for Entry { command, subject, .. } in &mut turn.entries {
            let requester = self.cx.requesters.get(&command.id).cloned();
            let subject = subject.take().expect("a command keeps its subject until it is planned");
            commands.push(TurnCommand { id: command.id, subject, requester, entropy: *command.entropy });
        }
        let sites = turn.locks.sites().cloned().collect();
        let locked = WRITE_LOCK.prefers(Some(Owners { sites, collective: turn.locks.include_collective() }), || None);
        // R18: a plain write that the commands have not read must win.
        let time = barrier_began.minus(self.cx.backdating());
        let first = &commands[0];
        let (request, is_bulk) = (first.id, first.subject.is_bulk());
        let is_quick = commands.len() <= QUICK_COMMANDS_MAX && self.view().are_plain_compare_and_sets(&commands);
        let planner = self.view().planner(request, time, first.entropy, locked);
        let job = plan_job(planner, true, is_bulk, move |planner| PlanResult::Turn(id, planner.run_turn(commands)));
        self.cx.out.push(Effect::Plan { id: request, job: job.quick_if(is_quick) });
        self.enter(id, turn, Stage::Planning(self.view().durable_tips()));
    }
}

impl CoreView<'_> {
    /// Returns the last changes that are stored here.
    fn durable_tips(&self) -> Vec<ChangeId> {
        ShardId::all().flat_map(|shard| self.data.documents.durable_tips(shard)).collect()
    }

    /// Returns the locks that a command needs at this moment.
    fn locks_for(&self, entry: &Entry) -> Locks {
        WRITE_LOCK.prefers(self.locks_of_owners(entry), || Locks { names: Vec::new(), is_at_site: false })
    }

    fn locks_of_owners(&self, entry: &Entry) -> Locks {
        let Self { cx, leases, peers, .. } = self;
        let own_site = cx.site().map(|site| LockName::Site(site.name.clone()));
        // A partitioned site has no other lock. The plan refuses what that does not cover.
        if cx.is_autonomous {
            return Locks { names: own_site.into_iter().collect(), is_at_site: true };
        }
        let sites = entry.owners.sites.iter().filter(|name| cx.roster.sites().get(name).is_some());
        let mut locks = Locks { names: sites.cloned().map(LockName::Site).collect(), is_at_site: false };
        let is_only_of_sites = !entry.owners.collective
            && !locks.names.is_empty()
            && locks.are_sites_active(&cx.roster)
            // A refused member may still be linked to others, and changes the nodes of sites under the collective's
            // locks.
            && cx.incompatible.is_empty();
        if OWNER_LOCKS.forbids(is_only_of_sites) {
            locks.is_at_site = locks.names == own_site.as_slice() && leases.can_lock_at_site(cx, peers);
        } else {
            locks.names.push(LockName::of_collective(entry.command.lock.unwrap_or(Lock::Nodes)));
        }
        locks
    }

    /// Returns whether a turn has lost a lock, or its locks are no longer the right ones.
    fn has_lost_locks(&self, turn: &Turn) -> bool {
        let Self { cx, leases, peers, .. } = self;
        let has_other_needs = matches!(turn.stage, Stage::Locking | Stage::Sharing)
            && (turn.locks.sites().next().is_some() || cx.is_autonomous)
            && self.locks_for(&turn.entries[0]) != turn.locks;
        has_other_needs
            || turn.locks.names[..turn.taken].iter().any(|name| !leases.is_granted(name))
            || (turn.locks.is_at_site && !leases.can_lock_at_site(cx, peers))
            || turn.held_locks().is_some_and(|held| !leases.covers_sites(cx, &held))
    }

    fn is_stage_complete(&self, turn: &Turn) -> bool {
        match &turn.stage {
            Stage::Locking => turn.next_lock().is_none(),
            Stage::Sharing => self.leases.shares_locks(self.cx, &turn.locks, self.cx.now.boot),
            Stage::SiteBarrier(round) | Stage::Barrier(round, _) => {
                matches!(self.has_passed(*round, &turn.read_scope()), Ok(true))
            }
            Stage::Planning(_) | Stage::Writing(_) => false,
        }
    }

    /// Returns why no command of a turn that has written nothing can continue.
    fn obstacle(&self, turn: &Turn) -> Option<Refusal> {
        let Self { cx, leases, peers, .. } = self;
        let mut sites = turn.locks.shared_sites().filter_map(|name| cx.roster.sites().get(name));
        // Without quorum, this member may be the one that is partitioned.
        if let Some(site) = sites.find_map(|site| leases.unreachable(cx, peers, site))
            && leases.is_quorate(cx, cx.now.boot)
        {
            return Some(site.refusal(None));
        }
        if turn.stalls_at().is_some_and(|at| at <= cx.now.boot) {
            return Some(self.timeout_of(turn));
        }
        match &turn.stage {
            Stage::SiteBarrier(round) | Stage::Barrier(round, _) => self.has_passed(*round, &turn.read_scope()).err(),
            _ => None,
        }
    }

    fn timeout_of(&self, turn: &Turn) -> Refusal {
        match &turn.stage {
            Stage::Locking => {
                let holder = turn.next_lock().and_then(|name| self.leases.first_waiter(name)).unwrap_or(self.cx.me);
                let holder = self.cx.name_of(holder);
                try_again(&format!("timed out waiting for the write lock, queued behind commands on {holder}"))
            }
            Stage::Sharing => try_again("timed out waiting for the write lock of a site"),
            Stage::SiteBarrier(_) => try_again("timed out waiting for the latest changes from a site"),
            Stage::Barrier(..) | Stage::Writing(_) => barrier_timeout(),
            Stage::Planning(_) => planning_timeout(),
        }
    }
}
