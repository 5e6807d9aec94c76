//! The work on a command that runs outside the event loop, and its result.

#[doc(hidden)]
pub use collective_planner::planning::PlanJob;
pub use collective_planner::planning::{PlanTask, Planned};
