//! Takes commands through the write lock, the read barrier, planning and writing.
//!
//! ```text
//!   reads, then writes    Queued ─> Barrier ─> Planning ─> Writing ─> reply      holds the lock after Queued
//!   only reads                      Barrier ─> Planning ─> execute
//!   plain write                     Barrier ─────────────> Writing ─> reply      planned in the event loop
//!   the same, if quiet                                     Writing ─> Checking ─> reply
//! ```
//! So each command sees all that was acknowledged before it arrived (R14), and those that read before they write run one
//! at a time in the whole collective (R17). If the plan concerns the nodes of a site, the command goes through `Sharing`
//! that site's lock, and through the barrier and planning again. A partitioned site uses its own lock instead (R20).

use std::collections::{BTreeMap, BTreeSet};

use collective_api::{
    Done, ErrorCode, Lock, Needs, ReadBarrier, Refusal, Request, Response, ServedBy, StateChange, Wait,
};
use collective_db::{ChangeId, LogicalTime, ShardId, WriteOptions};
use collective_types::name::{NodeName, SiteName};
use collective_types::safeguards::{PLAN_OUTSIDE_LOOP, SITE_LOCK, WRITE_LOCK};
use collective_types::time::Instant;

use super::Deferred;
use crate::context::{Context, Scope};
use crate::core::Core;
use crate::data::read_barrier::Round;
use crate::data::writes::{NewWrite, OnConfirmed, check_own_store, refuse_write};
use crate::event::{Effect, RequestId};
use crate::leases::write_lock::{Demand, HeldLocks};
use crate::planning::{Plan, PlanJob, PreparedWrite, Subject};
use crate::queries::plain_writes::PlainWrite;
use crate::view::CoreView;

/// The commands in progress.
#[derive(Debug, Default)]
pub(crate) struct Pipeline(BTreeMap<RequestId, Command>);

#[derive(Debug)]
struct Command {
    id: RequestId,
    needs: Needs,
    works_at_site: bool,
    /// When it arrived, which is its place in the queue for the lock.
    arrived: LogicalTime,
    /// When the requester stops waiting.
    until: Instant,
    entropy: Box<[u8; 40]>,
    lock: Option<Lock>,
    /// The sites whose nodes it changes, and since when it relies on their locks.
    sites: BTreeSet<SiteName>,
    shared_since: Instant,
    /// What to announce once its write is confirmed.
    events: Vec<(NodeName, StateChange)>,
    stage: Stage,
}

impl Command {
    /// Returns the sites whose locks it shares now.
    fn shared_sites(&self) -> impl Iterator<Item = &SiteName> {
        let shares = SITE_LOCK.forbids(self.lock != Some(Lock::Site)) && !matches!(self.stage, Stage::Queued(_));
        shares.then_some(&self.sites).into_iter().flatten()
    }

    /// Returns the locks that it has. The stage does not matter.
    fn locks(&self) -> Option<HeldLocks> {
        let lock = self.lock?;
        let sites = if SITE_LOCK.forbids(lock != Lock::Site) { self.sites.clone() } else { BTreeSet::new() };
        Some(HeldLocks { lock, sites, since: self.shared_since })
    }

    /// Returns the quorums that confirm its write.
    fn write_scope(&self, cx: &Context) -> Scope {
        if self.lock == Some(Lock::Site) {
            cx.local_scope()
        } else {
            Scope { sites: self.sites.clone(), is_local: false }
        }
    }

    /// Returns the quorums with which it passes the read barrier.
    fn read_scope(&self, cx: &Context) -> Scope {
        match self.lock {
            None if cx.is_autonomous && !matches!(self.stage, Stage::Checking(..)) => cx.local_scope(),
            Some(Lock::Nodes | Lock::Settings) => SITE_LOCK.prefers(self.write_scope(cx), Scope::default),
            _ => self.write_scope(cx),
        }
    }
}

#[derive(Debug)]
enum Stage {
    /// It waits for the lock.
    Queued(Subject),
    /// It has the lock, and waits for those of its sites.
    Sharing(Subject),
    /// It waits for the read barrier, which began at that logical time.
    Barrier(Subject, Round, LogicalTime),
    /// It is being planned from a snapshot with these changes.
    Planning(Vec<ChangeId>),
    /// It waits for a majority.
    Writing(Then),
    /// A confirmed plain write waits for the read barrier.
    Checking(Check, Round),
}

