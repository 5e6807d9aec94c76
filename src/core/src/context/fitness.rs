//! Derives this member's fitness from its faults.
//!
//! ```text
//!   Fit ─(fault)─> Unsettled ─(3 s, evidence)─> Unfit ─(probe succeeds)─> Unsettled ─(10 s)─┬─> Fit
//!                      └─(3 s, refuses writes)─> Stalled ─(evidence)─> Unfit                └─> BackingOff, if recurred
//! ```
//! The members on one SAN notice its stall, and its end, at different moments. So a disk fault needs
//! [evidence](crate::calls::sync_evidence) that the others do better, and a repaired member waits before it takes nodes.

use std::collections::BTreeSet;
use std::time::Duration;

use collective_api::{ErrorCode, Refusal};
use collective_protocols::fitness::{Condition, Fault, Faults, Fitness, SyncDemand};
use collective_types::time::Instant;

/// How long a disabling fault may last before nodes fail over. With a longer lease, it may last for that.
const UNFIT_AFTER: Duration = Duration::from_secs(3);
/// How long the fault must be absent before it counts as repaired.
const REPAIRED_AFTER: Duration = Duration::from_secs(10);
/// The backoff after the first recurrence, and how often it doubles with further ones.
const BACKOFF: Duration = Duration::from_secs(60);
const DOUBLINGS_MAX: u32 = 4;
/// A fault that begins this soon after a repair is a recurrence.
const RECURS_WITHIN: Duration = Duration::from_hours(1);

/// The condition of this member, and the history that determines it.
#[derive(Debug, Default)]
pub(crate) struct OwnFitness {
    condition: Condition,
    /// The faults that the daemon has reported. The core detects the others itself.
    reported: BTreeSet<Fault>,
    /// Whether a quorum can store writes without this member.
    is_dispensable: bool,
    /// Whether a disk operation has been delayed recently, as the daemon reports.
    pub(crate) has_disk_delays: bool,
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
    /// Whether other disks were shown to work since this member's disk fault last began.
    has_evidence: bool,
    was_unfit: bool,
}

/// What the fitness depends on, apart from the faults.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Circumstances {
    pub(crate) lease: Duration,
    /// Whether a quorum can store writes without this member.
    pub(crate) is_dispensable: bool,
    /// Whether a quorum of others has met the [demand](OwnFitness::sync_demand).
    pub(crate) has_evidence: bool,
    /// Whether this member reaches no BMC, although another one does.
    pub(crate) lacks_bmcs: bool,
}

impl OwnFitness {
    pub(crate) const fn condition(&self) -> &Condition {
        &self.condition
    }

    pub(crate) fn is_unfit(&self) -> bool {
        self.condition.fitness == Fitness::Unfit
    }

    pub(crate) const fn is_disabled(&self) -> bool {
        self.condition.fitness.is_disabled()
    }

    /// Returns what other disks must show now, if this member would then give way.
    pub(crate) fn sync_demand(&self, now: Instant) -> Option<SyncDemand> {
        let episode = self.episode?;
        if !self.condition.has_disk_fault() || now < episode.unfit_at || episode.has_evidence {
            return None;
        }
        Some(if self.has_unusable_disk() { SyncDemand::Completes } else { SyncDemand::IsFast })
    }

    /// Returns whether a sync that completes on this member now meets the demand of another one.
    pub(crate) fn meets(&self, demand: SyncDemand) -> bool {
        !self.condition.has_disk_fault() && (demand == SyncDemand::Completes || !self.has_disk_delays)
    }

    fn has_unusable_disk(&self) -> bool {
        self.condition.has(Fault::DiskFull) || self.condition.has(Fault::DiskHung)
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

    /// Recomputes the fitness.
    pub(crate) fn update(&mut self, now: Instant, circumstances: Circumstances) {
        self.is_dispensable = circumstances.is_dispensable;
        if let Some(episode) = &mut self.episode {
            episode.has_evidence =
                self.condition.has_disk_fault() && (episode.has_evidence || circumstances.has_evidence);
        }

        self.condition.fitness = if self.condition.faults.keys().any(|fault| fault.is_disabling()) {
            self.continue_episode(now, circumstances.lease)
        } else if !self.try_end_episode(now) {
            Fitness::Unsettled
        } else if circumstances.lacks_bmcs {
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
        self.condition.refuses_writes = defers || self.has_unusable_disk();
    }

    fn continue_episode(&mut self, now: Instant, lease: Duration) -> Fitness {
        let unfit_at = now + UNFIT_AFTER.max(lease);
        let has_unusable_disk = self.has_unusable_disk();
        let first = Episode { began: now, unfit_at, absent_since: None, has_evidence: false, was_unfit: false };
        let episode = self.episode.get_or_insert(first);
        episode.absent_since = None;

        if now < episode.unfit_at {
            Fitness::Unsettled
        } else if episode.has_evidence || self.condition.has(Fault::CannotStartPrograms) {
            episode.was_unfit = true;
            Fitness::Unfit
        } else if has_unusable_disk {
            Fitness::Stalled
        } else {
            Fitness::Unsettled
        }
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
        own.update(*now, Circumstances::default());
        *now = *now + Duration::from_secs(lasts_secs);
        own.update(*now, Circumstances::default());
        assert_eq!(own.is_unfit(), lasts_secs >= 3);
        assert!(!own.refuses_writes());
        let ended = *now;
        own.set(Fault::CannotStartPrograms, None);
        own.update(*now, Circumstances::default());
        while own.condition.fitness != Fitness::Fit {
            *now = own.next_due(*now).expect("a wake-up");
            own.update(*now, Circumstances::default());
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
