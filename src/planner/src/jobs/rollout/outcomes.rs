//! Decides what follows the outcome of a node's task.

use std::time::Duration;

use collective_api::ErrorCode;
use collective_types::bmc::ExitStatus;
use collective_types::safeguards::BOOT_IS_AWAITED;
use collective_types::time::Now;

use crate::jobs::outcome::Outcome;
use crate::jobs::record::{BootMark, Exit, Failure, Progress, RunningStep, one_line};
use crate::jobs::rollout::{RETRY_PAUSE, Rollout};
use crate::jobs::steps::{Role, Step};

/// How often a driver repeats a step with an unknown outcome, or a `power on` that completes a reboot.
const REPEATS_MAX: u32 = 5;
/// For how many leases a step is tried that does not reach the node's manager: the first action, and later ones.
const PATIENCE_LEASES: (u32, u32) = (2, 60);
/// How many newly failed units a job remembers.
const BROKEN_UNITS_MAX: usize = 128;
/// How long a step waits for another action on its node. No action may run longer.
const BUSY_WITHIN: Duration = Duration::from_hours(1);
pub(super) const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// A shutdown that fails sooner than this was rejected. One that fails later has waited for the OS.
const SHUTDOWN_WAITS: Duration = Duration::from_secs(45);
/// How long the old system may still run after a BMC has accepted a reset, if the node offers no evidence of a new
/// boot.
pub(crate) const RESET_WITHIN: Duration = Duration::from_secs(20);
/// The same for a BMC that reports boot progress. Some never update it, so the wait ends anyway.
const BOOT_PROGRESS_WITHIN: Duration = Duration::from_secs(120);
/// After this time, a node that shows no new boot was probably not rebooted by a step whose outcome is unknown.
const DOUBT_ENDS_AFTER: Duration = Duration::from_mins(15);

/// What a poll has found of a node that is not up yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BootState {
    /// A new boot has begun.
    Begun,
    /// The OS of the old boot still answers.
    OldBootRuns,
    Unseen,
}

impl Rollout {
    /// Starts a step that has been cleared.
    pub fn on_cleared(&mut self, node: usize, now: Now) {
        self.attempt(node).is_cleared = true;
        self.due.insert((now.boot, node));
    }

    /// Reschedules a node's task after a delay.
    pub fn postpone(&mut self, node: usize, now: Now) {
        self.due.insert((now.boot + RETRY_PAUSE, node));
    }

    /// Notes what identifies a node's boot before it is rebooted. It is stored with the next step.
    pub fn note_boot(&mut self, node: usize, mark: BootMark) {
        self.facts[node].shows_boots |= !matches!(mark, BootMark::Bmc(_));
        if let Progress::Running(running) = &mut self.nodes[node] {
            running.old_boot = Some(mark);
        }
    }

    /// Remembers units that have newly failed on a node.
    pub(crate) fn note_broken_units(&mut self, units: impl IntoIterator<Item = String>) {
        let room = BROKEN_UNITS_MAX.saturating_sub(self.status.broken_units.len());
        self.status.broken_units.extend(units.into_iter().take(room));
    }

