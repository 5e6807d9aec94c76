//! Reserves temporary addresses for unknown machines.

use std::net::{IpAddr, Ipv4Addr};

use collective_api::{ErrorCode, Refusal, TemporaryLease};
use collective_db::internal_keys::LEASE_PREFIX;
use collective_db::{Entity, Put, Values};

use super::PlannedWrite;
use crate::queries::planner::Planner;

/// A boot service relies on a reservation for a third of this, so the clocks of the members need not agree.
const RESERVED_MS: u64 = 3_600_000;
/// How many addresses all pools together may have had.
const LEASES_MAX: usize = 16_384;

/// Returns the reservations of temporary addresses, including those that have expired.
pub(crate) fn temporary_leases(values: &Values) -> impl Iterator<Item = TemporaryLease> {
    let stored = values.stored_attributes(&Entity::Settings).filter(|(key, _)| key.starts_with(LEASE_PREFIX));
    stored.filter_map(|(_, json)| serde_json::from_str(json).ok()).collect::<Vec<_>>().into_iter()
}

/// Returns the last reservation of an address, if it comes from a pool.
pub(crate) fn temporary_lease(values: &Values, address: IpAddr) -> Option<TemporaryLease> {
    serde_json::from_str(values.get(&Entity::Settings, &format!("{LEASE_PREFIX}{address}"))?).ok()
}

impl Planner {
    /// A repeated request is written again, because the first one may not have reached a majority.
    pub(super) fn plan_lease(
        &self,
        hwaddr: [u8; 6],
        address: Ipv4Addr,
        declined: bool,
    ) -> Result<PlannedWrite, Refusal> {
        let mut others = 0;
        for lease in temporary_leases(&self.values) {
            if lease.address == address && lease.hwaddr != Some(hwaddr) && lease.until_ms > self.now.0 {
                return Err(Refusal::new(ErrorCode::Exists, format!("{address} is reserved for another machine"), ""));
            }
            others += usize::from(lease.address != address);
        }
        if others >= LEASES_MAX {
            let message = format!("the pools may have at most {LEASES_MAX} addresses");
            return Err(Refusal::new(ErrorCode::BadData, message, "reduce boot_pool"));
        }
        let lease =
            TemporaryLease { address, hwaddr: (!declined).then_some(hwaddr), until_ms: self.now.0 + RESERVED_MS };
        let puts = vec![Put::setting(format!("{LEASE_PREFIX}{address}"), serde_json::to_string(&lease).ok())];
        let hwaddr = hwaddr.map(|byte| format!("{byte:02x}")).join(":");
        let message = if declined {
            format!("{hwaddr} found that another machine uses {address}")
        } else {
            format!("{address} is reserved for {hwaddr}")
        };
        Ok(PlannedWrite { puts, message, ..PlannedWrite::default() })
    }
}
