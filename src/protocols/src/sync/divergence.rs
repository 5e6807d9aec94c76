//! Detects diverged replicas from the root digests that members gossip, and selects the members to sync with.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use collective_types::identity::MemberId;
use collective_types::time::Instant;

/// Number of rounds for which two databases may differ before a full comparison.
const ROUNDS_MAX: u32 = 2;
/// Number of remembered roots of the local documents.
const RECENT_ROOTS_MAX: usize = 64;
/// How long changes that another member already has may still be on their way here from their author.
const PUSH_GRACE: Duration = Duration::from_millis(500);

/// The roots that members publish, and the recent roots of the local documents.
///
/// A member that lags behind publishes a root that was once the local one, and it notices that itself. A member with a
/// root that never was the local one has changes that are missing here. Usually they are on their way, but nothing
/// sends them if their author has no link to this member.
#[derive(Clone, Debug, Default)]
pub struct Watch {
    /// For how many rounds each member's root has differed.
    rounds: BTreeMap<MemberId, u32>,
    /// Since when each member's root has differed at every round.
    differs: BTreeMap<MemberId, Instant>,
    /// The last roots of the local documents, newest last.
    recent_roots: VecDeque<[u8; 8]>,
    /// The members that published roots which are unknown here.
    unknown: BTreeMap<MemberId, Unknown>,
}

/// The first and the last root of a member that were unknown here, and when the first one was received.
#[derive(Clone, Copy, Debug)]
struct Unknown {
    first: [u8; 8],
    last: [u8; 8],
    since: Instant,
}

impl Watch {
    /// Records the root of the local documents.
    pub fn have(&mut self, mine: [u8; 8]) {
        if self.recent_roots.back() == Some(&mine) {
            return;
        }
        if self.recent_roots.len() == RECENT_ROOTS_MAX {
            self.recent_roots.pop_front();
        }
        self.recent_roots.push_back(mine);
    }

    /// Records the root that a member publishes.
    pub fn on_root(&mut self, member: MemberId, theirs: [u8; 8], now: Instant) {
        if self.recent_roots.contains(&theirs) {
            self.unknown.remove(&member);
        } else {
            self.unknown.entry(member).or_insert(Unknown { first: theirs, last: theirs, since: now }).last = theirs;
        }
    }

    /// Returns a member that published a root at least half a second ago which the local documents have not reached
    /// since: the one that did so first. Each is returned once, until it publishes another root.
    pub fn ahead(&mut self, now: Instant) -> Option<MemberId> {
        let recent_roots = &self.recent_roots;
        self.unknown
            .retain(|_, unknown| !recent_roots.contains(&unknown.first) && !recent_roots.contains(&unknown.last));
        let (member, unknown) = self.unknown.iter().min_by_key(|(_, unknown)| unknown.since)?;
        if now < unknown.since + PUSH_GRACE {
            return None;
        }
        let member = *member;
        self.unknown.remove(&member);
        Some(member)
    }

    /// Returns when [`Self::ahead`] may next return a member.
    pub fn due(&self) -> Option<Instant> {
        self.unknown.values().map(|unknown| unknown.since + PUSH_GRACE).min()
    }

    /// Records a member's root of this round.
    pub fn observe(&mut self, member: MemberId, theirs: [u8; 8], mine: [u8; 8], now: Instant) {
        if theirs == mine {
            self.rounds.remove(&member);
            self.differs.remove(&member);
        } else {
            self.differs.entry(member).or_insert(now);
            *self.rounds.entry(member).or_default() += 1;
        }
    }

    /// Returns the ready member whose root has differed for the most rounds, if a comparison with it is due, and resets
    /// its count. It does not matter which of the two is ahead.
    pub fn apart(&mut self, is_ready: impl Fn(MemberId) -> bool) -> Option<MemberId> {
        let due = self.rounds.iter_mut().filter(|(member, rounds)| **rounds > ROUNDS_MAX && is_ready(**member));
        let (member, rounds) = due.max_by_key(|(_, rounds)| **rounds)?;
        *rounds = 0;
        Some(*member)
    }

