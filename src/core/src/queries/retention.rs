//! The one rule that decides whether this member may hide or delete records because of their age.

use std::time::Duration;

use collective_api::Standing;
use collective_types::identity::MemberId;
use collective_types::time::Now;

use crate::leases::clocks::CLOCK_TOLERANCE_MS;
use crate::view::CoreView;

/// How long the clock of a sole member must have run without a jump. A start counts as one, because a member cannot
/// tell downtime from a wrong clock.
const SOLE_MEMBER_WAITS: Duration = Duration::from_hours(24);

impl CoreView<'_> {
    /// Returns whether the wall clock is reliable enough to delete records by their age.
    pub fn may_delete_expired(&self, now: Now) -> bool {
        let Self { cx, leases, .. } = self;
        let steady_for = leases.clocks.steady_for(now);
        if self.hides_expired() {
            return steady_for >= SOLE_MEMBER_WAITS;
        }
        let agrees = |member: MemberId| {
            leases.clocks.skew_ms(cx, member).is_some_and(|skew_ms| skew_ms.unsigned_abs() <= CLOCK_TOLERANCE_MS)
        };
        // A comparison is valid for one lease, so an earlier one may be from before a jump.
        steady_for >= cx.roster.timing.lease()
            && cx.roster.is_majority(agrees)
            // A sole voter is a majority by itself.
            && cx.roster.ids().any(|member| member != cx.me && agrees(member))
    }

    /// Returns whether this member has all data, and so knows the current retention settings.
    pub fn has_all_data(&self) -> bool {
        self.leases.standing == Standing::Seated && !self.data.is_refilling()
    }

    /// Returns whether queries must leave out expired records, because no peer can confirm the time to delete them.
    pub fn hides_expired(&self) -> bool {
        self.cx.roster.len() == 1
    }
}
