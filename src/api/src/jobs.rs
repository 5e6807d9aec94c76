//! The types of jobs: operations on many nodes that the collective stores, paces and completes.

use std::collections::BTreeMap;
use std::num::NonZeroUsize;

use collective_types::name::{MemberName, NodeName};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::operation::Operation;
use crate::responses::schema;
use crate::{ActionResult, ErrorCode, Refusal};

/// How long a job goes on after its attached client has last asked for output, in milliseconds.
pub const JOB_CLIENT_GRACE_MS: u64 = 10_000;

/// The argument of `power` that only a job carries out: shut down, power on, and wait for the new boot.
pub const REBOOT: &str = "reboot";
/// The built-in action that prints the boot ID of a node's running OS.
pub const BOOT_ID_ACTION: &str = "boot-id";
/// The built-in action that prints the boot progress which a node's BMC reports.
pub const BOOT_PROGRESS_ACTION: &str = "boot-progress";
/// The built-in action that stages the desired BIOS settings. In a job, its first argument may be [`REBOOT`].
pub const BIOS_APPLY_ACTION: &str = "bios-apply";
/// The built-in action that compares the BIOS settings with the desired ones.
pub const BIOS_DRIFT_ACTION: &str = "bios-drift";
/// The built-in action that compares the firmware versions with their baseline.
pub const FIRMWARE_DRIFT_ACTION: &str = "firmware-drift";
/// The built-in action that updates firmware.
pub const FIRMWARE_INSTALL_ACTION: &str = "firmware-install";
/// The built-in action that tells a job whether a node needs its BIOS settings, and that verifies them.
pub const BIOS_COMPARE_ACTION: &str = "bios-compare";
/// The built-in action that tells a job whether a node needs its firmware.
pub const FIRMWARE_COMPARE_ACTION: &str = "firmware-compare";
/// The built-in action that follows a firmware update after a failover, and verifies it after a reboot.
pub const FIRMWARE_WATCH_ACTION: &str = "firmware-watch";
/// The beginning of the name under which a job's failures appear among the states of a node. The job's ID follows.
pub const JOB_STATE: &str = "job.";

schema!(StoredJobsSchema, "collective.stored-jobs/1");
schema!(JobOutputSchema, "collective.job-output/1");

/// What a job does on each node, and at which pace. It needs either `run` or `deploy`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct JobSpec {
    /// The nodes. The job keeps those that this noderange selects now, and follows their renames.
    pub nodes: String,
    /// The key `named_at` of an earlier `expand` response. The job is refused if a name has passed to another node
    /// since.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub named_at: Option<u64>,
    /// The action to run. For `power` and `bios-apply`, the first argument may also be `reboot`, followed by any of
    /// `force`, `shutdown-timeout=TIME` and `boot-timeout=TIME`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run: Option<JobAction>,
    /// For the action `shell`: the arguments of single nodes, in place of those in `run`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub node_arguments: BTreeMap<NodeName, Vec<String>>,
    /// Whether to reset or power on each node after `run`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub boot: bool,
    /// The OS deployment to perform.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deploy: Option<JobDeployment>,
    /// An action to run first on each node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub before: Option<JobAction>,
    /// An action that must succeed after the operation. It must be safe to repeat.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub check: Option<JobAction>,
    /// For how long a failing check is repeated, in milliseconds; by default it runs once. It also limits the wait
    /// for a new boot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub check_timeout_ms: Option<u64>,
    /// An action to run last on each node that has succeeded so far.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<JobAction>,
    /// How many nodes must succeed before the others begin. The default for a firmware update is 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub canary: Option<NonZeroUsize>,
    /// How many nodes may be in progress at a time. The default for a firmware update without a pace is 16.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at_once: Option<NonZeroUsize>,
    /// The same as a percentage of the nodes, from 1 to 100. It is rounded down, but to at least one node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at_once_percent: Option<u8>,
    /// The pause between batches, in milliseconds. Without a limit of their own, batches have one node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub every_ms: Option<u64>,
    /// The number of failed nodes at which the job pauses; 0 is the same as 1. The default is 1 with `before`, `check`
    /// or `after`, for a firmware update, and if a paced job waits for boots; otherwise the job never pauses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_failures: Option<usize>,
    /// Whether to go on although an exclusion in `nodes` is probably mistyped.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub yes: bool,
    /// Whether it runs on reserved nodes, too.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub anyway: bool,
    /// Whether a client collects the output with `job-output`. The job pauses if that client disappears.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub attached: bool,
}

impl JobSpec {
    /// Returns the concurrency limit for a job with this many nodes.
    pub fn nodes_at_once(&self, nodes: usize) -> usize {
        let share = self.at_once_percent.map(|percent| (nodes * usize::from(percent) / 100).max(1));
        let limit = self.at_once.map(NonZeroUsize::get).into_iter().chain(share).min();
        limit.unwrap_or(if self.every_ms.is_some() { 1 } else { nodes })
    }

