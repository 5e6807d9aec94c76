//! Looks up the current manager of each node, as far as this member knows. `managers`, `run` and `status` all use it.

use std::collections::{BTreeMap, BTreeSet};

use collective_db::{Entity, Values};
use collective_types::identity::MemberId;
use collective_types::name::NodeName;
use collective_types::roster::Roster;
use collective_types::safeguards::REFUSED_ARE_KNOWN;
use collective_types::time::Instant;

use crate::context::Context;
use crate::data::Data;
use crate::data::manager_records::{lease_id, record_by_id, record_of};
use crate::leases::Leases;
use crate::ownership::Ownership;
use crate::peers::Peers;

/// The managers of nodes at one moment.
#[derive(Clone, Debug, Default)]
pub(crate) struct KnownManagers {
    /// The IDs of the nodes that this member manages, and of those that others hold at its voter.
    claimed: Vec<(NodeName, MemberId)>,
    refused: BTreeMap<NodeName, RefusedClaim>,
    /// Members whose nodes must be read from their records, because this member has no full table of claims.
    believed: BTreeSet<MemberId>,
}

impl KnownManagers {
    /// Puts the nodes in order, which [`Self::manager_of`] relies on. That takes long for a hundred thousand nodes, so
    /// it is not done while the core waits.
    pub(crate) fn sort(&mut self) {
        // The nodes of each member are in order already, and the stable sort only merges such runs.
        self.claimed.sort();
    }

    /// Returns the member that acts for a node.
    pub(crate) fn manager_of(&self, roster: &Roster, values: &Values, node: &NodeName) -> Option<MemberId> {
        let id = lease_id(values, node);
        let refused = self.refused.get(id);
        if let Some(claim) = refused.filter(|claim| claim.is_recorded) {
            return Some(claim.member);
        }
        if let Ok(place) = self.claimed.binary_search_by(|(claimed, _)| claimed.cmp(id)) {
            return Some(self.claimed[place].1);
        }
        if let Some(claim) = refused {
            return Some(claim.member);
        }
        if self.believed.is_empty() {
            return None;
        }
        let record = record_of(values, node)?;
        roster.by_name(&record.value).map(|member| member.id).filter(|id| self.believed.contains(id))
    }
}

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
        let refused = REFUSED_ARE_KNOWN.prefers(refused_claims(cx, leases, data, only_id, now), BTreeMap::new);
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
        // A member in another segment holds its leases from other voters.
        let is_elsewhere = |id: MemberId| {
            peers.is_seated(id) && !cx.links.contains_key(&id) && leases.voter.session(id, now).is_none()
        };
        let lacks_claims = |id: MemberId| {
            !has_lease_table(cx, leases, now) || leases.voter.lacks_claims_of(id, now) || is_elsewhere(id)
        };
        let believed = others().filter(|id| lacks_claims(*id) && leases.is_live(cx, peers, *id)).collect();
        KnownManagers { claimed, refused, believed }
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

/// A claim that this member's own voter refuses, although its member keeps it.
///
/// After a race the loser's voter remembers a higher term, and refuses the winner until the loser has told it that this
/// term was never used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct RefusedClaim {
    /// Whether the node's record names the claim. It was written when a majority of the voters had confirmed that.
    is_recorded: bool,
    term: u64,
    member: MemberId,
}

/// Returns the refused claims on nodes, all or `only`. Of several on one node, the likeliest to be in force.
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
