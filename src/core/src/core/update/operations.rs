//! The phases of the update that involve the operations layer: BMC probes, fitness, node states, services and actions.

use collective_protocols::fitness::{Condition, Fault};

use crate::context::Context;
use crate::context::fitness::Circumstances;
use crate::core::Core;
use crate::operations::actions::ActionInputs;
use crate::ownership::candidates::ends_actions;
use crate::peers::Peers;

impl Core {
    /// Finds out whether this member reaches its BMCs, and hands over the nodes that only a standby reaches.
    pub(super) fn probe_bmcs(&mut self) {
        let Self { cx, leases, data, ownership, services, states, actions, .. } = self;
        actions.update_second_opinions(cx, leases, data, ownership, services, states);
        actions.probe_unreached_bmcs(cx, leases, data, ownership);
        actions.survey_bmcs(cx, leases, data, ownership);
    }

    /// Derives whether this member can work, and ends the commands that would wait for its disk in vain.
    pub(super) fn update_fitness(&mut self) {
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

    /// Tells the mesh which nodes keep their manager until a running action ends.
    pub(super) fn report_busy_nodes(&mut self) {
        let mut busy = self.actions.busy_nodes();
        // A drain that does not wait for actions takes their nodes, too.
        if !busy.is_empty() && ends_actions(&self.data.documents, self.cx.me) {
            busy.clear();
        }
        self.ownership.keep_busy(busy);
    }

    /// Stores the node states that monitors have reported, and the boots that this member has started.
    pub(super) fn store_node_states(&mut self) {
        self.states.update(&mut self.cx, &mut self.data, &self.ownership);

        let power_ons = self.actions.take_powered_on();
        let puts = self.view().boot_data().puts_after_power_on(&power_ons);
        if !puts.is_empty() {
            self.data.write_in_background(&mut self.cx, puts);
        }
    }

    /// Starts and stops the services and actions of this member's nodes.
    pub(super) fn update_operations(&mut self) {
        // These two may release or hand over a node, on which no action must start below.
        self.services.update(&mut self.cx, &mut self.leases, &mut self.data, &mut self.ownership, &mut self.states);
        self.actions.hand_over(&mut self.cx, &self.leases, &mut self.data, &mut self.ownership);

        // The scheduler must know which nodes jobs have in progress before it starts an action on one.
        self.update_job_holds();
        let Self { cx, peers, leases, data, ownership, services, actions, .. } = self;
        actions.update(cx, ActionInputs { peers, leases, data, ownership, services });

        // The audit records written just now share one round of the read barrier. The data phase has already run, so
        // the round is begun here.
        if actions.awaits_barrier(data.barrier.next_round()) {
            data.barrier.begin();
            data.update_barrier(cx);
        }
    }
}

/// Returns whether this member reaches no BMC because its `bmc` program is broken, while that of another manager works.
fn lacks_bmc_program(cx: &Context, peers: &Peers) -> bool {
    let is_broken = |id| peers.condition(cx, id).has(Fault::BmcProgramBroken);
    is_broken(cx.me)
        && cx.roster.members().any(|other| other.role.manages() && peers.is_up(cx, other.id) && !is_broken(other.id))
}