    /// Returns whether it limits the number of nodes at a time.
    pub const fn is_paced(&self) -> bool {
        self.at_once.is_some() || self.at_once_percent.is_some() || self.every_ms.is_some()
    }

    /// Returns whether something depends on the effect of its operation: further steps, or the turn of other nodes.
    pub fn is_rollout(&self) -> bool {
        self.canary.is_some() || self.failure_limit().is_some()
    }

    /// Returns whether its operation is a firmware update.
    pub fn is_firmware_update(&self) -> bool {
        Operation::from_job(self).is_firmware_update()
    }

    /// Returns whether its operation includes a clean reboot.
    pub fn is_reboot(&self) -> bool {
        Operation::from_job(self).reboot().is_some()
    }

    /// Returns the number of failed nodes at which it pauses.
    pub fn failure_limit(&self) -> Option<usize> {
        let has_steps = self.before.is_some() || self.check.is_some() || self.after.is_some();
        let awaits_reports = self.deploy.as_ref().is_some_and(|it| it.install_timeout_ms.is_some());
        let is_risky = self.is_firmware_update() || (self.is_reboot() && self.is_paced());
        self.max_failures.or((has_steps || awaits_reports || is_risky).then_some(1))
    }

    /// Returns the operation in words, such as `power cycle` or `deploy debian12`.
    pub fn operation(&self) -> String {
        match (&self.deploy, &self.run) {
            (Some(deployment), _) => format!("deploy {}", deployment.profile),
            (None, Some(action)) => action.words(),
            (None, None) => String::new(),
        }
    }
}

/// An action with its arguments.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct JobAction {
    /// The name of the action.
    pub action: String,
    /// Its arguments.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub arguments: Vec<String>,
}

impl JobAction {
    /// Creates an action with arguments.
    pub fn new(action: &str, arguments: &[&str]) -> Self {
        Self { action: action.to_owned(), arguments: arguments.iter().map(|&word| word.to_owned()).collect() }
    }

    /// Returns the action with its arguments, separated by spaces.
    pub fn words(&self) -> String {
        [std::slice::from_ref(&self.action), &self.arguments].concat().join(" ")
    }
}

/// What the daemon of a member knows about an action that a submitted job names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ActionDescription {
    /// The action with its arguments.
    pub call: JobAction,
    /// Why its definition does not allow that call.
    pub problem: Option<Refusal>,
    /// Why its program cannot run on this member.
    pub program_problem: Option<Refusal>,
    /// The attributes that it needs of each node.
    pub needs: Vec<String>,
    /// Whether it is safe to repeat.
    pub is_repeatable: bool,
    /// Whether no custom action overrides the built-in one.
    pub is_built_in: bool,
}

/// An OS deployment: each node is armed, set to boot the profile, and rebooted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct JobDeployment {
    /// The OS profile. With the suffix `@released`, the nodes get no staged version.
    pub profile: String,
    /// The URL below which a boot service has the image `NODE.iso`, to boot from virtual media instead of PXE.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub media_url: Option<String>,
    /// Whether the nodes keep booting from the network. The collective sets this for a diskless profile.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub persistent: bool,
    /// How long to wait for each node's report, in milliseconds. The default is 2 hours with a canary, a failure limit
    /// or further actions; otherwise a node is done once it is rebooted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub install_timeout_ms: Option<u64>,
}

/// A control command for a job. Actions that have already started run to completion.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum JobOrder {
    /// Begin no further node until the job is resumed.
    Pause,
    /// Continue with the waiting nodes, and count failures from zero.
    Resume,
    /// Like `resume`, and try the failed nodes again.
    Retry,
    /// Like `retry`, and also repeat the nodes whose outcome is unknown.
    RetryUnknown,
    /// Never begin another node, and close the job if no node is in progress.
    Cancel,
}

impl JobOrder {
    /// Returns its name, as in its JSON form.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Pause => "pause",
            Self::Resume => "resume",
            Self::Retry => "retry",
            Self::RetryUnknown => "retry-unknown",
            Self::Cancel => "cancel",
        }
    }
}

/// The state of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum JobState {
    /// Waiting nodes begin as the pace allows.
    Running,
    /// No further node begins until the job is resumed.
    Paused,
    /// All nodes have succeeded.
    Done,
    /// All nodes have ended, and some have failed or have an unknown outcome.
    Failed,
    /// The waiting nodes will never begin.
    Cancelled,
}

impl JobState {
    /// Returns its name, as in its JSON form.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Paused => "paused",
            Self::Done => "done",
            Self::Failed => "failed",
            Self::Cancelled => "cancelled",
        }
    }
}

/// The state of a node in a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum JobNodeState {
    /// All steps have succeeded.
    Done,
    /// It has begun.
    Running,
    /// A step has failed.
    Failed,
    /// A step that is unsafe to repeat may or may not have been carried out.
    Unknown,
    /// It has not begun, or awaits a retry.
    Waiting,
}

impl JobNodeState {
    /// All states.
    pub const ALL: [Self; 5] = [Self::Done, Self::Running, Self::Failed, Self::Unknown, Self::Waiting];

