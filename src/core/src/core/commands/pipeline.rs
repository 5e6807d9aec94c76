//! Takes the commands that depend on stored data through the read barrier and planning.
//!
//! ```text
//!   only reads            Barrier ─> Planning ─> execute
//!   plain write           Barrier ─────────────> Writing ─> reply      planned in the event loop
//!   the same, if quiet                           Writing ─> Checking ─> reply
//!   reads, then writes    Planning, if there are sites ─> `turns.rs`
//! ```
//! So each command sees all that was acknowledged before it arrived (R14).

use std::collections::BTreeMap;

use collective_api::internal::Internal;
use collective_api::{Done, ErrorCode, Lock, Needs, Refusal, Request, Response, Wait, call};
use collective_db::{ChangeId, LogicalTime};
use collective_planner::planner::Planner;
use collective_planner::planning::{Owners, Plan, PlanResult, PlanTask, PreparedWrite, Resolved, Subject};
use collective_types::safeguards::PLAN_OUTSIDE_LOOP;
use collective_types::time::Instant;

use crate::context::Scope;
use crate::core::Core;
use crate::core::commands::Deferred;
use crate::core::commands::turns::Turns;
use crate::data::read_barrier::Round;
use crate::data::writes::{NewWrite, OnConfirmed, requested_by};
use crate::event::{Effect, RequestId};
use crate::queries::plain_writes::PlainWrite;
use crate::view::CoreView;

/// The commands in progress.
#[derive(Debug, Default)]
pub(crate) struct Pipeline {
    unlocked: BTreeMap<RequestId, (Command, Stage)>,
    pub(super) turns: Turns,
}

/// The properties of a command that do not change while it is in progress.
#[derive(Debug)]
pub(super) struct Command {
    pub(super) id: RequestId,
    needs: Needs,
    pub(super) works_at_site: bool,
    /// The collective's lock for this kind of command. The lock of a site may take its place.
    pub(super) lock: Option<Lock>,
    /// Whether it completes a change of the roster that is in force already.
    pub(super) is_follow_up: bool,
    /// When it arrived, which is its place in the queue for a lock.
    pub(super) arrived: LogicalTime,
    /// When the requester stops waiting.
    pub(super) until: Instant,
    pub(super) entropy: Box<[u8; 40]>,
}

#[derive(Debug)]
enum Stage {
    /// Waiting for the read barrier, which began at that logical time.
    Barrier(Subject, Round, LogicalTime),
    Planning,
    /// A plain write waits for a majority. It is checked afterwards, unless its user waits only for the local disk.
    Writing(Done, Option<Check>),
    /// A confirmed plain write waits for the read barrier.
    Checking(Done, Check, Round),
}

/// The data for checking whether a plain write had the same effect as if it had waited for the barrier.
#[derive(Debug)]
struct Check {
    write: PlainWrite,
    /// The read barrier that was sent with it; none if it passed one before.
    barrier: Option<Round>,
}

impl Pipeline {
    pub(crate) fn is_empty(&self) -> bool {
        self.unlocked.is_empty() && self.turns.is_empty()
    }

    /// Returns when the next command times out. Writes have their own deadlines.
    pub(crate) fn next_due(&self) -> Option<Instant> {
        let waiting = self.unlocked.values().filter(|(_, stage)| !matches!(stage, Stage::Writing(..)));
        waiting.map(|(command, _)| command.until).chain(self.turns.next_due()).min()
    }

    /// Drops a command that has changed nothing yet, and returns whether there was one.
    pub(super) fn abandon(&mut self, id: RequestId) -> bool {
        match self.unlocked.get(&id) {
            Some((command, Stage::Barrier(..) | Stage::Planning)) if !command.is_follow_up => {
                self.unlocked.remove(&id);
                true
            }
            Some(_) => false,
            None => self.turns.abandon(id),
        }
    }
}

impl Core {
    /// Begins a command that depends on stored data.
    pub(in crate::core) fn enqueue(&mut self, id: RequestId, subject: Subject, until: Instant, entropy: Box<[u8; 40]>) {
        let (needs, works_at_site, lock) = match &subject {
            Subject::Request(request) => (request.needs(), request.works_at_site(), request.lock()),
            Subject::MemberRename { .. } | Subject::SiteLoss { .. } | Subject::SiteReturn { .. } => {
                (Needs::Seat, false, Some(Lock::Nodes))
            }
            Subject::JobClearance { .. } => (Needs::Seat, true, None),
        };
        let arrived = self.cx.clock.tick(self.cx.now.boot);
        let is_follow_up = matches!(subject, Subject::MemberRename { .. } | Subject::SiteReturn { .. });
        let command = Command { id, needs, works_at_site, lock, is_follow_up, arrived, until, entropy };
        if let Some((request, write)) = self.view().as_plain_write(id, &subject) {
            match self.try_write_at_once(&command, request, write) {
                Ok(Some(stage)) => self.wait(command, stage),
                Ok(None) => self.await_barrier(command, subject),
                Err(refusal) => self.cx.reply(id, refusal),
            }
        } else if lock.is_some() {
            self.find_owners(command, subject);
        } else if needs == Needs::Nothing {
            self.plan_unlocked(command, subject, arrived, Planner::run);
        } else {
            self.await_barrier(command, subject);
        }
    }

