//! Polls a BMC until an update has an outcome, also through a restart of the BMC.

use std::time::{Duration, Instant};

use collective_types::bmc::{CHANGE_REJECTED, ExitStatus};

use super::baseline::Scope;
use super::checkpoint::Checkpoint;
use super::request::Sent;
use super::survey::Survey;
use super::task::UpdateTask;
use super::verdict::{Evidence, Verdict};
use super::{Activity, Order};
use crate::redfish::Open;
use crate::redfish::service::Service;
use crate::redfish::wire::error_message_in;
use crate::{Access, Answer, CommandError, lines, printable};

/// A BMC that restarts may reject a correct login for minutes, but each attempt may count towards a lockout. After so
/// many, they become rare.
const FREQUENT_LOGINS: u32 = 3;

/// The timeouts of an update, as multiples of the timeout for a power state change (one minute).
#[derive(Clone, Copy)]
pub(super) struct Limits {
    /// For the whole update. The action has an hour.
    pub(super) update: Duration,
    /// For a BMC that restarts.
    pub(super) silence: Duration,
    /// For a sign of an update that has no task, and for a task to start.
    pub(super) start: Duration,
    /// For the new version, once the BMC is idle. It may be about to restart.
    pub(super) version: Duration,
    /// For a further task, which may follow one that has only verified the file.
    pub(super) settle: Duration,
}

/// An update that the BMC has, or may have, accepted.
pub(super) struct Watch<'a> {
    access: &'a Access,
    order: &'a Order,
    limits: Limits,
    began: Instant,
    checkpoint: Checkpoint,
    /// This field and the next two are set only in the process that sent the update.
    before: Option<&'a Survey>,
    task: Option<UpdateTask>,
    applies_on_reset: bool,
    pub(super) activity: Activity,
    /// The connection on which the task is polled.
    service: Option<Service<'a>>,
    /// Since when the BMC has answered without a break, and has shown no work.
    pub(super) idle_since: Option<Instant>,
    was_busy: bool,
}

impl<'a> Watch<'a> {
    pub(super) fn new(access: &'a Access, order: &'a Order, checkpoint: Checkpoint) -> Self {
        let minute = access.timeouts.machine;
        let limits = Limits {
            update: minute * 55,
            silence: minute * 15,
            start: minute * 5,
            version: minute * 3 / 2,
            settle: minute / 6,
        };
        Self {
            access,
            order,
            limits,
            began: Instant::now(),
            checkpoint,
            before: None,
            task: None,
            applies_on_reset: false,
            activity: Activity::Untracked,
            service: None,
            idle_since: None,
            was_busy: false,
        }
    }

    /// Adds what the sender knows. `access` has the password that the BMC has accepted.
    pub(super) fn after_sending(self, before: &'a Survey, sent: Sent, access: &'a Access) -> Self {
        let Sent { task, applies_on_reset } = sent;
        let activity = if task.is_some() { Activity::Working } else { Activity::Untracked };
        Self { access, before: Some(before), task, applies_on_reset, activity, ..self }
    }

    pub(super) fn follow(mut self, open: Open<'_, '_>) -> Result<Answer, CommandError> {
        match self.await_verdict(open) {
            Verdict::Succeeded(report) => Ok((lines(report), 0)),
            Verdict::WrongFile(what) => Err(CommandError::WrongFile(printable(&what))),
            Verdict::Failed(why) if self.order.verify_within.is_some() => Ok((lines([why]), CHANGE_REJECTED)),
            Verdict::Failed(why) | Verdict::Inactive(why) => Err(CommandError::Refused(printable(&why))),
            // Callers of the library get this outcome as an exit code, not as an error.
            Verdict::Unknown(why) => {
                eprintln!("the outcome of the update is unknown: {}", printable(&why));
                Ok((String::new(), ExitStatus::Unanswered as u8))
            }
        }
    }

    fn await_verdict(&mut self, open: Open<'_, '_>) -> Verdict {
        let timeouts = self.access.timeouts;
        let mut interval = timeouts.pause;
        let mut answered_at = Instant::now();
        let mut rejected_logins = 0;
        while self.began.elapsed() < self.limits.update {
            std::thread::sleep(interval);
            interval = (interval + timeouts.pause).min(timeouts.pause * 10);
            let error = match self.poll(open) {
                Ok(Some(verdict)) => return verdict,
                Ok(None) => {
                    answered_at = Instant::now();
                    rejected_logins = 0;
                    continue;
                }
                Err(error) => error,
            };
            if answered_at.elapsed() > self.limits.silence {
                return Verdict::Unknown(error.to_string());
            }
            self.idle_since = None;
            // An expired session does not mean that the password was rejected.
            let had_session = self.service.take().is_some_and(|service| service.has_session());
            if error == CommandError::Login && !had_session {
                rejected_logins += 1;
                let minute = timeouts.machine;
                std::thread::sleep(if rejected_logins <= FREQUENT_LOGINS { minute * 3 / 5 } else { minute * 3 });
            }
        }
        Verdict::Unknown("the BMC has not finished it in time".to_owned())
    }