    /// Handles a poll that has found the node not up yet.
    pub fn on_still_booting(&mut self, node: usize, state: BootState, now: Now) {
        let Some(running) = self.running_step(node).cloned() else { return };
        let (within, was_off) = match self.steps[running.step] {
            Step::Install(within) => (within, false),
            Step::AwaitBoot { within, was_off } => (within, was_off),
            _ => unreachable!("only waits are polled"),
        };
        let awaits_ping = self.awaits_ping(node);
        // Nothing can show that such a node is up, so the wait ends when its old system is certainly gone.
        let blind_wait = match (&self.steps[running.step], &running.old_boot) {
            _ if awaits_ping => None,
            (Step::Install(_), _) | (_, Some(BootMark::Report(_) | BootMark::Id(_))) => None,
            (_, Some(BootMark::Bmc(_))) => Some(BOOT_PROGRESS_WITHIN),
            (_, None) if was_off => Some(Duration::ZERO),
            (_, None) => Some(RESET_WITHIN),
        };
        // The clock of a former driver may have been behind, so only this driver's own time counts.
        let waited = self.waited(node, now);
        let is_blind_wait_over = blind_wait.is_some_and(|wait| waited >= wait);
        let has_timed_out = blind_wait.is_none() && has_expired(&running, within, now);
        let is_unexplained = match state {
            BootState::Begun => false,
            BootState::OldBootRuns => has_expired(&running, BOOT_PROGRESS_WITHIN, now) || has_timed_out,
            BootState::Unseen => has_expired(&running, DOUBT_ENDS_AFTER, now) || has_timed_out || is_blind_wait_over,
        };
        if running.is_doubtful && is_unexplained {
            let message = "the outcome of the reboot is unknown, and no new boot has been seen";
            self.abandon(node, Progress::Unknown(Failure::new(running.step, ErrorCode::Indeterminate, message)), now);
        } else if is_blind_wait_over {
            self.enter(node, running.step + 1, now);
        } else if has_timed_out {
            let message = match (state, &running.old_boot) {
                (BootState::OldBootRuns, _) if awaits_ping => "the node did not reboot: it has answered every ping",
                _ if awaits_ping && self.facts[node].was_off => "the node answered neither ping nor SSH in time",
                _ if awaits_ping => "the node did not answer ping in time",
                (BootState::OldBootRuns, _) => "the node did not reboot: it still has the same boot ID",
                (_, Some(BootMark::Id(_))) => "the node did not answer over SSH in time",
                _ => "the node did not report in time",
            };
            self.abandon(node, Progress::Failed(Failure::new(running.step, ErrorCode::TimedOut, message)), now);
        } else {
            // A poll that runs an action costs far more than one that reads a report.
            let between_actions = CHECK_INTERVAL.max(Duration::from_millis(20) * self.booting as u32);
            let interval = match running.old_boot {
                // The silence of a quick reboot must not be missed.
                _ if awaits_ping && !self.was_seen_down(node) && waited < RESET_WITHIN => RETRY_PAUSE,
                _ if awaits_ping => between_actions,
                Some(BootMark::Id(_) | BootMark::Bmc(_)) => between_actions,
                _ => RETRY_PAUSE.max(Duration::from_millis(self.booting as u64)),
            };
            self.due.insert((now.boot + interval, node));
        }
    }

    /// Handles the outcome of a node's task.
    pub fn on_outcome(&mut self, node: usize, outcome: Outcome, now: Now) {
        let Some(running) = self.running_step(node).cloned() else { return };
        let sent_at = self.attempt(node).sent_at.take();
        let Some(outcome) = self.on_convergence_outcome(node, &running, outcome, now) else { return };
        match outcome {
            Outcome::Succeeded if running.interrupted.is_some() => self.on_powered_on(node, running, now),
            Outcome::Succeeded => match running.exit {
                Some(exit) => {
                    self.facts[node].is_in_service = true;
                    self.facts[node].is_still_drained = false;
                    self.continue_exit(node, running.step, Exit { is_drained: false, ..exit }, now);
                }
                None => self.enter(node, self.step_after(running.step), now),
            },
            // The node is reserved or locked.
            Outcome::Failed(failure)
                if failure.code == Some(ErrorCode::NeedsForce) && !running.was_tried && !self.has_begun(node) =>
            {
                self.skip(node, failure, true, now);
            }
            Outcome::Blocked(failure) => self.on_blocked(node, running, failure, now),
            Outcome::Busy(failure) => {
                self.retry_within(node, BUSY_WITHIN, now).unwrap_or_else(|| self.give_up(node, running, failure, now));
            }
            Outcome::Lost => {
                self.attempt(node).is_lost = true;
                self.postpone(node, now);
            }
            Outcome::Withdrawn => self.record(node, running, Duration::ZERO),
            Outcome::Unknown(failure) => self.on_unknown(node, running, failure, now),
            Outcome::Failed(failure) if self.steps[running.step].is_firmware_update() && may_go_on(&failure) => {
                let unknown = Failure { status: None, code: Some(ErrorCode::Indeterminate), ..failure };
                self.give_up(node, running, unknown, now);
            }
            Outcome::Failed(failure) => {
                // After a failover, it is not known when the action began.
                let was_slow = sent_at.is_none_or(|sent_at| now.boot.since(sent_at) >= SHUTDOWN_WAITS);
                self.on_failed(node, running, failure, was_slow, now);
            }
        }
    }

