//! The syntax of values in scenario files: durations, percentages, members and others, used by faults, steps and
//! checks.

pub(crate) mod names;
pub(crate) mod place;
pub(crate) mod units;
pub(crate) mod values;
