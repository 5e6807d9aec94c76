//! The results that a member derives from all nodes, and keeps between requests.
//!
//! Each is a [`NodeCache`], which its user brings up to date with the snapshot in hand. So no result is ever delayed,
//! and none depends on the state of a cache.

use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard};

use collective_db::{NodeCache, Values};
use collective_nodes::schema::bmc_network;
use collective_nodes::schema::bmc_password::PENDING;
use collective_types::name::NodeName;

use crate::attributes::address_cache::AddressCache;
use crate::attributes::exclusion_check::ExclusionCheck;
use crate::attributes::monitors::MonitorSettings;
use crate::deployment::boot_nodes::BootBuckets;
use crate::deployment::value_of;
use crate::discovery::leases::PoolAddresses;

/// The attribute that selects when the console of a node is recorded.
const CONSOLE_LOGGING: &str = "console.logging";

/// The caches of one member. Those that read many nodes must not be used in the event loop.
#[derive(Debug, Default)]
pub struct Caches {
    pub addresses: AddressCache,
    pub exclusions: ExclusionCheck,
    pub(crate) boot: Mutex<BootBuckets>,
    pub(crate) pool_addresses: Mutex<PoolAddresses>,
    pub(crate) monitors: Mutex<NodeCache<MonitorSettings>>,
    /// The nodes that have a monitor, a service, a state, a reservation, a deployment or a boot.
    pub(crate) with_states: NodeSet,
    /// The nodes that have a boot.
    pub(crate) booted: NodeSet,
    pending_passwords: NodeSet,
    pending_networks: NodeSet,
    recorded_consoles: NodeSet,
}

impl Caches {
    /// Returns the nodes with an unfinished BMC password change.
    pub fn pending_passwords(&self, values: &Values) -> BTreeSet<NodeName> {
        self.pending_passwords.with_value(values, PENDING, |value| value == "true")
    }

    /// Returns the nodes with an unfinished change of their BMC's network settings.
    pub fn pending_networks(&self, values: &Values) -> BTreeSet<NodeName> {
        self.pending_networks.with_value(values, bmc_network::PENDING, |value| !value.is_empty())
    }

    /// Returns the nodes whose consoles are recorded all the time.
    pub fn recorded_consoles(&self, values: &Values) -> BTreeSet<NodeName> {
        self.recorded_consoles.with_value(values, CONSOLE_LOGGING, |value| value == "full")
    }
}

/// The nodes that meet a condition, which must be the same in each call.
#[derive(Debug, Default)]
pub(crate) struct NodeSet(Mutex<NodeCache<()>>);

impl NodeSet {
    /// Returns a superset of the nodes that have a wanted attribute, own or inherited, in natural order.
    pub(crate) fn with_any(&self, values: &Values, is_wanted: fn(&str) -> bool) -> Vec<NodeName> {
        let mut cache = lock(&self.0);
        cache.update(values, is_wanted, |_| Some(()));
        cache.iter().map(|(node, ())| node.clone()).collect()
    }

    fn with_value(&self, values: &Values, attribute: &str, is_wanted: fn(&str) -> bool) -> BTreeSet<NodeName> {
        let mut cache = lock(&self.0);
        cache.update(
            values,
            |name| name == attribute,
            |node| is_wanted(&value_of(values, node, attribute)).then_some(()),
        );
        cache.iter().map(|(node, ())| node.clone()).collect()
    }
}

/// Locks a cache. One whose last update has panicked is emptied, because it may lack changes that it has seen.
pub(crate) fn lock<T: Default>(cache: &Mutex<T>) -> MutexGuard<'_, T> {
    cache.lock().unwrap_or_else(|poisoned| {
        cache.clear_poison();
        let mut guard = poisoned.into_inner();
        *guard = T::default();
        guard
    })
}
