//! The phase of the update that continues replication and writes, and resumes whatever has waited for a write.

use collective_api::Refusal;

use crate::core::Core;
use crate::data::writes::OnConfirmed;

impl Core {
    /// Continues all work on documents. Each step of a name check may begin a write or a read barrier.
    pub(super) fn update_data(&mut self) {
        self.continue_data();
        while self.ownership.check_names(&mut self.cx, &mut self.leases, &mut self.data, &mut self.services) {
            self.continue_data();
        }
        self.data.compact(&mut self.cx);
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
}
