//! The clocks that lease messages carry. They keep the logical clock in step, also across restarts (R18), and show how
//! far the wall clocks differ.
//!
//! A member that restarts does not know how much time has passed, because its wall clock may show anything. It stores
//! its logical time every few minutes, and resumes in one of two ways before it takes part in a quorum:
//!
//! | Situation | The logical clock |
//! |---|---|
//! | Other members have a quorum without it | follows theirs. |
//! | No quorum exists (power failure, partitioned site) | skips ahead of all times that it may have reached. |
//!
//! Skipping is the exception, because the order of concurrent commands relies on clocks that agree.

use std::collections::BTreeMap;
use std::time::Duration;

use collective_db::{LogicalClock, LogicalTime};
use collective_protocols::record::Record;
use collective_types::identity::MemberId;
use collective_types::safeguards::{CLOCK_SURVIVES, CLOCKS_IN_STEP};
use collective_types::time::{Instant, Now, WallTime};

use crate::context::Context;

/// How far the logical clock advances before it is stored again.
const STORE_EVERY: Duration = Duration::from_mins(10);
/// How far it skips beyond the stored time. The margin covers the leases that it had granted, and a disk that stalls.
const SKIP: Duration = Duration::from_hours(1);
/// For retention, wall clocks agree if they differ by at most this much, and a larger step of one is a jump.
pub(crate) const CLOCK_TOLERANCE_MS: u64 = 600_000;

/// The state of this member's logical clock, and the skew of other members' wall clocks.
#[derive(Debug)]
pub(crate) struct Clocks {
    /// The logical time that was stored last.
    stored: LogicalTime,
    /// The logical time that the previous run had stored; none once the clock has resumed.
    resuming_from: Option<LogicalTime>,
    /// By how many milliseconds the wall clock of each member was ahead of this one's, and when that was measured.
    skews: BTreeMap<MemberId, (i64, Instant)>,
    /// The start, or the last jump of the wall clock.
    steady_since: Now,
}

impl Clocks {
    /// Returns the initial state and the logical clock, which may be behind until it has resumed.
    pub(crate) fn start(stored: Option<LogicalTime>, now: Now) -> (Self, LogicalClock) {
        let stored = stored.unwrap_or(LogicalTime::NONE);
        let resuming_from = CLOCK_SURVIVES.prefers(Some(stored), || None);
        let clock = resuming_from.map_or(LogicalClock::start(now), |time| LogicalClock::start_at(time, now.boot));
        (Self { stored, resuming_from, skews: BTreeMap::new(), steady_since: now }, clock)
    }

    /// Returns whether the logical clock may still be behind a time that it had reached before the start.
    pub(crate) const fn is_resuming(&self) -> bool {
        self.resuming_from.is_some()
    }

    /// Resumes with the time of a quorum that works without this member, unless that is behind its stored time. This is
    /// possible after a partitioned site has skipped ahead.
    pub(super) fn resume_with(&mut self, time_of_quorum: Option<LogicalTime>) {
        if time_of_quorum >= self.resuming_from {
            self.resuming_from = None;
        }
    }

    /// Resumes after all times that the previous run may have reached, unless the clock has resumed already.
    pub(super) fn resume_alone(&mut self, cx: &mut Context) {
        let Some(stored) = self.resuming_from.take() else { return };
        // A new member, or one upgraded from an earlier release, has no stored time and uses the wall clock.
        cx.clock.observe(stored.plus(SKIP).max(LogicalTime::from_wall(cx.now.wall)), cx.now.boot);
    }

    /// Stores the logical time if it has advanced far enough, and returns whether it did.
    pub(super) fn store_if_due(&mut self, cx: &mut Context) -> bool {
        let time = cx.clock.read(cx.now.boot);
        let is_due = time >= self.stored.plus(STORE_EVERY);
        if is_due {
            self.stored = time;
            cx.save(vec![Record::LogicalTime(time)], Vec::new());
        }
        is_due
    }

    /// Notes a jump of this member's wall clock, if there was one.
    pub(super) fn note_jump(&mut self, now: Now) {
        if self.steady_for(now).is_zero() {
            self.steady_since = now;
        }
    }

    /// Returns how long the wall clock has kept pace with the boot clock.
    pub(crate) fn steady_for(&self, now: Now) -> Duration {
        let elapsed = now.boot.since(self.steady_since.boot);
        let has_jumped = self.steady_since.wall.plus(elapsed).0.abs_diff(now.wall.0) > CLOCK_TOLERANCE_MS;
        if has_jumped { Duration::ZERO } else { elapsed }
    }

    /// Notes what the wall clock of a member showed when it sent a message.
    pub(super) fn note_wall_clock(&mut self, cx: &Context, member: MemberId, wall: Option<WallTime>) {
        if let Some(wall) = wall {
            let ahead_ms = wall.0.cast_signed().saturating_sub(cx.now.wall.0.cast_signed());
            self.skews.insert(member, (ahead_ms, cx.now.boot));
        }
    }

    /// Returns by how many milliseconds the wall clock of a member is ahead of this one's; none without a recent
    /// message.
    pub(crate) fn skew_ms(&self, cx: &Context, member: MemberId) -> Option<i64> {
        if member == cx.me {
            return Some(0);
        }
        let (ahead_ms, at) = self.skews.get(&member)?;
        (cx.now.boot.since(*at) < cx.roster.timing.lease()).then_some(*ahead_ms)
    }
}

/// R18: moves this member's logical clock forward to that of another one.
pub(super) fn follow_clock(cx: &mut Context, theirs: Option<LogicalTime>) {
    if let Some(time) = CLOCKS_IN_STEP.prefers(theirs, || None) {
        cx.clock.observe(time, cx.now.boot);
    }
}