    /// Returns the step that follows one which has succeeded.
    fn step_after(&self, step: usize) -> usize {
        match &self.steps[step..] {
            [Step::Run(Role::Shutdown(_), _), Step::Run(Role::PowerOff, _), ..] => step + 2,
            [_, Step::AwaitBoot { .. }, ..] => BOOT_IS_AWAITED.prefers(step + 1, || step + 2),
            _ => step + 1,
        }
    }

    fn on_unknown(&mut self, node: usize, mut running: RunningStep, failure: Failure, now: Now) {
        let step = &self.steps[running.step];
        // A boot device that may have been set is no reason to reboot a node after its job has stopped.
        if step.is_action() && !matches!(step, Step::Run(Role::Preparation, _)) && !running.was_tried {
            running.was_tried = true;
            running.is_doubtful = true;
        }
        let may_repeat = running.interrupted.is_some() || step.is_repeatable(&self.repeatable);
        if !(may_repeat && self.repeat(node, &running, RETRY_PAUSE)) {
            self.on_failure(node, running, failure, now);
        }
    }

    fn on_failed(&mut self, node: usize, running: RunningStep, failure: Failure, was_slow: bool, now: Now) {
        let Step::Run(role, _) = self.steps[running.step] else { return self.on_failure(node, running, failure, now) };
        let has_run = may_have_acted(&failure);
        if running.interrupted.is_some() || role == Role::PowerOn {
            if !(has_run && self.repeat(node, &running, CHECK_INTERVAL)) {
                self.give_up(node, running, failure, now);
            }
            return;
        }
        let is_forced = matches!(self.steps.get(running.step + 1), Some(Step::Run(Role::PowerOff, _)));
        match role {
            Role::Check(within) if !has_expired(&running, within, now) => self.record(node, running, CHECK_INTERVAL),
            Role::Optional => self.enter(node, running.step + 1, now),
            Role::Shutdown(within) if has_run && was_slow && !has_expired(&running, within, now) => {
                self.record(node, RunningStep { was_tried: true, is_doubtful: false, ..running }, Duration::ZERO);
            }
            Role::Shutdown(_) if has_run && is_forced => self.enter(node, running.step + 1, now),
            _ => self.on_failure(node, running, failure, now),
        }
    }

    /// Records another attempt of a step, and returns whether one was left.
    pub(super) fn repeat(&mut self, node: usize, running: &RunningStep, delay: Duration) -> bool {
        let may_repeat = self.running[&node].repeats < REPEATS_MAX;
        if may_repeat {
            self.attempt(node).repeats += 1;
            self.record(node, running.clone(), delay);
        }
        may_repeat
    }

    /// Resends an attempt that did not start. Returns `None` once the retry period has expired.
    pub(super) fn retry_within(&mut self, node: usize, patience: Duration, now: Now) -> Option<()> {
        let attempt = self.attempt(node);
        attempt.is_cleared = false;
        let waited = now.boot.since(*attempt.blocked_since.get_or_insert(now.boot));
        (waited < patience).then(|| self.postpone(node, now))
    }

