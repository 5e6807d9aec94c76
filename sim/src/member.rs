//! Member indexes and their names in the simulated collective. Members are numbered in the order of their hosts.

/// Returns the name that a member has in its collective, whatever a scenario calls it.
pub(crate) fn name(number: usize) -> String {
    format!("m{number}")
}