    fn wait(&mut self, command: Command, stage: Stage) {
        self.pipeline.unlocked.insert(command.id, (command, stage));
    }

    fn await_barrier(&mut self, command: Command, subject: Subject) {
        let stage = Stage::Barrier(subject, self.data.barrier.begin(), command.arrived);
        self.wait(command, stage);
    }

    /// Queues a command for its locks. With sites, a planning job first finds out whose nodes it names.
    fn find_owners(&mut self, command: Command, subject: Subject) {
        if self.cx.roster.sites().is_empty() || self.cx.is_autonomous {
            self.queue_for_locks(command, subject, Owners::default());
        } else {
            let time = command.arrived;
            self.plan_unlocked(command, subject, time, Planner::route);
        }
    }

    /// Hands a command and a snapshot to the daemon.
    fn plan_unlocked(
        &mut self,
        command: Command,
        subject: Subject,
        time: LogicalTime,
        plan: fn(&Planner, Subject) -> Plan,
    ) {
        let planner = self.view().planner(command.id, time, *command.entropy, None);
        let is_bulk = subject.is_bulk();
        let work = move |planner: Planner| PlanResult::Unlocked(plan(&planner, subject));
        self.cx.out.push(Effect::Plan { id: command.id, job: plan_job(planner, false, is_bulk, work) });
        self.wait(command, Stage::Planning);
    }

