//! Logical time, which orders concurrent versions of a value, and the clock that members keep in step to assign it.
//!
//! Every member's clock advances with its own boot clock, and jumps forward to any later reading that another member
//! sends. So the clocks agree to within the delay of a message, whatever the wall clocks show, and a write that begins
//! after another one has ended gets the later time even if its member has not received the earlier write (R18).

use std::time::Duration;

use collective_types::time::{Instant, Now, WallTime};
use minicbor::{Decode, Encode};

/// A reading of the logical clock, in nanoseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
#[cbor(transparent)]
pub struct LogicalTime(#[n(0)] pub u64);

impl LogicalTime {
    /// The time of changes in document format 1, which has no logical times.
    pub const NONE: Self = Self(0);

    /// The earliest time in document format 2. A write at this time loses against every concurrent one.
    pub const EARLIEST: Self = Self(1);

    /// Returns the time right after this one.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }

    /// Converts a reading of the wall clock. Years after 2262 are capped, so that the logical clock can always advance.
    pub fn from_wall(wall: WallTime) -> Self {
        Self(wall.0.saturating_mul(1_000_000).min(u64::MAX / 2))
    }

    /// Returns a later time.
    #[must_use]
    pub fn plus(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)))
    }

    /// Returns an earlier time, but none before [`Self::EARLIEST`].
    #[must_use]
    pub fn minus(self, duration: Duration) -> Self {
        Self(self.0.saturating_sub(u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX))).max(Self::EARLIEST)
    }
}

/// When a change was written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Timestamp {
    /// The author's wall-clock time, for display.
    pub(super) seconds: i64,
    pub(super) logical: LogicalTime,
}

/// The logical clock of one member.
#[derive(Clone, Copy, Debug)]
pub struct LogicalClock {
    /// The last reading, and when it was taken.
    last: LogicalTime,
    at: Instant,
}

impl LogicalClock {
    /// Starts the clock at the wall clock's time.
    pub fn start(now: Now) -> Self {
        Self::start_at(LogicalTime::from_wall(now.wall), now.boot)
    }

    /// Starts the clock at a given time.
    pub const fn start_at(time: LogicalTime, now: Instant) -> Self {
        Self { last: time, at: now }
    }

    /// Returns the present time.
    pub fn read(&self, now: Instant) -> LogicalTime {
        LogicalTime(self.last.0.saturating_add(now.as_nanos().saturating_sub(self.at.as_nanos())))
    }

    /// Returns a time that is later than all that this clock has returned or observed.
    pub fn tick(&mut self, now: Instant) -> LogicalTime {
        self.observe(self.last.next(), now);
        self.last
    }

    /// Moves the clock forward to a time that another member has reached.
    pub fn observe(&mut self, time: LogicalTime, now: Instant) {
        *self = Self { last: self.read(now).max(time), at: now };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_keeps_running_after_it_has_followed_one_that_is_a_year_ahead() {
        let at = |seconds| Instant::ZERO + Duration::from_secs(seconds);
        let mut behind = LogicalClock::start(Now { boot: at(5), wall: WallTime(1_000) });
        let ahead = LogicalClock::start(Now { boot: at(0), wall: WallTime(365 * 86_400_000) });
        behind.observe(ahead.read(at(10)), at(10));
        assert_eq!(behind.read(at(60)), ahead.read(at(60)));
        behind.observe(LogicalTime::EARLIEST, at(60));
        assert!(behind.tick(at(60)) < behind.tick(at(60)));
        assert!(behind.read(at(60)) > ahead.read(at(60)));
    }

    #[test]
    fn logical_time_follows_the_wall_clock_but_stays_within_its_bounds() {
        let second = Duration::from_secs(1);
        let time = LogicalTime::from_wall(WallTime(2_000));
        assert_eq!([time.minus(second), time.plus(second)], [1_000, 3_000].map(WallTime).map(LogicalTime::from_wall));
        assert_eq!(time.minus(3 * second), LogicalTime::EARLIEST);
        let last = LogicalTime::from_wall(WallTime(u64::MAX));
        assert!(last.next() > last);
    }
}
