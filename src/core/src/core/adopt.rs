//! Applies a newly decided roster (member list) to each component in order, and handles this member's removal (R8).

use std::collections::BTreeMap;

use collective_api::{EventKind, Standing};
use collective_protocols::record::Record;
use collective_types::identity::MemberId;
use collective_types::name::MemberName;
use collective_types::roster::{Roster, Version};

use crate::context::{About, Link};
use crate::core::Core;
use crate::event::Effect;

impl Core {
    /// Puts a stored roster in force.
    pub(crate) fn adopt(&mut self, roster: Roster) {
        if !self.membership.is_newer(&self.cx, &roster) {
            return;
        }
        let voters_changed = !roster.same_voters(&self.cx.roster);
        let before = std::mem::replace(&mut self.cx.roster, roster);

        // All grants are for the previous roster. A member with quorum gets T/2 to renew them before it is isolated.
        if self.leases.standing != Standing::Isolated || self.leases.site.standing != Standing::Isolated {
            self.leases.changing_over = Some(self.cx.now.boot + self.cx.roster.longest_timing().lease() / 2);
        }

        // R16: the voter keeps the longer lease until the leases of the former timing have expired.
        self.leases.voter.set_timing(self.cx.roster.longest_timing());
        if self.cx.roster.timing != before.timing {
            self.leases.holder.on_timing_change(&before, self.cx.now.boot);
            self.peers.swim.set_timing(self.cx.roster.timing, self.cx.now.boot);
        }

        // Paxos moves on to the next epoch.
        self.leases.tenure.on_roster(&before, &self.cx.roster);
        self.membership.acceptor.on_roster(&self.cx.roster);
        let outs = self.membership.proposer.on_roster(&self.cx.roster);
        self.membership.on_proposer(&mut self.cx, &mut self.peers, &self.leases, outs);

        // Other voters form other majorities: new claims wait (R7), and pending writes are confirmed again.
        self.leases.voter.on_epoch(voters_changed, self.cx.now.boot);
        if voters_changed {
            self.data.reconfirm_writes(&mut self.cx);
        }
        if self.cx.is_voter() && !before.voters().contains(&self.cx.me) {
            self.leases.voter.on_vote(self.cx.me, &self.leases.holder, &before, self.cx.now.boot);
        }
        self.adopt_sites(&before);
        // R7: a holder sends new requests at once when it learns of an epoch.
        self.leases.holder.renew_now();

        // Watch the new members, and forget the removed ones.
        let ids: Vec<_> = self.cx.roster.ids().collect();
        self.peers.swim.set_members(ids.into_iter(), self.cx.now.boot);
        self.forget_removed();

        // Changes that were refused because their author was unknown may be acceptable now.
        self.data.restart_unfinished_comparisons(&mut self.cx);
        self.cx.changed.all = true;

        // Report the differences, among which may be this member's own name.
        if let Some(me) = self.cx.roster.member(self.cx.me) {
            self.cx.name = Some(me.name.clone());
        }
        self.membership.log_changes(&mut self.cx, &before);
        self.follow_renamings();

        // R8: a member that is no longer on the roster stops. Any other connects to the new members.
        if self.cx.roster.member(self.cx.me).is_none() {
            let notice = format!(
                "this member was taken off the roster in epoch {}; its data stays readable with --stale; to rejoin, \
                 run `collective invite {}` on a member and `collective join` here",
                self.cx.roster.version.epoch,
                self.cx.name.as_ref().map_or("NAME", |name| name.as_str()),
            );
            self.on_removed(notice);
        } else {
            self.peers.update_links(&mut self.cx);
        }
    }

    /// Drops all state about the members and keys that are no longer on the roster.
    fn forget_removed(&mut self) {
        let reached = self.cx.links.keys().chain(self.cx.relays.keys());
        let gone: Vec<_> = reached.copied().filter(|id| self.cx.roster.member(*id).is_none()).collect();
        gone.into_iter().for_each(|id| self.lose_calls(id));

        // A member that remains may have dropped the key of its link.
        let roster = &self.cx.roster;
        let is_unknown = |id: MemberId, link: &Link| {
            roster.member(id).is_none_or(|member| !member.fingerprints.contains(&link.fingerprint))
        };
        let gone: Vec<_> =
            self.cx.links.iter().filter(|(id, link)| is_unknown(**id, link)).map(|(id, _)| *id).collect();
        for id in gone {
            self.cx.links.remove(&id);
            self.data.comparisons.with.remove(&id);
            self.lose_calls(id);
        }

        let roster = &self.cx.roster;
        self.peers.conditions.retain(|id, _| roster.member(*id).is_some());
        self.peers.facts.retain(|id, _| roster.member(*id).is_some());
        self.leases.seated.retain(|id, _| roster.member(*id).is_some());
        self.leases.site.seated.retain(|id| roster.member(*id).is_some());
        self.data.acks.keep_only(|id| roster.member(*id).is_some());
        self.data.resynced.retain(|id| roster.member(*id).is_some());
        self.peers.suspicions.retain(|id, _| roster.member(*id).is_some());
        self.cx.trouble.retain(|id, _| roster.member(*id).is_some());
        self.cx.incompatible.retain(|id, _| roster.member(*id).is_some());
        self.membership.newcomers.retain(|id, _| roster.member(*id).is_some());
    }

    /// R8: a removed member locks. Its data stays readable, and the notice says how to rejoin. R11: a notice from a
    /// peer whose roster predates a recovery is ignored.
    pub(crate) fn on_removed(&mut self, notice: String) {
        let (by, notice) = read_notice(notice);
        let is_outdated = by.is_some_and(|by| by.generation < self.cx.roster.version.generation);
        if self.cx.removed.is_some() || is_outdated {
            return;
        }
        let notice =
            if self.membership.is_leaving(&self.cx) { notice_of_leave(&self.cx.name_of(self.cx.me)) } else { notice };
        self.cx.save(vec![Record::Removed(notice.clone())], Vec::new());
        self.lock(notice);
    }

    /// Ends everything that only a member may do.
    pub(crate) fn lock(&mut self, notice: String) {
        let about = self.cx.name.clone().map_or_else(About::nothing, About::member);
        self.cx.log(EventKind::MemberDeleted, about, notice.clone());
        self.cx.removed = Some(notice);
        self.membership.end_changes(&mut self.cx, &mut self.peers, &self.leases);
        self.cx.links.clear();
        self.data.comparisons.with.clear();
        self.cx.out.push(Effect::Peers { peers: Vec::new(), removed: BTreeMap::new() });
    }
}

fn notice_of_leave(name: &MemberName) -> String {
    format!(
        "this member has left the collective; its data stays readable with --stale; to rejoin, \
         run `collective invite {name}` on a member and `collective join` here"
    )
}

/// Splits a removal notice into the sender's roster version and the text for administrators.
fn read_notice(notice: String) -> (Option<Version>, String) {
    let parts = notice.strip_prefix("roster ").and_then(|rest| rest.split_once(": "));
    match parts.and_then(|(version, text)| Some((version.parse().ok()?, text.to_owned()))) {
        Some((version, text)) => (Some(version), text),
        None => (None, notice),
    }
}
