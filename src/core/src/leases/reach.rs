//! Counts the votes that each member reaches. Leases are never relayed, so where some links are missing, members differ
//! in how many voters they can lose.
//!
//! Each member gossips the voters and learners that it does not reach.

use std::collections::{BTreeMap, BTreeSet};

use collective_planner::placement::reach::Reach;
use collective_protocols::facts::UNREACHED_MAX;
use collective_protocols::liveness::Liveness;
use collective_types::identity::MemberId;

use crate::context::Context;
use crate::leases::Leases;
use crate::peers::Peers;

impl Leases {
    /// Returns who reaches which voters. A voter has failed if it is not live, runs from an old disk, or could
    /// not store the next roster.
    pub(crate) fn reach(&self, cx: &Context, peers: &Peers) -> Reach {
        let voters = cx.roster.voters().clone();
        let has_failed =
            |id: &MemberId| !self.keeps_its_place(cx, peers, *id) || peers.condition(cx, *id).refuses_writes;
        let failed = voters.iter().copied().filter(has_failed).collect();
        let mut unreached = BTreeMap::from([(cx.me, peers.unreached.clone())]);
        for (id, (facts, _)) in &peers.facts {
            let missing = facts.unreached_among(voters.iter().chain(cx.roster.learners()).copied());
            if !missing.is_empty() && cx.roster.member(*id).is_some() && self.is_live(cx, peers, *id) {
                unreached.insert(*id, missing);
            }
        }
        unreached.retain(|_, missing| !missing.is_empty());
        Reach { voters, failed, unreached }
    }

    /// Like [`Self::reach`], but counts only the voters that can make up for a lost one; see [`Self::carrying`].
    pub(crate) fn carrying_reach(&self, cx: &Context, peers: &Peers) -> Reach {
        let mut reach = self.reach(cx, peers);
        let mut carrying = self.carrying(cx, peers);
        // Gossip is the only source of information about an unreachable voter.
        carrying.extend(reach.missed_by(cx.me).filter(|id| !peers.condition(cx, *id).refuses_writes));
        reach.failed = &reach.voters - &carrying;
        reach
    }

    /// Returns the voters and learners that are alive, but have no working link to this member.
    pub(crate) fn find_unreached(&self, cx: &Context, peers: &Peers) -> BTreeSet<MemberId> {
        let all = cx.roster.voters().iter().chain(cx.roster.learners()).copied();
        all.filter(|id| *id != cx.me && self.is_unreached(cx, peers, *id)).take(UNREACHED_MAX).collect()
    }

    fn is_unreached(&self, cx: &Context, peers: &Peers, id: MemberId) -> bool {
        let lease = cx.roster.timing.lease();
        let is_silent = match self.holder.last_ack(id) {
            // The failure detector suspects a crashed voter sooner than this.
            Some(asked) if cx.roster.voters().contains(&id) => cx.now.boot.since(asked) >= lease * 2,
            _ => !cx.links.contains_key(&id),
        };
        if !is_silent {
            return false;
        }
        // A link counts as missing until it works again, even if the other member is down in the meantime.
        peers.unreached.contains(&id)
            || peers.swim.view().get(id).is_some_and(|belief| {
                // A member that has just started needs a moment to connect.
                belief.state == Liveness::Alive && cx.now.boot.since(belief.since) >= lease / 2
            })
    }
}
