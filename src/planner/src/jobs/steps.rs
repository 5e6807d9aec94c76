//! The steps that a job performs on each node, and which of them may be repeated.

use std::collections::BTreeSet;
use std::time::Duration;

use collective_api::operation::{Operation, POWER_ACTION, PowerCommand};
use collective_api::{
    BIOS_APPLY_ACTION, BIOS_DRIFT_ACTION, BOOT_ID_ACTION, BOOT_PROGRESS_ACTION, JobAction, JobSpec, Request, call,
};
use collective_types::name::NodeName;
use serde::{Deserialize, Serialize};

use crate::jobs::convergence::{self, Inspection};
use crate::jobs::record::{Target, one_line};

const MEDIA: &str = "virtual-media";
/// How long a node may take to shut down, and to boot, unless the job says otherwise.
const SHUTDOWN_WITHIN: Duration = Duration::from_mins(3);
pub(crate) const BOOT_WITHIN: Duration = Duration::from_mins(30);

/// One step for a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    Run(Role, Call),
    /// Attach the node's boot image from below this URL.
    Attach(String),
    /// Arm the deployment of this profile.
    Arm(String),
    /// Assign the newest overlays, which the next step syncs.
    Assign,
    /// Release the staged versions that all nodes have, now that this node has passed its check.
    Promote,
    /// Wait up to this duration for the installer's report.
    Install(Duration),
    /// Note what identifies the node's present boot, unless a better source has done so.
    NoteBoot(BootSource),
    /// Wait for another boot than the noted one.
    AwaitBoot {
        within: Duration,
        /// Whether the BMC has shown the node off and then on, which is evidence already.
        was_off: bool,
    },
}

/// An action with its arguments, and the operation that they stand for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Call {
    pub operation: Operation,
    pub(crate) action: JobAction,
}

/// The source that reports the current boot of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BootSource {
    /// Its OS, by a boot report or over SSH.
    Os,
    Bmc,
}

/// The purpose of an action within a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Before,
    /// Prepares the operation, and its output is of no interest.
    Preparation,
    /// Like a preparation, but the node continues if it fails.
    Optional,
    /// Its output is the result of the node.
    Operation,
    /// Reads the power state before a power cycle, whose output depends on that.
    PowerQuery,
    /// It reads the state of firmware or BIOS settings.
    Inspect(Inspection),
    /// It activates the firmware of the BMC.
    RestartBmc,
    /// The first half of a reboot. It is repeated for up to this duration while the OS shuts down.
    Shutdown(Duration),
    /// The first half of a power cycle. After a shutdown, it runs only if that has failed.
    PowerOff,
    /// The second half of either. Nothing may keep it from running.
    PowerOn,
    /// Repeated until it succeeds, for up to this duration.
    Check(Duration),
    After,
}

/// How the operation of a job becomes steps. It is stored, because progress refers to steps by their numbers. The
/// default is that of release 0.5.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Layout {
    /// Whether a reboot ends only when the new boot has been seen.
    pub(crate) awaits_boot: bool,
    /// Whether a power cycle is two steps. Both are safe to repeat, so the failure of a manager leaves no doubt.
    pub(crate) splits_cycle: bool,
    /// Whether `power` is the built-in action, which waits until the BMC shows the requested state.
    pub(crate) has_built_in_power: bool,
    /// Whether a sync rolls out staged overlays.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) assigns_overlays: bool,
    /// Whether firmware or BIOS settings have the steps of `convergence.rs`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub converges: bool,
    /// Whether [`Step::Promote`] follows the check.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) promotes: bool,
    /// Whether `power on` ends only when the node answers.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) awaits_power_on: bool,
}

/// Returns whether each of the nodes that a job boots must show life afterwards.
pub(crate) fn requires_life(spec: &JobSpec, nodes: usize) -> bool {
    spec.is_rollout() && spec.check.is_none() && nodes > 1
}

