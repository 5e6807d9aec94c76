//! Counts the votes that each member reaches over its direct links.

use std::collections::{BTreeMap, BTreeSet};

use collective_api::Votes;
use collective_types::identity::MemberId;
use collective_types::quorum::Quorum;

/// The maximum number of sets of failed voters that are examined. It covers all that nine voters can survive.
const FAILURE_SETS_MAX: usize = 256;

/// Who reaches which voters, at one moment.
#[derive(Clone, Debug, Default)]
pub struct Reach {
    pub voters: BTreeSet<MemberId>,
    /// The voters whose vote counts for nobody.
    pub failed: BTreeSet<MemberId>,
    /// The live members that lack a link, each with the voters and learners that it does not reach.
    pub unreached: BTreeMap<MemberId, BTreeSet<MemberId>>,
}

/// Voters whose failure takes the quorum from members that lack a link.
#[derive(Debug, PartialEq, Eq)]
pub struct PartialOutage {
    pub failed: BTreeSet<MemberId>,
    pub without_quorum: BTreeSet<MemberId>,
}

impl Reach {
    /// Returns the votes of a member that reaches all voters.
    pub(crate) fn all_votes(&self) -> Quorum {
        Quorum { granted: self.voters.difference(&self.failed).count(), voters: self.voters.len() }
    }

    pub fn votes_of(&self, member: MemberId) -> Quorum {
        let all = self.all_votes();
        Quorum { granted: all.granted - self.missed_by(member).count(), ..all }
    }

    /// Returns the working voters that a member does not reach.
    pub fn missed_by(&self, member: MemberId) -> impl Iterator<Item = MemberId> {
        let unreached = self.unreached.get(&member).into_iter().flatten().copied();
        unreached.filter(|id| self.voters.contains(id) && !self.failed.contains(id))
    }

    /// Returns the state after these members have failed.
    pub fn without(&self, lost: &BTreeSet<MemberId>) -> Self {
        let mut then = self.clone();
        then.failed.extend(self.voters.intersection(lost));
        then.unreached.retain(|member, _| !lost.contains(member));
        then
    }

    /// Returns the members that have no quorum only because they lack a link.
    pub fn without_quorum(&self) -> BTreeSet<MemberId> {
        if !self.all_votes().is_held() {
            return BTreeSet::new();
        }
        self.unreached.keys().copied().filter(|member| !self.votes_of(*member).is_held()).collect()
    }

    /// Returns the partial outages that up to `failures` further voters can cause. The second value is the number of
    /// failures that was examined, which is lower if there are too many combinations.
    pub fn partial_outages(&self, failures: usize) -> (Vec<PartialOutage>, usize) {
        let mut outages = Vec::new();
        let margins = self.unreached.keys().map(|member| self.votes_of(*member).failure_tolerance());
        let Some(harmless) = margins.min().filter(|margin| *margin < failures) else { return (outages, failures) };
        let mut then = self.clone();
        let mut sets = vec![BTreeSet::new()];
        let mut examined = 0;
        for size in 1..=failures {
            sets = sets.iter().flat_map(|set| self.extensions_of(set)).take(FAILURE_SETS_MAX + 1).collect();
            examined += sets.len();
            if examined > FAILURE_SETS_MAX {
                return (outages, harmless.max(size - 1));
            }
            for failed in &sets {
                then.failed = &self.failed | failed;
                let without_quorum = then.without_quorum();
                if !without_quorum.is_empty() {
                    outages.push(PartialOutage { failed: failed.clone(), without_quorum });
                }
            }
        }
        (outages, failures)
    }

    /// Returns the sets with one more working voter. Only higher IDs are added, so that no set is made twice.
    fn extensions_of(&self, set: &BTreeSet<MemberId>) -> Vec<BTreeSet<MemberId>> {
        let higher = self.voters.difference(&self.failed).filter(|id| Some(*id) > set.last());
        higher.map(|id| set.iter().chain([id]).copied().collect()).collect()
    }
}

/// The votes that remain if some members fail.
#[derive(Clone, Debug)]
pub struct RemainingVotes {
    /// The count of the surviving member that reaches the fewest voters.
    pub fewest: Votes,
    /// The count of the one that reaches the most.
    pub most: Votes,
    /// The survivors that have no quorum because they lack a link.
    pub without_quorum: BTreeSet<MemberId>,
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn id(number: u8) -> MemberId {
        MemberId([number; 16])
    }

    pub(crate) fn ids(numbers: &[u8]) -> BTreeSet<MemberId> {
        numbers.iter().copied().map(id).collect()
    }

    /// Member 1 connects the segment of 2 and 4 with that of 3 and 5.
    fn segments(voters: &[u8]) -> Reach {
        let unreached = [(2, [3, 5]), (4, [3, 5]), (3, [2, 4]), (5, [2, 4])];
        let unreached = unreached.map(|(member, others)| (id(member), ids(&others))).into();
        Reach { voters: ids(voters), failed: BTreeSet::new(), unreached }
    }

    #[test]
    fn a_member_counts_only_the_voters_that_it_reaches() {
        let reach = segments(&[1, 2, 3, 4, 5]);
        assert_eq!([1, 2].map(|member| reach.votes_of(id(member)).granted), [5, 3]);
        assert_eq!(reach.without_quorum(), ids(&[]));
        assert_eq!(reach.without(&ids(&[5])).without_quorum(), ids(&[3]));
        assert_eq!(reach.without(&ids(&[1])).without_quorum(), ids(&[2, 3, 4, 5]));
        assert_eq!(reach.without(&ids(&[1, 2, 3])).without_quorum(), ids(&[]), "no link would help");
        assert_eq!(segments(&[1]).without(&ids(&[5])).without_quorum(), ids(&[]));
    }

    #[test]
    fn partial_outages_are_found_within_a_bounded_search() {
        let (outages, examined) = segments(&[1, 2, 3, 4, 5]).partial_outages(2);
        assert_eq!((outages.len(), examined), (5 + 10, 2));
        assert!(outages.contains(&PartialOutage { failed: ids(&[5]), without_quorum: ids(&[3, 5]) }));
        assert_eq!(segments(&[1, 6, 7]).partial_outages(1), (Vec::new(), 1));
        let many: Vec<_> = (1..=21).collect();
        assert_eq!(segments(&many).partial_outages(10), (Vec::new(), 8), "what every member survives");
    }
}
