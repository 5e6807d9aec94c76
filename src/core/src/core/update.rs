//! Recomputes the derived state after an event: standing (R12), leader, managers, housekeeping and the next wake-up.
//!
//! This is the only place where derived state is computed.

use std::time::Duration;

use collective_api::{EventKind, Standing};
use collective_protocols::lease::LeaseRelease;
use collective_protocols::message::Message;
use collective_types::safeguards::RESYNC_FIRST;

use crate::context::About;
use crate::core::Core;
use crate::data::writes::{Ended, OnConfirmed};
use crate::event::Effect;
use crate::ownership::actions::ActionInputs;
use crate::ownership::candidates::ends_actions;

/// How long a clean stop may take to hand over nodes.
const STOP_WITHIN: Duration = Duration::from_millis(400);
/// More runs and votes than an old disk can have forgotten. If it is not enough, the counters leap once more.
const FORGOTTEN_MAX: u64 = 1 << 16;

impl Core {
    /// Derives everything that follows from the state, in a fixed order: a later step may rely on an earlier one.
    pub(crate) fn update(&mut self) {
        if self.cx.removed.is_none() {
            self.peers.probe(&mut self.cx);
            self.heed_later_run();
            self.data.update_refill(&mut self.cx, &mut self.leases);
            self.update_standing();
            self.membership.update_leader(&mut self.cx, &self.peers, &self.leases);
            self.membership.update_changes(&mut self.cx, &mut self.peers, &self.leases, &mut self.data);
            self.membership.housekeep(&mut self.cx, &mut self.peers, &self.leases, &mut self.data);
            if self.parts().may_manage() && self.membership.leader == self.cx.name {
                self.data.distribute_data_keys(&mut self.cx, &self.peers);
            } else {
                self.data.leave_keys();
            }
            if self.parts().may_manage() {
                let is_leader = self.membership.leader == self.cx.name;
                self.data.merge_lists(&mut self.cx, &self.peers);
                self.data.resolve_duplicate_names(&mut self.cx, is_leader);
                if is_leader {
                    self.repair_interrupted_renames();
                }
            }
            if self.data.has_stale_edits() && self.parts().may_manage() {
                self.data.repeat_stale_edits(&mut self.cx);
            }
            if self.parts().may_manage() {
                let mut busy = self.actions.busy_nodes();
                if !busy.is_empty() && ends_actions(&self.data.documents, self.cx.me) {
                    busy.clear();
                }
                self.ownership.keep_busy(busy);
                self.ownership.update(&mut self.cx, &self.peers, &mut self.leases, &mut self.data);
                self.states.update(&mut self.cx, &mut self.data, &self.ownership);
            }
            let may_manage = self.parts().may_manage();
            self.leases.send_requests(&mut self.cx, may_manage);
            let own = self.parts().own();
            self.peers.publish(&mut self.cx, own);
        } else {
            self.update_standing();
        }
        self.update_data();
        self.data.keep_snapshots(&mut self.cx, &self.peers);
        self.ownership.update_services(&mut self.cx, &mut self.leases, &mut self.data, &mut self.states);
        self.actions.hand_over(&mut self.cx, &self.leases, &mut self.data, &mut self.ownership);
        let parts =
            ActionInputs { peers: &self.peers, leases: &self.leases, data: &self.data, ownership: &self.ownership };
        self.actions.update(&mut self.cx, parts);
        if let Some(after) = self.actions.await_reservations() {
            self.data.catch_up(&mut self.cx, after);
        }
        self.questions.update(&mut self.cx);
        self.membership.forget_silent_joiners(&self.cx);
        self.update_stop();
        self.schedule_wake();
    }

    /// Derives only what follows from values. That is enough while the member
    /// [is settled](super::wake::Derived::is_settled).
    pub(crate) fn update_values(&mut self) {
        let (may_manage, own) = (self.parts().may_manage(), self.parts().own());
        self.leases.send_requests(&mut self.cx, may_manage);
        self.peers.publish(&mut self.cx, own);
        self.update_data();
        self.data.keep_snapshots(&mut self.cx, &self.peers);
        self.schedule_wake();
    }

