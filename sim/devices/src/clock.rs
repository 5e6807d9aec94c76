//! The simulated clocks of a member. They start at a random offset and drift, and only that member reads them.

use collective_types::time::{Instant, Now, WallTime};

use crate::mix::{Mix, Purpose};

/// 2026-01-01T00:00:00Z, the time at which every run begins.
const EPOCH_MS: u64 = 1_767_225_600_000;
const MILLION: i128 = 1_000_000;

/// The relation between a member's clocks and the true time, in nanoseconds since the run began.
#[derive(Clone, Copy, Debug, Default)]
pub struct Clock {
    /// What CLOCK_BOOTTIME read when the run began. Negative after a reboot.
    offset: i128,
    /// How much faster than true time the clock runs, in millionths.
    drift_ppm: i128,
    /// How far the wall clock is off, in milliseconds.
    wall_skew_ms: i64,
}

impl Clock {
    /// Draws the clocks of a machine. The drift is only drawn if `drift_ppm` is not given.
    pub fn draw(mix: Mix, number: usize, drift_ppm: Option<i64>) -> Self {
        let index = 3 * number as u64;
        let drift = mix.range(Purpose::Clock, index, 0, 40_000) as i64 - 20_000;
        let offset = mix.range(Purpose::Clock, index + 1, 10, 5_000_000) * 1_000_000_000;
        let skew = mix.range(Purpose::Clock, index + 2, 0, 20_000) as i64 - 10_000;
        Self::new(offset, drift_ppm.unwrap_or(drift), skew)
    }

    const fn new(offset_ns: u64, drift_ppm: i64, wall_skew_ms: i64) -> Self {
        Self { offset: offset_ns as i128, drift_ppm: drift_ppm as i128, wall_skew_ms }
    }

    fn nanos(self, time: u64) -> i128 {
        let time = i128::from(time);
        self.offset + time + time * self.drift_ppm / MILLION
    }

    /// Reads both clocks.
    pub fn now(self, time: u64) -> Now {
        let boot = u64::try_from(self.nanos(time)).unwrap_or(0);
        let wall = (EPOCH_MS + time / 1_000_000).saturating_add_signed(self.wall_skew_ms);
        Now { boot: Instant::from_nanos(boot), wall: WallTime(wall) }
    }

    /// Returns the first true time at which the boot clock reads `at` or more.
    pub fn when(self, at: Instant) -> u64 {
        let target = i128::from(at.as_nanos());
        let estimate = (target - self.offset) * MILLION / (MILLION + self.drift_ppm);
        let mut time = u64::try_from(estimate - 2).unwrap_or(0);
        while self.nanos(time) < target {
            time += 1;
        }
        time
    }

    /// Restarts the boot clock near zero, as a power cut does.
    pub fn reboot(&mut self, time: u64) {
        self.offset += 5_000_000_000 - self.nanos(time);
    }

    /// Moves the wall clock forward or back.
    pub const fn set_wall(&mut self, by_ms: i64) {
        self.wall_skew_ms += by_ms;
    }

    /// Stops the clock from `since` until `now`, as on a frozen virtual machine. This breaks an assumption of the
    /// leases.
    pub fn freeze(&mut self, since: u64, now: u64) {
        self.offset -= self.nanos(now) - self.nanos(since);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timer_fires_when_the_local_clock_reaches_its_deadline() {
        for drift in [-20_000, -7, 0, 13, 20_000] {
            let clock = Clock::new(987_654_321, drift, 0);
            for time in [0, 1, 999_999_999, 77_000_000_123] {
                let at = clock.now(time).boot;
                let due = clock.when(at);
                assert!(due <= time && clock.now(due).boot >= at, "drift {drift}, time {time}, due {due}");
            }
        }
    }

    #[test]
    fn a_reboot_resets_the_boot_clock() {
        let mut clock = Clock::new(3_600_000_000_000, 100, 0);
        clock.reboot(9_000_000_000);
        assert_eq!(clock.now(9_000_000_000).boot, Instant::from_nanos(5_000_000_000));
    }
}