/// Returns the steps of a job, in their order.
pub(crate) fn steps_of(spec: &JobSpec, layout: Layout) -> Vec<Step> {
    let prepare = |action, argument| Step::run(Role::Preparation, JobAction::new(action, &[argument]));
    let mut steps = Vec::new();
    if layout.converges
        && let Some(run) = &spec.run
    {
        steps = convergence::steps(spec, run, layout);
    } else {
        steps.extend(spec.before.clone().map(|action| Step::run(Role::Before, action)));
        steps.extend(layout.assigns_overlays.then_some(Step::Assign));
        steps.extend(spec.run.iter().flat_map(|action| operation_steps(spec, action, layout)));
    }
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
            steps.push(Step::run(Role::Optional, JobAction::new("setboot", &["network", "persistent"])));
        }
        steps.push(power(Role::Operation, "boot"));
        steps.extend(deployment.install_timeout_ms.map(|ms| Step::Install(Duration::from_millis(ms))));
    } else if spec.boot {
        steps.extend(operation_steps(spec, &JobAction::new(POWER_ACTION, &["boot"]), layout));
    }
    let check = Role::Check(Duration::from_millis(spec.check_timeout_ms.unwrap_or_default()));
    steps.extend(spec.check.clone().map(|action| Step::run(check, action)));
    steps.extend(layout.promotes.then_some(Step::Promote));
    steps.extend(spec.after.clone().map(|action| Step::run(Role::After, action)));
    steps
}

/// Returns the steps that carry out an action and, if it reboots the node, wait for its effect.
pub(crate) fn operation_steps(spec: &JobSpec, action: &JobAction, layout: Layout) -> Vec<Step> {
    let operation = Operation::from_action(action);
    let whole = Step::run(Role::Operation, action.clone());
    let is_cycle = operation == Operation::Power(PowerCommand::Cycle);
    let mut boot_within = spec.check_timeout_ms.map(Duration::from_millis);
    let mut steps = if let Some(options) = operation.reboot() {
        boot_within = options.boot_within.or(boot_within);
        let shutdown = power(Role::Shutdown(options.shutdown_within.unwrap_or(SHUTDOWN_WITHIN)), "shutdown");
        let power_off = options.is_forced.then(|| power(Role::PowerOff, "off"));
        [shutdown].into_iter().chain(power_off).chain([power(Role::PowerOn, "on")]).collect()
    } else if is_cycle && layout.splits_cycle {
        vec![power(Role::PowerQuery, "status"), power(Role::PowerOff, "off"), power(Role::PowerOn, "on")]
    } else if operation.is_restart() {
        vec![whole]
    } else if whole.is_plain_power_on() && layout.awaits_power_on {
        // The node may be running already, so its boot need not be a new one.
        return vec![whole, Step::AwaitBoot { within: boot_within.unwrap_or(BOOT_WITHIN), was_off: true }];
    } else {
        return vec![whole];
    };
    if layout.awaits_boot {
        let was_off = layout.has_built_in_power && (is_cycle || operation.reboot().is_some());
        if layout.has_built_in_power && !was_off {
            steps.insert(0, Step::NoteBoot(BootSource::Bmc));
        }
        steps.insert(0, Step::NoteBoot(BootSource::Os));
        steps.push(Step::AwaitBoot { within: boot_within.unwrap_or(BOOT_WITHIN), was_off });
    }
    if matches!(operation, Operation::ApplyBios { .. }) && !layout.converges {
        steps.insert(0, Step::run(Role::Operation, JobAction::new(BIOS_APPLY_ACTION, &[])));
        // The BMC may show the new values only some time after the boot.
        steps.push(Step::run(Role::Check(boot_within.unwrap_or(BOOT_WITHIN)), JobAction::new(BIOS_DRIFT_ACTION, &[])));
    }
    steps
}

fn power(role: Role, argument: &str) -> Step {
    Step::run(role, JobAction::new(POWER_ACTION, &[argument]))
}

