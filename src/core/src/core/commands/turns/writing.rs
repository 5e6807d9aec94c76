//! The second half of a turn: writes the plans of its commands together, and answers each once that is confirmed.

use std::collections::{BTreeMap, VecDeque};

use collective_api::{ErrorCode, Refusal, Response, StateChange, Wait};
use collective_db::{Batch, ChangeId, WriteOptions};
use collective_planner::planning::{Plan, PreparedWrite, TurnId};
use collective_planner::refusals::refuse_write;
use collective_types::name::NodeName;
use collective_types::roster::Roster;

use crate::context::Scope;
use crate::core::Core;
use crate::core::commands::pipeline::try_again;
use crate::core::commands::turns::{Entry, Stage, Turn};
use crate::data::writes::{NewWrite, OnConfirmed, RequestedBatch, check_own_store, requested_by};
use crate::event::RequestId;
use crate::view::CoreView;

/// The reply that a command gets once the write of its turn is confirmed.
#[derive(Debug)]
pub(super) struct PendingReply {
    response: Response,
    /// Whether the command may have changed something even if the write is not confirmed.
    has_effect: bool,
    /// The new states of nodes, to announce.
    events: Vec<(NodeName, StateChange)>,
}

/// The confirmation that a turn waits for after it has released the collective's lock.
#[derive(Debug)]
pub(super) struct FollowUp {
    scope: Scope,
    wait: Wait,
}

/// The write of a turn, while the plans of its commands are added.
struct TurnWrite {
    batches: VecDeque<RequestedBatch>,
    /// All quorums that must confirm it.
    scope: Scope,
    wait: Wait,
}

impl TurnWrite {
    /// Adds changes that must be confirmed before a command is planned again.
    fn add_preparation(
        &mut self,
        core: CoreView<'_>,
        request: RequestId,
        batches: VecDeque<Batch>,
    ) -> Result<(), Refusal> {
        debug_assert!(self.batches.is_empty(), "such a command has its turn to itself");
        core.check_others_store()?;
        check_own_store(core.cx)?;
        self.batches.extend(requested_by(Some(request), batches));
        self.scope.is_local = false;
        Ok(())
    }
}

impl Turn {
    /// Returns whether the collective's lock can be released once a majority of the voters has the write.
    fn may_release_early(&self, roster: &Roster) -> bool {
        let is_planned_again = self.entries.iter().any(|entry| entry.subject.is_some());
        self.locks.include_collective() && self.locks.are_sites_active(roster) && !is_planned_again
    }
}

impl Core {
    /// Continues a turn with the plans of its commands.
    pub(in crate::core) fn on_turn_planned(&mut self, id: TurnId, plans: Vec<(RequestId, Plan)>) {
        // Commands may have timed out meanwhile, or the turn may have lost a lock.
        self.drop_failed(id);
        let Some(mut turn) = self.pipeline.turns.all.remove(&id) else { return };
        let Stage::Planning(read) = std::mem::replace(&mut turn.stage, Stage::Writing(None)) else {
            unreachable!("a turn has one planning job at a time");
        };
        let mut plans: BTreeMap<_, _> = plans.into_iter().collect();
        let mut write = TurnWrite { batches: VecDeque::new(), scope: turn.site_scope(), wait: Wait::Majority };
        for entry in std::mem::take(&mut turn.entries) {
            let request = entry.command.id;
            let plan = plans.remove(&request).expect("each command of a turn gets a plan");
            match self.apply_plan(entry, plan, &mut write) {
                Ok(waiting) => turn.entries.extend(waiting),
                Err(refusal) => self.cx.reply(request, refusal),
            }
        }
        if turn.entries.is_empty() {
            return;
        }
        let mut follow_up = None;
        if turn.may_release_early(&self.cx.roster) && (!write.scope.sites.is_empty() || write.wait == Wait::All) {
            follow_up = Some(FollowUp { scope: std::mem::take(&mut write.scope), wait: write.wait });
            write.wait = Wait::Majority;
        }
        self.begin_turn_write(id, turn, write, read, follow_up);
    }

    /// Adds the plan of a command to the write of its turn. Returns the command if it waits for that write.
    fn apply_plan(&mut self, mut entry: Entry, plan: Plan, write: &mut TurnWrite) -> Result<Option<Entry>, Refusal> {
        let request = entry.command.id;
        write.scope.is_local &= entry.command.works_at_site;
        match plan {
            Plan::Execute(request, resolved) => {
                self.execute_planned(entry.command, request, resolved);
                return Ok(None);
            }
            Plan::Queue(owners, subject) => {
                entry.owners.add(owners);
                self.queue(Entry { subject: Some(subject), ..entry });
                return Ok(None);
            }
            Plan::Reply(response) if check_own_store(&self.cx).is_err() => {
                self.cx.reply(request, response);
                return Ok(None);
            }
            // A refusal, too, must not rest on a change that may still be lost.
            Plan::Reply(response) => {
                let has_effect = !matches!(response, Response::Error(_));
                entry.reply = Some(PendingReply { response, has_effect, events: Vec::new() });
            }
            Plan::Write(prepared) => entry.reply = Some(self.add_write(request, prepared, write)?),
            Plan::Prepare(batches, subject) => {
                write.add_preparation(self.view(), request, batches)?;
                entry.subject = Some(subject);
            }
            Plan::CreateKey(subject) => {
                let puts = self.data.make_key(&self.cx, &self.peers)?;
                let time = self.cx.clock.tick(self.cx.now.boot);
                let batches = self.data.documents.cut_with(puts, WriteOptions { time, ..WriteOptions::default() });
                write.add_preparation(self.view(), request, batches.map_err(|error| refuse_write(&error))?)?;
                entry.subject = Some(subject);
            }
        }
        Ok(Some(entry))
    }

