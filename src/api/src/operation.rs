//! What a request or a stored job does to a node, as a type.
//!
//! The released forms are text: the name of an action with its arguments, or the name of a profile with a suffix. This
//! module parses them, and other code decides by the result. It is not part of the library's public API.

mod class;
mod execution;
pub mod output;

use std::num::NonZeroUsize;
use std::time::Duration;

use collective_nodes::schema::{self, bmc_network};
use collective_types::bmc::network::{ANYWAY, Mode};
pub use collective_types::power::PowerCommand;

pub use self::class::ActionClass;
pub use self::execution::{Circumstances, Execution};
use crate::{
    BIOS_APPLY_ACTION, BIOS_DRIFT_ACTION, DISK_SUFFIX, FIRMWARE_INSTALL_ACTION, JobAction, JobSpec, OsProfile,
    ProfileKind, REBOOT, Right, SYNC_ACTION, WIPE_SUFFIX,
};

/// The built-in action for power control.
pub const POWER_ACTION: &str = "power";
/// How many nodes get firmware at a time by default. The manager of each keeps a copy of the file.
const UPDATES_AT_ONCE: NonZeroUsize = NonZeroUsize::new(16).expect("not zero");
/// How many BMCs that keep their addresses get new network settings at a time by default.
const BMC_CHANGES_AT_ONCE: NonZeroUsize = NonZeroUsize::new(8).expect("not zero");
/// How long a rollout waits for the report of a deployment by default.
pub const INSTALL_TIMEOUT_MS: u64 = 2 * 3_600_000;

/// An operation on a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// One power command to the BMC.
    Power(PowerCommand),
    /// A clean reboot: shut down, power on, and wait for the new boot.
    Reboot(RebootOptions),
    /// An OS deployment.
    Deploy(DeployMode),
    /// The delivery of overlays and secrets to a running node.
    Sync,
    /// The staging of BIOS settings.
    ApplyBios {
        /// The reboot that makes them take effect, if the operation includes one.
        reboot: Option<RebootOptions>,
    },
    /// The comparison of the BIOS settings with the desired ones.
    CompareBios,
    /// A firmware update.
    UpdateFirmware {
        /// The reboot that activates it, if the operation includes one.
        reboot: Option<RebootOptions>,
    },
    /// A change of the IPv4 settings of the BMC.
    ConfigureBmc {
        /// Whether the BMC may end up at another address or in another network.
        may_move: bool,
    },
    /// A command over SSH. Its arguments may differ by node, and may be secret.
    Shell,
    /// A change of the boot device or the identification light.
    SetState,
    /// Another built-in action that only reads.
    Query,
    /// Any other action. Only its definition says what it does.
    Action,
}

/// The options of a clean reboot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RebootOptions {
    /// Whether to cut the power of a node that does not shut down in time.
    pub is_forced: bool,
    /// How long the shutdown may take.
    pub shutdown_within: Option<Duration>,
    /// How long the boot may take.
    pub boot_within: Option<Duration>,
}

/// The arguments of `firmware-install` that its other steps need. One that was omitted is empty.
#[derive(Clone, Copy, Debug)]
pub struct FirmwareArguments<'a> {
    /// The name of the component.
    pub component: &'a str,
    /// The word `allow-staged`.
    pub allow_staged: &'a str,
    /// The word `reboot`.
    pub reboot: &'a str,
    /// All arguments but the options of the reboot, which only the job reads.
    pub of_action: &'a [String],
}

impl<'a> FirmwareArguments<'a> {
    /// Names the arguments that follow the source and the name of the file.
    pub fn new(arguments: &'a [String]) -> Self {
        let [component, allow_staged, reboot] = [2, 3, 4].map(|at| arguments.get(at).map_or("", String::as_str));
        Self { component, allow_staged, reboot, of_action: if reboot == REBOOT { &arguments[..5] } else { arguments } }
    }
}

/// What a deployment does with its profile.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeployMode {
    /// Boot the profile as it is: an image runs from memory, and an installer installs.
    Boot,
    /// Write an image to the disk.
    Disk,
    /// Boot an image only to erase all local disks.
    Wipe,
}

/// What an [`OsProfile`] holds. Overlays and firmware are stored and replicated in the same form as what nodes boot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Artifact {
    /// A profile that writes or erases disks.
    Installer,
    /// A profile that runs from memory.
    Diskless,
    /// A named overlay.
    Overlay,
    /// A firmware file.
    Firmware,
}