    /// Advances the locks and all commands as far as they can go now.
    pub(crate) fn update_pipeline(&mut self) {
        self.data.note_barrier_progress();
        // The write path ends the stage `Writing`, and reports its own failures.
        let waiting = self.pipeline.unlocked.iter().filter(|(_, (_, stage))| !matches!(stage, Stage::Writing(..)));
        for id in waiting.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.advance(id);
        }
        self.update_turns();
        self.data.update_barrier(&mut self.cx);
    }

    /// Continues a command that has passed its read barrier, or ends it if it cannot continue.
    fn advance(&mut self, id: RequestId) {
        let Some((command, stage)) = self.pipeline.unlocked.get(&id) else { return };
        let progress = match stage {
            Stage::Barrier(_, round, _) => self.view().barrier_progress(command, *round),
            Stage::Checking(.., round) => self.view().check_progress(command, *round),
            Stage::Planning => self.view().check_servable(command, planning_timeout).map(|()| false),
            Stage::Writing(..) => Ok(false),
        };
        if matches!(progress, Ok(false)) {
            return;
        }
        let Some((command, stage)) = self.pipeline.unlocked.remove(&id) else { return };
        match (progress, stage) {
            (Err(refusal), _) => self.cx.reply(id, refusal),
            (Ok(_), Stage::Barrier(subject, _, began)) => self.after_barrier(command, subject, began),
            (Ok(_), Stage::Checking(done, check, _)) => self.conclude(id, done, &check),
            (Ok(_), Stage::Planning | Stage::Writing(..)) => unreachable!("only an event ends these stages"),
        }
    }

    fn after_barrier(&mut self, command: Command, subject: Subject, began: LogicalTime) {
        if let Subject::Request(request @ Request::Internal(Internal::CatchUp(_))) = subject {
            // Passing the barrier is all that it asks for, so there is nothing to plan.
            self.execute_planned(command, request, Resolved::Nothing);
        } else if let Some((request, write)) = self.view().as_plain_write(command.id, &subject) {
            let written =
                self.plan_plain(command.id, request, &write).and_then(|plan| self.write_plain(&command, plan));
            let check = Check { write, barrier: None };
            match written {
                Ok(done) => self.wait(command, Stage::Writing(done, Some(check))),
                Err(refusal) => self.cx.reply(command.id, refusal),
            }
        } else if command.lock.is_some() {
            // It was a plain write until the barrier brought other data.
            self.find_owners(command, subject);
        } else {
            self.plan_unlocked(command, subject, began.minus(self.cx.backdating()), Planner::run);
        }
    }

    /// Continues with the result of a planning job.
    pub(crate) fn on_planned(&mut self, id: RequestId, result: PlanResult) {
        let plan = match result {
            PlanResult::Turn(turn, plans) => return self.on_turn_planned(turn, plans),
            PlanResult::Unlocked(plan) => plan,
        };
        // The command may have timed out meanwhile.
        let Some((command, stage)) = self.pipeline.unlocked.remove(&id) else { return };
        debug_assert!(matches!(stage, Stage::Planning), "a command has one planning job at a time");
        if let Err(refusal) = self.view().check_servable(&command, planning_timeout) {
            return self.cx.reply(id, refusal);
        }
        match plan {
            Plan::Execute(request, resolved) => self.execute_planned(command, request, resolved),
            Plan::Reply(response) => self.cx.reply(id, response),
            Plan::Queue(owners, subject) => self.queue_for_locks(command, subject, owners),
            Plan::Write(_) | Plan::Prepare(..) | Plan::CreateKey(_) => {
                debug_assert!(false, "only a command with a lock is planned as a write");
                self.cx.reply(id, Refusal::bug("a command without a lock was planned as a write"));
            }
        }
    }

    pub(super) fn execute_planned(&mut self, command: Command, request: Request, resolved: Resolved) {
        self.execute(Deferred { id: command.id, request, until: command.until, entropy: command.entropy }, resolved);
    }

    /// Begins a plain write before the read barrier, if the barrier is unlikely to bring new changes.
    fn try_write_at_once(
        &mut self,
        command: &Command,
        request: &Request,
        write: PlainWrite,
    ) -> Result<Option<Stage>, Refusal> {
        // A right may have been revoked.
        if self.cx.limited(command.id).is_some() {
            return Ok(None);
        }
        if matches!(request, Request::SetAttributes(call::SetAttributes { wait: Wait::Local, .. })) {
            let plan = self.plan_plain(command.id, request, &write)?;
            return Ok(Some(Stage::Writing(self.write_plain(command, plan)?, None)));
        }
        if !self.view().is_only_writer() {
            return Ok(None);
        }
        match self.plan_plain(command.id, request, &write) {
            Ok(plan) if plan.prepared.audited.is_some() => {
                let done = self.write_plain(command, plan)?;
                let barrier = Some(self.data.barrier.begin_with_write());
                Ok(Some(Stage::Writing(done, Some(Check { write, barrier }))))
            }
            // Errors and no-op writes can only be reported after the read barrier, because local data may be stale.
            _ => Ok(None),
        }
    }

    fn plan_plain(&mut self, id: RequestId, request: &Request, write: &PlainWrite) -> Result<PlainPlan, Refusal> {
        let time = self.cx.clock.tick(self.cx.now.boot);
        let prepared = self.view().plain_planner(write, id, time).run_plain(request.clone())?;
        let read = if prepared.batches.is_empty() { self.data.documents.tips(write.id().shard()) } else { Vec::new() };
        Ok(PlainPlan { prepared, read })
    }

    /// Begins a plain write, and its audit record. Returns the response for when it is confirmed.
    fn write_plain(&mut self, command: &Command, mut plan: PlainPlan) -> Result<Done, Refusal> {
        self.log.mark_changes(command.id, &mut plan.prepared);
        let PreparedWrite { batches, wait, response, audited, .. } = plan.prepared;
        if wait != Wait::Local && audited.is_some() {
            self.view().check_others_store()?;
        }
        let write = NewWrite {
            batches: requested_by(Some(command.id), batches),
            read: plan.read,
            wait,
            scope: Scope::default(),
            locks: None,
            until: command.until,
            then: OnConfirmed::Continue(command.id),
        };
        self.data.begin_write(&mut self.cx, write).map_err(|failed| failed.0)?;
        self.log.on_write(&mut self.cx, command.id, audited, &response.message);
        Ok(response)
    }

    /// Continues a plain write that is confirmed or has failed.
    pub(crate) fn on_plain_write_ended(&mut self, id: RequestId, outcome: Result<(), Refusal>) {
        let Some((command, Stage::Writing(done, check))) = self.pipeline.unlocked.remove(&id) else { return };
        if let Err(refusal) = outcome {
            return self.cx.reply(id, refusal);
        }
        let Some(check) = check else { return self.cx.reply(id, Response::Done(done)) };
        // A slow write may have missed a rename. A command with a lock may have missed it, and yet have a later logical
        // time.
        let is_slow = self.cx.clock.read(self.cx.now.boot) >= command.arrived.plus(self.cx.backdating() / 2);
        let needs_barrier = is_slow || self.view().missed_rename(&check.write);
        let barrier = if needs_barrier { Some(self.data.barrier.begin()) } else { check.barrier };
        match barrier {
            Some(round) => self.wait(command, Stage::Checking(done, check, round)),
            None => self.cx.reply(id, Response::Done(done)),
        }
    }

    /// Answers a plain write that has passed the read barrier after it began.
    fn conclude(&mut self, id: RequestId, done: Done, check: &Check) {
        // R18: a command that holds the lock sets its logical time back, so a value that is older than half of that
        // may be from such a command, which must come first.
        let locked_until = self.cx.clock.read(self.cx.now.boot).minus(self.cx.backdating() / 2);
        // What a voter had when the barrier reached it may have been acknowledged before this write began.
        let earlier_until = check.barrier.map(|_| self.data.barrier.latest()).unwrap_or_default();
        let write_result = self.view().plain_write_result(&check.write, locked_until.max(earlier_until), done);
        self.cx.reply(id, write_result.map_or_else(Response::from, Response::Done));
    }
}