/// What follows a confirmed write.
#[derive(Debug)]
enum Then {
    Reply(Response),
    /// The write is not in effect everywhere.
    Report(Refusal),
    /// The write only prepared the command.
    PlanAgain(Subject),
    Check(Check),
}

/// A plain write that has begun.
#[derive(Debug)]
struct Check {
    write: PlainWrite,
    response: Done,
    began: Instant,
    /// The read barrier that was sent with it; none if it passed one before.
    barrier: Option<Round>,
}

impl Pipeline {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns when the next command times out. Writes have their own deadlines.
    pub(crate) fn next_due(&self) -> Option<Instant> {
        self.0.values().filter(|command| !matches!(command.stage, Stage::Writing(_))).map(|command| command.until).min()
    }

    /// Drops an action whose requester no longer waits, and returns whether it was here.
    pub(crate) fn abandon(&mut self, id: RequestId) -> bool {
        self.0.remove(&id).is_some()
    }

    /// Returns the command that has a lock, or else the one that gets it next.
    fn first_for(&self, lock: Lock) -> Option<&Command> {
        let waiting = self.0.values().filter(|command| command.lock == Some(lock));
        waiting.min_by_key(|command| (matches!(command.stage, Stage::Queued(_)), command.arrived))
    }
}

impl Core {
    /// Begins a command that depends on stored data.
    pub(in crate::core) fn enqueue(&mut self, id: RequestId, subject: Subject, until: Instant, entropy: Box<[u8; 40]>) {
        let arrived = self.cx.clock.tick(self.cx.now.boot);
        let is_conditional = self.cx.requesters.get(&id).is_some_and(|by| by.precondition.is_some());
        let (needs, plain) = match &subject {
            Subject::Request(request) if is_conditional => (request.needs(), None),
            Subject::Request(request) => (request.needs(), self.parts().plain_write(self.cx.limited(id), request)),
            Subject::MemberRename { .. } | Subject::JobRights { .. } => (Needs::Seat, None),
        };
        let works_at_site = match &subject {
            Subject::Request(request) => request.works_at_site(),
            Subject::MemberRename { .. } => false,
            Subject::JobRights { .. } => true,
        };
        let lock = if plain.is_some() { None } else { lock_of(&self.cx, &subject) };
        let stage = match (&subject, plain) {
            (Subject::Request(request), Some(plain)) => self.try_write_at_once(id, request, plain, until),
            _ => Ok(None),
        };
        let stage = match stage {
            Ok(Some(stage)) => stage,
            Ok(None) if lock.is_some() => Stage::Queued(subject),
            Ok(None) if needs == Needs::Nothing => self.plan(id, subject, arrived, *entropy, None),
            Ok(None) => Stage::Barrier(subject, self.data.barrier.begin(), arrived),
            Err(refusal) => return self.cx.reply(id, refusal),
        };
        let (sites, shared_since, events) = Default::default();
        self.pipeline.0.insert(
            id,
            Command { id, needs, works_at_site, arrived, until, entropy, lock, sites, shared_since, events, stage },
        );
    }

    /// Begins a plain write before the read barrier, if that is likely to bring no news.
    fn try_write_at_once(
        &mut self,
        id: RequestId,
        request: &Request,
        plain: PlainWrite,
        until: Instant,
    ) -> Result<Option<Stage>, Refusal> {
        let is_local = matches!(request, Request::SetAttributes { wait: Wait::Local, .. });
        // A right may have been revoked.
        if self.cx.limited(id).is_some() || (!is_local && !self.parts().is_only_writer()) {
            return Ok(None);
        }
        match self.plan_plain(id, request, &plain) {
            planned if is_local => {
                let (prepared, read) = planned?;
                self.write(id, prepared, read, Default::default(), until).map(|done| Some(replying(done)))
            }
            Ok((prepared, read)) if prepared.audited.is_some() => {
                let response = self.write(id, prepared, read, Default::default(), until)?;
                let barrier = Some(self.data.barrier.begin_with_write());
                Ok(Some(Stage::Writing(Then::Check(Check {
                    write: plain,
                    response,
                    began: self.cx.now.boot,
                    barrier,
                }))))
            }
            // Only the barrier shows that the values are set already, or that the request is wrong.
            _ => Ok(None),
        }
    }

