//! This member's standing in the collective (R12), and what it does when it loses or regains quorum.
//!
//! ```text
//!   Isolated ─(grants from a majority)─> Rejoining ─(resynced with a majority)─> Seated
//!       ^──────────────────── the grants expire ┴────────────────────────────────────┘
//! ```

use std::time::Duration;

use collective_api::{EventKind, Standing};
use collective_protocols::record::Record;
use collective_types::safeguards::RESYNC_FIRST;

use crate::context::About;
use crate::core::Core;

/// An upper bound on the restarts and votes that a rolled-back disk has lost. If it is too low, the counters jump
/// again.
const FORGOTTEN_MAX: u64 = 1 << 16;

impl Core {
    /// R12: a session is isolated, then rejoining, then seated.
    pub(super) fn update_standing(&mut self) {
        let now = self.cx.now.boot;
        let has_quorum = self.view().is_quorate(now);
        let has_site_quorum = self.leases.has_site_quorum(&self.cx, now);
        if has_quorum {
            self.leases.tenure.on_quorum(now);
        }

        // A new roster invalidates all grants. The grace period for that ends once every quorum that this member had
        // is renewed, or its time is up.
        let before = self.leases.standing;
        let is_renewed = (has_quorum || before == Standing::Isolated)
            && (has_site_quorum || self.leases.site.standing == Standing::Isolated);
        if is_renewed || self.leases.changing_over.is_some_and(|until| until <= now) {
            self.leases.changing_over = None;
        }

        match before {
            Standing::Isolated if has_quorum => {
                self.leases.standing = Standing::Rejoining;
                self.on_quorum_regained();
            }
            Standing::Rejoining | Standing::Seated if !has_quorum && self.leases.changing_over.is_none() => {
                self.leases.standing = Standing::Isolated;
                self.on_quorum_lost();
            }
            _ => {}
        }

        // R12: the member may have missed writes, so it must not elect or write before it has resynced.
        if self.leases.standing == Standing::Rejoining {
            if RESYNC_FIRST.requires(self.data.has_resynced(&self.cx)) {
                self.leases.standing = Standing::Seated;
                self.cx.changed.all = true;
                // The next lease requests tell the others that this member can manage nodes.
                self.leases.holder.renew_now();
                self.finish_first_sync();
            } else {
                self.data.compare_with_new_voters(&mut self.cx);
            }
        }
        debug_assert!(
            has_quorum || self.leases.standing == Standing::Isolated || self.leases.changing_over.is_some(),
            "only a change of the roster lets a member keep its standing without quorum"
        );
        self.update_site_standing(has_site_quorum);

        // Requests that arrived during the grace period have waited for its outcome.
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
    pub(super) fn detect_rollback(&mut self) {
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

    /// Records that a new member has the data of its collective. If a crash loses the record, the next resync counts.
    fn finish_first_sync(&mut self) {
        if std::mem::take(&mut self.cx.life.awaits_first_sync) {
            self.cx.save(vec![Record::Synced], Vec::new());
        }
    }

    /// Starts the resync that a member needs before it is seated again.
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

        // Members that seemed down may only have been on the other side of a partition.
        let outs = self.peers.swim.reconsider(self.cx.now.boot);
        self.peers.on_swim(&mut self.cx, outs);

        // R12 requires only the voters. Changes that only other members hold show in the roots that those publish.
        self.data.resynced.clear();
        let linked: Vec<_> =
            self.cx.roster.voters().iter().copied().filter(|id| self.cx.links.contains_key(id)).collect();
        linked.into_iter().for_each(|id| self.data.compare_with(&mut self.cx, id));
    }

    /// Ends everything that needs the quorum of the collective.
    fn on_quorum_lost(&mut self) {
        let quorum = self.leases.holder.quorum(&self.cx.roster, self.cx.now.boot);
        // A member that was frozen notices the loss long after its grants have expired.
        let now = self.cx.now.boot;
        self.leases.isolated_since =
            Some(self.leases.holder.quorum_until(&self.cx.roster).map_or(now, |end| end.min(now)));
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

        // The majority may now give this member's nodes and locks to others, and cannot confirm its writes.
        self.give_up_unseated();
        self.leases.release_collective_locks(&self.cx);
        self.data.writes.abort_if(&self.cx, |scope| !scope.is_local);
        self.membership.forget_written_intent();
    }
}