impl Operation {
    /// Parses the call of an action.
    ///
    /// # Errors
    /// The first option of a reboot that is not valid.
    pub fn parse<'a>(action: &str, arguments: &'a [String]) -> Result<Self, &'a str> {
        let is_query = Right::of_action(action, arguments) == Right::Look;
        Ok(match (action, arguments) {
            (POWER_ACTION, [first, options @ ..]) if first == REBOOT => Self::Reboot(RebootOptions::parse(options)?),
            (POWER_ACTION, _) if is_query => Self::Power(PowerCommand::Status),
            (POWER_ACTION, [word]) => Self::Power(PowerCommand::parse(word)),
            (POWER_ACTION, _) => Self::Power(PowerCommand::Other),
            (BIOS_APPLY_ACTION, [first, options @ ..]) if first == REBOOT => {
                Self::ApplyBios { reboot: Some(RebootOptions::parse(options)?) }
            }
            (BIOS_APPLY_ACTION, _) => Self::ApplyBios { reboot: None },
            (BIOS_DRIFT_ACTION, _) => Self::CompareBios,
            (FIRMWARE_INSTALL_ACTION, [_, _, _, _, word, options @ ..]) if word == REBOOT => {
                Self::UpdateFirmware { reboot: Some(RebootOptions::parse(options)?) }
            }
            (FIRMWARE_INSTALL_ACTION, [_, _, _, _, word, ..]) if !word.is_empty() => return Err(word),
            (FIRMWARE_INSTALL_ACTION, _) => Self::UpdateFirmware { reboot: None },
            (bmc_network::ACTION, [word, rest @ ..]) => match Mode::parse(word) {
                Some(Mode::Apply) => Self::ConfigureBmc { may_move: rest.iter().any(|word| word == ANYWAY) },
                Some(Mode::Move) => Self::ConfigureBmc { may_move: true },
                Some(Mode::Check | Mode::Finish) | None => Self::Action,
            },
            (SYNC_ACTION, _) => Self::Sync,
            ("shell", _) => Self::Shell,
            _ if is_query => Self::Query,
            ("setboot" | "identify", _) => Self::SetState,
            _ => Self::Action,
        })
    }

    /// Like [`Self::parse`], but a reboot with an invalid option is still a reboot. Its submission is refused.
    pub fn from_call(action: &str, arguments: &[String]) -> Self {
        let parsed = Self::parse(action, arguments).or_else(|_| Self::parse(action, &arguments[..1]));
        parsed.expect("only the options after the first argument can be invalid")
    }

    /// Returns the operation of an action in a job.
    pub fn from_action(call: &JobAction) -> Self {
        Self::from_call(&call.action, &call.arguments)
    }

    /// Returns the operation of a job.
    pub fn from_job(spec: &JobSpec) -> Self {
        match (&spec.deploy, &spec.run) {
            (Some(deployment), _) => Self::Deploy(DeployMode::from_name(&deployment.profile)),
            (None, Some(call)) => Self::from_action(call),
            // The submission of such a job is refused.
            (None, None) => Self::Action,
        }
    }

    /// Returns the options of the clean reboot that it includes.
    pub const fn reboot(self) -> Option<RebootOptions> {
        match self {
            Self::Reboot(options) => Some(options),
            Self::ApplyBios { reboot } | Self::UpdateFirmware { reboot } => reboot,
            _ => None,
        }
    }

    /// Returns whether it sends firmware to a BMC.
    pub const fn is_firmware_update(self) -> bool {
        matches!(self, Self::UpdateFirmware { .. })
    }

    /// Returns whether only a job may carry it out: it has several steps, or the node needs a job's protection.
    pub const fn requires_job(self) -> bool {
        self.reboot().is_some()
            || matches!(self, Self::UpdateFirmware { .. } | Self::Deploy(_) | Self::ConfigureBmc { .. })
    }

    /// Returns whether it makes a node boot whatever is armed for it.
    pub const fn boots(self) -> bool {
        self.is_restart() || self.reboot().is_some() || matches!(self, Self::Power(PowerCommand::On))
    }

    /// Returns whether it does no harm to run it again, because it only reads or only ensures a state. `is_declared` is
    /// whether the definition of its action says so.
    pub const fn is_repeatable(self, is_declared: bool) -> bool {
        use PowerCommand::{Off, On, Shutdown, Status};

        match self {
            Self::ConfigureBmc { .. }
            | Self::Query
            | Self::CompareBios
            | Self::SetState
            | Self::Power(Status | On | Off | Shutdown) => true,
            // The BMC goes on with an update after the action has ended, whatever the definition says.
            Self::UpdateFirmware { .. } => false,
            _ => is_declared,
        }
    }

    /// Returns whether it restarts a node with one command.
    pub const fn is_restart(self) -> bool {
        matches!(self, Self::Power(PowerCommand::Cycle | PowerCommand::Reset | PowerCommand::Boot))
    }
}

impl JobSpec {
    /// Fills in the default pace and limits of its operation, where it states none.
    #[must_use]
    pub fn with_defaults(mut self) -> Self {
        if Operation::from_job(&self).is_firmware_update() {
            // A wrong file can disable a board, so one node goes first.
            self.canary.get_or_insert(NonZeroUsize::MIN);
            if !self.is_paced() {
                self.at_once = Some(UPDATES_AT_ONCE);
            }
        }
        if let Operation::ConfigureBmc { may_move } = Operation::from_job(&self) {
            // A wrong setting can cut a BMC off, and would then do the same to the next.
            self.canary.get_or_insert(NonZeroUsize::MIN);
            self.max_failures.get_or_insert(1);
            if !self.is_paced() {
                self.at_once = Some(if may_move { NonZeroUsize::MIN } else { BMC_CHANGES_AT_ONCE });
            }
        }
        // A rollout can judge a deployment only by the node's report.
        if self.is_rollout()
            && let Some(deployment) = &mut self.deploy
        {
            deployment.install_timeout_ms.get_or_insert(INSTALL_TIMEOUT_MS);
        }
        self.max_failures = self.failure_limit();
        self
    }
}

