//! Derives this member's fitness from its faults.
//!
//! ```text
//!   Fit ─(fault)─> Unsettled ─(3 s)─> Unfit ─(probe succeeds)─> Unsettled ─(10 s)─┬─> Fit
//!                                                                                 └─> BackingOff, if it has recurred
//! ```
//! The members on one SAN notice its stall, and its end, at different moments. The two waits cover that difference, so
//! that none of them appears fitter than the others.

use std::collections::BTreeSet;
use std::time::Duration;

use collective_api::{ErrorCode, Refusal};
use collective_protocols::fitness::{Condition, Fault, Faults, Fitness};
use collective_types::time::Instant;

/// How long a disabling fault may last before nodes fail over. With a longer lease, it may last for that.
const UNFIT_AFTER: Duration = Duration::from_secs(3);
/// How long the fault must be absent before it counts as repaired.
const REPAIRED_AFTER: Duration = Duration::from_secs(10);
/// The backoff after the first recurrence, and how often it doubles with further ones.
const BACKOFF: Duration = Duration::from_secs(60);
const DOUBLINGS_MAX: u32 = 4;
/// A fault that begins this soon after a repair is a recurrence.
const RECURS_WITHIN: Duration = Duration::from_secs(3_600);

/// The condition of this member, and the history that determines it.
#[derive(Debug, Default)]
pub(crate) struct OwnFitness {
    condition: Condition,
    /// The faults that the daemon has reported. The core detects the others itself.
    reported: BTreeSet<Fault>,
    /// Whether a quorum can store writes without this member.
    is_dispensable: bool,
    episode: Option<Episode>,
    /// When this member was last repaired after being unfit, and how often in a row that had happened before.
    repaired_at: Option<Instant>,
    recurrences: u32,
    backs_off_until: Instant,
}

/// The time from the start of a disabling fault to its repair, which may include short interruptions.
#[derive(Clone, Copy, Debug)]
struct Episode {
    began: Instant,
    unfit_at: Instant,
    absent_since: Option<Instant>,
    was_unfit: bool,
}

impl OwnFitness {
    pub(crate) const fn condition(&self) -> &Condition {
        &self.condition
    }

    pub(crate) fn is_unfit(&self) -> bool {
        self.condition.fitness == Fitness::Unfit
    }

    pub(crate) const fn refuses_writes(&self) -> bool {
        self.condition.refuses_writes
    }

    /// Returns whether other members should drive the jobs. They take over before the nodes move, while this member can
    /// still report the outcomes of their steps.
    pub(crate) fn yields_jobs(&self) -> bool {
        self.condition.has_disk_fault() && self.is_dispensable
    }

    /// Sets a fault with its detail, or clears it.
    pub(crate) fn set(&mut self, fault: Fault, detail: Option<String>) {
        match detail {
            Some(detail) => self.condition.faults.insert(fault, detail),
            None => self.condition.faults.remove(&fault),
        };
        self.decide_on_writes();
    }

    /// Replaces the faults that the daemon has reported.
    pub(crate) fn on_reported(&mut self, faults: Faults) {
        self.condition.faults.retain(|fault, _| !self.reported.contains(fault));
        self.reported = faults.keys().copied().collect();
        self.condition.faults.extend(faults);
        self.decide_on_writes();
    }

    /// Recomputes the fitness. `is_dispensable` says whether a quorum can store writes without this member.
    pub(crate) fn update(&mut self, now: Instant, lease: Duration, is_dispensable: bool) {
        self.is_dispensable = is_dispensable;
        self.condition.fitness = if self.condition.faults.keys().any(|fault| fault.is_disabling()) {
            self.continue_episode(now, lease)
        } else if !self.try_end_episode(now) {
            Fitness::Unsettled
        } else if self.condition.has(Fault::BmcsUnreachable) {
            Fitness::LacksBmcs
        } else if now < self.backs_off_until {
            Fitness::BackingOff
        } else {
            Fitness::Fit
        };
        self.decide_on_writes();
    }

    fn decide_on_writes(&mut self) {
        // A slow disk is better than none, so it keeps taking writes for as long as the quorum needs it.
        let defers = self.condition.has(Fault::DiskSlow) && self.is_unfit() && self.is_dispensable;
        self.condition.refuses_writes =
            defers || self.condition.has(Fault::DiskFull) || self.condition.has(Fault::DiskHung);
    }

