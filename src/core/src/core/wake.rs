//! Schedules the core's next timer wake-up, and determines which wake-ups can skip recomputing the derived state.

use std::time::Duration;

use collective_api::Standing;
use collective_types::time::Instant;

use crate::core::Core;
use crate::event::Effect;
use crate::membership::sites::completion_due;
use crate::view::CoreView;

/// How long the result of the last update stays valid.
#[derive(Debug, Default)]
pub(crate) struct Derived {
    /// When something other than leases and probes is due.
    due: Option<Instant>,
    /// Until when the result stays valid if only leases are renewed and values are written.
    holds_until: Instant,
}

impl Derived {
    /// Returns whether the only possible pending work is the next lease round and the handling of changed values. Any
    /// component that depends on the documents must make this false while it has work.
    pub(super) fn is_settled(&self, view: CoreView<'_>) -> bool {
        let now = view.cx.now.boot;
        self.holds_until > now
            && view.peers.swim.next_due() > now
            && view.cx.changed.is_empty()
            && !view.cx.out.has_job_input()
            && !view.ownership.is_behind()
            && !view.data.is_refilling()
            && view.is_quorate(now)
            && view.leases.has_site_quorum(view.cx, now) == (view.leases.site.standing == Standing::Seated)
            && view.leases.find_unreached(view.cx, view.peers) == view.peers.unreached
    }
}

impl Core {
    /// Requests a wake-up for the earliest time at which any component has work, and notes how long the result of this
    /// update stays valid.
    pub(crate) fn schedule_wake(&mut self) {
        let is_on_roster = self.cx.removed.is_none();
        let deadline = self.next_deadline();
        let due = [
            deadline,
            is_on_roster.then(|| self.leases.voter.next_expiry(self.cx.now.boot)).flatten(),
            self.membership.housekeeping_due(&self.cx, &self.leases),
            self.cx.fitness.next_due(self.cx.now.boot),
            self.sync_evidence.next_due(),
            self.cx.saves_due(),
            self.pipeline.next_due(),
            self.jobs.next_due(&self.cx),
            self.leases.locks_due(&self.cx),
            self.data.next_due(&self.cx),
            self.view().may_manage().then(|| self.ownership.next_due(&self.cx, &self.services)).flatten(),
            if self.view().may_manage() { self.states.next_due() } else { None },
            self.actions.next_due(self.cx.now.boot),
            self.log.next_due(),
            if is_on_roster { self.peers.publish_due(&self.cx, self.view().own()) } else { None },
        ]
        .into_iter()
        .flatten()
        .min();

        // Such work can continue after any event, so no update may be skipped meanwhile.
        let has_work_in_progress = deadline.is_some()
            || self.actions.are_under_way()
            || self.jobs.are_under_way()
            || self.ownership.is_checking_names();
        let holds_until = match due {
            Some(due) if !has_work_in_progress => holds_until(self.view(), due),
            _ => Instant::ZERO,
        };
        self.derived = Derived { due, holds_until };
        self.ask_to_wake();
    }

    /// Returns when the first unfinished request or transition must be examined again; none if there is none. Writes
    /// are not among them, because no update skips the data phase while they wait.
    fn next_deadline(&mut self) -> Option<Instant> {
        [
            self.membership.changes_due(&self.cx, &self.leases, &self.data),
            self.membership.joins_due(),
            self.membership.voter_set.requests.iter().map(|request| request.until).min(),
            completion_due(&self.cx),
            (!self.site_changes.is_empty()).then(|| self.cx.now.boot + self.cx.roster.timing.renewal()),
            self.questions.next_due(),
            self.deferred.iter().map(|deferred| deferred.until).min(),
            self.leases.changing_over,
            self.cx.stopping,
        ]
        .into_iter()
        .flatten()
        .min()
    }

    /// Sends the lease requests that are due, without recomputing anything else.
    pub(crate) fn renew_leases(&mut self) {
        let may_manage = self.view().may_manage();
        self.leases.send_requests(&mut self.cx, may_manage);
        self.ask_to_wake();
    }

    /// Requests a wake-up for that work, or for the next probe, lease round or end of quorum if that comes first.
    fn ask_to_wake(&mut self) {
        let is_on_roster = self.cx.removed.is_none();
        let boot = self.cx.now.boot;
        let wake = [
            self.derived.due,
            is_on_roster.then(|| self.peers.swim.next_due()),
            is_on_roster.then(|| self.leases.holder.next_due(&self.cx.roster)),
            is_on_roster
                .then(|| self.leases.holder.quorum_until(&self.cx.roster))
                .flatten()
                .filter(|until| *until > boot),
            self.leases.site_quorum_until(&self.cx).filter(|until| *until > boot),
        ]
        .into_iter()
        .flatten()
        .min();
        // Anything overdue that was not handled now is handled 1 ms later, never in a busy loop.
        let wake = wake.map(|wake| wake.max(boot + Duration::from_millis(1)));
        if let Some(wake) = wake
            && self.wake != Some(wake)
        {
            self.wake = Some(wake);
            self.cx.out.push(Effect::WakeAt(wake));
        }
    }
}

/// Returns until when the derived state stays valid if only leases are renewed and values are written; `due` at the
/// latest.
///
/// Any other work depends on leases and documents at every step, so nothing stays valid while there is any. Periodic
/// checks limit the time as well; they run with the first event after they are due.
fn holds_until(view: CoreView<'_>, due: Instant) -> Instant {
    if view.leases.standing != Standing::Seated || view.membership.awaits_housekeeping(view.cx) {
        return Instant::ZERO;
    }
    let checks = [view.ownership.next_lapse_check(), view.data.comparisons.watch_at];
    let as_leader =
        if view.membership.leader == view.cx.name { Some(view.membership.next_voter_check()) } else { None };
    checks.into_iter().chain(as_leader).fold(due, Instant::min)
}