    /// Plans a plain write. If it changes nothing, also returns the changes that must be confirmed in its place: values that
    /// are set already may exist on this member alone.
    fn plan_plain(
        &mut self,
        id: RequestId,
        request: &Request,
        write: &PlainWrite,
    ) -> Result<(PreparedWrite, Vec<ChangeId>), Refusal> {
        let time = self.cx.clock.tick(self.cx.now.boot);
        let prepared = self.parts().plain_planner(write, id, time).run_plain(request.clone())?;
        if !prepared.batches.is_empty() {
            return Ok((prepared, Vec::new()));
        }
        Ok((prepared, self.data.documents.tips(write.id().shard())))
    }

    /// Advances the locks and all commands as far as they can go now.
    pub(crate) fn update_pipeline(&mut self) {
        self.data.note_barrier_progress();
        for command in self.pipeline.0.values_mut() {
            // The site may have lost or regained the collective.
            if let Stage::Queued(subject) = &command.stage {
                command.lock = lock_of(&self.cx, subject);
            }
        }
        self.update_locks();
        if !self.pipeline.is_empty() {
            for id in self.pipeline.0.keys().copied().collect::<Vec<_>>() {
                self.advance(id);
            }
            // Commands have ended or need a lock now.
            self.update_locks();
        }
        let sites = self.pipeline.0.values().flat_map(Command::shared_sites).cloned().collect();
        self.leases.update_shared_locks(&mut self.cx, &sites);
        self.data.barrier.sites = sites;
        self.data.update_barrier(&mut self.cx);
    }

    /// Ends the commands that are being planned without a new site.
    pub(crate) fn on_new_site(&mut self) {
        let is_outdated = |command: &&Command| command.lock.is_some() && matches!(command.stage, Stage::Planning(_));
        for id in self.pipeline.0.values().filter(is_outdated).map(|command| command.id).collect::<Vec<_>>() {
            self.change_stage(id, |_, _, _| Err(try_again("a site was added at the same time")));
        }
    }

    fn update_locks(&mut self) {
        for lock in [Lock::Nodes, Lock::Settings, Lock::Site] {
            let first = self.pipeline.first_for(lock);
            let demand = first.map(|it| Demand { since: it.arrived, has_begun: !matches!(it.stage, Stage::Queued(_)) });
            let had_it = self.leases.lock(lock).is_granted();
            self.leases.update_lock(&mut self.cx, lock, demand);
            if had_it && !self.leases.lock(lock).is_granted() {
                self.data.writes.abort_locked(&self.cx, lock);
            }
            let first = self.pipeline.first_for(lock).filter(|first| matches!(first.stage, Stage::Queued(_)));
            if let Some(id) = first.map(|first| first.id)
                && self.leases.may_use_lock(&self.cx, lock)
            {
                self.change_stage(id, |_, _, stage| match stage {
                    Stage::Queued(subject) => Ok(Some(Stage::Sharing(subject))),
                    stage => Ok(Some(stage)),
                });
                self.advance(id);
                // A barrier may be passed at once.
                self.advance(id);
            }
        }
    }

    fn begin_barrier(&mut self, subject: Subject) -> Stage {
        Stage::Barrier(subject, self.data.barrier.begin(), self.cx.clock.tick(self.cx.now.boot))
    }

    /// Replaces the stage of a command. It ends if there is no next one, and with a reply if there is a refusal.
    fn change_stage(
        &mut self,
        id: RequestId,
        change: impl FnOnce(&mut Self, &mut Command, Stage) -> Result<Option<Stage>, Refusal>,
    ) {
        let Some(mut command) = self.pipeline.0.remove(&id) else { return };
        let stage = std::mem::replace(&mut command.stage, Stage::Planning(Vec::new()));
        match change(self, &mut command, stage) {
            Ok(Some(stage)) => drop(self.pipeline.0.insert(id, Command { stage, ..command })),
            Ok(None) => {}
            Err(refusal) => self.cx.reply(id, refusal),
        }
    }

