//! Simulates the queue of a busy daemon, in which actions on simulated machines wait before they start.

use collective_api::{ActionResult, ErrorCode, Refusal};
use collective_core::event::{Event, Invocation, InvocationId};
use collective_types::name::NodeName;
use collective_types::time::Instant;

use super::World;
use crate::fault::MS;
use crate::mix::Purpose;

/// How many actions of a thousand have to wait, and for how many milliseconds at most.
const QUEUED_PERMILLE: u64 = 300;
const WAIT_MS_MAX: u64 = 4_000;
/// How often to check whether a paused daemon has resumed.
const RESUME_POLL: u64 = 20 * MS;

/// An action that has not started.
#[derive(Debug)]
pub(super) struct QueuedAction {
    invocation: Invocation,
    /// The end of the lease, on the member's clock.
    until: Instant,
}

impl World {
    /// Starts an action for a core, at once or after a wait.
    pub(super) fn queue_or_run(&mut self, at: usize, id: InvocationId, invocation: Invocation, until: Instant) {
        let mix = self.mix.fork(Purpose::Job, self.queued);
        if !self.has_machine(&invocation.node) || !mix.chance(Purpose::Machine, 0, QUEUED_PERMILLE) {
            return self.run_invocation(at, id, invocation, until);
        }
        self.count("action queued");
        let life = self.hosts[at].life;
        self.action_queue.insert((at, life, id), QueuedAction { invocation, until });
        self.then(mix.range(Purpose::Machine, 1, 1, WAIT_MS_MAX) * MS, move |world| world.start_queued(at, life, id));
    }

    fn start_queued(&mut self, at: usize, life: u64, id: InvocationId) {
        let is_alive = self.hosts[at].life == life && self.hosts[at].is_up();
        if is_alive && self.is_paused(at) {
            return self.then(RESUME_POLL, move |world| world.start_queued(at, life, id));
        }
        match self.action_queue.remove(&(at, life, id)) {
            Some(queued) if is_alive && self.hosts[at].now(self.time).boot < queued.until => {
                self.run_invocation(at, id, queued.invocation, queued.until);
            }
            Some(queued) if is_alive => self.report_not_started(at, id, queued.invocation),
            _ => {}
        }
    }

    /// Changes the deadline of an action. Returns whether it is in the queue.
    pub(super) fn extend_queued(&mut self, at: usize, id: InvocationId, until: Instant) -> bool {
        let Some(queued) = self.action_queue.get_mut(&(at, self.hosts[at].life, id)) else { return false };
        queued.until = until;
        true
    }

    /// Takes an action out of the queue. One that has started goes on.
    pub(super) fn withdraw(&mut self, at: usize, id: InvocationId) {
        if let Some(queued) = self.action_queue.remove(&(at, self.hosts[at].life, id)) {
            self.count("action withdrawn");
            self.report_not_started(at, id, queued.invocation);
        }
    }

    /// Takes all actions for a node out of a member's queue.
    pub(super) fn withdraw_all_for(&mut self, at: usize, node: &NodeName) {
        let life = self.hosts[at].life;
        let theirs =
            self.action_queue.iter().filter(|(key, it)| (key.0, key.1) == (at, life) && it.invocation.node == *node);
        for id in theirs.map(|((_, _, id), _)| *id).collect::<Vec<_>>() {
            self.withdraw(at, id);
        }
    }

    fn report_not_started(&mut self, at: usize, id: InvocationId, invocation: Invocation) {
        let refusal = Refusal::new(ErrorCode::TryAgain, "the action was not started", "");
        let result = ActionResult::not_run(invocation.node, Some(self.hosts[at].name.clone()), refusal);
        self.handle_later(
            MS,
            at,
            Event::JobDone { id, result: ActionResult { token: Some(invocation.token), ..result } },
        );
    }
}