    /// Returns its name, as in its JSON form.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Done => "done",
            Self::Running => "running",
            Self::Failed => "failed",
            Self::Unknown => "unknown",
            Self::Waiting => "waiting",
        }
    }
}

/// How many nodes of a job are in each state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JobCounts {
    /// The nodes that have succeeded.
    pub done: usize,
    /// The nodes in progress.
    pub running: usize,
    /// The nodes that have failed.
    pub failed: usize,
    /// The nodes with an unknown outcome.
    pub unknown: usize,
    /// The nodes that have not begun.
    pub waiting: usize,
}

impl JobCounts {
    /// Returns the number of nodes in a state.
    pub const fn of(mut self, state: JobNodeState) -> usize {
        *self.of_mut(state)
    }

    /// Returns the counter of a state.
    pub const fn of_mut(&mut self, state: JobNodeState) -> &mut usize {
        match state {
            JobNodeState::Done => &mut self.done,
            JobNodeState::Running => &mut self.running,
            JobNodeState::Failed => &mut self.failed,
            JobNodeState::Unknown => &mut self.unknown,
            JobNodeState::Waiting => &mut self.waiting,
        }
    }

    /// Returns the number of all nodes.
    pub const fn total(self) -> usize {
        self.done + self.running + self.failed + self.unknown + self.waiting
    }

    /// Returns the counts in words, such as `81 done, 2 failed`.
    pub fn words(self) -> String {
        let states = JobNodeState::ALL.into_iter().filter(|state| self.of(*state) > 0);
        states.map(|state| format!("{} {}", self.of(state), state.word())).collect::<Vec<_>>().join(", ")
    }
}

/// The stored jobs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StoredJobs {
    /// `collective.stored-jobs/1`.
    pub schema: StoredJobsSchema,
    /// Whether this member lacks quorum, so that the jobs may have advanced.
    pub stale: bool,
    /// The jobs, the oldest first.
    pub jobs: Vec<JobReport>,
}

/// A job and its progress.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JobReport {
    /// Its ID.
    pub id: String,
    /// The user who submitted it.
    pub owner: String,
    /// When it was submitted, in RFC 3339.
    pub submitted: String,
    /// What it does, without `node_arguments`, and with at most the beginning of a long noderange.
    pub spec: JobSpec,
    /// Its state.
    pub state: JobState,
    /// Why it is paused or cancelled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// A control command that is stored, but that `state` does not reflect yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pending: Option<JobOrder>,
    /// The member that drives it, or drove it last.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub member: Option<MemberName>,
    /// How many nodes are in each state.
    pub counts: JobCounts,
    /// Its nodes, if they were asked for.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<JobNode>,
}

impl JobReport {
    /// Returns whether the job makes no more progress without a control command.
    pub fn is_at_rest(&self) -> bool {
        self.state != JobState::Running && self.counts.running == 0 && self.pending.is_none()
    }
}

/// A node in a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JobNode {
    /// Its present name.
    pub node: NodeName,
    /// Its state.
    pub state: JobNodeState,
    /// The step that runs, has failed, or has an unknown outcome.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub step: Option<String>,
    /// The exit status of a failed action.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status: Option<i32>,
    /// The kind of error, if the step did not end with an exit status.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<ErrorCode>,
    /// What went wrong.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

impl JobNode {
    /// Returns the result of a node for which the driver has sent none. `job` is the state of its job.
    pub fn into_result(self, job: JobState) -> ActionResult {
        let step = self.step.as_deref().unwrap_or("a step");
        let (status, code, message) = match self.state {
            JobNodeState::Done => {
                (Some(0), None, "done, but the output was lost with the member that drove the job".to_owned())
            }
            JobNodeState::Failed | JobNodeState::Unknown => {
                (self.status, self.code, self.message.unwrap_or_else(|| format!("{step} failed")))
            }
            JobNodeState::Waiting => {
                (None, Some(ErrorCode::Failure), format!("not started: the job is {}", job.word()))
            }
            JobNodeState::Running => {
                let message = "the action did not finish in time; it may still be running";
                (None, Some(ErrorCode::TimedOut), message.to_owned())
            }
        };
        if status.is_some() {
            return ActionResult {
                status,
                output: vec![message],
                stderr: vec![0],
                ..ActionResult::new(self.node, None)
            };
        }
        ActionResult::not_run(self.node, None, Refusal::new(code.unwrap_or(ErrorCode::Indeterminate), message, ""))
    }
}

/// The progress of an unfinished job, or of a failed rollout that is not closed, as every user may see it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JobProgress {
    /// Its ID.
    pub id: String,
    /// The action, or `deploy`. Only the arguments of `power` and `deploy` are included.
    pub operation: String,
    /// Its state.
    pub state: JobState,
    /// How many nodes are in each state.
    pub counts: JobCounts,
}

/// The results of the nodes of an attached job that have ended.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JobOutput {
    /// `collective.job-output/1`.
    pub schema: JobOutputSchema,
    /// The next results, about a megabyte at most.
    pub results: Vec<ActionResult>,
    /// The value of `after` for the next request.
    pub next: u64,
}
