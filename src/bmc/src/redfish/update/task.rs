//! The task of an update, in the dialects of the vendors.

use serde_json::Value;

use crate::CommandError;
use crate::redfish::document::{Fields as _, id_of};
use crate::redfish::http::Answer;
use crate::redfish::service::Service;
use crate::redfish::wire::{error_message, reason};

/// An iDRAC deletes a finished task, but keeps its job here.
const DELL_JOBS: &str = "/redfish/v1/Managers/iDRAC.Embedded.1/Oem/Dell/Jobs";
/// The messages which say that the new firmware waits for a reset.
const RESET_MESSAGES: [&str; 5] =
    ["TaskPaused", "AwaitToActivate", "AwaitToUpdate", "ResetRequired", "SystemResetRequired"];

/// The known state of an update.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::redfish) enum Activity {
    /// Its task is about to start.
    Queued,
    /// Its task waits for something that it does not name, usually the next boot.
    Pending,
    /// Its task waits for the next boot.
    Scheduled,
    Working,
    /// Its task has ended, and says that the firmware needs a reset.
    AwaitsReset,
    Completed,
    Failed(String),
    /// The BMC has deleted its task.
    Forgotten,
    /// The BMC has named no task.
    Untracked,
}

impl Activity {
    /// Interprets a task or a job; none if the document is neither. The reason of a failure is left empty.
    pub(in crate::redfish) fn from_task(task: &Value) -> Option<Self> {
        let states = ["/Oem/Dell/JobState", "/JobState", "/TaskState"].map(|place| task.text(place));
        if states.iter().all(Option::is_none) {
            return None;
        }
        // A vendor's state is more precise, but one that is not known here yields to the standard's.
        let known = states.into_iter().flatten().find_map(|state| Self::from_state(state, task));
        let activity = known.unwrap_or(Self::Working);
        let last_message = task.list("/Messages").last().map(message_name);
        let is_paused = !activity.has_ended() && last_message.is_some_and(|name| RESET_MESSAGES.contains(&name));
        // Dell's running job may still carry the message with which it was scheduled.
        Some(if is_paused && states[0] != Some("Running") { Self::Scheduled } else { activity })
    }

    fn from_state(state: &str, task: &Value) -> Option<Self> {
        let is_critical = task.text("/TaskStatus").or(task.text("/JobStatus")) == Some("Critical");
        let mut messages = task.list("/Messages").iter().map(message_name);
        Some(match state {
            "Exception" | "Killed" | "Cancelled" | "Failed" | "CompletedWithErrors" => Self::Failed(String::new()),
            "Completed" if is_critical => Self::Failed(String::new()),
            "Completed" if messages.any(|name| RESET_MESSAGES[1..].contains(&name)) => Self::AwaitsReset,
            "Completed" => Self::Completed,
            "RebootPending" if task["TaskState"] == "Completed" => Self::AwaitsReset,
            "Scheduled" | "UserIntervention" | "RebootPending" => Self::Scheduled,
            "Pending" => Self::Pending,
            "New" | "Starting" => Self::Queued,
            "Running" | "Downloading" | "Scheduling" => Self::Working,
            _ => return None,
        })
    }

    pub(in crate::redfish) const fn has_ended(&self) -> bool {
        matches!(self, Self::AwaitsReset | Self::Completed | Self::Failed(_))
    }

    pub(in crate::redfish) const fn is_scheduled(&self) -> bool {
        matches!(self, Self::Scheduled | Self::Pending)
    }
}

/// Returns the last part of a `MessageId`.
fn message_name(message: &Value) -> &str {
    message.text("/MessageId").and_then(|id| id.rsplit('.').next()).unwrap_or_default()
}

/// Deletes a task that waits for the next boot. An iDRAC may allow that only in its job queue.
pub(super) fn delete(service: &mut Service<'_>, path: &str) -> Result<(), CommandError> {
    let id = id_of(path);
    match service.delete(path)?.done() {
        Err(CommandError::Refused(_)) if id.starts_with("JID_") => service.delete(&format!("{DELL_JOBS}/{id}"))?.done(),
        result => result,
    }
}

/// Where an update is followed.
pub(super) struct UpdateTask {
    path: String,
    /// OpenBMC uses the same IDs again after a restart.
    start_time: Option<String>,
}

impl UpdateTask {
    /// Finds the task in the response that has accepted an update. A task monitor comes last, because reading one may
    /// delete it.
    pub(super) fn named_in(answer: &Answer) -> Option<Self> {
        let body: Value = serde_json::from_slice(&answer.body).unwrap_or_default();
        let own = Activity::from_task(&body).and_then(|_| body.text("/@odata.id")).map(str::to_owned);
        let messages = body.list("/Accepted/@Message.ExtendedInfo").iter();
        let of_supermicro = messages.flat_map(|it| it.texts("/MessageArgs")).find(|it| it.starts_with("/redfish/"));
        let monitor = answer.header("Location").or(body.text("/TaskMonitor")).map(str::to_owned);
        Some(Self { path: own.or(of_supermicro).or(monitor)?, start_time: body.text("/StartTime").map(str::to_owned) })
    }

    pub(super) fn poll(&mut self, service: &mut Service<'_>) -> Result<Activity, CommandError> {
        let answer = service.ask(&self.path)?;
        let task: Value = serde_json::from_slice(&answer.body).unwrap_or_default();
        let Some(activity) = Activity::from_task(&task) else { return self.interpret_status(service, &answer) };
        if let Some(start_time) = task.text("/StartTime").filter(|_| id_of(&self.path).parse::<u64>().is_ok())
            && self.start_time.get_or_insert_with(|| start_time.to_owned()) != start_time
        {
            return Ok(Activity::Forgotten);
        }
        // A Lenovo XCC completes the task when it hands the update over to a job.
        let handover = task.list("/Messages").iter().find(|it| message_name(it) == "OperationTransitionedToJob");
        let job = handover.and_then(|message| message.text("/MessageArgs/0")).filter(|job| *job != self.path);
        Ok(match (activity, job) {
            (Activity::Failed(_), _) => {
                Activity::Failed(error_message(service.access, &answer).unwrap_or_else(|| "no reason given".to_owned()))
            }
            (Activity::Completed, Some(job)) => self.move_to(job.to_owned()),
            (activity, _) => activity,
        })
    }

    /// Interprets a response that is not a task resource, such as that of a task monitor.
    fn interpret_status(&mut self, service: &Service<'_>, answer: &Answer) -> Result<Activity, CommandError> {
        let id = id_of(&self.path);
        match answer.status {
            202 => Ok(Activity::Working),
            200..=299 => Ok(Activity::Completed),
            404 if id.starts_with("JID_") && !self.path.starts_with(DELL_JOBS) => {
                Ok(self.move_to(format!("{DELL_JOBS}/{id}")))
            }
            404 | 405 | 410 => Ok(Activity::Forgotten),
            400 | 409 | 415 | 422 => Ok(Activity::Failed(reason(service.access, answer))),
            _ => Err(CommandError::Unreachable(reason(service.access, answer))),
        }
    }

    fn move_to(&mut self, path: String) -> Activity {
        *self = Self { path, start_time: None };
        Activity::Working
    }
}
