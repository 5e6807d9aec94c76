//! Measures the CPU time of a thread, which does not depend on other load on the host.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

/// Measures the processor time of the thread that created it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Spent(Duration);

impl Spent {
    /// Starts to measure.
    pub(crate) fn new() -> Self {
        Self(on_processor())
    }

    /// Returns the processor time since the start, in seconds.
    pub(crate) fn seconds(self) -> f64 {
        on_processor().saturating_sub(self.0).as_secs_f64()
    }
}

fn on_processor() -> Duration {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    Duration::try_from(time).unwrap_or_default()
}
