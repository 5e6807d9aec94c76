//! The arguments of the `power` command that all layers must agree on.

/// The arguments that only read the power state. The shipped action `power.toml` lists them under `reads`.
pub(crate) const POWER_QUERIES: [&str; 3] = ["status", "stat", "state"];

/// The argument of the action `power`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PowerCommand {
    /// Read the power state.
    Status,
    /// Power on.
    On,
    /// Cut the power.
    Off,
    /// Ask the OS to shut down.
    Shutdown,
    /// Restart immediately.
    Reset,
    /// Power off and on.
    Cycle,
    /// Reset a node that is on, and power on one that is off.
    Boot,
    /// Send a diagnostic interrupt.
    Diagnose,
    /// Arguments that only a custom action understands.
    Other,
}

impl PowerCommand {
    /// The commands of the built-in action.
    pub const ALL: [Self; 8] =
        [Self::Status, Self::On, Self::Off, Self::Shutdown, Self::Reset, Self::Cycle, Self::Boot, Self::Diagnose];

    /// Parses a main word or a synonym. Rules decide by the result, so that they treat both alike.
    pub fn parse(word: &str) -> Self {
        Self::ALL.into_iter().find(|command| command.words().contains(&word)).unwrap_or(Self::Other)
    }

    /// Returns its main word, followed by the synonyms of Confluent and ipmitool.
    pub const fn words(self) -> &'static [&'static str] {
        match self {
            Self::Status => &POWER_QUERIES,
            Self::On => &["on"],
            Self::Off => &["off"],
            Self::Shutdown => &["shutdown", "soft", "softoff"],
            Self::Reset => &["reset"],
            Self::Cycle => &["cycle"],
            Self::Boot => &["boot"],
            Self::Diagnose => &["diag"],
            Self::Other => &[],
        }
    }

    /// Returns its main word; none for [`Self::Other`].
    pub const fn main_word(self) -> Option<&'static str> {
        self.words().first().copied()
    }
}
