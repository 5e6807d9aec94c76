//! Decides which candidates an election passes over, because a fitter one can manage the node.
//!
//! # Invariants
//!
//! - A node that would have a manager if all members were fit still has one.
//! - Only an unfit member loses a node or a pin, and never to a member that may share its fault.

use std::collections::{BTreeMap, BTreeSet};

use collective_types::identity::MemberId;
use collective_types::name::SiteName;

use crate::election::{Candidates, ElectionResult};
use crate::fitness::Fitness;

/// The live members that are not fit, as an input of elections.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Impairments {
    /// The fitness of each of them.
    pub members: BTreeMap<MemberId, Fitness>,
    /// Those of them that refuse writes, and so work with outdated data.
    pub not_storing: BTreeSet<MemberId>,
    /// The sites whose quorums could not store the record of a next manager; `None` stands for the collective.
    pub without_storage: BTreeSet<Option<SiteName>>,
}

impl Impairments {
    /// Returns how well a member can manage nodes.
    pub fn fitness(&self, id: MemberId) -> Fitness {
        self.members.get(&id).copied().unwrap_or_default()
    }

    /// Returns whether fitness matters for the nodes of a site, or of the collective.
    pub fn apply_to(&self, site: Option<&SiteName>) -> bool {
        !self.members.is_empty() && !self.without_storage.contains(&site.cloned())
    }
}

/// Returns the electorate without the members that are passed over for one node. `election` must have its ranking.
pub fn fittest(electorate: &Candidates, election: &ElectionResult, has_candidates: bool) -> Candidates {
    let impairments = electorate.impairments();
    let mut usable = Vec::new();
    for ranked in election.ranked.iter().filter(|ranked| ranked.ruled_out.is_none()) {
        usable.extend(electorate.candidate(&ranked.member).map(|candidate| (ranked, candidate.id)));
    }

    // Find the best fitness among the members that could manage the node. Without candidates, the holder is not
    // ranked, but may keep the node until the pinned member can take it.
    let unranked_holder =
        if has_candidates { None } else { electorate.available().find(|name| election.holder.as_ref() == Some(*name)) };
    let options =
        usable.iter().map(|(_, id)| *id).chain(unranked_holder.and_then(|name| Some(electorate.candidate(name)?.id)));
    let Some(best) = options.map(|id| impairments.fitness(id)).min() else { return electorate.clone() };

    // Pass over the members that are worse. Moving a node or overruling a pin needs a stronger reason than that.
    let mut narrowed = electorate.clone();
    for (ranked, id) in usable {
        let fitness = impairments.fitness(id);
        let is_passed_over = if election.holder.as_ref() == Some(&ranked.member) {
            fitness == Fitness::Unfit && best.can_relieve()
        } else if ranked.pinned {
            fitness.is_disabled() && best < fitness
        } else {
            best < fitness
        };
        if is_passed_over {
            narrowed.set_available(id, false);
        }
    }
    narrowed
}
