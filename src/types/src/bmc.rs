//! The contract between the `bmc` program and its callers: exit statuses, output, and the report that steers a job.

pub mod network;
pub mod output;

use serde::{Deserialize, Serialize};

/// The variable that says whether a reset may interrupt a firmware update: [`REFUSE`] or [`PROCEED`].
pub const DURING_UPDATE: &str = "BMC_DURING_UPDATE";
/// Not even `power off` interrupts an update.
pub const REFUSE: &str = "refuse";
/// Every command may interrupt an update.
pub const PROCEED: &str = "proceed";

/// The variable that is [`PROCEED`] if a reset is sent although the BMC is too busy to list its updates.
pub const IF_BUSY: &str = "BMC_IF_BUSY";

/// The exit status of a verification that has failed for good. With 1, the node may still reach its desired state.
pub const CHANGE_REJECTED: u8 = 2;

/// The option of an update which says that a scheduled task has another file, and so is to be deleted.
pub const REPLACE_SCHEDULED: &str = "replace";

/// Begins a line of output that holds a JSON value (RFC 7464).
pub const RECORD_SEPARATOR: char = '\u{1e}';

/// Why a command of `bmc` did not succeed. The discriminant is the exit status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum ExitStatus {
    /// The BMC refused the command, or the node did not follow it. Earlier parts of the operation may have had an
    /// effect.
    Refused = 1,
    /// The arguments or the environment are invalid.
    Usage = 64,
    /// The BMC has taken the firmware file, and shows that it is not the baseline.
    WrongFile = 65,
    /// The BMC could not be reached, or stayed busy.
    Unreachable = 69,
    /// The command was held back, because the BMC is updating firmware.
    Updating = 75,
    /// The login was accepted, but the BMC demands a new password before anything else.
    PasswordExpired = 77,
    /// The login was rejected.
    Login = 104,
    /// The command was sent, but the BMC has not confirmed it. It may have been executed.
    Unanswered = 109,
}

impl ExitStatus {
    /// Interprets the exit status of a process.
    pub fn from_code(code: i32) -> Option<Self> {
        let all = [
            Self::Refused,
            Self::Usage,
            Self::WrongFile,
            Self::Unreachable,
            Self::Updating,
            Self::PasswordExpired,
            Self::Login,
            Self::Unanswered,
        ];
        all.into_iter().find(|status| *status as i32 == code)
    }

    /// Returns whether no power command has reached the node.
    pub const fn is_not_sent(self) -> bool {
        matches!(self, Self::Usage | Self::Unreachable | Self::Updating | Self::PasswordExpired | Self::Login)
    }
}

/// How a node compares with its desired state, from the best case to the worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Conformance {
    /// It runs the desired state.
    Conforms,
    /// The change is staged, and waits for a restart.
    Pending,
    /// It needs the change, or has no desired state to compare with.
    Differs,
}

/// What puts a staged change into effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Activation {
    /// It is in effect already.
    Unneeded,
    /// A reboot of the host.
    Reboot,
    /// A restart of the BMC.
    BmcRestart,
}

/// The typed output of `bmc firmware compare` and `bmc bios compare`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Comparison {
    /// How the node compares with its baseline.
    pub conformance: Conformance,
    /// What activates the update that was sent since an earlier checkpoint.
    pub activation: Activation,
    /// A short digest of the BMC's versions and tasks, with which another process can watch an update.
    pub checkpoint: String,
    /// A short hash of the firmware versions that the update has to reach; none without a baseline.
    #[serde(default)]
    pub baseline: Option<u32>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_exit_status_says_whether_a_power_command_may_have_been_sent() {
        let is_not_sent = |code| ExitStatus::from_code(code).map(ExitStatus::is_not_sent);
        assert_eq!([64, 69, 75, 77, 104].map(is_not_sent), [Some(true); 5]);
        assert_eq!([1, 65, 109].map(is_not_sent), [Some(false); 3]);
        assert_eq!(is_not_sent(0), None);
    }
}
