//! The steps that bring firmware or BIOS settings to their desired state.
//!
//! ```text
//!   screen ─> compare ─> before ─> send ─┬──────────> decide ─┬─> reboot ──────┬─> verify ─> check ─> after
//!      └─────────┴─> done, if it conforms └─ lost ─> watch ─┘ └─> restart BMC ─┘
//! ```
//! Without a reboot, `check` follows `send`. Only sending firmware cannot be repeated. `rollout/inspections.rs` chooses
//! the path of each node.

use std::time::Duration;

use collective_api::operation::{FirmwareArguments, Operation};
use collective_api::{
    BIOS_APPLY_ACTION, BIOS_COMPARE_ACTION, FIRMWARE_COMPARE_ACTION, FIRMWARE_WATCH_ACTION, JobAction, JobSpec,
};
use collective_types::bmc::Conformance;
use serde::{Deserialize, Serialize};

use crate::jobs::steps::{BOOT_WITHIN, Layout, Role, Step, operation_steps};

/// One verification ends after this time unless the BMC is flashing, so that the job can be cancelled in between.
const VERIFY_BRIEFLY: &str = "verify=20s";
/// The index of the argument with flags, in both `firmware-compare` and `firmware-install`.
const FLAGS_ARGUMENT: usize = 3;

/// A step that only reads the BMC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Inspection {
    /// Finds the nodes that need the change, before the canary and regardless of the pace.
    Screen,
    /// Does the same at the node's turn, and fails before the node is drained if the change is impossible.
    Compare,
    /// Follows a firmware update whose sender has failed.
    Watch,
    /// Finds out what activates the change.
    Decide,
    /// Repeats for up to this duration, until the node runs the desired state.
    Verify(Duration),
}

/// A node's progress towards its desired state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Convergence {
    /// The result of the screening.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) found: Option<Conformance>,
    /// For firmware: the BMC's checkpoint before the update.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub checkpoint: String,
    /// The hash of the BIOS values or of the firmware baseline that the job rolls out.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) pinned: Option<String>,
    /// Whether the job may have drained or changed it, so that it needs the remaining steps even if it conforms.
    #[serde(rename = "begun", skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_begun: bool,
    /// Whether the BMC has installed or staged the firmware.
    #[serde(rename = "sent", skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_sent: bool,
    /// Whether a reboot was due, so that a retry has to see the node boot.
    #[serde(rename = "boot", skip_serializing_if = "std::ops::Not::not")]
    pub(crate) needs_boot: bool,
    /// Whether the node may have reached the desired state without this job's change, and so cannot be a canary.
    #[serde(rename = "unproven", skip_serializing_if = "std::ops::Not::not")]
    pub(crate) proves_nothing: bool,
}

impl Convergence {
    pub(crate) fn is_blank(&self) -> bool {
        *self == Self::default()
    }
}

impl Inspection {
    pub(crate) const fn label(self) -> &'static str {
        match self {
            Self::Screen => "read the BMC",
            Self::Compare => "compare",
            Self::Watch => "watch the update",
            Self::Decide => "find pending changes",
            Self::Verify(_) => "verification",
        }
    }

    /// Returns whether it comes before anything is done to the node.
    pub const fn is_initial(self) -> bool {
        matches!(self, Self::Screen | Self::Compare)
    }
}

/// Returns whether the operation of a job has a desired state in the attributes.
pub(crate) fn can_converge(spec: &JobSpec) -> bool {
    let has_desired_state = match Operation::from_job(spec) {
        Operation::UpdateFirmware { .. } | Operation::ApplyBios { reboot: Some(_) } => true,
        // An argument has values in place of the attributes.
        Operation::ApplyBios { reboot: None } => spec.run.iter().flat_map(|run| &run.arguments).all(String::is_empty),
        _ => false,
    };
    // `boot` asks for a reset of every node.
    has_desired_state && !spec.boot
}

/// Returns the steps up to the check. `run` is the job's operation.
pub(crate) fn steps(spec: &JobSpec, run: &JobAction, layout: Layout) -> Vec<Step> {
    let operation = Operation::from_action(run);
    let is_firmware = operation.is_firmware_update();
    let arguments = FirmwareArguments::new(&run.arguments);
    let compare = if is_firmware {
        JobAction::new(FIRMWARE_COMPARE_ACTION, &[arguments.component, "typed"])
    } else {
        JobAction::new(BIOS_COMPARE_ACTION, &["compare", "typed"])
    };
    let watch = |until| JobAction::new(FIRMWARE_WATCH_ACTION, &[arguments.component, arguments.allow_staged, until]);
    let mut steps = vec![inspect(Inspection::Screen, compare.clone()), inspect(Inspection::Compare, compare.clone())];
    steps.extend(spec.before.clone().map(|action| Step::run(Role::Before, action)));
    if is_firmware {
        let send = JobAction { arguments: arguments.of_action.to_vec(), action: run.action.clone() };
        steps.extend([Step::run(Role::Operation, send), inspect(Inspection::Watch, watch(arguments.reboot))]);
    } else {
        steps.push(Step::run(Role::Operation, JobAction::new(BIOS_APPLY_ACTION, &[])));
    }
    let Some(reboot) = operation.reboot() else { return steps };
    steps.push(inspect(Inspection::Decide, compare));
    if is_firmware {
        steps.push(Step::run(Role::RestartBmc, JobAction::new("bmcreset", &[])));
    }
    steps.extend(operation_steps(spec, run, layout));
    let within = reboot.boot_within.or(spec.check_timeout_ms.map(Duration::from_millis)).unwrap_or(BOOT_WITHIN);
    let verify = if is_firmware { watch(VERIFY_BRIEFLY) } else { JobAction::new(BIOS_COMPARE_ACTION, &["verify"]) };
    steps.push(inspect(Inspection::Verify(within), verify));
    steps
}

/// Adds a node's own flags of `bmc update` to the action that compares or sends firmware.
pub(crate) fn with_flags(mut action: JobAction, flags: &[String]) -> JobAction {
    action.arguments.resize(action.arguments.len().max(FLAGS_ARGUMENT + 1), String::new());
    let own = &mut action.arguments[FLAGS_ARGUMENT];
    *own = if own.is_empty() { flags.join(",") } else { format!("{own},{}", flags.join(",")) };
    action
}

fn inspect(inspection: Inspection, action: JobAction) -> Step {
    Step::run(Role::Inspect(inspection), action)
}

/// Returns whether a node's BMC may be writing firmware at a step. Some do that during the next boot.
pub(crate) fn may_flash(steps: &[Step], step: usize) -> bool {
    steps.get(step).is_some_and(|own| !own.follows_operation()) && steps[..=step].iter().any(Step::is_firmware_update)
}
