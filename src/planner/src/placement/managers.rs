//! The snapshot of which member manages each node.

use std::collections::{BTreeMap, BTreeSet};

use collective_db::Values;
use collective_types::identity::MemberId;
use collective_types::name::{NodeName, SiteName};
use collective_types::roster::Roster;

use crate::placement::manager_records::{lease_id, record_of};

/// The managers of nodes at one moment.
#[derive(Clone, Debug, Default)]
pub struct KnownManagers {
    /// The IDs of the nodes that this member manages, and of those that others hold at its voter.
    pub claimed: Vec<(NodeName, MemberId)>,
    pub refused: BTreeMap<NodeName, RefusedClaim>,
    /// Members whose nodes must be read from their records, because this member has no full table of claims.
    pub believed: BTreeSet<MemberId>,
    /// The sites that are known to have no quorum. Nobody acts for their nodes, whatever the records say.
    pub halted_sites: BTreeSet<SiteName>,
}

impl KnownManagers {
    /// Puts the nodes in order, which [`Self::manager_of`] relies on. That takes long for a hundred thousand nodes, so
    /// it is not done while the core waits.
    pub fn sort(&mut self) {
        // The nodes of each member are in order already, and the stable sort only merges such runs.
        self.claimed.sort();
    }

    /// Returns the member that acts for a node.
    pub fn manager_of(&self, roster: &Roster, values: &Values, node: &NodeName) -> Option<MemberId> {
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
        let is_halted = || roster.sites().of_id(id).is_some_and(|site| self.halted_sites.contains(&site.name));
        if self.believed.is_empty() || is_halted() {
            return None;
        }
        let record = record_of(values, node)?;
        roster.by_name(&record.value).map(|member| member.id).filter(|id| self.believed.contains(id))
    }
}

/// A claim that this member's own voter refuses, although its member keeps it.
///
/// After a race the loser's voter remembers a higher term, and refuses the winner until the loser has reported that
/// this term was never used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RefusedClaim {
    /// Whether the node's record names the claim. It was written when a majority of the voters had confirmed that.
    pub is_recorded: bool,
    pub term: u64,
    pub member: MemberId,
}
