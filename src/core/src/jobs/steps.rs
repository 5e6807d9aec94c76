//! The steps that a job performs on each node, which of them may be repeated, and what their results mean.

use std::time::Duration;

use collective_api::{ActionResult, ErrorCode, JobAction, JobSpec, Request, Right};
use collective_types::name::NodeName;

use super::record::{Failure, Target, one_line};
use crate::calls::encoding::OUTCOME;
use crate::ownership::actions::attempts::{NO_RECORD, WITHDRAWN};

const POWER: &str = "power";
const MEDIA: &str = "virtual-media";

/// One step for a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Run(Role, JobAction),
    /// Attach the node's boot image from below this URL.
    Attach(String),
    /// Arm the deployment of this profile.
    Arm(String),
    /// Wait so long for the installer's report.
    Install(Duration),
}

/// What an action is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Before,
    /// It prepares the operation, and its output is of no interest.
    Preparation,
    /// Like a preparation, but the node goes on if it fails.
    Optional,
    /// Its output is the result of the node.
    Operation,
    /// It is repeated for so long until it succeeds.
    Check(Duration),
    After,
}

/// Returns the steps of a job, in their order.
pub(crate) fn steps_of(spec: &JobSpec) -> Vec<Step> {
    let prepare = |action, argument| Step::Run(Role::Preparation, JobAction::new(action, &[argument]));
    let mut steps = Vec::new();
    steps.extend(spec.before.clone().map(|action| Step::Run(Role::Before, action)));
    steps.extend(spec.run.clone().map(|action| Step::Run(Role::Operation, action)));
    if let Some(deployment) = &spec.deploy {
        let arm = Step::Arm(deployment.profile.clone());
        match &deployment.media_url {
            // A node that gets no image stays unarmed.
            Some(url) => {
                steps.extend([prepare(MEDIA, "detach"), Step::Attach(url.clone()), prepare("setboot", "cd"), arm]);
            }
            None => steps.extend([arm, prepare("setboot", "network")]),
        }
        if deployment.persistent && deployment.media_url.is_none() {
            // Some BMCs can only set the device of the next boot.
            steps.push(Step::Run(Role::Optional, JobAction::new("setboot", &["network", "persistent"])));
        }
    }
    if spec.boot || spec.deploy.is_some() {
        steps.push(Step::Run(Role::Operation, JobAction::new(POWER, &["boot"])));
    }
    let install_timeout_ms = spec.deploy.as_ref().and_then(|deployment| deployment.install_timeout_ms);
    steps.extend(install_timeout_ms.map(|ms| Step::Install(Duration::from_millis(ms))));
    let check = Role::Check(Duration::from_millis(spec.check_timeout_ms.unwrap_or_default()));
    steps.extend(spec.check.clone().map(|action| Step::Run(check, action)));
    steps.extend(spec.after.clone().map(|action| Step::Run(Role::After, action)));
    steps
}

/// Returns the requests whose rights a job needs for the nodes of a noderange.
pub(crate) fn requests_of(spec: &JobSpec, nodes: &str) -> Vec<Request> {
    let request = |step| match step {
        Step::Run(_, JobAction { action, arguments }) => Some(Request::run(nodes, action, arguments)),
        Step::Arm(profile) => Some(Request::Deploy { nodes: nodes.to_owned(), profile, anyway: false, dry_run: false }),
        // The right to deploy covers these.
        Step::Attach(_) | Step::Install(_) => None,
    };
    steps_of(spec).into_iter().filter_map(request).collect()
}

/// Returns the action that completes an interrupted reboot.
pub(crate) fn power_on() -> JobAction {
    JobAction::new(POWER, &["on"])
}

impl Step {
    /// Returns the action that it runs on a node with this name; none if the driver performs the step itself.
    pub(crate) fn action_for(&self, node: &NodeName, Target(_, own_arguments): &Target) -> Option<JobAction> {
        match (self, own_arguments) {
            (Self::Run(Role::Operation, run), Some(arguments)) if run.action == "shell" => {
                Some(JobAction { action: run.action.clone(), arguments: arguments.clone() })
            }
            (Self::Run(_, action), _) => Some(action.clone()),
            (Self::Attach(url), _) => Some(JobAction::new(MEDIA, &["attach", &format!("{url}/{node}.iso")])),
            (Self::Arm(_) | Self::Install(_), _) => None,
        }
    }