    fn advance(&mut self, id: RequestId) {
        let Some(command) = self.pipeline.0.get(&id) else { return };
        let has_lock = command.lock.is_none_or(|lock| self.leases.lock(lock).is_granted());
        let shares = |since| command.locks().is_none_or(|held| self.leases.shares_locks(&self.cx, &held.sites, since));
        let has_lost_lock = !has_lock || !(matches!(command.stage, Stage::Sharing(_)) || shares(command.shared_since));
        let obstacle = match &command.stage {
            Stage::Writing(_) => {
                if let Some(lock) = command.lock
                    && has_lost_lock
                {
                    self.data.writes.abort_locked(&self.cx, lock);
                }
                return;
            }
            _ => self.parts().obstacle(command),
        };
        // The first grants under a new roster are on their way. Until then it is unknown whether there is quorum.
        let is_passed = |round: &Round| {
            self.leases.changing_over.is_none() && self.data.has_passed(&self.cx, *round, &command.read_scope(&self.cx))
        };
        let is_due = match &command.stage {
            Stage::Sharing(_) => has_lost_lock || shares(self.cx.now.boot),
            Stage::Barrier(_, round, _) => has_lost_lock || is_passed(round),
            Stage::Checking(_, round) => is_passed(round),
            Stage::Planning(_) => has_lost_lock,
            Stage::Queued(_) | Stage::Writing(_) => false,
        };
        if !is_due && obstacle.is_none() {
            return;
        }
        self.change_stage(id, |core, command, stage| match (stage, obstacle) {
            // I5: without quorum, the voters that answered the barrier may no longer be a majority.
            (Stage::Checking(check, _), _) if is_due && core.parts().is_quorate(core.cx.now.boot) => {
                core.conclude(id, check).map(|()| None)
            }
            (Stage::Checking(..), _) => {
                let message = "stored by a majority, but concurrent changes could not be checked (indeterminate)";
                Err(Refusal::new(ErrorCode::Indeterminate, message, "read the value again"))
            }
            (_, Some(refusal)) => Err(refusal),
            (Stage::Sharing(subject) | Stage::Barrier(subject, ..), None) if has_lost_lock => {
                command.lock = lock_of(&core.cx, &subject);
                Ok(Some(Stage::Queued(subject)))
            }
            (Stage::Sharing(subject), None) => {
                command.shared_since = core.cx.now.boot;
                Ok(Some(core.begin_barrier(subject)))
            }
            (Stage::Barrier(subject, _, began), None) => core.after_barrier(command, subject, began),
            (_, None) => Err(try_again("this member lost the write lock")),
        });
    }

    fn after_barrier(
        &mut self,
        command: &mut Command,
        subject: Subject,
        began: LogicalTime,
    ) -> Result<Option<Stage>, Refusal> {
        let id = command.id;
        match subject {
            Subject::Request(Request::CatchUp) => {
                self.cx.reply(id, Response::done("this member has all acknowledged changes"));
                return Ok(None);
            }
            Subject::Request(ref request) if command.lock.is_none() => {
                if let Some(write) = self.parts().plain_write(self.cx.limited(id), request) {
                    let (prepared, read) = self.plan_plain(id, request, &write)?;
                    let response = self.write(id, prepared, read, Default::default(), command.until)?;
                    let check = Check { write, response, began: self.cx.now.boot, barrier: None };
                    return Ok(Some(Stage::Writing(Then::Check(check))));
                }
                // What the barrier has brought may have made it another kind of write.
                command.lock = lock_of(&self.cx, &subject);
                if command.lock.is_some() {
                    return Ok(Some(Stage::Queued(subject)));
                }
            }
            _ => {}
        }
        Ok(Some(self.plan(
            id,
            subject,
            began.minus(self.cx.backdating()),
            *command.entropy,
            command.lock.map(|lock| (lock, &command.sites)),
        )))
    }

    /// Hands a command and a snapshot to the daemon.
    fn plan(
        &mut self,
        id: RequestId,
        subject: Subject,
        time: LogicalTime,
        entropy: [u8; 40],
        locks: Option<(Lock, &BTreeSet<SiteName>)>,
    ) -> Stage {
        let holds_lock = locks.is_some();
        let is_bulk = matches!(&subject, Subject::Request(request) if request.is_bulk());
        let planner = self.parts().planner(id, time, entropy, locks);
        let job = if PLAN_OUTSIDE_LOOP.prefers(true, || false) {
            PlanJob::new(holds_lock, is_bulk, move |memory| planner.within(memory).run(subject))
        } else {
            let plan = planner.run(subject);
            PlanJob::new(holds_lock, is_bulk, move |_| plan)
        };
        self.cx.out.push(Effect::Plan { id, job });
        if !holds_lock {
            return Stage::Planning(Vec::new());
        }
        Stage::Planning(ShardId::all().flat_map(|shard| self.data.documents.durable_tips(shard)).collect())
    }

