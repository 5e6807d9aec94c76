//! The health checks of the inventory: duplicate addresses, wrong names in dynamic groups, and unfinished changes of
//! BMCs. After a large change they read many nodes, so they run on a snapshot.

use std::sync::Arc;

use collective_api::{Check, Health};
use collective_db::Values;
use collective_nodes::schema::bmc_password::PENDING_NODES;
use collective_planner::caches::Caches;
use collective_planner::lookups::some_of;
use collective_planner::placement::eligibility::RosterPlacement;

use crate::view::CoreView;

/// Maximum number of duplicates, and of terms, that are listed.
const LISTED_MAX: usize = 10;

/// The input of the checks.
#[derive(Debug)]
pub struct AddressScan {
    values: Values,
    placement: RosterPlacement,
    caches: Arc<Caches>,
}

impl CoreView<'_> {
    /// Takes the snapshot for the checks of the inventory.
    pub fn address_scan(&self) -> AddressScan {
        let values = self.data.documents.values().clone();
        AddressScan { values, placement: self.placement(), caches: Arc::clone(&self.data.caches) }
    }
}

impl AddressScan {
    /// Returns the alerts.
    pub fn run(&self) -> Vec<Health> {
        let mut health = self.duplicate_addresses();
        health.extend(self.unknown_exclusions());
        health.extend(self.pending_passwords());
        health.extend(self.pending_networks());
        health
    }

    fn duplicate_addresses(&self) -> Vec<Health> {
        let duplicates = self.caches.addresses.duplicates(&self.values, &self.placement);
        let mut health = Vec::new();
        for duplicate in duplicates.iter().take(LISTED_MAX) {
            let message = format!("duplicate {}: {}", duplicate.description, some_of(&duplicate.nodes));
            let hint = format!("Correct one of them: collective node find {}", duplicate.address);
            health.push(Check::DuplicateAddress.finding(message, hint));
        }
        if duplicates.len() > LISTED_MAX {
            let message = format!("{} addresses are duplicates; the first {LISTED_MAX} are listed", duplicates.len());
            health.push(Check::DuplicateAddress.finding(message, ""));
        }
        health
    }

    fn unknown_exclusions(&self) -> Vec<Health> {
        let mut health = Vec::new();
        for term in self.caches.exclusions.wrong_names(&self.values).iter().take(LISTED_MAX) {
            let Some(group) = &term.group else { continue };
            let hint = format!("Correct its noderange; to show it: collective attrib --group {group} noderange");
            health.push(Check::UnknownExclusion.finding(term.to_string(), hint));
        }
        health
    }

    fn pending_networks(&self) -> Option<Health> {
        let nodes = Vec::from_iter(self.caches.pending_networks(&self.values));
        let first = nodes.first()?;
        let message = format!("a change of the BMC's network settings is unfinished on {}", some_of(&nodes));
        Some(Check::BmcNetworkPending.finding(message, format!("collective bmcnetwork {first} --apply")))
    }

    fn pending_passwords(&self) -> Option<Health> {
        let nodes = Vec::from_iter(self.caches.pending_passwords(&self.values));
        if nodes.is_empty() {
            return None;
        }
        let message = format!("a BMC password change is unfinished on {}", some_of(&nodes));
        Some(Check::BmcPasswordPending.finding(message, format!("collective log {PENDING_NODES}")))
    }
}
