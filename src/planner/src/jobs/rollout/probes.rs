//! Lets a node of a rollout that has neither boot reports nor a boot ID show life after its boot.
//!
//! ```text
//!   before its boot:  ping ─┬─ answers ─> reboot ─> seen off, silent or restarting ─> answers again ─> next step
//!                           └─ silent ─┬─ off ─> start ─> answers ping or SSH ─> next step
//!                                      └─ on ──> the job pauses
//! ```
//! The probes are part of the steps around a reboot and not steps of their own, because stored progress refers to steps
//! by their numbers. They only read, so a new driver simply repeats them.

use std::time::Duration;

use collective_api::operation::POWER_ACTION;
use collective_api::operation::output::power_outcome;
use collective_api::{ALIVE_ACTION, ActionResult, ErrorCode, JobAction};
use collective_types::bmc::output::PowerOutcome;
use collective_types::name::NodeName;
use collective_types::time::Now;

use crate::jobs::boot_reports::Report;
use crate::jobs::outcome::Outcome;
use crate::jobs::record::{BootMark, Failure, Ping};
use crate::jobs::rollout::Rollout;
use crate::jobs::rollout::outcomes::{BootState, RESET_WITHIN};
use crate::jobs::steps::{BootSource, Step};

/// The exit status of `alive` if a ping was sent and got no reply. Any other failure says nothing about the node.
const NO_REPLY: i32 = 1;

/// A query about a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Probe {
    Ping,
    BootId,
    PowerState,
}

impl Probe {
    pub fn action(self) -> JobAction {
        match self {
            Self::Ping => JobAction::new(ALIVE_ACTION, &[]),
            Self::BootId => BootSource::Os.action(),
            Self::PowerState => JobAction::new(POWER_ACTION, &["status"]),
        }
    }
}

impl Rollout {
    /// Returns the probe that a node's task consists of; none if the task is its step itself.
    pub fn probe(&self, node: usize) -> Option<Probe> {
        self.running.get(&node)?.probe
    }

    /// Pings a node that is about to be rebooted without other evidence, if it is a canary or must show life.
    /// Returns whether its step must wait for that.
    pub fn begin_probes(&mut self, node: usize, now: Now) -> bool {
        let is_needed = (self.requires_life || self.awaits_canaries()) && !self.facts[node].shows_boots;
        if !is_needed || self.running[&node].is_probed {
            return false;
        }
        self.schedule_probe(node, Some(Probe::Ping), now);
        true
    }

    /// Returns whether the wait for a node's boot ends only when it answers a probe.
    pub fn awaits_ping(&self, node: usize) -> bool {
        self.facts[node].ping.is_some() && !self.facts[node].shows_boots
    }

    /// Chooses the next poll of such a node. Returns none if it is the turn of the BMC's boot progress.
    pub fn next_poll(&mut self, node: usize, now: Now) -> Option<Probe> {
        // Its OS may answer only one of the two.
        if self.facts[node].was_off && self.probe(node) == Some(Probe::Ping) {
            self.attempt(node).probe = Some(Probe::BootId);
            return Some(Probe::BootId);
        }

        let has_progress = self.running_step(node).is_some_and(|it| matches!(it.old_boot, Some(BootMark::Bmc(_))));
        // The silence of a short boot may have been missed. Until the reset is certain, only pings are sent.
        let asks_bmc = has_progress
            && self.probe(node) == Some(Probe::Ping)
            && !self.was_seen_down(node)
            && self.waited(node, now) >= RESET_WITHIN;
        let probe = if asks_bmc { None } else { Some(Probe::Ping) };
        self.attempt(node).probe = probe;
        probe
    }

    /// Notes that the old system of a node has stopped.
    pub fn note_down(&mut self, node: usize) {
        if self.facts[node].ping == Some(Ping::Up) {
            self.facts_mut(node).ping = Some(Ping::Down);
        }
    }

