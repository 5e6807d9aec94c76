//! A lease holder's record of one voter: when its current run was first seen, and since when it has granted without a
//! gap. A voter grants nothing just after it starts (R6), so the holder must not rely on it for a majority.

use collective_types::identity::SessionId;
use collective_types::roster::Timing;
use collective_types::time::Instant;

use super::Verdict;

/// A voter's present run, as one holder sees it.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct VoterRun {
    session: Option<SessionId>,
    /// When this session was first seen.
    first_seen_at: Instant,
    /// Since when it has granted this holder without a gap; none while it grants nothing.
    granting_since: Option<Instant>,
}

impl VoterRun {
    /// Notes the voter's session. Grants of an earlier one are not renewed.
    pub(super) fn on_session(&mut self, session: SessionId, now: Instant) {
        if self.session != Some(session) {
            *self = Self { session: Some(session), first_seen_at: now, granting_since: None };
        }
    }

    /// Records an answer. `is_renewal` is whether the voter's previous grant was still valid.
    pub(super) fn on_answer(&mut self, session: SessionId, verdict: &Verdict, is_renewal: bool, now: Instant) {
        self.on_session(session, now);
        match verdict {
            Verdict::Granted { .. } if !is_renewal || self.granting_since.is_none() => self.granting_since = Some(now),
            Verdict::Quiet { .. } => self.granting_since = None,
            // After a change of the roster the two agree again within a round.
            _ => {}
        }
    }

    /// Returns whether the voter has granted for that many rounds.
    pub(super) fn has_granted_for(self, rounds: u32, timing: Timing, now: Instant) -> bool {
        self.granting_since.is_some_and(|since| now >= since + timing.renewal() * rounds)
    }

    /// Returns whether the voter started so recently that its first grants may still be on their way.
    pub(super) fn is_new(self, timing: Timing, now: Instant) -> bool {
        self.session.is_some() && now < self.first_seen_at + timing.quiet() + timing.lease()
    }
}