    /// Reads the BMC once. Errors are to be expected while it restarts.
    fn poll(&mut self, open: Open<'_, '_>) -> Result<Option<Verdict>, CommandError> {
        if let (Activity::Working | Activity::Queued | Activity::Pending, Some(task)) = (&self.activity, &mut self.task)
        {
            let service = match &mut self.service {
                Some(service) => service,
                none => none.insert(Service::connect(self.access)?),
            };
            let activity = task.poll(service)?;
            if activity != self.activity {
                self.idle_since = None;
            }
            self.activity = activity;
        }
        match &self.activity {
            Activity::Working => return Ok(None),
            Activity::Failed(why) => return Ok(Some(Verdict::Failed(format!("the update failed: {why}")))),
            Activity::Queued | Activity::Pending => return Ok(self.on_not_started()),
            _ => {}
        }
        self.service = None;
        let now = Survey::read(&mut open()?, self.order)?;
        Ok(self.evaluate(&now))
    }

    fn idle(&mut self) -> Duration {
        self.idle_since.get_or_insert_with(Instant::now).elapsed()
    }

    /// Decides whether a task that does not start waits for the next boot.
    pub(super) fn on_not_started(&mut self) -> Option<Verdict> {
        let is_as_requested = self.applies_on_reset && self.activity == Activity::Pending;
        if self.idle() <= if is_as_requested { self.limits.settle } else { self.limits.start } {
            return None;
        }
        if is_as_requested || self.order.will_reboot || (self.order.allows_staged && self.checkpoint.goals == 0) {
            self.activity = Activity::Scheduled;
            return None;
        }
        Some(Verdict::Unknown("its task has not started; if it waits for a boot, use --reboot".to_owned()))
    }

    /// Decides by the versions and the list of tasks, once the update's own task has nothing more to tell.
    pub(super) fn evaluate(&mut self, now: &Survey) -> Option<Verdict> {
        // An image may count as being updated for as long as it waits for a reset.
        let awaits_reset = matches!(self.activity, Activity::Scheduled | Activity::AwaitsReset);
        if now.task_that_is(&Activity::Working).is_some() || (!awaits_reset && now.activity().is_some()) {
            self.was_busy = true;
            self.idle_since = None;
            return None;
        }
        let scope = Scope::new(now, self.order);
        let current = Checkpoint::take(&scope);
        let evidence = Evidence {
            activity: self.overall_activity(&scope, &current),
            idle: self.idle(),
            scope: &scope,
            before: self.before,
            old: self.checkpoint,
            new: current,
            limits: self.limits,
        };
        evidence.verdict()
    }

    /// Combines the update's own task with the listed ones. Supermicro installs in a second task.
    fn overall_activity(&self, scope: &Scope<'_>, current: &Checkpoint) -> Activity {
        let now = scope.survey;
        let ended = if current.last_task == self.checkpoint.last_task { None } else { now.last_ended_task() };
        if let Some(task) = ended.filter(|task| matches!(task.activity, Activity::Failed(_))) {
            return Activity::Failed(
                error_message_in(self.access, &task.json).unwrap_or_else(|| "no reason given".to_owned()),
            );
        }
        // An error that an earlier update has left counts only once the BMC has worked on this one without a task.
        let is_untracked = ended.is_none() && self.activity == Activity::Untracked;
        for error in now.errors() {
            if (self.was_busy && is_untracked) || self.before.is_some_and(|before| !before.errors().contains(&error)) {
                return Activity::Failed(error);
            }
        }
        if self.activity == Activity::Scheduled {
            return Activity::Scheduled;
        }
        if let Some(task) = scope.scheduled_task().or_else(|| now.task_that_is(&Activity::Queued)) {
            return task.activity.clone();
        }
        match (&self.activity, ended) {
            (Activity::Untracked | Activity::Forgotten, Some(task)) => task.activity.clone(),
            (Activity::Untracked, None) if self.was_busy => Activity::Completed,
            (own, _) => own.clone(),
        }
    }
}