    /// Notes that a node is started from off, so that it must answer ping or SSH.
    pub(super) fn note_off(&mut self, node: usize) {
        let facts = self.facts_mut(node);
        facts.was_off = true;
        facts.ping = Some(Ping::Down);
    }

    pub(super) fn was_seen_down(&self, node: usize) -> bool {
        self.facts[node].ping == Some(Ping::Down)
    }

    /// Returns for how long this driver has polled a node.
    pub(super) fn waited(&mut self, node: usize, now: Now) -> Duration {
        now.boot.since(*self.attempt(node).polled_since.get_or_insert(now.boot))
    }

    /// Handles the result of a probe. Returns what it means for the node's step; none if the node has another task, or
    /// has ended.
    pub fn on_probed(&mut self, node: usize, result: &ActionResult, now: Now) -> Option<Report> {
        let step = self.running_step(node)?.step;
        let status = if result.error.is_none() { result.status } else { None };
        if self.steps[step].is_wait() {
            return Some(self.on_polled(node, step, status, now));
        }

        match self.probe(node)? {
            // A retry must not settle for less evidence, so a node that has ever answered must do so again.
            Probe::Ping if status == Some(0) || self.facts[node].ping.is_some() => {
                self.facts_mut(node).ping = Some(Ping::Up);
            }
            Probe::Ping if !self.requires_life => {}
            Probe::Ping | Probe::BootId => {
                self.schedule_probe(node, Some(Probe::PowerState), now);
                return None;
            }
            // The BMC is at fault, which is a failure of this node like any other.
            Probe::PowerState if let Outcome::Failed(failure) = Outcome::of_action(step, result, None) => {
                self.refuse(node, failure, now);
                return None;
            }
            Probe::PowerState if power_outcome(result) == Some(PowerOutcome::Off) => self.note_off(node),
            Probe::PowerState => {
                self.stop_before_blind_reboot(node, step, &result.node, now);
                return None;
            }
        }

        if self.steps[step].is_arming() {
            self.attempt(node).is_probed = true;
            self.schedule_probe(node, None, now);
            return None;
        }
        Some(Report::Up)
    }

    /// Evaluates the exit status of a probe after the reboot.
    fn on_polled(&mut self, node: usize, step: usize, status: Option<i32>, now: Now) -> Report {
        // A deployment is pinged only once the node has fetched its profile, which shows the restart.
        let is_old_system_gone = !matches!(self.steps[step], Step::AwaitBoot { was_off: false, .. });
        match status {
            Some(0) if is_old_system_gone => Report::Up,
            Some(0) if !self.was_seen_down(node) => Report::Pending(BootState::OldBootRuns),
            // The silence may have been one lost packet, with the reset still to come.
            Some(0) if self.waited(node, now) < RESET_WITHIN => Report::Pending(BootState::Begun),
            Some(0) => Report::Up,
            Some(NO_REPLY) => {
                self.note_down(node);
                Report::Pending(BootState::Begun)
            }
            _ => Report::Pending(BootState::Unseen),
        }
    }

    fn schedule_probe(&mut self, node: usize, probe: Option<Probe>, now: Now) {
        self.attempt(node).probe = probe;
        self.due.insert((now.boot, node));
    }

    /// Pauses the job, because nothing could show whether this node survives.
    fn stop_before_blind_reboot(&mut self, node: usize, step: usize, name: &NodeName, now: Now) {
        let reason = format!(
            "{name} was not rebooted, because it answers neither SSH nor ping; correct that, or cancel the \
             job and start it again with --check"
        );
        if self.has_begun(node) {
            // Its firmware or settings are staged, so it cannot wait like an untouched node.
            self.refuse(node, Failure::new(step, ErrorCode::Failure, &reason), now);
            self.pause_after_failure(&reason);
        } else {
            // The paused job takes the node back.
            self.pause(&reason);
            self.schedule_probe(node, None, now);
        }
    }
}
