//! Computes when a running invocation receives SIGTERM and when it is killed, from its deadline, its timeout and the
//! clock.

use std::time::Duration;

use collective_types::time::Instant;
use rustix::process::Signal;

use super::Stop;

/// How long before the deadline an invocation receives SIGTERM. Well below the time that a renewal adds to the shortest
/// lease.
pub const TERM_BEFORE: Duration = Duration::from_millis(400);
/// How long before the deadline the remaining processes of an invocation are killed.
pub const KILL_BEFORE: Duration = Duration::from_millis(100);
/// How long after SIGTERM an invocation is killed, unless something requires it earlier.
pub(super) const GRACE: Duration = Duration::from_secs(2);

/// The control state of an invocation, which the runner changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Control {
    /// When all its processes must have ended.
    pub(super) deadline: Instant,
    /// The delay between SIGTERM and SIGKILL after a cancellation. It is zero once this member has released the node,
    /// because another member may take over a few milliseconds later.
    pub(super) cancelled: Option<Duration>,
}

impl Control {
    /// Returns why the invocation must stop now, if it must. The timeout is not considered.
    pub(super) fn stop(&self, now: Instant) -> Option<Stop> {
        if self.cancelled.is_some() {
            Some(Stop::Cancelled)
        } else if now >= self.term_at() {
            Some(Stop::Deadline)
        } else {
            None
        }
    }

    /// Cancels the invocation, and returns whether that changes anything.
    pub(super) fn cancel(&mut self, grace: Duration) -> bool {
        let is_new = self.cancelled.is_none_or(|earlier| grace < earlier);
        if is_new {
            self.cancelled = Some(grace);
        }
        is_new
    }

    pub(super) fn term_at(&self) -> Instant {
        before(self.deadline, TERM_BEFORE)
    }

    fn kill_at(&self) -> Instant {
        before(self.deadline, KILL_BEFORE)
    }
}

/// Returns when an invocation is killed that received SIGTERM at `since`.
fn kill_at(since: Instant, kill_by: Instant, control: Control) -> Instant {
    (since + control.cancelled.unwrap_or(GRACE)).min(kill_by)
}

/// Follows one invocation from its start to its end.
#[derive(Debug)]
pub(super) struct Watchdog {
    times_out: Instant,
    phase: Phase,
}

#[derive(Debug)]
enum Phase {
    Running,
    Terminating { why: Stop, since: Instant, kill_by: Instant },
    Killed { why: Stop },
}

impl Watchdog {
    pub(super) fn new(started: Instant, timeout: Duration) -> Self {
        Self { times_out: started + timeout, phase: Phase::Running }
    }

    /// Returns the signal that is due now. Each signal is returned once.
    pub(super) fn due(&mut self, control: Control, now: Instant) -> Option<Signal> {
        match self.phase {
            Phase::Running => {
                let why = control.stop(now).or((now >= self.times_out).then_some(Stop::Timeout))?;
                // A later renewal has no effect: an invocation that has received SIGTERM cannot continue.
                self.phase = Phase::Terminating { why, since: now, kill_by: control.kill_at() };
                Some(Signal::TERM)
            }
            Phase::Terminating { why, since, kill_by } if now >= kill_at(since, kill_by, control) => {
                self.phase = Phase::Killed { why };
                Some(Signal::KILL)
            }
            Phase::Terminating { .. } | Phase::Killed { .. } => None,
        }
    }

    /// Returns when to check again.
    pub(super) fn next(&self, control: Control) -> Instant {
        match self.phase {
            Phase::Running => self.times_out.min(control.term_at()),
            Phase::Terminating { since, kill_by, .. } => kill_at(since, kill_by, control),
            Phase::Killed { .. } => control.deadline,
        }
    }

    /// Returns whether the invocation was killed. Then only its end or the deadline is left to wait for.
    pub(super) fn has_killed(&self) -> bool {
        matches!(self.phase, Phase::Killed { .. })
    }