    pub(crate) const fn is_action(&self) -> bool {
        matches!(self, Self::Run(..) | Self::Attach(_))
    }

    /// Returns whether it does no harm to run it again, because it only reads or only ensures a state.
    pub(crate) fn is_repeatable(&self) -> bool {
        match self {
            Self::Arm(_) | Self::Install(_) | Self::Run(Role::Check(_) | Role::Preparation | Role::Optional, _) => true,
            Self::Attach(_) => false,
            Self::Run(_, JobAction { action, arguments }) => {
                Right::of_action(action, arguments) == Right::Look
                    || matches!(action.as_str(), "setboot" | "identify")
                    || self.is_power(&["on", "off", "shutdown"])
            }
        }
    }

    /// Returns whether the node may be off if the step is interrupted. A BMC without a reset is powered off and on instead.
    pub(crate) fn may_leave_off(&self) -> bool {
        self.is_power(&["cycle", "reset", "boot"])
    }

    fn is_power(&self, operations: &[&str]) -> bool {
        let Self::Run(_, JobAction { action, arguments }) = self else { return false };
        action == POWER && matches!(&arguments[..], [word] if operations.contains(&word.as_str()))
    }

    /// Returns whether the operation has succeeded by the time that this step runs.
    pub(crate) const fn follows_operation(&self) -> bool {
        matches!(self, Self::Run(Role::Check(_) | Role::After, _))
    }

    /// Returns its name for users.
    pub(crate) fn label(&self) -> String {
        match self {
            Self::Run(Role::Before, action) => format!("before: {}", action.action),
            Self::Run(Role::Check(_), action) => format!("check: {}", action.action),
            Self::Run(Role::After, action) => format!("after: {}", action.action),
            Self::Run(_, action) if action.action == "shell" => action.action.clone(),
            Self::Run(_, action) => one_line(&action.words()),
            Self::Attach(_) => format!("{MEDIA} attach"),
            Self::Arm(_) => "arm".to_owned(),
            Self::Install(_) => "install".to_owned(),
        }
    }
}

/// What became of an attempt to perform a step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Succeeded,
    Failed(Failure),
    /// The request did not get through. It may be sent again.
    Blocked(Failure),
    /// The answer was lost. The node's manager may know it.
    Lost,
    /// The manager says that the attempt has not started, and never will.
    Withdrawn,
    /// The attempt runs no longer, and nobody knows what it has done.
    Unknown(Failure),
}

impl Outcome {
    /// Interprets the result of a step's action, or the answer to the question for it.
    pub(crate) fn of_action(step: usize, result: &ActionResult) -> Self {
        let unknown = |message: &str| Self::Unknown(Failure::new(step, ErrorCode::Indeterminate, message));
        let Some(error) = &result.error else {
            return match result.status {
                Some(0) => Self::Succeeded,
                Some(status) => {
                    let cause = result.lines(true).filter(|line| !line.trim().is_empty()).last();
                    let message = one_line(cause.unwrap_or_default());
                    Self::Failed(Failure { step, status: Some(status), code: None, message })
                }
                None => unknown("the action did not complete"),
            };
        };
        let failure = Failure::new(step, error.code, &error.message);
        // Only the daemon that was to run an action sets the token.
        let is_from_runner = result.token.is_some();
        match error.code {
            _ if error.message == WITHDRAWN => Self::Withdrawn,
            _ if error.message == NO_RECORD => unknown(NO_RECORD),
            // A manager of release 0.4 takes the question for an action.
            ErrorCode::NotFound if error.message.contains(OUTCOME) => unknown(NO_RECORD),
            ErrorCode::Indeterminate | ErrorCode::NoQuorum if is_from_runner => unknown(&error.message),
            // That is how such a manager reports an action that it has cancelled.
            ErrorCode::Failure if is_from_runner && is_cancellation(&error.message) => unknown(&error.message),
            ErrorCode::TryAgain => Self::Blocked(failure),
            _ if is_from_runner => Self::Failed(failure),
            ErrorCode::Indeterminate | ErrorCode::TimedOut => Self::Lost,
            // The node may have been renamed.
            ErrorCode::NoQuorum | ErrorCode::Unreachable | ErrorCode::NotFound => Self::Blocked(failure),
            _ => Self::Failed(failure),
        }
    }
}

fn is_cancellation(message: &str) -> bool {
    message.starts_with("the action was cancelled") || message.ends_with("was stopped while the action ran")
}