    /// R12: a session is isolated, then rejoining, then seated.
    fn update_standing(&mut self) {
        let quorate = self.parts().is_quorate(self.cx.now.boot);
        if quorate {
            self.leases.tenure.on_quorum(self.cx.now.boot);
        }
        if quorate || self.leases.changing_over.is_some_and(|until| until <= self.cx.now.boot) {
            self.leases.changing_over = None;
        }
        let before = self.leases.standing;
        self.leases.standing = match (quorate || self.leases.changing_over.is_some(), before) {
            (false, _) => Standing::Isolated,
            (true, Standing::Isolated) => Standing::Rejoining,
            (true, standing) => standing,
        };
        match (before, self.leases.standing) {
            (Standing::Isolated, Standing::Rejoining) => self.on_quorum_regained(),
            (Standing::Rejoining | Standing::Seated, Standing::Isolated) => self.on_quorum_lost(),
            _ => {}
        }
        if self.leases.standing == Standing::Rejoining {
            if RESYNC_FIRST.requires(self.data.has_resynced(&self.cx)) {
                self.leases.standing = Standing::Seated;
                self.cx.changed.all = true;
                self.leases.holder.renew_now();
            } else {
                self.data.compare_with_new_voters(&mut self.cx);
            }
        }
        if self.leases.changing_over.is_none() && !self.deferred.is_empty() {
            self.answer_deferred();
        }
    }

    /// R9: if others have seen a later run of this member, its disk is an old copy. Its vote does not count from then on.
    ///
    /// Its counters leap past all that it may have shown. Otherwise others would take everything it says for outdated.
    fn heed_later_run(&mut self) {
        let is_known = [self.peers.swim.take_later_run(), self.leases.holder.take_later_run()];
        if !is_known.contains(&true) {
            return;
        }
        if self.leases.on_old_disk(&mut self.cx) {
            self.data.on_old_disk(&self.cx);
        }
        let outs = self.peers.swim.leap(FORGOTTEN_MAX);
        if !outs.is_empty() {
            self.peers.on_swim(&mut self.cx, outs);
            self.membership.leap(&mut self.cx, FORGOTTEN_MAX);
        }
    }

    fn on_quorum_regained(&mut self) {
        let quorum = self.leases.holder.quorum(&self.cx.roster, self.cx.now.boot);
        self.leases.regained_at = self.cx.now.boot;
        let after = self.leases.isolated_since.take().map(|since| self.cx.now.boot.since(since)).unwrap_or_default();
        let mut message = format!("quorum is held with {} of {} votes", quorum.granted, quorum.voters);
        // A member that is alone has quorum from its start.
        if after >= Duration::from_millis(50) {
            message.push_str(&format!(", after {:.1} s without", after.as_secs_f64()));
        }
        self.cx.log(EventKind::QuorumRegained, About::nothing(), message);
        self.data.resynced.clear();
        self.data.resume_writes();
        let outs = self.peers.swim.reconsider(self.cx.now.boot);
        self.peers.on_swim(&mut self.cx, outs);
        // R12 requires only the voters. Changes that only other members hold show in the roots that those publish.
        let linked: Vec<_> =
            self.cx.roster.voters().iter().copied().filter(|id| self.cx.links.contains_key(id)).collect();
        linked.into_iter().for_each(|id| self.data.compare_with(&mut self.cx, id));
    }