    /// Returns why the invocation was stopped.
    pub(super) fn stopped(&self) -> Option<Stop> {
        match self.phase {
            Phase::Running => None,
            Phase::Terminating { why, .. } | Phase::Killed { why } => Some(why),
        }
    }
}

fn before(instant: Instant, duration: Duration) -> Instant {
    Instant::from_nanos(instant.as_nanos().saturating_sub(u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Instant {
        Instant::from_nanos(ms * 1_000_000)
    }

    fn until(ms: u64) -> Control {
        Control { deadline: at(ms), cancelled: None }
    }

    fn watchdog() -> Watchdog {
        Watchdog::new(at(0), Duration::from_secs(30))
    }

    #[test]
    fn an_invocation_is_terminated_and_then_killed_before_its_deadline() {
        let (mut watchdog, control) = (watchdog(), until(5_000));
        assert_eq!((watchdog.due(control, at(4_599)), watchdog.next(control)), (None, at(4_600)));
        assert_eq!((watchdog.due(control, at(4_600)), watchdog.next(control)), (Some(Signal::TERM), at(4_900)));
        assert_eq!(watchdog.due(control, at(4_899)), None);
        assert_eq!((watchdog.due(control, at(4_900)), watchdog.next(control)), (Some(Signal::KILL), at(5_000)));
        assert_eq!((watchdog.due(control, at(4_950)), watchdog.stopped()), (None, Some(Stop::Deadline)));
    }

    #[test]
    fn a_renewed_deadline_lets_an_invocation_go_on_to_its_timeout() {
        let mut watchdog = watchdog();
        for renewed in (5_000..40_000).step_by(500) {
            let (control, now) = (until(renewed), at(renewed - 1_500));
            if now < at(30_000) {
                assert_eq!(watchdog.due(control, now), None);
            }
        }
        assert_eq!(watchdog.due(until(90_000), at(30_000)), Some(Signal::TERM));
        assert_eq!((watchdog.stopped(), watchdog.next(until(90_000))), (Some(Stop::Timeout), at(32_000)));
    }

    #[test]
    fn a_renewal_after_the_termination_signal_is_too_late() {
        let mut watchdog = watchdog();
        assert_eq!(watchdog.due(until(5_000), at(4_700)), Some(Signal::TERM));
        assert_eq!(watchdog.due(until(60_000), at(4_900)), Some(Signal::KILL));
    }

    #[test]
    fn a_cancelled_invocation_is_terminated_at_once_and_killed_before_its_deadline() {
        for (deadline, killed) in [(60_000, 3_000), (2_000, 1_900)] {
            let control = Control { cancelled: Some(GRACE), ..until(deadline) };
            let mut watchdog = watchdog();
            assert_eq!(watchdog.due(control, at(1_000)), Some(Signal::TERM));
            assert_eq!((watchdog.stopped(), watchdog.next(control)), (Some(Stop::Cancelled), at(killed)));
        }
    }

    #[test]
    fn releasing_a_node_ends_the_grace_period_of_a_cancelled_invocation() {
        let mut control = until(60_000);
        let mut watchdog = watchdog();
        assert!(control.cancel(GRACE));
        assert_eq!((watchdog.due(control, at(1_000)), watchdog.due(control, at(1_001))), (Some(Signal::TERM), None));
        assert!(control.cancel(Duration::ZERO) && !control.cancel(GRACE));
        assert_eq!(watchdog.due(control, at(1_002)), Some(Signal::KILL));
    }

    #[test]
    fn a_suspend_past_the_deadline_causes_both_signals_at_once() {
        let mut watchdog = watchdog();
        assert_eq!(watchdog.due(until(5_000), at(9_000)), Some(Signal::TERM));
        assert_eq!(watchdog.due(until(5_000), at(9_000)), Some(Signal::KILL));
    }
}
