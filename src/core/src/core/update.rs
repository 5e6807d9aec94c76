//! Recomputes the derived state after an event: standing (R12), leader, managers, housekeeping and the next wake-up.
//!
//! This is the only place where derived state is computed.

use std::time::Duration;

use collective_api::{EventKind, Refusal, Standing};
use collective_protocols::fitness::{Condition, Fault};
use collective_protocols::lease::LeaseRelease;
use collective_protocols::message::Message;
use collective_types::safeguards::RESYNC_FIRST;

use crate::context::fitness::Circumstances;
use crate::context::{About, Context};
use crate::core::Core;
use crate::data::writes::OnConfirmed;
use crate::event::Effect;
use crate::operations::actions::ActionInputs;
use crate::ownership::candidates::ends_actions;
use crate::peers::Peers;

/// How long a clean stop may take to hand over nodes.
const STOP_WITHIN: Duration = Duration::from_millis(400);
/// An upper bound on the restarts and votes that a rolled-back disk has lost. If it is too low, the counters jump
/// again.
const FORGOTTEN_MAX: u64 = 1 << 16;

impl Core {
    /// Derives everything that follows from the state, in a fixed order: a later step may rely on an earlier one.
    pub(crate) fn update(&mut self) {
        self.actions.note_vacated(&std::mem::take(&mut self.cx.changed.vacated));
        if std::mem::take(&mut self.cx.changed.has_new_names) {
            self.ownership.on_new_names();
        }
        // This comes first, so that the nodes of the jobs that it ends are no longer busy below.
        let Self { cx, leases, data, ownership, services, states, actions, .. } = self;
        actions.update_second_opinions(cx, leases, data, ownership, services, states);
        actions.probe_unreached_bmcs(cx, leases, data, ownership);
        actions.survey_bmcs(cx, leases, data, ownership);
        self.update_fitness();
        if self.cx.removed.is_none() {
            self.peers.probe(&mut self.cx);
            self.detect_rollback();
            self.data.update_refill(&mut self.cx, &mut self.leases);
            self.update_standing();
            self.peers.unreached = self.leases.find_unreached(&self.cx, &self.peers);
            self.membership.update_leader(&mut self.cx, &self.peers, &self.leases);
            self.update_site_changes();
            self.membership.update_changes(&mut self.cx, &mut self.peers, &self.leases, &mut self.data);
            self.membership.housekeep(&mut self.cx, &mut self.peers, &self.leases, &mut self.data);
            if self.view().may_manage() && !self.cx.is_autonomous && self.membership.leader == self.cx.name {
                self.data.distribute_data_keys(&mut self.cx, &self.peers);
            } else {
                self.data.leave_keys();
            }
            let is_first = self.view().is_first_in_site();
            self.data.renew_site_secrets(&mut self.cx, is_first);
            if is_first && !self.cx.is_autonomous {
                self.data.acknowledge_revocations(&mut self.cx);
            }
            let renamed =
                self.ownership.follow_renames(&mut self.cx, &mut self.leases, &mut self.data, &mut self.services);
            self.actions.follow_renames(&mut self.cx, &renamed);
            if self.view().may_manage() {
                let mut busy = self.actions.busy_nodes();
                if !busy.is_empty() && ends_actions(&self.data.documents, self.cx.me) {
                    busy.clear();
                }
                self.ownership.keep_busy(busy);
                self.ownership.update(&mut self.cx, &self.peers, &mut self.leases, &mut self.data, &mut self.services);
                self.states.update(&mut self.cx, &mut self.data, &self.ownership);
                self.record_power_ons();
            }
            let own = self.view().own();
            self.peers.publish(&mut self.cx, own);
        } else {
            self.update_standing();
            self.update_site_changes();
        }
        self.answer_vote_requests();
        self.update_jobs();
        self.update_data();
        self.data.compact(&mut self.cx);
        self.services.update(&mut self.cx, &mut self.leases, &mut self.data, &mut self.ownership, &mut self.states);
        self.actions.hand_over(&mut self.cx, &self.leases, &mut self.data, &mut self.ownership);
        self.update_job_holds();
        let inputs = ActionInputs {
            peers: &self.peers,
            leases: &self.leases,
            data: &self.data,
            ownership: &self.ownership,
            services: &self.services,
        };
        self.actions.update(&mut self.cx, inputs);
        if self.actions.awaits_barrier(self.data.barrier.next_round()) {
            self.data.barrier.begin();
            self.data.update_barrier(&mut self.cx);
        }
        self.questions.update(&mut self.cx);
        self.membership.forget_silent_joiners(&self.cx);
        self.update_stop();
        self.schedule_wake();
    }