    fn on_quorum_lost(&mut self) {
        let quorum = self.leases.holder.quorum(&self.cx.roster, self.cx.now.boot);
        self.leases.isolated_since = Some(self.cx.now.boot);
        self.data.resynced.clear();
        let votes = match self.cx.removed {
            Some(_) => "removed members have no vote".to_owned(),
            None => format!("{} of {} votes, {} needed", quorum.granted, quorum.voters, quorum.needed()),
        };
        let message = format!("quorum is lost: {votes}; writes and actions are refused");
        self.cx.log(EventKind::QuorumLost, About::nothing(), message);
        self.ownership.stop_all(&mut self.cx);
        self.leases.holder.release_all(self.cx.now.boot);
        self.data.expire_writes(&self.cx);
        self.membership.forget_written_intent();
    }

    /// Stops cleanly: releases all leases, so that the others need not wait for them to expire.
    pub(crate) fn on_stop(&mut self) {
        if self.cx.stopping.is_some() {
            return;
        }
        self.cx.stopping = Some(self.cx.now.boot + STOP_WITHIN);
        self.actions.stop(&mut self.cx);
        self.questions.stop(&mut self.cx);
        self.ownership.stop_all(&mut self.cx);
        self.leases.holder.release_all(self.cx.now.boot);
        let release = LeaseRelease { session: self.cx.session };
        for voter in self.cx.roster.voters().clone() {
            self.cx.send(voter, Message::LeaseRelease(release));
        }
        let outs = self.peers.swim.leave(self.cx.now.boot);
        self.peers.on_swim(&mut self.cx, outs);
    }

    /// Continues writes and comparisons, and passes on the outcome of writes.
    fn update_data(&mut self) {
        self.log.update(&mut self.cx);
        self.data.report_durable(&mut self.cx);
        self.data.finish_comparisons(&mut self.cx);
        self.data.await_new_names(&mut self.cx);
        self.poll_read_barrier();
        self.data.continue_exchanges(&mut self.cx, &self.peers, &self.leases);
        if self.data.writes.are_waiting() {
            self.data.ask_again(&mut self.cx);
            self.data.continue_writes(&mut self.cx, &self.leases);
            self.end_writes();
        }
        self.continue_name_lock();
        if self.name_lock.is_ending() {
            // Usually a majority is known to have everything already, and no event would follow.
            self.end_writes();
            self.continue_name_lock();
        }
        self.data.watch_roots(&mut self.cx, &self.peers);
    }

    fn end_writes(&mut self) {
        for (then, ended) in self.data.take_ended(&mut self.cx, &self.leases) {
            self.on_written(then, ended);
        }
    }

    /// Does what follows a write.
    fn on_written(&mut self, then: OnConfirmed, ended: Ended) {
        let outcome = match ended {
            Ended::Confirmed => Ok(()),
            Ended::Outdated(outdated) => match then {
                OnConfirmed::Reply(id, response) => return self.replan(id, response, outdated),
                _ => Ok(()),
            },
            Ended::Unconfirmed(refusal) => Err(refusal),
        };
        match (then, outcome) {
            (OnConfirmed::Reply(id, response), Ok(())) => self.cx.reply(id, *response),
            (OnConfirmed::Reply(id, _), Err(refusal)) => self.cx.reply(id, refusal),
            (OnConfirmed::Act(nodes), Ok(())) => {
                self.ownership.on_recorded(&mut self.cx, &self.leases, &self.data, &nodes);
            }
            (OnConfirmed::Act(nodes), Err(_)) => self.ownership.on_not_recorded(&nodes),
            (OnConfirmed::Announce(number), outcome) => self.states.on_written(&mut self.cx, number, outcome.is_ok()),
            (OnConfirmed::Seal, outcome) => self.on_key(outcome),
            (OnConfirmed::Flag, outcome) => self.on_flag(outcome.is_ok()),
            (OnConfirmed::Nothing, _) => {}
        }
    }

    fn update_stop(&mut self) {
        if let Some(until) = self.cx.stopping
            && (self.cx.out.saves.is_empty() || self.cx.now.boot >= until)
        {
            self.halted = true;
            self.cx.out.push(Effect::Halt);
        }
    }
}
