//! Looks up the current manager of each node, as far as this member knows. `managers`, `run` and `status` all use it.

use std::collections::BTreeMap;

use collective_db::Entity;
use collective_planner::placement::manager_records::{lease_id, record_by_id};
use collective_planner::placement::managers::{KnownManagers, RefusedClaim};
use collective_types::identity::MemberId;
use collective_types::name::NodeName;
use collective_types::safeguards::REFUSED_ARE_KNOWN;
use collective_types::time::Instant;

use crate::context::Context;
use crate::data::Data;
use crate::leases::Leases;
use crate::ownership::Ownership;
use crate::peers::Peers;

impl Ownership {
    /// Returns the managers of all nodes, or of `only`, at one moment.
    pub(crate) fn managers(
        &self,
        cx: &Context,
        peers: &Peers,
        leases: &Leases,
        data: &Data,
        only: Option<&NodeName>,
        now: Instant,
    ) -> KnownManagers {
        let others = || cx.roster.ids().filter(|id| *id != cx.me);
        let only_id = only.map(|node| lease_id(data.documents.values(), node));

        // A claim that this voter has refused may still have been confirmed by a majority of the others.
        let refused = REFUSED_ARE_KNOWN.prefers(refused_claims(cx, leases, data, only_id, now), BTreeMap::new);

        // This member knows its own nodes, and as a voter those that others have claimed.
        let claimed = match only_id {
            Some(node) if only.is_some_and(|name| self.is_acting(name)) => vec![(node.clone(), cx.me)],
            Some(node) => {
                let holder = leases.voter.holder(node, now).map(|(id, _, _)| id).filter(|id| *id != cx.me);
                holder.map(|id| (node.clone(), id)).into_iter().collect()
            }
            None => {
                let held = others().flat_map(|id| leases.voter.held_by(id, now).map(move |node| (node, id)));
                self.acting()
                    .map(|node| (self.claims.id(node), cx.me))
                    .chain(held)
                    .map(|(node, id)| (node.clone(), id))
                    .collect()
            }
        };

        // For a live member whose claims are not known here, the manager records are believed instead. One in another
        // network segment, for example, holds its leases from other voters.
        let is_elsewhere = |id: MemberId| {
            peers.is_seated(id) && !cx.links.contains_key(&id) && leases.voter.session(id, now).is_none()
        };
        let lacks_claims = |id: MemberId| {
            !has_lease_table(cx, leases, now) || leases.voter.lacks_claims_of(id, now) || is_elsewhere(id)
        };
        let believed = others().filter(|id| lacks_claims(*id) && leases.is_live(cx, peers, *id)).collect();

        // R14: a member can be live, and even seated in the collective, while its site has too few valid votes.
        let has_vote = |id: MemberId| leases.is_live(cx, peers, id) && !leases.has_void_vote(cx, peers, id);
        let halted = cx.roster.sites().iter().filter(|site| !cx.roster.is_quorum_of(site, has_vote));
        KnownManagers { claimed, refused, believed, halted_sites: halted.map(|site| site.name.clone()).collect() }
    }

    /// Returns the member that acts for a node, as far as this member knows.
    pub(crate) fn manager_of(
        &self,
        cx: &Context,
        peers: &Peers,
        leases: &Leases,
        data: &Data,
        node: &NodeName,
    ) -> Option<MemberId> {
        // A name that is no longer in use may still be the ID of a renamed node.
        data.documents.entity(&Entity::Node(node.clone())).map(drop)?;
        let known = self.managers(cx, peers, leases, data, Some(node), cx.now.boot);
        known.manager_of(&cx.roster, data.documents.values(), node)
    }
}

/// Returns the refused claims on all nodes, or on `only`. If a node has several, the one that is most likely in force
/// is returned.
fn refused_claims(
    cx: &Context,
    leases: &Leases,
    data: &Data,
    only: Option<&NodeName>,
    now: Instant,
) -> BTreeMap<NodeName, RefusedClaim> {
    let mut found: BTreeMap<NodeName, RefusedClaim> = BTreeMap::new();
    for member in cx.roster.ids().filter(|id| *id != cx.me) {
        let Some(refused) = leases.voter.refused_to(member, now) else { continue };
        let wanted: Vec<_> = match only {
            Some(node) => refused.get_key_value(node).into_iter().collect(),
            None => refused.iter().collect(),
        };

        // A claim that the node's record confirms beats any other, and then the higher term wins.
        for (node, term) in wanted {
            let record = record_by_id(data.documents.values(), &Entity::Node(node.clone()));
            let record = record.filter(|record| record.token.term == *term);
            let named = record.and_then(|record| cx.roster.by_name(&record.value).map(|member| member.id));
            let claim = RefusedClaim { is_recorded: named == Some(member), term: *term, member };
            let best = found.entry(node.clone()).or_insert(claim);
            *best = claim.max(*best);
        }
    }
    found
}

/// Returns whether this member's lease table names the manager of every managed node. A manager's record is older than
/// that table, so it only counts where there is none.
fn has_lease_table(cx: &Context, leases: &Leases, now: Instant) -> bool {
    cx.is_voter() && !leases.voter.abstains(&cx.roster) && leases.voter.complete_from() <= now
}