impl RebootOptions {
    /// Reads the words after `reboot`. The error is the first word that is not valid.
    fn parse(words: &[String]) -> Result<Self, &str> {
        let mut options = Self::default();
        for word in words {
            match word.split_once('=').map(|(name, time)| (name, schema::time(time))) {
                None if word == "force" => options.is_forced = true,
                Some(("shutdown-timeout", Some(time))) => options.shutdown_within = Some(time),
                Some(("boot-timeout", Some(time))) => options.boot_within = Some(time),
                _ => return Err(word),
            }
        }
        Ok(options)
    }
}

impl DeployMode {
    /// Returns the mode that the name of a profile in a request, a record or an attribute selects.
    pub fn from_name(name: &str) -> Self {
        if name.ends_with(DISK_SUFFIX) {
            Self::Disk
        } else if name.ends_with(WIPE_SUFFIX) {
            Self::Wipe
        } else {
            Self::Boot
        }
    }

    /// Returns the name that selects a stored profile in this mode.
    pub fn name_for(self, stored_name: &str) -> String {
        match self {
            Self::Boot => stored_name.to_owned(),
            Self::Disk => format!("{stored_name}{DISK_SUFFIX}"),
            Self::Wipe => format!("{stored_name}{WIPE_SUFFIX}"),
        }
    }
}

impl OsProfile {
    /// Returns the mode in which it was looked up.
    pub fn mode(&self) -> DeployMode {
        DeployMode::from_name(&self.name)
    }

    /// Returns what it holds. Unlike `kind`, this distinguishes overlays and firmware from what nodes can boot.
    pub fn artifact(&self) -> Artifact {
        match self.kind {
            _ if self.is_overlay() => Artifact::Overlay,
            _ if self.is_firmware() => Artifact::Firmware,
            ProfileKind::Install => Artifact::Installer,
            ProfileKind::Diskless => Artifact::Diskless,
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn operation(line: &str) -> Operation {
        let words: Vec<_> = line.split(' ').collect();
        Operation::from_action(&JobAction::new(words[0], &words[1..]))
    }

    #[test]
    fn reboots_and_firmware_updates_require_a_job() {
        for line in ["power reboot", "power reboot typo", "bios-apply reboot force", "firmware-install file"] {
            assert!(operation(line).requires_job(), "{line}");
        }
        for line in ["power", "power cycle", "bios-apply", "shell reboot", "custom reboot"] {
            assert!(!operation(line).requires_job(), "{line}");
        }
    }

    #[test]
    fn only_queries_and_states_are_repeatable_without_a_declaration() {
        for line in ["power", "power on", "power off", "power shutdown", "setboot cd", "health", "bios-drift"] {
            assert!(operation(line).is_repeatable(false), "{line}");
        }
        for line in ["power reset", "power cycle", "power boot", "power on now", "eventlog clear", "shell", "custom"] {
            assert!(!operation(line).is_repeatable(false), "{line}");
            assert!(operation(line).is_repeatable(true), "{line}");
        }
        assert!(!operation("firmware-install file").is_repeatable(true));
    }

    #[test]
    fn reboot_options_are_parsed_and_an_invalid_one_is_returned() {
        let expected = RebootOptions {
            is_forced: true,
            shutdown_within: Some(Duration::from_secs(60)),
            boot_within: Some(Duration::from_secs(120)),
        };
        assert_eq!(operation("power reboot force shutdown-timeout=1m boot-timeout=2m"), Operation::Reboot(expected));
        let arguments = ["reboot", "boot-timeout=soon"].map(str::to_owned);
        assert_eq!(Operation::parse("bios-apply", &arguments), Err("boot-timeout=soon"));
    }

    fn firmware_job(mut pace: Value) -> JobSpec {
        pace["nodes"] = json!("rack1");
        pace["run"] = json!({ "action": "firmware-install" });
        serde_json::from_value(pace).expect("a job")
    }

    #[test]
    fn a_firmware_job_gets_only_the_defaults_that_it_does_not_state() {
        for (stated, expected) in [
            (json!({}), json!({ "canary": 1, "at_once": 16, "max_failures": 1 })),
            (json!({ "every_ms": 5 }), json!({ "canary": 1, "every_ms": 5, "max_failures": 1 })),
            (json!({ "canary": 3, "max_failures": 2 }), json!({ "canary": 3, "at_once": 16, "max_failures": 2 })),
        ] {
            assert_eq!(firmware_job(stated).with_defaults(), firmware_job(expected));
        }
        let reset = JobSpec { run: Some(JobAction::new("power", &["reset"])), ..JobSpec::default() };
        assert_eq!(reset.clone().with_defaults(), reset);
    }
}
