//! The health checks for duplicate addresses and unfinished BMC password changes. They scan all nodes, so they run on a
//! snapshot.

use collective_api::{Check, Health};
use collective_db::Values;
use collective_nodes::addresses::{AddressIndex, AddressReader};
use collective_nodes::attributes;
use collective_nodes::schema::bmc_password::{PENDING, PENDING_NODES};
use collective_planner::lookups::some_of;
use collective_planner::placement::eligibility::RosterPlacement;

use crate::queries::status::dynamic_groups::unknown_exclusions;
use crate::view::CoreView;

/// Maximum number of duplicates that are listed. Further ones are only counted.
const LISTED_MAX: usize = 10;

/// The input of the check.
#[derive(Debug)]
pub struct AddressScan {
    values: Values,
    placement: RosterPlacement,
}

impl CoreView<'_> {
    /// Takes the snapshot for a check of the addresses.
    pub fn address_scan(&self) -> AddressScan {
        AddressScan { values: self.data.documents.values().clone(), placement: self.placement() }
    }
}

impl AddressScan {
    /// Returns the alert that names the nodes with an unfinished BMC password change.
    pub fn pending_passwords(&self) -> Option<Health> {
        let is_pending =
            |node: &&_| attributes::effective(&self.values, node, PENDING).is_some_and(|it| it.value == "true");
        let nodes: Vec<_> = self.values.nodes().filter(is_pending).cloned().collect();
        if nodes.is_empty() {
            return None;
        }
        let message = format!("a BMC password change is unfinished on {}", some_of(&nodes));
        Some(Check::BmcPasswordPending.finding(message, format!("collective log {PENDING_NODES}")))
    }

    /// Returns one alert for each duplicate address, and those about dynamic groups, which need the same snapshot.
    pub fn run(&self) -> Vec<Health> {
        let index = AddressIndex::new(&AddressReader::new(&self.values, &self.placement));
        let duplicates = index.duplicates();
        let mut health = Vec::new();
        for (usage, nodes) in duplicates.iter().take(LISTED_MAX) {
            let nodes: Vec<_> = nodes.iter().copied().cloned().collect();
            let message = format!("duplicate {usage}: {}", some_of(&nodes));
            let hint = format!("Correct one of them: collective node find {}", usage.address);
            health.push(Check::DuplicateAddress.finding(message, hint));
        }
        if duplicates.len() > LISTED_MAX {
            let message = format!("{} addresses are duplicates; the first {LISTED_MAX} are listed", duplicates.len());
            health.push(Check::DuplicateAddress.finding(message, ""));
        }
        health.extend(unknown_exclusions(&self.values));
        health
    }
}