    /// Continues a command with the result of its planning.
    pub(crate) fn on_planned(&mut self, id: RequestId, plan: Plan) {
        self.change_stage(id, |core, command, stage| {
            let Stage::Planning(read) = stage else { return Ok(Some(stage)) };
            if let Some(refusal) = core.parts().obstacle(command) {
                return Err(refusal);
            }
            let Command { lock, until, .. } = *command;
            let (scope, locks) = (command.write_scope(&core.cx), command.locks());
            let then = OnConfirmed::Continue(id);
            let (batches, next) = match plan {
                Plan::Execute(request, resolved) => {
                    core.execute(Deferred { id, request, until, entropy: command.entropy.clone() }, resolved);
                    return Ok(None);
                }
                Plan::Write(mut prepared) => {
                    let output = prepared.output.take();
                    let shortfall = prepared.shortfall.take();
                    command.events = std::mem::take(&mut prepared.events);
                    let done = core.write(id, prepared, read, (scope, locks), until)?;
                    let reply = Then::Reply(output.map_or(Response::Done(done), |output| *output));
                    return Ok(Some(Stage::Writing(shortfall.map_or(reply, Then::Report))));
                }
                Plan::LockSites(sites, subject) => {
                    command.sites.extend(sites);
                    return Ok(Some(Stage::Sharing(subject)));
                }
                // A refusal, too, must not rest on a change that may still be lost.
                Plan::Reply(response) if lock.is_some() && check_own_store(&core.cx).is_ok() => {
                    (Default::default(), Then::Reply(response))
                }
                Plan::Reply(response) => {
                    core.cx.reply(id, response);
                    return Ok(None);
                }
                Plan::Prepare(batches, subject) => (batches, Then::PlanAgain(subject)),
                Plan::CreateKey(subject) => {
                    let puts = core.data.make_key(&core.cx, &core.peers)?;
                    let options = WriteOptions {
                        time: core.data.in_format(core.cx.clock.tick(core.cx.now.boot)),
                        ..WriteOptions::default()
                    };
                    (
                        core.data.documents.cut_with(puts, options).map_err(|error| refuse_write(&error))?,
                        Then::PlanAgain(subject),
                    )
                }
            };
            if !batches.is_empty() {
                core.parts().check_others_store()?;
            }
            let write = NewWrite { batches, read, wait: Wait::Majority, scope, locks, until, then };
            core.data.begin_write(&mut core.cx, write).map_err(|failed| failed.0)?;
            Ok(Some(Stage::Writing(next)))
        });
    }

    /// Begins the write of a command, and its audit record. Returns the response for when it is confirmed.
    fn write(
        &mut self,
        id: RequestId,
        prepared: PreparedWrite,
        read: Vec<ChangeId>,
        (mut scope, locks): (Scope, Option<HeldLocks>),
        until: Instant,
    ) -> Result<Done, Refusal> {
        let PreparedWrite { batches, wait, response, audited, awaited_sites, .. } = prepared;
        scope.sites.extend(awaited_sites);
        // The next holder of the lock must find the result.
        let wait = if locks.is_some() && wait == Wait::Local { Wait::Majority } else { wait };
        if wait != Wait::Local && audited.is_some() {
            self.parts().check_others_store()?;
        }
        let write = NewWrite { batches, read, wait, scope, locks, until, then: OnConfirmed::Continue(id) };
        self.data.begin_write(&mut self.cx, write).map_err(|failed| failed.0)?;
        self.log.on_write(&mut self.cx, id, audited, &response.message);
        Ok(response)
    }

