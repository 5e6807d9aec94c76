//! Tracks which members are available to manage nodes, and runs the manager [`election`] with that input.

use std::sync::Arc;
use std::time::Duration;

use collective_api::Standing;
use collective_db::internal_keys::DRAIN_PREFIX;
use collective_db::{Documents, Entity};
use collective_planner::placement::candidates::{DRAIN_NOW, ElectionSnapshot, verdict};
use collective_planner::placement::manager_records::lease_id;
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
    pub(crate) fn update_available(&mut self, cx: &mut Context, peers: &Peers, leases: &Leases) {
        let changed_members = std::mem::take(&mut cx.changed.members);
        let is_over = self.available_until.is_some_and(|until| until <= cx.now.boot);
        if std::mem::take(&mut self.replan) || is_over {
            self.available_until = None;
            let ids: Vec<_> = cx.roster.ids().collect();
            self.available.retain(|id| cx.roster.member(*id).is_some());
            ids.into_iter().for_each(|id| self.update_member(cx, peers, leases, id));
            self.fail_backs.on_available(&self.available, cx.now.boot);
        } else {
            changed_members.into_iter().for_each(|id| self.update_member(cx, peers, leases, id));
        }
    }

    fn update_member(&mut self, cx: &Context, peers: &Peers, leases: &Leases, id: MemberId) {
        let until = self.available_until(cx, peers, leases, id);
        self.available_until = self.available_until.into_iter().chain(until).min();
        let has_changed = if until.is_some() { self.available.insert(id) } else { self.available.remove(&id) };
        if has_changed {
            if let Some(member) = cx.roster.member(id) {
                add_all(&mut self.dirty, self.fail_backs.affected_by(&member.name, until.is_some()));
            }
            // It may relieve an unfit member that has kept its nodes for lack of another candidate.
            self.all_dirty |= until.is_some() && self.impairments.members.values().any(|it| *it == Fitness::Unfit);
            if let Some(electorate) = &mut self.electorate {
                electorate.set_available(id, until.is_some());
            }
            self.fail_backs.on_change(id, until.is_some(), cx.now.boot);
        }
    }

    /// Returns until when a member is assumed to be able to manage nodes, unless it is heard from again. This is only a
    /// hint, since the voters decide.
    fn available_until(&self, cx: &Context, peers: &Peers, leases: &Leases, id: MemberId) -> Option<Instant> {
        let now = cx.now.boot;
        let far = now + Duration::from_secs(3_600);
        if id == cx.me {
            return leases.has_any_seat().then_some(far);
        }
        if matches!(peers.state_of(id), Some(Liveness::Left)) {
            return None;
        }
        if cx.site().is_some_and(|site| site.members.contains(&id)) && leases.voter.quiet_until() <= now {
            // In case of doubt it counts as unavailable: the claims of this member then only fail.
            let is_seated = leases.site.seated.contains(&id)
                && (leases.seated.contains_key(&id) || leases.standing != Standing::Seated);
            let (_, expiry) = leases.voter.session(id, now)?;
            return is_seated.then_some(expiry);
        }
        // A voter in its quiet start (R6) has an empty lease table.
        let has_table = cx.is_voter() && leases.voter.quiet_until() <= now;
        let expiry = if has_table { leases.voter.session(id, now).map(|(_, expiry)| expiry) } else { None };
        if let Some(expiry) = ABILITY_EXPIRES.prefers(expiry, || has_table.then_some(far)) {
            return leases.seated.contains_key(&id).then_some(expiry);
        }
        // This member has no vote, or the other one cannot reach it. Other voters may still grant it a lease, so the
        // decision rests on its gossip and on the failure detector. Silence alone means nothing, because two non-voters
        // in a large cluster rarely exchange messages.
        let (facts, _) = peers.facts.get(&id)?;
        let is_there = matches!(peers.state_of(id), Some(Liveness::Alive));
        let end = if cx.is_voter() && !has_table { leases.voter.quiet_until() } else { far };
        (facts.standing == Standing::Seated && !facts.leaving && is_there).then_some(end)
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
    pub(super) fn outcome(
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
