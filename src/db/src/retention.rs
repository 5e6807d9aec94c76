//! How long the history and the audit log are kept, and which changes have expired.

use collective_types::time::WallTime;

use super::internal_keys::{AUDIT_LOG_DAYS, AUDIT_LOG_MIB, HISTORY_DAYS};
use super::shard_history::wall_time_from_seconds;
use super::{Entity, LogicalTime, PastChange, Values, decode};

/// A day in milliseconds.
pub const DAY_MS: u64 = 86_400_000;

/// The retention settings of a collective.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// The age at which changes expire.
    pub history_days: u64,
    /// The age at which audit records expire.
    pub audit_log_days: u64,
    /// The size limit of each series of the audit log.
    pub audit_log_mib: u64,
}

impl Retention {
    /// Reads the settings.
    pub fn of(values: &Values) -> Self {
        let setting = |name| values.get(&Entity::Settings, name).and_then(|text| text.parse().ok());
        Self {
            history_days: setting(HISTORY_DAYS).unwrap_or(400),
            audit_log_days: setting(AUDIT_LOG_DAYS).unwrap_or(400),
            audit_log_mib: setting(AUDIT_LOG_MIB).unwrap_or(256),
        }
    }
}

/// Returns the times of the records that are retained at `now`, in milliseconds. A later time comes from a wrong clock.
pub const fn retained_period(days: u64, now: WallTime) -> std::ops::Range<u64> {
    now.0.saturating_sub(days.saturating_mul(DAY_MS))..now.0.saturating_add(DAY_MS)
}

/// Decides which changes have expired.
///
/// The clock of an author may have been behind. So a change is kept, whatever its date, if it was made after one whose
/// date is in the retained period. Logical time gives that order (R18).
#[derive(Clone, Debug)]
pub struct HistoryExpiry {
    retained_ms: std::ops::Range<u64>,
    first_retained: Option<LogicalTime>,
}

impl HistoryExpiry {
    /// Creates the rule for a moment.
    pub const fn new(retention: Retention, now: WallTime) -> Self {
        Self { retained_ms: retained_period(retention.history_days, now), first_retained: None }
    }

    /// Takes a change into account. Call this for all changes first.
    pub fn observe(&mut self, change: &PastChange) {
        if let Some(time) = decode::time(&change.bytes)
            && self.retained_ms.contains(&wall_time_from_seconds(time.seconds).0)
            && self.first_retained.is_none_or(|first| time.logical < first)
        {
            self.first_retained = Some(time.logical);
        }
    }

    /// Returns whether a change has expired.
    pub fn is_expired(&self, change: &PastChange) -> bool {
        decode::time(&change.bytes).is_some_and(|time| {
            wall_time_from_seconds(time.seconds).0 < self.retained_ms.start
                && self.first_retained.is_none_or(|first| time.logical <= first)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::decode::{Op, OpId};
    use crate::logical_time::Timestamp;
    use crate::snapshot::{WrittenValue, deletion_of};

    /// Returns the dates that remain on day 1,000 of changes that were made in this order.
    fn retained(days: &[i64]) -> Vec<i64> {
        let mut changes = Vec::new();
        for (counter, day) in (1..).zip(days) {
            let op = Op { entity: Entity::Settings, attribute: "a".into(), value: None, preds: Default::default() };
            let time = Timestamp { seconds: day * 86_400, logical: LogicalTime(u64::from(counter)) };
            let id = OpId { counter, actor: decode::GENESIS };
            changes.push((*day, PastChange::new(deletion_of(WrittenValue { op, id, time }).bytes())));
        }
        let mut expiry = HistoryExpiry::new(Retention::of(&Values::default()), WallTime(1_000 * DAY_MS));
        changes.iter().rev().for_each(|(_, change)| expiry.observe(change));
        changes.iter().filter(|(_, change)| !expiry.is_expired(change)).map(|(day, _)| *day).collect()
    }

    #[test]
    fn changes_expire_after_400_days_whatever_the_clocks_of_other_authors_showed() {
        assert_eq!(retained(&[1, 599, 600, 999]), [600, 999]);
        assert_eq!(retained(&[1, 900, 2, 901]), [900, 2, 901], "a clock was behind");
        assert_eq!(retained(&[1, 5_000, 2, 900]), [5_000, 900], "a clock was ahead");
    }
}
