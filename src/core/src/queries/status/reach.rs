//! Reports what missing links to voters mean for the quorum of other members, and why learners have no vote.

use std::collections::BTreeSet;

use collective_api::{Check, Health, Votes};
use collective_planner::placement::reach::{Reach, RemainingVotes};
use collective_types::name::MemberName;

use crate::leases::quorum::votes;
use crate::queries::status::tolerance::folded;
use crate::view::CoreView;

impl CoreView<'_> {
    /// Counts the votes of each member that survives the loss of some; none if no member is named.
    pub(crate) fn remaining_votes(&self, lost: &[MemberName]) -> Option<RemainingVotes> {
        if lost.is_empty() {
            return None;
        }
        let lost: BTreeSet<_> = lost.iter().filter_map(|name| Some(self.cx.roster.by_name(name)?.id)).collect();
        let now = self.leases.carrying_reach(self.cx, self.peers);
        let then = now.without(&lost);
        let own = Reach { failed: then.failed.clone(), ..now.clone() }.votes_of(self.cx.me);
        let mut counts = Vec::new();
        // Other members are counted only if both they and this member currently have quorum.
        if now.votes_of(self.cx.me).is_held() {
            let survivors = self.cx.roster.ids().filter(|id| self.is_live(*id) && !lost.contains(id));
            counts.extend(survivors.filter(|id| now.votes_of(*id).is_held()).map(|id| then.votes_of(id)));
        }
        counts.sort_by_key(|count| count.granted);
        let is_member = self.cx.removed.is_none();
        Some(RemainingVotes {
            fewest: votes(counts.first().copied().unwrap_or(own), is_member),
            most: votes(counts.last().copied().unwrap_or(own), is_member),
            without_quorum: then.without_quorum(),
        })
    }

    /// Returns the alert for members that have no vote to spare because they do not reach all voters.
    pub(super) fn unreached_voters(&self) -> Option<Health> {
        let reach = self.leases.reach(self.cx, self.peers);
        let mut members = Vec::new();
        let mut voters = BTreeSet::new();
        // A learner has its own alert.
        for id in reach.unreached.keys().copied().filter(|id| !self.cx.roster.learners().contains(id)) {
            if reach.votes_of(id).failure_tolerance() == 0 && reach.missed_by(id).next().is_some() {
                members.push(id);
                voters.extend(reach.missed_by(id));
            }
        }
        let example = self.names_of(voters).into_iter().next()?;
        let effect = if members.iter().all(|id| reach.votes_of(*id).is_held()) {
            "would lose quorum with one more failure"
        } else {
            "cannot keep quorum"
        };
        let message = format!("{} cannot reach all voters, and {effect}", folded(&self.names_of(members)));
        let hint = format!(
            "Allow UDP between all members, or let only those vote that all others reach: collective role {example} \
             nonvoting"
        );
        Some(Check::VotersUnreached.finding(message, hint))
    }

    /// Returns alerts for learners, which have no vote yet.
    pub(super) fn awaited_votes(&self, votes: Votes) -> Vec<Health> {
        let expected = votes.expected + self.cx.roster.learners().len();
        let obstacles = self.vote_obstacles();
        let mut found = Vec::new();
        for member in self.cx.roster.members().filter(|member| member.learner && self.is_live(member.id)) {
            let (cause, hint) = match obstacles.get(&member.id) {
                Some(obstacle) => self.explain_obstacle(&member.name, obstacle),
                None => (
                    "it is still syncing, which usually takes seconds".to_owned(),
                    format!("collective wait --voters {expected}"),
                ),
            };
            found.push(Check::VotePending.finding(format!("{} has no vote yet: {cause}", member.name), hint));
        }
        found
    }
}
