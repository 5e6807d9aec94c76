//! Tracks which members are available to manage nodes, and runs the manager [`election`] with that input.

use std::sync::Arc;
use std::time::Duration;

use collective_api::Standing;
use collective_db::internal_keys::DRAIN_PREFIX;
use collective_db::{Documents, Entity};
use collective_planner::placement::candidates::{DRAIN_NOW, ElectionSnapshot, verdict};
use collective_planner::placement::manager_records::lease_id;
use collective_planner::sites::lost::reserved_members;
use collective_protocols::election::{self, Candidate, Candidates, ElectionResult, Expressions};
use collective_protocols::fitness::Fitness;
use collective_protocols::liveness::Liveness;
use collective_types::identity::MemberId;
use collective_types::name::NodeName;
use collective_types::safeguards::ABILITY_EXPIRES;
use collective_types::time::Instant;

use crate::context::Context;
use crate::data::Data;
use crate::leases::Leases;
use crate::ownership::{Ownership, add_all};
use crate::peers::Peers;

impl Ownership {
    /// Updates which members can manage nodes: all of them if one's time has run out, or else those that have changed.
    pub(crate) fn update_available(&mut self, cx: &mut Context, peers: &Peers, leases: &Leases) {
        let changed_members = std::mem::take(&mut cx.changed.members);
        let is_over = self.available_until.is_some_and(|until| until <= cx.now.boot);
        if std::mem::take(&mut self.all_members_dirty) || is_over {
            self.available_until = None;
            let ids: Vec<_> = cx.roster.ids().collect();
            self.available.retain(|id| cx.roster.member(*id).is_some());
            ids.into_iter().for_each(|id| self.update_member(cx, peers, leases, id));
            self.fail_backs.on_available(&self.available, cx.now.boot);
        } else {
            changed_members.into_iter().for_each(|id| self.update_member(cx, peers, leases, id));
        }
    }

    /// Updates whether one member is available, and marks the elections that depend on that.
    fn update_member(&mut self, cx: &Context, peers: &Peers, leases: &Leases, id: MemberId) {
        let until = self.available_until(cx, peers, leases, id);
        self.available_until = self.available_until.into_iter().chain(until).min();
        let is_available = until.is_some();
        let has_changed = if is_available { self.available.insert(id) } else { self.available.remove(&id) };
        if !has_changed {
            return;
        }

        // A failover starts here: the nodes of a member whose lease has expired are due for an election.
        if let Some(member) = cx.roster.member(id) {
            add_all(&mut self.dirty, self.fail_backs.affected_by(&member.name, is_available));
        }
        // It may relieve an unfit member that has kept its nodes for lack of another candidate.
        self.all_dirty |= is_available && self.impairments.members.values().any(|it| *it == Fitness::Unfit);

        if let Some(electorate) = &mut self.electorate {
            electorate.set_available(id, is_available);
        }
        self.fail_backs.on_change(id, is_available, cx.now.boot);
    }

