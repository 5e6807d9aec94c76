//! The lease of a job: a claim on its reserved name, which is exclusive and expires like that on a node (R4 to R7).
//!
//! ```text
//!   Free ─(free at the own voter for this member's delay)─> Claimed ─(quorum)─> Held ─(expired, or not needed)─> Free
//!    ^──────────────── no quorum within T/2 ───────────────────┘
//! ```

use std::time::Duration;

use collective_planner::jobs::record::JobName;
use collective_types::time::Instant;

use crate::context::Context;
use crate::leases::Leases;

/// This member's view of the lease of one job.
#[derive(Clone, Copy, Debug)]
pub(crate) enum JobLease {
    /// Not claimed by this member. As far as it knows, nobody has held it since then.
    Free {
        since: Instant,
    },
    Claimed {
        until: Instant,
    },
    /// Held without a gap, and until then unless it is renewed.
    Held {
        until: Instant,
    },
}

impl JobLease {
    /// Claims or keeps the lease. Candidates have different delays, so that they do not split the voters.
    pub(crate) fn update(&mut self, cx: &mut Context, leases: &mut Leases, job: &JobName, delay: Duration) {
        let (name, now, lease) = (job.as_claim(), cx.now.boot, cx.roster.timing.lease());
        let granted = leases.holder.acts_until(&cx.roster, name).filter(|until| *until > now);
        match (*self, granted) {
            (Self::Free { .. }, _) if leases.voter.holder(name, now).is_some_and(|(holder, ..)| holder != cx.me) => {
                *self = Self::Free { since: now };
            }
            (Self::Free { since }, _) if since + delay <= now => {
                // The logical clock gives rising terms, without a record in the database.
                leases.holder.claim(name.clone(), cx.clock.tick(now).0, now);
                *self = Self::Claimed { until: now + lease / 2 };
            }
            (Self::Free { .. }, _) => {}
            // Another member may have held it during a gap.
            (Self::Held { until }, _) if until <= now || !leases.holder.is_claimed(name) => {
                self.release(cx, leases, job);
            }
            (Self::Claimed { .. } | Self::Held { .. }, Some(until)) => *self = Self::Held { until },
            (Self::Claimed { until }, None) if until <= now => {
                self.release(cx, leases, job);
                // Back off until a competing claim has also timed out.
                *self = Self::Free { since: now + lease / 4 };
            }
            // The first grants under a new roster may be on their way.
            (Self::Claimed { .. } | Self::Held { .. }, None) => {}
        }
    }

    pub(crate) fn release(&mut self, cx: &Context, leases: &mut Leases, job: &JobName) {
        if !matches!(self, Self::Free { .. }) {
            leases.holder.release(job.as_claim(), cx.now.boot);
        }
        *self = Self::Free { since: cx.now.boot };
    }

    pub(crate) const fn is_held(self) -> bool {
        matches!(self, Self::Held { .. })
    }
}
