//! Collects the unknown machines that ask for DHCP, and reports them to the daemon for discovery.

use std::collections::BTreeMap;
use std::sync::Mutex;

use collective_api::{REPORTED_SIGHTINGS_MAX, Sighting, call};

use crate::daemon::Daemon;
use crate::lock;

/// The machines that were seen since the last report, by MAC address.
#[derive(Default)]
pub(crate) struct Pending(Mutex<BTreeMap<[u8; 6], Sighting>>);

impl Pending {
    /// Adds a machine, unless a report is full. DHCP clients repeat their requests, so a dropped one is seen again.
    pub(crate) fn add(&self, hwaddr: [u8; 6], describe: impl FnOnce() -> Sighting) {
        let mut pending = lock(&self.0);
        if pending.len() < REPORTED_SIGHTINGS_MAX {
            pending.extend(describe().sanitized().map(|sighting| (hwaddr, sighting)));
        }
    }

    pub(crate) fn report(&self, daemon: &Daemon) {
        let sightings = Vec::from_iter(std::mem::take(&mut *lock(&self.0)).into_values());
        if !sightings.is_empty() {
            let _ = daemon.call(call::ReportSightings { sightings });
        }
    }
}