    /// Continues a command whose write has ended.
    pub(crate) fn on_command_written(&mut self, id: RequestId, outcome: Result<(), Refusal>) {
        self.change_stage(id, |core, command, stage| {
            let Stage::Writing(then) = stage else { return Ok(Some(stage)) };
            if let Err(refusal) = outcome {
                command.lock.into_iter().for_each(|lock| core.leases.pause_lock(&core.cx, lock));
                let has_written = !matches!(then, Then::PlanAgain(_) | Then::Reply(Response::Error(_)));
                return Err(if has_written {
                    refusal
                } else {
                    try_again("timed out waiting for a majority of the voters")
                });
            }
            for (node, change) in std::mem::take(&mut command.events) {
                core.cx.log_state_change(node, None, change);
            }
            match then {
                Then::Reply(response) => core.cx.reply(id, response),
                Then::Report(refusal) => return Err(refusal),
                Then::PlanAgain(subject) => return Ok(Some(core.begin_barrier(subject))),
                Then::Check(check) => {
                    // A command with a lock may have missed a slow write, and yet have a later logical time.
                    let is_slow = core.cx.now.boot.since(check.began) >= core.cx.backdating() / 2;
                    match if is_slow { Some(core.data.barrier.begin()) } else { check.barrier } {
                        Some(round) => return Ok(Some(Stage::Checking(check, round))),
                        None => core.cx.reply(id, Response::Done(check.response)),
                    }
                }
            }
            Ok(None)
        });
    }

    /// Answers a plain write that has passed the read barrier after it began.
    fn conclude(&mut self, id: RequestId, check: Check) -> Result<(), Refusal> {
        let locked_until = self.cx.clock.read(self.cx.now.boot).minus(self.cx.backdating() / 2);
        // What a voter had when the barrier reached it may have been acknowledged before this write began.
        let earlier_until = check.barrier.map(|_| self.data.barrier.latest()).unwrap_or_default();
        let done = self.parts().judge(&check.write, locked_until.max(earlier_until), check.response)?;
        self.cx.reply(id, Response::Done(done));
        Ok(())
    }
}

impl CoreView<'_> {
    /// Returns why a command that has not written anything cannot go on.
    fn obstacle(&self, command: &Command) -> Option<Refusal> {
        let Self { cx, data, leases, .. } = self;
        let works_at_site = command.works_at_site && !matches!(command.stage, Stage::Checking(..));
        if leases.changing_over.is_none()
            && !(works_at_site && self.serves_site(cx.now.boot))
            && let Err(refusal) = self.check_needs(command.needs, false)
        {
            return Some(refusal);
        }
        let mut sites = command.shared_sites().filter_map(|name| cx.roster.sites().get(name));
        if let Some(site) = sites.find_map(|site| leases.unreachable(cx, self.peers, site))
            && leases.is_quorate(cx, cx.now.boot)
        {
            return Some(site.refusal(None));
        }
        match &command.stage {
            Stage::Barrier(_, round, _) | Stage::Checking(_, round)
                if data.is_barrier_blocked(cx, *round, &command.read_scope(cx)) =>
            {
                let message = "this member's disk is full, so it lacks the latest changes; nothing was done";
                Some(Refusal::new(ErrorCode::TryAgain, message, "use another member; check the free space with df -h"))
            }
            _ if cx.now.boot < command.until => None,
            Stage::Queued(_) => {
                let holder = command.lock.and_then(|lock| leases.lock(lock).first_waiter()).unwrap_or(cx.me);
                Some(try_again(&format!(
                    "timed out waiting for the write lock, queued behind commands on {}",
                    cx.name_of(holder)
                )))
            }
            Stage::Sharing(_) => Some(try_again("timed out waiting for the write lock of a site")),
            Stage::Planning(_) => {
                let message = "timed out while preparing the command; nothing was done";
                Some(Refusal::new(ErrorCode::TimedOut, message, "allow more time with --timeout"))
            }
            _ => Some(try_again("timed out waiting for the latest changes from a majority of the voters")),
        }
    }
}

/// Returns the lock that a command needs unless it is a plain write.
fn lock_of(cx: &Context, subject: &Subject) -> Option<Lock> {
    let lock = match subject {
        Subject::Request(request) => match request.served_by() {
            ServedBy::Command(ReadBarrier::Locked(lock)) if !request.is_dry_run() => Some(lock),
            _ => None,
        },
        Subject::MemberRename { .. } => Some(Lock::Nodes),
        Subject::JobRights { .. } => None,
    };
    WRITE_LOCK.prefers(if cx.is_autonomous { lock.and(Some(Lock::Site)) } else { lock }, || None)
}

const fn replying(done: Done) -> Stage {
    Stage::Writing(Then::Reply(Response::Done(done)))
}

pub(super) fn try_again(why: &str) -> Refusal {
    Refusal::new(ErrorCode::TryAgain, format!("{why}; nothing was done"), "check `collective status`, then try again")
}
