//! Reads the monotonic clock (`CLOCK_BOOTTIME`) and the wall clock for the core, and converts instants for tokio.

use std::time::{SystemTime, UNIX_EPOCH};

use collective_types::time::{Instant, Now, WallTime};

use crate::actions;

/// Reads CLOCK_BOOTTIME and the wall clock.
///
/// BOOTTIME continues while the machine is suspended. CLOCK_MONOTONIC, which `std` and tokio read, does not, and a
/// lease measured on it would outlive a suspend.
pub fn now() -> Now {
    let wall = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Now { boot: actions::now(), wall: WallTime(u64::try_from(wall.as_millis()).unwrap_or(u64::MAX)) }
}

/// Returns the moment of tokio's clock that corresponds to an instant of the boot clock.
pub(crate) fn to_tokio(at: Instant) -> tokio::time::Instant {
    tokio::time::Instant::now() + at.since(actions::now())
}

#[cfg(test)]
mod tests {
    use test_support::runs_apart;

    use super::*;

    #[test]
    fn the_boot_clock_does_not_go_back() {
        let first = now();
        let second = now();
        assert!(second.boot >= first.boot);
        assert!(first.wall.0 > 1_500_000_000_000, "the wall clock is set");
    }

    #[test]
    fn the_lease_clock_includes_time_spent_suspended() {
        // On a machine that was never suspended the two clocks are equal. Here one is ahead, as after a day of suspend.
        const NAME: &str = "clock::tests::the_lease_clock_includes_time_spent_suspended";
        if !runs_apart(NAME, &["--time", "--boottime", "86400"]) {
            return;
        }
        let uptime = std::fs::read_to_string("/proc/uptime").expect("the time since the start, naps included");
        let seconds = uptime.split(['.', ' ']).next().and_then(|text| text.parse::<u64>().ok()).expect("a number");
        let ours = now().boot.as_nanos() / 1_000_000_000;
        assert!((seconds..seconds + 60).contains(&ours), "{ours} s, and the machine says {uptime}");
    }
}