    fn continue_episode(&mut self, now: Instant, lease: Duration) -> Fitness {
        let unfit_at = now + UNFIT_AFTER.max(lease);
        let episode =
            self.episode.get_or_insert(Episode { began: now, unfit_at, absent_since: None, was_unfit: false });
        episode.absent_since = None;
        episode.was_unfit = now >= episode.unfit_at;
        if episode.was_unfit { Fitness::Unfit } else { Fitness::Unsettled }
    }

    /// Notes that there is no disabling fault now. Returns whether that has lasted for long enough.
    fn try_end_episode(&mut self, now: Instant) -> bool {
        let Some(episode) = &mut self.episode else { return true };
        if now < *episode.absent_since.get_or_insert(now) + REPAIRED_AFTER {
            return false;
        }
        if episode.was_unfit {
            if self.repaired_at.is_some_and(|at| episode.began < at + RECURS_WITHIN) {
                self.backs_off_until = now + BACKOFF * 2_u32.pow(self.recurrences.min(DOUBLINGS_MAX));
                self.recurrences = self.recurrences.saturating_add(1);
            } else {
                self.recurrences = 0;
            }
            self.repaired_at = Some(now);
        }
        self.episode = None;
        true
    }

    /// Returns when the fitness changes if the faults do not.
    pub(crate) fn next_due(&self, now: Instant) -> Option<Instant> {
        let due = match self.episode {
            Some(Episode { absent_since: Some(since), .. }) => since + REPAIRED_AFTER,
            Some(episode) => episode.unfit_at,
            None => self.backs_off_until,
        };
        (due > now).then_some(due)
    }

    /// Returns a refusal that names the fault of this member's disk, its consequence and the remedy.
    pub(crate) fn disk_refusal(&self, consequence: &str) -> Refusal {
        let state = if self.condition.has(Fault::DiskFull) { "is full" } else { "does not respond" };
        Refusal::new(ErrorCode::TryAgain, format!("this member's disk {state}, so {consequence}"), self.disk_hint())
    }

    pub(crate) fn disk_hint(&self) -> &'static str {
        if self.condition.has(Fault::DiskFull) {
            "use another member, or free space on the disk that holds the state directory"
        } else {
            "use another member; for errors of the storage: journalctl -k"
        }
    }

    /// Returns why this member refuses writes; none if it accepts them.
    pub(crate) fn write_obstacle(&self) -> Option<&str> {
        let detail = self.condition.faults.get(&Fault::DiskFull);
        self.refuses_writes().then(|| detail.map_or("the disk does not respond", String::as_str))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Lets a fault last for some time. Returns how long after its end the member is fit again.
    fn recovery_time(own: &mut OwnFitness, now: &mut Instant, lasts_secs: u64) -> u64 {
        own.set(Fault::CannotStartPrograms, Some(String::new()));
        own.update(*now, Duration::ZERO, true);
        *now = *now + Duration::from_secs(lasts_secs);
        own.update(*now, Duration::ZERO, true);
        assert_eq!(own.is_unfit(), lasts_secs >= 3);
        assert!(!own.refuses_writes());
        let ended = *now;
        own.set(Fault::CannotStartPrograms, None);
        own.update(*now, Duration::ZERO, true);
        while own.condition.fitness != Fitness::Fit {
            *now = own.next_due(*now).expect("a wake-up");
            own.update(*now, Duration::ZERO, true);
        }
        now.since(ended).as_secs()
    }

    #[test]
    fn the_backoff_doubles_with_each_recurrence_until_an_hour_has_passed() {
        let mut own = OwnFitness::default();
        let mut now = Instant::ZERO;
        let times = [5, 1, 5, 5, 5, 5, 5, 5].map(|lasts| recovery_time(&mut own, &mut now, lasts));
        assert_eq!(times, [10, 10, 70, 130, 250, 490, 970, 970]);
        now = now + RECURS_WITHIN;
        assert_eq!([5, 5].map(|lasts| recovery_time(&mut own, &mut now, lasts)), [10, 70]);
    }
}
