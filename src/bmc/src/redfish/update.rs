//! `bmc update`: sends firmware to a BMC once, and watches until a version has changed.

mod request;
mod survey;
mod task;

use std::time::{Duration, Instant};

use self::survey::Survey;
use self::task::{Activity, UpdateTask};
use super::Machine;
use super::service::Service;
use crate::{Access, Answer, CommandError, lines, usage};

/// The exit code of an update that may still be running.
const UNKNOWN: u8 = 109;
/// A BMC that restarts may reject a correct login, but each attempt may count towards a lockout.
const REJECTED_LOGINS_MAX: u32 = 3;
const REBOOT_NEEDED: &str = "a reboot is still needed; for the BMC's own firmware, a restart of the BMC";

/// The arguments of `update`.
#[derive(Debug, Default)]
pub(crate) struct Order {
    /// Where the BMC can download the file.
    url: Option<String>,
    component: Option<String>,
    /// Whether it is enough that the BMC has completed or scheduled the update.
    allows_staged: bool,
}

impl Order {
    pub(crate) fn parse(words: &[&str]) -> Result<Self, CommandError> {
        let mut order = Self::default();
        for word in words {
            match word.strip_prefix("component=") {
                Some(name) => order.component = Some(name.to_owned()).filter(|name| !name.is_empty()),
                None if *word == "allow-staged" => order.allows_staged = true,
                None if word.contains("://") => order.url = Some((*word).to_owned()),
                None => return Err(usage(&format!("{word} is not a URL"))),
            }
        }
        Ok(order)
    }
}

/// How long to wait, as multiples of the time that a machine gets to switch its power: a minute.
struct Limits {
    /// For the whole update. The action has an hour.
    update: Duration,
    /// For a BMC that restarts.
    silence: Duration,
    /// For a sign of an update that has no task, and for a task to start.
    start: Duration,
    /// For the new version, once the BMC is idle. It may be about to restart.
    version: Duration,
}

impl Limits {
    fn of(access: &Access) -> Self {
        let minute = access.timeouts.machine;
        Self { update: minute * 55, silence: minute * 15, start: minute * 5, version: minute * 3 / 2 }
    }
}

/// How an update has ended.
enum Outcome {
    Succeeded(Vec<String>),
    Failed(String),
    Unknown(String),
}

pub(crate) fn run(mut machine: Machine<'_>, order: &Order) -> Result<Answer, CommandError> {
    let access = machine.service.access;
    let began = Instant::now();
    let before = Survey::read(&mut machine)?;
    let refused = |why: &str| Err(CommandError::Refused(format!("nothing was sent: {why}")));
    if let Some(what) = before.activity().or_else(|| before.claim()) {
        return refused(&format!("the BMC is busy with another update: {what}"));
    }
    if before.images.is_empty() && !order.allows_staged {
        return refused("the BMC lists no firmware versions, so the update cannot be verified; see --allow-staged");
    }
    let task = request::send(&mut machine, &before, order)?;
    // Its session would not survive a restart of the BMC.
    drop(machine);
    let activity = if task.is_some() { Activity::Working } else { Activity::Untracked };
    let limits = Limits::of(access);
    let watch = Watch {
        access,
        order,
        limits,
        began,
        before,
        task,
        activity,
        service: None,
        idle_since: None,
        was_busy: false,
    };
    match watch.follow() {
        Outcome::Succeeded(report) => Ok((lines(report), 0)),
        Outcome::Failed(why) => Err(CommandError::Refused(why)),
        Outcome::Unknown(why) => {
            eprintln!("the outcome of the update is unknown: {why}");
            Ok((String::new(), UNKNOWN))
        }
    }
}

/// An update that the BMC has, or may have, accepted.
struct Watch<'a> {
    access: &'a Access,
    order: &'a Order,
    limits: Limits,
    began: Instant,
    before: Survey,
    task: Option<UpdateTask>,
    activity: Activity,
    /// The connection on which the task is polled.
    service: Option<Service<'a>>,
    /// Since when the BMC has answered without a break, and has shown no work.
    idle_since: Option<Instant>,
    was_busy: bool,
}

