//! Adapts the number of concurrent requests to a BMC.
//!
//! It starts low, and grows only while many resources are pending and the latency stays flat. It shrinks when the
//! latency rises, and stays at one after the BMC has rejected or dropped a request.

use std::time::Duration;

/// As many connections as a browser opens to the BMC's web interface.
const FEW: usize = 6;
/// Machines with accelerators have some hundred documents with a sensor each.
const MOST: usize = 32;
/// At this latency, the last of several concurrent requests would time out on a BMC that handles them serially.
const SLOW: Duration = Duration::from_secs(2);

/// The number of requests at a time.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pace {
    width: usize,
    most: usize,
    /// How long the first response took, with its connection.
    alone: Duration,
}

impl Pace {
    pub(super) fn new(alone: Duration) -> Self {
        let (width, most) = if alone < SLOW { (FEW, MOST) } else { (3, FEW) };
        Self { width, most, alone }
    }

    pub(super) const fn width(self) -> usize {
        self.width
    }

    /// Returns the timeout for an additional connection. A BMC that serves only one connection never accepts the
    /// others.
    pub(super) fn connects_within(self) -> Duration {
        Duration::from_secs(1) + self.alone * 3
    }

    /// Returns how long a response takes at most if it is as prompt as the first one.
    pub(super) fn answers_promptly_within(self) -> Duration {
        Duration::from_millis(100) + self.alone
    }

    /// Records the latency of a round of concurrent requests, and how many resources are still pending.
    pub(super) fn answered(&mut self, together: usize, took: Duration, waiting: usize) {
        if took > self.alone * 3 {
            self.width = self.width.min(FEW.max(self.width / 2));
        } else if took < self.alone * 2 && together >= self.width && waiting > self.width {
            self.width = self.most.min(self.width * 4);
        }
    }

    /// Records the maximum number of concurrent requests that the BMC accepts.
    pub(super) fn limit(&mut self, most: usize) {
        self.most = self.most.min(most.max(1));
        self.width = self.width.min(self.most);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ANSWER: Duration = Duration::from_millis(300);

    /// Returns the width after some rounds with a BMC that works on that many requests at once.
    fn width_after(mut pace: Pace, workers: usize, waiting: usize) -> usize {
        for _ in 0..5 {
            pace.answered(pace.width(), ANSWER * pace.width().div_ceil(workers) as u32, waiting);
        }
        pace.width()
    }

    #[test]
    fn concurrency_grows_only_with_a_backlog_and_a_bmc_that_keeps_up() {
        let mut pace = Pace::new(ANSWER);
        assert_eq!(width_after(pace, 100, 500), MOST);
        assert_eq!(width_after(pace, 100, 3), FEW);
        assert_eq!(width_after(pace, 1, 500), FEW);
        assert_eq!(width_after(pace, 2, 500), FEW);
        pace.limit(0);
        assert_eq!(width_after(pace, 100, 500), 1);
        assert_eq!(Pace::new(SLOW).width(), 3);
    }
}
