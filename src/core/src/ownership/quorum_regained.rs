//! Staged recovery after quorum returns, which avoids a storm of failovers.
//!
//! When a majority fails briefly, all members lose quorum and then regain it together. Each first reclaims the nodes
//! that it managed, and runs elections for the other nodes a little later, when their own managers have reclaimed them.
//! Otherwise all elections would be repeated for each returning member, and thousands of nodes would move back and
//! forth. That delays lease renewals and may cost quorum again.
//!
//! While quorum keeps flapping, the delay grows with exponential backoff.

use std::collections::BTreeSet;
use std::time::Duration;

use collective_types::name::NodeName;
use collective_types::time::Instant;

/// Quorum counts as flapping if it is lost again within this many lease durations.
const FLAPPING_WITHIN: u32 = 10;
/// Maximum exponent of the backoff.
const DOUBLINGS_MAX: u32 = 2;

/// The nodes to review next, as far as a return of quorum decides it.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Due {
    /// The nodes that this member managed before.
    Own(BTreeSet<NodeName>),
    /// All nodes.
    All,
    /// None yet.
    Nothing,
}

/// The stage of the recovery.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    /// All nodes were reviewed, or quorum was never lost.
    #[default]
    Settled,
    /// Quorum is lost.
    Lost,
    /// The member reclaims its own nodes at `own_at` and reviews the others at `others_at`.
    Regained { own_at: Instant, others_at: Instant },
    /// The member has reclaimed its own nodes, and reviews the others at `others_at`.
    Reclaimed { others_at: Instant },
}

/// The state of the recovery after a loss of quorum.
#[derive(Debug, Default)]
pub(super) struct QuorumRecovery {
    stage: Stage,
    /// The nodes that this member managed when it lost quorum and has not taken back since.
    held: BTreeSet<NodeName>,
    returned_at: Option<Instant>,
    /// The number of consecutive times that quorum was lost soon after it returned.
    flaps: u32,
}

impl QuorumRecovery {
    /// Records that quorum is lost, and which nodes this member managed.
    pub(super) fn on_loss(&mut self, managed: impl Iterator<Item = NodeName>, lease: Duration, now: Instant) {
        self.held.extend(managed);
        let has_lasted = self.returned_at.is_none_or(|since| since + lease * FLAPPING_WITHIN <= now);
        self.flaps = if has_lasted { 0 } else { self.flaps + 1 };
        self.stage = Stage::Lost;
    }

    /// Records that this member may manage nodes again.
    pub(super) fn on_return(&mut self, lease: Duration, now: Instant) {
        if self.stage == Stage::Lost {
            let wait = lease / 2 * ((1 << self.flaps.min(DOUBLINGS_MAX)) - 1);
            self.stage = Stage::Regained { own_at: now + wait, others_at: now + wait + lease / 2 };
            self.returned_at = Some(now);
        }
    }

    /// Returns until when all reviews are suspended because quorum is flapping.
    pub(super) fn rests_until(&self, now: Instant) -> Option<Instant> {
        match self.stage {
            Stage::Regained { own_at, .. } => Some(own_at).filter(|own_at| *own_at > now),
            _ => None,
        }
    }

    /// Returns when the next nodes are due for their review because quorum returned.
    pub(super) fn next_due(&self) -> Option<Instant> {
        match self.stage {
            Stage::Settled | Stage::Lost => None,
            Stage::Regained { own_at, .. } => Some(own_at),
            Stage::Reclaimed { others_at } => Some(others_at),
        }
    }

    /// Returns the nodes to review now if all of them should be.
    pub(super) fn take_due(&mut self, now: Instant) -> Due {
        match self.stage {
            Stage::Regained { own_at, others_at } if own_at <= now => {
                self.stage = Stage::Reclaimed { others_at };
                Due::Own(self.held.clone())
            }
            Stage::Regained { .. } => Due::Nothing,
            Stage::Reclaimed { others_at } if others_at > now => Due::Nothing,
            _ => {
                self.stage = Stage::Settled;
                Due::All
            }
        }
    }

    /// Records that this member manages a node again.
    pub(super) fn on_acting(&mut self, node: &NodeName) {
        self.held.remove(node);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEASE: Duration = Duration::from_secs(2);

    fn nodes(names: &[&str]) -> Vec<NodeName> {
        names.iter().map(|name| NodeName::new(name).expect("a name")).collect()
    }

    fn at(seconds: f64) -> Instant {
        Instant::ZERO + Duration::from_secs_f64(seconds)
    }

    #[test]
    fn a_member_takes_its_own_nodes_back_first() {
        let mut recovery = QuorumRecovery::default();
        assert_eq!(recovery.take_due(at(1.0)), Due::All, "quorum was never lost");
        recovery.on_loss(nodes(&["n1", "n2"]).into_iter(), LEASE, at(100.0));
        recovery.on_return(LEASE, at(104.0));
        let own = nodes(&["n1", "n2"]).into_iter().collect();
        assert_eq!((recovery.rests_until(at(104.0)), recovery.take_due(at(104.0))), (None, Due::Own(own)));
        assert_eq!(recovery.take_due(at(104.1)), Due::Nothing, "the others take theirs back meanwhile");
        let due = recovery.next_due().expect("the other nodes are still to come");
        assert_eq!((due, recovery.take_due(due), recovery.next_due()), (at(105.0), Due::All, None));
    }

    #[test]
    fn the_backoff_grows_while_quorum_is_flapping() {
        let (mut recovery, mut now) = (QuorumRecovery::default(), at(100.0));
        let mut waits = Vec::new();
        for lasted in [1, 1, 1, 1, 1, 30, 1] {
            recovery.on_loss(nodes(&["n1"]).into_iter(), LEASE, now);
            recovery.on_return(LEASE, now);
            waits.push(recovery.rests_until(now).map_or(0.0, |until| until.since(now).as_secs_f64()));
            assert_eq!(recovery.take_due(now) == Due::Nothing, waits.last() > Some(&0.0));
            now = now + Duration::from_secs(lasted);
        }
        assert_eq!(waits, [0.0, 1.0, 3.0, 3.0, 3.0, 3.0, 0.0]);
    }
}