impl Watch<'_> {
    fn follow(mut self) -> Outcome {
        let pause = self.access.timeouts.pause;
        let (mut interval, mut answered_at, mut rejected_logins) = (pause, Instant::now(), 0);
        while self.began.elapsed() < self.limits.update {
            std::thread::sleep(interval);
            interval = (interval + pause).min(pause * 10);
            let error = match self.poll() {
                Ok(Some(outcome)) => return outcome,
                Ok(None) => {
                    (answered_at, rejected_logins) = (Instant::now(), 0);
                    continue;
                }
                Err(error) => error,
            };
            let had_session = self.service.take().is_some_and(|service| service.has_session());
            self.idle_since = None;
            if error == CommandError::Login && !had_session {
                rejected_logins += 1;
                std::thread::sleep(self.access.timeouts.machine / 2);
            }
            if rejected_logins == REJECTED_LOGINS_MAX || answered_at.elapsed() > self.limits.silence {
                return Outcome::Unknown(error.to_string());
            }
        }
        Outcome::Unknown("the BMC has not finished it in time".to_owned())
    }

    /// Looks at the BMC once. Errors are to be expected while it restarts.
    fn poll(&mut self) -> Result<Option<Outcome>, CommandError> {
        if let (Activity::Working | Activity::Queued, Some(task)) = (&self.activity, &mut self.task) {
            let service = match &mut self.service {
                Some(service) => service,
                none => none.insert(Service::connect(self.access)?),
            };
            self.activity = task.poll(service)?;
        }
        match &self.activity {
            // The task for a BIOS or a NIC may not start before the host reboots.
            Activity::Queued if self.began.elapsed() > self.limits.start => self.activity = Activity::AwaitsReset,
            Activity::Working | Activity::Queued => return Ok(None),
            Activity::Failed(why) => return Ok(Some(Outcome::Failed(format!("the update failed: {why}")))),
            _ => {}
        }
        self.service = None;
        let now = Survey::read(&mut Machine::open(self.access)?)?;
        Ok(self.judge(&now))
    }

    /// Decides by the versions, once the task has nothing more to tell.
    fn judge(&mut self, now: &Survey) -> Option<Outcome> {
        let awaits_reset = self.activity == Activity::AwaitsReset;
        if !awaits_reset && now.activity().is_some() {
            (self.was_busy, self.idle_since) = (true, None);
            return None;
        }
        let changes = now.changes_since(&self.before, self.order.component.as_deref());
        if !changes.lines.is_empty() {
            let note = (awaits_reset || changes.needs_reboot).then(|| REBOOT_NEEDED.to_owned());
            return Some(Outcome::Succeeded(changes.lines.into_iter().chain(note).collect()));
        }
        // An error that an earlier update has left counts only once the BMC has worked on this one.
        if let Some(error) =
            now.errors().into_iter().find(|error| self.was_busy || !self.before.errors().contains(error))
        {
            return Some(Outcome::Failed(format!("the update failed: {error}")));
        }
        let idle = self.idle_since.get_or_insert_with(Instant::now).elapsed();
        let has_waited = idle > self.limits.version || self.before.images.is_empty();
        let (unchanged, is_done) = match self.activity {
            Activity::AwaitsReset => ("the update is staged, but no version has changed yet", true),
            Activity::Completed => ("the BMC has completed the update, but no version has changed", has_waited),
            Activity::Untracked if self.was_busy => {
                ("the BMC has ended the update, but no version has changed", has_waited)
            }
            Activity::Forgotten if has_waited => {
                return Some(Outcome::Unknown("the BMC has lost its task, and no version has changed".to_owned()));
            }
            Activity::Untracked if idle > self.limits.start => {
                return Some(Outcome::Unknown("the BMC shows no task, and no version has changed".to_owned()));
            }
            _ => return None,
        };
        is_done.then(|| self.without_new_version(unchanged))
    }

    fn without_new_version(&self, what: &str) -> Outcome {
        let awaits_reset = self.activity == Activity::AwaitsReset;
        let cause = if awaits_reset { REBOOT_NEEDED } else { "it may have had this version, or need a reboot" };
        if self.order.allows_staged {
            Outcome::Succeeded(vec![what.to_owned(), cause.to_owned()])
        } else {
            Outcome::Failed(format!("{what}: {cause}; to accept that, use --allow-staged"))
        }
    }
}