    fn on_blocked(&mut self, node: usize, running: RunningStep, failure: Failure, now: Now) {
        let is_lost = self.running[&node].is_lost;
        // An update runs unattended for hours, and a slow failover must not pause it.
        let leases =
            if self.is_touched(node) || is_lost || self.converges() { PATIENCE_LEASES.1 } else { PATIENCE_LEASES.0 };
        if self.retry_within(node, self.lease * leases, now).is_some() {
            return;
        }
        if is_lost {
            self.on_failure(node, running, Failure { code: Some(ErrorCode::Indeterminate), ..failure }, now);
        } else {
            self.give_up(node, running, failure, now);
        }
    }

    /// Handles a step that has failed permanently, or has an unknown outcome.
    pub(super) fn on_failure(&mut self, node: usize, running: RunningStep, failure: Failure, now: Now) {
        let step = &self.steps[running.step];
        // A whole power cycle that ends by itself has done what it could to power the node on.
        let may_be_off = if step.is_first_half() {
            may_have_acted(&failure)
        } else {
            step.may_leave_off() && was_interrupted(&failure)
        };
        if may_be_off && running.exit.is_none() && running.interrupted.is_none() {
            self.attempt(node).repeats = 0;
            self.record(node, RunningStep { interrupted: Some(failure), ..running }, Duration::ZERO);
        } else {
            self.give_up(node, running, failure, now);
        }
    }

    /// Ends a node whose step did not succeed.
    fn give_up(&mut self, node: usize, running: RunningStep, failure: Failure, now: Now) {
        let failure = match running.interrupted {
            Some(cause) => {
                let message =
                    format!("{}; the node may be off, because `power on` failed: {}", cause.message, failure.message);
                Failure { message: one_line(&message), ..cause }
            }
            None if self.steps[running.step].completes_reboot() => {
                Failure { message: one_line(&format!("the node may be off: {}", failure.message)), ..failure }
            }
            None => failure,
        };
        self.abandon(node, unsuccessful(failure), now);
    }

    fn on_powered_on(&mut self, node: usize, running: RunningStep, now: Now) {
        let Some(cause) = running.interrupted else { return };
        // The new boot shows whether the node was rebooted.
        let is_observable = match self.steps.get(running.step + 1) {
            Some(Step::AwaitBoot { .. }) => running.old_boot.is_some() || self.awaits_ping(node),
            next => matches!(next, Some(Step::Install(_))),
        };
        if is_observable {
            let (step, since_ms, old_boot) = (running.step + 1, now.wall.0, running.old_boot);
            let wait = RunningStep { step, since_ms, old_boot, is_doubtful: true, ..RunningStep::default() };
            return self.record(node, wait, Duration::ZERO);
        }
        let message = one_line(&format!("{}; the node is powered on", cause.message));
        self.abandon(node, unsuccessful(Failure { message, ..cause }), now);
    }
}

fn was_interrupted(failure: &Failure) -> bool {
    matches!(failure.code, Some(ErrorCode::Indeterminate | ErrorCode::TimedOut))
}

/// Returns whether the BMC may still be installing firmware: the action has lost contact with it, has timed out, or was
/// killed.
fn may_go_on(failure: &Failure) -> bool {
    failure.status == Some(ExitStatus::Unanswered as i32)
        || matches!(failure.code, Some(ErrorCode::TimedOut | ErrorCode::Failure))
}

/// Returns whether a power action that did not succeed may have reached the BMC.
fn may_have_acted(failure: &Failure) -> bool {
    // A custom action also reports an unanswered command as `Unreachable`.
    const NOT_SENT: [ExitStatus; 3] = [ExitStatus::Usage, ExitStatus::Updating, ExitStatus::Login];
    was_interrupted(failure) || failure.status.is_some_and(|code| NOT_SENT.iter().all(|status| *status as i32 != code))
}

fn unsuccessful(failure: Failure) -> Progress {
    if failure.code == Some(ErrorCode::Indeterminate) { Progress::Unknown(failure) } else { Progress::Failed(failure) }
}

pub(super) fn has_expired(running: &RunningStep, limit: Duration, now: Now) -> bool {
    Duration::from_millis(now.wall.0.saturating_sub(running.since_ms)) >= limit
}
