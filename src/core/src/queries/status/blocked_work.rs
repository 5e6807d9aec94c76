//! The health checks for work that stops because too many members have a full or hung disk.

use collective_api::{Check, Health};
use collective_protocols::fitness::Fault;
use collective_types::identity::MemberId;
use collective_types::roster::Site;

use super::tolerance::folded;
use crate::context::Scope;
use crate::view::CoreView;

impl CoreView<'_> {
    /// Returns the alerts for blocked writes and actions.
    pub(super) fn blocked_work(&self) -> Vec<Health> {
        let mut health = Vec::from_iter(self.blocked_writes());
        health.extend(self.blocked_actions(None));
        health.extend(self.cx.roster.sites().iter().filter_map(|site| self.blocked_actions(Some(site))));
        health
    }

    fn blocked_writes(&self) -> Option<Health> {
        let scope = if self.cx.is_autonomous { self.cx.local_scope() } else { Scope::default() };
        let mut refusing = scope.members(&self.cx.roster);
        refusing.retain(|id| self.is_live(*id) && self.peers.condition(self.cx, *id).refuses_writes);
        // If only this member's disk is at fault, `store` says so.
        if refusing.iter().all(|id| *id == self.cx.me)
            || self.peers.have_quorum(self.cx, &scope, |condition| !condition.refuses_writes)
        {
            return None;
        }

        let message = "writes are blocked: too many voters are down or have a full or hung disk";
        let names = folded(&self.names_of(refusing));
        let mut hint = format!("Repair the disks of {names}");
        // R20: a site writes alone only once the collective's leases have ended, and those need no disk.
        if !self.cx.is_autonomous && !self.cx.roster.sites().is_empty() {
            hint.push_str(&format!(
                "; to let the sites write on their own until then, stop collectived on {names}, which leaves all other \
                 nodes without a manager"
            ));
        }
        Some(Check::StoreMajority.finding(message, hint))
    }

    /// Returns the alert that no quorum stores the audit records for the nodes of a site, or for all other nodes.
    fn blocked_actions(&self, site: Option<&Site>) -> Option<Health> {
        let roster = &self.cx.roster;
        let is_quorum = |has: &dyn Fn(MemberId) -> bool| match site {
            Some(site) => roster.is_quorum_of(site, has),
            None => roster.is_majority(has),
        };
        let is_up = |id| self.peers.is_up(self.cx, id);
        // A lost quorum has its own alert.
        if !is_quorum(&is_up) || is_quorum(&|id| is_up(id) && self.stores_audit_records(id)) {
            return None;
        }

        let nodes = match site {
            Some(site) => format!(" at site {}", site.name),
            None if roster.sites().is_empty() => String::new(),
            None => " outside of sites".to_owned(),
        };
        let message = format!(
            "power control and other actions that change nodes are blocked{nodes}; too few members can store their \
             audit records"
        );
        // The voters break the tie in a site whose members are split evenly.
        let counts = |id: &MemberId| roster.voters().contains(id) || site.is_some_and(|site| site.members.contains(id));
        let failing = roster.ids().filter(|id| counts(id) && is_up(*id) && !self.stores_audit_records(*id));
        let hint = format!("Free space on the disks of {}, or repair them", folded(&self.names_of(failing)));
        Some(Check::ActionsBlocked.finding(message, hint))
    }

    fn stores_audit_records(&self, id: MemberId) -> bool {
        let condition = self.peers.condition(self.cx, id);
        !condition.refuses_writes && !condition.has(Fault::AuditLogUnwritable)
    }
}