    /// Returns for how long a member's root has differed.
    pub fn differs_for(&self, member: MemberId, now: Instant) -> Duration {
        self.differs.get(&member).map(|since| now.since(*since)).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE: MemberId = MemberId([1; 16]);
    const TWO: MemberId = MemberId([2; 16]);

    fn at(ms: u64) -> Instant {
        Instant::from_nanos(ms * 1_000_000)
    }

    #[test]
    fn a_member_with_an_unknown_root_is_ahead_until_the_local_root_matches() {
        let mut watch = Watch::default();
        [[1; 8], [2; 8]].into_iter().for_each(|root| watch.have(root));
        watch.on_root(ONE, [1; 8], at(0));
        assert_eq!((watch.due(), watch.ahead(at(9_999))), (None, None), "it is behind, and knows it");

        watch.on_root(ONE, [3; 8], at(0));
        watch.have([3; 8]);
        assert_eq!(watch.ahead(at(500)), None, "it was on its way");

        watch.on_root(ONE, [4; 8], at(1_000));
        watch.on_root(ONE, [5; 8], at(1_400));
        assert_eq!((watch.due(), watch.ahead(at(1_499))), (Some(at(1_500)), None));
        assert_eq!(watch.ahead(at(1_500)), Some(ONE));
        assert_eq!((watch.due(), watch.ahead(at(9_999))), (None, None), "once is enough");
    }

    #[test]
    fn members_that_are_ahead_take_turns_and_one_comparison_may_serve_for_all() {
        let mut watch = Watch::default();
        watch.on_root(TWO, [2; 8], at(0));
        watch.on_root(ONE, [1; 8], at(1));
        assert_eq!(watch.ahead(at(600)), Some(TWO));
        watch.on_root(TWO, [3; 8], at(600));
        assert_eq!(watch.ahead(at(2_000)), Some(ONE), "it has waited for longer");

        watch.on_root(TWO, [4; 8], at(2_000));
        watch.have([4; 8]);
        assert_eq!(watch.ahead(at(9_999)), None, "what came from the other one was all");
    }

    #[test]
    fn members_whose_roots_stay_different_take_turns() {
        let mut watch = Watch::default();
        let round = |number| {
            [ONE, TWO].into_iter().for_each(|member| watch.observe(member, [1; 8], [0; 8], at(number)));
            watch.apart(|_| true)
        };
        let compared: Vec<_> = (0..7).map(round).collect();
        assert_eq!(compared, [None, None, Some(TWO), Some(ONE), None, Some(TWO), Some(ONE)]);
    }

    #[test]
    fn only_the_last_roots_are_remembered() {
        let mut watch = Watch::default();
        (0..=RECENT_ROOTS_MAX as u8).for_each(|root| watch.have([root; 8]));
        watch.on_root(ONE, [1; 8], at(0));
        assert_eq!(watch.due(), None);
        watch.on_root(ONE, [0; 8], at(0));
        assert_eq!(watch.due(), Some(at(500)));
    }

    #[test]
    fn a_difference_lasts_until_the_roots_match_and_is_compared_once_the_member_is_ready() {
        let mut watch = Watch::default();
        (1..=3).for_each(|round| watch.observe(ONE, [1; 8], [0; 8], at(round * 1_000)));
        assert_eq!(watch.apart(|member| member == TWO), None);
        assert_eq!(watch.apart(|member| member == ONE), Some(ONE));
        assert_eq!(watch.differs_for(ONE, at(4_000)), Duration::from_secs(3));
        watch.observe(ONE, [1; 8], [1; 8], at(4_000));
        assert_eq!(watch.differs_for(ONE, at(5_000)), Duration::ZERO);
    }

    #[test]
    fn a_member_is_not_ahead_once_its_first_root_was_reached_or_it_publishes_a_known_one() {
        let mut watch = Watch::default();
        watch.on_root(ONE, [1; 8], at(0));
        watch.on_root(ONE, [2; 8], at(100));
        watch.on_root(TWO, [3; 8], at(200));
        assert_eq!(watch.due(), Some(at(500)));
        watch.have([1; 8]);
        watch.on_root(TWO, [1; 8], at(300));
        assert_eq!(watch.ahead(at(9_999)), None);
    }
}
