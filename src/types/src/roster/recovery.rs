//! Disaster recovery after the permanent loss of most voters: an administrator, not a majority, sets the new roster
//! (R11).

use std::collections::BTreeSet;

use super::{Derived, Role, Roster, Version};
use crate::identity::MemberId;
use crate::quorum::majority;
use crate::time::WallTime;

/// Why a recovery was refused. Nothing was changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecoveryError {
    /// The member that makes the recovery is not among the kept ones.
    #[error("this member is not in the --keep list")]
    NotKept,
    /// The kept members have quorum, so they need no recovery.
    #[error("the members to keep already have quorum, with {held} of {voters} votes")]
    HaveQuorum {
        /// The votes of the kept members.
        held: usize,
        /// All votes.
        voters: usize,
    },
}

impl Roster {
    /// Makes the roster with which some members continue without the others. R11.
    ///
    /// No majority decides it, because only administrators can know that the others are gone. Its higher generation
    /// takes precedence over every epoch of an older one. A member that returns with an older roster is therefore
    /// notified that it was removed, and stops acting. The generation is the time in seconds since 1970: when two
    /// groups of members recover independently, the later recovery counts.
    ///
    /// `me` is the member that makes the roster, and `keep` are the members that continue. If none of them votes, `me`
    /// gets a vote. If `me` has lost data, its own vote does not count toward their quorum.
    ///
    /// [`RecoveryError`] when `me` is not kept, or when the kept members have quorum.
    pub fn recovered(
        &self,
        me: MemberId,
        has_lost_data: bool,
        keep: &BTreeSet<MemberId>,
        now: WallTime,
    ) -> Result<Self, RecoveryError> {
        if !keep.contains(&me) || !self.members.contains_key(&me) {
            return Err(RecoveryError::NotKept);
        }
        let (held, voters) = (self.voters().intersection(keep).count(), self.voters().len());
        let counted = held - usize::from(has_lost_data && self.voters().contains(&me));
        if counted >= majority(voters) {
            return Err(RecoveryError::HaveQuorum { held: counted, voters });
        }

        let mut next = self.clone();
        let generation = (self.version.generation + 1).max(now.0 / 1_000);
        next.version = Version { generation, epoch: self.version.next().epoch };
        next.previous = self.hash();
        self.ids().filter(|id| !keep.contains(id)).for_each(|id| next.forget(id));
        if held == 0 {
            next.derived = Derived::default();
            if let Some(member) = next.members.get_mut(&me) {
                member.learner = false;
                member.role = if member.role.votes() { member.role } else { Role::Voter };
            }
        }
        Ok(next)
    }

    /// Returns about when the last recovery was made; none if there was none.
    pub fn recovered_at(&self) -> Option<WallTime> {
        (self.version.generation > 0).then(|| WallTime(self.version.generation.saturating_mul(1_000)))
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::{add, member, voters};
    use super::*;

    const NOW: WallTime = WallTime(1_800_000_000_500);

    fn ids(numbers: &[u8]) -> BTreeSet<MemberId> {
        numbers.iter().map(|number| MemberId([*number; 16])).collect()
    }

    fn recovered(roster: &Roster, me: u8, keep: &[u8]) -> Result<Roster, RecoveryError> {
        let next = roster.recovered(MemberId([me; 16]), false, &ids(keep), NOW)?;
        assert_eq!(next.check(), Ok(()));
        Ok(next)
    }

    #[test]
    fn recovery_keeps_the_listed_members_and_marks_the_others_as_removed() {
        let before = voters(5);
        let after = recovered(&before, 1, &[1, 2]).expect("possible");
        assert_eq!(*after.voters(), ids(&[1, 2]));
        assert_eq!(after.removed_ids().collect::<BTreeSet<_>>(), ids(&[3, 4, 5]));
        assert_eq!(after.version, Version { generation: 1_800_000_000, epoch: before.version.epoch + 1 });
        assert_eq!(after.previous, before.hash());
        assert_eq!([before.recovered_at(), after.recovered_at()], [None, Some(WallTime(1_800_000_000_000))]);
    }

    #[test]
    fn recovery_is_refused_if_the_kept_members_have_quorum() {
        assert_eq!(recovered(&voters(3), 1, &[1, 2]), Err(RecoveryError::HaveQuorum { held: 2, voters: 3 }));
        assert!(recovered(&voters(4), 1, &[1, 2]).is_ok(), "half is no quorum");
        assert_eq!(recovered(&voters(3), 1, &[2]), Err(RecoveryError::NotKept));
        assert_eq!(recovered(&voters(3), 9, &[9]), Err(RecoveryError::NotKept));
    }

    #[test]
    fn the_vote_of_a_member_that_lost_data_does_not_count_against_its_recovery() {
        let recovered = |count, keep: &[u8]| voters(count).recovered(MemberId([1; 16]), true, &ids(keep), NOW);
        for (count, keep) in [(1, &[1][..]), (2, &[1, 2]), (3, &[1, 3]), (5, &[1, 4, 5])] {
            assert_eq!(*recovered(count, keep).expect("possible").voters(), ids(keep));
        }
        assert_eq!(recovered(3, &[1, 2, 3]), Err(RecoveryError::HaveQuorum { held: 2, voters: 3 }));
    }

    #[test]
    fn when_no_voter_is_left_the_member_that_recovers_gets_a_vote() {
        let grown = [4, 5]
            .into_iter()
            .fold(voters(3), |roster, n| roster.next(&add(member(n, Role::Nonvoting), n), NOW).expect("can join"));
        let after = recovered(&grown, 4, &[4, 5]).expect("possible");
        assert_eq!(*after.voters(), ids(&[4]));
        assert_eq!(after.member(MemberId([5; 16])).map(|member| member.role), Some(Role::Nonvoting));
    }

    #[test]
    fn a_learner_that_recovers_keeps_its_role_and_gets_a_vote_only_if_no_voter_is_kept() {
        let grown = voters(3).next(&add(member(4, Role::Witness), 4), NOW).expect("can join");
        assert_eq!(*recovered(&grown, 4, &[1, 4]).expect("possible").voters(), ids(&[1]));
        let alone = recovered(&grown, 4, &[4]).expect("possible");
        assert_eq!(Vec::from_iter(alone.members()), [&member(4, Role::Witness)]);
    }

    #[test]
    fn a_second_recovery_raises_the_generation_even_if_the_clock_has_not_advanced() {
        let first = recovered(&voters(5), 1, &[1, 2]).expect("possible");
        let second = recovered(&first, 1, &[1]).expect("possible");
        assert_eq!(second.version.generation, first.version.generation + 1);
        assert!(second.version > Version { epoch: u64::MAX, ..first.version });
    }
}
