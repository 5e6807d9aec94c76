//! The reasons for which an inventory cannot be imported.

use collective_types::memory::Shortage;

/// An inventory that cannot be imported. Nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{place}{}{problem}",
    match problem { _ if place.is_empty() => "", InventoryProblem::Misfits(_) => ":\n  ", _ => ": " }
)]
pub struct InventoryError {
    /// The place of the problem: a JSON path such as `$.web.hosts[3]`, or a line.
    pub place: String,
    /// The problem.
    pub problem: InventoryProblem,
}

/// The reason why an inventory is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InventoryProblem {
    /// The text is not in the format.
    #[error("{0}")]
    Format(String),
    /// A value has another form than the format requires.
    #[error("expected {0}")]
    Expected(&'static str),
    /// Parts that are not valid, each with its place and cause.
    #[error("{}", .0.join("\n  "))]
    Misfits(Vec<String>),
    /// A group contains itself: its name, and the child through which it does.
    #[error("the group {0} contains itself through {1}")]
    Cycle(String, String),
    /// A limit is exceeded: what there is too much of, and the maximum.
    #[error("more than {1} {0}")]
    TooMany(&'static str, usize),
    /// The daemon cannot spare the memory to read it.
    #[error(transparent)]
    Memory(Shortage),
}

impl From<Shortage> for InventoryError {
    fn from(shortage: Shortage) -> Self {
        Self::at("", InventoryProblem::Memory(shortage))
    }
}

impl InventoryError {
    /// Creates an error at a place in the document.
    pub fn at(place: impl Into<String>, problem: InventoryProblem) -> Self {
        Self { place: place.into(), problem }
    }
}