/// A plain write that is ready to begin.
struct PlainPlan {
    prepared: PreparedWrite,
    /// If it changes nothing, the changes that must be confirmed in its place: the values may exist on this member
    /// alone.
    read: Vec<ChangeId>,
}

impl CoreView<'_> {
    fn as_plain_write<'a>(&self, id: RequestId, subject: &'a Subject) -> Option<(&'a Request, PlainWrite)> {
        let Subject::Request(request) = subject else { return None };
        // A precondition must be checked under the lock.
        if self.cx.requesters.get(&id).is_some_and(|by| by.precondition.is_some()) {
            return None;
        }
        Some((request, self.plain_write(self.cx.limited(id), request)?))
    }

    /// Checks that this member can still serve a command that has written nothing, and that its requester still waits.
    pub(super) fn check_servable(&self, command: &Command, timeout: impl FnOnce() -> Refusal) -> Result<(), Refusal> {
        let is_served_at_site = command.works_at_site && self.serves_site(self.cx.now.boot);
        // While the first grants under a new roster are on their way, it is unknown whether there is quorum.
        if self.leases.changing_over.is_none() && !is_served_at_site {
            self.check_needs(command.needs, false)?;
        }
        if self.cx.now.boot < command.until { Ok(()) } else { Err(timeout()) }
    }

    /// Returns whether a read barrier is passed, or the refusal if it never will be.
    pub(super) fn has_passed(&self, round: Round, scope: &Scope) -> Result<bool, Refusal> {
        if self.data.is_barrier_blocked(self.cx, round, scope) {
            return Err(self.cx.fitness.disk_refusal("it lacks the latest changes; nothing was done"));
        }
        Ok(self.leases.changing_over.is_none() && self.data.has_passed(self.cx, round, scope))
    }

    fn barrier_progress(&self, command: &Command, round: Round) -> Result<bool, Refusal> {
        self.check_servable(command, barrier_timeout)?;
        self.has_passed(round, &if self.cx.is_autonomous { self.cx.local_scope() } else { Scope::default() })
    }

    /// Like [`Self::barrier_progress`], for a plain write that is stored already.
    fn check_progress(&self, command: &Command, round: Round) -> Result<bool, Refusal> {
        let progress = self.has_passed(round, &Scope::default());
        // I5: without quorum, the voters that answered the barrier may no longer be a majority.
        if matches!(progress, Ok(true)) && self.is_quorate(self.cx.now.boot) {
            return Ok(true);
        }
        let has_quorum = self.leases.changing_over.is_some() || self.check_needs(command.needs, false).is_ok();
        if matches!(progress, Ok(false)) && has_quorum && self.cx.now.boot < command.until {
            return Ok(false);
        }
        let message = "stored by a majority, but concurrent changes could not be checked (indeterminate)";
        Err(Refusal::new(ErrorCode::Indeterminate, message, "read the value again"))
    }
}

/// Wraps the planning of commands for the daemon, which runs it outside the event loop.
pub(super) fn plan_job(
    planner: Planner,
    holds_lock: bool,
    is_bulk: bool,
    work: impl FnOnce(Planner) -> PlanResult + Send + 'static,
) -> PlanTask {
    if PLAN_OUTSIDE_LOOP.prefers(true, || false) {
        PlanTask::new(holds_lock, is_bulk, move |memory| work(planner.within(memory)))
    } else {
        let result = work(planner);
        PlanTask::new(holds_lock, is_bulk, move |_| result)
    }
}

pub(super) fn barrier_timeout() -> Refusal {
    try_again("timed out waiting for the latest changes from a majority of the voters")
}

pub(super) fn planning_timeout() -> Refusal {
    let message = "timed out while preparing the command; nothing was done";
    Refusal::new(ErrorCode::TimedOut, message, "allow more time with --timeout")
}

pub(super) fn try_again(why: &str) -> Refusal {
    Refusal::new(ErrorCode::TryAgain, format!("{why}; nothing was done"), "check `collective status`, then try again")
}
