//! The health check for uneven load: some members manage far more nodes than others, although the nodes' candidate
//! lists would allow an even spread.

use collective_api::{Check, Health, Standing};
use collective_types::count::count;

use crate::ownership::failback::STABLE_FOR;
use crate::view::CoreView;

/// A smaller difference is not reported: chance alone spreads a few nodes as unevenly.
const DIFFERENCE_MIN: usize = 4;

impl CoreView<'_> {
    /// Returns the alert for the member that would gain or lose the most nodes if they were spread evenly, provided
    /// that this is at least half of the nodes that it has or would have.
    pub(super) fn uneven_spread(&self) -> Option<Health> {
        let now = self.cx.now.boot;
        // After a failure, nodes may still move by themselves.
        if self.leases.standing != Standing::Seated || self.ownership.last_placement_change() + STABLE_FOR > now {
            return None;
        }
        let plan = self.ownership.balance(&self.ownership.electorate(self.cx, self.data))?;
        let far = plan.loads.into_iter().filter(|(_, (now, then))| {
            now.abs_diff(*then) >= DIFFERENCE_MIN && now.abs_diff(*then) * 2 >= *now.max(then)
        });
        let (member, (now, then)) = far.max_by_key(|(_, (now, then))| now.abs_diff(*then))?;
        let message = format!("{member} manages {}; an even distribution would give it {then}", count(now, "node"));
        Some(Check::UnevenSpread.finding(message, "collective rebalance"))
    }
}
