//! Reserves temporary addresses for unknown machines.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

use collective_api::{ErrorCode, Refusal, TemporaryLease, call};
use collective_db::internal_keys::LEASE_PREFIX;
use collective_db::{Entity, NodeCache, Put, Values};
use collective_nodes::addresses::{Address, Endpoint, Role};
use collective_nodes::attributes::derived::Resolver;
use collective_types::name::NodeName;

use crate::audit_text::AuditTarget;
use crate::planner::Planner;
use crate::plans::PlannedWrite;
use crate::requests::{Audit, Write};

/// A boot service relies on a reservation for a third of this, so the clocks of the members need not agree.
const RESERVED_MS: u64 = 3_600_000;
/// How many addresses all pools together may have had.
const LEASES_MAX: usize = 16_384;

/// Returns the reservations of temporary addresses, including those that have expired.
pub(crate) fn temporary_leases(values: &Values) -> impl Iterator<Item = TemporaryLease> {
    let stored = values.stored_attributes(&Entity::Settings).filter(|(key, _)| key.starts_with(LEASE_PREFIX));
    stored.filter_map(|(_, json)| serde_json::from_str(json).ok()).collect::<Vec<_>>().into_iter()
}

/// The addresses in the pools of a boot service that the attributes of each node name.
#[derive(Debug, Default)]
pub(crate) struct PoolAddresses {
    pools: Vec<[Ipv4Addr; 2]>,
    named: NodeCache<Vec<Ipv4Addr>>,
}

impl PoolAddresses {
    /// Returns an endless reservation for each address in these pools that an attribute names: that of an interface, a
    /// BMC, a virtual IP, a gateway or a server. They are derived and never stored, so they end with the attribute.
    pub(crate) fn reservations(&mut self, values: &Values, pools: &[[Ipv4Addr; 2]]) -> Vec<TemporaryLease> {
        if pools.is_empty() {
            return Vec::new();
        }
        if self.pools != pools {
            *self = Self { pools: pools.to_vec(), ..Self::default() };
        }

        let resolver = Resolver::new(values);
        self.named.update(values, may_name_ipv4_hosts, |node| Some(named_in_pools(&resolver, node, pools)));
        let known: BTreeSet<_> = self.named.iter().flat_map(|(_, addresses)| addresses).copied().collect();
        known.into_iter().map(|address| TemporaryLease { address, hwaddr: None, until_ms: u64::MAX }).collect()
    }
}

fn named_in_pools<'a>(resolver: &Resolver<'a, Values>, node: &'a NodeName, pools: &[[Ipv4Addr; 2]]) -> Vec<Ipv4Addr> {
    let mut named = Vec::new();
    for shown in resolver.values(node, may_name_ipv4_hosts).into_values() {
        for word in shown.text().split([',', ';', ' ', '=']) {
            if let Some(Endpoint { host: Address::Ip(IpAddr::V4(address)), .. }) = Endpoint::parse(word)
                && pools.iter().any(|[first, last]| (*first..=*last).contains(&address))
            {
                named.push(address);
            }
        }
    }
    named
}

fn may_name_ipv4_hosts(attribute: &str) -> bool {
    match attribute.strip_prefix("net.").and_then(|rest| rest.rsplit('.').next()) {
        Some(last) => matches!(last, "ipv4_address" | "ipv4_gateway" | "routes" | "extra_settings"),
        None => Role::of(attribute).is_some() || matches!(attribute, "dns.servers" | "ntp.servers"),
    }
}

/// Returns the last reservation of an address, if it comes from a pool.
pub(crate) fn temporary_lease(values: &Values, address: IpAddr) -> Option<TemporaryLease> {
    serde_json::from_str(values.get(&Entity::Settings, &format!("{LEASE_PREFIX}{address}"))?).ok()
}

impl Audit for call::LeaseAddress {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::none()
    }
}

impl Write for call::LeaseAddress {
    /// A repeated request is written again, because the first one may not have reached a majority.
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        let Self { hwaddr, address, declined } = *self;
        let mut others = 0;
        for lease in temporary_leases(&planner.values) {
            if lease.address == address && lease.hwaddr != Some(hwaddr) && lease.until_ms > planner.now.0 {
                return Err(Refusal::new(ErrorCode::Exists, format!("{address} is reserved for another machine"), ""));
            }
            others += usize::from(lease.address != address);
        }
        if others >= LEASES_MAX {
            let message = format!("the pools may have at most {LEASES_MAX} addresses");
            return Err(Refusal::new(ErrorCode::BadData, message, "reduce boot_pool"));
        }
        let lease =
            TemporaryLease { address, hwaddr: (!declined).then_some(hwaddr), until_ms: planner.now.0 + RESERVED_MS };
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
