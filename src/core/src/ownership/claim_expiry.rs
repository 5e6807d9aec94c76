//! Computes how long a confirmed claim lets this member act for a node (R5), and gives up claims that have expired.

use std::collections::BTreeSet;

use collective_types::manager_record::FencingToken;
use collective_types::name::NodeName;
use collective_types::safeguards::ASK_EACH_TIME;
use collective_types::time::Instant;

use crate::context::Context;
use crate::event::{EVERY_HOOK, Effect};
use crate::leases::Leases;
use crate::ownership::Ownership;
use crate::ownership::claims::ClaimState;
use crate::ownership::workload::Workload;

impl Ownership {
    /// Returns when this member's right to act for a node ends; none if it has no such right at this moment (R5). The
    /// result is never cached.
    pub(crate) fn right_to_act(&self, cx: &Context, leases: &Leases, node: &NodeName, now: Instant) -> Option<Instant> {
        self.acts_until(cx, leases, node).filter(|until| ASK_EACH_TIME.requires(*until > now))
    }

    /// Returns whether this member has the [right to act](Self::right_to_act) for a node.
    pub(crate) fn acts(&self, cx: &Context, leases: &Leases, node: &NodeName, now: Instant) -> bool {
        self.right_to_act(cx, leases, node, now).is_some()
    }

    /// Returns until when this member acts for a node if nothing changes. That time may have passed already.
    pub(crate) fn acts_until(&self, cx: &Context, leases: &Leases, node: &NodeName) -> Option<Instant> {
        if cx.removed.is_none() { self.claim_valid_until(cx, leases, node) } else { None }
    }

    /// Returns whether a lease that ends at `until` was renewed on time. If not, this member is overloaded or
    /// partitioned, and must not begin anything that could delay the renewal further.
    pub(crate) fn is_renewed(cx: &Context, until: Instant) -> bool {
        until.since(cx.now.boot) >= cx.roster.timing.usable() * 3 / 5
    }

    /// Returns until when this member may continue to act for a node. That time may have passed already.
    ///
    /// This follows from R5, and from R4 when a collective of one gets its second vote: see
    /// [`Self::own_vote_holds_until`].
    fn claim_valid_until(&self, cx: &Context, leases: &Leases, node: &NodeName) -> Option<Instant> {
        let token = self.token(node)?;
        let until = leases.holder.acts_until(&cx.roster, self.claims.id(node));
        if until.is_some_and(|until| until > cx.now.boot) {
            until
        } else {
            until.max(self.own_vote_holds_until(cx, leases, node, token))
        }
    }

    /// Returns until when no other member can hold a node of this member, although the other one of two voters has not
    /// confirmed the claim.
    ///
    /// A new voter confirms no claims for a while (R7). But another member's claim needs both voters, and this one
    /// refuses it while it records this member as the holder (R4). The other voter's grant vouches for the roster: if
    /// it adopts one in which this vote is not needed, new claims wait there until the grant has expired (R7).
    fn own_vote_holds_until(
        &self,
        cx: &Context,
        leases: &Leases,
        node: &NodeName,
        token: FencingToken,
    ) -> Option<Instant> {
        let is_one_of_two = cx.roster.voters().len() == 2 && cx.is_voter();
        if !is_one_of_two || cx.roster.sites().of_id(self.claims.id(node)).is_some() {
            return None;
        }
        let (holder, term, expiry) = leases.voter.holder(self.claims.id(node), cx.now.boot)?;
        let quorum_until = leases.holder.quorum_until(&cx.roster)?;
        (holder == cx.me && term == token.term).then(|| expiry.min(quorum_until))
    }

    /// Gives up claims that lapsed while quorum was held, so that they are made again with a higher term.
    ///
    /// A voter that knows a higher term from the other side of a partition refuses a claim permanently. If one of the
    /// voters that confirmed the claim then fails, it has no majority left. Claims are given one more round, because
    /// grants may be on their way.
    pub(crate) fn give_up_lapsed(&mut self, cx: &mut Context, leases: &mut Leases, workload: &mut impl Workload) {
        let now = cx.now.boot;
        if now < self.lapse_check_at {
            return;
        }
        self.lapse_check_at = now + cx.roster.timing.renewal();

        // Without any quorum, all claims lapse, and the change of standing gives them up.
        let grants = leases.holder.under(&cx.roster);
        let quorum_until = grants.quorum_until().max(grants.site_quorum_until()).filter(|until| *until > now);
        let Some(quorum_until) = quorum_until else { return };

        // Usually one majority confirms all claims, and none needs to be examined.
        if grants.all_at_once_until(now).is_some() {
            self.lapsed.clear();
            self.keep_hooks(cx, quorum_until);
            return;
        }

        let lapsed = self.lapsed_claims(cx, leases);
        self.keep_hooks(cx, quorum_until);

        // Give up the claims that had also lapsed at the previous check.
        let before = std::mem::replace(&mut self.lapsed, lapsed);
        let twice: Vec<_> = before.intersection(&self.lapsed).cloned().collect();
        for node in twice {
            self.give_up(cx, leases, workload, &node);
            cx.changed.nodes.insert(node);
        }
    }

    /// Returns the nodes whose confirmed claim has no majority at this moment.
    fn lapsed_claims(&self, cx: &Context, leases: &Leases) -> BTreeSet<NodeName> {
        let now = cx.now.boot;
        let grants = leases.holder.under(&cx.roster);
        let mut lapsed = BTreeSet::new();

        // Both are sorted, so no node needs a lookup: there may be a hundred thousand.
        let mut claims = grants.all_until().peekable();
        for (node, state) in &self.claims.by_node {
            while claims.next_if(|(claimed, _)| *claimed < node).is_some() {}
            let confirmed_until = match self.claims.id(node) {
                // A renamed node is claimed under its ID, which is sorted elsewhere.
                id if id != node => grants.acts_until(id),
                _ => claims.peek().filter(|(claimed, _)| *claimed == node).and_then(|(_, until)| *until),
            };

            let until = match state {
                ClaimState::Waiting { .. } | ClaimState::Claiming { .. } => continue,
                ClaimState::Recording { .. } => confirmed_until,
                ClaimState::Acting { token } => {
                    let until = confirmed_until.filter(|until| *until > now);
                    until.or_else(|| self.own_vote_holds_until(cx, leases, node, *token))
                }
            };
            if until.is_none_or(|until| until <= now) {
                lapsed.insert(node.clone());
            }
        }
        lapsed
    }

    /// Extends the deadline of the hooks that act for nodes, each to [`Self::acts_until`] of its node and at most to
    /// `until`.
    ///
    /// Thousands may wait after a failover. One node whose claim lapses must not end the hooks of the others.
    fn keep_hooks(&self, cx: &mut Context, until: Instant) {
        if self.acting_count() > 0 && cx.now.boot < self.hooks_until {
            cx.out.push(Effect::Extend { id: EVERY_HOOK, until });
        }
    }
}
