//! The health check for dynamic groups that exclude something which does not exist.

use collective_api::{Check, Health};
use collective_db::Values;
use collective_nodes::noderange::exclusions::wrong_names_in_groups;

/// Maximum number of terms that are listed.
const LISTED_MAX: usize = 10;

/// Returns one alert for each such term. It reads all nodes, so it must run on a snapshot.
pub(super) fn unknown_exclusions(values: &Values) -> Vec<Health> {
    let mut health = Vec::new();
    for term in wrong_names_in_groups(values).iter().take(LISTED_MAX) {
        let Some(group) = &term.group else { continue };
        let hint = format!("Correct its noderange; to show it: collective attrib --group {group} noderange");
        health.push(Check::UnknownExclusion.finding(term.to_string(), hint));
    }
    health
}
