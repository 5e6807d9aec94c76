//! The health check for wall clocks that differ between members.

use std::time::Duration;

use collective_api::{Check, Health};

use crate::view::CoreView;

/// The largest difference that is not reported. A measurement includes the delay of one message.
const SKEW_MS_MAX: u64 = 5_000;

impl CoreView<'_> {
    /// Returns a health check for each member whose wall clock differs from the median of all clocks.
    pub(super) fn clock_skew(&self) -> Vec<Health> {
        let members = self.cx.roster.members();
        let mut clocks: Vec<_> = members
            .filter_map(|member| Some((self.leases.clocks.skew_ms(self.cx, member.id)?, &member.name)))
            .collect();
        clocks.sort();
        // Of two clocks in the middle, the one that is nearer to this member's is the reference.
        let middle = &clocks[clocks.len().saturating_sub(1) / 2..(clocks.len() / 2 + 1).min(clocks.len())];
        let Some(&(reference_ms, reference)) = middle.iter().min_by_key(|(skew_ms, _)| skew_ms.unsigned_abs()) else {
            return Vec::new();
        };
        let mut health = Vec::new();
        for (skew_ms, name) in clocks {
            let difference_ms = skew_ms.abs_diff(reference_ms);
            if difference_ms <= SKEW_MS_MAX {
                continue;
            }
            let difference = humantime::format_duration(Duration::from_secs(difference_ms.saturating_add(500) / 1_000));
            let direction = if skew_ms > reference_ms { "ahead of" } else { "behind" };
            let message = format!("the clock of {name} is {difference} {direction} that of {reference}");
            let hint = format!("Check the time synchronization on {name} and {reference}: timedatectl");
            health.push(Check::ClockSkew.finding(message, hint));
        }
        health
    }
}
