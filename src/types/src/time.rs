//! Monotonic and wall-clock time as plain values. The core receives them with each event and never reads a clock.

use std::ops::Add;
use std::time::Duration;

use minicbor::{Decode, Encode};
use serde::{Deserialize, Serialize};

/// A point on this machine's CLOCK_BOOTTIME, in nanoseconds since boot.
///
/// Every lease and timeout is measured on this clock. It keeps running while the machine is suspended, so a lease does
/// not outlive a suspend. Instants of different machines must never be compared.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Instant(u64);

impl Instant {
    /// The start of the clock; earlier than every instant read on a running machine.
    pub const ZERO: Self = Self(0);

    /// Makes an instant from nanoseconds since boot.
    pub const fn from_nanos(nanos: u64) -> Self {
        Self(nanos)
    }

    /// Returns the nanoseconds since boot.
    pub const fn as_nanos(self) -> u64 {
        self.0
    }

    /// Returns how much later this instant is than `earlier`, or zero when it is not later.
    pub const fn since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

impl Add<Duration> for Instant {
    type Output = Self;

    /// Adds a duration, stopping at the end of the clock (584 years).
    fn add(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)))
    }
}

/// A reading of the wall clock, in milliseconds since 1970-01-01T00:00:00Z. Untrusted.
///
/// It dates displayed events, ends invitations and gives recoveries their generation. No other decision uses it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode, Serialize, Deserialize)]
#[cbor(transparent)]
#[serde(transparent)]
pub struct WallTime(#[n(0)] pub u64);

impl WallTime {
    /// Returns this time plus `duration`, in whole milliseconds.
    pub fn plus(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)))
    }
}

/// The readings of both clocks when an event is handled.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    /// The clock that leases and timeouts use.
    pub boot: Instant,
    /// The clock for display.
    pub wall: WallTime,
}

/// Formats a wall time as RFC 3339 in UTC, to the second.
pub fn time_text(time: WallTime) -> String {
    // The year 9999 is the last that the format supports.
    let time = std::time::UNIX_EPOCH + Duration::from_millis(time.0.min(253_402_300_799_000));
    humantime::format_rfc3339_seconds(time).to_string()
}

/// Formats milliseconds in at most two units, such as `2d4h`, `4m12s` or `0s`.
pub fn age(ms: u64) -> String {
    const UNITS: [(u64, &str); 5] = [(604_800, "w"), (86_400, "d"), (3_600, "h"), (60, "m"), (1, "s")];
    let seconds = ms / 1_000;
    let first = UNITS.iter().position(|(size, _)| seconds >= *size).unwrap_or(UNITS.len() - 1);
    let (size, unit) = UNITS[first];
    let rest = UNITS.get(first + 1).map(|(next, unit)| (seconds % size / next, unit)).filter(|(count, _)| *count > 0);
    let tail = rest.map(|(count, unit)| format!("{count}{unit}")).unwrap_or_default();
    format!("{}{unit}{tail}", seconds / size)
}

/// Returns a duration in whole milliseconds.
pub fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arithmetic_stops_at_the_ends_of_a_clock() {
        let second = Duration::from_secs(1);
        let later = Instant::ZERO + second;
        assert_eq!((later.since(Instant::ZERO), Instant::ZERO.since(later)), (second, Duration::ZERO));
        assert_eq!(later + Duration::MAX, Instant::from_nanos(u64::MAX));
        assert_eq!(time_text(WallTime(999).plus(second)), "1970-01-01T00:00:01Z");
        assert_eq!(time_text(WallTime(999).plus(Duration::MAX)), "9999-12-31T23:59:59Z");
    }

    #[test]
    fn an_age_has_its_largest_unit_and_the_next_one_unless_that_is_zero() {
        for (seconds, text) in [(0, "0s"), (59, "59s"), (60, "1m"), (252, "4m12s"), (3_601, "1h"), (691_200, "1w1d")] {
            assert_eq!(age(seconds * 1_000), text);
        }
    }
}