/// Returns the requests whose rights a job needs for the nodes of a noderange.
pub(crate) fn requests_of(spec: &JobSpec, nodes: &str) -> Vec<Request> {
    let request = |step| match step {
        // The right for the change covers these.
        Step::Run(Role::Inspect(_), _) => None,
        Step::Run(_, Call { action, .. }) => Some(Request::run(nodes, action.action, action.arguments)),
        Step::Arm(profile) => {
            Some(Request::Deploy(call::Deploy { nodes: nodes.to_owned(), profile, anyway: false, dry_run: false }))
        }
        // The right to deploy or to reboot covers these.
        Step::Assign
        | Step::Promote
        | Step::Attach(_)
        | Step::Install(_)
        | Step::NoteBoot(_)
        | Step::AwaitBoot { .. } => None,
    };
    // Only this layout has the reboot after an update.
    steps_of(spec, Layout { converges: spec.is_firmware_update(), ..Layout::default() })
        .into_iter()
        .filter_map(request)
        .collect()
}

impl BootSource {
    /// Returns the action that asks this source.
    pub fn action(self) -> JobAction {
        JobAction::new(if self == Self::Os { BOOT_ID_ACTION } else { BOOT_PROGRESS_ACTION }, &[])
    }
}

/// Returns the action that completes an interrupted reboot.
pub fn power_on() -> JobAction {
    JobAction::new(POWER_ACTION, &["on"])
}

impl Step {
    /// Creates the step that runs an action.
    pub(crate) fn run(role: Role, action: JobAction) -> Self {
        Self::Run(role, Call { operation: Operation::from_action(&action), action })
    }

    /// Returns the operation of a step that runs an action.
    pub(crate) const fn operation(&self) -> Option<Operation> {
        match self {
            Self::Run(_, call) => Some(call.operation),
            _ => None,
        }
    }

    /// Returns the action that it runs on a node with this name; none if the driver performs the step itself.
    pub fn action_for(&self, node: &NodeName, Target(_, own_arguments): &Target) -> Option<JobAction> {
        match (self, own_arguments) {
            (Self::Run(Role::Operation, Call { operation: Operation::Shell, action }), Some(arguments)) => {
                Some(JobAction { action: action.action.clone(), arguments: arguments.clone() })
            }
            (Self::Run(_, call), Some(flags))
                if self.is_firmware_update() || self.inspection().is_some_and(Inspection::is_initial) =>
            {
                Some(convergence::with_flags(call.action.clone(), flags))
            }
            (Self::Run(_, call), _) => Some(call.action.clone()),
            (Self::Attach(url), _) => Some(JobAction::new(MEDIA, &["attach", &format!("{url}/{node}.iso")])),
            (
                Self::Arm(_)
                | Self::Assign
                | Self::Promote
                | Self::Install(_)
                | Self::NoteBoot(_)
                | Self::AwaitBoot { .. },
                _,
            ) => None,
        }
    }

    /// Returns whether it is an action that counts as touching the node.
    pub fn is_action(&self) -> bool {
        matches!(self, Self::Run(role, _) if !matches!(role, Role::PowerQuery | Role::Inspect(_)))
            || matches!(self, Self::Attach(_))
    }

    pub const fn inspection(&self) -> Option<Inspection> {
        if let Self::Run(Role::Inspect(inspection), _) = self { Some(*inspection) } else { None }
    }

    pub(crate) const fn is_before(&self) -> bool {
        matches!(self, Self::Run(Role::Before, _))
    }

    /// Returns whether it is an action with which the operation begins, unless an earlier one has begun it.
    pub(crate) fn is_change(&self) -> bool {
        self.is_action() && !self.is_before()
    }

    /// Returns whether the node may be unfit for service afterwards. Setting its boot device does not have that effect.
    pub(crate) fn is_disruptive(&self) -> bool {
        self.is_change() && !matches!(self, Self::Attach(_) | Self::Run(Role::Preparation | Role::Optional, _))
    }

