//! Reads CLOCK_BOOTTIME and waits for instants of it.

use std::time::Duration;

use collective_types::time::Instant;
use rustix::time::{ClockId, clock_gettime};

const NANOS: u64 = 1_000_000_000;
/// The usual step of a wait: how late a wait may end after the machine was suspended.
pub(super) const TICK: Duration = Duration::from_millis(20);

/// Reads CLOCK_BOOTTIME.
pub fn now() -> Instant {
    let time = clock_gettime(ClockId::Boottime);
    Instant::from_nanos(u64::try_from(time.tv_sec).unwrap_or(0) * NANOS + u64::try_from(time.tv_nsec).unwrap_or(0))
}

/// Waits until an instant of CLOCK_BOOTTIME. Returns at once if it is past.
///
/// tokio's timers stop while the machine is suspended, but a lease does not. So this waits in short steps.
pub(super) async fn until(instant: Instant) {
    until_in_steps(instant, TICK).await;
}

/// Waits as [`until`] does, in steps of another length.
pub(super) async fn until_in_steps(instant: Instant, step: Duration) {
    loop {
        match instant.since(now()) {
            Duration::ZERO => return,
            left => tokio::time::sleep(left.min(step)).await,
        }
    }
}