    /// Returns until when a member is assumed to be able to manage nodes, unless it is heard from again. This is only a
    /// hint, since the voters decide.
    fn available_until(&self, cx: &Context, peers: &Peers, leases: &Leases, id: MemberId) -> Option<Instant> {
        let now = cx.now.boot;
        let until_further_notice = now + Duration::from_hours(1);
        if id == cx.me {
            return leases.has_any_seat().then_some(until_further_notice);
        }
        if matches!(peers.state_of(id), Some(Liveness::Left)) {
            return None;
        }

        // The members of a site grant leases to each other, whether they vote in the collective or not.
        if cx.site().is_some_and(|site| site.members.contains(&id)) && leases.voter.quiet_until() <= now {
            // In case of doubt it counts as unavailable: the claims of this member then only fail.
            let is_seated = leases.site.seated.contains(&id)
                && (leases.seated.contains_key(&id) || leases.standing != Standing::Seated);
            let (_, expiry) = leases.voter.session(id, now)?;
            return is_seated.then_some(expiry);
        }

        // A voter knows best: a member is available while the lease granted to it lasts, and it reports being seated.
        // During the quiet start (R6), the lease table is still empty.
        let has_table = cx.is_voter() && leases.voter.quiet_until() <= now;
        let expiry = if has_table { leases.voter.session(id, now).map(|(_, expiry)| expiry) } else { None };
        if let Some(expiry) = ABILITY_EXPIRES.prefers(expiry, || has_table.then_some(until_further_notice)) {
            return leases.seated.contains_key(&id).then_some(expiry);
        }

        // This member has no vote, or the other one cannot reach it. Other voters may still grant it a lease, so the
        // decision rests on its gossip and on the failure detector. Silence alone means nothing, because two non-voters
        // in a large cluster rarely exchange messages.
        let (facts, _) = peers.facts.get(&id)?;
        let is_alive = matches!(peers.state_of(id), Some(Liveness::Alive));
        let end = if cx.is_voter() && !has_table { leases.voter.quiet_until() } else { until_further_notice };
        (facts.standing == Standing::Seated && !facts.leaving && is_alive).then_some(end)
    }

    /// Returns the candidates as the election sees them now.
    pub(crate) fn electorate(&self, cx: &Context, data: &Data) -> Candidates {
        let is_draining = |id: MemberId| is_draining(&data.documents, id);
        // A partitioned site cannot undo a drain, which must not leave its nodes without a manager.
        let ignores_drain =
            cx.is_autonomous && cx.site().is_some_and(|site| site.members.iter().all(|id| is_draining(*id)));
        cx.roster
            .members()
            .map(|member| {
                let candidate = Candidate {
                    id: member.id,
                    role: member.role,
                    draining: is_draining(member.id) && !ignores_drain,
                    available: self.available.contains(&member.id),
                };
                (member.name.clone(), candidate)
            })
            .collect::<Candidates>()
            .with_impairments(Arc::clone(&self.impairments))
            .with_reserved(reserved_members(data.documents.values(), &cx.roster))
    }

    /// Elects the manager of one node.
    pub(crate) fn verdict(
        &self,
        cx: &Context,
        leases: &Leases,
        data: &Data,
        node: &NodeName,
        electorate: &Candidates,
        expressions: &mut Expressions,
    ) -> ElectionResult {
        let held_by = || leases.voter.holder(lease_id(data.documents.values(), node), cx.now.boot).map(|(id, _, _)| id);
        let members = (&cx.roster, electorate);
        verdict(members, data.documents.values(), node, held_by, expressions, election::elect)
    }

    /// Elects the manager of one node, as [`Self::verdict`] does, but may leave out the ranking.
    pub(crate) fn outcome(
        &self,
        cx: &Context,
        leases: &Leases,
        data: &Data,
        node: &NodeName,
        electorate: &Candidates,
        expressions: &mut Expressions,
    ) -> ElectionResult {
        let held_by = || leases.voter.holder(lease_id(data.documents.values(), node), cx.now.boot).map(|(id, _, _)| id);
        let members = (&cx.roster, electorate);
        verdict(members, data.documents.values(), node, held_by, expressions, election::elect_manager)
    }

    /// Returns the input of elections apart from the nodes themselves.
    pub(crate) fn election_snapshot(&self, cx: &Context, data: &Data) -> ElectionSnapshot {
        ElectionSnapshot { roster: cx.roster.clone(), candidates: self.electorate(cx, data) }
    }
}

/// Returns whether a member is draining: it hands over its nodes.
pub(crate) fn is_draining(documents: &Documents, id: MemberId) -> bool {
    documents.get(&Entity::Settings, &format!("{DRAIN_PREFIX}{id}")).is_some()
}

/// Returns whether a draining member ends its actions instead of waiting for them.
pub(crate) fn ends_actions(documents: &Documents, id: MemberId) -> bool {
    documents.get(&Entity::Settings, &format!("{DRAIN_PREFIX}{id}")) == Some(DRAIN_NOW)
}