    /// Returns whether it stores what the node is to get, which must be taken back if the job does not continue.
    pub(crate) const fn is_arming(&self) -> bool {
        matches!(self, Self::Arm(_) | Self::Assign)
    }

    /// Returns whether it would start a node that is off.
    pub(crate) fn may_power_on(&self) -> bool {
        self.operation().is_some_and(|it| it.is_restart() || it == Operation::Power(PowerCommand::On))
    }

    /// Returns whether it is a `power on` that is no part of a reboot.
    pub(crate) const fn is_plain_power_on(&self) -> bool {
        matches!(self, Self::Run(Role::Operation, Call { operation: Operation::Power(PowerCommand::On), .. }))
    }

    /// Returns whether it updates firmware. The BMC continues with that even if the action ends.
    pub(crate) fn is_firmware_update(&self) -> bool {
        self.operation().is_some_and(Operation::is_firmware_update)
    }

    /// Returns whether it only waits for the node to come up.
    pub const fn is_wait(&self) -> bool {
        matches!(self, Self::Install(_) | Self::AwaitBoot { .. })
    }

    /// Returns whether the owner's rights are checked first. Queries need no check, and a power cycle is always
    /// completed.
    pub(crate) fn needs_clearance(&self) -> bool {
        self.is_arming() || (self.is_action() && !self.completes_reboot())
    }

    pub const fn completes_reboot(&self) -> bool {
        matches!(self, Self::Run(Role::PowerOn, _))
    }

    /// Returns whether it does no harm to run it again, because it only reads or only ensures a state. `declared` are
    /// the custom actions that are declared safe to repeat.
    pub(crate) fn is_repeatable(&self, declared: &BTreeSet<String>) -> bool {
        match self {
            Self::Arm(_) | Self::Assign | Self::Promote => true,
            Self::Install(_) | Self::NoteBoot(_) | Self::AwaitBoot { .. } => true,
            Self::Run(Role::Check(_) | Role::Preparation | Role::Optional, _) => true,
            Self::Attach(_) => false,
            Self::Run(_, Call { operation, action }) => operation.is_repeatable(declared.contains(&action.action)),
        }
    }

    /// Returns whether the node may be off if the step is interrupted. A BMC without a reset is powered off and on
    /// instead.
    pub(crate) fn may_leave_off(&self) -> bool {
        self.is_first_half() || self.operation().is_some_and(Operation::is_restart)
    }

    /// Returns whether it powers the node off, so that a later step can power it on.
    pub const fn is_first_half(&self) -> bool {
        matches!(self, Self::Run(Role::Shutdown(_) | Role::PowerOff, _))
    }

    /// Returns whether the operation has succeeded by the time that this step runs.
    pub const fn follows_operation(&self) -> bool {
        matches!(self, Self::Run(Role::Check(_) | Role::After, _) | Self::Promote)
    }

    /// Returns its name for users.
    pub fn label(&self) -> String {
        match self {
            Self::Run(Role::Inspect(inspection), _) => inspection.label().to_owned(),
            Self::Run(Role::Before, Call { action, .. }) => format!("before: {}", action.action),
            Self::Run(Role::Check(_), Call { action, .. }) => format!("check: {}", action.action),
            Self::Run(Role::After, Call { action, .. }) => format!("after: {}", action.action),
            Self::Run(_, Call { operation: Operation::Shell | Operation::UpdateFirmware { .. }, action }) => {
                action.action.clone()
            }
            Self::Run(_, call) => one_line(&call.action.words()),
            Self::Attach(_) => format!("{MEDIA} attach"),
            Self::Assign => "assign".to_owned(),
            Self::Promote => "record the check".to_owned(),
            Self::Arm(_) => "arm".to_owned(),
            Self::Install(_) => "install".to_owned(),
            Self::NoteBoot(_) => "identify the present boot".to_owned(),
            Self::AwaitBoot { .. } => "wait for the new boot".to_owned(),
        }
    }
}