    /// Recomputes only the state that depends on stored values. That is sufficient while the member [is
    /// settled](super::wake::Derived::is_settled).
    pub(crate) fn update_values(&mut self) {
        let own = self.view().own();
        self.peers.publish(&mut self.cx, own);
        self.update_data();
        self.data.compact(&mut self.cx);
        self.schedule_wake();
    }

    /// Derives whether this member can work, and ends the commands that would wait for its disk in vain.
    fn update_fitness(&mut self) {
        let cx = &mut self.cx;
        cx.fitness.set(Fault::BmcsUnreachable, self.actions.unreached_bmcs());
        cx.fitness.set(Fault::BmcsSilent, self.actions.silent_bmcs());
        cx.fitness.set(Fault::ServiceStuck, self.services.stuck_nodes());

        let is_dispensable = cx.fitness.condition().has_disk_fault()
            && self.peers.have_quorum(cx, &cx.local_scope(), Condition::has_sound_disk);
        let circumstances = Circumstances {
            lease: cx.roster.timing.lease(),
            is_dispensable,
            has_evidence: self.sync_evidence.update(cx, &self.peers),
            lacks_bmcs: self.actions.lacks_bmcs() || lacks_bmc_program(cx, &self.peers),
        };
        cx.fitness.update(cx.now.boot, circumstances);

        cx.answer_overdue_saves();
        if cx.stores_nothing() {
            // Such a write may hold the write lock, for which the other members wait.
            self.data.writes.abort_if(cx, |_| true);
            self.data.barrier.release_answers(cx);
        }
    }

    /// Stores that the collective has started a boot of nodes.
    fn record_power_ons(&mut self) {
        let power_ons = self.actions.take_powered_on();
        let puts = self.view().boot_data().puts_after_power_on(&power_ons);
        if !puts.is_empty() {
            self.data.write_in_background(&mut self.cx, puts);
        }
    }

    /// R12: a session is isolated, then rejoining, then seated.
    fn update_standing(&mut self) {
        let quorate = self.view().is_quorate(self.cx.now.boot);
        if quorate {
            self.leases.tenure.on_quorum(self.cx.now.boot);
        }
        let has_site_quorum = self.leases.has_site_quorum(&self.cx, self.cx.now.boot);
        let is_renewed = (quorate || self.leases.standing == Standing::Isolated)
            && (has_site_quorum || self.leases.site.standing == Standing::Isolated);
        if is_renewed || self.leases.changing_over.is_some_and(|until| until <= self.cx.now.boot) {
            self.leases.changing_over = None;
        }
        let before = self.leases.standing;
        let is_renewing = self.leases.changing_over.is_some() && before != Standing::Isolated;
        self.leases.standing = match (quorate || is_renewing, before) {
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
        self.update_site_standing(has_site_quorum);
        self.expire_deferred();
        if self.leases.changing_over.is_none() {
            self.answer_deferred();
        }
    }

    /// R9: if others have seen a later run of this member, its disk is an old copy. Its vote does not count from then
    /// on.
    ///
    /// Its counters jump beyond all that it may have sent. Otherwise other members would reject all its messages as
    /// outdated.
    fn detect_rollback(&mut self) {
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
            None if self.cx.life.is_waiting => "this server waits to join a collective".to_owned(),
            None => format!("{} of {} votes, {} needed", quorum.granted, quorum.voters, quorum.needed()),
        };
        let except =
            self.cx.site().map(|site| format!(", except on the nodes of site {}", site.name)).unwrap_or_default();
        let message = format!("quorum is lost: {votes}; writes and actions are refused{except}");
        self.cx.log(EventKind::QuorumLost, About::nothing(), message);
        self.give_up_unseated();
        self.leases.release_collective_locks(&self.cx);
        self.data.writes.abort_if(&self.cx, |scope| !scope.is_local);
        self.membership.forget_written_intent();
    }

