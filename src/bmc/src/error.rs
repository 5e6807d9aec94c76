//! The errors of BMC commands. Their type says whether the command was not sent, refused or unanswered.

use collective_types::bmc::ExitStatus;

/// Why a command did not succeed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CommandError {
    /// The BMC refused the command, or cannot do this.
    #[error("{0}")]
    Refused(String),
    /// The BMC could not be reached or read, or stayed busy. It is safe to try again.
    #[error("{0}")]
    Unreachable(String),
    /// The command was sent, and the BMC has not confirmed it. It may have been executed.
    #[error("{0}")]
    Unanswered(String),
    /// The command was not sent, because it would interrupt this firmware update.
    #[error("nothing was sent: the BMC is updating firmware ({0}); only `power NODE off --anyway` interrupts that")]
    Updating(String),
    /// The command was not sent, because the BMC is too busy to show whether it is updating firmware.
    #[error(
        "nothing was sent: the BMC answers 503 for its tasks, so it may be updating firmware; wait, or add --anyway"
    )]
    Busy,
    /// The BMC shows this evidence that it has got the wrong firmware.
    #[error("the file is not the baseline: {0}")]
    WrongFile(String),
    /// User or password are wrong.
    #[error("wrong user or password")]
    Login,
    /// The password is right, but allows nothing except its change.
    #[error("the BMC requires a password change first: collective bmcpassword NODE")]
    PasswordExpired,
    /// The password is right, and the key K_G of IPMI is wrong or missing.
    #[error(
        "the password is correct, but the IPMI key K_G is wrong or missing; set it with: collective \
        attrib NODE -p secret.ipmikg"
    )]
    Key,
    /// No user is set, but the BMC requires one.
    #[error(
        "no user is set for the BMC; run collective attrib NODE bmcuser=NAME, then collective attrib NODE -p bmcpass"
    )]
    NoUser,
    /// The command line or the environment is wrong.
    #[error("{0}")]
    Usage(String),
}

impl CommandError {
    pub(crate) fn cut_short() -> Self {
        Self::Refused("the BMC's response is truncated".to_owned())
    }

    pub(crate) fn silent() -> Self {
        Self::Unreachable("the BMC does not answer".to_owned())
    }

    pub(crate) fn unanswered() -> Self {
        Self::Unanswered("the BMC did not respond to the command, but may have executed it".to_owned())
    }

    /// Returns the error with its consequence before the message.
    pub(crate) fn within(self, consequence: &str) -> Self {
        let message = format!("{consequence}: {self}");
        match self {
            Self::Unreachable(_) => Self::Unreachable(message),
            Self::Unanswered(_) => Self::Unanswered(message),
            _ => Self::Refused(message),
        }
    }

    /// Returns the error for a login without a user name. Some BMCs accept such a login.
    pub(crate) fn without_user(self) -> Self {
        if self == Self::Login { Self::NoUser } else { self }
    }

    /// Returns the exit code of the program.
    pub const fn exit_code(&self) -> u8 {
        let status = match self {
            Self::Refused(_) => ExitStatus::Refused,
            Self::Unreachable(_) => ExitStatus::Unreachable,
            Self::Unanswered(_) => ExitStatus::Unanswered,
            Self::Updating(_) | Self::Busy => ExitStatus::Updating,
            Self::WrongFile(_) => ExitStatus::WrongFile,
            Self::Login | Self::Key | Self::NoUser => ExitStatus::Login,
            Self::PasswordExpired => ExitStatus::PasswordExpired,
            Self::Usage(_) => ExitStatus::Usage,
        };
        status as u8
    }
}
