//! This member's standing in its site (R12, R20), and what a roster with other sites means for its work.

use collective_api::{EventKind, Standing};
use collective_types::roster::{Roster, SitePhase};

use crate::context::About;
use crate::core::Core;

impl Core {
    /// Derives the standing for the nodes of this member's site. Call it after that for the collective.
    pub(super) fn update_site_standing(&mut self, has_quorum: bool) {
        let now = self.cx.now.boot;
        if has_quorum {
            self.leases.site.tenure.on_quorum(now);
        }

        match self.leases.site.standing {
            Standing::Isolated if has_quorum => {
                self.leases.site.standing = Standing::Rejoining;
                self.leases.regained_at = now;
                self.data.barrier.site_resync = self.data.barrier.begin();
            }
            Standing::Rejoining | Standing::Seated if !has_quorum && self.leases.changing_over.is_none() => {
                self.on_site_quorum_lost();
            }
            _ => {}
        }

        // R12: in a site, a read barrier with its quorum serves as the resync.
        if self.leases.site.standing == Standing::Rejoining {
            self.data.note_barrier_progress();
            if self.data.has_resynced_with_site(&self.cx) {
                self.leases.site.standing = Standing::Seated;
                self.cx.changed.all = true;
                self.leases.holder.renew_now();
            }
        }

        // R20: a site works alone while it has its own quorum, but not that of the collective.
        let is_autonomous = self.leases.site.standing == Standing::Seated
            && self.leases.standing != Standing::Seated
            && self.cx.site().is_some_and(|site| site.phase == SitePhase::Active);
        let was_autonomous = std::mem::replace(&mut self.cx.is_autonomous, is_autonomous);
        self.cx.changed.all |= is_autonomous != was_autonomous;

        // What it writes meanwhile is tracked until the collective has it.
        if is_autonomous && !was_autonomous {
            self.data.on_autonomous(&mut self.cx);
        } else if self.leases.standing == Standing::Seated {
            self.data.await_merge(&mut self.cx);
        }
    }

    fn on_site_quorum_lost(&mut self) {
        self.leases.site.standing = Standing::Isolated;
        if let Some(name) = self.cx.site().map(|site| site.name.clone()) {
            let message = format!("the quorum of site {name} is lost; writes and actions on its nodes are refused");
            self.cx.log(EventKind::QuorumLost, About::nothing(), message);
        }
        self.leases.release_site_lock(&self.cx);
        self.data.writes.abort_if(&self.cx, |scope| scope.is_local);
        self.give_up_unseated();
    }

    /// Aborts the work that depends on a quorum which this member has lost.
    pub(super) fn give_up_unseated(&mut self) {
        if self.leases.has_any_seat() {
            self.ownership.give_up_unseated(&mut self.cx, &mut self.leases, &mut self.services);
        } else {
            self.ownership.stop_all(&mut self.cx, &mut self.services);
            self.leases.holder.release_all(self.cx.now.boot);
        }
    }

    /// Applies the sites of a roster that has just replaced `before`.
    pub(super) fn adopt_sites(&mut self, before: &Roster) {
        self.leases.site.tenure.on_roster(before, &self.cx.roster);
        let (old, new) = (before.sites(), self.cx.roster.sites().clone());
        if *old == new {
            return;
        }

        // If this member's own site has changed, its standing and its lock there do not carry over.
        let (own_before, own) = (old.of_member(self.cx.me), new.of_member(self.cx.me));
        if own_before != own {
            self.leases.site.tenure.on_site_change();
        }
        if !own_before.zip(own).is_some_and(|(before, now)| before.name == now.name && before.is_like(now)) {
            // Until the joint phase ends, the collective has all that the new site needs.
            let is_seated = own.is_some() && self.leases.standing == Standing::Seated;
            self.leases.site.standing = if is_seated { Standing::Seated } else { Standing::Isolated };
            self.leases.release_site_lock(&self.cx);
        }
        self.cx.is_autonomous &= own.is_some_and(|site| site.phase == SitePhase::Active);

        // R7: the claims that removed members of a site have confirmed may still be in force.
        if old.iter().flat_map(|site| &site.members).any(|id| self.cx.roster.member(*id).is_none()) {
            self.leases.voter.on_epoch(true, self.cx.now.boot);
        }

        // Work in progress was planned for the former quorums.
        if new.iter().any(|site| old.get(&site.name).is_none_or(|old| !old.is_like(site))) {
            self.data.writes.on_new_site(&self.cx);
            self.on_new_site();
        }
        self.data.reconfirm_writes(&mut self.cx);
        self.ownership.give_up_unseated(&mut self.cx, &mut self.leases, &mut self.services);
    }
}