    /// Stops cleanly: releases all leases, so that the others need not wait for them to expire.
    pub(crate) fn on_stop(&mut self) {
        if self.cx.stopping.is_some() {
            return;
        }
        self.cx.stopping = Some(self.cx.now.boot + STOP_WITHIN);
        self.resign_jobs();
        self.actions.stop(&mut self.cx);
        self.questions.stop(&mut self.cx);
        self.ownership.stop_all(&mut self.cx, &mut self.services);
        self.leases.holder.release_all(self.cx.now.boot);
        let release = LeaseRelease { session: self.cx.session };
        for voter in self.cx.roster.grantors(self.cx.me) {
            self.cx.send(voter, Message::LeaseRelease(release));
        }
        let outs = self.peers.swim.leave(self.cx.now.boot);
        self.peers.on_swim(&mut self.cx, outs);
    }

    /// Continues all work on documents. Each step of a name check may begin a write or a read barrier.
    fn update_data(&mut self) {
        self.continue_data();
        while self.ownership.check_names(&mut self.cx, &mut self.leases, &mut self.data, &mut self.services) {
            self.continue_data();
        }
    }

    /// Continues comparisons, writes and commands, and sends the lease requests that are due.
    fn continue_data(&mut self) {
        self.log.update(&mut self.cx);
        self.data.report_durable(&mut self.cx);
        self.data.finish_comparisons(&mut self.cx);
        self.data.continue_exchanges(&mut self.cx, &self.peers, &self.leases);
        if self.data.writes.are_waiting() {
            self.data.ask_again(&mut self.cx);
            self.data.continue_writes(&mut self.cx, &self.leases);
        }
        self.end_writes();
        self.update_pipeline();
        // A command that changes nothing may be confirmed at once, and no event would follow.
        while self.end_writes() {
            self.update_pipeline();
        }
        if self.cx.removed.is_none() {
            let may_manage = self.view().may_manage();
            self.leases.send_requests(&mut self.cx, may_manage);
        }
        self.data.watch_roots(&mut self.cx, &self.peers);
    }

    /// Passes on the outcome of the writes that have ended, and returns whether there were any.
    fn end_writes(&mut self) -> bool {
        let ended = self.data.take_ended(&self.cx, &self.leases);
        let has_any = !ended.is_empty();
        ended.into_iter().for_each(|(then, outcome)| self.on_written(then, outcome));
        has_any
    }

    /// Runs the continuation of a write.
    fn on_written(&mut self, then: OnConfirmed, outcome: Result<(), Refusal>) {
        match (then, outcome) {
            (OnConfirmed::Reply(id, response), Ok(())) => self.cx.reply(id, *response),
            (OnConfirmed::Reply(id, _), Err(refusal)) => self.cx.reply(id, refusal),
            (OnConfirmed::Continue(id), outcome) => self.on_plain_write_ended(id, outcome),
            (OnConfirmed::Turn(turn), outcome) => self.on_turn_written(turn, outcome),
            (OnConfirmed::Act(nodes), Ok(())) => {
                self.ownership.on_recorded(&mut self.cx, &mut self.leases, &mut self.data, &mut self.services, &nodes);
            }
            (OnConfirmed::CheckNames, outcome) => self.ownership.on_names_stored(outcome.is_ok()),
            (OnConfirmed::Act(nodes), Err(_)) => self.ownership.on_not_recorded(&nodes),
            (OnConfirmed::Announce(number), outcome) => self.states.on_written(&mut self.cx, number, outcome.is_ok()),
            (OnConfirmed::Admit(id), outcome) => {
                self.membership.on_inherited(&mut self.cx, id, outcome.is_ok());
                self.membership.update_changes(&mut self.cx, &mut self.peers, &self.leases, &mut self.data);
            }
            (OnConfirmed::Merged, outcome) => self.data.on_merged(&mut self.cx, outcome.is_ok()),
            (OnConfirmed::JobProgress(term), outcome) => self.jobs.on_stored(&self.cx, term, outcome.is_ok()),
            (OnConfirmed::PowerOff(batch), _) => self.actions.on_withdrawal_ended(batch),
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

/// Returns whether this member reaches no BMC because its `bmc` program is broken, while that of another manager works.
fn lacks_bmc_program(cx: &Context, peers: &Peers) -> bool {
    let is_broken = |id| peers.condition(cx, id).has(Fault::BmcProgramBroken);
    is_broken(cx.me)
        && cx.roster.members().any(|other| other.role.manages() && peers.is_up(cx, other.id) && !is_broken(other.id))
}
