//! Recomputes the derived state after an event. [`Core::update`] lists the phases, and the reason for each one's place.
//!
//! This is the only place where derived state is computed. The order of the phases is also the order of their effects.

mod data;
mod operations;

use std::time::Duration;

use collective_protocols::lease::LeaseRelease;
use collective_protocols::message::Message;

use crate::core::Core;
use crate::event::Effect;

/// How long a clean stop may take to hand over nodes.
const STOP_WITHIN: Duration = Duration::from_millis(400);

impl Core {
    /// Derives everything that follows from the state. Each phase may rely on the ones before it.
    pub(crate) fn update(&mut self) {
        self.update_before_data();
        self.update_data();
        self.update_after_data();
        self.schedule_wake();
    }

    fn update_before_data(&mut self) {
        // A name may stand for another node now (R19), which must be known before anything acts on that name.
        self.note_name_changes();

        // An unfit member must not be elected below, and its BMC probes are part of its fitness. A finished probe also
        // ends an action, whose node is then free to move.
        self.probe_bmcs();
        self.update_fitness();

        if self.cx.removed.is_none() {
            self.update_mesh();
        } else {
            // R8: a removed member only gives up its standing, and ends the requests that still wait.
            self.update_standing();
            self.update_site_changes();
        }
        // Only now is it known whether a member has got its vote, or will not get it.
        self.answer_vote_requests();

        // Jobs issue commands and claim leases, which the data phase sends together with those of the mesh.
        self.update_jobs();
    }

    fn update_after_data(&mut self) {
        // Operations run only on nodes whose manager records the data phase has confirmed.
        self.update_operations();

        // These depend on what all other phases have left unfinished.
        self.expire_requests();
        self.update_stop();
    }

    /// Derives who is alive, whether this member has quorum, who is on the roster, and who manages which node.
    fn update_mesh(&mut self) {
        // Whether this member's own vote counts must be settled before its quorum is counted.
        self.detect_failures();
        self.update_standing();

        // Only a member with quorum changes the roster, and only the leader that results distributes keys.
        self.update_roster();
        self.update_keys();

        // Claims follow renames first, or the election would take a renamed node for a removed one and release it.
        self.follow_renames();
        if self.view().may_manage() {
            self.update_managers();
            // A member stores states only for the nodes that it still manages.
            self.store_node_states();
        }

        // Gossip reports the standing and the number of nodes that the phases above have derived.
        self.publish_facts();
    }

    /// Recomputes only the state that depends on stored values. That is sufficient while the member [is
    /// settled](super::wake::Derived::is_settled).
    pub(crate) fn update_values(&mut self) {
        self.publish_facts();
        self.skip(Self::update_before_data);
        self.update_data();
        self.skip(Self::update_after_data);
        self.schedule_wake();
    }

    /// Omits phases that have nothing to do. A simulation runs them to assert that.
    fn skip(&mut self, phases: fn(&mut Self)) {
        if !self.checks_skipped_updates {
            return;
        }
        let pending = |core: &Self| (core.cx.out.to_self.len(), core.leases.holder.next_due(&core.cx.roster));
        let (effects, messages) = (self.cx.out.effects().len(), pending(self));
        phases(self);
        let added = &self.cx.out.effects()[effects..];
        assert!(added.is_empty(), "a skipped update would have had effects: {added:?}");
        assert_eq!(pending(self), messages, "a skipped update would have sent messages or changed claims");
    }

    /// Passes on which node names were given up or newly taken since the last update.
    fn note_name_changes(&mut self) {
        self.actions.note_vacated(&std::mem::take(&mut self.cx.changed.vacated));
        if std::mem::take(&mut self.cx.changed.has_new_names) {
            self.ownership.on_new_names();
        }
    }

    /// Probes the other members, and checks whether this member's own disk was rolled back (R9) or has recovered its
    /// lost data (R14).
    fn detect_failures(&mut self) {
        self.peers.probe(&mut self.cx);
        self.detect_rollback();
        self.data.update_refill(&mut self.cx, &mut self.leases);
    }

    /// Determines the leader, and advances the changes of the roster.
    fn update_roster(&mut self) {
        self.peers.unreached = self.leases.find_unreached(&self.cx, &self.peers);
        self.membership.update_leader(&mut self.cx, &self.peers, &self.leases);

        // Requested changes come first. Housekeeping adds those that the leader makes by itself.
        self.update_site_changes();
        self.membership.update_site_replacements(&mut self.cx, &self.peers, &self.leases);
        self.membership.update_changes(&mut self.cx, &mut self.peers, &self.leases, &mut self.data);
        self.membership.housekeep(&mut self.cx, &mut self.peers, &self.leases, &mut self.data);
    }

    /// Maintains the keys that encrypt secrets: the leader those of the collective, and a site's first member those of
    /// its site.
    fn update_keys(&mut self) {
        let is_leader = self.membership.leader == self.cx.name;
        if is_leader && self.view().may_manage() && !self.cx.is_autonomous {
            self.data.distribute_data_keys(&mut self.cx, &self.peers);
        } else {
            self.data.leave_keys();
        }

        let is_first = self.view().is_first_in_site();
        self.data.renew_site_secrets(&mut self.cx, is_first);
        if is_first && !self.cx.is_autonomous {
            self.data.acknowledge_revocations(&mut self.cx);
        }
    }

    /// R19: moves the claims and the actions of renamed nodes to their new names.
    fn follow_renames(&mut self) {
        let renamed = self.ownership.follow_renames(&mut self.cx, &mut self.leases, &mut self.data, &mut self.services);
        self.actions.follow_renames(&mut self.cx, &renamed);
    }

    /// Repeats the elections whose inputs have changed, and claims or releases nodes accordingly.
    fn update_managers(&mut self) {
        self.report_busy_nodes();
        self.ownership.update(&mut self.cx, &self.peers, &mut self.leases, &mut self.data, &mut self.services);
    }

    /// Gossips the facts about this member that have changed.
    fn publish_facts(&mut self) {
        let own = self.view().own();
        self.peers.publish(&mut self.cx, own);
    }

    /// Ends the queries to other members and the joins that have timed out.
    fn expire_requests(&mut self) {
        self.questions.update(&mut self.cx);
        self.membership.forget_silent_joiners(&self.cx);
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

    /// Halts a stopping member once its saves are durable, or its time is up.
    fn update_stop(&mut self) {
        if let Some(until) = self.cx.stopping
            && (self.cx.out.saves.is_empty() || self.cx.now.boot >= until)
        {
            self.halted = true;
            self.cx.out.push(Effect::Halt);
        }
    }
}
