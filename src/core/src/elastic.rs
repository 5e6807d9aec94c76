//! The choice of voters that keeps their number at its target.

pub use collective_planner::placement::elastic::{Slot, Status, Step, VoterPolicy, next};
