//! The timeouts of probes and suspicions, which Lifeguard adapts to the local health and to confirmations.

use std::time::Duration;

use collective_types::identity::MemberId;

use super::{Accusation, CONFIRMATIONS, SHORTENED_PERMILLE, SUSPICION_MAX_FACTOR, Swim};
use crate::liveness::Liveness;

impl Swim {
    /// Returns the suspicion timeout, which shrinks with each confirmation (Lifeguard 4.2).
    ///
    /// Only live members can confirm. A member that suspects all others therefore waits no longer than one whose
    /// suspicion everybody confirms: it is on the minority side of a partition.
    pub(super) fn suspicion_timeout(&self, accused: MemberId) -> Duration {
        let Some((belief, peer)) = self.view.get(accused).zip(self.peers.get(&accused)) else { return Duration::MAX };
        let counts = |by: &MemberId, it: &Accusation| {
            it.incarnation >= belief.incarnation
                && belief.last_heard.is_none_or(|heard| it.at >= heard)
                && self.view.is_up(*by)
        };
        let confirmed = peer.accusers.iter().filter(|(by, it)| counts(by, it)).take(CONFIRMATIONS).count();
        let able = self.view.iter().filter(|(id, it)| *id != accused && *id != self.me && it.state == Liveness::Alive);
        let expected = able.take(CONFIRMATIONS).count().max(confirmed);
        let shortened = SHORTENED_PERMILLE[expected][confirmed];
        let min = self.suspicion_min();
        let max = min * SUSPICION_MAX_FACTOR;
        max - (max - min) * shortened / 1_000
    }

    /// Returns the shortest suspicion: `suspicion_mult` periods, twice that above 100 members.
    ///
    /// memberlist multiplies by log10 of the number of members, because the refutation has to reach all of them by
    /// gossip. Here every member probes the suspect itself, so only the accusation has to spread: 1.3 s to all of 100.
    pub(super) fn suspicion_min(&self) -> Duration {
        let scale = if self.view.len() > 100 { 2 } else { 1 };
        self.period() * u32::from(self.timing.suspicion_mult) * scale
    }

    pub(super) fn period(&self) -> Duration {
        Duration::from_millis(u64::from(self.timing.probe_interval_ms.max(1)))
    }

    /// Returns the time limit of a whole probe: one period, or up to three for an unhealthy member (Lifeguard 4.1).
    pub(super) fn probe_period(&self) -> Duration {
        self.period() * (u32::from(self.health) + 4) / 4
    }

    pub(super) fn timeout(&self) -> Duration {
        Duration::from_millis(u64::from(self.timing.probe_timeout_ms)).min(self.period())
    }

    /// Returns the part of a period that is left for the helpers.
    pub(super) fn escalation_window(&self) -> Duration {
        self.period().saturating_sub(self.timeout())
    }
}