    /// Adds the changes of a command, and begins its audit record.
    fn add_write(
        &mut self,
        request: RequestId,
        mut prepared: PreparedWrite,
        write: &mut TurnWrite,
    ) -> Result<PendingReply, Refusal> {
        if prepared.audited.is_some() {
            self.view().check_others_store()?;
        }
        check_own_store(&self.cx)?;
        self.log.mark_changes(request, &mut prepared);
        write.batches.extend(requested_by(Some(request), prepared.batches));
        write.scope.sites.extend(prepared.awaited_sites);
        write.scope.is_local &= prepared.works_at_site;
        // The next holder of the lock must find the result, so the local disk is never enough.
        if prepared.wait == Wait::All {
            write.wait = Wait::All;
        }
        self.log.on_write(&mut self.cx, request, prepared.audited, &prepared.response.message);
        let response = match (prepared.shortfall, prepared.output) {
            (Some(shortfall), _) => shortfall.into(),
            (None, Some(output)) => *output,
            (None, None) => Response::Done(prepared.response),
        };
        Ok(PendingReply { response, has_effect: true, events: prepared.events })
    }

    fn begin_turn_write(
        &mut self,
        id: TurnId,
        turn: Turn,
        write: TurnWrite,
        read: Vec<ChangeId>,
        follow_up: Option<FollowUp>,
    ) {
        let TurnWrite { batches, scope, wait } = write;
        let until = turn.until();
        let write =
            NewWrite { batches, read, wait, scope, locks: turn.held_locks(), until, then: OnConfirmed::Turn(id) };
        match self.data.begin_write(&mut self.cx, write) {
            Ok(()) => self.enter(id, turn, Stage::Writing(follow_up)),
            // Planning has checked the disk, so it has filled up since the first confirmation.
            Err(failed) => self.fail_turn(turn, &Refusal { code: ErrorCode::Indeterminate, ..failed.0 }),
        }
    }

    /// Continues a turn whose write is confirmed or has failed.
    pub(crate) fn on_turn_written(&mut self, id: TurnId, outcome: Result<(), Refusal>) {
        let Some(mut turn) = self.pipeline.turns.all.remove(&id) else { return };
        let Stage::Writing(follow_up) = &mut turn.stage else { unreachable!("only its write ends this stage") };
        if let Err(refusal) = outcome {
            self.fail_turn(turn, &refusal);
        } else if let Some(FollowUp { scope, wait }) = follow_up.take() {
            turn.locks.names.pop();
            turn.taken -= 1;
            let write = TurnWrite { batches: VecDeque::new(), scope, wait };
            self.begin_turn_write(id, turn, write, self.view().durable_tips(), None);
        } else if turn.entries.iter().all(|entry| entry.subject.is_some()) {
            self.begin_barrier(id, turn);
        } else {
            turn.entries.into_iter().for_each(|entry| self.answer(entry));
        }
    }

    fn answer(&mut self, entry: Entry) {
        let reply = entry.reply.expect("a command that is not planned again has a reply");
        for (node, change) in reply.events {
            self.cx.log_state_change(node, None, change);
        }
        self.cx.reply(entry.command.id, reply.response);
    }

    fn fail_turn(&mut self, turn: Turn, unconfirmed: &Refusal) {
        for name in &turn.locks.names {
            self.leases.pause_lock(&self.cx, name);
        }
        turn.entries.into_iter().for_each(|entry| self.answer_unconfirmed(entry, unconfirmed));
    }

    /// Answers the commands that have timed out while the write of their turn continues for the others.
    pub(super) fn answer_timed_out(&mut self, id: TurnId) {
        let Some(turn) = self.pipeline.turns.all.get_mut(&id) else { return };
        // The write itself ends with the last deadline.
        if turn.until() <= self.cx.now.boot {
            return;
        }
        let expired: Vec<_> = turn.entries.extract_if(.., |entry| entry.command.until <= self.cx.now.boot).collect();
        for entry in expired {
            let message = "not confirmed by a majority in time (indeterminate)";
            let hint = "the change may still take effect; check `collective status`, then read the value again";
            self.answer_unconfirmed(entry, &Refusal::new(ErrorCode::Indeterminate, message, hint));
        }
    }

    fn answer_unconfirmed(&mut self, entry: Entry, unconfirmed: &Refusal) {
        let refusal = match entry.reply {
            Some(reply) if reply.has_effect => unconfirmed.clone(),
            _ => try_again("timed out waiting for a majority of the voters"),
        };
        self.cx.reply(entry.command.id, refusal);
    }
}
